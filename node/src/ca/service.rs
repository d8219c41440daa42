//! The CA's HTTP service, implemented as a plain function that any server can host.

use super::{Ca, Enrolled, Refusal, invites::secret_hash, reach};
use crate::{
    enrol::protocol::{
        Bytes, CHECK_IN_PATH, CertificateResponse, CheckInRequest, CheckInResponse, Code,
        ENROL_PATH, EnrolRequest, ErrorResponse, RENEW_PATH, RenewRequest,
    },
    limits::{CONTACTS_MAX, rate::KeyedRateLimiter},
    pki::{authority::CsrError, invite::parse_base32},
    types::addr::host_of,
};
use ifrit_core::Now;
use serde::{Serialize, de::DeserializeOwned};
use std::{
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

/// Maximum size of a request body. Members send about 700 bytes. A server need not read beyond this
/// limit.
pub const BODY_MAX: usize = 8 * 1024;
/// Maximum burst of unproductive requests from one source. High enough for a user who tries a few
/// wrong invites. Requests that enrol a new member do not count, since each consumes an invite.
pub const BURST: u32 = 20;
/// Interval at which one more request is allowed once [`BURST`] is exhausted.
pub const REFILL: Duration = Duration::from_secs(1);

/// An HTTP response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The HTTP status code.
    pub status: u16,
    /// The JSON body.
    pub body: Vec<u8>,
}

/// The CA's HTTP service: `POST /v1/enrol`, `/v1/renew` and `/v1/call`. Can be shared between
/// connections.
#[derive(Debug)]
pub struct Service {
    ca: Arc<Ca>,
    /// Number of contacts given to a new member.
    contacts: usize,
    is_probing: bool,
    /// Rate limiter keyed by host, regardless of how many addresses the host has.
    sources: Mutex<KeyedRateLimiter<IpAddr>>,
    /// Rate limiter keyed by member or invite.
    known: Mutex<KeyedRateLimiter<[u8; 32]>>,
}

impl Service {
    /// Creates a service for `ca`.
    pub fn new(ca: Arc<Ca>) -> Self {
        Self {
            ca,
            contacts: CONTACTS_MAX,
            is_probing: false,
            sources: Mutex::new(KeyedRateLimiter::new(BURST, REFILL)),
            known: Mutex::new(KeyedRateLimiter::new(BURST, REFILL)),
        }
    }

    /// Sets the maximum number of contacts given to a new member, up to [`CONTACTS_MAX`]. Invites
    /// contain additional contacts.
    #[must_use]
    pub fn with_contacts(mut self, contacts: usize) -> Self {
        self.contacts = contacts;
        self
    }

    /// Enables probing of each member's advertised address. The result is reported to the member.
    /// Probing can delay a check-in by up to a second.
    #[must_use]
    pub fn with_probing(mut self) -> Self {
        self.is_probing = true;
        self
    }

    /// Returns the underlying CA.
    pub fn ca(&self) -> &Arc<Ca> {
        &self.ca
    }

    /// Handles one request. Blocks on disk I/O for a few milliseconds.
    ///
    /// Each source may send [`BURST`] unproductive requests, and then one per [`REFILL`].
    /// Successful enrolments and on-schedule check-ins do not count. Members and holders of a valid
    /// invite have a separate quota, so that other clients behind the same address cannot lock them
    /// out.
    pub fn handle(
        &self,
        now: Now,
        source: IpAddr,
        method: &str,
        path: &str,
        body: &[u8],
    ) -> Response {
        let host = host_of(source);
        // A rate-limited client is authenticated both here and in `dispatch`, which is still
        // cheaper than the TLS handshake.
        let known = match lock(&self.sources).admits(&host, now.mono) {
            true => None,
            false => match self.identify_client(now, path, body) {
                Some(known) if lock(&self.known).admits(&known, now.mono) => Some(known),
                _ => {
                    return error_response(
                        429,
                        Code::TooMany,
                        "too many requests: try again later",
                    );
                }
            },
        };
        let result = self.dispatch(now, source, method, path, body);
        let (response, is_productive) = result.unwrap_or_else(|refusal| (refusal, false));
        match known {
            _ if is_productive => {}
            Some(known) => lock(&self.known).charge(known, now.mono),
            None => lock(&self.sources).charge(host, now.mono),
        }
        response
    }

