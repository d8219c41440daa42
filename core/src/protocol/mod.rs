//! The top-level state machine. It routes inputs, records and changes between the components that
//! implement the rules.
//!
//! Each input is followed by one turn: received records are processed, timers fire, and each
//! component then reacts to the changes. `Protocol::turn` defines the order.

mod audits;
mod clocks;
mod command;
mod connections;
mod dialing;
mod frames;
mod healing;
mod joining;
mod keep_alives;
mod liveness;
mod load;
mod messages;
mod readiness;
mod records;
mod relaying;
mod revocations;
mod signing;
mod values;
pub mod view;

use crate::{
    MemberId, Mono, Now, Rng, RngSeed,
    api::{
        action::{Action, DisconnectReason, Notification, WaitReason},
        config::{Config, ConfigError, LocalIdentity, PersistedState},
        counters::Counters,
        input::{Input, Lane, Refused},
    },
    bootstrap::{Bootstrap, Heal},
    crypto::{Signature, Signer},
    dissemination::{
        Announcements, ListExchange, Push, Reconciler, Referrals, handshake::Handshakes,
    },
    host::{
        clock_check::ClockCheck, persistence::Persistence, reseed::Reseed, slowdown::Slowdown,
        unreported::Outcomes,
    },
    intake::{Inboxes, NoteFloods, NoteLimiter, trust::Trust},
    limits::{CHECK_WORK, SIGNS_PER_INPUT, STALL_REPORT_MIN},
    links::{Dialer, LinkTable, MessageBudget, Outbox, Tally, WorkBudget},
    liveness::{DirectProbes, Forwarder, KeepAlives, Liveness, Path, Responder, packet::Packet},
    membership::{
        Ix, Membership,
        shared::{NoInterning, RecordInterner, SharedView},
    },
    messages::Messages,
    monitor::{Monitor, Step, join_burst::JoinBurst},
    params::Params,
    rebuttal::LocalNote,
    values::Values,
    wire::{DATAGRAM_LEN, Datagram, Kind},
};
use alloc::{boxed::Box, collections::BTreeSet, sync::Arc, vec::Vec};
use core::time::Duration;
use readiness::Validity;
use revocations::root_notification;
use view::View;

/// The protocol state machine for one member of the network.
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
/// - At that deadline, send [`Input::Wake`]. An early wake-up has no effect. Late ones slow down
///   the timers that judge peers, within a bound (R25).
/// - If the queues are full, packets and commands are rejected with [`Refused::Backpressure`] and
///   have no effect. Keep the bytes, drain the actions, and stop reading that lane for a while.
///   `Wake`, `DialFailed` and `LinkDown` are never rejected.
/// - No input causes a panic. The only other error that peers can cause is [`Refused::InvalidPacket`].
///
/// The same configuration, identity, persisted state, seed and inputs produce the same actions, bit
/// for bit.
pub struct Protocol {
    me: MemberId,
    /// Index of the local member in the view, which stores its records like any other member's.
    my_ix: Ix,
    signer: Box<dyn Signer>,
    rng: Rng,
    reseed: Reseed,
    trust: Trust,

    membership: Membership,
    monitor: Monitor,
    liveness: Liveness,
    probes: DirectProbes,
    responder: Responder,
    forwarder: Forwarder,
    has_packets: bool,
    /// `true` except in simulations that test the rings alone.
    has_audits: bool,
    /// Whether the application is told about other members, which it is from the join onwards.
    has_view: bool,
    own: LocalNote,
    validity: Validity,

    links: LinkTable,
    keep_alives: KeepAlives,
    out: Outbox,
    dialer: Dialer,
    /// The members whose [`Input::NeedLink`] has no outcome yet.
    needed_links: BTreeSet<MemberId>,
    work: WorkBudget,
    message_work: MessageBudget,
    handshakes: Handshakes,

