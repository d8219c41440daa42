//! Test your own service in virtual time. Your production code runs on a simulated network with
//! packet loss and with members that crash, stall or turn Byzantine.
//!
//! Make the function that starts your service generic over
//! [`Runtime`](ifrit_driver::driver::Runtime). Pass it `ifrit_tokio::builder()` in production, and
//! let a [`Network`] supply the builder in tests:
//!
//! ```
//! use ifrit_driver::{Builder, Client, StartError, driver::Runtime};
//! use ifrit_sim::app::Network;
//! use std::time::Duration;
//!
//! async fn echo<R: Runtime>(builder: Builder<R>) -> Result<Client, StartError> {
//!     builder.handlers(ifrit_driver::Handlers::new().on_request(|_, body| async { Ok(body) })).start().await
//! }
//!
//! let mut net = Network::new(7); // all randomness derives from the seed
//! net.set_loss(0.05);
//! let members = net.start(4, echo);
//! net.run(async {
//!     for member in &members {
//!         member.joined().await.unwrap();
//!     }
//!     assert_eq!(members[0].request(members[3].id(), "hello").await.unwrap(), "hello");
//! });
//! net.crash(3);
//! net.run_for(Duration::from_secs(20)); // takes far less in real time
//! assert_eq!(net.run(members[0].peers()).unwrap().len(), 2);
//! ```
//!
//! A panic in any task or handler fails the test, unless you call [`Network::allow_panics`].
//!
//! Run such a test with many seeds. Failures are deterministic: the same seed always fails in the
//! same way. `tests/examples/shards.rs` uses this approach to find a bug in a sharded service.
//!
//! # Supported APIs
//! Each member has its own single-threaded tokio runtime, whose clock is driven by the [`Network`].
//! The following work unchanged:
//! - the entire [`Client`] and [`Builder`] API, except for enrolment and renewal.
//!   [`Network::start_with`] takes a [`Grant`] of names and roles, and each member has a
//!   [directory](Virtual::dir) that survives restarts;
//! - `tokio::spawn`, `tokio::time`, `tokio::sync`, and runtime-independent futures. A crash aborts
//!   all tasks on the member's runtime.
//!
//! The following are unsupported or break determinism:
//! - sockets other than Ifrit's: `tokio::net` panics;
//! - `std::time::Instant::now()` and `SystemTime::now()`, which return real time. Use
//!   `tokio::time::Instant` and [`Client::now`] instead;
//! - threads (including `spawn_blocking`), smol timers, and operating system randomness.
//!   `tokio::select!` polls its branches in random order unless you specify `biased;`, and
//!   `HashMap` iteration order is also random;
//! - loops that only await `yield_now`. They never terminate, because time does not advance while a
//!   member is busy.
//!
//! Virtual time advances in steps of 1 ms. One virtual second costs about 5 ms of CPU time per
//! member, and far more with unoptimised dependencies. To optimise them, add this to your
//! `Cargo.toml`:
//!
//! ```toml
//! [profile.dev.package."*"]
//! opt-level = 2
//! ```

mod liar;
mod panics;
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
use ifrit_core::{SEEDS_MAX, certificate::Grant, crypto::P256Signer, params::NetworkSpec};
use ifrit_driver::{Builder, Client};
use ifrit_node::pki::Identity;
use std::{
    any::Any,
    fmt,
    future::Future,
    net::SocketAddr,
    pin::{Pin, pin},
    rc::Rc,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};
use tokio::runtime::{Builder as Tokio, Runtime as TokioRuntime};

/// Strategies accepted by [`Network::lie`], each described in [`adversary`]. Strategies that modify
/// a member's outgoing messages are unavailable, because real nodes encrypt their traffic.
pub use crate::world::quic::SENDING_STRATEGIES as LIES;

/// Maximum number of members in a [`Network`]. Larger networks would be too slow with real
/// signatures.
pub const MEMBERS_MAX: usize = 256;
/// Maximum virtual time that [`Network::start`] and [`Network::run`] wait before panicking.
pub const WAIT_MAX: Duration = Duration::from_secs(600);
/// Step size of virtual time, equal to the resolution of tokio's timers.
const TICK: Duration = Duration::from_millis(1);
/// Expected cluster size from which the CA derives the network parameters.
const EXPECTED_MEMBERS: u32 = 16;

