//! Runs the invariants, and keeps track of what they have not checked.

use super::{Unchecked, Violation};
use crate::{
    invariant::{self, Findings, Invariant, Premise},
    numbers,
    world::snapshot::{WorldSnapshot, faults::Fault},
};

/// Maximum number of violations recorded per invariant, and of excused ones in all.
const VIOLATIONS_MAX: usize = 20;

/// The invariants of a run, and what they have found.
#[derive(Debug, Default)]
pub(super) struct Checks {
    checks: Vec<Check>,
    pub(super) violations: Vec<Violation>,
    pub(super) excused: Vec<Violation>,
}

#[derive(Debug)]
struct Check {
    name: &'static str,
    invariant: Box<dyn Invariant>,
    /// Number of violations recorded so far.
    kept: usize,
    /// Whether its premises have held at some time.
    has_applied: bool,
    /// The latest fault that has interrupted it.
    gap: Option<Fault>,
}

/// When the invariants look at the run.
#[derive(Clone, Copy)]
pub(super) enum Occasion<'a> {
    Notice(&'a crate::world::Observation),
    Second,
    End,
}

impl Checks {
    pub(super) fn new(has_ca: bool) -> Self {
        let check =
            |(name, invariant)| Check { name, invariant, kept: 0, has_applied: false, gap: None };
        Self { checks: invariant::of(has_ca).into_iter().map(check).collect(), ..Self::default() }
    }

    pub(super) fn len(&self) -> usize {
        self.checks.len()
    }

    /// Runs every invariant, and returns the new violations.
    pub(super) fn run(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        occasion: Occasion<'_>,
    ) -> &[Violation] {
        let at = snapshot.now().since(snapshot.truth.origin);
        let known = self.violations.len();

        for check in &mut self.checks {
            let mut findings = Findings::default();
            match occasion {
                Occasion::Notice(seen) => check.invariant.on_notice(snapshot, seen, &mut findings),
                Occasion::Second => {
                    check.invariant.on_second(snapshot, &mut findings);
                    check.follow_premises(snapshot);
                }
                Occasion::End if snapshot.meets(check.invariant.final_premises()) => {
                    check.invariant.on_end(snapshot, &mut findings)
                }
                Occasion::End => {}
            }

            let violation = |finding| Violation::new(check.name, at, finding);
            let capacity = VIOLATIONS_MAX - self.excused.len();
            self.excused.extend(findings.excused.into_iter().take(capacity).map(violation));

            if !findings.violations.is_empty() && snapshot.meets(check.invariant.premises()) {
                findings.violations.truncate(VIOLATIONS_MAX - check.kept);
                check.kept += findings.violations.len();
                self.violations.extend(findings.violations.into_iter().map(violation));
            }
        }
        &self.violations[known..]
    }

    /// Lists what has not been checked by the end of the run, and why.
    pub(super) fn unchecked(&self, snapshot: &WorldSnapshot<'_>) -> Vec<Unchecked> {
        let relevant = self.checks.iter().filter(|check| check.invariant.is_relevant(snapshot));
        relevant.filter_map(|check| check.unchecked(snapshot)).collect()
    }
}

impl Check {
    fn follow_premises(&mut self, snapshot: &WorldSnapshot<'_>) {
        let premises = self.invariant.premises();
        self.has_applied |= snapshot.meets(premises);
        self.gap = breach(snapshot, premises.iter().filter(|it| it.leaves_gap)).or(self.gap);
    }

    fn unchecked(&self, snapshot: &WorldSnapshot<'_>) -> Option<Unchecked> {
        let (premises, at_end) = (self.invariant.premises(), self.invariant.final_premises());
        let lacked = self.invariant.lacked(snapshot);
        let stopped_by = match (self.has_applied, at_end.is_empty()) {
            (false, _) => breach(snapshot, premises.iter()),
            (true, false) => breach(snapshot, at_end.iter().chain(premises)),
            (true, true) => None,
        };

        let (reason, is_partial) = match (lacked, stopped_by) {
            (_, Some(fault)) => (blame(snapshot, fault), false),
            (Some(lacked), None) => {
                let faults = premises
                    .iter()
                    .filter(|it| !it.leaves_gap)
                    .filter_map(|it| snapshot.truth.faults.last(it.without));
                let last = faults.max_by_key(|fault| fault.until);
                let after =
                    last.map(|fault| format!("; the last fault is {}", blame(snapshot, fault)));
                (format!("the run lacks {lacked}{}", after.unwrap_or_default()), false)
            }
            (None, None) => (blame(snapshot, self.gap?), true),
        };
        Some(Unchecked { invariant: self.name.into(), reason, is_partial })
    }
}

fn breach<'a>(
    snapshot: &WorldSnapshot<'_>,
    mut premises: impl Iterator<Item = &'a Premise>,
) -> Option<Fault> {
    premises.find_map(|premise| snapshot.breach(premise, snapshot.now()))
}

/// Names a fault, as in `` `partition` at 40–60 s ``.
pub(super) fn blame(snapshot: &WorldSnapshot<'_>, fault: Fault) -> String {
    let [from, until] = [fault.from, fault.until.min(snapshot.now())]
        .map(|at| at.since(snapshot.truth.origin).as_secs_f64());
    format!("`{}` at {}", fault.cause, numbers::time_range(from, until))
}
