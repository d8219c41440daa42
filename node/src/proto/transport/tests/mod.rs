//! Links between a few members in virtual time, with latency, reproducible loss, and addresses that never
//! answer.

mod attack;
mod basic;
mod chaos;
mod liar;
mod stress;
pub(crate) mod wire;
pub(crate) mod world;
