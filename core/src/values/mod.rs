//! Key-value pairs that each member publishes to the whole cluster (R26 to R33).
//!
//! **Dissemination.** The owner signs a new version of its entire set and announces it to a few
//! neighbours. Each neighbour requests a delta against its own version from the first announcer,
//! merges it into its copy, verifies the signed hash, and announces the new version in turn.
//! Most of that work is per packet, so a small change is pushed to all the owner's ring neighbours
//! instead, and announced only to members beyond them.
//!
//! As with records (R8), anti-entropy repairs anything that was missed: each pong carries a digest
//! of all sets, and members whose digests differ sync their sets. A newcomer starts without any
//! sets, so its first sync finds all of them.
//!
//! **Limits (R29, R30).** Each owner gets an equal share of the traffic that all Byzantine members
//! combined may cause. Only ring neighbours exchange third-party sets; other peers can exchange
//! only their own. Requests, syncs and their budgets are kept per peer (R31), so no peer can
//! cancel or hold up what another offers.

mod completeness;
mod exchange;
mod incoming;
mod overdue;
mod own;
mod publishing;
mod requests;
mod stored;
mod syncs;

use crate::{
    MemberId, Mono, Rng,
    api::action::Notification,
    crypto::{Hash, ShortHash},
    limits::{VALUES_BURST, VALUES_SYNC_BURST, VALUES_SYNC_RATE},
    links::Outbox,
    liveness::Liveness,
    membership::Membership,
    merkle::Prefix,
    records::{note::Note, values::ValueSet},
    util::{
        id_map::IdSet,
        rate_limit::{RateLimit, TokenBucket},
    },
    wire::Datagram,
};
use alloc::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    vec::Vec,
};
use completeness::Completeness;
use core::time::Duration;
use overdue::Overdue;
use own::LocalValues;
use requests::{Requests, Timers};
use stored::SetStore;

/// All published values known to this member.
#[derive(Debug, Default)]
pub(crate) struct Values {
    local: LocalValues,
    store: SetStore,
    requests: Requests,
    syncs: BTreeMap<MemberId, ValuesSync>,
    /// Peers whose last pong had a different digest, in the order in which they will be synced.
    differing: VecDeque<(MemberId, Datagram)>,
    /// Time at which the next sync starts even if others are still running.
    next_sync: Mono,
    /// Bytes spent on syncs with each peer.
    sync_spent: BTreeMap<MemberId, TokenBucket>,
    /// Bytes sent to each peer.
    served: BTreeMap<MemberId, TokenBucket>,
    completeness: Completeness,
    overdue: Overdue,
    /// Time at which the last local set was signed, and the neighbours that have confirmed it.
    signed_at: Option<Mono>,
    confirmed: BTreeSet<MemberId>,
    /// The last time at which a local change had a long wait for the rate limit ahead of it.
    delayed_at: Option<Mono>,
    /// For members that have returned with newer values, the lowest set that may be shown (R33).
    required: BTreeMap<MemberId, Required>,
    /// Members whose values changed since the last [`Values::report`].
    changed: BTreeSet<MemberId>,
    /// Members that signed two sets with the same sequence number since the last
    /// [`Values::report`], mapped to that number.
    equivocations: BTreeMap<MemberId, u64>,
}

/// The set that a returned member's values are waiting for (R33).
#[derive(Debug)]
struct Required {
    /// The lowest sequence number that may be shown.
    number: u64,
    /// Time until which the hidden set is [carried over](Values::carried_over).
    until: Mono,
}

/// An ongoing sync with a peer.
#[derive(Debug)]
struct ValuesSync {
    started: Mono,
    /// Mismatched trie nodes that have not been requested yet.
    frontier: Vec<(Prefix, ShortHash)>,
    /// Number of nodes that may still be requested. Prevents a Byzantine peer from reporting
    /// differences forever.
    budget: usize,
}

/// The membership state and outputs that this module operates on.
#[derive(Debug)]
pub(crate) struct ValuesContext<'a> {
    pub(crate) me: MemberId,
    pub(crate) members: &'a Membership,
    pub(crate) neighbours: &'a IdSet,
    pub(crate) out: &'a mut Outbox,
    pub(crate) rng: &'a mut Rng,
    pub(crate) now: Mono,
}

/// Returns the rate limit that peers apply to each owner (R29).
fn owner_limit(members: &Membership) -> RateLimit {
    let period = Duration::from_secs(members.params().value_shares(members.non_skippable()));
    RateLimit { burst: VALUES_BURST, tokens: members.params().values_rate.into(), period }
}

/// Returns the rate limit for publishing local changes (R29).
fn publish_limit(members: &Membership) -> RateLimit {
    let owner = owner_limit(members);
    RateLimit { tokens: owner.tokens / 2, burst: owner.burst / 2, ..owner }
}

