//! Errors. Their `Debug` output is their message, so they read well when `main` returns them.

pub use crate::driver::inbox::HandlerError;
pub use ifrit_core::{LinkError, Refused, SendError, certificate::GrantError};
pub use ifrit_node::{BroadcastError, CallError, StreamError, TagError, TopicTooLong, Unfinished};

use crate::{
    enrol::{EnrolError, OpenError},
    store::StoreError,
};
use ifrit_node::{NodeError, pki::IdentityError};
use std::{io, net::SocketAddr, path::PathBuf};

/// Error returned when the member has stopped, because [`Client::stop`](super::Client::stop) or
/// `leave` was called or its runtime shut down.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the member has stopped: start a new one")]
pub struct Stopped;

ifrit_core::debug_as_display!(Stopped);

/// Error returned by [`Client::joined`](super::Client::joined).
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// No member responded with its view in time.
    #[error(
        "no response from any member (still retrying): check that a member is running and reachable from this host"
    )]
    NoResponse,
    /// The member was started unannounced, and still is.
    #[error("this member was started unannounced: call `announce` before waiting for it to join")]
    Unannounced,
    /// This member has not joined, and a peer claims to be linked to another process with its key.
    #[error(
        "{peer} says that another process is using this member's key: if this machine or directory is a copy, it needs its own identity"
    )]
    RefusedAsDuplicate {
        /// The peer that makes the claim.
        peer: ifrit_core::MemberId,
    },
    /// The member's certificate has expired, and has not been renewed in time.
    #[error(
        "this member's certificate has expired (still trying to renew it): check that the CA is running"
    )]
    Expired,
    /// The CA has revoked the member.
    #[error("the CA has revoked this member: enrol again with a new directory and a new invite")]
    Revoked,
    /// The member has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

ifrit_core::debug_as_display!(JoinError);

/// Error returned when a command fails. A failed command has no effect.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// A name or tag is invalid.
    #[error(transparent)]
    Tags(#[from] TagError),
    /// A service is invalid, or the member's roles do not permit it.
    #[error(transparent)]
    #[cfg(feature = "discovery")]
    Registration(#[from] crate::service::RegistrationError),
    /// The member has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
    /// The member rejected the command.
    #[error(transparent)]
    Refused(#[from] Refused),
}

ifrit_core::debug_as_display!(ClientError);

/// Error returned by [`Client::send`](super::Client::send).
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MessageError {
    /// The recipient did not confirm the message.
    #[error(transparent)]
    Send(#[from] SendError),
    /// The message was sent, but the recipient's handler did not take it in time.
    #[error("timed out waiting for the recipient's handler; the message may still be delivered")]
    Timeout,
    /// The message timed out behind earlier messages to the same recipient.
    #[error("timed out behind earlier messages; this message was not sent")]
    NotSent,
    /// The message exceeds the size limit.
    #[error("message exceeds {limit} bytes; it was not sent")]
    TooLarge {
        /// The size limit in bytes.
        limit: usize,
    },
    /// This member has stopped. The message may have been delivered.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

ifrit_core::debug_as_display!(MessageError);

/// Error returned by [`Client::leave`](super::Client::leave) and
/// [`Client::stop`](super::Client::stop). In either case, the member is no longer running.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ShutdownError {
    /// This work was still unfinished at the deadline.
    #[error("the member has stopped, but some work was cut off at the deadline ({0})")]
    Unfinished(Unfinished),
    /// The member was stopped or aborted before it had left.
    #[error("the member was stopped before it had left the cluster: peers may report it down")]
    NotLeft,
    /// No peer has acknowledged the member's departure.
    #[error("no peer has acknowledged that this member is leaving: they may report it down")]
    Unheard,
    /// The member had already stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

ifrit_core::debug_as_display!(ShutdownError);

/// Error returned when a member fails to start. Nothing is left running, and the socket and the
/// data directory are released.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// Neither an identity nor a data directory was configured.
    #[error(
        "no identity: call identity(..), data_dir(..) with invite(..) for the first start, or open_cluster(..)"
    )]
    NoIdentity,
    /// The data directory contains no identity and no invite was given, a file is corrupt, or the
    /// certificate has expired.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The port is in use by another process.
    #[error(
        "{0} is already in use: stop the process or member that uses it, or bind to another port (0 picks a free port)"
    )]
    PortInUse(SocketAddr),
    /// The socket could not be created.
    #[error("failed to bind {addr}: {source}")]
    Bind {
        /// The address that could not be bound.
        addr: SocketAddr,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The name or a tag is invalid.
    #[error(transparent)]
    Tags(#[from] TagError),
    /// An initial value has a key that is too long, or the initial values exceed the total size
    /// limit.
    #[error("invalid initial values: {0}")]
    Values(#[source] Refused),
    /// The data directory is locked, unreadable or read-only.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Enrolment failed.
    #[error(transparent)]
    Enrol(EnrolError),
    /// The root certificate does not belong to an open cluster.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The member could not be created because of a problem with its certificate, its key, the
    /// clock or the limits.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// Two handlers have the same kind and topic, or a topic is invalid.
    #[error(transparent)]
    Handlers(#[from] HandlerError),
    /// The event loop's thread could not be started.
    #[error("failed to start the member's thread: {0}")]
    Thread(#[source] io::Error),
    /// The trace file's path is taken by a file that is not a trace.
    #[error("{} exists and is not a recording: record to a different file", .0.display())]
    RecordExists(PathBuf),
    /// The trace file could not be created.
    #[error("failed to create trace file {}: {source}", path.display())]
    Record {
        /// The path of the trace file.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The operating system's random number generator failed.
    #[error("failed to get random bytes from the operating system")]
    NoRandomness,
    /// The runtime is not running, or is shutting down.
    #[error("the async runtime is not running: call start() from within the runtime")]
    NoRuntime,
}

ifrit_core::debug_as_display!(StartError);

impl From<EnrolError> for StartError {
    fn from(error: EnrolError) -> Self {
        use IdentityError::{Expired, NotYetValid};
        match error {
            EnrolError::Store(StoreError::Identity(
                error @ (Expired { .. } | NotYetValid { .. }),
            )) => Self::Identity(error),
            EnrolError::Store(error) => Self::Store(error),
            error => Self::Enrol(error),
        }
    }
}

impl StartError {
    /// Returns `true` if a later start can succeed without any change to this member's configuration or files.
    /// [`Builder::retry_start`](super::Builder::retry_start) retries after such errors.
    pub fn is_transient(&self) -> bool {
        use io::ErrorKind::{QuotaExceeded, ReadOnlyFilesystem, StorageFull};

        match self {
            Self::Identity(IdentityError::Expired { .. } | IdentityError::NotYetValid { .. }) => {
                true
            }
            Self::Enrol(error) => !error.is_permanent(),
            Self::Store(StoreError::Io { source, .. }) | Self::Record { source, .. } => {
                matches!(source.kind(), QuotaExceeded | ReadOnlyFilesystem | StorageFull)
            }
            _ => false,
        }
    }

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
