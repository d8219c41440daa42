//! The pings and probe trains of one monitored member (R1).

use super::{
    statistics::{Monitored, RecentPings, RoundTrip},
    survey::Assignment,
    turns::next_turn,
};
use crate::{
    MemberId, Mono, Now,
    limits::{DETECTION_SLOWDOWN_MAX, DISTANT_SAMPLES, TRAIN_ROUNDS},
    params::{PATIENCE_MAX, Params},
    records::{mask::Mask, note::Note},
};
use core::time::Duration;

/// Ping timeout as a multiple of the round-trip time.
const RTT_MULTIPLIER: u32 = 4;
/// Longest interval between the pings to a silent member, as a multiple of the max round-trip time.
const RETRY_MULTIPLIER: u32 = 4;

/// A monitored member.
#[derive(Debug)]
pub(super) struct Target {
    id: MemberId,
    /// Epoch of the member's note. A new note ends its silence.
    epoch: u64,
    /// Rings on which the member is monitored, and rings enabled in its mask.
    rings: Mask,
    enabled: Mask,

    stage: Stage,
    /// Time at which the stage ends.
    deadline: Mono,
    /// Time of the local member's next turn to ping. `deadline` is earlier if there is a reason to
    /// ping sooner.
    turn: Mono,
    /// Counts the turns, from an arbitrary start.
    turns: u8,

    /// The ping of the latest turn, and the latest retry. The first is kept during the retries, so
    /// that its pong can measure even a long round trip.
    ping: Option<Ping>,
    retry: Option<Ping>,
    pinged: Mono,
    /// Whether a probe train reaches the member without a handshake or a retransmission.
    can_probe: bool,
    silence: Option<Silence>,

    round_trip: RoundTrip,
    /// The delay of the path at the last step (R25).
    path_delay: Duration,
    /// Number of consecutive round trips that were about equally long.
    steady_samples: u64,
    recent: RecentPings,
    /// The timeout of the latest missed ping, until it is known whether that ping was lost or late.
    missed: Option<Duration>,
    /// Whether the latest ping was lost, until the monitor has counted it.
    outcome: Option<bool>,
    /// Whether the pending or next ping only measures the loss, so that a miss starts no probe
    /// train.
    is_sample: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The next ping is not due yet.
    Waiting,
    /// A ping awaits its response.
    Pinged,
    /// This many rounds of the probe train have been sent.
    Probing(usize),
}

/// The time from a missed ping to the next response.
#[derive(Clone, Copy, Debug)]
struct Silence {
    since: Mono,
    misses: u32,
    /// Whether a whole probe train has gone unanswered.
    is_probed: bool,
}

/// A ping whose pong may still arrive.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ping {
    token: u64,
    pub(super) sent: Mono,
    /// Whether an acknowledgement has already counted as the response.
    pub(super) is_acked: bool,
    pong: Pong,
}

/// What is known of the pong for a ping, before it arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pong {
    Optional,
    Requested,
    /// The ping, or later data, has been acknowledged without the requested pong. The ping counts as
    /// lost, unless the pong arrives before the next ping.
    Overdue,
}

/// What a target's deadline has led to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Due {
    Nothing,
    Ping,
    /// The round of the probe train with this number, counted from 1.
    Round(usize),
    Accusation,
}

impl Target {
    /// Starts to monitor a member. `delay` is the time by which signs of overload delay the first
    /// ping to a member that follows a suspect.
    pub(super) fn new(
        me: &MemberId,
        note: &Note,
        assignment: Assignment,
        delay: Duration,
        params: &Params,
        now: Now,
    ) -> Self {
        let id = note.id();
        let turn = next_turn(params, &id, assignment.rings, note.mask(), now);

        Self {
            id,
            epoch: note.epoch(),
            rings: assignment.rings,
            enabled: note.mask(),
            stage: Stage::Waiting,
            // If the preceding member is accused, this one may be unmonitored.
            deadline: if assignment.follows_suspect { turn.min(now.mono + delay) } else { turn },
            turn,
            turns: id.0[4] ^ me.0[4],
            ping: None,
            retry: None,
            pinged: now.mono,
            can_probe: false,
            silence: None,
            round_trip: RoundTrip::default(),
            path_delay: Duration::ZERO,
            steady_samples: 0,
            recent: RecentPings::default(),
            missed: None,
            outcome: None,
            is_sample: false,
        }
    }

    pub(super) fn is_current(&self, note: &Note, rings: Mask) -> bool {
        self.rings == rings && self.enabled == note.mask() && self.epoch == note.epoch()
    }

