//! Reacts to the expiry of the local certificate, and rejoins after its renewal (R9, R18).

use super::Protocol;
use crate::{MemberId, Now, api::action::Notification, local::ValidityChange};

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
        let elapsed = now.mono.since(since);
        let has_view_of =
            |peer: &MemberId| self.dissemination.reconciler().has_view_of(peer, &self.monitor);

        if self.bootstrap.poll_rejoin(elapsed, has_view_of, &self.links, &self.membership) {
            self.local.on_rejoined();
            self.report_rejoined();
        }
    }

    fn report_rejoined(&mut self) {
        if self.bootstrap.has_joined() {
            self.out.notify(Notification::Joined { unconfirmed: self.bootstrap.is_unconfirmed() });
        }
    }
}
