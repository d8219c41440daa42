//! State that two members exchange when a link is established, and when one of them considers the
//! other skippable (R4).

use crate::{
    MemberId, Mono, Now,
    api::input::Lane,
    codes::{FRAME_LATER, HASH_CHARGES},
    crypto::{self, ShortHash},
    dissemination::frames,
    links::{Links, Outbox},
    membership::{Ix, Membership},
    records::accusation::Accusation,
    util::id_map::IdMap,
    wire::{Frame, Hello},
};
use alloc::{sync::Arc, vec::Vec};
use core::time::Duration;

/// Minor protocol version of this build. docs/internals/wire.md describes what later versions may
/// add, which this build ignores. Peers are never rejected because of their minor version, which
/// allows rolling upgrades.
const MINOR: u16 = 1;

/// Maximum number of clock queries per gossip time that are answered for each peer (R20). Correct
/// members query once; the headroom is for queries that were delayed by the network and arrive
/// together.
const CLOCKS_PER_GOSSIP_TIME: u32 = 8;

/// Handshake state of each connected peer.
#[derive(Debug)]
pub(crate) struct Handshakes {
    peers: IdMap<Peer>,
    minor: u16,
    /// Whether the certificate was renewed since this member started, in which case older links may
    /// have presented the previous one.
    is_renewed: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Peer {
    minor: Option<u16>,
    /// Earliest time at which the peer may be sent another rate-limited message (one per gossip
    /// time).
    next_notice: Mono,
    /// Earliest time at which the peer's next clock query is answered.
    next_clock: Mono,
    /// Epoch for which the peer was last notified that it is skippable in the local view.
    notified_at: u64,
    /// Epoch at which the peer considers this member skippable, or 0 if it does not.
    skips_us_at: u64,
    /// Hash of the accusations against the peer that were last sent to it.
    sent_accusations: Option<ShortHash>,
}

impl Handshakes {
    pub(crate) fn new() -> Self {
        Self { peers: IdMap::default(), minor: MINOR, is_renewed: false }
    }

    /// Overrides the advertised minor version. Used by mixed-version tests.
    #[cfg(all(feature = "testing", debug_assertions))]
    pub(crate) fn set_minor(&mut self, minor: u16) {
        self.minor = minor;
    }

    /// Returns `true` if this member sends frames of a later version, which happens only in tests.
    pub(crate) fn speaks_later_version(&self) -> bool {
        cfg!(all(feature = "testing", debug_assertions)) && self.minor > MINOR
    }

    pub(crate) fn minor(&self, peer: &MemberId) -> Option<u16> {
        self.peers.get(peer)?.minor
    }

    pub(crate) fn on_renewed(&mut self) {
        self.is_renewed = true;
    }

    /// See [`Dissemination::assert_invariants`](super::Dissemination::assert_invariants).
    pub(super) fn assert_invariants(&self, links: &Links) {
        debug_assert!(
            self.peers.keys().eq(links.peers()),
            "the handshakes disagree with the links"
        );
    }

    pub(crate) fn on_link_up(&mut self, peer: MemberId) {
        self.peers.insert(peer, Peer::default());
    }

    pub(crate) fn on_link_down(&mut self, peer: &MemberId) {
        self.peers.remove(peer);
    }

    /// Sends the first frame on a link, which tells the peer whether it is skippable locally.
    pub(crate) fn send_hello(&self, peer: MemberId, members: &Membership, out: &mut Outbox) {
        let is_later = self.speaks_later_version();
        let skippable_at = skippable_at(&peer, members);
        let hello = Hello { minor: self.minor, features: u64::from(is_later), skippable_at };

        let mut frame = Frame::Hello(hello).encode();
        if is_later {
            frame.extend([0xff; 4]); // simulates fields appended by a later version
        }
        out.send(peer, Lane::Urgent, frame);

        if is_later {
            out.send(peer, Lane::Urgent, alloc::vec![FRAME_LATER; 16]);
        }
    }

    /// Sends the local member's records after the hello, followed by any accusations against the
    /// peer, which it could not receive while it was disconnected (R4). A peer that is already
    /// skippable needs no accusations, because it reacts to the hello.
    pub(crate) fn send_records(
        &mut self,
        peer: MemberId,
        me: Ix,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        // The TLS handshake already presented the certificate, unless it has been renewed since.
        let mine = frames::bundle(members, me, self.is_renewed, true, &[]);
        out.send(peer, Lane::Urgent, Frame::Records(alloc::vec![mine]).encode());

        let skippable_at = skippable_at(&peer, members);
        match self.peers.get_mut(&peer) {
            Some(known) if skippable_at > 0 => {
                known.next_notice = now + members.gossip_time();
                known.notified_at = skippable_at;
            }
            _ => self.send_accusations(peer, members, out, now),
        }
    }

