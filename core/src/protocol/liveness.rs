//! Routes probes, answers and changed records to [`liveness`](crate::liveness), and its verdicts to
//! the application.

use super::Protocol;
use crate::{
    MemberId, Mono, Now,
    api::action::{Notification, Unreported},
    intake::trust::Trust,
    liveness::{
        Context, Liveness, Path, Probes, Route,
        packet::{Answer, Challenge, Packet},
    },
};
use alloc::vec::Vec;
use core::net::SocketAddr;

impl Protocol {
    /// Calls `call` with the liveness component and its context, and reports the resulting changes.
    pub(super) fn with_liveness<T>(
        &mut self,
        call: impl FnOnce(&mut Liveness, &mut Trust, &mut Context<'_>) -> T,
    ) -> T {
        let (liveness, _, trust, mut ctx) = self.probing();
        let result = call(liveness, trust, &mut ctx);

        let notifications = self.liveness.take_notifications();
        self.publish(notifications);
        result
    }

    pub(super) fn with_probes<T>(
        &mut self,
        call: impl FnOnce(&mut Probes, &mut Trust, &mut Context<'_>) -> T,
    ) -> T {
        let (_, probes, trust, mut ctx) = self.probing();
        call(probes, trust, &mut ctx)
    }

    /// Borrows the two components that send probes, together with the state of other components
    /// that they need.
    fn probing(&mut self) -> (&mut Liveness, &mut Probes, &mut Trust, Context<'_>) {
        let ctx = Context {
            me: self.me,
            members: &self.membership,
            cluster: *self.trust.cluster(),
            has_packets: self.has_packets,
            is_auditing: self.is_auditing(),
            dialer: &mut self.dialer,
            unanswered: &mut self.unanswered,
            out: &mut self.out,
            rng: &mut self.rng,
            now: self.now,
        };
        (&mut self.liveness, &mut self.probes, &mut self.trust, ctx)
    }

    /// Handles a probe or an answer (R10), parsed from `bytes`. Returns `true` if a turn must
    /// follow.
    pub(super) fn on_packet(
        &mut self,
        from: Path,
        packet: &Packet<'_>,
        bytes: &[u8],
        now: Now,
    ) -> bool {
        match packet {
            Packet::Probe { target, challenge, .. } if *target == self.me.prefix() => {
                self.on_probe(from, *challenge, now.mono)
            }
            Packet::Probe { target, challenge, observer: Some(observer) } => {
                self.with_probes(|probes, _, ctx| {
                    probes.relay(from, observer, target, challenge, ctx)
                });
                false
            }
            // The probe is for another member, which had this address before.
            Packet::Probe { observer: None, .. } => false,
            Packet::Answer(answer) => match self.probes.take_observer(answer) {
                Some(observer) => {
                    observer.send(bytes.to_vec(), &mut self.out);
                    false
                }
                None => {
                    let is_genuine = self.on_answer(answer, now);
                    self.measure_answer(answer, is_genuine, now.mono) || is_genuine
                }
            },
        }
    }

    /// Answers a probe, at once or in the next batch. Returns `true` if that changes the next
    /// deadline.
    fn on_probe(&mut self, from: Path, challenge: Challenge, now: Mono) -> bool {
        let deadline = self.probes.next_answers();
        let is_queued = self.probes.on_probe(from, challenge, self.local.note().generation());
        if is_queued {
            self.answer_probes(now);
        }
        self.probes.next_answers() != deadline
    }

    /// Handles an answer to a local probe. Returns `true` if it is genuine.
    fn on_answer(&mut self, answer: &Answer<'_>, now: Now) -> bool {
        let sample =
            self.with_probes(|probes, trust, ctx| probes.samples().on_answer(answer, trust, ctx));
        if let Some((member, _, round_trip)) = sample {
            self.monitor.on_sample(&member, round_trip, self.membership.params());
            return true;
        }

        let direct =
            self.with_probes(|probes, trust, ctx| probes.direct().on_answer(answer, trust, ctx));
        let params = self.membership.params();
        if let Some((member, _, round_trip)) = direct
            && round_trip > params.answer_age_max() + self.membership.path_delay(&member, now.mono)
        {
            self.monitor.on_old_answer(&member, round_trip);
            return true;
        }

        let answered = direct.map(|(member, route, _)| (member, route)).or_else(|| {
            self.with_liveness(|liveness, trust, ctx| liveness.on_answer(answer, trust, ctx))
        });
        let Some((member, route)) = answered else { return false };

        if let Route::Addr(addr) = route {
            self.host.outcomes_mut().on_packet_answered();
            self.on_reachable(member, addr, now.mono);
        }
        if let Some((_, _, round_trip)) = direct {
            self.on_direct_answer(member, route, round_trip, now);
            return true;
        }

        let has_addrs =
            self.membership.by_id(&member).is_some_and(|peer| !peer.note.addrs().is_empty());
        // The member has addresses, but has answered over its link. If no packet is ever answered,
        // the event loop probably does not send packets, and the host warns about that.
        if self.has_packets && has_addrs && route == Route::Link {
            self.host.outcomes_mut().on_action(Unreported::Packet, now.mono);
        }

        self.values.expect(member, answer.values, now.mono);
        if !self.bootstrap.has_joined() {
            self.bootstrap.wake(now.mono);
        }
        true
    }

    /// Ends the dial backoff of a member that has signed an answer at `addr` (R24).
    fn on_reachable(&mut self, member: MemberId, addr: SocketAddr, now: Mono) {
        let Some(peer) = self.membership.by_id(&member) else { return };
        let is_linked = self.links.contains(&member);
        self.dialer.on_answer(&peer.note, addr, is_linked, now);

        if !is_linked && self.monitor.is_neighbour(&member) {
            self.monitor.on_dial_possible(now);
        }
    }

    pub(super) fn answer_probes(&mut self, now: Mono) {
        let generation = self.local.note().generation();
        let values = || self.values.number_in_answers(&self.me, generation);

        let has_answered = self.probes.answer(
            &self.me,
            values,
            self.trust.cluster(),
            self.local.signer(),
            &mut self.out,
            now,
        );
        if has_answered {
            self.counters.signed += 1;
            self.counters.answer_batches += 1;
        }
    }

    /// Passes the changed records to the liveness component. While a newcomer syncs its view, the
    /// changes accumulate, so that each member is judged together with the accusations against it.
    pub(super) fn review_members(&mut self) {
        let mut notifications = self.membership.changes().take_notifications();
        for notification in &mut notifications {
            self.liveness.review(notification, self.now.mono);
        }
        self.publish(notifications);

        if self.bootstrap.is_syncing() && !self.liveness.has_view() {
            return;
        }

        self.membership.add_newcomers(self.now.mono);
        let mut changed = self.membership.changes().take_unreviewed();
        changed.remove(&self.local.ix());
        if !changed.is_empty() {
            self.with_liveness(|liveness, _, ctx| {
                for (ix, previous) in changed {
                    liveness.on_changed(ix, previous.as_deref(), ctx);
                }
            });
        }
    }

    /// Takes the steps of liveness checks, audits and reprobes that are due (R11).
    pub(super) fn poll_liveness(&mut self) {
        if self.next_check().is_some_and(|at| at <= self.now.mono) {
            self.with_liveness(|liveness, _, ctx| liveness.poll(ctx));
        }
    }

    pub(super) fn next_check(&self) -> Option<Mono> {
        self.liveness.next().filter(|_| !self.local.is_leaving())
    }

    /// Passes notifications to the application, and to the components that follow them.
    pub(super) fn publish(&mut self, notifications: Vec<Notification>) {
        for notification in &notifications {
            self.values.on_notification(notification, &self.me, &self.membership, self.now.mono);
        }

        for notification in notifications {
            if self.liveness.should_report(&notification, &self.me) {
                self.out.notify(notification.clone());
            }

            if let Notification::Up { member, .. } = notification {
                self.values.on_reported_up(member, &mut self.out);
            }
            self.update_link(&notification);
        }
    }
}
