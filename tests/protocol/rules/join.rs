//! R9: members join, and views become complete and identical.

use super::{converged, s};
use ifrit_core::{
    Action, Command, Inbox, Input, Lane, MemberId, Mono, Notification, Now, PersistedState,
    Refused, Seeds,
    internals::{FRAME_SYNC_REQUEST, FRAME_SYNC_RESPONSE, Prefix, SyncRequest},
    params::ClusterSpec,
    view::{Counters, State},
};
use ifrit_sim::{
    Setup, World,
    app::Capacity,
    wire::{Bundle, announce, read_probe, read_records, redirect, want},
    world::{
        AdversaryCtx, Interceptor, Latency, Message, Observation, ProcessInit, StateMachine,
        spawn_member,
    },
};
use ifrit_tests::sample;
use std::{any::Any, collections::BTreeMap, net::SocketAddr, time::Duration};

#[test]
#[ignore = "slow; run by .ci/run"]
fn r9_hundred_members_join_through_one_seed() {
    let mut world = World::bootstrap(Setup::new(100, 1));
    world.run_for(s(1) / 5);
    world.converge_within(s(60));

    assert_eq!(world.removals(Mono::ORIGIN), []);
    let is_join = |seen: &&Observation| matches!(seen.notice, Notification::Joined { .. });
    let joins = world.observations().iter().filter(is_join).count();
    assert_eq!(joins, 100, "each member should join exactly once");
}

