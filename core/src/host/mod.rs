//! What a member needs from its own machine: a correct clock, CPU time, a disk and a complete event loop.

pub(crate) mod clock_check;
pub(crate) mod persistence;
pub(crate) mod reseed;
pub(crate) mod slowdown;
pub(crate) mod unreported;
