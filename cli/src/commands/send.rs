//! `ifrit send`: sends a text to a member.

use super::args::RunningAgent;
use crate::{
    api::control::{
        Request, Response,
        client::{ANSWER_TIMEOUT, ask, unexpected},
    },
    output::{Out, harmless},
};
use clap::Args;
use std::time::Duration;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit send --dir node1 m-kq5hzg3x hello

An agent replies with the same text. A program that uses the library may reply differently.")]
pub(crate) struct SendArgs {
    #[command(flatten)]
    pub(crate) agent: RunningAgent,
    /// The member's name or id. The first characters of an id are enough.
    pub(crate) member: String,
    /// The text.
    pub(crate) text: String,
    /// How long to wait for the reply.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = humantime::parse_duration)]
    pub(crate) timeout: Duration,
}

pub(crate) fn run(args: &SendArgs, out: Out) -> anyhow::Result<()> {
    let question = Request::Send {
        member: args.member.clone(),
        text: args.text.clone(),
        timeout_ms: args.timeout.as_millis().try_into().unwrap_or(u64::MAX),
    };
    let patience = args.timeout.saturating_add(ANSWER_TIMEOUT);
    match ask(args.agent.dir(), &question, Some(patience))?.next()? {
        Some(Response::Reply(reply)) => out.print(&reply, harmless(&reply.text)),
        _ => unexpected(),
    }
}
