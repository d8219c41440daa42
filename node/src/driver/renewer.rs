//! Keeps a member's certificate valid (R14), and calls the CA regularly for revocations and
//! contacts.
//!
//! **Renewal.** A member renews its certificate at a random moment between half and two thirds of
//! its lifetime. So members that enrolled together do not all come at once, and the CA may be down
//! for a third of the lifetime. After a failure the member tries again, with growing waits.
//! Existing links keep the old certificate, new links use the new one.
//!
//! When the network gets a new root, a certificate of the old root is renewed at a random moment in
//! the first half of the time for which the old root is still accepted.
//!
//! **Calls.** The CA names only members that have called lately as contacts for new ones, so each
//! call also shows that the member is there. The answer brings the revocation list and addresses of
//! other members. Revocations spread among the members by gossip, so one call per
//! [`CALLS_TOGETHER`] from all members together is enough. A member that has not joined, or is not
//! confirmed, calls more often, because it needs other contacts. A member that leaves calls once
//! more, to say so.

use super::{
    inbox::{CaResponse, TaskResult},
    runtime::Runtime,
    tasks::Tasks,
};
use crate::{
    enrol::{self, CheckInOutcome, EnrolError, protocol::FIRST_CHECK_IN_DELAY_MAX},
    pki::identity::Identity,
    proto::{Contacts, Input, Node},
};
use ifrit_core::{
    Command, Mono, Now, Rng, RngSeed, Wall,
    certificate::{Certificate, Root},
    records::Revocations,
};
use std::{collections::BTreeSet, net::SocketAddr, time::Duration};

/// The average time between two calls, counting all members.
const CALLS_TOGETHER: Duration = Duration::from_secs(10);
/// The longest time between two calls of one member.
const CALL_WAIT_MAX: Duration = Duration::from_secs(3600);
/// The first wait of a member without good contacts. It doubles up to [`SEEK_WAIT_MAX`].
const SEEK_WAIT_MIN: Duration = Duration::from_secs(10);
const SEEK_WAIT_MAX: Duration = Duration::from_secs(60);
/// The time that remembered contacts have to answer before the first call.
const SEEK_FIRST: Duration = Duration::from_secs(1);
/// The first wait after a failed renewal, and the longest. Both are shorter if the certificate's
/// lifetime is short.
const RETRY_MIN: Duration = Duration::from_secs(30);
const RETRY_MAX: Duration = Duration::from_secs(3600);
/// How often the certificate's end is compared with the wall clock at least, because clocks jump.
const LOOK: Duration = Duration::from_secs(600);

/// What the CA learns about the member, and how much the member needs the CA.
#[derive(Clone, Copy, Debug)]
struct MemberStatus {
    /// Where others reach it.
    addr: Option<SocketAddr>,
    /// The number of live members it sees.
    live: usize,
    /// Whether it has joined, and this is confirmed.
    is_settled: bool,
    /// The timeout for silent contacts (R16), if it is still joining and has a link to any peer.
    joins_within: Option<Duration>,
}

/// Calls the CA, one request at a time.
pub(crate) struct CertificateRenewer {
    /// Address of the CA, `host:port`.
    ca: String,
    identity: Identity,
    /// When to renew, in 1/1000 of the time between half and two thirds of the certificate's
    /// lifetime.
    moment: u64,
    /// Replaces that moment after a change of root: when to renew, and how long the certificate was
    /// still valid when this was drawn.
    succession: Option<(Wall, Duration)>,
    /// After a failure: the earliest time of the next try, and the wait before it.
    retry: Option<(Mono, Duration)>,
    call_at: Mono,
    /// Whether the first call is still to come.
    is_new: bool,
    /// The last wait for better contacts.
    seek_wait: Duration,
    is_asking: bool,
    /// The address sent with the last call.
    addr: Option<SocketAddr>,
    unreached: Option<SocketAddr>,
    has_warned_alone: bool,
    check_at: Mono,
    is_leaving: bool,
    rng: Rng,
}

