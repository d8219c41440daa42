//! The database file, which is opened again after an I/O error.
//!
//! redb refuses all work once a read or write has failed, because its memory may no longer match the file.
//! An embedded CA has no supervisor that could restart it, so the next transaction reopens the file instead.

use super::error::CaError;
use redb::{
    BackendError, Database, DatabaseError, ReadOnlyDatabase, ReadableDatabase, StorageBackend,
    backends::{FileBackend, InMemoryBackend},
};
use std::{
    fs::{File, OpenOptions, TryLockError},
    io::{self, Read},
    ops::Bound,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

/// An open database.
#[derive(Debug)]
pub(super) struct Storage {
    pub(super) db: Database,
    has_failed: Arc<AtomicBool>,
}

impl Storage {
    /// Opens and locks an existing file. An empty one becomes a new database.
    pub(super) fn open(path: &Path) -> Result<Self, CaError> {
        let file =
            OpenOptions::new().read(true).write(true).open(path).map_err(CaError::io(path))?;
        Self::with_backend(FileBackend::new(file)?).map_err(|error| open_error(path, error))
    }

    pub(super) fn with_backend(inner: impl StorageBackend) -> Result<Self, DatabaseError> {
        let has_failed = Arc::<AtomicBool>::default();
        let backend = Watched { inner, has_failed: has_failed.clone() };
        Ok(Self { db: Database::builder().create_with_backend(backend)?, has_failed })
    }

    pub(super) fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }
}

/// Opens an existing file without changing it. [`Storage::open`] writes to the file even if nothing is stored.
pub(super) fn inspect(path: &Path) -> Result<Box<dyn ReadableDatabase>, CaError> {
    match ReadOnlyDatabase::open(path) {
        Ok(db) => Ok(Box::new(db)),
        // After a crash, the database must be repaired before it can be read.
        Err(DatabaseError::RepairAborted) => {
            Ok(Box::new(Database::builder().create_with_backend(copy_to_memory(path)?)?))
        }
        Err(error) => Err(open_error(path, error)),
    }
}

fn copy_to_memory(path: &Path) -> Result<InMemoryBackend, CaError> {
    // The lock keeps another process from repairing the file while it is read. As in redb, a file
    // system that does not support locks is not an error.
    let mut file = File::open(path).map_err(CaError::io(path))?;
    if let Err(TryLockError::WouldBlock) = file.try_lock_shared() {
        return Err(open_error(path, DatabaseError::DatabaseAlreadyOpen));
    }

    let mut bytes = Vec::new();
    let read = file.read_to_end(&mut bytes);
    // Closing is not enough, because a child process that is being spawned shares the descriptor.
    _ = file.unlock();
    read.map_err(CaError::io(path))?;

    let copy = InMemoryBackend::new();
    copy.set_len(bytes.len() as u64).map_err(CaError::io(path))?;
    copy.write(0, &bytes).map_err(CaError::io(path))?;
    Ok(copy)
}

fn open_error(path: &Path, error: DatabaseError) -> CaError {
    match error {
        DatabaseError::DatabaseAlreadyOpen => CaError::Busy(path.parent().unwrap_or(path).into()),
        error => error.into(),
    }
}

/// A backend that remembers whether any I/O has failed.
#[derive(Debug)]
struct Watched<B> {
    inner: B,
    has_failed: Arc<AtomicBool>,
}

impl<B> Watched<B> {
    fn watch<T, E>(&self, result: Result<T, E>) -> Result<T, E> {
        result.inspect_err(|_| self.has_failed.store(true, Ordering::Relaxed))
    }
}

impl<B: StorageBackend> StorageBackend for Watched<B> {
    fn len(&self) -> io::Result<u64> {
        self.watch(self.inner.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.watch(self.inner.read(offset, out))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.watch(self.inner.set_len(len))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.watch(self.inner.sync_data())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.watch(self.inner.write(offset, data))
    }

    fn close(&self) -> io::Result<()> {
        self.inner.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.inner.try_lock_range(start, end)
    }

    fn try_lock_shared_range(
        &self,
        start: Bound<u64>,
        end: Bound<u64>,
    ) -> Result<bool, BackendError> {
        self.inner.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.inner.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.inner.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.inner.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.inner.query_lock_range(start, end)
    }
}
