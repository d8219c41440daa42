//! Strategies that exhaust CPU time, links and memory.

use super::{assert_crash_detected, count_notifications, run_attack, s, stats, sum};
use ifrit_core::{Notification, view::ResourceUsage};

#[test]
fn flooder() {
    let mut world = run_attack("flooder", "records = 10\nwants = 30", s(8));
    assert!(sum(&world, |counters| counters.duplicates) > 10_000);
    assert_crash_detected(&mut world, 2);
}

#[test]
fn traffic_maker() {
    let mut world = run_attack("traffic-maker", "links = true", s(30));
    assert!(sum(&world, |counters| counters.rebuttals) >= 5, "victims should rebut");
    let notes =
        count_notifications(&world, |notice| matches!(notice, Notification::Updated { .. }));
    assert!(notes > 0, "attacker's notes should propagate");
    assert_crash_detected(&mut world, 2);
}

#[test]
fn junk_flooder() {
    let mut world = run_attack("junk-flooder", "", s(8));
    assert!(
        count_notifications(&world, |notice| matches!(notice, Notification::Misbehaviour { .. }))
            > 50
    );
    assert!(stats(&world).effects > 50, "attacker should redial");
    assert_crash_detected(&mut world, 2);
}

#[test]
fn slow_acker() {
    let mut world = run_attack("slow-acker", "", s(15));
    assert!(stats(&world).sent > 20, "attacker should request everything");
    // Run until the lanes overflow, so that the bound is exercised.
    for _ in 0..105 {
        world.run_for(s(1));
        for node in world.correct() {
            let buffered = world.member(node).view().load().lane;
            assert!(
                buffered <= ResourceUsage::MAX.lane,
                "member {node} buffers {buffered} bytes on a lane"
            );
        }
    }
    let dropped = |node| world.member(node).counters().dropped;
    assert!(world.correct().into_iter().any(|node| dropped(node) > 0), "no lane overflowed");
    assert_crash_detected(&mut world, 2);
}

#[test]
fn link_hog() {
    let mut world = run_attack("link-hog", "churn = 0.2", s(15));
    assert!(stats(&world).effects > 50 && stats(&world).sent > 50);
    assert_crash_detected(&mut world, 2);
}

#[test]
fn digest_liar() {
    let mut world = super::converged();
    world.run_for(s(20));
    super::corrupt(&mut world, "digest-liar", &super::ATTACKERS, "");
    let idle = sum(&world, |counters| counters.syncs);
    world.run_for(s(20));
    let syncs = sum(&world, |counters| counters.syncs) - idle;
    assert!(stats(&world).withheld > 50);
    // Each correct member syncs with each Byzantine member three times, then backs off.
    assert!(syncs > 10 && syncs < 14 * 2 * 12, "{syncs} syncs");
    super::assert_unharmed(&world);
}

#[test]
fn stalling_announcer() {
    let mut world = run_attack("stalling-announcer", "", s(10));
    assert!(stats(&world).hidden > 10, "attacker should receive and ignore requests");
    assert!(sum(&world, |counters| counters.rebuttals) > 0);
    assert_crash_detected(&mut world, 2);
}

#[test]
fn sybil() {
    let world = run_attack("sybil", "", s(8));
    assert!(
        count_notifications(&world, |notice| matches!(notice, Notification::Misbehaviour { .. }))
            > 20
    );
    for node in world.correct() {
        assert!(
            world.member(node).view().known() <= super::MEMBERS,
            "Sybil identities should not be admitted"
        );
    }
}

#[test]
fn reflector() {
    let mut world = run_attack("reflector", "victim = 9", s(15));
    assert!(stats(&world).sent > 100 && stats(&world).effects > 10);
    assert_crash_detected(&mut world, 2);
}

/// R24: a member that floods the cluster with notes is reported, but a victim of constant
/// accusations is not blamed.
#[test]
fn note_floods_are_reported_with_their_cause() {
    let floods = |members, params| {
        let mut world = ifrit_sim::World::converged(ifrit_sim::Setup::new(members, 1).rings(23));
        super::corrupt(&mut world, "traffic-maker", &[0], params);
        world.run_for(s(60));
        let seen = world.observations().iter().filter(|seen| seen.observer == 1);
        let flood = |seen: &ifrit_sim::world::Observation| match &seen.notice {
            Notification::NoteFlood { member, accusers } => {
                let accusers =
                    accusers.as_ref().map(|ids| ids.iter().map(|id| world.index(id)).collect());
                Some((world.index(member), accusers))
            }
            _ => None,
        };
        let mut floods: Vec<(usize, Option<Vec<usize>>)> = seen.filter_map(flood).collect();
        floods.sort();
        floods
    };
    // The attacker marks its notes as rebuttals, so it looks like a victim whose accusers notify no
    // other member.
    assert_eq!(floods(8, "accuse = false\nask = false"), [(0, Some(Vec::new()))]);
    // The attacker precedes one of the other two on more rings than the tolerance.
    assert_eq!(floods(3, "notes = false\nask = false"), [(2, Some(vec![0]))]);
}
