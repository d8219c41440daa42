//! Strategies that accuse.

use super::{LIARS, MEMBERS, converged, corrupt, notices_a_crash, s, stats, sum, told, unharmed, withstands};
use ifrit_core::action::Notification;
use ifrit_sim::{Setup, World, adversary};

#[test]
fn false_accuser() {
    let mut world = withstands("false-accuser", "", s(15));
    assert!(stats(&world).sent > 1000);
    assert!(sum(&world, |counters| counters.rebuttals) >= 5, "its victims answer");
    let masked = |node: &usize| world.sees(*node, *node).unwrap().mask.count() < 7;
    assert!(world.correct().iter().any(masked), "and disable its rings");
    notices_a_crash(&mut world, 2);
}

#[test]
fn chain_accuser() {
    let mut world = withstands("chain-accuser", "", s(4));
    assert!(sum(&world, |counters| counters.refusals) > 1000, "most of its words count nowhere");
    assert!(
        sum(&world, |counters| counters.accusations_received.blocked) > 100,
        "for members between are not out"
    );
    assert!(sum(&world, |counters| counters.accusations_received.of_self) > 5);
    assert!(sum(&world, |counters| counters.rebuttals) > 5);
    notices_a_crash(&mut world, 2);
}

#[test]
fn chain_accuser_stops_for_good() {
    let mut world = withstands("chain-accuser", "until = \"2s\"", s(4));
    let said = stats(&world).sent;
    let after = (0..7).map(|ring| world.along(ring, LIARS[0], 1)).find(|node| !LIARS.contains(node));
    notices_a_crash(&mut world, after.unwrap());
    assert!(said > 100, "it accused many before");
}

/// R4: a member is accused over a Byzantine one that it sees live, so it does not answer. It is not removed.
#[test]
fn two_faced() {
    // Members hang up on one that leaves, so that variant needs luck. Seed 3 has it.
    for (params, seed) in [("", 1), ("camp = true", 1), ("leaves = true", 3)] {
        // A camp has up to 14 members, and others must be left to fool.
        let members = if params.contains("camp") { 3 * MEMBERS } else { MEMBERS };
        let mut world = World::converged(Setup::new(members, seed).rings(7));
        let victim = 7;
        let liars = [world.along(0, victim, -1), world.along(0, victim, -2)];
        corrupt(&mut world, "two-faced", &liars, params);
        let live = |world: &World, observer| world.sees_live(observer, liars[0]);
        let fooled = |world: &World| {
            let others = world.correct().into_iter().filter(|node| *node != victim);
            live(world, victim) && others.filter(|node| !live(world, *node)).count() > 3
        };
        assert!(world.run_until_condition(s(5), fooled).is_some(), "{params}: {}", world.explain());
        let victim = world.id(victim);
        let is_accused = |world: &World| {
            told(
                world,
                |notice| matches!(notice, Notification::Accused { accusation } if accusation.accused == victim),
            ) > 0
        };
        assert!(world.run_until_condition(s(30), is_accused).is_some(), "{params}: no accusation is valid");
        world.run_for(s(15));
        unharmed(&world);
    }
}

/// R4, R9: a member joins with notes dated ahead, and accuses members that refuse them.
#[test]
fn fresh_face() {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(MEMBERS, 1).rings(7) });
    (0..MEMBERS / 2).for_each(|node| world.skew(node, -20_000));
    corrupt(&mut world, "fresh-face", &[MEMBERS], "");
    world.set_seeds(MEMBERS, vec![1, 9, 13]);
    world.start(MEMBERS);
    world.run_for(s(20));
    assert!(world.adversary_stats(MEMBERS).sent > 100);
    let accused = |notice: &Notification| matches!(notice, Notification::Accused { .. });
    assert!(told(&world, accused) > 0, "its accusations are valid");
    unharmed(&world);
}

#[test]
fn mutual_accusers() {
    let mut world = withstands("mutual-accusers", "silent = \"4s\"", s(14));
    assert!(stats(&world).withheld > 0, "they answer nothing");
    let down = world
        .observations()
        .iter()
        .filter(|seen| {
            matches!(&seen.notice, Notification::Down { accusation }
        if LIARS.contains(&world.index(&accusation.accused)))
        })
        .count();
    assert!(down > 0 || !follow_each_other(&world), "and put each other out");
    notices_a_crash(&mut world, 2);
}

