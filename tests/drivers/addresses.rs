//! Addressing: IPv6, dual-stack sockets, and host names that resolve to both families.

use crate::{cluster::Cluster, driver::Driver};
use ifrit_driver::Handlers;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

pub(crate) async fn members_connect_over_ipv6<D: Driver>() {
    let mut cluster = Cluster::new();
    let any_port = SocketAddr::from((Ipv6Addr::LOCALHOST, 0));
    for _ in 0..3 {
        let echo = |_from, body| async move { Ok(body) };
        let member = cluster
            .add::<D>(|builder| {
                builder.bind(any_port).handlers(Handlers::new().on_request(echo).concurrency(8192))
            })
            .await;
        assert!(member.local_addr().is_ipv6());
    }
    cluster.converge::<D>().await;
    let (first, last) = (&cluster.members[0], &cluster.members[2]);
    let reply = D::within("response", first.request(last.id(), "hello")).await;
    assert_eq!(reply, Ok("hello".into()));
    let known = first
        .diagnostics()
        .explain(last.id())
        .await
        .expect("member is running")
        .expect("member is known")
        .now
        .expect("lease has not expired");
    assert_eq!(known.suspicion.member.addrs, [last.local_addr()]);
    cluster.stop::<D>().await;
}

pub(crate) async fn dual_stack_socket_connects_to_ipv4_members<D: Driver>() {
    let mut cluster = Cluster::new();
    let (wildcard, loopback) = ((Ipv6Addr::UNSPECIFIED, 0).into(), (Ipv4Addr::LOCALHOST, 0).into());
    // The dual-stack member first dials an IPv4 member that does not know it, and is then dialled
    // by another IPv4 member. `localhost` resolves to both families, and the unreachable address
    // must not cause a delay.
    cluster.add::<D>(|builder| builder).await;
    let dual_stack = cluster.add::<D>(|builder| builder.bind(wildcard).advertise(loopback)).await;
    cluster.converge::<D>().await;
    let name = format!("localhost:{}", dual_stack.local_addr().port());
    cluster.add::<D>(|builder| builder.seed_addr(&name)).await;
    cluster.converge::<D>().await;
    let first = &cluster.members[0];
    let seen = dual_stack
        .diagnostics()
        .explain(first.id())
        .await
        .expect("member is running")
        .expect("member is known");
    assert_eq!(
        seen.now.expect("lease has not expired").suspicion.member.addrs,
        [first.local_addr()]
    );
    cluster.stop::<D>().await;
}

pub(crate) async fn members_join_whichever_advertised_address_works<D: Driver>() {
    let black_hole = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port is free");
    let mapped = SocketAddr::from((Ipv4Addr::LOCALHOST.to_ipv6_mapped(), 0));
    for first in
        [black_hole.local_addr().expect("socket is bound"), (Ipv6Addr::LOCALHOST, 0).into()]
    {
        let (_dir, server) = crate::ca::server().await;
        let mut cluster = Cluster::new();
        for _ in 0..3 {
            let dir = tempfile::tempdir().expect("temp dir is created");
            let invite = server.invite().await.expect("invite is created");
            let builder = D::builder().data_dir(dir.path()).invite(invite);
            let member = builder.advertise(first).advertise(mapped).start().await;
            cluster.members.push(member.expect("member starts"));
            cluster.dirs.push(dir);
        }
        cluster.converge::<D>().await;
        cluster.stop::<D>().await;
    }
}