    /// Returns the client's rate limit key: its member ID if it authenticates as a member, or the
    /// hash of its invite.
    fn identify_client(&self, now: Now, path: &str, body: &[u8]) -> Option<[u8; 32]> {
        if body.len() > BODY_MAX {
            return None;
        }
        let (certificate, csr) = match path {
            ENROL_PATH => {
                let secret = parse::<EnrolRequest>(body).ok()?.secret;
                let invite = secret_hash(&parse_base32(&secret)?);
                return self.ca.has_invite(&invite).ok()?.then_some(invite);
            }
            RENEW_PATH => {
                parse::<RenewRequest>(body).map(|renew| (renew.certificate, renew.csr)).ok()?
            }
            CHECK_IN_PATH => {
                parse::<CheckInRequest>(body).map(|req| (req.certificate, req.csr)).ok()?
            }
            _ => return None,
        };
        self.ca.authenticate(&certificate.0, &csr.0, now.wall).ok().map(|verified| verified.id.0)
    }

    /// Returns the response for a body that exceeds [`BODY_MAX`]. The rest of the body need not be
    /// read.
    pub fn too_large() -> Response {
        error_response(413, Code::TooLarge, &format!("request body exceeds {BODY_MAX} bytes"))
    }

    fn dispatch(
        &self,
        now: Now,
        source: IpAddr,
        method: &str,
        path: &str,
        body: &[u8],
    ) -> Result<(Response, bool), Response> {
        if body.len() > BODY_MAX {
            return Err(Self::too_large());
        }
        let enrolled = match (method, path) {
            ("POST", ENROL_PATH) => {
                let EnrolRequest { secret, csr, addr } = parse(body)?;
                let secret = parse_base32(&secret).ok_or_else(|| {
                    error_response(400, Code::Malformed, "`secret` is not a valid invite secret")
                })?;
                addr.as_ref().map_or(Ok(()), validate_addr)?;
                self.ca.enrol(&secret, &csr.0, addr, &format_source(source), now.wall)
            }
            ("POST", RENEW_PATH) => {
                let RenewRequest { certificate, csr } = parse(body)?;
                self.ca.renew(&certificate.0, &csr.0, &format_source(source), now.wall)
            }
            ("POST", CHECK_IN_PATH) => {
                let request: CheckInRequest = parse(body)?;
                request.addr.as_ref().map_or(Ok(()), validate_addr)?;
                return self
                    .check_in(now, source, &request)
                    .map_err(|refusal| refusal_response(&refusal));
            }
            (_, ENROL_PATH | RENEW_PATH | CHECK_IN_PATH) => {
                return Err(error_response(405, Code::NotFound, "method not allowed: use POST"));
            }
            _ => {
                let paths =
                    format!("unknown path: expected {ENROL_PATH}, {RENEW_PATH} or {CHECK_IN_PATH}");
                return Err(error_response(404, Code::NotFound, &paths));
            }
        };
        let enrolled = enrolled.map_err(|refusal| refusal_response(&refusal))?;
        let is_new = !enrolled.is_duplicate;
        Ok((self.certificate_response(now, enrolled), is_new))
    }

