//! Error messages and advice for agent startup failures.

use crate::{
    output::{error::bad_input, format_duration},
    settings::{Settings, agent::AgentSettings},
};
use ifrit_core::ConfigError;
use ifrit_driver::{
    enrol::{EnrolError, OpenError},
    store::StoreError,
};
use ifrit_node::{NodeError, pki::IdentityError};
use ifrit_tokio::error::StartError;
use std::{
    io,
    mem::{Discriminant, discriminant},
};

pub(super) fn explain_start(error: StartError, settings: &AgentSettings) -> anyhow::Error {
    let dir = settings.dir().display();
    match error {
        StartError::Identity(IdentityError::Missing(_)) => bad_input(format!(
            "{dir} contains no identity: use --join @FILE with an invite from `ifrit ca invite`, or --token-file. (`ifrit ca issue` creates an \
             identity without an invite; --open FILE joins a network without a CA.)"
        )),
        StartError::PortInUse(addr) => anyhow::anyhow!(
            "{addr} is already in use: stop the other process, or choose another port with --listen (0 picks a free port)"
        ),
        StartError::Bind { addr, source } => anyhow::Error::new(source).context(format!(
            "failed to listen on {addr}: --listen must be an address of this machine"
        )),
        error if is_bad_input(&error) => bad_input(error.to_string()),
        error => error.into(),
    }
}

/// Returns the message for a transient failure, such as a wrong clock, an unreachable CA or a full
/// disk.
pub(super) fn transient_message(error: &StartError) -> Option<String> {
    let clock_symptom = match error {
        StartError::Identity(IdentityError::NotYetValid { ahead, .. }) => {
            format!(
                "this member's certificate becomes valid in {}; if the clock is correct, the CA's was ahead, and the CA must be reachable to replace it",
                format_duration(*ahead)
            )
        }
        StartError::Identity(IdentityError::Expired { ago, .. }) => format!(
            "this member's certificate expired {} ago; if the clock is correct, set --ca to the CA's address, or start with a new invite",
            format_duration(*ago)
        ),
        StartError::Enrol(EnrolError::Clock(symptom)) => symptom.clone(),
        StartError::Enrol(EnrolError::Expired { .. }) => {
            return Some(format!(
                "{error} Or is this machine's clock wrong? The agent will keep retrying"
            ));
        }
        StartError::Enrol(cause) if cause.is_temporary() => {
            return Some(format!("{error} The agent will keep retrying"));
        }
        // After a minute, the clock has passed all epochs reserved by the previous run.
        StartError::Store(StoreError::Io { source, .. }) if is_full(source) => {
            return Some(format!(
                "{error}. The agent will start once disk space is available, or in a minute regardless"
            ));
        }
        StartError::Record { source, .. } if is_full(source) => {
            return Some(format!("{error}. The agent will start once disk space is available"));
        }
        _ => return None,
    };

    Some(format!(
        "is this machine's clock wrong? {clock_symptom}. The agent will wait until the clock is corrected"
    ))
}

/// Identifies the kind of an error, regardless of its details.
pub(super) fn kind(
    error: &StartError,
) -> (Discriminant<StartError>, Option<Discriminant<EnrolError>>) {
    let cause = if let StartError::Enrol(cause) = error { Some(discriminant(cause)) } else { None };
    (discriminant(error), cause)
}

fn is_full(error: &io::Error) -> bool {
    use io::ErrorKind::{QuotaExceeded, ReadOnlyFilesystem, StorageFull};
    matches!(error.kind(), QuotaExceeded | ReadOnlyFilesystem | StorageFull)
}

/// Returns `true` if retrying the same command cannot succeed. I/O errors are excluded, since they
/// may be transient.
fn is_bad_input(error: &StartError) -> bool {
    match error {
        StartError::Identity(IdentityError::Io { .. })
        | StartError::Store(StoreError::Identity(IdentityError::Io { .. })) => false,
        StartError::Identity(_)
        | StartError::Open(
            OpenError::Pem(_)
            | OpenError::Root(_)
            | OpenError::NotOpen(_)
            | OpenError::OtherNetwork(_),
        )
        | StartError::Store(
            StoreError::Identity(_)
            | StoreError::Newer { .. }
            | StoreError::Older { .. }
            | StoreError::Untrusted(_),
        )
        | StartError::Node(NodeError::Config(
            ConfigError::Revoked(_) | ConfigError::NoEpochLeft(_),
        ))
        | StartError::RecordExists(_)
        | StartError::Record { .. } => true,
        StartError::Enrol(error) => matches!(
            error,
            EnrolError::Invite(_)
                | EnrolError::WrongFingerprint { .. }
                | EnrolError::UnknownInvite
                | EnrolError::ExpiredInvite
                | EnrolError::ExhaustedInvite
                | EnrolError::Revoked
                | EnrolError::NotRenewable
                | EnrolError::OtherNetwork { .. }
                | EnrolError::Proxy
                | EnrolError::Refused(_)
                | EnrolError::WithdrawnInvite
        ),
        _ => false,
    }
}
