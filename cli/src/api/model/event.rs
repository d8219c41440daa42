//! Events and their signed evidence.

use super::{ids::node, service::InstanceRow};
use crate::output::timestamp;
use ifrit::{
    DownReason, Event, MemberId, Notice,
    diagnostics::{Evidence, OpenProblem, PastEvent},
    discovery::{Catalog, Completeness, Instance},
};
use ifrit_core::Mono;
use ifrit_node::internals::EventKind;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    time::{SystemTime, UNIX_EPOCH},
};
use utoipa::ToSchema;

/// Returns the time from `earlier` to `later` in milliseconds.
pub(super) fn ms(later: Mono, earlier: Mono) -> u64 {
    later.since(earlier).as_millis().try_into().unwrap_or(u64::MAX)
}

/// A signed accusation.
#[derive(ToSchema)]
#[schema(as = Evidence)]
#[expect(dead_code, reason = "describes the JSON of `Evidence`")]
pub(crate) struct EvidenceSchema {
    accused: String,
    accuser: String,
    /// The name in the accuser's certificate.
    accuser_name: Option<String>,
    /// The name that the accuser gives itself.
    accuser_declared_name: Option<String>,
    ring: u8,
    /// The epoch (version number) of the accused member's note to which the accusation refers.
    epoch: u64,
    /// The signed record in hex.
    signed: String,
}

/// An event from the agent's history.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct PastRow {
    pub(crate) ago_ms: u64,
    #[serde(flatten)]
    pub(crate) event: EventRow,
}

impl PastRow {
    pub(crate) fn new(seen: &PastEvent, now: Mono) -> Self {
        let event =
            EventRow { at_ms: Some(seen.wall.as_unix_millis()), ..EventRow::from(&seen.event) };
        Self { ago_ms: ms(now, seen.at), event }
    }
}

/// A membership event as reported by the agent.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub(crate) struct EventRow {
    /// Time at which the agent observed the event, in milliseconds since the Unix epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) at_ms: Option<u64>,
    pub(crate) event: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) member: Option<String>,
    /// The name in the member's certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    /// The name that the member gives itself. Any member can declare any name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) declared_name: Option<String>,
    /// The roles in the member's certificate.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) roles: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) epoch: Option<u64>,
    /// The accusation that caused the event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<EvidenceSchema>)]
    pub(crate) evidence: Option<Evidence>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) detail: Option<String>,
    /// The whole event as a sentence.
    pub(crate) message: String,
    /// For `resolved`: the kind of the event that reported the problem.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) problem: Option<String>,
    /// For `service-changed`: the instance. It has its last health if `removed` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) instance: Option<InstanceRow>,
    /// For `service-changed`: whether the instance has been removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) removed: Option<bool>,
}

/// A fault that the agent has diagnosed, and that has not ended.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct ProblemRow {
    /// The kind of the event that reported it.
    pub(crate) problem: String,
    /// The id of the member that it concerns, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) member: Option<String>,
    /// What is wrong, and what to do.
    pub(crate) message: String,
}

impl From<&OpenProblem> for ProblemRow {
    fn from(open: &OpenProblem) -> Self {
        Self {
            problem: open.problem.kind().as_str().to_owned(),
            member: open.problem.member().map(|member| member.id.to_string()),
            message: open.problem.to_string(),
        }
    }
}

/// A problem of the service catalog, which only the agent maintains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CatalogProblem {
    CutOff,
    MassExpiry,
}

impl CatalogProblem {
    pub(crate) const ALL: [Self; 2] = [Self::CutOff, Self::MassExpiry];

    pub(crate) fn open_in(catalog: &Catalog) -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().filter(|problem| problem.is_open(catalog))
    }

    pub(crate) fn is_open(self, catalog: &Catalog) -> bool {
        match self {
            Self::CutOff => catalog.completeness() == Completeness::CutOff,
            Self::MassExpiry => catalog.is_mass_expiry(),
        }
    }

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::CutOff => "cut-off",
            Self::MassExpiry => "mass-expiry",
        }
    }

    fn message(self, is_open: bool) -> &'static str {
        match (self, is_open) {
            (Self::CutOff, true) => {
                "this member is cut off from nearly all other members, so lookups without a passing instance \
                 list those that last passed: check this host's network"
            }
            (Self::CutOff, false) => "this member is no longer cut off",
            (Self::MassExpiry, true) => {
                "most peers have expired, so lookups fail: check the CA and the token issuer"
            }
            (Self::MassExpiry, false) => "lookups no longer fail because of expired peers",
        }
    }

    pub(crate) fn row(self) -> ProblemRow {
        ProblemRow {
            problem: self.as_str().into(),
            member: None,
            message: self.message(true).into(),
        }
    }

    /// Returns the event for the start or the end of the problem.
    pub(crate) fn event(self, is_open: bool) -> EventRow {
        let message = self.message(is_open).to_owned();
        let row =
            EventRow { detail: Some(message.clone()), message, ..EventRow::default() }.stamped();

        if is_open {
            EventRow { event: self.as_str().into(), ..row }
        } else {
            EventRow { event: "resolved".into(), problem: Some(self.as_str().into()), ..row }
        }
    }
}

impl EventRow {
    /// Kind of the first event sent to a subscriber.
    pub(crate) const WATCHING: &str = "watching";
    const SERVICE_CHANGED: &str = "service-changed";

