//! Names other members to ask instead of this one (R13, R16).
//!
//! A peer that is not a ring neighbour gets the names of those that it should have. A peer may also want to compare
//! views when this member has already served as much as it serves per Δ. Then it gets "not now", with the records and
//! names of a few of its suppliers. It compares views with these, and comes back when few
//! records are still missing. So a thousand members that start together through one seed supply each other.

use super::frames::{bundle, summaries};
use crate::{
    api::event::Lane,
    id::MemberId,
    limits::INTRODUCED_MAX,
    links::Outbox,
    membership::Membership,
    seed::Rng,
    time::Mono,
    wire::{Frame, pack::pack},
};
use alloc::{collections::BTreeMap, vec::Vec};

/// When each peer last got the names of others.
#[derive(Debug, Default)]
pub(crate) struct Referrals {
    peers: BTreeMap<MemberId, Mono>,
}

impl Referrals {
    pub(crate) fn on_link_down(&mut self, peer: &MemberId) {
        self.peers.remove(peer);
    }

    /// Whether the peer got the names of others at `since` or before.
    pub(crate) fn knows_others(&self, peer: &MemberId, since: Mono) -> bool {
        self.peers.get(peer).is_some_and(|at| *at <= since)
    }

    /// Whether the peer may get names now: once per Δ. If its quota is used up, once per link.
    fn may_refer(&mut self, peer: MemberId, members: &Membership, out: &Outbox, now: Mono) -> bool {
        let has_enough = |at: &Mono| now.since(*at) < members.delta() || out.is_spent(&peer, now);
        if self.peers.get(&peer).is_some_and(has_enough) || !out.is_connected(&peer) {
            return false;
        }
        self.peers.insert(peer, now);
        true
    }

    /// R13: names the ring neighbours that a peer should have, because this member is none of them.
    pub(crate) fn refer(&mut self, peer: MemberId, members: &Membership, out: &mut Outbox, now: Mono) {
        if self.may_refer(peer, members, out, now) {
            mark!(R13Redirect);
            let neighbours = members.all_predecessors(&peer);
            let frame = Frame::Redirect(summaries(members, &neighbours)).encode();
            out.upload(peer, Lane::Records, frame, now);
        }
    }

    /// R16: tells a peer whom to ask instead of this member.
    pub(crate) fn name_suppliers(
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
        let take = INTRODUCED_MAX.min(others.len());
        rng.draw(&mut others, take);
        // Whole records, and before the names: so the peer does not need this link any longer.
        let known = others.iter().filter_map(|id| members.ix(id));
        let records = known.map(|ix| bundle(members, ix, true, true, &[])).collect();
        out.upload(peer, Lane::Records, pack(Frame::Records(records).encode()), now);
        out.send(peer, Lane::Records, Frame::Redirect(summaries(members, &others)).encode());
    }
}
