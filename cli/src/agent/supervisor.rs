//! The keeper: a small parent process of the agent. When the agent ends without a goodbye, the keeper tells the other
//! members at once, and why (R25). It has no key, only the wills that the agent has signed in advance.
//!
//! It passes on signals and what systemd must know, and ends with the agent's exit code, so that scripts and service
//! managers see one process. If the keeper itself is killed, the agent reports that and ends: nobody could stop it any more.

use crate::settings::{Settings, agent::AgentSettings};
use anyhow::Context;
use ifrit_core::cause::Cause;
use ifrit_node::store::{exit_cause, publish_will};
use rustix::process::{Pid, Signal, kill_process};
use sd_notify::NotifyState;
use std::{
    env,
    future::pending,
    io,
    os::unix::process::{CommandExt, ExitStatusExt, parent_id},
    path::Path,
    process::{Child, Command, ExitStatus},
};
use tempfile::TempDir;
use tokio::{
    net::UnixDatagram,
    select,
    signal::unix::{Signal as Signals, SignalKind, signal},
    sync::mpsc,
    task::spawn_blocking,
};

/// In the agent's environment: the process id of its keeper.
const KEEPER: &str = "_IFRIT_KEEPER";
/// What the system sends the agent when its keeper ends.
const KEEPER_ENDED: (Signal, SignalKind) = (Signal::USR1, SignalKind::user_defined1());
/// Signals that others send to the keeper but mean for the agent. systemd's watchdog sends `ABORT`.
const PASSED_ON: [Signal; 6] =
    [Signal::HUP, Signal::INT, Signal::QUIT, Signal::ABORT, Signal::TERM, Signal::USR2];
/// systemd's messages are lines of this length at most.
const NOTIFICATION_MAX: usize = 4096;

/// Whether this process has a keeper.
pub(crate) fn is_kept() -> bool {
    env::var_os(KEEPER).is_some()
}

/// Runs this command again as a child, and waits for its end. Returns the exit code, or `None` if no child can be started.
pub(crate) fn keep(settings: &AgentSettings) -> Option<u8> {
    let out_of_memory = oom_kills();
    let (pid, status) = match run_child() {
        Ok(ended) => ended,
        Err(error) => {
            tracing::warn!("if the agent crashes, the others find out later: it has no keeper: {error:#}");
            return None;
        }
    };
    let cause = match exit_cause(status) {
        Some(Cause::Signal(9)) if oom_kills() > out_of_memory => Some(Cause::OutOfMemory),
        cause => cause,
    };
    if let Some(cause) = cause {
        match publish_will(settings.dir(), pid, cause) {
            Ok(()) => tracing::warn!(%cause, "the agent has ended, and the others know why"),
            // An agent that did not start has left nothing, and has said why.
            Err(error) => {
                tracing::debug!(%cause, %error, "the agent has ended, and the others find out by themselves")
            }
        }
    }
    Some(exit_code(status))
}

/// Like a shell, because a process cannot end by every signal, and as process 1 by none.
fn exit_code(status: ExitStatus) -> u8 {
    let code = status.code().or_else(|| Some(128 + status.signal()?));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1)
}

/// Returns the child's process id, and how it ended.
fn run_child() -> anyhow::Result<(u32, ExitStatus)> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut signals = passed_on()?;
        let systemd = Relay::new()?;
        let mut child = start(systemd.as_ref())?;
        let pid = child.id();
        let mut end = spawn_blocking(move || child.wait());
        loop {
            select! {
                status = &mut end => return Ok((pid, status.context("cannot wait for the agent")??)),
                Some(signal) = signals.recv() => pass_on(pid, signal),
                () = Relay::pass_on(systemd.as_ref()) => {}
            }
        }
    })
}

fn start(systemd: Option<&Relay>) -> io::Result<Child> {
    let mut args = env::args_os();
    let mut command = Command::new(env::current_exe()?);
    command.arg0(args.next().unwrap_or_default()).args(args).env(KEEPER, std::process::id().to_string());
    if let Some(systemd) = systemd {
        // WATCHDOG_PID names the keeper.
        command.env("NOTIFY_SOCKET", systemd.path()).env_remove("WATCHDOG_PID");
    }
    command.spawn()
}

