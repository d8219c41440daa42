//! Scenario files, which describe the members, the events of a run and the expected results.
//!
//! The repository's `docs/reference/scenarios.md` describes the format. Unknown keys are rejected,
//! and every error reports the file, line and key.

mod action;
pub mod attack;
mod bundled;
mod document;
mod expect;
mod fault_trace;
#[cfg(feature = "command")]
mod generate;
mod groups;
mod identity;
mod inputs;
mod load;
mod selector;
mod setting;
mod shrink;
mod site;
mod validate;
mod value;
mod write;

pub use crate::world::{
    Groups, SeedEntry,
    loads::{CallKind, Route},
};
pub(crate) use action::PathKeys;
pub use action::{At, ContactPool, ScenarioAction};
pub use bundled::{BUNDLED, Bundled, description};
pub use document::Error;
pub use expect::{Expect, ExpectCalls};
#[cfg(feature = "command")]
pub use generate::{generate, generated_name, theme_names};
pub use identity::{CaAction, CaTable, DiskAction};
pub use inputs::Inputs;
pub use load::Load;
pub use selector::Selector;
pub use setting::Setting;
pub use shrink::{Failures, ShrinkResult, shrink};
pub use site::{Site, SiteLink};

use crate::world::{Setup, World, cpu::Cpu, net::Latency, pki::Crypto, quic::Stack};
use core::time::Duration;
use ifrit_core::{
    ClusterId,
    params::{self, ClusterSpec, ParamsError, Preset},
};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// Maximum number of seeds in a range, which keeps their list and their results in memory.
pub const SEED_COUNT_MAX: u64 = 1_000_000;

/// The prefix of a generated scenario's pseudo file name.
const GENERATED: &str = "generated:";

/// The end of an error about something that this build leaves out.
const NEED_COMMAND: &str = "need the feature `command` of ifrit-sim";

/// A validated scenario. To vary it, pass [`Setting`]s to [`Scenario::read_with`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// Path of the scenario file, as given by the user.
    #[serde(skip)]
    #[doc(hidden)]
    pub file: String,
    /// The text and the settings from which the scenario was parsed.
    #[serde(skip)]
    source: Source,
    /// Format version. Always 1.
    #[doc(hidden)]
    pub format: u32,
    /// Name of the scenario, used in all output.
    pub name: String,
    /// Initial number of members.
    pub members: usize,
    /// Seeds to run the scenario with.
    #[serde(
        default = "default_seeds",
        skip_serializing_if = "are_default_seeds",
        with = "value::list_or_range"
    )]
    pub seeds: Vec<u64>,
    /// Duration of the run.
    #[serde(with = "value::duration")]
    pub until: Duration,
    /// Initial state of the members.
    #[serde(default, skip_serializing_if = "is_default")]
    #[doc(hidden)]
    pub start: Start,
    /// The network preset, which determines the typical latencies.
    #[serde(
        default = "default_preset",
        skip_serializing_if = "is_default_preset",
        with = "value::PresetName"
    )]
    #[doc(hidden)]
    pub preset: Preset,
    /// The signature scheme used by members.
    #[serde(default, skip_serializing_if = "is_default")]
    #[doc(hidden)]
    pub crypto: Crypto,
    /// The protocol stack that each member runs.
    #[serde(default, skip_serializing_if = "is_default")]
    #[doc(hidden)]
    pub stack: Stack,
    /// CPU time available to members, or `None` for unlimited.
    #[doc(hidden)]
    pub cpu: Option<Cpu>,
    /// The members that every initial member has as seeds. By default, each has a single other
    /// member as its seed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[doc(hidden)]
    pub contacts: Vec<SeedEntry>,
    /// Whether applications greet each member as soon as it is reported up.
    #[serde(default, skip_serializing_if = "is_default")]
    #[doc(hidden)]
    pub greet_on_up: bool,
    /// Named groups of members. Parsing replaces each selector that names a group by its members.
    #[serde(default, deserialize_with = "groups::deserialize")]
    #[doc(hidden)]
    pub groups: Groups,
    /// Cluster parameters set by the CA.
    #[serde(default)]
    #[doc(hidden)]
    pub cluster_params: ParamsTable,
    /// The real CA with which members enrol, or `None` if they are handed their certificates.
    #[doc(hidden)]
    pub ca: Option<CaTable>,
    /// Link characteristics.
    #[serde(default)]
    #[doc(hidden)]
    pub links: LinkConditions,
    /// The groups of members that share links.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[doc(hidden)]
    pub site: Vec<Site>,
    /// The Byzantine members.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[doc(hidden)]
    pub adversary: Vec<Adversary>,
    /// The timeline.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[doc(hidden)]
    pub at: Vec<At>,
    /// A file of crashes and repairs. Parsing moves its rows into the timeline.
    #[serde(default, skip_serializing)]
    fault_trace: Option<fault_trace::FaultTrace>,
    /// Expected results of the run.
    #[serde(default)]
    #[doc(hidden)]
    pub expect: Expect,
}

