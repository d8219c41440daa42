//! Atomic file writes: after a crash, a file has either its old or its new contents.

use super::access::read_trusted;
use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
};

/// Permissions of files that contain private keys or state.
const PRIVATE: u32 = 0o600;
/// Permissions of directories that contain private files.
#[cfg(unix)]
const PRIVATE_DIR: u32 = 0o700;
/// Name prefix of temporary files that are still being written.
const TEMP_PREFIX: &str = ".unfinished-";

/// Atomically replaces the contents of `path` with `bytes`, using mode 0600. Writes a temporary
/// file in the same directory, syncs and renames it, then syncs the directory.
///
/// # Errors
/// On error, the old file is left intact and the temporary file is removed.
pub fn write_atomic(path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace(path, bytes, None)
}

/// Like [`write_atomic`], but first renames the old file to `previous`. Between the two renames,
/// only `previous` exists.
pub(crate) fn replace(path: &Path, bytes: &[u8], previous: Option<&Path>) -> io::Result<()> {
    let dir =
        path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or_else(|| Path::new("."));

    let mut file = tempfile::Builder::new().prefix(TEMP_PREFIX).tempfile_in(dir)?;
    set_mode(file.as_file(), PRIVATE)?;
    file.write_all(bytes)?;
    file.as_file().sync_all()?;

    // A file cannot be renamed over a directory.
    for obstacle in [path].into_iter().chain(previous).filter(|path| path.is_dir()) {
        set_aside(obstacle)?;
    }

    if let Some(previous) = previous {
        fs::rename(path, previous)?;
    }
    file.persist(path).map_err(|error| error.error)?;
    sync_dir(dir)
}

/// Like [`read_trusted`], but rejects a pipe or device, which could block forever.
///
/// # Errors
/// Fails if the file is unreadable, not trusted or not a regular file.
pub fn read_regular(path: &Path) -> io::Result<Vec<u8>> {
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("not a regular file"));
    }
    read_trusted(path)
}

/// Maximum number of unusable files kept per name, so that a recurring fault cannot fill the disk.
pub(super) const SET_ASIDE_MAX: u32 = 16;

/// Renames `path` to an unused name next to it, and returns that name.
///
/// # Errors
/// Fails if the file cannot be renamed, or if 16 such names are taken.
pub fn set_aside(path: &Path) -> io::Result<PathBuf> {
    let name = |n: u32| PathBuf::from(format!("{}.unusable-{n}", path.display()));
    let unused = (1..=SET_ASIDE_MAX).map(name).find(|name| name.symlink_metadata().is_err());
    let unused = unused.ok_or(io::ErrorKind::AlreadyExists)?;

    fs::rename(path, &unused)?;
    Ok(unused)
}

/// Removes temporary files left in `dir` by killed processes. No other process may be writing to
/// `dir`.
pub(crate) fn remove_temp_files(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(TEMP_PREFIX) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// Creates a file with mode 0600. An existing file is accepted only if it is an empty regular file.
#[cfg(feature = "driver")]
pub(crate) fn create_private(path: &Path) -> io::Result<File> {
    // Check first, because opening a pipe would block.
    if path.metadata().is_ok_and(|meta| !meta.is_file() || meta.len() > 0) {
        return Err(io::ErrorKind::AlreadyExists.into());
    }

    let mut options = File::options();
    options.write(true).create(true).truncate(false);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, PRIVATE);
    let file = options.open(path)?;

    if file.metadata()?.len() > 0 {
        return Err(io::ErrorKind::AlreadyExists.into());
    }
    set_mode(&file, PRIVATE)?;
    Ok(file)
}

/// Creates `dir` and any missing parents with mode 0700.
///
/// # Errors
/// Fails if a directory cannot be created.
pub fn create_private_dir(dir: &Path) -> io::Result<()> {
    if dir.is_dir() {
        return Ok(());
    }

    let mut builder = fs::DirBuilder::new();
    builder.recursive(true);
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, PRIVATE_DIR);
    builder.create(dir)
}

/// Returns `true` if other users can read or write the file.
pub(crate) fn is_accessible_to_others(path: &Path) -> bool {
    #[cfg(unix)]
    {
        use std::os::unix::fs::MetadataExt;

        // Kubernetes mounts a Secret like this: read-only, for root and the pod's group.
        let is_secret = |meta: &fs::Metadata| meta.uid() == 0 && (meta.mode() & 0o777) == 0o440;
        fs::metadata(path).is_ok_and(|meta| (meta.mode() & 0o077) != 0 && !is_secret(&meta))
    }
    #[cfg(not(unix))]
    {
        let _ = path;
        false
    }
}

pub(crate) fn sync_dir(dir: &Path) -> io::Result<()> {
    #[cfg(unix)]
    File::open(dir)?.sync_all()?;
    #[cfg(not(unix))]
    let _ = dir;
    Ok(())
}

fn set_mode(file: &File, mode: u32) -> io::Result<()> {
    #[cfg(unix)]
    file.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(mode))?;
    #[cfg(not(unix))]
    let _ = (file, mode);
    Ok(())
}
