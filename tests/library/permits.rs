//! A handler's permits stand for work, and no caller can take them all.

use futures_util::future::{join, join_all, pending};
use ifrit_driver::{Bytes, Client, Context, Failure, Handlers, Limits, MemberId, error::CallError};
use ifrit_sim::app::Simulation;
use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);
const MILLISECOND: Duration = Duration::from_millis(1);
const HANDLER_TIMEOUT: Duration = Duration::from_secs(8);

/// Starts five members, of which the first is meant to serve.
fn cluster<F>(
    limit: usize,
    handler: impl Fn(Context, Bytes) -> F + Clone + Send + Sync + 'static,
) -> (Simulation, Vec<Client>, MemberId)
where
    F: Future<Output = Result<Vec<u8>, Failure>> + Send + 'static,
{
    let mut net = Simulation::new(1);
    net.set_delay(MILLISECOND / 4, MILLISECOND / 4);
    let mut limits = Limits::default();
    limits.handler_timeout = HANDLER_TIMEOUT;

    let members = net.start(5, move |builder| {
        let handlers = Handlers::new().concurrency(limit).on_request(handler.clone());
        builder.handlers(handlers).limits(limits).start()
    });
    net.run_for(SECOND * 5);
    let server = members[0].id();
    (net, members, server)
}

/// Sends a request every 50 ms, all of which must succeed. Returns the time of the slowest.
async fn slowest(from: &Client, to: MemberId, count: u32) -> Duration {
    let times = join_all((0..count).map(async |number| {
        sleep(MILLISECOND * 50 * number).await;
        let sent = Instant::now();
        from.request(to, "").timeout(SECOND * 2).await.expect("this caller is served");
        sent.elapsed()
    }));
    times.await.into_iter().max().unwrap_or_default()
}

/// Keeps `loops` requests of a member in flight for three seconds.
fn keep_busy(net: &mut Simulation, from: &Client, to: MemberId, body: &'static str, loops: usize) {
    net.run(async {
        for from in vec![from.clone(); loops] {
            let until = Instant::now() + SECOND * 3;
            tokio::spawn(async move {
                while Instant::now() < until && from.request(to, body).await.is_ok() {}
            });
        }
    });
}

#[test]
fn spawned_work_keeps_the_permit_of_a_cancelled_request() {
    let (queries, peak) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let highest = peak.clone();
    let (mut net, members, server) = cluster(8, move |context, _| {
        highest.fetch_max(queries.fetch_add(1, Relaxed) + 1, Relaxed);
        let queries = queries.clone();
        let query = tokio::spawn(async move {
            sleep(MILLISECOND * 200).await;
            queries.fetch_sub(1, Relaxed);
            drop(context);
        });
        async { Ok(query.await.map(|()| Vec::new())?) }
    });

    let impatient = join_all((0..500).map(async |number| {
        sleep(MILLISECOND * 10 * number).await;
        members[1].request(server, "").timeout(MILLISECOND * 30).await
    }));
    net.run(join(impatient, slowest(&members[2], server, 100)));
    assert!((7..=8).contains(&peak.load(Relaxed)), "{peak:?}");
}

#[test]
fn cancellation_frees_the_permit_unless_the_context_is_kept() {
    for is_stored in [false, true] {
        let stored = Arc::new(Mutex::new(Vec::new()));
        let (mut net, members, server) = cluster(1, move |context, body| {
            stored.lock().unwrap().extend(is_stored.then_some(context));
            async move { if body == "hang" { pending().await } else { Ok(Vec::new()) } }
        });

        for from in [&members[1], &members[0]] {
            let began = net.now();
            net.run(from.request(server, "hang").timeout(SECOND)).unwrap_err();
            for _ in 0..2 {
                net.run(from.request(server, "")).unwrap();
            }

            let expected = if is_stored { HANDLER_TIMEOUT } else { SECOND };
            assert_eq!((net.now() - began).as_secs(), expected.as_secs());
        }
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn two_slow_callers_leave_a_permit_for_a_third() {
    for (limit, head_start) in
        [(8, Duration::ZERO), (8, SECOND), (8, SECOND * 6), (20, SECOND), (64, SECOND)]
    {
        let (mut net, members, server) = cluster(limit, |_, body| async move {
            sleep(if body == "slow" { SECOND * 5 } else { MILLISECOND }).await;
            Ok(Vec::new())
        });

        keep_busy(&mut net, &members[1], server, "slow", 100);
        net.run_for(head_start);
        keep_busy(&mut net, &members[2], server, "slow", 100);
        net.run_for(SECOND / 10);
        assert!(net.run(slowest(&members[3], server, 200)) < MILLISECOND * 20, "limit {limit}");
    }
}

#[test]
fn responses_to_distant_callers_delay_no_other() {
    for (size, distant) in [(4_000, 3), (20_000, 2)] {
        let (mut net, members, server) = cluster(64, move |_, _| async move { Ok(vec![0; size]) });
        for (far, member) in members.iter().enumerate().skip(2).take(distant) {
            net.set_member_delay(far, MILLISECOND * 100);
            keep_busy(&mut net, member, server, "", 100);
        }
        assert!(net.run(slowest(&members[1], server, 60)) < MILLISECOND * 20, "{size} bytes");
    }
}

#[test]
fn responses_to_crashed_callers_free_their_permits() {
    for limit in [2, 8] {
        let (mut net, members, server) = cluster(limit, |_, _| async {
            sleep(MILLISECOND * 20).await;
            Ok(vec![0; 20_000])
        });

        members[2..].iter().for_each(|from| keep_busy(&mut net, from, server, "", 8));
        net.run_for(SECOND);
        (2..5).for_each(|member| net.crash(member));
        let slowest = net.run(slowest(&members[1], server, 60));
        assert!(slowest < SECOND, "limit {limit}: {slowest:?}");
    }
}

#[test]
fn shutdown_refuses_the_requests_that_wait_for_a_permit() {
    for shut_down in [Client::leave, Client::stop] {
        let started = Arc::new(AtomicUsize::new(0));
        let counter = started.clone();
        let (mut net, members, server) = cluster(8, move |_, _| {
            counter.fetch_add(1, Relaxed);
            async {
                sleep(SECOND).await;
                Ok(Vec::new())
            }
        });

        let calls = join_all((0..64).map(|_| members[1].request(server, "")));
        let (results, outcome) = net.run(join(calls, async {
            sleep(SECOND / 10).await;
            shut_down(&members[0]).await
        }));

        assert_eq!(outcome, Ok(()));
        assert_eq!(results.iter().filter(|result| result.is_ok()).count(), started.load(Relaxed));
        assert!(results.iter().all(|result| matches!(result, Ok(_) | Err(CallError::Refused))));
    }
}
