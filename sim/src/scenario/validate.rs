//! Parses a [`Scenario`] and checks the constraints that its types do not express.

use super::{
    Adversary, At, CaAction, CaTable, CallKind, ContactPool, Error, Expect, Inputs, Load,
    NEED_COMMAND, NO_STRATEGY, PathKeys, Scenario, ScenarioAction, SeedEntry, Selector, Setting,
    Site, Source, Start, attack::SCRIPTED, document::Document, groups::GroupsOnly,
};
use crate::{
    adversary::{self, PLACEMENT_PARAMS, STABLE},
    invariant,
    world::{Cpu, SENDING_STRATEGIES, Stack},
};
use core::time::Duration;
use ifrit_core::{BROADCAST_MAX, MESSAGE_MAX, SEEDS_MAX, VALUES_MAX, certificate::Grant};
use ifrit_node::REQUEST_MAX;
use serde::Deserialize;
use std::collections::BTreeMap;

const MEMBERS_MAX: usize = 1 << 20;
/// Maximum expected number of repetitions of one entry, all of which are scheduled up front.
const REPETITIONS_MAX: u128 = 1 << 20;

/// Keys whose values are lists.
const LISTS: &[&str] = &[
    "seeds",
    "site",
    "adversary",
    "at",
    "groups",
    "between",
    "contacts",
    "ids",
    "through",
    "to",
    "disable",
    "accuse",
    "alarm",
    "knows",
    "equal_digests",
    "violations",
    "violations_allowed",
    "roles",
    "add",
    "remove",
];
/// Those of them with two elements. serde would ignore further ones.
const PAIRS: &[&str] = &["between", "knows", "equal_digests"];
/// Keys whose values name an enum variant.
const STRINGS: &[&str] = &[
    "start",
    "preset",
    "crypto",
    "stack",
    "contacts",
    "kind",
    "epoch",
    "withhold",
    "route",
    "call",
    "admission",
];

/// The only key that all format versions share.
#[derive(Deserialize)]
struct Version {
    format: u64,
}

pub(super) fn parse(
    file: &str,
    text: &str,
    settings: &[Setting],
    inputs: &mut Inputs,
) -> Result<Scenario, Error> {
    let mut document = Document::parse(file, text)?;
    for setting in settings {
        document.set(setting)?;
    }

    if document.deserialize::<Version>()?.format != 1 {
        return Err(document.error("format", "this program reads format 1"));
    }

    let lists = document.deserialize::<GroupsOnly>()?.lists();
    document.expand_groups(&lists)?;

    let mut scenario =
        match (document.deserialize::<Scenario>(), document.check_shapes(LISTS, PAIRS, STRINGS)) {
            // A misspelt key also looks like a wrong shape, but serde's error has the suggestion.
            (Err(error), Err(shape))
                if error.key == shape.key && error.reason.starts_with("unknown key") =>
            {
                return Err(error);
            }
            (_, Err(error)) | (Err(error), _) => return Err(error),
            (Ok(scenario), Ok(())) => scenario,
        };

    if !(1..=MEMBERS_MAX).contains(&scenario.members) {
        return Err(document.error("members", format!("must be from 1 to {MEMBERS_MAX}")));
    }

    scenario.file = file.into();
    scenario.source = Source { text: text.into(), settings: settings.to_vec() };
    for (i, adversary) in scenario.adversary.iter_mut().enumerate() {
        adversary.line = document.line(&format!("adversary[{i}]"));
    }
    for (i, at) in scenario.at.iter_mut().enumerate() {
        at.line = document.line(&format!("at[{i}]"));
    }

    Validator { document, scenario: &scenario }.validate()?;

    if let Some(trace) = &scenario.fault_trace {
        let entries = trace.read(inputs, file, scenario.members, scenario.until)?;
        scenario.at.extend(entries);
    }
    Ok(scenario)
}

struct Validator<'a> {
    document: Document<'a>,
    scenario: &'a Scenario,
}

