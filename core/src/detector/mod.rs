//! Detects crashes: which members this one watches, and when their silence leads to an accusation (R5, R6).
//!
//! [`survey`] decides who is watched, and [`turns`] when each monitor pings. A ping that is not answered in time is a
//! miss, and fast pings follow. After enough misses in a row, `Member::watch` accuses the member. How many are enough
//! follows from the loss that this monitor measures to all *other* members. Otherwise a member that drops pings on
//! purpose teaches its monitors patience.
//!
//! **Acknowledgements.** The transport acknowledges each ping, and that is an answer like a pong. It is authentic, and
//! comes from the process that runs the other member, not from its operating system. If the transport of a member
//! answers and its core does not, the core is overloaded: it is late with everything, but it is alive. A pong follows
//! only if it says something new, which saves a third of all idle traffic. If the transport reports no acknowledgements,
//! pings ask for pongs.
//!
//! **Late answers.** A pong may arrive after its ping was counted as a miss. It is a sign of life, so it ends the row of
//! misses, but the ping still counts as lost. So where round trips are longer than the timeout of a ping, monitors soon
//! need more misses in a row than occur before a late pong arrives. The round trip is measured like any other.
//! Otherwise nobody would notice that links are too slow for the network's Δ.
//!
//! **Timeouts.** How long a ping may take follows from the round trips to all *other* members too. Where everybody is
//! slow, such as on a busy machine, monitors wait longer. So does a monitor whose own links are bad. A distant member
//! gets the time of its own round trip, up to Δ/2: by delaying its answers it slows only its own detection.
//!
//! **Overload.** An accusation is delayed, by one patience at most, after signs of overload ([`backoff`]), and while many
//! members are silent or suspected at once. To find that out, a monitor pings a few *witnesses* before it accuses.

mod backoff;
mod connections;
mod isolation;
mod statistics;
mod survey;
mod turns;

pub(crate) use isolation::Isolation;
pub use statistics::{RoundTrip, Watched};

use crate::{
    id::MemberId,
    id_map::{IdMap, IdSet},
    limits::{
        LATE_PONGS_MAX, MEDIAN_OTHERS_MIN, MISSES_MAX, REACHED_ANSWERS, SUSPECTS_SHARE, WITNESS_MISSES_MAX,
        WITNESSES, WITNESSES_SILENT,
    },
    membership::{Ix, Membership, Touched},
    params::Params,
    records::mask::Mask,
    time::{Mono, Now},
};
use alloc::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    vec::Vec,
};
use backoff::Backoff;
use connections::Schedule;
use core::time::Duration;
use survey::Survey;
use turns::next_turn;

/// Weight of a new sample in a loss estimate: 1/16.
const LOSS_SHIFT: u32 = 4;
/// A ping may take this many times as long as the median round trip.
const ROUND_TRIPS: u32 = 4;

/// What to do next about a watched member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Ping(MemberId),
    /// It missed enough pings in a row.
    Accuse(MemberId),
}

/// Watches members.
#[derive(Debug)]
pub(crate) struct Detector {
    me: MemberId,
    targets: IdMap<Target>,
    /// When each target is due next.
    queue: BTreeSet<(Mono, MemberId)>,

    /// The token of the last ping.
    token: u64,
    neighbours: IdSet,
    successors: IdSet,
    predecessors: Vec<Ix>,
    has_new_successors: bool,
    /// All members that the last survey passed, sorted. While none of them changes, the survey is up to date.
    met: Vec<Ix>,
    schedule: Schedule,
    /// Accusations that this member owes (R6): it must still sign them.
    owed: Vec<(Ix, u8)>,
    /// Whether so many members are down that this member owes no accusations of them (R6).
    is_outage: bool,
    /// Pings that were missed so far.
    missed: u64,
    /// Whether the transport reports acknowledgements.
    has_acks: bool,
    backoff: Backoff,
    isolation: Option<Isolation>,
    /// When witnesses were last pinged, and when any ping was last answered in time.
    witnessed: Option<Mono>,
    answered: Mono,
    /// Whether many members are suspected at once.
    has_many_suspects: bool,
    /// Whether a member was reported as too distant for the preset.
    has_distant_member: bool,
}

