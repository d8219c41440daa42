//! Scale-outs, first starts, hubs and leaders. For more of them, run
//! `ifrit-sim sweep --generated --theme deployments --seeds 0..300`.

use ifrit_sim::{
    run,
    scenario::{Scenario, generated_name},
};
use ifrit_tests::sample;

#[test]
fn invariants_hold_in_generated_deployments() {
    for seed in sample(1, 0..24) {
        let name = generated_name(Some("deployments"), seed);
        let scenario = Scenario::read(name.as_ref(), None).unwrap();
        let outcome = run(&scenario, seed).unwrap();

        assert!(outcome.passed(), "{name}: {:#?}", outcome.violations);
    }
}
