//! Strategies that abuse their own notes and certificates.

use super::{LIARS, MEMBERS, converged, corrupt, notices_a_crash, s, stats, sum, told, unharmed, withstands};
use ifrit_core::{action::Notification, event::Command, view::State};
use ifrit_sim::adversary;

#[test]
fn equivocator() {
    let mut world = withstands("equivocator", "", s(15));
    assert!(told(&world, |notice| matches!(notice, Notification::Equivocation { .. })) > 0);
    LIARS.into_iter().for_each(|liar| world.crash(liar));
    let agree = |world: &ifrit_sim::World| {
        let digests: Vec<_> =
            world.correct().iter().map(|node| world.member(*node).view().digest()).collect();
        digests.windows(2).all(|pair| pair[0] == pair[1])
    };
    world.run_for(s(10));
    assert!(world.run_until_condition(s(10), agree).is_some(), "views differ for ever:\n{}", world.explain());
}

/// R12: the victim gets the note that counts, although a superseded one is repeated to it.
#[test]
fn twin_jammer() {
    let (mut world, victim) = (converged(), 2);
    let attackers = [-1, -2].map(|step| world.along(0, victim, step));
    corrupt(&mut world, "twin-jammer", &attackers, "");
    world.run_for(s(20));
    unharmed(&world);
    assert!(told(&world, |notice| matches!(notice, Notification::Equivocation { .. })) > 14);
    assert!(attackers.into_iter().any(|near| world.all_see(near, State::Degraded)), "{}", world.explain());
}

/// R3: the victim rebuts, but three members cannot afford to disable a ring.
#[test]
fn ring_stripper() {
    let mut world = ifrit_sim::World::converged(ifrit_sim::Setup::new(3, 1).rings(23));
    corrupt(&mut world, "ring-stripper", &[0], "");
    world.run_for(s(10));
    assert!(world.member(1).counters().rebuttals > 2);
    assert_eq!(world.own_mask(1).unwrap().count(), 23);
    notices_a_crash(&mut world, 1);
}

#[test]
fn epoch_pumper() {
    for params in ["", "flap = true", "leap = 1000000000000000000"] {
        let mut world = withstands("epoch-pumper", params, s(6));
        let pumped = stats(&world).sent;
        assert!(pumped > 5000, "{pumped}");
        // R12: each member forwards at most one of its notes per Δ/4, and four at once.
        let bound = 4 + s(6).as_nanos() / (world.params().delta / 4).as_nanos();
        let news = sum(&world, |counters| counters.new_records);
        assert!(u128::from(news) < (bound + 4) * 14 * 2 + 14 * 40, "{params}: {news} new records");
        notices_a_crash(&mut world, 2);
    }
}

/// R4, R12: it is accused of silence again and again, but always answers just in time.
#[test]
fn late_answerer() {
    let world = withstands("late-answerer", "", s(60));
    let of_liar = |id| LIARS.into_iter().any(|liar| world.id(liar) == id);
    let rebutted =
        |notice: &Notification| matches!(notice, Notification::Rebutted { member, .. } if of_liar(*member));
    let seen = world.observations().iter();
    let rebutted = seen.filter(|seen| rebutted(&seen.notice)).count();
    assert!(rebutted > 30, "{rebutted} saw it rebut");
    assert!(told(&world, |notice| matches!(notice, Notification::Equivocation { .. })) > 100);
    assert!(
        told(&world, |notice| matches!(notice, Notification::Down { .. })) < rebutted,
        "it is late more often than not"
    );
}

#[test]
fn clock_liar() {
    let world = withstands("clock-liar", "", s(10));
    assert!(stats(&world).sent > 20);
    assert_eq!(
        told(&world, |notice| matches!(notice, Notification::ClockWrong { .. })),
        0,
        "the others know better"
    );
}

/// R14: it is reported for its forged lists. After its revocation it dials and sends, and is ignored.
#[test]
fn outcast() {
    let mut world = withstands("outcast", "", s(20));
    assert!(told(&world, |notice| matches!(notice, Notification::Misbehaviour { .. })) > 5);
    let list = world.pki().revoke(1, &LIARS.map(|liar| world.id(liar)));
    world.command(0, Command::SetRevocations(list.signed().bytes().to_vec())).unwrap();
    world.run_for(s(2));
    let done = stats(&world).effects;
    world.run_for(s(20));
    assert!(stats(&world).effects > done + 100, "it dials on");
    for node in world.correct() {
        let held = LIARS.map(|liar| world.sees(node, liar).unwrap().state);
        assert_eq!(held, [State::Revoked; 2], "by {node}");
    }
    unharmed(&world);
    notices_a_crash(&mut world, 2);
}

/// R17: with t Byzantine members before it, a crashed member is noticed; with t+1 it is not.
#[test]
fn mask_abuser() {
    let strategy = adversary::strategy("mask-abuser").unwrap();
    for (count, found) in [(4, true), (5, false)] {
        let mut world = converged();
        let ids: Vec<_> = (0..MEMBERS).map(|node| world.id(node)).collect();
        let params = toml::from_str("around = 7\ninside = true\ncrash = \"10s\"").unwrap();
        let around = adversary::members_around(&params, Some(count), &ids, world.pki().params());
        world.corrupt_all(strategy, &around.unwrap().unwrap(), &params).unwrap();
        world.run_for(s(11));
        assert_eq!(world.take_crashed_adversaries().len(), 1, "it has crashed");
        world.run_for(world.params().detection);
        assert_eq!(world.all_see(7, State::Down), found, "{count} liars:\n{}", world.explain());
        unharmed(&world);
    }
}

#[test]
fn illegal_masks_are_misbehaviour() {
    let world = withstands("mask-abuser", "illegal = 1.0\ncrash = \"60s\"", s(8));
    assert!(told(&world, |notice| matches!(notice, Notification::Misbehaviour { .. })) > 5);
}

#[test]
fn heal_drainer() {
    let mut world = withstands("heal-drainer", "", s(10));
    assert!(sum(&world, |counters| counters.rebuttals) > 10, "some renew at its word");
    let answers = sum(&world, |counters| counters.rebuttals);
    world.run_for(s(10));
    assert_eq!(sum(&world, |counters| counters.rebuttals), answers, "but not again and again");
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
    corrupt(&mut world, "stale-note-replayer", &LIARS, "");
    world.run_for(s(8));
    let before: Vec<_> = world.correct().iter().map(|node| world.sees(*node, *node).unwrap().epoch).collect();
    world.run_for(s(5));
    for observer in world.correct() {
        for (subject, epoch) in world.correct().into_iter().zip(&before) {
            assert!(world.sees(observer, subject).unwrap().epoch >= *epoch, "no epoch goes back");
        }
    }
    assert!(sum(&world, |counters| counters.duplicates) > 1000);
    unharmed(&world);
}
