//! The parameters of a network, and all periods, bounds and quotas that follow from them.

use crate::{id::NetworkId, limits::NOTE_BUCKET, rate_limit::RateLimit};
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// Where the network runs, which decides timeouts. The same for all members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Preset {
    /// One data centre: round trips of a few ms.
    Lan,
    /// Several continents: round trips up to 400 ms.
    Wan,
    /// One machine.
    Local,
}

/// The parameters in the root's extension (PROTOCOL.md, "Identity"), the same for all members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkParams {
    /// Identifies the network.
    pub id: NetworkId,
    /// k: odd, 1 to 255.
    pub rings: u8,
    /// N: the expected number of members.
    pub members: u32,
    /// p: the share of members that may lie, in parts per million.
    pub byzantine_ppm: u32,
    /// ε: the accepted probability, in parts per million, that at any one time some member has liars as predecessors
    /// on more than t rings.
    pub epsilon_ppm: u32,
    /// Where it runs.
    pub preset: Preset,
    /// How long a healthy member may stand still without being reported down, in ms (R4).
    pub patience_ms: u32,
    /// The lease of a note in seconds (R9).
    pub lease_s: u32,
    /// How far the clocks of correct members may differ, in seconds.
    pub allowance_s: u32,
}

/// Why parameters are invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParamsError {
    /// k must be odd, and 1 to 255.
    #[error("the number of rings must be odd and between 1 and 255")]
    Rings,
    /// No k up to 255 is enough for this N, p and ε.
    #[error(
        "of {members} members at most {most} may lie, with any number of rings: expect more members or fewer liars"
    )]
    TooManyLiars {
        /// N.
        members: u32,
        /// Liars that 255 rings tolerate.
        most: u32,
    },
    /// p must be above 0 and below 1/2.
    #[error("the share of liars must be above 0 and below 0.5")]
    Byzantine,
    /// ε must be above 0 and below 1.
    #[error("epsilon must be above 0 and below 1")]
    Epsilon,
    /// Lease and members must not be 0.
    #[error("lease and members must not be zero")]
    Zero,
    /// In a shorter time an answer does not reach everybody. In a longer one, links end.
    #[error(
        "the patience must be between {least:?} and {PATIENCE_MAX:?} with {members} members and this preset"
    )]
    Patience {
        /// The shortest that is possible.
        least: Duration,
        /// N.
        members: u32,
    },
}

/// The choices of `ca init`.
#[derive(Clone, Copy, Debug)]
pub struct Wish {
    /// Expected members.
    pub members: u32,
    /// Share of liars in ppm; 100,000 if `rings` is set.
    pub byzantine_ppm: u32,
    /// ε in ppm; 1,000 if `rings` is set.
    pub epsilon_ppm: u32,
    /// k; computed if `None`.
    pub rings: Option<u8>,
    /// Where it runs.
    pub preset: Preset,
    /// How long a member may stand still; the preset's if `None`.
    pub patience: Option<Duration>,
    /// The lease; computed if `None`.
    pub lease: Option<Duration>,
}

impl Default for Wish {
    fn default() -> Self {
        Self {
            members: 1000,
            byzantine_ppm: 100_000,
            epsilon_ppm: 1_000,
            rings: None,
            preset: Preset::Lan,
            patience: None,
            lease: None,
        }
    }
}

/// How far clocks may differ (R9): what machines achieve without NTP.
const ALLOWANCE_S: u32 = 600;
/// The allowance is at most this part of a lease (R9). Members renew notes when a quarter of the lease is left, and
/// that must be far from its end by every clock.
const ALLOWANCES_PER_LEASE: u64 = 16;
/// The lease up to 10⁴ members. Above, it grows with N, which keeps renewals at about one per 9 s (R9).
const LEASE_S: u32 = 24 * 3600;

