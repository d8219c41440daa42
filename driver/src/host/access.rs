//! Checks that no other local user controls a directory or key, as ssh does.
#![expect(clippy::disallowed_methods, reason = "this is part of `System`")]

use super::text;
use std::{
    fs::{File, Metadata},
    io,
    path::{Path, PathBuf},
};

/// Error returned for a directory or file that another local user controls. That user could plant a
/// key and have it certified.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("refusing to use {}: {problem}", path.display())]
pub struct Untrusted {
    /// The directory or file.
    pub path: PathBuf,
    problem: String,
}

/// Checks that only this user and root can modify `dir` and the named files in it. Paths that do
/// not exist pass.
///
/// There are three exceptions, for the volumes of Kubernetes:
///
/// - Write permissions are ignored on a read-only file system, such as a Secret.
/// - The primary group of this process may have write permission. If the directory is set-group-ID,
///   as `fsGroup` leaves it, so may the process's other groups.
/// - A volume that root owns may be world-writable, as an `emptyDir` is. The files in it are still
///   checked.
///
/// On platforms other than Unix, nothing is checked.
///
/// # Errors
/// Returns [`Untrusted`] for the first path that fails.
pub fn check_trusted(dir: &Path, files: &[&str]) -> Result<(), Untrusted> {
    let paths = [dir.to_owned()].into_iter().chain(files.iter().map(|file| dir.join(file)));
    for path in paths {
        if let Some(problem) = problem(&path, path.metadata().ok(), dir) {
            return Err(Untrusted { path, problem });
        }
    }
    Ok(())
}

/// Reads a file or pipe that only this user and root can modify, by the rules of [`check_trusted`].
/// It checks the open descriptor, so the file cannot be swapped after the check.
/// Fails with [`io::ErrorKind::PermissionDenied`] if it is not trusted.
pub(super) fn read_trusted(path: &Path) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let metadata = file.metadata()?;
    let dir = path.with_file_name(".");
    if let Some(problem) = problem(path, Some(metadata.clone()), &dir) {
        return Err(io::Error::new(
            io::ErrorKind::PermissionDenied,
            format!("refusing to use it: {problem}"),
        ));
    }

    // A member's own state may be larger. A pipe or device has no size, and may never end.
    text::read_up_to(file, metadata.len().max(text::FILE_MAX))
}

/// Describes how another user controls `path`, if one does. `target` is its metadata after
/// following symbolic links.
#[cfg(unix)]
fn problem(path: &Path, target: Option<Metadata>, dir: &Path) -> Option<String> {
    use rustix::{fs::StatVfsMountFlags, process};
    use std::os::unix::fs::{FileTypeExt, MetadataExt};

    // Whoever owns a symbolic link chooses its target. A trailing slash would follow the link.
    let link = path.components().collect::<PathBuf>().symlink_metadata().ok();
    let me = process::geteuid().as_raw();
    let foreign_owner =
        link.iter().chain(&target).map(MetadataExt::uid).find(|&uid| uid != me && uid != 0);
    if let Some(uid) = foreign_owner {
        return Some(format!(
            "it belongs to user {uid}, but this process runs as user {me}; run as its owner, `chown` it, or use a new directory"
        ));
    }

    let target = target?;
    let is_root_volume = target.is_dir() && target.uid() == 0 && is_mount_point(path);
    // What is written to a terminal or to /dev/null is not read back.
    if is_root_volume || target.file_type().is_char_device() {
        return None;
    }

    let others = if (target.mode() & 0o002) != 0 {
        "every user"
    } else if (target.mode() & 0o020) != 0 && !is_own_group(target.gid(), dir) {
        "a group of other users"
    } else {
        return None;
    };

    let is_read_only =
        rustix::fs::statvfs(path).is_ok_and(|fs| fs.f_flag.contains(StatVfsMountFlags::RDONLY));
    if is_read_only {
        return None;
    }

    Some(format!(
        "{others} can write to it; check its contents and run `chmod go-w` on it, or use a new subdirectory"
    ))
}

/// Returns `true` if `gid` is this process's primary group or, if `dir` is set-group-ID, any of its
/// groups.
#[cfg(unix)]
fn is_own_group(gid: u32, dir: &Path) -> bool {
    use rustix::process;
    use std::os::unix::fs::MetadataExt;

    if process::getegid().as_raw() == gid {
        return true;
    }

    let is_set_group = dir.metadata().is_ok_and(|dir| (dir.mode() & 0o2000) != 0);
    is_set_group
        && process::getgroups().is_ok_and(|groups| groups.iter().any(|group| group.as_raw() == gid))
}

#[cfg(target_os = "linux")]
fn is_mount_point(path: &Path) -> bool {
    use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
    statx(CWD, path, AtFlags::empty(), StatxFlags::empty())
        .is_ok_and(|found| found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

#[cfg(all(unix, not(target_os = "linux")))]
fn is_mount_point(_: &Path) -> bool {
    false
}

#[cfg(not(unix))]
fn problem(_: &Path, _: Option<Metadata>, _: &Path) -> Option<String> {
    None
}