    inboxes: Inboxes,
    notes: NoteLimiter,
    floods: NoteFloods,
    announcements: Announcements,
    reconciler: Reconciler,
    referrals: Referrals,
    lists: ListExchange,
    values: Values,
    messages: Messages,

    bootstrap: Bootstrap,
    burst: JoinBurst,
    heal: Heal,

    clock_check: ClockCheck,
    slowdown: Slowdown,
    persistence: Persistence,
    outcomes: Outcomes,

    counters: Counters,
    /// Remaining budget of accusation signatures for the current input.
    signs_left: u32,
    next_sweep: Mono,
    /// Time at which this member closes its links after leaving.
    leave_deadline: Option<Mono>,
    /// Time of the last input.
    now: Now,
    /// Contents of the last `Wait`.
    wait: Wait,
    /// Whether the driver has received the last `Wait` and nothing has changed since.
    is_waiting: bool,
    /// Whether the event loop has performed its first save or wait. A member may be created long before that.
    is_started: bool,
}

/// When the member next needs an [`Input::Wake`], and why.
#[derive(Clone, Copy)]
struct Wait {
    until: Option<Mono>,
    reason: WaitReason,
}

impl core::fmt::Debug for Protocol {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Protocol")
            .field("me", &self.me)
            .field("epoch", &self.own.epoch())
            .finish_non_exhaustive()
    }
}

impl Protocol {
    /// Creates a member and signs its first note.
    ///
    /// # Errors
    /// Returns an error if the certificate, key and network do not match, if the certificate is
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
    /// clock. A view of a different network is ignored.
    ///
    /// # Errors
    /// Returns the same errors as [`Protocol::new`].
    pub fn sharing(
        config: Config,
        me: LocalIdentity,
        stored: PersistedState,
        view: &SharedView,
        seed: RngSeed,
        now: Now,
    ) -> Result<Self, ConfigError> {
        let network = config.root.params;
        let membership = view
            .membership(&network, now.mono)
            .unwrap_or_else(|| Membership::new(&network, now.mono));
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
        // The check replaces the root if a saved revocation list carries a newer one.
        let configured = config.root.clone();
        let (certificate, revoked) = config.check(&me, &stored, now)?;
        let Config { root, addrs, tags, seeds, has_packets, verifier } = config;
        let id = certificate.id;
        let network = root.params;
        let mono = now.mono;

        let root_change = (root != configured).then(|| root_notification(&configured, &root));
        if network != configured.params {
            membership.change_timing(&network, mono);
        }

        let mut rng = seed.child("core").rng();
        let mut signer = me.signer;
        let is_reachable = !addrs.is_empty();
        let mut own = LocalNote::new(id, (addrs, tags), network.rings, stored.epoch_ceiling, mono);
        let draft = own.draft(&membership, now, &mut rng);
        let note = draft.fields.sign(&network, &mut *signer);
        let my_ix = membership.insert_self(certificate, note, now);
        membership.begin_joining();

        let contacts = membership.params().contacts;
        // The contacts get a head start, because they are a random sample (R9).
        let first_heal = membership.gossip_time() * 2;
        let audit_period = membership.params().audit_period(has_packets);
        let liveness = Liveness::new(audit_period, &mut seed.child("audit").rng(), now);

        let mut member = Self {
            me: id,
            my_ix,
            signer,
            rng,
            reseed: Reseed::new(mono),
            trust: Trust::new(root, verifier, store),
            membership,
            monitor: Monitor::new(id, is_reachable, mono),
            liveness,
            probes: DirectProbes::default(),
            responder: Responder::default(),
            forwarder: Forwarder::default(),
            has_packets,
            has_audits: true,
            has_view: false,
            own,
            validity: Validity::Valid,
            links: LinkTable::default(),
            keep_alives: KeepAlives::default(),
            out: Outbox::default(),
            dialer: Dialer::new(has_packets),
            needed_links: BTreeSet::new(),
            work: WorkBudget::default(),
            message_work: MessageBudget::default(),
            handshakes: Handshakes::new(),
            inboxes: Inboxes::default(),
            notes: NoteLimiter::default(),
            floods: NoteFloods::default(),
            announcements: Announcements::default(),
            reconciler: Reconciler::default(),
            referrals: Referrals::default(),
            lists: ListExchange::default(),
            values: Values::default(),
            messages: Messages::new(id),
            outcomes: Outcomes::default(),
            bootstrap: Bootstrap::new(id, seeds, contacts, mono),
            burst: JoinBurst::default(),
            heal: Heal::new(mono + first_heal),
            clock_check: ClockCheck::default(),
            slowdown: Slowdown::default(),
            persistence: Persistence::new(mono),
            counters: Counters { signed: 1, notes: 1, ..Counters::default() },
            signs_left: SIGNS_PER_INPUT - 1,
            next_sweep: mono,
            leave_deadline: None,
            now,
            wait: Wait { until: Some(mono), reason: WaitReason::Idle },
            is_waiting: false,
            is_started: false,
        };

        member.reserve(draft.reservation);
        member.membership.restore_revocations(revoked, my_ix, mono);

        // The members of a shared view are known to be live.
        if member.membership.len() > 1 {
            member.has_view = true;
            member.values.set_complete();
        }
        if let Some(notification) = root_change {
            member.out.notify(notification);
        }

        member.restore(&stored.records, now);
        member.turn(true, now);
        Ok(member)
    }

