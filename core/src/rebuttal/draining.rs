//! The `draining` flag of the local member's note (R37).
//!
//! The flag is set while there is any reason for it, so ending one reason never cancels another.

use crate::Mono;
use alloc::collections::BTreeSet;

/// A reason for the local member to take no new work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DrainReason {
    Application,
    /// The member is returning after it has left, and has not joined yet.
    Joining,
    /// The paths to all monitored members lose most packets (R38).
    Lossy,
    /// The member is about to leave.
    Leaving,
}

#[derive(Debug, Default)]
pub(crate) struct Draining {
    reasons: BTreeSet<DrainReason>,
    /// The flag in the latest note.
    is_signed: bool,
    /// Time at which a note last changed the flag.
    changed: Option<Mono>,
}

impl Draining {
    pub(crate) fn set(&mut self, reason: DrainReason, applies: bool) {
        if applies {
            self.reasons.insert(reason);
        } else {
            self.reasons.remove(&reason);
        }
    }

    /// Returns `true` if the flag in the latest note is out of date.
    pub(crate) fn needs_note(&self) -> bool {
        self.is_signed == self.reasons.is_empty()
    }

    /// Returns the time at which a note last changed the flag, if one has.
    pub(crate) fn changed(&self) -> Option<Mono> {
        self.changed
    }

    /// Returns the flag for a note that is signed now.
    pub(super) fn sign(&mut self, now: Mono) -> bool {
        if self.needs_note() {
            self.is_signed = !self.is_signed;
            self.changed = Some(now);
        }
        self.is_signed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r37_ending_one_reason_does_not_cancel_another() {
        let mut draining = Draining::default();
        draining.set(DrainReason::Application, true);
        draining.set(DrainReason::Leaving, true);
        assert!(draining.sign(Mono(1)));

        draining.set(DrainReason::Application, false);
        assert!(!draining.needs_note());

        draining.set(DrainReason::Leaving, false);
        assert!(!draining.sign(Mono(2)));
        assert_eq!(draining.changed(), Some(Mono(2)));
    }
}