fn passed_on() -> io::Result<mpsc::Receiver<Signal>> {
    let (sender, received) = mpsc::channel(PASSED_ON.len());
    for number in PASSED_ON {
        let (mut signals, sender) = (signal(SignalKind::from_raw(number.as_raw()))?, sender.clone());
        tokio::spawn(
            async move { while signals.recv().await.is_some() && sender.send(number).await.is_ok() {} },
        );
    }
    Ok(received)
}

fn pass_on(pid: u32, signal: Signal) {
    if let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) {
        // It may have ended just now.
        let _ = kill_process(pid, signal);
    }
}

/// The socket for the agent's notifications: systemd accepts them only from the process that it has started.
struct Relay {
    socket: UnixDatagram,
    dir: TempDir,
}

impl Relay {
    /// `None` if systemd expects no notifications.
    fn new() -> anyhow::Result<Option<Self>> {
        if env::var_os("NOTIFY_SOCKET").is_none() {
            return Ok(None);
        }
        let dir = tempfile::tempdir()?;
        let socket = UnixDatagram::bind(Self::path_in(dir.path()))?;
        Ok(Some(Self { socket, dir }))
    }

    fn path_in(dir: &Path) -> std::path::PathBuf {
        dir.join("notify")
    }

    fn path(&self) -> std::path::PathBuf {
        Self::path_in(self.dir.path())
    }

    /// Passes on one notification.
    async fn pass_on(relay: Option<&Self>) {
        let Some(Self { socket, .. }) = relay else { return pending().await };
        let mut buffer = [0; NOTIFICATION_MAX];
        let received = socket.recv(&mut buffer).await;
        let text = received.ok().and_then(|len| std::str::from_utf8(&buffer[..len]).ok());
        if let Some(text) = text {
            let passed = sd_notify::notify(&[NotifyState::Custom(text.trim_end())]);
            passed.unwrap_or_else(|error| tracing::debug!("cannot notify systemd: {error}"));
        }
    }
}

/// How many processes the kernel has killed because this service or container had no memory left.
fn oom_kills() -> Option<u64> {
    let groups = std::fs::read_to_string("/proc/self/cgroup").ok()?;
    groups.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        // The files of cgroups 2 and 1.
        let file = match controllers {
            "" => format!("/sys/fs/cgroup{path}/memory.events"),
            "memory" => format!("/sys/fs/cgroup/memory{path}/memory.oom_control"),
            _ => return None,
        };
        let text = std::fs::read_to_string(file).ok()?;
        text.lines().find_map(|line| line.strip_prefix("oom_kill ")?.parse().ok())
    })
}

/// What the agent knows of its keeper.
pub(crate) struct Watch(Option<Signals>);

impl Watch {
    pub(crate) fn new() -> anyhow::Result<Self> {
        let Some(keeper) = env::var(KEEPER).ok() else { return Ok(Self(None)) };
        let signals = signal(KEEPER_ENDED.1).context("cannot listen for the keeper's end")?;
        // Elsewhere, an agent whose keeper was killed runs on.
        #[cfg(any(target_os = "linux", target_os = "freebsd"))]
        rustix::process::set_parent_process_death_signal(Some(KEEPER_ENDED.0))?;
        anyhow::ensure!(keeper == parent_id().to_string(), "the keeper has ended");
        Ok(Self(Some(signals)))
    }

    /// Returns when the keeper was killed: it ends by itself only after the agent.
    pub(crate) async fn killed(&mut self) {
        match &mut self.0 {
            Some(signals) => _ = signals.recv().await,
            None => pending().await,
        }
    }
}

/// The agent does the keeper's work for the last time. The member must have stopped, or it would answer its own will.
pub(crate) fn report_killed_keeper(dir: &Path) {
    let reported = publish_will(dir, std::process::id(), Cause::Signal(9));
    reported.unwrap_or_else(|error| tracing::debug!(%error, "the others find out by themselves"));
}
