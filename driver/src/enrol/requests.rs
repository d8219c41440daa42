//! The requests that yield a certificate, and the CA's error responses.

use super::{
    error::Reason,
    https::{self, Response},
    protocol::{
        Bytes, CertificateResponse, ENROL_PATH, EnrolRequest, ErrorCode, ErrorResponse, RENEW_PATH,
        RenewRequest, TOKEN_PATH,
    },
};
use crate::host::Host;
use ifrit_core::{
    Wall,
    certificate::Root,
    crypto::{Hash, P256Signer},
};
use ifrit_node::{
    CONTACTS_MAX, Contact, Contacts,
    internals::base32,
    pki::{Identity, Invite, PlatformToken, generate_csr},
};
use serde::{Serialize, de::DeserializeOwned};
use std::time::Duration;

/// The max clock skew of a cluster with the default lease. No cluster tolerates more.
const DEFAULT_CLOCK_SKEW: Duration = Duration::from_secs(600);

/// The result of an enrolment.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Enrolment {
    /// The member's identity.
    pub identity: Identity,
    /// Members to contact first.
    pub contacts: Contacts,
}

/// A CA, and the way to reach it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Endpoint<'a> {
    pub(super) host: &'a dyn Host,
    /// `host:port`.
    pub(super) addr: &'a str,
    /// The fingerprint of its root, or of an earlier one.
    pub(super) fingerprint: &'a Hash,
    /// The difference between its clock and the local one that the cluster tolerates.
    max_clock_skew: Duration,
}

impl<'a> Endpoint<'a> {
    /// Returns the CA of a cluster whose parameters are not known yet.
    fn pinned(host: &'a dyn Host, addr: &'a str, fingerprint: &'a Hash) -> Self {
        Self { host, addr, fingerprint, max_clock_skew: DEFAULT_CLOCK_SKEW }
    }

    pub(super) fn new(host: &'a dyn Host, addr: &'a str, root: &'a Root) -> Self {
        Self {
            host,
            addr,
            fingerprint: &root.fingerprint,
            max_clock_skew: root.params.max_clock_skew(),
        }
    }
}

/// Redeems an invite. `previous` is the certificate to replace, which lets the CA keep the member's
/// id, or refuse a revoked member.
pub(super) fn request_enrolment(
    host: &dyn Host,
    invite: &Invite,
    key: &P256Signer,
    previous: Option<&[u8]>,
    addr: Option<Contact>,
    now: Wall,
) -> Result<Enrolment, Reason> {
    let secret = base32(&invite.secret);
    let previous = previous.map(|der| Bytes(der.to_vec()));
    let body = EnrolRequest { secret, csr: Bytes(generate_csr(key)), addr, previous };

    let cluster = Some(invite.cluster);
    let ca = Endpoint::pinned(host, &invite.ca, &invite.fingerprint);
    request_certificate(ca, cluster, ENROL_PATH, &body, key, now)
}

/// Returns the token that is in the file now.
pub(super) fn read_token(
    host: &dyn Host,
    PlatformToken { file, .. }: &PlatformToken,
) -> Result<String, Reason> {
    let file_error = |cause| Reason::TokenFile { path: file.clone(), cause };
    let token = host.read_text(file).map_err(file_error)?.trim().to_owned();

    // The platform may be in the middle of writing the file, so this error is temporary too.
    if token.is_empty() {
        return Err(file_error(std::io::Error::other("the file is empty")));
    }
    Ok(token)
}

/// Enrols or renews with a token.
pub(super) fn request_with_token(
    host: &dyn Host,
    PlatformToken { ca, fingerprint, .. }: &PlatformToken,
    token: &str,
    key: &P256Signer,
    previous: Option<&[u8]>,
    addr: Option<Contact>,
    now: Wall,
) -> Result<Enrolment, Reason> {
    let secret = token.to_owned();
    let previous = previous.map(|der| Bytes(der.to_vec()));
    let body = EnrolRequest { secret, csr: Bytes(generate_csr(key)), addr, previous };

    request_certificate(Endpoint::pinned(host, ca, fingerprint), None, TOKEN_PATH, &body, key, now)
}

