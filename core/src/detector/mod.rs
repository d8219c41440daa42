//! The failure detector: decides which members to monitor and when to accuse an unresponsive member
//! (R5, R6).
//!
//! [`survey`] selects the members to monitor, and [`turns`] schedules each monitor's pings. A ping
//! that times out is a miss and triggers fast retries. After enough consecutive misses, the member
//! is accused. The threshold is derived from the loss rate that this monitor measures to all
//! *other* members, so that a member cannot train its monitors to be more tolerant by deliberately
//! dropping pings.
//!
//! **Acknowledgements.** The transport acknowledges each ping, and the acknowledgement counts as a
//! response, like a pong. It is authenticated, and comes from the peer's process rather than its
//! operating system. If a member's transport responds but its core does not, the core is
//! overloaded: slow, but alive. A pong is only sent if it carries new information, which saves a
//! third of all idle traffic. If the transport does not report acknowledgements, pings request
//! pongs.
//!
//! **Late responses.** A pong may arrive after its ping has been counted as a miss. It proves
//! liveness and resets the consecutive misses, but the ping still counts as lost. Thus, if round
//! trips take longer than the ping timeout, the miss threshold soon rises above the number of
//! misses that occur before a late pong arrives. The round-trip time is recorded as usual;
//! otherwise links that are too slow for the network's Δ would go undetected.
//!
//! **Timeouts.** The ping timeout is likewise derived from the round-trip times to all *other*
//! members. Monitors wait longer when all members are slow, for example on a busy machine, or when
//! their own links are poor. A distant member gets a timeout that covers its own round-trip time,
//! up to Δ/2, so a member that delays its responses only slows the detection of its own crash.
//!
//! **Overload.** An accusation is delayed by up to one patience after signs of overload
//! ([`backoff`]), and while many members are unresponsive or suspected at the same time. To detect
//! this, a monitor pings a few *witnesses* before accusing.

mod backoff;
mod connections;
pub(crate) mod join_burst;
mod statistics;
mod survey;
mod turns;

pub use statistics::{Monitored, RecentPings, RoundTrip};

use crate::{
    MemberId, Mono, Now,
    limits::{
        DETECTION_SLOWDOWN_MAX, DIAL_PINGS, LATE_PONGS_MAX, MEDIAN_OTHERS_MIN, MISSES_MAX,
        SUSPECTS_SHARE, WITNESS_MISSES_MAX, WITNESSES, WITNESSES_SILENT,
    },
    membership::{Ix, Membership, Touched},
    params::{PATIENCE_MAX, Params},
    records::mask::Mask,
    util::id_map::{IdMap, IdSet},
};
use alloc::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    vec::Vec,
};
use backoff::Backoff;
use connections::Schedule;
use core::time::Duration;
use survey::{Assignment, Survey};
use turns::next_turn;

/// Weight of a new sample in a loss estimate: 1/16.
const LOSS_SHIFT: u32 = 4;
/// Ping timeout as a multiple of the median round-trip time.
const RTT_MULTIPLIER: u32 = 4;

/// The next step to take for a monitored member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Ping(MemberId),
    /// The member has missed enough consecutive pings to be accused.
    Accuse(MemberId),
}

/// The failure detector.
#[derive(Debug)]
pub(crate) struct Detector {
    me: MemberId,
    targets: IdMap<Target>,
    /// Targets, ordered by their next deadline.
    queue: BTreeSet<(Mono, MemberId)>,

    /// The token of the last ping.
    token: u64,
    neighbours: IdSet,
    successors: IdSet,
    predecessors: Vec<Ix>,
    has_new_successors: bool,
    /// All members visited by the last survey, sorted. The survey stays valid until one of them
    /// changes.
    visited: Vec<Ix>,
    schedule: Schedule,
    /// Accusations that this member has yet to sign (R6).
    pending_accusations: Vec<(Ix, u8)>,
    missed: u64,
    /// Whether the transport reports acknowledgements.
    has_acks: bool,
    backoff: Backoff,
    /// Times of the last witness ping and of the last timely response to any ping.
    last_witness_ping: Option<Mono>,
    last_response: Mono,
    /// Whether many members are currently suspected.
    has_many_suspects: bool,
    /// Whether a member has been reported as too distant for the preset.
    has_distant_member: bool,
}

