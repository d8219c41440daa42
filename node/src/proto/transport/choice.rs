//! Decides which one to keep of several links to a member.

use super::{
    CloseReason, LinkEvent, Links,
    link::{Direction, Stage},
};
use crate::limits::{HANDSHAKE_TIMEOUT, SPARE_WAIT};
use ifrit_core::id::MemberId;
use quinn_proto::Connection;
use rustls_pki_types::CertificateDer;
use std::time::Instant;

/// The links to one member, as slots.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct PeerLinks {
    /// The link that the core uses.
    pub(super) active: Option<usize>,
    /// Further links, opened by the peer and held back, the newest last. There can be two: a restarted peer
    /// dials this member by its id and as a seed, and gives up one of them.
    pub(super) spares: [Option<usize>; 2],
    /// This member's dial in progress.
    pub(super) dial: Option<usize>,
}

impl PeerLinks {
    /// Removes `slot` from its place.
    fn forget(&mut self, slot: usize) {
        let Self { active, spares: [older, newer], dial } = self;
        for place in [active, older, newer, dial] {
            if *place == Some(slot) {
                *place = None;
            }
        }
    }

    /// Keeps `slot` as the newest spare. Returns the oldest if there is no room for it.
    fn hold(&mut self, slot: usize) -> Option<usize> {
        let [older, newer] = self.spares;
        let (kept, gives_way) = if newer.is_some() { (newer, older) } else { (older, None) };
        self.spares = [kept, Some(slot)];
        gives_way
    }

    /// Removes and returns the newest spare.
    fn take_spare(&mut self) -> Option<usize> {
        let [older, newer] = &mut self.spares;
        newer.take().or_else(|| older.take())
    }
}

impl Links {
    /// This end has completed the TLS handshake.
    pub(super) fn connected(&mut self, slot: usize, at: Instant) {
        if self.connections.get(slot).is_none_or(|link| link.stage != Stage::Handshake) {
            // This member closed the link before quinn reported this.
            return;
        }
        let certificate = self.with(slot, |link| certificate_of(&link.conn)).flatten().unwrap_or_default();
        let id = self.setup.tls.id_of(&certificate);
        let Some(link) = self.connections.get_mut(slot) else { return };
        let expected = match link.direction {
            Direction::Dialed(Some(member)) => id == Some(member),
            Direction::Dialed(None) | Direction::Accepted => true,
        };
        // The certificate verifier has checked both already.
        let Some(id) = id.filter(|&id| expected && id != self.me) else {
            return self.lose(slot, at, CloseReason::Misbehaviour);
        };
        link.member = Some(id);
        link.certificate = certificate;
        if link.accepted() {
            link.half_open = false;
            self.handshakes.end();
            self.counters.accepts += 1;
            self.arrived(slot, id, at);
        } else {
            link.stage = Stage::Unconfirmed;
            self.answered(slot, id, at);
        }
    }

    /// A peer has dialed this member.
    fn arrived(&mut self, slot: usize, id: MemberId, at: Instant) {
        let peer = *self.peers.entry(id).or_default();
        if peer.active.is_some() || (peer.dial.is_some() && self.me < id) {
            return self.hold(slot, id, at);
        }
        self.dials.forget(&id);
        if let Some(loser) = peer.dial {
            self.move_seeds(loser, slot);
            self.shut(loser, at, CloseReason::Duplicate);
        }
        self.activate(slot, id);
    }

    /// A peer has answered this member's dial. It may still refuse the link.
    fn answered(&mut self, slot: usize, id: MemberId, at: Instant) {
        let peer = *self.peers.entry(id).or_default();
        let other = peer.dial.filter(|&other| other != slot);
        let replaces = self.connections.get(slot).is_some_and(|link| link.replaces);
        if let Some(old) = self.up(&id).filter(|_| replaces) {
            // The peer accepts the new link once it knows that the old one has ended.
            self.shut(old, at, CloseReason::Duplicate);
            self.events.push_back(LinkEvent::Down { member: id });
        } else if self.up(&id).is_some() {
            // This was the dial of a seed, or the peer's own dial was faster. Keep the existing link.
            self.tell_seeds(slot, id);
            self.set_dial(id, other);
            return self.shut(slot, at, CloseReason::Duplicate);
        }
        match other {
            Some(other) if self.connections.get(other).is_some_and(|link| link.member.is_some()) => {
                self.move_seeds(slot, other);
                self.shut(slot, at, CloseReason::Duplicate);
            }
            // The other dial may wait at an outdated address; this one got an answer.
            Some(other) => {
                self.move_seeds(other, slot);
                self.shut(other, at, CloseReason::Duplicate);
                self.adopt(slot, id);
            }
            None => self.set_dial(id, Some(slot)),
        }
    }

    /// Makes `slot` the dial that counts for `id`.
    fn adopt(&mut self, slot: usize, id: MemberId) {
        self.set_dial(id, Some(slot));
        if let Some(link) = self.connections.get_mut(slot) {
            link.direction = Direction::Dialed(Some(id));
        }
    }

    fn set_dial(&mut self, id: MemberId, slot: Option<usize>) {
        self.peers.entry(id).or_default().dial = slot;
    }