impl CertificateRenewer {
    /// For the member with this identity, whose CA is at `ca`.
    pub(crate) fn new(ca: String, identity: Identity, seed: &RngSeed, now: Mono) -> Self {
        let mut rng = seed.child("renewer").rng();
        let moment = rng.below(1000);
        let call_at = now + spread(SEEK_FIRST * 2, &mut rng);
        Self {
            ca,
            identity,
            moment,
            succession: None,
            retry: None,
            call_at,
            is_new: true,
            seek_wait: SEEK_WAIT_MIN / 2,
            is_asking: false,
            addr: None,
            unreached: None,
            has_warned_alone: false,
            check_at: now,
            is_leaving: false,
            rng,
        }
    }

    /// The member leaves: the CA learns it as soon as it has answered what it was asked before.
    pub(crate) fn leave(&mut self, now: Mono) {
        (self.is_leaving, self.call_at) = (true, now);
    }

    /// Whether the CA has learned that the member leaves, or cannot be reached.
    pub(crate) fn has_left(&self) -> bool {
        self.is_leaving && !self.is_asking && self.call_at == Mono::NEVER
    }

    /// Sends what is due to the CA.
    pub(crate) fn ask<R: Runtime>(&mut self, tasks: &Tasks<R>, now: Now, node: &Node) {
        if self.deadline().is_some_and(|at| at <= now.mono) {
            let view = node.view();
            let shown = view.certificate(&view.me());
            shown.into_iter().for_each(|shown| self.update_identity(view.root(), shown));
            let addr = view.member(&view.me()).and_then(|me| me.addrs.first().copied());
            let is_settled = view.joined() && !view.unconfirmed();
            let has_answer = !view.joined() && node.counters().transport.links > 0;
            let joins_within = has_answer.then(|| view.params().delta * 4);
            self.poll(
                tasks,
                now,
                MemberStatus { addr, live: view.live(), is_settled, joins_within },
            );
        }
    }

    /// Handles an answer of the CA, and passes on to the node what it does not know.
    pub(crate) fn on_answer(&mut self, now: Now, node: &mut Node, answer: CaResponse) {
        if self.is_leaving {
            self.is_asking = false;
            return;
        }
        match answer {
            CaResponse::Certificate(answer) => {
                let renewed = self.on_renewal(now, answer).map(Command::SetCertificate);
                let taken = renewed.map(|command| node.handle(now, Input::Command(command)));
                if let Some(Err(refused)) = taken {
                    self.on_refused(now, &format!("the member does not accept it: {refused}"));
                }
            }
            CaResponse::CheckIn(answer) => {
                let Some(news) = self.on_call(answer, node.view().joined()) else { return };
                self.log_reachability(&news);
                let list =
                    news.revocations.filter(|list| self.is_news(list, node.view().revocations()));
                let list = list.map(Command::SetRevocations);
                let taken = list.map(|command| node.handle(now, Input::Command(command)));
                if let Some(Err(refused)) = taken {
                    // The next call brings the list again.
                    tracing::warn!(%refused, "the member does not accept the CA's revocation list");
                }
                news.contacts
                    .into_iter()
                    .for_each(|contacts| self.on_contacts(now, node, contacts));
            }
        }
    }

    /// Handles the CA's contacts. The node gets them if it has no good contacts, or if one of them
    /// is unknown: that member may be in a part of the network that is cut off from this one.
    fn on_contacts(&mut self, now: Now, node: &mut Node, contacts: Contacts) {
        let view = node.view();
        let is_alone = !view.joined() || view.live() <= 1;
        if is_alone && contacts.addrs.is_empty() && contacts.others.is_some_and(|others| others > 0)
        {
            self.log_isolation();
        }
        let known: BTreeSet<SocketAddr> = view.members().flat_map(|member| member.addrs).collect();
        let is_settled = view.joined() && !view.unconfirmed();
        if !is_settled || contacts.addrs.iter().any(|addr| !known.contains(addr)) {
            node.set_contacts(now, contacts);
        }
    }

