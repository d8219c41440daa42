//! Themes for the invariant `recovery`: up to three faults, which may overlap and repeat, and then
//! calm.
//!
//! Members greet each member that is reported up, and publish a value that must get past the last
//! fault. When the bound has passed, they all greet each other.

use super::{Draft, ScenarioRng, line};
use crate::invariant::recovery::{BOUND, OUTCOME_TIMEOUT};
use core::{ops::Range, time::Duration};
use ifrit_core::params::{ClusterSpec, Preset};

/// Number of members, counted from 0, that all members have as seeds. They never stop for good.
const CONTACTS: u64 = 2;
/// Time in which a leaving core tells its peers, in milliseconds.
const LEAVE_MS: u64 = 100;
/// A lease that a fault of a few minutes outlasts, in milliseconds.
const SHORT_LEASE_MS: u64 = 80_000;
const MINUTE_MS: i64 = 60_000;

/// Theme: bare cores recover, on a transport that never ends a link by itself.
pub(super) fn cores(draft: &mut Draft) {
    history(draft, faults, &[2, 3, 4, 5, 8, 12, 20], "idle_timeout = false");
}

/// Theme: bare cores recover in a large cluster.
pub(super) fn at_scale(draft: &mut Draft) {
    history(draft, faults, &[50, 100], "idle_timeout = false");
}

/// Theme: bare cores recover from a fault during which they may have forgotten each other.
pub(super) fn after_lease(draft: &mut Draft) {
    history(draft, long_fault, &[2, 3, 5, 8], "idle_timeout = false");
    draft.spec.lease = Some(Duration::from_millis(SHORT_LEASE_MS));
}

/// Theme: bare cores recover on a transport that has only links.
pub(super) fn without_packets(draft: &mut Draft) {
    history(draft, faults, &[2, 3, 5, 8], "idle_timeout = false\npackets = false");
}

