//! R16: members join, and views become complete and equal.

use super::{converged, s};
use ifrit_core::{
    action::Notification,
    config::{PersistedState, Seeds},
    event::{Command, Lane},
    id::MemberId,
    merkle::{Prefix, walk::Ask},
    tags::{FRAME_DOWN, FRAME_WALK_ASK, FRAME_WALK_TELL},
    time::Mono,
    view::State,
};
use ifrit_sim::{
    Setup, World,
    wire::{Bundle, announce, down, read_records, redirect, want},
    world::{AdversaryCtx, Interceptor, Message},
};
use std::{collections::BTreeSet, net::SocketAddr, time::Duration};

#[test]
fn r16_a_hundred_join_through_one() {
    let mut world = World::bootstrap(Setup::new(100, 1));
    world.run_for(s(1) / 5);
    world.converge_within(s(60));
    assert_eq!(world.removals(Mono(0)), []);
    let joined = |seen: &&ifrit_sim::world::Observation| matches!(seen.notice, Notification::Joined { .. });
    assert_eq!(world.observations().iter().filter(joined).count(), 100, "each is joined once");
}

/// A hundred members that join at once through one.
fn booted() -> World {
    let mut world = World::bootstrap(Setup::new(100, 1));
    world.run_for(s(1) / 5);
    world.converge_within(s(5));
    world
}

#[test]
fn r16_a_boot_is_fed_by_all_not_by_its_first_member() {
    let world = booted();
    let mean = (0..100).map(|node| world.sent(node)).sum::<u64>() / 100;
    assert!(world.sent(0) < 6 * mean, "{} of {mean} on average", world.sent(0));
    // R7: duplicates come only with the greeting of a new link, once per link.
    let twice = (0..100).map(|node| world.member(node).counters().duplicates).sum::<u64>() / 100;
    assert!(twice < 75, "{twice} records per member came twice");
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn r13_whoever_is_fed_walks_in_turn() {
    let world = booted();
    let walks = (0..100).map(|node| world.member(node).counters().syncs).sum::<u64>() / 100;
    assert!(walks < 10, "{walks} walks per member: at every difference it would be 17");
}

#[test]
fn r16_who_follows_in_half_a_view_only_is_not_dialled() {
    let world = booted();
    let count = |of: &dyn Fn(usize) -> usize| (0..100).map(of).sum::<usize>();
    let links = count(&|node| world.linked(node).len());
    let needed = count(&|node| world.member(node).view().neighbours().count());
    // There are also links to contacts, and to members that did not wait for them, because their views grew
    // slowly.
    assert!(
        links < needed * 5 / 4,
        "{links} links where {needed} are needed: without waiting it would be 4662 of 3198"
    );
}

#[test]
fn r5_of_two_that_follow_each_other_one_dials() {
    // On 23 rings, each member directly follows each other one somewhere.
    let mut world = World::bootstrap(Setup::new(7, 1));
    world.converge_within(s(10));
    world.run_for(s(10));
    for (one, other) in (0..7).flat_map(|one| (0..one).map(move |other| (one, other))) {
        assert!(world.linked(one).contains(&other), "{one} and {other} have a link");
        let dials = world.dials(one, other) + world.dials(other, one);
        assert!(dials <= 1, "{one} and {other} dialled {dials} times");
    }
}

#[test]
fn r5_whoever_cannot_be_dialled_dials() {
    for addrs in [vec![], vec![SocketAddr::from(([10, 9, 9, 9], 7000))]] {
        for is_highest in [false, true] {
            let mut world = World::new(Setup::new(7, 1));
            (0..7).for_each(|node| world.start(node));
            let ids = || (1..7).map(|node| (world.id(node), node));
            let (_, hidden) = if is_highest { ids().max() } else { ids().min() }.expect("six");
            world.command(hidden, Command::SetAddrs(addrs.clone())).expect("room");
            world.converge_within(s(10));
            world.run_for(s(10));
            assert_eq!(world.linked(hidden).len(), 6, "{addrs:?}");
            assert_eq!(world.removals(Mono(0)), []);
        }
    }
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn r16_two_hundred_members_live_for_a_minute_without_a_removal() {
    let mut world = converged(200, 23, 2);
    world.run_for(s(60));
    assert!(world.has_converged(), "{}", world.explain());
    assert_eq!(world.removals(Mono(0)), []);
}

#[test]
fn r16_a_member_alone_is_joined() {
    for rings in [1, 3, 23] {
        let world = converged(1, rings, 1);
        assert!(world.member(0).view().joined());
    }
}

#[test]
fn r16_small_networks_settle() {
    for members in 2..=8 {
        for (rings, seed) in [(3, 1), (23, 2)] {
            let mut world = converged(members, rings, seed);
            world.run_for(s(20));
            assert!(world.has_converged(), "{members} members, {rings} rings:\n{}", world.explain());
            assert_eq!(world.removals(Mono(0)), [], "{members} members, {rings} rings");
        }
    }
}

#[test]
fn r16_a_member_joins_when_its_seed_comes_up_at_last() {
    let mut world = World::new(Setup::new(3, 1).rings(3));
    world.start(1);
    world.start(2);
    world.run_for(s(30));
    assert!(!world.member(1).view().joined(), "nobody answers it");
    let told = world.observations().iter().any(|seen| matches!(seen.notice, Notification::SeedsUnreachable));
    assert!(told, "and it says so");
    world.start(0);
    world.converge_within(s(90));
}

#[test]
fn r16_an_unconfirmed_member_goes_on_trying_its_other_seeds() {
    let mut world = World::new(Setup::new(4, 1).rings(7));
    world.start(0);
    world.set_seeds(3, vec![0, 1, 2]);
    world.start(3);
    let joined = world.run_until_condition(s(60), |world| world.member(3).view().joined());
    assert!(
        joined.is_some() && world.member(3).view().unconfirmed(),
        "one of three answers: it may be a liar"
    );
    world.start(1);
    world.start(2);
    let confirmed = world.run_until_condition(s(90), |world| !world.member(3).view().unconfirmed());
    assert!(confirmed.is_some(), "three contacts were synchronised with");
}

/// Dials these members, and requests all their records 20 times a second.
#[derive(Debug)]
struct TakesAll(Vec<MemberId>, Vec<MemberId>);

impl Interceptor for TakesAll {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + s(1) / 20);
        let everything = want(&self.0);
        let ask = Ask { nodes: vec![(Prefix::ROOT, [7; 32].into())] };
        let differs = [&[FRAME_WALK_ASK][..], &ask.encode()].concat();
        for to in self.1.iter().copied() {
            match ctx.peers.contains(&to) {
                true => {
                    ctx.send_frame(to, Lane::Sync, differs.clone());
                    (0..4).for_each(|_| ctx.send_frame(to, Lane::Records, everything.clone()));
                }
                false => ctx.dial(to),
            }
        }
    }
}

