//! Why an agent does not start, and what to do.

use crate::{
    output::{error::bad_input, span},
    settings::{Settings, agent::AgentSettings},
};
use ifrit_core::config::ConfigError;
use ifrit_node::{
    NodeError,
    enrol::{EnrolError, OpenError},
    pki::IdentityError,
    store::StoreError,
};
use ifrit_tokio::StartError;
use std::io;

pub(super) fn explain_start(error: StartError, settings: &AgentSettings) -> anyhow::Error {
    let dir = settings.dir().display();
    match error {
        StartError::Identity(IdentityError::Missing(_)) => bad_input(format!(
            "{dir} contains no identity: use --join @FILE with an invite from `ifrit ca invite`. (`ifrit ca issue` creates an \
             identity without an invite; --open FILE joins a network without a CA.)"
        )),
        StartError::PortInUse(addr) => anyhow::anyhow!(
            "{addr} is in use: stop the other process, or choose another port with --listen (0 takes any free port)"
        ),
        StartError::Bind { addr, source } => anyhow::Error::new(source)
            .context(format!("cannot listen on {addr}: --listen needs an address of this machine")),
        error if is_bad_input(&error) => bad_input(error.to_string()),
        error => error.into(),
    }
}

/// The message for a failure that may pass by itself: a wrong clock, a CA that does not answer, a full disk.
pub(super) fn that_may_pass(error: &StartError) -> Option<String> {
    let why = match error {
        StartError::Identity(IdentityError::NotYetValid { ahead, .. }) => {
            format!("this member's certificate becomes valid in {}", span(*ahead))
        }
        StartError::Identity(IdentityError::Expired { ago, .. }) => format!(
            "this member's certificate expired {} ago; if the clock is right, use another directory and a new invite",
            span(*ago)
        ),
        StartError::Enrol(EnrolError::Clock(why)) => why.clone(),
        StartError::Enrol(EnrolError::Unreachable { .. }) => {
            return Some(format!("{error} The agent keeps trying"));
        }
        // After a minute the clock has passed all epochs that the last run reserved.
        StartError::Store(StoreError::Io { source, .. }) if is_full(source) => {
            return Some(format!(
                "{error}. The agent starts when the disk has room, or in a minute without it"
            ));
        }
        _ => return None,
    };
    Some(format!("is this machine's clock wrong? {why}. The agent waits until the clock is set"))
}

/// Whether the cause is a full or read-only disk.
pub(super) fn is_unwritable(error: &anyhow::Error) -> bool {
    error.chain().filter_map(|cause| cause.downcast_ref()).any(is_full)
}

fn is_full(error: &io::Error) -> bool {
    use io::ErrorKind::{QuotaExceeded, ReadOnlyFilesystem, StorageFull};
    matches!(error.kind(), QuotaExceeded | ReadOnlyFilesystem | StorageFull)
}

/// Whether the same command will fail again. A disk that cannot be read may come back.
fn is_bad_input(error: &StartError) -> bool {
    match error {
        StartError::Identity(IdentityError::Io { .. })
        | StartError::Store(StoreError::Identity(IdentityError::Io { .. })) => false,
        StartError::Identity(_)
        | StartError::Open(OpenError::Pem(_) | OpenError::Root(_) | OpenError::NotOpen(_))
        | StartError::Store(StoreError::Identity(_) | StoreError::Newer { .. })
        | StartError::Node(NodeError::Config(ConfigError::Revoked(_) | ConfigError::NoEpochLeft(_)))
        | StartError::RecordExists(_)
        | StartError::Record { .. } => true,
        StartError::Enrol(error) => matches!(
            error,
            EnrolError::Invite(_)
                | EnrolError::WrongFingerprint { .. }
                | EnrolError::UnknownInvite
                | EnrolError::ExpiredInvite
                | EnrolError::UsedUpInvite
                | EnrolError::Revoked
                | EnrolError::WithdrawnInvite
        ),
        _ => false,
    }
}