/// The state of a monitored member.
#[derive(Debug)]
struct Target {
    /// Epoch of the member's note. A new note resets the misses.
    epoch: u64,
    /// Rings on which the member is monitored, and rings enabled in its mask.
    rings: Mask,
    enabled: Mask,
    next: Mono,
    /// Time of this member's next turn, which `next` precedes if there is a reason to ping sooner.
    turn: Mono,
    /// Counts the turns, from an arbitrary start.
    turns: u8,
    pending: Option<Pending>,
    /// The missed pings whose pongs may still arrive.
    missed: VecDeque<MissedPing>,
    /// Token of the last ping that was acknowledged before any pong for it arrived.
    acked: Option<u64>,
    misses: u32,
    /// Time of the first of the consecutive misses.
    first_miss: Mono,
    /// Time of the last ping.
    pinged: Mono,
    /// Time of the member's last response, link or new note.
    heard: Mono,
    /// Last time at which R12 did not allow another dial.
    rate_limited: Option<Mono>,
    /// Estimated ping loss in ppm, or `None` before the first sample.
    loss: Option<u32>,
    /// Whether a ping has been missed with no pong received since.
    is_escalated: bool,
    /// Whether the last response was timely. `None` if unknown, or if a member that always
    /// responded in time has gone silent and may have crashed.
    in_time: Option<bool>,
    round_trip: RoundTrip,
    recent: RecentPings,
}

/// An outstanding ping, or a dial in place of a ping.
#[derive(Clone, Copy, Debug)]
struct Pending {
    token: u64,
    sent: Mono,
    missed_at: Mono,
    /// For a dial that is still running, the time at which it started.
    dialed: Option<Mono>,
    /// Whether the member has shown that it is alive without responding to this ping.
    is_alive: bool,
}

