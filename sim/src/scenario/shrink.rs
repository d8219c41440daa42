//! Shrinks a failing scenario by removing everything that is not needed to reproduce the failure.

use super::{At, LinkConditions, ParamsTable, Scenario, ScenarioAction, Selector, ppm};
use crate::duration::format_duration;
use core::time::Duration;
use ifrit_core::params::ClusterSpec;
use std::collections::BTreeSet;

/// The names of the invariants and expectations that a run violates.
pub type Failures = BTreeSet<String>;

/// The result of shrinking a scenario.
#[derive(Clone, Debug, PartialEq)]
pub struct ShrinkResult {
    /// The shrunk scenario.
    pub scenario: Scenario,
    /// Number of runs used.
    pub runs: usize,
    /// Whether every further change would make the scenario pass. If `false`, the run limit was
    /// reached first.
    pub is_minimal: bool,
}

/// Shrinks `scenario`, which fails with `failures`, using at most `runs` runs. `fails` runs a
/// candidate and returns its failures, or none if it cannot run. `on_progress` is called with each
/// accepted change and the resulting scenario.
///
/// Large changes are tried first: a shorter run, fewer timeline entries, more reliable links, fewer
/// adversaries, fewer members, and finally smaller values. A change is accepted if the scenario
/// still reproduces all of the original failures. This repeats until no change is accepted.
///
/// Expectations that did not fail are dropped, because the steps that they judge may be removed.
/// The cluster's parameters are kept, so that the result is still the user's cluster.
pub fn shrink(
    scenario: Scenario,
    failures: &Failures,
    runs: usize,
    mut fails: impl FnMut(&Scenario) -> Failures,
    mut on_progress: impl FnMut(&str, &Scenario),
) -> ShrinkResult {
    let mut best = scenario;
    best.expect.retain(|key| failures.contains(&format!("expect.{key}")));
    drop_defaults(&mut best.cluster_params);

    let mut runs_left = runs;
    let mut passes = PASSES.iter().cycle();
    let mut stalled_passes = 0;
    while stalled_passes < PASSES.len() {
        let pass = passes.next().expect("cycle is infinite");
        let mut progressed = false;

        // After each accepted change, rebuild the candidate list and continue at the same index.
        let mut skip = 0;
        while let Some((change, smaller)) = pass(&best).into_iter().nth(skip) {
            if runs_left == 0 {
                return ShrinkResult { scenario: best, runs, is_minimal: false };
            }
            runs_left -= 1;

            if !fails(&smaller).is_superset(failures) {
                skip += 1;
                continue;
            }

            on_progress(&change, &smaller);
            best = smaller;
            progressed = true;
        }

        stalled_passes = if progressed { 0 } else { stalled_passes + 1 };
    }

    ShrinkResult { scenario: best, runs: runs - runs_left, is_minimal: true }
}

/// Drops the parameters that only repeat the CA's defaults.
fn drop_defaults(params: &mut ParamsTable) {
    let default = ClusterSpec::default();
    params.members.take_if(|members| *members == default.members);
    params.p_byz.take_if(|share| ppm(*share) == default.byzantine_ppm);
    params.epsilon.take_if(|epsilon| ppm(*epsilon) == default.epsilon_ppm);
    params.audits.take_if(|has_audits| *has_audits);
}

/// Smaller scenarios, each with a description of what was removed.
type Candidates = Vec<(String, Scenario)>;

const PASSES: &[fn(&Scenario) -> Candidates] =
    &[end, timeline, links, adversaries, members, numbers];

/// Returns a copy of the scenario with `change` applied, or `None` if the change has no effect.
fn changed(from: &Scenario, change: impl FnOnce(&mut Scenario)) -> Option<Scenario> {
    let mut to = from.clone();
    change(&mut to);
    (to != *from).then_some(to)
}

fn name(at: &At) -> String {
    format!("{} at {}", at.action.name(), format_duration(at.t))
}

fn end(scenario: &Scenario) -> Candidates {
    let shorter = |eighths: u32| {
        let secs = (scenario.until.as_secs() * u64::from(eighths)).div_ceil(8).max(1);
        let until = Duration::from_secs(secs).min(scenario.until);
        Some((format!("the time after {secs} s"), changed(scenario, |to| cut_off(to, until))?))
    };
    [1, 2, 4, 6, 7].into_iter().filter_map(shorter).collect()
}

