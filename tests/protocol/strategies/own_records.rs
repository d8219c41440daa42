//! Strategies that abuse their own notes and certificates.

use super::{
    ATTACKERS, MEMBERS, assert_crash_detected, assert_unharmed, converged, corrupt,
    count_notifications, run_attack, s, stats, sum,
};
use ifrit_core::{Command, Notification, view::State};
use ifrit_sim::adversary;

#[test]
fn equivocator() {
    let mut world = run_attack("equivocator", "", s(15));
    assert!(
        count_notifications(&world, |notice| matches!(notice, Notification::Equivocation { .. }))
            > 0
    );
    for attacker in ATTACKERS {
        world.crash(attacker);
    }
    let agree = |world: &ifrit_sim::World| {
        let digests: Vec<_> =
            world.correct().iter().map(|node| world.member(*node).view().digest()).collect();
        digests.array_windows().all(|[a, b]| a == b)
    };
    world.run_for(s(10));
    assert!(
        world.run_until_condition(s(10), agree).is_some(),
        "views did not converge:\n{}",
        world.explain()
    );
}

/// R24: the victim receives the winning note even though a superseded note is repeatedly replayed
/// to it.
#[test]
fn twin_jammer() {
    let (mut world, victim) = (converged(), 2);
    let attackers = [-1, -2].map(|step| world.along(0, victim, step));
    corrupt(&mut world, "twin-jammer", &attackers, "");
    world.run_for(s(20));
    assert_unharmed(&world);
    assert!(
        count_notifications(&world, |notice| matches!(notice, Notification::Equivocation { .. }))
            > 14
    );
    assert!(
        attackers.into_iter().any(|near| world.all_see(near, State::Left)),
        "{}",
        world.explain()
    );
}

