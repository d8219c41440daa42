//! Limits the number of concurrent dials, and queues the rest.

use super::{
    event::{DialTarget, DialToken},
    probe::SeedProbes,
};
use crate::limits::{DIAL_SLOT_TIMEOUT, DIALS_MAX, DIALS_PENDING_MAX, DIALS_WAITING_MAX};
use ifrit_core::MemberId;
use std::{
    collections::VecDeque,
    net::SocketAddr,
    time::{Duration, Instant},
};

#[derive(Debug)]
pub(super) struct Dialer {
    probes: SeedProbes,
    queue: VecDeque<(DialTarget, SocketAddr)>,
    /// Number of handshakes that hold one of the [`DIALS_MAX`] permits.
    in_flight: usize,
    /// [`DIAL_SLOT_TIMEOUT`], for the current slowdown.
    permit_timeout: Duration,
    /// Number of handshakes in progress, including stalled ones that have released their permit.
    open: usize,
    /// Whether a dial has ended since the queue was last checked.
    needs_wakeup: bool,
}

impl Dialer {
    pub(super) fn new(probes: SeedProbes) -> Self {
        Self {
            probes,
            queue: VecDeque::new(),
            in_flight: 0,
            permit_timeout: DIAL_SLOT_TIMEOUT,
            open: 0,
            needs_wakeup: false,
        }
    }

    pub(super) fn set_slowdown(&mut self, slowdown: u32) {
        self.permit_timeout = DIAL_SLOT_TIMEOUT * slowdown;
    }

    pub(super) fn probes(&mut self) -> &mut SeedProbes {
        &mut self.probes
    }

    /// Queues a dial. Returns `false` if the queue is full.
    ///
    /// A member's further addresses do not queue again: they follow its first, or come next if that
    /// `has_started`. Otherwise, a burst of silent first addresses would keep all others from being
    /// tried.
    pub(super) fn push(&mut self, target: DialTarget, addr: SocketAddr, has_started: bool) -> bool {
        if self.queue.len() >= DIALS_WAITING_MAX {
            return false;
        }

        let sibling = self.queue.iter().rposition(|(queued, _)| *queued == target);
        let position = match sibling {
            Some(sibling) => sibling + 1,
            None if has_started => 0,
            None => self.queue.len(),
        };
        self.queue.insert(position, (target, addr));
        true
    }

    /// Returns the next dial, if the limits allow it to start.
    pub(super) fn pop(&mut self) -> Option<(DialTarget, SocketAddr)> {
        let may_start =
            self.in_flight < DIALS_MAX && self.open + self.probes.len() < DIALS_PENDING_MAX;
        if may_start { self.queue.pop_front() } else { None }
    }

    /// Puts a dial whose probe got a response at the front of the queue.
    pub(super) fn push_probed(&mut self, token: DialToken, addr: SocketAddr) {
        self.probes.mark_reachable(&addr);
        self.queue.push_front((DialTarget::Any(token), addr));
    }

    /// Counts a new handshake, and returns the time at which its permit ends.
    pub(super) fn take_permit(&mut self, at: Instant) -> Instant {
        self.in_flight += 1;
        self.open += 1;
        at + self.permit_timeout
    }

    pub(super) fn release_permit(&mut self) {
        self.in_flight -= 1;
    }

    pub(super) fn on_finished(&mut self) {
        self.open -= 1;
        self.needs_wakeup = !self.queue.is_empty();
    }

    /// Returns `true`, and clears the flag, if a dial has ended while other dials were queued.
    pub(super) fn take_wakeup(&mut self) -> bool {
        std::mem::take(&mut self.needs_wakeup)
    }

    pub(super) fn is_queued(&self, target: DialTarget, addr: SocketAddr) -> bool {
        self.queue.contains(&(target, addr))
    }

    /// Cancels the dials to a member that have not started a handshake.
    pub(super) fn cancel(&mut self, member: MemberId) {
        let member = DialTarget::Member(member);
        self.queue.retain(|(target, _)| *target != member);
    }

    pub(super) fn cancel_all(&mut self) {
        self.probes.cancel_all();
        self.queue.clear();
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.probes.deadline()
    }

    pub(super) fn queued(&self) -> usize {
        self.queue.len()
    }

    pub(super) fn open(&self) -> usize {
        self.open
    }

    #[cfg(test)]
    pub(super) fn is_idle(&self) -> bool {
        self.in_flight == 0 && self.open == 0 && self.queue.is_empty() && self.probes.len() == 0
    }
}
