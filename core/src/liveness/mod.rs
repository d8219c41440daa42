//! Decides which members are live, from the local member's own probes (R10 to R17).
//!
//! [`membership`](crate::membership) decides from the signed records whom to suspect. This module
//! only reads that state. It calls the local member the *observer*, and probes a live member for
//! two reasons:
//!
//! * If the member is accused, the observer runs a *liveness check*, or "check" for short: two
//!   probe trains, further apart than the longest tolerated pause (R11).
//! * The observer *audits* every live member in turn, and also the members that its ring neighbours
//!   name in alarms. An audit needs no accusation (R15, R16).
//!
//! The observer reports the member down if no probe is answered. An error in gossip therefore costs
//! probes or time, but neither removes a member nor hides its crash.
//!
//! ```text
//!  changed records ─┐             ┌─► Prober ─┐                  ┌───────────────────────────┐
//!  Lap, alarms ─────┴─► Subject ──┴─► Audit ──┴─ probes ─► Route ┴─► a relay's Forwarder ─► Responder
//!                        │   ▲                                                               │
//!    Up, Down, alarms ◄──┘   └────────────────────── signed answers ─────────────────────────┘
//! ```
//!
//! The module has two components. [`Liveness`] holds the observer's verdicts, with one [`Subject`]
//! for each member that it is probing or that is not live. [`Probes`] handles all other probes: it
//! answers and relays the probes of other members, and sends probes for the other components.

mod audit;
mod direct;
mod forwarder;
mod keep_alives;
mod lap;
pub(crate) mod packet;
mod prober;
mod probes;
mod relays;
mod responder;
mod route;
mod schedule;
mod state;
mod subject;
mod turns;
mod unanswered;

pub(crate) use probes::Probes;
pub(crate) use route::{Route, probe_path};
pub use state::State;
pub(crate) use unanswered::Unanswered;

use crate::{
    MemberId, Mono, Now, Rng, Wall,
    api::{
        action::{Action, Notification},
        input::Lane,
    },
    codes::DATAGRAM_PACKET,
    intake::trust::Trust,
    limits::{ALARM_MAX, BULK, CHECKS_PER_SECOND, INDIRECT_AUDITS_MAX, JUST_STARTED},
    links::{Dialer, Outbox},
    membership::{Ix, Membership},
    params::{ClusterParams, Params},
    records::note::Note,
    util::{
        id_map::IdSet,
        rate_limit::{RateLimit, TokenBucket},
    },
    wire::Frame,
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use lap::Lap;
use packet::Answer;
use prober::Prober;
use relays::RelayChoice;
use subject::{Subject, Verdict};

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
                out.push(Action::Datagram { to, bytes });
            }
            Self::Link(_) => {}
        }
    }
}

/// The state and outputs of other components that this module operates on.
#[derive(Debug)]
pub(crate) struct Context<'a> {
    pub(crate) me: MemberId,
    pub(crate) members: &'a Membership,
    pub(crate) cluster: ClusterParams,
    pub(crate) has_packets: bool,
    /// Whether the observer runs audits and sends alarms (R15, R16).
    pub(crate) is_auditing: bool,
    pub(crate) dialer: &'a mut Dialer,
    pub(crate) unanswered: &'a mut Unanswered,
    pub(crate) out: &'a mut Outbox,
    pub(crate) rng: &'a mut Rng,
    pub(crate) now: Now,
}

impl Context<'_> {
    /// Dials a member that has no link, because probes to or through that member need a link (R24).
    fn dial(&mut self, member: MemberId) {
        self.dialer.demand(member, self.members, self.out, self.now.mono);
    }
}

