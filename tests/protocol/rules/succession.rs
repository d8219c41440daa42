//! R18: root rotation while members are running.

use super::{converged, s};
use ifrit_core::{
    Command, Lane, Misbehaviour, Mono, Notification, Refused, Wall,
    crypto::{P256Signer, Signer},
    records::{RevocationFields, Revocations},
};
use ifrit_node::pki::Authority;
use ifrit_sim::{
    Setup, World,
    wire::{Bundle, revocations},
    world::{Crypto, Observation},
};
use std::time::Duration;

const YEAR: Duration = Duration::from_hours(365 * 24);

/// Returns the wall-clock time `span` from now.
fn after(world: &World, span: Duration) -> Wall {
    world.clocks(0).wall + span
}

/// Truncates to whole seconds, as X.509 does.
fn truncate_to_secs(at: Wall) -> Wall {
    Wall::from_unix_millis(at.as_unix_millis() / 1000 * 1000)
}

/// Returns the revocation list that announces the CA's new root.
pub(super) fn succession_list(authority: &Authority, sequence: u64) -> Revocations {
    let root = authority.root();
    let fields = RevocationFields { sequence, entries: Vec::new(), succession: root.bundle() };
    fields.sign(&root.params, &mut authority.key().clone()).unwrap()
}

/// Submits the list to a member, as an operator would.
pub(super) fn submit(world: &mut World, to: usize, list: &Revocations) -> Result<(), Refused> {
    world.command(to, Command::SetRevocations(list.signed().bytes().to_vec()))
}

fn trusts(world: &World, node: usize, authority: &Authority) -> bool {
    world.member(node).view().root() == authority.root()
}

/// Issues a certificate under the CA's new root and installs it on the member.
fn renew(world: &mut World, node: usize, authority: &Authority) -> Result<(), Refused> {
    let key = P256Signer::from_scalar(&world.scalar(node)).unwrap().public_key();
    let now = world.clocks(node).wall;
    let der = authority.issue(&key, world.id(node), now, now + YEAR * 2, 1000 + node as u64);
    world.command(node, Command::SetCertificate(der))
}

/// Returns `true` if the observer has a certificate for `node` that was issued under the new root.
fn is_renewed(world: &World, observer: usize, node: usize) -> bool {
    let view = world.member(observer).view();
    let end = view.certificate_expiry(&world.id(node));
    end.is_some_and(|end| end > world.pki().root().not_after)
}

