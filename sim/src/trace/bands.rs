//! Collects the faults, adversaries and workloads of a run.

use super::{Band, labels};
use crate::{
    numbers,
    scenario::{Adversary, ScenarioAction},
    world::WorldSnapshot,
};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of bands in a trace.
const BANDS_MAX: usize = 2_000;
/// Maximum number of faults in each list of an explanation.
const FAULTS_MAX: usize = 5;

#[derive(Debug, Default)]
pub(super) struct BandLog {
    /// The faults and adversaries.
    faults: Vec<Band>,
    /// Per member with a wrong clock, the index of that fault.
    skews: BTreeMap<usize, usize>,
    /// The `load` entries.
    loads: Vec<Band>,
    /// The application's other work, by the name of its action. One band covers all of a kind, so
    /// that it does not crowd out the faults.
    workloads: BTreeMap<&'static str, Workload>,
}

#[derive(Debug)]
struct Workload {
    kind: &'static str,
    /// The label of the first occurrence.
    label: String,
    from_s: f64,
    until_s: f64,
    times: usize,
    members: BTreeSet<usize>,
}

impl BandLog {
    pub(super) fn on_adversary(&mut self, adversary: &Adversary, members: &[usize]) {
        let band = Band {
            kind: "lie".into(),
            groups: vec![members.to_vec()],
            label: labels::adversary_label(adversary, members),
            from_s: adversary.from.as_secs_f64(),
            until_s: adversary.until.map(|until| until.as_secs_f64()),
        };
        self.faults.push(band);
    }

    pub(super) fn on_action(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        now_s: f64,
        action: &ScenarioAction,
        groups: &[Vec<usize>],
    ) {
        let members = groups.concat();
        if let ScenarioAction::Load(load) = action {
            let label = labels::label(snapshot, action, groups);
            let until_s = Some(now_s + load.span.as_secs_f64());
            self.loads.push(Band {
                kind: action.name().into(),
                label,
                groups: Vec::new(),
                from_s: now_s,
                until_s,
            });
            return;
        }

        if !action.is_fault() {
            let workload = self.workloads.entry(action.name()).or_insert_with(|| Workload {
                kind: action.name(),
                label: labels::label(snapshot, action, groups),
                from_s: now_s,
                until_s: now_s,
                times: 0,
                members: BTreeSet::new(),
            });
            workload.until_s = now_s;
            workload.times += 1;
            workload.members.extend(&groups[0]);
            return;
        }

        match action {
            ScenarioAction::Heal {} => {
                self.close(now_s, |kind| matches!(kind, "partition" | "cut"))
            }
            // An earlier partition resumes when a temporary one ends.
            ScenarioAction::Partition { span: None, .. } => {
                self.close(now_s, |kind| kind == "partition")
            }
            ScenarioAction::Skew { by_ms, .. } => self.replace_skews(now_s, &members, *by_ms),
            _ => {}
        }

        let until_s = match action.span() {
            Some(span) => Some(now_s + span.as_secs_f64()),
            None if labels::is_ongoing(action) => None,
            None => Some(now_s),
        };
        let label = labels::label(snapshot, action, groups);
        self.faults.push(Band {
            kind: action.name().into(),
            label,
            groups: groups.to_vec(),
            from_s: now_s,
            until_s,
        });
    }

    /// Ends the skews that `members` were the last to have, before their new one is added.
    fn replace_skews(&mut self, now_s: f64, members: &[usize], by_ms: i64) {
        let earlier =
            BTreeSet::from_iter(members.iter().filter_map(|member| self.skews.remove(member)));
        for index in earlier {
            if self.skews.values().all(|other| *other != index) {
                self.faults[index].until_s = Some(now_s);
            }
        }

        if by_ms != 0 {
            self.skews.extend(members.iter().map(|member| (*member, self.faults.len())));
        }
    }

    /// Ends the open bands whose kind matches.
    fn close(&mut self, now_s: f64, matches: impl Fn(&str) -> bool) {
        for band in &mut self.faults {
            if band.until_s.is_none_or(|until| until > now_s) && matches(&band.kind) {
                band.until_s = Some(now_s);
            }
        }
    }

    /// Returns the latest faults until `at_s` that affected any of `members`, and the other faults
    /// that lasted until `since_s` or longer.
    pub(super) fn faults(&self, members: &[usize], since_s: f64, at_s: f64) -> [Vec<Band>; 2] {
        let mut own = Vec::new();
        let mut others = Vec::new();
        for band in self.faults.iter().filter(|band| band.from_s <= at_s) {
            let struck = band.groups.concat();
            if members.iter().any(|member| struck.is_empty() || struck.contains(member)) {
                own.push(band);
            } else if band.until_s.is_none_or(|until| until >= since_s) {
                others.push(band);
            }
        }

        [own, others].map(|mut bands| {
            // What has ended last is kept, so a long fault survives many short ones.
            let end = |band: &Band| band.until_s.unwrap_or(f64::INFINITY);
            bands.sort_by(|a, b| end(b).total_cmp(&end(a)));
            bands.truncate(FAULTS_MAX);

            bands.sort_by(|a, b| a.from_s.total_cmp(&b.from_s));
            bands.into_iter().cloned().collect()
        })
    }

    /// Returns all bands, ordered by start time.
    pub(super) fn finish(self, left_out: &mut Vec<String>) -> Vec<Band> {
        let faults = self.faults.into_iter().chain(self.loads);
        let mut bands =
            Vec::from_iter(faults.chain(self.workloads.into_values().map(Workload::band)));
        bands.sort_by(|a, b| a.from_s.total_cmp(&b.from_s));

        let total = bands.len();
        if total > BANDS_MAX {
            left_out.push(format!("the last {} of {total} events", total - BANDS_MAX));
            bands.truncate(BANDS_MAX);
        }
        bands
    }
}

impl Workload {
    fn band(self) -> Band {
        let members = Vec::from_iter(self.members);
        let label = match self.times {
            1 => self.label,
            times => {
                format!("{times} × {} by {}", self.kind, numbers::member_list(&members))
            }
        };
        Band {
            kind: self.kind.into(),
            groups: Vec::new(),
            label,
            from_s: self.from_s,
            until_s: Some(self.until_s),
        }
    }
}
