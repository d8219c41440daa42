//! R20, R24, R19: epochs, restarts, leaving and equivocation.

use super::{
    accused::NeverRebuts,
    converged,
    isolated::{Harness, garbled},
    ms,
    revoked::start_again,
    s, without_audits,
};
use ifrit_core::{ConfigError, Mono, Notification, PersistedState, records::Note, view::State};
use ifrit_sim::{Setup, World, wire::Bundle, world::Observation};
use ifrit_tests::sample;

#[test]
fn r19_restart_advances_epoch_and_needs_no_seed() {
    let mut world = converged(10, 7, 1);
    let before = world.sees(3, 3).unwrap().epoch;
    world.run_for(s(5));

    world.crash(3);
    world.run_for(s(10));
    world.crash(0); // member 3's only seed
    world.run_for(s(10));

    world.restart(3);
    world.converge_within(s(30));
    assert!(world.sees(3, 3).unwrap().epoch > before);
}

#[test]
fn r19_member_is_live_again_after_quick_restart() {
    let mut world = converged(10, 7, 2);
    let before = world.sees(3, 3).unwrap().epoch;

    world.restart(3);
    world.converge_within(s(20));

    assert!(world.sees(5, 3).unwrap().epoch > before);
    assert_eq!(world.removals(Mono::ORIGIN), []);
}

#[test]
fn r19_restart_with_stale_disk_uses_higher_epoch() {
    for is_lost in [false, true] {
        let mut world = converged(10, 7, 3);
        world.run_for(s(5));
        let stale_disk = if is_lost { PersistedState::default() } else { world.disk(3) };

        // Rebuttals advance the epoch after the disk has been copied.
        for ring in [0, 1, 2] {
            let attacker = world.along(ring, 3, -1);
            world.accuse_to_all(attacker, 3, ring);
            world.run_for(s(3));
        }
        let before = world.sees(5, 3).unwrap().epoch;

        world.crash(3);
        world.run_for(s(10));
        world.restart_with_disk(3, stale_disk);
        world.converge_within(s(30));

        assert!(world.sees(5, 3).unwrap().epoch > before, "disk lost: {is_lost}");
    }
}

#[test]
fn r19_clock_rollback_does_not_reuse_epochs() {
    let mut world = converged(10, 7, 4);
    world.run_for(s(5));
    let before = world.sees(5, 3).unwrap().epoch;

    world.crash(3);
    world.skew(3, -300_000);
    world.run_for(s(10));
    world.restart_with_disk(3, PersistedState::default());
    world.converge_within(s(60));

    assert!(world.sees(5, 3).unwrap().epoch > before);
}

#[test]
fn r19_member_with_exhausted_epochs_does_not_start() {
    let world = converged(6, 7, 1);
    for (epoch_ceiling, is_exhausted) in [(u64::MAX - 1, false), (u64::MAX, true)] {
        let result = start_again(&world, 2, PersistedState { epoch_ceiling, ..Default::default() });
        assert_eq!(result.err(), is_exhausted.then(|| ConfigError::NoEpochLeft(world.id(2))));
    }
}

/// Has `attacker` send two different notes with the same epoch to alternating peers. Returns the
/// note that must win.
fn equivocate(world: &mut World, attacker: usize) -> Note {
    world.mark_byzantine(attacker);
    let notes = [b"a", b"b"].map(|tags| world.note(attacker, 1, |note| note.tags = tags.to_vec()));

    let id = world.id(attacker);
    for (index, to) in world.linked(attacker).into_iter().enumerate() {
        world.send_records(attacker, to, &[Bundle::of(id).note(&notes[index % 2])]);
    }

    notes.into_iter().min_by_key(|note| *note.hash()).unwrap()
}

#[test]
fn r24_equivocation_resolves_to_lower_hash() {
    let mut reports = 0;
    for seed in sample(1, 1..=4) {
        let mut world = converged(12, 7, seed);
        // The member sends no further notes, so only the tie-break can make the views converge.
        world.corrupt(3, Box::new(NeverRebuts));

        let since = world.now();
        let lower = equivocate(&mut world, 3);
        let has_lower = |world: &World, node: usize| {
            world.sees(node, 3).is_some_and(|view| view.tags == lower.tags())
        };
        let agree = |world: &World| world.correct().iter().all(|node| has_lower(world, *node));
        assert!(world.run_until_condition(s(20), agree).is_some(), "seed {seed}");

        let is_equivocation =
            |seen: &Observation| matches!(seen.notice, Notification::Equivocation { .. });
        reports += usize::from(world.observations_since(since).iter().any(is_equivocation));
        assert_eq!(
            world.removals(Mono::ORIGIN),
            [],
            "seed {seed}: equivocation should not cause a removal"
        );
    }

    assert!(reports > 0, "equivocation should be reported at least once");
}