impl SetStore {
    /// Returns `true` if a new set of `id` may be fetched (R29).
    fn may_fetch(&self, id: &MemberId, ctx: &ValuesContext<'_>) -> bool {
        ctx.members.ix(id).is_some() && !self.is_rate_limited(id, owner_limit(ctx.members), ctx.now)
    }
}

impl ValuesContext<'_> {
    /// Returns the rate limit for serving a peer (R30): its syncs, and twice all stored data.
    /// [`Values::put`] adds each change.
    fn peer_limit(&self, stored_bytes: usize) -> RateLimit {
        let sync = self.sync_limit();
        RateLimit { burst: sync.burst + stored_bytes as u64 * 2, ..sync }
    }

    /// Returns the rate limit for syncs (R30).
    fn sync_limit(&self) -> RateLimit {
        let burst = VALUES_BURST + VALUES_SYNC_BURST * self.members.len() as u64;
        RateLimit::per_second(burst, VALUES_SYNC_RATE)
    }
}

/// A received set whose signature has not been verified yet.
#[derive(Debug)]
struct Received {
    set: ValueSet,
    /// Whether the peer is supplying a backlog, which other peers already have.
    is_backlog: bool,
}

/// A local set that has just been signed.
#[derive(Debug)]
pub(crate) struct SignedChange {
    hash: Hash,
    /// The sequence number of the previous set.
    base: u64,
    /// The size of the change, in bytes.
    size: usize,
}

/// A newly stored set that must be announced.
#[derive(Debug)]
pub(crate) struct Update {
    owner: MemberId,
    hash: Hash,
    /// Whether the owner has pushed the change to its own ring neighbours.
    was_pushed: bool,
}

impl Update {
    pub(crate) fn hash(&self) -> &Hash {
        &self.hash
    }
}

impl Values {
    // ---- completeness ----

    /// Waits for the set that a live member has named in a note or an answer (R31). It is overdue
    /// after the detection bound.
    pub(crate) fn expect(&mut self, owner: MemberId, number: u64, now: Mono) {
        if number > self.number(&owner) {
            self.completeness.expect(owner, number);
            self.overdue.expect(owner, number, now);
        }
    }

    /// Stops waiting for the set of a member that is no longer live.
    fn on_gone(&mut self, owner: &MemberId) {
        self.completeness.on_set(owner, u64::MAX);
    }

    /// Checks whether this member has all values, and reports the sets of live members that have
    /// become overdue (R31).
    pub(crate) fn poll_missing(
        &mut self,
        liveness: &Liveness,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        let timeout = members.params().slow_detection();

        // A member that is alone has no evidence of what others have published.
        if !self.is_complete() && liveness.has_live_peers(members) {
            let may_grow = || liveness.unchecked(members).next().is_some();
            self.completeness.poll(may_grow, timeout, now);
        }

        while let Some(member) = self.overdue.poll(timeout, now) {
            if !liveness.not_live().contains(&member) {
                out.notify(Notification::ValuesMissing { member });
            }
        }
    }

    /// Returns the owners whose sets keep this member from being complete, or `None` before it has
    /// begun to wait for them.
    pub(crate) fn missing(&self) -> Option<impl Iterator<Item = &MemberId>> {
        self.completeness.missing()
    }

    /// Reports an overdue set whose owner has just been reported up. It was not reported while the
    /// owner was not live.
    pub(crate) fn on_reported_up(&self, member: MemberId, out: &mut Outbox) {
        if self.is_overdue(&member) {
            out.notify(Notification::ValuesMissing { member });
        }
    }

    pub(crate) fn is_overdue(&self, owner: &MemberId) -> bool {
        self.overdue.contains(owner)
    }

    // ---- maintenance and queries ----

    /// Follows a change of a member's state: drops the values of a member that was removed, and
    /// hides the outdated values of a member that has returned (R33).
    pub(crate) fn on_notification(
        &mut self,
        notification: &Notification,
        me: &MemberId,
        members: &Membership,
        now: Mono,
    ) {
        if let Notification::Expired { member } | Notification::Revoked { member } = notification {
            self.remove(member);
        } else if let Notification::Up { member, .. } | Notification::Restarted { member } =
            notification
            && let Some(peer) = members.by_id(member).filter(|_| member != me)
        {
            // A member that was not live gets `Up` first, so nothing is carried over.
            let is_restart = matches!(notification, Notification::Restarted { .. });
            let grace = if is_restart { members.params().patience } else { Duration::ZERO };
            self.on_returned(&peer.note, now + grace);
            self.expect(*member, peer.note.values(), now);
        } else if let Some((member, false)) = notification.liveness() {
            self.on_gone(&member);
        }
    }

    /// Drops the values of a removed member (R33).
    fn remove(&mut self, id: &MemberId) {
        self.required.remove(id);
        self.on_gone(id);
        self.overdue.on_set(id, u64::MAX);
        if self.store.remove(id) {
            self.changed.insert(*id);
        }
    }

