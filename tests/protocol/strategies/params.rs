//! The parameters of all strategies.

use ifrit_core::{MemberId, Mono};
use ifrit_sim::adversary::{STRATEGIES, StrategyInput};

fn input<'a>(params: &'a toml::Table, ids: &'a [MemberId]) -> StrategyInput<'a> {
    let colluders = &[0];
    StrategyInput { params, me: 0, ids, colluders, from: Mono::ORIGIN, seed: 7 }
}

#[test]
fn strategies_have_unique_names_and_valid_defaults() {
    let (none, ids) = (toml::Table::new(), [MemberId([1; 32]), MemberId([2; 32])]);
    for strategy in STRATEGIES {
        (strategy.make)(input(&none, &ids))
            .unwrap_or_else(|error| panic!("{}: {error}", strategy.name));
    }
    assert!(
        STRATEGIES.array_windows().all(|[a, b]| a.name < b.name),
        "names must be sorted and unique"
    );
}

#[test]
fn invalid_parameter_error_includes_key() {
    let ids = [MemberId([1; 32]), MemberId([2; 32])];
    for strategy in STRATEGIES {
        for (key, _, description) in strategy.params {
            let wrong: toml::Table =
                toml::from_str(&format!("{key} = [\"?\"]")).expect("valid TOML");
            let error = (strategy.make)(input(&wrong, &ids)).expect_err(strategy.name);
            assert!(error.contains(key) && !description.is_empty(), "{}: {error}", strategy.name);
        }
    }
}
