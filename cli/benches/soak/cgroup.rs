//! CPU limits, enforced by the kernel as in a container.

use crate::common::wait_for;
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

/// A cgroup with a CPU limit. Removed on drop.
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

    /// Returns the number of periods in which the limit was reached.
    pub(crate) fn throttled(&self) -> u64 {
        let stat = fs::read_to_string(self.dir.join("cpu.stat")).expect("failed to read cpu.stat");
        let count = stat.lines().find_map(|line| line.strip_prefix("nr_throttled ")?.parse().ok());
        count.expect("cpu.stat has nr_throttled")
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
        // An agent exits shortly after its supervisor.
        wait_for("the cgroup is removed", || fs::remove_dir(&self.dir).ok());
    }
}
