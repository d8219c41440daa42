//! Everything that can wait in the queue of a world.

use super::{disk::DiskWrite, interceptor::Effect};
use core::{net::SocketAddr, time::Duration};
use ifrit_core::{event::Lane, id::MemberId, time::Mono};
use std::rc::Rc;

/// Something that happens to one process. Millions of them wait in a large world, so rare and large parts are boxed.
#[derive(Debug)]
pub(super) struct SimEvent {
    /// The number of the member.
    pub(super) node: usize,
    /// The life of the process that the event is for; `None`: the one that runs then.
    pub(super) life: Option<u32>,
    pub(super) kind: EventKind,
}

#[derive(Debug)]
pub(super) enum EventKind {
    Start,
    /// The process ends in good order.
    Stop,
    /// The machine continues after a pause.
    Resume,
    /// A processor is free for an event that waits.
    CpuFree,
    /// The state machine has asked to be woken now.
    Wake,
    /// The adversary of the process has asked to be woken now.
    AdversaryWake,
    /// The adversary of the process does something to it.
    Effect(Effect),
    Link(LinkEvent),
    /// A UDP packet of a QUIC node arrives.
    Udp {
        from: SocketAddr,
        ecn: Option<u8>,
        bytes: Rc<[u8]>,
    },
    /// A datagram found no link.
    Unsent {
        token: u64,
    },
    /// The disk has written.
    Persisted {
        seq: u64,
        write: Option<Box<DiskWrite>>,
    },
}

/// What happens on the links of a member.
#[derive(Debug)]
pub(super) enum LinkEvent {
    Packet {
        link: Link,
        packet: Packet,
    },
    /// A frame of which packets were lost is sent again, for the `attempt`th time.
    Retransmit {
        link: Link,
        lane: Lane,
        sequence: u32,
        attempt: u32,
    },
    /// A refused frame is offered again.
    Redeliver {
        link: Link,
        lane: Lane,
    },
    /// QUIC sends probes, because a ping is not acknowledged.
    Probe {
        link: Link,
        ping: Mono,
        attempt: u32,
    },
    /// Bytes of a lane have left.
    Written {
        link: Link,
        lane: Lane,
    },
    /// Has a link been silent for too long?
    IdleCheck,
    /// The dialer sends the next flight of a handshake.
    Dial(Box<Dial>),
    /// The last flight reaches the acceptor.
    Accept {
        from: usize,
        dial: Box<Dial>,
    },
    /// The dialer sees the link up.
    Connected {
        link: Link,
        dial: Box<Dial>,
    },
    DialFailed(Box<Dial>),
}

/// A link as one end names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Link {
    /// The member at the other end.
    pub(super) peer: usize,
    /// Counts the links of this pair.
    pub(super) generation: u32,
}

/// `sent` and `acks` are in world time.
#[derive(Clone, Debug)]
pub(super) struct Packet {
    pub(super) sent: Mono,
    /// Everything that the peer sent until then is acknowledged.
    pub(super) acks: Mono,
    pub(super) payload: Payload,
}

#[derive(Clone, Debug)]
pub(super) enum Payload {
    Datagram(Rc<[u8]>),
    /// The last packet of a frame carries all of it.
    Frame {
        lane: Lane,
        sequence: u32,
        bytes: Rc<[u8]>,
    },
    /// Only acknowledges, and says for how long it was held back.
    Ack {
        held_back: Duration,
    },
    /// Closes the link, or says that it is unknown here (a stateless reset).
    Close,
}

/// A handshake, as the dialer sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Dial {
    /// The member that listens at the address, if any.
    pub(super) target: Option<usize>,
    /// The member that must answer; `None` for a seed.
    pub(super) expect: Option<MemberId>,
    /// Whether `target` is the member that must answer.
    pub(super) is_expected: bool,
    /// The number of the seed.
    pub(super) seed: Option<u16>,
    pub(super) started: Mono,
    /// Knocks sent.
    pub(super) knocks: u32,
    /// Flights that have arrived, of three.
    pub(super) flights: u8,
    pub(super) attempt: u32,
    /// The number of its first fault decision.
    pub(super) count: u64,
}

impl EventKind {
    /// Whether it comes out of the socket. Frames of simulated links wait in queues of their own.
    pub(super) fn is_packet(&self) -> bool {
        matches!(self, Self::Udp { .. })
            || matches!(self, Self::Link(LinkEvent::Packet { .. })) && self.frame().is_none()
    }

    /// The lane and the sender of a frame.
    pub(super) fn frame(&self) -> Option<(Lane, usize)> {
        match self {
            Self::Link(
                LinkEvent::Packet { link, packet: Packet { payload: Payload::Frame { lane, .. }, .. } }
                | LinkEvent::Redeliver { link, lane },
            ) => Some((*lane, link.peer)),
            _ => None,
        }
    }
}
