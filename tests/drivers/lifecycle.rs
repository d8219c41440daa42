//! Starting and stopping a single member.

use crate::{cluster::Cluster, driver::Driver};
use futures_util::{
    FutureExt,
    future::{join, join_all, join4},
};
use ifrit_core::{Refused, view::View};
use ifrit_driver::{
    Client,
    error::{BroadcastError, ClientError, StartError, Stopped},
    internals::CALLS_MAX,
};
use ifrit_node::{
    CallError,
    pki::{Identity, IdentityError, generate_key},
};
use std::{
    net::{SocketAddr, UdpSocket},
    sync::Arc,
    time::Duration,
};

async fn start_single<D: Driver>(cluster: &Cluster) -> Client {
    D::builder().identity(cluster.identity()).start().await.expect("member starts")
}

pub(crate) async fn member_reports_own_identity_and_stops<D: Driver>() {
    let cluster = Cluster::new();
    let identity = cluster.identity();
    let member = D::builder().identity(identity.clone()).start().await.expect("member starts");
    assert_eq!(member.id(), identity.id());
    assert!(member.local_addr().ip().is_loopback() && member.local_addr().port() != 0);
    assert_eq!(member.diagnostics().query(|node| node.view().me()).await, Ok(identity.id()));
    assert_eq!(D::within("stop", member.stop()).await, Ok(()));
}

pub(crate) async fn dropping_last_client_stops_member<D: Driver>() {
    let member = start_single::<D>(&Cluster::new()).await;
    let mut events = member.events();
    let second = member.clone();
    drop(member);
    assert!(second.diagnostics().problems().await.is_ok(), "one client remains");
    drop(second);
    D::within("end of stream", async { while events.next().await.is_some() {} }).await;
}

pub(crate) async fn calls_after_stop_fail<D: Driver>() {
    let member = start_single::<D>(&Cluster::new()).await;
    let target = member.id();
    let forever = member.diagnostics().wait_for(|_| false);
    let stop = async {
        // Calls are handled in order, so the `wait_for` is registered once this returns.
        member.diagnostics().problems().await?;
        member.stop().await
    };
    let (waited, stopped) = D::within("stop", join(forever, stop)).await;
    assert_eq!((waited, stopped), (Err(Stopped), Ok(())));
    assert_eq!(member.snapshot().readiness(), Err(Stopped));
    assert_eq!(member.stop().await, Err(Stopped.into()));
    assert!(member.set_tags([("role", "new")]).await.is_err());
    assert_eq!(member.request(target, "hello").await, Err(CallError::Stopped));
    assert_eq!(member.broadcast("hello").await, Err(BroadcastError::Stopped));
}

pub(crate) async fn pending_calls_complete_on_stop<D: Driver>() {
    let member = start_single::<D>(&Cluster::new()).await;
    // This query blocks the event loop until all calls are queued. More calls are queued than the
    // loop can handle in its final iteration.
    let (open, gate) = std::sync::mpsc::sync_channel(1);
    let blocking = member.diagnostics().query(move |_| gate.recv().is_ok());
    let calls = (0..CALLS_MAX - 2).map(|_| member.diagnostics().problems());
    let release = async { open.send(()).is_ok() };
    let all = join4(blocking, member.stop(), join_all(calls), release);
    let (blocking, stopped, results, _) = D::within("all calls", all).await;
    assert_eq!((blocking, stopped), (Ok(true), Ok(())));
    assert!(results.contains(&Err(Stopped)), "stop should precede some calls");
}

pub(crate) async fn event_stream_ends_when_member_stops<D: Driver>() {
    let member = start_single::<D>(&Cluster::new()).await;
    let mut events = member.events();
    member.stop().await.expect("member was running");
    let rest = async { while events.next().await.is_some() {} };
    D::within("end of stream", rest).await;
    assert_eq!(member.events().next().await, None);
}

pub(crate) async fn port_in_use_error_names_address<D: Driver>() {
    let taken = UdpSocket::bind("127.0.0.1:0").expect("socket binds");
    let addr = taken.local_addr().expect("socket is bound");
    let builder = D::builder().identity(Cluster::new().identity()).bind(addr);
    let error = builder.start().await.expect_err("port is in use");
    assert!(matches!(error, StartError::PortInUse(at) if at == addr), "{error}");
    assert!(error.to_string().contains(&addr.to_string()));
}

pub(crate) async fn wildcard_bind_advertises_reachable_address<D: Driver>() {
    let cluster = Cluster::new();
    let wildcard = "0.0.0.0:0".parse().expect("address is valid");
    let one = D::builder()
        .identity(cluster.identity())
        .bind(wildcard)
        .start()
        .await
        .expect("member starts");
    let own =
        one.snapshot().member(one.id()).cloned().expect("view contains the local member").addrs;
    assert!(
        own.len() == 1 && !own[0].ip().is_unspecified() && own[0].port() == one.local_addr().port(),
        "{own:?}"
    );
    let two = D::builder()
        .identity(cluster.identity())
        .seed_addr(own[0])
        .start()
        .await
        .expect("member starts");
    D::within("peer discovery", two.diagnostics().wait_for(|view| view.live() == 2))
        .await
        .expect("member is running");
    // Override the detected address with a different port or an extra address, then reset it.
    for other in
        [vec![SocketAddr::new(own[0].ip(), 9)], vec![own[0], SocketAddr::new(own[0].ip(), 9)]]
    {
        one.set_addrs(other).await.expect("addresses are valid");
        one.set_addrs(Vec::new()).await.expect("address is detected again");
        assert_eq!(
            one.snapshot().member(one.id()).cloned().map(|row| row.addrs).as_ref(),
            Some(&own)
        );
    }
    for member in [one, two] {
        member.stop().await.expect("member was running");
    }
}

