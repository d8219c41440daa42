//! R2, R4: false accusations are rebutted, and the accusers' rings are disabled.

use super::{converged, ms, s, without_audits};
use ifrit_core::{Command, Lane, MemberId, Mono, Notification, view::State};
use ifrit_sim::{
    Setup, World,
    wire::{Bundle, hello, read_records},
    world::{AdversaryCtx, Interceptor, Message},
};
use ifrit_tests::sample;
use std::time::Duration;

/// Sends an accusation against `accused` from each (ring, member) in `accusers`, repeating at
/// intervals of `every` until `span` has elapsed.
fn accuse_repeatedly(
    world: &mut World,
    accusers: &[(u8, usize)],
    accused: usize,
    every: Duration,
    span: Duration,
) {
    let end = world.now() + span;
    while world.now() < end {
        for (ring, accuser) in accusers {
            world.accuse_to_all(*accuser, accused, *ring);
        }
        world.run_for(every);
    }
}

#[test]
fn r4_false_accusation_is_rebutted() {
    for seed in sample(1, 1..=5) {
        let mut world = converged(20, 7, seed);
        let victim = 3;
        let attacker = world.along(2, victim, -1);
        let epoch = world.sees(victim, victim).unwrap().epoch;

        let since = world.now();
        world.accuse_to_all(attacker, victim, 2);
        world.run_for(s(1));

        let notified = world.observations_since(since).iter().any(|seen| {
            seen.observer == victim && matches!(seen.notice, Notification::AccusedMyself { .. })
        });
        assert!(notified, "seed {seed}: victim was not notified");
        let has_rebuttal = |node: &usize| world.sees(*node, victim).unwrap().epoch > epoch;
        assert!(
            world.correct().iter().all(has_rebuttal),
            "seed {seed}: rebuttal did not reach all members"
        );

        world.converge_within(s(10));
        assert_eq!(world.removals(Mono::ORIGIN), [], "seed {seed}");
        let mask = world.sees(victim, victim).unwrap().mask;
        assert!(!mask.enabled(2), "seed {seed}: accuser's ring should be disabled");
    }
}

#[test]
fn r4_accusation_reaches_accused_via_third_party() {
    for seed in sample(1, 1..=5) {
        let mut world = converged(20, 7, seed);
        let victim = 3;
        let attacker = world.along(2, victim, -1);
        let accusation = world.accuse(attacker, victim, 2);
        let third_party =
            (0..7).map(|ring| world.along(ring, attacker, 1)).find(|node| *node != victim).unwrap();

        let since = world.now();
        let bundle = Bundle::of(world.id(victim)).accusation(&accusation);
        world.send_records(attacker, third_party, &[bundle]);
        world.run_for(world.params().gossip_time / 4);

        let notified = world.observations_since(since).iter().any(|seen| {
            seen.observer == victim && matches!(seen.notice, Notification::AccusedMyself { .. })
        });
        assert!(notified, "seed {seed}");
    }
}

