//! R10 to R14: only an observer's own probes decide what its application sees.

use super::{converged, ms, s, without_audits};
use ifrit_core::{
    Command, MemberId, Mono, Notification, Unreported, internals::TRAIN_ROUNDS, view::State,
};
use ifrit_sim::{
    Setup, World,
    wire::{Bundle, PROBE_LEN},
    world::{AdversaryCtx, Interceptor, Message},
};
use std::{collections::BTreeSet, net::SocketAddr, time::Duration};

/// Cuts an otherwise correct member off from gossip: it learns of no accusation, and none of its
/// rebuttals gets out.
#[derive(Debug)]
struct NoGossip;

impl Interceptor for NoGossip {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        !matches!(message, Message::Frame(..))
    }

    fn on_receive(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        !matches!(message, Message::Frame(..))
    }
}

/// Returns every member that any member, correct or not, has reported down.
fn reported_down(world: &World) -> BTreeSet<usize> {
    let downs = world.observations().iter().filter_map(|seen| match &seen.notice {
        Notification::Down { member, .. } => Some(world.index(member)),
        _ => None,
    });
    downs.collect()
}

/// Has the closest predecessor on every ring accuse `victim`.
fn accuse(world: &mut World, victim: usize) {
    for ring in 0..world.params().rings {
        world.accuse_to_all(world.along(ring, victim, -1), victim, ring);
    }
}

/// The paused members also lose whatever is sent to them, as with a full socket buffer.
#[test]
fn r12_no_correct_member_goes_down_without_gossip_under_pauses_and_loss() {
    pause_without_gossip(520);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r12_no_correct_member_goes_down_whenever_its_pause_begins() {
    pause_without_gossip(40);
}

/// Pauses accused members at every multiple of `step_ms` during their liveness check.
fn pause_without_gossip(step_ms: usize) {
    let (victims, crashed) = ([0, 1, 2, 3], 4);
    for offset in (0..2600).step_by(step_ms) {
        let mut world = converged(16, 7, offset);
        world.run_for(s(3));
        world.net.conditions.loss_ppm = 200_000;

        for victim in victims {
            world.corrupt(victim, Box::new(NoGossip));
            accuse(&mut world, victim);
        }
        world.crash(crashed);
        world.run_for(Duration::from_millis(offset));

        let patience = world.params().patience;
        for victim in victims {
            world.pause(victim, patience);
            world.net.conditions.member_loss_ppm[victim] = 1_000_000;
        }
        world.run_for(patience);
        world.net.conditions.member_loss_ppm.fill(0);
        world.run_for(world.params().detection);

        assert_eq!(reported_down(&world), [crashed].into(), "pause at {offset} ms");
        assert!(world.all_see(crashed, State::Down), "pause at {offset} ms");
        let is_skippable = |victim| world.member(5).view().is_skippable(&world.id(victim));
        assert!(victims.into_iter().any(is_skippable), "gossip should have failed");
    }
}

#[test]
fn r12_member_that_stays_accused_is_reported_down_when_it_crashes() {
    let mut world = converged(20, 7, 1);
    world.corrupt(0, Box::new(NoGossip));
    accuse(&mut world, 0);
    world.run_for(s(30));
    assert!(world.all_see(0, State::Accused));

    world.crash(0);
    let is_down = |world: &World| world.all_see(0, State::Down);
    assert!(world.run_until_condition(world.params().detection, is_down).is_some());
}

/// Crashes all but `live` of the members, and asserts that a newcomer sees exactly the survivors as
/// live.
fn newcomer_among_dead(live: usize, members: usize) {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(members, 1).rings(5) });
    for node in live..members {
        world.crash(node);
    }
    world.converge_within(s(3600));

    let newcomer = members;
    world.set_seeds(newcomer, vec![0]);
    let since = world.now();
    world.start(newcomer);
    world.run_until_condition(s(10), |world| world.member(newcomer).view().joined()).unwrap();
    assert_eq!(world.live_view(newcomer), (0..live).chain([newcomer]).collect());
    assert!(world.now().since(since) < s(5));

    // No dead member is reported up later either.
    world.run_for(world.params().detection * 3);
    let is_up = |notice: &Notification| matches!(notice, Notification::Up { .. });
    let observed = world.observations_since(since).iter();
    let ups = observed.filter(|seen| seen.observer == newcomer && is_up(&seen.notice));
    assert_eq!(ups.count(), live);
    assert!(world.has_converged(), "{}", world.explain());
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r13_newcomer_sees_exactly_the_running_members_live() {
    newcomer_among_dead(10, 120);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r13_newcomer_sees_exactly_the_running_members_live_among_1000_dead() {
    newcomer_among_dead(30, 1030);
}

#[test]
fn r13_members_that_cannot_reach_each_other_stay_live() {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(20, 1).rings(7) });
    for other in [3, 4, 5] {
        world.net.conditions.cut(20, other);
        world.net.conditions.cut(other, 20);
    }

    world.set_seeds(20, vec![0, 1, 2]);
    world.start(20);
    world.run_for(world.params().detection * 2);
    assert!((0..=20).all(|node| world.live_view(node).len() == 21), "{}", world.explain());
    assert_eq!(reported_down(&world), [].into());

    // A note that has already been accused in vain does not bring its owner back.
    world.crash(3);
    world.run_for(world.params().detection * 4);
    assert!(world.all_see(3, State::Down));

    world.restart(3);
    world.run_for(world.params().detection * 2);
    assert!(world.sees_live(20, 3));
}

