//! `ifrit man`: generates one man page per command.

use crate::output::Out;
use anyhow::Context;
use clap::Args;
use serde_json::json;
use std::path::PathBuf;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit man ~/.local/share/man/man1 && man ifrit-agent")]
pub(crate) struct ManArgs {
    /// Output directory. Created if missing.
    pub(crate) dir: PathBuf,
}

pub(crate) fn run(args: &ManArgs, command: clap::Command, out: Out) -> anyhow::Result<()> {
    let dir = &args.dir;
    std::fs::create_dir_all(dir).with_context(|| format!("failed to create {}", dir.display()))?;

    let mut command = command.disable_help_subcommand(true);
    command.build();

    let mut files = Vec::new();
    pages(&command, "", &mut |name, page| {
        let file = dir.join(format!("{name}.1"));
        std::fs::write(&file, page)
            .with_context(|| format!("failed to write {}", file.display()))?;
        files.push(file.display().to_string());
        Ok(())
    })?;

    out.print(
        &json!({ "files": files }),
        format!("wrote {} man pages to {}", files.len(), dir.display()),
    )
}

/// Writes the man pages for `command` and all of its subcommands.
fn pages(
    command: &clap::Command,
    parent: &str,
    write: &mut dyn FnMut(&str, Vec<u8>) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let name = if parent.is_empty() {
        command.get_name().to_owned()
    } else {
        format!("{parent}-{}", command.get_name())
    };

    let mut page = Vec::new();
    clap_mangen::Man::new(command.clone().name(name.clone())).render(&mut page)?;
    write(&name, page)?;

    command
        .get_subcommands()
        .filter(|subcommand| !subcommand.is_hide_set())
        .try_for_each(|subcommand| pages(subcommand, &name, write))
}
