//! What goes into a [`Node`](crate::Node), and what comes out of it.

use super::{app::NodeEvent, wills::Wills};
use ifrit_core::{Command, Mono, WaitReason};
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, SocketAddr};

/// What goes in.
#[derive(Clone, Debug)]
pub enum Input<'a> {
    /// One UDP datagram. If the system delivers several at once, split them first.
    Datagram {
        /// Its source.
        from: SocketAddr,
        /// The local address that it was sent to, if known.
        local: Option<IpAddr>,
        /// The two ECN bits of its IP header, if known.
        ecn: Option<u8>,
        /// Its payload.
        bytes: &'a [u8],
    },
    /// The answer to [`Output::Resolve`].
    Resolved {
        /// The seed's number.
        seed: u16,
        /// Its addresses, which are tried in this order; empty if the look-up failed.
        addrs: &'a [SocketAddr],
    },
    /// What [`Output::Persist`] asked for is on disk.
    Persisted {
        /// The number of that output.
        seq: u64,
    },
    /// The time that [`Output::Wait`] gave has come. Waking a node too early does nothing.
    Wake,
    /// A command of the application or the operator.
    Command(Command),
}

/// What the CA says of other members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contacts {
    /// Addresses of some of them: at most [`CONTACTS_MAX`](crate::limits::CONTACTS_MAX), drawn at random for each answer.
    #[serde(rename = "contacts")]
    pub addrs: Vec<SocketAddr>,
    /// How many other members have called the CA lately. If there are none, this member is the first, or the only one left.
    /// `None` if the CA was not asked in this run.
    pub others: Option<u32>,
}

/// What to put on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Save {
    /// The member may use epochs below this one from now on (R15).
    EpochCeiling(u64),
    /// The view, for [`PersistedState::records`](ifrit_core::PersistedState::records).
    Records(Vec<u8>),
    /// The member's renewed certificate, DER.
    Certificate(Vec<u8>),
    /// What the others are told if this process ends without a goodbye (R25).
    Wills(Wills),
    /// The [bundle](ifrit_core::certificate::Root::bundle) of the root that succeeded the network's. Save it before any certificate of
    /// that root.
    Root(Vec<u8>),
}

/// One thing to do.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Output<'a> {
    /// Send UDP datagrams.
    Datagram {
        /// Where to.
        to: SocketAddr,
        /// The local address to send from. If this is an answer, it is the address that was asked: the peer accepts answers from no
        /// other.
        local: Option<IpAddr>,
        /// The two ECN bits for the IP header.
        ecn: Option<u8>,
        /// If given, `bytes` are several datagrams of this length, the last one perhaps shorter. Use GSO, or send them one by one.
        segment: Option<usize>,
        /// The payload.
        bytes: &'a [u8],
    },
    /// Look up a seed's name and answer with [`Input::Resolved`].
    Resolve {
        /// The seed's number.
        seed: u16,
        /// `host:port`.
        name: &'a str,
    },
    /// Write state to disk.
    Persist {
        /// The number to confirm with [`Input::Persisted`] once the write is durable. `None` if the node does not wait
        /// for this write.
        seq: Option<u64>,
        /// What to save.
        what: Save,
    },
    /// Tell the application.
    Notify(NodeEvent),
    /// Nothing more to do before `until`, or before the next input.
    Wait {
        /// When to send [`Input::Wake`]; `None` if only an input can bring work.
        until: Option<Mono>,
        /// What the node waits for.
        why: WaitFor,
    },
}

/// What a node waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum WaitFor {
    /// Only inputs.
    Input,
    /// The next turn: this one's budget is used up, or the core refused something.
    Backlog,
    /// The core.
    Core(WaitReason),
    /// A link: a retransmission, an acknowledgement, the idle timeout.
    Link,
    /// A request's deadline.
    Request,
}
