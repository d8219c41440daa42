//! What a node needs to start.

use super::api::Contacts;
use crate::{limits::Limits, pki::identity::Identity};
use ifrit_core::{ConfigError, PersistedState, RecoveryPolicy, RngSeed, limits::SEEDS_MAX};
use std::net::SocketAddr;

/// What a node needs to start.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// Who the member is.
    pub identity: Identity,
    /// Its addresses for other members; at most [`ADDRS_MAX`](ifrit_core::limits::ADDRS_MAX).
    pub addrs: Vec<SocketAddr>,
    /// Bytes of the application that all members see; at most [`TAGS_MAX`](ifrit_core::limits::TAGS_MAX).
    pub tags: Vec<u8>,
    /// Members to contact first, as `host:port`; at most [`SEEDS_MAX`].
    pub seeds: Vec<String>,
    /// What the CA said of other members: further seeds, as far as there is room. `None` if there is no CA to
    /// ask; then a member without seeds is the first of its network.
    pub contacts: Option<Contacts>,
    /// What an earlier run left on disk.
    pub stored: PersistedState,
    /// Fresh randomness for this run. Not used for secrets.
    pub seed: RngSeed,
    /// The bounds that each member chooses for itself.
    pub limits: Limits,
    /// How a degraded member becomes live again (R8).
    pub recovery: RecoveryPolicy,
}

/// Why there is no node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// The core refuses the configuration.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// TLS refuses the identity.
    #[error("TLS refuses the identity: {0}")]
    Tls(String),
    /// Too many seeds.
    #[error("more than {SEEDS_MAX} seeds")]
    TooManySeeds,
}
