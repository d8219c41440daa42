//! Simulated dials and handshakes, which establish links between members.

use super::{Net, other_end, schedule_link_event};
use crate::world::{
    cpu,
    event::{Dial, EventKind, Link, LinkEvent},
    schedule::Schedule,
};
use core::{net::SocketAddr, time::Duration};
use ifrit_core::{MemberId, Mono};
use ifrit_node::internals::{DIAL_PROBE_TIMEOUT, DIAL_PROBES};

/// Number of handshake flights: the dialer's hello, the acceptor's hello and the dialer's
/// certificate.
const FLIGHTS: u8 = 3;
/// Time after which an incomplete handshake fails.
const DEADLINE: Duration = Duration::from_secs(10);
/// Initial retransmission timeout: three times QUIC's initial RTT of 100 ms. Doubles with each
/// attempt.
const INITIAL_TIMEOUT: Duration = Duration::from_millis(300);

/// Sizes of a seed probe and its response, in bytes (see `node/src/transport/probe.rs`).
const PROBE_BYTES: u64 = 44;
const PROBE_RESPONSE_BYTES: u64 = 44;

/// Size of a client's padded Initial packet, which is the cost of each unanswered attempt.
const INITIAL: u64 = 1228;
/// Bytes sent by the dialer during a handshake.
const DIALER_BYTES: u64 = 2736;
/// Bytes sent by the acceptor during a handshake.
const ACCEPTOR_BYTES: u64 = 1541;

impl Dial {
    /// Returns the key for the dialled address: the member listening there, or the dialer itself if
    /// there is none.
    fn address_key(&self, node: usize) -> usize {
        self.target.unwrap_or(node)
    }

    /// Creates a dial that has not started yet.
    pub(in crate::world) fn new(
        target: Option<usize>,
        expect: Option<(MemberId, SocketAddr)>,
        is_expected: bool,
    ) -> Self {
        Self {
            target,
            expect,
            is_expected,
            seed: None,
            started: Mono::ORIGIN,
            probes: 0,
            flights: 0,
            attempt: 0,
            count: 0,
        }
    }
}

impl Net {
    /// Cancels the pending dials to `member`.
    pub(in crate::world) fn cancel_dial(&mut self, node: usize, member: &MemberId) {
        self.endpoints[node].dialing.remove(member);
    }

    pub(in crate::world) fn is_wanted(&self, node: usize, dial: &Dial) -> bool {
        self.endpoints[node].wants(dial)
    }

    pub(in crate::world) fn dial(&mut self, schedule: &mut Schedule, node: usize, mut dial: Dial) {
        let dials = self.dials.entry((node, dial.address_key(node))).or_default();
        *dials += 1;
        // Reserve sixteen RNG counter values per dial, disjoint from those used by links.
        dial.count = (1 << 62) | (*dials << 4);

        dial.started = schedule.now() + self.conditions.dial_delay;
        if let Some((member, _)) = dial.expect {
            self.endpoints[node].dialing.entry(member).or_insert(dial.started);
        }
        schedule_link_event(schedule, node, dial.started, LinkEvent::Dial(dial.into()));
    }

    /// Schedules the failure of a dial to a nonexistent seed.
    pub(in crate::world) fn fail_dial(schedule: &mut Schedule, node: usize, dial: Dial) {
        let at = schedule.now() + INITIAL_TIMEOUT;
        schedule_link_event(schedule, node, at, LinkEvent::DialFailed(dial.into()));
    }

    /// Sends the outstanding handshake flights. Returns the target if a link to it is already up.
    pub(in crate::world) fn continue_dial(
        &mut self,
        schedule: &mut Schedule,
        node: usize,
        mut dial: Dial,
    ) -> Option<usize> {
        let now = schedule.now();
        if let Some(target) = dial.target
            && dial.is_expected
            && self.is_alive(node, target)
        {
            let Some(&(_, up_at)) = self.endpoints[node].connecting.get(&target) else {
                return Some(target);
            };
            // The target has dialled simultaneously, and that link is about to come up.
            let at = up_at.max(now);
            schedule_link_event(schedule, node, at, LinkEvent::Dial(dial.into()));
            return None;
        }

        if dial.flights == 0 {
            if dial.seed.is_some()
                && self.endpoints[node].unreachable.contains(&dial.address_key(node))
            {
                self.send_dial_probe(schedule, node, dial);
                return None;
            }
            if self.emit(node, dial.target, INITIAL, now).is_none() {
                Self::schedule_retry(schedule, node, dial);
                return None;
            }
        }

        if let Some(target) = dial.target.filter(|target| schedule.is_running(*target)) {
            if !dial.is_expected {
                // TLS immediately reveals that a different member is at this address.
                let at = now + self.conditions.latency.mean() * 2;
                schedule_link_event(schedule, node, at, LinkEvent::DialFailed(dial.into()));
                return None;
            }

            self.send_flights(node, target, &mut dial);
            if dial.flights == FLIGHTS {
                self.finish_handshake(schedule, node, target, dial);
                return None;
            }
        }

        Self::schedule_retry(schedule, node, dial);
        None
    }

    /// Schedules the next attempt with exponential backoff, or the dial's failure at its deadline.
    fn schedule_retry(schedule: &mut Schedule, node: usize, mut dial: Dial) {
        let retry_at = schedule.now() + INITIAL_TIMEOUT * (1 << dial.attempt.min(8));
        let deadline = dial.started + DEADLINE;
        dial.attempt += 1;

        if retry_at < deadline {
            schedule_link_event(schedule, node, retry_at, LinkEvent::Dial(dial.into()));
        } else {
            schedule_link_event(schedule, node, deadline, LinkEvent::DialFailed(dial.into()));
        }
    }

