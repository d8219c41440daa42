//! Ids, times and seeds, which every other module uses.

pub(crate) mod id;
pub(crate) mod seed;
pub(crate) mod time;
