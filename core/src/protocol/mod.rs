//! The top-level state machine. It routes inputs, records and changes between the components that
//! implement the rules.
//!
//! An input that causes work is followed by one *turn*: received records are processed, timers
//! fire, and each component then reacts to the changes. `Protocol::turn` defines the order.

mod audits;
mod clocks;
mod command;
mod connections;
mod dialing;
mod draining;
mod frames;
mod healing;
mod joining;
mod keep_alives;
mod liveness;
mod load;
mod messages;
mod paths;
mod pings;
mod readiness;
mod records;
mod revocations;
mod signing;
#[cfg(test)]
mod tests;
mod timer;
mod values;
pub mod view;

use crate::{
    MemberId, Mono, Now, Rng, RngSeed,
    api::{
        action::{Action, DisconnectReason},
        config::{Config, ConfigError, LocalIdentity, PersistedState},
        counters::Counters,
        input::{Input, Lane, Refused},
    },
    bootstrap::Bootstrap,
    crypto::Signature,
    dissemination::{Dissemination, Push},
    host::HostHealth,
    intake::{
        Intake,
        trust::{Trust, root_notification},
    },
    limits::VERIFY_WORK,
    links::{Dialer, Links, Outbox, Tally},
    liveness::{Liveness, Path, Probes, Unanswered, packet::Packet},
    local::LocalMember,
    membership::{
        Membership,
        shared::{NoInterning, RecordInterner, SharedView},
    },
    messages::Messages,
    monitor::Monitor,
    rebuttal::{DrainReason, LocalNote},
    values::Values,
};
use alloc::{sync::Arc, vec::Vec};
use core::time::Duration;
use timer::Timers;
use view::View;

/// The protocol state machine for one member of the cluster.
///
/// # Calling contract
///
/// ```text
///   packets, frames, links, commands, Wake          datagrams, frames, dials, notifications
///            │                                                   ▲
///            ▼                                                   │
///   handle(now, input) ──► the rules, over records ──► poll_action() … until Wait { until }
/// ```
///
/// - Only [`Protocol::handle`] mutates the member. If `now` goes backwards, it is treated as
///   unchanged.
/// - After each input, call [`Protocol::poll_action`] until it returns [`Action::Wait`], which
///   carries the next deadline. Stopping early loses no actions: later ones are appended to the
///   queue.
/// - At that deadline, send [`Input::Wake`], even while other inputs arrive: only `Wake` reports a
///   crash. An early wake-up has no effect. Late ones slow down the timers that judge peers, within
///   a bound (R25).
/// - If the queues are full, packets and commands are rejected with [`Refused::Backpressure`] and
///   have no effect. Keep the bytes, drain the actions, and stop reading that lane for a while.
///   `Wake`, `DialFailed` and `LinkDown` are never rejected.
/// - No input causes a panic. The only other error that peers can cause is
///   [`Refused::InvalidPacket`].
///
/// The same configuration, identity, persisted state, seed and inputs produce the same actions, bit
/// for bit.
pub struct Protocol {
    // The components, as in the crate's diagram.
    local: LocalMember,
    trust: Trust,
    membership: Membership,
    monitor: Monitor,
    liveness: Liveness,
    probes: Probes,
    unanswered: Unanswered,
    links: Links,
    dialer: Dialer,
    intake: Intake,
    dissemination: Dissemination,
    bootstrap: Bootstrap,
    values: Values,
    messages: Messages,
    host: HostHealth,

    // What the components share.
    me: MemberId,
    has_packets: bool,
    /// Whether the member probes its own paths after missed pings (R38).
    drains_when_lossy: bool,
    /// Time of the last input.
    now: Now,
    rng: Rng,
    out: Outbox,
    timers: Timers,
    counters: Counters,
}

impl core::fmt::Debug for Protocol {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Protocol")
            .field("me", &self.me)
            .field("epoch", &self.local.note().epoch())
            .finish_non_exhaustive()
    }
}

impl Protocol {
    /// Creates a member and signs its first note.
    ///
    /// # Errors
    /// Returns an error if the certificate, key and cluster do not match, if the certificate is
    /// outside its validity period, or if the addresses or tags exceed their limits.
    pub fn new(
        config: Config,
        me: LocalIdentity,
        stored: PersistedState,
        seed: RngSeed,
        now: Now,
    ) -> Result<Self, ConfigError> {
        let membership = Membership::new(&config.root.params, now.mono);
        Self::build(config, me, stored, membership, Arc::new(NoInterning), seed, now)
    }

