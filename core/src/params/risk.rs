//! The risk that attackers hold most of the rings of a member, and the number of rings that bounds it.

use super::ParamsError;

/// Minimum cluster size for which the number of rings is chosen. Four members would need 211 rings,
/// although their audits find any crash within a minute anyway (R15).
const SIZED_FOR_MIN: u32 = 7;

pub(super) fn epsilon(ppm: u32) -> f64 {
    f64::from(ppm) / 1e6
}

/// Returns the smallest odd number of rings that tolerates a Byzantine fraction of `byzantine_ppm`
/// among `members`, and at least one Byzantine member.
///
/// With this many rings, the probability at any given time that attackers precede some correct
/// member on more than half of the rings is at most `epsilon_ppm`. Clusters with fewer than seven
/// members are sized for seven.
///
/// Called once, by the CA. Members read the number of rings from the root certificate.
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

    let epsilon = epsilon(epsilon_ppm);
    let sized_for = members.max(SIZED_FOR_MIN);
    let byzantine = byzantine_count(sized_for, byzantine_ppm);
    let risk_with = |rings: u8, attackers: f64| risk(rings, rings / 2, sized_for, attackers, 0);

    let mut candidates = (1..=RINGS_MAX).step_by(2);
    if let Some(rings) = candidates.find(|rings| risk_with(*rings, byzantine) <= epsilon) {
        return Ok(rings);
    }

    let max =
        tolerated_byzantine(sized_for, epsilon, |attackers| risk_with(RINGS_MAX, attackers.into()));
    Err(ParamsError::TooManyByzantine { members: sized_for, max })
}

/// Maximum number of rings, limited by the size of a ring mask.
const RINGS_MAX: u8 = 255;

/// Returns how many of `members` may be Byzantine (at least one).
pub(super) fn byzantine_count(members: u32, byzantine_ppm: u32) -> f64 {
    (f64::from(members) * f64::from(byzantine_ppm) / 1e6).max(1.0)
}

/// Finds the largest number of attackers whose `risk` is at most `epsilon`, by bisection.
pub(super) fn tolerated_byzantine(members: u32, epsilon: f64, risk: impl Fn(u32) -> f64) -> u32 {
    let mut tolerated = 0;
    let mut too_many = members.max(1);

    while too_many - tolerated > 1 {
        let middle = tolerated + (too_many - tolerated) / 2;
        if risk(middle) <= epsilon {
            tolerated = middle;
        } else {
            too_many = middle;
        }
    }
    tolerated
}

/// Computes [`ClusterParams::risk`] for `byzantine` attackers when members disable up to `disabled`
/// rings.
///
/// Ids are random, so on each ring every other member is equally likely to be the predecessor.
/// Replacing a member adds `2 * rings + 1` trials. The departure and the join each change the
/// predecessor of at most one member per ring, and the newcomer itself is one more trial.
pub(super) fn risk(rings: u8, disabled: u8, members: u32, byzantine: f64, replaced: u32) -> f64 {
    let share = byzantine / f64::from(members.max(2) - 1);
    if share > 0.5 {
        return 1.0;
    }

    let trials =
        f64::from(members) - byzantine + f64::from(replaced) * (2.0 * f64::from(rings) + 1.0);
    (trials * binomial_tail(rings, share, rings - disabled)).min(1.0)
}

/// Computes P[Binomial(k, p) ≥ min], deriving each term from the previous one.
fn binomial_tail(k: u8, p: f64, min: u8) -> f64 {
    let q = 1.0 - p;
    let mut term = (0..k).fold(1.0, |product, _| product * q);
    let mut tail = 0.0;

    for i in 1..=k {
        term *= f64::from(k - i + 1) / f64::from(i) * (p / q);
        if i >= min {
            tail += term;
        }
    }
    tail
}
