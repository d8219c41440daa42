//! How records spread (R7, R8).

use super::{ms, without_audits};
use ifrit_core::{
    Command, Lane, MemberId,
    internals::{FRAME_ANNOUNCE, FRAME_RECORDS, FRAME_REDIRECT, FRAME_SYNC_REQUEST},
};
use ifrit_sim::{
    Setup, World,
    wire::{Bundle, read_records},
    world::{AdversaryCtx, Interceptor, Message},
};
use std::sync::{
    Arc, Mutex,
    atomic::{AtomicUsize, Ordering},
};

/// Counts pushed frames that contain accusations against the given member.
#[derive(Debug)]
struct PushCounter(MemberId, Arc<AtomicUsize>);

impl Interceptor for PushCounter {
    fn on_receive(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        let accuses = |bundle: &Bundle| bundle.id == self.0 && !bundle.accusations.is_empty();
        if let Message::Frame(Lane::Urgent, frame) = message
            && read_records(frame).is_some_and(|bundles| bundles.iter().any(accuses))
        {
            self.1.fetch_add(1, Ordering::Relaxed);
        }
        true
    }
}

/// Only the first accusation against a crashed member is pushed. The rest spread through syncs.
#[test]
fn r7_accusations_on_further_rings_are_not_pushed() {
    let mut world = World::converged(Setup::new(30, 1).rings(23));
    let counter = Arc::new(AtomicUsize::new(0));
    let counts = PushCounter(world.id(3), Arc::clone(&counter));
    world.corrupt(8, Box::new(counts));
    world.crash(3);
    world.run_for(world.params().detection);
    let pushes = counter.load(Ordering::Relaxed);
    assert!(pushes > 0, "nothing was pushed");
    assert!(
        pushes <= 20,
        "accusations against one member were pushed {pushes} times to the same peer"
    );
}

/// Announces new records, but never sends them.
#[derive(Debug)]
struct StallingAnnouncer;

impl Interceptor for StallingAnnouncer {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        !matches!(message, Message::Frame(Lane::Records, frame) if frame.first() == Some(&FRAME_RECORDS))
    }
}

/// If a peer announces a record but does not send it, the record is requested from another peer
/// long before the next sync.
#[test]
fn r7_stalling_announcers_do_not_hide_a_note() {
    let mut world = without_audits(20, 2);
    for attacker in (1..20).step_by(2) {
        world.corrupt(attacker, Box::new(StallingAnnouncer));
    }
    for round in 0..5 {
        // A second note in quick succession is announced rather than pushed.
        let tags = vec![round];
        for tags in [Vec::new(), tags.clone()] {
            world.command(0, Command::SetTags(tags)).unwrap();
            world.run_for(ms(20));
        }
        let limit = world.params().gossip_time * 2;
        let all = |world: &World| {
            world
                .correct()
                .iter()
                .all(|node| world.sees(*node, 0).is_some_and(|view| view.tags == tags))
        };
        let propagated = world.run_until_condition(limit, all);
        assert!(
            propagated.is_some(),
            "update in round {round} did not reach all members within {limit:?}"
        );
    }
}

/// Records, for each pushed frame with accusations, the number of bundles and whether the last one
/// holds an accusation.
#[derive(Debug, Default)]
struct PushRecorder(Arc<Mutex<Vec<(usize, bool)>>>);

impl Interceptor for PushRecorder {
    fn on_receive(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        if let Message::Frame(ifrit_core::Lane::Urgent, frame) = message
            && let Some(bundles) = read_records(frame)
            && bundles.iter().any(|bundle| !bundle.accusations.is_empty())
        {
            let last = bundles.last().is_some_and(|bundle| !bundle.accusations.is_empty());
            self.0.lock().expect("lock is not poisoned").push((bundles.len(), last));
        }
        true
    }
}

/// The records that an accusation depends on are sent before it.
#[test]
fn r7_accusation_follows_the_records_that_it_needs() {
    let mut world = without_audits(20, 1);
    let recorder = PushRecorder::default();
    let frames = Arc::clone(&recorder.0);
    world.corrupt(3, Box::new(recorder));

    // Only recent notes are pushed with an accusation.
    world.command(world.along(0, 3, 4), Command::SetTags(b"new".to_vec())).unwrap();
    world.run_for(world.params().gossip_time);
    world.accuse_to_all(world.along(0, 3, 4), world.along(0, 3, 5), 0);
    world.run_for(world.params().gossip_time);
    let pushed: Vec<_> = frames
        .lock()
        .expect("lock is not poisoned")
        .iter()
        .copied()
        .filter(|(bundles, _)| *bundles > 1)
        .collect();
    assert!(!pushed.is_empty(), "nothing was pushed");

    let wrong = pushed.iter().filter(|(_, last)| !last).count();
    assert!(wrong == 0, "accusation was not last in {wrong} of {} pushes", pushed.len());
}

/// Pushes nothing, so peers learn of updates only through syncs.
#[derive(Debug)]
struct NeverPushes;

impl Interceptor for NeverPushes {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        let blocked = [FRAME_ANNOUNCE, FRAME_REDIRECT, FRAME_SYNC_REQUEST];
        !matches!(message, Message::Frame(_, frame) if frame.first().is_some_and(|tag| blocked.contains(tag)))
    }
}

/// Syncs that yield updates are not charged to the budget.
#[test]
fn r8_productive_syncs_are_not_charged() {
    let mut world = without_audits(2, 1);
    world.corrupt(1, Box::new(NeverPushes));
    let timeout = world.params().ping_period * 6;
    for round in 0..10 {
        let tags = vec![round];
        world.command(1, Command::SetTags(tags.clone())).unwrap();
        let propagated = world.run_until_condition(timeout, |world| {
            world.sees(0, 1).is_some_and(|view| view.tags == tags)
        });
        assert!(
            propagated.is_some(),
            "update in round {round} did not propagate within {timeout:?}"
        );
    }
}
