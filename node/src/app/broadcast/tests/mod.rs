//! Multi-member state machine tests. Broadcasts must be delivered exactly once and in order, and
//! every gap must be reported, regardless of how forwarding peers, authors and links behave.

mod liars;
mod net;
mod pulls;

use self::net::*;
use super::*;
use ifrit_core::{ClusterId, Wall, params::ClusterSpec};
use proptest::prelude::*;
use std::collections::BTreeMap;

fn texts(range: Range<u64>) -> Vec<Vec<u8>> {
    range.map(|n| n.to_string().into_bytes()).collect()
}

const LONG: Duration = Duration::from_secs(30);

#[test]
fn body_is_sent_and_delivered_once_per_member() {
    let mut net = Net::full(8);
    for n in 0..50u64 {
        assert_eq!(net.publish(0, n.to_string().as_bytes()), n);
    }
    net.run(LONG);
    for n in 1..8 {
        assert_eq!(net.bodies(n, 0), texts(0..50), "member {n}");
    }
    assert_eq!(net.bodies(0, 0), texts(0..0), "author should not receive its own broadcasts");
    assert_eq!(net.shared.bodies, 7 * 50);
    net.check();
}

#[test]
fn order_is_preserved_over_many_hops() {
    let mut net = Net::line(10);
    for n in 0..200u64 {
        net.publish(3, n.to_string().as_bytes());
        if n % 10 == 0 {
            net.run(Duration::from_millis(3));
        }
    }
    net.run(LONG);
    for n in (0..10).filter(|n| *n != 3) {
        assert_eq!(net.bodies(n, 3), texts(0..200), "member {n}");
    }
    net.check();
}

#[test]
fn late_and_partitioned_members_catch_up() {
    let mut net = Net::line(4);
    net.unlink(1, 2);
    for n in 0..300u64 {
        net.publish(0, n.to_string().as_bytes());
    }
    for n in 0..10u64 {
        net.publish(3, n.to_string().as_bytes());
    }
    net.run(LONG);
    assert_eq!((net.bodies(1, 0).len(), net.bodies(2, 0).len()), (300, 0));
    net.link(1, 2);
    net.start(9);
    net.link(9, 3);
    net.run(LONG);
    for n in [2, 3, 9] {
        assert_eq!(net.bodies(n, 0), texts(0..300), "member {n}");
    }
    for n in [0, 1, 9] {
        assert_eq!(net.bodies(n, 3), texts(0..10), "member {n}");
    }
    net.check();
}

#[test]
fn evicted_broadcasts_are_reported_as_missed() {
    let mut net = Net::line(3);
    net.unlink(1, 2);
    let large = vec![7; 60_000];
    for _ in 0..200 {
        net.publish(0, &large);
        net.run(Duration::from_millis(100));
    }
    net.link(1, 2);
    net.run(LONG);
    let received = net.received(2, 0);
    let Err(missed) = &received[0] else { panic!("the gap should be reported first") };
    assert_eq!(
        missed.end + received.len() as u64 - 1,
        200,
        "all remaining broadcasts should be delivered"
    );
    assert!(missed.end > 50);
    net.check();
}

#[test]
fn restarted_author_starts_new_generation_and_receives_old_one() {
    let mut net = Net::line(3);
    for n in 0..5u64 {
        net.publish(0, n.to_string().as_bytes());
    }
    net.run(LONG);
    net.restart(0);
    assert_eq!(net.publish(0, b"0"), 0);
    net.run(LONG);
    assert_eq!(net.bodies(2, 0), [texts(0..5), texts(0..1)].concat());
    assert_eq!(net.bodies(0, 0), texts(0..5), "author should receive its pre-restart broadcasts");
    net.check();
}

#[test]
fn only_latest_generations_are_tracked_after_repeated_restarts() {
    let mut net = Net::line(3);
    for _ in 0..BROADCAST_GENERATIONS_MAX * 3 {
        net.publish(0, b"0");
        net.run(LONG);
        net.restart(0);
    }
    assert_eq!(net.bodies(2, 0).len(), BROADCAST_GENERATIONS_MAX * 3);
    assert!(net.ends[&2].state.store.all_series().count() <= BROADCAST_GENERATIONS_MAX);
    net.check();
}

