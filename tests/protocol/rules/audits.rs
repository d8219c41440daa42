//! Audits, alarms and relays (R15 to R17): no attacker can hide a crash, and audits cause no false
//! report.

use super::{ms, s};
use ifrit_core::{Command, Lane, MemberId, Mono, Notification, params::ClusterSpec, view::State};
use ifrit_sim::{
    Setup, World, adversary,
    wire::{self, Bundle, alarm},
    world::{AdversaryCtx, Interceptor, Message},
};
use ifrit_tests::sample;
use std::{
    net::SocketAddr,
    ops::Range,
    sync::{Arc, Mutex},
    time::Duration,
};

/// Returns a setup with the defaults of `ifrit ca init`.
fn shipped(members: usize, seed: u64) -> Setup {
    Setup { spec: ClusterSpec::default(), ..Setup::new(members, seed) }
}

/// Returns the time in which every member has audited every other.
fn lap(world: &World) -> Duration {
    world.params().prompt_audit_bound(world.len() as u32, world.has_packets())
}

/// Drops all packets between the two groups, in both directions.
fn separate(world: &mut World, left: Range<usize>, right: Range<usize>) {
    for from in left {
        for to in right.clone() {
            world.net.conditions.cut(from, to);
            world.net.conditions.cut(to, from);
        }
    }
}

/// Stops all gossip through `members`.
fn drop_all_frames(world: &mut World, members: Range<usize>) {
    let strategy = adversary::strategy("gossip-dropper").unwrap();
    world.corrupt_all(strategy, &Vec::from_iter(members), &toml::Table::new()).unwrap();
}

fn notifications_about(world: &World, observer: usize, subject: usize) -> Vec<&Notification> {
    let observed = world.observations().iter().filter(|seen| seen.observer == observer);
    let notices = observed.map(|seen| &seen.notice);
    notices.filter(|notice| notice.subject() == Some(world.id(subject))).collect()
}

#[test]
fn r15_crash_is_reported_without_any_gossip_and_stays_reported() {
    for (seed, has_packets) in [(1, true), (2, true), (3, false)] {
        let mut world = World::converged(Setup { has_packets, ..Setup::new(12, seed).rings(3) });
        drop_all_frames(&mut world, 0..12);
        world.crash(0);

        world.run_for(lap(&world));
        assert!((1..12).all(|observer| !world.sees_live(observer, 0)), "{}", world.explain());

        world.take_observations();
        world.run_for(lap(&world));
        assert!(world.observations().iter().all(|seen| seen.notice.liveness().is_none()));
    }
}

/// Without gossip, only the monitor knows of its accusation. A distant member has to audit.
#[test]
fn r15_down_names_an_accusation_only_if_one_caused_it() {
    let mut world = World::converged(Setup::new(12, 1).rings(1));
    let monitor = world.along(0, 0, -1);
    let non_neighbour = world.along(0, 0, 6);
    drop_all_frames(&mut world, 0..12);

    world.crash(0);
    world.run_for(lap(&world));

    let has_accusation = |observer| match notifications_about(&world, observer, 0)[..] {
        [.., Notification::Down { accusation, .. }] => accusation.is_some(),
        ref other => panic!("{other:?}"),
    };
    assert!(has_accusation(monitor) && !has_accusation(non_neighbour));
    assert_eq!(world.member(non_neighbour).counters().accusations, 0);
}

/// An attacker releases, one by one, notes that a member signed before it crashed.
#[test]
fn r15_withheld_notes_only_delay_the_report() {
    let mut world = World::converged(shipped(10, 1));
    let notes: Vec<_> =
        (1..=40).map(|index| world.note(0, index * 20, |note| note.rebuttal = true)).collect();
    world.mark_byzantine(1);
    world.crash(0);

    for (index, note) in notes.iter().enumerate() {
        world.send_records_to_all(1, &[Bundle::of(world.id(0)).note(note)]);
        world.run_for(s(3) / 2);
        assert!(index < 15 || world.all_see(0, State::Down), "{}", world.explain());
    }
}

#[test]
fn r15_member_that_failed_an_audit_returns_without_a_note() {
    let mut world = World::converged(Setup::new(12, 1).rings(1));
    let observer = world.along(0, 0, 6);
    drop_all_frames(&mut world, 0..12);

    for _ in 0..2 {
        world.partition(&[vec![observer]], false);
        world.run_until_condition(lap(&world), |world| !world.sees_live(observer, 0)).unwrap();

        world.heal();
        world.run_for(s(6));
        assert!(world.sees_live(observer, 0));
    }
}

