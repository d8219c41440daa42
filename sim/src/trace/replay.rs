//! Replays a simulated run from its trace, comparing the digests second by second.
//!
//! Traces of real members (`ifrit agent --record`) are handled by the core. See
//! [`ifrit_core::recorder`].

use crate::{
    run::{self, Expected, Listener, Options, Outcome},
    scenario::{Error, Scenario},
    trace::{Sample, Trace},
    world::snapshot::WorldSnapshot,
};
use ifrit_core::Mono;
use std::fmt;

/// The digest and view sizes for one second of the replayed run.
#[derive(Clone, Copy, Debug, PartialEq)]
struct DigestSample {
    at_s: f64,
    digest: u64,
    views: (u32, u32),
}

/// The result of a replay.
#[derive(Clone, Debug, PartialEq)]
pub struct ReplayResult {
    /// Number of trace samples that matched.
    pub equal: usize,
    /// The first mismatch, if any.
    pub differs: Option<TraceDifference>,
    /// The outcome of the replayed run.
    pub outcome: Outcome,
}

/// The first difference between a run and its replay.
#[derive(Clone, Debug, PartialEq)]
pub struct TraceDifference {
    /// Time of the last matching sample in seconds, or 0 if there is none.
    pub after_s: f64,
    /// Time of the first mismatching sample.
    pub at_s: f64,
    /// Smallest and largest view size at that time, first in the trace and then in the replay.
    pub views: [(u32, u32); 2],
    /// The version of the simulator that wrote the trace.
    pub version: String,
}

impl fmt::Display for TraceDifference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [recorded, replayed] = self.views;
        writeln!(
            f,
            "this run differs from the recorded one between {} and {} s",
            self.after_s, self.at_s
        )?;
        writeln!(
            f,
            "  live views at {} s: {} to {} recorded, {} to {} replayed",
            self.at_s, recorded.0, recorded.1, replayed.0, replayed.1
        )?;
        write!(
            f,
            "  the trace was recorded by version {}; this is version {}",
            self.version,
            env!("CARGO_PKG_VERSION")
        )
    }
}

/// Reruns the scenario of a trace and compares the results.
///
/// # Errors
/// Fails if the scenario in the trace is invalid.
pub fn rerun(trace: &Trace, options: Options<'_>) -> Result<ReplayResult, Error> {
    let header = &trace.header;
    let scenario = Scenario::parse(&header.path, &header.scenario, None)?;
    let mut log = DigestLog::default();
    let mut listeners: Vec<&mut dyn Listener> = vec![&mut log];
    for listener in options.listeners {
        listeners.push(listener);
    }
    let outcome = run::run_with(&scenario, header.seed, Options { listeners })?;

    let is_reproduced =
        |sample: &&Sample| log.at(sample.at_s).is_some_and(|replayed| replayed.matches(sample));
    let equal = trace.samples.iter().take_while(is_reproduced).count();
    let differs = trace.samples.get(equal).map(|sample| TraceDifference {
        after_s: equal.checked_sub(1).map_or(0.0, |last| trace.samples[last].at_s),
        at_s: sample.at_s,
        views: [
            (sample.view.min, sample.view.max),
            log.at(sample.at_s).map_or((0, 0), |replayed| replayed.views),
        ],
        version: header.version.clone(),
    });

    Ok(ReplayResult { equal, differs, outcome })
}

/// Records the digest of every second.
#[derive(Debug, Default)]
struct DigestLog {
    origin: Mono,
    seen: Vec<DigestSample>,
}

impl DigestLog {
    fn at(&self, at_s: f64) -> Option<&DigestSample> {
        // Both times are whole milliseconds, so this tolerance amounts to an equality test.
        self.seen.iter().find(|second| (second.at_s - at_s).abs() < 5e-4)
    }
}

impl DigestSample {
    fn matches(&self, sample: &Sample) -> bool {
        format!("{:016x}", self.digest) == sample.digest
    }
}

impl Listener for DigestLog {
    fn on_start(&mut self, snapshot: &WorldSnapshot<'_>) {
        self.origin = snapshot.now();
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, _: &Expected) {
        let facts = snapshot.truth.facts.iter().enumerate();
        let observers = facts.filter(|(_, fact)| fact.correct && fact.is_running());
        let sizes: Vec<_> =
            observers.map(|(member, _)| snapshot.views.count(member) as u32).collect();
        let smallest = sizes.iter().min().copied().unwrap_or(0);
        let largest = sizes.iter().max().copied().unwrap_or(0);

        let at_s = snapshot.now().since(self.origin).as_millis() as f64 / 1000.0;
        self.seen.push(DigestSample {
            at_s,
            digest: snapshot.world.digest(),
            views: (smallest, largest),
        });
    }
}
