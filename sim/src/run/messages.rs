//! Sends the messages of `send` entries, and checks what arrives (R34).

use super::{Completion, Operation};
use crate::world::{CallErrorKind, CallFailure, World, loads::MessageBatch};
use ifrit_core::{Mono, Refused, SendError};
use std::collections::{BTreeMap, VecDeque};

#[derive(Debug, Default)]
pub(super) struct MessageLog {
    /// State per sender and recipient.
    pairs: BTreeMap<(usize, usize), Pair>,
    /// The messages that their senders have rejected after leaving, until they are counted.
    rejected: Vec<Completion>,
    pub(super) totals: MessageTotals,
    pub(super) last_send: Mono,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct MessageTotals {
    pub(super) requested: u64,
    pub(super) delivered: u64,
    /// Messages whose sender was told that they failed, although their recipient was running.
    pub(super) failed: u64,
    /// Messages that failed because their recipient was not running.
    pub(super) undeliverable: u64,
    /// Messages that were duplicated, reordered or corrupted.
    pub(super) wrong: u64,
}

#[derive(Debug, Default)]
struct Pair {
    /// The messages that the sender has not accepted yet.
    backlog: VecDeque<Batch>,
    /// For each accepted message that has no outcome yet, the time at which it was queued.
    in_flight: VecDeque<Mono>,
    sent: u64,
    /// Lowest sequence number that may still arrive.
    expected: u64,
}

/// `count` messages of `len` bytes each.
#[derive(Debug)]
struct Batch {
    len: usize,
    count: u32,
    queued: Mono,
}

/// Returns a message that starts with its sequence number, and is filled with a pattern.
fn payload(sequence: u64, len: usize) -> Vec<u8> {
    let mut bytes = sequence.to_be_bytes().to_vec();
    bytes.resize(len, (sequence as usize + len) as u8);
    bytes
}

fn stopped((from, to): (usize, usize), began: Mono, ended: Mono) -> Completion {
    let result = Err(CallFailure::new(CallErrorKind::Stopped, "the sender is stopping"));
    Completion { operation: Operation::Message, from, to: Some(to), began, ended, result }
}

impl MessageLog {
    pub(super) fn send(
        &mut self,
        world: &mut World,
        pair: (usize, usize),
        bytes: usize,
        count: u32,
    ) {
        let (from, to) = pair;
        let total = bytes as u64 * u64::from(count);
        world.loads.messages.push(MessageBatch { from, to, queued: world.now(), bytes: total });

        self.last_send = world.now();
        self.totals.requested += u64::from(count);
        let batch = Batch { len: bytes, count, queued: world.now() };
        self.pairs.entry(pair).or_default().backlog.push_back(batch);
        self.resume(world, pair);
    }

    /// Sends the backlog until the sender applies back-pressure. A paused sender sends nothing.
    pub(super) fn resume(&mut self, world: &mut World, (from, to): (usize, usize)) {
        let Some(pair) = self.pairs.get_mut(&(from, to)) else { return };

        while let Some(Batch { len, count, queued }) = pair.backlog.pop_front() {
            for remaining in (1..=count).rev() {
                if world.running_member(from).is_none() {
                    pair.backlog.clear();
                    return;
                }
                if world.is_paused(from) {
                    pair.backlog.push_front(Batch { len, count: remaining, queued });
                    return;
                }

                match world.send_message(from, to, &payload(pair.sent, len)) {
                    Ok(()) => {
                        pair.sent += 1;
                        pair.in_flight.push_back(queued);
                    }
                    Err(Refused::Backpressure) => {
                        pair.backlog.push_front(Batch { len, count: remaining, queued });
                        return;
                    }
                    Err(_) => self.rejected.push(stopped((from, to), queued, world.now())),
                }
            }
        }
    }

    /// Retries all backlogs, which may be blocked by a limit that they share.
    pub(super) fn resume_all(&mut self, world: &mut World) {
        for pair in self.pairs.keys().copied().collect::<Vec<_>>() {
            self.resume(world, pair);
        }
    }

    /// Returns each sender and recipient whose last message has not arrived.
    pub(super) fn outstanding(&self) -> impl Iterator<Item = (usize, usize)> {
        let is_outstanding = |pair: &Pair| pair.expected < pair.sent || !pair.backlog.is_empty();
        self.pairs.iter().filter_map(move |(ends, pair)| is_outstanding(pair).then_some(*ends))
    }

    /// Forgets the messages of a member's previous process, which will never have an outcome.
    pub(super) fn on_start(&mut self, member: usize) {
        for (_, pair) in self.pairs.range_mut((member, 0)..=(member, usize::MAX)) {
            pair.in_flight.clear();
        }
    }

    /// Completes the oldest message in flight between two members, since outcomes arrive in order.
    pub(super) fn on_sent(
        &mut self,
        (from, to): (usize, usize),
        result: Result<(), SendError>,
        now: Mono,
    ) -> Option<Completion> {
        Some(Completion {
            operation: Operation::Message,
            from,
            to: Some(to),
            began: self.pairs.get_mut(&(from, to))?.in_flight.pop_front()?,
            ended: now,
            result: result.map_err(CallFailure::from),
        })
    }

    /// Returns the messages that have failed since the last call because their senders were
    /// stopping.
    pub(super) fn take_stopped(&mut self, world: &mut World) -> Vec<Completion> {
        let mut completions = core::mem::take(&mut self.rejected);
        for (from, to, at) in world.loads.stopped_messages.drain(..) {
            // The earlier messages may still get a response.
            let began = self.pairs.get_mut(&(from, to)).and_then(|pair| pair.in_flight.pop_back());
            completions.extend(began.map(|began| stopped((from, to), began, at)));
        }
        completions
    }

    pub(super) fn on_delivered(&mut self, pair: (usize, usize), bytes: &[u8]) {
        // Byzantine members may send messages of their own.
        let Some(pair) = self.pairs.get_mut(&pair) else { return };

        let is_next = |sequence: &u64| {
            (pair.expected..pair.sent).contains(sequence)
                && bytes == payload(*sequence, bytes.len())
        };
        let sequence = bytes.first_chunk().map(|bytes| u64::from_be_bytes(*bytes));

        match sequence.filter(is_next) {
            Some(sequence) => {
                pair.expected = sequence + 1;
                self.totals.delivered += 1;
            }
            None => self.totals.wrong += 1,
        }
    }
}
