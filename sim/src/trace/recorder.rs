//! Records the trace of a run, at constant cost per notification plus one comparison of all views
//! per virtual second.

use super::{
    BAND_MEMBERS, Band, FORMAT, FinalState, Header, MemberSummary, Ring, Sample, Seconds,
    SubjectState, TRACE, Trace,
    accusations::{AccusationKey, AccusationLog},
    bins::Bins,
    heat_map::HeatMapBuilder,
    labels,
    removals::{RemovalLog, Report},
    samples,
    workload::Workload,
    wrong_pairs::{Pair, WrongPairs},
};
use crate::{
    run::{Expectation, Expected, Listener, Outcome},
    scenario::{Action, Adversary, Scenario},
    world::{
        Observation,
        snapshot::{GroundTruth, Removal, Snapshot, Views},
    },
};
use ifrit_core::{Mono, Notification, records::Accusation};
use std::{cmp::Reverse, collections::BTreeMap};

/// Maximum number of bands in a trace.
const BANDS: usize = 200;
/// Number of rings drawn in a report.
const RINGS: u8 = 2;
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
    bands: Vec<Band>,
    /// The application's work, by the name of its action.
    workloads: BTreeMap<&'static str, Workload>,
    wrong_pairs: WrongPairs,
    accusations: AccusationLog,
    removals: RemovalLog,
    observers: HeatMapBuilder,
    subjects: HeatMapBuilder,
    strategies: BTreeMap<usize, String>,
    counts: Vec<MemberCounts>,
    /// Per member, the number of view errors in the current second as observer (`wrong`) and as
    /// subject (`wronged`).
    wrong: Vec<u32>,
    wronged: Vec<u32>,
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
            version: env!("CARGO_PKG_VERSION").into(),
            members: 0,
            rings: 0,
            tolerance: 0,
            delta_s: 0.0,
            detection_s: 0.0,
            until_s: scenario.until.as_secs_f64(),
        };
        Self {
            header,
            origin: Mono(0),
            last_sampled: Mono(0),
            samples: Bins::new(samples::SAMPLES_MAX),
            bands: Vec::new(),
            workloads: BTreeMap::new(),
            wrong_pairs: WrongPairs::default(),
            accusations: AccusationLog::default(),
            removals: RemovalLog::default(),
            observers: HeatMapBuilder::new(0),
            subjects: HeatMapBuilder::new(0),
            strategies: BTreeMap::new(),
            counts: Vec::new(),
            wrong: Vec::new(),
            wronged: Vec::new(),
            expectations: Vec::new(),
            rings: Vec::new(),
            members: Vec::new(),
            left_out: Vec::new(),
        }
    }

    /// Builds the trace of a run with the given outcome.
    pub fn finish(mut self, outcome: Outcome) -> Trace {
        let mut left_out = self.left_out;
        let wrong_pair = self.wrong_pairs.finish(&self.expectations).filter(|_| !outcome.passed());

        self.bands.extend(self.workloads.into_iter().map(|(kind, work)| work.into_band(kind)));
        self.bands.sort_by(|a, b| a.from_s.total_cmp(&b.from_s));
        if self.bands.len() > BANDS {
            let total = self.bands.len();
            left_out.push(format!("the last {} of {total} events", total - BANDS));
            self.bands.truncate(BANDS);
        }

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
            bands: self.bands,
            samples,
            edges: self.accusations.finish(&mut left_out),
            removals: self.removals.finish(&mut left_out),
            observers,
            subjects,
            rings: self.rings,
            members: self.members,
            wrong_pair,
            left_out,
        }
    }

    fn band(
        &mut self,
        kind: &str,
        label: String,
        from_s: f64,
        until_s: Option<f64>,
        members: &[usize],
    ) {
        self.bands.push(Band {
            kind: kind.into(),
            label,
            from_s,
            until_s,
            members: members.iter().copied().take(BAND_MEMBERS).collect(),
            struck: members.len(),
        });
    }

    /// Ends all open bands of the given kind, or only those that affect exactly `members`.
    fn close(&mut self, kind: &str, now_s: f64, members: Option<&[usize]>) {
        let is_open =
            |band: &&mut Band| band.kind == kind && band.until_s.is_none_or(|until| until > now_s);
        // A band lists only its first few members.
        let is_selected = |band: &&mut Band| {
            members.is_none_or(|all| band.struck == all.len() && all.starts_with(&band.members))
        };

        for band in self.bands.iter_mut().filter(is_open).filter(is_selected) {
            band.until_s = Some(now_s);
        }
    }

    fn seconds(&self, at: Mono) -> Seconds {
        Seconds(at.since(self.origin).as_millis() as u64)
    }

    fn since_origin(&self, at: Mono) -> Mono {
        Mono(at.0.saturating_sub(self.origin.0))
    }

    /// Compares the views of `observers` with the expected views. Returns the actual and expected
    /// sizes.
    fn compare(
        &mut self,
        views: &Views,
        expected_views: &Expected,
        observers: &[usize],
        now: Seconds,
    ) -> (Vec<u32>, Vec<u32>) {
        self.wrong.fill(0);
        self.wronged.fill(0);

        let mut sizes = Vec::new();
        let mut expected = Vec::new();
        for observer in observers {
            let Some((live, matters)) = expected_views.of(*observer) else { continue };

            let words = views.row(*observer).iter().zip(live).zip(matters);
            for (word, ((seen, live), matters)) in words.enumerate() {
                let mut differ = (seen ^ live) & matters;
                self.wrong[*observer] += differ.count_ones();
                while differ != 0 {
                    let member = word * 64 + differ.trailing_zeros() as usize;
                    self.wronged[member] += 1;
                    self.wrong_pairs.add(Pair { observer: *observer, member }, now);
                    differ &= differ - 1;
                }
            }

            sizes.push(views.count(*observer) as u32);
            expected.push(live.iter().map(|word| word.count_ones()).sum());
        }
        (sizes, expected)
    }
}

