//! `ifrit explain`: explains why a member is live, accused or down.

use super::args::RunningAgent;
use crate::{
    api::{
        client::member_path,
        model::{
            AccusationRow, ExplainRow, MonitorRow, PastRow,
            text::{
                event_style, member_style, protocol_fields, ring_list, roles, sentence, short, tags,
            },
        },
    },
    output::{BAD, BOLD, DIM, Out, error::exit_code, format_ms, paint, warn},
};
use clap::Args;
use ifrit_core::view::State;
use std::{collections::BTreeMap, net::SocketAddr};

/// Number of events that are printed without `--verbose`.
const EVENTS_MAX: usize = 8;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit explain --dir node1 web-1
  ifrit explain --dir node1 m-kq5hzg3x --verbose
  ifrit explain --dir node1 web-1 --json | jq '.accusations[] | {ring, accuser}'

Members are arranged on several rings. A member's predecessor on a ring is its monitor, which pings it, and accuses it \
if it does not respond. A running member rebuts an accusation by signing a new note: a description of itself, whose \
version number is called the epoch. An accusation alone never makes this agent report a member down. The agent \
first probes the member itself.")]
pub(crate) struct ExplainArgs {
    #[command(flatten)]
    pub(crate) agent: RunningAgent,
    /// The member's name, id or id prefix.
    pub(crate) member: String,
    /// Also print the epoch, the rings, the monitors, each signed accusation and all remembered
    /// events.
    #[arg(long, short)]
    pub(crate) verbose: bool,
}

pub(crate) fn run(args: &ExplainArgs, out: Out) -> anyhow::Result<()> {
    let get = |member: &str| args.agent.api().get::<ExplainRow>(&member_path(member)?);
    let row = get(&args.member).or_else(|error| {
        if exit_code(&error) != 2 {
            return Err(error);
        }

        let row = get(&format!("declared:{}", args.member)).map_err(|_| error)?;
        warn(format_args!(
            "the CA has not attested the name {}: this member has only declared it, and any member can declare any name",
            args.member
        ));
        Ok(row)
    })?;

    out.print(&row, describe(&row, args.verbose))
}

/// Returns the conclusion, the findings, and then the facts about the member.
fn describe(row: &ExplainRow, is_verbose: bool) -> String {
    let member = &row.member;
    let mut lines = vec![paint(member_style(member).bold(), &row.conclusion)];
    lines.extend(row.findings.iter().map(|finding| format!("  {finding}")));
    lines.push(String::new());

    let mut fields = vec![
        ("id", member.id.clone()),
        ("addresses", addrs(&member.addrs)),
        ("roles", roles(member)),
        ("tags", tags(member)),
    ];
    if let Some(ms) = row.down_in_ms {
        let timer = format!("goes down in {} unless it answers a probe or rebuts", format_ms(ms));
        fields.push(("timer", timer));
    }

    let is_known = member.state().is_some_and(|state| state != State::Revoked);
    if is_verbose && is_known {
        fields.push(("epoch", member.epoch.to_string()));
        fields.push(("rings", rings(row)));
        if let Some(minor) = row.protocol_minor {
            fields.push(("protocol", format!("minor version {minor}")));
        }
    }

    fields.retain(|(_, value)| !value.is_empty());
    lines.extend(fields.iter().map(|(name, value)| format!("  {name:<10} {value}")));

    if is_verbose && is_known {
        let none = "none: the member is not live or has no peers";
        section(&mut lines, "monitored by", monitors(&row.monitors), none);
        let accusations = row.accusations.iter().map(accusation);
        section(&mut lines, "accusations in this epoch", accusations, "none");
    }

    section(&mut lines, "recent events", history(row, is_verbose), "none since this agent started");
    lines.join("\n")
}

