//! One turn: passes events between links and core, the important ones first.

use super::{
    Node, NodeEvent, PendingOutput, Save, WaitFor, Wills,
    offenders::Offence,
    transport::{DialToken, Frame, LinkEvent},
};
use crate::limits::{REFUSED_RETRY, TURN_WORK, WILL_CONTACTS};
use ifrit_core::{
    Action, Command, DisconnectReason, Event, Lane, MemberId, Mono, Notification, Now, Persist, Protocol,
    Refused, limits::FRAME_WORK, recorder::Recorder, records::Note,
};
use std::net::SocketAddr;

/// What the core asks of links, without borrows.
enum LinkRequest {
    Dial(MemberId, SocketAddr),
    Seed(u16),
    Disconnect(MemberId, DisconnectReason),
    Ping { to: MemberId, token: u64, bytes: Vec<u8> },
}

/// Every action of the core comes through here.
fn next_action<'m>(member: &'m mut Protocol, recorder: Option<&mut Recorder>) -> Action<'m> {
    match recorder {
        Some(recorder) => recorder.poll_action(member),
        None => member.poll_action(),
    }
}

impl Node {
    /// The monotonic clock never goes back; the wall clock is taken as it is.
    pub(super) fn advance(&mut self, now: Now) -> Now {
        self.now = Now { mono: self.now.mono.max(now.mono), wall: now.wall };
        self.now
    }

    /// Begins a turn: a fresh budget, another try for what was refused, and all timers that are due.
    pub(super) fn begin_turn(&mut self, now: Now) -> Now {
        let now = self.advance(now);
        if let Some(due) = self.core_until.into_iter().chain(self.transport.deadline()).min() {
            self.transport.acceptor().on_lag(now.mono.since(due), now.mono);
        }
        self.budget = TURN_WORK;
        self.is_blocked = false;
        if self.retry_at <= now.mono {
            self.transport.retry_frames();
        }
        self.transport.wake(now);
        self.session(now).wake();
        self.end_lingering(now);
        self.move_strays(now);
        self.tell_seeds(now);
        if !self.stopped && self.core_until.take_if(|until| *until <= now.mono).is_some() {
            // Never refused. One wake-up is enough for everything that is due: the core says when there is
            // more to do.
            let _ = self.core(now, Event::Wake);
        }
        now
    }

    /// Every event for the core goes through here.
    pub(super) fn core(&mut self, now: Now, event: Event<'_>) -> Result<(), Refused> {
        self.undrained = true;
        match &mut self.recorder {
            Some(recorder) => recorder.handle(&mut self.protocol, now, event),
            None => self.protocol.handle(now, event),
        }
    }

    pub(super) fn command(&mut self, now: Now, command: Command) -> Result<(), Refused> {
        let certificate = match &command {
            Command::SetCertificate(der) => Some(der.clone()),
            _ => None,
        };
        if certificate.is_some() {
            // The certificate may be of a root that the core has just learned: that root is saved and shown
            // first.
            self.drain(now);
        }
        self.core(now, Event::Command(command))?;
        if let Some(der) = certificate {
            self.pending.push_back(PendingOutput::Persist(None, Save::Certificate(der.clone())));
            // The core has accepted it: same key, same id. If TLS refuses it all the same, links go on with
            // the old one.
            let shown = self.transport.endpoint().set_certificate(&der);
            shown.map_err(|error| tracing::error!(%error, "TLS refuses the new certificate")).ok();
        }
        Ok(())
    }

    /// Tells the core the number of seeds, as soon as it accepts that.
    pub(super) fn tell_seeds(&mut self, now: Now) {
        let command = Command::SetSeeds(self.seeds.count());
        if self.has_new_seeds && self.core(now, Event::Command(command)) != Err(Refused::Backpressure) {
            self.has_new_seeds = false;
        }
    }

    /// Does one piece of work; false if none is left in this turn.
    pub(super) fn step(&mut self, now: Now) -> bool {
        if self.transport.work(now) {
            return true;
        }
        if self.stopped {
            return self.transport.events().pop().is_some() || self.transport.transmit(now);
        }
        self.link_event(now)
            || self.drain(now)
            || (!self.is_blocked && self.streams(now))
            // Last, so that one packet carries everything of this turn.
            || self.transport.transmit(now)
    }

