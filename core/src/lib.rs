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
//! # Writing a transport
//! `ifrit-node` supplies QUIC in the same sans-IO style, and `ifrit-driver` storage and enrolment; embed this
//! crate directly only if you need your own transport. Start with the example `memory`, which
//! runs three members with identities from `TestNetwork` (feature `testing`). The example `tls` is a
//! complete transport over TCP.
//!
//! * **Authenticate every link in both directions.** The peer must prove that it holds the key of
//!   the certificate in [`Input::LinkUp`], and the link must protect the integrity of all data. The
//!   core trusts the sender that you name. After an [`Action::Dial`], check that the right member
//!   responded.
//! * **Verify certificates against the current root**, [`View::root`](view::View::root). It changes with
//!   [`Notification::RootRotated`]. A verifier that keeps its first root locks out renewed members.
//! * **Close a link on [`Action::Disconnect`]**, or cancel the dial. The core ends links that no longer
//!   work (R38), so the transport needs no idle timeout or keep-alive of its own.
//! * **Keep one link per peer.** If both sides dial at once, both must keep the same link, for
//!   example the one dialled by the lower id. Another `LinkUp` replaces the peer's previous link;
//!   pass in no frames from that link afterwards.
//! * **Deliver frames whole, reliably, and in order within each [`Lane`].** They have at most
//!   [`FRAME_MAX`] bytes. Earlier lanes should not wait for later ones.
//!   Datagrams may be lost or reordered. Before closing a link, try to send what is queued. A lost
//!   message frame closes the link with [`Misbehaviour::OutOfSequence`], or else stalls the lane.
//! * **Send [`Action::Packet`] over plain UDP**, and pass in what arrives as [`Input::Packet`]. Unlike
//!   datagrams, packets (probes, their answers, and wills) need no link and have no outcome. A transport
//!   with only streams clears [`Config::has_packets`] instead, which weakens the guarantee. Probes to dead
//!   hosts wait for ARP in the send buffer, at about 25 kB per host. If that can fill it, send
//!   [probes](params::NetworkParams::is_probe) from a second socket, and read that one too.
//! * **Report the outcome of each action**, as in the table below. The core warns with
//!   [`Notification::Unreported`] if a kind of outcome never arrives, and with
//!   [`Notification::LaneStalled`] if a lane makes no progress. Its messages stay pending until the peer
//!   responds, or you close the link and report [`Input::LinkDown`].
//! * **Apply back-pressure.** After [`Refused::Backpressure`], keep the frame, stop reading its
//!   lane, and retry in a few milliseconds. A rejected datagram can be dropped.
//! * **Never block for long.** A loop that stalls for longer than the patience (2 s) is reported
//!   down. Late wake-ups also make the member wait longer for its peers (R34), and
//!   [`Notification::Overloaded`] warns if that lasts. Up to 50 ms of lateness is free on a
//!   LAN. Optionally, send [`Input::RunQueueDelay`].
//! * **Renew the certificate** with [`Command::SetCertificate`], and pass on the CA's revocation
//!   lists with [`Command::SetRevocations`]. The core does not contact the CA.
//!
//! | action | outcome |
//! |---|---|
//! | [`Action::Dial`] | [`Input::Dialing`], then [`Input::LinkUp`] or [`Input::LinkDown`] |
//! | [`Action::DialSeed`] | `LinkUp` and [`Input::SeedUp`], or [`Input::SeedDown`] |
//! | [`Action::Frame`] | [`Input::Written`], once the frame has left your send queue |
//! | [`Action::Datagram`] | [`Input::SendFailed`], only if it could not be sent |
//! | [`Action::Persist`] | [`Input::Persisted`], once the data is durable |
//!
//! # Guarantees
//! **A correct member is not reported down, whatever the number of attackers**, if the observer can
//! reach it within the preset's [round trip](params::Params::ping_timeout) and with at most 20 % loss,
//! and it pauses for at most the patience.
//!
//! **A crashed member is down in every correct view, whatever the number of attackers**, if its key and
//! the observer's seed are secret; a [recording](recorder#secrets) contains the seed. That takes at
//! most [`Params::detection`](params::Params::detection) if it has a correct
//! monitor, and otherwise at most [`Params::audit_bound`](params::Params::audit_bound).
//!
//! **Once faults have stopped, the cluster recovers** within a bound that does not depend on its history.
//!
//! `PROTOCOL.md` has the exact conditions, the proofs and the limitations.
//!
//! # Components
//! ```text
//!   ifrit-node (QUIC links, requests), the simulator, or your own event loop
//!        │ Input: packets, frames, links, commands, Wake       ▲ Action: packets, frames, dials, notifications, Wait
//! ┌──────▼─────────────────────────────────────────────────────┴───────────────────┐
//! │ protocol       handle(now, input)                              poll_action()    │  connects the components
//! ├─────────────────────────────────────────────────────────────────────────────────┤
//! │ membership     stored records, whom to suspect  │ detector      ping scheduling │
//! │ rebuttal       local note and rebuttals         │ liveness      probes, verdicts│
//! │ intake         validation of received records   │ dissemination gossip and sync │
//! │ bootstrap      joining and healing              │ links         queues, quotas  │
//! │ values         published key-value pairs        │ messages      app messages    │
//! ├─────────────────────────────────────────────────────────────────────────────────┤
//! │ rings, merkle  ring ordering, view digest                                       │
//! │ records, wire  signed statements, frames        │ params, limits, host, types   │
//! └─────────────────────────────────────────────────────────────────────────────────┘
//!   no lower layer: no sockets, clocks or threads; all randomness comes from the seed; no_std + alloc
//! ```
//!
//! # Walkthrough: a crash
//! [`detector`] pings the members that the local member monitors. A ping that times out is a miss
//! and triggers faster pings. After enough consecutive misses, `Protocol::accuse` signs an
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
mod detector;
mod dissemination;
mod host;
mod intake;
mod limits;
mod links;
mod liveness;
mod membership;
mod merkle;
mod messages;
mod protocol;
mod rebuttal;
mod rings;
#[cfg(feature = "testing")]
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
        NAME_MAX, SEEDS_MAX, TAGS_MAX, VALUE_KEY_MAX, VALUES_MAX,
    },
    protocol::{Protocol, view},
    types::{
        id::{MemberId, NetworkId, ParseIdError},
        seed::{Rng, RngSeed},
        time::{Mono, Now, Wall},
    },
};
