//! Counter-based randomness. Each random decision is a hash of its inputs, so removing one element
//! from a run leaves all other decisions unchanged.

use core::time::Duration;

/// The kind of a random decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u64)]
pub enum Decision {
    /// Whether a packet is lost.
    Loss = 1,
    /// The latency of a packet.
    Latency = 2,
    /// The start time of a member.
    Start = 3,
    /// The seed of a member's own RNG.
    Run = 4,
    /// The origin of a member's monotonic clock.
    Clock = 5,
    /// The members that a selector chooses.
    Choice = 6,
    /// Keys and ids of members.
    Identity = 7,
    /// Whether a packet is delayed so that later packets overtake it.
    Reorder = 8,
    /// The times at which a timeline entry repeats.
    Arrival = 9,
    /// The seed of an adversary.
    Liar = 10,
    /// The randomness used by TLS.
    Tls = 11,
    /// Whether a packet arrives twice.
    Duplicate = 12,
    /// The durations of loss bursts, and of the gaps between them.
    Burst = 13,
    /// The uptimes and downtimes of churn.
    Churn = 14,
}

/// The source of all random decisions in a run.
#[derive(Clone, Copy, Debug)]
pub struct CounterRng {
    seed: u64,
}

/// Applies one round of the SplitMix64 finaliser, in which every input bit affects every output
/// bit.
pub(crate) fn mix(mut z: u64) -> u64 {
    z = z.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

impl CounterRng {
    /// Creates a generator from `seed`.
    pub fn new(seed: u64) -> Self {
        Self { seed }
    }

    /// Returns 64 bits for the `n`-th decision of `class` from `source` to `destination`.
    pub fn bits(&self, class: Decision, source: usize, destination: usize, n: u64) -> u64 {
        [class as u64, source as u64, destination as u64, n]
            .iter()
            .fold(mix(self.seed), |state, word| mix(state ^ word))
    }

    /// Returns `true` with probability `ppm` / 10⁶.
    pub fn chance(
        &self,
        ppm: u32,
        class: Decision,
        source: usize,
        destination: usize,
        n: u64,
    ) -> bool {
        ppm > 0 && below(self.bits(class, source, destination, n), 1_000_000) < u64::from(ppm)
    }

    /// Returns 32 random bytes.
    pub fn bytes(&self, class: Decision, source: usize, n: u64) -> [u8; 32] {
        let mut out = [0; 32];
        for (i, chunk) in out.as_chunks_mut().0.iter_mut().enumerate() {
            *chunk = self.bits(class, source, i, n).to_le_bytes();
        }
        out
    }
}

/// Maps 64 random bits to a number below `bound`.
pub(crate) fn below(bits: u64, bound: u64) -> u64 {
    ((u128::from(bits) * u128::from(bound)) >> 64) as u64
}

/// Maps 64 random bits to −ln(u) for a uniform u, in units of 2⁻³². Uses only integer arithmetic,
/// so the result is the same on every machine.
///
/// The logarithm is interpolated linearly between powers of two, so the result is too high by at
/// most 0.06, and by 0.04 on average.
pub(crate) fn exponential(bits: u64) -> u64 {
    const LN2: u128 = 2_977_044_472; // ln 2 · 2³²
    let bits = bits | 1;
    let zeros = bits.leading_zeros();
    let mantissa = ((bits << zeros) << 1) >> 32; // u = 2^-(zeros+1) · (1 + mantissa / 2³²)
    let log2 = (u128::from(zeros + 1) << 32) - u128::from(mantissa);
    ((log2 * LN2) >> 32) as u64
}

/// Maps 64 random bits to an exponentially distributed duration.
pub(crate) fn exponential_duration(mean: Duration, bits: u64) -> Duration {
    // The mean of `exponential`, 1.5 · ln 2, in the same units.
    const BIAS: u128 = 4_465_566_708;
    let nanos = mean.as_nanos().saturating_mul(u128::from(exponential(bits))) / BIAS;
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

/// A stream of random numbers.
#[derive(Debug)]
pub(crate) struct Rng(pub(crate) u64);

impl Rng {
    pub(crate) fn bits(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(1);
        mix(self.0)
    }

    pub(crate) fn below(&mut self, bound: usize) -> usize {
        below(self.bits(), bound as u64) as usize
    }

    /// Returns `true` with probability `ppm` / 10⁶.
    pub(crate) fn chance(&mut self, ppm: u32) -> bool {
        self.below(1_000_000) < ppm as usize
    }

    pub(crate) fn pick<'a, T>(&mut self, from: &'a [T]) -> Option<&'a T> {
        if from.is_empty() { None } else { from.get(self.below(from.len())) }
    }

    pub(crate) fn bytes(&mut self, len: usize) -> Vec<u8> {
        (0..len).map(|_| self.bits() as u8).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exponential_mean_is_close_to_one() {
        let rng = CounterRng::new(3);
        let sum: u128 = (0..100_000)
            .map(|n| u128::from(exponential(rng.bits(Decision::Latency, 0, 0, n))))
            .sum();
        let mean = (sum / 100_000 * 1000) >> 32;
        assert!((1020..1060).contains(&mean), "{mean}");
    }
}