/// One watched member.
#[derive(Debug)]
struct Target {
    /// Its note's epoch: a new note resets the misses.
    epoch: u64,
    /// Rings on which it is watched, and rings enabled in its mask.
    rings: Mask,
    enabled: Mask,
    next: Mono,
    pending: Option<Pending>,
    /// Missed pings whose pongs may still arrive: the token, and when it was sent.
    missed: VecDeque<(u64, Mono)>,
    /// The last ping that was acknowledged before its pong came, if it came at all.
    acked: Option<u64>,
    misses: u32,
    /// When the first of these misses occurred.
    first_miss: Mono,
    /// How many more pings it must answer in a row to count as reached (R8).
    unproven: u8,
    /// When it was last pinged.
    pinged: Mono,
    /// Whether it is live. Others are expected to be silent.
    is_live: bool,
    /// Loss of pings in ppm; `None` before the first one.
    loss: Option<u32>,
    /// Whether it says that it is degraded (R8). Then its silence leads to no accusation.
    is_degraded: bool,
    /// Whether a ping was missed, and no pong came since.
    is_escalated: bool,
    /// Whether its last sign of life was in time. `None` if unknown, and if a member that always answered in time is
    /// silent now: it may have crashed (R8).
    in_time: Option<bool>,
    round_trip: RoundTrip,
}

/// A ping without an answer yet, or a dial in its place.
#[derive(Clone, Copy, Debug)]
struct Pending {
    token: u64,
    sent: Mono,
    missed_at: Mono,
    is_dial: bool,
    /// Whether a sign of life came, but no answer to this ping.
    is_alive: bool,
}

impl Detector {
    pub(crate) fn new(me: MemberId, is_reachable: bool, now: Mono) -> Self {
        Self {
            me,
            targets: IdMap::default(),
            queue: BTreeSet::new(),

            token: 0,
            neighbours: IdSet::default(),
            successors: IdSet::default(),
            predecessors: Vec::new(),
            has_new_successors: true,
            met: Vec::new(),
            schedule: Schedule::new(is_reachable, now),
            owed: Vec::new(),
            is_outage: false,
            missed: 0,
            has_acks: false,
            backoff: Backoff::default(),
            isolation: None,
            witnessed: None,
            answered: now,
            has_many_suspects: false,
            has_distant_member: false,
        }
    }

    // ---- who is watched -------------------------------------------------------------------------------------------

    /// The members with whom this one gossips: on each ring the closest live one before and after it, and accused and degraded ones on
    /// the way there.
    pub(crate) fn neighbours(&self) -> &IdSet {
        &self.neighbours
    }

    pub(crate) fn is_neighbour(&self, id: &MemberId) -> bool {
        self.neighbours.contains(id)
    }

    /// Members changed. Decides again whom to watch, if one of them matters for that.
    ///
    /// R6: while many members are down, this member is probably cut off itself, and owes no accusation. Afterwards it
    /// owes all of them.
    pub(crate) fn on_changes(&mut self, changes: &Touched, members: &Membership, now: Now) {
        let suspects = members.suspects().len();
        self.has_many_suspects = suspects > WITNESSES_SILENT && suspects * SUSPECTS_SHARE >= members.live();
        let is_outage = members.is_outage();
        let is_over = core::mem::replace(&mut self.is_outage, is_outage) && !is_outage;
        if is_over || changes.any_of(&self.met) {
            let survey = Survey::new(members, &self.me);
            self.neighbours = survey.neighbours.iter().map(|ix| members.id(*ix)).collect();
            self.successors = survey.successors.iter().map(|ix| members.id(*ix)).collect();
            self.has_new_successors = true;
            self.on_links_changed();
            self.watch(members, &survey.watched, now);
            (self.met, self.owed, self.predecessors) = (survey.met, survey.owed, survey.predecessors);
        } else {
            debug_assert!(self.is_current(members), "a member nearby changed unnoticed");
        }
        if is_outage {
            self.owed.clear();
        }
    }

