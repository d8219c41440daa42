//! Output: text, with colours on a terminal, or lines of JSON.

pub(crate) mod error;
pub(crate) mod parameters;

use self::error::in_words;
use anstyle::{AnsiColor, Style};
use comfy_table::{ContentArrangement, Table, presets};
use data_encoding::HEXLOWER;
use ifrit_node::misleads;
use serde::Serialize;
use std::{
    fmt,
    io::Write,
    time::{Duration, UNIX_EPOCH},
};

/// Something good.
pub(crate) const GOOD: Style = AnsiColor::Green.on_default();
/// Something to check.
pub(crate) const WARN: Style = AnsiColor::Yellow.on_default();
/// Something bad.
pub(crate) const BAD: Style = AnsiColor::Red.on_default();
/// Something less important.
pub(crate) const DIM: Style = Style::new().dimmed();
/// Something more important.
pub(crate) const BOLD: Style = Style::new().bold();

/// Prints text or JSON.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Out {
    json: bool,
}

impl Out {
    pub(crate) fn new(json: bool) -> Self {
        Self { json }
    }

    /// Whether the user wants JSON.
    pub(crate) fn json(self) -> bool {
        self.json
    }

    /// Prints `value` as a line of JSON, or `text`, at once.
    pub(crate) fn print(self, value: &impl Serialize, text: impl fmt::Display) -> anyhow::Result<()> {
        if self.json { self.json_line(value) } else { self.text(text) }
    }

    /// Prints a line of JSON.
    pub(crate) fn json_line(self, value: &impl Serialize) -> anyhow::Result<()> {
        let mut line = serde_json::to_vec(value)?;
        line.push(b'\n');
        let mut stdout = std::io::stdout().lock();
        stdout.write_all(&line)?;
        Ok(stdout.flush()?)
    }

    /// Prints a line of text, without colours if stdout is no terminal.
    pub(crate) fn text(self, text: impl fmt::Display) -> anyhow::Result<()> {
        let mut stdout = anstream::stdout().lock();
        writeln!(stdout, "{text}")?;
        Ok(stdout.flush()?)
    }

    /// Prints an error on stderr. It may contain text of other members. If printing fails, nobody could read
    /// about it.
    pub(crate) fn error(self, error: &anyhow::Error, exit: u8) {
        let _ = if self.json {
            writeln!(std::io::stderr(), "{}", serde_json::json!({ "error": in_words(error), "exit": exit }))
        } else {
            writeln!(anstream::stderr(), "{}: {}", paint(BAD.bold(), "error"), harmless(&in_words(error)))
        };
    }
}

/// `text` in a style.
pub(crate) fn paint(style: Style, text: impl fmt::Display) -> String {
    format!("{style}{text}{style:#}")
}

/// A time in at most two units: `1.3 s`, `12 min 5 s`, `3 h 12 min`.
pub(crate) fn span(span: Duration) -> String {
    let (ms, s) = (span.as_millis(), span.as_secs());
    match s {
        0 => format!("{ms} ms"),
        1..60 => format!("{:.1} s", span.as_secs_f64()),
        60..3600 => format!("{} min {} s", s / 60, s % 60),
        3600..86_400 => format!("{} h {} min", s / 3600, s / 60 % 60),
        _ => format!("{} d {} h", s / 86_400, s / 3600 % 24),
    }
}

pub(crate) fn span_ms(ms: u64) -> String {
    span(Duration::from_millis(ms))
}

/// A date and time, in UTC.
pub(crate) fn when(ms: u64) -> String {
    let at = UNIX_EPOCH.checked_add(Duration::from_secs(ms / 1000)).unwrap_or(UNIX_EPOCH);
    humantime::format_rfc3339_seconds(at).to_string()
}

/// A size with its unit.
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

/// A table with a style for each line. Escape codes inside cells would count as width.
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

/// Rows in aligned columns.
pub(crate) fn columns<const N: usize>(rows: impl Iterator<Item = [String; N]>) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    table.add_rows(rows);
    table.lines().map(|line| format!(" {}", line.trim_end())).collect::<Vec<_>>().join("\n")
}

/// Text of another member without characters that could control the terminal.
pub(crate) fn harmless(text: &str) -> String {
    let escape = |c: char| misleads(c) && c != '\n' && c != '\t';
    text.chars()
        .flat_map(|c| if escape(c) { c.escape_default().collect::<Vec<_>>() } else { vec![c] })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_are_short_and_readable() {
        for (ms, text) in [
            (0, "0 ms"),
            (999, "999 ms"),
            (1_300, "1.3 s"),
            (725_000, "12 min 5 s"),
            (11_520_000, "3 h 12 min"),
            (200_000_000, "2 d 7 h"),
        ] {
            assert_eq!(span_ms(ms), text);
        }
    }

    #[test]
    fn text_from_peers_cannot_control_the_terminal() {
        let failure = anyhow::anyhow!("the member's handler failed: \u{1b}]0;owned\u{7}");
        assert_eq!(harmless(&in_words(&failure)), "the member's handler failed: \\u{1b}]0;owned\\u{7}");
        assert_eq!(harmless("hi\n\u{1b}[2Jthere\u{9b}"), "hi\n\\u{1b}[2Jthere\\u{9b}");
        assert_eq!(harmless("live\u{202e}\u{2800}é"), "live\\u{202e}\\u{2800}é");
    }
}
