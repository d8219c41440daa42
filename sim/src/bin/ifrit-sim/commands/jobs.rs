//! Runs simulations concurrently, each in its own process, and reports the results in order.

use super::progress;
use ifrit_sim::{Outcome, scenario::Setting};
use indicatif::ProgressBar;
use std::{
    collections::BTreeMap,
    path::PathBuf,
    process::{Command, Output},
    sync::{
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
}

impl Job {
    /// Runs the job and returns its outcome.
    pub(super) fn outcome(&self) -> Result<Outcome, String> {
        let output = self.output(&["--json"])?;
        serde_json::from_slice(&output.stdout).map_err(|_| self.error(&output))
    }

    /// Runs the job and returns its printed summary and whether it passed.
    pub(super) fn summary(&self) -> Result<(String, bool), String> {
        let output = self.output(&[])?;
        match output.status.code() {
            Some(code @ (0 | 1)) => Ok((String::from_utf8_lossy(&output.stdout).into(), code == 0)),
            _ => Err(self.error(&output)),
        }
    }

    fn output(&self, args: &[&str]) -> Result<Output, String> {
        let program = std::env::current_exe().map_err(|error| error.to_string())?;
        let mut command = Command::new(program);
        command.arg("run").arg(&self.file).args(["--seed", &self.seed.to_string()]).args(args);
        for setting in &self.settings {
            command.arg(format!("--set={setting}"));
        }

        // Force colours. They are stripped later if the summary is written to a file.
        command.env("CLICOLOR_FORCE", "1").output().map_err(|error| error.to_string())
    }

    fn error(&self, output: &Output) -> String {
        let text = String::from_utf8_lossy(&output.stderr);
        let text = text.trim_start_matches("error: ").trim_end();
        match output.status.code() {
            Some(2) => text.into(),
            _ => format!(
                "{} with seed {} terminated abnormally: {text}",
                self.file.display(),
                self.seed
            ),
        }
    }
}

/// Executes all jobs with `run`, at most `concurrency` at a time, and calls `report` for each
/// result in order.
///
/// # Errors
/// Returns the error of the first job that fails.
pub(super) fn run<T: Send>(
    jobs: &[Job],
    concurrency: usize,
    run: impl Fn(&Job) -> Result<T, String> + Sync,
    mut report: impl FnMut(&Job, T),
) -> Result<(), String> {
    let bar = if jobs.len() < 2 { ProgressBar::hidden() } else { progress::bar(Some(jobs.len())) };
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
            bar.inc(1);
            finished.insert(i, outcome);
            while let Some(outcome) = finished.remove(&next_in_order) {
                let outcome = outcome.inspect_err(|_| bar.finish_and_clear())?;
                bar.suspend(|| report(&jobs[next_in_order], outcome));
                next_in_order += 1;
            }
        }

        bar.finish_and_clear();
        Ok(())
    })
}

/// Claims the next job that no thread has started, and returns it with its index.
fn take<'a>(next: &AtomicUsize, jobs: &'a [Job]) -> Option<(usize, &'a Job)> {
    let i = next.fetch_add(1, Ordering::Relaxed);
    Some((i, jobs.get(i)?))
}
