//! Requests records that others announce or list: each from one peer at a time (R7).

use super::frames::{summary, want_newer};
use crate::{
    api::event::Lane,
    id::{IdPrefix, MemberId},
    limits::{ANNOUNCE_MAX, ASKED_MAX, PULLS_MAX, WANT_MAX, WANTS_WAITING},
    links::Outbox,
    membership::Membership,
    seed::Rng,
    time::Mono,
    wire::{Frame, Want, pack::pack},
};
use alloc::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    vec::Vec,
};
use core::time::Duration;

/// The requests that were sent, and those that wait.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    /// Peers with something waiting or under way.
    peers: BTreeMap<MemberId, Queue>,
    pending: BTreeMap<IdPrefix, Pending>,
    /// Pending requests whose peer will not answer. They are listed, because a peer must not be able to cause a scan of all.
    abandoned: Vec<(MemberId, IdPrefix)>,
    /// When pending requests are looked at again.
    next: Option<Mono>,
    /// Whether there may be something to send: a request was added, or a peer has room for another one.
    has_room: bool,
    /// Whether any request may be waiting.
    is_waiting: bool,
}

#[derive(Debug, Default)]
struct Queue {
    /// Requests that wait until there is room, each with the hash of the records that the peer has, if it sent one.
    waiting: VecDeque<(Want, Option<IdPrefix>)>,
    /// The requests that were sent and not answered yet.
    asked: BTreeSet<IdPrefix>,
}

#[derive(Debug)]
struct Pending {
    from: MemberId,
    want: Want,
    /// When to ask another peer, or to forget the request.
    until: Mono,
    /// Other peers that have the records, with the hashes that they sent.
    others: BTreeMap<MemberId, Option<IdPrefix>>,
}

/// A request is given up after 2Δ.
fn patience(members: &Membership) -> Duration {
    members.delta() * 2
}

/// After Δ/8 without an answer another peer is asked, if one has it too.
fn impatience(members: &Membership) -> Duration {
    members.delta() / 8
}

/// Whether the records have arrived from elsewhere: the hash is the same now, or an unknown member is known now.
fn has_come(want: &Want, shown: Option<IdPrefix>, members: &Membership) -> bool {
    let held = members.ix_by_prefix(&want.id);
    held.is_some_and(|ix| shown.map_or(want.certificate, |shown| shown == summary(members, ix).leaf))
}

impl Requests {
    /// Requests records from `from`, which has records with the hash `shown`, once there is room.
    ///
    /// If they were already requested from another peer, `from` is remembered if it `is_neighbour`. All such peers are,
    /// and the next one to ask is drawn at random. So a few liars that announce records and never send them cannot
    /// stand in the way of the others.
    pub(crate) fn add(
        &mut self,
        from: MemberId,
        is_neighbour: impl FnOnce() -> bool,
        want: Want,
        shown: Option<IdPrefix>,
        members: &Membership,
    ) {
        // R14: others may not know yet that it was revoked.
        if members.revocations().is_some_and(|list| list.contains_prefix(&want.id)) {
            return;
        }
        if let Some(pending) = self.pending.get_mut(&want.id) {
            if pending.from != from && is_neighbour() {
                pending.others.insert(from, shown);
            }
            return;
        }
        let queue = self.peers.entry(from).or_default();
        let mut last = queue.waiting.iter().rev().take(ANNOUNCE_MAX);
        if queue.waiting.len() < WANTS_WAITING && !last.any(|(waits, _)| waits.id == want.id) {
            queue.waiting.push_back((want, shown));
            (self.has_room, self.is_waiting) = (true, true);
        }
    }

    /// Whether no request to this peer was sent or waits.
    pub(crate) fn is_idle(&self, peer: &MemberId) -> bool {
        self.peers.get(peer).is_none_or(|queue| queue.asked.is_empty() && queue.waiting.is_empty())
    }

    /// Whether a request to this peer was not answered yet.
    pub(crate) fn is_asked(&self, peer: &MemberId) -> bool {
        self.peers.get(peer).is_some_and(|queue| !queue.asked.is_empty())
    }

