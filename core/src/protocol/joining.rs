//! Joins the cluster (R9).

use super::Protocol;
use crate::{
    Mono, Rng,
    api::action::Notification,
    bootstrap::{Bootstrap, Exchange, Phase},
    rebuttal::DrainReason,
};

impl Protocol {
    /// Borrows the component that joins, together with the state of other components that it needs.
    fn joining(&mut self) -> (&mut Bootstrap, Exchange<'_>, &mut Rng) {
        let exchange = Exchange {
            members: &self.membership,
            links: &self.links,
            sync: self.dissemination.reconciler().sync(),
            requests: self.dissemination.reconciler().requests(),
            inboxes: self.intake.inboxes(),
        };
        (&mut self.bootstrap, exchange, &mut self.rng)
    }

    pub(super) fn poll_bootstrap(&mut self, now: Mono) {
        if self.bootstrap.next().is_none_or(|at| at > now) {
            return;
        }
        if self.local.is_leaving() {
            self.bootstrap.sleep(None);
            return;
        }

        let next_step = if !self.bootstrap.has_joined() {
            self.join(now)
        } else if self.bootstrap.is_unconfirmed() {
            self.confirm(now)
        } else {
            None
        };
        let next_seed =
            self.bootstrap.dial_seeds(&self.membership, &mut self.out, &mut self.rng, now);
        let next_heal = if self.bootstrap.has_joined() { self.heal_partition(now) } else { None };

        self.bootstrap.sleep([next_step, next_seed, next_heal].into_iter().flatten().min());
    }

    /// Advances the join. Returns the time of the next poll.
    fn join(&mut self, now: Mono) -> Option<Mono> {
        self.sync_with_contacts(now);

        // Records that seem expired may be valid, if the vote finds the local clock ahead (R20).
        let awaits_vote = self.host.clock().is_in_doubt() && self.intake.latest_expiry().is_some();
        let (bootstrap, exchange, _) = self.joining();
        if !awaits_vote && bootstrap.poll_sync(&exchange, now) {
            self.begin_probing(now);
        }

        if let Phase::Probing { .. } = self.bootstrap.phase() {
            self.review_members();
            if self.awaits_late_answer(now) {
                self.bootstrap.extend_probing(self.membership.params(), now);
            }
        }

        if let Phase::Probing { until, .. } = self.bootstrap.phase() {
            if now < until && self.liveness.awaited(&self.membership).next().is_some() {
                return Some(until);
            }
            self.on_joined(now);
            return Some(now);
        }

        if self.bootstrap.is_probing_saved_view() {
            self.probe_saved_view(now);
        }

        let (bootstrap, exchange, _) = self.joining();
        bootstrap.add_substitutes(&exchange, now);
        if bootstrap.poll_declined(&exchange, now) {
            self.out.notify(Notification::SeedsUnreachable);
        }

        let Self { bootstrap, dialer, membership, out, .. } = self;
        bootstrap.dial_contacts(dialer, membership, out, now);

        Some(now + bootstrap.poll_interval(&self.links, membership))
    }

    /// Starts a liveness check of the members in the synced view (R13).
    fn begin_probing(&mut self, now: Mono) {
        debug!("join: probing the view of {} members", self.membership.len());

        // Enter the phase first, because a newcomer reviews no members while it is syncing.
        self.bootstrap.begin_probing(now, self.membership.params());
        self.review_members();
        self.poll_liveness();

        // The real deadline is known only now that the checks are queued.
        self.bootstrap.begin_probing(self.liveness.backlog_ends(now), self.membership.params());
    }

    /// Returns `true` if a member has not answered a probe yet, although it has supplied its view, or
    /// nobody accuses it. Its answer is then more likely late than lost.
    fn awaits_late_answer(&self, now: Mono) -> bool {
        let members = &self.membership;
        let are_most_silent = self.liveness.are_most_silent(members);
        let may_wait = self.bootstrap.may_await_unaccused(are_most_silent, members.params(), now);
        let is_unaccused =
            |id| may_wait && members.ix(id).is_some_and(|ix| members.suspicion(ix).is_none());
        let is_contact = |id| self.links.contains(id) && self.bootstrap.is_synced(id);
        self.liveness.awaited(members).any(|id| is_contact(id) || is_unaccused(id))
    }

    fn on_joined(&mut self, now: Mono) {
        let is_confirmed = self.bootstrap.finish(now);
        self.set_draining(DrainReason::Joining, false, now);
        // Persist promptly, so that the contacts survive an early crash.
        self.host.persistence_mut().save_soon(now);
        self.out.notify(Notification::Joined { unconfirmed: !is_confirmed });

        if !self.liveness.has_view() {
            let Self { liveness, membership, me, .. } = self;
            let notifications = liveness.open_view(me, membership);
            self.publish(notifications);
        }

        self.membership.end_joining(self.liveness.not_live(), now);
        // Contacts announce this member to their neighbours. This member dials its own neighbours
        // once it starts monitoring them.
        self.dissemination.announcements_mut().add(self.me, None);
    }

    /// Keeps looking for contacts after joining with too few. Returns the time of the next poll.
    fn confirm(&mut self, now: Mono) -> Option<Mono> {
        self.sync_with_contacts(now);
        if self.bootstrap.poll_confirmation() {
            // A member that is rejoining reports this once it is ready.
            if self.local.is_valid() {
                self.out.notify(Notification::Joined { unconfirmed: false });
            }
            return None;
        }

        let (bootstrap, exchange, rng) = self.joining();
        let has_more = bootstrap.sample_more(&exchange, rng, now);
        if has_more {
            let Self { bootstrap, dialer, membership, out, .. } = self;
            bootstrap.dial_contacts(dialer, membership, out, now);
        }

        let should_retry = has_more || self.bootstrap.waits_for_contacts(&self.links);
        should_retry.then(|| now + self.bootstrap.poll_interval(&self.links, &self.membership))
    }

    fn sync_with_contacts(&mut self, now: Mono) {
        for contact in self.bootstrap.linked_contacts(&self.links) {
            let (bootstrap, exchange, _) = self.joining();
            let should_sync = bootstrap.poll_contact(&contact, &exchange, now);
            if !should_sync {
                continue;
            }

            debug!("join: syncing with {contact}");

            // If an earlier sync has timed out in silence, the link may be dead (R35).
            let gossip_time = self.membership.slow_gossip_time();
            if self.links.is_silent(&contact, gossip_time, now) {
                self.start_keep_alive(contact, now);
            }

            // A contact that declines now may soon have a view, or time to send it.
            self.reconcile().start_sync(contact);
            let sync = self.dissemination.reconciler_mut().sync_mut();
            sync.limit_backoff(&contact, now + gossip_time / 2);
        }
    }
}
