//! The command's client for the API on an agent's control socket.

use super::model::EventRow;
use crate::{
    http::client::LocalResponse,
    output::error::bad_input,
    settings::directory::{check_no_ca, connect_socket, control_socket_path},
};
use anyhow::Context;
use axum::http::Method;
use serde::de::DeserializeOwned;
use std::{fmt::Write, io::ErrorKind, os::unix::net::UnixStream, path::Path, time::Duration};

/// Timeout after which an unresponsive agent is considered hung.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The same timeout for an event stream, on which the agent sends a keep-alive every 15 s.
const EVENT_TIMEOUT: Duration = Duration::from_secs(120);

/// The API of the agent that has this directory or control socket.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Api<'a>(pub(crate) &'a Path);

impl Api<'_> {
    pub(crate) fn get<T: DeserializeOwned>(self, path: &str) -> anyhow::Result<T> {
        self.send(Method::GET, path, "", Duration::ZERO)?.json()
    }

    /// Sends a request on which the agent may spend up to `wait`.
    pub(crate) fn send(
        self,
        method: Method,
        path: &str,
        body: impl Into<Vec<u8>>,
        wait: Duration,
    ) -> anyhow::Result<LocalResponse> {
        let timeout = wait.saturating_add(RESPONSE_TIMEOUT);
        LocalResponse::fetch("the agent", self.connect()?, (method, path, body.into()), timeout)
    }

    pub(crate) fn events(self) -> anyhow::Result<EventStream> {
        Ok(EventStream {
            response: self.send(Method::GET, "/v1/events", "", EVENT_TIMEOUT)?,
            buffer: Vec::new(),
        })
    }

    fn connect(self) -> anyhow::Result<UnixStream> {
        let dir = self.0;
        let at = dir.display();

        // Only root can see the directory of the packaged agent. For other users this check is
        // inconclusive, and the permission error below explains why.
        if dir.try_exists().is_ok_and(|exists| !exists) {
            return Err(bad_input(format!(
                "there is no directory {at}: use --dir to give the directory of a running agent, or its control socket"
            )));
        }
        check_no_ca(dir)?;

        connect_socket(&control_socket_path(dir)).map_err(|error| match error.kind() {
            ErrorKind::NotFound | ErrorKind::ConnectionRefused => {
                anyhow::anyhow!(
                    "no agent runs with {at}: start one with `ifrit agent --dir {at}`, or, if it has another --control-socket, use \
                     that path as --dir. If it has exited, its log says why (under systemd: `journalctl -u ifrit-agent`)"
                )
            }
            ErrorKind::PermissionDenied => {
                anyhow::anyhow!("the agent of {at} belongs to another user: run this command as that user, or set its --control-socket-group")
            }
            _ => anyhow::Error::new(error).context(format!("cannot reach the agent of {at}")),
        })
    }
}

/// Percent-encodes a path segment or a query value.
pub(crate) fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || byte == b'-' {
            escaped.push(byte.into());
        } else {
            _ = write!(escaped, "%{byte:02X}");
        }
    }
    escaped
}

/// Returns the path of the member with this name, id or id prefix.
pub(crate) fn member_path(member: &str) -> anyhow::Result<String> {
    if member.is_empty() {
        return Err(bad_input("the member is empty: give its name or id"));
    }
    Ok(format!("/v1/members/{}", escape(member)))
}

/// The agent's events.
pub(crate) struct EventStream {
    response: LocalResponse,
    buffer: Vec<u8>,
}

impl EventStream {
    /// Waits for the next event. Returns `None` once the agent has stopped.
    pub(crate) fn next(&mut self) -> anyhow::Result<Option<EventRow>> {
        loop {
            while let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let line: Vec<_> = self.buffer.drain(..=end).collect();
                if let Some(data) = line.strip_prefix(b"data:") {
                    return serde_json::from_slice(data)
                        .context("invalid event: is the agent another version of ifrit?");
                }
            }

            let Some(chunk) = self.response.chunk()? else { return Ok(None) };
            self.buffer.extend_from_slice(&chunk);
        }
    }
}