/// A newcomer is cut off and paused just after it has learnt of a crashed member.
#[test]
fn r13_pause_of_the_observer_makes_no_crashed_member_live() {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(12, 1).rings(35) });
    world.set_seeds(12, vec![0, 1, 2]);
    world.crash(3);
    world.start(12);
    world.run_until_condition(s(5), |world| world.member(12).view().known() == 13).unwrap();

    world.partition(&[vec![12]], false);
    world.run_for(s(1) / 2);
    world.pause(12, s(30));
    world.run_for(s(33));
    world.heal();
    world.run_for(s(30));

    let crashed = world.id(3);
    let is_up = |notice: &Notification| match notice {
        Notification::Up { member, .. } => *member == crashed,
        _ => false,
    };
    assert!(!world.observations().iter().any(|seen| is_up(&seen.notice)));
}

/// Answers no probe, but replays the first answer that it ever signed.
#[derive(Debug, Default)]
struct Replayer(Option<Vec<u8>>);

impl Interceptor for Replayer {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, _: Message<'_>) -> bool {
        false
    }

    fn on_send_packet(&mut self, ctx: &mut AdversaryCtx<'_>, to: SocketAddr, bytes: &[u8]) -> bool {
        let first_answer = self.0.get_or_insert_with(|| bytes.to_vec());
        ctx.send_packet(to, first_answer.clone());
        false
    }
}

#[test]
fn r10_replayed_answer_passes_no_later_liveness_check() {
    let mut world = converged(12, 7, 1);
    world.corrupt(0, Box::new(Replayer::default()));

    accuse(&mut world, 0);
    world.run_for(world.params().detection);
    assert!(world.all_see(0, State::Down), "{}", world.explain());
}

/// Returns the bytes per second that a host receives because a member advertises it, while that
/// member signs a note per second and is accused after each.
fn reflected(members: usize, has_audits: bool) -> u64 {
    let mut setup = Setup::new(members, 1).rings(35);
    setup.has_audits = has_audits;

    let mut world = World::converged(setup);
    let attacker = 0;
    let victim = SocketAddr::from(([192, 0, 2, 1], 53));
    world.mark_byzantine(attacker);

    let interval = world.params().ping_interval();
    let start = world.now();
    while world.now() < start + interval * 4 {
        world.command(attacker, Command::SetAddrs(vec![victim])).unwrap();
        world.run_for(s(1) / 2);

        let ring = world.own_mask(attacker).unwrap().rings().next().unwrap();
        // A prompt rebuttal would cancel the liveness checks before they start.
        world.pause(attacker, s(2) / 5);
        world.accuse_to_all(world.along(ring, attacker, -1), attacker, ring);
        world.run_for(s(1) / 2);
    }

    let bytes = world.journal().packet_bytes_to(victim);
    let elapsed = world.now().since(start);

    // Each observer runs one liveness check per ping interval, and one more at the start.
    let checks = elapsed.div_duration_f64(interval) + 1.0;
    let mut probes = checks * (2 * TRAIN_ROUNDS) as f64;
    if has_audits {
        // Alarms add one audit per cooldown: two probes, a liveness check and indirect probing. The
        // second probe must fit into the slack of the other terms.
        let audits = elapsed.div_duration_f64(world.params().alarm_cooldown(members, true)) + 1.0;
        probes += audits * (1 + 4 * TRAIN_ROUNDS) as f64;
    }

    let limit = probes as u64 * (members * PROBE_LEN) as u64;
    assert!((1..=limit).contains(&bytes), "{bytes} bytes; the limit is {limit}");
    bytes / elapsed.as_secs()
}

