//! `ifrit web`: prints the URL of an agent's web page.

use super::args::RunningAgent;
use crate::{api::model::PageRow, output::Out};
use clap::Args;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit agent --dir node1 --web 8391 &     run an agent with the web page enabled
  xdg-open \"$(ifrit web --dir node1)\"      open the page

Anyone with the URL can view the page. The URL changes whenever the agent restarts. To view the page from \
another machine, run `ssh -L 8391:localhost:8391 HOST` there and open the same URL.")]
pub(crate) struct WebArgs {
    #[command(flatten)]
    pub(crate) agent: RunningAgent,
}

pub(crate) fn run(args: &WebArgs, out: Out) -> anyhow::Result<()> {
    let page: PageRow = args.agent.api().get("/v1/agent/web")?;
    out.print(&page, &page.url)
}
