//! Dispatches frames and datagrams to the components that handle them.

use super::Protocol;
use crate::{
    MemberId, Mono, Now,
    api::{
        action::{Action, Misbehaviour, Notification},
        input::Lane,
    },
    codes::DATAGRAM_PACKET,
    dissemination::{
        Busy, Requester, SyncStep, Uploads, answers,
        frames::{summaries, summary, want_newer},
    },
    limits::ANNOUNCE_MAX,
    links::{Purpose, frame_cost},
    liveness::{Path, packet::Packet},
    merkle::{
        Prefix,
        walk::{WalkRequest, WalkResponse},
    },
    types::id::IdPrefix,
    wire::{Datagram, Frame, FrameError, Hello, Kind, Summary, Want, pack::unpack},
};
use alloc::vec::Vec;
use core::time::Duration;

impl Protocol {
    pub(super) fn on_frame(&mut self, from: MemberId, lane: Lane, bytes: &[u8], now: Now) {
        self.work.charge(from, frame_cost(bytes), self.links.len(), now.mono);
        if !self.links.on_received(&from, now.mono) {
            return; // the link was already closed locally
        }
        self.counters.received.frame(bytes);
        let unpacked = unpack(bytes).ok_or(FrameError::Malformed);
        match unpacked.as_deref().map_err(|error| *error).and_then(Frame::decode) {
            Ok(Frame::Hello(hello)) => self.on_hello(from, hello, now.mono),
            Ok(Frame::Records(bundles)) => self.on_records(from, bundles, now.mono),
            Ok(Frame::Announce(summaries)) => self.on_announce(from, &summaries, now.mono),
            Ok(Frame::Redirect(summaries)) => self.on_referral(from, lane, &summaries),
            Ok(Frame::Want(wants)) => self.on_want(from, &wants, now.mono),
            Ok(Frame::WalkRequest(request)) => self.on_sync_request(from, &request, now.mono),
            Ok(Frame::WalkResponse(response)) => self.on_sync_response(from, &response, now.mono),
            Ok(Frame::Clock(wall)) => self.on_clock(from, wall, now),
            Ok(Frame::ClockRequest) => {
                self.handshakes.reply_with_clock(from, self.membership.delta(), &mut self.out, now);
            }
            Ok(Frame::ListVersions(theirs)) => {
                self.lists.on_advertised(from, theirs, &self.membership, &mut self.out, now.mono);
            }
            Ok(Frame::Revocations(list)) => self.on_list(from, list, now),
            Ok(Frame::UpToDate(ids)) => {
                for id in &ids {
                    self.on_records_response(id, &from, now.mono);
                }
            }
            Ok(Frame::ValuesAnnounce(sets)) => {
                self.on_values_advertised(from, &sets, false, now.mono)
            }
            Ok(Frame::ValuesWant(sets)) => self.on_values_advertised(from, &sets, true, now.mono),
            Ok(Frame::Values(change)) => self.on_values(from, &change, None, now.mono),
            Ok(Frame::ValuesPush(base, change)) => {
                self.on_values(from, &change, Some(base), now.mono)
            }
            Ok(Frame::ValuesWalkRequest(request)) => self.on_values_ask(from, &request, now.mono),
            Ok(Frame::ValuesWalkResponse(response)) => {
                self.on_values_tell(from, &response, bytes.len(), now.mono)
            }
            Err(FrameError::Unknown) => self.counters.unknown += 1,
            Err(FrameError::Malformed) => {
                self.on_misbehaviour(from, Misbehaviour::Malformed, now.mono)
            }
            Err(FrameError::TooLarge) => {
                self.on_misbehaviour(from, Misbehaviour::TooLarge, now.mono)
            }
        }
    }

