//! All that one Ifrit member needs around the protocol: QUIC links, requests, streams, broadcasts, files, enrolment.
//!
//! The centre is [`Node`](node::Node), which does no I/O: datagrams go in and out of it, and it says when to call it
//! again. Other modules do use sockets, files and the system's clock; the table says which.
//!
//! ```text
//!          your program
//! ┌────────────▼─────────────────────────────────────────────────────────┐
//! │ client        what programs call: Client, Builder, events, streams   │  feature `client`
//! │ driver        the asynchronous loop: UDP socket, timer, disk, tasks  │  feature `client`
//! ├──────────────────────────────────────────────────────────────────────┤
//! │ node          Node: one turn after the other, without I/O            │
//! │   app         requests, message streams, broadcast, signatures       │
//! │   transport   QUIC and mutual TLS: the only module that knows quinn  │
//! ├──────────────────────────────────────────────────────────────────────┤
//! │ ifrit-core    Member: who is alive, and why                          │
//! └──────────────────────────────────────────────────────────────────────┘
//! ```
//!
//! Each module knows only those below it. Most programs use `ifrit-tokio` or `ifrit-smol`, which give the driver a
//! runtime.
//!
//! | module | what it does | I/O |
//! |---|---|---|
//! | [`node`] | one member behind two calls | none |
//! | [`app`] | requests, message streams, broadcasts: their guarantees and errors | none |
//! | [`member`], [`event`], [`tags`] | members and what happens to them, as programs see it | none |
//! | [`history`] | the last transitions of members, with their evidence | none |
//! | [`counters`], [`offenders`] | numbers for operators | none |
//! | `metrics` (feature `metrics`) | the same as metrics for Prometheus | none |
//! | [`gate`] | limits log lines that others can cause | none |
//! | [`places`] | limits connections that others can open | none |
//! | [`limits`] | all limits of this crate, each with its reason | none |
//! | [`identity`] | key, certificate and root of a member | files |
//! | [`store`] | epochs and the last view, safe against half-written files | files, one process per directory |
//! | [`will`] | tells the others how a member's process ended | files, UDP |
//! | [`invite`], [`enrol`] | from one line of text to an identity | blocking HTTPS with a pinned root |
//! | [`authority`] | signs certificates | none |
//! | [`open`] | networks without a certificate authority, without protection against liars | files |
//! | `ca` (feature `ca`) | the certificate authority: invites, revocations, database, server | files, TCP |
//! | `client` (feature `client`) | what programs call | by `driver` |
//! | `testing` (features `ca` and `client`) | a network in one process, for tests of applications | by `driver` |
//! | `driver` (feature `client`) | the loop around a `Node`, for any runtime | UDP, files, look-ups |
//!
//! # A loop of your own
//! A whole member without any runtime, on a plain [`std::net::UdpSocket`]. Confirm a save with
//! [`Input::Persisted`](node::Input::Persisted) only once it is on disk, so that no epoch is used twice (R15).
//!
//! ```no_run
#![doc = include_str!("../examples/embed.rs")]
//! ```
//!
//! No datagram can make [`Node::handle`](node::Node::handle) fail, panic, block or grow beyond [`limits`].
#![forbid(unsafe_code)]
#![deny(missing_docs)]

#[cfg(feature = "ca")]
pub mod ca;
#[cfg(feature = "client")]
pub mod client;
#[cfg(feature = "client")]
pub mod driver;
pub mod enrol;
pub mod limits;
#[cfg(feature = "metrics")]
mod metrics;
pub mod pki;
mod proto;
pub mod store;
#[cfg(all(feature = "ca", feature = "client"))]
pub mod testing;
mod types;

#[cfg(feature = "metrics")]
pub use self::metrics::{METRICS, Metric, MetricValue, MetricsSample, prometheus_client};
pub use self::{
    proto::{
        AppCounters, Broadcast, BroadcastError, CODE_BUSY, CODE_DROPPED, CODE_ERROR, CODE_NO_HANDLER,
        CODE_PANIC, CODE_TIMEOUT, CODE_TOO_LARGE, Contacts, Counters, Failure, History, Input, Node,
        NodeConfig, NodeError, NodeEvent, Offence, Offenders, Output, Queue, Received, RequestError,
        RequestId, RequestToken, Requests, Save, Sent, Stream, StreamError, StreamEvent, StreamId, Target,
        Transition, TransportCounters, Verdict, WaitFor, Wills,
    },
    types::{
        addr::{dialable, host_of},
        event::{DownReason, Event, Evidence},
        member::Member,
        tags::{TagError, Tags, misleads},
    },
};
pub use ifrit_core;