fn default_seeds() -> Vec<u64> {
    vec![1]
}

fn are_default_seeds(seeds: &[u64]) -> bool {
    seeds == default_seeds()
}

fn is_default_preset(preset: &Preset) -> bool {
    *preset == default_preset()
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn is_default_latency(latency: &Latency) -> bool {
    *latency == LinkConditions::default().latency
}

fn default_preset() -> Preset {
    Preset::Lan
}

/// The initial state of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Start {
    /// All views are complete and equal.
    #[default]
    Converged,
    /// All members start concurrently and know only the first member.
    Bootstrap,
}

/// Overrides for the cluster parameters set by the CA.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ParamsTable {
    /// Fraction of members that may be Byzantine.
    #[serde(deserialize_with = "value::fraction")]
    pub p_byz: Option<f64>,
    /// The accepted probability that a member has too many Byzantine predecessors. Defaults to the
    /// CA's default.
    #[serde(deserialize_with = "value::fraction")]
    pub epsilon: Option<f64>,
    /// The number of rings, as an alternative to `p_byz` and `epsilon`.
    pub rings: Option<u8>,
    /// The expected number of members. Defaults to the CA's default, regardless of the scenario's
    /// own size.
    pub members: Option<u32>,
    /// Longest time for which a healthy member may pause without being reported down.
    #[serde(with = "value::duration")]
    pub patience: Option<Duration>,
    /// Validity period of a note.
    #[serde(with = "value::duration")]
    pub lease: Option<Duration>,
    /// The value rate, in bytes per second.
    pub values_rate: Option<u32>,
    /// Whether members audit each other and raise alarms. `false` tests the rings alone.
    pub audits: Option<bool>,
}

/// Characteristics of the simulated links.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LinkConditions {
    /// One-way packet latency.
    #[serde(with = "value::latency", skip_serializing_if = "is_default_latency")]
    pub latency: Latency,
    /// Whether a packet with a short latency waits for the earlier packets of its path.
    #[serde(skip_serializing_if = "bool::clone")]
    pub ordered: bool,
    /// Fraction of packets lost.
    #[serde(deserialize_with = "value::fraction", skip_serializing_if = "is_default")]
    pub loss: f64,
    /// Fraction of packets duplicated. QUIC drops duplicates, so this only matters with real
    /// packets.
    #[serde(deserialize_with = "value::fraction", skip_serializing_if = "is_default")]
    pub duplicate: f64,
    /// Fraction of packets delayed so that later packets overtake them.
    #[serde(deserialize_with = "value::fraction", skip_serializing_if = "is_default")]
    pub reorder: f64,
    /// Bytes per second that each member can send.
    pub bandwidth: Option<u64>,
    /// Number of packets that a member's socket holds while the member is paused or busy.
    pub receive_buffer: Option<usize>,
    /// Whether bare cores (`stack = "core"`) can send UDP packets, such as probes, without a link
    /// (R10). `false` models a transport such as TCP.
    #[serde(skip_serializing_if = "bool::clone")]
    pub packets: bool,
    /// Whether the links of bare cores time out after a minute of silence, as QUIC's do.
    #[serde(skip_serializing_if = "bool::clone")]
    pub idle_timeout: bool,
    /// Whether each member first advertises an address at which nothing responds, like a host whose
    /// IPv6 is filtered.
    #[serde(skip_serializing_if = "is_default")]
    pub silent_address: bool,
    /// A lower limit on each member's inbound links than real members have, so that a small cluster
    /// reaches it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub inbound_limit: Option<usize>,
}

