//! Errors of the CA.

use super::{DATABASE_FILE, OVERLAP_MIN};
use crate::pki::authority::{AuthorityError, CsrError};
use std::{
    io,
    path::{Path, PathBuf},
    time::Duration,
};

/// Why the CA cannot do something. Nothing was changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CaError {
    /// The directory contains no CA.
    #[error("{} holds no CA: make one with `ifrit ca init --dir {}`", .0.display(), .0.display())]
    Missing(PathBuf),
    /// The directory contains a CA already.
    #[error("{} holds a CA already: use it, or choose another directory", .0.display())]
    Exists(PathBuf),
    /// Another process uses the CA.
    #[error("the CA in {} is in use by another process", .0.display())]
    Busy(PathBuf),
    /// The directory cannot be read or written.
    #[error("{}: {source}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The database is damaged or cannot be written.
    #[error("the CA's database: {0}; if it is damaged, restore {DATABASE_FILE} from a backup")]
    Database(#[source] Box<redb::Error>),
    /// A record is invalid.
    #[error("the CA's database is damaged ({0}): restore {DATABASE_FILE} from a backup")]
    Damaged(&'static str),
    /// The parameters, the root or the key are invalid.
    #[error(transparent)]
    Authority(#[from] AuthorityError),
    /// Too many invites are valid.
    #[error(
        "{} invites are valid already: wait until some expire, or make one with more uses",
        super::INVITES_MAX
    )]
    TooManyInvites,
    /// The CA has never issued a certificate to this member.
    #[error(
        "the CA has no certificate of a member {0}. It knows ids only: `ifrit members` shows them beside the names, `ifrit ca list` all"
    )]
    NoMember(String),
    /// Several members' ids start with this text.
    #[error("{0} matches several members: give more digits (`ifrit ca list`)")]
    Ambiguous(String),
    /// The revocation list is full.
    #[error(
        "{} revoked members have unexpired certificates: wait until some expire, or make a new network with \
         shorter certificates (`--cert-lifetime`)",
        ifrit_core::limits::REVOKED_MAX
    )]
    TooManyRevoked,
    /// An earlier change of root is not finished.
    #[error("this network's root has just followed another one: the next must wait")]
    Rotating(Duration),
    /// The overlap is too short for members to renew.
    #[error("an overlap is at least {} s: every member renews within it", OVERLAP_MIN.as_secs())]
    ShortOverlap,
    /// The member with this key is revoked.
    #[error("the member with this key was revoked: a new member needs a new key")]
    RevokedKey,
    /// The CA knows no such invite.
    #[error("there is no invite {0}: `ifrit ca invites` lists them")]
    NoInvite(String),
}

/// Why a member gets no certificate. Nothing was changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The CA never issued this invite, or has forgotten it.
    #[error("the CA does not know this invite")]
    UnknownInvite,
    /// The invite has expired.
    #[error("the invite has expired: ask for a new one")]
    ExpiredInvite,
    /// The invite was used as often as allowed.
    #[error("the invite is used up: ask for a new one")]
    UsedUpInvite,
    /// The operator has withdrawn the invite.
    #[error("the invite was withdrawn: ask for a new one")]
    WithdrawnInvite,
    /// The member is revoked, and its key gets no more certificates.
    #[error("this member was revoked: enrol with a new key and a new invite")]
    Revoked,
    /// The certificate request is invalid.
    #[error(transparent)]
    Csr(#[from] CsrError),
    /// The certificate is not a current one of this CA, or does not belong to this key.
    #[error("only a member's current certificate can be renewed, by its own key")]
    NotRenewable,
    /// The CA itself has a problem.
    #[error("the CA cannot issue now: {0}")]
    Ca(#[from] CaError),
}

impl<E: Into<redb::Error>> From<E> for CaError {
    fn from(error: E) -> Self {
        Self::Database(Box::new(error.into()))
    }
}

impl CaError {
    pub(super) fn io(path: &Path) -> impl FnOnce(io::Error) -> Self + use<> {
        let path = path.to_path_buf();
        move |source| Self::Io { path, source }
    }
}
