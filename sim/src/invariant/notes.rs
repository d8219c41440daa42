//! Rules for each certificate and note in a correct view. They are checked when an application receives a
//! notification about a note. Some notes cause none, so 100 notes of one observer are also checked per
//! second, in turn.

use super::{Finding, Findings, Invariant};
use crate::world::{Observation, snapshot::Snapshot};
use core::time::Duration;
use ifrit_core::{action::Notification, id::MemberId, view::View};

/// How many notes of a view are checked in one second.
const PER_LOOK: usize = 100;

/// A member's records in the view of a correct one.
#[derive(Debug)]
pub(super) struct Held<'a> {
    pub(super) observer: usize,
    pub(super) view: View<'a>,
    pub(super) member: MemberId,
    /// How long ago the application received a notification about them; `None` if there was none.
    pub(super) told: Option<Duration>,
}

/// A rule for them.
#[derive(Debug)]
pub(super) struct EachNote {
    pub(super) name: &'static str,
    /// Returns what is wrong.
    pub(super) wrong: fn(&Snapshot<'_>, &Held<'_>) -> Option<Finding>,
}

impl EachNote {
    fn look_at(&self, snapshot: &Snapshot<'_>, held: &Held<'_>, findings: &mut Findings) {
        findings.violations.extend((self.wrong)(snapshot, held));
    }
}

impl Invariant for EachNote {
    fn name(&self) -> &'static str {
        self.name
    }

    fn on_notice(&mut self, snapshot: &Snapshot<'_>, what: &Observation, findings: &mut Findings) {
        let (Notification::Up { member, .. }
        | Notification::Rebutted { member, .. }
        | Notification::Updated { member, .. }
        | Notification::Died { member, .. }
        | Notification::Degraded { member }
        | Notification::Left { member }) = &what.notice
        else {
            return;
        };
        let Some(view) = snapshot.correct_view(what.observer) else { return };
        let told = Some(snapshot.now().since(what.at));
        self.look_at(snapshot, &Held { observer: what.observer, view, member: *member, told }, findings);
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        for observer in snapshot.turn(1) {
            let Some(view) = snapshot.correct_view(observer) else { continue };
            for subject in snapshot.turn(PER_LOOK) {
                let member = snapshot.world.id(subject);
                self.look_at(snapshot, &Held { observer, view, member, told: None }, findings);
            }
        }
    }
}
