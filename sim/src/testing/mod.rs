//! Test helpers that sign records with any member's key, and record a member's inputs.

pub mod recorded;
mod records;
