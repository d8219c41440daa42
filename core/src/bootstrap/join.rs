//! Decides when a member has joined, and when it can rely on its view (R9).
//!
//! A member has joined once it has synced its view with enough contacts, or with all contacts that
//! respond. It joins alone only if the CA or the operator has stated that there are no other
//! members. With too few contacts, the join is *unconfirmed* and the member keeps trying.
//!
//! **Newcomers as contacts.** A contact may itself be a newcomer, which knows only the members that
//! have dialled it. Such a member declines syncs until it has a view. Every view thus descends from
//! a member that was allowed to start a cluster.
//!
//! **Substitutes.** If none of its contacts completes a sync, a member falls back on any peer with
//! a link: those that dialled it, and the members of its view that answered a probe. This helps if
//! all members in its saved view have since left, or if its seed crashes during the first exchange.
//! Substitutes are treated like referred members, so the join stays unconfirmed.

use super::{Bootstrap, DIAL_GOSSIP_TIMES, contacts::Progress};
use crate::{
    MemberId, Mono, Rng,
    dissemination::{Requests, Sync},
    intake::Inboxes,
    limits::PAUSE_SLOWDOWN_MAX,
    links::Links,
    membership::Membership,
    monitor::join_burst::BURST_GOSSIP_TIMES_MAX,
    params::Params,
};
use alloc::vec::Vec;
use core::time::Duration;

/// Time for which contacts may decline to sync before the application is warned, in gossip times.
/// In a mass start, most contacts decline at first.
const DECLINED_GOSSIP_TIMES: u32 = 8;

/// The state of the record exchange with contacts.
#[derive(Debug)]
pub(crate) struct Exchange<'a> {
    pub(crate) members: &'a Membership,
    pub(crate) links: &'a Links,
    pub(crate) sync: &'a Sync,
    pub(crate) requests: &'a Requests,
    pub(crate) inboxes: &'a Inboxes,
}

impl Exchange<'_> {
    /// Returns `true` if a sync with `contact` is in progress, or the records that it found have
    /// not all arrived.
    fn is_running(&self, contact: &MemberId) -> bool {
        self.sync.is_running(contact) || !self.requests.is_idle(contact)
    }

    /// Returns `true` if the sync with the contact is complete, all missing records have arrived,
    /// and the contact itself is known. An unknown contact means that all of its records were
    /// rejected (for example because of their timestamps), so the sync is meaningless.
    fn is_done(&self, contact: &MemberId) -> bool {
        self.is_idle(contact)
            && self.sync.is_complete(contact)
            && self.members.ix(contact).is_some()
    }

    fn is_idle(&self, contact: &MemberId) -> bool {
        !self.is_running(contact)
            && self.inboxes.is_empty_for(contact)
            && !self.requests.is_fallback(contact)
    }
}

/// The phases of a join, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The view is being synced with the contacts.
    Syncing,
    /// The view is synced, but is incomplete during a burst of new members. The wait is bounded,
    /// because a peer can announce bursts indefinitely.
    Settling {
        since: Mono,
    },
    /// The members of the view have until this time to answer their first probes (R13).
    Probing {
        until: Mono,
        /// Whether the phase has been extended for a slow path, which happens at most once.
        is_extended: bool,
    },
    Joined {
        at: Mono,
    },
}

impl Bootstrap {
    /// Returns `true` if no view has been synced yet.
    pub(crate) fn is_probing_saved_view(&self) -> bool {
        self.first_synced.is_none()
    }

    /// Returns `true` if the member knows the cluster, rather than only the peers to which it has
    /// had a link.
    pub(crate) fn has_view(&self) -> bool {
        self.has_joined() || self.has_saved_view || !self.is_probing_saved_view()
    }

    /// Returns `true` if peers may sync with this member, because it has a view or may start a
    /// cluster.
    pub(crate) fn may_share_view(&self) -> bool {
        let may_share_seeds = !self.has_ca && self.others.is_none();
        self.has_view() || self.is_only_member() || may_share_seeds
    }

    /// Returns `true` if the member has no link over which it can expect a view.
    pub(crate) fn is_isolated(&self, links: &Links, sync: &Sync) -> bool {
        let mut contacts = links.peers().filter(|peer| self.is_contact(peer));
        links.is_empty() || (!self.has_view() && contacts.all(|contact| sync.has_declined(contact)))
    }

    /// Returns `true`, at most once, if the application should learn that the only contacts that
    /// respond decline to sync.
    pub(crate) fn poll_declined(&mut self, exchange: &Exchange<'_>, now: Mono) -> bool {
        let timeout = exchange.members.slow_gossip_time() * DECLINED_GOSSIP_TIMES;
        let has_waited = self.first_linked.is_some_and(|at| now.since(at) >= timeout);
        has_waited
            && self.is_stuck()
            && self.is_isolated(exchange.links, exchange.sync)
            && self.seeds.take_report()
    }

