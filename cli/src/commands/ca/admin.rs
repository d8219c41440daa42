//! How the operator's commands reach the CA: they open its database, or, while `ifrit ca serve` has it open,
//! they use a Unix socket in the CA's directory (mode 0600). Request and response are one line of JSON each.

use crate::{
    api::model::RevocationsRow,
    output::{error::bad_input, span},
};
use anyhow::{Context, bail};
use ifrit_core::crypto::PublicKey;
use ifrit_node::{
    ca::{Ca, CaError, Enrolled, InviteRow, IssuedRow, LogRow, Rotated, invite_id, list_to_pem, wall},
    store::CERTIFICATE_FILE,
};
use serde::{Deserialize, Serialize};
use std::{
    io::{BufRead, BufReader, ErrorKind, Read, Write},
    net::SocketAddr,
    os::unix::net::UnixStream,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt},
    net::UnixListener,
    task::spawn_blocking,
    time::{sleep, timeout},
};

/// Another command may have the database open for a moment.
const BUSY_LIMIT: Duration = Duration::from_secs(5);
const BUSY_RETRY: Duration = Duration::from_millis(50);
/// Time for request and response together.
const EXCHANGE_LIMIT: Duration = Duration::from_secs(10);
/// Bytes of a request or response. A page of rows is the longest.
const LINE_MAX: u64 = 256 * 1024;
/// Wait after a failed accept, for example without free file descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// Rows in a response, of at most 400 bytes each.
pub(super) const PAGE: usize = 256;
/// The address in invites of a CA that has never served: the default of `ifrit ca serve`.
const DEFAULT_ADDRESS: &str = "127.0.0.1:8300";

/// What an operator wants.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Request {
    Invite { uses: u32, expires_ms: u64 },
    Issue { key: Vec<u8> },
    Invites { skip: usize },
    Uninvite { id: String },
    Certificates { after: u64 },
    Log { before: Option<u64>, count: usize },
    Revoke { member: String, reason: String, unknown: bool },
    Revocations,
    Rotate { overlap_ms: u64, patience_ms: Option<u64> },
}

/// What the CA answers. Lists are PEM.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Response {
    Invite {
        invite: String,
        id: String,
        ca: String,
    },
    /// `ca` is the address of the service, if it ever ran.
    Issued {
        certificate: Vec<u8>,
        root: Vec<u8>,
        contacts: Vec<SocketAddr>,
        ca: Option<String>,
    },
    Invites(Vec<InviteRow>),
    Certificates(Vec<IssuedRow>),
    Log(Vec<LogRow>),
    Revoked {
        member: String,
        sequence: u64,
        list: String,
        /// The invite that admitted the member.
        invite: Option<InviteRow>,
    },
    /// Certificates of the old root are valid until `until_ms`.
    Rotated {
        fingerprint: Vec<u8>,
        until_ms: u64,
        list: String,
    },
    Revocations {
        list: Option<String>,
        row: RevocationsRow,
    },
    Failed {
        error: String,
        #[serde(default)]
        bad_input: bool,
    },
}

/// The socket of a CA that serves.
pub(super) fn socket_path(dir: &Path) -> PathBuf {
    dir.join("ca.sock")
}

/// Asks the CA in `dir`, whether it serves or not.
pub(super) fn ask(dir: &Path, request: &Request) -> anyhow::Result<Response> {
    let until = Instant::now() + BUSY_LIMIT;
    let response = loop {
        match Ca::open(dir) {
            Ok(ca) => {
                let address = ca.address().map_err(explain)?;
                if address.is_none() && matches!(request, Request::Invite { .. }) {
                    eprintln!(
                        "warning: `ifrit ca serve` has never run, so the invite contains its default address {DEFAULT_ADDRESS}. \
                         If newcomers need another address, start `ifrit ca serve` first and create another invite"
                    );
                }
                break answer(&ca, address.as_deref().unwrap_or(DEFAULT_ADDRESS), request);
            }
            Err(CaError::Busy(_)) => {}
            Err(error) => return Err(explain(error)),
        }
        match UnixStream::connect(socket_path(dir)) {
            Ok(stream) => break ask_service(stream, request)?,
            Err(_) if Instant::now() < until => pause(),
            Err(_) => bail!(
                "the CA in {} is in use by another process: try again, or stop the program that runs it",
                dir.display()
            ),
        }
    };
    match response {
        Response::Failed { error, bad_input: true } => Err(bad_input(error)),
        Response::Failed { error, .. } => bail!(error),
        response => Ok(response),
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "a file lock does not notify; this thread has nothing else to do"
)]
fn pause() {
    std::thread::sleep(BUSY_RETRY);
}

/// Gives an error its exit code.
pub(super) fn explain(error: CaError) -> anyhow::Error {
    match error {
        CaError::Missing(dir) | CaError::Exists(dir) if dir.join(CERTIFICATE_FILE).exists() => {
            bad_input(format!("{} is an agent's directory: give the CA's, or a new one", dir.display()))
        }
        error if is_bad_input(&error) => bad_input(in_words(&error)),
        error => error.into(),
    }
}

