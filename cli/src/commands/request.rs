//! `ifrit request`: sends a request to a member and prints its response.

use super::args::RunningAgent;
use crate::{
    api::control::{
        Request, Response,
        client::{ANSWER_TIMEOUT, ask, unexpected},
    },
    output::{Out, sanitise},
};
use clap::Args;
use std::time::Duration;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit request --dir node1 m-kq5hzg3x hello

An agent echoes the request. A program built on the library may reply differently.")]
pub(crate) struct RequestArgs {
    #[command(flatten)]
    pub(crate) agent: RunningAgent,
    /// The member's name, id or id prefix.
    pub(crate) member: String,
    /// The request body.
    pub(crate) text: String,
    /// Timeout for the reply.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = humantime::parse_duration)]
    pub(crate) timeout: Duration,
}

pub(crate) fn run(args: &RequestArgs, out: Out) -> anyhow::Result<()> {
    let request = Request::Send {
        member: args.member.clone(),
        text: args.text.clone(),
        timeout_ms: args.timeout.as_millis().try_into().unwrap_or(u64::MAX),
    };
    let timeout = args.timeout.saturating_add(ANSWER_TIMEOUT);
    match ask(args.agent.dir(), &request, Some(timeout))?.next()? {
        Some(Response::Reply(reply)) => out.print(&reply, sanitise(&reply.text)),
        _ => unexpected(),
    }
}
