//! The CA database, which stores the key, the root, invites, issued certificates and an audit log.
//!
//! Each change is a single transaction that is durable before its result is returned. Consuming an
//! invite and recording the certificate are therefore atomic. Invite secrets are stored only as
//! hashes. Records are encoded as JSON so that fields can be added later.

mod review;
mod settings;

use super::{
    DATABASE_FILE,
    error::{CaError, Reason},
    rows,
    step_guard::StepGuard,
    storage::{self, Storage},
    uptime::Uptime,
};
use ifrit_core::{
    ClusterId, Mono, Now, Wall, certificate::Root, crypto::P256Signer, params::ClusterSpec,
};
use ifrit_driver::{
    host::{self, FileKind, Host},
    store::{ROOT_FILE, load_root_on},
};
use ifrit_node::{
    internals::{ROOT_VALIDITY, backdated, format_duration},
    pki::{Authority, root_pem},
};
use redb::{
    Database, ReadTransaction, ReadableDatabase, ReadableTable, ReadableTableMetadata,
    TableDefinition, WriteTransaction,
};
use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock},
    time::Duration,
};

/// Default lifetime of a member certificate; see [`Ca::set_lifetime`]. A certificate never outlives
/// the root.
pub(crate) const MEMBER_VALIDITY: Duration = Duration::from_hours(365 * 24);
/// Default time after its expiry during which a certificate can still be renewed; see
/// [`Ca::set_grace`]. It covers a long CA outage, or a host that was switched off.
pub(crate) const RENEWAL_GRACE: Duration = Duration::from_hours(30 * 24);

/// Maximum number of audit log entries. The oldest entries are deleted first.
pub(crate) const AUDIT_MAX: u64 = 100_000;

/// Database format. Incremented when older versions could no longer use the database safely.
const FORMAT: u8 = 3;

/// Time for which a fault of the database makes the CA unhealthy. A full disk fails only the writes
/// that need more space, so a success in between proves nothing.
const FAILURE_MEMORY: Duration = Duration::from_secs(30);
/// Interval between verifications of the open database. Each reads the whole file.
const VERIFY_INTERVAL: Duration = Duration::from_secs(60);
/// Minimum interval between requests that may open a failed database again. Each attempt reads and
/// verifies the whole file, and anybody can send a request.
const REOPEN_INTERVAL: Duration = Duration::from_secs(1);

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
/// After an I/O error, such as a full disk, or if the file has been replaced, the next operation
/// opens the database again.
#[derive(Debug)]
pub struct Ca {
    pub(super) host: Arc<dyn Host>,
    pub(super) dir: PathBuf,
    /// The database file, which has a temporary name while the CA is being created.
    path: PathBuf,
    /// `None` from an I/O error until the file can be opened again.
    storage: Mutex<Option<Arc<Storage>>>,
    /// The current signer. Writers read it from within their transaction, so that they never sign
    /// with a root that has since been replaced.
    pub(super) authority: RwLock<Arc<Authority>>,
    /// Starts again whenever the database is reopened, because a restore may have replaced the
    /// file.
    uptime: Mutex<Uptime>,
    health: Mutex<Health>,
    step_guard: Mutex<StepGuard>,
}

/// What the operator is told about the CA's condition.
#[derive(Debug, Default)]
struct Health {
    /// Time of the latest tick.
    now: Mono,
    failed_at: Option<Mono>,
    /// Whether the current fault has been logged.
    is_logged: bool,
    verified_at: Mono,
    /// Earliest time at which a request may open a failed database again.
    next_reopen: Mono,
    /// Time of the next search for conditions that need a warning.
    next_review: Mono,
}

impl Health {
    fn on_failure(&mut self) {
        self.failed_at = Some(self.now);
    }
}

impl Ca {
    /// Creates a new cluster, with its key, root and database in `dir`. The directory is created
    /// with mode 0700 if it does not exist.
    ///
    /// # Errors
    /// Returns [`Exists`](crate::CaErrorKind::Exists) if `dir` already contains a CA, which is left
    /// unchanged. Other errors, and a crash, leave either a complete CA behind or none.
    pub fn init(dir: &Path, spec: &ClusterSpec, now: Wall) -> Result<Self, CaError> {
        Self::init_on(host::system(), dir, spec, now, |_| Ok(()))
    }

