//! Which views are right, and until when some were wrong.
//!
//! A view is right if exactly the members that should be live are live in it:
//!
//! - **Whose views count**: those of correct members that run. Not those of members that are leaving, nor of
//!   *blurred* ones: members that are paused, have loss or latency of their own, an expired certificate, or a
//!   clock that is wrong by more than the network allows, while that lasts.
//! - **Live** should be every member that runs, Byzantine ones too: nobody may hide a member that answers. A
//!   member that left or crashed should not be live any more. So views are wrong from a crash until its
//!   detection, and `converged_at` tells when that was.
//! - **Blurred** members may be in any state. Afterwards they should be live again.
//! - **In a partition** the members of one's own side should be live, and no others. If packets still pass
//!   one way, the members of other sides may be in any state: they hear, but cannot answer.
//! - **Revoked** members should not be live where the CA's list is known. On a side without the list they may
//!   be in any state.
//! - **Expired certificate**: the member is blurred from then on, and should not be live after twice the
//!   allowance.
//!
//! The figures about healthy members use [`GroundTruth::is_disturbed`], which lasts longer.

use crate::world::snapshot::{GroundTruth, Views};
use ifrit_core::time::Mono;

/// Which views are right; the first lines of `run/expected.rs` say what that means.
#[derive(Debug)]
pub struct Expected {
    /// By side of the partition.
    sides: Vec<Side>,
    /// By member: its side, if its view counts.
    observes: Vec<Option<u32>>,
    /// By member: how many members have the wrong state in its view.
    wrong: Vec<u32>,
    wrong_views: usize,
    last_wrong: Mono,
}

#[derive(Debug)]
struct Side {
    live: Vec<u64>,
    matters: Vec<u64>,
}

fn has(bits: &[u64], member: usize) -> bool {
    bits[member / 64] >> (member % 64) & 1 == 1
}

impl Side {
    fn new(side: u32, truth: &GroundTruth, blurred: &[bool]) -> Self {
        let words = truth.facts.len().div_ceil(64);
        let (mut live, mut matters) = (vec![0; words], vec![0; words]);
        let lists = truth.facts.iter().filter(|fact| fact.group == side).map(|fact| fact.list);
        let list = lists.max().unwrap_or(0);
        for (member, fact) in truth.facts.iter().enumerate() {
            let bit = 1 << (member % 64);
            let here = fact.group == side;
            if fact.runs() && fact.left.is_none() && here {
                live[member / 64] |= bit;
            }
            let unheard = here && fact.runs() && fact.revoked.is_some_and(|named| named > list);
            if !blurred[member] && !unheard && (here || !truth.oneway) {
                matters[member / 64] |= bit;
            }
        }
        Self { live, matters }
    }

    fn wrong(&self, row: &[u64]) -> u32 {
        let words = row.iter().zip(&self.live).zip(&self.matters);
        words.map(|((held, live), matters)| ((held ^ live) & matters).count_ones()).sum()
    }
}

impl Expected {
    pub(super) fn new(members: usize) -> Self {
        Self {
            sides: Vec::new(),
            observes: vec![None; members],
            wrong: vec![0; members],
            wrong_views: 0,
            last_wrong: Mono(0),
        }
    }

    /// The truth has changed: compares every view again.
    pub(super) fn renew(&mut self, truth: &GroundTruth, blurred: &[bool], views: &Views, now: Mono) {
        self.touch(now);
        let sides = truth.facts.iter().map(|fact| fact.group).max().unwrap_or(0);
        self.sides = (0..=sides).map(|side| Side::new(side, truth, blurred)).collect();
        for (member, fact) in truth.facts.iter().enumerate() {
            let observes = fact.correct && fact.runs() && fact.left.is_none() && !blurred[member];
            self.observes[member] = observes.then_some(fact.group);
            self.wrong[member] =
                if observes { self.sides[fact.group as usize].wrong(views.row(member)) } else { 0 };
        }
        self.wrong_views = self.wrong.iter().filter(|wrong| **wrong > 0).count();
    }

    /// `observer` changed the state of `subject`.
    pub(super) fn changed(&mut self, observer: usize, subject: usize, live: bool, now: Mono) {
        let Some(side) = self.observes[observer] else { return };
        let side = &self.sides[side as usize];
        if !has(&side.matters, subject) {
            return;
        }
        let right = has(&side.live, subject) == live;
        self.touch(now);
        let was_wrong = self.wrong[observer] > 0;
        self.wrong[observer] = if right { self.wrong[observer] - 1 } else { self.wrong[observer] + 1 };
        self.wrong_views = self.wrong_views + usize::from(self.wrong[observer] > 0) - usize::from(was_wrong);
    }

    /// Must be called before each change, because everything was as before until now.
    fn touch(&mut self, now: Mono) {
        if self.wrong_views > 0 {
            self.last_wrong = now;
        }
    }

    /// The last moment at which some view was wrong, `Mono(0)` if none ever was; `None` if one is now.
    pub(super) fn converged_at(&self) -> Option<Mono> {
        (self.wrong_views == 0).then_some(self.last_wrong)
    }

    /// The members that `observer` should see as live, and those whose state matters; a bit each. `None` if
    /// its view does not count.
    pub fn of(&self, observer: usize) -> Option<(&[u64], &[u64])> {
        let side = &self.sides[self.observes[observer]? as usize];
        Some((&side.live, &side.matters))
    }

    /// How many members views should have: on the largest side of a partition.
    pub(super) fn size(&self) -> u64 {
        let sizes =
            self.sides.iter().map(|side| side.live.iter().map(|word| u64::from(word.count_ones())).sum());
        sizes.max().unwrap_or(0)
    }
}
