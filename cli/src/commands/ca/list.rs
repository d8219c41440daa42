//! `ifrit ca list`: lists member certificates.

use super::{
    admin::{PAGE_SIZE, Request, Response, call, unexpected},
    grant::describe,
};
use crate::{
    commands::args::CA_DIR,
    output::{BAD, DIM, Out, WARN, format_ms, table, timestamp},
};
use anstyle::Style;
use clap::Args;
use ifrit_ca::{CertificateState, IssuedRow, wall};
use ifrit_core::Wall;
use serde_json::json;
use std::{collections::BTreeMap, path::PathBuf};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit ca list --dir ca
  ifrit ca list --dir ca --previous-root       members yet to renew after `ifrit ca rotate`
  ifrit ca list --dir ca --unused              candidates for `ifrit ca revoke`
  ifrit ca list --dir ca --json | jq -r 'select(.state == \"expired\").id'")]
pub(crate) struct ListArgs {
    /// The CA's directory.
    #[arg(long, env = "IFRIT_CA_DIR", hide_env_values = true, default_value = CA_DIR)]
    pub(crate) dir: PathBuf,
    /// List all certificates instead of only the latest for each member.
    #[arg(long)]
    pub(crate) all: bool,
    /// List only members that have not renewed since the root was rotated.
    #[arg(long, conflicts_with = "all")]
    pub(crate) previous_root: bool,
    /// List only valid certificates whose member has left or has stopped checking in. An attacker
    /// could still use such a certificate, so it counts towards the share of Byzantine members.
    #[arg(long)]
    pub(crate) unused: bool,
}

pub(super) fn run(args: &ListArgs, out: Out) -> anyhow::Result<()> {
    let mut rows = fetch(args)?;
    rows.retain(|row| is_wanted(row, args));
    rows.sort_by_key(|row| row.serial);

    if out.json() {
        return rows.iter().try_for_each(|row| {
            out.json_line(&json!({
                "id": row.id,
                "serial": row.serial,
                "state": row.state,
                "issued_ms": row.issued_ms,
                "not_after_ms": row.not_after_ms,
                "previous_root": row.former,
                "invite": row.invite,
                "in_use": row.in_use,
                "name": row.grant.name,
                "roles": row.grant.roles,
                "ephemeral": row.grant.ephemeral,
            }))
        });
    }

    let now = wall();
    let lines = rows.iter().map(|row| table_row(row, now));
    let placeholder = if args.previous_root {
        "all members have renewed"
    } else if args.unused {
        "all valid certificates are in use"
    } else {
        "no certificates yet"
    };
    print_table(
        ["MEMBER", "SERIAL", "STATE", "ISSUED", "VALID", "ADMITTED BY", "GRANTS"],
        lines,
        placeholder,
        out,
    )
}

/// Returns each member's latest certificate or, with `--all`, every certificate.
fn fetch(args: &ListArgs) -> anyhow::Result<Vec<IssuedRow>> {
    let mut rows = BTreeMap::new();
    let mut after = 0;
    loop {
        let Response::Certificates(page) = call(&args.dir, &Request::Certificates { after })?
        else {
            return unexpected();
        };

        let is_last = page.len() < PAGE_SIZE;
        for row in page {
            after = row.serial;
            // Without the serial in the key, a member's later certificate replaces its earlier one.
            let serial = if args.all { row.serial } else { 0 };
            rows.insert((serial, row.id.clone()), row);
        }
        if is_last {
            return Ok(rows.into_values().collect());
        }
    }
}

/// Applies the filters `--previous-root` and `--unused`.
fn is_wanted(row: &IssuedRow, args: &ListArgs) -> bool {
    let needs_renewal = row.former && row.state != CertificateState::Revoked;
    let is_unused = !row.in_use && row.state == CertificateState::Current;
    (!args.previous_root || needs_renewal) && (!args.unused || is_unused)
}

fn table_row(row: &IssuedRow, now: Wall) -> ([String; 7], Style) {
    let (state, style) = match row.state {
        CertificateState::Current if row.former => ("previous root", WARN),
        CertificateState::Current if !row.in_use => ("current, not in use", WARN),
        CertificateState::Current => ("current", Style::new()),
        CertificateState::Expired => ("expired", DIM),
        CertificateState::Revoked => ("revoked", BAD),
    };
    let admitted_by = match &row.invite {
        None => "the operator".to_owned(),
        Some(rule) if row.grant.scope.is_some() => rule.clone(),
        Some(invite) => format!("invite {invite}"),
    };

    let cells = [
        row.id.clone(),
        row.serial.to_string(),
        state.into(),
        timestamp(row.issued_ms),
        format_validity(row.not_after_ms, now),
        admitted_by,
        describe(&row.grant),
    ];
    (cells, style)
}

pub(super) fn format_validity(ms: u64, now: Wall) -> String {
    match ms.checked_sub(now.as_unix_millis()) {
        Some(left) => format!("for {}", format_ms(left)),
        None => format!("until {}", timestamp(ms)),
    }
}

/// Prints a table, or the `placeholder` text if there are no rows.
pub(super) fn print_table<const N: usize>(
    header: [&str; N],
    rows: impl Iterator<Item = ([String; N], Style)>,
    placeholder: &str,
    out: Out,
) -> anyhow::Result<()> {
    let mut rows = rows.peekable();
    if rows.peek().is_none() { out.text(placeholder) } else { out.text(table(header, rows)) }
}
