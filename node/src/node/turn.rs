//! A single turn of the node: passes events between the transport and the core in priority order.

use super::{Node, PendingOutput, Save, WaitFor, Wills, addresses::Advertised, awaited::Awaitable};
use crate::{
    Event, Problem, ProblemKind,
    app::{NodeEvent, RequestId},
    diagnostics::offenders::Offence,
    limits::{
        CONFIRM_INTERVAL, REFUSED_RETRY, RETIRED_LINK_GOSSIP_TIMES, TURN_WORK, WAKES_PER_PATIENCE,
        WILL_CONTACTS,
    },
    renewal::CaResponse,
    transport::{DialToken, Frame, LinkEvent},
    types::addr::own_addrs,
};
use bytes::Bytes;
use ifrit_core::{
    Action, Command, DisconnectReason, Input as CoreInput, Lane, LinkError, MemberId, Mono,
    Notification, Now, Persist, Refused, Unreported, WaitReason, internals::FRAME_WORK,
    records::Note, view::Readiness,
};
use std::net::SocketAddr;

impl Node {
    /// Updates the current time. The monotonic clock never goes backwards; the wall clock is used
    /// as is.
    pub(super) fn advance(&mut self, now: Now) -> Now {
        if self.clock_watchdog.on_time(self.now, now) {
            self.warn(Awaitable::Clock);
        }

        // A member that has joined is never idle for that long.
        let view = self.view();
        let has_stalled = now.mono.since(self.now.mono) > view.params().patience && view.joined();
        self.stalls += u64::from(has_stalled);

        self.now = Now { mono: self.now.mono.max(now.mono), wall: now.wall };
        self.now
    }

    /// Begins a turn: resets the work budget, retries deferred input and fires the expired timers
    /// of the requests.
    pub(super) fn begin_turn(&mut self, now: Now) -> Now {
        let now = self.advance(now);
        self.budget = TURN_WORK;
        let slowdown = self.view().params().slowdown;
        self.transport.set_slowdown(slowdown);

        self.is_blocked = false;
        if self.retry_at <= now.mono {
            self.transport.retry_frames();
        }

        self.session(now).wake();
        if self.count_peers() == 0 {
            self.app.on_alone(now.mono);
        }
        self.update_seeds(now);
        self.confirm_values(now);

        // `step` fires these timers after the input has been handled.
        self.wake_until = Some(now.mono);
        self.may_wake_links = true;
        now
    }

    /// Fires the core's expired timers, at most once per turn. This follows the input, so that an
    /// answer that has already arrived counts (R11). For the same reason, a timer that has expired
    /// since the input is no cause to wake the core.
    fn wake_core(&mut self, now: Now) -> bool {
        let Some(input_at) = self.wake_until.take() else { return false };

        // A backlog's deadline is the time of the core's latest input, which may be a link event
        // later in this turn.
        let is_due = |deadline| deadline <= input_at || self.core_reason == WaitReason::Backlog;
        if !self.core_deadline.is_some_and(is_due) {
            return false;
        }

        self.core_deadline = None;
        // `Wake` is never rejected, and the core signals if work remains.
        self.core(now, CoreInput::Wake).is_ok()
    }

    /// Passes an input to the core, through the recorder if there is one. All inputs pass through
    /// here.
    pub(super) fn core(&mut self, now: Now, input: CoreInput<'_>) -> Result<(), Refused> {
        if let Some(tap) = &mut self.tap {
            tap.on_input(self.protocol.view(), &input);
        }

        self.needs_drain = true;
        match &mut self.recorder {
            Some(recorder) => recorder.handle(&mut self.protocol, now, input),
            None => self.protocol.handle(now, input),
        }
    }

    /// Passes a command to the core, and applies its effects on the rest of the node.
    pub(super) fn command(&mut self, now: Now, command: Command) -> Result<(), Refused> {
        let is_certificate = matches!(command, Command::SetCertificate(_));
        if is_certificate {
            // The certificate may be issued by a root that the core has only just learned. That
            // root must be saved and installed first.
            self.execute_actions(now);
        }

        let was_expired = self.view().readiness() == Readiness::Expired;
        let is_leave = command == Command::Leave;
        let is_move =
            matches!(&command, Command::SetAddrs(addrs) if *addrs != own_addrs(&self.view()));
        let result = self.core(now, CoreInput::Command(command));

        if is_leave && result != Err(Refused::Backpressure) {
            if !self.ca.is_leaving() {
                self.unheard_since = Some(now);
            }
            self.ca.leave(now.mono);
        }
        result?;

        if is_move {
            self.advertised = Advertised::Unknown;
        }
        if is_certificate {
            self.on_certificate_accepted(now, was_expired);
        }
        Ok(())
    }

