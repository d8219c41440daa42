//! Finds the sets that differ between two members.

use super::{Values, ValuesContext, ValuesSync};
use crate::{
    MemberId,
    api::input::Lane,
    codes::HASH_VALUES_DIGEST,
    crypto::hash,
    limits::SYNC_MAX,
    merkle::sync::{SyncRequest, SyncResponse},
    wire::{Datagram, Frame, ValuesDigest},
};

impl Values {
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
    pub(super) fn request_nodes(
        &mut self,
        peer: MemberId,
        mut sync: ValuesSync,
        ctx: &mut ValuesContext<'_>,
    ) {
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
}