/// Returns a world in which 100 members have joined concurrently through one seed.
fn booted() -> World {
    let mut world = World::bootstrap(Setup::new(100, 1));
    world.run_for(s(1) / 5);
    world.converge_within(s(5));
    world
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r9_bootstrap_load_is_spread_across_members() {
    let mut world = booted();
    // The cost of a join includes the links that are opened at their first ping (R1).
    world.run_for(world.params().ping_interval());

    let mean = (0..100).map(|node| world.sent(node)).sum::<u64>() / 100;
    assert!(world.sent(0) < 6 * mean, "seed sent {} bytes, mean is {mean}", world.sent(0));

    // Duplicates occur only in the greeting on a new link, once per link (R7).
    let duplicates =
        (0..100).map(|node| world.member(node).counters().duplicates).sum::<u64>() / 100;
    assert!(duplicates < 75, "{duplicates} duplicate records per member");
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r8_syncs_are_deferred_while_records_arrive() {
    let world = booted();
    let syncs = (0..100).map(|node| world.member(node).counters().syncs).sum::<u64>() / 100;
    assert!(syncs < 10, "{syncs} syncs per member (17 if every mismatch triggered one)");
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r9_successors_in_partial_view_are_not_dialled() {
    let world = booted();
    let links: usize = (0..100).map(|node| world.linked(node).len()).sum();
    let needed: usize = (0..100).map(|node| world.member(node).view().neighbours().count()).sum();

    // The surplus consists of links to contacts, and of links dialled early by members whose views
    // grew slowly.
    assert!(
        links < needed * 5 / 4,
        "{links} links, {needed} needed (4662 and 3198 without waiting)"
    );
}

#[test]
fn r1_mutual_successors_dial_only_once() {
    // With 23 rings, every member directly follows every other member on some ring.
    let mut world = World::bootstrap(Setup::new(7, 1));
    world.converge_within(s(10));
    world.run_for(s(10));

    for node in 0..7 {
        for peer in 0..node {
            assert!(world.linked(node).contains(&peer), "{node} and {peer} should have a link");
            let dials = world.journal().dials(node, peer) + world.journal().dials(peer, node);
            assert!(dials <= 1, "{node} and {peer} dialled {dials} times");
        }
    }
}

/// The member advertises no address or a wrong one, and has the lowest or the highest id.
#[test]
fn r1_unreachable_member_dials_out() {
    for addrs in [vec![], vec![SocketAddr::from(([10, 9, 9, 9], 7000))]] {
        for is_highest in [false, true] {
            let mut world = World::new(Setup::new(7, 1));
            for node in 0..7 {
                world.start(node);
            }

            let by_id = (1..7).map(|node| (world.id(node), node));
            let extreme = if is_highest { by_id.max() } else { by_id.min() };
            let (_, hidden) = extreme.expect("range is not empty");
            world.command(hidden, Command::SetAddrs(addrs.clone())).expect("command is accepted");
            world.converge_within(s(10));
            world.run_for(s(10));

            assert_eq!(world.linked(hidden).len(), 6, "{addrs:?}");
            assert_eq!(world.removals(Mono::ORIGIN), []);
        }
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r9_two_hundred_members_run_a_minute_without_removals() {
    let mut world = converged(200, 23, 2);
    world.run_for(s(60));
    assert!(world.has_converged(), "{}", world.explain());
    assert_eq!(world.removals(Mono::ORIGIN), []);
}

#[test]
fn r9_lone_member_counts_as_joined() {
    for rings in [1, 3, 23] {
        let world = converged(1, rings, 1);
        assert!(world.member(0).view().joined());
    }
}

#[test]
fn r9_small_clusters_converge() {
    for members in 2..=8 {
        for (rings, seed) in [(3, 1), (23, 2)] {
            let mut world = converged(members, rings, seed);
            world.run_for(s(20));

            assert!(
                world.has_converged(),
                "{members} members, {rings} rings:\n{}",
                world.explain()
            );
            assert_eq!(world.removals(Mono::ORIGIN), [], "{members} members, {rings} rings");
        }
    }
}

#[test]
fn r9_member_joins_when_seed_starts_late() {
    let mut world = World::new(Setup::new(3, 1).rings(3));
    world.start(1);
    world.start(2);
    world.run_for(s(30));

    assert!(!world.member(1).view().joined(), "member should not join without a seed");
    let reported = world
        .observations()
        .iter()
        .any(|seen| matches!(seen.notice, Notification::SeedsUnreachable));
    assert!(reported, "unreachable seeds should be reported");

    world.start(0);
    world.converge_within(s(90));
}

#[test]
fn r9_unconfirmed_member_keeps_trying_other_seeds() {
    let mut world = World::new(Setup::new(4, 1).rings(7));
    world.start(0);

    world.set_seeds(3, vec![0, 1, 2]);
    world.start(3);
    let joined = world.run_until_condition(s(60), |world| world.member(3).view().joined());
    assert!(
        joined.is_some() && world.member(3).view().unconfirmed(),
        "one contact out of three may be Byzantine"
    );

    world.start(1);
    world.start(2);
    let confirmed = world.run_until_condition(s(90), |world| !world.member(3).view().unconfirmed());
    assert!(confirmed.is_some(), "syncing with three contacts should confirm the join");
}

#[test]
fn r9_peer_that_becomes_a_contact_keeps_its_link() {
    let mut world = World::converged(Setup::new(30, 1));
    world.run_for(s(10));
    for member in 0..30 {
        world.crash(member);
    }

    // Too few contacts respond, so each member samples more. Some of those have already dialled it.
    for member in 0..12 {
        world.restart(member);
    }
    world.run_for(s(10));

    for member in 0..12 {
        let core = world.member(member);
        assert!(core.view().joined(), "member {member}");
        assert_eq!(core.counters().disconnects.idle, 0, "member {member}");
    }
}

/// Responds to no sync, like a contact that is overloaded.
#[derive(Debug)]
struct StalledContact;

impl Interceptor for StalledContact {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        !matches!(message, Message::Frame(_, [FRAME_SYNC_RESPONSE, ..]))
    }
}

#[test]
fn r9_stalled_contact_keeps_its_link_and_loses_no_message() {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(4, 1).rings(7) });
    let (stalled, newcomer) = (1, 4);
    world.corrupt(stalled, Box::new(StalledContact));
    world.set_seeds(newcomer, vec![0, stalled]);
    world.start(newcomer);
    world.run_until_condition(s(10), |world| world.sees_live(stalled, newcomer)).unwrap();

    // Either end may be the first to close a link that has drained.
    let closed = |world: &World| {
        world.member(newcomer).counters().disconnects.idle
            + world.member(stalled).counters().disconnects.idle
    };
    let before = closed(&world);
    for _ in 0..5_000 {
        world.send_message(stalled, newcomer, b"hello").unwrap();
        world.run_for(s(1) / 1000);
    }
    assert_eq!(closed(&world), before, "the link is in use");

    let has_failed =
        |seen: &&Observation| matches!(seen.notice, Notification::Sent { result: Err(_), .. });
    let failure = world.observations().iter().find(has_failed);
    assert!(failure.is_none(), "{failure:?}");
}

/// A member whose application pauses its inbox for the first `SECONDS` seconds.
#[derive(Debug)]
struct SlowRecipient<const SECONDS: u64> {
    machine: Box<dyn StateMachine>,
    started: Option<Mono>,
    inbox: Inbox,
}

impl<const SECONDS: u64> SlowRecipient<SECONDS> {
    fn spawn(init: ProcessInit) -> Option<Box<dyn StateMachine>> {
        Some(Box::new(Self { machine: spawn_member(init)?, started: None, inbox: Inbox::Open }))
    }
}

impl<const SECONDS: u64> StateMachine for SlowRecipient<SECONDS> {
    fn handle(&mut self, now: Now, input: Input<'_>) -> Result<(), Refused> {
        let started = *self.started.get_or_insert(now.mono);
        let inbox = if now.mono < started + s(SECONDS) { Inbox::Paused } else { Inbox::Open };
        if self.inbox != inbox {
            self.inbox = inbox;
            self.machine.handle(now, Input::SetInbox(inbox))?;
        }

        self.machine.handle(now, input)
    }

    fn poll_action(&mut self) -> Action {
        self.machine.poll_action()
    }

    fn as_any(&self) -> &dyn Any {
        self.machine.as_any()
    }
}

#[test]
fn r9_stalled_contact_gets_a_late_response() {
    let latency = Latency::Fixed(Duration::from_millis(70));
    let spawn = SlowRecipient::<5>::spawn;
    let mut world =
        World::converged(Setup { newcomers: 1, latency, spawn, ..Setup::new(4, 1).rings(7) });
    let (stalled, newcomer) = (1, 4);
    world.corrupt(stalled, Box::new(StalledContact));
    world.set_seeds(newcomer, vec![0, stalled]);
    world.start(newcomer);
    world.run_until_condition(s(1), |world| world.sees_live(stalled, newcomer)).unwrap();

    // The newcomer withholds the response until after its join.
    world.send_message(stalled, newcomer, b"hello").unwrap();
    let is_closed = |world: &World| !world.linked(newcomer).contains(&stalled);
    assert!(world.run_until_condition(s(7), is_closed).is_none(), "the link is still needed");

    let outcome = world.observations().iter().find_map(|seen| match seen.notice {
        Notification::Sent { result, .. } => Some((seen.at, result)),
        _ => None,
    });
    assert!(matches!(outcome, Some((_, Ok(())))), "{outcome:?}");
}

/// Responds to no sync until the given time.
#[derive(Debug)]
struct StalledUntil(Mono);

impl Interceptor for StalledUntil {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        ctx.now.mono >= self.0 || StalledContact.on_send(ctx, to, message)
    }
}

#[test]
fn r9_contact_is_retried_while_a_pending_message_keeps_its_link_open() {
    let spawn = SlowRecipient::<600>::spawn;
    let mut world = World::converged(Setup { newcomers: 1, spawn, ..Setup::new(1, 1).rings(7) });
    let (contact, newcomer) = (0, 1);

    // The newcomer gives up on its only contact after 14.4 s.
    let recovery = world.clocks(contact).mono + s(20);
    world.corrupt(contact, Box::new(StalledUntil(recovery)));
    world.set_seeds(newcomer, vec![contact]);
    world.start(newcomer);
    world.run_until_condition(s(1), |world| world.sees_live(contact, newcomer)).unwrap();
    world.send_message(contact, newcomer, b"hello").unwrap();

    let has_joined = |world: &World| world.member(newcomer).view().joined();
    assert!(world.run_until_condition(s(18), has_joined).is_none(), "the contact is stalled");
    assert!(world.run_until_condition(s(30), has_joined).is_some(), "the contact has recovered");
}

/// Responds to no sync, and replaces its link to the victim once per second.
#[derive(Debug)]
struct Redialler {
    victim: MemberId,
    next: Mono,
}

impl Interceptor for Redialler {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        StalledContact.on_send(ctx, to, message)
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        if ctx.now.mono >= self.next {
            ctx.close_link(self.victim);
            ctx.dial(self.victim);
            self.next = ctx.now.mono + s(1);
        }
        ctx.wake_at(self.next);
    }
}

