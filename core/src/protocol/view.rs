//! Queries on a member's *view*, which is everything that it knows about all members.
//!
//! [`Protocol::view`] returns a [`View`]. The repository's `docs/reference/glossary.md` defines the
//! terms, and numbers such as R12 refer to the rules in `docs/internals/protocol`. Linear and
//! logarithmic running times refer to the number of known members.

use super::Protocol;
pub use super::load::ResourceUsage;
use crate::{
    MemberId, Mono, Wall,
    certificate::{Certificate, Grant, Root},
    crypto::{Hash, PublicKey},
    liveness::packet::Packet,
    membership::{
        Ix, Slot,
        shared::{PreviousGeneration, ViewSnapshot},
    },
    messages,
    params::Params,
    records::{accusation::Accusation, cause::Cause, mask::Mask, revocation_set::RevocationSet},
};
pub use crate::{liveness::State, local::Readiness};
use alloc::{sync::Arc, vec::Vec};
use core::{net::SocketAddr, time::Duration};

pub use crate::{
    api::counters::{
        AccusationCounts, Counters, DisconnectCounts, NotificationCounts, RoundTrips, Traffic,
    },
    monitor::{Monitored, RecentPings, RoundTrip},
};

/// A member in a view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberView {
    /// The member's id.
    pub id: MemberId,
    /// The member's current state.
    pub state: State,
    /// Whether the member's note says that it takes no new work (R37).
    pub is_draining: bool,
    /// Reason why the member's process terminated, if its host reported one (R21).
    pub cause: Option<Cause>,
    /// Time at which the member entered this state, on the local clock.
    pub since: Mono,
    /// Epoch of the member's note.
    pub epoch: u64,
    /// Epoch of the first note of the member's current generation. It changes when the member
    /// restarts.
    pub generation: u64,
    /// The member's ring mask, which names the rings on which it accepts accusations.
    pub mask: Mask,
    /// The member's advertised addresses.
    pub addrs: Vec<SocketAddr>,
    /// The member's advertised tags.
    pub tags: Vec<u8>,
    /// The name and roles in the member's certificate, except withdrawn roles.
    pub grant: Grant,
}

/// The accusations against a member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Suspicion {
    /// The accused member.
    pub member: MemberView,
    /// Time at which the member becomes [skippable](View::is_skippable) unless it sends a rebuttal
    /// (R5).
    pub deadline: Option<Mono>,
    /// All stored accusations for the member's current epoch.
    pub accusations: Vec<StoredAccusation>,
}

/// The evidence behind a member's state.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Explanation {
    /// The member and the accusations against it.
    pub suspicion: Suspicion,
    /// Time at which the member is reported down, unless it answers a probe or rebuts (R12).
    pub down_at: Option<Mono>,
    /// The member's monitors, each with its ring. On each ring that the member has enabled, its
    /// monitor is its closest predecessor that is not skippable.
    pub monitors: Vec<(u8, MemberId)>,
    /// The member's minor protocol version, or `None` if it is not connected.
    pub minor: Option<u16>,
}

/// What the local member has observed first-hand about its path to another member.
///
/// In a large cluster, a member communicates directly with only a few other members. For the
/// remaining members, all fields are empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reachability {
    /// Time at which the member last answered a probe, or sent anything over its link.
    pub heard: Option<Mono>,
    /// The round-trip times, but only while the member answers its pings.
    pub round_trip: Option<RoundTrip>,
    /// The outcomes of the latest pings. Empty without a working link.
    pub pings: RecentPings,
    /// The relay through which the member answers, if it does not answer directly (R17).
    pub relay: Option<MemberId>,
    /// Number of dials that have failed since the last link, although the member answered probes.
    pub blocked_dials: u32,
    /// The reason that the last dial failed, unless there has been a link since.
    pub dial_error: Option<crate::LinkError>,
}