    /// Like [`Protocol::new`], but starts from `view`, whose timestamps must use the same monotonic
    /// clock. A view of a different cluster is ignored.
    ///
    /// # Errors
    /// Returns the same errors as [`Protocol::new`].
    #[doc(hidden)]
    pub fn sharing(
        config: Config,
        me: LocalIdentity,
        stored: PersistedState,
        view: &SharedView,
        seed: RngSeed,
        now: Now,
    ) -> Result<Self, ConfigError> {
        let cluster = config.root.params;
        let membership = view
            .membership(&cluster, now.mono)
            .unwrap_or_else(|| Membership::new(&cluster, now.mono));
        Self::build(config, me, stored, membership, view.store(), seed, now)
    }

    fn build(
        mut config: Config,
        me: LocalIdentity,
        stored: PersistedState,
        mut membership: Membership,
        store: Arc<dyn RecordInterner>,
        seed: RngSeed,
        now: Now,
    ) -> Result<Self, ConfigError> {
        // `Config::check` replaces the root if a saved revocation list carries a newer one.
        let configured = config.root.clone();
        let (certificate, revoked) = config.check(&me, &stored, now)?;
        let Config {
            root,
            addrs,
            tags,
            seeds,
            has_packets,
            is_draining,
            drains_when_lossy,
            verifier,
        } = config;
        let id = certificate.id;
        let cluster = root.params;
        let mono = now.mono;

        let root_change = (root != configured).then(|| root_notification(&configured, &root));
        if cluster != configured.params {
            membership.change_timing(&cluster, mono);
        }

        let mut rng = seed.child("core").rng();
        let mut signer = me.signer;
        let is_reachable = !addrs.is_empty();
        let mut own = LocalNote::new(id, (addrs, tags), cluster.rings, stored.epoch_ceiling, mono);

        // Peers have moved the work of a member that has left, so they can wait until it has
        // joined. After a quick restart, they still count on it.
        own.set_draining(DrainReason::Joining, stored.has_left_peers(), mono);
        own.set_draining(DrainReason::Application, is_draining, mono);

        let draft = own.draft(&membership, now, &mut rng);
        let note = draft.fields.sign(&cluster, &mut *signer);
        let my_ix = membership.insert_self(certificate, note, now);
        membership.begin_joining();

        membership.restore_revocations(revoked, my_ix, mono);

        // The members of a shared view are known to be live.
        let has_view = membership.len() > 1;
        let audit_period = membership.params().audit_period(has_packets);

        let mut member = Self {
            local: LocalMember::new(id, my_ix, signer, own),
            trust: Trust::new(root, verifier, store),
            monitor: Monitor::new(id, is_reachable, mono),
            liveness: Liveness::new(audit_period, has_view, &mut seed.child("audit").rng(), now),
            probes: Probes::default(),
            unanswered: Unanswered::default(),
            links: Links::default(),
            dialer: Dialer::new(id, has_packets),
            intake: Intake::default(),
            dissemination: Dissemination::new(id),
            bootstrap: Bootstrap::new(id, seeds, &membership, mono),
            values: Values::default(),
            messages: Messages::new(id),
            host: HostHealth::new(mono),
            membership,
            me: id,
            has_packets,
            drains_when_lossy: drains_when_lossy && has_packets,
            now,
            rng,
            out: Outbox::default(),
            timers: Timers::new(mono),
            counters: Counters { signed: 1, notes: 1, ..Counters::default() },
        };

        member.reserve(draft.reservation);
        if has_view {
            member.values.set_complete();
        }
        if let Some(notification) = root_change {
            member.out.notify(notification);
        }

        member.restore(&stored.records, now);
        member.turn(true, now);
        Ok(member)
    }

    /// Restores the view that the previous generation saved, and chooses the contacts from it.
    fn restore(&mut self, records: &[u8], now: Now) {
        let Self { membership, trust, .. } = self;
        let restored = membership.restore(records, &self.me, trust.root(), trust.store(), now);
        membership.add_newcomers(now.mono);
        self.bootstrap.remember(membership, &restored, &mut self.rng);

        // Skippable members are poor contacts, so they are added only now.
        for (certificate, note) in restored.skippable {
            membership.apply_note(certificate, note, now);
        }
        membership.add_newcomers(now.mono);
    }

