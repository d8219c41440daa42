//! `ifrit explain`: why a member is live, accused or down.

use super::args::RunningAgent;
use crate::{
    api::{
        control::{
            Request, Response,
            client::{ANSWER_TIMEOUT, ask, unexpected},
        },
        model::{
            AccusationRow, ExplainRow, PastRow, WatcherRow,
            text::{numbers, short, style_of, tags, what},
        },
    },
    output::{BAD, BOLD, DIM, Out, paint, span_ms},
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
    /// The member's name or id. The first characters of an id are enough.
    pub(crate) member: String,
}

pub(crate) fn run(args: &ExplainArgs, out: Out) -> anyhow::Result<()> {
    let question = Request::Explain { member: args.member.clone() };
    match ask(args.agent.dir(), &question, Some(ANSWER_TIMEOUT))?.next()? {
        Some(Response::Explained(row)) => out.print(&row, describe(&row)),
        _ => unexpected(),
    }
}

fn describe(row: &ExplainRow) -> String {
    let member = &row.member;
    let mut lines = vec![paint(BOLD, &member.id)];
    if ["forgotten", "revoked"].contains(&&*member.state) {
        lines.push(match &*member.state {
            "revoked" => format!("  {} by the CA", paint(BAD, "revoked")),
            _ => "  expired: only its last events are left".to_owned(),
        });
        section(&mut lines, "last events", row.history.iter().map(past), "none");
        return lines.join("\n");
    }
    let mut field = |name: &str, value: String| lines.push(format!("  {name:<10} {value}"));
    field(
        "state",
        format!(
            "{}, for {}",
            paint(style_of(&member.state), member.state_and_cause()),
            span_ms(member.state_age_ms)
        ),
    );
    field("epoch", member.epoch.to_string());
    field("addresses", addrs(&member.addrs));
    if let Some(name) = &member.name {
        field("name", name.clone());
    }
    if !tags(member).is_empty() {
        field("tags", tags(member));
    }
    field("rings", rings(row));
    if let Some(minor) = row.protocol_minor {
        field("protocol", format!("minor version {minor}"));
    }
    if let Some(ms) = row.down_in_ms {
        field("timer", format!("goes down in {} unless it answers", span_ms(ms)));
    }
    if let Some(ms) = row.stays_down_ms {
        field("timer", format!("stays down for {} more while a new monitor pings it", span_ms(ms)));
    }
    section(&mut lines, "watched by", watchers(&row.watchers), "nobody: it is not live, or alone");
    section(&mut lines, "accusations of this epoch", row.accusations.iter().map(accusation), "none");
    section(&mut lines, "last events", row.history.iter().map(past), "none since this agent started");
    lines.join("\n")
}

fn addrs(addrs: &[SocketAddr]) -> String {
    let addrs: Vec<_> = addrs.iter().map(SocketAddr::to_string).collect();
    addrs.join(" ")
}

fn section(lines: &mut Vec<String>, title: &str, items: impl IntoIterator<Item = String>, none: &str) {
    lines.push(String::new());
    lines.push(format!("  {}", paint(BOLD, title)));
    let before = lines.len();
    lines.extend(items.into_iter().map(|item| format!("    {item}")));
    if lines.len() == before {
        lines.push(format!("    {}", paint(DIM, none)));
    }
}

fn rings(row: &ExplainRow) -> String {
    let disabled = &row.member.disabled_rings;
    if disabled.is_empty() {
        return format!("all {} enabled", row.rings);
    }
    let enabled = usize::from(row.rings) - disabled.len();
    format!("{enabled} of {} enabled; disabled: {}", row.rings, numbers(disabled))
}

fn watchers(watchers: &[WatcherRow]) -> Vec<String> {
    let mut by_id = BTreeMap::<&str, Vec<u8>>::new();
    watchers.iter().for_each(|watcher| by_id.entry(&watcher.id).or_default().push(watcher.ring));
    let line = |(id, on): (&&str, &Vec<u8>)| {
        format!("{} on ring{} {}", short(id), if on.len() == 1 { "" } else { "s" }, numbers(on))
    };
    by_id.iter().map(line).collect()
}

fn accusation(row: &AccusationRow) -> String {
    let how = match (row.valid, row.valid_for_ms) {
        (true, Some(ms)) => paint(BAD, format!("became valid {} ago", span_ms(ms))),
        (true, None) => paint(BAD, "valid"),
        (false, _) => paint(DIM, "not valid: a member between the two is live"),
    };
    format!(
        "by {} on ring {}, epoch {}, {how}",
        row.evidence.accuser.short(),
        row.evidence.ring,
        row.evidence.epoch
    )
}

fn past(row: &PastRow) -> String {
    format!("{} {}", paint(DIM, format!("{:>12} ago", span_ms(row.ago_ms))), what(&row.event))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::model::MemberRow;

    #[test]
    fn an_explanation_names_watchers_rings_and_timers() {
        let watcher = |ring| WatcherRow { ring, id: "m-abcdefghij".to_owned() };
        let row = ExplainRow {
            member: MemberRow { state: "live".to_owned(), disabled_rings: vec![3], ..MemberRow::default() },
            rings: 5,
            down_in_ms: Some(400),
            watchers: vec![watcher(0), watcher(2)],
            protocol_minor: Some(7),
            ..ExplainRow::default()
        };
        let text = anstream::adapter::strip_str(&describe(&row)).to_string();
        let said =
            ["4 of 5 enabled; disabled: 3", "goes down in 400 ms", "m-abcdefgh on rings 0, 2", "version 7"];
        for part in said {
            assert!(text.contains(part), "{part} is missing in:\n{text}");
        }
    }
}