    /// Handles a renewal that the core has accepted.
    fn on_certificate_accepted(&mut self, now: Now, was_expired: bool) {
        if was_expired {
            // The member rejoins, so the core needs contacts and a current member count.
            self.ca.check_in_soon(now.mono);
            self.has_new_seeds |= !self.ca.has_ca();
        }

        self.resolve(ProblemKind::RenewalFailed);
        self.follow_certificate();
    }

    /// Saves the core's certificate and uses it for links, if it has changed. After a restore from
    /// a backup, the latest certificate comes from a peer instead of the CA.
    fn follow_certificate(&mut self) {
        let view = self.protocol.view();
        let der = view.own_certificate().der();
        if der == self.certificate {
            return;
        }

        self.certificate = der.to_vec();
        self.pending.push_back(PendingOutput::Persist(None, Save::Certificate(der.to_vec())));

        // The core accepted the certificate, so the key and id are unchanged. If TLS still rejects
        // it, links keep using the old certificate.
        if let Err(error) = self.transport.endpoint().set_certificate(der) {
            tracing::error!(%error, "TLS rejected the new certificate");
        }
    }

    /// Asks the neighbours to confirm the values during a shutdown. This needs no timer of its own,
    /// because the disseminator's timer causes turns at the same interval.
    fn confirm_values(&mut self, now: Now) {
        if self.confirm_at.is_some_and(|at| at <= now.mono) && self.unfinished().values {
            self.confirm_at = Some(now.mono + CONFIRM_INTERVAL);
            // After back-pressure, the next interval retries. After leaving, it is too late.
            let _ = self.core(now, CoreInput::Command(Command::ConfirmValues));
        }
    }

    /// Reports a changed seed count to the core. Under backpressure, the update stays pending.
    pub(super) fn update_seeds(&mut self, now: Now) {
        if !self.has_new_seeds {
            return;
        }

        let command = Command::SetSeeds(self.seeds.count());
        let result = self.core(now, CoreInput::Command(command));
        if result != Err(Refused::Backpressure) {
            self.has_new_seeds = false;
        }
    }

    /// Performs one unit of work. Returns `false` if no work remains in this turn.
    pub(super) fn step(&mut self, now: Now) -> bool {
        // This follows the input, or a link would retransmit what has already been acknowledged.
        if std::mem::take(&mut self.may_wake_links) {
            self.transport.wake(now);
        }

        if self.transport.work(now) {
            return true;
        }
        if self.stopped {
            return self.transport.next_event().is_some() || self.transport.transmit(now);
        }

        self.dispatch_link_event(now)
            || self.execute_actions(now)
            || self.wake_core(now)
            || self.offer_message(now)
            || self.publish(now)
            || self.request_link(now)
            || self.review_links(now)
            || (!self.is_blocked && self.read_streams(now))
            // Transmit last, so that this turn's output is coalesced into a single packet.
            || self.transport.transmit(now)
    }

    /// Offers a waiting message to the core. Returns `false` if there is none.
    fn offer_message(&mut self, now: Now) -> bool {
        let Some((id, to, body)) = self.app.next_message() else { return false };
        let result = self.core(now, CoreInput::Send { to, token: id.0, bytes: &body });
        self.session(now).on_message_offered(id, result);
        true
    }

    /// Sends the broadcasts that are due. Returns `false` if there is none.
    fn publish(&mut self, now: Now) -> bool {
        let has_left = self.ca.is_leaving();
        self.app.is_broadcast_due(now.mono) && self.session(now).publish(has_left)
    }

    /// Asks the core for a link that requests or streams are waiting for. Returns `false` if there
    /// is none.
    fn request_link(&mut self, now: Now) -> bool {
        let Some(member) = self.app.next_needed_link() else { return false };
        // This input is never rejected.
        let _ = self.core(now, CoreInput::NeedLink { member });
        true
    }

