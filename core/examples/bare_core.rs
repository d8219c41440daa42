//! The bare protocol core: three members in memory and in virtual time. One sends a message, one
//! crashes, and the others detect that.
//!
//! ```sh
//! cargo run --example bare_core
//! ```
//!
//! Every event loop around the core does the same three things:
//!
//! 1. Feed it an input ([`Network::deliver`]).
//! 2. Drain its actions, and perform each one ([`Network::perform`]).
//! 3. Sleep until its deadline, unless another input arrives first ([`Network::run_for`]).
//!
//! In your own project, the test identities need
//! `cargo add --path CHECKOUT/core --features testing`. The crate's documentation lists everything
//! that a transport must do. For TCP, its `adapter` does most of that, as in the example
//! `tcp_transport` of `ifrit-driver`.

use ifrit_core::{
    Action, Command, Config, Input, MemberId, Mono, Notification, Now, OwnedInput, PersistedState,
    Protocol, RngSeed, Seeds, TestCluster, Wall, params::ClusterSpec,
};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    error::Error,
    net::SocketAddr,
    time::Duration,
};

fn main() -> Result<(), Box<dyn Error>> {
    // `RUST_LOG=ifrit_core=debug` shows why the member decides as it does.
    tracing_subscriber::fmt::init();

    let ca = TestCluster::new(&ClusterSpec::default())?;
    let mut network = Network::default();

    let alice = network.start(&ca, 1, "alice")?;
    let bob = network.start(&ca, 2, "bob")?;
    let carol = network.start(&ca, 3, "carol")?;
    network.run_for(Duration::from_secs(3))?;

    // The token is any value. It comes back in `Notification::Sent`, with the outcome.
    network.post(alice, Input::Send { to: bob, token: 7, bytes: b"hello" });
    network.run_for(Duration::from_secs(2))?;
    assert_eq!(network.hosts[&bob].inbox, ["hello"]);

    network.crash(carol);
    network.run_for(Duration::from_secs(10))?;
    for survivor in [alice, bob] {
        assert_eq!(network.hosts[&survivor].protocol.view().live(), 2);
    }

    // A member that leaves must keep running until its peers have its final note.
    network.post(bob, Input::Command(Command::Leave));
    network.run_for(Duration::from_secs(2))?;
    assert_eq!(network.hosts[&alice].protocol.view().live(), 1);

    Ok(())
}

/// A machine that runs one member.
struct Process {
    name: &'static str,
    addr: SocketAddr,
    certificate: Vec<u8>,
    protocol: Protocol,
    /// The time at which the member wants to be woken.
    deadline: Option<Mono>,
    inbox: Vec<String>,
    has_crashed: bool,
}

/// The hosts, and a transport between them that has neither latency nor loss.
#[derive(Default)]
struct Network {
    hosts: BTreeMap<MemberId, Process>,
    /// The member that all others contact in order to join.
    seed: Option<MemberId>,
    links: BTreeSet<Link>,
    /// The inputs that have not been delivered yet, each with its recipient.
    queue: VecDeque<(MemberId, OwnedInput)>,
    elapsed: Duration,
}

/// A connection between two members. It is the same link, whichever of them has dialled.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Link(MemberId, MemberId);

impl Link {
    fn between(a: MemberId, b: MemberId) -> Self {
        Self(a.min(b), a.max(b))
    }
}

impl Network {
    /// Starts member number `n`. The first member becomes the seed of all later ones.
    fn start(
        &mut self,
        ca: &TestCluster,
        n: u8,
        name: &'static str,
    ) -> Result<MemberId, Box<dyn Error>> {
        let addr = SocketAddr::from(([10, 0, 0, n], 8301));
        let identity = ca.identity(n);
        let certificate = identity.certificate.clone();

        // The core knows only how many seeds there are. Their addresses are the transport's
        // business.
        let seeds = Seeds::named(if self.seed.is_some() { 1 } else { 0 });
        let mut config = Config::new(ca.root());
        config.addrs = vec![addr];
        config.seeds = seeds;

        // A real member loads its state from disk, and needs a secret, random seed for each start.
        let stored = PersistedState::default();
        let protocol = Protocol::new(config, identity, stored, RngSeed([n; 32]), self.now())?;

        let id = protocol.view().me();
        let host = Process {
            name,
            addr,
            certificate,
            protocol,
            deadline: Some(self.now().mono),
            inbox: Vec::new(),
            has_crashed: false,
        };
        self.hosts.insert(id, host);
        self.seed.get_or_insert(id);
        Ok(id)
    }

    /// Stops a host without telling anybody, as a power failure does.
    fn crash(&mut self, id: MemberId) {
        self.log(id, "crashes");

        let host = self.host(id);
        host.has_crashed = true;
        host.deadline = None;
    }

