//! `ifrit ca revoke` and `ifrit ca revocations`.

use super::admin::{Request, Response, call, rule_id, socket_path, unexpected};
use crate::{
    commands::{
        args::CA_DIR,
        revocations::{import, print},
    },
    output::{BOLD, DIM, Out, WARN, error::bad_input, paint},
    settings::directory::connect_socket,
};
use anyhow::Context;
use clap::Args;
use ifrit_ca::{InviteRow, InviteState};
use serde_json::json;
use std::{
    fs,
    path::{Path, PathBuf},
};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit ca revoke --dir ca m-kq5hzg3x --reason 'laptop stolen' --uninvite
  ifrit ca revoke --dir ca --invite 7rqxw2ma               all members of a stolen invite
  ifrit ca revoke --dir ca m-kq5hzg3x --notify node1       publish immediately via a local agent
  ifrit ca revoke --dir ca m-kq5hzg3x --out revoked.pem    export the list for a remote agent

The CA adds the member to its signed revocation list. Agents fetch the list from `ifrit ca serve` within \
a minute and forward it to their peers. Every agent then removes the member and ignores it from then on.

Revocation cannot be undone. A member revoked by mistake must enrol again as a new member.")]
pub(crate) struct RevokeArgs {
    /// The CA's directory.
    #[arg(long, env = "IFRIT_CA_DIR", hide_env_values = true, default_value = CA_DIR)]
    pub(crate) dir: PathBuf,
    /// The member's id, a prefix of it, or its attested name.
    #[arg(required_unless_present = "invite")]
    pub(crate) member: Option<String>,
    /// Withdraw this invite, and revoke every member that it has admitted. `rule:ID` selects the
    /// members of a trust rule instead; first remove that rule from its file. `unknown` selects the
    /// members whose invite or rule the CA has lost in a restore.
    #[arg(long, value_name = "ID", conflicts_with_all = ["member", "unknown", "uninvite"])]
    pub(crate) invite: Option<String>,
    /// Reason to record in `ifrit ca log`.
    #[arg(long)]
    pub(crate) reason: Option<String>,
    /// Accept an id unknown to this CA, for use after restoring an older backup.
    #[arg(long)]
    pub(crate) unknown: bool,
    /// Also withdraw the invite that admitted the member, so that it cannot be reused.
    #[arg(long)]
    pub(crate) uninvite: bool,
    /// Also send the list to the agent in this directory, which forwards it immediately.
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
    #[arg(long, env = "IFRIT_CA_DIR", hide_env_values = true, default_value = CA_DIR)]
    pub(crate) dir: PathBuf,
    /// Also write the list to a file, for `ifrit revocations --import`.
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
}

pub(super) fn revoke(args: &RevokeArgs, out: Out) -> anyhow::Result<()> {
    let member = args.member.clone().unwrap_or_default();
    let reason = args.reason.clone().unwrap_or_default();
    let request = match args.invite.clone() {
        Some(id) => Request::RevokeInvite { id, reason },
        None => Request::Revoke { member, reason, unknown: args.unknown },
    };
    check_writable(args.out.as_deref())?;
    let Response::Revoked { members, list, sequence, mut invite, without_rule } =
        call(&args.dir, &request)?
    else {
        return unexpected();
    };

    let (subject, revoked) = match &args.invite {
        Some(id) => (format!("{} members of {id}", members.len()), json!(members)),
        None => (format!("member {}", members.concat()), json!(members.concat())),
    };

    let done = format!("revoked {subject}");

    // An invite may seem expired only because the clock is ahead.
    if args.uninvite
        && let Some(row) = &mut invite
        && row.state != InviteState::Withdrawn
    {
        call(&args.dir, &Request::Uninvite { id: row.id.clone() })
            .with_context(|| format!("{done}, but failed to withdraw invite {}", row.id))?;
        row.state = InviteState::Withdrawn;
    }

    deliver(list, args.out.as_deref(), args.notify.as_deref(), &done)?;

    let next = next_step(args);
    let admitted = match &invite {
        Some(row) => admitted_by(row, &args.dir),
        None if args.invite.as_deref().and_then(rule_id).is_some() => {
            rule_advice(&args.dir, members.is_empty(), &without_rule)
        }
        None => String::new(),
    };
    out.print(
        &json!({ "revoked": revoked, "sequence": sequence, "notified": args.notify.is_some(), "invite": invite, "without_rule": without_rule }),
        format!("Revoked {}.\n{admitted}{}", paint(BOLD, &subject), paint(DIM, next)),
    ).context(done)
}

