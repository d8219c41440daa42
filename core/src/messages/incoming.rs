//! Reassembles incoming messages, and buffers them until the application is ready for them.

use super::{UNANSWERED_MAX, cost};
use crate::{
    MemberId,
    api::{action::Misbehaviour, input::Inbox},
    limits::{MESSAGE_MAX, MESSAGE_WINDOW},
};
use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};

#[derive(Debug, Default)]
pub(crate) struct IncomingMessages {
    inbox: Inbox,
    senders: BTreeMap<MemberId, Buffered>,
    /// The messages that have been delivered with [`Inbox::Manual`], and await their responses.
    deferred: BTreeMap<MemberId, Deferred>,
    /// Sequence number of the next frame on each link that has carried one.
    expected: BTreeMap<MemberId, u32>,
}

/// The unanswered messages of one sender.
#[derive(Debug, Default)]
struct Buffered {
    partial: Vec<u8>,
    complete: VecDeque<Vec<u8>>,
    /// Total cost of `complete`.
    cost: usize,
}

#[derive(Debug, Default)]
struct Deferred {
    /// The cost of each message, oldest first.
    costs: VecDeque<usize>,
    total: usize,
    /// Number of the oldest messages whose link has ended. Their responses would confirm the wrong
    /// messages.
    orphans: usize,
}

impl IncomingMessages {
    pub(crate) fn inbox(&self) -> Inbox {
        self.inbox
    }

    /// Sets the state of the inbox. Returns the senders that have buffered messages.
    pub(crate) fn set_inbox(&mut self, inbox: Inbox) -> Vec<MemberId> {
        self.inbox = inbox;
        self.senders.keys().copied().collect()
    }

    /// Fails unless `sequence` is the number of the next frame on the link to `from`.
    pub(crate) fn on_frame(&mut self, from: MemberId, sequence: u32) -> Result<(), Misbehaviour> {
        let expected = self.expected.insert(from, sequence.wrapping_add(1)).unwrap_or(0);
        if sequence == expected { Ok(()) } else { Err(Misbehaviour::OutOfSequence) }
    }

    /// Appends bytes to the sender's current message. Fails if the sender exceeds the message size
    /// limit or its window.
    pub(crate) fn push(
        &mut self,
        from: MemberId,
        bytes: &[u8],
        is_last: bool,
    ) -> Result<(), Misbehaviour> {
        let buffered = self.senders.entry(from).or_default();
        let len = buffered.partial.len() + bytes.len();
        if len > MESSAGE_MAX || buffered.cost + cost(len) > UNANSWERED_MAX {
            return Err(Misbehaviour::TooLarge);
        }

        buffered.partial.extend_from_slice(bytes);
        if is_last {
            buffered.cost += cost(len);
            buffered.complete.push_back(core::mem::take(&mut buffered.partial));
        }
        Ok(())
    }

    /// Returns the sender's next complete message, unless it must wait. If the caller `defers` the
    /// response, [`IncomingMessages::end_deferred`] must follow.
    pub(crate) fn pop(&mut self, from: &MemberId, defers: bool) -> Option<Vec<u8>> {
        // Responses go out in order. The application holds at most one window, even across links.
        let must_wait = |deferred: &Deferred| !defers || deferred.total >= MESSAGE_WINDOW;
        if self.inbox == Inbox::Paused || self.deferred.get(from).is_some_and(must_wait) {
            return None;
        }

        let buffered = self.senders.get_mut(from)?;
        let message = buffered.complete.pop_front()?;
        buffered.cost -= cost(message.len());
        if buffered.complete.is_empty() && buffered.partial.is_empty() {
            self.senders.remove(from);
        }

        if defers {
            let deferred = self.deferred.entry(*from).or_default();
            deferred.costs.push_back(cost(message.len()));
            deferred.total += cost(message.len());
        }
        Some(message)
    }

    /// Removes the sender's oldest deferred message. Returns `true` if its link awaits the
    /// response.
    pub(crate) fn end_deferred(&mut self, from: &MemberId) -> bool {
        let Some(deferred) = self.deferred.get_mut(from) else { return false };
        deferred.total -= deferred.costs.pop_front().unwrap_or(0);

        let is_awaited = deferred.orphans == 0;
        deferred.orphans = deferred.orphans.saturating_sub(1);
        if deferred.costs.is_empty() {
            self.deferred.remove(from);
        }
        is_awaited
    }

    pub(crate) fn has_buffered(&self, peer: &MemberId) -> bool {
        self.senders.contains_key(peer) || self.deferred.contains_key(peer)
    }

    pub(crate) fn on_link_down(&mut self, peer: &MemberId) {
        self.senders.remove(peer);
        self.expected.remove(peer);
        if let Some(deferred) = self.deferred.get_mut(peer) {
            deferred.orphans = deferred.costs.len();
        }
    }

    /// See [`Messages::assert_invariants`](super::Messages::assert_invariants).
    pub(super) fn assert_invariants(&self) {
        for (from, buffered) in &self.senders {
            debug_assert_eq!(
                buffered.cost,
                buffered.complete.iter().map(|message| cost(message.len())).sum::<usize>(),
                "a sender's cost must be the total of its complete messages"
            );
            debug_assert!(buffered.cost <= UNANSWERED_MAX, "a sender must not exceed its window");
            debug_assert!(
                buffered.partial.len() <= MESSAGE_MAX,
                "a partial message must not exceed the size limit"
            );
            debug_assert!(
                self.inbox == Inbox::Paused
                    || self.deferred.contains_key(from)
                    || buffered.complete.is_empty(),
                "complete messages must be delivered or refused unless the application is behind"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: MemberId = MemberId([1; 32]);

    #[test]
    fn r34_oversized_message_is_misbehaviour() {
        let mut incoming = IncomingMessages::default();
        assert_eq!(incoming.push(PEER, &[0; MESSAGE_MAX], false), Ok(()));
        assert_eq!(incoming.push(PEER, &[0], true), Err(Misbehaviour::TooLarge));
    }

    #[test]
    fn r34_paused_inbox_buffers_one_window_per_sender() {
        let mut incoming = IncomingMessages::default();
        incoming.set_inbox(Inbox::Paused);

        let buffered = (0..).take_while(|_| incoming.push(PEER, &[], true).is_ok()).count();
        assert_eq!(buffered, UNANSWERED_MAX / cost(0));
        assert_eq!(incoming.pop(&PEER, false), None);

        assert_eq!(incoming.set_inbox(Inbox::Open), [PEER]);
        assert_eq!(core::iter::from_fn(|| incoming.pop(&PEER, false)).count(), buffered);
        assert!(incoming.senders.is_empty());
    }

    #[test]
    fn r34_new_link_gets_no_old_responses_and_no_second_window() {
        let mut incoming = IncomingMessages::default();
        for _ in 0..2 {
            incoming.push(PEER, &[0; MESSAGE_MAX], true).unwrap();
            assert!(incoming.pop(&PEER, true).is_some());
        }

        incoming.on_link_down(&PEER);
        incoming.push(PEER, b"new", true).unwrap();
        assert_eq!(incoming.pop(&PEER, true), None);

        assert!(!incoming.end_deferred(&PEER));
        assert!(incoming.pop(&PEER, true).is_some());
        assert_eq!([(); 2].map(|()| incoming.end_deferred(&PEER)), [false, true]);
    }
}