#[test]
fn faulty_forwarding_peer_delays_only_first_broadcast() {
    for behaviour in [Behaviour::Silent, Behaviour::Corrupting] {
        let mut net = Net::new(4);
        // Both forwarding peers are linked to the author. The Byzantine forwarding peer's
        // announcement arrives first.
        net.set_behaviour(1, behaviour);
        for (a, b) in [(0, 1), (0, 2), (1, 3), (2, 3)] {
            net.link(a, b);
        }
        net.set_behaviour(2, Behaviour::Slow(20));
        for n in 0..20u64 {
            net.publish(0, n.to_string().as_bytes());
            let before = net.now;
            while net.bodies(3, 0).len() as u64 <= n {
                assert!(net.step(), "{behaviour:?}: broadcast was never delivered");
            }
            let limit = if n == 0 { 400 } else { 250 };
            assert!(net.now.since(before) < Duration::from_millis(limit), "{behaviour:?}: {n}");
        }
        net.run(LONG);
        assert_eq!(net.bodies(3, 0), texts(0..20), "{behaviour:?}");
        net.check();
    }
}

#[test]
fn one_correct_forwarding_peer_is_enough_for_delivery() {
    // All forwarding peers but one are Byzantine.
    for behaviour in [Behaviour::Silent, Behaviour::Corrupting, Behaviour::Slow(3000)] {
        let mut net = Net::new(12);
        for attacker in 1..10 {
            net.set_behaviour(attacker, behaviour);
            net.link(0, attacker);
            net.link(attacker, 11);
        }
        net.link(0, 10);
        net.link(10, 11);
        for n in 0..100u64 {
            net.publish(0, n.to_string().as_bytes());
        }
        net.run(LONG);
        assert_eq!(net.bodies(11, 0), texts(0..100), "{behaviour:?}");
        net.check();
    }
}

#[test]
fn flooding_author_is_throttled_without_delaying_others() {
    let mut net = Net::line(3);
    let large = vec![7; 60_000];
    let mut published = 0;
    // The attacker ignores its own quota and publishes as fast as it can.
    for n in 0..40u64 {
        for _ in 0..20 {
            let end = net.ends.get_mut(&0).expect("member should exist");
            *end.state.store.quota(net.now, id(0)) = TokenBucket::default();
            for published in end.state.published.values_mut() {
                (published.uploaded, published.unsent_bytes) = (u64::MAX, 0);
            }
            net.publish(0, &large);
            published += 1;
        }
        net.publish(1, n.to_string().as_bytes());
        net.run(Duration::from_millis(50));
        assert_eq!(net.bodies(2, 1).len() as u64, n + 1, "other authors should not be delayed");
    }
    let got: usize = net.bodies(1, 0).iter().map(Vec::len).sum();
    let limit = BROADCAST_BURST + 3 * BROADCAST_RATE;
    assert!(
        got as u64 <= limit,
        "received {got} bytes in 2 s, with {published} messages published"
    );
    let (_, bytes) = net.ends[&1].state.load();
    assert!(bytes <= BROADCAST_STORED_PER_AUTHOR + 32 * BroadcastMessage::MAX + 100_000);
    net.run(LONG * 2);
    assert_eq!(net.bodies(2, 1).len(), 40);
    net.check();
}

#[test]
fn broadcasts_are_fetched_once_author_becomes_known() {
    let mut net = Net::line(3);
    net.shared.known = Known(1);
    net.publish(0, b"0");
    net.publish(2, b"0");
    net.run(LONG);
    assert_eq!((net.bodies(1, 0).len(), net.bodies(1, 2).len(), net.bodies(0, 2).len()), (1, 0, 0));
    net.shared.known = Known(9);
    net.run(LONG);
    assert_eq!((net.bodies(1, 2).len(), net.bodies(0, 2).len()), (1, 1));
    net.check();
}

#[test]
fn equivocation_is_reported_once() {
    let mut net = Net::new(3);
    let series_id = SeriesId { author: id(7), generation: 1, topic: [0; 8] };
    let signed_message = |text: &[u8]| {
        BroadcastMessage::new(&cluster(), series_id, 0, Wall::UNIX_EPOCH, ("", text), |body| {
            sign(id(7), body)
        })
    };
    // The author sends different bodies to the two ends of the line.
    for (n, text) in [(0, b"one"), (2, b"two")] {
        let end = net.ends.get_mut(&n).expect("member should exist");
        end.state.open(net.now, series_id);
        end.state.store.append(net.now, Stamp::at(net.now), signed_message(text));
    }
    for n in [0, 2] {
        net.link(n, 1);
        net.run(LONG);
    }
    assert_eq!(net.bodies(1, 7), [b"one".to_vec()]);
    let reports: Vec<_> = net.ends[&1]
        .events
        .iter()
        .filter(|event| matches!(event, BroadcastEvent::Equivocation { .. }))
        .collect();
    let expected = BroadcastEvent::Equivocation {
        series_id,
        ours: signed_message(b"one").signed().clone(),
        theirs: signed_message(b"two").signed().clone(),
    };
    assert_eq!(reports, [&expected]);
    net.check();
}

