//! Records the trace of a run, at constant cost per notification plus one comparison of all views
//! per virtual second.

use super::{
    FORMAT, FinalState, Header, MemberSummary, Ring, Sample, Seconds, SubjectState, TRACE, Trace,
    accusations::{AccusationKey, AccusationLog},
    bands::BandLog,
    bins::Bins,
    census::Census,
    explanations::Explanations,
    heat_map::HeatMapBuilder,
    labels,
    removals::{RemovalLog, Report},
    samples,
};
use crate::{
    run::{
        CallCounter, Completion, Expectation, Expected, Listener, Operation, Outcome, Violation,
    },
    scenario::{Adversary, Scenario, ScenarioAction},
    world::{
        Observation,
        snapshot::{GroundTruth, RemovalKind, Views, WorldSnapshot},
    },
};
use ifrit_core::{Mono, Notification, records::Accusation};
use std::{cmp::Reverse, collections::BTreeMap};

/// Number of rings drawn in a report.
const RINGS: usize = 2;
/// Maximum number of member summaries in a trace. Members with unusual behaviour take priority.
const SUMMARIES: usize = 1_000;

/// A [`Listener`](crate::Listener) that records a run; [`finish`](Self::finish) turns it into a
/// trace.
#[derive(Debug)]
pub struct TraceRecorder {
    header: Header,
    /// Start time of the run.
    origin: Mono,
    /// Time of the last sample.
    last_sampled: Mono,
    samples: Bins<Sample>,
    bands: BandLog,
    explanations: Explanations,
    accusations: AccusationLog,
    removals: RemovalLog,
    observers: HeatMapBuilder,
    subjects: HeatMapBuilder,
    strategies: BTreeMap<usize, String>,
    counts: Vec<MemberCounts>,
    /// Per observer, the running members that it has removed since the last sample.
    removed: Views,
    /// The calls and messages that have ended since the last sample.
    completed: BTreeMap<Operation, CallCounter>,
    expectations: Vec<Expectation>,
    rings: Vec<Ring>,
    members: Vec<MemberSummary>,
    left_out: Vec<String>,
}

#[derive(Clone, Debug, Default)]
struct MemberCounts {
    disturbed: bool,
    wrong_s: u32,
    wronged_s: u32,
    /// Bytes sent as of the last sample.
    sent: u64,
}

impl TraceRecorder {
    /// Creates a recorder for a run of `scenario`.
    pub fn new(scenario: &Scenario, seed: u64) -> Self {
        let header = Header {
            name: scenario.name.clone(),
            path: scenario.file.clone(),
            scenario: scenario.standalone_text(),
            seed,
            settings: scenario.settings().iter().map(ToString::to_string).collect(),
            conditions: labels::conditions(scenario),
            version: env!("CARGO_PKG_VERSION").into(),
            members: 0,
            rings: 0,
            tolerance: 0,
            gossip_time_s: 0.0,
            detection_s: 0.0,
            until_s: scenario.until.as_secs_f64(),
        };
        Self {
            header,
            origin: Mono(0),
            last_sampled: Mono(0),
            samples: Bins::new(samples::SAMPLES_MAX),
            bands: BandLog::default(),
            explanations: Explanations::default(),
            accusations: AccusationLog::default(),
            removals: RemovalLog::default(),
            observers: HeatMapBuilder::new(0),
            subjects: HeatMapBuilder::new(0),
            strategies: BTreeMap::new(),
            counts: Vec::new(),
            removed: Views::new(0),
            completed: BTreeMap::new(),
            expectations: Vec::new(),
            rings: Vec::new(),
            members: Vec::new(),
            left_out: Vec::new(),
        }
    }

    /// Builds the trace of a run with the given outcome.
    pub fn finish(self, outcome: Outcome) -> Trace {
        let mut left_out = self.left_out;
        let explanations = self.explanations.finish(&self.expectations, &self.bands);

        let (samples, width_s) = self.samples.finish();
        if width_s > 1 {
            left_out.push(format!("per-second detail: each sample covers {width_s} s"));
        }

        let observers = self.observers.finish();
        let subjects = self.subjects.finish();
        if observers.members_per_row > 1 {
            let per_row = observers.members_per_row;
            left_out.push(format!(
                "per-member detail in the heat maps: each row covers {per_row} members"
            ));
        }

        Trace {
            trace: TRACE.into(),
            format: FORMAT,
            header: self.header,
            expectations: self.expectations,
            outcome,
            bands: self.bands.finish(&mut left_out),
            samples,
            edges: self.accusations.finish(&mut left_out),
            removals: self.removals.finish(&mut left_out),
            observers,
            subjects,
            rings: self.rings,
            members: self.members,
            explanations,
            left_out,
        }
    }

