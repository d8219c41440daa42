//! Anti-entropy: compares whole views with a peer whose digest differs (R13).
//!
//! The hash tree over all members is compared node by node, from the root to the members that differ. Then their
//! records are requested.
//!
//! **R13, in turn.** Two peers would show mostly the same differences, and while news spread, most of these records are
//! on their way already. So a member compares its view with one peer at a time. The next peer whose digest still
//! differs has its turn when the comparison is over, the requested records have arrived, and nothing in them was new.
//! Otherwise it has its turn Δ/4 after the comparison began, so a peer that stalls does not hold up the others. Each
//! peer that answers a ping gets a turn: per Δ there are four turns and two pings. A pong that answers no ping gets
//! none. Comparisons after a partition and with contacts begin at once. Without turns, each of 400 members that start
//! together began 30 comparisons in the first half second, and already had five sixths of the records that it was
//! shown.

use crate::{
    crypto::ShortHash,
    id::MemberId,
    id_map::IdMap,
    limits::{WALK_SPACING_MAX, WALK_SPACING_MIN, WALKS_FREE, WALKS_WAITING, WANTS_WAITING},
    merkle::Prefix,
    time::Mono,
};
use alloc::{
    boxed::Box,
    collections::{BTreeSet, VecDeque},
    vec::Vec,
};
use core::time::Duration;

/// Nodes asked for at a time: their answers fit a page.
const NODES_PER_ASK: usize = 16;

/// Nodes of the hash tree, with this member's digests.
pub(crate) type Nodes = Vec<(Prefix, ShortHash)>;

/// The comparisons with all peers.
#[derive(Debug, Default)]
pub(crate) struct Sync {
    peers: IdMap<Peer>,
    /// Peers with a comparison under way. Those whose comparison or link has ended stay until [`Sync::poll`].
    running: BTreeSet<MemberId>,
    /// Peers whose digest differed, and that wait for their turn.
    differing: VecDeque<MemberId>,
    /// When the last comparison began, and how many records had been new here by then.
    begun: Mono,
    news_then: u64,
}

#[derive(Debug, Default)]
struct Peer {
    comparison: Option<Box<Comparison>>,
    /// Whether the last comparison was completed, and all records that it found have arrived.
    is_complete: bool,
    /// Comparisons in a row that brought nothing new.
    useless: u8,
    /// No comparison begins before this time.
    next: Mono,
    /// How many records had been new here when the last comparison began.
    news_before: Option<u64>,
    /// The digest in its last ping or pong.
    digest: Option<ShortHash>,
    /// Whether it said that it has no time for a comparison.
    is_busy: bool,
}

#[derive(Debug)]
struct Comparison {
    /// Nodes that differ and are asked for next.
    frontier: VecDeque<(Prefix, ShortHash)>,
    /// When to give up if there is no answer.
    deadline: Mono,
}

/// What to do after an answer.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SyncStep {
    Ask(Nodes),
    /// All differences are known.
    Done,
}

impl Sync {
    pub(crate) fn on_link_up(&mut self, peer: MemberId, now: Mono) {
        self.peers.insert(peer, Peer { next: now, ..Peer::default() });
    }

    pub(crate) fn on_link_down(&mut self, peer: &MemberId) {
        self.peers.remove(peer);
    }

    /// A ping or a pong says what the peer's digest is.
    pub(crate) fn on_digest(&mut self, from: &MemberId, digest: ShortHash) {
        if let Some(peer) = self.peers.get_mut(from) {
            peer.digest = Some(digest);
        }
    }

    /// The peer acknowledged a ping with the digest `mine`. If its own differs, a pong says so.
    pub(crate) fn on_agreement(&mut self, from: &MemberId, mine: ShortHash) {
        if !self.differing.contains(from) {
            self.on_digest(from, mine);
        }
    }

    pub(crate) fn digest(&self, peer: &MemberId) -> Option<ShortHash> {
        self.peers.get(peer)?.digest
    }

