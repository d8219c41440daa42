//! Strategies that cost others work, links and memory.

use super::{notices_a_crash, s, stats, sum, told, withstands};
use ifrit_core::action::Notification;

#[test]
fn flooder() {
    let mut world = withstands("flooder", "records = 10\nwants = 30", s(8));
    assert!(sum(&world, |counters| counters.duplicates) > 10_000);
    notices_a_crash(&mut world, 2);
}

#[test]
fn traffic_maker() {
    let mut world = withstands("traffic-maker", "links = true", s(30));
    assert!(sum(&world, |counters| counters.rebuttals) >= 5, "its victims answer");
    let notes = told(&world, |notice| matches!(notice, Notification::Updated { .. }));
    assert!(notes > 0, "its notes travel");
    notices_a_crash(&mut world, 2);
}

#[test]
fn junk_flooder() {
    let mut world = withstands("junk-flooder", "", s(8));
    assert!(told(&world, |notice| matches!(notice, Notification::Misbehaviour { .. })) > 50);
    assert!(stats(&world).effects > 50, "it dials again");
    notices_a_crash(&mut world, 2);
}

#[test]
fn slow_acker() {
    let mut world = withstands("slow-acker", "", s(15));
    assert!(stats(&world).sent > 20, "it asks for everything");
    let held = world.correct().into_iter().map(|node| world.member(node).counters().dropped).sum::<u64>();
    assert!(held == 0 || world.correct().len() > 2, "what it does not take is dropped, not kept");
    notices_a_crash(&mut world, 2);
}

#[test]
fn link_hog() {
    let mut world = withstands("link-hog", "churn = 0.2", s(15));
    assert!(stats(&world).effects > 50 && stats(&world).sent > 50);
    notices_a_crash(&mut world, 2);
}

#[test]
fn digest_liar() {
    let mut world = super::converged();
    world.run_for(s(20));
    super::corrupt(&mut world, "digest-liar", &super::LIARS, "");
    let idle = sum(&world, |counters| counters.syncs);
    world.run_for(s(20));
    let walks = sum(&world, |counters| counters.syncs) - idle;
    assert!(stats(&world).withheld > 50);
    // Each correct member compares views with each Byzantine one three times, and then less and less often.
    assert!(walks > 10 && walks < 14 * 2 * 12, "{walks} walks");
    super::unharmed(&world);
}

#[test]
fn stalling_announcer() {
    let mut world = withstands("stalling-announcer", "", s(10));
    assert!(stats(&world).hidden > 10, "it is asked, and does not serve");
    assert!(sum(&world, |counters| counters.rebuttals) > 0);
    notices_a_crash(&mut world, 2);
}

#[test]
fn sybil() {
    let world = withstands("sybil", "", s(8));
    assert!(told(&world, |notice| matches!(notice, Notification::Misbehaviour { .. })) > 20);
    for node in world.correct() {
        assert!(world.member(node).view().known() <= super::MEMBERS, "nobody takes them in");
    }
}

#[test]
fn reflector() {
    let mut world = withstands("reflector", "victim = 9", s(15));
    assert!(stats(&world).sent > 100 && stats(&world).effects > 10);
    notices_a_crash(&mut world, 2);
}

/// R12: whoever signs notes without end is named, and a victim of endless accusations is not blamed.
#[test]
fn note_floods_are_reported_with_their_cause() {
    let floods = |members, params| {
        let mut world = ifrit_sim::World::converged(ifrit_sim::Setup::new(members, 1).rings(23));
        super::corrupt(&mut world, "traffic-maker", &[0], params);
        world.run_for(s(60));
        let seen = world.observations().iter().filter(|seen| seen.observer == 1);
        let flood = |seen: &ifrit_sim::world::Observation| match &seen.notice {
            Notification::NoteFlood { member, accusers } => {
                let accusers = accusers.as_ref().map(|ids| ids.iter().map(|id| world.index(id)).collect());
                Some((world.index(member), accusers))
            }
            _ => None,
        };
        let mut floods: Vec<(usize, Option<Vec<usize>>)> = seen.filter_map(flood).collect();
        floods.sort();
        floods
    };
    // It only claims to rebut. So might a victim whose accusers tell nobody else.
    assert_eq!(floods(8, "accuse = false\nask = false"), [(0, Some(Vec::new()))]);
    assert_eq!(floods(3, "notes = false\nask = false"), [(1, Some(vec![0])), (2, Some(vec![0]))]);
}
