//! Decides which peers may sync with the local member, and which may download its whole view (R8).

use crate::{
    MemberId, Mono, Now,
    api::input::Lane,
    limits::RING_STEP_WORK,
    links::{Links, Outbox, Purpose},
    membership::{Ix, Membership},
    merkle::{Prefix, sync::SyncRequest},
    wire::Frame,
};

/// The peer's quota is exhausted, or the local member is uploading too much. The peer should try
/// again later.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Busy;

pub(crate) struct Uploads<'a> {
    pub(crate) my_ix: Ix,
    /// Time at which the local member joined.
    pub(crate) joined: Option<Mono>,
    pub(crate) members: &'a mut Membership,
    pub(crate) links: &'a mut Links,
    pub(crate) out: &'a mut Outbox,
    pub(crate) now: Now,
}

impl Uploads<'_> {
    /// Responds to one step of a peer's sync. An established ring neighbour (`is_settled`) is
    /// served even while the local member is busy (R9).
    pub(crate) fn respond_to_sync(
        &mut self,
        from: MemberId,
        request: &SyncRequest,
        is_settled: bool,
    ) -> Result<(), Busy> {
        let now = self.now.mono;
        let root = request.nodes.first().filter(|(prefix, _)| *prefix == Prefix::ROOT);
        let is_new_sync = root.is_some_and(|(_, theirs)| *theirs != self.members.tree_root());

        if root.is_some() && !is_new_sync && request.nodes.len() == 1 {
            // A "no difference" response is shorter than the request, so it needs no quota.
            let frame = Frame::SyncResponse(self.members.respond(request)).encode();
            self.out.send(from, Lane::Sync, frame);
            return Ok(());
        }

        self.grant_supply(from);
        let purpose = if is_new_sync { Purpose::NewSync } else { Purpose::Other };
        let quota = self.out.quota();
        if quota.remaining(&from, purpose, now) == 0
            || (is_new_sync && !is_settled && quota.is_busy(self.members.slow_gossip_time(), now))
        {
            return Err(Busy);
        }

        let frame = Frame::SyncResponse(self.members.respond(request)).encode();
        self.out.upload(from, Lane::Sync, frame, now);
        Ok(())
    }

    /// Grants a peer quota for the whole view if it is a newcomer, or if the local member is one of
    /// its suppliers.
    pub(crate) fn grant_supply(&mut self, peer: MemberId) {
        let members = &*self.members;
        let now = self.now.mono;
        if self.out.quota().is_supplied(&peer, now) {
            return;
        }

        // The peer pays for the search for its suppliers (R23), which visits every ring and passes
        // over skippable members.
        let skipped = members.len().div_ceil(members.non_skippable().max(1));
        let steps = u64::from(members.params().rings) * skipped as u64;
        self.links.charge(peer, steps * RING_STEP_WORK, now);

        let is_newcomer =
            self.joined.is_some_and(|joined| members.is_newcomer(&peer, joined, self.now));
        if is_newcomer || members.suppliers(&peer).contains(&self.my_ix) {
            self.out.quota().supply(peer, now);
        }
    }
}
