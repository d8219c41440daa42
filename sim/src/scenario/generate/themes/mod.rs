//! Themed random scenarios. Unless a theme sets the number of rings, there are 23. Some small
//! clusters, in which rings cost little, have the CA's default of 35.

mod deployments;
mod identity;
mod load;
mod recovery;
mod sites;
mod transfers;

use super::{ScenarioRng, entry_at, line, links};
use crate::{adversary::STRATEGIES, rng, scenario::preset_name, world::quic::SENDING_STRATEGIES};
use core::time::Duration;
use ifrit_core::{
    ClusterId,
    params::{ClusterParams, ClusterSpec, Params, Preset},
};

/// Strategies that need several colluders. They are sampled more often, because they only work in a
/// few ring positions.
const COLLUDING: &[&str] = &[
    "twin-jammer",
    "twin-jammer",
    "two-faced",
    "chain-accuser",
    "mutual-accusers",
    "late-answerer",
];
/// Strategies that hinder crash detection.
const HIDING: &[&str] = &["ring-stripper", "mute-monitor", "late-answerer", "traffic-maker"];
/// This strategy has no effect outside the theme [`relays`].
const STINGY_RELAY: &str = "stingy-relay";

pub(super) type Theme = fn(&mut Draft);

/// All themes, by name.
pub(super) const THEMES: &[(&str, Theme)] = &[
    ("ca-steps", identity::ca_steps),
    ("churn", churn),
    ("colluders", colluders),
    ("cpu", cpu),
    ("deployments", deployments::deployments),
    ("expiry", expiry),
    ("identity", identity::history),
    ("joins", joins),
    ("lifecycle", lifecycle),
    ("load", load::clients),
    ("node", node),
    ("outages", sites::outages),
    ("paths", paths),
    ("pauses", pauses),
    ("recovery", recovery::cores),
    ("recovery-after-lease", recovery::after_lease),
    ("recovery-at-scale", recovery::at_scale),
    ("recovery-of-clients", recovery::clients),
    ("recovery-without-packets", recovery::without_packets),
    ("regions", regions),
    ("relays", relays),
    ("sites", sites::sites),
    ("small", small),
    ("sparse", sparse),
    ("transfers", transfers::transfers),
    ("twins", twins),
];

/// The themes that a seed chooses from, with their relative frequencies.
const WEIGHTS: &[(usize, Theme)] = &[
    (9, colluders),
    (6, small),
    (6, pauses),
    (3, churn),
    (3, regions),
    (4, cpu),
    (3, lifecycle),
    (3, node),
    (6, sparse),
    (4, expiry),
    (3, twins),
    (2, paths),
    (3, relays),
    (2, recovery::cores),
    (1, recovery::without_packets),
    (1, recovery::clients),
    (2, late_rebuttals),
    (2, sites::sites),
];

/// Returns the themes in turn, so that a sweep has each in its exact share. A random choice can
/// miss the rare ones.
fn theme_in_turn(turn: u64) -> Theme {
    /// A prime above the sum of the weights, so that consecutive turns differ, and all are reached.
    const STRIDE: u64 = 101;

    let themes = WEIGHTS.iter().flat_map(|(weight, theme)| std::iter::repeat_n(*theme, *weight));
    let themes = Vec::from_iter(themes);
    themes[(turn.wrapping_mul(STRIDE) % themes.len() as u64) as usize]
}

