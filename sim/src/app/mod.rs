//! Test your own service in virtual time. Your production code runs on a simulated network with
//! packet loss and with members that crash, stall or turn Byzantine.
//!
//! Make the function that starts your service generic over
//! [`Runtime`](ifrit_driver::driver::Runtime), and let it take a [`Builder`]. In production, pass
//! it `ifrit::builder()`. In tests, a [`Simulation`] supplies the builder:
//!
//! ```
//! use ifrit_driver::{Builder, Client, driver::Runtime, error::StartError};
//! use ifrit_sim::app::Simulation;
//! use std::time::Duration;
//!
//! async fn echo<R: Runtime>(builder: Builder<R>) -> Result<Client, StartError> {
//!     builder.handlers(ifrit_driver::Handlers::new().on_request(|_, body| async { Ok(body) }).concurrency(64)).start().await
//! }
//!
//! let mut net = Simulation::new(7); // all randomness derives from the seed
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
//! assert_eq!(members[0].snapshot().peers().count(), 2);
//! ```
//!
//! A panic in any task or handler fails the test, unless you call [`Simulation::allow_panics`].
//!
//! Run such a test with many seeds. Failures are deterministic: the same seed always fails in the
//! same way. `tests/examples/find_a_race.rs` uses this approach to find a bug in a sharded service.
//!
//! To take the faults from a scenario file instead, use a [`ScenarioTest`]. It also checks the
//! invariants, writes a page that replays the run, and shrinks a scenario that fails.
//!
//! # Supported APIs
//! Each member has its own single-threaded tokio runtime, whose clock is driven by the
//! [`Simulation`]. The following work unchanged:
//! - the entire [`Client`] and [`Builder`] API. To give members a name and roles, pass a [`Grant`]
//!   to [`Simulation::start_with`]. Each member has a simulated [disk](Simulation::disk) for its
//!   data directory, and a real [directory](Virtual::dir) for your own files;
//! - enrolment and certificate renewal, in a cluster [with the real CA](Simulation::with_ca);
//! - `tokio::spawn`, `tokio::time`, `tokio::sync`, and runtime-independent futures. A crash aborts
//!   all tasks on the member's runtime.
//!
//! The following are unsupported or break determinism:
//! - sockets other than Ifrit's: `tokio::net` panics;
//! - `std::time::Instant::now()` and `SystemTime::now()`, which return real time. Use
//!   `tokio::time::Instant` and [`Diagnostics::now`](ifrit_driver::diagnostics::Diagnostics::now)
//!   instead;
//! - comparing the `tokio::time::Instant`s of different members, whose runtimes have unrelated
//!   clocks. To measure across members, use [`Runtime::now`](ifrit_driver::driver::Runtime::now);
//! - threads (including `spawn_blocking`), smol timers, and operating system randomness.
//!   `tokio::select!` polls its branches in random order unless you specify `biased;`, and
//!   `HashMap` iteration order is also random;
//! - loops that only await `yield_now`. They never terminate, because time does not advance while a
//!   member is busy.
//!
//! # Time and its cost
//! Virtual time jumps from one packet or timer to the next. An idle member costs about 0.2 ms of
//! CPU time per virtual second, or about 1 ms if it runs tasks of your own. Fifty members that each
//! change a value every second run at about real time. While all members are crashed or stopped,
//! even days of virtual time cost almost no CPU time. If the test or another member spawns or wakes
//! a member's task, that task runs within a millisecond of virtual time.
//!
//! tokio does not expose the deadline of its next timer. The simulator therefore polls each member
//! that runs tasks of your own, including handlers. It polls every millisecond at first, and every
//! 4 ms once the member's event loop has been idle for 16 ms.
//!
//! **The `tokio::time` timers of such a member may fire up to one polling interval late.** These
//! delays add up in a loop of short sleeps. After the member has stopped, its timers may be late by
//! 1/256 of the time since the stop. The timers of the test itself are exact, and so is
//! [`Runtime::sleep`](ifrit_driver::driver::Runtime::sleep).
//!
//! Unoptimised dependencies are far slower. To optimise them, add this to your `Cargo.toml`:
//!
//! ```toml
//! [profile.dev.package."*"]
//! opt-level = 2
//! debug-assertions = false
//! ```

