//! The CA database, which stores the key, the root, invites, issued certificates and an audit log.
//!
//! Each change is a single transaction that is durable before its result is returned. Consuming an
//! invite and recording the certificate are therefore atomic. Invite secrets are stored only as
//! hashes. Records are encoded as JSON so that fields can be added later.

use super::{
    DATABASE_FILE,
    error::CaError,
    rows,
    step_guard::StepGuard,
    storage::{self, Storage},
};
use ifrit_core::{
    NetworkId, Now, Wall,
    certificate::{Grant, Root},
    crypto::P256Signer,
    params::NetworkSpec,
};
use ifrit_driver::store::{self, ROOT_FILE, check_trusted};
use ifrit_node::{
    internals::{ROOT_VALIDITY, backdated, fill_random},
    pki::{Authority, generate_key, root_pem},
};
use redb::{
    Database, ReadTransaction, ReadableDatabase, ReadableTable, ReadableTableMetadata,
    TableDefinition, WriteTransaction,
};
use std::{
    fs,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock},
    time::Duration,
    time::Instant,
};

/// Default lifetime of a member certificate; see [`Ca::set_lifetime`]. A certificate never outlives
/// the root.
pub(crate) const MEMBER_VALIDITY: Duration = Duration::from_secs(365 * 86_400);
/// Default time after its expiry during which a certificate can still be renewed; see
/// [`Ca::set_grace`]. It covers a long CA outage, or a host that was switched off.
pub(crate) const RENEWAL_GRACE: Duration = Duration::from_secs(30 * 86_400);

/// Lifetime of an ephemeral certificate in multiples of the max clock skew: 50 minutes by default.
/// Members accept it for one more skew, so it is forgotten within an hour.
const EPHEMERAL_SKEWS: u32 = 5;

/// Minimum lifetime of an ephemeral certificate, for networks that allow almost no clock skew.
const EPHEMERAL_MIN: Duration = Duration::from_secs(10);

/// Maximum number of audit log entries. The oldest entries are deleted first.
pub(crate) const AUDIT_MAX: u64 = 100_000;

/// Database format. Incremented when older versions could no longer use the database safely.
const FORMAT: u8 = 3;

/// Name prefix of a database that [`Ca::init`] has not finished.
const UNFINISHED: &str = ".unfinished-ca-";

/// Source recorded in the audit log for operator commands.
pub(super) const OPERATOR: &str = "operator";

pub(super) const META: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("meta");
/// Serial number → [`CertificateRecord`](rows::CertificateRecord).
pub(super) const ISSUED: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("issued");
/// Public key → serial number of its latest certificate.
pub(super) const BY_KEY: TableDefinition<'_, &[u8], u64> = TableDefinition::new("by_key");
/// Hash of the secret → [`InviteRecord`](rows::InviteRecord).
pub(super) const INVITES: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("invites");
/// Member ID → [`CheckInRecord`](rows::CheckInRecord).
pub(super) const CHECK_INS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("heard");
/// Member ID → [`RevocationRecord`](rows::RevocationRecord).
pub(super) const REVOKED: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("revoked");
/// Entry number → JSON; at most [`AUDIT_MAX`] entries.
pub(super) const AUDIT: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("audit");

/// A CA and its database, which stays locked by this process until the value is dropped.
///
/// After an I/O error, such as a full disk, the next operation opens the database again.
#[derive(Debug)]
pub struct Ca {
    pub(super) dir: PathBuf,
    /// `None` from an I/O error until the file can be opened again.
    storage: Mutex<Option<Arc<Storage>>>,
    /// The current signer. Writers read it from within their transaction, so that they never sign
    /// with a root that has since been replaced.
    pub(super) authority: RwLock<Arc<Authority>>,
    /// Time at which this process received its first request. Check-in deadlines are counted from
    /// this time at the earliest.
    pub(super) started_at: OnceLock<Wall>,
    /// Time of the first request since the database was reopened, or `None` until that request. A
    /// restore may have replaced the file in the meantime.
    pub(super) reopened_at: Mutex<Option<Wall>>,
    /// Time at which an I/O error was last noticed.
    failed_at: Mutex<Option<Instant>>,
    step_guard: Mutex<StepGuard>,
}

impl Ca {
    /// Creates a new network, with its key, root and database in `dir`. The directory is created
    /// with mode 0700 if it does not exist.
    ///
    /// # Errors
    /// Returns [`CaError::Exists`] if `dir` already contains a CA, which is left unchanged. Other
    /// errors, and a crash, leave either a complete CA behind or none.
    pub fn init(dir: &Path, spec: &NetworkSpec, now: Wall) -> Result<Self, CaError> {
        Self::init_with(dir, spec, now, |_| Ok(()))
    }

