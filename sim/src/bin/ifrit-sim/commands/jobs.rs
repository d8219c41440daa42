//! Runs simulations concurrently, each in its own process, and reports the results in order.

use super::{CommandResult, output, progress::Progress};
use ifrit_sim::{
    Outcome, run_command,
    scenario::{Inputs, Setting},
};
use std::{
    collections::BTreeMap,
    io::{self, Write},
    path::PathBuf,
    process::{Command, Output, Stdio},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc,
    },
    thread,
};

#[derive(Clone, Debug)]
pub(super) struct Job {
    pub(super) file: PathBuf,
    pub(super) seed: u64,
    pub(super) settings: Vec<Setting>,
    /// The [encoded](encode) files as the parent has read them. They may have changed since.
    pub(super) inputs: Arc<[u8]>,
}

pub(super) fn encode(inputs: &Inputs) -> Result<Arc<[u8]>, String> {
    postcard::to_vec(inputs).map(Arc::from).map_err(|_| "the files' names must be UTF-8".into())
}

/// Reads what the parent of a job has sent.
pub(super) fn receive_inputs() -> Result<Inputs, String> {
    let mut bytes = Vec::new();
    io::copy(&mut io::stdin(), &mut bytes).map_err(|error| error.to_string())?;
    postcard::from_bytes(&bytes).map_err(|error| error.to_string())
}

/// The reason why a job has no result.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum JobError {
    /// The scenario cannot run with this seed.
    #[error("{0}")]
    Invalid(String),
    /// The process has panicked, or was killed.
    #[error("terminated abnormally: {0}")]
    Abnormal(String),
}

impl Job {
    /// Returns the command that repeats the job.
    pub(super) fn command(&self) -> String {
        run_command(&self.file.to_string_lossy(), self.seed, &self.settings)
    }

    /// Runs the job and returns its outcome.
    pub(super) fn outcome(&self) -> Result<Outcome, JobError> {
        let output = self.output(&["--json"])?;
        serde_json::from_slice(&output.stdout).map_err(|_| error(&output))
    }

    /// Runs the job and returns its printed summary and whether it passed.
    pub(super) fn summary(&self) -> Result<(String, bool), JobError> {
        let output = self.output(&[])?;
        match output.status.code() {
            Some(code @ (0 | 1)) => Ok((String::from_utf8_lossy(&output.stdout).into(), code == 0)),
            _ => Err(error(&output)),
        }
    }

    fn output(&self, args: &[&str]) -> Result<Output, JobError> {
        let abnormal = |error: std::io::Error| JobError::Abnormal(error.to_string());
        let program = std::env::current_exe().map_err(abnormal)?;
        let mut command = Command::new(program);
        command.arg("run").arg(&self.file).args(["--seed", &self.seed.to_string()]).args(args);
        for setting in &self.settings {
            command.arg(format!("--set={setting}"));
        }

        // Force colours. They are stripped later if the summary is written to a file.
        command.env("CLICOLOR_FORCE", "1").arg("--inputs-on-stdin");
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());

        // The child reads all of this before it writes. If it fails earlier, its output says why.
        let mut child = command.spawn().map_err(abnormal)?;
        _ = child.stdin.take().expect("stdin is piped").write_all(&self.inputs);
        child.wait_with_output().map_err(abnormal)
    }
}

fn error(output: &Output) -> JobError {
    // Lines about the progress may come first.
    let text = anstream::adapter::strip_str(&String::from_utf8_lossy(&output.stderr)).to_string();
    match (output.status.code(), text.split_once("error: ")) {
        (Some(2), Some((_, reason))) => JobError::Invalid(reason.trim_end().into()),
        _ => JobError::Abnormal(format!("{}: {}", output.status, text.trim())),
    }
}

/// Counts the results of jobs, so that one without a result does not discard the others.
#[derive(Debug, Default)]
pub(super) struct Tally {
    runs: usize,
    failed: usize,
    invalid: usize,
}

impl Tally {
    /// Records whether a job has passed, or prints its error.
    pub(super) fn add(&mut self, job: &Job, result: Result<bool, &JobError>) {
        self.runs += 1;
        match result {
            Ok(has_passed) => self.failed += usize::from(!has_passed),
            Err(JobError::Abnormal(_)) => self.failed += 1,
            Err(JobError::Invalid(_)) => self.invalid += 1,
        }

        if let Err(error) = result {
            output::error(&format!("{error}\n  in: {}", job.command()));
        }
    }

    pub(super) fn finish(self) -> CommandResult {
        match self.invalid {
            0 => Ok(self.failed == 0),
            invalid => Err(format!("{invalid} of {} runs had invalid input", self.runs)),
        }
    }
}

/// Executes all jobs with `run`, at most `concurrency` at a time, and calls `report` for each
/// result in order, until that fails.
pub(super) fn run<T: Send>(
    jobs: &[Job],
    concurrency: usize,
    run: impl Fn(&Job) -> T + Sync,
    mut report: impl FnMut(&Job, T) -> Result<(), String>,
) -> Result<(), String> {
    let progress = Progress::new(Some(jobs.len() as u64), "runs");
    let next = AtomicUsize::new(0);
    let concurrency = concurrency.clamp(1, jobs.len().max(1));

    thread::scope(|scope| {
        let (tx, rx) = mpsc::sync_channel(concurrency);
        for _ in 0..concurrency {
            let tx = tx.clone();
            let next = &next;
            let run = &run;
            scope.spawn(move || {
                while let Some((i, job)) = take(next, jobs) {
                    if tx.send((i, run(job))).is_err() {
                        return;
                    }
                }
            });
        }
        // The loop below ends when the last sender is dropped.
        drop(tx);

        // Results that arrive early wait here for those before them.
        let mut finished = BTreeMap::new();
        let mut next_in_order = 0;
        for (i, outcome) in rx {
            progress.inc();
            finished.insert(i, outcome);
            while let Some(outcome) = finished.remove(&next_in_order) {
                progress.suspend(|| report(&jobs[next_in_order], outcome))?;
                next_in_order += 1;
            }
        }
        Ok(())
    })
}

/// Claims the next job that no thread has started, and returns it with its index.
fn take<'a>(next: &AtomicUsize, jobs: &'a [Job]) -> Option<(usize, &'a Job)> {
    let i = next.fetch_add(1, Ordering::Relaxed);
    Some((i, jobs.get(i)?))
}