    /// Like [`Ca::init`], but on any host, and the CA comes into being only after `configure` has
    /// succeeded.
    ///
    /// # Errors
    /// Also returns the error of `configure`.
    pub fn init_on(
        host: Arc<dyn Host>,
        dir: &Path,
        spec: &ClusterSpec,
        now: Wall,
        configure: impl FnOnce(&Self) -> Result<(), CaError>,
    ) -> Result<Self, CaError> {
        let cluster = ClusterId(host.random());
        let not_after = now + ROOT_VALIDITY;
        let authority =
            Authority::create(host.generate_key(), cluster, spec, backdated(now, 600), not_after)?;

        host.check_trusted(dir, &[DATABASE_FILE])?;
        // Check for the root file too, because an open cluster has a root but no database.
        let path = dir.join(DATABASE_FILE);
        if host.exists(&dir.join(ROOT_FILE)) || host.exists(&path) {
            return Err(CaError(Reason::Exists(dir.into())));
        }
        host.create_dir(dir)
            .and_then(|()| host.remove_temp_files(dir))
            .map_err(CaError::io(dir))?;

        // redb cannot open a file whose creation was interrupted, so it gets its name last.
        let (temp, file) = host.create_temp(dir).map_err(CaError::io(dir))?;
        let create = || {
            file.try_lock().map_err(CaError::io(&temp))?;
            let mut ca = Self::from_parts(Arc::clone(&host), dir, Storage::new(file)?, authority);
            ca.path.clone_from(&temp);
            ca.create_tables(now)?;
            configure(&ca)?;

            host.rename_new(&temp, &path).map_err(|error| match error.kind() {
                io::ErrorKind::AlreadyExists => CaError(Reason::Exists(dir.into())),
                _ => CaError::io(&path)(error),
            })?;
            ca.path = path;
            Ok::<_, CaError>(ca)
        };
        // If the removal fails too, the next attempt repeats it.
        let ca = create().inspect_err(|_| _ = host.remove(&temp))?;

        // This also syncs the directory.
        ca.write_root()?;
        Ok(ca)
    }

    /// Fills the new database with the key, the root and empty tables.
    fn create_tables(&self, now: Wall) -> Result<(), CaError> {
        let authority = self.authority();
        let write = self.begin()?;
        {
            let mut meta = write.open_table(META)?;
            meta.insert("format", &[FORMAT][..])?;
            meta.insert("key", &authority.key().scalar()[..])?;
            meta.insert("root", authority.root().der())?;
            meta.insert("file", self.file_identity()?.as_bytes())?;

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

    /// Verifies the database in `dir`, and opens it.
    ///
    /// # Errors
    /// Returns [`Missing`](crate::CaErrorKind::Missing), [`Busy`](crate::CaErrorKind::Busy), or a
    /// database error. Returns [`Unusable`](crate::CaErrorKind::Unusable) if the file is damaged, has an
    /// unsupported format, or has replaced a database with a later key. In these cases, nothing is changed.
    pub fn open(dir: &Path) -> Result<Self, CaError> {
        Self::open_on(host::system(), dir)
    }

    /// Like [`Ca::open`], on another host than the operating system.
    ///
    /// # Errors
    /// Same as [`Ca::open`].
    pub fn open_on(host: Arc<dyn Host>, dir: &Path) -> Result<Self, CaError> {
        let path = find(&*host, dir)?;
        let file = storage::lock_file(&*host, &path)?;
        let bytes = storage::read_all(&*file).map_err(CaError::io(&path))?;
        let authority = read_authority(dir, &storage::verify(&bytes, &path)?)?;
        drop(bytes);
        check_root_file(&*host, dir, authority.root())?;

        let ca = Self::from_parts(host, dir, Storage::new(file)?, authority);
        // A previous process may have exited before writing the root file.
        ca.write_root()?;
        ca.detect_restore()?;
        Ok(ca)
    }

    /// Verifies the database in `dir`, such as a backup, and returns its root. Changes nothing, and
    /// needs only read access.
    ///
    /// # Errors
    /// Same as [`Ca::open`]. The result says nothing about a database that a running CA is writing
    /// to.
    pub fn verify(dir: &Path) -> Result<Root, CaError> {
        let path = find(&host::System, dir)?;
        #[expect(
            clippy::disallowed_methods,
            reason = "a backup may belong to any user, which a `Host` refuses"
        )]
        let bytes = std::fs::read(&path).map_err(CaError::io(&path))?;
        let root = read_authority(dir, &storage::verify(&bytes, &path)?)?.root().clone();

        check_root_file(&host::System, dir, &root)?;
        Ok(root)
    }