    /// Like [`Ca::init`], but the CA comes into being only after `configure` has succeeded.
    ///
    /// # Errors
    /// Also returns the error of `configure`.
    pub fn init_with(
        dir: &Path,
        spec: &NetworkSpec,
        now: Wall,
        configure: impl FnOnce(&Self) -> Result<(), CaError>,
    ) -> Result<Self, CaError> {
        let mut network = NetworkId([0; 32]);
        fill_random(&mut network.0);
        let not_after = now + ROOT_VALIDITY;
        let authority =
            Authority::create(generate_key(), network, spec, backdated(now, 600), not_after)?;

        check_trusted(dir, &[DATABASE_FILE])?;
        // Check for the root file too, because an open network has a root but no database.
        if dir.join(ROOT_FILE).exists() {
            return Err(CaError::Exists(dir.into()));
        }
        store::create_private_dir(dir).map_err(CaError::io(dir))?;
        remove_unfinished(dir)?;

        // redb cannot open a file whose creation was interrupted, so it gets its name last.
        let file = tempfile::Builder::new().prefix(UNFINISHED).tempfile_in(dir);
        let file = file.map_err(CaError::io(dir))?.into_temp_path();
        let ca = Self::from_parts(dir, Storage::open(&file)?, authority);
        ca.create_tables(&file, now)?;
        configure(&ca)?;

        let path = dir.join(DATABASE_FILE);
        file.persist_noclobber(&path).map_err(|error| match error.error.kind() {
            std::io::ErrorKind::AlreadyExists => CaError::Exists(dir.into()),
            _ => CaError::io(&path)(error.error),
        })?;
        // This also syncs the directory.
        ca.write_root()?;
        Ok(ca)
    }

    /// Fills the new database in `file` with the key, the root and empty tables.
    fn create_tables(&self, file: &Path, now: Wall) -> Result<(), CaError> {
        let authority = self.authority();
        let write = self.begin()?;
        {
            let mut meta = write.open_table(META)?;
            meta.insert("format", &[FORMAT][..])?;
            meta.insert("key", &authority.key().scalar()[..])?;
            meta.insert("root", authority.root().der())?;
            meta.insert("file", file_identity(file).as_bytes())?;

            // A read transaction cannot create a missing table.
            write.open_table(ISSUED)?;
            write.open_table(BY_KEY)?;
            write.open_table(INVITES)?;
            write.open_table(CHECK_INS)?;
            write.open_table(REVOKED)?;
        }

        log(&write, now, "init", &authority.root().params.id.to_string(), OPERATOR)?;
        Ok(write.commit()?)
    }

    /// Opens the CA in `dir`.
    ///
    /// # Errors
    /// Returns [`CaError::Missing`], [`CaError::Busy`], or a database error. Returns
    /// [`CaError::Newer`] or [`CaError::Older`] if the format is unsupported, and leaves the file unchanged.
    pub fn open(dir: &Path) -> Result<Self, CaError> {
        check_format(dir, &*storage::inspect(&find(dir)?)?)?;
        Self::load(dir)
    }

    /// Opens the database for writing, which changes the file even if it is then refused.
    fn load(dir: &Path) -> Result<Self, CaError> {
        let ca = Self::from_storage(dir, Storage::open(&find(dir)?)?)?;
        // A previous process may have exited before writing the root file.
        ca.write_root()?;
        ca.detect_restore()?;
        Ok(ca)
    }

    fn from_storage(dir: &Path, storage: Storage) -> Result<Self, CaError> {
        let authority = read_authority(dir, &storage.db)?;
        Ok(Self::from_parts(dir, storage, authority))
    }

    fn from_parts(dir: &Path, storage: Storage, authority: Authority) -> Self {
        Self {
            dir: dir.into(),
            storage: Mutex::new(Some(Arc::new(storage))),
            authority: RwLock::new(Arc::new(authority)),
            started_at: OnceLock::new(),
            step_guard: Mutex::default(),
            reopened_at: Mutex::new(Some(Wall(0))),
            failed_at: Mutex::default(),
        }
    }

