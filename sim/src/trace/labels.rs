//! Describes timeline entries and the conditions of a run in words.

use crate::{
    duration::format_duration,
    numbers::{self, group_or_list, member_list},
    scenario::{
        Adversary, CaAction, CallKind, DiskAction, Groups, LinkConditions, PathKeys, Scenario,
        ScenarioAction, SeedEntry, Site, Start,
    },
    world::{Cpu, Latency, WorldSnapshot},
};
use core::time::Duration;

/// Says what an action has just done to whom, given the members of each of its selectors.
pub fn label(
    snapshot: &WorldSnapshot<'_>,
    action: &ScenarioAction,
    groups: &[Vec<usize>],
) -> String {
    let label = describe(action, groups, snapshot.world.groups());
    if let ScenarioAction::Partition { .. } = action {
        let has_rest = groups.concat().len() < snapshot.world.len();
        return if has_rest { format!("{label} | the rest") } else { label };
    }
    if !matches!(action, ScenarioAction::Restart(_) | ScenarioAction::Join { .. }) {
        return label;
    }

    let mut failed = groups.concat();
    let started = failed.len();
    failed.retain(|member| !snapshot.world.has_process(*member));
    match failed.len() {
        0 => label,
        count if count == started => format!("failed {label}"),
        _ => format!("{label}, failed for {}", member_list(&failed)),
    }
}

fn describe(action: &ScenarioAction, groups: &[Vec<usize>], names: &Groups) -> String {
    let lists = Vec::from_iter(groups.iter().map(|group| group_or_list(names, group)));
    let who = lists.first().map_or("all members", String::as_str);
    let paths = || action.paths().map(|keys| paths(keys, &lists)).unwrap_or_default();

    match action {
        ScenarioAction::Crash(_)
        | ScenarioAction::Kill(_)
        | ScenarioAction::Stop(_)
        | ScenarioAction::Restart(_) => {
            format!("{} of {who}", action.name())
        }
        ScenarioAction::Pause { span, .. } => {
            format!("pause of {who} for {}", format_duration(*span))
        }
        ScenarioAction::Twin(_) => format!("second copy of {who}"),
        ScenarioAction::Move(_) => format!("new address of {who}"),
        ScenarioAction::Erase(_) => format!("erased disk of {who}"),
        ScenarioAction::Sever(_) => format!("severed links of {who}"),
        ScenarioAction::Rotate(_) => format!("root rotation, known to {who}"),
        ScenarioAction::Tamper(_) => format!("tampering with the packets of {who}"),
        ScenarioAction::Leave(_) => format!("departure of {who}"),
        ScenarioAction::Join { through, .. } if through.is_empty() => {
            format!("first start of {who}")
        }
        ScenarioAction::Join { through, .. } => {
            format!("first start of {who}, through {}", contacts(through))
        }
        ScenarioAction::Cpu { share, .. } => {
            format!("CPU limit of {} of a core for {who}", percent(*share))
        }
        ScenarioAction::Bandwidth { rate, .. } => {
            format!("uplink limit of {}/s for {who}", numbers::bytes(*rate as f64))
        }
        ScenarioAction::DnsOutage { .. } => format!("DNS outage for {who}"),
        ScenarioAction::Revoke { .. } => format!("revocation of {who}"),
        ScenarioAction::Heal {} => "end of partitions and cuts".into(),
        ScenarioAction::Churn { uptime, downtime, .. } => {
            let [up, down] = [*uptime, *downtime].map(format_duration);
            format!("churn of {}: up {up}, down {down}", numbers::members(groups.concat().len()))
        }
        ScenarioAction::Certificate { valid, .. } => {
            format!("certificate of {who} valid for only {}", format_duration(*valid))
        }
        ScenarioAction::Skew { by_ms, .. } => describe_skew(who, *by_ms),
        ScenarioAction::Cut { .. } => format!("cut {}", paths()),
        ScenarioAction::Latency { add, .. } => {
            format!("{} more latency {}", format_duration(*add), paths())
        }
        ScenarioAction::Loss { rate, burst: Some(burst), gap: Some(gap), .. } => {
            let [burst, gap] = [*burst, *gap].map(format_duration);
            format!("{} loss {}, in bursts of {burst}, {gap} apart", percent(*rate), paths())
        }
        ScenarioAction::Loss { rate, .. } => format!("{} loss {}", percent(*rate), paths()),
        ScenarioAction::Partition { oneway, .. } => {
            let way = if *oneway { "one-way partition" } else { "partition" };
            format!("{way}: {}", lists.join(" | "))
        }
        ScenarioAction::Publish { bytes, .. } => format!("values of {bytes} B from {who}"),
        ScenarioAction::Send { bytes, count, .. } => {
            let messages = numbers::plural(*count as usize, "message");
            format!("{messages} of {bytes} B from {}", lists.join(" to "))
        }
        ScenarioAction::Load(load) if load.to.is_none() && load.call != CallKind::Broadcast => {
            format!("{}s from {who} to the owners of keys", load.call.as_str())
        }
        ScenarioAction::Load(load) => {
            format!("{}s from {}", load.call.as_str(), lists.join(" to "))
        }
        ScenarioAction::Greet(_) => format!("greetings among {who}"),
        ScenarioAction::Attack { .. } => format!("attack by {who}"),
        ScenarioAction::Ca(action) => describe_ca(action, who),
        ScenarioAction::Disk(DiskAction::Fill(_)) => format!("full disk of {who}"),
        ScenarioAction::Disk(DiskAction::Free(_)) => format!("room on the disk of {who}"),
        ScenarioAction::Disk(DiskAction::PowerLoss(_)) => format!("power failure of {who}"),
        ScenarioAction::Disk(DiskAction::Backup(_)) => format!("backup of {who}"),
        ScenarioAction::Disk(DiskAction::Restore(_)) => format!("restore of {who}"),
        ScenarioAction::Sleep(span) => {
            format!("power failure everywhere for {}", format_duration(*span))
        }
    }
}

