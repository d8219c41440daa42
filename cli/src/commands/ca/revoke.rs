//! `ifrit ca revoke` and `ifrit ca revocations`.

use super::admin::{Request, Response, ask, unexpected};
use crate::{
    commands::revocations::{import, print},
    output::{BOLD, DIM, Out, WARN, error::bad_input, paint},
};
use anyhow::Context;
use clap::Args;
use ifrit_node::ca::{InviteRow, InviteState};
use serde_json::json;
use std::{
    fs,
    path::{Path, PathBuf},
};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit ca revoke --dir ca m-kq5hzg3x --reason 'laptop stolen' --uninvite
  ifrit ca revoke --dir ca m-kq5hzg3x --notify node1       at once, through an agent of this machine
  ifrit ca revoke --dir ca m-kq5hzg3x --out revoked.pem    for an agent elsewhere

The CA adds the member to its signed list of revoked members. Agents fetch this list from `ifrit ca serve` \
within a minute and forward it to all others. Each removes the member and ignores it from then on.

You cannot undo this. A member that was revoked by mistake must enrol again, as a new member.")]
pub(crate) struct RevokeArgs {
    /// The CA's directory.
    #[arg(long, env = "IFRIT_CA_DIR", hide_env_values = true)]
    pub(crate) dir: PathBuf,
    /// The member's id, or its first characters.
    pub(crate) member: String,
    /// The reason, for `ifrit ca log`.
    #[arg(long)]
    pub(crate) reason: Option<String>,
    /// Allow an id that this CA does not know, because it was restored from an older backup.
    #[arg(long)]
    pub(crate) unknown: bool,
    /// Also withdraw the invite that admitted the member, so that nobody can use it again.
    #[arg(long)]
    pub(crate) uninvite: bool,
    /// Also send the list to the agent in this directory, which forwards it at once.
    #[arg(long, value_name = "NODE_DIR")]
    pub(crate) notify: Option<PathBuf>,
    /// Also write the list to a file, for `ifrit revocations --import`.
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit ca revocations --dir ca
  ifrit ca revocations --dir ca --out revoked.pem")]
pub(crate) struct RevocationsArgs {
    /// The CA's directory.
    #[arg(long, env = "IFRIT_CA_DIR", hide_env_values = true)]
    pub(crate) dir: PathBuf,
    /// Also write the list to a file, for `ifrit revocations --import`.
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
}

pub(super) fn revoke(args: &RevokeArgs, out: Out) -> anyhow::Result<()> {
    let (member, unknown) = (args.member.clone(), args.unknown);
    let reason = args.reason.clone().unwrap_or_default();
    let question = Request::Revoke { member, reason, unknown };
    let Response::Revoked { member, list, sequence, mut invite } = ask(&args.dir, &question)? else {
        return unexpected();
    };
    if let Some(row) = invite.as_mut().filter(|row| args.uninvite && row.state == InviteState::Open) {
        ask(&args.dir, &Request::Uninvite { id: row.id.clone() })?;
        row.state = InviteState::Withdrawn;
    }
    if let Some(file) = &args.out {
        write(file, &list)?;
    }
    let notified = args.notify.as_ref().map(|dir| import(dir, list)).transpose();
    notified.with_context(|| format!("{member} is revoked, but the agent did not receive the list"))?;
    let next = match (&args.notify, &args.out) {
        (Some(_), _) => "The agent has the list and forwards it to all others.".to_owned(),
        (None, Some(file)) => format!(
            "Give the list to any agent: ifrit revocations --dir NODE_DIR --import {}",
            file.display()
        ),
        (None, None) => format!(
            "Agents fetch the list from `ifrit ca serve` within a minute. If it does not run:\n  \
             ifrit ca revocations --dir {} --out revoked.pem\n  ifrit revocations --dir NODE_DIR --import revoked.pem",
            args.dir.display()
        ),
    };
    let admitted = invite.as_ref().map(|row| admitted_by(row, &args.dir)).unwrap_or_default();
    out.print(
        &json!({ "revoked": member, "sequence": sequence, "notified": args.notify.is_some(), "invite": invite }),
        format!("Member {} is revoked.\n{admitted}{}", paint(BOLD, &member), paint(DIM, next)),
    )
}

/// Anybody who still has the invite can enrol again, with a new key.
fn admitted_by(invite: &InviteRow, dir: &Path) -> String {
    let (id, left) = (&invite.id, invite.left);
    match invite.state {
        InviteState::Open => paint(
            WARN,
            format!(
                "Invite {id} admitted it, and can still admit {left} more. To withdraw the invite:\n  \
                 ifrit ca uninvite --dir {} {id}\n",
                dir.display()
            ),
        ),
        _ => format!("Invite {id} admitted it. That invite is no longer valid.\n"),
    }
}

pub(super) fn revocations(args: &RevocationsArgs, out: Out) -> anyhow::Result<()> {
    let Response::Revocations { list, row } = ask(&args.dir, &Request::Revocations)? else {
        return unexpected();
    };
    match (&args.out, list) {
        (Some(file), Some(list)) => write(file, &list)?,
        (Some(_), None) => return Err(bad_input("no member was ever revoked: there is no list to write")),
        (None, _) => {}
    }
    print(&row, out)
}

pub(super) fn write(file: &Path, list: &str) -> anyhow::Result<()> {
    fs::write(file, list).with_context(|| format!("cannot write {}", file.display()))
}
