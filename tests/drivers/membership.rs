//! Multi-member tests: joining, messaging, crashing, restarting and leaving.

use crate::{
    cluster::{Cluster, state_of},
    driver::Driver,
};
use futures_util::future::{join, join_all, select};
use ifrit_core::{
    TAGS_MAX,
    view::{State, View},
};
use ifrit_driver::{Bytes, Client, Code, Event, Events, Handlers, Limits};
use ifrit_node::{CallError, Node, internals::REQUESTS_PER_PEER};
use std::{future::pending, net::SocketAddr, pin::pin, time::Duration};

/// Number of members; enough for each to have several neighbours on five rings.
const MEMBERS: usize = 5;

/// Waits for the first event that matches `wanted`.
async fn wait_for_event<D: Driver>(
    events: &mut Events,
    what: &str,
    wanted: impl Fn(&Event) -> bool,
) -> Event {
    let next = async {
        loop {
            let event = events.next().await.expect("member is running");
            if wanted(&event) {
                return event;
            }
        }
    };
    D::within(what, next).await
}

/// Adds a member that responds to requests with `FROM BODY`.
async fn add_echo_member<D: Driver>(cluster: &mut Cluster) -> Client {
    cluster
        .add::<D>(|builder| {
            builder.handlers(
                Handlers::new()
                    .on_request(|context, body| async move {
                        Ok([context.from.to_string().as_bytes(), b" ", &body[..]].concat())
                    })
                    .concurrency(8192),
            )
        })
        .await
}

pub(crate) async fn members_join_and_converge<D: Driver>() {
    let cluster = Cluster::joined::<D>(MEMBERS).await;
    let digest = cluster.members[0]
        .diagnostics()
        .query(|node| node.view().digest())
        .await
        .expect("member is running");
    cluster.wait_for_all::<D>("equal digests", move |view| view.digest() == digest).await;
    let explained = cluster.members[0]
        .diagnostics()
        .explain(cluster.members[1].id())
        .await
        .expect("member is running");
    let explained = explained.expect("member is known").now.expect("lease has not expired");
    assert_eq!(explained.suspicion.member.addrs, [cluster.members[1].local_addr()]);
    assert!(!explained.monitors.is_empty() && explained.suspicion.accusations.is_empty());
    // Ring neighbours compare views through pings. With five members, some pairs may not be
    // neighbours on any of the five rings.
    for member in &cluster.members {
        let agree = |view: View<'_>| view.neighbours().all(|id| view.agrees_with(id) == Some(true));
        D::within("agreement between neighbours", member.diagnostics().wait_for(agree))
            .await
            .expect("member is running");
        for other in cluster.members.iter().map(Client::id) {
            let is_neighbour = member
                .diagnostics()
                .query(move |node| node.view().neighbours().any(|id| *id == other))
                .await;
            let agrees = member.diagnostics().query(move |node| node.view().agrees_with(&other));
            let known = agrees.await.expect("member is running").is_some();
            assert_eq!(is_neighbour, Ok(known), "agreement is known for neighbours only");
        }
    }
    cluster.stop::<D>().await;
}

pub(crate) async fn request_is_delivered_with_sender_id<D: Driver>() {
    let mut cluster = Cluster::new();
    for _ in 0..3 {
        add_echo_member::<D>(&mut cluster).await;
    }
    cluster.converge::<D>().await;
    let (sender, receivers) = cluster.members.split_first().expect("cluster has three members");
    let requests = receivers.iter().map(|to| sender.request(to.id(), "hello"));
    for response in D::within("responses", join_all(requests)).await {
        assert_eq!(response, Ok(format!("{} hello", sender.id()).into()));
    }
    // A large body takes several round trips in each direction.
    let large = vec![7; 200_000];
    let response =
        D::within("large response", sender.request(receivers[0].id(), large.clone())).await;
    assert!(response.expect("request succeeds").ends_with(&large));
    cluster.stop::<D>().await;
}

