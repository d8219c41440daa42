//! R18 to R24: values that members publish for all.

use super::{converged, s};
use ifrit_core::{
    action::Notification,
    config::PersistedState,
    event::Lane,
    id::MemberId,
    limits::{VALUES_BURST, VALUES_CHANGE, VALUES_MAX, VALUES_RATE, VALUES_WALK_BURST, VALUES_WALK_RATE},
    tags::{FRAME_VALUES, FRAME_VALUES_ANNOUNCE, FRAME_VALUES_TELL},
    time::Mono,
    view::State,
};
use ifrit_sim::{
    Setup, World,
    wire::{self, read_values, read_values_wanted},
    world::{AdversaryCtx, Interceptor, Message},
};
use std::{collections::BTreeMap, time::Duration};

/// Until all correct members have the values of `owner`.
fn spread(world: &mut World, owner: usize, limit: Duration) -> Duration {
    let took = world.run_until_condition(limit, |world| world.all_have_values_of(owner));
    let has = |node: &usize| world.values(*node, owner) == world.values(owner, owner);
    took.unwrap_or_else(|| {
        let lack: Vec<_> = world.correct().into_iter().filter(|node| !has(node)).collect();
        panic!("{lack:?} lack the values of {owner} after {limit:?}")
    })
}

/// Bytes about values that a member received.
fn received(world: &World, node: usize) -> u64 {
    world.member(node).counters().received.values
}

#[test]
fn r20_a_change_reaches_all_and_nothing_else_travels() {
    let mut world = converged(60, 9, 1);
    for part in 0..5 {
        world.publish(7, &format!("large/{part}"), Some(&[part; 2_000]));
    }
    spread(&mut world, 7, s(3));
    world.run_for(s(20));
    let before: Vec<u64> = (0..60).map(|node| received(&world, node)).collect();
    world.publish(7, "small", Some(b"ready"));
    world.publish(7, "large/3", None);
    let took = spread(&mut world, 7, s(2));
    world.run_for(s(2));
    let bytes = (0..60).map(|node| received(&world, node) - before[node]).sum::<u64>() / 60;
    println!("two small changes: all 60 after {took:?}, {bytes} bytes each");
    assert!(bytes < 1_500, "{bytes} bytes each for two small changes of 10 kB");
    let told = |seen: &&ifrit_sim::world::Observation| {
        seen.observer == 3
            && matches!(seen.notice, Notification::ValuesChanged { member } if member == world.id(7))
    };
    assert!(world.observations().iter().any(|seen| told(&seen)));
}

#[test]
fn r22_a_newcomer_gets_the_values_of_all() {
    let setup = Setup { newcomers: 1, ..Setup::new(40, 2).rings(7) };
    let mut world = World::converged(setup);
    (0..40).for_each(|node| world.publish(node, "name", Some(format!("web-{node}").as_bytes())));
    (0..40).for_each(|node| _ = spread(&mut world, node, s(10)));
    world.start(40);
    let all = |world: &World| (0..40).all(|node| !world.values(40, node).is_empty());
    let took = world.run_until_condition(s(10), all).expect("it compares with a neighbour");
    println!("a newcomer has the values of 40 after {took:?}");
    let knows = |world: &World| world.member(40).view().has_all_values();
    assert!(world.run_until_condition(s(30), knows).is_some() && all(&world), "it knows that it has all");
    world.publish(40, "name", Some(b"new"));
    spread(&mut world, 40, s(3));
}

#[test]
fn r20_keys_that_were_removed_do_not_return_after_a_partition() {
    for seed in 1..=3 {
        let mut world = converged(20, 7, seed);
        for node in [2, 15] {
            world.publish(node, "old", Some(b"1"));
            world.publish(node, "kept", Some(b"1"));
            spread(&mut world, node, s(3));
        }
        world.partition(&[(0..10).collect()], false);
        world.run_for(s(30));
        for node in [2, 15] {
            world.publish(node, "old", None);
            world.publish(node, "new", Some(b"1"));
        }
        world.run_for(s(5));
        world.heal();
        for node in [2, 15] {
            spread(&mut world, node, s(40));
            assert!(world.values(9, node).keys().eq(["kept", "new"]), "seed {seed}");
        }
        world.run_for(s(30));
        assert!([2, 15].into_iter().all(|node| world.all_have_values_of(node)));
    }
}

