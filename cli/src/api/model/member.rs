//! Members and explanations of their state.

use super::{
    agent::to_ms,
    event::{EvidenceSchema, PastRow, ms},
};
use ifrit::{
    Member,
    diagnostics::{Evidence, MemberReport, Summary},
};
use ifrit_core::{
    MemberId, Mono,
    view::{MemberView, State, StoredAccusation, View},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};
use utoipa::ToSchema;

/// A member in the agent's view.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub(crate) struct MemberRow {
    pub(crate) id: String,
    /// Whether this member is the agent itself.
    pub(crate) me: bool,
    /// One of `live`, `accused`, `down`, `left`, `expired`, `revoked` and `remembered`. An
    /// explanation may also have `forgotten`, for a member that has been removed from the view.
    pub(crate) state: String,
    /// Reason why the member's process exited, if reported by its host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cause: Option<String>,
    /// Time spent in the current state.
    pub(crate) state_age_ms: u64,
    /// Epoch (version number) of the member's latest note, its signed description of itself.
    pub(crate) epoch: u64,
    /// Rings on which the member does not accept accusations.
    #[schema(value_type = Vec<u32>)]
    pub(crate) disabled_rings: Vec<u8>,
    #[schema(value_type = Vec<String>)]
    pub(crate) addrs: Vec<SocketAddr>,
    /// The advertised name and tags in their raw form, escaped.
    pub(crate) raw_tags: String,
    /// The name in the member's certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    /// The name that the member gives itself. Any member can declare any name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) declared_name: Option<String>,
    /// The roles in the member's certificate.
    pub(crate) roles: BTreeSet<String>,
    /// Whether the certificate is ephemeral: short-lived, and forgotten by the CA once it has
    /// expired.
    pub(crate) ephemeral: bool,
    /// Decoded tags. Empty if the member does not use the agent's tag format.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) tags: BTreeMap<String, String>,
    /// Mean of recent round-trip times, if the agent monitors the member and it has answered its
    /// latest ping.
    pub(crate) rtt_ms: Option<f64>,
    /// Time since the agent last heard from the member itself, if the two have been in contact
    /// recently.
    pub(crate) heard_ms: Option<u64>,
    /// Percentage of the latest 20 pings that the member missed, if the agent monitors it.
    pub(crate) loss_percent: Option<u32>,
    /// The id of the relay, if the member does not answer directly. A relay is a third member that
    /// forwards the agent's probes.
    pub(crate) relay: Option<String>,
}

impl MemberRow {
    /// Returns the state, or `None` if the member has been forgotten.
    pub(crate) fn state(&self) -> Option<State> {
        State::ALL.into_iter().find(|state| state.as_str() == self.state)
    }

    pub(crate) fn is_healthy(&self) -> bool {
        self.state() == Some(State::Live)
    }

    pub(crate) fn new(member: &MemberView, view: &View<'_>, now: Mono) -> Self {
        let Member { name, declared_name, roles, tags, addrs, .. } = Member::new(member.clone());
        let reachability = view.reachability(&member.id);

        Self {
            id: member.id.to_string(),
            me: member.id == view.me(),
            state: member.state.to_string(),
            cause: member.cause.as_ref().map(ToString::to_string),
            state_age_ms: ms(now, member.since),
            epoch: member.epoch,
            disabled_rings: (0..view.params().rings)
                .filter(|ring| !member.mask.enabled(*ring))
                .collect(),
            addrs,
            raw_tags: member.tags.escape_ascii().to_string(),
            name,
            declared_name,
            roles,
            ephemeral: member.grant.ephemeral,
            tags,
            rtt_ms: reachability.round_trip.map(|round_trip| to_ms(round_trip.last)),
            heard_ms: reachability.heard.map(|at| ms(now, at)),
            loss_percent: reachability.pings.loss_percent().filter(|_| member.state.is_live()),
            relay: reachability.relay.map(|relay| relay.to_string()),
        }
    }

    /// Returns the state, followed by the cause if known.
    pub(crate) fn state_and_cause(&self) -> String {
        match &self.cause {
            Some(cause) => format!("{}: {cause}", self.state),
            None => self.state.clone(),
        }
    }

    /// Creates a row for a member whose lease has expired.
    fn forgotten(id: MemberId) -> Self {
        Self { id: id.to_string(), state: "forgotten".to_owned(), ..Self::default() }
    }
}

/// Explanation of a member's state.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub(crate) struct ExplainRow {
    #[serde(flatten)]
    pub(crate) member: MemberRow,
    /// The member's state and its cause, in one sentence.
    pub(crate) conclusion: String,
    /// What the agent knows about the member, one fact per item.
    pub(crate) findings: Vec<String>,
    /// Number of rings in the cluster.
    pub(crate) rings: u8,
    /// Time until the member goes down, unless it answers a probe or sends a rebuttal.
    pub(crate) down_in_ms: Option<u64>,
    pub(crate) monitors: Vec<MonitorRow>,
    /// All accusations against the member's current epoch.
    pub(crate) accusations: Vec<AccusationRow>,
    /// Recent events about the member, oldest first.
    pub(crate) history: Vec<PastRow>,
    /// The member's minor wire protocol version, if the agent has a link to it.
    pub(crate) protocol_minor: Option<u16>,
}

impl ExplainRow {
    pub(crate) fn new(id: MemberId, report: &MemberReport, view: &View<'_>, now: Mono) -> Self {
        let rings = view.params().rings;
        let history = report.history.iter().map(|event| PastRow::new(event, now)).collect();
        let Summary { conclusion, findings } = report.summary.clone();

        let Some(explanation) = &report.now else {
            let member = MemberRow::forgotten(id);
            return Self { member, conclusion, findings, rings, history, ..Self::default() };
        };

        let monitor = |(ring, id): &(u8, MemberId)| MonitorRow {
            ring: *ring,
            id: id.to_string(),
            name: view.grant(id).name,
        };
        Self {
            member: MemberRow::new(&explanation.suspicion.member, view, now),
            conclusion,
            findings,
            rings,
            down_in_ms: explanation.down_at.map(|at| ms(at, now)),
            monitors: explanation.monitors.iter().map(monitor).collect(),
            accusations: explanation
                .suspicion
                .accusations
                .iter()
                .map(|stored| AccusationRow::new(stored, view, now))
                .collect(),
            history,
            protocol_minor: explanation.minor,
        }
    }

    pub(crate) fn revoked(mut self) -> Self {
        self.member.state = State::Revoked.to_string();
        self
    }
}

/// A member's monitor on one ring: its predecessor on that ring, which pings it and may accuse it.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct MonitorRow {
    pub(crate) ring: u8,
    pub(crate) id: String,
    /// The name in the monitor's certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
}

/// An accusation stored by the agent.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct AccusationRow {
    #[serde(flatten)]
    #[schema(value_type = EvidenceSchema)]
    pub(crate) evidence: Evidence,
    /// Whether the accusation is valid in the agent's view. Only the member's monitor on that ring
    /// may accuse it.
    pub(crate) valid: bool,
    /// Time since the accusation became valid.
    pub(crate) valid_for_ms: Option<u64>,
}

impl AccusationRow {
    fn new(stored: &StoredAccusation, view: &View<'_>, now: Mono) -> Self {
        Self {
            evidence: Evidence::new(&stored.accusation, view),
            valid: stored.valid,
            valid_for_ms: stored.since.map(|since| ms(now, since)),
        }
    }
}
