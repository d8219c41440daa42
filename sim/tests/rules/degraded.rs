//! R8: a member with poor connectivity reports itself as degraded. Other members cannot force it
//! into that state.

use super::{converged, s};
use ifrit_core::{MemberId, Mono, Notification, view::State};
use ifrit_sim::{
    World,
    world::{AdversaryCtx, Interceptor, Message},
};

const NO_MEMBERS: [usize; 0] = [];

/// Returns the maximum number of state changes of `subject` in any view.
fn changes(world: &World, subject: usize, since: Mono) -> usize {
    let id = world.id(subject);
    let mut max_count = 0;
    for observer in world.correct().into_iter().filter(|node| *node != subject) {
        let (mut live, mut count) = (true, 0);
        for seen in world.observations_since(since).iter().filter(|seen| seen.observer == observer)
        {
            let is_live = match &seen.notice {
                Notification::Up { member, .. } if *member == id => true,
                Notification::Degraded { member } if *member == id => false,
                Notification::Down { accusation } if accusation.accused == id => false,
                _ => continue,
            };
            count += usize::from(is_live != live);
            live = is_live;
        }
        max_count = max_count.max(count);
    }
    max_count
}

/// Returns the members that reported themselves as degraded.
fn degraded(world: &World, since: Mono) -> Vec<usize> {
    let own = |seen: &&ifrit_sim::world::Observation| matches!(seen.notice, Notification::Degraded { member } if member == world.id(seen.observer));
    world.observations_since(since).iter().filter(own).map(|seen| seen.observer).collect()
}

/// Returns the removals in which both observer and subject are healthy.
fn healthy_removals(world: &World, since: Mono, unhealthy: &[usize]) -> Vec<(Mono, usize, usize)> {
    let healthy = |node: &usize| !unhealthy.contains(node);
    world.removals(since).into_iter().filter(|(_, by, of)| healthy(by) && healthy(of)).collect()
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r8_lossy_member_degrades_and_recovers_once() {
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
        // Before the member degrades, a rebuttal may arrive too late (at most twice here). After
        // that, it drops out and returns exactly once.
        assert!(changes(&world, 7, start) <= 6, "{}", changes(&world, 7, start));
        let own = |seen: &&ifrit_sim::world::Observation| {
            seen.observer == 7 && matches!(seen.notice, Notification::Degraded { .. })
        };
        let degraded =
            world.observations_since(start).iter().find(own).map(|seen| seen.at).unwrap();
        assert_eq!(changes(&world, 7, degraded), 2, "{members} members");
        assert!(degraded.since(start) < s(30), "{members} members");
    }
}