    /// Restores the view that the previous run saved, and chooses the contacts from it.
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
        let now = Now { mono: now.mono.max(self.now.mono), wall: now.wall };
        if let Err(refused) = self.admit(&input, now) {
            self.counters.refused += 1;
            return Err(refused);
        }

        let delay = if let Input::RunQueueDelay(delay) = input { delay } else { Duration::ZERO };
        self.on_time(delay, now);
        self.outcomes.on_input(&input);
        self.is_started |= matches!(input, Input::Wake | Input::Persisted { .. });

        // One signature is reserved for the local note.
        let has_reseeded =
            self.reseed.poll(&mut self.rng, self.trust.network(), &mut *self.signer, now.mono);
        self.counters.signed += u64::from(has_reseeded);
        self.signs_left = SIGNS_PER_INPUT - 1 - u32::from(has_reseeded);

        // Process a backlog only on `Wake`. Otherwise, every incoming ping would have to wait for
        // part of it.
        let is_wake = input == Input::Wake;
        if self.inboxes.is_empty() || is_wake {
            self.trust.refill();
        }

        // The input that waited comes next, and no timer may fire before it has been read.
        if matches!(input, Input::RunQueueDelay(_)) {
            return Ok(());
        }

        let needs_turn = self.dispatch(input, now)?;
        let is_due = self.wait.until.is_some_and(|at| at <= now.mono);
        if needs_turn || is_due || !self.is_waiting {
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
                self.dialer.on_failed(member, addr, error, now.mono)
            }
            Input::LinkDown { member } => self.on_link_down(member),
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
                if let Some(ceiling) = self.persistence.on_persisted(seq) {
                    self.own.on_persisted(ceiling);
                }
            }
            Input::Packet { from, local, bytes } => {
                self.counters.received.probes += bytes.len() as u64;
                match Packet::parse(bytes, self.trust.network()) {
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
            Input::Wake | Input::RunQueueDelay(_) => {}
            Input::Command(command) => self.on_command(command, now)?,
        }
        Ok(needs_turn)
    }

    /// Returns the next action. Call this until it returns [`Action::Wait`], which carries the next
    /// deadline.
    pub fn poll_action(&mut self) -> Action {
        if let Some(kind) = self.out.next_to_report() {
            self.outcomes.on_action(kind, self.now.mono);
        }
        if let Some(action) = self.out.pop() {
            return action;
        }

        if !self.is_waiting {
            self.wait = self.next_wait();
            self.is_waiting = true;
        }
        let Wait { until, reason } = self.wait;
        Action::Wait { until, reason }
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
            pings_missed: self.monitor.missed(),
            syncs: self.reconciler.syncs(),
            unknown: self.counters.unknown + self.messages.unknown(),
            ..self.counters
        }
    }

    /// Returns the total work spent on frames and signature verification, in units of about 20 ns.
    /// A driver can read frames until this value has grown by its budget, and then return to its
    /// socket.
    pub fn work_done(&self) -> u64 {
        let (verified, _) = self.trust.counts();
        self.work.total() + self.message_work.total() + verified * CHECK_WORK
    }

    /// Takes the signatures created since the last call, if the signer logs them for the recorder.
    pub(crate) fn take_signatures(&mut self) -> Vec<Signature> {
        self.signer.take_log()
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
        self.is_waiting = false;

        // What has arrived comes before any timeout, so that a queued rebuttal still counts (R5).
        // New members must be on the rings before anything below queries them.
        self.process_inboxes(now);
        self.poll_clock_check(now.mono);
        self.membership.add_newcomers(now.mono);

        // Expiries and timeouts change the view too, so they precede the reactions to it. The local
        // certificate's validity also decides whether this member monitors anybody.
        self.run_timers(now);
        self.poll_validity(now);

        // React once to all of the above: update the monitored set, and sign any note that is due,
        // such as a rebuttal or the clock check's renewal. The pings then go to the updated set.
        self.propagate_changes(now);
        self.poll_monitor(now);

        // These follow the inboxes, so that a rebuttal cancels a deferred announcement and a
        // response ends its request before that times out. `flush` sends what they queue.
        self.announcements.poll(&self.membership, now.mono);
        self.reconcile().poll();

        // Answers need none of the other steps. Observers are waiting for them, so a batch that is
        // due goes out in any turn, not only on `Wake`.
        self.answer_probes(now.mono);

        // The tests must see the changed records first, because a newer note cancels a test (R12).
        self.review_members();

        // Only `Wake` fails a test or a check, so that the driver can first pass in the answers
        // that are waiting (R11). An audit schedules a check for `poll_liveness` to start. A member
        // that fails there joins an alarm that is due (R16), and one that goes down loses its link,
        // which then needs no check (R35).
        if is_wake {
            self.poll_audit(now.mono);
            self.poll_liveness();
            self.send_alarm(now.mono);
            self.poll_keep_alives(now.mono);
        }

        // These depend on the verdicts above, because they wait for members to be tested (R9, R31).
        // The join comes first, because values are exchanged only after it.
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

    /// Advances the time. Measures the slowdown (R25), and detects stalls and clock jumps (R20).
    fn on_time(&mut self, run_queue_delay: Duration, now: Now) {
        self.update_slowdown(run_queue_delay, now.mono);

        let late = self.lateness(self.wait.until, now.mono);
        if late >= STALL_REPORT_MIN {
            self.out.notify(Notification::Stalled { late_ms: late.as_millis() as u64 });
        }

        if ClockCheck::has_jumped(self.now, now, self.membership.params().max_clock_skew) {
            planted!(ClockExpires => self.expire_by_wall_clock(now));
            self.clock_check.on_jump();
            self.query_clocks(now.mono);
            self.is_waiting = false;
        }

        // The steps above compare `now` with the time of the previous input.
        self.now = now;
    }

    /// Returns how late `now` is for a deadline, not counting the time before the previous input.
    fn lateness(&self, deadline: Option<Mono>, now: Mono) -> Duration {
        let deadline = deadline.filter(|_| self.is_started);
        now.since(deadline.unwrap_or(now).max(self.now.mono))
    }

    /// Updates the slowdown with the time for which the event loop has just waited (R25).
    fn update_slowdown(&mut self, run_queue_delay: Duration, now: Mono) {
        // Only pings and join steps count. Anybody can arm other timers at will, and a loop that
        // ticks would be late for each.
        let own_timer =
            if self.is_monitoring() { self.monitor.next() } else { self.bootstrap.next() };
        let Params { hop, ping_timeout_min, .. } = *self.membership.params();
        // Timers can be coarse on an idle machine too.
        let overdue = (self.lateness(own_timer, now) + hop).saturating_sub(ping_timeout_min);
        self.slowdown.on_wait(overdue.max(run_queue_delay), hop, now);

        let slowdown = self.slowdown.factor(hop, now);
        let has_changed = self.membership.set_slowdown(slowdown);
        if has_changed {
            // Deadlines depend on the slowdown.
            self.is_waiting = false;
        }

        if self.slowdown.poll_warning(slowdown, now) {
            self.out.notify(Notification::Overloaded { slowdown });
        }
        if slowdown == 1 && self.has_view {
            self.liveness.on_full_speed(now);
        }
    }

    /// Fires timers: leases first, then accusations. All queued records about a member are
    /// processed before its timer fires (R5).
    fn run_timers(&mut self, now: Now) {
        self.membership.expire(self.my_ix, now);

        let mut processed = None;
        while let Some(ix) = self.membership.due(now.mono) {
            planted!(FireFirst => processed = Some(ix));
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
        if self.own.is_leaving() {
            // A departing member monitors nobody, so this work is discarded.
            self.membership.changes().take_touched();
            self.monitor.take_pending_accusations();
        }

        // Signing an accusation changes the view again, hence the loop.
        while let Some(changes) = self.membership.changes().take_touched() {
            self.own.wake(now.mono);
            self.bootstrap.wake(now.mono);
            self.out.quota().set_view(self.membership.wire_size());
            if self.bootstrap.has_joined() {
                self.monitor.on_changes(&changes, &self.membership, now);
                self.out.quota().set_neighbours(self.monitor.neighbours());
                self.sign_pending(now);
            }
        }

        // Accusations may be left over from an input whose signing budget ran out.
        if self.signs_left > 0 {
            self.sign_pending(now);
        }
        self.sign_note(now);
    }

    /// Sends the messages accumulated during this turn.
    fn flush(&mut self, now: Mono) {
        let has_joined = self.bootstrap.has_joined();
        let mut pushes = self.membership.changes().take_pushes();
        if !has_joined {
            pushes.clear();
        }

        for accusation in pushes {
            let accused = accusation.accused;
            self.monitor.on_accused(&accused, &self.membership, self.now);
            let is_frequent = self.notes.is_frequent(&accused, now);
            self.push().spread_accusation(&accusation, is_frequent, now);
        }

        if self.announcements.is_due(now) {
            let to = self.push().random_neighbours(None);
            self.announcements.send(to, &self.membership, &mut self.out, now);
        }

        self.reconcile().flush();
    }

    /// Performs periodic housekeeping: closes links, saves the view, and drops stale rate-limiter
    /// state.
    fn sweep(&mut self, now: Now) {
        if self.leave_deadline.is_some_and(|at| at <= now.mono) {
            self.disconnect_all(self.links.peers().copied().collect(), DisconnectReason::Leaving);
        }
        self.lists.poll_closing(&mut self.out, now.mono);
        self.persistence.poll(
            self.reconciler.new_records(),
            self.membership.wire_size(),
            &mut self.out,
            now.mono,
        );

        if now.mono < self.next_sweep {
            return;
        }
        self.next_sweep = now.mono + self.membership.gossip_time() * 4;

        self.membership.settle_timing(now.mono);
        self.dialer.sweep(&self.membership, now.mono);
        self.probes.sweep(self.membership.params(), now.mono);
        self.out.sweep(now.mono);
        self.messages.outgoing().sweep(&mut self.out);
        self.work.sweep(self.links.len(), now.mono);
        self.message_work.sweep(self.links.len(), now.mono);
        self.notes.sweep(now.mono);
        self.floods.sweep(now.mono);
        self.values.sweep(now.mono);
        self.liveness.sweep(now.mono);
        self.forwarder.sweep(self.membership.slow_gossip_time() * 2, now.mono);

        self.close_idle_links(now.mono);
        self.keep_silent_links_alive(now.mono);
        let expired = self.links.expired(&self.membership, now);
        self.disconnect_all(expired, DisconnectReason::Expired);
    }

    /// Drains the links that are no longer needed, and closes those that have not drained (R34).
    fn close_idle_links(&mut self, now: Mono) {
        let idle =
            self.links.idle(|peer| self.needs_link(peer), self.membership.slow_gossip_time(), now);
        for peer in idle {
            if self.messages.outgoing().is_draining(&peer) {
                // The peer has not responded since the last sweep.
                self.disconnect(peer, DisconnectReason::Idle);
            } else if self.bootstrap.has_joined() {
                self.drain_link(peer);
            }
        }
    }

    /// Returns `true` if the link to `peer` must be kept even while it is unused.
    fn needs_link(&self, peer: &MemberId) -> bool {
        // Links to skippable members help to heal a partition.
        let is_wanted = self.monitor.is_neighbour(peer) || self.membership.is_timed_out(peer);
        (is_wanted && self.messages.is_open(peer, &self.out)) || self.messages.has_pending(peer)
    }

    /// Returns the next wake-up deadline and its reason.
    fn next_wait(&mut self) -> Wait {
        if !self.inboxes.is_empty() || self.monitor.has_pending_accusations() {
            return Wait { until: Some(self.now.mono), reason: WaitReason::Backlog };
        }

        let next_close = self.lists.next_close();
        if self.leave_deadline.is_some() && self.links.is_empty() {
            let until = next_close.into_iter().chain(self.dialer.next()).min();
            return Wait { until, reason: WaitReason::Idle };
        }

        let is_monitoring = self.is_monitoring();
        let next_values = self.next_values();
        let next_ping = self.monitor.next();
        let next_dial = self.monitor.next_dial(&self.out);
        let params = self.membership.params();

        let deadlines = [
            (self.leave_deadline, WaitReason::OwnNote),
            (self.clock_check.next(), WaitReason::OwnNote),
            (self.own.next(), WaitReason::OwnNote),
            (self.next_check(), WaitReason::Suspicion),
            (self.next_audit(), WaitReason::Monitor),
            (self.responder.next(), WaitReason::Suspicion),
            (self.keep_alives.next(), WaitReason::Monitor),
            (self.membership.next_timer(), WaitReason::Suspicion),
            (if is_monitoring { next_ping } else { None }, WaitReason::Monitor),
            (if is_monitoring { next_dial } else { None }, WaitReason::Monitor),
            (self.announcements.next(), WaitReason::Gossip),
            (self.reconciler.requests().next(), WaitReason::Gossip),
            (self.notes.next(params.note_limit()), WaitReason::Gossip),
            (self.reconciler.sync().next(self.membership.slow_gossip_time()), WaitReason::Gossip),
            (next_values, WaitReason::Gossip),
            (self.bootstrap.next(), WaitReason::Contact),
            (self.dialer.next(), WaitReason::Dial),
            (self.outcomes.next(), WaitReason::Idle),
            (next_close, WaitReason::Idle),
            (self.membership.next_expiry(), WaitReason::Lease),
            (self.next_own_expiry(), WaitReason::Lease),
            ((!self.links.is_empty()).then_some(self.next_sweep), WaitReason::Idle),
            (self.persistence.next(self.reconciler.new_records()), WaitReason::Idle),
        ];

        // Of equal deadlines, the first in the list gives the reason.
        deadlines
            .into_iter()
            .map(|(until, reason)| Wait { until, reason })
            .filter(|wait| wait.until.is_some())
            .min_by_key(|wait| wait.until)
            .unwrap_or(Wait { until: None, reason: WaitReason::Idle })
    }

    // ---- failure detection ----

    /// Returns `true` if this member monitors other members, which it does from joining until
    /// leaving. Peers refuse an expired member, which would therefore conclude that they have
    /// crashed.
    fn is_monitoring(&self) -> bool {
        self.bootstrap.has_joined() && !self.own.is_leaving() && !self.validity.is_expired()
    }

    /// Pings the monitored members and accuses those that do not respond.
    fn poll_monitor(&mut self, now: Now) {
        if !self.is_monitoring() {
            return;
        }

        while let Some(step) = self.monitor.poll(self.membership.params(), now) {
            match step {
                Step::Ping(member) => self.ping(member, now.mono),
                Step::Probe(member) => self.probe_directly(member),
                Step::Accuse(member) => self.on_unresponsive(member, now),
            }
        }

        let Self { monitor, dialer, membership, burst, out, .. } = self;
        monitor.connect(dialer, membership, burst, out, now.mono);
    }

    fn on_unresponsive(&mut self, member: MemberId, now: Now) {
        self.counters.ping_failures += 1;
        self.start_keep_alive(member, now.mono);
        // The member may have disabled this monitor's rings, or attackers may void the accusation.
        self.audit_members(&[member.prefix()], now.mono);

        for (accused, ring) in self.monitor.rings_to_accuse(&member, &self.membership) {
            mark!(R1Accuse);
            self.accuse(accused, ring, now);
        }
    }

    /// Pings a monitored member. Without a link, it sends a probe instead, whose answer leads to a dial (R1).
    fn ping(&mut self, member: MemberId, now: Mono) {
        let is_linked = self.links.contains(&member);
        let has_addrs =
            || self.membership.by_id(&member).is_some_and(|peer| !peer.note.addrs().is_empty());
        let can_probe = self.has_packets && (is_linked || has_addrs());
        let token = self.monitor.on_ping(&member, can_probe, now);

        if is_linked {
            let kind = if self.monitor.is_acked(&member) { Kind::QuietPing } else { Kind::Ping };
            self.counters.pings += 1;
            self.send_datagram(member, kind, token);
        } else if self.has_packets {
            mark!(R1Unlinked);
            planted!(NoLinkNoMiss => self.monitor.on_response(&member, self.now, self.membership.params()));
            self.probe_directly(member);
        } else {
            self.demand_link(member, now);
        }
    }

    fn send_datagram(&mut self, to: MemberId, kind: Kind, token: u64) {
        let bytes = self.encode(&self.datagram(kind, token));
        self.out.push(Action::Datagram { to, bytes });
    }

    /// Builds a ping or pong with the local digests.
    fn datagram(&self, kind: Kind, token: u64) -> Datagram {
        Datagram {
            kind,
            token,
            digest: self.reconciler.digest().into(),
            values: self.values.digest(token),
        }
    }

    fn encode(&self, datagram: &Datagram) -> Vec<u8> {
        let mut bytes = datagram.encode();
        if self.handshakes.speaks_later_version() {
            bytes.resize(DATAGRAM_LEN, 0);
            bytes.extend([0xff; 4]); // simulates fields appended by a later version
        }
        bytes
    }

    fn push(&mut self) -> Push<'_> {
        Push {
            me: self.me,
            members: &self.membership,
            monitor: &self.monitor,
            out: &mut self.out,
            rng: &mut self.rng,
            announcements: &mut self.announcements,
        }
    }

    // ---- notifications ----

    /// Notifies the application of the changes since the last turn.
    fn report(&mut self) {
        self.review_members();
        self.report_values();
        while let Some(kind) = self.outcomes.take_overdue(self.now.mono) {
            self.out.notify(Notification::Unreported(kind));
        }
    }
}

#[cfg(ifrit_bug)]
impl Protocol {
    fn expire_by_wall_clock(&mut self, now: Now) {
        self.membership
            .expire(self.my_ix, Now { mono: now.mono + now.wall.since(self.now.wall), ..now });
    }
}
