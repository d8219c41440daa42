//! Members whose inputs are recorded, as with `ifrit agent --record`.

use crate::world::{ProcessInit, StateMachine};
use ifrit_core::{Action, Input, Now, Protocol, Refused, recorder::Recorder};
use std::{any::Any, cell::RefCell};

thread_local! {
    /// Traces of terminated processes, each with the member's index.
    static TRACES: RefCell<Vec<(usize, Vec<u8>)>> = const { RefCell::new(Vec::new()) };
}

/// A member with an attached recorder.
#[derive(Debug)]
struct Recorded<const WAITING_MAX: usize> {
    index: usize,
    member: Protocol,
    recorder: Recorder,
}

/// Starts a member with a recorder that buffers up to `WAITING_MAX` bytes.
pub fn recorded<const WAITING_MAX: usize>(init: ProcessInit) -> Option<Box<dyn StateMachine>> {
    assert!(init.has_audits, "a recording cannot turn audits off");
    let ProcessInit { index, config, identity, stored, seed, now, .. } = init;
    let started = Recorder::start(config, identity, stored, seed, now, WAITING_MAX);
    let (member, recorder) = started.expect("simulated configuration is valid");
    Some(Box::new(Recorded::<WAITING_MAX> { index, member, recorder }))
}

impl<const WAITING_MAX: usize> StateMachine for Recorded<WAITING_MAX> {
    fn handle(&mut self, now: Now, input: Input<'_>) -> Result<(), Refused> {
        self.recorder.handle(&mut self.member, now, input)
    }

    fn poll_action(&mut self) -> Action {
        self.recorder.poll_action(&mut self.member)
    }

    fn as_any(&self) -> &dyn Any {
        &self.member
    }
}

impl<const WAITING_MAX: usize> Drop for Recorded<WAITING_MAX> {
    fn drop(&mut self) {
        self.recorder.finish();
        TRACES.with_borrow_mut(|traces| traces.push((self.index, self.recorder.take())));
    }
}

/// Returns the traces of the processes that have terminated since the last call.
pub fn take_traces() -> Vec<(usize, Vec<u8>)> {
    TRACES.with_borrow_mut(std::mem::take)
}
