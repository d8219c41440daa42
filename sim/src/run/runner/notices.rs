//! Records what the members report, and the calls that they complete.

use super::{RunState, Runner};
use crate::{
    run::{
        Completion, Operation,
        checks::Occasion,
        witness::{Counts, MessageFault},
    },
    world::Observation,
};
use ifrit_core::Notification;

impl Runner<'_> {
    /// Processes the notifications that applications have received.
    pub(super) fn take_notices(&mut self) {
        self.follow_processes();
        self.follow_program();
        self.take_crashed_adversaries();
        self.record_saturation();
        self.report_steps();

        for observed in self.state.world.take_observations() {
            self.record(&observed);
            self.check(Occasion::Notice(&observed));
            self.options.tell(|listener| listener.on_notice(&self.state.snapshot(), &observed));
            self.report_witnesses();

            if let Notification::Up { member, .. } = &observed.notice
                && self.scenario.greet_on_up
                && self.is_active(observed.observer)
            {
                let world = &mut self.state.world;
                world.greet_on_up(observed.observer, world.index(member));
            }
        }

        self.take_calls();
    }

    /// Counts the calls and messages that have ended without a notification.
    fn take_calls(&mut self) {
        for completion in self.messages.take_stopped(&mut self.state.world) {
            self.count(&completion);
        }

        for index in self.call_counter.completed() as usize..self.state.world.loads.calls.len() {
            let world = &self.state.world;
            self.count(&Completion::of_call(&world.loads.calls[index], world));
        }
    }

    fn count(&mut self, completion: &Completion) {
        let counter = match completion.operation {
            Operation::Call => &mut self.call_counter,
            Operation::Message => &mut self.message_counter,
        };
        counter.add(completion);

        self.witnesses.on_completion(completion, counter);
        self.options.tell(|listener| listener.on_completion(completion));
        self.report_witnesses();
    }

    pub(super) fn report_steps(&mut self) {
        for step in self.state.world.steps.take() {
            self.options.tell(|listener| listener.on_step(&self.state.snapshot(), &step));
        }
    }

    /// Shows new witnesses to the listeners, while the views can still explain them.
    pub(super) fn report_witnesses(&mut self) {
        for witness in self.witnesses.take_unreported() {
            self.options.tell(|listener| listener.on_witness(&self.state.snapshot(), &witness));
        }
    }

    fn record(&mut self, observed: &Observation) {
        let observer = observed.observer;
        match &observed.notice {
            Notification::Message { from, bytes } => {
                let from = self.state.world.index(from);
                self.messages.on_delivered((from, observer), bytes);
                if self.messages.totals.wrong > 0 {
                    let fault = "is duplicated, reordered or corrupted";
                    self.witnesses.on_message_fault(
                        observed.at,
                        (from, observer),
                        MessageFault::Wrong,
                        fault,
                    );
                }
            }
            Notification::Sent { to, result, .. } => {
                let to = self.state.world.index(to);
                if let Err(error) = result {
                    let kind = self.message_fault(to);
                    let totals = &mut self.messages.totals;
                    totals.failed += u64::from(kind == MessageFault::Lost);
                    totals.undeliverable += u64::from(kind == MessageFault::Undeliverable);

                    let fault = format!("fails: {error}");
                    self.witnesses.on_message_fault(observed.at, (observer, to), kind, &fault);
                }
                if let Some(completion) =
                    self.messages.on_sent((observer, to), *result, observed.at)
                {
                    self.count(&completion);
                }
                self.messages.resume(&mut self.state.world, (observer, to));
            }
            Notification::Joined { .. } => {
                self.state.truth.facts[observer].joined.get_or_insert(observed.at);
                self.stats.on_join(observer, observed.at);

                // A member that has expired by its own clock sees itself as live again.
                if self.state.views.set(observer, observer, true, observed.at) {
                    self.expected.changed(observer, observer, true, observed.at);
                }
            }
            _ => self.record_liveness(observed),
        }
    }

    /// Classifies a message that has not reached `recipient`.
    pub(super) fn message_fault(&self, recipient: usize) -> MessageFault {
        let fact = &self.state.truth.facts[recipient];
        if fact.is_running() && fact.left.is_none() {
            MessageFault::Lost
        } else {
            MessageFault::Undeliverable
        }
    }

    /// Updates the views and statistics if a notification says whether a member is live.
    fn record_liveness(&mut self, observed: &Observation) {
        let Some((subject, live)) = observed.notice.liveness() else { return };
        let observer = observed.observer;
        let now = observed.at;
        let RunState { world, truth, views, .. } = &mut self.state;
        let id = subject;
        let subject = world.index(&id);
        // An ephemeral member may have returned under a new id.
        if world.id(subject) != id {
            return;
        }

        let changed = views.set(observer, subject, live, now);
        if changed {
            let was_wrong = self.expected.converged_at().is_none();
            self.expected.changed(observer, subject, live, now);
            if was_wrong && self.expected.converged_at().is_some() {
                self.witnesses.on_convergence(now, Some((observer, subject)));
            }
        }

        if let Notification::Down { epoch, .. } = observed.notice {
            truth.facts[subject].overloaded_at =
                world.overloaded_at(subject).max(world.overflowed_at(observer));
            self.stats.down(observer, subject, epoch, truth, now);
        }
        if changed {
            self.stats.changed(observer, subject, live, truth, now);
        }

        let snapshot = self.state.snapshot();
        if changed
            && !live
            && let Some(delay) = self.stats.record_detection(observer, subject, snapshot.truth, now)
        {
            self.witnesses.on_delay(&snapshot, delay);
        }

        let transitions = self.stats.transitions();
        let counts = Counts {
            false_removals: self.stats.false_removals(),
            removals: self.stats.removals(),
            transitions_healthy: transitions.healthy,
            disturbed_transitions: transitions.disturbed_max,
        };
        self.witnesses.on_transition(&snapshot, (observer, subject), counts);
    }
}