/// The observer's verdicts on all other members.
#[derive(Debug)]
pub(crate) struct Liveness {
    /// The state of each member. A known member without an entry is live, so the size of this map
    /// depends on recent changes, and not on the size of the cluster.
    subjects: BTreeMap<MemberId, Subject>,
    /// The next deadline of each subject that has one.
    timers: BTreeSet<(Mono, MemberId)>,
    /// The probe budgets of removed members. A member could otherwise reset its budget by letting
    /// its note expire.
    removed: BTreeMap<MemberId, Prober>,
    /// The audits that have reached their indirect stage, in order of arrival. The first
    /// [`INDIRECT_AUDITS_MAX`] are running, and the others wait.
    indirect_audits: BTreeSet<(Mono, MemberId)>,
    lap: Lap,
    /// `true` except in simulations that test the rings alone.
    has_audits: bool,
    /// Whether the application is notified about other members. This is `true` from the join
    /// onwards.
    has_view: bool,
    shared: Shared,
}

/// The state that does not belong to a single subject.
#[derive(Debug)]
struct Shared {
    started: Now,
    /// The members that are known but not live.
    not_live: BTreeSet<MemberId>,
    /// Number of accused members whose check has needed more than one round.
    prolonged_checks: usize,
    /// The last time at which there were several.
    crowded_at: Option<Mono>,
    /// Limits the rate at which liveness checks and audits start (R11).
    starts: TokenBucket,
    relays: RelayChoice,
    alarm: Option<Alarm>,
    /// Last time at which the observer had joined and was not short of CPU time (R25).
    last_full_speed: Mono,
    notifications: Vec<Notification>,
}

/// The members that have failed a liveness check since the last alarm was sent (R16).
#[derive(Debug)]
struct Alarm {
    due: Mono,
    members: BTreeSet<MemberId>,
}

/// The rate at which liveness checks and audits start. The burst covers one probe spacing on a LAN
/// (10 ms).
const STARTS: RateLimit = RateLimit::per_second(CHECKS_PER_SECOND / 100, CHECKS_PER_SECOND);

impl Shared {
    /// Returns `true` if checks must slow down for each other (R11). The queue that they cause
    /// outlasts them, so this ends only one check later.
    fn is_crowded(&self, ctx: &Context<'_>) -> bool {
        let memory = ctx.members.params().crowded_check_duration();
        self.crowded_at.is_some_and(|at| ctx.now.mono < at + memory)
    }

    /// Returns `true` if most members are not live, as if the observer's own link were slow or broken.
    /// Skippable members do not count, because their silence is expected.
    fn are_most_silent(&self, members: &Membership) -> bool {
        let expected = members.non_skippable();
        2 * self.not_live.len().saturating_sub(members.len() - expected) > expected
    }

    fn notify(&mut self, notification: Notification) {
        self.notifications.push(notification);
    }

    /// Adds a member to the next alarm (R16). The alarm waits for a quarter of the gossip time, so
    /// that it also names other members that crashed at the same time.
    fn raise_alarm(&mut self, member: MemberId, ctx: &Context<'_>) {
        if ctx.is_auditing {
            let due = ctx.now.mono + ctx.members.slow_gossip_time() / 4;
            let alarm = self.alarm.get_or_insert_with(|| Alarm { due, members: BTreeSet::new() });
            alarm.members.insert(member);
        }
    }

    /// Reserves the start of a liveness check or an audit, and returns the start time (R11). Start
    /// times are assigned in order of arrival.
    fn reserve_start(&mut self, now: Mono) -> Mono {
        let at = self.backlog_ends(now);
        self.starts.take(1, STARTS, now);
        at
    }

    fn backlog_ends(&self, now: Mono) -> Mono {
        self.starts.ready_at(1, STARTS).max(now)
    }

