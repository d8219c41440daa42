//! Logs what happens to members.
//!
//! At level info a quiet network logs nothing. It logs lasting changes (joined, left, down, expired) and accusations of this
//! member. Level warn means that somebody should look. A [`LogThrottle`] limits what peers can cause at will.

use crate::{
    limits::log_throttle::LogThrottle,
    types::event::{DownReason, Event},
};
use ifrit_core::MemberId;
use std::{collections::BTreeMap, num::NonZeroU64, time::Instant};
use tracing::{debug, field::display, info, warn};

/// One gate for each kind of event, or for each kind and member: see [`gate_of`].
#[derive(Default)]
pub(super) struct EventLog {
    gates: BTreeMap<(&'static str, Option<MemberId>), LogThrottle>,
    /// Lets the removal of unused gates pass.
    sweeps: LogThrottle,
}

impl EventLog {
    pub(super) fn write(&mut self, event: &Event, now: Instant) {
        // By time only: a member that expires may be back at once.
        if self.sweeps.pass(now).is_some() {
            self.gates.retain(|_, gate| !gate.is_idle(now));
        }
        let Some(suppressed) = self.pass(event, now) else { return };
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
            | Event::Left { .. }
            | Event::Down { .. }
            | Event::Expired { .. }
            | Event::AccusedMyself { .. } => info!(event = kind, suppressed, "{event}"),
            _ => warn!(event = kind, suppressed, "{event}"),
        }
    }

    /// `None` if the event must not be logged now; else how many were suppressed before it, if any.
    fn pass(&mut self, event: &Event, now: Instant) -> Option<Option<NonZeroU64>> {
        match gate_of(event) {
            Some(member) => self.gates.entry((event.kind(), member)).or_default().pass(now),
            None => Some(None),
        }
    }
}

/// Events that a peer can cause again and again go through a gate: one for all members, or one for each
/// member, so that a liar that comes and goes does not hide others.
fn gate_of(event: &Event) -> Option<Option<MemberId>> {
    match event {
        Event::Misbehaviour { .. }
        | Event::Equivocation { .. }
        | Event::ValuesEquivocation { .. }
        | Event::IdentityInUse { .. }
        | Event::Slow { .. }
        | Event::AccusedMyself { .. } => Some(None),
        Event::Degraded { member }
        | Event::Left { member }
        | Event::Expired { member }
        | Event::Down { member, reason: DownReason::Cause(_) } => Some(Some(member.id)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::member::Member;
    use ifrit_core::view::State;
    use std::time::Duration;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "an instant to count from")]
    fn a_liar_cannot_flood_the_log_or_hide_others() {
        let (mut log, now) = (EventLog::default(), Instant::now());
        let member = |n: u8| {
            let (id, tags) = (MemberId([n; 32]), BTreeMap::new());
            Member { id, state: State::Degraded, name: None, addrs: Vec::new(), tags, epoch: 1 }
        };
        let mut logged = |n: u8| log.pass(&Event::Degraded { member: member(n) }, now);
        assert_eq!([logged(1), logged(1), logged(1), logged(2)], [Some(None), None, None, Some(None)]);
        log.write(&Event::Expired { member: member(1) }, now);
        for again in [Event::Degraded { member: member(1) }, Event::Expired { member: member(1) }] {
            assert_eq!(log.pass(&again, now), None, "the limits outlive the member");
        }
        log.write(&Event::SeedsUnreachable, now + Duration::from_secs(3600));
        assert!(log.gates.is_empty(), "but not for ever");
    }
}
