//! Named groups, faults of later members, limits of single hosts, and seed names.

use super::runs::{entries, outcome};
use ifrit_sim::{CallErrorKind, Excuse, Outcome, Scenario};

/// Members 0 to 3 start at once. Member 4 exists only if the timeline lets it join.
const GROUPS: &str = "groups = { old = { from = 0, count = 4 }, new = [4] }";
const JOIN: &str = "join = { count = 1 }";

fn run(keys: &str, timeline: &[(&str, &str)]) -> Outcome {
    let outcome = outcome(&format!("members = 4\nuntil = '80s'\n{keys}\n{}", entries(timeline)), 1);
    assert!(outcome.passed(), "{timeline:?}: {:?}", outcome.violations);
    outcome
}

#[test]
fn group_selects_its_members() {
    let named = run("groups.rack = [3, 1]", &[("1s", "crash = { group = 'rack' }")]);
    assert_eq!(named.digest, run("", &[("1s", "crash = { ids = [1, 3] }")]).digest);
}

#[test]
fn mistakes_are_reported_with_their_keys() {
    for (keys, action, error) in [
        ("", "crash = { group = 'a' }", "8: at[0].do.crash.group: unknown group `a`; define it"),
        ("groups.east = [0]", "crash = { group = 'est' }", "did you mean `east`?"),
        ("groups.east = [0]", "crash = { grup = 'east' }", "did you mean `group`?"),
        ("groups.east = [0]", "crash = 'east'", "such as { group = \"east\" }"),
        ("groups.east = [9]", "crash = { group = 'east' }", "5: groups.east: there is no member 9"),
        ("groups.east = []", JOIN, "5: groups.east: must not be empty"),
        (
            "groups.east = [0]",
            "join = { count = 1, through = ['east'] }",
            "through[0]: is a DNS name",
        ),
        ("", "dns-outage = {}", "has no effect"),
        ("cpu.cores = 2", "cpu = { share = 0.1 }", "cannot be combined"),
        ("", "cpu = { share = 0.0 }", "share: must be above 0"),
        ("", "bandwidth = { rate = 0 }", "rate: must be above 0"),
        ("site = [{ members.count = 2 }]", JOIN, "site[0].members: requires `ids` or `group`"),
        ("site = [{ members.ids = [0] }]", JOIN, "site[0]: requires `uplink` or `downlink`"),
        (
            "site = [{ members.ids = [0], uplink = { rate = 0, queue = '1s' } }]",
            JOIN,
            "site[0].uplink.rate: must be above 0",
        ),
        ("stack = 'everything'", JOIN, "expected one of: core, client"),
    ] {
        let head = "format = 1\nname = 'x'\nmembers = 4\nuntil = '9s'";
        let text = format!("{head}\n{keys}\n{}", entries(&[("1s", action)]));
        let found = Scenario::parse("x.toml", &text, None).unwrap_err().to_string();
        assert!(found.contains(error), "{found}");
    }
}

#[test]
fn member_joins_only_once_an_earlier_fault_of_its_host_has_ended() {
    for fault in [
        "cut = { between = [{ group = 'old' }, { group = 'new' }], for = '19s' }",
        "partition = { groups = [{ group = 'new' }], for = '19s' }",
        "loss = { members = { group = 'new' }, rate = 1.0, for = '19s' }",
        "bandwidth = { members = { group = 'new' }, rate = 1, for = '19s' }",
    ] {
        let converged = run(GROUPS, &[("1s", fault), ("2s", JOIN)]).converged_at_s.unwrap();
        assert!(converged > 20.0 && converged <= 30.0, "{fault}: {converged}");
    }
}

#[test]
fn shared_cores_slow_down_a_start() {
    let converged_at = |keys| {
        let outcome =
            outcome(&format!("members = 24\nuntil = '3s'\nstart = 'bootstrap'\n{keys}"), 1);
        outcome.converged_at_s.expect("the views converge")
    };
    assert!(converged_at("cpu.cores = 1") > converged_at(""));
}

