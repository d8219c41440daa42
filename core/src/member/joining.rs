//! Joins the network, and reaches members that are down (R16).

use super::Member;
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

/// What [`Bootstrap`] needs to know about the exchange of records with contacts.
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

impl Member {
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

    /// Continues to join. Returns when to check again.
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
        // A new link wakes it. Members that wait for a busy seed must not take the CPU time from those that are joining.
        let checks_per_delta = if self.links.is_empty() { 2 } else { 16 };
        Some(now + self.membership.delta() / checks_per_delta)
    }

    fn on_joined(&mut self, joined: Joined, now: Mono) {
        let doubts = self.down_reports.doubts(&self.membership, self.bootstrap.join_at(self.now.wall));
        if !doubts.is_empty() {
            self.decide_reports(now);
        }
        self.remembered.presume(&doubts, self.my_ix, &mut self.membership, self.now);
        self.membership.end_joining(now);
        // If this member crashes soon, it must still know its contacts.
        self.persistence.save_soon(now);
        self.out.notify(Notification::Joined { unconfirmed: !joined.is_confirmed });
        self.heal.start(self.membership.params().heal_period, now);
        // Contacts announce this member to their neighbours. It dials its own when it first watches them.
        self.announcements.add(self.me, None);
    }

    /// Asks a peer which members are down, if its report is wanted.
    pub(super) fn ask_for_down(&mut self, peer: MemberId) {
        if self.down_reports.wants(&peer, self.bootstrap.is_contact(&peer)) {
            self.out.send(peer, Lane::Sync, Frame::DownAsk.encode());
        }
    }

    pub(super) fn on_down_ask(&mut self, from: MemberId, now: Mono) {
        // An empty report would count as a vote.
        if !self.bootstrap.has_joined() {
            return;
        }
        self.grant_supply(from, now);
        if self.out.quota().left(&from, Purpose::Other, now) == 0 {
            return self.put_off(from, now);
        }
        // R11: the report takes a pass over all members.
        self.work.charge(from, self.membership.len() as u64, self.links.len(), now);
        send_down_report(from, &self.membership, &self.remembered, &mut self.out, now);
    }

    pub(super) fn on_down_report(&mut self, from: MemberId, page: &[DownEntry]) {
        self.down_reports.on_page(from, self.bootstrap.is_contact(&from), page);
    }

    /// R16: settles the state of members that were presumed dead when this one joined.
    pub(super) fn review_presumed(&mut self, now: Mono) {
        if self.remembered.is_review_due(now) {
            self.decide_reports(now);
            let confirmed = self.down_reports.take_confirmed(&self.membership);
            self.adopt_down(confirmed, now);
            self.remembered.review(self.my_ix, &mut self.membership, now);
        }
    }

    /// R16: puts members down that all contacts report, once no correct contact can be missing.
    fn decide_reports(&mut self, now: Mono) {
        if !self.down_reports.is_collecting() {
            return;
        }
        if self.bootstrap.has_tried_all(&self.links, self.membership.delta(), now)
            && let Some(down) = self.down_reports.decide(&self.membership)
        {
            self.adopt_down(down, now);
        }
        // For second opinions, and for the reports of contacts that were joining or busy.
        for peer in self.links.peers().copied().collect::<Vec<_>>() {
            self.ask_for_down(peer);
        }
    }

    /// Puts members down that others have reported, unless this member knows better.
    fn adopt_down(&mut self, mut down: Vec<Ix>, now: Mono) {
        down.retain(|ix| {
            let id = self.membership.id(*ix);
            id != self.me && !self.links.contains(&id) && self.remembered.is_unannounced(&id)
        });
        down.iter().for_each(|ix| self.remembered.on_change(self.membership.id(*ix)));
        self.membership.adopt_down(&down, now);
    }

    /// A member that joined with too few contacts keeps trying. Returns when to check again.
    fn confirm(&mut self, now: Mono) -> Option<Mono> {
        self.sync_with_contacts(now);
        if self.bootstrap.poll_confirmation() {
            self.out.notify(Notification::Joined { unconfirmed: false });
            return None;
        }
        let has_more = self.bootstrap.draw_more(exchange!(self), &mut self.rng, now);
        if has_more {
            let Self { bootstrap, dialer, membership, out, .. } = self;
            bootstrap.dial_contacts(dialer, membership, out, now);
        }
        let goes_on = has_more || self.bootstrap.waits_for_contacts(&self.links);
        goes_on.then(|| now + self.membership.delta() / 4)
    }

    fn sync_with_contacts(&mut self, now: Mono) {
        for contact in self.bootstrap.linked_contacts(&self.links) {
            if !self.links.contains(&contact) {
                continue;
            }
            // A member may have had a link before it was drawn as a contact.
            if self.bootstrap.is_known(&contact) {
                self.down_reports.on_own_contact(contact);
            }
            match self.bootstrap.poll_contact(&contact, exchange!(self), now) {
                Some(ContactStep::Compare) => self.start_sync(contact, now),
                Some(ContactStep::Disconnect) => self.disconnect(contact, DisconnectReason::Idle),
                None => {}
            }
        }
    }

    /// Tries to reach members that are down. Returns when to try again.
    fn reach_down(&mut self, now: Mono) -> Option<Mono> {
        let (attempts, next) = self.heal.poll(&self.membership, &self.out, &mut self.rng, now);
        if let Some(member) = attempts.dial {
            self.dialer.dial(member, &self.membership, &mut self.out, now);
        }
        attempts.ping.into_iter().for_each(|member| self.ping(member, now));
        next
    }

    /// Compares views with a member that was down and answers again. Meanwhile no accusation ages (R4).
    pub(super) fn sync_after_heal(&mut self, member: MemberId, now: Mono) {
        if self.bootstrap.has_joined() && self.heal.pause(member, self.membership.delta(), now) {
            self.membership.pause_ages(now);
            self.heal.paused_until().into_iter().for_each(|until| self.bootstrap.wake_by(until));
        }
        self.start_sync(member, now);
    }

    pub(super) fn resume_ages(&mut self, now: Mono) {
        if self.heal.resume(now) {
            self.membership.resume_ages(now);
        }
    }
}
