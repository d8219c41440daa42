//! The CA server embedded in an application. Its clients run on separate threads.

use crate::driver::Driver;
use futures_util::future::join_all;
use ifrit_ca as ca;
use ifrit_ca::{BODY_MAX, CaErrorKind, ServeError, Server, testing::LocalCluster, wall};
use ifrit_driver::{
    Client,
    enrol::{self, EnrolError, EnrolErrorKind, Enrolment},
};
use ifrit_node::{internals::SERVICE_NAME, pki::generate_key};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned, crypto::aws_lc_rs::default_provider,
};
use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    thread,
    time::Duration,
};

const HOUR: Duration = Duration::from_secs(3600);
const ANY: &str = "127.0.0.1:0";
/// Number of idle connections; exceeds the server's connection limit.
const IDLE: usize = 300;

pub(crate) async fn server() -> (tempfile::TempDir, Server) {
    let dir = tempfile::tempdir().expect("temp dir is created");
    let server = ca::serve(dir.path().join("ca"), ANY).await.expect("server starts");
    (dir, server)
}

fn enrol(invite: &str) -> Result<Enrolment, EnrolError> {
    enrol::request(&invite.parse().expect("invite is valid"), &generate_key(), None, wall())
}

pub(crate) async fn embedded_ca_admits_and_revokes_members<D: Driver>() {
    let cluster = ifrit_ca::testing::cluster(D::RUNTIME, 2, |_, builder| builder);
    let cluster: LocalCluster = D::within("cluster start", cluster).await.expect("cluster starts");
    let [one, revoked] = cluster.members() else { panic!("expected two members") };
    let dir = tempfile::tempdir().expect("temp dir is created");
    let invite = cluster.ca().invite().await.expect("invite is created");
    let third =
        D::builder().data_dir(dir.path()).invite(invite).start().await.expect("enrolment succeeds");
    D::within("join", third.diagnostics().wait_for(|view| view.live() == 3))
        .await
        .expect("member is running");
    let list = cluster.ca().revoke(revoked.id()).await.expect("member is known");
    one.set_revocations(list).await.expect("list is signed by the CA");
    D::within("revocation propagation", third.diagnostics().wait_for(|view| view.live() == 2))
        .await
        .expect("member is running");
    let error =
        cluster.ca().revoke(ifrit_core::MemberId([1; 32])).await.expect_err("member is unknown");
    assert!(error.kind() == CaErrorKind::NotFound, "{error}");
    third.stop().await.expect("member was running");
    D::within("cluster stop", cluster.stop()).await;
}

pub(crate) async fn r9_new_member_does_not_wait_for_departed_members<D: Driver>() {
    let cluster = ifrit_ca::testing::cluster(D::RUNTIME, 6, |_, builder| builder);
    let cluster: LocalCluster = D::within("cluster start", cluster).await.expect("cluster starts");
    let (_remaining, leavers) = cluster.members().split_first().expect("cluster has six members");
    D::within("five members leaving", join_all(leavers.iter().map(Client::leave))).await;
    let (dir, began) = (tempfile::tempdir().expect("temp dir is created"), wall());
    let invite = cluster.ca().invite().await.expect("invite is created");
    let newcomer =
        D::builder().data_dir(dir.path()).invite(invite).start().await.expect("enrolment succeeds");
    D::within("join", newcomer.joined()).await.expect("remaining member responds");
    println!("joined after {:?}", wall().since(began));
    assert_eq!(newcomer.diagnostics().query(|node| node.view().unconfirmed()).await, Ok(false));
    newcomer.stop().await.expect("member was running");
    D::within("cluster stop", cluster.stop()).await;
}

pub(crate) async fn many_members_enrol_concurrently<D: Driver>() {
    let (_dir, server) = server().await;
    let invite = server.invite_many(64, HOUR).await.expect("invite is created");
    thread::scope(|scope| {
        let handles: Vec<_> = (0..64).map(|_| scope.spawn(|| enrol(&invite))).collect();
        for handle in handles {
            drop(handle.join().expect("thread does not panic").expect("enrolment succeeds"));
        }
    });
    assert!(enrol(&invite).is_err_and(|error| error.to_string().contains("used up")));
    server.stop().await;
}

