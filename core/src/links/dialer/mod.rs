//! Decides every dial to a member (R24).
//!
//! A member is dialled in *dial rounds*. A round tries each of the member's addresses, starting
//! with the *proven* address, which last answered a probe. If a dial gets no response, the round
//! soon dials the next address in parallel (RFC 8305). A round belongs to no caller. It ends with a
//! link, with the failure of all its dials, or with its timeout.
//!
//! There are two reasons to start a round:
//!
//! * **Demand** ([`Dialer::demand`]): something is waiting for the link. A demand starts at most
//!   one round per second.
//! * **Maintenance** ([`Dialer::maintain`]): the rings or the join need the link. Maintenance
//!   starts a round only after a backoff. If the last round failed, the member must also have
//!   answered a probe since. Maintenance also waits while the member's responses are late.

use super::Outbox;
use crate::{
    MemberId, Mono,
    api::action::Notification,
    api::{
        action::{Action, DisconnectReason},
        link_error::LinkError,
    },
    limits::{
        ADDRS_MAX, DEMAND_DIAL_INTERVAL, DIAL_ATTEMPT_DELAY, DIAL_BACKOFF_MAX, DIAL_BACKOFF_MIN,
        DIAL_TIMEOUT, LATE_DIAL_INTERVAL, MAINTENANCE_DIALS_MAX, ROUND_REPLACEMENTS_MAX,
    },
    membership::Membership,
    params::Params,
    records::note::Note,
    util::id_map::IdMap,
};
use alloc::{
    collections::{BTreeSet, VecDeque},
    vec::Vec,
};
use core::{net::SocketAddr, time::Duration};

/// The dials to all members.
#[derive(Debug)]
pub(crate) struct Dialer {
    me: MemberId,
    peers: IdMap<Peer>,
    /// The address that last answered a probe, unless it is the first address in the member's note.
    proven: IdMap<SocketAddr>,
    /// The deadline of each member that has a round, or is waiting for one.
    timers: BTreeSet<(Mono, MemberId)>,
    events: VecDeque<DialEvent>,
    /// The members whose [`Input::NeedLink`](crate::Input::NeedLink) has no outcome yet.
    needed: BTreeSet<MemberId>,
    has_packets: bool,
    /// Whether the local member is leaving, in which case it no longer dials.
    is_stopped: bool,
}

/// Something that other components must react to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DialEvent {
    /// Probe the member, and pass an answer to [`Dialer::on_answer`].
    Probe(MemberId),
    /// A round has ended without a link.
    RoundFailed(MemberId),
    /// The demand for a link has failed.
    DemandFailed(MemberId, LinkError),
}

#[derive(Debug, Default)]
struct Peer {
    round: Option<Round>,
    /// Time at which the last round started.
    dialed: Option<Mono>,
    /// Time of the last probe in place of a round, unless the member has answered since.
    probed: Option<Mono>,
    /// Earliest time for maintenance, and the backoff that led to it. An answer to a probe, a new
    /// note or a link resets the backoff.
    next: Mono,
    backoff: Duration,
    /// Time until which a member that has misbehaved is not dialled (R22). Only a link ends the
    /// penalty early.
    penalty_ends: Mono,
    /// Whether a demand has been neither met nor failed.
    is_demanded: bool,

    /// Whether the member has answered a probe since the last round ended.
    has_answered: bool,
    /// The reason that the last round failed, unless there has been a link since.
    error: Option<LinkError>,
    /// Number of rounds since the last link that failed although the member had answered.
    blocked: u32,
    /// Number of consecutive rounds that have ended early, because they were outdated.
    replaced: u8,
}

#[derive(Debug)]
struct Round {
    started: Mono,
    untried: VecDeque<SocketAddr>,
    /// The addresses whose dial is in progress.
    pending: Vec<SocketAddr>,
    next_attempt: Mono,
    deadline: Mono,
    /// The reason that the first dial failed.
    error: Option<LinkError>,
    /// Whether a demand started the round. A maintenance round may be about to time out when a
    /// demand arrives, so its failure starts a new round instead of failing the demand.
    is_for_demand: bool,
    /// Whether the member has returned or moved since the round began, in which case a failure of
    /// the round says nothing about the member.
    is_outdated: bool,
}

