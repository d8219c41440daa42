//! Key-value pairs that each member publishes to the whole network (R18 to R24).
//!
//! **Dissemination.** The owner signs a new version of its entire set and announces it to a few
//! neighbours. Each neighbour requests a delta against its own version from the first announcer,
//! merges it into its copy, verifies the signed hash, and announces the new version in turn. As
//! with records (R13), anti-entropy repairs anything that was missed: each pong carries a digest of
//! all sets, and members whose digests differ compare their sets. A new member starts without any
//! sets, so its first comparison finds all of them.
//!
//! **Limits (R21, R22).** Each owner gets an equal share of the traffic that all Byzantine members
//! combined may cause. Only ring neighbours exchange third-party sets; other peers can exchange
//! only their own. Received sets are processed only when no records are queued, so values never
//! delay accusations or rebuttals.

mod held;
mod own;
mod requests;

use crate::{
    api::{
        action::Misbehaviour,
        event::{Lane, Refused, SetValue},
    },
    codes::HASH_VALUES_DIGEST,
    crypto::{Hash, ShortHash, Signer, hash},
    id::MemberId,
    id_map::IdSet,
    limits::{
        BULK, VALUES_BURST, VALUES_CHANGE, VALUES_LANE_MAX, VALUES_MAX, VALUES_RATE,
        VALUES_REMOVED_MAX, VALUES_WALK_BURST, VALUES_WALK_RATE, WALK_MAX,
    },
    links::Outbox,
    membership::Membership,
    merkle::{
        Prefix,
        walk::{WalkRequest, WalkResponse},
    },
    params::NetworkParams,
    rate_limit::{RateLimit, TokenBucket},
    records::values::{Change, Head, HeadError, SetVersion, ValueSet},
    seed::Rng,
    time::Mono,
    wire::{AdvertisedSet, Frame, ValuesDigest},
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::time::Duration;
use held::SetStore;
use own::LocalValues;
use requests::{Requests, SetResponse};

/// All published values known to this member.
#[derive(Debug, Default)]
pub(crate) struct Values {
    local: LocalValues,
    store: SetStore,
    requests: Requests,
    walk: Option<Walk>,
    /// Deadline of the current comparison. No new comparison starts before then, unless this one
    /// and its requests have completed.
    walk_deadline: Mono,
    /// Peer of the last completed comparison, while the resulting requests are in progress.
    compared: Option<MemberId>,
    /// Bytes spent on comparisons.
    walked: TokenBucket,
    /// Bytes sent to each peer.
    served: BTreeMap<MemberId, TokenBucket>,
    /// Peers from which this member needs no further sets. Capped at the number of contacts
    /// required to join (R16).
    agreeing: BTreeSet<MemberId>,
    /// Members whose values changed since the last [`Values::take_changed`].
    changed: BTreeSet<MemberId>,
    /// Members that signed two sets with the same sequence number since the last
    /// [`Values::take_equivocations`], mapped to that number.
    equivocations: BTreeMap<MemberId, u64>,
}

/// An ongoing comparison with a peer.
#[derive(Debug)]
struct Walk {
    peer: MemberId,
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

impl ValuesContext<'_> {
    /// Returns the rate limit that peers apply to each owner (R21).
    fn owner_limit(&self) -> RateLimit {
        RateLimit {
            burst: VALUES_BURST,
            tokens: VALUES_RATE,
            period: Duration::from_secs(self.members.byzantine_max()),
        }
    }

    /// Returns the rate limit for publishing local changes (R21).
    fn publish_limit(&self) -> RateLimit {
        let owner = self.owner_limit();
        RateLimit { tokens: owner.tokens / 2, burst: owner.burst / 2, ..owner }
    }

    /// Returns the rate limit for serving a peer (R22): a burst of twice all stored data, then four
    /// times the peer's share of the changes that correct members may make.
    fn peer_limit(&self, stored_bytes: usize) -> RateLimit {
        let members = self.members.len() as u64;
        let shares = self.members.byzantine_max() * self.neighbours.len().max(1) as u64;
        RateLimit {
            tokens: VALUES_RATE * 2 * members,
            period: Duration::from_secs(shares),
            burst: VALUES_BURST + stored_bytes as u64 * 2,
        }
    }

    /// Returns the rate limit for comparisons (R22).
    fn walk_limit(&self) -> RateLimit {
        let burst = VALUES_BURST + VALUES_WALK_BURST * self.members.len() as u64;
        RateLimit::per_second(burst, VALUES_WALK_RATE)
    }
}

/// A received set whose signature has not been verified yet.
#[derive(Debug)]
pub(crate) struct Received {
    pub(crate) from: MemberId,
    pub(crate) set: ValueSet,
    /// Other peers that have the set.
    others: Vec<MemberId>,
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

    /// Signs a new set if the values have changed and the rate limit allows it (R23). Its sequence
    /// number is at least `epoch`, which no earlier run has reached, and exceeds that of any set
    /// stored by peers. Returns the hash of the set if it must be announced.
    pub(crate) fn publish(
        &mut self,
        epoch: u64,
        network: &NetworkParams,
        signer: &mut dyn Signer,
        ctx: &ValuesContext<'_>,
    ) -> Option<Hash> {
        let (me, limit, now) = (ctx.me, ctx.publish_limit(), ctx.now);
        if self.local.expire(now) {
            self.changed.insert(me);
        }
        if !self.local.is_due(limit, now) {
            return None;
        }
        let last = self.store.version(&me).number;
        let foreign = self.local.foreign_since(last);
        let previous = if foreign.is_none() { self.store.get(&me) } else { None };
        // This can only overflow if another process with this member's key has used the maximum
        // sequence number.
        let number = foreign.unwrap_or(last).checked_add(1).map(|next| next.max(epoch));
        let sign =
            |number| ValueSet::sign(network, &me, number, previous, self.local.iter(), signer);
        let Some(set) = number.and_then(sign) else {
            self.local.on_unchanged();
            return None;
        };
        let (hash, cost) = (*set.head().hash(), VALUES_CHANGE + set.update_size(previous));
        self.local.on_signed(cost, limit, now);
        self.store.put(me, set, cost, limit, now);
        Some(hash)
    }

    // ---- announcements and requests ----

    /// Announces the current version of a set to the given peers.
    pub(crate) fn announce(&self, id: &MemberId, to: Vec<MemberId>, out: &mut Outbox) {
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
            if !is_neighbour && id != from && id != ctx.me {
                continue;
            }
            if self.store.version(&id) < advertised.version {
                self.add_request(id, from, true, ctx);
                continue;
            }
            self.requests.on_none(&id, &from);
            if wants {
                self.serve(from, &id, advertised.version, ctx);
            }
        }
    }

    /// Queues a request for the set of `id`, unless its owner is over its rate limit (R21). A later
    /// comparison then finds the newest version.
    ///
    /// R22: a correct member uses at most half of its limit. Higher usage suggests that a peer is
    /// replaying old sets one by one, so another neighbour, which probably has the newest set, is
    /// picked at random and queried first.
    fn add_request(
        &mut self,
        id: MemberId,
        from: MemberId,
        is_announced: bool,
        ctx: &mut ValuesContext<'_>,
    ) {
        let (is_known, limit, now) = (ctx.members.ix(&id).is_some(), ctx.owner_limit(), ctx.now);
        if !is_known
            || self.store.is_rate_limited(&id, limit, now)
            || self.requests.is_penalised(&from, now)
        {
            return;
        }
        if self.store.is_rate_limited(&id, RateLimit { burst: limit.burst / 2, ..limit }, now) {
            let others = ctx.neighbours.iter().filter(|peer| **peer != from);
            let at = ctx.rng.below(ctx.neighbours.len() as u64);
            if let Some(other) = others.cycle().nth(at as usize) {
                self.requests.add(id, *other, false);
            }
        }
        self.requests.add(id, from, is_announced);
    }

    /// Sends a peer the changes it is missing, or reports that there are none, subject to its rate
    /// limit.
    fn serve(
        &mut self,
        to: MemberId,
        id: &MemberId,
        peer_version: SetVersion,
        ctx: &mut ValuesContext<'_>,
    ) {
        if !self.may_serve(to, ctx) {
            return;
        }
        let newer = self.store.get(id).filter(|set| set.head().version() > peer_version);
        let frame = newer.map_or_else(
            || {
                Frame::ValuesAnnounce(alloc::vec![AdvertisedSet {
                    id: id.prefix(),
                    version: peer_version
                }])
                .encode()
            },
            |set| Frame::Values(set.change_since(peer_version.number)).encode(),
        );
        self.send(to, frame, ctx);
    }

    fn may_serve(&self, to: MemberId, ctx: &ValuesContext<'_>) -> bool {
        let limit = ctx.peer_limit(self.store.bytes());
        let has_capacity = ctx.out.queued(&to, Lane::Sync) < VALUES_LANE_MAX;
        has_capacity && self.served.get(&to).is_none_or(|served| served.has(1, limit, ctx.now))
    }

    fn send(&mut self, to: MemberId, frame: Vec<u8>, ctx: &mut ValuesContext<'_>) {
        let (limit, now) = (ctx.peer_limit(self.store.bytes()), ctx.now);
        if !self.served.contains_key(&to) {
            self.served.retain(|_, served| !served.is_full(now));
        }
        self.served.entry(to).or_default().take(frame.len() as u64, limit, now);
        ctx.out.send(to, Lane::Sync, frame);
    }

    /// Requests announced sets that are missing locally.
    pub(crate) fn poll(&mut self, ctx: &mut ValuesContext<'_>) {
        if self.requests.is_idle() {
            if let Some(peer) = self.compared.take()
                && !self.requests.is_penalised(&peer, ctx.now)
            {
                self.agree(peer, ctx);
            }
            return;
        }
        let mut wants: BTreeMap<MemberId, Vec<AdvertisedSet>> = BTreeMap::new();
        for (peer, id) in self.requests.due(ctx.members.delta(), ctx.out, ctx.now) {
            let advertised = AdvertisedSet { id: id.prefix(), version: self.store.version(&id) };
            wants.entry(peer).or_default().push(advertised);
        }
        for (peer, sets) in wants {
            ctx.out.send(peer, Lane::Sync, Frame::ValuesWant(sets).encode());
        }
    }

    // ---- incoming sets ----

    /// Buffers a requested set until [`Values::next_received`] is called.
    pub(crate) fn on_set(
        &mut self,
        from: MemberId,
        change: &Change<'_>,
        network: &NetworkParams,
    ) -> Result<(), Misbehaviour> {
        if change.pairs.len() > VALUES_MAX + VALUES_REMOVED_MAX {
            return Err(Misbehaviour::TooLarge);
        }
        match Head::parse(change.head, network) {
            Ok(head) => {
                let (is_whole, pairs) = (change.is_whole, change.pairs.to_vec());
                self.requests.on_response(SetResponse { from, head, is_whole, pairs });
                Ok(())
            }
            Err(HeadError::Foreign) => Ok(()),
            Err(HeadError::Malformed) => Err(Misbehaviour::Malformed),
        }
    }

    /// Returns the next set whose signature must be verified, or an error identifying a peer whose
    /// data does not match the signed hash.
    ///
    /// R20: if a delta does not match the hash, the full set is requested from the same peer to
    /// determine who is at fault. If a correct delta would have matched, the peer sent a bad one.
    /// Otherwise the owner signed a set that does not derive from the previous one, and is charged
    /// for the full set.
    pub(crate) fn next_received(
        &mut self,
        ctx: &mut ValuesContext<'_>,
    ) -> Option<Result<Received, (MemberId, Misbehaviour)>> {
        while let Some((response, failed_delta, others)) = self.requests.take_response() {
            let SetResponse { from, head, is_whole, pairs } = response;
            let (id, version, stored) =
                (head.owner(), head.version(), self.store.get(&head.owner()));
            let before = self.store.version(&id);
            if version <= before {
                continue;
            }
            let set = ValueSet::assemble(head, is_whole, &pairs, stored);
            let failed_delta = failed_delta.filter(|(peer, ..)| *peer == from);
            let was_forged = |set: &ValueSet| {
                failed_delta == Some((from, before, version)) && set.delta_from(stored).is_some()
            };
            match set {
                Some(set) if !was_forged(&set) => return Some(Ok(Received { from, set, others })),
                None if !is_whole => {
                    self.requests.request_full(id, (from, before, version), others, ctx.now);
                    let all = AdvertisedSet { id: id.prefix(), version: SetVersion::default() };
                    ctx.out.send(from, Lane::Sync, Frame::ValuesWant(alloc::vec![all]).encode());
                }
                Some(_) | None => {
                    self.request_from_others(id, others, ctx);
                    return Some(Err((from, Misbehaviour::BadSignature)));
                }
            }
        }
        None
    }

    /// Requests a set from its other announcers after a peer sent invalid data.
    fn request_from_others(
        &mut self,
        id: MemberId,
        others: Vec<MemberId>,
        ctx: &mut ValuesContext<'_>,
    ) {
        for peer in others {
            self.add_request(id, peer, true, ctx);
        }
    }

    /// Handles a set with an invalid signature.
    pub(crate) fn on_forged(&mut self, received: Received, ctx: &mut ValuesContext<'_>) {
        self.request_from_others(received.set.head().owner(), received.others, ctx);
    }

    /// Stores a set with a valid signature. Returns `true` if it should be announced. Sets are not
    /// announced while many are still missing, because this member is then catching up and its
    /// peers already have them.
    pub(crate) fn accept(&mut self, set: ValueSet, ctx: &ValuesContext<'_>) -> bool {
        let id = set.head().owner();
        if id == ctx.me {
            planted!(OldRunKept => return false);
            // R23: signed by an earlier run, or by another process with this member's key.
            self.local.on_foreign(set.head().version().number);
            return false;
        }
        let number = set.head().version().number;
        if self.store.version(&id).number == number {
            self.equivocations.insert(id, number);
        }
        let cost = VALUES_CHANGE + set.update_size(self.store.get(&id));
        self.store.put(id, set, cost, ctx.owner_limit(), ctx.now);
        self.changed.insert(id);
        self.requests.queued() < BULK
    }

    // ---- comparisons ----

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

    /// Handles the values digest in a pong. If it differs, starts a comparison, with at most one
    /// peer at a time (R22).
    pub(crate) fn on_pong(
        &mut self,
        from: MemberId,
        token: u64,
        advertised: ValuesDigest,
        ctx: &mut ValuesContext<'_>,
    ) {
        // Once the deadline passes, another peer gets a turn, even if the current peer keeps
        // announcing sets.
        let has_time = self.walk_deadline > ctx.now;
        if !has_time {
            self.requests.end_comparison();
        }
        let is_busy = has_time && (self.walk.is_some() || !self.requests.is_idle());
        let local = self.digest(token);
        if advertised == local {
            self.agree(from, ctx);
        }
        let is_equal = advertised == ValuesDigest::default() || advertised == local;
        let may_walk = self.walked.has(1, ctx.walk_limit(), ctx.now)
            && !self.requests.is_penalised(&from, ctx.now);
        if !is_equal && !is_busy && may_walk {
            self.walk_deadline = ctx.now + ctx.members.delta() * 4;
            self.compared = None;
            let frontier = alloc::vec![(Prefix::ROOT, self.store.root().into())];
            self.request_nodes(
                Walk { peer: from, frontier, budget: WALK_MAX + ctx.members.len() },
                ctx,
            );
        }
    }

    /// Records that a peer has the same sets.
    fn agree(&mut self, peer: MemberId, ctx: &ValuesContext<'_>) {
        if self.agreeing.len() < ctx.members.params().contacts {
            self.agreeing.insert(peer);
        }
    }

    /// Requests nodes from the end of the frontier. A depth-first walk keeps the frontier short.
    fn request_nodes(&mut self, mut walk: Walk, ctx: &mut ValuesContext<'_>) {
        let nodes = walk.frontier.split_off(walk.frontier.len().saturating_sub(WALK_MAX));
        walk.budget = walk.budget.saturating_sub(nodes.len());
        let frame = Frame::ValuesAsk(WalkRequest { nodes }).encode();
        self.walked.take(frame.len() as u64, ctx.walk_limit(), ctx.now);
        ctx.out.send(walk.peer, Lane::Sync, frame);
        self.walk = Some(walk);
    }

    pub(crate) fn on_walk_request(
        &mut self,
        from: MemberId,
        request: &WalkRequest,
        ctx: &mut ValuesContext<'_>,
    ) {
        if ctx.neighbours.contains(&from) && self.may_serve(from, ctx) {
            let frame = Frame::ValuesTell(self.store.respond(request)).encode();
            self.send(from, frame, ctx);
        }
    }

    /// Handles a walk response by requesting all sets that differ. If the local set is newer, the
    /// peer requests it in turn.
    pub(crate) fn on_walk_response(
        &mut self,
        from: MemberId,
        response: &WalkResponse,
        bytes: usize,
        ctx: &mut ValuesContext<'_>,
    ) {
        let Some(mut walk) = self.walk.take_if(|walk| walk.peer == from) else { return };
        self.walked.take(bytes as u64, ctx.walk_limit(), ctx.now);
        let differences = self.store.compare(response);
        for id in &differences.members {
            self.add_request(*id, from, false, ctx);
        }
        walk.frontier.extend(differences.deeper);
        if walk.frontier.is_empty() {
            self.compared = Some(from);
        } else if walk.budget > 0 && self.walk_deadline > ctx.now {
            self.request_nodes(walk, ctx);
        }
    }

    // ---- maintenance and queries ----

    /// Drops the values of a removed member (R24).
    pub(crate) fn remove(&mut self, id: &MemberId) {
        if self.store.remove(id) {
            self.changed.insert(*id);
        }
    }

    /// Removes token buckets that have fully refilled.
    pub(crate) fn sweep(&mut self, now: Mono) {
        self.store.sweep(now);
    }

    /// Returns the members whose values changed since the last call.
    pub(crate) fn take_changed(&mut self) -> BTreeSet<MemberId> {
        core::mem::take(&mut self.changed)
    }

    /// Returns the members that equivocated since the last call, each with the reused sequence
    /// number.
    pub(crate) fn take_equivocations(&mut self) -> BTreeMap<MemberId, u64> {
        core::mem::take(&mut self.equivocations)
    }

    /// Iterates over a member's keys and values, sorted by key.
    pub(crate) fn of(&self, id: &MemberId, me: &MemberId) -> impl Iterator<Item = (&str, &[u8])> {
        let own = (id == me).then(|| self.local.iter());
        let others = if id == me { None } else { self.store.get(id).map(ValueSet::iter) };
        own.into_iter().flatten().chain(others.into_iter().flatten())
    }

    /// Returns the number of peers with the same sets as this member, capped at the number of
    /// contacts required to join.
    pub(crate) fn agreeing(&self) -> usize {
        self.agreeing.len()
    }

    /// Returns the sequence number of a member's set, or 0 if it has none.
    pub(crate) fn number(&self, id: &MemberId) -> u64 {
        self.store.version(id).number
    }

    /// Returns the number of requests in flight and the number of received bytes not yet processed.
    pub(crate) fn load(&self) -> (usize, usize) {
        self.requests.load()
    }

    /// Returns the next timer deadline.
    pub(crate) fn next(&self, ctx: &ValuesContext<'_>) -> Option<Mono> {
        let requests = self.requests.next(ctx.members.delta(), ctx.now);
        self.local.next(ctx.publish_limit()).into_iter().chain(requests).min()
    }
}
