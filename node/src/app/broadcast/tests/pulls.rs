//! Tests of whom a member asks when its source is slow, and of how it serves requests.

use super::{liars::*, net::*, *};

const KNOWN: Known = Known(u8::MAX);

fn at(ms: u64) -> Mono {
    Mono::from_nanos((1 + ms) * MS)
}

fn series() -> SeriesId {
    series_of(9, 1)
}

fn message(sequence: u64) -> BroadcastFrame {
    body(&signed_message(series(), sequence, &[7; 1000]))
}

/// Returns a member whose neighbours `1..=count` all offer 999 broadcasts. It has asked the first.
fn downloading(count: u8) -> BroadcastState {
    let mut state = with_neighbours(1..count + 1);
    feed(&mut state, at(0), (1..=count).map(|n| (n, range(series(), 0..999))));
    assert_eq!(pulled(&mut state, at(0), 1), Some(0..999));
    state
}

/// Returns the request that is sent to neighbour `n` at this time.
fn pulled(state: &mut BroadcastState, now: Mono, n: u8) -> Option<Range<u64>> {
    state.wake(now, &KNOWN);
    match state.next_pull(now, &id(n))? {
        BroadcastFrame::Pull { first, next, .. } => Some(first..next),
        frame => panic!("member {n} was sent {frame:?}"),
    }
}

#[test]
fn winner_of_a_probe_replaces_a_silent_source() {
    let mut state = downloading(2);
    assert_eq!(pulled(&mut state, at(99), 2), None);
    assert_eq!(pulled(&mut state, at(100), 2), Some(0..1));

    feed(&mut state, at(101), [(2, message(0))]);
    assert_eq!(pulled(&mut state, at(101), 2), Some(1..999));
    assert_eq!(pulled(&mut state, at(101), 1), Some(0..0), "the loser is cancelled");

    // What was already on its way is not wasted.
    feed(&mut state, at(102), [(1, message(0)), (1, message(1))]);
    assert_eq!(state.store.next(series()), Some(2));
}

#[test]
fn loser_of_a_probe_is_cancelled() {
    let mut state = downloading(2);
    assert_eq!(pulled(&mut state, at(100), 2), Some(0..1));

    feed(&mut state, at(101), [(1, message(0))]);
    assert_eq!(pulled(&mut state, at(101), 2), Some(0..0));
    assert_eq!(pulled(&mut state, at(101), 1), None);
}

#[test]
fn broadcast_that_is_arriving_is_not_requested_again_at_once() {
    let mut state = downloading(2);
    for ms in (50..1600).step_by(50) {
        state.on_partial_body(&id(1), at(ms));
        assert_eq!(pulled(&mut state, at(ms), 2), None, "after {ms} ms");
    }
    assert_eq!(pulled(&mut state, at(1600), 2), Some(0..1));
}

#[test]
fn neighbour_whose_probe_was_a_duplicate_is_not_probed_while_data_arrives() {
    let mut state = downloading(2);
    assert_eq!(pulled(&mut state, at(100), 2), Some(0..1));
    feed(&mut state, at(101), [(1, message(0)), (2, message(0))]);
    pulled(&mut state, at(101), 2);

    // Each of the two neighbours gets half of the sixteenth that may be duplicates.
    let probed = (1..999).find(|&n| {
        feed(&mut state, at(n * 200), [(1, message(n))]);
        pulled(&mut state, at(n * 200), 2).is_some()
    });
    assert_eq!(probed, Some(32));
}

/// The attackers send one broadcast per second, and win every probe, because the correct
/// neighbour's round trip is longer.
#[test]
fn each_trickling_attacker_delays_a_series_by_one_turn() {
    for attackers in 1..=2 {
        let (mut state, correct) = (downloading(attackers + 1), attackers + 1);
        state.set_round_trip(&id(correct), Duration::from_millis(1100));

        let asked_for_all = (1..999).find(|&n| {
            let now = at(n * 1000);
            let next = state.store.next(series()).expect("the series is open");
            feed(&mut state, now, (1..=attackers).rev().map(|from| (from, message(next))));
            pulled(&mut state, now, correct).is_some_and(|range| range.end == 999)
        });
        assert!(asked_for_all.is_some_and(|n| n <= 15 * u64::from(attackers)), "{asked_for_all:?}");
    }
}

