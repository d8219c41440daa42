//! Errors of the client and of starting a member.

use crate::{
    enrol::{EnrolError, OpenError},
    pki::identity::IdentityError,
    proto::NodeError,
    store::StoreError,
    types::tags::TagError,
};
use ifrit_core::Refused;
use std::{io, net::SocketAddr, path::PathBuf};

/// The member has stopped: [`Client::stop`](super::Client::stop) or `leave` was called, or its runtime has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the member has stopped: start a new one")]
pub struct Stopped;

/// Why [`Client::joined`](super::Client::joined) gave up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// No member has shown its view.
    #[error(
        "no member of the network answers: does one run, and does this machine reach it? This member keeps trying"
    )]
    NoAnswer,
    /// The member has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

/// Why a command was not carried out. Nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// A name or tag is invalid.
    #[error(transparent)]
    Tags(#[from] TagError),
    /// The member has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
    /// The member rejected it.
    #[error(transparent)]
    Refused(#[from] Refused),
}

/// Why a member did not start. Nothing is left running, and the socket and the directory are free.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// Neither an identity nor a data directory was configured.
    #[error(
        "no identity: call identity(..), data_dir(..) with invite(..) for the first start, or open_network(..)"
    )]
    NoIdentity,
    /// The directory holds no identity and there is no invite, or a file is damaged, or the certificate has
    /// expired.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// Another process uses the port.
    #[error("{0} is in use: stop the process that has it, or bind to another port (0 picks a free one)")]
    PortInUse(SocketAddr),
    /// The socket could not be created.
    #[error("cannot bind {addr}: {source}")]
    Bind {
        /// The address.
        addr: SocketAddr,
        /// The cause.
        source: io::Error,
    },
    /// The name or a tag is invalid.
    #[error(transparent)]
    Tags(#[from] TagError),
    /// The values to start with have a key that is too long, or are too large together.
    #[error("the values: {0}")]
    Values(#[source] Refused),
    /// The directory is locked, unreadable or read-only.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Enrolment failed.
    #[error(transparent)]
    Enrol(#[from] EnrolError),
    /// The root is not that of an open network.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The member could not be created, because of its certificate, its key, the clock or the limits.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// The file for the trace exists and is not empty.
    #[error("{} is there already: name another file to record to, or remove it", .0.display())]
    RecordExists(PathBuf),
    /// The file for the trace could not be created.
    #[error("cannot write the trace to {}: {source}", path.display())]
    Record {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The operating system provides no randomness.
    #[error("the operating system gives no randomness")]
    NoRandomness,
    /// The runtime is not running, or is shutting down.
    #[error("the async runtime is not running: call start() inside it")]
    NoRuntime,
}

impl StartError {
    pub(super) fn bind(addr: SocketAddr, source: io::Error) -> Self {
        if source.kind() == io::ErrorKind::AddrInUse {
            return Self::PortInUse(addr);
        }
        Self::Bind { addr, source }
    }

    pub(super) fn record(path: PathBuf, source: io::Error) -> Self {
        if source.kind() == io::ErrorKind::AlreadyExists {
            return Self::RecordExists(path);
        }
        Self::Record { path, source }
    }
}
