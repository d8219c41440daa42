//! The CA's server inside a program. Its clients run in threads of their own.

use crate::driver::Driver;
use futures_util::future::join_all;
use ifrit_node::{
    ca::{self, BODY_MAX, CaError, ServeError, Server, wall},
    client::Client,
    enrol::{self, EnrolError, Enrolment},
    pki::{SERVICE_NAME, generate_key},
    testing::Network,
};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned, crypto::ring::default_provider};
use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    thread,
    time::Duration,
};

const HOUR: Duration = Duration::from_secs(3600);
const ANY: &str = "127.0.0.1:0";
/// More connections than the server has places.
const IDLE: usize = 300;

async fn server() -> (tempfile::TempDir, Server) {
    let dir = tempfile::tempdir().expect("a directory");
    let server = ca::serve(dir.path().join("ca"), ANY).await.expect("it starts");
    (dir, server)
}

fn enrol(invite: &str) -> Result<Enrolment, EnrolError> {
    enrol::request(&invite.parse()?, &generate_key(), None, wall())
}

pub(crate) async fn a_program_admits_and_revokes_members_of_its_own<D: Driver>() {
    let network = ifrit_node::testing::network(D::RUNTIME, 2, |_, builder| builder);
    let network: Network = D::within("a network", network).await.expect("it starts");
    let [one, gone] = network.members() else { panic!("two members") };
    let dir = tempfile::tempdir().expect("a directory");
    let invite = network.ca().invite().await.expect("an invite");
    let third = D::builder().data_dir(dir.path()).invite(invite).start().await.expect("it enrols");
    D::within("it joins", third.wait_for(|view| view.live() == 3)).await.expect("it runs");
    let list = network.ca().revoke(gone.id()).await.expect("a member");
    one.set_revocations(list).await.expect("the CA's");
    D::within("the list spreads", third.wait_for(|view| view.live() == 2)).await.expect("it runs");
    let error = network.ca().revoke(ifrit_core::id::MemberId([1; 32])).await.expect_err("nobody");
    assert!(matches!(error, CaError::NoMember(_)), "{error}");
    third.stop().await.expect("it ran until now");
    D::within("all stop", network.stop()).await;
}

pub(crate) async fn r16_a_newcomer_does_not_wait_for_members_that_have_left<D: Driver>() {
    let network = ifrit_node::testing::network(D::RUNTIME, 6, |_, builder| builder);
    let network: Network = D::within("a network", network).await.expect("it starts");
    let (_stays, leave) = network.members().split_first().expect("six members");
    D::within("five leave", join_all(leave.iter().map(Client::leave))).await;
    let (dir, began) = (tempfile::tempdir().expect("a directory"), wall());
    let invite = network.ca().invite().await.expect("an invite");
    let newcomer = D::builder().data_dir(dir.path()).invite(invite).start().await.expect("it enrols");
    D::within("it joins", newcomer.joined()).await.expect("a member answers");
    println!("joined after {:?}", wall().since(began));
    assert_eq!(newcomer.query(|node| node.view().unconfirmed()).await, Ok(false));
    newcomer.stop().await.expect("it ran until now");
    D::within("all stop", network.stop()).await;
}

pub(crate) async fn many_newcomers_enrol_at_once<D: Driver>() {
    let (_dir, server) = server().await;
    let invite = server.invite_many(64, HOUR).await.expect("it is made");
    thread::scope(|scope| {
        let all: Vec<_> = (0..64).map(|_| scope.spawn(|| enrol(&invite))).collect();
        all.into_iter().for_each(|one| drop(one.join().expect("no panic").expect("it enrols")));
    });
    assert!(matches!(enrol(&invite), Err(EnrolError::UsedUpInvite)));
    server.stop().await;
}

pub(crate) async fn idle_connections_do_not_block_newcomers<D: Driver>() {
    let (_dir, server) = server().await;
    let invite = server.invite().await.expect("it is made");
    let connect = |_| TcpStream::connect(server.local_addr()).expect("it listens");
    let idle: Vec<_> = (0..IDLE).map(connect).collect();
    enrol(&invite).expect("it enrols");
    drop(idle);
    server.stop().await;
}

