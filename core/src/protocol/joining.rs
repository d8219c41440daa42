//! Joins the network and reconnects to members that are down (R16).

use super::Protocol;
use crate::{
    api::{
        action::{DisconnectReason, Notification},
        event::Lane,
    },
    bootstrap::{ContactStep, Exchange, Joined, send_down_report},
    id::MemberId,
    links::Purpose,
    membership::Ix,
    time::Mono,
    wire::{DownEntry, Frame},
};
use alloc::vec::Vec;

/// Borrows the record exchange state that `Bootstrap` needs.
macro_rules! exchange {
    ($member:ident) => {
        &Exchange {
            members: &$member.membership,
            links: &$member.links,
            sync: &$member.sync,
            requests: &$member.requests,
            inboxes: &$member.inboxes,
        }
    };
}

impl Protocol {
    pub(super) fn poll_bootstrap(&mut self, now: Mono) {
        if self.bootstrap.next().is_none_or(|at| at > now) {
            return;
        }
        if self.own.is_leaving() {
            return self.bootstrap.sleep(None);
        }
        if self.heal.paused_until().is_some_and(|until| until <= now) {
            self.resume_ages(now);
        }
        let mut next = [self.heal.paused_until(), None, None, None];
        if !self.bootstrap.has_joined() {
            next[1] = self.join(now);
        } else if self.bootstrap.is_unconfirmed() {
            next[1] = self.confirm(now);
        }
        next[2] = self.bootstrap.dial_seeds(&self.membership, &mut self.out, &mut self.rng, now);
        if self.bootstrap.has_joined() {
            next[3] = self.reach_down(now);
        }
        self.bootstrap.sleep(next.into_iter().flatten().min());
    }

    /// Advances the join. Returns the time of the next check.
    fn join(&mut self, now: Mono) -> Option<Mono> {
        self.sync_with_contacts(now);
        if let Some(joined) = self.bootstrap.poll_join(exchange!(self), now) {
            self.on_joined(joined, now);
            return None;
        }
        for member in self.bootstrap.find_more(exchange!(self), &mut self.rng, now) {
            self.links.on_useful(&member, now);
        }
        let Self { bootstrap, dialer, membership, out, .. } = self;
        bootstrap.dial_contacts(dialer, membership, out, now);
        bootstrap.dial_referred(dialer, membership, out, now);
        // Poll less often without links: a new link triggers a wake-up anyway, and members waiting
        // for a busy seed must not take CPU time from members that are joining.
        let checks_per_delta = if self.links.is_empty() { 2 } else { 16 };
        Some(now + self.membership.delta() / checks_per_delta)
    }

    fn on_joined(&mut self, joined: Joined, now: Mono) {
        let doubts =
            self.down_reports.doubts(&self.membership, self.bootstrap.join_at(self.now.wall));
        if !doubts.is_empty() {
            self.decide_reports(now);
        }
        self.remembered.presume(&doubts, self.my_ix, &mut self.membership, self.now);
        self.membership.end_joining(now);
        // Persist promptly, so that the contacts survive an early crash.
        self.persistence.save_soon(now);
        self.out.notify(Notification::Joined { unconfirmed: !joined.is_confirmed });
        self.heal.start(self.membership.params().heal_period, now);
        // Contacts announce this member to their neighbours. This member dials its own neighbours
        // once it starts monitoring them.
        self.announcements.add(self.me, None);
    }

    /// Requests a peer's list of down members, if that report is still needed.
    pub(super) fn request_down_report(&mut self, peer: MemberId) {
        if self.down_reports.wants(&peer, self.bootstrap.is_contact(&peer)) {
            self.out.send(peer, Lane::Sync, Frame::DownAsk.encode());
        }
    }

    pub(super) fn on_down_request(&mut self, from: MemberId, now: Mono) {
        // An empty report would count as a vote.
        if !self.bootstrap.has_joined() {
            return;
        }
        self.uploads().grant_supply(from);
        if self.out.quota().remaining(&from, Purpose::Other, now) == 0 {
            return self.reply_busy(from, now);
        }
        // R11: building the report requires a pass over all members.
        self.work.charge(from, self.membership.len() as u64, self.links.len(), now);
        send_down_report(from, &self.membership, &self.remembered, &mut self.out, now);
    }

