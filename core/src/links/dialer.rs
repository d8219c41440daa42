//! Dials members with exponential backoff (R12).

use super::Outbox;
use crate::{
    MemberId, Mono,
    api::action::Action,
    limits::{DIAL_BACKOFF_MAX, DIAL_BACKOFF_MIN},
    membership::Membership,
    records::note::Note,
    util::id_map::IdMap,
};
use core::{net::SocketAddr, time::Duration};

/// Per-member dial state.
#[derive(Debug, Default)]
pub(crate) struct Dialer {
    members: IdMap<Dial>,
    /// Whether the local member is leaving, in which case it no longer dials.
    is_stopped: bool,
}

#[derive(Debug)]
struct Dial {
    stage: Stage,
    /// Time at which the last dial started or was requested.
    started_at: Mono,
    next: Mono,
    backoff: Duration,
    attempts: usize,
    /// The address of the last dial.
    addr: Option<SocketAddr>,
    /// The address at which the member has answered a probe since the last dial.
    answered_at: Option<SocketAddr>,
    /// Whether the last dial failed.
    has_failed: bool,
    /// Whether the dial started before the member's current note arrived, in which case its result
    /// is ignored.
    stale: bool,
    /// Whether the backoff was reset for a new note and no handshake has completed since.
    has_restarted: bool,
    /// Whether the backoff is the penalty for misbehaviour, which an answer does not end.
    is_penalised: bool,
    /// Whether the member has answered a probe since a dial last ended.
    has_answered: bool,
    /// Number of dials since the last handshake that failed although the member had answered.
    blocked: u32,
}

impl Dial {
    /// Creates an idle entry that allows no dial before `next`.
    fn new(next: Mono) -> Self {
        Self {
            stage: Stage::Idle,
            started_at: Mono(0),
            next,
            backoff: DIAL_BACKOFF_MIN,
            attempts: 0,
            addr: None,
            answered_at: None,
            has_failed: false,
            stale: false,
            has_restarted: false,
            is_penalised: false,
            has_answered: false,
            blocked: 0,
        }
    }

    /// Returns `true` if the member has neither been dialled nor misbehaved.
    fn is_first(&self) -> bool {
        self.attempts == 0 && self.backoff == DIAL_BACKOFF_MIN
    }

    /// Resets the backoff, while still allowing at most one dial per 5 s.
    fn reset_backoff(&mut self) {
        self.backoff = DIAL_BACKOFF_MIN;
        self.next = self.next.min(self.started_at + DIAL_BACKOFF_MIN);
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Idle,
    /// The dial was requested but has not started.
    Queued,
    Running,
}

impl Dialer {
    /// Dials a member unless it is already connected. Returns `true` if it is connected or a dial
    /// was requested.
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
        let Some(dial) = self.begin(member, now) else { return false };

        // Prefer an address that has answered a probe. Otherwise, try each address in turn.
        let answered_at = dial.answered_at.take().filter(|addr| addrs.contains(addr));
        let addr = answered_at.unwrap_or(addrs[(dial.attempts - 1) % addrs.len()]);
        dial.addr = Some(addr);

        let is_down = answered_at.is_none() && members.is_timed_out(&member);
        out.push(Action::Dial { member, addr, is_down });
        true
    }

    pub(crate) fn stop(&mut self) {
        self.is_stopped = true;
    }

    /// Requests a dial if the backoff allows it.
    fn begin(&mut self, member: MemberId, now: Mono) -> Option<&mut Dial> {
        let dial = self.members.get_or_insert_with(member, || Dial::new(now));
        planted!(Redials => dial.next = now);
        if dial.stage != Stage::Idle || dial.next > now {
            return None;
        }

        dial.stage = Stage::Queued;
        dial.is_penalised = false;
        dial.started_at = now;
        dial.has_failed = false;
        dial.stale = false;

        dial.next = now + dial.backoff;
        dial.backoff = (dial.backoff * 2).min(DIAL_BACKOFF_MAX);
        dial.attempts += 1;
        Some(dial)
    }

