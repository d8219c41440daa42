//! Logging of membership events.
//!
//! The info level covers lasting changes (joined, left, down, expired) and accusations against the
//! local member, so a stable network logs nothing. Warnings need an operator's attention. A
//! [`LogThrottle`] rate-limits the lines that peers can trigger at will.

use ifrit_core::MemberId;
use ifrit_node::{DownReason, Event, internals::LogThrottle};
use std::{collections::BTreeMap, num::NonZeroU64, time::Instant};
use tracing::{debug, field::display, info, warn};

/// Event logger with one throttle per event kind, or per kind and member; see [`throttle_key`].
#[derive(Default)]
pub(super) struct EventLog {
    throttles: BTreeMap<(&'static str, Option<MemberId>), LogThrottle>,
    /// Limits how often idle throttles are removed.
    sweeps: LogThrottle,
}

impl EventLog {
    pub(super) fn write(&mut self, event: &Event, now: Instant) {
        // Remove throttles only when idle, not when their member expires: an expired member may
        // return immediately.
        if self.sweeps.check(now).is_some() {
            self.throttles.retain(|_, throttle| !throttle.is_idle(now));
        }
        let Some(suppressed) = self.check_throttle(event, now) else { return };
        let kind = display(event.kind());
        match event {
            Event::Up { .. }
            | Event::Updated { .. }
            | Event::ValuesChanged { .. }
            | Event::Accused { .. }
            | Event::Rebutted { .. }
            | Event::Cleared { .. } => {
                debug!(event = kind, suppressed, "{event}");
            }
            Event::Joined { .. }
            | Event::TimingChanged { .. }
            | Event::Restarted { .. }
            | Event::Left { .. }
            | Event::Down { .. }
            | Event::Expired { .. }
            | Event::AccusedMyself { .. } => info!(event = kind, suppressed, "{event}"),
            _ => warn!(event = kind, suppressed, "{event}"),
        }
    }

    /// Returns `None` if the event is throttled. Otherwise returns the number of events suppressed
    /// before it, if any.
    fn check_throttle(&mut self, event: &Event, now: Instant) -> Option<Option<NonZeroU64>> {
        match throttle_key(event) {
            Some(member) => self.throttles.entry((event.kind(), member)).or_default().check(now),
            None => Some(None),
        }
    }
}

/// Returns the throttle key for events that a peer can trigger repeatedly. A throttle is either
/// shared by all members or kept per member, so that a flapping Byzantine member cannot mask events
/// about other members.
fn throttle_key(event: &Event) -> Option<Option<MemberId>> {
    match event {
        Event::Misbehaviour { .. }
        | Event::Equivocation { .. }
        | Event::ValuesEquivocation { .. }
        | Event::IdentityInUse { .. }
        | Event::Slow { .. }
        | Event::Stalled { .. }
        | Event::AccusedMyself { .. } => Some(None),
        Event::Left { member }
        | Event::Flapping { member }
        | Event::Unreachable { member }
        | Event::Restarted { member }
        | Event::Expired { member }
        | Event::Down { member, reason: DownReason::Cause(_) } => Some(Some(member.id)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ifrit_core::view::State;
    use ifrit_node::Member;
    use std::time::Duration;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the test needs an arbitrary start time")]
    fn attacker_cannot_flood_log_or_mask_other_members() {
        let (mut log, now) = (EventLog::default(), Instant::now());
        let member = |n: u8| {
            let (id, tags) = (MemberId([n; 32]), BTreeMap::new());
            Member {
                declared_name: None,
                roles: Default::default(),
                id,
                state: State::Left,
                name: None,
                addrs: Vec::new(),
                tags,
                epoch: 1,
                run: 1,
            }
        };
        let mut logged = |n: u8| log.check_throttle(&Event::Left { member: member(n) }, now);
        assert_eq!(
            [logged(1), logged(1), logged(1), logged(2)],
            [Some(None), None, None, Some(None)]
        );
        log.write(&Event::Expired { member: member(1) }, now);
        for repeated in [Event::Left { member: member(1) }, Event::Expired { member: member(1) }] {
            assert_eq!(
                log.check_throttle(&repeated, now),
                None,
                "throttles should outlive the member"
            );
        }
        log.write(&Event::SeedsUnreachable, now + Duration::from_secs(3600));
        assert!(log.throttles.is_empty(), "idle throttles should be removed");
    }
}
