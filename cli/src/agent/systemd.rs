//! Reports readiness, status and liveness to systemd (sd_notify(3)) when running as a `Type=notify`
//! service.

use ifrit::{
    Client, Readiness,
    discovery::{Catalog, Completeness},
};
use sd_notify::NotifyState;
use std::{
    env,
    ffi::OsStr,
    io,
    os::unix::net::{SocketAddr, UnixDatagram},
    sync::{Mutex, MutexGuard, Once, PoisonError},
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until},
};

/// Interval between status updates, unless the watchdog requires a shorter one.
const STATUS_INTERVAL: Duration = Duration::from_secs(5);
/// Time after which the start is reported as complete, even though the agent still waits for the
/// CA, the clock or its peers. Without it, the host's boot and `systemctl restart` would wait for
/// them too. The status says why.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Stage last reported to systemd. Locked while sending, so that the last notification matches the
/// current stage.
static STAGE: Mutex<Stage> = Mutex::new(Stage::Starting);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Starting,
    Ready,
    Stopping,
}

fn stage() -> MutexGuard<'static, Stage> {
    STAGE.lock().unwrap_or_else(PoisonError::into_inner)
}

fn is_listening() -> bool {
    env::var_os("NOTIFY_SOCKET").is_some()
}

pub(crate) fn ready(status: &str) {
    let mut stage = stage();
    *stage = Stage::Ready;
    send(&[NotifyState::Ready, NotifyState::Status(status)]);
}

/// Reports the transient error that delays the start.
pub(crate) fn waiting(status: &str) {
    send(&[NotifyState::Status(status)]);
}

/// Stands in for [`report_status`] until the member has started, which may take any time.
pub(crate) async fn report_until_started(began: Instant) -> ! {
    sleep_until(began + START_TIMEOUT).await;
    *stage() = Stage::Ready;
    send(&[NotifyState::Ready]);

    loop {
        sleep(report_interval()).await;
        send(&[NotifyState::Watchdog]);
    }
}

fn report_interval() -> Duration {
    sd_notify::watchdog_enabled().map_or(STATUS_INTERVAL, |limit| STATUS_INTERVAL.min(limit / 3))
}

pub(crate) fn stopping() {
    let mut stage = stage();
    *stage = Stage::Stopping;
    send(&[NotifyState::Stopping, NotifyState::Status("stopping")]);
}

/// Runs `reload`, notifying systemd before and after.
pub(crate) async fn reloading<T>(reload: impl Future<Output = T>) -> T {
    // systemd does not expect a reload before READY.
    let should_notify = *stage() == Stage::Ready && is_listening();
    if should_notify {
        let now = NotifyState::monotonic_usec_now().ok();
        let states: Vec<_> = [NotifyState::Reloading].into_iter().chain(now).collect();
        send(&states);
    }

    let result = reload.await;

    let stage = stage();
    if should_notify && *stage == Stage::Ready {
        send(&[NotifyState::Ready]);
    }
    result
}

/// Sends the notifications as a single datagram on a local socket.
fn send(states: &[NotifyState<'_>]) {
    static WARNING: Once = Once::new();

    let Some(socket) = env::var_os("NOTIFY_SOCKET") else { return };
    let message = String::from_iter(states.iter().map(|state| format!("{state}\n")));
    let sent = address(&socket)
        .and_then(|to| UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &to));
    if let Err(error) = sent {
        WARNING.call_once(|| tracing::warn!("failed to notify systemd: {error}"));
    }
}

/// A leading `@` stands for an abstract socket, which `sd_notify::notify` would take for a path.
fn address(socket: &OsStr) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = socket.as_encoded_bytes().strip_prefix(b"@") {
        use std::os::linux::net::SocketAddrExt;
        return SocketAddr::from_abstract_name(name);
    }
    SocketAddr::from_pathname(socket)
}

/// Sends readiness, status and watchdog notifications to systemd until the member stops. The agent
/// is ready once lookups work, so that a rolling restart waits for that.
pub(crate) async fn report_status(
    client: Client,
    mut catalog: watch::Receiver<Catalog>,
    began: Instant,
) {
    if !is_listening() {
        return;
    }

    let mut last_status = String::new();

    // The query runs on the member's event loop, so the watchdog detects a hung loop.
    while let Ok(snapshot) = client.diagnostics().query(|node| Snapshot::new(&node.view())).await {
        let status = snapshot.status();
        let can_answer = |catalog: &Catalog| catalog.completeness() != Completeness::Incomplete;
        let has_catalog = can_answer(&catalog.borrow());
        let is_ready =
            snapshot.is_ready(began.elapsed()) && (has_catalog || began.elapsed() >= START_TIMEOUT);

        {
            let mut stage = stage();
            send(&notifications(&mut stage, is_ready, &status, status != last_status));
        }
        last_status = status;

        let left = START_TIMEOUT.checked_sub(began.elapsed());
        let interval = report_interval().min(left.unwrap_or(Duration::MAX));
        if has_catalog {
            sleep(interval).await;
        } else {
            tokio::select! {
                true = async { catalog.wait_for(can_answer).await.is_ok() } => {}
                () = sleep(interval) => {}
            }
        }
    }
}

/// Returns the notifications to send for the member's current status.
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
        Stage::Starting | Stage::Ready if is_new => {
            vec![NotifyState::Watchdog, NotifyState::Status(status)]
        }
        Stage::Starting | Stage::Ready | Stage::Stopping => vec![NotifyState::Watchdog],
    }
}

#[derive(Clone, Copy, Debug)]
struct Snapshot {
    readiness: Readiness,
    live: usize,
    known: usize,
}

impl Snapshot {
    fn new(view: &ifrit_core::view::View<'_>) -> Self {
        Self { readiness: view.readiness(), live: view.live(), known: view.known() }
    }

    fn is_ready(&self, waited: Duration) -> bool {
        self.readiness == Readiness::Ready || waited >= START_TIMEOUT
    }

    fn status(&self) -> String {
        let Self { live, known, .. } = self;
        let counts = format!("{live} of {known} members live");
        match self.readiness {
            Readiness::Ready => counts,
            Readiness::Joining => {
                format!("joining: not enough contacts have responded yet; {counts}")
            }
            reason => format!("not ready: {reason}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ready_is_sent_once_and_never_while_stopping() {
        let mut stage = Stage::Starting;
        let sent = |stage: &mut Stage, is_ready, is_new| {
            let states = notifications(stage, is_ready, "a status", is_new);
            states.iter().map(ToString::to_string).collect::<Vec<_>>().concat()
        };
        assert_eq!(sent(&mut stage, false, true), "WATCHDOG=1STATUS=a status");
        assert_eq!(sent(&mut stage, true, false), "READY=1STATUS=a status");
        assert_eq!((stage, sent(&mut stage, true, false).as_str()), (Stage::Ready, "WATCHDOG=1"));
        stage = Stage::Stopping;
        assert_eq!((sent(&mut stage, true, true).as_str(), stage), ("WATCHDOG=1", Stage::Stopping));
    }

    #[test]
    fn agent_is_ready_once_joined_or_after_timeout() {
        let alone = Snapshot { readiness: Readiness::Joining, live: 1, known: 1 };
        let joined = Snapshot { readiness: Readiness::Ready, live: 4, known: 5 };
        assert!(joined.is_ready(Duration::ZERO));
        assert!(
            !alone.is_ready(START_TIMEOUT - Duration::from_millis(1))
                && alone.is_ready(START_TIMEOUT)
        );
        assert_eq!(joined.status(), "4 of 5 members live");
        assert!(alone.status().starts_with("joining"), "{}", alone.status());
    }
}
