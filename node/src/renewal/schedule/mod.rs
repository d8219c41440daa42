//! Schedules certificate renewals (R18) and check-ins with the CA.
//!
//! **Renewal.** A member renews its certificate at a random point between one half and two thirds
//! of its lifetime. Members that enrolled together therefore do not renew together, and the CA may
//! be down for a third of the lifetime. After a root rotation, a certificate from the old root is
//! renewed at a random point in the first half of the transition period. It is renewed at once
//! after a role change, if it is not valid yet, or if its issuer is no longer trusted. The time of
//! the renewal follows from the certificate and the root alone, so a clock that was temporarily
//! wrong has no lasting effect on it.
//!
//! **Check-ins.** The CA hands out only members that have checked in recently as contacts. Its
//! response contains the revocation list and the addresses of other members. Each member announces
//! the deadline for its next check-in, which grows with the cluster to limit the CA's load. A
//! member that has not joined, or is unconfirmed, checks in more often, because it needs more
//! contacts. It does so every few seconds while no contact offers a view, because the CA may
//! conclude that the cluster has stopped. A member that leaves notifies the CA.
//!
//! **Random draws.** Revocations and roots spread by gossip, so they only need *some* member to
//! check in. Deadlines cannot ensure that: after a mass start or a mass crash, all of them may be
//! half an hour away. Every [`DRAW_INTERVAL`], each member therefore checks in with a
//! probability of [`DRAWN`] divided by the current number of live members. The CA also relies on
//! this to tell a running cluster from a stopped one.
//!
//! **Recovery.** A failed request is repeated at a steady rate, so that the member notices the end
//! of the fault, however long that has lasted. A member whose certificate is not valid checks in
//! often. Lists that a restored CA lacks are returned to it after a check-in.

#[cfg(test)]
mod tests;

use super::{CaRequest, CaRequestKind, CheckInOutcome};
use crate::{
    Problem,
    limits::FIRST_CHECK_IN_DELAY_MAX,
    pki::{identity::Identity, invite::Admission},
    types::addr::Contact,
};
use ifrit_core::{
    Mono, Now, Rng, RngSeed, Wall,
    certificate::{Certificate, Root},
};
use std::{net::IpAddr, time::Duration};

/// Average interval between deadlines across all members.
const CLUSTER_INTERVAL: Duration = Duration::from_secs(10);
/// Interval between a member's draws.
const DRAW_INTERVAL: Duration = Duration::from_secs(5);
/// Expected number of members per draw. If all members that count as live can reach the CA, a
/// draw has no check-in with a probability of at most e⁻⁴.
const DRAWN: u64 = 4;
/// Check-in interval of a member that has not joined and is isolated. There is no backoff, because
/// the cluster may stop at any time, and the CA can notice that only while requests arrive every
/// few seconds.
const ISOLATED_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum interval between the check-ins of one member.
const INTERVAL_MAX: Duration = Duration::from_secs(3600);
/// Initial check-in interval of a member that needs contacts. Doubles up to
/// [`JOINING_INTERVAL_MAX`]. The backoff ends when the member has joined and is confirmed.
const JOINING_INTERVAL_MIN: Duration = Duration::from_secs(10);
/// With jitter, this is at most a minute, the time within which members must fetch a revocation.
const JOINING_INTERVAL_MAX: Duration = Duration::from_secs(40);
/// Check-in interval of a member without a valid certificate, which needs the CA to return to
/// service.
const EXPIRED_INTERVAL: Duration = Duration::from_secs(15);
/// Average delay before a failed request is repeated. Up to 200 members, the next attempt follows
/// within 30 s.
const FAILED_INTERVAL: Duration = Duration::from_secs(15);
/// The same delay per live member, which applies in a large cluster. It limits the load on a CA
/// that has just returned to ten check-ins per second, and as many renewals of long-lived
/// certificates.
const FAILED_INTERVAL_PER_MEMBER: Duration = Duration::from_millis(100);
/// Number of attempts to renew that fit into the lifetime of a short-lived certificate.
const ATTEMPTS_PER_LIFETIME: u32 = 32;
/// Minimum interval between checks of whether a renewal is due.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// Maximum number of revocation lists returned after one check-in, well within the CA's rate limit.
const RETURNS_MAX: usize = 8;