impl Dialer {
    pub(crate) fn new(me: MemberId, has_packets: bool) -> Self {
        Self {
            me,
            peers: IdMap::default(),
            proven: IdMap::default(),
            timers: BTreeSet::new(),
            events: VecDeque::new(),
            needed: BTreeSet::new(),
            has_packets,
            is_stopped: false,
        }
    }

    /// Checks that the timers agree with the peers, and that each peer's state is within its
    /// limits.
    pub(crate) fn assert_invariants(&self) {
        let deadlines = self.peers.iter().filter_map(|(id, peer)| Some((peer.deadline()?, *id)));
        debug_assert_eq!(self.timers, deadlines.collect(), "a dial timer disagrees with its peer");

        for peer in self.peers.values() {
            debug_assert!(peer.backoff <= DIAL_BACKOFF_MAX, "a dial backoff exceeds its limit");
            debug_assert!(
                peer.replaced <= ROUND_REPLACEMENTS_MAX,
                "too many consecutive dial rounds were replaced"
            );

            let Some(round) = &peer.round else { continue };
            debug_assert!(
                round.untried.len() + round.pending.len() <= ADDRS_MAX,
                "a dial round has more addresses than a note"
            );
            debug_assert!(
                peer.is_demanded || !round.is_for_demand,
                "a dial round has outlived the demand that started it"
            );
        }
    }

    // ---- the event loop's requests ----

    /// Remembers that the event loop waits for a link, until [`Dialer::report_link`].
    pub(crate) fn on_need_link(&mut self, member: MemberId) {
        self.needed.insert(member);
    }

    pub(crate) fn is_needed(&self, member: &MemberId) -> bool {
        self.needed.contains(member)
    }

    /// Reports the outcome to the event loop, if it is waiting for a link to `member`.
    pub(crate) fn report_link(
        &mut self,
        member: MemberId,
        result: Result<(), LinkError>,
        out: &mut Outbox,
    ) {
        if self.needed.remove(&member) {
            out.notify(Notification::Link { member, result });
        }
    }

    // ---- reasons to dial ----

    /// Dials a member that has no link, now or within a second. Either a link or
    /// [`DialEvent::DemandFailed`] follows.
    pub(crate) fn demand(
        &mut self,
        member: MemberId,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        if !out.is_connected(&member) {
            self.update(member, |peer| peer.is_demanded = true);
            self.advance(member, members, out, now);
        }
    }

    /// Dials or probes a member that has no link, unless its backoff forbids that.
    pub(crate) fn maintain(
        &mut self,
        member: MemberId,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        if out.is_connected(&member) {
            return;
        }
        let Ok(addrs) = self.addrs_to_dial(&member, members, now) else { return };
        if self.waits_for_path(&member, members, now) {
            return;
        }

        let peer = self.peers.get_or_insert_with(member, Peer::default);
        if peer.round.is_some() || peer.next > now {
            return;
        }

        // An unanswered handshake costs as much as 30 probes.
        if self.has_packets && peer.error.is_some() && !peer.has_answered {
            peer.probed = Some(now);
            peer.back_off(now);
            self.events.push_back(DialEvent::Probe(member));
            return;
        }

        let params = members.params();
        self.update(member, |peer| peer.start_round(addrs, params, now));
        self.advance(member, members, out, now);
    }

    /// Returns `true` if maintenance waits because a member's responses are late, or have long been
    /// (R25). Handshakes would keep a full queue full, and would time out in it.
    fn waits_for_path(&self, member: &MemberId, members: &Membership, now: Mono) -> bool {
        // All paths through a link recover at once, so each pair of members has its own offset. Those
        // of its two ends add up to the whole recovery, so they rarely dial each other together.
        let recovery = members.paths().recovery(member);
        let span = recovery.end.since(recovery.start);
        let offset = span * u32::from(member.0[5].wrapping_sub(self.me.0[5])) / 256;

        match members.paths().late_since(member, now) {
            // A path that is always late gets a rare round.
            Some(since) => {
                let dialed = self.peers.get(member).and_then(|peer| peer.dialed);
                now < dialed.map_or(since, |at| at.max(since)) + LATE_DIAL_INTERVAL + offset
            }
            None => now < recovery.start + offset,
        }
    }