pub(crate) async fn request_handler_panic_is_isolated<D: Driver>() {
    let mut cluster = Cluster::new();
    let panicking = |_, body: Bytes| async move {
        assert!(body != "panic", "intentional panic");
        Ok(body)
    };
    let panicking = cluster
        .add::<D>(|builder| {
            builder.handlers(Handlers::new().on_request(panicking).concurrency(8192))
        })
        .await;
    let client = cluster.add::<D>(|builder| builder).await;
    cluster.converge::<D>().await;
    let response = D::within("response", client.request(panicking.id(), "panic")).await;
    assert!(
        matches!(&response, Err(CallError::Remote(failure)) if failure.code == Code::Panic),
        "{response:?}"
    );
    let response = D::within("response", client.request(panicking.id(), "calm")).await;
    assert_eq!(response, Ok("calm".into()));
    cluster.stop::<D>().await;
}

pub(crate) async fn requests_to_a_busy_member_wait_and_it_stays_live<D: Driver>() {
    let mut cluster = Cluster::new();
    let (release, released) = async_channel::bounded::<()>(1);
    let (started, has_started) = async_channel::bounded(5);
    let slow = move |_, body| {
        _ = started.try_send(());
        let released = released.clone();
        async move {
            _ = released.recv().await;
            Ok(body)
        }
    };

    let mut limits = Limits::default();
    limits.handler_timeout = Duration::MAX;
    let handlers = Handlers::new().on_request(slow).concurrency(3);
    let busy = cluster.add::<D>(|builder| builder.handlers(handlers).limits(limits)).await;
    let client = cluster.add::<D>(|builder| builder).await;
    cluster.converge::<D>().await;

    let hour = Duration::from_secs(3600);
    let requests = join_all((0..5).map(|_| client.request(busy.id(), "hello").timeout(hour)));
    let observer = async {
        let received = |node: &Node| node.counters().app.requests_in;
        while busy.diagnostics().query(received).await.expect("member is running") < 5 {}
        for _ in 0..3 {
            has_started.recv().await.expect("handler is registered");
        }

        cluster.converge::<D>().await;
        assert!(has_started.is_empty(), "two requests should be waiting");
        release.close();
    };

    let (responses, ()) = D::within("responses", join(requests, observer)).await;
    assert_eq!(responses, vec![Ok("hello".into()); 5]);
    cluster.stop::<D>().await;
}

pub(crate) async fn request_by_address_returns_responder_id<D: Driver>() {
    let mut cluster = Cluster::new();
    for _ in 0..3 {
        add_echo_member::<D>(&mut cluster).await;
    }
    cluster.converge::<D>().await;
    let (sender, receivers) = cluster.members.split_first().expect("cluster has three members");
    for to in receivers {
        let response = D::within("response", sender.request_addr(to.local_addr(), "hello")).await;
        assert_eq!(response, Ok((to.id(), format!("{} hello", sender.id()).into())));
    }
    // Nothing listens on this port, and no other test uses it.
    let unused_addr = SocketAddr::from(([127, 0, 0, 1], 9));
    let timeout = Duration::from_secs(1);
    let response =
        D::within("request failure", sender.request_addr(unused_addr, "hello").timeout(timeout))
            .await;
    assert!(
        matches!(response, Err(CallError::Unreachable(_) | CallError::NotSent)),
        "{response:?}"
    );
    cluster.converge::<D>().await;
    cluster.stop::<D>().await;
}

pub(crate) async fn ten_thousand_concurrent_requests_succeed<D: Driver>() {
    let mut cluster = Cluster::new();
    let echo = |_, body| async move { Ok(body) };
    for _ in 0..3 {
        cluster
            .add::<D>(|builder| {
                builder.handlers(Handlers::new().on_request(echo).concurrency(8192))
            })
            .await;
    }
    cluster.converge::<D>().await;
    let (client, others) = cluster.members.split_first().expect("cluster has three members");
    let requests = (0..10_000_usize).map(|n| {
        let to = others[n % others.len()].id();
        client.request(to, n.to_be_bytes().to_vec()).timeout(Duration::from_secs(60))
    });
    let responses = D::within("responses", join_all(requests)).await;
    for (n, response) in responses.into_iter().enumerate() {
        assert_eq!(response, Ok(n.to_be_bytes().to_vec().into()));
    }
    cluster.converge::<D>().await;
    cluster.stop::<D>().await;
}