#[test]
fn r15_audits_tolerate_pauses_and_loss() {
    let mut world = World::converged(shipped(10, 1));
    let strategy = adversary::strategy("false-alarmer").unwrap();
    world.corrupt_all(strategy, &[9], &toml::Table::new()).unwrap();
    world.net.conditions.loss_ppm = 200_000;

    for round in 0..60 {
        world.pause(round % 9, world.params().patience);
        world.run_for(s(3));
    }
    assert_eq!(world.removals(Mono::ORIGIN), []);
}

/// Only member 12 can reach both groups.
#[test]
#[ignore = "slow; run by .ci/run"]
fn r17_groups_stay_live_through_a_single_bridge() {
    for (seed, rings, loss_ppm) in [(1, 35, 0), (2, 35, 10_000), (3, 11, 0)] {
        let mut world = World::converged(shipped(13, seed).rings(rings));
        separate(&mut world, 0..6, 6..12);
        world.net.conditions.loss_ppm = loss_ppm;

        world.run_for(lap(&world));
        assert_eq!(world.removals(Mono::ORIGIN), [], "seed {seed}");
    }
}

#[test]
fn r17_members_without_addresses_stay_live_without_a_common_neighbour() {
    let mut world = World::converged(Setup::new(24, 1).rings(1));
    for member in [0, world.along(0, 0, 12)] {
        world.command(member, Command::SetAddrs(Vec::new())).unwrap();
    }

    world.run_for(lap(&world));
    assert_eq!(world.removals(Mono::ORIGIN), []);
}

#[test]
fn r17_relayed_member_is_reported_once_per_outage() {
    let mut world = World::converged(Setup::new(6, 1).rings(1));
    let observer = world.along(0, 0, 3);

    for outages in 1..=2 {
        separate(&mut world, 0..1, observer..observer + 1);
        world.run_for(lap(&world) * 2);
        world.heal();
        world.run_for(lap(&world));

        let unreachable = Notification::Unreachable { member: world.id(0) };
        assert_eq!(notifications_about(&world, observer, 0), vec![&unreachable; outages]);
    }
}

#[test]
fn r17_relay_is_forgotten_long_before_the_next_audit() {
    let mut world = World::converged(Setup::new(40, 1).rings(1));
    let observer = world.along(0, 0, 20);
    let is_relayed =
        |world: &World| world.member(observer).view().reachability(&world.id(0)).relay.is_some();

    separate(&mut world, 0..1, observer..observer + 1);
    assert!(world.run_until_condition(lap(&world) * 2, is_relayed).is_some());

    world.heal();
    world.run_for(s(61));
    assert!(!is_relayed(&world));
}

#[test]
fn r17_newcomer_sees_members_live_that_only_relays_reach() {
    let mut world = World::converged(Setup { newcomers: 1, ..shipped(10, 1) });
    separate(&mut world, 10..11, 0..3);
    world.set_seeds(10, (3..10).collect());
    world.start(10);

    let sees_all_live = |world: &World| world.live_view(10).len() == 11;
    assert!(world.run_until_condition(s(4), sees_all_live).is_some(), "{}", world.explain());
}

/// Sends `observer` an alarm about `subject`, on behalf of its successor (R16).
fn raise_alarm(world: &mut World, observer: usize, subject: usize) {
    let neighbour = world.along(0, observer, 1);
    let frame = alarm(&[world.id(subject)]);
    world.inject_frame(neighbour, observer, Lane::Records, &frame);
}

/// Makes `bridge` the only relay between `observer` and `remote`, in a world with one ring.
fn leave_one_bridge(world: &mut World, observer: usize, bridge: usize, remote: &[usize]) {
    let neighbours = [-1, 1].map(|steps| world.along(0, observer, steps));
    for other in (0..world.len()).filter(|node| *node != bridge && !neighbours.contains(node)) {
        separate(world, observer..observer + 1, other..other + 1);
    }

    for &far in remote {
        for near in neighbours {
            separate(world, near..near + 1, far..far + 1);
        }
    }
}

