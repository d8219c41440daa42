//! Reads of the running member, and the lookup of members by name.

use super::state::Running;
use crate::{
    api::model::{
        AboutRow, CatalogProblem, ExplainRow, MemberRow, MonitoredRow, PastRow, PongRow,
        ProblemRow, RevocationsRow, to_ms,
    },
    http::{ApiError, ErrorBody},
    settings::{Settings, agent::AgentSettings, as_toml},
};
use axum::http::StatusCode;
use ifrit::{
    Client, Code, Failure,
    discovery::Catalog,
    error::{CallError, ClientError},
};
use ifrit_ca::lists_from_pem;
use ifrit_core::{
    MemberId, Mono, Refused,
    view::{MemberView, State, View},
};
use ifrit_node::{Member, Node};
use std::time::{Duration, Instant};

/// The longest timeout of `ifrit ping`.
const PING_LIMIT: Duration = Duration::from_secs(60);

/// Minimum length of an id prefix. A shorter one would often match several members.
const PREFIX_MIN: usize = 4;

/// Maximum number of ids that an error lists if several members match.
const NAMED_MAX: usize = 5;

/// Returns `true` if a member has been gone for so long that it is omitted by default.
pub(super) fn is_hidden(
    member: &MemberView,
    view: &View<'_>,
    now: Mono,
    hide_after: Duration,
) -> bool {
    let is_old_revocation = member.state == State::Revoked && view.revoked_at(&member.id).is_none();
    let since = if is_old_revocation { Duration::MAX } else { now.since(member.since) };
    member.state.is_gone() && member.id != view.me() && since > hide_after
}

pub(super) async fn members(
    client: &Client,
    hide_after: Duration,
) -> Result<Vec<MemberRow>, ApiError> {
    let now = client.diagnostics().now().mono;
    let rows = move |node: &Node| {
        let view = node.view();
        let row = |member: MemberView| MemberRow::new(&member, &view, now);
        let members = view.members().chain(revoked(&view));
        members.filter(|member| !is_hidden(member, &view, now, hide_after)).map(row).collect()
    };
    Ok(client.diagnostics().query(rows).await?)
}

pub(super) async fn explain(client: &Client, member: &str) -> Result<ExplainRow, ApiError> {
    let id = resolve(client, member).await?;
    let report = client.diagnostics().explain(id).await?;
    let now = client.diagnostics().now().mono;

    let row = move |node: &Node| {
        let view = node.view();
        let row = ExplainRow::new(id, &report?, &view, now);
        let is_revoked = view.state_of(&id) == Some(State::Revoked);
        Some(if is_revoked { row.revoked() } else { row })
    };
    client.diagnostics().query(row).await?.ok_or_else(|| unknown(member))
}

pub(super) async fn ping(
    client: &Client,
    to: MemberId,
    member: &str,
    timeout: Duration,
) -> Result<PongRow, ApiError> {
    if to == client.id() {
        return Err(ApiError::bad_request(format!(
            "{member} is this agent: choose another member"
        )));
    }

    let started = Instant::now();
    let (rtt_ms, error) = match client.ping(to).timeout(timeout.min(PING_LIMIT)).await {
        Ok(()) => (Some(to_ms(started.elapsed())), None),
        Err(error) => (None, Some(request_failure(error, member, timeout).to_string())),
    };
    Ok(PongRow { from: to.to_string(), sequence: 0, rtt_ms, error })
}

pub(super) async fn round_trips(client: &Client) -> Result<Vec<MonitoredRow>, ApiError> {
    let rows = |node: &Node| {
        node.view().monitored().map(|monitored| MonitoredRow::from(&monitored)).collect()
    };
    Ok(client.diagnostics().query(rows).await?)
}

/// The events that the agent remembers, oldest first.
pub(super) async fn history(client: &Client) -> Result<Vec<PastRow>, ApiError> {
    let now = client.diagnostics().now().mono;
    let events = client.diagnostics().history().await?;
    Ok(events.iter().map(|event| PastRow::new(event, now)).collect())
}

