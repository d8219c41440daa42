//! The reasons that a link cannot be opened.

use serde::{Deserialize, Serialize};

/// The reason that there is no link to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum LinkError {
    /// The member is unknown, down or revoked, or has left.
    #[error("it is not live")]
    NotLive,
    /// The member advertises no address, and has not dialled in.
    #[error("it advertises no address")]
    NoAddress,
    /// The local host cannot send to the address, for example because it has no socket of that
    /// family.
    #[error("this host cannot send to its address")]
    Unroutable,
    /// No handshake completed in time.
    #[error("the handshake timed out")]
    TimedOut,
    /// The peer refused or closed the connection.
    #[error("the connection was refused")]
    Refused,
    /// Another member is at the address, or one side rejected the other's certificate.
    #[error("another member responded, or a certificate was rejected")]
    Authentication,
    /// The member has violated the protocol within the last minute, so it is not dialled (R22).
    #[error("it has violated the protocol within the last minute")]
    Penalised,
    /// Too many dials are waiting to start.
    #[error("too many dials are pending")]
    Busy,
    /// The local member is leaving, so it opens no more links.
    #[error("this member is leaving")]
    Leaving,
    /// The peer has refused the connection. It claims to have a link to another process that uses
    /// the local member's identity.
    #[error("it says that it is already linked to this member")]
    Duplicate,
}
