//! R1: the outcome of a dial does not affect whether a monitor accuses a member.

use ifrit_core::{Notification, params::Params};
use ifrit_tests::victim::{DialOutcome, Victim};
use std::time::Duration;

/// Returns the time from a silent member's introduction to its accusation, or `None` if no
/// accusation occurs within a minute.
fn time_to_accusation(dials: DialOutcome) -> Option<Duration> {
    let mut victim = Victim::with_members(0);
    victim.dials = dials;
    victim.introduce(1);
    let introduced = victim.now;
    for _ in 0..6_000 {
        victim.advance(Duration::from_millis(10));
        if victim.notices.iter().any(|notice| matches!(notice, Notification::Accused { .. })) {
            assert!(!victim.dialed.is_empty(), "victim should have dialled");
            return Some(victim.now.since(introduced));
        }
    }
    None
}

#[test]
fn r1_outcome_of_a_dial_does_not_affect_the_accusation() {
    let params = Params::derive(&Victim::with_members(0).ca.root().params);
    let failed = time_to_accusation(DialOutcome::Fail).expect("the probes are unanswered");

    assert_eq!(time_to_accusation(DialOutcome::NoResponse), Some(failed));
    assert!(failed >= params.patience && failed <= params.accusation_time(), "{failed:?}");
}