    /// Whether this peer has records of an unknown member that were requested from another one, and have not arrived.
    pub(crate) fn is_fallback(&self, peer: &MemberId) -> bool {
        self.pending.values().any(|pending| pending.want.certificate && pending.others.contains_key(peer))
    }

    /// Whether no request to anybody was sent or waits.
    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty() && !self.is_waiting
    }

    pub(crate) fn pending(&self) -> usize {
        self.pending.len()
    }

    /// How many requests wait for the peer with the most.
    pub(crate) fn longest_queue(&self) -> usize {
        self.peers.values().map(|queue| queue.waiting.len()).max().unwrap_or(0)
    }

    pub(crate) fn next(&self) -> Option<Mono> {
        if self.abandoned.is_empty() { self.next } else { Some(Mono(0)) }
    }

    /// Sends the requests for which there is room.
    pub(crate) fn flush(&mut self, members: &Membership, out: &mut Outbox, now: Mono) {
        if !core::mem::take(&mut self.has_room) {
            return;
        }
        self.peers.retain(|_, queue| !queue.asked.is_empty() || !queue.waiting.is_empty());
        self.is_waiting = self.peers.values().any(|queue| !queue.waiting.is_empty());
        let is_ready = |(_, queue): &(&MemberId, &Queue)| {
            !queue.waiting.is_empty() && queue.asked.len() < ASKED_MAX as usize
        };
        let ready: Vec<MemberId> = self.peers.iter().filter(is_ready).map(|(id, _)| *id).collect();
        for peer in ready {
            for chunk in self.take_next(peer, members, now).chunks(WANT_MAX) {
                out.send(peer, Lane::Records, pack(Frame::Want(chunk.to_vec()).encode()));
            }
        }
    }

    fn take_next(&mut self, peer: MemberId, members: &Membership, now: Mono) -> Vec<Want> {
        let mut wants = Vec::new();
        let Some(queue) = self.peers.get_mut(&peer) else { return wants };
        while queue.asked.len() < ASKED_MAX as usize
            && let Some((want, shown)) = queue.waiting.pop_front()
        {
            if let Some(pending) = self.pending.get_mut(&want.id) {
                // R16: a comparison is not over before the unknown members that it found have arrived.
                if want.certificate && shown.is_none() && pending.from != peer {
                    pending.others.insert(peer, None);
                }
                continue;
            }
            if self.pending.len() >= PULLS_MAX || has_come(&want, shown, members) {
                continue;
            }
            queue.asked.insert(want.id);
            let until = now + patience(members);
            let pending = Pending { from: peer, want: want.clone(), until, others: BTreeMap::new() };
            self.pending.insert(want.id, pending);
            wants.push(want);
        }
        if !wants.is_empty() {
            let next = now + impatience(members);
            self.next = Some(self.next.map_or(next, |at| at.min(next)));
        }
        wants
    }

    /// The peer has answered, or is no longer waited for. If it still has a link, it may get the next request.
    fn settle(&mut self, peer: &MemberId, id: &IdPrefix, out: &Outbox) {
        self.has_room |= out.is_connected(peer);
        let Some(queue) = self.peers.get_mut(peer) else { return };
        queue.asked.remove(id);
        if queue.asked.is_empty() && queue.waiting.is_empty() {
            self.peers.remove(peer);
        }
    }

    /// `from` has sent records of a member, which may answer a request. If they contain nothing new, another peer is
    /// asked: an empty answer must not hide what others announced. Returns whether it was an answer.
    pub(crate) fn on_answer(
        &mut self,
        id: &IdPrefix,
        from: &MemberId,
        is_news: bool,
        asker: Asker<'_>,
        now: Mono,
    ) -> bool {
        if self.pending.get(id).is_none_or(|pending| pending.from != *from) {
            return false;
        }
        self.settle(from, id, asker.out);
        if let Some(pending) = self.pending.remove(id)
            && !is_news
        {
            self.ask_another(pending, asker, now);
        }
        true
    }

    /// R7: asks another peer that has the records. The remaining ones stay remembered. Otherwise two peers that stall
    /// would hide what a third one has.
    fn ask_another(&mut self, pending: Pending, asker: Asker<'_>, now: Mono) {
        planted!(StallHides => return);
        let Asker { members, out, rng } = asker;
        let mut others = pending.others;
        others.retain(|other, shown| out.is_connected(other) && !has_come(&pending.want, *shown, members));
        if others.is_empty() {
            return;
        }
        mark!(R7Another);
        let at = rng.below(others.len() as u64) as usize;
        let Some(from) = others.keys().nth(at).copied() else { return };
        others.remove(&from);
        let want = match members.ix_by_prefix(&pending.want.id) {
            Some(ix) => want_newer(members, ix),
            None => pending.want,
        };
        self.peers.entry(from).or_default().asked.insert(want.id);
        let until = now + patience(members);
        self.pending.insert(want.id, Pending { from, want: want.clone(), until, others });
        self.next = self.next.or_else(|| Some(now + impatience(members)));
        out.send(from, Lane::Records, Frame::Want(alloc::vec![want]).encode());
    }

    /// Gives up on peers that do not answer, and asks others. Returns the peers that did not send what they had listed.
    pub(crate) fn poll(&mut self, asker: &mut Asker<'_>, now: Mono) -> Vec<MemberId> {
        let mut unanswered = Vec::new();
        for (peer, id) in core::mem::take(&mut self.abandoned) {
            if self.pending.get(&id).is_some_and(|pending| pending.from == peer) {
                unanswered.push(peer);
                self.reassign(&id, asker, now);
            }
        }
        if self.next.is_none_or(|at| at > now) {
            return unanswered;
        }
        let (patience, impatience) = (patience(asker.members), impatience(asker.members));
        let is_slow = |pending: &Pending| pending.until - patience + impatience <= now;
        let is_over =
            |pending: &Pending| pending.until <= now || !pending.others.is_empty() && is_slow(pending);
        let over = self.pending.iter().filter(|(_, pending)| is_over(pending));
        for (id, peer, until) in
            over.map(|(id, pending)| (*id, pending.from, pending.until)).collect::<Vec<_>>()
        {
            unanswered.extend((until <= now).then_some(peer));
            self.reassign(&id, asker, now);
        }
        self.next = (!self.pending.is_empty()).then(|| now + impatience);
        unanswered
    }

    /// Ends a pending request, and repeats it to another peer if there is one.
    fn reassign(&mut self, id: &IdPrefix, asker: &mut Asker<'_>, now: Mono) {
        let Some(pending) = self.pending.remove(id) else { return };
        self.settle(&pending.from, id, asker.out);
        self.ask_another(pending, asker.reborrow(), now);
    }

    /// A peer has no link or no time: what was requested from it may be requested from others.
    pub(crate) fn give_up_on(&mut self, peer: &MemberId) {
        let asked = self.peers.remove(peer).unwrap_or_default().asked;
        self.abandoned.extend(asked.into_iter().map(|id| (*peer, id)));
    }
}

