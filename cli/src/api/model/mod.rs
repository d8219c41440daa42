//! Data reported by agents. The same JSON is used on the control socket and for `--json` output.

mod agent;
mod event;
mod member;
pub(crate) mod text;

pub(crate) use agent::*;
pub(crate) use event::*;
pub(crate) use member::*;