impl Default for LinkConditions {
    fn default() -> Self {
        Self {
            latency: Latency::Uniform(Duration::from_micros(500), Duration::from_millis(5)),
            ordered: true,
            loss: 0.0,
            duplicate: 0.0,
            reorder: 0.0,
            bandwidth: None,
            receive_buffer: None,
            packets: true,
            idle_timeout: true,
            silent_address: false,
            inbound_limit: None,
        }
    }
}

/// The name of the strategy that leaves its members correct. Use it for the control runs of a
/// study.
pub const NO_STRATEGY: &str = "none";

/// A group of colluding Byzantine members.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Adversary {
    /// Name of the strategy.
    pub strategy: String,
    /// The members that follow the strategy.
    pub members: Selector,
    /// Time at which the attack starts.
    #[serde(default, with = "value::duration", skip_serializing_if = "is_default")]
    pub from: Duration,
    /// Time at which the attack stops, or `None` for the end of the run.
    #[serde(default, with = "value::duration")]
    pub until: Option<Duration>,
    /// The parameters of the strategy.
    #[serde(default, skip_serializing_if = "toml::Table::is_empty")]
    pub params: toml::Table,
    /// Line number in the scenario file.
    #[serde(skip)]
    pub line: Line,
}

/// The text of a scenario, and the settings that were applied to it. Ignored when scenarios are
/// compared.
#[derive(Clone, Debug, Default)]
struct Source {
    text: String,
    settings: Vec<Setting>,
}

impl PartialEq for Source {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// A line number in a scenario file. Ignored when scenarios are compared.
#[derive(Clone, Copy, Debug, Default)]
pub struct Line(pub usize);

impl PartialEq for Line {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Scenario {
    /// Creates a scenario in which nothing happens.
    #[cfg(any(test, feature = "command"))]
    pub(crate) fn new(name: String, members: usize, until: Duration) -> Self {
        Self {
            file: format!("{name}.toml"),
            source: Source::default(),
            format: 1,
            name,
            members,
            seeds: default_seeds(),
            until,
            start: Start::default(),
            preset: default_preset(),
            crypto: Crypto::default(),
            stack: Stack::default(),
            cpu: None,
            contacts: Vec::new(),
            greet_on_up: false,
            groups: Groups::new(),
            cluster_params: ParamsTable::default(),
            ca: None,
            links: LinkConditions::default(),
            site: Vec::new(),
            adversary: Vec::new(),
            at: Vec::new(),
            fault_trace: None,
            expect: Expect::default(),
        }
    }

    /// Reads and validates a scenario file, or else the bundled scenario of that name. `members`
    /// overrides the member count in the file.
    ///
    /// # Errors
    /// Fails if the file cannot be read or is invalid.
    pub fn read(path: &Path, members: Option<usize>) -> Result<Self, Error> {
        Self::parse(&path.display().to_string(), &Self::text(path)?, members)
    }

    /// Like [`Scenario::read`], but first replaces the values that `settings` name.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or if it is invalid with these settings.
    pub fn read_with(path: &Path, settings: &[Setting]) -> Result<Self, Error> {
        Self::read_from(&mut Inputs::default(), path, settings)
    }

    /// Like [`Scenario::read_with`], but reads no file that `inputs` has read before.
    #[doc(hidden)]
    pub fn read_from(
        inputs: &mut Inputs,
        path: &Path,
        settings: &[Setting],
    ) -> Result<Self, Error> {
        let text = Self::text_from(inputs, path)?;
        validate::parse(&path.display().to_string(), &text, settings, inputs)
    }

    /// Returns the text of a scenario file. `generated:SEED` and `generated:THEME:SEED` denote
    /// generated scenarios, and the name of a [bundled](BUNDLED) scenario denotes that scenario,
    /// unless such a file exists.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    #[doc(hidden)]
    pub fn text(path: &Path) -> Result<String, Error> {
        Self::text_from(&mut Inputs::default(), path)
    }

