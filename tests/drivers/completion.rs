//! `Ok` means that the operation happened: draining, large responses and cancellation.

use crate::{cluster::Cluster, driver::Driver, streams::open};
use async_channel::{Sender, bounded};
use futures_util::{
    StreamExt, TryStreamExt,
    future::{Either, join, join_all, select},
};
use ifrit_driver::{
    Broadcast, Bytes, Code, Failure, Handlers, Limits, State,
    error::{CallError, ShutdownError, StreamError},
};
use ifrit_node::REQUEST_MAX;
use std::{future::pending, pin::pin, time::Duration};

pub(crate) async fn broadcast_followed_by_leave_or_stop_is_delivered<D: Driver>() {
    let mut cluster = Cluster::joined::<D>(5).await;
    let mut listeners = [cluster.members[0].broadcasts(), cluster.members[1].broadcasts()];
    for leaves in [true, false] {
        let author = cluster.members.pop().expect("cluster is not empty");
        for n in 0..20u8 {
            author.broadcast(vec![n; 1000]).await.expect("broadcast succeeds");
        }
        let result = if leaves { author.leave().await } else { author.stop().await };
        assert_eq!(result, Ok(()));
        for listener in &mut listeners {
            for n in 0..20u8 {
                let next = D::within("broadcast", listener.next()).await;
                assert!(matches!(&next, Some(Broadcast::Message { body, .. }) if body[0] == n));
            }
        }
    }
    cluster.stop::<D>().await;
}

pub(crate) async fn leave_waits_for_running_handlers<D: Driver>() {
    let mut cluster = Cluster::joined::<D>(2).await;
    let (server, client) = (cluster.members.remove(1), &cluster.members[0]);
    let ((started, has_started), (release, released)) = (bounded(1), bounded::<()>(1));
    let handlers = Handlers::for_topic("slow")
        .on_request(move |_, _| {
            let (started, released) = (started.clone(), released.clone());
            async move {
                _ = started.send(()).await;
                _ = released.recv().await;
                Ok(vec![7; REQUEST_MAX])
            }
        })
        .concurrency(8192);
    server.register(handlers).await.expect("name is free");
    let (id, slow) = (server.id(), client.topic("slow").expect("name is valid"));
    let leave = async {
        has_started.recv().await.expect("handler starts");
        let release_when_draining = async {
            // Until the server drains, this request fails for lack of a handler.
            while matches!(client.request(id, "").await, Err(CallError::Remote(failure))
                if failure.code == Code::NoHandler)
            {}
            drop(release);
        };
        join(server.leave().drain_timeout(Duration::from_secs(60)), release_when_draining).await.0
    };
    let request = slow.request(id, "").timeout(Duration::from_secs(60));
    let (response, left) = D::within("leave", join(request, leave)).await;
    assert_eq!((response.map(|body| body.len()), left), (Ok(REQUEST_MAX), Ok(())));
    cluster.stop::<D>().await;
}

pub(crate) async fn unfinished_work_omits_messages_that_were_handled<D: Driver>() {
    let cluster = Cluster::joined::<D>(2).await;
    let (sender, recipient) = (&cluster.members[0], &cluster.members[1]);
    let (began, beginnings) = bounded(1);
    let (permit, permits) = bounded(1);
    let handlers = Handlers::new().on_message(move |_, _| {
        let (began, permits) = (began.clone(), permits.clone());
        async move {
            _ = began.send(()).await;
            _ = permits.recv().await;
        }
    });
    recipient.register(handlers).await.expect("name is free");

    for number in 0..7 {
        if number > 0 {
            permit.send(()).await.expect("handler runs");
        }
        D::within("send", sender.send(recipient.id(), "")).await.expect("handler takes it");
        D::within("message", beginnings.recv()).await.expect("handler runs");
    }

    let result = recipient.stop().drain_timeout(Duration::ZERO).await;
    assert!(
        matches!(&result, Err(ShutdownError::Unfinished(work)) if work.handlers == 1),
        "{result:?}"
    );
}

pub(crate) async fn handler_that_leaves_runs_to_its_end_and_responds<D: Driver>() {
    let mut cluster = Cluster::joined::<D>(2).await;
    let (server, client) = (cluster.members.remove(1), &cluster.members[0]);
    let handlers = Handlers::new()
        .on_request(|context, _| async move {
            let left = context.client()?.leave().drain_timeout(Duration::from_secs(60)).await;
            Ok(format!("{left:?}"))
        })
        .concurrency(8192);
    server.register(handlers).await.expect("name is free");
    let id = server.id();
    assert_eq!(D::within("response", client.request(id, "")).await, Ok("Ok(())".into()));
    let has_left =
        client.diagnostics().wait_for(move |view| view.state_of(&id) == Some(State::Left));
    D::within("departure", has_left).await.expect("member is running");
    cluster.stop::<D>().await;
}

