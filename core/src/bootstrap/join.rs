//! Decides when a member has joined, and when it can rely on its view (R9).
//!
//! A member has joined once it has synced its view with enough contacts, or with all contacts that
//! respond. It joins alone only if the CA or the operator has stated that there are no other
//! members. With too few contacts, the join is *unconfirmed* and the member keeps trying.
//!
//! **Newcomers as contacts.** A contact may itself be a newcomer, which knows only the members that have dialled it.
//! Such a member declines syncs until it has a view. Every view thus descends from a member that was allowed to
//! start a cluster.
//!
//! **Substitutes.** If none of its contacts completes a sync, a member falls back on any peer with a link:
//! those that dialled it, and the members of its view that answered a probe. This helps if all
//! members in its saved view have since left, or if its seed crashes during the first exchange.
//! Substitutes are treated like referred members, so the join stays unconfirmed.

use super::{Bootstrap, DIAL_GOSSIP_TIMES, Known};
use crate::{
    MemberId, Mono, Rng,
    dissemination::{Requests, Sync},
    intake::Inboxes,
    links::{KEEP_GOSSIP_TIMES, Links},
    membership::Membership,
    monitor::join_burst::BURST_GOSSIP_TIMES_MAX,
    params::Params,
};
use alloc::vec::Vec;
use core::time::Duration;

/// Time for which contacts may decline to sync before the application is warned, in gossip times. In a mass
/// start, most contacts decline at first.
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
    },
    Joined {
        at: Mono,
    },
}

impl Bootstrap {
    /// Returns `true` if no view has been synced yet.
    pub(crate) fn is_probing_saved_view(&self) -> bool {
        self.synced.is_empty() && !self.referred.is_any_synced()
    }

    /// Returns `true` if the member knows the cluster, rather than only the peers to which it has had a link.
    pub(crate) fn has_view(&self) -> bool {
        self.has_joined() || self.has_saved_view || !self.is_probing_saved_view()
    }

    /// Returns `true` if peers may sync with this member, because it has a view or may start a cluster.
    pub(crate) fn may_share_view(&self) -> bool {
        let may_share_seeds = !self.has_ca && self.others.is_none();
        self.has_view() || self.is_only_member() || may_share_seeds
    }

    /// Returns `true` if the member has no link over which it can expect a view.
    pub(crate) fn is_isolated(&self, links: &Links, sync: &Sync) -> bool {
        let mut contacts = links.peers().filter(|peer| self.is_contact(peer));
        links.is_empty() || (!self.has_view() && contacts.all(|contact| sync.is_busy(contact)))
    }

    /// Returns `true`, at most once, if the application should learn that the only contacts that respond
    /// decline to sync.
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

        let has_tried_all = || !self.is_stuck() && self.is_settled(exchange, now);
        let gossip_time = exchange.members.slow_gossip_time();

        let is_overdue = self.sync_deadline(gossip_time).is_some_and(|at| now >= at);
        if !self.has_enough_contacts() && !is_overdue && !has_tried_all() {
            return false;
        }

