//! Scenario files: which members there are, what happens to them, and what is expected.
//!
//! A scenario is TOML with `format = 1`. Unknown keys are errors, and every error names the file, the line
//! and the key. Times have units: `"500ms"`, `"5s"`, `"2m"`. `t`, `from` and `until` count from the start of
//! the run; with `start = "converged"` all views are complete then.
//!
//! | key | default | meaning |
//! |---|---|---|
//! | `format` | needed | 1 |
//! | `name` | needed | the name of the scenario in all output |
//! | `members` | needed | how many members there are at the start; `--members` overrides it |
//! | `seeds` | `[1]` | a list, or `{ from, count }`; `--seed` overrides it |
//! | `until` | needed | how long the run lasts |
//! | `start` | `"converged"` | or `"bootstrap"`: all members start at once and know only the first |
//! | `preset` | `"lan"` | or `"wan"`, `"local"` |
//! | `crypto` | `"ideal"` | or `"real"` |
//! | `stack` | `"core"` | or `"node"`: members with their QUIC and TLS, for up to about 100 members |
//! | `cpu` | | makes work take time (see [`cpu`](crate::world)): `{ share = 0.1 }` gives each member a tenth of a core, `{ cores = 2 }` lets all members share one machine |
//! | `[network_params]` | | of the CA: `p_byz` (0.1), `epsilon` (0.001) or `rings`; `members` (expected members), `patience` (how long a member may pause without being reported down; from the preset), `lease` (24 h) |
//! | `[links]` | | `latency` (uniform 0.5 to 5 ms): `{ kind = "uniform", min, max }`, `{ kind = "exp", min, mean, max }`, `{ kind = "fixed", value }`; `loss`, `duplicate`, `reorder` (shares of packets), `bandwidth` (bytes per second that each member can send) |
//! | `[[adversary]]` | | `strategy`, `members`, `from` (start), `until` (end), `params`: see [`adversary`](crate::adversary). With `params = { around = N }` the members that `members` counts are the ones directly before member N on the rings; with `inside` N is one of them |
//! | `[[at]]` | | `t` and `do`. With `every` it repeats until `until` (end of the run), at random moments with this time between on average |
//! | `[expect]` | | see [`Expect`] |
//!
//! `do` is one of:
//!
//! | `do` | |
//! |---|---|
//! | `crash = SELECTOR` | processes crash |
//! | `kill = SELECTOR` | processes crash, and their hosts send their wills to their ring neighbours |
//! | `restart = SELECTOR` | crashed members start again from their disks |
//! | `leave = SELECTOR` | members leave in order, and end 2 s later |
//! | `join = { count, contacts }` | new members start. Each knows as many live members as it needs contacts: `"correct"` ones (usual), any of `"all"`, or `"liars"` (Byzantine ones) |
//! | `pause = { members, for }` | processes stop, but their clocks go on; packets wait. A pause that is not longer than the network's patience excuses nothing |
//! | `latency = { members, add, for }` | packets from and to these members, or all packets, take longer |
//! | `loss = { members, rate, for }` | packets from and to these members, or all packets, are lost more often |
//! | `skew = { members, by }` | wall clocks are ahead, or behind: `"-30s"`; `"0s"` ends it |
//! | `partition = { groups, oneway, for }` | packets pass only within a group; with `oneway` also from a group to later ones. Members in no group form one more, the last |
//! | `heal = {}` | ends partitions |
//! | `certificate = { members, valid }` | the CA gives members new certificates that end after this time |
//! | `revoke = { members, to }` | the CA revokes members, and an operator hands its new list to the members `to` (usual: one random member). All others get it from each other |
//! | `rotate = SELECTOR` | the CA replaces its root, and gives these members its list and new certificates. The former root stays valid |
//! | `tamper = SELECTOR` | an attacker without a key holds back, replays and forges these members' packets. Needs `stack = "node"`, and excuses nothing |
//! | `publish = { members, bytes }` | members publish a new value of this size in place of their last one |
//!
//! Without `for` it lasts until the end of the run.
//!
//! A SELECTOR is `{ count = 3 }`, `{ fraction = 0.2 }` or `{ ids = [3, 7] }`. The first two draw from the
//! correct running members that no other selector took; the draw follows from the seed and the table. A
//! fraction counts of all members that run, and is at least one. A member that starts again can be drawn
//! again. New members get the numbers from `members` on, in the order in which they join, so `ids` may name
//! them, also in an adversary.

