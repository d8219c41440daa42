use super::*;

const ALICE: MemberId = MemberId([1; 32]);
const BOB: MemberId = MemberId([2; 32]);
/// Leaves a margin of 100 ms.
const TIMEOUT: Duration = Duration::from_millis(800);

/// One queue for permits.
struct Permits {
    queues: Queues<(), u32>,
    capacity: usize,
    now: Mono,
}

impl Permits {
    fn new(capacity: usize) -> Self {
        Self { queues: Queues::default(), capacity, now: Mono::ORIGIN }
    }

    fn enter(&mut self, peer: MemberId, id: u32) -> bool {
        let claim = Claim { peer, cost: 1, deadline: self.now + TIMEOUT };
        self.queues.enter(id, (), claim, self.capacity, self.now)
    }

    /// Lets time pass, and returns the entries whose wait has ended.
    fn after(&mut self, millis: u64) -> Vec<(u32, Verdict)> {
        self.now = self.now + Duration::from_millis(millis);
        std::iter::from_fn(|| self.queues.next(self.now, |()| self.capacity)).collect()
    }

    /// Returns the entry that replaces `id`.
    fn exit(&mut self, id: u32, exit: Exit) -> Option<u32> {
        self.queues.exit(id, exit, self.now);
        self.queues.next(self.now, |()| self.capacity).map(|(id, _)| id)
    }

    /// Returns a queue whose only permit is held by entry 0, and which stands for Alice for the
    /// next 5.6 s.
    fn standing() -> Self {
        let mut permits = Self::new(1);
        assert!(permits.enter(ALICE, 0) && !permits.enter(ALICE, 1));
        assert_eq!(permits.after(699), []);
        assert_eq!(permits.after(1), [(1, Verdict::Shed)]);
        permits
    }
}

#[test]
fn peers_take_turns_and_are_served_in_order() {
    let mut permits = Permits::new(1);
    for (id, peer) in (0..).zip([ALICE, ALICE, ALICE, BOB]) {
        permits.enter(peer, id);
    }
    assert_eq!([0, 1, 3].map(|id| permits.exit(id, Exit::Done)), [1, 3, 2].map(Some));
}

#[test]
fn standing_queue_serves_the_newest_and_sheds_early() {
    let mut permits = Permits::standing();
    permits.enter(ALICE, 2);
    permits.enter(ALICE, 3);

    assert_eq!(permits.exit(0, Exit::Done), Some(3));
    assert_eq!(permits.after(100), [(2, Verdict::Shed)]);
}

#[test]
fn shedding_does_not_extend_the_standing_period() {
    let mut permits = Permits::standing();
    for id in 2..57 {
        permits.enter(ALICE, id);
        assert_eq!(permits.after(100), [(id, Verdict::Shed)]);
    }

    // The period is about to end. The same overload then starts another.
    permits.enter(ALICE, 57);
    assert_eq!(permits.after(699), []);
    assert_eq!(permits.after(1), [(57, Verdict::Shed)]);
    permits.enter(ALICE, 58);
    assert_eq!(permits.after(100), [(58, Verdict::Shed)]);
}

#[test]
fn queue_stands_only_for_the_peer_that_waited_in_vain() {
    let mut permits = Permits::standing();
    permits.enter(BOB, 2);
    permits.enter(BOB, 3);

    assert_eq!(permits.after(600), []);
    assert_eq!(permits.exit(0, Exit::Done), Some(2));
}

#[test]
fn idle_queue_stands_for_as_long_as_an_entry_takes() {
    let mut permits = Permits::standing();
    permits.exit(0, Exit::Done);

    permits.after(99);
    assert!(permits.enter(ALICE, 2) && !permits.enter(ALICE, 3));
    permits.after(30);
    assert_eq!([2, 3].map(|id| permits.exit(id, Exit::Done)), [Some(3), None]);

    permits.after(29);
    assert!(permits.queues.queues[&()].is_standing(&ALICE, permits.now));
    permits.after(1);
    let Queues { queues, entries, idle, .. } = permits.queues;
    assert!(queues.is_empty() && entries.is_empty() && idle.is_empty());
}

#[test]
fn stalled_entry_keeps_an_idle_queue_standing_only_for_its_margin() {
    for exit in [Exit::Done, Exit::Abandoned] {
        let mut permits = Permits::standing();
        permits.exit(0, exit);

        permits.after(100);
        assert!(permits.enter(ALICE, 2) && !permits.enter(ALICE, 3));
        assert_eq!(permits.after(600), []);
    }
}

