//! `ifrit explain`: explains why a member is live, accused or down.

use super::args::RunningAgent;
use crate::{
    api::{
        client::member_path,
        model::{
            AccusationRow, ExplainRow, MonitorRow, PastRow,
            text::{event_summary, name, ring_list, roles, short, style_of, tags},
        },
    },
    output::{BAD, BOLD, DIM, Out, error::exit_code, format_ms, paint, warn},
};
use clap::Args;
use std::{collections::BTreeMap, net::SocketAddr};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit explain --dir node1 m-kq5hzg3x
  ifrit explain --dir node1 web-1 --json | jq '.accusations[] | {ring, accuser}'")]
pub(crate) struct ExplainArgs {
    #[command(flatten)]
    pub(crate) agent: RunningAgent,
    /// The member's name, id or id prefix.
    pub(crate) member: String,
}

pub(crate) fn run(args: &ExplainArgs, out: Out) -> anyhow::Result<()> {
    let get = |member: &str| args.agent.api().get::<ExplainRow>(&member_path(member)?);
    let row = get(&args.member).or_else(|error| {
        if exit_code(&error) != 2 {
            return Err(error);
        }
        let row = get(&format!("declared:{}", args.member)).map_err(|_| error)?;
        warn(format_args!(
            "no certificate has the name {}; this member only declares it",
            args.member
        ));
        Ok(row)
    })?;
    out.print(&row, describe(&row))
}

fn describe(row: &ExplainRow) -> String {
    let member = &row.member;
    let mut lines = vec![paint(BOLD, &member.id)];
    if ["forgotten", "revoked"].contains(&&*member.state) {
        lines.push(match &*member.state {
            "revoked" => format!("  {} by the CA", paint(BAD, "revoked")),
            _ => "  expired: only its recent events are available".to_owned(),
        });
        section(&mut lines, "recent events", row.history.iter().map(past_event), "none");
        return lines.join("\n");
    }
    let mut field = |name: &str, value: String| lines.push(format!("  {name:<10} {value}"));
    field(
        "state",
        format!(
            "{}, for {}",
            paint(style_of(&member.state), member.state_and_cause()),
            format_ms(member.state_age_ms)
        ),
    );
    field("epoch", member.epoch.to_string());
    field("addresses", addrs(&member.addrs));
    if !name(member).is_empty() {
        field("name", name(member));
    }
    if !member.roles.is_empty() {
        field("roles", roles(member));
    }
    if !tags(member).is_empty() {
        field("tags", tags(member));
    }
    field("rings", rings(row));
    if let Some(minor) = row.protocol_minor {
        field("protocol", format!("minor version {minor}"));
    }
    if let Some(ms) = row.down_in_ms {
        field("timer", format!("goes down in {} unless it answers or rebuts", format_ms(ms)));
    }
    section(
        &mut lines,
        "monitored by",
        monitors(&row.monitors),
        "none: the member is not live or has no peers",
    );
    section(
        &mut lines,
        "accusations in this epoch",
        row.accusations.iter().map(accusation),
        "none",
    );
    section(
        &mut lines,
        "recent events",
        row.history.iter().map(past_event),
        "none since this agent started",
    );
    lines.join("\n")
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
    let mut by_id = BTreeMap::<&str, Vec<u8>>::new();
    for monitor in monitors {
        by_id.entry(&monitor.id).or_default().push(monitor.ring);
    }
    let line = |(id, on): (&&str, &Vec<u8>)| {
        format!("{} on ring{} {}", short(id), if on.len() == 1 { "" } else { "s" }, ring_list(on))
    };
    by_id.iter().map(line).collect()
}

fn accusation(row: &AccusationRow) -> String {
    let validity = match (row.valid, row.valid_for_ms) {
        (true, Some(ms)) => paint(BAD, format!("became valid {} ago", format_ms(ms))),
        (true, None) => paint(BAD, "valid"),
        (false, _) => paint(DIM, "not valid: there is a live member between accuser and accused"),
    };
    format!(
        "by {} on ring {}, epoch {}, {validity}",
        row.evidence.accuser.short(),
        row.evidence.ring,
        row.evidence.epoch
    )
}

fn past_event(row: &PastRow) -> String {
    format!(
        "{} {}",
        paint(DIM, format!("{:>12} ago", format_ms(row.ago_ms))),
        event_summary(&row.event)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::model::MemberRow;

    #[test]
    fn explanation_includes_monitors_rings_and_timers() {
        let monitor = |ring| MonitorRow { ring, id: "m-abcdefghij".to_owned() };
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
        let text = anstream::adapter::strip_str(&describe(&row)).to_string();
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