    pub(super) fn on_down_report(&mut self, from: MemberId, page: &[DownEntry]) {
        self.down_reports.on_page(from, self.bootstrap.is_contact(&from), page);
    }

    /// Resolves the state of members that were presumed dead when the local member joined (R16).
    pub(super) fn review_presumed(&mut self, now: Mono) {
        if self.remembered.is_review_due(now) {
            self.decide_reports(now);
            let confirmed = self.down_reports.take_confirmed(&self.membership);
            self.adopt_down(confirmed, now);
            self.remembered.review(self.my_ix, &mut self.membership, now);
        }
    }

    /// Marks down the members that all contacts report as down, once every contact has been tried
    /// (R16).
    fn decide_reports(&mut self, now: Mono) {
        if !self.down_reports.is_collecting() {
            return;
        }
        if self.bootstrap.has_tried_all(&self.links, self.membership.delta(), now)
            && let Some(down) = self.down_reports.decide(&self.membership)
        {
            self.adopt_down(down, now);
        }
        // Request second opinions, and retry contacts that were joining or busy.
        for peer in self.links.peers().copied().collect::<Vec<_>>() {
            self.request_down_report(peer);
        }
    }

    /// Marks down the members that peers reported as down, unless there is local evidence to the
    /// contrary.
    fn adopt_down(&mut self, mut down: Vec<Ix>, now: Mono) {
        down.retain(|ix| {
            let id = self.membership.id(*ix);
            id != self.me && !self.links.contains(&id) && self.remembered.is_unannounced(&id)
        });
        for ix in &down {
            self.remembered.on_change(self.membership.id(*ix));
        }
        self.membership.adopt_down(&down, now);
    }

    /// Keeps looking for contacts after joining with too few. Returns the time of the next check.
    fn confirm(&mut self, now: Mono) -> Option<Mono> {
        self.sync_with_contacts(now);
        if self.bootstrap.poll_confirmation() {
            // A member that is rejoining reports this once it is ready.
            if self.validity == super::Validity::Valid {
                self.out.notify(Notification::Joined { unconfirmed: false });
            }
            return None;
        }
        let has_more = self.bootstrap.sample_more(exchange!(self), &mut self.rng, now);
        if has_more {
            let Self { bootstrap, dialer, membership, out, .. } = self;
            bootstrap.dial_contacts(dialer, membership, out, now);
        }
        let should_retry = has_more || self.bootstrap.waits_for_contacts(&self.links);
        should_retry.then(|| now + self.membership.delta() / 4)
    }

    fn sync_with_contacts(&mut self, now: Mono) {
        for contact in self.bootstrap.linked_contacts(&self.links) {
            if !self.links.contains(&contact) {
                continue;
            }
            // A member may already have been connected when it was selected as a contact.
            if self.bootstrap.is_known(&contact) {
                self.down_reports.on_direct_contact(contact);
            }
            match self.bootstrap.poll_contact(&contact, exchange!(self), now) {
                Some(ContactStep::Compare) => self.start_sync(contact, now),
                Some(ContactStep::Disconnect) if !self.has_messages(&contact) => {
                    self.disconnect(contact, DisconnectReason::Idle)
                }
                Some(ContactStep::Disconnect) | None => {}
            }
        }
    }

    /// Tries to reach members that are down. Returns the time of the next attempt.
    fn reach_down(&mut self, now: Mono) -> Option<Mono> {
        let (attempts, next) = self.heal.poll(&self.membership, &self.out, &mut self.rng, now);
        if let Some(member) = attempts.dial {
            self.dialer.dial(member, &self.membership, &mut self.out, now);
        }
        if let Some(member) = attempts.ping {
            self.ping(member, now);
        }
        next
    }

    /// Syncs with a member that was down and is responding again. Accusation ageing is paused
    /// during the sync (R4).
    pub(super) fn sync_after_heal(&mut self, member: MemberId, now: Mono) {
        if self.bootstrap.has_joined() && self.heal.pause(member, self.membership.delta(), now) {
            self.membership.pause_ages(now);
            if let Some(until) = self.heal.paused_until() {
                self.bootstrap.wake_by(until);
            }
        }
        self.start_sync(member, now);
    }

    pub(super) fn resume_ages(&mut self, now: Mono) {
        if self.heal.resume(now) {
            self.membership.resume_ages(now);
        }
    }
}
