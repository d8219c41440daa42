//! Enrolment tests against a real CA server listening on a socket.

use crate as ca;
use crate::{Server, wall};
use ifrit_core::{Wall, certificate::Root, params::ClusterSpec};
use ifrit_driver::{
    enrol::*,
    store::{ROOT_FILE, Store, load_identity, save_identity},
};
use ifrit_node::{
    internals::ROOT_VALIDITY,
    pki::{IdentityError, Invite, InviteError, generate_key, root_pem},
};
use rustls::{ServerConnection, StreamOwned};
use std::{
    fs,
    io::{Read, Write},
    net::{SocketAddr, TcpListener},
    path::Path,
    sync::{Arc, LazyLock},
    thread,
    time::Duration,
};

/// Start time of the tests, truncated to whole seconds to match the resolution of certificates.
static NOW: LazyLock<Wall> =
    LazyLock::new(|| Wall::from_unix_millis(wall().as_unix_millis() / 1000 * 1000));
const HOUR: Duration = Duration::from_secs(3600);

struct TestCa {
    dir: tempfile::TempDir,
    server: Server,
}

impl TestCa {
    fn start() -> Self {
        let dir = tempfile::tempdir().expect("failed to create temp dir");
        let server = ca::builder(dir.path())
            .cluster(ClusterSpec::default())
            .start_blocking()
            .expect("failed to start CA");
        Self { dir, server }
    }

    fn addr(&self) -> &str {
        self.server.address()
    }

    fn invite(&self, uses: u32) -> Invite {
        self.server.ca().invite(self.addr(), uses, HOUR, *NOW).expect("failed to create invite")
    }
}

fn empty_store() -> (tempfile::TempDir, Store) {
    let dir = tempfile::tempdir().expect("failed to create temp dir");
    let store = Store::open(dir.path()).expect("failed to open store");
    (dir, store)
}

fn addr(port: u16) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, 1], port))
}

#[test]
fn enrolment_persists_identity_and_contacts() {
    let host = TestCa::start();
    let (_first_dir, mut first) = empty_store();
    enrol(&host.invite(1).to_string(), &mut first, &[addr(1)], *NOW).expect("failed to enrol");

    let (dir, mut store) = empty_store();
    let invite = host.invite(1);
    assert_eq!(invite.members, [addr(1)]);
    let identity =
        enrol(&invite.to_string(), &mut store, &[addr(2)], *NOW).expect("failed to enrol");
    assert_eq!(identity.root, host.server.ca().root());
    drop(store);
    let mut store = Store::open(dir.path()).expect("failed to reopen store");
    assert_eq!(
        store.identity().expect("failed to load identity").expect("identity should exist").id(),
        identity.id()
    );
    assert_eq!(store.load().contacts.addrs, [addr(1).into()]);
}

#[test]
fn retry_after_lost_response_returns_same_certificate() {
    let host = TestCa::start();
    let invite = host.invite(1).to_string();
    let (dir, mut store) = empty_store();
    let first = enrol(&invite, &mut store, &[], *NOW).expect("failed to enrol");
    std::fs::remove_file(dir.path().join(ifrit_driver::store::CERTIFICATE_FILE))
        .expect("failed to remove certificate");
    let again = enrol(&invite, &mut store, &[], *NOW).expect("failed to enrol again");
    assert_eq!(first.certificate, again.certificate);
}

