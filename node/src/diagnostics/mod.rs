//! What a node records for its operator: recent transitions, offences and counters.

pub(crate) mod history;
pub(crate) mod offenders;
pub(crate) mod stats;
