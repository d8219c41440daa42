//! Plain data types that all layers share.

pub(crate) mod addr;
pub(crate) mod event;
pub(crate) mod member;
pub(crate) mod tags;
