//! Passes each frame and datagram to the part that handles it.

use super::Member;
use crate::{
    api::{
        action::{DisconnectReason, Misbehaviour, Notification},
        event::Lane,
    },
    dissemination::{
        Asker, SyncStep, answers,
        frames::{summaries, summary, want_newer},
    },
    id::{IdPrefix, MemberId},
    limits::{ANNOUNCE_MAX, RING_STEP_WORK},
    links::{Out, Purpose, price},
    merkle::{
        Prefix,
        walk::{Ask, Tell},
    },
    records::revocation::{Revocations, RevocationsError},
    time::{Mono, Now},
    wire::{Datagram, Frame, FrameError, Hello, Kind, Summary, Want, pack::unpack},
};
use alloc::{sync::Arc, vec::Vec};
use core::time::Duration;

impl Member {
    pub(super) fn on_frame(&mut self, from: MemberId, lane: Lane, bytes: &[u8], now: Now) {
        self.work.charge(from, price(bytes), self.links.len(), now.mono);
        if !self.links.on_heard(&from, now.mono) {
            return; // its link has ended here
        }
        self.counters.received.frame(bytes);
        let unpacked = unpack(bytes).ok_or(FrameError::Malformed);
        match unpacked.as_deref().map_err(|error| *error).and_then(Frame::decode) {
            Ok(Frame::Hello(hello)) => self.on_hello(from, hello, now.mono),
            Ok(Frame::Records(bundles)) => self.on_records(from, bundles, now.mono),
            Ok(Frame::Announce(summaries)) => self.on_announce(from, &summaries, now.mono),
            Ok(Frame::Redirect(summaries)) => self.on_referral(from, lane, &summaries),
            Ok(Frame::Want(wants)) => self.on_want(from, lane, &wants, now.mono),
            Ok(Frame::Ask(ask)) => self.on_ask(from, &ask, now.mono),
            Ok(Frame::Tell(tell)) => self.on_tell(from, &tell, now.mono),
            Ok(Frame::Clock(wall)) => self.on_clock(from, wall, now),
            Ok(Frame::ClockAsk) => {
                self.handshakes.answer_clock(from, self.membership.delta(), &mut self.out, now);
            }
            Ok(Frame::Holds(theirs)) => {
                self.lists.on_shown(from, theirs, &self.membership, &mut self.out, now.mono);
            }
            Ok(Frame::Revocations(list)) => self.on_list(from, list, now),
            Ok(Frame::NoNews(ids)) => {
                ids.iter().for_each(|id| self.on_answered(id, &from, false, now.mono));
            }
            Ok(Frame::ValuesAnnounce(sets)) => self.on_values_shown(from, &sets, false, now.mono),
            Ok(Frame::ValuesWant(sets)) => self.on_values_shown(from, &sets, true, now.mono),
            Ok(Frame::Values(change)) => self.on_values(from, &change, now.mono),
            Ok(Frame::ValuesAsk(ask)) => self.on_values_ask(from, &ask, now.mono),
            Ok(Frame::ValuesTell(tell)) => self.on_values_tell(from, &tell, bytes.len(), now.mono),
            Ok(Frame::DownAsk) => self.on_down_ask(from, now.mono),
            Ok(Frame::Down(page)) => self.on_down_report(from, &page),
            Err(FrameError::Unknown) => self.counters.unknown += 1,
            Err(FrameError::Malformed) => self.on_misbehaviour(from, Misbehaviour::Malformed, now.mono),
            Err(FrameError::TooLarge) => self.on_misbehaviour(from, Misbehaviour::TooLarge, now.mono),
        }
    }

