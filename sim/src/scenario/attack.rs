//! The steps of scripted attackers. The search writes the attacks that it finds as such steps.

use super::{is_default, value};
use serde::{Deserialize, Serialize};

/// The strategy of Byzantine members that follow the `attack` entries of the timeline.
///
/// The core of such an attacker pings and gossips as usual. However, it sends no records about
/// Byzantine members, forwards no accusations, and receives no records about itself.
///
/// Each attacker starts with a link to every correct member. Among themselves, correct members
/// start with links only to their ring neighbours.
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
        /// The earliest date of a new epoch, in milliseconds from now.
        #[serde(rename = "date", default, with = "value::signed_ms")]
        date_ms: Option<i64>,
        /// The rings that the note disables.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        disable: Vec<u8>,
    },
    /// Signs and sends accusations.
    Accuse(Vec<Accused>),
    /// Replays the note with this index. Index 0 is the latest note that an attacker has signed.
    /// The highest indices are the notes with which all members started.
    Replay(usize),
    /// Withholds this kind of traffic from the recipients, and resumes sending it to all other
    /// members.
    Withhold(TrafficKind),
    /// Sends a forged frame.
    Frame {
        /// The type of the frame.
        kind: FrameKind,
        /// The member that the frame is about, or `None` for an unknown member.
        about: Option<usize>,
    },
    /// Sends a copy of the last frame of the n-th type that the attacker's core has sent or
    /// received.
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
    /// The last epoch plus 1, or the note's date if that is higher.
    #[default]
    Next,
    /// The last epoch plus 1,000, or the note's date if that is higher.
    Far,
    /// The last epoch.
    Same,
    /// The last epoch. The note gets a lower hash, so that it supersedes the last note (R24).
    SameAndNewest,
    /// The last epoch minus 1.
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
    /// The frames that sync views and values.
    Sync,
    /// Pings and pongs.
    Pings,
    /// Answers and relayed probes.
    Answers,
    /// All packets, including acknowledgements. They are withheld from all members, whichever
    /// recipients the step names.
    Packets,
}

/// The frames that a scripted attacker can forge. docs/internals/wire.md describes them.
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
    /// A refusal to sync views.
    NotNow,
    /// A hello that tells its recipient that it is down.
    Hello,
    /// A false report of the sender's wall clock.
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
