//! Tests of your own service in virtual time: the same code as in production, on a simulated network that
//! loses packets, with members that crash, stall and lie.
//!
//! Write the function that starts your service for any [`Runtime`](ifrit_node::driver::Runtime). In production
//! it gets `ifrit_tokio::builder()`, in a test the builder of a [`Network`]:
//!
//! ```
//! use ifrit_node::{client::{Builder, Client, StartError}, driver::Runtime};
//! use ifrit_sim::app::Network;
//! use std::time::Duration;
//!
//! async fn echo<R: Runtime>(builder: Builder<R>) -> Result<Client, StartError> {
//!     builder.on_request(|_, body| async { Ok(body) }).start().await
//! }
//!
//! let mut net = Network::new(7); // the seed decides everything that is random
//! net.set_loss(0.05);
//! let members = net.start(4, echo);
//! net.run(async {
//!     for member in &members {
//!         member.joined().await.unwrap();
//!     }
//!     assert_eq!(members[0].request(members[3].id(), "hello").await.unwrap(), "hello");
//! });
//! net.crash(3);
//! net.run_for(Duration::from_secs(20)); // takes much less
//! assert_eq!(net.run(members[0].peers()).unwrap().len(), 2);
//! ```
//!
//! Run such a test with many seeds. If one fails, the same seed fails again in the same way.
//! `sim/examples/shards.rs` finds a bug of a sharded service like this.
//!
//! # What your code can use
//! Each member has a tokio runtime of its own with one thread, whose clock the [`Network`] moves. So this works
//! without a change:
//! - all that [`Client`] and [`Builder`] do;
//! - `tokio::spawn`, `tokio::time`, `tokio::sync`; futures that need no runtime. A crash ends all tasks on
//!   the runtime of its member.
//!
//! This does not work, or makes runs differ:
//! - other sockets than Ifrit's: `tokio::net` panics;
//! - `std::time::Instant::now()` and `SystemTime::now()` return real time. Use `tokio::time::Instant` and
//!   [`Client::now`];
//! - threads, timers of smol, and random numbers of the operating system. `tokio::select!` draws one for the
//!   order of its branches, unless you write `biased;`. The order of a `HashMap` is random too;
//! - a loop that only awaits `yield_now` never ends, because time stands still while a member works.
//!
//! Virtual time moves in steps of 1 ms. A second of it takes about 5 ms of CPU time for each member, and much more
//! if your dependencies are not optimised. Your `Cargo.toml` can ask for that:
//!
//! ```toml
//! [profile.dev.package."*"]
//! opt-level = 2
//! ```

mod liar;
mod runtime;
mod udp;

pub use runtime::{Virtual, VirtualSocket};

use self::{runtime::lock, udp::Wire};
use crate::{
    adversary::{self, StrategyInput},
    rng::{CounterRng, Decision},
    world::{
        net::Latency,
        pki::{Crypto, Pki},
        quic::tls::TlsRng,
    },
};
use ifrit_core::{crypto::P256Signer, limits::SEEDS_MAX, params::Wish};
use ifrit_node::{
    client::{Builder, Client},
    pki::Identity,
};
use std::{
    fmt,
    future::Future,
    net::SocketAddr,
    pin::{Pin, pin},
    rc::Rc,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};
use tokio::runtime::{Builder as Tokio, Runtime as TokioRuntime};

/// The lies of [`Network::lie`]; [`adversary`] describes each. The strategies that change what
/// an honest member sends are missing, since real nodes encrypt it.
pub use crate::world::quic::SENDING_STRATEGIES as LIES;

/// The most members of a [`Network`]. With real signatures, more would take too long.
pub const MEMBERS_MAX: usize = 256;
/// How long [`Network::start`] and [`Network::run`] wait, in virtual time, before they panic.
pub const WAIT_MAX: Duration = Duration::from_secs(600);
/// The step of virtual time: tokio's timers know nothing shorter.
const TICK: Duration = Duration::from_millis(1);
/// The CA chooses the parameters of a network for about this many members.
const EXPECTED: u32 = 16;

type Started = Pin<Box<dyn Future<Output = Result<Client, String>> + Send>>;
type Program = Rc<dyn Fn(Builder<Virtual>) -> Started>;

/// Members that run your service, and the network between them. See the [module](self).
///
/// Members are numbered in the order of their start, from 0. Use it in a plain `#[test]`, not in an async one.
pub struct Network {
    seed: u64,
    rng: CounterRng,
    pki: Arc<Pki>,
    wire: Arc<Mutex<Wire>>,
    origin: Instant,
    members: Vec<Machine>,
    /// Runs the futures of the test.
    test: TokioRuntime,
}

/// A machine for one member.
struct Machine {
    program: Program,
    /// `None` while it is crashed.
    runtime: Option<TokioRuntime>,
    client: Option<Client>,
    tls_rng: TlsRng,
    addr: SocketAddr,
    /// How often it has started.
    lives: u64,
    /// The time on its clock.
    now: Duration,
    paused_until: Duration,
}

