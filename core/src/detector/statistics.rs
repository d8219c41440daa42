//! What is known of the watched members, and statistics for operators.

use super::Detector;
use crate::{id::MemberId, limits::DISTANT_SAMPLES, params::Params, records::mask::Mask};
use core::time::Duration;

/// The round trips of pings to a member, since this one watches it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RoundTrip {
    /// How many pongs came.
    pub count: u64,
    /// The last one.
    pub last: Duration,
    /// The moving average over about eight.
    pub mean: Duration,
    /// The shortest.
    pub least: Duration,
    /// The longest.
    pub most: Duration,
}

impl RoundTrip {
    pub(super) fn add(&mut self, took: Duration) {
        if self.count == 0 {
            *self = Self { count: 0, last: took, mean: took, least: took, most: took };
        }
        self.count += 1;
        self.last = took;
        self.mean = self.mean - self.mean / 8 + took / 8;
        (self.least, self.most) = (self.least.min(took), self.most.max(took));
    }
}

/// One watched member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Watched {
    /// The member.
    pub id: MemberId,
    /// The rings on which it is watched. Empty if it has disabled them all: then it is pinged, but not accused.
    pub rings: Mask,
    /// The round trips of its pings.
    pub round_trip: RoundTrip,
    /// Pings missed since the last pong.
    pub misses: u32,
    /// The share of pings lost lately, in parts per million. Before the first ping it is what the network's parameters assume.
    pub loss_ppm: u32,
}

impl Detector {
    /// How many pings were missed so far.
    pub(crate) fn missed(&self) -> u64 {
        self.missed
    }

    /// Whether it left the last ping unanswered.
    pub(crate) fn is_silent(&self, id: &MemberId) -> bool {
        self.targets.get(id).is_some_and(|target| target.misses > 0)
    }

    /// Whether this round trip is to be reported: it is over Δ/2, or this is the first member whose round trips are all
    /// too long for the preset.
    pub(crate) fn is_slow(&mut self, id: &MemberId, took: Duration, params: &Params) -> bool {
        let all = self.targets.get(id).map(|target| target.round_trip).unwrap_or_default();
        let is_distant = all.count >= DISTANT_SAMPLES && all.least > params.ping_timeout;
        took > params.slow() || is_distant && !core::mem::replace(&mut self.has_distant_member, true)
    }

    /// R8: the percentage of late answers among the watched members other than `peer`; `None` if none has answered. Members
    /// that are degraded, or have fallen silent and may have crashed, do not count.
    pub(crate) fn late_percent(&self, peer: &MemberId) -> Option<u8> {
        let others = self.targets.iter().filter(|(id, target)| *id != peer && !target.is_degraded);
        let answers = others.filter_map(|(_, target)| target.in_time);
        let (all, late) =
            answers.fold((0u32, 0), |(all, late), in_time| (all + 1, late + u32::from(!in_time)));
        u8::try_from((late * 100).checked_div(all)?).ok()
    }

    /// The results of the pings of all watched members.
    pub(crate) fn watched(&self, assumed_ppm: u32) -> impl Iterator<Item = Watched> + '_ {
        self.targets.iter().map(move |(id, target)| Watched {
            id: *id,
            rings: target.rings,
            round_trip: target.round_trip,
            misses: target.misses,
            loss_ppm: target.loss.unwrap_or(assumed_ppm),
        })
    }
}
