//! Saves wills, and publishes a will after the process has exited (R21). A will is a note, signed
//! in advance, that reports the termination of the member's process.

use super::{StoreError, check_unused};
use crate::host::{self, Host};
use data_encoding::HEXLOWER;
use ifrit_core::records::{Cause, Note};
use ifrit_node::Wills;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    path::Path,
    process::ExitStatus,
    thread,
    time::Duration,
};

/// Name of the wills file in the member's data directory.
const FILE: &str = "wills";
/// Delay before each copy of a will is sent to a contact. The copies are spaced out because packet
/// loss tends to be bursty.
const SEND_DELAYS: [Duration; 3] =
    [Duration::ZERO, Duration::from_millis(20), Duration::from_millis(60)];
/// Number of checks whether an exiting process has released its directory, and their interval. The
/// kernel closes its files one by one, so its exit can be seen first.
const RELEASE_CHECKS: u32 = 100;
const RELEASE_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Debug, Serialize, Deserialize)]
struct Content {
    /// Id of the process that wrote the file. Keeps these wills from being published for a
    /// different process that never became a member.
    pid: u32,
    to: Vec<SocketAddr>,
    wills: ByCause,
    #[serde(default)]
    has_shut_down: bool,
}

/// Hex-encoded signed wills, keyed by the cause's string representation.
type ByCause = BTreeMap<String, String>;

#[derive(Debug, Default)]
pub(super) struct WillFile {
    /// The last note and its signed wills, cached because often only the contacts change between
    /// saves.
    signed: Option<(Note, ByCause)>,
}

impl WillFile {
    pub(super) fn save(&mut self, host: &dyn Host, dir: &Path, wills: &Wills) -> io::Result<()> {
        let signed = match self.signed.take() {
            Some((note, signed)) if note == *wills.note() => signed,
            _ => wills
                .sign()
                .map(|(cause, will)| (cause.to_string(), HEXLOWER.encode(will.bytes())))
                .collect(),
        };
        self.signed = Some((wills.note().clone(), signed.clone()));

        let content = Content {
            pid: std::process::id(),
            to: wills.contacts().to_vec(),
            wills: signed,
            has_shut_down: wills.has_shut_down(),
        };
        host.write_atomic(&dir.join(FILE), &serde_json::to_vec(&content)?)
    }
}

/// Converts an exit status to a [`Cause`]. Returns `None` on success, since the member has either
/// left gracefully or will restart shortly.
pub fn exit_cause(status: ExitStatus) -> Option<Cause> {
    #[cfg(unix)]
    let signal = std::os::unix::process::ExitStatusExt::signal(&status);
    #[cfg(not(unix))]
    let signal = None;

    let number = signal.or_else(|| status.code()).map(u8::try_from);
    match number {
        Some(Ok(number)) if signal.is_some() => Some(Cause::Signal(number)),
        Some(Ok(0)) => None,
        Some(Ok(code)) => Some(Cause::Exit(code)),
        Some(Err(_)) | None => Some(Cause::Other),
    }
}

/// Notifies peers that process `pid`, which ran the member in `dir`, has exited. The will is sent
/// to each contact three times, starting immediately, so this blocks for 80 ms.
///
/// A member signs one will for each [`Cause`] in advance and stores them in the `wills` file in its
/// directory, along with the addresses of some peers. Any process that outlives the member can send
/// the matching will without needing the key. `ifrit agent` uses a parent process for this. If your
/// program has its own supervisor, call this function from there:
///
/// ```no_run
/// use ifrit_driver::store::{exit_cause, publish_will};
///
/// let mut service = std::process::Command::new("my-service").spawn()?;
/// let status = service.wait()?;
/// if let Some(cause) = exit_cause(status) {
///     publish_will("state".as_ref(), service.id(), cause)?;
/// }
/// # Ok::<(), std::io::Error>(())
/// ```
///
/// A member that is in fact still alive rebuts its will and remains in the cluster. Anyone who can
/// read the file can still make the member appear down briefly, so the file is kept as private as
/// the key. If nothing outlives the process, because the whole machine or container has stopped,
/// peers detect the failure as they would without a will.
///
/// # Errors
/// Fails if the process left no wills because it never joined, if another process is now running
/// this member, or if nothing could be sent.
pub fn publish_will(dir: &Path, pid: u32, cause: Cause) -> io::Result<()> {
    let content = Content::read(dir)?;
    if content.pid != pid {
        return Err(io::Error::new(
            io::ErrorKind::NotFound,
            format!("process {pid} left no wills"),
        ));
    }

    content.publish(dir, cause)
}