    /// When to call [`CertificateRenewer::ask`]; `None` while an answer is pending.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        (!self.is_asking).then_some(self.check_at.min(self.call_at))
    }

    fn poll<R: Runtime>(&mut self, tasks: &Tasks<R>, now: Now, status: MemberStatus) {
        if self.is_asking || self.deadline().is_some_and(|at| at > now.mono) {
            return;
        }
        let (ca, wall) = (self.ca.clone(), now.wall);
        if self.is_leaving {
            (self.is_asking, self.call_at, self.check_at) = (true, Mono::NEVER, Mono::NEVER);
            let identity = self.identity.clone();
            // The answer brings nothing that the member still needs.
            let leave = move || enrol::leave(&ca, &identity, wall);
            return tasks.blocking(leave, |_| TaskResult::CaResponded(CaResponse::CheckIn(None)));
        }
        self.plan_succession(wall);
        if self.is_renewal_due(now) {
            self.is_asking = true;
            let identity = self.identity.clone();
            let ask = move || Ok(enrol::renew(&ca, &identity, wall)?.identity.certificate);
            return tasks
                .blocking(ask, |answer| TaskResult::CaResponded(CaResponse::Certificate(answer)));
        }
        self.check_at = now.mono + self.next_check(now);
        if self.call_at <= now.mono && std::mem::take(&mut self.is_new) {
            if status.is_settled {
                // Many members may have started at the same time.
                self.call_at = now.mono
                    + spread(
                        usual_wait(status.live).min(FIRST_CHECK_IN_DELAY_MAX / 2),
                        &mut self.rng,
                    );
            } else if let Some(wait) = status.joins_within {
                // New contacts would replace those that answer, and restart the wait for silent
                // ones.
                self.call_at = now.mono + wait;
            }
        }
        if self.call_at <= now.mono {
            self.is_asking = true;
            let again = self.call_wait(status);
            self.call_at = now.mono + again;
            self.addr = status.addr;
            let identity = self.identity.clone();
            let ask = move || enrol::check_in(&ca, &identity, status.addr, again, wall);
            tasks.blocking(ask, |answer| TaskResult::CaResponded(CaResponse::CheckIn(answer)));
        }
    }

    /// Takes over the root and the certificate that the member uses now, in case someone else has
    /// renewed it.
    fn update_identity(&mut self, root: &Root, certificate: &[u8]) {
        let same = (*root == self.identity.root, certificate == self.identity.certificate.der());
        if same == (true, true) {
            return;
        }
        self.identity.root = root.clone();
        let Ok(certificate) = Certificate::parse(certificate, root) else { return };
        (self.identity.certificate, self.retry, self.succession) = (certificate, None, None);
        self.moment = self.rng.below(1000);
    }

    /// Draws the time of the renewal if the root has a successor.
    fn plan_succession(&mut self, now: Wall) {
        if self.identity.certificate.is_issued_by_former() && self.succession.is_none() {
            let left = self.identity.certificate.not_after.since(now);
            self.succession = Some((now + left / 2000 * (self.moment as u32), left));
        }
    }

    pub(crate) fn check_soon(&mut self, now: Mono) {
        self.check_at = now;
    }

    /// Handles the result of a renewal. Returns the new certificate.
    fn on_renewal(
        &mut self,
        now: Now,
        answer: Option<Result<Certificate, EnrolError>>,
    ) -> Option<Vec<u8>> {
        self.is_asking = false;
        let old = &self.identity.certificate;
        match answer {
            // If it is no newer than the old one, the CA's clock differs.
            Some(Ok(certificate)) if certificate.supersedes(old) => {
                let valid_for = certificate.not_after.since(now.wall);
                tracing::info!(?valid_for, "the certificate is renewed");
                return Some(certificate.der().to_vec());
            }
            Some(Ok(_)) => self.retry_later(now, "the CA gives the same certificate again"),
            Some(Err(error)) => self.retry_later(now, &error.to_string()),
            None => self.retry_later(now, "it panicked"),
        }
        None
    }

    /// The member did not accept the new certificate. Its root may be newer than the member's, so
    /// get the list of roots too.
    fn on_refused(&mut self, now: Now, why: &str) {
        self.retry_later(now, why);
        self.call_at = self.call_at.min(now.mono);
    }

    /// Handles the result of a call. A member that has not joined may depend on it, so failures are
    /// logged louder.
    fn on_call(
        &mut self,
        answer: Option<Result<CheckInOutcome, EnrolError>>,
        is_joined: bool,
    ) -> Option<CheckInOutcome> {
        self.is_asking = false;
        let answer = answer?.map_err(|error| match is_joined {
            true => tracing::debug!(%error, "cannot call the CA"),
            false => tracing::warn!(%error, "not joined yet, and the CA cannot be asked for other members"),
        });
        answer.ok()
    }

    /// Logs whether the CA can reach this member, once per address.
    fn log_reachability(&mut self, news: &CheckInOutcome) {
        let (Some(addr), Some(is_reached)) = (self.addr, news.is_reachable) else { return };
        if is_reached {
            if self.unreached.take().is_some() {
                tracing::info!("the CA reaches this member at {addr} now");
            }
        } else if self.unreached != Some(addr) {
            self.unreached = Some(addr);
            let source = news
                .source
                .map(|source| format!(" (calls arrive from {source})"))
                .unwrap_or_default();
            tracing::warn!(
                "others are told that this member is at {addr}, and the CA does not reach it there{source}: say with --advertise where UDP \
                 packets reach it, or open port {} in the firewall",
                addr.port()
            );
        }
    }

    /// Warns a member that sees nobody, and gets no contacts although there are other members.
    fn log_isolation(&mut self) {
        if let Some(addr) = self.addr.filter(|_| self.unreached.is_none())
            && !std::mem::replace(&mut self.has_warned_alone, true)
        {
            tracing::warn!(
                "the CA names no other member, though there are some. If they too say that they are at {addr}, as containers do, say with \
                 --advertise on each host where UDP packets reach it"
            );
        }
    }

    /// Whether this list is newer than `held`.
    fn is_news(&self, list: &[u8], held: Option<&Revocations>) -> bool {
        let list = Revocations::parse(list, &self.identity.root.params);
        list.is_ok_and(|list| {
            held.is_none_or(|held| held.sequence() <= list.sequence() && *held != list)
        })
    }

    fn is_renewal_due(&self, now: Now) -> bool {
        self.renewal() <= now.wall && self.retry.is_none_or(|(at, _)| at <= now.mono)
    }

    /// When to renew the certificate. Its lifetime counts from its issue; the certificate itself is
    /// valid from a little earlier, for slow clocks. After a change of root the lifetime is no
    /// measure: most certificates are past half of it already, and would be renewed all at once.
    fn renewal(&self) -> Wall {
        let usual = || self.begin() + self.life() / 2 + self.life() * (self.moment as u32) / 6000;
        self.succession.map_or_else(usual, |(at, _)| at)
    }

    fn begin(&self) -> Wall {
        let allowance = Duration::from_secs(self.identity.root.params.max_clock_skew_s.into());
        let certificate = &self.identity.certificate;
        (certificate.not_before + allowance).min(certificate.not_after)
    }

    /// After a change of root, the time that was left then.
    fn life(&self) -> Duration {
        self.succession.map_or_else(
            || self.identity.certificate.not_after.since(self.begin()),
            |(_, left)| left,
        )
    }

    fn next_check(&self, now: Now) -> Duration {
        let retry = self.retry.map(|(at, _)| at.since(now.mono));
        self.renewal()
            .since(now.wall)
            .max(retry.unwrap_or_default())
            .clamp(Duration::from_millis(100), LOOK)
    }

    /// Plans the next try. The wait doubles and is randomised, so that a CA that was down is not
    /// flooded.
    fn retry_later(&mut self, now: Now, why: &str) {
        let first = RETRY_MIN.min(self.life() / 64).max(Duration::from_millis(100));
        // After the end of the certificate there is no hurry any more.
        let ended = self.identity.certificate.not_after < now.wall;
        let longest = if ended { RETRY_MAX } else { RETRY_MAX.min(self.life() / 16).max(first) };
        let wait = self.retry.map_or(first, |(_, wait)| (wait * 2).min(longest));
        let spread = wait / 2 + wait * (self.rng.below(1000) as u32) / 1000;
        self.retry = Some((now.mono + spread, wait));
        self.check_at = now.mono + self.next_check(now);
        let left = self.identity.certificate.not_after.since(now.wall);
        match left {
            Duration::ZERO => tracing::error!(
                why,
                "the certificate has ended and cannot be renewed: the others do not know this member any more"
            ),
            left if left < self.life() / 4 => {
                tracing::warn!(why, ends_in = ?left, "the certificate ends soon and cannot be renewed");
            }
            left => tracing::info!(why, ends_in = ?left, "the certificate is not renewed yet"),
        }
    }

    /// The wait until the next call. It is announced to the CA, so it holds while the CA is down
    /// too.
    fn call_wait(&mut self, status: MemberStatus) -> Duration {
        if status.is_settled {
            return spread(usual_wait(status.live), &mut self.rng);
        }
        self.seek_wait = (self.seek_wait * 2).min(SEEK_WAIT_MAX);
        spread(self.seek_wait, &mut self.rng)
    }
}