fn third_host_observers() -> usize {
    std::env::var("MEMBERS").map_or(40, |members| members.parse().unwrap())
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r11_advertised_third_host_gets_one_liveness_check_per_observer_and_interval() {
    println!("{} B/s without audits", reflected(third_host_observers(), false));
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r11_advertised_third_host_also_gets_one_audit_per_observer_and_cooldown() {
    println!("{} B/s with audits", reflected(third_host_observers(), true));
}

#[test]
fn r10_transport_without_packets_joins_and_detects_crashes() {
    let setup = Setup { has_packets: false, newcomers: 1, ..Setup::new(30, 1).rings(3) };
    let mut world = World::converged(setup);
    world.start(30);
    world.converge_within(s(5));

    world.corrupt(0, Box::new(NoGossip));
    accuse(&mut world, 0);
    world.crash(1);
    world.run_for(world.params().detection * 2);
    assert_eq!(reported_down(&world), [1].into());
    assert!(world.all_see(1, State::Down));

    let packet_bytes =
        |node| world.journal().packet_bytes_to(world.sees(2, node).unwrap().addrs[0]);
    assert_eq!((0..=30).map(packet_bytes).sum::<u64>(), 0);
}

/// An event loop that ignores packets.
#[derive(Debug)]
struct IgnoresPackets;

impl Interceptor for IgnoresPackets {
    fn on_send_packet(&mut self, _: &mut AdversaryCtx<'_>, _: SocketAddr, _: &[u8]) -> bool {
        false
    }
}

#[test]
fn r10_loop_that_ignores_packets_is_told() {
    for ignores in [false, true] {
        let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(3, 1).rings(3) });
        if ignores {
            world.corrupt(3, Box::new(IgnoresPackets));
        }

        world.start(3);
        world.run_for(s(20));

        let warning = Notification::Unreported(Unreported::Packet);
        let is_told =
            world.observations_since(Mono::ORIGIN).iter().any(|seen| seen.notice == warning);
        assert_eq!(is_told, ignores);
    }
}

#[test]
fn r12_restarted_member_stays_live_although_its_new_note_is_withheld() {
    let mut world = converged(12, 7, 1);
    let (observer, victim) = (1, 0);
    let generation = world.sees(observer, victim).unwrap().generation;

    world.corrupt(victim, Box::new(NoGossip));
    world.restart(victim);
    world.run_for(s(1));
    accuse(&mut world, victim);
    world.run_for(world.params().detection);

    assert_eq!(
        world.sees(observer, victim).unwrap().generation,
        generation,
        "gossip should have failed"
    );
    assert!(!reported_down(&world).contains(&victim));
}

#[test]
fn r12_accused_member_survives_a_restart_within_the_patience_without_gossip() {
    let victim = 0;
    for offset in (0..2600).step_by(200) {
        let mut world = converged(12, 7, offset);
        world.run_for(s(3));
        world.net.conditions.loss_ppm = 200_000;

        world.corrupt(victim, Box::new(NoGossip));
        accuse(&mut world, victim);
        world.run_for(ms(offset));
        world.crash(victim);
        world.run_for(world.params().patience);
        world.start(victim);
        world.run_for(s(10));

        assert!(!reported_down(&world).contains(&victim), "crash after {offset} ms");
    }
}

#[test]
fn r13_new_generation_is_not_live_under_the_note_of_the_previous_one() {
    let mut world = converged(12, 7, 1);
    world.crash(0);
    world.run_until_condition(s(20), |world| world.all_see(0, State::Down)).unwrap();

    world.corrupt(0, Box::new(NoGossip));
    world.start(0);
    world.run_for(world.params().detection);

    assert!(!world.linked(0).is_empty() && world.all_see(0, State::Down), "{}", world.explain());
}

/// The notes were signed before the crash, but only the attacker received them.
#[test]
fn r36_withheld_notes_delay_a_detection_by_at_most_one_bound_each() {
    let (victim, attacker) = (0, 1);
    let mut world = converged(5, 35, 1);
    world.mark_byzantine(attacker);
    let notes = [100, 200, 300, 400].map(|above| world.note(victim, above, |_| {}));
    world.crash(victim);

    for note in notes {
        world.run_until_condition(s(30), |world| world.all_see(victim, State::Accused)).unwrap();
        world.run_for(s(1));
        world.send_records_to_all(attacker, &[Bundle::of(world.id(victim)).note(&note)]);
        world.run_for(s(1) / 10);
    }

    let is_down = |world: &World| world.all_see(victim, State::Down);
    assert!(world.run_until_condition(world.params().detection, is_down).is_some());
}