    /// Sends a peer all accusations against it, unless the same set was already sent on this link
    /// (R4). Links are reliable and the peer stores the accusations, so once is enough. Without
    /// this check, a peer whose rebuttal is never accepted, for example because of a wrong clock,
    /// would receive them once per gossip time.
    fn send_accusations(
        &mut self,
        peer: MemberId,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        let Some(suspicion) = members.ix(&peer).and_then(|ix| members.suspicion(ix)) else {
            return;
        };
        let stored: Vec<Arc<Accusation>> =
            suspicion.slots.iter().map(|slot| Arc::clone(&slot.accusation)).collect();
        let hashes: Vec<&[u8]> = stored.iter().map(|stored| &stored.hash()[..]).collect();
        let digest: ShortHash = crypto::hash(HASH_CHARGES, &hashes).into();

        let Some(known) = self.peers.get_mut(&peer) else { return };
        if known.sent_accusations == Some(digest) {
            return;
        }

        for accusation in stored {
            // The quota keeps a skippable peer from downloading all accusations again on every new
            // link (R8).
            if out.is_quota_exhausted(&peer, now) {
                return;
            }
            let frame = frames::accusation(members, &accusation, true, now);
            out.upload(peer, Lane::Urgent, frame, now);
        }
        known.sent_accusations = Some(digest);
    }

    /// Notifies a peer that is skippable in the local view but still sends pings or pongs, at most
    /// once per gossip time (R4). This heals partitions, because the peer's next note supersedes
    /// all accusations against it. The accusations themselves, up to a page per ring, are sent only
    /// if no such note arrives. Returns `true` if the peer was notified.
    pub(crate) fn notify_skippable(
        &mut self,
        peer: MemberId,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) -> bool {
        let skippable_at = skippable_at(&peer, members);
        if skippable_at == 0 || !self.try_acquire_notice(&peer, members, now) {
            return false;
        }

        self.send_hello(peer, members, out);
        if let Some(known) = self.peers.get_mut(&peer) {
            let is_repeat = known.notified_at == skippable_at;
            known.notified_at = skippable_at;
            if is_repeat {
                self.send_accusations(peer, members, out, now);
            }
        }
        true
    }

    /// Uses up the one notice per gossip time that a peer may be sent. Returns `false` if it is too
    /// early.
    fn try_acquire_notice(&mut self, peer: &MemberId, members: &Membership, now: Mono) -> bool {
        let Some(known) = self.peers.get_mut(peer) else { return false };
        let is_allowed = known.next_notice <= now;
        if is_allowed {
            known.next_notice = now + members.gossip_time();
        }
        is_allowed
    }

    pub(crate) fn on_hello(&mut self, from: &MemberId, hello: Hello) {
        if let Some(known) = self.peers.get_mut(from) {
            known.minor = Some(hello.minor);
            known.skips_us_at = hello.skippable_at;
        }
    }

    /// Sends the local note to a peer that lacks it and therefore considers this member skippable.
    pub(crate) fn send_note(
        &self,
        peer: MemberId,
        me: Ix,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        if !out.is_quota_exhausted(&peer, now) {
            out.upload(peer, Lane::Urgent, frames::note(members, me, now), now);
        }
    }

    /// Sends the new note directly to all peers that consider this member skippable at `epoch`.
    /// Those peers may be skippable in the local view too, in which case pushes pass over them. The
    /// note counts against their quotas (R8).
    pub(crate) fn send_note_to_all(
        &self,
        epoch: u64,
        me: Ix,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        let recipients = self.peers.iter().filter(|(_, known)| known.skips_us_at == epoch);
        for (peer, _) in recipients {
            self.send_note(*peer, me, members, out, now);
        }
    }

    /// Echoes a peer's newest note back to it. The peer sent an older note, so it does not know its
    /// latest epoch (R19).
    pub(crate) fn echo_note(
        &mut self,
        peer: MemberId,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        if let Some(ix) = members.ix(&peer)
            && self.try_acquire_notice(&peer, members, now)
        {
            out.send(peer, Lane::Urgent, frames::note(members, ix, now));
        }
    }