    fn seconds(&self, at: Mono) -> Seconds {
        Seconds(at.since(self.origin).as_millis() as u64)
    }

    fn since_origin(&self, at: Mono) -> Mono {
        Mono(at.0.saturating_sub(self.origin.0))
    }
}

impl Listener for TraceRecorder {
    fn on_adversary(&mut self, adversary: &Adversary, liars: &[usize]) {
        self.bands.on_adversary(adversary, liars);
        self.strategies.extend(liars.iter().map(|liar| (*liar, adversary.strategy.clone())));
    }

    fn on_start(&mut self, snapshot: &WorldSnapshot<'_>) {
        let members = snapshot.world.len();
        let params = snapshot.params;
        self.origin = snapshot.now();
        self.last_sampled = snapshot.now();

        self.header.members = members;
        self.header.rings = params.rings;
        self.header.tolerance = params.tolerance;
        self.header.gossip_time_s = params.gossip_time.as_secs_f64();
        self.header.detection_s = params.detection.as_secs_f64();

        self.observers = HeatMapBuilder::new(members);
        self.subjects = HeatMapBuilder::new(members);
        let count =
            |member| MemberCounts { sent: snapshot.world.sent(member), ..MemberCounts::default() };
        self.counts = (0..members).map(count).collect();
        self.removed = Views::new(members);
    }

    fn on_action(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        action: &ScenarioAction,
        groups: &[Vec<usize>],
    ) {
        self.bands.on_action(snapshot, self.seconds(snapshot.now()).into(), action, groups);
        if let ScenarioAction::Restart(_) = action {
            for member in groups.concat() {
                self.accusations.restarted(member);
                self.removed.clear(member, snapshot.now());
            }
        }
    }

    /// Ignores the notifications of Byzantine members.
    fn on_notice(&mut self, snapshot: &WorldSnapshot<'_>, observation: &Observation) {
        if !snapshot.truth.facts[observation.observer].correct {
            return;
        }
        self.explanations.record(snapshot, observation);
        if let Some((id, false)) = observation.notice.liveness() {
            let subject = snapshot.world.index(&id);
            if snapshot.truth.facts[subject].is_running() {
                self.removed.set(observation.observer, subject, true, observation.at);
            }
        }

        let at = self.since_origin(observation.at);
        let key = |accusation: &Accusation| AccusationKey {
            accuser: snapshot.world.index(&accusation.accuser),
            accused: snapshot.world.index(&accusation.accused),
            epoch: accusation.epoch,
            ring: accusation.ring,
        };

        match &observation.notice {
            Notification::Accused { accusation } | Notification::AccusedMyself { accusation } => {
                self.accusations.accused(key(accusation), at);
            }
            Notification::Down { member, epoch, accusation } => {
                let accusation = accusation.as_deref().map(key);
                if let Some(key) = accusation {
                    self.accusations.down(key, at);
                }

                let report =
                    Report { subject: snapshot.world.index(member), epoch: *epoch, accusation };
                let was =
                    subject_state(snapshot.truth, observation.observer, &report, observation.at);
                self.removals.down(observation.observer, report, was, at.into());
            }
            Notification::Rebutted { member, epoch }
            | Notification::Updated { member, epoch }
            | Notification::Up { member, epoch } => {
                self.accusations.rebutted(snapshot.world.index(member), *epoch);
            }
            _ => {}
        }
    }

