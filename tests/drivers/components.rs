//! Independent components that share one member.

use crate::{
    cluster::{Cluster, state_of},
    driver::Driver,
};
use async_channel::bounded;
use futures_util::StreamExt;
use ifrit_driver::{
    Broadcast, Bytes, Code, Event, Handlers, State,
    error::{CallError, HandlerError, StartError, StreamError},
};
use std::{net::UdpSocket, time::Duration};

/// Returns handlers for `topic` that respond with the topic.
fn component(topic: &'static str) -> Handlers {
    Handlers::for_topic(topic)
        .on_request(move |_, _| async move { Ok(topic) })
        .concurrency(8192)
        .on_stream(move |_, mut stream| async move {
            stream.send(topic).await?;
            Ok(stream.finish().await?)
        })
}

pub(crate) async fn requests_and_streams_reach_the_named_handler<D: Driver>() {
    let mut cluster = Cluster::new();
    let peer = cluster.add::<D>(|builder| builder).await;
    let server = cluster.add::<D>(|builder| builder.handlers(component("stock"))).await;
    cluster.converge::<D>().await;
    server.register(component("orders")).await.expect("topic is free");
    server.register(component("")).await.expect("topic is free");
    for client in [&peer, &server] {
        for topic in ["stock", "orders", ""] {
            let handle = client.topic(topic).expect("topic is valid");
            assert_eq!(handle.request(server.id(), "").await, Ok(topic.into()));
            let mut stream = handle.open_stream(server.id()).await.expect("stream opens");
            assert_eq!(D::within("message", stream.recv()).await, Ok(Some(topic.into())));
            assert_eq!(D::within("end of stream", stream.recv()).await, Ok(None));
        }
        let unknown = client.topic("unknown").expect("topic is valid");
        let error = unknown.request(server.id(), "").await.expect_err("topic is unknown");
        assert!(matches!(&error, CallError::Remote(failure) if failure.code == Code::NoHandler));
        assert!(!error.may_have_run());
        let mut stream = unknown.open_stream(server.id()).await.expect("stream opens");
        assert_eq!(
            D::within("reset", stream.recv()).await,
            Err(StreamError::Reset { code: Code::NoHandler })
        );
    }
    cluster.stop::<D>().await;
}

pub(crate) async fn duplicate_handler_is_an_error<D: Driver>() {
    let mut cluster = Cluster::new();
    let member = cluster.add::<D>(|builder| builder.handlers(component("stock"))).await;
    let result = member.register(component("stock")).await;
    assert!(matches!(result, Err(HandlerError::Duplicate { .. })), "{result:?}");
    assert!(member.register(Handlers::for_topic("x".repeat(1000))).await.is_err());
    let index = cluster.enrol();
    let twice = cluster.builder::<D>(index).handlers(component("a")).handlers(component("a"));
    assert!(
        matches!(twice.start().await, Err(StartError::Config(error)) if error.is::<HandlerError>())
    );
    cluster.stop::<D>().await;
}

pub(crate) async fn broadcasts_reach_only_their_name<D: Driver>() {
    let cluster = Cluster::joined::<D>(3).await;
    let topics = ["stock", "", "orders"];
    let handle = |index: usize, topic| cluster.members[index].topic(topic).expect("topic is valid");
    let listeners = topics.map(|topic| handle(1, topic).broadcasts());
    for topic in topics.repeat(2) {
        handle(0, topic).broadcast(topic).await.expect("broadcast succeeds");
    }
    for (topic, listener) in topics.into_iter().zip(listeners) {
        for next in D::within("broadcasts", listener.take(2).collect::<Vec<_>>()).await {
            assert!(matches!(&next, Broadcast::Message { body, .. } if body == topic), "{next:?}");
        }
    }
    cluster.stop::<D>().await;
}

pub(crate) async fn gossip_handlers_can_be_registered_after_start<D: Driver>() {
    let mut cluster = Cluster::new();
    let interval = Duration::from_millis(50);
    let sender = cluster.add::<D>(|builder| builder.gossip_interval(interval)).await;
    let receiver = cluster.add::<D>(|builder| builder).await;
    cluster.converge::<D>().await;
    sender.set_gossip(Some("news".into())).await.expect("content fits");
    let (reply, replies) = bounded(1);
    let on_reply = Handlers::new().on_gossip_reply(move |_, body| {
        _ = reply.try_send(body);
        async {}
    });
    sender.register(on_reply).await.expect("no such handler exists");
    let echo = Handlers::new().on_gossip(|_, body: Bytes| async { Ok(body) });
    receiver.register(echo).await.expect("no such handler exists");
    assert_eq!(D::within("reply", replies.recv()).await, Ok("news".into()));
    cluster.stop::<D>().await;
}

