//! The supervisor: a small parent process of the agent. If the agent exits abnormally, the
//! supervisor immediately notifies its peers of the cause (R21). It holds no key, only the wills
//! that the agent signed in advance.
//!
//! The supervisor forwards signals and systemd notifications and exits with the agent's exit code,
//! so scripts and service managers see a single process. If the supervisor itself is killed, the
//! agent reports this and exits, because it could no longer be stopped through its parent.

use crate::settings::{Settings, agent::AgentSettings};
use anyhow::Context;
use ifrit_core::records::Cause;
use ifrit_driver::store::{exit_cause, publish_will};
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

/// Environment variable that passes the supervisor's PID to the agent.
const SUPERVISOR_PID_VAR: &str = "_IFRIT_SUPERVISOR";
/// Signal that the kernel sends to the agent when its supervisor exits.
const PARENT_DEATH_SIGNAL: (Signal, SignalKind) = (Signal::USR1, SignalKind::user_defined1());
/// Signals that the supervisor forwards to the agent. systemd's watchdog sends `ABORT`.
const FORWARDED_SIGNALS: [Signal; 6] =
    [Signal::HUP, Signal::INT, Signal::QUIT, Signal::ABORT, Signal::TERM, Signal::USR2];
/// Maximum length of a systemd notification.
const NOTIFICATION_MAX: usize = 4096;

/// Returns `true` if this process runs under a supervisor.
pub(crate) fn is_supervised() -> bool {
    env::var_os(SUPERVISOR_PID_VAR).is_some()
}

/// Re-executes the current command as a child process and waits for it to exit. Returns the exit
/// code, or `None` if the child could not be started.
pub(crate) fn supervise(settings: &AgentSettings) -> Option<u8> {
    let oom_kills_before = oom_kills();
    let (pid, status) = match run_child() {
        Ok(ended) => ended,
        Err(error) => {
            tracing::warn!(
                "running without a supervisor, so crash detection will be slower: {error:#}"
            );
            return None;
        }
    };

    let cause = match exit_cause(status) {
        Some(Cause::Signal(9)) if oom_kills() > oom_kills_before => Some(Cause::OutOfMemory),
        cause => cause,
    };
    if let Some(cause) = cause {
        match publish_will(settings.dir(), pid, cause) {
            Ok(()) => tracing::warn!(%cause, "agent exited; notified peers of the cause"),
            // An agent that failed to start has left no wills and has already logged the reason.
            Err(error) => {
                tracing::debug!(%cause, %error, "agent exited; failed to notify peers")
            }
        }
    }

    Some(exit_code(status))
}

/// Maps an exit status to an exit code as a shell does. Re-raising the signal does not work for
/// every signal, and never works as PID 1.
fn exit_code(status: ExitStatus) -> u8 {
    let code = status.code().or_else(|| Some(128 + status.signal()?));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1)
}

/// Runs the agent to completion and returns its PID and exit status.
fn run_child() -> anyhow::Result<(u32, ExitStatus)> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut signals = listen_for_signals()?;
        let systemd = Relay::new()?;
        let mut child = start(systemd.as_ref())?;
        let pid = child.id();

        let mut exit = spawn_blocking(move || child.wait());
        loop {
            select! {
                status = &mut exit => return Ok((pid, status.context("failed to wait for the agent")??)),
                Some(signal) = signals.recv() => forward_signal(pid, signal),
                () = Relay::forward(systemd.as_ref()) => {}
            }
        }
    })
}

fn start(systemd: Option<&Relay>) -> io::Result<Child> {
    let mut args = env::args_os();
    let mut command = Command::new(env::current_exe()?);
    command
        .arg0(args.next().unwrap_or_default())
        .args(args)
        .env(SUPERVISOR_PID_VAR, std::process::id().to_string());

    if let Some(systemd) = systemd {
        // WATCHDOG_PID refers to the supervisor, not to the agent.
        command.env("NOTIFY_SOCKET", systemd.path()).env_remove("WATCHDOG_PID");
    }
    command.spawn()
}

