//! The CA's HTTP service, implemented as a plain function that any server can host.

use super::{
    Ca, Enrolled, Refusal,
    caller::{Applicant, Caller, Holder},
    presence::{Presence, Survey},
    tokens::{TokenError, Trust, Workload},
};
use ifrit_core::{
    MemberId, Now, Wall, certificate::Certificate, crypto::PublicKey,
    internals::LISTS_ADVERTISED_MAX,
};
use ifrit_driver::enrol::protocol::{
    Bytes, CHECK_IN_PATH, CertificateResponse, CheckInRequest, CheckInResponse, ENROL_PATH,
    EnrolRequest, ErrorCode, ErrorResponse, RENEW_PATH, RETURN_PATH, RenewRequest, ReturnRequest,
    TOKEN_PATH,
};
use ifrit_driver::host::ProbeTarget;
use ifrit_node::{
    CONTACTS_MAX, Contact, Contacts,
    internals::{KeyedRateLimiter, host_of, list_id, parse_base32},
};
use serde::{Serialize, de::DeserializeOwned};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

/// Maximum size of a request body. Members usually send about 1.5 kB, but a full revocation list
/// takes 60 kB. A server need not read beyond this limit.
pub const BODY_MAX: usize = 64 * 1024;

/// Maximum number of revocation lists in a response. Members obtain the others from their peers, or
/// with their next check-in.
const LISTS_MAX: usize = 4;
/// Maximum burst of requests from one key, and of unauthenticated requests from one source. High
/// enough for a user who tries a few wrong invites.
pub(crate) const BURST: u32 = 20;
/// Interval at which one more request is allowed once [`BURST`] is exhausted.
pub(crate) const REFILL: Duration = Duration::from_secs(1);

/// Maximum burst of enrolments with one invite, enough for a large group that starts at once.
const INVITE_BURST: u32 = 1000;
/// Interval between further enrolments with one invite. Each holds the write lock for milliseconds.
const INVITE_REFILL: Duration = Duration::from_millis(50);

const PATHS: [&str; 5] = [ENROL_PATH, TOKEN_PATH, RENEW_PATH, CHECK_IN_PATH, RETURN_PATH];

/// An HTTP response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The HTTP status code.
    pub status: u16,
    /// The JSON body.
    pub body: Vec<u8>,
}

/// The CA's HTTP service: `POST /v1/enrol`, `/v1/token`, `/v1/renew`, `/v1/call` and
/// `/v1/revocations`. Can be shared between connections.
#[derive(Debug)]
pub struct HttpApi {
    ca: Arc<Ca>,
    /// Number of contacts given to a new member.
    contacts: usize,
    is_probing: bool,
    presence: Mutex<Presence>,
    trust: Mutex<Arc<Trust>>,
    /// Rate limiter keyed by host, regardless of how many addresses the host has.
    sources: Mutex<KeyedRateLimiter<IpAddr>>,
    /// Rate limiter keyed by the public key of a member or invite holder, or by a workload.
    known: Mutex<KeyedRateLimiter<Vec<u8>>>,
    /// Rate limiter keyed by the hash of an invite's secret.
    invites: Mutex<KeyedRateLimiter<[u8; 32]>>,
    requests: Mutex<RequestCounts>,
}