    /// Handles an input. This is the only way to mutate the member, so every change has a single
    /// recorded cause.
    ///
    /// # Errors
    /// Returns [`Refused`] if the input was rejected, in which case nothing has changed. Peers can
    /// only cause [`Refused::Backpressure`] and [`Refused::InvalidPacket`].
    pub fn handle(&mut self, now: Now, input: Input<'_>) -> Result<(), Refused> {
        #[cfg(feature = "tracing")]
        let _span = tracing::debug_span!("core", me = %self.me.short()).entered();

        let now = Now { mono: now.mono.max(self.now.mono), wall: now.wall };
        if let Err(refused) = self.admit(&input, now) {
            self.counters.refused += 1;
            return Err(refused);
        }

        self.report_mistake(&input, now);

        let delay = if let Input::RunQueueDelay(delay) = input { delay } else { Duration::ZERO };
        self.on_time(delay, now);
        self.host.on_input(&input);

        let has_reseeded =
            self.host.reseed(&mut self.rng, self.trust.cluster(), self.local.signer(), now.mono);
        self.counters.signed += u64::from(has_reseeded);
        self.local.refill_signatures(has_reseeded.into());

        // Process a backlog only on `Wake`. Otherwise, every incoming ping would have to wait for
        // part of it.
        let is_wake = input == Input::Wake;
        if self.intake.inboxes().is_empty() || is_wake {
            self.trust.refill();
        }

        // This input only reports how long the next input has waited. No timer may fire before that
        // next input has been read.
        if matches!(input, Input::RunQueueDelay(_)) {
            return Ok(());
        }

        let needs_turn = self.dispatch(input, now)?;
        if needs_turn || self.timers.needs_turn(now.mono) {
            self.turn(is_wake, now);
        }
        Ok(())
    }

    /// Passes an input to its handler. Returns `true` if a turn must follow, and `false` if the
    /// input causes no work before the next deadline.
    fn dispatch(&mut self, input: Input<'_>, now: Now) -> Result<bool, Refused> {
        let mut needs_turn = true;
        match input {
            Input::Datagram { from, bytes } => needs_turn = self.on_datagram(from, bytes, now),
            Input::Frame { from, lane: Lane::App, bytes } => {
                self.on_message_frame(from, bytes, now.mono);
                needs_turn = !self.links.contains(&from);
            }
            Input::Frame { from, lane, bytes } => self.on_frame(from, lane, bytes, now),
            Input::LinkUp { member, certificate } => self.on_link_up(member, certificate, now),
            Input::DialFailed { member, addr, error } => {
                debug!("the dial to {member} at {addr} has failed: {error}");
                self.dialer.on_failed(member, addr, error, now.mono)
            }
            Input::LinkDown { member } => self.on_link_lost(member),
            Input::SeedUp { seed, member } => self.on_seed_up(seed, member, now.mono),
            Input::SeedDown { seed } => self.on_seed_down(seed, now.mono),
            Input::PeerAlive { member, round_trip } => {
                self.on_heard(member, now.mono);
                needs_turn = self.on_acked(member, round_trip, now);
            }
            Input::Written { member, lane, bytes } => {
                self.out.on_written(&member, lane, bytes);
                needs_turn = false;
            }
            Input::Persisted { seq } => {
                if let Some(ceiling) = self.host.persistence_mut().on_persisted(seq) {
                    self.local.note_mut().on_persisted(ceiling);
                }
            }
            Input::Packet { from, local, bytes } => {
                self.counters.received.probes += bytes.len() as u64;
                match Packet::parse(bytes, self.trust.cluster()) {
                    Some(packet) => {
                        needs_turn = self.on_packet(Path::Addr(from, local), &packet, bytes, now);
                    }
                    None => self.on_will(bytes, now),
                }
            }
            Input::Send { to, token, bytes } => {
                needs_turn = self.on_send(to, token, bytes, now.mono)
            }
            Input::NeedLink { member } => self.on_need_link(member, now.mono),
            Input::SetInbox(inbox) => self.set_inbox(inbox),
            Input::Respond { to, is_accepted } => {
                self.respond(to, is_accepted);
                needs_turn = !self.links.contains(&to);
            }
            Input::Wake | Input::RunQueueDelay(_) => {}
            Input::Command(command) => self.on_command(command, now)?,
        }
        Ok(needs_turn)
    }

    /// Returns the next action. Call this until it returns [`Action::Wait`], which carries the next
    /// deadline.
    pub fn poll_action(&mut self) -> Action {
        if let Some(kind) = self.out.next_to_report() {
            self.host.outcomes_mut().on_action(kind, self.now.mono);
        }
        self.out.pop().unwrap_or_else(|| self.wait())
    }

