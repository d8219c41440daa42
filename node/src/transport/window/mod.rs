//! Decides how many bytes a link may have in flight.
//!
//! Three signals cut the window, each at most once per round trip:
//!
//! 1. **The round trip exceeds the [`Ceiling`].** The ceiling is absolute, and the window may be a
//!    fraction of a packet. So it holds for any number of links and members that share a queue,
//!    without any exchange between them.
//! 2. **The round trip has grown since the last cut,** by [`GROWTH_MAX`], or by more than its noise
//!    if a packet is lost. A queue makes it grow, whereas jitter and a longer route only shift it.
//! 3. **Loss exceeds its budget.** A policer, or a queue that is always full, drops packets at a
//!    steady delay.
//!
//! A new window grows as fast as the queue that it causes allows. After a cut, it grows slowly while
//! there is a queue, and ever faster while there is none.
//!
//! A window that has been cut to less than three packets is *narrow*. Sending it in each round trip
//! would split the data into small packets, which are mostly headers. The link sends a *batch* of
//! larger packets instead, and then pauses, as in Swift (SIGCOMM 2020). A narrow window also changes
//! more gently, and ignores growth below the ceiling, because each other link's packet lengthens
//! its few round trips. Otherwise the bottleneck would often be idle.
//!
//! Sizes are in bytes, and times in seconds.

mod ceiling;
mod delay;
#[cfg(test)]
mod tests;

use self::{
    ceiling::{Ceiling, Verdict},
    delay::Delay,
};
use crate::limits::MTU;
use ifrit_core::Wall;
use std::{
    ops::Range,
    time::{Duration, Instant},
};

const PACKET: f64 = MTU as f64;
/// Many links can start at once, and their first round trips must not make pings miss.
const INITIAL: f64 = PACKET;
/// With this window, even all pairs of members on the narrowest supported link stay below the
/// ceiling.
const MINIMUM: f64 = 280.0;
/// Size below which a window is narrow, once it has been cut.
const NARROW: f64 = 3.0 * PACKET;
/// The data that fits into a packet, beside an acknowledgement.
const PAYLOAD: u64 = MTU as u64 - 50;
/// Time for which a batch may occupy a slow path, unless the window is larger. With longer batches,
/// too few would fit below the ceiling to keep the path busy.
const BATCH_TIME: f64 = 0.02;
/// Smallest burst that shows a path's rate. The acknowledgement of a single packet may be delayed.
const BURST_MIN: f64 = 1.5 * PACKET;
/// Longest pause, without its slack. Two packets in this time are about the share of a link on the
/// narrowest path that suits `wan`.
const PAUSE_MAX: f64 = 4.0;
/// Part by which a pause may be shorter or longer, so that a batch can share the headers of an
/// acknowledgement that is due in the meantime.
const PAUSE_SLACK: f64 = 0.3;
/// Size below which loss does not cut the window, unless the path has a queue. A link that loses a
/// fifth of its packets, or reorders them, would otherwise carry almost nothing.
const LOSSY_MINIMUM: f64 = 4.0 * PACKET;
/// Time for which a link that starts, or grows at first, may occupy the bottleneck. Thirty of them
/// together stay well within the patience.
const BURST_TIME: f64 = 0.03;
/// Time without a full window after which a link starts again.
const IDLE: f64 = 1.0;

/// Growth of the round trip that is accepted without loss.
const GROWTH_MAX: f64 = 0.1;

/// Loss that is taken to be random, as a part of the acknowledged bytes.
const LOSS_BUDGET: f64 = 0.1;
/// The same while round trips are long, so that transfers overflow a short queue only a little.
const QUEUED_LOSS_BUDGET: f64 = 0.025;
/// Bytes by which loss may exceed its budget.
const LOSS_BURST: f64 = 8.0 * PACKET;
/// Factor of a cut for loss, as in CUBIC.
const LOSS_FACTOR: f64 = 0.7;
/// Time after such a cut for which growth stays slow, so that TCP can recover too.
const CALM: f64 = 1.0;

/// Slow growth per round trip, in packets, as a multiple of the window's square root. It applies at
/// least once per [`GROWTH_MAX`], so that a link behind a long queue does not starve.
const STEP: f64 = 0.1;
/// Factor of that growth for a narrow window, unless its path is [fast](Delay::is_fast). A site's
/// downloads thus gain on the uploads that delay their acknowledgements.
const SLOW_PATH_STEP: f64 = 0.5;
/// Part by which the growth itself grows in each round trip without a queue.
const ACCELERATION: f64 = 0.5;
/// A new window grows by up to this multiple of itself in each round trip, while it is below
/// [`FAST_START_MAX`]. Beyond that, it at most doubles.
const FAST_START: f64 = 3.0;
const FAST_START_MAX: f64 = 32.0 * PACKET;