impl NetworkParams {
    /// Computes the parameters for `wish`.
    pub fn new(id: NetworkId, wish: &Wish) -> Result<Self, ParamsError> {
        let rings = match wish.rings {
            Some(rings) => rings,
            None => rings_for(wish.members, wish.byzantine_ppm, wish.epsilon_ppm)?,
        };
        let lease_s = wish.lease.map_or_else(
            || u64::from(LEASE_S) * u64::from(wish.members.max(10_000)) / 10_000,
            |lease| lease.as_secs(),
        );
        let usual = || Times::of(wish.preset).patience.max(least_patience(wish.members, wish.preset));
        let patience = wish.patience.unwrap_or_else(usual);
        let params = Self {
            id,
            rings,
            members: wish.members,
            byzantine_ppm: wish.byzantine_ppm,
            epsilon_ppm: wish.epsilon_ppm,
            preset: wish.preset,
            patience_ms: u32::try_from(patience.as_millis()).unwrap_or(u32::MAX),
            lease_s: u32::try_from(lease_s).unwrap_or(u32::MAX),
            allowance_s: ALLOWANCE_S.min(u32::try_from(lease_s / ALLOWANCES_PER_LEASE).unwrap_or(u32::MAX)),
        };
        params.check()?;
        Ok(params)
    }

    /// Whether the values are valid.
    pub fn check(&self) -> Result<(), ParamsError> {
        if self.rings.is_multiple_of(2) {
            return Err(ParamsError::Rings);
        }
        if self.byzantine_ppm == 0 || self.byzantine_ppm >= 500_000 {
            return Err(ParamsError::Byzantine);
        }
        if self.epsilon_ppm == 0 || self.epsilon_ppm >= 1_000_000 {
            return Err(ParamsError::Epsilon);
        }
        if self.members == 0 || self.lease_s == 0 {
            return Err(ParamsError::Zero);
        }
        let least = least_patience(self.members, self.preset);
        if !(least..=PATIENCE_MAX).contains(&self.patience()) {
            return Err(ParamsError::Patience { least, members: self.members });
        }
        Ok(())
    }

    /// Whether a running network can change from `former` to these parameters (R14). Only the patience can change. Each
    /// note says on which rings its owner can be accused, and when its lease ends: members with other rings or leases
    /// would not agree on that.
    pub fn may_follow(&self, former: &Self) -> bool {
        *self == Self { patience_ms: self.patience_ms, ..*former }
    }

    /// How long a healthy member may stand still without being reported down (R4).
    pub fn patience(&self) -> Duration {
        Duration::from_millis(self.patience_ms.into())
    }

    /// How long an accused member has to answer (R4). If it stood still for as long as the patience, and was accused at
    /// the very beginning, its answer still has the time of a push.
    pub fn answer_time(&self) -> Duration {
        self.patience() + push_time(self.members, self.preset)
    }

    /// Δ: the time that members allow for a message to reach all correct ones. Half of the answer time, because an
    /// accusation and its answer must both arrive in it. But retries and healing depend on Δ too, and must not become
    /// slow where the patience is long.
    pub fn delta(&self) -> Duration {
        let most = Times::of(self.preset).delta_max.max(push_time(self.members, self.preset) * 2);
        (self.answer_time() / 2).min(most)
    }

    /// t, where k = 2t + 1: on so many rings a liar may be a member's predecessor.
    pub fn tolerance(&self) -> u8 {
        self.rings / 2
    }

    /// How many Byzantine members cannot hide a crash while `members` are live, except with probability ε (R17).
    pub fn tolerated_liars(&self, members: u32) -> u32 {
        tolerated_liars(members, epsilon(self.epsilon_ppm), |liars| self.risk_with(members, liars))
    }

    /// An upper bound on the probability that `liars` of `members` could hide the crash of some correct member (R17).
    pub fn risk_with(&self, members: u32, liars: u32) -> f64 {
        risk(self.rings, self.ring_policy().disabled_max(members), members, liars.into(), 0)
    }

    fn ring_policy(&self) -> RingPolicy {
        let members = self.members.max(SIZED_FOR_MIN);
        let is_tolerant = risk(self.rings, self.tolerance(), members, 1.0, 0) <= epsilon(self.epsilon_ppm);
        RingPolicy { rings: self.rings, epsilon_ppm: is_tolerant.then_some(self.epsilon_ppm) }
    }

    /// How many of the expected members may lie at one time (R17): the share for which the rings were chosen but at
    /// least two, as far as the rings tolerate them.
    pub fn liars(&self) -> u32 {
        self.tolerated_liars(self.members)
            .min((liars(self.members, self.byzantine_ppm) as u32).max(SMALL_CLUSTER_LIARS))
    }

