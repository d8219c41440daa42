//! Tests of the protocol rules on clusters of real members, with crashes, partitions and Byzantine
//! members.

mod accusations;
mod accused;
mod audits;
mod congestion;
mod crash;
mod first_hand;
mod flapping;
mod gossip;
mod isolated;
mod join;
mod links;
mod messages;
mod notes;
mod partition;
mod patience;
mod readiness;
mod revoked;
mod rings;
mod slowdown;
mod succession;
mod traffic;
mod values;
mod wills;
mod withheld;

use ifrit_sim::{Setup, World};
use std::time::Duration;

fn s(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

/// Returns a world in which all members have joined and agree on the view.
fn converged(members: usize, rings: u8, seed: u64) -> World {
    World::converged(Setup::new(members, seed).rings(rings))
}

/// Like [`converged`] with 7 rings, but without audits, which would conceal a fault of the rings.
fn without_audits(members: usize, seed: u64) -> World {
    World::converged(Setup::new(members, seed).rings(7).without_audits())
}
