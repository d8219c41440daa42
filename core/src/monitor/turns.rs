//! Ping scheduling across the monitors of a member (R1).
//!
//! The monitors of a member take turns based on the wall clock. A cycle has one turn, lasting one
//! ping period, for each of the member's enabled rings, and the monitor on that ring pings during
//! its turn. Each member is thus pinged once per period, rather than by all its monitors at once
//! and then not at all for most of a cycle. Clock skew only makes the pings less evenly spaced:
//! regardless of the clock, a monitor never waits longer than one cycle plus the max round-trip
//! time, and nothing else depends on the turns.

use crate::{MemberId, Mono, Now, params::Params, records::mask::Mask};
use core::time::Duration;

/// Number of points within a period at which turns can start. Members in the same process then ping
/// together, which saves a third of the CPU time, because CPU caches are cold after every sleep.
const PHASES: u64 = 4;

/// Returns the time of this member's next turn to ping `id`, which it monitors on `rings`.
pub(super) fn next_turn(
    params: &Params,
    id: &MemberId,
    rings: Mask,
    enabled: Mask,
    now: Now,
) -> Mono {
    let period = params.ping_period.as_millis() as u64;
    let cycle = period * u64::from(enabled.count().max(1));

    // Ids are random, so the cycles of different members start at different times.
    let phase = u64::from_le_bytes([id.0[0], id.0[1], id.0[2], id.0[3], 0, 0, 0, 0]);
    let cycle_start = phase * period / PHASES;

    // Leave enough time for each ping to complete or time out before the next turn.
    let pause = params.max_round_trip.as_millis() as u64;
    let earliest = now.wall.0.wrapping_add(pause);

    let wait_for_turn = |ring: u8| {
        let turn = enabled.rings().take_while(|other| *other < ring).count() as u64;
        (cycle_start + turn * period + cycle - earliest % cycle) % cycle
    };
    let wait = rings.rings().map(wait_for_turn).min().unwrap_or(cycle);
    now.mono + Duration::from_millis(pause + wait)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ClusterId, Wall,
        params::{ClusterParams, ClusterSpec},
    };
    use alloc::vec::Vec;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn r1_monitors_take_turns(id in any::<[u8; 32]>(), wall in 0..1u64 << 50, off in 0..12u8) {
            let spec = ClusterSpec { rings: Some(23), ..ClusterSpec::default() };
            let cluster = ClusterParams::new(ClusterId([0; 32]), &spec).expect("valid cluster parameters");
            let params = Params::derive(&cluster);
            let id = MemberId(id);

            let mut enabled = Mask::all(23);
            for ring in 0..off { enabled.disable(ring * 2); }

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
            prop_assert!(first >= params.max_round_trip && first < params.max_round_trip + params.ping_period);
            for [a, b] in turns.array_windows() {
                prop_assert_eq!(b.since(*a), params.ping_period);
            }
            prop_assert_eq!(next_turn(&params, &id, enabled, enabled, now), turns[0]);
        }
    }
}