    /// Returns `true` if the member has just started: its generation began recently, and after the
    /// observer's own start (R13).
    ///
    /// The note of such a member is a recent sign of life, so the member is reported up without a
    /// check. Otherwise, every join would cost every observer a probe.
    fn has_just_started(&self, ix: Ix, ctx: &Context<'_>) -> bool {
        let peer = ctx.members.peer(ix);
        let params = ctx.members.params();
        let wall = ctx.now.wall;

        // When many members start together, half of them start just before the observer. The margin
        // covers those members. A small cluster gets no margin, because it is cheap to probe.
        // Probing also has a benefit: an answer names the member's current values, which its first
        // note cannot do (R31).
        let is_large = ctx.members.len() > BULK;
        let margin = if is_large { ctx.members.slow_gossip_time() / 4 } else { Duration::ZERO };

        // A slow observer reads notes late, so the limit on their age grows with the time for which
        // the observer has been slow. A stall that has ended does not raise the limit.
        let slow_for = ctx.now.mono.since(self.last_full_speed);
        let max_age = (JUST_STARTED * params.slowdown).min(JUST_STARTED + slow_for);

        let before = |at: Wall, span: Duration| at.0.saturating_sub(span.as_millis() as u64);
        let earliest = before(self.started.wall, margin).max(before(wall, max_age));
        let latest = wall + params.rebuttal_timeout;
        let is_recent = (earliest..=latest.0).contains(&peer.note.generation());

        // A restored note is no sign of life, because the member may have stopped since it was
        // saved.
        let is_from_disk = peer.note_since == self.started.mono;
        is_recent && !is_from_disk && ctx.members.suspicion(ix).is_none()
    }
}

impl Liveness {
    pub(crate) fn new(audit_period: Duration, has_view: bool, rng: &mut Rng, now: Now) -> Self {
        let shared = Shared {
            started: now,
            not_live: BTreeSet::new(),
            prolonged_checks: 0,
            crowded_at: None,
            starts: TokenBucket::default(),
            relays: RelayChoice::default(),
            alarm: None,
            last_full_speed: now.mono,
            notifications: Vec::new(),
        };

        Self {
            subjects: BTreeMap::new(),
            timers: BTreeSet::new(),
            removed: BTreeMap::new(),
            indirect_audits: BTreeSet::new(),
            lap: Lap::new(audit_period, rng, now.mono),
            has_audits: true,
            has_view,
            shared,
        }
    }

    pub(crate) fn has_view(&self) -> bool {
        self.has_view
    }

    /// Returns `true` if audits are enabled, and the application already has a view for them to
    /// correct.
    pub(crate) fn has_audits(&self) -> bool {
        self.has_audits && self.has_view
    }

    pub(crate) fn disable_audits(&mut self) {
        self.has_audits = false;
    }

    /// Checks that the indices agree with the subjects from which they are derived.
    pub(crate) fn assert_invariants(&self) {
        let subjects = self.subjects.iter();
        let timers = subjects.clone().filter_map(|(id, subject)| Some((subject.next()?, *id)));
        let queued =
            subjects.clone().filter_map(|(id, subject)| Some((subject.indirect_queued_at()?, *id)));
        let prolonged = subjects.clone().filter(|(_, subject)| subject.has_prolonged_check());
        let not_live = subjects.filter(|(_, subject)| !subject.is_live()).map(|(id, _)| *id);

        debug_assert_eq!(self.shared.prolonged_checks, prolonged.count(), "checks are miscounted");
        debug_assert_eq!(self.timers, timers.collect(), "a timer disagrees with its subject");
        debug_assert_eq!(
            self.indirect_audits,
            queued.collect(),
            "the queue for indirect probing disagrees with an audit"
        );
        debug_assert_eq!(
            self.shared.not_live,
            not_live.collect(),
            "the set of members that are not live disagrees with a verdict"
        );
    }

    /// Returns the verdict on a known member, and the time at which it was reached. Returns `None`
    /// for a live member about which nothing is stored.
    pub(crate) fn verdict(&self, id: &MemberId) -> Option<(Verdict, Mono)> {
        self.subjects.get(id).map(Subject::verdict)
    }

