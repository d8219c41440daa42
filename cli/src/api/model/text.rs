//! Text formatting of members and events.

pub(crate) use super::ids::{node, short};

use super::{agent::AboutRow, event::EventRow, member::MemberRow};
use crate::output::{BAD, DIM, GOOD, WARN, format_ms, paint, sanitise};
use anstyle::Style;
use ifrit::discovery::Health;
use ifrit_core::view::State;
use ifrit_node::internals::{EventKind, some_of};
use std::{
    collections::BTreeMap,
    time::{Duration, UNIX_EPOCH},
};

pub(crate) fn tags(row: &MemberRow) -> String {
    // Quote raw tags in a foreign format, so that they cannot be mistaken for decoded tags.
    if row.tags.is_empty() && row.declared_name.is_none() {
        return if row.raw_tags.is_empty() {
            String::new()
        } else {
            format!("\"{}\"", row.raw_tags)
        };
    }

    let tags: Vec<_> = row.tags.iter().map(|(key, value)| format!("{key}={value}")).collect();
    tags.join(" ")
}

fn declared(row: &MemberRow) -> Option<String> {
    row.declared_name.as_ref().map(|name| format!("{name:?}"))
}

pub(crate) fn roles(row: &MemberRow) -> String {
    row.roles.iter().map(String::as_str).collect::<Vec<_>>().join(",")
}

/// Returns the member's attested name, or its declared name in quotes, or else its short id.
pub(crate) fn label(row: &MemberRow) -> String {
    row.name.clone().or_else(|| declared(row)).unwrap_or_else(|| short(&row.id).to_owned())
}

/// Returns a key that sorts `web-9` before `web-10`, and ignores the quotes of a declared name.
pub(crate) fn sort_key(name: &str) -> Vec<(String, u64)> {
    let mut rest = name.trim_matches('"');
    let mut key = Vec::new();

    while !rest.is_empty() {
        let text_len = rest.find(|c: char| c.is_ascii_digit()).unwrap_or(rest.len());
        let (text, tail) = rest.split_at(text_len);
        let digits_len = tail.find(|c: char| !c.is_ascii_digit()).unwrap_or(tail.len());
        let (digits, tail) = tail.split_at(digits_len);

        key.push((text.to_lowercase(), digits.parse().unwrap_or_default()));
        rest = tail;
    }
    key
}

/// The display names of a set of members.
pub(crate) struct Names<'a>(BTreeMap<&'a str, &'a MemberRow>);

impl<'a> Names<'a> {
    pub(crate) fn new(rows: &'a [MemberRow]) -> Self {
        Self(rows.iter().map(|row| (row.id.as_str(), row)).collect())
    }

    pub(crate) fn of(&self, id: &str) -> String {
        self.0.get(id).map_or_else(|| short(id).to_owned(), |row| label(row))
    }

    /// Returns a member's state, with its cause or the relay on which it depends.
    pub(crate) fn state(&self, row: &MemberRow) -> String {
        match &row.relay {
            Some(relay) => format!("{} via {}", row.state, self.of(relay)),
            None => row.state_and_cause(),
        }
    }
}

/// Returns the time since a member was last heard, its loss and its round-trip time, with a dash
/// for each that is unknown.
pub(crate) fn reachability(row: &MemberRow) -> [String; 3] {
    let cells = [
        row.heard_ms.map(|ms| format!("{} ago", format_ms(ms))),
        row.loss_percent.map(|percent| format!("{percent} %")),
        row.rtt_ms.map(|ms| format!("{ms:.2} ms")),
    ];
    cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned()))
}

/// Counts members by state, and names those that are not live: `3 members: 2 live, 1 down (web-2)`.
pub(crate) fn tally(rows: &[MemberRow]) -> String {
    let mut states = BTreeMap::<_, Vec<String>>::new();
    for row in rows {
        // The flag in the key sorts the live members first.
        let is_notable = !row.is_healthy();
        states.entry((is_notable, &row.state)).or_default().push(label(row));
    }

    let counts = states.into_iter().map(|((is_notable, state), mut names)| {
        names.sort_by_cached_key(|name| sort_key(name));
        let named = if is_notable { format!(" ({})", some_of(&names)) } else { String::new() };
        format!("{} {state}{named}", names.len())
    });

    match rows.len() {
        0 => "0 members".to_owned(),
        1 => format!("1 member: {}", String::from_iter(counts)),
        count => format!("{count} members: {}", Vec::from_iter(counts).join(", ")),
    }
}

