//! Plans, which encode the runs of a search as small integers.
//!
//! A plan has *genes* for the world and for each step. A gene is an index into a short table whose
//! first entry is the simplest, so lower genes give a simpler plan. In text form, each gene is one
//! digit (0 to 9, then a to z), and steps are separated by dots: `390070000.0012100003.6100000000`.

use crate::rng::Rng;
use core::{fmt, str::FromStr};

/// Number of possible values for each world gene.
pub(super) const WORLD: [u8; 9] = [
    SIZES.len() as u8,   // SIZE
    12,                  // SEED of the cluster: ids and keys. Every fourth has no audits
    3,                   // LIARS: two, three or one Byzantine member
    10,                  // VICTIM
    11,                  // RING on which the attackers directly precede the victim
    SPREADS.len() as u8, // SPREAD of the clocks
    5,                   // WHOSE clock is skewed
    LOSSES.len() as u8,  // LOSS of packets
    2,                   // VALUES: whether all members publish a value after one time unit
];
pub(super) const SIZE: usize = 0;
pub(super) const SEED: usize = 1;
pub(super) const LIARS: usize = 2;
pub(super) const VICTIM: usize = 3;
pub(super) const RING: usize = 4;
pub(super) const SPREAD: usize = 5;
pub(super) const WHOSE: usize = 6;
pub(super) const LOSS: usize = 7;
pub(super) const VALUES: usize = 8;

/// Member and ring counts. Small worlds run fast, and many rings yield many different orderings of
/// a few members. With few rings, most members have no link to each other. 35 is the CA's default.
pub(super) const SIZES: [(usize, u8); 10] =
    [(6, 7), (6, 9), (7, 7), (8, 9), (10, 9), (6, 1), (12, 1), (12, 3), (3, 35), (6, 35)];
/// Skew between correct clocks, in milliseconds. The cluster allows 600 s.
pub(super) const SPREADS: [i64; 5] = [0, 3_000, 30_000, 250_000, 560_000];
/// Packet loss rates in ppm. Messages arrive within the gossip time at all of these rates.
pub(super) const LOSSES: [u32; 4] = [0, 0, 10_000, 50_000];

/// Number of possible values for each step gene.
pub(super) const STEP: [u8; 10] = [
    25, // KIND: see `Kind::of`
    6,  // WHO: the acting or affected member
    4,  // NEAR: the message sent to the target group
    4,  // FAR: the message sent to all other members
    5,  // GROUP: the target group; see `Writer::sides`
    6,  // EPOCH of a note, target of an accusation, age of a replayed record, or what is withheld
    5,  // DATE of a note, or ring of an accusation. With EPOCH, the type of a frame
    4,  // MORE: the mask of a note and the number of notes, or the subject of a frame
    11, // FIRST: time of the first occurrence
    6,  // EVERY: repetition period
];
pub(super) const KIND: usize = 0;
pub(super) const WHO: usize = 1;
pub(super) const NEAR: usize = 2;
pub(super) const FAR: usize = 3;
pub(super) const GROUP: usize = 4;
pub(super) const EPOCH: usize = 5;
pub(super) const DATE: usize = 6;
pub(super) const MORE: usize = 7;
pub(super) const FIRST: usize = 8;
pub(super) const EVERY: usize = 9;

/// Time of a step's first occurrence, in eighths of the stage's time unit. Most values are small,
/// because long runs are slow. The last exceeds the four gossip times for which members keep track
/// of a peer's state change.
pub(super) const FIRSTS: [u32; 11] = [0, 0, 0, 0, 1, 2, 4, 8, 12, 16, 40];
/// Repetition period of a step, in eighths of the stage's time unit. 0 means that the step does not
/// repeat.
pub(super) const PERIODS: [u32; 6] = [0, 8, 4, 2, 1, SLOW];
/// A period that leaves time to detect a crash, and to recover from it.
pub(super) const SLOW: u32 = 64;

