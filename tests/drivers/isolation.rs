//! Application load must not take a member down, and a member that did stall must say so.

use crate::{
    cluster::Cluster,
    driver::{Driver, OnSmol, OnTokio, Threading},
    streams::{hold_open, open},
};
use futures_util::{StreamExt, future::BoxFuture};
use ifrit_driver::{Client, Event, Handlers, Notice, Problem};
use std::{process::Command, sync::mpsc, thread, time::Duration};

/// Starts a member on a runtime whose only thread then blocks, and checks that it stays live while
/// a member that crashes afterwards is reported down.
fn blocked_runtime_stays_live<D: Driver>(
    block_on: impl FnOnce(BoxFuture<'static, ()>) + Send + 'static,
) {
    type Peers = OnTokio;
    Peers::run(async {
        let mut cluster = Cluster::joined::<Peers>(3).await;
        let index = cluster.enrol();
        let builder = cluster.builder::<D>(index);
        let ((started, has_started), (release, released)) =
            (async_channel::bounded::<Client>(1), mpsc::sync_channel::<()>(0));
        let application = thread::spawn(move || {
            block_on(Box::pin(async move {
                _ = started.try_send(builder.start().await.expect("member starts"));
                _ = released.recv();
            }))
        });
        let blocked = has_started.recv().await.expect("member starts");
        cluster.members.push(blocked.clone());
        cluster.converge::<Peers>().await;
        cluster.members.remove(0).abort().await.expect("member was running");
        cluster.converge::<Peers>().await;
        for peer in &cluster.members {
            let history =
                peer.diagnostics().explain(blocked.id()).await.expect("member is running");
            let history = history.expect("member is known").history;
            assert!(!history.iter().any(|past| matches!(past.event, Event::Down { .. })));
        }
        cluster.stop::<Peers>().await;
        drop(release);
        application.join().expect("application thread does not panic");
    });
}

#[test]
fn runtime_that_starts_no_handlers_is_reported_until_it_runs() {
    OnTokio::run(async {
        let mut cluster = Cluster::joined::<OnTokio>(1).await;
        let index = cluster.enrol();

        // The only permit belongs to the call that blocks the runtime's only thread.
        let (unblock, unblocked) = async_channel::bounded::<()>(1);
        let handlers = Handlers::new().concurrency(1).on_request(move |_, _| {
            _ = unblocked.recv_blocking();
            async { Ok("") }
        });
        let builder = cluster.builder::<OnTokio>(index).handlers(handlers);

        let (started, has_started) = async_channel::bounded::<Client>(1);
        let application = thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("runtime is created").block_on(async {
                let me = builder.start().await.expect("member starts");
                _ = started.try_send(me.clone());
                me.closed().await;
            });
        });

        let blocked = has_started.recv().await.expect("member starts");
        let mut events = blocked.events();
        cluster.members.push(blocked.clone());
        cluster.converge::<OnTokio>().await;

        let request = cluster.members[0].request(blocked.id(), "").timeout(Duration::from_secs(60));
        let request = tokio::spawn(request);
        let reported =
            async { while events.next().await != Some(Problem::RuntimeBlocked.into()) {} };
        OnTokio::within("the problem", reported).await;
        assert!(!blocked.snapshot().me().is_draining);

        drop(unblock);
        assert!(request.await.is_ok_and(|response| response.is_ok()));
        let end = Event::Resolved { problem: Problem::RuntimeBlocked.kind(), member: None };
        OnTokio::within("its end", async { while events.next().await.as_ref() != Some(&end) {} })
            .await;

        cluster.stop::<OnTokio>().await;
        application.join().expect("application thread does not panic");
    });
}

#[test]
fn blocked_tokio_runtime_stays_live() {
    blocked_runtime_stays_live::<OnTokio>(|application| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.expect("runtime is created").block_on(application);
    });
}

#[test]
fn blocked_smol_executor_stays_live() {
    // This blocks the only thread of smol's global executor, so it needs a process of its own.
    if std::env::var_os("SMOL_THREADS").is_none_or(|threads| threads != "1") {
        let mut child = Command::new(std::env::current_exe().expect("test binary has a path"));
        child.args(["--exact", "isolation::blocked_smol_executor_stays_live"]);
        let output = child.env("SMOL_THREADS", "1").output().expect("test binary starts");
        let printed = String::from_utf8_lossy(&output.stdout);
        return assert!(output.status.success() && printed.contains("1 passed"), "{printed}");
    }
    blocked_runtime_stays_live::<OnSmol>(|application| {
        smol::block_on(smol::spawn(application));
    });
}

#[test]
fn smol_handlers_run_on_the_executor_of_the_application() {
    for is_single_runtime in [false, true] {
        let (executor, thread) =
            (std::sync::Arc::new(smol::Executor::new()), std::thread::current().id());
        let builder = ifrit_smol::builder_on(executor.clone()).single_runtime(is_single_runtime);
        let builder = builder.identity(Cluster::new().identity()).handlers(
            Handlers::new()
                .on_request(move |_, _| async move {
                    Ok(format!("{}", std::thread::current().id() == thread))
                })
                .concurrency(8192),
        );
        smol::block_on(executor.run(async {
            let me = builder.start().await.expect("member starts");
            me.joined().await.expect("member is running");
            assert_eq!(me.request(me.id(), "").await, Ok("true".into()));
            me.stop().await.expect("member is running");
        }));
    }
}

#[test]
fn stalled_member_reports_it() {
    OnTokio::run(stall::<OnTokio>());
    OnTokio::run_with(Threading::SingleRuntime, stall::<OnTokio>());
    // Blocking smol's global executor would stall other tests.
    OnSmol::run(stall::<OnSmol>());
}

#[expect(clippy::disallowed_methods, reason = "the stall is what is being tested")]
async fn stall<D: Driver>() {
    let cluster = Cluster::joined::<D>(2).await;
    let member = &cluster.members[0];
    let mut events = member.events();
    let stall = Duration::from_secs(2);
    member.diagnostics().query(move |_| thread::sleep(stall)).await.expect("member is running");
    let stalled = events
        .by_ref()
        .any(|event| async move { matches!(event, Event::Notice(Notice::Stalled { .. })) });
    assert!(D::within("stall event", stalled).await);
    cluster.converge::<D>().await;
    cluster.stop::<D>().await;
}

#[test]
fn stream_is_reset_if_its_handlers_runtime_shuts_down() {
    type D = OnTokio;
    let application = tokio::runtime::Runtime::new().expect("runtime is created");
    D::run(async {
        let mut cluster = Cluster::joined::<D>(1).await;
        let index = cluster.enrol();
        let builder = cluster.builder::<D>(index).handlers(Handlers::new().on_stream(
            |_, mut stream| async move {
                _ = stream.send("the first half").await;
                hold_open(stream).await;
                Ok(())
            },
        ));
        let server =
            application.spawn(builder.start()).await.expect("no panic").expect("member starts");
        cluster.wait_for_all::<D>("join", |view| view.live() == 2).await;
        let mut stream = open::<D>(&cluster.members[0], server.id()).await;
        assert!(D::within("message", stream.recv()).await.is_ok());
        application.shutdown_background();
        assert!(D::within("reset", stream.recv()).await.is_err());
        cluster.stop::<D>().await;
    });
}
