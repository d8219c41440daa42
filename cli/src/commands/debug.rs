//! `ifrit debug bundle`: collects diagnostics into a single archive that contains no secrets.
//!
//! Only the two public certificates are copied from the agent's directory, so no other file can
//! leak a secret into the archive.

use super::args::RunningAgent;
use crate::{
    api::{
        client::{Api, MEMBERS, member_path},
        model::{AboutRow, MemberRow},
    },
    output::{
        BOLD, Out,
        error::{bad_input, exit_code},
        paint,
    },
};
use anyhow::Context;
use clap::{Args, Subcommand};
use flate2::{Compression, write::GzEncoder};
use ifrit_client::store::{CERTIFICATE_FILE, ROOT_FILE};
use serde::Serialize;
use serde_json::{Value, json};
use std::{
    fs::{self, File},
    io::{self, BufWriter, ErrorKind, Write},
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
};

/// Subcommands that collect diagnostics for a bug report.
#[derive(Debug, Subcommand)]
pub(crate) enum DebugCommand {
    /// Write all diagnostics to a single archive, excluding secrets.
    Bundle(BundleArgs),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit debug bundle --dir node1 bundle.tar.gz
  tar xzf bundle.tar.gz                   inspect the contents

The archive contains the settings, member states with their signed evidence, metrics, round-trip times, \
recent events and log lines, versions, public certificates and a listing of the agent's directory. Review \
it before sharing, because it includes addresses and member ids.")]
pub(crate) struct BundleArgs {
    #[command(flatten)]
    pub(crate) agent: RunningAgent,
    /// Archive to create, such as bundle.tar.gz.
    #[arg(value_name = "FILE")]
    pub(crate) out: PathBuf,
}

/// Output files and the endpoints whose rows they store, one JSON object per line.
const QUERIES: [(&str, &str); 5] = [
    ("members.jsonl", MEMBERS),
    ("metrics.jsonl", "/v1/agent/metrics"),
    ("round-trips.jsonl", "/v1/agent/round-trips"),
    ("events.jsonl", "/v1/history"),
    ("services.jsonl", "/v1/agent/services"),
];
/// Maximum number of members to explain. Only the agent itself and non-live members are included.
const EXPLAINED_MAX: usize = 100;

pub(crate) fn bundle(args: &BundleArgs, out: Out) -> anyhow::Result<()> {
    let (dir, to) = (args.agent.dir(), &args.out);
    // Query the agent first, so that no file is created if it is not running.
    let about: AboutRow = Api(dir).get("/v1/agent")?;
    let files = create(dir, &about, to)?;
    let path = to.display().to_string();
    out.print(
        &json!({ "bundle": path, "files": files }),
        format!(
            "{} contains {} files. Review them before sharing it",
            paint(BOLD, &path),
            files.len()
        ),
    )
}

/// Creates the archive atomically, readable only by its owner.
fn create(dir: &Path, about: &AboutRow, to: &Path) -> anyhow::Result<Vec<&'static str>> {
    let failed = |error: io::Error| match error.kind() {
        ErrorKind::AlreadyExists => {
            bad_input(format!("{} already exists: choose a different name", to.display()))
        }
        _ => anyhow::Error::new(error).context(format!("failed to create {}", to.display())),
    };
    if to.symlink_metadata().is_ok() {
        return Err(failed(ErrorKind::AlreadyExists.into()));
    }
    let parent =
        to.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or_else(|| Path::new("."));
    let temporary = |mode| {
        let mut builder = tempfile::Builder::new();
        builder.prefix(".ifrit-bundle-").permissions(fs::Permissions::from_mode(mode));
        builder
    };
    let staging = temporary(0o700).tempdir_in(parent).map_err(failed)?;
    let files = gather(dir, about, staging.path())?;
    let file = temporary(0o600).tempfile_in(parent).map_err(failed)?;
    pack(staging.path(), &archive_root(to), file.as_file()).map_err(failed)?;
    file.persist_noclobber(to).map_err(|error| failed(error.error))?;
    Ok(files)
}

fn pack(from: &Path, as_name: &str, to: &File) -> io::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(BufWriter::new(to), Compression::default()));
    archive.append_dir_all(as_name, from)?;
    archive.into_inner()?.finish()?.flush()
}

