//! Notifies systemd of readiness, status and life (sd_notify(3)), if it has started the command with
//! `Type=notify`.

use ifrit_tokio::Client;
use sd_notify::NotifyState;
use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// Time between two status updates, unless the watchdog needs them more often.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// A member whose contacts do not answer counts as started after this time. Otherwise `systemctl restart`
/// would wait for ever while the others are down.
const JOIN_PATIENCE: Duration = Duration::from_secs(60);

/// What systemd knows of this process. Locked while a notification is sent, so that the last one is true.
static STAGE: Mutex<Stage> = Mutex::new(Stage::Starting);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Starting,
    Ready,
    /// Nothing that follows changes it.
    Stopping,
}

fn stage() -> MutexGuard<'static, Stage> {
    STAGE.lock().unwrap_or_else(PoisonError::into_inner)
}

fn is_listening() -> bool {
    std::env::var_os("NOTIFY_SOCKET").is_some()
}

/// The process has started.
pub(crate) fn ready(status: &str) {
    let mut stage = stage();
    *stage = Stage::Ready;
    send(&[NotifyState::Ready, NotifyState::Status(status)]);
}

/// The process cannot start yet, for a reason that may pass. systemd gives it more time.
pub(crate) fn waiting(status: &str) {
    let more = u32::try_from(JOIN_PATIENCE.as_micros()).unwrap_or(u32::MAX);
    send(&[NotifyState::ExtendTimeoutUsec(more), NotifyState::Status(status)]);
}

/// The process is stopping.
pub(crate) fn stopping() {
    let mut stage = stage();
    *stage = Stage::Stopping;
    send(&[NotifyState::Stopping, NotifyState::Status("stopping")]);
}

/// Runs `reload`, which reads the settings again, and notifies systemd before and after it.
pub(crate) async fn reloading<T>(reload: impl Future<Output = T>) -> T {
    // Before READY systemd expects no reload.
    let notifies = *stage() == Stage::Ready && is_listening();
    if notifies {
        let now = NotifyState::monotonic_usec_now().ok();
        let states: Vec<_> = [NotifyState::Reloading].into_iter().chain(now).collect();
        send(&states);
    }
    let done = reload.await;
    let stage = stage();
    if notifies && *stage == Stage::Ready {
        send(&[NotifyState::Ready]);
    }
    done
}

/// Sends one datagram to a socket of this machine.
fn send(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::debug!("cannot notify systemd: {error}");
    }
}

/// Notifies systemd until the member stops: when it has joined, of its status, and that its loop runs.
pub(crate) async fn follow(client: Client) {
    if !is_listening() {
        return;
    }
    let every = sd_notify::watchdog_enabled().map_or(LOOK_EVERY, |limit| LOOK_EVERY.min(limit / 3));
    let (started, mut last) = (Instant::now(), String::new());
    // The query runs inside the member's loop, so the watchdog notices a loop that hangs.
    while let Ok(look) = client.query(|node| Look::at(&node.view())).await {
        let status = look.status();
        let is_ready = look.is_ready(started.elapsed());
        {
            let mut stage = stage();
            send(&notifications(&mut stage, is_ready, &status, status != last));
        }
        last = status;
        if look.joined {
            sleep(every).await;
        } else {
            tokio::select! {
                _ = client.joined() => {}
                () = sleep(every) => {}
            }
        }
    }
}

/// The notifications for the member's present status.
fn notifications<'a>(
    stage: &mut Stage,
    is_ready: bool,
    status: &'a str,
    is_new: bool,
) -> Vec<NotifyState<'a>> {
    match stage {
        Stage::Starting if is_ready => {
            *stage = Stage::Ready;
            vec![NotifyState::Ready, NotifyState::Status(status)]
        }
        Stage::Starting | Stage::Ready if is_new => vec![NotifyState::Watchdog, NotifyState::Status(status)],
        Stage::Starting | Stage::Ready | Stage::Stopping => vec![NotifyState::Watchdog],
    }
}

/// The member's status.
#[derive(Clone, Copy, Debug)]
struct Look {
    joined: bool,
    live: usize,
    known: usize,
}

impl Look {
    fn at(view: &ifrit_core::view::View<'_>) -> Self {
        Self { joined: view.joined(), live: view.live(), known: view.known() }
    }

    fn is_ready(&self, waited: Duration) -> bool {
        self.joined || waited >= JOIN_PATIENCE
    }

    fn status(&self) -> String {
        let Self { live, known, .. } = self;
        let counts = format!("{live} of {known} members live");
        if self.joined { counts } else { format!("joining: not enough contacts have answered yet; {counts}") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ready_is_sent_once_and_never_while_stopping() {
        let mut stage = Stage::Starting;
        let sent = |stage: &mut Stage, is_ready, is_new| {
            let words = notifications(stage, is_ready, "a status", is_new);
            words.iter().map(ToString::to_string).collect::<Vec<_>>().concat()
        };
        assert_eq!(sent(&mut stage, false, true), "WATCHDOG=1STATUS=a status");
        assert_eq!(sent(&mut stage, true, false), "READY=1STATUS=a status");
        assert_eq!((stage, sent(&mut stage, true, false).as_str()), (Stage::Ready, "WATCHDOG=1"));
        stage = Stage::Stopping;
        assert_eq!((sent(&mut stage, true, true).as_str(), stage), ("WATCHDOG=1", Stage::Stopping));
    }

    #[test]
    fn an_agent_is_ready_when_joined_or_after_a_time() {
        let alone = Look { joined: false, live: 1, known: 1 };
        let joined = Look { joined: true, live: 4, known: 5 };
        assert!(joined.is_ready(Duration::ZERO));
        assert!(!alone.is_ready(JOIN_PATIENCE - Duration::from_millis(1)) && alone.is_ready(JOIN_PATIENCE));
        assert_eq!(joined.status(), "4 of 5 members live");
        assert!(alone.status().starts_with("joining"), "{}", alone.status());
    }
}
