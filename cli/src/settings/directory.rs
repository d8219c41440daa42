//! Helpers for agent and CA directories: checking the directory type and binding private Unix
//! sockets.

use crate::output::error::bad_input;
use anyhow::Context;
use ifrit_ca::DATABASE_FILE;
use ifrit_core::certificate::CertificateError;
use ifrit_driver::store::{ROOT_FILE, load_root};
use ifrit_node::pki::IdentityError;
use nix::unistd::Group;
use std::{
    fs::{File, Permissions},
    io,
    os::{
        fd::AsRawFd,
        unix::{
            fs::{FileTypeExt, MetadataExt, PermissionsExt},
            net::UnixStream,
        },
    },
    path::{Path, PathBuf},
};
use tokio::net::UnixListener;

/// Name prefix of temporary directories.
const TEMPORARY_PREFIX: &str = ".c";
/// Number of random characters that follow [`TEMPORARY_PREFIX`].
const TEMPORARY_RANDOM_LEN: usize = 4;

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

/// Fails if `dir` has the root of an unsupported version. Unlike the database, the root can be read
/// while that version's CA is still running.
pub(crate) fn check_root_version(dir: &Path) -> anyhow::Result<()> {
    match load_root(&dir.join(ROOT_FILE)) {
        Err(IdentityError::Certificate(error @ CertificateError::NewerVersion)) => {
            Err(bad_input(format!("{}: {error}", dir.display())))
        }
        _ => Ok(()),
    }
}

/// Removes temporary directories left by agents that were killed while creating their socket.
pub(crate) fn remove_stale_temp_dirs(dir: &Path) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let is_ours = name.to_string_lossy().starts_with(TEMPORARY_PREFIX)
            && name.len() == TEMPORARY_PREFIX.len() + TEMPORARY_RANDOM_LEN;
        if is_ours && entry.file_type()?.is_dir() {
            std::fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

/// Who may connect to a socket.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Access {
    mode: u32,
    group: Option<u32>,
}

impl Access {
    /// Only the process's user, and root.
    pub(crate) const OWNER: Self = Self { mode: 0o600, group: None };

    /// Resolves a group's name or id.
    pub(crate) fn new(group: Option<&str>, mode: Option<u32>) -> anyhow::Result<Self> {
        let resolve = |name: &str| match name.parse() {
            Ok(id) => Ok(id),
            Err(_) => Group::from_name(name)?.map(|group| group.gid.as_raw()).ok_or_else(|| {
                bad_input(format!("control_socket_group: there is no group {name:?}"))
            }),
        };
        let group = group.map(resolve).transpose()?;

        let default = if group.is_some() { 0o660 } else { Self::OWNER.mode };
        Ok(Self { mode: mode.unwrap_or(default), group })
    }
}

/// Returns the socket in an agent's directory, or `dir` itself if it is a socket.
pub(crate) fn control_socket_path(dir: &Path) -> PathBuf {
    let is_socket = std::fs::metadata(dir).is_ok_and(|found| found.file_type().is_socket());
    if is_socket { dir.into() } else { dir.join("control.sock") }
}

/// Checks that binding a socket at `path` would not replace another kind of file.
pub(crate) fn check_socket_kind(path: &Path) -> anyhow::Result<()> {
    if path.symlink_metadata().is_ok_and(|found| !found.file_type().is_socket()) {
        return Err(bad_input(format!(
            "control_socket: {} exists and is not a socket: choose another path",
            path.display()
        )));
    }
    Ok(())
}

/// Checks that no other process listens at `path`, which no lock protects.
pub(crate) fn check_socket_path(path: &Path) -> anyhow::Result<()> {
    if connect_socket(path).is_ok() {
        return Err(bad_input(format!(
            "control_socket: {} is in use by another process: choose another path",
            path.display()
        )));
    }
    Ok(())
}

/// Binds a socket at `path`. Any existing file is replaced.
///
/// The socket is created in a directory with mode 0700 and then moved, so it never has wider
/// permissions than `access`.
pub(crate) fn bind_socket(
    path: PathBuf,
    access: Access,
) -> anyhow::Result<(UnixListener, PrivateSocket)> {
    let dir =
        path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or_else(|| Path::new("."));
    let private = tempfile::Builder::new()
        .prefix(TEMPORARY_PREFIX)
        .rand_bytes(TEMPORARY_RANDOM_LEN)
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in(dir)?;

    let temporary = private.path().join("s");
    let listener = with_short_path(&temporary, |path| UnixListener::bind(path))
        .with_context(|| format!("failed to create a control socket in {}", dir.display()))?;

    // Sandboxes such as the shipped systemd units forbid `chown` even if it changes nothing.
    if access.group.is_some() {
        std::os::unix::fs::chown(&temporary, None, access.group).context(
            "failed to set the socket's group: the agent's user must belong to it, and be allowed to call chown",
        )?;
    }
    std::fs::set_permissions(&temporary, Permissions::from_mode(access.mode))?;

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