    fn from_parts(host: Arc<dyn Host>, dir: &Path, storage: Storage, authority: Authority) -> Self {
        Self {
            host,
            dir: dir.into(),
            path: dir.join(DATABASE_FILE),
            storage: Mutex::new(Some(Arc::new(storage))),
            authority: RwLock::new(Arc::new(authority)),
            uptime: Mutex::default(),
            step_guard: Mutex::default(),
            health: Mutex::default(),
        }
    }

    pub(super) fn uptime(&self) -> MutexGuard<'_, Uptime> {
        self.uptime.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn health(&self) -> MutexGuard<'_, Health> {
        self.health.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns `true` if the database can be read, and has had no fault in the last 30 s of
    /// [ticks](Ca::tick). Also verifies its file once a minute, and logs the beginning of a fault.
    pub fn is_healthy(&self) -> bool {
        let now = self.health().now;
        if !self.may_serve(now) {
            return false;
        }

        let result = self.verify_if_due().and_then(|()| self.issued());

        let mut health = self.health();
        if let Err(error) = &result {
            health.on_failure();
            if !health.is_logged {
                tracing::error!("cannot use the database: {error}");
            }
        }
        health.is_logged = result.is_err();
        health.failed_at.is_none_or(|at| health.now.since(at) > FAILURE_MEMORY)
    }

    /// Verifies the open file periodically. Otherwise redb's cache would hide damage to the file
    /// until the next start.
    fn verify_if_due(&self) -> Result<(), CaError> {
        {
            let mut health = self.health();
            if health.now.since(health.verified_at) < VERIFY_INTERVAL {
                return Ok(());
            }
            health.verified_at = health.now;
        }

        let storage = self.storage()?;
        let bytes = {
            let _no_commits = storage.db.begin_write()?;
            storage.contents().map_err(CaError::io(&self.path))?
        };
        storage::verify(&bytes, &self.path).map(drop).inspect_err(|_| storage.abandon())
    }

    /// Returns the database, which is opened again if its I/O has failed.
    fn storage(&self) -> Result<Arc<Storage>, CaError> {
        let mut current = self.storage.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(failed) = current.take_if(|storage| !storage.is_usable(&*self.host, &self.path))
        {
            failed.abandon();
            self.health().on_failure();
        }
        if let Some(storage) = &*current {
            return Ok(storage.clone());
        }

        // The file may have been changed by a commit that seemed to fail, by another process or by
        // a restore, so the signer is loaded again too.
        let reopened = Self::open_on(Arc::clone(&self.host), &self.dir)?;
        let storage = reopened.storage()?;
        *self.authority.write().unwrap_or_else(PoisonError::into_inner) = reopened.authority();
        *self.uptime() = Uptime::default();
        self.review_soon();
        ifrit_core::mark!(CaReopened);

        tracing::warn!(
            "opened the database again, because its I/O had failed or its file was replaced"
        );
        Ok(current.insert(storage).clone())
    }

    /// Returns `true` if the database works, or if a request may make the next attempt to open it.
    pub(super) fn may_serve(&self, now: Mono) -> bool {
        let storage = self.storage.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if storage.is_some_and(|storage| !storage.has_failed()) {
            return true;
        }

        let mut health = self.health();
        let is_due = health.next_reopen <= now;
        if is_due {
            health.next_reopen = now + REOPEN_INTERVAL;
        }
        is_due
    }

    /// Starts a transaction that uses two-phase commit. With single-phase commit, redb can lose
    /// committed data if it crashes again during recovery. It would also identify the last commit
    /// by checksums, which an attacker could try to forge.
    pub(super) fn begin(&self) -> Result<WriteTransaction, CaError> {
        let mut write = self.storage()?.db.begin_write()?;
        write.set_two_phase_commit(true);
        Ok(write)
    }

    pub(super) fn read(&self) -> Result<ReadTransaction, CaError> {
        Ok(self.storage()?.db.begin_read()?)
    }

    /// Returns an identifier that distinguishes the open database file from a copy of it.
    pub(super) fn file_identity(&self) -> Result<String, CaError> {
        self.storage()?.identity().map_err(CaError::io(&self.path))
    }

    /// Makes the next operation verify the file and open it again.
    pub(super) fn abandon_storage(&self) {
        if let Some(storage) = &*self.storage.lock().unwrap_or_else(PoisonError::into_inner) {
            storage.abandon();
        }
        self.health().on_failure();
    }

