//! What agents say about members. The control socket carries it as JSON, and `--json` prints the same.

mod agent;
mod event;
mod member;
pub(crate) mod text;

pub(crate) use agent::*;
pub(crate) use event::*;
pub(crate) use member::*;
