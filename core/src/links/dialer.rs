//! Dials members, with growing waits between the attempts (R12).

use super::{Out, Outbox};
use crate::{
    id::MemberId,
    id_map::IdMap,
    limits::{DIAL_WAIT_MAX, DIAL_WAIT_MIN},
    membership::Membership,
    time::Mono,
};
use core::time::Duration;

/// The dials to each member, and their results.
#[derive(Debug, Default)]
pub(crate) struct Dialer {
    members: IdMap<Dial>,
    /// Whether this member leaves. Then it dials nobody.
    is_stopped: bool,
}

#[derive(Debug)]
struct Dial {
    stage: Stage,
    /// When the last dial began, or was requested.
    begun: Mono,
    next: Mono,
    wait: Duration,
    attempts: usize,
    /// Whether the last dial failed.
    has_failed: bool,
    /// Whether it began before the member's current note. Then its result says nothing about the member.
    stale: bool,
    /// Whether the waits were reset for a new note, with no handshake since.
    has_restarted: bool,
}

impl Dial {
    /// No dial yet, and none before `next`.
    fn new(next: Mono) -> Self {
        let (stage, wait) = (Stage::Idle, DIAL_WAIT_MIN);
        Self {
            stage,
            begun: Mono(0),
            next,
            wait,
            attempts: 0,
            has_failed: false,
            stale: false,
            has_restarted: false,
        }
    }

    /// Resets the waits. There is still at most one dial per 5 s.
    fn start_over(&mut self) {
        (self.wait, self.next) = (DIAL_WAIT_MIN, self.next.min(self.begun + DIAL_WAIT_MIN));
    }
}

/// The state of a dial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// There is none.
    Idle,
    /// Requested: it may wait for its turn.
    Queued,
    /// Under way.
    Running,
}

impl Dialer {
    /// Dials a member unless it has a link. Returns whether it has one or is dialled now.
    pub(crate) fn dial(
        &mut self,
        member: MemberId,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) -> bool {
        if out.is_connected(&member) {
            return true;
        }
        let Some(peer) = members.by_id(&member) else { return false };
        let addrs = peer.note.addrs();
        if addrs.is_empty() || self.is_stopped {
            return false;
        }
        let Some(turn) = self.begin(member, now) else { return false };
        let (addr, is_down) = (addrs[turn % addrs.len()], members.is_down(&member));
        out.push(Out::Dial { member, addr, is_down });
        true
    }

    pub(crate) fn stop(&mut self) {
        self.is_stopped = true;
    }

    /// Requests a dial if one is allowed now. Returns the number of the address to try.
    fn begin(&mut self, member: MemberId, now: Mono) -> Option<usize> {
        let dial = self.members.get_or_insert_with(member, || Dial::new(now));
        planted!(Redials => dial.next = now);
        if dial.stage != Stage::Idle || dial.next > now {
            return None;
        }
        (dial.stage, dial.begun) = (Stage::Queued, now);
        (dial.has_failed, dial.stale) = (false, false);
        dial.next = now + dial.wait;
        dial.wait = (dial.wait * 2).min(DIAL_WAIT_MAX);
        dial.attempts += 1;
        Some(dial.attempts - 1)
    }

    /// The requested dial begins. Returns false if none was requested.
    pub(crate) fn started(&mut self, member: &MemberId, now: Mono) -> bool {
        let Some(dial) = self.members.get_mut(member).filter(|dial| dial.stage == Stage::Queued) else {
            return false;
        };
        (dial.stage, dial.begun) = (Stage::Running, now);
        dial.next = dial.next.max(now + DIAL_WAIT_MIN);
        true
    }

    /// Whether a dial to `member` was requested and has not begun.
    pub(crate) fn is_queued(&self, member: &MemberId) -> bool {
        self.members.get(member).is_some_and(|dial| dial.stage == Stage::Queued)
    }

