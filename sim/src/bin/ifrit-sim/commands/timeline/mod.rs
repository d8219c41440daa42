//! Prints what happened in recordings of real members, or in a simulated run.
//!
//! ```text
//!   recording ── replay ──► Narrator ─┐
//!   recording ── replay ──► Narrator ─┼─► Line, in order of time ──► Printer
//!   simulation ── a Narrator per member ─┘
//! ```

mod cast;
mod playback;
mod printer;
mod recordings;
mod selection;
mod simulation;

pub(super) use self::{
    playback::{Recorded, playback},
    recordings::print,
    selection::Selection,
    simulation::SimulationTimeline,
};
