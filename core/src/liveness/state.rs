//! What the application sees of a member: its state, and the notifications about it.

use super::{Liveness, Verdict};
use crate::{
    MemberId, Mono,
    api::action::Notification,
    local::LocalMember,
    membership::{Ix, Membership},
};
use core::fmt;
use serde::{Deserialize, Serialize};

/// The state of a member in a view. Displayed and serialised as a single lower-case word.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// The member is live and has no valid accusation against it.
    Live,
    /// The member is live but has a valid accusation against it.
    Accused,
    /// The member did not answer the local member's probes (R12), or its process has terminated
    /// (R21).
    Down,
    /// The member has left the cluster.
    Left,
    /// The member's certificate has expired.
    Expired,
    /// The member was revoked by the CA (R18).
    Revoked,
    /// The member is known, from disk or from peers, but has not answered a probe yet (R13). All
    /// other members are in this state until the local member has joined.
    Remembered,
}

impl State {
    /// All states.
    pub const ALL: [Self; 7] = [
        Self::Live,
        Self::Accused,
        Self::Down,
        Self::Left,
        Self::Expired,
        Self::Revoked,
        Self::Remembered,
    ];

    /// Returns the lower-case name of the state.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Live => "live",
            Self::Accused => "accused",
            Self::Down => "down",
            Self::Left => "left",
            Self::Expired => "expired",
            Self::Revoked => "revoked",
            Self::Remembered => "remembered",
        }
    }

    /// Returns `true` if the member is live, whether or not it is suspected.
    pub fn is_live(self) -> bool {
        matches!(self, Self::Live | Self::Accused)
    }

    /// Returns `true` if the member is down or no longer a member. Traffic to such a member fails
    /// immediately.
    pub fn is_gone(self) -> bool {
        matches!(self, Self::Down | Self::Left | Self::Expired | Self::Revoked)
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl Liveness {
    /// Returns the state of a known member.
    pub(crate) fn state(&self, ix: Ix, local: &LocalMember, members: &Membership) -> State {
        let is_me = ix == local.ix();
        let note = &members.peer(ix).note;
        let verdict = self.verdict(&note.id()).map_or(Verdict::Up, |(verdict, _)| verdict);

        // The verdict counts only if neither the records nor the local member's state decide.
        match verdict {
            _ if is_me && members.is_revoked(&note.id()) => State::Revoked,
            _ if is_me && local.is_expired() => State::Expired,
            _ if note.cause().is_some() => State::Down,
            _ if note.leaving() => State::Left,
            _ if !is_me && !self.has_view => State::Remembered,
            Verdict::Up if members.is_suspected(ix) => State::Accused,
            Verdict::Up => State::Live,
            Verdict::Remembered => State::Remembered,
            Verdict::Silent if !members.is_skippable(ix) => State::Remembered,
            Verdict::Silent | Verdict::Down => State::Down,
        }
    }

    /// Returns a member's state, or `None` if the member is neither known nor revoked.
    pub(crate) fn state_of(
        &self,
        id: &MemberId,
        local: &LocalMember,
        members: &Membership,
    ) -> Option<State> {
        let known = members.ix(id).map(|ix| self.state(ix, local, members));
        known.or_else(|| members.is_revoked(id).then_some(State::Revoked))
    }

    /// Follows a notification about changed records, and adapts it to the verdict on its subject.
    pub(crate) fn review(&mut self, notification: &mut Notification, now: Mono) {
        if let Notification::Expired { member } | Notification::Revoked { member } = notification {
            self.remove(member, now);
        } else if let Notification::Updated { member, .. } = *notification
            && self.not_live().contains(&member)
        {
            // `Updated` is only for live members. The application must still learn of the change,
            // because a member's grant decides what its values may say.
            *notification = Notification::ValuesChanged { member };
        }
    }

    /// Returns `true` if the application receives this notification. Before the join, it learns
    /// nothing about the state of other members.
    pub(crate) fn should_report(&self, notification: &Notification, me: &MemberId) -> bool {
        let is_about_records = matches!(
            notification,
            Notification::Revoked { .. }
                | Notification::Equivocation { .. }
                | Notification::AccusedMyself { .. }
        );
        let is_own_update =
            matches!(notification, Notification::Updated { member, .. } if member == me);
        self.has_view || is_about_records || is_own_update
    }
}