    /// Applies the member's current note, and the rings on which it is monitored.
    pub(super) fn update(&mut self, note: &Note, rings: Mask, params: &Params, now: Now) {
        if self.rings != rings || self.enabled != note.mask() {
            self.rings = rings;
            self.enabled = note.mask();

            let turn = self.next_turn(params, now);
            self.turn = self.turn.min(turn);
            self.ping_by(turn);
        }

        if self.epoch != note.epoch() {
            self.epoch = note.epoch();
            if self.is_silent() {
                self.on_response(params, now);
            }
        }
    }

    // ---- the schedule ----

    pub(super) fn deadline(&self) -> Mono {
        self.deadline
    }

    pub(super) fn next_turn(&self, params: &Params, now: Now) -> Mono {
        next_turn(params, &self.id, self.rings, self.enabled, now)
    }

    /// Brings the next ping forward to `at`, unless a response is awaited.
    pub(super) fn ping_by(&mut self, at: Mono) {
        self.is_sample = false;
        if self.stage == Stage::Waiting {
            self.deadline = self.deadline.min(at);
        }
    }

    /// Handles the deadline. `delay` is the time by which signs of overload delay an accusation.
    pub(super) fn poll(
        &mut self,
        delay: Duration,
        path_delay: Duration,
        params: &Params,
        now: Now,
    ) -> Due {
        self.path_delay = path_delay;
        let Some(mut silence) = self.silence else { return self.poll_responsive(params, now) };

        // A slow handshake or a slow start must not look like a crash. If the probes need a
        // handshake, or the member has never responded, the monitor waits as long as a liveness
        // check takes.
        let is_quick = self.can_probe && self.is_measured();
        let delay = if is_quick { delay } else { params.check_duration() };
        let accuse_at = silence.since + params.stretch(delay);

        // The probe train, or the last ping if the train is over, is sent so that it times out just
        // when the accusation is due.
        let last_ping_at = accuse_at - self.timeout(params);
        let train: Duration = (1..TRAIN_ROUNDS).map(|round| self.spacing(round, params)).sum();
        let latest_train_at = last_ping_at - train;
        let train_at = latest_train_at.min(silence.since + params.stretch(delay) / 2);

        match self.stage {
            Stage::Waiting if !silence.is_probed && train_at <= now.mono => {
                return self.send_round(1, last_ping_at, params, now.mono);
            }
            Stage::Waiting => {
                let due = self.send_ping(params, now.mono);

                // A long timeout must not hold up the train or the accusation.
                let next_step = if silence.is_probed { accuse_at } else { train_at };
                if now.mono < next_step {
                    self.deadline = self.deadline.min(next_step);
                }
                return due;
            }
            Stage::Probing(sent) if sent < TRAIN_ROUNDS => {
                return self.send_round(sent + 1, last_ping_at, params, now.mono);
            }
            // The delay may have grown during the train, and leave time for another.
            Stage::Probing(_) => silence.is_probed = latest_train_at < now.mono,
            Stage::Pinged => silence.misses = silence.misses.saturating_add(1),
        }
        self.silence = Some(silence);
        self.stage = Stage::Waiting;

        let retry_max = params.stretch(params.max_round_trip * RETRY_MULTIPLIER);
        if silence.is_probed && accuse_at <= now.mono {
            // Keep pinging, because the local member may become the closest monitor at any time.
            // That does not matter if the target has disabled all rings on which it is monitored.
            self.turn = self.next_turn(params, now);
            self.deadline = if self.rings.count() > 0 { now.mono + retry_max } else { self.turn };
            return Due::Accusation;
        }

        mark!(R1Delayed);
        let retry_at = now.mono + now.mono.since(silence.since).min(retry_max);
        self.deadline = retry_at.min(if silence.is_probed { last_ping_at } else { train_at });
        Due::Nothing
    }

    /// Handles the deadline of a member that has responded to its previous ping.
    fn poll_responsive(&mut self, params: &Params, now: Now) -> Due {
        if self.stage == Stage::Pinged {
            // A slow monitor cannot tell a lost response from one that its socket has dropped.
            let timeout = self.deadline.since(self.pinged);
            self.missed = (params.slowdown == 1).then_some(timeout);
            self.stage = Stage::Waiting;
            if core::mem::take(&mut self.is_sample) {
                self.deadline = self.turn;
                return Due::Nothing;
            }

            mark!(R1Miss);
            self.silence = Some(Silence { since: now.mono, misses: 1, is_probed: false });
            return Due::Nothing;
        }

        // A monitor that wakes late must not spend its turn on a sample.
        self.is_sample &= now.mono < self.turn;

        if self.deadline == self.turn {
            self.turns = self.turns.wrapping_add(1);
            if self.skips_turn(params) {
                self.await_turn(params, now);
                return Due::Nothing;
            }
        }

        if self.missed.take().is_some() || self.is_pong_overdue() {
            self.record_ping(true);
        }
        self.send_ping(params, now.mono)
    }

