//! A member's data directory: its identity and state, which survive crashes at any moment.
//!
//! ```text
//! root.pem cert.pem key.pem   the identity (see [`crate::pki`])
//! lock                        locked while a process uses the directory; contains its id
//! epoch   epoch.old           epochs below this may have been used (R15)
//! records records.old         the last view
//! contacts                    addresses that the CA named at enrolment
//! version                     of the directory; older programs do not use a newer one
//! ca                          address of the CA, for renewals
//! wills                       what the others are told if this process ends: see [`crate::store`]
//! ```
//!
//! State files contain a magic number, version, kind, length and SHA-256. They are replaced atomically, and the previous
//! version is kept. If a file is damaged, the previous one is used and a [`Warning`] reports it.

pub(crate) mod file;
mod identity;
mod state;
#[cfg(test)]
mod tests;
mod wills;

pub use self::{
    identity::{CERTIFICATE_FILE, KEY_FILE, ROOT_FILE, load_key_of, load_root, save_key},
    wills::{exit_cause, publish_will},
};

use self::{
    identity::{save_certificate, save_root},
    wills::WillFile,
};
use crate::{
    limits::CONTACTS_MAX,
    pki::identity::{Identity, IdentityError},
    proto::{Contacts, Save},
};
use ifrit_core::{PersistedState, Wall, limits::EPOCH_BLOCK};
use state::{Kind, StateFile, StateRead};
use std::{
    fs::{self, File, OpenOptions, TryLockError},
    io::{self, Write},
    net::SocketAddr,
    path::{Path, PathBuf},
};

/// The version in the file `version`. It grows when files change their names or meanings. State files have
/// versions of their own.
const DIRECTORY_VERSION: u32 = 1;
const VERSION_FILE: &str = "version";

/// A member's directory, locked for this process until dropped.
#[derive(Debug)]
pub struct Store {
    dir: PathBuf,
    epoch: StateFile,
    records: StateFile,
    contacts: StateFile,
    ca: StateFile,
    wills: WillFile,
    /// The highest ceiling on disk. It never decreases.
    ceiling: u64,
    /// Whether this run has written it. Otherwise it may come from the previous generation.
    is_ceiling_written: bool,
    loaded: SavedState,
    /// Released when dropped.
    _lock: Lock,
}

/// The state that an earlier run left.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SavedState {
    /// The state for the core.
    pub stored: PersistedState,
    /// Members that the CA named at enrolment. They are used in addition to the configured seeds.
    pub contacts: Contacts,
    /// The CA's address (`host:port`), if known.
    pub ca: Option<String>,
    /// Damage that was found. Show it to the operator.
    pub warnings: Vec<Warning>,
}

/// Damage found in the directory.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Warning {
    /// The file is damaged, or an earlier run ended while replacing it. The previous version is used.
    #[error("{}: {why}; the previous good state is used", path.display())]
    PreviousUsed {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        why: &'static str,
    },
    /// The file and its previous version are damaged. The member starts without that state.
    #[error("{}: {why}, and so is the previous one; {}", path.display(), without(path))]
    Lost {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        why: &'static str,
    },
    /// The directory cannot be written, probably because the disk is full. The member runs with the state
    /// that was read.
    #[error("{}: {why}; until it can be written, the clock alone keeps this member's epochs apart", path.display())]
    NotWritable {
        /// The file.
        path: PathBuf,
        /// The cause.
        why: String,
    },
}

/// Rejects a directory of a later version.
fn check_version(dir: &Path) -> Result<(), StoreError> {
    let path = dir.join(VERSION_FILE);
    let text = match fs::read_to_string(&path) {
        Ok(text) => text,
        // Not UTF-8: the file is damaged, and will be written again.
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidData) => {
            return Ok(());
        }
        Err(error) => return Err(StoreError::io(&path)(error)),
    };
    match text.trim().parse() {
        Ok(version) if version > DIRECTORY_VERSION => Err(StoreError::Newer { path, version }),
        _ => Ok(()),
    }
}

fn write_version(dir: &Path) -> io::Result<()> {
    let (path, version) = (dir.join(VERSION_FILE), format!("{DIRECTORY_VERSION}\n"));
    match fs::read(&path) {
        Ok(found) if found == version.as_bytes() => Ok(()),
        _ => file::write_atomic(&path, version.as_bytes()),
    }
}

fn without(path: &Path) -> &'static str {
    match path.file_name().and_then(|name| name.to_str()) {
        Some("epoch") => "the clock alone decides the next epoch: make sure that it is right",
        Some("records") => "the view is learned anew from the seeds",
        Some("ca") => "the certificate is not renewed until it is said again where the CA is",
        _ => "name a seed if no member is found",
    }
}

