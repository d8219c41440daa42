//! Recent state transitions observed by the local member, with their evidence. Used by `explain`.

use crate::{limits::HISTORY_MAX, types::shares::Shares};
use ifrit_core::{MemberId, Mono, Notification, Now, Wall};
use std::collections::VecDeque;

/// A timestamped state transition. The notification contains the evidence.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Transition {
    /// Sequence number, starting at 0 when the node starts.
    pub seq: u64,
    /// Time of the transition on the local monotonic clock.
    pub at: Mono,
    /// Time of the transition on the local wall clock.
    pub wall: Wall,
    /// The notification that describes the transition.
    pub notice: Notification,
    /// Epoch of the affected member at the time, if known.
    pub epoch: Option<u64>,
}

/// The last 4096 transitions, or as many as [`NodeLimits`](crate::limits::NodeLimits) allows.
/// When the history is full, the oldest entry of the member with the most entries is evicted. A
/// member that flaps or equivocates therefore displaces only its own entries.
#[derive(Clone, Debug)]
pub struct History {
    capacity: usize,
    entries: VecDeque<Transition>,
    next: u64,
    /// Number of entries per member.
    counts: Shares<Option<MemberId>>,
}

impl Default for History {
    fn default() -> Self {
        Self::new(HISTORY_MAX)
    }
}

impl History {
    pub(crate) fn new(capacity: usize) -> Self {
        Self { capacity, entries: VecDeque::new(), next: 0, counts: Shares::default() }
    }

    /// Returns all retained transitions, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Transition> + ExactSizeIterator {
        self.entries.iter()
    }

    /// Returns the transitions of `member`, oldest first. Takes time linear in the length of the
    /// history.
    pub fn for_member(&self, member: MemberId) -> impl DoubleEndedIterator<Item = &Transition> {
        self.iter().filter(move |transition| transition.notice.subject() == Some(member))
    }

    /// Returns the number of transitions that have been evicted.
    pub fn evicted(&self) -> u64 {
        self.next - self.entries.len() as u64
    }

    /// Records `notice` if it is a transition. `epoch` is the epoch of the affected member. Events
    /// that any peer can trigger at will (misbehaviour, delays) are not recorded, because an
    /// attacker could use them to flush out evidence.
    pub(crate) fn record(&mut self, now: Now, notice: &Notification, epoch: Option<u64>) {
        if self.capacity == 0 || !is_transition(notice) {
            return;
        }

        if self.entries.len() == self.capacity {
            self.evict_one();
        }

        let notice = notice.clone();
        self.counts.add(notice.subject(), 1);
        self.entries.push_back(Transition {
            seq: self.next,
            at: now.mono,
            wall: now.wall,
            notice,
            epoch,
        });
        self.next += 1;
    }

    /// Evicts the oldest entry of the member with the most entries. On a tie, prefers the oldest
    /// entry overall.
    fn evict_one(&mut self) {
        let Some(heaviest) = self.counts.largest() else { return };
        let subject = |entry: &Transition| entry.notice.subject();

        let oldest = self.entries.front().map(subject);
        let is_oldest_heaviest =
            oldest.is_some_and(|member| self.counts.of(member) == self.counts.of(heaviest));
        let index = if is_oldest_heaviest {
            Some(0)
        } else {
            self.entries.iter().position(|entry| subject(entry) == heaviest)
        };

        if let Some(removed) = index.and_then(|index| self.entries.remove(index)) {
            self.counts.subtract(removed.notice.subject(), 1);
        }
    }
}

fn is_transition(notice: &Notification) -> bool {
    !matches!(
        notice,
        Notification::Misbehaviour { .. }
            | Notification::Slow { .. }
            | Notification::Stalled { .. }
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
    fn oldest_transitions_are_evicted() {
        for capacity in [HISTORY_MAX, 20, 0] {
            let mut history = History::new(capacity);
            let total = capacity as u64 + 10;
            for n in 0..total {
                history.record(
                    Now { mono: Mono::from_nanos(n), wall: Wall::from_unix_millis(n) },
                    &up((n % 7) as u8),
                    None,
                );
            }
            assert_eq!(history.iter().len(), capacity);
            assert_eq!(history.evicted(), if capacity == 0 { 0 } else { 10 });
            assert_eq!(history.iter().next().map(|t| t.seq), (capacity > 0).then_some(10));
            assert!(history.for_member(MemberId([3; 32])).all(|t| t.seq % 7 == 3));
        }
    }

    #[test]
    fn peer_triggered_events_do_not_evict_transitions() {
        let mut history = History::default();
        history.record(Now::default(), &up(1), None);
        for _ in 0..2 * HISTORY_MAX {
            let peer = MemberId([9; 32]);
            history.record(
                Now::default(),
                &Notification::Slow { peer, rtt_ms: 1, is_distant: false },
                None,
            );
        }
        assert_eq!(history.iter().len(), 1);
    }

    #[test]
    fn flapping_member_evicts_only_its_own_entries() {
        let mut history = History::default();
        for n in 1..=100 {
            history.record(Now::default(), &up(n), None);
        }
        for _ in 0..3 * HISTORY_MAX {
            history.record(
                Now::default(),
                &Notification::Left { member: MemberId([200; 32]) },
                None,
            );
            let peer = MemberId([201; 32]);
            history.record(
                Now::default(),
                &Notification::Slow { peer, rtt_ms: 1, is_distant: false },
                None,
            );
        }
        assert_eq!(history.iter().len(), HISTORY_MAX);
        assert!((1..=100).all(|n| history.for_member(MemberId([n; 32])).count() == 1));
        assert_eq!(history.counts.total(), HISTORY_MAX);
    }
}
