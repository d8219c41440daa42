//! Records the trace of a run, at constant cost per notification plus one comparison of all views
//! per virtual second.

use super::{
    FORMAT, Header, Sample, TRACE, Trace, bands::BandLog, bins::Bins, census::Census,
    explanations::Explanations, labels, playback::PlaybackRecorder, samples,
};
use crate::{
    run::{
        CallCounter, Completion, Expectation, Expected, Listener, Operation, Outcome, Violation,
    },
    scenario::{Adversary, Scenario, ScenarioAction},
    world::{
        Annotation, Observation,
        snapshot::{Views, WorldSnapshot},
    },
};
use ifrit_core::Mono;
use std::collections::BTreeMap;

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
    playback: Option<PlaybackRecorder>,
    /// Per member, the seconds for which its view was wrong.
    wrong_s: Vec<u32>,
    /// Per member, the bytes that it had sent at the last sample.
    sent: Vec<u64>,
    /// Per observer, the running members that it has removed since the last sample.
    removed: Views,
    /// The calls and messages that have ended since the last sample.
    completed: BTreeMap<Operation, CallCounter>,
    expectations: Vec<Expectation>,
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
            has_load: scenario.at.iter().any(|at| matches!(at.action, ScenarioAction::Load(_))),
            has_program: false,
            version: env!("CARGO_PKG_VERSION").into(),
            members: 0,
            until_s: scenario.until.as_secs_f64(),
        };
        Self {
            header,
            origin: Mono::ORIGIN,
            last_sampled: Mono::ORIGIN,
            samples: Bins::new(samples::SAMPLES_MAX),
            bands: BandLog::default(),
            explanations: Explanations::default(),
            playback: None,
            wrong_s: Vec::new(),
            sent: Vec::new(),
            removed: Views::new(0),
            completed: BTreeMap::new(),
            expectations: Vec::new(),
        }
    }

    /// Also records every event of every view, which only the page needs.
    #[must_use]
    pub fn with_playback(self) -> Self {
        Self { playback: Some(PlaybackRecorder::default()), ..self }
    }

    /// Records that the members run the user's program, which `ifrit-sim` cannot repeat.
    pub(crate) fn with_program(mut self) -> Self {
        self.header.has_program = true;
        self
    }

    /// Builds the trace of a run with the given outcome.
    pub fn finish(self, outcome: Outcome) -> Trace {
        let mut left_out = Vec::new();
        let explanations = self.explanations.finish(&self.expectations, &self.bands);

        let (samples, width_s) = self.samples.finish();
        if width_s > 1 {
            left_out.push(format!("per-second detail: each sample covers {width_s} s"));
        }

        let until_ms = (self.header.until_s * 1e3).round() as u64;
        Trace {
            trace: TRACE.into(),
            format: FORMAT,
            header: self.header,
            expectations: self.expectations,
            outcome,
            bands: self.bands.finish(&mut left_out),
            samples,
            wrong_s: self.wrong_s,
            playback: self.playback.map(|it| it.finish(until_ms)).unwrap_or_default(),
            explanations,
            left_out,
        }
    }

    fn seconds(&self, at: Mono) -> f64 {
        at.since(self.origin).as_millis() as f64 / 1e3
    }

    fn tell_playback(&mut self, call: impl FnOnce(&mut PlaybackRecorder)) {
        if let Some(playback) = &mut self.playback {
            call(playback);
        }
    }
}

impl Listener for TraceRecorder {
    fn on_adversary(&mut self, adversary: &Adversary, liars: &[usize]) {
        self.bands.on_adversary(adversary, liars);
        self.tell_playback(|playback| playback.on_adversary(adversary, liars));
    }

    fn on_start(&mut self, snapshot: &WorldSnapshot<'_>) {
        let members = snapshot.world.len();
        self.origin = snapshot.now();
        self.last_sampled = snapshot.now();

        self.header.members = members;
        self.wrong_s = vec![0; members];
        self.sent = (0..members).map(|member| snapshot.world.sent(member)).collect();
        self.removed = Views::new(members);
        self.tell_playback(|playback| playback.on_start(snapshot));
    }

    fn on_action(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        action: &ScenarioAction,
        groups: &[Vec<usize>],
    ) {
        self.bands.on_action(snapshot, self.seconds(snapshot.now()), action, groups);
        self.tell_playback(|playback| playback.on_action(snapshot, action, groups));

        if let ScenarioAction::Restart(_) = action {
            for member in groups.concat() {
                self.removed.clear(member, snapshot.now());
            }
        }
    }

    fn on_notice(&mut self, snapshot: &WorldSnapshot<'_>, observation: &Observation) {
        self.tell_playback(|playback| playback.on_notice(snapshot, observation));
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
    }

    fn on_note(&mut self, snapshot: &WorldSnapshot<'_>, note: &Annotation) {
        self.tell_playback(|playback| playback.on_note(snapshot, note));
    }

    fn on_completion(&mut self, completion: &Completion) {
        self.completed.entry(completion.operation).or_default().add(completion);
        self.tell_playback(|playback| playback.on_completion(completion));
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, expected_views: &Expected) {
        let span = snapshot.now().since(self.last_sampled);
        if span.is_zero() {
            return;
        }
        self.last_sampled = snapshot.now();
        self.tell_playback(|playback| playback.on_second(snapshot, expected_views));

        let census = Census::take(snapshot, expected_views, &self.removed);
        self.removed = Views::new(self.sent.len());

        let is_correct_and_running = |member: &usize| {
            snapshot.truth.facts[*member].correct && snapshot.truth.facts[*member].is_running()
        };
        let sent = |member: usize| snapshot.world.sent(member) - self.sent[member];
        let sent = (0..self.sent.len()).filter(is_correct_and_running).map(sent).collect();
        let [calls, messages] = Operation::ALL.map(|operation| {
            samples::calls(
                self.completed.remove(&operation).unwrap_or_default(),
                span.as_secs_f64(),
            )
        });
        self.samples.push(Sample {
            at_s: self.seconds(snapshot.now()),
            view: samples::spread(&census.sizes),
            expected: census.expected,
            wrong: census.wrong,
            excused: census.excused,
            calls,
            messages,
            bytes: samples::bytes(sent, span.as_secs_f64()),
            digest: format!("{:016x}", snapshot.world.digest()),
        });

        for (member, sent) in self.sent.iter_mut().enumerate() {
            *sent = snapshot.world.sent(member);
        }
        for observer in census.wrong_views {
            self.wrong_s[observer] += 1;
        }
    }

    fn on_witness(&mut self, snapshot: &WorldSnapshot<'_>, witness: &Violation) {
        self.explanations.explain(snapshot, witness);
    }

    fn on_end(&mut self, _: &WorldSnapshot<'_>, expectations: &[Expectation]) {
        self.expectations = expectations.to_vec();
    }
}
