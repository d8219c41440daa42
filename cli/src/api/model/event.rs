//! Events and their signed evidence.

use crate::output::{format_ms, timestamp};
use ifrit_core::Mono;
use ifrit_tokio::{DownReason, Event, Evidence, MemberId, PastEvent};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    time::{SystemTime, UNIX_EPOCH},
};
use utoipa::ToSchema;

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
    ring: u8,
    /// The accused member's epoch.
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
        let event = EventRow { at_ms: Some(seen.wall.0), ..EventRow::from(&seen.event) };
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
}

impl EventRow {
    /// Kind of the first event sent to a subscriber.
    const WATCHING: &str = "watching";

    /// Returns all possible values of [`EventRow::event`].
    pub(crate) fn kinds() -> Vec<&'static str> {
        [&[Self::WATCHING], Event::KINDS].concat()
    }

    /// Creates the initial event of an `ifrit monitor` stream. The subscriber receives all
    /// subsequent events.
    pub(crate) fn watching(me: MemberId, live: usize) -> Self {
        let detail = format!("{live} members are live; waiting for events");
        let member = Some(me.to_string());
        Self { event: Self::WATCHING.to_owned(), member, detail: Some(detail), ..Self::default() }
            .stamped()
    }

    /// Creates the event that replaces events which a subscriber has missed.
    pub(crate) fn gap(detail: String) -> Self {
        Self { detail: Some(detail), ..Self::from(&Event::Lagged { missed: 0 }) }.stamped()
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
        }
    }
}

fn epoch(event: &Event) -> Option<u64> {
    match event {
        Event::Up { member } | Event::Rebutted { member } | Event::Updated { member } => {
            Some(member.epoch)
        }
        Event::Equivocation { epoch, .. }
        | Event::Down { reason: DownReason::Unanswered { epoch }, .. }
        | Event::IdentityInUse { epoch }
        | Event::EpochOverrun { epoch } => Some(*epoch),
        event => event.evidence().map(|evidence| evidence.epoch),
    }
}

/// Returns additional details not conveyed by the event's kind and member.
fn detail(event: &Event) -> Option<String> {
    Some(match event {
        Event::Joined { unconfirmed: true } => {
            "not confirmed yet: too few contacts from the CA or the settings have responded; retrying".to_owned()
        }
        Event::Down { reason: reason @ (DownReason::Cause(_) | DownReason::Unanswered { .. }), .. } => reason.to_string(),
        Event::Revoked { .. } => "the CA has revoked this member".to_owned(),
        Event::RootRotated { until_ms } => format!(
            "the network has a new root; certificates issued under the old root are valid until {}",
            timestamp(*until_ms)
        ),
        Event::Equivocation { .. } => {
            "two different notes with the same epoch: this member is Byzantine, or its directory was restored or copied".to_owned()
        }
        Event::ValuesEquivocation { number, .. } => {
            format!("two different sets of values with sequence number {number}: this member is Byzantine")
        }
        Event::IdentityInUse { .. } => {
            "another process is using this member's key: stop one of them".to_owned()
        }
        Event::Misbehaviour { what, .. } => what.clone(),
        Event::ClockWrong { behind_ms } => format!(
            "this machine's clock is {} {} according to most of the peers queried: synchronise it (NTP)",
            format_ms(behind_ms.unsigned_abs()),
            if *behind_ms > 0 { "behind" } else { "ahead" }
        ),
        Event::Slow { rtt_ms, .. } => {
            format!("round-trip time of {rtt_ms} ms is too high for this network's Delta")
        }
        Event::TimingChanged { .. }
        | Event::Flapping { .. }
        | Event::Unreachable { .. }
        | Event::ValuesMissing { .. }
        | Event::NoteFlood { .. }
        | Event::Stalled { .. }
        | Event::Overloaded { .. } => event.to_string(),
        Event::EpochOverrun { .. } => "the disk is too slow or full".to_owned(),
        Event::SeedsUnreachable => "no seed is reachable; retrying".to_owned(),
        Event::Lagged { missed } => {
            format!("dropped {missed} events because the subscriber was too slow")
        }
        _ => return None,
    })
}