/// A ping that has timed out.
#[derive(Clone, Copy, Debug)]
struct MissedPing {
    token: u64,
    sent: Mono,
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
            visited: Vec::new(),
            schedule: Schedule::new(is_reachable, now),
            pending_accusations: Vec::new(),
            missed: 0,
            has_acks: false,
            backoff: Backoff::default(),
            last_witness_ping: None,
            last_response: now,
            has_many_suspects: false,
            has_distant_member: false,
        }
    }

    // ---- monitored members ----

    /// Returns the gossip peers: the closest predecessor and successor on each ring that are not
    /// skippable, and any accused members in between.
    pub(crate) fn neighbours(&self) -> &IdSet {
        &self.neighbours
    }

    pub(crate) fn is_neighbour(&self, id: &MemberId) -> bool {
        self.neighbours.contains(id)
    }

    /// Handles membership changes, recomputing the monitored members if any change affects them.
    pub(crate) fn on_changes(&mut self, changes: &Touched, members: &Membership, now: Now) {
        let suspects = members.suspects().len();
        self.has_many_suspects =
            suspects > WITNESSES_SILENT && suspects * SUSPECTS_SHARE >= members.non_skippable();

        if !changes.any_of(&self.visited) {
            debug_assert!(self.is_current(members), "untracked change invalidated the survey");
            return;
        }

        let survey = Survey::new(members, &self.me);
        self.neighbours = survey.neighbours.iter().map(|ix| members.id(*ix)).collect();
        self.successors = survey.successors.iter().map(|ix| members.id(*ix)).collect();
        self.has_new_successors = true;
        self.on_links_changed();

        self.update_targets(members, &survey.monitored, now);
        self.visited = survey.visited;
        self.pending_accusations = survey.pending_accusations;
        self.predecessors = survey.predecessors;
    }

    /// Returns `true` if a new survey would give the same result.
    fn is_current(&self, members: &Membership) -> bool {
        let survey = Survey::new(members, &self.me);

        let is_monitored = |(ix, assignment): (&Ix, &Assignment)| {
            let note = &members.peer(*ix).note;
            self.targets.get(&note.id()).is_some_and(|target| {
                target.rings == assignment.rings
                    && target.enabled == note.mask()
                    && target.epoch == note.epoch()
            })
        };
        let is_same = |seen: &[Ix], stored: &IdSet| {
            seen.len() == stored.len() && seen.iter().all(|ix| stored.contains(&members.id(*ix)))
        };

        is_same(&survey.neighbours, &self.neighbours)
            && is_same(&survey.successors, &self.successors)
            && survey.predecessors == self.predecessors
            && survey.monitored.len() == self.targets.len()
            && survey.monitored.iter().all(is_monitored)
    }

    /// Adds, updates and removes targets to match a survey.
    fn update_targets(
        &mut self,
        members: &Membership,
        monitored: &BTreeMap<Ix, Assignment>,
        now: Now,
    ) {
        let ids: BTreeSet<MemberId> = monitored.keys().map(|ix| members.id(*ix)).collect();
        let gone: Vec<MemberId> =
            self.targets.keys().filter(|id| !ids.contains(id)).copied().collect();
        for id in gone {
            let target = self.targets.remove(&id).expect("id was collected from `targets` above");
            self.queue.remove(&(target.deadline(), id));
        }

        for (ix, assignment) in monitored {
            self.monitor(*ix, *assignment, members, now);
        }
    }

    /// Starts to monitor a member, or updates its target with its current note and rings.
    fn monitor(&mut self, ix: Ix, assignment: Assignment, members: &Membership, now: Now) {
        let id = members.id(ix);
        let note = &members.peer(ix).note;
        let rings = assignment.rings;
        let enabled = note.mask();
        let turn = || next_turn(members.params(), &id, rings, enabled, now);

        let new_target = || Target {
            epoch: note.epoch(),
            rings,
            enabled,
            // If the preceding member is accused, this target may be unmonitored, so ping it
            // immediately.
            next: if assignment.follows_suspect { now.mono } else { turn() },
            turn: turn(),
            turns: id.0[4] ^ self.me.0[4],
            pending: None,
            missed: VecDeque::new(),
            acked: None,
            misses: 0,
            first_miss: now.mono,
            pinged: now.mono,
            heard: now.mono,
            rate_limited: None,
            loss: None,
            is_escalated: false,
            in_time: None,
            round_trip: RoundTrip::default(),
            recent: RecentPings::default(),
        };
        let target = self.targets.get_or_insert_with(id, new_target);
        let old_deadline = target.deadline();

        if target.epoch != note.epoch() {
            target.epoch = note.epoch();
            target.heard = now.mono;
            target.misses = 0;
            if target.is_escalated {
                // The member is alive; only its link was unresponsive.
                target.in_time = Some(false);
            }
        }

        if target.rings != rings || target.enabled != enabled {
            target.rings = rings;
            target.enabled = enabled;
            target.turn = target.turn.min(turn());
            target.next = target.next.min(turn());
        }

        if target.deadline() != old_deadline {
            self.queue.remove(&(old_deadline, id));
        }
        self.queue.insert((target.deadline(), id));
    }

    // ---- pings and misses ----

    /// Returns the time at which the next step is due.
    pub(crate) fn next(&self) -> Option<Mono> {
        self.queue.first().map(|(at, _)| *at)
    }

    /// Returns the next step that is due. After [`Step::Ping`], call [`Detector::on_ping`] or
    /// [`Detector::dial_in_place_of_ping`].
    pub(crate) fn poll(&mut self, params: &Params, now: Now) -> Option<Step> {
        loop {
            let (at, id) = self.queue.first().copied().filter(|(at, _)| *at <= now.mono)?;
            self.queue.remove(&(at, id));

            let step = self.poll_target(&id, params, now);
            let target = self.targets.get(&id)?;
            self.queue.insert((target.deadline(), id));

            if step.is_some() {
                return step;
            }
        }
    }

    /// Handles a target's deadline: its next ping is due, or its outstanding ping has timed out.
    fn poll_target(&mut self, id: &MemberId, params: &Params, now: Now) -> Option<Step> {
        let target = self.targets.get_mut(id)?;
        let Some(pending) = target.pending.take() else {
            if target.next == target.turn {
                target.turns = target.turns.wrapping_add(1);
                if target.skips_turn(params) {
                    target.await_turn(id, params, now);
                    return None;
                }
            }

            target.next = now.mono + params.ping_timeout;
            return Some(Step::Ping(*id));
        };

        // A dial's timeout is recomputed, so that it is extended only while the slowdown lasts
        // (R34).
        let dial_timeout = params.stretch(params.ping_timeout * DIAL_PINGS);
        let dial_ends = pending.dialed.map(|at| at + dial_timeout);
        if let Some(end) = dial_ends
            && end > now.mono
            && !target.is_overdue(params, now.mono)
        {
            let missed_at = end.min(now.mono + params.delta);
            target.pending = Some(Pending { missed_at, ..pending });
            return None;
        }

        target.missed.push_back(MissedPing { token: pending.token, sent: pending.sent });
        if target.missed.len() > LATE_PONGS_MAX {
            target.missed.pop_front();
        }

        if pending.is_alive {
            target.misses = 0;
            target.is_escalated = false;
            target.in_time = Some(false);
            target.await_turn(id, params, now);
            self.add_sample(id, true, params);
            return None;
        }

        mark!(R5Miss);
        self.missed += 1;
        target.count_miss(params, now.mono);
        self.on_miss(id, params, now.mono)
    }

    /// Handles a miss by retrying the ping, delaying, or accusing the member (R5).
    fn on_miss(&mut self, id: &MemberId, params: &Params, now: Mono) -> Option<Step> {
        // Cap the retries so that, in total, they take no longer for a distant member than for a
        // nearby one.
        let timeout = self.ping_timeout(id, params);
        let retry_time = params.stretch(params.ping_timeout * MISSES_MAX);
        let max_misses = retry_time.as_nanos() / timeout.as_nanos().max(1);
        let max_misses = u32::try_from(max_misses).unwrap_or(u32::MAX);
        let needed = self.misses_needed(id, params).min(max_misses);
        self.add_sample(id, true, params);

        // Witnesses are pinged ahead of the accusation, because their silence delays it.
        let target = self.targets.get(id)?;
        if target.misses == needed.saturating_sub(2).clamp(1, WITNESS_MISSES_MAX) {
            self.ping_witnesses(params, now);
        }

        let delay = params.stretch(self.accusation_delay(id, params, now));
        let target = self.targets.get_mut(id)?;
        let is_overdue = target.is_overdue(params, now);
        if target.misses < needed && !is_overdue {
            target.next = now + params.ping_timeout;
            return Some(Step::Ping(*id));
        }

        // Ping the member again later, whether or not it is accused now. One more miss then reaches
        // the threshold again.
        target.misses = needed.saturating_sub(1).max(1);
        target.next = now + params.stretch(params.ping_timeout * 4);

        let due = target.first_miss + delay;
        if now < due && !is_overdue {
            mark!(R5Delayed);
            target.next = target.next.min(due - timeout).max(now);
            return None;
        }

        Some(Step::Accuse(*id))
    }

    /// Immediately pings a few other members, least recently pinged first. Limited to once per Δ,
    /// unless none of them responds.
    fn ping_witnesses(&mut self, params: &Params, now: Mono) {
        let has_recent_witness = self
            .last_witness_ping
            .is_some_and(|at| now < at + params.stretch(params.delta) && self.last_response > at);
        if has_recent_witness {
            return;
        }
        self.last_witness_ping = Some(now);

        let is_idle = |target: &Target| {
            target.pending.is_none() && target.misses == 0 && target.round_trip.count > 0
        };
        let idle = self.targets.iter().filter(|(_, target)| is_idle(target));
        let mut idle: Vec<(Mono, MemberId)> =
            idle.map(|(id, target)| (target.pinged, *id)).collect();
        idle.sort_unstable();

        for (_, id) in idle.into_iter().take(WITNESSES) {
            self.update_target(&id, |target| target.next = now);
        }
    }

    /// Returns the delay between the first miss and an accusation, at most the patience (R5).
    fn accusation_delay(&self, accused: &MemberId, params: &Params, now: Mono) -> Duration {
        planted!(NoBackoff => return Duration::ZERO);
        let others = self.targets.iter().filter(|(id, _)| *id != accused);
        let silent = others.filter(|(_, target)| target.misses > 0).count();
        if silent >= WITNESSES_SILENT || self.has_many_suspects {
            return params.patience;
        }

        self.backoff.delay(params, now)
    }

    /// Raises the backoff, because a rebuttal has shown an accusation to be false (R5).
    pub(crate) fn on_rebuttal(&mut self, params: &Params, now: Mono) {
        self.backoff.raise(params.patience / 2, params, now);
    }

    /// Returns the number of consecutive misses required for an accusation (R5). It is derived from
    /// the median loss to all *other* monitored members, never from the loss to the accused.
    fn misses_needed(&self, accused: &MemberId, params: &Params) -> u32 {
        planted!(OwnLoss => return params.misses(self.loss_of(accused).unwrap_or(params.loss_ppm)));
        let others = self.targets.iter().filter(|(id, _)| *id != accused);
        let losses: Vec<u32> = others.filter_map(|(_, target)| target.loss).collect();
        if losses.len() < MEDIAN_OTHERS_MIN {
            return params.misses(params.loss_ppm);
        }

        mark!(R5Median);
        params.misses(median(losses).unwrap_or_default().max(params.loss_ppm))
    }

    /// Returns the ping timeout for a member (R5), derived from the median of the latest round-trip
    /// times to all *other* monitored members. If most of them respond late or not at all, the
    /// problem is probably local and the maximum timeout applies. The bounds are fixed, so a few
    /// attackers have little influence even if few other members are monitored. The timeout is
    /// extended, up to Δ/2, if the member's own latest round-trip time requires it.
    fn ping_timeout(&self, pinged: &MemberId, params: &Params) -> Duration {
        let min = params.stretch(params.ping_timeout_min);
        let max = params.stretch(params.ping_timeout);

        let is_other =
            |(id, target): &(&MemberId, &Target)| *id != pinged && target.round_trip.count > 0;
        let rtt = |target: &Target| match target.in_time {
            Some(true) => target.round_trip.last,
            _ => params.ping_timeout,
        };
        let others = self.targets.iter().filter(is_other).map(|(_, target)| rtt(target));
        let median_rtt = median(others.collect());
        let usual_timeout = median_rtt.map_or(max, |rtt| (rtt * RTT_MULTIPLIER).clamp(min, max));

        let own =
            self.targets.get(pinged).map(|target| target.round_trip).filter(|own| own.count > 0);
        let own_timeout = own.map_or(max, |own| (own.last * 3 / 2).min(params.slow_rtt()));

        usual_timeout.max(own_timeout)
    }

    /// Updates the moving average of a member's ping loss.
    fn add_sample(&mut self, id: &MemberId, is_lost: bool, params: &Params) {
        let Some(target) = self.targets.get_mut(id) else { return };
        let loss = target.loss.get_or_insert(params.loss_ppm);
        let sample_ppm = if is_lost { 1_000_000 } else { 0 };
        *loss = *loss - (*loss >> LOSS_SHIFT) + (sample_ppm >> LOSS_SHIFT);
    }

    /// Records that a ping was sent, and returns its token.
    pub(crate) fn on_ping(&mut self, id: &MemberId, now: Mono, params: &Params) -> u64 {
        self.on_sent(id, now, self.ping_timeout(id, params))
    }

    /// Records a ping, or a dial in place of a ping, that counts as a miss after `timeout`. Returns
    /// its token.
    fn on_sent(&mut self, id: &MemberId, now: Mono, timeout: Duration) -> u64 {
        self.token += 1;
        let token = self.token;

        let missed_at = now + timeout;
        let pending = Pending { token, sent: now, missed_at, dialed: None, is_alive: false };
        self.update_target(id, |target| {
            target.pending = Some(pending);
            target.pinged = now;
        });
        token
    }

    /// Waits for a dial in place of a ping, which may have `started` earlier.
    fn await_dial(&mut self, id: &MemberId, started: Mono, params: &Params, now: Mono) {
        let end = started + params.ping_timeout * DIAL_PINGS;
        let overdue_at = self.targets.get(id).and_then(|target| target.overdue_at(params));
        let remaining = overdue_at.map_or(end, |at| at.min(end)).since(now);
        self.on_sent(id, now, remaining.max(params.stretch(params.ping_timeout)));

        if let Some(pending) = self.targets.get_mut(id).and_then(|target| target.pending.as_mut()) {
            pending.dialed = Some(started);
        }
    }

    /// Handles the failure of a dial made in place of a ping, which immediately counts as a miss.
    pub(crate) fn on_dial_failed(&mut self, id: &MemberId, now: Mono) {
        let missed = |pending: Pending| Pending { missed_at: now, dialed: None, ..pending };
        self.update_target(id, |target| target.pending = target.pending.map(missed));
    }

    /// Schedules a retry without counting a miss, because nothing was sent: the dial was
    /// rate-limited or has not started, or the ping could not be sent.
    fn on_withheld(&mut self, id: &MemberId, retry_at: Mono) {
        self.update_target(id, |target| {
            target.pending = None;
            target.next = retry_at;
        });
    }

    /// Handles a failure to send the ping identified by `token`.
    pub(crate) fn on_unsent(&mut self, token: u64, now: Mono, params: &Params) {
        let has_token =
            |target: &Target| target.pending.is_some_and(|pending| pending.token == token);
        let pinged = self.targets.iter().find(|(_, target)| has_token(target)).map(|(id, _)| *id);
        if let Some(id) = pinged {
            self.on_withheld(&id, now + params.ping_timeout);
        }
    }

    /// Handles a timely or late pong. Returns whether it matches a ping sent by this member, and
    /// the round-trip time unless that has already been measured.
    pub(crate) fn on_pong(
        &mut self,
        id: &MemberId,
        token: u64,
        now: Now,
        params: &Params,
    ) -> (bool, Option<Duration>) {
        let Some(target) = self.targets.get_mut(id) else { return (false, None) };

        if let Some(missed) = target.take_missed(token) {
            let rtt = now.mono.since(missed.sent);
            target.round_trip.add(rtt);

            // An on-path attacker may have withheld an old pong in order to release it after a
            // crash.
            if rtt <= params.stretch(params.rebuttal_timeout) {
                self.on_late_response(id);
            }
            return (true, Some(rtt));
        }

        // The acknowledgement has already counted as the response.
        if target.acked == Some(token) {
            target.acked = None;
            return (true, None);
        }

        let Some(pending) = target.pending.filter(|pending| pending.token == token) else {
            return (false, None);
        };
        let rtt = now.mono.since(pending.sent);
        self.on_response(id, rtt, now, params);
        (true, Some(rtt))
    }

    /// Handles an acknowledgement of the last ping or a later packet. Returns `true` if it is the
    /// first response to that ping.
    pub(crate) fn on_acked(
        &mut self,
        id: &MemberId,
        rtt: Duration,
        now: Now,
        params: &Params,
    ) -> bool {
        self.has_acks = true;
        let Some(target) = self.targets.get_mut(id) else { return false };
        let Some(pending) = target.pending else {
            self.on_late_response(id);
            return false;
        };

        mark!(R5AckedOnly);
        target.acked = Some(pending.token);
        self.on_response(id, rtt, now, params);
        true
    }

    /// Returns `true` if an acknowledgement is a sufficient response to the next ping. After a
    /// miss, a pong is also required.
    pub(crate) fn is_acked(&self, id: &MemberId) -> bool {
        self.has_acks && self.targets.get(id).is_some_and(|target| !target.is_escalated)
    }

    /// Handles a timely response to the last ping.
    fn on_response(&mut self, id: &MemberId, rtt: Duration, now: Now, params: &Params) {
        self.last_response = now.mono;
        self.update_target(id, |target| {
            target.pending = None;
            target.heard = now.mono;
            target.misses = 0;

            if !target.is_escalated && params.slowdown == 1 {
                target.recent.add(false);
            }
            target.in_time = Some(!target.is_escalated);
            target.is_escalated = false;

            target.await_turn(id, params, now);
            target.round_trip.add(rtt);
        });
        self.add_sample(id, false, params);
    }

    /// Handles evidence of liveness other than a timely response to the last ping.
    fn on_late_response(&mut self, id: &MemberId) {
        let Some(target) = self.targets.get_mut(id) else { return };
        target.misses = 0;
        if target.is_escalated {
            target.in_time = Some(false);
        }
        if let Some(pending) = &mut target.pending {
            pending.is_alive = true;
        }
    }

    /// Pings the successors of `accused`, which may have crashed and missed its turn to ping them
    /// (R5). Only the monitor whose turn is next does so. If all of their monitors did, too many
    /// would accuse them at the same time, and no accusation would reach every member.
    pub(crate) fn on_accused(&mut self, accused: &MemberId, members: &Membership, now: Now) {
        let params = members.params();
        let next_turns = now.mono + params.ping_timeout + params.ping_period;

        for ring in 0..params.rings {
            let monitored = members.successor(ring, accused);
            let Some(id) = monitored.map(|ix| members.id(ix)) else { continue };
            self.update_target(&id, |target| {
                if next_turn(params, &id, target.rings, target.enabled, now) < next_turns {
                    mark!(R5MissedTurn);
                    target.next = target.next.min(now.mono);
                }
            });
        }
    }

    /// Handles a new link to a member by resetting its misses and pinging it immediately.
    pub(crate) fn on_link_up(&mut self, id: &MemberId, now: Mono) {
        self.update_target(id, |target| {
            target.pending = None;
            target.misses = 0;
            target.is_escalated = false;
            target.next = now;
            target.heard = now;
            target.missed.clear();
        });
    }

    /// Modifies a target and updates its position in the queue.
    fn update_target(&mut self, id: &MemberId, update: impl FnOnce(&mut Target)) {
        let Some(target) = self.targets.get_mut(id) else { return };
        self.queue.remove(&(target.deadline(), *id));
        update(target);
        self.queue.insert((target.deadline(), *id));
    }

    // ---- accusations ----

    /// Returns the rings on which to accuse an unresponsive member: those on which this member is
    /// its closest predecessor that is not skippable (R5).
    pub(crate) fn rings_to_accuse(&self, silent: &MemberId, members: &Membership) -> Vec<(Ix, u8)> {
        let Some(ix) = members.ix(silent) else { return Vec::new() };
        let is_mine = |ring: &u8| {
            members.predecessor(*ring, silent).is_some_and(|before| members.id(before) == self.me)
        };
        members.peer(ix).note.mask().rings().filter(is_mine).map(|ring| (ix, ring)).collect()
    }

    /// Takes the pending accusations (R6) for signing.
    pub(crate) fn take_pending_accusations(&mut self) -> Vec<(Ix, u8)> {
        core::mem::take(&mut self.pending_accusations)
    }

    pub(crate) fn defer_accusation(&mut self, accused: Ix, ring: u8) {
        self.pending_accusations.push((accused, ring));
    }

    pub(crate) fn has_pending_accusations(&self) -> bool {
        !self.pending_accusations.is_empty()
    }
}