#[test]
fn r8_flapping_is_damped_and_recovers_within_a_minute() {
    for (members, is_one_way) in
        [3, 4, 5, 9, 24].into_iter().flat_map(|members| [(members, false), (members, true)])
    {
        let mut world = converged(members, 23, members as u64);
        let start = world.now();
        for _ in 0..4 {
            if is_one_way {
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
        assert!(
            world.run_until_condition(s(60), is_live).is_some(),
            "{members}, one-way: {is_one_way}"
        );
        assert_eq!(degraded(&world, start), [1], "{members}, one-way: {is_one_way}");
        assert!(
            changes(&world, 1, start) <= 6,
            "{members}, one-way: {is_one_way}: {}",
            changes(&world, 1, start)
        );
    }
}

#[test]
fn r8_attackers_cannot_degrade_member_with_one_correct_peer() {
    for members in [3, 5, 8] {
        let mut world = converged(members, 23, 1);
        let victim = world.id(0);
        for attacker in 2..members {
            world.corrupt(attacker, Box::new(MuteTo(victim)));
        }
        for _ in 0..60 {
            let ring = (0..23).find(|ring| {
                world.along(*ring, 0, -1) >= 2 && world.own_mask(0).unwrap().enabled(*ring)
            });
            if let Some(ring) = ring {
                world.accuse_to_all(world.along(ring, 0, -1), 0, ring);
            }
            world.run_for(s(1));
        }
        assert!(!degraded(&world, Mono(0)).contains(&0), "{members} members");
    }
}

#[test]
fn r8_repeated_network_outages_degrade_no_members() {
    let mut world = converged(9, 23, 1);
    for _ in 0..3 {
        world.net.conditions.loss_ppm = 1_000_000;
        world.run_for(s(15));
        world.net.conditions.loss_ppm = 0;
        world.converge_within(s(30));
    }
    assert_eq!(degraded(&world, Mono(0)), NO_MEMBERS);
}

/// Has the predecessors of `victim` on the first `attackers` rings accuse it once per second.
fn accuse_repeatedly(world: &mut World, victim: usize, attackers: usize, seconds: u64) {
    let attackers: Vec<_> = (0..u8::try_from(attackers).unwrap())
        .map(|ring| (ring, world.along(ring, victim, -1)))
        .collect();
    for (_, attacker) in &attackers {
        world.mark_byzantine(*attacker);
    }
    for _ in 0..seconds {
        for (ring, attacker) in &attackers {
            world.accuse_to_all(*attacker, victim, *ring);
        }
        world.run_for(s(1));
    }
}

#[test]
fn r8_accusations_alone_degrade_no_members() {
    let mut world = converged(20, 7, 4);
    // With more than t accusers the victim must rebut forever (R17), but that says nothing about
    // its links.
    accuse_repeatedly(&mut world, 3, 5, 60);
    assert_eq!(degraded(&world, Mono(0)), NO_MEMBERS);
    world.converge_within(s(10));
}

#[test]
fn r8_false_loss_reports_neither_cause_nor_block_degradation() {
    use ifrit_sim::adversary::{StrategyInput, strategy};
    for late_percent in [0u8, 100] {
        let mut world = converged(30, 9, 5);
        let params = toml::Table::from_iter([(
            "strain".to_owned(),
            toml::Value::from(i64::from(late_percent)),
        )]);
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
            let attacker = (strategy("hardship-liar").unwrap().make)(input).unwrap();
            world.corrupt(me, attacker);
        }
        world.net.conditions.loss_ppm = 100_000;
        world.run_for(s(60));
        assert_eq!(
            degraded(&world, Mono(0)),
            NO_MEMBERS,
            "loss is uniform; attackers report {late_percent}"
        );
        world.net.conditions.loss_ppm = 0;
        world.net.conditions.member_loss_ppm[3] = 800_000;
        world.run_for(s(60));
        assert_eq!(degraded(&world, Mono(0)), [3], "attackers report {late_percent}");
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r8_restart_and_heal_degrade_no_members() {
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
                    NO_MEMBERS,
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
    assert_eq!(degraded(&world, Mono(0)), NO_MEMBERS);
}

#[test]
fn r8_uniform_loss_degrades_no_members() {
    for (seed, loss_ppm) in [(6, 150_000), (7, 200_000), (8, 400_000), (9, 600_000)] {
        let mut world = converged(30, 23, seed);
        world.net.conditions.loss_ppm = loss_ppm;
        world.run_for(s(90));
        assert_eq!(degraded(&world, Mono(0)), NO_MEMBERS, "{loss_ppm} ppm");
    }
}

#[test]
fn r8_mass_crash_with_attackers_degrades_no_survivor() {
    let mut world = converged(40, 9, 10);
    let attackers: Vec<_> = (0..4).map(|ring| world.along(ring, 3, -1)).collect();
    for node in (4..40).filter(|node| !attackers.contains(node)).take(22) {
        world.crash(node);
    }
    // Most of the survivors' pings are late, but all survivors are affected equally.
    world.net.conditions.loss_ppm = 600_000;
    accuse_repeatedly(&mut world, 3, 4, 40);
    assert_eq!(degraded(&world, Mono(0)), NO_MEMBERS);
}

#[test]
fn r8_degraded_member_syncs_without_accusing_during_probation() {
    let mut world = converged(20, 9, 11);
    world.net.conditions.member_loss_ppm[7] = 800_000;
    let degraded = world.run_until_condition(s(60), |world| world.all_see(7, State::Degraded));
    assert!(degraded.is_some(), "{}", world.explain());
    // The member's links have recovered. It directly precedes all members that crash, so it would
    // normally have to accuse them (R6), in some cases before learning of the crash from peers.
    world.net.conditions.member_loss_ppm[7] = 0;
    world.run_for(s(2));
    let victims: Vec<_> = (0..6).map(|ring| world.along(ring, 7, 1)).collect();
    let signed = world.member(7).counters().accusations;
    for victim in &victims {
        world.crash(*victim);
    }
    world.run_for(s(10));
    assert!(victims.iter().all(|victim| world.sees(7, *victim).unwrap().state == State::Down));
    assert_eq!(world.member(7).counters().accusations, signed);
    let other = (0..20).find(|node| *node != 7 && !victims.contains(node)).unwrap();
    world.command(other, ifrit_core::Command::SetTags(b"news".to_vec())).unwrap();
    world.run_for(s(5));
    assert_eq!(world.sees(7, other).unwrap().tags, b"news");
    assert!(world.all_see(7, State::Degraded), "probation should last 30 s");
    world.run_for(s(40));
    assert!(world.all_see(7, State::Live), "{}", world.explain());
    assert_eq!(healthy_removals(&world, Mono(0), &[7]), []);
}

#[test]
fn r8_crashed_degraded_member_stays_degraded_until_lease_expires() {
    let mut setup = ifrit_sim::Setup::new(12, 12).rings(9);
    setup.spec.lease = Some(s(300));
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
    assert!(!back, "member should be neither accused nor revived");
}

/// Drops all pings and pongs to the given member.
#[derive(Debug)]
struct MuteTo(MemberId);

impl Interceptor for MuteTo {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        to != self.0 || matches!(message, Message::Frame(..))
    }
}

/// A degraded member makes no accusations, so an attacker that responds to everyone else remains
/// among the successors that it monitors.
#[test]
fn r8_selectively_mute_attackers_do_not_block_recovery() {
    let mut world = converged(40, 23, 5);
    let (unhealthy, id) = (7, world.id(7));
    world.net.conditions.member_loss_ppm[unhealthy] = 800_000;
    assert!(
        world
            .run_until_condition(s(60), |world| world.all_see(unhealthy, State::Degraded))
            .is_some()
    );
    let mut monitored: Vec<_> = (0..23).map(|ring| world.along(ring, unhealthy, 1)).collect();
    monitored.sort_unstable();
    monitored.dedup();
    // Corrupt more than a quarter of the monitored members, but fewer than half.
    for attacker in monitored.iter().take(6) {
        world.corrupt(*attacker, Box::new(MuteTo(id)));
    }
    assert!((13..24).contains(&monitored.len()), "{monitored:?}");
    world.net.conditions.member_loss_ppm[unhealthy] = 0;
    world.run_for(s(60));
    assert!(world.all_see(unhealthy, State::Live), "{}", world.explain());
}
