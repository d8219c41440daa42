//! `ifrit ca rotate`: replaces the network's root and optionally changes its patience.

use super::{
    admin::{Request, Response, call, unexpected},
    revoke::write,
};
use crate::{
    commands::revocations::import,
    output::{BOLD, DIM, Out, error::bad_input, hex, paint, timestamp},
};
use anyhow::Context;
use clap::Args;
use ifrit_node::{ca::DATABASE_FILE, store::ROOT_FILE};
use serde_json::json;
use std::{path::PathBuf, time::Duration};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit ca rotate --dir ca --overlap 7d
  ifrit ca rotate --dir ca --patience 1s --overlap 1h
  ifrit ca list --dir ca --previous-root       list members that have not renewed yet

The network keeps its id and its members. The old root signs the new one, and the CA deletes the old key. \
Agents fetch the new root from `ifrit ca serve` within a minute, forward it to their peers, and renew their \
certificates during the first half of the overlap. When the overlap ends, certificates and invites issued \
under the old root expire, so a member that was offline throughout needs a new invite. The root cannot be \
rotated again until 20 minutes after the overlap ends; use a short overlap if you only change the patience.

The new root can also change the network's patience, which agents apply immediately, without a restart. No \
other parameter can change: for a different number of rings, create a new network.")]
pub(crate) struct RotateArgs {
    /// The CA's directory.
    #[arg(long, env = "IFRIT_CA_DIR", hide_env_values = true)]
    pub(crate) dir: PathBuf,
    /// Period during which certificates issued under either root are valid.
    #[arg(long, value_name = "TIME", default_value = "30d", value_parser = humantime::parse_duration)]
    pub(crate) overlap: Duration,
    /// Maximum time a healthy member can pause without being reported down [default: unchanged]
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    pub(crate) patience: Option<Duration>,
    /// Cannot be changed. Accepted only so that attempts produce a helpful error.
    #[arg(long, hide = true, aliases = ["members", "byzantine", "epsilon", "preset", "lease"])]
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
            "{} contains the root of an open network: its key is not secret, so there is nothing to rotate",
            args.dir.display()
        )));
    }
    if args.rings.is_some() {
        return Err(bad_input(
            "only --patience can change in a running network. Rings, lease and preset determine what members accept from \
             each other, so members with old and new values would disagree. Create a new network with `ifrit ca init`",
        ));
    }
    let to_ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let request =
        Request::Rotate { overlap_ms: to_ms(args.overlap), patience_ms: args.patience.map(to_ms) };
    let Response::Rotated { fingerprint, until_ms, list } = call(&args.dir, &request)? else {
        return unexpected();
    };
    if let Some(file) = &args.out {
        write(file, &list)?;
    }
    let notified = args.notify.as_ref().map(|dir| import(dir, list)).transpose();
    notified.context("rotated the root, but failed to send it to the agent")?;
    let dir = args.dir.display();
    let next = match (&args.notify, &args.out) {
        (Some(_), _) => {
            "The agent has received the new root and will forward it to its peers.".to_owned()
        }
        (None, Some(file)) => {
            format!(
                "Import the file on any agent: ifrit revocations --dir NODE_DIR --import {}",
                file.display()
            )
        }
        (None, None) => "Agents fetch it from `ifrit ca serve` within a minute.".to_owned(),
    };
    let patience = args
        .patience
        .map(|patience| format!(", and a patience of {}", humantime::format_duration(patience)))
        .unwrap_or_default();
    out.print(
        &json!({ "fingerprint": hex(&fingerprint), "until_ms": until_ms, "notified": args.notify.is_some() }),
        format!(
            "The network has a new root, {}{patience}.\nExisting certificates are valid until {}; agents renew them in time.\n\
             The root and the patience cannot be changed again before then.\n{}",
            paint(BOLD, hex(&fingerprint)),
            paint(BOLD, timestamp(until_ms)),
            paint(DIM, format!("{next}\nTo list pending renewals: ifrit ca list --dir {dir} --previous-root"))
        ),
    )
}