/// Explains how the new list reaches the agents.
fn next_step(args: &RevokeArgs) -> String {
    match (&args.notify, &args.out) {
        (Some(_), _) => {
            "The agent has received the list and will forward it to its peers.".to_owned()
        }
        (None, Some(file)) => format!(
            "Import the list on any agent: ifrit revocations --dir NODE_DIR --import {}",
            file.display()
        ),
        (None, None) => format!(
            "Agents fetch the list from `ifrit ca serve` within a minute. If it is not running:\n  \
             ifrit ca revocations --dir {} --out revoked.pem\n  ifrit revocations --dir NODE_DIR --import revoked.pem",
            args.dir.display()
        ),
    }
}

/// Returns the ways in which a rule's revocation may be incomplete.
fn rule_advice(dir: &Path, has_no_members: bool, without_rule: &[String]) -> String {
    let mut advice = String::new();
    if connect_socket(&socket_path(dir)).is_err() {
        advice += "The CA is not running, so its rules were not checked. Remove this one from the file of --trust before you start it.\n";
    }

    if has_no_members {
        advice += "No current member has this rule. Check its id against ADMITTED BY in `ifrit ca list`.\n";
    }

    if !without_rule.is_empty() {
        advice += &format!(
            "A restore has lost the rule of these workloads. Revoke those that belong to it, or all with --invite unknown:\n  {}\n",
            without_rule.join("\n  ")
        );
    }

    paint(WARN, advice)
}

/// Describes the invite that admitted the member. Anyone holding an open invite can re-enrol with a
/// new key.
fn admitted_by(invite: &InviteRow, dir: &Path) -> String {
    let InviteRow { id, left, .. } = invite;
    match invite.state {
        InviteState::Open => paint(
            WARN,
            format!(
                "It enrolled with invite {id}, which can admit {left} more. To withdraw the invite:\n  \
                 ifrit ca uninvite --dir {} {id}\n",
                dir.display()
            ),
        ),
        _ => format!("It enrolled with invite {id}, which is no longer valid.\n"),
    }
}

pub(super) fn revocations(args: &RevocationsArgs, out: Out) -> anyhow::Result<()> {
    let Response::Revocations { list, row } = call(&args.dir, &Request::Revocations)? else {
        return unexpected();
    };

    match (&args.out, list) {
        (Some(file), Some(list)) => write(file, &list)?,
        (Some(_), None) => return Err(bad_input("nothing to write: no member has been revoked")),
        (None, _) => {}
    }
    print(&row, out)
}

/// Fails if `file` cannot be written, and leaves it as it was. This precedes a change that cannot be
/// undone.
pub(super) fn check_writable(file: Option<&Path>) -> anyhow::Result<()> {
    let Some(file) = file else { return Ok(()) };

    let is_new = file.symlink_metadata().is_err();
    let opened = fs::File::options().append(true).create(true).open(file);
    let checked = opened.and_then(|_| if is_new { fs::remove_file(file) } else { Ok(()) });
    checked.map_err(|error| {
        bad_input(format!("failed to write {}: {error}; nothing was changed", file.display()))
    })
}

/// Passes on the lists after a change, which `done` describes.
pub(super) fn deliver(
    list: String,
    file: Option<&Path>,
    agent: Option<&Path>,
    done: &str,
) -> anyhow::Result<()> {
    if let Some(file) = file {
        write(file, &list).with_context(|| {
            format!("{done}, but failed to export the list; use `ifrit ca revocations --out`")
        })?;
    }
    if let Some(dir) = agent {
        import(dir, list)
            .with_context(|| format!("{done}, but failed to send the list to the agent"))?;
    }
    Ok(())
}

fn write(file: &Path, list: &str) -> anyhow::Result<()> {
    fs::write(file, list).with_context(|| format!("failed to write {}", file.display()))
}
