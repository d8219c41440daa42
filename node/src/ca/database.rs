//! The CA's database: key, root, invites, issued certificates and a log.
//!
//! Every change is one transaction, and is on disk before anyone learns of it. So an invite cannot be used
//! without its certificate being recorded, or the other way round. Of an invite's secret only the hash is
//! stored. Records are JSON, so that fields can be added.

use super::{DATABASE_FILE, error::CaError, rows};
use crate::{
    pki::{
        authority::{Authority, ROOT_VALIDITY, backdated},
        identity::{fill_random, generate_key, root_pem},
    },
    store::{ROOT_FILE, file},
};
use ifrit_core::{NetworkId, Wall, certificate::Root, crypto::P256Signer, params::NetworkSpec};
use redb::{
    Database, ReadableDatabase, ReadableTable, ReadableTableMetadata, TableDefinition, WriteTransaction,
};
use std::{
    fs::{self, OpenOptions},
    path::{Path, PathBuf},
    sync::{Arc, OnceLock, PoisonError, RwLock},
    time::Duration,
};

/// Default lifetime of a member's certificate; see [`Ca::set_lifetime`]. A certificate never outlives the
/// root.
pub const MEMBER_VALIDITY: Duration = Duration::from_secs(365 * 86_400);
/// Entries of the log. The oldest are deleted.
pub const AUDIT_MAX: u64 = 100_000;

/// The source in the log for commands of the operator.
pub(super) const OPERATOR: &str = "operator";

pub(super) const META: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("meta");
/// Serial number → [`CertificateRecord`](rows::CertificateRecord).
pub(super) const ISSUED: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("issued");
/// Public key → serial number of its latest certificate.
pub(super) const BY_KEY: TableDefinition<'_, &[u8], u64> = TableDefinition::new("by_key");
/// Hash of the secret → [`InviteRecord`](rows::InviteRecord).
pub(super) const INVITES: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("invites");
/// Member id → [`CallRecord`](rows::CallRecord).
pub(super) const HEARD: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("heard");
/// Number → JSON; at most [`AUDIT_MAX`] entries.
pub(super) const AUDIT: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("audit");

/// A CA with its database, locked for this process until dropped.
#[derive(Debug)]
pub struct Ca {
    dir: PathBuf,
    pub(super) db: Database,
    /// The current signer. Transactions that write read it inside the transaction, so that nothing is signed
    /// by a root that was replaced meanwhile.
    pub(super) authority: RwLock<Arc<Authority>>,
    /// When this process got its first request. It could not hear from members before.
    pub(super) began: OnceLock<Wall>,
}

impl Ca {
    /// Creates a network: key, root and database in `dir`, which is created with mode 0700 if missing.
    ///
    /// # Errors
    /// [`CaError::Exists`] if there is a CA already, which stays unchanged. After other errors nothing usable
    /// is left.
    pub fn init(dir: &Path, wish: &NetworkSpec, now: Wall) -> Result<Self, CaError> {
        let mut network = NetworkId([0; 32]);
        fill_random(&mut network.0);
        let not_after = now + ROOT_VALIDITY;
        let authority = Authority::create(generate_key(), network, wish, backdated(now, 600), not_after)?;

        // A root without a database belongs to an open network.
        if dir.join(ROOT_FILE).exists() {
            return Err(CaError::Exists(dir.into()));
        }
        file::private_dir(dir).map_err(CaError::io(dir))?;
        let db = open(dir, true)?;
        if read_meta(&db, "root")?.is_some() {
            return Err(CaError::Exists(dir.into()));
        }
        let write = begin(&db)?;
        {
            let mut meta = write.open_table(META)?;
            meta.insert("key", &authority.key().scalar()[..])?;
            meta.insert("root", authority.root().der())?;
            write.open_table(ISSUED)?;
            write.open_table(BY_KEY)?;
            write.open_table(INVITES)?;
            write.open_table(HEARD)?;
        }
        log(&write, now, "init", &authority.root().params.id.to_string(), OPERATOR)?;
        write.commit()?;
        let ca = Self::with(dir, db, authority);
        ca.write_root()?;
        Ok(ca)
    }

    /// Opens the CA in `dir`.
    ///
    /// # Errors
    /// [`CaError::Missing`], [`CaError::Busy`], or a problem with the database.
    pub fn open(dir: &Path) -> Result<Self, CaError> {
        if !dir.join(DATABASE_FILE).exists() {
            return Err(CaError::Missing(dir.into()));
        }
        let ca = Self::of(dir, open(dir, false)?)?;
        // An earlier process may have ended before it wrote the file.
        ca.write_root()?;
        Ok(ca)
    }

