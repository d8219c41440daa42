//! Admin access to the CA. Commands open the database directly or, while `ifrit ca serve` has it
//! locked, use a Unix socket in the CA's directory (mode 0600). Requests and responses are JSON
//! over HTTP.

use crate::{
    api::model::RevocationsRow,
    http::{
        ApiError,
        client::LocalResponse,
        extract::JsonBody,
        server::{self, Policy},
    },
    output::{error::bad_input, format_duration, warn},
    settings::directory::{check_root_version, connect_socket},
};
use anyhow::bail;
use axum::{Json, Router, http::Method, routing::post};
use ifrit_ca::{
    Ca, CaError, CaErrorKind, Enrolled, InviteRow, IssuedRow, LogRow, Trust, internals::Reason,
    invite_id, list_to_pem, wall,
};
use ifrit_core::{certificate::Grant, crypto::PublicKey, params::ParamsChange};
use ifrit_driver::store::CERTIFICATE_FILE;
use serde::{Deserialize, Serialize};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{sync::watch, task::spawn_blocking};

/// Timeout for acquiring the database, which another command may hold briefly.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);
const BUSY_RETRY: Duration = Duration::from_millis(50);
/// Timeout for a complete request/response exchange.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(10);
const PATH: &str = "/v1/admin";
/// Maximum number of rows per response. Each row is at most 700 bytes.
pub(super) const PAGE_SIZE: usize = 256;
/// Address embedded in invites if the CA service has never run. Matches the default of `ifrit ca
/// serve`.
const DEFAULT_ADDRESS: &str = "127.0.0.1:8300";

/// An admin request to the CA.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Request {
    Invite {
        uses: u32,
        expires_ms: u64,
        grant: Grant,
    },
    Issue {
        key: Vec<u8>,
        grant: Grant,
    },
    Invites {
        skip: usize,
    },
    Uninvite {
        id: String,
    },
    Certificates {
        after: u64,
    },
    Log {
        before: Option<u64>,
        count: usize,
    },
    Revoke {
        member: String,
        reason: String,
        unknown: bool,
    },
    RevokeInvite {
        id: String,
        reason: String,
    },
    Roles {
        member: String,
        add: Vec<String>,
        remove: Vec<String>,
    },
    Revocations,
    /// Without an overlap, the key stays the same.
    Rotate {
        overlap_ms: Option<u64>,
        change: ParamsChange,
    },
}

impl Request {
    fn is_change(&self) -> bool {
        match self {
            Self::Invites { .. }
            | Self::Certificates { .. }
            | Self::Log { .. }
            | Self::Revocations => false,
            Self::Roles { add, remove, .. } => !add.is_empty() || !remove.is_empty(),
            _ => true,
        }
    }
}

/// The CA's response to a [`Request`]. Revocation lists are PEM-encoded.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Response {
    Invite {
        invite: String,
        id: String,
        ca: String,
    },
    /// `ca` is the address of the CA service, if it has ever run.
    Issued {
        certificate: Vec<u8>,
        root: Vec<u8>,
        contacts: Vec<ifrit_node::Contact>,
        ca: Option<String>,
    },
    Invites(Vec<InviteRow>),
    Certificates(Vec<IssuedRow>),
    Log(Vec<LogRow>),
    Roles {
        member: String,
        grant: Grant,
    },
    Revoked {
        members: Vec<String>,
        sequence: u64,
        list: String,
        /// The invite that admitted the member.
        invite: Option<InviteRow>,
        /// When revoking a trust rule: the workloads that may belong to it, because a restore has
        /// lost the record of their rule.
        without_rule: Vec<String>,
    },
    /// Certificates issued under the old root remain valid until `until_ms`.
    Rotated {
        fingerprint: Vec<u8>,
        until_ms: Option<u64>,
        patience_ms: u32,
        values_rate: u32,
        list: String,
    },
    Revocations {
        list: Option<String>,
        row: RevocationsRow,
    },
}

/// Returns the path of the CA service's admin socket.
pub(super) fn socket_path(dir: &Path) -> PathBuf {
    dir.join("ca.sock")
}

