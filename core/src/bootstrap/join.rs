//! Decides when a member has joined, and when it can rely on its view (R16).
//!
//! It has joined when its view was compared with enough contacts, or with all that answer. It joins alone only if the
//! CA or the operator has said that there is nobody else. With too few contacts it is *unconfirmed*, and keeps trying.
//!
//! **Substitutes.** If none of its contacts answers, a member uses members that dialled it, and some that it has heard
//! of. This helps if its disk knows only members that have left since, or if its seed crashes during the first
//! exchange. Substitutes count like members that others named: the join stays unconfirmed.

use super::{Bootstrap, DIAL_DELTAS, Known};
use crate::{
    dissemination::{Requests, Sync},
    id::MemberId,
    intake::Inboxes,
    join_burst::BURST_DELTAS_MAX,
    links::Links,
    membership::Membership,
    seed::Rng,
    time::Mono,
};
use alloc::vec::Vec;
use core::time::Duration;

/// The state of the exchange of records with contacts.
#[derive(Debug)]
pub(crate) struct Exchange<'a> {
    pub(crate) members: &'a Membership,
    pub(crate) links: &'a Links,
    pub(crate) sync: &'a Sync,
    pub(crate) requests: &'a Requests,
    pub(crate) inboxes: &'a Inboxes,
}

impl Exchange<'_> {
    /// Whether a comparison is under way, or records that it found are still missing.
    fn is_running(&self, contact: &MemberId) -> bool {
        self.sync.is_running(contact) || !self.requests.is_idle(contact)
    }

    /// Whether the contact's whole view was compared, and all missing records have arrived. Then the contact itself is
    /// known too. If not, its records were all refused, for example for their dates, and the comparison says nothing.
    fn is_done(&self, contact: &MemberId) -> bool {
        self.is_idle(contact) && self.sync.is_complete(contact) && self.members.ix(contact).is_some()
    }

    fn is_idle(&self, contact: &MemberId) -> bool {
        !self.is_running(contact) && self.inboxes.is_empty_of(contact) && !self.requests.is_fallback(contact)
    }
}

/// What to do with a contact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ContactStep {
    /// Compare views.
    Compare,
    /// Close its link, because it sends nothing new. It is tried again later.
    Disconnect,
}

/// This member has joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Joined {
    /// Whether the view was compared with enough contacts.
    pub(crate) is_confirmed: bool,
}

impl Bootstrap {
    /// **Decides whether this member has joined** by now.
    pub(crate) fn poll_join(&mut self, exchange: &Exchange<'_>, now: Mono) -> Option<Joined> {
        let is_enough = self.has_enough_contacts();
        let is_settled = !is_enough && self.is_settled(exchange, now);
        let is_alone = self.synced.is_empty() && self.others == Some(0) && is_settled;
        let is_confirmed = is_enough || is_alone;
        if !(is_confirmed || is_settled && !self.is_alone()) {
            return None;
        }
        // While many members become known at once, the view is incomplete. But a peer can announce one burst after another.
        let delta = exchange.members.delta();
        let limit = *self.ready.get_or_insert(now) + delta * BURST_DELTAS_MAX;
        if now < self.burst.ends(delta).min(limit) {
            return None;
        }
        match (is_alone, is_confirmed) {
            (true, _) => mark!(R16Alone),
            (false, true) => mark!(R16Confirmed),
            (false, false) => mark!(R16Unconfirmed),
        }
        (self.joined, self.is_confirmed) = (Some(now), is_confirmed);
        if is_confirmed {
            self.pool = None;
        }
        Some(Joined { is_confirmed })
    }

    /// Whether a member that joined unconfirmed has enough contacts by now.
    pub(crate) fn poll_confirmation(&mut self) -> bool {
        let is_enough = self.has_enough_contacts();
        if is_enough {
            self.is_confirmed = true;
            self.pool = None;
        }
        is_enough
    }

    /// Whether the view was compared with enough contacts to rely on it: c, or more than half of all others if that is
    /// less. Only contacts count that the CA, the operator or an earlier run named, not those that other contacts
    /// named.
    fn has_enough_contacts(&self) -> bool {
        planted!(OneContact => return !self.synced.is_empty());
        let synced = self.synced.len();
        // If this member has more contacts than there are others, that number is outdated.
        let others = self.others.map(|others| others as usize).filter(|others| synced <= *others);
        synced >= others.map_or(self.contacts, |others| self.contacts.min(others / 2 + 1))
    }

