//! Refers peers to other members (R8, R9).
//!
//! A peer that is not a ring neighbour is referred to its actual ring neighbours. A peer that
//! requests a sync when this member has exhausted its upload budget for the current gossip time
//! receives a "busy" response, along with the records and ids of a few of its suppliers. The peer
//! syncs with those suppliers and retries when only a few records are missing. This lets a thousand
//! members that start concurrently from one seed supply each other.

use super::frames::{bundle, summaries};
use crate::{
    MemberId, Mono, Rng,
    api::input::Lane,
    limits::INTRODUCED_MAX,
    links::{Links, Outbox},
    membership::Membership,
    wire::{Frame, pack::pack},
};
use alloc::{collections::BTreeMap, vec::Vec};

/// Tracks when each peer last received a referral.
#[derive(Debug, Default)]
pub(crate) struct Referrals {
    peers: BTreeMap<MemberId, Mono>,
}

impl Referrals {
    /// See [`Dissemination::assert_invariants`](super::Dissemination::assert_invariants).
    pub(super) fn assert_invariants(&self, links: &Links) {
        debug_assert!(self.peers.keys().all(|peer| links.contains(peer)), "a referral has no link");
    }

    pub(crate) fn on_link_down(&mut self, peer: &MemberId) {
        self.peers.remove(peer);
    }

    /// Records a referral and returns `true` if one is allowed: once per gossip time, or once per
    /// link if the peer's quota is exhausted.
    fn may_refer(&mut self, peer: MemberId, members: &Membership, out: &Outbox, now: Mono) -> bool {
        let is_throttled = |at: &Mono| {
            now.since(*at) < members.slow_gossip_time() || out.is_quota_exhausted(&peer, now)
        };
        if self.peers.get(&peer).is_some_and(is_throttled) || !out.is_connected(&peer) {
            return false;
        }

        self.peers.insert(peer, now);
        true
    }

    /// Refers a peer that is not a ring neighbour to its actual ring neighbours (R8).
    pub(crate) fn refer(
        &mut self,
        peer: MemberId,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        if self.may_refer(peer, members, out, now) {
            mark!(R8Redirect);
            let neighbours = members.all_predecessors(&peer);
            let frame = Frame::Redirect(summaries(members, &neighbours)).encode();
            out.upload(peer, Lane::Records, frame, now);
        }
    }

    /// Refers a peer to suppliers that it can sync with instead of this member (R9).
    pub(crate) fn refer_to_suppliers(
        &mut self,
        peer: MemberId,
        me: &MemberId,
        members: &Membership,
        out: &mut Outbox,
        rng: &mut Rng,
        now: Mono,
    ) {
        if !self.may_refer(peer, members, out, now) {
            return;
        }

        let others = members.suppliers(&peer).into_iter().map(|ix| members.id(ix));
        let mut others: Vec<MemberId> = others.filter(|id| id != me).collect();
        rng.sample(&mut others, INTRODUCED_MAX);

        // Send the full records before the referral, so that the peer no longer needs this link.
        let known = others.iter().filter_map(|id| members.ix(id));
        let records = known.map(|ix| bundle(members, ix, true, true, &[])).collect();
        out.upload(peer, Lane::Records, pack(Frame::Records(records).encode()), now);
        out.send(peer, Lane::Records, Frame::Redirect(summaries(members, &others)).encode());
    }
}