fn listen_for_signals() -> io::Result<mpsc::Receiver<Signal>> {
    super::signals::ignore_stray_signals()?;

    let (sender, received) = mpsc::channel(FORWARDED_SIGNALS.len());
    for number in FORWARDED_SIGNALS {
        let mut signals = signal(SignalKind::from_raw(number.as_raw()))?;
        let sender = sender.clone();
        tokio::spawn(async move {
            while signals.recv().await.is_some() {
                if sender.send(number).await.is_err() {
                    break;
                }
            }
        });
    }
    Ok(received)
}

fn forward_signal(pid: u32, signal: Signal) {
    if let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) {
        // The agent may have just exited.
        let _ = kill_process(pid, signal);
    }
}

/// Relays the agent's notifications to systemd, which accepts them only from the process that it
/// started.
struct Relay {
    socket: UnixDatagram,
    dir: TempDir,
}

impl Relay {
    /// Creates the relay, or returns `None` if systemd does not expect notifications.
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

    /// Forwards a single notification.
    async fn forward(relay: Option<&Self>) {
        let Some(Self { socket, .. }) = relay else { return pending().await };

        let mut buffer = [0; NOTIFICATION_MAX];
        let received = socket.recv(&mut buffer).await;
        let text = received.ok().and_then(|len| std::str::from_utf8(&buffer[..len]).ok());

        if let Some(text) = text
            && let Err(error) = sd_notify::notify(&[NotifyState::Custom(text.trim_end())])
        {
            tracing::debug!("failed to notify systemd: {error}");
        }
    }
}

/// Returns the number of OOM kills in this process's cgroup (service or container).
fn oom_kills() -> Option<u64> {
    let groups = std::fs::read_to_string("/proc/self/cgroup").ok()?;
    groups.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        // cgroup v2 and v1, respectively.
        let file = match controllers {
            "" => format!("/sys/fs/cgroup{path}/memory.events"),
            "memory" => format!("/sys/fs/cgroup/memory{path}/memory.oom_control"),
            _ => return None,
        };

        let text = std::fs::read_to_string(file).ok()?;
        text.lines().find_map(|line| line.strip_prefix("oom_kill ")?.parse().ok())
    })
}

/// Listener that detects the death of the agent's supervisor.
pub(crate) struct Watch(Option<(Signals, u32)>);

impl Watch {
    pub(crate) fn new() -> anyhow::Result<Self> {
        let Ok(supervisor_pid) = env::var(SUPERVISOR_PID_VAR) else { return Ok(Self(None)) };

        let signals = signal(PARENT_DEATH_SIGNAL.1)
            .context("failed to listen for the parent death signal")?;
        // On other platforms, the agent keeps running if its supervisor is killed.
        #[cfg(any(target_os = "linux", target_os = "freebsd"))]
        rustix::process::set_parent_process_death_signal(Some(PARENT_DEATH_SIGNAL.0))?;

        // No signal arrives if the supervisor has exited before this point.
        let parent = parent_id();
        anyhow::ensure!(supervisor_pid == parent.to_string(), "the supervisor has exited");
        Ok(Self(Some((signals, parent))))
    }

    /// Completes when the supervisor is killed, which is the only way it can exit before the agent.
    pub(crate) async fn killed(&mut self) {
        let Some((signals, supervisor)) = &mut self.0 else { return pending().await };

        // The signal alone proves nothing. Anyone may send it, and the kernel sends it whenever the
        // agent's parent thread exits. The parent's PID changes only with the last such thread.
        while parent_id() == *supervisor {
            signals.recv().await;
        }
    }
}

/// Publishes the will on behalf of a killed supervisor. The member must already be stopped, or it
/// would rebut its own will.
pub(crate) fn report_supervisor_killed(dir: &Path) {
    if let Err(error) = publish_will(dir, std::process::id(), Cause::Signal(9)) {
        tracing::debug!(%error, "failed to notify peers");
    }
}
