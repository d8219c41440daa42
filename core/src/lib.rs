//! The Fireflies membership protocol as a pure, deterministic, sans-IO state machine. It determines
//! which members are alive, even when some of them are Byzantine.
//!
//! [`Protocol`] is the state machine of one member. [`Protocol::handle`] takes an [`Input`]: a
//! packet, a timer, a message to [send](Input::Send) or a [`Command`]. [`Protocol::poll_action`]
//! returns each resulting [`Action`]: a packet to send, a dial, a [`Notification`] or the next
//! deadline. [`Protocol::view`] answers queries. The crate is `no_std` and has no sockets, clocks
//! or threads; its only randomness comes from an [`RngSeed`].
//!
//! ```
//! use ifrit_core::{Action, Input, Mono, Now, Protocol};
//!
//! /// Handles a timer, and returns the next deadline.
//! fn on_timer(protocol: &mut Protocol, now: Now) -> Option<Mono> {
//!     protocol.handle(now, Input::Wake).expect("`Wake` is never refused");
//!     loop {
//!         match protocol.poll_action() {
//!             Action::Wait { until, .. } => return until,
//!             action => println!("perform {action:?}"),
//!         }
//!     }
//! }
//! ```
//!
//! The repository's `docs/PROTOCOL.md` describes the protocol, its terminology, its rules, and
//! the attack that each rule prevents. [`recorder`] records a run and replays it bit for bit.
//! [`limits`] bounds the resources that a peer can consume, and all periods and quotas are derived
//! from [`params`].
//!
//! # Embedding the core
//! Most applications use `ifrit-tokio`, or `ifrit-node`, which adds QUIC in the same sans-IO style. Embed
//! this crate only if you need your own transport.
//!
//! * **Over TCP or another byte stream,** use the [`adapter`]. It needs only sockets, TLS and a clock, and
//!   implements the section on links below. The example `tls` of `ifrit-driver` is a complete member.
//! * **Over anything else,** drive [`Protocol`] directly. The example `memory` runs three members with
//!   identities from `TestNetwork` (feature `testing`).
//!
//! ## What every event loop must do
//! * **Authenticate both ends of each link** against the current root, [`View::root`](view::View::root),
//!   which changes with [`Notification::RootRotated`]. The peer must prove that it holds the key of its
//!   certificate, and the link must protect the integrity of all data. `ifrit_node::TlsConfigs` does this
//!   with rustls.
//! * **Send and receive packets over plain UDP**, at the advertised address. They carry the probes by which
//!   members judge each other, and need no link.
//! * **Save state** when asked to, and report once it is durable. Pass it to the next run as
//!   [`PersistedState`].
//! * **Never block for long.** A loop that stalls for longer than the patience (2 s) is reported down.
//! * **Renew the certificate** with [`Command::SetCertificate`], and pass on the CA's roots and revocation
//!   lists. The core does not contact the CA; `ifrit_driver::enrol` does.
//!
//! ## What a transport of links must do
//! The core decides whom to dial, at which address and for how long, and it closes links that no longer
//! work. The transport needs no retries, timeouts or keep-alives of its own.
//!
//! | action | response |
//! |---|---|
//! | [`Action::Dial`] | [`Input::LinkUp`], if the right member has responded |
//! | [`Action::DialSeed`] | `LinkUp` and [`Input::SeedUp`], or [`Input::SeedDown`] |
//! | [`Action::Frame`] | [`Input::Written`], once the frame has left your send queue |
//! | [`Action::Datagram`] | none; it may be lost or reordered |
//! | [`Action::Disconnect`] | none; try to send what is queued, then close the link and cancel the dials |
//!
//! * **Keep one link per peer**, the same on both sides. Another `LinkUp` replaces the previous link.
//!   Report its loss with [`Input::LinkDown`].
//! * **Deliver frames whole, reliably, and in order within each [`Lane`].** They have at most
//!   [`FRAME_MAX`] bytes. After [`Refused::Backpressure`], keep the frame, stop reading its lane, and retry
//!   in a few milliseconds.
//!
//! If a response never arrives, the core warns with [`Notification::Unreported`] or
//! [`Notification::LaneStalled`].
//!
//! ## Optional
//! | feature | purpose |
//! |---|---|
//! | [`Input::DialFailed`] | tries the next address at once, and tells senders the reason |
//! | [`Input::PeerAlive`] | saves the pongs, if the transport has acknowledgements of its own |
//! | [`Input::NeedLink`] | opens and keeps a link for traffic that does not pass through the core |
//! | [`Input::RunQueueDelay`] | notices an overloaded host earlier, so that the member waits longer for its peers (R25) |
//! | [`Config::has_packets`] | runs without UDP. A member is then dialled in order to be probed, so a slow handshake can look like a crash |
//! | a second UDP socket for [probes](params::NetworkParams::is_probe) | keeps probes to dead hosts, which wait for ARP at about 25 kB per host, from filling the send buffer |
//! | a limit on each link's pings | bounds the pongs that a peer can provoke; ours is 64 per second |
//!
//! # Guarantees
//! **A correct member is not reported down, whatever the number of attackers**, if the observer can
//! reach it within the preset's [round trip](params::Params::ping_timeout) and with at most 20 % loss,
//! and it pauses for at most the patience.
//!
//! **A crashed member is down in every correct view, whatever the number of attackers**, if its key is
//! secret, and nobody can [predict the observer's probes](recorder#secrets). That takes at
//! most [`Params::detection`](params::Params::detection) if it has a correct
//! monitor, and otherwise at most [`Params::audit_bound`](params::Params::audit_bound).
//!
//! **Once faults have stopped, the cluster recovers** within a bound that does not depend on its history.
//!
//! `PROTOCOL.md` has the exact conditions, the proofs and the limitations.
//!
//! # Components
//! ```text
//!   ifrit-node (QUIC links, requests), the adapter (byte streams), the simulator, or your own event loop
//!        │ Input: packets, frames, links, commands, Wake       ▲ Action: packets, frames, dials, notifications, Wait
//! ┌──────▼─────────────────────────────────────────────────────┴───────────────────┐
//! │ protocol       handle(now, input)                              poll_action()    │  connects the components
//! ├─────────────────────────────────────────────────────────────────────────────────┤
//! │ membership     stored records, whom to suspect  │ detector      ping scheduling │
//! │ rebuttal       local note and rebuttals         │ liveness      probes, verdicts│
//! │ intake         validation of received records   │ dissemination gossip and sync │
//! │ bootstrap      joining and healing              │ links         dials, quotas   │
//! │ values         published key-value pairs        │ messages      app messages    │
//! ├─────────────────────────────────────────────────────────────────────────────────┤
//! │ rings, merkle  ring ordering, view digest                                       │
//! │ records, wire  signed statements, frames        │ params, limits, host, types   │
//! └─────────────────────────────────────────────────────────────────────────────────┘
//!   no lower layer: no sockets, clocks or threads; all randomness comes from the seed; no_std + alloc
//! ```
//!
//! # Walkthrough: a crash
//! [`monitor`] pings the members that the local member monitors. A ping that times out starts a volley
//! of probes. If none of them is answered, `Protocol::accuse` signs an
//! [accusation](records::Accusation) for each ring on which the local member is its
//! predecessor, and sends it to the accused. [`dissemination`] pushes it to other members, together
//! with all the records it depends on.
//!
//! On each receiver, [`intake`] parses the accusation, compares it with the stored records, and
//! verifies its signature last. In [`membership`], `accusations` decides whether the accusation is
//! valid. If so, [`liveness`] probes the accused. If no answer arrives, **`Subject::report_down` reports
//! the member down** with [`Notification::Down`].
//!
//! If attackers suppress the accusation, an audit or a neighbour's alarm starts a `Check` in
//! [`liveness`], which ends in the same place.
//!
//! # Walkthrough: a rebuttal
//! [`intake`] passes an accusation against the local member to [`rebuttal`], where
//! **`LocalNote::must_rebut` decides whether to rebut it**. The rebuttal is a note with a higher
//! epoch, which may also disable the false accuser's ring. It is pushed in full. On other members
//! it supersedes all accusations for older epochs and emits [`Notification::Rebutted`].
//!
//! # Walkthrough: a join
//! [`bootstrap`] dials seeds and members remembered from an earlier run. The member syncs its whole
//! view with each such contact (`dissemination::sync`) and requests the missing records.
//! It then probes every member, and emits [`Notification::Joined`], followed by [`Notification::Up`]
//! for those that answered. `bootstrap::Phase` lists the steps.
//!
//! # Walkthrough: a value update
//! [`Command::SetValues`] is handled by [`values`], which signs a new set of all values and pushes
//! or announces the change. Each member obtains it, verifies the hash of the whole set,
//! re-announces it, and emits [`Notification::ValuesChanged`].
//!
//! The repository's `docs/RULES.md` lists the module and the tests of each rule. `cargo doc
//! --document-private-items` documents the private modules too. The `planted!` and `mark!` macros
//! are test hooks that are compiled out of normal builds.
#![no_std]
#![forbid(unsafe_code)]
#![deny(missing_docs)]
#![allow(
    rustdoc::private_intra_doc_links,
    reason = "the overview links to private modules, which resolve in private docs"
)]
#![warn(
    clippy::std_instead_of_core,
    clippy::alloc_instead_of_core,
    clippy::wildcard_enum_match_arm
)]

