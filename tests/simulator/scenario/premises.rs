//! A result says which invariants it has not checked, and why.

use super::runs::outcome;
use ifrit_sim::Outcome;

fn with_restart(more: &str) -> Outcome {
    let restart = "[[at]]\nt = '2s'\ndo = { crash = { ids = [3] } }\n[[at]]\nt = '8s'\ndo = { restart = { ids = [3] } }";
    let outcome =
        outcome(&format!("members = 4\nstack = 'client'\nuntil = '85s'\n{more}\n{restart}"), 1);
    assert!(outcome.passed(), "{more}: {:?}", outcome.violations);
    outcome
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn ca_or_idle_link_switches_nothing_off() {
    let plain = with_restart("").unchecked;
    let site =
        "[[site]]\nmembers = { ids = [0, 1] }\nuplink = { rate = 125_000_000, queue = '10s' }";
    let backup = "[[at]]\nt = '1s'\ndo = { ca = 'backup' }";

    for more in [site.to_owned(), format!("[ca]\nroles = ['web']\n{site}\n{backup}")] {
        let mut unchecked = with_restart(&more).unchecked;
        unchecked.retain(|it| it.invariant != "stays-revoked");
        assert_eq!(unchecked, plain, "{more}");
    }
}

#[test]
fn fault_that_switches_an_invariant_off_is_named() {
    let reason = |outcome: &Outcome, name: &str| {
        let found = outcome.unchecked.iter().find(|it| it.invariant == name);
        found.map(|it| (it.reason.clone(), it.is_partial))
    };

    let lossy = outcome("members = 4\nuntil = '20s'\n[links]\nloss = 0.25", 1);
    for name in ["false-removal", "spread", "recovery"] {
        assert_eq!(reason(&lossy, name), Some(("`links.loss` at 0–20 s".into(), false)));
        assert!(lossy.not_exercised.iter().any(|it| it == name));
    }

    let rotated =
        with_restart("[ca]\n[[at]]\nt = '12s'\ndo = { ca = { rotate = { overlap = '24h' } } }");
    assert_eq!(reason(&rotated, "epochs"), Some(("`ca.rotate` at 12 s".into(), true)));
    assert_eq!(reason(&rotated, "bounds"), None);
}
