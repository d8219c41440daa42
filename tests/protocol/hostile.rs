//! Robustness of correct members against Byzantine peers and unlucky timing, organised by rule.

use ifrit_core::{Action, Command, Input, Mono, Now, Protocol, Refused, internals::SUPPORTS};
use ifrit_sim::{
    Setup, World,
    world::{ProcessInit, StateMachine},
};
use std::{any::Any, time::Duration};

const SECOND: Duration = Duration::from_secs(1);
/// Upper bound on the turns needed to drain any backlog at 64 signature checks per turn, given at
/// most 1,024 records per link.
const TURNS_MAX: u32 = 40;

/// Wraps a member and asserts that it does not spin: when woken at its deadline, it must act or
/// request a later wake-up.
#[derive(Debug)]
struct SpinDetector {
    member: Protocol,
    now: Mono,
    until: Option<Mono>,
    woken: bool,
    acted: bool,
    idle: u32,
}

fn spawn_spin_detector(init: ProcessInit) -> Option<Box<dyn StateMachine>> {
    assert!(init.has_audits, "this spawn function cannot turn audits off");
    let now = init.now.mono;
    let member =
        Protocol::new(init.config, init.identity, init.stored, init.seed, init.now).unwrap();
    Some(Box::new(SpinDetector { member, now, until: None, woken: false, acted: false, idle: 0 }))
}

impl StateMachine for SpinDetector {
    fn handle(&mut self, now: Now, input: Input<'_>) -> Result<(), Refused> {
        self.now = now.mono;
        self.woken = input == Input::Wake && self.until.is_some_and(|until| until <= now.mono);
        self.acted = false;
        self.member.handle(now, input)
    }

    fn poll_action(&mut self) -> Action {
        let action = self.member.poll_action();
        match &action {
            Action::Wait { until, reason: why } => {
                let again =
                    self.woken && !self.acted && until.is_some_and(|until| until <= self.now);
                self.idle = if again { self.idle + 1 } else { 0 };
                assert!(self.idle < TURNS_MAX, "member is spinning: {why:?}");
                self.until = *until;
            }
            _ => self.acted = true,
        }
        action
    }

    fn as_any(&self) -> &dyn Any {
        &self.member
    }
}

fn spin_checked(members: usize, seed: u64, rings: u8) -> Setup {
    Setup { spawn: spawn_spin_detector, ..Setup::new(members, seed).rings(rings) }
}

#[test]
fn lone_member_does_not_spin() {
    let mut world = World::converged(spin_checked(1, 1, 3));
    let before = world.journal().events_handled();
    world.run_for(SECOND * 3600);
    assert!(
        world.journal().events_handled() - before < 3600,
        "too many events for a lone member: {}",
        world.journal().events_handled() - before
    );
    world.leave(0);
}

/// R6: a sole survivor accuses on all 51 rings at once, which exceeds the signing budget of one
/// input. The remaining accusations stay pending only until three are valid.
#[test]
fn r6_exceeding_signing_budget_does_not_cause_spinning() {
    let mut world = World::converged(spin_checked(3, 2, 51));
    for node in [1, 2] {
        world.crash(node);
    }
    world.converge_within(SECOND * 60);
    world.run_for(SECOND * 5);
    for node in [1, 2] {
        let explanation = world.member(0).view().explain(&world.id(node)).unwrap();
        let valid = explanation.suspicion.accusations.iter().filter(|charge| charge.valid).count();
        assert!(valid >= SUPPORTS, "{valid}");
    }
    for node in [1, 2] {
        world.start(node);
    }
    world.converge_within(SECOND * 120);
}

#[test]
fn members_do_not_spin_under_churn() {
    let mut world = World::converged(spin_checked(12, 3, 5));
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

/// R9: a remembered contact without an address cannot respond, so joining does not wait for it.
/// R1: a missing link counts as a failed ping, so that member is still declared down when it
/// crashes.
#[test]
fn r9_contact_without_address_does_not_block_joining() {
    let mut world = World::converged(spin_checked(4, 5, 3));
    world.command(1, Command::SetAddrs(Vec::new())).unwrap();
    world.run_for(SECOND * 70);
    for node in [1, 2] {
        world.crash(node);
    }
    world.restart(3);
    world.converge_within(SECOND * 60);
}

/// R1: a member without an address stays linked to its monitors by dialling them.
#[test]
fn r1_member_without_address_stays_live() {
    let mut world = World::converged(spin_checked(9, 6, 5));
    world.command(1, Command::SetAddrs(Vec::new())).unwrap();
    world.converge_within(SECOND * 10);
    let start = world.now();
    world.run_for(SECOND * 30);
    world.crash(2);
    world.converge_within(SECOND * 30);
    world.run_for(SECOND * 30);
    assert_eq!(world.removals(start), []);
}