/// Sends a request to the CA in `dir`, whether or not its service is running.
pub(super) fn call(dir: &Path, request: &Request) -> anyhow::Result<Response> {
    check_root_version(dir)?;

    let deadline = Instant::now() + BUSY_TIMEOUT;
    loop {
        // Try the service first: only it knows the trust rules. An unlocked database does not mean
        // that it has stopped, because it releases the database after an I/O error.
        if let Ok(stream) = connect_socket(&socket_path(dir)) {
            let request = (Method::POST, PATH, serde_json::to_vec(request)?);
            return LocalResponse::fetch("the CA", stream, request, EXCHANGE_TIMEOUT)?.json();
        }

        match Ca::open(dir) {
            Ok(ca) => {
                let address = ca.address().map_err(to_cli_error)?;
                if address.is_none() && matches!(request, Request::Invite { .. }) {
                    eprintln!(
                        "warning: `ifrit ca serve` has never run, so the invite contains its default address {DEFAULT_ADDRESS}. \
                         If new members need a different address, start `ifrit ca serve` and create a new invite"
                    );
                }
                if request.is_change() {
                    warn_about_target(&ca, dir, request)?;
                }
                return execute(&ca, address.as_deref().unwrap_or(DEFAULT_ADDRESS), request);
            }
            Err(error) if error.kind() == CaErrorKind::Busy && Instant::now() < deadline => pause(),
            Err(error) if error.kind() == CaErrorKind::Busy => {
                bail!(
                    "the CA in {} is in use by another process: retry, or stop that process",
                    dir.display()
                )
            }
            Err(error) => return Err(to_cli_error(error)),
        }
    }
}

/// Says that a change goes to a database that no service is using, in case the operator meant
/// another one.
fn warn_about_target(ca: &Ca, dir: &Path, request: &Request) -> anyhow::Result<()> {
    let dir = dir.display();
    if ca.is_restored().map_err(to_cli_error)? {
        warn(format_args!(
            "{dir} is a copy or a restored backup, and no service is running in it: this command does not affect a \
             CA that runs in another directory"
        ));
    } else if !matches!(request, Request::Issue { .. })
        && ca.address().map_err(to_cli_error)?.is_some()
    {
        warn(format_args!(
            "the CA in {dir} is stopped: members cannot use this change through it until it runs"
        ));
    }
    Ok(())
}

#[expect(
    clippy::disallowed_methods,
    reason = "file locks must be polled, and this thread is otherwise idle"
)]
fn pause() {
    std::thread::sleep(BUSY_RETRY);
}

/// Converts a [`CaError`] into an error with the appropriate exit code.
pub(super) fn to_cli_error(error: CaError) -> anyhow::Error {
    match error {
        CaError(Reason::Missing(dir)) | CaError(Reason::Exists(dir))
            if dir.join(CERTIFICATE_FILE).exists() =>
        {
            bad_input(format!(
                "{} is an agent's directory: specify the CA's directory or a new one",
                dir.display()
            ))
        }
        error if is_bad_input(&error) => bad_input(error_message(&error)),
        error => error.into(),
    }
}

fn error_message(error: &CaError) -> String {
    match error {
        CaError(Reason::Rotating(wait)) => format!("{error} for {}", format_duration(*wait)),
        error => error.to_string(),
    }
}

fn is_bad_input(error: &CaError) -> bool {
    !error.is_transient() || matches!(error.0, Reason::Rotating(_))
}

/// Serves admin requests while this process holds the database. Runs until dropped.
pub(super) async fn serve(
    listener: impl server::Listener,
    ca: Arc<Ca>,
    address: String,
    trust: watch::Receiver<Trust>,
) {
    let handle = async move |JsonBody(request): JsonBody<Request>| {
        check_rule_is_removed(&request, &trust.borrow())?;
        let response = spawn_blocking(move || execute(&ca, &address, &request)).await;
        Ok::<_, ApiError>(Json(response.map_err(anyhow::Error::from)??))
    };

    let router = Router::new().route(PATH, post(handle));
    server::serve(listener, router, Policy::OCCASIONAL, Vec::new()).await;
}

/// Fails if the request revokes the members of a rule that would admit their replacements.
fn check_rule_is_removed(request: &Request, trust: &Trust) -> anyhow::Result<()> {
    match request {
        Request::RevokeInvite { id, .. } if rule_id(id).is_some_and(|id| trust.has_rule(id)) => {
            Err(bad_input(format!(
                "{id} still admits workloads: remove it from the file of --trust, send SIGHUP to the CA or wait 30 s, and repeat this command"
            )))
        }
        _ => Ok(()),
    }
}

/// Returns the `ID` of `rule:ID`, or `None` if `invite` does not name a trust rule.
pub(super) fn rule_id(invite: &str) -> Option<&str> {
    let (kind, id) = invite.trim().split_once(':')?;
    kind.eq_ignore_ascii_case("rule").then_some(id)
}