/// Corrupts members 1 and 2. They take turns, so that one of them always has a new link to
/// member 0.
fn add_rediallers(world: &mut World) {
    for (attacker, offset) in [(1, Duration::ZERO), (2, s(1) / 2)] {
        let next = world.clocks(attacker).mono + offset;
        world.corrupt(attacker, Box::new(Redialler { victim: world.id(0), next }));
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r9_contacts_that_keep_redialling_do_not_prevent_confirmation() {
    let mut world = World::converged(Setup { spec: ClusterSpec::default(), ..Setup::new(40, 1) });
    world.run_for(s(10));

    // Half of the saved view is gone, so the first sample of contacts is not enough.
    for member in [0].into_iter().chain(20..40) {
        world.crash(member);
    }
    add_rediallers(&mut world);
    world.set_seeds(0, vec![1, 2]);
    world.restart(0);

    let is_unconfirmed = |world: &World| world.member(0).view().unconfirmed();
    world.run_until_condition(s(10), is_unconfirmed).unwrap();

    // Four more samples cover the whole view, and each is due within 14.4 s.
    assert!(world.run_until_condition(s(60), |world| !is_unconfirmed(world)).is_some());
}

#[test]
fn r9_contacts_that_keep_redialling_do_not_prevent_starting_alone() {
    let mut world = converged(3, 7, 1);
    world.run_for(s(10));

    add_rediallers(&mut world);
    world.restart(0);
    world.run_for(s(2));

    // The attackers have not checked in with the CA.
    assign_contacts(&mut world, 0, &[], 0);
    let has_joined = |world: &World| world.member(0).view().joined();
    assert!(world.run_until_condition(s(15), has_joined).is_some());
}

#[test]
fn r9_member_that_may_start_alone_first_tries_its_new_contacts() {
    let mut world = World::new(Setup::new(3, 1).rings(7));
    let (running, crashed, newcomer) = (0, 1, 2);
    for member in [running, crashed] {
        world.set_seeds(member, vec![]);
        world.start(member);
    }

    // The newcomer's first link is long gone when the CA responds.
    world.corrupt(crashed, Box::new(StalledContact));
    world.set_seeds(newcomer, vec![crashed]);
    world.start(newcomer);
    world.run_until_condition(s(1), |world| !world.linked(newcomer).is_empty()).unwrap();
    world.crash(crashed);
    world.run_for(s(30));
    assert!(!world.member(newcomer).view().joined());

    // The CA names a member that it believes to have left.
    assign_contacts(&mut world, newcomer, &[running], 0);
    world.run_until_condition(s(5), |world| world.member(newcomer).view().joined()).unwrap();
    assert!(world.sees_live(newcomer, running), "the newcomer has started a second cluster");
}

/// Dials the target members and requests all records from them 20 times per second.
#[derive(Debug)]
struct GreedyRequester {
    /// The members whose records are requested.
    wanted: Vec<MemberId>,
    targets: Vec<MemberId>,
}

impl Interceptor for GreedyRequester {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + s(1) / 20);

        let everything = want(&self.wanted);
        // A made-up digest differs from that of any view.
        let request = SyncRequest { nodes: vec![(Prefix::ROOT, [7; 32].into())] };
        let sync_frame = [&[FRAME_SYNC_REQUEST][..], &request.encode()].concat();

        for to in self.targets.iter().copied() {
            if ctx.peers.contains(&to) {
                ctx.send_frame(to, Lane::Sync, sync_frame.clone());
                for _ in 0..4 {
                    ctx.send_frame(to, Lane::Records, everything.clone());
                }
            } else {
                ctx.dial(to);
            }
        }
    }
}