/// Generates a scenario with the given theme, or with one that the seed chooses.
pub(super) fn scenario(seed: u64, given: Option<Theme>) -> String {
    let mut rng = ScenarioRng(rng::mix(seed ^ 0x7468_656d_6573));
    let theme = given.unwrap_or_else(|| theme_in_turn(seed / 2));

    // The default parameters have many rings, which makes a run slow.
    let is_default = rng.below(12) == 0 && given.is_none();
    let spec = if is_default { ClusterSpec::default() } else { crate::world::default_spec() };
    let preset = rng.pick(&[Preset::Lan, Preset::Lan, Preset::Lan, Preset::Local, Preset::Wan]);

    let mut draft = Draft {
        seed,
        rng,
        members: 0,
        preset,
        spec,
        until_s: 60,
        keys: String::new(),
        tables: String::new(),
    };
    theme(&mut draft);

    let Draft { members, preset, spec, until_s, keys, tables, .. } = draft;
    let mut cluster =
        format!("members = {}\nepsilon = {}\n", spec.members, f64::from(spec.epsilon_ppm) / 1e6);
    cluster.extend(spec.rings.map(|rings| format!("rings = {rings}\n")));
    cluster.extend(spec.lease.map(|lease| format!("lease = \"{}s\"\n", lease.as_secs())));

    let preset = preset_name(preset);
    format!(
        "format = 1\nname = \"generated-{seed}\"\nmembers = {members}\nseeds = [{seed}]\nuntil = \"{until_s}s\"\n\
         preset = \"{preset}\"\n{keys}\n[cluster_params]\n{cluster}{tables}"
    )
}

pub(super) struct Draft {
    pub(super) seed: u64,
    pub(super) rng: ScenarioRng,
    pub(super) members: u64,
    pub(super) preset: Preset,
    /// The cluster, except for its preset.
    pub(super) spec: ClusterSpec,
    pub(super) until_s: u64,
    /// Additional top-level keys.
    pub(super) keys: String,
    pub(super) tables: String,
}

impl Draft {
    /// Samples the number of members, favouring small clusters because they run faster.
    fn size(&mut self, min: u64, max: u64) {
        let first = self.rng.below(max - min + 1);
        let second = self.rng.below(max - min + 1);
        self.members = min + first.min(second);
    }

    fn cluster(&self) -> ClusterParams {
        let mut spec = self.spec;
        spec.preset = self.preset;
        ClusterParams::new(ClusterId([0; 32]), &spec).expect("default cluster spec is valid")
    }

    /// Samples the number of Byzantine members, from `min` up to the number that the cluster
    /// tolerates after losing `gone` members.
    fn attackers(&mut self, min: u64, gone: u64) -> u64 {
        let max = u64::from(self.cluster().tolerated_byzantine((self.members - gone) as u32));
        max - self.rng.below(max.saturating_sub(min) + 1)
    }

