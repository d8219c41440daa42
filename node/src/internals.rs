//! Shared with Ifrit's other crates, which pin this crate's exact version. Exempt from semver.

pub use crate::{
    limits::{rate::KeyedRateLimiter, *},
    pki::{
        authority::{CSR_MAX, ROOT_VALIDITY, SERVICE_NAME, backdated},
        identity::{fill_random, pkcs8},
        invite::{INVITE_MAX, INVITE_MEMBERS_MAX, SECRET_LEN, base32, parse_base32},
        suites,
    },
    proto::{AppSigner, list_id, provider},
    types::{
        addr::{canonical, dialable, host_of},
        service::{ROUTES_ROLE, own_addrs},
        tags::is_unprintable,
        text::{format_duration, some_of},
    },
};
