//! R26 to R33: values that members publish to the whole cluster.

use super::{s, without_audits};
use ifrit_core::{
    Command, Lane, MemberId, Mono, Notification, PersistedState, SetValue, VALUES_MAX,
    internals::{
        FRAME_VALUES, FRAME_VALUES_ANNOUNCE, FRAME_VALUES_SYNC_RESPONSE, VALUES_BURST,
        VALUES_CHANGE, VALUES_SYNC_BURST, VALUES_SYNC_RATE, VALUES_WITHDRAWABLE_MAX,
    },
    records::{Note, NoteFields},
    view::State,
};
use ifrit_sim::{
    Setup, World,
    wire::{self, read_values, read_values_wanted},
    world::{AdversaryCtx, Interceptor, Message, Observation},
};
use ifrit_tests::sample;
use std::{collections::BTreeMap, time::Duration};

/// Returns a cluster with the lowest value rate, so that a few changes exhaust a budget for long.
fn converged(members: usize, rings: u8, seed: u64) -> World {
    let mut setup = Setup::new(members, seed).rings(rings);
    setup.spec.values_rate = Some(2_000);
    World::converged(setup)
}

/// Runs until all correct members have the values of `owner`, and returns the elapsed time.
fn spread(world: &mut World, owner: usize, limit: Duration) -> Duration {
    let took = world.run_until_condition(limit, |world| world.all_have_values_of(owner));
    let has_values = |node: &usize| world.values(*node, owner) == world.values(owner, owner);
    took.unwrap_or_else(|| {
        let missing: Vec<_> =
            world.correct().into_iter().filter(|node| !has_values(node)).collect();
        panic!("{missing:?} are missing the values of {owner} after {limit:?}")
    })
}

/// Returns the bytes of value traffic that a member has received.
fn received(world: &World, node: usize) -> u64 {
    world.member(node).counters().received.values
}

fn withdrawable(key: &str, value: Option<Vec<u8>>) -> SetValue {
    let mut change = SetValue::new(key, value);
    change.is_withdrawable = true;
    change
}

#[test]
fn r28_change_reaches_all_members_as_delta() {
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
    println!("two small changes reached all 60 members after {took:?}, {bytes} bytes per member");
    assert!(bytes < 1_500, "{bytes} bytes per member for two small changes to a 10 kB set");

    let is_change = |seen: &Observation| match seen.notice {
        Notification::ValuesChanged { member } => seen.observer == 3 && member == world.id(7),
        _ => false,
    };
    assert!(world.observations().iter().any(is_change));
}

#[test]
fn r30_newcomer_receives_all_values() {
    let setup = Setup { newcomers: 1, ..Setup::new(40, 2).rings(7) };
    let mut world = World::converged(setup);
    for node in 0..40 {
        world.publish(node, "name", Some(format!("web-{node}").as_bytes()));
    }
    for node in 0..40 {
        _ = spread(&mut world, node, s(10));
    }

    world.start(40);
    let has_all = |world: &World| (0..40).all(|node| !world.values(40, node).is_empty());
    let took =
        world.run_until_condition(s(10), has_all).expect("newcomer should receive all values");
    println!("newcomer received the values of 40 members after {took:?}");

    let is_complete = |world: &World| world.member(40).view().has_all_values();
    let completed = world.run_until_condition(s(30), is_complete);
    assert!(
        completed.is_some() && has_all(&world),
        "newcomer should report that it has all values"
    );

    world.publish(40, "name", Some(b"new"));
    spread(&mut world, 40, s(3));
}