    /// Returns the time at which a live member is reported down, unless it answers or rebuts.
    pub(crate) fn down_at(&self, id: &MemberId, params: &Params) -> Option<Mono> {
        self.subjects.get(id)?.down_at(params)
    }

    /// Returns the time at which a member last answered, or sent anything on a link that has ended.
    /// That time is forgotten once the member is live and is not being probed.
    pub(crate) fn heard(&self, id: &MemberId) -> Option<Mono> {
        self.subjects.get(id)?.heard()
    }

    /// Returns the relay on which a live member depends (R17).
    pub(crate) fn relay(&self, id: &MemberId) -> Option<MemberId> {
        self.subjects.get(id)?.relay()
    }

    /// Handles the end of a link, on which the last data arrived at the time `heard`.
    pub(crate) fn on_link_down(&mut self, id: &MemberId, heard: Mono) {
        if let Some(subject) = self.subjects.get_mut(id) {
            subject.on_heard(heard);
        }
    }

    /// Returns the known members that are not live.
    pub(crate) fn not_live(&self) -> &BTreeSet<MemberId> {
        &self.shared.not_live
    }

    /// Returns the members that are not live, and have not left.
    pub(crate) fn awaited(&self, members: &Membership) -> impl Iterator<Item = &MemberId> {
        let is_present = |id: &&_| members.by_id(id).is_some_and(|peer| !peer.note.leaving());
        self.not_live().iter().filter(is_present)
    }

    pub(crate) fn are_most_silent(&self, members: &Membership) -> bool {
        self.shared.are_most_silent(members)
    }

    /// Returns the members that have neither passed nor failed their first check, and are not
    /// skippable. Such a member may only be pausing.
    pub(crate) fn unchecked(&self, members: &Membership) -> impl Iterator<Item = &MemberId> {
        let is_unchecked = |id: &&_| matches!(self.verdict(id), Some((Verdict::Remembered, _)));
        let is_expected = |id: &&_| members.ix(id).is_some_and(|ix| !members.is_skippable(ix));
        self.not_live().iter().filter(is_unchecked).filter(is_expected)
    }

    /// Starts to tell the application about other members. Returns the notifications that describe
    /// the current view.
    pub(crate) fn open_view(&mut self, me: &MemberId, members: &Membership) -> Vec<Notification> {
        self.has_view = true;

        let describe = |(id, ix): (&MemberId, Ix)| {
            let up = Notification::Up { member: *id, epoch: members.peer(ix).note.epoch() };
            let accused = members
                .evidence(ix)
                .map(|accusation| Notification::Accused { accusation: accusation.clone() });
            [up].into_iter().chain(accused)
        };

        let live = members.iter().filter(|(id, _)| *id != me && !self.not_live().contains(id));
        live.flat_map(describe).collect()
    }

    /// Returns the time by which all checks and audits that were requested so far will have
    /// started.
    pub(crate) fn backlog_ends(&self, now: Mono) -> Mono {
        self.shared.backlog_ends(now)
    }

    /// Handles a change to a member's records. `previous` is its note before the change, or `None`
    /// if it was unknown.
    pub(crate) fn on_changed(&mut self, ix: Ix, previous: Option<&Note>, ctx: &Context<'_>) {
        let peer = ctx.members.peer(ix);
        let id = peer.note.id();

        // This verdict applies only if there is no subject yet. A known member without a subject is
        // live.
        let verdict = if previous.is_some() { Verdict::Up } else { Verdict::Remembered };
        let since = ctx.members.status_since(ix);
        self.subjects.entry(id).or_insert_with(|| {
            let prober = self.removed.remove(&id).unwrap_or_default();
            Subject::new(verdict, since, prober)
        });

        self.update(id, ctx.now.mono, |subject, shared| {
            if previous.is_none_or(|previous| previous.hash() != peer.note.hash()) {
                subject.on_note(ix, previous, shared, ctx);
            }
            subject.review(ix, shared, ctx);
        });
    }