    /// An upper bound on the probability that these liars precede some correct member on all its enabled rings, at any
    /// time until `replaced` members have been replaced by others (R17).
    pub fn risk(&self, replaced: u32) -> f64 {
        let disabled = self.ring_policy().disabled_max(self.members);
        risk(self.rings, disabled, self.members, self.liars().into(), replaced)
    }
}

/// Byzantine members that clusters of five or more tolerate, even if that is more than their share p (R17).
const SMALL_CLUSTER_LIARS: u32 = 2;
/// Smaller networks get the rings of this size, and disable fewer of them. To disable t, four members would need 99 rings.
const SIZED_FOR_MIN: u32 = 7;

/// How many rings a member may disable (R3).
///
/// Attackers decide which rings that are: they can provoke rebuttals on the rings of correct monitors too. In a small
/// cluster they precede a member on up to half of its rings, so disabling t could leave it without a correct monitor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RingPolicy {
    rings: u8,
    /// ε; `None` if the operator chose so few rings that they tolerate no Byzantine member.
    epsilon_ppm: Option<u32>,
}

impl RingPolicy {
    fn disabled_max(self, live: u32) -> u8 {
        let tolerance = self.rings / 2;
        planted!(SmallClusterDisables => return tolerance);
        let Some(epsilon_ppm) = self.epsilon_ppm else { return tolerance };
        // Attackers that declare themselves degraded are not counted in `live`, which errs on the safe side.
        let is_affordable = |disabled: &u8| {
            live > 2 * SMALL_CLUSTER_LIARS + 1
                && risk(self.rings, *disabled, live, SMALL_CLUSTER_LIARS.into(), 0) <= epsilon(epsilon_ppm)
        };
        (1..=tolerance).rev().find(is_affordable).unwrap_or(0)
    }
}

fn epsilon(ppm: u32) -> f64 {
    f64::from(ppm) / 1e6
}

/// The least odd k = 2t + 1 that tolerates `byzantine_ppm` of `members`, and at least one liar: at any one time, the
/// probability that liars precede some correct member on more than t rings is at most ε. Networks of fewer than seven members
/// get the rings of seven.
///
/// Only the CA calls it, once. Members read k from the root.
pub fn rings_for(members: u32, byzantine_ppm: u32, epsilon_ppm: u32) -> Result<u8, ParamsError> {
    if byzantine_ppm == 0 || byzantine_ppm >= 500_000 {
        return Err(ParamsError::Byzantine);
    }
    if epsilon_ppm == 0 || epsilon_ppm >= 1_000_000 {
        return Err(ParamsError::Epsilon);
    }
    if members == 0 {
        return Err(ParamsError::Zero);
    }
    let (epsilon, sized_for) = (epsilon(epsilon_ppm), members.max(SIZED_FOR_MIN));
    let risk = |rings: u8, liars| risk(rings, rings / 2, sized_for, liars, 0);
    (1..=RINGS_MAX)
        .step_by(2)
        .find(|rings| risk(*rings, liars(sized_for, byzantine_ppm)) <= epsilon)
        .ok_or_else(|| {
            let most = tolerated_liars(sized_for, epsilon, |liars| risk(RINGS_MAX, liars.into()));
            ParamsError::TooManyLiars { members: sized_for, most }
        })
}

/// The size of a ring mask.
const RINGS_MAX: u8 = 255;

/// How many of `members` may lie; at least one.
fn liars(members: u32, byzantine_ppm: u32) -> f64 {
    (f64::from(members) * f64::from(byzantine_ppm) / 1e6).max(1.0)
}

fn tolerated_liars(members: u32, epsilon: f64, risk: impl Fn(u32) -> f64) -> u32 {
    let (mut tolerated, mut too_many) = (0, members.max(1));
    while too_many - tolerated > 1 {
        let middle = tolerated + (too_many - tolerated) / 2;
        let tolerates = risk(middle) <= epsilon;
        *(if tolerates { &mut tolerated } else { &mut too_many }) = middle;
    }
    tolerated
}