/// Returns the member's latest events. The findings already sum up its accusations.
fn history(row: &ExplainRow, is_verbose: bool) -> Vec<String> {
    let is_accusation =
        |kind: &str| ["accused", "accused-myself", "rebutted", "cleared"].contains(&kind);
    let events = row.history.iter().filter(|past| is_verbose || !is_accusation(&past.event.event));

    let mut lines: Vec<_> = events.map(|past| past_event(past, is_verbose)).collect();
    if !is_verbose && lines.len() > EVENTS_MAX {
        let omitted = lines.len() - EVENTS_MAX;
        lines.splice(..omitted, [paint(DIM, format!("{omitted} earlier events: see --verbose"))]);
    }
    lines
}

fn addrs(addrs: &[SocketAddr]) -> String {
    let addrs: Vec<_> = addrs.iter().map(SocketAddr::to_string).collect();
    addrs.join(" ")
}

fn section(
    lines: &mut Vec<String>,
    title: &str,
    items: impl IntoIterator<Item = String>,
    placeholder: &str,
) {
    lines.push(String::new());
    lines.push(format!("  {}", paint(BOLD, title)));

    let before = lines.len();
    lines.extend(items.into_iter().map(|item| format!("    {item}")));
    if lines.len() == before {
        lines.push(format!("    {}", paint(DIM, placeholder)));
    }
}

fn rings(row: &ExplainRow) -> String {
    let disabled = &row.member.disabled_rings;
    if disabled.is_empty() {
        return format!("all {} enabled", row.rings);
    }

    let enabled = usize::from(row.rings) - disabled.len();
    format!("{enabled} of {} enabled; disabled: {}", row.rings, ring_list(disabled))
}

fn monitors(monitors: &[MonitorRow]) -> Vec<String> {
    let mut by_name = BTreeMap::<&str, Vec<u8>>::new();
    for monitor in monitors {
        let name = monitor.name.as_deref().unwrap_or_else(|| short(&monitor.id));
        by_name.entry(name).or_default().push(monitor.ring);
    }

    let line = |(name, rings): (&&str, &Vec<u8>)| {
        let plural = if rings.len() == 1 { "" } else { "s" };
        format!("{name} on ring{plural} {}", ring_list(rings))
    };
    by_name.iter().map(line).collect()
}

fn accusation(row: &AccusationRow) -> String {
    let validity = match (row.valid, row.valid_for_ms) {
        (true, Some(ms)) => paint(BAD, format!("became valid {} ago", format_ms(ms))),
        (true, None) => paint(BAD, "valid"),
        (false, _) => {
            paint(DIM, "not valid: a live member lies between the accuser and the accused")
        }
    };

    format!(
        "by {} on ring {}, epoch {}, {validity}",
        row.evidence.accuser_label(),
        row.evidence.ring,
        row.evidence.epoch
    )
}

fn past_event(row: &PastRow, is_verbose: bool) -> String {
    let ago = paint(DIM, format!("{:>12} ago", format_ms(row.ago_ms)));
    let fields = if is_verbose { protocol_fields(&row.event) } else { String::new() };
    format!("{ago} {}{fields}", paint(event_style(&row.event), sentence(&row.event)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::model::MemberRow;

    #[test]
    fn verbose_explanation_includes_monitors_rings_and_timers() {
        let monitor = |ring| MonitorRow { ring, id: "m-abcdefghij".to_owned(), name: None };
        let row = ExplainRow {
            member: MemberRow {
                state: "live".to_owned(),
                disabled_rings: vec![3],
                ..MemberRow::default()
            },
            rings: 5,
            down_in_ms: Some(400),
            monitors: vec![monitor(0), monitor(2)],
            protocol_minor: Some(7),
            ..ExplainRow::default()
        };
        let text = anstream::adapter::strip_str(&describe(&row, true)).to_string();
        assert!(!describe(&row, false).contains("ring"));

        let expected = [
            "4 of 5 enabled; disabled: 3",
            "goes down in 400 ms",
            "m-abcdefgh on rings 0, 2",
            "version 7",
        ];
        for part in expected {
            assert!(text.contains(part), "{part} not found in:\n{text}");
        }
    }
}