#[test]
fn r16_liars_that_take_all_that_is_served_put_no_newcomer_off_for_long() {
    let mut unconfirmed = 0;
    for seed in 1..=2 {
        let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(40, seed) }.rings(9));
        let all: Vec<_> = (0..40).map(|node| world.id(node)).collect();
        let contacts = [1, 2, 3, 4, 5];
        let besieged: Vec<_> = contacts.iter().map(|node| world.id(*node)).collect();
        (10..14).for_each(|liar| world.corrupt(liar, Box::new(TakesAll(all.clone(), besieged.clone()))));
        world.run_for(s(2));
        world.set_seeds(40, contacts.to_vec());
        world.start(40);
        let joins = |world: &World| world.member(40).view().joined();
        assert!(world.run_until_condition(s(2), joins).is_some(), "seed {seed}");
        // The members named by its contacts sent it records, so the remaining difference is small, and small
        // ones are always sent.
        let is_confirmed = |world: &World| !world.member(40).view().unconfirmed();
        unconfirmed += usize::from(!is_confirmed(&world));
        assert!(world.run_until_condition(s(2), is_confirmed).is_some(), "seed {seed}");
        world.converge_within(s(10));
    }
    assert!(unconfirmed > 0, "its contacts had no time for it");
}

/// Names these members in each comparison on this lane.
#[derive(Debug)]
struct Namer(Lane, Vec<MemberId>);

impl Interceptor for Namer {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        if let Message::Frame(_, frame) = message
            && frame.first() == Some(&FRAME_WALK_TELL)
        {
            ctx.send_frame(to, self.0, redirect(&self.1, 7));
        }
        true
    }
}

