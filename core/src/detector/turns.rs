//! When each monitor pings (R5).
//!
//! The monitors of one member take turns by the wall clock. In one cycle, each enabled ring of the member has a turn,
//! which lasts a ping period. The member's monitor on that ring pings it then. So some monitor pings each member once
//! per period, instead of all k at once and then nobody for most of a cycle. If clocks differ, pings are spread less
//! evenly, and that is all: a monitor never waits longer than a cycle and a ping's timeout, whatever the clock says,
//! and nothing else depends on these turns.

use crate::{
    id::MemberId,
    params::Params,
    records::mask::Mask,
    time::{Mono, Now},
};
use core::time::Duration;

/// Turns begin at this many moments of a period. So members in one process ping together, which takes a third less CPU
/// time: after each sleep, the code must be read from memory again.
const PHASES: u64 = 4;

/// When this member's next turn comes to ping `id`, which it watches on `rings`.
pub(super) fn next_turn(params: &Params, id: &MemberId, rings: Mask, enabled: Mask, now: Now) -> Mono {
    let period = params.ping_period.as_millis() as u64;
    let cycle = period * u64::from(enabled.count().max(1));
    // Ids are random: cycles of different members begin at different moments.
    let begin = u64::from_le_bytes([id.0[0], id.0[1], id.0[2], id.0[3], 0, 0, 0, 0]) * period / PHASES;
    // Each ping has its answer or its timeout before the next turn.
    let pause = params.ping_timeout.as_millis() as u64;
    let from = now.wall.0.wrapping_add(pause);
    let wait = |ring: u8| {
        let turn = enabled.rings().take_while(|other| *other < ring).count() as u64;
        (begin + turn * period + cycle - from % cycle) % cycle
    };
    let wait = rings.rings().map(wait).min().unwrap_or(cycle);
    now.mono + Duration::from_millis(pause + wait)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        id::NetworkId,
        params::{NetworkParams, Wish},
        time::Wall,
    };
    use alloc::vec::Vec;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn r5_the_monitors_of_a_member_take_turns(id in any::<[u8; 32]>(), wall in 0..1u64 << 50, off in 0..12u8) {
            let wish = Wish { rings: Some(23), ..Wish::default() };
            let network = NetworkParams::new(NetworkId([0; 32]), &wish).expect("a network");
            let (params, id) = (Params::derive(&network), MemberId(id));
            let mut enabled = Mask::all(23);
            (0..off).for_each(|ring| enabled.disable(ring * 2));
            let now = Now { mono: Mono(5), wall: Wall(wall) };
            let mut turns: Vec<Mono> = enabled
                .rings()
                .map(|ring| {
                    let mut rings = Mask::default();
                    rings.enable(ring);
                    next_turn(&params, &id, rings, enabled, now)
                })
                .collect();
            turns.sort();
            let first = turns[0].since(now.mono);
            prop_assert!(first >= params.ping_timeout && first < params.ping_timeout + params.ping_period);
            for pair in turns.windows(2) {
                prop_assert_eq!(pair[1].since(pair[0]), params.ping_period);
            }
            prop_assert_eq!(next_turn(&params, &id, enabled, enabled, now), turns[0]);
        }
    }
}
