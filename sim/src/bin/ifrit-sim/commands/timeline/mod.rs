//! Prints what happened in recordings of real members, or in a simulated run.
//!
//! ```text
//!   stored timeline ──────────────────┐
//!   recording ── replay ──► Narrator ─┼─► Line, in order of time ──► Printer
//!   simulation ── a Narrator per member ─┘
//! ```

mod cast;
mod files;
mod playback;
mod printer;
mod recordings;
mod selection;
mod simulation;
mod survey;

pub(super) use self::{
    files::{Recording, is_recording, recordings},
    playback::{Recorded, playback},
    recordings::print,
    selection::Selection,
    simulation::SimulationTimeline,
};
