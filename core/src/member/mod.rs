//! The state machine. It passes events, records and changes between the parts; the rules are in the parts.
//!
//! One turn follows each event: received records are processed, timers fire, then each part looks at what changed. This
//! module decides the order.

mod clocks;
mod command;
mod connections;
mod frames;
mod joining;
pub mod load;
mod records;
mod values;
pub mod view;

use crate::{
    api::{
        action::{Action, DisconnectReason, Notification, WaitReason},
        config::{Config, ConfigError, LocalIdentity, PersistedState},
        counters::Counters,
        event::{Event, Refused},
    },
    bootstrap::{Bootstrap, DownReports, Heal, Remembered},
    clock_check::ClockCheck,
    crypto::{Hash, Signature, Signer},
    detector::{Detector, Step},
    dissemination::{
        Announcements, Inquiries, ListExchange, Push, Referrals, Requests, Sync, frames as framed,
    },
    handshake::Handshakes,
    health::{self, Health},
    id::MemberId,
    intake::{Inboxes, NoteFloods, NoteLimiter},
    join_burst::JoinBurst,
    limits::{CHECK_WORK, SIGNS_PER_EVENT},
    links::{Dialer, Links, Out, Outbox, Tally, WorkBudget},
    membership::{
        AccusationCheck, Ix, Membership,
        shared::{NoInterning, RecordInterner, SharedView},
    },
    persistence::Persistence,
    rebuttal::{LocalNote, Reservation},
    records::{accusation, note::Note},
    seed::{Rng, Seed},
    stalls::Stalls,
    time::{Mono, Now},
    trust::Trust,
    values::Values,
    wire::{DATAGRAM_LEN, Datagram, Kind},
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
use view::View;

/// One member of the network.
///
/// # The call contract
///
/// ```text
///   packets, frames, links, commands, Wake          datagrams, frames, dials, notifications
///            │                                                   ▲
///            ▼                                                   │
///   handle(now, event) ──► rules R1-R25 over records ──► poll_action() … until Wait { until }
/// ```
///
/// - Only [`Member::handle`] changes the member. If `now` goes back, it counts as unchanged.
/// - Then call [`Member::poll_action`] until it returns [`Action::Wait`], which names the next deadline. If you stop
///   earlier, no action is lost: later ones are appended.
/// - At that deadline, send [`Event::Wake`]. An early one does nothing, and the member allows for a late one (R4).
/// - If too much waits, packets and commands are refused with [`Refused::Backpressure`], and nothing changes: keep the
///   bytes, drain the actions, and stop reading that lane for a while. `Wake`, `Dialing` and `LinkDown` are never
///   refused.
/// - No event makes the member panic, and peers can cause no other error.
///
/// The same configuration, identity, stored state, seed and events give the same actions, bit for bit.
pub struct Member {
    me: MemberId,
    /// This member's index in the view, which holds its records like all others.
    my_ix: Ix,
    signer: Box<dyn Signer>,
    rng: Rng,
    trust: Trust,

    membership: Membership,
    detector: Detector,
    health: Health,
    own: LocalNote,

    links: Links,
    out: Outbox,
    dialer: Dialer,
    work: WorkBudget,
    handshakes: Handshakes,

    inboxes: Inboxes,
    notes: NoteLimiter,
    floods: NoteFloods,
    announcements: Announcements,
    requests: Requests,
    sync: Sync,
    inquiries: Inquiries,
    referrals: Referrals,
    lists: ListExchange,
    values: Values,

    bootstrap: Bootstrap,
    burst: JoinBurst,
    heal: Heal,
    remembered: Remembered,
    down_reports: DownReports,

    clock_check: ClockCheck,
    stalls: Stalls,
    persistence: Persistence,

    counters: Counters,
    /// Records that were new here so far.
    news: u64,
    /// Accusations that may still be signed during this event.
    signs_left: u32,
    /// The digest of the view after the last turn, and when it last changed.
    digest: Hash,
    digest_since: Mono,
    next_sweep: Mono,
    /// When this member closes its links because it leaves.
    leaves: Option<Mono>,
    /// The time of the last event.
    now: Now,
    /// The end of the last `Wait`, and its reason.
    wake: (Option<Mono>, WaitReason),
    /// The driver has received that `Wait`, and nothing has changed since.
    is_waiting: bool,
}

impl core::fmt::Debug for Member {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Member")
            .field("me", &self.me)
            .field("epoch", &self.own.epoch())
            .finish_non_exhaustive()
    }
}

