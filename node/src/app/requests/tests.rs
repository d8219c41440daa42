//! Tests of requests between a few members, in virtual time.

use crate::{
    Topic,
    app::{
        stream_type::{Header, REPLY_BODY},
        *,
    },
    limits::*,
    transport::tests::world::{RTT, World, addr, authority, id, identity},
    types::flow::Flow,
};
use bytes::Bytes;
use ifrit_core::LinkError;
use ifrit_core::MemberId;
use std::{net::SocketAddr, time::Duration};

const LONG: Duration = Duration::from_secs(30);
/// Number of requests of one topic that are in flight to one peer.
const IN_FLIGHT: usize = REQUESTS_PER_PEER / 2;

/// Returns the first bytes of a request with a body of `len` bytes.
fn header(stream_type: u8, len: usize) -> Vec<u8> {
    Header { flow: Flow::of_type(stream_type), len, waits: false, time: REQUEST_TIMEOUT_MAX }
        .encode()
        .into()
}

fn send_to_topic(world: &mut World, from: u8, topic: &str, len: usize) -> RequestId {
    let topic = Topic::new(topic).expect("topic is valid");
    world.session(2).requests().set_handler_concurrency(topic.clone(), usize::MAX);
    world.session(from).requests().send_on_topic(id(2), topic, vec![7; len].into(), LONG * 10)
}

/// Sends a request that lacks its last byte. There must be no link yet, so that nothing has been
/// sent.
fn send_incomplete(world: &mut World, from: u8, len: usize) -> RequestId {
    let request = send_request(world, from, 2, &vec![7; len], Duration::from_secs(600));
    world.end(from).app.parts.outgoing.withhold_last_byte(request);
    request
}

fn send_request(world: &mut World, from: u8, to: u8, body: &[u8], timeout: Duration) -> RequestId {
    world.session(from).requests().send(id(to), Bytes::copy_from_slice(body), timeout)
}

fn respond(world: &mut World, n: u8, token: RequestToken, response: Result<Vec<u8>, Failure>) {
    world.session(n).requests().respond(token, response.map(Bytes::from));
}

/// Returns the requests that member `n` has received.
fn received(world: &mut World, n: u8) -> Vec<(RequestToken, MemberId, Vec<u8>)> {
    let request = |event: &NodeEvent| match event {
        NodeEvent::Request { token, from, body, .. } => Some((*token, *from, body.to_vec())),
        _ => None,
    };
    world.end(n).app_events.iter().filter_map(request).collect()
}

/// Returns all results reported for a request. There should be at most one.
fn results(world: &mut World, n: u8, request: RequestId) -> Vec<Result<Vec<u8>, CallError>> {
    let reply = |event: &NodeEvent| match event {
        NodeEvent::Reply { id, result, .. } if *id == request => {
            Some(result.clone().map(Vec::from))
        }
        _ => None,
    };
    world.end(n).app_events.iter().filter_map(reply).collect()
}

fn wait_for_request(world: &mut World, n: u8) -> RequestToken {
    world.until(|world| !received(world, n).is_empty());
    received(world, n)[0].0
}

/// Waits for the result of a request, then runs for another minute to check that no second result
/// follows.
fn wait_for_result(world: &mut World, n: u8, request: RequestId) -> Result<Vec<u8>, CallError> {
    world.until(|world| !results(world, n, request).is_empty());
    world.run(Duration::from_secs(60));
    let mut results = results(world, n, request);
    assert_eq!(results.len(), 1);
    results.remove(0)
}

#[test]
fn failure_message_escapes_control_characters() {
    let failure = Failure::new(1, "\u{1b}[2Jno\nroot");
    assert_eq!(format!("{failure:?}"), "\\u{1b}[2Jno\\nroot (code 1)");
}

