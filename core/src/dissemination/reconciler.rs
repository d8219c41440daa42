//! Finds and fetches the records that the local view lacks (R7, R8): view syncs find differences,
//! and requests resolve them.

use super::{
    ListExchange, Offer, Requester, Requests, Sync, SyncStep,
    frames::{summaries, summary, want_newer},
};
use crate::{
    Lane, MemberId, Mono, Rng,
    crypto::Hash,
    limits::ANNOUNCE_MAX,
    links::{Outbox, Purpose},
    membership::Membership,
    merkle::{
        Prefix,
        sync::{Differences, SyncRequest, SyncResponse},
    },
    monitor::Monitor,
    types::id::IdPrefix,
    wire::{Datagram, Frame, Summary, Want},
};
use alloc::vec::Vec;

/// The view syncs and record requests in progress.
#[derive(Debug, Default)]
pub(crate) struct Reconciler {
    requests: Requests,
    sync: Sync,
    /// Digest of the view after the last turn, and the time at which it last changed.
    digest: Hash,
    digest_since: Mono,
    /// Number of new records seen so far. A sync during which it stays the same was unproductive.
    new_records: u64,
    /// Number of syncs started so far.
    syncs: u64,
}

impl Reconciler {
    pub(crate) fn requests(&self) -> &Requests {
        &self.requests
    }

    pub(crate) fn sync(&self) -> &Sync {
        &self.sync
    }

    pub(crate) fn sync_mut(&mut self) -> &mut Sync {
        &mut self.sync
    }

    pub(crate) fn digest(&self) -> Hash {
        self.digest
    }

    pub(crate) fn digest_since(&self) -> Mono {
        self.digest_since
    }

    pub(crate) fn new_records(&self) -> u64 {
        self.new_records
    }

    pub(crate) fn syncs(&self) -> u64 {
        self.syncs
    }

    /// Returns whether a ring neighbour's last digest equals the local one, or `None` if that is
    /// not known.
    pub(crate) fn agrees_with(&self, peer: &MemberId, monitor: &Monitor) -> Option<bool> {
        let theirs = self.sync.digest(peer)?;
        monitor.is_neighbour(peer).then(|| theirs == self.digest.into())
    }

    /// Returns `true` if the peer's view either equals the local view, or has been synced
    /// completely.
    pub(crate) fn has_view_of(&self, peer: &MemberId, monitor: &Monitor) -> bool {
        self.agrees_with(peer, monitor) == Some(true)
            || (self.sync.is_complete(peer) && self.requests.is_idle(peer))
    }

    /// Returns `true` if a request or a sync entitles the peer to send records.
    pub(crate) fn expects_records_from(&self, peer: &MemberId) -> bool {
        self.requests.has_in_flight(peer) || self.sync.is_running(peer)
    }

    pub(crate) fn on_new_records(&mut self, count: u64) {
        self.new_records += count;
    }

    pub(crate) fn on_link_down(&mut self, peer: &MemberId) {
        self.requests.give_up_on(peer);
        self.sync.on_link_down(peer);
    }
}

/// A [`Reconciler`] together with what it needs from other components.
#[derive(Debug)]
pub(crate) struct Reconcile<'a> {
    pub(crate) state: &'a mut Reconciler,
    pub(crate) me: MemberId,
    pub(crate) members: &'a mut Membership,
    /// `None` before the join, when every peer counts as a neighbour.
    pub(crate) monitor: Option<&'a Monitor>,
    pub(crate) lists: &'a mut ListExchange,
    pub(crate) out: &'a mut Outbox,
    pub(crate) rng: &'a mut Rng,
    pub(crate) now: Mono,
}