/// [`NetworkParams::risk`] for this number of liars, if members disable up to `disabled` rings.
///
/// Ids are random, so on each ring every other member is equally likely to be the predecessor. Each replacement gives
/// at most k members a new predecessor where one left, k where one joined, and the newcomer itself has k: 2k + 1
/// draws.
fn risk(rings: u8, disabled: u8, members: u32, liars: f64, replaced: u32) -> f64 {
    let share = liars / f64::from(members.max(2) - 1);
    if share > 0.5 {
        return 1.0;
    }
    let draws = f64::from(members) - liars + f64::from(replaced) * (2.0 * f64::from(rings) + 1.0);
    (draws * binomial_tail(rings, share, rings - disabled)).min(1.0)
}

/// P[Binomial(k, p) ≥ least], with each term computed from the last.
fn binomial_tail(k: u8, p: f64, least: u8) -> f64 {
    let q = 1.0 - p;
    let mut term = (0..k).fold(1.0, |product, _| product * q);
    let mut tail = 0.0;
    for i in 1..=k {
        term *= f64::from(k - i + 1) / f64::from(i) * (p / q);
        if i >= least {
            tail += term;
        }
    }
    tail
}

/// To how many members each receiver of a new record pushes it (R7).
pub const FAN_OUT: u32 = 4;

/// The time in which a pushed record reaches all `members`, also if two packets in a row are lost on the way.
pub fn push_time(members: u32, preset: Preset) -> Duration {
    let times = Times::of(preset);
    times.hop * hops(members) + times.losses
}

/// Hops that a push takes to reach `members`, plus one.
fn hops(members: u32) -> u32 {
    (0..32).find(|hops| FAN_OUT.saturating_pow(*hops) >= members).unwrap_or(32) + 1
}

/// The shortest patience with which the answer time is 4 pushes. Of these, the accusation has one, the answer has one,
/// and each may wait as long before it is sent (R3, R12).
fn least_patience(members: u32, preset: Preset) -> Duration {
    push_time(members, preset) * 3
}

/// Links end after a minute without an answer, and a member without links answers nothing. So this is half of it.
const PATIENCE_MAX: Duration = Duration::from_secs(30);
/// A ping may take at most this part of the patience, so that the pings before an accusation take about a fifth of it
/// (R5).
const PINGS_PER_PATIENCE: u32 = 20;

/// The values that a preset sets directly.
struct Times {
    /// The usual patience.
    patience: Duration,
    /// The longest Δ.
    delta_max: Duration,
    /// One hop of a push.
    hop: Duration,
    /// QUIC's wait for two packets that are lost in a row.
    losses: Duration,
    /// How long announcements are collected.
    gather: Duration,
    /// The longest time that a ping may take.
    ping_timeout: Duration,
    /// The same where round trips are short. Members that are busy for longer than a few of these are accused, and must
    /// answer.
    ping_timeout_min: Duration,
    /// The longest time between two pings of a member by any of its monitors.
    ping_period: Duration,
    /// Assumed loss of a ping or its answer, in ppm, before anything is measured.
    loss_ppm: u32,
}

impl Times {
    fn of(preset: Preset) -> Self {
        let ms = Duration::from_millis;
        match preset {
            Preset::Local => Self {
                patience: ms(1200),
                delta_max: ms(500),
                hop: ms(3),
                losses: ms(80),
                gather: ms(10),
                ping_timeout: ms(100),
                ping_timeout_min: ms(50),
                ping_period: ms(250),
                loss_ppm: 10_000,
            },
            Preset::Lan => Self {
                patience: ms(2000),
                delta_max: ms(900),
                hop: ms(5),
                losses: ms(100),
                gather: ms(20),
                ping_timeout: ms(150),
                ping_timeout_min: ms(50),
                ping_period: ms(434),
                loss_ppm: 20_000,
            },
            Preset::Wan => Self {
                patience: ms(8000),
                delta_max: ms(4500),
                hop: ms(150),
                losses: ms(600),
                gather: ms(250),
                ping_timeout: ms(1000),
                ping_timeout_min: ms(400),
                ping_period: ms(1000),
                loss_ppm: 40_000,
            },
        }
    }
}

