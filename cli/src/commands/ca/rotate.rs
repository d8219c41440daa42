//! `ifrit ca rotate`: another root for the same network, and another patience.

use super::{
    admin::{Request, Response, ask, unexpected},
    revoke::write,
};
use crate::{
    commands::revocations::import,
    output::{BOLD, DIM, Out, error::bad_input, hex, paint, when},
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
  ifrit ca list --dir ca --previous-root       who has not renewed yet

The network keeps its id and its members. The old root signs the new one, and the CA deletes the old key. \
Agents fetch the new root from `ifrit ca serve` within a minute, forward it to all others, and renew their \
certificates in the first half of the overlap. When the overlap ends, certificates and invites of the old \
root expire. A member that was away all that time needs a new invite. Only 20 minutes after its end the root \
can be replaced again, so use a short overlap if only the patience changes.

The new root can also change the network's patience. Agents use it at once, without a restart. Nothing else can \
change: for other rings, create a new network.")]
pub(crate) struct RotateArgs {
    /// The CA's directory.
    #[arg(long, env = "IFRIT_CA_DIR", hide_env_values = true)]
    pub(crate) dir: PathBuf,
    /// How long certificates of both roots are valid.
    #[arg(long, value_name = "TIME", default_value = "30d", value_parser = humantime::parse_duration)]
    pub(crate) overlap: Duration,
    /// How long a healthy member may pause without being reported down [default: as before]
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    pub(crate) patience: Option<Duration>,
    /// Cannot change. People try it, so it has its own error.
    #[arg(long, hide = true, aliases = ["members", "byzantine", "epsilon", "preset", "lease"])]
    pub(crate) rings: Option<String>,
    /// Also send the new root to the agent in this directory, which forwards it at once.
    #[arg(long, value_name = "NODE_DIR")]
    pub(crate) notify: Option<PathBuf>,
    /// Also write the signed new root to a file, for `ifrit revocations --import`.
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
}

pub(super) fn run(args: &RotateArgs, out: Out) -> anyhow::Result<()> {
    if !args.dir.join(DATABASE_FILE).exists() && args.dir.join(ROOT_FILE).exists() {
        return Err(bad_input(format!(
            "{} contains the root of an open network: its key is no secret, so there is nothing to replace",
            args.dir.display()
        )));
    }
    if args.rings.is_some() {
        return Err(bad_input(
            "only --patience can change in a running network. Rings, lease and preset decide what members accept from \
             each other, so they would not agree while some have the old ones. Create a new network with `ifrit ca init`",
        ));
    }
    let in_ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let request = Request::Rotate { overlap_ms: in_ms(args.overlap), patience_ms: args.patience.map(in_ms) };
    let Response::Rotated { fingerprint, until_ms, list } = ask(&args.dir, &request)? else {
        return unexpected();
    };
    if let Some(file) = &args.out {
        write(file, &list)?;
    }
    let notified = args.notify.as_ref().map(|dir| import(dir, list)).transpose();
    notified.context("the network has a new root, but the agent did not receive it")?;
    let dir = args.dir.display();
    let next = match (&args.notify, &args.out) {
        (Some(_), _) => "The agent has the new root and forwards it to all others.".to_owned(),
        (None, Some(file)) => {
            format!(
                "Give the file to any agent: ifrit revocations --dir NODE_DIR --import {}",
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
            "The network has a new root, {}{patience}.\nCertificates of the old one are valid until {}. Agents renew theirs before that.\n\
             Root and patience cannot change again before that.\n{}",
            paint(BOLD, hex(&fingerprint)),
            paint(BOLD, when(until_ms)),
            paint(DIM, format!("{next}\nTo see who has not renewed yet: ifrit ca list --dir {dir} --previous-root"))
        ),
    )
}