    /// Whether another survey would give the same result.
    fn is_current(&self, members: &Membership) -> bool {
        let survey = Survey::new(members, &self.me);
        let is_watched = |(ix, (rings, _)): (&Ix, &(Mask, bool))| {
            let note = &members.peer(*ix).note;
            self.targets.get(&note.id()).is_some_and(|target| {
                (target.rings, target.enabled, target.epoch) == (*rings, note.mask(), note.epoch())
            })
        };
        let same = |seen: &[Ix], held: &IdSet| {
            seen.len() == held.len() && seen.iter().all(|ix| held.contains(&members.id(*ix)))
        };
        same(&survey.neighbours, &self.neighbours)
            && same(&survey.successors, &self.successors)
            && survey.predecessors == self.predecessors
            && survey.watched.len() == self.targets.len()
            && survey.watched.iter().all(is_watched)
    }

    fn watch(&mut self, members: &Membership, watched: &BTreeMap<Ix, (Mask, bool)>, now: Now) {
        let ids: BTreeSet<MemberId> = watched.keys().map(|ix| members.id(*ix)).collect();
        let gone: Vec<MemberId> = self.targets.keys().filter(|id| !ids.contains(id)).copied().collect();
        for id in gone {
            let target = self.targets.remove(&id).expect("it was just listed");
            self.queue.remove(&(target.at(), id));
        }
        let unproven = if self.is_isolated() { REACHED_ANSWERS } else { 0 };
        for (ix, (rings, behind)) in watched {
            let (id, note) = (members.id(*ix), &members.peer(*ix).note);
            let (rings, enabled) = (*rings, note.mask());
            let turn = || next_turn(members.params(), &id, rings, enabled, now);
            let fresh = || Target {
                epoch: note.epoch(),
                rings,
                enabled,
                // If the member before it is accused, nobody else may be watching it: ping it at once.
                next: if *behind { now.mono } else { turn() },
                pending: None,
                missed: VecDeque::new(),
                acked: None,
                misses: 0,
                first_miss: now.mono,
                unproven,
                pinged: now.mono,
                is_live: true,
                loss: None,
                is_degraded: false,
                is_escalated: false,
                in_time: None,
                round_trip: RoundTrip::default(),
            };
            let target = self.targets.get_or_insert_with(id, fresh);
            let before = target.at();
            (target.is_degraded, target.is_live) = (note.degraded(), members.is_live(*ix));
            if target.epoch != note.epoch() {
                (target.epoch, target.misses) = (note.epoch(), 0);
                if target.is_escalated {
                    target.in_time = Some(false); // it is alive: only its link was silent
                }
            }
            if (target.rings, target.enabled) != (rings, enabled) {
                (target.rings, target.enabled) = (rings, enabled);
                target.next = target.next.min(turn());
            }
            if target.at() != before {
                self.queue.remove(&(before, id));
            }
            self.queue.insert((target.at(), id));
        }
    }

    // ---- pings and misses -----------------------------------------------------------------------------------------

    /// When the next step is due.
    pub(crate) fn next(&self) -> Option<Mono> {
        self.queue.first().map(|(at, _)| *at)
    }

    /// The next step that is due. After [`Step::Ping`], call [`Detector::on_ping`] or
    /// [`Detector::dial_in_place_of_ping`].
    pub(crate) fn poll(&mut self, params: &Params, now: Now) -> Option<Step> {
        loop {
            let (at, id) = self.queue.first().copied().filter(|(at, _)| *at <= now.mono)?;
            self.queue.remove(&(at, id));
            let step = self.look_at(&id, params, now);
            let target = self.targets.get(&id)?;
            self.queue.insert((target.at(), id));
            if step.is_some() {
                return step;
            }
        }
    }