    /// Handles a new link or a pong, either of which suggests that a member that is not live would
    /// answer a probe.
    pub(crate) fn on_contact(&mut self, id: MemberId, now: Mono) {
        if self.shared.not_live.contains(&id) {
            self.update(id, now, |subject, _| subject.on_contact(now));
        }
    }

    /// Handles a response that has needed no relay, so that a monitor accuses the member again
    /// (R17).
    pub(crate) fn on_reached_directly(&mut self, id: MemberId, now: Mono) {
        if self.relay(&id).is_some() {
            self.update(id, now, |subject, _| subject.on_reached_directly());
        }
    }

    /// Schedules an audit of a member, because a ring neighbour has named it in an alarm (R16), or
    /// because the local member's pings or dials have failed (R15).
    pub(crate) fn on_alarm(&mut self, ix: Ix, cooldown: Duration, members: &Membership, now: Mono) {
        self.update_live(ix, members, now, |subject| subject.on_alarm(cooldown, now));
    }

    /// Starts the periodic audit that is due (R15).
    pub(crate) fn poll_audit(&mut self, ctx: &Context<'_>) {
        let now = ctx.now.mono;
        let due = self.lap.poll(&self.shared.not_live, ctx);
        if let Some(ix) = due.and_then(|member| ctx.members.ix(&member)) {
            self.update_live(ix, ctx.members, now, |subject| subject.on_audit(now));
        }
    }

    /// Returns the time of the next periodic audit, if any other member is live.
    pub(crate) fn next_audit(&self, members: &Membership) -> Option<Mono> {
        self.has_live_peers(members).then(|| self.lap.next())
    }

    pub(crate) fn has_live_peers(&self, members: &Membership) -> bool {
        members.len() > 1 + self.not_live().len()
    }

    /// Sends the alarm that is due to all ring neighbours (R16).
    pub(crate) fn send_alarm(&mut self, neighbours: &IdSet, out: &mut Outbox, now: Mono) {
        let Some(alarm) = self.shared.alarm.take_if(|alarm| alarm.due <= now) else { return };
        mark!(R16Alarm);

        let named = Vec::from_iter(alarm.members.iter().map(MemberId::prefix));
        for chunk in named.chunks(ALARM_MAX) {
            let frame = Frame::Alarm(chunk.to_vec()).encode();
            for neighbour in neighbours.iter() {
                out.send(*neighbour, Lane::Records, frame.clone());
            }
        }
    }

    /// Verifies an answer to an outstanding probe. Returns its signer and the probe's route.
    pub(crate) fn on_answer(
        &mut self,
        answer: &Answer<'_>,
        trust: &mut Trust,
        ctx: &Context<'_>,
    ) -> Option<(MemberId, Route)> {
        let ix = ctx.members.ix_by_prefix(&answer.member)?;
        let id = ctx.members.id(ix);
        let peer = ctx.members.peer(ix);

        // The nonce is spent first, so that each probe costs at most one signature verification
        // (R10).
        let answered = self.subjects.get_mut(&id)?.take_probe(&answer.nonce)?;

        let signed = answer.signed(&id, answered.probe().challenge.generation, &ctx.cluster)?;
        if !trust.verify(&peer.certificate.key(), &signed) {
            return None;
        }

        self.update(id, ctx.now.mono, |subject, shared| {
            subject.on_answer(ix, answered, shared, ctx)
        });
        Some((id, answered.probe().route))
    }

    pub(crate) fn on_full_speed(&mut self, now: Mono) {
        self.shared.last_full_speed = now;
    }

    /// Forgets a member that has expired or was revoked.
    pub(crate) fn remove(&mut self, id: &MemberId, now: Mono) {
        let Some(mut subject) = self.subjects.remove(id) else { return };

        if let Some(at) = subject.next() {
            self.timers.remove(&(at, *id));
        }
        if let Some(at) = subject.indirect_queued_at() {
            self.indirect_audits.remove(&(at, *id));
            self.admit_indirect_audits(now);
        }

        self.shared.prolonged_checks -= usize::from(subject.has_prolonged_check());
        subject.prober().cancel();
        self.removed.insert(*id, core::mem::take(subject.prober()));
        self.shared.not_live.remove(id);
    }