#[test]
fn r16_a_contact_that_names_the_others_keeps_none_of_them_from_counting() {
    for seed in 1..=3 {
        let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(8, seed).rings(7) });
        let (liar, newcomer, others) = (1, 8, [2, 3]);
        world.mark_byzantine(liar);
        world.corrupt(liar, Box::new(Namer(Lane::Records, others.map(|other| world.id(other)).to_vec())));
        // The Byzantine member answers before the others, which are slower.
        others.iter().for_each(|other| world.net.conditions.member_delay[*other] = s(1) / 5);
        world.set_seeds(newcomer, vec![liar, 2, 3, 4]);
        world.start(newcomer);
        let confirmed = world.run_until_condition(s(30), |world| {
            let view = world.member(newcomer).view();
            view.joined() && !view.unconfirmed()
        });
        assert!(confirmed.is_some(), "seed {seed}: it knows them all by itself");
    }
}

/// Names these contacts, out of `others` members, as a certificate from the CA does.
fn name(world: &mut World, member: usize, contacts: &[usize], others: u32) {
    world.set_seeds(member, contacts.to_vec());
    let seeds = Seeds { count: contacts.len() as u16, others: Some(others) };
    world.command(member, Command::SetSeeds(seeds)).expect("it has room");
}

#[test]
fn r16_a_newcomer_whose_contacts_all_lie_is_not_confirmed_before_the_ca_names_others() {
    for seed in 1..=3 {
        let mut world = World::converged(Setup { newcomers: 5, ..Setup::new(40, seed) });
        let (liars, newcomer) = (40..44, 44);
        // To the newcomer, they seem to know only each other.
        for liar in liars.clone() {
            world.set_seeds(liar, liars.clone().filter(|other| *other != liar).collect());
            world.start(liar);
        }
        world.run_for(s(10));
        world.set_seeds(newcomer, vec![40, 41, 42]);
        world.start(newcomer);
        world.run_for(s(60));
        let is_unconfirmed = |world: &World| world.member(newcomer).view().unconfirmed();
        assert!(is_unconfirmed(&world), "seed {seed}: three contacts may all lie");
        assert!((0..40).all(|other| world.sees(other, newcomer).is_none()), "seed {seed}: they hide it");

        // Their records are on its disk now, but are no more trustworthy for that.
        world.set_seeds(newcomer, vec![]);
        world.restart(newcomer);
        world.run_for(s(60));
        assert!(is_unconfirmed(&world), "seed {seed}");
        name(&mut world, newcomer, &[41, 3, 9, 17, 22, 30], 44);
        assert!(world.run_until_condition(s(20), |world| !is_unconfirmed(world)).is_some(), "seed {seed}");
        let is_known = |world: &World| (0..40).all(|other| world.sees_live(other, newcomer));
        assert!(world.run_until_condition(s(20), is_known).is_some(), "seed {seed}: {}", world.explain());
    }
}

#[test]
fn r16_in_a_small_network_more_than_half_of_all_are_enough() {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(40, 1) });
    (5..40).for_each(|gone| world.start_leaving(gone));
    world.run_for(s(5));
    world.set_seeds(40, vec![0, 1, 2]);
    world.start(40);
    world.run_for(s(10));
    assert!(world.member(40).view().unconfirmed(), "there may be more than it sees");
    name(&mut world, 40, &[0, 1, 2], 5);
    let confirmed = world.run_until_condition(s(10), |world| !world.member(40).view().unconfirmed());
    assert!(confirmed.is_some(), "the CA says that there are five");
}

#[test]
fn r16_who_comes_back_alone_takes_nobody_for_live() {
    let mut world = converged(4, 7, 1);
    world.run_for(s(10));
    (0..4).for_each(|member| world.crash(member));
    let before = world.now();
    world.restart(1);
    world.run_for(s(60));
    let remembers = |world: &World| [0, 2, 3].map(|other| world.sees(1, other).map(|seen| seen.state));
    assert!(!world.member(1).view().joined());
    assert_eq!((remembers(&world), world.member(1).view().live()), ([Some(State::Remembered); 3], 1));
    // The CA has not heard from any of them recently.
    name(&mut world, 1, &[], 0);
    let are_down = |world: &World| remembers(world) == [Some(State::Down); 3];
    assert!(world.run_until_condition(s(60), are_down).is_some(), "{:?}", remembers(&world));
    assert!(world.member(1).view().joined());
    let told: Vec<_> = world.observations_since(before).iter().map(|seen| (seen.at, &seen.notice)).collect();
    assert!(!told.iter().any(|(_, notice)| matches!(notice, Notification::Up { .. })), "{told:?}");
}