/// All values that follow from network parameters and preset. Members, simulator and calculator use them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Params {
    /// How long a healthy member may stand still without being reported down (R4).
    pub patience: Duration,
    /// How long an accused member has to answer (R4): at least 2Δ.
    pub answer_time: Duration,
    /// Δ.
    pub delta: Duration,
    /// The time within which any note that one correct member has accepted reaches all of them, even if its owner keeps
    /// their rate limits exhausted (R12): Δ/2 for each hop.
    pub note_spread: Duration,
    /// k.
    pub rings: u8,
    /// t.
    pub tolerance: u8,
    pub(crate) ring_policy: RingPolicy,
    /// p, in parts per million.
    pub byzantine_ppm: u32,
    /// The lease of a note (R9).
    pub lease: Duration,
    /// How far clocks may differ (R9).
    pub allowance: Duration,
    /// 1/R: the time between two pings of a member by any of its monitors (R5).
    pub ping_period: Duration,
    /// A ping without an answer in this time is a miss, unless the round trips to that very member are longer (R5).
    pub ping_timeout: Duration,
    /// The same where round trips are short.
    pub ping_timeout_min: Duration,
    /// Assumed loss in ppm, before anything is measured (R5).
    pub loss_ppm: u32,
    /// Contacts with which a newcomer synchronises (R16).
    pub contacts: usize,
    /// To how many members a record is pushed (R7).
    pub fan_out: usize,
    /// The longest time from a crash until all members know of it.
    pub detection: Duration,
    /// The time between attempts to reach members that are down.
    pub heal_period: Duration,
    /// The first wait between dials of a seed, doubling to 60 s.
    pub seed_wait: Duration,
    /// Announcements are collected for this long (R7).
    pub gather: Duration,
}

impl Params {
    /// Computes all values.
    pub fn derive(network: &NetworkParams) -> Self {
        let times = Times::of(network.preset);
        let (patience, answer_time, delta) = (network.patience(), network.answer_time(), network.delta());
        // With a short patience, much of the time would pass before the first ping.
        let ping_period = (patience * 2 / 5).clamp(times.ping_period / 2, times.ping_period);
        let probes = times.ping_timeout * (crate::limits::MISSES_MAX + 1);
        Self {
            patience,
            answer_time,
            delta,
            note_spread: delta / 2 * hops(network.members).max(2),
            rings: network.rings,
            tolerance: network.tolerance(),
            ring_policy: network.ring_policy(),
            byzantine_ppm: network.byzantine_ppm,
            lease: Duration::from_secs(u64::from(network.lease_s)),
            allowance: Duration::from_secs(u64::from(network.allowance_s)),
            ping_period,
            ping_timeout: times.ping_timeout,
            ping_timeout_min: (patience / PINGS_PER_PATIENCE).min(times.ping_timeout_min),
            loss_ppm: times.loss_ppm,
            contacts: contacts(network),
            fan_out: FAN_OUT as usize,
            // The last of at most k monitors pings once in k periods. Then follow fast pings, the longest backoff, the push,
            // and the answer time.
            detection: ping_period * u32::from(network.rings) + probes + patience + delta + answer_time,
            heal_period: delta * 2,
            seed_wait: delta.max(Duration::from_millis(500)),
            gather: times.gather,
        }
    }

    /// How many rings a member may disable while `live` members are live (R3): t in a large cluster, none up to five.
    pub fn disabled_rings_max(&self, live: usize) -> u8 {
        self.ring_policy.disabled_max(u32::try_from(live).unwrap_or(u32::MAX))
    }

    /// The time between two pings of a member by its monitor on one ring, with all rings enabled (R5).
    pub fn ping_interval(&self) -> Duration {
        self.ping_period * u32::from(self.rings)
    }

    /// The time between two notes accepted from one member (R12): correct ones sign no more often (R3).
    pub fn note_refill(&self) -> Duration {
        self.delta / 2
    }

    /// The rate limit for the notes of one member (R12).
    pub(crate) fn note_limit(&self) -> RateLimit {
        RateLimit::every(NOTE_BUCKET.into(), self.note_refill())
    }

    /// Longer round trips cause [`Notification::Slow`](crate::action::Notification::Slow): above Δ/2, the network's Δ may be too
    /// short (R4).
    pub fn slow(&self) -> Duration {
        self.delta / 2
    }

    /// The expected time from a crash until all members know of it, for people; the bound is [`Params::detection`].
    /// Half a ping period until the next ping, then the misses, the answer time, and one push. `loss_ppm` is the loss
    /// that monitors measure.
    pub fn expected_detection(&self, loss_ppm: u32) -> Duration {
        let probes = self.ping_timeout_min * self.misses(loss_ppm);
        self.ping_period / 2 + probes + self.gather + self.answer_time
    }