/// Number of requests by path and status. All unknown paths count as `other`.
pub type RequestCounts = BTreeMap<(&'static str, u16), u64>;

impl HttpApi {
    /// Creates a service for `ca`.
    pub fn new(ca: Arc<Ca>) -> Self {
        Self {
            ca,
            contacts: CONTACTS_MAX,
            is_probing: false,
            presence: Mutex::default(),
            trust: Mutex::default(),
            sources: Mutex::new(KeyedRateLimiter::new(BURST, REFILL)),
            known: Mutex::new(KeyedRateLimiter::new(BURST, REFILL)),
            invites: Mutex::new(KeyedRateLimiter::new(INVITE_BURST, INVITE_REFILL)),
            requests: Mutex::default(),
        }
    }

    /// Sets the maximum number of contacts given to a new member, up to [`CONTACTS_MAX`]. Invites
    /// contain additional contacts.
    #[must_use]
    pub fn with_contacts(mut self, contacts: usize) -> Self {
        self.contacts = contacts;
        self
    }

    /// Enables probing of each member's advertised address. The result is reported to the member,
    /// and shows promptly when the whole cluster has stopped. Probing can delay a check-in by a few
    /// seconds.
    #[must_use]
    pub fn with_probing(mut self) -> Self {
        self.is_probing = true;
        self
    }

    /// Replaces the rules and keys by which workloads enrol with a token. There are none by
    /// default.
    pub fn set_trust(&self, trust: Trust) {
        *self.trust.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(trust);
    }

    /// Returns the underlying CA.
    pub fn ca(&self) -> &Arc<Ca> {
        &self.ca
    }

    /// Returns the number of requests so far.
    pub fn requests(&self) -> RequestCounts {
        self.requests.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Handles one request. Blocks on disk I/O for a few milliseconds.
    ///
    /// Every authenticated request is charged to its key before it takes the database's write lock.
    /// Each key may send 20 requests, and then one per second. All other requests are
    /// charged to their source in the same way, so they cannot lock out members behind the same
    /// address.
    pub fn handle(
        &self,
        now: Now,
        source: IpAddr,
        method: &str,
        path: &str,
        body: &[u8],
    ) -> Response {
        let response = self.respond(now, source, method, path, body);

        let path = PATHS.into_iter().find(|known| *known == path).unwrap_or("other");
        let mut requests = self.requests.lock().unwrap_or_else(PoisonError::into_inner);
        *requests.entry((path, response.status)).or_default() += 1;
        response
    }

    fn respond(&self, now: Now, source: IpAddr, method: &str, path: &str, body: &[u8]) -> Response {
        let too_many =
            || error_response(429, ErrorCode::TooMany, "too many requests: try again later");

        if !self.ca.may_serve(now.mono) {
            return unavailable();
        }

        let request = match self.authenticate(now, method, path, body) {
            Ok(request) => request,
            Err(response) => {
                let is_allowed = charge(&self.sources, host_of(source), now);
                return if is_allowed { response } else { too_many() };
            }
        };
        if !self.charge_sender(&request, now) {
            return too_many();
        }

        self.execute(now, source, request).unwrap_or_else(|refusal| refuse(refusal, now.wall))
    }

    /// Charges a request to its key. An applicant chooses its key, so its invite is charged too.
    /// Returns `false` if a limit is exceeded.
    fn charge_sender(&self, request: &Request, now: Now) -> bool {
        if !charge(&self.known, request.sender().to_vec(), now) {
            return false;
        }

        match request {
            Request::Enrol(applicant, _) => charge(&self.invites, applicant.invite, now),
            _ => true,
        }
    }

    /// Returns the response for a body that exceeds [`BODY_MAX`]. The rest of the body need not be
    /// read.
    pub fn too_large() -> Response {
        error_response(413, ErrorCode::TooLarge, &format!("request body exceeds {BODY_MAX} bytes"))
    }

    /// Parses a request and identifies its sender, without taking the write lock.
    fn authenticate(
        &self,
        now: Now,
        method: &str,
        path: &str,
        body: &[u8],
    ) -> Result<Request, Response> {
        if body.len() > BODY_MAX {
            return Err(Self::too_large());
        }

        let refuse = |refusal| refuse(refusal, now.wall);
        let caller = |certificate: &Bytes, csr: &Bytes| {
            self.ca.authenticate(&certificate.0, &csr.0, now.wall).map_err(refuse)
        };
        match (method, path) {
            ("POST", ENROL_PATH) => {
                let EnrolRequest { secret, csr, addr, previous } = parse(body)?;
                let secret = parse_base32(&secret).ok_or_else(|| {
                    error_response(
                        400,
                        ErrorCode::Malformed,
                        "`secret` is not a valid invite secret",
                    )
                })?;
                validate_addr(addr.as_ref())?;

                let previous = previous.as_ref().map(|der| &der.0[..]);
                let applicant =
                    self.ca.screen(&secret, &csr.0, previous, now.wall).map_err(refuse)?;
                Ok(Request::Enrol(applicant, addr))
            }
            ("POST", TOKEN_PATH) => {
                let EnrolRequest { secret, csr, addr, previous } = parse(body)?;
                validate_addr(addr.as_ref())?;

                let trust = self.trust.lock().unwrap_or_else(PoisonError::into_inner).clone();
                let workload =
                    trust.verify(&secret, now.wall).map_err(|error| refuse(error.into()))?;
                let previous = previous.as_ref().map(|der| &der.0[..]);
                let holder = self.ca.screen_holder(&csr.0, previous, now.wall).map_err(refuse)?;
                Ok(Request::Token(workload, holder, addr))
            }
            ("POST", RENEW_PATH) => {
                let RenewRequest { certificate, csr } = parse(body)?;
                Ok(Request::Renew(caller(&certificate, &csr)?))
            }
            ("POST", CHECK_IN_PATH) => {
                let request: CheckInRequest = parse(body)?;
                validate_addr(request.addr.as_ref())?;
                Ok(Request::CheckIn(caller(&request.certificate, &request.csr)?, request))
            }
            ("POST", RETURN_PATH) => {
                let ReturnRequest { certificate, csr, list } = parse(body)?;
                Ok(Request::Return(caller(&certificate, &csr)?, list.0))
            }
            (_, ENROL_PATH | TOKEN_PATH | RENEW_PATH | CHECK_IN_PATH | RETURN_PATH) => {
                Err(error_response(405, ErrorCode::NotFound, "method not allowed: use POST"))
            }
            _ => {
                let paths = PATHS.join(", ");
                Err(error_response(
                    404,
                    ErrorCode::NotFound,
                    &format!("unknown path: expected {paths}"),
                ))
            }
        }
    }

    fn execute(&self, now: Now, source: IpAddr, request: Request) -> Result<Response, Refusal> {
        let from = format_source(source);
        self.ca.tick(now);
        self.presence().on_request(now.mono);

        Ok(match request {
            Request::Enrol(applicant, addr) => {
                let enrolled = self.ca.admit(&applicant, addr.clone(), &from, now.wall)?;
                self.on_enrolled(now, &enrolled, addr.as_ref());
                self.certificate_response(now, enrolled)
            }
            Request::Token(workload, holder, addr) => {
                let enrolled =
                    self.ca.admit_workload(&workload, &holder, addr.clone(), &from, now.wall)?;
                self.on_enrolled(now, &enrolled, addr.as_ref());
                self.certificate_response(now, enrolled)
            }
            Request::Renew(caller) => {
                let renewed = self.ca.renew_for(&caller, &from, now.wall)?;
                self.certificate_response(now, renewed)
            }
            Request::CheckIn(caller, request) => self.check_in(now, source, &caller, request)?,
            Request::Return(_, list) => {
                let is_accepted = self.ca.merge(&list, &from, now.wall)?;
                if is_accepted {
                    json(200, &serde_json::json!({}))
                } else {
                    error_response(
                        400,
                        ErrorCode::Malformed,
                        "`list` is not signed by the current root",
                    )
                }
            }
        })
    }

    fn presence(&self) -> MutexGuard<'_, Presence> {
        self.presence.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn on_enrolled(&self, now: Now, enrolled: &Enrolled, addr: Option<&Contact>) {
        // The root may have been rotated since. The member's first check-in then records it.
        let Ok(Certificate { id, .. }) = Certificate::parse(&enrolled.certificate, &self.ca.root())
        else {
            return;
        };

        // A member that is told that there are no others joins alone.
        if addr.is_some() && enrolled.contacts.others == Some(0) {
            self.presence().on_joined(id, addr, now.mono);
        } else {
            self.presence().on_enrolled(id, addr, now.mono);
        }
    }

    /// Handles the check-in of a member that has not joined. If the cluster has stopped, tells the
    /// member to start it again. Otherwise, makes sure that a full sample of contacts includes the
    /// member that checked in last.
    fn guide(
        &self,
        now: Now,
        id: MemberId,
        addr: Option<&Contact>,
        contacts: &mut Contacts,
    ) -> Result<(), Refusal> {
        let mut presence = self.presence();
        presence.on_joining(id, addr, now.mono);

        let mut stopped = None;
        if contacts.others.is_some_and(|others| others > 0) && presence.is_survey_due(now.mono) {
            let running = self.ca.running(&id, |it| presence.rules_out_survey(it, now.mono))?;
            stopped = presence.survey(&running, now.mono).map(|survey| (survey, running));
        }

        // Probes can take seconds, so the lock is released while they run.
        drop(presence);
        if let Some((survey, _)) = &stopped
            && !self.is_unanswered(survey)?
        {
            stopped = None;
        }

        // The lock ensures that only one member is told to start.
        let mut presence = self.presence();
        if let Some((survey, running)) = stopped
            && presence.is_unchanged(&survey)
        {
            tracing::info!(member = %id, "no joined member is left; this member starts the cluster again");
            self.ca.check_out(running, now.wall)?;
            contacts.others = Some(0);
        }

        if contacts.others == Some(0) {
            presence.on_joined(id, addr, now.mono);
        } else if let Some(latest) = presence.latest().filter(|latest| Some(*latest) != addr)
            && !contacts.addrs.contains(latest)
            && let Some(last) = contacts.addrs.get_mut(CONTACTS_MAX - 1)
        {
            // A member can make itself the latest, so the rest of the sample stays random.
            last.clone_from(latest);
        }
        Ok(())
    }

    /// Probes the survey's members. Returns `true` if none answers, or if probing is disabled.
    fn is_unanswered(&self, survey: &Survey) -> Result<bool, Refusal> {
        if !self.is_probing {
            return Ok(true);
        }

        let keys = self.ca.keys()?;
        let mut targets = Vec::new();
        for (member, contact) in &survey.members {
            // A survey contains only members that have enrolled or checked in, and both requests
            // record the key.
            let Some(key) = keys.get(member) else { continue };
            targets.extend(targets_of(*member, *key, contact));
        }

        Ok(matches!(self.ca.host.probe(&targets, &self.ca.root().params), Ok(false)))
    }

    /// Returns whether a member answers at any of its addresses, or `None` if this host cannot send
    /// to them.
    fn probe_caller(&self, caller: &Caller, contact: &Contact, source: IpAddr) -> Option<bool> {
        // Probing a remote member's loopback address would reach the CA's own host.
        let is_loopback = |ip: IpAddr| ip.to_canonical().is_loopback();
        let is_usable =
            |target: &ProbeTarget| is_loopback(source) || !is_loopback(target.addr.ip());

        let targets = Vec::from_iter(targets_of(caller.id, caller.key, contact).filter(is_usable));
        self.ca.host.probe(&targets, &self.ca.root().params).ok()
    }

    fn check_in(
        &self,
        now: Now,
        source: IpAddr,
        caller: &Caller,
        request: CheckInRequest,
    ) -> Result<Response, Refusal> {
        let CheckInRequest { addr, again_s, has_joined, held: member_lists, root, .. } = request;

        let interval = Duration::from_secs(again_s);
        let outcome = self.ca.check_in_for(caller, addr.clone(), interval, now.wall);
        let (contacts, is_early) = match outcome {
            Ok((mut contacts, is_early)) => {
                let id = caller.id;
                let addr = addr.as_ref();
                if again_s == 0 {
                    self.presence().on_left(&id);
                } else if has_joined {
                    self.presence().on_joined(id, addr, now.mono);
                } else {
                    self.guide(now, id, addr, &mut contacts)?;
                }

                contacts.addrs.truncate(self.contacts);
                (Some(contacts), is_early)
            }
            // Respond with the signed list, so that the member can verify its own revocation.
            // Counting the check-in as early skips the probe.
            Err(Refusal::Revoked) => (None, true),
            Err(refusal) => return Err(refusal),
        };

        let roots = self.reconcile_root(now, source, root)?;

        // A list that revokes the caller comes first, so that the limit never excludes it.
        let revocations = self.ca.revocations()?;
        let member_lists = BTreeSet::from_iter(member_lists);
        let mut missing: Vec<_> =
            revocations.lists().filter(|list| !member_lists.contains(&list_id(list))).collect();
        missing.sort_by_key(|list| !list.contains(&caller.id));
        let lists = missing
            .iter()
            .take(LISTS_MAX)
            .map(|list| Bytes(list.signed().bytes().to_vec()))
            .collect();
        let held = revocations.lists().take(LISTS_ADVERTISED_MAX).map(list_id).collect();

        // Do not probe on early check-ins, which could be used to flood the address.
        let probed = if self.is_probing && !is_early { addr } else { None };
        let is_reached = probed.and_then(|addr| self.probe_caller(caller, &addr, source));

        let response = CheckInResponse {
            lists,
            held,
            roots,
            contacts,
            source: Some(source),
            is_reached,
            now_ms: Some(now.wall.as_unix_millis()),
        };
        Ok(json(200, &response))
    }

    /// Handles a member whose root differs from the CA's. Adopts that root if a restore has lost
    /// it, and returns the bundles that lead to the current root.
    fn reconcile_root(
        &self,
        now: Now,
        source: IpAddr,
        member_root: Option<Bytes>,
    ) -> Result<Vec<Bytes>, Refusal> {
        let Some(Bytes(root)) = member_root.filter(|root| root.0 != self.ca.root().der()) else {
            return Ok(Vec::new());
        };
        self.ca.recover_root(&root, &format_source(source), now.wall)?;

        let mut bundles = self.ca.lineage()?;
        bundles.push(self.ca.root().bundle());
        Ok(bundles.into_iter().map(Bytes).collect())
    }

    fn certificate_response(&self, now: Now, mut enrolled: Enrolled) -> Response {
        enrolled.contacts.addrs.truncate(self.contacts);

        let response = CertificateResponse {
            certificate: Bytes(enrolled.certificate),
            root: Bytes(self.ca.root().bundle()),
            contacts: enrolled.contacts,
            now_ms: now.wall.as_unix_millis(),
        };
        json(200, &response)
    }
}

/// An authenticated request.
enum Request {
    Enrol(Applicant, Option<Contact>),
    Token(Workload, Holder, Option<Contact>),
    Renew(Caller),
    CheckIn(Caller, CheckInRequest),
    Return(Caller, Vec<u8>),
}

impl Request {
    /// Returns the key under which the request is rate limited.
    fn sender(&self) -> &[u8] {
        match self {
            Self::Enrol(applicant, _) => &applicant.key.0,
            // A certified key has its own limit, or a stolen token could starve its workload.
            Self::Token(_, holder, _) if holder.is_known => &holder.key.0,
            Self::Token(workload, ..) => &workload.tag,
            Self::Renew(caller) | Self::CheckIn(caller, _) | Self::Return(caller, _) => {
                &caller.key.0
            }
        }
    }
}

/// Charges one request to `key`. Returns `false` if that would exceed its limit.
fn charge<K: Ord>(limiter: &Mutex<KeyedRateLimiter<K>>, key: K, now: Now) -> bool {
    // Lock poisoning is harmless: at worst, a counter is off by one.
    let mut limiter = limiter.lock().unwrap_or_else(PoisonError::into_inner);
    let is_admitted = limiter.admits(&key, now.mono);
    if is_admitted {
        limiter.charge(key, now.mono);
    }
    is_admitted
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Response> {
    serde_json::from_slice(body)
        .map_err(|error| error_response(400, ErrorCode::Malformed, &error.to_string()))
}

/// Formats a source address for the audit log.
fn format_source(source: IpAddr) -> String {
    source.to_canonical().to_string()
}

/// Rejects addresses that peers cannot connect to.
fn validate_addr(contact: Option<&Contact>) -> Result<(), Response> {
    let is_valid = |addr: &SocketAddr| {
        addr.port() != 0 && !addr.ip().is_unspecified() && !addr.ip().is_multicast()
    };
    if contact.is_none_or(|contact| contact.addrs().iter().all(is_valid)) {
        return Ok(());
    }
    Err(error_response(400, ErrorCode::Malformed, "`addr` is not reachable by other members"))
}

fn targets_of(
    member: MemberId,
    key: PublicKey,
    contact: &Contact,
) -> impl Iterator<Item = ProbeTarget> {
    contact.addrs().iter().map(move |addr| ProbeTarget { member, key, addr: *addr })
}

fn unavailable() -> Response {
    error_response(503, ErrorCode::Unavailable, "the CA is currently unable to issue certificates")
}

/// Returns the response for a refusal. If the refusal depends on the CA's clock, the response
/// states the CA's time, so that the member can tell whether a wrong clock is the cause.
fn refuse(refusal: Refusal, now: Wall) -> Response {
    let (status, code) = match &refusal {
        // A fresh token, the issuer's keys or a corrected clock will arrive without the operator.
        Refusal::Token(TokenError::UnknownKey | TokenError::Expired | TokenError::Early)
        | Refusal::Ca(super::CaError(super::error::Reason::Restored)) => (403, ErrorCode::NotYet),
        Refusal::Token(_) | Refusal::NeedsToken => (403, ErrorCode::BadToken),
        Refusal::OtherKey => (403, ErrorCode::OtherKey),
        Refusal::NameTaken(_) => (403, ErrorCode::NameTaken),
        Refusal::OtherWorkload => (403, ErrorCode::OtherWorkload),
        Refusal::UnknownInvite => (403, ErrorCode::UnknownInvite),
        Refusal::ExpiredInvite => (403, ErrorCode::ExpiredInvite),
        Refusal::UsedUpInvite => (403, ErrorCode::UsedUpInvite),
        Refusal::WithdrawnInvite => (403, ErrorCode::WithdrawnInvite),
        Refusal::NotRenewable => (403, ErrorCode::NotRenewable),
        Refusal::Revoked => (403, ErrorCode::Revoked),
        Refusal::Csr(_) => (400, ErrorCode::BadCsr),
        Refusal::Ca(error) => {
            // Do not expose internal errors to clients.
            tracing::error!(%error, "failed to issue a certificate");
            return unavailable();
        }
    };

    let depends_on_clock = matches!(
        refusal,
        Refusal::ExpiredInvite
            | Refusal::NotRenewable
            | Refusal::Token(TokenError::Expired | TokenError::Early)
    );
    let now_ms = depends_on_clock.then_some(now.as_unix_millis());
    json(status, &ErrorResponse { error: code, message: refusal.to_string(), now_ms })
}

fn error_response(status: u16, error: ErrorCode, message: &str) -> Response {
    json(status, &ErrorResponse { error, message: message.to_owned(), now_ms: None })
}

fn json(status: u16, body: &impl Serialize) -> Response {
    Response {
        status,
        body: serde_json::to_vec(body).expect("responses contain only strings and numbers"),
    }
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "these tests run on the real host")]
mod tests;