#[test]
fn r17_known_bridge_is_enough_among_many_members_despite_loss() {
    let mut world = World::converged(shipped(100, 1).rings(1));
    let ring = world.ring(0);
    let observer = ring[0];
    let remote = &ring[40..70];
    leave_one_bridge(&mut world, observer, ring[20], remote);

    // Indirect probing of one remote member finds the bridge.
    raise_alarm(&mut world, observer, remote[0]);
    world.run_for(s(6));

    world.net.conditions.loss_ppm = 150_000;
    for member in remote {
        raise_alarm(&mut world, observer, *member);
    }
    world.run_for(s(12));
    assert_eq!(remote.iter().find(|member| !world.sees_live(observer, **member)), None);
}

/// The bridge also advertises an IPv6 address, which the observer cannot use.
#[test]
fn r17_relay_is_addressed_in_a_family_that_the_observer_has() {
    let mut world = World::converged(Setup::new(12, 1).rings(1));
    let [observer, subject, bridge] = [0, 4, 8].map(|position| world.ring(0)[position]);

    let unusable = SocketAddr::from(([0x2001, 0xdb8, 0, 0, 0, 0, 0, 1], 1));
    let mut addrs = world.sees(bridge, bridge).unwrap().addrs;
    addrs.push(unusable);
    world.command(bridge, Command::SetAddrs(addrs)).unwrap();
    world.run_for(s(2));

    leave_one_bridge(&mut world, observer, bridge, &[subject]);
    for _ in 0..8 {
        raise_alarm(&mut world, observer, subject);
        world.run_for(s(10));
    }

    assert!(world.sees_live(observer, subject));
    assert_eq!(world.journal().packet_bytes_to(unusable), 0);
}

#[test]
fn r17_member_without_an_address_returns_at_another_without_a_common_neighbour() {
    let mut world = World::converged(Setup::new(24, 1).rings(1));
    let (observer, subject) = (0, world.along(0, 0, 12));
    for member in [observer, subject] {
        world.command(member, Command::SetAddrs(Vec::new())).unwrap();
    }
    world.run_for(s(2));

    for _ in 0..2 {
        let neighbour = world.along(0, observer, 1);
        leave_one_bridge(&mut world, observer, neighbour, &[subject]);
        raise_alarm(&mut world, observer, subject);
        world.run_until_condition(s(30), |world| !world.sees_live(observer, subject)).unwrap();

        world.run_for(s(20));
        world.heal();
        let is_live = |world: &World| world.sees_live(observer, subject);
        assert!(world.run_until_condition(s(120), is_live).is_some());
        world.run_for(s(30));
    }
}

#[test]
fn r17_relay_is_forgotten_if_only_the_second_address_works() {
    let mut world = World::converged(Setup::new(6, 1).rings(1));
    let observer = world.along(0, 0, 3);

    let mut addrs = world.sees(0, 0).unwrap().addrs;
    addrs.insert(0, SocketAddr::from(([192, 0, 2, 1], 1)));
    world.command(0, Command::SetAddrs(addrs)).unwrap();
    world.run_for(s(2));
    world.take_observations();

    for outages in 1..=2 {
        separate(&mut world, 0..1, observer..observer + 1);
        world.run_for(lap(&world));
        world.heal();
        world.run_for(lap(&world) * 2);

        let unreachable = Notification::Unreachable { member: world.id(0) };
        assert_eq!(notifications_about(&world, observer, 0), vec![&unreachable; outages]);
    }
}

