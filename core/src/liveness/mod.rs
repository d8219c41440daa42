//! Decides which members the application sees as up, from first-hand evidence (R27 to R32).
//!
//! [`membership`](crate::membership) decides whom to suspect, from records. This module only reads
//! that state: it probes a suspected member itself, and reports it down if no answer comes. An error
//! in gossip therefore costs probes, but removes nobody.
//!
//! ```text
//!  changed records ─► Subject ─ starts ─► Prober ─ probes ─► the member's Responder
//!                       │  ▲                 │  ◄─ signed answers ─┘
//!        Up, Down ◄─────┘  └─ passed, failed ┘
//! ```

mod link_checks;
pub(crate) mod packet;
mod prober;
mod responder;
mod schedule;
mod subject;

pub(crate) use link_checks::LinkChecks;
pub(crate) use responder::Responder;
pub(crate) use subject::Verdict;

use crate::{
    MemberId, Mono, Now, Rng, Wall,
    api::action::{Action, Notification},
    codes::DATAGRAM_PACKET,
    intake::trust::Trust,
    limits::{BULK, TESTS_PER_SECOND, YOUNG_RUN},
    links::{Dialer, Outbox},
    membership::{Ix, Membership},
    params::{NetworkParams, Params},
    records::note::Note,
    util::rate_limit::{RateLimit, TokenBucket},
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use packet::Answer;
use prober::Prober;
use subject::Subject;

/// The network path of a probe or an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Path {
    /// The peer's address, and the local address at which its probe arrived.
    Addr(SocketAddr, Option<IpAddr>),
    Link(MemberId),
}

impl Path {
    pub(crate) fn send(self, bytes: Vec<u8>, out: &mut Outbox) {
        match self {
            Self::Addr(to, local) => out.push(Action::Packet { to, local, bytes }),
            Self::Link(to) if out.is_connected(&to) => {
                let bytes = [&[DATAGRAM_PACKET], &bytes[..]].concat();
                out.push(Action::Datagram { to, token: 0, bytes });
            }
            Self::Link(_) => {}
        }
    }
}

/// The state and outputs of other components that this module operates on.
#[derive(Debug)]
pub(crate) struct Context<'a> {
    pub(crate) members: &'a Membership,
    pub(crate) network: &'a NetworkParams,
    pub(crate) has_packets: bool,
    pub(crate) dialer: &'a mut Dialer,
    pub(crate) out: &'a mut Outbox,
    pub(crate) rng: &'a mut Rng,
    pub(crate) now: Now,
}

/// The observer's verdicts on all other members.
#[derive(Debug)]
pub(crate) struct Liveness {
    /// A known member without an entry is up, so the size follows the changes, not the cluster.
    subjects: BTreeMap<MemberId, Subject>,
    timers: BTreeSet<(Mono, MemberId)>,
    /// The budgets of removed members, which could otherwise reset them by letting a note expire.
    removed: BTreeMap<MemberId, Prober>,
    shared: Shared,
}

/// The state that does not belong to a single subject.
#[derive(Debug)]
struct Shared {
    started: Now,
    /// The members that are known but not up.
    unlisted: BTreeSet<MemberId>,
    starts: TokenBucket,
    /// Last time at which a new member turned out to have crashed, or the observer missed accusations.
    last_unsettled: Mono,
    /// Last time at which the observer had joined and was not slowed down (R34).
    last_full_speed: Mono,
    notifications: Vec<Notification>,
}

/// The burst is one tick's worth of tests on a LAN.
const STARTS: RateLimit = RateLimit::per_second(TESTS_PER_SECOND / 100, TESTS_PER_SECOND);

impl Shared {
    fn notify(&mut self, notification: Notification) {
        self.notifications.push(notification);
    }

    /// Returns the time at which a test may start (R28). Tests start in order of arrival.
    fn reserve_start(&mut self, now: Mono) -> Mono {
        let at = self.starts.ready_at(1, STARTS).max(now);
        self.starts.take(1, STARTS, now);
        at
    }

