//! Random scenario generation. Each seed yields a valid file with 3 to 60 members, disturbances and
//! adversaries.
//!
//! Any change here can change the scenario of every seed. To keep one, save it as a file.

mod themes;

use crate::{
    adversary::STRATEGIES,
    rng,
    scenario::{GENERATED, Scenario, ScenarioAction},
};
use core::time::Duration;
use ifrit_core::params::Params;
use std::fmt::Write as _;

/// Returns the pseudo file name of a generated scenario: `generated:SEED` or
/// `generated:THEME:SEED`.
pub fn generated_name(theme: Option<&str>, seed: u64) -> String {
    match theme {
        Some(theme) => format!("{GENERATED}{theme}:{seed}"),
        None => format!("{GENERATED}{seed}"),
    }
}

/// Returns the names of the themes that a generated scenario can be asked to follow.
pub fn theme_names() -> impl Iterator<Item = &'static str> {
    themes::THEMES.iter().map(|(name, _)| *name)
}

/// Generates the scenario with a pseudo file name. Returns `None` for any other name.
pub(super) fn by_name(name: &str) -> Option<Result<String, String>> {
    let rest = name.strip_prefix(GENERATED)?;
    let Some((theme, seed)) = rest.split_once(':') else {
        return Some(Ok(generate(rest.parse().ok()?)));
    };

    let seed = seed.parse().ok()?;
    Some(match themes::THEMES.iter().find(|(name, _)| *name == theme) {
        Some((_, theme)) => Ok(with_expectations(unordered(&themes::scenario(seed, Some(*theme))))),
        None => Err(format!(
            "unknown theme `{theme}`; expected one of: {}",
            Vec::from_iter(theme_names()).join(", ")
        )),
    })
}

/// Generates the text of the scenario for `seed`.
///
/// Half of the seeds mix all kinds of faults in a small cluster. The other half follow a theme,
/// which combines conditions that independent sampling would rarely produce together. `features.rs`
/// classifies the resulting scenarios. A quarter run without audits, because audits would conceal
/// faults of the rings.
///
/// Generated scenarios stay within the protocol's guarantees. They have no expectations about
/// removals if packets may take longer than the gossip time. Only sparse worlds have more Byzantine
/// members than the rings tolerate, and accuracy does not depend on that bound. Every run must
/// therefore pass, and a failing seed indicates a bug in the protocol, the simulator or a check.
pub fn generate(seed: u64) -> String {
    let text = if seed.is_multiple_of(2) { mixed(seed) } else { themes::scenario(seed, None) };
    let text = if seed % 8 >= 6 {
        text.replacen("[cluster_params]\n", "[cluster_params]\naudits = false\n", 1)
    } else {
        text
    };

    with_expectations(unordered(&text))
}

/// Lets packets overtake each other, which exposes more races.
fn unordered(text: &str) -> String {
    const TABLE: &str = "\n[links]\nordered = false\n";
    if text.contains("\n[links]\n") {
        text.replacen("\n[links]\n", TABLE, 1)
    } else {
        text.replacen("\n[", &format!("{TABLE}\n["), 1)
    }
}

/// Appends what the guarantees promise. Any `[expect]` table must be the last.
fn with_expectations(mut text: String) -> String {
    let scenario = Scenario::parse("generated", &text, None).expect("generated scenario is valid");
    if !text.contains("[expect]") {
        text += "\n[expect]\n";
    }

    if meets_gossip_time(&scenario) {
        text += "false_removals = 0\n";
    }

    if scenario.cluster_params.rings.is_some_and(|rings| rings <= 3)
        && !scenario.adversary.is_empty()
    {
        // A crashed member may have no correct monitor. `crash-detected` applies if it has one.
        text += "violations_allowed = [\"undetected\"]\n";
    }
    text
}