impl Member {
    /// Creates a member, and signs its first note.
    ///
    /// # Errors
    /// If certificate, key and network do not belong together, the certificate is out of date, or addresses or tags
    /// are over their limits.
    pub fn new(
        config: Config,
        me: LocalIdentity,
        stored: PersistedState,
        seed: Seed,
        now: Now,
    ) -> Result<Self, ConfigError> {
        let membership = Membership::new(&config.root.params, now.mono);
        Self::make(config, me, stored, (membership, Arc::new(NoInterning)), seed, now)
    }

    /// Like [`Member::new`], but starts from `view`, whose times must be on the same monotonic clock. A view of another
    /// network is ignored.
    ///
    /// # Errors
    /// Those of [`Member::new`].
    pub fn sharing(
        config: Config,
        me: LocalIdentity,
        stored: PersistedState,
        view: &SharedView,
        seed: Seed,
        now: Now,
    ) -> Result<Self, ConfigError> {
        let network = config.root.params;
        let membership =
            view.membership(&network, now.mono).unwrap_or_else(|| Membership::new(&network, now.mono));
        Self::make(config, me, stored, (membership, view.store()), seed, now)
    }

    fn make(
        mut config: Config,
        me: LocalIdentity,
        stored: PersistedState,
        (mut membership, store): (Membership, Arc<dyn RecordInterner>),
        seed: Seed,
        now: Now,
    ) -> Result<Self, ConfigError> {
        let configured = config.root.clone();
        let (certificate, list) = config.check(&me, &stored, now)?;
        let Config { root, addrs, tags, seeds, recovery, verifier } = config;
        let (id, network, mono) = (certificate.id, root.params, now.mono);
        let rotated = root.former().filter(|_| root != configured).map(|former| former.until);
        if network != configured.params {
            membership.change_patience(&network, mono);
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
        let mut member = Self {
            me: id,
            my_ix,
            signer,
            rng,
            trust: Trust::new(root, verifier, store),
            remembered: Remembered::default(),
            down_reports: DownReports::new(),
            membership,
            detector: Detector::new(id, is_reachable, mono),
            health: Health::new(recovery),
            own,
            links: Links::default(),
            out: Outbox::default(),
            dialer: Dialer::default(),
            work: WorkBudget::default(),
            handshakes: Handshakes::new(),
            inboxes: Inboxes::default(),
            notes: NoteLimiter::default(),
            floods: NoteFloods::default(),
            announcements: Announcements::default(),
            requests: Requests::default(),
            sync: Sync::default(),
            inquiries: Inquiries::default(),
            referrals: Referrals::default(),
            lists: ListExchange::default(),
            values: Values::default(),
            bootstrap: Bootstrap::new(id, seeds, contacts, mono),
            burst: JoinBurst::default(),
            heal: Heal::new(mono),
            clock_check: ClockCheck::default(),
            stalls: Stalls::new(mono),
            persistence: Persistence::new(mono),
            counters: Counters { signed: 1, ..Counters::default() },
            news: 0,
            signs_left: SIGNS_PER_EVENT - 1,
            digest: [0; 32],
            digest_since: mono,
            next_sweep: mono,
            leaves: None,
            now,
            wake: (Some(mono), WaitReason::Idle),
            is_waiting: false,
        };
        member.reserve(draft.reservation);
        if let Some(list) = list {
            member.membership.revoke(Arc::new(list), my_ix, mono);
        }
        // The members of a shared view are known to be live.
        if member.membership.len() > 1 {
            member.remembered = Remembered::nobody();
        }
        if let Some(until) = rotated {
            member.out.notify(Notification::RootRotated { until });
        }
        let Self { membership, trust, .. } = &mut member;
        let is_confirmed = membership.restore(&stored.records, &id, trust.root(), trust.store(), now);
        member.membership.add_newcomers(mono);
        member.bootstrap.remember(&member.membership, is_confirmed, &mut member.rng);
        member.turn(now);
        Ok(member)
    }

    /// Handles an event. Nothing else changes the member, so every change has one recorded cause.
    ///
    /// # Errors
    /// [`Refused`]; then nothing has changed. Peers can only cause [`Refused::Backpressure`].
    pub fn handle(&mut self, now: Now, event: Event<'_>) -> Result<(), Refused> {
        let now = Now { mono: now.mono.max(self.now.mono), wall: now.wall };
        if let Err(refused) = self.admit(&event, now.mono) {
            self.counters.refused += 1;
            return Err(refused);
        }
        self.on_time(now);
        // Events that cause no work before the deadline.
        let mut says_little = matches!(event, Event::Written { .. });
        self.signs_left = SIGNS_PER_EVENT - 1;
        // Only wakes work on a backlog. Otherwise each ping that arrives meanwhile would wait for a part of it.
        if self.inboxes.is_empty() || event == Event::Wake {
            self.trust.refill();
        }
        match event {
            Event::Datagram { from, bytes } => self.on_datagram(from, bytes, now),
            Event::Frame { from, lane, bytes } => self.on_frame(from, lane, bytes, now),
            Event::LinkUp { member, certificate } => self.on_link_up(member, certificate, now),
            Event::Dialing { member } => {
                self.detector.on_dialing(&member, &mut self.dialer, &self.membership, now.mono);
            }
            Event::LinkDown { member } => self.on_link_down(member),
            Event::SeedUp { seed, member } => self.on_seed_up(seed, member, now.mono),
            Event::SeedDown { seed } => self.on_seed_down(seed, now.mono),
            Event::SendFailed { token } => self.detector.on_unsent(token, now.mono, self.membership.params()),
            Event::PeerAlive { member, round_trip } => {
                says_little = !self.on_acked(member, round_trip, now);
            }
            Event::Written { member, lane, bytes } => self.out.on_written(&member, lane, bytes as usize),
            Event::Persisted { seq } => {
                let ceiling = self.persistence.on_persisted(seq);
                ceiling.into_iter().for_each(|ceiling| self.own.on_persisted(ceiling));
            }
            Event::Will { bytes } => self.on_will(bytes, now),
            Event::Wake => {}
            Event::Command(command) => self.on_command(command, now)?,
        }
        let is_early = self.wake.0.is_none_or(|at| now.mono < at);
        if !(says_little && self.is_waiting && is_early) {
            self.turn(now);
        }
        Ok(())
    }

    /// The next action. Call it until it returns [`Action::Wait`], which names the next deadline.
    pub fn poll_action(&mut self) -> Action<'_> {
        if !self.out.is_empty() {
            return self.out.poll(None, WaitReason::Idle);
        }
        if !self.is_waiting {
            (self.wake, self.is_waiting) = (self.deadline(), true);
        }
        let (until, reason) = self.wake;
        self.out.poll(until, reason)
    }