impl Network {
    /// A network without members. Packets take 0.5 to 5 ms, and none is lost.
    #[expect(
        clippy::disallowed_methods,
        reason = "a std Instant cannot be made otherwise; only differences count"
    )]
    pub fn new(seed: u64) -> Self {
        let rng = CounterRng::new(seed);
        let wish = Wish { members: EXPECTED, ..Wish::default() };
        Self {
            seed,
            rng,
            pki: Pki::new(&wish, Crypto::Real, rng).shared(),
            wire: Arc::new(Mutex::new(Wire::new(seed))),
            origin: Instant::now(),
            members: Vec::new(),
            test: paused(),
        }
    }

    /// Starts `count` members that run `program`, and returns when it has returned their clients. It gets a
    /// builder with identity, address and seeds; it adds the rest and starts the member. It can also spawn
    /// tasks that work with the client.
    ///
    /// # Panics
    /// The program returns an error, or nothing within [`WAIT_MAX`]; or there are more than [`MEMBERS_MAX`].
    pub fn start<F, Fut, E>(&mut self, count: usize, program: F) -> Vec<Client>
    where
        F: Fn(Builder<Virtual>) -> Fut + 'static,
        Fut: Future<Output = Result<Client, E>> + Send + 'static,
        E: fmt::Debug,
    {
        let program: Program = Rc::new(move |builder| {
            let starting = program(builder);
            Box::pin(async move { starting.await.map_err(|error| format!("{error:?}")) })
        });
        let first = self.members.len();
        assert!(first + count <= MEMBERS_MAX, "more than {MEMBERS_MAX} members");
        for member in first..first + count {
            self.members.push(Machine {
                program: program.clone(),
                runtime: None,
                client: None,
                tls_rng: TlsRng::new([0; 32]),
                addr: SocketAddr::new(udp::machine(member), udp::PORT),
                lives: 0,
                now: Duration::ZERO,
                paused_until: Duration::ZERO,
            });
        }
        self.boot(first..first + count)
    }

    /// Starts a member again with the same identity and program, whether it has [crashed](Self::crash) or
    /// not. Its old clients stay stopped.
    ///
    /// # Panics
    /// As for [`Network::start`].
    pub fn restart(&mut self, member: usize) -> Client {
        self.crash(member);
        self.boot(member..member + 1).remove(0)
    }

    /// Ends a member like a killed process: all its tasks and its socket are gone, and it says goodbye to
    /// nobody.
    pub fn crash(&mut self, member: usize) {
        (self.members[member].client, self.members[member].runtime) = (None, None);
    }

    /// Stops all of a member's tasks for a while, as an overloaded machine does. Its clock continues, so the
    /// member does not know that it was stopped.
    pub fn pause(&mut self, member: usize, span: Duration) {
        self.members[member].paused_until = self.now() + span;
    }

    /// Cuts these members off from the others. Among themselves, both groups go on. Replaces an earlier cut.
    pub fn cut(&mut self, members: &[usize]) {
        lock(&self.wire).conditions.partition(&[members.to_vec()], false);
    }

    /// Drops what `member` sends to these others, but not what they send to it: like a liar that talks only
    /// to some.
    pub fn mute(&mut self, member: usize, towards: &[usize]) {
        let mut wire = lock(&self.wire);
        towards.iter().for_each(|other| wire.conditions.cut(member, *other));
    }

    /// Ends all cuts, and lets all members reach each other again.
    pub fn heal(&mut self) {
        lock(&self.wire).conditions.heal();
    }

    /// Makes a member lie from now on until it ends: its protocol follows one of [`LIES`], with its own key. Its
    /// application goes on. If the application should lie, [start](Self::start) a member with another program.
    ///
    /// # Panics
    /// There is no such lie, or the member does not run.
    pub fn lie(&mut self, member: usize, lie: &str) {
        let strategy = adversary::strategy(lie).filter(|_| LIES.contains(&lie)).expect("one of LIES");
        let Machine { runtime: Some(runtime), client: Some(client), .. } = &self.members[member] else {
            panic!("member {member} does not run")
        };
        let ids: Vec<_> = (0..self.members.len()).map(|other| self.pki.enrol(other).id).collect();
        let interceptor = (strategy.make)(StrategyInput {
            params: &toml::Table::new(),
            me: member,
            ids: &ids,
            colluders: &[member],
            from: client.now().mono,
            seed: self.rng.bits(Decision::Liar, member, 0, self.members[member].lives),
        });
        let signer = self.pki.signer(&self.pki.enrol(member).scalar);
        let interceptor = interceptor.expect("the defaults are valid");
        runtime.spawn(liar::lie(self.runtime(member), client.clone(), interceptor, signer));
    }

    /// Loses this share of all packets from now on, from 0 to 1.
    pub fn set_loss(&mut self, share: f64) {
        lock(&self.wire).conditions.loss_ppm = (share.clamp(0.0, 1.0) * 1e6) as u32;
    }

    /// How long packets take from now on, one way. Each takes its own time, so packets can overtake each
    /// other.
    pub fn set_delay(&mut self, least: Duration, most: Duration) {
        lock(&self.wire).conditions.latency = Latency::Uniform(least, most.max(least));
    }

    /// Runs a part of the test: the members work until it is done. Time passes only if it waits.
    ///
    /// # Panics
    /// It is not done within [`WAIT_MAX`].
    pub fn run<T>(&mut self, test: impl Future<Output = T>) -> T {
        let until = self.now() + WAIT_MAX;
        let mut test = pin!(test);
        while self.now() < until {
            let done = self.test.block_on(async { tokio::time::timeout(TICK, test.as_mut()).await });
            if let Ok(done) = done {
                return done;
            }
            self.tick();
        }
        panic!("seed {}: this part of the test is not done after {WAIT_MAX:?} of virtual time", self.seed)
    }

    /// Lets the members work for `span`.
    pub fn run_for(&mut self, span: Duration) {
        let until = self.now() + span;
        while self.now() < until {
            self.test.block_on(async { tokio::time::sleep(TICK).await });
            self.tick();
        }
    }

    /// Virtual time since the network began.
    pub fn now(&self) -> Duration {
        lock(&self.wire).now
    }

    /// A hash of all packets so far. The same test with the same seed gives the same digest, unless the code
    /// depends on something that differs from run to run.
    pub fn digest(&self) -> u64 {
        lock(&self.wire).digest
    }

    /// Starts these members and waits until all have started.
    fn boot(&mut self, members: std::ops::Range<usize>) -> Vec<Client> {
        let mut starting = Vec::new();
        for member in members.clone() {
            let builder = self.builder(member);
            let machine = &mut self.members[member];
            let runtime = paused();
            let guard = runtime.enter();
            starting.push(tokio::spawn((machine.program)(builder)));
            drop(guard);
            machine.runtime = Some(runtime);
        }
        let seed = self.seed;
        let clients = self.run(async {
            let mut clients = Vec::new();
            for (member, starting) in members.clone().zip(starting) {
                let client = starting.await.unwrap_or_else(|error| Err(error.to_string()));
                clients.push(client.unwrap_or_else(|error| panic!("seed {seed}: member {member}: {error}")));
            }
            clients
        });
        for (member, client) in members.zip(&clients) {
            self.members[member].addr = client.local_addr();
            self.members[member].client = Some(client.clone());
        }
        clients
    }

    fn runtime(&self, member: usize) -> Virtual {
        Virtual { member, origin: self.origin, wire: self.wire.clone() }
    }

    /// The builder for the next life of a member.
    fn builder(&mut self, member: usize) -> Builder<Virtual> {
        let now = self.now();
        let credentials = self.pki.enrol(member);
        let signer = P256Signer::from_scalar(&credentials.scalar).expect("a key's scalar");
        let identity = Identity::new(self.pki.root().der(), &credentials.certificate, signer);
        let runtime = self.runtime(member);
        let machine = &mut self.members[member];
        machine.lives += 1;
        machine.tls_rng = TlsRng::new(self.rng.bytes(Decision::Tls, member, machine.lives));
        (machine.now, machine.paused_until) = (now, now);
        let addr = machine.addr;
        // A member that starts for the first time knows those before it; the first founds the network.
        let known = if machine.lives == 1 { member } else { self.members.len() };
        let others = (0..known).filter(|other| *other != member).map(|other| self.members[other].addr);
        let builder =
            Builder::new(runtime).identity(identity.expect("the CA's certificates are right")).bind(addr);
        others.take(SEEDS_MAX).fold(builder, |builder, addr| builder.seed_addr(addr))
    }

    /// Lets all members do what they have to do now, then lets a tick pass.
    fn tick(&mut self) {
        let (now, count) = (self.now(), self.members.len());
        // Members share only what the test gives them. Any of them may be first, so that the test sees races.
        let first = lock(&self.wire).order.below(count.max(1));
        for member in (first..count).chain(0..first) {
            let machine = &mut self.members[member];
            let Some(runtime) = machine.runtime.as_ref().filter(|_| machine.paused_until <= now) else {
                continue;
            };
            let behind = now - machine.now;
            machine.now = now + TICK;
            machine.tls_rng.during(|| {
                runtime.block_on(async {
                    if !behind.is_zero() {
                        tokio::time::advance(behind).await;
                    }
                    tokio::time::sleep(TICK).await;
                });
            });
        }
        lock(&self.wire).tick();
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Network").field("seed", &self.seed).field("now", &self.now()).finish_non_exhaustive()
    }
}

/// A runtime whose clock moves only when it has nothing else to do.
fn paused() -> TokioRuntime {
    Tokio::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("it needs nothing of the system")
}
