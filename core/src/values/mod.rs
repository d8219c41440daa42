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
mod overdue;
mod own;
mod requests;
mod stored;

use crate::{
    MemberId, Mono, Rng,
    api::{
        action::{Misbehaviour, Notification},
        input::{Lane, Refused, SetValue},
    },
    codes::HASH_VALUES_DIGEST,
    crypto::{Hash, ShortHash, Signer, hash},
    intake::trust::Trust,
    limits::{
        BULK, SYNC_MAX, VALUES_BURST, VALUES_CHANGE, VALUES_DELAY_REPORTED, VALUES_DELAY_TOLERATED,
        VALUES_LANE_MAX, VALUES_MAX, VALUES_PUSH_MAX, VALUES_REMOVED_MAX, VALUES_SYNC_BURST,
        VALUES_SYNC_RATE,
    },
    links::Outbox,
    liveness::Liveness,
    membership::Membership,
    merkle::{
        Prefix,
        sync::{SyncRequest, SyncResponse},
    },
    params::ClusterParams,
    records::{
        note::Note,
        values::{Change, Head, HeadError, SetVersion, ValueSet},
    },
    util::{
        id_map::IdSet,
        rate_limit::{RateLimit, TokenBucket},
    },
    wire::{AdvertisedSet, Datagram, Frame, ValuesDigest},
};
use alloc::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    vec::Vec,
};
use completeness::Completeness;
use core::time::Duration;
use overdue::Overdue;
use own::LocalValues;
use requests::{Due, Request, Requests, Timers};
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
    // ---- local values ----

    /// Checks the application's changes against the size limits.
    pub(crate) fn check(&self, changes: &[SetValue]) -> Result<(), Refused> {
        self.local.check(changes)
    }

    pub(crate) fn set(&mut self, me: MemberId, changes: Vec<SetValue>, now: Mono) {
        if self.local.set(changes, now) {
            self.changed.insert(me);
        }
    }

    /// Returns the number of the set that holds the current values, for the next note (R33). If
    /// that set is not signed yet, it will be, even if the pending changes cancel out.
    pub(crate) fn promise(&mut self, me: MemberId, generation: u64, now: Mono) -> Option<u64> {
        if self.local.expire(now) {
            self.changed.insert(me);
        }

        let last = self.store.get(&me)?.head().version().number;
        if !self.local.is_stale() && last >= generation {
            return Some(last);
        }
        Some(self.local.promise(last))
    }

    /// Returns the time until the rate limit allows the pending changes to be signed (R29).
    pub(crate) fn delay(&self, members: &Membership, now: Mono) -> Duration {
        self.local.next_signature(publish_limit(members)).map_or(Duration::ZERO, |at| at.since(now))
    }

    /// Returns `true` if a local change has recently had to wait long for the rate limit (R29).
    pub(crate) fn is_delayed(&self, now: Mono) -> bool {
        self.delayed_at.is_some_and(|at| now < at + VALUES_DELAY_REPORTED)
    }

    /// Refills all budgets, because the value rate has changed (R29). A bucket stores its debt as a
    /// time, so a debt from a lower rate would block its owner for longer than before.
    pub(crate) fn on_new_rate(&mut self) {
        self.local.refill();
        self.store.refill();
    }

    /// Signs a new set if the values have changed and the rate limit allows it (R32). Its sequence
    /// number is at least `epoch`, which no earlier generation has reached, and exceeds that of any
    /// set stored by peers. [`Values::push`] must follow.
    pub(crate) fn publish(
        &mut self,
        epoch: u64,
        cluster: &ClusterParams,
        signer: &mut dyn Signer,
        ctx: &ValuesContext<'_>,
    ) -> Option<SignedChange> {
        let ValuesContext { me, now, .. } = *ctx;
        let limit = publish_limit(ctx.members);
        if self.local.expire(now) {
            self.changed.insert(me);
        }

        if self.delay(ctx.members, now) > VALUES_DELAY_TOLERATED {
            self.delayed_at = Some(now);
        }

        let is_due = self.local.is_due(limit, now);
        if !is_due && !self.local.has_withdrawals() {
            return None;
        }
        // Only withdrawals bypass the rate limit (R29).
        let pairs: Vec<_> =
            if is_due { self.local.iter().collect() } else { self.pairs_after_withdrawals(&me) };

        // Peers may store a foreign set, to which a delta would not apply.
        let last = self.store.version(&me).number;
        let foreign = self.local.foreign_since(last);
        let previous = if foreign.is_none() { self.store.get(&me) } else { None };

        let has_changed =
            previous.is_none_or(|previous| !previous.iter().eq(pairs.iter().copied()));
        let must_sign = has_changed || !is_due || self.local.promised().is_some();
        // This can only overflow if another process with this member's key has used the maximum
        // sequence number.
        let next = foreign.unwrap_or(last).checked_add(1);
        let Some(next) = next.filter(|_| must_sign) else {
            self.local.on_unchanged();
            return None;
        };

        let lowest = if is_due { epoch.max(self.local.promised().unwrap_or(0)) } else { 0 };
        let set =
            ValueSet::sign(cluster, &me, next.max(lowest), previous, pairs.into_iter(), signer);
        let hash = *set.head().hash();
        let size = set.update_size(previous);

        let cost = VALUES_CHANGE + size;
        if is_due {
            self.local.on_signed(cost, limit, now);
        } else {
            self.local.on_withdrawn(cost, limit, now);
        }
        self.put(set, cost, limit, ctx);
        self.signed_at = Some(now);
        self.confirmed.clear();
        Some(SignedChange { hash, base: last, size })
    }

    /// Returns the last signed pairs, with the withdrawn values emptied. Their keys stay, because
    /// removed keys accumulate until a change is sent as a full set (R28).
    fn pairs_after_withdrawals(&self, me: &MemberId) -> Vec<(&str, &[u8])> {
        let signed = self.store.get(me).into_iter().flat_map(ValueSet::iter);
        signed
            .map(|(key, value)| (key, if self.local.is_withdrawn(key) { &[][..] } else { value }))
            .collect()
    }

    /// Counts a ping with the same digest as the first confirmation of the local set. The last
    /// member to leave has nobody left to ask, and one confirmation is all that it needs.
    pub(crate) fn on_agreement(&mut self, peer: MemberId) {
        if self.confirmed.is_empty() {
            self.confirmed.insert(peer);
        }
    }

    /// Asks the neighbours that have not confirmed the last local set which version they store.
    pub(crate) fn request_confirmations(&self, ctx: &mut ValuesContext<'_>) {
        let own = AdvertisedSet { id: ctx.me.prefix(), version: self.store.version(&ctx.me) };
        for peer in ctx.neighbours.iter().filter(|peer| !self.confirmed.contains(peer)) {
            ctx.out.send(*peer, Lane::Sync, Frame::ValuesWant(alloc::vec![own]).encode());
        }
    }

    pub(crate) fn has_local(&self) -> bool {
        self.local.iter().next().is_some()
    }

    /// Returns the sequence number of the local set that answers to probes name (R31).
    pub(crate) fn number_in_answers(&self, me: &MemberId, generation: u64) -> u64 {
        // The first set is signed only after the join. Its sequence number will be at least the
        // generation, so earlier answers name that number.
        let first = if self.has_local() { generation } else { 0 };
        self.number(me).max(first)
    }

    /// Returns `true` if a local change is unsigned, or has fewer than `neighbours` confirmations.
    /// One suffices if it was signed before `since`, because it has then had time to spread.
    pub(crate) fn is_unconfirmed(&self, neighbours: usize, since: Mono) -> bool {
        let needed = self.signed_at.map_or(0, |at| if at > since { neighbours } else { 1 });
        neighbours > 0 && (self.local.is_stale() || self.confirmed.len() < needed)
    }

    /// Stores a set, and lets each peer download the change. With a fixed rate instead, the changes
    /// of some owners could use up the budget for those of others (R31).
    fn put(&mut self, set: ValueSet, cost: usize, limit: RateLimit, ctx: &ValuesContext<'_>) {
        debug_assert!(
            set.head().version() > self.store.version(&set.head().owner()),
            "a set must only be replaced by a greater version (R27)"
        );
        self.store.put(set.head().owner(), set, cost, limit, ctx.now);
        for served in self.served.values_mut() {
            served.refund(cost as u64, ctx.sync_limit());
        }
    }

    // ---- announcements and requests ----

    /// Pushes a small local change to all ring neighbours (R30). If the change cannot be pushed,
    /// returns the update to announce instead.
    pub(crate) fn push(
        &self,
        change: &SignedChange,
        ctx: &mut ValuesContext<'_>,
    ) -> Option<Update> {
        let SignedChange { hash, base, size } = *change;

        // A recipient of a push does not announce the change to the owner's other ring neighbours.
        // The change is therefore pushed only if all of them have a link.
        if size > VALUES_PUSH_MAX || ctx.neighbours.iter().any(|id| !ctx.out.is_connected(id)) {
            return Some(Update { owner: ctx.me, hash, was_pushed: false });
        }

        let set = self.store.get(&ctx.me)?;
        let frame = Frame::ValuesPush(base, set.change_since(base)).encode();
        for peer in ctx.neighbours.iter() {
            if ctx.out.queued(peer, Lane::Sync) < VALUES_LANE_MAX {
                ctx.out.send(*peer, Lane::Sync, frame.clone());
            }
        }
        None
    }

    /// Announces an update to the given peers, except those that its owner's push has covered
    /// (R30).
    pub(crate) fn announce_update(
        &self,
        update: &Update,
        mut to: Vec<MemberId>,
        members: &Membership,
        out: &mut Outbox,
    ) {
        if update.was_pushed {
            let covered = members.ring_neighbours(&update.owner);
            to.retain(|peer| *peer != update.owner && !covered.contains(peer));
        }
        self.announce(&update.owner, to, out);
    }

    /// Announces the current version of a set to the given peers.
    fn announce(&self, id: &MemberId, to: Vec<MemberId>, out: &mut Outbox) {
        let advertised = AdvertisedSet { id: id.prefix(), version: self.store.version(id) };
        let frame = Frame::ValuesAnnounce(alloc::vec![advertised]).encode();
        for peer in to {
            out.send(peer, Lane::Sync, frame.clone());
        }
    }

    /// Handles the set versions advertised by a peer. If `wants` is set, the peer is also
    /// requesting newer versions. A peer that is not a neighbour may only announce its own set and
    /// request this member's set.
    pub(crate) fn on_advertised(
        &mut self,
        from: MemberId,
        sets: &[AdvertisedSet],
        wants: bool,
        ctx: &mut ValuesContext<'_>,
    ) {
        let is_neighbour = ctx.neighbours.contains(&from);
        for advertised in sets {
            let Some(ix) = ctx.members.ix_by_prefix(&advertised.id) else { continue };
            let id = ctx.members.id(ix);

            let may_exchange = is_neighbour || id == from || id == ctx.me;
            if may_exchange && self.store.version(&id) < advertised.version {
                self.add_request(id, from, Some(advertised.version), ctx);
            }
            if is_neighbour && id == ctx.me && self.store.version(&id) == advertised.version {
                self.confirmed.insert(from);
            }

            if wants {
                self.serve(from, &id, advertised.version, may_exchange, ctx);
            } else if let Some(request) = self.requests.get(&id, &from)
                && request.base >= advertised.version
                && request.failed_delta.is_none()
            {
                self.requests.set(id, from, None); // the peer has nothing newer
            }
        }
    }

    /// Queues a request for the set of `id`, unless its owner is over its rate limit (R29). A later
    /// sync then finds the newest version.
    fn add_request(
        &mut self,
        id: MemberId,
        from: MemberId,
        version: Option<SetVersion>,
        ctx: &ValuesContext<'_>,
    ) {
        if self.store.may_fetch(&id, ctx) {
            self.requests.add(id, from, version);
        }
    }

    /// Sends a peer the changes it is missing, subject to its rate limit. Otherwise echoes its
    /// version, so that every request has a response (R31).
    fn serve(
        &mut self,
        to: MemberId,
        id: &MemberId,
        peer_version: SetVersion,
        may_exchange: bool,
        ctx: &mut ValuesContext<'_>,
    ) {
        let may_serve = may_exchange && self.may_serve(to, ctx);
        let newer =
            self.store.get(id).filter(|set| may_serve && set.head().version() > peer_version);
        if let Some(set) = newer {
            let frame = Frame::Values(set.change_since(peer_version.number)).encode();
            self.send(to, frame, ctx);
            return;
        }

        // The owner is told if an older version is stored, and so learns whether its set arrived.
        let stored = if to == *id { self.store.version(id) } else { peer_version };
        let echo = AdvertisedSet { id: id.prefix(), version: stored.min(peer_version) };
        // An echo is no larger than its request. Charging for it would let a third party spend the
        // requester's budget.
        ctx.out.send(to, Lane::Sync, Frame::ValuesAnnounce(alloc::vec![echo]).encode());
    }

    fn may_serve(&self, to: MemberId, ctx: &ValuesContext<'_>) -> bool {
        let limit = ctx.peer_limit(self.store.bytes());
        let has_capacity = ctx.out.queued(&to, Lane::Sync) < VALUES_LANE_MAX;
        has_capacity && self.served.get(&to).is_none_or(|served| served.has(1, limit, ctx.now))
    }

    /// Sends a frame, and charges it to the peer's rate limit.
    fn send(&mut self, to: MemberId, frame: Vec<u8>, ctx: &mut ValuesContext<'_>) {
        if !self.served.contains_key(&to) {
            self.served.retain(|_, served| !served.is_full(ctx.now));
        }

        let limit = ctx.peer_limit(self.store.bytes());
        self.served.entry(to).or_default().take(frame.len() as u64, limit, ctx.now);
        ctx.out.send(to, Lane::Sync, frame);
    }

    /// Requests the sets that peers have offered, and starts the syncs that are due.
    pub(crate) fn poll(&mut self, ctx: &mut ValuesContext<'_>) {
        self.send_requests(ctx);
        self.poll_syncs(ctx);
    }

    /// Sends the requests that are due, in one frame per peer.
    fn send_requests(&mut self, ctx: &mut ValuesContext<'_>) {
        let base = |id: &MemberId| self.store.may_fetch(id, ctx).then(|| self.store.version(id));
        let is_down = |id: &MemberId| {
            let members = ctx.members;
            members.ix(id).is_some_and(|ix| members.is_skippable(ix) || members.is_suspected(ix))
        };
        let due = self.requests.due(base, is_down, Timers::of(ctx.members), ctx.now);

        let mut wants: BTreeMap<MemberId, Vec<AdvertisedSet>> = BTreeMap::new();
        for Due { peer, owner, base } in due {
            wants
                .entry(peer)
                .or_default()
                .push(AdvertisedSet { id: owner.prefix(), version: base });
        }
        for (peer, sets) in wants {
            ctx.out.send(peer, Lane::Sync, Frame::ValuesWant(sets).encode());
        }
    }

    /// Ends the syncs that have timed out, and starts those that are due.
    fn poll_syncs(&mut self, ctx: &mut ValuesContext<'_>) {
        // The timeout follows the current slowdown, so that a sync does not stay blocked long after
        // a pause.
        let now = ctx.now;
        let timeout = ctx.members.slow_gossip_time() * 4;
        self.syncs.retain(|_, sync| now < sync.started + timeout);

        // Concurrent syncs would find the same sets, so they are staggered.
        while (self.next_sync <= now || (self.syncs.is_empty() && self.requests.is_idle()))
            && let Some((peer, pong)) = self.differing.pop_front()
        {
            if pong.values == self.digest(pong.token) {
                continue;
            }

            self.next_sync = now + ctx.members.gossip_time() / 4;
            let sync = ValuesSync {
                started: now,
                frontier: alloc::vec![(Prefix::ROOT, self.store.root().into())],
                budget: SYNC_MAX + ctx.members.len(),
            };
            self.request_nodes(peer, sync, ctx);
        }
    }

    // ---- incoming sets ----

    /// Handles a response, or a change that its owner has pushed on top of the set `pushed_on`.
    /// Verifies and stores the new set, and returns the update to announce, if any (R30).
    pub(crate) fn on_change(
        &mut self,
        from: MemberId,
        change: &Change<'_>,
        pushed_on: Option<u64>,
        trust: &mut Trust,
        ctx: &mut ValuesContext<'_>,
    ) -> Result<Option<Update>, Misbehaviour> {
        let received = self.assemble(from, change, pushed_on, trust.cluster(), ctx)?;
        let Some(Received { set, is_backlog }) = received else { return Ok(None) };

        let owner = set.head().owner();
        let Some(peer) = ctx.members.by_id(&owner) else { return Ok(None) };
        if !trust.verify(&peer.certificate.key(), set.head().signed()) {
            return Err(Misbehaviour::BadSignature);
        }

        let update = Update { owner, hash: *set.head().hash(), was_pushed: pushed_on.is_some() };
        let is_accepted = self.accept(set, ctx);
        if is_accepted && pushed_on.is_none() {
            self.requests.on_new(&from, change.pairs.len(), ctx.now);
        }
        Ok((is_accepted && !is_backlog).then_some(update))
    }

    /// Applies a change to the stored set. Returns the result if its signature must be verified.
    ///
    /// If a delta does not match the hash, the full set is requested from the same peer to
    /// determine who is at fault (R28). If a correct delta would have matched, the peer sent a bad
    /// one. Otherwise the owner signed a set that does not derive from the previous one, and is
    /// charged for the full set.
    fn assemble(
        &mut self,
        from: MemberId,
        change: &Change<'_>,
        pushed_on: Option<u64>,
        cluster: &ClusterParams,
        ctx: &mut ValuesContext<'_>,
    ) -> Result<Option<Received>, Misbehaviour> {
        if change.pairs.len() > VALUES_MAX + VALUES_REMOVED_MAX {
            return Err(Misbehaviour::TooLarge);
        }
        let head = match Head::parse(change.head, cluster) {
            Ok(head) if pushed_on.is_none() || head.owner() == from => head,
            Err(HeadError::Foreign) => return Ok(None),
            Ok(_) | Err(HeadError::Malformed) => return Err(Misbehaviour::Malformed),
        };
        let id = head.owner();
        let version = head.version();

        let base = self.store.version(&id);
        let pending = self.requests.get(&id, &from);
        let request = match (pushed_on, pending) {
            // A delta that is late, because the full set has been requested since, is ignored.
            (None, Some(request)) if request.failed_delta.is_none() || change.is_whole => request,
            // A push that can be applied counts as the response to an implicit request.
            (Some(number), None)
                if (change.is_whole || number == base.number)
                    && self.store.may_fetch(&id, ctx)
                    && self.requests.has_capacity(&from) =>
            {
                Request { base, is_announced: true, failed_delta: None, since: ctx.now }
            }
            // Any other push counts as an announcement.
            (Some(_), _) => {
                self.add_request(id, from, Some(version), ctx);
                return Ok(None);
            }
            (None, _) => return Ok(None),
        };

        if version <= base {
            self.requests.on_duplicate(from, change.pairs.len(), ctx.neighbours.len(), ctx.now);

            // After a bad delta, only a new set or the timeout frees the slot, which bounds the
            // hashing that a peer can cause.
            let kept = request.failed_delta.is_some().then_some(request);
            self.requests.set(id, from, kept);
            return Ok(None);
        }

        // The peer forged its earlier delta if a correct one exists between the same two versions.
        let stored = self.store.get(&id);
        let is_retry = request.base == base && request.failed_delta == Some(version);
        let was_forged = |set: &ValueSet| is_retry && set.delta_from(stored).is_some();

        match ValueSet::assemble(head, change.is_whole, &change.pairs, stored) {
            Some(set) if !was_forged(&set) => {
                self.requests.set(id, from, None);
                let is_backlog = !request.is_announced && self.requests.queued(&from) >= BULK;
                Ok(Some(Received { set, is_backlog }))
            }
            None if !change.is_whole => {
                let request = Request { failed_delta: Some(version), since: ctx.now, ..request };
                self.requests.set(id, from, Some(request));

                // Advertising no version at all asks for the full set.
                let want = AdvertisedSet { id: id.prefix(), version: SetVersion::default() };
                ctx.out.send(from, Lane::Sync, Frame::ValuesWant(alloc::vec![want]).encode());
                Ok(None)
            }
            Some(_) | None => Err(Misbehaviour::BadSignature),
        }
    }

    /// Stores a set with a valid signature. Returns `false` if it is the local member's.
    fn accept(&mut self, set: ValueSet, ctx: &mut ValuesContext<'_>) -> bool {
        let id = set.head().owner();
        let number = set.head().version().number;
        if id == ctx.me {
            // An earlier generation or another process with this member's key signed the set, so it
            // must be superseded (R32).
            self.local.on_foreign(number);
            return false;
        }

        if self.store.version(&id).number == number {
            self.equivocations.insert(id, number);
        }
        let size = set.update_size(self.store.get(&id));
        let limit = owner_limit(ctx.members);
        self.put(set, VALUES_CHANGE + size, limit, ctx);

        if self.required.get(&id).is_some_and(|required| number >= required.number) {
            self.required.remove(&id);
        }
        self.changed.insert(id);
        self.completeness.on_set(&id, number);
        self.overdue.on_set(&id, number);

        // A correct member rarely uses more than half of its limit. A peer may be replaying old
        // sets one by one, so query a random neighbour, which probably has the newest (R30).
        let half_limit = RateLimit { burst: limit.burst / 2, ..limit };
        if self.store.is_rate_limited(&id, half_limit, ctx.now) {
            let index = ctx.rng.below(ctx.neighbours.len() as u64) as usize;
            if let Some(neighbour) = ctx.neighbours.iter().nth(index)
                && ctx.out.is_connected(neighbour)
            {
                self.add_request(id, *neighbour, None, ctx);
            }
        }
        true
    }

    // ---- syncs ----

    /// Returns the digest of all sets for a pong. It is salted with the ping token, so an attacker
    /// cannot precompute sets with a colliding short digest.
    pub(crate) fn digest(&self, token: u64) -> ValuesDigest {
        if self.store.is_empty() {
            return ValuesDigest::default();
        }
        let [a, b, c, d, ..] =
            hash(HASH_VALUES_DIGEST, &[&self.store.root(), &token.to_be_bytes()]);
        ValuesDigest([a, b, c, d])
    }

    /// Handles the values digest in a pong. If it differs, queues a sync with that peer.
    pub(crate) fn on_pong(&mut self, from: MemberId, pong: &Datagram, ctx: &ValuesContext<'_>) {
        let differs =
            pong.values != ValuesDigest::default() && pong.values != self.digest(pong.token);
        let may_sync =
            self.sync_spent.get(&from).is_none_or(|spent| spent.has(1, ctx.sync_limit(), ctx.now));

        if let Some((_, queued)) = self.differing.iter_mut().find(|(peer, _)| *peer == from) {
            *queued = *pong;
        } else if differs && may_sync && !self.syncs.contains_key(&from) {
            self.differing.push_back((from, *pong));
        }
    }

    /// Requests nodes from the end of the frontier. A depth-first traversal keeps the frontier
    /// short.
    fn request_nodes(&mut self, peer: MemberId, mut sync: ValuesSync, ctx: &mut ValuesContext<'_>) {
        let nodes = sync.frontier.split_off(sync.frontier.len().saturating_sub(SYNC_MAX));
        sync.budget = sync.budget.saturating_sub(nodes.len());

        let frame = Frame::ValuesSyncRequest(SyncRequest { nodes }).encode();
        self.sync_spent.entry(peer).or_default().take(
            frame.len() as u64,
            ctx.sync_limit(),
            ctx.now,
        );
        ctx.out.send(peer, Lane::Sync, frame);
        self.syncs.insert(peer, sync);
    }

    pub(crate) fn on_sync_request(
        &mut self,
        from: MemberId,
        request: &SyncRequest,
        ctx: &mut ValuesContext<'_>,
    ) {
        if ctx.neighbours.contains(&from) && self.may_serve(from, ctx) {
            let frame = Frame::ValuesSyncResponse(self.store.respond(request)).encode();
            self.send(from, frame, ctx);
        }
    }

    /// Handles a sync response by requesting all sets that differ. If the local set is newer, the
    /// peer requests it in turn.
    pub(crate) fn on_sync_response(
        &mut self,
        from: MemberId,
        response: &SyncResponse,
        bytes: usize,
        ctx: &mut ValuesContext<'_>,
    ) {
        let Some(mut sync) = self.syncs.remove(&from) else { return };
        self.sync_spent.entry(from).or_default().take(bytes as u64, ctx.sync_limit(), ctx.now);

        let differences = self.store.compare(response);
        for id in &differences.members {
            self.add_request(*id, from, None, ctx);
        }

        sync.frontier.extend(differences.deeper);
        if !sync.frontier.is_empty() && sync.budget > 0 {
            self.request_nodes(from, sync, ctx);
        }
    }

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