    /// The peer's digest differs. Queues it for its turn.
    pub(crate) fn on_difference(&mut self, peer: MemberId, now: Mono) {
        let may = self.peers.get(&peer).is_some_and(|peer| peer.next <= now);
        if may && self.differing.len() < WALKS_WAITING && !self.differing.contains(&peer) {
            self.differing.push_back(peer);
        }
    }

    /// The peer whose turn it is, if its digest still differs from `mine`. `is_fetching`: requested records are still
    /// missing. `news`: how many records were new here so far.
    pub(crate) fn next_peer(
        &mut self,
        mine: ShortHash,
        is_fetching: bool,
        news: u64,
        delta: Duration,
        now: Mono,
    ) -> Option<MemberId> {
        // Records that are on their way may be the same that others would show.
        let is_idle = self.running.is_empty() && !is_fetching && self.news_then == news;
        if now.since(self.begun) < delta / 4 && !is_idle {
            return None;
        }
        while let Some(peer) = self.differing.pop_front() {
            if self.digest(&peer).is_some_and(|digest| digest != mine) {
                return Some(peer);
            }
        }
        None
    }

    /// Begins a comparison, unless one is under way or the last ones were useless. Returns whether it began: then ask
    /// for the root.
    pub(crate) fn start(&mut self, id: MemberId, news: u64, delta: Duration, now: Mono) -> bool {
        let Some(peer) = self.peers.get_mut(&id) else { return false };
        if peer.comparison.is_some() || peer.next > now {
            return false;
        }
        // Useless only if nothing new came from anybody since the last one.
        let brought_nothing = planted!(NewsCharged => true, else peer.news_before == Some(news));
        peer.useless = if brought_nothing { peer.useless.saturating_add(1) } else { 0 };
        peer.news_before = Some(news);
        if peer.useless > WALKS_FREE {
            mark!(R13Charged);
            let doublings = u32::from(peer.useless - WALKS_FREE - 1).min(16);
            peer.next = now + (WALK_SPACING_MIN * (1 << doublings)).min(WALK_SPACING_MAX);
        }
        peer.is_complete = false;
        peer.comparison = Some(Box::new(Comparison { frontier: VecDeque::new(), deadline: now + delta * 2 }));
        self.running.insert(id);
        (self.begun, self.news_then) = (now, news);
        mark!(R13Walk);
        true
    }

    /// The peer has no time now. Ends the comparison with it. One that has ended does not count, because the peer will not
    /// send all records that it found.
    pub(crate) fn on_busy(&mut self, from: &MemberId, delta: Duration, now: Mono) {
        if let Some(peer) = self.peers.get_mut(from) {
            (peer.is_busy, peer.is_complete, peer.comparison) = (true, false, None);
            peer.next = peer.next.max(now + delta / 8);
        }
    }

    /// The peer has answered. Returns whether a comparison with it is under way.
    pub(crate) fn on_answer(&mut self, from: &MemberId) -> bool {
        let peer = self.peers.get_mut(from).filter(|peer| peer.comparison.is_some());
        peer.map(|peer| peer.is_busy = false).is_some()
    }

    /// Continues a comparison with the nodes that differ. `None` if it has ended meanwhile.
    pub(crate) fn go_on(
        &mut self,
        from: &MemberId,
        deeper: Nodes,
        delta: Duration,
        now: Mono,
    ) -> Option<SyncStep> {
        let peer = self.peers.get_mut(from)?;
        let comparison = peer.comparison.as_mut()?;
        comparison.frontier.extend(deeper);
        comparison.frontier.truncate(WANTS_WAITING);
        comparison.deadline = now + delta * 2;
        if comparison.frontier.is_empty() {
            (peer.comparison, peer.is_complete) = (None, true);
            return Some(SyncStep::Done);
        }
        Some(SyncStep::Ask(take_nodes(&mut comparison.frontier)))
    }

    /// R16: the peer did not send the records that it had listed. It may have crashed, so the comparison does not
    /// count.
    pub(crate) fn on_unanswered(&mut self, from: &MemberId) {
        if let Some(peer) = self.peers.get_mut(from) {
            peer.is_complete = false;
        }
    }

