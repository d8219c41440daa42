//! A member's data directory, which stores its identity and state in a crash-safe way.
//!
//! ```text
//! root.pem cert.pem key.pem   the identity (see `ifrit_node::pki`)
//! lock                        locked while the directory is in use; contains the process id
//! epoch   epoch.old           upper bound on the epochs that may have been used (R19)
//! records records.old         the last saved view
//! contacts                    addresses provided by the CA at enrolment
//! version                     directory format version; any other format is refused
//! ca                          address of the CA, for renewals
//! delivered                   how far broadcasts had been delivered at the last clean stop
//! port                        the UDP port, if it was chosen automatically
//! address                     the detected addresses at which the member has been reached
//! wills                       notes sent to peers if this process exits (see `publish_will`)
//! ```
//!
//! State files contain a magic number, version, kind, length and SHA-256 checksum. They are
//! replaced atomically, and the previous version is kept. If a file is corrupt, the previous
//! version is used and a [`Warning`] is reported.

#[cfg(all(test, feature = "driver"))]
#[expect(clippy::disallowed_methods, reason = "these tests run on the real host")]
mod compatibility;
mod identity;
pub(crate) mod pem;
mod state;
#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "these tests run on the real host")]
mod tests;
mod wills;

pub use self::{
    identity::{
        CERTIFICATE_FILE, KEY_FILE, ROOT_FILE, load_existing_key, load_identity, load_root,
        load_root_on, save_identity, save_key,
    },
    wills::{exit_cause, publish_will, publish_will_if_crashed},
};

pub(crate) use self::identity::IdentityFiles;

use self::wills::WillFile;
use crate::host::{self, Host, Lock, LockError, Untrusted};
use ifrit_core::{PersistedState, Wall, certificate::CertificateError, internals::EPOCH_BLOCK};
use ifrit_node::{
    CONTACTS_MAX, Contact, Contacts, NodeConfig, Save,
    pki::{Admission, Identity, IdentityError},
};
use state::{Kind, StateFile, StateRead};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Directory format version, stored in the `version` file. Incremented when files are renamed or
/// change meaning, or when older versions could no longer parse them. State files are versioned
/// separately.
const DIRECTORY_VERSION: u32 = 3;
const VERSION_FILE: &str = "version";

/// A member's data directory, locked by this process until dropped.
#[derive(Debug)]
pub struct Store {
    host: Arc<dyn Host>,
    dir: PathBuf,
    epoch: StateFile,
    records: StateFile,
    contacts: StateFile,
    ca: StateFile,
    delivered: StateFile,
    wills: WillFile,
    /// Highest epoch ceiling on disk. Never decreases.
    ceiling: u64,
    /// Whether this generation has written the epoch ceiling. If not, `ceiling` may come from the
    /// previous version of the file.
    is_ceiling_written: bool,
    loaded: SavedState,
    /// The identity that was obtained for this generation. It may be missing from a read-only
    /// directory.
    identity: Option<Identity>,
    /// The CA's address and the identity from an enrolment or a renewal at startup, if saving them
    /// has failed.
    unsaved: Option<(String, Identity)>,
    _lock: Box<dyn Lock>,
}

/// State that the member saved before its restart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SavedState {
    /// Persisted state of the core.
    pub stored: PersistedState,
    /// Members provided by the CA at enrolment, used in addition to the configured seeds.
    pub contacts: Contacts,
    /// The CA's address (`host:port`), if known.
    pub ca: Option<String>,
    /// The invite or token with which the identity was obtained, if any. It is never saved.
    pub admission: Option<Admission>,
    /// The position up to which broadcasts were delivered when the member last stopped.
    pub delivered: Vec<u8>,
    /// Problems found in the directory. These should be shown to the operator.
    pub warnings: Vec<Warning>,
}

/// A non-fatal problem with the data directory.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Warning {
    /// The file is corrupt, or the member exited while replacing it. The previous version is used
    /// instead.
    #[error("{}: {reason}; falling back to the previous version", path.display())]
    PreviousUsed {
        /// Path of the file.
        path: PathBuf,
        /// Description of the problem.
        reason: &'static str,
    },
    /// Both the file and its previous version are corrupt. The member starts without that state.
    #[error("{}: {reason}, and there is no usable previous version; {}", path.display(), loss_consequence(path))]
    Lost {
        /// Path of the file.
        path: PathBuf,
        /// Description of the problem.
        reason: &'static str,
    },
    /// The directory is not writable, probably because the disk is full. The member runs with the
    /// state that was loaded.
    #[error("{}: {reason}; relying on the clock to prevent epoch reuse until the file is writable", path.display())]
    NotWritable {
        /// Path of the file.
        path: PathBuf,
        /// Description of the underlying error.
        reason: String,
    },
}

