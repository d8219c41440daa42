//! Random scenarios: each seed gives a valid file with 3 to 60 members, disturbances and adversaries.
//!
//! Half of the seeds mix all kinds of faults in a few members. The others have a theme, in which several conditions meet that
//! independent draws would hardly ever combine. [`FEATURES`] says what a scenario contains.
//!
//! They stay within what the protocol promises: there are not more Byzantine members than the rings tolerate,
//! and where packets may take longer than Δ, nothing is expected about removals. So every run must pass. A
//! seed that fails shows a fault of the protocol, of the simulator or of a check.

mod features;
mod themes;

pub use features::FEATURES;

use crate::{
    adversary::STRATEGIES,
    rng,
    scenario::{Action, Scenario},
};
use core::time::Duration;
use ifrit_core::params::Params;
use std::fmt::Write as _;

/// The name that stands for the file of such a scenario: `generated:SEED`.
pub fn generated_name(seed: u64) -> String {
    format!("{NAME}{seed}")
}

/// The seed in such a name.
pub fn generated_seed(name: &str) -> Option<u64> {
    name.strip_prefix(NAME)?.parse().ok()
}

const NAME: &str = "generated:";

/// The text of the scenario for `seed`.
pub fn generate(seed: u64) -> String {
    let mut text = if seed.is_multiple_of(2) { mixed(seed) } else { themes::scenario(seed) };
    if keeps_delta(&Scenario::parse("generated", &text, None).expect("what is generated is legal")) {
        text += "\n[expect]\nfalse_removals = 0\n";
    }
    text
}

fn mixed(seed: u64) -> String {
    let mut rng = ScenarioRng(rng::mix(seed ^ 0x6966_7269_7400));
    let members = 3 + rng.below(10);
    let rings = rng.of(&[5, 7, 11, 23]);
    let mut text = format!(
        "format = 1\nname = \"generated-{seed}\"\nmembers = {members}\nseeds = [{seed}]\nuntil = \"80s\"\n\
         start = \"{}\"\npreset = \"{}\"\n\n[network_params]\nrings = {rings}\n",
        rng.of(&["converged", "converged", "bootstrap"]),
        rng.of(&["lan", "lan", "local"]),
    );
    links(&mut rng, &mut text);
    let lies = liars(&mut rng, &mut text, members, rings);
    let entries = rng.below(5);
    let mut gone = 0;
    (0..entries).for_each(|_| entry(&mut rng, &mut text, members, &mut gone));
    // Kinds that were added later use a random stream of their own, so that most scenarios stay as they were.
    let left = more(&mut ScenarioRng(rng::mix(seed ^ 0x6d6f_7265)), &mut text, lies);
    // Keep room for all Byzantine members that are possible, and for one more.
    let free = members.saturating_sub(gone + most_liars(members, rings) + 1);
    let left = unseen(&mut ScenarioRng(rng::mix(seed ^ 0x736b_6577)), &mut text, members, rings, left, free);
    pauses(&mut ScenarioRng(rng::mix(seed ^ 0x7061_7573)), &mut text);
    rare(&mut ScenarioRng(rng::mix(seed ^ 0x7261_7265)), &mut text, left, free);
    text
}

/// Whether messages arrive within Δ with all latencies at once.
fn keeps_delta(scenario: &Scenario) -> bool {
    let added = scenario.at.iter().map(|at| match at.action {
        Action::Latency { add, .. } => add,
        _ => Duration::ZERO,
    });
    let delta = Params::derive(&scenario.network().expect("it was checked")).delta;
    scenario.links.latency.plus(added.sum()).keeps(delta, scenario.links.loss)
}

fn links(rng: &mut ScenarioRng, text: &mut String) {
    let latency = rng.of(&[
        "{ kind = \"uniform\", min = \"0.5ms\", max = \"5ms\" }",
        "{ kind = \"uniform\", min = \"1ms\", max = \"20ms\" }",
        "{ kind = \"exp\", min = \"0.2ms\", mean = \"3ms\", max = \"40ms\" }",
        "{ kind = \"fixed\", value = \"2ms\" }",
    ]);
    let loss = rng.of(&["0.0", "0.0", "0.0", "0.02", "0.1", "0.2"]);
    let reorder = rng.of(&["0.0", "0.0", "0.1"]);
    line(text, format_args!("\n[links]\nlatency = {latency}\nloss = {loss}\nreorder = {reorder}"));
}

