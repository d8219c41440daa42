//! The periods, bounds and quotas that each member derives from the parameters.

use super::{ClusterParams, Preset};
use crate::{
    limits::{
        ALARM_AUDITS_PER_PERIOD, AUDIT_DIAL_FACTOR, AUDIT_PING_PERIODS, CHECKS_PER_SECOND,
        CROWDED_SPACING_MAX, CROWDED_WAIT, DETECTION_SLOWDOWN_MAX, INDIRECT_AUDITS_MAX,
        NOTE_BUCKET, PATH_DELAY_LIFETIME, PATH_DELAY_MAX, TRAIN_ROUNDS, VALUES_SHARES_MIN,
    },
    util::rate_limit::RateLimit,
};
use core::time::Duration;

/// Number of members to which each receiver pushes a new record (R7).
pub const FAN_OUT: u32 = 4;

/// Returns the time for a pushed record to reach all `members`, allowing for two consecutive packet
/// losses.
pub fn push_time(members: u32, preset: Preset) -> Duration {
    let times = Timings::of(preset);
    times.hop * hops(members) + times.loss_recovery
}

/// Returns the number of hops that a push needs to reach `members`, plus one.
fn hops(members: u32) -> u32 {
    (0..32).find(|hops| FAN_OUT.saturating_pow(*hops) >= members).unwrap_or(32) + 1
}

pub(super) fn default_patience(members: u32, preset: Preset) -> Duration {
    Timings::of(preset).patience.max(min_patience(members, preset))
}

/// Returns the minimum patience, at which the rebuttal timeout equals four push times: one each for
/// the accusation and the rebuttal, and one for the delay before each is sent (R4, R24).
pub(super) fn min_patience(members: u32, preset: Preset) -> Duration {
    push_time(members, preset) * 3
}

/// Maximum patience: half of the one-minute link timeout, because a member without links cannot
/// rebut.
pub(crate) const PATIENCE_MAX: Duration = Duration::from_secs(30);
/// Minimum ratio of the patience to the ping timeout, so that the ping and the probe train before
/// an accusation take about a fifth of the patience (R1).
const PINGS_PER_PATIENCE: u32 = 20;

/// Timing values defined directly by a preset.
pub(super) struct Timings {
    /// Default patience.
    patience: Duration,
    /// Upper limit for the gossip time.
    pub(super) gossip_time_max: Duration,
    /// Latency of one hop of a push.
    hop: Duration,
    /// Time that QUIC needs to recover from two consecutive packet losses.
    loss_recovery: Duration,
    /// Batching window for announcements.
    batch_window: Duration,
    /// The max round-trip time, which normally caps the ping timeout.
    max_round_trip: Duration,
    /// Ping timeout when round trips are short. A member that is busy for a few of these timeouts
    /// is accused and must rebut.
    ping_timeout_min: Duration,
    /// Maximum interval between pings to a member, across all its monitors.
    ping_period: Duration,
    /// Default value rate. A correct owner spends at most a tenth of it, which is what the
    /// narrowest link that suits the preset carries for each pair of members.
    pub(super) values_rate: u32,
}

impl Timings {
    pub(super) fn of(preset: Preset) -> Self {
        let ms = Duration::from_millis;
        match preset {
            Preset::Local => Self {
                patience: ms(1200),
                gossip_time_max: ms(500),
                hop: ms(3),
                loss_recovery: ms(80),
                batch_window: ms(10),
                max_round_trip: ms(100),
                ping_timeout_min: ms(50),
                ping_period: ms(250),
                values_rate: 20_000,
            },
            Preset::Lan => Self {
                patience: ms(2000),
                gossip_time_max: ms(900),
                hop: ms(5),
                loss_recovery: ms(100),
                batch_window: ms(20),
                max_round_trip: ms(150),
                ping_timeout_min: ms(50),
                ping_period: ms(434),
                values_rate: 20_000,
            },
            Preset::Wan => Self {
                patience: ms(8000),
                gossip_time_max: ms(4500),
                hop: ms(150),
                loss_recovery: ms(600),
                batch_window: ms(250),
                max_round_trip: ms(1000),
                ping_timeout_min: ms(400),
                ping_period: ms(1000),
                values_rate: 5_000,
            },
        }
    }
}

