//! The simulator itself: its network, scenarios, reports and replays.

mod conditions;
mod full;
mod replay;
mod report;
mod scenario;
mod world;
