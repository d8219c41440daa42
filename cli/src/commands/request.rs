//! `ifrit request`: sends a request to a member and prints its response.

use super::args::RunningAgent;
use crate::{
    api::{client::member_path, model::to_ms},
    output::{Out, sanitise},
    settings::values::parse_duration,
};
use axum::http::Method;
use clap::Args;
use serde_json::json;
use std::time::{Duration, Instant};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit request --dir node1 m-kq5hzg3x hello

The receiving agent posts the request to the URL in its `app` setting. Without that setting, the request fails. To \
check only the connection, use `ifrit ping`.")]
pub(crate) struct RequestArgs {
    #[command(flatten)]
    pub(crate) agent: RunningAgent,
    /// The member's id, an id prefix, the name in its certificate, or declared:NAME for a name that
    /// it has only declared.
    pub(crate) member: String,
    /// The request body.
    pub(crate) text: String,
    /// Timeout for the reply.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_duration)]
    pub(crate) timeout: Duration,
}

pub(crate) fn run(args: &RequestArgs, out: Out) -> anyhow::Result<()> {
    let path =
        format!("{}/request?timeout={}ms", member_path(&args.member)?, args.timeout.as_millis());

    let started = Instant::now();
    let response = args.agent.api().send(Method::POST, &path, args.text.as_str(), args.timeout)?;

    let from = response.header("ifrit-from").map(str::to_owned);
    let text = String::from_utf8_lossy(&response.bytes()?).into_owned();
    out.print(
        &json!({ "from": from, "text": text, "ms": to_ms(started.elapsed()) }),
        sanitise(&text),
    )
}