    /// Runs all members. Where a real event loop would sleep, this one advances the clock.
    fn run_for(&mut self, duration: Duration) -> Result<(), Box<dyn Error>> {
        let end = self.now().mono + duration;
        loop {
            while let Some((to, input)) = self.queue.pop_front() {
                self.deliver(to, input.as_input())?;
            }

            let deadlines = self.hosts.iter().filter_map(|(id, host)| Some((host.deadline?, *id)));
            let Some((deadline, id)) = deadlines.min().filter(|(deadline, _)| *deadline <= end)
            else {
                self.sleep_until(end);
                return Ok(());
            };

            self.sleep_until(deadline);
            self.post(id, Input::Wake);
        }
    }

    /// Feeds one input to a member, and performs all actions that follow from it.
    fn deliver(&mut self, me: MemberId, input: Input<'_>) -> Result<(), Box<dyn Error>> {
        if self.host(me).has_crashed {
            return Ok(());
        }

        // Under load, this returns `Refused::Backpressure`, which three members never cause. A real
        // transport then keeps the frame, and retries it a few milliseconds later.
        let now = self.now();
        self.host(me).protocol.handle(now, input)?;

        loop {
            let action = self.host(me).protocol.poll_action();
            let is_last = matches!(action, Action::Wait { .. });
            self.perform(me, action);

            if is_last {
                return Ok(());
            }
        }
    }

    /// Performs one action of the member `me`, and reports its outcome where the core expects one.
    fn perform(&mut self, me: MemberId, action: Action) {
        match action {
            // Packets need no link. They are plain UDP and may be lost, and the core authenticates
            // them itself.
            Action::Packet { to, bytes, .. } => {
                let from = self.host(me).addr;
                if let Some(peer) = self.member_at(to) {
                    self.post(peer, Input::Packet { from, local: None, bytes: &bytes });
                }
            }

            // Datagrams and frames travel over a link, whose peer the transport has authenticated.
            // Datagrams may be lost. Frames must arrive, in order within their lane (priority
            // class).
            Action::Datagram { to, bytes, .. } => {
                self.post(to, Input::Datagram { from: me, bytes: &bytes });
            }
            Action::Frame { to, lane, bytes } => {
                self.post(to, Input::Frame { from: me, lane, bytes: &bytes });

                // This says that the frame has left the send queue, not that it has arrived.
                self.post(me, Input::Written { member: to, lane, bytes: bytes.len() as u32 });
            }

            // A dial that gets no response needs no outcome: the core times it out.
            Action::Dial { member, .. } => _ = self.connect(me, member),
            Action::DialSeed { seed } => {
                let member = self.seed.expect("the first member has started");
                if self.connect(me, member) {
                    self.post(me, Input::SeedUp { seed, member });
                } else {
                    self.post(me, Input::SeedDown { seed });
                }
            }

            // This member has already forgotten the link, so only the peer needs to be told.
            Action::Disconnect { member, .. } => {
                self.links.remove(&Link::between(me, member));
                self.post(member, Input::LinkDown { member: me });
            }

            // A real member writes the state to disk first.
            Action::Persist { seq, .. } => self.post(me, Input::Persisted { seq }),
            Action::Notify(notification) => self.notify(me, notification),
            Action::Wait { until, .. } => self.host(me).deadline = until,
        }
    }

    /// Opens a link, unless there is one already. Returns `false` if the peer does not respond.
    ///
    /// Each side must get `LinkUp` before anything that arrives on the link, and before `SeedUp`.
    /// If both dial at once, they must end up with the same single link.
    fn connect(&mut self, me: MemberId, peer: MemberId) -> bool {
        if self.host(peer).has_crashed {
            return false;
        }

        if self.links.insert(Link::between(me, peer)) {
            for (to, member) in [(me, peer), (peer, me)] {
                let certificate = self.host(member).certificate.clone();
                self.post(to, Input::LinkUp { member, certificate: &certificate });
            }
        }
        true
    }

    /// The application of the member `me`.
    fn notify(&mut self, me: MemberId, notification: Notification) {
        // Print every notification: some warn about a mistake in the event loop.
        let mut text = notification.to_string();
        for (id, host) in &self.hosts {
            text = text.replace(&id.to_string(), host.name);
        }
        self.log(me, &format!("sees: {text}"));

        if let Notification::Message { bytes, .. } = notification {
            self.host(me).inbox.push(String::from_utf8_lossy(&bytes).into_owned());
        }
    }

    fn post(&mut self, to: MemberId, input: Input<'_>) {
        self.queue.push_back((to, input.into_owned()));
    }

    fn host(&mut self, id: MemberId) -> &mut Process {
        self.hosts.get_mut(&id).expect("hosts are never removed")
    }

    fn member_at(&self, addr: SocketAddr) -> Option<MemberId> {
        self.hosts.iter().find(|(_, host)| host.addr == addr).map(|(id, _)| *id)
    }

    /// Returns both clocks. A real event loop uses `Now::from_std`.
    fn now(&self) -> Now {
        Now { mono: Mono::from_elapsed(self.elapsed), wall: Wall::from_unix(self.elapsed) }
    }

    fn sleep_until(&mut self, deadline: Mono) {
        self.elapsed += deadline.since(self.now().mono);
    }

    fn log(&self, id: MemberId, text: &str) {
        println!("{:6.3} s  {} {text}", self.elapsed.as_secs_f64(), self.hosts[&id].name);
    }
}
