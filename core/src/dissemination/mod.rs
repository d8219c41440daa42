//! Record dissemination (R7, R8).
//!
//! Three mechanisms complement each other. Urgent records are pushed in full to a few members,
//! which forward them ([`push`]). All other changes are announced, and members that lack the
//! records request them ([`announcements`], [`requests`]). Finally, every ping carries a digest of
//! the whole view: if two digests differ, [`sync`] finds the missing records.

mod announcements;
pub(crate) mod answers;
pub(crate) mod frames;
pub(crate) mod handshake;
mod push;
mod reconciler;
mod referrals;
mod requests;
mod revocations;
mod sync;
mod uploads;

pub(crate) use announcements::Announcements;
pub(crate) use push::Push;
pub(crate) use reconciler::{Reconcile, Reconciler};
pub(crate) use requests::{Offer, Requester, Requests};
pub(crate) use revocations::ListExchange;
pub(crate) use sync::{Sync, SyncStep};
pub(crate) use uploads::{Busy, Uploads};

use crate::{
    MemberId, Mono, Rng,
    api::input::Lane,
    links::{Links, Outbox},
    membership::{Ix, Membership},
    merkle::sync::SyncResponse,
    monitor::Monitor,
    wire::Frame,
};
use alloc::vec::Vec;
use handshake::Handshakes;
use referrals::Referrals;

/// Tells a peer to repeat its sync later.
pub(crate) fn decline_sync(peer: MemberId, out: &mut Outbox) {
    let not_now = Frame::SyncResponse(SyncResponse { nodes: Vec::new() });
    out.send(peer, Lane::Sync, not_now.encode());
}

/// The state of gossip: what the local member has sent to its peers, and has requested from them.
#[derive(Debug)]
pub(crate) struct Dissemination {
    me: MemberId,
    handshakes: Handshakes,
    announcements: Announcements,
    reconciler: Reconciler,
    referrals: Referrals,
    lists: ListExchange,
}

impl Dissemination {
    pub(crate) fn new(me: MemberId) -> Self {
        Self {
            me,
            handshakes: Handshakes::new(),
            announcements: Announcements::default(),
            reconciler: Reconciler::default(),
            referrals: Referrals::default(),
            lists: ListExchange::default(),
        }
    }

    /// Checks that the indices agree with their data, that the limits hold, and that per-peer state
    /// exists only for open links.
    pub(crate) fn assert_invariants(&self, links: &Links) {
        self.handshakes.assert_invariants(links);
        self.announcements.assert_invariants();
        self.reconciler.requests().assert_invariants(links);
        self.reconciler.sync().assert_invariants(links);
        self.referrals.assert_invariants(links);
        self.lists.assert_invariants(links);
    }

    pub(crate) fn handshakes(&self) -> &Handshakes {
        &self.handshakes
    }

    pub(crate) fn handshakes_mut(&mut self) -> &mut Handshakes {
        &mut self.handshakes
    }

    pub(crate) fn announcements(&self) -> &Announcements {
        &self.announcements
    }

    pub(crate) fn announcements_mut(&mut self) -> &mut Announcements {
        &mut self.announcements
    }

    pub(crate) fn reconciler(&self) -> &Reconciler {
        &self.reconciler
    }

    pub(crate) fn reconciler_mut(&mut self) -> &mut Reconciler {
        &mut self.reconciler
    }

    pub(crate) fn lists(&self) -> &ListExchange {
        &self.lists
    }

    pub(crate) fn lists_mut(&mut self) -> &mut ListExchange {
        &mut self.lists
    }

    /// Borrows the state that is needed to push records.
    pub(crate) fn push<'a>(
        &'a mut self,
        members: &'a Membership,
        monitor: &'a Monitor,
        out: &'a mut Outbox,
        rng: &'a mut Rng,
    ) -> Push<'a> {
        Push { me: self.me, members, monitor, out, rng, announcements: &mut self.announcements }
    }

    /// Borrows the state that is needed to sync views and to request records. `monitor` is `None`
    /// until the local member has joined.
    pub(crate) fn reconcile<'a>(
        &'a mut self,
        members: &'a mut Membership,
        monitor: Option<&'a Monitor>,
        out: &'a mut Outbox,
        rng: &'a mut Rng,
        now: Mono,
    ) -> Reconcile<'a> {
        let Self { me, reconciler, lists, .. } = self;
        Reconcile { state: reconciler, me: *me, members, monitor, lists, out, rng, now }
    }

    pub(crate) fn on_link_up(&mut self, peer: MemberId, now: Mono) {
        self.handshakes.on_link_up(peer);
        self.reconciler.sync_mut().on_link_up(peer, now);
    }

    /// Sends the first frames on a new link.
    pub(crate) fn greet(
        &mut self,
        peer: MemberId,
        my_ix: Ix,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        self.handshakes.send_hello(peer, members, out);
        self.lists.advertise(peer, members, out);
        self.handshakes.send_records(peer, my_ix, members, out, now);
    }

    pub(crate) fn on_link_down(&mut self, peer: &MemberId) {
        self.reconciler.on_link_down(peer);
        self.handshakes.on_link_down(peer);
        self.lists.on_link_down(peer);
        self.referrals.on_link_down(peer);
    }

    /// Refers a peer that is not a ring neighbour to its own ring neighbours, with which it should
    /// gossip instead (R8).
    pub(crate) fn refer(
        &mut self,
        peer: MemberId,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        self.referrals.refer(peer, members, out, now);
    }

    /// Tells a peer to try again later. A peer that is not an established ring neighbour
    /// (`is_settled`) may be joining, so it is also referred to other members with which it can
    /// sync (R9).
    pub(crate) fn reply_busy(
        &mut self,
        peer: MemberId,
        is_settled: bool,
        members: &Membership,
        out: &mut Outbox,
        rng: &mut Rng,
        now: Mono,
    ) {
        decline_sync(peer, out);
        if !is_settled {
            self.referrals.refer_to_suppliers(peer, &self.me, members, out, rng, now);
        }
    }

    /// Sends the announcements that are due.
    pub(crate) fn announce(
        &mut self,
        members: &Membership,
        monitor: &Monitor,
        out: &mut Outbox,
        rng: &mut Rng,
        now: Mono,
    ) {
        if self.announcements.is_due(now) {
            let to = self.push(members, monitor, out, rng).random_neighbours(None);
            self.announcements.send(to, members, out, now);
        }
    }
}