    /// Marks a requested dial as started. Returns `false` if no dial was requested.
    pub(crate) fn started(&mut self, member: &MemberId, now: Mono) -> bool {
        let Some(dial) = self.members.get_mut(member).filter(|dial| dial.stage == Stage::Queued)
        else {
            return false;
        };

        dial.stage = Stage::Running;
        dial.started_at = now;
        dial.next = dial.next.max(now + DIAL_BACKOFF_MIN);
        true
    }

    /// Returns `true` if a dial to `member` was requested but has not started.
    pub(crate) fn is_queued(&self, member: &MemberId) -> bool {
        self.members.get(member).is_some_and(|dial| dial.stage == Stage::Queued)
    }

    /// Returns the number of dials that were requested but have not started.
    pub(crate) fn queued(&self) -> usize {
        self.members.values().filter(|dial| dial.stage == Stage::Queued).count()
    }

    /// Defers the first dial to `member` until `until`, so that the peer can dial first. Has no
    /// effect if it was dialled before.
    pub(crate) fn let_peer_dial(&mut self, member: MemberId, until: Mono) {
        self.members.get_or_insert_with(member, || Dial::new(until));
    }

    /// Returns the start time of the running dial to `member`, if it started after the member's
    /// current note arrived.
    pub(crate) fn running_since(&self, member: &MemberId) -> Option<Mono> {
        let dial =
            self.members.get(member).filter(|dial| dial.stage == Stage::Running && !dial.stale);
        dial.map(|dial| dial.started_at)
    }

    /// Returns the earliest time at which the member may be dialled again.
    pub(crate) fn next(&self, member: &MemberId) -> Option<Mono> {
        self.members.get(member).map(|dial| dial.next)
    }

    /// Returns `true` if an earlier dial or the member's misbehaviour prevents a dial now.
    pub(crate) fn is_backing_off(&self, member: &MemberId, now: Mono) -> bool {
        self.members.get(member).is_some_and(|dial| dial.next > now && !dial.is_first())
    }

    /// Records a failed dial. Returns `true` if the failure counts against the member.
    pub(crate) fn failed(&mut self, member: &MemberId) -> bool {
        let Some(dial) = self.members.get_mut(member) else { return false };
        let was_running = dial.stage == Stage::Running;
        dial.stage = Stage::Idle;

        if was_running && dial.has_answered {
            dial.has_answered = false;
            dial.blocked = dial.blocked.saturating_add(1);
        }

        let counts = was_running && !dial.stale;
        dial.has_failed |= counts;
        counts
    }

    /// Returns the number of dials that have failed since the last handshake, although the member
    /// answered probes at its address.
    pub(crate) fn blocked(&self, member: &MemberId) -> u32 {
        self.members.get(member).map_or(0, |dial| dial.blocked)
    }

    /// Returns the members for which [`Dialer::blocked`] is not zero.
    pub(crate) fn all_blocked(&self) -> impl Iterator<Item = MemberId> {
        self.members.iter().filter(|(_, dial)| dial.blocked > 0).map(|(id, _)| *id)
    }

    /// Returns `true` if a dial started in the last 5 s has failed, either because there was no
    /// response or because a different member responded.
    pub(crate) fn has_just_failed(&self, member: &MemberId, now: Mono) -> bool {
        let dial = self.members.get(member);
        dial.is_some_and(|dial| dial.has_failed && now.since(dial.started_at) < DIAL_BACKOFF_MIN)
    }

    /// Handles a new note from the member (R5), which proves that it is running, possibly after a
    /// restart or at a new address. Earlier failures no longer count, and neither does a dial in
    /// progress: if its first packet was lost, the retransmission follows only seconds later. The
    /// backoff is reset, but only once until the next handshake. Otherwise, a member could
    /// advertise a victim's address and have it dialled every 5 s by signing a stream of notes
    /// (R12).
    pub(crate) fn renewed(&mut self, member: &MemberId) {
        let Some(dial) = self.members.get_mut(member) else { return };
        dial.has_failed = false;
        dial.stale = dial.stage == Stage::Running;

        if !dial.has_restarted {
            dial.has_restarted = true;
            dial.reset_backoff();
        }
    }

