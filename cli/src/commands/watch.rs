//! `ifrit watch`: runs a command whenever members or services change.

use super::{args::RunningAgent, services::lookup_path};
use crate::{
    api::{
        client::{Api, EventStream},
        model::INDEX_HEADER,
    },
    output::{
        error::{bad_input, exit_code, format_error},
        warn,
    },
    settings::values::parse_duration,
};
use anyhow::Context;
use axum::http::Method;
use clap::{Args, builder::NonEmptyStringValueParser};
use serde_json::Value;
use std::{
    ffi::OsString,
    io::{Seek, Write},
    process::{Command, ExitStatus},
    sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel},
    thread,
    time::Duration,
};

/// Delay before contacting the agent, or running the command, again after a failure.
const RETRY: Duration = Duration::from_secs(1);
/// The command's delay doubles up to this, which bounds how long its repair goes unnoticed.
const RETRY_MAX: Duration = Duration::from_secs(30);
/// Duration of one blocking query.
const WAIT: Duration = Duration::from_secs(60);
/// Fields of a member that change without anything to act on.
const VOLATILE: &[&str] =
    &["state_age_ms", "rtt_ms", "heard_ms", "loss_percent", "relay", "epoch", "disabled_rings"];

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit watch --dir node1 -- ./on-members.sh
  ifrit watch --dir node1 --service web -- sh -c 'jq -r .[].addr > backends && reload-proxy'

The command runs once at the start and after each change, never concurrently, with your privileges. Its \
standard input is the current state as a JSON array: the members, or the passing instances. It does not \
run while the agent's view is incomplete. A command that fails runs again after 1 to 30 s, or on the next \
change. The watch survives restarts of the agent.")]
pub(crate) struct WatchArgs {
    #[command(flatten)]
    pub(crate) agent: RunningAgent,
    /// Watch the passing instances of this service instead of the members.
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) service: Option<String>,
    /// Watch the passing instances of all services instead of the members.
    #[arg(long, conflicts_with = "service")]
    pub(crate) services: bool,
    /// Time to wait after a change, so that a burst of changes runs the command once.
    #[arg(long, value_name = "TIME", default_value = "200ms", value_parser = parse_duration)]
    pub(crate) debounce: Duration,
    /// The command and its arguments. It is not run by a shell.
    #[arg(last = true, required = true)]
    pub(crate) command: Vec<OsString>,
}

/// Runs until interrupted.
pub(crate) fn run(args: &WatchArgs) -> anyhow::Result<()> {
    let api = args.agent.api();
    let lookup = (args.services || args.service.is_some())
        .then(|| lookup_path(args.service.as_deref(), true));

    // Report a wrong directory now. Anything else may clear by itself.
    api.get::<Value>("/v1/agent")?;

    let path = lookup.as_deref().unwrap_or("/v1/members");
    let changes = subscribe(args, lookup.clone());

    let mut handler =
        Handler { command: &args.command, handled: None, has_run: false, retry: None };
    let mut last_error: Option<String> = None;
    loop {
        match api.get::<Value>(path) {
            Ok(state) => {
                last_error = None;
                handler.on_state(&state)?;

                match handler.retry {
                    Some(delay) => _ = changes.recv_timeout(delay),
                    None => changes.recv().context("the watch has failed")?,
                }
                pause(args.debounce);
                // The next read also covers the changes that were signalled during the pause.
                _ = changes.try_recv();
            }
            Err(error) if !handler.has_run && exit_code(&error) == 2 => return Err(error),
            Err(error) => {
                let message = format_error(&error);
                if last_error.as_ref() != Some(&message) {
                    warn(format_args!("{message}; retrying"));
                    last_error = Some(message);
                }
                pause(RETRY);
            }
        }
    }
}

/// Spawns a thread that signals possible changes, including every reconnection.
fn subscribe(args: &WatchArgs, lookup: Option<String>) -> Receiver<()> {
    let dir = args.agent.dir().to_owned();
    let (sender, receiver) = sync_channel(1);

    thread::spawn(move || {
        while signal(&sender) {
            // The main thread reports the failure, when it reads the state.
            _ = match &lookup {
                Some(path) => follow_services(Api(&dir), path, &sender),
                None => Api(&dir).events().and_then(|events| follow_events(events, &sender)),
            };
            pause(RETRY);
        }
    });
    receiver
}

/// Signals a change, unless one is already pending. Returns `false` if the receiver is gone.
fn signal(sender: &SyncSender<()>) -> bool {
    !matches!(sender.try_send(()), Err(TrySendError::Disconnected(())))
}

fn follow_events(mut events: EventStream, sender: &SyncSender<()>) -> anyhow::Result<()> {
    while let Some(event) = events.next()? {
        let is_about_values = ["values-changed", "service-changed"].contains(&&*event.event);
        if is_about_values {
            continue;
        }
        if !signal(sender) {
            break;
        }
    }
    Ok(())
}

fn follow_services(api: Api<'_>, path: &str, sender: &SyncSender<()>) -> anyhow::Result<()> {
    let mut index = "0".to_owned();
    loop {
        let query = format!("{path}&index={index}&wait={}s", WAIT.as_secs());
        let response = api.send(Method::GET, &query, "", WAIT)?;
        index = response.header(INDEX_HEADER).context("the response has no index")?.to_owned();
        if !signal(sender) {
            return Ok(());
        }
    }
}

/// Returns `state` without its [`VOLATILE`] fields.
fn essence(state: &Value) -> Value {
    let mut state = state.clone();
    for row in state.as_array_mut().into_iter().flatten().filter_map(Value::as_object_mut) {
        row.retain(|key, _| !VOLATILE.contains(&key.as_str()));
    }
    state
}

/// The user's command.
struct Handler<'a> {
    command: &'a [OsString],
    /// The [`essence`] of the state with which it last ran, unless that run failed.
    handled: Option<Value>,
    has_run: bool,
    /// The delay of the next attempt, while it fails.
    retry: Option<Duration>,
}

impl Handler<'_> {
    /// Runs the command, unless it has handled this state. Fails only if it cannot be started at first.
    fn on_state(&mut self, state: &Value) -> anyhow::Result<()> {
        let essence = Some(essence(state));
        if self.handled == essence {
            return Ok(());
        }

        let failure = match self.run(state) {
            Ok(status) if status.success() => None,
            Ok(status) => Some(format!("{} failed ({status})", self.command[0].display())),
            Err(error) if self.has_run => Some(format_error(&error)),
            Err(error) => return Err(error),
        };
        self.has_run = true;

        if let Some(failure) = failure {
            let delay = self.retry.map_or(RETRY, |last| RETRY_MAX.min(last * 2));
            warn(format_args!("{failure}; it runs again within {delay:?}"));
            (self.handled, self.retry) = (None, Some(delay));
        } else {
            (self.handled, self.retry) = (essence, None);
        }
        Ok(())
    }

    fn run(&self, state: &Value) -> anyhow::Result<ExitStatus> {
        // A file instead of a pipe, so that a command that does not read its input cannot block us.
        let mut input = tempfile::tempfile().context("failed to create a temporary file")?;
        input.write_all(format!("{state}\n").as_bytes())?;
        input.rewind()?;

        let program = &self.command[0];
        let status = Command::new(program).args(&self.command[1..]).stdin(input).status();
        status.map_err(|error| bad_input(format!("failed to run {}: {error}", program.display())))
    }
}

#[expect(clippy::disallowed_methods, reason = "these threads have nothing else to do")]
fn pause(time: Duration) {
    thread::sleep(time);
}