#[test]
fn offer_of_later_broadcasts_cannot_displace_a_source_that_is_sending() {
    let mut state = downloading(1);
    state.add_peer(id(2));
    feed(&mut state, at(0), [(2, range(series(), 500..999))]);

    for ms in (50..14_000).step_by(50) {
        state.on_partial_body(&id(1), at(ms));
        assert_eq!(pulled(&mut state, at(ms), 2), None, "after {ms} ms");
    }
}

#[test]
fn gap_that_is_arriving_slowly_is_not_reported_as_missed() {
    let mut state = with_neighbours(1..3);
    let frames = [(2, range(series(), 1..2)), (2, message(1)), (1, range(series(), 0..2))];
    feed(&mut state, at(0), frames);

    for ms in (50..10_000).step_by(50) {
        state.on_partial_body(&id(1), at(ms));
        state.wake(at(ms), &KNOWN);
    }
    assert_eq!(state.next_event(), None);

    state.wake(at(14_000), &KNOWN);
    assert!(matches!(state.next_event(), Some(BroadcastEvent::Missed { .. })));
}

#[test]
fn cancellations_that_are_never_read_are_bounded() {
    let mut state = with_neighbours(1..3);
    for generation in 1..=2000 {
        let series_id = series_of(9, generation);
        let copy = body(&signed_message(series_id, 0, b"0"));
        let now = at(generation * 1000);

        feed(&mut state, now, [1, 2].map(|from| (from, range(series_id, 0..1))));
        state.wake(now + state.gossip_time, &KNOWN);
        state.receive(now + state.gossip_time, id(2), copy, &KNOWN);
    }
    assert!(state.peers[&id(1)].pulls.len() <= BROADCAST_OFFERS_PER_PEER);
}

#[test]
fn gaps_do_not_prolong_a_turn() {
    let mut state = downloading(2);

    // The attacker sends every other broadcast, so the correct neighbour is asked for each gap.
    let asked_for_all = (0..998).step_by(2).find(|&n| {
        let now = at(n * 500);
        feed(&mut state, now, [(1, message(n + 1))]);
        pulled(&mut state, now, 2).expect("the gap is requested");
        feed(&mut state, now, [(2, message(n))]);
        pulled(&mut state, now, 2).is_some_and(|range| range.end == 999)
    });
    assert!(asked_for_all.is_some_and(|n| n <= 30), "{asked_for_all:?}");
}

#[test]
fn authors_get_equal_bytes_whatever_their_topics_and_sizes() {
    let mut state = with_neighbours(1..2);
    let bulk = ["a", "b", "c", "d", "e", "f", "g", "h"].map(|topic| (8, topic, 20_000));
    for (author, topic, size) in bulk.into_iter().chain([(9, "", 1000)]) {
        let series_id = SeriesId { topic: SeriesId::topic_hash(topic), ..series_of(author, 1) };
        state.open(at(0), series_id);
        for n in 0..200_000 / size as u64 {
            let content = (topic, &vec![7; size][..]);
            let signer = |body: &[u8]| sign(id(author), body);
            let message =
                BroadcastMessage::new(&cluster(), series_id, n, Wall::UNIX_EPOCH, content, signer);
            state.store.append(at(0), Stamp::at(at(0)), message);
        }
        feed(&mut state, at(0), [(1, BroadcastFrame::Pull { series_id, first: 0, next: 999 })]);
    }

    let frames = std::iter::from_fn(|| state.next_content(at(0), &id(1)));
    let bodies = frames.filter_map(|frame| match frame {
        BroadcastFrame::Body(_, bytes) => Some(bytes.len()),
        _ => None,
    });

    // With its overhead, a large broadcast costs as much as 12.4 small ones.
    let large = bodies.take(134).filter(|len| *len > 20_000).count();
    assert!((10..=11).contains(&large), "{large}");
}