    /// Returns the next wake-up time and the reason for it.
    pub(super) fn next_wakeup(&self, now: Now) -> (Option<Mono>, WaitFor) {
        if self.stopped {
            return (None, WaitFor::Input);
        }

        let has_backlog = self.transport.lanes().has_readable() || self.app.has_backlog();
        if has_backlog && !self.is_blocked {
            return (Some(now.mono), WaitFor::Backlog);
        }

        let retry = if self.is_blocked || self.has_new_seeds {
            Some(now.mono + REFUSED_RETRY)
        } else {
            self.transport.lanes().has_deferred().then_some(self.retry_at)
        };
        let view = self.view();
        let stall_check = now.mono + view.params().patience / WAKES_PER_PATIENCE;

        let deadlines = [
            (retry, WaitFor::Backlog),
            (self.core_deadline, WaitFor::Core(self.core_reason)),
            (self.transport.deadline(), WaitFor::Link),
            (self.app.deadline(), WaitFor::Request),
            (self.ca.deadline(), WaitFor::Upkeep),
            (self.awaited.deadline(), WaitFor::Upkeep),
            (self.shutdown_deadline(), WaitFor::Upkeep),
            (view.joined().then_some(stall_check), WaitFor::Upkeep),
        ];

        let earliest =
            deadlines.into_iter().filter(|(at, _)| at.is_some()).min_by_key(|(at, _)| *at);
        earliest.unwrap_or((None, WaitFor::Input))
    }

    /// Dispatches one transport event. Returns `false` if there is none or dispatch is blocked.
    fn dispatch_link_event(&mut self, now: Now) -> bool {
        if self.is_blocked {
            return false;
        }
        let Some(event) = self.transport.next_event() else { return false };

        let result = self.forward_to_core(now, &event);
        if result == Err(Refused::Backpressure) {
            // Pings may be dropped, as on any network. All other events must be delivered in order.
            if matches!(event, LinkEvent::Datagram { .. }) {
                self.transport.counters_mut().pings_dropped += 1;
            } else {
                self.is_blocked = true;
                self.transport.events().push_front(event);
            }
            return true;
        }

        self.session(now).on_link_event(&event);
        true
    }

    /// Forwards `event` to the core if it is relevant to the protocol.
    fn forward_to_core(&mut self, now: Now, event: &LinkEvent) -> Result<(), Refused> {
        let input = match event {
            LinkEvent::Up { member, certificate } => {
                self.report_learned_root(now)?;
                self.core(now, CoreInput::LinkUp { member: *member, certificate })?;
                self.protect_retired_link(now, *member);
                return Ok(());
            }
            LinkEvent::DialFailed { member, addr, error } => {
                CoreInput::DialFailed { member: *member, addr: *addr, error: *error }
            }
            LinkEvent::Down { member } => CoreInput::LinkDown { member: *member },
            LinkEvent::ClosedByPeer => {
                // The peer either has the departure note, or is shutting down too.
                self.unheard_since = None;
                return Ok(());
            }
            LinkEvent::AddrUp { token, member } => return self.seed_up(now, *token, *member),
            LinkEvent::AddrDown { token, .. } => return self.seed_down(now, *token),
            LinkEvent::Datagram { from, bytes } => CoreInput::Datagram { from: *from, bytes },
            LinkEvent::Acked { member, round_trip } => {
                CoreInput::PeerAlive { member: *member, round_trip: *round_trip }
            }
            LinkEvent::Written { member, lane, bytes } => {
                CoreInput::Written { member: *member, lane: *lane, bytes: *bytes }
            }
            LinkEvent::Retired { member, .. } => {
                let grace = self.view().params().gossip_time * RETIRED_LINK_GOSSIP_TIMES;
                self.retired.insert(*member, now.mono + grace);
                return Ok(());
            }
            LinkEvent::RefusedAsDuplicate { member } => {
                self.problems.on_refused_as_duplicate(*member, now.mono);
                return Ok(());
            }
            LinkEvent::Opened { .. }
            | LinkEvent::Readable { .. }
            | LinkEvent::Writable { .. }
            | LinkEvent::Finished { .. }
            | LinkEvent::Idle { .. }
            | LinkEvent::Available { .. }
            | LinkEvent::Malformed { .. }
            | LinkEvent::Gone { .. } => return Ok(()),
        };

        self.core(now, input)
    }

