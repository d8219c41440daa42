//! Errors of enrolment and renewal.

use crate::store::StoreError;
use ifrit_core::{ClusterId, Wall};
use ifrit_node::{
    internals::format_offset,
    pki::{IdentityError, InviteError},
};
use std::{io, path::PathBuf, time::Duration};

/// An error of an enrolment, a renewal or a check-in. Its message has the details and the remedy.
///
/// The generated key remains in the directory, so if the response was lost, retrying with the same
/// invite yields the same certificate.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct EnrolError(pub(super) Reason);

/// The class of an [`EnrolError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EnrolErrorKind {
    /// The CA is unreachable or timed out.
    Unreachable,
    /// The CA cannot serve the request at the moment, or the platform's token cannot be read.
    Unavailable,
    /// The CA's clock differs from the local one by more than the max clock skew.
    ClockSkew,
    /// The stored certificate has expired, and the CA could not be asked to renew it.
    Expired,
    /// The invite is malformed, unknown, used up or withdrawn.
    InvalidInvite,
    /// The invite or the certificate is too old, unless a clock is wrong.
    NeedsInvite,
    /// The CA has revoked this member.
    Revoked,
    /// The CA has refused the request for another reason.
    Refused,
    /// Any other error, such as an invalid setting or response.
    Other,
}

impl EnrolError {
    /// Returns the class of the error.
    pub fn kind(&self) -> EnrolErrorKind {
        use Reason::*;

        match self.0 {
            Unreachable { .. } => EnrolErrorKind::Unreachable,
            NotYet(_) | TokenFile { .. } | RateLimited | Unavailable => EnrolErrorKind::Unavailable,
            ClockSkew { .. } => EnrolErrorKind::ClockSkew,
            Expired { .. } => EnrolErrorKind::Expired,
            Invite(_) | UnknownInvite | UsedUpInvite | WithdrawnInvite => {
                EnrolErrorKind::InvalidInvite
            }
            ExpiredInvite | NotRenewable | NeedsInvite(_) => EnrolErrorKind::NeedsInvite,
            Revoked => EnrolErrorKind::Revoked,
            OtherWorkload | Refused(_) => EnrolErrorKind::Refused,
            _ => EnrolErrorKind::Other,
        }
    }

    /// Returns `true` if the error depends on a clock, the network or the CA's state, and so may
    /// end by itself. Otherwise, only another invite, directory or setting can help.
    pub fn is_transient(&self) -> bool {
        use Reason::{OtherCluster, Proxy, Revoked, Undialable};

        self.kind() != EnrolErrorKind::InvalidInvite
            && !matches!(self.0, Undialable(_) | Proxy | OtherCluster { .. } | Revoked)
    }

    #[cfg(feature = "driver")]
    pub(crate) fn is_refusal(&self) -> bool {
        self.0.is_refusal()
    }

