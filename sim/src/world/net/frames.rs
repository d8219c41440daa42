//! Reliable frame delivery, ordered within each lane.

use super::{
    FRAME_OVERHEAD, Net, PACKET_CAPACITY, PACKET_OVERHEAD,
    link::{LaneEnd, LinkEnd, LostFrame},
    other_end, schedule_link_event,
};
use crate::world::{
    cpu,
    event::{Link, LinkEvent, Payload},
    schedule::Schedule,
};
use core::time::Duration;
use ifrit_core::{Lane, Mono, internals::LANE_QUEUE_MAX};
use std::rc::Rc;

/// Delay before a refused frame is redelivered.
const REDELIVERY: Duration = Duration::from_millis(5);
/// Maximum number of times that the retransmission timeout doubles. The link times out before
/// further doublings would matter.
const DOUBLINGS: u32 = 9;
/// Number of losses after which a frame waits for the next acknowledgement.
const OUTAGE_ATTEMPTS: u32 = 3;

impl Net {
    /// Returns `true` if the send queue to `peer` has capacity on `lane`. The core also checks this
    /// itself.
    pub(in crate::world) fn has_capacity(&self, node: usize, peer: usize, lane: Lane) -> bool {
        self.endpoints[node].links.get(peer).is_some_and(|end| end.in_flight(lane) < LANE_QUEUE_MAX)
    }

    /// Sends a frame. Does nothing if there is no link.
    pub(in crate::world) fn send_frame(
        &mut self,
        schedule: &mut Schedule,
        node: usize,
        peer: usize,
        lane: Lane,
        bytes: &[u8],
    ) {
        let Some(link) = self.link_to(node, peer) else { return };
        let packets = self.pack(schedule, node, link, bytes.len() as u64 + FRAME_OVERHEAD);

        let Some(end) = self.end(node, link) else { return };
        let lane_end = end.lane(lane);
        let sequence = lane_end.next_out;
        lane_end.next_out += 1;
        lane_end.in_flight += bytes.len() as u32;

        let frame = LostFrame { sent: schedule.now(), bytes: bytes.into(), packets, attempt: 0 };
        self.transmit_frame(schedule, node, link, lane, sequence, frame);
    }

    /// Accounts for the bytes of a frame, and returns the number of packets that it needs.
    fn pack(&mut self, schedule: &mut Schedule, node: usize, link: Link, bytes: u64) -> u32 {
        let now = schedule.now();
        let Some(end) = self.end(node, link) else { return 1 };

        let (last_sent, space_left) = end.burst;
        let spare = if last_sent == now { space_left } else { 0 };
        let packets = bytes.saturating_sub(spare).div_ceil(PACKET_CAPACITY);
        end.burst = (now, spare + packets * PACKET_CAPACITY - bytes);

        self.endpoints[node].sent += bytes + packets * PACKET_OVERHEAD;
        schedule.charge(packets * cpu::PACKET_OUT);
        u32::try_from(packets).unwrap_or(u32::MAX).max(1)
    }

    /// Sends the packets of a frame that have not yet arrived.
    fn transmit_frame(
        &mut self,
        schedule: &mut Schedule,
        node: usize,
        link: Link,
        lane: Lane,
        sequence: u32,
        frame: LostFrame,
    ) {
        let LostFrame { bytes, packets, attempt, .. } = frame;
        if self.end(node, link).is_none() {
            return;
        }

        // `pack` has already counted the bytes of the first transmission.
        if attempt > 0 {
            self.endpoints[node].sent += retransmission_size(bytes.len() as u64, packets, attempt);
        }

        // The last packet delivers the frame, but only once all other packets have arrived.
        let now = schedule.now();
        let lost = (1..packets).filter(|_| self.loses_full_packet(node, link, now)).count() as u32;
        let payload = Payload::Frame { lane, sequence, bytes: Rc::clone(&bytes) };
        if lost == 0 && self.transmit(schedule, node, link, payload) {
            return;
        }

        let Some(end) = self.end(node, link) else { return };
        // If another frame on this link is being lost repeatedly, this frame also waits for an
        // acknowledgement.
        let is_outage = attempt == 0 && end.lost.iter().any(|(.., other)| other.attempt > 1);
        let attempt = if is_outage { OUTAGE_ATTEMPTS + 1 } else { attempt + 1 };
        let frame = LostFrame { sent: now, bytes, packets: lost.max(1), attempt };
        end.lost.insert(lane, sequence, frame);

        let at = now + self.conditions.probe_timeout() * (1 << (attempt - 1).min(DOUBLINGS));
        let event = LinkEvent::Retransmit { link, lane, sequence, attempt };
        schedule_link_event(schedule, node, at, event);
    }

    fn loses_full_packet(&mut self, node: usize, link: Link, now: Mono) -> bool {
        let Some(count) = self.end(node, link).map(LinkEnd::next_count) else { return true };
        let queued = self.queue(node, Some(link.peer), PACKET_CAPACITY + PACKET_OVERHEAD, now);
        queued.is_none() || self.conditions.loses(node, link.peer, count)
    }

