//! `ifrit revocations`: prints or imports the revocation list.

use super::args::RunningAgent;
use crate::{
    api::{client::Api, model::RevocationsRow},
    output::{
        BAD, DIM, Out,
        error::{bad_input, unreadable},
        paint, timestamp,
    },
};
use axum::http::Method;
use clap::Args;
use ifrit_ca::lists_from_pem;
use ifrit_driver::host::text;
use ifrit_node::pki::pem;
use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

const PATH: &str = "/v1/revocations";

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit revocations --dir node1
  ifrit revocations --dir node1 --import revoked.pem

Agents fetch the list from `ifrit ca serve` automatically. Use --import if the CA service is not running. \
The agent verifies the CA's signature, removes the revoked members immediately, and forwards the list to its \
peers.")]
pub(crate) struct RevocationsArgs {
    #[command(flatten)]
    pub(crate) agent: RunningAgent,
    /// Import a list written by `ifrit ca revocations --out`.
    #[arg(long, value_name = "FILE")]
    pub(crate) import: Option<PathBuf>,
}

pub(crate) fn run(args: &RevocationsArgs, out: Out) -> anyhow::Result<()> {
    let row = match &args.import {
        Some(file) => {
            // The lists are signed, so the file may belong to any user.
            let bytes =
                fs::File::open(file).and_then(|file| text::read_up_to(file, text::FILE_MAX));
            let list = bytes
                .and_then(|bytes| text::decode(&bytes))
                .map_err(|error| unreadable(file.display(), &error))?;
            import(args.agent.dir(), list)?
        }
        None => args.agent.api().get(PATH)?,
    };
    print(&row, out)
}

pub(crate) fn import(dir: &Path, list: String) -> anyhow::Result<RevocationsRow> {
    let lists = lists_from_pem(&list).ok_or_else(|| {
        bad_input("the file contains no revocation list: export one with `ifrit ca revocations --out FILE`")
    })?;

    // One request per list keeps each within the API's limit.
    let mut row = RevocationsRow::default();
    for list in &lists {
        let body = pem("IFRIT REVOCATIONS", list);
        row = Api(dir).send(Method::POST, PATH, body, Duration::ZERO)?.json()?;
    }
    Ok(row)
}

pub(crate) fn print(row: &RevocationsRow, out: Out) -> anyhow::Result<()> {
    if row.sequence == 0 {
        return out.print(row, "no revoked members");
    }

    let count = row.members.len();
    let plural = if count == 1 { "" } else { "s" };
    let mut lines = vec![format!("list {}: {count} member{plural}", row.sequence)];
    for entry in &row.members {
        let until = paint(DIM, format!("on the list until {}", timestamp(entry.until_ms)));
        lines.push(format!("{}  {until}", paint(BAD, &entry.id)));
    }
    out.print(row, lines.join("\n"))
}
