//! The agent's servers, the command's client, and the data model that they share.
//!
//! ```text
//!                 ┌─ changes ─► Catalog snapshot ─► dns, consul, v1 (services), web
//! protocol loop ──┼─ events ──► EventLog ─────────► v1 (events)
//!                 └◄─ calls ──────────────────────── v1 (everything else), metrics, web
//! ```
//! Service lookups and event streams never call the protocol loop, however many there are.

pub(crate) mod catalog;
pub(crate) mod client;
pub(crate) mod consul;
pub(crate) mod dns;
pub(crate) mod event_log;
pub(crate) mod metrics;
pub(crate) mod model;
mod queries;
pub(crate) mod state;
pub(crate) mod v1;
pub(crate) mod web;