    /// Whether every contact was tried, and the view was compared with all that answer.
    ///
    /// A contact may send a record now and then, only to keep its link. It is not waited for longer than a new link is
    /// kept. A contact that gives no sign is waited for as long as the four messages of a dial may take, Δ each, and
    /// not until the dial is given up: others already see this member as live, so nobody else watches its successors.
    fn is_settled(&self, exchange: &Exchange<'_>, now: Mono) -> bool {
        let has_substitute =
            |member: &MemberId| exchange.sync.is_busy(member) && self.referred.is_any_synced();
        let waits_for = |member: &MemberId| {
            exchange.links.is_new(member, now) && !has_substitute(member) && !self.synced.contains(member)
        };
        let delta = exchange.members.delta();
        let was_tried = |member: &MemberId, known: &Known| {
            known.was_tried
                || known.asked.is_some_and(|asked| now.since(asked) >= delta * DIAL_DELTAS)
                || self.synced.contains(member)
        };
        self.seeds.is_settled(waits_for, delta, now)
            && self.known.iter().all(|(member, known)| was_tried(member, known) && !waits_for(member))
    }

    /// Whether this member has joined, and each of its own contacts has answered its dial or has had the time to.
    pub(crate) fn has_tried_all(&self, links: &Links, delta: Duration, now: Mono) -> bool {
        let Some(joined) = self.joined else { return false };
        let was_tried = |(member, known): (&MemberId, &Known)| {
            known.was_tried
                || links.contains(member)
                || known.asked.is_none_or(|asked| now.since(asked) >= delta * DIAL_DELTAS)
        };
        now.since(joined) >= delta * DIAL_DELTAS
            || self.seeds.is_settled(|_| false, delta, now) && self.known.iter().all(was_tried)
    }

    /// The contacts with a link.
    pub(crate) fn linked_contacts(&self, links: &Links) -> Vec<MemberId> {
        links.peers().filter(|id| self.is_contact(id)).copied().collect()
    }

    /// Whether a contact with a link has not been compared yet.
    pub(crate) fn waits_for_contacts(&self, links: &Links) -> bool {
        links.peers().any(|id| self.is_contact(id) && !self.synced.contains(id))
    }

    /// Continues the exchange with a contact. Returns what to do next.
    ///
    /// Views are compared with one contact at a time, because two of them would show mostly the same. A slow one does
    /// not hold up the others.
    pub(crate) fn poll_contact(
        &mut self,
        contact: &MemberId,
        exchange: &Exchange<'_>,
        now: Mono,
    ) -> Option<ContactStep> {
        let stands_in = !self.is_own_contact(contact);
        if self.synced.contains(contact) || stands_in && self.referred.is_synced(contact) {
            return None;
        }
        let delta = exchange.members.delta();
        if exchange.is_done(contact) {
            if stands_in {
                self.referred.on_synced(contact);
            } else {
                self.synced.insert(*contact);
                self.seeds.on_useful(contact);
            }
            return None;
        }
        let is_useless = exchange.links.useless_for(contact, now) > delta * 2;
        if planted!(StallerKept => false, else is_useless) {
            return Some(ContactStep::Disconnect);
        }
        let is_another = now.since(self.sync_begun) < delta / 4
            && exchange.links.peers().any(|id| self.is_contact(id) && exchange.is_running(id));
        if !exchange.is_idle(contact) || is_another {
            return None;
        }
        self.on_sync(now);
        Some(ContactStep::Compare)
    }

    /// No contact answers. Makes more members of the earlier view contacts, because most may have left since. When all
    /// were tried, uses substitutes, and returns them.
    pub(crate) fn find_more(&mut self, exchange: &Exchange<'_>, rng: &mut Rng, now: Mono) -> Vec<MemberId> {
        let mut found = Vec::new();
        if !self.synced.is_empty() || self.next_draw > now {
            return found;
        }
        mark!(R16More);
        if self.pool.is_none() && self.is_settled(exchange, now) {
            self.known.values_mut().for_each(|known| *known = Known::default());
            found = self.use_substitutes(exchange, rng);
        }
        self.next_draw = now + exchange.members.delta() * 2;
        self.draw(self.contacts, rng);
        found
    }

    fn use_substitutes(&mut self, exchange: &Exchange<'_>, rng: &mut Rng) -> Vec<MemberId> {
        let Exchange { members, links, .. } = exchange;
        self.referred.retry();
        let is_stranger = |id: &&MemberId| !self.is_contact(id) && **id != self.me;
        let live = members.iter().filter(|(_, ix)| members.is_live(*ix)).map(|(id, _)| id);
        let mut heard: Vec<MemberId> = live.filter(is_stranger).copied().collect();
        rng.draw(&mut heard, self.contacts);
        let mut others: Vec<MemberId> = links.callers().filter(is_stranger).copied().collect();
        others.extend(heard);
        others.iter().for_each(|id| self.referred.add(*id, id.prefix()));
        others
    }

    /// Makes more members of the earlier view contacts while the join is unconfirmed. Returns whether any are left.
    pub(crate) fn draw_more(&mut self, exchange: &Exchange<'_>, rng: &mut Rng, now: Mono) -> bool {
        if self.pool.is_none() {
            return false;
        }
        if self.is_settled(exchange, now) {
            self.draw(self.contacts, rng);
        }
        true
    }
}
