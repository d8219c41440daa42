//! Checks the promises of docs/reference/compatibility.md against the files that earlier commits
//! wrote. The tests pass the time at which the files were written, so that their certificates never
//! expire. `tests/fixtures/create` shows their history.

use ifrit_ca::{Ca, CertificateState, Grant, HttpApi, Trust};
use ifrit_core::{
    MemberId, Mono, Now, Wall,
    crypto::{P256Signer, Signer},
    records::Cause,
};
use ifrit_driver::{
    driver::timeline::{self, Sighting},
    enrol::{
        join_open_cluster, join_open_cluster_in,
        protocol::{Bytes, TOKEN_PATH},
    },
    store::{Store, load_identity, publish_will, publish_will_if_crashed},
};
use ifrit_node::{
    Node,
    pki::{Invite, generate_csr, generate_key},
};
use ifrit_sim::{Scenario, trace::Trace};
use ifrit_tests::{files, read, root};
use serde_json::{Value, json};
use std::{
    fs,
    net::{Ipv4Addr, UdpSocket},
    os::unix::fs::PermissionsExt,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};
use tempfile::TempDir;

/// The sets that have no workloads, open member or timeline, and whose wills do not say whether the
/// member has shut down.
const EARLY_SETS: [&str; 2] = ["43afee45", "a19dc7ee"];