    /// Returns `true` if links to ring neighbours should wait for the dials in progress.
    pub(crate) fn is_busy(&self, params: &Params, now: Mono) -> bool {
        // An older round is probably waiting for a dead address, which takes no CPU time.
        let is_active = |round: &&Round| {
            !round.is_for_demand && now < round.started + params.stretch(params.gossip_time)
        };
        let rounds = self.timers.iter().filter_map(|(_, id)| self.peers.get(id)?.round.as_ref());
        rounds.filter(is_active).count() >= MAINTENANCE_DIALS_MAX
    }

    /// Defers the first dial to `member` until `until`, so that the peer can dial first.
    pub(crate) fn let_peer_dial(&mut self, member: MemberId, until: Mono) {
        self.peers.get_or_insert_with(member, || Peer { next: until, ..Peer::default() });
    }

    pub(crate) fn stop(&mut self) {
        self.is_stopped = true;
    }

    /// Returns the member's addresses, the proven one first, or the reason that it cannot be
    /// dialled.
    fn addrs_to_dial(
        &self,
        member: &MemberId,
        members: &Membership,
        now: Mono,
    ) -> Result<Vec<SocketAddr>, LinkError> {
        if self.is_stopped {
            return Err(LinkError::Leaving);
        }
        if self.peers.get(member).is_some_and(|peer| now < peer.penalty_ends) {
            return Err(LinkError::Penalised);
        }

        let mut addrs = members.by_id(member).ok_or(LinkError::NotLive)?.note.addrs();
        addrs.sort_by_key(|addr| Some(addr) != self.proven.get(member));
        if addrs.is_empty() { Err(LinkError::NoAddress) } else { Ok(addrs) }
    }

    // ---- rounds ----

    pub(crate) fn next(&self) -> Option<Mono> {
        let timer = self.timers.first().map(|(at, _)| *at);
        if self.events.is_empty() { timer } else { Some(Mono(0)) }
    }

    /// Starts the dials that are due, and ends the rounds that have timed out.
    pub(crate) fn poll(&mut self, members: &Membership, out: &mut Outbox, now: Mono) {
        while let Some(&(_, member)) = self.timers.first().filter(|(at, _)| *at <= now) {
            self.advance(member, members, out, now);
        }
    }

    pub(crate) fn next_event(&mut self) -> Option<DialEvent> {
        self.events.pop_front()
    }

    /// Takes the steps that are due for one member.
    fn advance(&mut self, member: MemberId, members: &Membership, out: &mut Outbox, now: Mono) {
        let params = members.params();
        self.end_round_if_over(member, out, now);

        let is_waiting = |peer: &Peer| peer.is_demanded && peer.round.is_none();
        if self.peers.get(&member).is_some_and(is_waiting) {
            match self.addrs_to_dial(&member, members, now) {
                Ok(addrs) => self.update(member, |peer| {
                    if peer.next_demand() <= now {
                        peer.start_round(addrs, params, now);
                    }
                }),
                Err(error) => self.fail_demand(member, error),
            }
        }

        let attempt = self.update(member, |peer| peer.round.as_mut()?.poll_attempt(params, now));
        if let Some(addr) = attempt {
            out.push(Action::Dial { member, addr });
        }
    }

    fn end_round_if_over(&mut self, member: MemberId, out: &mut Outbox, now: Mono) {
        let ended = self.update(member, |peer| peer.round.take_if(|round| round.is_over(now)));
        let Some(round) = ended else { return };

        if !round.pending.is_empty() {
            let reason = if round.is_outdated {
                DisconnectReason::Outdated
            } else {
                DisconnectReason::Unresponsive
            };
            out.push(Action::Disconnect { member, reason });
        }

        let error = round.failure();
        self.update(member, |peer| {
            let is_blocked = peer.has_answered && !round.is_outdated;
            peer.blocked = peer.blocked.saturating_add(is_blocked.into());
            peer.has_answered = false;
            peer.error = Some(error);
            peer.replaced = if round.is_outdated { peer.replaced + 1 } else { 0 };
        });
        if round.is_outdated {
            return;
        }

        self.events.push_back(DialEvent::RoundFailed(member));
        if round.is_for_demand {
            self.fail_demand(member, error);
        }
    }

