//! Tracks the outputs whose result the event loop has yet to report.

use crate::limits::RESULT_TIMEOUT;
use ifrit_core::Mono;
use std::collections::{BTreeMap, BTreeSet};

/// Something that the event loop must report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Awaitable {
    Resolve(u16),
    /// The core tracks these writes itself.
    Persist,
    Ca,
    /// The response to a cancelled request, whose permit has the deadline.
    Response,
    /// The progress of the monotonic clock, which has no deadline.
    Clock,
}

#[derive(Debug, Default)]
pub(super) struct Awaited {
    deadlines: BTreeMap<Awaitable, Mono>,
    warned: BTreeSet<&'static str>,
}

impl Awaited {
    pub(super) fn insert(&mut self, output: Awaitable, now: Mono) {
        self.deadlines.entry(output).or_insert(now + RESULT_TIMEOUT);
    }

    pub(super) fn contains(&self, output: Awaitable) -> bool {
        self.deadlines.contains_key(&output)
    }

    pub(super) fn remove(&mut self, output: Awaitable) {
        self.deadlines.remove(&output);
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.deadlines.values().copied().min()
    }

    /// Removes and returns an output whose result is overdue.
    pub(super) fn take_overdue(&mut self, now: Mono) -> Option<Awaitable> {
        let (&output, _) = self.deadlines.iter().find(|(_, at)| **at <= now)?;
        self.remove(output);
        Some(output)
    }

    /// Returns the warning for an overdue output, unless it has been returned before.
    pub(super) fn warning(&mut self, output: Awaitable) -> Option<&'static str> {
        let text = match output {
            Awaitable::Resolve(_) => {
                "NodeOutput::Resolve has no NodeInput::Resolved yet, so that seed is not dialled"
            }
            Awaitable::Persist => {
                "NodeOutput::Persist has no NodeInput::Persisted yet, so the view is not saved again"
            }
            Awaitable::Clock => {
                "the monotonic clock stands still, so crashes are not detected: read it with Now::from_std and a fixed origin"
            }
            Awaitable::Response => {
                "NodeEvent::Cancelled has had no Requests::respond, so its permit was blocked until it expired"
            }
            Awaitable::Ca => {
                "NodeOutput::Ca has no NodeInput::Ca yet, so the certificate is not renewed and revocations are not fetched"
            }
        };

        let is_new = self.warned.insert(text);
        is_new.then_some(text)
    }
}
