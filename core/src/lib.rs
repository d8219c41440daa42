//! The Fireflies membership protocol as a pure, deterministic, sans-IO state machine. It determines
//! which members are alive, even when some of them are Byzantine.
//!
//! [`Protocol`] is the state machine of one member. [`Protocol::handle`] takes an [`Event`]: a
//! packet, a timer, a message to [send](Event::Send) or a [`Command`]. [`Protocol::poll_action`]
//! returns each resulting [`Action`]: a packet to send, a dial, a [`Notification`] or the next
//! deadline. [`Protocol::view`] answers queries. The crate is `no_std` and has no sockets, clocks
//! or threads; its only randomness comes from an [`RngSeed`].
//!
//! ```
//! use ifrit_core::{Action, Event, Mono, Now, Protocol};
//!
//! /// Handles a timer, and returns the next deadline.
//! fn on_timer(protocol: &mut Protocol, now: Now) -> Option<Mono> {
//!     protocol.handle(now, Event::Wake).expect("`Wake` is never refused");
//!     loop {
//!         match protocol.poll_action() {
//!             Action::Wait { until, .. } => return until,
//!             action => println!("perform {action:?}"),
//!         }
//!     }
//! }
//! ```
//!
//! `PROTOCOL.md` in this crate's directory describes the protocol, its terminology, its rules, and
//! the attack that each rule prevents. [`recorder`] records a run and replays it bit for bit.
//! [`limits`] bounds the resources that a peer can consume, and all periods and quotas are derived
//! from [`params`].
//!
//! # Writing a transport
//! `ifrit-node` supplies QUIC, storage, enrolment and renewal in the same sans-IO style; embed this
//! crate directly only if you need your own transport. The example `tls` does so over TCP.
//!
//! * **Authenticate every link in both directions.** The peer must prove that it holds the key of
//!   the certificate in [`Event::LinkUp`], and the link must protect the integrity of all data. The
//!   core trusts the sender that you name. After an [`Action::Dial`], check that the right member
//!   responded.
//! * **Keep one link per peer.** If both sides dial at once, both must keep the same link, for
//!   example the one dialled by the lower id. Another `LinkUp` replaces the peer's previous link;
//!   pass in no frames from that link afterwards.
//! * **Deliver frames whole, reliably, and in order within each [`Lane`].** They have at most
//!   [`FRAME_MAX`](limits::FRAME_MAX) bytes. Earlier lanes should not wait for later ones.
//!   Datagrams may be lost or reordered. Before closing a link, try to send what is queued.
//! * **Report the outcome of each action**, as in the table below. The core warns with
//!   [`Notification::Unreported`] if a kind of outcome never arrives.
//! * **Apply back-pressure.** After [`Refused::Backpressure`], keep the frame, stop reading its
//!   lane, and retry in a few milliseconds. A rejected datagram can be dropped.
//! * **Never block for long.** A loop that stalls for the network's patience (2 s) is reported
//!   down.
//! * **Renew the certificate** with [`Command::SetCertificate`], and pass on the CA's revocation
//!   lists with [`Command::SetRevocations`]. The core does not contact the CA.
//!
//! | action | outcome |
//! |---|---|
//! | [`Action::Dial`] | [`Event::Dialing`], then [`Event::LinkUp`] or [`Event::LinkDown`] |
//! | [`Action::DialSeed`] | `LinkUp` and [`Event::SeedUp`], or [`Event::SeedDown`] |
//! | [`Action::Frame`] | [`Event::Written`], once the frame has left your send queue |
//! | [`Action::Datagram`] | [`Event::SendFailed`], only if it could not be sent |
//! | [`Action::Persist`] | [`Event::Persisted`], once the data is durable |
//!
//! # Guarantees
//! **No correct member is down in the view of another correct member, and a crashed member is down
//! in all such views within [`Params::detection`](params::Params::detection)**, under the following
//! assumptions:
//! * **Rings**: every member has a correct predecessor on at least one of its enabled rings. Only
//!   crash detection depends on this. The CA generates ids at random, so members cannot choose
//!   their ring positions. [`rings_for`](params::rings_for) computes the number of rings needed for
//!   a Byzantine fraction p. Small clusters [disable fewer
//!   rings](params::Params::disabled_rings_max) instead. A residual risk ε remains for the whole
//!   network at any given time, and every replaced member adds to it: see
//!   [`risk`](params::NetworkParams::risk).
//! * **Δ**: a message from a correct member reaches all other correct members within Δ.
//! * **Clocks**: the clocks of correct members differ by at most
//!   [`Params::max_clock_skew`](params::Params::max_clock_skew), which is 10 minutes, or less with
//!   short leases.
//! * **Contacts**: at least one of the [`Params::contacts`](params::Params::contacts) through which
//!   a newcomer joins is correct.
//! * **CPU**: every correct member has enough CPU time to respond to pings and accusations within
//!   Δ.
//!
//! For 1000 members with the LAN preset: p = 10 %, ε = 10⁻³, k = 23, Δ = 0.9 s. A member may pause
//! for 2 s. A crash is typically detected in 2.6 s, and in 17.6 s in the worst case.
//!
//! Limitations:
//! * Byzantine members that directly precede a member on more than t rings cannot remove it (see
//!   the proof in [`membership`], module `verdict`). They can, however, force it to rebut
//!   accusations repeatedly, and delay the detection of its crash. If attackers could choose their
//!   ids, t + 1 of them would suffice for this.
//! * A member with poor connectivity declares itself *degraded* and is not live until its links
//!   recover.
//! * A crashed member stays live for as long as an attacker who holds its key responds on its
//!   behalf.
//! * The CA is trusted. In a network without a CA ("open"), anyone can create any number of
//!   members, and no guarantees apply.
//!
//! # Components
//! ```text
//!   ifrit-node (QUIC links, requests, disk), the simulator, or your own event loop
//!        │ Event: packets, frames, links, commands, Wake       ▲ Action: packets, frames, dials, notifications, Wait
//! ┌──────▼─────────────────────────────────────────────────────┴───────────────────┐
//! │ protocol       handle(now, event)                              poll_action()    │  connects the components
//! ├─────────────────────────────────────────────────────────────────────────────────┤
//! │ membership     stored records, member states    │ detector      ping scheduling │
//! │ rebuttal       local note and rebuttals         │ health        flap damping    │
//! │ intake, trust  validation of received records   │ dissemination gossip and sync │
//! │ bootstrap      joining and healing              │ links         queues, quotas  │
//! │ values         published key-value pairs        │ messages      app messages    │
//! ├─────────────────────────────────────────────────────────────────────────────────┤
//! │ rings, merkle  ring ordering, view digest                                       │
//! │ records, wire  signed statements, frames        │ params, limits                │
//! └─────────────────────────────────────────────────────────────────────────────────┘
//!   no lower layer: no sockets, clocks or threads; all randomness comes from the seed; no_std + alloc
//! ```
//!
//! # Walkthrough: a crash
//! [`detector`] pings the members that the local member monitors. A ping that times out is a miss
//! and triggers faster pings. After enough consecutive misses, `Protocol::accuse` signs an
//! [accusation](records::Accusation) for each ring on which the local member is the closest live
//! predecessor, and sends it to the accused. [`dissemination`] pushes it to other members, together
//! with all the records it depends on.
//!
//! On each receiver, [`intake`] parses the accusation, compares it with the stored records, and
//! verifies its signature last. In [`membership`], `verdict` decides whether the accusation is
//! valid, and `ages` tracks how long it has been valid. When the rebuttal timeout expires, all
//! queued records about the accused are processed first. Then **`Membership::on_timeout` marks the
//! member down** and emits [`Notification::Down`] with the evidence.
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
//! **`Bootstrap::poll_join` decides when the member has joined**, which emits
//! [`Notification::Joined`]. Other members consider a newcomer live as soon as they accept its
//! first note in `Membership::apply_note`, which emits [`Notification::Up`].
//!
//! # Walkthrough: a value update
//! [`Command::SetValues`] is handled by [`values`], which signs a new set of all values and pushes
//! or announces the change. Each member obtains it, verifies the hash of the whole set,
//! re-announces it, and emits [`Notification::ValuesChanged`].
//!
//! `RULES.md` in this crate's directory lists the module and the tests of each rule. `cargo doc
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
pub mod internals;
pub mod limits;
pub mod params;
pub mod recorder;
pub mod records;

mod api;
mod bootstrap;
mod clock_check;
mod codes;
mod detector;
mod dissemination;
mod handshake;
mod health;
mod id;
mod id_map;
mod intake;
mod join_burst;
mod links;
mod membership;
mod merkle;
mod messages;
mod persistence;
mod protocol;
mod rate_limit;
mod read;
mod rebuttal;
mod rings;
mod seed;
mod stalls;
#[cfg(test)]
mod tests;
mod time;
mod trust;
mod unreported;
mod values;
mod wire;

pub use self::{
    api::{
        action::{
            Action, DisconnectReason, Misbehaviour, Notification, Persist, SendError, Unreported,
            WaitReason,
        },
        config::{Config, ConfigError, LocalIdentity, PersistedState, RecoveryPolicy, Seeds},
        event::{Command, Event, Inbox, Lane, Refused, SetValue},
    },
    id::{MemberId, NetworkId, ParseIdError},
    protocol::{Protocol, view},
    seed::{Rng, RngSeed},
    time::{Mono, Now, Wall},
};