    /// Marks a new link as used if its retired predecessor still carries calls. The core could
    /// otherwise evict the new link before the next review, and retiring it would close the old
    /// one.
    fn protect_retired_link(&mut self, now: Now, member: MemberId) {
        let is_used =
            self.transport.retired_link(&member).is_some_and(|link| self.app.uses(&member, link));

        // A peer whose link was refused must not be dialled. This input is never rejected.
        if is_used && self.view().links().any(|peer| *peer == member) {
            let _ = self.core(now, CoreInput::NeedLink { member });
        }
    }

    /// Reports a root presented by a peer to the core, unless the core already has it.
    fn report_learned_root(&mut self, now: Now) -> Result<(), Refused> {
        let Some(root) = self.transport.endpoint().learned_root() else { return Ok(()) };
        if root == *self.protocol.view().root() {
            return Ok(());
        }

        match self.core(now, CoreInput::Command(Command::SetRoot(root.bundle()))) {
            Err(Refused::Backpressure) => Err(Refused::Backpressure),
            // The core may have learned a different root in the meantime, or the member may be
            // leaving.
            _ => Ok(()),
        }
    }

    /// Handles a dial to a seed that has reached `member`.
    fn seed_up(&mut self, now: Now, token: DialToken, member: MemberId) -> Result<(), Refused> {
        let Some(seed) = self.seeds.index(token) else { return Ok(()) };
        self.core(now, CoreInput::SeedUp { seed, member })?;
        self.seeds.finish(seed);
        Ok(())
    }

    /// Handles a failed dial to a seed by trying its next address, or giving up if none is left.
    fn seed_down(&mut self, now: Now, token: DialToken) -> Result<(), Refused> {
        match self.seeds.index(token) {
            Some(seed) => self.try_seed(now, seed),
            None => Ok(()),
        }
    }

    /// Starts dialling a seed whose addresses are now known.
    pub(super) fn dial_seed_at(&mut self, now: Now, seed: u16, addrs: &[SocketAddr]) {
        // Members often share one list of seeds, so a seed may be this member itself.
        let own = own_addrs(&self.view());
        let others = Vec::from_iter(addrs.iter().copied().filter(|addr| !own.contains(addr)));
        if others.is_empty() && !addrs.is_empty() && self.seeds.is_configured(seed) {
            let token = self.seeds.token(seed);
            let member = self.view().me();
            self.transport.events().push_front(LinkEvent::AddrUp { token, member });
            return;
        }

        self.seeds.resolved(seed, &others);
        let result = self.try_seed(now, seed);
        if result == Err(Refused::Backpressure) {
            // Retry in the next turn by queueing a synthetic dial failure.
            let token = self.seeds.token(seed);
            self.transport
                .events()
                .push_front(LinkEvent::AddrDown { token, error: LinkError::Busy });
        }
    }

    /// Dials a seed's untried addresses, unless one of them has a link. Once all dials have failed,
    /// reports that to the core.
    fn try_seed(&mut self, now: Now, seed: u16) -> Result<(), Refused> {
        if let Some(addrs) = self.seeds.next(seed) {
            let token = self.seeds.token(seed);
            if let Some(member) = addrs.iter().find_map(|addr| self.transport.member_at(*addr)) {
                self.transport.events().push_front(LinkEvent::AddrUp { token, member });
            } else {
                for addr in addrs {
                    self.transport.dial_addr(now, token, addr);
                }
            }
            return Ok(());
        }

        if self.seeds.is_pending(seed) {
            self.core(now, CoreInput::SeedDown { seed })?;
            self.seeds.finish(seed);
        }
        Ok(())
    }