/// Values derived from the cluster parameters and the preset. Used by members, the simulator and
/// the calculator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Params {
    /// Longest pause that a healthy member can survive without being reported down (R11).
    pub patience: Duration,
    /// Time that an accused member has to rebut (R5). At least two gossip times.
    pub rebuttal_timeout: Duration,
    /// Time in which a pushed record normally reaches all members. After an accusation, an observer
    /// waits this long for a rebuttal before it starts a liveness check (R12).
    pub push_time: Duration,
    /// Interval between the rounds of a probe train (R11). A train has 14 rounds, and a liveness
    /// check consists of two trains.
    pub probe_spacing: Duration,
    /// Time allowed for gossip to reach all correct members, including retries. 0.9 s by default.
    pub gossip_time: Duration,
    /// Time for a note accepted by one correct member to reach all correct members, even if its
    /// owner keeps their rate limits exhausted (R24). Each hop adds half the gossip time.
    pub note_spread: Duration,
    /// Number of rings.
    pub rings: u8,
    /// Number of rings on which a member may have a Byzantine predecessor.
    pub tolerance: u8,
    /// Fraction of members that may be Byzantine, in parts per million.
    pub byzantine_ppm: u32,
    /// Lease duration of a note (R20).
    pub lease: Duration,
    /// The [value rate](ClusterParams::values_rate), in bytes per second (R29).
    pub values_rate: u32,
    /// Maximum clock skew between correct members (R20).
    pub max_clock_skew: Duration,
    /// Time between two pings to a member from any of its monitors (R1).
    pub ping_period: Duration,
    /// The max round-trip time: the longest round trip that the preset allows for. An unanswered
    /// ping counts as a miss after at most this time, unless the round-trip time to that member is
    /// longer (R1).
    pub max_round_trip: Duration,
    /// Ping timeout when round trips are short.
    pub ping_timeout_min: Duration,
    /// Number of contacts with which a newcomer synchronises (R9).
    pub contacts: usize,
    /// Number of members to which a record is pushed (R7).
    pub fan_out: usize,
    /// The detection bound: the longest time from a crash until all members have detected it, if
    /// the crashed member has a correct monitor. [`Params::audit_bound`] applies otherwise. If the
    /// member was responding late, add [`Params::late_allowance`].
    pub detection: Duration,
    /// Interval between attempts to reach members that are down.
    pub heal_period: Duration,
    /// Initial backoff between dials to a seed. Doubles up to the
    /// [`heal_period`](Self::heal_period).
    pub seed_backoff: Duration,
    /// Batching window for announcements (R7).
    pub batch_window: Duration,
    /// Time that one hop of a push is assumed to take.
    pub hop: Duration,
    /// The factor by which this member currently stretches its timers, because it is short of CPU
    /// time (R25). It ranges from 1 to 32.
    ///
    /// The other fields assume a slowdown of 1. The time to detect a crash grows by at most this
    /// factor.
    pub slowdown: u32,
}

impl Params {
    /// Derives all values from the cluster parameters.
    pub fn derive(cluster: &ClusterParams) -> Self {
        let times = Timings::of(cluster.preset);
        let patience = cluster.patience();
        let rebuttal_timeout = cluster.rebuttal_timeout();
        let gossip_time = cluster.gossip_time();

        // Scale the period down for a short patience, much of which would otherwise elapse before
        // the first ping.
        let ping_period = (patience * 2 / 5).clamp(times.ping_period / 2, times.ping_period);

        let params = Self {
            patience,
            rebuttal_timeout,
            push_time: push_time(cluster.members, cluster.preset),
            // A probe train must be long enough for one member to answer all other members, at
            // 25,000 answers per second.
            probe_spacing: (times.max_round_trip / 15)
                .max(Duration::from_micros(3) * cluster.members),
            gossip_time,
            note_spread: gossip_time / 2 * hops(cluster.members).max(2),
            rings: cluster.rings,
            tolerance: cluster.tolerance(),
            byzantine_ppm: cluster.byzantine_ppm,
            lease: Duration::from_secs(u64::from(cluster.lease_s)),
            values_rate: cluster.values_rate,
            max_clock_skew: cluster.max_clock_skew(),
            ping_period,
            max_round_trip: times.max_round_trip,
            ping_timeout_min: (patience / PINGS_PER_PATIENCE).min(times.ping_timeout_min),
            contacts: contacts(cluster),
            fan_out: FAN_OUT as usize,
            detection: Duration::ZERO,
            heal_period: gossip_time * 4,
            seed_backoff: gossip_time.max(Duration::from_millis(500)),
            batch_window: times.batch_window,
            hop: times.hop,
            slowdown: 1,
        };

        // The detection bound depends on the other fields. Once the accusation has spread, each
        // observer waits for a rebuttal and for its other liveness checks.
        let queue = Duration::from_secs(cluster.members.into()) / CHECKS_PER_SECOND as u32;
        let check = params.push_time + queue + params.crowded_check_duration();
        let detection = params.accusation_time() + gossip_time + check;
        Self { detection, ..params }
    }

