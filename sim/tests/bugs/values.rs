//! Scripts for published values.

use crate::names::Bug;
use crate::{
    isolated::{converged, s},
    scripts::{Script, check},
};
use ifrit_core::{MemberId, internals::FRAME_VALUES};
use ifrit_sim::{
    Setup, World,
    world::{AdversaryCtx, Interceptor, Message},
};

pub(crate) const SCRIPTS: &[(Bug, &str, Script)] = &[
    (Bug::PausedOmitted, "paused_owner", paused_owner),
    (Bug::UnsignedOmitted, "rejoining_owner", rejoining_owner),
    (Bug::MixedValues, "tampering_forwarder", tampering_forwarder),
    (Bug::OldGenerationKept, "restart_clears_values", restart_clears_values),
];

/// Corrupts the last byte of every outgoing values frame.
#[derive(Debug)]
struct TamperingForwarder;

impl Interceptor for TamperingForwarder {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let Message::Frame(lane, [FRAME_VALUES, rest @ .., last]) = message else { return true };
        ctx.send_frame(to, lane, [&[FRAME_VALUES][..], rest, &[last ^ 1]].concat());
        false
    }
}

fn all_have(world: &World, owner: usize, value: Option<&[u8]>) -> bool {
    let has_value = |node| world.values(node, owner).get("a").map(Vec::as_slice) == value;
    world.correct().into_iter().filter(|node| *node != owner).all(has_value)
}

/// R26: members reject values that a forwarding peer has modified.
fn tampering_forwarder() -> Result<(), String> {
    let mut world = converged(16, 1);
    for attacker in [2, 5, 8, 11] {
        world.corrupt(attacker, Box::new(TamperingForwarder));
    }
    // An owner would push a small value to most members itself.
    let (owners, value) = (world.correct(), [1; 1024]);
    for owner in &owners {
        world.publish(*owner, "a", Some(&value));
    }
    world.run_for(s(20));
    let is_intact = owners.iter().all(|owner| all_have(&world, *owner, Some(&value)));
    check(is_intact, "some members stored values that were never published")
}

/// R32: members discard the values of an earlier generation.
fn restart_clears_values() -> Result<(), String> {
    let mut world = converged(12, 1);
    world.publish(3, "a", Some(b"1"));
    world.run_for(s(3));
    check(all_have(&world, 3, Some(b"1")), "value did not reach all members")?;
    let number = |world: &World| world.member(0).view().values_number(&world.id(3));
    let before = number(&world);
    world.restart(3);
    world.run_for(s(30));
    check(all_have(&world, 3, None), "values from the previous generation were not discarded")?;
    // R33 hides the previous generation's set even if it is never replaced.
    check(number(&world) > before, "the set of the previous generation was not replaced")
}

/// A newcomer must not call its values complete while their owner pauses for the patience.
fn paused_owner() -> Result<(), String> {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(30, 1).rings(7) });
    world.publish(29, "name", Some(b"web"));
    world.run_for(s(120));
    world.pause(29, world.params().patience);
    complete_with_owner(&mut world)
}

fn complete_with_owner(world: &mut World) -> Result<(), String> {
    world.set_seeds(30, (0..9).collect());
    world.start(30);
    let is_complete = |world: &World| world.member(30).view().has_all_values();
    world.run_until_condition(s(10), is_complete).ok_or("never complete")?;
    let has_owner = world.sees_live(30, 29) && !world.values(30, 29).is_empty();
    if has_owner { Ok(()) } else { Err("complete without the owner's values".into()) }
}

/// A newcomer must not call its values complete while their owner has restarted and cannot sign its
/// first set yet.
fn rejoining_owner() -> Result<(), String> {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(30, 1).rings(7) });
    world.run_for(s(120));
    // Its join waits for the answers of a member that it cannot hear.
    world.net.conditions.cut(15, 29);
    world.restart(29);
    world.publish(29, "name", Some(b"web"));
    world.run_for(s(1) / 100);
    // A member that has just started by the newcomer's clock would be reported up without an answer
    // (R13).
    world.skew(30, 1000);
    complete_with_owner(&mut world)
}