    /// Responds to a clock query with the local wall-clock time (R20). The limit is independent of
    /// other messages to the peer, because a vote needs every response.
    pub(crate) fn reply_with_clock(
        &mut self,
        peer: MemberId,
        gossip_time: Duration,
        out: &mut Outbox,
        now: Now,
    ) {
        let Some(known) = self.peers.get_mut(&peer) else { return };
        if known.next_clock <= now.mono {
            known.next_clock = now.mono + gossip_time / CLOCKS_PER_GOSSIP_TIME;
            out.send(peer, Lane::Urgent, Frame::Clock(now.wall.0).encode());
        }
    }

    /// Sends the local wall-clock time to a peer whose clock differs (R20).
    pub(crate) fn send_clock(
        &mut self,
        peer: MemberId,
        members: &Membership,
        out: &mut Outbox,
        now: Now,
    ) {
        if self.try_acquire_notice(&peer, members, now.mono) {
            out.send(peer, Lane::Urgent, Frame::Clock(now.wall.0).encode());
        }
    }
}

/// Returns the epoch at which `peer` is skippable in the local view, or 0 if it is not skippable.
fn skippable_at(peer: &MemberId, members: &Membership) -> u64 {
    if members.is_timed_out(peer) {
        members.by_id(peer).map_or(0, |peer| peer.note.epoch())
    } else {
        0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        api::action::Action,
        membership::fixture::{RINGS, accuse, before, cluster, id, ix, now, world},
    };

    const PEER: u8 = 0;
    const ME: u8 = 6;

    /// Sets up a link to an accused member.
    fn link_to_accused() -> (Membership, Handshakes, Outbox) {
        let cluster = cluster(RINGS);
        let mut members = world(&cluster);
        let near = before(&members, PEER, 0)[0];
        members.accuse(accuse(&cluster, near, PEER, 0, 1), now(1).mono);
        let (mut handshakes, mut out) = (Handshakes::new(), Outbox::default());
        handshakes.on_link_up(id(PEER));
        out.link_up(id(PEER));
        (members, handshakes, out)
    }

    /// Drains the outbox. Returns the number of accusations sent, and the epoch at which the peer
    /// is skippable.
    fn drain_sent(out: &mut Outbox) -> (usize, Option<u64>) {
        let (mut accusations, mut skippable_at) = (0, None);
        while let Some(Action::Frame { bytes, .. }) = out.pop() {
            match Frame::decode(&bytes) {
                Ok(Frame::Records(bundles)) => {
                    accusations +=
                        bundles.iter().map(|bundle| bundle.accusations.len()).sum::<usize>();
                }
                Ok(Frame::Hello(hello)) => skippable_at = Some(hello.skippable_at),
                other => panic!("{other:?}"),
            }
        }
        (accusations, skippable_at)
    }

    #[test]
    fn r4_accused_peer_receives_accusations_on_link_up() {
        let (members, mut handshakes, mut out) = link_to_accused();
        let mut greet = |ms| {
            handshakes.send_records(id(PEER), ix(&members, ME), &members, &mut out, now(ms).mono);
            drain_sent(&mut out).0
        };

        assert_eq!((greet(2), greet(3)), (1, 0));
    }

    #[test]
    fn r4_skippable_peer_is_notified_before_accusations_are_sent() {
        let (mut members, mut handshakes, mut out) = link_to_accused();
        let gossip_time = members.gossip_time();
        let timeout = members.next_timer().expect("peer should be accused");
        members.on_timeout(ix(&members, PEER), timeout);

        let mut notify = |at| {
            handshakes.notify_skippable(id(PEER), &members, &mut out, at);
            drain_sent(&mut out)
        };

        assert_eq!(notify(timeout), (0, Some(1)));
        assert_eq!(notify(timeout + gossip_time / 2), (0, None));
        assert_eq!(notify(timeout + gossip_time), (1, Some(1)), "peer has not sent a rebuttal");
    }

    #[test]
    fn r4_new_note_is_sent_to_peers_that_skip_the_member() {
        let (members, mut handshakes, mut out) = link_to_accused();
        let me = ix(&members, ME);
        let mut notes = |skippable_at| {
            handshakes.on_hello(&id(PEER), Hello { minor: MINOR, features: 0, skippable_at });
            handshakes.send_note_to_all(7, me, &members, &mut out, now(2).mono);
            core::iter::from_fn(|| matches!(out.pop(), Some(Action::Frame { .. })).then_some(()))
                .count()
        };

        assert_eq!((notes(0), notes(6), notes(7)), (0, 0, 1));
    }
}
