//! `ifrit ca roles`: changes a member's roles.

use super::admin::{Request, Response, call, unexpected};
use crate::{commands::args::CA_DIR, output::Out};
use clap::Args;
use serde_json::json;
use std::path::PathBuf;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit ca roles --dir ca web-1 --add exporter
  ifrit ca roles --dir ca m-kq5hzg3x --remove db --add web

While `ifrit ca serve` runs, every agent applies the change within a minute. A withdrawal spreads with the \
revocation list, so the member cannot prevent it.")]
pub(crate) struct RolesArgs {
    /// The CA's directory.
    #[arg(long, env = "IFRIT_CA_DIR", hide_env_values = true, default_value = CA_DIR)]
    dir: PathBuf,
    /// The member's id, a prefix of it, or its attested name.
    member: String,
    /// Role to grant; can be repeated.
    #[arg(long, value_name = "ROLE", value_delimiter = ',')]
    add: Vec<String>,
    /// Role to withdraw; can be repeated.
    #[arg(long, value_name = "ROLE", value_delimiter = ',')]
    remove: Vec<String>,
}

pub(super) fn run(args: RolesArgs, out: Out) -> anyhow::Result<()> {
    let RolesArgs { dir, member, add, remove } = args;

    // An empty change returns the current roles.
    let query = Request::Roles { member: member.clone(), add: Vec::new(), remove: Vec::new() };
    let Response::Roles { grant: before, .. } = call(&dir, &query)? else { return unexpected() };
    for role in remove.iter().filter(|role| !before.has_role(role)) {
        eprintln!("warning: the CA does not list the role {role} for this member");
    }

    let Response::Roles { member, grant } = call(&dir, &Request::Roles { member, add, remove })?
    else {
        return unexpected();
    };

    let note = if grant.has_role("*") { " With `*`, it can offer any service." } else { "" };
    let roles = Vec::from_iter(grant.roles);
    out.print(
        &json!({ "member": member, "roles": roles }),
        format!("Member {member} has the roles [{}].{note}", roles.join(", ")),
    )
}
