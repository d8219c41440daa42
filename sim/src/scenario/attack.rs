//! The steps of scripted attackers, in which the search writes down what it has found.

use super::{is_default, value};
use serde::{Deserialize, Serialize};

/// The strategy of Byzantine members that follow the `attack` entries of the timeline.
///
/// Their cores ping and gossip, but send no records about them, forward no accusations, and receive no
/// records about themselves. They start with a link to every correct member, and the correct members
/// with links to only their ring neighbours.
pub const SCRIPTED: &str = "scripted";

/// What a scripted attacker does to the recipients of a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Act {
    /// Signs and sends a note.
    Note {
        /// Whether the note announces a departure.
        #[serde(default, skip_serializing_if = "is_default")]
        leaving: bool,
        /// The epoch, relative to that of the attacker's last note.
        #[serde(default, skip_serializing_if = "is_default")]
        epoch: Epoch,
        /// The least date of a new epoch, in milliseconds from now.
        #[serde(rename = "date", default, with = "value::signed_ms")]
        date_ms: Option<i64>,
        /// The rings that the note disables.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        disable: Vec<u8>,
    },
    /// Signs and sends accusations.
    Accuse(Vec<Accused>),
    /// Sends an earlier note again: 0 is the latest of the attackers', and the oldest are those with
    /// which all members started.
    Replay(usize),
    /// Withholds traffic from the recipients, and no longer from anybody else.
    Withhold(TrafficKind),
    /// Sends a forged frame.
    Frame {
        /// The type of the frame.
        kind: FrameKind,
        /// The member that the frame is about, or `None` for an unknown one.
        about: Option<usize>,
    },
    /// Sends a copy of the last frame of the n-th type that the attacker's core has sent or received.
    Copy(usize),
    /// Raises an alarm about these members (R16).
    Alarm(Vec<usize>),
    /// Asks for more relayed probes of this member than the attacker's share allows (R17).
    RelayFlood(usize),
    /// Gets and sends a certificate that was issued almost an hour ago.
    Certificate {
        /// The expiry time, in milliseconds from now.
        #[serde(rename = "valid", with = "value::signed_ms")]
        valid_ms: i64,
    },
}

impl Act {
    /// Returns the members that the act names.
    pub(crate) fn members(&self) -> Vec<usize> {
        match self {
            Self::Accuse(accused) => accused.iter().map(|accused| accused.member).collect(),
            Self::Frame { about, .. } => about.iter().copied().collect(),
            Self::Alarm(members) => members.clone(),
            Self::RelayFlood(member) => vec![*member],
            _ => Vec::new(),
        }
    }
}

/// The epoch of a scripted note.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Epoch {
    /// The one after the last.
    #[default]
    Next,
    /// A thousand after the last.
    Far,
    /// The last.
    Same,
    /// The last, with a lower hash, which makes the note the newest (R24).
    SameAndNewest,
    /// The one before the last.
    Older,
}

/// The target of a scripted accusation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Accused {
    /// The accused member.
    pub member: usize,
    /// The ring on which it is accused.
    pub ring: u8,
}

/// Traffic that a scripted attacker can withhold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TrafficKind {
    /// Frames, pings and pongs.
    Messages,
    /// Frames.
    Frames,
    /// The frames that compare views and values.
    Sync,
    /// Pings and pongs.
    Pings,
    /// Answers and relayed probes.
    Answers,
    /// All packets, including acknowledgements. Any recipient stands for all members.
    Packets,
}

/// The frames that a scripted attacker can forge. WIRE.md describes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FrameKind {
    /// An announcement of records.
    Announce,
    /// A redirect to another member.
    Redirect,
    /// A request for records.
    Want,
    /// An empty response to such a request.
    UpToDate,
    /// A request for the whole view.
    WantView,
    /// A refusal to compare views.
    NotNow,
    /// A hello that calls its recipient down.
    Hello,
    /// A wrong time.
    Clock,
    /// The hash of an unknown revocation list.
    UnknownList,
    /// An announcement of values.
    AnnounceValues,
    /// A request for values.
    WantValues,
    /// Outdated values.
    StaleValues,
    /// Values with the attacker's own signature.
    ForgedValues,
}
