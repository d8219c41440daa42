//! Detects an event loop that never reports the outcome of a kind of action. Such a member appears
//! to work, but fails later: without [`Input::Persisted`], for example, it runs out of epochs.

use crate::{
    Mono,
    api::{action::Unreported, input::Input},
    limits::REPORT_TIMEOUT,
};

/// For each kind of action, whether its outcome has ever been reported.
#[derive(Debug, Default)]
pub(crate) struct Outcomes([Outcome; Unreported::ALL.len()]);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Outcome {
    #[default]
    NotRequested,
    /// The first action of this kind was taken, and its outcome is due at this time.
    Due(Mono),
    /// An outcome was reported, or the application was warned.
    Settled,
}

impl Outcomes {
    /// Records that the event loop has taken an action of the given kind.
    pub(crate) fn on_action(&mut self, kind: Unreported, now: Mono) {
        if self.0[kind as usize] == Outcome::NotRequested {
            self.0[kind as usize] = Outcome::Due(now + REPORT_TIMEOUT);
        }
    }

    /// Settles the kind of action whose outcome `input` reports, if any.
    pub(crate) fn on_input(&mut self, input: &Input<'_>) {
        let kind = match input {
            Input::SeedUp { .. } | Input::SeedDown { .. } => Unreported::DialSeed,
            Input::Persisted { .. } => Unreported::Persist,
            Input::Datagram { .. }
            | Input::Packet { .. }
            | Input::Frame { .. }
            | Input::Written { .. }
            | Input::LinkUp { .. }
            | Input::LinkDown { .. }
            | Input::DialFailed { .. }
            | Input::PeerAlive { .. }
            | Input::NeedLink { .. }
            | Input::Wake
            | Input::RunQueueDelay(_)
            | Input::Command(_)
            | Input::Send { .. }
            | Input::Respond { .. }
            | Input::SetInbox(_) => return,
        };
        self.0[kind as usize] = Outcome::Settled;
    }

    /// Records that a probe sent as a packet was answered. Only such an answer shows that the event
    /// loop sends packets, because other packets arrive even if it sends none.
    pub(crate) fn on_packet_answered(&mut self) {
        self.0[Unreported::Packet as usize] = Outcome::Settled;
    }

    /// Records a mistake that is already certain. Returns `true` unless it has been reported
    /// before.
    pub(crate) fn on_mistake(&mut self, kind: Unreported) -> bool {
        core::mem::replace(&mut self.0[kind as usize], Outcome::Settled) != Outcome::Settled
    }

    /// Returns the next kind of action whose outcome is overdue. Returns each kind at most once.
    pub(crate) fn take_overdue(&mut self, now: Mono) -> Option<Unreported> {
        let is_overdue =
            |kind: &Unreported| matches!(self.0[*kind as usize], Outcome::Due(at) if at <= now);
        let kind = Unreported::ALL.into_iter().find(is_overdue)?;
        self.0[kind as usize] = Outcome::Settled;
        Some(kind)
    }

    pub(crate) fn next(&self) -> Option<Mono> {
        let due = |outcome: &Outcome| if let Outcome::Due(at) = outcome { Some(*at) } else { None };
        self.0.iter().filter_map(due).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_unreported_kind_is_flagged_and_only_once() {
        let mut outcomes = Outcomes::default();
        for kind in [Unreported::Persist, Unreported::DialSeed] {
            outcomes.on_action(kind, Mono(0));
        }
        outcomes.on_input(&Input::Persisted { seq: 0 });
        let due = outcomes.next().expect("the dial is unreported");
        assert_eq!(outcomes.take_overdue(Mono(due.0 - 1)), None);
        assert_eq!(outcomes.take_overdue(due), Some(Unreported::DialSeed));
        outcomes.on_action(Unreported::DialSeed, due);
        assert_eq!(outcomes.next(), None);
    }
}