#[test]
fn r15_expired_observer_reports_nobody_down() {
    let mut world = World::converged(Setup { has_packets: false, ..Setup::new(6, 1) });
    world.renew_certificate(0, s(10));

    world.run_for(lap(&world) * 3);
    let mut seen = world.observations().iter().filter(|seen| seen.observer == 0);
    assert!(seen.all(|seen| !matches!(seen.notice, Notification::Down { .. })));
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r17_audits_tolerate_a_link_that_keeps_failing_briefly() {
    for (down_ms, up_ms) in [(700, 300), (1700, 700), (1800, 400)] {
        let mut world = World::converged(shipped(10, 1));
        for _ in 0..100 {
            separate(&mut world, 0..1, 1..10);
            world.run_for(Duration::from_millis(down_ms));
            world.heal();
            world.run_for(Duration::from_millis(up_ms));
        }
        assert_eq!(world.removals(Mono::ORIGIN), [], "down for {down_ms} ms, up for {up_ms} ms");
    }
}

/// Records the times at which its member probes `target`.
#[derive(Debug)]
struct ProbeLog {
    target: MemberId,
    times: Arc<Mutex<Vec<Mono>>>,
}

impl Interceptor for ProbeLog {
    fn on_send_packet(&mut self, ctx: &mut AdversaryCtx<'_>, _: SocketAddr, packet: &[u8]) -> bool {
        if wire::read_probe(packet).is_some() && packet[10..18] == self.target.0[..8] {
            self.times.lock().unwrap().push(ctx.now.mono);
        }
        true
    }
}

#[test]
fn r16_alarm_waits_for_one_cooldown_although_a_periodic_audit_intervenes() {
    for seed in sample(1, 1..=3) {
        let mut world = World::converged(shipped(14, seed));
        let times = Arc::default();
        world.corrupt(0, Box::new(ProbeLog { target: world.id(1), times: Arc::clone(&times) }));

        for _ in 0..1500 {
            world.inject_frame(world.along(0, 0, 1), 0, Lane::Records, &alarm(&[world.id(1)]));
            world.run_for(ms(200));
        }

        let times = times.lock().unwrap();
        let longest = times.array_windows().map(|[a, b]| b.since(*a)).max().unwrap();
        assert!(longest < world.params().alarm_cooldown(14, true) + ms(500), "{longest:?}");
    }
}

/// The tag of a datagram that carries a probe or an answer.
const PROBE_DATAGRAM: u8 = 4;

/// A relay that drops the answers of `target` to `observer`.
#[derive(Debug)]
struct SilentRelay {
    observer: MemberId,
    target: MemberId,
}

impl Interceptor for SilentRelay {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let Message::Datagram([PROBE_DATAGRAM, packet @ ..]) = message else { return true };
        to != self.observer
            || wire::read_answer(packet).is_none_or(|from| from != self.target.0[..8])
    }
}

/// Cuts the path between an observer and a target, and makes `relay` the fastest relay between
/// them.
fn rely_on(world: &mut World, relay: usize, observer: usize, target: usize) {
    for other in (0..world.len()).filter(|other| ![relay, observer, target].contains(other)) {
        world.net.conditions.member_delay[other] = ms(5);
    }

    separate(world, observer..observer + 1, target..target + 1);
    world.run_for(s(120));
    assert!(world.removals(Mono::ORIGIN).is_empty());
}

#[test]
fn r17_relayed_member_stays_live_if_its_relay_fails_during_an_unrebutted_accusation() {
    for seed in sample(1, 1..=4) {
        let mut world = World::converged(shipped(10, seed));
        let [relay, accomplice, target, observer] = [0, 1, 2, 5].map(|at| world.ring(7)[at]);
        rely_on(&mut world, relay, observer, target);
        world.corrupt(
            relay,
            Box::new(SilentRelay { observer: world.id(observer), target: world.id(target) }),
        );
        world.mark_byzantine(accomplice);

        // Only the observer believes that the accomplice has left, so the target sees no valid
        // accusation.
        let left = world.note(accomplice, 20, |note| note.leaving = true);
        let returned = world.note(accomplice, 40, |_| {});
        let accusation = Bundle::of(world.id(target)).accusation(&world.accuse(relay, target, 7));
        let lie = wire::records(&[Bundle::of(world.id(accomplice)).note(&left), accusation]);
        let truth = wire::records(&[Bundle::of(world.id(accomplice)).note(&returned)]);
        for to in (0..10).filter(|to| ![relay, accomplice].contains(to)) {
            world.inject_frame(relay, to, Lane::Urgent, if to == observer { &lie } else { &truth });
        }
        world.run_for(s(30));

        let notices = notifications_about(&world, observer, target);
        assert!(notices.iter().any(|notice| matches!(notice, Notification::Cleared { .. })));
        assert!(!notices.iter().any(|notice| matches!(notice, Notification::Down { .. })));
    }
}

