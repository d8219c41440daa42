//! Limits the number of concurrent dials, and queues the rest.

use super::{event::DialTarget, probe::Probes};
use crate::limits::{DIALS_MAX, DIALS_PENDING_MAX, DIALS_WAITING_MAX};
use ifrit_core::MemberId;
use std::{collections::VecDeque, net::SocketAddr, time::Instant};

#[derive(Debug)]
pub(super) struct Dialer {
    probes: Probes,
    queue: VecDeque<(DialTarget, SocketAddr)>,
    /// Number of handshakes that hold one of the [`DIALS_MAX`] permits.
    in_flight: usize,
    /// Number of handshakes in progress, including stalled ones that have released their permit.
    open: usize,
    /// Whether a dial has ended since the queue was last checked.
    needs_wakeup: bool,
}

impl Dialer {
    pub(super) fn new(probes: Probes) -> Self {
        Self { probes, queue: VecDeque::new(), in_flight: 0, open: 0, needs_wakeup: false }
    }

    pub(super) fn probes(&mut self) -> &mut Probes {
        &mut self.probes
    }

    /// Queues a dial. Returns `false` if the queue is full.
    pub(super) fn push(&mut self, target: DialTarget, addr: SocketAddr) -> bool {
        let has_capacity = self.queue.len() < DIALS_WAITING_MAX;
        if has_capacity {
            self.queue.push_back((target, addr));
        }
        has_capacity
    }

    /// Returns the next dial, if the limits allow it to start.
    pub(super) fn pop(&mut self) -> Option<(DialTarget, SocketAddr)> {
        let may_start =
            self.in_flight < DIALS_MAX && self.open + self.probes.len() < DIALS_PENDING_MAX;
        if may_start { self.queue.pop_front() } else { None }
    }

    /// Returns `true` if a dial whose probe got a response can start its handshake now. Otherwise
    /// moves the dial to the front of the queue. The limit matters after a network outage, when all
    /// responses arrive together.
    pub(super) fn admit_probed(&mut self, target: DialTarget, addr: SocketAddr) -> bool {
        let has_permit = self.in_flight < DIALS_MAX;
        if !has_permit {
            // Otherwise the dial would probe again when it leaves the queue.
            self.probes.mark_reachable(&addr);
            self.queue.push_front((target, addr));
        }
        has_permit
    }

    pub(super) fn on_started(&mut self) {
        self.in_flight += 1;
        self.open += 1;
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

    /// Returns `true` if a dial to the member is queued or probing.
    pub(super) fn is_queued(&self, member: MemberId) -> bool {
        let member = DialTarget::Member(member);
        self.probes.contains(member) || self.queue.iter().any(|(target, _)| *target == member)
    }

    /// Cancels the dials to a member that have not started a handshake.
    pub(super) fn cancel(&mut self, member: MemberId) {
        let member = DialTarget::Member(member);
        self.probes.cancel(member);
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