#[test]
fn r28_removed_keys_do_not_reappear_after_partition() {
    for seed in sample(1, 1..=3) {
        let mut world = converged(20, 7, seed);
        for node in [2, 15] {
            world.publish(node, "old", Some(b"1"));
            world.publish(node, "kept", Some(b"1"));
            spread(&mut world, node, s(3));
        }

        // One owner on each side replaces a key.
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
fn r32_restart_discards_values_of_previous_generation() {
    for (seed, value) in [(1, None), (2, Some(&b"new"[..]))] {
        for is_lost in [false, true] {
            let mut world = converged(12, 7, seed);
            let disk = if is_lost { PersistedState::default() } else { world.disk(3) };
            world.publish(3, "old", Some(b"1"));
            spread(&mut world, 3, s(3));

            world.crash(3);
            // Set the clock back. If the disk is also lost, the epoch goes back too.
            world.skew(3, -60_000);
            world.run_for(s(5));
            assert_eq!(world.values(5, 3).len(), 1, "values of a down member should be kept");

            world.restart_with_disk(3, disk);
            if value.is_some() {
                world.publish(3, "new", value);
            }

            let expected: &[&str] = if value.is_some() { &["new"] } else { &[] };
            let all_have_expected = |world: &World| {
                let has_expected =
                    |node: usize| world.values(node, 3).into_keys().eq(expected.iter().copied());
                world.correct().into_iter().all(has_expected)
            };
            let took = world.run_until_condition(s(60), all_have_expected);
            assert!(took.is_some(), "lost: {is_lost}, {value:?}: {:?}", world.values(5, 3));
        }
    }
}

#[test]
fn r33_values_are_evicted_with_their_owner() {
    let mut world = converged(8, 7, 1);
    world.publish(3, "a", Some(b"1"));
    spread(&mut world, 3, s(3));

    let list = world.pki().revoke(1, &[world.id(3)]);
    let command = Command::SetRevocations(list.signed().bytes().to_vec());
    world.command(0, command).unwrap();
    world.run_for(s(5));

    assert!((0..8).filter(|node| *node != 3).all(|node| world.values(node, 3).is_empty()));
}

/// A signed set of values, as the two frames that spread it.
#[derive(Debug)]
struct SetFrames {
    announcement: Vec<u8>,
    set: Vec<u8>,
}

/// Signs a stream of value sets, two per sequence number if `equivocates` is set. Announces them to
/// all peers and forwards no values of other members.
#[derive(Debug)]
struct Publisher {
    every: Duration,
    size: usize,
    equivocates: bool,
    number: u64,
    sets: Vec<SetFrames>,
}

impl Publisher {
    fn new(every: Duration, size: usize, equivocates: bool) -> Box<Self> {
        Box::new(Self { every, size, equivocates, number: 0, sets: Vec::new() })
    }

    /// Returns the announcement and the set to send to `peer`.
    fn frames_for(&self, peer: &MemberId) -> &SetFrames {
        &self.sets[usize::from(peer.0[0]) % self.sets.len()]
    }
}

impl Interceptor for Publisher {
    fn on_receive(
        &mut self,
        ctx: &mut AdversaryCtx<'_>,
        from: MemberId,
        message: Message<'_>,
    ) -> bool {
        let Message::Frame(_, frame) = message else { return true };
        let is_requested = read_values_wanted(frame)
            .is_some_and(|ids| ids.iter().any(|id| ctx.id.0.starts_with(id)));
        if is_requested && !self.sets.is_empty() {
            ctx.send_frame(from, Lane::Sync, self.frames_for(&from).set.clone());
        }

        // The core sees no value frames, so it forwards no values.
        !(FRAME_VALUES_ANNOUNCE..=FRAME_VALUES_SYNC_RESPONSE).contains(&frame[0])
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);

        self.number = (self.number + 1).max(ctx.now.wall.as_unix_millis());
        let fillers: &[u8] = if self.equivocates { &[1, 2] } else { &[1] };
        let sign = |filler: &u8| {
            let value = vec![*filler; self.size];
            let [announcement, set] =
                wire::values(ctx.params, ctx.id, self.number, &[("a", &value[..])], ctx.signer);
            SetFrames { announcement, set }
        };
        self.sets = fillers.iter().map(sign).collect();

        for peer in ctx.peers {
            ctx.send_frame(*peer, Lane::Sync, self.frames_for(peer).announcement.clone());
        }
    }
}

#[test]
fn r27_values_equivocation_resolves_to_same_set() {
    let mut world = converged(30, 9, 3);
    world.corrupt(4, Publisher::new(s(3600), 10, true));

    let agree = |world: &World| {
        let first = world.values(0, 4);
        !first.is_empty() && world.correct().into_iter().all(|node| world.values(node, 4) == first)
    };
    let took = world.run_until_condition(s(60), agree);
    assert!(took.is_some(), "members disagree on the attacker's values");

    let attacker = world.id(4);
    let is_equivocation = |seen: &Observation| match seen.notice {
        Notification::ValuesEquivocation { member, .. } => member == attacker,
        _ => false,
    };
    assert!(world.observations().iter().any(is_equivocation), "equivocation should be reported");
    assert_eq!(world.removals(Mono::ORIGIN), []);
}

/// Health checks flap, while the application changes a large value as fast as it can.
#[test]
fn r29_withdrawals_are_never_delayed_and_carry_no_other_changes() {
    let mut world = super::converged(30, 7, 1);
    let owner = 7;
    let keys: Vec<_> = (0..VALUES_WITHDRAWABLE_MAX).map(|index| format!("{index:0>255}")).collect();

    let claim = |world: &mut World, key: &str, is_healthy: bool| {
        let value = is_healthy.then(|| vec![1]);
        let change = withdrawable(key, value);
        world.command(owner, Command::SetValues(vec![change])).expect("change is valid");
    };
    let seen_by = |world: &World, key: &str| {
        let has_key = |node: &usize| {
            let view = world.member(*node).view();
            view.values(&world.id(owner)).any(|(found, value)| found == key && !value.is_empty())
        };
        (0..30).filter(|node| *node != owner).filter(has_key).count()
    };

    for round in 0..4 {
        world.publish(owner, "large", Some(&[round; 12_000]));
        for key in &keys {
            claim(&mut world, key, true);
        }
        spread(&mut world, owner, s(120));

        // These changes have to wait for the owner's budget, but the withdrawals must not.
        world.publish(owner, "large", Some(&[round + 100; 12_000]));
        let pending = format!("pending/{round}");
        world.publish(owner, &pending, Some(b"1"));
        for key in &keys {
            claim(&mut world, key, false);
            let limit = Duration::from_millis(300);
            let took = world.run_until_condition(limit, |world| seen_by(world, key) == 0);
            assert!(took.is_some(), "round {round}: {} members kept a claim", seen_by(&world, key));
        }
        assert_eq!(seen_by(&world, &pending), 0, "other changes should wait for the budget");
    }

    spread(&mut world, owner, s(120));
}

#[test]
fn r33_withdrawal_does_not_pass_for_the_set_that_a_note_names() {
    let mut world = converged(30, 7, 1);
    let owner = 7;
    let claim = |value| withdrawable("healthy", value);
    world.command(owner, Command::SetValues(vec![claim(Some(vec![1]))])).expect("change is valid");
    world.publish(owner, "large", Some(&[1; 16_000]));
    spread(&mut world, owner, s(60));

    // A new note names a set that is still waiting for the owner's budget.
    world.publish(owner, "large", Some(&[2; 16_000]));
    world.command(owner, Command::SetTags(b"new note".to_vec())).expect("tags are small");
    world.run_for(s(1));
    let view = world.member(3).view();
    let note = view.note(&world.id(owner)).expect("owner is known");
    let named = Note::parse(note, &view.root().params).expect("note is valid").values();

    // The withdrawal overtakes that set, and so must have a lower number.
    world.command(owner, Command::SetValues(vec![claim(None)])).expect("change is valid");
    world.run_for(s(1));
    assert!(world.member(3).view().values_number(&world.id(owner)) < named);

    spread(&mut world, owner, s(120));
    assert!(world.member(3).view().values_number(&world.id(owner)) >= named);
}

/// A tenth of the members change all their values as fast as they can.
#[test]
#[ignore = "slow; run by .ci/run"]
fn r29_traffic_from_value_churn_stays_within_bound() {
    let members = 50;
    let attackers = [4, 11, 25, 38, 43];
    let seconds = 300;
    let mut world = World::converged(Setup::new(members, 1).rings(9));
    for attacker in &attackers {
        world.corrupt(*attacker, Publisher::new(s(1) / 5, VALUES_MAX - 100, false));
    }

    world.publish(7, "a", Some(b"1"));
    spread(&mut world, 7, s(5));
    world.run_for(s(seconds));

    let attacker_count = attackers.len() as u64;
    let sets = u64::from(world.params().values_rate) * seconds
        + attacker_count * (VALUES_BURST + VALUES_MAX as u64 + VALUES_CHANGE as u64);
    let syncs = VALUES_SYNC_RATE * seconds + VALUES_BURST + VALUES_SYNC_BURST * members as u64;
    // Each attacker announces five sets per second to its neighbours, at 36 bytes each.
    let announced = attacker_count * seconds * 5 * 36;

    let max_received =
        world.correct().into_iter().map(|node| received(&world, node)).max().unwrap();
    println!(
        "each member received up to {max_received} bytes; the bound is {sets} + {syncs} + {announced}"
    );
    assert!(max_received < sets + syncs + announced);

    world.publish(7, "a", Some(b"2"));
    spread(&mut world, 7, s(15));
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r30_value_flood_delays_neither_detection_nor_rebuttal() {
    let mut world = converged(40, 9, 1);
    for attacker in [4, 11, 25, 33] {
        world.corrupt(attacker, Publisher::new(Duration::from_millis(5), VALUES_MAX - 100, true));
    }
    for node in 0..3 {
        world.publish(node, "a", Some(&[1; 10_000]));
    }
    world.run_for(s(2));

    let victim = 20;
    let since = world.now();
    for ring in 0..3 {
        let attacker = world.along(ring, victim, -1);
        world.accuse_to_all(attacker, victim, ring);
        world.run_for(s(1));
    }

    world.crash(9);
    let took =
        world.run_until_condition(world.params().detection, |world| world.all_see(9, State::Down));
    assert!(took.is_some(), "{}", world.explain());
    println!("crash detection under a flood of values: {took:?}");
    assert_eq!(world.removals(since), []);
}

/// Replays all received value sets except the latest to a newcomer, in order.
#[derive(Debug)]
struct Replayer {
    newcomer: MemberId,
    /// Each set and its announcement, keyed by owner and sequence number.
    sets: BTreeMap<[u8; 8], BTreeMap<u64, SetFrames>>,
    /// Sequence number of the last set replayed, for each owner.
    replayed: BTreeMap<[u8; 8], u64>,
}

impl Replayer {
    fn new(newcomer: MemberId) -> Box<Self> {
        Box::new(Self { newcomer, sets: BTreeMap::new(), replayed: BTreeMap::new() })
    }

    /// Returns the next set of `owner` to replay, with its number. That is never the latest set.
    fn next_stale(&self, owner: &[u8; 8]) -> Option<(u64, &SetFrames)> {
        let sets = self.sets.get(owner)?;
        let replayed = self.replayed.get(owner).copied().unwrap_or(0);
        let (number, frames) = sets.range(replayed + 1..).next()?;
        let is_latest = sets.keys().last() == Some(number);
        (!is_latest).then_some((*number, frames))
    }
}

impl Interceptor for Replayer {
    fn on_receive(
        &mut self,
        ctx: &mut AdversaryCtx<'_>,
        from: MemberId,
        message: Message<'_>,
    ) -> bool {
        let Message::Frame(_, frame) = message else { return true };
        if let Some((owner, number, announcement)) = read_values(frame) {
            let frames = SetFrames { announcement, set: frame.to_vec() };
            self.sets.entry(owner).or_default().insert(number, frames);
        }

        let Some(wanted) = read_values_wanted(frame) else { return true };
        if from != self.newcomer {
            return true;
        }

        for owner in wanted {
            if let Some((number, frames)) = self.next_stale(&owner) {
                ctx.send_frame(from, Lane::Sync, frames.set.clone());
                self.replayed.insert(owner, number);
            }
        }
        false
    }

    fn on_send(&mut self, _ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let is_values =
            matches!(message, Message::Frame(_, [FRAME_VALUES | FRAME_VALUES_ANNOUNCE, ..]));
        to != self.newcomer || !is_values
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + Duration::from_millis(10));
        if !ctx.peers.contains(&self.newcomer) {
            return;
        }

        for owner in self.sets.keys() {
            if let Some((_, frames)) = self.next_stale(owner) {
                ctx.send_frame(self.newcomer, Lane::Sync, frames.announcement.clone());
            }
        }
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r30_newcomer_receives_latest_values_despite_replay() {
    let mut slowest = Duration::ZERO;
    for seed in 1..=6 {
        let setup = Setup { newcomers: 1, ..Setup::new(40, seed).rings(9) };
        let mut world = World::converged(setup);
        let newcomer = world.id(40);
        for attacker in [4, 11, 25, 33] {
            world.corrupt(attacker, Replayer::new(newcomer));
        }

        // The attackers collect a long history of sets.
        let owners = [0, 7, 20];
        for round in 0..40 {
            for owner in owners {
                world.publish(owner, "a", Some(&[round; 400]));
            }
            world.run_for(s(5));
        }
        for owner in owners {
            _ = spread(&mut world, owner, s(60));
        }

        world.start(40);
        let has_latest = |world: &World| {
            owners.iter().all(|owner| world.values(40, *owner) == world.values(*owner, *owner))
        };
        let took = world.run_until_condition(s(600), has_latest);
        println!("seed {seed}: newcomer received the latest values after {took:?}");
        slowest = slowest.max(took.expect("newcomer should receive the latest values"));
    }

    assert!(slowest <= s(10), "{slowest:?}");
}

/// How a Byzantine forwarding peer treats other members' values.
#[derive(Debug)]
enum Forwarder {
    /// Announces values but does not send them.
    Withholds,
    /// Modifies a value.
    Tampers,
}

impl Interceptor for Forwarder {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let Message::Frame(lane, [FRAME_VALUES, rest @ .., last]) = message else { return true };
        if matches!(self, Self::Tampers) {
            ctx.send_frame(to, lane, [&[FRAME_VALUES][..], rest, &[last ^ 1]].concat());
        }
        false
    }
}

#[test]
fn r28_forwarding_peers_cannot_withhold_or_modify_values() {
    let mut reports = 0;
    for seed in sample(1, 1..=3) {
        let mut world = converged(30, 9, seed);
        for attacker in [4, 11] {
            world.corrupt(attacker, Box::new(Forwarder::Withholds));
        }
        for attacker in [18, 25] {
            world.corrupt(attacker, Box::new(Forwarder::Tampers));
        }

        for round in 0..5 {
            world.publish(7, "a", Some(&[round; 50]));
            world.publish(8, &format!("{round}"), Some(&[round; 50]));
            world.run_for(s(2));
        }
        for owner in [7, 8] {
            spread(&mut world, owner, s(30));
        }

        let is_attacker = |id: &MemberId| [18, 25].contains(&world.index(id));
        for seen in world.observations() {
            if let Notification::Misbehaviour { peer, .. } = &seen.notice {
                let observer = seen.observer;
                assert!(
                    is_attacker(peer),
                    "seed {seed}: {observer} blames {}: {:?}",
                    world.index(peer),
                    seen.notice
                );
                reports += 1;
            }
        }
    }

    assert!(reports > 0, "tampering peer should be reported");
}

/// Exchanges no values with one member.
#[derive(Debug)]
struct Shuns(MemberId);

impl Interceptor for Shuns {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        to != self.0 || !matches!(message, Message::Frame(Lane::Sync, _))
    }
}

/// The reader can get the attackers' changes only from the one other correct member.
#[test]
fn r31_changes_of_other_owners_do_not_use_up_a_readers_budget() {
    let (owner, reader, attackers) = (0, 1, 2..10);
    let mut world = converged(10, 35, 1);
    for attacker in attackers.clone() {
        world.corrupt(attacker, Box::new(Shuns(world.id(reader))));
    }

    for second in 1..=200 {
        for attacker in attackers.clone() {
            world.publish(attacker, "key", Some(&[second; 8000]));
        }
        if second % 20 == 1 {
            world.publish(owner, "key", Some(&[second; 1000]));
        }
        world.run_for(s(1));
        if second % 20 == 0 {
            assert!(world.values(reader, owner) == world.values(owner, owner), "after {second} s");
        }
    }
}

/// A forwarding peer sends a note and a set in the owner's name, signed with the owner's key or
/// with its own.
#[test]
fn r26_only_the_owner_can_write_its_tags_and_values() {
    for is_owner in [true, false] {
        let start = || {
            let world = converged(8, 3, 1);
            let forwarder = world.along(0, 0, 1);
            let owner = world.along(0, 0, 2);
            let key = world.scalar(if is_owner { owner } else { forwarder });
            (world, forwarder, owner, key)
        };

        // Tags.
        let (mut world, forwarder, owner, key) = start();
        let mut forged = None;
        world.note(owner, 1, |fields| {
            forged = Some(NoteFields { tags: b"new".to_vec(), ..fields.clone() })
        });

        world.crash(owner);
        let note = world.pki().note(&key, forged.unwrap());
        world.send_records(forwarder, 0, &[wire::Bundle::of(world.id(owner)).note(&note)]);
        world.run_for(s(1));
        assert_eq!(world.sees(0, owner).unwrap().tags == b"new", is_owner);

        // Values.
        let (mut world, forwarder, owner, key) = start();
        world.crash(owner);
        let cluster = *world.pki().params();
        let number = world.wall().as_unix_millis();
        let mut signer = world.pki().signer(&key);
        let [announcement, set] =
            wire::values(&cluster, world.id(owner), number, &[("a", b"new")], &mut *signer);

        world.inject_frame(forwarder, 0, Lane::Sync, &announcement);
        world.inject_frame(forwarder, 0, Lane::Sync, &set);
        world.run_for(s(1));
        assert_eq!(world.values(0, owner).len(), usize::from(is_owner));
    }
}

/// A newcomer must not call its values complete while their owner pauses for the patience.
#[test]
fn r31_newcomer_waits_for_a_paused_owner() {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(30, 1).rings(7) });
    world.publish(29, "name", Some(b"web"));
    world.run_for(s(120));
    world.pause(29, world.params().patience);
    start_newcomer(&mut world);
    assert_complete_with_owner(&mut world)
}