    fn text_from(inputs: &mut Inputs, path: &Path) -> Result<String, Error> {
        let file = path.display().to_string();
        let error = |reason| Error { file: file.clone(), line: 0, key: String::new(), reason };
        #[cfg(feature = "command")]
        if let Some(generated) = generate::by_name(&file) {
            return generated.map_err(error);
        }
        if !cfg!(feature = "command") && file.starts_with(GENERATED) && !path.is_file() {
            return Err(error(format!("generated scenarios {NEED_COMMAND}")));
        }
        if let Some(text) = bundled::find(&file).filter(|_| !path.is_file()) {
            return Ok(text.to_owned());
        }

        let bytes = inputs.read(path).map_err(|failure| {
            let hint = if path.exists() { String::new() } else { bundled::hint(&file) };
            error(format!("{failure}{hint}"))
        })?;

        let markers: [&[u8]; _] =
            [&ifrit_core::recorder::MAGIC, ifrit_driver::driver::timeline::MAGIC, b"{"];
        if markers.iter().any(|marker| bytes.starts_with(marker)) {
            return Err(error("this is a trace, not a scenario: use `replay` or `report`".into()));
        }
        ifrit_driver::host::text::decode(bytes).map_err(|failure| error(failure.to_string()))
    }

    /// Parses and validates a scenario. `members` overrides the member count in the text.
    ///
    /// # Errors
    /// Fails if the text is not a valid scenario.
    pub fn parse(file: &str, text: &str, members: Option<usize>) -> Result<Self, Error> {
        validate::parse(
            file,
            text,
            members.map(Setting::members).as_slice(),
            &mut Inputs::default(),
        )
    }

    /// Writes the scenario as TOML, without comments and defaults.
    pub fn to_toml(&self) -> String {
        write::to_toml(self)
    }

    /// Returns the paths of the scenario's file, and of its fault trace if it has one.
    #[doc(hidden)]
    pub fn inputs(&self) -> Vec<PathBuf> {
        let trace = self.fault_trace.as_ref().map(|trace| trace.path(&self.file));
        [self.file.clone().into()].into_iter().chain(trace).collect()
    }

    /// Returns the settings that have replaced values of the file.
    pub fn settings(&self) -> &[Setting] {
        &self.source.settings
    }

    /// Returns a text that describes this scenario without settings or other files: the original if
    /// possible.
    pub(crate) fn standalone_text(&self) -> String {
        let text = &self.source.text;
        let is_same = || Self::parse(&self.file, text, None).is_ok_and(|parsed| parsed == *self);
        if self.fault_trace.is_none() && is_same() {
            return text.clone();
        }

        let comment = description(text).map(|description| format!("# {description}\n"));
        comment.unwrap_or_default() + &self.to_toml()
    }

    /// Returns the spec of the cluster that the CA should create.
    #[doc(hidden)]
    pub fn cluster_spec(&self) -> ClusterSpec {
        let params = &self.cluster_params;
        let ppm = |rate: Option<f64>, default| rate.map_or(default, self::ppm);

        let mut spec = ClusterSpec::default();
        spec.members = params.members.unwrap_or(spec.members);
        spec.byzantine_ppm = ppm(params.p_byz, spec.byzantine_ppm);
        spec.epsilon_ppm = ppm(params.epsilon, spec.epsilon_ppm);
        spec.rings = params.rings;
        spec.preset = self.preset;
        spec.patience = params.patience;
        spec.lease = params.lease;
        spec.values_rate = params.values_rate;
        spec
    }

    /// Returns the scenario's cluster parameters, with a placeholder cluster id.
    ///
    /// # Errors
    /// Fails if the parameters are invalid.
    pub(crate) fn cluster(&self) -> Result<params::ClusterParams, ParamsError> {
        params::ClusterParams::new(ClusterId([0; 32]), &self.cluster_spec())
    }