/// Executes an admin request. Blocks on disk I/O.
fn execute(ca: &Ca, address: &str, request: &Request) -> anyhow::Result<Response> {
    let result = match request {
        Request::Invite { uses, expires_ms, grant } => {
            invite(ca, address, *uses, Duration::from_millis(*expires_ms), grant)
        }
        Request::Issue { key, grant } => {
            let Ok(key) = key[..].try_into() else { bail!("invalid public key") };
            issue(ca, &PublicKey(key), grant)
        }
        Request::Invites { skip } => ca.invites(*skip, PAGE_SIZE, wall()).map(Response::Invites),
        Request::Uninvite { id } => ca.uninvite(id, wall()).map(|row| Response::Invites(vec![row])),
        Request::Certificates { after } => {
            ca.certificates(*after, PAGE_SIZE, wall()).map(Response::Certificates)
        }
        Request::Revoke { member, reason, unknown } => revoke(ca, member, reason, *unknown),
        Request::RevokeInvite { id, reason } => revoke_invite(ca, id, reason),
        Request::Roles { member, add, remove } => change_roles(ca, member, add, remove),
        Request::Revocations => revocations(ca),
        Request::Rotate { overlap_ms, change } => {
            rotate(ca, overlap_ms.map(Duration::from_millis), *change)
        }
        Request::Log { before, count } => {
            ca.log(*before, (*count).min(PAGE_SIZE)).map(Response::Log)
        }
    };
    result.map_err(to_cli_error)
}

fn invite(
    ca: &Ca,
    address: &str,
    uses: u32,
    expires: Duration,
    grant: &Grant,
) -> Result<Response, CaError> {
    let invite = ca.invite_with(address, uses, expires, grant, wall())?;
    let id = invite_id(&invite);
    Ok(Response::Invite { invite: invite.to_string(), id, ca: invite.ca })
}

fn issue(ca: &Ca, key: &PublicKey, grant: &Grant) -> Result<Response, CaError> {
    let Enrolled { certificate, contacts, .. } = ca.issue_with(key, grant, wall())?;
    let root = ca.root().bundle();
    let address = ca.address().ok().flatten();
    Ok(Response::Issued { certificate, root, contacts: contacts.addrs, ca: address })
}

fn revoke(ca: &Ca, member: &str, reason: &str, allow_unknown: bool) -> Result<Response, CaError> {
    let id = ca.find(member, wall())?;
    let list = if allow_unknown {
        ca.revoke_unknown(&id, reason, wall())?
    } else {
        ca.revoke(&id, reason, wall())?
    };

    Ok(Response::Revoked {
        members: vec![id.to_string()],
        sequence: list.sequence(),
        list: all_lists(ca)?,
        invite: ca.invite_of(&id, wall())?,
        without_rule: Vec::new(),
    })
}

fn revoke_invite(ca: &Ca, id: &str, reason: &str) -> Result<Response, CaError> {
    let members = ca.revoke_invite(id, reason, wall())?;
    let sequence = ca.revocations()?.sequence();
    let without_rule =
        if rule_id(id).is_some() { ca.workloads_without_rule(wall())? } else { Vec::new() };

    Ok(Response::Revoked {
        members: members.iter().map(ToString::to_string).collect(),
        sequence,
        list: all_lists(ca)?,
        invite: None,
        without_rule: without_rule.iter().map(ToString::to_string).collect(),
    })
}

fn change_roles(
    ca: &Ca,
    member: &str,
    add: &[String],
    remove: &[String],
) -> Result<Response, CaError> {
    let id = ca.find(member, wall())?;
    let grant = ca.change_roles(&id, add, remove, wall())?;
    Ok(Response::Roles { member: id.to_string(), grant })
}

fn revocations(ca: &Ca) -> Result<Response, CaError> {
    let set = ca.revocations()?;
    let list = Some(all_lists(ca)?).filter(|text| !text.is_empty());
    Ok(Response::Revocations { list, row: RevocationsRow::new(set.sequence(), set.entries()) })
}

fn rotate(ca: &Ca, overlap: Option<Duration>, change: ParamsChange) -> Result<Response, CaError> {
    let until_ms = match overlap {
        Some(overlap) => Some(ca.rotate_with(overlap, change, wall())?.until.as_unix_millis()),
        None => {
            ca.change_params(change, wall())?;
            None
        }
    };

    let root = ca.root();
    let list = all_lists(ca)?;
    Ok(Response::Rotated {
        fingerprint: root.fingerprint.to_vec(),
        until_ms,
        patience_ms: root.params.patience_ms,
        values_rate: root.params.values_rate,
        list,
    })
}

/// Returns all revocation lists as PEM, newest first.
fn all_lists(ca: &Ca) -> Result<String, CaError> {
    Ok(ca.revocations()?.lists().map(list_to_pem).collect())
}

pub(super) fn unexpected<T>() -> anyhow::Result<T> {
    bail!("unexpected response from the CA: is it running a different version of ifrit?")
}
