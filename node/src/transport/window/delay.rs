//! What a link's round trips say about the queue on its path. Times are in seconds.

/// Round trips show a queue if they exceed the shortest one by this factor.
const QUEUE_FACTOR: f64 = 1.25;
/// Growth that counts as noise is the sum of a multiple of the jitter, a part of the round trip, and
/// the delay that scheduling causes on any path.
const NOISE_JITTERS: f64 = 6.0;
const NOISE_PART: f64 = 0.02;
const NOISE_MINIMUM: f64 = 0.001;
/// A cut removes the growth, and then applies this factor, so that a standing queue drains.
const DRAIN_FACTOR: f64 = 0.9;
/// Jitter exaggerates the growth, so such a cut at most halves the window.
const DRAIN_FACTOR_MIN: f64 = 0.5;
/// Bytes per second that a fast path carries: 2 Mbit/s, or two packets in 10 ms.
const FAST_RATE: f64 = 250_000.0;

#[derive(Clone, Copy, Debug)]
pub(super) struct Delay {
    /// The average over about a sixth of a round trip.
    pub(super) current: f64,
    pub(super) shortest: f64,
    /// The bytes and the round trip of the acknowledgement that has shown the highest rate.
    best_burst: (f64, f64),
    latest: f64,
    /// The average difference between consecutive round trips.
    jitter: f64,
    /// The lowest average since the last cut.
    low: f64,
}

impl Delay {
    pub(super) fn new(first: f64) -> Self {
        Self {
            current: first,
            shortest: first,
            best_burst: (0.0, f64::INFINITY),
            latest: first,
            jitter: 0.0,
            low: first,
        }
    }

    /// Adds the round trip of this `part` of the bytes in flight.
    pub(super) fn add(&mut self, round_trip: f64, part: f64, is_after_cut: bool) {
        // The gain is that of RFC 3550.
        self.jitter += ((round_trip - self.latest).abs() - self.jitter) / 16.0;

        self.current += (round_trip - self.current) * (6.0 * part).min(1.0);
        self.shortest = self.shortest.min(round_trip);
        self.latest = round_trip;
        if is_after_cut {
            self.low = self.low.min(self.current);
        }
    }

    /// Adds the round trip of `bytes` that were sent together.
    pub(super) fn add_burst(&mut self, bytes: f64, round_trip: f64) {
        if bytes / (round_trip - self.shortest) > self.rate() {
            self.best_burst = (bytes, round_trip);
        }
    }

    /// Returns the bytes per second that the path has been seen to carry, from the time that a burst
    /// adds to the round trip. This describes only the direction in which the link sends.
    pub(super) fn rate(&self) -> f64 {
        let (bytes, round_trip) = self.best_burst;
        bytes / (round_trip - self.shortest)
    }

    pub(super) fn is_fast(&self) -> bool {
        self.rate() >= FAST_RATE
    }

    pub(super) fn on_cut(&mut self) {
        self.low = f64::INFINITY;
    }

    /// Returns the round trip without the effect of a single late acknowledgement.
    pub(super) fn sustained(&self) -> f64 {
        self.current.min(self.latest)
    }

    /// Returns the part of the round trip that may be a queue.
    pub(super) fn queue(&self) -> f64 {
        (self.sustained() - self.shortest).max(0.0)
    }

    /// Returns by how much the round trip has grown since the last cut.
    pub(super) fn growth(&self) -> f64 {
        self.sustained() - self.low
    }

    /// Returns `true` if the round trip has grown by more than its noise.
    pub(super) fn has_grown(&self) -> bool {
        let noise = NOISE_MINIMUM + NOISE_JITTERS * self.jitter + NOISE_PART * self.current;
        self.current - self.low > noise
    }

    pub(super) fn is_long(&self) -> bool {
        self.shows_queue(self.current)
    }

    pub(super) fn shows_queue(&self, round_trip: f64) -> bool {
        round_trip > self.shortest * QUEUE_FACTOR
    }

    /// Returns the factor of a cut that undoes the growth.
    pub(super) fn drain_factor(&self) -> f64 {
        (DRAIN_FACTOR * self.low / self.current).max(DRAIN_FACTOR_MIN)
    }
}