#[test]
fn request_dials_peer_and_receives_response() {
    let mut world = World::new(2);
    let request = send_request(&mut world, 1, 2, b"hello", LONG);
    let token = wait_for_request(&mut world, 2);
    assert_eq!(received(&mut world, 2), [(token, id(1), b"hello".to_vec())]);
    respond(&mut world, 2, token, Ok(b"world".to_vec()));
    assert_eq!(wait_for_result(&mut world, 1, request), Ok(b"world".to_vec()));
    assert!(world.ends.values().all(|end| end.app.streams.len() == 0));
}

#[test]
fn request_and_response_take_two_packets() {
    const TURNS: usize = 100;
    let mut world = World::pair();
    let sent = |world: &World| {
        world.ends.values().map(|end| end.transport.counters().packets_out).sum::<u64>()
    };
    let (mut before, mut turns) = (0, 0);
    while turns < 2 * TURNS {
        // Start counting after a warm-up, once the link's stream credit has grown to
        // `STREAMS_BUSY`.
        if turns == TURNS {
            before = sent(&world);
        }
        let request = send_request(&mut world, 1, 2, b"?", LONG);
        world.until(|world| received(world, 2).len() > turns);
        let token = received(&mut world, 2)[turns].0;
        respond(&mut world, 2, token, Ok(b"!".to_vec()));
        world.until(|world| !results(world, 1, request).is_empty());
        turns += 1;
    }
    let packets = sent(&world) - before;
    // Stream credit is replenished in steps of one eighth of the limit, each in a packet that must
    // be acknowledged.
    let credit = TURNS as u64 / (STREAMS_BUSY / 8);
    assert!(packets <= 2 * TURNS as u64 + 3 * credit, "{packets}");
}

#[test]
fn empty_and_max_size_bodies_round_trip() {
    for size in [0, 1, REQUEST_MAX] {
        let mut world = World::pair();
        let body = vec![7; size];
        let request = send_request(&mut world, 2, 1, &body, LONG);
        let token = wait_for_request(&mut world, 1);
        assert_eq!(received(&mut world, 1)[0].2, body);
        respond(&mut world, 1, token, Ok(body.clone()));
        assert_eq!(wait_for_result(&mut world, 2, request), Ok(body));
    }
}

#[test]
fn requests_survive_loss() {
    let mut world = World::new(2);
    world.loss = 20;
    let requests: Vec<_> =
        (0..20).map(|n| send_request(&mut world, 1, 2, &[n; 5000], LONG * 10)).collect();
    world.until(|world| received(world, 2).len() == 20);
    for (token, _, body) in received(&mut world, 2) {
        respond(&mut world, 2, token, Ok(body));
    }
    for (n, request) in requests.into_iter().enumerate() {
        world.until(|world| !results(world, 1, request).is_empty());
        assert_eq!(results(&mut world, 1, request), [Ok(vec![n as u8; 5000])]);
    }
}

#[test]
fn failure_carries_code_and_truncated_text() {
    let mut world = World::pair();
    let request = send_request(&mut world, 1, 2, b"?", LONG);
    let token = wait_for_request(&mut world, 2);
    let text = "é".repeat(FAILURE_TEXT_MAX);
    respond(&mut world, 2, token, Err(Failure::new(418, text)));
    let Err(CallError::Remote(failure)) = wait_for_result(&mut world, 1, request) else {
        panic!("expected a remote failure")
    };
    assert_eq!((failure.code, failure.text), (418.into(), "é".repeat(FAILURE_TEXT_MAX / 2)));
}

#[test]
fn request_times_out_and_late_response_is_ignored() {
    let mut world = World::pair();
    let before = world.now;
    let request = send_request(&mut world, 1, 2, b"?", Duration::from_secs(2));
    let token = wait_for_request(&mut world, 2);
    world.until(|world| !results(world, 1, request).is_empty());
    assert_eq!(world.now.since(before), Duration::from_secs(2));
    world.run(Duration::from_secs(1));
    assert!(world.end(2).app.streams.len() == 0, "responder should have dropped the stream");
    respond(&mut world, 2, token, Ok(b"late".to_vec()));
    assert_eq!(wait_for_result(&mut world, 1, request), Err(CallError::Timeout));
}

