//! Random histories of faults.

use ifrit_core::{Rng, RngSeed};
use std::{fmt, ops::Range, time::Duration};

/// Number of members, counted from 0, that all members have as seeds. They never stop for good.
pub(crate) const SEEDS: usize = 2;

/// A fault that affects some members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The processes freeze.
    Pause,
    /// No packet passes between these members and the others.
    Cut,
    /// These members' packets do not reach the others.
    Mute,
    /// The others' packets do not reach these members.
    Deafen,
    /// The whole network loses this share of its packets.
    Loss { percent: u32 },
    /// The members' connections die without notice. New ones work.
    Sever,
    /// The wall clocks are wrong.
    ClockStep { ahead_ms: i64 },
    /// The processes end, and start again when the fault ends.
    Outage { exit: Exit, restart: Restart },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    Crash,
    Stop,
    Leave,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Restart {
    InPlace,
    AtNewAddress,
    WithEmptyDirectory,
    Never,
}

/// One occurrence of a fault.
#[derive(Clone, Debug)]
pub(crate) struct Episode {
    pub(crate) fault: Fault,
    pub(crate) members: Vec<usize>,
    pub(crate) period: Range<Duration>,
}

#[derive(Clone, Debug)]
pub(crate) struct History {
    pub(crate) seed: u64,
    pub(crate) members: usize,
    pub(crate) episodes: Vec<Episode>,
}

/// The start or end of an episode.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Step<'a> {
    pub(crate) at: Duration,
    pub(crate) episode: &'a Episode,
    pub(crate) is_start: bool,
}

impl History {
    /// Generates up to three faults, which may overlap, and repeats some of them several times.
    pub(crate) fn generate(seed: u64, sizes: &[usize]) -> Self {
        let mut dice = Dice::new(seed);
        let members = dice.pick(sizes);

        let mut episodes = Vec::new();
        let mut start = Duration::ZERO;
        for _ in 0..dice.pick(&[1, 2, 2, 3]) {
            let fault = dice.fault();
            let victims = dice.victims(fault, members);
            let repeats = dice.pick(&[1, 1, 2, 3, 6]);
            let seconds: &[u64] = if repeats == 1 { &[1, 4, 8, 30, 150] } else { &[1, 4, 8, 16] };
            let length = dice.pick(seconds);

            let first = start;
            for _ in 0..repeats {
                let end = start + dice.around(length);
                episodes.push(Episode { fault, members: victims.clone(), period: start..end });
                let pause = dice.pick(&[1, 4, 12]);
                start = end + dice.around(pause);
            }

            if dice.pick(&[false, true]) {
                start = first + dice.up_to(start - first);
            }
        }
        Self { seed, members, episodes }
    }

    /// Returns the starts and ends of all episodes in chronological order.
    pub(crate) fn steps(&self) -> Vec<Step<'_>> {
        let mut steps = Vec::new();
        for episode in &self.episodes {
            steps.push(Step { at: episode.period.start, episode, is_start: true });
            steps.push(Step { at: episode.period.end, episode, is_start: false });
        }
        steps.sort_by_key(|step| step.at);
        steps
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "seed {}, {} members:", self.seed, self.members)?;
        for Episode { fault, members, period } in &self.episodes {
            writeln!(f, "  {period:.1?}: {fault:?} {members:?}")?;
        }
        Ok(())
    }
}

/// The random choices of one history.
pub(crate) struct Dice(Rng);

impl Dice {
    pub(crate) fn new(seed: u64) -> Self {
        Self(RngSeed([0; 32]).child(&seed.to_string()).rng())
    }

    pub(crate) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.0.below(choices.len() as u64) as usize]
    }

    pub(crate) fn up_to(&mut self, limit: Duration) -> Duration {
        Duration::from_millis(self.0.below(limit.as_millis() as u64 + 1))
    }

    /// Returns between half and one and a half times `seconds`.
    fn around(&mut self, seconds: u64) -> Duration {
        let mean = Duration::from_secs(seconds);
        mean / 2 + self.up_to(mean)
    }

    fn fault(&mut self) -> Fault {
        const MINUTE_MS: i64 = 60_000;

        match self.0.below(12) {
            0 | 1 => Fault::Pause,
            2 | 3 => Fault::Cut,
            4 => self.pick(&[Fault::Mute, Fault::Deafen]),
            5 => Fault::Loss { percent: self.pick(&[50, 80, 100]) },
            6 => Fault::Sever,
            7 => Fault::ClockStep { ahead_ms: self.pick(&[-40, -5, 1, 5, 180]) * MINUTE_MS },
            _ => Fault::Outage {
                exit: self.pick(&[Exit::Crash, Exit::Crash, Exit::Stop, Exit::Leave]),
                restart: self.pick(&[
                    Restart::InPlace,
                    Restart::InPlace,
                    Restart::AtNewAddress,
                    Restart::AtNewAddress,
                    Restart::WithEmptyDirectory,
                    Restart::WithEmptyDirectory,
                    Restart::Never,
                ]),
            },
        }
    }

    /// Picks one member, a few, half of them or all.
    fn victims(&mut self, fault: Fault, members: usize) -> Vec<usize> {
        let count = match fault {
            Fault::Loss { .. } => 0,
            Fault::Cut | Fault::Mute | Fault::Deafen => self.pick(&[1, 2, members / 2]),
            _ => self.pick(&[1, 1, 2, members / 2, members]),
        };

        let mut victims: Vec<usize> = (0..members).collect();
        if let Fault::Outage { restart: Restart::Never, .. } = fault {
            victims.retain(|member| *member >= SEEDS);
        }
        while victims.len() > count {
            victims.remove(self.0.below(victims.len() as u64) as usize);
        }
        victims
    }
}