impl Reconcile<'_> {
    /// Requests the listed records that are missing or differ locally.
    pub(crate) fn request_differing(&mut self, from: MemberId, summaries: &[Summary]) {
        let me = self.me.prefix();
        for theirs in summaries.iter().filter(|theirs| theirs.id != me) {
            let want = match self.members.ix_by_prefix(&theirs.id) {
                Some(ix) if summary(self.members, ix) == *theirs => continue,
                Some(ix) => want_newer(self.members, ix),
                None => Want::unknown_member(theirs.id, true),
            };
            self.want(from, want, Some(theirs.leaf));
        }
    }

    /// Requests records from a peer. `advertised` is the record hash that the peer advertised, if
    /// any.
    pub(crate) fn want(&mut self, from: MemberId, want: Want, advertised: Option<IdPrefix>) {
        if self.out.is_connected(&from) {
            let is_from_neighbour = self.monitor.is_none_or(|monitor| monitor.is_neighbour(&from));
            let offer = Offer { want, advertised, is_from_neighbour };
            self.state.requests.add(from, offer, self.members);
        }
    }

    pub(crate) fn poll(&mut self) {
        let Self { members, out, rng, .. } = self;
        let mut requester = Requester { members, out, rng };
        for peer in self.state.requests.poll(&mut requester, self.now) {
            self.state.sync.on_unanswered(&peer);
        }

        self.state.sync.poll(self.members.slow_gossip_time(), self.now);
        self.sync_next_peer();
    }

    /// Starts a sync with the next queued peer, if one is due.
    fn sync_next_peer(&mut self) {
        let digest = self.state.digest.into();
        let gossip_time = self.members.slow_gossip_time();
        let is_fetching = !self.state.requests.is_empty();
        let new_records = self.state.new_records;

        // `start_sync` may decline a peer, so keep trying until a sync has started.
        while let Some(peer) =
            self.state.sync.next_peer(digest, is_fetching, new_records, gossip_time, self.now)
        {
            self.start_sync(peer);
        }
    }

    /// Starts a sync with a peer, unless recent syncs with it were unproductive.
    pub(crate) fn start_sync(&mut self, peer: MemberId) {
        if !self.state.requests.is_idle(&peer) {
            return;
        }
        let has_started = self.state.sync.start(peer, self.state.new_records, self.now);
        if !has_started {
            return;
        }
        self.state.syncs += 1;

        // The digest also covers the revocation lists, which are not in the tree.
        self.lists.advertise(peer, self.members, self.out);
        let nodes = alloc::vec![(Prefix::ROOT, self.members.tree_root())];
        self.out.send(peer, Lane::Sync, Frame::SyncRequest(SyncRequest { nodes }).encode());
    }

    /// Returns `true` if the response completes the sync.
    pub(crate) fn on_sync_response(&mut self, from: MemberId, response: &SyncResponse) -> bool {
        // A response without nodes means that the peer is busy.
        if response.nodes.is_empty() {
            self.state.requests.give_up_on(&from);
            self.state.sync.on_busy(&from, self.members.slow_gossip_time(), self.now);
            return false;
        }
        if !self.state.sync.on_response(&from) {
            return false;
        }

        let differences = self.members.compare(response);
        self.request_members(from, &differences);
        self.offer_members(from, &differences);

        match self.state.sync.advance(&from, differences.deeper, self.now) {
            Some(SyncStep::Request(nodes)) => {
                self.out.send(from, Lane::Sync, Frame::SyncRequest(SyncRequest { nodes }).encode());
                false
            }
            Some(SyncStep::Done) => true,
            None => false,
        }
    }

    /// Requests the records of the differing members that the peer has.
    fn request_members(&mut self, peer: MemberId, differences: &Differences) {
        for id in &differences.members {
            let want = match self.members.ix(id) {
                Some(_) if differences.local_only.binary_search(id).is_ok() => continue,
                Some(ix) => want_newer(self.members, ix),
                None => Want::unknown_member(id.prefix(), true),
            };
            self.want(peer, want, None);
        }
    }

    /// Lists the differing members that are known locally, so that the peer can request them.
    fn offer_members(&mut self, peer: MemberId, differences: &Differences) {
        let known: Vec<MemberId> = differences
            .members
            .iter()
            .copied()
            .filter(|id| self.members.ix(id).is_some())
            .collect();
        for chunk in known.chunks(ANNOUNCE_MAX) {
            // A short response can claim that the peer lacks thousands of members.
            if self.out.quota().remaining(&peer, Purpose::Other, self.now) > 0 {
                let frame = Frame::Redirect(summaries(self.members, chunk)).encode();
                self.out.upload(peer, Lane::Sync, frame, self.now);
            }
        }
    }

    /// Handles a solicited pong. If the views differ, the sender of the ping starts the sync.
    pub(crate) fn on_pong(&mut self, from: MemberId, pong: &Datagram) {
        if pong.digest != self.state.digest.into() {
            self.state.sync.on_difference(from, self.now);
            self.sync_next_peer();
        }
    }

    /// Handles the response to a request. Returns `true` if it was the last one pending at `from`.
    pub(crate) fn on_response(&mut self, id: &IdPrefix, from: &MemberId) -> bool {
        let Self { state: Reconciler { requests, .. }, members, out, rng, now, .. } = self;
        let was_requested = requests.on_response(id, from, Requester { members, out, rng }, *now);
        was_requested && requests.is_idle(from)
    }

    /// Sends the requests of this turn, and updates the digest.
    pub(crate) fn flush(&mut self) {
        self.state.requests.flush(self.members, self.out, self.now);

        let digest = self.members.digest();
        if digest != self.state.digest {
            self.state.digest = digest;
            self.state.digest_since = self.now;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        RngSeed,
        membership::fixture::{RINGS, cluster, id, ix, world},
    };

    #[test]
    fn r7_only_differing_records_of_other_members_are_requested() {
        let mut members = world(&cluster(RINGS));
        let mut out = Outbox::default();
        out.link_up(id(1));
        members.digest();

        let [mine, same, other] = [0, 2, 3].map(|member| summary(&members, ix(&members, member)));
        let [mine, other] = [mine, other].map(|stored| Summary { leaf: [0; 8], ..stored });

        let mut reconcile = Reconcile {
            state: &mut Reconciler::default(),
            me: id(0),
            members: &mut members,
            monitor: None,
            lists: &mut ListExchange::default(),
            out: &mut out,
            rng: &mut RngSeed([0; 32]).rng(),
            now: Mono(0),
        };

        reconcile.request_differing(id(1), &[mine, same, other]);
        reconcile.flush();
        assert_eq!(reconcile.state.requests().most_in_flight(), 1);
    }
}