mod action;
mod document;
mod expect;
pub(crate) mod generate;
mod parse;
mod shrink;
mod write;

pub use action::{Action, At, Contacts, Selector};
pub use document::Error;
pub use expect::Expect;
pub use generate::{FEATURES, generate, generated_name, generated_seed};
pub use shrink::{Failures, ShrinkResult, shrink};

use crate::world::{Setup, World, cpu::Cpu, net::Latency, pki::Crypto, quic::Stack};
use core::time::Duration;
use ifrit_core::{
    id::NetworkId,
    params::{self, ParamsError, Preset, Wish},
};
use serde::Serialize;
use std::path::Path;

/// A checked scenario.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Scenario {
    /// The path of its file, as it was given.
    #[serde(skip)]
    pub file: String,
    /// Always 1.
    pub format: u32,
    /// Its name in all output.
    pub name: String,
    /// How many members there are at the start.
    pub members: usize,
    /// The seeds with which it runs.
    #[serde(serialize_with = "write::seeds")]
    pub seeds: Vec<u64>,
    /// How long the run lasts.
    #[serde(serialize_with = "write::span")]
    pub until: Duration,
    /// How it starts.
    pub start: Start,
    /// The kind of network, which sets usual latencies.
    #[serde(serialize_with = "write::preset")]
    pub preset: Preset,
    /// How members sign.
    #[serde(serialize_with = "write::crypto")]
    pub crypto: Crypto,
    /// What a member consists of.
    pub stack: Stack,
    /// How much processor time members have; `None`: as much as they want.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu: Option<Cpu>,
    /// The parameters that the CA fixes.
    pub network_params: NetworkParams,
    /// How links behave.
    pub links: Links,
    /// The Byzantine members.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub adversary: Vec<Adversary>,
    /// The timeline.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub at: Vec<At>,
    /// What is expected of the run.
    pub expect: Expect,
}

/// How a run starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Start {
    /// All views are complete and equal.
    Converged,
    /// All members start at once, and know only the first.
    Bootstrap,
}

/// The parameters that the CA fixes, as far as the scenario gives them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct NetworkParams {
    /// The share of members that may be Byzantine.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p_byz: Option<f64>,
    /// The accepted probability that a member has too many Byzantine predecessors.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub epsilon: Option<f64>,
    /// The number of rings, instead of the two above.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rings: Option<u8>,
    /// The expected number of members.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub members: Option<u32>,
    /// How long a healthy member may pause without being reported down.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "write::some_span")]
    pub patience: Option<Duration>,
    /// The lease of notes.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "write::some_span")]
    pub lease: Option<Duration>,
}

/// How links behave.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Links {
    /// How long a packet takes.
    #[serde(serialize_with = "write::latency")]
    pub latency: Latency,
    /// The share of packets that are lost.
    pub loss: f64,
    /// The share that arrives twice. QUIC drops the copy, so it matters only with `stack = "node"`.
    pub duplicate: f64,
    /// The share that is delayed, so that later packets arrive first.
    pub reorder: f64,
    /// Bytes per second that each member can send.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bandwidth: Option<u64>,
}

impl Default for Links {
    fn default() -> Self {
        Self {
            latency: Latency::Uniform(Duration::from_micros(500), Duration::from_millis(5)),
            loss: 0.0,
            duplicate: 0.0,
            reorder: 0.0,
            bandwidth: None,
        }
    }
}

/// Byzantine members that work together.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Adversary {
    /// The name of their strategy.
    pub strategy: String,
    /// Which members.
    pub members: Selector,
    /// When they begin.
    #[serde(serialize_with = "write::span")]
    pub from: Duration,
    /// When they stop; `None`: at the end of the run.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "write::some_span")]
    pub until: Option<Duration>,
    /// The parameters of the strategy.
    #[serde(skip_serializing_if = "toml::Table::is_empty")]
    pub params: toml::Table,
    /// Its line in the file.
    #[serde(skip)]
    pub line: Line,
}