#[test]
fn light_load_ends_the_standing() {
    let mut permits = Permits::standing();
    permits.capacity = 3;

    // The entries overlap, so the queue is never idle.
    for (previous, id) in [(0, 2), (2, 3), (3, 4), (4, 5)] {
        assert!(permits.enter(ALICE, id));
        permits.exit(previous, Exit::Done);
        permits.after(50);
    }

    assert_eq!([6, 7, 8].map(|id| permits.enter(ALICE, id)), [true, true, false]);
    assert_eq!(permits.after(600), []);
}

#[test]
fn standing_queue_keeps_its_responses_and_refuses_requests() {
    let mut permits = Permits::standing();
    permits.queues.holds_responses = true;
    permits.enter(ALICE, 2);

    let claim = Claim { peer: ALICE, cost: 1, deadline: permits.now + TIMEOUT };
    assert!(permits.queues.is_shedding(&(), &claim, permits.now));
    assert_eq!(permits.after(600), []);
    assert_eq!(permits.exit(0, Exit::Done), Some(2));
}

#[test]
fn abandoned_entry_counts_only_for_the_time_that_it_waited() {
    for (waited, is_shed) in [(10, false), (500, true)] {
        let mut permits = Permits::new(1);
        permits.enter(ALICE, 0);
        permits.enter(ALICE, 1);
        permits.after(waited);
        permits.exit(0, Exit::Done);

        permits.after(800 - waited);
        permits.enter(ALICE, 2);
        permits.exit(1, Exit::Abandoned);
        permits.enter(ALICE, 3);
        assert_eq!(permits.after(100).len(), usize::from(is_shed), "{waited} ms");
    }
}

#[test]
fn overtaken_entry_counts_only_if_it_has_mostly_waited() {
    for (waited, is_shed) in [(300, false), (500, true)] {
        let mut permits = Permits::new(2);
        for id in 0..4 {
            permits.enter(ALICE, id);
        }
        permits.after(waited);
        assert_eq!(permits.exit(0, Exit::Done), Some(2));
        permits.after(1);
        assert_eq!(permits.exit(1, Exit::Done), Some(3));
        permits.exit(3, Exit::Done);

        permits.after(799 - waited);
        assert!(permits.enter(ALICE, 4) && !permits.enter(ALICE, 5));
        permits.exit(2, Exit::Abandoned);
        permits.enter(ALICE, 6);
        assert_eq!(permits.after(100).len(), usize::from(is_shed), "{waited} ms");
    }
}

#[test]
fn peer_with_half_of_the_permits_lets_others_go_first() {
    let mut permits = Permits::new(2);
    for (id, peer) in (0..).zip([ALICE, ALICE, ALICE, BOB, BOB]) {
        permits.enter(peer, id);
    }
    assert_eq!([0, 3, 4].map(|id| permits.exit(id, Exit::Done)), [3, 4, 2].map(Some));
}

#[test]
fn peer_that_withholds_acknowledgements_blocks_only_half_of_the_permits() {
    for capacity in 1..=5 {
        let mut permits = Permits::new(capacity);
        for id in 0..10 {
            permits.enter(ALICE, id);
        }
        for id in 0..10 {
            permits.queues.await_peer(id, |()| capacity);
        }
        assert_eq!(permits.after(0), [], "Alice still holds all of her permits");

        for id in 10..20 {
            permits.enter(BOB, id);
        }
        assert!(permits.after(0).len() >= capacity.div_ceil(2), "{capacity}");
    }
}

#[test]
fn caller_that_gives_up_sooner_than_others_succeed_does_not_make_the_queue_stand() {
    let mut permits = Permits::new(1);
    for id in 0..3 {
        permits.enter(ALICE, id);
    }
    permits.after(300);
    assert_eq!([0, 1].map(|id| permits.exit(id, Exit::Done)), [Some(1), Some(2)]);

    for (first, patience, is_standing) in [(3, 250, false), (5, 350, true)] {
        permits.enter(ALICE, first);
        permits.after(patience);
        permits.exit(first, Exit::Abandoned);

        permits.enter(ALICE, first + 1);
        assert_eq!(permits.after(100).len(), usize::from(is_standing));
        permits.exit(first + 1, Exit::Abandoned);
    }
}

#[test]
fn peers_that_replace_their_downloads_keep_blocking_half_of_the_capacity() {
    let mut permits = Permits::new(4);
    let download = |permits: &mut Permits, peer, id| {
        assert!(permits.enter(peer, id));
        permits.queues.await_peer(id, |()| 4);
    };

    for id in 0..9u32 {
        if let Some(oldest) = id.checked_sub(4) {
            permits.exit(oldest, Exit::Done);
        }
        download(&mut permits, ALICE, id);
    }
    download(&mut permits, BOB, 100);
    download(&mut permits, BOB, 101);

    assert!(!permits.enter(MemberId([3; 32]), 200));
}
