//! How the CA's revocation list travels (R14).
//!
//! A member that gets a newer list pushes it whole to as many peers as a note. It tells all other peers which list it
//! has, in 26 bytes. A peer with an older one says so, and gets the newer one. Members also tell each other this on
//! each new link, and with every comparison of views, whose digest covers the list. So a member that was away or cut
//! off gets the list from the first peer that has it. A member without a list says nothing. A list proves itself, so it
//! is accepted from anybody. Its signature is checked last, only once, and only if the list is newer.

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

/// Which lists this member and its peers have shown each other.
#[derive(Debug, Default)]
pub(crate) struct ListExchange {
    /// Empty while nobody has a list.
    peers: IdMap<Shown>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Shown {
    /// The newest list that the peer is known to have.
    theirs: ListVersion,
    /// The last list that was sent to it, and when.
    sent: Option<(ListVersion, Mono)>,
}

impl ListExchange {
    pub(crate) fn on_link_down(&mut self, peer: &MemberId) {
        self.peers.remove(peer);
    }

    /// Tells a peer which list this member has, if the peer may have an older one.
    pub(crate) fn show(&self, peer: MemberId, members: &Membership, out: &mut Outbox) {
        let mine = members.list_version();
        if self.peers.get(&peer).copied().unwrap_or_default().theirs < mine {
            out.send(peer, Lane::Urgent, Frame::Holds(mine).encode());
        }
    }

    /// A peer says which list it has. The one with the older list gets the other one's.
    pub(crate) fn on_shown(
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

    /// A peer with a link is known to have this list.
    pub(crate) fn on_known(&mut self, peer: &MemberId, theirs: ListVersion) {
        let shown = self.peers.get_or_insert_with(*peer, Shown::default);
        shown.theirs = shown.theirs.max(theirs);
    }

    /// Sends the list, the same one at most once per Δ.
    pub(crate) fn send(&mut self, to: MemberId, members: &Membership, out: &mut Outbox, now: Mono) {
        let Some(list) = members.revocations().filter(|_| out.is_connected(&to)) else { return };
        let shown = self.peers.get_or_insert_with(to, Shown::default);
        let version = list.version();
        let was_sent = |(sent, at): (ListVersion, Mono)| sent == version && now.since(at) < members.delta();
        if out.is_spent(&to, now) || shown.sent.is_some_and(was_sent) {
            return;
        }
        shown.sent = Some((version, now));
        out.upload(to, Lane::Urgent, frame(list), now);
    }

    /// Sends the list to a revoked member before its link ends. Otherwise it would never learn the reason, and dial
    /// forever.
    pub(crate) fn send_last(&self, to: MemberId, members: &Membership, out: &mut Outbox, now: Mono) {
        if let Some(list) = members.revocations()
            && !out.is_spent(&to, now)
        {
            let bytes = frame(list);
            out.quota().spend(to, bytes.len(), now);
            out.push(Out::Frame { to, lane: Lane::Urgent, bytes });
        }
    }

    /// R7: pushes a new list whole to `targets`, and tells all other peers that there is one.
    pub(crate) fn spread(&mut self, targets: &[MemberId], members: &Membership, out: &mut Outbox, now: Mono) {
        for peer in out.peers().copied().collect::<Vec<_>>() {
            if targets.contains(&peer) {
                self.send(peer, members, out, now);
            } else {
                self.show(peer, members, out);
            }
        }
    }
}

fn frame(list: &Revocations) -> Vec<u8> {
    Frame::Revocations(list.signed().bytes()).encode()
}