mod scenario_test;

pub use self::scenario_test::{ScenarioRun, ScenarioTest};
#[doc(inline)]
pub use crate::world::{
    AdmissionMethod, CaSetup, Capacity, SimulatedCa,
    client::{Backup, Disk, Virtual, VirtualSocket},
};
pub use ifrit_ca;
pub use ifrit_core::params::{ClusterSpec, Preset};

use crate::{
    adversary,
    rng::CounterRng,
    scenario::ppm,
    world::{
        Crypto, Latency, Pki, Setup, Stack, World,
        client::{PausedRuntime, Service, Shared, TICK, panics},
        net::{Impairment, PathEffect, PathFault, Paths},
    },
};
use ifrit_core::{Mono, certificate::Grant};
use ifrit_driver::{Builder, Client};
use std::{
    any::Any,
    fmt,
    future::{Future, pending, poll_fn},
    ops::Range,
    pin::{Pin, pin},
    sync::{Arc, OnceLock},
    task::Poll,
    time::Duration,
};
use tokio::{runtime, time::Instant};

/// Strategies accepted by [`Simulation::lie`], each described by `ifrit-sim list`. Strategies that
/// modify a member's outgoing messages are unavailable, because real nodes encrypt their traffic.
pub const LIES: &[&str] = &["false-accuser", "chain-accuser", "equivocator", "flooder"];

/// Maximum number of members in a [`Simulation`]. Larger clusters would be too slow with real
/// signatures.
pub const MEMBERS_MAX: usize = 256;
/// Maximum virtual time that [`Simulation::start`] and [`Simulation::run`] wait before panicking.
pub const WAIT_MAX: Duration = Duration::from_secs(600);
/// Expected size from which the CA derives the cluster parameters.
const EXPECTED_MEMBERS: usize = 16;

fn downcast<T: 'static>((client, state): (Client, Box<dyn Any + Send>)) -> (Client, T) {
    (client, *state.downcast().expect("the program returns this type"))
}

/// A simulated cluster of members that run your service. See the [module documentation](self).
///
/// Members are numbered from 0 in start order. Use this type in a plain `#[test]`, not in an async
/// test.
pub struct Simulation {
    seed: u64,
    world: World,
    /// Number of members that have been started.
    members: usize,
    test: TestRuntime,
    revoked: Vec<usize>,
}

impl Simulation {
    /// Creates a simulation without members, with a latency of 0.5 to 5 ms and no packet loss.
    ///
    /// The cluster has no CA server. Each member receives a certificate that is valid for a year,
    /// and has other members as its seeds.
    pub fn new(seed: u64) -> Self {
        Self::builder(seed).build()
    }

    /// Like [`Simulation::new`], but members enrol with the real CA, get their contacts from it,
    /// and renew their certificates. The CA costs a few milliseconds of CPU time per virtual
    /// second.
    ///
    /// ```
    /// # use {ifrit_sim::app::{CaSetup, Simulation}, std::time::Duration};
    /// let mut net = Simulation::with_ca(7, CaSetup::default());
    /// let members = net.start(3, |builder| builder.start());
    /// net.run_for(Duration::from_secs(5));
    ///
    /// // Restoring the backup makes the CA lose a revocation, which it then recovers from the members.
    /// let backup = net.ca().backup()?;
    /// net.revoke(2);
    /// net.run_for(Duration::from_secs(10));
    /// net.ca().restore(&backup);
    /// net.ca().start()?;
    /// net.run_for(Duration::from_secs(10));
    /// assert!(net.ca().command(|ca, _| ca.revocations())?.contains(&members[2].id()));
    /// # Ok::<(), ifrit_sim::app::ifrit_ca::CaError>(())
    /// ```
    ///
    /// # Panics
    /// Panics if the CA rejects the lifetime or a role.
    pub fn with_ca(seed: u64, ca: CaSetup) -> Self {
        Self::builder(seed).ca(ca).build()
    }

