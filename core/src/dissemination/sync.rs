//! Anti-entropy: syncs the whole view with a peer whose digest differs (R8).
//!
//! The hash tree over all members is compared node by node, from the root down to the members that
//! differ, whose records are then requested.
//!
//! **One peer at a time.** Two peers would reveal mostly the same differences, and while updates
//! are spreading, most of those records are already in flight. A member therefore syncs with one
//! peer at a time. Without this rule, each of 400 members that start concurrently begins 30 syncs
//! in the first half second, and already has five sixths of the records that are advertised to it.
//!
//! The next peer whose digest still differs gets its turn once the current sync has finished, the
//! requested records have arrived, and none of them was new. At the latest, its turn comes a
//! quarter of the gossip time after the current sync started, so a stalling peer cannot delay the
//! other peers.
//!
//! Every peer that responds to a ping gets a turn, because there are four turns and two pings per
//! gossip time. An unsolicited pong does not earn a turn. Syncs with contacts and syncs after a
//! partition start immediately.

use crate::{
    MemberId, Mono,
    crypto::ShortHash,
    limits::{SYNC_SPACING_MAX, SYNC_SPACING_MIN, SYNCS_FREE, SYNCS_WAITING, WANTS_WAITING},
    links::Links,
    merkle::Prefix,
    util::id_map::IdMap,
};
use alloc::{
    boxed::Box,
    collections::{BTreeSet, VecDeque},
    vec::Vec,
};
use core::time::Duration;

/// Maximum number of nodes per request, chosen so that the response fits in a page.
const NODES_PER_REQUEST: usize = 16;

/// Hash tree nodes with their local digests.
pub(crate) type Nodes = Vec<(Prefix, ShortHash)>;

/// Sync state for all peers.
#[derive(Debug, Default)]
pub(crate) struct Sync {
    peers: IdMap<Peer>,
    /// Peers with a sync in progress. Entries whose sync or link has ended remain until
    /// [`Sync::poll`].
    running: BTreeSet<MemberId>,
    /// Peers with a differing digest that are waiting for their turn.
    differing: VecDeque<MemberId>,
    /// Start time of the last sync, and the count of new records at that time.
    started: Mono,
    new_records_at_start: u64,
}

#[derive(Debug, Default)]
struct Peer {
    progress: Option<Box<Progress>>,
    /// Whether the last sync completed and all the records it found have arrived.
    is_complete: bool,
    /// Number of consecutive syncs that yielded no new records.
    unproductive: u8,
    /// Earliest start time of the next sync. The backoff ends when the link closes, and is not
    /// renewed if a new record has arrived since the last sync.
    next: Mono,
    /// Number of new records that had been received when the last sync started.
    new_records_before: Option<u64>,
    /// Digest from the peer's last ping or pong.
    digest: Option<ShortHash>,
    /// Whether the peer declined the last sync, or let it time out.
    has_declined: bool,
}

/// The state of a sync that is in progress.
#[derive(Debug)]
struct Progress {
    /// Differing nodes that have yet to be requested.
    frontier: VecDeque<(Prefix, ShortHash)>,
    /// Time of the last request.
    requested: Mono,
}

impl Progress {
    /// Returns the time at which the last request times out.
    fn deadline(&self, gossip_time: Duration) -> Mono {
        self.requested + gossip_time * 2
    }
}

/// Next step after a sync response.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SyncStep {
    Request(Nodes),
    /// All differences have been found.
    Done,
}

impl Sync {
    /// See [`Dissemination::assert_invariants`](super::Dissemination::assert_invariants).
    pub(super) fn assert_invariants(&self, links: &Links) {
        debug_assert!(
            self.peers.keys().eq(links.peers()),
            "the sync peers disagree with the links"
        );
        debug_assert!(self.differing.len() <= SYNCS_WAITING, "too many peers wait for a sync");

        for (id, peer) in self.peers.iter() {
            let Some(progress) = &peer.progress else { continue };
            debug_assert!(self.running.contains(id), "a sync in progress has no timeout");
            debug_assert!(!peer.is_complete, "a sync in progress counts as complete");
            debug_assert!(
                progress.frontier.len() <= WANTS_WAITING,
                "a sync has queued too many nodes"
            );
        }
    }

    pub(crate) fn on_link_up(&mut self, peer: MemberId, now: Mono) {
        self.peers.insert(peer, Peer { next: now, ..Peer::default() });
    }

    pub(crate) fn on_link_down(&mut self, peer: &MemberId) {
        self.peers.remove(peer);
    }

    /// Discards the results of past syncs, which may predate a period of isolation.
    pub(crate) fn discard_results(&mut self) {
        for (_, peer) in self.peers.iter_mut() {
            peer.digest = None;
            peer.is_complete = false;
        }
    }

