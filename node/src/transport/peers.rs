//! Tracks the links to each member, as slots in [`Connections`](super::Connections).

use ifrit_core::MemberId;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct Peers(BTreeMap<MemberId, PeerLinks>);

#[derive(Debug, Default, PartialEq, Eq)]
struct PeerLinks {
    /// The link that the core uses.
    active: Option<usize>,
    /// Incoming links on standby, oldest first. There can be two: a restarted peer dials this
    /// member both by id and as a seed, and then abandons one of the dials.
    spares: [Option<usize>; 2],
    /// The outgoing handshakes in progress, at most one per address.
    dials: Vec<usize>,
    /// The previous active link, while its streams finish.
    retired: Option<usize>,
}

impl Peers {
    pub(super) fn active(&self, member: &MemberId) -> Option<usize> {
        self.0.get(member)?.active
    }

    pub(super) fn dials(&self, member: &MemberId) -> Vec<usize> {
        self.0.get(member).map(|peer| peer.dials.clone()).unwrap_or_default()
    }

    pub(super) fn retired(&self, member: &MemberId) -> Option<usize> {
        self.0.get(member)?.retired
    }

    /// Returns the slots of a member's active link, spares and dials.
    pub(super) fn unretired(&self, member: &MemberId) -> Vec<usize> {
        let Some(peer) = self.0.get(member) else { return Vec::new() };
        let links = [peer.active].into_iter().chain(peer.spares).flatten();
        links.chain(peer.dials.iter().copied()).collect()
    }

    /// Retires the active link. Evicts and returns the link that was retired before.
    pub(super) fn retire(&mut self, member: MemberId) -> Option<usize> {
        let peer = self.0.entry(member).or_default();
        let active = peer.active.take();
        std::mem::replace(&mut peer.retired, active)
    }

    /// Returns `true` if the member has an active or a spare link.
    pub(super) fn is_connected(&self, member: &MemberId) -> bool {
        self.0.get(member).is_some_and(|peer| peer.active.is_some() || peer.spares != [None; 2])
    }

    pub(super) fn add_dial(&mut self, member: MemberId, slot: usize) {
        let dials = &mut self.0.entry(member).or_default().dials;
        if !dials.contains(&slot) {
            dials.push(slot);
        }
    }

    pub(super) fn set_active(&mut self, member: MemberId, slot: usize) {
        self.remove_link(&member, slot);
        self.0.entry(member).or_default().active = Some(slot);
    }

    /// Adds a spare link. If there are already two, evicts and returns the older one.
    pub(super) fn push_spare(&mut self, member: MemberId, slot: usize) -> Option<usize> {
        let spares = &mut self.0.entry(member).or_default().spares;
        let [older, newer] = *spares;
        let (retained, evicted) = if newer.is_some() { (newer, older) } else { (older, None) };
        *spares = [retained, Some(slot)];
        evicted
    }

    /// Removes and returns the newest spare.
    pub(super) fn pop_spare(&mut self, member: &MemberId) -> Option<usize> {
        let [older, newer] = &mut self.0.get_mut(member)?.spares;
        newer.take().or_else(|| older.take())
    }

    pub(super) fn remove_link(&mut self, member: &MemberId, slot: usize) {
        let Some(peer) = self.0.get_mut(member) else { return };
        let PeerLinks { active, spares: [older, newer], dials, retired } = peer;
        dials.retain(|other| *other != slot);
        for role in [active, older, newer, retired] {
            role.take_if(|other| *other == slot);
        }

        if *peer == PeerLinks::default() {
            self.0.remove(member);
        }
    }

    /// Removes a member, and returns the slots of all its links.
    pub(super) fn remove(&mut self, member: &MemberId) -> impl Iterator<Item = usize> + use<> {
        let peer = self.0.remove(member).unwrap_or_default();
        [peer.active, peer.retired].into_iter().chain(peer.spares).flatten().chain(peer.dials)
    }

    /// Returns the number of active links, and the number of spares and dials.
    #[cfg(test)]
    pub(super) fn count(&self) -> (usize, usize) {
        let active = self.0.values().filter_map(|peer| peer.active);
        let spares = self.0.values().flat_map(|peer| peer.spares).flatten();
        let dials = self.0.values().flat_map(|peer| &peer.dials);
        (active.count(), spares.count() + dials.count())
    }
}