#[test]
fn r12_one_bad_link_changes_no_other_view() {
    for is_two_way in [false, true] {
        let mut world = converged(12, 7, 1);
        let monitor = 0;
        let successor = world.along(0, monitor, 1);

        for _ in 0..5 {
            world.net.conditions.cut(successor, monitor);
            if is_two_way {
                world.net.conditions.cut(monitor, successor);
            }
            world.run_for(s(30));
            world.heal();
            world.run_for(s(10));
        }

        assert!(world.member(monitor).counters().accusations > 0);
        let is_bystander = |observer: usize| ![monitor, successor].contains(&observer);
        for seen in world.observations().iter().filter(|seen| is_bystander(seen.observer)) {
            assert!(seen.notice.liveness().is_none_or(|(_, is_live)| is_live), "{seen:?}");
        }
    }
}

#[test]
fn r35_tolerated_pause_and_loss_end_no_link() {
    let mut world = World::converged(Setup { has_idle_timeout: false, ..Setup::new(6, 1) });
    world.run_for(s(10));
    world.net.conditions.loss_ppm = 200_000;

    let links =
        |world: &World| (0..6).map(|node| world.member(node).view().links().count()).sum::<usize>();
    let before = links(&world);
    for round in 0..12 {
        world.pause(round % 6, world.params().patience);
        let lost = world.run_until_condition(s(10), |world| links(world) < before);
        assert_eq!(lost, None, "round {round}");
    }
}

#[test]
fn r35_note_from_before_a_lost_disk_loses_no_message_in_flight() {
    let mut world = World::converged(Setup::new(4, 1));
    world.run_for(s(1));
    world.net.conditions.member_delay[1] = ms(20);

    let forgotten = world.note(1, 60_000, |note| note.generation = Some(note.epoch));
    let records = ifrit_sim::wire::records(&[Bundle::of(world.id(1)).note(&forgotten)]);
    world.send_message(0, 1, b"hello").unwrap();
    world.inject_frame(2, 0, ifrit_core::Lane::Urgent, &records);
    world.run_for(s(2));

    let outcome = world.observations().iter().find_map(|seen| match &seen.notice {
        Notification::Sent { result, .. } => Some(*result),
        _ => None,
    });
    assert_eq!(outcome, Some(Ok(())));
}

#[test]
fn r35_outdated_link_carries_no_new_message() {
    let mut world = World::converged(Setup::new(10, 1).rings(1));
    let peer = world.along(0, 0, 5);
    world.send_message(0, peer, b"first").unwrap();
    world.run_for(s(2));

    let generation =
        |world: &World| world.member(0).view().member(&world.id(peer)).unwrap().generation;
    let earlier = generation(&world);
    world.crash(peer);
    world.erase_disk(peer);
    world.change_address(peer);
    world.set_seeds(peer, vec![world.along(0, 0, 4)]);
    world.send_message(0, peer, b"lost").unwrap();

    world.restart(peer);
    world.run_until_condition(s(2), |world| generation(world) > earlier).unwrap();
    world.send_message(0, peer, b"after the restart").unwrap();
    world.run_for(s(2));

    let outcomes = world.observations().iter().filter_map(|seen| match &seen.notice {
        Notification::Sent { result, .. } => Some(result.is_ok()),
        _ => None,
    });
    assert_eq!(Vec::from_iter(outcomes), [true, false, true]);
}

#[test]
fn r35_outdated_link_is_kept_if_its_peer_responds() {
    let mut world = World::converged(Setup::new(10, 1).rings(1));
    let peer = world.along(0, 0, 5);
    let neighbour = world.along(0, 0, 1);
    world.net.conditions.member_delay[peer] = ms(20);

    let forgotten = world.note(peer, 60_000, |note| note.generation = Some(note.epoch));
    let records = ifrit_sim::wire::records(&[Bundle::of(world.id(peer)).note(&forgotten)]);
    for count in 0..300 {
        if count == 100 {
            world.inject_frame(neighbour, 0, ifrit_core::Lane::Urgent, &records);
        }
        world.send_message(peer, 0, b"hello").unwrap();
        world.run_for(ms(10));
    }
    world.run_for(s(2));

    let observations = world.observations().iter();
    let confirmed = observations
        .filter(|seen| matches!(seen.notice, Notification::Sent { result: Ok(()), .. }));
    assert_eq!(confirmed.count(), 300);
}

/// A member that loses most of its packets stays down, although some of its answers arrive.
#[test]
fn r13_single_answer_does_not_bring_a_lossy_member_back() {
    let mut world = without_audits(12, 1);
    world.net.conditions.member_loss_ppm[3] = 1_000_000;
    world.run_for(s(10));
    assert!(!world.sees_live(0, 3), "silent member is still live");

    world.net.conditions.member_loss_ppm[3] = 800_000;
    let is_live = |world: &World| (4..12).any(|observer| world.sees_live(observer, 3));
    assert!(
        world.run_until_condition(s(60), is_live).is_none(),
        "lossy member was reported up again"
    );
}