#[test]
fn r4_member_accused_on_tolerated_number_of_rings_stays_live_and_monitored() {
    let mut world = converged(20, 7, 2);
    let victim = 3;
    let attackers: Vec<_> = (0..3).map(|ring| (ring, world.along(ring, victim, -1))).collect();

    accuse_repeatedly(&mut world, &attackers, victim, s(1), s(20));
    assert_eq!(world.removals(Mono::ORIGIN), []);
    assert!(world.all_see(victim, State::Live) || world.all_see(victim, State::Accused));
    let mask = world.sees(victim, victim).unwrap().mask;
    assert!((0..3).all(|ring| !mask.enabled(ring)), "{mask:?}");
    assert_eq!(mask.count(), 4, "exactly the tolerated number of rings should be disabled");

    // The monitors on the remaining rings still detect a crash.
    world.crash(victim);
    let bound = world.params().detection + world.params().gossip_time * 4;
    assert!(world.run_until_condition(bound, |world| world.all_see(victim, State::Down)).is_some());
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r4_more_accusers_than_tolerated_do_not_remove_member() {
    let mut world = converged(20, 7, 3);
    let victim = 3;
    let attackers: Vec<_> = (0..7).map(|ring| (ring, world.along(ring, victim, -1))).collect();

    accuse_repeatedly(&mut world, &attackers, victim, s(1) / 2, s(30));

    assert_eq!(world.removals(Mono::ORIGIN), []);
    world.converge_within(s(10));
}

#[test]
fn r2_accusation_skipping_live_members_is_invalid() {
    let mut world = converged(20, 7, 4);
    let victim = 3;
    let attacker = world.along(2, victim, -3);

    let since = world.now();
    accuse_repeatedly(&mut world, &[(2, attacker)], victim, s(1), s(20));

    let accused = world
        .observations_since(since)
        .iter()
        .any(|seen| matches!(seen.notice, Notification::Accused { .. }));
    assert!(!accused, "no member should accept the accusation");
    assert_eq!(world.removals(Mono::ORIGIN), []);
    world.converge_within(s(10));
}

#[test]
fn r2_accusation_on_disabled_ring_is_ignored() {
    let mut world = converged(20, 7, 5);
    let victim = 3;
    let attacker = world.along(2, victim, -1);

    // The rebuttal of a single accusation disables the ring.
    accuse_repeatedly(&mut world, &[(2, attacker)], victim, s(2), s(2));

    let since = world.now();
    let epoch = world.sees(victim, victim).unwrap().epoch;
    accuse_repeatedly(&mut world, &[(2, attacker)], victim, s(1), s(20));

    let accused = world
        .observations_since(since)
        .iter()
        .any(|seen| matches!(seen.notice, Notification::Accused { .. }));
    assert!(!accused, "accusation on a disabled ring was accepted");
    assert_eq!(world.sees(victim, victim).unwrap().epoch, epoch, "no rebuttal should be needed");
}

#[test]
fn r4_rebuttal_propagates_under_loss() {
    for seed in sample(1, 1..=3) {
        let mut world = converged(20, 7, seed);
        world.net.conditions.loss_ppm = 200_000;
        let victim = 3;
        let attacker = world.along(1, victim, -1);

        accuse_repeatedly(&mut world, &[(1, attacker)], victim, s(3), s(30));
        assert_eq!(world.removals(Mono::ORIGIN), [], "seed {seed}");
    }
}

/// R4: the tolerated number of attackers continuously accuse their successors on every ring. They
/// trigger only a few rebuttals, and none once their rings are disabled.
#[test]
#[ignore = "slow; run by .ci/run"]
fn r4_rebuttals_forced_by_tolerated_attackers_are_bounded() {
    const MEMBERS: usize = 24;
    let (t, k) = (3, 7);
    let mut world = converged(MEMBERS, k, 1);
    world.run_for(s(10));
    for attacker in 0..t {
        world.mark_byzantine(attacker);
    }

    let total_rebuttals = |world: &World| -> u64 {
        (t..MEMBERS).map(|node| world.member(node).counters().rebuttals).sum()
    };
    let attack = |world: &mut World, span: Duration| {
        let before = total_rebuttals(world);
        let end = world.now() + span;
        while world.now() < end {
            for attacker in 0..t {
                for ring in 0..k {
                    world.accuse_to_all(attacker, world.along(ring, attacker, 1), ring);
                }
            }
            world.run_for(s(1) / 10);
        }
        total_rebuttals(world) - before
    };

    let rebuttals = attack(&mut world, s(20));
    assert!(rebuttals > 0 && rebuttals <= 2 * t as u64 * u64::from(k), "{rebuttals} rebuttals");
    assert_eq!(attack(&mut world, s(10)), 0, "rebuttals should have stopped");
    assert_eq!(world.removals(Mono::ORIGIN), []);
}

/// A member renews its note when a peer reports it down. A peer that does so constantly must
/// not exhaust the renewals available to other peers.
#[test]
fn r4_each_peer_has_its_own_limit_on_renewals() {
    let mut world = without_audits(20, 1);
    let peers = [1, -1].map(|step| world.along(0, 3, step));
    let report_down = |world: &mut World, peer: usize| {
        let epoch = world.sees(3, 3).map_or(0, |view| view.epoch);
        world.inject_frame(peer, 3, Lane::Urgent, &hello(epoch));
        world.run_for(s(2));
        world.sees(3, 3).is_some_and(|view| view.epoch > epoch)
    };
    let renewals = (0..5).filter(|_| report_down(&mut world, peers[0])).count();
    assert!(renewals == 2, "a single attacker triggered {renewals} renewals");
    assert!(report_down(&mut world, peers[1]), "member did not renew its note for a second peer");
}

/// Dials one member, and accuses it directly.
#[derive(Debug)]
struct DirectAccuser(MemberId);

impl Interceptor for DirectAccuser {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + ms(500));
        ctx.dial(self.0);
        if let Some(accusation) = ctx.accuse(self.0, 0) {
            ctx.send_records(self.0, &[Bundle::of(self.0).accusation(&accusation)]);
        }
    }
}

