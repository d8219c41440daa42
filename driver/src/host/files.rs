//! File operations that consist of several calls. After a crash, a file has either its old or its
//! new contents.

use super::{File, FileKind, Host};
use data_encoding::HEXLOWER;
use std::{
    io,
    path::{Path, PathBuf},
};

/// Name prefix of temporary files that are still being written.
const TEMP_PREFIX: &str = ".unfinished-";
/// Maximum number of unusable files kept per name, so that a recurring fault cannot fill the disk.
pub(crate) const SET_ASIDE_MAX: u32 = 16;

/// Files.
impl dyn Host {
    /// Returns `true` if `path` names a file or directory.
    pub fn exists(&self, path: &Path) -> bool {
        self.metadata(path).is_ok()
    }

    /// Like [`Host::read`], but rejects a pipe or device.
    ///
    /// # Errors
    /// Fails if the file is unreadable, not trusted or not a regular file.
    pub fn read_regular(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.check_regular(path)?;
        self.read(path)
    }

    /// Rejects a pipe or device, whose reading could block forever.
    ///
    /// # Errors
    /// Fails unless `path` is a regular file.
    pub fn check_regular(&self, path: &Path) -> io::Result<()> {
        if self.metadata(path)?.kind != FileKind::File {
            return Err(io::Error::other("not a regular file"));
        }
        Ok(())
    }

    /// Atomically replaces the contents of `path` with `bytes`, which only this user can then read.
    /// Writes a temporary file in the same directory, syncs and renames it, then syncs the
    /// directory.
    ///
    /// # Errors
    /// On error, the old file is left intact and the temporary file is removed.
    pub fn write_atomic(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.replace(path, bytes, None)
    }

    /// Like `write_atomic`, but first renames the old file to `previous`. Between the two renames,
    /// only `previous` exists.
    pub(crate) fn replace(
        &self,
        path: &Path,
        bytes: &[u8],
        previous: Option<&Path>,
    ) -> io::Result<()> {
        let parent = path.parent().filter(|dir| !dir.as_os_str().is_empty());
        let dir = parent.unwrap_or_else(|| Path::new("."));
        let (temp, file) = self.create_temp(dir)?;

        let install = || {
            file.write_at(0, bytes)?;
            file.sync()?;

            // A file cannot be renamed over a directory.
            for name in [path].into_iter().chain(previous) {
                if self.metadata(name).is_ok_and(|found| found.kind == FileKind::Dir) {
                    self.set_aside(name)?;
                }
            }

            if let Some(previous) = previous {
                self.rename(path, previous)?;
            }
            self.rename(&temp, path)
        };

        // If the removal fails too, the next `remove_temp_files` repeats it.
        install().inspect_err(|_| _ = self.remove(&temp))?;
        self.sync_dir(dir)
    }

    /// Creates a file in `dir` whose name marks it as unfinished.
    ///
    /// # Errors
    /// Fails if the directory is not writable.
    pub fn create_temp(&self, dir: &Path) -> io::Result<(PathBuf, Box<dyn File>)> {
        let path = dir.join(format!("{TEMP_PREFIX}{}", HEXLOWER.encode(&self.random::<8>())));
        let file = self.create(&path)?;
        Ok((path, file))
    }

    /// Removes the temporary files that killed processes have left in `dir`. No other process may
    /// be writing to it.
    ///
    /// # Errors
    /// Fails if the directory cannot be listed, or is not writable.
    pub fn remove_temp_files(&self, dir: &Path) -> io::Result<()> {
        for path in self.list(dir)? {
            let name = path.file_name().unwrap_or_default();
            if name.to_string_lossy().starts_with(TEMP_PREFIX) {
                self.remove(&path)?;
            }
        }
        Ok(())
    }

    /// Renames `path` to an unused name next to it, and returns that name.
    ///
    /// # Errors
    /// Fails if the file cannot be renamed, or if 16 such names are taken.
    pub fn set_aside(&self, path: &Path) -> io::Result<PathBuf> {
        let name = |n: u32| PathBuf::from(format!("{}.unusable-{n}", path.display()));
        let unused = (1..=SET_ASIDE_MAX).map(name).find(|name| !self.exists(name));
        let unused = unused.ok_or(io::ErrorKind::AlreadyExists)?;

        self.rename(path, &unused)?;
        Ok(unused)
    }
}
