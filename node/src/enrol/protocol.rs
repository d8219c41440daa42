//! The messages between a member and the CA: JSON over HTTPS. Keys of later versions are ignored.

use crate::proto::Contacts;
use data_encoding::BASE64;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use std::net::{IpAddr, SocketAddr};

/// Path for enrolment (`POST`).
pub(crate) const ENROL_PATH: &str = "/v1/enrol";
/// Path for renewal (`POST`).
pub(crate) const RENEW_PATH: &str = "/v1/renew";
/// Path for the regular calls of members (`POST`).
pub const CALL_PATH: &str = "/v1/call";

/// A new member makes its first call within this time.
#[cfg(any(feature = "ca", feature = "client"))]
pub(crate) const FIRST_CALL: std::time::Duration = std::time::Duration::from_secs(60);

/// A call: the member is running, or leaves.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CallRequest {
    pub(crate) certificate: Bytes,
    pub(crate) csr: Bytes,
    /// Where others reach the member.
    pub(crate) addr: Option<SocketAddr>,
    /// Seconds until the next call, at most; 0 if the member leaves.
    pub(crate) again_s: u64,
}

/// The answer to a call.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CallAnswer {
    /// The latest revocation list as signed; none if no member was ever revoked.
    pub(crate) list: Option<Bytes>,
    /// None for a revoked member.
    pub(crate) contacts: Option<Contacts>,
    /// The source address of the call.
    #[serde(default)]
    pub(crate) source: Option<IpAddr>,
    /// Whether the member responds at its address; none if the CA has not tried.
    #[serde(default)]
    pub(crate) is_reached: Option<bool>,
}

/// A request to enrol.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct EnrolRequest {
    /// The invite's secret, base32.
    pub(crate) secret: String,
    pub(crate) csr: Bytes,
    /// Where others will reach the member.
    #[serde(default)]
    pub(crate) addr: Option<SocketAddr>,
}

/// A request to renew a certificate.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RenewRequest {
    pub(crate) certificate: Bytes,
    pub(crate) csr: Bytes,
}

/// A successful answer with a certificate.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CertificateAnswer {
    pub(crate) certificate: Bytes,
    /// The root's [bundle](ifrit_core::certificate::Root::bundle).
    pub(crate) root: Bytes,
    #[serde(flatten)]
    pub(crate) contacts: Contacts,
    /// The time on the CA's clock.
    pub(crate) now_ms: u64,
}

/// An error.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ErrorAnswer {
    pub(crate) error: Code,
    pub(crate) message: String,
}

/// The kind of an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Code {
    UnknownInvite,
    ExpiredInvite,
    UsedUpInvite,
    WithdrawnInvite,
    BadCsr,
    NotRenewable,
    Revoked,
    Malformed,
    TooLarge,
    TooMany,
    NotFound,
    Unavailable,
    /// Added by a later version of the CA.
    #[serde(other)]
    Other,
}

/// Bytes, encoded as base64.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Bytes(pub(crate) Vec<u8>);

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        BASE64.decode(text.as_bytes()).map(Self).map_err(|_| D::Error::custom("not base64"))
    }
}