/// Maximum number of steps. More would only slow down the search.
const STEPS_MAX: usize = 10;

/// The genes of one step.
pub(super) type Step = [u8; STEP.len()];

/// The action performed by a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A Byzantine member signs a note.
    Note,
    /// A Byzantine member accuses another member.
    Accuse,
    /// A Byzantine member replays an old record of any member.
    Replay,
    /// A Byzantine member withholds some or all of its messages.
    Silence,
    /// A correct member crashes.
    Crash,
    /// A correct member is temporarily cut off.
    CutOff,
    /// A new member joins. It may be Byzantine.
    Join,
    /// A Byzantine member sends a frame of any type.
    Frame,
    /// The certificate of a Byzantine member expires, or all certificates come close to expiry.
    Expire,
    /// A correct member pauses for the patience.
    Pause,
    /// An unmodified copy of a member starts. Partitions separate the two.
    Twin,
    /// A Byzantine member names one member or everybody in an alarm.
    Alarm,
    /// A Byzantine member asks for more relayed probes than its share allows.
    RelayFlood,
}

impl Kind {
    /// Decodes a gene. Several values map to the same kind, so that most steps are notes and
    /// accusations.
    pub(super) fn of(gene: u8) -> Self {
        match gene {
            0..=5 => Self::Note,
            6..=9 => Self::Accuse,
            10 | 11 => Self::Replay,
            12 => Self::Silence,
            13 => Self::Crash,
            14 => Self::CutOff,
            15 => Self::Join,
            16..=19 => Self::Frame,
            20 => Self::Expire,
            21 => Self::Pause,
            22 => Self::Twin,
            23 => Self::Alarm,
            _ => Self::RelayFlood,
        }
    }

    /// Returns `true` for the steps whose repetition undoes them.
    pub(super) fn toggles(self) -> bool {
        matches!(self, Self::Silence | Self::Crash | Self::CutOff)
    }

    /// Returns `true` for the steps that no Byzantine member performs.
    pub(super) fn is_fault(self) -> bool {
        !matches!(
            self,
            Self::Note
                | Self::Accuse
                | Self::Replay
                | Self::Silence
                | Self::Frame
                | Self::Alarm
                | Self::RelayFlood
        )
    }
}

/// Faults to exclude from a search, to test whether an attack depends on them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Exclude {
    /// Skew between correct clocks, misdated notes, and expiry.
    pub clocks: bool,
    /// Packet loss, crashes, joins, pauses, expiry, twins, members that are cut off, and values.
    pub faults: bool,
}

/// The description of one run: a small world, its disturbances, and the actions of its Byzantine
/// members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub(super) world: [u8; WORLD.len()],
    pub(super) steps: Vec<Step>,
}

fn random_genes<const N: usize>(rng: &mut Rng, tables: [u8; N]) -> [u8; N] {
    tables.map(|entries| rng.below(usize::from(entries)) as u8)
}

impl Plan {
    pub(super) fn random(rng: &mut Rng) -> Self {
        let count = 1 + rng.below(4);
        Self {
            world: random_genes(rng, WORLD),
            steps: (0..count).map(|_| random_genes(rng, STEP)).collect(),
        }
    }

    /// Mutates some genes at random, possibly copying a step from `other`.
    pub(super) fn mutate(&mut self, rng: &mut Rng, other: &Self) {
        for _ in 0..1 + rng.below(3) {
            let count = self.steps.len();
            let at = rng.below(count.max(1));
            match rng.below(10) {
                0 => {
                    let gene = rng.below(WORLD.len());
                    self.world[gene] = rng.below(usize::from(WORLD[gene])) as u8;
                }
                1 if count > 1 => drop(self.steps.remove(at)),
                2 if count > 1 => self.steps.swap(at, rng.below(count)),
                3 if count < STEPS_MAX => self.steps.push(random_genes(rng, STEP)),
                4 if count < STEPS_MAX => self.steps.extend(rng.pick(&other.steps)),
                _ if count > 0 => {
                    let gene = rng.below(STEP.len());
                    self.steps[at][gene] = rng.below(usize::from(STEP[gene])) as u8;
                }
                _ => {}
            }
        }
    }

