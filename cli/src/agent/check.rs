//! HTTP and TCP health checks.

use crate::{
    http::{client, tls},
    settings::service::{HealthProbe, Target},
};
use anyhow::{Context, bail, ensure};
use axum::http::{
    Request, Response, StatusCode,
    header::{ACCEPT, CONNECTION, HOST, LOCATION, USER_AGENT},
};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use ifrit::{Client, discovery::ServiceDefinition};
use iri_string::types::{UriAbsoluteStr, UriReferenceStr};
use serde::{Deserialize, Serialize};
use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    time::Duration,
};
use tokio::{
    net::{TcpSocket, TcpStream, lookup_host},
    time::{Instant, timeout, timeout_at},
};

/// Maximum number of redirects, as in Consul.
const REDIRECTS_MAX: usize = 10;
/// Timeout for a connection from loopback, which either succeeds at once or is filtered.
const LOOPBACK_TIMEOUT: Duration = Duration::from_millis(20);

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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

/// Performs a check once. Also returns whether a connection was refused, which proves that no
/// server is listening.
pub(super) async fn run(
    probe: &HealthProbe,
    service: &ServiceDefinition,
    client: &Client,
) -> (Outcome, bool) {
    let advertised = advertised(client);
    let targets = targets(probe, service, &advertised);
    let deadline = Instant::now() + probe.timeout;

    // Every target must pass, and there must be at least one.
    let mut outcome = Outcome::failed("the agent does not advertise the instance's address");
    for target in targets {
        let result =
            timeout_at(deadline, attempt(probe, target.clone(), &advertised, deadline)).await;
        match result.unwrap_or_else(|_| bail!("no response within {:?}", probe.timeout)) {
            Ok(status) => {
                outcome = Outcome { is_passing: true, output: format!("{target}: {status}") }
            }
            Err(error) => {
                let kind = error.downcast_ref().map(io::Error::kind);
                let is_refused = kind == Some(io::ErrorKind::ConnectionRefused);
                return (Outcome::failed(format!("{target}: {error:#}")), is_refused);
            }
        }
    }
    (outcome, false)
}

/// Returns the check's target if it names a host, or else a target for each of the instance's
/// addresses.
fn targets(
    probe: &HealthProbe,
    service: &ServiceDefinition,
    advertised: &[SocketAddr],
) -> Vec<Target> {
    if probe.target.authority.is_some() {
        return vec![probe.target.clone()];
    }

    let target_at = |addr: &SocketAddr| Target {
        authority: Some(SocketAddr::new(addr.ip(), probe.target.port).to_string()),
        host: addr.ip().to_string(),
        ..probe.target.clone()
    };
    service.addrs(advertised).iter().map(target_at).collect()
}

/// Fails if the check targets another host.
pub(super) async fn validate(probe: &HealthProbe, client: &Client) -> anyhow::Result<()> {
    if probe.target.authority.is_some() {
        let key = if probe.target.scheme == "tcp" { "check.tcp" } else { "check.http" };
        resolve(&probe.target, &advertised(client)).await.context(key)?;
    }
    Ok(())
}

fn advertised(client: &Client) -> Vec<SocketAddr> {
    client.snapshot().me().addrs.clone()
}

/// Returns the target's addresses on this host. A client of the API must not reach other hosts
/// through the agent.
async fn resolve(target: &Target, advertised: &[SocketAddr]) -> anyhow::Result<Vec<SocketAddr>> {
    let host = &target.host;
    let addrs = lookup_host((&**host, target.port))
        .await
        .with_context(|| format!("cannot resolve {host}"))?;

    let addrs = Vec::from_iter(
        addrs.filter(|addr| is_local(*addr) || advertised.iter().any(|own| own.ip() == addr.ip())),
    );
    ensure!(!addrs.is_empty(), "{host} is not on loopback or another address of this host");
    Ok(addrs)
}

fn is_local(addr: SocketAddr) -> bool {
    addr.ip().is_loopback() || source_for(addr).is_ok_and(|source| source.ip() == addr.ip())
}

/// Returns the source address that the kernel selects for `addr`, without sending anything. A local
/// address is its own source.
fn source_for(addr: SocketAddr) -> io::Result<SocketAddr> {
    let any: IpAddr =
        if addr.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(addr)?;
    socket.local_addr()
}

