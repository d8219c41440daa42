//! Building blocks of the protocol, for transports, simulators and tests: wire format codes, rings,
//! the Merkle trie, rate limits, and record sharing between simulated members. Ifrit's other
//! crates pin this crate's exact version, because this module is exempt from semver.

pub use crate::{
    codes::{
        BODY_ANSWER, BODY_PROBE, BODY_RESEED, BODY_VALUES, BODY_VERSION, DATAGRAM_PACKET,
        DATAGRAM_PING, DATAGRAM_PONG, DATAGRAM_QUIET_PING, FRAME_ALARM, FRAME_ANNOUNCE,
        FRAME_CLOCK, FRAME_CLOCK_REQUEST, FRAME_HELLO, FRAME_LATER, FRAME_LIST_VERSIONS,
        FRAME_MESSAGE, FRAME_MESSAGE_ACCEPTED, FRAME_MESSAGE_PART, FRAME_PACKED, FRAME_RECORDS,
        FRAME_REDIRECT, FRAME_REVOCATIONS, FRAME_SYNC_REQUEST, FRAME_SYNC_RESPONSE,
        FRAME_UP_TO_DATE, FRAME_VALUES, FRAME_VALUES_ANNOUNCE, FRAME_VALUES_PUSH,
        FRAME_VALUES_SYNC_REQUEST, FRAME_VALUES_SYNC_RESPONSE, FRAME_VALUES_WANT, FRAME_WANT,
        HASH_BUCKET, HASH_NODE, HASH_RECORD, HASH_VALUES,
    },
    host::watchdog::ClockWatchdog,
    limits::{
        ALARM_MAX, ANNOUNCE_MAX, BACKOFF_DECAY, BUNDLE_MAX, DEMAND_DIAL_INTERVAL,
        DIAL_ATTEMPT_DELAY, DIAL_BACKOFF_MIN, DIAL_TIMEOUT, EPOCH_BLOCK, FRAME_WORK,
        INBOX_BYTES_MAX, JUST_STARTED, LANE_QUEUE_MAX, LISTS_ADVERTISED_MAX, MESSAGE_OVERHEAD,
        NOTE_BUCKET, PATH_DELAY_MAX, PING_LIMIT, RELAYED_BURST, RESERVE_RATE, REVOKED_MAX,
        RING_DISABLE_MIN, SERVED_BURST, SERVED_BURST_NON_NEIGHBOUR, SERVED_MIN, SERVED_RATE,
        SERVED_RATE_NON_NEIGHBOUR, SIGNS_PER_INPUT, SLOWDOWN_MAX, SUPPORTS, SYNC_MAX, TRAIN_ROUNDS,
        VALUES_ASKED_PER_PEER, VALUES_BURST, VALUES_CHANGE, VALUES_DELAY_REPORTED,
        VALUES_SYNC_BURST, VALUES_SYNC_RATE, VALUES_WITHDRAWABLE_MAX, VERIFIES_PER_INPUT,
        VERIFY_WORK, WANT_MAX, WILL_BURST, WILL_EVERY, WORK_BURST, WORK_PER_SECOND,
    },
    liveness::packet::{ExternalProbe, carries_packet},
    membership::shared::{NoInterning, RecordInterner, SharedView, ViewSnapshot},
    merkle::{
        Chunk, ChunkStore, NodeView, Prefix, Trie,
        sync::{Differences, RemoteNode, SyncRequest, SyncResponse, compare, respond},
    },
    rings::{Ids, Rings},
    util::{
        duplicates::Duplicates,
        rate_limit::{RateLimit, TokenBucket},
    },
};
