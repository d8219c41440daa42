//! Enrolment and renewal: obtaining certificates from the CA over HTTPS.
//!
//! All functions in this module block on DNS, TCP and disk I/O, subject to a timeout. Drivers call
//! them on blocking threads.
//!
//! The CA presents its root certificate in the TLS handshake. The root must match the fingerprint
//! in the invite, and must have issued the service's certificate. No data, and in particular not
//! the invite's secret, is sent until this check has passed.

mod error;
mod https;
mod open;
pub(crate) mod protocol;
mod proxy;
#[cfg(all(test, feature = "ca"))]
mod tests;

pub use self::{
    error::EnrolError,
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
        invite::{Invite, base32},
    },
    proto::{CaOutcome, CaRequest, CaRequestKind, CaResponse, Contacts},
    store::{Store, StoreError, load_existing_key, save_key},
};
use ifrit_core::{
    Wall,
    crypto::{Hash, P256Signer},
};
use serde::{Serialize, de::DeserializeOwned};
use std::{collections::BTreeSet, net::SocketAddr, time::Duration};

/// The result of an enrolment.
#[derive(Clone, Debug)]
pub struct Enrolment {
    /// The member's identity.
    pub identity: Identity,
    /// Members to contact first.
    pub contacts: Contacts,
}

impl CaRequest {
    /// Sends the request to the CA. Blocks on DNS and for up to [`CA_REQUEST_TIMEOUT`](crate::limits::CA_REQUEST_TIMEOUT) on the CA, so **call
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
