//! Enrolment and renewal: obtaining certificates from the CA over HTTPS.
//!
//! All functions in this module block on DNS, TCP and disk I/O, subject to a timeout. Drivers call
//! them on blocking threads.
//!
//! The CA presents its root certificate in the TLS handshake. The root must be, or descend from,
//! the one in the invite, and must have issued the service's certificate. No data, and in
//! particular not the invite's secret, is sent until this check has passed.

mod error;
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
    error::{EnrolError, EnrolErrorKind},
    open::{OpenError, create_open_cluster, join_open_cluster, join_open_cluster_in},
    requests::Enrolment,
    stored::{has_token_of, obtain_identity, obtain_identity_with_token},
};
pub use ifrit_node::CheckInOutcome;

#[cfg(feature = "driver")]
pub(crate) use self::open::identity_for_key;

use self::{
    error::Reason,
    protocol::{Bytes, CHECK_IN_PATH, CheckInRequest, CheckInResponse, RETURN_PATH, ReturnRequest},
    requests::{
        Endpoint, post_json, read_token, request_enrolment, request_renewal, request_with_token,
    },
};
use crate::{
    host::{Host, System},
    store::Store,
};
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
    perform_on(&System, request)
}

/// Like [`perform`], but uses `host` instead of the operating system.
pub fn perform_on(host: &dyn Host, request: CaRequest) -> CaResponse {
    let CaRequest { ca, identity, admission, kind, now } = request;
    let endpoint = Endpoint::new(host, &ca, &identity.root);

    let mut ca_time = None;
    let outcome = match kind {
        CaRequestKind::Renew => renew_or_enrol(host, &ca, &identity, admission.as_deref(), now)
            .map(|renewed| CaOutcome::Renewed(Box::new(renewed))),
        CaRequestKind::CheckIn { addr, interval, has_joined, held } => {
            let again_s = interval.as_secs() + 1;
            post_check_in(endpoint, &identity, addr, again_s, has_joined, held, now).map(
                |(outcome, time)| {
                    ca_time = time;
                    CaOutcome::CheckedIn(outcome)
                },
            )
        }
        CaRequestKind::Return(list) => {
            let (certificate, csr) = credentials(&identity);
            let body = ReturnRequest { certificate, csr, list: Bytes(list) };
            post_json(endpoint, RETURN_PATH, &body, now).map(|IgnoredAny| CaOutcome::Done)
        }
        CaRequestKind::Leave => post_leave(endpoint, &identity, now).map(|()| CaOutcome::Done),
    };

    if let Err(Reason::ClockSkew { ca_time: time, .. }) = outcome {
        ca_time = Some(time);
    }

    let result = outcome
        .map_err(|error| CaFailure { reason: error.to_string(), is_refusal: error.is_refusal() });
    CaResponse { result, requested: Some(now), ca_time }
}

/// Renews a running member's certificate. If the CA refuses to renew it, enrols again with the
/// member's invite.
fn renew_or_enrol(
    host: &dyn Host,
    ca: &str,
    identity: &Identity,
    admission: Option<&Admission>,
    now: Wall,
) -> Result<Identity, Reason> {
    // The configured root may have been rotated out because its key leaked.
    let fingerprint = identity.root.fingerprint;

    if let Some(Admission::Token(token)) = admission {
        let token = PlatformToken { fingerprint, ..token.clone() };
        let previous = Some(identity.certificate.der());
        let jwt = read_token(host, &token)?;
        let enrolment =
            request_with_token(host, &token, &jwt, &identity.signer, previous, None, now)?;
        return Ok(enrolment.identity);
    }

    let der = identity.certificate.der();
    let renewal = request_renewal(host, ca, &identity.root, der, &identity.signer, now);
    let enrolment = match (renewal, admission) {
        (Err(error), Some(Admission::Invite(invite))) if error.may_be_unrenewable() => {
            let invite = Invite { ca: ca.to_owned(), fingerprint, ..invite.clone() };
            request_enrolment(host, &invite, &identity.signer, Some(der), None, now)
                .map_err(|failure| failure.after_renewal(error))?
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
    request_enrolment(&System, invite, key, None, addr, now).map_err(EnrolError)
}

/// Requests a renewed certificate, with the same id and key, from the CA at `ca` (`host:port`).
/// Writes nothing to disk.
///
/// # Errors
/// Returns an [`EnrolError`] if the CA is unreachable, rejects the request or sends an invalid
/// response.
pub fn renew(ca: &str, identity: &Identity, now: Wall) -> Result<Enrolment, EnrolError> {
    request_renewal(&System, ca, &identity.root, identity.certificate.der(), &identity.signer, now)
        .map_err(EnrolError)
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
    let ca = Endpoint::new(&System, ca, &identity.root);
    post_check_in(ca, identity, addr, interval.as_secs() + 1, true, Vec::new(), now)
        .map(|(outcome, _)| outcome)
        .map_err(EnrolError)
}

/// Notifies the CA at `ca` (`host:port`) that this member is leaving, so that it is no longer
/// handed out as a contact.
///
/// # Errors
/// Returns an [`EnrolError`] if the request fails.
pub fn leave(ca: &str, identity: &Identity, now: Wall) -> Result<(), EnrolError> {
    post_leave(Endpoint::new(&System, ca, &identity.root), identity, now).map_err(EnrolError)
}

fn post_leave(ca: Endpoint<'_>, identity: &Identity, now: Wall) -> Result<(), Reason> {
    post_check_in(ca, identity, None, 0, false, Vec::new(), now).map(drop)
}

/// Returns the outcome, and the time according to the CA's clock.
fn post_check_in(
    ca: Endpoint<'_>,
    identity: &Identity,
    addr: Option<Contact>,
    again_s: u64,
    has_joined: bool,
    held: Vec<String>,
    now: Wall,
) -> Result<(CheckInOutcome, Option<Wall>), Reason> {
    let (certificate, csr) = credentials(identity);
    let root = Some(Bytes(identity.root.der().to_vec()));
    let body = CheckInRequest { certificate, csr, addr, again_s, has_joined, held, root };

    let CheckInResponse { lists, held, roots, contacts, source, is_reached, now_ms } =
        post_json(ca, CHECK_IN_PATH, &body, now)?;

    let outcome = CheckInOutcome {
        revocations: lists.into_iter().map(|Bytes(list)| list).collect(),
        roots: roots.into_iter().map(|Bytes(root)| root).collect(),
        held,
        contacts,
        source,
        is_reachable: is_reached,
    };
    Ok((outcome, now_ms.map(Wall::from_unix_millis)))
}

/// Returns the certificate and the proof of possession of its key.
fn credentials(identity: &Identity) -> (Bytes, Bytes) {
    (Bytes(identity.certificate.der().to_vec()), Bytes(generate_csr(&identity.signer)))
}
