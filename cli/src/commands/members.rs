//! `ifrit members`: lists the members in a running agent's view.

use super::args::RunningAgent;
use crate::{
    api::{
        client::escape,
        model::{
            MemberRow,
            text::{self, short, style_of},
        },
    },
    output::{Out, format_ms, table},
};
use anstyle::Style;
use clap::Args;
use ifrit_core::view::State;
use std::{collections::BTreeMap, net::SocketAddr};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit members --dir node1
  ifrit members --dir node1 --state accused,down
  ifrit members --dir node1 --role db --tag zone=eu
  ifrit members --dir node1 --json | jq -r 'select(.state == \"down\").id'

States: `live`; `accused` (still live, and being probed); `down`; `left`; `expired`; \
`revoked`; `remembered` (known, but has not answered this agent yet).

The CA attests the roles, and the names marked `(attested)`. Any member can declare any other name or \
tag.

RTT is shown only for members that this agent monitors. Use `ifrit ping` for any other member.")]
pub(crate) struct MembersArgs {
    #[command(flatten)]
    pub(crate) agent: RunningAgent,
    /// Include the members that have been gone for longer than the agent's --hide-after, as --state does.
    #[arg(long)]
    pub(crate) all: bool,
    /// Print full member ids.
    #[arg(long)]
    pub(crate) full: bool,
    /// Print only members in these states (comma-separated).
    #[arg(long, value_delimiter = ',', value_parser = State::ALL.map(State::as_str))]
    pub(crate) state: Vec<String>,
    /// Print only members with this attested role. If repeated, all roles must match.
    #[arg(long)]
    pub(crate) role: Vec<String>,
    /// Print only members with this tag. If repeated, all tags must match.
    #[arg(long, value_name = "KEY[=VALUE]")]
    pub(crate) tag: Vec<String>,
}

pub(crate) fn run(args: &MembersArgs, out: Out) -> anyhow::Result<()> {
    let filters = [("state", &args.state), ("role", &args.role), ("tag", &args.tag)].into_iter();
    let filters = filters.flat_map(|(name, values)| {
        values.iter().map(move |value| format!("&{name}={}", escape(value)))
    });
    let rows: Vec<MemberRow> = args.agent.api().get(&format!(
        "/v1/members?partial=true&all={}{}",
        args.all,
        String::from_iter(filters)
    ))?;
    out.rows(&rows, || describe(&rows, args.full))
}

fn describe(rows: &[MemberRow], full: bool) -> String {
    let line = |row: &MemberRow| {
        let id = if full { &row.id } else { short(&row.id) };
        let cells = [
            format!("{id}{}", if row.me { " (this agent)" } else { "" }),
            text::name(row),
            row.state_and_cause(),
            format_ms(row.state_age_ms),
            row.rtt_ms.map_or_else(|| "-".to_owned(), |ms| format!("{ms:.2} ms")),
            row.epoch.to_string(),
            row.addrs.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(" "),
            text::roles(row),
            text::tags(row),
        ];
        (cells, if row.state == "live" { Style::new() } else { style_of(&row.state) })
    };
    let header =
        ["MEMBER", "NAME", "STATE", "SINCE", "RTT", "EPOCH", "ADDRESSES", "ROLES", "DECLARED TAGS"];
    format!("{}\n\n{}", table(header, rows.iter().map(line)), tally(rows))
}

fn tally(rows: &[MemberRow]) -> String {
    let mut states = BTreeMap::<&str, usize>::new();
    for row in rows {
        *states.entry(&row.state).or_default() += 1;
    }
    let states: Vec<_> = states.iter().map(|(state, n)| format!("{n} {state}")).collect();
    if rows.is_empty() {
        return "0 members".to_owned();
    }
    let s = if rows.len() == 1 { "" } else { "s" };
    format!("{} member{s}: {}", rows.len(), states.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_printed_as_table_with_totals() {
        let row = MemberRow {
            id: "m-".to_owned() + &"k".repeat(52),
            me: true,
            state: "live".to_owned(),
            addrs: vec![([127, 0, 0, 1], 8301).into()],
            ..MemberRow::default()
        };
        let text = anstream::adapter::strip_str(&describe(&[row], false)).to_string();
        assert!(
            text.contains("m-kkkkkkkk (this agent)") && text.contains("127.0.0.1:8301"),
            "{text}"
        );
        assert!(text.ends_with("1 member: 1 live"), "{text}");
    }
}
