//! The cluster of the simulated benchmarks.

use ifrit_core::params::ClusterSpec;
use ifrit_sim::Setup;

/// Returns a setup with the defaults of `ifrit ca init`, which has more rings than the simulator's.
pub(crate) fn setup(members: usize, seed: u64) -> Setup {
    let (mut setup, mut spec) = (Setup::new(members, seed), ClusterSpec::default());
    spec.members = spec.members.max(setup.spec.members);
    setup.spec = spec;
    setup
}
