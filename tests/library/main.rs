//! What applications see of `Client` and `Node`, in virtual time.

mod app;
mod broadcast;
mod calls;
mod congestion;
mod current;
mod diagnosis;
mod draining;
mod gossip;
mod joins;
mod load;
mod lookups;
mod overload;
mod paths;
mod permits;
mod promises;
mod restarts;
mod roles;
mod stalls;
mod transport;
mod values;

/// Creates a simulation for applications that reorders packets, which exposes more races.
fn simulation(seed: u64) -> ifrit_sim::app::Simulation {
    let mut net = ifrit_sim::app::Simulation::new(seed);
    net.set_reordering(true);
    net
}
