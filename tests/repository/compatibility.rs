//! Checks the promises of docs/reference/compatibility.md against the files that each release
//! wrote. The tests pass the time at which the files were written, so that their certificates never
//! expire. `tests/fixtures/create` shows their history.

use ifrit_ca::{Ca, CertificateState, Grant};
use ifrit_core::{MemberId, Mono, Now, Wall, crypto::Signer};
use ifrit_driver::store::{Store, load_identity};
use ifrit_node::{
    Node,
    pki::{Invite, generate_csr, generate_key},
};
use ifrit_sim::{Scenario, trace::Trace};
use ifrit_tests::{read, root};
use serde_json::Value;
use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::PathBuf,
    time::{Duration, Instant},
};
use tempfile::TempDir;

struct Release {
    dir: PathBuf,
    written: Wall,
    /// The member whose directory was saved.
    member: MemberId,
    /// A member that has lost the role `db`, and has kept the role `web`.
    peer: MemberId,
    revoked: MemberId,
}

impl Release {
    fn all() -> Vec<Self> {
        let entries = fs::read_dir(root().join("tests/fixtures")).expect("fixtures exist");
        let paths = entries.map(|entry| entry.expect("entry is readable").path());
        let releases = Vec::from_iter(paths.filter(|path| path.is_dir()).map(Self::load));
        assert!(!releases.is_empty());
        releases
    }

    fn load(dir: PathBuf) -> Self {
        let facts: Value = read(dir.join("release.json")).parse().expect("valid JSON");
        let id = |key: &str| serde_json::from_value(facts[key].clone()).expect("valid id");
        let written = Wall::from_unix_millis(facts["written_ms"].as_u64().expect("valid time"));
        Self { dir, written, member: id("member"), peer: id("peer"), revoked: id("revoked") }
    }

    /// Copies a directory, because opening it writes to it. Git does not preserve permissions.
    fn copy(&self, name: &str) -> TempDir {
        let copy = tempfile::Builder::new().permissions(PermissionsExt::from_mode(0o700)).tempdir();
        let copy = copy.expect("temp dir is created");

        for entry in fs::read_dir(self.dir.join(name)).expect("fixture exists") {
            let entry = entry.expect("entry is readable");
            let to = copy.path().join(entry.file_name());
            fs::copy(entry.path(), &to).expect("file is copied");
            fs::set_permissions(to, PermissionsExt::from_mode(0o600)).expect("mode is set");
        }
        copy
    }
}

#[test]
fn member_directory_keeps_identity_view_and_revocations() {
    for release in Release::all() {
        let dir = release.copy("member");
        let saved = Store::open(dir.path()).expect("directory opens").load();
        assert_eq!(saved.warnings, []);
        assert_eq!(saved.ca.as_deref(), Some("127.0.0.1:8300"));
        assert!(saved.stored.epoch_ceiling > release.written.as_unix_millis() - 60_000);
        assert!(!saved.contacts.addrs.is_empty());

        let mut store = Store::open(dir.path()).expect("directory opens");
        let mut config = store.node_config(release.written).expect("identity loads");
        config.addrs = vec![([127, 0, 0, 1], 8301).into()];
        let now = Now { mono: Mono::ORIGIN, wall: release.written };
        let node = Node::new(config, Instant::now(), now).expect("member starts");

        let view = node.view();
        assert_eq!(view.me(), release.member);
        assert!(view.revocations().contains(&release.revoked));

        let grant = view.grant(&release.peer);
        assert_eq!(grant.name.as_deref(), Some("web-2"));
        assert_eq!(Vec::from_iter(grant.roles), ["web"]);
    }
}

#[test]
fn ca_database_keeps_members_revocations_and_invites() {
    for release in Release::all() {
        let Release { written, member, revoked, .. } = release;
        let dir = release.copy("ca");
        let ca = Ca::open(dir.path()).expect("database opens");

        let rows = ca.certificates(0, 10, written).expect("certificates are readable");
        let state =
            |id: MemberId| rows.iter().find(|row| row.id == id.to_string()).map(|row| row.state);
        assert_eq!(state(member), Some(CertificateState::Current));
        assert_eq!(state(revoked), Some(CertificateState::Revoked));
        assert!(ca.revocations().expect("revocations are readable").contains(&revoked));
        assert!(ca.log(None, 100).expect("log is readable").iter().any(|row| row.what == "revoke"));

        let invite: Invite =
            read(release.dir.join("invite")).trim().parse().expect("invite parses");
        let csr = generate_csr(&generate_key());
        ca.enrol(&invite.secret, &csr, None, "test", written).expect("invite admits a member");

        let named = Grant::default().with_name("web-1");
        let taken = ca.issue_with(&generate_key().public_key(), &named, written);
        assert!(taken.is_err_and(|error| error.to_string().contains("web-1")), "the name is kept");

        let identity = load_identity(release.copy("member").path()).expect("identity loads");
        let csr = generate_csr(&identity.signer);
        let later = written + Duration::from_hours(200 * 24);
        let renewed = ca.renew(identity.certificate.der(), &csr, "test", later);
        assert!(!renewed.expect("member renews").is_duplicate);
    }
}

#[test]
fn scenario_loads_and_passes() {
    let scenario =
        Scenario::read(&root().join("tests/fixtures/scenario.toml"), None).expect("scenario loads");
    let outcome = ifrit_sim::run(&scenario, 1).expect("scenario runs");
    assert!(outcome.passed(), "{:#?}", outcome.violations);
}

#[test]
fn scenarios_and_traces_open() {
    for Release { dir, .. } in Release::all() {
        let scenarios = ifrit_tests::files(dir.join("scenarios").to_str().expect("UTF-8"), "toml");
        assert!(scenarios.len() > 20);
        for file in scenarios {
            Scenario::read(&file, None).unwrap_or_else(|error| panic!("{error}"));
        }
    }

    let trace = Trace::read(&read("tests/fixtures/a19dc7ee/recordings/scenario.ftrace"));
    assert!(ifrit_sim::report_page(&trace.expect("trace opens")).contains("invariants hold"));
}

#[test]
fn wire_examples_are_unchanged() {
    let page = read("docs/internals/wire.md");
    let current = crate::docs::examples(&page);
    let bytes = |lines: &[Vec<&str>]| lines.iter().map(|line| line[0]).collect::<String>();

    for Release { dir, .. } in
        Release::all().into_iter().filter(|it| it.dir.join("wire.txt").exists())
    {
        let frozen = read(dir.join("wire.txt"));
        let frozen = crate::docs::examples(&frozen);
        assert!(frozen.len() > 50);

        for (name, lines) in frozen {
            let is_same = |(of, now): &(&str, Vec<_>)| *of == name && bytes(now) == bytes(&lines);
            assert!(current.iter().any(is_same), "the example {name:?} of {dir:?} has changed");
        }
    }
}