/// Checks that this version can use the data directory `dir`, without changing it. The directory
/// need not exist.
///
/// # Errors
/// Returns [`StoreError::Format`] if its format is unsupported, or
/// [`StoreError::Identity`] if its root requires a newer version.
pub fn check_version(dir: &Path) -> Result<(), StoreError> {
    check_version_on(&host::System, dir)
}

fn check_version_on(host: &dyn Host, dir: &Path) -> Result<(), StoreError> {
    // An unusable file is rewritten later.
    let path = dir.join(VERSION_FILE);
    let bytes = host.read_regular(&path).unwrap_or_default();
    let version = String::from_utf8_lossy(&bytes).trim().parse().unwrap_or(DIRECTORY_VERSION);
    if version != DIRECTORY_VERSION {
        return Err(StoreError::Format { path, version, expected: DIRECTORY_VERSION });
    }

    // A directory that was restored from a backup has a root, but no version file.
    match IdentityFiles::new(host, dir).root() {
        Err(error @ IdentityError::Certificate(CertificateError::NewerVersion)) => {
            Err(error.into())
        }
        _ => Ok(()),
    }
}

fn write_version(host: &dyn Host, dir: &Path) -> io::Result<()> {
    let path = dir.join(VERSION_FILE);
    let version = format!("{DIRECTORY_VERSION}\n");
    match host.read_regular(&path) {
        Ok(found) if found == version.as_bytes() => Ok(()),
        _ => host.write_atomic(&path, version.as_bytes()),
    }
}

fn loss_consequence(path: &Path) -> &'static str {
    match path.file_name().and_then(|name| name.to_str()) {
        Some("epoch") => "the next epoch depends only on the clock: make sure the clock is correct",
        Some("records") => "the view will be rebuilt from the seeds",
        Some("delivered") => "recent broadcasts may be delivered again",
        Some("ca") => {
            "the certificate cannot be renewed until the CA's address is configured again"
        }
        _ => "specify a seed if no member is found",
    }
}

