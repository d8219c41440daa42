//! Scripts about values.

use crate::{
    scripts::{Script, check},
    told::{converged, s},
};
use ifrit_core::{id::MemberId, planted::Bug, tags::FRAME_VALUES};
use ifrit_sim::{
    World,
    world::{AdversaryCtx, Interceptor, Message},
};

/// The scripts, by the bug that each catches.
pub(crate) const SCRIPTS: &[(Bug, &str, Script)] = &[
    (Bug::MixedValues, "a_relay_changes_values", a_relay_changes_values),
    (Bug::OldRunKept, "a_new_run", a_new_run),
];

/// Changes the last byte of all values that it sends.
#[derive(Debug)]
struct Changes;

impl Interceptor for Changes {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let Message::Frame(lane, [FRAME_VALUES, rest @ .., last]) = message else { return true };
        ctx.send_frame(to, lane, [&[FRAME_VALUES][..], rest, &[last ^ 1]].concat());
        false
    }
}

fn all_have(world: &World, owner: usize, value: Option<&[u8]>) -> bool {
    let held = |node| world.values(node, owner).get("a").map(Vec::as_slice) == value;
    world.correct().into_iter().filter(|node| *node != owner).all(held)
}

/// R18: members reject values that a relay has changed.
fn a_relay_changes_values() -> Result<(), String> {
    let mut world = converged(16, 1);
    [2, 5, 8, 11].into_iter().for_each(|liar| world.corrupt(liar, Box::new(Changes)));
    world.publish(3, "a", Some(b"1"));
    world.run_for(s(20));
    check(all_have(&world, 3, Some(b"1")), "some have what no member published")
}

/// R23: members forget the values of an earlier run.
fn a_new_run() -> Result<(), String> {
    let mut world = converged(12, 1);
    world.publish(3, "a", Some(b"1"));
    world.run_for(s(3));
    check(all_have(&world, 3, Some(b"1")), "not all have the value")?;
    world.restart(3);
    world.run_for(s(30));
    check(all_have(&world, 3, None), "values of an earlier run are left")
}