    /// Returns `true` if a lease or a certificate may end during the run, at least on some clock.
    pub(crate) fn may_forget(&self, params: &params::Params) -> bool {
        let ends_validity = |at: &At| {
            matches!(at.action, ScenarioAction::Skew { .. } | ScenarioAction::Certificate { .. })
        };
        self.until >= params.lease / 2 || self.at.iter().any(ends_validity)
    }

    /// Returns the world setup for a run in which `newcomers` members join later.
    #[doc(hidden)]
    pub fn setup(&self, seed: u64, newcomers: usize) -> Setup {
        Setup {
            newcomers,
            spec: self.cluster_spec(),
            latency: self.links.latency,
            is_ordered: self.links.ordered,
            loss_ppm: ppm(self.links.loss),
            // Members with TLS always use real signatures.
            crypto: if self.stack == Stack::Core { self.crypto } else { Crypto::Real },
            contacts: self.contacts.clone(),
            groups: self.groups.clone(),
            stack: self.stack,
            has_packets: self.links.packets,
            has_idle_timeout: self.links.idle_timeout,
            has_silent_address: self.links.silent_address,
            has_audits: self.cluster_params.audits.unwrap_or(true),
            inbound_links: self.links.inbound_limit,
            ca: self.ca.as_ref().map(CaTable::setup),
            ..Setup::new(self.members, seed)
        }
    }

    /// Creates the initial world for a run, from the scenario's [setup](Self::setup).
    ///
    /// # Errors
    /// Fails if the run starts converged, but the members cannot converge even over perfect links.
    #[doc(hidden)]
    pub fn world(&self, setup: Setup) -> Result<World, Error> {
        let mut world = match self.start {
            Start::Converged => self.converged_world(setup)?,
            Start::Bootstrap => World::bootstrap(setup),
        };

        // Members on QUIC are still dialling when their views converge. On a narrow link, that
        // would be a load that the scenario has not asked for.
        let is_limited = self.links.bandwidth.is_some() || !self.site.is_empty();
        if self.start == Start::Converged && is_limited {
            world.run_until_condition(world.params().ping_interval(), World::all_linked);
        }

        world.net.conditions.latency = self.links.latency;
        world.net.conditions.loss_ppm = ppm(self.links.loss);
        world.net.conditions.duplicate_ppm = ppm(self.links.duplicate);
        world.net.conditions.reorder_ppm = ppm(self.links.reorder);

        for member in 0..world.len() {
            world.set_bandwidth(member, self.links.bandwidth);
        }
        for site in &self.site {
            world.add_site(site.ids(), site.uplink.map(Into::into), site.downlink.map(Into::into));
        }
        if let Some(packets) = self.links.receive_buffer {
            world.limit_receive_buffer(packets);
        }
        if let Some(cpu) = self.cpu {
            world.limit_cpu(cpu);
        }
        Ok(world)
    }

    /// Creates a world in which all views are complete. If the scenario's links are too poor for
    /// that, the members converge over perfect links instead.
    fn converged_world(&self, setup: Setup) -> Result<World, Error> {
        if let Ok(world) = World::try_converged(setup.clone()) {
            return Ok(world);
        }

        let perfect =
            Setup { latency: Latency::Fixed(Duration::from_micros(100)), loss_ppm: 0, ..setup };
        let has_program = perfect.program.is_some();
        let reason =
            "the members do not converge with these parameters; use \"bootstrap\" to see why";
        World::try_converged(perfect).map_err(|cause| {
            self.error(Line(0), "start", if has_program { &cause } else { reason })
        })
    }

    /// Creates an error for the given line of the scenario file.
    pub(crate) fn error(&self, line: Line, key: &str, reason: impl Into<String>) -> Error {
        Error { file: self.file.clone(), line: line.0, key: key.into(), reason: reason.into() }
    }
}

/// Converts a fraction to parts per million.
pub(crate) fn ppm(rate: f64) -> u32 {
    (rate * 1e6).round() as u32
}

/// Returns the name of a preset in scenario files.
pub(crate) fn preset_name(preset: Preset) -> &'static str {
    match preset {
        Preset::Local => "local",
        Preset::Lan => "lan",
        Preset::Wan => "wan",
    }
}