#[test]
fn r9_request_flood_does_not_delay_newcomer_for_long() {
    let mut unconfirmed = 0;
    for seed in 1..=2 {
        let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(40, seed) }.rings(9));
        let wanted: Vec<_> = (0..40).map(|node| world.id(node)).collect();
        let contacts = [1, 2, 3, 4, 5];
        let targets: Vec<_> = contacts.iter().map(|node| world.id(*node)).collect();
        for attacker in 10..14 {
            let requester = GreedyRequester { wanted: wanted.clone(), targets: targets.clone() };
            world.corrupt(attacker, Box::new(requester));
        }
        world.run_for(s(2));

        world.set_seeds(40, contacts.to_vec());
        world.start(40);
        let has_joined = |world: &World| world.member(40).view().joined();
        assert!(world.run_until_condition(s(2), has_joined).is_some(), "seed {seed}");

        // The redirect targets have already sent their records, so the remaining difference is
        // small enough to be served despite the flood.
        let is_confirmed = |world: &World| !world.member(40).view().unconfirmed();
        unconfirmed += usize::from(!is_confirmed(&world));
        assert!(world.run_until_condition(s(2), is_confirmed).is_some(), "seed {seed}");
        world.converge_within(s(10));
    }

    assert!(unconfirmed > 0, "contacts should have been overloaded");
}

/// Sends a redirect to the given members on the given lane during every sync.
#[derive(Debug)]
struct Redirector {
    lane: Lane,
    named: Vec<MemberId>,
}

impl Interceptor for Redirector {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        if let Message::Frame(_, frame) = message
            && frame.first() == Some(&FRAME_SYNC_RESPONSE)
        {
            ctx.send_frame(to, self.lane, redirect(&self.named, 7));
        }
        true
    }
}

