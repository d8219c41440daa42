//! Records the trace of a run: a constant amount of work per notification, and one comparison of all views
//! per virtual second.

use super::{
    BAND_MEMBERS, Band, FORMAT, FinalState, Header, MemberSummary, Ring, Sample, Seconds, SubjectState,
    TRACE, Trace,
    accusations::{AccusationKey, AccusationLog},
    bins::Bins,
    heat_map::HeatMapBuilder,
    labels,
    removals::RemovalLog,
    samples,
};
use crate::{
    run::{Expectation, Expected, Listener, Outcome},
    scenario::{Action, Adversary, Scenario},
    world::{
        Observation,
        snapshot::{GroundTruth, Snapshot, Views},
    },
};
use ifrit_core::{accusation::Accusation, action::Notification, time::Mono};
use std::collections::BTreeMap;

/// Most bands in a trace.
const BANDS: usize = 200;
/// How many rings are drawn.
const RINGS: u8 = 2;
/// Most members in a trace; of more, the unusual ones are kept.
const SUMMARIES: usize = 1_000;

/// A [`Listener`](crate::Listener) that records a run; [`finish`](Self::finish) turns it into a trace.
#[derive(Debug)]
pub struct TraceRecorder {
    header: Header,
    /// When the run started.
    origin: Mono,
    /// When it last took a sample.
    looked: Mono,
    samples: Bins<Sample>,
    bands: Vec<Band>,
    accusations: AccusationLog,
    removals: RemovalLog,
    observers: HeatMapBuilder,
    subjects: HeatMapBuilder,
    lies: BTreeMap<usize, String>,
    counts: Vec<MemberCounts>,
    /// How many wrong pairs each member is in, as observer and as subject, in the present second.
    wrong: Vec<u32>,
    wronged: Vec<u32>,
    expectations: Vec<Expectation>,
    rings: Vec<Ring>,
    members: Vec<MemberSummary>,
    left_out: Vec<String>,
}

/// The counts of one member.
#[derive(Clone, Debug, Default)]
struct MemberCounts {
    degraded: bool,
    disturbed: bool,
    wrong_s: u32,
    wronged_s: u32,
    /// Bytes sent until the last sample.
    sent: u64,
}

impl TraceRecorder {
    /// For a run of `scenario`, whose file contains `text`. `members_override` is the value of `--members`.
    pub fn new(scenario: &Scenario, text: &str, seed: u64, members_override: Option<usize>) -> Self {
        let header = Header {
            name: scenario.name.clone(),
            path: scenario.file.clone(),
            scenario: text.into(),
            seed,
            members_override,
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
            looked: Mono(0),
            samples: Bins::new(samples::MOST),
            bands: Vec::new(),
            accusations: AccusationLog::default(),
            removals: RemovalLog::default(),
            observers: HeatMapBuilder::new(0),
            subjects: HeatMapBuilder::new(0),
            lies: BTreeMap::new(),
            counts: Vec::new(),
            wrong: Vec::new(),
            wronged: Vec::new(),
            expectations: Vec::new(),
            rings: Vec::new(),
            members: Vec::new(),
            left_out: Vec::new(),
        }
    }

    /// The trace of the run, which had this outcome.
    pub fn finish(mut self, outcome: Outcome) -> Trace {
        let mut left_out = self.left_out;
        self.bands.sort_by(|a, b| a.from_s.total_cmp(&b.from_s));
        if self.bands.len() > BANDS {
            left_out.push(format!("{} of {} events: the last", self.bands.len() - BANDS, self.bands.len()));
            self.bands.truncate(BANDS);
        }
        let (samples, every) = self.samples.finish();
        if every > 1 {
            left_out.push(format!("moments: a sample stands for {every} s"));
        }
        let (observers, subjects) = (self.observers.finish(), self.subjects.finish());
        if observers.members_per_row > 1 {
            let each = observers.members_per_row;
            left_out.push(format!("single members in the pictures of wrong views: a row stands for {each}"));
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
            left_out,
        }
    }

    fn band(&mut self, kind: &str, label: String, from_s: f64, until_s: Option<f64>, members: &[usize]) {
        self.bands.push(Band {
            kind: kind.into(),
            label,
            from_s,
            until_s,
            members: members.iter().copied().take(BAND_MEMBERS).collect(),
            struck: members.len(),
        });
    }

