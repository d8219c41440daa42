//! Prints text that may come from a file, and so must not control the terminal.

use ifrit_node::internals::{escaped, is_unprintable};
use serde::Serialize;

/// Prints one line on standard output.
pub(super) fn line(text: &str) {
    anstream::println!("{}", escaped(text));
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
    anstream::println!("{}", String::from_iter(text.chars().map(escape)));
}

/// Prints an error on standard error.
pub(crate) fn error(text: &str) {
    anstream::eprintln!("error: {}", Vec::from_iter(text.lines().map(escaped)).join("\n"));
}