    /// How many misses in a row lead to an accusation (R5): the least m with lossᵐ ≤ 10⁻⁶, from 3 to
    /// [`MISSES_MAX`](crate::limits::MISSES_MAX).
    pub fn misses(&self, loss_ppm: u32) -> u32 {
        const MISTAKE: u64 = 1_000_000; // 10⁻⁶ in units of 10⁻¹²
        let mut chance: u64 = 1_000_000_000_000;
        for misses in 1..crate::limits::MISSES_MAX {
            chance = (u128::from(chance) * u128::from(loss_ppm.min(1_000_000)) / 1_000_000) as u64;
            if chance <= MISTAKE && misses >= 3 {
                return misses;
            }
        }
        crate::limits::MISSES_MAX
    }
}

/// c: the least number with N · pᶜ ≤ ε (R16), so that ε is valid for all N joins together. In small networks more
/// than half of the others are enough.
fn contacts(network: &NetworkParams) -> usize {
    let members = u128::from(network.members);
    // In units of 10⁻¹⁸.
    let mut chance = 1_000_000_000_000_000_000u128;
    let epsilon = u128::from(network.epsilon_ppm) * 1_000_000_000_000;
    let enough = (1..=64).find(|_| {
        chance = chance * u128::from(network.byzantine_ppm) / 1_000_000;
        chance * members <= epsilon
    });
    enough.unwrap_or(64).min(network.members.saturating_sub(1) as usize / 2 + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rings_follow_the_design_s_examples() {
        for (members, byzantine_ppm, rings) in [
            (1_000, 50_000, 13),
            (1_000, 100_000, 23),
            (1_000, 200_000, 51),
            (10_000, 100_000, 27),
            (100_000, 100_000, 31),
        ] {
            assert_eq!(rings_for(members, byzantine_ppm, 1_000), Ok(rings), "N={members} p={byzantine_ppm}");
        }
    }

    #[test]
    fn r16_epsilon_holds_for_all_joins_together() {
        for (members, contacts) in [(1, 1), (3, 2), (5, 3), (50, 5), (1_000, 6), (100_000, 8)] {
            let wish = Wish { members, rings: Some(7), ..Wish::default() };
            let network = NetworkParams::new(NetworkId([0; 32]), &wish);
            assert_eq!(Params::derive(&network.expect("possible")).contacts, contacts, "of {members}");
        }
    }

    #[test]
    fn r17_networks_of_all_sizes_tolerate_the_liars_that_they_are_made_for() {
        for byzantine_ppm in [50_000, 100_000, 200_000] {
            for members in (4..=60).chain([100, 333, 1_000, 100_000]) {
                let liars = u64::from(members) * u64::from(byzantine_ppm) / 1_000_000;
                let wish = Wish { members, byzantine_ppm, ..Wish::default() };
                let network = NetworkParams::new(NetworkId([0; 32]), &wish).expect("possible");
                assert_eq!(
                    u64::from(network.liars()),
                    liars.max(if members < 5 { 1 } else { 2 }),
                    "{members} {byzantine_ppm}"
                );
                assert!(network.risk(0) <= 1e-3, "{members} {byzantine_ppm}");
            }
        }
        for (members, rings) in
            [(1, 23), (3, 23), (6, 23), (7, 23), (8, 19), (10, 15), (20, 15), (50, 17), (100, 19)]
        {
            assert_eq!(rings_for(members, 100_000, 1_000), Ok(rings), "{members}");
        }
    }

    #[test]
    fn r17_what_no_number_of_rings_tolerates_is_refused_with_what_is_possible() {
        for (members, byzantine_ppm, most) in [(7, 450_000, 2), (1_000, 499_000, 356)] {
            let refused = Err(ParamsError::TooManyLiars { members, most });
            assert_eq!(rings_for(members, byzantine_ppm, 1_000), refused, "{members}");
        }
        assert_eq!(rings_for(0, 100_000, 1_000), Err(ParamsError::Zero));
    }

    #[test]
    fn r17_fewer_members_tolerate_fewer_liars() {
        let network = NetworkParams::new(NetworkId([0; 32]), &Wish::default()).expect("defaults");
        for (members, liars) in [
            (0, 0),
            (1, 0),
            (2, 0),
            (3, 1),
            (4, 1),
            (5, 2),
            (6, 2),
            (10, 2),
            (50, 7),
            (100, 13),
            (1_000, 108),
        ] {
            assert_eq!(network.tolerated_liars(members), liars, "of {members}");
        }
    }

    #[test]
    fn r17_default_network_tolerates_one_attacker_from_three_members_and_two_from_five() {
        let network = NetworkParams::new(NetworkId([0; 32]), &Wish::default()).expect("defaults");
        let params = Params::derive(&network);
        for members in 3..=1_000 {
            let liars = if members < 5 { 1 } else { 2 };
            let most = if members <= 5 { 4e-7 } else { 1e-3 };
            assert!(network.risk_with(members, liars) <= most, "{members}");
            // Attackers that are degraded lower the count of live members, but never raise the limit.
            assert!(
                params.disabled_rings_max(members as usize - 1)
                    <= params.disabled_rings_max(members as usize)
            );
        }
        assert_eq!([5, 6, 10, 14].map(|live| params.disabled_rings_max(live)), [0, 5, 9, 11]);
    }

    /// 1000 members, a tenth of them liars. Each replacement draws new predecessors.
    #[test]
    fn r17_the_risk_grows_with_each_member_that_is_replaced() {
        let network = NetworkParams::new(NetworkId([0; 32]), &Wish::default()).expect("defaults");
        let (now, replaced) = (network.risk(0), network.risk(1_000));
        assert!(now <= 1e-3 && replaced > 1e-2, "{now} {replaced}");
        assert_eq!(network.risk(u32::MAX), 1.0);
    }

    #[test]
    fn what_is_expected_stays_within_the_bound() {
        for preset in [Preset::Local, Preset::Lan, Preset::Wan] {
            for members in [4, 100, 1_000, 100_000] {
                let wish = Wish { members, preset, ..Wish::default() };
                let network = NetworkParams::new(NetworkId([0; 32]), &wish).expect("possible");
                let params = Params::derive(&network);
                for loss_ppm in [0, params.loss_ppm, 999_999] {
                    let expected = params.expected_detection(loss_ppm);
                    assert!(expected < params.detection, "{preset:?} {members} {loss_ppm}");
                }
            }
        }
    }

    fn patient(
        members: u32,
        preset: Preset,
        patience: Option<Duration>,
    ) -> Result<NetworkParams, ParamsError> {
        let wish = Wish { members, preset, patience, rings: Some(23), ..Wish::default() };
        NetworkParams::new(NetworkId([0; 32]), &wish)
    }

    #[test]
    fn r4_an_answer_has_the_time_of_a_push_after_the_longest_pause() {
        for preset in [Preset::Local, Preset::Lan, Preset::Wan] {
            for members in [1, 4, 100, 1_000, 100_000, u32::MAX] {
                let (push, least) = (push_time(members, preset), least_patience(members, preset));
                for patience in [None, Some(least), Some(PATIENCE_MAX)] {
                    let params = Params::derive(&patient(members, preset, patience).expect("possible"));
                    assert_eq!(params.answer_time, params.patience + push);
                    assert!(params.answer_time >= params.delta * 2 && params.delta >= push * 2, "{params:?}");
                }
                for patience in [least - Duration::from_millis(1), PATIENCE_MAX * 2] {
                    let refused = Err(ParamsError::Patience { least, members });
                    assert_eq!(patient(members, preset, Some(patience)), refused);
                }
            }
        }
    }

    /// The aims of a LAN with 1000 members: all of them know of a crash 0.9 s after the patience, and after 1 s in all
    /// if it is 0.5 s. Then pings may cost twice as much.
    #[test]
    fn r4_a_crash_is_known_soon_after_the_patience() {
        for (patience, later, pings) in [(500, 500, 2), (1_000, 900, 2), (2_000, 900, 1), (10_000, 900, 1)] {
            let ms = Duration::from_millis;
            let params = Params::derive(&patient(1_000, Preset::Lan, Some(ms(patience))).expect("possible"));
            let probes = params.ping_timeout_min * params.misses(params.loss_ppm);
            let known = params.ping_period + probes + params.gather + params.answer_time;
            assert!(known <= ms(patience + later), "{known:?} with {patience} ms");
            assert!(params.ping_period * pings >= ms(434), "{patience}");
        }
    }
}