/// Error accessing the data directory. Unless noted otherwise, nothing was changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The directory is in use by another process.
    #[error("{} is in use by {}: stop it, or use a separate directory for this member",
            dir.display(), lock_holder(*pid))]
    Locked {
        /// Path of the directory.
        dir: PathBuf,
        /// Id of the other process, if known.
        pid: Option<u32>,
    },
    /// Reading or writing a file failed. A failed write leaves the old state intact.
    #[error("{}: {cause}", path.display())]
    Io {
        /// Path of the file.
        path: PathBuf,
        /// The underlying I/O error.
        cause: io::Error,
    },
    /// The file has a format that this version does not support.
    #[error("{} has the unsupported format {version}, instead of {expected}: run the version of Ifrit that \
             wrote it, or use a different directory for this member; nothing was changed", path.display())]
    Format {
        /// Path of the file.
        path: PathBuf,
        /// Format version of the file.
        version: u32,
        /// The format that this version writes.
        expected: u32,
    },
    /// Another local user controls the directory or the identity.
    #[error(transparent)]
    Untrusted(#[from] Untrusted),
    /// The identity files are invalid.
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

fn lock_holder(pid: Option<u32>) -> String {
    match pid {
        Some(pid) if pid == std::process::id() => {
            format!("another member in this process (pid {pid})")
        }
        Some(pid) => format!("another process (pid {pid})"),
        None => "another process".to_owned(),
    }
}

impl StoreError {
    fn io(path: &Path) -> impl FnOnce(io::Error) -> Self + use<> {
        let path = path.to_path_buf();
        move |cause| Self::Io { path, cause }
    }
}

impl SavedState {
    /// Returns the default configuration for `identity`, combined with this state.
    pub(crate) fn into_config(self, identity: Identity) -> NodeConfig {
        // Without a CA, no contacts will be supplied later.
        let has_contacts = self.ca.is_some() || !self.contacts.addrs.is_empty();

        let mut config = NodeConfig::new(identity);
        config.stored = self.stored;
        config.contacts = has_contacts.then_some(self.contacts);
        config.ca = self.ca;
        config.admission = self.admission;
        config.delivered = self.delivered;
        config
    }
}

impl Store {
    /// Creates the directory (mode 0700) if missing, locks it and reads its state.
    ///
    /// Corrupt state is not an error; see [`SavedState::warnings`].
    ///
    /// # Errors
    /// Returns [`StoreError::Locked`] if another process, or another `Store` in this process, is
    /// using the directory, [`StoreError::Format`] if its format is
    /// unsupported, [`StoreError::Untrusted`] if another user controls it, or [`StoreError::Io`] on
    /// I/O failure.
    pub fn open(dir: &Path) -> Result<Self, StoreError> {
        Self::open_on(host::system(), dir)
    }

    /// Like [`Store::open`], but uses `host` instead of the operating system. Enrolment then uses
    /// that host too.
    ///
    /// # Errors
    /// Same as [`Store::open`].
    pub fn open_on(host: Arc<dyn Host>, dir: &Path) -> Result<Self, StoreError> {
        host.create_dir(dir).map_err(StoreError::io(dir))?;
        let lock = lock(&*host, dir)?;

        let mut store = Self {
            dir: dir.into(),
            epoch: StateFile::new(&host, dir, Kind::Epoch),
            records: StateFile::new(&host, dir, Kind::Records),
            contacts: StateFile::new(&host, dir, Kind::Contacts),
            ca: StateFile::new(&host, dir, Kind::Ca),
            delivered: StateFile::new(&host, dir, Kind::Delivered),
            wills: WillFile::default(),
            ceiling: 0,
            is_ceiling_written: false,
            loaded: SavedState::default(),
            identity: None,
            unsaved: None,
            _lock: lock,
            host,
        };
        store.read()?;

        // If cleanup fails, the next start retries it.
        let cleanup =
            store.host.remove_temp_files(dir).and_then(|()| write_version(store.host(), dir));
        if let Err(error) = cleanup {
            tracing::warn!(%error, dir = %dir.display(), "failed to clean up the data directory");
        }

        Ok(store)
    }

    /// Returns the path of the directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub(crate) fn host(&self) -> &dyn Host {
        &*self.host
    }

    pub(crate) fn files(&self) -> IdentityFiles<'_> {
        IdentityFiles::new(self.host(), &self.dir)
    }

    /// Loads the member's identity. Returns `None` if the member was never enrolled or enrolment
    /// was interrupted.
    ///
    /// # Errors
    /// Returns [`StoreError::Identity`] if the files are invalid.
    pub fn identity(&self) -> Result<Option<Identity>, StoreError> {
        let files = self.files();
        Ok(files.is_enrolled().then(|| files.load()).transpose()?)
    }

    /// Takes the state read by [`Store::open`]. Subsequent calls return an empty state.
    pub fn load(&mut self) -> SavedState {
        std::mem::take(&mut self.loaded)
    }

    /// Returns the configuration for a [`Node`](ifrit_node::Node) with everything that this
    /// directory holds, and reserves the node's first epochs. Set the addresses afterwards.
    ///
    /// # Errors
    /// Fails if the directory has no valid identity, or if no epochs can be reserved.
    pub fn node_config(&mut self, now: Wall) -> Result<NodeConfig, StoreError> {
        let identity = match self.identity.take() {
            Some(identity) => identity,
            None => self.files().load()?,
        };
        identity.check_dates(now)?;

        self.reserve(now)?;
        Ok(self.load().into_config(identity))
    }

    /// Saves the automatically chosen UDP port, for [`previous_port`].
    #[cfg(feature = "driver")]
    pub(crate) fn save_port(&self, port: u16) -> Result<(), StoreError> {
        StateFile::new(&self.host, &self.dir, Kind::Port).write(&port.to_be_bytes())
    }

    /// Returns the CA's address. Must be called before [`Store::load`].
    pub(crate) fn ca(&self) -> Option<&String> {
        self.loaded.ca.as_ref()
    }

    /// Returns the state of the core. Must be called before [`Store::load`].
    pub(crate) fn persisted(&self) -> &PersistedState {
        &self.loaded.stored
    }

    pub(crate) fn set_identity(&mut self, identity: Identity, admission: Option<Admission>) {
        self.identity = Some(identity);
        self.loaded.admission = admission;
    }

    pub(crate) fn set_unsaved(&mut self, ca: &str, identity: Identity) {
        self.unsaved = Some((ca.to_owned(), identity));
    }

    /// Returns the saves that have failed at startup, and must be retried.
    #[cfg(feature = "driver")]
    pub(crate) fn unsaved(&self) -> impl Iterator<Item = Save> {
        self.unsaved.iter().flat_map(|(_, Identity { root, certificate, .. })| {
            [Save::Root(root.bundle()), Save::Certificate(certificate.der().to_vec())]
        })
    }

    /// Reserves the first epochs for a member that starts at `now`, so that epochs never repeat
    /// (R19).
    ///
    /// If you save state concurrently with your event loop, call this method before the member
    /// sends anything. Otherwise, the member could use an epoch that is not on disk yet. If it is
    /// then killed and restarts within a second, its clock may not have passed that epoch. The
    /// member would reuse the epoch for a different note.
    ///
    /// # Errors
    /// Returns [`StoreError::Io`] if the disk is not writable and the clock has not passed every
    /// epoch that may have been used. If the clock has passed them, it is enough to prevent epoch
    /// reuse, and [`Warning::NotWritable`] is added to [`SavedState::warnings`] instead.
    pub fn reserve(&mut self, now: Wall) -> Result<(), StoreError> {
        let first = self.ceiling.max(now.as_unix_millis());
        let ceiling = first.saturating_add(EPOCH_BLOCK);

        match self.save(&Save::EpochCeiling(ceiling)) {
            Err(StoreError::Io { path, cause }) if self.ceiling < now.as_unix_millis() => {
                let warning = Warning::NotWritable { path, reason: cause.to_string() };
                tracing::error!(%warning, "failed to reserve epochs");
                self.loaded.warnings.push(warning);
                Ok(())
            }
            result => result,
        }
    }

    /// Durably writes `what` to disk: once this returns, the data survives a system crash. The
    /// epoch ceiling never decreases.
    ///
    /// # Errors
    /// Returns [`StoreError::Io`] if the write fails. The old state is left intact, and the call
    /// can be retried.
    pub fn save(&mut self, what: &Save) -> Result<(), StoreError> {
        match what {
            Save::EpochCeiling(ceiling) => {
                let ceiling = self.ceiling.max(*ceiling);
                if !self.is_ceiling_written || ceiling > self.ceiling {
                    self.epoch.write(&ceiling.to_be_bytes())?;
                }

                self.ceiling = ceiling;
                self.is_ceiling_written = true;
                Ok(())
            }
            Save::Records(records) => self.records.write(records),
            Save::Delivered(positions) => self.delivered.write(positions),
            Save::Certificate(der) => {
                // A member that has a certificate but no address of the CA could not renew.
                if let Some((ca, _)) = self.unsaved.clone() {
                    self.save_ca(&ca)?;
                }
                self.files().save_certificate(der)?;
                self.unsaved = None;
                Ok(())
            }
            Save::Root(bundle) => Ok(self.files().save_root(bundle)?),
            Save::Wills(wills) => {
                self.wills.save(&*self.host, &self.dir, wills).map_err(StoreError::io(&self.dir))
            }
        }
    }

    /// Saves the address of the CA (`host:port`).
    ///
    /// # Errors
    /// Returns [`StoreError::Io`] if the write fails. The address still applies until the member
    /// restarts.
    pub fn save_ca(&mut self, ca: &str) -> Result<(), StoreError> {
        self.loaded.ca = Some(ca.to_owned());
        self.ca.write(ca.as_bytes())
    }

    /// Saves the first [`CONTACTS_MAX`] addresses from the CA.
    ///
    /// # Errors
    /// Returns [`StoreError::Io`] if the write fails. The contacts still apply until the member
    /// restarts.
    pub fn save_contacts(&mut self, mut contacts: Contacts) -> Result<(), StoreError> {
        contacts.addrs.truncate(CONTACTS_MAX);
        let lines: Vec<String> = contacts.addrs.iter().map(Contact::to_string).collect();
        self.loaded.contacts = contacts;
        self.contacts.write(lines.join("\n").as_bytes())
    }

    /// Reads all state files into `self.loaded`.
    fn read(&mut self) -> Result<(), StoreError> {
        let loaded = &mut self.loaded;
        let warnings = &mut loaded.warnings;

        let epoch = self.epoch.read()?;
        // If the current file was lost, its ceiling was at least one block above that of the
        // previous version.
        let lost = if matches!(epoch, StateRead::Previous(..)) { EPOCH_BLOCK } else { 0 };
        let ceiling = extract_payload(epoch, &self.epoch.path, warnings);
        let ceiling = u64::from_be_bytes(ceiling.try_into().unwrap_or_default());
        self.ceiling = ceiling.saturating_add(lost);
        loaded.stored.epoch_ceiling = self.ceiling;

        loaded.stored.records = read_payload(&mut self.records, warnings)?;

        let contacts = read_payload(&mut self.contacts, warnings)?;
        loaded.contacts.addrs = parse_contacts(&contacts);

        loaded.delivered = read_payload(&mut self.delivered, warnings)?;

        let ca = read_payload(&mut self.ca, warnings)?;
        loaded.ca = String::from_utf8(ca).ok().filter(|ca| !ca.is_empty());
        Ok(())
    }
}

