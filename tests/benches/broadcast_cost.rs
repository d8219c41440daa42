//! Measures broadcasts of three sizes to 100 members: the time to reach all members, and the
//! traffic relative to the payload size. UDP, IP and QUIC headers are included; idle traffic is
//! not.
//!
//! Latency is fixed. With the default per-packet latency, QUIC would treat reordered packets as
//! lost and retransmit them.
//!
//! `cargo bench --bench broadcast_cost`

mod shipped;

use ifrit_node::{Broadcast, NodeEvent};
use ifrit_sim::{Setup, World, world::Latency};
use std::time::Duration;

const MEMBERS: usize = 100;
/// Number of broadcasts of each size.
const COUNT: u32 = 5;
/// Time allowed per broadcast. Exceeds one ping round, because broadcast tips are piggybacked on
/// pings.
const SPAN: Duration = Duration::from_secs(12);
const SIZES: [usize; 3] = [200, 1024, 64 * 1024];

fn sent(world: &World) -> u64 {
    (0..MEMBERS).map(|member| world.sent(member)).sum()
}

/// Returns the number of members that have received a broadcast since the last call.
fn receivers(world: &mut World) -> usize {
    let is_broadcast =
        |event: &NodeEvent| matches!(event, NodeEvent::Broadcast(Broadcast::Message { .. }));
    (0..MEMBERS).filter(|member| world.take_node_events(*member).iter().any(is_broadcast)).count()
}

/// Sends a broadcast from `author` and returns the time until all members have received it.
fn broadcast(world: &mut World, author: usize, body: &[u8]) -> Duration {
    let since = world.now();
    let id = world.with_node(author, |node, now| node.broadcast(now, body.to_vec().into()));
    id.expect("author is running");
    let mut received = 0;
    while received < MEMBERS - 1 {
        world.run_for(Duration::from_millis(1));
        received += receivers(world);
        assert!(world.now().since(since) < SPAN, "only {received} members received the broadcast");
    }
    world.now().since(since)
}

fn main() {
    let latency = Latency::Fixed(Duration::from_millis(1));
    let mut world = World::bootstrap(Setup { latency, ..shipped::setup(MEMBERS, 1).quic() });
    world.run_for(Duration::from_secs(1));
    world.converge_within(Duration::from_secs(60));
    // Members open their remaining links with their first pings, which must not count as idle
    // traffic.
    world.run_for(world.params().ping_interval() * 4);
    let before = sent(&world);
    world.run_for(SPAN * COUNT);
    let idle = sent(&world) - before;
    println!("{} members, {} rings", MEMBERS, world.params().rings);
    println!("idle: {} B/s per member", idle / MEMBERS as u64 / (SPAN * COUNT).as_secs());
    println!(
        "{:>8} {:>14} {:>14} {:>12} {:>8}",
        "bytes", "median, ms", "slowest, ms", "per member", "copies"
    );
    for size in SIZES {
        let (before, mut latencies) = (sent(&world), Vec::new());
        for n in 0..COUNT {
            latencies.push(broadcast(&mut world, n as usize * 3, &vec![7; size]));
            world.run_for(SPAN - latencies[n as usize]);
        }
        let extra = (sent(&world) - before).checked_sub(idle).expect("idle traffic is steady");
        let cost = extra / u64::from(COUNT) / (MEMBERS as u64 - 1);
        latencies.sort();
        let (median, slowest) = (
            latencies[latencies.len() / 2].as_millis(),
            latencies[latencies.len() - 1].as_millis(),
        );
        println!(
            "{size:>8} {median:>14} {slowest:>14} {cost:>12} {:>8.2}",
            cost as f64 / size as f64
        );
    }
}