    /// Gives up a dial to an address that `note` no longer lists. Returns `true` if there was one.
    pub(crate) fn cancel_if_moved(&mut self, note: &Note) -> bool {
        let Some(dial) = self.members.get_mut(&note.id()) else { return false };
        let has_moved = dial.stage != Stage::Idle
            && dial.addr.is_some_and(|addr| !note.addrs().contains(&addr));
        if has_moved {
            dial.stage = Stage::Idle;
        }
        has_moved
    }

    /// Handles a signed answer from `addr`, which ends the backoff. The next dial uses that address,
    /// which cannot be a third party's: only the member has seen the probe's nonce.
    pub(crate) fn on_answer(&mut self, member: MemberId, addr: SocketAddr, now: Mono) {
        if let Some(dial) = self.members.get_mut(&member) {
            dial.answered_at = Some(addr);
            dial.has_answered = true;
            dial.has_failed = false;
            self.forgive_failures(&member);
        } else {
            self.members.insert(member, Dial { answered_at: Some(addr), ..Dial::new(now) });
        }
    }

    /// Handles a completed handshake, inbound or outbound, and returns `true` if this member had
    /// dialled. Resets the backoff but still allows at most one dial per 5 s (R12), so that a peer
    /// that closes every link immediately is not redialled in a tight loop.
    pub(crate) fn completed(&mut self, member: &MemberId) -> bool {
        let Some(dial) = self.members.get_mut(member) else { return false };
        dial.has_failed = false;
        dial.has_restarted = false;
        dial.has_answered = false;
        dial.blocked = 0;

        let was_dialing = dial.stage != Stage::Idle;
        dial.stage = Stage::Idle;
        planted!(WaitsStay => return was_dialing);
        dial.reset_backoff();
        was_dialing
    }

    /// Allows a dial 5 s after the previous one. The caller must limit how often it does this.
    pub(crate) fn reset_backoff(&mut self, member: &MemberId) {
        if let Some(dial) = self.members.get_mut(member) {
            dial.reset_backoff();
        }
    }

    /// Like [`Dialer::reset_backoff`], but leaves the penalty for misbehaviour in place.
    pub(crate) fn forgive_failures(&mut self, member: &MemberId) {
        if let Some(dial) = self.members.get_mut(member).filter(|dial| !dial.is_penalised) {
            dial.reset_backoff();
        }
    }

    /// Applies the maximum backoff to a member that misbehaved.
    pub(crate) fn back_off(&mut self, member: MemberId, now: Mono) {
        let next = now + DIAL_BACKOFF_MAX;
        let penalised = Dial {
            started_at: now,
            backoff: DIAL_BACKOFF_MAX,
            is_penalised: true,
            ..Dial::new(next)
        };
        self.members.insert(member, penalised);
    }

