//! The disk of a client or a CA: a file system in memory, which can be full and can lose power.

use crate::rng::Rng;
use ifrit_driver::host::{File, FileKind, Lock, LockError, Metadata};
use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// A simulated disk. Clones refer to the same disk.
#[derive(Clone, Debug, Default)]
pub struct Disk(Arc<Mutex<State>>);

/// A copy of the files on a [`Disk`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup(BTreeMap<PathBuf, Vec<u8>>);

/// The inode behind each file name.
type Names = BTreeMap<PathBuf, u64>;

#[derive(Debug, Default)]
struct State {
    dirs: BTreeSet<PathBuf>,
    names: Names,
    /// The names as they were before each change since the last sync of a directory, oldest first.
    earlier_names: Vec<Names>,
    inodes: BTreeMap<u64, Inode>,
    next_inode: u64,
    /// Number of operations that succeed before the disk is full, or `None` if it has room.
    room: Option<u32>,
    /// Number of times that the process has ended. It invalidates the handles of that process.
    boots: u64,
    locked_files: BTreeSet<u64>,
    locked_dirs: BTreeSet<PathBuf>,
}

#[derive(Debug, Default)]
struct Inode {
    /// What a read returns.
    current: Vec<u8>,
    /// What survives a power failure for certain.
    synced: Vec<u8>,
    unsynced: Vec<Change>,
    /// Number of open handles.
    handles: usize,
}

#[derive(Debug)]
enum Change {
    Write(usize, Vec<u8>),
    Resize(usize),
}

impl Change {
    fn apply(&self, to: &mut Vec<u8>) {
        match self {
            Self::Resize(len) => to.resize(*len, 0),
            Self::Write(offset, bytes) => {
                let end = offset + bytes.len();
                to.resize(to.len().max(end), 0);
                to[*offset..end].copy_from_slice(bytes);
            }
        }
    }
}

impl Disk {
    /// Lets `operations` more writes, syncs and renames succeed, and fails all later ones with
    /// `StorageFull`. Files can still be removed.
    pub fn fill_after(&self, operations: u32) {
        self.state().room = Some(operations);
    }

    /// Frees space on the disk, so that writes succeed again.
    pub fn free(&self) {
        self.state().room = None;
    }

    /// Returns `true` from [`Disk::fill_after`] until [`Disk::free`].
    pub fn is_filled(&self) -> bool {
        self.state().room.is_some()
    }

    /// Copies all files.
    pub fn backup(&self) -> Backup {
        let state = self.state();
        let contents =
            |(path, inode): (&PathBuf, &u64)| (path.clone(), state.inodes[inode].current.clone());
        Backup(state.names.iter().map(contents).collect())
    }

    /// Replaces all files with copies of those in `backup`. The machine must be stopped.
    pub fn restore(&self, backup: &Backup) {
        let mut state = self.state();
        state.names.clear();
        for (path, bytes) in &backup.0 {
            let inode = Inode { current: bytes.clone(), synced: bytes.clone(), ..Inode::default() };
            state.add(path, inode);
        }
        state.sync_names();
    }

    /// Removes the files whose name is not among `kept`.
    pub(crate) fn erase_except(&self, kept: &[&str]) {
        let mut state = self.state();
        state.names.retain(|path, _| kept.iter().any(|name| path.ends_with(name)));
        state.sync_names();
    }

    /// Closes all files of the process, which has been killed. Its destructors then write nothing.
    pub(crate) fn kill(&self) {
        let mut state = self.state();
        state.boots += 1;
        state.locked_files.clear();
        state.locked_dirs.clear();
        state.inodes.values_mut().for_each(|inode| inode.handles = 0);
    }