fn follow_each_other(world: &World) -> bool {
    (0..7)
        .any(|ring| world.along(ring, LIARS[0], 1) == LIARS[1] || world.along(ring, LIARS[1], 1) == LIARS[0])
}

#[test]
fn accusation_replayer() {
    let mut world = converged();
    corrupt(&mut world, "accusation-replayer", &LIARS, "");
    let liar = world.along(0, 7, -1);
    world.accuse_to_all(liar, 7, 0);
    world.run_for(s(5));
    let answers = sum(&world, |counters| counters.rebuttals);
    let duplicates = sum(&world, |counters| counters.duplicates);
    world.run_for(s(5));
    assert!(answers > 0 && stats(&world).sent > 100);
    assert_eq!(sum(&world, |counters| counters.rebuttals), answers, "an old word asks for no answer");
    assert!(sum(&world, |counters| counters.duplicates) > duplicates + 100);
    assert!(sum(&world, |counters| counters.accusations_received.stale) > 100, "its epoch is over");
    unharmed(&world);
}

#[test]
fn signature_racer() {
    let mut world = withstands("signature-racer", "", s(15));
    let bad = |notice: &Notification| matches!(notice, Notification::Misbehaviour { .. });
    assert!(told(&world, bad) > 0, "its garbage is seen");
    assert!(stats(&world).effects > 0, "it dials again");
    assert!(sum(&world, |counters| counters.rebuttals) > 0);
    notices_a_crash(&mut world, 2);
}

#[test]
fn bucket_drainer() {
    let world = withstands("bucket-drainer", "", s(15));
    assert!(sum(&world, |counters| counters.failed) > 10, "its garbage is checked");
    assert!(sum(&world, |counters| counters.rebuttals) > 0, "and answers come through");
}

#[test]
fn rebuttal_suppressor() {
    let mut world = withstands("rebuttal-suppressor", "", s(15));
    assert!(stats(&world).hidden > 0, "it keeps answers from its member");
    assert!(sum(&world, |counters| counters.rebuttals) > 0);
    notices_a_crash(&mut world, 2);
}

#[test]
fn hardship_liar() {
    for strain in [0, 250] {
        let world = withstands("hardship-liar", &format!("strain = {strain}"), s(10));
        assert!(stats(&world).withheld > 10, "it changes its pings");
        assert_eq!(told(&world, |notice| matches!(notice, Notification::Degraded { .. })), 0);
    }
}

/// R3, R17: t colluders around a victim cost it rings. With t+1 it must answer once per Δ/2 for ever, but
/// stays in the views.
#[test]
fn eclipse() {
    let strategy = adversary::strategy("eclipse").unwrap();
    let mut answers = Vec::new();
    for count in [3, 4] {
        let mut world = converged();
        let victim = lonely(&world);
        let ids: Vec<_> = (0..MEMBERS).map(|node| world.id(node)).collect();
        let params = toml::from_str(&format!("around = {victim}")).unwrap();
        let around = adversary::members_around(&params, Some(count), &ids, world.pki().params());
        let liars = around.unwrap().unwrap();
        let rings = (0..7).filter(|ring| liars.contains(&world.along(*ring, victim, -1))).count();
        assert_eq!((liars.len(), rings), (count, count), "each on one ring");
        world.corrupt_all(strategy, &liars, &params).unwrap();
        world.run_for(s(10));
        let rebuttals = world.member(victim).counters().rebuttals;
        world.run_for(s(20));
        answers.push(world.member(victim).counters().rebuttals - rebuttals);
        unharmed(&world);
    }
    assert!(answers[0] == 0 && answers[1] > 20, "answers after the first ten seconds: {answers:?}");
}

/// A member that has a different predecessor on each ring.
fn lonely(world: &World) -> usize {
    let different = |node: &usize| {
        let mut before: Vec<_> = (0..7).map(|ring| world.along(ring, *node, -1)).collect();
        before.sort_unstable();
        before.dedup();
        before.len() == 7
    };
    (0..MEMBERS).find(different).unwrap()
}