    /// Configures what cannot change once a simulation exists.
    ///
    /// ```
    /// # use {ifrit_sim::app::{Simulation, Preset}, std::time::Duration};
    /// let mut net = Simulation::builder(7).cluster(|spec| spec.preset = Preset::Wan).build();
    ///
    /// // Member 2 is far away, behind a narrow and lossy link.
    /// net.set_member_delay(2, Duration::from_millis(80));
    /// net.set_member_bandwidth(2, Some(1_000_000));
    /// net.set_member_loss(2, 0.02);
    /// let members = net.start(3, |builder| builder.start());
    /// ```
    pub fn builder(seed: u64) -> SimulationBuilder {
        SimulationBuilder {
            setup: Setup {
                members: 0,
                newcomers: MEMBERS_MAX,
                is_ordered: true,
                stack: Stack::Client,
                crypto: Crypto::Real,
                ..Setup::new(EXPECTED_MEMBERS, seed)
            },
        }
    }

    /// Starts `count` members that run `program`, and returns their clients once all have started.
    /// `program` receives a builder with the identity, directory, address and seeds already set,
    /// completes the configuration, and starts the member. It may also spawn tasks that use the
    /// client.
    ///
    /// # Panics
    /// Panics if `program` fails or does not return within [`WAIT_MAX`], or if the cluster would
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

    /// Like [`Simulation::start`], but the CA attests the name and roles in `grant`, and `program`
    /// also returns a value of your choice, such as the state of your service.
    ///
    /// With the real CA, the grant applies only if each member has an invite of its own (see
    /// [`AdmissionMethod`]).
    ///
    /// # Panics
    /// Also panics if `grant` is invalid, or the CA refuses to create an invite.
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
        let new = self.members..self.members + count;
        self.enrol(new.end);
        self.members = new.end;

        let service = Service::new(program);
        for member in new.clone() {
            match self.world.ca_mut() {
                Some(ca) => {
                    let grant = Some(grant).filter(|grant| **grant != Grant::default());
                    ca.admit(member, grant).unwrap_or_else(|error| panic!("no invite: {error}"));
                }
                None => self.world.grant(member, grant).expect("grant must be valid"),
            }
            self.world.set_service(member, service.clone());
            // Member 0 founds the cluster.
            self.world.set_seeds(member, (0..member).collect());
        }

