//! Wills: notes signed in advance that report how this process exited (R21).

use crate::app::AppSigner;
use ifrit_core::{
    crypto::Signed,
    records::{Cause, Note},
};
use std::net::SocketAddr;

/// The wills that supersede a member's current note.
///
/// A will is a final note, signed in advance, that reports that the member's process has exited,
/// and why. `Store::save` in `ifrit-driver` signs and saves the wills.
#[derive(Clone, Debug)]
pub struct Wills {
    signer: AppSigner,
    note: Note,
    to: Vec<SocketAddr>,
    has_shut_down: bool,
}

impl Wills {
    pub(super) fn new(signer: AppSigner, note: Note, to: Vec<SocketAddr>) -> Self {
        Self { signer, note, to, has_shut_down: false }
    }

    pub(super) fn after_shutdown(self) -> Self {
        Self { has_shut_down: true, ..self }
    }

    /// Returns `true` if the member has left or stopped in order, so that its exit is no crash.
    pub fn has_shut_down(&self) -> bool {
        self.has_shut_down
    }

    /// Returns the note that the wills supersede.
    pub fn note(&self) -> &Note {
        &self.note
    }

    /// Returns the addresses to which a will is sent.
    pub fn contacts(&self) -> &[SocketAddr] {
        &self.to
    }

    /// Signs one will for each cause. This is too slow to run in the node's event loop.
    pub fn sign(&self) -> impl Iterator<Item = (Cause, Signed)> {
        self.signer.wills(&self.note).into_iter()
    }
}

impl PartialEq for Wills {
    fn eq(&self, other: &Self) -> bool {
        (&self.note, &self.to, self.has_shut_down) == (&other.note, &other.to, other.has_shut_down)
    }
}

impl Eq for Wills {}
