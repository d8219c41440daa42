//! Tests with Byzantine neighbours that withhold offered broadcasts, send unsolicited ones or never
//! read.

use super::{net::*, *};
use std::cell::Cell;

pub(super) fn series_of(author: u8, generation: u64) -> SeriesId {
    SeriesId { author: id(author), generation, topic: [0; 8] }
}

pub(super) fn range(series_id: SeriesId, numbers: Range<u64>) -> BroadcastFrame {
    BroadcastFrame::Range {
        series_id,
        first: numbers.start,
        next: numbers.end,
        tip: Default::default(),
        is_start: false,
    }
}

pub(super) fn signed_message(series_id: SeriesId, sequence: u64, text: &[u8]) -> BroadcastMessage {
    BroadcastMessage::new(&cluster(), series_id, sequence, Wall::UNIX_EPOCH, ("", text), |body| {
        sign(series_id.author, body)
    })
}

pub(super) fn body(message: &BroadcastMessage) -> BroadcastFrame {
    BroadcastFrame::Body(0, message.signed().bytes().to_vec())
}

/// Creates a member with the given neighbours, which send nothing unless the test injects it.
pub(super) fn with_neighbours(neighbours: Range<u8>) -> BroadcastState {
    let mut state = BroadcastState::new(cluster(), id(0), BROADCAST_STORED_BYTES);
    for n in neighbours {
        state.add_peer(id(n));
    }
    state
}

#[test]
fn state_is_bounded_when_peer_never_reads_requests() {
    let mut state = with_neighbours(1..2);
    for n in 0..10_000u64 {
        let series_id = series_of(10 + (n % 50) as u8, 1);
        for numbers in [n * 32..(n + 1) * 32, 0..0] {
            state.receive(Mono::from_nanos(MS), id(1), range(series_id, numbers), &Known(u8::MAX));
        }
    }
    let (entries, _) = state.load();
    assert!(entries <= 256, "{entries} entries");
}

#[test]
fn unfulfilled_offers_do_not_consume_author_quota() {
    let mut state = with_neighbours(1..2);
    for n in 0..10_000u64 {
        for numbers in [n * 32..(n + 1) * 32, 0..0] {
            state.receive(
                Mono::from_nanos(MS),
                id(1),
                range(series_of(10, 1), numbers),
                &Known(u8::MAX),
            );
            while state.next_pull(Mono::from_nanos(MS), &id(1)).is_some() {}
        }
    }
    assert!(
        state.store.quota(Mono::from_nanos(MS), id(10)).has(1, AUTHOR_LIMIT, Mono::from_nanos(MS)),
        "author's quota should still allow immediate requests"
    );
}

#[test]
fn attackers_cannot_exhaust_request_capacity() {
    let mut state = with_neighbours(1..30);
    for attacker in 1..20 {
        for generation in 1..=3 {
            state.receive(
                Mono::from_nanos(MS),
                id(attacker),
                range(series_of(attacker, generation), 0..1000),
                &Known(u8::MAX),
            );
        }
    }
    for correct in 20..30 {
        let series_id = series_of(40 + correct, 1);
        state.receive(Mono::from_nanos(MS), id(correct), range(series_id, 0..3), &Known(u8::MAX));
        assert!(
            state.next_pull(Mono::from_nanos(MS), &id(correct)).is_some(),
            "member {correct} should be sent a request immediately"
        );
    }
}

/// The series' first 500 broadcasts are no longer available, as is typical for a late joiner.
#[test]
fn gap_is_skipped_despite_false_offers() {
    let series_id = series_of(7, 1);
    let claims: [fn(u64) -> Range<u64>; 3] =
        [|next| next + 2..next + 2, |next| next + 1..next + 2, |next| next..600];
    for claim in claims {
        let mut net = Net::new(3);
        let correct = &mut net.ends.get_mut(&0).expect("member should exist").state;
        correct.open(Mono::from_nanos(MS), series_id);
        correct.store.skip(Mono::from_nanos(MS), series_id, 500, Stamp::at(Mono::from_nanos(MS)));
        for n in 500..510 {
            correct.store.append(
                Mono::from_nanos(MS),
                Stamp::at(Mono::from_nanos(MS)),
                signed_message(series_id, n, &n.to_string().into_bytes()),
            );
        }
        net.link(0, 1);
        net.link(1, 2);
        let before = net.now;
        let mut attacker_sequence = 0;
        while net.bodies(1, 7).len() < 10 {
            assert!(
                net.now.since(before) < Duration::from_secs(60),
                "timed out waiting for delivery"
            );
            let known = net.shared.known;
            let state = &mut net.ends.get_mut(&1).expect("member should exist").state;
            let next = state.store.next(series_id).expect("series should not have ended");
            state.receive(net.now, id(2), range(series_id, claim(next)), &known);
            // The attacker stays trusted by serving its own broadcasts.
            state.receive(
                net.now,
                id(2),
                range(series_of(2, 1), attacker_sequence..attacker_sequence + 1),
                &known,
            );
            state.receive(
                net.now,
                id(2),
                body(&signed_message(series_of(2, 1), attacker_sequence, b"own")),
                &known,
            );
            attacker_sequence += 1;
            net.settle();
            net.run(Duration::from_millis(50));
        }
        net.check();
    }
}

