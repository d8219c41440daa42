//! Enrolment and renewal: obtaining certificates from the CA over HTTPS.
//!
//! All functions in this module block on DNS, TCP and disk I/O, subject to a timeout. Drivers call
//! them on blocking threads.
//!
//! The CA presents its root certificate in the TLS handshake. The root must match the fingerprint
//! in the invite, and must have issued the service's certificate. No data, and in particular not
//! the invite's secret, is sent until this check has passed.

#[expect(
    clippy::disallowed_methods,
    reason = "the clock is used only for socket deadlines, not for protocol time"
)]
pub(crate) mod https;
mod open;
pub(crate) mod protocol;
#[cfg(all(test, feature = "ca"))]
mod tests;

pub use self::{
    open::{OpenError, create_open_network, join_open_network, join_open_network_in},
    protocol::CHECK_IN_PATH,
};
pub use crate::proto::CheckInOutcome;

use self::protocol::{
    Bytes, CertificateResponse, CheckInRequest, CheckInResponse, Code, ENROL_PATH, EnrolRequest,
    ErrorResponse, RENEW_PATH, RenewRequest,
};
use crate::{
    limits::CONTACTS_MAX,
    pki::{
        authority::generate_csr,
        identity::{Identity, IdentityError, generate_key},
        invite::{Invite, InviteError, base32},
    },
    proto::{CaOutcome, CaRequest, CaRequestKind, CaResponse, Contacts},
    store::{Store, StoreError, load_existing_key, save_key},
};
use ifrit_core::{
    Wall,
    crypto::{Hash, P256Signer},
};
use serde::{Serialize, de::DeserializeOwned};
use std::{collections::BTreeSet, io, net::SocketAddr, time::Duration};

/// Timeout for an exchange with the CA, measured from when the connection is established.
pub const DEADLINE: Duration = Duration::from_secs(20);

/// The result of an enrolment.
#[derive(Clone, Debug)]
pub struct Enrolment {
    /// The member's identity.
    pub identity: Identity,
    /// Members to contact first.
    pub contacts: Contacts,
}

/// An enrolment error. The generated key remains in the directory, so if the response was lost,
/// retrying with the same invite yields the same certificate.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EnrolError {
    /// The invite could not be parsed.
    #[error(transparent)]
    Invite(#[from] InviteError),
    /// The CA is unreachable or timed out.
    #[error("cannot reach the CA at {ca}: {source}; is `ifrit ca serve` running there?")]
    Unreachable {
        /// The CA's address.
        ca: String,
        /// The underlying error.
        source: io::Error,
    },
    /// The CA at this address has a different root.
    #[error(
        "the root of the CA at {ca} does not match the invite: request a new invite; if the problem persists, \
             the connection to the CA is being intercepted"
    )]
    WrongFingerprint {
        /// The CA's address.
        ca: String,
    },
    /// A certificate is not valid according to the local clock.
    #[error("{0}")]
    Clock(String),
    /// The CA never issued this invite, or has since deleted it.
    #[error("unknown invite (it may be too old or belong to another CA): request a new one")]
    UnknownInvite,
    /// The invite has expired.
    #[error("the invite has expired: request a new one")]
    ExpiredInvite,
    /// The invite has reached its usage limit.
    #[error("the invite has been used up: request a new one")]
    ExhaustedInvite,
    /// The operator has withdrawn the invite.
    #[error("the invite has been withdrawn: request a new one")]
    WithdrawnInvite,
    /// This machine has sent too many invalid requests.
    #[error("the CA is rate-limiting requests from this machine: try again in a minute")]
    RateLimited,
    /// The certificate cannot be renewed, because it is not a member's current certificate.
    #[error(
        "the certificate cannot be renewed (expired or not issued by this CA): enrol again with an invite"
    )]
    NotRenewable,
    /// The CA has revoked this member.
    #[error("the CA has revoked this member: enrol again with a new directory and a new invite")]
    Revoked,
    /// The CA rejected the request for another reason.
    #[error("the CA rejected the request: {0}")]
    Refused(String),
    /// The server is not an Ifrit CA.
    #[error("the server at {ca} is not an Ifrit CA: {what}")]
    Malformed {
        /// The server's address.
        ca: String,
        /// Description of the problem.
        what: String,
    },
    /// The CA's response does not contain a valid identity.
    #[error("invalid identity in the CA's response: {0}")]
    Identity(IdentityError),
    /// Writing to the directory failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl EnrolError {
    /// Returns `true` if the error is transient, so that retrying the same call may succeed.
    pub fn is_temporary(&self) -> bool {
        matches!(self, Self::Unreachable { .. } | Self::RateLimited)
    }
}

