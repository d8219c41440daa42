//! The library's promise of isolation, which the invariant `isolation` checks in generated scenarios. For more of
//! them, run `ifrit-sim sweep --generated --theme load --seeds 0..300`.

use ifrit_sim::{
    Options, run,
    scenario::{Scenario, generated_name},
};

#[test]
fn calls_are_isolated_under_generated_load() {
    for seed in 0..4 {
        let name = generated_name(Some("load"), seed);
        let scenario = Scenario::read(name.as_ref(), None).unwrap();
        let outcome = run(&scenario, seed, Options::default()).unwrap();

        assert!(!outcome.not_exercised.contains(&"isolation".to_owned()), "{name}");
        assert!(outcome.passed(), "{name}: {:#?}", outcome.violations);
    }
}