impl Listener for TraceRecorder {
    fn on_adversary(&mut self, adversary: &Adversary, liars: &[usize]) {
        let from_s = adversary.from.as_secs_f64();
        let until_s = adversary.until.map(|until| until.as_secs_f64());
        self.band("lie", adversary.strategy.clone(), from_s, until_s, liars);
        self.strategies.extend(liars.iter().map(|liar| (*liar, adversary.strategy.clone())));
    }

    fn on_start(&mut self, snapshot: &Snapshot<'_>) {
        let members = snapshot.world.len();
        let params = snapshot.params;
        self.origin = snapshot.now();
        self.last_sampled = snapshot.now();

        self.header.members = members;
        self.header.rings = params.rings;
        self.header.tolerance = params.tolerance;
        self.header.delta_s = params.delta.as_secs_f64();
        self.header.detection_s = params.detection.as_secs_f64();

        self.observers = HeatMapBuilder::new(members);
        self.subjects = HeatMapBuilder::new(members);
        let count =
            |member| MemberCounts { sent: snapshot.world.sent(member), ..MemberCounts::default() };
        self.counts = (0..members).map(count).collect();
        self.wrong = vec![0; members];
        self.wronged = vec![0; members];
    }

    fn on_action(&mut self, snapshot: &Snapshot<'_>, action: &Action, groups: &[Vec<usize>]) {
        let members = &groups.concat()[..];
        let now_s = self.seconds(snapshot.now()).into();
        if !action.is_fault() {
            let workload = self.workloads.entry(action.name());
            workload.or_insert_with(|| Workload::new(now_s)).add(now_s, members);
            return;
        }

        match action {
            Action::Heal {} => {
                self.close("partition", now_s, None);
                self.close("cut", now_s, None);
            }
            Action::Partition { .. } => self.close("partition", now_s, None),
            Action::Skew { .. } => self.close("skew", now_s, Some(members)),
            _ => {}
        }

        let until_s = match action.span() {
            Some(span) => Some(now_s + span.as_secs_f64()),
            None if labels::is_ongoing(action) => None,
            None => Some(now_s),
        };
        self.band(action.name(), labels::label(action, members.len()), now_s, until_s, members);
    }

    /// Ignores the notifications of Byzantine members.
    fn on_notice(&mut self, snapshot: &Snapshot<'_>, observation: &Observation) {
        if !snapshot.truth.facts[observation.observer].correct {
            return;
        }
        self.wrong_pairs.record(observation);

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

                if was == SubjectState::Healthy {
                    let pair = Pair { observer: observation.observer, member: report.subject };
                    self.wrong_pairs.false_removal(snapshot, pair, at.into());
                }
            }
            Notification::Rebutted { member, epoch }
            | Notification::Updated { member, epoch }
            | Notification::Up { member, epoch } => {
                self.accusations.rebutted(snapshot.world.index(member), *epoch);
            }
            _ => {}
        }
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, expected_views: &Expected) {
        let span = snapshot.now().since(self.last_sampled);
        if span.is_zero() {
            return;
        }
        self.last_sampled = snapshot.now();

        let observers: Vec<_> =
            (0..self.counts.len()).filter(|member| expected_views.of(*member).is_some()).collect();
        let now = self.seconds(snapshot.now());
        let (view, expected) = self.compare(snapshot.views, expected_views, &observers, now);
        self.wrong_pairs.end_sample(snapshot, now);

        let is_correct_and_running = |member: &usize| {
            snapshot.truth.facts[*member].correct && snapshot.truth.facts[*member].is_running()
        };
        let sent = |member: usize| snapshot.world.sent(member) - self.counts[member].sent;
        let sent = (0..self.counts.len()).filter(is_correct_and_running).map(sent).collect();
        self.samples.push(Sample {
            at_s: now.into(),
            view: samples::spread(&view),
            expected: samples::spread(&expected),
            wrong: self.wrong.iter().map(|wrong| u64::from(*wrong)).sum(),
            bytes: samples::bytes(sent, span.as_secs_f64()),
            digest: format!("{:016x}", snapshot.world.digest()),
        });

        self.observers.push(&self.wrong);
        self.subjects.push(&self.wronged);
        for (member, count) in self.counts.iter_mut().enumerate() {
            count.sent = snapshot.world.sent(member);
            count.wrong_s += u32::from(self.wrong[member] > 0);
            count.wronged_s += u32::from(self.wronged[member] > 0);
            count.disturbed |= snapshot.truth.is_disturbed(member, snapshot.now());
        }
    }

    fn on_end(&mut self, snapshot: &Snapshot<'_>, expectations: Vec<Expectation>) {
        self.expectations = expectations;
        self.members = summaries(snapshot, &self.counts, &self.strategies, &mut self.left_out);

        let mut shown = vec![false; self.counts.len()];
        for summary in &self.members {
            shown[summary.member] = true;
        }

        let ring = |ring| Ring {
            ring,
            order: snapshot.world.ring(ring).into_iter().filter(|member| shown[*member]).collect(),
        };
        self.rings = (0..RINGS.min(self.header.rings)).map(ring).collect();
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
    } else if truth.removal(observer, report.subject, report.epoch, at) == Removal::False {
        SubjectState::Healthy
    } else {
        SubjectState::Disturbed
    }
}

fn summaries(
    snapshot: &Snapshot<'_>,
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
