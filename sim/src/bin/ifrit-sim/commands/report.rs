//! `report TRACE`: generates an HTML report for a simulation or a real member.

use super::CommandResult;
use ifrit_node::pki::RingVerifier;
use ifrit_sim::trace::Trace;
use std::{
    fs,
    io::{BufWriter, Write},
    path::{Path, PathBuf},
    sync::Arc,
};

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Trace file written by `ifrit-sim run --trace` or `ifrit agent --record`
    trace: PathBuf,
    /// The HTML file to write
    #[arg(long, value_name = "OUT.html")]
    out: PathBuf,
}

pub(crate) fn run(args: &Args) -> CommandResult {
    let with_path = |error: &dyn std::fmt::Display| format!("{}: {error}", args.trace.display());
    let bytes = fs::read(&args.trace).map_err(|error| with_path(&error))?;
    let page = if ifrit_sim::is_member_trace(&bytes) {
        ifrit_sim::member_page(&bytes, Arc::new(RingVerifier)).map_err(|error| with_path(&error))?
    } else {
        let text = std::str::from_utf8(&bytes).map_err(|error| with_path(&error))?;
        ifrit_sim::report_page(&Trace::read(text).map_err(|error| with_path(&error))?)
    };
    save(&args.out, |out| out.write_all(page.as_bytes()))?;
    Ok(true)
}

/// Writes a file. Errors include its path.
pub(super) fn save(
    file: &Path,
    write: impl FnOnce(&mut dyn Write) -> std::io::Result<()>,
) -> Result<(), String> {
    let save = || {
        let mut out = BufWriter::new(fs::File::create(file)?);
        write(&mut out)?;
        out.flush()
    };
    save().map_err(|error| format!("{}: {error}", file.display()))
}
