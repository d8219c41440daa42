//! The frames of the core. All links take turns.

use super::{
    CloseReason, Frame, LinkKey, Links,
    lane::FramingError,
    link::{Link, Stage},
};
use crate::limits::LANES_WIDE_MAX;
use ifrit_core::{event::Lane, id::MemberId, limits::LANE_QUEUE_MAX, time::Now};
use std::{collections::VecDeque, time::Instant};

/// Lanes that may have a frame, and lanes that wait because the core is busy.
#[derive(Default)]
pub(super) struct FrameQueues {
    /// Links that may have a frame to read, for each lane. Each is listed once.
    readable: [VecDeque<LinkKey>; 3],
    /// Lanes with an extra window.
    wide: usize,
    /// Lanes whose last frame the core refused.
    stalled: Vec<(LinkKey, Lane)>,
}

#[cfg(test)]
impl FrameQueues {
    pub(super) fn wide(&self) -> usize {
        self.wide
    }
}

impl Links {
    /// Queues a frame. Returns false if there is no link; a `Down` reports that.
    pub(crate) fn send_frame(&mut self, now: Now, to: MemberId, lane: Lane, bytes: &[u8]) -> bool {
        let at = self.tick(now);
        let Some(slot) = self.up(&to) else { return false };
        let pushed = self.with(slot, |link| link.lanes_out[lane as usize].push(bytes));
        match pushed {
            Some(Ok(())) => self.counters.frames_out += 1,
            // The core has ignored how full this queue is. Closing the link is better than losing a frame of
            // the lane.
            Some(Err(_)) => self.lose(slot, at, CloseReason::Crowded),
            None => {}
        }
        self.connections.mark_busy(slot);
        true
    }

    /// Whether the core may send on this lane. It stops at [`LANE_QUEUE_MAX`].
    pub(crate) fn has_room(&self, to: &MemberId, lane: Lane) -> bool {
        let link = self.up(to).and_then(|slot| self.connections.get(slot));
        link.is_some_and(|link| link.lanes_out[lane as usize].bytes() < LANE_QUEUE_MAX)
    }

    /// The next complete frame of a lane. All links take turns.
    pub(crate) fn next_frame(&mut self, now: Now, lane: Lane) -> Option<Frame> {
        let at = self.tick(now);
        while let Some(key) = self.frames.readable[lane as usize].pop_front() {
            if let Some(frame) = self.read_lane(key, lane, at) {
                return Some(frame);
            }
        }
        None
    }

    /// Takes back a frame that the core refused. Its lane is not read until [`Links::retry_frames`].
    pub(crate) fn keep_frame(&mut self, frame: Frame) {
        self.counters.frames_deferred += 1;
        self.counters.frames_in -= 1;
        let Some(link) = self.connections.by_key(frame.link) else { return };
        let Some(lane) = &mut link.lanes_in[frame.lane as usize] else { return };
        lane.kept = Some(frame.bytes);
        self.widen_lane(frame.link, frame.lane, true);
        // The lane still counts as queued, so that nothing else queues it.
        let line = &mut self.frames.readable[frame.lane as usize];
        if line.back() == Some(&frame.link) {
            line.pop_back();
        }
        self.frames.stalled.push((frame.link, frame.lane));
    }

    /// Gives a lane that the core does not read an extra window, or removes it. So the lane's unread data
    /// does not block the other lanes.
    pub(super) fn widen_lane(&mut self, key: LinkKey, lane: Lane, wide: bool) {
        let room = self.frames.wide < LANES_WIDE_MAX;
        let Some(link) = self.connections.by_key(key) else { return };
        let Some(entry) = &mut link.lanes_in[lane as usize] else { return };
        if entry.wide == wide || (wide && !room) {
            return;
        }
        entry.wide = wide;
        if wide {
            self.frames.wide += 1;
        } else {
            self.frames.wide -= 1;
        }
        self.with(key.slot, Link::apply_receive_window);
        self.connections.mark_sender(key.slot);
    }

    /// Offers the refused frames again.
    pub(crate) fn retry_frames(&mut self) {
        for (key, lane) in std::mem::take(&mut self.frames.stalled) {
            if self.connections.by_key(key).is_some() {
                self.frames.readable[lane as usize].push_back(key);
            }
        }
    }

    /// Whether any refused frame is waiting.
    pub(crate) fn has_kept_frames(&self) -> bool {
        !self.frames.stalled.is_empty()
    }

    /// Whether a lane may have something to read.
    pub(crate) fn has_readable(&self, lane: Lane) -> bool {
        !self.frames.readable[lane as usize].is_empty()
    }

    /// Queues a lane that may have a frame.
    pub(super) fn queue_lane(&mut self, slot: usize, lane: Lane) {
        let Some(key) = self.connections.key(slot) else { return };
        let Some(link) = self.connections.by_key(key) else { return };
        if let Some(entry) = &mut link.lanes_in[lane as usize]
            && !std::mem::replace(&mut entry.queued, true)
        {
            self.frames.readable[lane as usize].push_back(key);
        }
    }

    /// The next frame of a link's lane. The link then moves to the end of the queue.
    fn read_lane(&mut self, key: LinkKey, lane: Lane, at: Instant) -> Option<Frame> {
        let link = self.connections.by_key(key)?;
        let (stage, from) = (link.stage, link.member?);
        let read = self.with(key.slot, |link| link.next_frame(lane))?;
        // Reading may open the peer's window, and a packet has to announce that.
        self.connections.mark_sender(key.slot);
        match read {
            Ok(Some(bytes)) => {
                self.counters.frames_in += 1;
                self.frames.readable[lane as usize].push_back(key);
                return Some(Frame { from, lane, bytes, link: key });
            }
            _ if stage == Stage::Lost => self.exhausted(key, lane),
            Ok(None) => {
                let link = self.connections.by_key(key)?;
                link.lanes_in[lane as usize].iter_mut().for_each(|lane| lane.queued = false);
                self.widen_lane(key, lane, false);
            }
            Err(FramingError) => self.malformed(key.slot, at),
        }
        None
    }

    /// A lane of a lost link has been read completely.
    fn exhausted(&mut self, key: LinkKey, lane: Lane) {
        self.widen_lane(key, lane, false);
        let Some(link) = self.connections.by_key(key) else { return };
        link.lanes_in[lane as usize] = None;
        if link.lanes_in.iter().all(Option::is_none) {
            self.ended(key.slot);
        }
    }
}
