//! R34: one-way application messages.

use super::{converged, s};
use ifrit_core::{
    Inbox, Lane, MESSAGE_MAX, MemberId, Misbehaviour, Mono, Notification, Refused, SendError,
    internals::{
        FRAME_MESSAGE, FRAME_MESSAGE_ACCEPTED, FRAME_MESSAGE_PART, FRAME_WORK, WORK_BURST,
        WORK_PER_SECOND,
    },
    params::Preset,
    view::State,
};
use ifrit_node::{NodeEvent, Target};
use ifrit_sim::{
    Setup, World, run,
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

/// Encodes a numbered frame of the application lane.
fn frame(tag: u8, sequence: u32, content: &[u8]) -> Vec<u8> {
    [&[tag], &sequence.to_be_bytes()[..], content].concat()
}

/// Returns the number of notifications that satisfy `matches`, on all members.
fn count(world: &World, matches: impl Fn(&Notification) -> bool) -> usize {
    world.observations().iter().filter(|seen| matches(&seen.notice)).count()
}

#[test]
fn r34_messages_are_delivered_in_order_under_loss() {
    let text = include_str!("../../../sim/scenarios/messages.toml");
    let scenario = Scenario::parse("messages", text, Some(30)).unwrap();
    let outcome = run(&scenario, 1);

    let violations = outcome.unwrap().violations;
    assert!(violations.is_empty(), "{violations:?}");
}

#[test]
fn r34_slow_recipient_blocks_only_messages() {
    let mut world = World::converged(Setup::new(5, 1).quic());
    world.with_node(1, |node, now| node.set_inbox(now, Inbox::Paused));

    // Sends messages until one is refused, and returns the number sent.
    let fill = |world: &mut World| {
        (0..100).take_while(|_| world.send_message(0, 1, &[7; MESSAGE_MAX]).is_ok()).count()
    };
    let sent = fill(&mut world);
    world.run_for(s(30));
    assert_eq!(world.send_message(0, 1, b""), Err(Refused::Backpressure));
    assert_eq!((outcomes(&world, 0), world.removals(Mono::ORIGIN)), (vec![], vec![]));

    // Values still spread.
    world.publish(0, "key", Some(b"value"));
    world.run_until_condition(s(1), |world| world.all_have_values_of(0)).unwrap();

    world.with_node(1, |node, now| node.set_inbox(now, Inbox::Open));
    world.run_for(s(1));
    assert_eq!(outcomes(&world, 0), vec![Ok(()); sent]);
    assert_eq!(fill(&mut world), sent);
}

#[test]
fn r34_every_message_to_a_crashed_member_has_an_outcome() {
    let mut world = converged(40, 3, 1);
    let neighbour = world.linked(0)[0];
    let non_neighbour = (1..40).find(|node| !world.linked(0).contains(node)).unwrap();

    for to in [neighbour, non_neighbour] {
        world.crash(to);
        world.send_message(0, to, b"hello").unwrap();
    }
    let are_down =
        |world: &World| [neighbour, non_neighbour].iter().all(|to| world.all_see(*to, State::Down));
    world.run_until_condition(s(20), are_down).unwrap();

    let outcomes = outcomes(&world, 0);
    assert!(outcomes.len() == 2 && outcomes.iter().all(Result::is_err), "{outcomes:?}");
}

#[test]
fn r34_endless_message_closes_the_link() {
    let mut world = converged(5, 3, 1);
    world.mark_byzantine(1);

    world.inject_frame(1, 0, Lane::App, &frame(FRAME_MESSAGE_ACCEPTED, 0, &[]));
    for sequence in 1..=70 {
        world.inject_frame(1, 0, Lane::App, &frame(FRAME_MESSAGE_PART, sequence, &[0; 1000]));
    }
    world.run_for(s(1));

    assert_eq!(outcomes(&world, 0), [], "an unsolicited response is not an outcome");
    assert!(world.observations().iter().any(|seen| {
        matches!(seen.notice, Notification::Misbehaviour { kind: Misbehaviour::TooLarge, .. })
    }));
}

#[test]
fn r34_idle_link_stays_open_while_the_peer_uses_it() {
    let mut world = World::converged(Setup::new(12, 1).rings(1).quic());
    world.run_for(s(60));
    let peer = (1..12).find(|node| !world.linked(0).contains(node)).unwrap();

    // Member 0 dials the link, so it is the one that closes it when idle.
    for uses_request in [false, true] {
        world.send_message(0, peer, b"hello").unwrap();
        world.run_for(s(1));

        // The peer's message or request stays unanswered for a minute.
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
struct MessageFlooder {
    victim: MemberId,
    sequence: u32,
}

impl Interceptor for MessageFlooder {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + s(1) / 100);
        for _ in 0..3_000 {
            ctx.send_frame(self.victim, Lane::App, frame(FRAME_MESSAGE, self.sequence, &[]));
            self.sequence += 1;
        }
    }

    fn on_receive(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        !matches!(message, Message::Frame(Lane::App, _))
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r23_message_flood_is_rate_limited_and_starves_no_other_sender() {
    let mut world = converged(5, 7, 1);
    world.corrupt(1, Box::new(MessageFlooder { victim: world.id(0), sequence: 0 }));
    world.run_for(s(1) / 2);

    world.send_message(2, 0, b"hello").unwrap();
    world.run_for(s(1) / 2);
    assert_eq!((outcomes(&world, 2), world.removals(Mono::ORIGIN)), (vec![Ok(())], vec![]));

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
fn r34_restarted_member_is_heard_before_it_has_passed_a_liveness_check() {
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

/// A transport that loses the frame with this sequence number on the application lane, once.
#[derive(Debug)]
struct LosesFrame(Option<u8>);

impl Interceptor for LosesFrame {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        let Message::Frame(Lane::App, frame) = message else { return true };

        // The tag is followed by a big-endian sequence number, whose lowest byte suffices here.
        let lost = self.0.take_if(|sequence| *sequence == frame[4]);
        lost.is_none()
    }
}

#[test]
fn r34_lost_frame_is_reported_and_confirms_nothing() {
    // A whole message, the first or a middle part of one, and a response.
    for (lossy_member, sequence, len) in [(0, 0, 1), (0, 0, 60_000), (0, 1, 60_000), (1, 0, 1)] {
        let mut world = converged(3, 7, 1);
        world.corrupt(lossy_member, Box::new(LosesFrame(Some(sequence))));

        for _ in 0..2 {
            world.send_message(0, 1, &vec![7; len]).unwrap();
        }
        world.run_for(s(2));

        assert_eq!(outcomes(&world, 0), [Err(SendError::Lost); 2]);
        let is_truncated = |notice: &Notification| match notice {
            Notification::Message { bytes, .. } => bytes.len() != len,
            _ => false,
        };
        let is_gap = |notice: &Notification| {
            matches!(notice, Notification::Misbehaviour { kind: Misbehaviour::OutOfSequence, .. })
        };
        assert_eq!((count(&world, is_truncated), count(&world, is_gap)), (0, 1));
    }
}

#[test]
fn r34_stalled_lane_is_reported_once() {
    let is_stall =
        |notice: &Notification| matches!(notice, Notification::LaneStalled { lane: Lane::App, .. });

    // The frame is never written, or the message is never answered.
    for is_written in [false, true] {
        let mut world = World::converged(Setup::new(3, 1));
        world.send_message(0, 2, b"answered").unwrap();
        if is_written {
            world.corrupt(1, Box::new(MessageSink));
        } else {
            world.corrupt(0, Box::new(LosesFrame(Some(0))));
        }

        world.send_message(0, 1, b"hello").unwrap();
        world.run_for(s(60));
        assert_eq!(count(&world, is_stall), 1);
    }
}

/// Drops all incoming application frames, so that no message is answered.
#[derive(Debug)]
struct MessageSink;

impl Interceptor for MessageSink {
    fn on_receive(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        !matches!(message, Message::Frame(Lane::App, _))
    }
}

/// The traffic starts just before, during and just after the close, from either end.
#[test]
#[ignore = "slow; run by .ci/run"]
fn r34_closing_an_idle_link_loses_no_message_or_request() {
    let start = || {
        let mut world = World::converged(Setup::new(8, 1).rings(1).quic());
        world.run_for(s(30));
        let peer = (1..8).find(|node| !world.linked(0).contains(node)).unwrap();
        world.send_message(0, peer, b"hello").unwrap();
        world.run_for(s(1));
        (world, peer)
    };

    // Runs are deterministic, so a trial run tells when the link closes.
    let (mut world, peer) = start();
    let began = world.now();
    let is_closed = |world: &World| !world.linked(0).contains(&peer);
    world.run_until_condition(s(60), is_closed).unwrap();
    let idle = world.now().since(began);

    for early_ms in [12, 8, 6, 4, 2, 0] {
        for (from, to) in [(0, peer), (peer, 0)] {
            let (mut world, _) = start();
            world.run_for(idle - s(1) / 1000 * early_ms);

            let before = outcomes(&world, from).len();
            world.send_message(from, to, b"message").unwrap();
            let echo = Target::Echo(world.id(to));
            world.with_node(from, |node, now| node.requests(now).send(echo, "".into(), s(9)));
            world.run_for(s(10));

            assert_eq!(outcomes(&world, from)[before..], [Ok(())], "{early_ms} ms, from {from}");
            let events = world.take_node_events(from);
            let is_echoed =
                |event: &NodeEvent| matches!(event, NodeEvent::Reply { result: Ok(_), .. });
            assert!(events.iter().any(is_echoed), "{early_ms} ms, from {from}: {events:?}");

            // A paused inbox keeps the link draining for longer than a dial may take.
            let (mut world, _) = start();
            world.run_for(idle - s(1) / 1000 * early_ms);

            world.with_node(to, |node, now| node.set_inbox(now, Inbox::Paused));
            world.send_message(from, to, b"message").unwrap();
            world.run_for(s(1));
            world.send_message(to, from, b"reply").unwrap();
            world.run_for(s(25));
            world.with_node(to, |node, now| node.set_inbox(now, Inbox::Open));
            world.run_for(s(10));

            let both_ends = [outcomes(&world, from), outcomes(&world, to)].concat();
            assert_eq!(both_ends, [Ok(()); 3], "{early_ms} ms, from {from}");
        }
    }
}

/// QUIC closes a link after a minute of silence, without draining it.
#[test]
#[ignore = "slow; run by .ci/run"]
fn r34_silent_link_does_not_time_out_before_it_has_drained() {
    for preset in [Preset::Lan, Preset::Wan] {
        let mut setup = Setup::new(8, 1).rings(1).quic();
        setup.spec.preset = preset;
        let mut world = World::converged(setup);
        world.run_for(s(200));

        let peer = (1..8).find(|node| !world.linked(0).contains(node)).unwrap();
        world.with_node(peer, |node, now| node.set_inbox(now, Inbox::Paused));
        world.send_message(0, peer, b"hello").unwrap();
        world.run_for(s(200));

        world.with_node(peer, |node, now| node.set_inbox(now, Inbox::Open));
        let drained = |world: &World| world.member(0).counters().disconnects.idle;
        let before = drained(&world);
        world.run_for(s(200));

        assert_eq!(outcomes(&world, 0), [Ok(())], "{preset:?}");
        assert_eq!(drained(&world), before + 1, "{preset:?}");
    }
}