    /// Records the digest carried by a peer's ping or pong.
    pub(crate) fn on_digest(&mut self, from: &MemberId, digest: ShortHash) {
        if let Some(peer) = self.peers.get_mut(from) {
            peer.digest = Some(digest);
        }
    }

    /// Handles the acknowledgement of a ping that carried the digest `mine`. A peer with a
    /// different digest also sends a pong.
    pub(crate) fn on_agreement(&mut self, from: &MemberId, mine: ShortHash) {
        if !self.differing.contains(from) {
            self.on_digest(from, mine);
        }
    }

    pub(crate) fn digest(&self, peer: &MemberId) -> Option<ShortHash> {
        self.peers.get(peer)?.digest
    }

    /// Queues a peer whose digest differs for a sync.
    pub(crate) fn on_difference(&mut self, peer: MemberId, now: Mono) {
        let is_eligible = self.peers.get(&peer).is_some_and(|peer| peer.next <= now);
        if is_eligible && self.differing.len() < SYNCS_WAITING && !self.differing.contains(&peer) {
            self.differing.push_back(peer);
        }
    }

    /// Returns the next peer to sync with, skipping peers whose digest now equals `mine`.
    /// `is_fetching` indicates that requested records are outstanding, and `new_records` is the
    /// number of new records received so far.
    pub(crate) fn next_peer(
        &mut self,
        mine: ShortHash,
        is_fetching: bool,
        new_records: u64,
        gossip_time: Duration,
        now: Mono,
    ) -> Option<MemberId> {
        // Other peers would probably advertise the records that are already in flight.
        let is_idle =
            self.running.is_empty() && !is_fetching && self.new_records_at_start == new_records;
        if now.since(self.started) < gossip_time / 4 && !is_idle {
            return None;
        }

        while let Some(peer) = self.differing.pop_front() {
            if self.digest(&peer).is_some_and(|digest| digest != mine) {
                return Some(peer);
            }
        }
        None
    }

    /// Starts a sync, unless one is in progress or the peer is in backoff after unproductive syncs.
    /// If this returns `true`, the caller must request the root node.
    pub(crate) fn start(&mut self, id: MemberId, new_records: u64, now: Mono) -> bool {
        let Some(peer) = self.peers.get_mut(&id) else { return false };
        if peer.progress.is_some() || peer.next > now {
            return false;
        }

        // A sync counts as unproductive only if no peer has delivered a new record since it
        // started.
        let brought_nothing = peer.new_records_before == Some(new_records);
        peer.unproductive = if brought_nothing { peer.unproductive.saturating_add(1) } else { 0 };
        peer.new_records_before = Some(new_records);

        if peer.unproductive > SYNCS_FREE {
            mark!(R8Charged);
            let doublings = u32::from(peer.unproductive - SYNCS_FREE - 1).min(16);
            peer.next = now + (SYNC_SPACING_MIN * (1 << doublings)).min(SYNC_SPACING_MAX);
        }

        peer.is_complete = false;
        peer.progress = Some(Box::new(Progress { frontier: VecDeque::new(), requested: now }));
        self.running.insert(id);
        self.started = now;
        self.new_records_at_start = new_records;
        mark!(R8Sync);
        true
    }

    /// Allows the next sync with a peer to start at `until`, or earlier.
    pub(crate) fn limit_backoff(&mut self, id: &MemberId, until: Mono) {
        if let Some(peer) = self.peers.get_mut(id) {
            peer.next = peer.next.min(until);
        }
    }

    /// Aborts the sync with a peer that is busy. A sync that has already finished is marked
    /// incomplete, because the peer will not send all the records it found.
    pub(crate) fn on_busy(&mut self, from: &MemberId, gossip_time: Duration, now: Mono) {
        if let Some(peer) = self.peers.get_mut(from) {
            peer.has_declined = true;
            peer.is_complete = false;
            peer.progress = None;
            peer.next = peer.next.max(now + gossip_time / 8);
        }
    }

    /// Handles a response from a peer. Returns `true` if a sync with that peer is in progress.
    pub(crate) fn on_response(&mut self, from: &MemberId) -> bool {
        let Some(peer) = self.peers.get_mut(from) else { return false };
        let is_running = peer.progress.is_some();
        if is_running {
            peer.has_declined = false;
        }
        is_running
    }