fn describe_ca(action: &CaAction, who: &str) -> String {
    match action {
        CaAction::Stop => "stop of the CA".into(),
        CaAction::Crash => "power failure of the CA".into(),
        CaAction::Start => "start of the CA".into(),
        CaAction::Backup => "backup of the CA".into(),
        CaAction::Restore => "restore of the CA".into(),
        CaAction::FillDisk => "full disk of the CA".into(),
        CaAction::FreeDisk => "room on the disk of the CA".into(),
        CaAction::LoseResponses => "loss of the CA's responses".into(),
        CaAction::Cut(_) => format!("cut between the CA and {who}"),
        CaAction::Skew(by_ms) => describe_skew("the CA", *by_ms),
        CaAction::Rotate { overlap } => {
            format!("root rotation with an overlap of {}", format_duration(*overlap))
        }
        CaAction::Timing { patience } => format!("patience of {}", format_duration(*patience)),
        CaAction::Lifetime(lifetime) => {
            format!("certificate lifetime of {}", format_duration(*lifetime))
        }
        CaAction::Roles { add, remove, .. } => {
            format!("{who} gains [{}] and loses [{}]", add.join(", "), remove.join(", "))
        }
    }
}

fn describe_skew(who: &str, by_ms: i64) -> String {
    let by = format_duration(Duration::from_millis(by_ms.unsigned_abs()));
    match by_ms {
        0 => format!("clock of {who} corrected"),
        1.. => format!("clock of {who} {by} ahead"),
        _ => format!("clock of {who} {by} behind"),
    }
}

/// Says which members attack, and how.
pub fn adversary_label(adversary: &Adversary, members: &[usize]) -> String {
    format!("{} attack by {}", adversary.strategy, member_list(members))
}

/// Says which packets a fault affects.
fn paths(keys: PathKeys<'_>, lists: &[String]) -> String {
    match lists {
        [one, other] if keys.between.is_some() => format!("between {one} and {other}"),
        [from, to] => format!("from {from} to {to}"),
        [from] if keys.from.is_some() => format!("from {from}"),
        [to] if keys.to.is_some() => format!("towards {to}"),
        [members] => format!("to and from {members}"),
        _ => "everywhere".into(),
    }
}

fn contacts(contacts: &[SeedEntry]) -> String {
    let mut members = Vec::new();
    let mut words = Vec::new();
    for contact in contacts {
        match contact {
            SeedEntry::Member(member) => members.push(*member),
            SeedEntry::Name(group) => words.push(format!("the DNS name of {group}")),
        }
    }

    words.extend((!members.is_empty()).then(|| member_list(&members)));
    numbers::list(&words)
}