    /// R30: returns `true` if the member's run began just now, and after the observer's, in which
    /// case the note is a recent sign of life. Otherwise every join would cost a probe per member.
    fn is_young(&self, ix: Ix, ctx: &Context<'_>) -> bool {
        planted!(UpUntested => return true);
        let (peer, wall) = (ctx.members.peer(ix), ctx.now.wall);
        // In a mass start, half of the members began just before the observer. A few members are cheap to
        // probe, and their answers also name their values, which a first note cannot (R33).
        let params = ctx.members.params();
        let margin = ctx.members.slow_delta() / 4 * u32::from(ctx.members.len() > BULK);
        // A note is delayed for as long as the observer has been slow, but not by a past stall.
        let age =
            (YOUNG_RUN * params.slowdown).min(YOUNG_RUN + ctx.now.mono.since(self.last_full_speed));
        let before = |at: Wall, span: Duration| at.0.saturating_sub(span.as_millis() as u64);
        let earliest = before(self.started.wall, margin).max(before(wall, age));
        let latest = wall + params.rebuttal_timeout;
        let is_from_disk = peer.note_since == self.started.mono;
        (earliest..=latest.0).contains(&peer.note.run())
            && !is_from_disk
            && ctx.members.suspicion(ix).is_none()
    }

    /// R30: returns `true` if a member that does not answer would have been accused by now, had it
    /// crashed. That takes a monitor that is up. Crashed members that hide each other are found one
    /// after another, so none may have been found lately.
    fn is_merely_unreachable(&self, ix: Ix, ctx: &Context<'_>) -> bool {
        let (members, now) = (ctx.members, ctx.now.mono);
        let (peer, params) = (members.peer(ix), members.params());
        let is_unrebutted = members.evidence(ix, now).is_some()
            && now.since(peer.note_since) > params.rebuttal_timeout;
        let mut monitors =
            peer.note.mask().rings().filter_map(|ring| members.predecessor(ring, &peer.note.id()));
        !is_unrebutted
            && now.since(self.last_unsettled) >= params.detection
            && now.since(peer.note_since) + params.detection >= params.stretch(params.detection)
            && members.len() - self.unlisted.len() > 1
            && monitors.any(|monitor| !self.unlisted.contains(&members.id(monitor)))
    }
}

impl Liveness {
    pub(crate) fn new(now: Now) -> Self {
        let shared = Shared {
            started: now,
            unlisted: BTreeSet::new(),
            starts: TokenBucket::default(),
            last_unsettled: now.mono,
            last_full_speed: now.mono,
            notifications: Vec::new(),
        };
        Self {
            subjects: BTreeMap::new(),
            timers: BTreeSet::new(),
            removed: BTreeMap::new(),
            shared,
        }
    }

    /// Returns the verdict on a known member and its time, or `None` if it has long been up.
    pub(crate) fn verdict(&self, id: &MemberId) -> Option<(Verdict, Mono)> {
        self.subjects.get(id).map(Subject::verdict)
    }

    /// Returns the time at which a listed member is reported down, unless it answers or rebuts.
    pub(crate) fn down_at(&self, id: &MemberId, params: &Params) -> Option<Mono> {
        self.subjects.get(id)?.down_at(params)
    }

    /// Returns the known members that are not up.
    pub(crate) fn unlisted(&self) -> &BTreeSet<MemberId> {
        &self.shared.unlisted
    }

    /// Returns `true` if a member that has not left is unlisted.
    pub(crate) fn is_waiting(&self, members: &Membership) -> bool {
        self.unlisted().iter().filter_map(|id| members.by_id(id)).any(|peer| !peer.note.leaving())
    }

    /// Returns `true` if a member that may only be pausing has neither passed nor failed its first test.
    pub(crate) fn has_untested(&self, members: &Membership) -> bool {
        planted!(PausedOmitted => return false);
        let is_untested = |id: &&_| matches!(self.verdict(id), Some((Verdict::Unconfirmed, _)));
        let untested = self.unlisted().iter().filter(is_untested);
        untested.filter_map(|id| members.ix(id)).any(|ix| members.is_live(ix))
    }

    /// Returns the notifications that describe the current view to an application that knows nothing.
    pub(crate) fn initial_notifications(
        &self,
        me: &MemberId,
        members: &Membership,
        now: Mono,
    ) -> Vec<Notification> {
        let describe = |(id, ix): (&MemberId, Ix)| {
            let up = Notification::Up { member: *id, epoch: members.peer(ix).note.epoch() };
            let accusation = members.evidence(ix, now).filter(|_| members.is_suspected(ix));
            let accused = accusation.map(|it| Notification::Accused { accusation: it.clone() });
            [up].into_iter().chain(accused)
        };
        let listed = members.iter().filter(|(id, _)| *id != me && !self.unlisted().contains(id));
        listed.flat_map(describe).collect()
    }

    /// Returns the time by which all tests that were requested so far will have started.
    pub(crate) fn backlog_ends(&self, now: Mono) -> Mono {
        self.shared.starts.ready_at(1, STARTS).max(now)
    }