/// A line of the file. It does not count when scenarios are compared.
#[derive(Clone, Copy, Debug, Default)]
pub struct Line(pub usize);

impl PartialEq for Line {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Scenario {
    /// Reads and checks a file. `members` overrides the number in the file. `generated:SEED` stands for a
    /// random [scenario](crate::scenario).
    ///
    /// # Errors
    /// The file cannot be read, or is not valid.
    pub fn read(path: &Path, members: Option<usize>) -> Result<Self, Error> {
        Self::parse(&path.display().to_string(), &Self::text(path)?, members)
    }

    /// Reads the text of a file, or of the scenario that `generated:SEED` stands for.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn text(path: &Path) -> Result<String, Error> {
        let file = path.display().to_string();
        if let Some(seed) = generated_seed(&file) {
            return Ok(generate(seed));
        }
        std::fs::read_to_string(path).map_err(|error| Error {
            file,
            line: 0,
            key: String::new(),
            reason: error.to_string(),
        })
    }

    /// Checks the text of a file. `members` overrides the number in the file.
    ///
    /// # Errors
    /// The text is not valid.
    pub fn parse(file: &str, text: &str, members: Option<usize>) -> Result<Self, Error> {
        parse::scenario(file, text, members)
    }

    /// Writes the scenario as TOML. Comments are lost, lists are written in full, and usual values appear.
    ///
    /// # Panics
    /// Never: the type can always be written.
    pub fn to_toml(&self) -> String {
        toml::to_string(self).expect("tables come last, and all keys are texts")
    }

    /// The network to ask the CA for.
    pub fn wish(&self) -> Wish {
        let params = &self.network_params;
        let usual = Wish::default();
        let ppm = |rate: Option<f64>, usual| rate.map_or(usual, self::ppm);
        let members = params.members.unwrap_or_else(|| u32::try_from(self.members).unwrap_or(u32::MAX));
        Wish {
            members,
            byzantine_ppm: ppm(params.p_byz, usual.byzantine_ppm),
            epsilon_ppm: ppm(params.epsilon, usual.epsilon_ppm),
            rings: params.rings,
            preset: self.preset,
            patience: params.patience,
            lease: params.lease,
        }
    }

    /// The parameters of its network, with another id.
    ///
    /// # Errors
    /// There can be no such network.
    pub(crate) fn network(&self) -> Result<params::NetworkParams, ParamsError> {
        params::NetworkParams::new(NetworkId([0; 32]), &self.wish())
    }

    /// How to make the world of a run in which `newcomers` join later.
    pub fn setup(&self, seed: u64, newcomers: usize) -> Setup {
        Setup {
            newcomers,
            wish: self.wish(),
            latency: self.links.latency,
            loss_ppm: ppm(self.links.loss),
            // Members with TLS always use real signatures.
            crypto: if self.stack == Stack::Node { Crypto::Real } else { self.crypto },
            stack: self.stack,
            ..Setup::new(self.members, seed)
        }
    }

    /// The world at the start of a run.
    pub fn world(&self, seed: u64, newcomers: usize) -> World {
        let setup = self.setup(seed, newcomers);
        let mut world = match self.start {
            Start::Converged => World::converged(setup),
            Start::Bootstrap => World::bootstrap(setup),
        };
        world.net.conditions.duplicate_ppm = ppm(self.links.duplicate);
        world.net.conditions.reorder_ppm = ppm(self.links.reorder);
        world.net.conditions.bandwidth = self.links.bandwidth;
        self.cpu.into_iter().for_each(|cpu| world.limit_cpu(cpu));
        world
    }

    /// An error at a line of the file.
    pub(crate) fn error(&self, line: Line, key: &str, reason: impl Into<String>) -> Error {
        Error { file: self.file.clone(), line: line.0, key: key.into(), reason: reason.into() }
    }
}

/// A share in parts per million.
pub(crate) fn ppm(rate: f64) -> u32 {
    (rate * 1e6).round() as u32
}