/// Why the directory cannot be used. Nothing was changed, unless noted.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// Another process uses the directory.
    #[error("{} is in use by another process{}: stop it, or give this member a directory of its own",
            dir.display(), pid.map(|pid| format!(" (pid {pid})")).unwrap_or_default())]
    Locked {
        /// The directory.
        dir: PathBuf,
        /// The process's id, if known.
        pid: Option<u32>,
    },
    /// A file cannot be read or written. After a failed write the old state remains.
    #[error("{}: {source}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A later version of this program wrote the file, in a format that this one does not know.
    #[error("{} was written by a newer Ifrit (its format is {version}, this program knows {DIRECTORY_VERSION}): run that one \
             again, or give this member another directory; nothing was changed", path.display())]
    Newer {
        /// The file.
        path: PathBuf,
        /// Its version.
        version: u32,
    },
    /// The files of the identity are invalid.
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

impl StoreError {
    fn io(path: &Path) -> impl FnOnce(io::Error) -> Self + use<> {
        let path = path.to_path_buf();
        move |source| Self::Io { path, source }
    }
}

impl Store {
    /// Creates the directory (mode 0700) if missing, locks it and reads its state.
    ///
    /// Damaged state is not an error: see [`SavedState::warnings`].
    ///
    /// # Errors
    /// [`StoreError::Locked`] while another process, or another `Store` in this one, uses the directory;
    /// [`StoreError::Newer`]; [`StoreError::Io`].
    pub fn open(dir: &Path) -> Result<Self, StoreError> {
        file::private_dir(dir).map_err(StoreError::io(dir))?;
        let lock = lock(dir)?;
        check_version(dir)?;
        let mut store = Self {
            dir: dir.into(),
            epoch: StateFile::new(dir, Kind::Epoch),
            records: StateFile::new(dir, Kind::Records),
            contacts: StateFile::new(dir, Kind::Contacts),
            ca: StateFile::new(dir, Kind::Ca),
            wills: WillFile::default(),
            ceiling: 0,
            is_ceiling_written: false,
            loaded: SavedState::default(),
            _lock: lock,
        };
        store.read()?;
        // If this fails, the next run does it.
        let tidied = file::remove_unfinished(dir).and_then(|()| write_version(dir));
        if let Err(error) = tidied {
            tracing::warn!(%error, dir = %dir.display(), "cannot remove old files from the directory");
        }
        Ok(store)
    }

    /// The directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The member's identity; `None` if it was never enrolled, or enrolment was interrupted.
    ///
    /// # Errors
    /// [`StoreError::Identity`] if the files are invalid.
    pub fn identity(&self) -> Result<Option<Identity>, StoreError> {
        // The certificate is written last: without it there was no enrolment.
        match fs::exists(self.dir.join(CERTIFICATE_FILE)) {
            Ok(false) => Ok(None),
            _ => Ok(Some(Identity::load(&self.dir)?)),
        }
    }

    /// Returns the state that [`Store::open`] has read. A second call returns nothing.
    pub fn load(&mut self) -> SavedState {
        std::mem::take(&mut self.loaded)
    }

    /// The CA's address, before [`Store::load`].
    #[cfg(feature = "client")]
    pub(crate) fn ca(&self) -> Option<&String> {
        self.loaded.ca.as_ref()
    }

    /// Reserves the first epochs of a run that starts at `now`. If you save beside your loop, call this
    /// before the member sends anything. Otherwise the member could use an epoch that is not on disk, be
    /// killed, and restart within a second, before the clock has passed the ceiling. It would then use the
    /// same epoch for something else (R15).
    ///
    /// # Errors
    /// [`StoreError::Io`] if the disk cannot be written and the clock has not passed all epochs that may have
    /// been used. If it has, the clock alone keeps the epochs apart, and [`SavedState::warnings`] contains
    /// [`Warning::NotWritable`].
    pub fn reserve(&mut self, now: Wall) -> Result<(), StoreError> {
        let first = self.ceiling.max(now.0);
        match self.save(&Save::EpochCeiling(first.saturating_add(EPOCH_BLOCK))) {
            Err(StoreError::Io { path, source }) if self.ceiling < now.0 => {
                let warning = Warning::NotWritable { path, why: source.to_string() };
                tracing::error!(%warning, "state");
                self.loaded.warnings.push(warning);
                Ok(())
            }
            result => result,
        }
    }

    /// Writes something to disk. When this returns, it survives a crash of the machine. A ceiling never
    /// decreases.
    ///
    /// # Errors
    /// [`StoreError::Io`]. The old state remains, and the call can be repeated.
    pub fn save(&mut self, what: &Save) -> Result<(), StoreError> {
        match what {
            Save::EpochCeiling(ceiling) => {
                let ceiling = self.ceiling.max(*ceiling);
                if !self.is_ceiling_written || ceiling > self.ceiling {
                    self.epoch.write(&ceiling.to_be_bytes())?;
                }
                (self.ceiling, self.is_ceiling_written) = (ceiling, true);
                Ok(())
            }
            Save::Records(records) => self.records.write(records),
            Save::Certificate(der) => Ok(save_certificate(&self.dir, der)?),
            Save::Root(bundle) => Ok(save_root(&self.dir, bundle)?),
            Save::Wills(wills) => self.wills.save(&self.dir, wills).map_err(StoreError::io(&self.dir)),
        }
    }