    /// Executes the core's pending actions. Returns `false` if there were none.
    pub(super) fn execute_actions(&mut self, now: Now) -> bool {
        if !std::mem::take(&mut self.needs_drain) {
            return false;
        }

        loop {
            let action = match &mut self.recorder {
                Some(recorder) => recorder.poll_action(&mut self.protocol),
                None => self.protocol.poll_action(),
            };
            if let Some(tap) = &mut self.tap {
                tap.on_action(self.protocol.view(), &action);
            }

            match action {
                Action::Datagram { to, bytes } => self.ping(now, to, &bytes),
                Action::Packet { to, bytes, .. } if self.view().root().params.is_probe(&bytes) => {
                    self.transport.send_core_probe(to, bytes)
                }
                Action::Packet { to, local, bytes } => {
                    self.transport.send_core_answer(to, local, bytes)
                }
                // The core has numbered this frame for an earlier link.
                Action::Frame { to, lane: Lane::App, .. }
                    if self.transport.events().has_up(&to) => {}
                Action::Frame { to, lane, bytes } => {
                    _ = self.transport.send_frame(now, to, lane, &bytes)
                }
                Action::Dial { member, addr } => self.transport.dial(now, member, addr),
                Action::DialSeed { seed } => self.dial_seed(now, seed),
                Action::Disconnect { member, reason } => self.disconnect(now, member, reason),
                Action::Persist { seq, what } => self.persist(seq, what),
                Action::Notify(notification) => self.on_notification(now, notification),
                Action::Wait { until, reason } => {
                    self.core_deadline = until;
                    self.core_reason = reason;
                    break;
                }
            }
        }

        self.follow_certificate();
        true
    }

    /// Dials a seed, after a lookup if it needs one. Does nothing if that is already in progress.
    fn dial_seed(&mut self, now: Now, seed: u16) {
        let is_new = self.seeds.request(seed);
        if !is_new {
            return;
        }

        if let Some(addrs) = self.seeds.known_addrs(seed) {
            self.dial_seed_at(now, seed, &addrs);
        } else {
            self.look_up(now, seed);
        }
    }

    /// Queues a write that the core has requested.
    fn persist(&mut self, seq: u64, request: Persist) {
        let save = match request {
            Persist::EpochCeiling(ceiling) => Save::EpochCeiling(ceiling),
            Persist::Records => {
                self.wills_signed_for = None; // the contacts may have changed too
                Save::Records(self.snapshot())
            }
        };
        self.pending.push_back(PendingOutput::Persist(Some(seq), save));
    }

    fn disconnect(&mut self, now: Now, member: MemberId, reason: DisconnectReason) {
        use DisconnectReason::{Crowded, Drained, Outdated, Unresponsive};

        if self.unheard_since.is_some_and(|since| self.transport.is_acked_since(&member, since)) {
            self.unheard_since = None;
        }

        match reason {
            // These concern one link, and the transport has already moved on to the next.
            Drained | Unresponsive | Outdated if self.transport.events().has_up(&member) => return,
            // Running requests and streams finish on the retired link.
            Drained => self.transport.retire(now, member),
            Crowded => self.transport.refuse(now, member),
            Unresponsive | Outdated => {
                let round_trip = self.view().params().max_round_trip;
                self.transport.abandon(now, member, reason, round_trip);
            }
            _ => self.transport.close(now, member, reason),
        }
        self.session(now).on_disconnected(member);
    }

    fn on_notification(&mut self, now: Now, notification: Notification) {
        let event = match notification {
            Notification::Message { from, bytes } => {
                NodeEvent::Message { from, body: Bytes::from_owner(bytes) }
            }
            Notification::Sent { token, result, .. } => {
                self.session(now).on_message_ended(RequestId(token), result.map_err(Into::into));
                return;
            }
            Notification::Link { member, result } => {
                self.session(now).on_link_result(member, result);
                return;
            }
            Notification::Unreported(Unreported::Persist) => {
                self.warn(Awaitable::Persist);
                return;
            }
            // The node reports these outcomes itself, and warns about names.
            Notification::Unreported(_) => return,
            Notification::LaneStalled { peer, lane } => {
                tracing::debug!(%peer, ?lane, "a peer is not reading");
                return;
            }
            notification => {
                self.on_membership_event(now, &notification);
                let Some(mut event) = Event::new(&notification, &self.protocol.view()) else {
                    return;
                };
                if let Event::Problem(Problem::SeedsUnreachable { seeds }) = &mut event {
                    *seeds = self.seeds.describe();
                }
                if let Event::Problem(problem) = &event {
                    self.problems.record(problem, now.mono);
                }
                NodeEvent::Event(Box::new(event))
            }
        };

        self.pending.push_back(PendingOutput::Notify(event));

        // A member that starts alone learns that its seeds are unreachable just as it becomes
        // ready.
        if self.view().is_ready() {
            self.resolve(ProblemKind::SeedsUnreachable);
        }
    }