#[test]
fn r9_known_contacts_count_even_if_named_in_redirect() {
    for seed in sample(1, 1..=3) {
        let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(8, seed).rings(7) });
        let (attacker, newcomer, others) = (1, 8, [2, 3]);
        world.mark_byzantine(attacker);
        let named = others.map(|other| world.id(other)).to_vec();
        world.corrupt(attacker, Box::new(Redirector { lane: Lane::Records, named }));

        // Slow down the other contacts, so that the Byzantine member responds first.
        for other in &others {
            world.net.conditions.member_delay[*other] = s(1) / 5;
        }

        world.set_seeds(newcomer, vec![attacker, 2, 3, 4]);
        world.start(newcomer);
        let confirmed = world.run_until_condition(s(30), |world| {
            let view = world.member(newcomer).view();
            view.joined() && !view.unconfirmed()
        });
        assert!(confirmed.is_some(), "seed {seed}: independently known contacts should count");
    }
}

/// Assigns `contacts` out of `others` members, as the CA does when it issues a certificate.
fn assign_contacts(world: &mut World, member: usize, contacts: &[usize], others: u32) {
    world.set_seeds(member, contacts.to_vec());
    let mut seeds = Seeds::named(contacts.len() as u16);
    seeds.others = Some(others);
    seeds.has_ca = true;
    world.command(member, Command::SetSeeds(seeds)).expect("command is accepted");
}

#[test]
fn r9_eclipsed_newcomer_is_unconfirmed_until_ca_adds_contacts() {
    for seed in sample(1, 1..=3) {
        let mut world = World::converged(Setup { newcomers: 5, ..Setup::new(40, seed) });
        let (attackers, newcomer) = (40..44, 44);

        // From the newcomer's perspective, the attackers know only each other.
        for attacker in attackers.clone() {
            let accomplices = attackers.clone().filter(|other| *other != attacker).collect();
            world.set_seeds(attacker, accomplices);
            world.start(attacker);
        }
        world.run_for(s(10));

        world.set_seeds(newcomer, vec![40, 41, 42]);
        world.start(newcomer);
        world.run_for(s(60));

        let is_unconfirmed = |world: &World| world.member(newcomer).view().unconfirmed();
        assert!(is_unconfirmed(&world), "seed {seed}: all three contacts may be Byzantine");
        assert!(
            (0..40).all(|other| world.sees(other, newcomer).is_none()),
            "seed {seed}: attackers should hide the newcomer"
        );

        // The attackers' records are now on the newcomer's disk, which does not make them any more
        // trustworthy.
        world.set_seeds(newcomer, vec![]);
        world.restart(newcomer);
        world.run_for(s(60));
        assert!(is_unconfirmed(&world), "seed {seed}");

        assign_contacts(&mut world, newcomer, &[41, 3, 9, 17, 22, 30], 44);
        let confirmed = world.run_until_condition(s(20), |world| !is_unconfirmed(world));
        assert!(confirmed.is_some(), "seed {seed}");

        let is_known = |world: &World| (0..40).all(|other| world.sees_live(other, newcomer));
        let known = world.run_until_condition(s(20), is_known);
        assert!(known.is_some(), "seed {seed}: {}", world.explain());
    }
}

#[test]
fn r9_majority_of_small_cluster_confirms_join() {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(40, 1) });
    for gone in 5..40 {
        world.start_leaving(gone);
    }
    world.run_for(s(5));

    world.set_seeds(40, vec![0, 1, 2]);
    world.start(40);
    world.run_for(s(10));
    assert!(world.member(40).view().unconfirmed(), "cluster may be larger than the view");

    assign_contacts(&mut world, 40, &[0, 1, 2], 5);
    let confirmed =
        world.run_until_condition(s(10), |world| !world.member(40).view().unconfirmed());
    assert!(confirmed.is_some(), "join should be confirmed once the CA reports five members");
}

#[test]
fn r9_remembered_members_are_not_live_after_lone_restart() {
    let mut world = converged(4, 7, 1);
    world.run_for(s(10));
    for member in 0..4 {
        world.crash(member);
    }

    let before = world.now();
    world.restart(1);
    world.run_for(s(60));

    let remembers =
        |world: &World| [0, 2, 3].map(|other| world.sees(1, other).map(|seen| seen.state));
    assert!(!world.member(1).view().joined());
    assert_eq!(
        (remembers(&world), world.member(1).view().live()),
        ([Some(State::Remembered); 3], 1)
    );

    // None of the other members has checked in with the CA recently.
    assign_contacts(&mut world, 1, &[], 0);
    let are_down = |world: &World| remembers(world) == [Some(State::Down); 3];
    assert!(world.run_until_condition(s(60), are_down).is_some(), "{:?}", remembers(&world));
    assert!(world.member(1).view().joined());

    let notices: Vec<_> =
        world.observations_since(before).iter().map(|seen| (seen.at, &seen.notice)).collect();
    assert!(
        !notices.iter().any(|(_, notice)| matches!(notice, Notification::Up { .. })),
        "{notices:?}"
    );
}