    /// Returns the kind of event, or `None` for a problem, a notice, or an event of the agent
    /// itself.
    pub(crate) fn kind(&self) -> Option<EventKind> {
        self.event.parse().ok()
    }

    /// Returns all possible values of [`EventRow::event`].
    pub(crate) fn kinds() -> Vec<&'static str> {
        let problems = CatalogProblem::ALL.map(CatalogProblem::as_str);
        [Self::WATCHING, Self::SERVICE_CHANGED]
            .into_iter()
            .chain(Event::kinds())
            .chain(problems)
            .collect()
    }

    /// Creates the event for an instance that has appeared, changed or been removed.
    pub(crate) fn service_changed(instance: &Instance, is_removed: bool) -> Self {
        let change = if is_removed { "removed" } else { instance.health.as_str() };
        let service = &instance.service;
        let addr = instance.addr();
        let message = format!("{} offers {service} at {addr}: {change}", node(&instance.node));

        let row = Self {
            event: Self::SERVICE_CHANGED.to_owned(),
            member: Some(instance.member.to_string()),
            name: Some(instance.node.clone()).filter(|node| *node != instance.member.to_string()),
            message,
            instance: Some(instance.into()),
            removed: Some(is_removed),
            ..Self::default()
        };
        row.stamped()
    }

    /// Creates the initial event of an `ifrit monitor` stream. The subscriber receives all
    /// subsequent events.
    pub(crate) fn watching(me: MemberId, live: usize) -> Self {
        let detail = format!("{live} members are live; waiting for events");
        let row = Self {
            event: Self::WATCHING.to_owned(),
            member: Some(me.to_string()),
            message: detail.clone(),
            detail: Some(detail),
            ..Self::default()
        };
        row.stamped()
    }

    /// Creates the event that replaces events which a subscriber has missed.
    pub(crate) fn gap(detail: String) -> Self {
        let row = Self::from(&Event::Lagged { missed: 0 });
        Self { message: detail.clone(), detail: Some(detail), ..row }.stamped()
    }

    /// Sets the time of the event to now.
    pub(crate) fn stamped(self) -> Self {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Self { at_ms: now.as_millis().try_into().ok(), ..self }
    }
}

impl From<&Event> for EventRow {
    fn from(event: &Event) -> Self {
        let member = event.member();
        let accused = || event.evidence().map(|evidence| evidence.accused.to_string());

        Self {
            at_ms: None,
            event: event.kind().to_owned(),
            member: member.map(|member| member.id.to_string()).or_else(accused),
            name: member.and_then(|member| member.name.clone()),
            declared_name: member.and_then(|member| member.declared_name.clone()),
            roles: member.map(|member| member.roles.clone()).unwrap_or_default(),
            epoch: epoch(event),
            evidence: event.evidence().cloned(),
            detail: detail(event),
            message: event.to_string(),
            problem: match event {
                Event::Resolved { problem, .. } => Some(problem.as_str().to_owned()),
                _ => None,
            },
            instance: None,
            removed: None,
        }
    }
}

fn epoch(event: &Event) -> Option<u64> {
    match event {
        Event::Up { member } | Event::Rebutted { member } | Event::Updated { member } => {
            Some(member.epoch)
        }
        Event::Notice(Notice::Equivocation { epoch, .. })
        | Event::Down { reason: DownReason::Unanswered { epoch }, .. }
        | Event::Notice(Notice::IdentityInUse { epoch })
        | Event::Notice(Notice::EpochOverrun { epoch }) => Some(*epoch),
        event => event.evidence().map(|evidence| evidence.epoch),
    }
}

/// Returns additional details not conveyed by the event's kind and member.
fn detail(event: &Event) -> Option<String> {
    Some(match event {
        Event::Joined { unconfirmed: true } => {
            "not confirmed yet: too few contacts from the CA or the settings have responded; retrying".to_owned()
        }
        Event::Down {
            reason: reason @ (DownReason::Cause(_) | DownReason::Unanswered { .. }),
            ..
        } => reason.to_string(),
        Event::Revoked { .. } => "the CA has revoked this member".to_owned(),
        Event::Notice(Notice::RootRotated { until_ms }) => format!(
            "the cluster has a new root; certificates issued under the old root are valid until {}",
            timestamp(*until_ms)
        ),
        Event::Notice(Notice::Equivocation { .. }) => {
            "two different notes with the same epoch: this member is Byzantine, or its directory was restored or copied".to_owned()
        }
        Event::Notice(Notice::ValuesEquivocation { number, .. }) => {
            format!("two different sets of values with sequence number {number}: this member is Byzantine")
        }
        Event::Notice(Notice::IdentityInUse { .. }) => {
            "another process is using this member's key: stop one of them".to_owned()
        }
        Event::Notice(Notice::Misbehaviour { what, .. }) => what.clone(),
        Event::Problem(_)
        | Event::Resolved { .. }
        | Event::Notice(
            Notice::Slow { .. }
            | Notice::CertificateRejected { .. }
            | Notice::IdentityReplaced { .. }
            | Notice::TimingChanged { .. }
            | Notice::Flapping { .. }
            | Notice::NoteFlood { .. }
            | Notice::Stalled { .. },
        ) => event.to_string(),
        Event::Notice(Notice::EpochOverrun { .. }) => "the disk is too slow or full".to_owned(),
        Event::Lagged { missed } => {
            format!("dropped {missed} events because the subscriber was too slow")
        }
        _ => return None,
    })
}
