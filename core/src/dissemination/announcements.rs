//! Announces changed records to some neighbours, which request what they lack (R7).

use super::frames::{announced_len, summary};
use crate::{
    api::event::Lane,
    id::MemberId,
    limits::{ANNOUNCE_MAX, BULK},
    links::Outbox,
    membership::Membership,
    time::Mono,
    wire::{Frame, Summary},
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::time::Duration;

#[derive(Debug, Default)]
pub(crate) struct Announcements {
    /// Members whose records changed here, and who sent them.
    changed: BTreeMap<MemberId, Option<MemberId>>,
    /// Nothing is sent before this time, so that many changes are announced together.
    next: Mono,
    /// The same while no change `is_urgent`.
    next_batch: Mono,
    is_urgent: bool,
    /// When to announce members that got accusations on further rings: all accusations of a member at once.
    later: BTreeSet<(Mono, MemberId)>,
    scheduled: BTreeSet<MemberId>,
}

impl Announcements {
    /// A member's records changed, because of what `from` sent: announces them soon, but not to `from`.
    pub(crate) fn add(&mut self, id: MemberId, from: Option<MemberId>) {
        self.changed.insert(id, from);
        self.is_urgent = true;
    }

    /// Announces a member's records with the next other change, or within Δ/8.
    pub(crate) fn add_to_batch(&mut self, id: MemberId) {
        self.changed.insert(id, None);
    }

    /// Announces a member's records after Δ, together with all that is due in the same half of Δ. Otherwise each of
    /// many members that crash together would cost announcements of its own.
    pub(crate) fn add_later(&mut self, id: MemberId, delta: Duration, now: Mono) {
        if self.scheduled.insert(id) {
            let step = (delta / 2).as_nanos().max(1) as u64;
            let at = Mono((now + delta).0.div_ceil(step).saturating_mul(step));
            self.later.insert((at, id));
        }
    }

    /// Announces the members that are due, unless a newer note has ended their accusations.
    pub(crate) fn poll(&mut self, members: &Membership, now: Mono) {
        while let Some((at, id)) = self.later.first().copied().filter(|(at, _)| *at <= now) {
            self.later.remove(&(at, id));
            self.scheduled.remove(&id);
            if members.ix(&id).is_some_and(|ix| members.suspicion(ix).is_some()) {
                mark!(R7Later);
                self.add_to_batch(id);
            }
        }
    }

    pub(crate) fn is_due(&self, now: Mono) -> bool {
        self.due().is_some_and(|at| at <= now)
    }

    fn due(&self) -> Option<Mono> {
        (!self.changed.is_empty()).then_some(if self.is_urgent { self.next } else { self.next_batch })
    }

    /// Sends the announcements, and sets a pause in which the next ones are collected: the time of one hop after a
    /// single change, Δ/16 after several, and Δ/8 after many. So a single change is announced at once, and the changes
    /// of a starting network are announced by the hundred.
    pub(crate) fn send(&mut self, to: Vec<MemberId>, members: &Membership, out: &mut Outbox, now: Mono) {
        let changed = core::mem::take(&mut self.changed);
        let params = members.params();
        let pause = match changed.len() {
            1 => params.gather,
            few if few < BULK => (params.delta / 16).max(params.gather),
            _ => params.delta / 8,
        };
        (self.next, self.next_batch, self.is_urgent) = (now + pause, now + params.delta / 8, false);
        let known = changed.into_iter().filter_map(|(id, from)| Some((from, members.ix(&id)?)));
        let changed: Vec<_> =
            known.map(|(from, ix)| (from, summary(members, ix), announced_len(members, ix, now))).collect();
        for peer in to {
            let news = changed.iter().filter(|(from, ..)| *from != Some(peer));
            out.quota().offer(peer, news.clone().map(|(.., len)| len).sum(), now);
            let news: Vec<Summary> = news.map(|(_, summary, _)| *summary).collect();
            for chunk in news.chunks(ANNOUNCE_MAX) {
                out.send(peer, Lane::Records, Frame::Announce(chunk.to_vec()).encode());
            }
        }
    }

    pub(crate) fn next(&self) -> Option<Mono> {
        let later = self.later.first().map(|(at, _)| *at);
        later.into_iter().chain(self.due()).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::fixture::{RINGS, accuse, before, id, network, now, world};

    #[test]
    fn r7_what_follows_an_announcement_is_gathered() {
        let members = world(&network(RINGS));
        let (mut news, at) = (Announcements::default(), now(1_000).mono);
        news.add(id(1), None);
        assert!(news.is_due(at), "what comes alone goes at once");
        news.send(Vec::new(), &members, &mut Outbox::default(), at);
        news.add(id(2), None);
        assert!(!news.is_due(at) && news.is_due(at + members.params().gather));
    }

    #[test]
    fn r7_accusations_on_further_rings_are_announced_after_a_delta_unless_they_are_answered() {
        let network = network(RINGS);
        let mut members = world(&network);
        let near = before(&members, 0, 0)[0];
        members.accuse(accuse(&network, near, 0, 0, 1), now(1).mono);
        let (mut news, at, delta) = (Announcements::default(), now(1).mono, members.delta());
        [0, 1].into_iter().for_each(|accused| news.add_later(id(accused), delta, at));
        news.poll(&members, at + delta / 2);
        assert!(news.changed.is_empty());
        news.poll(&members, at + delta * 2);
        assert_eq!(news.changed.into_keys().collect::<Vec<_>>(), [id(0)]);
    }
}
