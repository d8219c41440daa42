//! A transport and an application layer without the core, as hosts of the test network.

pub(crate) use crate::proto::tests::network::*;
use crate::{
    limits::Limits,
    pki::Identity,
    proto::{
        NodeEvent, Offenders,
        app::{App, AppSigner, Directory, Session},
        transport::{Frame, LinkEvent, Transport, provider},
    },
};
use ifrit_core::{
    Lane, MemberId, Mono, Now,
    crypto::{PublicKey, Signer},
};
use std::{collections::BTreeSet, net::SocketAddr, sync::Arc, time::Duration};

/// One member: its links, and everything that they have reported.
pub(crate) struct End {
    pub(crate) transport: Transport,
    pub(crate) offenders: Offenders,
    pub(crate) events: Vec<(Mono, LinkEvent)>,
    pub(crate) frames: Vec<Frame>,
    pub(crate) app: App,
    /// The events of its application.
    pub(crate) told: Vec<NodeEvent>,
    pub(crate) view: Known,
    /// Refuses frames of these lanes, like a core that is busy.
    pub(crate) refuse: BTreeSet<Lane>,
}

/// A view that knows all members below a number.
#[derive(Clone, Debug)]
pub(crate) struct Known {
    below: u8,
    pub(crate) admits: bool,
    /// Outdated addresses, which are tried first.
    pub(crate) stale: Vec<SocketAddr>,
    /// Its ring neighbours.
    pub(crate) near: Vec<u8>,
}

impl Directory for Known {
    fn admits(&self, _: &MemberId) -> bool {
        self.admits
    }

    fn addrs(&self, member: &MemberId) -> Option<Vec<SocketAddr>> {
        let mut addrs = self.stale.clone();
        addrs.push(addr(member.0[0]));
        (member.0[0] < self.below).then_some(addrs)
    }

    fn key(&self, member: &MemberId) -> Option<PublicKey> {
        (member.0[0] < self.below).then(|| signer(member.0[0]).public_key())
    }

    fn neighbours(&self) -> Vec<MemberId> {
        self.near.iter().map(|n| id(*n)).collect()
    }

    fn is_neighbour(&self, member: &MemberId) -> bool {
        self.near.contains(&member.0[0])
    }

    fn beside(&self, _: u8) -> Vec<MemberId> {
        self.neighbours()
    }

    fn epoch(&self) -> u64 {
        7
    }

    fn successor(&self, ring: u8) -> Option<MemberId> {
        self.near.get(usize::from(ring) % self.near.len().max(1)).map(|n| id(*n))
    }
}

impl End {
    pub(crate) fn session(&mut self, now: Now) -> Session<'_> {
        self.app.session(now, &mut self.transport, &self.view, &mut self.offenders)
    }

    pub(crate) fn saw(&self, event: &LinkEvent) -> bool {
        self.events.iter().any(|(_, seen)| seen == event)
    }

    /// The ups and downs of the links to one member, in order.
    pub(crate) fn ups(&self, member: MemberId) -> Vec<bool> {
        let of = |event: &LinkEvent| match event {
            LinkEvent::Up { member: of, .. } if *of == member => Some(true),
            LinkEvent::Down { member: of } if *of == member => Some(false),
            _ => None,
        };
        self.events.iter().filter_map(|(_, event)| of(event)).collect()
    }

    pub(crate) fn at(&self, find: impl Fn(&LinkEvent) -> bool) -> Option<Mono> {
        self.events.iter().find(|(_, event)| find(event)).map(|(at, _)| *at)
    }
}

impl Host for End {
    type Shared = ();
    const TIMEOUT: Duration = Duration::from_secs(600);

    fn receive(&mut self, now: Now, from: SocketAddr, bytes: &[u8], (): &mut ()) {
        self.transport.handle_datagram(now, from, None, None, bytes);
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
                sent.extend(datagrams(packet.to, &packet.bytes, packet.segment));
                busy = true;
            }
            while let Some(event) = self.transport.events().pop() {
                self.session(now).on_link_event(&event);
                self.events.push((now.mono, event));
                busy = true;
            }
            while self.session(now).read(64 * 1024).is_some() {
                busy = true;
            }
            self.told.extend(std::iter::from_fn(|| self.app.next_event()));
            for lane in Lane::ALL {
                while let Some(frame) = self.transport.next_frame(now, lane) {
                    busy = true;
                    if self.refuse.contains(&lane) {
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
        let ups: Vec<_> = (1..6).map(|of| self.ups(id(of))).collect();
        format!("ups {ups:?} {:?} {:?}", self.transport, self.transport.counters())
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
        let transport = Transport::new(identity, self.seed(n), self.origin, Arc::new(provider()));
        let end = End {
            transport: transport.expect("the identity is valid"),
            offenders: Offenders::default(),
            events: Vec::new(),
            frames: Vec::new(),
            app: App::new(AppSigner::new(identity), &Limits::default()),
            told: Vec::new(),
            view: Known { below: 50, admits: true, stale: Vec::new(), near: Vec::new() },
            refuse: BTreeSet::new(),
        };
        self.ends.insert(n, end);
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
        assert!(self.end(from).transport.send_frame(now, id(to), lane, bytes), "a link");
    }

    pub(crate) fn ping(&mut self, from: u8, to: u8, bytes: &[u8]) -> bool {
        let now = self.at();
        self.end(from).transport.send_ping(now, id(to), bytes)
    }

    /// Two members with a link between them.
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