    /// Loses a random part of the writes that were not synced, and the latest changes of names.
    pub(crate) fn lose_power(&self, rng: &mut Rng) {
        self.kill();
        let mut state = self.state();

        let kept = rng.below(state.earlier_names.len() + 1);
        if let Some(names) = state.earlier_names.get(kept) {
            state.names = names.clone();
        }
        state.sync_names();

        for inode in state.inodes.values_mut() {
            for change in core::mem::take(&mut inode.unsynced) {
                // File systems do not reorder a resize with the writes around it.
                if matches!(change, Change::Resize(_)) || rng.chance(500_000) {
                    change.apply(&mut inode.synced);
                }
            }
            inode.current.clone_from(&inode.synced);
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The file operations of a [`Host`](ifrit_driver::host::Host).
impl Disk {
    pub(super) fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let state = self.state();
        if state.dirs.contains(path) {
            let identity = path.display().to_string();
            return Ok(Metadata { kind: FileKind::Dir, len: 0, identity, is_exposed: false });
        }
        Ok(state.describe(state.find(path)?))
    }

    pub(crate) fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let state = self.state();
        Ok(state.inodes[&state.find(path)?].current.clone())
    }

    pub(super) fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let mut state = self.state();
        let inode = state.find(path)?;
        state.inode(inode).handles += 1;
        Ok(Box::new(Handle {
            disk: self.clone(),
            inode,
            boot: state.boots,
            is_locked: false.into(),
        }))
    }

    pub(super) fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let mut state = self.state();
        if state.names.contains_key(path) {
            return Err(ErrorKind::AlreadyExists.into());
        }
        state.check_parent(path)?;
        state.use_room()?;

        state.remember_names();
        state.add(path, Inode::default());
        drop(state);
        self.open(path)
    }

    pub(super) fn rename(&self, from: &Path, to: &Path, may_replace: bool) -> io::Result<()> {
        let mut state = self.state();
        let inode = state.find(from)?;
        if !may_replace && state.names.contains_key(to) {
            return Err(ErrorKind::AlreadyExists.into());
        }
        state.check_parent(to)?;
        state.use_room()?;

        state.remember_names();
        state.names.remove(from);
        state.names.insert(to.into(), inode);
        Ok(())
    }

    pub(super) fn remove(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state();
        state.find(path)?;
        state.remember_names();
        state.names.remove(path);
        Ok(())
    }

    pub(super) fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
        let state = self.state();
        if !state.dirs.contains(dir) {
            return Err(ErrorKind::NotFound.into());
        }
        Ok(state.names.keys().filter(|path| path.parent() == Some(dir)).cloned().collect())
    }

    pub(super) fn create_dir(&self, dir: &Path) {
        self.state().dirs.extend(dir.ancestors().map(PathBuf::from));
    }

    pub(super) fn sync_dir(&self) -> io::Result<()> {
        let mut state = self.state();
        state.use_room()?;
        state.sync_names();
        Ok(())
    }

    pub(super) fn lock_dir(&self, path: &Path) -> Result<Box<dyn Lock>, LockError> {
        let mut state = self.state();
        if !state.locked_dirs.insert(path.into()) {
            // All members of a simulated machine share one process.
            return Err(LockError::Held(Some(std::process::id())));
        }
        Ok(Box::new(DirLock { disk: self.clone(), path: path.into(), boot: state.boots }))
    }
}

impl State {
    fn find(&self, path: &Path) -> io::Result<u64> {
        self.names.get(path).copied().ok_or_else(|| ErrorKind::NotFound.into())
    }

    fn inode(&mut self, inode: u64) -> &mut Inode {
        self.inodes.get_mut(&inode).expect("an inode is kept while it has a name or a handle")
    }

    fn check_parent(&self, path: &Path) -> io::Result<()> {
        let has_parent = path.parent().is_some_and(|dir| self.dirs.contains(dir));
        if has_parent { Ok(()) } else { Err(ErrorKind::NotFound.into()) }
    }

    fn add(&mut self, path: &Path, inode: Inode) {
        self.next_inode += 1;
        self.inodes.insert(self.next_inode, inode);
        self.names.insert(path.into(), self.next_inode);
    }

    fn describe(&self, inode: u64) -> Metadata {
        let len = self.inodes[&inode].current.len() as u64;
        Metadata { kind: FileKind::File, len, identity: inode.to_string(), is_exposed: false }
    }

    fn use_room(&mut self) -> io::Result<()> {
        if let Some(room) = &mut self.room {
            *room = room.checked_sub(1).ok_or(ErrorKind::StorageFull)?;
        }
        Ok(())
    }