    /// Ends all bands of a kind that still last, or those of exactly these members.
    fn close(&mut self, kind: &str, now_s: f64, members: Option<&[usize]>) {
        let lasts = |band: &&mut Band| band.kind == kind && band.until_s.is_none_or(|until| until > now_s);
        let meant = |band: &&mut Band| members.is_none_or(|members| band.members == members);
        self.bands.iter_mut().filter(lasts).filter(meant).for_each(|band| band.until_s = Some(now_s));
    }

    fn seconds(&self, at: Mono) -> Seconds {
        Seconds(at.since(self.origin).as_millis() as u64)
    }

    fn since_origin(&self, at: Mono) -> Mono {
        Mono(at.0.saturating_sub(self.origin.0))
    }

    /// Compares the views that count with what they should be. Returns the sizes of both.
    fn compare(&mut self, views: &Views, right: &Expected, looks: &[usize]) -> (Vec<u32>, Vec<u32>) {
        self.wrong.fill(0);
        self.wronged.fill(0);
        let (mut sizes, mut expected) = (Vec::new(), Vec::new());
        for observer in looks {
            let Some((live, matters)) = right.of(*observer) else { continue };
            let words = views.row(*observer).iter().zip(live).zip(matters);
            for (word, ((seen, live), matters)) in words.enumerate() {
                let mut differ = (seen ^ live) & matters;
                self.wrong[*observer] += differ.count_ones();
                while differ != 0 {
                    self.wronged[word * 64 + differ.trailing_zeros() as usize] += 1;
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
    fn on_adversary(&mut self, how: &Adversary, liars: &[usize]) {
        let (from, until) = (how.from.as_secs_f64(), how.until.map(|until| until.as_secs_f64()));
        self.band("lie", how.strategy.clone(), from, until, liars);
        self.lies.extend(liars.iter().map(|liar| (*liar, how.strategy.clone())));
    }

    fn on_start(&mut self, snapshot: &Snapshot<'_>) {
        let members = snapshot.world.len();
        let params = snapshot.params;
        (self.origin, self.looked) = (snapshot.now(), snapshot.now());
        self.header.members = members;
        (self.header.rings, self.header.tolerance) = (params.rings, params.tolerance);
        (self.header.delta_s, self.header.detection_s) =
            (params.delta.as_secs_f64(), params.detection.as_secs_f64());
        (self.observers, self.subjects) = (HeatMapBuilder::new(members), HeatMapBuilder::new(members));
        let count = |member| MemberCounts { sent: snapshot.world.sent(member), ..MemberCounts::default() };
        self.counts = (0..members).map(count).collect();
        (self.wrong, self.wronged) = (vec![0; members], vec![0; members]);
    }

    fn on_action(&mut self, snapshot: &Snapshot<'_>, what: &Action, members: &[usize]) {
        let now_s = self.seconds(snapshot.now()).into();
        match what {
            Action::Heal {} => self.close("partition", now_s, None),
            Action::Partition { .. } => self.close("partition", now_s, None),
            Action::Skew { .. } => self.close("skew", now_s, Some(members)),
            _ => {}
        }
        let until_s = match what.span() {
            Some(span) => Some(now_s + span.as_secs_f64()),
            None if labels::lasts(what) => None,
            None => Some(now_s),
        };
        self.band(what.name(), labels::label(what, members.len()), now_s, until_s, members);
    }

    /// Ignores the notifications of Byzantine members.
    fn on_notice(&mut self, snapshot: &Snapshot<'_>, what: &Observation) {
        if !snapshot.truth.facts[what.observer].correct {
            return;
        }
        let at = self.since_origin(what.at);
        let charge = |accusation: &Accusation| AccusationKey {
            accuser: snapshot.world.index(&accusation.accuser),
            accused: snapshot.world.index(&accusation.accused),
            epoch: accusation.epoch,
            ring: accusation.ring,
        };
        match &what.notice {
            Notification::Accused { accusation } | Notification::AccusedMyself { accusation } => {
                self.accusations.accused(charge(accusation), at);
            }
            Notification::Down { accusation } => {
                let charge = charge(accusation);
                self.accusations.down(charge, at);
                let was = was(snapshot.truth, what.observer, &charge, what.at);
                self.removals.down(what.observer, charge, was, at.into());
            }
            Notification::Rebutted { member, epoch }
            | Notification::Updated { member, epoch }
            | Notification::Up { member, epoch } => {
                self.accusations.answered(snapshot.world.index(member), *epoch);
            }
            Notification::Degraded { member } => self.counts[snapshot.world.index(member)].degraded = true,
            _ => {}
        }
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, right: &Expected) {
        let span = snapshot.now().since(self.looked);
        if span.is_zero() {
            return;
        }
        self.looked = snapshot.now();
        let looks: Vec<_> = (0..self.counts.len()).filter(|member| right.of(*member).is_some()).collect();
        let (view, expected) = self.compare(snapshot.views, right, &looks);
        let runs =
            |member: &usize| snapshot.truth.facts[*member].correct && snapshot.truth.facts[*member].runs();
        let sent = |member: usize| snapshot.world.sent(member) - self.counts[member].sent;
        let sent = (0..self.counts.len()).filter(runs).map(sent).collect();
        self.samples.push(Sample {
            at_s: self.seconds(snapshot.now()).into(),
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
        self.members = summaries(snapshot, &self.counts, &self.lies, &mut self.left_out);
        let mut shown = vec![false; self.counts.len()];
        self.members.iter().for_each(|summary| shown[summary.member] = true);
        let ring = |ring| Ring {
            ring,
            order: snapshot.world.ring(ring).into_iter().filter(|member| shown[*member]).collect(),
        };
        self.rings = (0..RINGS.min(self.header.rings)).map(ring).collect();
    }
}

fn was(truth: &GroundTruth, observer: usize, charge: &AccusationKey, at: Mono) -> SubjectState {
    let fact = &truth.facts[charge.accused];
    if !fact.correct {
        SubjectState::Liar
    } else if !fact.runs() || fact.left.is_some() || charge.epoch < fact.born {
        SubjectState::Gone
    } else if !truth.connected(observer, charge.accused) {
        SubjectState::Apart
    } else if truth.removal(observer, charge.accused, charge.epoch, at)
        == crate::world::snapshot::Removal::False
    {
        SubjectState::Healthy
    } else {
        SubjectState::Disturbed
    }
}

fn summaries(
    snapshot: &Snapshot<'_>,
    counts: &[MemberCounts],
    lies: &BTreeMap<usize, String>,
    left_out: &mut Vec<String>,
) -> Vec<MemberSummary> {
    let summary = |(member, count): (usize, &MemberCounts)| MemberSummary {
        member,
        lies: lies.get(&member).cloned(),
        fate: fate(snapshot.truth, member),
        degraded: count.degraded,
        disturbed: count.disturbed,
        wrong_s: count.wrong_s,
        wronged_s: count.wronged_s,
        sent: snapshot.world.sent(member),
    };
    let mut summaries: Vec<_> = counts.iter().enumerate().map(summary).collect();
    if summaries.len() > SUMMARIES {
        left_out.push(format!(
            "{} of {} members: the most ordinary",
            summaries.len() - SUMMARIES,
            summaries.len()
        ));
        let ordinary = |summary: &MemberSummary| {
            let is_special = summary.lies.is_some()
                || summary.fate != FinalState::Runs
                || summary.degraded
                || summary.disturbed;
            (!is_special, std::cmp::Reverse(summary.wronged_s.max(summary.wrong_s)), summary.member)
        };
        summaries.sort_by_key(ordinary);
        summaries.truncate(SUMMARIES);
        summaries.sort_by_key(|summary| summary.member);
    }
    summaries
}

fn fate(truth: &GroundTruth, member: usize) -> FinalState {
    let fact = &truth.facts[member];
    match (fact.started, fact.left, fact.crashed) {
        (None, _, _) => FinalState::Absent,
        (_, Some(_), _) => FinalState::Left,
        (_, _, Some(_)) => FinalState::Crashed,
        _ => FinalState::Runs,
    }
}