/// An accused member must also accept accusations from members that are not its neighbours in its
/// own view, because they may be its neighbours in other views.
#[test]
fn r4_accusation_from_a_non_neighbour_is_heard() {
    let mut world = World::converged(Setup::new(60, 1).rings(3));
    let neighbours: Vec<_> = world.member(3).view().neighbours().copied().collect();
    let accuser = (0..60)
        .find(|node| *node != 3 && !neighbours.contains(&world.id(*node)))
        .expect("no non-neighbour found");
    let victim = world.id(3);
    world.corrupt(accuser, Box::new(DirectAccuser(victim)));
    world.run_for(s(5));
    let is_accused = |notice: &Notification| matches!(notice, Notification::AccusedMyself { .. });
    let is_notified = world
        .observations_since(Mono::ORIGIN)
        .iter()
        .any(|seen| seen.observer == 3 && is_accused(&seen.notice));
    assert!(is_notified, "accused member was not notified");
}

/// An accusation that skips live, unaccused members needs no rebuttal and does not disable any
/// ring.
#[test]
fn r4_invalid_accusations_disable_no_ring() {
    let mut world = without_audits(20, 1);
    let (far, sender) = (world.along(2, 3, -3), world.along(1, 3, 1));
    for round in 0..3 {
        let accusation = world.accuse(far, 3, 2);
        world.send_records(sender, 3, &[Bundle::of(world.id(3)).accusation(&accusation)]);
        world.run_for(s(1));
        world.command(3, Command::SetTags(vec![round])).unwrap();
        world.run_for(s(5));
    }
    let mask = world.own_mask(3).expect("member is not running");
    assert!(mask.count() == 7, "rings were disabled: {mask:?}");
    assert!(world.member(3).counters().rebuttals == 0, "member rebutted unnecessarily");
}

/// No more rings are disabled than the tolerance allows, regardless of the number of accusers.
#[test]
fn r4_most_rings_stay_enabled() {
    let mut world = without_audits(20, 2);
    for _ in 0..10 {
        for ring in 0..5 {
            world.accuse_to_all(world.along(ring, 3, -1), 3, ring);
        }
        world.run_for(s(1));
        let enabled = world.own_mask(3).map(|mask| mask.count());
        assert!(enabled >= Some(4), "only {enabled:?} of 7 rings are enabled");
    }
}

/// A member that is accused once per gossip time rebuts each accusation within that time.
#[test]
fn r4_each_rebuttal_spreads_within_the_gossip_time() {
    let mut world = without_audits(20, 1);
    for round in 0..5 {
        let before = world.sees(3, 3).expect("member is not in its own view");
        let ring = before.mask.rings().next().expect("no ring is enabled");
        world.accuse_to_all(world.along(ring, 3, -1), 3, ring);
        world.run_for(world.params().gossip_time);
        let has_rebutted = world.sees(0, 3).is_some_and(|view| view.epoch > before.epoch);
        assert!(has_rebutted, "accusation {round} was not rebutted within the gossip time");
    }
}

/// Withholds the member's own new notes, so that no accusation is rebutted.
#[derive(Debug)]
pub(super) struct NeverRebuts;

impl Interceptor for NeverRebuts {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        let Message::Frame(_, frame) = message else { return true };
        let own = |bundle: &Bundle| bundle.id == ctx.id && bundle.note.is_some();
        !read_records(frame).is_some_and(|bundles| bundles.iter().any(own))
    }
}

/// A member that is down but still pinging is notified over its existing links.
#[test]
fn r4_skippable_member_is_told_over_its_links() {
    let mut world = without_audits(20, 1);
    world.corrupt(3, Box::new(NeverRebuts));
    let linked = world.linked(3);
    world.accuse_to_all(world.along(0, 3, -1), 3, 0);
    let since = world.now();
    world.record_messages();
    world.run_for(world.params().rebuttal_timeout * 3);
    let mut frames = world
        .journal()
        .messages_since(since)
        .iter()
        .filter(|sent| sent.frame && sent.to == 3 && linked.contains(&sent.from));
    assert!(
        frames.any(|sent| sent.bytes[0] == ifrit_core::internals::FRAME_HELLO),
        "member received no hello",
    );
}