    #[cfg(feature = "driver")]
    pub(crate) fn into_store_error(self) -> Result<StoreError, Self> {
        match self.0 {
            Reason::Store(error) => Ok(error),
            reason => Err(Self(reason)),
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub(super) enum Reason {
    /// The invite could not be parsed.
    #[error(transparent)]
    Invite(#[from] InviteError),
    /// An advertised address cannot be dialled.
    #[error(transparent)]
    Undialable(#[from] ifrit_core::Undialable),
    /// The CA is unreachable or timed out.
    #[error(
        "cannot reach the CA at {ca}: {cause}; is `ifrit ca serve` running there, and is its TCP port open?"
    )]
    Unreachable {
        /// The CA's address.
        ca: String,
        /// The underlying error.
        cause: io::Error,
    },
    /// `HTTPS_PROXY` is not the URL of an HTTP proxy.
    #[error(
        "HTTPS_PROXY must have the form http://[USER:PASSWORD@]HOST:PORT; to bypass it, add the CA to NO_PROXY"
    )]
    Proxy,
    /// The CA at this address has a different root.
    #[error(
        "the root of the CA at {ca} does not match the invite or fingerprint (or root.pem, once the member has enrolled): \
         that is another CA, one that was restored from a backup with an older key, or a server that intercepts the \
         connection"
    )]
    WrongFingerprint {
        /// The CA's address.
        ca: String,
    },
    /// A certificate is not valid according to the local clock.
    #[error("{0}")]
    Clock(String),
    /// One side has rejected a date, and the CA's clock differs from the local one by more than the
    /// max clock skew.
    #[error(
        "the CA's clock is {} this machine's, so they disagree on which certificates and invites are valid: \
         synchronise the one that is wrong (NTP)",
        format_offset(ca_time.ahead_of(*local_time))
    )]
    ClockSkew {
        /// The time according to the CA.
        ca_time: Wall,
        /// The local time of the request.
        local_time: Wall,
    },
    /// The directory holds a member of one cluster, but the invite is for another cluster.
    #[error(
        "{} holds a member of cluster {stored}, but the invite or root given is for cluster {given}: remove that \
         setting to keep the member, or use a new directory to join the other cluster", dir.display()
    )]
    OtherCluster {
        /// The directory.
        dir: PathBuf,
        /// The cluster of the stored identity.
        stored: ClusterId,
        /// The id of the other cluster, in hex.
        given: String,
    },
    /// The stored certificate has expired, and the CA could not be asked to renew it.
    #[error("this member's certificate expired {} s ago, and renewing it failed: {cause}", ago.as_secs())]
    Expired {
        /// Time since the certificate expired.
        ago: Duration,
        /// The temporary error that prevented the renewal.
        cause: Box<Self>,
    },
    /// The CA never issued this invite, or has since deleted it.
    #[error("unknown invite (it may be too old or belong to another CA): request a new one")]
    UnknownInvite,
    /// The invite has expired.
    #[error("the invite has expired: request a new one")]
    ExpiredInvite,
    /// The invite has reached its usage limit.
    #[error("the invite has been used up: request a new one")]
    UsedUpInvite,
    /// The operator has withdrawn the invite.
    #[error("the invite has been withdrawn: request a new one")]
    WithdrawnInvite,
    /// This machine or member has sent too many requests.
    #[error("the CA is rate-limiting requests from this machine: try again in a minute")]
    RateLimited,
    /// The certificate cannot be renewed, because its grace period has ended or the CA does not
    /// know it.
    #[error(
        "the certificate cannot be renewed (its grace period has ended, or this CA does not know it): start again with a new invite that repeats the member's name and roles"
    )]
    NotRenewable,
    /// The certificate cannot be renewed, and the CA has refused the invite too, with this error.
    #[error("the certificate cannot be renewed, and the invite does not help: {0}")]
    NeedsInvite(Box<Self>),
    /// The CA has an internal problem, such as a full disk.
    #[error("the CA is currently unable to issue certificates: check its log")]
    Unavailable,
    /// The CA has revoked this member.
    #[error(
        "the CA has revoked this member: enrol again with a new directory and a new invite that repeats its name and roles"
    )]
    Revoked,
    /// The token's file cannot be read.
    #[error("failed to read the token from {}: {cause}.", path.display())]
    TokenFile {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        cause: io::Error,
    },
    /// The member's key and its token belong to different workloads.
    #[error(
        "this member's key belongs to another workload than its token: restart it to enrol anew"
    )]
    OtherWorkload,
    /// The CA may accept the request later.
    #[error("{0}.")]
    NotYet(String),
    /// The CA rejected the request for another reason.
    #[error("the CA rejected the request: {0}")]
    Refused(String),
    /// The server is not an Ifrit CA.
    #[error("the server at {ca} is not an Ifrit CA: {what}")]
    Malformed {
        /// The server's address.
        ca: String,
        /// Description of the problem.
        what: String,
    },
    /// The CA's response does not contain a valid identity.
    #[error("invalid identity in the CA's response: {0}")]
    Identity(IdentityError),
    /// Writing to the directory failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl Reason {
    /// Returns `true` if retrying the same call will probably succeed soon.
    pub(super) fn is_temporary(&self) -> bool {
        matches!(
            self,
            Self::Unreachable { .. }
                | Self::NotYet(_)
                | Self::TokenFile { .. }
                | Self::RateLimited
                | Self::Unavailable
                | Self::Expired { .. }
        )
    }

    /// Returns `true` if the CA has received the request, and refused it for a lasting reason.
    pub(super) fn is_refusal(&self) -> bool {
        matches!(
            self,
            Self::ClockSkew { .. }
                | Self::UnknownInvite
                | Self::ExpiredInvite
                | Self::UsedUpInvite
                | Self::WithdrawnInvite
                | Self::NotRenewable
                | Self::NeedsInvite(_)
                | Self::Revoked
                | Self::OtherWorkload
                | Self::Refused(_)
        )
    }

    /// Returns `true` if a renewal may have failed because the CA does not accept the certificate.
    /// That includes a rate limit: renewals with such a certificate count against the limit of
    /// their source address, whereas enrolments do not.
    pub(super) fn may_be_unrenewable(&self) -> bool {
        matches!(self, Self::NotRenewable | Self::RateLimited)
    }

    /// Returns the error to report if this one occurred with an invite, after a renewal had failed
    /// with `renewal`.
    ///
    /// An unusable invite is not a permanent error here. It is often left over from the first
    /// start, and the next renewal may succeed, for example once the clocks are correct.
    pub(super) fn after_renewal(self, renewal: Self) -> Self {
        if !matches!(self, Self::UnknownInvite | Self::UsedUpInvite | Self::WithdrawnInvite) {
            return self;
        }

        match renewal {
            Self::NotRenewable => Self::NeedsInvite(Box::new(self)),
            other => other,
        }
    }
}