    fn fail_demand(&mut self, member: MemberId, error: LinkError) {
        self.update(member, |peer| peer.is_demanded = false);
        self.events.push_back(DialEvent::DemandFailed(member, error));
    }

    // ---- outcomes and evidence ----

    /// Handles the failure of the dial to one address. The next address is due at once.
    pub(crate) fn on_failed(
        &mut self,
        member: MemberId,
        addr: SocketAddr,
        error: LinkError,
        now: Mono,
    ) {
        self.update_round(member, |round| {
            let Some(at) = round.pending.iter().position(|pending| *pending == addr) else {
                return;
            };
            round.pending.remove(at);
            round.next_attempt = now;

            // An address that this host cannot use says less about the member than any other
            // result.
            if round.error.is_none_or(|first| first == LinkError::Unroutable) {
                round.error = Some(error);
            }
        });
    }

    /// Handles a completed handshake in either direction, and returns `true` if this member wanted
    /// the link. The intervals between rounds still apply, in case the peer closes every link at
    /// once.
    pub(crate) fn on_link_up(&mut self, member: MemberId) -> bool {
        if !self.peers.contains_key(&member) {
            return false;
        }

        self.update(member, |peer| {
            let was_wanted = peer.round.is_some() || peer.is_demanded;
            let Peer { dialed, next, backoff, .. } = *peer;
            *peer = Peer { dialed, next, backoff, ..Peer::default() };
            peer.reset_backoff();
            was_wanted
        })
    }

    /// Handles a signed answer from `addr`, which ends the backoff. That address cannot be a third
    /// party's, because only the member has seen the probe's nonce.
    pub(crate) fn on_answer(&mut self, note: &Note, addr: SocketAddr, is_linked: bool, now: Mono) {
        if note.addrs().first() == Some(&addr) {
            self.proven.remove(&note.id());
        } else {
            self.proven.insert(note.id(), addr);
        }

        // A newcomer probes everybody, and most of those members are never dialled.
        if is_linked || !self.peers.contains_key(&note.id()) {
            return;
        }
        self.update(note.id(), |peer| {
            peer.has_answered = true;
            peer.probed = None;
            peer.reset_backoff();
            peer.next = peer.next.max(now);
        });
    }

    /// Handles a note that replaces `previous`. It ends the backoff, but a failed address must
    /// still answer a probe, so a stream of notes cannot direct handshakes at a third party.
    pub(crate) fn on_note(&mut self, note: &Note, previous: &Note, params: &Params) {
        let Some(peer) = self.peers.get_mut(&note.id()) else { return };
        peer.reset_backoff();

        if note.generation() != previous.generation() || note.addrs() != previous.addrs() {
            self.on_returned(note.id(), params);
        }
    }

    /// Handles a member that has come up, restarted or moved. A round that began earlier may wait
    /// for seconds before it retransmits, so it is replaced as soon as another round may start.
    pub(crate) fn on_returned(&mut self, member: MemberId, params: &Params) {
        if self.peers.get(&member).is_some_and(|peer| peer.replaced >= ROUND_REPLACEMENTS_MAX) {
            return;
        }

        self.update_round(member, |round| {
            round.is_outdated = true;
            round.deadline = round.started + params.stretch(DEMAND_DIAL_INTERVAL);
        });
    }

    /// Stops dialling a member that has misbehaved (R22), until the penalty ends or it dials in.
    pub(crate) fn penalise(&mut self, member: MemberId, now: Mono) {
        self.update(member, |peer| peer.penalty_ends = now + DIAL_BACKOFF_MAX);
    }

    /// Returns the number of rounds that have failed since the last link, although the member
    /// answered probes at its address.
    pub(crate) fn blocked(&self, member: &MemberId) -> u32 {
        self.peers.get(member).map_or(0, |peer| peer.blocked)
    }