/// Minimum time for remembered contacts to respond before the first check-in.
const FIRST_DELAY_MIN: Duration = Duration::from_secs(1);
/// Maximum interval between comparisons of the renewal time with the wall clock, which may jump.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(600);

/// The member's state, as far as it affects check-ins.
#[derive(Clone, Debug)]
pub(crate) struct MemberStatus {
    /// The advertised addresses.
    pub(crate) addr: Option<Contact>,
    /// Number of live members.
    pub(crate) live: usize,
    pub(crate) has_joined: bool,
    /// Whether the member has joined and is confirmed.
    pub(crate) is_settled: bool,
    /// The revision of the last role change that the certificate does not reflect.
    pub(crate) role_change: Option<u64>,
    /// The timeout for silent contacts (R9), if the member is still joining and is not isolated.
    pub(crate) joins_within: Option<Duration>,
}

/// The last known change of the member's roles.
#[derive(Debug, Default)]
struct RoleChange {
    revision: Option<u64>,
    /// Whether the change still requires a renewal. One renewal is enough, because a restored CA
    /// may never issue this revision.
    needs_renewal: bool,
}

/// The result of the CA's probe of the advertised addresses.
#[derive(Debug)]
struct Reachability {
    contact: Contact,
    is_reachable: bool,
}

/// Decides when to contact the CA. At most one request is in flight.
#[derive(Debug)]
pub(crate) struct CaSchedule {
    /// The CA's address. Without one, the schedule only warns that the certificate will expire.
    ca: Option<String>,
    identity: Identity,
    admission: Option<Box<Admission>>,
    /// Revocation lists to return to the CA.
    returns: Vec<Vec<u8>>,
    /// Position of the renewal within its random interval, in thousandths.
    jitter: u64,
    /// Whether the certificate is from neither the current root nor the former one.
    is_orphaned: bool,
    /// Time of the next attempt after a failed renewal.
    retry_at: Option<Mono>,
    /// Number of live members at the last poll.
    live: usize,
    role_change: RoleChange,
    renewal_check_at: Mono,
    check_in_at: Mono,
    draw_at: Mono,
    is_first_check_in: bool,
    joining_interval: Duration,
    in_flight: Option<CaRequestKind>,
    /// The time at which the latest request began.
    requested_at: Mono,
    /// The address sent with the last check-in.
    addr: Option<Contact>,
    /// The last advertised address at which the CA has reached this member.
    reached: Option<Contact>,
    /// The CA's last probe.
    probed: Option<Reachability>,
    /// Whether the last check-in got no response.
    has_failed: bool,
    /// The last failed renewal, until it is reported.
    renewal_failure: Option<Problem>,
    is_leaving: bool,
    rng: Rng,
}

impl CaSchedule {
    pub(crate) fn new(ca: Option<String>, identity: Identity, seed: &RngSeed, now: Mono) -> Self {
        let mut rng = seed.child("renewer").rng();
        let jitter = rng.below(1000);
        let check_in_at =
            if ca.is_some() { now + jittered(FIRST_DELAY_MIN * 2, &mut rng) } else { Mono::NEVER };
        let draw_at = if ca.is_some() { check_in_at + DRAW_INTERVAL } else { Mono::NEVER };

        Self {
            ca,
            identity,
            admission: None,
            returns: Vec::new(),
            jitter,
            is_orphaned: false,
            retry_at: None,
            live: 1,
            role_change: RoleChange::default(),
            renewal_check_at: now,
            check_in_at,
            draw_at,
            is_first_check_in: true,
            joining_interval: JOINING_INTERVAL_MIN / 2, // doubled before each use
            in_flight: None,
            requested_at: now,
            addr: None,
            reached: None,
            probed: None,
            has_failed: false,
            renewal_failure: None,
            is_leaving: false,
            rng,
        }
    }

    pub(crate) fn with_admission(self, admission: Option<Admission>) -> Self {
        Self { admission: admission.map(Box::new), ..self }
    }

    /// Returns `true` if the node contacts the CA by itself.
    pub(crate) fn has_ca(&self) -> bool {
        self.ca.is_some()
    }

