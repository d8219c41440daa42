//! Prints text that may come from a file, and so must not control the terminal.

use ifrit_node::internals::{escaped, is_unprintable};
use serde::Serialize;
use std::{
    fmt::Display,
    io::{ErrorKind, Write},
    path::Path,
};

/// Prints text that is already escaped, and may have colours. Exits if that fails.
pub(super) fn styled(text: &str) {
    match anstream::stdout().write_all(text.as_bytes()) {
        // A reader such as `head` has seen enough, but the files must still be written.
        Err(failure) if failure.kind() != ErrorKind::BrokenPipe => {
            error(&format!("standard output: {failure}"));
            std::process::exit(2);
        }
        _ => {}
    }
}

/// Prints one line on standard output.
pub(super) fn line(text: &str) {
    styled(&(escaped(text) + "\n"));
}

/// Prints a text of several lines on standard output.
pub(super) fn lines(text: &str) {
    text.split('\n').for_each(line);
}

/// Prints a value as one line of JSON.
pub(super) fn json(value: &impl Serialize) {
    // serde_json escapes only the control characters of ASCII.
    let escape = |c: char| match is_unprintable(c) {
        true => c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")).collect(),
        false => String::from(c),
    };
    let text = serde_json::to_string(value).expect("plain data always serialises");
    styled(&(String::from_iter(text.chars().map(escape)) + "\n"));
}

/// Returns a message that begins with the file that it concerns.
pub(super) fn about(file: &Path, message: impl Display) -> String {
    format!("{}: {message}", file.display())
}

/// Prints an error on standard error.
pub(crate) fn error(text: &str) {
    _ = writeln!(
        anstream::stderr(),
        "error: {}",
        Vec::from_iter(text.lines().map(escaped)).join("\n")
    );
}
