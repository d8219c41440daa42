//! Scripts about revocation lists. Scenarios catch forged lists. They do not catch an old list, because it is
//! in force for milliseconds only.

use crate::{
    scripts::{Script, check},
    told::{converged, s},
};
use ifrit_core::{
    action::Notification,
    crypto::P256Signer,
    event::{Command, Lane},
    params::Wish,
    planted::Bug,
    revocation::{Fields, Revocations},
    view::State,
};
use ifrit_node::pki::Authority;
use ifrit_sim::{
    Setup, World,
    wire::{Bundle, revocations},
    world::Crypto,
};

/// The scripts, by the bug that each catches.
pub(crate) const SCRIPTS: &[(Bug, &str, Script)] = &[
    (Bug::OlderList, "older_list", older_list),
    (Bug::AnySuccessor, "usurped", usurped),
    (Bug::RevokedHeard, "heard_no_more", heard_no_more),
];

fn list(world: &World, sequence: u64, who: usize) -> Revocations {
    world.pki().revoke(sequence, &[world.id(who)])
}

fn give(world: &mut World, list: &Revocations) -> Result<(), String> {
    let command = Command::SetRevocations(list.signed().bytes().to_vec());
    world.command(0, command).map_err(|refused| refused.to_string())
}

/// R14: a list counts only if no later one is known.
fn older_list() -> Result<(), String> {
    let mut world = converged(12, 1);
    let newer = list(&world, 9, 2);
    give(&mut world, &newer)?;
    world.run_for(s(2));
    let older = list(&world, 8, 5);
    let peer = world.linked(4)[0];
    world.inject_frame(peer, 4, Lane::Urgent, &revocations(&older));
    world.run_for(s(2));
    // Its peers soon send it the newer list again.
    let revoked = Notification::Revoked { member: world.id(5) };
    check(!world.observations().iter().any(|seen| seen.notice == revoked), "an older list counts")
}

/// R14: a new root needs the signature of the current one, not of another root with the same name.
fn usurped() -> Result<(), String> {
    // With ideal signatures a foreign key cannot sign at all.
    let mut world = World::converged(Setup { crypto: Crypto::Real, ..Setup::new(12, 1).rings(7) });
    let thief = usurper(&world);
    let fields = Fields { sequence: 9, entries: Vec::new(), succession: thief.root().bundle() };
    let list = fields.sign(world.pki().params(), &mut thief.key().clone()).ok_or("a list")?;
    let peer = world.linked(4)[0];
    world.inject_frame(peer, 4, Lane::Urgent, &revocations(&list));
    world.run_for(s(2));
    check(world.member(4).view().root() == world.pki().root(), "a stranger's root is believed")
}

/// A CA with the same network and names, whose root the current one did not sign.
fn usurper(world: &World) -> Authority {
    let root = world.pki().root();
    let key = |n| P256Signer::from_scalar(&[n; 32]).expect("in range");
    let wish = Wish { rings: Some(root.params.rings), members: root.params.members, ..Wish::default() };
    let own = Authority::create(key(9), root.params.id, &wish, root.not_before, root.not_after);
    let own = own.expect("the network's own wish");
    assert_eq!(own.root().params, root.params);
    own.succeed(key(8), root.not_before, root.not_after, root.not_after).expect("its dates are in order")
}

/// R14: members ignore the records of a revoked member, whoever forwards them.
fn heard_no_more() -> Result<(), String> {
    let mut world = converged(12, 1);
    let note = world.note(2, 1, |_| {});
    let newer = list(&world, 9, 2);
    give(&mut world, &newer)?;
    world.run_for(s(2));
    let peer = world.linked(4)[0];
    let bundle = Bundle::of(world.id(2)).certificate(world.certificate(2)).note(&note);
    world.send_records(peer, 4, &[bundle]);
    world.run_for(s(1));
    check(world.sees(4, 2).is_some_and(|view| view.state == State::Revoked), "it is back in a view")
}
