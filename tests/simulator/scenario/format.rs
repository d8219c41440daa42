//! Errors in scenario files include the file, line and key, and suggest a correction.

use ifrit_sim::scenario::{Scenario, ScenarioAction, Selector, Setting};

const HEAD: &str = "format = 1\nname = \"x\"\nmembers = 10\nuntil = \"60s\"\n";

/// Returns the error for a scenario that consists of the four-line header followed by `rest`.
fn parse_error(rest: &str) -> String {
    Scenario::parse("x.toml", &format!("{HEAD}{rest}"), None).unwrap_err().to_string()
}

#[test]
fn unknown_keys_are_rejected_with_suggestion() {
    assert_eq!(
        parse_error("sart = \"converged\""),
        "x.toml:5: sart: unknown key; did you mean `start`?"
    );
    assert_eq!(
        parse_error("[links]\nlos = 0.1"),
        "x.toml:6: links.los: unknown key; did you mean `loss`?"
    );
    assert_eq!(
        parse_error("[[at]]\nt = \"1s\"\ndo = { crahs = { count = 1 } }"),
        "x.toml:7: at[0].do.crahs: unknown key; did you mean `crash`?"
    );
    assert_eq!(
        parse_error("[[at]]\nt = \"1s\"\ndo = { crash = { everybody = true } }"),
        "x.toml:7: at[0].do.crash.everybody: unknown key; expected one of: count, fraction, ids, group"
    );
    assert_eq!(
        parse_error("[[at]]\nt = \"1s\"\n[at.do.pause]\nmembers = { count = 1 }\nfro = \"1s\""),
        "x.toml:9: at[0].do.pause.fro: unknown key; did you mean `for`?"
    );
    assert_eq!(
        parse_error("[links.latency]\nkind = \"fixed\"\nvalu = \"1ms\""),
        "x.toml:7: links.latency.valu: unknown key; did you mean `value`?"
    );
    assert_eq!(
        parse_error("seeds = { from = 1, cout = 2 }"),
        "x.toml:5: seeds.cout: unknown key; did you mean `count`?"
    );
    assert_eq!(
        parse_error("[expect]\nfalse_removal = 0"),
        "x.toml:6: expect.false_removal: unknown key; did you mean `false_removals`?"
    );
}

#[test]
fn single_brackets_are_rejected_with_suggestion() {
    assert_eq!(
        parse_error("[at]\nt = \"1s\"\ndo = { crash = { count = 1 } }"),
        "x.toml:5: at: must be a list; write `[[at]]` above each entry"
    );
}

#[test]
fn invalid_values_are_reported() {
    assert_eq!(
        parse_error("start = \"convergd\""),
        "x.toml:5: start: unknown value `convergd`; did you mean `converged`?"
    );
    assert_eq!(
        parse_error("[links]\nloss = 2"),
        "x.toml:6: links.loss: must be a number from 0 to 1, not 2"
    );
    assert_eq!(parse_error("cpu = { share = 0 }"), "x.toml:5: cpu.share: must be above 0");
    assert_eq!(
        parse_error("[[at]]\nt = 5\ndo = { heal = {} }"),
        "x.toml:6: at[0].t: invalid type: integer `5`, expected a duration in quotes, such as \"500ms\", \"5s\" or \"2m\""
    );
    assert_eq!(
        parse_error("[[at]]\nt = \"2m\"\ndo = { heal = {} }"),
        "x.toml:6: at[0].t: is after the scenario's end"
    );
    assert_eq!(
        parse_error("[[at]]\nt = \"5s\"\ndo = { crash = { count = 11 } }"),
        "x.toml:7: at[0].do.crash.count: 11 exceeds the maximum of 10"
    );
    assert_eq!(
        parse_error("[[at]]\nt = \"5s\"\ndo = { crash = { ids = [3, 12] } }"),
        "x.toml:7: at[0].do.crash.ids[1]: there is no member 12: members are numbered 0 to 9"
    );
    assert_eq!(
        parse_error("[[at]]\nt = \"5s\"\ndo = { crash = { count = 1 }, heal = {} }"),
        "x.toml:7: at[0].do: must have exactly one key"
    );
    assert_eq!(
        parse_error("[links]\nlatency = { kind = \"uniform\", min = \"5ms\", max = \"1ms\" }"),
        "x.toml:6: links.latency: min, mean and max must be in ascending order"
    );
    assert_eq!(
        parse_error("[cluster_params]\nrings = 4"),
        "x.toml:5: cluster_params: the number of rings must be odd and between 1 and 255"
    );
    assert_eq!(
        parse_error("[expect]\nviolations = [\"legal-mask\"]"),
        "x.toml:6: expect.violations[0]: unknown value `legal-mask`; did you mean `legal-masks`?"
    );
}