    /// Marks the dialled address as probably unreachable, so that future dials to this seed start
    /// with a probe.
    pub(in crate::world) fn mark_unreachable(&mut self, node: usize, dial: &Dial) {
        self.endpoints[node].unreachable.insert(dial.address_key(node));
    }

    /// Sends a seed probe. The handshake starts once the probe gets a response.
    fn send_dial_probe(&mut self, schedule: &mut Schedule, node: usize, mut dial: Dial) {
        let now = schedule.now();
        if dial.probes == DIAL_PROBES {
            schedule_link_event(schedule, node, now, LinkEvent::DialFailed(dial.into()));
            return;
        }

        let is_sent = self.emit(node, dial.target, PROBE_BYTES, now).is_some();
        let count = (dial.count << 8) | (u64::from(dial.probes) << 4) | 8;
        let timeout = DIAL_PROBE_TIMEOUT * (1 << dial.probes);
        dial.probes += 1;

        // The dial continues when the response arrives, or else after the timeout.
        let listener =
            dial.target.filter(|target| dial.is_expected && schedule.is_running(*target));
        let mut at = now + timeout;
        if let Some(target) = listener
            && is_sent
            && !self.conditions.loses(node, target, count)
        {
            let is_answered = self.emit(target, Some(node), PROBE_RESPONSE_BYTES, now).is_some();
            if is_answered && !self.conditions.loses(target, node, count) {
                self.endpoints[node].unreachable.remove(&target);
                let transit = |from, to| self.conditions.transit_time(from, to, count);
                at = now + transit(node, target) + transit(target, node);
            }
        }
        schedule_link_event(schedule, node, at, LinkEvent::Dial(dial.into()));
    }

    /// Returns `true` if both ends agree on the same link.
    fn is_alive(&self, node: usize, peer: usize) -> bool {
        let generation = self.endpoints[node].generation(peer);
        generation.is_some() && generation == self.endpoints[peer].generation(node)
    }

    /// Delivers flights until one is lost. Retransmitted flights are sent twice, like QUIC probes.
    fn send_flights(&self, node: usize, target: usize, dial: &mut Dial) {
        let copies = if dial.attempt == 0 { 1 } else { 2 };
        while dial.flights < FLIGHTS {
            let (from, to) = if dial.flights == 1 { (target, node) } else { (node, target) };
            let base =
                (dial.count << 8) | (u64::from(dial.attempt) << 4) | (u64::from(dial.flights) << 1);
            if (0..copies).all(|copy| self.conditions.loses(from, to, base | copy)) {
                return;
            }
            dial.flights += 1;
        }
    }

    fn finish_handshake(
        &mut self,
        schedule: &mut Schedule,
        node: usize,
        target: usize,
        dial: Dial,
    ) {
        // The flights have already arrived, so these bytes only take up the uplink, if they fit.
        self.emit(node, Some(target), DIALER_BYTES - INITIAL, schedule.now());

        let transit =
            |from, to, flight| self.conditions.transit_time(from, to, (dial.count << 8) | flight);
        let flights =
            transit(node, target, 1) + transit(target, node, 2) + transit(node, target, 3);
        let at = schedule.now() + flights + schedule.spent();
        let event = EventKind::Link(LinkEvent::Accept { from: node, dial: dial.into() });
        schedule.enqueue_for_any_generation(target, at, event);
    }

    /// Handles the final flight at the acceptor `node`. If a new link should be created, returns
    /// the time at which it comes up at the dialer.
    pub(in crate::world) fn accept(
        &mut self,
        schedule: &mut Schedule,
        node: usize,
        from: usize,
        dial: Dial,
    ) -> Option<Mono> {
        self.emit(node, Some(from), ACCEPTOR_BYTES, schedule.now());
        schedule.charge(cpu::HANDSHAKE);
        if schedule.is_stopped(from) || !self.is_wanted(from, &dial) {
            return None;
        }

        let transit = self.conditions.transit_time(node, from, (dial.count << 8) | 5);
        let at = schedule.now() + schedule.spent() + transit;
        if self.is_alive(node, from) {
            // The two are already linked, so the dial completes with the existing link.
            let generation = self.endpoints[from].generation(node).expect("the link is alive");
            let link = Link { peer: node, generation };
            let event = LinkEvent::Connected { link, dial: dial.into() };
            schedule_link_event(schedule, from, at, event);
            return None;
        }

        if !self.conditions.passes(node, from) {
            let deadline = dial.started + DEADLINE;
            schedule_link_event(schedule, from, deadline, LinkEvent::DialFailed(dial.into()));
            return None;
        }
        Some(at)
    }

    /// Creates the link between acceptor and dialer, and returns it from the acceptor's
    /// perspective. It comes up at the dialer at `at`.
    pub(in crate::world) fn connect(
        &mut self,
        schedule: &mut Schedule,
        node: usize,
        from: usize,
        at: Mono,
        dial: Dial,
    ) -> Link {
        let generation = self.generations.entry((node.min(from), node.max(from))).or_default();
        *generation += 1;
        let link = Link { peer: from, generation: *generation };

        self.endpoints[from].connecting.insert(node, (link.generation, at));
        let event = LinkEvent::Connected { link: other_end(node, link), dial: dial.into() };
        schedule_link_event(schedule, from, at, event);
        link
    }

    /// Marks a link as up at the dialer. Returns `false` if it was already up or no longer exists.
    pub(in crate::world) fn finish_connecting(&mut self, node: usize, link: Link) -> bool {
        let connecting = &mut self.endpoints[node].connecting;
        let is_new =
            connecting.get(&link.peer).is_some_and(|(pending, _)| *pending == link.generation);
        if is_new {
            connecting.remove(&link.peer);
        }
        is_new
    }
}
