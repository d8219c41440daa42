//! The loads of a scenario, and the outcomes of their calls.

use super::{World, process::Program};
use crate::scenario::Load;
use core::time::Duration;
use ifrit_core::{MemberId, Mono};
use std::sync::Arc;

/// A load, as one sender puts it on one recipient.
#[derive(Clone, Debug)]
pub(crate) struct Flow {
    pub(crate) load: Arc<Load>,
    pub(crate) from: usize,
    /// `None` for broadcasts, and if each call goes to the owner of its key.
    pub(crate) to: Option<usize>,
    pub(crate) began: Mono,
}

/// A call that has ended, other than by its caller's cancellation.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    /// Index into [`Loads::flows`].
    pub(crate) flow: usize,
    /// The recipient and its run, if the sender listed it when the call began.
    pub(crate) to: Option<(MemberId, u64)>,
    pub(crate) began: Mono,
    pub(crate) ended: Mono,
    pub(crate) result: Result<(), CallError>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CallError {
    Timeout,
    Other(String),
}

/// The outcome of a client's `leave`.
#[derive(Clone, Debug)]
pub(crate) struct Departure {
    pub(crate) member: usize,
    pub(crate) began: Mono,
    pub(crate) took: Duration,
    pub(crate) result: Result<(), String>,
}

/// Everything is in the order in which it happened.
#[derive(Debug, Default)]
pub(crate) struct Loads {
    pub(crate) flows: Vec<Flow>,
    pub(crate) calls: Vec<Call>,
    pub(crate) departures: Vec<Departure>,
}

impl World {
    /// Makes each of `members` put `load` on each member in `to`, or on the owners of keys.
    pub(crate) fn start_load(&mut self, load: &Load, members: &[usize], to: Option<&[usize]>) {
        let load = Arc::new(load.clone());
        let recipients = match to {
            Some(to) => to.iter().copied().map(Some).collect(),
            None => vec![None],
        };

        for from in members.iter().copied() {
            let Some(Program::Client(client)) = &self.processes[from].program else { continue };
            for to in recipients.iter().copied() {
                let flow = Flow { load: Arc::clone(&load), from, to, began: self.now() };
                client.start_flow(self.loads.flows.len(), &flow, to.map(|to| self.id(to)));
                self.loads.flows.push(flow);
            }
        }
        self.wake_clients();
    }
}
