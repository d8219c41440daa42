//! What two members tell each other about themselves: when a link is new, and when one sees the other as down (R3).

use crate::{
    api::event::Lane,
    crypto::{self, ShortHash},
    dissemination::frames,
    id::MemberId,
    id_map::IdMap,
    links::Outbox,
    membership::{Ix, Membership},
    records::accusation::Accusation,
    tags::{FRAME_LATER, HASH_CHARGES},
    time::{Mono, Now},
    wire::{Frame, Hello},
};
use alloc::{sync::Arc, vec::Vec};
use core::time::Duration;

/// This build's minor version of the protocol. WIRE.md says what a later one may add, and that this build ignores it. No
/// peer is refused because of its minor version, so a network can be upgraded one member at a time.
const MINOR: u16 = 0;

/// How often per Δ a peer gets the time if it asks (R9). Correct members ask once. The rest is for questions that the
/// network has delayed, and that arrive together.
const CLOCKS_PER_DELTA: u32 = 8;

/// The state of the handshake with each linked peer.
#[derive(Debug)]
pub(crate) struct Handshakes {
    peers: IdMap<Peer>,
    minor: u16,
    /// The certificate was renewed during this run, so older links may have shown the previous one.
    is_renewed: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Peer {
    minor: Option<u16>,
    /// When this member may next send it something that is limited to once per Δ.
    next_told: Mono,
    /// When it may next get the time because it asks.
    next_clock: Mono,
    /// The epoch for which it was last notified that it is down here.
    told_down: u64,
    /// The epoch at which it sees this member as down; 0 if it does not.
    sees_down: u64,
    /// The hash of the accusations against it that were sent last.
    shown: Option<ShortHash>,
}

impl Handshakes {
    pub(crate) fn new() -> Self {
        Self { peers: IdMap::default(), minor: MINOR, is_renewed: false }
    }

    /// For tests of mixed versions: announces another minor version from now on.
    pub(crate) fn speak(&mut self, minor: u16) {
        self.minor = minor;
    }

    /// Whether this member sends frames of a later version, which only tests do.
    pub(crate) fn speaks_later_version(&self) -> bool {
        self.minor > MINOR
    }

    pub(crate) fn minor(&self, peer: &MemberId) -> Option<u16> {
        self.peers.get(peer)?.minor
    }

    pub(crate) fn on_renewed(&mut self) {
        self.is_renewed = true;
    }

    pub(crate) fn on_link_up(&mut self, peer: MemberId) {
        self.peers.insert(peer, Peer::default());
    }

    pub(crate) fn on_link_down(&mut self, peer: &MemberId) {
        self.peers.remove(peer);
    }

    /// Sends the first frame on a link. It says whether the peer is down here.
    pub(crate) fn say_hello(&self, peer: MemberId, members: &Membership, out: &mut Outbox) {
        let is_later = self.speaks_later_version();
        let down_at = down_at(&peer, members);
        let hello = Hello { minor: self.minor, features: u64::from(is_later), down_at };
        let mut hello = Frame::Hello(hello).encode();
        if is_later {
            hello.extend([0xff; 4]); // what a later version may append
        }
        out.send(peer, Lane::Urgent, hello);
        if is_later {
            out.send(peer, Lane::Urgent, alloc::vec![FRAME_LATER; 16]);
        }
    }

    /// Sends this member's own records after the hello, and the accusations against the peer. A member that was accused
    /// because it had no link could not receive them before (R3). A peer that is down here needs no accusations: it
    /// answers the hello.
    pub(crate) fn show_records(
        &mut self,
        peer: MemberId,
        me: Ix,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        // The TLS handshake has shown the certificate, unless it was renewed since.
        let mine = frames::bundle(members, me, self.is_renewed, true, &[]);
        out.send(peer, Lane::Urgent, Frame::Records(alloc::vec![mine]).encode());
        let down_at = down_at(&peer, members);
        match self.peers.get_mut(&peer) {
            Some(known) if down_at > 0 => {
                (known.next_told, known.told_down) = (now + members.delta(), down_at)
            }
            _ => self.show_accusations(peer, members, out, now),
        }
    }