pub(crate) async fn expired_certificate_is_rejected<D: Driver>() {
    let identity = Cluster::new().identity_for(Duration::from_secs(60));
    let error =
        D::builder().identity(identity).start().await.expect_err("certificate expired an hour ago");
    assert!(matches!(error, StartError::Identity(IdentityError::Expired { .. })), "{error}");
}

pub(crate) async fn missing_identity_error_is_actionable<D: Driver>() {
    let dir = tempfile::tempdir().expect("temp dir is created");
    let error = D::builder().data_dir(dir.path()).start().await.expect_err("directory is empty");
    assert!(matches!(error, StartError::Identity(IdentityError::Missing(_))), "{error}");
    let error = D::builder().start().await.expect_err("no identity was configured");
    assert!(
        matches!(&error, StartError::Config(error) if error.to_string().starts_with("no identity")),
        "{error}"
    );
}

pub(crate) async fn second_agent_on_same_directory_is_rejected<D: Driver>() {
    let mut cluster = Cluster::new();
    let first = cluster.add::<D>(|builder| builder).await;
    let error = cluster.builder::<D>(0).start().await.expect_err("directory is locked");
    assert!(matches!(error, StartError::Store(_)), "{error}");
    assert!(first.diagnostics().problems().await.is_ok(), "first member should keep running");
    cluster.stop::<D>().await;
}

pub(crate) async fn stop_releases_port_and_directory<D: Driver>() {
    let mut cluster = Cluster::new();
    let first = cluster.add::<D>(|builder| builder).await;
    for _ in 0..3 {
        let addr = first.local_addr();
        let running = cluster.members.pop().expect("cluster has one member");
        running.stop().await.expect("member was running");
        let restarted =
            cluster.builder::<D>(0).bind(addr).start().await.expect("port and directory are free");
        assert_eq!((restarted.id(), restarted.local_addr()), (first.id(), addr));
        cluster.members.push(restarted);
    }
    cluster.stop::<D>().await;
}

pub(crate) async fn panic_in_query_does_not_hang<D: Driver>() {
    let member = start_single::<D>(&Cluster::new()).await;
    let mut events = member.events();
    let broken: Result<(), _> =
        D::within("query", member.diagnostics().query(|_| panic!("intentional panic"))).await;
    assert_eq!(broken, Err(Stopped));
    D::within("end of stream", async { while events.next().await.is_some() {} }).await;
    assert_eq!(
        D::within("request", member.request(member.id(), "x")).await,
        Err(CallError::Stopped)
    );
}

pub(crate) async fn dropped_wait_is_cleaned_up<D: Driver>() {
    let member = start_single::<D>(&Cluster::new()).await;
    let token = Arc::new(());
    let inside = Arc::clone(&token);
    let forever = member.diagnostics().wait_for(move |_| Arc::strong_count(&inside) == 0);
    assert!(forever.now_or_never().is_none(), "wait should still be pending when dropped");
    let is_released = move |_: View<'_>| Arc::strong_count(&token) == 1;
    D::within("cleanup of the dropped wait", member.diagnostics().wait_for(is_released))
        .await
        .expect("member is running");
    member.stop().await.expect("member was running");
}

pub(crate) async fn junk_packets_are_counted_and_do_not_block_calls<D: Driver>() {
    const JUNK: usize = 20_000;
    let member = start_single::<D>(&Cluster::new()).await;
    let to = member.local_addr();
    let flood = std::thread::spawn(move || {
        let socket = UdpSocket::bind("127.0.0.1:0").expect("socket binds");
        for n in 0..JUNK {
            // Short, long and empty packets, some of which resemble QUIC. Sends may fail if the
            // buffer is full.
            let _ = socket.send_to(&vec![n as u8; n % 3_000], to);
        }
    });
    while !flood.is_finished() {
        D::within("response during the flood", member.diagnostics().problems())
            .await
            .expect("member is running");
    }
    flood.join().expect("flood thread does not panic");
    let counters =
        member.diagnostics().query(|node| node.counters()).await.expect("member is running");
    assert!(
        counters.transport.packets_in > 0
            && counters.transport.strays > 0
            && counters.transport.panics == 0,
        "{counters:?}"
    );
    assert_eq!(counters.transport.links, 0);
    member.stop().await.expect("member was running");
}

pub(crate) async fn set_certificate_accepts_only_own_renewal<D: Driver>() {
    let cluster = Cluster::new();
    let identity = cluster.identity();
    let (id, key) = (identity.id(), identity.signer.clone());
    let member = D::builder().identity(identity).start().await.expect("member starts");
    let set = async |other: Identity| member.set_certificate(other.certificate.der()).await;
    let long = Duration::from_hours(30 * 24);
    assert_eq!(set(cluster.issue(id, key.clone(), long)).await, Ok(()));
    let wrong = Err(ClientError::Invalid(Refused::WrongCertificate.to_string()));
    assert_eq!(set(cluster.identity()).await, wrong, "different member");
    assert_eq!(set(cluster.issue(id, generate_key(), long)).await, wrong, "different key");
    assert_eq!(set(Cluster::new().issue(id, key, long)).await, wrong, "different cluster");
    member.stop().await.expect("member was running");
}