#[test]
fn r9_newcomer_never_sees_previously_crashed_member_live() {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(12, 1).rings(7) });
    let (gone, newcomer) = (3, 12);
    world.crash(gone);
    world.run_for(s(15));

    let before = world.now();
    world.set_seeds(newcomer, vec![1, 5]);
    world.start(newcomer);
    let is_down =
        |world: &World| world.sees(newcomer, gone).is_some_and(|seen| seen.state == State::Down);
    while !is_down(&world) {
        assert!(!world.sees_live(newcomer, gone));
        assert!(world.now().since(before) < s(30), "{}", world.explain());
        world.run_for(s(1) / 50);
    }

    let reported_up: Vec<_> = world
        .observations_since(before)
        .iter()
        .filter(|seen| matches!(seen.notice, Notification::Up { .. }))
        .filter_map(|seen| seen.notice.subject())
        .collect();
    assert!(!reported_up.contains(&world.id(gone)) && reported_up.contains(&world.id(7)));
}

#[test]
fn r9_newcomer_on_a_slow_path_sees_all_members_live_when_it_joins() {
    for round_trip_ms in [100, 400, 800, 1500] {
        let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(12, 1).rings(7) });
        let newcomer = 12;
        world.run_for(s(15));

        world.net.conditions.member_delay[newcomer] = Duration::from_millis(round_trip_ms / 2);
        world.set_seeds(newcomer, vec![1, 5]);
        world.start(newcomer);
        let has_joined = |world: &World| world.member(newcomer).view().joined();
        assert!(world.run_until_condition(s(60), has_joined).is_some());

        assert_eq!(world.member(newcomer).view().live(), 13, "{round_trip_ms} ms");
    }
}

/// Drops the first few probes to each of some members.
#[derive(Debug)]
struct LosesProbes(BTreeMap<[u8; 8], u32>);

impl Interceptor for LosesProbes {
    fn on_send_packet(&mut self, _: &mut AdversaryCtx<'_>, _: SocketAddr, packet: &[u8]) -> bool {
        let left = read_probe(packet).and_then(|_| self.0.get_mut(&packet[10..18]));
        left.filter(|left| **left > 0).map(|left| *left -= 1).is_none()
    }
}

#[test]
fn r9_lost_probes_on_a_long_path_do_not_cost_a_second_train() {
    let time_to_see_all = |lost: u32| {
        let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(24, 1).rings(7) });
        let newcomer = 24;
        world.run_for(s(15));

        let lossy = (6..12).map(|it| (*world.id(it).0.first_chunk().unwrap(), lost));
        world.corrupt(newcomer, Box::new(LosesProbes(lossy.collect())));
        world.net.conditions.member_delay[newcomer] = Duration::from_millis(65);
        world.set_seeds(newcomer, vec![1, 5]);
        world.start(newcomer);
        world
            .run_until_condition(s(20), |world| world.member(newcomer).view().live() == 25)
            .unwrap()
    };

    let (lossless, lossy) = (time_to_see_all(0), time_to_see_all(8));
    assert!(lossless < lossy && lossy < lossless + s(1) / 2, "{lossless:?}, {lossy:?}");
}

#[test]
fn r9_site_behind_a_narrow_uplink_sees_the_others_when_it_has_rejoined() {
    let mut world = converged(12, 7, 1);
    let site = [8, 9, 10, 11];
    world.add_site(&site, Some(Capacity { rate: 64_000, queue: s(2) }), None);
    world.run_for(s(20));

    site.iter().for_each(|member| world.crash(*member));
    world.run_for(s(40));
    site.iter().for_each(|member| world.start(*member));

    let has_joined = |world: &World| site.iter().any(|it| world.member(*it).view().joined());
    assert!(world.run_until_condition(s(10), has_joined).is_some());

    for member in site.map(|it| world.member(it)).iter().filter(|it| it.view().joined()) {
        assert_eq!(member.view().live(), 12);
    }
}

#[test]
fn r9_member_with_dead_contacts_joins_via_inbound_links() {
    for seed in sample(1, 1..=3) {
        let mut world = converged(8, 7, seed);
        let (member, only_seed) = (3, 5);
        world.run_for(s(10));
        world.crash(member);
        world.crash(only_seed);
        world.run_for(s(10));

        world.set_seeds(member, vec![only_seed]);
        let disk = PersistedState { records: Vec::new(), ..world.disk(member) };
        world.restart_with_disk(member, disk);

        let joined =
            world.run_until_condition(s(120), |world| world.member(member).view().joined());
        assert!(joined.is_some(), "seed {seed}");
        assert!(
            world.member(member).view().unconfirmed(),
            "seed {seed}: inbound peers may be Byzantine"
        );

        world.run_for(s(10));
        assert!(world.has_converged(), "seed {seed}: {}", world.explain());
    }
}

