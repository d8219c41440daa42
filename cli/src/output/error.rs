//! Errors, and their exit codes.

use std::fmt;

/// Wrong input: a retry does not help. Exit code 2. All other errors have exit code 1.
#[derive(Debug)]
pub(crate) struct BadInput(String);

impl fmt::Display for BadInput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for BadInput {}

/// A [`BadInput`] with a message that says what is wrong, and what to do.
pub(crate) fn bad_input(message: impl Into<String>) -> anyhow::Error {
    BadInput(message.into()).into()
}

pub(crate) fn exit_code(error: &anyhow::Error) -> u8 {
    if error.chain().any(|cause| cause.is::<BadInput>()) { 2 } else { 1 }
}

/// An error and its causes, on one line. Many errors contain the text of their cause: it appears once.
pub(crate) fn in_words(error: &anyhow::Error) -> String {
    let mut text = String::new();
    for cause in error.chain().map(ToString::to_string) {
        if !text.contains(&cause) {
            text = if text.is_empty() { cause } else { format!("{text}: {cause}") };
        }
    }
    text
}

/// Whether the reader of the output has stopped reading, as in `ifrit members | head`. That is no failure.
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
    use ifrit_node::enrol::EnrolError;

    #[test]
    fn the_exit_code_is_two_for_bad_input_and_else_one() {
        let deep =
            Err::<(), _>(bad_input("no such member")).context("while explaining").expect_err("an error");
        assert_eq!(exit_code(&deep), 2);
        assert_eq!(exit_code(&anyhow::anyhow!("port in use")), 1);
    }

    #[test]
    fn an_error_names_each_cause_once() {
        let source = std::io::Error::other("connection refused");
        let error =
            anyhow::Error::new(EnrolError::Unreachable { ca: "a:1".into(), source }).context("no luck");
        let text = in_words(&error);
        assert!(text.starts_with("no luck: cannot reach the CA at a:1"), "{text}");
        assert_eq!(text.matches("connection refused").count(), 1, "{text}");
    }
}
