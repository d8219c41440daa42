//! Signed records: notes, accusations, revocation lists and broadcasts.

pub(crate) mod accusation;
mod application;
pub(crate) mod broadcast;
pub(crate) mod cause;
pub(crate) mod mask;
pub(crate) mod note;
pub(crate) mod revocation;
pub(crate) mod revocation_set;
mod role_change;
pub(crate) mod values;

pub use self::{
    accusation::{Accusation, AccusationError, AccusationFields},
    application::application_body,
    broadcast::{BroadcastMessage, BroadcastMessageError, SeriesId},
    cause::Cause,
    mask::Mask,
    note::{Note, NoteError, NoteFields},
    revocation::{RevocationEntry, RevocationFields, Revocations, RevocationsError},
    revocation_set::RevocationSet,
    role_change::RoleChange,
};