#[test]
fn reconnecting_does_not_reset_upload_quota() {
    let (mut state, series_id) = (with_neighbours(1..2), series_of(0, 1));
    state.open(Mono::from_nanos(MS), series_id);
    for n in 0..60 {
        state.store.append(
            Mono::from_nanos(MS),
            Stamp::at(Mono::from_nanos(MS)),
            signed_message(series_id, n, &[7; 60_000]),
        );
    }
    let mut uploaded = 0;
    for _ in 0..300 {
        state.remove_peer(Mono::from_nanos(MS), &id(1), &Known(u8::MAX));
        state.add_peer(id(1));
        state.receive(
            Mono::from_nanos(MS),
            id(1),
            BroadcastFrame::Pull { series_id, first: 0, next: 60 },
            &Known(u8::MAX),
        );
        let content = std::iter::from_fn(|| state.next_content(Mono::from_nanos(MS), &id(1)));
        uploaded += content.map(|frame| frame.encode().len() as u64).sum::<u64>();
    }
    assert!(
        uploaded <= BROADCAST_UPLOAD_BURST + 2 * BroadcastMessage::MAX as u64,
        "{uploaded} bytes"
    );
    assert!(uploaded >= BROADCAST_UPLOAD_BURST, "{uploaded} bytes");
}

/// A validator that counts signature checks.
struct CountingValidator(Cell<usize>);

impl Validator for CountingValidator {
    fn knows(&self, _: &MemberId) -> bool {
        true
    }

    fn verifies(&self, message: &BroadcastMessage) -> bool {
        self.0.set(self.0.get() + 1);
        Known(u8::MAX).verifies(message)
    }

    fn is_early(&self, _: &BroadcastMessage) -> bool {
        false
    }

    fn is_expired(&self, _: &BroadcastMessage) -> bool {
        false
    }

    fn successor(&self, _: u8) -> Option<MemberId> {
        None
    }
}

#[test]
fn repeated_equivocation_costs_two_signature_checks() {
    let (mut state, series_id, validator) =
        (with_neighbours(1..2), series_of(1, 1), CountingValidator(Cell::new(0)));
    state.receive(Mono::from_nanos(MS), id(1), range(series_id, 0..1), &validator);
    for n in 0..100 {
        state.receive(
            Mono::from_nanos(MS),
            id(1),
            body(&signed_message(series_id, 0, &[n])),
            &validator,
        );
    }
    assert_eq!(validator.0.get(), 2);
    let events: Vec<_> = std::iter::from_fn(|| state.next_event()).collect();
    assert!(
        matches!(events[..], [BroadcastEvent::Delivered(_), BroadcastEvent::Equivocation { .. }]),
        "{events:?}"
    );
}

#[test]
fn forwarding_peer_is_not_penalised_when_author_leaves_view() {
    let (mut state, series_id) = (with_neighbours(1..2), series_of(9, 1));
    state.receive(Mono::from_nanos(MS), id(1), range(series_id, 0..2), &Known(u8::MAX));
    // The lease on the author's note has expired locally since the request.
    state.receive(
        Mono::from_nanos(MS),
        id(1),
        body(&signed_message(series_id, 0, b"0")),
        &Known(9),
    );
    assert_eq!(state.next_event(), None);
    assert!(state.peers[&id(1)].ignored_until.is_none());
}

/// A validator that also checks timestamps against `now`.
struct ClockedValidator {
    known: Known,
    now: Mono,
}

impl Validator for ClockedValidator {
    fn knows(&self, author: &MemberId) -> bool {
        self.known.knows(author)
    }

