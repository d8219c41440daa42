//! Node configuration.

use super::api::Contacts;
use crate::{limits::Limits, pki::identity::Identity};
use ifrit_core::{ConfigError, PersistedState, RecoveryPolicy, RngSeed, limits::SEEDS_MAX};
use std::net::SocketAddr;

/// Configuration for creating a [`Node`](crate::Node).
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// The member's identity.
    pub identity: Identity,
    /// Addresses to advertise to other members; at most
    /// [`ADDRS_MAX`](ifrit_core::limits::ADDRS_MAX).
    pub addrs: Vec<SocketAddr>,
    /// Application-defined bytes that are visible to all members; at most
    /// [`TAGS_MAX`](ifrit_core::limits::TAGS_MAX).
    pub tags: Vec<u8>,
    /// Members to contact first, as `host:port`; at most [`SEEDS_MAX`].
    pub seeds: Vec<String>,
    /// Contacts provided by the CA, which fill any remaining seed slots. `None` if there is no CA
    /// to query, in which case a member without seeds is the first in its network.
    pub contacts: Option<Contacts>,
    /// State persisted by a previous run.
    pub stored: PersistedState,
    /// Fresh random seed for this run. Not used for secrets.
    pub seed: RngSeed,
    /// Resource limits, which each member chooses independently.
    pub limits: Limits,
    /// Policy by which a degraded member becomes live again (R8).
    pub recovery: RecoveryPolicy,
}

/// An error that occurred while creating a [`Node`](crate::Node).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// The core rejected the configuration.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The identity could not be used to configure TLS.
    #[error("invalid TLS identity: {0}")]
    Tls(String),
    /// More than [`SEEDS_MAX`] seeds were given.
    #[error("too many seeds: at most {SEEDS_MAX} are allowed")]
    TooManySeeds,
}