    fn send_ping(&mut self, params: &Params, now: Mono) -> Due {
        self.stage = Stage::Pinged;
        self.deadline = now + self.timeout(params);
        Due::Ping
    }

    /// Sends a round of a train whose last round is not due before `last_at`.
    fn send_round(&mut self, round: usize, last_at: Mono, params: &Params, now: Mono) -> Due {
        let even = last_at.since(now) / (TRAIN_ROUNDS - round).max(1) as u32;
        let spacing = self.spacing(round, params).max(even);
        self.stage = Stage::Probing(round);

        // A monitor that wakes late catches up. Otherwise, each round would add its lateness to the
        // train.
        let due = if round == 1 { now } else { self.deadline };
        self.deadline =
            if round < TRAIN_ROUNDS { due + spacing } else { now + self.timeout(params) };
        Due::Round(round)
    }

    /// Returns the time from one round of the probe train to the next. The first round is nearly
    /// always answered, so the second round waits until that answer can have arrived.
    fn spacing(&self, round: usize, params: &Params) -> Duration {
        let spacing = params.stretch(params.monitor_spacing()).max(self.path_delay);
        if round > 1 {
            return spacing;
        }

        let rtt = self.round_trip.expected();
        let max =
            if rtt > params.max_round_trip { params.gossip_time } else { params.max_round_trip };
        (rtt * 3 / 2).min(params.stretch(max)).max(spacing)
    }

    fn await_turn(&mut self, params: &Params, now: Now) {
        self.turn = self.next_turn(params, now);
        self.stage = Stage::Waiting;
        self.deadline = self.turn;
        self.is_sample = false;
    }

    /// Returns the time allowed for a response. It follows the member's round trips and the delay of
    /// its path, so a member that responds late only slows the detection of its own crash.
    fn timeout(&self, params: &Params) -> Duration {
        let min = params.stretch(params.ping_timeout_min);
        let max = params.stretch(params.max_round_trip);
        if !self.path_delay.is_zero() {
            return (max + self.path_delay * 3 / 2).max(self.distant_timeout(params));
        }
        if !self.is_measured() {
            return max;
        }

        let near = self.round_trip.expected() * RTT_MULTIPLIER;
        near.clamp(min, max).max(self.distant_timeout(params))
    }

    fn distant_timeout(&self, params: &Params) -> Duration {
        (self.round_trip.expected() * 3 / 2).min(params.stretch(params.gossip_time))
    }

    /// Returns `true` if the current turn is skipped. A slow monitor takes only one turn in 2, 4 or
    /// 8 (R25). Once the member has responded, it skips at most every other turn, and only if the
    /// link stays open for that long.
    fn skips_turn(&self, params: &Params) -> bool {
        let max_stride = if !self.is_measured() {
            DETECTION_SLOWDOWN_MAX
        } else if params.ping_interval() <= PATIENCE_MAX {
            2
        } else {
            1
        };
        self.turns.trailing_zeros() < params.slowdown.min(max_stride).ilog2()
    }

    // ---- pings and responses ----

    pub(super) fn on_ping(&mut self, token: u64, can_probe: bool, now: Mono) {
        let ping = Some(Ping { token, sent: now, is_acked: false, pong: Pong::Optional });
        if self.is_silent() {
            self.retry = ping;
        } else {
            self.ping = ping;
            self.retry = None;
        }

        self.pinged = now;
        self.can_probe = can_probe;
    }

    /// Records that the ping that has just been sent requests a pong.
    pub(super) fn request_pong(&mut self) {
        if let Some(ping) = self.ping.as_mut().filter(|_| self.silence.is_none()) {
            ping.pong = Pong::Requested;
        }
    }

    /// Records that a packet from `rtt` ago has been acknowledged. QUIC can make up for a lost
    /// packet within the ping's timeout, so only a missing pong shows that loss.
    pub(super) fn check_pong(&mut self, rtt: Duration, params: &Params, now: Mono) {
        let is_timely = self.stage == Stage::Pinged && !self.is_silent();
        let is_uncounted = (is_timely && params.slowdown == 1) || self.missed.is_some();

        if let Some(ping) = &mut self.ping
            && ping.pong == Pong::Requested
            && ping.sent + rtt <= now
            && is_uncounted
        {
            ping.pong = Pong::Overdue;
            self.missed = None;
        }
    }

