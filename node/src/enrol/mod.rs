//! Enrolment and renewal: gets certificates from the CA over HTTPS.
//!
//! All functions here block on name look-up, TCP and disk, with a time limit. Drivers call them on threads
//! that may block.
//!
//! The CA's service shows its root certificate in the TLS handshake. The root must have the fingerprint in
//! the invite, and must have issued the service's certificate. Nothing is sent before that check, least of
//! all the invite's secret.

#[expect(
    clippy::disallowed_methods,
    reason = "it waits on a socket, with a deadline; no protocol time is involved"
)]
pub(crate) mod https;
mod open;
pub(crate) mod protocol;
#[cfg(all(test, feature = "ca"))]
mod tests;

pub use self::{
    open::{OpenError, create_open_network, join_open_network, join_open_network_in},
    protocol::CALL_PATH,
};

use self::protocol::{
    Bytes, CallAnswer, CallRequest, CertificateAnswer, Code, ENROL_PATH, EnrolRequest, ErrorAnswer,
    RENEW_PATH, RenewRequest,
};
use crate::{
    limits::CONTACTS_MAX,
    pki::{
        authority::generate_csr,
        identity::{Identity, IdentityError, generate_key},
        invite::{Invite, InviteError, base32},
    },
    proto::Contacts,
    store::{Store, StoreError, load_key_of, save_key},
};
use ifrit_core::{
    Wall,
    crypto::{Hash, P256Signer},
};
use serde::{Serialize, de::DeserializeOwned};
use std::{
    collections::BTreeSet,
    io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// Time limit for a whole exchange with the CA, except for the name look-up.
pub const DEADLINE: Duration = Duration::from_secs(20);

/// The result of an enrolment.
#[derive(Clone, Debug)]
pub struct Enrolment {
    /// The member's identity.
    pub identity: Identity,
    /// Members to contact first.
    pub contacts: Contacts,
}

/// The CA's answer to a call.
#[derive(Clone, Debug)]
pub struct News {
    /// The latest revocation list as signed by the CA; `None` if no member was ever revoked. The core checks
    /// its signature.
    pub revocations: Option<Vec<u8>>,
    /// Other members; `None` if this one is revoked.
    pub contacts: Option<Contacts>,
    /// The source address of the call, as the CA sees it.
    pub source: Option<IpAddr>,
    /// Whether the CA could reach this member at its advertised address, if it has tried.
    pub is_reached: Option<bool>,
}

/// Why enrolment failed. The generated key stays in the directory, so that a repeated request with the same
/// invite gets the same certificate if the answer was lost.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EnrolError {
    /// The text is not an invite.
    #[error(transparent)]
    Invite(#[from] InviteError),
    /// The CA does not answer, or not in time.
    #[error("cannot reach the CA at {ca}: {source}; is `ifrit ca serve` running there?")]
    Unreachable {
        /// The CA's address.
        ca: String,
        /// The cause.
        source: io::Error,
    },
    /// Another CA answers at this address.
    #[error(
        "the CA at {ca} has another root than the invite: ask for a new invite; if this happens again, \
             someone intercepts the connection to the CA"
    )]
    WrongFingerprint {
        /// The CA's address.
        ca: String,
    },
    /// According to this machine's clock, a certificate is not valid.
    #[error("{0}")]
    Clock(String),
    /// The CA never issued this invite, or has forgotten it.
    #[error("the CA does not know this invite: was it made for another CA, or long ago? Ask for a new one")]
    UnknownInvite,
    /// The invite has expired.
    #[error("the invite has expired: ask for a new one")]
    ExpiredInvite,
    /// The invite was used as often as allowed.
    #[error("the invite is used up: ask for a new one")]
    UsedUpInvite,
    /// The operator has withdrawn the invite.
    #[error("the invite was withdrawn: ask for a new one")]
    WithdrawnInvite,
    /// This machine has sent too many invalid requests.
    #[error("the CA limits requests from this machine: try again in a minute")]
    TooMany,
    /// Only a member's current certificate can be renewed.
    #[error(
        "the CA does not renew this certificate (expired, or not one of its own): enrol again with an invite"
    )]
    NotRenewable,
    /// The CA has revoked this member.
    #[error("the CA has revoked this member: enrol again, in another directory and with a new invite")]
    Revoked,
    /// The CA refuses for another reason.
    #[error("the CA refuses: {0}")]
    Refused(String),
    /// The server is not an Ifrit CA.
    #[error("what answers at {ca} is not an Ifrit CA: {what}")]
    Malformed {
        /// The server's address.
        ca: String,
        /// What is wrong.
        what: String,
    },
    /// The CA's answer contains no valid identity.
    #[error("the CA's answer: {0}")]
    Identity(IdentityError),
    /// The directory cannot be written.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl EnrolError {
    /// Whether the same call may succeed later without any change.
    pub fn is_temporary(&self) -> bool {
        matches!(self, Self::Unreachable { .. } | Self::TooMany)
    }
}

/// Enrols with `invite`, and saves the key, certificate, root and contacts in the store's directory.
///
/// `addrs` are the addresses where others will reach this member. The CA gives the first one to members that
/// enrol later.
///
/// # Errors
/// [`EnrolError`]. The key stays in the directory, and the next try uses it.
pub fn enrol(
    invite: &str,
    store: &mut Store,
    addrs: &[SocketAddr],
    now: Wall,
) -> Result<Identity, EnrolError> {
    let invite: Invite = invite.parse()?;
    let key = key_in(store)?;
    let enrolment = request(&invite, &key, addrs.first().copied(), now)?;
    let mut contacts = enrolment.contacts;
    contacts.addrs.extend(invite.members.iter().filter(|member| !addrs.contains(member)));
    let mut known = BTreeSet::new();
    contacts.addrs.retain(|contact| known.insert(*contact));
    store.save_contacts(contacts)?;
    store.save_ca(&invite.ca)?;
    enrolment.identity.save(store.dir()).map_err(StoreError::from)?;
    Ok(enrolment.identity)
}

