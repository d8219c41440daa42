//! The latest transitions that this member has seen, with their evidence, for `explain`.

use crate::limits::HISTORY_MAX;
use ifrit_core::{MemberId, Mono, Notification, Now, Wall};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// One transition, with its time. The notice contains the evidence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transition {
    /// Counts up from 0 at the start.
    pub seq: u64,
    /// The time on this member's monotonic clock.
    pub at: Mono,
    /// The time on its wall clock.
    pub wall: Wall,
    /// The transition.
    pub notice: Notification,
    /// The epoch of its member at that time, if it was known.
    pub epoch: Option<u64>,
}

/// The last [`HISTORY_MAX`] transitions, or as many as [`Limits`](crate::limits::Limits) allow. Above that,
/// the member with the most entries loses its oldest. So a member that keeps leaving and returning, or
/// equivocates, removes only its own past.
#[derive(Clone, Debug)]
pub struct History {
    most: usize,
    entries: VecDeque<Transition>,
    next: u64,
    /// The number of entries about each member, and the members by that number.
    counts: BTreeMap<Option<MemberId>, usize>,
    order: BTreeSet<(usize, Option<MemberId>)>,
}

impl Default for History {
    fn default() -> Self {
        Self::new(HISTORY_MAX)
    }
}

impl History {
    /// Keeps up to `most` transitions.
    pub(crate) fn new(most: usize) -> Self {
        let (entries, counts, order) = (VecDeque::new(), BTreeMap::new(), BTreeSet::new());
        Self { most, entries, next: 0, counts, order }
    }

    /// All transitions kept, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Transition> + ExactSizeIterator {
        self.entries.iter()
    }

    /// The transitions of `member`, oldest first. O(kept).
    pub fn of(&self, member: MemberId) -> impl DoubleEndedIterator<Item = &Transition> {
        self.iter().filter(move |transition| transition.notice.subject() == Some(member))
    }

    /// How many transitions were dropped.
    pub fn forgotten(&self) -> u64 {
        self.next - self.entries.len() as u64
    }

    /// Records `notice` if it is a transition. Events that any peer can cause at will (misbehaviour, delays)
    /// are not recorded, because a liar could push out the evidence with them.
    /// `epoch` is that of its member.
    pub(crate) fn record(&mut self, now: Now, notice: &Notification, epoch: Option<u64>) {
        if self.most == 0 || !is_transition(notice) {
            return;
        }
        if self.entries.len() == self.most {
            self.forget_one();
        }
        let notice = notice.clone();
        self.count(notice.subject(), 1);
        self.entries.push_back(Transition { seq: self.next, at: now.mono, wall: now.wall, notice, epoch });
        self.next += 1;
    }

    /// Drops the oldest entry of the member with the most, or the oldest of all if each member has one.
    fn forget_one(&mut self) {
        let Some(&(most, whose)) = self.order.last() else { return };
        let of = |entry: &Transition| entry.notice.subject();
        let first = self.entries.front().map(of);
        let fair = first.is_some_and(|first| self.counts.get(&first) == Some(&most));
        let at = if fair { Some(0) } else { self.entries.iter().position(|entry| of(entry) == whose) };
        if let Some(gone) = at.and_then(|at| self.entries.remove(at)) {
            self.count(gone.notice.subject(), -1);
        }
    }

    fn count(&mut self, of: Option<MemberId>, change: isize) {
        let count = self.counts.remove(&of).unwrap_or(0);
        self.order.remove(&(count, of));
        let count = count.saturating_add_signed(change);
        if count > 0 {
            self.counts.insert(of, count);
            self.order.insert((count, of));
        }
    }
}

fn is_transition(notice: &Notification) -> bool {
    !matches!(
        notice,
        Notification::Misbehaviour { .. }
            | Notification::Slow { .. }
            | Notification::NoteFlood { .. }
            | Notification::Updated { .. }
            | Notification::ValuesChanged { .. }
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn up(n: u8) -> Notification {
        Notification::Up { member: MemberId([n; 32]), epoch: u64::from(n) }
    }

    #[test]
    fn the_oldest_transitions_fall_out() {
        for most in [HISTORY_MAX, 20, 0] {
            let mut history = History::new(most);
            let total = most as u64 + 10;
            for n in 0..total {
                history.record(Now { mono: Mono(n), wall: Wall(n) }, &up((n % 7) as u8), None);
            }
            assert_eq!(history.iter().len(), most);
            assert_eq!(history.forgotten(), if most == 0 { 0 } else { 10 });
            assert_eq!(history.iter().next().map(|t| t.seq), (most > 0).then_some(10));
            assert!(history.of(MemberId([3; 32])).all(|t| t.seq % 7 == 3));
        }
    }

    #[test]
    fn what_a_peer_can_cause_at_will_washes_nothing_out() {
        let mut history = History::default();
        history.record(Now::default(), &up(1), None);
        for _ in 0..2 * HISTORY_MAX {
            let peer = MemberId([9; 32]);
            history.record(Now::default(), &Notification::Slow { peer, rtt_ms: 1 }, None);
        }
        assert_eq!(history.iter().len(), 1);
    }

    #[test]
    fn a_member_that_comes_and_goes_washes_out_its_own_past_only() {
        let mut history = History::default();
        for n in 1..=100 {
            history.record(Now::default(), &up(n), None);
        }
        for _ in 0..3 * HISTORY_MAX {
            history.record(Now::default(), &Notification::Left { member: MemberId([200; 32]) }, None);
            let peer = MemberId([201; 32]);
            history.record(Now::default(), &Notification::Slow { peer, rtt_ms: 1 }, None);
        }
        assert_eq!(history.iter().len(), HISTORY_MAX);
        assert!((1..=100).all(|n| history.of(MemberId([n; 32])).count() == 1));
        assert_eq!(history.counts.values().sum::<usize>(), HISTORY_MAX);
        assert_eq!(history.counts.len(), history.order.len());
    }
}
