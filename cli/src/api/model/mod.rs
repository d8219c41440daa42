//! Data reported by agents. The same JSON is used in the API and for `--json` output.

mod agent;
mod event;
mod ids;
mod member;
mod service;
pub(crate) mod text;

pub(crate) use agent::*;
pub(crate) use event::*;
pub(crate) use member::*;
pub(crate) use service::*;