    /// R3: sends all accusations against a peer, unless it got the same ones on this link before. Links are reliable
    /// and the peer keeps them, so once is enough. Otherwise a peer that never accepts the rebuttal, for example
    /// because of a wrong clock, would get them every Δ.
    fn show_accusations(&mut self, peer: MemberId, members: &Membership, out: &mut Outbox, now: Mono) {
        let Some(suspicion) = members.ix(&peer).and_then(|ix| members.suspicion(ix)) else { return };
        let held: Vec<Arc<Accusation>> =
            suspicion.slots.iter().map(|slot| Arc::clone(&slot.accusation)).collect();
        let hashes: Vec<&[u8]> = held.iter().map(|held| &held.hash()[..]).collect();
        let all = crypto::hash(HASH_CHARGES, &hashes).into();
        let Some(known) = self.peers.get_mut(&peer).filter(|known| known.shown != Some(all)) else { return };
        for accusation in held {
            // R13: otherwise a peer that is down could get them all again with each new link.
            if out.is_spent(&peer, now) {
                return;
            }
            out.upload(peer, Lane::Urgent, frames::accusation(members, &accusation, true, now), now);
        }
        known.shown = Some(all);
    }

    /// R3: notifies a peer that is down here but pings or answers, once per Δ. That heals partitions: the peer's next
    /// note ends all accusations against it. Only if it does not send one, it gets the accusations too, up to a page
    /// for each ring. Returns whether it was notified.
    pub(crate) fn show_down(
        &mut self,
        peer: MemberId,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) -> bool {
        planted!(DownUntold => return false);
        let down_at = down_at(&peer, members);
        if down_at == 0 || !self.may_tell(&peer, members, now) {
            return false;
        }
        self.say_hello(peer, members, out);
        let known = self.peers.get_mut(&peer);
        let told = known.map(|known| core::mem::replace(&mut known.told_down, down_at));
        if told == Some(down_at) {
            self.show_accusations(peer, members, out, now);
        }
        true
    }

    fn may_tell(&mut self, peer: &MemberId, members: &Membership, now: Mono) -> bool {
        let Some(known) = self.peers.get_mut(peer) else { return false };
        let may = known.next_told <= now;
        if may {
            known.next_told = now + members.delta();
        }
        may
    }

    pub(crate) fn on_hello(&mut self, from: &MemberId, hello: Hello) {
        if let Some(known) = self.peers.get_mut(from) {
            (known.minor, known.sees_down) = (Some(hello.minor), hello.down_at);
        }
    }

    /// Sends this member's note to a peer that lacks it, and therefore sees this member as down.
    pub(crate) fn show_note(
        &self,
        peer: MemberId,
        me: Ix,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        if !out.is_spent(&peer, now) {
            out.upload(peer, Lane::Urgent, frames::note(members, me, now), now);
        }
    }

    /// Sends the new note directly to all peers that see this member as down at `epoch`. They may be down here too, and
    /// pushes skip members that are down. It counts against their quotas (R13).
    pub(crate) fn show_note_to_all(
        &self,
        epoch: u64,
        me: Ix,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        let see_down = self.peers.iter().filter(|(_, known)| known.sees_down == epoch);
        see_down.for_each(|(peer, _)| self.show_note(*peer, me, members, out, now));
    }

    /// R15: sends a peer its own newest note, because it has sent an old one and so does not know its last epoch.
    pub(crate) fn show_own_note(
        &mut self,
        peer: MemberId,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        if let Some(ix) = members.ix(&peer)
            && self.may_tell(&peer, members, now)
        {
            out.send(peer, Lane::Urgent, frames::note(members, ix, now));
        }
    }