extern crate alloc;
#[cfg(feature = "std")]
extern crate std;

#[cfg(not(ifrit_bug))]
#[macro_use]
mod planted;
#[cfg(ifrit_bug)]
#[macro_use]
pub mod planted;

pub mod adapter;
pub mod certificate;
pub mod crypto;
#[doc(hidden)]
pub mod internals;
pub mod params;
pub mod recorder;
pub mod records;

mod api;
mod bootstrap;
mod codes;
mod dissemination;
mod host;
mod intake;
mod limits;
mod links;
mod liveness;
mod local;
mod membership;
mod merkle;
mod messages;
mod monitor;
mod protocol;
mod rebuttal;
mod rings;
#[cfg(any(test, feature = "testing"))]
mod testing;
#[cfg(test)]
mod tests;
mod types;
mod util;
mod values;
mod wire;

#[cfg(feature = "testing")]
pub use self::testing::TestNetwork;
pub use self::{
    api::{
        action::{
            Action, DisconnectReason, Misbehaviour, Notification, Persist, SendError, Unreported,
            WaitReason,
        },
        config::{Config, ConfigError, LocalIdentity, PersistedState, Seeds},
        input::{Command, Inbox, Input, Lane, OwnedInput, Refused, SetValue},
        link_error::LinkError,
    },
    limits::{
        ADDRS_MAX, BROADCAST_MAX, DATAGRAM_MAX, FRAME_MAX, GRANT_MAX, MEMBER_NAME_MAX, MESSAGE_MAX,
        SEEDS_MAX, TAGS_MAX, TOPIC_MAX, VALUE_KEY_MAX, VALUES_MAX,
    },
    protocol::{Protocol, view},
    types::{
        id::{MemberId, NetworkId, ParseIdError},
        seed::{Rng, RngSeed},
        time::{Mono, Now, Wall},
    },
};