/// One acknowledgement.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ack {
    /// The time at which the newest of its packets was sent.
    pub(super) sent: Instant,
    pub(super) bytes: u64,
    /// The part of them that was sent at that time.
    pub(super) burst: u64,
    /// Bytes that are still in flight.
    pub(super) in_flight: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Window {
    size: f64,
    /// Growth per round trip, or `None` until the first cut of a new or restarted window.
    step: Option<f64>,
    delay: Option<Delay>,
    ceiling: Ceiling,
    /// Lost bytes that the budget has not covered yet: the level of a leaky bucket.
    lost: f64,
    /// The time of the last cut, and the size before it.
    last_cut: Option<(Instant, f64)>,
    /// The size and the step before the cuts that test whether a delay is the link's own.
    before_test: (f64, Option<f64>),
    calm_until: Instant,
    /// The last time at which half of the window was in use, or `None` if the link is idle.
    used_at: Option<Instant>,
    /// The time in which the latest pause ends.
    pause_end: Option<Range<Instant>>,
}

impl Window {
    pub(super) fn new(now: Instant, max_round_trip: Duration) -> Self {
        Self {
            size: INITIAL,
            step: None,
            delay: None,
            ceiling: Ceiling::new(max_round_trip.as_secs_f64()),
            lost: 0.0,
            last_cut: None,
            before_test: (INITIAL, None),
            calm_until: now,
            used_at: None,
            pause_end: None,
        }
    }

    pub(super) fn size(&self) -> u64 {
        self.size as u64
    }

    /// Returns the bytes of data in a batch, if the window is narrow.
    pub(super) fn batch(&self) -> Option<u64> {
        let delay = self.delay.filter(|_| self.is_narrow())?;

        // Two packets need only one acknowledgement.
        let least = match delay.is_fast() {
            true => 2 * PAYLOAD,
            false => ((delay.rate() * BATCH_TIME) as u64).min(PAYLOAD),
        };
        let whole_packets = (self.size / PACKET).ceil() as u64 * PAYLOAD;
        Some(least.max(if self.size < PACKET { self.size().min(PAYLOAD) } else { whole_packets }))
    }

    /// If the link must pause, returns the time by which it must resume.
    pub(super) fn resumes_at(&self, now: Instant) -> Option<Instant> {
        self.pause_end.as_ref().filter(|end| now < end.start).map(|end| end.end)
    }

    fn is_narrow(&self) -> bool {
        self.size < INITIAL || self.size < NARROW && self.step.is_some()
    }

    /// Returns the round trip that the link must not cause to be exceeded.
    pub(super) fn ceiling(&self) -> Duration {
        Duration::from_secs_f64(self.ceiling.normal)
    }

    /// Shrinks a window that has not been used. Other links may have the same share of the path.
    pub(super) fn on_sent(&mut self, now: Instant) {
        let Some(delay) = self.delay else { return };
        let resumed = self.pause_end.as_ref().map(|end| end.end);
        let is_idle = |at: &mut Instant| {
            seconds(resumed.map_or(*at, |it| it.max(*at)), now) > IDLE + 2.0 * delay.current
        };

        if self.used_at.take_if(is_idle).is_none() {
            return;
        }

        self.ceiling.on_idle();
        self.step = None;
        if self.size > INITIAL {
            // On a short path, the window is large enough again in no time.
            let part = if delay.shortest > BURST_TIME { BURST_TIME / delay.shortest } else { 0.0 };
            self.size = (self.size * part).max(INITIAL);
        }
    }

    pub(super) fn on_ack(&mut self, now: Instant, wall: Wall, ack: Ack) {
        self.resize(now, wall, ack);

        match self.batch() {
            None => self.pause_end = None,
            // Urgent frames ignore a pause, and must not prolong it.
            Some(_) if self.pause_end.as_ref().is_some_and(|end| ack.sent < end.start) => {}
            Some(batch) => self.pause(now, seconds(ack.sent, now), ack.bytes.min(batch)),
        }
    }

    /// Pauses after a batch of `bytes`, for longer the more it has exceeded the window.
    fn pause(&mut self, now: Instant, round_trip: f64, bytes: u64) {
        // Without a queue, there is no need to pause. With a long one, which others may have caused,
        // the link must still make progress.
        let queue = self.delay.map_or(0.0, |delay| round_trip - delay.shortest);
        let turn = if round_trip < self.ceiling.normal { queue } else { self.ceiling.normal };

        let period = turn * bytes as f64 / self.size;
        let pause = (period - round_trip).min(PAUSE_MAX);
        if pause > 0.0 {
            let after = |factor: f64| now + Duration::from_secs_f64(pause * factor);
            self.pause_end = Some(after(1.0 - PAUSE_SLACK)..after(1.0 + PAUSE_SLACK));
        }
    }