/// Ends a scenario at `until`, and drops what would happen later.
fn cut_off(scenario: &mut Scenario, until: Duration) {
    scenario.until = until;
    scenario.at.retain(|at| at.t <= until);
    scenario.adversary.retain(|adversary| adversary.from <= until);

    let ends = scenario.at.iter_mut().map(|at| &mut at.until);
    for end in ends.chain(scenario.adversary.iter_mut().map(|adversary| &mut adversary.until)) {
        end.take_if(|end| *end >= until);
    }
}

/// Removes single entries, or parts of a long timeline. Short ones are left after a few rounds.
fn timeline(scenario: &Scenario) -> Candidates {
    const PARTS_MAX: usize = 16;

    let len = scenario.at.len();
    let without = |first: usize, count: usize| {
        let part = first..len.min(first + count);
        let label = match part.len() {
            1 => name(&scenario.at[first]),
            count => format!("{count} entries from {}", name(&scenario.at[first])),
        };
        Some((label, changed(scenario, |to| drop(to.at.drain(part)))?))
    };

    let part_len = len.div_ceil(PARTS_MAX).max(1);
    let parts = (0..len).step_by(part_len).filter(|_| part_len > 1);
    let singles = (0..len).filter_map(|entry| without(entry, 1));

    // Random choices depend on the position of an entry, so this too has to be tried.
    let sorted = changed(scenario, |to| to.at.sort_by_key(|at| at.t));
    let sorted = sorted.map(|sorted| ("the disorder of the entries".to_owned(), sorted));
    parts.filter_map(|first| without(first, part_len)).chain(singles).chain(sorted).collect()
}

fn links(scenario: &Scenario) -> Candidates {
    let set = |label: &str, change: fn(&mut Scenario)| {
        Some((label.to_owned(), changed(scenario, change)?))
    };
    let changes = [
        set("loss", |to| to.links.loss = 0.0),
        set("duplicates", |to| to.links.duplicate = 0.0),
        set("reordering", |to| to.links.reorder = 0.0),
        set("unordered paths", |to| to.links.ordered = true),
        set("the bandwidth limit", |to| to.links.bandwidth = None),
        set("the sites", |to| to.site.clear()),
        set("the receive buffer's limit", |to| to.links.receive_buffer = None),
        set("the links' latency", |to| to.links.latency = LinkConditions::default().latency),
        set("the CPU limit", |to| to.cpu = None),
        set("the lack of packets", |to| to.links.packets = true),
        set("the lack of an idle timeout", |to| to.links.idle_timeout = true),
        set("the silent addresses", |to| to.links.silent_address = false),
        set("the limit on inbound links", |to| to.links.inbound_limit = None),
        set("greetings", |to| to.greet_on_up = false),
        set("the names of groups", |to| to.groups.clear()),
        set("common contacts", |to| to.contacts.clear()),
    ];
    changes.into_iter().flatten().collect()
}

fn adversaries(scenario: &Scenario) -> Candidates {
    let without = |entry: usize| {
        let label = scenario.adversary[entry].strategy.clone();
        Some((label, changed(scenario, |to| drop(to.adversary.remove(entry)))?))
    };
    (0..scenario.adversary.len()).filter_map(without).collect()
}

fn members(scenario: &Scenario) -> Candidates {
    let fewer_members = |members: usize| {
        let smaller = changed(scenario, |to| {
            // Members that join later move up to the numbers that have become free.
            let renumber = |member: &usize| match *member {
                member if member < members => Some(member),
                member => Some(member.checked_sub(scenario.members)? + members),
            };
            for group in to.groups.values_mut() {
                *group = group.iter().filter_map(renumber).collect();
            }
            for site in &mut to.site {
                site.members = Selector::Ids(site.ids().iter().filter_map(renumber).collect());
            }
            to.site.retain(|site| !site.ids().is_empty());
            to.members = members;
        })?;
        Some((format!("members beyond {members}"), smaller))
    };

    let size = scenario.members;
    [size / 4, size / 2, size * 3 / 4, size.saturating_sub(1)]
        .into_iter()
        .filter(|members| *members > 0)
        .filter_map(fewer_members)
        .collect()
}

