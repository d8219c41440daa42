//! R8: a member whose own links are bad reports itself as degraded. Nobody else can make it do so.

use super::{converged, s};
use ifrit_core::{action::Notification, id::MemberId, time::Mono, view::State};
use ifrit_sim::{
    World,
    world::{AdversaryCtx, Interceptor, Message},
};

const NOBODY: [usize; 0] = [];

/// How often the state of a member changed in a view; the most of all views.
fn changes(world: &World, subject: usize, since: Mono) -> usize {
    let id = world.id(subject);
    let mut most = 0;
    for observer in world.correct().into_iter().filter(|node| *node != subject) {
        let (mut live, mut count) = (true, 0);
        for seen in world.observations_since(since).iter().filter(|seen| seen.observer == observer) {
            let is = match &seen.notice {
                Notification::Up { member, .. } if *member == id => true,
                Notification::Degraded { member } if *member == id => false,
                Notification::Down { accusation } if accusation.accused == id => false,
                _ => continue,
            };
            count += usize::from(is != live);
            live = is;
        }
        most = most.max(count);
    }
    most
}

/// The members that reported themselves as degraded.
fn degraded(world: &World, since: Mono) -> Vec<usize> {
    let own = |seen: &&ifrit_sim::world::Observation| matches!(seen.notice, Notification::Degraded { member } if member == world.id(seen.observer));
    world.observations_since(since).iter().filter(own).map(|seen| seen.observer).collect()
}