/// The same if silent seeds have used up the time for which the join waits for unaccused members.
#[test]
fn r31_newcomer_with_a_slow_join_waits_for_a_paused_owner() {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(30, 1).rings(7) });
    world.publish(29, "name", Some(b"web"));
    world.run_for(s(120));

    (1..9).for_each(|seed| world.net.conditions.cut(30, seed));
    start_newcomer(&mut world);
    world.run_for(s(3));
    world.pause(29, world.params().patience);
    assert_complete_with_owner(&mut world)
}

fn start_newcomer(world: &mut World) {
    world.set_seeds(30, (0..9).collect());
    world.start(30);
}

fn assert_complete_with_owner(world: &mut World) {
    let is_complete = |world: &World| world.member(30).view().has_all_values();
    world.run_until_condition(s(10), is_complete).expect("never complete");
    let has_owner = world.sees_live(30, 29) && !world.values(30, 29).is_empty();
    assert!(has_owner, "complete without the owner's values");
}

/// A newcomer must not call its values complete while their owner has restarted and cannot sign its
/// first set yet.
#[test]
fn r31_newcomer_waits_for_a_rejoining_owner() {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(30, 1).rings(7) });
    world.run_for(s(120));
    // Its join waits for the answers of a member that it cannot hear.
    world.net.conditions.cut(15, 29);
    world.restart(29);
    world.publish(29, "name", Some(b"web"));
    world.run_for(s(1) / 100);
    // A member that has just started by the newcomer's clock would be reported up without an answer
    // (R13).
    world.skew(30, 1000);
    start_newcomer(&mut world);
    assert_complete_with_owner(&mut world)
}

fn all_have(world: &World, owner: usize, value: Option<&[u8]>) -> bool {
    let has_value = |node| world.values(node, owner).get("a").map(Vec::as_slice) == value;
    world.correct().into_iter().filter(|node| *node != owner).all(has_value)
}

/// Members discard the values of an earlier generation.
#[test]
fn r32_restart_without_values_raises_their_number() {
    let mut world = without_audits(12, 1);
    world.publish(3, "a", Some(b"1"));
    world.run_for(s(3));
    assert!(all_have(&world, 3, Some(b"1")), "value did not reach all members");

    let number = |world: &World| world.member(0).view().values_number(&world.id(3));
    let before = number(&world);
    world.restart(3);
    world.run_for(s(30));
    assert!(all_have(&world, 3, None), "values from the previous generation were not discarded");

    // R33 hides the previous generation's set even if it is never replaced.
    assert!(number(&world) > before, "the set of the previous generation was not replaced");
}
