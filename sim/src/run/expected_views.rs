//! Tracks which views are accurate, and the last time at which any view was wrong.
//!
//! A view is accurate if its live members are exactly the members that should be live:
//!
//! - **Checked views** are those of correct, running members, except members that are leaving or
//!   *exempt*. A member is exempt while it is paused, has its own packet loss or latency, has an
//!   expired certificate, or has a clock that is off by more than the maximum clock skew.
//! - **Running** members should be live, including Byzantine members: a responsive member must not
//!   be hidden. A member that has left or crashed should not be live. Views are therefore wrong
//!   from a crash until its detection, which `converged_at` reports.
//! - **Exempt** members may be in any state. Afterwards they should be live again.
//! - **Cuts and partitions** change nothing: a running member should be live, even if it is out of
//!   reach.
//! - **Revoked** members should not be live, once some member has the revocation list.
//! - A member with an **expired certificate** is exempt from then on, and should not be live after
//!   twice the maximum clock skew.
//!
//! Statistics about healthy members use [`GroundTruth::is_disturbed`], which remains `true` for
//! some time after an exemption ends.

use crate::world::snapshot::{GroundTruth, Views};
use ifrit_core::Mono;

/// Tracks which views are accurate, that is, whose live members are exactly those that should be
/// live.
#[derive(Debug)]
pub struct Expected {
    /// Bitset of the members that should be live.
    live: Vec<u64>,
    /// Bitset of the members whose state is checked.
    matters: Vec<u64>,
    /// Per member, whether its view is checked.
    observes: Vec<bool>,
    /// Per member, the number of members that have the wrong state in its view.
    wrong: Vec<u32>,
    wrong_views: usize,
    last_wrong: Mono,
}

fn has(bits: &[u64], member: usize) -> bool {
    (bits[member / 64] >> (member % 64)) & 1 == 1
}

impl Expected {
    pub(super) fn new(members: usize) -> Self {
        Self {
            live: vec![0; members.div_ceil(64)],
            matters: vec![0; members.div_ceil(64)],
            observes: vec![false; members],
            wrong: vec![0; members],
            wrong_views: 0,
            last_wrong: Mono::ORIGIN,
        }
    }

    /// Rechecks every view after the ground truth has changed.
    pub(super) fn recompute(
        &mut self,
        truth: &GroundTruth,
        exempt: &[bool],
        views: &Views,
        now: Mono,
    ) {
        self.touch(now);

        self.live.fill(0);
        self.matters.fill(0);
        let newest_list = truth.facts.iter().map(|fact| fact.list).max().unwrap_or(0);
        for (member, fact) in truth.facts.iter().enumerate() {
            let bit = 1 << (member % 64);
            if fact.is_running() && fact.left.is_none() {
                self.live[member / 64] |= bit;
            }

            let is_revocation_unknown = fact.is_running() && fact.revoked > Some(newest_list);
            if !exempt[member] && !is_revocation_unknown {
                self.matters[member / 64] |= bit;
            }
        }

        for (member, fact) in truth.facts.iter().enumerate() {
            let observes = fact.is_present() && !exempt[member];
            self.observes[member] = observes;
            self.wrong[member] = if observes { self.count_wrong(views.row(member)) } else { 0 };
        }
        self.wrong_views = self.wrong.iter().filter(|wrong| **wrong > 0).count();
    }

    fn count_wrong(&self, row: &[u64]) -> u32 {
        let words = row.iter().zip(&self.live).zip(&self.matters);
        words.map(|((actual, live), matters)| ((actual ^ live) & matters).count_ones()).sum()
    }

    /// Records that `observer` changed the state of `subject`.
    pub(super) fn changed(&mut self, observer: usize, subject: usize, live: bool, now: Mono) {
        if !self.observes[observer] || !has(&self.matters, subject) {
            return;
        }

        let is_right = has(&self.live, subject) == live;
        self.touch(now);

        let was_wrong = self.wrong[observer] > 0;
        if is_right {
            self.wrong[observer] -= 1;
        } else {
            self.wrong[observer] += 1;
        }
        let is_wrong = self.wrong[observer] > 0;
        self.wrong_views = self.wrong_views + usize::from(is_wrong) - usize::from(was_wrong);
    }

    /// Advances `last_wrong` to `now` if any view is wrong. Must be called before every change.
    fn touch(&mut self, now: Mono) {
        if self.wrong_views > 0 {
            self.last_wrong = now;
        }
    }

    /// Returns the last time at which any view was wrong: `Mono::ORIGIN` if none ever was, or
    /// `None` if a view is still wrong.
    pub(super) fn converged_at(&self) -> Option<Mono> {
        (self.wrong_views == 0).then_some(self.last_wrong)
    }

    /// Returns an observer that is still present, and a member in the wrong state in its view.
    pub(super) fn wrong_pair(&self, truth: &GroundTruth, views: &Views) -> Option<(usize, usize)> {
        let is_wrong =
            |observer: &usize| self.wrong[*observer] > 0 && truth.facts[*observer].is_present();
        (0..self.wrong.len()).filter(is_wrong).find_map(|observer| {
            let (live, matters) = self.of(observer)?;
            let differs = |member: &usize| {
                has(matters, *member) && has(live, *member) != views.live(observer, *member)
            };
            Some((observer, (0..self.wrong.len()).find(differs)?))
        })
    }

    /// Returns two bitsets: the members that `observer` should see as live, and the members whose
    /// state is checked. Returns `None` if the observer's view is not checked.
    pub fn of(&self, observer: usize) -> Option<(&[u64], &[u64])> {
        self.observes[observer].then_some((&self.live, &self.matters))
    }

    /// Returns the expected view size.
    pub(super) fn size(&self) -> u64 {
        self.live.iter().map(|word| u64::from(word.count_ones())).sum()
    }
}
