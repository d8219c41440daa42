//! Error messages and advice for agent startup failures.

use crate::{
    output::{error::bad_input, format_duration},
    settings::{Settings, agent::AgentSettings},
};
use ifrit::error::StartError;
use ifrit_core::ConfigError;
use ifrit_driver::{
    enrol::{EnrolError, OpenError},
    store::StoreError,
};
use ifrit_node::{NodeError, ProblemKind, pki::IdentityError};
use std::{
    io::ErrorKind,
    mem::{Discriminant, discriminant},
};

pub(super) fn explain_start(error: StartError, settings: &AgentSettings) -> anyhow::Error {
    let dir = settings.dir().display();
    match error {
        StartError::Identity(IdentityError::Missing(_)) => bad_input(format!(
            "{dir} contains no identity: use --join @FILE with an invite from `ifrit ca invite`, or --token-file. (`ifrit ca issue` creates an \
             identity without an invite; --open FILE joins a cluster without a CA.)"
        )),
        StartError::PortInUse(addr) => anyhow::anyhow!(
            "{addr} is already in use: stop the other process, or choose another port with --listen (0 picks a free port)"
        ),
        StartError::Bind { addr, source } => anyhow::Error::new(source).context(format!(
            "failed to listen on {addr}: --listen must be an address of this machine"
        )),
        error if is_permission_denied(&error) => anyhow::anyhow!(
            "{error}: the agent runs as user {uid}, which must own its directory: run `chown -R {uid} {dir}`",
            uid = rustix::process::geteuid().as_raw()
        ),
        error if is_bad_input(&error) => bad_input(error.to_string()),
        error => error.into(),
    }
}

fn is_permission_denied(error: &StartError) -> bool {
    match error {
        StartError::Identity(IdentityError::Io { source, .. })
        | StartError::Store(
            StoreError::Io { source, .. } | StoreError::Identity(IdentityError::Io { source, .. }),
        ) => source.kind() == ErrorKind::PermissionDenied,
        _ => false,
    }
}

/// Returns the message for a [transient](StartError::is_transient) failure.
pub(super) fn transient_message(error: &StartError) -> String {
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
        StartError::Enrol(EnrolError::Expired { .. }) => {
            return format!(
                "{error} Or is this machine's clock wrong? The agent will keep retrying"
            );
        }
        StartError::Enrol(
            EnrolError::ExpiredInvite | EnrolError::NotRenewable | EnrolError::NeedsInvite(_),
        ) => {
            return format!(
                "{error}. The agent reads an invite only when it starts; until it is restarted, it will keep retrying \
                 in case the clocks are wrong"
            );
        }
        StartError::Store(_) => {
            return format!(
                "{error}. The agent will start once disk space is available, or once the clock has passed the \
                 epochs that it has reserved, which takes a minute unless the clock was set back"
            );
        }
        StartError::Record { .. } => {
            return format!("{error}. The agent will start once disk space is available");
        }
        _ => {
            let sentence = error.to_string();
            let stop = if sentence.ends_with(['.', '?']) { "" } else { "." };
            return format!("{sentence}{stop} The agent will keep retrying");
        }
    };

    format!(
        "is this machine's clock wrong? {clock_symptom}. The agent will wait until the clock is corrected"
    )
}

/// Returns the problem that a running member would report for the same cause, if that cause is certain.
pub(super) fn problem(error: &StartError) -> Option<ProblemKind> {
    match error {
        StartError::Enrol(EnrolError::Unreachable { .. }) => Some(ProblemKind::CaUnreachable),
        // Either clock may be the wrong one.
        StartError::Enrol(EnrolError::ClockSkew { .. }) => None,
        StartError::Enrol(error) if error.is_refusal() => Some(ProblemKind::CaRefused),
        StartError::Enrol(EnrolError::Expired { .. })
        | StartError::Identity(IdentityError::Expired { .. }) => Some(ProblemKind::RenewalFailed),
        StartError::Store(_) | StartError::Record { .. } => Some(ProblemKind::SaveFailed),
        _ => None,
    }
}

/// Identifies the kind of an error, regardless of its details.
pub(super) fn kind(
    error: &StartError,
) -> (Discriminant<StartError>, Option<Discriminant<EnrolError>>) {
    let cause = if let StartError::Enrol(cause) = error { Some(discriminant(cause)) } else { None };
    (discriminant(error), cause)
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
            | OpenError::OtherCluster(_),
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
        | StartError::RecordExists(_) => true,
        StartError::Record { source, .. } => matches!(
            source.kind(),
            ErrorKind::NotFound
                | ErrorKind::NotADirectory
                | ErrorKind::IsADirectory
                | ErrorKind::InvalidFilename
                | ErrorKind::PermissionDenied
        ),
        StartError::Enrol(error) => error.is_permanent(),
        _ => false,
    }
}