    fn verifies(&self, message: &BroadcastMessage) -> bool {
        self.known.verifies(message)
    }

    fn is_early(&self, _: &BroadcastMessage) -> bool {
        false
    }

    fn is_expired(&self, message: &BroadcastMessage) -> bool {
        is_expired(&cluster(), clocks(self.now).wall, message)
    }

    fn successor(&self, _: u8) -> Option<MemberId> {
        None
    }
}

/// An attacker replays old broadcasts, either after the receiver has evicted a long-absent author
/// that then returns, or after the receiver has restarted.
#[test]
fn expired_broadcasts_cannot_be_replayed() {
    let (series_id, mut now) = (series_of(9, 1), Mono::from_nanos(MS));
    let replay = |state: &mut BroadcastState, now: Mono| {
        let validator = ClockedValidator { known: Known(u8::MAX), now };
        state.receive(now, id(1), range(series_id, 0..2), &validator);
        for n in 0..2 {
            state.receive(now, id(1), body(&signed_message(series_id, n, b"body")), &validator);
        }
        std::iter::from_fn(|| state.next_event()).collect::<Vec<_>>()
    };
    let mut state = with_neighbours(1..2);
    assert_eq!(replay(&mut state, now).len(), 2);
    for _ in 0..6 * 60 {
        now = now + Duration::from_secs(10);
        state.wake(now, &ClockedValidator { known: Known(9), now });
    }
    assert_eq!(state.store.next(series_id), Some(0), "author's state should have been pruned");
    let missed = || [BroadcastEvent::Missed { series_id, topic: String::new(), numbers: 0..2 }];
    assert_eq!(replay(&mut state, now), missed());
    assert_eq!(replay(&mut with_neighbours(1..2), now), missed());

    let mut newcomer = with_neighbours(1..2);
    newcomer.restore(clocks(now), &[], false);
    assert_eq!(replay(&mut newcomer, now), []);
}

#[test]
fn briefly_unknown_author_is_not_pruned() {
    let (series_id, mut now) = (series_of(9, 1), Mono::from_nanos(MS));
    let mut state = with_neighbours(1..2);
    let validator = |known, now| ClockedValidator { known: Known(known), now };
    state.receive(now, id(1), range(series_id, 0..1), &validator(u8::MAX, now));
    state.receive(
        now,
        id(1),
        body(&signed_message(series_id, 0, b"body")),
        &validator(u8::MAX, now),
    );
    let past_retention = BROADCAST_RETENTION + Duration::from_secs(20);
    while now < Mono::from_nanos(MS) + past_retention {
        now = now + Duration::from_secs(10);
        state.wake(now, &validator(9, now));
    }
    assert_eq!(state.store.next(series_id), Some(1));
}

/// A tenth of the members are Byzantine: they send nothing, withhold bodies or corrupt them.
#[test]
#[ignore = "slow; run by .ci/run"]
fn delivery_succeeds_with_ten_percent_byzantine_members() {
    let mut net = Net::on_rings(120, 17);
    net.shared.ping_interval = 100;
    let behaviours = [Behaviour::Mute, Behaviour::Silent, Behaviour::Corrupting];
    for (n, behaviour) in (0..12).zip(behaviours.into_iter().cycle()) {
        net.set_behaviour(n * 10 + 1, behaviour);
    }
    let is_correct = |n: u8| n % 10 != 1;
    let (mut max_latency, mut late) = (Duration::ZERO, 0);
    for author in (0..120).filter(|n| is_correct(*n)).step_by(3) {
        let since = net.now;
        net.publish(author, b"0");
        let lacks =
            |net: &Net, n: u8| n != author && is_correct(n) && net.bodies(n, author).is_empty();
        net.run(Duration::from_millis(300));
        late += (0..120).filter(|n| lacks(&net, *n)).count();
        while (0..120).any(|n| lacks(&net, n)) {
            net.run(Duration::from_millis(100));
            assert!(
                net.now.since(since) < Duration::from_secs(10),
                "broadcast from {author} did not reach every correct member"
            );
        }
        max_latency = max_latency.max(net.now.since(since));
    }
    // Eager announcements miss about one member in a thousand.
    assert!(
        late <= 36 * 108 / 200,
        "{late} deliveries waited for a ping; the slowest took {max_latency:?}"
    );
    net.check();
}

