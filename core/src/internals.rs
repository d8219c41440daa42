//! Building blocks of the protocol, for transports, simulators and tests: wire format codes, rings,
//! the Merkle trie, rate limits, and record sharing between simulated members. Applications do not
//! need them.

pub use crate::{
    codes::*,
    membership::shared::{NoInterning, RecordInterner, SharedView, Snapshot},
    merkle::{NodeView, Prefix, Run, RunStore, Trie, walk::*},
    rate_limit::{RateLimit, TokenBucket},
    rings::{Ids, Rings},
};
