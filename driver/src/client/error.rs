//! Errors.

pub use crate::{
    driver::inbox::HandlerError,
    enrol::{EnrolError, EnrolErrorKind},
    store::StoreError,
};
pub use ifrit_core::{LinkError, certificate::GrantError};
pub use ifrit_node::{
    BroadcastError, CallError, StreamError, TagError, TopicTooLong, Unfinished, pki::IdentityError,
};

use crate::enrol::OpenError;
use ifrit_core::{ConfigError, Refused};
use ifrit_node::NodeError;
use std::{error::Error, fmt, io, net::SocketAddr, path::Path};

/// Error returned when the member has stopped, because [`Client::stop`](super::Client::stop) or
/// `leave` was called or its runtime shut down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the member has stopped: start a new one")]
pub struct Stopped;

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
    #[error(
        "the CA has revoked this member: enrol again with a new directory and a new invite that repeats its name and roles"
    )]
    Revoked,
    /// The member has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

ifrit_core::debug_as_display!(JoinError);

/// Error returned when a command fails. A failed command has no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// A name or tag is invalid.
    #[error(transparent)]
    Tags(#[from] TagError),
    /// A service is invalid, or the member's roles do not permit it.
    #[error(transparent)]
    #[cfg(feature = "discovery")]
    Registration(#[from] crate::service::RegistrationError),
    /// The data exceeds a limit on its size or number.
    #[error("{what} would exceed the limit of {limit}")]
    TooLarge {
        /// The quantity that is limited, in words, with its unit.
        what: &'static str,
        /// The limit.
        limit: usize,
    },
    /// An address, a certificate or a revocation list is unusable, for the reason in this message.
    #[error("{0}")]
    Invalid(String),
    /// The member has left or stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

/// The reason that an operation on the event loop has not succeeded.
pub(super) enum OperationError {
    /// The operation must be repeated.
    Backpressure,
    Failed(ClientError),
}

impl From<ClientError> for OperationError {
    fn from(error: ClientError) -> Self {
        Self::Failed(error)
    }
}

impl From<Refused> for OperationError {
    fn from(refused: Refused) -> Self {
        match refused {
            Refused::Backpressure => Self::Backpressure,
            Refused::TooLarge { what, limit } => ClientError::TooLarge { what, limit }.into(),
            Refused::Left => ClientError::Stopped(Stopped).into(),
            refused => ClientError::Invalid(refused.to_string()).into(),
        }
    }
}

/// Error returned by [`Client::leave`](super::Client::leave) and
/// [`Client::stop`](super::Client::stop). In either case, the member is no longer running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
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

/// Error returned when a member fails to start. Nothing is left running, and the socket and the
/// data directory are released.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The port is in use by another process.
    #[error(
        "{0} is already in use: stop the process or member that uses it, or bind to another port (0 picks a free port)"
    )]
    PortInUse(SocketAddr),
    /// The socket could not be created for another reason.
    #[error("failed to bind {addr}: {cause}")]
    Bind {
        /// The address that could not be bound.
        addr: SocketAddr,
        /// The underlying I/O error.
        cause: io::Error,
    },
    /// The data directory contains no identity and no invite was given, a file is corrupt, or the
    /// certificate has expired.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The data directory is locked, unreadable or read-only.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Enrolment failed.
    #[error(transparent)]
    Enrol(EnrolError),
    /// The builder's settings, such as its tags, handlers or identity, are missing or invalid.
    #[error(transparent)]
    Config(Box<dyn Error + Send + Sync>),
    /// The operating system or the runtime has failed to provide a thread, a file or random bytes.
    #[error(transparent)]
    System(io::Error),
}

ifrit_core::debug_as_display!(StartError);

impl From<EnrolError> for StartError {
    fn from(error: EnrolError) -> Self {
        use IdentityError::{Expired, NotYetValid};
        match error.into_store_error() {
            Ok(StoreError::Identity(error @ (Expired { .. } | NotYetValid { .. }))) => {
                Self::Identity(error)
            }
            Ok(error) => Self::Store(error),
            Err(error) => Self::Enrol(error),
        }
    }
}

impl StartError {
    /// Returns `true` if a later start can succeed without any change to this member's
    /// configuration or files. [`Builder::retry_start`](super::Builder::retry_start) retries after
    /// such errors.
    pub fn is_transient(&self) -> bool {
        use io::ErrorKind::{QuotaExceeded, ReadOnlyFilesystem, StorageFull};

        match self {
            Self::Identity(IdentityError::Expired { .. } | IdentityError::NotYetValid { .. }) => {
                true
            }
            Self::Enrol(error) => error.is_transient(),
            Self::Store(StoreError::Io { cause, .. }) | Self::System(cause) => {
                matches!(cause.kind(), QuotaExceeded | ReadOnlyFilesystem | StorageFull)
            }
            _ => false,
        }
    }

    pub(super) fn config(error: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self::Config(error.into())
    }

    pub(super) fn system(action: impl fmt::Display, cause: &io::Error) -> Self {
        Self::System(io::Error::new(cause.kind(), format!("failed to {action}: {cause}")))
    }

    pub(super) fn no_runtime() -> Self {
        let message = "the async runtime is not running: call start() from within the runtime";
        Self::System(io::Error::other(message))
    }

    pub(super) fn node(error: NodeError) -> Self {
        match error {
            // The clock has jumped since the identity's dates were checked.
            NodeError::Config(ConfigError::Expired { .. } | ConfigError::NotYetValid { .. }) => {
                Self::System(io::Error::other(error))
            }
            error => Self::config(error),
        }
    }

    pub(super) fn open(error: OpenError) -> Self {
        match error {
            OpenError::Store(error) => Self::Store(error),
            error => Self::config(error),
        }
    }

    pub(super) fn bind(addr: SocketAddr, cause: io::Error) -> Self {
        if cause.kind() == io::ErrorKind::AddrInUse {
            return Self::PortInUse(addr);
        }
        Self::Bind { addr, cause }
    }

    pub(super) fn record(path: &Path, cause: &io::Error) -> Self {
        use io::ErrorKind::*;

        let path = path.display();
        match cause.kind() {
            AlreadyExists => Self::config(format!(
                "{path} exists and is not a recording: record to a different file"
            )),
            NotFound | NotADirectory | IsADirectory | InvalidFilename | PermissionDenied => {
                Self::config(format!("failed to create trace file {path}: {cause}"))
            }
            _ => Self::system(format_args!("create trace file {path}"), cause),
        }
    }
}
