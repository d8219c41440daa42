//! What goes into a [`Node`](crate::Node), and what comes out of it.

use super::{
    app::api::{RequestError, RequestId, RequestToken, StreamError, StreamId},
    wills::Wills,
};
use bytes::Bytes;
use ifrit_core::{
    action::{Notification, WaitReason},
    event::Command,
    id::MemberId,
    time::Mono,
};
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
    /// The view, for [`PersistedState::records`](ifrit_core::config::PersistedState::records).
    Records(Vec<u8>),
    /// The member's renewed certificate, DER.
    Certificate(Vec<u8>),
    /// What the others are told if this process ends without a goodbye (R25).
    Wills(Wills),
    /// The [bundle](ifrit_core::certificate::Root::bundle) of the root that succeeded the network's. Save it before any certificate of
    /// that root.
    Root(Vec<u8>),
}

/// An event for the application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeEvent {
    /// The view changed, or something is wrong.
    Member(Notification),
    /// The end of a request of this member; exactly one per request.
    Reply {
        /// Which request.
        id: RequestId,
        /// The member that was asked; `None` if nobody was found at the request's address.
        from: Option<MemberId>,
        /// The reply's body.
        result: Result<Bytes, RequestError>,
    },
    /// A live member sends a request; answer with [`Node::respond`](crate::Node::respond).
    Request {
        /// Names the request.
        token: RequestToken,
        /// The requester: the identity that its link proved.
        from: MemberId,
        /// The body.
        body: Bytes,
    },
    /// The outcome of [`Node::open_stream`](crate::Node::open_stream); exactly one per call.
    StreamOpen {
        /// Which stream.
        id: StreamId,
        /// After an error the stream no longer exists.
        result: Result<(), StreamError>,
    },
    /// A live member has opened a stream: read it, write to it, or give it up.
    StreamOpened {
        /// Names the stream.
        id: StreamId,
        /// Who opened it: the identity that its link proved.
        from: MemberId,
    },
    /// [`Node::read_stream`](crate::Node::read_stream) may return bytes again, after it was
    /// [`Blocked`](crate::StreamRead::Blocked).
    StreamReadable {
        /// Which stream.
        id: StreamId,
    },
    /// [`Node::write_stream`](crate::Node::write_stream) may take bytes again, after it took fewer than given.
    StreamWritable {
        /// Which stream.
        id: StreamId,
    },
    /// After [`Node::finish_stream`](crate::Node::finish_stream): the peer's transport has every byte, or will never have them.
    StreamDelivered {
        /// Which stream.
        id: StreamId,
        /// An error if the peer reads no more.
        result: Result<(), StreamError>,
    },
    /// Gossip of a neighbour's application. [`Node::respond`](crate::Node::respond) can answer it.
    Gossip {
        /// Names it.
        token: RequestToken,
        /// The neighbour: the identity that its link proved.
        from: MemberId,
        /// The content.
        content: Bytes,
    },
    /// A neighbour's answer to this member's gossip.
    GossipReply {
        /// The neighbour.
        from: MemberId,
        /// The answer.
        body: Bytes,
    },
    /// The next broadcast of a member: each once, and those of one run in order.
    Broadcast {
        /// Who sent it; the signature is valid.
        author: MemberId,
        /// The author's run: a later one has a higher number.
        run: u64,
        /// The number of the broadcast in that run, from 0.
        sequence: u64,
        /// The message.
        body: Bytes,
    },
    /// Broadcasts of a member that nobody has any more. Those after them follow.
    BroadcastMissed {
        /// Who sent them.
        author: MemberId,
        /// In which run.
        run: u64,
        /// The first that is missing.
        from: u64,
        /// The first that is not.
        to: u64,
    },
    /// A member has signed two broadcasts with one number, so members may have received different ones. Every member that
    /// sees both reports it, once per run.
    BroadcastTwice {
        /// Who signed them.
        author: MemberId,
        /// In which run.
        run: u64,
        /// The one received here, as it was signed: see [`ifrit_core::broadcast`].
        one: Bytes,
        /// The other one.
        other: Bytes,
    },
    /// A stream has ended in both directions, and what was left of it is lost.
    StreamEnded {
        /// Which stream; it no longer exists.
        id: StreamId,
        /// [`StreamError::Lost`] or [`StreamError::Stopped`].
        why: StreamError,
    },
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
    /// Put something on disk, then confirm it with [`Input::Persisted`].
    Persist {
        /// The number to confirm.
        seq: u64,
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