/// Halves and rounds the remaining counts, times and rates.
fn numbers(scenario: &Scenario) -> Candidates {
    let mut candidates = Vec::new();
    let mut add = |label: String, change: &dyn Fn(&mut Scenario)| {
        if let Some(smaller) = changed(scenario, change) {
            candidates.push((label, smaller));
        }
    };

    for (i, at) in scenario.at.iter().enumerate() {
        let entry = name(at);
        add(format!("members of {entry}"), &|to| fewer(selector(&mut to.at[i].action)));
        add(format!("half the duration of {entry}"), &|to| halve(span(&mut to.at[i].action)));
        add(format!("the delay of {entry}"), &|to| to.at[i].t = earlier(at.t));
        add(format!("repetition of {entry}"), &|to| {
            to.at[i].every = None;
            to.at[i].period = None;
            to.at[i].until = None;
        });
        add(format!("fractions of a second in {entry}"), &|to| {
            let At { t, action, .. } = &mut to.at[i];
            for time in [t].into_iter().chain(span(action)) {
                *time = Duration::from_secs(time.as_secs_f64().round() as u64);
            }
        });
        add(format!("`optional` in {entry}"), &|to| to.at[i].optional = false);
    }

    for (i, adversary) in scenario.adversary.iter().enumerate() {
        let strategy = &adversary.strategy;
        add(format!("members of {strategy}"), &|to| fewer(Some(&mut to.adversary[i].members)));
        add(format!("the delay of {strategy}"), &|to| to.adversary[i].from = Duration::ZERO);
        add(format!("the end time of {strategy}"), &|to| to.adversary[i].until = None);
        add(format!("parameters of {strategy}"), &|to| to.adversary[i].params.clear());
    }

    candidates
}

fn fewer(selector: Option<&mut Selector>) {
    match selector {
        Some(Selector::Count(count)) => *count = (*count / 2).max(1),
        Some(chosen @ Selector::Fraction(_)) => *chosen = Selector::Count(1),
        Some(Selector::Ids(ids)) => ids.truncate(ids.len().div_ceil(2)),
        None => {}
    }
}

/// Halves a time, rounding down to whole seconds.
fn earlier(at: Duration) -> Duration {
    Duration::from_secs(at.as_secs() / 2)
}

/// Halves a duration, rounding down to whole seconds where possible.
fn halve(span: Option<&mut Duration>) {
    if let Some(span) = span {
        let whole = Duration::from_secs(span.as_secs() / 2);
        *span = if whole.is_zero() {
            Duration::from_millis(span.as_millis() as u64 / 2)
        } else {
            whole
        };
    }
}

fn selector(action: &mut ScenarioAction) -> Option<&mut Selector> {
    match action {
        ScenarioAction::Crash(members)
        | ScenarioAction::Kill(members)
        | ScenarioAction::Stop(members)
        | ScenarioAction::Move(members)
        | ScenarioAction::Erase(members)
        | ScenarioAction::Sever(members)
        | ScenarioAction::Greet(members)
        | ScenarioAction::Twin(members)
        | ScenarioAction::Tamper(members)
        | ScenarioAction::Rotate(members)
        | ScenarioAction::Restart(members)
        | ScenarioAction::Leave(members) => Some(members),
        ScenarioAction::Pause { members, .. }
        | ScenarioAction::Skew { members, .. }
        | ScenarioAction::Certificate { members, .. }
        | ScenarioAction::Revoke { members, .. }
        | ScenarioAction::Send { members, .. }
        | ScenarioAction::Publish { members, .. } => Some(members),
        ScenarioAction::Latency { members, from, to, between, .. }
        | ScenarioAction::Loss { members, from, to, between, .. }
        | ScenarioAction::Cut { members, from, to, between, .. } => {
            let first_group = between.as_mut().map(|[first, _]| first);
            [members.as_mut(), from.as_mut(), to.as_mut(), first_group].into_iter().flatten().next()
        }
        ScenarioAction::Load(load) => Some(&mut load.members),
        ScenarioAction::Churn { members, .. }
        | ScenarioAction::Cpu { members, .. }
        | ScenarioAction::Bandwidth { members, .. }
        | ScenarioAction::DnsOutage { members, .. } => members.as_mut(),
        ScenarioAction::Partition { groups, .. } => groups.first_mut(),
        ScenarioAction::Join { .. }
        | ScenarioAction::Attack { .. }
        | ScenarioAction::Heal {}
        | ScenarioAction::Ca(_)
        | ScenarioAction::Disk(_)
        | ScenarioAction::Sleep(_) => None,
    }
}

fn span(action: &mut ScenarioAction) -> Option<&mut Duration> {
    match action {
        ScenarioAction::Pause { span, .. } => Some(span),
        ScenarioAction::Latency { span, .. }
        | ScenarioAction::Loss { span, .. }
        | ScenarioAction::Cut { span, .. }
        | ScenarioAction::Churn { span, .. }
        | ScenarioAction::Cpu { span, .. }
        | ScenarioAction::Bandwidth { span, .. }
        | ScenarioAction::DnsOutage { span, .. }
        | ScenarioAction::Partition { span, .. } => span.as_mut(),
        _ => None,
    }
}
