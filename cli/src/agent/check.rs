//! HTTP and TCP health checks.

use crate::{http::client, settings::service::Probe};
use anyhow::{Context, ensure};
use axum::http::{
    Request,
    header::{CONNECTION, HOST, USER_AGENT},
};
use http_body_util::{BodyExt, Full};
use ifrit_tokio::Client;
use std::net::{IpAddr, SocketAddr};
use tokio::{
    net::TcpStream,
    time::{Instant, timeout_at},
};

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Outcome {
    pub(crate) is_passing: bool,
    /// Description for the operator. It stays on this agent.
    pub(crate) output: String,
}

impl Outcome {
    pub(super) fn failed(output: impl Into<String>) -> Self {
        Self { is_passing: false, output: output.into() }
    }
}

/// Returns the IP address to check. Only the agent's own host is allowed, so that a client of the
/// API cannot use the agent to reach other hosts.
pub(super) async fn target(probe: &Probe, client: &Client) -> anyhow::Result<IpAddr> {
    if let Some(ip) = probe.ip.filter(IpAddr::is_loopback) {
        return Ok(ip);
    }
    let me = client.member(client.id()).await?;
    let mut own = me.iter().flat_map(|me| &me.addrs).map(SocketAddr::ip);
    own.find(|own| probe.ip.is_none_or(|ip| ip == *own))
        .context("check: the address must be on loopback, or one that this agent advertises")
}

/// Performs a check once.
pub(super) async fn run(probe: &Probe, client: &Client) -> Outcome {
    let addr = match target(probe, client).await {
        Ok(ip) => SocketAddr::new(ip, probe.port),
        Err(error) => return Outcome::failed(error.to_string()),
    };
    let what = probe
        .path
        .as_ref()
        .map_or_else(|| format!("TCP {addr}"), |path| format!("GET http://{addr}{path}"));
    let deadline = Instant::now() + probe.timeout;
    match timeout_at(deadline, attempt(probe, addr, deadline)).await {
        Ok(Ok(())) => Outcome { is_passing: true, output: format!("{what}: ok") },
        Ok(Err(error)) => Outcome::failed(format!("{what}: {error:#}")),
        Err(_) => Outcome::failed(format!("{what}: no response within {:?}", probe.timeout)),
    }
}

async fn attempt(probe: &Probe, addr: SocketAddr, deadline: Instant) -> anyhow::Result<()> {
    let stream = TcpStream::connect(addr).await?;
    let Some(path) = &probe.path else { return Ok(()) };
    let request = Request::get(path.as_str())
        .header(HOST, addr.to_string())
        .header(USER_AGENT, "ifrit-health-check")
        .header(CONNECTION, "close");
    let (head, mut body) = client::send(stream, request.body(Full::default())?).await?.into_parts();
    // Servers log a reset connection as an error, so read the body, although it does not count.
    tokio::spawn(timeout_at(
        deadline,
        async move { while let Some(Ok(_)) = body.frame().await {} },
    ));
    ensure!(head.status.is_success(), "{}", head.status);
    Ok(())
}
