//! Tests of the dialer, without a network.

use super::*;
use crate::{
    membership::{
        fixture::{DummySigner, RINGS, certificate, cluster, id, note_fields, now, world},
        paths::Response,
    },
    records::note::NoteFields,
};
use alloc::{sync::Arc, vec};

const PEER: u8 = 1;

fn addr(host: u8) -> SocketAddr {
    SocketAddr::from(([192, 0, 2, host], 7946))
}

/// A dialer, and what it has done so far. Times are in milliseconds.
struct Harness {
    dialer: Dialer,
    members: Membership,
    ms: u64,
    /// If set, every dial fails at once with this error.
    failure: Option<LinkError>,
    dials: Vec<(u64, SocketAddr)>,
    cancelled: Vec<u64>,
    events: Vec<(u64, DialEvent)>,
}

impl Harness {
    fn new(hosts: &[u8]) -> Self {
        let mut harness = Self {
            dialer: Dialer::new(id(0), true),
            members: world(&cluster(RINGS)),
            ms: 0,
            failure: None,
            dials: Vec::new(),
            cancelled: Vec::new(),
            events: Vec::new(),
        };
        harness.advertise(hosts);
        harness
    }

    fn note(&self) -> Arc<Note> {
        Arc::clone(&self.members.by_id(&id(PEER)).unwrap().note)
    }

    /// Has the peer sign a new note in the same generation.
    fn advertise(&mut self, hosts: &[u8]) {
        let cluster = cluster(RINGS);
        let previous = self.note();
        let addrs = hosts.iter().copied().map(addr).collect();
        let fields = note_fields(&cluster, PEER, previous.epoch() + 1);
        let note =
            NoteFields { addrs, generation: Some(1), ..fields }.sign(&cluster, &mut DummySigner);

        self.dialer.on_note(&note, &previous, self.members.params());
        self.members.apply_note(certificate(PEER), Arc::new(note), now(self.ms));
    }

    fn demand(&mut self) {
        self.call(|dialer, members, out, now| dialer.demand(id(PEER), members, out, now));
    }

    fn maintain(&mut self) {
        self.call(|dialer, members, out, now| dialer.maintain(id(PEER), members, out, now));
    }

    fn answer(&mut self, host: u8) {
        self.dialer.on_answer(&self.note(), addr(host), false, now(self.ms).mono);
    }

    /// Advances the time in steps of 10 ms, and calls `each` before every step.
    fn run(&mut self, ms: u64, mut each: impl FnMut(&mut Self)) {
        for _ in 0..ms / 10 {
            each(self);
            self.ms += 10;
            self.call(Dialer::poll);
        }
    }

    fn call(&mut self, call: impl FnOnce(&mut Dialer, &Membership, &mut Outbox, Mono)) {
        let now = now(self.ms).mono;
        let mut out = Outbox::default();
        call(&mut self.dialer, &self.members, &mut out, now);

        while let Some(action) = out.pop() {
            let Action::Dial { member, addr } = action else {
                self.cancelled.push(self.ms);
                continue;
            };
            self.dials.push((self.ms, addr));
            if let Some(error) = self.failure {
                self.dialer.on_failed(member, addr, error, now);
                self.dialer.poll(&self.members, &mut out, now);
            }
        }
        while let Some(event) = self.dialer.next_event() {
            self.events.push((self.ms, event));
        }
    }

    fn failures(&self) -> Vec<(u64, LinkError)> {
        let failure = |(ms, event): &(u64, DialEvent)| match event {
            DialEvent::DemandFailed(_, error) => Some((*ms, *error)),
            DialEvent::Probe(_) | DialEvent::RoundFailed(_) => None,
        };
        self.events.iter().filter_map(failure).collect()
    }
}

#[test]
fn r24_silent_address_delays_the_next_only_briefly() {
    let mut harness = Harness::new(&[1, 2, 3]);
    harness.answer(3);
    harness.run(7_000, Harness::demand);

    assert_eq!(harness.dials, [(0, addr(3)), (250, addr(1)), (500, addr(2))]);
    assert_eq!(harness.cancelled, [0; 0], "further callers must not restart the round");

    harness.run(2_000, |_| {});
    assert_eq!(harness.cancelled, [8_000]);
    assert_eq!(harness.failures(), [(8_000, LinkError::TimedOut)]);
}

#[test]
fn r25_the_ends_of_a_pair_share_the_whole_recovery() {
    let seconds_until_dial = |me: u8| {
        let mut harness = Harness { dialer: Dialer::new(id(me), true), ..Harness::new(&[1]) };
        for second in 2..=20 {
            harness.ms = second * 1_000;
            let sent = now(harness.ms - 1_000).mono;
            let response = Response { sent, awaited_since: sent, lost_rounds: 0 };
            harness.members.on_response(id(PEER), response, now(harness.ms).mono);
        }
        harness.run(60_000, Harness::maintain);
        harness.dials[0].0 / 1_000 - 20
    };

    // Both ends may dial, so the earlier one determines when the handshake starts.
    assert_eq!([PEER.wrapping_sub(96), PEER + 96].map(seconds_until_dial), [22, 37]);
}