pub(crate) async fn owners_can_be_restricted_to_a_subset<D: Driver>() {
    let mut cluster = Cluster::joined::<D>(2).await;
    for _ in 0..2 {
        cluster.add::<D>(|builder| builder.tag("role", "stock")).await;
    }
    cluster.converge::<D>().await;
    let is_stock = |member: &ifrit_node::Member| member.tag("role") == Some("stock");
    let all = cluster.members[0].snapshot();
    for member in &cluster.members {
        let stock = member.snapshot().among(is_stock);
        for key in 0..50u8 {
            let expected = all.owners([key], 4).into_iter().find(|member| is_stock(member));
            assert_eq!(stock.owner([key]).map(|it| it.id), expected.map(|it| it.id));
        }
        assert_eq!(stock.among(|_| false).owner("key"), None);
    }
    cluster.stop::<D>().await;
}

pub(crate) async fn restart_tries_previous_port_and_is_visible<D: Driver>() {
    let mut cluster = Cluster::joined::<D>(3).await;
    let mut events = cluster.members[0].events();
    let (id, addr) = (cluster.members[2].id(), cluster.members[2].local_addr());
    // The new member waits until the dropped one has released the directory and the port.
    drop(cluster.members.pop());
    let restarted = cluster.builder::<D>(2).start().await.expect("member restarts");
    // Another test may have been given the port in the meantime.
    assert!(restarted.local_addr() == addr || UdpSocket::bind(addr).is_err());
    let is_restart = |event| matches!(event, Event::Restarted { member } if member.id == id);
    assert!(
        D::within("restart", events.by_ref().any(|event| async move { is_restart(event) })).await
    );

    let addr = restarted.local_addr();
    restarted.stop().await.expect("member was running");
    let _occupied = UdpSocket::bind(addr);
    cluster.members.push(cluster.builder::<D>(2).start().await.expect("another port is chosen"));
    cluster
        .wait_for_all::<D>("rejoin", move |view| state_of(&view, &id) == Some(State::Live))
        .await;
    cluster.stop::<D>().await;
}

pub(crate) async fn host_name_is_resolved_and_advertised<D: Driver>() {
    let mut cluster = Cluster::new();
    let member = cluster.add::<D>(|builder| builder.advertise_host("localhost:7946")).await;
    let own = member.snapshot().member(member.id()).cloned().expect("own note");
    assert!(own.addrs.contains(&([127, 0, 0, 1], 7946).into()), "{own:?}");
    cluster.stop::<D>().await;
}

pub(crate) async fn own_tags_are_read_back_and_changed_singly<D: Driver>() {
    let mut cluster = Cluster::joined::<D>(1).await;
    let member = cluster.add::<D>(|builder| builder.declared_name("db-1").tag("old", "tag")).await;
    let id = member.id();
    for key in ["a", "b", "c"] {
        member.set_tag(key, "1").await.expect("tag is valid");
        let own = member.snapshot().member(id).cloned().expect("own note");
        assert_eq!((own.tag(key), own.declared_name.as_deref()), (Some("1"), Some("db-1")));
    }
    member.remove_tag("old").await.expect("member is running");
    cluster
        .wait_for_all::<D>("tags", move |view| {
            let member = view.member(&id).map(ifrit_node::Member::new);
            member.is_some_and(|member| member.tags.keys().eq(["a", "b", "c"]))
        })
        .await;
    cluster.stop::<D>().await;
}

pub(crate) async fn late_broadcast_handler_receives_startup_broadcasts<D: Driver>() {
    let cluster = Cluster::joined::<D>(2).await;
    let (author, member) = (&cluster.members[0], &cluster.members[1]);
    let mut unnamed = member.broadcasts();
    author
        .topic("stock")
        .expect("topic is valid")
        .broadcast("early")
        .await
        .expect("broadcast fits");
    author.broadcast("later").await.expect("broadcast fits");
    D::within("broadcast", unnamed.next()).await;
    let (sender, received) = bounded(1);
    let handlers = Handlers::for_topic("stock").on_broadcast(move |_, broadcast| {
        _ = sender.try_send(broadcast);
        async {}
    });
    member.register(handlers).await.expect("topic is free");
    let first = D::within("broadcast", received.recv()).await;
    assert!(matches!(first, Ok(Broadcast::Message { body, .. }) if body == "early"));
    cluster.stop::<D>().await;
}

pub(crate) async fn dropped_member_can_be_restarted_on_its_port<D: Driver>() {
    let cluster = Cluster::new();
    let first = D::builder().identity(cluster.identity()).start().await.expect("member starts");
    let addr = first.local_addr();
    drop(first);
    let second = D::builder().identity(cluster.identity()).bind(addr).start().await;
    second.expect("port is released").stop().await.expect("member was running");
}

pub(crate) async fn start_succeeds_right_after_a_cancelled_one<D: Driver>() {
    let mut cluster = Cluster::new();
    let index = cluster.enrol();

    for _ in 0..50 {
        drop(futures_util::FutureExt::now_or_never(cluster.builder::<D>(index).start()));
        let member = D::within("start", cluster.builder::<D>(index).start()).await;
        member.expect("the directory is released").abort().await.expect("member was running");
    }
}
