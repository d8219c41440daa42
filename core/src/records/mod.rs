//! Signed records and their encodings. This module is stateless.

pub mod accusation;
pub mod application;
pub mod broadcast;
pub mod cause;
pub mod certificate;
pub mod mask;
pub mod note;
pub mod revocation;
pub(crate) mod values;
