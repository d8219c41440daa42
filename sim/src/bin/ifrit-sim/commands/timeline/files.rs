//! Reads what a member has recorded: the inputs of a run, and the timeline beside them.

use crate::commands::output::about;
use ifrit_core::recorder::{self, ReplayError, Replayed, Step};
use ifrit_driver::driver::timeline::{self, Seen, Sighting, Subject};
use ifrit_node::pki::RingVerifier;
use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// One run of a member.
pub(in crate::commands) struct Recording {
    pub(in crate::commands) file: PathBuf,
    /// Empty if only the timeline is left.
    inputs: Vec<u8>,
    pub(super) stored: Option<StoredRun>,
}

/// The part of a timeline that belongs to one run.
pub(super) struct StoredRun {
    pub(super) observer: Subject,
    pub(super) started_ms: u64,
    /// The first is a view.
    pub(super) lines: Vec<Sighting>,
}

/// Returns `true` if a file was written by a member, rather than by the simulator.
pub(in crate::commands) fn is_recording(bytes: &[u8]) -> bool {
    bytes.starts_with(&recorder::MAGIC) || bytes.starts_with(timeline::MAGIC) || is_blank(bytes)
}

/// Returns `true` if a failed start or a power failure has left nothing of a file's beginning.
fn is_blank(bytes: &[u8]) -> bool {
    bytes.iter().take(recorder::MAGIC.len()).all(|byte| *byte == 0)
}

/// Returns the runs in these files: one for a file of inputs, and all for a timeline.
///
/// # Errors
/// Fails if a timeline beside a file cannot be read.
pub(in crate::commands) fn recordings(
    files: &[PathBuf],
    contents: Vec<Vec<u8>>,
) -> Result<Vec<Recording>, String> {
    let mut with_inputs = Vec::new();
    let mut without = Vec::new();

    for (file, bytes) in files.iter().zip(contents) {
        let is_timeline = bytes.starts_with(timeline::MAGIC)
            || is_blank(&bytes) && !stored_runs(&bytes).is_empty();
        let mut runs = stored_runs(&timeline_of(file, is_timeline.then_some(&bytes))?);

        // Inputs in a format that this version cannot read do not say which run they are.
        let started = recorder::started(&bytes);
        if is_timeline && runs.is_empty() {
            return Err(about(file, "the timeline is empty"));
        }
        if is_blank(&bytes) && runs.is_empty() {
            eprintln!("warning: {}", about(file, "nothing was recorded in this file"));
            continue;
        }
        if started.is_none() && !runs.is_empty() {
            without.extend(runs.into_iter().map(|run| Recording {
                file: file.clone(),
                inputs: Vec::new(),
                stored: Some(run),
            }));
            continue;
        }

        runs.retain(|run| started.is_some_and(|now| now.wall.as_unix_millis() == run.started_ms));
        with_inputs.push(Recording { file: file.clone(), inputs: bytes, stored: runs.pop() });
    }

    // A pattern such as `member.rec*` names a run more than once.
    for recording in without {
        if with_inputs.iter().all(|other| other.run() != recording.run()) {
            with_inputs.push(recording);
        }
    }
    if with_inputs.is_empty() { Err("nothing was recorded".into()) } else { Ok(with_inputs) }
}

/// Returns the timeline that `file` belongs to. `own` is its content, if it is itself a timeline.
fn timeline_of(file: &Path, own: Option<&Vec<u8>>) -> Result<Vec<u8>, String> {
    let without = |path: &Path, is_suffix: fn(&str) -> bool| {
        let has_it = path.extension().and_then(|it| it.to_str()).is_some_and(is_suffix);
        if has_it { path.with_extension("") } else { path.to_owned() }
    };
    let unnumbered = without(file, |suffix| suffix.parse::<u16>().is_ok());

    for recording in [file.to_owned(), without(&unnumbered, |suffix| suffix == "timeline")] {
        let mut bytes = Vec::new();
        for part in timeline::files(&recording) {
            match fs::read(&part) {
                Ok(part) => bytes.extend(part.into_iter().chain(*b"\n")),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(about(&part, error)),
            }
        }

        let is_part = timeline::files(&recording).iter().any(|part| part == file);
        if !bytes.is_empty() && (own.is_none() || is_part) {
            return Ok(bytes);
        }
    }
    Ok(own.cloned().unwrap_or_default())
}

fn stored_runs(bytes: &[u8]) -> Vec<StoredRun> {
    let mut runs: Vec<StoredRun> = Vec::new();
    for line in bytes
        .split(|byte| *byte == b'\n')
        .filter_map(|line| serde_json::from_slice::<Sighting>(line).ok())
    {
        if let Seen::View { observer, started_ms, .. } = &line.seen
            && runs.last().is_none_or(|run| run.started_ms != *started_ms)
        {
            runs.push(StoredRun {
                observer: observer.clone(),
                started_ms: *started_ms,
                lines: Vec::new(),
            });
        }

        // After a failed write, the member repeats its last view.
        let Some(run) = runs.last_mut() else { continue };
        if run.lines.last().is_none_or(|last| last.elapsed_ms <= line.elapsed_ms) {
            run.lines.push(line);
        }
    }
    runs
}

impl Recording {
    /// Replays the inputs, if there are any. Only if no timeline says what happened after a
    /// divergence does the replay go on.
    pub(in crate::commands) fn replay(
        &self,
        on_step: impl FnMut(Step<'_>),
    ) -> Option<Result<Replayed, ReplayError>> {
        let verifier = Arc::new(RingVerifier);
        match self.stored {
            _ if self.inputs.is_empty() => None,
            Some(_) => Some(recorder::replay_with(&self.inputs, verifier, on_step)),
            None => Some(recorder::replay_beyond(&self.inputs, verifier, on_step)),
        }
    }

    fn run(&self) -> Option<(ifrit_core::MemberId, u64)> {
        self.stored.as_ref().map(|run| (run.observer.id, run.started_ms))
    }
}