    fn look_at(&mut self, id: &MemberId, params: &Params, now: Now) -> Option<Step> {
        let target = self.targets.get_mut(id)?;
        let Some(pending) = target.pending.take() else {
            target.next = now.mono + params.ping_timeout;
            return Some(Step::Ping(*id));
        };
        self.on_unreached(id, (!pending.is_dial).then_some(pending.sent), now.mono);
        let is_isolated = self.is_isolated();
        let target = self.targets.get_mut(id)?;
        target.missed.push_back((pending.token, pending.sent));
        if target.missed.len() > LATE_PONGS_MAX {
            target.missed.pop_front();
        }
        if pending.is_alive {
            (target.misses, target.is_escalated, target.in_time) = (0, false, Some(false));
            let turn = next_turn(params, id, target.rings, target.enabled, now);
            target.next = if is_isolated { now.mono + params.ping_timeout } else { turn };
            self.add_sample(id, true, params);
            return None;
        }
        if target.is_degraded {
            target.next = next_turn(params, id, target.rings, target.enabled, now);
            return None;
        }
        mark!(R5Miss);
        self.missed += 1;
        if target.misses == 0 {
            target.first_miss = now.mono;
        }
        target.misses += 1;
        target.is_escalated = true;
        target.in_time = target.in_time.filter(|in_time| !in_time);
        self.on_miss(id, params, now.mono)
    }

    /// R5: decides what follows a miss: a fast ping, a delay, or an accusation.
    fn on_miss(&mut self, id: &MemberId, params: &Params, now: Mono) -> Option<Step> {
        let timeout = self.ping_timeout(id, params);
        // All fast pings together take no longer for a distant member than for a near one.
        let affordable = (params.ping_timeout * MISSES_MAX).as_nanos() / timeout.as_nanos().max(1);
        let needed = self.misses_needed(id, params).min(u32::try_from(affordable).unwrap_or(u32::MAX));
        self.add_sample(id, true, params);
        let target = self.targets.get(id)?;
        if target.is_live && target.misses == needed.saturating_sub(2).clamp(1, WITNESS_MISSES_MAX) {
            self.ping_witnesses(params, now);
        }
        let delay = self.accusation_delay(id, params, now);
        let target = self.targets.get_mut(id)?;
        if target.misses < needed {
            target.next = now + params.ping_timeout;
            return Some(Step::Ping(*id));
        }
        // It is pinged again later, also if it was not accused. Then a single miss is enough.
        target.misses = needed.saturating_sub(1).max(1);
        target.next = now + params.ping_timeout * 4;
        let due = target.first_miss + delay;
        if now < due {
            mark!(R5Delayed);
            target.next = target.next.min(due - timeout).max(now);
            return None;
        }
        Some(Step::Accuse(*id))
    }

    /// Pings a few other members at once, those first that were not pinged for longest. Once per Δ, but without a limit
    /// while none of them answers.
    fn ping_witnesses(&mut self, params: &Params, now: Mono) {
        if self.witnessed.is_some_and(|at| now < at + params.delta && self.answered > at) {
            return;
        }
        self.witnessed = Some(now);
        let is_idle =
            |target: &Target| target.pending.is_none() && target.misses == 0 && target.round_trip.count > 0;
        let idle = self.targets.iter().filter(|(_, target)| target.is_live && is_idle(target));
        let mut idle: Vec<(Mono, MemberId)> = idle.map(|(id, target)| (target.pinged, *id)).collect();
        idle.sort_unstable();
        for (_, id) in idle.into_iter().take(WITNESSES) {
            self.change(&id, |target| target.next = now);
        }
    }