fn mixed(seed: u64) -> String {
    let mut rng = ScenarioRng(rng::mix(seed ^ 0x6966_7269_7400));
    let members = 3 + rng.below(10);
    let rings = rng.pick(&[5, 7, 11, 23]);
    let start = rng.pick(&["converged", "converged", "bootstrap"]);
    let preset = rng.pick(&["lan", "lan", "local"]);
    // A few runs outlast the timers of ten minutes.
    let is_long = rng.below(32) == 0;
    let until = if is_long { 700 } else { 80 };
    let mut text = format!(
        "format = 1\nname = \"generated-{seed}\"\nmembers = {members}\nseeds = [{seed}]\nuntil = \"{until}s\"\n\
         start = \"{start}\"\npreset = \"{preset}\"\n\n[cluster_params]\nmembers = {members}\nrings = {rings}\nepsilon = 0.001\n",
    );

    links(&mut rng, &mut text);
    let adversary_budget = add_adversaries(&mut rng, &mut text, members, rings);

    let entries = rng.below(5);
    let mut gone = 0;
    for _ in 0..entries {
        entry(&mut rng, &mut text, members, &mut gone);
    }

    // Reserve enough members for the maximum number of Byzantine members, plus one.
    let mut free = members.saturating_sub(gone + max_byzantine(members, rings) + 1);

    let budget = add_extras(&mut rng, &mut text, adversary_budget);
    let budget = add_blind_spots(&mut rng, &mut text, members, rings, budget, &mut free);
    add_pauses(&mut rng, &mut text);
    add_rare_cases(&mut rng, &mut text, budget, free);
    if is_long && rng.below(2) == 0 {
        // The rebuttals after this partition re-enable the rings that are due (R4).
        entry_at(&mut text, 680, "{ partition = { groups = [{ count = 1 }], for = \"5s\" } }");
    }
    text
}

/// Returns `true` if messages arrive within the gossip time even when all added latencies apply
/// simultaneously.
fn meets_gossip_time(scenario: &Scenario) -> bool {
    let added = scenario.at.iter().map(|at| match at.action {
        ScenarioAction::Latency { add, .. } => add,
        _ => Duration::ZERO,
    });

    let gossip_time =
        Params::derive(&scenario.cluster().expect("scenario was validated")).gossip_time;
    scenario.links.latency.plus(added.sum()).delivers_within(gossip_time, scenario.links.loss)
}

fn links(rng: &mut ScenarioRng, text: &mut String) {
    let latency = rng.pick(&[
        "{ kind = \"uniform\", min = \"0.5ms\", max = \"5ms\" }",
        "{ kind = \"uniform\", min = \"1ms\", max = \"20ms\" }",
        "{ kind = \"exp\", min = \"0.2ms\", mean = \"3ms\", max = \"40ms\" }",
        "{ kind = \"fixed\", value = \"2ms\" }",
    ]);
    let loss = rng.pick(&["0.0", "0.0", "0.0", "0.02", "0.1", "0.2"]);
    let reorder = rng.pick(&["0.0", "0.0", "0.1"]);

    line(text, format_args!("\n[links]\nlatency = {latency}\nloss = {loss}\nreorder = {reorder}"));
}

/// Adds adversaries, at most as many as members can counter with rebuttals alone. Returns the
/// remaining adversary budget.
fn add_adversaries(rng: &mut ScenarioRng, text: &mut String, members: u64, rings: u64) -> u64 {
    let budget = max_byzantine(members, rings);
    let count = rng.below(budget + 2).min(budget);
    let strategies: Vec<_> = STRATEGIES.iter().map(|strategy| strategy.name).collect();

    for _ in 0..count {
        let strategy = rng.pick(&strategies);
        let from = rng.below(20);
        add_adversary(text, strategy, from);
        if rng.below(2) == 0 {
            line(text, format_args!("until = \"{}s\"", from + 5 + rng.below(30)));
        }
    }

    budget - count
}

fn max_byzantine(members: u64, rings: u64) -> u64 {
    if rings < 11 || members < 7 { 0 } else { members / 7 }
}

