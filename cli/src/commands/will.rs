//! `ifrit will`: tells the cluster that the process of a member has crashed (R21).

use crate::output::{Out, error::bad_input};
use anyhow::Context;
use clap::Args;
use ifrit::wills::{Cause, publish_will_if_crashed};
use ifrit_driver::store::CERTIFICATE_FILE;
use rustix::process::Signal;
use serde_json::json;
use std::{env, path::PathBuf};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ExecStopPost=-ifrit will --dir /var/lib/app     in the systemd unit of a program that embeds a member
  my-program state; ifrit will --dir state        in a script

Run it as the member's user, after the process has exited. The other members then stop calling it at once, instead of \
after about 3 s. Nothing is sent if the member has left or stopped in order, or if systemd reports success. \
`ifrit agent` needs no such hook.")]
pub(crate) struct WillArgs {
    /// The member's data directory.
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
}

/// The signals that have a will of their own, by systemd's names.
const SIGNALS: [(&str, Signal); 9] = [
    ("QUIT", Signal::QUIT),
    ("ILL", Signal::ILL),
    ("ABRT", Signal::ABORT),
    ("BUS", Signal::BUS),
    ("FPE", Signal::FPE),
    ("KILL", Signal::KILL),
    ("SEGV", Signal::SEGV),
    ("TERM", Signal::TERM),
    ("SYS", Signal::SYS),
];

pub(crate) fn run(WillArgs { dir }: &WillArgs, out: Out) -> anyhow::Result<()> {
    if dir.join(CERTIFICATE_FILE).try_exists().is_ok_and(|exists| !exists) {
        return Err(bad_input(format!("{} is not the directory of a member", dir.display())));
    }

    let is_sent = match cause() {
        Some(cause) => publish_will_if_crashed(dir, cause)
            .with_context(|| format!("failed to send the will in {}", dir.display()))?,
        None => false,
    };

    let text = if is_sent {
        "told the other members that this member has crashed"
    } else {
        "sent nothing, because the member has stopped in order, or had not joined"
    };
    out.print(&json!({ "sent": is_sent }), text)
}

/// Reads the variables that systemd.exec(5) documents for `ExecStopPost=`. Returns `None` after an
/// orderly exit.
fn cause() -> Option<Cause> {
    let status = env::var("EXIT_STATUS").unwrap_or_default();
    let signal = SIGNALS.iter().find(|(name, _)| *name == status);
    let signal = signal.and_then(|(_, signal)| u8::try_from(signal.as_raw()).ok());

    match env::var("SERVICE_RESULT").as_deref() {
        Ok("success") => None,
        Ok("oom-kill") => Some(Cause::OutOfMemory),
        Ok("exit-code") => Some(status.parse().map_or(Cause::Other, Cause::Exit)),
        _ => Some(signal.map_or(Cause::Other, Cause::Signal)),
    }
}