    /// Returns a read-only view of the membership state.
    pub fn view(&self) -> View<'_> {
        View(self)
    }

    /// Returns the cumulative counters.
    pub fn counters(&self) -> Counters {
        let Tally { sent, notifications, disconnects, dropped } = self.out.tally();
        let (verified, failed) = self.trust.counts();

        Counters {
            sent,
            notifications,
            disconnects,
            dropped,
            verified,
            failed,
            work: self.work_done(),
            pings_missed: self.monitor.lost_pings(),
            accusations_received: self.intake.accusation_counts(),
            syncs: self.dissemination.reconciler().syncs(),
            unknown: self.counters.unknown + self.messages.unknown(),
            ..self.counters
        }
    }

    /// Returns the total work spent on frames and signature verification, in units of about 20 ns.
    /// A driver can read frames until this value has grown by its budget, and then return to its
    /// socket.
    pub fn work_done(&self) -> u64 {
        let (verified, _) = self.trust.counts();
        self.links.work_done() + verified * VERIFY_WORK
    }

    /// Takes the signatures created since the last call, if the signer logs them for the recorder.
    pub(crate) fn take_signatures(&mut self) -> Vec<Signature> {
        self.local.signer().take_log()
    }

    /// Returns the time of the last input.
    pub(crate) fn now(&self) -> Mono {
        self.now.mono
    }

    /// Returns the id of the known member with this short id.
    pub(crate) fn expand(&self, prefix: &crate::types::id::IdPrefix) -> Option<MemberId> {
        self.membership.ix_by_prefix(prefix).map(|ix| self.membership.id(ix))
    }

    // ---- turns ----

    /// Processes the effects of an input and any work that is now due.
    ///
    /// The order matters: the records are brought up to date, the components react to them, and the
    /// results are reported and sent. Even independent steps share the random number generator and
    /// the action queue, so swapping them can change how a recorded run replays.
    fn turn(&mut self, is_wake: bool, now: Now) {
        self.timers.invalidate();

        // Received records are processed before any timeout, so that a queued rebuttal still counts
        // (R5). New members must be on the rings before anything below queries them.
        self.process_inboxes(now);
        self.poll_clock_vote(now.mono);
        self.membership.add_newcomers(now.mono);

        // Expiries and timeouts change the view too, so they precede the reactions to it. The local
        // certificate's validity also decides whether this member monitors anybody.
        self.run_timers(now);
        self.poll_validity(now);

        // React once to all of the above: update the monitored set, and sign any note that is due,
        // such as a rebuttal or a renewal after a clock vote. The pings then go to the updated set.
        self.propagate_changes(now);
        self.poll_monitor(now);

        // These follow the inboxes, so that a rebuttal cancels a deferred announcement and a
        // response ends its request before that times out. `flush` sends what they queue.
        self.dissemination.announcements_mut().poll(&self.membership, now.mono);
        self.reconcile().poll();

        // Answers need none of the other steps. Observers are waiting for them, so a batch that is
        // due goes out in any turn, not only on `Wake`.
        self.answer_probes(now.mono);

        // `Liveness` must see the changed records before it is polled, because a newer note cancels
        // a liveness check (R12).
        self.review_members();

        // Liveness checks, audits and keep-alives can fail only on `Wake`, so that the driver can
        // first pass in the answers that are waiting (R11). `poll_audit` only schedules an audit,
        // which `poll_liveness` then starts. A member that fails a check in `poll_liveness` is
        // included in an alarm that is due now (R16). A member that goes down there loses its link,
        // which then needs no keep-alive (R35).
        if is_wake {
            self.poll_audit(now.mono);
            self.poll_liveness();
            self.liveness.send_alarm(self.monitor.neighbours(), &mut self.out, now.mono);
            self.poll_keep_alives(now.mono);
            self.poll_loss(now.mono);
        }

        // These depend on the verdicts above, because they wait for members to be checked (R9,
        // R31). The join comes first, because values are exchanged only after it.
        self.poll_bootstrap(now.mono);
        self.poll_values(now);

        // This follows the steps that ask for a prompt snapshot, such as joining and leaving, so
        // that the write is requested in the same turn.
        self.sweep(now);

        // If this member has just made an accusation or joined, the view has changed again. Update
        // the monitored set now rather than at the next input.
        if self.membership.changes().has_changed() {
            self.propagate_changes(now);
            self.poll_monitor(now);
        }

        // Any step above may have asked for a link.
        self.poll_dialer(now.mono);

        // These come last, so that the notifications, the batched frames and the new digest cover
        // everything that this turn has changed.
        self.report();
        self.flush(now.mono);
    }

    /// Fires timers: leases first, then accusations. All queued records about a member are
    /// processed before its timer fires (R5).
    fn run_timers(&mut self, now: Now) {
        self.membership.expire(self.local.ix(), now);

        let mut processed = None;
        while let Some(ix) = self.membership.due(now.mono) {
            if processed == Some(ix) {
                self.membership.on_timeout(ix, now.mono);
                continue;
            }

            // The records may cancel the timer, so it fires only if it is still due afterwards.
            processed = Some(ix);
            self.process_all_about(self.membership.id(ix), now);
            if self.membership.due(now.mono) != Some(ix) {
                mark!(R5Saved);
            }
        }
    }

    /// Propagates membership changes to the components that depend on them.
    fn propagate_changes(&mut self, now: Now) {
        if self.local.is_leaving() {
            // A departing member monitors nobody, so this work is discarded.
            self.membership.changes().take_touched();
            self.monitor.take_pending_accusations();
        }

        // Signing an accusation changes the view again, hence the loop.
        while let Some(changes) = self.membership.changes().take_touched() {
            self.local.note_mut().wake(now.mono);
            self.bootstrap.wake(now.mono);
            self.out.quota().set_view(self.membership.wire_size());
            if self.bootstrap.has_joined() {
                self.monitor.on_changes(&changes, &self.membership, now);
                self.out.quota().set_neighbours(self.monitor.neighbours());
                self.sign_pending(now);
            }
        }

        // Accusations may be left over from an input whose signing budget ran out.
        if self.local.can_accuse() {
            self.sign_pending(now);
        }
        self.sign_note(now);
    }

    /// Sends the pushes, announcements and requests that have accumulated during this turn.
    fn flush(&mut self, now: Mono) {
        let has_joined = self.bootstrap.has_joined();
        let mut pushes = self.membership.changes().take_pushes();
        // A newcomer learns of every old accusation at once, and the other members already have
        // them.
        if !has_joined {
            pushes.clear();
        }

        for accusation in pushes {
            let accused = accusation.accused;
            self.monitor.on_accused(&accused, &self.membership, self.now);
            let is_frequent = self.intake.is_frequent(&accused, now);
            self.push().spread_accusation(&accusation, is_frequent, now);
        }

        self.dissemination.announce(
            &self.membership,
            &self.monitor,
            &mut self.out,
            &mut self.rng,
            now,
        );
        self.reconcile().flush();
    }

    /// Performs periodic housekeeping: closes links, saves the view, and drops stale rate-limiter
    /// state.
    fn sweep(&mut self, now: Now) {
        if self.local.leave_deadline().is_some_and(|at| at <= now.mono) {
            self.disconnect_all(self.links.peers().copied().collect(), DisconnectReason::Leaving);
        }
        self.dissemination.lists_mut().poll_closing(&mut self.out, now.mono);
        self.host.persistence_mut().poll(
            self.dissemination.reconciler().new_records(),
            self.membership.wire_size(),
            &mut self.out,
            now.mono,
        );

        if !self.timers.poll_sweep(now.mono, now.mono + self.membership.gossip_time() * 4) {
            return;
        }
        if cfg!(debug_assertions) {
            self.assert_invariants();
        }

        self.membership.settle_timing(now.mono);
        self.sweep_paths(now.mono);
        self.dialer.sweep(&self.membership, now.mono);
        self.probes.sweep(&self.membership, now.mono);
        self.out.sweep(now.mono);
        self.messages.outgoing().sweep(&mut self.out);
        self.links.sweep(now.mono);
        self.intake.sweep(now.mono);
        self.values.sweep(now.mono);
        self.liveness.sweep(now.mono);

        self.close_idle_links(now.mono);
        self.keep_silent_links_alive(now.mono);
        self.close_expired_links(now);
    }

    /// Checks the components' invariants, so that a simulation fails near the cause of a fault.
    ///
    /// This runs at each sweep, in the middle of a turn. The invariants must therefore hold between
    /// any two steps of a turn, and for every input, however hostile.
    fn assert_invariants(&self) {
        self.local.assert_invariants(&self.membership);
        self.trust.assert_invariants();
        self.membership.assert_invariants();
        self.monitor.assert_invariants(&self.links);
        self.liveness.assert_invariants();
        self.probes.assert_invariants(&self.links);
        self.links.assert_invariants(&self.out);
        self.dialer.assert_invariants();
        self.intake.assert_invariants(&self.links);
        self.dissemination.assert_invariants(&self.links);
        self.bootstrap.assert_invariants();
        self.values.assert_invariants();
        self.messages.assert_invariants();
        self.host.assert_invariants(self.membership.params());
    }

    fn push(&mut self) -> Push<'_> {
        self.dissemination.push(&self.membership, &self.monitor, &mut self.out, &mut self.rng)
    }

    // ---- notifications ----

    /// Notifies the application of the changes since the last turn.
    fn report(&mut self) {
        self.review_members();
        self.values.report(&mut self.out);
        self.host.report_overdue(&mut self.out, self.now.mono);
    }
}
