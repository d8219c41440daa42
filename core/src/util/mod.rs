//! Data structures that implement no protocol rule.

pub(crate) mod id_map;
pub(crate) mod rate_limit;
pub(crate) mod read;