    fn check_in(
        &self,
        now: Now,
        source: IpAddr,
        check_in: &CheckInRequest,
    ) -> Result<(Response, bool), Refusal> {
        let CheckInRequest { certificate, csr, addr, again_s } = check_in;
        let interval = Duration::from_secs(*again_s);
        let (contacts, is_early) =
            match self.ca.check_in(&certificate.0, &csr.0, *addr, interval, now.wall) {
                Ok((mut contacts, is_early)) => {
                    contacts.addrs.truncate(self.contacts);
                    (Some(contacts), is_early)
                }
                // Respond with the signed list, so that the member can verify its own revocation.
                Err(Refusal::Revoked) => (None, true),
                Err(refusal) => return Err(refusal),
            };
        let list = self.ca.revocations()?.map(|list| Bytes(list.signed().bytes().to_vec()));
        // Do not probe on early check-ins, which could be used to flood the address.
        let probed = if self.is_probing && !is_early { *addr } else { None };
        let is_reached = probed.and_then(|addr| probe_member(addr, source));
        Ok((
            json(200, &CheckInResponse { list, contacts, source: Some(source), is_reached }),
            !is_early,
        ))
    }

    fn certificate_response(&self, now: Now, mut enrolled: Enrolled) -> Response {
        enrolled.contacts.addrs.truncate(self.contacts);
        json(
            200,
            &CertificateResponse {
                certificate: Bytes(enrolled.certificate),
                root: Bytes(self.ca.root().bundle()),
                contacts: enrolled.contacts,
                now_ms: now.wall.0,
            },
        )
    }
}

fn lock<K>(limiter: &Mutex<KeyedRateLimiter<K>>) -> MutexGuard<'_, KeyedRateLimiter<K>> {
    // Lock poisoning is harmless: at worst, a counter is off by one.
    limiter.lock().unwrap_or_else(PoisonError::into_inner)
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Response> {
    serde_json::from_slice(body)
        .map_err(|error| error_response(400, Code::Malformed, &error.to_string()))
}

/// Formats a source address for the audit log.
fn format_source(source: IpAddr) -> String {
    source.to_canonical().to_string()
}

/// Rejects addresses that peers cannot connect to.
fn validate_addr(addr: &SocketAddr) -> Result<(), Response> {
    if addr.port() != 0 && !addr.ip().is_unspecified() && !addr.ip().is_multicast() {
        return Ok(());
    }
    Err(error_response(400, Code::Malformed, "`addr` is not reachable by other members"))
}

/// Returns whether the CA can reach the member at `addr`, or `None` if this cannot be determined.
fn probe_member(addr: SocketAddr, source: IpAddr) -> Option<bool> {
    if addr.ip().to_canonical().is_loopback() && !source.to_canonical().is_loopback() {
        return Some(false);
    }
    reach::probe(addr).ok()
}

fn refusal_response(refusal: &Refusal) -> Response {
    let (status, code) = match refusal {
        Refusal::UnknownInvite => (403, Code::UnknownInvite),
        Refusal::ExpiredInvite => (403, Code::ExpiredInvite),
        Refusal::UsedUpInvite => (403, Code::UsedUpInvite),
        Refusal::WithdrawnInvite => (403, Code::WithdrawnInvite),
        Refusal::NotRenewable => (403, Code::NotRenewable),
        Refusal::Revoked => (403, Code::Revoked),
        Refusal::Csr(CsrError::Malformed | CsrError::NoProof | CsrError::UnsupportedAlgorithm) => {
            (400, Code::BadCsr)
        }
        Refusal::Ca(error) => {
            // Do not expose internal errors to clients.
            tracing::error!(%error, "failed to issue a certificate");
            return error_response(
                503,
                Code::Unavailable,
                "the CA is currently unable to issue certificates",
            );
        }
    };
    error_response(status, code, &refusal.to_string())
}

fn error_response(status: u16, error: Code, message: &str) -> Response {
    json(status, &ErrorResponse { error, message: message.to_owned() })
}

fn json(status: u16, body: &impl Serialize) -> Response {
    Response {
        status,
        body: serde_json::to_vec(body).expect("responses contain only strings and numbers"),
    }
}

#[cfg(test)]
mod tests;
