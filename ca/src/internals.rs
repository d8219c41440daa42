//! Shared with the `ifrit` command, which pins this crate's exact version. Exempt from semver.

pub use crate::connections::{BusyGuard, ConnectionLimiter, ConnectionPermit};
