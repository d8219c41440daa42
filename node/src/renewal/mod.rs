//! The node's exchanges with the CA. The node decides when they are due, and its event loop
//! performs them.

mod schedule;

pub(crate) use self::schedule::{CaSchedule, MemberStatus};
use crate::{
    pki::{identity::Identity, invite::Admission},
    types::addr::Contact,
};
use data_encoding::HEXLOWER;
use ifrit_core::{Wall, records::Revocations};
use serde::{Deserialize, Serialize};
use std::{net::IpAddr, time::Duration};

/// A renewal or check-in that a node needs, from [`NodeOutput::Ca`](crate::NodeOutput::Ca). Call
/// `ifrit_driver::enrol::perform`, and pass the result to [`NodeInput::Ca`](crate::NodeInput::Ca).
#[derive(Clone, Debug)]
pub struct CaRequest {
    /// The CA's address, as `host:port`.
    pub ca: String,
    /// The identity that authenticates the request.
    pub identity: Box<Identity>,
    /// The invite or token with which the member enrolled.
    pub admission: Option<Box<Admission>>,
    /// What to request.
    pub kind: CaRequestKind,
    /// The time of the request.
    pub now: Wall,
}

/// The purpose of a [`CaRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CaRequestKind {
    /// Requests a new certificate.
    Renew,
    /// Reports the member's address, and the time within which it will check in again.
    CheckIn {
        /// The advertised addresses.
        addr: Option<Contact>,
        /// Maximum time until the next check-in.
        interval: Duration,
        /// Whether the member has joined. If no joined member is left, the CA lets it start alone.
        has_joined: bool,
        /// The identifiers of the local revocation lists.
        held: Vec<String>,
    },
    /// Returns a revocation list that the CA has lost.
    Return(Vec<u8>),
    /// Reports that the member is leaving.
    Leave,
}

impl PartialEq for CaRequest {
    fn eq(&self, other: &Self) -> bool {
        (&self.ca, self.identity.id(), &self.kind, self.now)
            == (&other.ca, other.identity.id(), &other.kind, other.now)
    }
}

impl Eq for CaRequest {}

/// The result of a [`CaRequest`].
#[derive(Clone, Debug)]
pub struct CaResponse {
    /// The CA's response, or why there is none.
    pub result: Result<CaOutcome, CaFailure>,
    /// The time of the request, if it was performed. Identifies a response that is overdue.
    pub requested: Option<Wall>,
    /// The time according to the CA's clock, if the response stated it.
    pub ca_time: Option<Wall>,
}

/// The response to a successful [`CaRequest`].
#[derive(Clone, Debug)]
pub enum CaOutcome {
    /// The identity with its new certificate.
    Renewed(Box<Identity>),
    /// The response to a check-in.
    CheckedIn(CheckInOutcome),
    /// The CA has acknowledged the request.
    Done,
}

/// The reason why a [`CaRequest`] failed.
#[derive(Clone, Debug)]
pub struct CaFailure {
    /// A description for the log.
    pub reason: String,
    /// Whether the CA has received the request, and refused it for a lasting reason.
    pub is_refusal: bool,
}

impl CaResponse {
    /// Reports that a request could not be performed. The node retries later.
    pub fn failed(reason: impl Into<String>) -> Self {
        Self {
            result: Err(CaFailure { reason: reason.into(), is_refusal: false }),
            requested: None,
            ca_time: None,
        }
    }
}

/// The CA's response to a check-in.
#[derive(Clone, Debug)]
pub struct CheckInOutcome {
    /// Revocation lists that the member lacks. The core verifies their signatures.
    pub revocations: Vec<Vec<u8>>,
    /// The bundles that lead to the CA's root, oldest first. Empty if the member has that root.
    pub roots: Vec<Vec<u8>>,
    /// The identifiers of all of the CA's revocation lists.
    pub held: Vec<String>,
    /// Other members to contact, or `None` if the local member has been revoked.
    pub contacts: Option<Contacts>,
    /// The source address of the check-in, as observed by the CA.
    pub source: Option<IpAddr>,
    /// Whether the CA could reach this member at its advertised address, or `None` if it did not
    /// try.
    pub is_reachable: Option<bool>,
}

/// Information about other members, provided by the CA.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contacts {
    /// Addresses of up to [`CONTACTS_MAX`](crate::limits::CONTACTS_MAX) members, sampled at random
    /// for each response.
    #[serde(rename = "contacts")]
    pub addrs: Vec<Contact>,
    /// Number of other members that have recently checked in with the CA, up to 128. Zero means
    /// that this member is the first to join or the only one left. `None` if the CA has not been
    /// queried since this member started, or if the CA has just been restored.
    pub others: Option<u32>,
}

/// Returns the identifier of a revocation list: the first 8 bytes of its hash, in hex.
pub fn list_id(list: &Revocations) -> String {
    HEXLOWER.encode(&list.hash()[..8])
}
