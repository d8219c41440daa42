//! Overload: what queues shed, and what they must not shed.

use futures_util::{
    FutureExt,
    future::{join, join_all, pending, select_all},
};
use ifrit_driver::{
    Bytes, Client, Code, Failure, Handlers, Limits, MemberId,
    error::{CallError, HandlerError},
};
use ifrit_node::ProblemKind;
use ifrit_sim::app::Simulation;
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep, timeout},
};

const SECOND: Duration = Duration::from_secs(1);
const MILLISECOND: Duration = Duration::from_millis(1);
const TIMEOUT: Duration = Duration::from_secs(2);

fn cluster(
    count: usize,
    round_trip_ms: u32,
    handlers: impl Fn() -> Handlers + 'static,
) -> (Simulation, Vec<Client>) {
    let mut net = Simulation::new(1);
    let delay = MILLISECOND * round_trip_ms / 2;
    net.set_delay(delay, delay);

    let members = net.start(count, move |builder| {
        let echo =
            Handlers::for_topic("echo").on_request(|_, body| async { Ok(body) }).concurrency(8192);
        builder.handlers(handlers()).handlers(echo).start()
    });
    net.run_for(SECOND * 5);
    (net, members)
}

/// Returns a handler that completes about 20 requests a second, and says so.
fn slow_handler() -> Handlers {
    let permits = Arc::new(Semaphore::new(2));
    Handlers::new()
        .on_request(move |_, _| {
            let permits = permits.clone();
            async move {
                let _permit = permits.acquire().await?;
                sleep(MILLISECOND * 98).await;
                Ok("")
            }
        })
        .concurrency(2)
}

fn limit_outgoing(net: &mut Simulation, member: &Client, limit: usize) {
    let topic = member.topic("").expect("the topic is short");
    net.run(topic.set_concurrency(limit)).expect("the member runs");
}

fn problems(net: &mut Simulation, member: &Client) -> Vec<ProblemKind> {
    let open = net.run(member.diagnostics().problems()).expect("the member runs");
    open.iter().map(|open| open.problem.kind()).collect()
}

/// Offers `rate` requests a second for 20 s. Returns the results of the last 10 s.
async fn offer(
    from: &Client,
    to: MemberId,
    body: &Bytes,
    rate: u32,
) -> Vec<Result<Bytes, CallError>> {
    let mut calls = Vec::new();
    let began = Instant::now();
    for number in 0..20 * rate {
        tokio::time::sleep_until(began + SECOND * number / rate).await;
        calls.push(tokio::spawn(from.request(to, body.clone()).timeout(TIMEOUT)));
    }

    let results = join_all(calls).await.into_iter().map(Result::unwrap);
    results.skip(10 * rate as usize).collect()
}