#[test]
fn invalid_invites_fail_with_distinct_errors() {
    let host = TestCa::start();
    let (dir, mut store) = empty_store();
    let mut enrol = |invite: &str, now| {
        let error = enrol(invite, &mut store, &[], now).expect_err("enrolment should fail");
        assert!(store.identity().expect("failed to load identity").is_none());
        error
    };
    let good = host.invite(1);
    let used_up = host.invite(1);
    request(&used_up, &generate_key(), None, *NOW).expect("failed to enrol");
    let expired = host
        .server
        .ca()
        .invite(host.addr(), 1, Duration::ZERO, Wall::from_unix_millis(NOW.as_unix_millis() - 1))
        .expect("failed to create invite");
    let wrong = Invite { secret: [1; 16], ..good.clone() };
    let foreign = Invite { fingerprint: [1; 32], ..good.clone() };

    assert!(enrol("hello", *NOW).to_string() == InviteError::NotAnInvite.to_string());
    assert!(enrol(&used_up.to_string(), *NOW).to_string().contains("used up"));
    assert!(enrol(&expired.to_string(), *NOW).to_string().contains("invite has expired"));
    assert!(enrol(&wrong.to_string(), *NOW).to_string().contains("unknown invite"));
    assert!(enrol(&foreign.to_string(), *NOW).to_string().contains("does not match"));
    let behind = enrol(
        &good.to_string(),
        Wall::from_unix_millis(NOW.as_unix_millis() - HOUR.as_millis() as u64),
    );
    assert!(
        behind.kind() == EnrolErrorKind::Other && behind.to_string().contains("behind"),
        "{behind}"
    );
    let ahead = enrol(&good.to_string(), *NOW + ROOT_VALIDITY * 2);
    assert!(
        ahead.kind() == EnrolErrorKind::Other && ahead.to_string().contains("ahead"),
        "{ahead}"
    );
    assert!(
        dir.path().join(ifrit_driver::store::KEY_FILE).exists(),
        "key should be kept for the next attempt"
    );
    request(&good, &generate_key(), None, *NOW)
        .expect("failed attempts should not consume the invite");
}

/// The secret must only be sent to the invite's CA, not to an impostor that presents the genuine
/// root with its own leaf certificate.
#[test]
fn impostor_presenting_genuine_root_is_rejected() {
    let host = TestCa::start();
    let impostor = TestCa::start();
    let leaf_and_root = {
        let key = generate_key();
        let authority = impostor.server.ca().authority();
        let public = ifrit_core::crypto::Signer::public_key(&key);
        let leaf = authority.issue_service(
            &public,
            Wall::from_unix_millis(NOW.as_unix_millis() - 1000),
            *NOW + HOUR,
            1,
        );
        let chain = vec![leaf.into(), host.server.ca().root().der().to_vec().into()];
        let key = rustls_pki_types::PrivatePkcs8KeyDer::from(ifrit_node::internals::pkcs8(&key));
        (chain, key.into())
    };
    let config =
        rustls::ServerConfig::builder_with_provider(ifrit_node::internals::provider().into())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map(|builder| {
                builder.with_no_client_auth().with_single_cert(leaf_and_root.0, leaf_and_root.1)
            })
            .expect("provider should support TLS 1.3")
            .expect("key should match certificate");
    let listener = TcpListener::bind("127.0.0.1:0").expect("failed to bind");
    let ca = listener.local_addr().expect("listener is bound").to_string();
    let read = thread::spawn(move || {
        let (stream, _) = listener.accept().expect("failed to accept");
        let mut stream = StreamOwned::new(
            ServerConnection::new(Arc::new(config)).expect("failed to create TLS connection"),
            stream,
        );
        let mut byte = [0];
        stream.read(&mut byte)
    });
    let error = request(&Invite { ca, ..host.invite(1) }, &generate_key(), None, *NOW)
        .expect_err("impostor should be rejected");
    assert!(
        ["not an Ifrit CA", "does not match"].iter().any(|text| error.to_string().contains(text)),
        "{error}"
    );
    assert!(
        !matches!(read.join().expect("server thread panicked"), Ok(len) if len > 0),
        "request data was sent to the impostor"
    );
}

#[test]
fn wrong_service_and_unreachable_ca_fail_differently() {
    let host = TestCa::start();
    let listener = TcpListener::bind("127.0.0.1:0").expect("failed to bind");
    let ca = listener.local_addr().expect("listener is bound").to_string();
    let invite = Invite { ca, ..host.invite(1) };
    let attempt = || {
        request(&invite, &generate_key(), None, *NOW).expect_err("request should fail without a CA")
    };
    let ssh_server = thread::spawn(move || {
        let (mut stream, _) = listener.accept().expect("failed to accept");
        stream.write_all(b"SSH-2.0-OpenSSH_9.9\r\n").expect("failed to write banner");
        let _ = stream.read_to_end(&mut Vec::new());
    });
    let error = attempt();
    assert!(error.to_string().contains("not an Ifrit CA"), "{error}");
    ssh_server.join().expect("server thread panicked");
    // The listener is now closed.
    let error = attempt();
    assert!(error.kind() == EnrolErrorKind::Unreachable && error.is_transient(), "{error}");
    assert!(error.to_string().contains("ifrit ca serve"), "{error}");
}

