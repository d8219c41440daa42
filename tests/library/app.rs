//! Application code in virtual time: behaviour under network faults, and determinism for a given
//! seed.

use futures_util::{FutureExt, future::join};
use ifrit_core::Mono;
use ifrit_driver::{
    Broadcast, Broadcasts, Builder, Bytes, Client, Event, Handlers, State,
    discovery::{Catalog, Health, ServiceDefinition},
    driver::Runtime,
    error::{CallError, JoinError, ShutdownError, StartError},
    identity::Grant,
};
use ifrit_sim::app::{Simulation, Virtual};
use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

/// A delay long enough for a crashed member to be reported down.
const SETTLE_TIME: Duration = Duration::from_secs(20);

async fn echo<R: Runtime>(builder: Builder<R>) -> Result<Client, StartError> {
    let member = builder
        .handlers(
            Handlers::new()
                .on_request(|_, body| async {
                    tokio::time::sleep(Duration::from_millis(30)).await;
                    Ok(body)
                })
                .concurrency(8192)
                .on_stream(|_, mut stream| async move {
                    while let Some(message) = stream.recv().await? {
                        stream.send(message).await?;
                    }
                    Ok(stream.finish().await?)
                }),
        )
        .start()
        .await?;
    member.joined().await.expect("member is running");
    Ok(member)
}

/// Returns the state of `of` in the view of `at`.
fn state(net: &mut Simulation, at: &Client, of: &Client) -> Option<State> {
    let id = of.id();
    net.run(at.diagnostics().query(move |node| node.view().state_of(&id)))
        .expect("member is running")
}

#[test]
fn requests_streams_and_broadcasts_work_under_loss() {
    let mut net = crate::simulation(1);
    net.set_loss(0.05);
    let members = net.start(4, echo);
    net.run(async {
        for to in &members[1..] {
            assert_eq!(members[0].request(to.id(), "hello").await, Ok("hello".into()));
        }
        let mut stream = members[1].open_stream(members[2].id()).await.expect("stream opens");
        for message in ["one", "two"] {
            stream.send(message).await.expect("peer is reading");
            assert_eq!(stream.recv().await, Ok(Some(message.into())));
        }
        let mut subscriptions: Vec<_> = members[1..].iter().map(Client::broadcasts).collect();
        members[0].broadcast("all").await.expect("message is within the size limit");
        for subscription in &mut subscriptions {
            let Some(Broadcast::Message { body, .. }) = subscription.next().await else {
                panic!("expected a broadcast message")
            };
            assert_eq!(body, "all");
        }
    });
}

#[test]
fn task_that_keeps_opening_streams_does_not_delay_a_departure() {
    let mut net = crate::simulation(1);
    net.set_delay(Duration::from_millis(10), Duration::from_millis(10));
    let members = net.start(2, echo);

    net.run(async {
        // The tasks are staggered, so that some stream is always being finished.
        for _ in 0..16 {
            let (me, peer) = (members[0].clone(), members[1].id());
            tokio::spawn(async move {
                while let Ok(mut stream) = me.open_stream(peer).await {
                    _ = stream.finish().await;
                }
            });
            tokio::time::sleep(Duration::from_millis(3)).await;
        }

        let start = tokio::time::Instant::now();
        members[0].leave().await.expect("no work is cut off");
        assert!(start.elapsed() < Duration::from_secs(2), "{:?}", start.elapsed());
    });
}