/// The fixtures that one commit has written.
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

    /// Returns all but the [`EARLY_SETS`].
    fn recent() -> Vec<Self> {
        let mut releases = Self::all();
        releases.retain(|release| !release.is_early());
        assert!(!releases.is_empty());
        releases
    }

    fn is_early(&self) -> bool {
        EARLY_SETS.iter().any(|commit| self.dir.ends_with(commit))
    }

    fn json(&self, name: &str) -> Value {
        read(self.dir.join(name)).parse().expect("valid JSON")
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

/// Returns the path of the first thing in `old` that `new` lacks. Only objects may have grown.
fn first_loss(old: &Value, new: &Value) -> Option<String> {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => old.iter().find_map(|(key, old)| {
            let below = new.get(key).map_or(Some(String::new()), |new| first_loss(old, new))?;
            Some(format!("/{key}{below}"))
        }),
        (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
            let mut items = old.iter().zip(new).enumerate();
            items.find_map(|(at, (old, new))| Some(format!("/{at}{}", first_loss(old, new)?)))
        }
        _ => (old != new).then(String::new),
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
fn wills_keep_their_notes_and_whether_the_member_has_shut_down() {
    for release in Release::all() {
        let peer = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).expect("socket binds");
        peer.set_read_timeout(Some(Duration::from_secs(60))).expect("timeout is set");

        // The stored contacts' ports may now belong to any program.
        let (dir, mut stored) = (release.copy("member"), release.json("member/wills"));
        stored["to"] = json!([peer.local_addr().expect("socket is bound")]);
        fs::write(dir.path().join("wills"), stored.to_string()).expect("file is written");

        let pid = serde_json::from_value(stored["pid"].clone()).expect("valid pid");
        publish_will(dir.path(), pid, Cause::Signal(9)).expect("will is sent");

        let mut packet = [0; 1500];
        let len = peer.recv(&mut packet).expect("will arrives");
        let hex = String::from_iter(packet[..len].iter().map(|byte| format!("{byte:02x}")));
        assert_eq!(hex, stored["wills"]["killed by signal 9"]);

        let has_crashed = publish_will_if_crashed(dir.path(), Cause::Other).expect("wills open");
        assert_eq!(has_crashed, release.is_early(), "{:?}", release.dir);
    }
}

#[test]
fn open_cluster_keeps_its_member_and_its_secret_admits_another() {
    for release in Release::recent() {
        let secret = read(release.dir.join("open-secret.pem"));
        let dir = release.copy("open-member");
        let mut store = Store::open(dir.path()).expect("directory opens");

        // A join would replace an unreadable certificate.
        assert!(store.identity().expect("identity is readable").is_some());
        let saved = store.load();
        assert_eq!(saved.warnings, []);
        assert!(saved.stored.epoch_ceiling > release.written.as_unix_millis() - 60_000);

        let member = join_open_cluster_in(secret.as_bytes(), &store).expect("member returns");
        assert_eq!(member.id().to_string(), release.json("release.json")["open_member"]);

        let newcomer = join_open_cluster(secret.as_bytes()).expect("secret admits a member");
        assert_eq!(newcomer.root.der(), member.root.der());
        newcomer.check_dates(release.written).expect("certificate is valid");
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

/// `ca.json` has what the commands `ca list`, `ca invites` and `ca log` have printed.
#[test]
fn ca_database_keeps_every_row() {
    for release in Release::recent() {
        let (dir, now) = (release.copy("ca"), release.written);
        let ca = Ca::open(dir.path()).expect("database opens");

        let found = json!({
            "list": ca.certificates(0, 100, now).expect("certificates are readable"),
            "invites": ca.invites(0, 100, now).expect("invites are readable"),
            "log": ca.log(None, 100).expect("log is readable"),
        });

        let mut printed = release.json("ca.json");
        for table in ["list", "invites", "log"] {
            for old in printed[table].as_array_mut().expect("a list") {
                // These are computed, not stored.
                let fields = old.as_object_mut().expect("an object");
                fields.retain(|key, _| key != "in_use" && key != "previous_root");

                let rows = found[table].as_array().expect("a list");
                let is_kept = rows.iter().any(|new| first_loss(old, new).is_none());
                assert!(is_kept, "{old} is not among {rows:#?}");
            }
        }
    }
}

#[test]
fn ca_indexes_find_names_members_and_revocations() {
    for release in Release::recent() {
        let (dir, now) = (release.copy("ca"), release.written);
        let ca = Ca::open(dir.path()).expect("database opens");

        // A member has the first name, and an open invite the second.
        for name in ["web-2", "reserved"] {
            let grant = Grant::default().with_name(name);
            let taken = ca.issue_with(&generate_key().public_key(), &grant, now);
            assert!(taken.is_err_and(|error| error.to_string().contains(name)), "{name} is free");
        }

        ca.revoke(&release.member, "test", now).expect("member is found");
        let revocations = ca.revocations().expect("revocations are readable");
        assert!(revocations.contains(&release.member) && revocations.contains(&release.revoked));
    }
}

#[test]
fn ca_database_keeps_the_key_rule_and_revocation_of_each_workload() {
    for release in Release::recent() {
        let file = |name: &str| read(release.dir.join("workloads").join(name));
        let settings: Value = toml::from_str(&file("trust.toml")).expect("valid TOML");
        let rules = serde_json::from_value(settings["rule"].clone()).expect("rules parse");

        let mut trust = Trust::default();
        trust.set_rules(rules).expect("rules are valid");
        trust.set_keys("https://issuer.example", file("jwks.json").as_bytes()).expect("keys parse");

        let dir = release.copy("ca");
        let api = HttpApi::new(Arc::new(Ca::open(dir.path()).expect("database opens")));
        api.set_trust(trust);

        let now = Now { mono: Mono::ORIGIN, wall: release.written };
        let enrol = |token: &str, key: &P256Signer| -> Value {
            let request = json!({ "secret": file(token).trim(), "csr": Bytes(generate_csr(key)) });
            let (source, body) = (Ipv4Addr::LOCALHOST.into(), request.to_string());
            let response = api.handle(now, source, "POST", TOKEN_PATH, body.as_bytes());
            serde_json::from_slice(&response.body).expect("valid JSON")
        };
        assert_eq!(enrol("replaced.jwt", &generate_key())["error"], "revoked");
        assert_eq!(enrol("current.jwt", &generate_key())["error"], "other-key");

        let pod = load_identity(release.copy("workloads").path()).expect("identity loads");
        let response = enrol("current.jwt", &pod.signer);
        assert!(response["certificate"].is_string(), "{response}");

        let revoked = api.ca().revoke_invite("rule:pods", "test", release.written);
        assert!(revoked.expect("rule is revoked").contains(&pod.id()));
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
fn scenarios_open() {
    let scenarios = files("tests/fixtures", "toml").into_iter();
    let scenarios =
        scenarios.filter(|file| file.parent().is_some_and(|it| it.ends_with("scenarios")));

    let opened =
        scenarios.map(|file| Scenario::read(&file, None).unwrap_or_else(|error| panic!("{error}")));
    assert!(opened.count() > 20);
}

#[test]
fn traces_keep_every_key() {
    let traces = files("tests/fixtures", "ftrace");
    assert!(traces.len() > Release::recent().len());

    for file in traces {
        let text = read(&file);
        let trace = Trace::read(&text).expect("trace opens");
        assert!(ifrit_sim::report_page(&trace).contains("invariants hold"));

        let mut written = Vec::new();
        trace.write(&mut written).expect("trace is written");
        let old: Value = text.parse().expect("valid JSON");
        let new: Value = serde_json::from_slice(&written).expect("valid JSON");
        assert_eq!(first_loss(&old, &new), None, "{file:?}");
    }
}

/// The reader of timelines skips a line that it cannot parse, so no error would show a loss.
#[test]
fn timelines_keep_every_line() {
    for Release { dir, .. } in Release::recent() {
        let text = read(dir.join("recordings/member.rec.timeline"));
        let lines = text.strip_prefix(str::from_utf8(timeline::MAGIC).expect("UTF-8"));

        for line in lines.expect("the format is known").lines() {
            let sighting: Sighting = serde_json::from_str(line).expect(line);
            let old: Value = line.parse().expect("valid JSON");
            assert_eq!(first_loss(&old, &json!(sighting)), None, "{line}");
        }
    }
}

#[test]
fn wire_examples_are_unchanged() {
    let page = read("docs/internals/wire.md");
    let current = crate::docs::examples(&page);
    let bytes = |lines: &[Vec<&str>]| lines.iter().map(|line| line[0]).collect::<String>();

    // Each set has only the examples that no earlier set has.
    let frozen = Release::all().into_iter().map(|release| release.dir.join("wire.txt"));
    let frozen = String::from_iter(frozen.filter(|file| file.exists()).map(read));
    let frozen = crate::docs::examples(&frozen);
    assert!(frozen.len() > 50);

    for (name, lines) in frozen {
        let is_same = |(of, now): &(&str, Vec<_>)| *of == name && bytes(now) == bytes(&lines);
        assert!(current.iter().any(is_same), "the example {name:?} has changed");
    }
}
