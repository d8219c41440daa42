//! Test network hosts that consist of a transport and an application layer, without the core.

pub(crate) use crate::node::tests::network::*;
use crate::{
    app::{App, AppSigner, Directory, NodeEvent, Session},
    diagnostics::offenders::Offenders,
    limits::NodeLimits,
    pki::Identity,
    transport::{Frame, LinkEvent, Transport, provider},
};
use ifrit_core::{
    Lane, MemberId, Mono, Now,
    crypto::{PublicKey, Signer},
};
use std::{collections::BTreeSet, net::SocketAddr, sync::Arc, time::Duration};

/// A test member: its transport and everything the transport has reported.
pub(crate) struct End {
    pub(crate) transport: Transport,
    pub(crate) offenders: Offenders,
    pub(crate) events: Vec<(Mono, LinkEvent)>,
    pub(crate) frames: Vec<Frame>,
    pub(crate) app: App,
    pub(crate) app_events: Vec<NodeEvent>,
    pub(crate) view: FakeView,
    /// Lanes whose frames are deferred, to simulate backpressure from the core.
    pub(crate) blocked_lanes: BTreeSet<Lane>,
}

/// A fake view containing all members whose number is below `limit`.
#[derive(Clone, Debug)]
pub(crate) struct FakeView {
    limit: u8,
    pub(crate) admits: bool,
    pub(crate) is_gone: bool,
    pub(crate) ring_neighbours: Vec<u8>,
}

impl Directory for FakeView {
    fn roles(&self, _: &MemberId) -> BTreeSet<String> {
        BTreeSet::new()
    }

    fn is_link_stale(&self, _: &MemberId) -> bool {
        false
    }

    fn admits(&self, _: &MemberId) -> bool {
        self.admits
    }

    fn is_revoked(&self, _: &MemberId) -> bool {
        false
    }

    fn is_gone(&self, _: &MemberId) -> bool {
        self.is_gone
    }

    fn is_known(&self, member: &MemberId) -> bool {
        member.0[0] < self.limit
    }

    fn key(&self, member: &MemberId) -> Option<PublicKey> {
        (member.0[0] < self.limit).then(|| signer(member.0[0]).public_key())
    }

    fn neighbours(&self) -> Vec<MemberId> {
        self.ring_neighbours.iter().map(|n| id(*n)).collect()
    }

    fn is_neighbour(&self, member: &MemberId) -> bool {
        self.ring_neighbours.contains(&member.0[0])
    }

    fn ring_neighbours(&self, _: u8) -> Vec<MemberId> {
        self.neighbours()
    }

    fn epoch(&self) -> u64 {
        7
    }

    fn successor(&self, ring: u8) -> Option<MemberId> {
        self.ring_neighbours
            .get(usize::from(ring) % self.ring_neighbours.len().max(1))
            .map(|n| id(*n))
    }
}

impl End {
    pub(crate) fn session(&mut self, now: Now) -> Session<'_> {
        self.app.session(now, &mut self.transport, &self.view, &mut self.offenders)
    }

    pub(crate) fn saw(&self, event: &LinkEvent) -> bool {
        self.events.iter().any(|(_, seen)| seen == event)
    }

    /// Returns the link events for `member` in order: `true` for up, `false` for down or a failed
    /// dial.
    pub(crate) fn link_states(&self, member: MemberId) -> Vec<bool> {
        let state_of = |event: &LinkEvent| match event {
            LinkEvent::Up { member: of, .. } if *of == member => Some(true),
            LinkEvent::Down { member: of } | LinkEvent::DialFailed { member: of, .. }
                if *of == member =>
            {
                Some(false)
            }
            _ => None,
        };
        self.events.iter().filter_map(|(_, event)| state_of(event)).collect()
    }

    pub(crate) fn time_of(&self, predicate: impl Fn(&LinkEvent) -> bool) -> Option<Mono> {
        self.events.iter().find(|(_, event)| predicate(event)).map(|(at, _)| *at)
    }
}

impl Participant for End {
    type Shared = ();
    const TIMEOUT: Duration = Duration::from_secs(600);

    fn receive(&mut self, now: Now, from: SocketAddr, bytes: &[u8], (): &mut ()) {
        self.transport.handle_packet(now, from, None, None, bytes);
    }