/// The usual time between two calls of one member, for this number of members.
fn usual_wait(live: usize) -> Duration {
    let members = u32::try_from(live.max(1)).unwrap_or(u32::MAX);
    CALLS_TOGETHER.saturating_mul(members).min(CALL_WAIT_MAX)
}

/// A random time between half and one and a half of `wait`.
fn spread(wait: Duration, rng: &mut Rng) -> Duration {
    wait / 2 + Duration::from_millis(rng.below(wait.as_millis() as u64))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        driver::testing::ImmediateRuntime,
        pki::{authority::Authority, identity::generate_key},
    };
    use async_channel::Receiver;
    use ifrit_core::{MemberId, NetworkId, crypto::Signer, params::NetworkSpec};

    const ISSUED: Wall = Wall(1_767_225_600_000);
    const HOUR: Duration = Duration::from_secs(3600);
    const LIFE: Duration = Duration::from_secs(24 * 3600);
    /// When another root follows.
    const FOLLOWED: Duration = Duration::from_secs(40 * 24 * 3600);

    fn identity(life: Duration) -> Identity {
        let (begin, end) = (Wall(ISSUED.0 - 86_400_000), ISSUED + LIFE * 100);
        let ca = Authority::create(
            generate_key(),
            NetworkId([1; 32]),
            &NetworkSpec::default(),
            begin,
            end,
        );
        let (ca, key) = (ca.expect("defaults"), generate_key());
        let allowance = u64::from(ca.root().params.max_clock_skew_s) * 1000;
        let (from, until) = (Wall(ISSUED.0 - allowance), ISSUED + life);
        let der = ca.issue(&key.public_key(), MemberId([9; 32]), from, until, 2);
        Identity::new(ca.root().der(), &der, key).expect("the CA's")
    }

    /// Nobody answers there.
    fn renewer(life: Duration, seed: u8) -> CertificateRenewer {
        CertificateRenewer::new("127.0.0.1:1".into(), identity(life), &RngSeed([seed; 32]), Mono(0))
    }

    /// Its certificate lasts 90 days; after 40 of them another root follows, and the former one is
    /// believed for `overlap`.
    fn followed(overlap: Duration, seed: u8) -> CertificateRenewer {
        let (begin, end) = (Wall(ISSUED.0 - 86_400_000), ISSUED + LIFE * 100);
        let ca = Authority::create(
            generate_key(),
            NetworkId([1; 32]),
            &NetworkSpec::default(),
            begin,
            end,
        );
        let (ca, key) = (ca.expect("defaults"), generate_key());
        let der = ca.issue(&key.public_key(), MemberId([9; 32]), ISSUED, ISSUED + LIFE * 90, 2);
        let identity = Identity::new(ca.root().der(), &der, key).expect("the CA's");
        let next =
            ca.successor(generate_key(), begin, end, ISSUED + FOLLOWED + overlap).expect("dates");
        let mut renewer =
            CertificateRenewer::new("127.0.0.1:1".into(), identity, &RngSeed([seed; 32]), Mono(0));
        renewer.update_identity(next.root(), &der);
        renewer.plan_succession(ISSUED + FOLLOWED);
        renewer.call_at = Mono::NEVER;
        renewer
    }

    fn at(after: Duration) -> Now {
        Now { mono: Mono(0) + after, wall: ISSUED + after }
    }

    fn settled(live: usize) -> MemberStatus {
        MemberStatus { addr: None, live, is_settled: true, joins_within: None }
    }

    /// Lets time pass in steps until something was asked; what came of it, and when.
    fn asked(
        renewer: &mut CertificateRenewer,
        from: Duration,
        status: MemberStatus,
    ) -> (Duration, CaResponse) {
        let (tasks, done): (_, Receiver<TaskResult>) = Tasks::new(ImmediateRuntime);
        let mut now = from;
        loop {
            renewer.poll(&tasks, at(now), status);
            if let Ok(TaskResult::CaResponded(answer)) = done.try_recv() {
                return (now, answer);
            }
            now = renewer.deadline().expect("it waits for nobody").since(Mono(0)).max(now);
        }
    }

    #[test]
    fn r14_a_certificate_is_renewed_at_a_random_moment_after_half_of_its_life() {
        let due: Vec<Duration> =
            (0..20).map(|seed| renewer(LIFE, seed).renewal().since(ISSUED)).collect();
        assert!(due.iter().all(|due| (LIFE / 2..=LIFE * 2 / 3).contains(due)), "{due:?}");
        let (first, last) = (due.iter().min(), due.iter().max());
        assert!(last.zip(first).is_some_and(|(last, first)| *last > *first + LIFE / 12), "{due:?}");
    }

    #[test]
    fn r14_a_renewal_that_fails_is_tried_again_ever_later_until_the_end() {
        let mut renewer = renewer(LIFE, 1);
        renewer.call_at = Mono::NEVER;
        let mut tries = Vec::new();
        while tries.last().is_none_or(|last| *last < LIFE) {
            let (now, answer) =
                asked(&mut renewer, tries.last().copied().unwrap_or_default(), settled(1));
            let CaResponse::Certificate(answer) = answer else { panic!("nothing else is due") };
            assert_eq!(renewer.on_renewal(at(now), answer), None);
            tries.push(now);
        }
        let waits: Vec<Duration> = tries.windows(2).map(|pair| pair[1] - pair[0]).collect();
        assert!((8..40).contains(&tries.len()), "{waits:?}");
        assert!(
            waits[0] <= RETRY_MIN * 3 / 2 && waits.iter().all(|wait| *wait <= RETRY_MAX * 3 / 2),
            "{waits:?}"
        );
        assert!(waits.last().is_some_and(|wait| *wait >= RETRY_MAX / 2), "{waits:?}");
    }

    #[test]
    fn r14_all_renew_at_random_moments_of_the_first_half_of_an_overlap() {
        let overlap = LIFE * 7;
        let due = (0..20).map(|seed| followed(overlap, seed).renewal().since(ISSUED + FOLLOWED));
        let due: Vec<Duration> = due.collect();
        let (first, last) = (due.iter().min(), due.iter().max());
        assert!(due.iter().all(|due| *due <= overlap / 2), "{due:?}");
        assert!(
            last.zip(first).is_some_and(|(last, first)| *last > *first + overlap / 4),
            "{due:?}"
        );
    }

    #[test]
    fn r14_a_renewal_that_fails_is_tried_again_as_often_as_a_short_overlap_wants_and_rarely_after_it()
     {
        let overlap = Duration::from_secs(60);
        let (mut renewer, mut tries) = (followed(overlap, 1), Vec::new());
        while tries.last().is_none_or(|last| *last < FOLLOWED + overlap + HOUR * 12) {
            let (now, answer) =
                asked(&mut renewer, tries.last().copied().unwrap_or(FOLLOWED), settled(1));
            let CaResponse::Certificate(answer) = answer else { panic!("nothing else is due") };
            assert_eq!(renewer.on_renewal(at(now), answer), None);
            tries.push(now);
        }
        let within = tries.iter().filter(|at| **at < FOLLOWED + overlap).count();
        assert!((8..100).contains(&within), "{tries:?}");
        let after = tries.len() - within;
        assert!(after < 40, "nobody renews it any more: {after}");
    }

    #[test]
    fn r14_a_renewed_certificate_is_shown_and_renewed_in_its_turn() {
        let mut renewer = renewer(HOUR, 1);
        let mut later = identity(LIFE);
        later.certificate.not_before = later.certificate.not_before + HOUR;
        let shown = renewer.on_renewal(at(HOUR), Some(Ok(later.certificate.clone())));
        assert_eq!(shown.as_deref(), Some(later.certificate.der()));
        let again = renewer.identity.certificate.clone();
        assert_eq!(
            renewer.on_renewal(at(HOUR), Some(Ok(again))),
            None,
            "the one that it has is none"
        );
        assert!(renewer.retry.is_some());
    }

    /// When it calls, of these many times. Nobody answers.
    fn calls(status: MemberStatus, times: u32) -> Vec<Duration> {
        let (mut renewer, mut now) = (renewer(LIFE * 90, 1), Duration::ZERO);
        let mut call = |_| {
            let (at, answer) = asked(&mut renewer, now, status);
            let CaResponse::CheckIn(answer) = answer else { panic!("nothing else is due") };
            assert!(renewer.on_call(answer, true).is_none());
            now = at;
            at
        };
        (0..times).map(&mut call).collect()
    }

    #[test]
    fn members_call_the_ca_at_one_rate_however_many_they_are() {
        for members in [1, 30] {
            let calls = calls(settled(members), 40);
            assert!(
                calls[0] <= FIRST_CHECK_IN_DELAY_MAX,
                "so long a newcomer is believed to be there"
            );
            let each = calls[39] / 40 / members as u32;
            assert!((CALLS_TOGETHER / 2..CALLS_TOGETHER * 2).contains(&each), "{each:?}");
        }
    }

    #[test]
    fn a_member_that_leaves_tells_the_ca_once_and_waits_for_a_call_in_progress() {
        let (tasks, done) = Tasks::new(ImmediateRuntime);
        let mut renewer = renewer(LIFE * 90, 1);
        renewer.poll(&tasks, at(SEEK_FIRST * 3), MemberStatus { is_settled: false, ..settled(1) });
        renewer.leave(at(SEEK_FIRST * 3).mono);
        assert!(done.len() == 1 && renewer.deadline().is_none(), "the first call is in progress");
        renewer.is_asking = false;
        renewer.poll(&tasks, at(SEEK_FIRST * 3), settled(1));
        assert!(done.len() == 2 && !renewer.has_left());
        renewer.is_asking = false;
        assert!(renewer.has_left());
        renewer.poll(&tasks, at(HOUR), settled(1));
        assert_eq!(done.len(), 2);
    }

    #[test]
    fn a_join_in_progress_postpones_only_the_first_call() {
        let wait = Duration::from_secs(4);
        let calls =
            calls(MemberStatus { is_settled: false, joins_within: Some(wait), ..settled(1) }, 2);
        assert!((SEEK_FIRST + wait..=SEEK_FIRST * 3 + wait).contains(&calls[0]), "{calls:?}");
        assert!(calls[1] - calls[0] <= SEEK_WAIT_MIN * 3 / 2, "{calls:?}");
    }

    #[test]
    fn a_member_without_good_contacts_calls_the_ca_soon_and_then_less_often() {
        let calls = calls(MemberStatus { is_settled: false, ..settled(1000) }, 20);
        assert!(calls[0] <= SEEK_FIRST * 3 && calls[1] <= SEEK_WAIT_MIN * 2, "{calls:?}");
        let last = calls[19] - calls[18];
        assert!((SEEK_WAIT_MAX / 2..=SEEK_WAIT_MAX * 3 / 2).contains(&last), "{calls:?}");
    }
}
