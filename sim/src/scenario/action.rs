//! The entries of a scenario's timeline.

use super::{Line, write};
use core::time::Duration;
use serde::Serialize;

/// An entry of the timeline.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct At {
    /// When it happens; if it repeats, when it may happen first.
    #[serde(serialize_with = "write::span")]
    pub t: Duration,
    /// It repeats, with this mean time between.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "write::some_span")]
    pub every: Option<Duration>,
    /// When it stops repeating; `None`: at the end of the run.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "write::some_span")]
    pub until: Option<Duration>,
    /// What happens.
    #[serde(rename = "do")]
    pub action: Action,
    /// Its line in the file.
    #[serde(skip)]
    pub line: Line,
}

/// What an entry does.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    /// Processes crash.
    Crash(Selector),
    /// Processes crash, and their hosts send their wills (R25).
    Kill(Selector),
    /// Crashed members start again.
    Restart(Selector),
    /// Members leave in order.
    Leave(Selector),
    /// New members start.
    Join {
        /// How many.
        count: usize,
        /// Which members they know.
        #[serde(skip_serializing_if = "Contacts::is_usual")]
        contacts: Contacts,
    },
    /// Ends partitions.
    Heal {},
    /// Processes stop for a while.
    Pause {
        /// Which members.
        members: Selector,
        /// How long.
        #[serde(rename = "for", serialize_with = "write::span")]
        span: Duration,
    },
    /// Adds latency.
    Latency {
        /// To which members; `None`: to all.
        #[serde(skip_serializing_if = "Option::is_none")]
        members: Option<Selector>,
        /// How much.
        #[serde(serialize_with = "write::span")]
        add: Duration,
        /// How long that lasts.
        #[serde(
            rename = "for",
            skip_serializing_if = "Option::is_none",
            serialize_with = "write::some_span"
        )]
        span: Option<Duration>,
    },
    /// Sets wall clocks.
    Skew {
        /// Of which members.
        members: Selector,
        /// How many ms ahead.
        #[serde(rename = "by", serialize_with = "write::signed_ms")]
        by_ms: i64,
    },
    /// Adds packet loss.
    Loss {
        /// To which members; `None`: to all.
        #[serde(skip_serializing_if = "Option::is_none")]
        members: Option<Selector>,
        /// The share of packets that is lost.
        rate: f64,
        /// How long that lasts.
        #[serde(
            rename = "for",
            skip_serializing_if = "Option::is_none",
            serialize_with = "write::some_span"
        )]
        span: Option<Duration>,
    },
    /// Cuts the network into groups.
    Partition {
        /// The groups; all other members form one more.
        groups: Vec<Selector>,
        /// Packets still pass from earlier groups to later ones.
        oneway: bool,
        /// How long that lasts.
        #[serde(
            rename = "for",
            skip_serializing_if = "Option::is_none",
            serialize_with = "write::some_span"
        )]
        span: Option<Duration>,
    },
    /// The CA gives members certificates that end soon.
    Certificate {
        /// Which members.
        members: Selector,
        /// When the certificates end, from then on.
        #[serde(serialize_with = "write::span")]
        valid: Duration,
    },
    /// The CA revokes members, and an operator hands its new list to others.
    Revoke {
        /// Which members are revoked.
        members: Selector,
        /// Who gets the list from the operator; `None`: one random member.
        #[serde(skip_serializing_if = "Option::is_none")]
        to: Option<Selector>,
    },
    /// The CA replaces its root, and gives these members certificates of the new one.
    Rotate(Selector),
    /// An attacker without a key holds back, replays and forges the packets of these members.
    Tamper(Selector),
    /// Members publish a new value in place of their last one.
    Publish {
        /// Which members.
        members: Selector,
        /// Its size.
        bytes: u64,
    },
}

impl Action {
    /// Its key in scenario files.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Crash(_) => "crash",
            Self::Kill(_) => "kill",
            Self::Restart(_) => "restart",
            Self::Leave(_) => "leave",
            Self::Join { .. } => "join",
            Self::Heal {} => "heal",
            Self::Pause { .. } => "pause",
            Self::Latency { .. } => "latency",
            Self::Skew { .. } => "skew",
            Self::Loss { .. } => "loss",
            Self::Partition { .. } => "partition",
            Self::Certificate { .. } => "certificate",
            Self::Revoke { .. } => "revoke",
            Self::Rotate(_) => "rotate",
            Self::Tamper(_) => "tamper",
            Self::Publish { .. } => "publish",
        }
    }

    /// How long it lasts, if it ends by itself.
    pub fn span(&self) -> Option<Duration> {
        match self {
            Self::Pause { span, .. } => Some(*span),
            Self::Latency { span, .. } | Self::Loss { span, .. } | Self::Partition { span, .. } => *span,
            Self::Certificate { valid, .. } => Some(*valid),
            _ => None,
        }
    }
}

/// Which members newcomers may know.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Contacts {
    /// Correct members.
    #[default]
    Correct,
    /// All members.
    All,
    /// Byzantine members, with those that join at the same moment.
    Liars,
}

impl Contacts {
    fn is_usual(&self) -> bool {
        *self == Self::Correct
    }
}

/// Selects members.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Selector {
    /// This many random members.
    Count(usize),
    /// Random members, this share of all that run.
    Fraction(f64),
    /// The members with these numbers.
    Ids(Vec<usize>),
}