    /// R5: how long after the first miss a member may be accused; at most the patience.
    fn accusation_delay(&self, accused: &MemberId, params: &Params, now: Mono) -> Duration {
        planted!(NoBackoff => return Duration::ZERO);
        let others = self.targets.iter().filter(|(id, target)| *id != accused && target.is_live);
        let silent = others.filter(|(_, target)| target.misses > 0).count();
        if silent >= WITNESSES_SILENT || self.has_many_suspects {
            return params.patience;
        }
        self.backoff.delay(params, now)
    }

    /// R5: an accusation was rebutted, so it was false.
    pub(crate) fn on_rebuttal(&mut self, params: &Params, now: Mono) {
        self.backoff.raise(params.patience / 2, params, now);
    }

    /// R5: this member has fallen behind by `lag`, so others may have too.
    pub(crate) fn on_lag(&mut self, lag: Duration, params: &Params, now: Mono) {
        self.backoff.raise(lag, params, now);
    }

    /// R5: how many misses in a row are enough. Follows from the median loss to all *other* watched members, never from
    /// the loss to the accused.
    fn misses_needed(&self, accused: &MemberId, params: &Params) -> u32 {
        planted!(OwnLoss => {
            return params.misses(self.targets.get(accused).and_then(|target| target.loss).unwrap_or(params.loss_ppm));
        });
        let others = self.targets.iter().filter(|(id, _)| *id != accused);
        let others: Vec<u32> = others.filter_map(|(_, target)| target.loss).collect();
        if others.len() < MEDIAN_OTHERS_MIN {
            return params.misses(params.loss_ppm);
        }
        mark!(R5Median);
        params.misses(median(others).unwrap_or_default().max(params.loss_ppm))
    }

    /// R5: how long a ping of a member may take. Follows from the median of the last round trips to all *other* watched
    /// members. If most of them answer late or not at all, the trouble is probably here, and it is the longest time.
    /// The least and the most are fixed, so a few liars matter little, even if hardly anybody else is watched. If the
    /// member's own last round trip needs more, it gets that, up to Δ/2.
    fn ping_timeout(&self, pinged: &MemberId, params: &Params) -> Duration {
        let is_other = |(id, target): &(&MemberId, &Target)| *id != pinged && target.round_trip.count > 0;
        let took = |target: &Target| match target.in_time {
            Some(true) => target.round_trip.last,
            _ => params.ping_timeout,
        };
        let others = self.targets.iter().filter(is_other).map(|(_, target)| took(target));
        let usual = median(others.collect()).map(|usual| usual * ROUND_TRIPS);
        let usual = usual
            .map_or(params.ping_timeout, |usual| usual.clamp(params.ping_timeout_min, params.ping_timeout));
        let own = self.targets.get(pinged).map(|target| target.round_trip).filter(|own| own.count > 0);
        usual.max(own.map_or(params.ping_timeout, |own| (own.last * 3 / 2).min(params.slow())))
    }

    fn add_sample(&mut self, id: &MemberId, is_lost: bool, params: &Params) {
        let Some(target) = self.targets.get_mut(id) else { return };
        let loss = target.loss.get_or_insert(params.loss_ppm);
        let new = if is_lost { 1_000_000 } else { 0 };
        *loss = *loss - (*loss >> LOSS_SHIFT) + (new >> LOSS_SHIFT);
    }

    /// A ping is sent. Returns its token.
    pub(crate) fn on_ping(&mut self, id: &MemberId, now: Mono, params: &Params) -> u64 {
        self.on_sent(id, false, now, self.ping_timeout(id, params))
    }

    /// A ping is sent, or a dial in its place. It counts as a miss after `timeout`. Returns its token.
    fn on_sent(&mut self, id: &MemberId, is_dial: bool, now: Mono, timeout: Duration) -> u64 {
        self.token += 1;
        let pending =
            Pending { token: self.token, sent: now, missed_at: now + timeout, is_dial, is_alive: false };
        self.change(id, |target| (target.pending, target.pinged) = (Some(pending), now));
        self.token
    }

