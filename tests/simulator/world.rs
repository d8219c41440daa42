//! Tests of the simulator itself, using a toy state machine instead of the protocol: time, loss,
//! partitions, and link setup and teardown.

use ifrit_core::{
    Action, Command, DisconnectReason, Input, Lane, MemberId, Mono, Now, Persist, Refused,
    WaitReason,
    internals::{DATAGRAM_PING, DATAGRAM_PONG},
};
use ifrit_sim::{
    Setup, World,
    world::{Latency, ProcessInit, StateMachine},
};
use std::{any::Any, collections::VecDeque, net::SocketAddr, time::Duration};

const MS: Duration = Duration::from_millis(1);

/// Executes commands encoded in [`Command::SetTags`], responds to pings, and logs every input.
#[derive(Debug)]
struct Toy {
    stored: u64,
    log: Vec<(Mono, Logged)>,
    pending: VecDeque<ToyAction>,
    frames_to_reject: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Logged {
    Datagram(MemberId, Vec<u8>),
    Frame(MemberId, Lane, Vec<u8>),
    Up(MemberId),
    Down(MemberId),
    SeedUp(MemberId),
    SeedDown,
    Acked(MemberId),
    Written(u32),
    Persisted(u64),
    Wake,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum ToyAction {
    Datagram(MemberId, Vec<u8>),
    Frame(MemberId, Lane, Vec<u8>),
    Dial(MemberId, SocketAddr),
    Seed,
    Disconnect(MemberId),
    Persist,
    Wait(Option<Mono>),
}

/// Encodes a command as a letter followed by its arguments.
fn encode_command(letter: u8, peer: MemberId, rest: &[u8]) -> Command {
    Command::SetTags([&[letter][..], &peer.0, rest].concat())
}

fn spawn(init: ProcessInit) -> Option<Box<dyn StateMachine>> {
    Some(Box::new(Toy {
        stored: init.stored.epoch_ceiling,
        log: Vec::new(),
        pending: VecDeque::new(),
        frames_to_reject: 0,
    }))
}

impl Toy {
    fn execute(&mut self, now: Now, command: &[u8]) {
        let peer = MemberId(command[1..33].try_into().unwrap());
        let rest = command[33..].to_vec();
        self.pending.push_back(match command[0] {
            b'p' => ToyAction::Datagram(peer, vec![DATAGRAM_PING]),
            b'd' => ToyAction::Datagram(peer, rest),
            b'f' => ToyAction::Frame(peer, Lane::Urgent, rest),
            b'w' => ToyAction::Frame(peer, Lane::Sync, rest),
            b'o' => ToyAction::Dial(peer, SocketAddr::from(([10, 0, 0, rest[0]], 7000))),
            b's' => ToyAction::Seed,
            b'h' => ToyAction::Disconnect(peer),
            b'k' => ToyAction::Persist,
            b't' => ToyAction::Wait(Some(now.mono + MS * 50)),
            b'r' => return self.frames_to_reject = rest[0].into(),
            other => panic!("unknown command {other}"),
        });
    }
}

impl StateMachine for Toy {
    fn handle(&mut self, now: Now, input: Input<'_>) -> Result<(), Refused> {
        let entry = match input {
            Input::Command(Command::SetTags(command)) => {
                self.execute(now, &command);
                return Ok(());
            }
            Input::Command(_)
            | Input::Packet { .. }
            | Input::Send { .. }
            | Input::SetInbox(_)
            | Input::Respond { .. }
            | Input::NeedLink { .. }
            | Input::RunQueueDelay(_) => {
                return Ok(());
            }
            Input::Frame { .. } if self.frames_to_reject > 0 => {
                self.frames_to_reject -= 1;
                return Err(Refused::Backpressure);
            }
            Input::Datagram { from, bytes } => {
                if bytes == [DATAGRAM_PING] {
                    self.pending.push_back(ToyAction::Datagram(from, vec![DATAGRAM_PONG]));
                }
                Logged::Datagram(from, bytes.to_vec())
            }
            Input::Frame { from, lane, bytes } => Logged::Frame(from, lane, bytes.to_vec()),
            Input::LinkUp { member, .. } => Logged::Up(member),
            Input::LinkDown { member } | Input::DialFailed { member, .. } => Logged::Down(member),
            Input::SeedUp { member, .. } => Logged::SeedUp(member),
            Input::SeedDown { .. } => Logged::SeedDown,
            Input::PeerAlive { member, .. } => Logged::Acked(member),
            Input::Written { bytes, .. } => Logged::Written(bytes),
            Input::Persisted { seq } => Logged::Persisted(seq),
            Input::Wake => Logged::Wake,
        };
        self.log.push((now.mono, entry));
        Ok(())
    }

    fn poll_action(&mut self) -> Action {
        match self.pending.pop_front().unwrap_or(ToyAction::Wait(None)) {
            ToyAction::Datagram(to, bytes) => Action::Datagram { to, bytes },
            ToyAction::Frame(to, lane, bytes) => Action::Frame { to, lane, bytes },
            ToyAction::Dial(member, addr) => Action::Dial { member, addr },
            ToyAction::Seed => Action::DialSeed { seed: 0 },
            ToyAction::Disconnect(member) => {
                Action::Disconnect { member, reason: DisconnectReason::Drained }
            }
            ToyAction::Persist => Action::Persist { seq: 3, what: Persist::EpochCeiling(99) },
            ToyAction::Wait(until) => Action::Wait { until, reason: WaitReason::Idle },
        }
    }

    fn as_any(&self) -> &dyn Any {
        self
    }
}

fn world(members: usize) -> World {
    let latency = Latency::Fixed(MS * 10);
    let mut world = World::new(Setup { spawn, latency, ..Setup::new(members, 1).rings(3) });
    for node in 0..members {
        world.start(node);
    }
    world
}

fn send_command(world: &mut World, node: usize, letter: u8, peer: usize, rest: &[u8]) {
    let command = encode_command(letter, world.id(peer), rest);
    world.command(node, command).unwrap();
}

fn toy(world: &World, node: usize) -> &Toy {
    world.state_machine(node).unwrap().as_any().downcast_ref().unwrap()
}

fn logged(world: &World, node: usize) -> Vec<Logged> {
    toy(world, node).log.iter().map(|(_, entry)| entry.clone()).collect()
}

fn link(world: &mut World, one: usize, other: usize) {
    send_command(world, one, b'o', other, &[other as u8]);
    world.run_for(MS * 100);
    assert!(world.linked(one).contains(&other) && world.linked(other).contains(&one));
}

#[test]
fn dial_brings_link_up_at_both_ends() {
    let mut world = world(2);
    send_command(&mut world, 0, b'o', 1, &[1]);
    world.run_for(MS * 35);
    assert_eq!(
        logged(&world, 1),
        [Logged::Up(world.id(0))],
        "link should come up at the acceptor first"
    );
    assert_eq!(logged(&world, 0), []);
    world.run_for(MS * 10);
    assert_eq!(logged(&world, 0), [Logged::Up(world.id(1))]);
}

#[test]
fn dial_times_out_on_dead_peer_and_fails_fast_on_wrong_id() {
    let mut world = world(3);
    world.crash(1);
    send_command(&mut world, 0, b'o', 1, &[1]);
    send_command(&mut world, 2, b'o', 1, &[0]);
    world.run_for(MS * 100);
    assert_eq!(logged(&world, 2), [Logged::Down(world.id(1))]);
    assert_eq!(logged(&world, 0), []);
    world.run_for(Duration::from_secs(10));
    assert_eq!(logged(&world, 0), [Logged::Down(world.id(1))]);
}

#[test]
fn simultaneous_dials_create_one_link() {
    let mut world = world(2);
    send_command(&mut world, 0, b'o', 1, &[1]);
    send_command(&mut world, 1, b'o', 0, &[0]);
    world.run_for(Duration::from_secs(11));
    assert_eq!(logged(&world, 0), [Logged::Up(world.id(1))]);
    assert_eq!(logged(&world, 1), [Logged::Up(world.id(0))]);
}

#[test]
fn seed_is_identified_once_link_is_up() {
    let mut world = world(2);
    send_command(&mut world, 1, b's', 0, &[]);
    send_command(&mut world, 0, b's', 0, &[]);
    world.run_for(Duration::from_secs(1));
    assert_eq!(logged(&world, 1), [Logged::Up(world.id(0)), Logged::SeedUp(world.id(0))]);
    assert_eq!(
        logged(&world, 0),
        [Logged::Up(world.id(1)), Logged::SeedDown],
        "member 0 has no seed"
    );
    send_command(&mut world, 1, b's', 0, &[]);
    world.run_for(Duration::from_secs(1));
    assert_eq!(
        logged(&world, 1)[2..],
        [Logged::SeedUp(world.id(0))],
        "existing link should be reused"
    );
}

#[test]
fn ping_is_acknowledged_once_by_pong() {
    let mut world = world(2);
    link(&mut world, 0, 1);
    send_command(&mut world, 0, b'p', 1, &[]);
    world.run_for(MS * 15);
    assert_eq!(logged(&world, 1)[1..], [Logged::Datagram(world.id(0), vec![DATAGRAM_PING])]);
    world.run_for(MS * 100);
    let pong = Logged::Datagram(world.id(1), vec![DATAGRAM_PONG]);
    assert_eq!(logged(&world, 0)[1..], [pong, Logged::Acked(world.id(1))]);
    let (sent, peer_sent) = (world.sent(0), world.sent(1));
    send_command(&mut world, 0, b'p', 1, &[]);
    world.run_for(MS * 100);
    assert_eq!(
        (world.sent(0) - sent, world.sent(1) - peer_sent),
        (62 + 57, 62),
        "ping, pong, acknowledgement"
    );
}

#[test]
fn lost_ping_triggers_probe() {
    let mut world = world(2);
    link(&mut world, 0, 1);
    world.net.conditions.cut(0, 1);
    send_command(&mut world, 0, b'p', 1, &[]);
    world.run_for(MS * 20);
    world.heal();
    world.run_for(MS * 200);
    assert_eq!(logged(&world, 0)[1..], [Logged::Acked(world.id(1))]);
    assert_eq!(logged(&world, 1).len(), 1, "probe should not be delivered as a datagram");
}

#[test]
fn datagram_without_link_is_dropped() {
    let mut world = world(2);
    send_command(&mut world, 0, b'p', 1, &[]);
    world.run_for(MS);
    assert_eq!(logged(&world, 1), []);
}

#[test]
fn loss_drops_datagrams_but_only_delays_frames() {
    let mut world = world(2);
    link(&mut world, 0, 1);
    world.net.conditions.loss_ppm = 200_000;
    for n in 0..1000u16 {
        send_command(&mut world, 0, b'd', 1, &[9]);
        send_command(&mut world, 0, b'f', 1, &n.to_be_bytes());
        world.run_for(MS);
    }
    world.run_for(Duration::from_secs(20));
    let (mut datagrams, mut frames) = (0, Vec::new());
    for entry in logged(&world, 1) {
        match entry {
            Logged::Datagram(..) => datagrams += 1,
            Logged::Frame(_, _, bytes) => {
                frames.push(u16::from_be_bytes(bytes.try_into().unwrap()))
            }
            _ => {}
        }
    }
    assert!((750..850).contains(&datagrams), "{datagrams}");
    assert_eq!(frames, (0..1000).collect::<Vec<_>>());
    let written: u32 = logged(&world, 0)
        .iter()
        .map(|entry| if let Logged::Written(bytes) = entry { *bytes } else { 0 })
        .sum();
    assert_eq!(written, 2000);
}

#[test]
fn rejected_frame_is_redelivered_and_blocks_only_its_lane() {
    let mut world = world(2);
    link(&mut world, 0, 1);
    send_command(&mut world, 1, b'r', 0, &[3]);
    send_command(&mut world, 0, b'f', 1, b"a");
    send_command(&mut world, 0, b'f', 1, b"b");
    world.run_for(MS * 12);
    send_command(&mut world, 1, b'r', 0, &[0]);
    send_command(&mut world, 0, b'w', 1, b"c");
    world.run_for(MS * 200);
    let frame = |lane, text: &str| Logged::Frame(world.id(0), lane, text.into());
    let log = logged(&world, 1);
    assert_eq!(
        log[1..],
        [frame(Lane::Urgent, "a"), frame(Lane::Urgent, "b"), frame(Lane::Sync, "c")]
    );
}

#[test]
fn link_to_crashed_member_times_out() {
    let mut world = world(2);
    link(&mut world, 0, 1);
    world.crash(1);
    for _ in 0..58 {
        send_command(&mut world, 0, b'p', 1, &[]);
        world.run_for(Duration::from_secs(1));
    }
    assert_eq!(world.linked(0), [1]);
    world.run_for(Duration::from_secs(3));
    assert_eq!(logged(&world, 0).last(), Some(&Logged::Down(world.id(1))));
    assert!(world.linked(0).is_empty());
}

#[test]
fn restart_is_detected_on_next_packet() {
    let mut world = world(2);
    link(&mut world, 0, 1);
    world.restart(1);
    send_command(&mut world, 0, b'p', 1, &[]);
    world.run_for(MS * 25);
    assert_eq!(logged(&world, 0)[1..], [Logged::Down(world.id(1))]);
    assert_eq!(logged(&world, 1), []);
}

#[test]
fn dial_from_restarted_member_replaces_old_link() {
    let mut world = world(2);
    link(&mut world, 0, 1);
    world.restart(1);
    link(&mut world, 1, 0);
    assert_eq!(logged(&world, 0)[1..], [Logged::Down(world.id(1)), Logged::Up(world.id(1))]);
}

#[test]
fn disconnect_notifies_peer() {
    let mut world = world(2);
    link(&mut world, 0, 1);
    send_command(&mut world, 0, b'h', 1, &[]);
    world.run_for(MS * 50);
    assert_eq!(logged(&world, 0).len(), 1, "closing side should get no event");
    assert_eq!(logged(&world, 1)[1..], [Logged::Down(world.id(0))]);
    assert!(world.linked(0).is_empty() && world.linked(1).is_empty());
}

#[test]
fn partition_blocks_traffic_and_links_time_out() {
    let mut world = world(3);
    link(&mut world, 0, 1);
    world.partition(&[vec![0]], false);
    send_command(&mut world, 0, b'f', 1, b"late");
    send_command(&mut world, 2, b'o', 0, &[0]);
    world.run_for(Duration::from_secs(11));
    assert_eq!(logged(&world, 2), [Logged::Down(world.id(0))]);
    assert_eq!(logged(&world, 1).len(), 1);
    world.heal();
    world.run_for(Duration::from_secs(20));
    assert_eq!(
        logged(&world, 1)[1..],
        [Logged::Frame(world.id(0), Lane::Urgent, b"late".to_vec())]
    );
    world.partition(&[vec![0]], false);
    world.run_for(Duration::from_secs(61));
    assert_eq!(logged(&world, 0).last(), Some(&Logged::Down(world.id(1))));
    assert_eq!(logged(&world, 1).last(), Some(&Logged::Down(world.id(0))));
}

#[test]
fn paused_member_wakes_late_and_receives_backlog() {
    let mut world = world(2);
    link(&mut world, 0, 1);
    send_command(&mut world, 1, b't', 0, &[]);
    let before = toy(&world, 1).log.len();
    world.pause(1, Duration::from_secs(5));
    send_command(&mut world, 0, b'd', 1, b"x");
    world.run_for(Duration::from_secs(4));
    assert_eq!(toy(&world, 1).log.len(), before);
    let start = toy(&world, 1).log[0].0;
    world.run_for(Duration::from_secs(2));
    let log = &toy(&world, 1).log[before..];
    assert_eq!(log[0].1, Logged::Wake);
    assert!(log[0].0.since(start) >= Duration::from_secs(5), "clock should have advanced");
    assert!(log.iter().any(|(_, entry)| matches!(entry, Logged::Datagram(..))));
}

#[test]
fn disk_survives_crash() {
    let mut world = world(1);
    send_command(&mut world, 0, b'k', 0, &[]);
    world.run_for(MS * 10);
    assert_eq!(logged(&world, 0), [Logged::Persisted(3)]);
    let old = world.disk(0);
    world.restart(0);
    assert_eq!(toy(&world, 0).stored, 99);
    world.restart_with_disk(0, ifrit_core::PersistedState::default());
    assert_eq!(toy(&world, 0).stored, 0);
    assert_eq!(old.epoch_ceiling, 99);
}

#[test]
fn same_seed_gives_identical_run() {
    let run = |seed| {
        let latency = Latency::Uniform(MS, MS * 9);
        let mut world =
            World::new(Setup { spawn, latency, loss_ppm: 300_000, ..Setup::new(2, seed).rings(3) });
        for node in 0..2 {
            world.start(node);
        }
        send_command(&mut world, 0, b'o', 1, &[1]);
        world.run_for(Duration::from_secs(5));
        for _ in 0..50 {
            send_command(&mut world, 0, b'p', 1, &[]);
            world.run_for(MS * 10);
        }
        (world.digest(), world.journal().events_handled())
    };
    assert_eq!(run(1), run(1));
    assert_ne!(run(1), run(2));
}

#[test]
fn warm_world_idle_traffic_matches_bootstrapped_world() {
    let idle = |mut world: World| {
        world.run_for(Duration::from_secs(30));
        let sum = |world: &World| {
            let pings =
                (0..world.len()).map(|node| world.member(node).counters().pings).sum::<u64>();
            ((0..world.len()).map(|node| world.sent(node)).sum::<u64>(), pings)
        };
        let (before, since) = (sum(&world), world.now());
        world.run_for(Duration::from_secs(60));
        let after = sum(&world);
        assert!(
            world.observations_since(since).is_empty(),
            "idle cluster should produce no notifications"
        );
        (after.0 - before.0, after.1 - before.1)
    };
    let warm = idle(World::converged(Setup::new(30, 5)));
    let grown = idle(World::bootstrapped(Setup::new(30, 5)));
    let is_close = |a: u64, b: u64| a.abs_diff(b) * 20 < a;
    assert!(
        is_close(warm.0, grown.0) && is_close(warm.1, grown.1),
        "(bytes, pings): {warm:?} differs from {grown:?}"
    );
}

#[test]
fn warm_world_is_deterministic() {
    let run = || {
        let mut world = World::converged(Setup::new(20, 6));
        world.run_for(Duration::from_secs(5));
        (world.digest(), world.journal().events_handled(), world.now())
    };
    assert_eq!(run(), run());
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn record_sharing_does_not_change_behaviour() {
    let run = |is_sharing| {
        let mut world = World::converged(Setup { is_sharing, ..Setup::new(300, 7) });
        for node in 0..3 {
            world.crash(node);
        }
        world.run_for(Duration::from_secs(4));
        (world.digest(), world.journal().events_handled())
    };
    assert_eq!(run(true), run(false));
}