#[test]
fn crash_aborts_tasks_and_restart_rejoins() {
    let ticks = Arc::new(AtomicUsize::new(0));
    let mut net = crate::simulation(2);
    let mut members = net.start(4, echo);
    let counter = ticks.clone();
    members.extend(net.start(1, move |builder| {
        let ticks = counter.clone();
        async move {
            // Deliberately bypasses the member's runtime, as a service that calls tokio directly
            // would.
            tokio::spawn(async move {
                loop {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                    ticks.fetch_add(1, Relaxed);
                }
            });
            echo(builder).await
        }
    }));
    net.run_for(Duration::from_secs(10));
    let before = ticks.load(Relaxed);
    assert!((10..12).contains(&before), "{before}");
    let mut events = members[0].events();
    net.crash(4);
    net.run_for(SETTLE_TIME);
    assert_eq!(ticks.load(Relaxed), before, "tasks should have been aborted");
    assert_eq!(state(&mut net, &members[0], &members[4]), Some(State::Down));
    let received = std::iter::from_fn(|| events.try_next());
    let is_down = |event: &Event| matches!(event, Event::Down { .. });
    assert_eq!(received.filter(is_down).count(), 1);
    assert!(members[4].snapshot().readiness().is_err(), "old client should have stopped");
    let restarted = net.restart(4);
    assert_eq!(restarted.id(), members[4].id());
    assert_eq!(net.run(members[0].request(restarted.id(), "again")), Ok("again".into()));
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn partition_splits_views_and_heals() {
    let mut net = crate::simulation(3);
    let members = net.start(5, echo);
    net.cut(&[0, 1]);
    net.run_for(SETTLE_TIME);
    assert!(state(&mut net, &members[0], &members[1]).is_some_and(State::is_live));
    assert_eq!(state(&mut net, &members[0], &members[2]), Some(State::Down));
    assert_eq!(state(&mut net, &members[2], &members[0]), Some(State::Down));
    net.heal();
    net.run_for(SETTLE_TIME * 3);
    for at in &members {
        for of in &members {
            assert!(state(&mut net, at, of).is_some_and(State::is_live));
        }
    }
}

#[test]
fn muted_member_responds_only_to_unaffected_peers() {
    let mut net = crate::simulation(3);
    let members = net.start(4, echo);
    net.mute(3, &[0]);
    net.run_for(Duration::from_secs(5));
    let mut succeeds = |from: usize| {
        let request =
            members[from].request(members[3].id(), "hello").timeout(Duration::from_secs(2));
        net.run(request).is_ok()
    };
    assert!(!succeeds(0) && succeeds(1));
    net.heal();
    net.run_for(SETTLE_TIME);
    assert_eq!(net.run(members[0].request(members[3].id(), "hello")), Ok("hello".into()));
}

#[test]
fn paused_member_resumes_with_advanced_clock() {
    let mut net = crate::simulation(4);
    let members = net.start(4, echo);
    let begin = members[3].diagnostics().now().mono;
    net.pause(3, Duration::from_secs(5));
    net.run_for(Duration::from_secs(4));
    let early = net.run(async {
        tokio::time::timeout(
            Duration::from_millis(500),
            members[0].request(members[3].id(), "hello"),
        )
        .await
    });
    assert!(!matches!(early, Ok(Ok(_))), "paused member should not respond");
    net.run_for(SETTLE_TIME);
    assert_eq!(net.run(members[0].request(members[3].id(), "hello")), Ok("hello".into()));
    assert!(members[3].diagnostics().now().mono.since(begin) > SETTLE_TIME);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn false_accuser_does_not_remove_correct_members() {
    let mut net = crate::simulation(5);
    let members = net.start(6, echo);
    let mut events: Vec<_> = members[1..].iter().map(Client::events).collect();
    net.lie(0, "false-accuser");
    net.run_for(SETTLE_TIME);
    let received: Vec<_> =
        events.iter_mut().flat_map(|events| std::iter::from_fn(|| events.try_next())).collect();
    let accused = |event: &Event| matches!(event, Event::Rebutted { .. });
    assert!(received.iter().any(accused), "attacker should have made accusations");
    for of in &members {
        assert!(state(&mut net, &members[1], of).is_some_and(State::is_live));
    }
}

#[test]
fn packets_are_deterministic_per_seed() {
    let digest = |seed| {
        let mut net = crate::simulation(seed);
        net.set_loss(0.1);
        let members = net.start(4, echo);
        net.run(async {
            members[0].request(members[1].id(), "hello").await.expect("request succeeds");
            members[2].broadcast("all").await.expect("message is within the size limit");
        });
        net.crash(1);
        net.run_for(Duration::from_secs(5));
        net.digest()
    };
    assert_eq!(digest(5), digest(5));
    assert_ne!(digest(5), digest(6));
}

/// Starts `count` members, and waits until they all see each other.
fn joined(seed: u64, count: usize) -> (Simulation, Vec<Client>) {
    let mut net = crate::simulation(seed);
    let members = net.start(count, echo);
    for member in &members {
        net.run(member.diagnostics().wait_for(move |view| view.live() == count))
            .expect("member is running");
    }
    (net, members)
}

#[test]
fn leave_delivers_the_last_value_or_says_that_it_could_not() {
    for (size, changes, is_cut_off) in
        [(5, 25, false), (5_000, 25, false), (5, 25, true), (5, 0, true)]
    {
        let (mut net, members) = joined(1, 3);
        net.set_loss(0.1);
        // These changes exhaust the budget, so the last one is delayed.
        for n in 0..changes {
            net.run(members[0].values().set("offset", n.to_string())).expect("value is small");
            net.run_for(Duration::from_millis(100));
        }
        if is_cut_off {
            net.cut(&[0]);
        }
        let last = vec![7; size];
        net.run(members[0].values().set("offset", last.clone())).expect("value is small");
        let left = net.run(members[0].leave());
        if is_cut_off {
            assert!(
                matches!(left, Err(ShutdownError::Unfinished(work)) if work.values),
                "{left:?}"
            );
            continue;
        }
        assert_eq!(left, Ok(()));
        let values = net.run(members[1].values().of(members[0].id())).expect("member is running");
        assert_eq!(values["offset"], last);
    }
}

#[test]
fn last_member_to_leave_does_not_wait_for_a_value_that_has_spread() {
    let (mut net, members) = joined(1, 2);
    net.run(members[0].values().set("offset", "1")).expect("value is small");
    net.run_for(SETTLE_TIME);
    net.run(members[1].stop()).expect("nothing is unfinished");
    // `Unfinished` would take precedence.
    assert_eq!(net.run(members[0].leave()), Err(ifrit_driver::error::ShutdownError::Unheard));
}

/// Returns the bodies of the buffered broadcasts. Panics if there is a gap.
fn bodies(broadcasts: &mut Broadcasts) -> Vec<Bytes> {
    let body = |item| match item {
        Broadcast::Message { body, .. } => body,
        gap => panic!("{gap:?}"),
    };
    std::iter::from_fn(|| broadcasts.try_next()).map(body).collect()
}

#[test]
fn newcomers_get_no_broadcast_from_before_their_start() {
    let (mut net, members) = joined(1, 3);
    net.skew(3, 240_000);
    net.skew(4, -240_000);
    net.run(members[0].broadcast("flush")).expect("member is running");
    net.run_for(Duration::from_millis(100));
    let newcomers = net.start(3, echo);
    net.run(members[0].broadcast("news")).expect("member is running");
    net.run_for(Duration::from_secs(5));
    for newcomer in newcomers {
        assert_eq!(bodies(&mut newcomer.broadcasts()), ["news"]);
    }
    // After a crash, the member receives the broadcasts that it has missed or not saved. After a
    // clean stop, no broadcast is repeated.
    for expected in [&["news"][..], &[]] {
        let restarted = net.restart(5);
        net.run_for(Duration::from_secs(5));
        assert_eq!(bodies(&mut restarted.broadcasts()), expected);
        net.run(restarted.stop()).expect("nothing is unfinished");
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn restarted_member_waits_for_the_neighbour_that_can_fill_its_gap() {
    for seed in 1..=6 {
        let (mut net, mut members) = joined(seed, 6);
        net.run_for(Duration::from_secs(3));
        net.run(members[1].stop()).expect("nothing is unfinished");
        net.run(members[0].broadcast("a")).expect("member is running");
        net.run_for(Duration::from_secs(1));
        for (n, member) in members.iter_mut().enumerate().skip(2) {
            net.run(member.stop()).expect("nothing is unfinished");
            *member = net.restart(n);
        }
        net.run(members[0].broadcast("b")).expect("member is running");
        net.run_for(Duration::from_secs(2));
        let restarted = net.restart(1);
        net.run_for(SETTLE_TIME);
        assert_eq!(bodies(&mut restarted.broadcasts()), ["a", "b"], "seed {seed}");
    }
}

#[test]
fn bulky_name_does_not_displace_a_quiet_one() {
    let (mut net, members) = joined(1, 3);
    let named = |member: usize, name| members[member].topic(name).expect("name is valid");
    let mut config = named(2, "config").broadcasts();
    net.cut(&[2]);
    net.run(named(0, "config").broadcast("v2")).expect("member is running");
    for _ in 0..90 {
        net.run(named(0, "metrics").broadcast(vec![0; 60_000])).expect("member is running");
    }
    net.heal();
    net.run_for(SETTLE_TIME);
    assert_eq!(bodies(&mut config), ["v2"]);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn distant_receiver_keeps_up_with_the_fastest_sender() {
    for one_way in [100, 300].map(Duration::from_millis) {
        let (mut net, members) = joined(1, 2);
        net.set_delay(one_way, one_way);
        let (mut broadcasts, mut received) = (members[1].broadcasts(), 0);
        for _ in 0..1_500 {
            net.run(members[0].broadcast(vec![0; 8_000])).expect("member is running");
            received += bodies(&mut broadcasts).len();
        }
        net.run_for(SETTLE_TIME);
        assert_eq!(received + bodies(&mut broadcasts).len(), 1_500);
    }
}

/// Counts its starts in a file, and offers the service `db`.
async fn database(builder: Builder<Virtual>) -> Result<(Client, usize), StartError> {
    let file = builder.runtime().dir().join("starts");
    let starts = std::fs::read(&file).unwrap_or_default().len() + 1;
    std::fs::write(file, vec![0; starts]).expect("directory is writable");
    let me = echo(builder).await?;
    let service = ServiceDefinition::new("db", 5432);
    me.services().register(&service, Health::Passing).await.expect("role permits it");
    Ok((me, starts))
}

#[test]
fn roles_services_upgrades_and_revocation_can_be_tested() {
    let run = || {
        let mut net = crate::simulation(3);
        let reader = net.start(1, echo).remove(0);
        let grant = Grant::default().with_role("db");
        let (server, starts) = net.start_with(1, &grant, database).remove(0);
        let offered = |net: &mut Simulation| {
            net.run_for(Duration::from_secs(5));
            let owner =
                reader.snapshot().among(|member| member.has_role("db")).owner("key").cloned();
            let instances = net.run(reader.services().lookup("db")).expect("view is complete");
            (owner.is_some_and(|owner| owner.id == server.id()), instances.len())
        };
        assert_eq!((starts, offered(&mut net)), (1, (true, 1)));
        net.restart_with(1, |builder| async { echo(builder).await.map(|me| (me, ())) });
        assert_eq!(offered(&mut net), (true, 0));
        assert_eq!((net.restart_with(1, database).1, offered(&mut net)), (2, (true, 1)));
        net.revoke(1);
        assert_eq!(offered(&mut net), (false, 0));
        net.digest()
    };
    assert_eq!(run(), run());
}

#[test]
fn leave_before_joining_delivers_the_last_value() {
    let (mut net, members) = joined(1, 3);
    let brief = net.start(1, echo).remove(0);
    net.run(brief.values().set("result", "42")).expect("value is small");
    assert_eq!(net.run(brief.leave()), Ok(()));
    let values = net.run(members[1].values().of(brief.id())).expect("member is running");
    assert_eq!(values["result"], "42");
}

#[test]
fn newcomer_does_not_confirm_a_broadcast_that_it_never_gets() {
    for (size, later) in [(1, 0), (3, 0), (3, 1)] {
        let (mut net, members) = joined(1, size);
        net.cut(&Vec::from_iter(1..size));
        net.run_for(SETTLE_TIME);
        net.run(members[0].broadcast("last")).expect("member is running");
        net.run_for(Duration::from_secs(1));
        let _newcomers = net.start(2, echo);
        net.run_for(SETTLE_TIME);
        net.crash(size);
        for _ in 0..later {
            net.run(members[0].broadcast("later")).expect("member is running");
        }
        net.run_for(SETTLE_TIME);
        let left = net.run(members[0].leave());
        assert_eq!(left.is_ok(), size == 1, "{left:?}");
    }
}

#[test]
fn one_earlier_confirmation_does_not_settle_a_broadcast() {
    let (mut net, members) = joined(1, 3);
    let mut broadcasts = members[2].broadcasts();
    net.cut(&[2]);
    net.run(members[0].broadcast("last")).expect("member is running");
    net.run_for(Duration::from_secs(1));
    net.run(members[1].stop()).expect("nothing is unfinished");
    net.heal();
    assert_eq!(net.run(members[0].stop()), Ok(()));
    net.run_for(SETTLE_TIME);
    assert_eq!(bodies(&mut broadcasts), ["last"]);
}

#[test]
fn instance_stays_listed_across_a_restart_in_place_but_not_after_a_crash() {
    let server = |health| {
        move |builder: Builder<Virtual>| async move {
            builder
                .offer(ServiceDefinition::new("web", 80), health)
                .start()
                .await
                .map(|me| (me, ()))
        }
    };
    let (mut net, members) = joined(1, 2);
    let (mut web, ()) =
        net.start_with(1, &Grant::default().with_role("web"), server(Health::Passing)).remove(0);
    net.run_for(SETTLE_TIME);
    for (downtime, health, expected) in
        [(Duration::ZERO, Health::Passing, 1), (SETTLE_TIME, Health::Critical, 0)]
    {
        net.run(web.stop()).expect("nothing is unfinished");
        net.run_for(downtime);
        (web, ()) = net.restart_with(2, server(health));
        for ms in 0..3_000 {
            let found = net.run(members[0].services().lookup("web")).expect("view is complete");
            assert_eq!(found.len(), expected, "after {ms} ms");
            net.run_for(Duration::from_millis(1));
        }
    }
}

#[test]
fn revoking_the_members_that_expired_together_restores_lookups() {
    let (mut net, members) = joined(1, 1);
    let lease = net
        .run(members[0].diagnostics().query(|node| node.view().params().lease))
        .expect("it runs");
    let mut watch = members[0].services().watch();
    let mut wait_for = |net: &mut Simulation, is_mass_expiry: bool| {
        let is_reached = |catalog: Catalog| catalog.is_mass_expiry() == is_mass_expiry;
        net.run(async { while !is_reached(watch.next().await.expect("it runs")) {} });
    };

    // The notes of the others seem so old that they expire soon after they have become live.
    net.skew(0, (lease - SETTLE_TIME).as_millis() as i64);
    net.start(3, |builder| builder.start());
    wait_for(&mut net, true);

    let began = net.now();
    for member in 1..4 {
        net.crash(member);
        net.revoke(member);
    }
    wait_for(&mut net, false);
    assert!(net.now() - began < SETTLE_TIME, "{:?}", net.now() - began);
}

#[test]
fn run_loses_no_wake_up_of_a_large_join() {
    let mut net = crate::simulation(1);
    let joined = net.run(async {
        let tasks = Vec::from_iter((0..1_000).map(|_| tokio::spawn(async {})));
        tokio::time::sleep(Duration::from_millis(10)).await;
        futures_util::future::join_all(tasks).await.len()
    });
    assert_eq!((joined, net.now()), (1_000, Duration::from_millis(10)));
}

/// A year in steps of a millisecond would take hours.
#[test]
fn time_jumps_while_all_members_have_stopped() {
    let year = Duration::from_hours(365 * 24);
    let (mut net, members) = joined(1, 2);
    net.run(members[0].stop()).expect("nothing is unfinished");
    net.crash(1);

    let began = members[0].diagnostics().now().mono;
    net.run_for(year / 2);
    net.run(async { _ = tokio::spawn(pending::<()>()) });
    net.run_for(year / 2);
    assert_eq!(members[0].diagnostics().now().mono.since(began), year);
}

#[test]
fn timers_of_the_test_are_exact_and_those_of_a_member_nearly() {
    let mut net = crate::simulation(1);
    let (member, sleeper) = net
        .start_with(1, &Grant::default(), |builder| async {
            let client = builder.start().await?;
            let clock = client.clone();
            let sleeper = tokio::spawn(async move {
                tokio::time::sleep(Duration::from_millis(777)).await;
                clock.diagnostics().now().mono.since(Mono::ORIGIN)
            });
            Ok::<_, StartError>((client, sleeper))
        })
        .remove(0);

    let own = net.run(async {
        tokio::time::sleep(Duration::from_millis(333)).await;
        member.diagnostics().now().mono.since(Mono::ORIGIN)
    });
    assert_eq!(own, Duration::from_millis(333));

    let slept = net.run(sleeper).expect("the task does not panic");
    assert!((777..=781).contains(&slept.as_millis()), "{slept:?}");
}

/// Packets arrive between the ticks of tokio's timers, so rounding errors would add up.
#[test]
fn interval_of_a_busy_member_keeps_to_the_simulated_clock() {
    const POLL_INTERVAL: Duration = Duration::from_millis(4);

    let mut net = crate::simulation(1);
    let start = |builder: Builder<Virtual>| async {
        let handlers = Handlers::new().on_request(|_, body| async { Ok(body) }).concurrency(8192);
        let client = builder.handlers(handlers).start().await?;
        Ok::<_, StartError>((client, tokio::runtime::Handle::current()))
    };
    let members = net.start_with(2, &Grant::default(), start);
    let [(member, runtime), (peer, _)] = &members[..] else { unreachable!() };
    net.run_for(Duration::from_secs(1));

    let (member, peer) = (member.clone(), peer.id());
    let ticks = runtime.spawn(async move {
        let period = Duration::from_millis(50);
        let mut interval = tokio::time::interval(period);
        let began = member.diagnostics().now().mono;

        for tick in 0..=600 {
            interval.tick().await;
            let elapsed = member.diagnostics().now().mono.since(began);
            assert!(elapsed.abs_diff(period * tick) <= POLL_INTERVAL, "tick {tick} at {elapsed:?}");
            member.request(peer, "work").await.expect("the peer responds");
        }
    });
    net.run_for(Duration::from_secs(30));
    net.run(ticks).expect("every tick is on time");
}

#[test]
fn task_that_the_test_spawns_on_a_member_runs_at_once() {
    let mut net = crate::simulation(1);
    let start = |builder: Builder<Virtual>| async {
        Ok::<_, StartError>((builder.start().await?, tokio::runtime::Handle::current()))
    };
    let (member, runtime) = net.start_with(1, &Grant::default(), start).remove(0);

    for is_stopped in [false, true] {
        if is_stopped {
            net.run(member.stop()).expect("nothing is unfinished");
        }
        net.run_for(Duration::from_secs(60));

        let began = net.now();
        net.run(runtime.spawn(async {})).expect("the task does not panic");
        assert!(net.now() - began <= Duration::from_millis(1), "stopped: {is_stopped}");
    }
}

#[test]
fn unannounced_member_is_unknown_until_its_handlers_are_registered() {
    let mut net = crate::simulation(1);
    let first = net.start(1, echo).remove(0);
    let late = net.start(1, Builder::start_unannounced).remove(0);
    let mut events = late.events();

    assert_eq!(net.run(late.joined()), Err(JoinError::Unannounced));
    assert_eq!(state(&mut net, &first, &late), None);
    assert_eq!(net.run(late.request(first.id(), "")), Err(CallError::UnknownMember));

    let id = late.id();
    net.run(async {
        let handlers = Handlers::new().on_request(|_, body| async { Ok(body) }).concurrency(8192);
        late.register(handlers).await.expect("the topic is free");
        late.announce().await.expect("member is running");

        first
            .diagnostics()
            .wait_for(move |view| view.state_of(&id) == Some(State::Live))
            .await
            .unwrap();
        assert_eq!(first.request(id, "hello").await, Ok("hello".into()));
        late.joined().await.expect("member is running");
    });

    // The wait does not count as a stall.
    let kinds = Vec::from_iter(std::iter::from_fn(|| events.try_next()).map(|event| event.kind()));
    assert_eq!(kinds, ["joined", "up"]);
}

#[test]
fn leaving_member_owns_no_keys_before_it_refuses_requests() {
    let mut net = crate::simulation(1);
    let members = net.start(3, echo);
    let (other, leaver) = (&members[0], &members[1]);
    net.run(other.diagnostics().wait_for(|view| view.live() == 3)).unwrap();

    let (result, ()) = net.run(join(leaver.leave(), async {
        let mut watch = other.watch();
        while watch.next().await.unwrap().peers().any(|peer| peer.id == leaver.id()) {}

        let member = other.snapshot().member(leaver.id()).cloned().unwrap();
        assert!(member.is_draining && member.state == State::Live);
        for key in 0..=u8::MAX {
            assert_ne!(other.snapshot().owner([key]).unwrap().id, leaver.id());
        }

        // A leaving member keeps its keys if no other member can own them, and still serves
        // requests.
        let id = leaver.id();
        assert_eq!(other.snapshot().among(|member| member.id == id).owner(""), Some(&member));
        assert_eq!(other.request(id, "hello").await, Ok("hello".into()));
        assert!(leaver.stopping().now_or_never().is_none());

        leaver.stopping().await;
        assert!(leaver.closed().now_or_never().is_none());
        leaver.closed().await;
    }));
    assert_eq!(result, Ok(()));
}

#[test]
fn stop_waits_for_own_requests_and_rejects_further_ones() {
    let mut net = crate::simulation(1);
    let members = net.start(2, echo);
    let (me, to) = (&members[0], members[1].id());
    net.run(me.diagnostics().wait_for(|view| view.live() == 2)).unwrap();

    let requests = async { (me.request(to, "one").await, me.request(to, "two").await) };
    let (responses, result) = net.run(join(requests, me.stop()));
    assert_eq!(responses, (Ok("one".into()), Err(CallError::Stopped)));
    assert_eq!(result, Ok(()));
}
