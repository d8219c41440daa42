//! The events in a world's queue.

use super::{disk::DiskWrite, interceptor::Effect};
use core::{net::SocketAddr, time::Duration};
use ifrit_core::{Lane, MemberId, Mono};
use std::rc::Rc;

/// An event for one process. A large world queues millions of events, so rare, large payloads are
/// boxed.
#[derive(Debug)]
pub(super) struct SimEvent {
    /// Index of the member.
    pub(super) node: usize,
    /// The generation of the process that the event targets, or `None` for any generation.
    pub(super) life: Option<u32>,
    pub(super) kind: EventKind,
}

#[derive(Debug)]
pub(super) enum EventKind {
    Start,
    /// The process exits gracefully.
    Stop,
    /// The machine resumes after a pause.
    Resume,
    /// A processor becomes free for a queued event.
    CpuFree,
    /// A wake-up requested by the state machine is due.
    Wake,
    /// A wake-up requested by the process's adversary is due.
    AdversaryWake,
    /// The adversary applies an effect to its own process.
    Effect(Effect),
    Link(LinkEvent),
    /// A UDP packet arrives at a port of the member's machine.
    Udp {
        from: SocketAddr,
        port: u16,
        ecn: Option<u8>,
        bytes: Rc<[u8]>,
    },
    /// A disk write has completed.
    Persisted {
        seq: u64,
        write: Option<Box<DiskWrite>>,
    },
}

/// An event on one of a member's links.
#[derive(Debug)]
pub(super) enum LinkEvent {
    Packet {
        link: Link,
        packet: Packet,
    },
    /// A frame that lost packets is retransmitted for the `attempt`th time.
    Retransmit {
        link: Link,
        lane: Lane,
        sequence: u32,
        attempt: u32,
    },
    /// A refused frame is redelivered.
    Redeliver {
        link: Link,
        lane: Lane,
    },
    /// QUIC sends probes because a ping has not been acknowledged.
    Probe {
        link: Link,
        ping: Mono,
        attempt: u32,
    },
    /// Bytes queued on a lane have been written.
    Written {
        link: Link,
        lane: Lane,
    },
    /// Checks whether any link has been idle for too long.
    IdleCheck,
    /// The dialer sends the next flight of a handshake.
    Dial(Box<Dial>),
    /// The last flight reaches the acceptor.
    Accept {
        from: usize,
        dial: Box<Dial>,
    },
    /// The link comes up at the dialer.
    Connected {
        link: Link,
        dial: Box<Dial>,
    },
    DialFailed(Box<Dial>),
}

/// Identifies a link from the perspective of one end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Link {
    /// The member at the other end.
    pub(super) peer: usize,
    /// Distinguishes successive links between the same pair of members.
    pub(super) generation: u32,
}

/// A simulated packet. `sent` and `acks` are in world time.
#[derive(Clone, Debug)]
pub(super) struct Packet {
    pub(super) sent: Mono,
    /// Acknowledges everything that the peer sent up to this time.
    pub(super) acks: Mono,
    pub(super) payload: Payload,
}

#[derive(Clone, Debug)]
pub(super) enum Payload {
    Datagram(Rc<[u8]>),
    /// A whole frame, modelled as being carried by its last packet.
    Frame {
        lane: Lane,
        sequence: u32,
        bytes: Rc<[u8]>,
    },
    /// A pure acknowledgement, with its ack delay.
    Ack {
        ack_delay: Duration,
    },
    /// Closes the link, or signals that the link is unknown to the sender (a stateless reset).
    Close,
}

/// Dialer-side handshake state.
#[derive(Clone, Copy, Debug)]
pub(super) struct Dial {
    /// The member listening at the dialled address, if any.
    pub(super) target: Option<usize>,
    /// The expected peer and the dialled address, or `None` when dialling a seed.
    pub(super) expect: Option<(MemberId, SocketAddr)>,
    /// Whether `target` is the expected peer.
    pub(super) is_expected: bool,
    /// Index of the seed being dialled, if any.
    pub(super) seed: Option<u16>,
    pub(super) started: Mono,
    /// Number of dial probes sent.
    pub(super) probes: u32,
    /// Number of handshake flights delivered, out of three.
    pub(super) flights: u8,
    pub(super) attempt: u32,
    /// Base RNG counter for this dial's loss and latency decisions.
    pub(super) count: u64,
}

impl EventKind {
    /// Returns `true` if the event occupies the socket buffer. Frames on simulated links have their
    /// own queues.
    pub(super) fn is_packet(&self) -> bool {
        matches!(self, Self::Udp { .. })
            || (matches!(self, Self::Link(LinkEvent::Packet { .. })) && self.frame().is_none())
    }

    /// Returns the lane and sender if the event delivers a frame.
    pub(super) fn frame(&self) -> Option<(Lane, usize)> {
        match self {
            Self::Link(
                LinkEvent::Packet {
                    link,
                    packet: Packet { payload: Payload::Frame { lane, .. }, .. },
                }
                | LinkEvent::Redeliver { link, lane },
            ) => Some((*lane, link.peer)),
            _ => None,
        }
    }
}