    fn on_completion(&mut self, completion: &Completion) {
        self.completed.entry(completion.operation).or_default().add(completion);
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, expected_views: &Expected) {
        let span = snapshot.now().since(self.last_sampled);
        if span.is_zero() {
            return;
        }
        self.last_sampled = snapshot.now();

        let census = Census::take(snapshot, expected_views, &self.removed);
        self.removed = Views::new(self.counts.len());

        let is_correct_and_running = |member: &usize| {
            snapshot.truth.facts[*member].correct && snapshot.truth.facts[*member].is_running()
        };
        let sent = |member: usize| snapshot.world.sent(member) - self.counts[member].sent;
        let sent = (0..self.counts.len()).filter(is_correct_and_running).map(sent).collect();
        let [calls, messages] = Operation::ALL.map(|operation| {
            samples::calls(
                self.completed.remove(&operation).unwrap_or_default(),
                span.as_secs_f64(),
            )
        });
        self.samples.push(Sample {
            at_s: self.seconds(snapshot.now()).into(),
            view: samples::spread(&census.sizes),
            expected: census.expected,
            wrong: census.wrong,
            excused: census.excused,
            calls,
            messages,
            bytes: samples::bytes(sent, span.as_secs_f64()),
            digest: format!("{:016x}", snapshot.world.digest()),
        });

        self.observers.push(&census.by_observer);
        self.subjects.push(&census.by_subject);
        for (member, count) in self.counts.iter_mut().enumerate() {
            count.sent = snapshot.world.sent(member);
            count.wrong_s += u32::from(census.by_observer[member] > 0);
            count.wronged_s += u32::from(census.by_subject[member] > 0);
            count.disturbed |= snapshot.truth.is_disturbed(member, snapshot.now());
        }
    }

    fn on_witness(&mut self, snapshot: &WorldSnapshot<'_>, witness: &Violation) {
        self.explanations.explain(snapshot, witness);
    }

    fn on_end(&mut self, snapshot: &WorldSnapshot<'_>, expectations: &[Expectation]) {
        self.expectations = expectations.to_vec();
        self.members = summaries(snapshot, &self.counts, &self.strategies, &mut self.left_out);

        let mut shown = vec![false; self.counts.len()];
        for summary in &self.members {
            shown[summary.member] = true;
        }

        let ring = |ring| Ring {
            ring,
            order: snapshot.world.ring(ring).into_iter().filter(|member| shown[*member]).collect(),
        };
        let mut rings = Vec::from_iter(0..self.header.rings);
        rings.sort_by_cached_key(|ring| Reverse(self.accusations.pairs_on(*ring)));
        self.rings = rings.into_iter().take(RINGS).map(ring).collect();
    }
}

fn subject_state(truth: &GroundTruth, observer: usize, report: &Report, at: Mono) -> SubjectState {
    let fact = &truth.facts[report.subject];
    if !fact.correct {
        SubjectState::Liar
    } else if !fact.is_running() || fact.left.is_some() || report.epoch < fact.first_epoch {
        SubjectState::Gone
    } else if !truth.connected(observer, report.subject) {
        SubjectState::Apart
    } else if truth.removal(observer, report.subject, report.epoch, at) == RemovalKind::False {
        SubjectState::Healthy
    } else {
        SubjectState::Disturbed
    }
}

fn summaries(
    snapshot: &WorldSnapshot<'_>,
    counts: &[MemberCounts],
    strategies: &BTreeMap<usize, String>,
    left_out: &mut Vec<String>,
) -> Vec<MemberSummary> {
    let summary = |(member, count): (usize, &MemberCounts)| MemberSummary {
        member,
        lies: strategies.get(&member).cloned(),
        fate: final_state(snapshot.truth, member),
        disturbed: count.disturbed,
        wrong_s: count.wrong_s,
        wronged_s: count.wronged_s,
        sent: snapshot.world.sent(member),
    };
    let mut summaries: Vec<_> = counts.iter().enumerate().map(summary).collect();

    let total = summaries.len();
    if total > SUMMARIES {
        left_out.push(format!("{} of {total} members (the least notable)", total - SUMMARIES));
        summaries.sort_by_key(notability);
        summaries.truncate(SUMMARIES);
        summaries.sort_by_key(|summary| summary.member);
    }
    summaries
}

/// Returns a sort key that puts unusual members first, and then those with the longest view errors.
fn notability(summary: &MemberSummary) -> (bool, Reverse<u32>, usize) {
    let is_unusual =
        summary.lies.is_some() || summary.fate != FinalState::Runs || summary.disturbed;
    (!is_unusual, Reverse(summary.wronged_s.max(summary.wrong_s)), summary.member)
}

fn final_state(truth: &GroundTruth, member: usize) -> FinalState {
    let fact = &truth.facts[member];
    match (fact.started, fact.left, fact.crashed) {
        (None, _, _) => FinalState::Absent,
        (_, Some(_), _) => FinalState::Left,
        (_, _, Some(_)) => FinalState::Crashed,
        _ => FinalState::Runs,
    }
}