    /// Returns `true` if the member cannot join until another member responds.
    fn is_stuck(&self) -> bool {
        self.is_probing_saved_view() && !self.is_only_member()
    }

    /// Advances through the first two phases. Returns `true` once the view is ready to be probed.
    pub(crate) fn poll_sync(&mut self, exchange: &Exchange<'_>, now: Mono) -> bool {
        if !exchange.links.is_empty() {
            self.first_linked.get_or_insert(now);
        }
        self.alone_since = self.is_only_member().then(|| self.alone_since.unwrap_or(now));

        let is_over = self.sync_deadline(exchange).is_some_and(|at| now >= at);
        if !self.has_enough_contacts() && !is_over {
            return false;
        }

        if self.phase == Phase::Syncing {
            debug!(
                "join: synced with {} contacts, waiting for the view to settle",
                self.contacts.synced()
            );
            self.phase = Phase::Settling { since: now };
        }
        let Phase::Settling { since } = self.phase else { return false };
        let gossip_time = exchange.members.slow_gossip_time();
        now >= self.burst.ends(gossip_time).min(since + gossip_time * BURST_GOSSIP_TIMES_MAX)
    }

    /// Returns the time at which the join stops waiting for further contacts, or `None` if the
    /// member cannot join yet.
    ///
    /// The wait is shorter than a dial's timeout, because peers already consider this member live,
    /// and no other member is monitoring its successors.
    fn sync_deadline(&self, exchange: &Exchange<'_>) -> Option<Mono> {
        let since = self.first_synced.or(self.alone_since)?;
        let gossip_time = exchange.members.slow_gossip_time();

        let is_responding = exchange.links.peers().any(|peer| self.awaits_sync(peer, exchange));
        let is_dialing = self.seeds.has_untried() || self.contacts.awaits_saved();
        if !is_responding && !is_dialing {
            return Some(since);
        }

        // A silent contact is unlikely to add much to these views. It still gets three round trips,
        // because the contacts that have synced may be nearby newcomers.
        let has_majority = self.seeds.has_majority(|member| self.contacts.is_synced(member));
        let has_good_view = self.first_synced.is_some() && (has_majority || self.has_saved_view);
        if has_good_view && !is_responding {
            return Some(since + gossip_time / 2);
        }

        Some(since + gossip_time * DIAL_GOSSIP_TIMES)
    }

    /// Returns `true` if `peer` is a direct contact that has yet to be synced. A contact that
    /// declines is excused once a referred member has supplied the view.
    fn awaits_sync(&self, peer: &MemberId, exchange: &Exchange<'_>) -> bool {
        let is_replaced = || {
            exchange.sync.has_declined(peer)
                && self.contacts.iter().any(|contact| !contact.is_direct() && contact.is_synced())
        };

        let contact = self.contacts.get(peer);
        contact.is_some_and(|contact| contact.is_direct() && !contact.is_synced()) && !is_replaced()
    }

    /// Returns the interval between the steps of a join, or of its confirmation.
    pub(crate) fn poll_interval(&self, links: &Links, members: &Membership) -> Duration {
        let gossip_time = members.params().stretch(members.gossip_time());

        if self.has_joined() {
            gossip_time / 4
        } else if links.is_empty() {
            // A new link triggers a wake-up anyway, and members that wait for a busy seed must not
            // take CPU time from members that are joining.
            gossip_time / 2
        } else {
            gossip_time / 16
        }
    }

    /// Gives the members of the view one probe train to answer, from the start of the last check.
    pub(crate) fn begin_probing(&mut self, last_start: Mono, params: &Params) {
        let until = last_start + params.stretch(params.train_duration());
        self.phase = Phase::Probing { until, is_extended: false };
    }

    /// Extends the probing phase from one probe train to a whole liveness check, if the train has
    /// ended.
    pub(crate) fn extend_probing(&mut self, params: &Params, now: Mono) {
        if let Phase::Probing { until, is_extended: false } = self.phase
            && now >= until
        {
            let pause = params.train_interval() * params.slowdown.min(PAUSE_SLOWDOWN_MAX);
            self.phase = Phase::Probing { until: until + pause, is_extended: true };
        }
    }

    /// Completes the join. Returns `true` if it is confirmed.
    pub(crate) fn finish(&mut self, now: Mono) -> bool {
        let is_first = self.contacts.synced() == 0 && self.is_only_member();
        self.phase = Phase::Joined { at: now };
        self.is_confirmed = is_first;
        self.poll_confirmation();

        match (is_first, self.is_confirmed) {
            (true, _) => mark!(R9Alone),
            (false, true) => mark!(R9Confirmed),
            (false, false) => mark!(R9Unconfirmed),
        }

        if self.is_confirmed {
            self.pool = None;
        }
        self.is_confirmed
    }

