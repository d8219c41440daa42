//! The agent's end of the control socket.

use super::{
    REQUEST_MAX, Request, Response,
    handlers::{Agent, Current, LeaveRequest, Writer},
    socket_path,
};
use crate::settings::directory::{PrivateSocket, bind_socket, remove_stale_temp_dirs};
use anyhow::bail;
use ifrit_tokio::Client;
use std::{path::Path, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, BufReader},
    net::{UnixListener, UnixStream},
    sync::{Semaphore, mpsc},
    time::timeout,
};

/// Tools at a time. They are for people and scripts, not for traffic.
const CLIENTS_MAX: usize = 32;

/// Time for a tool to send its request.
const REQUEST_LIMIT: Duration = Duration::from_secs(5);

/// Binds the socket of the agent that has locked `dir`: at `path`, or in `dir`.
pub(crate) fn bind(
    dir: &Path,
    path: Option<&Path>,
) -> anyhow::Result<(UnixListener, PrivateSocket)> {
    if let Err(error) = remove_stale_temp_dirs(dir) {
        tracing::debug!("failed to remove temporary directories: {error:#}");
    }
    match path {
        None => bind_socket(dir, socket_path(dir)),
        Some(path) => {
            let dir = path
                .parent()
                .filter(|dir| !dir.as_os_str().is_empty())
                .unwrap_or_else(|| Path::new("."));
            bind_socket(dir, path.into())
        }
    }
}

/// Serves tools until dropped.
pub(crate) async fn serve(
    listener: UnixListener,
    client: Client,
    leave: mpsc::Sender<LeaveRequest>,
    settings: Current,
    page: Option<String>,
) {
    let agent = Agent { client, settings, leave, page };
    let places = Arc::new(Semaphore::new(CLIENTS_MAX));
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            // Probably there are no free file descriptors.
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        let agent = agent.clone();
        match places.clone().try_acquire_owned() {
            Ok(place) => drop(tokio::spawn(async move {
                let _place = place;
                converse(stream, &agent).await;
            })),
            Err(_) => drop(tokio::spawn(refuse(stream))),
        }
    }
}

async fn refuse(stream: UnixStream) {
    let mut writer = Writer(stream.into_split().1);
    let message =
        format!("{CLIENTS_MAX} tools are connected to this agent already: stop some of them");
    let _ = writer.write(&Response::Error { bad_input: false, message }).await;
}

async fn converse(stream: UnixStream, agent: &Agent) {
    let (read, write) = stream.into_split();
    let mut read = BufReader::new(read);
    let mut writer = Writer(write);
    let request = match timeout(REQUEST_LIMIT, read_request(&mut read)).await {
        Ok(Ok(request)) => request,
        Ok(Err(error)) => {
            let message = format!("cannot understand the request: {error:#}");
            let _ = writer.write(&Response::Error { bad_input: true, message }).await;
            return;
        }
        Err(_) => return,
    };
    if matches!(request, Request::Monitor) {
        // There may be no event for days, so the socket must tell when the tool has gone.
        tokio::select! {
            () = agent.answer(request, &mut writer) => {}
            _ = read.read_u8() => {}
        }
    } else {
        agent.answer(request, &mut writer).await;
    }
}

async fn read_request(read: &mut (impl AsyncBufReadExt + Unpin)) -> anyhow::Result<Request> {
    let mut line = Vec::new();
    read.take(REQUEST_MAX as u64).read_until(b'\n', &mut line).await?;
    if !line.ends_with(b"\n") {
        bail!("it is incomplete or longer than {REQUEST_MAX} bytes");
    }
    Ok(serde_json::from_slice(&line)?)
}