    /// Returns the number of rings whose links are opened at once, and along which records are
    /// pushed (R7). A push needs only one correct neighbour, as a join needs only one correct
    /// contact (R9). Each ring supplies two neighbours, so half as many rings as contacts suffice.
    pub(crate) fn gossip_rings(&self) -> u8 {
        self.rings.min(self.contacts.div_ceil(2) as u8)
    }

    /// Returns the number of shares into which the value rate is divided among `members` members
    /// (R29): one for each expected attacker, and at least five. Each member's budget refills by
    /// one share.
    pub fn value_shares(&self, members: usize) -> u64 {
        let attackers = members as u64 * u64::from(self.byzantine_ppm) / 1_000_000;
        attackers.max(VALUES_SHARES_MIN)
    }

    /// Returns the detection bound at the current slowdown (R25).
    pub fn slow_detection(&self) -> Duration {
        self.detection * self.slowdown
    }

    /// Returns the most by which the detection of a crash is put off, if the member's last responses
    /// have exceeded the max round-trip time by `delay` (R25).
    pub fn late_allowance(&self, delay: Duration) -> Duration {
        // A ping that is sent just before the delay ends times out only after that.
        delay.min(PATH_DELAY_MAX) * (PATH_DELAY_LIFETIME + 1)
    }

    /// Returns the time after which the answer to a monitor's probe no longer shows that a member
    /// is alive. An on-path attacker may have withheld it in order to release it after a crash.
    pub(crate) fn answer_age_max(&self) -> Duration {
        self.stretch(self.rebuttal_timeout.max(self.heal_period))
    }

    /// Slows down a timer that delays an accusation, or what follows from it (R25).
    pub(crate) fn stretch(&self, duration: Duration) -> Duration {
        duration * self.slowdown.min(DETECTION_SLOWDOWN_MAX)
    }

    /// Returns the longest time for which a peer that sends bulk data slowly can keep the member
    /// from asking another peer for it. It is long, because behind a full link, each change of peer
    /// wastes what is in flight.
    #[doc(hidden)]
    pub fn download_turn(&self) -> Duration {
        self.max_round_trip * 96
    }

    /// Returns the longest time from the first probe of a probe train until its last answer (R11).
    pub fn train_duration(&self) -> Duration {
        self.probe_spacing * TRAIN_ROUNDS as u32 + self.max_round_trip
    }

    /// Returns the interval between the rounds of liveness checks that run at the same time (R11).
    /// The checks may share a narrow link, whose queue would otherwise hold up their answers.
    pub(crate) fn crowded_spacing(&self) -> Duration {
        (self.patience / 20).min(CROWDED_SPACING_MAX).max(self.probe_spacing)
    }

    /// Returns the longest duration of a liveness check that runs beside another (R11).
    pub fn crowded_check_duration(&self) -> Duration {
        let spacing = self.crowded_spacing();
        let train = spacing * TRAIN_ROUNDS as u32;
        let last_round = self.train_interval().max(train) + train - spacing + self.probe_spacing;
        last_round + self.max_round_trip + spacing * CROWDED_WAIT
    }

    /// Returns the longest duration of a single liveness check at an observer that is not stalled
    /// (R11).
    pub fn check_duration(&self) -> Duration {
        self.train_interval() + self.train_duration()
    }

    /// Returns the time from a round of the first probe train to its counterpart in the second
    /// (R11).
    pub(crate) fn train_interval(&self) -> Duration {
        (self.patience + self.max_round_trip).max(self.probe_spacing * TRAIN_ROUNDS as u32)
    }

    /// Returns the interval between pings from a single monitor when all rings are enabled (R1).
    pub fn ping_interval(&self) -> Duration {
        self.ping_period * u32::from(self.rings)
    }

    /// Returns the time between two periodic audits by one observer (R15): 10 s on a LAN, or 100 s
    /// without [packets](crate::Config::has_packets).
    pub fn audit_period(&self, has_packets: bool) -> Duration {
        let dial_factor = if has_packets { 1 } else { AUDIT_DIAL_FACTOR };
        self.ping_period * AUDIT_PING_PERIODS * dial_factor
    }

    /// Returns the cooldown: the shortest time between two audits of one member that alarms cause
    /// (R16).
    pub fn alarm_cooldown(&self, members: usize, has_packets: bool) -> Duration {
        let members = u32::try_from(members).unwrap_or(u32::MAX).max(ALARM_AUDITS_PER_PERIOD);
        self.audit_period(has_packets) * members / ALARM_AUDITS_PER_PERIOD
    }

