//! Handling of Ctrl-C, SIGTERM and SIGHUP.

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
    pub(crate) fn new() -> anyhow::Result<Self> {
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