    /// Handles a change to a member's records. `previous` is its note before the change, or `None`
    /// if it was unknown.
    pub(crate) fn on_changed(&mut self, ix: Ix, previous: Option<&Note>, ctx: &Context<'_>) {
        let peer = ctx.members.peer(ix);
        let id = peer.note.id();
        let verdict = if previous.is_some() { Verdict::Up } else { Verdict::Unconfirmed };
        let since = ctx.members.status_since(ix);
        self.subjects.entry(id).or_insert_with(|| {
            Subject::new(verdict, since, self.removed.remove(&id).unwrap_or_default())
        });
        self.update(id, ctx.now.mono, |subject, shared| {
            if previous.is_none_or(|previous| previous.hash() != peer.note.hash()) {
                subject.on_note(ix, previous, shared, ctx);
            }
            subject.review(ix, Duration::ZERO, shared, ctx);
        });
    }

    /// Handles a new link or a pong, either of which suggests that an unlisted member would answer.
    pub(crate) fn on_contact(&mut self, id: MemberId, now: Mono) {
        if self.shared.unlisted.contains(&id) {
            self.update(id, now, |subject, _| subject.on_contact(now));
        }
    }

    /// Verifies an answer to an outstanding probe. Returns its signer, and the address to which the
    /// probe was sent unless it used the link.
    pub(crate) fn on_answer(
        &mut self,
        answer: &Answer<'_>,
        trust: &mut Trust,
        ctx: &Context<'_>,
    ) -> Option<(MemberId, Option<SocketAddr>)> {
        let ix = ctx.members.ix_by_prefix(&answer.member)?;
        let (id, peer) = (ctx.members.id(ix), ctx.members.peer(ix));
        let probe = self.subjects.get_mut(&id)?.prober().take_probe(&answer.nonce)?;
        let signed = answer.signed(&id, probe.run, ctx.network)?;
        if !trust.verify(&peer.certificate.key(), &signed) {
            return None;
        }
        self.update(id, ctx.now.mono, |subject, shared| subject.on_answer(ix, probe, shared, ctx));
        Some((id, probe.addr))
    }

    /// Restarts the wait for members that do not answer (R30), because the observer has been stalled
    /// or cut off and may lack the accusations against them.
    pub(crate) fn on_absence(&mut self, now: Mono) {
        self.shared.last_unsettled = now;
    }

    pub(crate) fn on_full_speed(&mut self, now: Mono) {
        self.shared.last_full_speed = now;
    }

    /// Forgets a member that has expired or was revoked.
    pub(crate) fn remove(&mut self, id: &MemberId) {
        let Some(mut subject) = self.subjects.remove(id) else { return };
        if let Some(at) = subject.next() {
            self.timers.remove(&(at, *id));
        }
        subject.prober().cancel();
        self.removed.insert(*id, core::mem::take(subject.prober()));
        self.shared.unlisted.remove(id);
    }

    /// Starts, continues and ends the tests that are due.
    pub(crate) fn poll(&mut self, ctx: &mut Context<'_>) {
        let now = ctx.now.mono;
        while let Some(&(_, id)) = self.timers.first().filter(|(at, _)| *at <= now) {
            match ctx.members.ix(&id) {
                Some(ix) => self.update(id, now, |subject, shared| subject.poll(ix, shared, ctx)),
                None => self.remove(&id),
            }
        }
    }

    pub(crate) fn next(&self) -> Option<Mono> {
        self.timers.first().map(|(at, _)| *at)
    }

    pub(crate) fn take_notifications(&mut self) -> Vec<Notification> {
        core::mem::take(&mut self.shared.notifications)
    }

    /// Drops the entries whose budget has refilled.
    pub(crate) fn sweep(&mut self, now: Mono) {
        self.subjects.retain(|_, subject| !subject.is_default(now));
        self.removed.retain(|_, prober| !prober.is_idle(now));
    }

    /// Modifies a subject, and updates the indices that are derived from it.
    fn update(&mut self, id: MemberId, now: Mono, update: impl FnOnce(&mut Subject, &mut Shared)) {
        let Some(subject) = self.subjects.get_mut(&id) else { return };
        if let Some(at) = subject.next() {
            self.timers.remove(&(at, id));
        }
        update(subject, &mut self.shared);
        self.timers.extend(subject.next().map(|at| (at, id)));
        if subject.verdict().0 != Verdict::Up {
            self.shared.unlisted.insert(id);
            return;
        }

        self.shared.unlisted.remove(&id);
        if subject.is_default(now) {
            self.subjects.remove(&id);
        }
    }
}

#[cfg(test)]
mod tests;
