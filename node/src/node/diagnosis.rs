//! Reports the start and the end of each [`Problem`], and explains the state of members.

use super::{Node, PendingOutput};
use crate::{Event, Member, Problem, ProblemKind, Problems, Summary, app::NodeEvent};
use ifrit_core::{MemberId, Now, Wall, view::State};

impl Node {
    /// Returns the faults that this member has diagnosed, and that have not ended.
    pub fn problems(&self) -> &Problems {
        &self.problems
    }

    /// Returns the number of events of each [kind](Event::kind) that did not come from the core.
    /// Kinds that have not occurred are omitted.
    #[doc(hidden)]
    pub fn diagnosis_counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.diagnoses.iter().map(|(kind, count)| (*kind, *count))
    }

    /// Explains a member's state in words, from the view and the [history](Node::history).
    pub fn summary(&self, id: MemberId) -> Summary {
        let view = self.view();
        let history = self.history.iter().map(|transition| (transition.at, &transition.notice));
        let name = |id: &MemberId| Member::in_view(*id, &view, State::Expired).display_name();
        Summary::new(&view, id, history, self.now.mono, &name)
    }

    /// Returns the time at which the CA last responded, or `None` if it has not responded since
    /// this member started.
    pub fn ca_heard(&self) -> Option<Wall> {
        self.ca_heard
    }

    /// Reports a problem that only the event loop can see, such as [`Problem::SaveFailed`]. Unless
    /// the problem is already open, it is emitted as [`Event::Problem`].
    pub fn report(&mut self, problem: Problem) {
        let is_new = self.problems.record(&problem, self.now.mono);
        if is_new {
            self.emit(problem.into());
        }
    }

    /// Ends a problem that was [reported](Node::report), if it is open.
    pub fn resolve(&mut self, problem: ProblemKind) {
        if let Some(event) = self.problems.resolve(problem) {
            self.emit(event);
        }
    }

    pub(super) fn emit(&mut self, event: Event) {
        *self.diagnoses.entry(event.kind()).or_default() += 1;
        self.pending.push_back(PendingOutput::Notify(NodeEvent::Event(Box::new(event))));
    }

    /// Reports what the view and the transport have shown since the last review.
    pub(super) fn review_problems(&mut self, now: Now) {
        if self.problems.is_open(ProblemKind::SeedsUnreachable) {
            self.report(Problem::SeedsUnreachable { seeds: self.seeds.describe() });
        }

        self.app.forget_peers(now.mono);
        for event in self.problems.review(&self.protocol.view(), now.mono) {
            self.emit(event);
        }

        if let Some(rejection) = self.transport.take_rejection() {
            self.emit(rejection.into());
        }
    }
}
