//! Cluster parameters, and the periods, bounds and quotas derived from them.
//!
//! An operator describes a new cluster with a [`ClusterSpec`]. The CA turns the spec into
//! [`ClusterParams`], and stores them in the root certificate. Each member derives its timers, the
//! [`Params`], from those parameters. The glossary in the repository's `docs/reference/glossary.md`
//! defines the terms, and numbers such as R11 refer to the rules in `docs/internals/protocol`.

mod risk;
mod timers;

pub(crate) use self::timers::PATIENCE_MAX;
pub use self::{
    risk::rings_for,
    timers::{FAN_OUT, Params, push_time},
};

use self::{
    risk::{byzantine_count, epsilon, risk, tolerated_byzantine},
    timers::{Timings, default_patience, min_patience},
};
use crate::{
    ClusterId,
    codes::{BODY_PROBE, BODY_VERSION},
    limits::{VALUES_RATE_MAX, VALUES_RATE_MIN},
};
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The deployment environment, which determines the timeouts. Shared by all members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Preset {
    /// A single data centre, with round trips of a few milliseconds.
    Lan,
    /// Multiple continents, with round trips of a few hundred milliseconds, or sites behind narrow
    /// links.
    Wan,
    /// A single machine.
    Local,
}

/// Parameters shared by all members, stored in an extension of the root certificate
/// (docs/internals/protocol/model.md, "Cluster parameters").
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterParams {
    /// Unique cluster id.
    pub id: ClusterId,
    /// Number of rings. Must be odd and between 1 and 255.
    ///
    /// Each ring is a circular order of all members, in which a member is monitored by its
    /// predecessor.
    pub rings: u8,
    /// Expected number of members.
    pub members: u32,
    /// Fraction of members that may be Byzantine, in parts per million.
    pub byzantine_ppm: u32,
    /// The accepted risk, in parts per million. This is the probability that, at any given time,
    /// some member has Byzantine predecessors on more rings than the [tolerance](Self::tolerance).
    pub epsilon_ppm: u32,
    /// Deployment environment.
    pub preset: Preset,
    /// The patience, in milliseconds: the longest pause that a healthy member can survive without
    /// being reported down (R11).
    pub patience_ms: u32,
    /// Time for which a note is valid, in seconds (R20). A note is a member's signed description of
    /// itself.
    pub lease_s: u32,
    /// Maximum clock skew between correct members, in seconds.
    pub max_clock_skew_s: u32,
    /// Traffic in bytes per second that all tolerated attackers combined may cause at each member
    /// by changing their values (R29). It determines how often each member may change its own
    /// values.
    pub values_rate: u32,
}

/// A change to the parameters of a running cluster (R18). `None` keeps the current value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParamsChange {
    /// The new preset. If it differs from the current preset, the patience changes to its default.
    /// So does the value rate, if it was at the current preset's default.
    pub preset: Option<Preset>,
    /// The new patience.
    pub patience: Option<Duration>,
    /// The new [value rate](ClusterParams::values_rate), in bytes per second.
    pub values_rate: Option<u32>,
}

/// Error returned for invalid cluster parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ParamsError {
    /// The number of rings is even or outside the range 1 to 255.
    #[error("the number of rings must be odd and between 1 and 255")]
    Rings,
    /// Even 255 rings cannot keep the accepted risk for this number of members and Byzantine
    /// fraction.
    #[error(
        "at most {max} of {members} members may be Byzantine with any number of rings: increase the member count or lower the Byzantine fraction"
    )]
    TooManyByzantine {
        /// Expected number of members.
        members: u32,
        /// Number of Byzantine members that 255 rings tolerate.
        max: u32,
    },
    /// The Byzantine fraction is not strictly between 0 and 1/2.
    #[error("the Byzantine fraction must be above 0 and below 0.5")]
    Byzantine,
    /// The accepted risk is not strictly between 0 and 1.
    #[error("epsilon must be above 0 and below 1")]
    Epsilon,
    /// The lease or the member count is zero.
    #[error("the lease and the member count must be non-zero")]
    Zero,
    /// The lease is so short that no clock skew would be tolerated.
    #[error("the lease must be at least {LEASE_TO_SKEW_RATIO} s")]
    Lease,
    /// The value rate is out of range.
    #[error(
        "the value rate must be between {VALUES_RATE_MIN} and {VALUES_RATE_MAX} bytes per second"
    )]
    ValuesRate,
    /// The patience is too short for a rebuttal to reach all members, or so long that links would
    /// time out.
    #[error(
        "the patience must be between {min:?} and {PATIENCE_MAX:?} for {members} members with this preset"
    )]
    Patience {
        /// Minimum patience.
        min: Duration,
        /// Expected number of members.
        members: u32,
    },
}

