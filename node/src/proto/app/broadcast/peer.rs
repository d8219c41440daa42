//! Per-neighbour state: queued output and outstanding requests.

use super::frame::{TIPS_MAX, Tip};
use crate::limits::*;
use ifrit_core::{Mono, internals::TokenBucket, records::RunId};
use std::{
    collections::{BTreeSet, VecDeque},
    time::Duration,
};

/// A queued response to a neighbour's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Upload {
    Body(RunId, u64),
    /// An announcement of the available range, sent when the requested broadcasts are unavailable.
    Range(RunId),
}

/// A FIFO queue of runs without duplicates.
#[derive(Debug, Default)]
struct RunQueue {
    order: VecDeque<RunId>,
    listed: BTreeSet<RunId>,
}

impl RunQueue {
    fn push(&mut self, run_id: RunId) {
        if self.listed.insert(run_id) {
            self.order.push_back(run_id);
        }
    }

    fn remove(&mut self, run_id: RunId) {
        if self.listed.remove(&run_id) {
            self.order.retain(|listed| *listed != run_id);
        }
    }

    fn pop(&mut self) -> Option<RunId> {
        let run_id = self.order.pop_front()?;
        self.listed.remove(&run_id);
        Some(run_id)
    }

    fn is_empty(&self) -> bool {
        self.order.is_empty()
    }
}

#[derive(Debug)]
pub(super) struct PeerState {
    /// Runs whose sequence ranges have yet to be announced to this peer.
    pending_ranges: RunQueue,
    /// Runs whose tips will be piggybacked on the next ping.
    pending_tips: RunQueue,
    /// Whether a ping is about to be sent, so that the pending tips should be flushed.
    should_send_tips: bool,
    /// Tips received from the peer that match no stored broadcast.
    pub(super) unknown: Vec<Tip>,
    /// Responses queued for the peer, in request order.
    pub(super) uploads: VecDeque<Upload>,
    pub(super) uploaded: TokenBucket,
    /// Requests queued for the peer.
    pub(super) pulls: VecDeque<(RunId, u64)>,
    /// Whether to request that the peer resend all announcements.
    pub(super) needs_resync: bool,
    /// Whether any of the peer's announcements were dropped for lack of capacity.
    pub(super) overflowed: bool,
    /// Number of runs in which the peer is ahead of the local member.
    pub(super) offers: usize,
    /// Number of outstanding requests to the peer.
    pub(super) in_flight: usize,
    /// Number of requests that have timed out since the peer's last response.
    pub(super) faults: u32,
    /// Time of the peer's last response.
    pub(super) last_response: Mono,
    /// Number of requests sent solely to check for equivocation.
    pub(super) equivocation_checks: u32,
    /// Time until which the peer is ignored.
    pub(super) ignored_until: Option<Mono>,
    ignore_backoff: Duration,
    /// Earliest time at which all announcements may be resent to the peer.
    pub(super) resend_at: Mono,
    pub(super) is_resend_pending: bool,
    /// Whether to ask the peer how far it has delivered the local member's run.
    pub(super) needs_confirmation: bool,
    /// The peer's run whose delivery position it has asked for.
    pub(super) run_to_confirm: Option<u64>,
}

impl PeerState {
    pub(super) fn new() -> Self {
        Self {
            pending_ranges: RunQueue::default(),
            pending_tips: RunQueue::default(),
            should_send_tips: false,
            unknown: Vec::new(),
            uploads: VecDeque::new(),
            uploaded: TokenBucket::default(),
            pulls: VecDeque::new(),
            needs_resync: false,
            overflowed: false,
            offers: 0,
            in_flight: 0,
            faults: 0,
            last_response: Mono::default(),
            equivocation_checks: 0,
            ignored_until: None,
            ignore_backoff: BROADCAST_PENALTY,
            resend_at: Mono::default(),
            is_resend_pending: false,
            needs_confirmation: false,
            run_to_confirm: None,
        }
    }

    pub(super) fn queue_range(&mut self, run_id: RunId) {
        self.pending_ranges.push(run_id);
    }

    /// Queues a run's tip to be sent with the next ping.
    pub(super) fn queue_tip(&mut self, run_id: RunId) {
        self.pending_tips.push(run_id);
    }

    /// Cancels the queued announcement and tip for a run in which the peer is up to date.
    pub(super) fn cancel_announcements(&mut self, run_id: RunId) {
        self.pending_ranges.remove(run_id);
        self.pending_tips.remove(run_id);
    }

    pub(super) fn next_pending_range(&mut self) -> Option<RunId> {
        self.pending_ranges.pop()
    }

    /// Records that a ping is about to be sent. Returns `true` if there are tips to piggyback on
    /// it.
    pub(super) fn on_ping(&mut self) -> bool {
        self.should_send_tips = !self.pending_tips.is_empty();
        self.should_send_tips
    }

    /// Takes the runs whose tips should be sent now.
    pub(super) fn take_pending_tips(&mut self) -> Vec<RunId> {
        let count = if std::mem::take(&mut self.should_send_tips) { TIPS_MAX } else { 0 };
        std::iter::from_fn(|| self.pending_tips.pop()).take(count).collect()
    }

    /// Returns `true` if there is an announcement or broadcast to send.
    pub(super) fn has_content(&self) -> bool {
        self.should_send_tips || !self.pending_ranges.is_empty() || !self.uploads.is_empty()
    }

    /// Returns `true` if another request can be sent without exceeding `limit`. Requests still
    /// queued because the peer is not reading also count towards the limit.
    pub(super) fn can_accept_request(&self, limit: usize) -> bool {
        self.ignored_until.is_none() && self.in_flight.max(self.pulls.len()) < limit
    }

    /// Returns `true` if the peer is not being ignored and has had no timeouts since its last
    /// response.
    pub(super) fn is_trusted(&self) -> bool {
        self.ignored_until.is_none() && self.faults == 0
    }

    /// Records a valid broadcast from the peer, resetting its fault count and backoff.
    pub(super) fn on_response(&mut self, now: Mono) {
        self.last_response = now;
        self.faults = 0;
        self.ignore_backoff = BROADCAST_PENALTY;
    }

    /// Starts ignoring the peer after it sent invalid data. Returns the time at which the penalty
    /// expires.
    pub(super) fn ignore(&mut self, now: Mono) -> Mono {
        let until = now + self.ignore_backoff;
        self.ignored_until = Some(until);
        self.ignore_backoff = (self.ignore_backoff * 2).min(BROADCAST_PENALTY_MAX);
        self.pulls.clear();
        until
    }

    #[cfg(test)]
    pub(super) fn entries(&self) -> usize {
        let runs = self.pending_ranges.order.len() + self.pending_tips.order.len();
        runs + self.unknown.len()
            + self.uploads.len()
            + self.pulls.len()
            + self.offers
            + self.in_flight
    }
}
