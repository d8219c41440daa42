//! Writes a scenario as a person would: one key per line, each action inline, and no defaults.

use super::Scenario;
use serde::Serialize;
use toml::{Spanned, de::DeValue, ser::ValueSerializer};

/// The keys that are written as `[table]`, or as `[[table]]` if they are lists.
const TABLES: &[&str] =
    &["groups", "cluster_params", "ca", "links", "site", "adversary", "at", "expect"];

pub(super) fn to_toml(scenario: &Scenario) -> String {
    // The inline form has every value as it is to be written, and the keys in the order of the
    // fields.
    let mut inline = String::new();
    scenario.serialize(ValueSerializer::new(&mut inline)).expect("all keys are strings");
    let root = DeValue::parse(&inline).expect("the serialiser writes valid TOML");

    let line = |(key, value): (&str, &Spanned<DeValue<'_>>)| {
        format!("{key} = {}\n", &inline[value.span()])
    };
    let lines = |table| entries(table).into_iter().map(line).collect::<String>();

    let mut keys = String::new();
    let mut tables = String::new();
    for (key, value) in entries(&root) {
        if !TABLES.contains(&key) {
            keys += &line((key, value));
        } else if let Some(list) = value.get_ref().as_array() {
            tables.extend(list.iter().map(|table| format!("\n[[{key}]]\n{}", lines(table))));
        } else if !entries(value).is_empty() {
            tables += &format!("\n[{key}]\n{}", lines(value));
        }
    }
    keys + &tables
}

/// Returns the entries of a table in the order in which they were written.
fn entries<'a>(table: &'a Spanned<DeValue<'a>>) -> Vec<(&'a str, &'a Spanned<DeValue<'a>>)> {
    let table = table.get_ref().as_table().into_iter().flatten();
    let mut entries: Vec<_> = table.map(|(key, value)| (key.get_ref().as_ref(), value)).collect();
    entries.sort_by_key(|(_, value)| value.span().start);
    entries
}
