//! Accusations, as applications see them.

use super::member::Member;
use data_encoding::HEXLOWER;
use ifrit_core::{
    MemberId,
    records::Accusation,
    view::{State, View},
};
use serde::{Deserialize, Serialize};

/// A signed accusation, which can be verified with the accuser's certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Evidence {
    /// The accused member.
    pub accused: MemberId,
    /// The accusing member.
    pub accuser: MemberId,
    /// The name in the accuser's certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accuser_name: Option<String>,
    /// The name that the accuser gives itself. Any member can declare any name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accuser_declared_name: Option<String>,
    /// The ring on which the accusation was made.
    pub ring: u8,
    /// The accused member's epoch. A note with a newer epoch rebuts the accusation.
    pub epoch: u64,
    /// The hex-encoded signed record (see [`ifrit_core::records`]).
    pub signed: String,
}

impl Evidence {
    /// Converts an accusation, looking up the accuser's name in `view`.
    pub fn new(accusation: &Accusation, view: &View<'_>) -> Self {
        let accuser = Member::in_view(accusation.accuser, view, State::Expired);
        Self {
            accused: accusation.accused,
            accuser: accusation.accuser,
            accuser_name: accuser.name,
            accuser_declared_name: accuser.declared_name,
            ring: accusation.ring,
            epoch: accusation.epoch,
            signed: HEXLOWER.encode(accusation.signed().bytes()),
        }
    }

    /// Returns the accuser's [display name](Member::display_name).
    pub fn accuser_label(&self) -> String {
        let declared = || self.accuser_declared_name.as_ref().map(|name| format!("{name:?}"));
        let name = self.accuser_name.clone().or_else(declared);
        name.unwrap_or_else(|| self.accuser.short().to_string())
    }
}
