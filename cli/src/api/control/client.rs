//! The tools' end of the control socket.

use super::{REQUEST_MAX, RESPONSE_MAX, Request, Response, socket_path};
use crate::{
    output::error::bad_input,
    settings::directory::{check_no_ca, connect_socket},
};
use anyhow::{Context, bail};
use std::{
    io::{BufRead, BufReader, ErrorKind, Read, Write},
    os::unix::net::UnixStream,
    path::Path,
    time::Duration,
};

/// An agent that does not read a request in this time hangs.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// An agent that does not answer in this time hangs.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// The answers to a request.
pub(crate) struct Answers {
    stream: BufReader<UnixStream>,
    line: Vec<u8>,
}

/// Asks the agent of `dir`. Each answer must arrive within `timeout`; without one the agent may
/// take for ever.
pub(crate) fn ask(
    dir: &Path,
    request: &Request,
    timeout: Option<Duration>,
) -> anyhow::Result<Answers> {
    let mut line = serde_json::to_vec(request)?;
    line.push(b'\n');
    if line.len() > REQUEST_MAX {
        return Err(bad_input(format!("the text is too long: at most {} KiB", REQUEST_MAX / 1024)));
    }
    let mut stream = connect(dir)?;
    stream.set_write_timeout(Some(WRITE_TIMEOUT))?;
    stream.set_read_timeout(timeout)?;
    // An agent with too many clients answers without reading. Its answer counts, not our failed
    // write.
    let _ = stream.write_all(&line);
    Ok(Answers { stream: BufReader::new(stream), line: Vec::new() })
}

fn connect(dir: &Path) -> anyhow::Result<UnixStream> {
    let at = dir.display();
    if !dir.exists() {
        return Err(bad_input(format!(
            "there is no directory {at}: give the directory of a running agent, or its control socket"
        )));
    }
    check_no_ca(dir)?;
    connect_socket(&socket_path(dir)).map_err(|error| match error.kind() {
        ErrorKind::NotFound | ErrorKind::ConnectionRefused => {
            anyhow::anyhow!(
                "no agent runs with {at}: start one with `ifrit agent --dir {at}`, or, if it has another --control-socket, use \
                 that path as --dir"
            )
        }
        ErrorKind::PermissionDenied => {
            anyhow::anyhow!("the agent of {at} belongs to another user: run this command as that user")
        }
        _ => anyhow::Error::new(error).context(format!("cannot reach the agent of {at}")),
    })
}

impl Answers {
    /// The next answer; `None` after the last one.
    pub(crate) fn next(&mut self) -> anyhow::Result<Option<Response>> {
        self.line.clear();
        let mut bounded = (&mut self.stream).take(RESPONSE_MAX as u64);
        match bounded.read_until(b'\n', &mut self.line) {
            Ok(_) if self.line.ends_with(b"\n") => {}
            Ok(_) => bail!("the agent stopped in the middle of its answer"),
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                bail!("the agent does not answer: check its log, or restart it")
            }
            Err(error) => return Err(error).context("cannot read the agent's answer"),
        }
        let response = serde_json::from_slice(&self.line)
            .context("cannot understand the agent's answer: is it another version of ifrit?")?;
        match response {
            Response::Done => Ok(None),
            Response::Error { bad_input: true, message } => Err(bad_input(message)),
            Response::Error { message, .. } => bail!(message),
            response => Ok(Some(response)),
        }
    }
}

/// The agent has answered something else.
pub(crate) fn unexpected<T>() -> anyhow::Result<T> {
    bail!("the agent sent an unexpected answer: is it another version of ifrit?")
}