/// Asserts that member 3 advances past `epoch` and reports the conflict after receiving a note with
/// its id that it did not sign.
fn assert_supersedes(world: &mut World, epoch: u64) {
    let has_advanced = |world: &World| {
        let sees_higher =
            |node: &usize| world.sees(*node, 3).is_some_and(|view| view.epoch > epoch);
        world.correct().iter().all(sees_higher) && sees_higher(&3)
    };
    assert!(world.run_until_condition(s(20), has_advanced).is_some(), "{}", world.explain());

    let is_reported = |seen: &Observation| {
        seen.observer == 3 && matches!(seen.notice, Notification::IdentityInUse { .. })
    };
    assert!(world.observations().iter().any(is_reported));
    world.converge_within(s(20));
}

#[test]
fn r19_foreign_note_is_superseded() {
    for seed in sample(1, 1..=4) {
        let mut world = converged(12, 7, seed);
        let lower = equivocate(&mut world, 3);
        assert_supersedes(&mut world, lower.epoch());
    }
}

#[test]
fn r19_clone_with_same_epoch_is_superseded() {
    for seed in sample(1, 1..=2) {
        let mut world = converged(8, 7, seed);
        let clone = world.note(3, 0, |fields| fields.tags = b"clone".to_vec());
        world.send_records_to_all(5, &[Bundle::of(world.id(3)).note(&clone)]);
        assert_supersedes(&mut world, clone.epoch());
    }
}

#[test]
fn r20_clock_jump_is_detected_and_causes_no_expiry() {
    let mut world = converged(10, 7, 1);
    world.run_for(s(5));
    let before = world.sees(3, 3).unwrap().epoch;

    world.skew(3, 48 * 3600 * 1000);
    world.run_for(s(10));
    assert_eq!(clock_warnings(&world), [3], "neighbours should outvote the wrong clock");
    assert_eq!(
        world.sees(3, 3).unwrap().epoch,
        before,
        "no note should be timestamped with the wrong clock"
    );
    assert!(world.has_converged(), "nothing should have expired:\n{}", world.explain());

    world.skew(3, 0);
    let is_renewed = |world: &World| world.sees(3, 3).unwrap().epoch > before;
    let took = world.run_until_condition(s(10), is_renewed);
    assert!(took.is_some(), "note should be renewed once the clock is correct");
    world.converge_within(s(10));
    assert_eq!(world.removals(Mono::ORIGIN), []);
}

/// Returns the members that reported a wrong clock, with one entry per report.
fn clock_warnings(world: &World) -> Vec<usize> {
    let is_warning = |seen: &&Observation| matches!(seen.notice, Notification::ClockWrong { .. });
    world.observations().iter().filter(is_warning).map(|seen| seen.observer).collect()
}

#[test]
fn r20_majority_decides_which_clock_is_wrong() {
    for hours in [-20, -2, 2, 30 * 24] {
        let mut world = World::new(Setup::new(8, 5).rings(7));

        // A member cannot start before its certificate is valid, so instead of setting one clock
        // back, set all other clocks ahead.
        let offset_ms: i64 = hours * 3600 * 1000;
        let own = offset_ms.max(0);
        let others = (-offset_ms).max(0);
        for node in 0..8 {
            world.skew(node, if node == 3 { own } else { others });
        }

        for node in 0..8 {
            world.start(node);
        }
        world.run_for(s(30));
        assert_eq!(clock_warnings(&world), [3], "{hours} h");

        world.skew(3, others);
        world.converge_within(s(30));
    }
}

