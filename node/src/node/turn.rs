//! A single turn of the node: passes events between the transport and the core in priority order.

use super::{Node, PendingOutput, Save, WaitFor, Wills, addresses::Advertised, awaited::Awaitable};
use crate::{
    ProblemKind,
    limits::{CONFIRM_INTERVAL, REFUSED_RETRY, TURN_WORK, WAKES_PER_PATIENCE, WILL_CONTACTS},
    transport::Frame,
    types::addr::own_addrs,
};
use ifrit_core::{
    Command, Input as CoreInput, Lane, Mono, Now, Refused, WaitReason, internals::FRAME_WORK,
    records::Note, view::Readiness,
};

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
    pub(super) fn follow_certificate(&mut self) {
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
}