    /// Handles a ping, a pong, or a probe or answer that uses a link.
    pub(super) fn on_datagram(&mut self, from: MemberId, bytes: &[u8], now: Now) {
        if !self.links.on_datagram(&from, now.mono) {
            return;
        }
        self.counters.received.datagram(bytes);
        if let [DATAGRAM_PACKET, packet @ ..] = bytes {
            match Packet::parse(packet, self.trust.network()) {
                Some(packet) => _ = self.on_packet(Path::Link(from), &packet, now),
                None => self.counters.unknown += 1,
            }
            return;
        }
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
        self.sync.on_digest(&from, datagram.digest);
        if datagram.kind != Kind::Pong {
            let pong = self.datagram(Kind::Pong, datagram.token);
            if pong.values == datagram.values {
                self.values.on_agreement(from);
            }
            let is_redundant = pong == Datagram { kind: Kind::Pong, ..datagram };
            // R5: the transport-level acknowledgement may be sufficient.
            if datagram.kind == Kind::Ping || !is_redundant {
                let bytes = self.encode(&pong);
                self.out.push(Action::Datagram { to: from, token: 0, bytes });
            }
            self.handshakes.notify_skippable(from, &self.membership, &mut self.out, now.mono);
            return;
        }
        let params = self.membership.params();
        let (is_response, round_trip) = self.detector.on_pong(&from, datagram.token, now, params);
        if let Some(round_trip) = round_trip {
            self.on_round_trip(from, round_trip);
        }
        if is_response {
            // If the views differ, the member that sent the ping starts the sync. An unsolicited
            // pong never triggers one.
            if datagram.digest != self.digest.into() {
                self.sync.on_difference(from, now.mono);
                self.sync_next_peer(now.mono);
            }
            self.on_values_digest(from, &datagram, now.mono);
        }
        self.liveness.on_contact(from, now.mono);
        if self.membership.is_timed_out(&from) {
            self.on_pong_from_skippable(from, now.mono);
        }
    }

    /// Handles a transport-level acknowledgement of the last ping (R5). Returns `true` if it is the
    /// first response to that ping.
    pub(super) fn on_acked(&mut self, from: MemberId, round_trip: Duration, now: Now) -> bool {
        let is_response = self.detector.on_acked(&from, round_trip, now, self.membership.params());
        if is_response {
            self.on_round_trip(from, round_trip);
            self.sync.on_agreement(&from, self.digest.into());
        }
        is_response
    }

    /// Records a round-trip time, and reports it if it is too long for the network's Δ or preset
    /// (R4).
    fn on_round_trip(&mut self, peer: MemberId, round_trip: Duration) {
        self.counters.round_trips.add(round_trip);
        planted!(OwnDelta => self.membership.set_delta(round_trip * 4));
        if self.detector.is_slow(&peer, round_trip, self.membership.params()) {
            let rtt_ms = u32::try_from(round_trip.as_millis()).unwrap_or(u32::MAX);
            self.out.notify(Notification::Slow { peer, rtt_ms });
        }
    }

    /// Handles a pong from a member that is skippable in the local view, which suggests that a partition
    /// has healed.
    fn on_pong_from_skippable(&mut self, member: MemberId, now: Mono) {
        let was_notified =
            self.handshakes.notify_skippable(member, &self.membership, &mut self.out, now);
        // A quarantined member was not partitioned (R6), so notifying it is enough.
        if !was_notified || !self.membership.is_cut_off(&member) {
            return;
        }
        self.on_connectivity_restored(member, now);
        self.start_sync(member, now);
    }

    /// Handles a sign of life from a connected member that is skippable in the local view. Other skippable
    /// members may be alive too.
    pub(super) fn on_connectivity_restored(&mut self, member: MemberId, now: Mono) {
        let others = self.heal.on_response(&member, &self.membership, &self.out, now);
        for other in others {
            self.ping(other, now);
        }
        self.membership.on_reconnected(now);
    }

