//! Filters for attackers that sign their own notes.

use crate::{
    wire::{Bundle, read_records},
    world::interceptor::{AdversaryCtx, Message},
};
use ifrit_core::MemberId;

impl AdversaryCtx<'_> {
    /// Removes the controlled member's notes, for strategies that issue their own.
    pub(super) fn send_without_own_note(&mut self, to: MemberId, message: Message<'_>) -> bool {
        let me = self.id;
        self.send_filtered(to, message, |bundle| bundle.id == me && bundle.note.is_some())
    }

    /// Returns `true` if `message` contains a note from the controlled member. The unmodified core
    /// must not see notes that the adversary signed in its name.
    pub(crate) fn has_own_note(&self, message: Message<'_>) -> bool {
        let Message::Frame(_, frame) = message else { return false };
        let is_own = |bundle: &Bundle| bundle.id == self.id && bundle.note.is_some();
        read_records(frame).is_some_and(|bundles| bundles.iter().any(is_own))
    }
}