#[test]
fn renewal_keeps_id_and_key_and_rejects_other_ca() {
    let host = TestCa::start();
    let identity =
        request(&host.invite(1), &generate_key(), None, *NOW).expect("failed to enrol").identity;
    let renewed = renew(host.addr(), &identity, *NOW).expect("failed to renew").identity;
    assert_eq!(
        (renewed.id(), renewed.certificate.key()),
        (identity.id(), identity.certificate.key())
    );
    let other_ca = TestCa::start();
    let error = renew(other_ca.addr(), &identity, *NOW).expect_err("foreign CA should be rejected");
    assert!(error.to_string().contains("does not match"), "{error}");
}

#[test]
fn partial_key_from_interrupted_enrolment_is_regenerated() {
    let host = TestCa::start();
    let (dir, mut store) = empty_store();
    std::fs::write(dir.path().join(ifrit_driver::store::KEY_FILE), b"-----BEGIN PRIV")
        .expect("failed to write key");
    enrol(&host.invite(1).to_string(), &mut store, &[], *NOW).expect("failed to enrol");
    load_identity(Path::new(dir.path())).expect("identity should be complete");
    let kept = fs::read(dir.path().join("key.pem.unusable-1")).expect("damaged key should be kept");
    assert_eq!(kept, b"-----BEGIN PRIV");
}

#[test]
fn r18_revoked_member_gets_revocations_but_cannot_renew() {
    let host = TestCa::start();
    let ca = host.server.ca();
    let identity =
        request(&host.invite(1), &generate_key(), None, *NOW).expect("failed to enrol").identity;
    let fetch_updates = || {
        check_in(host.addr(), &identity, Some(addr(1).into()), HOUR, *NOW)
            .expect("failed to check in")
    };

    let before = fetch_updates();
    assert!(
        before.revocations.is_empty() && before.contacts.is_some(),
        "no member has been revoked yet"
    );

    let signed = ca.revoke(&identity.id(), "stolen", *NOW).expect("failed to revoke");
    let after = fetch_updates();
    assert_eq!(after.revocations, [signed.signed().bytes()]);
    assert_eq!(after.contacts, None, "revoked member should get no contacts");

    let error = renew(host.addr(), &identity, *NOW + HOUR)
        .expect_err("renewal should fail after revocation");
    assert!(error.kind() == EnrolErrorKind::Revoked, "{error}");

    let error = request(&host.invite(1), &identity.signer, None, *NOW)
        .expect_err("enrolment with a revoked key should fail");
    assert!(error.kind() == EnrolErrorKind::Revoked, "{error}");

    let error = check_in(TestCa::start().addr(), &identity, Some(addr(1).into()), HOUR, *NOW)
        .expect_err("foreign CA should be rejected");
    assert!(error.to_string().contains("does not match"), "{error}");
}

