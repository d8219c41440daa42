//! Error messages and advice for agent startup failures.

use crate::{
    output::{error::bad_input, format_duration},
    settings::{Settings, agent::AgentSettings},
};
use ifrit::error::{EnrolErrorKind, IdentityError, StartError, StoreError};
use ifrit_node::ProblemKind;
use std::io::ErrorKind;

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
        StartError::Bind { addr, cause } => anyhow::Error::new(cause).context(format!(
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
        StartError::Identity(IdentityError::Io { cause, .. })
        | StartError::Store(
            StoreError::Io { cause, .. } | StoreError::Identity(IdentityError::Io { cause, .. }),
        ) => cause.kind() == ErrorKind::PermissionDenied,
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
            "this member's certificate expired {} ago; if the clock is correct, set --ca to the CA's address, or start with a new invite (after the grace period, it must repeat the name and roles)",
            format_duration(*ago)
        ),
        StartError::Enrol(cause) if cause.kind() == EnrolErrorKind::Expired => {
            return format!(
                "{error} Or is this machine's clock wrong? The agent will keep retrying"
            );
        }
        StartError::Enrol(cause) if cause.kind() == EnrolErrorKind::NeedsInvite => {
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
        StartError::System(_) => {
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

/// Returns the problem that a running member would report for the same cause, if that cause is
/// certain.
pub(super) fn problem(error: &StartError) -> Option<ProblemKind> {
    match error {
        StartError::Enrol(cause) => match cause.kind() {
            EnrolErrorKind::Unreachable => Some(ProblemKind::CaUnreachable),
            EnrolErrorKind::NeedsInvite | EnrolErrorKind::Refused => Some(ProblemKind::CaRefused),
            EnrolErrorKind::Expired => Some(ProblemKind::RenewalFailed),
            // After clock skew, for example, either clock may be the wrong one.
            _ => None,
        },
        StartError::Identity(IdentityError::Expired { .. }) => Some(ProblemKind::RenewalFailed),
        StartError::Store(_) | StartError::System(_) => Some(ProblemKind::SaveFailed),
        _ => None,
    }
}

/// Returns an error's message without its numbers, which may be times that change with each
/// attempt.
pub(super) fn kind(error: &StartError) -> String {
    error.to_string().replace(|c: char| c.is_ascii_digit() || c == '.', "")
}

/// Returns `true` if retrying the same command cannot succeed. I/O errors are excluded, since they
/// may be transient.
fn is_bad_input(error: &StartError) -> bool {
    match error {
        StartError::Identity(IdentityError::Io { .. })
        | StartError::Store(StoreError::Identity(IdentityError::Io { .. })) => false,
        StartError::Identity(_)
        | StartError::Store(
            StoreError::Identity(_) | StoreError::Format { .. } | StoreError::Untrusted(_),
        )
        | StartError::Config(_) => true,
        StartError::Enrol(error) => !error.is_transient(),
        _ => false,
    }
}
