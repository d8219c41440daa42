//! `ifrit ca invite`, `invites` and `uninvite`.

use super::{
    admin::{PAGE_SIZE, Request, Response, call, unexpected},
    grant::{GrantArgs, describe},
    list::{format_validity, print_table},
};
use crate::{
    commands::args::CA_DIR,
    output::{DIM, GOOD, Out, WARN, error::bad_input, timestamp},
    settings::values::parse_duration,
};
use anyhow::Context;
use clap::Args;
use ifrit_ca::{InviteRow, InviteState, wall};
use serde_json::json;
use std::{path::PathBuf, time::Duration};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit ca invite --dir ca
  ifrit ca invite --dir ca --uses 20 --expires 15m
  ifrit ca invite --dir ca --role db --name db-1

Start `ifrit ca serve` first, because the invite contains its address. Keep the invite secret: anyone who \
has it can join the cluster.")]
pub(crate) struct InviteArgs {
    /// The CA's directory.
    #[arg(long, env = "IFRIT_CA_DIR", hide_env_values = true, default_value = CA_DIR)]
    pub(crate) dir: PathBuf,
    /// Number of members that can enrol with the invite. Anyone who holds the invite can add that
    /// many members. That includes a compromised member that has enrolled with it.
    #[arg(long, value_name = "COUNT", default_value_t = 1,
        value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) uses: u32,
    /// Validity period of the invite.
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = parse_duration)]
    pub(crate) expires: Duration,
    #[command(flatten)]
    pub(crate) grant: GrantArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit ca invites --dir ca
  ifrit ca invites --dir ca --json | jq -r 'select(.state == \"open\").id'

The invites themselves are not listed, because the CA stores only their hashes.")]
pub(crate) struct InvitesArgs {
    /// The CA's directory.
    #[arg(long, env = "IFRIT_CA_DIR", hide_env_values = true, default_value = CA_DIR)]
    pub(crate) dir: PathBuf,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit ca uninvite --dir ca kq5hzg3x

Members that have already used the invite are unaffected. To remove them, use `ifrit ca revoke --invite`.")]
pub(crate) struct UninviteArgs {
    /// The CA's directory.
    #[arg(long, env = "IFRIT_CA_DIR", hide_env_values = true, default_value = CA_DIR)]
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
    let request = Request::Invite { uses: args.uses, expires_ms, grant: args.grant.grant() };
    let Response::Invite { invite, ca, id } = call(&args.dir, &request)? else {
        return unexpected();
    };

    if args.uses > 1 {
        eprintln!(
            "warning: whoever holds this invite can add {} members; if it leaks, run `ifrit ca revoke --dir {} --invite {id}`",
            args.uses,
            args.dir.display()
        );
        if !args.grant.grant().ephemeral {
            eprintln!(
                "hint: if these machines are replaced often, add --ephemeral; otherwise every member remembers each one \
                 until its lease ends"
            );
        }
    }

    // Print only the invite, so that scripts can capture it.
    out.print(
        &json!({ "invite": invite, "id": id, "ca": ca, "uses": args.uses, "valid_for_ms": expires_ms }),
        &invite,
    ).with_context(|| format!("created invite {id}, but failed to print it; withdraw it with `ifrit ca uninvite`"))
}

pub(super) fn invites(args: &InvitesArgs, out: Out) -> anyhow::Result<()> {
    let mut rows = Vec::new();
    loop {
        let Response::Invites(page) = call(&args.dir, &Request::Invites { skip: rows.len() })?
        else {
            return unexpected();
        };

        let is_last = page.len() < PAGE_SIZE;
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
        let cells = [
            row.id.clone(),
            state.into(),
            format!("{} of {}", times_used(row), row.uses),
            timestamp(row.created_ms),
            format_validity(row.expires_ms, now),
            describe(&row.grant),
        ];
        (cells, style)
    });

    print_table(
        ["INVITE", "STATE", "USED", "CREATED", "VALID", "GRANTS"],
        lines,
        "no invites: create one with `ifrit ca invite`",
        out,
    )
}

pub(super) fn uninvite(args: &UninviteArgs, out: Out) -> anyhow::Result<()> {
    let Response::Invites(rows) = call(&args.dir, &Request::Uninvite { id: args.id.clone() })?
    else {
        return unexpected();
    };
    let Some(row) = rows.first() else { return unexpected() };

    let used = times_used(row);
    let text = format!("Withdrew invite {}. It was used {used} of {} times.", row.id, row.uses);
    out.print(row, text)
}

fn times_used(invite: &InviteRow) -> u32 {
    invite.uses.saturating_sub(invite.left)
}
