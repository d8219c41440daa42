//! Helpers for agent and CA directories: checking the directory type and binding private Unix
//! sockets.

use crate::output::error::bad_input;
use anyhow::Context;
use ifrit_node::ca::DATABASE_FILE;
use std::{
    fs::{File, Permissions},
    io,
    os::{
        fd::AsRawFd,
        unix::{
            fs::{MetadataExt, PermissionsExt},
            net::UnixStream,
        },
    },
    path::{Path, PathBuf},
};
use tokio::net::UnixListener;

/// Name prefix and total name length of temporary directories.
const TEMPORARY: (&str, usize) = (".c", 6);

/// Guard that removes a socket file on drop, unless another agent has replaced the file.
#[derive(Debug)]
pub(crate) struct PrivateSocket {
    path: PathBuf,
    inode: u64,
}

impl Drop for PrivateSocket {
    fn drop(&mut self) {
        if std::fs::metadata(&self.path).is_ok_and(|found| found.ino() == self.inode) {
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

/// Returns an error if `dir` belongs to a CA. Agent files must not be stored next to the CA's key.
pub(crate) fn check_no_ca(dir: &Path) -> anyhow::Result<()> {
    if dir.join(DATABASE_FILE).exists() {
        return Err(bad_input(format!(
            "{} is a CA's directory: specify an agent's directory or a new one",
            dir.display()
        )));
    }
    Ok(())
}

/// Removes temporary directories left by agents that were killed while creating their socket.
pub(crate) fn remove_stale_temp_dirs(dir: &Path) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let is_ours = name.to_string_lossy().starts_with(TEMPORARY.0) && name.len() == TEMPORARY.1;
        if is_ours && entry.file_type()?.is_dir() {
            std::fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

/// Binds a socket at `path` in `dir`. The caller must hold the directory lock, so any existing file
/// is stale.
///
/// The socket is created in a directory with mode 0700 and then moved, so other users can never
/// connect.
pub(crate) fn bind_socket(
    dir: &Path,
    path: PathBuf,
) -> anyhow::Result<(UnixListener, PrivateSocket)> {
    let private = tempfile::Builder::new().prefix(TEMPORARY.0).rand_bytes(4).tempdir_in(dir)?;
    let temporary = private.path().join("s");
    let listener = with_short_path(&temporary, |path| UnixListener::bind(path))
        .with_context(|| format!("failed to create a control socket in {}", dir.display()))?;
    std::fs::set_permissions(&temporary, Permissions::from_mode(0o600))?;
    let inode = std::fs::metadata(&temporary)?.ino();
    std::fs::rename(&temporary, &path)
        .with_context(|| format!("failed to create {}", path.display()))?;
    Ok((listener, PrivateSocket { path, inode }))
}

/// Connects to the socket at `path`, which may be of any length on Linux.
pub(crate) fn connect_socket(path: &Path) -> io::Result<UnixStream> {
    with_short_path(path, |path| UnixStream::connect(path))
}

/// Calls `open` with a path that fits in a socket address, which is limited to about 100 bytes.
fn with_short_path<T>(path: &Path, open: impl Fn(&Path) -> io::Result<T>) -> io::Result<T> {
    match (open(path), path.parent().zip(path.file_name())) {
        (Err(error), Some((dir, name)))
            if error.kind() == io::ErrorKind::InvalidInput && cfg!(target_os = "linux") =>
        {
            let dir = File::open(dir)?;
            open(&Path::new(&format!("/proc/self/fd/{}", dir.as_raw_fd())).join(name))
        }
        (result, _) => result,
    }
}