    /// Records a notification, and updates the parts of the node that it affects.
    fn on_membership_event(&mut self, now: Now, notification: &Notification) {
        let subject = notification.subject();
        let member = subject.and_then(|id| self.protocol.view().member(&id));
        let epoch = notification.epoch().or_else(|| member.as_ref().map(|member| member.epoch));

        if let Some(id) = subject {
            let is_live = member.as_ref().is_some_and(|member| member.state.is_live());
            let addrs = member.map(|member| member.addrs).unwrap_or_default();
            self.transport.acceptor().set_member_addrs(id, addrs, is_live);
        }

        self.history.record(now, notification, epoch);

        if !matches!(notification, Notification::ValuesChanged { .. }) {
            self.app.on_members_changed();
        }
        match (notification, subject) {
            (Notification::Joined { .. }, _) => {
                // Members that were already down produce no notification.
                self.index_member_addrs();
            }
            (Notification::Expired { member }, _) if *member == self.view().me() => {
                tracing::error!(
                    "this member's certificate has expired, so it is not ready: check the CA and this machine's clock"
                );
                self.ca.check_in_soon(now.mono);
            }
            (Notification::Misbehaviour { peer, kind }, _) => {
                self.offenders.record(*peer, Offence::Core(*kind))
            }
            (Notification::RootRotated { .. } | Notification::TimingChanged, _) => {
                self.ca.check_renewal(now.mono);
                self.on_root_rotated();
            }
            (Notification::Updated { member, .. }, _)
                if *member == self.view().me() && self.last_role_change().is_some() =>
            {
                self.ca.check_renewal(now.mono)
            }
            // The second reports a new grant of a member that has left, whose streams may be open.
            (Notification::Updated { .. } | Notification::ValuesChanged { .. }, Some(member)) => {
                self.session(now).on_grant_changed(member)
            }
            // The link to a revoked member stays open for a moment, but only to carry the proof.
            (
                Notification::Down { .. }
                | Notification::Died { .. }
                | Notification::Revoked { .. },
                Some(member),
            ) => self.session(now).on_member_down(member),
            (Notification::Left { .. }, Some(member)) => self.session(now).on_member_left(member),
            _ => {}
        }
    }

    /// Warns about outputs whose result is overdue. A request to the CA then counts as failed, so
    /// that a single lost result does not end all renewals.
    pub(super) fn warn_if_unreported(&mut self, now: Now) {
        if self.app.take_expired_permit() {
            self.warn(Awaitable::Response);
        }

        while !self.stopped
            && let Some(output) = self.awaited.take_overdue(now.mono)
        {
            self.warn(output);
            if output == Awaitable::Ca {
                self.on_ca_response(now, CaResponse::failed("the event loop reported no result"));
            }
        }
    }

    fn warn(&mut self, output: Awaitable) {
        if let Some(warning) = self.awaited.warning(output) {
            tracing::warn!("{warning}");
            self.pending.push_back(PendingOutput::Notify(NodeEvent::Unreported(warning)));
        }
    }

    /// Handles a root rotation: uses the new root for links and saves it for the next start.
    fn on_root_rotated(&mut self) {
        let view = self.protocol.view();
        let Some(certificate) = view.certificate(&view.me()) else { return };

        if let Err(error) = self.transport.endpoint().trust(view.root(), certificate) {
            tracing::error!(%error, "failed to install the new root certificate");
        }
        self.pending.push_back(PendingOutput::Persist(None, Save::Root(view.root().bundle())));
    }