#[test]
fn r18_renewal_and_enrolment_work_with_former_root_pinned() {
    let host = TestCa::start();
    let ca = host.server.ca();
    let old_invite = host.invite(3);
    let old_root = ca.root();
    let (dir, mut store) = empty_store();
    let identity = enrol(&old_invite.to_string(), &mut store, &[], *NOW).expect("failed to enrol");

    let rotated = ca.rotate(HOUR, *NOW).expect("failed to rotate root");
    assert!(rotated.root == ca.root() && rotated.root.matches_fingerprint(&old_root.fingerprint));
    assert_eq!(rotated.until, *NOW + HOUR);

    // Both the identity and the old invite still pin the former root.
    let updates = check_in(host.addr(), &identity, Some(addr(1).into()), HOUR, *NOW)
        .expect("failed to check in");
    assert_eq!(updates.revocations, [rotated.list.signed().bytes()]);

    let renewed =
        renew(host.addr(), &identity, *NOW).expect("renewal should succeed immediately").identity;
    assert_eq!((renewed.id(), &renewed.root), (identity.id(), &ca.root()));
    assert!(
        !renewed.certificate.is_issued_by_former() && renewed.certificate.not_after > *NOW + HOUR
    );

    let again =
        renew(host.addr(), &renewed, *NOW).expect("failed to renew under the new root").identity;
    assert_eq!(again.certificate, renewed.certificate, "certificate should not be reissued");

    let late = request(&old_invite, &generate_key(), None, *NOW)
        .expect("old invite should remain valid")
        .identity;
    assert!(late.root == ca.root() && !late.certificate.is_issued_by_former());

    // Retrying after a lost response does not consume another use of the invite.
    let lost = request(&old_invite, &identity.signer, None, *NOW)
        .expect("retry with the same key should succeed")
        .identity;
    assert_eq!((lost.id(), lost.certificate.is_issued_by_former()), (identity.id(), false));
    assert_eq!(ca.invites(0, 9, *NOW).expect("failed to list invites")[0].left, 1);

    let new_invite = host.invite(1);
    assert_eq!(new_invite.fingerprint, ca.root().fingerprint);
    request(&new_invite, &generate_key(), None, *NOW).expect("new invite should be valid");

    // The files on disk stay consistent as long as the new root is written before the new
    // certificate.
    let write_root = |root: &Root| {
        fs::write(dir.path().join(ROOT_FILE), root_pem(root)).expect("failed to write root")
    };
    write_root(&renewed.root);
    let stored = load_identity(dir.path()).expect("old certificate should load under the new root");
    assert!(
        stored.certificate.is_issued_by_former() && stored.certificate.not_after == *NOW + HOUR
    );

    save_identity(&renewed, dir.path()).expect("failed to save identity");
    assert_eq!(load_identity(dir.path()).expect("failed to load renewed identity").root, ca.root());

    write_root(&old_root);
    assert!(
        matches!(load_identity(dir.path()), Err(IdentityError::Certificate(_))),
        "new certificate should not load under the old root"
    );
}

#[test]
fn r18_rotated_foreign_ca_is_not_accepted_as_successor() {
    let host = TestCa::start();
    let impostor = TestCa::start();
    let identity =
        request(&host.invite(1), &generate_key(), None, *NOW).expect("failed to enrol").identity;

    impostor.server.ca().rotate(HOUR, *NOW).expect("failed to rotate root");
    let error = renew(impostor.addr(), &identity, *NOW).expect_err("foreign CA should be rejected");
    assert!(error.to_string().contains("does not match"), "{error}");
}

#[test]
fn r18_old_invite_does_not_restore_trust_in_a_replaced_key() {
    let host = TestCa::start();
    let invite = host.invite(2);
    let stolen = tempfile::tempdir().expect("failed to create temp dir");
    fs::copy(host.dir.path().join(ca::DATABASE_FILE), stolen.path().join(ca::DATABASE_FILE))
        .expect("failed to copy database");

    // After two rotations, the member cannot tell that the invite's root is an earlier one.
    let ca = host.server.ca();
    ca.rotate(HOUR, Wall::from_unix_millis(NOW.as_unix_millis() - 86_400_000))
        .expect("failed to rotate root");
    let current = ca.rotate(HOUR, *NOW).expect("failed to rotate root").root;
    let (dir, mut store) = empty_store();
    enrol(&invite.to_string(), &mut store, &[], *NOW).expect("failed to enrol");

    drop(host);
    let thief = ca::builder(stolen.path()).start_blocking().expect("failed to start CA");
    let intercepted = Invite { ca: thief.address().into(), ..invite };
    let identity =
        enrol(&intercepted.to_string(), &mut store, &[], *NOW).expect("stored identity is valid");
    assert_eq!(identity.root.fingerprint, current.fingerprint);

    fs::remove_file(dir.path().join(ifrit_driver::store::CERTIFICATE_FILE))
        .expect("failed to remove certificate");
    let error =
        enrol(&intercepted.to_string(), &mut store, &[], *NOW).expect_err("thief is rejected");
    assert!(error.to_string().contains("does not match"), "{error}");
}
