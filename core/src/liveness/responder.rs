//! Batches the probes that the local member must answer (R10).

use super::{Path, packet::Challenge};
use crate::{
    Mono,
    limits::{ANSWER_BATCH_MAX, ANSWER_BATCH_WINDOW},
};
use alloc::vec::Vec;

/// The probes that await a signature. No probe is ever dropped, and no state is kept per sender, so
/// a flood cannot displace another observer's probe.
#[derive(Debug, Default)]
pub(crate) struct Responder {
    pending: Vec<(Path, Challenge)>,
    /// Earliest time for the next signature, unless the batch is full.
    next: Mono,
}

impl Responder {
    pub(crate) fn on_probe(&mut self, from: Path, challenge: Challenge) {
        self.pending.push((from, challenge));
    }

    /// Takes the batch if it is due.
    pub(crate) fn poll(&mut self, now: Mono) -> Option<(Vec<Path>, Vec<Challenge>)> {
        if self.next()? > now && self.pending.len() < ANSWER_BATCH_MAX {
            return None;
        }

        self.next = now + ANSWER_BATCH_WINDOW;
        Some(core::mem::take(&mut self.pending).into_iter().unzip())
    }

    pub(crate) fn next(&self) -> Option<Mono> {
        (!self.pending.is_empty()).then_some(self.next)
    }
}
