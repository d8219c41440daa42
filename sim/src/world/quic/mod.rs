//! Real nodes: QUIC, TLS and the core as in production, over virtual UDP.

pub(crate) mod tls;
pub(crate) mod verifier;

use self::tls::TlsRng;
use super::disk::{DiskWrite, Records};
use super::steps::StepLog;
use core::net::SocketAddr;
use core::time::Duration;
use ifrit_core::{Action, MemberId, Mono, Notification, Now, Refused, SendError, view::View};
use ifrit_node::{
    CallError, Event, Node, NodeConfig, NodeError, NodeEvent, NodeInput, NodeOutput, RequestId,
    Save, internals::Tap,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, VecDeque},
    fmt,
    sync::{Arc, Mutex},
    time::Instant,
};

/// The layers that each simulated member runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Stack {
    /// The core alone, on simulated links.
    #[default]
    Core,
    /// Real nodes without a driver, for Ifrit's own tests.
    #[doc(hidden)]
    Node,
    /// Real [clients](ifrit_driver::Client), with QUIC, TLS and the driver's event loop, on virtual
    /// UDP. This scales to about 100 members.
    Client,
}

impl fmt::Display for Stack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Core => "core",
            Self::Node => "node",
            Self::Client => "client",
        })
    }
}

/// Adversary strategies that attack by injecting messages. The others depend on filtering traffic,
/// which real nodes do not support.
pub const SENDING_STRATEGIES: &[&str] = &[
    "false-accuser",
    "chain-accuser",
    "congestion-faker",
    "equivocator",
    "epoch-pumper",
    "flooder",
    "heal-drainer",
    "relay-flooder",
    "value-flooder",
];

/// A real node running in the simulation.
#[derive(Debug)]
pub(super) struct QuicNode {
    node: Node,
    tls_rng: TlsRng,
    /// Number of packets sent to each address, used as the RNG counter for fault injection.
    sent: BTreeMap<SocketAddr, u64>,
    /// Events not yet consumed by the application, excluding membership notifications.
    events: Vec<NodeEvent>,
    /// The cost of each recipient's messages that have no outcome yet.
    unanswered: BTreeMap<MemberId, BTreeMap<RequestId, usize>>,
    notifications: Arc<Notifications>,
}

/// An action that a node requests from the world.
pub(super) enum Step {
    /// Send `bytes` in packets of `segment` bytes, numbered starting at `first`.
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

/// Returns the origin of virtual time. This is the only use of the real clock.
#[expect(
    clippy::disallowed_methods,
    reason = "quinn requires a std Instant, which has no other constructor"
)]
pub(super) fn origin() -> Instant {
    Instant::now()
}

/// The core's notifications about members, which the world has not taken yet.
#[derive(Debug, Default)]
struct Notifications(Mutex<VecDeque<Notification>>);

impl Notifications {
    fn push(&self, notification: Notification) {
        self.0.lock().expect("mutex is not poisoned").push_back(notification);
    }

    fn pop(&self) -> Option<Notification> {
        self.0.lock().expect("mutex is not poisoned").pop_front()
    }
}

#[derive(Debug)]
struct NodeTap {
    member: usize,
    log: Arc<StepLog>,
    notifications: Arc<Notifications>,
}

impl Tap for NodeTap {
    fn on_input(&mut self, view: View<'_>, input: &ifrit_core::Input<'_>) {
        self.log.on_input(self.member, view, input);
    }

    fn on_action(&mut self, view: View<'_>, action: &Action) {
        self.log.on_action(self.member, view, action);
        if let Action::Notify(notification) = action
            && Event::new(notification, &view).is_some()
        {
            self.notifications.push(notification.clone());
        }
    }
}

impl QuicNode {
    /// Starts a node. Returns `None` if its persisted state shows that the CA has revoked it (R18).
    pub(super) fn start(
        config: NodeConfig,
        origin: Instant,
        now: Now,
        mut tls_rng: TlsRng,
        (member, log): (usize, Arc<StepLog>),
    ) -> Option<Self> {
        let provider = Arc::new(tls::provider());
        match tls_rng.scope(|| Node::with_provider(config, origin, now, provider)) {
            Err(NodeError::Config(error)) if super::state_machine::is_refusal(&error) => None,
            node => {
                let mut node = node.expect("simulated configuration is valid");
                node.requests(now).set_handler_concurrency(Default::default(), usize::MAX);
                let notifications = Arc::default();
                node.set_tap(Box::new(NodeTap {
                    member,
                    log,
                    notifications: Arc::clone(&notifications),
                }));
                Some(Self {
                    node,
                    tls_rng,
                    sent: BTreeMap::new(),
                    events: Vec::new(),
                    unanswered: BTreeMap::new(),
                    notifications,
                })
            }
        }
    }