#[test]
fn r23_after_a_restart_only_what_the_new_run_publishes_is_left() {
    for (seed, value) in [(1, None), (2, Some(&b"new"[..]))] {
        for lost in [false, true] {
            let mut world = converged(12, 7, seed);
            let disk = if lost { PersistedState::default() } else { world.disk(3) };
            world.publish(3, "old", Some(b"1"));
            spread(&mut world, 3, s(3));
            world.crash(3);
            // Its clock is behind. If the disk is lost too, its epoch is as well.
            world.skew(3, -60_000);
            world.run_for(s(5));
            assert_eq!(world.values(5, 3).len(), 1, "of a member that is down they are kept");
            world.restart_with_disk(3, disk);
            if value.is_some() {
                world.publish(3, "new", value);
            }
            let is_right = |world: &World| {
                let own: Vec<String> = value.iter().map(|_| "new".into()).collect();
                world.correct().into_iter().all(|node| world.values(node, 3).into_keys().eq(own.clone()))
            };
            let took = world.run_until_condition(s(60), is_right);
            assert!(took.is_some(), "lost: {lost}, {value:?}: {:?}", world.values(5, 3));
        }
    }
}

#[test]
fn r24_values_are_forgotten_with_their_owner() {
    let mut world = converged(8, 7, 1);
    world.publish(3, "a", Some(b"1"));
    spread(&mut world, 3, s(3));
    let list = world.pki().revoke(1, &[world.id(3)]);
    let command = ifrit_core::event::Command::SetRevocations(list.signed().bytes().to_vec());
    world.command(0, command).unwrap();
    world.run_for(s(5));
    assert!((0..8).filter(|node| *node != 3).all(|node| world.values(node, 3).is_empty()));
}

/// Signs one set after another, or two with each number if `says_two_things`. Sends them to all its peers,
/// and relays nothing.
#[derive(Debug)]
struct Publisher {
    every: Duration,
    size: usize,
    says_two_things: bool,
    number: u64,
    sets: Vec<[Vec<u8>; 2]>,
}

impl Publisher {
    fn new(every: Duration, size: usize, says_two_things: bool) -> Box<Self> {
        Box::new(Self { every, size, says_two_things, number: 0, sets: Vec::new() })
    }

    /// The announcement and the set that it sends to a peer.
    fn told(&self, peer: &MemberId) -> &[Vec<u8>; 2] {
        &self.sets[usize::from(peer.0[0]) % self.sets.len()]
    }
}

impl Interceptor for Publisher {
    fn on_receive(&mut self, ctx: &mut AdversaryCtx<'_>, from: MemberId, message: Message<'_>) -> bool {
        let Message::Frame(_, frame) = message else { return true };
        let is_asked =
            read_values_wanted(frame).is_some_and(|ids| ids.iter().any(|id| ctx.id.0.starts_with(id)));
        if is_asked && !self.sets.is_empty() {
            ctx.send_frame(from, Lane::Sync, self.told(&from)[1].clone());
        }
        !(FRAME_VALUES_ANNOUNCE..=FRAME_VALUES_TELL).contains(&frame[0])
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);
        self.number = (self.number + 1).max(ctx.now.wall.0);
        let (id, number, network) = (ctx.id, self.number, ctx.params);
        let texts: &[u8] = if self.says_two_things { &[1, 2] } else { &[1] };
        let sign = |text: &u8| {
            let value = vec![*text; self.size];
            wire::values(network, id, number, &[("a", &value[..])], ctx.signer)
        };
        self.sets = texts.iter().map(sign).collect();
        for peer in ctx.peers {
            ctx.send_frame(*peer, Lane::Sync, self.told(peer)[0].clone());
        }
    }
}

