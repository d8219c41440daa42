//! Whole networks of real members, tested against the rules of the protocol with crashes, partitions and
//! Byzantine members.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on should say where")]

mod accused;
mod crash;
mod degraded;
mod join;
mod liars;
mod notes;
mod partition;
mod patience;
mod revoked;
mod rings;
mod succession;
mod traffic;
mod values;
mod wills;
mod withheld;

use ifrit_sim::{Setup, World};
use std::time::Duration;

/// Seconds.
fn s(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// A converged network with this many members and rings.
fn converged(members: usize, rings: u8, seed: u64) -> World {
    World::converged(Setup::new(members, seed).rings(rings))
}