        self.boot(new).into_iter().map(downcast).collect()
    }

    /// Restarts a member with the same identity, directory and program, whether or not it has
    /// [crashed](Self::crash). Its existing clients remain stopped.
    ///
    /// # Panics
    /// Panics under the same conditions as [`Simulation::start`].
    pub fn restart(&mut self, member: usize) -> Client {
        self.reboot(member).0
    }

    /// Like [`Simulation::restart`], but replaces the member's program, as an upgrade would.
    ///
    /// # Panics
    /// Panics under the same conditions as [`Simulation::start`].
    pub fn restart_with<F, Fut, T, E>(&mut self, member: usize, program: F) -> (Client, T)
    where
        F: Fn(Builder<Virtual>) -> Fut + 'static,
        Fut: Future<Output = Result<(Client, T), E>> + Send + 'static,
        T: Send + 'static,
        E: fmt::Debug,
    {
        self.world.set_service(member, Service::new(program));
        downcast(self.reboot(member))
    }

    /// Returns the real CA, on which you can run an operator's commands and inject faults.
    ///
    /// # Panics
    /// Panics unless the cluster was created [with a CA](Simulation::with_ca).
    pub fn ca(&mut self) -> &mut SimulatedCa {
        self.world.ca_mut().expect("the cluster has no CA: create it with `Simulation::with_ca`")
    }

    /// Returns the simulated disk that holds a member's data directory. You can fill the disk, back
    /// it up and restore it.
    pub fn disk(&mut self, member: usize) -> &Disk {
        self.world.clients.disk(member)
    }

    /// Like [`Simulation::crash`], but the member's [disk](Simulation::disk) also loses writes that
    /// were not synced.
    pub fn lose_power(&mut self, member: usize) {
        self.crash(member);
        self.world.lose_power(member);
    }

    /// Revokes a member's certificate.
    ///
    /// If the cluster has the real CA, members fetch the new revocation list from the CA.
    /// Otherwise, the first other member that is running receives the list, and gossips it to the
    /// rest.
    ///
    /// # Panics
    /// Panics if the CA fails, or if no other member accepts the list.
    pub fn revoke(&mut self, member: usize) {
        let id = self.world.id(member);
        if let Some(ca) = self.world.ca_mut() {
            let revoked = ca.command(|ca, now| ca.revoke_unknown(&id, "", now));
            return drop(revoked.unwrap_or_else(|error| panic!("failed to revoke: {error}")));
        }

        self.revoked.push(member);
        let ids: Vec<_> = self.revoked.iter().map(|member| self.world.id(*member)).collect();
        let list = self.world.pki().revoke(ids.len() as u64, &ids);

        let others = (0..self.members).filter(|other| !self.revoked.contains(other));
        let clients: Vec<_> =
            others.filter_map(|other| self.world.client(other).cloned()).collect();
        let is_accepted = clients
            .iter()
            .any(|client| self.run(client.set_revocations(list.signed().bytes())).is_ok());
        assert!(is_accepted, "no other member is running");
    }

    /// Sets a member's wall clock ahead by `millis`, or behind if `millis` is negative. The member
    /// need not have started yet.
    pub fn skew(&mut self, member: usize, millis: i64) {
        self.enrol(member + 1);
        self.world.skew(member, millis);
    }

    /// Crashes a member as if its process had been killed: its tasks and socket are dropped without
    /// notifying any peer.
    pub fn crash(&mut self, member: usize) {
        self.world.remove_adversary(member);
        self.world.crash(member);
    }

    /// Crashes a member, and gives it a new port for its next [start](Self::restart).
    pub fn change_address(&mut self, member: usize) {
        self.crash(member);
        self.world.change_address(member);
    }

    /// Crashes a member, and empties its [directory](Virtual::dir). The member keeps its identity.
    ///
    /// # Panics
    /// Panics if the directory cannot be removed.
    pub fn erase_disk(&mut self, member: usize) {
        self.crash(member);
        self.world.erase_disk(member);
    }

    /// Drops all further packets of a member's current connections, without telling either end,
    /// like a firewall that has lost its state. Probes and new connections still work.
    pub fn sever(&mut self, member: usize) {
        self.world.sever(member);
    }

    /// Suspends all of a member's tasks for the given duration, as on an overloaded machine. Its
    /// clock keeps running, and the member is not notified of the pause.
    pub fn pause(&mut self, member: usize, duration: Duration) {
        self.world.pause_until(member, self.world.now() + duration);
    }

    /// Partitions `members` from the rest of the network, replacing any previous partition.
    /// Communication within each group is unaffected.
    pub fn cut(&mut self, members: &[usize]) {
        self.world.partition(&[members.to_vec()], false);
    }

    /// Drops packets from `member` to the members in `towards`, but not in the reverse direction.
    /// This models a Byzantine member that communicates selectively.
    pub fn mute(&mut self, member: usize, towards: &[usize]) {
        for other in towards {
            self.world.net.conditions.cut(member, *other);
        }
    }

    /// Heals all partitions and restores full connectivity.
    pub fn heal(&mut self) {
        self.world.heal();
    }

    /// Makes a member Byzantine until it stops. Its protocol layer follows one of the strategies in
    /// [`LIES`], using the member's own key, while its application runs normally. To make the
    /// application misbehave, [start](Self::start) a member with a different program.
    ///
    /// # Panics
    /// Panics if the strategy is not in [`LIES`], the member is not running, or the cluster has the
    /// real CA.
    pub fn lie(&mut self, member: usize, lie: &str) {
        assert!(self.world.ca().is_none(), "only a member of `Simulation::new` can lie");
        let strategy = adversary::strategy(lie)
            .filter(|_| LIES.contains(&lie))
            .expect("strategy must be in LIES");
        assert!(self.world.running_member(member).is_some(), "member {member} is not running");

        self.world
            .corrupt_all(strategy, &[member], &toml::Table::new())
            .expect("default parameters are valid");
    }

    /// Lets the test continue when a task or handler panics, just as a member continues in
    /// production. Use this method to test how a service copes with panics.
    pub fn allow_panics(&mut self) {
        self.world.clients.allows_panics = true;
    }

    /// Sets the packet loss rate, from 0 to 1.
    pub fn set_loss(&mut self, rate: f64) {
        self.world.net.conditions.loss_ppm = ppm(rate.clamp(0.0, 1.0));
    }

    /// Sets whether a packet with a short [delay](Self::set_delay) overtakes earlier packets
    /// between the same members. By default, it waits for them. A packet that is overtaken by more
    /// than an eighth of a round trip counts as lost, which can lower the throughput.
    pub fn set_reordering(&mut self, reorders: bool) {
        self.world.net.conditions.is_ordered = !reorders;
    }

    /// Sets the range of one-way latency, from which each packet's delay is drawn.
    pub fn set_delay(&mut self, min: Duration, max: Duration) {
        self.world.net.conditions.latency = Latency::Uniform(min, max.max(min));
    }

    /// Drops this fraction, from 0 to 1, of the packets that a member sends or receives, in
    /// addition to the [network's loss](Self::set_loss). The member need not have started yet.
    pub fn set_member_loss(&mut self, member: usize, rate: f64) {
        self.enrol(member + 1);
        self.world.net.conditions.member_loss_ppm[member] = ppm(rate.clamp(0.0, 1.0));
    }

    /// Delays each packet that a member sends or receives, in addition to the [network's
    /// delay](Self::set_delay). The member need not have started yet.
    pub fn set_member_delay(&mut self, member: usize, delay: Duration) {
        self.enrol(member + 1);
        self.world.net.conditions.member_delay[member] = delay;
    }

    /// Adds a one-way delay, and a loss rate from 0 to 1, to all packets between two groups of
    /// members, for the rest of the simulation. The members need not have started yet.
    pub fn impair_paths(&mut self, first: &[usize], second: &[usize], delay: Duration, loss: f64) {
        let [first, second] = [first, second].map(|group| group.iter().copied().collect());
        let effect = PathEffect::Steady(Impairment { loss: loss.clamp(0.0, 1.0), delay });

        let fault = PathFault { paths: Paths::Between(first, second), effect };
        self.world.net.conditions.add_path_fault(fault);
    }

    /// Limits the bytes per second that a member can send, or lifts the limit. Its uplink queues
    /// packets for up to 200 ms, and drops the rest. The member need not have started yet.
    pub fn set_member_bandwidth(&mut self, member: usize, bytes_per_second: Option<u64>) {
        self.enrol(member + 1);
        self.world.set_bandwidth(member, bytes_per_second);
    }

    /// Puts members at a site, where they share an uplink and a downlink to all other members.
    /// `None` means unlimited. The members need not have started yet.
    ///
    /// ```
    /// # use {ifrit_sim::app::{Capacity, Simulation}, std::time::Duration};
    /// let mut net = Simulation::new(7);
    ///
    /// // Two of five members are behind a DSL line with a deep buffer.
    /// let uplink = Capacity { rate: 62_500, queue: Duration::from_secs(2) };
    /// net.add_site(&[3, 4], Some(uplink), None);
    /// let members = net.start(5, |builder| builder.start());
    /// ```
    ///
    /// # Panics
    /// Panics if one of the members is at another site.
    pub fn add_site(
        &mut self,
        members: &[usize],
        uplink: Option<Capacity>,
        downlink: Option<Capacity>,
    ) {
        self.enrol(members.iter().max().map_or(0, |last| last + 1));
        self.world.add_site(members, uplink, downlink);
    }

    /// Runs the simulation until the future `test` completes. Virtual time only advances while the
    /// future is pending.
    ///
    /// # Panics
    /// Panics if the future does not complete within [`WAIT_MAX`].
    pub fn run<T>(&mut self, test: impl Future<Output = T>) -> T {
        let seed = self.seed;
        self.run_until(test, self.world.now() + WAIT_MAX).unwrap_or_else(|| {
            panic!("seed {seed}: test future did not complete within {WAIT_MAX:?} of virtual time")
        })
    }

    /// Runs the simulation for `duration` of virtual time, rounded up to a millisecond.
    pub fn run_for(&mut self, duration: Duration) {
        let ticks = duration.as_nanos().div_ceil(TICK.as_nanos());
        let until = self.world.now() + Duration::from_millis(ticks.try_into().unwrap_or(u64::MAX));

        if self.test.has_tasks() {
            self.take_turns(pin!(pending()), until);
        } else {
            self.world.wake_clients();
            self.run_world(until);
        }
    }

    /// Returns the virtual time elapsed since the simulation was created.
    pub fn now(&self) -> Duration {
        self.world.now().since(Mono::ORIGIN)
    }

    /// Returns a hash of all packets sent so far. A test produces the same digest for the same
    /// seed, unless the code under test is non-deterministic.
    pub fn digest(&self) -> u64 {
        self.world.digest()
    }

    fn around(world: World) -> Self {
        let test = TestRuntime::new(Arc::clone(&world.clients.shared));
        Self { seed: world.seed(), members: world.len(), world, test, revoked: Vec::new() }
    }

    fn enrol(&mut self, count: usize) {
        assert!(count <= MEMBERS_MAX, "cluster cannot have more than {MEMBERS_MAX} members");
        self.world.enrol(count);
    }

    fn reboot(&mut self, member: usize) -> (Client, Box<dyn Any + Send>) {
        self.crash(member);
        self.world.set_seeds(member, (0..self.members).filter(|other| *other != member).collect());
        self.boot(member..member + 1).remove(0)
    }

    /// Starts `members` and waits until all of them are running.
    fn boot(&mut self, members: Range<usize>) -> Vec<(Client, Box<dyn Any + Send>)> {
        for member in members.clone() {
            self.world.start(member);
        }

        let seed = self.seed;
        let until = self.now() + WAIT_MAX;
        let started = |member| loop {
            match self.world.take_started(member) {
                Some(Ok(started)) => return started,
                Some(Err(error)) => panic!("seed {seed}: member {member}: {error}"),
                None if self.now() < until => self.run_for(TICK),
                None => panic!("seed {seed}: member {member} did not start within {WAIT_MAX:?}"),
            }
        };
        members.map(started).collect()
    }

    /// Returns the output of `test`, unless `until` is reached first.
    fn run_until<F: Future>(&mut self, test: F, until: Mono) -> Option<F::Output> {
        let mut output = None;
        self.take_turns(pin!(async { output = Some(test.await) }), until);
        output
    }

    /// Lets the test and the world take turns, until `test` completes or `until` is reached.
    ///
    /// If this were generic, the user's crate would compile tokio's scheduler for each of its
    /// futures, and usually without optimisation.
    fn take_turns(&mut self, mut test: Pin<&mut dyn Future<Output = ()>>, until: Mono) {
        while self.world.now() < until {
            let now = self.world.now();
            let next = self.world.next_event().map_or(until, |at| at.min(until));
            let (is_complete, panics) = panics::collect(|| self.test.run(test.as_mut(), now, next));

            // The members that the test has woken run at the time at which it stopped.
            self.run_world(self.test.runtime.now());
            self.world.check_panics("the test", &panics);
            self.world.wake_clients();
            self.run_world(self.test.runtime.now());

            if is_complete {
                return;
            }
        }
    }

    fn run_world(&mut self, until: Mono) {
        // Only invariants need the notifications.
        while !self.world.run_until_notified(until) {
            self.world.take_observations();
        }
    }
}

