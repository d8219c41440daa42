//! Reacts to the expiry of the local certificate, and rejoins after its renewal (R9, R18).

use super::Protocol;
use crate::{
    MemberId, Now, api::action::Notification, bootstrap::DIAL_GOSSIP_TIMES, local::ValidityChange,
};
use core::time::Duration;

impl Protocol {
    pub(super) fn poll_validity(&mut self, now: Now) {
        match self.local.poll_validity(&self.membership, self.bootstrap.has_joined(), now) {
            Some(ValidityChange::Expired) => {
                self.out.notify(Notification::Expired { member: self.me })
            }
            Some(ValidityChange::Resumed) => {
                // An expired member monitors nobody, so it must choose its neighbours again.
                self.membership.changes().mark_all_changed();
                self.report_rejoined();
            }
            Some(ValidityChange::Renewed) => {
                self.membership.changes().mark_all_changed();
                self.dissemination.reconciler_mut().sync_mut().discard_results();
                self.bootstrap.start_rejoin();
            }
            None => self.poll_rejoin(now),
        }
    }

    fn poll_rejoin(&mut self, now: Now) {
        let Some(since) = self.local.rejoining_since() else { return };
        if self.has_rejoined(now.mono.since(since)) {
            self.bootstrap.finish_rejoin();
            self.local.on_rejoined();
            self.report_rejoined();
        }
    }

    fn report_rejoined(&mut self) {
        if self.bootstrap.has_joined() {
            self.out.notify(Notification::Joined { unconfirmed: self.bootstrap.is_unconfirmed() });
        }
    }

    /// Returns `true` if the rejoin is complete. Once the contacts have had time to respond, any
    /// peer's view is accepted. As in a join, the result is then unconfirmed (R9).
    fn has_rejoined(&self, elapsed: Duration) -> bool {
        let may_join = self.bootstrap.is_confirmed()
            || elapsed >= self.membership.slow_gossip_time() * DIAL_GOSSIP_TIMES;
        self.bootstrap.is_only_member()
            || (may_join && self.links.peers().any(|peer| self.has_caught_up_with(peer)))
    }

    /// Returns `true` if `peer` is not skippable, and its view either equals the local view or has
    /// been synced completely.
    fn has_caught_up_with(&self, peer: &MemberId) -> bool {
        if self.membership.ix(peer).is_none_or(|ix| self.membership.is_skippable(ix)) {
            return false;
        }

        self.view().agrees_with(peer) == Some(true)
            || (self.dissemination.reconciler().sync().is_complete(peer)
                && self.dissemination.reconciler().requests().is_idle(peer))
    }
}
