//! Which rings this member switches off (R3).
//!
//! A valid accusation switches off its ring. So do two accusations within 10 min that are not valid. At most t rings
//! are off, and fewer while the cluster is small ([`Params::disabled_rings_max`](crate::params::Params::disabled_rings_max)).
//! At that limit, the new one takes the place of the one that has been off for longest without a
//! valid accusation. If all of them had a valid one, it takes the place of the one that has been off for longest, but
//! only if the new one has a valid accusation too.
//!
//! A ring comes back after 10 min, doubling to 24 h. The first time, it also comes back when its closest predecessor
//! changes. Later it does not: two liars in a row could change that at will, if one of them declares itself degraded
//! and live again.

use crate::{
    id::MemberId,
    limits::{RING_BACK_MAX, RING_BACK_MIN, RING_MEMORY},
    membership::Membership,
    records::{accusation::Accusation, mask::Mask},
    time::Mono,
};
use alloc::{collections::BTreeMap, vec::Vec};

#[derive(Debug)]
pub(super) struct RingSwitches {
    mask: Mask,
    /// The rings that are off, the longest first.
    off: Vec<Off>,
    /// How often each ring was switched off. Each time, it stays off twice as long.
    relapses: BTreeMap<u8, u32>,
    /// When each ring last had an accusation that was not valid.
    unproved: BTreeMap<u8, Mono>,
}

#[derive(Clone, Debug)]
struct Off {
    ring: u8,
    /// Whether it was switched off for a valid accusation.
    is_proved: bool,
    is_first: bool,
    /// The closest predecessor when it was switched off.
    predecessor: Option<MemberId>,
    until: Mono,
}

impl RingSwitches {
    pub(super) fn new(k: u8) -> Self {
        Self { mask: Mask::all(k), off: Vec::new(), relapses: BTreeMap::new(), unproved: BTreeMap::new() }
    }

    pub(super) fn mask(&self) -> Mask {
        self.mask
    }

    pub(super) fn is_on(&self, ring: u8) -> bool {
        self.mask.enabled(ring)
    }

    /// When the next ring comes back, if no predecessor changes before.
    pub(super) fn next(&self) -> Option<Mono> {
        self.off.iter().map(|off| off.until).min()
    }

    /// The ring that comes back now, by its place among those that are off.
    pub(super) fn due(&self, me: &MemberId, members: &Membership, now: Mono) -> Option<usize> {
        if !self.off.is_empty() && self.off.len() > limit(members) {
            return Some(0);
        }
        let has_changed = |off: &Off| off.is_first && predecessor(members, off.ring, me) != off.predecessor;
        self.off.iter().position(|off| off.until <= now || has_changed(off))
    }

    /// Enables the rings that the cluster has become too small for.
    pub(super) fn enforce_limit(&mut self, members: &Membership) {
        while !self.off.is_empty() && self.off.len() > limit(members) {
            self.switch_on(0);
        }
    }

    pub(super) fn switch_on(&mut self, at: usize) {
        let back = self.off.remove(at);
        self.mask.enable(back.ring);
    }

    /// An accusation is answered. Switches off its ring if the accusation is valid, or if it is the second one within
    /// [`RING_MEMORY`] that is not.
    pub(super) fn on_answered(
        &mut self,
        accusation: &Accusation,
        me: &MemberId,
        members: &Membership,
        now: Mono,
    ) {
        let is_proved = members.is_valid_against_me(accusation);
        if !is_proved {
            mark!(R3Wide);
            let before = self.unproved.insert(accusation.ring, now);
            if before.is_none_or(|at| now.since(at) > RING_MEMORY) {
                return;
            }
            mark!(R3DisableTwice);
        }
        self.switch_off(accusation.ring, is_proved, me, members, now);
    }

    pub(super) fn switch_off(
        &mut self,
        ring: u8,
        is_proved: bool,
        me: &MemberId,
        members: &Membership,
        now: Mono,
    ) {
        planted!(NoDisabling => return);
        if !self.make_room(is_proved, limit(members)) {
            return;
        }
        let relapses = self.relapses.entry(ring).or_insert(0);
        let wait = RING_BACK_MIN.saturating_mul(1 << (*relapses).min(16)).min(RING_BACK_MAX);
        let is_first = *relapses == 0;
        *relapses += 1;
        mark!(R3Disable);
        self.mask.disable(ring);
        let predecessor = predecessor(members, ring, me);
        self.off.push(Off { ring, is_proved, is_first, predecessor, until: now + wait });
    }

    /// Makes room for one more ring to be off. Returns whether that is possible: never if `most` is 0.
    fn make_room(&mut self, is_proved: bool, most: usize) -> bool {
        if self.off.len() < most {
            return true;
        }
        let unproved = self.off.iter().position(|off| !off.is_proved);
        let longest = (is_proved && most > 0).then_some(0);
        let Some(at) = unproved.or(longest) else { return false };
        mark!(R3Full);
        self.switch_on(at);
        true
    }
}

/// How many rings may be off.
fn limit(members: &Membership) -> usize {
    let most = usize::from(members.params().disabled_rings_max(members.live()));
    planted!(ExtraRing => return most + 1);
    most
}

fn predecessor(members: &Membership, ring: u8, me: &MemberId) -> Option<MemberId> {
    members.predecessor(ring, me).map(|ix| members.id(ix))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::fixture::{RINGS, id, network, world};

    const RING: u8 = 1;

    #[test]
    fn r3_a_ring_comes_back_after_ten_minutes_and_the_next_time_after_twenty() {
        let (me, members) = (id(0), world(&network(RINGS)));
        let (mut rings, mut now) = (RingSwitches::new(RINGS), Mono(0));
        for wait in [RING_BACK_MIN, RING_BACK_MIN * 2] {
            rings.switch_off(RING, true, &me, &members, now);
            assert!(!rings.is_on(RING) && rings.due(&me, &members, now + wait / 2).is_none());
            now = now + wait;
            let back = rings.due(&me, &members, now).expect("its time is over");
            rings.switch_on(back);
            assert!(rings.is_on(RING));
        }
    }
}
