//! Statistics on monitored members, for the protocol and for operators.

use super::Detector;
use crate::{MemberId, limits::DISTANT_SAMPLES, params::Params, records::mask::Mask};
use core::time::Duration;

/// Ping round-trip times to a member since monitoring started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RoundTrip {
    /// Number of pongs received.
    pub count: u64,
    /// Most recent round-trip time.
    pub last: Duration,
    /// Moving average over about eight samples.
    pub mean: Duration,
    /// Minimum round-trip time.
    pub min: Duration,
    /// Maximum round-trip time.
    pub max: Duration,
}

impl RoundTrip {
    pub(super) fn add(&mut self, rtt: Duration) {
        if self.count == 0 {
            *self = Self { count: 0, last: rtt, mean: rtt, min: rtt, max: rtt };
        }
        self.count += 1;
        self.last = rtt;
        self.mean = self.mean - self.mean / 8 + rtt / 8;
        self.min = self.min.min(rtt);
        self.max = self.max.max(rtt);
    }
}

/// Ping statistics for a monitored member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Monitored {
    /// The member.
    pub id: MemberId,
    /// Rings on which the member is monitored. Empty if it has disabled all of them, in which case
    /// it is pinged but never accused.
    pub rings: Mask,
    /// Ping round-trip times.
    pub round_trip: RoundTrip,
    /// Pings missed since the last pong.
    pub misses: u32,
    /// Recent ping loss rate in parts per million. Before the first ping, this is the rate assumed
    /// by the network parameters.
    pub loss_ppm: u32,
}

impl Detector {
    /// Returns the total number of missed pings.
    pub(crate) fn missed(&self) -> u64 {
        self.missed
    }

    /// Returns `true` if the member missed its last ping.
    pub(crate) fn is_silent(&self, id: &MemberId) -> bool {
        self.targets.get(id).is_some_and(|target| target.misses > 0)
    }

    /// Returns `true` if this round trip should be reported: it exceeds Δ/2, or this is the first
    /// member whose round trips are all too slow for the preset. A slow member allows for its own delay (R34).
    pub(crate) fn is_slow(&mut self, id: &MemberId, rtt: Duration, params: &Params) -> bool {
        let all = self.targets.get(id).map(|target| target.round_trip).unwrap_or_default();
        let is_distant =
            all.count >= DISTANT_SAMPLES && all.min > params.ping_timeout * params.slowdown;
        rtt > params.slow_rtt() * params.slowdown
            || is_distant && !core::mem::replace(&mut self.has_distant_member, true)
    }

    pub(crate) fn monitored(&self, assumed_ppm: u32) -> impl Iterator<Item = Monitored> + '_ {
        self.targets.iter().map(move |(id, target)| Monitored {
            id: *id,
            rings: target.rings,
            round_trip: target.round_trip,
            misses: target.misses,
            loss_ppm: target.loss.unwrap_or(assumed_ppm),
        })
    }
}
