//! An HTTP client with one connection per request. It follows no redirects and uses no proxy.

use super::ErrorBody;
use crate::output::error::bad_input;
use anyhow::{Context, anyhow};
use axum::{
    body::Bytes,
    http::{HeaderMap, Method, Request, Response, header::HOST},
};
use http_body_util::{BodyExt, Full, Limited};
use hyper::{body::Incoming, client::conn::http1};
use hyper_util::rt::TokioIo;
use serde::de::DeserializeOwned;
use std::{os::unix::net, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::UnixStream,
    runtime::Runtime,
    time::timeout,
};

/// Maximum size of a response from an agent or CA in bytes: enough for a million revocations.
const RESPONSE_MAX: usize = 256 * 1024 * 1024;

/// Sends a request over `stream`. The connection closes when the response is dropped.
pub(crate) async fn send(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: Request<Full<Bytes>>,
) -> hyper::Result<Response<Incoming>> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // The connection's errors surface through the response.
    tokio::spawn(connection);
    sender.send_request(request).await
}

/// Reads a body of at most `limit` bytes.
pub(crate) async fn read(body: Incoming, limit: usize) -> anyhow::Result<Bytes> {
    let collected = Limited::new(body, limit).collect().await.map_err(|error| anyhow!(error))?;
    Ok(collected.to_bytes())
}

/// A successful response from a local server, for synchronous code.
pub(crate) struct LocalResponse {
    /// The server's name in error messages.
    server: &'static str,
    headers: HeaderMap,
    body: Incoming,
    timeout: Duration,
    runtime: Runtime,
}

impl LocalResponse {
    /// Sends a request to an agent or CA. `timeout` applies to each wait for data. A 4xx response
    /// becomes a [`bad_input`] error.
    pub(crate) fn fetch(
        server: &'static str,
        stream: net::UnixStream,
        (method, path, body): (Method, &str, Vec<u8>),
        timeout: Duration,
    ) -> anyhow::Result<Self> {
        let request = Request::builder().method(method).uri(path).header(HOST, "localhost");
        let request = request.body(Full::from(body)).context("invalid request")?;

        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        stream.set_nonblocking(true)?;
        let exchange = async { Ok(send(UnixStream::from_std(stream)?, request).await?) };
        let (head, body) = wait(&runtime, server, timeout, exchange)?.into_parts();

        let response = Self { server, headers: head.headers, body, timeout, runtime };
        if head.status.is_success() {
            return Ok(response);
        }

        let ErrorBody { error, .. } = response.json()?;
        Err(if head.status.is_client_error() { bad_input(error) } else { anyhow!(error) })
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    pub(crate) fn bytes(self) -> anyhow::Result<Bytes> {
        wait(&self.runtime, self.server, self.timeout, read(self.body, RESPONSE_MAX))
    }

    pub(crate) fn json<T: DeserializeOwned>(self) -> anyhow::Result<T> {
        let server = self.server;
        serde_json::from_slice(&self.bytes()?).with_context(|| {
            format!("invalid response from {server}: is it running another version of ifrit?")
        })
    }

    /// Returns the next part of a streamed body, or `None` at its end.
    pub(crate) fn chunk(&mut self) -> anyhow::Result<Option<Bytes>> {
        let next = async { Ok(self.body.frame().await.and_then(Result::ok)) };
        let frame = wait(&self.runtime, self.server, self.timeout, next)?;
        Ok(frame.and_then(|frame| frame.into_data().ok()))
    }
}

/// Blocks on `work` for at most `limit`, and names the server in any error.
fn wait<T>(
    runtime: &Runtime,
    server: &str,
    limit: Duration,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    match runtime.block_on(async { timeout(limit, work).await }) {
        // Flatten the cause, because a broken pipe in the chain would count as success.
        Ok(result) => {
            result.map_err(|error| anyhow!("the connection to {server} failed: {error:#}"))
        }
        Err(_) => Err(anyhow!("{server} does not respond: check its log, or restart it")),
    }
}
