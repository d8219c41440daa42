//! Tracks whether the local member can rely on its view (R18, R9).

use super::Protocol;
use crate::{MemberId, Mono, Now, Wall, api::action::Notification, bootstrap::DIAL_GOSSIP_TIMES};
use core::{fmt, time::Duration};
use serde::{Deserialize, Serialize};

/// Whether the local member is currently part of the network. Displays as a sentence.
///
/// Only the CA's signature or the member's own certificate can end readiness. Peers cannot, so the
/// last survivor of a cluster stays ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Readiness {
    /// The member has joined, and its certificate is valid.
    Ready,
    /// The member has not joined yet, or is rejoining after its certificate had expired.
    Joining,
    /// The member's certificate has expired by more than the max clock skew, according to the local
    /// clock. The member rejoins if the certificate is renewed.
    Expired,
    /// The CA has revoked the member. This is permanent.
    Revoked,
    /// The member has left, or is leaving.
    Left,
}

impl fmt::Display for Readiness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Ready => "joined",
            Self::Joining => "not joined yet",
            Self::Expired => "this member's certificate has expired",
            Self::Revoked => "the CA has revoked this member",
            Self::Left => "this member has left",
        })
    }
}

/// The state of the local member's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Validity {
    Valid,
    /// The certificate with this expiry time has expired.
    Expired(Wall),
    /// Renewed at this time, but the view has not been compared with a peer's since.
    Renewed(Mono),
}

impl Validity {
    pub(super) fn is_expired(self) -> bool {
        matches!(self, Self::Expired(_))
    }
}

impl Protocol {
    pub(super) fn readiness(&self) -> Readiness {
        if self.membership.is_revoked(&self.me) {
            return Readiness::Revoked;
        }
        if self.own.is_leaving() {
            return Readiness::Left;
        }

        match self.validity {
            Validity::Expired(_) => Readiness::Expired,
            Validity::Valid if self.bootstrap.has_joined() => Readiness::Ready,
            Validity::Valid | Validity::Renewed(_) => Readiness::Joining,
        }
    }

    /// Returns the last instant at which peers with the same clock accept the local certificate.
    fn accepted_until(&self) -> Wall {
        let certificate = self.certificate();
        certificate.not_after + self.membership.params().max_clock_skew
    }

    /// Returns the time at which the local certificate expires, unless it already has.
    pub(super) fn next_own_expiry(&self) -> Option<Mono> {
        let remaining = self.accepted_until().since(self.now.wall) + Duration::from_millis(1);
        (!self.validity.is_expired()).then(|| self.now.mono + remaining)
    }

    /// Detects the expiry of the local certificate, and the rejoin that follows its renewal.
    pub(super) fn poll_validity(&mut self, now: Now) {
        let until = self.accepted_until();
        if now.wall > until {
            if !self.validity.is_expired() {
                self.validity = Validity::Expired(until);
                self.out.notify(Notification::Expired { member: self.me });
            }
            return;
        }

        match self.validity {
            Validity::Expired(previous) => {
                self.membership.changes().mark_all_changed();
                // If the certificate is the same, only the local clock was wrong.
                if previous == until || !self.bootstrap.has_joined() {
                    self.resume();
                    return;
                }

                self.validity = Validity::Renewed(now.mono);
                self.reconciler.sync_mut().discard_results();
                self.bootstrap.start_rejoin();
            }
            Validity::Renewed(since) if self.has_rejoined(now.mono.since(since)) => {
                self.bootstrap.finish_rejoin();
                self.resume();
            }
            Validity::Valid | Validity::Renewed(_) => {}
        }
    }

    /// Marks the certificate as valid again, and reports that if the member has joined.
    fn resume(&mut self) {
        self.validity = Validity::Valid;
        if self.bootstrap.has_joined() {
            self.out.notify(Notification::Joined { unconfirmed: self.bootstrap.is_unconfirmed() });
        }
    }

    /// Returns `true` if the rejoin is complete. As in a join, any peer's view is accepted,
    /// unconfirmed, once the contacts have had time to respond (R9).
    fn has_rejoined(&self, elapsed: Duration) -> bool {
        let may_join = self.bootstrap.is_confirmed()
            || elapsed >= self.membership.slow_gossip_time() * DIAL_GOSSIP_TIMES;
        self.bootstrap.is_only_member()
            || (may_join && self.links.peers().any(|peer| self.has_caught_up_with(peer)))
    }

    /// Returns `true` if `peer` is not skippable, and its view equals the local one or was fetched.
    fn has_caught_up_with(&self, peer: &MemberId) -> bool {
        if self.membership.ix(peer).is_none_or(|ix| self.membership.is_skippable(ix)) {
            return false;
        }

        self.view().agrees_with(peer) == Some(true)
            || (self.reconciler.sync().is_complete(peer)
                && self.reconciler.requests().is_idle(peer))
    }
}