#[test]
fn r16_a_newcomer_does_not_take_for_live_who_crashed_before_it_came() {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(12, 1).rings(7) });
    let (gone, newcomer) = (3, 12);
    world.crash(gone);
    world.run_for(s(15));
    let before = world.now();
    world.set_seeds(newcomer, vec![1, 5]);
    world.start(newcomer);
    let is_down = |world: &World| world.sees(newcomer, gone).is_some_and(|seen| seen.state == State::Down);
    while !is_down(&world) {
        assert!(!world.sees_live(newcomer, gone));
        assert!(world.now().since(before) < s(30), "{}", world.explain());
        world.run_for(s(1) / 50);
    }
    let id = world.id(gone);
    let ups = |seen: &&ifrit_sim::world::Observation| matches!(seen.notice, Notification::Up { .. });
    let up: Vec<_> = world
        .observations_since(before)
        .iter()
        .filter(ups)
        .filter_map(|seen| seen.notice.subject())
        .collect();
    assert!(!up.contains(&id) && up.contains(&world.id(7)));
}

#[test]
fn r16_whom_no_contact_answers_joins_through_those_that_call() {
    for seed in 1..=3 {
        let mut world = converged(8, 7, seed);
        let (member, only) = (3, 5);
        world.run_for(s(10));
        world.crash(member);
        world.crash(only);
        world.run_for(s(10));
        world.set_seeds(member, vec![only]);
        let disk = PersistedState { records: Vec::new(), ..world.disk(member) };
        world.restart_with_disk(member, disk);
        let joined = world.run_until_condition(s(120), |world| world.member(member).view().joined());
        assert!(joined.is_some(), "seed {seed}: the others call it");
        assert!(world.member(member).view().unconfirmed(), "seed {seed}: they may be liars");
        world.run_for(s(10));
        assert!(world.has_converged(), "seed {seed}: {}", world.explain());
    }
}

/// When a member returns, others see it at once, and leave its new successors to it. So it must start to
/// monitor them soon.
#[test]
fn r16_contacts_that_give_no_sign_are_not_waited_for_until_their_dials_end() {
    for (seed, by_disk) in [(1, true), (2, true), (1, false), (2, false)] {
        let mut world = converged(8, 7, seed);
        world.run_for(s(10));
        let (member, gone) = (3, [5, 6]);
        gone.into_iter().chain([member]).for_each(|node| world.crash(node));
        world.run_for(s(1) / 10);
        if by_disk {
            world.restart(member);
        } else {
            world.set_seeds(member, vec![1, 5, 6]);
            world.restart_with_disk(member, PersistedState { records: Vec::new(), ..world.disk(member) });
        }
        let patience = world.member(member).view().params().delta * 4 + s(1);
        let joined = world.run_until_condition(patience, |world| world.member(member).view().joined());
        assert!(joined.is_some(), "seed {seed}, contacts from its disk: {by_disk}");
    }
}

#[test]
fn r16_what_a_walk_tells_of_is_no_introduction() {
    let dials = |lane| {
        let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(8, 1).rings(7) });
        let (newcomer, told) = (8, [4, 5]);
        world.corrupt(1, Box::new(Namer(lane, told.map(|other| world.id(other)).to_vec())));
        world.crash(2);
        world.set_seeds(newcomer, vec![1, 2]);
        world.start(newcomer);
        world.run_for(s(2));
        assert!(!world.member(newcomer).view().joined(), "it waits for its other seed");
        told.map(|other| world.dials(newcomer, other))
    };
    assert_eq!(dials(Lane::Records), [1, 1], "in place of the one who names them");
    assert_eq!(dials(Lane::Sync), [0, 0]);
}

/// Receives nothing from this member, and so tells nobody about it.
#[derive(Debug)]
struct Deaf(MemberId);

impl Interceptor for Deaf {
    fn on_receive(&mut self, _: &mut AdversaryCtx<'_>, from: MemberId, _: Message<'_>) -> bool {
        from != self.0
    }
}

