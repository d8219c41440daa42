//! Scripts for revocation lists. Scenarios catch forged lists, but not outdated ones, which stay in
//! effect for only milliseconds.

use crate::names::Bug;
use crate::{
    isolated::{converged, s},
    scripts::{Script, check},
};
use ifrit_core::{
    Command, Lane,
    crypto::P256Signer,
    params::NetworkSpec,
    records::{RevocationFields, Revocations},
    view::State,
};
use ifrit_node::pki::Authority;
use ifrit_sim::{
    Setup, World,
    wire::{Bundle, revocations},
    world::Crypto,
};

pub(crate) const SCRIPTS: &[(Bug, &str, Script)] = &[
    (Bug::OlderList, "older_list", older_list),
    (Bug::OmissionReadmits, "omitted_entry", omitted_entry),
    (Bug::ProofDiscarded, "revoked_while_offline", revoked_while_offline),
    (Bug::AnySuccessor, "unauthorised_root", unauthorised_root),
    (Bug::RevokedHeard, "revoked_records_ignored", revoked_records_ignored),
];

fn list(world: &World, sequence: u64, member: usize) -> Revocations {
    world.pki().revoke(sequence, &[world.id(member)])
}

fn submit(world: &mut World, list: &Revocations) -> Result<(), String> {
    let command = Command::SetRevocations(list.signed().bytes().to_vec());
    world.command(0, command).map_err(|refused| refused.to_string())
}

/// R18: an older list never replaces a newer one.
fn older_list() -> Result<(), String> {
    let mut world = converged(12, 1);
    let newer = world.pki().revoke(9, &[world.id(2), world.id(5)]);
    submit(&mut world, &newer)?;
    world.run_for(s(2));
    let older = list(&world, 8, 5);
    let (peer, before) = (world.linked(4)[0], world.member(4).counters().new_records);
    world.inject_frame(peer, 4, Lane::Urgent, &revocations(&older));
    world.run_for(s(2));
    // Check the counter, because peers quickly resend the newer list.
    check(world.member(4).counters().new_records == before, "older list was accepted")
}

/// R18: a later list that omits a member does not readmit it.
fn omitted_entry() -> Result<(), String> {
    let mut world = converged(12, 1);
    for (sequence, member) in [(8, 2), (9, 5)] {
        let list = list(&world, sequence, member);
        submit(&mut world, &list)?;
        world.run_for(s(2));
    }
    check(world.member(4).view().revocations().contains(&world.id(2)), "member was readmitted")
}

/// R18: the proof reaches a revoked member before its link is closed.
fn revoked_while_offline() -> Result<(), String> {
    let mut world = converged(12, 1);
    world.crash(2);
    let list = list(&world, 9, 2);
    submit(&mut world, &list)?;
    world.run_for(s(10));
    world.start(2);
    world.run_for(s(2));
    check(world.member(2).view().revocations().sequence() == 9, "revoked member was not notified")
}

/// R18: a new root must be signed by the current root, not by another root with the same name.
fn unauthorised_root() -> Result<(), String> {
    // With ideal signatures, an unknown key cannot sign at all.
    let mut world = World::converged(Setup { crypto: Crypto::Real, ..Setup::new(12, 1).rings(7) });
    let rogue = rogue_ca(&world);
    let fields =
        RevocationFields { sequence: 9, entries: Vec::new(), succession: rogue.root().bundle() };
    let list = fields
        .sign(world.pki().params(), &mut rogue.key().clone())
        .ok_or("failed to sign the list")?;
    let peer = world.linked(4)[0];
    world.inject_frame(peer, 4, Lane::Urgent, &revocations(&list));
    world.run_for(s(2));
    check(world.member(4).view().root() == world.pki().root(), "unauthorised root was trusted")
}

/// Returns a CA with the same network and names whose root is not signed by the current root.
fn rogue_ca(world: &World) -> Authority {
    let root = world.pki().root();
    let key = |n| P256Signer::from_scalar(&[n; 32]).expect("scalar is in range");
    let spec = NetworkSpec {
        rings: Some(root.params.rings),
        members: root.params.members,
        ..ifrit_sim::world::default_spec()
    };
    let own = Authority::create(key(9), root.params.id, &spec, root.not_before, root.not_after);
    let own = own.expect("spec matches the existing network");
    assert_eq!(own.root().params, root.params);
    own.successor(key(8), root.not_before, root.not_after, root.not_after)
        .expect("validity period is valid")
}

/// R18: members ignore a revoked member's records, regardless of which peer forwards them.
fn revoked_records_ignored() -> Result<(), String> {
    let mut world = converged(12, 1);
    let note = world.note(2, 1, |_| {});
    let newer = list(&world, 9, 2);
    submit(&mut world, &newer)?;
    world.run_for(s(2));
    let peer = world.linked(4)[0];
    let bundle = Bundle::of(world.id(2)).certificate(world.certificate(2)).note(&note);
    world.send_records(peer, 4, &[bundle]);
    world.run_for(s(1));
    check(
        world.sees(4, 2).is_some_and(|view| view.state == State::Revoked),
        "revoked member reappeared in a view",
    )
}
