//! The keys and actions of scenarios that run the real CA.

use super::{Selector, is_default, value};
use crate::world::{AdmissionMethod, CaSetup};
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The table `[ca]`, with which members enrol with the real CA.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct CaTable {
    /// How members obtain their certificates.
    pub admission: AdmissionMethod,
    /// The lifetime of certificates, or `None` for the CA's default.
    #[serde(with = "value::duration")]
    pub lifetime: Option<Duration>,
    /// The grace period, in which an expired certificate can still be renewed, or `None` for the
    /// CA's default.
    #[serde(with = "value::duration")]
    pub grace: Option<Duration>,
    /// The roles that members get when they enrol.
    #[serde(skip_serializing_if = "is_default")]
    pub roles: Vec<String>,
}

impl CaTable {
    pub(super) fn setup(&self) -> CaSetup {
        let Self { admission, lifetime, grace, roles } = self.clone();
        CaSetup { admission, lifetime, grace, roles }
    }
}

/// A fault of the CA, or a command of its operator.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
#[strum(serialize_all = "kebab-case", prefix = "ca.")]
pub enum CaAction {
    /// Stops the service in an orderly way.
    Stop,
    /// Cuts the power of its machine.
    Crash,
    /// Starts the service.
    Start,
    /// Copies the database.
    Backup,
    /// Replaces the database with the last backup, and starts the service.
    Restore,
    /// Fills the disk, after a few more writes.
    FillDisk,
    /// Frees space on the disk, so that writes succeed again.
    FreeDisk,
    /// Lets requests take effect, but loses their responses, until `heal`.
    LoseResponses,
    /// Cuts members off from the CA, until `heal`.
    Cut(Selector),
    /// Sets the offset of the wall clock in milliseconds, positive if it is ahead.
    Skew(#[serde(with = "value::signed_ms")] i64),
    /// Replaces the CA's key.
    Rotate {
        /// The time for which certificates of both keys are accepted.
        #[serde(with = "value::duration")]
        overlap: Duration,
    },
    /// Changes the cluster's patience.
    Timing {
        /// The new patience.
        #[serde(with = "value::duration")]
        patience: Duration,
    },
    /// Sets the lifetime of the certificates that are issued from now on.
    Lifetime(#[serde(with = "value::duration")] Duration),
    /// Grants and withdraws roles.
    Roles {
        /// The members whose roles change.
        members: Selector,
        /// The roles to grant.
        #[serde(default, skip_serializing_if = "is_default")]
        add: Vec<String>,
        /// The roles to withdraw.
        #[serde(default, skip_serializing_if = "is_default")]
        remove: Vec<String>,
    },
}

impl CaAction {
    /// Returns the action's selector, with its key.
    pub(super) fn selector(&self) -> Option<(&'static str, &Selector)> {
        match self {
            Self::Cut(members) => Some((".cut", members)),
            Self::Roles { members, .. } => Some((".roles.members", members)),
            _ => None,
        }
    }
}

/// Something that happens to the disks of members.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
#[strum(serialize_all = "kebab-case", prefix = "disk.")]
pub enum DiskAction {
    /// Fills the disks, after a few more writes.
    Fill(Selector),
    /// Frees space on the disks, so that writes succeed again.
    Free(Selector),
    /// Crashes the members, and loses some of the writes that they have not synced to disk.
    PowerLoss(Selector),
    /// Backs up the members' data directories.
    Backup(Selector),
    /// Crashes the members, and replaces their data directories with the last backup.
    Restore(Selector),
}

impl DiskAction {
    /// Returns the action's selector, with its key.
    pub(crate) fn selector(&self) -> (&'static str, &Selector) {
        match self {
            Self::Fill(members) => (".fill", members),
            Self::Free(members) => (".free", members),
            Self::PowerLoss(members) => (".power-loss", members),
            Self::Backup(members) => (".backup", members),
            Self::Restore(members) => (".restore", members),
        }
    }
}
