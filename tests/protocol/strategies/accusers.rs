//! Strategies based on accusations.

use super::{
    ATTACKERS, MEMBERS, assert_crash_detected, assert_unharmed, converged, corrupt,
    count_notifications, run_attack, s, stats, sum,
};
use ifrit_core::Notification;
use ifrit_sim::{Setup, World, adversary};

#[test]
fn false_accuser() {
    let mut world = run_attack("false-accuser", "", s(15));
    assert!(stats(&world).sent > 1000);
    assert!(sum(&world, |counters| counters.rebuttals) >= 5, "victims should rebut");
    let masked = |node: &usize| world.sees(*node, *node).unwrap().mask.count() < 7;
    assert!(world.correct().iter().any(masked), "victims should disable the attackers' rings");
    assert_crash_detected(&mut world, 2);
}

#[test]
fn chain_accuser() {
    let mut world = run_attack("chain-accuser", "", s(4));
    assert!(
        sum(&world, |counters| counters.refusals) > 1000,
        "most accusations should be rejected"
    );
    assert!(
        sum(&world, |counters| counters.accusations_received.blocked) > 100,
        "accusations should be blocked by live members in between"
    );
    assert!(sum(&world, |counters| counters.accusations_received.of_self) > 5);
    assert!(sum(&world, |counters| counters.rebuttals) > 5);
    assert_crash_detected(&mut world, 2);
}

#[test]
fn chain_accuser_stops_permanently() {
    let mut world = run_attack("chain-accuser", "until = \"2s\"", s(4));
    let sent = stats(&world).sent;
    let after = (0..7)
        .map(|ring| world.along(ring, ATTACKERS[0], 1))
        .find(|node| !ATTACKERS.contains(node));
    assert_crash_detected(&mut world, after.unwrap());
    assert!(sent > 100, "attacker should have accused many members before stopping");
}

/// R5: the accusation skips a Byzantine member that the victim sees as live, so the victim does not
/// rebut. It must not be removed.
#[test]
#[ignore = "slow; run by .ci/run"]
fn two_faced() {
    // Members disconnect from a leaving member, so whether the accusation becomes valid depends on
    // timing. The victim must survive every attempt.
    let has_effect = |params: &str, seed| {
        // With `camp`, the victim has up to 14 deceived neighbours, so the cluster must be larger.
        let members = if params.contains("camp") { 3 * MEMBERS } else { MEMBERS };
        let mut world = World::converged(Setup::new(members, seed).rings(7));
        let victim = 7;
        let attackers = [world.along(0, victim, -1), world.along(0, victim, -2)];
        corrupt(&mut world, "two-faced", &attackers, params);
        let live = |world: &World, observer| world.sees_live(observer, attackers[0]);
        let fooled = |world: &World| {
            let others = world.correct().into_iter().filter(|node| *node != victim);
            live(world, victim) && others.filter(|node| !live(world, *node)).count() > 3
        };
        let is_fooled = world.run_until_condition(s(5), fooled).is_some();
        let victim = world.id(victim);
        let is_accused = |world: &World| {
            count_notifications(
                world,
                |notice| matches!(notice, Notification::Accused { accusation } if accusation.accused == victim),
            ) > 0
        };
        let is_valid = world.run_until_condition(s(30), is_accused).is_some();
        world.run_for(s(15));
        assert_unharmed(&world);
        is_fooled && is_valid
    };
    for params in ["", "camp = true"] {
        assert!((1..=8).any(|seed| has_effect(params, seed)), "{params}: no valid accusation");
    }
}

/// R5, R20: a member joins with future-dated notes and accuses the members that reject them.
#[test]
fn fresh_face() {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(MEMBERS, 1).rings(7) });
    for node in 0..MEMBERS / 2 {
        world.skew(node, -20_000);
    }
    corrupt(&mut world, "fresh-face", &[MEMBERS], "");
    world.set_seeds(MEMBERS, vec![1, 9, 13]);
    world.start(MEMBERS);
    world.run_for(s(20));
    assert!(world.adversary_stats(MEMBERS).sent > 100);
    let accused = |notice: &Notification| matches!(notice, Notification::Accused { .. });
    assert!(count_notifications(&world, accused) > 0, "accusations should be valid");
    assert_unharmed(&world);
}

#[test]
fn mutual_accusers() {
    let mut world = run_attack("mutual-accusers", "silent = \"4s\"", s(14));
    assert!(stats(&world).withheld > 0, "attackers should withhold their rebuttals");
    let down = world
        .observations()
        .iter()
        .filter(|seen| {
            matches!(&seen.notice, Notification::Down { member, .. }
        if ATTACKERS.contains(&world.index(member)))
        })
        .count();
    assert!(down > 0 || !follow_each_other(&world), "attackers should remove each other");
    assert_crash_detected(&mut world, 2);
}

fn follow_each_other(world: &World) -> bool {
    (0..7).any(|ring| {
        world.along(ring, ATTACKERS[0], 1) == ATTACKERS[1]
            || world.along(ring, ATTACKERS[1], 1) == ATTACKERS[0]
    })
}