    /// Handles a hello, which states whether the peer considers this member skippable. It is the first
    /// frame on a link, and is resent to members that are skippable.
    fn on_hello(&mut self, from: MemberId, hello: Hello, now: Mono) {
        self.handshakes.on_hello(&from, hello);
        if hello.skippable_at == 0 {
            return;
        }
        self.own.on_skipped_by_peer(
            from,
            self.detector.is_neighbour(&from),
            hello.skippable_at,
            now,
        );
        if hello.skippable_at < self.own.epoch() {
            self.handshakes.send_note(from, self.my_ix, &self.membership, &mut self.out, now);
        }
    }

    // ---- announcements and requests ----

    fn on_announce(&mut self, from: MemberId, summaries: &[Summary], now: Mono) {
        if self.bootstrap.has_joined() {
            if !self.detector.is_neighbour(&from) {
                return self.referrals.refer(from, &self.membership, &mut self.out, now);
            }
        } else if summaries
            .iter()
            .any(|summary| self.membership.ix_by_prefix(&summary.id).is_none())
        {
            self.bootstrap.on_unknown_announced(&self.membership, now);
        }
        self.request_differing(from, summaries);
    }

    fn on_referral(&mut self, from: MemberId, lane: Lane, summaries: &[Summary]) {
        // On the `Sync` lane, the frame is not a referral but a list of the peer's records.
        if lane != Lane::Sync {
            let me = self.me.prefix();
            let others = summaries.iter().map(|summary| summary.id).filter(|id| *id != me);
            self.bootstrap.on_referral(from, others);
        }
        self.request_differing(from, summaries);
    }

    /// Requests the listed records that are missing or differ locally.
    fn request_differing(&mut self, from: MemberId, summaries: &[Summary]) {
        let me = self.me.prefix();
        for theirs in summaries.iter().filter(|theirs| theirs.id != me) {
            let want = match self.membership.ix_by_prefix(&theirs.id) {
                Some(ix) if summary(&self.membership, ix) == *theirs => continue,
                Some(ix) => want_newer(&self.membership, ix),
                None => Want::unknown_member(theirs.id, true),
            };
            self.want(from, want, Some(theirs.leaf));
        }
    }

    /// Requests records from a peer. `advertised` is the record hash that the peer advertised, if
    /// any.
    pub(super) fn want(&mut self, from: MemberId, want: Want, advertised: Option<IdPrefix>) {
        if self.links.contains(&from) {
            let is_neighbour = || !self.bootstrap.has_joined() || self.detector.is_neighbour(&from);
            self.requests.add(from, is_neighbour, want, advertised, &self.membership);
        }
    }

    fn on_want(&mut self, from: MemberId, wants: &[Want], now: Mono) {
        if !answers::respond(from, wants, &self.membership, &mut self.out, now) {
            self.reply_busy(from, now);
        }
    }

    /// Sends a peer a "busy" response. If the peer may be joining, also refers it to other members
    /// that it can sync with (R16).
    pub(super) fn reply_busy(&mut self, peer: MemberId, now: Mono) {
        self.out.send(
            peer,
            Lane::Sync,
            Frame::WalkResponse(WalkResponse { nodes: Vec::new() }).encode(),
        );
        if !self.is_settled(&peer, now) {
            let Self { referrals, membership, out, rng, .. } = self;
            referrals.refer_to_suppliers(peer, &self.me, membership, out, rng, now);
        }
    }

    /// Returns `true` if the peer is a ring neighbour that has been connected for at least Δ.
    fn is_settled(&self, peer: &MemberId, now: Mono) -> bool {
        self.detector.is_neighbour(peer) && self.links.is_older(peer, self.membership.delta(), now)
    }

    /// Handles a response from `from` that either contains a member's records or states that there
    /// are no newer ones.
    pub(super) fn on_records_response(&mut self, id: &IdPrefix, from: &MemberId, now: Mono) {
        let Self { membership: members, out, rng, .. } = self;
        let requester = Requester { members, out, rng };
        let was_requested = self.requests.on_response(id, from, requester, now);
        if was_requested && !self.bootstrap.has_joined() && self.requests.is_idle(from) {
            self.bootstrap.wake(now); // this may have been the last missing record
        }
    }