#[test]
fn r16_whose_seed_crashes_on_its_first_words_joins_through_those_of_whom_it_heard() {
    for seed in 1..=3 {
        let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(8, seed).rings(7) });
        let (newcomer, only) = (8, 5);
        world.corrupt(only, Box::new(Deaf(world.id(newcomer))));
        world.set_seeds(newcomer, vec![only]);
        world.start(newcomer);
        world.run_until_condition(s(5), |world| !world.linked(newcomer).is_empty()).unwrap();
        let words = [1, 2].map(|other| {
            let (id, view) = (world.id(other), world.member(only).view());
            let bundle = Bundle::of(id).certificate(world.certificate(other));
            Bundle { note: view.note(&id).map(<[u8]>::to_vec), ..bundle }
        });
        world.send_records(only, newcomer, &words);
        world.run_for(s(1) / 20);
        world.crash(only);
        let joined = world.run_until_condition(s(120), |world| world.member(newcomer).view().joined());
        assert!(joined.is_some(), "seed {seed}: it has heard of the others");
        assert!(world.member(newcomer).view().unconfirmed(), "seed {seed}: they may be liars");
        world.run_for(s(20));
        assert_eq!(world.live_view(newcomer).len(), 8, "seed {seed}: {}", world.explain());
    }
}

/// Takes part in comparisons, but sends only its own records, not those that it announced.
#[derive(Debug)]
struct Withholds;

impl Interceptor for Withholds {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        let Message::Frame(_, frame) = message else { return true };
        read_records(frame).is_none_or(|bundles| bundles.iter().all(|bundle| bundle.id == ctx.id))
    }
}

/// Crashes the member when a notification contains these words.
#[test]
fn r16_a_contact_counts_only_when_all_that_it_showed_has_come() {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(12, 1).rings(7) });
    world.corrupt(3, Box::new(Withholds));
    world.set_seeds(12, vec![3]);
    world.start(12);
    world.run_for(world.params().delta * 20);
    assert!(!world.member(12).view().joined(), "joined with {:?}", world.live_view(12));
    world.set_seeds(12, vec![3, 5]);
    world.restart(12);
    assert!(world.run_until_condition(s(20), World::has_converged).is_some(), "{}", world.explain());
}

#[test]
fn r16_joining_works_under_loss() {
    let setup = Setup { loss_ppm: 200_000, ..Setup::new(30, 3) };
    let mut world = World::bootstrap(setup);
    world.run_for(s(1) / 5);
    world.converge_within(s(60));
}

#[test]
fn equal_seeds_give_equal_runs() {
    let run = |seed| {
        let setup = Setup { loss_ppm: 100_000, ..Setup::new(20, seed).rings(7) };
        let mut world = World::bootstrap(setup);
        world.run_for(s(10));
        world.crash(3);
        world.pause(4, s(2));
        world.run_for(s(10));
        world.restart(3);
        world.run_for(s(10));
        (world.digest(), world.events_handled(), world.observations().len())
    };
    assert_eq!(run(5), run(5));
    assert_ne!(run(5), run(6));
}

/// A contact whose report says that all members are down, or that none is.
#[derive(Debug)]
struct FalseReporter(Vec<u8>);

impl Interceptor for FalseReporter {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let Message::Frame(lane, [FRAME_DOWN, ..]) = message else { return true };
        ctx.send_frame(to, lane, self.0.clone());
        false
    }
}

#[test]
fn r16_false_reports_neither_revive_the_dead_nor_hide_the_live() {
    let (live, all) = (30, 120);
    for (attackers, names_all) in [(0, false), (2, false), (1, true)] {
        let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(all, 1).rings(5) });
        (live..all).for_each(|node| world.crash(node));
        world.converge_within(s(120));
        world.run_for(s(30));
        let named =
            (0..all).filter(|_| names_all).map(|node| (world.id(node), world.sees(0, node).unwrap().epoch));
        let report = down(&named.collect::<Vec<_>>());
        (0..attackers).for_each(|node| world.corrupt(node, Box::new(FalseReporter(report.clone()))));
        world.set_seeds(all, vec![0, 1, 2]);
        let since = world.now();
        world.start(all);
        world.run_for(s(5));
        let reported_up = |world: &World| {
            let own = world.observations_since(since).iter().filter(|seen| seen.observer == all);
            let up = own.filter(|seen| matches!(seen.notice, Notification::Up { .. }));
            up.filter_map(|seen| world.find(&seen.notice.subject()?)).collect::<BTreeSet<_>>()
        };
        assert_eq!(reported_up(&world), (0..live).collect(), "{attackers} attackers");
        if attackers == 0 {
            assert!((live..all).all(|dead| world.sees(all, dead).unwrap().state == State::Down));
        }
        world.converge_within(s(120));
        assert_eq!(reported_up(&world), (0..live).collect(), "{attackers} attackers");
    }
}

