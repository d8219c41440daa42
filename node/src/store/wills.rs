//! Saves wills, and sends one after the process has exited (R25).

use super::{StoreError, check_unused, file};
use crate::proto::Wills;
use data_encoding::HEXLOWER;
use ifrit_core::records::{Cause, Note};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fs, io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    path::Path,
    process::ExitStatus,
    thread,
    time::Duration,
};

/// The file in the member's directory.
const FILE: &str = "wills";
/// The pauses before each copy of a will that a contact gets. Copies may get lost, most likely several in a row.
const PAUSES: [Duration; 3] = [Duration::ZERO, Duration::from_millis(20), Duration::from_millis(60)];

/// The content of the file.
#[derive(Debug, Serialize, Deserialize)]
struct Content {
    /// The process that wrote it. Otherwise the end of another one, which never became a member, would be reported.
    pid: u32,
    to: Vec<SocketAddr>,
    wills: ByCause,
}

/// Signed wills in hex, by the cause in words.
type ByCause = BTreeMap<String, String>;

/// Writes the file of wills.
#[derive(Debug, Default)]
pub(super) struct WillFile {
    /// The last note and its signed wills. Often only the contacts change between two saves.
    signed: Option<(Note, ByCause)>,
}

impl WillFile {
    pub(super) fn save(&mut self, dir: &Path, wills: &Wills) -> io::Result<()> {
        let signed = match self.signed.take() {
            Some((note, signed)) if note == *wills.note() => signed,
            _ => {
                wills.sign().map(|(cause, will)| (cause.to_string(), HEXLOWER.encode(will.bytes()))).collect()
            }
        };
        self.signed = Some((wills.note().clone(), signed.clone()));
        let content = Content { pid: std::process::id(), to: wills.contacts().to_vec(), wills: signed };
        file::write_atomic(&dir.join(FILE), &serde_json::to_vec(&content)?)
    }
}

/// Why a process ended. `None` after success: it has said goodbye, or will be back soon.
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

/// Tells the others that process `pid`, which was the member in `dir`, has ended. Blocks for 80 ms, because it tells each
/// contact three times; the first time at once.
///
/// A member signs its goodbye in advance, one for each [`Cause`]. They are in the file `wills` of its directory, with the
/// addresses of some other members. Whoever outlives the process sends the one that fits, and needs no key for it.
/// `ifrit agent` has a parent process for that. If your program has a supervisor of its own, let it call this function:
///
/// ```no_run
/// use ifrit_node::store::{exit_cause, publish_will};
///
/// let mut service = std::process::Command::new("my-service").spawn()?;
/// let status = service.wait()?;
/// if let Some(cause) = exit_cause(status) {
///     publish_will("state".as_ref(), service.id(), cause)?;
/// }
/// # Ok::<(), std::io::Error>(())
/// ```
///
/// A member that lives all the same answers its will and stays. So whoever reads the file can have the member shown as down
/// for a moment: the file is as private as the key. If nothing outlives the process, because its machine or its whole
/// container has ended, the others find out by themselves, as without a will.
///
/// # Errors
/// The process left no wills, because it never joined; another one is this member now; or nothing could be sent.
pub fn publish_will(dir: &Path, pid: u32, cause: Cause) -> io::Result<()> {
    let content: Content = serde_json::from_slice(&fs::read(dir.join(FILE))?)?;
    if content.pid != pid {
        return Err(io::Error::new(io::ErrorKind::NotFound, format!("process {pid} has left no wills")));
    }
    // Processes in different containers can have the same id. Whoever holds the lock is alive.
    if let Err(StoreError::Locked { .. }) = check_unused(dir) {
        return Err(io::Error::new(io::ErrorKind::ResourceBusy, "another process is this member"));
    }
    let will = content.wills.get(&cause.signed().to_string());
    let will = will.and_then(|will| HEXLOWER.decode(will.as_bytes()).ok());
    let will = will.ok_or(io::ErrorKind::InvalidData)?;
    let mut result = Ok(());
    for pause in PAUSES {
        #[expect(clippy::disallowed_methods, reason = "the caller is a supervisor, not a runtime")]
        thread::sleep(pause);
        let sent: Vec<_> = content.to.iter().map(|to| send(&will, *to)).collect();
        result = sent.into_iter().reduce(Result::or).unwrap_or(Ok(()));
    }
    result
}

fn send(will: &[u8], to: SocketAddr) -> io::Result<()> {
    let socket = match to {
        SocketAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)),
        SocketAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)),
    };
    socket?.send_to(will, to).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Store;

    #[test]
    fn r25_nobody_publishes_the_will_of_a_member_that_runs() {
        let dir = tempfile::tempdir().expect("there is room");
        let wills = ByCause::from([(Cause::Other.to_string(), "00".to_owned())]);
        let content = Content { pid: 7, to: Vec::new(), wills };
        fs::write(dir.path().join(FILE), serde_json::to_vec(&content).expect("it is JSON")).expect("written");
        let store = Store::open(dir.path()).expect("it is free");
        let refused = publish_will(dir.path(), 7, Cause::Other).map_err(|error| error.kind());
        assert_eq!(refused, Err(io::ErrorKind::ResourceBusy), "process 7 of another container has ended");
        drop(store);
        assert!(publish_will(dir.path(), 7, Cause::Other).is_ok());
    }
}
