//! `ifrit top`: members, events and traffic, live in the terminal.

mod draw;
mod state;

use super::args::RunningAgent;
use crate::{
    api::{
        control::{
            Request, Response,
            client::{ANSWER_TIMEOUT, ask, unexpected},
        },
        model::EventRow,
    },
    output::{Out, error::bad_input},
};
use clap::Args;
use ratatui::{
    DefaultTerminal,
    crossterm::event::{self, Event, KeyCode, KeyEvent, KeyEventKind, KeyModifiers},
};
use state::State;
use std::{
    io::IsTerminal,
    path::Path,
    sync::mpsc::{Receiver, sync_channel},
    thread,
    time::{Duration, Instant},
};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit top --dir node1
  ifrit top --dir node1 --interval 5s

Keys: q quits, arrow and page keys scroll, s selects a state. It needs a terminal; in a pipe use `ifrit \
members`, `ifrit monitor` and `ifrit metrics`.")]
pub(crate) struct TopArgs {
    #[command(flatten)]
    pub(crate) agent: RunningAgent,
    /// Time between two updates.
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = humantime::parse_duration)]
    pub(crate) interval: Duration,
}

/// Events that wait to be drawn. With more, the agent drops some and reports how many.
const EVENTS_WAITING: usize = 256;
/// Nobody can read faster updates.
const INTERVAL_MIN: Duration = Duration::from_millis(100);

/// Runs until a key ends it, or until the agent stops.
pub(crate) fn run(args: &TopArgs, out: Out) -> anyhow::Result<()> {
    if out.json() || !std::io::stdout().is_terminal() || !std::io::stdin().is_terminal() {
        return Err(bad_input(
            "`ifrit top` needs a terminal; in a pipe use `ifrit members`, `ifrit monitor` and `ifrit metrics`",
        ));
    }
    // Errors must appear before the screen is taken.
    let mut state = State::default();
    look(args.agent.dir(), &mut state)?;
    let events = watch(args.agent.dir())?;
    let mut terminal = ratatui::try_init()?;
    let ended = live(&mut terminal, args, &mut state, &events);
    ratatui::try_restore()?;
    ended
}

/// Receives events. The thread ends with the agent, or with this process.
fn watch(dir: &Path) -> anyhow::Result<Receiver<EventRow>> {
    let mut answers = ask(dir, &Request::Monitor, None)?;
    let (tell, told) = sync_channel(EVENTS_WAITING);
    thread::spawn(move || {
        while let Ok(Some(Response::Event(row))) = answers.next() {
            if tell.send(row).is_err() {
                return;
            }
        }
    });
    Ok(told)
}

fn live(
    terminal: &mut DefaultTerminal,
    args: &TopArgs,
    state: &mut State,
    events: &Receiver<EventRow>,
) -> anyhow::Result<()> {
    let interval = args.interval.max(INTERVAL_MIN);
    let mut next = Instant::now() + interval;
    loop {
        events.try_iter().for_each(|row| state.happened(row));
        terminal.draw(|frame| draw::all(frame, state))?;
        let left = next.saturating_duration_since(Instant::now()).min(interval);
        if event::poll(left)? {
            if let Event::Key(key) = event::read()?
                && key.kind != KeyEventKind::Release
                && pressed(key, state)
            {
                return Ok(());
            }
            continue;
        }
        look(args.agent.dir(), state)?;
        next = Instant::now() + interval;
    }
}

/// Handles a key. Returns whether to quit.
fn pressed(key: KeyEvent, state: &mut State) -> bool {
    match key.code {
        KeyCode::Char('q') | KeyCode::Esc => return true,
        // In raw mode a terminal sends no signal.
        KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => return true,
        KeyCode::Down | KeyCode::Char('j') => state.scroll(1),
        KeyCode::Up | KeyCode::Char('k') => state.scroll(-1),
        KeyCode::PageDown => state.scroll(20),
        KeyCode::PageUp => state.scroll(-20),
        KeyCode::Char('s') => state.next_filter(),
        _ => {}
    }
    false
}

/// Updates members and numbers.
fn look(dir: &Path, state: &mut State) -> anyhow::Result<()> {
    let (mut members, mut figures) = (Vec::new(), Vec::new());
    for question in [Request::Members, Request::Metrics] {
        let mut answers = ask(dir, &question, Some(ANSWER_TIMEOUT))?;
        while let Some(tell) = answers.next()? {
            match tell {
                Response::Member(row) => members.push(row),
                Response::Figure(row) => figures.push(row),
                _ => return unexpected(),
            }
        }
    }
    state.seen(members, figures, Instant::now());
    Ok(())
}