pub(crate) async fn stop_reports_work_that_was_cut_off<D: Driver>() {
    let mut cluster = Cluster::joined::<D>(2).await;
    let (server, client) = (cluster.members.remove(1), &cluster.members[0]);
    let (started, has_started) = bounded(1);
    let handlers = Handlers::new()
        .on_request(move |_, _| {
            _ = started.try_send(());
            pending::<Result<Bytes, Failure>>()
        })
        .concurrency(8192);
    server.register(handlers).await.expect("name is free");
    let stop = async {
        has_started.recv().await.expect("handler starts");
        server.stop().drain_timeout(Duration::from_millis(50)).await
    };
    let (response, stopped) = D::within("stop", join(client.request(server.id(), ""), stop)).await;
    assert!(response.is_err_and(|error| error.may_have_run()));
    let Err(ShutdownError::Unfinished(cut_off)) = stopped else { panic!("{stopped:?}") };
    assert_eq!((cut_off.requests, cut_off.handlers, cut_off.broadcasts), (1, 1, 0));
    cluster.stop::<D>().await;
}

pub(crate) async fn large_responses_are_never_dropped<D: Driver>() {
    let mut cluster = Cluster::new();
    let mut clients = Vec::new();
    for _ in 0..5 {
        clients.push(cluster.add::<D>(|builder| builder).await);
    }
    let largest = Bytes::from(vec![7; REQUEST_MAX]);
    let handler = move |_, body: Bytes| {
        let response =
            if body.is_empty() { largest.clone() } else { vec![7; REQUEST_MAX + 1].into() };
        async move { Ok(response) }
    };
    let server = cluster
        .add::<D>(|builder| builder.handlers(Handlers::new().on_request(handler).concurrency(8192)))
        .await
        .id();
    cluster.converge::<D>().await;
    let request =
        |n: usize, body| clients[n].request(server, body).timeout(Duration::from_secs(60));
    for response in join_all((0..90).map(|n| request(n % 5, ""))).await {
        assert_eq!(response.map(|body| body.len()), Ok(REQUEST_MAX));
    }
    let error = request(0, "too large").await.expect_err("response exceeds the limit");
    assert!(error.may_have_run(), "{error}");
    cluster.stop::<D>().await;
}

/// Signals when it is dropped.
struct DropSignal(Sender<()>);

impl Drop for DropSignal {
    fn drop(&mut self) {
        _ = self.0.try_send(());
    }
}

pub(crate) async fn cancellation_drops_handler_and_frees_quota<D: Driver>() {
    let mut cluster = Cluster::joined::<D>(1).await;
    let mut limits = Limits::default();
    limits.handler_timeout = Duration::from_secs(3600); // so that only cancellation drops handlers
    cluster.add::<D>(|builder| builder.limits(limits)).await;
    cluster.converge::<D>().await;
    let (client, server) = (&cluster.members[0], &cluster.members[1]);
    let count = ifrit_node::internals::REQUESTS_PER_PEER / 2;
    let ((started, has_started), (dropped, was_dropped)) = (bounded(count), bounded(count));
    let handlers = Handlers::new()
        .on_request(move |_, _| {
            let signal = DropSignal(dropped.clone());
            _ = started.try_send(());
            async move {
                let _signal = signal;
                pending::<Result<Bytes, Failure>>().await
            }
        })
        .concurrency(8192);
    server.register(handlers).await.expect("name is free");
    // Each round needs the whole quota. The last one goes to the local handler.
    for client in [client, client, server] {
        {
            let requests = join_all((0..count).map(|_| client.request(server.id(), "")));
            let all_started = pin!(has_started.clone().take(count).count());
            if let Either::Left((results, _)) = select(requests, all_started).await {
                panic!("requests should be pending: {:?}", results[0]);
            }
        }
        D::within("cancellation", was_dropped.clone().take(count).count()).await;
    }
    cluster.stop::<D>().await;
}

pub(crate) async fn stream_is_complete_only_if_its_handler_finishes_it<D: Driver>() {
    let handlers = Handlers::new().on_stream(|_, mut stream| async move {
        let ending = stream.recv().await?.unwrap_or_default();
        for n in 0..100 {
            stream.send(vec![n; 10_000]).await?;
        }

        match &ending[..] {
            b"finish" => Ok(stream.finish().await?),
            b"fail" => Err(Failure::new(7, "no more data")),
            _ => Ok(()),
        }
    });
    let mut cluster = Cluster::joined::<D>(1).await;
    let server = cluster.add::<D>(|builder| builder.handlers(handlers)).await;
    cluster.converge::<D>().await;

    let reset = |code| Err(StreamError::Reset { code });
    let endings =
        [("finish", Ok(100)), ("fail", reset(7.into())), ("return", reset(Code::Dropped))];
    for (ending, expected) in endings {
        let mut stream = open::<D>(&cluster.members[0], server.id()).await;
        stream.send(ending).await.expect("stream is open");

        let count = stream.try_fold(0, async |count, _| Ok(count + 1));
        assert_eq!(D::within("end of stream", count).await, expected);
    }
    cluster.stop::<D>().await;
}