#[test]
fn unknown_tip_is_answered_with_announcement() {
    let (mut state, series_id) = (with_neighbours(1..2), series_of(0, 1));
    state.open(Mono::from_nanos(MS), series_id);
    state.store.append(
        Mono::from_nanos(MS),
        Stamp::at(Mono::from_nanos(MS)),
        signed_message(series_id, 0, b"0"),
    );
    let tip = store::tip(state.store.get(series_id, 0).expect("message should be stored"));
    while state.next_content(Mono::from_nanos(MS), &id(1)).is_some() {}
    state.receive(
        Mono::from_nanos(MS),
        id(1),
        BroadcastFrame::Unknown(vec![[9; 8], tip]),
        &Known(u8::MAX),
    );
    let announcement = BroadcastFrame::Range { series_id, first: 0, next: 1, tip, is_start: false };
    assert_eq!(state.next_content(Mono::from_nanos(MS), &id(1)), Some(BroadcastFrame::AskAge));
    assert_eq!(state.next_content(Mono::from_nanos(MS), &id(1)), Some(announcement));
    assert_eq!(state.next_content(Mono::from_nanos(MS), &id(1)), None);
    // On receiving tips, the member queries only those it does not recognise.
    state.receive(
        Mono::from_nanos(MS),
        id(1),
        BroadcastFrame::Tips(vec![[9; 8], tip]),
        &Known(u8::MAX),
    );
    assert_eq!(
        state.next_pull(Mono::from_nanos(MS), &id(1)),
        Some(BroadcastFrame::Unknown(vec![[9; 8]]))
    );
    assert_eq!(state.next_pull(Mono::from_nanos(MS), &id(1)), None);
}

#[test]
fn late_body_does_not_reopen_evicted_generation() {
    let mut state = with_neighbours(1..2);
    let mut receive = |frame| state.receive(Mono::from_nanos(MS), id(1), frame, &Known(u8::MAX));
    // The forwarding peer withholds the second broadcast of generation 1 until later generations
    // have evicted that generation.
    for generation in 1..=BROADCAST_GENERATIONS_MAX as u64 + 1 {
        receive(range(series_of(9, generation), 0..if generation == 1 { 2 } else { 1 }));
        receive(body(&signed_message(series_of(9, generation), 0, b"first")));
    }
    receive(body(&signed_message(series_of(9, 1), 1, b"late")));
    let events: Vec<_> = std::iter::from_fn(|| state.next_event()).collect();
    assert_eq!(events.len(), BROADCAST_GENERATIONS_MAX + 1, "{:?}", events.last());
    assert!(events.iter().all(|event| matches!(event, BroadcastEvent::Delivered(_))));
}

fn start(series_id: SeriesId, numbers: Range<u64>) -> BroadcastFrame {
    let (first, next) = (numbers.start, numbers.end);
    BroadcastFrame::Range { series_id, first, next, tip: Default::default(), is_start: true }
}

/// Feeds frames to a member, each from the neighbour with the given number.
pub(super) fn feed(
    state: &mut BroadcastState,
    now: Mono,
    frames: impl IntoIterator<Item = (u8, BroadcastFrame)>,
) {
    for (from, frame) in frames {
        state.receive(now, id(from), frame, &ClockedValidator { known: Known(u8::MAX), now });
    }
}

#[test]
fn short_offers_do_not_throttle_a_longer_one() {
    let (mut state, series_id, now) =
        (with_neighbours(1..3), series_of(9, 1), Mono::from_nanos(MS));
    feed(&mut state, now, [(1, range(series_id, 0..1)), (2, range(series_id, 0..1000))]);
    for n in 0..2 {
        let next = body(&signed_message(series_id, n, b"drip"));
        feed(&mut state, now, [(1, range(series_id, 0..n + 2)), (1, next)]);
    }
    let pull = BroadcastFrame::Pull { series_id, first: 2, next: 1000 };
    assert_eq!(state.next_pull(now, &id(2)), Some(pull));
}

#[test]
fn expired_bodies_do_not_delay_another_offer() {
    let (mut state, series_id) = (with_neighbours(1..3), series_of(9, 1));
    let now = Mono::from_nanos(MS) + 10 * BROADCAST_RETENTION;
    state.restore(clocks(now), &[], false);
    let expired = body(&signed_message(series_id, 0, b"expired"));
    let offers =
        [(1, start(series_id, 0..1)), (2, start(series_id, 50..60)), (1, start(series_id, 0..60))];
    feed(&mut state, now, offers.into_iter().chain([(1, expired)]));
    let pull = BroadcastFrame::Pull { series_id, first: 50, next: 60 };
    assert_eq!(state.next_pull(now, &id(2)), Some(pull));
}