/// Operator-supplied settings for a new cluster, as passed to `ca init`. Start from the default:
///
/// ```
/// let mut spec = ifrit_core::params::ClusterSpec::default();
/// spec.members = 50;
/// ```
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct ClusterSpec {
    /// Expected number of members.
    pub members: u32,
    /// Fraction of members that may be Byzantine, in parts per million. Defaults to 100,000.
    pub byzantine_ppm: u32,
    /// The [accepted risk](ClusterParams::epsilon_ppm) at any given time, in parts per million. The
    /// risk accumulates as members are replaced, so the default is only 1, which leaves a margin
    /// for autoscaling.
    pub epsilon_ppm: u32,
    /// Number of rings. Computed if `None`.
    pub rings: Option<u8>,
    /// Deployment environment.
    pub preset: Preset,
    /// Longest tolerated pause of a member. Defaults to the preset's value.
    pub patience: Option<Duration>,
    /// Lease duration of a note, at least 16 s. Computed if `None`.
    pub lease: Option<Duration>,
    /// The [value rate](ClusterParams::values_rate), from 2,000 to 1,000,000 bytes per second.
    /// Defaults to 20,000, or 5,000 with [`Preset::Wan`].
    pub values_rate: Option<u32>,
}

impl Default for ClusterSpec {
    fn default() -> Self {
        Self {
            members: 1000,
            byzantine_ppm: 100_000,
            epsilon_ppm: 1,
            rings: None,
            preset: Preset::Lan,
            patience: None,
            lease: None,
            values_rate: None,
        }
    }
}

/// Maximum clock skew (R20), achievable even without NTP.
const MAX_CLOCK_SKEW_S: u32 = 600;
/// Minimum ratio of the lease to the max clock skew (R20). Members renew their notes with a quarter
/// of the lease remaining, which must be well before expiry on every clock.
const LEASE_TO_SKEW_RATIO: u64 = 16;
/// Lease duration for up to 10⁴ members. Beyond that it scales with the number of members, which
/// keeps renewals at about one every 9 s (R20).
const LEASE_S: u32 = 24 * 3600;

impl ClusterParams {
    /// Computes the parameters for `spec`.
    pub fn new(id: ClusterId, spec: &ClusterSpec) -> Result<Self, ParamsError> {
        let rings = match spec.rings {
            Some(rings) => rings,
            None => rings_for(spec.members, spec.byzantine_ppm, spec.epsilon_ppm)?,
        };
        let patience = spec.patience.unwrap_or_else(|| default_patience(spec.members, spec.preset));

        let lease_s = match spec.lease {
            Some(lease) => lease.as_secs(),
            None => u64::from(LEASE_S) * u64::from(spec.members.max(10_000)) / 10_000,
        };
        let skew_limit_s = u32::try_from(lease_s / LEASE_TO_SKEW_RATIO).unwrap_or(u32::MAX);
        if skew_limit_s == 0 {
            return Err(ParamsError::Lease);
        }

        let params = Self {
            id,
            rings,
            members: spec.members,
            byzantine_ppm: spec.byzantine_ppm,
            epsilon_ppm: spec.epsilon_ppm,
            preset: spec.preset,
            patience_ms: u32::try_from(patience.as_millis()).unwrap_or(u32::MAX),
            lease_s: u32::try_from(lease_s).unwrap_or(u32::MAX),
            max_clock_skew_s: MAX_CLOCK_SKEW_S.min(skew_limit_s),
            values_rate: spec.values_rate.unwrap_or_else(|| Timings::of(spec.preset).values_rate),
        };
        params.check()?;
        Ok(params)
    }

    /// Validates the parameters.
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
        if !(VALUES_RATE_MIN..=VALUES_RATE_MAX).contains(&self.values_rate) {
            return Err(ParamsError::ValuesRate);
        }

