//! Repeats a simulated run from its trace, and compares the digests of both, second by second.
//!
//! The traces of real members (`ifrit agent --record`) belong to the core: see [`ifrit_core::recorder`].

use crate::{
    run::{self, Expected, Listener, Options, Outcome},
    scenario::{Error, Scenario},
    trace::{Sample, Trace},
    world::snapshot::Snapshot,
};
use ifrit_core::time::Mono;
use std::fmt;

/// One second of the repeated run.
#[derive(Clone, Copy, Debug, PartialEq)]
struct DigestSample {
    at_s: f64,
    digest: u64,
    views: (u32, u32),
}

/// The result of a repeated run.
#[derive(Clone, Debug, PartialEq)]
pub struct Repetition {
    /// How many samples of the trace were equal.
    pub equal: usize,
    /// The first sample that was not.
    pub differs: Option<Difference>,
    /// The outcome of the repeated run.
    pub outcome: Outcome,
}

/// The first difference between a run and its repetition.
#[derive(Clone, Debug, PartialEq)]
pub struct Difference {
    /// The time of the last equal sample in seconds; 0 if there is none.
    pub after_s: f64,
    /// The time of the first different one.
    pub at_s: f64,
    /// The smallest and the largest view at that time: in the trace, and in the repetition.
    pub views: [(u32, u32); 2],
    /// The version of the simulator that wrote the trace.
    pub version: String,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [then, now] = self.views;
        writeln!(f, "this run differs from the recorded one between {} and {} s", self.after_s, self.at_s)?;
        writeln!(
            f,
            "  live views at {} s: {} to {} then, {} to {} now",
            self.at_s, then.0, then.1, now.0, now.1
        )?;
        write!(f, "  the trace was made by version {}, this is {}", self.version, env!("CARGO_PKG_VERSION"))
    }
}

/// Runs the scenario of a trace again, and compares.
///
/// # Errors
/// The scenario in the trace is not valid.
pub fn repeat(trace: &Trace) -> Result<Repetition, Error> {
    let header = &trace.header;
    let scenario = Scenario::parse(&header.path, &header.scenario, header.members_override)?;
    let mut seconds = DigestLog::default();
    let outcome = run::run(&scenario, header.seed, Options { listener: Some(&mut seconds) })?;
    let same = |sample: &&Sample| seconds.at(sample.at_s).is_some_and(|now| now.has_done(sample));
    let equal = trace.samples.iter().take_while(same).count();
    let differs = trace.samples.get(equal).map(|sample| Difference {
        after_s: equal.checked_sub(1).map_or(0.0, |last| trace.samples[last].at_s),
        at_s: sample.at_s,
        views: [(sample.view.min, sample.view.max), seconds.at(sample.at_s).map_or((0, 0), |now| now.views)],
        version: header.version.clone(),
    });
    Ok(Repetition { equal, differs, outcome })
}

/// Records the digest of every second.
#[derive(Debug, Default)]
struct DigestLog {
    origin: Mono,
    seen: Vec<DigestSample>,
}

impl DigestLog {
    fn at(&self, at_s: f64) -> Option<&DigestSample> {
        // Both are whole milliseconds, so this compares them.
        self.seen.iter().find(|second| (second.at_s - at_s).abs() < 5e-4)
    }
}

impl DigestSample {
    fn has_done(&self, sample: &Sample) -> bool {
        format!("{:016x}", self.digest) == sample.digest
    }
}

impl Listener for DigestLog {
    fn on_start(&mut self, snapshot: &Snapshot<'_>) {
        self.origin = snapshot.now();
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, _: &Expected) {
        let facts = snapshot.truth.facts.iter().enumerate();
        let looks = facts.filter(|(_, fact)| fact.correct && fact.runs());
        let sizes: Vec<_> = looks.map(|(member, _)| snapshot.views.count(member) as u32).collect();
        let views = (sizes.iter().min().copied().unwrap_or(0), sizes.iter().max().copied().unwrap_or(0));
        let at_s = snapshot.now().since(self.origin).as_millis() as f64 / 1000.0;
        self.seen.push(DigestSample { at_s, digest: snapshot.world.digest(), views });
    }
}
