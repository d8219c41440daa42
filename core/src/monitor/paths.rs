//! Tells the time that a packet spends in queues from the time that its path always takes (R25,
//! R38).
//!
//! The *baseline* of a path is its shortest round trip. A response is *late* if it exceeds the
//! baseline by half the gossip time, so a member that is always far away is never late. The network
//! is *congested* while the responses of two members keep being late. One member proves nothing,
//! because it may be an attacker.
//!
//! A route can become longer, so the baseline rises while the path loses no ping. A queue must not
//! pass for a route when the member decides whether to drain itself, so that decision has a more
//! cautious baseline of its own.

use crate::{MemberId, Mono, limits::CONGESTION_SLOWDOWN, params::Params, util::id_map::IdMap};
use core::time::Duration;

/// Number of consecutive round trips whose minimum becomes the new baseline.
const BASELINE_SAMPLES: u32 = 4;
/// Number of consecutive pings, to any members, that show that the local link does not overflow. If
/// it loses a fifth of the pings, one such run in 7,000 is complete.
const LOSSLESS_PINGS: u32 = 40;
/// The most by which a longer route can explain a delay that accompanies heavy loss. A deeper queue
/// therefore never passes for a lossy host (R38).
const ROUTE_CHANGE_MAX: Duration = Duration::from_millis(100);

/// The paths to the monitored members, and to the skippable members that would otherwise be
/// monitored. Congestion makes members skippable, and their baselines could not be measured again
/// while it lasts.
#[derive(Debug, Default)]
pub(super) struct Paths {
    paths: IdMap<Path>,
    /// Number of pings that have been answered since the loss of pings to two different members. A
    /// single member may be lossy itself, or an attacker.
    lossless_pings: u32,
    last_lost: Option<MemberId>,
    /// The two members that have most recently kept being late, the latest first.
    delays: [Option<Delay>; 2],
}

/// The kind of response from which a round trip was measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Response {
    /// A pong, or the answer to a probe.
    Reply,
    /// An acknowledgement. It also seems late if it merely repeats one that was lost.
    Ack,
}

#[derive(Debug)]
struct Path {
    baseline: Duration,
    /// The lowest baseline that the path has had.
    lowest: Duration,
    /// The longest round trip that cannot include the queue of an overflowing link.
    unqueued: Duration,
    /// The minimum of the round trips that may become the next baseline, and their number.
    candidate: Duration,
    samples: u32,
    sampled: Mono,
    timeliness: Timeliness,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Timeliness {
    Prompt,
    /// All responses since this time have been late, but a pause or packet loss may explain that.
    LateSince(Mono),
    Delayed,
}

#[derive(Clone, Copy, Debug)]
struct Delay {
    member: MemberId,
    at: Mono,
    /// The time by which the round trip exceeded the baseline.
    excess: Duration,
}

impl Paths {
    /// Records a round trip. Returns `true` if it is the first late one, so that another is needed
    /// to confirm it.
    pub(super) fn on_round_trip(
        &mut self,
        member: MemberId,
        response: Response,
        rtt: Duration,
        params: &Params,
        now: Mono,
    ) -> bool {
        let path = self.paths.get_or_insert_with(member, || Path::new(rtt, params));
        path.update_baseline(rtt, self.lossless_pings >= LOSSLESS_PINGS, params, now);

        // A member that has just paused, or is short of CPU time, reads all responses late, and is
        // slow anyway.
        let excess = rtt - path.baseline;
        let is_late = excess > params.slow_rtt() && params.cpu_slowdown < CONGESTION_SLOWDOWN;

        let was_prompt = path.timeliness == Timeliness::Prompt;
        path.timeliness = match path.timeliness {
            _ if !is_late => Timeliness::Prompt,
            Timeliness::Prompt => Timeliness::LateSince(now),
            // A pause delays only the packets that were sent before its end.
            Timeliness::LateSince(since)
                if response == Response::Reply && now.since(since) >= rtt =>
            {
                Timeliness::Delayed
            }
            unchanged @ (Timeliness::LateSince(_) | Timeliness::Delayed) => unchanged,
        };

        match path.timeliness {
            Timeliness::Prompt => false,
            Timeliness::LateSince(_) => was_prompt,
            Timeliness::Delayed => {
                self.record(Delay { member, at: now, excess });
                false
            }
        }
    }

    fn record(&mut self, delay: Delay) {
        let [latest, _] = self.delays;
        if latest.is_some_and(|latest| latest.member != delay.member) {
            self.delays[1] = latest;
        }
        self.delays[0] = Some(delay);
    }

    pub(super) fn on_ping(&mut self, member: MemberId, is_lost: bool) {
        if !is_lost {
            self.lossless_pings = self.lossless_pings.saturating_add(1);
            return;
        }

        if self.last_lost.replace(member) != Some(member) {
            self.lossless_pings = 0;
        }
        if let Some(path) = self.paths.get_mut(&member) {
            path.samples = 0;
        }
    }

    /// If the network is congested, returns the time by which the responses of two members have
    /// been late.
    pub(super) fn congestion(&self, params: &Params, now: Mono) -> Option<Duration> {
        let [Some(latest), Some(earlier)] = self.delays else { return None };
        (now < earlier.at + params.congestion_memory()).then(|| latest.excess.min(earlier.excess))
    }