    /// The dial in place of a ping failed. That is a miss at once.
    pub(crate) fn on_dial_failed(&mut self, id: &MemberId, now: Mono) {
        let missed = |pending: Pending| Pending { missed_at: now, ..pending };
        self.change(id, |target| target.pending = target.pending.map(missed));
    }

    /// Nothing was sent (the dial was withheld or has not begun, or the ping failed to leave): no miss. Tries again at
    /// `again`.
    fn on_withheld(&mut self, id: &MemberId, again: Mono) {
        self.change(id, |target| (target.pending, target.next) = (None, again));
    }

    /// The ping with this token was never sent.
    pub(crate) fn on_unsent(&mut self, token: u64, now: Mono, params: &Params) {
        let is_it = |target: &Target| target.pending.is_some_and(|pending| pending.token == token);
        let hit = self.targets.iter().find(|(_, target)| is_it(target)).map(|(id, _)| *id);
        hit.into_iter().for_each(|id| self.on_withheld(&id, now + params.ping_timeout));
    }

    /// A pong came, in time or late. Returns whether it answers a ping of this member, and the round trip if that was not
    /// measured before.
    pub(crate) fn on_pong(
        &mut self,
        id: &MemberId,
        token: u64,
        now: Now,
        params: &Params,
    ) -> (bool, Option<Duration>) {
        let Some(target) = self.targets.get_mut(id) else { return (false, None) };
        if let Some(at) = target.missed.iter().position(|(missed, _)| *missed == token) {
            let took = target.missed.remove(at).map(|(_, sent)| now.mono.since(sent));
            took.into_iter().for_each(|took| target.round_trip.add(took));
            // Somebody on the path may have held an old pong back, to release it after a crash.
            if took.is_some_and(|took| took <= params.answer_time) {
                self.on_late_answer(id);
            }
            return (true, took);
        }
        if target.acked.take_if(|acked| *acked == token).is_some() {
            return (true, None);
        }
        let Some(pending) = target.pending.filter(|pending| pending.token == token) else {
            return (false, None);
        };
        let took = now.mono.since(pending.sent);
        self.on_answer(id, took, now, params);
        (true, Some(took))
    }

    /// The peer acknowledged the last ping, or something that was sent after it. Returns whether that is the first answer
    /// to that ping.
    pub(crate) fn on_acked(&mut self, id: &MemberId, took: Duration, now: Now, params: &Params) -> bool {
        self.has_acks = true;
        // R8: on a busy link some later packet is acknowledged in time even at 80 % loss. Only pongs end an isolation.
        let is_isolated = self.is_isolated();
        let Some(target) = self.targets.get_mut(id) else { return false };
        let Some(pending) = target.pending.filter(|_| !is_isolated) else {
            self.on_late_answer(id);
            return false;
        };
        mark!(R5AckedOnly);
        target.acked = Some(pending.token);
        self.on_answer(id, took, now, params);
        true
    }

    /// Whether an acknowledgement is enough as the answer to the next ping. After a miss, and during an isolation, a
    /// pong is wanted too.
    pub(crate) fn is_acked(&self, id: &MemberId) -> bool {
        self.has_acks
            && !self.is_isolated()
            && self.targets.get(id).is_some_and(|target| !target.is_escalated)
    }

    /// The last ping is answered in time.
    fn on_answer(&mut self, id: &MemberId, took: Duration, now: Now, params: &Params) {
        self.answered = now.mono;
        self.change(id, |target| {
            (target.pending, target.misses) = (None, 0);
            (target.in_time, target.is_escalated) = (Some(!target.is_escalated), false);
            target.next = next_turn(params, id, target.rings, target.enabled, now);
            target.round_trip.add(took);
        });
        self.add_sample(id, false, params);
        self.on_reached(id, now.mono);
    }

    /// A sign of life that does not answer the last ping in time.
    fn on_late_answer(&mut self, id: &MemberId) {
        let Some(target) = self.targets.get_mut(id) else { return };
        target.misses = 0;
        if target.is_escalated {
            target.in_time = Some(false);
        }
        if let Some(pending) = &mut target.pending {
            pending.is_alive = true;
        }
    }