    /// A ping or a pong.
    pub(super) fn on_datagram(&mut self, from: MemberId, bytes: &[u8], now: Now) {
        if !self.links.contains(&from) {
            return;
        }
        self.counters.received.pings += bytes.len() as u64;
        let datagram = match Datagram::decode(bytes) {
            Ok(datagram) => datagram,
            Err(FrameError::Unknown) => {
                self.counters.unknown += 1;
                return;
            }
            Err(FrameError::Malformed | FrameError::TooLarge) => {
                return self.on_misbehaviour(from, Misbehaviour::Malformed, now.mono);
            }
        };
        self.health.on_report(from, datagram.strain, now.mono);
        self.sync.on_digest(&from, datagram.digest);
        if datagram.kind != Kind::Pong {
            let pong = self.datagram(&from, Kind::Pong, datagram.token);
            let says_nothing_new = pong == Datagram { kind: Kind::Pong, ..datagram };
            // R5: the acknowledgement of the transport may be enough.
            if datagram.kind == Kind::Ping || !says_nothing_new {
                let bytes = self.encode(&pong);
                self.out.push(Out::Datagram { to: from, token: 0, bytes });
            }
            self.handshakes.show_down(from, &self.membership, &mut self.out, now.mono);
            return;
        }
        let params = self.membership.params();
        let (is_answer, round_trip) = self.detector.on_pong(&from, datagram.token, now, params);
        round_trip.into_iter().for_each(|round_trip| self.on_round_trip(from, round_trip));
        if is_answer {
            // If two views differ, the member that pinged compares them. A pong that answers no ping starts nothing.
            if datagram.digest != self.digest.into() {
                self.sync.on_difference(from, now.mono);
                self.sync_in_turn(now.mono);
            }
            self.on_values_digest(from, &datagram, now.mono);
        }
        if self.membership.is_down(&from) {
            self.on_answer_from_down(from, now.mono);
        }
    }

    /// R5: a peer acknowledged the last ping. Returns whether that is the first answer to it.
    pub(super) fn on_acked(&mut self, from: MemberId, round_trip: Duration, now: Now) -> bool {
        let is_answer = self.detector.on_acked(&from, round_trip, now, self.membership.params());
        if is_answer {
            self.on_round_trip(from, round_trip);
            self.sync.on_agreement(&from, self.digest.into());
        }
        is_answer
    }

    /// R4: reports a round trip that is too long for the network's Δ or preset.
    fn on_round_trip(&mut self, peer: MemberId, round_trip: Duration) {
        self.counters.round_trips.add(round_trip);
        planted!(OwnDelta => self.membership.set_delta(round_trip * 4));
        if self.detector.is_slow(&peer, round_trip, self.membership.params()) {
            let rtt_ms = u32::try_from(round_trip.as_millis()).unwrap_or(u32::MAX);
            self.out.notify(Notification::Slow { peer, rtt_ms });
        }
    }

    /// A member that is down here answers a ping: the network may be back.
    fn on_answer_from_down(&mut self, member: MemberId, now: Mono) {
        let was_told = self.handshakes.show_down(member, &self.membership, &mut self.out, now);
        // A quarantined member was not cut off (R6), so it is only informed.
        if !was_told || !self.membership.is_cut_off(&member) {
            return;
        }
        self.on_network_back(member, now);
        self.sync_after_heal(member, now);
    }

    /// A member that is down here, but still has a link, is alive. Others may be too.
    pub(super) fn on_network_back(&mut self, member: MemberId, now: Mono) {
        let others = self.heal.on_answer(&member, &self.membership, &self.out, now);
        others.into_iter().for_each(|other| self.ping(other, now));
        self.membership.on_reconnected(now);
    }

    /// The first frame on a link, repeated to a member that is down. It says whether the peer sees this member as down.
    fn on_hello(&mut self, from: MemberId, hello: Hello, now: Mono) {
        self.handshakes.on_hello(&from, hello);
        if hello.down_at == 0 {
            return;
        }
        self.own.on_shown_down(from, self.detector.is_neighbour(&from), hello.down_at, now);
        if hello.down_at < self.own.epoch() {
            self.handshakes.show_note(from, self.my_ix, &self.membership, &mut self.out, now);
        }
    }

    // ---- announcements and requests -------------------------------------------------------------------------------

    fn on_announce(&mut self, from: MemberId, summaries: &[Summary], now: Mono) {
        if self.bootstrap.has_joined() {
            if !self.detector.is_neighbour(&from) {
                return self.referrals.refer(from, &self.membership, &mut self.out, now);
            }
        } else if summaries.iter().any(|summary| self.membership.ix_by_prefix(&summary.id).is_none()) {
            self.bootstrap.on_stranger_announced(&self.membership, now);
        }
        self.want_what_differs(from, summaries);
    }

