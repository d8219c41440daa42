//! `ifrit top`: a live terminal view of members, events and traffic.

mod draw;
mod state;

use super::args::RunningAgent;
use crate::{
    api::{
        client::{Api, MEMBERS},
        model::EventRow,
    },
    output::{Out, error::bad_input},
    settings::values::parse_duration,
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

Keys: q quits, the arrow and page keys scroll, s filters by state. Requires a terminal; in a pipeline, use \
`ifrit members`, `ifrit monitor` or `ifrit metrics`.")]
pub(crate) struct TopArgs {
    #[command(flatten)]
    pub(crate) agent: RunningAgent,
    /// Refresh interval.
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = parse_duration)]
    pub(crate) interval: Duration,
}

/// Capacity of the queue of events waiting to be drawn. On overflow, the agent drops events and
/// reports the count.
const EVENT_QUEUE_CAPACITY: usize = 256;
/// Minimum refresh interval. Faster updates would be unreadable.
const INTERVAL_MIN: Duration = Duration::from_millis(100);

/// Runs until the user quits or the agent stops.
pub(crate) fn run(args: &TopArgs, out: Out) -> anyhow::Result<()> {
    if out.json() || !std::io::stdout().is_terminal() || !std::io::stdin().is_terminal() {
        return Err(bad_input(
            "`ifrit top` requires a terminal; in a pipeline, use `ifrit members`, `ifrit monitor` or `ifrit metrics`",
        ));
    }
    // Query the agent before switching to the alternate screen, so that errors remain visible.
    let mut state = State::default();
    refresh(args.agent.dir(), &mut state)?;
    for row in args.agent.api().get::<Vec<EventRow>>("/v1/history")? {
        state.push_event(row);
    }
    let events = subscribe(args.agent.dir())?;
    let mut terminal = ratatui::try_init()?;
    let result = event_loop(&mut terminal, args, &mut state, &events);
    ratatui::try_restore()?;
    result
}

/// Spawns a thread that receives events until the agent or this process exits.
fn subscribe(dir: &Path) -> anyhow::Result<Receiver<EventRow>> {
    let mut events = Api(dir).events()?;
    let (sender, receiver) = sync_channel(EVENT_QUEUE_CAPACITY);
    thread::spawn(move || {
        while let Ok(Some(row)) = events.next() {
            if sender.send(row).is_err() {
                return;
            }
        }
    });
    Ok(receiver)
}

fn event_loop(
    terminal: &mut DefaultTerminal,
    args: &TopArgs,
    state: &mut State,
    events: &Receiver<EventRow>,
) -> anyhow::Result<()> {
    let interval = args.interval.max(INTERVAL_MIN);
    let mut next = Instant::now() + interval;
    loop {
        for row in events.try_iter() {
            state.push_event(row);
        }
        terminal.draw(|frame| draw::render(frame, state))?;
        let left = next.saturating_duration_since(Instant::now()).min(interval);
        if event::poll(left)? {
            if let Event::Key(key) = event::read()?
                && key.kind != KeyEventKind::Release
                && handle_key(key, state)
            {
                return Ok(());
            }
            continue;
        }
        refresh(args.agent.dir(), state)?;
        next = Instant::now() + interval;
    }
}

/// Handles a key press. Returns `true` if the user quit.
fn handle_key(key: KeyEvent, state: &mut State) -> bool {
    match key.code {
        KeyCode::Char('q') | KeyCode::Esc => return true,
        // In raw mode, Ctrl-C does not generate a signal.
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

/// Fetches the current members and metrics from the agent.
fn refresh(dir: &Path, state: &mut State) -> anyhow::Result<()> {
    let (members, metrics) = (Api(dir).get(MEMBERS)?, Api(dir).get("/v1/agent/metrics")?);
    state.update(members, metrics, Instant::now());
    Ok(())
}
