//! Assembles and verifies the sets that peers send.

use super::{Received, Update, Values, ValuesContext, owner_limit, requests::Request};
use crate::{
    MemberId,
    api::{action::Misbehaviour, input::Lane},
    intake::trust::Trust,
    limits::{BULK, VALUES_CHANGE, VALUES_MAX, VALUES_REMOVED_MAX},
    params::ClusterParams,
    records::values::{Change, Head, HeadError, SetVersion, ValueSet},
    util::rate_limit::RateLimit,
    wire::{AdvertisedSet, Frame},
};

impl Values {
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
}
