//! Announces sets, requests them, and serves them.

use super::{
    SignedChange, Update, Values, ValuesContext, ValuesSync,
    requests::{Due, Timers},
};
use crate::{
    MemberId,
    api::input::Lane,
    limits::{SYNC_MAX, VALUES_LANE_MAX, VALUES_PUSH_MAX},
    links::Outbox,
    membership::Membership,
    merkle::Prefix,
    records::values::SetVersion,
    wire::{AdvertisedSet, Frame},
};
use alloc::{collections::BTreeMap, vec::Vec};

impl Values {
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
    pub(super) fn announce(&self, id: &MemberId, to: Vec<MemberId>, out: &mut Outbox) {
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
    pub(super) fn add_request(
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

    pub(super) fn may_serve(&self, to: MemberId, ctx: &ValuesContext<'_>) -> bool {
        let limit = ctx.peer_limit(self.store.bytes());
        let has_capacity = ctx.out.queued(&to, Lane::Sync) < VALUES_LANE_MAX;
        has_capacity && self.served.get(&to).is_none_or(|served| served.has(1, limit, ctx.now))
    }

    /// Sends a frame, and charges it to the peer's rate limit.
    pub(super) fn send(&mut self, to: MemberId, frame: Vec<u8>, ctx: &mut ValuesContext<'_>) {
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
}
