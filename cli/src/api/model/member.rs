//! Members, and why they have their state.

use super::event::{PastRow, ms};
use ifrit_core::{
    id::MemberId,
    time::Mono,
    view::{HeldAccusation, MemberView, State},
};
use ifrit_tokio::{Evidence, Explained, Tags};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, net::SocketAddr};

/// A member as the agent sees it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct MemberRow {
    pub(crate) id: String,
    /// Whether it is the agent itself.
    pub(crate) me: bool,
    pub(crate) state: String,
    /// Why its process ended, if its host has said so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cause: Option<String>,
    /// For how long it has been in this state.
    pub(crate) state_age_ms: u64,
    /// Number of its newest note.
    pub(crate) epoch: u64,
    /// Rings on which it accepts no accusations.
    pub(crate) disabled_rings: Vec<u8>,
    pub(crate) addrs: Vec<SocketAddr>,
    /// Name and tags as the member sends them, escaped.
    pub(crate) raw_tags: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    /// Empty if the member uses another form than agents do.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) tags: BTreeMap<String, String>,
    /// The mean of the last round trips, if the agent watches it.
    #[serde(default)]
    pub(crate) rtt_ms: Option<f64>,
}

impl MemberRow {
    pub(crate) fn new(view: &MemberView, me: MemberId, rings: u8, now: Mono) -> Self {
        let Tags { name, tags } = Tags::decode(&view.tags).unwrap_or_default();
        Self {
            id: view.id.to_string(),
            me: view.id == me,
            state: view.state.to_string(),
            cause: view.cause.as_ref().map(ToString::to_string),
            state_age_ms: ms(now, view.since),
            epoch: view.epoch,
            disabled_rings: (0..rings).filter(|ring| !view.mask.enabled(*ring)).collect(),
            addrs: view.addrs.clone(),
            raw_tags: view.tags.escape_ascii().to_string(),
            name,
            tags,
            rtt_ms: None,
        }
    }

    /// Its state, with the cause if that is known.
    pub(crate) fn state_and_cause(&self) -> String {
        self.cause.as_ref().map_or_else(|| self.state.clone(), |cause| format!("{}: {cause}", self.state))
    }

    /// A member whose lease has ended.
    fn forgotten(id: MemberId) -> Self {
        Self { id: id.to_string(), state: "forgotten".to_owned(), ..Self::default() }
    }
}

/// Why a member has its state.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ExplainRow {
    #[serde(flatten)]
    pub(crate) member: MemberRow,
    /// Number of rings of the network.
    pub(crate) rings: u8,
    /// For how long it stays down while its new monitor pings it (R6).
    pub(crate) stays_down_ms: Option<u64>,
    /// When it goes down, unless it answers.
    pub(crate) down_in_ms: Option<u64>,
    pub(crate) watchers: Vec<WatcherRow>,
    /// All accusations of its present epoch.
    pub(crate) accusations: Vec<AccusationRow>,
    /// Its last events, oldest first.
    pub(crate) history: Vec<PastRow>,
    /// The minor version of its wire protocol, if there is a link to it.
    #[serde(default)]
    pub(crate) protocol_minor: Option<u16>,
}

impl ExplainRow {
    pub(crate) fn new(id: MemberId, why: &Explained, me: MemberId, rings: u8, now: Mono) -> Self {
        let history = why.history.iter().map(|seen| PastRow::new(seen, now)).collect();
        let Some(why) = &why.now else {
            let member = MemberRow::forgotten(id);
            return Self { member, rings, history, ..Self::default() };
        };
        let watcher = |(ring, id): &(u8, MemberId)| WatcherRow { ring: *ring, id: id.to_string() };
        Self {
            member: MemberRow::new(&why.suspicion.member, me, rings, now),
            rings,
            stays_down_ms: why.suspicion.quarantined_until.map(|until| ms(until, now)),
            down_in_ms: why.suspicion.deadline.map(|deadline| ms(deadline, now)),
            watchers: why.monitors.iter().map(watcher).collect(),
            accusations: why
                .suspicion
                .accusations
                .iter()
                .map(|charge| AccusationRow::new(charge, now))
                .collect(),
            history,
            protocol_minor: why.minor,
        }
    }

    /// The same for a revoked member.
    pub(crate) fn revoked(mut self) -> Self {
        self.member.state = State::Revoked.to_string();
        self
    }
}

/// A member that watches another one, on one ring.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct WatcherRow {
    pub(crate) ring: u8,
    pub(crate) id: String,
}

/// An accusation that the agent knows.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct AccusationRow {
    #[serde(flatten)]
    pub(crate) evidence: Evidence,
    /// Whether it counts here (R1).
    pub(crate) valid: bool,
    pub(crate) valid_for_ms: Option<u64>,
}

impl AccusationRow {
    fn new(charge: &HeldAccusation, now: Mono) -> Self {
        Self {
            evidence: Evidence::from(&*charge.accusation),
            valid: charge.valid,
            valid_for_ms: charge.since.map(|since| ms(now, since)),
        }
    }
}