/// R4: the victim rebuts, but a three-member cluster is too small to disable a ring.
#[test]
fn ring_stripper() {
    let mut world = ifrit_sim::World::converged(ifrit_sim::Setup::new(3, 1).rings(23));
    corrupt(&mut world, "ring-stripper", &[0], "");
    world.run_for(s(10));
    assert!(world.member(1).counters().accusations_received.of_self > 2);
    assert_eq!(world.own_mask(1).unwrap().count(), 23);
    assert_crash_detected(&mut world, 1);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn epoch_pumper() {
    for params in ["", "flap = true", "leap = 1000000000000000000"] {
        let mut world = run_attack("epoch-pumper", params, s(6));
        let pumped = stats(&world).sent;
        assert!(pumped > 5000, "{pumped}");
        // R24: each member forwards the attacker's notes at a rate of at most four per gossip time,
        // with a burst of four.
        let bound = 4 + s(6).as_nanos() / (world.params().gossip_time / 4).as_nanos();
        let new_records = sum(&world, |counters| counters.new_records);
        assert!(
            u128::from(new_records) < (bound + 4) * 14 * 2 + 14 * 40,
            "{params}: {new_records} new records"
        );
        assert_crash_detected(&mut world, 2);
    }
}

/// R5, R24: the attacker is repeatedly accused of being unresponsive, but always rebuts just in
/// time.
#[test]
fn late_answerer() {
    let world = run_attack("late-answerer", "", s(60));
    let is_attacker = |id| ATTACKERS.into_iter().any(|attacker| world.id(attacker) == id);
    let rebutted = |notice: &Notification| matches!(notice, Notification::Rebutted { member, .. } if is_attacker(*member));
    let seen = world.observations().iter();
    let rebutted = seen.filter(|seen| rebutted(&seen.notice)).count();
    assert!(rebutted > 30, "{rebutted} rebuttals observed");
    assert!(
        count_notifications(&world, |notice| matches!(notice, Notification::Equivocation { .. }))
            > 100
    );
    // The attackers often miss the deadline. Their rebuttals must still be accepted afterwards.
    let downs = count_notifications(&world, |notice| matches!(notice, Notification::Down { .. }));
    let ups = count_notifications(&world, |notice| matches!(notice, Notification::Up { .. }));
    assert!(downs <= ups + ATTACKERS.len() * world.correct().len(), "{downs} down, {ups} up");
}

#[test]
fn clock_liar() {
    let world = run_attack("clock-liar", "", s(10));
    assert!(stats(&world).sent > 20);
    assert_eq!(
        count_notifications(&world, |notice| matches!(notice, Notification::ClockWrong { .. })),
        0,
        "correct members should outvote the attackers"
    );
}

/// R18: the attacker is reported for forging lists. After its revocation it keeps dialling and
/// sending, but is ignored.
#[test]
fn outcast() {
    let mut world = run_attack("outcast", "", s(20));
    assert!(
        count_notifications(&world, |notice| matches!(notice, Notification::Misbehaviour { .. }))
            > 5
    );
    let list = world.pki().revoke(1, &ATTACKERS.map(|attacker| world.id(attacker)));
    world.command(0, Command::SetRevocations(list.signed().bytes().to_vec())).unwrap();
    world.run_for(s(2));
    let done = stats(&world).effects;
    world.run_for(s(20));
    assert!(stats(&world).effects > done + 100, "attacker should keep dialling");
    for node in world.correct() {
        let states = ATTACKERS.map(|attacker| world.sees(node, attacker).unwrap().state);
        assert_eq!(states, [State::Revoked; 2], "in the view of {node}");
    }
    assert_unharmed(&world);
    assert_crash_detected(&mut world, 2);
}

/// R36: the rings detect a member's crash if it has the tolerated number of Byzantine predecessors.
/// With one more Byzantine predecessor, the detection needs an alarm.
#[test]
fn mask_abuser() {
    let strategy = adversary::strategy("mask-abuser").unwrap();
    for (count, audits, found) in [(4, false, true), (5, false, false), (5, true, true)] {
        let mut setup = ifrit_sim::Setup::new(MEMBERS, 1).rings(7);
        setup.has_audits = audits;
        let mut world = ifrit_sim::World::converged(setup);
        let ids: Vec<_> = (0..MEMBERS).map(|node| world.id(node)).collect();
        let params = toml::from_str("around = 7\ninside = true\ncrash = \"10s\"").unwrap();
        let around = adversary::members_around(&params, Some(count), &ids, world.pki().params());
        world.corrupt_all(strategy, &around.unwrap().unwrap(), &params).unwrap();
        world.run_for(s(11));
        assert_eq!(world.take_crashed_adversaries().len(), 1, "attacker should have crashed");
        world.run_for(world.params().detection);
        assert_eq!(world.all_see(7, State::Down), found, "{count} attackers:\n{}", world.explain());
        assert_unharmed(&world);
    }
}

#[test]
fn illegal_masks_are_misbehaviour() {
    let world = run_attack("mask-abuser", "illegal = 1.0\ncrash = \"60s\"", s(8));
    assert!(
        count_notifications(&world, |notice| matches!(notice, Notification::Misbehaviour { .. }))
            > 5
    );
}

#[test]
fn heal_drainer() {
    let mut world = run_attack("heal-drainer", "", s(10));
    assert!(
        sum(&world, |counters| counters.rebuttals) > 10,
        "some members should renew their notes"
    );
    let rebuttals = sum(&world, |counters| counters.rebuttals);
    world.run_for(s(10));
    assert_eq!(sum(&world, |counters| counters.rebuttals), rebuttals, "renewals should not repeat");
    world.partition(&[(0..8).collect()], false);
    world.run_for(s(30));
    world.heal();
    assert!(
        world.run_until_condition(s(20), ifrit_sim::World::has_converged).is_some(),
        "{}",
        world.explain()
    );
}

#[test]
fn stale_note_replayer() {
    let mut world = converged();
    corrupt(&mut world, "stale-note-replayer", &ATTACKERS, "");
    world.run_for(s(8));
    let before: Vec<_> =
        world.correct().iter().map(|node| world.sees(*node, *node).unwrap().epoch).collect();
    world.run_for(s(5));
    for observer in world.correct() {
        for (subject, epoch) in world.correct().into_iter().zip(&before) {
            assert!(
                world.sees(observer, subject).unwrap().epoch >= *epoch,
                "epochs should never decrease"
            );
        }
    }
    assert!(sum(&world, |counters| counters.duplicates) > 1000);
    assert_unharmed(&world);
}
