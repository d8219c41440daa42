//! R26: one-way application messages.

use super::{converged, s};
use ifrit_core::{
    Inbox, Lane, MemberId, Misbehaviour, Mono, Notification, Refused, SendError,
    internals::{FRAME_MESSAGE, FRAME_MESSAGE_ACCEPTED, FRAME_MESSAGE_PART},
    limits::{FRAME_WORK, MESSAGE_MAX, WORK_BURST, WORK_PER_SECOND},
    view::State,
};
use ifrit_node::NodeEvent;
use ifrit_sim::{
    Options, Setup, World, run,
    scenario::Scenario,
    world::{AdversaryCtx, Interceptor, Message, Observation},
};
use std::net::SocketAddr;

/// Returns the outcomes of the messages that `sender` has sent.
fn outcomes(world: &World, sender: usize) -> Vec<Result<(), SendError>> {
    let own = world.observations().iter().filter(|seen| seen.observer == sender);
    own.filter_map(|seen| match seen.notice {
        Notification::Sent { result, .. } => Some(result),
        _ => None,
    })
    .collect()
}

#[test]
fn r26_messages_are_delivered_in_order_under_loss() {
    let text = include_str!("../../scenarios/messages.toml");
    let outcome = run(&Scenario::parse("messages", text, Some(30)).unwrap(), 1, Options::default());
    let violations = outcome.unwrap().violations;
    assert!(violations.is_empty(), "{violations:?}");
}

#[test]
fn r26_slow_recipient_blocks_only_messages() {
    let mut world = World::converged(Setup::new(5, 1).quic());
    world.with_node(1, |node, now| node.set_inbox(now, Inbox::Paused));
    let fill = |world: &mut World| {
        (0..100).take_while(|_| world.send_message(0, 1, &[7; MESSAGE_MAX]).is_ok()).count()
    };
    let sent = fill(&mut world);
    world.run_for(s(30));
    assert_eq!(world.send_message(0, 1, b""), Err(Refused::Backpressure));
    assert_eq!((outcomes(&world, 0), world.removals(Mono(0))), (vec![], vec![]));
    world.publish(0, "key", Some(b"value"));
    world.run_until_condition(s(1), |world| world.all_have_values_of(0)).unwrap();

    world.with_node(1, |node, now| node.set_inbox(now, Inbox::Open));
    world.run_for(s(1));
    assert_eq!(outcomes(&world, 0), vec![Ok(()); sent]);
    assert_eq!(fill(&mut world), sent);
}

#[test]
fn r26_every_message_to_a_crashed_member_has_an_outcome() {
    let mut world = converged(40, 3, 1);
    let neighbour = world.linked(0)[0];
    let stranger = (1..40).find(|node| !world.linked(0).contains(node)).unwrap();
    for to in [neighbour, stranger] {
        world.crash(to);
        world.send_message(0, to, b"hello").unwrap();
    }
    let are_down =
        |world: &World| [neighbour, stranger].iter().all(|to| world.all_see(*to, State::Down));
    world.run_until_condition(s(20), are_down).unwrap();
    let outcomes = outcomes(&world, 0);
    assert!(outcomes.len() == 2 && outcomes.iter().all(Result::is_err), "{outcomes:?}");
}

#[test]
fn r26_endless_message_closes_the_link() {
    let mut world = converged(5, 3, 1);
    world.mark_byzantine(1);
    world.inject_frame(1, 0, Lane::App, &[FRAME_MESSAGE_ACCEPTED]);
    for _ in 0..70 {
        world.inject_frame(1, 0, Lane::App, &[FRAME_MESSAGE_PART; 1001]);
    }
    world.run_for(s(1));
    assert_eq!(outcomes(&world, 0), [], "an unsolicited response is not an outcome");
    assert!(world.observations().iter().any(|seen| {
        matches!(seen.notice, Notification::Misbehaviour { kind: Misbehaviour::TooLarge, .. })
    }));
}

#[test]
fn r26_idle_link_stays_open_while_the_peer_uses_it() {
    let mut world = World::converged(Setup::new(12, 1).rings(1).quic());
    world.run_for(s(60));
    let peer = (1..12).find(|node| !world.linked(0).contains(node)).unwrap();
    // Member 0 dials the link, so it is the one that closes it when idle.
    for uses_request in [false, true] {
        world.send_message(0, peer, b"hello").unwrap();
        world.run_for(s(1));
        world.with_node(0, |node, now| node.set_inbox(now, Inbox::Paused));
        let to = world.id(0);
        if uses_request {
            world.with_node(peer, |node, now| node.requests(now).send(to, "".into(), s(600)));
        } else {
            world.send_message(peer, 0, b"reply").unwrap();
        }
        world.run_for(s(60));
        world.with_node(0, |node, now| node.set_inbox(now, Inbox::Open));
        world.run_for(s(1));
        assert_eq!(outcomes(&world, peer), [Ok(())]);
        let events = world.take_node_events(peer);
        assert!(!events.iter().any(|event| matches!(event, NodeEvent::Reply { .. })), "{events:?}");
    }
}

/// Sends the smallest frames that need a response, at about three times the budget.
#[derive(Debug)]
struct MessageFlooder(MemberId);

impl Interceptor for MessageFlooder {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + s(1) / 100);
        for _ in 0..3_000 {
            ctx.send_frame(self.0, Lane::App, vec![FRAME_MESSAGE]);
        }
    }

    fn on_receive(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        !matches!(message, Message::Frame(Lane::App, _))
    }
}

#[test]
fn r11_message_flood_is_rate_limited_and_starves_no_other_sender() {
    let mut world = converged(5, 7, 1);
    world.corrupt(1, Box::new(MessageFlooder(world.id(0))));
    world.run_for(s(1) / 2);
    world.send_message(2, 0, b"hello").unwrap();
    world.run_for(s(1) / 2);
    assert_eq!((outcomes(&world, 2), world.removals(Mono(0))), (vec![Ok(())], vec![]));
    let is_message = |seen: &&Observation| matches!(seen.notice, Notification::Message { .. });
    let delivered = world.observations().iter().filter(is_message).count() as u64;
    let budget = (WORK_PER_SECOND + 2 * WORK_BURST) / FRAME_WORK;
    assert!((budget / 4..=budget).contains(&delivered), "{delivered} of {budget}");
}

/// Delays the verdict on a member indefinitely, by dropping its answers on every path.
#[derive(Debug)]
struct NoAnswers;

impl Interceptor for NoAnswers {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        matches!(message, Message::Frame(..))
    }

    fn on_send_packet(&mut self, _: &mut AdversaryCtx<'_>, _: SocketAddr, _: &[u8]) -> bool {
        false
    }
}

#[test]
fn r26_restarted_member_is_heard_before_it_has_passed_a_test() {
    let mut world = converged(3, 7, 1);
    world.crash(0);
    world.run_until_condition(s(20), |world| world.all_see(0, State::Down)).unwrap();
    world.corrupt(0, Box::new(NoAnswers));
    world.restart(0);
    world.run_until_condition(s(20), |world| world.member(0).view().joined()).unwrap();
    world.send_message(0, 1, b"hello").unwrap();
    world.run_until_condition(s(5), |world| !outcomes(world, 0).is_empty()).unwrap();
    assert_eq!(world.sees(1, 0).unwrap().state, State::Down);
    assert_eq!(outcomes(&world, 0), [Ok(())]);
}
