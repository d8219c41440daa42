//! Errors and exit codes.

use std::{fmt, io};

/// Invalid input, which a retry cannot fix. Maps to exit code 2; all other errors map to exit
/// code 1.
#[derive(Debug)]
pub(crate) struct BadInput(String);

impl fmt::Display for BadInput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for BadInput {}

/// Creates a [`BadInput`] error. The message should state the problem and how to fix it.
pub(crate) fn bad_input(message: impl Into<String>) -> anyhow::Error {
    BadInput(message.into()).into()
}

/// Describes a failure to read a file that the operator has named. It is bad input unless the
/// system is at fault.
pub(crate) fn unreadable(file: impl fmt::Display, error: &io::Error) -> anyhow::Error {
    use io::ErrorKind::{IsADirectory, NotADirectory, NotFound, PermissionDenied};

    let message = format!("failed to read {file}: {error}");
    let is_misplaced =
        matches!(error.kind(), IsADirectory | NotADirectory | NotFound | PermissionDenied);
    if is_misplaced || error.raw_os_error().is_none() {
        bad_input(message)
    } else {
        anyhow::Error::msg(message)
    }
}

pub(crate) fn exit_code(error: &anyhow::Error) -> u8 {
    if error.chain().any(|cause| cause.is::<BadInput>()) { 2 } else { 1 }
}

/// Formats an error and its causes on one line, skipping causes whose text is already included.
pub(crate) fn format_error(error: &anyhow::Error) -> String {
    let mut text = String::new();
    for cause in error.chain().map(ToString::to_string) {
        if !text.contains(&cause) {
            text = if text.is_empty() { cause } else { format!("{text}: {cause}") };
        }
    }
    text
}

/// Returns `true` if the reader closed the output pipe, as in `ifrit members | head`. This is not a
/// failure.
pub(crate) fn is_broken_pipe(error: &anyhow::Error) -> bool {
    error
        .chain()
        .filter_map(|cause| cause.downcast_ref::<std::io::Error>())
        .any(|cause| cause.kind() == std::io::ErrorKind::BrokenPipe)
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::Context;
    use ifrit_driver::store::StoreError;

    #[test]
    fn exit_code_is_two_only_for_bad_input() {
        let nested = Err::<(), _>(bad_input("no such member"))
            .context("while explaining")
            .expect_err("value is an error");
        assert_eq!(exit_code(&nested), 2);
        assert_eq!(exit_code(&anyhow::anyhow!("port in use")), 1);
    }

    #[test]
    fn error_message_includes_each_cause_once() {
        let cause = std::io::Error::other("disk full");
        let error =
            anyhow::Error::new(StoreError::Io { path: "dir".into(), cause }).context("saving");
        assert_eq!(format!("{error:#}"), "saving: dir: disk full");
        assert_eq!(format_error(&error), "saving: dir: disk full");
    }
}
