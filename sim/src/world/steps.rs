//! The decoded inputs and actions of the members' cores, for timelines.

use ifrit_core::{
    Action, Input, MemberId, Mono,
    recorder::{Decoded, Decoder},
    view::View,
};
use std::{
    ops::RangeInclusive,
    sync::{
        Mutex, MutexGuard, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

/// An input of a member's core, and the actions that followed it. The texts have short ids for
/// names.
#[derive(Debug)]
pub struct CoreStep {
    /// World time of the step.
    pub at: Mono,
    /// The member that took the step.
    pub member: usize,
    /// The input, or `None` for actions at the start, or further actions of an earlier input.
    pub input: Option<Decoded>,
    /// The actions.
    pub actions: Vec<Decoded>,
}

/// Collects the steps of a period, if one has been requested. It never affects a run.
///
/// A node owns its [`Tap`], so the log is shared.
#[derive(Debug, Default)]
pub(crate) struct StepLog {
    period: OnceLock<RangeInclusive<Mono>>,
    now: AtomicU64,
    steps: Mutex<Vec<CoreStep>>,
}

impl StepLog {
    /// Starts collecting. Only the first call has an effect.
    pub(crate) fn collect(&self, period: RangeInclusive<Mono>) {
        self.period.get_or_init(|| period);
    }

    pub(crate) fn take(&self) -> Vec<CoreStep> {
        if self.period.get().is_some() { core::mem::take(&mut self.steps()) } else { Vec::new() }
    }

    pub(super) fn set_now(&self, now: Mono) {
        self.now.store(now.as_nanos(), Relaxed);
    }

    /// Returns the current time, if it is in the requested period.
    pub(super) fn collecting_at(&self) -> Option<Mono> {
        let now = Mono::from_nanos(self.now.load(Relaxed));
        self.period.get()?.contains(&now).then_some(now)
    }

    pub(super) fn on_input(&self, member: usize, view: View<'_>, input: &Input<'_>) {
        let Some(at) = self.collecting_at() else { return };
        let input = Some(Decoder::new(view, &short_id).input(input));
        self.steps().push(CoreStep { at, member, input, actions: Vec::new() });
    }

    pub(super) fn on_action(&self, member: usize, view: View<'_>, action: &Action) {
        let Some(at) = self.collecting_at() else { return };
        if matches!(action, Action::Wait { .. }) {
            return;
        }

        let action = Decoder::new(view, &short_id).action(action);
        let mut steps = self.steps();
        match steps.last_mut().filter(|step| (step.at, step.member) == (at, member)) {
            Some(step) => step.actions.push(action),
            None => steps.push(CoreStep { at, member, input: None, actions: vec![action] }),
        }
    }

    fn steps(&self) -> MutexGuard<'_, Vec<CoreStep>> {
        self.steps.lock().expect("mutex is not poisoned")
    }
}

fn short_id(id: &MemberId) -> String {
    id.short().to_string()
}