    pub(super) fn meta(&self, name: &str) -> Result<Option<Vec<u8>>, CaError> {
        read_meta(&self.storage()?.db, name)
    }

    fn step_guard(&self) -> MutexGuard<'_, StepGuard> {
        self.step_guard.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Tells the CA that its service is running, and what time it is. Call this every second or so,
    /// as [`Server`](super::Server) does. [`HttpApi`](super::HttpApi) also calls it for each
    /// request.
    ///
    /// Without ticks, no member's check-in becomes overdue, the restrictions after a restore never
    /// end, and expired records are not deleted.
    pub fn tick(&self, now: Now) {
        let skew = self.root().params.max_clock_skew();
        if let Some(step_ms) =
            self.step_guard().on_tick(now, skew, settings::ephemeral_lifetime(skew))
        {
            let step = format_duration(Duration::from_millis(step_ms.unsigned_abs()));
            ifrit_core::mark!(CaClockStep);
            // The last review was based on another time.
            self.health().next_review = now.mono;

            let direction = if step_ms > 0 { "forward" } else { "back" };
            tracing::warn!(
                "this machine's clock has jumped {direction} by {step}; unless that has corrected it, members are \
                 refused or get unusable certificates until it is synchronised (NTP)"
            );
        }

        {
            let mut health = self.health();
            health.now = health.now.max(now.mono);
        }
        self.uptime().tick(now.mono);

        // The failed operation has no effect, and is repeated once the database works again.
        if let Err(error) = self.count_recovery().and_then(|()| self.review(now)) {
            tracing::debug!(%error, "failed to use the database");
        }
    }

    /// Returns the time up to which records that have ended may be deleted, if any.
    pub(super) fn checked_time(&self) -> Option<Wall> {
        self.step_guard().checked_time()
    }

    /// Returns the cluster's root. After a rotation, the result includes the previous root.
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
        if self.host.read_regular(&path).is_ok_and(|existing| existing == pem.as_bytes()) {
            return Ok(());
        }
        self.host.write_atomic(&path, pem.as_bytes()).map_err(CaError::io(&path))
    }
}

/// Returns the path of the database in `dir`, which must exist.
fn find(host: &dyn Host, dir: &Path) -> Result<PathBuf, CaError> {
    let path = dir.join(DATABASE_FILE);
    let is_dir = host.metadata(dir).is_ok_and(|dir| dir.kind == FileKind::Dir);
    match host.metadata(&path) {
        Ok(_) => Ok(path),
        Err(error) if error.kind() != io::ErrorKind::NotFound && is_dir => {
            Err(CaError::io(&path)(error))
        }
        Err(_) => Err(CaError(Reason::Missing(dir.into()))),
    }
}

/// Fails if the root file shows that `dir` has held another cluster, or a later key than `root`'s.
/// Members would refuse such a CA.
fn check_root_file(host: &dyn Host, dir: &Path, root: &Root) -> Result<(), CaError> {
    // The file is only a copy, and is written again if it is missing or damaged.
    let Ok(last) = load_root_on(host, dir) else { return Ok(()) };

    let is_successor = last.params.id == root.params.id && last.serial < root.serial;
    if last.key == root.key || is_successor {
        Ok(())
    } else {
        Err(CaError(Reason::WrongKey(dir.into())))
    }
}

fn check_format(dir: &Path, db: &Database) -> Result<(), CaError> {
    match read_meta(db, "format")?.as_deref() {
        Some([FORMAT]) => Ok(()),
        Some(&[format]) => Err(CaError(Reason::Format { dir: dir.into(), format })),
        _ => Err(CaError::damaged("format")),
    }
}

fn read_authority(dir: &Path, db: &Database) -> Result<Authority, CaError> {
    check_format(dir, db)?;

    let root = read_meta(db, "root")?.ok_or_else(|| CaError(Reason::Missing(dir.into())))?;
    let scalar = read_meta(db, "key")?.and_then(|scalar| scalar.try_into().ok());
    let key =
        scalar.as_ref().and_then(P256Signer::from_scalar).ok_or_else(|| CaError::damaged("key"))?;
    Ok(Authority::open(key, &root)?)
}

fn read_meta(db: &Database, name: &str) -> Result<Option<Vec<u8>>, CaError> {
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
#[expect(clippy::disallowed_methods, reason = "these tests run on the real host")]
mod tests;
