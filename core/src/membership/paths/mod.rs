//! Remembers how late each peer responds, so that this member probes it no faster than its path
//! allows (R25).
//!
//! The *delay* of a path is the time by which its latest response has exceeded the max round-trip
//! time. Probes to that peer are at least the delay apart. Only the peer's own responses count, so a
//! delay slows down nothing but the detection of that peer's crash. No earlier measurement is needed,
//! which a member that starts behind a full link would lack.
//!
//! For example, Carol answers Alice's probe after 1.15 s, so her delay is 1 s. Alice then sends her
//! one round of probes per second, instead of 100. Each prompt response halves the delay, and is
//! followed by another probe, so the delay ends within a few round trips. If Carol has crashed
//! instead, the delay ends within 6 s, and Alice continues at full speed.

use crate::{
    MemberId, Mono,
    limits::{PATH_DELAY_LIFETIME, PATH_DELAY_MAX, PATH_RECOVERY_MAX, PAUSE_SLOWDOWN_MAX},
    params::Params,
};
use alloc::collections::BTreeMap;
use core::{ops::Range, time::Duration};

/// The most rounds of lost probes that count towards one response. A single outage or restart thus
/// causes only a short delay, whereas a link that keeps overflowing soon causes a long one.
const LOST_ROUNDS_MAX: u32 = 4;
/// Like [`PATH_DELAY_LIFETIME`], after a single late response, which an attacker on the path may
/// have withheld until a crash. It lasts until the answer to a further probe is due.
const FIRST_DELAY_LIFETIME: u32 = 2;
/// Duration of a recovery, as a multiple of the time for which responses have been late. A single
/// pause thus needs none.
const RECOVERY_FACTOR: u32 = 4;

/// The paths that have recently had a delay. There is none on a healthy network.
#[derive(Clone, Debug, Default)]
pub(crate) struct Paths(BTreeMap<MemberId, Path>);

#[derive(Clone, Debug, Default)]
struct Path {
    delay: Duration,
    delay_ends: Mono,
    /// The time at which the newest packet with a response was sent.
    sent: Mono,
    /// The arrival of the first of the latest responses that all took longer than the gossip time.
    late_since: Option<Mono>,
    /// The *recovery* from such responses, which begins with the last of them.
    recovery: Range<Mono>,
}

/// A response that has needed no relay.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Response {
    /// The time at which its ping or probe was sent.
    pub(crate) sent: Mono,
    /// The time of the oldest probe that was still unanswered. It is earlier if probes were lost.
    pub(crate) awaited_since: Mono,
    pub(crate) lost_rounds: u32,
}

impl Response {
    /// Returns how long the response has taken on a path with this `delay`. A deep queue delays
    /// packets. A short one drops them, and each lost round then costs up to one round trip.
    fn wait(&self, delay: Duration, params: &Params, now: Mono) -> Duration {
        let for_loss = (delay + params.max_round_trip) * self.lost_rounds.min(LOST_ROUNDS_MAX);
        now.since(self.awaited_since).min(for_loss).max(now.since(self.sent))
    }
}

impl Path {
    /// A path outlives its delay by one ping, so that trouble that continues is recognised.
    fn is_remembered(&self, params: &Params, now: Mono) -> bool {
        now < self.recovery.end.max(self.delay_ends + params.ping_interval())
    }

    fn on_response(&mut self, response: Response, params: &Params, now: Mono) {
        let round_trip = now.since(response.sent);
        let wait = response.wait(self.delay, params, now);

        let kept = if now < self.delay_ends { self.delay / 2 } else { Duration::ZERO };
        let lifetime =
            if self.delay.is_zero() { FIRST_DELAY_LIFETIME } else { PATH_DELAY_LIFETIME };
        self.delay = wait.saturating_sub(params.max_round_trip).max(kept).min(PATH_DELAY_MAX);
        self.delay_ends = response.sent + params.max_round_trip + self.delay * lifetime;
        self.sent = response.sent;

        if round_trip > params.gossip_time {
            let lasted = now.since(*self.late_since.get_or_insert(now));
            let span = (lasted * RECOVERY_FACTOR).max(self.recovery.end.since(now));
            self.recovery = now..now + span.min(PATH_RECOVERY_MAX);
        } else {
            self.late_since = None;
        }
    }
}

impl Paths {
    /// Returns the delay of a path, but no more than the time until that delay ends.
    pub(super) fn delay(&self, peer: &MemberId, now: Mono) -> Duration {
        let Some(path) = self.0.get(peer) else { return Duration::ZERO };
        path.delay.min(path.delay_ends.since(now))
    }

    /// Returns `true` if the latest response of a peer took longer than the gossip time.
    pub(crate) fn was_late(&self, peer: &MemberId) -> bool {
        self.0.get(peer).is_some_and(|path| path.late_since.is_some())
    }

    /// If a path has a delay because its responses take longer than the gossip time, returns the
    /// time since which they do.
    pub(crate) fn late_since(&self, peer: &MemberId, now: Mono) -> Option<Mono> {
        self.0.get(peer).filter(|path| now < path.delay_ends)?.late_since
    }

    /// Returns the time in which a path recovers from lasting delay. Its link may be so narrow that
    /// a few handshakes fill the queue again.
    pub(crate) fn recovery(&self, peer: &MemberId) -> Range<Mono> {
        self.0.get(peer).map(|path| path.recovery.clone()).unwrap_or_default()
    }

    /// If the responses of two peers keep taking longer than the gossip time, returns the delay of
    /// one of them. A pause does not count, because it delays only what was sent before its end.
    pub(crate) fn congestion(&self) -> Option<Duration> {
        let is_lasting = |path: &&Path| path.late_since.is_some_and(|since| since <= path.sent);
        self.0.values().filter(is_lasting).nth(1).map(|path| path.delay)
    }

    /// Returns `true` if a response would change the state of its path.
    pub(crate) fn is_changed_by(
        &self,
        peer: &MemberId,
        response: Response,
        params: &Params,
        now: Mono,
    ) -> bool {
        // A member that has just paused, or is short of CPU time, reads all responses late.
        if params.slowdown >= PAUSE_SLOWDOWN_MAX {
            return false;
        }

        match self.0.get(peer) {
            // A response that another has overtaken says nothing about a queue.
            Some(path) => response.sent > path.sent,
            None => response.wait(Duration::ZERO, params, now) > params.max_round_trip,
        }
    }

    /// Adapts a path to a response. Returns `true` if a further probe should find out whether the
    /// delay is over. A peer cannot keep that going, because each such probe but the first follows a
    /// halving of its delay.
    pub(super) fn on_response(
        &mut self,
        peer: MemberId,
        response: Response,
        params: &Params,
        now: Mono,
    ) -> bool {
        let previous = self.0.remove(&peer).filter(|path| path.is_remembered(params, now));
        let is_first = previous.is_none();
        let mut path = previous.unwrap_or_default();
        path.on_response(response, params, now);

        let is_prompt = now.since(response.awaited_since) <= params.max_round_trip;
        let may_be_pause = is_first && path.late_since.is_some();

        let has_delay = path.delay >= params.probe_spacing;
        if has_delay || now < path.recovery.end {
            self.0.insert(peer, path);
        }
        has_delay && (is_prompt || may_be_pause)
    }

    pub(super) fn sweep(&mut self, params: &Params, now: Mono) {
        self.0.retain(|_, path| path.is_remembered(params, now));
    }
}

#[cfg(test)]
mod tests;