/// A contact whose report never arrives, as if it were joining itself or had used up its quota.
#[derive(Debug)]
struct NoReport;

impl Interceptor for NoReport {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        !matches!(message, Message::Frame(_, [FRAME_DOWN, ..]))
    }
}

#[test]
fn r16_false_reports_remove_no_member_while_the_correct_contact_sends_none() {
    let all = 120;
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(all, 1).rings(5) });
    let named: Vec<_> = (1..all).map(|node| (world.id(node), world.sees(0, node).unwrap().epoch)).collect();
    (0..2).for_each(|node| world.corrupt(node, Box::new(FalseReporter(down(&named)))));
    world.corrupt(2, Box::new(NoReport));
    world.set_seeds(all, vec![0, 1, 2]);
    world.start(all);
    for _ in 0..100 {
        world.run_for(s(1) / 20);
        let is_down = |node: &usize| world.sees(all, *node).is_some_and(|seen| seen.state == State::Down);
        assert_eq!((0..all).find(is_down), None);
    }
    world.converge_within(s(60));
}

/// A correct contact that is too busy to compare views, so that the newcomer closes its link.
#[derive(Debug)]
struct NoComparison;

impl Interceptor for NoComparison {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        !matches!(message, Message::Frame(_, [FRAME_WALK_TELL, ..]))
    }
}

#[test]
fn r16_false_reports_remove_no_member_while_the_correct_contact_is_busy_or_slow() {
    let removed = [(2, false), (8, true)].map(|(attackers, is_slow)| {
        let all = 120;
        let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(all, 1).rings(5) });
        let named: Vec<_> =
            (1..all).map(|node| (world.id(node), world.sees(0, node).unwrap().epoch)).collect();
        (0..attackers).for_each(|node| world.corrupt(node, Box::new(FalseReporter(down(&named)))));
        if is_slow {
            world.pause(attackers, s(1));
        } else {
            world.corrupt(attackers, Box::new(NoComparison));
        }
        world.set_seeds(all, (0..=attackers).collect());
        world.start(all);
        let is_down =
            |world: &World, node| world.sees(all, node).is_some_and(|seen| seen.state == State::Down);
        let removed = (0..200).any(|_| {
            world.run_for(s(1) / 20);
            (0..all).any(|node| is_down(&world, node))
        });
        assert!(world.member(all).view().joined());
        removed
    });
    assert_eq!(removed, [false; 2]);
}

/// Announces unknown members in bursts. Each pause is just long enough to end a burst.
#[derive(Debug)]
struct Bursts {
    to: MemberId,
    delta: Duration,
    sent: u8,
}

impl Interceptor for Bursts {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        self.sent = (self.sent + 1) % 32;
        ctx.send_frame(self.to, Lane::Records, announce(&[MemberId([self.sent; 32])], 1));
        let pause = if self.sent == 0 { self.delta / 8 + Duration::from_millis(1) } else { self.delta / 16 };
        ctx.wake_at(ctx.now.mono + pause);
    }
}

#[test]
fn r16_endless_bursts_of_announcements_delay_a_join_by_four_delta_at_most() {
    for seed in 1..6 {
        let all = 40;
        let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(all, seed).rings(5) });
        let delta = world.params().delta;
        world.corrupt(0, Box::new(Bursts { to: world.id(all), delta, sent: 0 }));
        // The others respond after the first burst has begun.
        (1..10).for_each(|contact| world.pause(contact, delta / 4));
        world.set_seeds(all, (0..10).collect());
        world.start(all);
        world.run_for(delta * 5);
        assert!(world.member(all).view().joined(), "seed {seed}");
    }
}

/// A contact that ignores requests for its report until this time, as if it were joining itself.
#[derive(Debug)]
struct LateReport(Mono);

impl Interceptor for LateReport {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        ctx.now.mono >= self.0 || NoReport.on_send(ctx, to, message)
    }
}

#[test]
fn r16_a_missing_down_report_is_requested_again() {
    let (live, all) = (10, 120);
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(all, 1).rings(5) });
    (live..all).for_each(|node| world.crash(node));
    world.converge_within(s(120));
    world.run_for(s(30));
    world.corrupt(2, Box::new(LateReport(world.now() + s(1) / 2)));
    world.set_seeds(all, vec![0, 1, 2]);
    world.start(all);
    world.run_for(s(2));
    assert!((live..all).all(|dead| world.sees(all, dead).unwrap().state == State::Down));
}