/// When a member returns, its peers see it immediately and stop monitoring its new successors, so
/// it must take over monitoring quickly.
#[test]
fn r9_join_does_not_wait_for_dial_timeout_of_dead_contacts() {
    for (seed, by_disk) in [(1, true), (2, true), (1, false), (2, false)] {
        let mut world = converged(8, 7, seed);
        world.run_for(s(10));

        let (member, gone) = (3, [5, 6]);
        for node in gone.into_iter().chain([member]) {
            world.crash(node);
        }
        world.run_for(s(1) / 10);

        if by_disk {
            world.restart(member);
        } else {
            world.set_seeds(member, vec![1, 5, 6]);
            let disk = PersistedState { records: Vec::new(), ..world.disk(member) };
            world.restart_with_disk(member, disk);
        }

        let limit = world.member(member).view().params().gossip_time * 4 + s(1);
        let joined = world.run_until_condition(limit, |world| world.member(member).view().joined());
        assert!(joined.is_some(), "seed {seed}, contacts from disk: {by_disk}");
    }
}

/// Only a redirect on the records lane names new contacts.
#[test]
fn r9_members_named_in_sync_are_not_dialled_as_contacts() {
    let dials = |lane| {
        let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(8, 1).rings(7) });
        let (newcomer, named) = (8, [4, 5]);
        let ids = named.map(|other| world.id(other)).to_vec();
        world.corrupt(1, Box::new(Redirector { lane, named: ids }));
        world.crash(2);

        world.set_seeds(newcomer, vec![1, 2]);
        world.start(newcomer);
        world.run_for(s(2));
        assert!(!world.member(newcomer).view().joined(), "newcomer should wait for its other seed");
        named.map(|other| world.journal().dials(newcomer, other))
    };

    assert_eq!(
        dials(Lane::Records),
        [1, 1],
        "redirect targets should replace the redirecting contact"
    );
    assert_eq!(dials(Lane::Sync), [0, 0]);
}

/// Drops all messages from the given member, so that it is never announced to other peers.
#[derive(Debug)]
struct DropFrom(MemberId);

impl Interceptor for DropFrom {
    fn on_receive(&mut self, _: &mut AdversaryCtx<'_>, from: MemberId, _: Message<'_>) -> bool {
        from != self.0
    }
}

#[test]
fn r9_newcomer_joins_via_learnt_members_if_seed_crashes() {
    for seed in sample(1, 1..=3) {
        let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(8, seed).rings(7) });
        let (newcomer, only_seed) = (8, 5);
        world.corrupt(only_seed, Box::new(DropFrom(world.id(newcomer))));
        world.set_seeds(newcomer, vec![only_seed]);
        world.start(newcomer);
        world.run_until_condition(s(5), |world| !world.linked(newcomer).is_empty()).unwrap();

        // The seed introduces two members, and crashes before the sync is complete.
        let bundles = [1, 2].map(|other| {
            let id = world.id(other);
            let view = world.member(only_seed).view();
            let bundle = Bundle::of(id).certificate(world.certificate(other));
            Bundle { note: view.note(&id).map(<[u8]>::to_vec), ..bundle }
        });
        world.send_records(only_seed, newcomer, &bundles);
        world.run_for(s(1) / 20);
        world.crash(only_seed);

        let joined =
            world.run_until_condition(s(120), |world| world.member(newcomer).view().joined());
        assert!(joined.is_some(), "seed {seed}");
        assert!(
            world.member(newcomer).view().unconfirmed(),
            "seed {seed}: the learnt members may be Byzantine"
        );

        world.run_for(s(20));
        assert_eq!(world.live_view(newcomer).len(), 8, "seed {seed}: {}", world.explain());
    }
}

/// Takes part in syncs, but withholds all announced records except its own.
#[derive(Debug)]
struct Withholder;

impl Interceptor for Withholder {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        let Message::Frame(_, frame) = message else { return true };
        read_records(frame).is_none_or(|bundles| bundles.iter().all(|bundle| bundle.id == ctx.id))
    }
}