type Started = Pin<Box<dyn Future<Output = Result<(Client, Box<dyn Any + Send>), String>> + Send>>;
type Program = Rc<dyn Fn(Builder<Virtual>) -> Started>;

/// Erases the types of a program.
fn erase<F, Fut, T, E>(program: F) -> Program
where
    F: Fn(Builder<Virtual>) -> Fut + 'static,
    Fut: Future<Output = Result<(Client, T), E>> + Send + 'static,
    T: Send + 'static,
    E: fmt::Debug,
{
    Rc::new(move |builder| {
        let starting = program(builder);
        Box::pin(async move {
            let (client, state) = starting.await.map_err(|error| format!("{error:?}"))?;
            Ok((client, Box::new(state) as Box<dyn Any + Send>))
        })
    })
}

fn downcast<T: 'static>((client, state): (Client, Box<dyn Any + Send>)) -> (Client, T) {
    (client, *state.downcast().expect("the program returns this type"))
}

/// A simulated network of members that run your service. See the [module documentation](self).
///
/// Members are numbered from 0 in start order. Use this type in a plain `#[test]`, not in an async
/// test.
pub struct Network {
    seed: u64,
    rng: CounterRng,
    pki: Arc<Pki>,
    wire: Arc<Mutex<Wire>>,
    origin: Instant,
    members: Vec<Machine>,
    /// Runtime for the test's own futures.
    test: TokioRuntime,
    allows_panics: bool,
    revoked: Vec<usize>,
    /// Contains the members' directories, so it is dropped after them.
    dir: tempfile::TempDir,
}

/// A simulated machine that hosts one member.
struct Machine {
    program: Program,
    grant: Grant,
    /// `None` while the member is crashed.
    runtime: Option<TokioRuntime>,
    client: Option<Client>,
    tls_rng: TlsRng,
    addr: SocketAddr,
    /// Number of times the member has started.
    starts: u64,
    /// Current time on the machine's clock.
    now: Duration,
    paused_until: Duration,
}