/// Adds an extra event to one in four scenarios: a new certificate, a new root, or a clock jump
/// within the maximum clock skew. If the budget allows, also adds a `late-answerer` adversary to
/// half of the scenarios. Returns the remaining adversary budget.
fn add_extras(rng: &mut ScenarioRng, text: &mut String, adversary_budget: u64) -> u64 {
    let at = 1 + rng.below(30);
    match rng.below(12) {
        0 => entry_at(text, at, "{ certificate = { members = { count = 1 }, valid = \"24h\" } }"),
        1 => {
            let by = rng.pick(&["-400s", "400s"]);
            entry_at(
                text,
                at,
                &format!("{{ skew = {{ members = {{ count = 1 }}, by = \"{by}\" }} }}"),
            );
        }
        2 => entry_at(text, at, "{ rotate = { count = 1 } }"),
        _ => {}
    }

    if adversary_budget == 0 || rng.below(2) > 0 {
        return adversary_budget;
    }
    add_adversary(text, "late-answerer", at);
    adversary_budget - 1
}

/// Adds cases that random sampling rarely reaches. If enough members are still unused (`free`), one
/// in ten scenarios gets a clock so far ahead that all notes appear expired, one in ten gets a
/// revocation, and one in five bootstrap scenarios gets an early seed crash. Any remaining
/// adversary budget goes to one of a few selected strategies.
fn add_rare_cases(rng: &mut ScenarioRng, text: &mut String, adversary_budget: u64, free: u64) {
    let at = 1 + rng.below(30);
    match rng.below(10) {
        0 if free > 2 => {
            entry_at(text, at, "{ skew = { members = { count = 1 }, by = \"90000s\" } }")
        }
        1 if free > 3 => entry_at(text, at, "{ revoke = { members = { count = 1 } } }"),
        2 | 3 if free > 2 && text.contains("bootstrap") => {
            line(
                text,
                format_args!(
                    "\n[[at]]\nt = \"300ms\"\noptional = true\ndo = {{ crash = {{ ids = [0] }} }}"
                ),
            );
        }
        _ => {}
    }

    if adversary_budget > 0 {
        let strategy = rng.pick(&[
            "chain-accuser",
            "chain-accuser",
            "heal-drainer",
            "outcast",
            "sybil",
            "sybil",
        ]);
        add_adversary(text, strategy, at);
    }
}

/// Gives half of the scenarios a custom patience, and members that pause for exactly that long.
fn add_pauses(rng: &mut ScenarioRng, text: &mut String) {
    if rng.below(2) == 0 {
        return;
    }

    let patience = rng.pick(&["500ms", "1s", "2s", "10s"]);
    let cluster = "[cluster_params]\n";
    *text = text.replacen(cluster, &format!("{cluster}patience = \"{patience}\"\n"), 1);

    for _ in 0..=rng.below(3) {
        let at = 1 + rng.below(40);
        entry_at(
            text,
            at,
            &format!("{{ pause = {{ members = {{ fraction = 0.1 }}, for = \"{patience}\" }} }}"),
        );
    }
}

/// Adds a case that earlier checks missed to up to half of the scenarios: slightly skewed clocks,
/// Byzantine newcomers and contacts, or consecutive Byzantine members. Takes the members that it
/// uses from `free`, and returns the remaining adversary budget.
fn add_blind_spots(
    rng: &mut ScenarioRng,
    text: &mut String,
    members: u64,
    rings: u64,
    adversary_budget: u64,
    free: &mut u64,
) -> u64 {
    let at = 1 + rng.below(20);
    match rng.below(10) {
        0 | 1 if *free * 3 >= members => {
            *free -= members.div_ceil(3);
            let by = rng.pick(&["-20s", "3s", "280s"]);
            entry_at(
                text,
                at,
                &format!("{{ skew = {{ members = {{ fraction = 0.3 }}, by = \"{by}\" }} }}"),
            );
        }
        2 => entry_at(text, at, "{ join = { count = 2, contacts = \"all\" } }"),
        3 if adversary_budget > 0 => {
            let strategy = rng.pick(&["fresh-face", "freezer", "false-accuser", "false-contact"]);
            let who = format_args!("strategy = \"{strategy}\"\nmembers = {{ ids = [{members}] }}");
            line(text, format_args!("\n[[adversary]]\n{who}"));
            entry_at(text, at, "{ join = { count = 1 } }");
            return adversary_budget - 1;
        }
        5 if rings == 23 && members > 9 && adversary_budget > 0 => {
            let who = format_args!(
                "strategy = \"two-faced\"\nmembers = {{ count = 2 }}\nfrom = \"{at}s\""
            );
            line(text, format_args!("\n[[adversary]]\n{who}"));
            return 0;
        }
        _ => {}
    }
    adversary_budget
}

