//! Handling of Ctrl-C, SIGTERM, SIGHUP, SIGUSR2 and stray signals.

use anyhow::Context;
use std::time::Duration;
use tokio::{
    signal::unix::{Signal, SignalKind, signal},
    time::Instant,
};

/// Window in which a repeated signal is treated as a duplicate. Terminals and systemd signal both
/// processes, and the [supervisor](super::supervisor) also forwards the signal it receives.
const DEBOUNCE: Duration = Duration::from_millis(300);

/// Listener for Ctrl-C and SIGTERM. While it exists, these signals do not terminate the process.
#[derive(Debug)]
pub(crate) struct Signals {
    interrupt: Signal,
    terminate: Signal,
    last: Option<Instant>,
}

impl Signals {
    /// Starts listening, and ignores stray signals from now on.
    pub(crate) fn new() -> anyhow::Result<Self> {
        ignore_stray_signals().context("failed to install signal handlers")?;
        let interrupt = signal(SignalKind::interrupt()).context("failed to listen for Ctrl-C")?;
        let terminate = signal(SignalKind::terminate()).context("failed to listen for SIGTERM")?;
        Ok(Self { interrupt, terminate, last: None })
    }

    /// Waits for the next Ctrl-C or SIGTERM.
    pub(crate) async fn next(&mut self) {
        loop {
            tokio::select! {
                _ = self.interrupt.recv() => {}
                _ = self.terminate.recv() => {}
            }

            if self.last.is_none_or(|last| last.elapsed() > DEBOUNCE) {
                self.last = Some(Instant::now());
                return;
            }
        }
    }
}

/// Ignores the signals that terminate a process by default, although they neither ask it to stop
/// nor report a fault. Log rotation sends SIGUSR1, for example. Must be called within a runtime.
pub(crate) fn ignore_stray_signals() -> std::io::Result<()> {
    use rustix::process::Signal as S;

    let named = [S::USR1, S::USR2, S::ALARM, S::VTALARM, S::PROF, S::IO, S::XCPU, S::XFSZ];
    for number in named.map(S::as_raw) {
        // The handler stays installed after its listener is dropped.
        drop(signal(SignalKind::from_raw(number))?);
    }

    #[cfg(target_os = "linux")]
    for number in libc::SIGRTMIN()..=libc::SIGRTMAX() {
        drop(signal(SignalKind::from_raw(number))?);
    }
    #[cfg(target_os = "linux")]
    drop(signal(SignalKind::from_raw(libc::SIGPWR))?);

    Ok(())
}

/// Listens for SIGUSR2, which stops the agent for a restart in place.
pub(crate) fn restarts() -> anyhow::Result<Signal> {
    signal(SignalKind::user_defined2()).context("failed to listen for SIGUSR2")
}

/// Listener for SIGHUP. While it exists, SIGHUP does not terminate the process.
#[derive(Debug)]
pub(crate) struct Hangups(Signal);

impl Hangups {
    pub(crate) fn new() -> anyhow::Result<Self> {
        Ok(Self(signal(SignalKind::hangup()).context("failed to listen for SIGHUP")?))
    }

    /// Waits for the next SIGHUP. Returns `false` if no more signals can be received.
    pub(crate) async fn next(&mut self) -> bool {
        self.0.recv().await.is_some()
    }
}
