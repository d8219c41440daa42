//! CPU limits, enforced by the kernel as in a container.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// The CPU controller's own hierarchy, which exists only with cgroup v1.
const V1: &str = "/sys/fs/cgroup/cpu";
const V2: &str = "/sys/fs/cgroup";
/// The scheduling period that Docker and Kubernetes use.
const PERIOD_US: u32 = 100_000;

/// A cgroup with a CPU limit. Removed on drop, if it is empty.
pub(crate) struct Cgroup {
    dir: PathBuf,
}

impl Cgroup {
    pub(crate) fn new(number: usize, millicores: u32) -> Self {
        let root = Path::new(if Path::new(V1).exists() { V1 } else { V2 });
        let dir = root.join(format!("ifrit-{}-{number}", std::process::id()));
        fs::create_dir(&dir).unwrap_or_else(|error| panic!("{}: {error}", dir.display()));
        let cgroup = Self { dir };
        cgroup.limit(millicores);
        cgroup
    }

    pub(crate) fn limit(&self, millicores: u32) {
        let file =
            self.dir.join(if self.dir.starts_with(V1) { "cpu.cfs_quota_us" } else { "cpu.max" });
        fs::write(&file, (PERIOD_US / 1000 * millicores).to_string())
            .unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    }

    /// Wraps `command` to run in this cgroup from its start.
    pub(crate) fn wrap(&self, command: &Command) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-c", r#"echo $$ >"$0/cgroup.procs" && exec "$@""#]).arg(&self.dir);
        shell.arg(command.get_program()).args(command.get_args());
        shell
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir(&self.dir) {
            eprintln!("failed to remove {}: {error}", self.dir.display());
        }
    }
}
