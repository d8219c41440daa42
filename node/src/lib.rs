//! A complete Ifrit member: the membership protocol over QUIC, with requests, streams and broadcasts.
//!
//! The central type is [`Node`], a state machine that performs no I/O. Pass it each [`NodeInput`], then
//! poll it for [`NodeOutput`]s until it asks you to wait. Most applications use `ifrit-tokio` or
//! `ifrit-smol` instead, which run a `Node` behind a `Client`.
//!
//! ```text
//! ┌────────────────────────────────────────────────────────────────────┐
//! │ client       the async API: Client, Builder, events, streams       │ ifrit-driver
//! │ driver       the event loop: UDP socket, timer, disk, tasks        │ ifrit-driver
//! ├───────────────────────── sans-IO boundary ─────────────────────────┤
//! │ node         Node: passes events between the parts below           │
//! │ app          requests, message streams, gossip, broadcasts         │
//! │ renewal      the schedule of requests to the CA                    │
//! │ transport    QUIC and mutual TLS, on top of quinn-proto            │
//! ├────────────────────────────────────────────────────────────────────┤
//! │ ifrit-core   Protocol: which members are alive, and the evidence   │
//! └────────────────────────────────────────────────────────────────────┘
//! ```
//!
//! This crate depends on no file, socket or HTTP crate. `ifrit-driver` has the files, enrolment and the
//! async API, and `ifrit-ca` the certificate authority.
//!
//! The features `testing` and `raw-frames` add hooks that violate the protocol. `rustls-ring` (the default) or `rustls-aws-lc-rs`
//! selects the provider of rustls: choose the one that the application uses.
//!
//! # Delivery guarantees
//!
//! | | ordering | delivery | duplicates |
//! |---|---|---|---|
//! | one-way message | in order, per recipient | success means that the recipient has accepted it; after [`SendError::Lost`](ifrit_core::SendError::Lost), it may have been delivered | none |
//! | request | none | completes exactly once; after an error, see [`RequestError::may_have_run`] | the handler runs at most once |
//! | message stream | in order, per direction | complete while the link is up. If the link is lost, both ends get an error, and the last messages may be lost. After a successful finish, the peer's transport has received everything | none |
//! | gossip | none; only the current content is sent | once per interval (Δ by default) to the current ring neighbours, without retries; late replies are dropped | the same content is sent again in every round |
//! | broadcast | in order, per topic and run of an author | to every correct member that has joined and is connected through correct members, while one of its ring neighbours stores the broadcast (in memory, so not across a restart: 10 minutes, 4 MiB and 4 runs per author). A gap is reported when a later broadcast of the same topic and run arrives, so the loss of the last ones is not. If an author equivocates, members may receive different payloads | none, unless the receiver crashes, or restarts without storage and asks for history: it then receives the stored broadcasts again |
//!
//! # Custom event loops
//!
//! A loop that performs every [`NodeOutput`] is a complete member: the node itself schedules
//! certificate renewal, CA check-ins and revocation fetches. If the outcome of an output is never
//! reported, the node logs a warning and emits [`NodeEvent::Unreported`]. Send [`NodeInput::Persisted`]
//! only after the data is on disk, so that an epoch is never reused (R19).
//!
//! Start with the example `udp`, which runs a node on a plain `UdpSocket` and needs no set-up. The example
//! `embed` of `ifrit-driver` adds files, enrolment and renewal.
//!
//! No datagram can make [`Node::handle`] fail, panic, block or exceed the [`NodeLimits`].
#![forbid(unsafe_code)]
#![deny(missing_docs)]

mod app;
mod diagnostics;
#[doc(hidden)]
pub mod internals;
mod limits;
mod node;
pub mod pki;
mod renewal;
mod transport;
mod types;

pub use self::{
    app::{
        Broadcast, BroadcastError, Failure, NodeEvent, Received, RequestError, RequestId,
        RequestToken, Requests, Sent, SignatureStatus, Stream, StreamError, StreamEvent, StreamId,
        Target, Unfinished,
    },
    diagnostics::{
        history::{History, Transition},
        offenders::{Offence, Offenders},
        stats::{AppCounters, NodeCounters, Queue, TransportCounters},
    },
    limits::{CONTACTS_MAX, GOSSIP_MAX, NodeLimits, REQUEST_MAX, SMALL_MAX, STREAM_MESSAGE_MAX},
    node::{Node, NodeConfig, NodeError, NodeInput, NodeOutput, Reply, Save, WaitFor, Wills},
    renewal::{
        CaFailure, CaOutcome, CaRequest, CaRequestKind, CaResponse, CheckInOutcome, Contacts,
    },
    transport::TlsConfigs,
    types::{
        addr::Contact,
        code::Code,
        event::{DownReason, Event},
        evidence::Evidence,
        member::Member,
        notice::Notice,
        problem::{Problem, ProblemKind},
        problems::{OpenProblem, Problems},
        summary::Summary,
        tags::{TagError, Tags},
        topic::{Topic, TopicTooLong},
    },
};
pub use ifrit_core;
