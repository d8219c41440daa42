//! Test helpers for signing records with any member's key and producing run transcripts.

mod records;
mod transcript;

pub use transcript::{MessageFormat, Transcript, letter, letters};