    /// Gives up on peers that do not answer.
    pub(crate) fn poll(&mut self, now: Mono) {
        let peers = &mut self.peers;
        self.running.retain(|id| {
            let Some(peer) = peers.get_mut(id) else { return false };
            peer.comparison = peer.comparison.take().filter(|comparison| comparison.deadline > now);
            peer.comparison.is_some()
        });
    }

    /// When a comparison is given up, or the next one's turn comes.
    pub(crate) fn next(&self, delta: Duration) -> Option<Mono> {
        let comparison = |id| self.peers.get(id).and_then(|peer| peer.comparison.as_ref());
        let turn = (!self.differing.is_empty()).then(|| self.begun + delta / 4);
        let deadlines = self.running.iter().filter_map(comparison).map(|comparison| comparison.deadline);
        deadlines.chain(turn).min()
    }

    pub(crate) fn is_running(&self, peer: &MemberId) -> bool {
        self.peers.get(peer).is_some_and(|peer| peer.comparison.is_some())
    }

    /// Whether the last comparison with a peer was completed.
    pub(crate) fn is_complete(&self, peer: &MemberId) -> bool {
        self.peers.get(peer).is_some_and(|peer| peer.is_complete)
    }

    /// Whether a comparison was completed with any peer that has a link.
    pub(crate) fn is_any_complete(&self) -> bool {
        self.peers.values().any(|peer| peer.is_complete)
    }

    pub(crate) fn is_busy(&self, peer: &MemberId) -> bool {
        self.peers.get(peer).is_some_and(|peer| peer.is_busy)
    }
}

/// The nodes to ask for next, each once: several answers may have led to the same one.
fn take_nodes(frontier: &mut VecDeque<(Prefix, ShortHash)>) -> Nodes {
    let take = frontier.len().min(NODES_PER_ASK);
    let mut nodes: Nodes = frontier.drain(..take).collect();
    nodes.sort_unstable_by_key(|(prefix, _)| *prefix);
    nodes.dedup_by_key(|(prefix, _)| *prefix);
    nodes
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELTA: Duration = Duration::from_millis(800);

    fn at(ms: u64) -> Mono {
        Mono(ms * 1_000_000)
    }

    fn peer(n: u8) -> MemberId {
        MemberId([n; 32])
    }

    /// Peers 0 to 3, each with another digest.
    fn sync() -> Sync {
        let mut sync = Sync::default();
        for n in 0..4 {
            sync.on_link_up(peer(n), at(0));
            sync.on_digest(&peer(n), ShortHash([n + 1; 16]));
        }
        sync
    }

    #[test]
    fn r13_one_peer_at_a_time_and_nobody_who_stalls_is_waited_for() {
        let (mut sync, mine) = (sync(), ShortHash([1; 16]));
        (0..4).for_each(|n| sync.on_difference(peer(n), at(1_000)));
        assert_eq!(
            sync.next_peer(mine, false, 0, DELTA, at(1_000)),
            Some(peer(1)),
            "the first is equal by now"
        );
        assert!(sync.start(peer(1), 0, DELTA, at(1_000)) && !sync.start(peer(1), 0, DELTA, at(1_000)));
        assert_eq!(sync.next_peer(mine, false, 0, DELTA, at(1_199)), None);
        assert_eq!(sync.next_peer(mine, false, 0, DELTA, at(1_200)), Some(peer(2)));
    }

    #[test]
    fn r13_comparisons_that_bring_nothing_become_rare_with_that_peer() {
        let mut sync = sync();
        let mut begun = 0;
        for ms in (0..600_000).step_by(100) {
            if sync.start(peer(1), 7, DELTA, at(ms)) {
                begun += 1;
                assert_eq!(sync.go_on(&peer(1), Vec::new(), DELTA, at(ms)), Some(SyncStep::Done));
            }
        }
        assert!((10..25).contains(&begun), "{begun} in ten minutes");
        assert!(sync.start(peer(2), 7, DELTA, at(600_000)), "others are not punished for it");
    }
}