fn in_words(error: &CaError) -> String {
    match error {
        CaError::Rotating(wait) => format!("{error} for {}", span(*wait)),
        error => error.to_string(),
    }
}

fn is_bad_input(error: &CaError) -> bool {
    matches!(
        error,
        CaError::Missing(_)
            | CaError::Exists(_)
            | CaError::Authority(_)
            | CaError::NoInvite(_)
            | CaError::NoMember(_)
            | CaError::Ambiguous(_)
            | CaError::RevokedKey
            | CaError::Rotating(_)
            | CaError::ShortOverlap
    )
}

fn ask_service(mut stream: UnixStream, request: &Request) -> anyhow::Result<Response> {
    stream.set_read_timeout(Some(EXCHANGE_LIMIT))?;
    stream.set_write_timeout(Some(EXCHANGE_LIMIT))?;
    let mut line = serde_json::to_vec(request)?;
    line.push(b'\n');
    stream.write_all(&line).context("the running CA does not accept the request")?;
    let mut line = String::new();
    BufReader::new(stream.take(LINE_MAX)).read_line(&mut line).context("the running CA does not answer")?;
    serde_json::from_str(&line).context("cannot understand the running CA: is it another version of ifrit?")
}

/// Answers the operator's commands while this process has the database open, until dropped.
pub(super) async fn serve(listener: UnixListener, ca: Arc<Ca>, address: String) {
    // One after the other: they come from people and scripts, and each has a time limit.
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            sleep(ACCEPT_RETRY).await;
            continue;
        };
        let exchange = timeout(EXCHANGE_LIMIT, serve_one(stream, ca.clone(), address.clone()));
        if let Err(error) = exchange.await.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into())) {
            tracing::debug!(%error, "operator's request");
        }
    }
}

async fn serve_one(mut stream: tokio::net::UnixStream, ca: Arc<Ca>, address: String) -> std::io::Result<()> {
    let mut line = String::new();
    tokio::io::BufReader::new((&mut stream).take(LINE_MAX)).read_line(&mut line).await?;
    let response = spawn_blocking(move || match serde_json::from_str(&line) {
        Ok(request) => answer(&ca, &address, &request),
        Err(error) => Response::Failed { error: error.to_string(), bad_input: false },
    });
    let mut line = serde_json::to_vec(&response.await?)?;
    line.push(b'\n');
    stream.write_all(&line).await
}

/// Waits for the disk.
fn answer(ca: &Ca, address: &str, request: &Request) -> Response {
    let result = match request {
        Request::Invite { uses, expires_ms } => {
            let invite = ca.invite(address, *uses, Duration::from_millis(*expires_ms), wall());
            invite.map(|invite| {
                let id = invite_id(&invite);
                Response::Invite { invite: invite.to_string(), id, ca: invite.ca }
            })
        }
        Request::Issue { key } => match key[..].try_into() {
            Ok(key) => ca.issue(&PublicKey(key), wall()).map(|Enrolled { certificate, contacts, .. }| {
                let (root, ca) = (ca.root().bundle(), ca.address().ok().flatten());
                Response::Issued { certificate, root, contacts: contacts.addrs, ca }
            }),
            Err(_) => return Response::Failed { error: "not a public key".into(), bad_input: false },
        },
        Request::Invites { skip } => ca.invites(*skip, PAGE, wall()).map(Response::Invites),
        Request::Uninvite { id } => ca.uninvite(id, wall()).map(|row| Response::Invites(vec![row])),
        Request::Certificates { after } => ca.certificates(*after, PAGE, wall()).map(Response::Certificates),
        Request::Revoke { member, reason, unknown } => ca.find(member).and_then(|id| {
            let list = match unknown {
                true => ca.revoke_unknown(&id, reason, wall())?,
                false => ca.revoke(&id, reason, wall())?,
            };
            let (member, sequence) = (id.to_string(), list.sequence());
            Ok(Response::Revoked {
                member,
                sequence,
                list: list_to_pem(&list),
                invite: ca.invite_of(&id, wall())?,
            })
        }),
        Request::Revocations => ca.revocations().map(|list| {
            let row = list.as_ref().map(RevocationsRow::new).unwrap_or_default();
            Response::Revocations { list: list.as_ref().map(list_to_pem), row }
        }),
        Request::Rotate { overlap_ms, patience_ms } => {
            let patience = patience_ms.map(Duration::from_millis);
            let rotated = ca.rotate_with(Duration::from_millis(*overlap_ms), patience, wall());
            rotated.map(|Rotated { root, until, list }| Response::Rotated {
                fingerprint: root.fingerprint.to_vec(),
                until_ms: until.0,
                list: list_to_pem(&list),
            })
        }
        Request::Log { before, count } => ca.log(*before, (*count).min(PAGE)).map(Response::Log),
    };
    result
        .unwrap_or_else(|error| Response::Failed { error: in_words(&error), bad_input: is_bad_input(&error) })
}

pub(super) fn unexpected<T>() -> anyhow::Result<T> {
    bail!("the CA sent an unexpected answer: is it another version of ifrit?")
}