    fn on_referral(&mut self, from: MemberId, lane: Lane, summaries: &[Summary]) {
        // On the `Sync` lane the frame lists the peer's own records: it names no other members to ask instead.
        if lane != Lane::Sync {
            let me = self.me.prefix();
            let others = summaries.iter().map(|summary| summary.id).filter(|id| *id != me);
            self.bootstrap.on_referral(from, others);
        }
        self.want_what_differs(from, summaries);
    }

    /// Requests the records that a peer lists and that are not held.
    fn want_what_differs(&mut self, from: MemberId, summaries: &[Summary]) {
        let me = self.me.prefix();
        for theirs in summaries.iter().filter(|theirs| theirs.id != me) {
            let want = match self.membership.ix_by_prefix(&theirs.id) {
                Some(ix) if summary(&self.membership, ix) == *theirs => continue,
                Some(ix) => want_newer(&self.membership, ix),
                None => Want::stranger(theirs.id, true),
            };
            self.want(from, want, Some(theirs.leaf));
        }
    }

    /// Requests records from a peer. `shown` is the hash of the records that it has, if it sent one.
    pub(super) fn want(&mut self, from: MemberId, want: Want, shown: Option<IdPrefix>) {
        if self.links.contains(&from) {
            let is_neighbour = || !self.bootstrap.has_joined() || self.detector.is_neighbour(&from);
            self.requests.add(from, is_neighbour, want, shown, &self.membership);
        }
    }

    fn on_want(&mut self, from: MemberId, lane: Lane, wants: &[Want], now: Mono) {
        // R7: the peer asks for a newer note than the current one, so it holds an accusation of this member. Ask for
        // that accusation, unless an answer is due anyway.
        if answers::asks_for_newer(wants, &self.me, self.own.epoch())
            && !self.own.must_answer(&self.membership, now)
        {
            mark!(R7AskedAfter);
            let want = want_newer(&self.membership, self.my_ix);
            self.out.send(from, Lane::Urgent, Frame::Want(alloc::vec![want]).encode());
        }
        let purpose = if lane == Lane::Urgent { Purpose::Urgent } else { Purpose::Other };
        if !answers::answer(from, wants, purpose, &self.membership, &mut self.out, now) {
            self.put_off(from, now);
        }
    }

    /// Tells a peer "not now". If it may be joining, also whom to ask instead (R16).
    pub(super) fn put_off(&mut self, peer: MemberId, now: Mono) {
        self.out.send(peer, Lane::Sync, Frame::Tell(Tell { nodes: Vec::new() }).encode());
        if !self.is_settled(&peer, now) {
            let Self { referrals, membership, out, rng, .. } = self;
            referrals.name_suppliers(peer, &self.me, membership, out, rng, now);
        }
    }

    /// Whether a peer is a ring neighbour that has been linked for a while.
    fn is_settled(&self, peer: &MemberId, now: Mono) -> bool {
        self.detector.is_neighbour(peer) && self.links.is_older(peer, self.membership.delta(), now)
    }

    /// `from` has sent records of a member, or says that it has none that are new.
    pub(super) fn on_answered(&mut self, id: &IdPrefix, from: &MemberId, is_news: bool, now: Mono) {
        let Self { membership: members, out, rng, .. } = self;
        let asker = Asker { members, out, rng };
        let was_asked = self.requests.on_answer(id, from, is_news, asker, now);
        if was_asked && !self.bootstrap.has_joined() && self.requests.is_idle(from) {
            self.bootstrap.wake(now); // this may have been the last missing record
        }
    }

    // ---- comparisons of views -------------------------------------------------------------------------------------

    pub(super) fn poll_dissemination(&mut self, now: Mono) {
        self.announcements.poll(&self.membership, now);
        let Self { membership: members, out, rng, .. } = self;
        let mut asker = Asker { members, out, rng };
        for peer in self.requests.poll(&mut asker, now) {
            self.sync.on_unanswered(&peer);
        }
        self.inquiries.poll(&self.detector, &mut asker, now);
        self.sync.poll(now);
        self.sync_in_turn(now);
    }