impl Network {
    /// Creates an empty network with a latency of 0.5 to 5 ms and no packet loss.
    ///
    /// # Panics
    /// Panics if no temporary directory can be created.
    #[expect(
        clippy::disallowed_methods,
        reason = "this is the only way to create a std Instant, and only differences are used"
    )]
    pub fn new(seed: u64) -> Self {
        let rng = CounterRng::new(seed);
        let spec = NetworkSpec { members: EXPECTED_MEMBERS, ..crate::world::default_spec() };
        let pki = Pki::new(&spec, Crypto::Real, rng).shared();
        Self {
            seed,
            rng,
            wire: Arc::new(Mutex::new(Wire::new(seed, *pki.params()))),
            pki,
            origin: Instant::now(),
            members: Vec::new(),
            test: paused_runtime(),
            allows_panics: false,
            revoked: Vec::new(),
            dir: tempfile::tempdir().expect("failed to create a temporary directory"),
        }
    }

    /// Starts `count` members that run `program`, and returns their clients once all have started.
    /// `program` receives a builder with the identity, directory, address and seeds already set,
    /// completes the configuration, and starts the member. It may also spawn tasks that use the
    /// client.
    ///
    /// # Panics
    /// Panics if `program` fails or does not return within [`WAIT_MAX`], or if the network would
    /// exceed [`MEMBERS_MAX`] members.
    pub fn start<F, Fut, E>(&mut self, count: usize, program: F) -> Vec<Client>
    where
        F: Fn(Builder<Virtual>) -> Fut + 'static,
        Fut: Future<Output = Result<Client, E>> + Send + 'static,
        E: fmt::Debug,
    {
        let started = self.start_with(count, &Grant::default(), move |builder| {
            let starting = program(builder);
            async move { starting.await.map(|client| (client, ())) }
        });
        started.into_iter().map(|(client, ())| client).collect()
    }

    /// Like [`Network::start`], but the CA attests the name and roles in `grant`, and `program` also
    /// returns a value of your choice, such as the state of your service.
    ///
    /// # Panics
    /// Also panics if `grant` is invalid.
    pub fn start_with<F, Fut, T, E>(
        &mut self,
        count: usize,
        grant: &Grant,
        program: F,
    ) -> Vec<(Client, T)>
    where
        F: Fn(Builder<Virtual>) -> Fut + 'static,
        Fut: Future<Output = Result<(Client, T), E>> + Send + 'static,
        T: Send + 'static,
        E: fmt::Debug,
    {
        let program = erase(program);
        let first = self.members.len();
        assert!(
            first + count <= MEMBERS_MAX,
            "network cannot have more than {MEMBERS_MAX} members"
        );

        for member in first..first + count {
            self.members.push(Machine {
                program: program.clone(),
                grant: grant.clone(),
                runtime: None,
                client: None,
                tls_rng: TlsRng::new([0; 32]),
                addr: SocketAddr::new(udp::machine(member), udp::PORT),
                starts: 0,
                now: Duration::ZERO,
                paused_until: Duration::ZERO,
            });
        }

        self.boot(first..first + count).into_iter().map(downcast).collect()
    }

    /// Restarts a member with the same identity, directory and program, whether or not it has
    /// [crashed](Self::crash). Its existing clients remain stopped.
    ///
    /// # Panics
    /// Panics under the same conditions as [`Network::start`].
    pub fn restart(&mut self, member: usize) -> Client {
        self.crash(member);
        let (client, _) = self.boot(member..member + 1).remove(0);
        client
    }

    /// Like [`Network::restart`], but replaces the member's program, as an upgrade would.
    ///
    /// # Panics
    /// Panics under the same conditions as [`Network::start`].
    pub fn restart_with<F, Fut, T, E>(&mut self, member: usize, program: F) -> (Client, T)
    where
        F: Fn(Builder<Virtual>) -> Fut + 'static,
        Fut: Future<Output = Result<(Client, T), E>> + Send + 'static,
        T: Send + 'static,
        E: fmt::Debug,
    {
        self.crash(member);
        self.members[member].program = erase(program);
        downcast(self.boot(member..member + 1).remove(0))
    }

    /// Revokes a member's certificate. The first other member that is running gets the CA's list,
    /// and passes it on.
    ///
    /// # Panics
    /// Panics if no other member accepts the list.
    pub fn revoke(&mut self, member: usize) {
        self.revoked.push(member);
        let ids: Vec<_> = self.revoked.iter().map(|member| self.pki.enrol(*member).id).collect();
        let list = self.pki.revoke(ids.len() as u64, &ids);

        let others =
            self.members.iter().enumerate().filter(|(other, _)| !self.revoked.contains(other));
        let clients: Vec<_> = others.filter_map(|(_, machine)| machine.client.clone()).collect();
        let is_accepted = clients
            .iter()
            .any(|client| self.run(client.set_revocations(list.signed().bytes())).is_ok());
        assert!(is_accepted, "no other member is running");
    }

    /// Sets a member's wall clock ahead by `millis`, or behind if that is negative. The member need
    /// not have started yet.
    pub fn skew(&mut self, member: usize, millis: i64) {
        lock(&self.wire).skew_ms.insert(member, millis);
    }

    /// Crashes a member as if its process had been killed: its tasks and socket are dropped without
    /// notifying any peer.
    pub fn crash(&mut self, member: usize) {
        self.members[member].client = None;
        let runtime = self.members[member].runtime.take();
        self.checked(|| drop(runtime));
    }

    /// Crashes a member, and gives it a new port for its next [start](Self::restart).
    pub fn change_address(&mut self, member: usize) {
        self.crash(member);
        let addr = &mut self.members[member].addr;
        addr.set_port(addr.port() + 1);
    }

    /// Crashes a member, and empties its [directory](Virtual::dir). It keeps its identity.
    ///
    /// # Panics
    /// Panics if the directory cannot be removed.
    pub fn erase_disk(&mut self, member: usize) {
        self.crash(member);
        let runtime = self.runtime(member);
        if runtime.dir().exists() {
            std::fs::remove_dir_all(runtime.dir())
                .expect("failed to remove the member's directory");
        }
    }

    /// Drops all further packets of a member's current connections, without telling either end,
    /// like a firewall that has lost its state. Probes and new connections work.
    pub fn sever(&mut self, member: usize) {
        lock(&self.wire).sever(member);
    }

    /// Suspends all of a member's tasks for the given duration, as on an overloaded machine. Its
    /// clock keeps running, and the member is not notified of the pause.
    pub fn pause(&mut self, member: usize, duration: Duration) {
        self.members[member].paused_until = self.now() + duration;
    }

    /// Partitions `members` from the rest of the network, replacing any previous partition.
    /// Communication within each group is unaffected.
    pub fn cut(&mut self, members: &[usize]) {
        lock(&self.wire).conditions.partition(&[members.to_vec()], false);
    }

    /// Drops packets from `member` to the members in `towards`, but not in the reverse direction.
    /// This models a Byzantine member that communicates selectively.
    pub fn mute(&mut self, member: usize, towards: &[usize]) {
        let mut wire = lock(&self.wire);
        for other in towards {
            wire.conditions.cut(member, *other);
        }
    }

    /// Heals all partitions and restores full connectivity.
    pub fn heal(&mut self) {
        lock(&self.wire).conditions.heal();
    }

    /// Makes a member Byzantine until it stops. Its protocol layer follows one of the strategies in
    /// [`LIES`], using the member's own key, while its application runs normally. To make the
    /// application misbehave, [start](Self::start) a member with a different program.
    ///
    /// # Panics
    /// Panics if the strategy is not in [`LIES`] or the member is not running.
    pub fn lie(&mut self, member: usize, lie: &str) {
        let strategy = adversary::strategy(lie)
            .filter(|_| LIES.contains(&lie))
            .expect("strategy must be in LIES");
        let Machine { runtime: Some(runtime), client: Some(client), .. } = &self.members[member]
        else {
            panic!("member {member} is not running")
        };

        let ids: Vec<_> = (0..self.members.len()).map(|other| self.pki.enrol(other).id).collect();
        let interceptor = (strategy.make)(StrategyInput {
            params: &toml::Table::new(),
            me: member,
            ids: &ids,
            colluders: &[member],
            from: client.now().mono,
            seed: self.rng.bits(Decision::Liar, member, 0, self.members[member].starts),
        });
        let signer = self.pki.signer(&self.pki.enrol(member).scalar);
        let interceptor = interceptor.expect("default parameters are valid");

        let task = liar::run_adversary(self.runtime(member), client.clone(), interceptor, signer);
        runtime.spawn(task);
    }

    /// Lets the test continue when a task or handler panics, as a production member would. Use it
    /// to test how a service copes with panics.
    pub fn allow_panics(&mut self) {
        self.allows_panics = true;
    }

    /// Sets the packet loss rate, from 0 to 1.
    pub fn set_loss(&mut self, rate: f64) {
        lock(&self.wire).conditions.loss_ppm = (rate.clamp(0.0, 1.0) * 1e6) as u32;
    }

    /// Sets the range of one-way latency. Each packet's delay is sampled independently, so packets
    /// may be reordered.
    pub fn set_delay(&mut self, min: Duration, max: Duration) {
        lock(&self.wire).conditions.latency = Latency::Uniform(min, max.max(min));
    }

    /// Runs the network until the future `test` completes. Virtual time only advances while the
    /// future is pending.
    ///
    /// # Panics
    /// Panics if the future does not complete within [`WAIT_MAX`].
    pub fn run<T>(&mut self, test: impl Future<Output = T>) -> T {
        let until = self.now() + WAIT_MAX;
        let mut test = pin!(test);
        while self.now() < until {
            let done = self.checked(|| {
                self.test.block_on(async { tokio::time::timeout(TICK, test.as_mut()).await })
            });
            if let Ok(done) = done {
                return done;
            }
            self.tick();
        }

        panic!(
            "seed {}: test future did not complete within {WAIT_MAX:?} of virtual time",
            self.seed
        )
    }

    /// Runs the network for `duration` of virtual time.
    pub fn run_for(&mut self, duration: Duration) {
        let until = self.now() + duration;
        while self.now() < until {
            self.checked(|| self.test.block_on(async { tokio::time::sleep(TICK).await }));
            self.tick();
        }
    }

    /// Returns the virtual time elapsed since the network was created.
    pub fn now(&self) -> Duration {
        lock(&self.wire).now
    }

    /// Returns a hash of all packets delivered so far. A test produces the same digest for the same
    /// seed, unless the code under test is non-deterministic.
    pub fn digest(&self) -> u64 {
        lock(&self.wire).digest
    }

    /// Starts `members` and waits until all of them are running.
    fn boot(&mut self, members: std::ops::Range<usize>) -> Vec<(Client, Box<dyn Any + Send>)> {
        let mut starting = Vec::new();
        for member in members.clone() {
            let builder = self.builder(member);
            let machine = &mut self.members[member];
            let runtime = paused_runtime();
            let guard = runtime.enter();
            starting.push(tokio::spawn((machine.program)(builder)));
            drop(guard);
            machine.runtime = Some(runtime);
        }

        let seed = self.seed;
        let clients = self.run(async {
            let mut clients = Vec::new();
            for (member, starting) in members.clone().zip(starting) {
                let result = starting.await.unwrap_or_else(|error| Err(error.to_string()));
                let started =
                    result.unwrap_or_else(|error| panic!("seed {seed}: member {member}: {error}"));
                clients.push(started);
            }
            clients
        });

        for (member, (client, _)) in members.zip(&clients) {
            self.members[member].addr = client.local_addr();
            self.members[member].client = Some(client.clone());
        }
        clients
    }

    fn runtime(&self, member: usize) -> Virtual {
        let dir = self.dir.path().join(member.to_string()).into();
        Virtual { member, dir, origin: self.origin, wire: self.wire.clone() }
    }

    /// Returns the builder for a member's next start.
    fn builder(&mut self, member: usize) -> Builder<Virtual> {
        let now = self.now();
        let credentials = self.pki.enrol(member);
        let signer =
            P256Signer::from_scalar(&credentials.scalar).expect("scalar is a valid private key");
        let certificate = self.pki.enrol_with(member, &self.members[member].grant);
        let identity = Identity::new(
            self.pki.root().der(),
            &certificate.expect("grant must be valid"),
            signer,
        );

        let runtime = self.runtime(member);
        std::fs::create_dir_all(runtime.dir()).expect("failed to create the member's directory");
        let data_dir = runtime.dir().join("ifrit");

        let machine = &mut self.members[member];
        machine.starts += 1;
        machine.tls_rng = TlsRng::new(self.rng.bytes(Decision::Tls, member, machine.starts));
        machine.now = now;
        machine.paused_until = now;
        let addr = machine.addr;

        // On its first start, a member uses the earlier members as seeds. Member 0 founds the
        // network.
        let known = if machine.starts == 1 { member } else { self.members.len() };
        let others =
            (0..known).filter(|other| *other != member).map(|other| self.members[other].addr);
        let builder = Builder::new(runtime)
            .identity(identity.expect("CA-issued certificates are valid"))
            .data_dir(data_dir)
            .bind(addr);
        others.take(SEEDS_MAX).fold(builder, |builder, addr| builder.seed_addr(addr))
    }

    /// Runs every member until it is idle, then advances time by one tick.
    fn tick(&mut self) {
        let now = self.now();
        let count = self.members.len();

        // Start at a random member to expose races on state that the test shares between members.
        let first = lock(&self.wire).order.below(count.max(1));
        for member in (first..count).chain(0..first) {
            let machine = &mut self.members[member];
            if machine.paused_until > now {
                continue;
            }
            let Some(runtime) = machine.runtime.as_ref() else { continue };

            // The tokio clock stands still during a pause, so it must catch up afterwards.
            let behind = now - machine.now;
            machine.now = now + TICK;
            let ((), caught) = panics::collect(|| {
                machine.tls_rng.scope(|| {
                    runtime.block_on(async {
                        if !behind.is_zero() {
                            tokio::time::advance(behind).await;
                        }
                        tokio::time::sleep(TICK).await;
                    });
                })
            });
            self.check_panics(Some(member), &caught);
        }

        lock(&self.wire).tick();
    }

    /// Runs `work`, and fails the test if a task panics meanwhile.
    fn checked<T>(&self, work: impl FnOnce() -> T) -> T {
        let (output, caught) = panics::collect(work);
        self.check_panics(None, &caught);
        output
    }

    fn check_panics(&self, member: Option<usize>, caught: &[String]) {
        if !self.allows_panics
            && let Some(first) = caught.first()
        {
            let owner =
                member.map_or_else(|| "the test".to_owned(), |member| format!("member {member}"));
            panic!("seed {}, at {:?}: a task of {owner} {first}", self.seed, self.now());
        }
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Network")
            .field("seed", &self.seed)
            .field("now", &self.now())
            .finish_non_exhaustive()
    }
}

/// Creates a runtime whose clock only advances when it is idle.
fn paused_runtime() -> TokioRuntime {
    Tokio::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("runtime needs no OS resources")
}
