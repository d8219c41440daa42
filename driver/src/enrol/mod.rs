//! Enrolment and renewal: obtaining certificates from the CA over HTTPS.
//!
//! All functions in this module block on DNS, TCP and disk I/O, subject to a timeout. Drivers call
//! them on blocking threads.
//!
//! The CA presents its root certificate in the TLS handshake. The root must be, or descend from,
//! the one in the invite, and must have issued the service's certificate. No data, and in
//! particular not the invite's secret, is sent until this check has passed.

mod error;
#[expect(clippy::disallowed_methods, reason = "the clock is read only for socket deadlines")]
#[doc(hidden)]
pub mod http;
mod https;
mod open;
#[doc(hidden)]
pub mod protocol;
mod proxy;
mod requests;
mod stored;

pub use self::{
    error::EnrolError,
    open::{OpenError, create_open_network, join_open_network, join_open_network_in},
    requests::Enrolment,
    stored::{has_token_of, obtain_identity, obtain_identity_with_token},
};
pub use ifrit_node::CheckInOutcome;

use self::{
    protocol::{Bytes, CHECK_IN_PATH, CheckInRequest, CheckInResponse, RETURN_PATH, ReturnRequest},
    requests::{post_json, read_token, request_enrolment, request_renewal, request_with_token},
};
use crate::store::Store;
use ifrit_core::{Wall, crypto::P256Signer};
use ifrit_node::{
    CaFailure, CaOutcome, CaRequest, CaRequestKind, CaResponse, Contact,
    pki::{Admission, Identity, Invite, PlatformToken, generate_csr},
};
use serde::de::IgnoredAny;
use std::{net::SocketAddr, time::Duration};

/// Sends a [`CaRequest`] to the CA. Blocks on DNS and for up to 20 s on the CA, so **call it on
/// another thread**: a member whose event loop is blocked is reported down.
pub fn perform(request: CaRequest) -> CaResponse {
    let CaRequest { ca, identity, admission, kind, now } = request;

    let outcome = match kind {
        CaRequestKind::Renew => renew_or_enrol(&ca, &identity, admission.as_deref(), now)
            .map(|renewed| CaOutcome::Renewed(Box::new(renewed))),
        CaRequestKind::CheckIn { addr, interval, has_joined, held } => {
            let again_s = interval.as_secs() + 1;
            post_check_in(&ca, &identity, addr, again_s, has_joined, held, now)
                .map(CaOutcome::CheckedIn)
        }
        CaRequestKind::Return(list) => {
            let (certificate, csr) = credentials(&identity);
            let body = ReturnRequest { certificate, csr, list: Bytes(list) };
            post_json(&ca, &identity.root.fingerprint, RETURN_PATH, &body, now)
                .map(|IgnoredAny| CaOutcome::Done)
        }
        CaRequestKind::Leave => leave(&ca, &identity, now).map(|()| CaOutcome::Done),
    };

    let result = outcome
        .map_err(|error| CaFailure { reason: error.to_string(), is_refusal: error.is_refusal() });
    CaResponse { result, requested: Some(now) }
}

/// Renews a running member's certificate. If the CA no longer does that, enrols again with
/// its invite.
fn renew_or_enrol(
    ca: &str,
    identity: &Identity,
    admission: Option<&Admission>,
    now: Wall,
) -> Result<Identity, EnrolError> {
    if let Some(Admission::Token(token)) = admission {
        // The configured root may have been rotated out because its key leaked.
        let token = PlatformToken { fingerprint: identity.root.fingerprint, ..token.clone() };
        let previous = Some(identity.certificate.der());
        let jwt = read_token(&token)?;
        let enrolment = request_with_token(&token, &jwt, &identity.signer, previous, None, now)?;
        return Ok(enrolment.identity);
    }

    let enrolment = match (renew(ca, identity, now), admission) {
        (Err(error), Some(Admission::Invite(invite))) if error.may_be_unrenewable() => {
            let invite = Invite { ca: ca.to_owned(), ..invite.clone() };
            let previous = Some(identity.certificate.der());
            request_enrolment(&invite, &identity.signer, previous, None, now)?
        }
        (result, _) => result?,
    };
    Ok(enrolment.identity)
}

/// Like [`obtain_identity`] with an invite.
///
/// # Errors
/// See [`obtain_identity`].
pub fn enrol(
    invite: &str,
    store: &mut Store,
    addrs: &[SocketAddr],
    now: Wall,
) -> Result<Identity, EnrolError> {
    obtain_identity(Some(invite), store, addrs, now)
}

/// Requests a certificate for `key` from the invite's CA. Writes nothing to disk.
///
/// # Errors
/// Returns an [`EnrolError`] if the CA is unreachable, rejects the request or sends an invalid
/// response.
pub fn request(
    invite: &Invite,
    key: &P256Signer,
    addr: Option<Contact>,
    now: Wall,
) -> Result<Enrolment, EnrolError> {
    request_enrolment(invite, key, None, addr, now)
}

/// Requests a renewed certificate with the same id and key from the CA at `ca` (`host:port`) (R14).
/// Writes nothing to disk.
///
/// # Errors
/// Returns an [`EnrolError`] if the CA is unreachable, rejects the request or sends an invalid
/// response.
pub fn renew(ca: &str, identity: &Identity, now: Wall) -> Result<Enrolment, EnrolError> {
    request_renewal(ca, &identity.root, identity.certificate.der(), &identity.signer, now)
}

/// Checks in with the CA at `ca` (`host:port`), reporting that this member has joined, is reachable
/// at `addr` and will check in again within `interval`. The CA hands out such members as contacts
/// to new members.
///
/// # Errors
/// Returns an [`EnrolError`] if the check-in fails.
pub fn check_in(
    ca: &str,
    identity: &Identity,
    addr: Option<Contact>,
    interval: Duration,
    now: Wall,
) -> Result<CheckInOutcome, EnrolError> {
    post_check_in(ca, identity, addr, interval.as_secs() + 1, true, Vec::new(), now)
}

/// Notifies the CA at `ca` (`host:port`) that this member is leaving, so that it is no longer
/// handed out as a contact.
///
/// # Errors
/// Returns an [`EnrolError`] if the request fails.
pub fn leave(ca: &str, identity: &Identity, now: Wall) -> Result<(), EnrolError> {
    post_check_in(ca, identity, None, 0, false, Vec::new(), now).map(drop)
}

fn post_check_in(
    ca: &str,
    identity: &Identity,
    addr: Option<Contact>,
    again_s: u64,
    has_joined: bool,
    held: Vec<String>,
    now: Wall,
) -> Result<CheckInOutcome, EnrolError> {
    let (certificate, csr) = credentials(identity);
    let root = Some(Bytes(identity.root.der().to_vec()));
    let body = CheckInRequest { certificate, csr, addr, again_s, has_joined, held, root };

    let CheckInResponse { lists, held, roots, contacts, source, is_reached } =
        post_json(ca, &identity.root.fingerprint, CHECK_IN_PATH, &body, now)?;

    Ok(CheckInOutcome {
        revocations: lists.into_iter().map(|Bytes(list)| list).collect(),
        roots: roots.into_iter().map(|Bytes(root)| root).collect(),
        held,
        contacts,
        source,
        is_reachable: is_reached,
    })
}

/// Returns the certificate and the proof of possession of its key.
fn credentials(identity: &Identity) -> (Bytes, Bytes) {
    (Bytes(identity.certificate.der().to_vec()), Bytes(generate_csr(&identity.signer)))
}
