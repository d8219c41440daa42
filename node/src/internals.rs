//! Items shared with Ifrit's other crates, which pin this crate's exact version. They are exempt
//! from semver.

pub use crate::{
    app::AppSigner,
    limits::{
        BROADCAST_BURST, BROADCAST_GENERATIONS_MAX, BROADCAST_OVERHEAD, DIAL_PROBE_TIMEOUT,
        DIAL_PROBES, FIRST_CHECK_IN_DELAY_MAX, LINK_WINDOW, LOG_INTERVAL, LogThrottle,
        REQUEST_TIMEOUT_MAX, REQUESTS_PER_PEER, SEND_WINDOW, STREAM_WINDOW, STREAM_WINDOW_MAX,
        STREAMS_PER_PEER, STREAMS_TOTAL, fair::Budget, rate::KeyedRateLimiter,
    },
    node::{LEAVE_MARGIN, owners::Candidates, tap::Tap},
    pki::{
        authority::{CSR_MAX, ROOT_VALIDITY, SERVICE_NAME, backdated},
        identity::pkcs8,
        invite::{INVITE_MAX, INVITE_MEMBERS_MAX, SECRET_LEN, base32, parse_base32},
        provider::backend,
    },
    renewal::list_id,
    transport::provider,
    types::{
        addr::{canonical, host_of, own_addrs},
        event::EventKind,
        shares::Shares,
        tags::{escaped, is_unprintable},
        text::{format_duration, format_offset, some_of},
    },
};
