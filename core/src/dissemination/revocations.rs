//! Dissemination of the CA's revocation lists (R18).
//!
//! A member that receives a new list pushes it in full, with the same fan-out as a note, and
//! advertises the versions of its lists to all other peers. A peer that lacks one replies with its
//! own versions and receives one list, after which it advertises again. Versions are also exchanged
//! on every new link and in every sync, since the view digest covers the lists. A member that was
//! offline or partitioned therefore receives them from the first peer that has them. A member
//! without a list advertises nothing. Lists are self-authenticating and are accepted from any peer.
//! The signature is verified last, only once, and only if the list adds something.

use crate::{
    DisconnectReason, MemberId, Mono,
    api::{action::Action, input::Lane},
    limits::{CLOSING_GOSSIP_TIMES, CLOSING_MAX, LISTS_ADVERTISED_MAX},
    links::{Links, Outbox},
    membership::Membership,
    records::revocation::{ListVersion, Revocations},
    util::id_map::IdMap,
    wire::Frame,
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::time::Duration;

/// Tracks the revocation list versions exchanged with each peer.
#[derive(Debug, Default)]
pub(crate) struct ListExchange {
    /// Per-peer state. Empty until some member has a list.
    peers: IdMap<PeerState>,
    /// Links to revoked members that are still open, and the time at which to close each.
    closing: BTreeMap<MemberId, Mono>,
}

#[derive(Debug, Default)]
struct PeerState {
    /// The versions that the peer advertised last, and those that it has sent since.
    theirs: BTreeSet<ListVersion>,
    /// Version and send time of the last list sent to the peer.
    sent: Option<(ListVersion, Mono)>,
    /// The local versions that were last sent in reply to an advertisement, and the send time.
    replied: Option<(Vec<ListVersion>, Mono)>,
}

impl PeerState {
    /// Returns `true` if the versions `mine` were sent in reply within the last gossip time.
    fn has_recent_reply(&self, mine: &[ListVersion], gossip_time: Duration, now: Mono) -> bool {
        self.replied.as_ref().is_some_and(|(sent, at)| sent == mine && now.since(*at) < gossip_time)
    }

    /// Returns `true` if this list was sent within the last gossip time.
    fn was_recently_sent(&self, version: ListVersion, gossip_time: Duration, now: Mono) -> bool {
        self.sent.is_some_and(|(sent, at)| sent == version && now.since(at) < gossip_time)
    }

    /// Returns the next list that the peer lacks. Lists take turns, so that a list that the peer
    /// rejects does not block the others.
    fn next_missing<'a>(&self, members: &'a Membership) -> Option<&'a Revocations> {
        let missing = || advertised(members).filter(|list| !self.theirs.contains(&list.version()));
        let is_next = |list: &&Revocations| self.sent.is_none_or(|(last, _)| list.version() < last);
        missing().find(is_next).or_else(|| missing().next())
    }
}

impl ListExchange {
    /// See [`Dissemination::assert_invariants`](super::Dissemination::assert_invariants).
    pub(super) fn assert_invariants(&self, links: &Links) {
        debug_assert!(self.closing.len() <= CLOSING_MAX, "too many revoked members keep a link");
        for (peer, state) in self.peers.iter() {
            debug_assert!(links.contains(peer), "an exchange of revocation lists has no link");
            debug_assert!(
                state.theirs.len() <= LISTS_ADVERTISED_MAX,
                "too many versions of a peer's revocation lists are stored"
            );
        }
    }

    pub(crate) fn on_link_down(&mut self, peer: &MemberId) {
        self.peers.remove(peer);
    }

    /// Advertises the local versions to a peer, unless it is known to have exactly the same lists.
    pub(crate) fn advertise(&self, peer: MemberId, members: &Membership, out: &mut Outbox) {
        let mine = versions(members);
        let is_same = |state: &PeerState| state.theirs.iter().rev().eq(&mine);
        if !mine.is_empty() && !self.peers.get(&peer).is_some_and(is_same) {
            out.send(peer, Lane::Urgent, Frame::ListVersions(mine).encode());
        }
    }