#[test]
fn cancelled_request_is_dropped_on_both_sides() {
    let mut world = World::pair();
    let request = send_request(&mut world, 1, 2, b"?", LONG);
    wait_for_request(&mut world, 2);
    let now = world.at();
    let end = world.end(1);
    end.session(now).requests().cancel(request);
    assert_eq!(wait_for_result(&mut world, 1, request), Err(CallError::Cancelled));
    assert!(world.end(2).app.streams.len() == 0);
    assert_eq!(world.end(2).app.parts.incoming.usage().count(), 0);
}

#[test]
fn oversized_bodies_are_never_sent() {
    let mut world = World::pair();
    let request = send_request(&mut world, 1, 2, &vec![0; REQUEST_MAX + 1], LONG);
    assert_eq!(
        wait_for_result(&mut world, 1, request),
        Err(CallError::TooLarge { limit: REQUEST_MAX })
    );
    assert!(received(&mut world, 2).is_empty());
    let request = send_request(&mut world, 1, 2, b"?", LONG);
    let token = wait_for_request(&mut world, 2);
    respond(&mut world, 2, token, Ok(vec![0; REQUEST_MAX + 1]));
    assert_eq!(wait_for_result(&mut world, 1, request), Err(CallError::ResponseTooLarge));
}

#[test]
fn request_to_unknown_member_fails_immediately() {
    let mut world = World::new(1);
    let request = send_request(&mut world, 1, 99, b"?", LONG);
    world.settle();
    assert_eq!(results(&mut world, 1, request), [Err(CallError::UnknownMember)]);
}

#[test]
fn requests_to_unreachable_member_fail() {
    let mut world = World::new(1);
    let requests =
        [send_request(&mut world, 1, 9, b"1", LONG), send_request(&mut world, 1, 9, b"2", LONG)];
    for request in requests {
        world.until(|world| !results(world, 1, request).is_empty());
        assert_eq!(
            results(&mut world, 1, request),
            [Err(CallError::Unreachable(LinkError::TimedOut))]
        );
    }
}

#[test]
fn request_from_unadmitted_member_is_refused() {
    let mut world = World::pair();
    world.end(2).view.admits = false;
    let request = send_request(&mut world, 1, 2, b"?", LONG);
    assert_eq!(wait_for_result(&mut world, 1, request), Err(CallError::Refused));
    assert!(received(&mut world, 2).is_empty());
    assert_eq!(world.end(2).app.counters().requests_refused, 1);
}

#[test]
fn lost_link_fails_pending_requests() {
    let mut world = World::pair();
    let request = send_request(&mut world, 1, 2, b"?", Duration::from_secs(300));
    wait_for_request(&mut world, 2);
    world.blackholed.insert(2);
    assert_eq!(wait_for_result(&mut world, 1, request), Err(CallError::Lost));
}

