//! Messages exchanged between a member and the CA, as JSON over HTTPS. Unknown keys are ignored for
//! forward compatibility.

use data_encoding::BASE64;
use ifrit_node::{Contact, Contacts};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use std::net::IpAddr;

/// Path for enrolment (`POST`).
pub const ENROL_PATH: &str = "/v1/enrol";
/// Path for enrolment and renewal with a platform's token (`POST`).
pub const TOKEN_PATH: &str = "/v1/token";
/// Path for renewal (`POST`).
pub const RENEW_PATH: &str = "/v1/renew";
/// Path for periodic member check-ins (`POST`).
pub const CHECK_IN_PATH: &str = "/v1/call";

/// Path for returning a revocation list to a restored CA (`POST`).
pub const RETURN_PATH: &str = "/v1/revocations";

/// Number of root rotations, besides the last one, across which the CA proves its descent. A member
/// that has missed more must discard its stored root, and needs a new invite.
pub const LINEAGE_MAX: usize = 16;

/// A revocation list that the CA no longer has.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReturnRequest {
    pub certificate: Bytes,
    pub csr: Bytes,
    pub list: Bytes,
}

/// A check-in, which reports that the member is running or leaving.
#[derive(Debug, Serialize, Deserialize)]
pub struct CheckInRequest {
    pub certificate: Bytes,
    pub csr: Bytes,
    /// The member's advertised address.
    pub addr: Option<Contact>,
    /// Maximum number of seconds until the next check-in, or 0 if the member is leaving.
    pub again_s: u64,
    /// Whether the member has joined.
    pub has_joined: bool,
    /// The [identifiers](ifrit_node::internals::list_id) of the member's revocation lists.
    pub held: Vec<String>,
    /// The member's root certificate.
    pub root: Option<Bytes>,
}

/// The response to a check-in.
#[derive(Debug, Serialize, Deserialize)]
pub struct CheckInResponse {
    /// Some of the revocation lists that the member lacks.
    pub lists: Vec<Bytes>,
    /// The [identifiers](ifrit_node::internals::list_id) of the CA's revocation lists.
    pub held: Vec<String>,
    /// The bundles that lead to the current root, oldest first. Empty if the member has that root.
    pub roots: Vec<Bytes>,
    /// Contacts for the member, or `None` if it has been revoked.
    pub contacts: Option<Contacts>,
    /// Source address of the check-in, as seen by the CA.
    pub source: Option<IpAddr>,
    /// Whether the member is reachable at its address, or `None` if the CA has not probed it.
    pub is_reached: Option<bool>,
    /// Current time according to the CA's clock.
    pub now_ms: Option<u64>,
}

#[derive(Serialize, Deserialize)]
#[expect(missing_debug_implementations, reason = "it contains a secret")]
pub struct EnrolRequest {
    /// The invite's secret, encoded as base32, or the platform's token.
    pub secret: String,
    pub csr: Bytes,
    /// The address that the member will advertise.
    pub addr: Option<Contact>,
    /// The certificate that this enrolment replaces, if any.
    pub previous: Option<Bytes>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct RenewRequest {
    pub certificate: Bytes,
    pub csr: Bytes,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct CertificateResponse {
    pub certificate: Bytes,
    /// The root's [bundle](ifrit_core::certificate::Root::bundle).
    pub root: Bytes,
    #[serde(flatten)]
    pub contacts: Contacts,
    /// Current time according to the CA's clock.
    pub now_ms: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct ErrorResponse {
    pub error: ErrorCode,
    pub message: String,
    /// Current time according to the CA's clock, if it has a bearing on the error.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub now_ms: Option<u64>,
}

/// Machine-readable error code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ErrorCode {
    UnknownInvite,
    ExpiredInvite,
    UsedUpInvite,
    WithdrawnInvite,
    BadCsr,
    BadToken,
    OtherKey,
    OtherWorkload,
    NameTaken,
    NotYet,
    NotRenewable,
    Revoked,
    Malformed,
    TooLarge,
    TooMany,
    NotFound,
    Unavailable,
    /// An unknown code from a newer version of the CA.
    #[serde(other)]
    Other,
}

/// A byte string that is serialised as base64.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bytes(pub Vec<u8>);

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        BASE64.decode(text.as_bytes()).map(Self).map_err(|_| D::Error::custom("invalid base64"))
    }
}

/// Hashes claims of a token. The second half of a workload's id is the digest of its issuer and of
/// the claim that identifies it.
pub fn workload_digest<const N: usize>(claims: &[&str]) -> [u8; N] {
    let json = serde_json::Value::from(claims).to_string();
    let hash = ifrit_core::crypto::hash(b"ifrit workload 1", &[json.as_bytes()]);
    let (chunks, _) = hash.as_chunks::<N>();
    chunks[0]
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    /// Asserts that `message` is accepted, and that all of its fields are still sent.
    fn assert_compatible<T: Serialize + DeserializeOwned>(message: &Value) {
        let parsed = T::deserialize(message).expect("message is accepted");
        let sent = serde_json::to_value(parsed).expect("message is encodable");
        for (key, value) in message.as_object().expect("message is an object") {
            assert_eq!(sent[key], *value, "{key}");
        }
    }

    /// Members and the CA are upgraded separately, so these keys must keep their names.
    #[test]
    fn messages_keep_their_keys() {
        assert_eq!(
            [ENROL_PATH, RENEW_PATH, CHECK_IN_PATH, RETURN_PATH],
            ["/v1/enrol", "/v1/renew", "/v1/call", "/v1/revocations"]
        );
        let (bytes, addr) = ("+/8=", ["192.0.2.1:8301"]);
        assert_compatible::<EnrolRequest>(&json!({
            "secret": "aa", "csr": bytes, "addr": addr, "previous": bytes,
        }));
        assert_compatible::<RenewRequest>(&json!({"certificate": bytes, "csr": bytes}));
        assert_compatible::<CertificateResponse>(&json!({
            "certificate": bytes, "root": bytes, "contacts": [addr], "others": 1, "now_ms": 2,
        }));
        assert_compatible::<CheckInRequest>(&json!({
            "certificate": bytes, "csr": bytes, "addr": addr, "again_s": 1, "held": ["00"],
            "root": bytes, "has_joined": true,
        }));
        assert_compatible::<CheckInResponse>(&json!({
            "lists": [bytes], "held": ["00"], "roots": [bytes], "source": "192.0.2.1",
            "contacts": {"contacts": [addr], "others": 1}, "is_reached": true, "now_ms": 2,
        }));
        assert_compatible::<ReturnRequest>(&json!({
            "certificate": bytes, "csr": bytes, "list": bytes,
        }));
        let codes = "unknown-invite expired-invite used-up-invite withdrawn-invite bad-csr \
                     not-renewable revoked malformed too-large too-many not-found unavailable";
        for code in codes.split(' ') {
            assert_compatible::<ErrorResponse>(&json!({"error": code, "message": "", "now_ms": 2}));
        }
    }
}