pub(crate) async fn a_restart_of_the_ca_changes_nothing<D: Driver>() {
    let (dir, server) = server().await;
    let invite = server.invite().await.expect("it is made");
    let addr = server.local_addr();
    server.stop().await;
    assert!(matches!(enrol(&invite), Err(EnrolError::Unreachable { .. })), "it has stopped");
    let server = ca::serve(dir.path().join("ca"), addr).await.expect("address and database are free");
    enrol(&invite).expect("the same CA");
    // Without `stop`, the server ends by itself soon.
    drop(server);
    let server = ca::serve(dir.path().join("ca"), ANY).await.expect("it waits for the database");
    server.stop().await;
}

pub(crate) async fn a_ca_that_cannot_start_says_what_to_do<D: Driver>() {
    let (dir, server) = server().await;
    let other = dir.path().join("other");
    let taken = ca::serve(&other, server.local_addr()).await.expect_err("in use");
    assert!(matches!(&taken, ServeError::Listen { .. }) && taken.to_string().contains("choose another"));
    let everywhere = ca::serve(&other, "0.0.0.0:0").await.expect_err("no address for invites");
    assert!(matches!(everywhere, ServeError::NoAddress(_)), "{everywhere}");
    let missing = ca::builder(&other).start().await.expect_err("nothing was created");
    assert!(matches!(missing, ServeError::Ca(CaError::Missing(_))), "{missing}");
    let advertised =
        ca::builder(&other).network(Default::default()).listen("0.0.0.0:0").advertise("ca.example:1");
    let advertised = advertised.start().await.expect("it starts");
    assert!(advertised.invite().await.expect("it is made").contains("ca.example:1"));
    advertised.stop().await;
    server.stop().await;
}

/// Sends these bytes over TLS, and trusts this root.
fn talk(addr: SocketAddr, root: &[u8], request: &[u8]) -> String {
    let mut roots = RootCertStore::empty();
    roots.add(root.to_vec().into()).expect("a root");
    let config = ClientConfig::builder_with_provider(default_provider().into())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("TLS 1.3")
        .with_root_certificates(roots)
        .with_no_client_auth();
    let name = SERVICE_NAME.try_into().expect("a name");
    let tls = ClientConnection::new(config.into(), name).expect("it starts");
    let mut stream = StreamOwned::new(tls, TcpStream::connect(addr).expect("it listens"));
    let _ = stream.write_all(request).and_then(|()| stream.flush());
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    String::from_utf8_lossy(&answer).into_owned()
}

pub(crate) async fn garbage_and_large_requests_cause_no_harm<D: Driver>() {
    let (_dir, server) = server().await;
    let (addr, root) = (server.local_addr(), server.ca().root().der().to_vec());
    let post = |path: &str, body: &str| {
        let len = body.len();
        let request = format!("POST {path} HTTP/1.1\r\nHost: x\r\nContent-Length: {len}\r\n\r\n{body}");
        talk(addr, &root, request.as_bytes())
    };
    assert!(post("/v1/enrol", "garbage").starts_with("HTTP/1.1 400"));
    assert!(post("/v1/enrol", &"x".repeat(BODY_MAX * 10)).starts_with("HTTP/1.1 413"));
    assert!(post("/", "").starts_with("HTTP/1.1 404"));
    let junk = talk(addr, &root, &[0xff; 1000]);
    assert!(junk.starts_with("HTTP/1.1 400"), "{junk}");
    let mut plain = TcpStream::connect(addr).expect("it listens");
    plain.write_all(b"GET / HTTP/1.0\r\n\r\n").expect("it writes");
    let mut answer = Vec::new();
    let _ = plain.read_to_end(&mut answer);
    assert!(!answer.starts_with(b"HTTP"), "no TLS, no answer");
    enrol(&server.invite().await.expect("it is made")).expect("it enrols");
    server.stop().await;
}
