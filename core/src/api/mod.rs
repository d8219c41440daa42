//! The interface for drivers and applications: inputs, actions and configuration.

pub(crate) mod action;
pub(crate) mod config;
pub(crate) mod counters;
pub(crate) mod input;
pub(crate) mod link_error;
mod text;
