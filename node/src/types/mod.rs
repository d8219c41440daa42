//! Plain data types shared by all layers.

pub(crate) mod addr;
pub(crate) mod code;
pub(crate) mod event;
pub(crate) mod evidence;
pub(crate) mod flow;
pub(crate) mod member;
pub(crate) mod notice;
pub(crate) mod problem;
pub(crate) mod problems;
pub(crate) mod shares;
pub(crate) mod summary;
pub(crate) mod tags;
pub(crate) mod text;
pub(crate) mod topic;