    /// R5: `accused` may have crashed, and missed its turn to ping others. So whoever has the next turn pings them at
    /// once. If all their monitors did, too many would accuse them at the same time, and no accusation would reach all.
    pub(crate) fn on_accused(&mut self, accused: &MemberId, members: &Membership, now: Now) {
        let params = members.params();
        let next_turns = now.mono + params.ping_timeout + params.ping_period;
        for ring in 0..params.rings {
            let watched = members.successors(ring, accused).find(|ix| members.is_live(*ix));
            let Some(id) = watched.map(|ix| members.id(ix)) else { continue };
            self.change(&id, |target| {
                if next_turn(params, &id, target.rings, target.enabled, now) < next_turns {
                    mark!(R5MissedTurn);
                    target.next = target.next.min(now.mono);
                }
            });
        }
    }

    /// The link to it is up. Forgets its misses, and pings it at once.
    pub(crate) fn on_link_up(&mut self, id: &MemberId, now: Mono) {
        self.change(id, |target| {
            (target.pending, target.misses, target.is_escalated, target.next) = (None, 0, false, now);
            target.missed.clear();
        });
    }

    /// R4: this process was stalled. Everything that waits for an answer waits longer by `stretch`.
    pub(crate) fn on_stall(&mut self, stretch: Duration) {
        self.queue.clear();
        for (id, target) in self.targets.iter_mut() {
            target.first_miss = target.first_miss + stretch;
            if let Some(pending) = &mut target.pending {
                pending.missed_at = pending.missed_at + stretch;
            }
            self.queue.insert((target.at(), *id));
        }
    }

    /// Changes a target, and its place in the queue.
    fn change(&mut self, id: &MemberId, change: impl FnOnce(&mut Target)) {
        let Some(target) = self.targets.get_mut(id) else { return };
        self.queue.remove(&(target.at(), *id));
        change(target);
        self.queue.insert((target.at(), *id));
    }

    // ---- accusations ----------------------------------------------------------------------------------------------

    /// R5: the rings on which a silent member is to be accused: those on which this member is its closest live predecessor.
    ///
    /// R6: a quarantined member is accused too. Otherwise a crashed one would return when its quarantine ends.
    pub(crate) fn rings_to_accuse(&self, silent: &MemberId, members: &Membership) -> Vec<(Ix, u8)> {
        let Some(ix) = members.ix(silent) else { return Vec::new() };
        if !members.is_live(ix) && !members.is_quarantined(ix) {
            return Vec::new();
        }
        let is_mine = |ring: &u8| {
            members.predecessor(*ring, silent).is_some_and(|before| members.id(before) == self.me)
        };
        members.peer(ix).note.mask().rings().filter(is_mine).map(|ring| (ix, ring)).collect()
    }

    /// Takes the accusations that this member owes (R6), to sign them now.
    pub(crate) fn take_owed(&mut self) -> Vec<(Ix, u8)> {
        core::mem::take(&mut self.owed)
    }

    /// Puts off an accusation: it is signed later.
    pub(crate) fn owe(&mut self, accused: Ix, ring: u8) {
        self.owed.push((accused, ring));
    }

    pub(crate) fn owes(&self) -> bool {
        !self.owed.is_empty()
    }
}

/// The middle one; of an even number, the greater of the two. `None` if there are none.
fn median<T: Copy + Ord>(mut all: Vec<T>) -> Option<T> {
    let middle = all.len() / 2;
    (!all.is_empty()).then(|| *all.select_nth_unstable(middle).1)
}

impl Target {
    /// When it is due: at the timeout of a ping without an answer, or when the next one is sent.
    fn at(&self) -> Mono {
        self.pending.map_or(self.next, |pending| pending.missed_at)
    }
}

#[cfg(test)]
mod tests;