fn add_adversary(text: &mut String, strategy: &str, from: u64) {
    let who =
        format_args!("strategy = \"{strategy}\"\nmembers = {{ count = 1 }}\nfrom = \"{from}s\"");
    line(text, format_args!("\n[[adversary]]\n{who}"));
}

/// Adds a timeline entry. `gone` counts the members that have crashed or left. At least two members
/// remain.
fn entry(rng: &mut ScenarioRng, text: &mut String, members: u64, gone: &mut u64) {
    let spare = members.saturating_sub(*gone + 4);
    let at = 1 + rng.below(30);
    let span = 1 + rng.below(12);

    let action = match rng.below(10) {
        0 | 1 if spare > 0 => {
            let count = 1 + rng.below(spare);
            *gone += count;

            let restart_at = at + 1 + rng.below(15);
            if rng.below(2) == 0 {
                let restarts = 1 + rng.below(count);
                entry_at(text, restart_at, &format!("{{ restart = {{ count = {restarts} }} }}"));
            }

            let verb = rng.pick(&["crash", "crash", "crash", "kill"]);
            format!("{{ {verb} = {{ count = {count} }} }}")
        }
        2 if spare > 0 => {
            *gone += 1;
            "{ leave = { count = 1 } }".into()
        }
        3 => format!("{{ join = {{ count = {} }} }}", 1 + rng.below(3)),
        4 if spare > 0 => {
            *gone += 1;
            format!("{{ pause = {{ members = {{ count = 1 }}, for = \"{span}s\" }} }}")
        }
        5 if spare > 0 => {
            *gone += 1;
            let rate = rng.pick(&["0.5", "0.8", "1.0"]);
            format!(
                "{{ loss = {{ members = {{ count = 1 }}, rate = {rate}, for = \"{span}s\" }} }}"
            )
        }
        6 | 7 if spare > 1 => {
            let group = format!("{{ count = {} }}", 1 + rng.below(spare.min(4)));
            *gone += 4.min(spare);
            let oneway = rng.below(4) == 0;
            format!(
                "{{ partition = {{ groups = [{group}], oneway = {oneway}, for = \"{span}s\" }} }}"
            )
        }
        8 if spare > 0 => {
            *gone += 1;
            let by = rng.pick(&["-30s", "20s", "-3600s", "3600s"]);
            format!("{{ skew = {{ members = {{ count = 1 }}, by = \"{by}\" }} }}")
        }
        _ => format!("{{ latency = {{ add = \"{}ms\", for = \"{span}s\" }} }}", rng.below(30)),
    };

    entry_at(text, at, &action);
}

fn entry_at(text: &mut String, at: u64, action: &str) {
    line(text, format_args!("\n[[at]]\nt = \"{at}s\"\noptional = true\ndo = {action}"));
}

fn line(text: &mut String, content: std::fmt::Arguments<'_>) {
    writeln!(text, "{content}").expect("writing to a String cannot fail");
}

struct ScenarioRng(u64);

impl ScenarioRng {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = rng::mix(self.0);
        rng::below(self.0, bound)
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        let index = self.below(choices.len() as u64);
        choices[usize::try_from(index).expect("index fits in usize")]
    }
}
