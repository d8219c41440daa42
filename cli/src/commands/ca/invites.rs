//! `ifrit ca invite`, `invites` and `uninvite`.

use super::{
    admin::{PAGE, Request, Response, ask, unexpected},
    list::{print_table, until},
};
use crate::output::{DIM, GOOD, Out, WARN, error::bad_input, when};
use clap::Args;
use ifrit_node::ca::{InviteState, wall};
use serde_json::json;
use std::{path::PathBuf, time::Duration};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit ca invite --dir ca
  ifrit ca invite --dir ca --uses 20 --expires 15m

Start `ifrit ca serve` first, because the invite contains its address. Keep the invite secret: anybody who \
has it can become a member.")]
pub(crate) struct InviteArgs {
    /// The CA's directory.
    #[arg(long, env = "IFRIT_CA_DIR", hide_env_values = true)]
    pub(crate) dir: PathBuf,
    /// How many newcomers can use it.
    #[arg(long, value_name = "COUNT", default_value_t = 1,
        value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) uses: u32,
    /// How long it is valid.
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = humantime::parse_duration)]
    pub(crate) expires: Duration,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit ca invites --dir ca
  ifrit ca invites --dir ca --json | jq -r 'select(.state == \"open\").id'

The list does not contain the invites themselves: the CA keeps only their hashes.")]
pub(crate) struct InvitesArgs {
    /// The CA's directory.
    #[arg(long, env = "IFRIT_CA_DIR", hide_env_values = true)]
    pub(crate) dir: PathBuf,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit ca uninvite --dir ca kq5hzg3x

Members that have used it already stay members. To remove them, use `ifrit ca revoke`.")]
pub(crate) struct UninviteArgs {
    /// The CA's directory.
    #[arg(long, env = "IFRIT_CA_DIR", hide_env_values = true)]
    pub(crate) dir: PathBuf,
    /// The invite's id, from `ifrit ca invites`.
    #[arg(value_name = "ID")]
    pub(crate) id: String,
}

pub(super) fn invite(args: &InviteArgs, out: Out) -> anyhow::Result<()> {
    if args.expires < Duration::from_secs(1) {
        return Err(bad_input("--expires must be at least 1s"));
    }
    let expires_ms = u64::try_from(args.expires.as_millis()).unwrap_or(u64::MAX);
    let response = ask(&args.dir, &Request::Invite { uses: args.uses, expires_ms })?;
    let Response::Invite { invite, ca, id } = response else { return unexpected() };
    // Nothing but the invite, so that a script can use the output.
    out.print(
        &json!({ "invite": invite, "id": id, "ca": ca, "uses": args.uses, "valid_for_ms": expires_ms }),
        &invite,
    )
}

pub(super) fn invites(args: &InvitesArgs, out: Out) -> anyhow::Result<()> {
    let mut rows = Vec::new();
    loop {
        let Response::Invites(page) = ask(&args.dir, &Request::Invites { skip: rows.len() })? else {
            return unexpected();
        };
        let is_last = page.len() < PAGE;
        rows.extend(page);
        if is_last {
            break;
        }
    }
    rows.sort_by(|a, b| (a.created_ms, &a.id).cmp(&(b.created_ms, &b.id)));
    if out.json() {
        return rows.iter().try_for_each(|row| out.json_line(row));
    }
    let now = wall();
    let lines = rows.iter().map(|row| {
        let (state, style) = match row.state {
            InviteState::Open => ("open", GOOD),
            InviteState::UsedUp => ("used up", DIM),
            InviteState::Expired => ("expired", DIM),
            InviteState::Withdrawn => ("withdrawn", WARN),
        };
        let used = format!("{} of {}", row.uses - row.left.min(row.uses), row.uses);
        ([row.id.clone(), state.into(), used, when(row.created_ms), until(row.expires_ms, now)], style)
    });
    print_table(
        ["INVITE", "STATE", "USED", "CREATED", "VALID"],
        lines,
        "no invites: `ifrit ca invite` creates one",
        out,
    )
}

pub(super) fn uninvite(args: &UninviteArgs, out: Out) -> anyhow::Result<()> {
    let Response::Invites(rows) = ask(&args.dir, &Request::Uninvite { id: args.id.clone() })? else {
        return unexpected();
    };
    let Some(row) = rows.first() else { return unexpected() };
    let used = row.uses - row.left.min(row.uses);
    let text = format!("Invite {} is withdrawn. It was used {used} of {} times.", row.id, row.uses);
    out.print(row, text)
}