    /// Schedules the return of revocation lists that the CA lacks.
    pub(crate) fn return_lists(&mut self, lists: impl Iterator<Item = Vec<u8>>, now: Mono) {
        self.returns = lists.take(RETURNS_MAX).collect();
        if !self.returns.is_empty() {
            self.renewal_check_at = now;
        }
    }

    /// Schedules a check-in because the member has expired, or needs contacts after a late renewal.
    pub(crate) fn check_in_soon(&mut self, now: Mono) {
        if self.has_ca() && !self.is_leaving {
            self.joining_interval = JOINING_INTERVAL_MIN / 2;
            self.check_in_at = self.check_in_at.min(now + jittered(FIRST_DELAY_MIN, &mut self.rng));
        }
    }

    /// Handles a response to a check-in. A failed renewal is repeated at once if the CA has just
    /// returned.
    pub(crate) fn on_reached(&mut self, now: Now) {
        let has_returned = std::mem::take(&mut self.has_failed);
        if has_returned {
            self.retry_at = None;
        }
        // The clock may have jumped, so that a renewal is due, or no longer is.
        self.renewal_check_at = now.mono;
    }

    /// Handles a check-in without a response, and schedules another. Returns `true` if the previous
    /// one has failed too, which a restart of the CA does not explain.
    pub(crate) fn on_check_in_failed(&mut self, live: usize) -> bool {
        self.repeat_check_in(live);
        std::mem::replace(&mut self.has_failed, true)
    }

    /// Schedules another check-in after an unsuccessful one, so that the member notices the end of
    /// the fault.
    pub(crate) fn repeat_check_in(&mut self, live: usize) {
        let delay = jittered(failed_interval(live), &mut self.rng);
        self.check_in_at = self.check_in_at.min(self.requested_at + delay);
    }

    /// Returns `true` if the certificate has expired, or is not valid yet.
    fn is_invalid(&self, now: Wall) -> bool {
        self.identity.certificate.not_after < now || self.is_postdated(now)
    }

    /// Returns `true` if the certificate is not valid yet. Only a renewal shows whether the CA's
    /// clock was ahead, or the local one is behind.
    fn is_postdated(&self, now: Wall) -> bool {
        self.identity.certificate.not_before > now + self.max_clock_skew()
    }

    /// Returns `true` if the certificate's root was replaced at a time that is still in the future.
    /// The CA's clock was then ahead, so the certificate's remaining lifetime is unknown.
    fn is_overlap_unknown(&self, now: Wall) -> bool {
        self.identity.certificate.is_issued_by_former() && self.identity.root.not_before > now
    }

    fn max_clock_skew(&self) -> Duration {
        self.identity.root.params.max_clock_skew()
    }

    /// Returns `true` if the certificate should be renewed now, unless an attempt has just failed.
    pub(crate) fn needs_renewal(&self, now: Wall) -> bool {
        self.renewal(now) <= now
    }

    /// Schedules the notification that the member is leaving, after any request in flight.
    pub(crate) fn leave(&mut self, now: Mono) {
        if !self.is_leaving {
            self.is_leaving = true;
            self.check_in_at = now;
        }
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.is_leaving
    }

    /// Returns `true` once the CA has been notified of the departure, or the attempt has failed.
    pub(crate) fn has_left(&self) -> bool {
        self.is_leaving && self.in_flight.is_none() && self.check_in_at == Mono::NEVER
    }