#[test]
fn values_of_wrong_shape_are_rejected() {
    assert_eq!(parse_error("seed = [1]"), "x.toml:5: seed: unknown key; did you mean `seeds`?");
    assert_eq!(parse_error("expect = [0, 1]"), "x.toml:5: expect: must not be a list");
    assert_eq!(parse_error("[[links]]\nloss = 0"), "x.toml:5: links: must not be a list");
    assert_eq!(parse_error("at = [[\"0s\"]]"), "x.toml:5: at[0]: must not be a list");
    assert_eq!(parse_error("start = { bootstrap = {} }"), "x.toml:5: start: must be a string");
    let error = parse_error("[links.latency]\nkind = \"fixed\"\nvalue = \"x\"");
    assert!(error.starts_with("x.toml:7: links.latency.value: "), "{error}");
}

#[test]
fn missing_keys_are_reported() {
    let missing = |text| Scenario::parse("x.toml", text, None).unwrap_err().to_string();
    assert_eq!(
        missing("format = 1\nname = \"x\"\nuntil = \"5s\""),
        "x.toml:1: members: is missing"
    );
    assert_eq!(parse_error("[[at]]\ndo = { heal = {} }"), "x.toml:6: at[0].t: is missing");
    assert_eq!(missing("format = 2"), "x.toml:1: format: this program reads format 1");
    assert_eq!(
        parse_error("[[adversary]]\nstrategy = \"false-acuser\"\nmembers = { count = 1 }"),
        "x.toml:6: adversary[0].strategy: unknown value `false-acuser`; did you mean `false-accuser`?"
    );
    assert_eq!(
        parse_error(
            "[[adversary]]\nstrategy = \"false-accuser\"\nmembers = { count = 1 }\nparams = { zeal = 3 }"
        )
        .split(';')
        .next(),
        Some("x.toml:8: adversary[0].params.zeal: unknown key")
    );
}

#[test]
fn toml_syntax_error_includes_line_number() {
    assert!(parse_error("x = [1,").starts_with("x.toml:5: "), "{}", parse_error("x = [1,"));
}

#[test]
fn every_scenario_round_trips_through_toml() {
    for file in ifrit_tests::scenarios() {
        let scenario = Scenario::read(&file, None).unwrap_or_else(|error| panic!("{error}"));
        let written = scenario.to_toml();
        let again = Scenario::parse(&scenario.file, &written, None);
        assert_eq!(again.unwrap_or_else(|error| panic!("{error}\n{written}")), scenario);
        let name = file.file_stem().unwrap().to_str().unwrap();
        assert!(scenario.name == name, "file {name} has mismatched name {}", scenario.name);
        let text = std::fs::read_to_string(&file).unwrap();
        assert!(text.starts_with("# "), "{name} should start with a comment");
    }
}

#[test]
fn members_flag_overrides_file() {
    let text = format!("{HEAD}[[at]]\nt = \"1s\"\ndo = {{ crash = {{ fraction = 0.5 }} }}");
    let scenario = Scenario::parse("x.toml", &text, Some(4)).unwrap();
    assert_eq!(scenario.members, 4);
    assert_eq!(scenario.cluster_spec().members, 1000, "the expected size is the CA's default");
    assert_eq!(scenario.at[0].action, ScenarioAction::Crash(Selector::Fraction(0.5)));
    let too_many = "[[at]]\nt = \"1s\"\ndo = { crash = { count = 5 } }";
    assert!(Scenario::parse("x.toml", &format!("{HEAD}{too_many}"), Some(4)).is_err());
}