    fn remember_names(&mut self) {
        self.earlier_names.push(self.names.clone());
    }

    fn sync_names(&mut self) {
        self.earlier_names.clear();
        let named = BTreeSet::from_iter(self.names.values());
        self.inodes.retain(|number, inode| named.contains(number) || inode.handles > 0);
    }
}

/// An open file.
#[derive(Debug)]
struct Handle {
    disk: Disk,
    inode: u64,
    boot: u64,
    is_locked: Mutex<bool>,
}

impl Handle {
    fn state(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.disk.state();
        if state.boots == self.boot {
            Ok(state)
        } else {
            Err(io::Error::other("the process is dead"))
        }
    }

    fn change(&self, change: Change) -> io::Result<()> {
        let mut state = self.state()?;
        state.use_room()?;

        let inode = state.inode(self.inode);
        change.apply(&mut inode.current);
        inode.unsynced.push(change);
        Ok(())
    }
}

impl File for Handle {
    fn metadata(&self) -> io::Result<Metadata> {
        Ok(self.state()?.describe(self.inode))
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        let mut state = self.state()?;
        let rest = state.inode(self.inode).current.get(offset as usize..);
        into.copy_from_slice(
            rest.and_then(|rest| rest.get(..into.len())).ok_or(ErrorKind::UnexpectedEof)?,
        );
        Ok(())
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.change(Change::Write(offset as usize, bytes.to_vec()))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.change(Change::Resize(len as usize))
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.state()?;
        state.use_room()?;

        let inode = state.inode(self.inode);
        for change in core::mem::take(&mut inode.unsynced) {
            change.apply(&mut inode.synced);
        }
        Ok(())
    }

    fn try_lock(&self) -> io::Result<bool> {
        let mut is_locked = self.is_locked.lock().unwrap_or_else(PoisonError::into_inner);
        *is_locked |= self.state()?.locked_files.insert(self.inode);
        Ok(*is_locked)
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        let is_locked = *self.is_locked.get_mut().unwrap_or_else(PoisonError::into_inner);
        let Ok(mut state) = self.state() else { return };

        state.inode(self.inode).handles -= 1;
        if is_locked {
            state.locked_files.remove(&self.inode);
        }
    }
}

#[derive(Debug)]
struct DirLock {
    disk: Disk,
    path: PathBuf,
    boot: u64,
}

impl Lock for DirLock {}

impl Drop for DirLock {
    fn drop(&mut self) {
        let mut state = self.disk.state();
        if state.boots == self.boot {
            state.locked_dirs.remove(&self.path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the contents that `/a` can have after `write` and a power failure.
    fn outcomes(write: impl Fn(&Disk, &dyn File)) -> BTreeSet<Option<Vec<u8>>> {
        let outcome = |seed| {
            let disk = Disk::default();
            disk.create_dir("/".as_ref());
            write(&disk, &*disk.create("/a".as_ref()).unwrap());

            disk.lose_power(&mut Rng(seed));
            disk.read("/a".as_ref()).ok()
        };
        (0..64).map(outcome).collect()
    }

    #[test]
    fn power_failure_loses_only_what_was_not_synced() {
        let unsynced = outcomes(|_, file| file.write_at(0, b"x").unwrap());
        assert_eq!(unsynced, [None, Some(vec![]), Some(b"x".to_vec())].into());

        let synced = outcomes(|disk, file| {
            file.write_at(0, b"x").and_then(|()| file.sync()).unwrap();
            disk.sync_dir().unwrap();
        });
        assert_eq!(synced, [Some(b"x".to_vec())].into());
    }

    #[test]
    fn full_disk_fails_writes_until_it_is_freed() {
        let disk = Disk::default();
        disk.create_dir("/".as_ref());
        let file = disk.create("/a".as_ref()).unwrap();

        for _ in 0..2 {
            disk.fill_after(1);
            assert!(file.write_at(0, b"x").is_ok());
            assert_eq!(file.sync().unwrap_err().kind(), ErrorKind::StorageFull);

            disk.free();
            assert!(file.sync().is_ok());
        }
    }
}
