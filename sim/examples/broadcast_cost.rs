//! Measures broadcasts of three sizes to 100 members: how soon all have one, and how many more bytes than the
//! bodies that takes. The headers of UDP, IP and QUIC count; the idle traffic does not.
//!
//! All packets take the same time. If each took its own, as by default, QUIC would take those that are
//! overtaken for lost, and send them again.
//!
//! `cargo run --release -p ifrit-sim --example broadcast_cost`

use ifrit_node::Broadcast;
use ifrit_node::NodeEvent;
use ifrit_sim::{Setup, World, world::Latency};
use std::time::Duration;

const MEMBERS: usize = 100;
/// How many broadcasts of each size.
const COUNT: u32 = 5;
/// The time for each: longer than a round of pings, with which members remind each other.
const SPAN: Duration = Duration::from_secs(12);
const SIZES: [usize; 3] = [200, 1024, 64 * 1024];

fn sent(world: &World) -> u64 {
    (0..MEMBERS).map(|member| world.sent(member)).sum()
}

/// How many members have received a broadcast since the last call.
fn told(world: &mut World) -> usize {
    let is_broadcast = |event: &NodeEvent| matches!(event, NodeEvent::Broadcast(Broadcast::Message { .. }));
    (0..MEMBERS).filter(|member| world.take_node_events(*member).iter().any(is_broadcast)).count()
}

/// Lets `author` send a broadcast, and returns the time until all have it.
fn broadcast(world: &mut World, author: usize, body: &[u8]) -> Duration {
    let since = world.now();
    let said = world.with_node(author, |node, now| node.broadcast(now, body));
    said.expect("it runs").expect("no more than the others take");
    let mut have = 0;
    while have < MEMBERS - 1 {
        world.run_for(Duration::from_millis(1));
        have += told(world);
        assert!(world.now().since(since) < SPAN, "only {have} members have it");
    }
    world.now().since(since)
}

fn main() {
    let latency = Latency::Fixed(Duration::from_millis(1));
    let mut world = World::bootstrap(Setup { latency, ..Setup::new(MEMBERS, 1).quic() });
    world.run_for(Duration::from_secs(1));
    world.converge_within(Duration::from_secs(60));
    world.run_for(Duration::from_secs(10));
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
        let (before, mut took) = (sent(&world), Vec::new());
        for n in 0..COUNT {
            took.push(broadcast(&mut world, n as usize * 3, &vec![7; size]));
            world.run_for(SPAN - took[n as usize]);
        }
        let cost = (sent(&world) - before).saturating_sub(idle) / u64::from(COUNT) / (MEMBERS as u64 - 1);
        took.sort();
        let (median, slowest) = (took[took.len() / 2].as_millis(), took[took.len() - 1].as_millis());
        println!("{size:>8} {median:>14} {slowest:>14} {cost:>12} {:>8.2}", cost as f64 / size as f64);
    }
}