    /// Compares views with the peer whose turn it is.
    fn sync_in_turn(&mut self, now: Mono) {
        let (digest, delta) = (self.digest.into(), self.membership.delta());
        while let Some(peer) = self.sync.next_peer(digest, !self.requests.is_empty(), self.news, delta, now) {
            self.start_sync(peer, now);
        }
    }

    /// Begins to compare views with a peer, unless that was useless lately.
    pub(super) fn start_sync(&mut self, peer: MemberId, now: Mono) {
        if self.requests.is_idle(&peer) && self.sync.start(peer, self.news, self.membership.delta(), now) {
            self.counters.syncs += 1;
            self.ask_for_down(peer);
            self.lists.show(peer, &self.membership, &mut self.out);
            let nodes = alloc::vec![(Prefix::ROOT, self.membership.tree_root())];
            self.out.send(peer, Lane::Sync, Frame::Ask(Ask { nodes }).encode());
        }
    }

    fn on_ask(&mut self, from: MemberId, ask: &Ask, now: Mono) {
        let root = ask.nodes.first().filter(|(prefix, _)| *prefix == Prefix::ROOT);
        if root.is_some() {
            // R14: what differs may be the revocation list.
            self.lists.show(from, &self.membership, &mut self.out);
        }
        let differs = root.is_some_and(|(_, theirs)| *theirs != self.membership.tree_root());
        if root.is_some() && !differs && ask.nodes.len() == 1 {
            // "The same" is shorter than the question, and needs no quota.
            return self.out.send(from, Lane::Sync, Frame::Tell(self.membership.answer(ask)).encode());
        }
        let delta = self.membership.delta();
        self.grant_supply(from, now);
        // R16: ring neighbours that have been linked for a while are served even if this member is busy.
        let is_settled = self.is_settled(&from, now);
        let purpose = if differs { Purpose::NewComparison } else { Purpose::Other };
        let quota = self.out.quota();
        if quota.left(&from, purpose, now) == 0 || differs && !is_settled && quota.is_busy(delta, now) {
            return self.put_off(from, now);
        }
        let frame = Frame::Tell(self.membership.answer(ask)).encode();
        self.out.upload(from, Lane::Sync, frame, now);
    }

    /// R13: grants a peer the whole view if it is a newcomer, or if this member is one of its suppliers.
    pub(super) fn grant_supply(&mut self, peer: MemberId, now: Mono) {
        if self.out.quota().is_supplied(&peer, now) {
            return;
        }
        // R11: the search visits each ring, and passes the members that are not live.
        let passed = self.membership.len().div_ceil(self.membership.live().max(1));
        let steps = u64::from(self.membership.params().rings) * passed as u64;
        self.work.charge(peer, steps * RING_STEP_WORK, self.links.len(), now);
        planted!(SupplyAll => return self.out.quota().supply(peer, now));
        let is_newcomer = |joined| self.membership.is_newcomer(&peer, joined, self.now);
        if self.bootstrap.joined().is_some_and(is_newcomer)
            || self.membership.suppliers(&peer).contains(&self.my_ix)
        {
            self.out.quota().supply(peer, now);
        }
    }

    fn on_tell(&mut self, from: MemberId, tell: &Tell, now: Mono) {
        let delta = self.membership.delta();
        if tell.nodes.is_empty() {
            self.requests.give_up_on(&from);
            return self.sync.on_busy(&from, delta, now);
        }
        if !self.sync.on_answer(&from) {
            return;
        }
        let differences = self.membership.compare(tell);
        let mut mine = Vec::new();
        for id in &differences.members {
            let want = match self.membership.ix(id) {
                Some(ix) => {
                    mine.push(*id);
                    if differences.lacked.binary_search(id).is_ok() {
                        continue;
                    }
                    want_newer(&self.membership, ix)
                }
                None => Want::stranger(id.prefix(), true),
            };
            self.want(from, want, None);
        }
        for chunk in mine.chunks(ANNOUNCE_MAX) {
            // A short answer can claim that the peer lacks thousands of members.
            if self.out.quota().left(&from, Purpose::Other, now) > 0 {
                let frame = Frame::Redirect(summaries(&self.membership, chunk)).encode();
                self.out.upload(from, Lane::Sync, frame, now);
            }
        }
        match self.sync.go_on(&from, differences.deeper, delta, now) {
            Some(SyncStep::Ask(nodes)) => self.out.send(from, Lane::Sync, Frame::Ask(Ask { nodes }).encode()),
            Some(SyncStep::Done) => {
                if self.heal.is_comparing_with(&from) {
                    self.resume_ages(now);
                }
                self.bootstrap.wake(now);
            }
            None => {}
        }
    }