#[test]
fn r19_of_two_sets_with_one_number_all_keep_the_same() {
    let mut world = converged(30, 9, 3);
    world.corrupt(4, Publisher::new(s(3600), 10, true));
    let agree = |world: &World| {
        let first = world.values(0, 4);
        !first.is_empty() && world.correct().into_iter().all(|node| world.values(node, 4) == first)
    };
    assert!(world.run_until_condition(s(60), agree).is_some(), "they say different things about a liar");
    let (liar, mut observed) = (world.id(4), world.observations().iter());
    let is_it = |notice: &Notification| matches!(notice, Notification::ValuesEquivocation { member, .. } if *member == liar);
    assert!(observed.any(|seen| is_it(&seen.notice)), "whoever held the other set reports it");
    assert_eq!(world.removals(Mono(0)), []);
}

/// A tenth of the members change all their values as fast as they can.
#[test]
#[ignore = "long: .ci/run runs it"]
fn r21_liars_that_change_their_values_all_the_time_cost_a_stated_bound() {
    let (members, liars, span) = (50, [4, 11, 25, 38, 43], 300);
    let mut world = World::converged(Setup::new(members, 1).rings(9));
    liars.iter().for_each(|liar| world.corrupt(*liar, Publisher::new(s(1) / 5, VALUES_MAX - 100, false)));
    world.publish(7, "a", Some(b"1"));
    spread(&mut world, 7, s(5));
    world.run_for(s(span));
    let many = liars.len() as u64;
    let sets = VALUES_RATE * span + many * (VALUES_BURST + VALUES_MAX as u64 + VALUES_CHANGE as u64);
    let walks = VALUES_WALK_RATE * span + VALUES_BURST + VALUES_WALK_BURST * members as u64;
    // Each liar announces five sets a second to its neighbours, in 36 bytes each.
    let announced = many * span * 5 * 36;
    let most = world.correct().into_iter().map(|node| received(&world, node)).max().unwrap();
    println!("each member received up to {most} bytes; allowed are {sets} + {walks} + {announced}");
    assert!(most < sets + walks + announced);
    world.publish(7, "a", Some(b"2"));
    spread(&mut world, 7, s(15));
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn r22_values_delay_neither_a_crash_nor_a_rebuttal() {
    let mut world = converged(40, 9, 1);
    for liar in [4, 11, 25, 33] {
        world.corrupt(liar, Publisher::new(Duration::from_millis(5), VALUES_MAX - 100, true));
    }
    (0..3).for_each(|node| world.publish(node, "a", Some(&[1; 10_000])));
    world.run_for(s(2));
    let (victim, since) = (20, world.now());
    for ring in 0..3 {
        let liar = world.along(ring, victim, -1);
        world.accuse_to_all(liar, victim, ring);
        world.run_for(s(1));
    }
    world.crash(9);
    let took = world.run_until_condition(world.params().detection, |world| world.all_see(9, State::Down));
    assert!(took.is_some(), "{}", world.explain());
    println!("a crash under a flood of values: {took:?}");
    assert_eq!(world.removals(since), []);
}

/// Gives a newcomer all sets that it has ever received, one after the other, and never the last one.
#[derive(Debug)]
struct Replayer {
    newcomer: MemberId,
    /// By owner and number: the set, and its announcement.
    sets: BTreeMap<[u8; 8], BTreeMap<u64, [Vec<u8>; 2]>>,
    /// The number of the last one given.
    given: BTreeMap<[u8; 8], u64>,
}

impl Replayer {
    fn new(newcomer: MemberId) -> Box<Self> {
        Box::new(Self { newcomer, sets: BTreeMap::new(), given: BTreeMap::new() })
    }
}

impl Interceptor for Replayer {
    fn on_receive(&mut self, ctx: &mut AdversaryCtx<'_>, from: MemberId, message: Message<'_>) -> bool {
        let Message::Frame(_, frame) = message else { return true };
        if let Some((owner, number, announcement)) = read_values(frame) {
            self.sets.entry(owner).or_default().insert(number, [frame.to_vec(), announcement]);
        }
        let Some(wanted) = read_values_wanted(frame).filter(|_| from == self.newcomer) else { return true };
        for owner in wanted {
            let given = self.given.get(&owner).copied().unwrap_or(0);
            let Some(sets) = self.sets.get(&owner) else { continue };
            let last = sets.keys().last().copied();
            if let Some((number, [set, _])) =
                sets.range(given + 1..).next().filter(|(n, _)| Some(**n) != last)
            {
                ctx.send_frame(from, Lane::Sync, set.clone());
                self.given.insert(owner, *number);
            }
        }
        false
    }

    fn on_send(&mut self, _ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let is_values = matches!(message, Message::Frame(_, [FRAME_VALUES | FRAME_VALUES_ANNOUNCE, ..]));
        to != self.newcomer || !is_values
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + Duration::from_millis(10));
        if !ctx.peers.contains(&self.newcomer) {
            return;
        }
        for (owner, sets) in &self.sets {
            let given = self.given.get(owner).copied().unwrap_or(0);
            let last = sets.keys().last().copied();
            if let Some((_, [_, announcement])) =
                sets.range(given + 1..).next().filter(|(n, _)| Some(**n) != last)
            {
                ctx.send_frame(self.newcomer, Lane::Sync, announcement.clone());
            }
        }
    }
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn r22_old_values_do_not_keep_a_newcomer_from_the_new_ones() {
    let mut slowest = Duration::ZERO;
    for seed in 1..=6 {
        let setup = Setup { newcomers: 1, ..Setup::new(40, seed).rings(9) };
        let mut world = World::converged(setup);
        let newcomer = world.id(40);
        [4, 11, 25, 33].into_iter().for_each(|liar| world.corrupt(liar, Replayer::new(newcomer)));
        let owners = [0, 7, 20];
        for round in 0..40 {
            owners.into_iter().for_each(|owner| world.publish(owner, "a", Some(&[round; 400])));
            world.run_for(s(5));
        }
        owners.into_iter().for_each(|owner| _ = spread(&mut world, owner, s(60)));
        world.start(40);
        let has_new = |world: &World| {
            owners.iter().all(|owner| world.values(40, *owner) == world.values(*owner, *owner))
        };
        let took = world.run_until_condition(s(600), has_new);
        println!("seed {seed}: a newcomer has the newest values after {took:?}");
        slowest = slowest.max(took.expect("they come"));
    }
    assert!(slowest <= s(10), "{slowest:?}");
}

/// What a relay does with the values of others.
#[derive(Debug)]
enum Relay {
    /// Announces them, but does not send them.
    Keeps,
    /// Changes a value.
    Changes,
}

impl Interceptor for Relay {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let Message::Frame(lane, [FRAME_VALUES, rest @ .., last]) = message else { return true };
        if matches!(self, Self::Changes) {
            ctx.send_frame(to, lane, [&[FRAME_VALUES][..], rest, &[last ^ 1]].concat());
        }
        false
    }
}

#[test]
fn r20_relays_hide_and_change_nothing() {
    let mut named = 0;
    for seed in 1..=3 {
        let mut world = converged(30, 9, seed);
        [4, 11].into_iter().for_each(|liar| world.corrupt(liar, Box::new(Relay::Keeps)));
        [18, 25].into_iter().for_each(|liar| world.corrupt(liar, Box::new(Relay::Changes)));
        for round in 0..5 {
            world.publish(7, "a", Some(&[round; 50]));
            world.publish(8, &format!("{round}"), Some(&[round; 50]));
            world.run_for(s(2));
        }
        for owner in [7, 8] {
            spread(&mut world, owner, s(30));
        }
        let is_liar = |id: &MemberId| [18, 25].contains(&world.index(id));
        for seen in world.observations() {
            if let Notification::Misbehaviour { peer, .. } = &seen.notice {
                let by = seen.observer;
                assert!(is_liar(peer), "seed {seed}: {by} blames {}: {:?}", world.index(peer), seen.notice);
                named += 1;
            }
        }
    }
    assert!(named > 0, "who changes values is named");
}
