//! Inputs and outputs of a [`Node`](crate::Node).

use super::wills::Wills;
use crate::{
    app::NodeEvent,
    renewal::{CaRequest, CaResponse},
};
use ifrit_core::{Command, Mono, WaitReason};
use std::net::{IpAddr, SocketAddr};

/// An input to a node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum NodeInput<'a> {
    /// A single UDP packet. If the OS delivers several coalesced packets, split them first.
    Packet {
        /// Source address.
        from: SocketAddr,
        /// Local address on which the packet was received, if known. A socket that is bound to all
        /// interfaces should report this address, for two reasons. Replies must leave from the same
        /// address, and the node must not relay a probe that was sent to an IP broadcast address.
        local: Option<IpAddr>,
        /// The two ECN bits of the IP header, if known.
        ecn: Option<u8>,
        /// The payload.
        bytes: &'a [u8],
    },
    /// The result of a [`NodeOutput::Resolve`].
    Resolved {
        /// Index of the seed.
        seed: u16,
        /// All addresses of the name. An error is reported in
        /// [`Problem::SeedsUnreachable`](crate::Problem).
        result: Result<Vec<SocketAddr>, String>,
    },
    /// Confirms that the write requested by a [`NodeOutput::Persist`] is durable.
    Persisted {
        /// The `seq` of the [`NodeOutput::Persist`].
        seq: u64,
    },
    /// The result of a [`NodeOutput::Ca`].
    Ca(CaResponse),
    /// The deadline from [`NodeOutput::Wait`] has been reached. Waking a node early has no effect.
    Wake,
    /// Reports how long the event loop has waited for a CPU. This input is optional: see
    /// [`ifrit_core::Input::RunQueueDelay`].
    RunQueueDelay(std::time::Duration),
    /// A command from the application or the operator.
    Command(Command),
}

/// State to write to disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Save {
    /// Exclusive upper bound on the epochs that the member may use from now on. It ensures that no
    /// epoch is reused after a restart (R19).
    EpochCeiling(u64),
    /// The view, for [`PersistedState::records`](ifrit_core::PersistedState::records).
    Records(Vec<u8>),
    /// The member's renewed certificate, DER-encoded.
    Certificate(Vec<u8>),
    /// The wills, which are final notes that are signed in advance. One will is sent to other
    /// members if this process exits without leaving gracefully (R21).
    Wills(Wills),
    /// The [bundle](ifrit_core::certificate::Root::bundle) of the cluster's successor root. The
    /// bundle must be saved before any certificate issued by that root.
    Root(Vec<u8>),
    /// The position up to which broadcasts have been delivered, for
    /// [`NodeConfig::delivered`](crate::NodeConfig::delivered). Saved at the first start, and when
    /// the node stops.
    Delivered(Vec<u8>),
}

/// An action that the caller must perform on behalf of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum NodeOutput<'a> {
    /// Send a UDP packet.
    Packet {
        /// Destination address.
        to: SocketAddr,
        /// Local address to send from. For a response, this is the address on which the request
        /// arrived, since the peer accepts responses from no other address.
        local: Option<IpAddr>,
        /// The two ECN bits for the IP header.
        ecn: Option<u8>,
        /// Always `None` without
        /// [`NodeConfig::batches_packets`](crate::NodeConfig::batches_packets). If set, `bytes`
        /// holds several packets of this length, of which the last may be shorter.
        segment: Option<usize>,
        /// The payload.
        bytes: &'a [u8],
        /// Set if this replies to an unauthenticated packet, whose source address may be spoofed.
        reply: Option<Reply>,
    },
    /// Resolve a seed's name and report the result with [`NodeInput::Resolved`].
    Resolve {
        /// Index of the seed.
        seed: u16,
        /// Name to resolve, as `host:port`.
        name: &'a str,
    },
    /// Contact the CA with `ifrit_driver::enrol::perform`, on another thread, and report the result
    /// with [`NodeInput::Ca`]. This renews the certificate, fetches revocations, and keeps the
    /// member among the contacts that the CA gives to newcomers.
    Ca(CaRequest),
    /// Write state to disk.
    Persist {
        /// Sequence number to confirm with [`NodeInput::Persisted`] once the write is durable, or
        /// `None` if the node does not wait for this write.
        seq: Option<u64>,
        /// The state to save.
        what: Save,
    },
    /// Deliver an event to the application.
    Notify(NodeEvent),
    /// Wait until `until` or the next input, whichever comes first.
    Wait {
        /// Time at which to send [`NodeInput::Wake`], or `None` if only an input can create more
        /// work.
        until: Option<Mono>,
        /// Reason for waiting.
        reason: WaitFor,
    },
}

/// The reason that a node is waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum WaitFor {
    /// No timer is pending, so only an input can create more work.
    Input,
    /// Work is left for the next turn, because this turn's budget is exhausted or the core refused
    /// an input.
    Backlog,
    /// A protocol timer in the core.
    Core(WaitReason),
    /// A link timer: a retransmission, an acknowledgement or the idle timeout.
    Link,
    /// A request's deadline.
    Request,
    /// The next renewal or check-in, a step of a shutdown, a check for [stalls](crate::Node::stalls),
    /// or the time at which an output's result is overdue.
    Upkeep,
}

/// The destination of a reply to an unauthenticated packet.
///
/// Linux holds a packet to an absent host on the local subnet for three seconds, so replies to
/// spoofed addresses can fill the socket's send buffer. Once half of that buffer is in use, give
/// each kind of reply only a small budget, as the drivers do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    /// An address that a live member advertises. The address may still be unreachable.
    ToMember,
    /// Any other address.
    ToUnknownPeer,
}
