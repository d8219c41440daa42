//! The transport's output: packets for the socket, and events for the node.

use super::event::{LinkEvent, Packet};
use crate::limits::PACKETS_WAITING_MAX;
use ifrit_core::MemberId;
use quinn_proto::Transmit;
use std::{
    collections::VecDeque,
    net::{IpAddr, SocketAddr},
};

/// Packets that are ready to be sent.
#[derive(Default)]
pub(super) struct PacketQueue {
    packets: VecDeque<Packet>,
    count: u64,
    bytes: u64,
}

impl PacketQueue {
    /// Queues the packet that quinn wrote to `buf`, and clears `buf`.
    pub(super) fn push(&mut self, transmit: &Transmit, buf: &mut Vec<u8>, is_reply: bool) {
        // Quinn reserves capacity for a whole batch. For a small packet, a copy is cheaper than a
        // new buffer.
        let bytes = if transmit.size < buf.capacity() / 2 {
            buf[..transmit.size].to_vec()
        } else {
            std::mem::take(buf)
        };
        buf.clear();

        self.enqueue(Packet {
            to: transmit.destination,
            local: transmit.src_ip,
            ecn: transmit.ecn.map(|ecn| ecn as u8),
            segment: transmit.segment_size,
            bytes,
            is_reply,
        });
    }

    /// Queues a response to a packet that belongs to no connection, unless the queue is full.
    pub(super) fn push_response(&mut self, transmit: &Transmit, buf: &mut Vec<u8>) {
        if !self.is_full() {
            buf.truncate(transmit.size);
            self.push(transmit, buf, true);
        }
    }

    /// Queues an unsolicited packet that belongs to no connection.
    pub(super) fn push_probe(&mut self, to: SocketAddr, bytes: Vec<u8>) {
        self.enqueue(Packet { to, local: None, ecn: None, segment: None, bytes, is_reply: false });
    }

    /// Queues the reply to a probe that arrived at `local`.
    pub(super) fn push_answer(&mut self, to: SocketAddr, local: Option<IpAddr>, bytes: Vec<u8>) {
        self.enqueue(Packet { to, local, ecn: None, segment: None, bytes, is_reply: true });
    }

    fn enqueue(&mut self, packet: Packet) {
        let len = packet.bytes.len();
        tracing::trace!(to = %packet.to, len, "sending packet");

        self.count += packet.segment.map_or(1, |segment| len.div_ceil(segment)) as u64;
        self.bytes += len as u64;
        self.packets.push_back(packet);
    }

    pub(super) fn pop(&mut self) -> Option<Packet> {
        self.packets.pop_front()
    }

    pub(super) fn len(&self) -> usize {
        self.packets.len()
    }

    pub(super) fn is_full(&self) -> bool {
        self.packets.len() >= PACKETS_WAITING_MAX
    }

    /// Returns the number of packets and of payload bytes queued so far.
    pub(super) fn totals(&self) -> (u64, u64) {
        (self.count, self.bytes)
    }
}

/// Events that the node has not handled yet.
#[derive(Default)]
pub(crate) struct EventQueue {
    events: VecDeque<LinkEvent>,
    /// Number of queued [`LinkEvent::Datagram`]s.
    pings: usize,
}

impl EventQueue {
    pub(super) fn push(&mut self, event: LinkEvent) {
        self.pings += usize::from(matches!(event, LinkEvent::Datagram { .. }));
        self.events.push_back(event);
    }

    /// Puts an event at the front of the queue.
    pub(crate) fn push_front(&mut self, event: LinkEvent) {
        self.pings += usize::from(matches!(event, LinkEvent::Datagram { .. }));
        self.events.push_front(event);
    }

    pub(super) fn pop(&mut self) -> Option<LinkEvent> {
        let event = self.events.pop_front()?;
        self.pings -= usize::from(matches!(event, LinkEvent::Datagram { .. }));
        Some(event)
    }

    /// Returns `true` if a [`LinkEvent::Up`] for `peer` is queued.
    pub(crate) fn has_up(&self, peer: &MemberId) -> bool {
        self.events
            .iter()
            .any(|event| matches!(event, LinkEvent::Up { member, .. } if member == peer))
    }

    pub(super) fn pings(&self) -> usize {
        self.pings
    }
}
