//! The requests that yield a certificate, and the CA's error responses.

use super::{
    error::EnrolError,
    https::{self, Response},
    protocol::{
        Bytes, CertificateResponse, Code, ENROL_PATH, EnrolRequest, ErrorResponse, RENEW_PATH,
        RenewRequest, TOKEN_PATH,
    },
};
use crate::store::read_trusted;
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

/// The result of an enrolment.
#[derive(Clone, Debug)]
pub struct Enrolment {
    /// The member's identity.
    pub identity: Identity,
    /// Members to contact first.
    pub contacts: Contacts,
}

/// Redeems an invite. `previous` is the certificate to replace, which lets the CA keep the member's
/// id, or refuse a revoked member.
pub(super) fn request_enrolment(
    invite: &Invite,
    key: &P256Signer,
    previous: Option<&[u8]>,
    addr: Option<Contact>,
    now: Wall,
) -> Result<Enrolment, EnrolError> {
    let secret = base32(&invite.secret);
    let previous = previous.map(|der| Bytes(der.to_vec()));
    let body = EnrolRequest { secret, csr: Bytes(generate_csr(key)), addr, previous };

    let network = Some(invite.network);
    request_certificate(&invite.ca, network, &invite.fingerprint, ENROL_PATH, &body, key, now)
}

/// Returns the token that is in the file now.
pub(super) fn read_token(
    PlatformToken { file, .. }: &PlatformToken,
) -> Result<Vec<u8>, EnrolError> {
    let file_error = |source| EnrolError::TokenFile { path: file.clone(), source };
    let token = read_trusted(file).map_err(file_error)?;

    // The platform may be in the middle of writing the file, so this error is temporary too.
    if token.trim_ascii().is_empty() {
        return Err(file_error(std::io::Error::other("the file is empty")));
    }
    Ok(token)
}

/// Enrols or renews with a token.
pub(super) fn request_with_token(
    PlatformToken { ca, fingerprint, .. }: &PlatformToken,
    token: &[u8],
    key: &P256Signer,
    previous: Option<&[u8]>,
    addr: Option<Contact>,
    now: Wall,
) -> Result<Enrolment, EnrolError> {
    let secret = String::from_utf8_lossy(token).trim().to_owned();
    let previous = previous.map(|der| Bytes(der.to_vec()));
    let body = EnrolRequest { secret, csr: Bytes(generate_csr(key)), addr, previous };

    request_certificate(ca, None, fingerprint, TOKEN_PATH, &body, key, now)
}

/// Renews a certificate, which need not be valid under `root`.
pub(super) fn request_renewal(
    ca: &str,
    root: &Root,
    certificate: &[u8],
    key: &P256Signer,
    now: Wall,
) -> Result<Enrolment, EnrolError> {
    let body =
        RenewRequest { certificate: Bytes(certificate.to_vec()), csr: Bytes(generate_csr(key)) };

    let network = Some(root.params.id.prefix());
    request_certificate(ca, network, &root.fingerprint, RENEW_PATH, &body, key, now)
}

/// Returns the body of a successful response, or the error that the CA reported.
fn success_body(ca: &str, response: Response) -> Result<Vec<u8>, EnrolError> {
    let Response { status, body } = response;
    if status == 200 {
        return Ok(body);
    }

    match serde_json::from_slice(&body) {
        Ok(error) => Err(error_from_response(error)),
        Err(_) => {
            Err(EnrolError::Malformed { ca: ca.to_owned(), what: format!("HTTP status {status}") })
        }
    }
}

pub(super) fn post_json<T: DeserializeOwned>(
    ca: &str,
    fingerprint: &Hash,
    path: &str,
    body: &impl Serialize,
    now: Wall,
) -> Result<T, EnrolError> {
    let body = serde_json::to_vec(body).expect("request types are always serialisable");
    let response = https::post(ca, fingerprint, path, &body, now)?;
    let json = success_body(ca, response)?;

    serde_json::from_slice(&json)
        .map_err(|error| EnrolError::Malformed { ca: ca.to_owned(), what: error.to_string() })
}

/// Requests a certificate for `key` and validates it. `network` is the prefix of the expected
/// network's id, if that is known.
fn request_certificate(
    ca: &str,
    network: Option<[u8; 8]>,
    fingerprint: &Hash,
    path: &str,
    body: &impl Serialize,
    key: &P256Signer,
    now: Wall,
) -> Result<Enrolment, EnrolError> {
    let mut response: CertificateResponse = post_json(ca, fingerprint, path, body, now)?;
    let identity = Identity::new(&response.root.0, &response.certificate.0, key.clone())
        .map_err(EnrolError::Identity)?;

    // TLS has proved that the CA descends from the pinned root.
    if network.is_some_and(|network| identity.root.params.id.prefix() != network) {
        return Err(EnrolError::WrongFingerprint { ca: ca.to_owned() });
    }
    identity.check_dates(now).map_err(|error| EnrolError::Clock(error.to_string()))?;

    response.contacts.addrs.truncate(CONTACTS_MAX);
    Ok(Enrolment { identity, contacts: response.contacts })
}

fn error_from_response(response: ErrorResponse) -> EnrolError {
    let message = response.message.chars().take(200).filter(|c| !c.is_control()).collect();

    match response.error {
        Code::UnknownInvite => EnrolError::UnknownInvite,
        Code::ExpiredInvite => EnrolError::ExpiredInvite,
        Code::UsedUpInvite => EnrolError::ExhaustedInvite,
        Code::WithdrawnInvite => EnrolError::WithdrawnInvite,
        Code::TooMany => EnrolError::RateLimited,
        Code::NotRenewable => EnrolError::NotRenewable,
        Code::Unavailable => EnrolError::Unavailable,
        Code::Revoked => EnrolError::Revoked,
        Code::OtherWorkload => EnrolError::OtherWorkload,
        Code::NotYet => EnrolError::NotYet(message),
        _ => EnrolError::Refused(message),
    }
}