    fn any_strategy(&mut self, favourites: &[&'static str]) -> &'static str {
        let strategies: Vec<_> = STRATEGIES
            .iter()
            .map(|strategy| strategy.name)
            .filter(|name| *name != STINGY_RELAY)
            .collect();
        let is_favourite = self.rng.below(2) == 0;
        self.rng.pick(if is_favourite { favourites } else { &strategies })
    }

    fn adversary(&mut self, strategy: &str, count: u64, from_s: u64) {
        let who = format_args!(
            "strategy = \"{strategy}\"\nmembers = {{ count = {count} }}\nfrom = \"{from_s}s\""
        );
        line(&mut self.tables, format_args!("\n[[adversary]]\n{who}"));
    }

    fn at(&mut self, at_s: u64, action: &str) {
        entry_at(&mut self.tables, at_s, action);
    }

    fn crash(&mut self, at_s: u64) {
        self.crash_selected(at_s, "{ count = 1 }");
    }

    /// Crashes the selected members, and extends the run past the detection deadline.
    fn crash_selected(&mut self, at_s: u64, selector: &str) {
        self.at(at_s, &format!("{{ crash = {selector} }}"));
        let params = Params::derive(&self.cluster());
        self.until_s = at_s + (params.detection + params.gossip_time * 4).as_secs() + 3;
    }

    /// Sets the clocks of a few members ahead or behind, by less than the max clock skew.
    fn skew(&mut self) {
        let max_s = u64::from(self.cluster().max_clock_skew_s) * 9 / 10;
        let count = 1 + self.rng.below(self.members / 3);
        let sign = self.rng.pick(&["", "", "-"]);
        let by = self.rng.pick(&[3, max_s]);

        let ids: Vec<_> = (0..count).collect();
        self.at(
            0,
            &format!("{{ skew = {{ members = {{ ids = {ids:?} }}, by = \"{sign}{by}s\" }} }}"),
        );
    }

    /// Pauses some members for slightly less than the patience.
    fn pause(&mut self, at_ms: u64) {
        let span_ms = self.cluster().patience().as_millis() as u64 - 1 - self.rng.below(100);
        let share = self.rng.pick(&["0.1", "0.3", "0.5"]);

        let action = format_args!(
            "{{ pause = {{ members = {{ fraction = {share} }}, for = \"{span_ms}ms\" }} }}"
        );
        line(
            &mut self.tables,
            format_args!("\n[[at]]\nt = \"{at_ms}ms\"\noptional = true\ndo = {action}"),
        );
    }
}

/// Theme: several Byzantine members collude, and a member crashes.
fn colluders(draft: &mut Draft) {
    draft.size(12, 60);
    let strategy = draft.any_strategy(COLLUDING);
    let count = draft.attackers(2, 1);
    let from = 1 + draft.rng.below(8);

    links(&mut draft.rng, &mut draft.tables);
    draft.adversary(strategy, count, from);

    let at = 1 + draft.rng.below(15);
    draft.crash(at);
}

/// Theme: a small cluster has as many Byzantine members as it tolerates, and a member crashes.
fn small(draft: &mut Draft) {
    draft.size(3, 8);
    if draft.members % 2 == 1 {
        draft.spec = ClusterSpec::default();
    }

    let strategy = draft.any_strategy(HIDING);
    // Use the bound that R36 guarantees, not the bound computed by the core under test.
    let count = if draft.members < 5 { 1 } else { 2 };
    // Strategies that need a victim target member 1. Ring positions are still random.
    let ids = &[0, 2][..count];
    line(
        &mut draft.tables,
        format_args!("\n[[adversary]]\nstrategy = \"{strategy}\"\nmembers = {{ ids = {ids:?} }}"),
    );

    let at = 1 + draft.rng.below(30);
    draft.crash_selected(at, "{ ids = [1] }");
}

/// Theme: an attacker rebuts at about the timeout, again and again, while its rate limit is
/// exhausted (R5).
fn late_rebuttals(draft: &mut Draft) {
    draft.size(10, 12);
    draft.preset = Preset::Lan;
    draft.adversary("late-answerer", 1, 2);

    // The monitors' delay after a rebuttal must decay, or they would sit out the next silence.
    let silent_ms = draft.rng.pick(&[450, 600]);
    line(
        &mut draft.tables,
        format_args!("params = {{ silent = \"{silent_ms}ms\", every = \"61s\" }}"),
    );
    draft.until_s = 1200;
}

/// Theme: members pause while being accused repeatedly.
fn pauses(draft: &mut Draft) {
    draft.size(5, 30);
    let count = draft.attackers(1, 0);
    draft.adversary("traffic-maker", count, 5);

    let notes = draft.rng.pick(&[false, false, true]);
    let every = draft.rng.pick(&["20ms", "100ms", "450ms"]);
    line(
        &mut draft.tables,
        format_args!("params = {{ notes = {notes}, ask = false, every = \"{every}\" }}"),
    );

    let gossip_time_ms = Params::derive(&draft.cluster()).gossip_time.as_millis() as u64;
    let at_ms = 5000 + draft.rng.below(gossip_time_ms * 2);
    draft.pause(at_ms);
    draft.until_s = 40;
}

/// Theme: members are replaced until dead members outnumber live ones, then one restarts and more
/// join.
fn churn(draft: &mut Draft) {
    draft.size(4, 8);
    draft.preset = draft.rng.pick(&[Preset::Lan, Preset::Local]);

    let rounds = 3 + draft.rng.below(6);
    let gap = 3 + draft.rng.below(8);
    for round in 0..rounds {
        let count = 2 + draft.rng.below(draft.members - 1);
        let verb = draft.rng.pick(&["crash", "crash", "kill"]);
        draft.at(1 + 2 * round * gap, &format!("{{ join = {{ count = {count} }} }}"));
        draft.at(1 + (2 * round + 1) * gap, &format!("{{ {verb} = {{ count = {count} }} }}"));
    }

    let last = 2 * rounds * gap + draft.rng.below(20);
    draft.at(last, "{ restart = { count = 1 } }");
    draft.at(last + 1, "{ join = { count = 2 } }");
    draft.crash(last + 2);
}

/// Theme: some members are in a distant region.
fn regions(draft: &mut Draft) {
    draft.size(5, 40);
    draft.preset = draft.rng.pick(&[Preset::Lan, Preset::Wan, Preset::Wan]);

    let far = 1 + draft.rng.below(draft.members / 2);
    let add_ms = 20 + draft.rng.below(110);
    draft.at(
        0,
        &format!("{{ latency = {{ members = {{ count = {far} }}, add = \"{add_ms}ms\" }} }}"),
    );

    let at = 5 + draft.rng.below(20);
    draft.crash(at);
}

/// Theme: some paths are cut, slow or lossy, perhaps during churn or with small buffers, and a
/// member crashes.
fn paths(draft: &mut Draft) {
    draft.size(6, 24);
    let limit = draft.rng.pick(&["", "", "receive_buffer = 4", "bandwidth = 20000"]);
    line(&mut draft.tables, format_args!("\n[links]\n{limit}"));

    for _ in 0..=draft.rng.below(3) {
        let path = draft.rng.pick(&[
            "members = { count = 1 }",
            "from = { count = 1 }",
            "to = { count = 2 }",
            "from = { count = 2 }, to = { count = 2 }",
            "between = [{ count = 1 }, { count = 1 }]",
            "between = [{ fraction = 0.3 }, { fraction = 0.5 }]",
        ]);
        let (verb, effect) = draft.rng.pick(&[
            ("cut", ""),
            ("loss", ", rate = 0.15"),
            ("loss", ", rate = 0.7"),
            ("loss", ", rate = 1.0, burst = \"2s\", gap = \"4s\""),
            ("latency", ", add = \"30ms\""),
            ("latency", ", add = \"400ms\""),
        ]);
        let span = draft.rng.pick(&[", for = \"5s\"", ", for = \"15s\"", ""]);
        let at = draft.rng.below(10);
        draft.at(at, &format!("{{ {verb} = {{ {path}{effect}{span} }} }}"));
    }

    match draft.rng.below(3) {
        0 => draft.at(2, "{ churn = { uptime = \"40s\", downtime = \"5s\", for = \"15s\" } }"),
        1 => draft.pause(3_000),
        _ => {}
    }
    let at = 5 + draft.rng.below(20);
    draft.crash(at);
}

/// Theme: members have little CPU time, and some pause.
fn cpu(draft: &mut Draft) {
    draft.size(10, 60);
    let limit = draft.rng.pick(&["share = 0.02", "share = 0.1", "cores = 1"]);
    line(&mut draft.keys, format_args!("cpu = {{ {limit} }}"));

    let at_ms = 2000 + draft.rng.below(3000);
    draft.pause(at_ms);
    draft.crash(20);
}

/// Theme: a root rotation, a revocation, wills and a restart occur in random order.
fn lifecycle(draft: &mut Draft) {
    draft.size(8, 30);
    for action in [
        "{ rotate = { count = 2 } }",
        "{ revoke = { members = { count = 1 } } }",
        "{ join = { count = 2 } }",
    ] {
        let at = 1 + draft.rng.below(20);
        draft.at(at, action);
    }

    let at = 1 + draft.rng.below(10);
    draft.at(at, "{ kill = { count = 2 } }");
    let at = at + draft.rng.below(10);
    draft.at(at, "{ restart = { count = 1 } }");
}

/// Theme: members run with QUIC and TLS, possibly with an on-path attacker.
fn node(draft: &mut Draft) {
    draft.size(3, 12);
    let start = draft.rng.pick(&["converged", "bootstrap"]);
    line(&mut draft.keys, format_args!("stack = \"node\"\nstart = \"{start}\""));

    if start == "converged" && draft.rng.below(2) == 0 {
        let strategy = draft.rng.pick(SENDING_STRATEGIES);
        let count = draft.attackers(1, 0);
        draft.adversary(strategy, count, 2);
        line(&mut draft.tables, format_args!("until = \"12s\""));
    }
    if draft.rng.below(2) == 0 {
        draft.at(0, "{ tamper = { fraction = 0.5 } }");
    }

    let at = 5 + draft.rng.below(30);
    draft.crash(at);
}

/// Theme: most members have no link to each other, so that they depend on relays. The attackers
/// precede a member whose certificate may expire, which happens earlier on some clocks.
fn sparse(draft: &mut Draft) {
    draft.members = 12;
    draft.preset = Preset::Lan;
    draft.spec.rings = Some(draft.rng.pick(&[1, 3, 3]));
    let expires = draft.rng.below(2) == 0;
    draft.spec.lease = expires.then_some(Duration::from_secs(160));
    draft.skew();

    let strategy = draft.any_strategy(&["false-accuser", "chain-accuser"]);
    // The links of the join are closed by then.
    let from = if expires { 40 } else { 20 } + draft.rng.below(5);
    draft.adversary(strategy, 1, from);
    line(&mut draft.tables, format_args!("params = {{ around = 11 }}"));

    if expires {
        draft.at(1, "{ certificate = { members = { ids = [11] }, valid = \"40s\" } }");
        // A real CA never shortens a certificate, so replace the links that carry the longer one.
        draft.at(20, "{ crash = { ids = [11] } }");
        draft.at(20, "{ restart = { ids = [11] } }");
    }

    draft.at(from + 1, "{ publish = { members = { count = 2 }, bytes = 100 } }");
    let at = from + draft.rng.below(10);
    draft.at(at, "{ join = { count = 1, contacts = \"all\" } }");
    draft.crash(from + 12);
}

/// Theme: members 0 and 1 reach each other only through relays, of which the attacker is the
/// fastest. Member 1 pauses until it is down, and must then return through the other relays.
fn relays(draft: &mut Draft) {
    draft.size(8, 14);
    draft.preset = Preset::Lan;
    draft.spec = ClusterSpec::default();

    let slow = Vec::from_iter(3..draft.members);
    draft.at(0, &format!("{{ latency = {{ members = {{ ids = {slow:?} }}, add = \"5ms\" }} }}"));
    draft.at(1, "{ cut = { between = [{ ids = [0] }, { ids = [1] }] } }");

    // By then, an audit has found a relay.
    let pause_at = draft.members * 10 + draft.rng.below(20);
    draft.at(pause_at, "{ pause = { members = { ids = [1] }, for = \"6s\" } }");
    draft.until_s = pause_at + 40;

    let from = draft.rng.pick(&[0, pause_at]);
    let delay = draft.rng.pick(&[10, 1000, 2250, 2370, 2370, 2400]);
    let tables = &mut draft.tables;
    line(tables, format_args!("\n[[adversary]]\nstrategy = \"{STINGY_RELAY}\""));
    line(tables, format_args!("members = {{ ids = [2] }}\nfrom = \"{from}s\""));
    line(tables, format_args!("params = {{ delay = \"{delay}ms\" }}"));
    line(tables, format_args!("\n[expect]\nview_min = 1.0"));
}

/// Theme: a contact pauses for at most the patience while a newcomer syncs with it. No message
/// between the two may be lost.
fn joins(draft: &mut Draft) {
    draft.size(4, 30);
    draft.preset = Preset::Lan;
    draft.spec = ClusterSpec::default();
    draft.until_s = 20;

    let stack = draft.rng.pick(&["core", "core", "node"]);
    line(&mut draft.keys, format_args!("stack = \"{stack}\""));
    let latency_ms = draft.rng.pick(&[5, 30, 60, 70, 70]);
    let latency = format_args!("{{ kind = \"fixed\", value = \"{latency_ms}ms\" }}");
    line(&mut draft.tables, format_args!("\n[links]\nlatency = {latency}"));
    draft.at(5, "{ join = { count = 1, through = [0, 1] } }");

    // After two round trips, the contact knows the newcomer.
    let pause_at = 5000 + latency_ms * 4 + draft.rng.below(latency_ms * 8);
    let pause_ms = 2000 - draft.rng.below(100);
    let send_at = pause_at + 1300 + draft.rng.below(600);
    let resume_at = pause_at + pause_ms + 1;

    let (contact, newcomer) = ("{ ids = [1] }", format!("{{ ids = [{}] }}", draft.members));
    let mut at_ms = |at: u64, action: &str| {
        line(&mut draft.tables, format_args!("\n[[at]]\nt = \"{at}ms\"\ndo = {{ {action} }}"));
    };
    at_ms(pause_at, &format!("pause = {{ members = {contact}, for = \"{pause_ms}ms\" }}"));
    at_ms(send_at, &format!("send = {{ members = {newcomer}, to = {contact} }}"));

    let sends = 25;
    at_ms(resume_at, &format!("send = {{ members = {contact}, to = {newcomer} }}"));
    let until = resume_at + sends * 20 - 10;
    line(&mut draft.tables, format_args!("period = \"20ms\"\nuntil = \"{until}ms\""));

    line(&mut draft.tables, format_args!("\n[expect]\nmessages_delivered = {}", sends + 1));
}

/// Theme: members that enrolled together cannot renew their certificates, and one of them crashes.
/// The run ends shortly before the certificates expire on the fastest clock.
fn expiry(draft: &mut Draft) {
    draft.size(3, 6);
    draft.preset = Preset::Local;
    draft.spec.lease = Some(Duration::from_secs(320));
    if draft.rng.below(2) == 0 {
        draft.skew();
    }
    // The only table so far is the skew, if there is one.
    let lead = if draft.tables.is_empty() { 0 } else { draft.cluster().max_clock_skew_s };

    let at = 145 + draft.rng.below(10);
    draft.crash_selected(at, "{ ids = [1] }");

    let ids: Vec<_> = (0..draft.members).collect();
    let valid = draft.until_s + u64::from(lead);
    draft.at(
        1,
        &format!("{{ certificate = {{ members = {{ ids = {ids:?} }}, valid = \"{valid}s\" }} }}"),
    );
}

/// Theme: an identity runs twice, on different sides of a series of partitions.
fn twins(draft: &mut Draft) {
    draft.size(10, 14);
    draft.preset = Preset::Lan;
    draft.spec.rings = draft.rng.pick(&[Some(3), None]);
    draft.at(1, "{ twin = { count = 1 } }");

    let mut at = 1 + draft.rng.below(3);
    for _ in 0..=draft.rng.below(3) {
        let ids: Vec<_> =
            (1..draft.members).filter(|_| draft.rng.below(2) == 0).chain([0]).collect();
        let span = 1 + draft.rng.below(8);
        let groups = format_args!("groups = [{{ ids = {ids:?} }}]");
        draft.at(at, &format!("{{ partition = {{ {groups}, for = \"{span}s\" }} }}"));
        at += span + draft.rng.below(3);
    }

    draft.crash_selected(at, "{ ids = [0] }");
}
