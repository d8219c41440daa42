//! The records of the database, as JSON, so that newer programs can read those of older ones.

use super::error::CaError;
use crate::enrol::protocol::FIRST_CALL;
use data_encoding::BASE64;
use ifrit_core::{MemberId, Wall};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{net::SocketAddr, time::Duration};

pub(super) trait Row: Serialize + DeserializeOwned {
    const NAME: &'static str;

    fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("strings and numbers")
    }

    fn decode(bytes: &[u8]) -> Result<Self, CaError> {
        serde_json::from_slice(bytes).map_err(|_| CaError::Damaged(Self::NAME))
    }
}

/// An invite, stored under the hash of its secret.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct InviteRecord {
    pub(super) uses: u32,
    pub(super) left: u32,
    pub(super) expires_ms: u64,
    pub(super) created_ms: u64,
    /// Whether the operator has withdrawn it.
    #[serde(default)]
    pub(super) withdrawn: bool,
}

impl Row for InviteRecord {
    const NAME: &'static str = "invites";
}

/// An issued certificate.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct CertificateRecord {
    id: String,
    pub(super) at_ms: u64,
    /// The invite's name; none if the operator issued the certificate.
    pub(super) invite: Option<String>,
    der: String,
}

impl Row for CertificateRecord {
    const NAME: &'static str = "issued";
}

impl CertificateRecord {
    pub(super) fn new(id: MemberId, at: Wall, invite: Option<String>, der: &[u8]) -> Self {
        Self { id: id.to_string(), at_ms: at.0, invite, der: BASE64.encode(der) }
    }

    pub(super) fn id(&self) -> Result<MemberId, CaError> {
        self.id.parse().map_err(|_| CaError::Damaged(Self::NAME))
    }

    pub(super) fn der(&self) -> Result<Vec<u8>, CaError> {
        BASE64.decode(self.der.as_bytes()).map_err(|_| CaError::Damaged(Self::NAME))
    }
}

/// A member's last call, and its address.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct CallRecord {
    pub(super) addr: SocketAddr,
    pub(super) at_ms: u64,
    /// The announced time until its next call; 0 if the member has left.
    pub(super) again_ms: u64,
}

impl Row for CallRecord {
    const NAME: &'static str = "heard";
}

impl CallRecord {
    pub(super) fn has_left(&self) -> bool {
        self.again_ms == 0
    }

    /// When the next call is overdue, for a CA that has run since `began`. A member that has left may return, and
    /// then calls like a new one.
    pub(super) fn until(&self, began: Wall) -> Wall {
        let again = if self.has_left() { FIRST_CALL } else { Duration::from_millis(self.again_ms) };
        Wall(self.at_ms).max(began) + again
    }
}

/// A revoked member.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct RevocationRecord {
    pub(super) at_ms: u64,
    /// When its last certificate expires.
    pub(super) until_ms: u64,
    pub(super) reason: String,
}

impl Row for RevocationRecord {
    const NAME: &'static str = "revoked";
}

pub(super) fn audit(at: Wall, what: &str, detail: &str, from: &str) -> Vec<u8> {
    serde_json::json!({ "at_ms": at.0, "what": what, "detail": detail, "from": from })
        .to_string()
        .into_bytes()
}