    pub(super) fn failed_at(&self) -> Option<Instant> {
        *self.failed_at.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the database, which is opened again if its I/O has failed.
    fn storage(&self) -> Result<Arc<Storage>, CaError> {
        let mut current = self.storage.lock().unwrap_or_else(PoisonError::into_inner);
        if current.as_ref().is_some_and(|storage| storage.has_failed()) {
            *current = None;
            #[expect(clippy::disallowed_methods, reason = "only reported, never used to decide")]
            let now = Instant::now();
            *self.failed_at.lock().unwrap_or_else(PoisonError::into_inner) = Some(now);
        }
        if let Some(storage) = &*current {
            return Ok(storage.clone());
        }

        // The file may have been changed by a commit that seemed to fail, by another process or by
        // a restore, so the signer is loaded again too.
        let reopened = Self::load(&self.dir)?;
        let storage = reopened.storage()?;
        *self.authority.write().unwrap_or_else(PoisonError::into_inner) = reopened.authority();
        *self.reopened_at.lock().unwrap_or_else(PoisonError::into_inner) = None;

        tracing::warn!("opened the database again after an I/O error");
        Ok(current.insert(storage).clone())
    }

    /// Starts a transaction that uses two-phase commit. With single-phase commit, redb can lose
    /// committed data if it crashes again during recovery. It would also identify the last commit by
    /// checksums, which an attacker could try to forge.
    pub(super) fn begin(&self) -> Result<WriteTransaction, CaError> {
        let mut write = self.storage()?.db.begin_write()?;
        write.set_two_phase_commit(true);
        Ok(write)
    }

    pub(super) fn read(&self) -> Result<ReadTransaction, CaError> {
        Ok(self.storage()?.db.begin_read()?)
    }

    pub(super) fn meta(&self, name: &str) -> Result<Option<Vec<u8>>, CaError> {
        read_meta(&self.storage()?.db, name)
    }

    fn step_guard(&self) -> MutexGuard<'_, StepGuard> {
        self.step_guard.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Watches for steps of the wall clock.
    pub(super) fn on_request(&self, now: Now) {
        let skew = self.root().params.max_clock_skew();
        self.step_guard().on_request(now, skew, ephemeral_lifetime(skew));
    }

    /// Returns the time up to which records that have ended may be deleted, if any.
    pub(super) fn checked_time(&self) -> Option<Wall> {
        self.step_guard().checked_time()
    }

    /// Returns the network's root. After a rotation, the result includes the previous root.
    pub fn root(&self) -> Root {
        self.authority().root().clone()
    }

    /// Returns the current signer.
    pub fn authority(&self) -> Arc<Authority> {
        // Lock poisoning is harmless because the value is always replaced as a whole.
        Arc::clone(&self.authority.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Writes the root certificate to its file, unless the file is already up to date.
    pub(super) fn write_root(&self) -> Result<(), CaError> {
        let path = self.dir.join(ROOT_FILE);
        let pem = root_pem(&self.root());
        if fs::read(&path).is_ok_and(|existing| existing == pem.as_bytes()) {
            return Ok(());
        }
        store::write_atomic(&path, pem.as_bytes()).map_err(CaError::io(&path))
    }

    /// Stores the address of the CA service (`host:port`) for use in invites.
    ///
    /// # Errors
    /// Returns a [`CaError`] if the write fails, leaving the database unchanged.
    pub fn set_address(&self, address: &str) -> Result<(), CaError> {
        let write = self.begin()?;
        write.open_table(META)?.insert("address", address.as_bytes())?;
        Ok(write.commit()?)
    }

    /// Sets the lifetime of certificates issued from now on. The default is 365 days.
    ///
    /// # Errors
    /// Returns [`CaError::ShortLifetime`] if the lifetime is too short for the network's clock
    /// skew, or a database error. The database is left unchanged.
    pub fn set_lifetime(&self, lifetime: Duration) -> Result<(), CaError> {
        let min = self.root().params.certificate_lifetime_min();
        if lifetime < min {
            return Err(CaError::ShortLifetime(min));
        }
        self.set_duration("lifetime", lifetime)
    }

    /// Sets the time after its expiry during which a certificate can still be renewed. The default
    /// is 30 days. Ephemeral certificates have no grace period.
    ///
    /// # Errors
    /// Returns a [`CaError`] if the write fails, leaving the database unchanged.
    pub fn set_grace(&self, grace: Duration) -> Result<(), CaError> {
        self.set_duration("grace", grace)
    }

    /// Returns the lifetime of new certificates with this grant.
    pub(super) fn lifetime(&self, grant: &Grant) -> Result<Duration, CaError> {
        let params = self.root().params;
        let lifetime = self.duration("lifetime", MEMBER_VALIDITY)?;
        let max = if grant.ephemeral {
            ephemeral_lifetime(params.max_clock_skew())
        } else {
            Duration::MAX
        };
        Ok(lifetime.min(max).max(params.certificate_lifetime_min()))
    }

    /// Returns the grace period of certificates with this grant.
    pub(super) fn grace(&self, grant: &Grant) -> Result<Duration, CaError> {
        if grant.ephemeral { Ok(Duration::ZERO) } else { self.duration("grace", RENEWAL_GRACE) }
    }

    fn set_duration(&self, name: &str, value: Duration) -> Result<(), CaError> {
        // No certificate outlives the root, and the cap keeps all sums in range.
        let ms = value.min(ROOT_VALIDITY).as_millis() as u64;
        let write = self.begin()?;
        write.open_table(META)?.insert(name, &ms.to_be_bytes()[..])?;
        Ok(write.commit()?)
    }

    fn duration(&self, name: &'static str, default: Duration) -> Result<Duration, CaError> {
        let Some(ms) = self.meta(name)? else { return Ok(default) };
        let ms = ms.try_into().map_err(|_| CaError::Damaged(name))?;
        Ok(Duration::from_millis(u64::from_be_bytes(ms)))
    }

    /// Returns the last known address of the CA service.
    ///
    /// # Errors
    /// Returns a [`CaError`] if the database cannot be read.
    pub fn address(&self) -> Result<Option<String>, CaError> {
        let address = self.meta("address")?.map(String::from_utf8);
        address.transpose().map_err(|_| CaError::Damaged("address"))
    }
}

/// Returns the lifetime of an ephemeral certificate, unless the configured lifetime is shorter.
fn ephemeral_lifetime(max_clock_skew: Duration) -> Duration {
    (max_clock_skew * EPHEMERAL_SKEWS).max(EPHEMERAL_MIN)
}

/// Identifies the database file itself, as opposed to a copy of it.
pub(super) fn file_identity(file: &Path) -> String {
    let meta = file.metadata().ok();
    #[cfg(unix)]
    let inode = meta.as_ref().map(std::os::unix::fs::MetadataExt::ino);
    #[cfg(not(unix))]
    let inode = None::<u64>;
    let created =
        meta.and_then(|meta| meta.created().ok()?.duration_since(std::time::UNIX_EPOCH).ok());

    format!("{} {}", inode.unwrap_or(0), created.unwrap_or_default().as_nanos())
}

/// Returns the path of the database in `dir`, which must exist and not be empty.
fn find(dir: &Path) -> Result<PathBuf, CaError> {
    let path = dir.join(DATABASE_FILE);
    match fs::metadata(&path) {
        Ok(file) if file.len() > 0 => Ok(path),
        Err(error) if error.kind() != std::io::ErrorKind::NotFound && dir.is_dir() => {
            Err(CaError::io(&path)(error))
        }
        _ => Err(CaError::Missing(dir.into())),
    }
}

fn check_format(dir: &Path, db: &dyn ReadableDatabase) -> Result<(), CaError> {
    match read_meta(db, "format")?.as_deref() {
        Some([FORMAT]) => Ok(()),
        Some(&[format]) if format > FORMAT => Err(CaError::Newer { dir: dir.into(), format }),
        Some(&[format]) => Err(CaError::Older { dir: dir.into(), format }),
        _ => Err(CaError::Damaged("format")),
    }
}

/// Removes what an interrupted [`Ca::init`] has left. Fails if `dir` has a database.
fn remove_unfinished(dir: &Path) -> Result<(), CaError> {
    // A concurrent call may create the database at any moment, so only an empty file that was
    // already there is removed.
    let has_file = dir.join(DATABASE_FILE).exists();
    match find(dir) {
        Ok(_) => return Err(CaError::Exists(dir.into())),
        Err(CaError::Missing(_)) => {}
        Err(error) => return Err(error),
    }

    for entry in fs::read_dir(dir).map_err(CaError::io(dir))?.flatten() {
        let name = entry.file_name();
        let is_unfinished =
            (has_file && name == DATABASE_FILE) || name.to_string_lossy().starts_with(UNFINISHED);
        if is_unfinished {
            fs::remove_file(entry.path()).map_err(CaError::io(&entry.path()))?;
        }
    }
    Ok(())
}

fn read_authority(dir: &Path, db: &Database) -> Result<Authority, CaError> {
    check_format(dir, db)?;

    let root = read_meta(db, "root")?.ok_or_else(|| CaError::Missing(dir.into()))?;
    let scalar = read_meta(db, "key")?.and_then(|scalar| scalar.try_into().ok());
    let key = scalar.as_ref().and_then(P256Signer::from_scalar).ok_or(CaError::Damaged("key"))?;
    Ok(Authority::open(key, &root)?)
}

fn read_meta(db: &dyn ReadableDatabase, name: &str) -> Result<Option<Vec<u8>>, CaError> {
    match db.begin_read()?.open_table(META) {
        Ok(table) => Ok(table.get(name)?.map(|value| value.value().to_vec())),
        Err(redb::TableError::TableDoesNotExist(_)) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Appends an audit log entry as part of the transaction that it describes. Returns its number.
pub(super) fn log(
    write: &WriteTransaction,
    now: Wall,
    action: &str,
    detail: &str,
    from: &str,
) -> Result<u64, CaError> {
    let mut table = write.open_table(AUDIT)?;
    let next = table.last()?.map_or(0, |(number, _)| number.value() + 1);
    table.insert(next, &rows::audit(now, action, detail, from)[..])?;

    while table.len()? > AUDIT_MAX {
        table.pop_first()?;
    }
    Ok(next)
}

#[cfg(test)]
mod tests;
