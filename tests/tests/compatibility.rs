//! Checks the promises of COMPATIBILITY.md against files that version 0.1.0 wrote. The tests pass
//! the time at which the files were written, so that their certificates never expire.
//!
//! The member `web-1` offered the service `web` in a network of three, and was stopped after the
//! CA had revoked `web-3`.

use ifrit_ca::{Ca, CertificateState};
use ifrit_client::store::{Store, load_identity};
use ifrit_core::{MemberId, Mono, Now, Wall};
use ifrit_node::{
    Node, NodeConfig,
    pki::{Invite, generate_csr, generate_key},
};
use ifrit_sim::{Options, scenario::Scenario};
use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};
use tempfile::TempDir;

const WRITTEN: Wall = Wall(1_798_317_593_000);
const MEMBER: &str = "m-gbo65sr25ngoq55myghpwnkczxbl53faui3v6rxal6umyl4sxevq";
const PEER: &str = "m-glqnndr4cyxlpvr7yudp7gaukmjmu4dfnjxtm4thbvjtzkzzg5lq";
const REVOKED: &str = "m-efttzghprnshyqs2xsyq7gtzcfbgrbyplelqzuig2xw4vdpmgavq";

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/0.1.0").join(name)
}

fn read(path: PathBuf) -> String {
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Copies a directory, because opening it writes to it. Git does not preserve permissions.
fn copy(name: &str) -> TempDir {
    let copy = tempfile::Builder::new().permissions(PermissionsExt::from_mode(0o700)).tempdir();
    let copy = copy.expect("temp dir is created");
    for entry in fs::read_dir(fixture(name)).expect("fixture exists") {
        let entry = entry.expect("directory entry is readable");
        let to = copy.path().join(entry.file_name());
        fs::copy(entry.path(), &to).expect("file is copied");
        fs::set_permissions(to, PermissionsExt::from_mode(0o600)).expect("mode is set");
    }
    copy
}

fn id(text: &str) -> MemberId {
    text.parse().expect("valid id")
}

#[test]
fn member_directory_keeps_identity_view_and_revocations() {
    let dir = copy("member");
    let saved = Store::open(dir.path()).expect("directory opens").load();
    assert_eq!(saved.warnings, []);
    assert_eq!(saved.ca.as_deref(), Some("127.0.0.1:8300"));
    assert!(saved.stored.epoch_ceiling > WRITTEN.0 - 60_000 && !saved.contacts.addrs.is_empty());

    let mut store = Store::open(dir.path()).expect("directory opens");
    let config = store.node_config(WRITTEN).expect("identity loads");
    let config = NodeConfig { addrs: vec![([127, 0, 0, 1], 8301).into()], ..config };
    let now = Now { mono: Mono(0), wall: WRITTEN };
    let node = Node::new(config, Instant::now(), now).expect("member starts");
    let view = node.view();
    assert_eq!(view.me(), id(MEMBER));
    assert_eq!(view.member(&id(PEER)).and_then(|peer| peer.grant.name), Some("web-2".into()));
    assert!(view.revocations().contains(&id(REVOKED)));
}

#[test]
fn ca_database_keeps_members_revocations_and_invites() {
    let dir = copy("ca");
    let ca = Ca::open(dir.path()).expect("database opens");
    let rows = ca.certificates(0, 10, WRITTEN).expect("certificates are readable");
    let state = |id| rows.iter().find(|row| row.id == id).map(|row| row.state);
    let (current, revoked) = (Some(CertificateState::Current), Some(CertificateState::Revoked));
    assert_eq!([MEMBER, PEER, REVOKED].map(state), [current, current, revoked]);
    assert!(ca.revocations().expect("revocations are readable").contains(&id(REVOKED)));
    assert!(ca.log(None, 100).expect("log is readable").iter().any(|row| row.what == "revoke"));

    let invite: Invite = read(fixture("invite")).trim().parse().expect("invite parses");
    let csr = generate_csr(&generate_key());
    ca.enrol(&invite.secret, &csr, None, "test", WRITTEN).expect("invite admits a member");

    let member = load_identity(&fixture("member")).expect("identity loads");
    let (csr, later) = (generate_csr(&member.signer), WRITTEN + Duration::from_secs(200 * 86_400));
    let before = ca.issued().expect("count is readable");
    ca.renew(member.certificate.der(), &csr, "test", later).expect("member renews");
    assert_eq!(ca.issued().expect("count is readable"), before + 1);
}

#[test]
fn scenario_loads_and_passes() {
    let scenario =
        Scenario::read(&fixture("scenario.toml"), None).unwrap_or_else(|error| panic!("{error}"));
    let outcome =
        ifrit_sim::run(&scenario, 1, Options::default()).unwrap_or_else(|error| panic!("{error}"));
    assert!(outcome.passed(), "{:#?}", outcome.violations);
}
