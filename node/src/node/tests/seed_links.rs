//! Moving a link from a relay's address to the address that the peer advertises.

use super::*;
use crate::{
    Target,
    limits::{SEED_LINK_MOVE_DELAY_MAX, SEED_LINK_MOVE_INTERVAL},
};

#[test]
fn relayed_seed_link_moves_to_advertised_address() {
    let mut world = World::new();
    world.relayed_pair = Some([1, 2]);
    world.start(1, &[]);
    world.start(2, &[9]);
    world.until(|world| world.all_live(2));
    world.until(|world| world.ends[&2].node.transport.member_at(addr(1)) == Some(id(1)));
    world.relayed_pair = None;
    let request = world.send_request(2, 1, b"?");
    world.until(|world| world.first_request(1).is_some());
    let (token, ..) = world.first_request(1).expect("request has arrived");
    world.respond(1, token, Ok(b"!".to_vec()));
    world.until(|world| world.reply(2, request).is_some());
    assert_eq!(world.reply(2, request), Some(Ok(b"!".to_vec())));
}

/// Returns two members, of which 2 has just joined through a relayed link to 1.
fn joined_through_relay() -> World {
    let mut world = World::new();
    world.relayed_pair = Some([1, 2]);
    world.start(1, &[]);
    world.start(2, &[9]);
    world.until(|world| world.ends[&2].view().joined());
    world
}

fn is_moving(world: &mut World) -> bool {
    world.ends[&2].node.transport.is_dialing(&id(1))
}

fn has_moved(world: &mut World) -> bool {
    world.ends[&2].node.transport.member_at(addr(1)) == Some(id(1))
}

/// Checks that a request succeeds although it is slow, and that the link has moved afterwards.
fn assert_slow_request_succeeds(mut world: World, from: u8, to: u8) {
    let request = world.send_request(from, to, b"?");
    world.run(SEED_LINK_MOVE_INTERVAL * 3);
    let (token, ..) = world.first_request(to).expect("request has arrived");
    world.respond(to, token, Ok(b"!".to_vec()));
    world.until(|world| world.reply(from, request).is_some());
    assert_eq!(world.reply(from, request), Some(Ok(b"!".to_vec())));
    world.until(has_moved);
}

#[test]
fn first_request_in_either_direction_succeeds() {
    assert_slow_request_succeeds(joined_through_relay(), 2, 1);
    assert_slow_request_succeeds(joined_through_relay(), 1, 2);
}

#[test]
fn request_during_the_handshake_succeeds() {
    let mut world = joined_through_relay();
    world.until(is_moving);
    assert_slow_request_succeeds(world, 2, 1);
}

/// Drivers handle datagrams, then the application's calls, and only then poll.
#[test]
fn request_in_the_turn_that_completes_the_handshake_succeeds() {
    let mut world = joined_through_relay();
    world.until(is_moving);
    world.until(|world| world.wire.values().any(|(from, ..)| *from == addr(1)));
    let now = world.at();
    let responses: BTreeMap<_, _>;
    (responses, world.wire) =
        std::mem::take(&mut world.wire).into_iter().partition(|(_, (from, ..))| *from == addr(1));
    for (from, _, bytes) in responses.into_values() {
        world.ends.get_mut(&2).unwrap().receive(now, from, &bytes, &mut world.shared);
    }
    assert_slow_request_succeeds(world, 2, 1);
}

#[test]
fn pending_message_delays_the_move() {
    let mut world = joined_through_relay();
    world.until(is_moving);
    // The handshake completes, but the relay delivers neither the message nor its confirmation.
    world.relayed_pair = None;
    world.call(2, |node, now| node.send(now, id(1), b"hello")).unwrap();
    world.run(RTT * 10);
    assert_eq!(world.ends[&2].node.messages.len(), 1, "the message is pending, not lost");
    world.relayed_pair = Some([1, 2]);
    world.until(has_moved);
}

#[test]
fn delay_starts_when_the_member_joins() {
    let mut world = World::new();
    world.rtt = Duration::from_millis(800);
    world.relayed_pair = Some([1, 2]);
    world.start(1, &[]);
    world.start(2, &[9]);
    world.until(|world| world.ends[&2].view().joined());
    let joined = world.now;
    world.until(is_moving);
    assert!(world.now.since(joined) >= SEED_LINK_MOVE_INTERVAL);
}

#[test]
fn busy_link_moves_eventually() {
    let mut world = joined_through_relay();
    for _ in 0..SEED_LINK_MOVE_DELAY_MAX.as_secs() + 5 {
        world.send_request(2, 1, b"unanswered");
        world.run(Duration::from_secs(1));
    }
    assert!(has_moved(&mut world));
}

#[test]
fn steady_traffic_in_both_directions_survives_the_move() {
    let mut world = joined_through_relay();
    world.until(|world| world.all_live(2));
    let mut requests = Vec::new();
    let mut rounds_after_move = 0;
    while rounds_after_move < 10 {
        assert!(requests.len() < 10_000, "the link has not moved");
        for (from, to) in [(1, 2), (2, 1)] {
            world.call(from, |node, now| node.send(now, id(to), b"hello")).unwrap();
            let echo = Target::Echo(id(to));
            let request =
                world.call(from, |node, now| node.requests(now).send(echo, "?".into(), LONG));
            requests.push((from, request));
        }
        world.run(world.rtt / 2);
        rounds_after_move += usize::from(has_moved(&mut world));
    }
    world.run(Duration::from_secs(1));
    for (from, request) in &requests {
        assert_eq!(world.reply(*from, *request), Some(Ok(b"?".to_vec())));
    }
    let events = world.ends.values().flat_map(|end| &end.events);
    let confirmed = events.filter(|event| matches!(event, NodeEvent::Sent { result: Ok(()), .. }));
    assert_eq!(confirmed.count(), requests.len());
}

#[test]
fn request_outlasts_the_move_and_the_old_link_closes_afterwards() {
    let mut world = joined_through_relay();
    let request = world.call(2, |node, now| node.requests(now).send(id(1), "?".into(), LONG * 4));
    world.until(has_moved);
    world.run(SEED_LINK_MOVE_DELAY_MAX + LONG);
    let (token, ..) = world.first_request(1).expect("request has arrived");
    world.respond(1, token, Ok(b"!".to_vec()));
    world.until(|world| world.reply(2, request).is_some());
    assert_eq!(world.reply(2, request), Some(Ok(b"!".to_vec())));
    world.until(|world| world.ends[&2].node.transport.retired_link(&id(1)).is_none());
}
