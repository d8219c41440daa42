//! The CA's HTTP service as a function that any server can host.

use super::{Ca, Enrolled, Refusal, invites::secret_hash, reach};
use crate::{
    enrol::protocol::{
        Bytes, CALL_PATH, CallAnswer, CallRequest, CertificateAnswer, Code, ENROL_PATH, EnrolRequest,
        ErrorAnswer, RENEW_PATH, RenewRequest,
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

/// Size of a request's body. Ours have about 700 bytes. A server need not read more.
pub const BODY_MAX: usize = 8 * 1024;
/// Requests without effect that one source may send at once. Someone who tries wrong invites stays below it.
/// Requests that enrol a new member do not count, since each uses up an invite.
pub const BURST: u32 = 20;
/// After that, one more is allowed per interval.
pub const REFILL: Duration = Duration::from_secs(1);

/// The answer to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The HTTP status.
    pub status: u16,
    /// JSON.
    pub body: Vec<u8>,
}

/// The CA's HTTP service: `POST /v1/enrol`, `/v1/renew` and `/v1/call`. Can be shared between connections.
#[derive(Debug)]
pub struct Service {
    ca: Arc<Ca>,
    /// How many contacts a new member gets.
    contacts: usize,
    is_probing: bool,
    /// Limits per host, however many addresses it has.
    sources: Mutex<KeyedRateLimiter<IpAddr>>,
    /// Limits per member and per invite.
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

    /// Gives new members at most `contacts` addresses of other members, up to [`CONTACTS_MAX`]. Invites
    /// contain some more.
    #[must_use]
    pub fn telling(mut self, contacts: usize) -> Self {
        self.contacts = contacts;
        self
    }

    /// Checks whether members can be reached at their advertised addresses, and tells them. A call may then
    /// take a second longer.
    #[must_use]
    pub fn probing(mut self) -> Self {
        self.is_probing = true;
        self
    }

    /// The CA.
    pub fn ca(&self) -> &Arc<Ca> {
        &self.ca
    }

    /// Answers one request. Blocks for the disk, a few ms.
    ///
    /// A source may send [`BURST`] requests without effect, and then one per [`REFILL`]. Successful
    /// enrolments and punctual calls of members do not count. Members, and those who have a valid invite, get
    /// an allowance of their own, so that others behind the same address cannot lock them out.
    pub fn handle(&self, now: Now, source: IpAddr, method: &str, path: &str, body: &[u8]) -> Answer {
        let host = host_of(source);
        // This verifies the requester twice, which costs less than the TLS handshake before it.
        let known = match lock(&self.sources).admits(&host, now.mono) {
            true => None,
            false => match self.known_asker(now, path, body) {
                Some(known) if lock(&self.known).admits(&known, now.mono) => Some(known),
                _ => return problem(429, Code::TooMany, "too many useless requests: wait a little"),
            },
        };
        let result = self.answer(now, source, method, path, body);
        let (answer, is_useful) = result.unwrap_or_else(|refusal| (refusal, false));
        match known {
            _ if is_useful => {}
            Some(known) => lock(&self.known).charge(known, now.mono),
            None => lock(&self.sources).charge(host, now.mono),
        }
        answer
    }

    /// The member that has proved its identity, or the invite that the requester has.
    fn known_asker(&self, now: Now, path: &str, body: &[u8]) -> Option<[u8; 32]> {
        if body.len() > BODY_MAX {
            return None;
        }
        let (certificate, csr) = match path {
            ENROL_PATH => {
                let secret = parse::<EnrolRequest>(body).ok()?.secret;
                let invite = secret_hash(&parse_base32(&secret)?);
                return self.ca.knows_invite(&invite).ok()?.then_some(invite);
            }
            RENEW_PATH => parse::<RenewRequest>(body).map(|renew| (renew.certificate, renew.csr)).ok()?,
            CALL_PATH => parse::<CallRequest>(body).map(|call| (call.certificate, call.csr)).ok()?,
            _ => return None,
        };
        self.ca.holder(&certificate.0, &csr.0, now.wall).ok().map(|held| held.id.0)
    }

    /// The answer to a body that exceeds [`BODY_MAX`], which need not be read completely.
    pub fn too_large() -> Answer {
        problem(413, Code::TooLarge, &format!("more than {BODY_MAX} bytes"))
    }

    fn answer(
        &self,
        now: Now,
        source: IpAddr,
        method: &str,
        path: &str,
        body: &[u8],
    ) -> Result<(Answer, bool), Answer> {
        if body.len() > BODY_MAX {
            return Err(Self::too_large());
        }
        let enrolled = match (method, path) {
            ("POST", ENROL_PATH) => {
                let EnrolRequest { secret, csr, addr } = parse(body)?;
                let secret = parse_base32(&secret)
                    .ok_or_else(|| problem(400, Code::Malformed, "`secret` is not an invite's"))?;
                addr.as_ref().map_or(Ok(()), reachable)?;
                self.ca.enrol(&secret, &csr.0, addr, &from(source), now.wall)
            }
            ("POST", RENEW_PATH) => {
                let RenewRequest { certificate, csr } = parse(body)?;
                self.ca.renew(&certificate.0, &csr.0, &from(source), now.wall)
            }
            ("POST", CALL_PATH) => {
                let call: CallRequest = parse(body)?;
                call.addr.as_ref().map_or(Ok(()), reachable)?;
                return self.call(now, source, &call).map_err(|refusal| refused(&refusal));
            }
            (_, ENROL_PATH | RENEW_PATH | CALL_PATH) => {
                return Err(problem(405, Code::NotFound, "only POST"));
            }
            _ => {
                let paths = format!("only {ENROL_PATH}, {RENEW_PATH} and {CALL_PATH}");
                return Err(problem(404, Code::NotFound, &paths));
            }
        };
        let enrolled = enrolled.map_err(|refusal| refused(&refusal))?;
        let is_new = !enrolled.again;
        Ok((self.granted(now, enrolled), is_new))
    }

    /// Handles a member's call.
    fn call(&self, now: Now, source: IpAddr, call: &CallRequest) -> Result<(Answer, bool), Refusal> {
        let CallRequest { certificate, csr, addr, again_s } = call;
        let again = Duration::from_secs(*again_s);
        let (contacts, is_early) = match self.ca.call(&certificate.0, &csr.0, *addr, again, now.wall) {
            Ok((mut contacts, is_early)) => {
                contacts.addrs.truncate(self.contacts);
                (Some(contacts), is_early)
            }
            // The list contains this member, and is signed so that the member can check it.
            Err(Refusal::Revoked) => (None, true),
            Err(refusal) => return Err(refusal),
        };
        let list = self.ca.revocations()?.map(|list| Bytes(list.signed().bytes().to_vec()));
        // An early caller may want to flood the address.
        let probed = addr.filter(|_| self.is_probing && !is_early);
        let is_reached = probed.and_then(|addr| is_reached(addr, source));
        Ok((json(200, &CallAnswer { list, contacts, source: Some(source), is_reached }), !is_early))
    }

    fn granted(&self, now: Now, mut enrolled: Enrolled) -> Answer {
        enrolled.contacts.addrs.truncate(self.contacts);
        json(
            200,
            &CertificateAnswer {
                certificate: Bytes(enrolled.certificate),
                root: Bytes(self.ca.root().bundle()),
                contacts: enrolled.contacts,
                now_ms: now.wall.0,
            },
        )
    }
}

fn lock<Asker>(limiter: &Mutex<KeyedRateLimiter<Asker>>) -> MutexGuard<'_, KeyedRateLimiter<Asker>> {
    // A poisoned lock is fine: at most a counter is off by one.
    limiter.lock().unwrap_or_else(PoisonError::into_inner)
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Answer> {
    serde_json::from_slice(body).map_err(|error| problem(400, Code::Malformed, &error.to_string()))
}

/// The source as written to the log.
fn from(source: IpAddr) -> String {
    source.to_canonical().to_string()
}

/// Rejects addresses that cannot be reached.
fn reachable(addr: &SocketAddr) -> Result<(), Answer> {
    if addr.port() != 0 && !addr.ip().is_unspecified() && !addr.ip().is_multicast() {
        return Ok(());
    }
    Err(problem(400, Code::Malformed, "`addr` cannot be reached by others"))
}

/// Whether the CA can reach the member at `addr`; `None` if that cannot be found out.
fn is_reached(addr: SocketAddr, source: IpAddr) -> Option<bool> {
    if addr.ip().to_canonical().is_loopback() && !source.to_canonical().is_loopback() {
        return Some(false);
    }
    reach::answers(addr).ok()
}

fn refused(refusal: &Refusal) -> Answer {
    let (status, code) = match refusal {
        Refusal::UnknownInvite => (403, Code::UnknownInvite),
        Refusal::ExpiredInvite => (403, Code::ExpiredInvite),
        Refusal::UsedUpInvite => (403, Code::UsedUpInvite),
        Refusal::WithdrawnInvite => (403, Code::WithdrawnInvite),
        Refusal::NotRenewable => (403, Code::NotRenewable),
        Refusal::Revoked => (403, Code::Revoked),
        Refusal::Csr(CsrError::Malformed | CsrError::NoProof | CsrError::WrongKind) => (400, Code::BadCsr),
        Refusal::Ca(error) => {
            // Do not reveal internal problems.
            tracing::error!(%error, "the CA cannot issue");
            return problem(503, Code::Unavailable, "the CA cannot issue now");
        }
    };
    problem(status, code, &refusal.to_string())
}

fn problem(status: u16, error: Code, message: &str) -> Answer {
    json(status, &ErrorAnswer { error, message: message.to_owned() })
}

fn json(status: u16, body: &impl Serialize) -> Answer {
    Answer { status, body: serde_json::to_vec(body).expect("strings and numbers") }
}

#[cfg(test)]
mod tests;