/// Returns the median (the upper median for an even count), or `None` if `samples` is empty.
fn median<T: Copy + Ord>(mut samples: Vec<T>) -> Option<T> {
    if samples.is_empty() {
        return None;
    }

    let middle = samples.len() / 2;
    let (_, median, _) = samples.select_nth_unstable(middle);
    Some(*median)
}

impl Target {
    /// Returns the time by which the detection bound requires an accusation (R5). The latest note
    /// may have been on its way for Δ.
    fn accuse_by(&self, params: &Params) -> Mono {
        self.heard + params.stretch(params.accusation_time() - params.delta)
    }

    /// Returns that time if a rate limit has delayed the dial, which then gets only what is left.
    fn overdue_at(&self, params: &Params) -> Option<Mono> {
        (self.rate_limited >= Some(self.heard)).then(|| self.accuse_by(params))
    }

    /// Returns `true` if a rate limit has delayed the dial, and the accusation can wait no longer.
    fn is_overdue(&self, params: &Params, now: Mono) -> bool {
        self.overdue_at(params).is_some_and(|at| at <= now)
    }

    /// Records a ping that has timed out without any sign of life.
    fn count_miss(&mut self, params: &Params, now: Mono) {
        if self.misses == 0 {
            self.first_miss = now;
        }

        // A slow monitor cannot tell a lost response from one that it has not read yet.
        if !self.is_escalated && params.slowdown == 1 {
            self.recent.add(true);
        }

        self.misses += 1;
        self.is_escalated = true;
        if self.in_time == Some(true) {
            self.in_time = None;
        }
    }

