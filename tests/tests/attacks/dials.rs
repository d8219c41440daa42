//! R5: how dial outcomes affect failure detection.

use super::victim::{DialOutcome, Victim};
use ifrit_core::{Notification, internals::DIAL_PINGS, params::Params};
use std::time::Duration;

/// Returns the time from the first dial to the accusation, or `None` if no accusation occurs within
/// a minute.
fn time_to_accusation(dials: DialOutcome) -> Option<Duration> {
    let mut victim = Victim::with_members(0);
    victim.dials = dials;
    victim.introduce(1);
    for _ in 0..6_000 {
        victim.advance(Duration::from_millis(10));
        if victim.notices.iter().any(|notice| matches!(notice, Notification::Accused { .. })) {
            return Some(victim.now.since(victim.dialed[0]));
        }
    }
    assert!(!victim.dialed.is_empty(), "victim should have dialled");
    None
}

#[test]
fn r5_failed_and_slow_dials_are_misses_but_queued_dials_are_not() {
    let params = Params::derive(&Victim::with_members(0).ca.root().params);
    let misses = params.misses(params.loss_ppm);
    let (step, ping) = (Duration::from_millis(20), params.ping_timeout);
    let failed = time_to_accusation(DialOutcome::Fail).expect("failed dials lead to an accusation");
    assert!(failed <= ping * misses + step, "{failed:?}");
    let slow = time_to_accusation(DialOutcome::NoResponse)
        .expect("unanswered dials lead to an accusation");
    assert!(slow >= ping * DIAL_PINGS && slow <= ping * (DIAL_PINGS + misses) + step, "{slow:?}");
    assert_eq!(time_to_accusation(DialOutcome::Queued), None);
}