    /// Hides the stored set of a member that has restarted or is live again, if its `note` shows
    /// that the set is out of date (R33).
    ///
    /// [`Values::carried_over`] returns that set with the deadline `until`, which later notes do
    /// not extend.
    fn on_returned(&mut self, note: &Note, until: Mono) {
        let id = note.id();
        let number = note.values().max(note.generation());
        let stored = self.store.get(&id).map(|set| set.head().version().number);

        let must_hide = match stored {
            Some(stored) => stored < number,
            // Without a stored set, a peer may still supply an outdated one.
            None => note.values() > 0,
        };
        if !must_hide {
            return;
        }

        let required = self.required.entry(id).or_insert(Required { number, until });
        required.number = number;
        if stored.is_some() {
            self.changed.insert(id);
        }
    }

    /// Removes token buckets that have fully refilled.
    pub(crate) fn sweep(&mut self, now: Mono) {
        self.store.sweep(now);
        self.sync_spent.retain(|_, spent| !spent.is_full(now));
    }

    /// Announces the local set, whose last change may have been pushed before this link existed
    /// (R30).
    pub(crate) fn on_link_up(&self, me: &MemberId, peer: MemberId, out: &mut Outbox) {
        if self.number(me) > 0 {
            self.announce(me, alloc::vec![peer], out);
        }
    }

    pub(crate) fn on_link_down(&mut self, peer: &MemberId) {
        self.requests.on_link_down(peer);
        self.syncs.remove(peer);
        self.differing.retain(|(other, _)| other != peer);
    }

    /// Notifies the application of the equivocations and changes since the last call.
    pub(crate) fn report(&mut self, out: &mut Outbox) {
        for (member, number) in core::mem::take(&mut self.equivocations) {
            out.notify(Notification::ValuesEquivocation { member, number });
        }
        for member in core::mem::take(&mut self.changed) {
            out.notify(Notification::ValuesChanged { member });
        }
    }

    /// Iterates over a member's keys and values, sorted by key. A set from before the member's
    /// current `generation`, or from before its return, counts as empty (R33).
    pub(crate) fn of(
        &self,
        id: &MemberId,
        generation: u64,
        me: &MemberId,
    ) -> impl Iterator<Item = (&str, &[u8])> {
        let own = (id == me).then(|| self.local.iter());
        let is_current = |set: &&ValueSet| {
            set.head().version().number >= generation && !self.required.contains_key(id)
        };
        let others =
            self.store.get(id).filter(|set| id != me && is_current(set)).map(ValueSet::iter);
        own.into_iter().flatten().chain(others.into_iter().flatten())
    }

    /// Returns the hidden set of a returned member, and the time until which it may be used (R33).
    pub(crate) fn carried_over(&self, id: &MemberId) -> Option<(Mono, &ValueSet)> {
        Some((self.required.get(id)?.until, self.store.get(id)?))
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.completeness.is_complete()
    }

    /// Declares that there is nothing to sync, for a member that starts from a shared view.
    pub(crate) fn set_complete(&mut self) {
        self.completeness.set_complete();
    }

    /// Returns the sequence number of a member's set, or 0 if it has none.
    pub(crate) fn number(&self, id: &MemberId) -> u64 {
        self.store.version(id).number
    }

    /// Returns the largest number of requests in flight to one peer.
    pub(crate) fn load(&self) -> usize {
        self.requests.load()
    }

    /// Returns the next timer deadline.
    pub(crate) fn next(&self, ctx: &ValuesContext<'_>) -> Option<Mono> {
        let local = self.local.next(publish_limit(ctx.members), ctx.now);
        let requests = self.requests.next(Timers::of(ctx.members), ctx.now);
        let sync = (!self.differing.is_empty()).then_some(self.next_sync);
        let timeout = ctx.members.params().slow_detection();
        let complete = self.completeness.deadline(timeout).filter(|at| *at > ctx.now);

        [local, requests, sync, complete, self.overdue.next(timeout)].into_iter().flatten().min()
    }

    /// Checks this component's invariants in debug builds. Call it at the end of a turn.
    ///
    /// The trie indexes exactly the stored sets, the local values and the requests are within their
    /// limits, and each peer has at most one sync, either queued or running. The time taken depends
    /// on the number of peers and of local pairs, but not on the number of members.
    pub(crate) fn assert_invariants(&self) {
        self.local.assert_invariants();
        self.store.assert_invariants();
        self.requests.assert_invariants();
        self.completeness.assert_invariants();
        self.overdue.assert_invariants();

        debug_assert_eq!(
            self.differing.iter().map(|(peer, _)| peer).collect::<BTreeSet<_>>().len(),
            self.differing.len(),
            "a peer must be queued for at most one sync"
        );
        debug_assert!(
            self.differing.iter().all(|(peer, _)| !self.syncs.contains_key(peer)),
            "a peer must not be queued for a sync while its sync is running"
        );
    }
}
