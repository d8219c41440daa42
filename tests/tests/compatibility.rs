//! Checks the promises of COMPATIBILITY.md against files that each release wrote. The tests pass
//! the time at which the files were written, so that their certificates never expire.
//!
//! The member `web-1` offered the service `web` in a network of three, and was stopped after the
//! CA had revoked `web-3`. From 0.2.0 on, it had also withdrawn the role `db` from the stopped `web-2`.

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

struct Release {
    version: &'static str,
    written: Wall,
    /// The ids of `web-1`, `web-2` and `web-3`.
    ids: [&'static str; 3],
}

const RELEASES: [Release; 3] = [
    Release {
        version: "0.1.0",
        written: Wall(1_798_317_593_000),
        ids: [
            "m-gbo65sr25ngoq55myghpwnkczxbl53faui3v6rxal6umyl4sxevq",
            "m-glqnndr4cyxlpvr7yudp7gaukmjmu4dfnjxtm4thbvjtzkzzg5lq",
            "m-efttzghprnshyqs2xsyq7gtzcfbgrbyplelqzuig2xw4vdpmgavq",
        ],
    },
    Release {
        version: "0.2.0",
        written: Wall(1_798_575_486_000),
        ids: [
            "m-rre4jixihjqjq5kmxf4glxo47uq5pmelkewo6t6s5ekqf4dr2skq",
            "m-7g6atjspsheebtdomx6qsijstyxga6jv7eua4ldcwvhfi46w5m2a",
            "m-ffj6xh7aznqsfgts3g7ef5y7hhixrjsqcayhxlnuyryjy4wjwgqa",
        ],
    },
    Release {
        version: "0.3.0",
        written: Wall(1_798_695_733_000),
        ids: [
            "m-kr3fjtthkjmlsavgdbybtzlwghmanhxvpujmserjiy3zyyslupyq",
            "m-eesvn7hy5odzmtgwxj5x75zc4aynaaogijqdb27yqamtmw4oynsq",
            "m-gcuak5wue3pnpuoicskzx2snx7crztd7tqsulglme5mwwuu4yrxq",
        ],
    },
];

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(name)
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
        if !entry.path().is_file() {
            continue;
        }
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
    for Release { version, written, ids: [member, peer, gone] } in RELEASES {
        let dir = copy(&format!("{version}/member"));
        let saved = Store::open(dir.path()).expect("directory opens").load();
        assert_eq!(saved.warnings, []);
        assert_eq!(saved.ca.as_deref(), Some("127.0.0.1:8300"));
        assert!(
            saved.stored.epoch_ceiling > written.0 - 60_000 && !saved.contacts.addrs.is_empty()
        );

        let mut store = Store::open(dir.path()).expect("directory opens");
        let config = store.node_config(written).expect("identity loads");
        let config = NodeConfig { addrs: vec![([127, 0, 0, 1], 8301).into()], ..config };
        let now = Now { mono: Mono(0), wall: written };
        let node = Node::new(config, Instant::now(), now).expect("member starts");
        let view = node.view();
        assert_eq!(view.me(), id(member));
        assert_eq!(view.member(&id(peer)).and_then(|peer| peer.grant.name), Some("web-2".into()));
        assert!(view.revocations().contains(&id(gone)));
    }
}

#[test]
fn ca_database_keeps_members_revocations_and_invites() {
    for Release { version, written, ids: [member, peer, gone] } in RELEASES {
        let dir = copy(&format!("{version}/ca"));
        let ca = Ca::open(dir.path()).expect("database opens");
        let rows = ca.certificates(0, 10, written).expect("certificates are readable");
        let state = |id| rows.iter().find(|row| row.id == id).map(|row| row.state);
        let (current, revoked) = (Some(CertificateState::Current), Some(CertificateState::Revoked));
        assert_eq!([member, peer, gone].map(state), [current, current, revoked]);
        assert!(ca.revocations().expect("revocations are readable").contains(&id(gone)));
        assert!(ca.log(None, 100).expect("log is readable").iter().any(|row| row.what == "revoke"));

        let invite: Invite =
            read(fixture(&format!("{version}/invite"))).trim().parse().expect("invite parses");
        let csr = generate_csr(&generate_key());
        ca.enrol(&invite.secret, &csr, None, "test", written).expect("invite admits a member");

        let identity =
            load_identity(copy(&format!("{version}/member")).path()).expect("identity loads");
        let (csr, later) =
            (generate_csr(&identity.signer), written + Duration::from_secs(200 * 86_400));
        let before = ca.issued().expect("count is readable");
        ca.renew(identity.certificate.der(), &csr, "test", later).expect("member renews");
        assert_eq!(ca.issued().expect("count is readable"), before + 1);
    }
}

#[test]
fn scenario_loads_and_passes() {
    let scenario = Scenario::read(&fixture("0.1.0/scenario.toml"), None)
        .unwrap_or_else(|error| panic!("{error}"));
    let outcome =
        ifrit_sim::run(&scenario, 1, Options::default()).unwrap_or_else(|error| panic!("{error}"));
    assert!(outcome.passed(), "{:#?}", outcome.violations);
}

#[test]
fn withdrawn_role_stays_withdrawn() {
    for Release { version, written, ids: [_, peer, _] } in &RELEASES[1..] {
        let dir = copy(&format!("{version}/member"));
        let config = Store::open(dir.path()).expect("directory opens").node_config(*written);
        let now = Now { mono: Mono(0), wall: *written };
        let node =
            Node::new(config.expect("identity loads"), Instant::now(), now).expect("member starts");
        assert_eq!(Vec::from_iter(node.view().grant(&id(peer)).roles), ["web"], "{version}");
    }
}

#[test]
fn wire_examples_are_unchanged() {
    let page = read(Path::new(env!("CARGO_MANIFEST_DIR")).join("../core/WIRE.md"));
    let current = crate::docs::examples(&page);
    let bytes = |lines: &[Vec<&str>]| lines.iter().map(|line| line[0]).collect::<String>();

    for Release { version, .. } in &RELEASES[1..] {
        let frozen = read(fixture(&format!("{version}/wire.txt")));
        let frozen = crate::docs::examples(&frozen);
        assert!(frozen.len() > 60);

        for (name, lines) in frozen {
            let is_same = |(of, now): &(&str, Vec<_>)| *of == name && bytes(now) == bytes(&lines);
            assert!(current.iter().any(is_same), "the example {name:?} of {version} has changed");
        }
    }
}
