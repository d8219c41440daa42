//! The simulator runs Ifrit's real core in virtual time, with Byzantine members, packet loss, crashes and
//! partitions. A run depends only on its scenario and its seed, so every failure can be repeated.
//!
//! ```text
//!   scenario file ──► run ──► Outcome (one JSON line), Trace ──► report, replay
//!                      │
//!                      ▼           events          actions
//!                    World ──────────────► member ─────────► World ──► net ──► queue ──► World
//!                      ▲                                       │
//!                      └── interceptor of a Byzantine member ◄─┘
//! ```
//!
//! A module uses only those above it in this table:
//!
//! | module | content |
//! |---|---|
//! | [`rng`], [`wire`], [`pki`] | random decisions; frames as bytes; the CA, keys and certificates |
//! | [`world`] | processes, links, clocks and disks of all members, in virtual time |
//! | [`snapshot`] | the truth about a run, and the members' views |
//! | [`adversary`], [`testing`], [`invariant`] | Byzantine strategies; helpers for tests; rules that hold in every run |
//! | [`scenario`] | scenario files |
//! | [`run`] | one run: timeline, expectations, figures |
//! | [`trace`], [`report`] | the recording of a run; its page and its summary |
//! | [`app`] | your service on real nodes, in virtual time |
//! | [`search`](mod@search), [`shrink`](mod@shrink) | finds new attacks; makes failing scenarios small |
//!
//! [`checks`] explains how the protocol is checked, and against which faults.
//!
//! # Write a scenario
//! A scenario is a TOML file; [`scenario`] lists all keys. Examples are in `sim/scenarios/`. A small one:
//!
//! ```
//! # use ifrit_sim::{ scenario::Scenario};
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
//! // This does the same as `ifrit-sim run two-crashes.toml --seed 1`.
//! let scenario = Scenario::parse("two-crashes.toml", text, None)?;
//! let outcome = ifrit_sim::run(&scenario, 1, ifrit_sim::Options::default())?;
//! assert!(outcome.passed(), "{:?}", outcome.violations);
//! # Ok::<(), ifrit_sim::scenario::Error>(())
//! ```
//!
//! A run fails if an expectation is not met or an invariant is violated. `ifrit-sim shrink FILE --seed N`
//! then writes a small scenario that fails in the same way. Keep it in `../tests/regressions/`.
//!
//! # Add a strategy
//! Write a file in `src/adversary/strategies/` with a `STRATEGY`, and add it to
//! [`STRATEGIES`](adversary::STRATEGIES). A strategy makes an
//! [`Interceptor`](world::interceptor::Interceptor). It sees what its member sends and receives, may change
//! it, and may send messages of its own, signed with its member's key. Start the file with what an attacker
//! would gain, and which rule stops it. Test that the strategy really attacks: one that does nothing proves
//! nothing.
//!
//! # Search for attacks
//! `ifrit-sim search` tries what a few Byzantine members can say, until a correct member is removed. Run it
//! after each change of a rule about notes, accusations or their ages:
//!
//! ```text
//! cargo run --release --bin ifrit-sim -- search --for 1h --seed 7        # stops at the first find
//! ifrit-sim search --for 1h --finds 100 --json                           # collects finds
//! ifrit-sim search --without clocks                                      # does it need wrong clocks?
//! ifrit-sim search --show PLAN                                           # describes a find
//! ```
//!
//! A new kind of record must be added to [`search`](mod@search).
//!
//! # Use several machines
//! `--shard I/N` runs one of N parts of a sweep. `--results` reads what the parts have printed, makes the runs
//! that are missing there, and prints the summary of all. With ssh:
//!
//! ```text
//! for i in 0 1 2 3; do
//!     ssh "host$i" ifrit-sim sweep --generated --seeds 10000 --shard "$i/4" --json > "$i.jsonl" &
//! done; wait
//! ifrit-sim sweep --generated --seeds 10000 --results ?.jsonl
//! ```
//!
//! As a Kubernetes job, with an image that has `ifrit-sim`. A part ends with 1 if a check failed; the job must
//! not repeat it then.
//!
//! ```yaml
//! apiVersion: batch/v1
//! kind: Job
//! metadata: { name: sweep }
//! spec:
//!   completionMode: Indexed
//!   completions: 8
//!   parallelism: 8
//!   template:
//!     spec:
//!       restartPolicy: Never
//!       containers:
//!         - name: sweep
//!           image: registry.example/ifrit-sim
//!           command: [sh, -c]
//!           args:
//!             - ifrit-sim sweep --generated --seeds 10000 --shard $JOB_COMPLETION_INDEX/8 --json || [ $? -eq 1 ]
//! ```
//!
//! ```text
//! kubectl wait --for=condition=complete --timeout=24h job/sweep
//! kubectl logs -l job-name=sweep --tail=-1 --max-log-requests=8 > all.jsonl
//! ifrit-sim sweep --generated --seeds 10000 --results all.jsonl
//! ```
//!
//! # Add an invariant
//! Write a file in `src/invariant/` with a type that implements [`Invariant`](invariant::Invariant), and add
//! it to [`all`](invariant::all). It gets a [`Snapshot`](snapshot::Snapshot) at each notification, at each
//! virtual second, and at the end. Check only what has changed, because runs have up to 10⁴ members. Plant a
//! bug that the invariant catches (`core/src/planted.rs`): a check that never fails checks nothing.
//!
//! # Test your service
//! [`app`] runs the code of your service in virtual time: handlers, requests, streams, events, as with
//! `ifrit-tokio`. `examples/shards.rs` uses it to find a bug in a sharded service.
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

pub mod adversary;
pub mod app;
pub mod invariant;
mod numbers;
mod report;
mod rng;
mod run;
pub mod scenario;
pub mod search;
mod testing;
pub mod trace;
pub mod wire;
pub mod world;

pub use self::{
    report::{excused_removals, is_member_trace, member_page, report_page, report_summary, run_command},
    run::{
        Detection, Expectation, Expected, FalseRemovals, HeldOut, Listener, Options, Outcome, Rates, Traffic,
        Transitions, Verdict, ViewSizes, Violation, run,
    },
    scenario::Scenario,
    testing::{Transcript, letter},
    world::{Setup, World},
};