    /// The first byte of a lane has arrived. So the peer accepts this link, and has no other working one to
    /// this member.
    pub(super) fn confirmed(&mut self, slot: usize, at: Instant) {
        let Some(id) = self.connections.get(slot).and_then(|link| link.member) else { return };
        self.dial_over(slot);
        let peer = self.peers.entry(id).or_default();
        if let Some(old) = peer.active.take() {
            self.shut(old, at, CloseReason::Duplicate);
            self.events.push_back(LinkEvent::Down { member: id });
        }
        self.activate(slot, id);
    }

    /// Makes a link the active one of its member.
    fn activate(&mut self, slot: usize, member: MemberId) {
        let peer = self.peers.entry(member).or_default();
        peer.forget(slot);
        peer.active = Some(slot);
        let Some(link) = self.connections.get_mut(slot) else { return };
        link.stage = Stage::Up;
        self.dials.knocks.on_link(member, &link.conn.remote_address());
        let certificate = std::mem::take(&mut link.certificate);
        let accepted = link.accepted();
        self.counters.links += 1;
        self.events.push_back(LinkEvent::Up { member, certificate });
        self.tell_seeds(slot, member);
        if accepted {
            self.with(slot, |link| link.confirm());
        }
        self.connections.mark_busy(slot);
    }

    /// Holds back a second link, and checks with a ping whether the first one still works.
    fn hold(&mut self, slot: usize, id: MemberId, at: Instant) {
        let peer = self.peers.entry(id).or_default();
        let (active, gives_way) = (peer.active, peer.hold(slot));
        if let Some(older) = gives_way {
            self.shut(older, at, CloseReason::Duplicate);
        }
        if let Some(link) = self.connections.get_mut(slot) {
            link.stage = Stage::Spare { until: at + SPARE_WAIT };
        }
        if let Some(active) = active {
            self.with(active, |link| {
                link.probed = at;
                link.conn.ping();
            });
            self.connections.mark_busy(active);
        }
    }

    /// The spare has waited long enough. It replaces the first link if that has shown no sign of life.
    fn decide(&mut self, slot: usize, at: Instant) {
        let Some(id) = self.connections.get(slot).and_then(|link| link.member) else { return };
        match self.peers.get(&id).and_then(|peer| peer.active) {
            Some(active) if self.with(active, |link| link.is_acked_since(link.probed)) == Some(true) => {
                self.peers.entry(id).or_default().forget(slot);
                self.shut(slot, at, CloseReason::Duplicate);
            }
            // When this link has ended, the spare takes its place.
            Some(active) => self.lose(active, at, CloseReason::Duplicate),
            None => self.activate(slot, id),
        }
    }

    /// The active link to `member` is gone. A spare takes its place.
    pub(super) fn down(&mut self, member: MemberId) {
        self.events.push_back(LinkEvent::Down { member });
        self.promote(member);
    }

    fn promote(&mut self, member: MemberId) -> bool {
        let Some(spare) = self.peers.get_mut(&member).and_then(PeerLinks::take_spare) else {
            return false;
        };
        self.activate(spare, member);
        true
    }

    /// A dial has failed.
    pub(super) fn dial_ended(&mut self, target: Option<MemberId>, known: Option<MemberId>) {
        let Some(member) = target.or(known) else { return };
        let linked = self.peers.get(&member).is_some_and(|peer| peer.active.is_some());
        if !linked && !self.promote(member) && target.is_some() {
            self.events.push_back(LinkEvent::Down { member });
        }
    }

    /// Removes `slot` from the links of `member`.
    pub(super) fn forget(&mut self, slot: usize, member: MemberId) {
        let Some(peer) = self.peers.get_mut(&member) else { return };
        peer.forget(slot);
        if *peer == PeerLinks::default() {
            self.peers.remove(&member);
        }
    }

    /// Ends a stage that has timed out.
    pub(super) fn overdue(&mut self, slot: usize, at: Instant) {
        let Some(link) = self.connections.get_mut(slot) else { return };
        match link.stage {
            Stage::Handshake | Stage::Unconfirmed if at >= link.started + HANDSHAKE_TIMEOUT => {
                self.lose(slot, at, CloseReason::Timeout);
            }
            Stage::Handshake | Stage::Unconfirmed if at >= link.in_flight_until() => self.release(slot),
            Stage::Spare { until } if until <= at => self.decide(slot, at),
            _ => {}
        }
    }

    fn move_seeds(&mut self, from: usize, to: usize) {
        let seeds = self.connections.get_mut(from).map(|link| std::mem::take(&mut link.seeds));
        if let (Some(seeds), Some(link)) = (seeds, self.connections.get_mut(to)) {
            link.seeds.extend(seeds);
        }
    }

    fn tell_seeds(&mut self, slot: usize, member: MemberId) {
        let Some(link) = self.connections.get_mut(slot) else { return };
        let seeds = std::mem::take(&mut link.seeds);
        self.events.extend(seeds.into_iter().map(|seed| LinkEvent::SeedUp { seed, member }));
    }
}

/// The peer's own certificate.
fn certificate_of(conn: &Connection) -> Option<Vec<u8>> {
    let chain = conn.crypto_session().peer_identity()?.downcast::<Vec<CertificateDer<'static>>>().ok()?;
    Some(chain.first()?.to_vec())
}
