//! Disks and clocks that can be made to fail.

use crate::common::ifrit;
use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// A small tmpfs, unmounted on drop.
pub(crate) struct Disk(PathBuf);

impl Disk {
    pub(crate) fn mount(path: PathBuf) -> Self {
        let script =
            format!("mkdir {0} && mount -t tmpfs -o size=8m,mode=700 tmpfs {0}", path.display());
        succeed(shell(&script));
        Self(path)
    }

    pub(crate) fn set_full(&self, is_full: bool) {
        let filler = self.0.join("filler");
        succeed(shell(&match is_full {
            true => format!("cat /dev/zero >{} || true", filler.display()),
            false => format!("rm {}", filler.display()),
        }));
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

/// Returns `ifrit` with a wall clock that is off by the contents of `offset_file`, such as `+2h`.
pub(crate) fn ifrit_with_clock(offset_file: &Path) -> Command {
    let dirs = fs::read_dir("/usr/lib").into_iter().flatten().flatten();
    let mut candidates = dirs.map(|dir| dir.path().join("faketime/libfaketimeMT.so.1"));
    let library = candidates.find(|path| path.exists()).expect("libfaketime is not installed");

    let mut command = ifrit();
    command.env("LD_PRELOAD", library);
    command.env("FAKETIME_TIMESTAMP_FILE", offset_file);
    command.env("FAKETIME_CACHE_DURATION", "1");
    command.env("FAKETIME_DONT_FAKE_MONOTONIC", "1").env("DONT_FAKE_MONOTONIC", "1");
    command
}

pub(crate) fn shell(script: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-ec", script]);
    command
}

pub(crate) fn succeed(mut command: Command) {
    let output = command.output().expect("failed to run a command");
    assert!(output.status.success(), "{command:?}: {output:?}");
}