    /// Read-only queries.
    pub fn view(&self) -> View<'_> {
        View(self)
    }

    /// What happened so far.
    pub fn counters(&self) -> Counters {
        let Tally { sent, notifications, disconnects, dropped } = self.out.tally();
        let (verified, failed) = self.trust.counts();
        let (work, pings_missed) = (self.work_done(), self.detector.missed());
        Counters {
            sent,
            notifications,
            disconnects,
            dropped,
            verified,
            failed,
            work,
            pings_missed,
            ..self.counters
        }
    }

    /// Work for frames and signature checks so far, in units of about 20 ns. A driver can read frames until this has
    /// grown by its budget, and then return to its socket.
    pub fn work_done(&self) -> u64 {
        self.work.total() + self.trust.counts().0 * CHECK_WORK
    }

    /// The signatures made since the last call, if the signer keeps them for the recorder.
    pub(crate) fn take_signatures(&mut self) -> Vec<Signature> {
        self.signer.take_log()
    }

    // ---- one turn -------------------------------------------------------------------------------------------------

    /// Processes what an event changed, and what is due by now.
    fn turn(&mut self, now: Now) {
        self.is_waiting = false;
        self.process_inboxes(now);
        self.poll_clock_check(now.mono);
        self.membership.add_newcomers(now.mono);
        self.run_timers(now);
        self.poll_health(now.mono);
        self.follow_changes(now);
        self.watch(now);
        self.poll_dissemination(now.mono);
        self.poll_bootstrap(now.mono);
        self.review_presumed(now.mono);
        self.poll_values(now);
        self.sweep(now);
        if self.membership.has_changed() {
            // This member accused somebody, or has joined: whom it watches changes now, not at the next event.
            self.follow_changes(now);
            self.watch(now);
        }
        self.report();
        self.flush(now.mono);
    }

    /// Looks for a stall of this process (R4), and for a jump of the wall clock (R9).
    fn on_time(&mut self, now: Now) {
        let expected = self.wake.0.unwrap_or(now.mono).max(self.now.mono);
        let delta = self.membership.delta();
        if let Some(stretch) = self.stalls.stood_still(self.now.mono, expected, delta, now.mono) {
            mark!(R4Late);
            self.counters.stalls += 1;
            self.membership.reduce_ages(self.stalls.count(stretch, now.mono), now.mono);
            self.detector.on_stall(stretch);
            self.detector.on_lag(stretch, self.membership.params(), now.mono);
        }
        if ClockCheck::has_jumped(self.now, now, self.membership.params().allowance) {
            planted!(ClockExpires => {
                self.membership.expire(self.my_ix, now.mono + now.wall.since(self.now.wall));
            });
            self.clock_check.on_jump();
            self.ask_for_time(now.mono);
            self.is_waiting = false;
        }
        self.now = now;
    }

    /// Fires timers: leases, then accusations and quarantines. Before, everything received about the member is
    /// processed (R4).
    fn run_timers(&mut self, now: Now) {
        self.membership.expire(self.my_ix, now.mono);
        let mut processed = None;
        while let Some(ix) = self.membership.due(now.mono) {
            planted!(FireFirst => processed = Some(ix));
            if processed != Some(ix) {
                processed = Some(ix);
                self.process_all_about(self.membership.id(ix), now);
                if self.membership.due(now.mono) != Some(ix) {
                    mark!(R4Saved);
                }
                continue;
            }
            self.membership.on_timeout(ix, now.mono);
        }
    }

    /// Members changed: updates the parts that depend on them.
    fn follow_changes(&mut self, now: Now) {
        if self.own.is_leaving() {
            self.membership.take_changes();
            self.detector.take_owed();
        }
        while let Some(changes) = self.membership.take_changes() {
            self.own.wake(now.mono);
            self.bootstrap.wake(now.mono);
            self.out.quota().set_view(self.membership.wire_size());
            if self.bootstrap.has_joined() {
                self.detector.on_changes(&changes, &self.membership, now);
                self.out.quota().set_neighbours(self.detector.neighbours());
                self.sign_owed(now);
                if self.membership.down().len() > 0 {
                    let period = self.membership.params().heal_period;
                    self.bootstrap.wake_by(self.heal.on_down(period, now.mono));
                }
            }
        }
        if self.signs_left > 0 {
            self.sign_owed(now);
        }
        self.sign_note(now);
    }

    /// Sends what the turn has collected.
    fn flush(&mut self, now: Mono) {
        let has_joined = self.bootstrap.has_joined();
        for accusation in self.membership.take_pushes().into_iter().filter(|_| has_joined) {
            let accused = accusation.accused;
            self.detector.on_accused(&accused, &self.membership, self.now);
            // R7: otherwise a few liars that sign notes all the time make everybody push.
            if self.notes.is_frequent(&accused, now) {
                self.announcements.add(accused, None);
            } else {
                self.push().accusation(&accusation, now);
            }
            self.announcements.add_later(accused, self.membership.delta(), now);
        }
        if self.announcements.is_due(now) {
            let to = self.push().random_neighbours(None);
            self.announcements.send(to, &self.membership, &mut self.out, now);
        }
        self.requests.flush(&self.membership, &mut self.out, now);
        let digest = self.membership.digest();
        if core::mem::replace(&mut self.digest, digest) != digest {
            self.digest_since = now;
        }
    }

    /// Cleans up from time to time: closes links, saves the view, forgets old limits.
    fn sweep(&mut self, now: Now) {
        if self.leaves.is_some_and(|at| at <= now.mono) {
            self.disconnect_all(self.links.peers().copied().collect(), DisconnectReason::Leaving);
        }
        self.persistence.poll(self.news, &mut self.out, now.mono);
        if now.mono < self.next_sweep {
            return;
        }
        self.next_sweep = now.mono + self.membership.delta() * 4;
        self.membership.sweep(now.mono);
        self.dialer.sweep(now.mono);
        self.out.quota().sweep(now.mono);
        self.work.sweep(self.links.len(), now.mono);
        self.notes.sweep(now.mono);
        self.floods.sweep(now.mono);
        self.values.sweep(now.mono);
        // Links to members that are down help to heal a partition. Dead links end by themselves.
        let is_needed = |id: &MemberId| self.detector.is_neighbour(id) || self.membership.is_down(id);
        let idle = self.links.idle(is_needed, now.mono);
        if self.bootstrap.has_joined() {
            self.disconnect_all(idle, DisconnectReason::Idle);
        }
        let expired = self.links.expired(&self.membership, now);
        self.disconnect_all(expired, DisconnectReason::Expired);
    }

    /// When there is work even if no event comes before, and why.
    fn deadline(&mut self) -> (Option<Mono>, WaitReason) {
        if !self.inboxes.is_empty() || self.detector.owes() {
            return (Some(self.now.mono), WaitReason::Backlog);
        }
        if self.leaves.is_some() && self.links.is_empty() {
            return (None, WaitReason::Idle);
        }
        let (watches, values) = (self.watches(), self.next_values());
        let params = self.membership.params();
        let deadlines = [
            (self.leaves, WaitReason::OwnNote),
            (self.clock_check.next(), WaitReason::OwnNote),
            (self.own.next(), WaitReason::OwnNote),
            (self.health.next(), WaitReason::OwnNote),
            (self.membership.next_timer(), WaitReason::Suspicion),
            (self.detector.next().filter(|_| watches), WaitReason::Monitor),
            (self.detector.next_dial(&self.out).filter(|_| watches), WaitReason::Monitor),
            (self.announcements.next(), WaitReason::Gossip),
            (self.requests.next(), WaitReason::Gossip),
            (self.inquiries.next(), WaitReason::Gossip),
            (self.notes.next(params.note_limit()), WaitReason::Gossip),
            (self.sync.next(params.delta), WaitReason::Gossip),
            (values, WaitReason::Gossip),
            (self.bootstrap.next(), WaitReason::Contact),
            (self.membership.next_expiry(), WaitReason::Lease),
            (Some(self.next_sweep).filter(|_| !self.links.is_empty()), WaitReason::Idle),
            (self.persistence.next(self.news), WaitReason::Idle),
        ];
        let times = deadlines.into_iter().filter_map(|(at, reason)| at.map(|at| (at, reason)));
        times.min_by_key(|(at, _)| *at).map_or((None, WaitReason::Idle), |(at, reason)| (Some(at), reason))
    }

    // ---- crashes --------------------------------------------------------------------------------------------------

    /// Whether this member watches others: after it has joined, and until it leaves.
    fn watches(&self) -> bool {
        self.bootstrap.has_joined() && !self.own.is_leaving()
    }

    /// Pings the members that this one watches, and accuses those that are silent.
    fn watch(&mut self, now: Now) {
        if !self.watches() {
            return;
        }
        while let Some(step) = self.detector.poll(self.membership.params(), now) {
            match step {
                Step::Ping(member) if self.out.is_connected(&member) => self.ping(member, now.mono),
                Step::Ping(member) => {
                    let Self { detector, dialer, membership, out, .. } = self;
                    detector.dial_in_place_of_ping(member, dialer, membership, out, now.mono);
                }
                Step::Accuse(member) => {
                    self.counters.probe_failures += 1;
                    for (accused, ring) in self.detector.rings_to_accuse(&member, &self.membership) {
                        mark!(R5Accuse);
                        self.accuse(accused, ring, now);
                    }
                }
            }
        }
        let Self { detector, dialer, membership, burst, out, .. } = self;
        detector.connect(dialer, membership, burst, out, now.mono);
    }

    fn ping(&mut self, member: MemberId, now: Mono) {
        let token = self.detector.on_ping(&member, now, self.membership.params());
        self.counters.pings += 1;
        // A newcomer counts pongs to know when it has all values (R22). A member that is down here gets a hello after its
        // pong, and learns from it that it is down (R3).
        let is_acked = self.detector.is_acked(&member)
            && !self.membership.is_down(&member)
            && self.view().has_all_values();
        let kind = if is_acked { Kind::QuietPing } else { Kind::Ping };
        let bytes = self.encode(&self.datagram(&member, kind, token));
        self.out.push(Out::Datagram { to: member, token, bytes });
    }

    /// A ping or a pong, with this member's digests and a report on its own links (R8).
    fn datagram(&self, to: &MemberId, kind: Kind, token: u64) -> Datagram {
        let strain = health::report(&self.detector, to, self.membership.params(), self.now.mono);
        let values = self.values.digest(token);
        Datagram { kind, token, digest: self.digest.into(), strain, values }
    }

    fn encode(&self, datagram: &Datagram) -> Vec<u8> {
        let mut bytes = datagram.encode();
        if self.handshakes.speaks_later_version() {
            bytes.resize(DATAGRAM_LEN, 0);
            bytes.extend([0xff; 4]); // what a later version may append
        }
        bytes
    }

    /// Signs the accusations that this member owes (R6), while its budget lasts.
    fn sign_owed(&mut self, now: Now) {
        for (accused, ring) in self.detector.take_owed() {
            mark!(R6Duty);
            self.accuse(accused, ring, now);
        }
    }

    /// Signs an accusation, unless this member is degraded (R8) or has signed it already.
    fn accuse(&mut self, accused: Ix, ring: u8, now: Now) {
        if self.health.is_degraded() || self.membership.is_accused_by(&self.me, accused, ring) {
            return;
        }
        if self.signs_left == 0 {
            return self.detector.owe(accused, ring);
        }
        self.signs_left -= 1;
        self.counters.signed += 1;
        self.counters.accusations += 1;
        let note = &self.membership.peer(accused).note;
        let fields = accusation::Fields { accused: note.id(), epoch: note.epoch(), ring, accuser: self.me };
        let accusation = fields.sign(self.trust.network(), &mut *self.signer);
        if self.membership.check(&accusation, now.mono) != AccusationCheck::Fresh {
            return;
        }
        self.news += 1;
        self.membership.accuse(self.trust.keep_accusation(accusation.clone()), now.mono);
        // R7: the accuser also sends its accusation to the accused, with all records on which it depends, even if
        // another accuser's is pushed. A member that is down is informed when it answers again.
        if self.membership.is_live(accused) {
            self.push().send_to_accused(&accusation, now.mono);
        }
        self.announcements.add_later(accusation.accused, self.membership.delta(), now.mono);
    }

    // ---- what this member says of itself --------------------------------------------------------------------------

    /// Signs and spreads a new note, if one is due.
    fn sign_note(&mut self, now: Now) {
        let Some(draft) = self.own.poll(&self.membership, now, &mut self.rng) else { return };
        if draft.fields.answers {
            mark!(R3Answer);
            self.counters.rebuttals += 1;
        }
        self.counters.signed += 1;
        let later = self.handshakes.speaks_later_version();
        let note = self.trust.keep_note(draft.fields.sign_as(later, self.trust.network(), &mut *self.signer));
        let certificate = Arc::clone(&self.membership.peer(self.my_ix).certificate);
        self.membership.apply_note(certificate, Arc::clone(&note), now);
        self.reserve(draft.reservation);
        self.spread_note(self.my_ix, &note, note.answers() || note.leaving() || note.degraded(), None, now);
        let Self { handshakes, membership, out, .. } = self;
        handshakes.show_note_to_all(draft.previous, self.my_ix, membership, out, now.mono);
        if note.leaving() {
            self.leaves = Some(now.mono + self.membership.delta() / 2);
            self.own.end();
        }
        self.own.schedule(&self.membership, now.mono);
    }

    fn reserve(&mut self, reservation: Reservation) {
        if let Some(ceiling) = reservation.ceiling {
            self.persistence.reserve_epochs(ceiling, &mut self.out);
        }
        if reservation.is_overrun {
            self.out.notify(Notification::EpochOverrun { epoch: self.own.epoch() });
        }
    }

    /// R7: urgent notes are pushed whole, all others are announced.
    fn spread_note(&mut self, ix: Ix, note: &Note, is_urgent: bool, from: Option<MemberId>, now: Now) {
        if is_urgent {
            self.push().note(ix, from, now.mono);
        } else if self.bootstrap.has_joined() || framed::is_recent(note, now.wall) {
            self.announcements.add(note.id(), from);
        }
    }

    fn push(&mut self) -> Push<'_> {
        Push {
            me: self.me,
            members: &self.membership,
            detector: &self.detector,
            out: &mut self.out,
            rng: &mut self.rng,
        }
    }

    /// R8: checks this member's own links. If it became degraded or recovered, its next note says so.
    fn poll_health(&mut self, now: Mono) {
        self.own.set_isolated(self.detector.is_isolated(), now);
        let must_answer = || self.own.must_answer(&self.membership, now);
        if self.health.poll(self.detector.isolation(), must_answer, self.membership.params(), now) {
            let is_degraded = self.health.is_degraded();
            self.counters.degradations += u64::from(is_degraded);
            self.own.set_degraded(is_degraded, now);
            // After its recovery it signs the accusations that it held back.
            self.membership.mark_all_changed();
        }
    }

    // ---- the application ------------------------------------------------------------------------------------------

    /// Notifies the application of what has changed since the last turn.
    fn report(&mut self) {
        let mut notifications = self.membership.take_notifications();
        // The application itself made its member change its tags or addresses, or leave.
        notifications.retain(|notification| {
            !matches!(notification, Notification::Updated { member, .. } | Notification::Left { member } if *member == self.me)
        });
        self.forget_values(&notifications);
        let is_alone = || self.bootstrap.is_alone() && !self.sync.is_any_complete();
        let is_alone = self.bootstrap.has_joined().then_some(is_alone);
        self.remembered.report(
            notifications,
            is_alone,
            self.my_ix,
            &self.membership,
            &mut self.out,
            self.now.mono,
        );
        if self.bootstrap.has_joined() && self.remembered.are_reports_settled() {
            self.down_reports.close();
        }
        self.report_values();
    }
}