/// Imports a list, if one is given, and returns the agent's list.
pub(super) async fn revocations(
    client: &Client,
    import: Option<&str>,
) -> Result<RevocationsRow, ApiError> {
    if let Some(text) = import {
        let list = lists_from_pem(text).and_then(|mut lists| lists.pop()).ok_or_else(|| {
            ApiError::bad_request(
                "not a revocation list: export one with `ifrit ca revocations --out FILE`",
            )
        })?;
        client.set_revocations(list).await.map_err(|error| match error {
            ClientError::Invalid(reason) if reason == Refused::WrongRevocations.to_string() => {
                ApiError::bad_request(
                    "this cluster's CA has not signed that list: it belongs to another cluster",
                )
            }
            error => error.into(),
        })?;
    }

    let list = client.diagnostics().query(|node| node.view().revocations().clone()).await?;
    Ok(RevocationsRow::new(list.sequence(), list.entries()))
}

/// Returns the open problems of the member and of the catalog.
pub(super) async fn problems(
    client: &Client,
    catalog: &Catalog,
) -> Result<Vec<ProblemRow>, ApiError> {
    let of_member = client.diagnostics().problems().await?;
    let of_catalog = CatalogProblem::open_in(catalog).map(CatalogProblem::row);
    Ok(of_member.iter().map(ProblemRow::from).chain(of_catalog).collect())
}

pub(super) async fn about(agent: &Running, settings: &AgentSettings) -> Result<AboutRow, ApiError> {
    let client = &agent.client;
    let now = client.diagnostics().now();
    let cluster = client.diagnostics().query(|node| node.view().root().params).await?;
    let dir = std::path::absolute(settings.dir()).map_err(anyhow::Error::from)?;

    Ok(AboutRow {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        id: client.id().to_string(),
        cluster: cluster.id.to_string(),
        dir: dir.display().to_string(),
        listens: client.local_addr().to_string(),
        pid: std::process::id(),
        uptime_ms: now.mono.as_nanos() / 1_000_000,
        joined: client.diagnostics().query(|node| node.view().is_ready()).await?,
        open: client.diagnostics().query(|node| node.view().root().is_open()).await?,
        rings: cluster.rings,
        patience_ms: cluster.patience_ms,
        warnings: client.diagnostics().warnings().iter().map(ToString::to_string).collect(),
        problems: problems(client, &agent.catalog.latest()).await?,
        services_without_role: Vec::from_iter(agent.registry.without_role().await?),
        settings: as_toml(settings).iter().map(|(key, value)| format!("{key} = {value}")).collect(),
    })
}

/// Describes the failure of a request to `member`.
pub(super) fn request_failure(error: CallError, member: &str, timeout: Duration) -> ApiError {
    let (status, message) = match &error {
        CallError::TooLarge { limit } => {
            (StatusCode::PAYLOAD_TOO_LARGE, format!("the body is too long: at most {limit} bytes"))
        }
        CallError::UnknownMember => return unknown(member),
        CallError::Busy => (StatusCode::SERVICE_UNAVAILABLE, format!("{member}: {error}")),
        CallError::Timeout | CallError::NotSent => (
            StatusCode::GATEWAY_TIMEOUT,
            format!(
                "no reply from {member} within {}: `ifrit explain` shows its state",
                humantime::format_duration(timeout)
            ),
        ),
        CallError::Unreachable(reason) => (
            StatusCode::BAD_GATEWAY,
            format!(
                "cannot reach {member}: {reason}; `ifrit explain` shows its state and addresses"
            ),
        ),
        CallError::Refused => (
            StatusCode::BAD_GATEWAY,
            format!(
                "{member} refused the request: it does not see this agent as live, or gets too many requests from it"
            ),
        ),
        CallError::Remote(failure) if failure.code == Code::NoHandler => (
            StatusCode::BAD_GATEWAY,
            format!(
                "{member} has no application to handle requests: if it is an agent, start it with --app URL and --app-concurrency N"
            ),
        ),
        other => (StatusCode::BAD_GATEWAY, format!("{member}: {other}")),
    };

    // The library's own codes are described in the message.
    let code = match &error {
        CallError::Remote(Failure { code: Code::Application(code), .. }) => Some(*code),
        _ => None,
    };

    ApiError {
        status,
        body: ErrorBody { error: message, may_have_run: Some(error.may_have_run()), code },
    }
}

