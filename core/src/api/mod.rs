//! The interface for drivers and applications: input events, output actions and configuration.

pub mod action;
pub mod config;
pub mod counters;
pub mod event;
