//! Command output: text (coloured on a terminal) or JSON lines.

pub(crate) mod error;
pub(crate) mod parameters;
pub(crate) mod stream;

use self::{error::format_error, stream::Stream};
use anstyle::{AnsiColor, Style};
use comfy_table::{ContentArrangement, Table, presets};
use data_encoding::HEXLOWER;
pub(crate) use ifrit_node::internals::format_duration;
use ifrit_node::internals::is_unprintable;
use serde::Serialize;
use std::{
    fmt,
    time::{Duration, UNIX_EPOCH},
};

/// Style for success.
pub(crate) const GOOD: Style = AnsiColor::Green.on_default();
/// Style for warnings.
pub(crate) const WARN: Style = AnsiColor::Yellow.on_default();
/// Style for errors.
pub(crate) const BAD: Style = AnsiColor::Red.on_default();
/// Style for secondary text.
pub(crate) const DIM: Style = Style::new().dimmed();
/// Style for emphasis.
pub(crate) const BOLD: Style = Style::new().bold();

/// Output sink that prints either text or JSON.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Out {
    json: bool,
}

impl Out {
    pub(crate) fn new(json: bool) -> Self {
        Self { json }
    }

    /// Returns `true` if JSON output was requested.
    pub(crate) fn json(self) -> bool {
        self.json
    }

    /// Prints `value` in JSON mode and `text` otherwise, then flushes stdout.
    pub(crate) fn print(
        self,
        value: &impl Serialize,
        text: impl fmt::Display,
    ) -> anyhow::Result<()> {
        if self.json { self.json_line(value) } else { self.text(text) }
    }

    /// Prints one line per row in JSON mode, and `text` otherwise.
    pub(crate) fn rows(
        self,
        rows: &[impl Serialize],
        text: impl FnOnce() -> String,
    ) -> anyhow::Result<()> {
        if self.json() {
            rows.iter().try_for_each(|row| self.json_line(row))
        } else {
            self.text(text())
        }
    }

    /// Prints a line of JSON.
    pub(crate) fn json_line(self, value: &impl Serialize) -> anyhow::Result<()> {
        let mut line = serde_json::to_vec(value)?;
        line.push(b'\n');
        Ok(Stream::Stdout.write_line(&line)?)
    }

    /// Prints a line of text, stripping colours if stdout is not a terminal.
    pub(crate) fn text(self, text: impl fmt::Display) -> anyhow::Result<()> {
        Ok(Stream::Stdout.write_text(text)?)
    }

    /// Prints an error to stderr, escaping any text supplied by peers. Write errors are ignored, as
    /// there is nowhere left to report them.
    pub(crate) fn error(self, error: &anyhow::Error, exit: u8) {
        let message = format_error(error);
        let line = if self.json {
            serde_json::json!({ "error": message, "exit": exit }).to_string()
        } else {
            format!("{}: {}", paint(BAD.bold(), "error"), sanitise(&message))
        };
        let _ = Stream::Stderr.write_text(line);
    }
}

/// Prints a warning to stderr. Write errors are ignored, as there is nowhere left to report them.
pub(crate) fn warn(text: impl fmt::Display) {
    let _ = Stream::Stderr.write_text(format_args!("warning: {text}"));
}

/// Wraps `text` in the escape codes for `style`.
pub(crate) fn paint(style: Style, text: impl fmt::Display) -> String {
    format!("{style}{text}{style:#}")
}

pub(crate) fn format_ms(ms: u64) -> String {
    format_duration(Duration::from_millis(ms))
}

/// Formats a Unix timestamp in milliseconds as a UTC date and time.
pub(crate) fn timestamp(ms: u64) -> String {
    let at = UNIX_EPOCH.checked_add(Duration::from_secs(ms / 1000)).unwrap_or(UNIX_EPOCH);
    humantime::format_rfc3339_seconds(at).to_string()
}

/// Formats a byte count with a unit.
pub(crate) fn bytes(bytes: f64) -> String {
    match bytes {
        ..1e3 => format!("{bytes:.0} B"),
        ..1e6 => format!("{:.1} kB", bytes / 1e3),
        ..1e9 => format!("{:.1} MB", bytes / 1e6),
        _ => format!("{:.1} GB", bytes / 1e9),
    }
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    HEXLOWER.encode(bytes)
}

/// Renders a table with one style per row. Rows are styled after layout, because escape codes would
/// count towards cell width.
pub(crate) fn table<const N: usize>(
    header: [&str; N],
    rows: impl IntoIterator<Item = ([String; N], Style)>,
) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    table.set_header(header);

    let mut styles = vec![BOLD];
    for (row, style) in rows {
        table.add_row(row);
        styles.push(style);
    }

    let lines = table.lines().zip(styles).map(|(line, style)| paint(style, line.trim()));
    lines.collect::<Vec<_>>().join("\n")
}

/// Renders rows as aligned columns.
pub(crate) fn columns<const N: usize>(rows: impl Iterator<Item = [String; N]>) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    table.add_rows(rows);
    table.lines().map(|line| format!(" {}", line.trim_end())).collect::<Vec<_>>().join("\n")
}

/// Escapes characters in peer-supplied text that could control the terminal.
pub(crate) fn sanitise(text: &str) -> String {
    let mut sanitised = String::new();
    for character in text.chars() {
        if is_unprintable(character) && character != '\n' && character != '\t' {
            sanitised.extend(character.escape_default());
        } else {
            sanitised.push(character);
        }
    }
    sanitised
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_use_at_most_two_units() {
        for (ms, text) in [
            (0, "0 ms"),
            (999, "999 ms"),
            (1_300, "1.3 s"),
            (725_000, "12 min 5 s"),
            (11_520_000, "3 h 12 min"),
            (200_000_000, "2 d 7 h"),
        ] {
            assert_eq!(format_ms(ms), text);
        }
    }

    #[test]
    fn terminal_escapes_from_peers_are_sanitised() {
        let failure = anyhow::anyhow!("the member's handler failed: \u{1b}]0;owned\u{7}");
        assert_eq!(
            sanitise(&format_error(&failure)),
            "the member's handler failed: \\u{1b}]0;owned\\u{7}"
        );
        assert_eq!(sanitise("hi\n\u{1b}[2Jthere\u{9b}"), "hi\n\\u{1b}[2Jthere\\u{9b}");
        assert_eq!(sanitise("live\u{202e}\u{2800}é"), "live\\u{202e}\\u{2800}é");
    }
}