/// Returns the revoked members, which [`View::members`] omits.
fn revoked(view: &View<'_>) -> Vec<MemberView> {
    let entries = view.revocations().entries().into_iter();
    entries
        .filter(|entry| entry.id != view.me())
        .filter_map(|entry| view.member(&entry.id))
        .collect()
}

/// Finds a member by its id, an id prefix or its attested name.
///
/// Any member can declare any name, so a declared name must be written as `declared:NAME`, except
/// in an open cluster. Live members come first, because those they replaced may share their name.
pub(super) async fn resolve(client: &Client, text: &str) -> Result<MemberId, ApiError> {
    find(client, text, None).await
}

/// Like [`resolve`], but chooses the member `last` only if no other member has the name.
async fn find(client: &Client, text: &str, last: Option<MemberId>) -> Result<MemberId, ApiError> {
    if let Ok(id) = text.parse() {
        return Ok(id);
    }

    let prefix = Prefix::parse(text);
    let name = text.to_owned();
    let search = move |node: &Node| {
        let view = node.view();
        let declared =
            name.strip_prefix("declared:").or_else(|| view.root().is_open().then_some(&name));
        // A prefix needs the `m-`. Otherwise a member whose id happens to start with another's name
        // would receive its requests.
        let is_id = name.to_ascii_lowercase().starts_with("m-");

        let mut found = Found::default();
        for member in view.members().chain(revoked(&view)) {
            let has_prefix = is_id && prefix.as_ref().is_ok_and(|prefix| prefix.fits(&member.id));
            let has_name = match declared {
                Some(_) => Member::new(member.clone()).declared_name.as_deref() == declared,
                None => member.grant.name.as_ref() == Some(&name),
            };
            if has_prefix || has_name {
                found.add(&member, has_prefix, last == Some(member.id));
            }
        }
        (prefix, found)
    };
    let (prefix, found) = client.diagnostics().query(search).await?;

    match found.best() {
        // If the text is a malformed prefix, that is the more helpful error.
        [] if text.starts_with("m-") || text.len() < PREFIX_MIN => {
            prefix.and_then(|_| pick(text, &[]))
        }
        best => pick(text, best),
    }
}

/// The members that match a text, in order of preference.
#[derive(Debug, Default)]
struct Found {
    by_id: Vec<MemberId>,
    live: Vec<MemberId>,
    others: Vec<MemberId>,
    last: Vec<MemberId>,
}

impl Found {
    fn add(&mut self, member: &MemberView, is_id: bool, is_last: bool) {
        let list = match member.state {
            _ if is_id => &mut self.by_id,
            _ if is_last => &mut self.last,
            state if state.is_live() => &mut self.live,
            // Its name is free again.
            State::Revoked => return,
            _ => &mut self.others,
        };

        // One more than an error lists, so that `pick` can tell that the list is incomplete.
        if list.len() <= NAMED_MAX {
            list.push(member.id);
        }
    }

    fn best(&self) -> &[MemberId] {
        let lists = [&self.by_id, &self.live, &self.others, &self.last];
        lists.into_iter().find(|list| !list.is_empty()).map_or(&[], |list| list)
    }
}

/// Like [`resolve`], but prefers other members to this agent.
pub(super) async fn resolve_peer(agent: &Running, text: &str) -> Result<MemberId, ApiError> {
    if let Ok(id) = text.parse() {
        return Ok(id);
    }

    let _scan = agent.scan.lock().await;
    find(&agent.client, text, Some(agent.client.id())).await
}

/// Returns the only member in `found`, or an error if there are none or several.
fn pick(text: &str, found: &[MemberId]) -> Result<MemberId, ApiError> {
    match found {
        [] => Err(unknown(text)),
        [id] => Ok(*id),
        several => {
            let mut names: Vec<_> =
                several.iter().take(NAMED_MAX).map(MemberId::to_string).collect();
            if several.len() > NAMED_MAX {
                names.push("...".to_owned());
            }

            Err(ApiError::bad_request(format!(
                "{text} matches several members: use one of these ids, or a unique prefix of it:\n  {}",
                names.join("\n  ")
            )))
        }
    }
}

