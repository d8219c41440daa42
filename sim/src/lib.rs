//! A simulator that runs Ifrit's real core in virtual time, with Byzantine members, packet loss,
//! crashes and partitions. A run depends only on its scenario and seed, so every failure is
//! reproducible.
//!
//! ```text
//!   scenario file ──► run ──► Outcome (one JSON line), Trace ──► report, replay, timeline
//!                      │
//!                      ▼           events          actions
//!                    World ──────────────► member ─────────► World ──► net ──► queue ──► World
//!                      ▲                                       │
//!                      └── interceptor of a Byzantine member ◄─┘
//! ```
//!
//! A *scenario* describes a cluster, the faults and attacks that it suffers, and the expected
//! results. [`run`] executes a [`Scenario`] with one seed and returns its [`Outcome`]. A [`World`]
//! holds the simulated members and the network between them, and a test can also drive it directly.
//!
//! The glossary of the repository's `docs/PROTOCOL.md` defines the protocol's terms, such as note,
//! accusation and patience. Numbers such as R5 refer to the rules in that document.
//!
//! | module | contents |
//! |---|---|
//! | [`scenario`] | scenario files: parsing, generation and shrinking |
//! | [`world`] | processes, links, clocks, disks and keys of all members, in virtual time |
//! | [`invariant`] | properties that must hold in every run, and the flaws that they cover |
//! | [`app`] | a harness that runs your service on real nodes, in virtual time |
//!
//! # Write a scenario
//! A scenario is a TOML file. The repository's `docs/SIMULATOR.md` documents all keys, and `sim/scenarios/` contains
//! examples. Here is a minimal scenario:
//!
//! ```
//! # use ifrit_sim::Scenario;
//! let text = r#"
//! format = 1
//! name = "two-crashes"
//! members = 8
//! until = "30s"
//! [[at]]
//! t = "5s"
//! do = { crash = { count = 2 } }
//! [expect]
//! false_removals = 0
//! detected_by_all = "8s"
//! "#;
//! // Equivalent to `ifrit-sim run two-crashes.toml --seed 1`.
//! let scenario = Scenario::parse("two-crashes.toml", text, None)?;
//! let outcome = ifrit_sim::run(&scenario, 1, ifrit_sim::Options::default())?;
//! assert!(outcome.passed(), "{:?}", outcome.violations);
//! # Ok::<(), ifrit_sim::scenario::Error>(())
//! ```
//!
//! A run fails if it does not meet one of the scenario's expectations, or if it violates an
//! *invariant*, which is a property that must hold in every run. `ifrit-sim shrink FILE --seed N`
//! then writes a minimised scenario that fails in the same way. Add that scenario to
//! `tests/scenarios/regressions/`.
//!
//! # Add a strategy
//! A *strategy* is the behaviour of a Byzantine member. Create a file in
//! `sim/src/adversary/strategies/` that defines a `STRATEGY`, and add it to
//! `adversary::STRATEGIES`. A strategy creates an
//! [`Interceptor`](world::Interceptor), which can inspect and modify the messages that its member
//! sends and receives, and can inject messages signed with the member's key.
//!
//! Begin the file with the attacker's goal and the rule that defeats the attack. Test that the
//! strategy actually attacks, because an inert strategy proves nothing.
//!
//! # Search for attacks
//! `ifrit-sim search` explores the messages that a few Byzantine members can send until a guarantee
//! is broken. Run the search after every change to a rule about notes, accusations or their ages:
//!
//! ```text
//! cargo run --release --bin ifrit-sim -- search --for 1h --seed 7        # stops at the first counterexample
//! ifrit-sim search --for 1h --finds 100 --json                           # collects counterexamples
//! ifrit-sim search --without clocks                                      # excludes clock skew
//! ifrit-sim run find-7-1234.toml                                         # explains a counterexample
//! ```
//!
//! If you add a record type to the protocol, also add it to [`scenario::attack`] and `search`, so
//! that the search can send it.
//!
//! # Use several machines
//! `ifrit-sim sweep` runs scenarios with many seeds. With `--shard I/N`, it divides the runs into N
//! shards and executes only shard I, counted from 0. It exits with status 1 if a check fails.
//!
//! # Add an invariant
//! Create a file in `sim/src/invariant/` with a type that implements [`Invariant`](invariant::Invariant), and add
//! it to [`all`](invariant::all). The invariant receives a [`WorldSnapshot`](world::WorldSnapshot) on every
//! notification, every virtual second, and at the end of the run. Check incrementally, because runs have up to
//! 10,000 members.
//!
//! To show that the invariant can fail, plant a bug that it catches. A *planted bug* is a deliberate defect that
//! only a special test build contains. `sim/tests/bugs/names.rs` lists these bugs.
//!
//! # Test your service
//! [`app`] runs your service in virtual time. Handlers, requests, streams and events work as they do with
//! `ifrit-tokio`. The repository's `tests/examples/shards.rs` uses this module to find a bug in a sharded service.
//!
//! # Test the protocol
//! Use a [`World`] directly:
//!
//! ```
//! use ifrit_sim::{Setup, World};
//! use std::time::Duration;
//!
//! let mut world = World::converged(Setup::new(8, 1));
//! world.crash(3);
//! world.run_for(Duration::from_secs(20));
//! for survivor in (0..8).filter(|member| *member != 3) {
//!     assert_eq!(world.member(survivor).view().live(), 7);
//! }
//! ```

#[doc(hidden)]
pub mod adversary;
pub mod app;
mod duration;
pub mod invariant;
mod numbers;
mod report;
mod rng;
mod run;
pub mod scenario;
#[doc(hidden)]
pub mod search;
mod testing;
#[doc(hidden)]
pub mod trace;
#[doc(hidden)]
pub mod wire;
pub mod world;

pub use self::{
    run::{
        CrashDetection, Detection, Expectation, Expected, FalseRemovals, HeldOut, Listener,
        NOT_EXERCISED, NetworkSummary, Options, Outcome, Rates, RecordCounts, TrafficStats,
        Transitions, Verdict, ViewSizes, Violation, run,
    },
    scenario::Scenario,
    world::{Setup, World},
};

// These items and the hidden modules serve the command and Ifrit's own tests. They are exempt from semver.
#[doc(hidden)]
pub use self::{
    duration::parse_duration,
    report::{Plot, Series, excused_removals, report_page, report_summary, run_command},
    testing::{MessageFormat, Transcript, letter, letters},
};