impl CaRequest {
    /// Sends the request to the CA. Blocks on DNS and for up to [`DEADLINE`] on the CA, so **call
    /// it on another thread**: a member whose event loop is blocked is reported down.
    pub fn perform(self) -> CaResponse {
        let Self { ca, identity, kind, now } = self;
        let outcome = match kind {
            CaRequestKind::Renew => renew(&ca, &identity, now)
                .map(|renewed| CaOutcome::Renewed(Box::new(renewed.identity.certificate))),
            CaRequestKind::CheckIn { addr, interval } => {
                check_in(&ca, &identity, addr, interval, now).map(CaOutcome::CheckedIn)
            }
            CaRequestKind::Leave => leave(&ca, &identity, now).map(|()| CaOutcome::Left),
        };
        CaResponse { result: outcome.map_err(|error| error.to_string()), requested: Some(now) }
    }
}

/// Enrols with `invite`, and saves the key, certificate, root and contacts in the store's
/// directory.
///
/// `addrs` are the addresses at which peers will reach this member. The CA hands out the first
/// address to members that enrol later.
///
/// # Errors
/// Returns an [`EnrolError`] on failure. The key remains in the directory and is reused by the next
/// attempt.
pub fn enrol(
    invite: &str,
    store: &mut Store,
    addrs: &[SocketAddr],
    now: Wall,
) -> Result<Identity, EnrolError> {
    let invite: Invite = invite.parse()?;
    let key = load_or_generate_key(store)?;
    let enrolment = request(&invite, &key, addrs.first().copied(), now)?;
    let mut contacts = enrolment.contacts;
    contacts.addrs.extend(invite.members.iter().filter(|member| !addrs.contains(member)));
    let mut seen = BTreeSet::new();
    contacts.addrs.retain(|contact| seen.insert(*contact));
    store.save_contacts(contacts)?;
    store.save_ca(&invite.ca)?;
    enrolment.identity.save(store.dir()).map_err(StoreError::from)?;
    Ok(enrolment.identity)
}

/// Loads the key left by an interrupted enrolment, or generates a new key and saves it before use.
pub(crate) fn load_or_generate_key(store: &Store) -> Result<P256Signer, StoreError> {
    match load_existing_key(store.dir()) {
        Ok(Some(key)) => return Ok(key),
        // A damaged key is safe to replace, because no certificate has been issued for it yet.
        Ok(None) | Err(IdentityError::Damaged { .. }) => {}
        Err(error) => return Err(error.into()),
    }
    let key = generate_key();
    save_key(&key, store.dir())?;
    Ok(key)
}

/// Requests a certificate for `key` from the invite's CA. Writes nothing to disk.
///
/// # Errors
/// Returns an [`EnrolError`] if the CA is unreachable, rejects the request or sends an invalid
/// response.
pub fn request(
    invite: &Invite,
    key: &P256Signer,
    addr: Option<SocketAddr>,
    now: Wall,
) -> Result<Enrolment, EnrolError> {
    let body = EnrolRequest { secret: base32(&invite.secret), csr: Bytes(generate_csr(key)), addr };
    request_certificate(&invite.ca, &invite.fingerprint, ENROL_PATH, &body, key, now)
}

/// Requests a renewed certificate with the same id and key from the CA at `ca` (`host:port`) (R14).
/// Writes nothing to disk.
///
/// # Errors
/// Returns an [`EnrolError`] if the CA is unreachable, rejects the request or sends an invalid
/// response.
pub fn renew(ca: &str, identity: &Identity, now: Wall) -> Result<Enrolment, EnrolError> {
    let csr = Bytes(generate_csr(&identity.signer));
    let body = RenewRequest { certificate: Bytes(identity.certificate.der().to_vec()), csr };
    request_certificate(ca, &identity.root.fingerprint, RENEW_PATH, &body, &identity.signer, now)
}

