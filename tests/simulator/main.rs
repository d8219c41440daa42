//! The simulator itself: its network, scenarios, reports and replays.

mod attacks;
mod conditions;
mod full;
mod network;
mod replay;
mod report;
mod scenario;
mod views;
mod world;