    /// Removes idle entries whose backoff has long expired.
    pub(crate) fn sweep(&mut self, now: Mono) {
        self.members
            .retain(|_, dial| dial.stage != Stage::Idle || now < dial.next + DIAL_BACKOFF_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: MemberId = MemberId([7; 32]);

    #[test]
    fn r12_answer_ends_the_backoff_but_not_a_penalty() {
        let mut dialer = Dialer::default();
        let addr = SocketAddr::from(([10, 0, 0, 1], 1));

        dialer.back_off(PEER, Mono(0));
        dialer.on_answer(PEER, addr, Mono(0));
        let penalty_ends = Mono(0) + DIAL_BACKOFF_MAX;
        assert_eq!(dialer.next(&PEER), Some(penalty_ends));

        assert!(dialer.begin(PEER, penalty_ends).is_some());
        dialer.on_answer(PEER, addr, penalty_ends);
        assert_eq!(dialer.next(&PEER), Some(penalty_ends + DIAL_BACKOFF_MIN));
    }

    fn at(ms: u64) -> Mono {
        Mono(ms * 1_000_000)
    }

    /// Requests a dial and starts it immediately.
    fn begin(dials: &mut Dialer, ms: u64) -> bool {
        dials.begin(PEER, at(ms)).is_some() && dials.started(&PEER, at(ms))
    }

    #[test]
    fn r5_queued_dial_does_not_count_as_failure() {
        let mut dials = Dialer::default();
        assert!(dials.begin(PEER, at(0)).is_some());
        assert!(dials.is_queued(&PEER) && dials.running_since(&PEER).is_none());
        assert!(dials.begin(PEER, at(60_000)).is_none(), "dial is still queued");
        assert!(
            !dials.failed(&PEER) && !dials.has_just_failed(&PEER, at(10)),
            "dial never started"
        );

        assert!(dials.begin(PEER, at(60_000)).is_some() && dials.started(&PEER, at(70_000)));
        assert_eq!(dials.running_since(&PEER), Some(at(70_000)));
        assert!(dials.failed(&PEER) && dials.has_just_failed(&PEER, at(74_999)));
        assert!(dials.begin(PEER, at(74_999)).is_none(), "at most one dial may start per 5 s");
    }

    #[test]
    fn r12_redials_are_rate_limited_when_peer_closes_links() {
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
    fn r12_note_flood_does_not_increase_dial_rate() {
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
    fn r12_completed_handshake_resets_backoff() {
        let mut dials = Dialer::default();
        for ms in [0, 5_000, 15_000, 35_000] {
            assert!(begin(&mut dials, ms));
            dials.failed(&PEER);
        }

        assert!(dials.begin(PEER, at(41_000)).is_none(), "backoff should be 40 s");
        assert!(!dials.completed(&PEER), "handshake was inbound");
        assert!(begin(&mut dials, 41_000));
    }

    #[test]
    fn r5_dial_failure_is_cleared_by_timeout_or_new_note() {
        let mut dials = Dialer::default();
        assert!(begin(&mut dials, 0));
        assert!(!dials.has_just_failed(&PEER, at(10)), "dial is still in progress");

        dials.failed(&PEER);
        assert!(
            dials.has_just_failed(&PEER, at(4_999)) && !dials.has_just_failed(&PEER, at(5_000))
        );

        dials.renewed(&PEER);
        assert!(!dials.has_just_failed(&PEER, at(20)));

        assert!(begin(&mut dials, 5_000) && dials.completed(&PEER));
        dials.failed(&PEER);
        assert!(!dials.has_just_failed(&PEER, at(5_010)), "a closed link is not a failed dial");
    }

    #[test]
    fn r5_dial_started_before_new_note_is_ignored() {
        let mut dials = Dialer::default();
        let mut now = 0;
        for backoff in [5_000, 10_000, 20_000] {
            assert!(begin(&mut dials, now) && dials.running_since(&PEER).is_some());
            dials.failed(&PEER);
            now += backoff;
        }

        assert!(begin(&mut dials, now));
        dials.renewed(&PEER);
        assert!(dials.running_since(&PEER).is_none());
        assert!(dials.begin(PEER, at(now + 5_000)).is_none(), "stale dial is still in progress");

        dials.failed(&PEER);
        assert!(!dials.has_just_failed(&PEER, at(now + 10)));
        assert!(dials.begin(PEER, at(now + 4_999)).is_none(), "still one dial per 5 s");

        assert!(
            begin(&mut dials, now + 5_000) && dials.running_since(&PEER).is_some(),
            "backoff should have been reset"
        );
        dials.failed(&PEER);
        assert!(
            dials.has_just_failed(&PEER, at(now + 5_010)),
            "a dial started after the note should count"
        );
    }
}
