//! Checks that no other local user controls a directory or key, as ssh does.

use std::path::{Path, PathBuf};

/// Error returned for a directory or file that another local user controls. That user could plant a
/// key and have it certified.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("refusing to use {}: {problem}", path.display())]
pub struct Untrusted {
    /// The directory or file.
    pub path: PathBuf,
    problem: String,
}

/// Checks that only this user and root can modify `dir` and the named files in it. Paths that do not
/// exist pass.
///
/// Write permissions are ignored on a read-only file system, such as a Kubernetes Secret. A group may
/// have them if this process belongs to it, or if the directory is set-group-ID, as `fsGroup` leaves
/// it. On other platforms than Unix, nothing is checked.
///
/// # Errors
/// Returns [`Untrusted`] for the first path that fails.
pub fn check_trusted(dir: &Path, files: &[&str]) -> Result<(), Untrusted> {
    let paths = [dir.to_owned()].into_iter().chain(files.iter().map(|file| dir.join(file)));
    for path in paths {
        if let Some(problem) = problem(&path, dir) {
            return Err(Untrusted { path, problem });
        }
    }
    Ok(())
}

#[cfg(unix)]
fn problem(path: &Path, dir: &Path) -> Option<String> {
    use rustix::{fs::StatVfsMountFlags, process};
    use std::os::unix::fs::MetadataExt;

    let me = process::geteuid().as_raw();
    let is_foreign = |uid: &u32| *uid != me && *uid != 0;
    // Whoever owns a symbolic link chooses its target. A trailing slash would follow the link.
    let link = path.components().collect::<PathBuf>().symlink_metadata().ok()?;
    let target = path.metadata().ok();
    if let Some(uid) =
        [Some(&link), target.as_ref()].into_iter().flatten().map(MetadataExt::uid).find(is_foreign)
    {
        return Some(format!(
            "it belongs to user {uid}, but this process runs as user {me}; run as its owner, or use a new directory"
        ));
    }
    let target = target?;
    let mut groups =
        process::getgroups().unwrap_or_default().into_iter().chain([process::getegid()]);
    let is_own_group = groups.any(|group| group.as_raw() == target.gid());
    let is_set_group = dir.metadata().is_ok_and(|dir| dir.mode() & 0o2000 != 0);
    // Kubernetes makes an `emptyDir` world-writable, although only its pod can reach it.
    let is_pod_volume = target.is_dir() && target.uid() == 0 && is_set_group && is_own_group;
    let others = match target.mode() {
        mode if mode & 0o002 != 0 && !is_pod_volume => "every user",
        mode if mode & 0o020 != 0 && !is_own_group && !is_set_group => "a group of other users",
        _ => return None,
    };
    let is_read_only =
        rustix::fs::statvfs(path).is_ok_and(|fs| fs.f_flag.contains(StatVfsMountFlags::RDONLY));
    (!is_read_only).then(|| {
        format!("{others} can write to it; check its contents and run `chmod go-w` on it, or use a new subdirectory")
    })
}

#[cfg(not(unix))]
fn problem(_: &Path, _: &Path) -> Option<String> {
    None
}