    /// Handles the versions advertised by a peer: requests the lists that are missing locally, and
    /// sends one that the peer lacks.
    pub(crate) fn on_advertised(
        &mut self,
        from: MemberId,
        theirs: Vec<ListVersion>,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        let state = self.peers.get_or_insert_with(from, PeerState::default);
        state.theirs = theirs.into_iter().collect();
        let mine = versions(members);

        // A newer list usually makes the older ones redundant, so the newest is transferred first.
        let order = state.theirs.last().cmp(&mine.first());

        // The peer sends a missing list in response to the local versions. Replies are spaced, or
        // two members that reject each other's lists would reply to each other forever.
        let shared = mine.iter().filter(|version| state.theirs.contains(version)).count();
        if order.is_ge()
            && shared < state.theirs.len()
            && !state.has_recent_reply(&mine, members.gossip_time(), now)
            && !out.is_quota_exhausted(&from, now)
        {
            out.upload(from, Lane::Urgent, Frame::ListVersions(mine.clone()).encode(), now);
            state.replied = Some((mine, now));
        }

        if order.is_le()
            && let Some(list) = state.next_missing(members)
        {
            self.send(from, list, members, out, now);
        }
    }

    /// Records that a connected peer has sent this list.
    pub(crate) fn on_received(&mut self, peer: &MemberId, version: ListVersion) {
        let theirs = &mut self.peers.get_or_insert_with(*peer, PeerState::default).theirs;
        theirs.insert(version);
        if theirs.len() > LISTS_ADVERTISED_MAX {
            theirs.pop_first();
        }
    }

    /// Sends a list to a peer that may lack it, at most once per gossip time for the same version.
    fn send(
        &mut self,
        to: MemberId,
        list: &Revocations,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        let state = self.peers.get_or_insert_with(to, PeerState::default);
        let version = list.version();
        if out.is_quota_exhausted(&to, now)
            || state.was_recently_sent(version, members.gossip_time(), now)
        {
            return;
        }

        state.sent = Some((version, now));
        out.upload(to, Lane::Urgent, frame(list), now);
    }

    /// Sends a revoked member the list that revokes it. Without the list, that member would never
    /// learn the reason and would redial forever. Returns `true` if a list was sent.
    fn send_proof(to: MemberId, members: &Membership, out: &mut Outbox, now: Mono) -> bool {
        let revoked = members.revocations();
        let list = revoked.lists().chain(revoked.all()).find(|list| list.contains(&to));
        let Some(list) = list else { return false };
        if out.is_quota_exhausted(&to, now) {
            return false;
        }

        // `Outbox::upload` would drop the frame, because the member does not count as connected.
        let bytes = frame(list);
        out.quota().spend(to, bytes.len(), now);
        out.push(Action::Frame { to, lane: Lane::Urgent, bytes });
        true
    }

    /// Sends a revoked member the list that revokes it, and closes its link once the list has had
    /// time to arrive. The delay is needed because closing a link discards its undelivered frames.
    /// The link must not be in the link table, so that nothing is accepted from it in the meantime.
    pub(crate) fn close_revoked(
        &mut self,
        member: MemberId,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        self.closing.remove(&member);
        let has_proof =
            self.closing.len() < CLOSING_MAX && Self::send_proof(member, members, out, now);

        let delay = if has_proof { CLOSING_GOSSIP_TIMES } else { 0 };
        if delay > 0 {
            self.closing.insert(member, now + members.gossip_time() * delay);
        } else {
            out.push(Action::Disconnect { member, reason: DisconnectReason::Expired });
        }
    }

    /// Closes the links to revoked members that have had time to receive the list that revokes
    /// them.
    pub(crate) fn poll_closing(&mut self, out: &mut Outbox, now: Mono) {
        self.closing.retain(|&member, at| {
            let is_due = *at <= now;
            if is_due {
                out.push(Action::Disconnect { member, reason: DisconnectReason::Expired });
            }
            !is_due
        });
    }

    pub(crate) fn next_close(&self) -> Option<Mono> {
        self.closing.values().min().copied()
    }

    pub(crate) fn on_closed(&mut self, member: &MemberId) {
        self.closing.remove(member);
    }

    /// Pushes a new list in full to those `targets` that may lack it, and advertises it to all
    /// other peers (R7).
    pub(crate) fn spread(
        &mut self,
        list: &Revocations,
        targets: &[MemberId],
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        for peer in out.peers().copied().collect::<Vec<_>>() {
            let has_list = |state: &PeerState| state.theirs.contains(&list.version());
            if targets.contains(&peer) && !self.peers.get(&peer).is_some_and(has_list) {
                self.send(peer, list, members, out, now);
            } else {
                self.advertise(peer, members, out);
            }
        }
    }
}

/// Returns the lists whose versions are advertised, newest first.
fn advertised(members: &Membership) -> impl Iterator<Item = &Revocations> {
    members.revocations().lists().take(LISTS_ADVERTISED_MAX)
}

fn versions(members: &Membership) -> Vec<ListVersion> {
    advertised(members).map(Revocations::version).collect()
}

fn frame(list: &Revocations) -> Vec<u8> {
    Frame::Revocations(list.signed().bytes()).encode()
}
