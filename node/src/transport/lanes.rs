//! Schedules reads of the core's frames. Links are served round-robin within each lane.

use super::{
    connections::Connections,
    event::{Frame, LinkKey},
    lane::FramingError,
    link::{Link, Stage},
};
use crate::limits::LANE_EXTRA_WINDOWS_MAX;
use ifrit_core::Lane;
use std::collections::VecDeque;

/// The result of reading a lane from one link.
pub(super) enum LaneRead {
    Frame(Frame),
    Blocked,
    /// The link in this slot has sent invalid framing.
    Malformed(usize),
    /// The lost link in this slot has no more frames on any lane.
    Drained(usize),
}

#[derive(Default)]
pub(crate) struct Lanes {
    /// For each lane, the links that may have a frame to read. Each is listed once.
    readable: [VecDeque<LinkKey>; Lane::ALL.len()],
    /// Number of lanes with an extra receive window.
    wide: usize,
    /// Lanes whose last frame the core rejected.
    paused: Vec<(LinkKey, Lane)>,
}

impl Lanes {
    /// Returns `true` if any lane may have a frame to read.
    pub(crate) fn has_readable(&self) -> bool {
        self.readable.iter().any(|links| !links.is_empty())
    }

    /// Returns `true` if a frame that the core rejected is awaiting redelivery.
    pub(crate) fn has_deferred(&self) -> bool {
        !self.paused.is_empty()
    }

    /// Queues an incoming lane for reading, if the peer has opened it.
    pub(super) fn mark_readable(&mut self, slot: usize, lane: Lane, connections: &mut Connections) {
        if let Some(key) = connections.key(slot)
            && let Some(entry) = connections.get_mut(slot).and_then(|link| link.lane_in(lane))
            && !entry.queued
        {
            entry.queued = true;
            self.readable[lane as usize].push_back(key);
        }
    }

    /// Reads `lane` from the next queued link, and moves that link to the back of the queue.
    /// Returns `None` if no link is queued.
    pub(super) fn read(&mut self, lane: Lane, connections: &mut Connections) -> Option<LaneRead> {
        let key = self.readable[lane as usize].pop_front()?;
        Some(self.read_link(key, lane, connections).unwrap_or(LaneRead::Blocked))
    }

    /// Reads `lane` from one link. Returns `None` if there is nothing to report.
    fn read_link(
        &mut self,
        key: LinkKey,
        lane: Lane,
        connections: &mut Connections,
    ) -> Option<LaneRead> {
        let link = connections.by_key(key)?;
        let stage = link.stage();
        let from = link.member()?;

        let read = connections.with(key.slot, |link| link.next_frame(lane))?;
        // Reading may open the receive window, which must be announced to the peer.
        connections.mark_sender(key.slot);

        match read {
            Ok(Some(bytes)) => {
                self.readable[lane as usize].push_back(key);
                let is_retired = stage == Stage::Retired;
                Some(LaneRead::Frame(Frame { from, lane, bytes, is_retired, link: key }))
            }
            // No more data can arrive, so the lane has ended.
            _ if stage == Stage::Lost => {
                self.set_wide(key, lane, false, connections);
                let link = connections.by_key(key)?;
                link.close_incoming_lane(lane);
                (!link.has_incoming_lanes()).then_some(LaneRead::Drained(key.slot))
            }
            Ok(None) => {
                let entry = connections.by_key(key)?.lane_in(lane)?;
                entry.queued = false;
                self.set_wide(key, lane, false, connections);
                None
            }
            Err(FramingError) => Some(LaneRead::Malformed(key.slot)),
        }
    }

    /// Puts back the frame that was read last, and pauses its lane until [`Lanes::resume`].
    pub(super) fn defer(&mut self, frame: Frame, connections: &mut Connections) {
        let Some(entry) = connections.by_key(frame.link).and_then(|link| link.lane_in(frame.lane))
        else {
            return;
        };
        entry.deferred = Some(frame.bytes);
        self.set_wide(frame.link, frame.lane, true, connections);

        // The lane remains flagged as queued, so that it is not queued again while paused.
        let queue = &mut self.readable[frame.lane as usize];
        if queue.back() == Some(&frame.link) {
            queue.pop_back();
        }
        self.paused.push((frame.link, frame.lane));
    }

    pub(super) fn resume(&mut self, connections: &mut Connections) {
        for (key, lane) in std::mem::take(&mut self.paused) {
            if connections.by_key(key).is_some() {
                self.readable[lane as usize].push_back(key);
            }
        }
    }

    /// Releases the extra windows of a link that has ended.
    pub(super) fn release(&mut self, key: LinkKey, connections: &mut Connections) {
        for lane in Lane::ALL {
            self.set_wide(key, lane, false, connections);
        }
    }

    /// Adds or removes the extra window that keeps the unread data of a paused lane from blocking
    /// the other lanes.
    fn set_wide(&mut self, key: LinkKey, lane: Lane, wide: bool, connections: &mut Connections) {
        let Some(entry) = connections.by_key(key).and_then(|link| link.lane_in(lane)) else {
            return;
        };
        if entry.wide == wide || (wide && self.wide >= LANE_EXTRA_WINDOWS_MAX) {
            return;
        }

        entry.wide = wide;
        self.wide = if wide { self.wide + 1 } else { self.wide - 1 };
        connections.with(key.slot, Link::apply_receive_window);
        connections.mark_sender(key.slot);
    }

    #[cfg(test)]
    pub(super) fn wide(&self) -> usize {
        self.wide
    }
}