/// An accusation stored in a view.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredAccusation {
    /// The signed accusation.
    pub accusation: Arc<Accusation>,
    /// Whether the accusation is currently valid (R2).
    pub valid: bool,
    /// Time from which the accusation's age is measured (R5), possibly in the future, or `None`
    /// while it is not valid.
    pub since: Option<Mono>,
}

/// Read-only queries on a [`Protocol`].
#[derive(Clone, Copy, Debug)]
pub struct View<'a>(pub(crate) &'a Protocol);

impl View<'_> {
    /// Returns the local member's id.
    pub fn me(&self) -> MemberId {
        self.0.me
    }

    /// Returns the currently trusted root, which may be a successor of the root in
    /// [`Config`](crate::Config).
    pub fn root(&self) -> &Root {
        self.0.trust.root()
    }

    /// Returns the epoch of the local member's newest note.
    pub fn epoch(&self) -> u64 {
        self.0.local.note().epoch()
    }

    /// Returns whether the local member is currently part of the cluster, and if not, why.
    pub fn readiness(&self) -> Readiness {
        self.0.local.readiness(&self.0.membership, self.joined())
    }

    /// Returns `true` if the local member is [ready](Readiness::Ready).
    pub fn is_ready(&self) -> bool {
        self.readiness() == Readiness::Ready
    }

    /// Returns `true` if the local member has joined at some point since it started (R9). To check
    /// that it is still a member, use [`View::is_ready`].
    pub fn joined(&self) -> bool {
        self.0.bootstrap.has_joined()
    }

    /// Returns `true` if the local member joined with fewer contacts than the guarantees require
    /// (R9).
    pub fn unconfirmed(&self) -> bool {
        self.0.bootstrap.is_unconfirmed()
    }

    /// Returns `true` if the local member may start a cluster alone, because the CA or the operator
    /// has stated that there are no other members (R9).
    #[doc(hidden)]
    pub fn may_join_alone(&self) -> bool {
        self.0.bootstrap.is_only_member()
    }

    /// Returns `true` if the local member has no link, or has no view and only contacts that
    /// decline to sync (R9). It then needs other contacts.
    pub fn is_isolated(&self) -> bool {
        self.0.bootstrap.is_isolated(&self.0.links, self.0.dissemination.reconciler().sync())
    }

    /// Returns the cluster parameters.
    pub fn params(&self) -> &Params {
        self.0.membership.params()
    }

    /// Returns the view's digest. Equal views have equal digests (R8).
    pub fn digest(&self) -> Hash {
        self.0.dissemination.reconciler().digest()
    }

    /// Returns the local time at which the digest last changed. In an idle cluster, this is the
    /// time of the last note renewal.
    #[doc(hidden)]
    pub fn digest_since(&self) -> Mono {
        self.0.dissemination.reconciler().digest_since()
    }

    /// Returns the number of live members, including the local member.
    pub fn live(&self) -> usize {
        let others = self.known().saturating_sub(1 + self.0.liveness.not_live().len());
        let local = usize::from(self.state(self.0.local.ix()).is_live());
        if self.0.liveness.has_view() { local + others } else { local }
    }

    /// Returns `true` if the rings skip the member, because it has left or has not rebutted an
    /// accusation in time (R2). This follows from the records alone, and does not mean that the
    /// member is down.
    #[doc(hidden)]
    pub fn is_skippable(&self, id: &MemberId) -> bool {
        self.0.membership.ix(id).is_some_and(|ix| self.0.membership.is_skippable(ix))
    }

    /// Returns the number of members that are [skippable](Self::is_skippable).
    #[doc(hidden)]
    pub fn skippable(&self) -> usize {
        self.known() - self.0.membership.non_skippable()
    }

    /// Returns the number of members with a valid lease, including the local member.
    pub fn known(&self) -> usize {
        self.0.membership.len()
    }

    /// Returns the number of other members that may be running: those that are known, and whose
    /// note does not say that they have left or died.
    #[doc(hidden)]
    pub fn remaining_peers(&self) -> usize {
        let members = &self.0.membership;
        let is_remaining = !members.peer(self.0.local.ix()).note.leaving();
        members.remaining() - usize::from(is_remaining)
    }

    /// Returns the number of members in each of [`State::ALL`], including the local member. Takes
    /// linear time, and does not allocate.
    pub fn tally(&self) -> [usize; State::ALL.len()] {
        let mut tally = [0; State::ALL.len()];
        for (_, ix) in self.0.membership.iter() {
            tally[self.state(ix) as usize] += 1;
        }
        tally
    }

    /// Returns all members with a valid lease, including the local member, ordered by id. Takes
    /// linear time.
    pub fn members(&self) -> impl Iterator<Item = MemberView> + '_ {
        self.0.membership.iter().map(|(_, ix)| self.member_view(ix))
    }

    /// Returns the ids of all live members, including the local member. Takes linear time, and does
    /// not allocate.
    pub fn live_members(&self) -> impl Iterator<Item = MemberId> + '_ {
        self.0.membership.iter().filter(|(_, ix)| self.state(*ix).is_live()).map(|(id, _)| *id)
    }

    /// Like [`View::live_members`], but also says whether each is draining.
    #[doc(hidden)]
    pub fn live_with_draining(&self) -> impl Iterator<Item = (MemberId, bool)> + '_ {
        let live = self.0.membership.iter().filter(|(_, ix)| self.state(*ix).is_live());
        live.map(|(id, ix)| (*id, self.0.membership.peer(ix).note.draining()))
    }

    /// Returns the ids of the members in one state, ordered by id. Takes linear time, and does not
    /// allocate.
    pub fn members_in(&self, state: State) -> impl Iterator<Item = MemberId> + '_ {
        self.0.membership.iter().filter(move |(_, ix)| self.state(*ix) == state).map(|(id, _)| *id)
    }

    /// Looks up a member by id. Takes logarithmic time.
    ///
    /// A revoked member has epoch 0 and no addresses, because its records have been removed.
    pub fn member(&self, id: &MemberId) -> Option<MemberView> {
        let known = self.0.membership.ix(id).map(|ix| self.member_view(ix));
        known.or_else(|| self.0.membership.is_revoked(id).then(|| self.revoked_member_view(*id)))
    }

    /// Returns the values that a member publishes, ordered by key (R26). For the local member,
    /// these are the values it has set, even if peers have not received them yet. Members that are
    /// not live keep their values until they are removed from the view; use [`View::state_of`] to
    /// check.
    ///
    /// A member that has restarted, or is live again, has no values until a set has arrived that is
    /// at least as new as its note (R33).
    pub fn values(&self, id: &MemberId) -> impl Iterator<Item = (&str, &[u8])> {
        let generation = self.0.membership.by_id(id).map_or(0, |peer| peer.note.generation());
        self.0.values.of(id, generation, &self.0.me)
    }

    /// Returns the outdated values that [`View::values`] hides after a member has restarted or
    /// returned, and the time until which they may still be used (R33).
    ///
    /// If the member restarted but stayed live, that time is one patience after the restart was
    /// reported. Otherwise, it is in the past.
    #[doc(hidden)]
    pub fn carried_over_values(
        &self,
        id: &MemberId,
    ) -> Option<(Mono, impl Iterator<Item = (&str, &[u8])>)> {
        self.0.values.carried_over(id).map(|(until, set)| (until, set.iter()))
    }

    /// Returns `true` once the local member has received the values that the live members had when
    /// it joined (R31).
    ///
    /// Also returns `true` once the local member has waited for those values for the
    /// [detection bound](Params::detection), and while no other member is live, even if the cause
    /// is a partition.
    pub fn has_all_values(&self) -> bool {
        self.0.values.is_complete() || (self.joined() && self.live() <= 1)
    }

    /// Returns the members for which [`View::has_all_values`] still waits, or `None` if the wait has
    /// not begun or is over.
    #[doc(hidden)]
    pub fn awaited_values(&self) -> Option<impl Iterator<Item = &MemberId>> {
        Some(self.0.values.missing()?.chain(self.0.liveness.unchecked(&self.0.membership)))
    }

    /// Returns `true` if members are missing from the view only because the local clock is ahead,
    /// so that their certificates seem to have expired (R20).
    pub fn lacks_members(&self) -> bool {
        let lead = self.0.membership.clock_lead();
        !lead.is_zero()
            && self.0.intake.latest_expiry().is_some_and(|end| end + lead > self.0.now.wall)
    }

    /// Returns the time until the budget allows the local member to publish its pending value
    /// changes (R29), or zero if nothing is delayed.
    #[doc(hidden)]
    pub fn values_delay(&self) -> Duration {
        self.0.values.delay(&self.0.membership, self.0.now.mono)
    }

    /// Returns `true` if, within the last 70 s, a change of the local member's values has had to
    /// wait for more than a second for the budget (R29).
    pub fn has_delayed_values(&self) -> bool {
        self.0.values.is_delayed(self.0.now.mono)
    }

    /// Returns the time by which the other members know whether this member is draining, or `None`
    /// while a change of the flag waits for its note.
    ///
    /// That time is half the gossip time after the note was signed, which is also when the next
    /// note may follow (R24). It is an estimate, because no member acknowledges the note.
    pub fn draining_known_at(&self) -> Option<Mono> {
        let draining = self.0.local.note().draining();

        // Peers may be giving work to a member that is not ready, and has not seen them yet.
        let is_alone = self.is_ready() && self.live() <= 1;
        let spread = if is_alone { Duration::ZERO } else { self.0.membership.gossip_time() / 2 };

        let known_at = draining.changed().map_or(Mono(0), |changed| changed + spread);
        (!draining.needs_note()).then_some(known_at)
    }

    /// Returns `true` while the network is
    /// [congested](crate::Notification::Congested) (R25).
    pub fn is_congested(&self) -> bool {
        self.0.host.is_congested()
    }

    /// Returns `true` while this member drains itself, because all of its paths lose most packets
    /// (R38).
    pub fn is_lossy(&self) -> bool {
        self.0.monitor.loss().is_lossy()
    }

    /// Returns `true` if leaving now could lose a change to the local member's values.
    ///
    /// That is the case if the budget delays the change (R29), or if fewer than `neighbours` ring
    /// neighbours have [confirmed](crate::Command::ConfirmValues) it. After four gossip times, one
    /// confirmation is enough.
    pub fn has_unconfirmed_values(&self, neighbours: usize) -> bool {
        let since = self.0.now.mono - self.0.membership.gossip_time() * 4;
        (self.joined() || self.0.values.has_local())
            && self.0.values.is_unconfirmed(neighbours, since)
    }

    /// Returns `true` if a member has named a newer set of values than the stored set, and that set
    /// has been missing for the detection bound (R31). [`View::values`] is then out of date.
    #[doc(hidden)]
    pub fn has_overdue_values(&self, id: &MemberId) -> bool {
        self.0.values.is_overdue(id)
    }

    /// Returns the sequence number of a member's latest value set, or 0 if there is none. It
    /// increases with every change.
    #[doc(hidden)]
    pub fn values_number(&self, id: &MemberId) -> u64 {
        self.0.values.number(id)
    }

    /// Returns the CA's revocation lists (R18).
    pub fn revocations(&self) -> &RevocationSet {
        self.0.membership.revocations()
    }

    /// Returns a member's state. Takes logarithmic time, and does not allocate.
    pub fn state_of(&self, id: &MemberId) -> Option<State> {
        self.0.liveness.state_of(id, &self.0.local, &self.0.membership)
    }

    /// Returns a member's signed note in wire format.
    pub fn note(&self, id: &MemberId) -> Option<&[u8]> {
        self.0.membership.by_id(id).map(|peer| peer.note.signed().bytes())
    }

    /// Returns a member's DER-encoded certificate.
    pub fn certificate(&self, id: &MemberId) -> Option<&[u8]> {
        self.0.membership.by_id(id).map(|peer| peer.certificate.der())
    }

    /// Returns the local member's certificate.
    ///
    /// A member that was restored from a backup may receive a later certificate from its peers.
    /// Whenever the result changes, save it and use it for new links.
    pub fn own_certificate(&self) -> &Certificate {
        &self.0.membership.peer(self.0.local.ix()).certificate
    }

    /// Returns the name and roles in a member's certificate, or an empty grant if the member is
    /// neither known nor connected. Takes logarithmic time.
    pub fn grant(&self, id: &MemberId) -> Grant {
        let stored = self.0.membership.by_id(id).map(|peer| &peer.certificate);
        let certificate = stored.or_else(|| self.0.links.certificate(id));
        certificate.map(|certificate| self.revocations().grant(certificate)).unwrap_or_default()
    }

    /// Returns the expiry time of a member's certificate. Takes logarithmic time.
    pub fn certificate_expiry(&self, id: &MemberId) -> Option<Wall> {
        self.0.membership.by_id(id).map(|peer| peer.certificate.not_after)
    }

    /// Returns a member's public key. Takes logarithmic time.
    pub fn key(&self, id: &MemberId) -> Option<PublicKey> {
        self.0.membership.by_id(id).map(|peer| peer.certificate.key())
    }

    /// Returns the local member's ring neighbours, with which it gossips. They are its successors
    /// and predecessors that are not skippable.
    pub fn neighbours(&self) -> impl Iterator<Item = &MemberId> {
        self.0.monitor.neighbours().iter()
    }

    /// Returns the local member's closest predecessor and successor on a ring that are not
    /// skippable. The result has one entry if both are the same member. It is empty if the local
    /// member is alone or the ring does not exist.
    pub fn ring_neighbours(&self, ring: u8) -> Vec<MemberId> {
        let members = &self.0.membership;
        let me = &self.0.me;
        if ring >= members.params().rings {
            return Vec::new();
        }

        let before = members.predecessor(ring, me).map(|ix| members.id(ix)).filter(|id| id != me);
        let mut neighbours: Vec<_> = before.into_iter().chain(self.successor(ring)).collect();
        neighbours.dedup();
        neighbours
    }

    /// Returns the closest successor on a ring that is not skippable, or `None` if there is no such
    /// member or ring.
    pub fn successor(&self, ring: u8) -> Option<MemberId> {
        let members = &self.0.membership;
        if ring >= members.params().rings {
            return None;
        }

        members.successor(ring, &self.0.me).map(|ix| members.id(ix))
    }

    /// Returns all members in ring order, starting with the local member. Each item holds the id,
    /// the state, and whether the member accepts accusations on this ring (R4). Empty if the ring
    /// does not exist. Takes linear time.
    pub fn ring(&self, ring: u8) -> impl Iterator<Item = (MemberId, State, bool)> + '_ {
        let members = &self.0.membership;
        // `None` if the ring does not exist, in which case it is never queried.
        let local = (ring < members.params().rings).then_some(self.0.local.ix());
        let others = local.into_iter().flat_map(move |_| members.successors(ring, &self.0.me));

        local.into_iter().chain(others).map(move |ix| {
            let enabled = members.peer(ix).note.mask().enabled(ring);
            (members.id(ix), self.state(ix), enabled)
        })
    }

    /// Returns whether a ring neighbour's view matched the local view at its last ping or pong.
    /// Views differ briefly while records spread. Returns `None` before the first ping or pong, and
    /// for non-neighbours, whose last ping may be old.
    pub fn agrees_with(&self, id: &MemberId) -> Option<bool> {
        self.0.dissemination.reconciler().agrees_with(id, &self.0.monitor)
    }

    /// Returns the monitored members and their ping statistics, ordered by id.
    pub fn monitored(&self) -> impl Iterator<Item = Monitored> + '_ {
        self.0.monitor.monitored()
    }

    /// Returns how well the local member reaches another. Takes logarithmic time.
    pub fn reachability(&self, id: &MemberId) -> Reachability {
        let Protocol { monitor, dialer, links, liveness, .. } = self.0;
        let relay = liveness.relay(id);
        // Pings need a link, so their statistics are out of date without one.
        let is_pinged = links.contains(id) && relay.is_none();

        Reachability {
            heard: links.last_heard(id).max(liveness.heard(id)),
            round_trip: monitor.current_round_trip(id).filter(|_| is_pinged),
            pings: if is_pinged { monitor.recent_pings(id) } else { RecentPings::default() },
            relay,
            blocked_dials: dialer.blocked(id),
            dial_error: dialer.error(id),
        }
    }

    /// Returns the members that have [blocked dials](Reachability::blocked_dials). Takes time in
    /// proportion to the members that were dialled in the last two minutes.
    #[doc(hidden)]
    pub fn blocked(&self) -> impl Iterator<Item = MemberId> + '_ {
        self.0.dialer.all_blocked()
    }

    /// Returns `true` from [`Notification::ClockWrong`](crate::Notification::ClockWrong) until a
    /// majority of the peers agree with the local clock again, or the clock is set to their time
    /// (R20).
    pub fn is_clock_wrong(&self) -> bool {
        self.0.host.clock().is_wrong()
    }

    /// Returns the connected members.
    pub fn links(&self) -> impl Iterator<Item = &MemberId> {
        self.0.links.peers()
    }

    /// Returns the evidence behind a member's state, or `None` if the member is unknown.
    pub fn explain(&self, id: &MemberId) -> Option<Explanation> {
        let members = &self.0.membership;
        let ix = members.ix(id)?;

        let rings = members.peer(ix).note.mask().rings();
        let monitors = rings
            .filter_map(|ring| {
                members.predecessor(ring, id).map(|monitor| (ring, members.id(monitor)))
            })
            .collect();

        let minor = self.0.dissemination.handshakes().minor(id);
        let down_at = self.0.liveness.down_at(id, members.params());
        let suspicion = self.suspicion_of(ix);
        Some(Explanation { suspicion, down_at, monitors, minor })
    }

    /// Returns the accusations against a member, or `None` if it is unknown. Cheaper than
    /// [`View::explain`], which searches the rings.
    pub fn suspicion(&self, id: &MemberId) -> Option<Suspicion> {
        self.0.membership.ix(id).map(|ix| self.suspicion_of(ix))
    }

    /// Returns all members with accusations against them, valid or not.
    #[doc(hidden)]
    pub fn suspicions(&self) -> impl Iterator<Item = Suspicion> + '_ {
        self.0.membership.with_accusations().map(|ix| self.suspicion_of(ix))
    }

    fn suspicion_of(&self, ix: Ix) -> Suspicion {
        let suspicion = self.0.membership.suspicion(ix);
        let stored = |slot: &Slot| StoredAccusation {
            accusation: Arc::clone(&slot.accusation),
            valid: slot.valid,
            since: slot.since,
        };

        Suspicion {
            member: self.member_view(ix),
            deadline: suspicion.and_then(|suspicion| suspicion.timer),
            accusations: suspicion
                .map(|suspicion| suspicion.slots.iter().map(stored).collect())
                .unwrap_or_default(),
        }
    }

    /// Returns the resources currently used on behalf of peers.
    pub fn load(&self) -> ResourceUsage {
        self.0.load()
    }

    /// Returns `true` if messages, requests and streams from an authenticated peer should be
    /// accepted (R34).
    ///
    /// They are accepted unless the peer has left, has expired or was revoked. The peer may still
    /// be down or unknown in this view, because it cannot know when the local member will report it
    /// up.
    #[doc(hidden)]
    pub fn accepts_messages_from(&self, id: &MemberId) -> bool {
        let Protocol { membership, links, now, .. } = self.0;
        messages::accepts_from(id, self.state_of(id), membership, links, now.mono)
    }

    /// Returns `true` if the link to a member may be dead (R35). That is the case if nothing has
    /// arrived on the link for a long time, or since the member was reported up.
    ///
    /// After [`Input::NeedLink`](crate::Input::NeedLink), the link either stops being stale or is
    /// closed.
    #[doc(hidden)]
    pub fn is_link_stale(&self, id: &MemberId) -> bool {
        self.0.is_link_stale(id)
    }

    /// Appends the records that should be saved for the next start (see
    /// [`PersistedState`](crate::PersistedState)). Takes linear time.
    pub fn snapshot(&self, out: &mut Vec<u8>) {
        self.saved().snapshot(&self.0.me, out);
    }

    /// Captures the records that [`View::snapshot`] would append, so that they can be written
    /// later.
    #[doc(hidden)]
    pub fn saved(&self) -> ViewSnapshot {
        let Protocol { membership, bootstrap, local, .. } = self.0;
        let has_left_peers =
            (local.is_leaving() && membership.len() > 1) || bootstrap.is_returning();
        let previous =
            PreviousGeneration { is_confirmed: bootstrap.is_confirmed(), has_left_peers };

        // The next generation would take the peers of a member without a view for the cluster (R9).
        let snapshot = ViewSnapshot::of(membership, previous);
        if bootstrap.has_view() { snapshot } else { snapshot.without_members() }
    }

    fn member_view(&self, ix: Ix) -> MemberView {
        let members = &self.0.membership;
        let peer = members.peer(ix);

        // The local member's own changes show at once, even if their note is not signed yet. Its
        // draining flag does not, because this member would then disagree with all others about the
        // owners of keys.
        let (addrs, tags) = if ix == self.0.local.ix() {
            let (addrs, tags) = self.0.local.note().contents();
            (addrs.to_vec(), tags)
        } else {
            (peer.note.addrs(), peer.note.tags())
        };

        let state = self.state(ix);
        let judged_at = self.0.liveness.verdict(&peer.note.id()).map(|(_, since)| since);
        let since = match state {
            State::Accused => members.suspected_since(ix),
            State::Expired => Some(self.0.local.expired_at(members, self.0.now)),
            State::Live | State::Down | State::Left | State::Revoked | State::Remembered => {
                judged_at
            }
        };

        MemberView {
            id: peer.note.id(),
            state,
            is_draining: peer.note.draining(),
            cause: peer.note.cause(),
            since: since.unwrap_or_else(|| members.status_since(ix)).min(self.0.now.mono),
            epoch: peer.note.epoch(),
            mask: peer.note.mask(),
            generation: peer.note.generation(),
            addrs,
            tags: tags.to_vec(),
            grant: self.revocations().grant(&peer.certificate),
        }
    }

    /// Returns `true` if `packet` is a probe of the local member.
    pub fn is_probe_for_me(&self, packet: &[u8]) -> bool {
        let packet = Packet::parse(packet, self.0.trust.cluster());
        matches!(packet, Some(Packet::Probe { target, .. }) if target == self.me().prefix())
    }

    /// Returns the time at which a revocation removed `id` from this view. That is `None` if the
    /// member was not in the view then, for example because it was revoked before the local member
    /// started.
    pub fn revoked_at(&self, id: &MemberId) -> Option<Mono> {
        self.0.membership.revoked_since(id)
    }

    fn revoked_member_view(&self, id: MemberId) -> MemberView {
        MemberView {
            id,
            state: State::Revoked,
            is_draining: false,
            cause: None,
            since: self.0.membership.revoked_since(&id).unwrap_or_default(),
            epoch: 0,
            generation: 0,
            mask: Mask::all(self.0.membership.params().rings),
            addrs: Vec::new(),
            tags: Vec::new(),
            grant: Grant::default(),
        }
    }

    fn state(&self, ix: Ix) -> State {
        self.0.liveness.state(ix, &self.0.local, &self.0.membership)
    }
}