#[test]
fn r24_demand_starts_one_round_per_second_and_learns_the_reason() {
    let mut harness = Harness::new(&[1, 2]);
    harness.failure = Some(LinkError::Refused);
    harness.run(1_500, Harness::demand);

    assert_eq!(harness.dials, [(0, addr(1)), (0, addr(2)), (1_000, addr(1)), (1_000, addr(2))]);
    assert_eq!(harness.failures(), [(0, LinkError::Refused), (1_000, LinkError::Refused)]);
}

#[test]
fn r24_demand_outlasts_an_older_round() {
    let mut harness = Harness::new(&[1]);
    harness.maintain();
    harness.run(7_990, |_| {});
    harness.demand();
    harness.run(1_000, |_| {});

    assert_eq!(harness.dials, [(0, addr(1)), (8_000, addr(1))]);
    assert_eq!(harness.failures(), []);
}

#[test]
fn r24_move_replaces_the_round_without_failing_its_callers() {
    let mut harness = Harness::new(&[1]);
    harness.demand();
    harness.run(300, |_| {});
    harness.advertise(&[2]);
    harness.run(2_000, |_| {});

    assert_eq!(harness.dials, [(0, addr(1)), (1_000, addr(2))]);
    assert_eq!(harness.cancelled, [1_000]);
    assert_eq!(harness.failures(), []);
}

#[test]
fn r24_no_demand_answer_or_note_ends_a_penalty() {
    let mut harness = Harness::new(&[1]);
    for _ in 0..2 {
        let dials = harness.dials.len();
        harness.dialer.penalise(id(PEER), now(harness.ms).mono);
        harness.run(60_000, |harness| {
            harness.answer(1);
            harness.advertise(&[1]);
            harness.maintain();
            harness.demand();
        });
        assert_eq!(harness.dials.len(), dials);
        assert_eq!(harness.failures().pop().unwrap().1, LinkError::Penalised);

        harness.demand();
        assert_eq!(harness.dials.len(), dials + 1);
        harness.dialer.on_link_up(id(PEER));
    }
}

#[test]
fn r24_note_flood_causes_probes_but_no_dials() {
    let mut harness = Harness::new(&[1]);
    harness.failure = Some(LinkError::Authentication);
    harness.run(60_000, |harness| {
        harness.advertise(&[1]);
        harness.maintain();
    });

    assert_eq!(harness.dials, [(0, addr(1))]);
    let probes = harness.events.iter().filter(|(_, event)| matches!(event, DialEvent::Probe(_)));
    assert_eq!(probes.count(), 11);
}

#[test]
fn r24_answer_ends_the_backoff() {
    let mut harness = Harness::new(&[1]);
    harness.failure = Some(LinkError::TimedOut);
    for blocked in 1..=2 {
        harness.run(100_000, Harness::maintain);
        harness.answer(1);
        harness.run(5_000, Harness::maintain);

        assert_eq!(harness.dials.len(), 1 + blocked);
        assert_eq!(harness.dialer.blocked(&id(PEER)) as usize, blocked);
    }
}

#[test]
fn r24_redials_are_rate_limited_when_peer_closes_links() {
    let mut harness = Harness::new(&[1]);
    harness.run(60_000, |harness| {
        harness.maintain();
        harness.dialer.on_link_up(id(PEER));
    });

    let times: Vec<u64> = harness.dials.iter().map(|(ms, _)| *ms).collect();
    assert_eq!(times, Vec::from_iter((0..60_000).step_by(5_000)));
}

#[test]
fn r24_member_without_an_address_fails_at_once() {
    let mut harness = Harness::new(&[]);
    harness.demand();
    assert_eq!(harness.failures(), vec![(0, LinkError::NoAddress)]);
}

#[test]
fn r24_member_that_keeps_moving_cannot_keep_a_demand_open() {
    let mut harness = Harness::new(&[1, 2]);
    harness.demand();
    harness.run(60_000, |harness| {
        harness.maintain();
        if harness.ms % 500 == 0 {
            harness.advertise(if harness.ms % 1000 == 0 { &[2, 1] } else { &[1, 2] });
        }
    });

    assert_eq!(harness.failures(), [(10_000, LinkError::TimedOut)]);
    assert_eq!(harness.dials.len(), 3 * 2, "{:?}", harness.dials);
}

#[test]
fn r24_proven_address_stays_first_however_old_the_answer_is() {
    let mut harness = Harness::new(&[1, 2]);
    harness.answer(2);
    harness.ms = 3_600_000;
    harness.call(|dialer, members, _, now| dialer.sweep(members, now));

    harness.demand();
    assert_eq!(harness.dials, [(3_600_000, addr(2))]);
}
