//! Whether the local member can rely on its view (R9, R18).

use core::fmt;
use serde::{Deserialize, Serialize};

/// Whether the local member is currently part of the cluster. Displays as a sentence.
///
/// Only the CA's signature or the member's own certificate can end readiness. Peers cannot, so the
/// last survivor of a cluster stays ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Readiness {
    /// The member has joined, and its certificate is valid.
    Ready,
    /// The member has not joined yet, or is rejoining after its certificate had expired.
    Joining,
    /// The member's certificate has expired by more than the max clock skew, according to the local
    /// clock. The member rejoins if the certificate is renewed.
    Expired,
    /// The CA has revoked the member. This is permanent.
    Revoked,
    /// The member has left, or is leaving.
    Left,
}

impl fmt::Display for Readiness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Ready => "joined",
            Self::Joining => "not joined yet",
            Self::Expired => "this member's certificate has expired",
            Self::Revoked => "the CA has revoked this member",
            Self::Left => "this member has left",
        })
    }
}