pub(crate) async fn idle_connections_do_not_block_enrolment<D: Driver>() {
    let (_dir, server) = server().await;
    let invite = server.invite().await.expect("invite is created");
    let connect = |_| TcpStream::connect(server.local_addr()).expect("server is listening");
    let idle: Vec<_> = (0..IDLE).map(connect).collect();
    enrol(&invite).expect("enrolment succeeds");
    drop(idle);
    server.stop().await;
}

pub(crate) async fn ca_state_survives_restart<D: Driver>() {
    let (dir, server) = server().await;
    let invite = server.invite().await.expect("invite is created");
    let addr = server.local_addr();
    server.stop().await;
    assert!(
        enrol(&invite).is_err_and(|error| error.kind() == EnrolErrorKind::Unreachable),
        "server should be stopped"
    );
    let server =
        ca::serve(dir.path().join("ca"), addr).await.expect("address and database are free");
    enrol(&invite).expect("invite survives the restart");
    // A dropped server shuts down shortly afterwards, even without `stop`.
    drop(server);
    let server =
        ca::serve(dir.path().join("ca"), ANY).await.expect("server waits for the database lock");
    server.stop().await;
}

pub(crate) async fn ca_start_errors_are_actionable<D: Driver>() {
    let (dir, server) = server().await;
    let other = dir.path().join("other");
    let taken = ca::serve(&other, server.local_addr()).await.expect_err("address is in use");
    assert!(
        matches!(&taken, ServeError::Listen { .. })
            && taken.to_string().contains("choose a different one")
    );
    let wildcard = ca::serve(&other, "0.0.0.0:0").await.expect_err("no address to put in invites");
    assert!(matches!(wildcard, ServeError::NoAddress(_)), "{wildcard}");
    let missing = ca::builder(&other).start().await.expect_err("CA was never created");
    assert!(
        matches!(&missing, ServeError::Ca(error) if error.kind() == CaErrorKind::Missing),
        "{missing}"
    );
    let advertised = ca::builder(&other)
        .cluster(Default::default())
        .listen("0.0.0.0:0")
        .advertise("ca.example:1");
    let advertised = advertised.start().await.expect("server starts");
    assert!(advertised.invite().await.expect("invite is created").contains("ca.example:1"));
    advertised.stop().await;
    server.stop().await;
}

/// Sends `request` over TLS, trusting `root`, and returns the response.
fn send_request(addr: SocketAddr, root: &[u8], request: &[u8]) -> String {
    let mut roots = RootCertStore::empty();
    roots.add(root.to_vec().into()).expect("root certificate is valid");
    let config = ClientConfig::builder_with_provider(default_provider().into())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("TLS 1.3 is supported")
        .with_root_certificates(roots)
        .with_no_client_auth();
    let name = SERVICE_NAME.try_into().expect("server name is valid");
    let tls = ClientConnection::new(config.into(), name).expect("TLS client is created");
    let mut stream = StreamOwned::new(tls, TcpStream::connect(addr).expect("server is listening"));
    let _ = stream.write_all(request).and_then(|()| stream.flush());
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response);
    String::from_utf8_lossy(&response).into_owned()
}

pub(crate) async fn ca_rejects_malformed_and_oversized_requests<D: Driver>() {
    let (_dir, server) = server().await;
    let (addr, root) = (server.local_addr(), server.ca().root().der().to_vec());
    let post = |path: &str, body: &str| {
        let len = body.len();
        let request =
            format!("POST {path} HTTP/1.1\r\nHost: x\r\nContent-Length: {len}\r\n\r\n{body}");
        send_request(addr, &root, request.as_bytes())
    };
    assert!(post("/v1/enrol", "garbage").starts_with("HTTP/1.1 400"));
    assert!(post("/v1/enrol", &"x".repeat(BODY_MAX * 10)).starts_with("HTTP/1.1 413"));
    assert!(post("/", "").starts_with("HTTP/1.1 404"));
    let junk = send_request(addr, &root, &[0xff; 1000]);
    assert!(junk.starts_with("HTTP/1.1 400"), "{junk}");
    let mut plain = TcpStream::connect(addr).expect("server is listening");
    plain.write_all(b"GET / HTTP/1.0\r\n\r\n").expect("write succeeds");
    let mut response = Vec::new();
    let _ = plain.read_to_end(&mut response);
    assert!(!response.starts_with(b"HTTP"), "plaintext request must not get an HTTP response");
    enrol(&server.invite().await.expect("invite is created")).expect("enrolment succeeds");
    server.stop().await;
}
