//! CA error types.

use super::{DATABASE_FILE, OVERLAP_MIN, tokens::TokenError};
use ifrit_core::{MemberId, certificate::GrantError};
use ifrit_driver::{host::Untrusted, store::ROOT_FILE};
use ifrit_node::pki::{AuthorityError, CsrError};
use std::{
    io,
    path::{Path, PathBuf},
    time::Duration,
};

/// Error returned by CA operations. The failed operation has no effect. The message has the details
/// and the remedy.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct CaError(#[doc(hidden)] pub Reason);

/// The class of a [`CaError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CaErrorKind {
    /// The directory contains no CA.
    Missing,
    /// The directory already contains a CA.
    Exists,
    /// The CA is in use by another process.
    Busy,
    /// No member or invite has this id or name.
    NotFound,
    /// The CA does not allow the operation with these arguments.
    Invalid,
    /// The operation must wait, for example for the end of a rotation.
    NotYet,
    /// The database is damaged, has an unsupported format, or cannot be trusted.
    Unusable,
    /// Reading or writing the CA's files has failed.
    Storage,
}

/// The exact cause of a [`CaError`].
#[derive(Debug, thiserror::Error)]
pub enum Reason {
    /// The directory contains no CA.
    #[error("{} contains no CA: specify the CA's directory, restore {DATABASE_FILE} from a backup, or create a new CA with `ifrit ca init --dir {}`", .0.display(), .0.display())]
    Missing(PathBuf),
    /// The directory already contains a CA.
    #[error("{} already contains a CA: use it, or choose another directory", .0.display())]
    Exists(PathBuf),
    /// The CA is in use by another process.
    #[error("the CA in {} is in use by another process", .0.display())]
    Busy(PathBuf),
    /// The database has a format that this version does not support.
    #[error("the CA in {} has the unsupported format {format}: run the version of Ifrit that wrote it; nothing was changed", dir.display())]
    Format {
        /// The CA's directory.
        dir: PathBuf,
        /// The database's format.
        format: u8,
    },
    /// The directory cannot be read or written.
    #[error("{}: {cause}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The underlying I/O error.
        cause: io::Error,
    },
    /// The database is corrupt or cannot be written.
    #[error("CA database error: {0}; {advice}", advice = advise(.0.as_ref()))]
    Database(Box<dyn std::error::Error + Send + Sync>),
    /// The database file is damaged or empty.
    #[error("{} is damaged ({reason}): restore it from a backup, which `ifrit ca serve --check --dir BACKUP` verifies; nothing was changed", path.display())]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The database has been replaced by that of another cluster, or by a backup from before a
    /// rotation.
    #[error("the database in {} belongs to another cluster than {ROOT_FILE}, or has an earlier key, so members would refuse \
             this CA: restore a backup that has the latest key, or remove {ROOT_FILE} if no member uses that root; nothing \
             was changed", .0.display())]
    WrongKey(PathBuf),
    /// A database record is invalid.
    #[error("the CA database is corrupt ({0}): restore {DATABASE_FILE} from a backup")]
    Damaged(&'static str),
    /// The parameters, the root or the key are invalid.
    #[error(transparent)]
    Authority(AuthorityError),
    /// The maximum number of invites has been reached.
    #[error(
        "limit of {} invites reached, and each is kept for {} days after it expires: wait for that, \
         and create fewer invites with more uses",
        super::INVITES_MAX,
        super::INVITE_RETENTION.as_secs() / 86_400
    )]
    TooManyInvites,
    /// The CA has never issued a certificate to this member.
    #[error(
        "no certificate found for member {0}: the CA knows only IDs and attested names, not names set with `agent --name`; look up the ID with `ifrit members`, or list all IDs with `ifrit ca list`; `ifrit ca revoke --unknown` accepts any full ID"
    )]
    NoMember(String),
    /// The ID prefix or the name matches more than one member.
    #[error("{0} matches multiple members: use a longer prefix of the ID (see `ifrit ca list`)")]
    Ambiguous(String),
    /// The operation must wait, because members may hold names or revocations that the database
    /// lacks.
    #[error(
        "this CA has been restored or moved: run its service for a minute, so that members can check in, and try again"
    )]
    Restored,
    /// The name or a role is invalid.
    #[error(transparent)]
    Grant(GrantError),
    /// An invite with a name allows more than one use.
    #[error("a name identifies a single member, so its invite can have only one use")]
    SharedName,
    /// A member that can still renew its certificate has the name.
    #[error("member {member} already has the name {name}: if it will not return, revoke it first")]
    NameOfMember {
        /// The name.
        name: String,
        /// The member that has it.
        member: MemberId,
    },
    /// An open invite has the name.
    #[error(
        "invite {invite} already grants the name {name}: withdraw it first with `ifrit ca uninvite`"
    )]
    NameOfInvite {
        /// The name.
        name: String,
        /// The ID of the invite.
        invite: String,
    },
    /// The certificate lifetime is shorter than this minimum.
    #[error(
        "the certificate lifetime must be at least {} s, because the clocks of this cluster's members may differ by a \
         quarter of that; a cluster with a shorter `--lease` allows less clock skew", .0.as_secs()
    )]
    ShortLifetime(Duration),
    /// Another local user controls the directory or the database.
    #[error(transparent)]
    Untrusted(Untrusted),
    /// The previous root rotation is still in progress.
    #[error("the root was rotated recently: the next rotation must wait")]
    Rotating(Duration),
    /// The overlap is too short for members to renew.
    #[error("the overlap must be at least {} s, so that every member has time to renew", OVERLAP_MIN.as_secs())]
    ShortOverlap,
    /// The root has expired, so only a rotation is possible.
    #[error(
        "the cluster's root has expired by this machine's clock: replace it with `ifrit ca rotate --overlap 30d`"
    )]
    RootExpired,
    /// The key belongs to a revoked member.
    #[error("this key belongs to a revoked member: generate a new key")]
    RevokedKey,
    /// No invite with this ID exists.
    #[error(
        "invite {0} not found: list the invites with `ifrit ca invites`. A trust rule is removed from its file, and `ifrit ca revoke --invite rule:ID` revokes its members"
    )]
    NoInvite(String),
}

