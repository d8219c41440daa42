//! The notifications to an application add up to the live view. Figures and reports rely on that. It checks
//! one observer per second, in turn.

use super::{Findings, Invariant};
use crate::world::snapshot::Snapshot;
use ifrit_core::view::State;

#[derive(Debug, Default)]
pub(super) struct TellsAll;

impl Invariant for TellsAll {
    fn name(&self) -> &'static str {
        "tells-all"
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        for observer in snapshot.turn(1) {
            let Some(view) = snapshot.correct_view(observer) else { continue };
            // There are no notifications about the observer itself.
            for subject in (0..snapshot.world.len()).filter(|subject| *subject != observer) {
                let held = view.state_of(&snapshot.world.id(subject));
                let told = snapshot.views.live(observer, subject);
                if held.is_some_and(State::is_live) != told {
                    let word = if told { "live" } else { "out" };
                    let detail =
                        format!("{observer} was told that {subject} is {word} and holds it {held:?}");
                    findings.violation(Some(subject), detail);
                }
            }
        }
    }
}
