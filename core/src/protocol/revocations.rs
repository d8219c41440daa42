//! Applies what the CA signs: revocation lists and new roots (R18).

use super::Protocol;
use crate::{
    MemberId, Now, api::action::Notification, certificate::Root, intake,
    records::revocation::Revocations,
};
use alloc::{sync::Arc, vec::Vec};

impl Protocol {
    /// Handles a revocation list received from a peer.
    pub(super) fn on_list(&mut self, from: MemberId, bytes: &[u8], now: Now) {
        match intake::revocations(bytes, &self.membership, &mut self.trust, now.wall) {
            Ok((list, root)) => {
                self.dissemination.lists_mut().on_received(&from, list.version());
                self.apply_list(list, root, Some(from), now);
            }
            Err(rejection) => {
                self.reject(from, rejection, now.mono);
            }
        }
    }

    /// Applies a verified revocation list if it adds to the stored ones: removes the revoked
    /// members immediately and forwards the list.
    pub(super) fn apply_list(
        &mut self,
        list: Revocations,
        root: Root,
        from: Option<MemberId>,
        now: Now,
    ) {
        if root != *self.trust.root() {
            self.set_root(root, now);
        }
        if !self.membership.needs_list(&list, now.wall) {
            return;
        }

        self.dissemination.reconciler_mut().on_new_records(1);
        self.counters.new_records += 1;
        let list = Arc::new(list);
        self.membership.revoke(Arc::clone(&list), self.local.ix(), now);
        // Persist promptly, so that revoked members are not accepted again after a crash.
        self.host.persistence_mut().save_soon(now.mono);

        let revoked: Vec<MemberId> =
            self.links.peers().filter(|id| list.contains(id)).copied().collect();
        for member in revoked {
            self.on_link_down(member);
            self.dissemination.lists_mut().close_revoked(
                member,
                &self.membership,
                &mut self.out,
                now.mono,
            );
        }

        let targets = self.push().targets(list.hash(), from);
        self.dissemination.lists_mut().spread(
            &list,
            &targets,
            &self.membership,
            &mut self.out,
            now.mono,
        );

        if list.contains(&self.me) && !self.local.is_leaving() {
            // Peers no longer accept anything from this member, so it shuts down as if it had left.
            self.local.end(&self.membership, now.mono);
            self.dialer.stop();
            self.out.notify(Notification::Revoked { member: self.me });
        }
    }

    /// Switches to a new trusted root.
    pub(super) fn set_root(&mut self, root: Root, now: Now) {
        let change = self.trust.set_root(root);

        if change.has_new_key {
            self.membership.retire_lists();
            // These peers may have missed the previous rotation too, and would then take the new
            // root's lists for forgeries.
            self.close_expired_links(now);
        }
        if let Some(until) = change.former_until {
            self.membership.rotate_root(until, change.has_new_key, now);
            self.links.rotate_root(until, change.has_new_key, self.membership.params(), now);
        }
        if self.trust.cluster().values_rate != self.membership.params().values_rate {
            self.values.on_new_rate();
        }
        if change.has_new_timing {
            self.membership.change_timing(self.trust.cluster(), now.mono);
        }

        self.out.notify(change.notification);
    }
}