    /// Returns `true` if the member's latest response was late, and no reply has confirmed that
    /// yet.
    pub(super) fn needs_reply(&self, member: &MemberId) -> bool {
        self.paths
            .get(member)
            .is_some_and(|path| matches!(path.timeliness, Timeliness::LateSince(_)))
    }

    pub(super) fn baseline(&self, member: &MemberId) -> Option<Duration> {
        self.paths.get(member).map(|path| path.baseline)
    }

    /// Returns the longest round trip that cannot include the queue of an overflowing link (R38).
    pub(super) fn unqueued_round_trip(&self, member: &MemberId) -> Option<Duration> {
        self.paths.get(member).map(|path| path.unqueued)
    }

    pub(super) fn retain(&mut self, keep: impl Fn(&MemberId) -> bool) {
        self.paths.retain(|member, _| keep(member));
    }
}

impl Path {
    fn new(rtt: Duration, params: &Params) -> Self {
        Self {
            baseline: rtt,
            lowest: rtt,
            // The link may have been full since before this member started.
            unqueued: rtt.min(params.max_round_trip),
            candidate: rtt,
            samples: 0,
            sampled: Mono(0),
            timeliness: Timeliness::Prompt,
        }
    }

    fn update_baseline(&mut self, rtt: Duration, is_lossless: bool, params: &Params, now: Mono) {
        self.baseline = self.baseline.min(rtt);
        self.lowest = self.lowest.min(rtt);
        self.unqueued = self.unqueued.min(rtt);

        // The ping timeout cannot follow a round trip beyond the gossip time, so such a path needs
        // the slowdown.
        if rtt > params.gossip_time {
            self.samples = 0;
            return;
        }

        // Round trips that overlap, such as those of a pong and its acknowledgement, are one
        // sample.
        if now.since(self.sampled) < rtt {
            return;
        }

        self.sampled = now;
        self.candidate = if self.samples == 0 { rtt } else { self.candidate.min(rtt) };
        self.samples += 1;
        if self.samples < BASELINE_SAMPLES {
            return;
        }

        self.samples = 0;
        self.baseline = self.candidate;
        if is_lossless {
            self.unqueued = self.baseline.min(self.lowest + ROUTE_CHANGE_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::fixture::{RINGS, cluster, id, now};
    use core::ops::Range;

    const MS: Duration = Duration::from_millis(1);

    /// Measures a round trip of `rtt_ms` to the members 1 and 2, every five seconds during the
    /// given seconds. Returns the congestion afterwards.
    fn measure(
        paths: &mut Paths,
        response: Response,
        rtt_ms: u32,
        seconds: Range<u64>,
    ) -> Option<Duration> {
        let params = Params::derive(&cluster(RINGS));
        for second in seconds.clone().step_by(5) {
            for member in [id(1), id(2)] {
                paths.on_round_trip(
                    member,
                    response,
                    MS * rtt_ms,
                    &params,
                    now(second * 1000).mono,
                );
            }
        }
        paths.congestion(&params, now(seconds.end * 1000).mono)
    }

    fn measured() -> Paths {
        let mut paths = Paths::default();
        measure(&mut paths, Response::Ack, 10, 0..5);
        paths
    }

    #[test]
    fn r25_members_that_are_always_far_away_are_not_late() {
        assert_eq!(measure(&mut Paths::default(), Response::Reply, 1500, 0..100), None);
    }

    #[test]
    fn r25_deep_queue_never_becomes_the_baseline() {
        let mut paths = measured();
        assert_eq!(measure(&mut paths, Response::Reply, 1010, 5..1000), Some(MS * 1000));
        assert_eq!(measure(&mut paths, Response::Reply, 10, 1000..1010), None);
    }

    #[test]
    fn r25_member_that_is_short_of_cpu_time_sees_no_congestion() {
        let params = Params { cpu_slowdown: 4, ..Params::derive(&cluster(RINGS)) };
        let mut paths = measured();
        for (member, second) in [(1, 10), (2, 10), (1, 15), (2, 15)] {
            let now = now(second * 1000).mono;
            paths.on_round_trip(id(member), Response::Reply, MS * 3000, &params, now);
            assert_eq!(paths.congestion(&params, now), None);
        }
    }

    #[test]
    fn r25_late_acknowledgements_alone_show_no_congestion() {
        assert_eq!(measure(&mut measured(), Response::Ack, 1010, 5..100), None);
    }

    #[test]
    fn r38_link_that_overflows_from_the_start_is_not_taken_for_distance() {
        let mut paths = Paths::default();
        measure(&mut paths, Response::Ack, 400, 0..1000);
        assert_eq!(paths.unqueued_round_trip(&id(1)), Some(MS * 150));
    }

    #[test]
    fn r38_longer_route_counts_only_without_loss_and_explains_only_a_short_delay() {
        let unqueued = |lossy: &[u8], rtt_ms| {
            let mut paths = measured();
            for _ in 0..LOSSLESS_PINGS {
                paths.on_ping(id(1), false);
                paths.on_ping(id(2), false);
                lossy.iter().for_each(|member| paths.on_ping(id(*member), true));
            }

            measure(&mut paths, Response::Ack, rtt_ms, 5..1000);
            paths.unqueued_round_trip(&id(1)).unwrap()
        };

        assert_eq!(unqueued(&[], 90), MS * 90);
        assert_eq!(unqueued(&[], 210), MS * 110);
        assert_eq!(unqueued(&[3], 90), MS * 90);
        assert_eq!(unqueued(&[3, 4], 90), MS * 10);
    }
}
