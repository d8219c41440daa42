//! No valid scenario panics, however extreme its values are.

use ifrit_sim::{run, scenario::Scenario};
use ifrit_tests::repeatable;
use proptest::{prelude::*, sample::select};

/// Replaces each placeholder in `template` with one of its extreme values.
fn fill(template: &str, choices: &[usize]) -> String {
    let placeholders: [(&str, &[&str]); 9] = [
        ("EVERY", &["\"0s\"", "\"100ms\"", "\"5000000h\""]),
        ("TIME", &["\"0s\"", "\"1ms\"", "\"1s\"", "\"2999ms\"", "\"3s\""]),
        ("SPAN", &["\"0s\"", "\"1ms\"", "\"1s\"", "\"10m\"", "\"87600h\"", "\"5000000h\""]),
        ("RATE", &["0.0", "0.5", "0.9", "1.0"]),
        ("SHARE", &["1e-300", "0.0001", "1.0"]),
        ("BYTES", &["0", "1", "4000", "65536"]),
        ("COUNT", &["1", "2", "40"]),
        ("BOOL", &["true", "false"]),
        (
            "WHO",
            &[
                "{ count = 1 }",
                "{ fraction = 1.0 }",
                "{ fraction = 0.5 }",
                "{ ids = [0] }",
                "{ ids = [0, 1] }",
                "{ group = \"first\" }",
            ],
        ),
    ];
    let (mut text, mut choices) = (template.to_owned(), choices.iter().cycle());
    for (name, values) in placeholders {
        while text.contains(name) {
            text = text.replacen(name, values[choices.next().unwrap() % values.len()], 1);
        }
    }
    text
}

const SETTINGS: &[&str] = &[
    "start = \"bootstrap\"",
    "preset = \"wan\"",
    "stack = \"node\"",
    "stack = \"client\"",
    "cpu = { share = 0.0001 }",
    "links.latency = { kind = \"fixed\", value = SPAN }",
    "contacts = [\"first\"]",
    "links.loss = RATE",
    "links.duplicate = RATE",
    "links.reorder = RATE",
    "links.bandwidth = COUNT",
    "site = [{ members.ids = [0, 1], uplink = { rate = COUNT, queue = SPAN } }]",
    "links.receive_buffer = COUNT",
    "cluster_params.rings = 1",
    "cluster_params.members = COUNT",
    "cluster_params.patience = SPAN",
    "cluster_params.lease = SPAN",
    "expect.detected_by_all = SPAN",
    "expect.converged_within = SPAN",
    "expect.view_min = RATE",
];

const ACTIONS: &[&str] = &[
    "crash = WHO",
    "kill = WHO",
    "stop = WHO",
    "move = WHO",
    "erase = WHO",
    "sever = WHO",
    "greet = WHO",
    "restart = WHO",
    "leave = WHO",
    "join = { count = COUNT }",
    "pause = { members = WHO, for = SPAN }",
    "latency = { members = WHO, add = SPAN, for = SPAN }",
    "loss = { rate = RATE }",
    "skew = { members = WHO, by = SPAN }",
    "skew = { members = WHO, by = \"-87600h\" }",
    "partition = { groups = [WHO], oneway = BOOL, for = SPAN }",
    "loss = { members = WHO, rate = RATE, burst = SPAN, gap = SPAN }",
    "latency = { from = WHO, add = SPAN }",
    "cut = { between = [WHO, WHO], for = SPAN }",
    "churn = { uptime = SPAN, downtime = SPAN }",
    "cpu = { members = WHO, share = SHARE, for = SPAN }",
    "bandwidth = { members = WHO, rate = COUNT, for = SPAN }",
    "dns-outage = { members = WHO, for = SPAN }",
    "load = { members = WHO, bytes = BYTES, timeout = SPAN, for = SPAN }",
    "heal = {}",
    "certificate = { members = WHO, valid = SPAN }",
    "revoke = { members = WHO }",
    "rotate = WHO",
    "publish = { members = WHO, bytes = BYTES }",
    "send = { members = WHO, to = WHO, bytes = BYTES, count = COUNT }",
];

/// Returns a table for the strategy, with a placeholder for its interval if it has one.
fn adversary(strategy: &ifrit_sim::adversary::Strategy) -> String {
    let has_interval = strategy.params.iter().any(|(key, ..)| *key == "every");
    let params = if has_interval { "every = EVERY" } else { "" };
    format!("[[adversary]]\nstrategy = {:?}\nmembers = WHO\nparams = {{ {params} }}", strategy.name)
}

fn scenario() -> impl Strategy<Value = String> {
    let strategies: Vec<_> = ifrit_sim::adversary::STRATEGIES.iter().map(adversary).collect();
    let parts = (
        select(&[1, 2, 3, 7][..]),
        prop::sample::subsequence(SETTINGS, 0..4),
        prop::collection::vec(select(ACTIONS), 0..4),
        prop::option::weighted(0.3, select(strategies)),
        prop::collection::vec(0..60usize, 24),
    );
    parts.prop_map(|(members, settings, actions, strategy, choices)| {
        let mut text = format!("format = 1\nname = \"x\"\nmembers = {members}\nuntil = \"3s\"\n");
        text += "groups.first = [0]\nlinks.ordered = BOOL\n";
        text.extend(settings.iter().map(|setting| format!("{setting}\n")));
        text.extend(
            actions.iter().map(|action| format!("[[at]]\nt = TIME\ndo = {{ {action} }}\n")),
        );
        text.extend(strategy);
        fill(&text, &choices)
    })
}

proptest! {
    #![proptest_config(ProptestConfig { max_global_rejects: u32::MAX, ..repeatable(300) })]

    #[test]
    #[ignore = "slow; run by .ci/run"]
    fn valid_scenario_never_panics(text in scenario(), seed in 0..100u64) {
        let scenario = Scenario::parse("x.toml", &text, None);
        prop_assume!(scenario.is_ok());
        // A run may fail its checks, or be refused with an explanation.
        _ = run(&scenario.unwrap(), seed);
    }
}

#[test]
fn member_that_fails_to_start_in_a_bootstrap_is_not_an_observer() {
    let text = r#"
        format = 1
        name = "x"
        members = 2
        until = "3s"
        start = "bootstrap"

        [[at]]
        t = "0s"
        do = { skew = { members = { ids = [1] }, by = "-87600h" } }

        [[at]]
        t = "0s"
        do = { crash = { ids = [0] } }
    "#;
    let outcome = run(&Scenario::parse("x.toml", text, None).unwrap(), 1).unwrap();
    assert!(outcome.passed(), "{:#?}", outcome.violations);
}