/// Returns the name of the archive's top-level directory: the file name without its extension.
fn archive_root(file: &Path) -> String {
    let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let short = [".tar.gz", ".tgz"].iter().find_map(|end| name.strip_suffix(end));
    short.filter(|short| !short.is_empty()).unwrap_or(&name).to_owned()
}

/// Writes all bundle files to `to` and returns their names.
fn gather(dir: &Path, about: &AboutRow, to: &Path) -> anyhow::Result<Vec<&'static str>> {
    let mut files = write_about(about, to)?;
    for (name, path) in QUERIES {
        write_lines(&to.join(name), Api(dir).get::<Vec<Value>>(path)?)?;
        files.push(name);
    }
    write_explanations(dir, &to.join("explain.jsonl"))?;
    files.push("explain.jsonl");
    // `dir` may be the path of the control socket.
    let home = if dir.is_dir() { dir } else { Path::new(&about.dir) };
    for name in public_certificates(home) {
        fs::copy(home.join(name), to.join(name))
            .with_context(|| format!("failed to copy {name}"))?;
        files.push(name);
    }
    write_lines(&to.join("directory.jsonl"), listing(home)?)?;
    files.push("directory.jsonl");
    Ok(files)
}

/// Returns the certificate files that are safe to share. The root of an open network is excluded,
/// because it allows anyone to add members.
fn public_certificates(dir: &Path) -> Vec<&'static str> {
    match ifrit_client::store::load_root(&dir.join(ROOT_FILE)) {
        Ok(root) if !root.is_open() => vec![ROOT_FILE, CERTIFICATE_FILE],
        _ => vec![CERTIFICATE_FILE],
    }
}

/// Writes the versions, settings and log.
fn write_about(about: &AboutRow, to: &Path) -> anyhow::Result<Vec<&'static str>> {
    fs::write(to.join("settings.toml"), about.settings.join("\n") + "\n")?;
    fs::write(to.join("log.txt"), about.log.join("\n") + "\n")?;
    let rest = AboutRow { settings: Vec::new(), log: Vec::new(), ..about.clone() };
    let versions = json!({
        "tool": env!("CARGO_PKG_VERSION"),
        "system": std::env::consts::OS,
        "machine": std::env::consts::ARCH,
        "kernel": fs::read_to_string("/proc/sys/kernel/osrelease").map(|text| text.trim().to_owned()).ok(),
        "agent": rest,
    });
    fs::write(to.join("about.json"), serde_json::to_string_pretty(&versions)? + "\n")?;
    Ok(vec!["settings.toml", "log.txt", "about.json"])
}

/// Writes explanations of member states, including the signed evidence.
fn write_explanations(dir: &Path, file: &Path) -> anyhow::Result<()> {
    let mut rows: Vec<MemberRow> = Api(dir).get(MEMBERS)?;
    rows.retain(|row| row.me || row.state != "live");
    rows.sort_by_key(|row| !row.me);
    let mut to = BufWriter::new(File::create(file)?);
    for MemberRow { id, .. } in rows.into_iter().take(EXPLAINED_MAX) {
        match Api(dir).get::<Value>(&member_path(&id)?) {
            Ok(row) => writeln!(to, "{row}")?,
            // The member has since been removed from the agent's view.
            Err(error) if exit_code(&error) == 2 => {}
            Err(error) => return Err(error),
        }
    }
    Ok(to.flush()?)
}

/// Metadata of a file in the agent's directory.
#[derive(Debug, Serialize)]
struct FileInfo {
    name: String,
    bytes: u64,
    mode: String,
    uid: u32,
    modified_s: i64,
}

fn listing(dir: &Path) -> anyhow::Result<Vec<FileInfo>> {
    let mut all = Vec::new();
    for entry in fs::read_dir(dir).with_context(|| format!("failed to list {}", dir.display()))? {
        let entry = entry?;
        // The file may have been deleted concurrently.
        let Ok(meta) = entry.metadata() else { continue };
        all.push(FileInfo {
            name: entry.file_name().to_string_lossy().into_owned(),
            bytes: meta.len(),
            mode: format!("{:o}", meta.mode() & 0o7777),
            uid: meta.uid(),
            modified_s: meta.mtime(),
        });
    }
    all.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(all)
}

fn write_lines(file: &Path, rows: impl IntoIterator<Item = impl Serialize>) -> anyhow::Result<()> {
    let mut to = BufWriter::new(File::create(file)?);
    for row in rows {
        writeln!(to, "{}", serde_json::to_string(&row)?)?;
    }
    Ok(to.flush()?)
}
