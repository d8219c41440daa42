//! Rules that apply to every certificate and note in a correct view. They are checked whenever an
//! application receives a notification about a note. Because some notes trigger no notification,
//! 100 notes of one observer are also checked per second, round-robin.

use super::{Finding, Findings, Invariant};
use crate::world::{Observation, snapshot::WorldSnapshot};
use core::time::Duration;
use ifrit_core::{MemberId, Notification, view::View};

const NOTES_PER_SECOND: usize = 100;

/// A member's records as stored in a correct observer's view.
#[derive(Debug)]
pub(super) struct StoredRecords<'a> {
    pub(super) observer: usize,
    pub(super) view: View<'a>,
    pub(super) member: MemberId,
    /// Time since the application was notified about the records, or `None` if there was no
    /// notification.
    pub(super) notified_ago: Option<Duration>,
}

/// A rule that is checked for each member's stored records.
#[derive(Debug)]
pub(super) struct NoteRule {
    /// Returns the violation, if any.
    pub(super) check: fn(&WorldSnapshot<'_>, &StoredRecords<'_>) -> Option<Finding>,
}

impl NoteRule {
    fn apply(
        &self,
        snapshot: &WorldSnapshot<'_>,
        stored: &StoredRecords<'_>,
        findings: &mut Findings,
    ) {
        findings.violations.extend((self.check)(snapshot, stored));
    }
}

impl Invariant for NoteRule {
    fn on_notice(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        observation: &Observation,
        findings: &mut Findings,
    ) {
        let (Notification::Up { member, .. }
        | Notification::Rebutted { member, .. }
        | Notification::Updated { member, .. }
        | Notification::Died { member, .. }
        | Notification::Left { member }) = &observation.notice
        else {
            return;
        };
        let observer = observation.observer;
        let Some(view) = snapshot.correct_view(observer) else { return };

        let notified_ago = Some(snapshot.now().since(observation.at));
        let stored = StoredRecords { observer, view, member: *member, notified_ago };
        self.apply(snapshot, &stored, findings);
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        for observer in snapshot.round_robin(1) {
            let Some(view) = snapshot.correct_view(observer) else { continue };
            for subject in snapshot.round_robin(NOTES_PER_SECOND) {
                let member = snapshot.world.id(subject);
                let stored = StoredRecords { observer, view, member, notified_ago: None };
                self.apply(snapshot, &stored, findings);
            }
        }
    }
}