    /// Removes and returns the missed ping with this token.
    fn take_missed(&mut self, token: u64) -> Option<MissedPing> {
        let at = self.missed.iter().position(|missed| missed.token == token)?;
        self.missed.remove(at)
    }

    fn await_turn(&mut self, id: &MemberId, params: &Params, now: Now) {
        self.turn = next_turn(params, id, self.rings, self.enabled, now);
        self.next = self.turn;
    }

    /// Returns `true` if the current turn is skipped. A slow monitor takes only one turn in 2, 4 or
    /// 8 (R34). Once the member has responded, it skips at most every other turn, and only if the
    /// link stays open for that long.
    fn skips_turn(&self, params: &Params) -> bool {
        let max_stride = if self.round_trip.count == 0 {
            DETECTION_SLOWDOWN_MAX
        } else if params.ping_interval() <= PATIENCE_MAX {
            2
        } else {
            1
        };
        self.turns.trailing_zeros() < params.slowdown.min(max_stride).ilog2()
    }

    /// Returns the target's next deadline: the timeout of the outstanding ping, or the time of the
    /// next ping.
    fn deadline(&self) -> Mono {
        self.pending.map_or(self.next, |pending| pending.missed_at)
    }
}

#[cfg(ifrit_bug)]
impl Detector {
    fn loss_of(&self, member: &MemberId) -> Option<u32> {
        self.targets.get(member)?.loss
    }
}

#[cfg(test)]
mod tests;