    /// Returns the audit bound: the longest time that an observer needs to report a crashed member
    /// down, whatever the other members do (R15). `members` is the number of members that the
    /// observer knows.
    ///
    /// The bound covers one lap of periodic audits over all members, and then the audit of the
    /// crashed member. That audit counts twice, because a newer note can restart it once. Each
    /// time, the audit may wait for one other liveness check, and for the indirect probing of all
    /// other members. The member may also have responded late before its crash (R25).
    pub fn audit_bound(&self, members: u32, has_packets: bool) -> Duration {
        self.prompt_audit_bound(members, has_packets) + self.late_allowance(PATH_DELAY_MAX)
    }

    /// Returns the audit bound for a member that has responded promptly until its crash.
    #[doc(hidden)]
    pub fn prompt_audit_bound(&self, members: u32, has_packets: bool) -> Duration {
        let queue = Duration::from_secs(members.into()) / CHECKS_PER_SECOND as u32;
        let batches = members.div_ceil(INDIRECT_AUDITS_MAX as u32);
        let indirect = self.train_interval() * 2 + self.max_round_trip;
        let checks = (queue + self.crowded_check_duration()) * 2;

        let audit = checks + self.slow_rtt() + indirect * batches;
        self.audit_period(has_packets) * members + audit * 2
    }

    /// Returns the longest time from a crash until a monitor accuses the member (R1).
    ///
    /// In the worst case, the member has a single monitor, which receives the member's last note
    /// one gossip time after the crash. The monitor then waits for its turn to ping, for the ping
    /// to time out, and for the longest delay of an accusation, which includes the probe train.
    pub fn accusation_time(&self) -> Duration {
        let turn = self.ping_interval() + self.max_round_trip;
        let timeout = self.gossip_time.max(self.max_round_trip * 2);
        self.gossip_time + turn + timeout + self.check_duration()
    }

    /// Returns the interval between the rounds of a monitor's probe train (R1). The train lasts
    /// about two of the shortest ping timeouts.
    pub(crate) fn monitor_spacing(&self) -> Duration {
        (self.ping_timeout_min * 3).min(self.max_round_trip) / 20
    }

    /// Returns the time from an unanswered ping to the accusation, if round trips are short and
    /// nothing suggests overload (R1).
    pub fn quick_accusation_time(&self) -> Duration {
        self.ping_timeout_min * 2 + self.monitor_spacing() * (TRAIN_ROUNDS as u32 - 1)
    }

    /// Returns the refill interval of the per-member note limit (R24). Correct members never sign
    /// notes faster (R4).
    pub fn note_refill(&self) -> Duration {
        self.gossip_time / 2
    }

    /// Returns the per-member rate limit for notes (R24).
    pub(crate) fn note_limit(&self) -> RateLimit {
        RateLimit::every(NOTE_BUCKET.into(), self.note_refill())
    }

    /// Returns the round-trip time above which [`Notification::Slow`](crate::Notification::Slow) is
    /// raised. It is half the gossip time. A longer round trip suggests that the gossip time is too
    /// short for the network (R5).
    pub fn slow_rtt(&self) -> Duration {
        self.gossip_time / 2
    }

    /// Estimates the time from a crash until all members have detected it: half a ping period, the
    /// monitor's probe train, one push and one liveness check. For display only; the bound is
    /// [`Params::detection`].
    pub fn expected_detection(&self) -> Duration {
        let accusation = self.ping_period / 2 + self.quick_accusation_time();
        accusation + self.batch_window + self.push_time + self.check_duration()
    }
}

/// Returns the number of contacts (R9). It is the smallest `c` with `members · shareᶜ ≤ risk`,
/// where `share` is the Byzantine fraction, so that the accepted risk covers the joins of all
/// members. In small clusters, a majority of the other members suffices.
fn contacts(cluster: &ClusterParams) -> usize {
    const CONTACTS_MAX: usize = 64;

    let members = u128::from(cluster.members);
    let majority = cluster.members.saturating_sub(1) as usize / 2 + 1;

    // Both probabilities are in units of 10⁻¹⁸.
    let epsilon = u128::from(cluster.epsilon_ppm) * 1_000_000_000_000;
    let mut chance = 1_000_000_000_000_000_000u128;

    for contacts in 1..CONTACTS_MAX {
        chance = chance * u128::from(cluster.byzantine_ppm) / 1_000_000;
        if chance * members <= epsilon {
            return majority.min(contacts);
        }
    }
    majority.min(CONTACTS_MAX)
}