    /// When to be woken, and for what.
    pub(super) fn wait(&self, now: Now) -> (Option<Mono>, WaitFor) {
        let backlog = self.transport.lanes().has_readable() || self.app.has_backlog();
        if self.stopped {
            return (None, WaitFor::Input);
        }
        if backlog && !self.is_blocked {
            return (Some(now.mono), WaitFor::Backlog);
        }
        let refused = self.is_blocked || self.has_new_seeds;
        let again = refused.then_some(now.mono + REFUSED_RETRY);
        let again = again.or_else(|| self.transport.lanes().has_deferred().then_some(self.retry_at));
        let again = again.map(|at| (at, WaitFor::Backlog));
        let core = self.core_until.map(|at| (at, WaitFor::Core(self.core_reason)));
        let links = self.transport.deadline().map(|at| (at, WaitFor::Link));
        let requests = self.app.deadline().map(|at| (at, WaitFor::Request));
        let first = [again, core, links, requests].into_iter().flatten().min_by_key(|(at, _)| *at);
        first.map_or((None, WaitFor::Input), |(at, reason)| (Some(at), reason))
    }

    /// Passes on one event of the links.
    fn link_event(&mut self, now: Now) -> bool {
        if self.is_blocked {
            return false;
        }
        let Some(event) = self.transport.events().pop() else { return false };
        if self.tell_core(now, &event) == Err(Refused::Backpressure) {
            // Pings may be lost, as on any network. All other events must arrive, in their order.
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

    /// Passes on what concerns the core.
    fn tell_core(&mut self, now: Now, event: &LinkEvent) -> Result<(), Refused> {
        if self.is_of_lingering(event) {
            return Ok(());
        }
        let event = match event {
            LinkEvent::Up { member, certificate } => {
                self.tell_root(now)?;
                Event::LinkUp { member: *member, certificate }
            }
            LinkEvent::Dialing { member } => Event::Dialing { member: *member },
            LinkEvent::Down { member } => Event::LinkDown { member: *member },
            LinkEvent::AddrUp { token, member } => return self.seed_up(now, *token, *member),
            LinkEvent::AddrDown { token } => return self.seed_down(now, *token),
            LinkEvent::Datagram { from, bytes } => Event::Datagram { from: *from, bytes },
            LinkEvent::Acked { member, round_trip } => {
                Event::PeerAlive { member: *member, round_trip: *round_trip }
            }
            LinkEvent::Written { member, lane, bytes } => {
                Event::Written { member: *member, lane: *lane, bytes: *bytes }
            }
            LinkEvent::Opened { .. }
            | LinkEvent::Readable { .. }
            | LinkEvent::Writable { .. }
            | LinkEvent::Finished { .. }
            | LinkEvent::Available { .. }
            | LinkEvent::Malformed { .. }
            | LinkEvent::Gone { .. } => return Ok(()),
        };
        self.core(now, event)
    }

    /// Tells the core of a root that a peer has shown, unless the core knows it.
    fn tell_root(&mut self, now: Now) -> Result<(), Refused> {
        let Some(root) = self.transport.endpoint().learned_root() else { return Ok(()) };
        if root == *self.protocol.view().root() {
            return Ok(());
        }
        match self.core(now, Event::Command(Command::SetRoot(root.bundle()))) {
            Err(Refused::Backpressure) => Err(Refused::Backpressure),
            // It has learned another one meanwhile, or it is leaving.
            _ => Ok(()),
        }
    }

    /// Whether an event belongs to a link that the core has hung up. This ends with the link, or with a new
    /// one.
    fn is_of_lingering(&mut self, event: &LinkEvent) -> bool {
        match event {
            LinkEvent::Down { member } => self.lingering.remove(member),
            LinkEvent::Up { member, .. } => {
                self.lingering.remove(member);
                false
            }
            LinkEvent::Datagram { from: member, .. }
            | LinkEvent::Acked { member, .. }
            | LinkEvent::Written { member, .. } => self.lingering.contains(member),
            _ => false,
        }
    }

    fn seed_up(&mut self, now: Now, token: DialToken, member: MemberId) -> Result<(), Refused> {
        let Some(seed) = self.seeds.index(token) else { return Ok(()) };
        self.core(now, Event::SeedUp { seed, member })?;
        self.seeds.done(seed);
        self.strays.insert(member);
        Ok(())
    }

    /// The address of a seed may belong to an attacker that relays to the real member and drops what it likes.
    /// So once this member has joined, a link whose address is none of its member's own moves to one that is.
    fn move_strays(&mut self, now: Now) {
        if self.strays.is_empty() || !self.protocol.view().joined() {
            return;
        }
        for member in std::mem::take(&mut self.strays) {
            let known = self.protocol.view().member(&member);
            let (Some(at), Some(known)) = (self.transport.addr_of(&member), known) else { continue };
            if let Some(home) = known.addrs.first().filter(|_| !known.addrs.contains(&at)) {
                self.transport.move_link(now, member, *home);
            }
        }
    }

    /// A seed did not answer at one address: try the next, or give up.
    fn seed_down(&mut self, now: Now, token: DialToken) -> Result<(), Refused> {
        match self.seeds.index(token) {
            Some(seed) => self.try_seed(now, seed),
            None => Ok(()),
        }
    }

    pub(super) fn resolved(&mut self, now: Now, seed: u16, addrs: &[SocketAddr]) {
        self.seeds.resolved(seed, addrs);
        if self.try_seed(now, seed) == Err(Refused::Backpressure) {
            // The next turn repeats this, as if an address had failed.
            self.transport.events().push_front(LinkEvent::AddrDown { token: self.seeds.token(seed) });
        }
    }

    fn try_seed(&mut self, now: Now, seed: u16) -> Result<(), Refused> {
        if let Some((token, addr)) = self.seeds.next(seed) {
            match self.transport.member_at(addr) {
                Some(member) => self.transport.events().push_front(LinkEvent::AddrUp { token, member }),
                None => self.transport.dial_addr(now, token, addr),
            }
            return Ok(());
        }
        if self.seeds.is_asked(seed) {
            self.core(now, Event::SeedDown { seed })?;
            self.seeds.done(seed);
        }
        Ok(())
    }

    /// Carries out the core's actions; false if there were none.
    fn drain(&mut self, now: Now) -> bool {
        if !std::mem::take(&mut self.undrained) {
            return false;
        }
        let mut requests = Vec::new();
        loop {
            match next_action(&mut self.protocol, self.recorder.as_deref_mut()) {
                Action::Datagram { to, token, bytes } => {
                    requests.push(LinkRequest::Ping { to, token, bytes: bytes.to_vec() })
                }
                Action::Frame { to, lane, bytes } => _ = self.transport.send_frame(now, to, lane, bytes),
                Action::Dial { member, addr, is_down } => {
                    if is_down {
                        self.transport.probes().mark_unreachable(addr);
                    }
                    requests.push(LinkRequest::Dial(member, addr));
                }
                Action::DialSeed { seed } => requests.push(LinkRequest::Seed(seed)),
                Action::Disconnect { member, reason } => {
                    requests.push(LinkRequest::Disconnect(member, reason))
                }
                Action::Persist { seq, what } => {
                    let what = match what {
                        Persist::EpochCeiling(ceiling) => Save::EpochCeiling(ceiling),
                        Persist::Records => {
                            self.willed = None; // the contacts may have changed too
                            Save::Records(self.snapshot())
                        }
                    };
                    self.pending.push_back(PendingOutput::Persist(Some(seq), what));
                }
                Action::Notify(notice) => {
                    let member = notice.subject().and_then(|id| self.protocol.view().member(&id));
                    let epoch = notice.epoch().or_else(|| member.as_ref().map(|member| member.epoch));
                    if let Some(id) = notice.subject() {
                        self.transport
                            .acceptor()
                            .set_member_addrs(id, member.map(|member| member.addrs).unwrap_or_default());
                    }
                    if let Notification::Joined { .. } = notice {
                        // There is no notification about members that were down before.
                        self.index_member_addrs();
                    }
                    self.history.record(now, &notice, epoch);
                    self.app.on_members_changed();
                    if let Notification::Misbehaviour { peer, kind } = notice {
                        self.offenders.record(peer, Offence::Core(kind));
                    }
                    if let Notification::RootRotated { .. } = notice {
                        self.root_succeeded();
                    }
                    self.pending.push_back(PendingOutput::Notify(NodeEvent::Member(notice)));
                }
                Action::Wait { until, reason } => {
                    (self.core_until, self.core_reason) = (until, reason);
                    break;
                }
            }
            requests.drain(..).for_each(|request| self.carry_out(now, request));
        }
        true
    }

    /// The network has a new root: use it for links, and save it for the next run.
    fn root_succeeded(&mut self) {
        let view = self.protocol.view();
        let Some(shown) = view.certificate(&view.me()) else { return };
        let trusted = self.transport.endpoint().trust(view.root(), shown);
        trusted.map_err(|error| tracing::error!(%error, "TLS refuses the new root")).ok();
        self.pending.push_back(PendingOutput::Persist(None, Save::Root(view.root().bundle())));
    }

    /// Wills for the present note, once each. A member that has not joined or is leaving needs none.
    pub(super) fn next_wills(&mut self) -> Option<Wills> {
        let view = self.protocol.view();
        let present = Some((view.epoch(), view.neighbours().take(WILL_CONTACTS).count()));
        if self.stopped || present == self.willed || !view.joined() {
            return None;
        }
        self.willed = present;
        let signer = self.app.signer();
        let note = Note::parse(view.note(&view.me())?, signer.network()).ok()?;
        let addrs = view.neighbours().filter_map(|id| view.member(id)?.addrs.first().copied());
        let to = addrs.take(WILL_CONTACTS).collect();
        (!note.leaving()).then(|| Wills::new(signer.clone(), note, to))
    }

    pub(super) fn snapshot(&self) -> Vec<u8> {
        let mut records = Vec::new();
        self.protocol.view().snapshot(&mut records);
        records
    }

    fn carry_out(&mut self, now: Now, request: LinkRequest) {
        match request {
            LinkRequest::Dial(member, addr) => {
                if self.lingering.remove(&member) {
                    // The core wants a new link; the old one only served requests.
                    self.transport.close(now, member, DisconnectReason::Idle);
                }
                self.transport.dial(now, member, addr);
            }
            LinkRequest::Seed(seed) if self.seeds.ask(seed) => {
                self.pending.push_back(PendingOutput::Resolve(seed))
            }
            LinkRequest::Seed(_) => {}
            LinkRequest::Disconnect(member, DisconnectReason::Idle) if self.is_used_by_app(&member) => {
                self.lingering.insert(member);
            }
            LinkRequest::Disconnect(member, reason) => {
                self.lingering.remove(&member);
                self.transport.close(now, member, reason);
            }
            LinkRequest::Ping { to, token, bytes } => {
                self.session(now).on_ping(to);
                if !self.transport.send_ping(now, to, &bytes) {
                    // Not a missed ping. If the core is too busy for this event it counts one, which other
                    // members outvote.
                    let _ = self.core(now, Event::SendFailed { token });
                }
            }
        }
    }

    /// Reads streams while the turn's budget lasts. Urgent frames come first, but leave half of the budget to
    /// the others.
    fn streams(&mut self, now: Now) -> bool {
        for (lane, left) in [(Lane::Urgent, TURN_WORK / 2), (Lane::Records, 0), (Lane::Sync, 0)] {
            if self.budget > left
                && let Some(frame) = self.transport.next_frame(now, lane)
            {
                self.frame(now, frame);
                return true;
            }
        }
        if self.budget == 0 {
            return false;
        }
        let budget = self.budget;
        let read = self.session(now).read(budget);
        self.spend(read.unwrap_or(0) + FRAME_WORK as usize);
        read.is_some()
    }

    /// Passes a frame to the core, which knows what the frame costs.
    fn frame(&mut self, now: Now, frame: Frame) {
        let before = self.protocol.work_done();
        let event = Event::Frame { from: frame.from, lane: frame.lane, bytes: &frame.bytes };
        if self.core(now, event) == Err(Refused::Backpressure) {
            if !self.transport.lanes().has_deferred() {
                self.retry_at = now.mono + REFUSED_RETRY;
            }
            self.transport.defer_frame(frame);
        }
        self.spend((self.protocol.work_done() - before) as usize);
    }

    fn spend(&mut self, work: usize) {
        self.budget = self.budget.saturating_sub(work);
    }

    fn is_used_by_app(&self, member: &MemberId) -> bool {
        self.transport.link_to(member).is_some_and(|link| self.app.uses(link))
    }

    /// Hangs up links that only requests and streams needed, once these have ended.
    fn end_lingering(&mut self, now: Now) {
        let over = self.lingering.iter().copied().filter(|member| !self.is_used_by_app(member));
        let over: Vec<_> = over.collect();
        for member in over {
            self.lingering.remove(&member);
            self.transport.close(now, member, DisconnectReason::Idle);
        }
    }
}