    /// How many dials were requested and have not begun.
    pub(crate) fn queued(&self) -> usize {
        self.members.values().filter(|dial| dial.stage == Stage::Queued).count()
    }

    /// If this member never dialled the other one, lets the other one dial first: no dial before `until`.
    pub(crate) fn let_peer_dial(&mut self, member: MemberId, until: Mono) {
        self.members.get_or_insert_with(member, || Dial::new(until));
    }

    /// When the current dial to `member` began, if that was after its current note came.
    pub(crate) fn running_since(&self, member: &MemberId) -> Option<Mono> {
        let dial = self.members.get(member).filter(|dial| dial.stage == Stage::Running && !dial.stale);
        dial.map(|dial| dial.begun)
    }

    /// When the member may be dialled next.
    pub(crate) fn next(&self, member: &MemberId) -> Option<Mono> {
        self.members.get(member).map(|dial| dial.next)
    }

    /// A dial failed. Returns whether that says something about the member.
    pub(crate) fn failed(&mut self, member: &MemberId) -> bool {
        let Some(dial) = self.members.get_mut(member) else { return false };
        let counts = core::mem::replace(&mut dial.stage, Stage::Idle) == Stage::Running && !dial.stale;
        dial.has_failed |= counts;
        counts
    }

    /// Whether a dial of the last 5 s failed, for whatever reason: nobody answered, or somebody else.
    pub(crate) fn has_just_failed(&self, member: &MemberId, now: Mono) -> bool {
        let dial = self.members.get(member);
        dial.is_some_and(|dial| dial.has_failed && now.since(dial.begun) < DIAL_WAIT_MIN)
    }

    /// The member has signed a new note (R5), so it runs, perhaps after a restart or at another address. Earlier
    /// failures say nothing any more, and neither does a dial under way: if nobody received its first packet, the next
    /// one follows seconds later. The waits are reset, but only once until there is a handshake. Otherwise a member
    /// could name somebody else's address, and have it dialled every 5 s by signing notes without end (R12).
    pub(crate) fn renewed(&mut self, member: &MemberId) {
        if let Some(dial) = self.members.get_mut(member) {
            (dial.has_failed, dial.stale) = (false, dial.stage == Stage::Running);
            if !core::mem::replace(&mut dial.has_restarted, true) {
                dial.start_over();
            }
        }
    }

    /// A handshake was completed, from either side. Resets the waits, but there is still at most one dial per 5 s
    /// (R12). Otherwise a peer that accepts each link and ends it at once is dialled without a pause. Returns whether
    /// this member had dialled.
    pub(crate) fn completed(&mut self, member: &MemberId) -> bool {
        let Some(dial) = self.members.get_mut(member) else { return false };
        planted!(WaitsStay => (), else dial.start_over());
        (dial.has_failed, dial.has_restarted) = (false, false);
        core::mem::replace(&mut dial.stage, Stage::Idle) != Stage::Idle
    }

    /// After misbehaviour: the longest wait at once.
    pub(crate) fn back_off(&mut self, member: MemberId, now: Mono) {
        let next = now + DIAL_WAIT_MAX;
        self.members.insert(member, Dial { begun: now, wait: DIAL_WAIT_MAX, ..Dial::new(next) });
    }