#[test]
fn store_respects_configured_capacity() {
    for capacity in [20_000, 100_000] {
        let mut state = BroadcastState::new(cluster(), id(0), capacity);
        for author in 10..60u8 {
            let series_id = SeriesId { author: id(author), generation: 1, topic: [0; 8] };
            state.open(Mono::ORIGIN, series_id);
            for n in 0..4 {
                let body = |body: &[u8]| sign(id(author), body);
                state.append(
                    Mono::ORIGIN,
                    Stamp::at(Mono::ORIGIN),
                    BroadcastMessage::new(
                        &cluster(),
                        series_id,
                        n,
                        Wall::UNIX_EPOCH,
                        ("", &[7; 1000]),
                        body,
                    ),
                );
            }
        }
        let store = state.store.bytes();
        assert!(store <= capacity && store > capacity - 2_000, "{store} of {capacity}");
    }
}

#[test]
fn busy_topic_does_not_displace_a_quiet_one() {
    let series_of =
        |topic| SeriesId { author: id(1), generation: 1, topic: SeriesId::topic_hash(topic) };

    // The author's limit applies first, and then the total limit.
    for capacity in [BROADCAST_STORED_BYTES, 1_000_000] {
        let mut state = BroadcastState::new(cluster(), id(0), capacity);
        for (topic, count) in [("quiet", 1), ("busy", 100)] {
            for n in 0..count {
                let message = BroadcastMessage::new(
                    &cluster(),
                    series_of(topic),
                    n,
                    Wall::UNIX_EPOCH,
                    (topic, &[7; 64_000]),
                    |body| sign(id(1), body),
                );
                state.append(Mono::ORIGIN, Stamp::at(Mono::ORIGIN), message);
            }
        }

        assert!(state.store.get(series_of("quiet"), 0).is_some(), "capacity {capacity}");
    }
}

#[test]
fn offer_overflow_triggers_resync() {
    let mut net = Net::new(2);
    let mut state = BroadcastState::new(cluster(), id(0), BROADCAST_STORED_BYTES);
    // Exceed the per-neighbour offer limit: 150 authors with 4 generations each.
    for author in 10..160u8 {
        for generation in 1..=BROADCAST_GENERATIONS_MAX as u64 {
            let series_id = SeriesId { author: id(author), generation, topic: [0; 8] };
            state.open(net.now, series_id);
            let message = BroadcastMessage::new(
                &cluster(),
                series_id,
                0,
                Wall::UNIX_EPOCH,
                ("", b"x"),
                |body| sign(id(author), body),
            );
            state.store.append(net.now, Stamp::at(net.now), message);
        }
    }
    net.ends.get_mut(&0).expect("member should exist").state = state;
    net.link(0, 1);
    net.run(LONG);
    let got = net.ends[&1]
        .events
        .iter()
        .filter(|event| matches!(event, BroadcastEvent::Delivered(_)))
        .count();
    assert_eq!(got, 600);
    const { assert!(600 > BROADCAST_OFFERS_PER_PEER) };
    net.check();
}

/// Starts a member that wants no history, and links it to `neighbours`.
fn add_newcomer(net: &mut Net, n: u8, neighbours: &[u8]) {
    net.start(n);
    let now = clocks(net.now);
    net.end(n).state.restore(now, &[], false);
    net.run(Duration::from_millis(10));
    neighbours.iter().for_each(|other| net.link(n, *other));
}

#[test]
fn newcomer_gets_everything_since_its_start_and_nothing_else() {
    // Member 2 has just restarted and fetches the history too. Member 3 lies about what is old.
    for neighbours in [&[0][..], &[1], &[2], &[3, 1]] {
        let mut net = Net::full(4);
        net.publish(0, b"old");
        net.run(Duration::from_secs(2));
        net.set_behaviour(3, Behaviour::Backdating);
        add_newcomer(&mut net, 9, &[]);
        net.restart(2);
        let now = clocks(net.now);
        net.end(2).state.restore(now, &[], true);
        for n in 0..2u64 {
            net.publish(0, n.to_string().as_bytes());
        }
        net.run(Duration::from_secs(1));
        neighbours.iter().for_each(|other| net.link(9, *other));
        net.run(LONG);
        assert_eq!(
            net.received(9, 0),
            Vec::from_iter(texts(0..2).into_iter().map(Ok)),
            "{neighbours:?}"
        );
    }
}

