//! `services.json`: the agent's instances and their results, for use after a restart.

use super::check::Outcome;
use crate::settings::service::{Plan, Registration};
use ifrit::{
    MemberId,
    discovery::{Health, ServiceDefinition},
};
use ifrit_driver::host;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    fs,
    io::{self, ErrorKind},
    path::Path,
    time::Duration,
};
use tokio::task::spawn_blocking;

const FILE: &str = "services.json";
/// The name of that file while it has results that are known to be wrong.
const OUTDATED_FILE: &str = "services.outdated.json";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Saved {
    /// Oldest first.
    pub(super) instances: Vec<Own>,
    /// The names of the services in maintenance.
    pub(super) maintenance: BTreeSet<String>,
    /// The members that had passing instances when the agent stopped for a restart in place.
    pub(crate) providers: BTreeSet<MemberId>,
    /// The kernel's boot id. A reboot stops the services, so it invalidates all results.
    pub(super) boot: Option<String>,
}

/// An instance of this agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Own {
    pub(super) name: String,
    pub(super) registration: Registration,
    pub(super) is_configured: bool,
    /// `None` until there is a result.
    pub(super) outcome: Option<Outcome>,
    /// The [`host_time`] until which the agent's next generation may use the outcome.
    pub(super) valid_until: Option<Duration>,
}

impl Own {
    pub(super) fn new(name: String, registration: Registration, is_configured: bool) -> Self {
        Self { name, registration, is_configured, outcome: None, valid_until: None }
    }

    pub(super) fn key(&self) -> (&str, u16) {
        (&self.name, self.registration.port)
    }

    pub(super) fn definition(&self) -> ServiceDefinition {
        self.registration.definition(&self.name)
    }

    pub(super) fn is_passing(&self) -> Option<bool> {
        self.outcome.as_ref().map(|outcome| outcome.is_passing)
    }

    pub(super) fn health(&self, is_in_maintenance: bool) -> Health {
        if is_in_maintenance {
            return Health::Maintenance;
        }

        match self.is_passing() {
            Some(true) => Health::Passing,
            Some(false) => Health::Critical,
            None => Health::Pending,
        }
    }
}

impl Saved {
    /// Reads the file in `dir`, and discards the results that are no longer valid.
    pub(crate) fn load(dir: &Path) -> Self {
        let is_outdated = !dir.join(FILE).exists();
        let file = dir.join(if is_outdated { OUTDATED_FILE } else { FILE });
        let read = host::system()
            .read_regular(&file)
            .and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        let mut saved = read.unwrap_or_else(|error| {
            if error.kind() != ErrorKind::NotFound && file.exists() {
                let kept = host::system().set_aside(&file).unwrap_or(file);
                tracing::error!(
                    "failed to restore services from {}: {error}; register them again",
                    kept.display()
                );
            }
            Self::default()
        });

        let has_rebooted = saved.boot != boot_id();
        for own in &mut saved.instances {
            let is_expired = own.valid_until.is_none_or(|deadline| deadline < host_time());
            // A failed TTL check stays failed until the next report.
            let is_final = own.is_passing() == Some(false)
                && matches!(own.registration.plan(), Ok(Some(Plan::Ttl(_))));
            if has_rebooted || is_outdated || (is_expired && !is_final) {
                own.outcome = None;
                own.valid_until = None;
            }
        }

        // The settings may have changed, so a configured instance is resumed only if it is still in
        // lookups. The others wait until the settings are applied.
        saved.instances.retain(|own| !own.is_configured || own.valid_until.is_some());
        saved
    }

    /// Returns the instances that must stay in lookups across the restart.
    pub(crate) fn offers(&self) -> impl Iterator<Item = (ServiceDefinition, Health)> {
        self.instances
            .iter()
            .map(|own| (own.definition(), own.health(self.maintenance.contains(&own.name))))
    }

    pub(super) fn write(mut self, dir: &Path) -> io::Result<()> {
        self.boot = boot_id();
        host::system().write_atomic(&dir.join(FILE), &serde_json::to_vec_pretty(&self)?)?;

        match fs::remove_file(dir.join(OUTDATED_FILE)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    /// Returns the name and port of each instance that passes.
    pub(super) fn passing(&self) -> impl Iterator<Item = (&str, u16)> {
        self.instances.iter().filter(|own| own.is_passing() == Some(true)).map(Own::key)
    }

    /// Discards the results, here and in the file. The file is only renamed, which also works on a
    /// full disk.
    pub(super) async fn discard_results(&mut self, dir: &Path) -> io::Result<()> {
        let (from, to) = (dir.join(FILE), dir.join(OUTDATED_FILE));
        spawn_blocking(|| fs::rename(from, to)).await??;

        for own in &mut self.instances {
            own.outcome = None;
        }
        Ok(())
    }
}

pub(super) fn boot_id() -> Option<String> {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()
}

/// Reads a clock that keeps running while the agent restarts, and that a step of the wall clock
/// does not affect.
#[cfg(target_os = "linux")]
pub(super) fn host_time() -> Duration {
    let since_boot = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    since_boot.try_into().expect("time since boot is positive")
}

/// Reads the wall clock. Without a boot id, a time since boot might be from an earlier boot.
#[cfg(not(target_os = "linux"))]
pub(super) fn host_time() -> Duration {
    std::time::UNIX_EPOCH.elapsed().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configured_instance_is_resumed_only_with_a_valid_result() -> anyhow::Result<()> {
        let (dir, registration) = (tempfile::tempdir()?, serde_json::from_str(r#"{"port":80}"#)?);
        let removed = Own::new("removed".into(), registration, true);
        let registered = Own { name: "registered".into(), is_configured: false, ..removed.clone() };
        let listed = Own {
            name: "listed".into(),
            outcome: Some(Outcome { is_passing: true, output: String::new() }),
            valid_until: Some(host_time() + Duration::from_secs(3600)),
            ..removed.clone()
        };
        let instances = vec![removed, registered, listed];
        Saved { instances: instances.clone(), ..Saved::default() }.write(dir.path())?;
        assert_eq!(Saved::load(dir.path()).instances, instances[1..]);
        Ok(())
    }
}