/// What is needed to ask another peer.
#[derive(Debug)]
pub(crate) struct Asker<'a> {
    pub(crate) members: &'a Membership,
    pub(crate) out: &'a mut Outbox,
    pub(crate) rng: &'a mut Rng,
}

impl Asker<'_> {
    fn reborrow(&mut self) -> Asker<'_> {
        Asker { members: self.members, out: self.out, rng: self.rng }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        membership::fixture::{RINGS, id, network, world},
        seed::Seed,
    };

    #[test]
    fn r11_giving_up_on_a_peer_does_not_scan_the_requests_to_others() {
        let (members, mut out, mut rng) = (world(&network(RINGS)), Outbox::default(), Seed([0; 32]).rng());
        let mut requests = Requests::default();
        for peer in [1, 2] {
            out.link_up(id(peer));
            requests.add(id(peer), || true, Want::stranger([100 + peer; 8], true), None, &members);
        }
        requests.flush(&members, &mut out, Mono(0));
        let scan = requests.next;
        requests.give_up_on(&id(1));
        assert_eq!((requests.next(), requests.next), (Some(Mono(0)), scan));
        let mut asker = Asker { members: &members, out: &mut out, rng: &mut rng };
        assert_eq!(requests.poll(&mut asker, Mono(1)), [id(1)]);
        assert_eq!((requests.pending(), requests.next()), (1, scan));
    }
}