    fn of(dir: &Path, db: Database) -> Result<Self, CaError> {
        let root = read_meta(&db, "root")?.ok_or_else(|| CaError::Missing(dir.into()))?;
        let scalar = read_meta(&db, "key")?.and_then(|scalar| scalar.try_into().ok());
        let key = scalar.as_ref().and_then(P256Signer::from_scalar).ok_or(CaError::Damaged("key"))?;
        Ok(Self::with(dir, db, Authority::open(key, &root)?))
    }

    fn with(dir: &Path, db: Database, authority: Authority) -> Self {
        Self { dir: dir.into(), db, authority: RwLock::new(Arc::new(authority)), began: OnceLock::new() }
    }

    pub(super) fn begin(&self) -> Result<WriteTransaction, CaError> {
        begin(&self.db)
    }

    /// The network's root. After a change of root, it includes the former one.
    pub fn root(&self) -> Root {
        self.authority().root().clone()
    }

    /// The current signer.
    pub fn authority(&self) -> Arc<Authority> {
        // A poisoned lock is fine: the value is replaced as a whole.
        Arc::clone(&self.authority.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Writes the root certificate to its file, unless it is there already.
    pub(super) fn write_root(&self) -> Result<(), CaError> {
        let (path, pem) = (self.dir.join(ROOT_FILE), root_pem(&self.root()));
        if fs::read(&path).is_ok_and(|there| there == pem.as_bytes()) {
            return Ok(());
        }
        file::write_atomic(&path, pem.as_bytes()).map_err(CaError::io(&path))
    }

    /// Stores the address of the CA's service (`host:port`), for invites.
    ///
    /// # Errors
    /// [`CaError`]. Nothing was changed.
    pub fn set_address(&self, address: &str) -> Result<(), CaError> {
        let write = self.begin()?;
        write.open_table(META)?.insert("address", address.as_bytes())?;
        Ok(write.commit()?)
    }

    /// Sets the lifetime of certificates issued from now on. The default is [`MEMBER_VALIDITY`].
    ///
    /// # Errors
    /// [`CaError`]. Nothing was changed.
    pub fn set_lifetime(&self, lifetime: Duration) -> Result<(), CaError> {
        let ms = u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX);
        let write = self.begin()?;
        write.open_table(META)?.insert("lifetime", &ms.to_be_bytes()[..])?;
        Ok(write.commit()?)
    }

    pub(super) fn lifetime(&self) -> Result<Duration, CaError> {
        let Some(ms) = read_meta(&self.db, "lifetime")? else { return Ok(MEMBER_VALIDITY) };
        let ms = ms.try_into().map_err(|_| CaError::Damaged("lifetime"))?;
        Ok(Duration::from_millis(u64::from_be_bytes(ms)))
    }

    /// The last known address of the CA's service.
    ///
    /// # Errors
    /// [`CaError`].
    pub fn address(&self) -> Result<Option<String>, CaError> {
        let address = read_meta(&self.db, "address")?.map(String::from_utf8);
        address.transpose().map_err(|_| CaError::Damaged("address"))
    }
}

/// Opens the database. Only the owner may read its file.
fn open(dir: &Path, create: bool) -> Result<Database, CaError> {
    let path = dir.join(DATABASE_FILE);
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(create).truncate(false);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let file = options.open(&path).map_err(CaError::io(&path))?;
    if fs::metadata(&path).is_ok_and(|meta| meta.len() > 0) || create {
        let file = redb::backends::FileBackend::new(file)?;
        return Database::builder().create_with_backend(file).map_err(|error| match error {
            redb::DatabaseError::DatabaseAlreadyOpen => CaError::Busy(dir.into()),
            error => error.into(),
        });
    }
    Err(CaError::Missing(dir.into()))
}

/// Starts a transaction with a two-phase commit. With one phase, redb can lose committed data if it crashes
/// again during recovery. It would also rely on checksums, which strangers could try to forge, to find the
/// last commit.
fn begin(db: &Database) -> Result<WriteTransaction, CaError> {
    let mut write = db.begin_write()?;
    write.set_two_phase_commit(true);
    Ok(write)
}

pub(super) fn read_meta(db: &Database, name: &str) -> Result<Option<Vec<u8>>, CaError> {
    match db.begin_read()?.open_table(META) {
        Ok(table) => Ok(table.get(name)?.map(|value| value.value().to_vec())),
        Err(redb::TableError::TableDoesNotExist(_)) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Adds an entry to the log, in the transaction that it describes.
pub(super) fn log(
    write: &WriteTransaction,
    now: Wall,
    what: &str,
    detail: &str,
    from: &str,
) -> Result<(), CaError> {
    let mut table = write.open_table(AUDIT)?;
    let next = table.last()?.map_or(0, |(number, _)| number.value() + 1);
    table.insert(next, &rows::audit(now, what, detail, from)[..])?;
    while table.len()? > AUDIT_MAX {
        table.pop_first()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