#[test]
fn newcomer_is_told_of_lost_broadcasts_but_not_of_expired_history() {
    for is_history in [true, false] {
        let mut net = Net::line(2);
        if !is_history {
            add_newcomer(&mut net, 9, &[]);
        }
        net.publish(0, b"old");
        net.run(BROADCAST_RETENTION + LONG);
        if is_history {
            add_newcomer(&mut net, 9, &[]);
        }
        net.link(9, 1);
        net.publish(0, b"new");
        net.run(LONG);
        let expected = [Err(0..1), Ok(b"new".to_vec())];
        assert_eq!(net.received(9, 0), expected[usize::from(is_history)..]);
    }
}

#[test]
fn positions_survive_restarts() {
    let series_id = SeriesId { author: id(7), generation: 3, topic: [9; 8] };
    let first_start = 0_u64.to_be_bytes();
    let numbers = [1, 3, 5].map(u64::to_be_bytes);
    let mut saved =
        [&first_start[..], &series_id.author.0, numbers.as_flattened(), &series_id.topic].concat();

    for _ in 0..2 {
        let mut state = BroadcastState::new(cluster(), id(0), BROADCAST_STORED_BYTES);
        state.restore(clocks(Mono::from_nanos(MS)), &saved, false);
        assert_eq!(
            (
                state.store.next(series_id),
                state.store.next(SeriesId { generation: 0, ..series_id })
            ),
            (Some(5), None)
        );
        saved = state.positions();
    }
}

#[test]
fn topics_are_numbered_separately_and_limited() {
    let mut state = BroadcastState::new(cluster(), id(0), BROADCAST_STORED_BYTES);
    let mut publish = |topic: usize| {
        state.publish(
            clocks(Mono::from_nanos(MS)),
            1,
            (&topic.to_string(), b""),
            |body| sign(id(0), body),
            &Known(1),
        )
    };
    assert!((0..BROADCAST_TOPICS_MAX).all(|topic| publish(topic) == Ok(0)));
    let too_many = BroadcastError::TooManyTopics { limit: BROADCAST_TOPICS_MAX };
    assert_eq!((publish(BROADCAST_TOPICS_MAX), publish(0)), (Err(too_many), Ok(1)));
}