/// Theme: complete members recover, with their requests, streams and broadcasts.
pub(super) fn clients(draft: &mut Draft) {
    line(&mut draft.keys, format_args!("stack = \"client\""));
    history(draft, faults, &[2, 3, 4, 6, 8], "");
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Pause,
    /// No packet passes between these members and the others.
    Cut,
    /// These members' packets do not reach the others.
    Mute,
    /// The others' packets do not reach these members.
    Deafen,
    /// The whole network loses packets.
    Loss {
        percent: u32,
    },
    Sever,
    ClockStep {
        ahead_ms: i64,
    },
    /// The processes end with this action, and start again when the fault ends.
    Outage {
        exit: &'static str,
        restart: Restart,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Restart {
    InPlace,
    AtNewAddress,
    WithEmptyDisk,
    Never,
}

/// The actions of a history, each with its time in milliseconds.
type Steps = Vec<(u64, String)>;

/// Given the number of members, returns the steps of the faults, and the time at which the last
/// fault ends.
type Faults = fn(&mut ScenarioRng, u64) -> (Steps, u64);

fn history(draft: &mut Draft, faults: Faults, sizes: &[u64], links: &str) {
    draft.members = draft.rng.pick(sizes);
    draft.preset = Preset::Lan;
    draft.spec = ClusterSpec::default();
    let contacts = Vec::from_iter(0..CONTACTS);
    line(&mut draft.keys, format_args!("contacts = {contacts:?}\ngreet_on_up = true"));

    let (mut steps, last) = faults(&mut draft.rng, draft.members);
    steps.sort_by_key(|(at, _)| *at);

    let is_silent = draft.rng.below(4) == 0;
    line(&mut draft.tables, format_args!("\n[links]\nsilent_address = {is_silent}\n{links}"));

    // Invariants are checked every second, so the last fault ends on a whole one.
    let calm = (last + 1_000).next_multiple_of(1_000);
    for (at, _) in &mut steps {
        *at += calm - last;
    }

    let everybody = ids(&Vec::from_iter(0..draft.members));
    let publish = format!("publish = {{ members = {everybody}, bytes = 8 }}");
    let greet = format!("greet = {everybody}");
    steps.insert(steps.partition_point(|(at, _)| *at < calm), (calm, publish.clone()));
    // After these broadcasts, restarted members must not wait for ones that they have missed.
    steps.splice(..0, [(0, publish), (0, greet.clone())]);
    steps.push((calm + BOUND.as_millis() as u64, greet));

    for (at, action) in steps {
        let entry = format_args!("t = \"{at}ms\"\noptional = true\ndo = {{ {action} }}");
        line(&mut draft.tables, format_args!("\n[[at]]\n{entry}"));
    }
    line(
        &mut draft.tables,
        format_args!("\n[expect]\nconverged_within = \"{}s\"", BOUND.as_secs()),
    );
    draft.until_s = calm / 1_000 + (BOUND + OUTCOME_TIMEOUT).as_secs() + 1;
}

/// Picks up to three faults, which may overlap and repeat.
fn faults(rng: &mut ScenarioRng, members: u64) -> (Steps, u64) {
    // Returns between half and one and a half times `seconds`.
    let around =
        |rng: &mut ScenarioRng, seconds: u64| seconds * 500 + rng.below(seconds * 1_000 + 1);

    let mut steps = Vec::new();
    let mut start = 0;
    let mut last = 0;
    for _ in 0..rng.pick(&[1, 2, 2, 3]) {
        let fault = fault(rng);
        let victims = victims(rng, fault, members);
        let repeats = rng.pick(&[1, 1, 2, 3, 6]);
        let length = rng.pick(if repeats == 1 { &[1, 4, 8, 30, 150] } else { &[1, 4, 8, 16] });

        let first = start;
        for _ in 0..repeats {
            let end = start + around(rng, length);
            steps.extend(episode(fault, &victims, members, start..end));
            last = end.max(last);

            let gap = rng.pick(&[1, 4, 12]);
            start = end + around(rng, gap);
        }

        let overlaps_next = rng.pick(&[false, true]);
        if overlaps_next {
            start = first + rng.below(start - first + 1);
        }
    }
    (steps, last)
}

/// Picks a single fault that lasts between half a short lease and two.
fn long_fault(rng: &mut ScenarioRng, members: u64) -> (Steps, u64) {
    let crash = Fault::Outage { exit: "crash", restart: Restart::InPlace };
    let fault = rng.pick(&[Fault::Pause, Fault::Pause, Fault::Cut, crash]);
    let victims = victims(rng, fault, members);

    let end = SHORT_LEASE_MS / 2 + rng.below(SHORT_LEASE_MS * 3 / 2);
    (episode(fault, &victims, members, 0..end), end)
}

fn fault(rng: &mut ScenarioRng) -> Fault {
    match rng.below(12) {
        0 | 1 => Fault::Pause,
        2 | 3 => Fault::Cut,
        4 => rng.pick(&[Fault::Mute, Fault::Deafen]),
        5 => Fault::Loss { percent: rng.pick(&[50, 80, 100]) },
        6 => Fault::Sever,
        7 => Fault::ClockStep { ahead_ms: rng.pick(&[-40, -5, 1, 5, 180]) * MINUTE_MS },
        _ => Fault::Outage {
            exit: rng.pick(&["crash", "crash", "stop", "leave"]),
            restart: rng.pick(&[
                Restart::InPlace,
                Restart::InPlace,
                Restart::AtNewAddress,
                Restart::AtNewAddress,
                Restart::WithEmptyDisk,
                Restart::WithEmptyDisk,
                Restart::Never,
            ]),
        },
    }
}

/// Picks one member, a few, half of them or all.
fn victims(rng: &mut ScenarioRng, fault: Fault, members: u64) -> Vec<u64> {
    let count = match fault {
        Fault::Cut | Fault::Mute | Fault::Deafen => rng.pick(&[1, 2, members / 2]).min(members - 1),
        _ => rng.pick(&[1, 1, 2, members / 2, members]),
    };

    let is_final = matches!(fault, Fault::Outage { restart: Restart::Never, .. });
    let mut victims = Vec::from_iter(if is_final { CONTACTS..members } else { 0..members });
    while victims.len() as u64 > count {
        victims.remove(rng.below(victims.len() as u64) as usize);
    }
    victims
}

/// Returns the actions that begin and end one occurrence of a fault.
fn episode(fault: Fault, victims: &[u64], members: u64, period: Range<u64>) -> Steps {
    let Range { start, end } = period;
    let others = ids(&Vec::from_iter((0..members).filter(|other| !victims.contains(other))));
    let span = format!("for = \"{}ms\"", end - start);
    let who = ids(victims);

    match fault {
        _ if victims.is_empty() => Vec::new(),
        Fault::Pause => vec![(start, format!("pause = {{ members = {who}, {span} }}"))],
        Fault::Cut => vec![(start, format!("cut = {{ between = [{who}, {others}], {span} }}"))],
        Fault::Mute => vec![(start, format!("cut = {{ from = {who}, to = {others}, {span} }}"))],
        Fault::Deafen => vec![(start, format!("cut = {{ from = {others}, to = {who}, {span} }}"))],
        Fault::Loss { percent } => {
            vec![(start, format!("loss = {{ rate = {:?}, {span} }}", f64::from(percent) / 100.0))]
        }
        Fault::Sever => [start, end].map(|at| (at, format!("sever = {who}"))).into(),
        Fault::ClockStep { ahead_ms } => [(start, ahead_ms), (end, 0)]
            .map(|(at, ms)| (at, format!("skew = {{ members = {who}, by = \"{ms}ms\" }}")))
            .into(),
        Fault::Outage { exit, restart } => outage(exit, restart, &who, start..end),
    }
}

fn outage(exit: &str, restart: Restart, who: &str, period: Range<u64>) -> Steps {
    let mut steps = vec![(period.start, format!("{exit} = {who}"))];
    if exit == "leave" {
        steps.push((period.start + LEAVE_MS, format!("stop = {who}")));
    }

    let verbs: &[&str] = match restart {
        Restart::InPlace => &["restart"],
        Restart::AtNewAddress => &["move", "restart"],
        Restart::WithEmptyDisk => &["erase", "restart"],
        // `converged_within` runs from this entry, which finds nobody to stop.
        Restart::Never => &["stop"],
    };
    steps.extend(verbs.iter().map(|verb| (period.end, format!("{verb} = {who}"))));
    steps.push((period.end, format!("publish = {{ members = {who}, bytes = 8 }}")));
    steps
}

fn ids(members: &[u64]) -> String {
    format!("{{ ids = {members:?} }}")
}
