//! Real nodes, `stack = "node"`: QUIC, TLS and the core as in production, over virtual UDP.
//!
//! Each UDP packet takes its own time and is lost on its own. The [link model](crate::world) is not used, and
//! so can be compared with these nodes. Good for about 100 members: a handshake costs four signatures, and
//! one end of a link 20 kB. Signatures are real. The [`Interceptor`](crate::world::Interceptor) of an
//! adversary can send, but not filter: what its node sends is encrypted.

pub(crate) mod tls;

use self::tls::TlsRng;
use super::{
    cpu::{core_work, link_work},
    disk::{DiskWrite, Records},
};
use core::net::SocketAddr;
use ifrit_core::{
    action::Notification,
    config::ConfigError,
    event::{Lane, Refused},
    id::MemberId,
    member::Member,
    time::{Mono, Now},
};
use ifrit_node::{Input, Node, NodeConfig, NodeError, NodeEvent, Output, Save};
use serde::Serialize;
use std::{collections::BTreeMap, sync::Arc, time::Instant};

/// What runs in the processes of a world.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Stack {
    /// The core alone, on simulated links.
    #[default]
    Core,
    /// Real nodes, on virtual UDP.
    Node,
}

/// Strategies that only send: the others need to filter, which real nodes do not allow.
pub const SENDING_STRATEGIES: &[&str] = &[
    "false-accuser",
    "chain-accuser",
    "equivocator",
    "epoch-pumper",
    "flooder",
    "heal-drainer",
    "patience-trainer",
];

/// A real node that runs in the world.
#[derive(Debug)]
pub(super) struct QuicNode {
    node: Node,
    tls_rng: TlsRng,
    /// Packets sent to each address: counters of fault decisions.
    sent: BTreeMap<SocketAddr, u64>,
    /// What its application has not taken yet, without news of members.
    events: Vec<NodeEvent>,
}

/// What a node wants the world to do.
pub(super) enum Step {
    /// Send `bytes` in packets of `segment` bytes, numbered from `first` on.
    Send {
        to: SocketAddr,
        ecn: Option<u8>,
        segment: usize,
        bytes: Vec<u8>,
        first: u64,
    },
    Persist {
        seq: u64,
        write: DiskWrite,
    },
    Notify(Notification),
    Wait {
        until: Option<Mono>,
    },
}

/// Where virtual time begins. Nothing else of the real clock is used.
#[expect(clippy::disallowed_methods, reason = "quinn wants a std Instant, which cannot be made otherwise")]
pub(super) fn origin() -> Instant {
    Instant::now()
}

impl QuicNode {
    /// Starts a node. `None` if its disk says that the CA has revoked it (R14).
    pub(super) fn start(config: NodeConfig, origin: Instant, now: Now, mut tls_rng: TlsRng) -> Option<Self> {
        let provider = Arc::new(tls::provider());
        match tls_rng.during(|| Node::with_provider(config, origin, now, provider)) {
            Err(NodeError::Config(ConfigError::Revoked(_))) => None,
            node => {
                let node = node.expect("the world's identities and clocks are right");
                Some(Self { node, tls_rng, sent: BTreeMap::new(), events: Vec::new() })
            }
        }
    }

    /// Lets somebody use the node; its TLS draws from its own random numbers meanwhile.
    pub(super) fn with<T>(&mut self, act: impl FnOnce(&mut Node) -> T) -> T {
        let node = &mut self.node;
        self.tls_rng.during(|| act(node))
    }

    pub(super) fn member(&self) -> &Member {
        self.node.member()
    }

    /// All that it has done so far, in ns of CPU time.
    pub(super) fn work(&self) -> u64 {
        core_work(&self.node.core_counters()) + link_work(&self.node.counters().transport)
    }

    pub(super) fn take_events(&mut self) -> Vec<NodeEvent> {
        core::mem::take(&mut self.events)
    }

    pub(super) fn handle(&mut self, now: Now, input: Input<'_>) -> Result<(), Refused> {
        self.with(|node| node.handle(now, input))
    }

    /// Sends a frame as if its core had.
    pub(super) fn send_frame(&mut self, now: Now, to: MemberId, lane: Lane, frame: &[u8]) {
        self.with(|node| node.send_as_is(now, to, lane, frame));
    }

    /// What it wants next.
    pub(super) fn poll(&mut self, now: Now) -> Step {
        let mut tls_rng = self.tls_rng;
        let step = tls_rng.during(|| self.next_step(now));
        self.tls_rng = tls_rng;
        step
    }

    fn next_step(&mut self, now: Now) -> Step {
        loop {
            let (seed, addr) = match self.node.poll(now) {
                Output::Datagram { to, ecn, segment, bytes, .. } => {
                    let segment = segment.unwrap_or(bytes.len()).max(1);
                    let sent = self.sent.entry(to).or_default();
                    let first = *sent + 1;
                    *sent += bytes.len().div_ceil(segment) as u64;
                    return Step::Send { to, ecn, segment, bytes: bytes.to_vec(), first };
                }
                Output::Resolve { seed, name } => (seed, name.parse::<SocketAddr>().ok()),
                Output::Persist { seq: Some(seq), what: Save::EpochCeiling(ceiling) } => {
                    return Step::Persist { seq, write: DiskWrite::EpochCeiling(ceiling) };
                }
                Output::Persist { seq: Some(seq), what: Save::Records(records) } => {
                    return Step::Persist { seq, write: DiskWrite::Records(Records::Bytes(records)) };
                }
                // The world gives each life the certificate that it has renewed last.
                Output::Persist { .. } => continue,
                Output::Notify(NodeEvent::Member(notice)) => return Step::Notify(notice),
                Output::Notify(event) => {
                    self.events.push(event);
                    continue;
                }
                Output::Wait { until, .. } => return Step::Wait { until },
            };
            self.node.handle(now, Input::Resolved { seed, addrs: addr.as_slice() }).ok();
        }
    }
}