/// Generates frames from a hostile neighbour.
fn hostile() -> impl Strategy<Value = BroadcastFrame> {
    let series_id = (0..40u8, 0..200u64).prop_map(|(n, generation)| SeriesId {
        author: id(n),
        generation,
        topic: [0; 8],
    });
    let number = prop_oneof![0..100u64, Just(u64::MAX), Just(u64::MAX - 1), any::<u64>()];
    let range = (series_id.clone(), number.clone(), number.clone(), any::<[u8; 8]>()).prop_map(
        |(series_id, a, b, tip)| BroadcastFrame::Range {
            series_id,
            first: a.min(b),
            next: a.max(b),
            tip,
            is_start: a < b,
        },
    );
    let pull =
        (series_id.clone(), number.clone(), any::<u32>()).prop_map(|(series_id, first, count)| {
            BroadcastFrame::Pull { series_id, first, next: first.saturating_add(count.into()) }
        });
    let body = (series_id, 0..100u64, any::<bool>()).prop_map(|(series_id, sequence, is_valid)| {
        let message = BroadcastMessage::new(
            &cluster(),
            series_id,
            sequence,
            Wall::UNIX_EPOCH,
            ("", b"text"),
            |body| {
                if is_valid { sign(series_id.author, body) } else { Signature([0; 64]) }
            },
        );
        BroadcastFrame::Body(0, message.signed().bytes().to_vec())
    });
    prop_oneof![
        range,
        pull,
        body,
        Just(BroadcastFrame::Again),
        Just(BroadcastFrame::Body(0, vec![1, 2, 3])),
        any::<u64>().prop_map(BroadcastFrame::Age)
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn hostile_frames_preserve_order_and_memory_bounds(
        frames in proptest::collection::vec(hostile(), 1..3000)
    ) {
        let mut net = Net::full(3);
        net.shared.known = Known(30);
        for (n, frame) in frames.into_iter().enumerate() {
            let known = net.shared.known;
            net.ends.get_mut(&1).expect("member should exist").state.receive(net.now, id(0), frame, &known);
            if n % 16 == 0 {
                net.settle();
                net.run(Duration::from_millis(20));
            }
        }
        net.publish(2, b"0");
        net.run(LONG);
        net.check();
        assert_eq!(net.bodies(1, 2).last(), Some(&b"0".to_vec()));
        let (entries, bytes) = net.ends[&1].state.load();
        let per_peer = 3 * BROADCAST_OFFERS_PER_PEER + 192;
        prop_assert!(entries <= 3 * per_peer && bytes <= 40 * BROADCAST_GENERATIONS_MAX * 100 * 1000, "{entries} {bytes}");
    }

    #[test]
    fn delivery_is_ordered_and_complete_under_random_faults(
        members in 3..8u8,
        extra in proptest::collection::vec((0..8u8, 0..8u8), 0..12),
        actions in proptest::collection::vec((0..10u8, 0..8u8, 0..8u8, 1..400u64), 1..120),
        attacker in proptest::option::of(0..3u8),
    ) {
        let mut net = Net::new(members);
        // A ring of correct members with some chords. The attacker, if any, is linked to all of
        // them.
        for n in 0..members {
    net.link(n, (n + 1) % members);
        }
        for (a, b) in extra {
            if a % members != b % members {
                net.link(a % members, b % members);
            }
        }
        if let Some(kind) = attacker {
            net.start(100);
            let behaviours = [Behaviour::Silent, Behaviour::Corrupting, Behaviour::Slow(700)];
            net.set_behaviour(100, behaviours[usize::from(kind)]);
            for n in 0..members {
    net.link(100, n);
            }
        }
        let mut published: BTreeMap<u8, u64> = BTreeMap::new();
        for (action, a, b, ms) in actions {
            let (a, b) = (a % members, b % members);
            match action {
                0 if a != b && net.shared.links.contains(&(a.min(b), a.max(b))) => {
                    // Drop and re-establish the link, losing the frames in flight.
                    net.unlink(a, b);
                    net.link(a, b);
                }
                1 if a != 0 => {
                    net.restart(a);
                    published.remove(&a);
                }
                _ => {
                    let n = published.entry(a).or_default();
                    net.publish(a, n.to_string().as_bytes());
                    *n += 1;
                }
            }
            net.run(Duration::from_millis(ms));
        }
        net.run(LONG);
        net.check();
        for (author, count) in published {
            let generation = net.ends[&author].generation;
            for (n, end) in net.ends.iter().filter(|(n, _)| **n != author && **n < 100) {
                let got = end.events.iter().filter(|event| {
                    matches!(event, BroadcastEvent::Delivered(m) if m.series_id() == SeriesId { author: id(author), generation, topic: [0; 8] })
                });
                prop_assert_eq!(got.count() as u64, count, "author {}, member {}", author, n);
            }
        }
    }
}

#[test]
fn lower_offer_of_a_forwarding_peer_does_not_turn_history_into_a_gap() {
    let mut net = Net::line(2);
    net.publish(0, b"old");
    net.run(LONG);
    add_newcomer(&mut net, 9, &[1]);
    net.publish(0, b"new");
    let (now, series_id) =
        (net.now, SeriesId { author: id(0), generation: 1, topic: SeriesId::topic_hash("") });
    let message = net.end(0).state.store.get(series_id, 1).expect("broadcast is stored").clone();
    let state = &mut net.end(9).state;
    state.add_peer(id(0));
    for (from, first) in [(0, 1), (1, 0)] {
        let range =
            BroadcastFrame::Range { series_id, first, next: 2, tip: [0; 8], is_start: true };
        state.receive(now, id(from), range, &Known(u8::MAX));
    }
    state.receive(
        now,
        id(0),
        BroadcastFrame::Body(0, message.signed().bytes().to_vec()),
        &Known(u8::MAX),
    );
    assert_eq!(state.next_event(), Some(BroadcastEvent::Delivered(message)));
}

#[test]
fn broadcast_is_settled_only_if_a_neighbour_has_confirmed_it() {
    for behaviour in [Behaviour::Correct, Behaviour::Silent] {
        let mut net = Net::line(2);
        net.set_behaviour(0, behaviour);
        net.publish(0, b"last");
        net.run(LONG);
        let now = net.now;
        net.end(0).state.settle(now);
        let quorum = Quorum { neighbours: vec![id(2)], contacts: 1, peers: 2 };
        assert_eq!(
            net.end(0).state.unconfirmed(&quorum),
            usize::from(behaviour == Behaviour::Silent)
        );
    }
}

#[test]
fn clock_that_was_set_back_loses_no_broadcast() {
    let mut net = Net::line(2);
    let fast = Now { wall: Wall::from_unix_millis(120_000), ..clocks(net.now) };
    net.end(1).state.restore(fast, &[], false);
    let saved = net.end(1).state.positions();
    net.unlink(0, 1);
    net.publish(0, b"while stopped");
    net.run(LONG);
    net.start(1);
    let now = clocks(net.now);
    net.end(1).state.restore(now, &saved, false);
    net.link(0, 1);
    net.run(LONG);
    assert_eq!(net.bodies(1, 0).len(), 1);
}