#[test]
fn accusation_replayer() {
    let mut world = converged();
    corrupt(&mut world, "accusation-replayer", &ATTACKERS, "");
    let accuser = world.along(0, 7, -1);
    world.accuse_to_all(accuser, 7, 0);
    world.run_for(s(5));
    let rebuttal_count = sum(&world, |counters| counters.rebuttals);
    let duplicates = sum(&world, |counters| counters.duplicates);
    world.run_for(s(5));
    assert!(rebuttal_count > 0 && stats(&world).sent > 100);
    assert_eq!(
        sum(&world, |counters| counters.rebuttals),
        rebuttal_count,
        "replayed accusations should not trigger rebuttals"
    );
    assert!(sum(&world, |counters| counters.duplicates) > duplicates + 100);
    assert!(
        sum(&world, |counters| counters.accusations_received.stale) > 100,
        "replayed accusations should be stale"
    );
    assert_unharmed(&world);
}

#[test]
fn signature_racer() {
    let mut world = run_attack("signature-racer", "", s(15));
    let bad = |notice: &Notification| matches!(notice, Notification::Misbehaviour { .. });
    assert!(count_notifications(&world, bad) > 0, "forged signatures should be reported");
    assert!(stats(&world).effects > 0, "attacker should redial");
    assert!(sum(&world, |counters| counters.rebuttals) > 0);
    assert_crash_detected(&mut world, 2);
}

#[test]
fn bucket_drainer() {
    let world = run_attack("bucket-drainer", "", s(15));
    assert!(sum(&world, |counters| counters.failed) > 10, "forged signatures should be checked");
    assert!(sum(&world, |counters| counters.rebuttals) > 0, "rebuttals should still get through");
}

#[test]
fn rebuttal_suppressor() {
    let mut world = run_attack("rebuttal-suppressor", "", s(15));
    assert!(stats(&world).hidden > 0, "attacker should hide rebuttals from its own state machine");
    assert!(sum(&world, |counters| counters.rebuttals) > 0);
    assert_crash_detected(&mut world, 2);
}

#[test]
fn hardship_liar() {
    let world = run_attack("hardship-liar", "strain = 50", s(10));
    assert!(stats(&world).withheld > 10, "attacker should drop some of its pings");
    assert!(sum(&world, |counters| counters.rebuttals) > 0);
}

/// R4, R36: if the tolerated number of predecessors collude, the victim disables their rings. With
/// one more attacker, the victim must keep rebutting twice per gossip time, but stays live.
#[test]
fn eclipse() {
    let strategy = adversary::strategy("eclipse").unwrap();
    let mut rebuttal_count = Vec::new();
    for count in [3, 4] {
        let mut world = converged();
        let victim = member_with_distinct_predecessors(&world);
        let ids: Vec<_> = (0..MEMBERS).map(|node| world.id(node)).collect();
        let params = toml::from_str(&format!("around = {victim}")).unwrap();
        let around = adversary::members_around(&params, Some(count), &ids, world.pki().params());
        let attackers = around.unwrap().unwrap();
        let rings =
            (0..7).filter(|ring| attackers.contains(&world.along(*ring, victim, -1))).count();
        assert_eq!(
            (attackers.len(), rings),
            (count, count),
            "each attacker should precede the victim on one ring"
        );
        world.corrupt_all(strategy, &attackers, &params).unwrap();
        world.run_for(s(10));
        let rebuttals = world.member(victim).counters().rebuttals;
        world.run_for(s(20));
        rebuttal_count.push(world.member(victim).counters().rebuttals - rebuttals);
        assert_unharmed(&world);
    }
    assert!(
        rebuttal_count[0] == 0 && rebuttal_count[1] > 20,
        "rebuttals after the first ten seconds: {rebuttal_count:?}"
    );
}

/// Returns a member that has a different predecessor on each ring.
fn member_with_distinct_predecessors(world: &World) -> usize {
    let different = |node: &usize| {
        let mut before: Vec<_> = (0..7).map(|ring| world.along(ring, *node, -1)).collect();
        before.sort_unstable();
        before.dedup();
        before.len() == 7
    };
    (0..MEMBERS).find(different).unwrap()
}

#[test]
fn isolator() {
    let mut world = converged();
    let attacker = world.along(0, 1, -1);
    corrupt(&mut world, "isolator", &[attacker], "victim = 1");
    world.run_for(s(20));
    let stats = world.adversary_stats(attacker);
    assert!(stats.sent > 0 && stats.effects > 0, "attacker should fall silent and accuse");
    assert_unharmed(&world);
    let monitored = world.along(0, 1, 1);
    assert_crash_detected(&mut world, monitored);
}

/// The member with the highest index joins with a back-dated note.
#[test]
fn lease_straddler() {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(MEMBERS, 1).rings(3) });
    corrupt(&mut world, "lease-straddler", &[4, 11, MEMBERS], "depth = 4");
    world.skew(1, 5_000);
    world.start(MEMBERS);
    world.run_for(s(15));
    assert!(stats(&world).sent > 10);
    assert!(world.sees(1, MEMBERS).is_none(), "the lease should have expired at the observer");
    assert_unharmed(&world);
}

#[test]
fn presumer() {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(MEMBERS, 1).rings(7) });
    corrupt(&mut world, "presumer", &[4, 7, 11], "");
    world.set_seeds(MEMBERS, vec![4, 0, 1]);
    world.start(MEMBERS);
    world.run_for(s(8));
    assert!(stats(&world).sent > 100, "attackers should delay the join and accuse");
    assert_unharmed(&world);
}

#[test]
fn push_spender() {
    let mut world = World::converged(Setup::new(30, 1).rings(3));
    let attackers = [world.along(0, 2, -2), world.along(0, 2, -1)];
    corrupt(&mut world, "push-spender", &attackers, "stall = true");
    world.run_for(s(10));
    assert!(count_notifications(&world, |it| matches!(it, Notification::Accused { .. })) > 0);
    assert_unharmed(&world);
}