    /// R9: sends the time of this member's clock, because the peer asked for it. What else the peer was told does not matter: a
    /// vote needs all answers.
    pub(crate) fn answer_clock(&mut self, peer: MemberId, delta: Duration, out: &mut Outbox, now: Now) {
        let Some(known) = self.peers.get_mut(&peer) else { return };
        if known.next_clock <= now.mono {
            known.next_clock = now.mono + delta / CLOCKS_PER_DELTA;
            out.send(peer, Lane::Urgent, Frame::Clock(now.wall.0).encode());
        }
    }

    /// R9: sends the time of this member's clock, because the peer's differs.
    pub(crate) fn show_clock(&mut self, peer: MemberId, members: &Membership, out: &mut Outbox, now: Now) {
        if self.may_tell(&peer, members, now.mono) {
            out.send(peer, Lane::Urgent, Frame::Clock(now.wall.0).encode());
        }
    }
}

/// The epoch at which `peer` is down here; 0 if it is not.
fn down_at(peer: &MemberId, members: &Membership) -> u64 {
    if members.is_down(peer) { members.by_id(peer).map_or(0, |peer| peer.note.epoch()) } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        api::action::{Action, WaitReason},
        membership::fixture::{RINGS, accuse, before, id, ix, network, now, world},
    };

    const PEER: u8 = 0;
    const ME: u8 = 6;

    /// A link to an accused member.
    fn link_to_accused() -> (Membership, Handshakes, Outbox) {
        let network = network(RINGS);
        let mut members = world(&network);
        let near = before(&members, PEER, 0)[0];
        members.accuse(accuse(&network, near, PEER, 0, 1), now(1).mono);
        let (mut handshakes, mut out) = (Handshakes::new(), Outbox::default());
        handshakes.on_link_up(id(PEER));
        out.link_up(id(PEER));
        (members, handshakes, out)
    }

    /// How many accusations were sent since the last call, and at which epoch the peer was reported as down.
    fn told(out: &mut Outbox) -> (usize, Option<u64>) {
        let (mut accusations, mut down_at) = (0, None);
        while let Action::Frame { bytes, .. } = out.poll(None, WaitReason::Idle) {
            match Frame::decode(bytes) {
                Ok(Frame::Records(bundles)) => {
                    accusations += bundles.iter().map(|bundle| bundle.accusations.len()).sum::<usize>();
                }
                Ok(Frame::Hello(hello)) => down_at = Some(hello.down_at),
                other => panic!("{other:?}"),
            }
        }
        (accusations, down_at)
    }

    #[test]
    fn r3_whoever_was_accused_without_a_link_is_told_once_it_has_one() {
        let (members, mut handshakes, mut out) = link_to_accused();
        let mut greet = |ms| {
            handshakes.show_records(id(PEER), ix(&members, ME), &members, &mut out, now(ms).mono);
            told(&mut out).0
        };
        assert_eq!((greet(2), greet(3)), (1, 0));
    }

    #[test]
    fn r3_a_peer_that_is_down_is_told_so_once_per_delta_and_then_why() {
        let (mut members, mut handshakes, mut out) = link_to_accused();
        let delta = members.delta();
        let down = members.next_timer().expect("it is accused");
        members.on_timeout(ix(&members, PEER), down);
        let mut answer = |at| {
            handshakes.show_down(id(PEER), &members, &mut out, at);
            told(&mut out)
        };
        assert_eq!(answer(down), (0, Some(1)));
        assert_eq!(answer(down + delta / 2), (0, None));
        assert_eq!(answer(down + delta), (1, Some(1)), "it has not answered");
    }

    #[test]
    fn r3_a_new_note_goes_to_those_that_see_its_owner_as_down() {
        let (members, mut handshakes, mut out) = link_to_accused();
        let me = ix(&members, ME);
        let mut notes = |down_at| {
            handshakes.on_hello(&id(PEER), Hello { minor: MINOR, features: 0, down_at });
            handshakes.show_note_to_all(7, me, &members, &mut out, now(2).mono);
            core::iter::from_fn(|| {
                matches!(out.poll(None, WaitReason::Idle), Action::Frame { .. }).then_some(())
            })
            .count()
        };
        assert_eq!((notes(0), notes(6), notes(7)), (0, 0, 1));
    }
}