    /// Returns the members for which [`Dialer::blocked`] is not zero.
    pub(crate) fn all_blocked(&self) -> impl Iterator<Item = MemberId> {
        self.peers.iter().filter(|(_, peer)| peer.blocked > 0).map(|(id, _)| *id)
    }

    /// Returns the reason that the last round failed, unless there has been a link since.
    pub(crate) fn error(&self, member: &MemberId) -> Option<LinkError> {
        self.peers.get(member)?.error
    }

    /// Forgets the members whose backoff and penalty have long ended, and those that have been
    /// removed.
    pub(crate) fn sweep(&mut self, members: &Membership, now: Mono) {
        if self.proven.len() > members.len() {
            self.proven.retain(|id, _| members.ix(id).is_some());
        }

        self.peers.retain(|_, peer| {
            peer.deadline().is_some() || now < (peer.next + DIAL_BACKOFF_MAX).max(peer.penalty_ends)
        });
    }

    /// Modifies a member's entry, which is created if necessary, and updates its timer.
    fn update<T>(&mut self, member: MemberId, update: impl FnOnce(&mut Peer) -> T) -> T {
        let peer = self.peers.get_or_insert_with(member, Peer::default);
        if let Some(at) = peer.deadline() {
            self.timers.remove(&(at, member));
        }

        let result = update(peer);

        if let Some(at) = peer.deadline() {
            self.timers.insert((at, member));
        }
        result
    }

    fn update_round(&mut self, member: MemberId, update: impl FnOnce(&mut Round)) {
        if self.peers.contains_key(&member) {
            self.update(member, |peer| peer.round.as_mut().map(update));
        }
    }
}

impl Peer {
    fn deadline(&self) -> Option<Mono> {
        match &self.round {
            Some(round) if round.untried.is_empty() && !round.pending.is_empty() => {
                Some(round.deadline)
            }
            Some(round) => Some(round.next_attempt.min(round.deadline)),
            None => self.is_demanded.then(|| self.next_demand()),
        }
    }

    /// Returns the earliest time at which a demand may start a round.
    fn next_demand(&self) -> Mono {
        self.dialed.map_or(Mono(0), |at| at + DEMAND_DIAL_INTERVAL)
    }

    fn start_round(&mut self, addrs: Vec<SocketAddr>, params: &Params, now: Mono) {
        self.dialed = Some(now);
        self.back_off(now);
        self.round = Some(Round {
            started: now,
            untried: addrs.into(),
            pending: Vec::new(),
            next_attempt: now,
            deadline: now + params.stretch(DIAL_TIMEOUT),
            error: None,
            is_for_demand: self.is_demanded,
            is_outdated: false,
        });
    }

    fn back_off(&mut self, now: Mono) {
        self.backoff = (self.backoff * 2).clamp(DIAL_BACKOFF_MIN, DIAL_BACKOFF_MAX);
        self.next = now + self.backoff;
    }

    /// Resets the backoff, while still allowing maintenance at most one attempt per 5 s.
    fn reset_backoff(&mut self) {
        if let Some(attempted) = self.dialed.max(self.probed) {
            self.backoff = Duration::ZERO;
            self.next = self.next.min(attempted + DIAL_BACKOFF_MIN);
        }
    }
}

impl Round {
    fn is_over(&self, now: Mono) -> bool {
        self.deadline <= now || (self.untried.is_empty() && self.pending.is_empty())
    }

    /// Returns the reason why a round has ended without a link.
    fn failure(&self) -> LinkError {
        let is_informative =
            |error: &LinkError| *error != LinkError::Unroutable || self.pending.is_empty();
        self.error.filter(is_informative).unwrap_or(LinkError::TimedOut)
    }

    /// Returns the next address, if it is due.
    fn poll_attempt(&mut self, params: &Params, now: Mono) -> Option<SocketAddr> {
        if now < self.next_attempt {
            return None;
        }

        let addr = self.untried.pop_front()?;
        self.pending.push(addr);
        self.next_attempt = now + params.stretch(DIAL_ATTEMPT_DELAY.max(params.max_round_trip));
        Some(addr)
    }
}

#[cfg(test)]
mod tests;