    fn resize(&mut self, now: Instant, wall: Wall, ack: Ack) {
        let Ack { sent, bytes, burst, in_flight } = ack;
        let (round_trip, bytes) = (seconds(sent, now), bytes as f64);
        let used = bytes + in_flight as f64;
        let is_used = used >= self.size / 2.0;
        if is_used {
            self.used_at = Some(now);
        }

        let before_cut = self.size_before_cut(sent);
        let delay = self.delay.get_or_insert_with(|| Delay::new(round_trip));
        delay.add(round_trip, bytes / used, before_cut.is_none());
        if burst as f64 > BURST_MIN {
            delay.add_burst(burst as f64, round_trip);
        }
        let delay = *delay;

        let budget = if delay.is_long() { QUEUED_LOSS_BUDGET } else { LOSS_BUDGET };
        self.lost = (self.lost - bytes * budget).max(0.0);

        // The pings of an idle link say nothing about its window.
        if self.used_at.is_none() && self.size >= INITIAL {
            return;
        }

        let is_narrow = self.is_narrow();

        // This packet cannot show the effect of the last cut, only that the cut was too small.
        if let Some(size) = before_cut {
            let factor = self.ceiling.factor(&delay, is_narrow, wall);
            self.size = factor.map_or(self.size, |it| (size * it).clamp(MINIMUM, self.size));
            return;
        }

        // On a slow link, a few packets of others make the round trip grow that much.
        let is_noise = is_narrow && delay.sustained() < self.ceiling.normal;

        match self.ceiling.judge(&delay, is_narrow, wall) {
            Verdict::Above { factor, is_first } => {
                if is_first {
                    self.before_test = (self.size, self.step);
                }
                self.cut(now, factor);
            }
            Verdict::Foreign => {
                self.size = self.before_test.0.max(INITIAL);
                self.cut(now, 1.0);
                self.step = self.before_test.1;
            }
            Verdict::Below if delay.growth() > GROWTH_MAX && !is_noise => {
                self.cut(now, delay.drain_factor());
            }
            Verdict::Below if is_used || self.size < INITIAL => {
                self.grow(now, &delay, (bytes / self.size).min(1.0));
            }
            Verdict::Below => {}
        }
    }

    /// Handles lost bytes, the newest of which were `sent` at this time. An ECN mark has none.
    pub(super) fn on_loss(&mut self, now: Instant, sent: Instant, bytes: u64) {
        let is_excessive = bytes == 0 || self.lost + bytes as f64 > LOSS_BURST;
        self.lost = (self.lost + bytes as f64).min(LOSS_BURST);

        let Some(delay) = self.delay else { return };
        if self.used_at.is_none() || self.size_before_cut(sent).is_some() {
            return;
        }

        let factor = match is_excessive {
            true if delay.queue() > BURST_TIME => LOSS_FACTOR,
            true => (LOSSY_MINIMUM / self.size).clamp(LOSS_FACTOR, 1.0),
            false if delay.has_grown() => delay.drain_factor(),
            false => return,
        };
        self.cut(now, factor);
        self.calm_until = now + Duration::from_secs_f64(CALM);
    }

    /// Returns the size before the last cut, if a packet was `sent` before it.
    fn size_before_cut(&self, sent: Instant) -> Option<f64> {
        self.last_cut.filter(|(at, _)| sent <= *at).map(|(_, size)| size)
    }

    /// Grows the window, of which this `part` has been acknowledged.
    fn grow(&mut self, now: Instant, delay: &Delay, part: f64) {
        let step = if self.is_narrow() && !delay.is_fast() { STEP * SLOW_PATH_STEP } else { STEP };
        let slow = step * (self.size * PACKET).sqrt() * (delay.current / GROWTH_MAX).max(1.0);

        let has_queue = delay.has_grown() || self.is_narrow() && delay.is_long();
        let is_clear = !has_queue && now >= self.calm_until && self.lost < LOSS_BURST / 2.0;
        let factor = if is_clear { 1.0 + ACCELERATION * part } else { 0.0 };

        self.step = self.step.map(|step| (step * factor).max(slow).min(self.size));
        self.size += self.step.unwrap_or_else(|| slow.max(self.first_step(delay))) * part;
    }

    /// Returns the growth per round trip before the first cut. If a whole window has caused a queue
    /// of twice [`BURST_TIME`], for example, half a window may be added.
    fn first_step(&self, delay: &Delay) -> f64 {
        let most = if self.size < FAST_START_MAX { FAST_START } else { 1.0 };

        // A long path holds more, and each further round trip costs more.
        let tolerated = BURST_TIME.max(delay.shortest / 4.0);
        self.size * (tolerated / delay.queue()).min(most)
    }

    fn cut(&mut self, now: Instant, factor: f64) {
        self.last_cut = Some((now, self.size));
        self.size = (self.size * factor).max(MINIMUM);
        self.step = Some(0.0);
        if let Some(delay) = &mut self.delay {
            delay.on_cut();
        }
    }
}

fn seconds(from: Instant, to: Instant) -> f64 {
    to.saturating_duration_since(from).as_secs_f64()
}