#[test]
fn requests_beyond_stream_credit_are_queued() {
    let mut world = World::new(2);
    let total = IN_FLIGHT * 2;
    let requests: Vec<_> =
        (0..total).map(|_| send_request(&mut world, 1, 2, b"?", LONG * 10)).collect();
    let mut answered = 0;
    while answered < total {
        world.until(|world| received(world, 2).len() > answered);
        assert!(received(&mut world, 2).len() - answered <= IN_FLIGHT, "stream credit exceeded");
        for (token, ..) in received(&mut world, 2).split_off(answered) {
            respond(&mut world, 2, token, Ok(vec![1]));
            answered += 1;
        }
    }
    for request in requests {
        world.until(|world| !results(world, 1, request).is_empty());
        assert_eq!(results(&mut world, 1, request), [Ok(vec![1])]);
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn requests_beyond_a_share_of_the_memory_wait_at_their_sender() {
    // One sender can hold a third of the budget at either end, so it takes several to exceed a
    // topic's half.
    let mut world = World::new(5);
    let senders = [1, 3, 4, 5];
    let requests: Vec<_> = senders
        .into_iter()
        .flat_map(|n| [n; 16])
        .map(|n| (n, send_to_topic(&mut world, n, "put", REQUEST_MAX)))
        .collect();

    world.run(Duration::from_secs(20));
    let admitted = received(&mut world, 2).len();
    assert!((16..=REQUEST_BYTES_TOTAL / REQUEST_MAX / 2).contains(&admitted), "{admitted}");

    // Another topic is not affected.
    let other = send_to_topic(&mut world, 1, "other", REQUEST_MAX);
    world.until(|world| received(world, 2).len() > admitted);

    for answered in 0..=requests.len() {
        world.until(|world| received(world, 2).len() > answered);
        let token = received(&mut world, 2)[answered].0;
        respond(&mut world, 2, token, Ok(vec![1]));
    }
    for (n, request) in requests.into_iter().chain([(1, other)]) {
        world.until(|world| !results(world, n, request).is_empty());
        assert_eq!(results(&mut world, n, request), [Ok(vec![1])]);
    }
}

#[test]
fn hung_peer_exhausts_only_its_own_share_of_the_outgoing_budget() {
    let mut world = World::new(3);
    let is_busy = |world: &mut World, to| {
        let request = send_request(world, 1, to, &[7; SMALL_MAX], LONG);
        world.settle();
        results(world, 1, request) == [Err(CallError::Busy)]
    };

    let admitted = (0..).take_while(|_| !is_busy(&mut world, 2)).count();
    let bytes = admitted * (CALL_OVERHEAD + SMALL_MAX);
    assert!(bytes < NodeLimits::default().outgoing_bytes / 2, "{admitted}");
    assert!(!is_busy(&mut world, 3));
}

#[test]
fn small_response_overtakes_large_ones() {
    let mut world = World::pair();
    for _ in 0..32 {
        send_to_topic(&mut world, 1, "download", 1);
    }
    let small = send_to_topic(&mut world, 1, "heartbeat", 2);
    world.until(|world| received(world, 2).len() == 33);

    let (large, small_token): (Vec<_>, Vec<_>) =
        received(&mut world, 2).into_iter().partition(|(_, _, body)| body.len() == 1);
    for (token, ..) in large {
        respond(&mut world, 2, token, Ok(vec![7; REQUEST_MAX]));
    }
    world.run(RTT * 10);

    let before = world.now;
    respond(&mut world, 2, small_token[0].0, Ok(vec![1]));
    world.until(|world| !results(world, 1, small).is_empty());
    assert!(world.now.since(before) <= RTT * 2, "{:?}", world.now.since(before));
    assert!(world.end(2).app.parts.incoming.backlog_bytes() > 0, "downloads should be in progress");
}

#[test]
fn stream_of_unknown_type_is_refused() {
    let mut world = World::pair();
    let stream = world.end(1).transport.open_stream(&id(2)).expect("stream credit is available");
    assert_eq!(world.end(1).transport.stream(stream).write(&[200, 1, 2, 3]), Ok(4));
    world.until(|world| world.end(2).app.counters().streams_refused == 1);
    world.until(|world| world.end(1).transport.stream(stream).write(b"more").is_err());
    assert!(world.end(2).app.streams.len() == 0);
    let request = send_request(&mut world, 1, 2, b"still", LONG);
    let token = wait_for_request(&mut world, 2);
    respond(&mut world, 2, token, Ok(vec![]));
    assert_eq!(wait_for_result(&mut world, 1, request), Ok(vec![]));
}

#[test]
fn stalled_requests_do_not_block_lanes() {
    let mut world = World::pair();
    // The peer opens as many streams as it is allowed and sends a partial request on each.
    let mut open = 0;
    while let Some(stream) = world.end(1).transport.open_stream(&id(2)) {
        let bytes = [header(stream_type::REQUEST, 50_000), vec![7; 40_000]].concat();
        assert!(world.end(1).transport.stream(stream).write(&bytes).is_ok());
        open += 1;
    }
    assert_eq!(open, STREAMS_IDLE);
    world.run(Duration::from_secs(2));
    world.frame(1, 2, ifrit_core::Lane::Urgent, b"urgent");
    let before = world.now;
    world.until(|world| world.end(2).frames.len() == 1);
    assert!(world.now.since(before) < Duration::from_millis(20), "{:?}", world.now.since(before));
    let now = world.at();
    world.end(1).transport.close(now, id(2), ifrit_core::DisconnectReason::Drained);
    world.until(|world| world.end(2).app.streams.len() == 0);
    assert_eq!(
        world.end(2).app.parts.incoming.usage().count(),
        0,
        "lost link should leave no state"
    );
}

#[test]
fn unsent_requests_survive_link_loss() {
    let mut world = World::pair();
    let total = IN_FLIGHT + 8;
    let requests: Vec<_> = (0..total).map(|_| send_request(&mut world, 1, 2, b"?", LONG)).collect();
    world.until(|world| received(world, 2).len() >= 8);
    let sent = world.end(1).app.counters().requests_out as usize;
    assert!(sent < total, "some requests should be waiting for credit");
    let now = world.at();
    world.end(2).transport.close(now, id(1), ifrit_core::DisconnectReason::Drained);
    world.until(|world| received(world, 2).len() >= total - 8);
    let lost =
        requests.iter().filter(|request| !results(&mut world, 1, **request).is_empty()).count();
    assert!(lost > 0 && lost < total, "{lost} of {total} requests were in flight");
}

/// Sends more requests than a link carries at once, and returns the last one.
fn queue_requests(world: &mut World) -> RequestId {
    for _ in 0..IN_FLIGHT {
        send_request(world, 1, 2, b"?", LONG * 10);
    }
    send_request(world, 1, 2, b"last", LONG * 10)
}

/// Closes the link once it is in use, and waits until member 1 has dialled again or given up.
fn lose_link(world: &mut World, last: RequestId) {
    wait_for_request(world, 2);
    let dials = world.end(1).transport.counters().dials;

    let now = world.at();
    world.end(2).transport.close(now, id(1), ifrit_core::DisconnectReason::Drained);
    world.until(|world| {
        world.end(1).transport.counters().dials > dials || !results(world, 1, last).is_empty()
    });
}

/// Waits until the request with the body `last` has arrived, and asserts that it has not failed
/// instead.
fn assert_arrives(world: &mut World, last: RequestId) {
    world.until(|world| {
        let has_arrived = received(world, 2).iter().any(|(_, _, body)| body == b"last");
        has_arrived || !results(world, 1, last).is_empty()
    });
    assert_eq!(results(world, 1, last), []);
}

#[test]
fn unsent_requests_survive_the_loss_of_the_link_dialled_for_them() {
    let mut world = World::new(2);
    let last = queue_requests(&mut world);

    lose_link(&mut world, last);
    assert_arrives(&mut world, last);
}

#[test]
fn urgent_frames_overtake_requests() {
    let mut world = World::pair();
    for _ in 0..8 {
        send_request(&mut world, 1, 2, &vec![0; REQUEST_MAX / 4], LONG);
    }
    world.run(Duration::from_millis(20));
    let before = world.now;
    world.frame(1, 2, ifrit_core::Lane::Urgent, b"you are accused");
    world.until(|world| world.end(2).frames.len() == 1);
    assert!(
        world.now.since(before) <= crate::transport::tests::world::RTT * 2,
        "{:?}",
        world.now.since(before)
    );
    assert!(received(&mut world, 2).len() < 8, "bulk data should still be in flight");
}

/// Makes members `first` to `last` send `count` requests each to member 2, then blackholes them so
/// that the responses are never read.
fn fill_with_unread_responses(world: &mut World, first: u8, last: u8, count: usize) {
    for n in first..=last {
        for _ in 0..count {
            send_request(world, n, 2, b"much", LONG);
        }
    }
    let expected = usize::from(last - first + 1) * count;
    world.until(|world| received(world, 2).len() == expected);
    for n in first..=last {
        world.blackholed.insert(n);
    }
    for (token, _, _) in received(world, 2) {
        respond(world, 2, token, Ok(vec![7; REQUEST_MAX]));
    }
}

#[test]
fn unread_responses_are_bounded_per_peer() {
    let mut world = World::new(3);

    // Each topic has its own congestion window.
    for topic in 0..20 {
        let topic = crate::Topic::new(topic.to_string()).expect("topic is valid");
        world.session(2).requests().set_handler_concurrency(topic.clone(), usize::MAX);
        world.session(3).requests().send_on_topic(id(2), topic, "much".into(), LONG);
    }
    world.until(|world| received(world, 2).len() == 20);
    world.blackholed.insert(3);
    for (token, _, _) in received(&mut world, 2) {
        respond(&mut world, 2, token, Ok(vec![7; REQUEST_MAX]));
    }

    let (_, responses) = world.end(2).app.buffered_bytes();
    assert!(
        responses <= RESPONSE_BYTES_PER_PEER && responses > RESPONSE_BYTES_PER_PEER / 2,
        "{responses}"
    );
}

#[test]
fn unread_responses_do_not_starve_other_peers() {
    let mut world = World::new(8);
    fill_with_unread_responses(&mut world, 3, 8, RESPONSE_QUEUE_BYTES / REQUEST_MAX / 5);
    let incoming = &world.end(2).app.parts.incoming;
    let responses = incoming.backlog_bytes();
    assert!(
        responses <= RESPONSE_QUEUE_BYTES && responses > RESPONSE_QUEUE_BYTES - 2 * REQUEST_MAX,
        "{responses}"
    );
    world.end(2).app_events.clear();
    let request = send_request(&mut world, 1, 2, b"one", LONG);
    let token = wait_for_request(&mut world, 2);
    respond(&mut world, 2, token, Ok(vec![1; REQUEST_MAX]));
    assert_eq!(wait_for_result(&mut world, 1, request).map(|body| body.len()), Ok(REQUEST_MAX));
    assert_eq!(world.end(2).app.buffered_bytes(), (0, 0), "dead links should hold no memory");
}

#[test]
fn incomplete_requests_do_not_starve_other_peers() {
    let mut world = World::new(23);
    // One peer uses its whole quota for long-running requests.
    for _ in 0..4 {
        send_request(&mut world, 23, 2, &vec![7; REQUEST_MAX], Duration::from_secs(600));
    }
    world.until(|world| received(world, 2).len() == 4);
    world.end(2).app_events.clear();
    // Members 3 to 22 each send four requests without the last byte and keep their links open.
    for n in 3..=22 {
        for _ in 0..4 {
            send_incomplete(&mut world, n, REQUEST_MAX);
        }
    }
    world.run(Duration::from_secs(20));
    assert!(world.end(2).app.buffered_bytes().0 > REQUEST_BYTES_TOTAL / 3);

    let request = send_request(&mut world, 1, 2, &vec![1; REQUEST_MAX], LONG);
    let token = wait_for_request(&mut world, 2);
    respond(&mut world, 2, token, Ok(vec![1]));
    assert_eq!(wait_for_result(&mut world, 1, request), Ok(vec![1]));
    assert!(world.end(2).app.buffered_bytes().0 <= REQUEST_BYTES_TOTAL);
}

#[test]
fn incomplete_responses_are_bounded() {
    let mut world = World::new(3);
    let count = RESPONSE_BYTES_FROM_PEER / REQUEST_MAX + 4;
    let requests: Vec<_> =
        (0..count).map(|_| send_request(&mut world, 1, 2, b"?", LONG * 10)).collect();
    world.until(|world| received(world, 2).len() == count);
    let streams = world.end(2).app.parts.incoming.streams();
    let mut left: Vec<_> = streams.into_iter().map(|stream| (stream, REQUEST_MAX)).collect();
    while left.iter().any(|(_, left)| *left > 0) {
        for (stream, left) in &mut left {
            let bytes = vec![REPLY_BODY; (*left).min(LINK_WINDOW as usize)];
            // An error means that the requester has dropped the response.
            *left -= world.end(2).transport.stream(*stream).write(&bytes).unwrap_or(*left);
        }
        world.settle();
        world.run(Duration::from_millis(1));
        assert!(world.end(1).app.parts.outgoing.response_bytes() <= RESPONSE_BYTES_FROM_PEER);
    }
    world.run(Duration::from_secs(1));
    let ended = requests
        .iter()
        .filter(|request| results(&mut world, 1, **request) == [Err(CallError::Lost)]);
    assert!(ended.count() >= 3);
    let request = send_request(&mut world, 1, 3, b"one", LONG);
    let token = wait_for_request(&mut world, 3);
    respond(&mut world, 3, token, Ok(vec![1; REQUEST_MAX]));
    assert_eq!(wait_for_result(&mut world, 1, request).map(|body| body.len()), Ok(REQUEST_MAX));
}

#[test]
fn response_to_partial_request_leaves_no_stream_open() {
    let mut world = World::new(2);
    let request = send_incomplete(&mut world, 1, 1000);
    world.until(|world| world.end(2).app.counters().request_bytes_in == 999);
    let stream = world.end(2).app.parts.incoming.streams()[0];
    assert_eq!(world.end(2).transport.stream(stream).write(&[REPLY_BODY]), Ok(1));
    world.end(2).transport.stream(stream).finish();
    world.until(|world| results(world, 1, request) == [Ok(vec![])]);
    world.run(Duration::from_secs(1));
    assert_eq!(world.end(2).transport.remote_streams(&id(1)), 0);
}

fn send_to_addr(world: &mut World, from: u8, addr: SocketAddr) -> RequestId {
    world.session(from).requests().send(addr, "whoever".into(), LONG)
}

fn responder(world: &mut World, n: u8, request: RequestId) -> Option<MemberId> {
    let reply = |event: &NodeEvent| match event {
        NodeEvent::Reply { id, from, .. } if *id == request => Some(*from),
        _ => None,
    };
    world.end(n).app_events.iter().find_map(reply).flatten()
}

#[test]
fn request_by_address_identifies_responder() {
    let mut world = World::new(2);
    // Two concurrent requests share one dial.
    let requests = [send_to_addr(&mut world, 1, addr(2)), send_to_addr(&mut world, 1, addr(2))];
    world.until(|world| received(world, 2).len() == 2);
    assert_eq!(world.end(1).transport.counters().dials, 1);
    for (token, from, body) in received(&mut world, 2) {
        assert_eq!((from, &body[..]), (id(1), &b"whoever"[..]));
        respond(&mut world, 2, token, Ok(b"me".to_vec()));
    }
    for request in requests {
        world.until(|world| !results(world, 1, request).is_empty());
        assert_eq!(results(&mut world, 1, request), [Ok(b"me".to_vec())]);
        assert_eq!(responder(&mut world, 1, request), Some(id(2)));
    }
    // An existing link is reused, regardless of which side dialled it.
    for (from, to) in [(1, 2), (2, 1)] {
        world.end(to).app_events.clear();
        send_to_addr(&mut world, from, addr(to));
        wait_for_request(&mut world, to);
    }
    assert_eq!(
        (world.end(1).transport.counters().dials, world.end(2).transport.counters().dials),
        (1, 0)
    );
}

#[test]
fn failed_request_by_address_reports_one_result() {
    let mut world = World::new(1);
    let unreachable = send_to_addr(&mut world, 1, addr(9));
    assert_eq!(
        wait_for_result(&mut world, 1, unreachable),
        Err(CallError::Unreachable(LinkError::TimedOut))
    );
    assert_eq!(responder(&mut world, 1, unreachable), None);
    let to_self = send_to_addr(&mut world, 1, addr(1));
    assert_eq!(
        wait_for_result(&mut world, 1, to_self),
        Err(CallError::Unreachable(LinkError::Authentication))
    );
    let cancelled = send_to_addr(&mut world, 1, addr(9));
    let now = world.at();
    let end = world.end(1);
    end.session(now).requests().cancel(cancelled);
    assert_eq!(wait_for_result(&mut world, 1, cancelled), Err(CallError::Cancelled));
    let (now, short) = (world.at(), Duration::from_secs(1));
    let end = world.end(1);
    let late = end.session(now).requests().send(addr(9), "?".into(), short);
    assert_eq!(wait_for_result(&mut world, 1, late), Err(CallError::NotSent));
    // A member of another cluster counts as unreachable.
    let outsider = identity(&authority(1), 7);
    world.start_as(7, &outsider);
    let foreign = send_to_addr(&mut world, 1, addr(7));
    assert_eq!(
        wait_for_result(&mut world, 1, foreign),
        Err(CallError::Unreachable(LinkError::Authentication))
    );
}

#[test]
fn echo_is_handled_without_notifying_application() {
    let mut world = World::new(2);
    let now = world.at();
    let end = world.end(1);
    let ping = end.session(now).requests().send(Target::Echo(id(2)), Bytes::new(), LONG);
    assert_eq!(wait_for_result(&mut world, 1, ping), Ok(vec![]));
    assert!(world.end(2).app_events.is_empty(), "{:?}", world.end(2).app_events);
    assert_eq!(world.end(2).app.counters().requests_in, 0);
    assert!(world.ends.values().all(|end| end.app.streams.len() == 0));
    world.end(2).view.admits = false;
    let now = world.at();
    let end = world.end(1);
    let ping = end.session(now).requests().send(Target::Echo(id(2)), Bytes::new(), LONG);
    assert_eq!(
        wait_for_result(&mut world, 1, ping),
        Err(CallError::Refused),
        "only live members should get a response"
    );
}

#[test]
fn recipient_refuses_oversized_body() {
    for (len, refused) in [(ECHO_MAX, 0), (ECHO_MAX + 1, 1)] {
        let mut world = World::pair();
        let stream =
            world.end(1).transport.open_stream(&id(2)).expect("stream credit is available");
        let bytes = [header(stream_type::ECHO, len), vec![7; len]].concat();
        assert_eq!(world.end(1).transport.stream(stream).write(&bytes), Ok(bytes.len()));
        world.run(Duration::from_secs(1));
        assert_eq!(world.end(2).app.counters().requests_refused, refused);
    }
}

#[test]
fn recipient_limits_open_requests_per_peer() {
    let mut world = World::pair();
    let mut opened = 0;
    world.until(|world| {
        let transport = &mut world.end(1).transport;
        while opened <= REQUESTS_FROM_PEER
            && let Some(stream) = transport.open_stream(&id(2))
        {
            let header = Header {
                flow: Flow::of_type(stream_type::ECHO),
                len: 1,
                waits: true,
                time: REQUEST_TIMEOUT_MAX,
            };
            assert_eq!(transport.stream(stream).write(&header.encode()), Ok(9));
            opened += 1;
        }
        opened > REQUESTS_FROM_PEER
    });
    world.run(Duration::from_secs(1));
    assert_eq!(world.end(2).app.counters().requests_refused, 1);
}

#[test]
fn downloads_beyond_the_memory_for_responses_wait() {
    const LEN: usize = 64 * 1024;
    let mut world = World::pair();
    world.end(2).app.parts.incoming = super::IncomingRequests::new(32 * LEN);

    // The first download shows the size of the topic's responses.
    for count in [1, 64] {
        let requests =
            Vec::from_iter((0..count).map(|_| send_to_topic(&mut world, 1, "download", 1)));
        while requests.iter().any(|request| results(&mut world, 1, *request).is_empty()) {
            // All running handlers return at the same time.
            world.run(RTT * 20);
            for (token, ..) in received(&mut world, 2) {
                respond(&mut world, 2, token, Ok(vec![7; LEN]));
            }
        }

        for request in requests {
            assert_eq!(results(&mut world, 1, request).remove(0).err(), None);
        }
    }
}

#[test]
fn gossip_cannot_have_a_topic() {
    let topic = Topic::new("invented").expect("topic is valid");
    let header = Header::of(Flow { stream_type: stream_type::GOSSIP, topic });
    assert!(Header::parse(&header.encode()).is_none());
}
