//! Shared with Ifrit's other crates, which pin this crate's exact version. Exempt from semver.

pub use crate::{
    app::AppSigner,
    limits::{
        BROADCAST_BURST, BusyGuard, CA_REQUEST_TIMEOUT, ConnectionLimiter, ConnectionPermit,
        DIAL_PROBE_TIMEOUT, DIAL_PROBES, EVENT_BYTES_MAX, EVENTS_MAX, FIRST_CHECK_IN_DELAY_MAX,
        HANDLER_TIMEOUT, HANDLERS_PER_MEMBER, LINEAGE_MAX, LINK_WINDOW, LOG_INTERVAL, LogThrottle,
        REQUESTS_PER_PEER, SEND_WINDOW, STARTUP_EVENTS_RETENTION, STREAM_WINDOW, STREAM_WINDOW_MAX,
        STREAMS_PER_PEER, STREAMS_TOTAL, fair_share, rate::KeyedRateLimiter,
    },
    pki::{
        authority::{CSR_MAX, ROOT_VALIDITY, SERVICE_NAME, backdated},
        identity::{fill_random, pkcs8},
        invite::{INVITE_MAX, INVITE_MEMBERS_MAX, SECRET_LEN, base32, parse_base32},
        suites,
    },
    renewal::list_id,
    transport::provider,
    types::{
        addr::{canonical, dialable, host_of},
        service::{ROUTES_ROLE, own_addrs},
        tags::is_unprintable,
        text::{format_duration, some_of},
    },
};