/// Checks in with the CA at `ca` (`host:port`), reporting that this member is running, is reachable
/// at `addr` and will check in again within `interval`. The CA hands out such members as contacts
/// to new members.
///
/// # Errors
/// Returns an [`EnrolError`] if the check-in fails.
pub fn check_in(
    ca: &str,
    identity: &Identity,
    addr: Option<SocketAddr>,
    interval: Duration,
    now: Wall,
) -> Result<CheckInOutcome, EnrolError> {
    post_check_in(ca, identity, addr, interval.as_secs() + 1, now)
}

/// Notifies the CA at `ca` (`host:port`) that this member is leaving, so that it is no longer
/// handed out as a contact.
///
/// # Errors
/// Returns an [`EnrolError`] if the request fails.
pub fn leave(ca: &str, identity: &Identity, now: Wall) -> Result<(), EnrolError> {
    post_check_in(ca, identity, None, 0, now).map(drop)
}

fn post_check_in(
    ca: &str,
    identity: &Identity,
    addr: Option<SocketAddr>,
    again_s: u64,
    now: Wall,
) -> Result<CheckInOutcome, EnrolError> {
    let certificate = Bytes(identity.certificate.der().to_vec());
    let csr = Bytes(generate_csr(&identity.signer));
    let body = CheckInRequest { certificate, csr, addr, again_s };
    let CheckInResponse { list, contacts, source, is_reached } =
        post_json(ca, &identity.root.fingerprint, CHECK_IN_PATH, &body, now)?;
    Ok(CheckInOutcome {
        revocations: list.map(|list| list.0),
        contacts,
        source,
        is_reachable: is_reached,
    })
}

/// Returns the body of a successful response, or the error that the CA reported.
fn success_body(ca: &str, (status, response): (u16, Vec<u8>)) -> Result<Vec<u8>, EnrolError> {
    if status == 200 {
        return Ok(response);
    }
    let what = format!("HTTP status {status}");
    let malformed = |_| EnrolError::Malformed { ca: ca.to_owned(), what };
    Err(error_from_response(serde_json::from_slice(&response).map_err(malformed)?))
}

fn post_json<T: DeserializeOwned>(
    ca: &str,
    fingerprint: &Hash,
    path: &str,
    body: &impl Serialize,
    now: Wall,
) -> Result<T, EnrolError> {
    let body = serde_json::to_vec(body).expect("request types are always serialisable");
    let response = success_body(ca, https::post(ca, fingerprint, path, &body, now)?)?;
    let malformed = |error: serde_json::Error| EnrolError::Malformed {
        ca: ca.to_owned(),
        what: error.to_string(),
    };
    serde_json::from_slice(&response).map_err(malformed)
}

fn request_certificate(
    ca: &str,
    fingerprint: &Hash,
    path: &str,
    body: &impl Serialize,
    key: &P256Signer,
    now: Wall,
) -> Result<Enrolment, EnrolError> {
    let mut response: CertificateResponse = post_json(ca, fingerprint, path, body, now)?;
    let identity = Identity::new(&response.root.0, &response.certificate.0, key.clone())
        .map_err(EnrolError::Identity)?;
    // A successor of the pinned root also matches, because it is signed by the pinned root.
    if !identity.root.matches_fingerprint(fingerprint) {
        return Err(EnrolError::WrongFingerprint { ca: ca.to_owned() });
    }
    identity.check_dates(now).map_err(|error| EnrolError::Clock(error.to_string()))?;
    response.contacts.addrs.truncate(CONTACTS_MAX);
    Ok(Enrolment { identity, contacts: response.contacts })
}

fn error_from_response(response: ErrorResponse) -> EnrolError {
    match response.error {
        Code::UnknownInvite => EnrolError::UnknownInvite,
        Code::ExpiredInvite => EnrolError::ExpiredInvite,
        Code::UsedUpInvite => EnrolError::ExhaustedInvite,
        Code::WithdrawnInvite => EnrolError::WithdrawnInvite,
        Code::TooMany => EnrolError::RateLimited,
        Code::NotRenewable => EnrolError::NotRenewable,
        Code::Revoked => EnrolError::Revoked,
        _ => EnrolError::Refused(
            response.message.chars().take(200).filter(|c| !c.is_control()).collect(),
        ),
    }
}