#[test]
fn r17_one_relay_cannot_keep_a_member_from_returning_through_the_others() {
    for seed in sample(1, 1..=8) {
        let mut world = World::converged(shipped(10, seed));
        rely_on(&mut world, 9, 0, 1);
        world.pause(1, s(6));
        world.run_for(ms(5990));
        assert!(!world.sees_live(0, 1));

        let strategy = adversary::strategy("stingy-relay").unwrap();
        world.corrupt_all(strategy, &[9], &toml::Table::new()).unwrap();
        let returned = world.run_until_condition(s(30), |world| world.sees_live(0, 1));
        assert!(returned.is_some(), "seed {seed}");
    }
}

#[test]
fn r17_member_returns_promptly_after_its_only_relay_has_drained_the_probe_budget() {
    for seed in sample(1, 1..=4) {
        let mut world = World::converged(shipped(10, seed));
        rely_on(&mut world, 9, 0, 1);
        let strategy = adversary::strategy("stingy-relay").unwrap();
        let params = "delay = '2370ms'".parse().unwrap();
        world.corrupt_all(strategy, &[9], &params).unwrap();

        separate(&mut world, 1..2, 2..9);
        world.pause(1, s(6));
        world.run_for(s(30));
        assert!(!world.sees_live(0, 1));

        world.heal();
        separate(&mut world, 0..1, 1..2);
        let returned = world.run_until_condition(s(20), |world| world.sees_live(0, 1));
        assert!(returned.is_some(), "seed {seed}");
    }
}

#[test]
fn r17_member_returns_through_a_relay_that_neighbours_neither_side() {
    let mut world = super::converged(10, 1, 1);
    let [observer, target, bridge] = [0, 3, 7].map(|at| world.ring(0)[at]);
    world.run_for(s(30));

    // This strategy relays nothing.
    let strategy = adversary::strategy("relay-flooder").unwrap();
    let others = (0..10).filter(|other| ![observer, target, bridge].contains(other));
    world.corrupt_all(strategy, &Vec::from_iter(others), &"rate = 0".parse().unwrap()).unwrap();

    separate(&mut world, observer..observer + 1, target..target + 1);
    world.pause(target, s(6));
    world.run_for(ms(5990));
    assert!(!world.sees_live(observer, target));
    assert!(world.run_until_condition(s(60), |world| world.sees_live(observer, target)).is_some());
}

const VICTIM: usize = 0;

/// Returns a world in which nobody forwards a frame, and a member that has no link to the victim.
fn without_gossip() -> (World, usize) {
    let mut world = World::converged(Setup::new(12, 1).rings(1));
    let everybody: Vec<usize> = (0..world.len()).collect();
    let strategy = adversary::strategy("gossip-dropper").expect("it is bundled");
    world.corrupt_all(strategy, &everybody, &toml::Table::new()).expect("the defaults are valid");

    let observer = world.along(0, VICTIM, 6);
    (world, observer)
}

/// Notes that were signed before a crash delay its report only once.
#[test]
fn r15_alarm_reports_a_crash_despite_withheld_notes() {
    let (mut world, observer) = without_gossip();
    let notes: Vec<_> = (1..=15).map(|index| world.note(VICTIM, index * 20, |_| {})).collect();
    world.crash(VICTIM);
    raise_alarm(&mut world, observer, VICTIM);

    for note in notes {
        world.run_for(s(1));
        let bundle = Bundle::of(world.id(VICTIM)).note(&note);
        world.send_records(world.along(0, observer, 1), observer, &[bundle]);
    }
    assert!(!world.sees_live(observer, VICTIM), "withheld notes hid the crash");
}

/// A false alarm does not suppress a later true alarm.
#[test]
fn r16_alarm_during_the_cooldown_is_deferred() {
    let (mut world, observer) = without_gossip();
    raise_alarm(&mut world, observer, VICTIM);
    world.run_for(s(1));

    world.crash(VICTIM);
    raise_alarm(&mut world, observer, VICTIM);
    world.run_for(world.params().alarm_cooldown(12, true) + s(7));
    assert!(!world.sees_live(observer, VICTIM), "the second alarm was lost");
}

/// Two members that cannot reach each other stay live.
#[test]
fn r17_audit_of_a_broken_path_passes_through_a_relay() {
    let mut world = World::converged(Setup::new(12, 1).rings(1));
    let observer = world.along(0, VICTIM, 6);
    world.net.conditions.cut(observer, VICTIM);
    raise_alarm(&mut world, observer, VICTIM);

    world.run_for(s(10));
    assert!(world.removals(Mono::ORIGIN).is_empty(), "a reachable member was reported down");
}
