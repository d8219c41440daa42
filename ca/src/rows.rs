//! Database records. They are stored as JSON so that newer versions can read records written by
//! older ones.

use super::error::{CaError, Refusal};
use data_encoding::BASE64;
use ifrit_core::{
    MemberId, Wall,
    certificate::{Grant, expiry_of},
};
use ifrit_node::{Contact, internals::FIRST_CHECK_IN_DELAY_MAX};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::time::Duration;

/// Recorded as the invite of a member that was recovered from its certificate.
pub(super) const UNKNOWN_INVITE: &str = "unknown";

pub(super) trait Row: Serialize + DeserializeOwned {
    const NAME: &'static str;

    fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("records contain only strings and numbers")
    }

    fn decode(bytes: &[u8]) -> Result<Self, CaError> {
        serde_json::from_slice(bytes).map_err(|_| CaError::damaged(Self::NAME))
    }
}

/// An invite, stored under the hash of its secret.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct InviteRecord {
    pub(super) uses: u32,
    pub(super) left: u32,
    pub(super) expires_ms: u64,
    pub(super) created_ms: u64,
    pub(super) withdrawn: bool,
    pub(super) grant: Grant,
}

impl InviteRecord {
    /// Checks that the invite can admit another member.
    pub(super) fn check(&self, now: Wall) -> Result<(), Refusal> {
        match self {
            Self { withdrawn: true, .. } => Err(Refusal::WithdrawnInvite),
            Self { expires_ms, .. } if *expires_ms < now.as_unix_millis() => {
                Err(Refusal::ExpiredInvite)
            }
            Self { left: 0, .. } => Err(Refusal::UsedUpInvite),
            Self { .. } => Ok(()),
        }
    }
}

impl Row for InviteRecord {
    const NAME: &'static str = "invites";
}

/// An issued certificate.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct CertificateRecord {
    id: String,
    pub(super) at_ms: u64,
    /// ID of the invite, `unknown` after a restore, or `None` if the operator issued it.
    pub(super) invite: Option<String>,
    /// What the member's next certificate grants. After a change of roles, this differs from the
    /// grant in `der`.
    pub(super) grant: Grant,
    /// Start time of an earlier certificate that was issued while the clock was ahead, unless a
    /// certificate with a later start has followed. Once that earlier certificate is valid, it
    /// supersedes this one (R18).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) postdated_ms: Option<u64>,
    der: String,
}

impl Row for CertificateRecord {
    const NAME: &'static str = "issued";
}

impl CertificateRecord {
    pub(super) fn new(
        id: MemberId,
        at: Wall,
        invite: Option<String>,
        grant: Grant,
        der: &[u8],
    ) -> Self {
        let der = BASE64.encode(der);
        Self {
            id: id.to_string(),
            at_ms: at.as_unix_millis(),
            invite,
            grant,
            postdated_ms: None,
            der,
        }
    }

    pub(super) fn is_of(&self, member: &MemberId) -> bool {
        self.id().is_ok_and(|id| id == *member)
    }

    pub(super) fn id(&self) -> Result<MemberId, CaError> {
        self.id.parse().map_err(|_| CaError::damaged(Self::NAME))
    }

    /// Returns the expiry time in the certificate, regardless of any root rotation.
    pub(super) fn not_after(&self) -> Result<Wall, CaError> {
        expiry_of(&self.der()?).map_err(|_| CaError::damaged(Self::NAME))
    }

    pub(super) fn der(&self) -> Result<Vec<u8>, CaError> {
        BASE64.decode(self.der.as_bytes()).map_err(|_| CaError::damaged(Self::NAME))
    }
}

/// A member's latest check-in and address.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct CheckInRecord {
    pub(super) addr: Contact,
    pub(super) at_ms: u64,
    /// Announced time until the next check-in, or 0 if the member has left.
    pub(super) again_ms: u64,
}

impl Row for CheckInRecord {
    const NAME: &'static str = "heard";
}

impl CheckInRecord {
    pub(super) fn has_left(&self) -> bool {
        self.again_ms == 0
    }

    /// Returns the time within which the next check-in is due. A member that has left gets the same
    /// interval as a new member, in case it returns.
    pub(super) fn interval(&self) -> Duration {
        if self.has_left() {
            FIRST_CHECK_IN_DELAY_MAX
        } else {
            Duration::from_millis(self.again_ms)
        }
    }
}

/// The bundles of earlier roots.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Lineage(pub(super) Vec<Vec<u8>>);

impl Row for Lineage {
    const NAME: &'static str = "lineage";
}

/// A revoked member.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct RevocationRecord {
    pub(super) at_ms: u64,
    /// Time until which the member's last certificate could be used or renewed.
    pub(super) until_ms: u64,
    pub(super) reason: String,
}

impl Row for RevocationRecord {
    const NAME: &'static str = "revoked";
}

pub(super) fn audit(at: Wall, action: &str, detail: &str, from: &str) -> Vec<u8> {
    serde_json::json!({ "at_ms": at.as_unix_millis(), "what": action, "detail": detail, "from": from })
        .to_string()
        .into_bytes()
}