    // ---- view sync ----

    pub(super) fn poll_dissemination(&mut self, now: Mono) {
        self.announcements.poll(&self.membership, now);
        let Self { membership: members, out, rng, .. } = self;
        let mut requester = Requester { members, out, rng };
        for peer in self.requests.poll(&mut requester, now) {
            self.sync.on_unanswered(&peer);
        }
        self.sync.poll(self.membership.slow_delta(), now);
        self.sync_next_peer(now);
    }

    /// Starts a sync with the next queued peer, if one is due.
    fn sync_next_peer(&mut self, now: Mono) {
        let (digest, delta) = (self.digest.into(), self.membership.slow_delta());
        while let Some(peer) =
            self.sync.next_peer(digest, !self.requests.is_empty(), self.new_records, delta, now)
        {
            self.start_sync(peer, now);
        }
    }

    /// Starts a sync with a peer, unless recent syncs with it were unproductive.
    pub(super) fn start_sync(&mut self, peer: MemberId, now: Mono) {
        if self.requests.is_idle(&peer) && self.sync.start(peer, self.new_records, now) {
            self.counters.syncs += 1;
            self.lists.advertise(peer, &self.membership, &mut self.out);
            let nodes = alloc::vec![(Prefix::ROOT, self.membership.tree_root())];
            self.out.send(peer, Lane::Sync, Frame::WalkRequest(WalkRequest { nodes }).encode());
        }
    }

    fn on_sync_request(&mut self, from: MemberId, request: &WalkRequest, now: Mono) {
        if request.nodes.first().is_some_and(|(prefix, _)| *prefix == Prefix::ROOT) {
            // R14: the difference may be in the revocation list.
            self.lists.advertise(from, &self.membership, &mut self.out);
        }
        let is_settled = self.is_settled(&from, now);
        if self.uploads().respond_to_sync(from, request, is_settled) == Err(Busy) {
            self.reply_busy(from, now);
        }
    }

    pub(super) fn uploads(&mut self) -> Uploads<'_> {
        Uploads {
            my_ix: self.my_ix,
            joined: self.bootstrap.joined(),
            members: &mut self.membership,
            links: &self.links,
            work: &mut self.work,
            out: &mut self.out,
            now: self.now,
        }
    }

    fn on_sync_response(&mut self, from: MemberId, response: &WalkResponse, now: Mono) {
        if response.nodes.is_empty() {
            self.requests.give_up_on(&from);
            return self.sync.on_busy(&from, self.membership.slow_delta(), now);
        }
        if !self.sync.on_response(&from) {
            return;
        }
        let differences = self.membership.compare(response);
        let mut local = Vec::new();
        for id in &differences.members {
            let want = match self.membership.ix(id) {
                Some(ix) => {
                    local.push(*id);
                    if differences.local_only.binary_search(id).is_ok() {
                        continue;
                    }
                    want_newer(&self.membership, ix)
                }
                None => Want::unknown_member(id.prefix(), true),
            };
            self.want(from, want, None);
        }
        for chunk in local.chunks(ANNOUNCE_MAX) {
            // A short response can claim that the peer lacks thousands of members.
            if self.out.quota().remaining(&from, Purpose::Other, now) > 0 {
                let frame = Frame::Redirect(summaries(&self.membership, chunk)).encode();
                self.out.upload(from, Lane::Sync, frame, now);
            }
        }
        match self.sync.advance(&from, differences.deeper, now) {
            Some(SyncStep::Request(nodes)) => {
                self.out.send(from, Lane::Sync, Frame::WalkRequest(WalkRequest { nodes }).encode())
            }
            Some(SyncStep::Done) => {
                self.bootstrap.wake(now);
            }
            None => {}
        }
    }
}