/// Renews a certificate, which need not be valid under `root`.
pub(super) fn request_renewal(
    host: &dyn Host,
    ca: &str,
    root: &Root,
    certificate: &[u8],
    key: &P256Signer,
    now: Wall,
) -> Result<Enrolment, Reason> {
    let body =
        RenewRequest { certificate: Bytes(certificate.to_vec()), csr: Bytes(generate_csr(key)) };

    let cluster = Some(root.params.id.prefix());
    let ca = Endpoint::new(host, ca, root);
    request_certificate(ca, cluster, RENEW_PATH, &body, key, now)
}

/// Returns the body of a successful response, or the error that the CA reported.
fn success_body(ca: Endpoint<'_>, response: Response, now: Wall) -> Result<Vec<u8>, Reason> {
    let Response { status, body } = response;
    if status == 200 {
        return Ok(body);
    }

    match serde_json::from_slice(&body) {
        Ok(error) => Err(error_from_response(error, now, ca.max_clock_skew)),
        Err(_) => {
            Err(Reason::Malformed { ca: ca.addr.to_owned(), what: format!("HTTP status {status}") })
        }
    }
}

pub(super) fn post_json<T: DeserializeOwned>(
    ca: Endpoint<'_>,
    path: &str,
    body: &impl Serialize,
    now: Wall,
) -> Result<T, Reason> {
    let body = serde_json::to_vec(body).expect("request types are always serialisable");
    let response = https::post(ca.host, ca.addr, ca.fingerprint, path, &body, now)?;
    let json = success_body(ca, response, now)?;

    serde_json::from_slice(&json)
        .map_err(|error| Reason::Malformed { ca: ca.addr.to_owned(), what: error.to_string() })
}

/// Requests a certificate for `key` and validates it. `cluster` is the prefix of the expected
/// cluster's id, if that is known.
fn request_certificate(
    ca: Endpoint<'_>,
    cluster: Option<[u8; 8]>,
    path: &str,
    body: &impl Serialize,
    key: &P256Signer,
    now: Wall,
) -> Result<Enrolment, Reason> {
    let mut response: CertificateResponse = post_json(ca, path, body, now)?;
    let identity = Identity::new(&response.root.0, &response.certificate.0, key.clone())
        .map_err(Reason::Identity)?;

    // TLS has proved that the CA descends from the pinned root.
    if cluster.is_some_and(|cluster| identity.root.params.id.prefix() != cluster) {
        return Err(Reason::WrongFingerprint { ca: ca.addr.to_owned() });
    }
    if let Err(error) = identity.check_dates(now) {
        let skew = clock_skew(
            Wall::from_unix_millis(response.now_ms),
            now,
            identity.root.params.max_clock_skew(),
        );
        return Err(skew.unwrap_or_else(|| Reason::Clock(error.to_string())));
    }

    response.contacts.addrs.truncate(CONTACTS_MAX);
    Ok(Enrolment { identity, contacts: response.contacts })
}

/// Returns the error for a CA whose clock differs from the local one by more than the cluster
/// tolerates.
fn clock_skew(ca_time: Wall, now: Wall, max_clock_skew: Duration) -> Option<Reason> {
    let is_skewed = Duration::from_millis(ca_time.as_unix_millis().abs_diff(now.as_unix_millis()))
        > max_clock_skew;
    is_skewed.then_some(Reason::ClockSkew { ca_time, local_time: now })
}

fn error_from_response(response: ErrorResponse, now: Wall, max_clock_skew: Duration) -> Reason {
    if let Some(error) =
        response.now_ms.and_then(|ms| clock_skew(Wall::from_unix_millis(ms), now, max_clock_skew))
    {
        return error;
    }

    let message = response.message.chars().take(200).filter(|c| !c.is_control()).collect();

    match response.error {
        ErrorCode::UnknownInvite => Reason::UnknownInvite,
        ErrorCode::ExpiredInvite => Reason::ExpiredInvite,
        ErrorCode::UsedUpInvite => Reason::UsedUpInvite,
        ErrorCode::WithdrawnInvite => Reason::WithdrawnInvite,
        ErrorCode::TooMany => Reason::RateLimited,
        ErrorCode::NotRenewable => Reason::NotRenewable,
        ErrorCode::Unavailable => Reason::Unavailable,
        ErrorCode::Revoked => Reason::Revoked,
        ErrorCode::OtherWorkload => Reason::OtherWorkload,
        ErrorCode::NotYet => Reason::NotYet(message),
        _ => Reason::Refused(message),
    }
}