impl fmt::Debug for Simulation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Simulation")
            .field("seed", &self.seed)
            .field("now", &self.now())
            .finish_non_exhaustive()
    }
}

/// The settings of a [`Simulation`] that has yet to be created. See [`Simulation::builder`].
#[derive(Debug)]
#[must_use]
pub struct SimulationBuilder {
    setup: Setup,
}

impl SimulationBuilder {
    /// Changes the cluster's parameters, as the options of `ifrit ca init` do. They have the same
    /// defaults, except that the cluster is sized for 16 members and an accepted risk of 0.001.
    ///
    /// The preset does not change the [latency](Simulation::set_delay) of the simulated network. A
    /// certificate's [lifetime](CaSetup::lifetime) must be at least a quarter of the lease, or 40
    /// minutes if that is less.
    pub fn cluster(mut self, change: impl FnOnce(&mut ClusterSpec)) -> Self {
        change(&mut self.setup.spec);
        self
    }

    /// Runs the real CA. See [`Simulation::with_ca`].
    pub fn ca(mut self, ca: CaSetup) -> Self {
        self.setup.ca = Some(ca);
        self
    }

    /// Creates the simulation, which has no members yet.
    ///
    /// # Panics
    /// Panics if the cluster's parameters are invalid, or if the CA rejects the lifetime or a role.
    pub fn build(self) -> Simulation {
        let Self { setup } = self;
        let pki = Pki::new(&setup.spec, setup.crypto, CounterRng::new(setup.seed)).shared();
        Simulation::around(World::unenrolled(pki, setup))
    }
}

