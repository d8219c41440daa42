//! Strategies that attack probes and answers.

use super::{
    ATTACKERS, assert_crash_detected, assert_unharmed, converged, corrupt, run_attack, s, stats,
    sum,
};
use ifrit_core::internals::TRAIN_ROUNDS;
use ifrit_sim::{Setup, World};
use std::net::SocketAddr;

#[test]
fn selective_answerer() {
    let seen_live_by = |world: &World| {
        world.correct().into_iter().filter(|node| world.sees_live(*node, ATTACKERS[0])).count()
    };
    let mut world = run_attack("selective-answerer", "", s(15));
    assert!((1..world.correct().len()).contains(&seen_live_by(&world)), "views should disagree");
    let agree = |world: &World| {
        let digest = |node: &usize| world.member(*node).view().digest();
        world.correct().array_windows().all(|[a, b]| digest(a) == digest(b))
    };
    assert!(world.run_until_condition(s(10), agree).is_some(), "{}", world.explain());
    assert_crash_detected(&mut world, 2);

    let last = format!("share = 1\nsilence = \"600ms\"\nignore = {}", TRAIN_ROUNDS - 1);
    let mut world = run_attack("selective-answerer", &last, s(15));
    assert_eq!(
        seen_live_by(&world),
        world.correct().len(),
        "one answer should pass a liveness check"
    );
    assert_crash_detected(&mut world, 2);
}

#[test]
fn answer_replayer() {
    let mut world = run_attack("answer-replayer", "", s(2));
    let before = stats(&world).sent;
    assert_crash_detected(&mut world, 2);
    assert!(stats(&world).sent > before + 100, "attackers should replay the member's answer");
}

#[test]
fn probe_flooder() {
    let mut world = run_attack("probe-flooder", "rate = 3000", s(5));
    assert!(stats(&world).sent > 25_000);
    assert!(sum(&world, |counters| counters.signed) < 1000, "answers should be batched");
    assert_crash_detected(&mut world, 2);
}

#[test]
fn attacker_that_starts_with_the_run_keeps_to_its_rate() {
    let mut world = World::bootstrap(Setup::new(4, 1));
    corrupt(&mut world, "probe-flooder", &[0], "rate = 1000");
    world.run_for(s(5));

    let sent = world.adversary_stats(0).sent;
    assert!((3000..6000).contains(&sent), "{sent} messages in 5 s");
}

#[test]
fn probe_reflector() {
    let mut world = converged();
    let attackers = [world.along(0, 8, -1), 8];
    let victim = (0..).find(|member| !attackers.contains(member)).unwrap();
    corrupt(&mut world, "probe-reflector", &attackers, &format!("victim = {victim}"));
    world.run_for(s(30));
    assert_unharmed(&world);
    let host = world.sees(victim, victim).unwrap().addrs[0].ip();
    let bytes: u64 =
        (9000..9008).map(|port| world.journal().packet_bytes_to(SocketAddr::new(host, port))).sum();
    // Each member runs liveness checks on each attacker, with two probe trains to four addresses.
    let checks = 1.0 + s(30).div_duration_f64(world.params().ping_interval());
    let checked = checks * (world.len() * 2 * TRAIN_ROUNDS) as f64;
    // The attacker's monitors take turns, each with a ping, a probe train and a few retries.
    let turns = s(30).div_duration_f64(world.params().ping_period);
    let monitored = turns * (1 + TRAIN_ROUNDS + 3) as f64;
    let probes = (checked + monitored) * (attackers.len() * 4) as f64;
    let limit = probes as u64 * ifrit_sim::wire::PROBE_LEN as u64;
    assert!((1..=limit).contains(&bytes), "{bytes} bytes; the limit is {limit}");
}

#[test]
fn false_alarmer() {
    let mut world = run_attack("false-alarmer", "every = \"100ms\"", s(30));
    assert!(stats(&world).sent > 3_000);

    // Alarms make each member audit each other member once per cooldown. Each member also runs a
    // periodic audit.
    let cooldowns = 1.0 + s(30).div_duration_f64(world.params().alarm_cooldown(world.len(), true));
    let audits = (world.len() * world.len()) as f64 * cooldowns;
    let answers = sum(&world, |counters| counters.answer_batches);
    assert!((100..audits as u64).contains(&answers), "{answers} answers");
    assert_crash_detected(&mut world, 2);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn relay_flooder() {
    let mut world = converged();
    corrupt(&mut world, "relay-flooder", &super::ATTACKERS, "victim = 1");
    world.net.conditions.cut(0, 1);
    world.net.conditions.cut(1, 0);
    world.run_for(world.params().audit_period(true) * world.len() as u32 / 4);
    world.inject_frame(
        world.along(0, 0, -1),
        0,
        ifrit_core::Lane::Records,
        &ifrit_sim::wire::alarm(&[world.id(1)]),
    );
    world.run_for(s(10));

    assert_unharmed(&world);
    let is_relayed = |seen: &&ifrit_sim::world::Observation| {
        seen.observer == 0 && matches!(seen.notice, ifrit_core::Notification::Unreachable { .. })
    };
    assert_eq!(world.observations().iter().filter(is_relayed).count(), 1);
    assert!(stats(&world).sent > 100_000);
    assert_crash_detected(&mut world, 2);
}

#[test]
fn stingy_relay() {
    let mut world = converged();
    corrupt(&mut world, "stingy-relay", &super::ATTACKERS, "victim = 1");
    for member in (2..world.len()).filter(|member| !super::ATTACKERS.contains(member)) {
        world.net.conditions.member_delay[member] = s(1) / 200;
    }
    world.net.conditions.cut(0, 1);
    world.net.conditions.cut(1, 0);
    world.run_for(world.params().audit_period(true) * world.len() as u32);

    world.pause(1, s(6));
    world.run_for(s(5));
    assert!(!world.sees_live(0, 1));

    assert!(world.run_until_condition(s(30), |world| world.sees_live(0, 1)).is_some());
    assert!(stats(&world).withheld > 0);
}
