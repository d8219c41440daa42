//! The kinds of lasting faults.

use serde::{Deserialize, Serialize};
use strum::{EnumString, IntoStaticStr, VariantArray};

/// A lasting fault. It is reported by the [`Event`](crate::Event) of the same name, and ends with [`Event::Resolved`](crate::Event::Resolved).
///
/// A problem with another member also ends, without that event, when the member ceases to be live.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    EnumString,
    IntoStaticStr,
    VariantArray,
)]
#[strum(serialize_all = "kebab-case")]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Problem {
    /// Ends when a majority of the peers agree with the clock.
    ClockWrong,
    /// Ends 20 s after the last failure.
    SendFailed,
    /// Ends when the member's timers run at full speed.
    Overloaded,
    /// Ends when all pending state is saved.
    SaveFailed,
    /// Ends when at most one of the latest pings was missed, or when there will be no more pings:
    /// other members have taken over the monitoring, or no peer is left.
    Lossy,
    /// Ends with the next link, or two minutes after the last attempt to connect.
    NoLink,
    /// Ends when the member answers directly.
    Unreachable,
    /// Ends when the values arrive.
    ValuesMissing,
    /// Ends when the member has a link or is ready.
    SeedsUnreachable,
    /// Ends with the CA's next response.
    CaUnreachable,
    /// Ends with the next successful check-in.
    CaRefused,
    /// Ends with a new certificate, or when a corrected clock shows that none is needed.
    RenewalFailed,
    /// Ends when the CA's probe is answered.
    AddressUnreachable,
    /// Ends when another member is live, or the CA returns contacts.
    NoContacts,
}

impl Problem {
    /// All problems.
    pub const ALL: &[Self] = Self::VARIANTS;

    /// Returns the problem's name, which is the [kind](crate::Event::kind) of its event.
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// Describes the end of the problem. If it concerns a member, the text follows that member's name.
    pub(super) fn resolution(self) -> &'static str {
        match self {
            Self::ClockWrong => "this machine's clock agrees with its peers again",
            Self::SendFailed => "datagrams no longer fail to be sent",
            Self::Overloaded => "this member runs at full speed again",
            Self::SaveFailed => "state saved after earlier failures",
            Self::Lossy => "is no longer seen to lose pings",
            Self::NoLink => "has no more failing connection attempts",
            Self::Unreachable => "answers directly again",
            Self::ValuesMissing => "has delivered its values",
            Self::SeedsUnreachable => "this member no longer waits for a seed",
            Self::CaUnreachable => "the CA responds again",
            Self::CaRefused => "the CA accepts this member's requests again",
            Self::RenewalFailed => "the certificate no longer needs to be renewed",
            Self::AddressUnreachable => "the CA now reaches this member",
            Self::NoContacts => "this member no longer lacks contacts",
        }
    }
}
