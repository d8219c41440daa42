//! `ifrit completions`.

use clap::Args;
use std::io::{self, Write};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit completions bash > ~/.local/share/bash-completion/completions/ifrit
  ifrit completions zsh > \"${fpath[1]}/_ifrit\"
  ifrit completions fish > ~/.config/fish/completions/ifrit.fish")]
pub(crate) struct CompletionsArgs {
    /// Shell to generate completions for.
    pub(crate) shell: clap_complete::Shell,
}

pub(crate) fn run(args: &CompletionsArgs, mut command: clap::Command) -> anyhow::Result<()> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut command, "ifrit", &mut script);
    Ok(io::stdout().lock().write_all(&script)?)
}
