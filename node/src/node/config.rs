//! Node configuration.

use crate::{
    limits::{MTU, NodeLimits, PACKET_SIZE_MAX},
    pki::{
        identity::{Identity, random},
        invite::Admission,
        verifier::RingVerifier,
    },
    renewal::Contacts,
};
use ifrit_core::{ConfigError, PersistedState, RngSeed, SEEDS_MAX, crypto::Verifier};
use std::{net::SocketAddr, sync::Arc, time::Duration};

/// Configuration for creating a [`Node`](crate::Node). Start from
/// `Store::node_config` or [`NodeConfig::new`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NodeConfig {
    /// The member's identity.
    pub identity: Identity,
    /// Addresses to advertise to other members; at least one, and at most
    /// [`ADDRS_MAX`](ifrit_core::ADDRS_MAX).
    pub addrs: Vec<SocketAddr>,
    /// Application-defined bytes that are visible to all members; at most
    /// [`TAGS_MAX`](ifrit_core::TAGS_MAX).
    pub tags: Vec<u8>,
    /// Members to contact first, as `host:port`; at most [`SEEDS_MAX`].
    pub seeds: Vec<String>,
    /// Contacts provided by the CA, which fill any remaining seed slots. `None` if there is no CA
    /// to query, in which case a member without seeds is the first in its cluster.
    pub contacts: Option<Contacts>,
    /// Address of the CA (`host:port`). With `None`, the node never emits
    /// [`NodeOutput::Ca`](crate::NodeOutput::Ca), so its certificate eventually expires.
    pub ca: Option<String>,
    /// The invite or token with which the member enrolled.
    pub admission: Option<Admission>,
    /// State persisted by the member's previous generation.
    pub stored: PersistedState,
    /// The last [`Save::Delivered`](crate::Save::Delivered); empty if there is none.
    pub delivered: Vec<u8>,
    /// Whether to also receive history: the broadcasts from before the member's first start that
    /// other members still store.
    pub broadcast_history: bool,
    /// Whether the member starts as draining, until
    /// [`Command::SetDraining`](ifrit_core::Command::SetDraining).
    pub is_draining: bool,
    /// Whether the member drains itself while all of its paths lose most packets. Defaults to
    /// `true`.
    pub drains_when_lossy: bool,
    /// Interval between rounds of application gossip. Defaults to the cluster's gossip time, and is
    /// at least 10 ms.
    pub gossip_interval: Option<Duration>,
    /// Whether one [`NodeOutput::Packet`](crate::NodeOutput::Packet) may hold several packets, for
    /// a socket with segmentation offload (GSO). Defaults to `false`.
    pub batches_packets: bool,
    /// Verifies the protocol's signatures. The simulator shares the results among its members.
    #[doc(hidden)]
    pub verifier: Arc<dyn Verifier>,
    /// Secret random seed, which must be fresh at each start. Whoever knows the seed can predict
    /// this member's probes, and can thus hide a crash from this member.
    pub seed: RngSeed,
    /// Resource limits, which each member chooses independently.
    pub limits: NodeLimits,
}

impl NodeConfig {
    /// Returns the default configuration for `identity`: a random seed, and no addresses, seeds, CA
    /// or stored state.
    ///
    /// Call this before your event loop runs, because the first [`random`] bytes can be slow.
    pub fn new(identity: Identity) -> Self {
        Self {
            identity,
            addrs: Vec::new(),
            tags: Vec::new(),
            seeds: Vec::new(),
            contacts: None,
            ca: None,
            admission: None,
            stored: PersistedState::default(),
            delivered: Vec::new(),
            broadcast_history: false,
            is_draining: false,
            drains_when_lossy: true,
            gossip_interval: None,
            batches_packets: false,
            verifier: Arc::new(RingVerifier),
            seed: RngSeed(random()),
            limits: NodeLimits::default(),
        }
    }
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
    /// [`NodeConfig::addrs`] is empty.
    #[error("NodeConfig::addrs is empty: set it to the address at which peers reach this host")]
    NoAddress,
    /// [`NodeLimits::packet_size`] is out of range.
    #[error("invalid packet size {0}: expected {MTU} to {PACKET_SIZE_MAX} bytes")]
    PacketSize(u16),
}
