//! The agent's servers, their clients, and the data model that they share.

pub(crate) mod control;
pub(crate) mod http;
pub(crate) mod metrics;
pub(crate) mod model;
pub(crate) mod web;