/// Reason for rejecting a certificate request. A rejected request has no effect.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The CA never issued this invite, or has since deleted it.
    #[error("unknown invite")]
    UnknownInvite,
    /// The invite has expired.
    #[error("the invite has expired: request a new one")]
    ExpiredInvite,
    /// The invite has no uses left.
    #[error("the invite has been used up: request a new one")]
    UsedUpInvite,
    /// The operator has withdrawn the invite.
    #[error("the invite was withdrawn: request a new one")]
    WithdrawnInvite,
    /// The member has been revoked, so no more certificates are issued for its key.
    #[error("this member was revoked: enrol with a new key and a new invite")]
    Revoked,
    /// The certificate request is invalid.
    #[error(transparent)]
    Csr(#[from] CsrError),
    /// The certificate was not issued by this CA, does not match the key, or is past its grace
    /// period.
    #[error(
        "renewal requires a member certificate that is valid or within its grace period, and its key"
    )]
    NotRenewable,
    /// The platform's token is invalid.
    #[error(transparent)]
    Token(#[from] TokenError),
    /// A workload has sent a request without its token.
    #[error(
        "this member enrolled with a platform's token, and needs a fresh one to renew: set --token-file"
    )]
    NeedsToken,
    /// The workload is bound to another key.
    #[error(
        "this workload has already enrolled with another key: if that key is lost, replace the workload"
    )]
    OtherKey,
    /// The key belongs to another member than the token's workload.
    #[error("this key belongs to another workload")]
    OtherWorkload,
    /// The applicant may not take over this name.
    #[error(
        "the name {0} belongs to an invite or its member, another rule or namespace, or a workload whose token is no older: see `ifrit ca list`"
    )]
    NameTaken(String),
    /// An internal CA error occurred.
    #[error("the CA is currently unable to issue certificates: {0}")]
    Ca(CaError),
}

impl From<CaError> for Refusal {
    fn from(error: CaError) -> Self {
        Self::Ca(error)
    }
}

fn advise(error: &(dyn std::error::Error + 'static)) -> String {
    match error.downcast_ref() {
        Some(redb::Error::Io(cause)) if cause.kind() != io::ErrorKind::InvalidData => {
            DISK_ADVICE.into()
        }
        Some(redb::Error::PreviousIo | redb::Error::DatabaseClosed) => DISK_ADVICE.into(),
        _ => format!("if the database is corrupt, restore {DATABASE_FILE} from a backup"),
    }
}

const DISK_ADVICE: &str = "check the disk; the CA recovers once it works again";

macro_rules! database_errors {
    ($($error:ident),*) => {$(
        // Hidden, so that redb is not a public dependency.
        #[doc(hidden)]
        impl From<redb::$error> for CaError {
            fn from(error: redb::$error) -> Self {
                Self(Reason::Database(Box::new(redb::Error::from(error))))
            }
        }
    )*};
}
database_errors!(CommitError, DatabaseError, StorageError, TableError, TransactionError);

impl From<AuthorityError> for CaError {
    fn from(error: AuthorityError) -> Self {
        Self(Reason::Authority(error))
    }
}

impl From<Untrusted> for CaError {
    fn from(error: Untrusted) -> Self {
        Self(Reason::Untrusted(error))
    }
}

impl CaError {
    /// Returns the class of the error.
    pub fn kind(&self) -> CaErrorKind {
        use Reason::*;

        match self.0 {
            Missing(_) => CaErrorKind::Missing,
            Exists(_) => CaErrorKind::Exists,
            Busy(_) => CaErrorKind::Busy,
            NoMember(_) | NoInvite(_) => CaErrorKind::NotFound,
            Authority(_)
            | Ambiguous(_)
            | Grant(_)
            | SharedName
            | NameOfMember { .. }
            | NameOfInvite { .. }
            | ShortLifetime(_)
            | ShortOverlap
            | RootExpired
            | RevokedKey => CaErrorKind::Invalid,
            Restored | Rotating(_) | TooManyInvites => CaErrorKind::NotYet,
            Format { .. } | Corrupt { .. } | Damaged(_) | WrongKey(_) | Untrusted(_) => {
                CaErrorKind::Unusable
            }
            Io { .. } | Database(_) => CaErrorKind::Storage,
        }
    }

    /// Returns `true` if the same operation can succeed later.
    pub fn is_transient(&self) -> bool {
        matches!(self.kind(), CaErrorKind::Busy | CaErrorKind::NotYet | CaErrorKind::Storage)
    }

    pub(super) fn io(path: &Path) -> impl FnOnce(io::Error) -> Self + use<> {
        let path = path.to_path_buf();
        move |cause| Self(Reason::Io { path, cause })
    }

    pub(super) fn damaged(record: &'static str) -> Self {
        Self(Reason::Damaged(record))
    }

    pub(super) fn grant(error: GrantError) -> Self {
        Self(Reason::Grant(error))
    }
}