pub(crate) async fn dropped_requests_are_all_cancelled<D: Driver>() {
    let mut cluster = Cluster::new();
    let stuck = |_, body: Bytes| async move {
        match &body[..] {
            b"hello" => pending().await,
            _ => Ok(body),
        }
    };
    let stuck = cluster
        .add::<D>(|builder| {
            builder.handlers(Handlers::new().on_request(stuck).concurrency(usize::MAX))
        })
        .await;
    let client = cluster.add::<D>(|builder| builder).await;
    cluster.converge::<D>().await;
    // Exceed the in-flight limit with requests that will not time out during the test.
    let hour = Duration::from_secs(3600);
    let requests = join_all(
        (0..3 * REQUESTS_PER_PEER).map(|_| client.request(stuck.id(), "hello").timeout(hour)),
    );
    let all_sent = async {
        let sent = |node: &Node| node.counters().app.requests_out as usize;
        while client.diagnostics().query(sent).await.expect("member is running")
            < REQUESTS_PER_PEER / 2
        {}
    };
    D::within("all requests in flight", select(Box::pin(requests), pin!(all_sent))).await;
    // All requests were cancelled, so the next request is not blocked.
    let response = D::within("response", client.request(stuck.id(), "one more")).await;
    assert_eq!(response, Ok("one more".into()));
    cluster.stop::<D>().await;
}

pub(crate) async fn request_without_handler_fails<D: Driver>() {
    let cluster = Cluster::joined::<D>(2).await;
    let request = cluster.members[0].request(cluster.members[1].id(), "hello");
    let response = D::within("response", request).await;
    let is_no_handler =
        matches!(&response, Err(CallError::Remote(failure)) if failure.code == Code::NoHandler);
    assert!(is_no_handler, "{response:?}");
    cluster.stop::<D>().await;
}

pub(crate) async fn crashed_member_is_marked_down_everywhere<D: Driver>() {
    let mut cluster = Cluster::joined::<D>(MEMBERS).await;
    let crashed = cluster.members.pop().expect("cluster is not empty");
    let id = crashed.id();
    let mut events: Vec<_> = cluster.members.iter().map(Client::events).collect();
    crashed.abort().await.expect("member was running");
    cluster
        .wait_for_all::<D>("down everywhere", move |view| state_of(&view, &id) == Some(State::Down))
        .await;
    for events in &mut events {
        let down = |event: &Event| matches!(event, Event::Down { member, .. } if member.id == id);
        let down = wait_for_event::<D>(events, "Down event", down).await;
        let accuser = down.evidence().expect("event carries signed evidence").accuser;
        assert!(
            cluster.members.iter().any(|member| member.id() == accuser),
            "accuser should be a running member"
        );
    }
    let explained = cluster.members[0]
        .diagnostics()
        .explain(id)
        .await
        .expect("member is running")
        .expect("member is known");
    assert!(explained.history.iter().any(|t| matches!(t.event, Event::Down { .. })));
    cluster.converge::<D>().await;
    cluster.stop::<D>().await;
}

pub(crate) async fn graceful_leave_takes_effect_immediately<D: Driver>() {
    let mut cluster = Cluster::joined::<D>(MEMBERS).await;
    let leaver = cluster.members.pop().expect("cluster is not empty");
    let id = leaver.id();
    let mut events = cluster.members[0].events();
    assert_eq!(D::within("leave", leaver.leave()).await, Ok(()));
    cluster
        .wait_for_all::<D>("left everywhere", move |view| state_of(&view, &id) == Some(State::Left))
        .await;
    let out = |event: &Event| {
        event.member().is_some_and(|member| member.id == id && !member.state.is_live())
    };
    let first = wait_for_event::<D>(&mut events, "Left event", out).await;
    assert_eq!(first.kind(), "left", "member should not be accused before it leaves");
    cluster.converge::<D>().await;
    cluster.stop::<D>().await;
}

pub(crate) async fn tags_propagate_to_all_members<D: Driver>() {
    let cluster = Cluster::joined::<D>(3).await;
    let id = cluster.members[0].id();
    cluster.members[0].set_tags([("role", "db")]).await.expect("tags are within the size limit");
    let seen =
        move |view: View<'_>| view.member(&id).is_some_and(|member| member.tags == b"role=db\n");
    cluster.wait_for_all::<D>("tags everywhere", seen).await;
    let row = cluster.members[1].snapshot().member(id).cloned().expect("member is known");
    assert_eq!(row.tag("role"), Some("db"));
    assert!(cluster.members[0].set_tags([("role", "a".repeat(TAGS_MAX))]).await.is_err());
    cluster.stop::<D>().await;
}
