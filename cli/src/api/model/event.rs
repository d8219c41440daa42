//! Events, with their signed evidence.

use crate::output::{span_ms, when};
use ifrit_core::time::Mono;
use ifrit_tokio::{DownReason, Event, Evidence, MemberId, PastEvent};
use serde::{Deserialize, Serialize};

pub(super) fn ms(later: Mono, earlier: Mono) -> u64 {
    later.since(earlier).as_millis().try_into().unwrap_or(u64::MAX)
}

/// An event that the agent remembers.
#[derive(Clone, Debug, Serialize, Deserialize)]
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

/// An event.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct EventRow {
    /// When the agent saw it, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) at_ms: Option<u64>,
    pub(crate) event: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) member: Option<String>,
    /// The member's name, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) epoch: Option<u64>,
    /// The accusation that caused it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) evidence: Option<Evidence>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) detail: Option<String>,
}

/// The names of all events.
pub(crate) const EVENTS: [&str; 25] = [
    "watching",
    "lagged",
    "joined",
    "up",
    "accused",
    "rebutted",
    "cleared",
    "down",
    "degraded",
    "left",
    "expired",
    "revoked",
    "updated",
    "values-changed",
    "root-rotated",
    "accused-myself",
    "equivocation",
    "values-equivocation",
    "identity-in-use",
    "misbehaviour",
    "clock-wrong",
    "slow",
    "note-flood",
    "epoch-overrun",
    "seeds-unreachable",
];

impl EventRow {
    /// The first event of each monitor. From now on it misses none.
    pub(crate) fn watching(me: MemberId, live: usize) -> Self {
        let detail = format!("{live} members are live; events follow as they happen");
        let member = Some(me.to_string());
        Self { event: "watching".to_owned(), member, detail: Some(detail), ..Self::default() }
    }
}

impl From<&Event> for EventRow {
    fn from(event: &Event) -> Self {
        debug_assert!(EVENTS.contains(&event.kind()), "{} is missing in EVENTS", event.kind());
        let member = event.member();
        let accused = || event.evidence().map(|evidence| evidence.accused.to_string());
        Self {
            at_ms: None,
            event: event.kind().to_owned(),
            member: member.map(|member| member.id.to_string()).or_else(accused),
            name: member.and_then(|member| member.name.clone()),
            epoch: epoch(event),
            evidence: event.evidence().cloned(),
            detail: detail(event),
        }
    }
}

fn epoch(event: &Event) -> Option<u64> {
    match event {
        Event::Up { member } | Event::Rebutted { member } | Event::Updated { member } => Some(member.epoch),
        Event::Equivocation { epoch, .. }
        | Event::IdentityInUse { epoch }
        | Event::EpochOverrun { epoch } => Some(*epoch),
        event => event.evidence().map(|evidence| evidence.epoch),
    }
}

/// What the kind of event and its member do not say.
fn detail(event: &Event) -> Option<String> {
    Some(match event {
        Event::Joined { unconfirmed: true } => {
            "not confirmed yet: too few of the contacts from the CA or the settings have answered; the agent keeps trying".to_owned()
        }
        Event::Down { reason: DownReason::Cause(cause), .. } => cause.to_string(),
        Event::Revoked { .. } => "the CA has revoked this member".to_owned(),
        Event::RootRotated { until_ms } => format!(
            "the network has a new root; certificates of the old one are valid until {}",
            when(*until_ms)
        ),
        Event::Equivocation { .. } => {
            "two different notes with the same epoch: this member lies, or somebody restored or copied its directory".to_owned()
        }
        Event::ValuesEquivocation { number, .. } => {
            format!("two different sets of values with the number {number}: this member lies")
        }
        Event::IdentityInUse { .. } => {
            "another process uses this member's key: stop one of the two".to_owned()
        }
        Event::Misbehaviour { what, .. } => what.clone(),
        Event::ClockWrong { behind_ms } => format!(
            "this machine's clock is {} {}, say most of the members that the agent has asked: set it (NTP)",
            span_ms(behind_ms.unsigned_abs()),
            if *behind_ms > 0 { "behind" } else { "ahead" }
        ),
        Event::Slow { rtt_ms, .. } => {
            format!("the round trip takes {rtt_ms} ms, which is too long for this network's Delta")
        }
        Event::NoteFlood { .. } => event.to_string(),
        Event::EpochOverrun { .. } => "the disk is too slow or full".to_owned(),
        Event::SeedsUnreachable => "no seed answers; the agent keeps trying".to_owned(),
        Event::Lagged { missed } => {
            format!("{missed} events are missing here: the reader was too slow")
        }
        _ => return None,
    })
}