/// Adds adversaries against which members need no more than rebuttals; none if there are few rings or
/// members. Returns how many more there may be.
fn liars(rng: &mut ScenarioRng, text: &mut String, members: u64, rings: u64) -> u64 {
    let most = most_liars(members, rings);
    let many = rng.below(most + 2).min(most);
    for _ in 0..many {
        let names = STRATEGIES.iter().map(|strategy| strategy.name).filter(|name| !LATER.contains(name));
        let strategy = rng.of(&names.collect::<Vec<_>>());
        let from = rng.below(20);
        line(
            text,
            format_args!(
                "\n[[adversary]]\nstrategy = \"{strategy}\"\nmembers = {{ count = 1 }}\nfrom = \"{from}s\""
            ),
        );
        if rng.below(2) == 0 {
            line(text, format_args!("until = \"{}s\"", from + 5 + rng.below(30)));
        }
    }
    most - many
}

fn most_liars(members: u64, rings: u64) -> u64 {
    if rings < 11 || members < 7 { 0 } else { members / 7 }
}

/// Strategies that came later than the first random stream.
const LATER: &[&str] =
    &["freezer", "fresh-face", "late-answerer", "outcast", "ring-stripper", "twin-jammer", "two-faced"];

/// One of four scenarios gets something more: new certificates, a new root, or a clock that jumps by less than the
/// allowance. Every second one with room for an adversary gets one of the later strategies. Returns how many
/// more adversaries there may be.
fn more(rng: &mut ScenarioRng, text: &mut String, lies: u64) -> u64 {
    let at = 1 + rng.below(30);
    match rng.below(12) {
        0 => entry_at(text, at, "{ certificate = { members = { count = 1 }, valid = \"24h\" } }"),
        1 => {
            let by = rng.of(&["-400s", "400s"]);
            entry_at(text, at, &format!("{{ skew = {{ members = {{ count = 1 }}, by = \"{by}\" }} }}"));
        }
        2 => entry_at(text, at, "{ rotate = { count = 1 } }"),
        _ => {}
    }
    if lies == 0 || rng.below(2) > 0 {
        return lies;
    }
    liar(text, "late-answerer", at);
    lies - 1
}

/// Cases that random draws reach too seldom. `free` members are not used yet. If there are some, one of ten
/// scenarios gets a clock that is ahead by more than a lease, so that all notes look expired to it; one of
/// ten gets a revocation; in one of five bootstraps a seed member soon crashes. If there is room for one more
/// adversary, it is one of a few kinds.
fn rare(rng: &mut ScenarioRng, text: &mut String, lies: u64, free: u64) {
    let at = 1 + rng.below(30);
    match rng.below(10) {
        0 if free > 2 => entry_at(text, at, "{ skew = { members = { count = 1 }, by = \"90000s\" } }"),
        1 if free > 3 => entry_at(text, at, "{ revoke = { members = { count = 1 } } }"),
        2 | 3 if free > 2 && text.contains("bootstrap") => {
            line(text, format_args!("\n[[at]]\nt = \"300ms\"\ndo = {{ crash = {{ ids = [0] }} }}"));
        }
        _ => {}
    }
    if lies > 0 {
        liar(
            text,
            rng.of(&["chain-accuser", "chain-accuser", "heal-drainer", "outcast", "sybil", "sybil"]),
            at,
        );
    }
}

/// Half of the scenarios get a patience of their own, and members that pause for just as long.
fn pauses(rng: &mut ScenarioRng, text: &mut String) {
    if rng.below(2) == 0 {
        return;
    }
    let patience = rng.of(&["500ms", "1s", "2s", "10s"]);
    let network = "[network_params]\n";
    *text = text.replacen(network, &format!("{network}patience = \"{patience}\"\n"), 1);
    for _ in 0..=rng.below(3) {
        let at = 1 + rng.below(40);
        entry_at(
            text,
            at,
            &format!("{{ pause = {{ members = {{ fraction = 0.1 }}, for = \"{patience}\" }} }}"),
        );
    }
}

