//! Dispatches frames and datagrams to the components that handle them.

use super::Protocol;
use crate::{
    MemberId, Mono, Now,
    api::{
        action::{Action, Misbehaviour},
        input::Lane,
    },
    codes::DATAGRAM_PACKET,
    dissemination::{Busy, Reconcile, Uploads, answers, decline_sync},
    links::frame_cost,
    liveness::{Path, packet::Packet},
    merkle::{Prefix, sync::SyncRequest},
    types::id::IdPrefix,
    wire::{Datagram, Frame, FrameError, Hello, Kind, Summary, Want, pack::unpack},
};
use core::time::Duration;

impl Protocol {
    pub(super) fn on_frame(&mut self, from: MemberId, lane: Lane, bytes: &[u8], now: Now) {
        self.links.charge(from, frame_cost(bytes), now.mono);
        if !self.on_heard(from, now.mono) {
            return;
        }
        self.counters.received.frame(bytes);

        let unpacked = unpack(bytes).ok_or(FrameError::Malformed);
        match unpacked.as_deref().map_err(|error| *error).and_then(Frame::decode) {
            Ok(Frame::Hello(hello)) => self.on_hello(from, hello, now.mono),
            Ok(Frame::Records(bundles)) => self.on_records(from, bundles, now.mono),
            Ok(Frame::Announce(summaries)) => self.on_announce(from, &summaries, now.mono),
            Ok(Frame::Redirect(summaries)) => self.on_redirect(from, lane, &summaries),
            Ok(Frame::Want(wants)) => self.on_want(from, &wants, now.mono),
            Ok(Frame::SyncRequest(request)) => self.on_sync_request(from, &request, now.mono),
            Ok(Frame::SyncResponse(response)) => {
                let is_complete = self.reconcile().on_sync_response(from, &response);
                if is_complete {
                    self.bootstrap.wake(now.mono);
                }
            }
            Ok(Frame::Clock(wall)) => self.on_clock(from, wall, now),
            Ok(Frame::ClockRequest) => {
                self.dissemination.handshakes_mut().reply_with_clock(
                    from,
                    self.membership.gossip_time(),
                    &mut self.out,
                    now,
                );
            }
            Ok(Frame::ListVersions(theirs)) => {
                self.dissemination.lists_mut().on_advertised(
                    from,
                    theirs,
                    &self.membership,
                    &mut self.out,
                    now.mono,
                );
            }
            Ok(Frame::Revocations(list)) => self.on_list(from, list, now),
            Ok(Frame::Alarm(ids)) => self.on_alarm(from, &ids, now.mono),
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
            Ok(Frame::ValuesSyncRequest(request)) => {
                let (values, mut context) = self.values(now.mono);
                values.on_sync_request(from, &request, &mut context);
            }
            Ok(Frame::ValuesSyncResponse(response)) => {
                let (values, mut context) = self.values(now.mono);
                values.on_sync_response(from, &response, bytes.len(), &mut context);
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
    /// Returns `true` if a turn must follow.
    pub(super) fn on_datagram(&mut self, from: MemberId, bytes: &[u8], now: Now) -> bool {
        if !self.on_heard(from, now.mono) {
            return true;
        }
        self.counters.received.datagram(bytes);

        // Transports do not rate-limit probes and answers on a link, so these must cost no more
        // than they do over UDP.
        if let [DATAGRAM_PACKET, packet @ ..] = bytes {
            let Some(parsed) = Packet::parse(packet, self.trust.cluster()) else {
                self.counters.unknown += 1;
                return false;
            };
            return self.on_packet(Path::Link(from), &parsed, packet, now);
        }

        match Datagram::decode(bytes) {
            Ok(datagram) => {
                self.dissemination.reconciler_mut().sync_mut().on_digest(&from, datagram.digest);
                if datagram.kind == Kind::Pong {
                    self.on_pong(from, &datagram, now);
                } else {
                    self.on_ping(from, &datagram, now.mono);
                }
            }
            Err(FrameError::Unknown) => self.counters.unknown += 1,
            Err(FrameError::Malformed | FrameError::TooLarge) => {
                self.on_misbehaviour(from, Misbehaviour::Malformed, now.mono);
            }
        }
        true
    }

    fn on_ping(&mut self, from: MemberId, ping: &Datagram, now: Mono) {
        let pong = self.datagram(Kind::Pong, ping.token);
        if pong.values == ping.values {
            self.values.on_agreement(from);
        }

        if ping.needs_pong(&pong) {
            let bytes = self.encode(&pong);
            self.out.push(Action::Datagram { to: from, bytes });
        }

        self.dissemination.handshakes_mut().notify_skippable(
            from,
            &self.membership,
            &mut self.out,
            now,
        );
    }

    fn on_pong(&mut self, from: MemberId, pong: &Datagram, now: Now) {
        self.keep_outdated_link(from, pong, now.mono);

        let is_measured = self.monitor.is_awaited(&from) || self.membership.paths().was_late(&from);
        if let Some((round_trip, is_acked)) =
            self.monitor.on_pong(&from, pong.token, now, &self.membership)
        {
            if is_measured {
                self.measure_response(from, round_trip, now.mono);
            }
            if !is_acked {
                self.on_round_trip(from, round_trip);
            }

            self.liveness.on_reached_directly(from, now.mono);
            self.reconcile().on_pong(from, pong);
            self.on_values_digest(from, pong, now.mono);
        }

        self.liveness.on_contact(from, now.mono);
        if self.membership.is_timed_out(&from) {
            self.on_pong_from_skippable(from, now.mono);
        }
    }

    /// Handles a transport-level acknowledgement of the last ping (R1). Returns `true` if it is the
    /// first response to that ping.
    pub(super) fn on_acked(&mut self, from: MemberId, round_trip: Duration, now: Now) -> bool {
        // An acknowledgement also seems late if it repeats one that was lost, so only a pong or an
        // answer shows that lateness lasts.
        let needs_pong =
            self.membership.paths().was_late(&from) && round_trip > self.membership.gossip_time();
        let is_measured = self.monitor.is_awaited(&from) && !needs_pong;
        if is_measured && self.measure_response(from, round_trip, now.mono) {
            self.timers.invalidate();
        }

        let is_response = self.monitor.on_acked(&from, round_trip, now, &self.membership);
        if is_response {
            self.probes.direct().cancel(&from);
            self.liveness.on_reached_directly(from, now.mono);
            self.on_round_trip(from, round_trip);
            let digest = self.dissemination.reconciler().digest().into();
            self.dissemination.reconciler_mut().sync_mut().on_agreement(&from, digest);
        }
        is_response
    }

    /// Records a round-trip time, and reports it if it is too long for the cluster's gossip time or
    /// preset (R5).
    fn on_round_trip(&mut self, peer: MemberId, round_trip: Duration) {
        self.counters.round_trips.add(round_trip);
        self.monitor.report_if_slow(peer, round_trip, self.membership.params(), &mut self.out);
    }

    /// Handles a pong from a member that is skippable in the local view, which suggests that a
    /// partition has healed.
    fn on_pong_from_skippable(&mut self, member: MemberId, now: Mono) {
        let was_notified = self.dissemination.handshakes_mut().notify_skippable(
            member,
            &self.membership,
            &mut self.out,
            now,
        );
        if !was_notified {
            return;
        }

        mark!(HealLinked);
        self.reconcile().start_sync(member);
    }

    /// Handles a hello, which states whether the peer considers this member skippable. It is the
    /// first frame on a link, and is resent to members that are skippable.
    fn on_hello(&mut self, from: MemberId, hello: Hello, now: Mono) {
        self.dissemination.handshakes_mut().on_hello(&from, hello);
        if hello.skippable_at == 0 {
            return;
        }

        let is_neighbour = self.monitor.is_neighbour(&from);
        self.local.note_mut().on_skipped_by_peer(from, is_neighbour, hello.skippable_at, now);

        if hello.skippable_at < self.local.note().epoch() {
            self.dissemination.handshakes_mut().send_note(
                from,
                self.local.ix(),
                &self.membership,
                &mut self.out,
                now,
            );
        }
    }

    // ---- announcements and requests ----

    fn on_announce(&mut self, from: MemberId, summaries: &[Summary], now: Mono) {
        if self.bootstrap.has_joined() && !self.monitor.is_neighbour(&from) {
            self.dissemination.refer(from, &self.membership, &mut self.out, now);
            return;
        }

        self.bootstrap.on_announce(summaries, &self.membership, now);
        self.reconcile().request_differing(from, summaries);
    }

    fn on_redirect(&mut self, from: MemberId, lane: Lane, summaries: &[Summary]) {
        // On the `Sync` lane, the frame is not a referral but a list of the peer's records.
        if lane != Lane::Sync {
            self.bootstrap.on_referral(from, summaries);
        }
        self.reconcile().request_differing(from, summaries);
    }

    fn on_want(&mut self, from: MemberId, wants: &[Want], now: Mono) {
        let is_served = answers::respond(from, wants, &self.membership, &mut self.out, now);
        if !is_served {
            self.reply_busy(from, now);
        }
    }

    fn reply_busy(&mut self, peer: MemberId, now: Mono) {
        let is_settled = self.is_settled(&peer, now);
        let Self { dissemination, membership, out, rng, .. } = self;
        dissemination.reply_busy(peer, is_settled, membership, out, rng, now);
    }

    /// Returns `true` if the peer is a ring neighbour that has been connected for at least the
    /// gossip time.
    fn is_settled(&self, peer: &MemberId, now: Mono) -> bool {
        self.monitor.is_neighbour(peer)
            && self.links.is_older(peer, self.membership.gossip_time(), now)
    }

    /// Handles a response from `from` that either contains a member's records or states that there
    /// are no newer ones.
    pub(super) fn on_records_response(&mut self, id: &IdPrefix, from: &MemberId, now: Mono) {
        let was_last = self.reconcile().on_response(id, from);
        if was_last && !self.bootstrap.has_joined() {
            self.bootstrap.wake(now); // this may have been the last missing record
        }
    }

    // ---- view sync ----

    pub(super) fn reconcile(&mut self) -> Reconcile<'_> {
        let monitor = self.bootstrap.has_joined().then_some(&self.monitor);
        self.dissemination.reconcile(
            &mut self.membership,
            monitor,
            &mut self.out,
            &mut self.rng,
            self.now.mono,
        )
    }

    fn on_sync_request(&mut self, from: MemberId, request: &SyncRequest, now: Mono) {
        if request.nodes.first().is_some_and(|(prefix, _)| *prefix == Prefix::ROOT) {
            // The difference may be in the revocation list (R18).
            self.dissemination.lists_mut().advertise(from, &self.membership, &mut self.out);
        }

        // This also applies if the digests are equal: both members may know equally little (R9).
        if !self.bootstrap.may_share_view() {
            debug!("declining a sync with {from}: this member has no view to share");
            decline_sync(from, &mut self.out);
            return;
        }

        let is_settled = self.is_settled(&from, now);
        let outcome = self.uploads().respond_to_sync(from, request, is_settled);
        if outcome == Err(Busy) {
            self.reply_busy(from, now);
        }
    }

    pub(super) fn uploads(&mut self) -> Uploads<'_> {
        Uploads {
            my_ix: self.local.ix(),
            joined: self.bootstrap.joined(),
            members: &mut self.membership,
            links: &mut self.links,
            out: &mut self.out,
            now: self.now,
        }
    }
}