/// Returns `true` if any of the observations is a report of misbehaviour.
fn blames_anybody(observations: &[Observation]) -> bool {
    observations.iter().any(|seen| matches!(seen.notice, Notification::Misbehaviour { .. }))
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r18_root_rotation_propagates_quickly_without_disruption() {
    let mut world = converged(40, 7, 1);
    let since = world.now();
    let until = truncate_to_secs(after(&world, s(600)));
    let next = world.pki().succeed(until);

    submit(&mut world, 0, &succession_list(&next, 5)).unwrap();
    let all_trust = |world: &World| (0..40).all(|node| trusts(world, node, &next));
    let took = world.run_until_condition(s(5), all_trust).unwrap();
    assert!(took <= world.params().gossip_time, "{took:?}");

    for node in 0..40 {
        assert_eq!(
            world.member(node).view().certificate_expiry(&world.id(node)),
            Some(until),
            "{node}"
        );
        renew(&mut world, node, &next).unwrap();
        world.run_for(s(1));
    }
    let all_renewed = |world: &World| {
        (0..40).all(|observer| (0..40).all(|node| is_renewed(world, observer, node)))
    };
    assert!(world.run_until_condition(s(60), all_renewed).is_some(), "{}", world.explain());

    // Run until everything issued under the old root has expired on every clock.
    let remaining = world.params().max_clock_skew * 2 + s(600);
    world.run_for(remaining);
    assert!((0..40).all(|node| world.live_view(node).len() == 40), "{}", world.explain());
    assert_eq!(world.removals(since), []);

    let is_rotation = |seen: &&Observation| seen.notice == Notification::RootRotated { until };
    assert_eq!(
        world.observations_since(since).iter().filter(is_rotation).count(),
        40,
        "each member should be notified once"
    );
}

#[test]
fn r18_previous_root_is_trusted_only_until_overlap_ends() {
    let mut world = converged(12, 7, 2);
    let until = truncate_to_secs(after(&world, s(120)));
    let next = world.pki().succeed(until);
    submit(&mut world, 0, &succession_list(&next, 5)).unwrap();
    world.run_for(s(2));

    // Member 3 keeps its certificate from the previous root.
    for node in 0..12 {
        if node != 3 {
            renew(&mut world, node, &next).unwrap();
        }
    }
    world.mark_byzantine(3);

    let skew = world.params().max_clock_skew;
    world.run_for(s(100));
    assert!(
        world.correct().iter().all(|node| world.sees_live(*node, 3)),
        "overlap should not have ended yet"
    );

    world.run_for(skew + s(60));
    for node in world.correct() {
        assert_eq!(world.sees(node, 3).map(|view| view.state), None, "{node}: {}", world.explain());
        assert_eq!(world.live_view(node).len(), 11, "{node}");
        assert!(
            !world.member(node).view().links().any(|peer| *peer == world.id(3)),
            "{node} should close its link"
        );
    }
}

#[test]
fn r18_new_root_overrides_configuration_after_restart() {
    let mut world = converged(12, 7, 3);
    let next = world.pki().succeed(after(&world, s(6000)));
    world.crash(7);
    submit(&mut world, 0, &succession_list(&next, 5)).unwrap();
    world.run_for(s(2));

    for node in [1, 2] {
        renew(&mut world, node, &next).unwrap();
    }
    world.run_for(s(20));

    world.crash(1);
    world.run_for(s(1));
    world.start(1);
    assert!(trusts(&world, 1, &next), "new root should be loaded from disk");
    let expected = Notification::RootRotated { until: next.root().former().unwrap().until };
    assert!(world.observations().iter().any(|seen| seen.observer == 1 && seen.notice == expected));

    // Member 7 was offline when the new root was announced.
    world.start(7);
    world.run_for(s(30));
    assert!(trusts(&world, 7, &next), "{}", world.explain());
    assert!((0..12).all(|node| world.live_view(node).len() == 12), "{}", world.explain());
}

/// Returns a CA with the same name and cluster id whose root is not signed by the genuine root.
fn rogue_ca(world: &World) -> Authority {
    let rogue_key = P256Signer::from_scalar(&[9; 32]).unwrap();
    let params = world.pki().params();
    let mut spec = ifrit_sim::world::default_spec();
    spec.rings = Some(params.rings);
    spec.members = params.members;

    let from = world.pki().root().not_before;
    let to = after(world, YEAR);
    let rogue = Authority::create(rogue_key, params.id, &spec, from, to).unwrap();
    assert_eq!(rogue.root().params, *params);

    let next_key = P256Signer::from_scalar(&[8; 32]).unwrap();
    rogue.successor(next_key, from, to, after(world, s(6000))).unwrap()
}

#[test]
fn r18_root_not_signed_by_previous_root_is_rejected() {
    // With ideal signatures, an unknown key cannot sign at all.
    let mut world = World::converged(Setup { crypto: Crypto::Real, ..Setup::new(12, 4).rings(7) });
    let next = world.pki().succeed(after(&world, s(6000)));
    let rogue = rogue_ca(&world);

    // Try the rogue CA's own announcement, the genuine succession signed by the rogue CA, and
    // mixtures of both.
    let genuine = next.root().former().unwrap();
    let forged = rogue.root().former().unwrap();
    let mixed = [rogue.root().der(), genuine.root.der(), forged.cross()].concat();
    let crossed = [rogue.root().der(), genuine.root.der(), genuine.cross()].concat();
    let by_rogue = |succession: Vec<u8>| {
        let fields = RevocationFields { sequence: 9, entries: Vec::new(), succession };
        fields.sign(&next.root().params, &mut rogue.key().clone()).unwrap()
    };
    let lists = [
        succession_list(&rogue, 9),
        by_rogue(next.root().bundle()),
        by_rogue(mixed),
        by_rogue(crossed),
        by_rogue(b"no certificates".to_vec()),
    ];

    for (index, list) in lists.iter().enumerate() {
        assert_eq!(submit(&mut world, 0, list), Err(Refused::WrongRevocations), "{index}");

        let peer = world.linked(4)[0];
        world.mark_byzantine(peer);
        let since = world.now();
        world.inject_frame(peer, 4, Lane::Urgent, &revocations(list));
        world.run_for(s(1));

        assert_eq!(world.member(4).view().root(), world.pki().root(), "{index}");
        let id = world.id(peer);
        let blamed = Notification::Misbehaviour { peer: id, kind: Misbehaviour::BadSignature };
        assert!(
            world
                .observations_since(since)
                .iter()
                .any(|seen| seen.observer == 4 && seen.notice == blamed),
            "{index}"
        );
    }
}

#[test]
fn r18_lists_from_previous_root_are_ignored_without_blame() {
    let mut world = converged(12, 7, 5);
    let next = world.pki().succeed(after(&world, s(6000)));
    submit(&mut world, 0, &succession_list(&next, 5)).unwrap();
    world.run_for(s(2));

    let old = world.pki().revoke(9, &[world.id(3)]);
    let since = world.now();
    let peer = world.linked(4)[0];
    world.inject_frame(peer, 4, Lane::Urgent, &revocations(&old));
    world.run_for(s(2));

    assert!(world.sees_live(4, 3));
    assert!(!blames_anybody(world.observations_since(since)));
    assert_eq!(world.removals(Mono::ORIGIN), []);

    // The previous root cannot appoint a second successor either.
    let key = P256Signer::from_scalar(&[8; 32]).unwrap();
    let rogue = world.pki().succeed_by(key, after(&world, s(9000)));
    assert_eq!(submit(&mut world, 0, &succession_list(&rogue, 11)), Err(Refused::WrongRevocations));
}

#[test]
fn r18_backdated_certificate_from_new_root_is_accepted() {
    let mut world = converged(12, 7, 7);
    let next = world.pki().succeed(after(&world, s(6000)));
    submit(&mut world, 0, &succession_list(&next, 5)).unwrap();
    world.run_for(s(2));

    // The CA's clock was set back.
    let key = P256Signer::from_scalar(&world.scalar(2)).unwrap().public_key();
    let from = Wall::from_unix_millis(world.pki().root().not_before.as_unix_millis() - 1000);
    let der = next.issue(&key, world.id(2), from, after(&world, YEAR * 2), 77);
    world.command(2, Command::SetCertificate(der)).unwrap();
    world.run_for(s(30));

    assert!((0..12).all(|node| is_renewed(&world, node, 2)), "{}", world.explain());
}

/// Member 4 is first given the new root with a longer overlap than the CA's list announces.
#[test]
fn r18_new_root_determines_end_of_overlap() {
    let mut world = converged(12, 7, 8);
    let until = truncate_to_secs(after(&world, s(600)));
    let next = world.pki().succeed(until);
    let misled = world.pki().succeed(after(&world, s(9000)));
    assert_eq!(
        next.root().der(),
        misled.root().der(),
        "roots should differ only in the end of the overlap"
    );

    world.command(4, Command::SetRoot(misled.root().bundle())).unwrap();
    renew(&mut world, 4, &next).unwrap();
    submit(&mut world, 0, &succession_list(&next, 5)).unwrap();
    world.run_for(s(5));

    assert!(trusts(&world, 4, &next));
    let expiry = |node| world.member(4).view().certificate_expiry(&world.id(node));
    assert_eq!(expiry(3), Some(until));
    assert!(expiry(4) > Some(until), "local certificate should be issued under the new root");
    assert!(!blames_anybody(world.observations()));
}

#[test]
fn r18_certificate_from_unknown_root_is_not_misbehaviour() {
    let mut world = converged(12, 7, 6);
    let next = world.pki().succeed(after(&world, s(6000)));
    let key = P256Signer::from_scalar(&world.scalar(2)).unwrap().public_key();
    let der = next.issue(&key, world.id(2), after(&world, s(1)), after(&world, YEAR * 2), 77);

    let peer = world.linked(4)[0];
    let since = world.now();
    let bundle = Bundle::of(world.id(2)).certificate(&der);
    world.send_records(peer, 4, &[bundle]);
    world.run_for(s(1));

    assert!(!blames_anybody(world.observations_since(since)));
    assert!(!is_renewed(&world, 4, 2));
}