/// Reads the payload of a state file, recording a warning if the file was not intact.
fn read_payload(file: &mut StateFile, warnings: &mut Vec<Warning>) -> Result<Vec<u8>, StoreError> {
    let found = file.read()?;
    Ok(extract_payload(found, &file.path, warnings))
}

/// Extracts the payload from a read result, recording a warning if the file was not intact.
fn extract_payload(found: StateRead, path: &Path, warnings: &mut Vec<Warning>) -> Vec<u8> {
    let (payload, warning) = match found {
        StateRead::Missing => return Vec::new(),
        StateRead::Current(payload) => return payload,
        StateRead::Previous(payload, reason) => {
            (payload, Warning::PreviousUsed { path: path.into(), reason })
        }
        StateRead::Damaged(reason) => (Vec::new(), Warning::Lost { path: path.into(), reason }),
    };

    tracing::warn!(%warning, "state file is corrupt or missing");
    warnings.push(warning);
    payload
}

/// Parses one contact per line, each a comma-separated list of addresses. Skips invalid addresses.
fn parse_contacts(payload: &[u8]) -> Vec<Contact> {
    let parse = |line: &str| Contact::new(line.split(',').filter_map(|addr| addr.parse().ok()));
    String::from_utf8_lossy(payload).lines().filter_map(parse).take(CONTACTS_MAX).collect()
}

