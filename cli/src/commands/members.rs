//! `ifrit members`: lists the members in a running agent's view.

use super::args::RunningAgent;
use crate::{
    api::{
        client::escape,
        model::{
            AboutRow, MemberRow,
            text::{self, Names, member_style, short},
        },
    },
    output::{BOLD, Out, format_ms, paint, table},
};
use anstyle::Style;
use clap::Args;
use ifrit_core::view::State;
use std::net::SocketAddr;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit members --dir node1
  ifrit members --dir node1 --state accused,down
  ifrit members --dir node1 --role db --tag zone=eu
  ifrit members --dir node1 --json | jq -r 'select(.state == \"down\").id'

States:
  live         this agent considers the member running
  accused      still live, but a peer has accused it of not responding, and this agent is probing it
  down         it did not answer this agent's probes, or its host has reported that its process exited
  left         it has left the cluster
  expired      its certificate has expired
  revoked      the CA has revoked it
  remembered   known, but it has not answered this agent yet

The CA attests roles, and the names that are shown without quotes. A name in quotes and all tags are only the \
member's own claims.

HEARD is the time since this agent last received anything from the member. LOSS is the share of this agent's last 20 \
pings that the member missed. `via NAME` means that the member answers only through that relay, a third member that \
forwards probes. In a large cluster, an agent is in contact with few members: use `ifrit ping` for the others.")]
pub(crate) struct MembersArgs {
    #[command(flatten)]
    pub(crate) agent: RunningAgent,
    /// Also print the members that have been gone for longer than the agent's --hide-after. --state
    /// implies this.
    #[arg(long)]
    pub(crate) all: bool,
    /// Print full member ids.
    #[arg(long)]
    pub(crate) full: bool,
    /// Also print each member's epoch, the version number of its signed description of itself.
    #[arg(long, short)]
    pub(crate) verbose: bool,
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
    let mut path = format!("/v1/members?partial=true&all={}", args.all);
    for (name, values) in [("state", &args.state), ("role", &args.role), ("tag", &args.tag)] {
        for value in values {
            path += &format!("&{name}={}", escape(value));
        }
    }

    let rows: Vec<MemberRow> = args.agent.api().get(&path)?;
    if out.json() {
        return out.rows(&rows, String::new);
    }

    let about: AboutRow = args.agent.api().get("/v1/agent")?;
    out.text(describe(rows, &about, args.full, args.verbose))
}

/// Returns the totals, the agent's problems, and a table that is sorted by name.
fn describe(mut rows: Vec<MemberRow>, about: &AboutRow, is_full: bool, is_verbose: bool) -> String {
    rows.sort_by_cached_key(|row| text::sort_key(&text::label(row)));
    let names = Names::new(&rows);

    let line = |row: &MemberRow| {
        let id = if is_full { &row.id } else { short(&row.id) };
        let [heard, loss, round_trip] = text::reachability(row);
        let cells = [
            format!("{}{}", text::label(row), if row.me { " (this agent)" } else { "" }),
            names.state(row),
            format_ms(row.state_age_ms),
            heard,
            loss,
            round_trip,
            Vec::from_iter(row.addrs.iter().map(SocketAddr::to_string)).join(" "),
            text::roles(row),
            text::tags(row),
            id.to_owned(),
            if is_verbose { row.epoch.to_string() } else { String::new() },
        ];
        (cells, if row.is_healthy() { Style::new() } else { member_style(row) })
    };

    let epoch = if is_verbose { "EPOCH" } else { "" };
    let header = [
        "NAME",
        "STATE",
        "SINCE",
        "HEARD",
        "LOSS",
        "RTT",
        "ADDRESSES",
        "ROLES",
        "TAGS",
        "ID",
        epoch,
    ];

    let table = table(header, rows.iter().map(line));
    format!("{}{}\n\n{table}", paint(BOLD, text::tally(&rows)), text::warnings(about))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(name: &str, id: char, state: &str) -> MemberRow {
        MemberRow {
            id: format!("m-{}", id.to_string().repeat(52)),
            name: Some(name.to_owned()),
            state: state.to_owned(),
            addrs: vec![([127, 0, 0, 1], 8301).into()],
            ..MemberRow::default()
        }
    }

    #[test]
    fn conclusion_comes_first_and_members_are_sorted_by_name() {
        let me = MemberRow { me: true, ..row("web-10", 'a', "live") };
        let relayed = MemberRow { relay: Some(me.id.clone()), ..row("web-9", 'b', "live") };
        let rows = vec![me, relayed, row("db", 'c', "down")];

        let text = describe(rows, &AboutRow { joined: true, ..AboutRow::default() }, false, false);
        let text = anstream::adapter::strip_str(&text).to_string();
        let lines: Vec<_> = text.lines().collect();

        assert_eq!(lines[0], "3 members: 2 live, 1 down (db)");
        assert!(lines[3].starts_with("db ") && lines[3].contains("127.0.0.1:8301"), "{text}");
        assert!(lines[4].starts_with("web-9 ") && lines[4].contains("live via web-10"), "{text}");
        assert!(lines[5].starts_with("web-10 (this agent)"), "{text}");
        assert!(!text.contains("EPOCH"), "{text}");
    }
}