impl Validator<'_> {
    fn validate(&self) -> Result<(), Error> {
        let scenario = self.scenario;
        self.ensure(!scenario.until.is_zero(), "until", "must be above 0")?;
        self.ensure(!scenario.seeds.is_empty(), "seeds", "must not be empty")?;
        self.ensure(scenario.links.bandwidth != Some(0), "links.bandwidth", "must be above 0")?;
        let has_buffer = scenario.links.receive_buffer != Some(0);
        self.ensure(has_buffer, "links.receive_buffer", "must be above 0")?;
        let has_speed = scenario.fault_trace.as_ref().is_none_or(|trace| trace.speed > 0.0);
        self.ensure(has_speed, "fault_trace.speed", "must be above 0")?;

        let is_core = scenario.stack == Stack::Core;
        let reason = "can be turned off only with `stack = \"core\"`";
        self.ensure(is_core || scenario.links.packets, "links.packets", reason)?;
        self.ensure(is_core || scenario.links.idle_timeout, "links.idle_timeout", reason)?;

        self.groups()?;
        self.contacts("contacts", &scenario.contacts)?;
        let is_later = |contact: &SeedEntry| matches!(contact, SeedEntry::Member(it) if *it >= scenario.members);
        let are_initial = !scenario.contacts.iter().any(is_later);
        self.ensure(are_initial, "contacts", "must be among the initial members")?;

        match scenario.cpu {
            Some(Cpu::Share(share)) => self.cpu_share("cpu.share", share)?,
            Some(Cpu::Cores(cores)) => {
                self.ensure(cores > 0, "cpu.cores", "must be above 0")?;
                self.at_most("cpu.cores", cores, MEMBERS_MAX)?;
            }
            None => {}
        }

        for (i, site) in scenario.site.iter().enumerate() {
            self.site(&format!("site[{i}]"), site)?;
        }
        let sites = scenario.site.iter().enumerate();
        self.disjoint(sites.map(|(i, it)| (format!("site[{i}].members"), &it.members)))?;

        for (i, adversary) in scenario.adversary.iter().enumerate() {
            self.adversary(&format!("adversary[{i}]"), adversary)?;
        }
        let attackers = scenario.adversary.iter().enumerate();
        self.disjoint(attackers.map(|(i, it)| (format!("adversary[{i}].members"), &it.members)))?;

        for (i, at) in scenario.at.iter().enumerate() {
            self.at(&format!("at[{i}]"), at)?;
        }

        self.expect(&scenario.expect)?;

        let cluster = scenario.cluster();
        let cluster =
            cluster.map_err(|error| self.document.error("cluster_params", error.to_string()))?;
        scenario.ca.as_ref().map_or(Ok(()), |ca| self.ca(ca, cluster.certificate_lifetime_min()))
    }

    fn groups(&self) -> Result<(), Error> {
        for (name, members) in &self.scenario.groups {
            let key = format!("groups.{name}");
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
            let is_label = (1..=63).contains(&name.len()) && name.chars().all(is_allowed);
            self.ensure(is_label, &key, "must be named with 1 to 63 letters, digits, `-` and `_`")?;

            self.ensure(!members.is_empty(), &key, "must not be empty")?;
            members.iter().try_for_each(|member| self.member(&key, *member))?;
        }
        Ok(())
    }

    fn site(&self, key: &str, site: &Site) -> Result<(), Error> {
        let members = format!("{key}.members");
        let is_named = matches!(site.members, Selector::Ids(_));
        self.ensure(is_named, &members, "requires `ids` or `group`")?;
        self.selector(&members, &site.members)?;

        self.ensure(site.links().next().is_some(), key, "requires `uplink` or `downlink`")?;
        for (link, capacity) in site.links() {
            self.ensure(capacity.rate > 0, &format!("{key}.{link}.rate"), "must be above 0")?;
        }
        Ok(())
    }

    fn contacts(&self, key: &str, contacts: &[SeedEntry]) -> Result<(), Error> {
        self.at_most(key, contacts.len(), SEEDS_MAX)?;

        let groups = &self.scenario.groups;
        for (i, contact) in contacts.iter().enumerate() {
            let key = format!("{key}[{i}]");
            match contact {
                SeedEntry::Member(member) => self.member(&key, *member)?,
                SeedEntry::Name(name) if groups.contains_key(name) => {
                    let reason =
                        "is a DNS name, which only the library looks up: set `stack = \"client\"`";
                    self.ensure(self.scenario.stack == Stack::Client, &key, reason)?;
                }
                SeedEntry::Name(name) => {
                    return Err(self.document.unknown_group(&key, name, groups.keys()));
                }
            }
        }
        Ok(())
    }

    /// Returns `true` if some member looks up a seed or the CA by name.
    fn has_lookups(&self) -> bool {
        let scenario = self.scenario;
        let of_joins = scenario.at.iter().flat_map(|at| match &at.action {
            ScenarioAction::Join { through, .. } => &through[..],
            _ => &[],
        });
        let mut contacts = scenario.contacts.iter().chain(of_joins);
        scenario.ca.is_some() || contacts.any(|contact| matches!(contact, SeedEntry::Name(_)))
    }

    fn cpu_share(&self, key: &str, share: f64) -> Result<(), Error> {
        self.ensure(share > 0.0, key, "must be above 0")?;
        self.ensure(share <= 1.0, key, "must be at most 1")
    }

    fn ca(&self, ca: &CaTable, lifetime_min: Duration) -> Result<(), Error> {
        let scenario = self.scenario;
        self.ensure(scenario.stack == Stack::Client, "ca", "requires `stack = \"client\"`")?;

        let reason = "cannot be combined with `[ca]`";
        self.ensure(scenario.start == Start::Converged, "start", reason)?;
        self.ensure(scenario.contacts.is_empty(), "contacts", reason)?;
        self.ensure(scenario.adversary.is_empty(), "adversary", reason)?;

        let reason = format!("must be at least {} s with this lease", lifetime_min.as_secs());
        self.ensure(
            ca.lifetime.is_none_or(|lifetime| lifetime >= lifetime_min),
            "ca.lifetime",
            &reason,
        )?;
        self.roles("ca.roles", &ca.roles)
    }

    fn roles(&self, key: &str, roles: &[String]) -> Result<(), Error> {
        let encoded = roles.iter().fold(Grant::default(), Grant::with_role).encode();
        encoded.map(drop).map_err(|error| self.document.error(key, error.to_string()))
    }

    /// Checks that an action fits the source of the scenario's certificates.
    fn identity(&self, key: &str, action: &ScenarioAction) -> Result<(), Error> {
        let has_ca = self.scenario.ca.is_some();
        if let ScenarioAction::Ca(CaAction::Roles { add, remove, .. }) = action {
            self.roles(&format!("{key}.roles.add"), add)?;
            self.roles(&format!("{key}.roles.remove"), remove)?;
        }

        match action {
            ScenarioAction::Ca(_) | ScenarioAction::Disk(_) | ScenarioAction::Sleep(_) => {
                self.ensure(has_ca, key, "requires the real CA: add the table `[ca]`")
            }
            ScenarioAction::Rotate(_) => {
                let reason = r#"is `ca = { rotate = { overlap = "1h" } }` for the real CA"#;
                self.ensure(!has_ca, key, reason)
            }
            ScenarioAction::Certificate { .. } => {
                self.ensure(!has_ca, key, "bypasses the real CA: set `ca.lifetime` instead")
            }
            ScenarioAction::Revoke { to: Some(_), .. } => {
                self.ensure(!has_ca, &format!("{key}.to"), "is not needed: members ask the real CA")
            }
            ScenarioAction::Join { through, .. } if !through.is_empty() => {
                self.ensure(!has_ca, &format!("{key}.through"), "is chosen by the real CA")
            }
            ScenarioAction::Kill(_) => {
                self.ensure(!has_ca, key, "cannot be combined with `[ca]`: use `crash`")
            }
            _ => Ok(()),
        }
    }

    fn adversary(&self, key: &str, adversary: &Adversary) -> Result<(), Error> {
        let params = match adversary::strategy(&adversary.strategy) {
            Some(strategy) => strategy.params,
            None if adversary.strategy == NO_STRATEGY => &[],
            None if adversary.strategy == SCRIPTED => {
                let reason = format!("scripted attacks {NEED_COMMAND}");
                self.ensure(cfg!(feature = "command"), &format!("{key}.strategy"), &reason)?;
                &[]
            }
            None => {
                let names = STABLE.iter().map(|strategy| strategy.name);
                let mut error = self.document.unknown_value(
                    &format!("{key}.strategy"),
                    &adversary.strategy,
                    &Vec::from_iter(names.chain([NO_STRATEGY])),
                );
                if !cfg!(feature = "command") {
                    error.reason += &format!(" (unlisted strategies {NEED_COMMAND})");
                }
                return Err(error);
            }
        };

        let is_supported = self.scenario.stack == Stack::Core
            || adversary.strategy == NO_STRATEGY
            || SENDING_STRATEGIES.contains(&adversary.strategy.as_str());
        let reason = "reads or filters messages, which only `stack = \"core\"` allows";
        self.ensure(is_supported, &format!("{key}.strategy"), reason)?;

        let mut known: Vec<_> = params.iter().map(|(name, ..)| *name).collect();
        known.retain(|name| !PLACEMENT_PARAMS.contains(name));
        known.extend(PLACEMENT_PARAMS);
        if let Some(name) = adversary.params.keys().find(|name| !known.contains(&name.as_str())) {
            return Err(self.document.unknown_key(&format!("{key}.params.{name}"), name, &known));
        }

        self.interval(key, "from", adversary.from, adversary.until)?;
        self.selector(&format!("{key}.members"), &adversary.members)
    }

    fn at(&self, key: &str, at: &At) -> Result<(), Error> {
        self.interval(key, "t", at.t, at.until)?;
        let is_ambiguous = at.every.is_some() && at.period.is_some();
        let reason = "contradicts `every`: an entry repeats either periodically or at random times";
        self.ensure(!is_ambiguous, &format!("{key}.period"), reason)?;

        if let Some(interval) = at.interval() {
            let key = format!("{key}.{}", if at.every.is_some() { "every" } else { "period" });
            self.ensure(!interval.is_zero(), &key, "must be above 0")?;

            let span = at.until.unwrap_or(self.scenario.until) - at.t;
            let joins = at.action.newcomers().max(1);
            let repetitions = (span.as_nanos() / interval.as_nanos()).saturating_mul(joins as u128);
            let reason = format!(
                "is too short: at most {REPETITIONS_MAX} repetitions or joins are supported"
            );
            self.ensure(repetitions <= REPETITIONS_MAX, &key, &reason)?;
        }

        let reason = "requires `every` or `period`; to end an action, use `for`";
        self.ensure(
            at.until.is_none() || at.interval().is_some(),
            &format!("{key}.until"),
            reason,
        )?;

        self.action(&format!("{key}.do.{}", at.action.name()), &at.action)
    }

    fn action(&self, key: &str, action: &ScenarioAction) -> Result<(), Error> {
        self.identity(key, action)?;

        match *action {
            ScenarioAction::Join { count, contacts, ref through } => {
                self.at_most(&format!("{key}.count"), count, MEMBERS_MAX)?;

                let key = format!("{key}.through");
                let is_clear = through.is_empty() || contacts == ContactPool::default();
                self.ensure(is_clear, &key, "contradicts `contacts`")?;
                self.contacts(&key, through)?;
            }
            ScenarioAction::Cpu { share, .. } => {
                let is_shared = matches!(self.scenario.cpu, Some(Cpu::Cores(_)));
                self.ensure(
                    !is_shared,
                    key,
                    "cannot be combined with `cpu.cores`: use `cpu.share`",
                )?;
                self.cpu_share(&format!("{key}.share"), share)?;
            }
            ScenarioAction::Bandwidth { rate, .. } => {
                self.ensure(rate > 0, &format!("{key}.rate"), "must be above 0")?;
            }
            ScenarioAction::DnsOutage { .. } => {
                let reason =
                    "has no effect: name a group in `contacts` or `through`, or add `[ca]`";
                self.ensure(self.has_lookups(), key, reason)?;
            }
            ScenarioAction::Twin(ref selector) => {
                let reason = "cannot copy a client's directory: use `stack = \"core\"`";
                self.ensure(self.scenario.stack != Stack::Client, key, reason)?;
                let has_number = !matches!(selector, Selector::Fraction(_));
                self.ensure(has_number, key, "requires `count` or `ids`")?;
            }
            ScenarioAction::Attack { by, ref to, ref act } => {
                let is_scripted = |adversary: &Adversary| {
                    adversary.strategy == SCRIPTED
                        && matches!(&adversary.members, Selector::Ids(ids) if ids.contains(&by))
                };
                let reason = format!("must be among the `ids` of an adversary with `{SCRIPTED}`");
                let attackers = &self.scenario.adversary;
                self.ensure(attackers.iter().any(is_scripted), &format!("{key}.by"), &reason)?;

                self.members(&format!("{key}.to"), to)?;
                self.members(&format!("{key}.act"), &act.members())?;
            }
            ScenarioAction::Publish { bytes, .. } => {
                let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
                self.at_most(&format!("{key}.bytes"), bytes, VALUES_MAX / 2)?;
            }
            ScenarioAction::Send { bytes, .. } => {
                self.ensure(bytes >= 8, &format!("{key}.bytes"), "must be at least 8")?;
                self.at_most(&format!("{key}.bytes"), bytes, MESSAGE_MAX)?;
            }
            ScenarioAction::Load(ref load) => self.load(key, load)?,
            ScenarioAction::Loss { burst: Some(burst), gap: Some(gap), .. } => {
                self.mean(&format!("{key}.burst"), burst)?;
                self.mean(&format!("{key}.gap"), gap)?;
            }
            ScenarioAction::Loss { burst: Some(_), gap: None, .. } => {
                let reason = "requires `gap`, the mean time between bursts";
                return Err(self.document.error(&format!("{key}.burst"), reason));
            }
            ScenarioAction::Loss { burst: None, gap: Some(_), .. } => {
                let reason = "requires `burst`, the mean duration of a burst";
                return Err(self.document.error(&format!("{key}.gap"), reason));
            }
            ScenarioAction::Certificate { age, .. } => {
                let reason = "must be less than 1h, or members would keep their first certificates";
                self.ensure(age < Duration::from_secs(3600), &format!("{key}.age"), reason)?;
            }
            ScenarioAction::Churn { uptime, downtime, .. } => {
                self.mean(&format!("{key}.uptime"), uptime)?;
                self.mean(&format!("{key}.downtime"), downtime)?;
            }
            ScenarioAction::Tamper(_) => {
                let reason = "requires real packets: set `stack = \"client\"`";
                self.ensure(self.scenario.stack != Stack::Core, key, reason)?;
            }
            ScenarioAction::Revoke { ref members, to: Some(ref to) } => {
                self.disjoint([(format!("{key}.members"), members), (format!("{key}.to"), to)])?;
            }
            _ => {}
        }

        for (field, selector) in action.selectors() {
            self.selector(&format!("{key}{field}"), selector)?;
        }
        if let Some(paths) = action.paths() {
            self.paths(key, paths)?;
        }
        if let Some((field, groups)) = action.disjoint_groups() {
            self.ensure(!groups.is_empty(), &format!("{key}.{field}"), "must not be empty")?;
            let groups = groups.iter().enumerate();
            self.disjoint(groups.map(|(i, group)| (format!("{key}.{field}[{i}]"), group)))?;
        }
        Ok(())
    }

    fn load(&self, key: &str, load: &Load) -> Result<(), Error> {
        let reason = "requires applications: set `stack = \"client\"`";
        self.ensure(self.scenario.stack == Stack::Client, key, reason)?;

        let is_broadcast = load.call == CallKind::Broadcast;
        let reason = "contradicts `call`: a broadcast goes to all members";
        self.ensure(!is_broadcast || load.to.is_none(), &format!("{key}.to"), reason)?;

        let bytes_max = if is_broadcast { BROADCAST_MAX } else { REQUEST_MAX };
        self.at_most(&format!("{key}.bytes"), load.bytes, bytes_max)?;
        self.at_most(&format!("{key}.response_bytes"), load.response_bytes, REQUEST_MAX)?;
        self.at_most(
            &format!("{key}.topic"),
            load.topic.into(),
            usize::from(crate::world::loads::Workload::TOPICS) - 1,
        )?;
        self.at_most(&format!("{key}.concurrency"), load.concurrency, Load::CONCURRENCY_MAX)?;
        self.ensure(load.concurrency > 0, &format!("{key}.concurrency"), "must be above 0")?;
        if load.rate.is_some() {
            let key = format!("{key}.rate");
            self.ensure(load.rate > Some(0), &key, "must be above 0")?;
            self.ensure(
                load.concurrency == 1 && load.interval.is_none(),
                &key,
                "excludes `concurrency` and `interval`",
            )?;
            let fits = load.workload().concurrency <= Load::CONCURRENCY_MAX;
            self.ensure(fits, &key, "must start at most 100,000 calls within one `timeout`")?;
        }
        self.mean(&format!("{key}.interval"), load.interval())
    }

    fn paths(&self, key: &str, paths: PathKeys<'_>) -> Result<(), Error> {
        let PathKeys { members, from, to, between } = paths;
        let forms = [members.is_some(), from.is_some() || to.is_some(), between.is_some()];
        let reason =
            "selects packets twice: use either `members`, or `from` and `to`, or `between`";
        self.ensure(forms.into_iter().filter(|is_used| *is_used).count() <= 1, key, reason)?;

        let is_loop = from == to && matches!(from, Some(Selector::Ids(ids)) if ids.len() == 1);
        self.ensure(!is_loop, &format!("{key}.to"), "is the same member as `from`")
    }

    /// Checks that selectors, each with its key, can select different members.
    fn disjoint<'s>(
        &self,
        selectors: impl IntoIterator<Item = (String, &'s Selector)>,
    ) -> Result<(), Error> {
        let mut named = BTreeMap::new();
        let mut total_share = 0.0;

        for (key, selector) in selectors {
            match selector {
                Selector::Ids(ids) => {
                    if let Some((id, other)) = ids.iter().find_map(|id| named.get_key_value(id)) {
                        let reason =
                            format!("member {id} is also in {other}; they must not overlap");
                        return Err(self.document.error(&key, reason));
                    }
                    named.extend(ids.iter().map(|id| (*id, key.clone())));
                }
                Selector::Fraction(share) => {
                    total_share += share;
                    let reason = "brings the sum of the fractions above 1";
                    self.ensure(total_share < 1.0 + 1e-9, &key, reason)?;
                }
                Selector::Count(_) => {}
            }
        }
        Ok(())
    }

    fn expect(&self, expect: &Expect) -> Result<(), Error> {
        let removals = expect.false_removals_min.zip(expect.false_removals);
        let is_possible = removals.is_none_or(|(min, max)| min <= max);
        self.ensure(is_possible, "expect.false_removals_min", "exceeds `false_removals`")?;

        let is_possible = expect.view_min.zip(expect.view_max).is_none_or(|(min, max)| min <= max);
        self.ensure(is_possible, "expect.view_min", "exceeds `view_max`")?;

        let is_possible = expect.converged_within.is_none() || expect.not_converged != Some(true);
        self.ensure(is_possible, "expect.not_converged", "contradicts `converged_within`")?;

        self.members("expect.knows", expect.knows.as_slice().as_flattened())?;
        self.members("expect.equal_digests", expect.equal_digests.as_slice().as_flattened())?;

        self.invariants("expect.violations", &expect.violations)?;
        self.invariants("expect.violations_allowed", &expect.violations_allowed)
    }

    /// Checks the mean of a random duration, of which a run draws one after the other.
    fn mean(&self, key: &str, mean: Duration) -> Result<(), Error> {
        self.ensure(mean >= Duration::from_millis(1), key, "must be at least 1ms")
    }

    /// Checks that an interval lies within the run and is not empty.
    fn interval(
        &self,
        key: &str,
        start_key: &str,
        start: Duration,
        until: Option<Duration>,
    ) -> Result<(), Error> {
        let too_late = "is after the scenario's end";
        self.ensure(start <= self.scenario.until, &format!("{key}.{start_key}"), too_late)?;

        let Some(until) = until else { return Ok(()) };
        self.ensure(until <= self.scenario.until, &format!("{key}.until"), too_late)?;
        self.ensure(until > start, &format!("{key}.until"), &format!("must be after `{start_key}`"))
    }

    fn selector(&self, key: &str, selector: &Selector) -> Result<(), Error> {
        match selector {
            Selector::Count(count) => {
                self.at_most(&format!("{key}.count"), *count, self.scenario.members)
            }
            Selector::Fraction(_) => Ok(()),
            Selector::Ids(ids) => {
                self.ensure(!ids.is_empty(), &format!("{key}.ids"), "must not be empty")?;
                self.members(&format!("{key}.ids"), ids)
            }
        }
    }

    /// Checks that a list names only members that may exist.
    fn members(&self, key: &str, ids: &[usize]) -> Result<(), Error> {
        ids.iter().enumerate().try_for_each(|(i, id)| self.member(&format!("{key}[{i}]"), *id))
    }

    fn member(&self, key: &str, id: usize) -> Result<(), Error> {
        if id < self.scenario.members {
            return Ok(());
        }

        let last = self.member_count() - 1;
        self.ensure(
            id <= last,
            key,
            &format!("there is no member {id}: members are numbered 0 to {last}"),
        )
    }

    /// Returns an upper bound on the number of members, including those that join later.
    fn member_count(&self) -> usize {
        let joins = self.scenario.at.iter().map(|at| match at.action {
            // The number of repetitions is only known at run time.
            ScenarioAction::Join { .. } if at.interval().is_some() => MEMBERS_MAX,
            ScenarioAction::Join { count, .. } => count,
            _ => 0,
        });
        joins.fold(self.scenario.members, usize::saturating_add)
    }

    fn invariants(&self, key: &str, names: &[String]) -> Result<(), Error> {
        let invariants = invariant::of(self.scenario.ca.is_some());
        let known: Vec<_> =
            invariants.iter().map(|(name, _)| *name).chain([invariant::UNDETECTED]).collect();
        match names.iter().position(|name| !known.contains(&name.as_str())) {
            Some(i) => Err(self.document.unknown_value(&format!("{key}[{i}]"), &names[i], &known)),
            None => Ok(()),
        }
    }

    fn at_most(&self, key: &str, value: usize, max: usize) -> Result<(), Error> {
        self.ensure(value <= max, key, &format!("{value} exceeds the maximum of {max}"))
    }

    fn ensure(&self, condition: bool, key: &str, reason: &str) -> Result<(), Error> {
        if condition { Ok(()) } else { Err(self.document.error(key, reason)) }
    }
}