#[test]
fn r9_contact_counts_only_after_sending_announced_records() {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(12, 1).rings(7) });
    world.corrupt(3, Box::new(Withholder));
    world.set_seeds(12, vec![3]);
    world.start(12);
    world.run_for(world.params().gossip_time * 20);
    assert!(!world.member(12).view().joined(), "joined with {:?}", world.live_view(12));

    world.set_seeds(12, vec![3, 5]);
    world.restart(12);
    let took = world.run_until_condition(s(20), World::has_converged);
    assert!(took.is_some(), "{}", world.explain());
}

#[test]
fn r9_joining_works_under_loss() {
    let setup = Setup { loss_ppm: 200_000, ..Setup::new(30, 3) };
    let mut world = World::bootstrap(setup);
    world.run_for(s(1) / 5);
    world.converge_within(s(60));
}

#[test]
fn same_seed_gives_identical_run() {
    let run = |seed| {
        let setup = Setup { loss_ppm: 100_000, ..Setup::new(20, seed).rings(7) };
        let mut world = World::bootstrap(setup);
        world.run_for(s(10));

        world.crash(3);
        world.pause(4, s(2));
        world.run_for(s(10));
        world.restart(3);
        world.run_for(s(10));

        (world.digest(), world.journal().events_handled(), world.observations().len())
    };

    assert_eq!(run(5), run(5));
    assert_ne!(run(5), run(6));
}

/// Announces unknown members in bursts. Each pause is just long enough to end a burst.
#[derive(Debug)]
struct Bursts {
    to: MemberId,
    gossip_time: Duration,
    sent: u8,
}

impl Interceptor for Bursts {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        self.sent = (self.sent + 1) % 32;
        ctx.send_frame(self.to, Lane::Records, announce(&[MemberId([self.sent; 32])], 1));

        let pause = if self.sent == 0 {
            self.gossip_time / 8 + Duration::from_millis(1)
        } else {
            self.gossip_time / 16
        };
        ctx.wake_at(ctx.now.mono + pause);
    }
}

#[test]
fn r9_announcement_bursts_delay_join_by_at_most_four_gossip_times() {
    for seed in sample(1, 1..6) {
        let members = 40;
        let newcomer = members;
        let mut world =
            World::converged(Setup { newcomers: 1, ..Setup::new(members, seed).rings(5) });
        let gossip_time = world.params().gossip_time;
        world.corrupt(0, Box::new(Bursts { to: world.id(newcomer), gossip_time, sent: 0 }));

        // The other contacts respond after the first burst has begun.
        for contact in 1..10 {
            world.pause(contact, gossip_time / 4);
        }

        world.set_seeds(newcomer, (0..10).collect());
        world.start(newcomer);
        world.run_for(gossip_time * 5);
        assert!(world.member(newcomer).view().joined(), "seed {seed}");
    }
}

#[test]
fn r9_made_up_announcements_do_not_delay_a_restart() {
    let mut world = converged(6, 35, 1);
    let member = 5;
    world.run_for(s(20));
    world.restart(member);

    // The member's first peer announces unknown members for as long as the join lasts.
    let began = world.now();
    let mut attacker = None;
    let mut announced = 0;
    while !world.member(member).view().joined() {
        attacker = attacker.or_else(|| world.linked(member).into_iter().next());
        if let Some(attacker) = attacker {
            announced += 1;
            let made_up = MemberId([(announced % 200) as u8; 32]);
            world.inject_frame(attacker, member, Lane::Records, &announce(&[made_up], 0));
        }
        world.run_for(s(1) / 500);
    }

    assert!(announced > 0 && world.now().since(began) < world.params().gossip_time, "{announced}");
}

/// Returns the counters of a newcomer among ten live members, long after `end` has stopped 30
/// others.
fn join_among_dead(end: impl Fn(&mut World, usize)) -> Counters {
    let mut world =
        World::converged(Setup { newcomers: 1, spec: ClusterSpec::default(), ..Setup::new(40, 1) });
    for member in 10..40 {
        end(&mut world, member);
    }
    world.run_for(s(90));

    world.set_seeds(40, (0..10).collect());
    world.start(40);
    world.run_for(s(5));

    assert_eq!(world.live_view(40).len(), 11);
    world.member(40).counters()
}

#[test]
fn r9_newcomer_does_not_push_old_departures() {
    let counters = join_among_dead(|world, member| world.command(member, Command::Leave).unwrap());
    assert!(counters.sent.records < 30 * 500, "{:?}", counters.sent);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r9_newcomer_does_not_download_the_accusations_from_each_contact() {
    let accusations = join_among_dead(World::crash).accusations_received;
    assert!(accusations.accepted >= 30, "{accusations:?}");
    assert!(accusations.duplicate <= accusations.accepted / 2, "{accusations:?}");
}
