//! Readiness ends with expiry or revocation, and with nothing else (R18, R9).

use super::{converged, revoked::start_again, s};
use ifrit_core::{
    Command, Mono, Notification, Wall,
    view::{Readiness, State},
};
use ifrit_sim::{Setup, World};
use ifrit_tests::sample;
use std::time::Duration;

fn readiness(world: &World, node: usize) -> Readiness {
    world.member(node).view().readiness()
}

/// Returns a cluster with a max clock skew of 10 s.
fn short_lease(members: usize, seed: u64) -> World {
    let mut setup = Setup::new(members, seed).rings(7);
    setup.spec.lease = Some(s(160));

    let mut world = World::new(setup);
    for node in 0..members {
        world.start(node);
    }
    world.converge_within(s(30));
    world
}

#[test]
fn r18_expired_member_is_not_ready_until_it_has_rejoined() {
    let mut world = short_lease(8, 1);
    world.renew_certificate(3, s(40));
    // The certificate has ended, but by less than the max clock skew.
    world.run_for(s(49));
    assert_eq!(readiness(&world, 3), Readiness::Ready);

    world.run_for(s(31));
    assert_eq!(readiness(&world, 3), Readiness::Expired);
    assert_eq!(world.sees(3, 3).unwrap().state, State::Expired);
    let expired_for = world.clocks(3).mono.since(world.sees(3, 3).unwrap().since);
    assert!((s(29)..=s(31)).contains(&expired_for), "{expired_for:?}");
    assert_eq!(
        world.removals(Mono::ORIGIN),
        [],
        "it should not conclude that its peers have crashed"
    );

    world.partition(&[vec![3]], false);
    world.renew_certificate(3, s(3600));
    world.run_for(s(1));
    assert_eq!(readiness(&world, 3), Readiness::Joining, "a certificate alone is no evidence");

    world.heal();
    world.converge_within(s(60));
    world.run_until_condition(s(15), |world| readiness(world, 3) == Readiness::Ready).unwrap();
}

#[test]
fn r18_certificate_renewed_while_offline_reaches_all_members() {
    let mut world = converged(8, 7, 1);
    world.crash(3);
    world.run_for(s(1));

    world.renew_certificate(3, s(400 * 86_400));
    world.restart(3);
    world.run_for(s(30));

    let id = world.id(3);
    let renewed = world.certificate(3);
    for node in 0..8 {
        assert_eq!(world.member(node).view().certificate(&id), Some(renewed), "{node}");
    }
}

#[test]
fn r18_revoked_member_is_not_ready() {
    let mut world = converged(5, 7, 1);
    let list = world.pki().revoke(1, &[world.id(2)]);

    // The revoked member receives the list first, and must still pass it on.
    world.command(2, Command::SetRevocations(list.signed().bytes().to_vec())).unwrap();
    assert_eq!(readiness(&world, 2), Readiness::Revoked);
    world.run_for(s(2));
    assert_eq!(world.sees(0, 2).unwrap().state, State::Revoked);
}

#[test]
fn r9_last_survivor_stays_ready() {
    let mut world = converged(5, 7, 1);
    for node in 1..5 {
        world.crash(node);
    }
    world.run_for(s(120));
    assert_eq!((world.live_view(0).len(), readiness(&world, 0)), (1, Readiness::Ready));
}

#[test]
fn r18_last_survivor_is_ready_again_once_its_clock_is_corrected() {
    let mut world = converged(2, 7, 1);
    world.crash(1);
    world.run_for(s(60));

    for (ahead, expected) in [(s(50 * 365 * 86_400), Readiness::Expired), (s(0), Readiness::Ready)]
    {
        world.skew(0, ahead.as_millis() as i64);
        world.run_for(s(60));
        assert_eq!(readiness(&world, 0), expected);
    }
}