    /// Returns the time at which to call [`CaSchedule::poll`].
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let at = self.renewal_check_at.min(self.check_in_at).min(self.draw_at);
        (self.in_flight.is_none() && at != Mono::NEVER).then_some(at)
    }

    /// Returns the request that is due, if any.
    pub(crate) fn poll(&mut self, now: Now, status: MemberStatus) -> Option<CaRequest> {
        if self.deadline().is_none_or(|at| at > now.mono) {
            return None;
        }

        let kind = self.next_request(now, status)?;
        self.requested_at = now.mono;

        let Some(ca) = self.ca.clone() else {
            if kind == CaRequestKind::Renew {
                self.on_renewal_failed(
                    now,
                    "automatic renewal is disabled, or the CA's address is unknown",
                );
            }
            return None;
        };

        self.in_flight = Some(kind.clone());
        Some(CaRequest {
            ca,
            identity: Box::new(self.identity.clone()),
            admission: self.admission.clone(),
            kind,
            now: now.wall,
        })
    }

    /// Chooses the most urgent request that is due, and advances the timers.
    fn next_request(&mut self, now: Now, status: MemberStatus) -> Option<CaRequestKind> {
        if self.is_leaving {
            self.check_in_at = Mono::NEVER;
            self.renewal_check_at = Mono::NEVER;
            self.draw_at = Mono::NEVER;
            return Some(CaRequestKind::Leave);
        }

        self.live = status.live;
        if status.role_change > self.role_change.revision {
            ifrit_core::mark!(RenewalForRoles);
            self.role_change = RoleChange { revision: status.role_change, needs_renewal: true };
            self.retry_at = None;
        }

        if !self.needs_renewal(now.wall) {
            // A renewal may have seemed due only because the clock was wrong.
            self.retry_at = None;
        } else if self.retry_at.is_none_or(|at| at <= now.mono) {
            return Some(CaRequestKind::Renew);
        }
        if let Some(list) = self.returns.pop() {
            return Some(CaRequestKind::Return(list));
        }

        self.renewal_check_at = now.mono + self.next_renewal_check(now);
        self.next_check_in(now, status)
    }

    /// Returns a check-in if the member is drawn or its deadline has arrived.
    fn next_check_in(&mut self, now: Now, status: MemberStatus) -> Option<CaRequestKind> {
        if self.is_first_check_in && self.check_in_at <= now.mono {
            self.is_first_check_in = false;
            self.postpone_first_check_in(now.mono, &status);
        }

        let is_drawn = self.draw(now.mono, &status);
        if !is_drawn && self.check_in_at > now.mono {
            return None;
        }

        let interval = self.next_interval(&status, now.wall);
        self.check_in_at = now.mono + interval;
        // The CA would not record a check-in that directly follows this one, nor its deadline.
        self.draw_at = now.mono + DRAW_INTERVAL;

        self.addr.clone_from(&status.addr);
        Some(CaRequestKind::CheckIn {
            addr: status.addr,
            interval,
            has_joined: status.has_joined,
            held: Vec::new(),
        })
    }

    /// Postpones the first check-in if the member does not need contacts from the CA.
    fn postpone_first_check_in(&mut self, now: Mono, status: &MemberStatus) {
        if status.is_settled {
            // Many members may have started at the same time.
            let delay = settled_interval(status.live).min(FIRST_CHECK_IN_DELAY_MAX / 2);
            self.check_in_at = now + jittered(delay, &mut self.rng);
        } else if let Some(delay) = status.joins_within {
            // New contacts would replace those that respond, and restart the wait for silent ones.
            self.check_in_at = now + delay;
        }
    }

    /// Makes the draw that is due, if any, and returns `true` if this member is drawn. A member
    /// that has not joined is never drawn: it does not know the cluster's size, and checks in often
    /// anyway.
    fn draw(&mut self, now: Mono, status: &MemberStatus) -> bool {
        if self.draw_at > now {
            return false;
        }

        self.draw_at = now + DRAW_INTERVAL;
        status.has_joined && self.rng.below(status.live.max(1) as u64) < DRAWN
    }

    /// Completes the request in flight, and returns its kind.
    pub(crate) fn on_response(&mut self) -> Option<CaRequestKind> {
        self.in_flight.take()
    }

    /// Adopts the member's current root and certificate, which the application may have renewed.
    pub(crate) fn update_identity(&mut self, root: &Root, certificate: &Certificate) {
        if (root, certificate) == (&self.identity.root, &self.identity.certificate) {
            return;
        }

        self.is_orphaned = Certificate::parse(certificate.der(), root).is_err();
        if self.is_orphaned {
            ifrit_core::mark!(RenewalOrphaned);
        }
        self.identity.root = root.clone();

        // A certificate from the future has become valid, and has undone a role change.
        if certificate.grant().revision < self.identity.certificate.grant().revision {
            self.role_change = RoleChange::default();
        }

        self.identity.certificate = certificate.clone();
        self.retry_at = None;
        self.jitter = self.rng.below(1000);
    }

    /// Reconsiders the renewal time, because the root or the roles have changed.
    pub(crate) fn check_renewal(&mut self, now: Mono) {
        if !self.is_leaving {
            self.renewal_check_at = now;
        }
    }

    /// Handles a certificate from the CA. Returns `true` if it should be installed.
    pub(crate) fn on_renewed(&mut self, now: Now, certificate: &Certificate) -> bool {
        let was_early = std::mem::take(&mut self.role_change.needs_renewal);

        let is_newer =
            certificate.replaces(&self.identity.certificate, now.wall, self.max_clock_skew());
        if is_newer {
            return true;
        }

        // The CA's clock differs from ours, unless it was restored and has lost a role change.
        if certificate.grant().revision > self.identity.certificate.grant().revision {
            self.role_change.needs_renewal = true;
            let reason =
                "the certificate with the new roles is dated earlier: is the CA's clock behind?";
            self.on_renewal_failed(now, reason);
        } else if certificate.not_after >= self.identity.root.not_after {
            self.on_renewal_failed(
                now,
                "the cluster's root ends then: replace it with `ifrit ca rotate`",
            );
        } else if !was_early {
            self.on_renewal_failed(now, "the CA returned the same certificate");
        }
        false
    }

    /// Handles a certificate that the core has rejected. Its root may be newer than the member's,
    /// and the next check-in fetches that root.
    pub(crate) fn on_rejected(&mut self, now: Now, reason: &str) {
        // `on_renewed` has cleared this flag, but the old certificate stays in use.
        let installed_revision = self.identity.certificate.grant().revision;
        self.role_change.needs_renewal = self.role_change.revision > Some(installed_revision);

        self.on_renewal_failed(now, reason);
        self.check_in_at = self.check_in_at.min(now.mono);
    }

    /// Schedules the next attempt.
    pub(crate) fn on_renewal_failed(&mut self, now: Now, reason: &str) {
        ifrit_core::mark!(RenewalRetried);

        // A short-lived certificate needs several attempts before it expires.
        let mut interval = failed_interval(self.live);
        if !self.is_invalid(now.wall) && !self.is_overlap_unknown(now.wall) {
            interval =
                interval.min(self.lifetime() / ATTEMPTS_PER_LIFETIME).max(CHECK_INTERVAL_MIN);
        }

        // The interval includes the failed attempt, so that a timeout does not delay the recovery.
        // The retry is never due at once, or renewals would starve an overdue check-in.
        let retry_at = self.requested_at + jittered(interval, &mut self.rng);
        self.retry_at = Some(retry_at.max(now.mono + CHECK_INTERVAL_MIN / 2));
        self.renewal_check_at = now.mono + self.next_renewal_check(now);

        let expires_in_ms = self.identity.certificate.not_after.since(now.wall).as_millis() as u64;
        self.renewal_failure =
            Some(Problem::RenewalFailed { reason: reason.into(), expires_in_ms });
    }

    /// Takes the event for a renewal that has failed since the last call.
    pub(crate) fn take_renewal_failure(&mut self) -> Option<Problem> {
        self.renewal_failure.take()
    }

    /// Returns the result of the CA's last probe, if that went only to `ip`.
    pub(crate) fn is_reachable_at(&self, ip: IpAddr) -> Option<bool> {
        let Reachability { contact, is_reachable } = self.probed.as_ref()?;
        contact.addrs().iter().all(|addr| addr.ip() == ip).then_some(*is_reachable)
    }

    /// Returns `true` if the CA's last probe was not answered.
    pub(crate) fn is_unreachable(&self) -> bool {
        self.probed.as_ref().is_some_and(|probe| !probe.is_reachable)
    }

    /// Records whether the CA can reach this member. Returns the event to report if it cannot.
    pub(crate) fn on_probed(&mut self, outcome: &CheckInOutcome) -> Option<Problem> {
        let addr = self.addr.clone()?;
        let is_reachable = outcome.is_reachable?;
        self.probed = Some(Reachability { contact: addr.clone(), is_reachable });

        if is_reachable {
            self.reached = Some(addr);
            return None;
        }

        // Only another check-in can end the problem.
        self.repeat_check_in(self.live);
        Some(Problem::AddressUnreachable {
            addrs: addr.addrs().to_vec(),
            source: outcome.source,
            was_reachable: self.reached == Some(addr),
        })
    }

    /// Returns the event to report if the CA knows of other members, but has returned no contacts.
    /// There is none if the CA cannot reach this member, which is reported already.
    pub(crate) fn isolation(&self) -> Option<Problem> {
        if matches!(self.probed, Some(Reachability { is_reachable: false, .. })) {
            return None;
        }

        let addr = self.addr.as_ref()?;
        Some(Problem::NoContacts { addrs: addr.addrs().to_vec() })
    }

    /// Returns the renewal time. After a root rotation, the lifetime is not a useful measure: most
    /// certificates are already past half of it, and would all be renewed at once.
    fn renewal(&self, now: Wall) -> Wall {
        if self.role_change.needs_renewal
            || self.is_orphaned
            || self.is_postdated(now)
            || self.is_overlap_unknown(now)
        {
            return Wall::UNIX_EPOCH; // at once
        }

        let is_rotated = self.identity.certificate.is_issued_by_former();
        // The jitter is in thousandths.
        let lifetime = self.lifetime();
        let jitter = lifetime / 1000 * (self.jitter as u32);
        self.lifetime_start() + if is_rotated { jitter / 2 } else { lifetime / 2 + jitter / 6 }
    }

    /// Returns the time at which the certificate was issued, or its root was replaced. Both are
    /// backdated by the max clock skew.
    fn lifetime_start(&self) -> Wall {
        let Identity { certificate, root, .. } = &self.identity;
        let start = if certificate.is_issued_by_former() {
            root.not_before
        } else {
            certificate.not_before
        };
        (start + root.params.max_clock_skew()).min(certificate.not_after)
    }

    /// Returns the certificate's lifetime, or what was left of it at the root rotation.
    fn lifetime(&self) -> Duration {
        self.identity.certificate.not_after.since(self.lifetime_start())
    }

    /// Returns the time until the next check of whether a renewal is due.
    fn next_renewal_check(&self, now: Now) -> Duration {
        let until_renewal = self.renewal(now.wall).since(now.wall);
        let wait = self.retry_at.map_or(until_renewal, |at| at.since(now.mono));
        wait.clamp(CHECK_INTERVAL_MIN, CLOCK_CHECK_INTERVAL)
    }

    /// Returns the maximum time until the next check-in. It is announced to the CA, so it also
    /// applies while the CA is down.
    fn next_interval(&mut self, status: &MemberStatus, now: Wall) -> Duration {
        if self.is_invalid(now) {
            return jittered(EXPIRED_INTERVAL, &mut self.rng);
        }
        if status.is_settled {
            return jittered(settled_interval(status.live), &mut self.rng);
        }

        let is_isolated = !status.has_joined && status.joins_within.is_none();
        if is_isolated {
            return jittered(ISOLATED_INTERVAL, &mut self.rng);
        }

        self.joining_interval = (self.joining_interval * 2).min(JOINING_INTERVAL_MAX);
        jittered(self.joining_interval, &mut self.rng)
    }
}

/// Returns the average time until the deadline of one member among `live` members.
fn settled_interval(live: usize) -> Duration {
    let members = u32::try_from(live.max(1)).unwrap_or(u32::MAX);
    CLUSTER_INTERVAL.saturating_mul(members).min(INTERVAL_MAX)
}

/// Returns the average delay before one of `live` members repeats a failed request.
fn failed_interval(live: usize) -> Duration {
    let members = u32::try_from(live).unwrap_or(u32::MAX);
    FAILED_INTERVAL.max(FAILED_INTERVAL_PER_MEMBER.saturating_mul(members))
}

/// Returns a random duration between 50 % and 150 % of `mean`.
fn jittered(mean: Duration, rng: &mut Rng) -> Duration {
    mean / 2 + Duration::from_millis(rng.below(mean.as_millis() as u64))
}