    fn is_pong_overdue(&self) -> bool {
        self.ping.is_some_and(|ping| ping.pong == Pong::Overdue)
    }

    /// Handles a pong. Removes and returns the ping with this token.
    pub(super) fn take_ping(&mut self, token: u64) -> Option<Ping> {
        let is_match = |ping: &mut Ping| ping.token == token;
        let ping = self.ping.take_if(is_match).or_else(|| self.retry.take_if(is_match))?;

        if ping.pong == Pong::Overdue {
            self.record_ping(false);
        }
        Some(ping)
    }

    pub(super) fn on_acked(&mut self) {
        for ping in [&mut self.ping, &mut self.retry].into_iter().flatten() {
            ping.is_acked = true;
        }
    }

    pub(super) fn on_response(&mut self, params: &Params, now: Now) {
        if self.is_idle() {
            return;
        }

        let is_timely = self.silence.take().is_none();
        self.await_turn(params, now);
        if !is_timely || params.slowdown > 1 || self.is_pong_overdue() {
            return;
        }

        // The loss may have ended, and turns alone would take minutes to show that.
        self.record_ping(false);
        if self.recent.is_lossy() {
            self.plan_sample(params, now.mono);
        }
    }

    /// Pings the member again soon, to measure its loss. A sample must be over before the next
    /// turn, even if it is late.
    fn plan_sample(&mut self, params: &Params, now: Mono) {
        let at = now + params.ping_period;
        if at + self.timeout(params) * 2 < self.turn {
            self.is_sample = true;
            self.deadline = at;
        }
    }

    pub(super) fn on_link_up(&mut self, now: Mono) {
        self.silence = None;
        self.stage = Stage::Waiting;
        self.deadline = now;
        self.is_sample = false;
    }

    // ---- statistics ----

    /// Records the round trip of a pong or an acknowledgement. If a missed ping was merely late,
    /// this is its response. A shorter round trip belongs to a later packet, so the ping counts as
    /// lost.
    pub(super) fn on_link_round_trip(&mut self, rtt: Duration) {
        let is_steady = rtt.abs_diff(self.round_trip.last) < rtt / 10;
        self.steady_samples = if is_steady { self.steady_samples + 1 } else { 1 };
        self.round_trip.add(rtt);
        if let Some(timeout) = self.missed.take() {
            self.record_ping(rtt < timeout);
        }
    }

    /// Records the round trip of a probe. A prompt answer does not show that a missed ping was
    /// lost, because the probe may have overtaken the ping.
    pub(super) fn on_probe_round_trip(&mut self, rtt: Duration) {
        // A member that has never responded to a ping may still be starting.
        if self.is_silent() && self.is_measured() {
            self.round_trip.add(rtt);
        }
        if self.missed.take_if(|timeout| rtt >= *timeout).is_some() {
            self.record_ping(false);
        }
    }

    fn record_ping(&mut self, is_lost: bool) {
        self.recent.add(is_lost);
        self.outcome = Some(is_lost);
    }

    /// Returns whether the latest ping was lost, once per ping.
    pub(super) fn take_outcome(&mut self) -> Option<bool> {
        self.outcome.take()
    }

    /// Returns `true` if a missed ping has not been counted, because it may still turn out to be
    /// late, or to have been dropped by a slow monitor's own socket.
    pub(super) fn has_uncounted_miss(&self) -> bool {
        self.missed.is_some() || self.is_silent()
    }

    /// Returns `true` if no response is outstanding.
    pub(super) fn is_idle(&self) -> bool {
        self.stage == Stage::Waiting && !self.is_silent()
    }

    /// Returns `true` if the member has missed a ping, and has not responded since.
    pub(super) fn is_silent(&self) -> bool {
        self.silence.is_some()
    }

    /// Returns `true` if the member has ever responded to a ping.
    pub(super) fn is_measured(&self) -> bool {
        self.round_trip.count > 0
    }

    /// Returns the latest round trip, if those before it were about as long. A transport may report
    /// a smoothed estimate, which stays high long after a pause, but falls with every sample.
    pub(super) fn steady_round_trip(&self) -> Option<Duration> {
        (self.steady_samples >= DISTANT_SAMPLES).then_some(self.round_trip.last)
    }

    /// Returns the time of the last ping.
    pub(super) fn pinged(&self) -> Mono {
        self.pinged
    }

    pub(super) fn statistics(&self) -> Monitored {
        Monitored {
            id: self.id,
            rings: self.rings,
            round_trip: self.round_trip,
            misses: self.silence.map_or(0, |silence| silence.misses),
            recent: self.recent,
        }
    }
}