    /// Retransmits a lost frame, unless this attempt has already been made.
    pub(in crate::world) fn retransmit(
        &mut self,
        schedule: &mut Schedule,
        node: usize,
        link: Link,
        lane: Lane,
        sequence: u32,
        attempt: u32,
    ) {
        let Some(end) = self.end(node, link) else { return };
        if end.lost.get(lane, sequence).is_some_and(|lost| lost.attempt == attempt)
            && let Some(frame) = end.lost.remove(lane, sequence)
        {
            self.transmit_frame(schedule, node, link, lane, sequence, frame);
        }
    }

    /// Handles an acknowledgement of data sent at `acks` by immediately retransmitting earlier
    /// frames lost in an outage.
    pub(in crate::world) fn end_outage(
        &mut self,
        schedule: &mut Schedule,
        node: usize,
        link: Link,
        acks: Mono,
    ) {
        let Some(end) = self.end(node, link) else { return };
        let due: Vec<_> = end
            .lost
            .iter()
            .filter(|(.., lost)| lost.attempt > OUTAGE_ATTEMPTS && lost.sent < acks)
            .map(|(lane, sequence, lost)| (lane, sequence, lost.attempt))
            .collect();

        for (lane, sequence, attempt) in due {
            self.retransmit(schedule, node, link, lane, sequence, attempt);
        }
    }

    /// Handles an incoming frame. Returns it if it is the next in its lane, and otherwise buffers
    /// it for [`Self::next_frame`]. The sender is notified of the read after `read_delay`.
    pub(in crate::world) fn receive_frame(
        &mut self,
        schedule: &mut Schedule,
        node: usize,
        link: Link,
        (lane, sequence, bytes): (Lane, u32, Rc<[u8]>),
        read_delay: Duration,
    ) -> Option<Rc<[u8]>> {
        self.schedule_written(schedule, node, link, lane, bytes.len(), read_delay);

        let end = self.end(node, link)?;
        let LaneEnd { next_in, is_blocked, .. } = *end.lane(lane);
        if sequence == next_in && !is_blocked {
            return Some(bytes);
        }
        if sequence >= next_in {
            end.early.insert(lane, sequence, bytes);
        }
        None
    }

    /// Returns the next frame of a lane if it has arrived and the lane is not blocked. Must be
    /// followed by a call to [`Self::frame_handled`].
    pub(in crate::world) fn next_frame(
        &mut self,
        node: usize,
        link: Link,
        lane: Lane,
    ) -> Option<Rc<[u8]>> {
        let end = self.end(node, link)?;
        let LaneEnd { next_in, is_blocked, .. } = *end.lane(lane);
        if is_blocked { None } else { end.early.remove(lane, next_in) }
    }

    /// Records that the state machine accepted or `refused` a frame. A refusal blocks the lane
    /// temporarily.
    pub(in crate::world) fn frame_handled(
        &mut self,
        schedule: &mut Schedule,
        node: usize,
        link: Link,
        lane: Lane,
        refused: Option<Rc<[u8]>>,
    ) {
        let Some(end) = self.end(node, link) else { return };
        let next_in = end.lane(lane).next_in;
        let Some(bytes) = refused else {
            end.lane(lane).next_in += 1;
            return;
        };

        end.early.insert(lane, next_in, bytes);
        end.lane(lane).is_blocked = true;
        let at = schedule.now() + REDELIVERY;
        schedule_link_event(schedule, node, at, LinkEvent::Redeliver { link, lane });
    }

    pub(in crate::world) fn unblock(&mut self, node: usize, link: Link, lane: Lane) {
        if let Some(end) = self.end(node, link) {
            end.lane(lane).is_blocked = false;
        }
    }

    /// Schedules the event that notifies the sender of a read frame. Several frames can share one
    /// event.
    fn schedule_written(
        &mut self,
        schedule: &mut Schedule,
        node: usize,
        link: Link,
        lane: Lane,
        bytes: usize,
        read_delay: Duration,
    ) {
        let back = other_end(node, link);
        let at = schedule.now() + self.conditions.latency.mean() + read_delay;
        let Some(sender) = self.end(link.peer, back) else { return };

        let lane_end = sender.lane(lane);
        lane_end.in_flight = lane_end.in_flight.saturating_sub(bytes as u32);
        let is_first = lane_end.written == 0;
        lane_end.written += bytes as u32;

        if is_first {
            schedule_link_event(schedule, link.peer, at, LinkEvent::Written { link: back, lane });
        }
    }

    /// Returns and resets the number of bytes that the peer has read since the last call.
    pub(in crate::world) fn take_written(
        &mut self,
        node: usize,
        link: Link,
        lane: Lane,
    ) -> Option<u32> {
        let lane_end = self.end(node, link)?.lane(lane);
        Some(core::mem::take(&mut lane_end.written))
    }
}

/// Returns the wire size of a retransmission of a frame of `len` bytes with `missing` lost packets.
fn retransmission_size(len: u64, missing: u32, attempt: u32) -> u64 {
    // While nothing is acknowledged, QUIC sends two packets at a time (RFC 9002, 6.2.4).
    let packets = u64::from(if attempt > OUTAGE_ATTEMPTS { missing.min(2) } else { missing });
    let payload = len * packets / len.div_ceil(PACKET_CAPACITY).max(1);
    packets * (PACKET_OVERHEAD + FRAME_OVERHEAD) + payload
}