/// Checks that no process is using the data directory `dir`. The directory need not exist.
///
/// # Errors
/// Returns [`StoreError::Locked`] if the directory is in use, [`StoreError::Untrusted`] if another
/// user controls it, [`StoreError::Format`] if its format is unsupported,
/// or [`StoreError::Io`] on I/O failure.
pub fn check_unused(dir: &Path) -> Result<(), StoreError> {
    let host = host::system();
    if host.exists(dir) { lock(&*host, dir).map(drop) } else { Ok(()) }
}

/// Returns the UDP port that the member in `dir` last used. It is only a hint, so errors are
/// ignored.
#[cfg(feature = "driver")]
pub(crate) fn previous_port(host: &Arc<dyn Host>, dir: &Path) -> Option<u16> {
    let Ok(StateRead::Current(port)) = StateFile::new(host, dir, Kind::Port).read() else {
        return None;
    };
    port.try_into().ok().map(u16::from_be_bytes)
}

/// What a member has learnt about the addresses of its host.
#[cfg(feature = "driver")]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KnownAddresses {
    /// The detected addresses at which the member has been reached.
    pub(crate) proven: Vec<std::net::IpAddr>,
    /// The addresses that peers have last used.
    pub(crate) in_use: Vec<std::net::IpAddr>,
}

#[cfg(feature = "driver")]
impl KnownAddresses {
    /// The addresses are only hints, so errors are ignored.
    pub(crate) fn load(host: &Arc<dyn Host>, dir: &Path) -> Self {
        let Ok(StateRead::Current(text)) = StateFile::new(host, dir, Kind::Address).read() else {
            return Self::default();
        };

        let text = String::from_utf8_lossy(&text);
        let list = |prefix| {
            text.lines().filter_map(|line| line.strip_prefix(prefix)?.parse().ok()).collect()
        };
        Self { proven: list(""), in_use: list("used ") }
    }

    pub(crate) fn save(&self, host: &Arc<dyn Host>, dir: &Path) -> Result<(), StoreError> {
        let proven = self.proven.iter().map(|ip| format!("{ip}\n"));
        let in_use = self.in_use.iter().map(|ip| format!("used {ip}\n"));
        StateFile::new(host, dir, Kind::Address)
            .write(String::from_iter(proven.chain(in_use)).as_bytes())
    }
}

/// Checks the directory's owner and format, and locks it.
fn lock(host: &dyn Host, dir: &Path) -> Result<Box<dyn Lock>, StoreError> {
    // The state files are checked too: `records` decides which members are revoked, and `ca`
    // decides where certificates come from.
    let trusted = [KEY_FILE, CERTIFICATE_FILE, ROOT_FILE, "lock", "ca", "epoch", "records"];
    host.check_trusted(dir, &trusted)?;
    // This precedes the lock, so that a refused directory stays unchanged.
    check_version_on(host, dir)?;

    let path = dir.join("lock");
    host.lock_dir(&path).map_err(|error| match error {
        LockError::Held(pid) => StoreError::Locked { dir: dir.into(), pid },
        LockError::Io(cause) => StoreError::Io { path, cause },
    })
}