    // ---- revocation (R14) -----------------------------------------------------------------------------------------

    /// A peer sent a revocation list.
    fn on_list(&mut self, from: MemberId, bytes: &[u8], now: Now) {
        let list = match Revocations::parse(bytes, self.trust.network()) {
            Ok(list) => list,
            Err(RevocationsError::NewerVersion | RevocationsError::OtherNetwork) => {
                self.counters.refusals += 1;
                return;
            }
            Err(RevocationsError::Malformed) => {
                return self.on_misbehaviour(from, Misbehaviour::Malformed, now.mono);
            }
        };
        if !self.is_newer_list(&list) {
            self.counters.duplicates += 1;
            return;
        }
        let root = match self.trust.verify_list(&list) {
            Ok(Some(root)) => root,
            // The peer cannot know that it does not count here: no blame.
            Ok(None) => {
                self.counters.refusals += 1;
                return;
            }
            Err(_) => return self.on_misbehaviour(from, Misbehaviour::BadSignature, now.mono),
        };
        self.lists.on_known(&from, list.version());
        self.links.on_useful(&from, now.mono);
        self.apply_list(list, root, Some(from), now);
    }

    fn is_newer_list(&self, list: &Revocations) -> bool {
        planted!(OlderList => return true);
        list.version() > self.membership.list_version()
    }

    /// Applies a list with a good signature, if it is newer: removes the members in it at once, and forwards the list.
    pub(super) fn apply_list(
        &mut self,
        list: Revocations,
        root: crate::records::certificate::Root,
        from: Option<MemberId>,
        now: Now,
    ) {
        if !self.is_newer_list(&list) {
            return;
        }
        if root != *self.trust.root() {
            self.rotate_root(root, now);
        }
        self.news += 1;
        self.counters.new_records += 1;
        let list = Arc::new(list);
        self.membership.revoke(Arc::clone(&list), self.my_ix, now.mono);
        // After a crash at this moment, revoked members must not be accepted again.
        self.persistence.save_soon(now.mono);
        let revoked: Vec<MemberId> = self.links.peers().filter(|id| list.contains(id)).copied().collect();
        for member in revoked {
            // This may be the last message that it receives.
            self.lists.send(member, &self.membership, &mut self.out, now.mono);
            self.disconnect(member, DisconnectReason::Expired);
        }
        let targets = self.push().targets(list.hash(), from);
        self.lists.spread(&targets, &self.membership, &mut self.out, now.mono);
        if list.contains(&self.me) && !self.own.is_leaving() {
            // Nobody accepts anything from this member any more, so it stops like a member that has left.
            self.own.end();
            self.dialer.stop();
            self.leaves = Some(now.mono);
            self.out.notify(Notification::Revoked { member: self.me });
        }
    }

    /// Trusts another root from now on. All certificates held are then the former root's. The root may also be the
    /// same, with news about its former one.
    pub(super) fn rotate_root(&mut self, root: crate::records::certificate::Root, now: Now) {
        let Some(until) = root.former().map(|former| former.until) else { return };
        // With the same root, only the end of the former one can be new.
        let is_next = root.der() != self.trust.root().der();
        if is_next || self.trust.root().former().is_some() {
            self.membership.rotate_root(until, is_next, now);
            self.links.rotate_root(until, is_next, self.membership.params(), now);
        }
        if root.params != *self.trust.network() {
            self.membership.change_patience(&root.params, now.mono);
        }
        self.trust.set_root(root);
        self.out.notify(Notification::RootRotated { until });
    }
}