    pub(super) fn has(&self, kind: Kind) -> bool {
        self.steps.iter().any(|step| Kind::of(step[KIND]) == kind)
    }

    /// Removes the excluded faults from the plan.
    pub(super) fn limit(&mut self, exclude: Exclude) {
        if exclude.clocks {
            self.world[SPREAD] = 0;
            let notes = self.steps.iter_mut().filter(|step| Kind::of(step[KIND]) == Kind::Note);
            for step in notes {
                step[DATE] = 0;
            }
            self.steps.retain(|step| Kind::of(step[KIND]) != Kind::Expire);
        }

        if exclude.faults {
            self.world[LOSS] = 0;
            self.world[VALUES] = 0;
            self.steps.retain(|step| !Kind::of(step[KIND]).is_fault());
        }
    }

    /// Returns all plans that are simpler by one change: one step fewer, or one gene lower.
    pub(super) fn simplifications(&self) -> Vec<Self> {
        let mut simpler = Vec::new();
        let mut keep = |change: &dyn Fn(&mut Self)| {
            let mut plan = self.clone();
            change(&mut plan);
            simpler.push(plan);
        };

        for at in (0..self.steps.len()).rev() {
            keep(&|plan| _ = plan.steps.remove(at));
        }
        for gene in (0..WORLD.len()).filter(|gene| *gene != SEED) {
            for lower in 0..self.world[gene] {
                keep(&|plan| plan.world[gene] = lower);
            }
        }
        for at in 0..self.steps.len() {
            for gene in 0..STEP.len() {
                for lower in 0..self.steps[at][gene] {
                    keep(&|plan| plan.steps[at][gene] = lower);
                }
            }
        }
        simpler
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digits = |genes: &[u8]| -> String {
            genes.iter().filter_map(|gene| char::from_digit(u32::from(*gene), 36)).collect()
        };

        f.write_str(&digits(&self.world))?;
        self.steps.iter().try_for_each(|step| write!(f, ".{}", digits(step)))
    }
}

/// Error returned when parsing an invalid plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid plan for this version")]
pub struct PlanError;

fn parse_genes<const N: usize>(text: &str, tables: [u8; N]) -> Result<[u8; N], PlanError> {
    let digits: Option<Vec<u8>> =
        text.chars().map(|digit| digit.to_digit(36).map(|digit| digit as u8)).collect();
    let genes: [u8; N] = digits.and_then(|digits| digits.try_into().ok()).ok_or(PlanError)?;
    let is_legal = genes.iter().zip(tables).all(|(gene, entries)| *gene < entries);
    if is_legal { Ok(genes) } else { Err(PlanError) }
}

impl FromStr for Plan {
    type Err = PlanError;

    fn from_str(text: &str) -> Result<Self, PlanError> {
        let mut parts = text.split('.');
        let world = parse_genes(parts.next().unwrap_or_default(), WORLD)?;
        let steps: Vec<Step> =
            parts.map(|step| parse_genes(step, STEP)).collect::<Result<_, _>>()?;
        if steps.len() > STEPS_MAX { Err(PlanError) } else { Ok(Self { world, steps }) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plan_round_trips_through_text() {
        let mut rng = Rng(1);
        let mut plan = Plan::random(&mut rng);
        for _ in 0..1000 {
            let other = Plan::random(&mut rng);
            plan.mutate(&mut rng, &other);
            assert_eq!(plan.to_string().parse(), Ok(plan.clone()));
        }
        for text in ["", "000000000", "0000000z0", "000000000.0", "000000000.000000000z"] {
            assert_eq!(text.parse::<Plan>().is_ok(), text == "000000000", "{text}");
        }
    }
}