#[test]
fn graceful_leave_is_not_reported_as_crash() {
    let mut world = converged(10, 7, 1);
    let since = world.now();
    world.leave(4);
    assert!(world.all_see(4, State::Left), "{}", world.explain());

    world.run_for(s(20));
    assert!(world.has_converged(), "{}", world.explain());
    let accused = world.observations_since(since).iter().any(|seen| {
        matches!(seen.notice, Notification::Accused { .. } | Notification::Down { .. })
    });
    assert!(!accused, "a member that has left should not be accused");

    world.restart(4);
    world.converge_within(s(30));
}

/// Returns a setup whose lease is short enough to expire during a test.
fn short_lease(members: usize, seed: u64) -> Setup {
    let mut setup = Setup::new(members, seed).rings(7);
    setup.spec.lease = Some(s(120));
    setup
}

#[test]
fn r20_leases_are_renewed() {
    let mut world = World::converged(short_lease(10, 1));
    world.run_for(s(400));

    assert!(world.has_converged(), "{}", world.explain());
    let has_expired =
        world.observations().iter().any(|seen| matches!(seen.notice, Notification::Expired { .. }));
    assert!(!has_expired && world.removals(Mono::ORIGIN).is_empty());
}

/// Returns `true` if all `observers` have the current certificate of `owner`.
fn have_certificate(
    world: &World,
    observers: impl IntoIterator<Item = usize>,
    owner: usize,
) -> bool {
    let current = Some(world.certificate(owner));
    observers
        .into_iter()
        .all(|node| world.member(node).view().certificate(&world.id(owner)) == current)
}

#[test]
fn r18_renewed_certificate_propagates_and_expires_everywhere() {
    let mut world = converged(10, 7, 1);
    world.renew_certificate(3, s(60));
    let took =
        world.run_until_condition(s(10), |world| have_certificate(world, world.correct(), 3));
    assert!(took.is_some(), "certificate should be gossiped to existing members");
    world.converge_within(s(10));

    world.run_for(s(60) + world.params().max_clock_skew + s(10));
    let others = world.correct().into_iter().filter(|node| *node != 3);
    assert_eq!(others.filter(|node| world.sees_live(*node, 3)).count(), 0, "{}", world.explain());
    assert_eq!(world.removals(Mono::ORIGIN), [], "an expired member should not be accused");
}

#[test]
fn r20_newcomer_ignores_expired_note_of_departed_member() {
    let mut world = World::new(short_lease(12, 2));
    for node in 0..11 {
        world.start(node);
    }
    world.converge_within(s(30));

    let ghost = world.note(4, 0, |_| {});
    let bundle = Bundle::of(world.id(4)).certificate(world.certificate(4)).note(&ghost);
    world.crash(4);
    world.run_for(s(200));
    assert!(world.sees(5, 4).is_none(), "member should be evicted after its lease expires");

    // An attacker replays the expired note, to the newcomer and to its other peers.
    world.mark_byzantine(7);
    world.start(11);
    for _ in 0..200 {
        world.send_records(7, 11, std::slice::from_ref(&bundle));
        world.send_records_to_all(7, std::slice::from_ref(&bundle));
        world.run_for(s(1) / 10);
        let fooled = world.correct().into_iter().find(|node| world.sees_live(*node, 4));
        assert_eq!(fooled, None, "departed member was revived");
    }
    world.converge_within(s(30));
}

#[test]
fn r20_leave_note_wins_over_replayed_older_notes() {
    let mut world = World::new(Setup::new(12, 3).rings(7));
    for node in 0..11 {
        world.start(node);
    }
    world.converge_within(s(30));

    let old = world.note(4, 0, |_| {});
    let bundle = Bundle::of(world.id(4)).certificate(world.certificate(4)).note(&old);
    world.leave(4);

    world.mark_byzantine(0); // the newcomer's only seed
    world.start(11);
    for _ in 0..100 {
        world.send_records(0, 11, std::slice::from_ref(&bundle));
        world.run_for(s(1) / 10);
    }

    world.converge_within(s(30));
    assert!(!world.sees_live(11, 4));
}

#[test]
fn r18_replayed_older_certificate_is_ignored() {
    let mut world = converged(10, 7, 5);
    let old = Bundle::of(world.id(3)).certificate(world.certificate(3));
    world.renew_certificate(3, s(30 * 24 * 3600));
    let all_have = |world: &World| have_certificate(world, 0..10, 3);
    assert!(world.run_until_condition(s(10), all_have).is_some());

    world.mark_byzantine(5);
    for _ in 0..20 {
        world.send_records_to_all(5, std::slice::from_ref(&old));
        world.run_for(s(1) / 20);
        assert!(
            all_have(&world),
            "newer certificate should be kept, even by peers with older links"
        );
    }
}