#[test]
fn limit_affects_only_its_member_and_ends_each_time() {
    for (limit, excuse) in [
        ("cpu = { members = { ids = [3] }, share = 0.00001, for = '15s' }", Excuse::Overload),
        ("bandwidth = { members = { ids = [3] }, rate = 1, for = '15s' }", Excuse::Bandwidth),
    ] {
        for stack in ["core", "client"] {
            let outcome = run(&format!("stack = '{stack}'"), &[("5s", limit), ("40s", limit)]);
            assert_eq!(
                Vec::from_iter(outcome.excused_removals.keys()),
                [&excuse],
                "{stack}: {limit}"
            );

            let transitions = outcome.transitions;
            assert_eq!(
                (transitions.healthy, transitions.disturbed_max),
                (0, 4),
                "{stack}: {limit}"
            );
            assert_eq!(outcome.view.min, 4, "{stack}: {limit}");
        }
    }
}

#[test]
fn seed_name_leads_to_any_running_member_once_lookups_work() {
    let keys = format!("stack = 'client'\n{GROUPS}");
    let crash = ("1s", "crash = { ids = [0, 1] }");
    let join = ("10s", "join = { count = 1, through = ['old'] }");
    let converged = |outage| run(&keys, &[crash, ("5s", outage), join]).converged_at_s;

    assert!(converged("dns-outage = { members = { ids = [2] } }").unwrap() < 20.0);
    assert!((40.0..50.0).contains(&converged("dns-outage = { for = '35s' }").unwrap()));
    assert_eq!(converged("dns-outage = { members = { group = 'new' } }"), None);
}

#[test]
fn load_runs_whenever_its_sender_does() {
    let load = "load = { members = { group = 'new' }, interval = '1s', for = '59s' }";
    let timeline = [
        ("1s", load),
        ("10s", JOIN),
        ("20s", "crash = { group = 'new' }"),
        ("50s", "restart = { group = 'new' }"),
    ];
    let calls = run(&format!("stack = 'client'\n{GROUPS}"), &timeline).calls;
    assert_eq!((calls.made, calls.succeeded), (20, 20));
}

#[test]
fn calls_of_a_sender_that_cannot_join_count_as_failed() {
    let timeline = [
        ("1s", "dns-outage = { for = '34s' }"),
        (
            "1s",
            "load = { members = { group = 'new' }, interval = '1s', timeout = '5s', for = '59s' }",
        ),
        ("2s", "join = { count = 1, through = ['old'] }"),
    ];
    let calls = run(&format!("stack = 'client'\n{GROUPS}"), &timeline).calls;
    assert!(calls.errors[&CallErrorKind::Unreachable] >= 6 && calls.succeeded > 10, "{calls:?}");
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn calls_of_a_sender_that_cannot_enrol_count_as_failed() {
    let timeline = [
        ("1s", "ca = 'stop'"),
        (
            "1s",
            "load = { members = { group = 'new' }, interval = '1s', timeout = '5s', for = '59s' }",
        ),
        ("2s", JOIN),
        ("35s", "ca = 'start'"),
    ];
    let calls = run(&format!("stack = 'client'\nca = {{}}\n{GROUPS}"), &timeline).calls;
    assert!(calls.errors[&CallErrorKind::Unreachable] >= 6 && calls.succeeded > 0, "{calls:?}");
}

#[test]
fn messages_of_a_sender_that_leaves_all_have_an_outcome() {
    let timeline = [
        ("1s", "bandwidth = { members = { ids = [0] }, rate = 100000 }"),
        (
            "1s",
            "send = { members = { ids = [0] }, to = { ids = [1] }, bytes = 60000, count = 100 }",
        ),
        ("2s", "leave = { ids = [0] }"),
    ];
    for stack in ["core", "client"] {
        let text = format!("members = 4\nuntil = '30s'\nstack = '{stack}'\n{}", entries(&timeline));
        let messages = outcome(&text, 1).messages;
        assert!(messages.errors.contains_key(&CallErrorKind::Stopped), "{stack}: {messages:?}");
        assert_eq!(messages.unfinished, 0, "{stack}: {messages:?}");
    }
}