#[test]
fn late_offer_is_not_skipped_as_history() {
    let (mut state, series_id, now) =
        (with_neighbours(1..3), series_of(9, 1), Mono::from_nanos(MS));
    let last = body(&signed_message(series_id, 99, b"last"));
    feed(&mut state, now, [(1, start(series_id, 99..100)), (1, last)]);
    let now = now + cluster().gossip_time();
    feed(&mut state, now, [(2, start(series_id, 5..100))]);
    assert_eq!(state.next_event(), None);
    state.wake(now + LONG, &Known(u8::MAX));
    let event = state.next_event();
    assert!(matches!(event, Some(BroadcastEvent::Missed { .. })), "{event:?}");
}

#[test]
fn full_buffer_does_not_block_another_author() {
    let (mut state, series_id, now) =
        (with_neighbours(1..3), series_of(9, 1), Mono::from_nanos(MS));
    state.buffered_bytes = BROADCAST_WAITING_BYTES;
    for (from, n) in [(1, 7), (2, 5)] {
        let message = body(&signed_message(series_id, n, b"body"));
        feed(&mut state, now, [(from, start(series_id, n..n + 1)), (from, message)]);
    }
    assert_eq!(Vec::from_iter(state.fetches[&series_id].buffered.keys()), [&5]);
}

#[test]
fn false_age_does_not_make_a_correct_peer_withhold() {
    let mut net = Net::line(3);
    net.set_behaviour(1, Behaviour::Backdating);
    net.run(Duration::from_secs(1));
    add_newcomer(&mut net, 9, &[2]);
    net.publish(0, b"new");
    net.run(LONG);
    assert_eq!(net.received(9, 0), [Ok(b"new".to_vec())]);
}

#[test]
fn restarted_peer_does_not_pass_off_a_loss_as_history() {
    let mut net = Net::line(2);
    add_newcomer(&mut net, 9, &[]);
    net.publish(0, b"lost");
    net.run(BROADCAST_RETENTION + LONG);
    let (now, saved) = (clocks(net.now), net.end(1).state.positions());
    net.restart(1);
    net.end(1).state.restore(now, &saved, false);
    net.link(9, 1);
    net.publish(0, b"new");
    net.run(LONG);
    assert_eq!(net.received(9, 0), [Err(0..1), Ok(b"new".to_vec())]);
}

#[test]
fn waiting_in_the_buffer_does_not_make_a_broadcast_younger() {
    let mut net = Net::line(2);
    net.publish(0, b"old");
    net.run(LONG);
    add_newcomer(&mut net, 8, &[1]);
    net.publish(0, b"flush");
    net.run(cluster().gossip_time() / 2);
    add_newcomer(&mut net, 9, &[8]);
    net.run(LONG);
    assert_eq!((net.bodies(8, 0).len(), net.received(9, 0)), (1, Vec::new()));
}

#[test]
fn author_cannot_keep_a_member_asking_about_gaps() {
    let mut state = with_neighbours(1..3);
    let known = Known(u8::MAX);
    let mut now = Mono::from_nanos(MS);
    let mut questions = 0;

    for round in 0..10 {
        // Member 1 starts as many series as it can, each without its first broadcast.
        for generation in (1..=BROADCAST_GENERATIONS_MAX as u64).map(|n| 100 * round + n) {
            for topic in (0..BROADCAST_TOPICS_MAX).map(|n| n.to_string()) {
                let topic_hash = SeriesId::topic_hash(&topic);
                let series_id = SeriesId { author: id(1), generation, topic: topic_hash };
                let content = (topic.as_str(), &b"second"[..]);
                let signer = |body: &[u8]| sign(id(1), body);
                let message = BroadcastMessage::new(
                    &cluster(),
                    series_id,
                    1,
                    Wall::UNIX_EPOCH,
                    content,
                    signer,
                );

                state.receive(now, id(1), range(series_id, 1..2), &known);
                state.receive(now, id(1), body(&message), &known);
            }
        }

        now = now + state.gossip_time;
        state.wake(now, &known);
        while let Some(frame) = state.next_pull(now, &id(2)) {
            let BroadcastFrame::Unknown(tips) = frame else {
                panic!("member 2 was sent {frame:?}")
            };
            questions += tips.len();
        }
    }

    assert_eq!(questions, BROADCAST_TOPICS_MAX);
}