/// The key of an interrupted enrolment, or a new one, which is saved before it is used.
pub(crate) fn key_in(store: &Store) -> Result<P256Signer, StoreError> {
    match load_key_of(store.dir()) {
        Ok(Some(key)) => return Ok(key),
        // No certificate was issued for it, so nothing is lost.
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
/// [`EnrolError`].
pub fn request(
    invite: &Invite,
    key: &P256Signer,
    addr: Option<SocketAddr>,
    now: Wall,
) -> Result<Enrolment, EnrolError> {
    let body = EnrolRequest { secret: base32(&invite.secret), csr: Bytes(generate_csr(key)), addr };
    enrolment(&invite.ca, &invite.fingerprint, ENROL_PATH, &body, key, now)
}

/// Requests a renewed certificate with the same id and key from the CA at `ca` (`host:port`) (R14). Writes
/// nothing to disk.
///
/// # Errors
/// [`EnrolError`].
pub fn renew(ca: &str, identity: &Identity, now: Wall) -> Result<Enrolment, EnrolError> {
    let csr = Bytes(generate_csr(&identity.signer));
    let body = RenewRequest { certificate: Bytes(identity.certificate.der().to_vec()), csr };
    enrolment(ca, &identity.root.fingerprint, RENEW_PATH, &body, &identity.signer, now)
}

/// Tells the CA at `ca` (`host:port`) that this member is running, that others reach it at `addr`, and that
/// it calls again within `again`. The CA names such members to new ones.
///
/// # Errors
/// [`EnrolError`].
pub fn call(
    ca: &str,
    identity: &Identity,
    addr: Option<SocketAddr>,
    again: Duration,
    now: Wall,
) -> Result<News, EnrolError> {
    tell(ca, identity, addr, again.as_secs() + 1, now)
}

/// Tells the CA at `ca` (`host:port`) that this member leaves. The CA does not name it to new ones any more.
///
/// # Errors
/// [`EnrolError`].
pub fn leave(ca: &str, identity: &Identity, now: Wall) -> Result<(), EnrolError> {
    tell(ca, identity, None, 0, now).map(drop)
}

fn tell(
    ca: &str,
    identity: &Identity,
    addr: Option<SocketAddr>,
    again_s: u64,
    now: Wall,
) -> Result<News, EnrolError> {
    let certificate = Bytes(identity.certificate.der().to_vec());
    let csr = Bytes(generate_csr(&identity.signer));
    let body = CallRequest { certificate, csr, addr, again_s };
    let CallAnswer { list, contacts, source, is_reached } =
        ask(ca, &identity.root.fingerprint, CALL_PATH, &body, now)?;
    Ok(News { revocations: list.map(|list| list.0), contacts, source, is_reached })
}

/// The body of a successful answer.
fn told(ca: &str, (status, answer): (u16, Vec<u8>)) -> Result<Vec<u8>, EnrolError> {
    if status == 200 {
        return Ok(answer);
    }
    let what = format!("HTTP status {status}");
    let malformed = |_| EnrolError::Malformed { ca: ca.to_owned(), what };
    Err(refused(serde_json::from_slice(&answer).map_err(malformed)?))
}

fn ask<T: DeserializeOwned>(
    ca: &str,
    fingerprint: &Hash,
    path: &str,
    body: &impl Serialize,
    now: Wall,
) -> Result<T, EnrolError> {
    let body = serde_json::to_vec(body).expect("strings and numbers");
    let answer = told(ca, https::post(ca, fingerprint, path, &body, now)?)?;
    let malformed =
        |error: serde_json::Error| EnrolError::Malformed { ca: ca.to_owned(), what: error.to_string() };
    serde_json::from_slice(&answer).map_err(malformed)
}

fn enrolment(
    ca: &str,
    fingerprint: &Hash,
    path: &str,
    body: &impl Serialize,
    key: &P256Signer,
    now: Wall,
) -> Result<Enrolment, EnrolError> {
    let mut granted: CertificateAnswer = ask(ca, fingerprint, path, body, now)?;
    let identity =
        Identity::new(&granted.root.0, &granted.certificate.0, key.clone()).map_err(EnrolError::Identity)?;
    // A successor of the known root is signed by the known root.
    if !identity.root.matches_fingerprint(fingerprint) {
        return Err(EnrolError::WrongFingerprint { ca: ca.to_owned() });
    }
    identity.check_dates(now).map_err(|error| EnrolError::Clock(error.to_string()))?;
    granted.contacts.addrs.truncate(CONTACTS_MAX);
    Ok(Enrolment { identity, contacts: granted.contacts })
}

fn refused(problem: ErrorAnswer) -> EnrolError {
    match problem.error {
        Code::UnknownInvite => EnrolError::UnknownInvite,
        Code::ExpiredInvite => EnrolError::ExpiredInvite,
        Code::UsedUpInvite => EnrolError::UsedUpInvite,
        Code::WithdrawnInvite => EnrolError::WithdrawnInvite,
        Code::TooMany => EnrolError::TooMany,
        Code::NotRenewable => EnrolError::NotRenewable,
        Code::Revoked => EnrolError::Revoked,
        _ => EnrolError::Refused(problem.message.chars().take(200).filter(|c| !c.is_control()).collect()),
    }
}