/// The observer's clock jumps past the end of the victim's certificate.
#[test]
fn r20_rebuttal_does_not_expire_a_member_on_a_clock_that_has_jumped() {
    let mut world = converged(10, 7, 1);
    let victim = 2;
    let accuser = world.along(0, victim, -1);
    let observer = world.along(0, victim, 1);
    world.renew_certificate(victim, s(3000));
    world.run_for(s(20));

    world.skew(observer, 3_600_000);
    world.accuse_to_all(accuser, victim, 0);
    world.run_for(s(20));

    assert!(world.own_mask(victim).is_some_and(|mask| !mask.enabled(0)));
    let is_expiry = |seen: &&Observation| matches!(seen.notice, Notification::Expired { .. });
    assert_eq!(world.observations_since(Mono::ORIGIN).iter().filter(is_expiry).count(), 0);
}

/// A hardware clock in local time is hours ahead until NTP corrects it.
#[test]
fn r20_clock_that_was_ahead_at_startup_expires_nobody_later() {
    let mut world = World::converged(short_lease(5, 1));
    let lease = world.params().lease;

    world.crash(0);
    world.skew(0, (lease * 3 / 5).as_millis() as i64);
    world.start(0);
    world.run_for(s(5));
    assert!((1..5).all(|member| world.sees(0, member).is_some()));

    world.skew(0, 0);
    world.run_for(lease);
    let is_expiry = |seen: &&Observation| matches!(seen.notice, Notification::Expired { .. });
    assert_eq!(world.observations_since(Mono::ORIGIN).iter().filter(is_expiry).count(), 0);
}

/// A note from the future is accepted, so that its owner cannot choose which clocks reject it.
#[test]
fn r20_note_from_the_future_is_stored() {
    let mut harness = Harness::new(20, 1, &[3]);
    let epoch = (harness.world.wall() + harness.world.params().max_clock_skew * 2).as_unix_millis();
    let note = harness.world.note(3, 1, |note| note.epoch = epoch);
    harness.send_note(3, &note);
    assert!(harness.sees(3).epoch == epoch, "future-dated note was rejected");
}

/// A copy of a note with an invalid signature neither taints the valid note nor consumes
/// its owner's rate limit. Several attackers send the observer such copies of a member's next note
/// before the genuine note arrives.
#[test]
fn r22_garbled_copies_do_not_delay_a_note() {
    let mut world = without_audits(20, 1);
    let (owner, observer) = (3, world.along(0, 3, 1));
    let note = world.note(owner, 1, |note| note.tags = b"genuine".to_vec());
    let bundle = Bundle::of(world.id(owner)).note(&note);
    let attackers: Vec<_> =
        world.linked(observer).into_iter().filter(|peer| *peer != owner).take(6).collect();
    for attacker in attackers {
        world.send_records(attacker, observer, &[garbled(&bundle)]);
    }
    world.run_for(ms(10));
    world.send_records(owner, observer, &[bundle]);
    world.run_for(ms(10));
    let id = world.id(owner);
    let blamed = |seen: &ifrit_sim::world::Observation| matches!(seen.notice, Notification::Misbehaviour { peer, .. } if peer == id);
    assert!(!world.observations().iter().any(blamed), "owner was reported for misbehaviour");
    assert!(
        world.sees(observer, owner).map(|view| view.epoch) == Some(note.epoch()),
        "genuine note was not stored",
    );
}

/// A certificate with a different key belongs to a different member.
#[test]
fn r18_certificate_with_another_key_is_refused() {
    let mut harness = Harness::new(20, 1, &[3]);
    let (wall, id) = (harness.world.wall(), harness.world.id(3));
    let other =
        harness.world.pki().renew(&harness.world.scalar(5), id, wall, wall + s(3600 * 24 * 400));
    harness.send(&[Bundle::of(id).certificate(&other)]);
    let stored =
        harness.world.member(Harness::OBSERVER).view().certificate(&id).map(<[u8]>::to_vec);
    assert!(
        stored.as_deref() == Some(harness.world.certificate(3)),
        "certificate with a different key was accepted",
    );
}