fn percent(rate: f64) -> String {
    format!("{} %", (rate * 1e5).round() / 1e3)
}

/// Lists the conditions of a whole run that differ from the defaults.
pub(super) fn conditions(scenario: &Scenario) -> Vec<String> {
    let links = &scenario.links;
    let share = |rate: f64, what: &str| (rate > 0.0).then(|| format!("{} {what}", percent(rate)));
    let flag = |is_set: bool, text: &str| is_set.then(|| text.to_owned());

    let latency = match links.latency {
        Latency::Fixed(value) => format_duration(value),
        Latency::Uniform(min, max) => {
            format!("{} to {}", format_duration(min), format_duration(max))
        }
        Latency::Exponential { mean, .. } => format!("{} on average", format_duration(mean)),
    };
    let cpu = |cpu| match cpu {
        Cpu::Share(share) => format!("{} of a core per member", percent(share)),
        Cpu::Cores(cores) => format!("{} for all members", numbers::plural(cores, "core")),
    };

    let conditions = [
        flag(scenario.start == Start::Bootstrap, "all members start at once"),
        flag(scenario.ca.is_some(), "the real CA"),
        flag(links.latency != LinkConditions::default().latency, &format!("latency {latency}")),
        share(links.loss, "loss"),
        share(links.duplicate, "duplicates"),
        share(links.reorder, "reordered"),
        links.bandwidth.map(|rate| format!("uplinks of {}/s", numbers::bytes(rate as f64))),
        links
            .receive_buffer
            .map(|len| format!("receive buffers of {}", numbers::plural(len, "packet"))),
        flag(!links.ordered, "unordered paths"),
        flag(!links.packets, "no packets without a link"),
        flag(!links.idle_timeout, "no idle timeout"),
        flag(links.silent_address, "a silent first address"),
        scenario.cpu.map(cpu),
        scenario.cluster_params.lease.map(|lease| format!("lease {}", format_duration(lease))),
        flag(scenario.cluster_params.audits == Some(false), "no audits"),
        flag(!scenario.contacts.is_empty(), &format!("seeds: {}", contacts(&scenario.contacts))),
    ];
    conditions.into_iter().flatten().chain(scenario.site.iter().flat_map(site_links)).collect()
}

fn site_links(site: &Site) -> impl Iterator<Item = String> {
    site.links().map(|(link, capacity)| {
        let members = numbers::members(site.ids().len());
        let rate = numbers::bytes(capacity.rate as f64);
        format!(
            "{link} of {rate}/s for {members}, with a queue of {}",
            format_duration(capacity.queue)
        )
    })
}

/// Returns `true` if a timeline entry without a duration stays in effect until the run ends or
/// another entry ends it.
pub(super) fn is_ongoing(action: &ScenarioAction) -> bool {
    match action {
        ScenarioAction::Skew { by_ms, .. } => *by_ms != 0,
        ScenarioAction::Pause { .. }
        | ScenarioAction::Tamper(_)
        | ScenarioAction::Twin { .. }
        | ScenarioAction::Latency { .. }
        | ScenarioAction::Loss { .. }
        | ScenarioAction::Cut { .. }
        | ScenarioAction::Churn { .. }
        | ScenarioAction::Cpu { .. }
        | ScenarioAction::Bandwidth { .. }
        | ScenarioAction::DnsOutage { .. }
        | ScenarioAction::Partition { .. }
        | ScenarioAction::Certificate { .. } => true,
        ScenarioAction::Crash(_)
        | ScenarioAction::Kill(_)
        | ScenarioAction::Stop(_)
        | ScenarioAction::Move(_)
        | ScenarioAction::Erase(_)
        | ScenarioAction::Sever(_)
        | ScenarioAction::Greet(_)
        | ScenarioAction::Load(_)
        | ScenarioAction::Ca(_)
        | ScenarioAction::Disk(_)
        | ScenarioAction::Sleep(_)
        | ScenarioAction::Attack { .. }
        | ScenarioAction::Rotate(_)
        | ScenarioAction::Restart(_)
        | ScenarioAction::Leave(_)
        | ScenarioAction::Join { .. }
        | ScenarioAction::Heal {}
        | ScenarioAction::Revoke { .. }
        | ScenarioAction::Send { .. }
        | ScenarioAction::Publish { .. } => false,
    }
}