    /// Forgets what no longer matters.
    pub(crate) fn sweep(&mut self, now: Mono) {
        self.members.retain(|_, dial| dial.stage != Stage::Idle || now < dial.next + DIAL_WAIT_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: MemberId = MemberId([7; 32]);

    fn at(ms: u64) -> Mono {
        Mono(ms * 1_000_000)
    }

    /// Asks for a dial that begins at once.
    fn begin(dials: &mut Dialer, ms: u64) -> bool {
        dials.begin(PEER, at(ms)).is_some() && dials.started(&PEER, at(ms))
    }

    #[test]
    fn r5_a_dial_that_waits_for_its_turn_says_nothing_about_the_member() {
        let mut dials = Dialer::default();
        assert!(dials.begin(PEER, at(0)).is_some());
        assert!(dials.is_queued(&PEER) && dials.running_since(&PEER).is_none());
        assert!(dials.begin(PEER, at(60_000)).is_none(), "it still waits");
        assert!(!dials.failed(&PEER) && !dials.has_just_failed(&PEER, at(10)), "it never began");
        assert!(dials.begin(PEER, at(60_000)).is_some() && dials.started(&PEER, at(70_000)));
        assert_eq!(dials.running_since(&PEER), Some(at(70_000)));
        assert!(dials.failed(&PEER) && dials.has_just_failed(&PEER, at(74_999)));
        assert!(dials.begin(PEER, at(74_999)).is_none(), "one per 5 s on the wire");
    }

    #[test]
    fn r12_a_peer_that_ends_each_link_at_once_is_dialled_once_per_5_s() {
        let mut dials = Dialer::default();
        let mut count = 0;
        for ms in (0..60_000).step_by(10) {
            if begin(&mut dials, ms) {
                count += 1;
                assert!(dials.completed(&PEER));
                dials.failed(&PEER);
            }
        }
        assert_eq!(count, 12);
    }

    #[test]
    fn r12_notes_without_end_have_nobody_dialled_more_often() {
        let mut dials = Dialer::default();
        let mut count = 0;
        for ms in (0..600_000).step_by(1_000) {
            count += u32::from(begin(&mut dials, ms));
            dials.failed(&PEER);
            dials.renewed(&PEER);
        }
        assert!(count <= 14, "{count} in ten minutes");
    }

    #[test]
    fn r12_a_completed_handshake_starts_the_waits_over() {
        let mut dials = Dialer::default();
        for ms in [0, 5_000, 15_000, 35_000] {
            assert!(begin(&mut dials, ms));
            dials.failed(&PEER);
        }
        assert!(dials.begin(PEER, at(41_000)).is_none(), "it waits for 40 s");
        assert!(!dials.completed(&PEER), "the peer dialled");
        assert!(begin(&mut dials, 41_000));
    }

    #[test]
    fn r5_a_dial_that_failed_is_in_vain_for_5_s_or_until_a_new_note() {
        let mut dials = Dialer::default();
        assert!(begin(&mut dials, 0));
        assert!(!dials.has_just_failed(&PEER, at(10)), "it is under way");
        dials.failed(&PEER);
        assert!(dials.has_just_failed(&PEER, at(4_999)) && !dials.has_just_failed(&PEER, at(5_000)));
        dials.renewed(&PEER);
        assert!(!dials.has_just_failed(&PEER, at(20)));
        assert!(begin(&mut dials, 5_000) && dials.completed(&PEER));
        dials.failed(&PEER);
        assert!(!dials.has_just_failed(&PEER, at(5_010)), "a link that ends is no dial that failed");
    }

    #[test]
    fn r5_a_dial_begun_before_a_new_note_is_nothing_to_count() {
        let mut dials = Dialer::default();
        let mut now = 0;
        for wait in [5_000, 10_000, 20_000] {
            assert!(begin(&mut dials, now) && dials.running_since(&PEER).is_some());
            dials.failed(&PEER);
            now += wait;
        }
        assert!(begin(&mut dials, now));
        dials.renewed(&PEER);
        assert!(dials.running_since(&PEER).is_none());
        assert!(dials.begin(PEER, at(now + 5_000)).is_none(), "it is under way all the same");
        dials.failed(&PEER);
        assert!(!dials.has_just_failed(&PEER, at(now + 10)));
        assert!(dials.begin(PEER, at(now + 4_999)).is_none(), "still one dial per 5 s");
        assert!(
            begin(&mut dials, now + 5_000) && dials.running_since(&PEER).is_some(),
            "the waits started over"
        );
        dials.failed(&PEER);
        assert!(dials.has_just_failed(&PEER, at(now + 5_010)), "one begun since counts again");
    }
}