        if self.phase == Phase::Syncing {
            self.phase = Phase::Settling { since: now };
        }
        let Phase::Settling { since } = self.phase else { return false };
        now >= self.burst.ends(gossip_time).min(since + gossip_time * BURST_GOSSIP_TIMES_MAX)
    }

    /// Returns the time at which the join stops waiting for further contacts, or `None` if the
    /// member cannot join yet.
    fn sync_deadline(&self, gossip_time: Duration) -> Option<Mono> {
        match self.first_synced.or_else(|| self.substituted_since()) {
            Some(at) => Some(at + gossip_time * DIAL_GOSSIP_TIMES),
            None => self.alone_since.map(|at| at + gossip_time * KEEP_GOSSIP_TIMES),
        }
    }

    /// Returns the time of the first link, if a substitute has supplied the view.
    fn substituted_since(&self) -> Option<Mono> {
        self.first_linked.filter(|_| self.referred.is_any_synced())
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
        self.phase = Phase::Probing { until: last_start + params.stretch(params.train_duration()) };
    }

    /// Completes the join. Returns `true` if it is confirmed.
    pub(crate) fn finish(&mut self, now: Mono) -> bool {
        let is_first = self.synced.is_empty() && self.is_only_member();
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

    /// Returns `true` if the view has been synced with enough contacts to be trusted. That takes
    /// the required number of contacts, or a majority of the other members if that is fewer. Only
    /// direct contacts (from the CA, the operator or a previous generation) count; referred
    /// contacts do not.
    fn has_enough_contacts(&self) -> bool {
        let synced = self.synced.len();

        // Ignore the member count if it is below the number of synced contacts, since it must be
        // stale.
        let others = self.others.map(|others| others as usize).filter(|others| synced <= *others);
        let needed = others.map_or(self.contacts, |others| self.contacts.min(others / 2 + 1));
        synced >= needed
    }

    /// Returns `true` if every contact has been tried, and the view has been synced with all that
    /// responded. Contacts can prevent this by replacing their links, so every caller also needs a
    /// deadline.
    ///
    /// A contact may never complete its sync, so it is only given the minimum lifetime
    /// of a new link. An unresponsive contact is given four gossip times (one for each
    /// message of a dial) rather than the full dial timeout, because peers already consider this
    /// member live and no other member is monitoring its successors.
    fn is_settled(&self, exchange: &Exchange<'_>, now: Mono) -> bool {
        let gossip_time = exchange.members.slow_gossip_time();

        let has_substitute =
            |member: &MemberId| exchange.sync.is_busy(member) && self.referred.is_any_synced();
        let waits_for = |member: &MemberId| {
            exchange.links.is_new(member, gossip_time, now)
                && !has_substitute(member)
                && !self.synced.contains(member)
        };

        let was_tried = |member: &MemberId, known: &Known| {
            known.was_tried
                || known
                    .first_dialed
                    .is_some_and(|at| now.since(at) >= gossip_time * DIAL_GOSSIP_TIMES)
                || self.synced.contains(member)
        };

        self.seeds.is_settled(waits_for, |member| self.synced.contains(member), gossip_time, now)
            && self
                .known
                .iter()
                .all(|(member, known)| was_tried(member, known) && !waits_for(member))
    }

    /// Returns the contacts that have a link.
    pub(crate) fn linked_contacts(&self, links: &Links) -> Vec<MemberId> {
        links.peers().filter(|id| self.is_contact(id)).copied().collect()
    }

    /// Returns `true` if a sync with any linked contact is still outstanding.
    pub(crate) fn waits_for_contacts(&self, links: &Links) -> bool {
        links.peers().any(|id| self.is_contact(id) && !self.synced.contains(id))
    }

    /// Returns `true` if the view has been synced with a direct contact or a substitute.
    fn is_synced(&self, contact: &MemberId) -> bool {
        self.synced.contains(contact)
            || (!self.is_direct_contact(contact) && self.referred.is_synced(contact))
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
        if self.is_synced(contact) {
            return false;
        }

        if exchange.is_done(contact) {
            if self.is_direct_contact(contact) {
                self.synced.insert(*contact);
                self.first_synced.get_or_insert(now);
                self.seeds.on_useful(contact);
            } else {
                self.referred.on_synced(contact);
            }
            return false;
        }

        let gossip_time = exchange.members.slow_gossip_time();
        let is_other_running = self.latest_sync.is_some_and(|(other, started)| {
            now.since(started) < gossip_time / 4 && exchange.is_running(&other)
        });
        if !exchange.is_idle(contact) || is_other_running {
            return false;
        }

        if self.sync_started.insert(*contact) {
            self.latest_sync = Some((*contact, now));
        }
        true
    }

    /// Finds more contacts when none responds.
    pub(crate) fn find_more(&mut self, exchange: &Exchange<'_>, now: Mono) {
        if !self.is_probing_saved_view() || self.next_search > now {
            return;
        }

        mark!(R9More);
        self.next_search = now + exchange.members.gossip_time() * 2;
        let is_early =
            self.first_linked.is_none_or(|at| now.since(at) < exchange.members.slow_gossip_time());
        if !self.is_confirmed && is_early && !self.is_settled(exchange, now) {
            return;
        }

        let is_candidate = |id: &MemberId| !self.is_direct_contact(id);
        let substitutes: Vec<MemberId> =
            exchange.links.peers().copied().filter(is_candidate).collect();

        self.referred.retry();
        for id in substitutes {
            self.referred.add(id, id.prefix());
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

        let timeout = exchange.members.slow_gossip_time() * KEEP_GOSSIP_TIMES;
        let waiting_since = self.last_sample.or_else(|| self.joined());
        let is_overdue = waiting_since.is_some_and(|at| now.since(at) >= timeout);
        if is_overdue || self.is_settled(exchange, now) {
            self.last_sample = Some(now);
            self.sample_contacts(self.contacts, rng);
        }
        true
    }
}
