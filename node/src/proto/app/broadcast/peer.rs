//! One neighbour: what to send to it, and what was requested from it.

use super::frame::{TIPS_MAX, Tip};
use crate::limits::*;
use ifrit_core::{Mono, internals::TokenBucket, records::RunId};
use std::{
    collections::{BTreeSet, VecDeque},
    time::Duration,
};

/// Something that a neighbour has requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Upload {
    Body(RunId, u64),
    /// The requested broadcasts are not available; send the range that is.
    Range(RunId),
}

/// A queue that lists each run once.
#[derive(Debug, Default)]
struct Runs {
    order: VecDeque<RunId>,
    listed: BTreeSet<RunId>,
}

impl Runs {
    fn push(&mut self, of: RunId) {
        if self.listed.insert(of) {
            self.order.push_back(of);
        }
    }

    fn remove(&mut self, of: RunId) {
        if self.listed.remove(&of) {
            self.order.retain(|listed| *listed != of);
        }
    }

    fn pop(&mut self) -> Option<RunId> {
        let of = self.order.pop_front()?;
        self.listed.remove(&of);
        Some(of)
    }

    fn is_empty(&self) -> bool {
        self.order.is_empty()
    }
}

#[derive(Debug)]
pub(super) struct PeerState {
    /// Runs to announce.
    untold: Runs,
    /// Runs to name in the packet of the next ping.
    unnamed: Runs,
    /// Whether that packet is about to leave.
    is_pinged: bool,
    /// Broadcasts that it has named, and that are unknown here.
    pub(super) unknown: Vec<Tip>,
    /// What it has requested, in that order.
    pub(super) uploads: VecDeque<Upload>,
    pub(super) uploaded: TokenBucket,
    /// Requests to send to it.
    pub(super) pulls: VecDeque<(RunId, u64)>,
    /// Whether to request all its announcements again.
    pub(super) again: bool,
    /// Whether some of its announcements had no room.
    pub(super) overflowed: bool,
    /// Runs of which it has more than this member.
    pub(super) offers: usize,
    /// Open requests to it.
    pub(super) asked: usize,
    /// Requests that it did not answer in time, since its last answer.
    pub(super) faults: u32,
    /// The time of its last answer.
    pub(super) gave: Mono,
    /// Requests that only check whether an author has signed two bodies.
    pub(super) doubts: u32,
    /// Until when it is ignored, and for how long the next time.
    pub(super) deaf_until: Option<Mono>,
    deaf_next: Duration,
    /// Before this time it does not get all announcements again.
    pub(super) retell_at: Mono,
    pub(super) retell: bool,
}

impl PeerState {
    pub(super) fn new() -> Self {
        Self {
            untold: Runs::default(),
            unnamed: Runs::default(),
            is_pinged: false,
            unknown: Vec::new(),
            uploads: VecDeque::new(),
            uploaded: TokenBucket::default(),
            pulls: VecDeque::new(),
            again: false,
            overflowed: false,
            offers: 0,
            asked: 0,
            faults: 0,
            gave: Mono::default(),
            doubts: 0,
            deaf_until: None,
            deaf_next: BROADCAST_DEAF,
            retell_at: Mono::default(),
            retell: false,
        }
    }

    /// Announces this run to it.
    pub(super) fn tell(&mut self, of: RunId) {
        self.untold.push(of);
    }

    /// Names the last broadcast of this run to it with the next ping.
    pub(super) fn name(&mut self, of: RunId) {
        self.unnamed.push(of);
    }

    /// It has everything of this run that this member has.
    pub(super) fn untell(&mut self, of: RunId) {
        self.untold.remove(of);
        self.unnamed.remove(of);
    }

    /// The next run to announce.
    pub(super) fn next_untold(&mut self) -> Option<RunId> {
        self.untold.pop()
    }

    /// A ping to it is about to leave. Returns whether runs are to be named in the same packet.
    pub(super) fn on_ping(&mut self) -> bool {
        self.is_pinged = !self.unnamed.is_empty();
        self.is_pinged
    }

    /// The runs to name now.
    pub(super) fn take_unnamed(&mut self) -> Vec<RunId> {
        let count = if std::mem::take(&mut self.is_pinged) { TIPS_MAX } else { 0 };
        std::iter::from_fn(|| self.unnamed.pop()).take(count).collect()
    }

    /// Whether there is an announcement or a broadcast to send.
    pub(super) fn wants_content(&self) -> bool {
        self.is_pinged || !self.untold.is_empty() || !self.uploads.is_empty()
    }

    /// Whether it can get one more request, with at most `limit` open ones. Not if it leaves its requests
    /// unread.
    pub(super) fn is_free(&self, limit: usize) -> bool {
        self.deaf_until.is_none() && self.asked.max(self.pulls.len()) < limit
    }

    /// Whether it is considered reliable.
    pub(super) fn is_trusted(&self) -> bool {
        self.deaf_until.is_none() && self.faults == 0
    }

    /// It has sent a valid broadcast.
    pub(super) fn gave(&mut self, now: Mono) {
        (self.gave, self.faults, self.deaf_next) = (now, 0, BROADCAST_DEAF);
    }

    /// It has sent invalid data. Returns until when it is ignored.
    pub(super) fn deafen(&mut self, now: Mono) -> Mono {
        let until = now + self.deaf_next;
        self.deaf_until = Some(until);
        self.deaf_next = (self.deaf_next * 2).min(BROADCAST_DEAF_MAX);
        self.pulls.clear();
        until
    }

    #[cfg(test)]
    pub(super) fn entries(&self) -> usize {
        let runs = self.untold.order.len() + self.unnamed.order.len();
        runs + self.unknown.len() + self.uploads.len() + self.pulls.len() + self.offers + self.asked
    }
}