    fn deadline(&self) -> Option<Mono> {
        self.transport.deadline().into_iter().chain(self.app.deadline()).min()
    }

    fn wake(&mut self, now: Now, (): &mut ()) {
        self.transport.wake(now);
        self.session(now).wake();
    }

    fn poll(&mut self, now: Now, (): &mut ()) -> Vec<(SocketAddr, Vec<u8>)> {
        let mut sent = Vec::new();
        loop {
            let mut busy = self.transport.work(now) || self.transport.transmit(now);
            while let Some(packet) = self.transport.next_packet() {
                sent.extend(packets(packet.to, &packet.bytes, packet.segment));
                busy = true;
            }
            while let Some(event) = self.transport.next_event() {
                self.session(now).on_link_event(&event);
                if let LinkEvent::DialFailed { member, error, .. } = event {
                    self.session(now).on_link_result(member, Err(error));
                }
                self.events.push((now.mono, event));
                busy = true;
            }
            // The core's part: every member has one address.
            while let Some(member) = self.app.next_needed_link() {
                self.transport.dial(now, member, addr(member.0[0]));
                busy = true;
            }
            while self.session(now).read(64 * 1024).is_some() {
                busy = true;
            }
            self.app_events.extend(std::iter::from_fn(|| self.app.next_event()));
            for lane in Lane::ALL {
                while let Some(frame) = self.transport.next_frame(now, lane) {
                    busy = true;
                    if self.blocked_lanes.contains(&lane) {
                        self.transport.defer_frame(frame);
                    } else {
                        self.frames.push(frame);
                    }
                }
            }
            if !busy {
                return sent;
            }
        }
    }

    fn describe(&self) -> String {
        let ups: Vec<_> = (1..6).map(|of| self.link_states(id(of))).collect();
        format!("link states {ups:?} {:?} {:?}", self.transport, self.transport.counters())
    }
}

pub(crate) type World = Network<End>;

impl World {
    pub(crate) fn new(members: u8) -> Self {
        let mut world = Self::empty();
        for n in 1..=members {
            world.start(n);
        }
        world
    }

    /// Starts or restarts member `n`.
    pub(crate) fn start(&mut self, n: u8) {
        self.start_as(n, &identity(&self.authority, n));
    }

    pub(crate) fn start_as(&mut self, n: u8, identity: &Identity) {
        let transport = Transport::new(
            identity,
            self.seed(n),
            self.origin,
            Arc::new(provider()),
            crate::limits::MTU,
        );
        let end = End {
            transport: transport.expect("identity should be valid"),
            offenders: Offenders::default(),
            events: Vec::new(),
            frames: Vec::new(),
            app: App::new(AppSigner::new(identity), &NodeLimits::default(), None),
            app_events: Vec::new(),
            view: FakeView { is_gone: false, limit: 50, admits: true, ring_neighbours: Vec::new() },
            blocked_lanes: BTreeSet::new(),
        };
        self.ends.insert(n, end);
        self.session(n).requests().set_handler_concurrency(crate::Topic::default(), usize::MAX);
    }

    /// Returns the application layer of member `n`.
    pub(crate) fn session(&mut self, n: u8) -> Session<'_> {
        let now = self.at();
        self.end(n).session(now)
    }

    pub(crate) fn dial(&mut self, from: u8, to: u8) {
        let now = self.at();
        self.end(from).transport.dial(now, id(to), addr(to));
    }

    pub(crate) fn frame(&mut self, from: u8, to: u8, lane: Lane, bytes: &[u8]) {
        let now = self.at();
        assert!(self.end(from).transport.send_frame(now, id(to), lane, bytes), "link should be up");
    }

    pub(crate) fn ping(&mut self, from: u8, to: u8, bytes: &[u8]) -> bool {
        let now = self.at();
        self.end(from).transport.send_ping(now, id(to), bytes)
    }

    /// Creates a world with two connected members.
    pub(crate) fn pair() -> Self {
        let mut world = Self::new(2);
        world.dial(1, 2);
        world.until(|world| world.linked(1, 2));
        world
    }

    pub(crate) fn linked(&self, a: u8, b: u8) -> bool {
        self.ends[&a].transport.is_up(&id(b)) && self.ends[&b].transport.is_up(&id(a))
    }
}
