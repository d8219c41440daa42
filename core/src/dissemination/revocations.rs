//! Dissemination of the CA's revocation list (R14).
//!
//! A member that receives a newer list pushes it in full, with the same fan-out as a note, and
//! advertises its version to all other peers in 26 bytes. A peer with an older list replies with
//! its own version and receives the newer list. Versions are also exchanged on every new link and
//! in every sync, since the view digest covers the list. A member that was offline or partitioned
//! therefore receives the list from the first peer that has it. A member without a list advertises
//! nothing. Lists are self-authenticating and are accepted from any peer. The signature is verified
//! last, only once, and only if the list is newer.

use crate::{
    api::event::Lane,
    id::MemberId,
    id_map::IdMap,
    links::{Out, Outbox},
    membership::Membership,
    records::revocation::{ListVersion, Revocations},
    time::Mono,
    wire::Frame,
};
use alloc::vec::Vec;
use core::cmp::Ordering;

/// Tracks the revocation list versions exchanged with each peer.
#[derive(Debug, Default)]
pub(crate) struct ListExchange {
    /// Per-peer state. Empty until some member has a list.
    peers: IdMap<PeerState>,
}

#[derive(Clone, Copy, Debug, Default)]
struct PeerState {
    /// Newest list version that the peer is known to have.
    theirs: ListVersion,
    /// Version and send time of the last list sent to the peer.
    sent: Option<(ListVersion, Mono)>,
}

impl ListExchange {
    pub(crate) fn on_link_down(&mut self, peer: &MemberId) {
        self.peers.remove(peer);
    }

    /// Advertises the local list version to a peer that may have an older list.
    pub(crate) fn advertise(&self, peer: MemberId, members: &Membership, out: &mut Outbox) {
        let mine = members.list_version();
        if self.peers.get(&peer).copied().unwrap_or_default().theirs < mine {
            out.send(peer, Lane::Urgent, Frame::Holds(mine).encode());
        }
    }

    /// Handles a list version advertised by a peer. The side with the older list receives the newer
    /// one.
    pub(crate) fn on_advertised(
        &mut self,
        from: MemberId,
        theirs: ListVersion,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        self.on_known(&from, theirs);
        let mine = members.list_version();
        match theirs.cmp(&mine) {
            Ordering::Less => self.send(from, members, out, now),
            Ordering::Equal => {}
            Ordering::Greater => out.send(from, Lane::Urgent, Frame::Holds(mine).encode()),
        }
    }

    /// Records that a connected peer has this list version.
    pub(crate) fn on_known(&mut self, peer: &MemberId, theirs: ListVersion) {
        let state = self.peers.get_or_insert_with(*peer, PeerState::default);
        state.theirs = state.theirs.max(theirs);
    }

    /// Sends the list to a peer, at most once per Δ for the same version.
    pub(crate) fn send(&mut self, to: MemberId, members: &Membership, out: &mut Outbox, now: Mono) {
        let Some(list) = members.revocations() else { return };
        if !out.is_connected(&to) {
            return;
        }
        let state = self.peers.get_or_insert_with(to, PeerState::default);
        let version = list.version();
        let was_sent =
            |(sent, at): (ListVersion, Mono)| sent == version && now.since(at) < members.delta();
        if out.is_quota_exhausted(&to, now) || state.sent.is_some_and(was_sent) {
            return;
        }
        state.sent = Some((version, now));
        out.upload(to, Lane::Urgent, frame(list), now);
    }

    /// Sends the list to a revoked member before its link is closed. Without the list, that member
    /// would never learn the reason and would redial forever.
    pub(crate) fn send_last(
        &self,
        to: MemberId,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        if let Some(list) = members.revocations()
            && !out.is_quota_exhausted(&to, now)
        {
            let bytes = frame(list);
            out.quota().spend(to, bytes.len(), now);
            out.push(Out::Frame { to, lane: Lane::Urgent, bytes });
        }
    }

    /// Pushes a new list in full to `targets` and advertises it to all other peers (R7).
    pub(crate) fn spread(
        &mut self,
        targets: &[MemberId],
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        for peer in out.peers().copied().collect::<Vec<_>>() {
            if targets.contains(&peer) {
                self.send(peer, members, out, now);
            } else {
                self.advertise(peer, members, out);
            }
        }
    }
}

fn frame(list: &Revocations) -> Vec<u8> {
    Frame::Revocations(list.signed().bytes()).encode()
}