    /// Saves the address of the CA (`host:port`).
    ///
    /// # Errors
    /// [`StoreError::Io`]. The old one remains.
    pub fn save_ca(&mut self, ca: &str) -> Result<(), StoreError> {
        self.ca.write(ca.as_bytes())?;
        self.loaded.ca = Some(ca.to_owned());
        Ok(())
    }

    /// Saves the first [`CONTACTS_MAX`] addresses from the CA.
    ///
    /// # Errors
    /// [`StoreError::Io`]. The old ones remain.
    pub fn save_contacts(&mut self, mut contacts: Contacts) -> Result<(), StoreError> {
        contacts.addrs.truncate(CONTACTS_MAX);
        let lines: Vec<String> = contacts.addrs.iter().map(SocketAddr::to_string).collect();
        self.contacts.write(lines.join("\n").as_bytes())?;
        self.loaded.contacts = contacts;
        Ok(())
    }

    fn read(&mut self) -> Result<(), StoreError> {
        let epoch = self.epoch.read()?;
        // The lost ceiling was at least one block above the previous one.
        let lost = if matches!(epoch, StateRead::Previous(..)) { EPOCH_BLOCK } else { 0 };
        let ceiling = self.keep(epoch, |path| path.epoch.path.clone());
        self.ceiling = u64::from_be_bytes(ceiling.try_into().unwrap_or_default()).saturating_add(lost);
        self.loaded.stored.epoch_ceiling = self.ceiling;
        let records = self.records.read()?;
        self.loaded.stored.records = self.keep(records, |path| path.records.path.clone());
        let contacts = self.contacts.read()?;
        let contacts = self.keep(contacts, |path| path.contacts.path.clone());
        let lines = String::from_utf8_lossy(&contacts);
        self.loaded.contacts.addrs =
            lines.lines().filter_map(|line| line.parse().ok()).take(CONTACTS_MAX).collect();
        let ca = self.ca.read()?;
        let ca = self.keep(ca, |path| path.ca.path.clone());
        self.loaded.ca = String::from_utf8(ca).ok().filter(|ca| !ca.is_empty());
        Ok(())
    }

    /// Returns the content, and adds a warning if something was wrong.
    fn keep(&mut self, found: StateRead, path: impl Fn(&Self) -> PathBuf) -> Vec<u8> {
        let (payload, warning) = match found {
            StateRead::Nothing => (Vec::new(), None),
            StateRead::Current(payload) => (payload, None),
            StateRead::Previous(payload, why) => {
                (payload, Some(Warning::PreviousUsed { path: path(self), why }))
            }
            StateRead::Damaged(why) => (Vec::new(), Some(Warning::Lost { path: path(self), why })),
        };
        if let Some(warning) = &warning {
            tracing::warn!(%warning, "state");
        }
        self.loaded.warnings.extend(warning);
        payload
    }
}

/// Checks that no process uses the member's directory `dir`, which may be missing.
///
/// # Errors
/// [`StoreError::Locked`]; [`StoreError::Io`].
pub fn check_unused(dir: &Path) -> Result<(), StoreError> {
    if dir.exists() { lock(dir).map(drop) } else { Ok(()) }
}

/// Held until dropped. Dropping unlocks explicitly, because closing the file is not enough: a child process
/// that another thread is starting shares it until it runs its own program.
#[derive(Debug)]
struct Lock(File);

impl Drop for Lock {
    fn drop(&mut self) {
        // If this fails, closing the file still releases it.
        let _ = self.0.unlock();
    }
}

/// Locks the directory and writes this process's id into the lock file.
fn lock(dir: &Path) -> Result<Lock, StoreError> {
    let path = dir.join("lock");
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(false);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let opened = match options.open(&path) {
        // An enrolled member also runs on a read-only disk.
        Err(error) if error.kind() == io::ErrorKind::ReadOnlyFilesystem => File::open(&path),
        opened => opened,
    };
    let mut lock = opened.map_err(StoreError::io(&path))?;
    match lock.try_lock() {
        Ok(()) => {}
        Err(TryLockError::Error(error)) => return Err(StoreError::io(&path)(error)),
        Err(TryLockError::WouldBlock) => {
            let pid = fs::read_to_string(&path).ok().and_then(|pid| pid.trim().parse().ok());
            return Err(StoreError::Locked { dir: dir.into(), pid });
        }
    }
    // The id only serves the error message above, so a failure does not matter.
    let _ = lock.set_len(0).and_then(|()| writeln!(lock, "{}", std::process::id()));
    Ok(Lock(lock))
}