fn unknown(text: &str) -> ApiError {
    ApiError::not_found(format!(
        "there is no member {text}: `ifrit members` lists all that this agent knows. For a name that is not in a certificate, write declared:NAME"
    ))
}

/// The beginning of a member id, or all of it, without `m-`, in lower case.
struct Prefix(String);

impl Prefix {
    fn parse(text: &str) -> Result<Self, ApiError> {
        let lower = text.to_ascii_lowercase();
        let rest = lower.strip_prefix("m-").unwrap_or(&lower);

        if rest.len() < PREFIX_MIN {
            return Err(ApiError::not_found(format!(
                "no member is called {text:?}, and it is too short for an id: give at least {PREFIX_MIN} characters"
            )));
        }
        if !rest.bytes().all(|byte| byte.is_ascii_lowercase() || (b'2'..=b'7').contains(&byte)) {
            return Err(ApiError::not_found(format!(
                "no member is called {text:?}, and it is not a member id, which has letters and the digits 2 to 7"
            )));
        }

        Ok(Self(rest.to_owned()))
    }

    fn fits(&self, id: &MemberId) -> bool {
        id.base32().starts_with(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ifrit_core::{Mono, records::Mask};

    #[test]
    fn members_are_found_by_id_or_its_beginning() {
        let id = MemberId([0xa7; 32]);
        let full = id.to_string();
        for text in [&full, &full[2..], &full[..6], &full[2..6], &full.to_uppercase()] {
            assert!(Prefix::parse(text).expect(text).fits(&id), "{text}");
        }
        assert!(!Prefix::parse("aaaa").expect("well-formed").fits(&id));
    }

    #[test]
    fn of_members_with_one_name_the_live_ones_are_meant_and_never_revoked_ones() {
        let member = |n, state| MemberView {
            is_draining: false,
            grant: Default::default(),
            id: MemberId([n; 32]),
            state,
            since: Mono::ORIGIN,
            epoch: 1,
            mask: Mask::all(3),
            addrs: Vec::new(),
            tags: Vec::new(),
            cause: None,
            generation: 1,
        };
        let best = |states: &[State]| {
            let mut found = Found::default();
            (1..).zip(states).for_each(|(n, state)| found.add(&member(n, *state), false, n == 20));
            found.best().iter().map(|id| id.0[0]).collect::<Vec<_>>()
        };
        // Ten that are down do not crowd out the live one.
        assert_eq!(
            best(&[&[State::Down; 10][..], &[State::Accused, State::Revoked]].concat()),
            [11]
        );
        assert_eq!(best(&[State::Left, State::Revoked]), [1]);
        assert_eq!(best(&[State::Live, State::Live]), [1, 2], "both are named");
        assert!(best(&[State::Revoked]).is_empty());
        let with_itself = [&[State::Revoked; 18][..], &[State::Left, State::Live]].concat();
        assert_eq!(best(&with_itself), [19], "the agent does not ping itself");
    }

    #[test]
    fn wrong_member_names_are_explained() {
        for (text, why) in [
            ("m-abc", "too short"),
            ("", "too short"),
            ("m-ab1d", "not a member id"),
            ("hélloo", "not a"),
        ] {
            let Err(error) = Prefix::parse(text) else { panic!("{text} is accepted") };
            assert!(error.status.is_client_error());
            assert!(error.to_string().contains(why), "{error}");
        }
        let [a, b] = [MemberId([1; 32]), MemberId([2; 32])];
        assert!(pick("abcd", &[]).expect_err("none").status.is_client_error());
        assert_eq!(pick("abcd", &[a]).expect("one"), a);
        let several = pick("abcd", &[a, b]).expect_err("two");
        assert!(several.status.is_client_error() && several.to_string().contains(&b.to_string()));
    }
}
