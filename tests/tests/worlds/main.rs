//! Tests of the simulator and of the simulated protocol. They form a single binary, so that they
//! are linked once and run in parallel.

mod app;
mod broadcast;
mod conditions;
mod current;
mod deployments;
mod diagnosis;
mod draining;
mod enumeration;
mod full;
mod gossip;
mod hostile;
mod load;
mod overload;
mod promises;
mod replay;
mod report;
mod restarts;
mod rules;
mod scenario;
mod strategies;
mod world;

/// Creates a network for applications that reorders packets, which exposes more races.
fn network(seed: u64) -> ifrit_sim::app::Network {
    let mut net = ifrit_sim::app::Network::new(seed);
    net.set_reordering(true);
    net
}