    /// Starts, continues and ends the liveness checks, audits and reprobes that are due.
    pub(crate) fn poll(&mut self, ctx: &mut Context<'_>) {
        let now = ctx.now.mono;
        while let Some(&(_, id)) = self.timers.first().filter(|(at, _)| *at <= now) {
            match ctx.members.ix(&id) {
                Some(ix) => self.update(id, now, |subject, shared| subject.poll(ix, shared, ctx)),
                None => self.remove(&id, now),
            }
        }
    }

    pub(crate) fn next(&self) -> Option<Mono> {
        let alarm = self.shared.alarm.as_ref().map(|alarm| alarm.due);
        let timer = self.timers.first().map(|(at, _)| *at);
        timer.into_iter().chain(alarm).min()
    }

    pub(crate) fn take_notifications(&mut self) -> Vec<Notification> {
        core::mem::take(&mut self.shared.notifications)
    }

    /// Drops the entries of live or removed members that are idle, and whose probe budget has
    /// refilled.
    pub(crate) fn sweep(&mut self, now: Mono) {
        self.subjects.retain(|_, subject| !subject.is_default(now));
        self.removed.retain(|_, prober| !prober.is_idle(now));
    }

    /// Modifies the subject of a member if the member is live, and creates that subject if
    /// necessary.
    fn update_live(
        &mut self,
        ix: Ix,
        members: &Membership,
        now: Mono,
        update: impl FnOnce(&mut Subject),
    ) {
        let id = members.id(ix);
        if self.shared.not_live.contains(&id) {
            return;
        }

        let live = || Subject::new(Verdict::Up, members.status_since(ix), Prober::default());
        self.subjects.entry(id).or_insert_with(live);
        self.update(id, now, |subject, _| update(subject));
    }

    /// Modifies a subject, and updates the indices that are derived from it.
    fn update(&mut self, id: MemberId, now: Mono, update: impl FnOnce(&mut Subject, &mut Shared)) {
        let Some(subject) = self.subjects.get_mut(&id) else { return };
        if let Some(at) = subject.next() {
            self.timers.remove(&(at, id));
        }
        let was_queued_at = subject.indirect_queued_at();
        let was_prolonged = subject.has_prolonged_check();

        update(subject, &mut self.shared);

        self.shared.prolonged_checks += usize::from(subject.has_prolonged_check());
        self.shared.prolonged_checks -= usize::from(was_prolonged);
        if self.shared.prolonged_checks > 1 {
            self.shared.crowded_at = Some(now);
        }

        if let Some(at) = subject.next() {
            self.timers.insert((at, id));
        }
        let queued_at = subject.indirect_queued_at();

        if subject.is_live() {
            self.shared.not_live.remove(&id);
        } else {
            self.shared.not_live.insert(id);
        }
        if subject.is_default(now) {
            self.subjects.remove(&id);
        }

        if queued_at != was_queued_at {
            if let Some(at) = was_queued_at {
                self.indirect_audits.remove(&(at, id));
            }
            if let Some(at) = queued_at {
                self.indirect_audits.insert((at, id));
            }
            self.admit_indirect_audits(now);
        }
    }

    /// Starts the indirect stage of the audits at the head of the queue (R17).
    fn admit_indirect_audits(&mut self, now: Mono) {
        let first: Vec<MemberId> =
            self.indirect_audits.iter().take(INDIRECT_AUDITS_MAX).map(|(_, id)| *id).collect();
        for id in first {
            self.update(id, now, |subject, _| subject.admit_indirect(now));
        }
    }
}

#[cfg(test)]
mod tests;