/// Like [`publish_will`], for a caller that knows only that the member's process has exited.
///
/// Returns `false`, and sends nothing, if the member has left or stopped in order, or has never
/// joined. A member that restarts in order is thus not reported down.
///
/// # Errors
/// Fails if a process is still running this member, or if nothing could be sent.
pub fn publish_will_if_crashed(dir: &Path, cause: Cause) -> io::Result<bool> {
    // The member may still be saving the outcome of its shutdown.
    for _ in (0..RELEASE_CHECKS).take_while(|_| is_in_use(dir)) {
        #[expect(clippy::disallowed_methods, reason = "the caller is a supervisor, not a runtime")]
        thread::sleep(RELEASE_INTERVAL);
    }

    match Content::read(dir) {
        Ok(content) if content.has_shut_down => Ok(false),
        Ok(content) => content.publish(dir, cause).map(|()| true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

fn is_in_use(dir: &Path) -> bool {
    matches!(check_unused(dir), Err(StoreError::Locked { .. }))
}

impl Content {
    fn read(dir: &Path) -> io::Result<Self> {
        // The parser's error could quote a will, which is a secret.
        let json = host::system().read_regular(&dir.join(FILE))?;
        serde_json::from_slice(&json).map_err(|_| damaged())
    }

    fn publish(&self, dir: &Path, cause: Cause) -> io::Result<()> {
        // Processes in different containers can have the same id, but the lock holder is certainly
        // alive.
        if is_in_use(dir) {
            return Err(io::Error::new(
                io::ErrorKind::ResourceBusy,
                "another process is running this member",
            ));
        }

        let hex = self.wills.get(&cause.signed().to_string()).ok_or_else(damaged)?;
        let will = HEXLOWER.decode(hex.as_bytes()).map_err(|_| damaged())?;
        send_copies(&self.to, |to| send(&will, to))
    }
}

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the file `{FILE}` is damaged"))
}

/// Calls `send` for each contact after each of the [`SEND_DELAYS`]. Fails only if every call fails.
fn send_copies(
    contacts: &[SocketAddr],
    mut send: impl FnMut(SocketAddr) -> io::Result<()>,
) -> io::Result<()> {
    let mut results = Vec::new();
    for delay in SEND_DELAYS {
        #[expect(clippy::disallowed_methods, reason = "the caller is a supervisor, not a runtime")]
        thread::sleep(delay);
        for &to in contacts {
            results.push(send(to));
        }
    }

    results.into_iter().reduce(Result::or).unwrap_or(Ok(()))
}

#[expect(clippy::disallowed_methods, reason = "the caller is a supervisor, not a member")]
fn send(will: &[u8], to: SocketAddr) -> io::Result<()> {
    let socket = match to {
        SocketAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)),
        SocketAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)),
    };
    socket?.send_to(will, to).map(drop)
}

#[expect(clippy::disallowed_methods, reason = "these tests run on the real host")]
#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Store;
    use std::fs;

    #[test]
    fn publishing_succeeds_if_any_copy_is_sent() {
        let contacts = [(Ipv4Addr::LOCALHOST, 1).into()];
        for succeeding in 0..=SEND_DELAYS.len() {
            let mut calls = 0..;
            let result = send_copies(&contacts, |_| {
                if calls.next() == Some(succeeding) {
                    Ok(())
                } else {
                    Err(io::ErrorKind::Other.into())
                }
            });
            assert_eq!(result.is_ok(), succeeding < SEND_DELAYS.len(), "copy {succeeding}");
        }
    }

    #[test]
    fn r21_will_of_running_member_is_not_published() {
        let dir = tempfile::tempdir().expect("failed to create temp dir");
        let wills = ByCause::from([(Cause::Other.to_string(), "00".to_owned())]);
        let content = Content { pid: 7, to: Vec::new(), wills, has_shut_down: false };
        fs::write(
            dir.path().join(FILE),
            serde_json::to_vec(&content).expect("failed to serialise"),
        )
        .expect("failed to write file");

        let store = Store::open(dir.path()).expect("failed to open store");
        let result = publish_will(dir.path(), 7, Cause::Other).map_err(|error| error.kind());
        assert_eq!(
            result,
            Err(io::ErrorKind::ResourceBusy),
            "exit of pid 7 in another container should be ignored"
        );

        drop(store);
        assert!(publish_will(dir.path(), 7, Cause::Other).is_ok());
    }
}