#[test]
fn settings_replace_and_add_values() {
    let read = |settings: &[&str]| {
        let settings: Vec<_> = settings.iter().map(|text| text.parse().unwrap()).collect();
        Scenario::read_with("crash".as_ref(), &settings).map_err(|error| error.to_string())
    };

    let scenario = read(&["links.loss=0.1", "until=10m", "at.0.do.crash={ ids = [3] }"]).unwrap();
    assert_eq!((scenario.links.loss, scenario.until.as_secs()), (0.1, 600));
    assert_eq!(scenario.at[0].action, ScenarioAction::Crash(Selector::Ids(vec![3])));

    for (setting, reason) in [
        ("links.los=0.1", "unknown key; did you mean `loss`?"),
        ("links.loss=2", "must be a number from 0 to 1, not 2"),
        ("at[5].t=1s", "there is no entry 5: the list has 1, numbered from 0"),
        ("at.t=1s", "expected an index before `t`, as in at[0]"),
    ] {
        assert_eq!(read(&[setting]).unwrap_err(), format!("crash: --set {setting}: {reason}"));
    }
}

#[test]
fn lease_that_tolerates_no_clock_skew_is_rejected() {
    let error = parse_error("[cluster_params]\nlease = \"15s\"");
    assert!(error.ends_with("the lease must be at least 16 s"), "{error}");
}

#[test]
fn contradictory_input_is_reported_with_its_line() {
    for (action, error) in [
        (
            "partition = { groups = [{ ids = [0, 2] }, { ids = [1, 2] }] }",
            "partition.groups[1]: member 2 is also in at[0].do.partition.groups[0]",
        ),
        (
            "partition = { groups = [{ fraction = 0.6 }, { fraction = 0.6 }] }",
            "partition.groups[1]: brings the sum of the fractions above 1",
        ),
        ("cut = { between = [{ ids = [1] }, { ids = [1] }] }", "cut.between[1]: member 1 is also"),
        ("cut = { from = { ids = [1] }, to = { ids = [1] } }", "cut.to: is the same member"),
        ("cut = { members = { count = 1 }, to = { count = 1 } }", "cut: selects packets twice"),
        ("loss = { rate = 1.0, burst = \"1s\" }", "loss.burst: requires `gap`"),
        ("revoke = { members = { ids = [1] }, to = { ids = [1] } }", "revoke.to: member 1 is also"),
        (
            "cut = { between = [{ count = 1 }, { count = 1 }, { count = 1 }] }",
            "cut.between: must have two",
        ),
        (
            "certificate = { members = { count = 1 }, valid = '1s', age = '1h' }",
            "certificate.age: must be",
        ),
        ("crash = { ids = [] }", "crash.ids: must not be empty"),
    ] {
        let found = parse_error(&format!("[[at]]\nt = \"1s\"\ndo = {{ {action} }}"));
        assert!(found.starts_with(&format!("x.toml:7: at[0].do.{error}")), "{found}");
    }

    let adversary = "[[adversary]]\nstrategy = \"flooder\"\nmembers = { ids = [1] }\n";
    for (rest, error) in [
        (&adversary.repeat(2)[..], "10: adversary[1].members: member 1 is also in adversary[0]"),
        (
            "[[at]]\nt = \"1s\"\nevery = \"1s\"\nperiod = \"1s\"\ndo.heal = {}",
            "8: at[0].period: con",
        ),
        ("[expect]\nview_max = 0.5\nview_min = 1.0", "7: expect.view_min: exceeds `view_max`"),
    ] {
        let found = parse_error(rest);
        assert!(found.starts_with(&format!("x.toml:{error}")), "{found}");
    }
}

#[test]
fn alternatives_are_split_at_outer_commas() {
    let setting: Setting = r#"at.0.do=5s, { ids = [1, 2] },"a,b""#.parse().unwrap();
    let alternatives: Vec<_> = setting.alternatives().iter().map(Setting::to_string).collect();
    assert_eq!(alternatives, ["at[0].do=5s", "at[0].do={ ids = [1, 2] }", r#"at[0].do="a,b""#]);

    assert!(["members", "=1", "a..b=1"].iter().all(|text| text.parse::<Setting>().is_err()));
}
