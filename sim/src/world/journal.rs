//! What the members of a world have done.

use super::{SentMessage, mix};
use ifrit_core::Mono;
use std::{
    collections::{BTreeMap, HashMap},
    net::SocketAddr,
};

/// Counts and records the members' actions. It never affects a run.
#[derive(Debug, Default)]
pub struct Journal {
    dials: BTreeMap<(usize, usize), u64>,
    packet_bytes: HashMap<SocketAddr, u64>,
    /// `None` unless messages are being recorded.
    messages: Option<Vec<SentMessage>>,
    digest: u64,
    events_handled: u64,
}

impl Journal {
    /// Returns the number of dials per (dialer, peer) pair, excluding seed dials.
    pub(crate) fn all_dials(&self) -> &BTreeMap<(usize, usize), u64> {
        &self.dials
    }

    /// Returns the number of times `dialer` has dialled `peer`, excluding seed dials.
    pub fn dials(&self, dialer: usize, peer: usize) -> u64 {
        self.dials.get(&(dialer, peer)).copied().unwrap_or(0)
    }

    /// Returns the messages sent at or after `since`. Empty unless
    /// [`record_messages`](super::World::record_messages) has been called.
    pub fn messages_since(&self, since: Mono) -> &[SentMessage] {
        let messages = self.messages.as_deref().unwrap_or_default();
        &messages[messages.partition_point(|message| message.at < since)..]
    }

    /// Returns the number of events that members have handled.
    pub fn events_handled(&self) -> u64 {
        self.events_handled
    }

    /// Returns the number of bytes of probes and answers sent to `addr`, which need not belong to a
    /// member.
    pub fn packet_bytes_to(&self, addr: SocketAddr) -> u64 {
        self.packet_bytes.get(&addr).copied().unwrap_or(0)
    }

    pub(super) fn digest(&self) -> u64 {
        self.digest
    }

    pub(super) fn record_messages(&mut self) {
        self.messages.get_or_insert_default();
    }

    pub(super) fn on_message(&mut self, message: impl FnOnce() -> SentMessage) {
        if let Some(messages) = &mut self.messages {
            messages.push(message());
        }
    }

    pub(super) fn on_dial(&mut self, dialer: usize, peer: usize) {
        *self.dials.entry((dialer, peer)).or_default() += 1;
    }

    pub(super) fn on_packet(&mut self, to: SocketAddr, len: usize) {
        *self.packet_bytes.entry(to).or_default() += len as u64;
    }

    pub(super) fn on_event(&mut self) {
        self.events_handled += 1;
    }

    pub(super) fn on_action(&mut self, words: &[u64], bytes: &[u8]) {
        let mut state = words.iter().fold(self.digest, |state, word| mix(state ^ word));

        let (chunks, rest) = bytes.as_chunks();
        for chunk in chunks {
            state = mix(state ^ u64::from_le_bytes(*chunk));
        }

        // The length distinguishes trailing zeros from padding.
        let mut last = [0; 8];
        last[..rest.len()].copy_from_slice(rest);
        self.digest = mix(state ^ u64::from_le_bytes(last) ^ ((bytes.len() as u64) << 56));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_depends_on_order_and_length() {
        let digest = |actions: &[&[u8]]| {
            let mut journal = Journal::default();
            actions.iter().for_each(|bytes| journal.on_action(&[], bytes));
            journal.digest()
        };
        assert_ne!(digest(&[b"a", b"b"]), digest(&[b"b", b"a"]));
        assert_ne!(digest(&[b"a"]), digest(&[b"a\0"]));
    }
}