/// Connects from loopback if possible. MySQL and MariaDB ban any other client address after 100
/// connections without a login.
async fn connect_bare(addr: SocketAddr) -> io::Result<TcpStream> {
    let from_loopback = async {
        let (socket, source) = match addr {
            SocketAddr::V4(_) => (TcpSocket::new_v4()?, IpAddr::from(Ipv4Addr::LOCALHOST)),
            SocketAddr::V6(_) => (TcpSocket::new_v6()?, Ipv6Addr::LOCALHOST.into()),
        };
        socket.bind((source, 0).into())?;
        socket.connect(addr).await
    };

    match timeout(LOOPBACK_TIMEOUT, from_loopback).await {
        Ok(Ok(stream)) => Ok(stream),
        _ => TcpStream::connect(addr).await,
    }
}

/// Checks one target, following redirects. Returns a description of the success.
async fn attempt(
    probe: &HealthProbe,
    mut target: Target,
    advertised: &[SocketAddr],
    deadline: Instant,
) -> anyhow::Result<String> {
    for _ in 0..=REDIRECTS_MAX {
        let addrs = resolve(&target, advertised).await?;
        if target.scheme == "tcp" {
            futures_util::future::select_ok(addrs.into_iter().map(connect_bare).map(Box::pin))
                .await?;
            return Ok("connected".into());
        }

        let stream = TcpStream::connect(&*addrs).await?;
        let (head, mut body) = send_request(probe, &target, stream).await?.into_parts();

        // The body does not affect the result, but servers log a reset connection as an error.
        let drain = async move { while let Some(Ok(_)) = body.frame().await {} };
        tokio::spawn(timeout_at(deadline, drain));

        // Removing an instance that sheds load would overload the others.
        if head.status.is_success() || head.status == StatusCode::TOO_MANY_REQUESTS {
            return Ok(head.status.to_string());
        }

        let location = head.headers.get(LOCATION).filter(|_| head.status.is_redirection());
        target = location
            .and_then(|location| redirect(&target, location.to_str().ok()?))
            .context(head.status)?;
    }
    bail!("more than {REDIRECTS_MAX} redirects")
}

/// Sends the request of an HTTP check, over TLS if the target requires it.
async fn send_request(
    probe: &HealthProbe,
    target: &Target,
    stream: TcpStream,
) -> anyhow::Result<Response<Incoming>> {
    let request = Request::builder()
        .method(&probe.method)
        .uri(&target.path)
        .header(HOST, target.authority.as_deref().unwrap_or_default())
        .header(USER_AGENT, "ifrit-health-check")
        .header(ACCEPT, "*/*")
        .header(CONNECTION, "close")
        .body(Full::default())?;
    if target.scheme != "https" {
        return Ok(client::send(stream, request).await?);
    }

    let name = probe.tls_server_name.as_ref().unwrap_or(&target.host);
    let roots = (!probe.tls_skip_verify).then(tls::roots);
    let stream = tls::connect(stream, name, roots)
        .await
        .context("TLS failed (see tls_server_name and tls_skip_verify)")?;
    Ok(client::send(stream, request).await?)
}

/// Resolves a `Location` header (RFC 3986, section 5.2).
fn redirect(base: &Target, location: &str) -> Option<Target> {
    let base = base.to_string();
    let resolved =
        UriReferenceStr::new(location).ok()?.resolve_against(UriAbsoluteStr::new(&base).ok()?);
    Target::from_url(&resolved.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locations_are_resolved_against_the_target() {
        let base = Target::from_url("https://a:1/b/c?d").expect("URL is valid");
        for (location, expected) in [
            ("/x?to=http://y", "https://a:1/x?to=http://y"),
            ("x", "https://a:1/b/x"),
            ("../ok#top", "https://a:1/ok"),
            ("?x", "https://a:1/b/c?x"),
            ("//x", "https://x/"),
            ("http://[::1]//x", "http://[::1]//x"),
        ] {
            assert_eq!(redirect(&base, location).expect(location).to_string(), expected);
        }
        assert!(redirect(&base, "tcp://a:22").is_none());
    }
}