    /// Returns the wills for the current note, unless they were already returned. A member that has
    /// not joined or is leaving needs no wills.
    pub(super) fn next_wills(&mut self) -> Option<Wills> {
        let view = self.protocol.view();
        let contact_count = view.neighbours().take(WILL_CONTACTS).count();
        let current = Some((view.epoch(), contact_count));
        if self.stopped || current == self.wills_signed_for || !view.joined() {
            return None;
        }
        self.wills_signed_for = current;

        let signer = self.app.signer();
        let note = Note::parse(view.note(&view.me())?, signer.cluster()).ok()?;
        if note.leaving() {
            return None;
        }

        let contacts = view.neighbours().filter_map(|id| view.member(id)).take(WILL_CONTACTS);
        let to = contacts.flat_map(|member| member.addrs).collect();
        Some(self.wills.insert(Wills::new(signer.clone(), note, to)).clone())
    }

    pub(super) fn snapshot(&self) -> Vec<u8> {
        let mut records = Vec::new();
        self.protocol.view().snapshot(&mut records);
        records
    }

    fn ping(&mut self, now: Now, to: MemberId, bytes: &[u8]) {
        self.session(now).on_ping(to);
        self.transport.send_ping(now, to, bytes);
    }

    /// Reads from streams while the turn's budget lasts. Urgent frames take priority, but may use
    /// only half of the budget.
    fn read_streams(&mut self, now: Now) -> bool {
        for (lane, reserved) in [(Lane::Urgent, TURN_WORK / 2), (Lane::Records, 0), (Lane::Sync, 0)]
        {
            if self.budget > reserved
                && let Some(frame) = self.transport.next_frame(now, lane)
            {
                self.dispatch_frame(now, frame);
                return true;
            }
        }

        if self.budget == 0 {
            return false;
        }

        // Alternate between messages and streams, so that neither starves the other.
        let frame = self.transport.next_frame(now, Lane::App);
        let has_frame = frame.is_some();
        if let Some(frame) = frame {
            self.dispatch_frame(now, frame);
        }

        // The streams are read even if that frame has used up the budget.
        let budget = self.budget.max(1);
        let read = self.session(now).read(budget);
        self.spend(read.unwrap_or(0) + FRAME_WORK as usize);
        has_frame || read.is_some()
    }

    /// Passes a frame to the core and deducts the resulting work from the turn's budget.
    fn dispatch_frame(&mut self, now: Now, frame: Frame) {
        if frame.is_retired {
            // Frames of a retired link are read only to keep its receive window open.
            self.spend(frame.bytes.len() + FRAME_WORK as usize);
            return;
        }

        let work_before = self.protocol.work_done();
        let input = CoreInput::Frame { from: frame.from, lane: frame.lane, bytes: &frame.bytes };
        let result = self.core(now, input);
        if result == Err(Refused::Backpressure) {
            if !self.transport.lanes().has_deferred() {
                self.retry_at = now.mono + REFUSED_RETRY;
            }
            self.transport.defer_frame(frame);
        }

        self.spend((self.protocol.work_done() - work_before) as usize);
    }

    fn spend(&mut self, work: usize) {
        self.budget = self.budget.saturating_sub(work);
    }

    /// Once per gossip time, reviews the problems and the seeds' names, closes the retired links
    /// that the application no longer uses, and tells the core which links it does use. Returns
    /// `false` if that is not due.
    ///
    /// Needs no timer, because pings cause turns.
    fn review_links(&mut self, now: Now) -> bool {
        if now.mono < self.review_at {
            return false;
        }
        self.review_at = now.mono + self.view().params().gossip_time;

        self.review_problems(now);
        self.review_addrs(now.mono);
        self.refresh_names(now);
        self.close_retired_links(now);
        for member in self.app.take_used(&self.transport) {
            // A peer with only a retired link must not be dialled. This input is never rejected.
            if self.transport.is_up(&member) {
                let _ = self.core(now, CoreInput::NeedLink { member });
            }
        }
        true
    }

    /// Closes the retired links that are past their grace period and no longer needed, and forgets
    /// those that are gone.
    fn close_retired_links(&mut self, now: Now) {
        let Self { retired, transport, app, protocol, .. } = self;
        retired.retain(|member, until| {
            let Some(link) = transport.retired_link(member) else { return false };

            // The core no longer knows this link, so it does not close it when the peer's
            // certificate expires.
            let is_needed = app.uses(member, link) && protocol.view().accepts_messages_from(member);
            if *until <= now.mono && !is_needed {
                transport.close_retired(now, member);
            }
            true
        });
    }
}