/// Up to half of the scenarios get what checks had missed for long: clocks that are a little wrong, Byzantine
/// newcomers and contacts, and Byzantine members in a row. Returns how many more adversaries there may be.
fn unseen(rng: &mut ScenarioRng, text: &mut String, members: u64, rings: u64, lies: u64, free: u64) -> u64 {
    let at = 1 + rng.below(20);
    match rng.below(10) {
        0 | 1 if free * 3 >= members => {
            let by = rng.of(&["-20s", "3s", "280s"]);
            entry_at(text, at, &format!("{{ skew = {{ members = {{ fraction = 0.3 }}, by = \"{by}\" }} }}"));
        }
        2 => entry_at(text, at, "{ join = { count = 2, contacts = \"all\" } }"),
        3 if lies > 0 => {
            let strategy = rng.of(&["fresh-face", "freezer", "false-accuser", "false-contact"]);
            let who = format_args!("strategy = \"{strategy}\"\nmembers = {{ ids = [{members}] }}");
            line(text, format_args!("\n[[adversary]]\n{who}"));
            entry_at(text, at, "{ join = { count = 1 } }");
            return lies - 1;
        }
        5 if rings == 23 && members > 9 && lies > 0 => {
            let who = format_args!("strategy = \"two-faced\"\nmembers = {{ count = 2 }}\nfrom = \"{at}s\"");
            line(text, format_args!("\n[[adversary]]\n{who}"));
            return 0;
        }
        _ => {}
    }
    lies
}

/// Adds an adversary that starts at `from`.
fn liar(text: &mut String, strategy: &str, from: u64) {
    let who = format_args!("strategy = \"{strategy}\"\nmembers = {{ count = 1 }}\nfrom = \"{from}s\"");
    line(text, format_args!("\n[[adversary]]\n{who}"));
}

/// Adds an entry of the timeline. `gone` counts members that crashed or left: at least two stay.
fn entry(rng: &mut ScenarioRng, text: &mut String, members: u64, gone: &mut u64) {
    let spare = members.saturating_sub(*gone + 4);
    let some =
        |rng: &mut ScenarioRng, most: u64| format!("{{ count = {} }}", 1 + rng.below(most.clamp(1, 4)));
    let at = 1 + rng.below(30);
    let span = 1 + rng.below(12);
    let what = match rng.below(10) {
        0 | 1 if spare > 0 => {
            let many = 1 + rng.below(spare);
            *gone += many;
            let back = at + 1 + rng.below(15);
            if rng.below(2) == 0 {
                entry_at(text, back, &format!("{{ restart = {{ count = {} }} }}", 1 + rng.below(many)));
            }
            format!("{{ {} = {{ count = {many} }} }}", rng.of(&["crash", "crash", "crash", "kill"]))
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
            let rate = rng.of(&["0.5", "0.8", "1.0"]);
            format!("{{ loss = {{ members = {{ count = 1 }}, rate = {rate}, for = \"{span}s\" }} }}")
        }
        6 | 7 if spare > 1 => {
            let group = some(rng, spare);
            *gone += 4.min(spare);
            let oneway = rng.below(4) == 0;
            format!("{{ partition = {{ groups = [{group}], oneway = {oneway}, for = \"{span}s\" }} }}")
        }
        8 if spare > 0 => {
            *gone += 1;
            let by = rng.of(&["-30s", "20s", "-3600s", "3600s"]);
            format!("{{ skew = {{ members = {{ count = 1 }}, by = \"{by}\" }} }}")
        }
        _ => format!("{{ latency = {{ add = \"{}ms\", for = \"{span}s\" }} }}", rng.below(30)),
    };
    entry_at(text, at, &what);
}

fn entry_at(text: &mut String, at: u64, what: &str) {
    line(text, format_args!("\n[[at]]\nt = \"{at}s\"\ndo = {what}"));
}

fn line(text: &mut String, what: std::fmt::Arguments<'_>) {
    writeln!(text, "{what}").expect("a string takes everything");
}

/// The random stream of one scenario.
struct ScenarioRng(u64);

impl ScenarioRng {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = rng::mix(self.0);
        rng::below(self.0, bound)
    }

    fn of<T: Copy>(&mut self, all: &[T]) -> T {
        all[usize::try_from(self.below(all.len() as u64)).expect("an index")]
    }
}