    /// Sends a message, unless the recipient has enough to fill the core's window. A scenario may ask for
    /// more messages than a node holds.
    pub(super) fn send(&mut self, now: Now, to: MemberId, bytes: &[u8]) -> Result<(), Refused> {
        const WINDOW: usize = 128 * 1024;
        const OVERHEAD: usize = 256;

        if self.unanswered.entry(to).or_default().values().sum::<usize>() >= WINDOW {
            return Err(Refused::Backpressure);
        }
        let id = self.with(|node| node.send(now, to, bytes.to_vec().into(), Duration::MAX));
        self.unanswered.entry(to).or_default().insert(id, OVERHEAD + bytes.len());
        Ok(())
    }

    pub(super) fn disable_audits(&mut self) {
        self.node.disable_audits();
    }

    /// Calls `act` on the node, with the node's RNG installed for TLS.
    pub(super) fn with<T>(&mut self, act: impl FnOnce(&mut Node) -> T) -> T {
        let node = &mut self.node;
        self.tls_rng.scope(|| act(node))
    }

    pub(super) fn node(&self) -> &Node {
        &self.node
    }

    pub(super) fn take_events(&mut self) -> Vec<NodeEvent> {
        core::mem::take(&mut self.events)
    }

    /// Returns the node's next action.
    pub(super) fn poll(&mut self, now: Now) -> Step {
        // `next_step` borrows all of `self`, so the scope runs on a copy of the RNG.
        let mut tls_rng = self.tls_rng;
        let step = tls_rng.scope(|| self.next_step(now));
        self.tls_rng = tls_rng;
        step
    }

    fn next_step(&mut self, now: Now) -> Step {
        loop {
            if let Some(notification) = self.notifications.pop() {
                return Step::Notify(notification);
            }

            match self.node.poll(now) {
                NodeOutput::Packet { to, ecn, segment, bytes, .. } => {
                    let segment = segment.unwrap_or(bytes.len()).max(1);
                    let sent = self.sent.entry(to).or_default();
                    let first = *sent + 1;
                    *sent += bytes.len().div_ceil(segment) as u64;
                    return Step::Send { to, ecn, segment, bytes: bytes.to_vec(), first };
                }
                NodeOutput::Resolve { seed, name } => {
                    let addrs = Vec::from_iter(name.parse::<SocketAddr>().ok());
                    self.node.handle(now, NodeInput::Resolved { seed, result: Ok(addrs) }).ok();
                }
                NodeOutput::Persist { seq: Some(seq), what: Save::EpochCeiling(ceiling) } => {
                    return Step::Persist { seq, write: DiskWrite::EpochCeiling(ceiling) };
                }
                NodeOutput::Persist { seq: Some(seq), what: Save::Records(records) } => {
                    let write = DiskWrite::Records(Records::Bytes(records));
                    return Step::Persist { seq, write };
                }
                // The world supplies each generation with the most recently renewed certificate.
                NodeOutput::Persist { .. } => {}
                // The tap has the notification from which the event was made.
                NodeOutput::Notify(NodeEvent::Event(_)) => {}
                NodeOutput::Notify(NodeEvent::Message { from, body }) => {
                    return Step::Notify(Notification::Message { from, bytes: body[..].into() });
                }
                NodeOutput::Notify(NodeEvent::Sent { id, to, result }) => {
                    self.unanswered.entry(to).or_default().remove(&id);
                    let result = result.map_err(|error| match error {
                        CallError::Unreachable(error) => SendError::Unreachable(error),
                        error if error.may_have_run() => SendError::Lost,
                        _ => SendError::Refused,
                    });
                    return Step::Notify(Notification::Sent { to, token: id.0, result });
                }
                NodeOutput::Ca(_) => unreachable!("simulated nodes are configured without a CA"),
                NodeOutput::Notify(event) => self.events.push(event),
                NodeOutput::Wait { until, .. } => return Step::Wait { until },
            }
        }
    }
}
