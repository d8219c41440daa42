//! Building blocks of the protocol, for transports, simulators and tests: wire format codes, rings,
//! the Merkle trie, rate limits, and record sharing between simulated members. Ifrit's other
//! crates pin this crate's exact version, because this module is exempt from semver.

pub use crate::{
    codes::*,
    limits::*,
    membership::shared::{NoInterning, RecordInterner, SharedView, Snapshot},
    merkle::{NodeView, Prefix, Run, RunStore, Trie, walk::*},
    rings::{Ids, Rings},
    util::rate_limit::{RateLimit, TokenBucket},
};
