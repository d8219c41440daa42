//! What Byzantine members and bad luck must not do to a correct member, by rule.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on should say where")]

use ifrit_core::{
    action::Action,
    event::{Command, Event, Refused},
    limits::SUPPORTS,
    member::Member,
    time::{Mono, Now},
};
use ifrit_sim::{
    Setup, World,
    world::{ProcessInit, StateMachine},
};
use std::{any::Any, time::Duration};

const SECOND: Duration = Duration::from_secs(1);
/// More events than any backlog of one event needs at 64 signature checks each: a link holds at most 1,024
/// records.
const TURNS_MAX: u32 = 40;

/// A member that is woken when it asks for it. Then it must do something, or ask for a later time.
#[derive(Debug)]
struct Vigil {
    member: Member,
    now: Mono,
    until: Option<Mono>,
    woken: bool,
    acted: bool,
    idle: u32,
}

fn vigil(init: ProcessInit) -> Option<Box<dyn StateMachine>> {
    let now = init.now.mono;
    let member = Member::new(init.config, init.identity, init.stored, init.seed, init.now).unwrap();
    Some(Box::new(Vigil { member, now, until: None, woken: false, acted: false, idle: 0 }))
}

impl StateMachine for Vigil {
    fn handle(&mut self, now: Now, event: Event<'_>) -> Result<(), Refused> {
        self.now = now.mono;
        self.woken = event == Event::Wake && self.until.is_some_and(|until| until <= now.mono);
        self.acted = false;
        self.member.handle(now, event)
    }

    fn poll_action(&mut self) -> Action<'_> {
        let action = self.member.poll_action();
        match &action {
            Action::Wait { until, reason: why } => {
                let again = self.woken && !self.acted && until.is_some_and(|until| until <= self.now);
                self.idle = if again { self.idle + 1 } else { 0 };
                assert!(self.idle < TURNS_MAX, "it spins: {why:?}");
                self.until = *until;
            }
            _ => self.acted = true,
        }
        action
    }

    fn any(&self) -> &dyn Any {
        &self.member
    }
}

fn watched(members: usize, seed: u64, rings: u8) -> Setup {
    Setup { spawn: vigil, ..Setup::new(members, seed).rings(rings) }
}

#[test]
fn section3_a_wake_at_the_deadline_makes_progress_alone() {
    let mut world = World::converged(watched(1, 1, 3));
    let before = world.events_handled();
    world.run_for(SECOND * 3600);
    assert!(
        world.events_handled() - before < 3600,
        "alone there is little to do: {}",
        world.events_handled() - before
    );
    world.leave(0);
}

/// R6: a single survivor accuses on all 51 rings at once, which is more than one event may sign. It owes the rest only until
/// three accusations count.
#[test]
fn r6_what_is_owed_beyond_the_signing_budget_is_signed_without_spinning() {
    let mut world = World::converged(watched(3, 2, 51));
    [1, 2].into_iter().for_each(|node| world.crash(node));
    world.converge_within(SECOND * 60);
    world.run_for(SECOND * 5);
    for node in [1, 2] {
        let held = world.member(0).view().explain(&world.id(node)).unwrap();
        let valid = held.suspicion.accusations.iter().filter(|charge| charge.valid).count();
        assert!(valid >= SUPPORTS, "{valid}");
    }
    [1, 2].into_iter().for_each(|node| world.start(node));
    world.converge_within(SECOND * 120);
}

#[test]
fn section3_a_wake_at_the_deadline_makes_progress_through_crash_leave_and_heal() {
    let mut world = World::converged(watched(12, 3, 5));
    world.crash(3);
    world.converge_within(SECOND * 30);
    world.leave(4);
    world.converge_within(SECOND * 30);
    world.start(3);
    world.converge_within(SECOND * 60);
    world.partition(&[(0..5).collect()], false);
    world.run_for(SECOND * 90);
    world.heal();
    world.converge_within(SECOND * 120);
    world.pause(7, SECOND * 5);
    world.run_for(SECOND * 6);
    world.converge_within(SECOND * 60);
}

/// R16: a contact from an earlier run without an address cannot answer, so nobody waits for it.
/// R5: a missing link counts as a failed ping, so the member goes Down when it crashes.
#[test]
fn r16_a_contact_without_an_address_does_not_block_joining() {
    let mut world = World::converged(watched(4, 5, 3));
    world.command(1, Command::SetAddrs(Vec::new())).unwrap();
    world.run_for(SECOND * 70);
    [1, 2].into_iter().for_each(|node| world.crash(node));
    world.restart(3);
    world.converge_within(SECOND * 60);
}

/// R5: a member without an address keeps up the links to its monitors itself.
#[test]
fn r5_a_member_without_an_address_stays_in() {
    let mut world = World::converged(watched(9, 6, 5));
    world.command(1, Command::SetAddrs(Vec::new())).unwrap();
    world.converge_within(SECOND * 10);
    let start = world.now();
    world.run_for(SECOND * 30);
    world.crash(2);
    world.converge_within(SECOND * 30);
    world.run_for(SECOND * 30);
    assert_eq!(world.removals(start), []);
}