    /// Confirms the join once the view has been synced with enough contacts. Returns `true` if the
    /// join is confirmed.
    pub(crate) fn poll_confirmation(&mut self) -> bool {
        let is_enough = self.has_enough_contacts();
        if is_enough {
            self.is_confirmed = true;
            self.pool = None;
        }
        is_enough
    }

    /// Returns `true` if the join may wait for a silent member that nobody accuses.
    pub(crate) fn may_await_unaccused(
        &self,
        are_most_silent: bool,
        params: &Params,
        now: Mono,
    ) -> bool {
        let is_late = |since: Mono| now > since + params.stretch(params.patience);

        // The first members to return after an outage have had no time to accuse the others, but have
        // been dialling them since their start.
        if self.has_saved_view && !self.has_enough_contacts() {
            return !is_late(self.started);
        }

        // An attacker that has delayed the sync must not add a second wait by hiding an accusation.
        are_most_silent || !self.first_synced.is_some_and(is_late)
    }

    /// Returns `true` if the view has been synced with enough contacts to be trusted. That takes
    /// the required number of contacts, or a majority of the other members if that is fewer. Only
    /// direct contacts (from the CA, the operator or a previous generation) count; referred
    /// contacts do not.
    fn has_enough_contacts(&self) -> bool {
        let synced = self.contacts.synced();

        // Ignore the member count if it is below the number of synced contacts, since it must be
        // stale.
        let others = self.others.map(|others| others as usize).filter(|others| synced <= *others);
        let needed = others.map_or(self.required, |others| self.required.min(others / 2 + 1));
        synced >= needed
    }

    /// Returns `true` if `member` is a contact with which the view has been synced.
    pub(crate) fn is_synced(&self, member: &MemberId) -> bool {
        self.contacts.is_synced(member)
    }

    /// Returns the contacts that have a link.
    pub(crate) fn linked_contacts(&self, links: &Links) -> Vec<MemberId> {
        links.peers().filter(|id| self.is_contact(id)).copied().collect()
    }

    /// Returns `true` if a sync with any linked contact is still outstanding.
    pub(crate) fn waits_for_contacts(&self, links: &Links) -> bool {
        links.peers().any(|id| self.is_contact(id) && !self.contacts.is_synced(id))
    }

    /// Advances the exchange with a contact. Returns `true` if a sync should start.
    ///
    /// Contacts are synced one at a time, because concurrent syncs would yield mostly the same
    /// records. Only a contact's first sync holds up the others, and for at most a quarter of the
    /// gossip time.
    pub(crate) fn poll_contact(
        &mut self,
        contact: &MemberId,
        exchange: &Exchange<'_>,
        now: Mono,
    ) -> bool {
        if self.contacts.is_synced(contact) {
            return false;
        }

        if exchange.is_done(contact) {
            self.contacts.set(contact, Progress::Synced);
            self.first_synced.get_or_insert(now);
            self.seeds.on_useful(contact);
            return false;
        }

        let gossip_time = exchange.members.slow_gossip_time();
        let is_other_running = self.latest_sync.is_some_and(|(other, started)| {
            now.since(started) < gossip_time / 4 && exchange.is_running(&other)
        });
        if !exchange.is_idle(contact) || is_other_running {
            return false;
        }

        let is_first = self.contacts.set(contact, Progress::Syncing);
        if is_first {
            self.latest_sync = Some((*contact, now));
        }
        true
    }

    /// Makes every linked peer a contact, if no view has arrived within a gossip time of the first
    /// link.
    pub(crate) fn add_substitutes(&mut self, exchange: &Exchange<'_>, now: Mono) {
        let gossip_time = exchange.members.slow_gossip_time();
        let has_waited = self.first_linked.is_some_and(|at| now.since(at) >= gossip_time);
        if !has_waited || self.first_synced.is_some() {
            return;
        }

        mark!(R9More);
        for peer in exchange.links.peers() {
            self.contacts.refer(*peer, peer.prefix());
        }
    }

    /// Samples more contacts from the previous view while the join is unconfirmed. Returns `true`
    /// if any candidates remain.
    pub(crate) fn sample_more(
        &mut self,
        exchange: &Exchange<'_>,
        rng: &mut Rng,
        now: Mono,
    ) -> bool {
        if self.pool.is_none() {
            return false;
        }

        let timeout = exchange.members.slow_gossip_time() * DIAL_GOSSIP_TIMES;
        let waiting_since = self.last_sample.or_else(|| self.joined());
        let is_overdue = waiting_since.is_some_and(|at| now.since(at) >= timeout);
        if is_overdue || !self.contacts.awaits_saved() {
            self.last_sample = Some(now);
            self.sample_contacts(self.required, rng);
        }
        true
    }
}
