//! Shared with the `ifrit` command and the simulator, which pin this crate's exact version. Exempt
//! from semver.

pub use crate::{
    connections::{BusyGuard, ConnectionLimiter, ConnectionPermit},
    error::Reason,
    http::{Request, read_request, write_response},
    storage::is_verifying,
    tls::Acceptor,
};