/// The removals of healthy members by healthy ones.
fn healthy_removals(world: &World, since: Mono, sick: &[usize]) -> Vec<(Mono, usize, usize)> {
    let healthy = |node: &usize| !sick.contains(node);
    world.removals(since).into_iter().filter(|(_, by, of)| healthy(by) && healthy(of)).collect()
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn r8_a_member_with_bad_links_becomes_degraded_and_comes_back_once() {
    for (members, seed) in [(20, 1), (50, 2), (100, 3)] {
        let mut world = converged(members, 23, seed);
        let start = world.now();
        world.net.conditions.member_loss_ppm[7] = 800_000;
        world.run_for(s(300));
        world.net.conditions.member_loss_ppm[7] = 0;
        world.run_for(s(60));
        assert_eq!(degraded(&world, start), [7], "{members} members");
        assert_eq!(healthy_removals(&world, start, &[7]), [], "{members} members");
        assert!(world.all_see(7, State::Live), "{}", world.explain());
        // In the seconds before it is degraded, an answer may come too late, here at most twice. Then it goes and
        // comes back once.
        assert!(changes(&world, 7, start) <= 6, "{}", changes(&world, 7, start));
        let own = |seen: &&ifrit_sim::world::Observation| {
            seen.observer == 7 && matches!(seen.notice, Notification::Degraded { .. })
        };
        let degraded = world.observations_since(start).iter().find(own).map(|seen| seen.at).unwrap();
        assert_eq!(changes(&world, 7, degraded), 2, "{members} members");
        assert!(degraded.since(start) < s(30), "{members} members");
    }
}

#[test]
fn r8_flapping_is_damped_at_every_size_and_ends_within_a_minute_of_recovery() {
    for (members, is_deaf) in
        [3, 4, 5, 9, 24].into_iter().flat_map(|members| [(members, false), (members, true)])
    {
        let mut world = converged(members, 23, members as u64);
        let start = world.now();
        for _ in 0..4 {
            if is_deaf {
                world.partition(&[vec![1]], true);
            } else {
                world.net.conditions.member_loss_ppm[1] = 800_000;
            }
            world.run_for(s(20));
            world.heal();
            world.run_for(s(20));
        }
        world.net.conditions.member_loss_ppm[1] = 0;
        let is_live = |world: &World| world.all_see(1, State::Live);
        assert!(world.run_until_condition(s(60), is_live).is_some(), "{members}, deaf: {is_deaf}");
        assert_eq!(degraded(&world, start), [1], "{members}, deaf: {is_deaf}");
        assert!(changes(&world, 1, start) <= 6, "{members}, deaf: {is_deaf}: {}", changes(&world, 1, start));
    }
}

#[test]
fn r8_attackers_cannot_degrade_a_member_that_reaches_one_correct_member() {
    for members in [3, 5, 8] {
        let mut world = converged(members, 23, 1);
        let victim = world.id(0);
        (2..members).for_each(|attacker| world.corrupt(attacker, Box::new(MuteTo(victim))));
        for _ in 0..60 {
            let ring = (0..23)
                .find(|ring| world.along(*ring, 0, -1) >= 2 && world.own_mask(0).unwrap().enabled(*ring));
            ring.into_iter().for_each(|ring| world.accuse_to_all(world.along(ring, 0, -1), 0, ring));
            world.run_for(s(1));
        }
        assert!(!degraded(&world, Mono(0)).contains(&0), "{members} members");
    }
}

#[test]
fn r8_repeated_outages_of_the_whole_network_degrade_nobody() {
    let mut world = converged(9, 23, 1);
    for _ in 0..3 {
        world.net.conditions.loss_ppm = 1_000_000;
        world.run_for(s(15));
        world.net.conditions.loss_ppm = 0;
        world.converge_within(s(30));
    }
    assert_eq!(degraded(&world, Mono(0)), NOBODY);
}

/// The predecessors of `victim` on its first rings accuse it every second.
fn slandered(world: &mut World, victim: usize, liars: usize, seconds: u64) {
    let liars: Vec<_> =
        (0..u8::try_from(liars).unwrap()).map(|ring| (ring, world.along(ring, victim, -1))).collect();
    liars.iter().for_each(|(_, liar)| world.mark_byzantine(*liar));
    for _ in 0..seconds {
        liars.iter().for_each(|(ring, liar)| world.accuse_to_all(*liar, victim, *ring));
        world.run_for(s(1));
    }
}

#[test]
fn r8_accusations_alone_degrade_nobody() {
    let mut world = converged(20, 7, 4);
    // More than t: the victim must answer for ever (R17), but that says nothing about its links.
    slandered(&mut world, 3, 5, 60);
    assert_eq!(degraded(&world, Mono(0)), NOBODY);
    world.converge_within(s(10));
}

#[test]
fn r8_liars_strain_reports_degrade_nobody_and_keep_nobody_from_it() {
    use ifrit_sim::adversary::{StrategyInput, strategy};
    for strain in [0u8, 100] {
        let mut world = converged(30, 9, 5);
        let params = toml::Table::from_iter([("strain".to_owned(), toml::Value::from(i64::from(strain)))]);
        let ids: Vec<_> = (0..30).map(|node| world.id(node)).collect();
        let colluders = [10, 11, 12, 13];
        for me in colluders {
            let input = StrategyInput {
                params: &params,
                me,
                ids: &ids,
                colluders: &colluders,
                from: Mono(0),
                seed: me as u64,
            };
            let liar = (strategy("hardship-liar").unwrap().make)(input).unwrap();
            world.corrupt(me, liar);
        }
        world.net.conditions.loss_ppm = 100_000;
        world.run_for(s(60));
        assert_eq!(degraded(&world, Mono(0)), NOBODY, "all links are alike; liars say {strain}");
        world.net.conditions.loss_ppm = 0;
        world.net.conditions.member_loss_ppm[3] = 800_000;
        world.run_for(s(60));
        assert_eq!(degraded(&world, Mono(0)), [3], "liars say {strain}");
    }
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn r8_neither_a_restart_nor_a_heal_degrades_anybody() {
    let halves = |n: usize| vec![(0..n / 2).collect::<Vec<_>>()];
    let cases = [
        (2, 3, halves(2)),
        (3, 3, vec![vec![0]]),
        (4, 3, halves(4)),
        (20, 9, halves(20)),
        (20, 9, vec![vec![0, 1, 2]]),
        (20, 9, vec![vec![5]]),
    ];
    for (seed, (members, rings, groups)) in (1..).zip(cases) {
        for oneway in [false, true] {
            for cut in [5, 40] {
                let mut world = converged(members, rings, seed);
                world.partition(&groups, oneway);
                world.run_for(s(cut));
                world.heal();
                world.run_for(s(25));
                assert_eq!(
                    degraded(&world, Mono(0)),
                    NOBODY,
                    "{groups:?} of {members}, one way: {oneway}, {cut} s"
                );
                assert!(world.has_converged(), "{groups:?} {oneway} {cut}: {}", world.explain());
            }
        }
    }
    let mut world = converged(20, 9, 9);
    for _ in 0..3 {
        world.crash(4);
        world.run_for(s(8));
        world.restart(4);
        world.run_for(s(8));
    }
    assert_eq!(degraded(&world, Mono(0)), NOBODY);
}

#[test]
fn r8_loss_that_strikes_all_degrades_nobody() {
    for (seed, loss_ppm) in [(6, 150_000), (7, 200_000), (8, 400_000), (9, 600_000)] {
        let mut world = converged(30, 23, seed);
        world.net.conditions.loss_ppm = loss_ppm;
        world.run_for(s(90));
        assert_eq!(degraded(&world, Mono(0)), NOBODY, "{loss_ppm} ppm");
    }
}

#[test]
fn r8_a_mass_crash_and_a_liar_degrade_no_survivor() {
    let mut world = converged(40, 9, 10);
    let liars: Vec<_> = (0..4).map(|ring| world.along(ring, 3, -1)).collect();
    (4..40).filter(|node| !liars.contains(node)).take(22).for_each(|node| world.crash(node));
    // Most pings of survivors come late, but this is the same for all.
    world.net.conditions.loss_ppm = 600_000;
    slandered(&mut world, 3, 4, 40);
    assert_eq!(degraded(&world, Mono(0)), NOBODY);
}

#[test]
fn r8_a_degraded_member_accuses_nobody_is_gossiped_with_and_serves_its_probation() {
    let mut world = converged(20, 9, 11);
    world.net.conditions.member_loss_ppm[7] = 800_000;
    let degraded = world.run_until_condition(s(60), |world| world.all_see(7, State::Degraded));
    assert!(degraded.is_some(), "{}", world.explain());
    // Its links are good again. It directly precedes all members that crash, so it must accuse them (R6), and
    // would accuse some before it hears from others.
    world.net.conditions.member_loss_ppm[7] = 0;
    world.run_for(s(2));
    let victims: Vec<_> = (0..6).map(|ring| world.along(ring, 7, 1)).collect();
    let signed = world.member(7).counters().accusations;
    victims.iter().for_each(|victim| world.crash(*victim));
    world.run_for(s(10));
    assert!(victims.iter().all(|victim| world.sees(7, *victim).unwrap().state == State::Down));
    assert_eq!(world.member(7).counters().accusations, signed);
    let other = (0..20).find(|node| *node != 7 && !victims.contains(node)).unwrap();
    world.command(other, ifrit_core::event::Command::SetTags(b"news".to_vec())).unwrap();
    world.run_for(s(5));
    assert_eq!(world.sees(7, other).unwrap().tags, b"news");
    assert!(world.all_see(7, State::Degraded), "a probation takes 30 s");
    world.run_for(s(40));
    assert!(world.all_see(7, State::Live), "{}", world.explain());
    assert_eq!(healthy_removals(&world, Mono(0), &[7]), []);
}

#[test]
fn r8_one_that_crashes_while_degraded_stays_out_until_its_lease_ends() {
    let mut setup = ifrit_sim::Setup::new(12, 12).rings(9);
    setup.wish.lease = Some(s(300));
    let mut world = World::converged(setup);
    world.net.conditions.member_loss_ppm[7] = 800_000;
    assert!(world.run_until_condition(s(60), |world| world.all_see(7, State::Degraded)).is_some());
    world.crash(7);
    let crashed = world.now();
    world.run_for(s(120));
    assert!(world.all_see(7, State::Degraded));
    let id = world.id(7);
    world.run_for(s(200));
    assert!(
        (0..12).filter(|node| *node != 7).all(|node| world.sees(node, 7).is_none()),
        "{}",
        world.explain()
    );
    let back = world.observations_since(crashed).iter().any(|seen| {
        matches!(&seen.notice, Notification::Up { member, .. } if *member == id)
            || matches!(&seen.notice, Notification::Down { accusation } if accusation.accused == id)
    });
    assert!(!back, "neither accused nor taken back");
}

/// Sends one member neither pings nor pongs.
#[derive(Debug)]
struct MuteTo(MemberId);

impl Interceptor for MuteTo {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        to != self.0 || matches!(message, Message::Frame(..))
    }
}

/// A degraded member accuses nobody, so a Byzantine member that answers all others stays on the rings that it
/// monitors.
#[test]
fn r8_liars_that_answer_all_but_a_degraded_member_do_not_keep_it_degraded() {
    let mut world = converged(40, 23, 5);
    let (sick, id) = (7, world.id(7));
    world.net.conditions.member_loss_ppm[sick] = 800_000;
    assert!(world.run_until_condition(s(60), |world| world.all_see(sick, State::Degraded)).is_some());
    let mut watched: Vec<_> = (0..23).map(|ring| world.along(ring, sick, 1)).collect();
    watched.sort_unstable();
    watched.dedup();
    // More than one in four of them, but less than half.
    watched.iter().take(6).for_each(|liar| world.corrupt(*liar, Box::new(MuteTo(id))));
    assert!((13..24).contains(&watched.len()), "{watched:?}");
    world.net.conditions.member_loss_ppm[sick] = 0;
    world.run_for(s(60));
    assert!(world.all_see(sick, State::Live), "{}", world.explain());
}