/// The runtime of the test's own futures. It may run ahead of the world up to the world's next
/// event, so it can jump to its own timers.
struct TestRuntime {
    runtime: PausedRuntime,
    shared: Arc<Shared>,
}

impl TestRuntime {
    fn new(shared: Arc<Shared>) -> Self {
        // The members' clocks follow the runtime's whenever that jumps.
        let origin = Arc::new(OnceLock::new());
        let follow = {
            let origin = Arc::clone(&origin);
            let shared = Arc::clone(&shared);
            move || shared.set_now(Mono::ORIGIN + origin.get_or_init(Instant::now).elapsed())
        };
        // The runtime's clock must not jump while a member has work to do.
        let check = {
            let shared = Arc::clone(&shared);
            move || shared.wake_runnable()
        };
        let mut builder = runtime::Builder::new_current_thread();
        builder.on_thread_park(check).on_thread_unpark(follow);

        let runtime = PausedRuntime::new(&mut builder, Mono::ORIGIN);
        origin.get_or_init(|| runtime.instant(Mono::ORIGIN));
        Self { runtime, shared }
    }

    fn has_tasks(&self) -> bool {
        self.runtime.metrics().num_alive_tasks() > 0
    }

    /// Runs `test` from `now` on, until it completes, `next` is reached, or it needs a member to
    /// run. Time advances in whole milliseconds. Returns `true` if it has completed.
    fn run(&self, mut test: Pin<&mut dyn Future<Output = ()>>, now: Mono, next: Mono) -> bool {
        self.runtime.advance_to(now);
        let next_tick = || Instant::now() + Duration::from_nanos(1);

        self.runtime.block_on(async {
            let deadline = next_tick().max(self.runtime.instant(next));
            let mut deadline = pin!(tokio::time::sleep_until(deadline));

            poll_fn(|cx| {
                if deadline.as_mut().poll(cx).is_ready() {
                    return Poll::Ready(false);
                }

                let output = test.as_mut().poll(cx).map(|()| true);
                if self.shared.has_woken(cx.waker()) && next_tick() < deadline.deadline() {
                    deadline.as_mut().reset(next_tick());
                }
                output
            })
            .await
        })
    }
}