#[test]
fn r9_last_member_to_leave_does_not_restart_as_the_first() {
    let mut world = converged(4, 7, 1);
    for node in 0..4 {
        world.leave(node);
        world.run_for(s(2));
    }

    let member = start_again(&world, 3, world.disk(3)).unwrap();
    assert_eq!(member.view().readiness(), Readiness::Joining);

    // The same holds after another restart.
    let mut disk = world.disk(3);
    disk.records.clear();
    member.view().snapshot(&mut disk.records);
    assert_eq!(start_again(&world, 3, disk).unwrap().view().readiness(), Readiness::Joining);
}

/// Returns the number of correct members that are reported down while certificates of the shortest
/// lifetime expire. Half of the clocks are ahead by the max clock skew.
fn removals_around_expiry(is_accuser_expiring: bool, is_victim_ahead: bool, seed: u64) -> usize {
    let mut world = short_lease(10, seed);
    let victim = 0;
    let [nearest, next] = [-1, -2].map(|steps| world.along(0, victim, steps));

    let params = *world.pki().params();
    let skew = params.max_clock_skew();
    let is_ahead = |node: &usize| (node % 2 == victim % 2) == is_victim_ahead;
    for node in (0..10).filter(is_ahead) {
        world.skew(node, skew.as_millis() as i64);
    }

    // Either the accuser itself expires, or the member that its accusation skips.
    let accuser = if is_accuser_expiring { nearest } else { next };
    world.mark_byzantine(nearest);
    world.mark_byzantine(accuser);

    // The CA backdates certificates by the max clock skew.
    let now = world.wall();
    let backdated = Wall::from_unix_millis(now.as_unix_millis() - skew.as_millis() as u64);
    let lifetime = params.certificate_lifetime_min();
    let id = world.id(nearest);
    let der = world.pki().renew(&world.scalar(nearest), id, backdated, now + lifetime);
    world.command(nearest, Command::SetCertificate(der)).unwrap();

    // Accuse only once the members whose clock is ahead have removed the expiring member.
    world.run_for(lifetime + s(1) / 2);
    for _ in 0..30 {
        world.accuse_to_all(accuser, victim, 0);
        world.run_for(s(1) / 2);
    }

    let expired = Notification::Expired { member: id };
    assert!(world.observations().iter().filter(|seen| seen.notice == expired).count() >= 9);
    world.removals(Mono::ORIGIN).len()
}

#[test]
fn r20_expiry_at_max_clock_skew_removes_no_correct_member() {
    for seed in sample(4, 0..8) {
        // The two lowest bits of the seed cover all four cases.
        let is_accuser_expiring = (seed & 1) == 0;
        let is_victim_ahead = (seed & 2) == 0;
        let removals = removals_around_expiry(is_accuser_expiring, is_victim_ahead, seed);
        assert_eq!(removals, 0, "seed {seed}");
    }
}

#[test]
fn r18_certificate_from_the_future_is_replaced_in_every_view() {
    const AHEAD: Duration = Duration::from_secs(3600);
    const VALID: Duration = Duration::from_hours(400 * 24);
    let mut world = converged(5, 7, 1);
    let id = world.id(3);
    let is_everywhere = |world: &World| {
        let holds = |node| world.member(node).view().certificate(&id) == Some(world.certificate(3));
        (0..5).all(holds)
    };

    // All clocks are ahead, so every member accepts the certificate.
    (0..5).for_each(|node| world.skew(node, AHEAD.as_millis() as i64));
    let until = world.wall() + AHEAD + VALID;
    world.certify(3, world.wall() + AHEAD, until);
    world.run_until_condition(s(10), is_everywhere).unwrap();
    (0..5).for_each(|node| world.skew(node, 0));

    // To a member whose clock is behind, an old certificate would look like this one.
    world.certify(3, world.wall(), world.wall() + s(60));
    assert_ne!(world.member(3).view().certificate(&id), Some(world.certificate(3)));

    world.certify(3, world.wall(), until);
    world.run_until_condition(s(10), is_everywhere).unwrap();
}