pub(crate) async fn clean_restart_does_not_redeliver_broadcasts<D: Driver>() {
    let mut cluster = Cluster::joined::<D>(3).await;
    let author = cluster.members[0].clone();
    let mut listener = cluster.members[2].broadcasts();
    author.broadcast("before").await.expect("broadcast succeeds");
    D::within("broadcast", listener.next()).await;
    cluster.members.remove(2).stop().await.expect("member was running");
    author.broadcast("while stopped").await.expect("broadcast succeeds");

    let (sender, received) = bounded(8);
    let builder =
        cluster.builder::<D>(2).handlers(Handlers::new().on_broadcast(move |_, broadcast| {
            _ = sender.try_send(broadcast);
            async {}
        }));
    cluster.members.push(builder.start().await.expect("member restarts"));
    let first = D::within("broadcast", received.recv()).await;
    assert!(
        matches!(&first, Ok(Broadcast::Message { body, .. }) if body == "while stopped"),
        "{first:?}"
    );
    cluster.stop::<D>().await;
}

pub(crate) async fn restart_resumes_at_the_broadcast_that_was_cut_off<D: Driver>() {
    let mut cluster = Cluster::joined::<D>(3).await;
    let (began, beginnings) = bounded(8);
    let hang_at = |last: u64| {
        let began = began.clone();
        Handlers::new().on_broadcast(move |_, broadcast| {
            let Broadcast::Message { sequence, .. } = broadcast else { panic!("{broadcast:?}") };
            _ = began.try_send(sequence);
            async move {
                if sequence == last {
                    pending::<()>().await;
                }
            }
        })
    };

    cluster.members[2].register(hang_at(2)).await.expect("topic is free");
    for _ in 0..6 {
        cluster.members[0].broadcast("").await.expect("broadcast succeeds");
    }

    for (expected, next_hang) in [(0..=2, 4), (2..=4, u64::MAX)] {
        for sequence in expected {
            assert_eq!(D::within("broadcast", beginnings.recv()).await, Ok(sequence));
        }
        let stopped = cluster.members.remove(2).stop().drain_timeout(Duration::ZERO).await;
        assert!(matches!(stopped, Err(ShutdownError::Unfinished(_))), "{stopped:?}");

        let builder = cluster.builder::<D>(2).handlers(hang_at(next_hang));
        cluster.members.push(builder.start().await.expect("member restarts"));
    }

    assert_eq!(D::within("broadcast", beginnings.recv()).await, Ok(4));
    cluster.stop::<D>().await;
}

pub(crate) async fn value_update_reports_its_delay<D: Driver>() {
    let cluster = Cluster::joined::<D>(2).await;
    let set = |n: u8| cluster.members[0].values().set("key", vec![n; 3000]);
    assert_eq!(set(0).await.expect("value fits").delay, Duration::ZERO);
    let exhaust_budget = async {
        let mut n = 0u8;
        while set(n).await.expect("value fits").delay < Duration::from_secs(1) {
            n = n.wrapping_add(1);
        }
    };
    D::within("a delay", exhaust_budget).await;
    cluster.stop::<D>().await;
}

pub(crate) async fn leave_that_is_overtaken_by_stop_fails<D: Driver>() {
    let cluster = Cluster::joined::<D>(2).await;
    let member = &cluster.members[0];
    let results = D::within("shutdown", join(member.leave(), member.stop())).await;
    assert!(matches!(results, (Err(ShutdownError::NotLeft), Ok(()))), "{results:?}");
}

pub(crate) async fn forwarded_failure_does_not_claim_that_no_handler_ran<D: Driver>() {
    let mut cluster = Cluster::new();
    let proxy = |_, _| async { Err::<Bytes, _>(Failure::new(Code::Busy, "forwarded")) };
    let member = cluster
        .add::<D>(|builder| builder.handlers(Handlers::new().on_request(proxy).concurrency(8192)))
        .await;
    assert!(member.request(member.id(), "").await.is_err_and(|error| error.may_have_run()));
    cluster.stop::<D>().await;
}

pub(crate) async fn leave_succeeds_although_the_ca_never_responds<D: Driver>() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("port is free");
    let ca = silent.local_addr().expect("listener is bound").to_string();
    let mut cluster = Cluster::joined::<D>(1).await;
    let member = cluster.add::<D>(|builder| builder.ca(ca)).await;
    cluster.converge::<D>().await;
    cluster.members.pop();
    assert_eq!(D::within("leave", member.leave()).await, Ok(()));
    cluster.stop::<D>().await;
}

#[test]
fn runtime_does_not_wait_for_a_silent_ca() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("port is free");
    let ca = silent.local_addr().expect("listener is bound").to_string();
    let builder = ifrit::builder().identity(Cluster::new().identity()).single_runtime(true);

    let runtime = tokio::runtime::Runtime::new().expect("runtime is created");
    let member = runtime.block_on(builder.bind(([127, 0, 0, 1], 0).into()).ca(ca).start());
    let (mut request, _) = silent.accept().expect("the member checks in");
    drop((member, runtime));

    // If the runtime had waited, the request would have timed out, and closed its connection.
    request.set_nonblocking(true).expect("the socket is open");
    let read = std::io::Read::read_to_end(&mut request, &mut Vec::new());
    assert_eq!(read.map_err(|error| error.kind()), Err(std::io::ErrorKind::WouldBlock));
}