/// Returns a line for each of the agent's first few problems, each after a line break.
pub(crate) fn warnings(about: &AboutRow) -> String {
    const LISTED: usize = 5;

    let not_ready =
        (!about.joined).then(|| "this agent is not ready, so its view is incomplete".to_owned());
    let problems = about.problems.iter().take(LISTED).map(|row| sanitise(&row.message));
    let more = about.problems.len().checked_sub(LISTED).filter(|more| *more > 0);
    let more = more.map(|more| format!("{more} more problems are in the agent's log"));

    let lines = not_ready.into_iter().chain(problems).chain(more);
    lines.map(|line| format!("\n{}", paint(WARN, format_args!("warning: {line}")))).collect()
}

/// Returns a symbol for the state, so that states are distinguishable without colour.
pub(crate) fn mark(state: State) -> char {
    match state {
        State::Live => '●',
        State::Accused => '◐',
        State::Left => '○',
        State::Down | State::Expired | State::Revoked | State::Remembered => '✗',
    }
}

pub(crate) fn member_style(row: &MemberRow) -> Style {
    match row.state() {
        Some(State::Live) => GOOD,
        Some(State::Left) => DIM,
        Some(State::Accused | State::Expired) => WARN,
        Some(State::Down | State::Revoked | State::Remembered) | None => BAD,
    }
}

pub(crate) fn health_style(health: Health) -> Style {
    match health {
        Health::Passing => GOOD,
        Health::Pending | Health::Stale | Health::Maintenance => WARN,
        Health::Critical | Health::Down | Health::Unknown => BAD,
    }
}

pub(crate) fn event_style(row: &EventRow) -> Style {
    use EventKind::*;

    if let Some(instance) = row.instance.as_ref().filter(|_| row.removed != Some(true)) {
        return health_style(instance.health);
    }
    match row.kind() {
        Some(Joined | Up | Rebutted | Cleared | Resolved) => GOOD,
        Some(Left | Updated | ValuesChanged | Restarted) => DIM,
        Some(Down | Revoked) => BAD,
        _ if row.event == EventRow::WATCHING => DIM,
        _ => WARN,
    }
}

pub(crate) fn ring_list(rings: &[u8]) -> String {
    let rings: Vec<_> = rings.iter().map(u8::to_string).collect();
    rings.join(", ")
}

/// Formats an event as a line of `ifrit monitor` output.
pub(crate) fn event(row: &EventRow, is_verbose: bool) -> String {
    let at = row.at_ms.map(|ms| UNIX_EPOCH + Duration::from_millis(ms));
    let at = at.map(|at| humantime::format_rfc3339_millis(at).to_string()).unwrap_or_default();

    let style = event_style(row);
    let fields = if is_verbose { protocol_fields(row) } else { String::new() };
    let kind = paint(DIM, format!("event={}{fields}", row.event));

    format!("{} {} {kind}", paint(DIM, at), paint(style, sentence(row)))
}

/// Returns an event as a sentence that is safe to print.
pub(crate) fn sentence(row: &EventRow) -> String {
    sanitise(&row.message)
}

/// Returns the ring and the epoch of an event, each with a leading space.
pub(crate) fn protocol_fields(row: &EventRow) -> String {
    let ring = row.evidence.as_ref().map(|evidence| format!(" ring={}", evidence.ring));
    let epoch = row.epoch.map(|epoch| format!(" epoch={epoch}"));
    ring.into_iter().chain(epoch).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_sort_by_their_numbers() {
        let mut names = ["web-10", "\"web-2\"", "db", "web-9", "Web-1"];
        names.sort_by_key(|name| sort_key(name));
        assert_eq!(names, ["db", "Web-1", "\"web-2\"", "web-9", "web-10"]);
    }
}