/// Checks that 80 % of `capacity` requests have succeeded, and that most others were not sent.
fn assert_graceful(results: &[Result<Bytes, CallError>], capacity: usize) {
    let succeeded = results.iter().filter(|result| result.is_ok()).count();
    let sent_in_vain =
        results.iter().filter(|result| result.as_ref().is_err_and(CallError::may_have_run)).count();

    assert!(10 * succeeded >= 8 * capacity, "{succeeded} of {} succeeded", results.len());
    assert!(2 * sent_in_vain <= results.len() - succeeded, "{sent_in_vain} were sent in vain");
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn overloaded_link_keeps_its_throughput() {
    const SIZE: usize = 32 * 1024;

    for is_download in [false, true] {
        let response = Bytes::from(vec![0; if is_download { SIZE } else { 0 }]);
        let (mut net, members) = cluster(2, 20, move || {
            let response = response.clone();
            Handlers::new()
                .on_request(move |_, _| std::future::ready(Ok(response.clone())))
                .concurrency(8192)
        });
        net.set_member_bandwidth(usize::from(is_download), Some(10 * SIZE as u64));

        let body = Bytes::from(vec![0; if is_download { 0 } else { SIZE }]);
        for rate in [12, 100] {
            assert_graceful(&net.run(offer(&members[0], members[1].id(), &body, rate)), 10 * 10);
            net.run_for(SECOND * 5);
        }
    }
}

/// Offers `rate` requests a second for 80 s, to each of `shards` in turn. Returns the results of
/// the last minute.
async fn offer_to_all(
    from: &Client,
    shards: &[Client],
    body: &Bytes,
    rate: u32,
) -> Vec<Result<Bytes, CallError>> {
    let calls = (0..80 * rate).zip(shards.iter().cycle()).map(async |(number, shard)| {
        sleep(SECOND * number / rate).await;
        from.request(shard.id(), body.clone()).timeout(TIMEOUT).await
    });
    join_all(calls).await.split_off(20 * rate as usize)
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn uplink_to_many_members_keeps_its_throughput() {
    const SIZE: usize = 64 * 1024;

    let (mut net, members) =
        cluster(13, 20, || Handlers::new().on_request(|_, _| async { Ok("") }).concurrency(8192));
    net.set_member_bandwidth(0, Some(4 * SIZE as u64));
    limit_outgoing(&mut net, &members[0], 2);

    let body = Bytes::from(vec![0; SIZE]);
    for rate in [5, 40] {
        let results = net.run(offer_to_all(&members[0], &members[1..], &body, rate));
        assert_graceful(&results, 4 * 60);
        net.run_for(SECOND * 10);

        let request = |to: &Client| members[0].request(to.id(), body.clone()).timeout(TIMEOUT);
        assert!(net.run(join_all(members[1..6].iter().map(request))).iter().all(Result::is_ok));
    }
}

/// Overloads member 0's uplink threefold with uploads to all others. Returns the results of the
/// second half.
fn overload_uplink(
    recipients: usize,
    size: usize,
    capacity: u32,
    seconds: u32,
) -> Vec<Result<Bytes, CallError>> {
    let (mut net, members) = cluster(1 + recipients, 20, || {
        Handlers::new().on_request(|_, _| async { Ok("") }).concurrency(8192)
    });
    net.set_member_bandwidth(0, Some(u64::from(capacity) * size as u64));
    limit_outgoing(&mut net, &members[0], 2);

    let (body, rate) = (Bytes::from(vec![0; size]), 3 * capacity);
    let calls = (0..seconds * rate).zip(members[1..].iter().cycle()).map(async |(number, to)| {
        sleep(SECOND * number / rate).await;
        members[0].request(to.id(), body.clone()).timeout(TIMEOUT).await
    });
    net.run(join_all(calls)).split_off((seconds * rate / 2) as usize)
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn narrow_uplink_to_many_members_keeps_its_throughput() {
    // Headers and probes take a tenth of so narrow an uplink.
    assert_graceful(&overload_uplink(12, 16 * 1024, 4, 240), 4 * 120 * 9 / 10);
}

#[test]
fn small_uploads_to_many_members_keep_their_throughput() {
    assert_graceful(&overload_uplink(24, 8000, 8, 60), 8 * 30 * 9 / 10);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn recipient_that_ignores_some_requests_does_not_get_others_shed() {
    const SIZE: usize = 64 * 1024;

    // The recipient of the marked bodies ignores every fourth.
    let (mut net, members) = cluster(7, 20, || {
        let calls = Arc::new(AtomicUsize::new(0));
        Handlers::new()
            .on_request(move |_, body| {
                let hangs = body[0] == 1 && calls.fetch_add(1, Ordering::Relaxed) % 4 == 3;
                async move { if hangs { pending().await } else { Ok("") } }
            })
            .concurrency(8192)
    });
    let (me, healthy, faulty) = (&members[0], &members[2..], &members[1..2]);
    let (plain, marked) = (Bytes::from(vec![0; SIZE]), Bytes::from(vec![1; SIZE]));
    let load = || join(offer_to_all(me, healthy, &plain, 10), offer_to_all(me, faulty, &marked, 2));

    net.set_member_bandwidth(0, Some(4 * SIZE as u64));
    limit_outgoing(&mut net, me, 3);
    let (to_healthy, to_faulty) = net.run(load());
    assert_graceful(&[to_healthy, to_faulty].concat(), 4 * 60);

    net.set_member_bandwidth(0, None);
    let (to_healthy, _) = net.run(load());
    assert!(to_healthy.iter().all(Result::is_ok));
}

#[test]
fn packet_loss_is_not_taken_for_a_shared_bottleneck() {
    let (mut net, members) = cluster(5, 40, || {
        Handlers::new()
            .on_request(|_, body| async move { Ok(vec![0; 4000 - body.len()]) })
            .concurrency(8192)
    });
    net.set_loss(0.05);

    // Each flow has one request at a time, and a timeout of three round trips.
    for size in [0, 4000] {
        let calls = (0..600).zip(members[1..].iter().cycle()).map(async |(number, to)| {
            sleep(MILLISECOND * 33 * number).await;
            members[0].request(to.id(), vec![0; size]).timeout(MILLISECOND * 120).await
        });

        let results = net.run(join_all(calls));
        assert!(results.contains(&Err(CallError::Timeout)));
        assert!(!results.contains(&Err(CallError::Busy)));
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn members_on_narrow_links_shed_no_requests_to_others() {
    const SIZE: usize = 64 * 1024;

    let (mut net, members) = cluster(4, 20, || {
        Handlers::new().on_request(|_, _| async { Ok(vec![0; SIZE]) }).concurrency(8192)
    });
    for narrow in [2, 3] {
        net.set_member_bandwidth(narrow, Some(SIZE as u64 / 3));
    }

    let results = net.run(offer_to_all(&members[0], &members[1..], &Bytes::new(), 6));
    for round in results.chunks(3) {
        assert!(matches!(round, [Ok(_), Err(_), Err(_)]));
    }

    // One of them recovers.
    net.run_for(SECOND * 80);
    let call = |to: &Client| members[0].request(to.id(), "").timeout(TIMEOUT);
    assert!(net.run(join_all(members[2..].iter().map(call))).iter().all(Result::is_err));
    net.set_member_bandwidth(2, None);

    let results = net.run(offer_to_all(&members[0], &members[2..], &Bytes::new(), 4));
    assert!(results.iter().step_by(2).all(Result::is_ok));
}

#[test]
fn overloaded_handler_keeps_its_throughput_and_recovers() {
    let (mut net, members) = cluster(2, 20, slow_handler);
    let me = &members[0];

    for (to, rate) in [(members[1].id(), 25), (members[1].id(), 200), (me.id(), 200)] {
        let other_flow = async {
            sleep(SECOND * 10).await;
            join_all((0..100).map(|_| me.topic("echo").unwrap().request(to, ""))).await
        };
        let (results, echoes) = net.run(join(offer(me, to, &Bytes::new(), rate), other_flow));
        assert_graceful(&results, 20 * 10);
        assert!(echoes.iter().all(Result::is_ok));

        // A burst that can finish in time is not shed.
        net.run_for(SECOND * 5);
        let burst = net.run(join_all((0..32).map(|_| me.request(to, "").timeout(TIMEOUT))));
        assert!(burst.iter().all(Result::is_ok) && problems(&mut net, me).is_empty());
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn slight_overload_times_nothing_out() {
    let (mut net, members) = cluster(2, 20, slow_handler);
    let results = net.run(join_all((0..80 * 22).map(async |number| {
        sleep(SECOND * number / 22).await;
        members[0].request(members[1].id(), "").timeout(TIMEOUT).await
    })));

    assert!(results.contains(&Err(CallError::Busy)));
    assert!(!results.contains(&Err(CallError::Timeout)));
}

#[test]
fn requests_to_three_replicas_are_not_reported() {
    let (mut net, members) = cluster(4, 20, slow_handler);
    for round in 0..200 {
        let replicas = (0..3).map(|n| {
            let request = members[0].request(members[1 + (round + n) % 3].id(), "");
            Box::pin(async move {
                sleep(MILLISECOND * 25 * n as u32).await;
                request.await
            })
        });
        assert!(net.run(select_all(replicas)).0.is_ok());
    }
    assert!(members.iter().all(|member| problems(&mut net, member).is_empty()));
}

#[test]
fn dropped_calls_count_like_timeouts() {
    let (mut net, members) = cluster(2, 20, slow_handler);
    let results = net.run(join_all((0..20 * 40).map(async |number| {
        sleep(SECOND * number / 40).await;
        timeout(SECOND, members[0].request(members[1].id(), "")).await
    })));

    let succeeded = results.iter().filter(|result| matches!(result, Ok(Ok(_)))).count();
    assert!(succeeded >= 20 * 20 * 9 / 10, "{succeeded}");
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn pool_of_workers_loses_nothing_once_the_period_after_a_stall_is_over() {
    let (mut net, members) = cluster(2, 20, slow_handler);
    let (me, to) = (&members[0], members[1].id());

    // The workers wait for 40 % of their timeout. Further callers overload the handler twice, for
    // 5 s.
    let failures = net.run(async {
        let began = Instant::now();
        let worker = async |from: u32, until: u32| {
            sleep(SECOND * from).await;
            let mut failures = Vec::new();
            while began.elapsed() < SECOND * until {
                let at = began.elapsed().as_secs();
                failures.extend(me.request(to, "").timeout(TIMEOUT).await.err().map(|_| at));
            }
            failures
        };

        let spans = [[(0, 80); 16].as_slice(), &[(10, 15); 50], &[(45, 50); 50]].concat();
        join_all(spans.into_iter().map(|(from, until)| worker(from, until))).await.concat()
    });

    // The period lasts for at most seven timeouts after the last call of the overload has ended.
    let periods = [9..15 + 16, 44..50 + 16];
    assert!(periods.iter().all(|period| failures.iter().any(|at| period.contains(at))));
    assert!(failures.iter().all(|at| periods.iter().any(|period| period.contains(at))));
}

#[test]
fn occasional_impatient_call_gets_no_requests_of_a_pool_shed() {
    let (mut net, members) = cluster(2, 20, slow_handler);
    let request = || members[0].request(members[1].id(), "").timeout(TIMEOUT);

    // The workers wait for 40 % of their timeout. Other calls are dropped or shed before their
    // turn.
    let workers = join_all((0..16).map(async |_| {
        for _ in 0..40 {
            request().await.expect("the handler is not overloaded");
        }
    }));
    let dropped = async {
        for patience in (100..700).step_by(50) {
            sleep(SECOND * 2).await;
            let patience = MILLISECOND * patience;
            _ = join(timeout(patience, request()), request().timeout(patience)).await;
        }
    };
    net.run(join(workers, dropped));
}

#[test]
fn occasional_hanging_call_gets_no_requests_of_a_pool_shed() {
    let (mut net, members) = cluster(2, 20, || {
        let handlers = Handlers::new().on_request(|_, body| async move {
            sleep(if body == "hang" { TIMEOUT * 2 } else { MILLISECOND * 98 }).await;
            Ok("")
        });
        handlers.concurrency(4)
    });
    let request = |body| members[0].request(members[1].id(), body).timeout(TIMEOUT);

    // The workers wait for about a quarter of their timeout.
    let workers = join_all((0..24).map(async |_| {
        for _ in 0..40 {
            request("").await.expect("the handler is not overloaded");
        }
    }));
    let hanging = async {
        for _ in 0..3 {
            sleep(SECOND * 4).await;
            request("hang").await.expect_err("the call times out");
        }
    };
    net.run(join(workers, hanging));
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn large_uploads_keep_their_throughput_after_the_recipient_has_run_out_of_memory() {
    const SIZE: usize = 1024 * 1024;

    // The handler stalls at first, so that the recipient makes requests wait with their bodies.
    let (mut net, members) = cluster(2, 20, || {
        let calls = Arc::new(AtomicUsize::new(0));
        Handlers::new()
            .on_request(move |_, _| {
                let stalls = calls.fetch_add(1, Ordering::Relaxed) < 30;
                sleep(SECOND * 4 * u32::from(stalls)).map(|()| Ok(""))
            })
            .concurrency(8192)
    });
    net.set_member_bandwidth(0, Some(8 * SIZE as u64));

    let body = Bytes::from(vec![0; SIZE]);
    let results = net.run(join_all((0..25 * 16).map(async |number| {
        sleep(SECOND * number / 16).await;
        members[0].request(members[1].id(), body.clone()).timeout(SECOND * 5).await
    })));
    assert_graceful(&results[15 * 16..], 10 * 7);
}

#[test]
fn member_that_cancels_gets_no_requests_of_others_shed() {
    let (mut net, members) = cluster(3, 20, slow_handler);
    let to = members[0].id();

    let impatient = join_all((0..1000).map(async |number| {
        sleep(MILLISECOND * 10 * number).await;
        _ = timeout(SECOND, members[1].request(to, "")).await;
    }));
    let burst = async {
        sleep(SECOND * 3).await;
        join_all((0..12).map(|_| members[2].request(to, "").timeout(TIMEOUT))).await
    };
    assert!(net.run(join(impatient, burst)).1.iter().all(Result::is_ok));
}

#[test]
fn member_that_acknowledges_nothing_does_not_hold_all_permits() {
    let (mut net, members) = cluster(3, 20, || {
        Handlers::new().on_request(|_, _| async { Ok(vec![0; 100_000]) }).concurrency(2)
    });
    let to = members[0].id();
    net.set_member_delay(0, MILLISECOND * 20);

    let withheld = Vec::from_iter((0..10).map(|_| members[1].request(to, "")));
    net.run(async {
        tokio::spawn(join_all(withheld));
        sleep(MILLISECOND * 10).await;
    });
    net.pause(1, SECOND * 3 / 2);
    net.run_for(MILLISECOND * 100);

    assert!(net.run(members[2].request(to, "").timeout(SECOND)).is_ok());
}

#[test]
fn permits_return_when_callers_cancel_or_crash_during_a_download() {
    let (mut net, members) = cluster(5, 20, || {
        Handlers::new().on_request(|_, _| async { Ok(vec![0; 100_000]) }).concurrency(2)
    });
    net.set_member_bandwidth(0, Some(200_000));
    let download = |from: usize| members[from].request(members[0].id(), "");

    for _ in 0..3 {
        let cancelled = [1, 2].map(|from| download(from).timeout(MILLISECOND * 200));
        assert!(net.run(join_all(cancelled)).iter().all(Result::is_err));
        assert!(net.run(download(4)).is_ok());
    }

    net.run(async {
        tokio::spawn(join_all([1, 2].map(download)));
        sleep(MILLISECOND * 200).await;
    });
    net.crash(1);
    net.crash(2);
    assert!(net.run(download(4)).is_ok());
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn uplink_to_many_members_keeps_some_throughput_without_a_limit() {
    let (mut net, members) =
        cluster(13, 10, || Handlers::new().on_request(|_, _| async { Ok("") }).concurrency(8192));
    net.set_member_bandwidth(0, Some(530_000));

    let results = net.run(offer_to_all(&members[0], &members[1..], &vec![0; 50_000].into(), 20));
    let succeeded = results.iter().filter(|result| result.is_ok()).count();
    assert!(succeeded >= 10 * 60 * 35 / 100, "{succeeded}");
}

#[test]
fn limits_cover_local_and_remote_requests_together() {
    for (handler_limit, outgoing_limit) in [(3, 100), (100, 3)] {
        let peak = Arc::new(AtomicUsize::new(0));
        let (mut net, members) = cluster(2, 2, {
            let (running, peak) = (Arc::new(AtomicUsize::new(0)), peak.clone());
            move || {
                let (running, peak) = (running.clone(), peak.clone());
                let handler = move |_, _| {
                    peak.fetch_max(running.fetch_add(1, Ordering::Relaxed) + 1, Ordering::Relaxed);
                    let running = running.clone();
                    async move {
                        sleep(MILLISECOND * 50).await;
                        running.fetch_sub(1, Ordering::Relaxed);
                        Ok("")
                    }
                };
                Handlers::new().on_request(handler).concurrency(handler_limit)
            }
        });
        limit_outgoing(&mut net, &members[0], outgoing_limit);

        // Either both members call member 0, or member 0 calls both.
        let ends = |n: usize| if handler_limit == 3 { (n % 2, 0) } else { (0, n % 2) };
        let calls = (0..40).map(ends).map(|(from, to)| members[from].request(members[to].id(), ""));
        assert!(net.run(join_all(calls)).iter().all(Result::is_ok));
        assert_eq!(peak.load(Ordering::Relaxed), 3);
    }
}

#[test]
fn limit_without_a_request_handler_is_refused() {
    let (mut net, members) = cluster(1, 2, Handlers::new);
    let result = net.run(members[0].register(Handlers::for_topic("x").concurrency(1)));
    assert_eq!(result, Err(HandlerError::NeedsRequestHandler));
}

#[test]
fn abandoned_response_is_not_sent() {
    let (mut net, members) = cluster(2, 2, || {
        Handlers::new().on_request(|_, _| async { Ok(vec![0; 250_000]) }).concurrency(8192)
    });
    net.set_member_bandwidth(1, Some(100_000));
    let received = |net: &mut Simulation| {
        net.run(members[0].diagnostics().sample()).unwrap().node.transport.bytes_in
    };

    let before = received(&mut net);
    net.run(members[0].request(members[1].id(), "").timeout(MILLISECOND * 100)).unwrap_err();
    net.run_for(SECOND * 5);
    assert!(received(&mut net) - before < 100_000);
}

#[test]
fn queued_requests_fail_when_their_recipient_is_down() {
    let (mut net, members) = cluster(3, 20, slow_handler);
    limit_outgoing(&mut net, &members[0], 20);
    net.crash(1);

    let began = net.now();
    let calls =
        (0..50).map(|_| members[0].request(members[1].id(), vec![0; 20_000]).timeout(SECOND * 60));
    let results = net.run(join_all(calls));

    assert!(results[1..].iter().all(|result| matches!(result, Err(CallError::Unreachable(_)))));
    assert!(net.now() - began < SECOND * 10);
}

#[test]
fn senders_share_an_overloaded_handler() {
    let (mut net, members) = cluster(6, 20, slow_handler);
    let body = Bytes::new();
    let results =
        net.run(join_all(members[1..].iter().map(|from| offer(from, members[0].id(), &body, 20))));
    assert_graceful(&results.concat(), 20 * 10);
}

#[test]
fn hanging_requests_and_outages_shed_nothing() {
    let (mut net, members) = cluster(2, 20, || {
        let calls = Arc::new(AtomicUsize::new(0));
        Handlers::new()
            .on_request(move |_, body| {
                let hangs =
                    calls.fetch_add(1, Ordering::Relaxed).is_multiple_of(10) && body.is_empty();
                async move { if hangs { pending().await } else { Ok("") } }
            })
            .concurrency(8192)
    });
    let (me, to) = (&members[0], members[1].id());

    let results = net.run(offer(me, to, &Bytes::new(), 50));
    assert_eq!(results.iter().filter(|result| result.is_ok()).count(), 450);
    net.run_for(SECOND * 5);

    net.pause(1, MILLISECOND * 1500);
    let results = net.run(join_all((0..200).map(async |number| {
        sleep(MILLISECOND * 10 * number).await;
        me.request(to, "get").timeout(MILLISECOND * 500).await
    })));
    assert!(!results.contains(&Err(CallError::Busy)));
}

#[test]
fn timeout_on_a_quiet_flow_does_not_shed_the_next_burst() {
    let (mut net, members) = cluster(2, 100, || {
        Handlers::new()
            .on_request(
                |_, body| async move { if body == "hang" { pending().await } else { Ok("") } },
            )
            .concurrency(8192)
    });
    let request = |body| members[0].request(members[1].id(), body).timeout(SECOND);

    // Another flow shows that the link works.
    let echo = async {
        sleep(MILLISECOND * 700).await;
        members[0].topic("echo").unwrap().request(members[1].id(), "").await
    };
    let (results, _) = net.run(join(join_all(["get", "hang"].map(request)), echo));
    assert_eq!(results[1], Err(CallError::Timeout));

    assert!(net.run(join_all(["get"; 100].map(request))).iter().all(Result::is_ok));
}

#[test]
fn short_timeouts_do_not_shed_patient_requests() {
    let (mut net, members) = cluster(2, 20, || {
        Handlers::new()
            .on_request(|_, _| async {
                sleep(MILLISECOND * 300).await;
                Ok("")
            })
            .concurrency(8192)
    });

    net.run(join_all((0..1000).map(async |number| {
        sleep(MILLISECOND * 10 * number).await;
        let is_patient = number % 20 > 0;
        let timeout = if is_patient { TIMEOUT } else { MILLISECOND * 200 };
        let result = members[0].request(members[1].id(), "").timeout(timeout).await;
        assert_eq!(result.is_ok(), is_patient, "{result:?}");
    })));
}

#[test]
fn periodic_batches_are_shed() {
    // The handler completes 20 requests a second, and cannot cancel its work.
    let (mut net, members) = cluster(2, 20, || {
        let worker = Arc::new(Semaphore::new(1));
        Handlers::new()
            .on_request(move |_, _| {
                let worker = worker.clone();
                let work = tokio::spawn(async move {
                    let _permit = worker.acquire().await;
                    sleep(MILLISECOND * 49).await;
                });
                async { Ok(work.await.map(|()| "")?) }
            })
            .concurrency(1)
    });

    let batches = net.run(join_all((0..20).map(async |number| {
        sleep(TIMEOUT * number).await;
        join_all((0..50).map(|_| members[0].request(members[1].id(), "").timeout(TIMEOUT))).await
    })));
    assert!(batches[10..].iter().all(|batch| batch.iter().any(Result::is_ok)));
}

#[test]
fn backlog_is_refused_when_its_recipient_leaves() {
    let (mut net, members) = cluster(3, 150, || {
        Handlers::new()
            .on_request(|_, _| async {
                sleep(MILLISECOND * 200).await;
                Ok("")
            })
            .concurrency(8192)
    });

    let began = net.now();
    let backlog = join_all((0..8000).map(|_| members[0].request(members[1].id(), "")));
    let (results, left) = net.run(join(backlog, members[1].leave()));

    assert_eq!(left, Ok(()));
    assert!(!results.iter().any(|result| result.as_ref().is_err_and(CallError::may_have_run)));
    assert!(net.now() - began < SECOND * 5, "no request may wait for its timeout");
}

#[test]
fn wait_for_a_permit_does_not_count_against_the_handler_timeout() {
    let mut net = Simulation::new(1);
    let mut limits = Limits::default();
    limits.handler_timeout = SECOND / 2;
    let members =
        net.start(2, move |builder| builder.handlers(slow_handler()).limits(limits).start());
    net.run_for(SECOND * 5);

    assert_graceful(&net.run(offer(&members[0], members[1].id(), &Bytes::new(), 60)), 20 * 10);
}

#[test]
fn request_that_times_out_in_a_queue_was_not_sent() {
    let (mut net, members) = cluster(2, 20, || {
        Handlers::new().on_request(|_, _| pending::<Result<Bytes, _>>()).concurrency(8192)
    });
    let request = |timeout| members[0].request(members[1].id(), "").timeout(timeout);

    // One topic has at most 1,024 requests in flight.
    let queued = async {
        sleep(SECOND / 2).await;
        request(SECOND).await
    };
    let (sent, queued) = net.run(join(join_all((0..1024).map(|_| request(TIMEOUT))), queued));

    assert!(sent.iter().all(|result| *result == Err(CallError::Timeout)));
    assert_eq!(queued, Err(CallError::NotSent));
    assert_eq!(
        net.run(members[1].diagnostics().query(|node| node.counters().app.requests_in)),
        Ok(1024)
    );
}

#[test]
fn requests_and_responses_fill_a_long_path() {
    const SIZE: usize = 256 * 1024;

    for is_download in [false, true] {
        let (mut net, members) = cluster(2, 100, || {
            let response = Bytes::from(vec![0; SIZE]);
            Handlers::new()
                .on_request(move |_, body| std::future::ready(Ok(response.slice(body.len()..))))
                .concurrency(8192)
        });

        let body = Bytes::from(vec![0; if is_download { 0 } else { SIZE }]);
        let mut transfer = |requests| {
            let began = net.now();
            net.run(join_all((0..12).map(async |_| {
                for _ in 0..requests {
                    members[0].request(members[1].id(), body.clone()).await.unwrap();
                }
            })));
            (12 * requests * SIZE) as f64 / (net.now() - began).as_secs_f64()
        };

        // Streams carry 32 MB/s on this path, once the congestion window has grown.
        transfer(3);
        let rate = transfer(6);
        assert!(rate > 16e6, "{rate} B/s");
    }
}

/// Returns handlers that take 10 ms for each message, and count it.
fn counting(handled: &Arc<AtomicUsize>) -> impl Fn() -> Handlers + use<> {
    let handled = handled.clone();
    move || {
        let handled = handled.clone();
        Handlers::new().on_message(move |_, _| {
            let handled = handled.clone();
            async move {
                sleep(MILLISECOND * 10).await;
                handled.fetch_add(1, Ordering::Relaxed);
            }
        })
    }
}

#[test]
fn accepted_messages_survive_an_orderly_stop() {
    for shut_down in [Client::leave, Client::stop] {
        let handled = Arc::default();
        let (mut net, members) = cluster(3, 2, counting(&handled));

        let sends = join_all((0..2000).map(|_| members[0].send(members[1].id(), "job")));
        let stop = async {
            sleep(SECOND).await;
            shut_down(&members[1]).await
        };
        let (results, stopped) = net.run(join(sends, stop));

        assert_eq!(stopped, Ok(()));
        assert_eq!(
            results.iter().filter(|result| result.is_ok()).count(),
            handled.load(Ordering::Relaxed)
        );
        assert!(results.contains(&Err(CallError::Refused)));
    }
}

#[test]
fn backlog_of_one_sender_delays_no_other_and_times_out() {
    let (mut net, members) = cluster(3, 2, counting(&Arc::default()));
    let to = members[1].id();

    let backlog = join_all((0..2000).map(|_| members[0].send(to, "job").timeout(TIMEOUT)));
    let urgent = async {
        sleep(SECOND).await;
        members[2].send(to, "urgent").timeout(MILLISECOND * 50).await
    };
    let (results, urgent) = net.run(join(backlog, urgent));

    assert_eq!(urgent, Ok(()));
    let outcomes = Vec::from_iter(results.chunk_by(|a, b| a == b).map(|run| run[0].clone()));
    assert_eq!(outcomes, [Ok(()), Err(CallError::Timeout), Err(CallError::NotSent)]);
}

#[test]
fn handlers_that_reply_to_each_other_do_not_deadlock() {
    let replies = Arc::new(AtomicUsize::new(0));
    let counter = replies.clone();
    let (mut net, members) = cluster(2, 20, move || {
        let replies = counter.clone();
        Handlers::new().on_message(move |context, body| {
            let replies = replies.clone();
            async move {
                if body == "ping" {
                    context.client().unwrap().send(context.from, "pong").await.unwrap();
                    replies.fetch_add(1, Ordering::Relaxed);
                }
            }
        })
    });

    let pings = (0..10).map(|n| members[n % 2].send(members[1 - n % 2].id(), "ping"));
    assert!(net.run(join_all(pings)).iter().all(Result::is_ok));
    net.run_for(SECOND);
    assert_eq!(replies.load(Ordering::Relaxed), 10);
}

#[test]
fn forwarded_failure_keeps_its_code() {
    let (mut net, members) = cluster(2, 2, || {
        Handlers::new()
            .on_request(|context, body| async move {
                let me = context.client()?;
                match &body[..] {
                    b"forward" => Ok(me.request(me.id(), "").await?),
                    b"busy" => Err(CallError::Busy.into()),
                    b"nowhere" => Ok(me.topic("nowhere")?.request(me.id(), "").await?),
                    _ => Err(Failure::new(404, "missing")),
                }
            })
            .concurrency(8192)
    });
    let mut request = |body| net.run(members[0].request(members[1].id(), body)).unwrap_err();

    assert_eq!(request("forward"), CallError::Remote(Failure::new(404, "missing")));
    assert!(request("nowhere").may_have_run(), "the forwarding handler has run");
    assert!(request("busy").may_have_run(), "the forwarding handler has run");

    let boxed: Box<dyn std::error::Error + Send + Sync> = Failure::new(404, "missing").into();
    assert_eq!(Failure::from(boxed).code, Code::from(404));
}
