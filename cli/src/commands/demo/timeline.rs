//! Demo output: one line per step, with its result and duration.

use crate::output::{BAD, BOLD, DIM, GOOD, Out, format_duration, paint};
use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;
use std::{
    io::IsTerminal,
    time::{Duration, Instant},
};

const SPINNER_INTERVAL: Duration = Duration::from_millis(80);

pub(super) struct Timeline {
    out: Out,
    started: Instant,
}

pub(super) struct Running {
    name: &'static str,
    started: Instant,
    /// Progress spinner, shown only on a terminal.
    spinner: Option<ProgressBar>,
}

#[derive(Serialize)]
struct StepLine<'a> {
    step: &'a str,
    ok: bool,
    ms: u64,
    detail: String,
}

#[derive(Serialize)]
struct LastLine {
    ok: bool,
    members: usize,
    ms: u64,
}

impl Timeline {
    pub(super) fn new(out: Out, members: usize) -> anyhow::Result<Self> {
        if !out.json() {
            let title = paint(BOLD, format!("Ifrit demo: {members} members on this machine"));
            out.text(format!("{title}, each with its own UDP socket and key.\n"))?;
        }
        Ok(Self { out, started: Instant::now() })
    }

    pub(super) fn begin(&self, name: &'static str, description: &'static str) -> Running {
        let is_interactive =
            !self.out.json() && std::io::stdout().is_terminal() && std::io::stderr().is_terminal();
        Running {
            name,
            started: Instant::now(),
            spinner: is_interactive.then(|| spinner(name, description)),
        }
    }

    /// Prints the result of a step: a summary line followed by details.
    pub(super) fn end(
        &self,
        step: Running,
        result: &anyhow::Result<Vec<String>>,
    ) -> anyhow::Result<()> {
        let elapsed = step.started.elapsed();
        if let Some(spinner) = &step.spinner {
            spinner.finish_and_clear();
        }

        let lines = match result {
            Ok(lines) => lines.clone(),
            Err(error) => vec![format!("{error:#}")],
        };
        let ok = result.is_ok();
        let line = StepLine { step: step.name, ok, ms: ms(elapsed), detail: lines.join("; ") };
        self.out.print(&line, text(&step, ok, elapsed, &lines))
    }

    /// Prints the final summary line.
    pub(super) fn close(&self, ok: bool, members: usize) -> anyhow::Result<()> {
        let elapsed = self.started.elapsed();
        let outcome = if ok { paint(GOOD, "all steps passed") } else { paint(BAD, "failed") };
        let text = format!("\n  {outcome}: {members} members, {}", format_duration(elapsed));
        self.out.print(&LastLine { ok, members, ms: ms(elapsed) }, text)
    }
}

fn spinner(name: &str, description: &'static str) -> ProgressBar {
    let style = ProgressStyle::with_template("  {spinner} {prefix:<17}{elapsed:>9}   {wide_msg}");
    let style = style.unwrap_or_else(|_| ProgressStyle::default_spinner());

    let spinner = ProgressBar::new_spinner()
        .with_style(style)
        .with_prefix(name.to_owned())
        .with_message(description);
    spinner.enable_steady_tick(SPINNER_INTERVAL);
    spinner
}

fn text(step: &Running, ok: bool, elapsed: Duration, lines: &[String]) -> String {
    let mark = if ok { paint(GOOD, "✓") } else { paint(BAD, "✗") };
    let elapsed = paint(DIM, format!("{:>6} ms", elapsed.as_millis()));
    let first = lines.first().map_or("", String::as_str);

    let mut text = format!("  {mark} {:<17}{elapsed}   {first}", step.name);
    for line in lines.iter().skip(1) {
        text += &format!("\n{:33}{}", "", paint(DIM, line));
    }
    text
}

fn ms(elapsed: Duration) -> u64 {
    elapsed.as_millis().try_into().unwrap_or(u64::MAX)
}
