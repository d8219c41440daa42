//! Performs the core's actions, and passes on its notifications.

use super::{Node, PendingOutput, Save, awaited::Awaitable};
use crate::{
    Event, Problem, ProblemKind,
    app::{NodeEvent, RequestId},
    diagnostics::offenders::Offence,
    renewal::CaResponse,
};
use bytes::Bytes;
use ifrit_core::{
    Action, DisconnectReason, Lane, MemberId, Notification, Now, Persist, Unreported,
};

impl Node {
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

    pub(super) fn warn(&mut self, output: Awaitable) {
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

    fn ping(&mut self, now: Now, to: MemberId, bytes: &[u8]) {
        self.session(now).on_ping(to);
        self.transport.send_ping(now, to, bytes);
    }
}
