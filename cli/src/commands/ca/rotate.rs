//! `ifrit ca rotate`: changes the CA's key, the patience, the preset or the value rate.

use super::{
    admin::{Request, Response, call, unexpected},
    revoke::{check_writable, deliver},
};
use crate::{
    commands::args::{CA_DIR, Preset},
    output::{BOLD, DIM, Out, error::bad_input, format_ms, hex, paint, timestamp},
    settings::values::parse_duration,
};
use anyhow::Context;
use clap::Args;
use ifrit_ca::DATABASE_FILE;
use ifrit_core::params::ParamsChange;
use ifrit_driver::store::ROOT_FILE;
use serde_json::json;
use std::{path::PathBuf, time::Duration};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit ca rotate --dir ca --overlap 7d           replace the CA's key
  ifrit ca list --dir ca --previous-root          list members that have not renewed yet
  ifrit ca rotate --dir ca --patience 1s          change the patience, and keep the key
  ifrit ca rotate --dir ca --preset wan           prepare for a second region
  ifrit ca rotate --dir ca --values-rate 100000   let members change their values more often

The cluster keeps its id and its members. Agents fetch the new root from `ifrit ca serve` within a minute \
and forward it to their peers.

Without --overlap, the key stays the same. Certificates and invites remain valid, and agents \
apply the change without a restart. No other parameter can change.

With --overlap, the CA creates a new root with a new key, signs it with the old key, and deletes the old key. That \
cannot be undone. Agents renew their certificates during the first half of the overlap. A member that is offline for \
the whole overlap renews when it returns. --overlap also replaces a root that has expired. The key cannot be replaced \
again until shortly after the overlap ends (20 minutes by default).")]
pub(crate) struct RotateArgs {
    /// The CA's directory.
    #[arg(long, env = "IFRIT_CA_DIR", hide_env_values = true, default_value = CA_DIR)]
    pub(crate) dir: PathBuf,
    /// Replace the key, and accept certificates from both keys for this long. 30d suits most
    /// clusters.
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) overlap: Option<Duration>,
    /// Kind of network. Also resets the patience to the preset's default. The value rate follows
    /// the preset unless you have chosen your own. [default: unchanged]
    #[arg(long, value_enum)]
    pub(crate) preset: Option<Preset>,
    /// Maximum time a healthy member can pause without being reported down [default: unchanged]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) patience: Option<Duration>,
    /// Value rate in bytes per second, from 2000 to 1000000. `ifrit plan` shows how often it lets a
    /// member change its values, and the traffic that it allows. [default: unchanged]
    #[arg(long, value_name = "BYTES")]
    pub(crate) values_rate: Option<u32>,
    /// Cannot be changed. Accepted only so that attempts produce a helpful error.
    #[arg(long, hide = true, aliases = ["members", "byzantine", "epsilon", "lease"])]
    pub(crate) rings: Option<String>,
    /// Also send the new root to the agent in this directory, which forwards it immediately.
    #[arg(long, value_name = "NODE_DIR")]
    pub(crate) notify: Option<PathBuf>,
    /// Also write the signed new root to a file, for `ifrit revocations --import`.
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
}

pub(super) fn run(args: &RotateArgs, out: Out) -> anyhow::Result<()> {
    if !args.dir.join(DATABASE_FILE).exists() && args.dir.join(ROOT_FILE).exists() {
        return Err(bad_input(format!(
            "{} contains the root of an open cluster, whose key and parameters cannot change: create a new cluster",
            args.dir.display()
        )));
    }
    if args.rings.is_some() {
        return Err(bad_input(
            "only --patience, --preset and --values-rate can change in a running cluster. Rings and lease determine what members accept from \
             each other, so members with old and new values would disagree. Create a new cluster with `ifrit ca init`",
        ));
    }

    let change = ParamsChange {
        preset: args.preset.map(Into::into),
        patience: args.patience,
        values_rate: args.values_rate,
    };
    if args.overlap.is_none() && change == ParamsChange::default() {
        return Err(bad_input(
            "nothing to change: pass --overlap 30d to replace the CA's key, which cannot be undone, or --patience, \
             --preset or --values-rate",
        ));
    }

    check_writable(args.out.as_deref())?;

    let to_ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let request = Request::Rotate { overlap_ms: args.overlap.map(to_ms), change };
    let Response::Rotated { fingerprint, until_ms, patience_ms, values_rate, list } =
        call(&args.dir, &request)?
    else {
        return unexpected();
    };

    let dir = args.dir.display();
    let done = match until_ms {
        Some(_) => {
            format!("replaced the key (back up {dir} now: older backups contain the old key)")
        }
        None => "changed the parameters".to_owned(),
    };
    deliver(list, args.out.as_deref(), args.notify.as_deref(), &done)?;

    let next = next_step(args);
    let patience = paint(BOLD, format_ms(patience_ms.into()));
    let rate = paint(BOLD, format!("{values_rate} B/s"));
    let timing = format!("patience is {patience}, and its value rate is {rate}");
    let text = match until_ms {
        Some(until_ms) => format!(
            "The cluster has a new root, {}. Its {timing}.\n{}\n\
             Back up {dir} now: older backups contain the old key.\n{}",
            paint(BOLD, hex(&fingerprint)),
            describe_overlap(until_ms),
            paint(
                DIM,
                format!(
                    "{next}\nTo list pending renewals: ifrit ca list --dir {dir} --previous-root"
                )
            )
        ),
        None => format!(
            "The cluster's {timing}.\nThe CA's key is unchanged; to replace it, use --overlap.\n{}",
            paint(DIM, next)
        ),
    };

    let json = json!({
        "fingerprint": hex(&fingerprint),
        "until_ms": until_ms,
        "patience_ms": patience_ms,
        "values_rate": values_rate,
        "notified": args.notify.is_some(),
    });
    out.print(&json, text).context(done)
}

/// Explains what happens to the certificates from the old key.
fn describe_overlap(until_ms: u64) -> String {
    let until = paint(BOLD, timestamp(until_ms));
    if until_ms > ifrit_ca::wall().as_unix_millis() {
        return format!(
            "Existing certificates are valid until {until}; agents renew them in time."
        );
    }

    format!(
        "Existing certificates expired with the old root, at {until}. Agents can renew them within the grace period, \
         which `ifrit ca serve --grace` extends. Ephemeral members need an open invite or a token."
    )
}

/// Explains how the new root reaches the agents.
fn next_step(args: &RotateArgs) -> String {
    match (&args.notify, &args.out) {
        (Some(_), _) => {
            "The agent has received the new root and will forward it to its peers.".to_owned()
        }
        (None, Some(file)) => format!(
            "Import the file on any agent: ifrit revocations --dir NODE_DIR --import {}",
            file.display()
        ),
        (None, None) => {
            "Agents fetch the new root from `ifrit ca serve` within a minute.".to_owned()
        }
    }
}
