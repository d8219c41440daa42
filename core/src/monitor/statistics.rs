//! Statistics on monitored members, for the protocol and for operators.

use super::{Monitor, Target};
use crate::{
    MemberId, api::action::Notification, links::Outbox, params::Params, records::mask::Mask,
};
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
    /// Returns the time that the next round trip may take. It rises at once, but falls slowly,
    /// because of jitter.
    pub(super) fn expected(&self) -> Duration {
        self.last.max(self.mean)
    }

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

/// The outcomes of the last [`RecentPings::LEN`] pings to a member.
///
/// A ping that is answered late is not a miss here. Retries are not counted, so an outage is a
/// single miss, however long it lasts. Several misses therefore indicate packet loss.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecentPings {
    /// One bit per ping, set if it was missed. The lowest bit is the latest ping.
    misses: u32,
    sent: u32,
    is_lossy: bool,
}

impl RecentPings {
    /// Number of pings that are remembered.
    pub const LEN: u32 = 20;

    /// Number of misses among the remembered pings that makes a member *lossy*. At 2 % loss in each
    /// direction, that happens in one of 10,000 windows.
    pub const LOSSY_MISSES: u32 = 6;

    /// Records the outcome of a ping.
    pub fn add(&mut self, is_missed: bool) {
        self.misses = ((self.misses << 1) | u32::from(is_missed)) & ((1 << Self::LEN) - 1);
        self.sent = (self.sent + 1).min(Self::LEN);
        self.is_lossy = self.missed() >= Self::LOSSY_MISSES || (self.is_lossy && self.missed() > 1);
    }

    /// Returns `true` if the member is lossy. It becomes lossy at [`RecentPings::LOSSY_MISSES`]
    /// misses, and stays lossy until at most one remembered ping is a miss.
    pub fn is_lossy(&self) -> bool {
        self.is_lossy
    }

    /// Returns the number of remembered pings.
    pub fn sent(&self) -> u32 {
        self.sent
    }

    /// Returns how many of the remembered pings were lost.
    pub fn missed(&self) -> u32 {
        self.misses.count_ones()
    }

    /// Returns the percentage of missed pings, or `None` before the first ping.
    pub fn loss_percent(&self) -> Option<u32> {
        (100 * self.missed()).checked_div(self.sent)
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
    /// Pings missed since the last response.
    pub misses: u32,
    /// The outcomes of the latest pings.
    pub recent: RecentPings,
}

impl Monitor {
    /// Returns the total number of lost pings, without retries.
    pub(crate) fn lost_pings(&self) -> u64 {
        self.lost_pings
    }

    /// Returns `true` if the member missed its last ping.
    pub(crate) fn is_silent(&self, id: &MemberId) -> bool {
        self.targets.get(id).is_some_and(Target::is_silent)
    }

    /// Notifies the application if a round trip is too long for the cluster's gossip time or preset
    /// (R5).
    pub(crate) fn report_if_slow(
        &mut self,
        peer: MemberId,
        rtt: Duration,
        params: &Params,
        out: &mut Outbox,
    ) {
        if self.is_slow(&peer, rtt, params) {
            let rtt_ms = u32::try_from(rtt.as_millis()).unwrap_or(u32::MAX);
            let is_distant = self.is_distant(&peer, params);
            out.notify(Notification::Slow { peer, rtt_ms, is_distant });
        }
    }

    /// Returns `true` if this round trip should be reported: it exceeds half the gossip time, or
    /// this is the first member whose round trips are all too slow for the preset. Both thresholds
    /// grow while the local member is short of CPU time (R25).
    pub(crate) fn is_slow(&mut self, id: &MemberId, rtt: Duration, params: &Params) -> bool {
        if rtt > params.slow_rtt() * params.slowdown {
            return true;
        }

        let is_first_distant = self.is_distant(id, params) && !self.has_distant_member;
        self.has_distant_member |= is_first_distant;
        is_first_distant
    }

    /// Returns `true` if the round trips to a member are steady, and all too slow for the preset.
    pub(crate) fn is_distant(&self, id: &MemberId, params: &Params) -> bool {
        let steady = self.targets.get(id).and_then(Target::steady_round_trip);
        steady.is_some_and(|rtt| rtt > params.max_round_trip * params.slowdown)
    }

    pub(crate) fn monitored(&self) -> impl Iterator<Item = Monitored> + '_ {
        self.targets.values().map(Target::statistics)
    }

    /// Returns the outcomes of the latest pings to a member. They are empty unless it is monitored.
    pub(crate) fn recent_pings(&self, id: &MemberId) -> RecentPings {
        self.targets.get(id).map(|target| target.statistics().recent).unwrap_or_default()
    }

    /// Returns the round-trip times to a member, if it has answered its latest ping.
    pub(crate) fn current_round_trip(&self, id: &MemberId) -> Option<RoundTrip> {
        let target =
            self.targets.get(id).filter(|target| target.is_measured() && !target.is_silent())?;
        Some(target.statistics().round_trip)
    }
}