    /// Continues a sync with the nodes that differ. Returns `None` if the sync has ended in the
    /// meantime.
    pub(crate) fn advance(
        &mut self,
        from: &MemberId,
        deeper: Nodes,
        now: Mono,
    ) -> Option<SyncStep> {
        let peer = self.peers.get_mut(from)?;
        let progress = peer.progress.as_mut()?;

        progress.frontier.extend(deeper);
        progress.frontier.truncate(WANTS_WAITING);
        progress.requested = now;

        if progress.frontier.is_empty() {
            peer.progress = None;
            peer.is_complete = true;
            return Some(SyncStep::Done);
        }
        Some(SyncStep::Request(take_nodes(&mut progress.frontier)))
    }

    /// Marks a sync as incomplete because the peer did not send the records it listed and may have
    /// crashed (R9).
    pub(crate) fn on_unanswered(&mut self, from: &MemberId) {
        if let Some(peer) = self.peers.get_mut(from) {
            peer.is_complete = false;
        }
    }

    /// Aborts syncs that have timed out.
    pub(crate) fn poll(&mut self, gossip_time: Duration, now: Mono) {
        let peers = &mut self.peers;
        self.running.retain(|id| {
            let Some(peer) = peers.get_mut(id) else { return false };
            if peer.progress.as_ref().is_some_and(|progress| progress.deadline(gossip_time) <= now)
            {
                peer.progress = None;
                peer.has_declined = true;
            }
            peer.progress.is_some()
        });
    }

    /// Returns the time at which a sync times out or the next sync is due.
    pub(crate) fn next(&self, gossip_time: Duration) -> Option<Mono> {
        let syncs = self.running.iter().filter_map(|id| self.peers.get(id)?.progress.as_ref());
        let deadlines = syncs.map(|progress| progress.deadline(gossip_time));
        let turn = (!self.differing.is_empty()).then(|| self.started + gossip_time / 4);
        deadlines.chain(turn).min()
    }

    pub(crate) fn is_running(&self, peer: &MemberId) -> bool {
        self.peers.get(peer).is_some_and(|peer| peer.progress.is_some())
    }

    /// Returns `true` if the last sync with the peer completed.
    pub(crate) fn is_complete(&self, peer: &MemberId) -> bool {
        self.peers.get(peer).is_some_and(|peer| peer.is_complete)
    }

    pub(crate) fn has_declined(&self, peer: &MemberId) -> bool {
        self.peers.get(peer).is_some_and(|peer| peer.has_declined)
    }
}

/// Takes the next nodes to request, deduplicated because several responses may lead to the same
/// node.
fn take_nodes(frontier: &mut VecDeque<(Prefix, ShortHash)>) -> Nodes {
    let count = frontier.len().min(NODES_PER_REQUEST);
    let mut nodes: Nodes = frontier.drain(..count).collect();
    nodes.sort_unstable_by_key(|(prefix, _)| *prefix);
    nodes.dedup_by_key(|(prefix, _)| *prefix);
    nodes
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOSSIP_TIME: Duration = Duration::from_millis(800);

    fn at(ms: u64) -> Mono {
        Mono(ms * 1_000_000)
    }

    fn peer(n: u8) -> MemberId {
        MemberId([n; 32])
    }

    /// Creates sync state for peers 0 to 3, each with a different digest.
    fn sync() -> Sync {
        let mut sync = Sync::default();
        for n in 0..4 {
            sync.on_link_up(peer(n), at(0));
            sync.on_digest(&peer(n), ShortHash([n + 1; 16]));
        }
        sync
    }

    #[test]
    fn r8_syncs_run_one_at_a_time_and_skip_stalled_peer() {
        let mut sync = sync();
        let mine = ShortHash([1; 16]);
        for n in 0..4 {
            sync.on_difference(peer(n), at(1_000));
        }

        assert_eq!(
            sync.next_peer(mine, false, 0, GOSSIP_TIME, at(1_000)),
            Some(peer(1)),
            "peer 0 has a matching digest"
        );
        assert!(sync.start(peer(1), 0, at(1_000)) && !sync.start(peer(1), 0, at(1_000)));

        assert_eq!(sync.next_peer(mine, false, 0, GOSSIP_TIME, at(1_199)), None);
        assert_eq!(sync.next_peer(mine, false, 0, GOSSIP_TIME, at(1_200)), Some(peer(2)));
    }

    #[test]
    fn r8_unproductive_syncs_back_off_per_peer() {
        let mut sync = sync();
        let mut started = 0;
        for ms in (0..600_000).step_by(100) {
            if sync.start(peer(1), 7, at(ms)) {
                started += 1;
                assert_eq!(sync.advance(&peer(1), Vec::new(), at(ms)), Some(SyncStep::Done));
            }
        }

        assert!((10..25).contains(&started), "{started} in ten minutes");
        assert!(sync.start(peer(2), 7, at(600_000)), "other peers must be unaffected");
    }
}