        let min = min_patience(self.members, self.preset);
        if !(min..=PATIENCE_MAX).contains(&self.patience()) {
            return Err(ParamsError::Patience { min, members: self.members });
        }
        Ok(())
    }

    /// Returns `true` if a running cluster can switch from `former` to these parameters (R18). Only
    /// the fields of [`ParamsChange`] may change: a note determines the rings on which its owner
    /// can be accused and when its lease expires, and members with different ring counts or leases
    /// would disagree on both.
    pub fn can_replace(&self, former: &Self) -> bool {
        let Self { patience_ms, preset, values_rate, .. } = *self;
        *self == Self { patience_ms, preset, values_rate, ..*former }
    }

    /// Returns these parameters after `change`.
    ///
    /// # Errors
    /// Returns [`ParamsError::Patience`] if the patience does not suit the preset, and
    /// [`ParamsError::ValuesRate`] if the value rate is out of range.
    pub fn with(mut self, change: ParamsChange) -> Result<Self, ParamsError> {
        let mut patience = self.patience();
        if let Some(preset) = change.preset.filter(|preset| *preset != self.preset) {
            if self.values_rate == Timings::of(self.preset).values_rate {
                self.values_rate = Timings::of(preset).values_rate;
            }
            self.preset = preset;
            patience = default_patience(self.members, preset);
        }

        let patience = change.patience.unwrap_or(patience);
        self.patience_ms = u32::try_from(patience.as_millis()).unwrap_or(u32::MAX);
        self.values_rate = change.values_rate.unwrap_or(self.values_rate);

        self.check()?;
        Ok(self)
    }

    /// Returns the longest pause that a healthy member can survive without being reported down
    /// (R11).
    pub fn patience(&self) -> Duration {
        Duration::from_millis(self.patience_ms.into())
    }

    /// Returns `true` if `bytes` start like an [`Input::Packet`](crate::Input::Packet) of this
    /// cluster. A QUIC packet matches with probability at most 2⁻⁷².
    pub fn is_packet(&self, bytes: &[u8]) -> bool {
        matches!(bytes, [BODY_VERSION, _, rest @ ..] if rest.starts_with(&self.id.prefix()))
    }

    /// Returns `true` if `bytes` start like a probe (R10) of this cluster.
    pub fn is_probe(&self, bytes: &[u8]) -> bool {
        self.is_packet(bytes) && bytes[1] == BODY_PROBE
    }

    /// Returns the maximum difference between the clocks of correct members (R20).
    pub fn max_clock_skew(&self) -> Duration {
        Duration::from_secs(self.max_clock_skew_s.into())
    }

    /// Returns the shortest certificate lifetime (R20): four times the max clock skew, and at least
    /// two seconds. A renewal then reaches all members well before the old certificate expires on
    /// any clock.
    pub fn certificate_lifetime_min(&self) -> Duration {
        (self.max_clock_skew() * 4).max(Duration::from_secs(2))
    }

    /// Returns the time that an accused member has to rebut (R5). A member that pauses for the full
    /// patience after being accused still has one push time left to rebut.
    pub fn rebuttal_timeout(&self) -> Duration {
        self.patience() + push_time(self.members, self.preset)
    }

    /// Returns the gossip time: the time allowed for gossip to reach all correct members, including
    /// retries.
    ///
    /// It is half the rebuttal timeout, because both the accusation and the rebuttal must arrive
    /// within that timeout. It is capped so that retries and healing, which also depend on it, stay
    /// fast with a long patience.
    pub fn gossip_time(&self) -> Duration {
        let max =
            Timings::of(self.preset).gossip_time_max.max(push_time(self.members, self.preset) * 2);
        (self.rebuttal_timeout() / 2).min(max)
    }

    /// Returns the tolerance: the number of rings on which a member may have a Byzantine
    /// predecessor. It is half the number of rings, rounded down. A member may disable this many
    /// rings.
    pub fn tolerance(&self) -> u8 {
        self.rings / 2
    }

    /// Returns the largest number of Byzantine members among `members` that stays within the
    /// accepted risk of hiding a crash from the rings (R36). A crash that is hidden from the rings
    /// is found later, by an alarm or an audit.
    pub fn tolerated_byzantine(&self, members: u32) -> u32 {
        tolerated_byzantine(members, epsilon(self.epsilon_ppm), |attackers| {
            self.risk_with(members, attackers)
        })
    }

    /// Returns an upper bound on the probability that `byzantine` out of `members` members can hide
    /// the crash of some correct member from the rings (R36).
    pub fn risk_with(&self, members: u32, byzantine: u32) -> f64 {
        risk(self.rings, self.tolerance(), members, byzantine.into(), 0)
    }

    /// Returns how many of the expected members may be Byzantine without delaying a detection
    /// (R36): the fraction for which the rings were sized, capped at what the rings tolerate.
    pub fn byzantine_max(&self) -> u32 {
        let sized_for = byzantine_count(self.members, self.byzantine_ppm) as u32;
        self.tolerated_byzantine(self.members).min(sized_for)
    }

    /// Returns an upper bound on the probability that the tolerated Byzantine members precede some
    /// correct member on all its enabled rings, at any time before `replaced` members have been
    /// replaced (R36).
    pub fn risk(&self, replaced: u32) -> f64 {
        let disabled = self.tolerance();
        risk(self.rings, disabled, self.members, self.byzantine_max().into(), replaced)
    }
}

#[cfg(test)]
mod tests;
