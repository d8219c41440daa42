//! An application can reconstruct the live view from its notifications. The stats and reports rely
//! on this. Checks one observer per second, round-robin.
//!
//! The simulator's event loops are correct, so no pause, starvation or clock step may get them
//! blamed.

use super::{Findings, Invariant};
use crate::world::{Observation, snapshot::WorldSnapshot};
use ifrit_core::{Notification, Unreported, view::State};

#[derive(Debug, Default)]
pub(super) struct Notifications;

impl Invariant for Notifications {
    fn on_notice(&mut self, _: &WorldSnapshot<'_>, seen: &Observation, findings: &mut Findings) {
        if let Notification::Unreported(
            mistake @ (Unreported::Wake | Unreported::Clock | Unreported::LinkUp),
        ) = seen.notice
        {
            let detail = format!("member {} blames a correct event loop: {mistake}", seen.observer);
            findings.pair(seen.observer, seen.observer, detail);
        }
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        for observer in snapshot.round_robin(1) {
            let Some(view) = snapshot.correct_view(observer) else { continue };
            if snapshot.world.has_pending_step(observer) {
                continue;
            }

            // There are no notifications about the observer itself.
            for subject in (0..snapshot.world.len()).filter(|subject| *subject != observer) {
                let state = view.state_of(&snapshot.world.id(subject));
                let reported_live = snapshot.views.live(observer, subject);
                if state.is_some_and(State::is_live) != reported_live {
                    let (reported, actual) =
                        if reported_live { ("live", "is not") } else { ("gone", "is live") };
                    let detail = format!(
                        "member {observer} was notified that member {subject} is {reported}, but in its view it {actual}"
                    );
                    findings.pair(observer, subject, detail);
                }
            }
        }
    }
}
