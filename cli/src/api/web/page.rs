//! The HTML of the page. The templates escape text of peers.

use super::{
    rings::{self, Ring},
    timeline, traffic,
};
use crate::{
    api::model::{
        MemberRow, PastRow,
        text::{label, mark, short, tags},
    },
    output::{bytes, span, span_ms},
};
use data_encoding::BASE64;
use ifrit_core::{crypto::hash, view::State};
use ifrit_node::Sample;
use maud::{DOCTYPE, Markup, PreEscaped, html};
use std::collections::BTreeMap;

/// Members in the list. Those that are not live come first.
const LISTED: usize = 500;
/// Events in the list.
const EVENTS: usize = 60;
/// Seconds between two reloads.
const RELOAD: u32 = 5;

const STYLE: &str = include_str!("style.css");

/// The content of the page.
#[derive(Debug)]
pub(super) struct Seen {
    pub(super) members: Vec<MemberRow>,
    /// Oldest first.
    pub(super) past: Vec<PastRow>,
    pub(super) rings: Vec<Ring>,
    pub(super) all_rings: u8,
    pub(super) network: String,
    pub(super) traffic: traffic::Log,
    pub(super) sample: Sample,
}

fn style() -> String {
    format!("{}{STYLE}", rings::STYLE)
}

/// The hash of the style, which the page's security policy allows.
pub(super) fn style_hash() -> String {
    format!("sha256-{}", BASE64.encode(&hash(b"", &[style().as_bytes()])))
}

pub(super) fn page(seen: &Seen) -> String {
    let me = seen.members.iter().find(|row| row.me);
    let name = me.map_or_else(|| short(&seen.sample.me.to_string()).to_owned(), label);
    let names: BTreeMap<&str, &MemberRow> = seen.members.iter().map(|row| (row.id.as_str(), row)).collect();
    let called = |id: &str| names.get(id).map_or_else(|| short(id).to_owned(), |row| label(row));
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                meta http-equiv="refresh" content=(RELOAD);
                title { "Ifrit: " (name) }
                style { (PreEscaped(style())) }
            }
            body {
                main {
                    (head(seen, &name))
                    section { h2 { "Members" } (members(seen)) }
                    section { h2 { "Accusations and rebuttals" } figure { (timeline::picture(&seen.past, called)) } (events(seen)) }
                    section { h2 { "Traffic" } div.pair { figure { (traffic::picture(&seen.traffic)) } (purposes(&seen.sample)) } }
                    section { h2 { "Rings" } (pictures(seen)) }
                    footer { p.soft { "This page reloads every " (RELOAD) " s. ifrit " (env!("CARGO_PKG_VERSION")) } }
                }
            }
        }
    };
    page.into_string()
}

fn head(seen: &Seen, name: &str) -> Markup {
    let sample = &seen.sample;
    html! {
        header {
            h1 { (name) }
            p.soft {
                code { (sample.me) } " · network " code { (seen.network) } " · "
                @if !sample.joined { "not joined yet" } @else if sample.unconfirmed { "joined, not confirmed yet" } @else { "joined" }
                " · up " (span(sample.uptime))
            }
            ul.tiles {
                @for (state, count) in State::ALL.into_iter().zip(sample.states) {
                    @let state = state.as_str();
                    @if count > 0 || state == "live" || state == "down" {
                        li class={ "tile " (state) } { span.count { (count) } " " span.what { (mark(state)) " " (state) } }
                    }
                }
                li.tile { span.count { (sample.agreeing) " of " (sample.neighbours) } " " span.what { "neighbours have the same view" } }
                li.tile { span.count { (span(sample.digest_age)) } " " span.what { "since the last change" } }
            }
        }
    }
}

fn members(seen: &Seen) -> Markup {
    let of = |good: bool| seen.members.iter().filter(move |row| (row.state == "live") == good);
    let shown = of(false).chain(of(true)).take(LISTED);
    html! {
        div.scroll { table {
            thead { tr { th { "Member" } th { "Id" } th { "State" } th.n { "Since" } th.n { "Round trip" } th { "Addresses" } th { "Tags" } } }
            tbody {
                @for row in shown {
                    tr {
                        td { (row.name.as_deref().unwrap_or("")) @if row.me { " (this agent)" } }
                        td { code title=(row.id) { (short(&row.id)) } }
                        td class={ "state " (row.state) } { (mark(&row.state)) " " (row.state) }
                        td.n { (span_ms(row.state_age_ms)) }
                        td.n { @if let Some(ms) = row.rtt_ms { (format!("{ms:.2} ms")) } @else { "–" } }
                        td { @for addr in &row.addrs { (addr) " " } }
                        td { (tags(row)) }
                    }
                }
            }
        } }
        @if seen.members.len() > LISTED { p.soft { "and " (seen.members.len() - LISTED) " more members: `ifrit members` lists all" } }
    }
}

fn events(seen: &Seen) -> Markup {
    let events = seen.past.iter().rev().filter_map(|row| Some((row, row.event.member.as_deref()?)));
    html! {
        details {
            summary { "The last events" }
            ol { @for (row, member) in events.take(EVENTS) { li { (timeline::what(row, member)) } } }
        }
    }
}

fn pictures(seen: &Seen) -> Markup {
    let me = seen.sample.me.to_string();
    html! {
        @if seen.rings.is_empty() {
            p.calm { "There are too many members to draw." }
        } @else {
            p.soft { "Each live member watches the next live one, clockwise." }
            div.rings { @for ring in &seen.rings { figure { (ring.picture(&me)) } } }
            p.legend {
                @for state in ["live", "accused", "down", "degraded", "left"] {
                    span.key { span class={ "sign " (state) } { (mark(state)) } (state) }
                }
            }
            @if usize::from(seen.all_rings) > seen.rings.len() {
                p.soft { (seen.rings.len()) " of " (seen.all_rings) " rings" }
            }
        }
    }
}

/// Bytes since the start, by purpose.
fn purposes(sample: &Sample) -> Markup {
    let application = [
        ("requests", sample.node.app.request_bytes_out, sample.node.app.request_bytes_in),
        ("streams", sample.node.app.stream_bytes_out, sample.node.app.stream_bytes_in),
        ("broadcasts", sample.node.app.broadcast_bytes_out, sample.node.app.broadcast_bytes_in),
    ];
    let core = sample.core.sent.each().into_iter().zip(sample.core.received.each());
    let core = core.map(|((purpose, sent), (_, received))| (purpose, sent, received));
    let rows = core.chain(application).filter(|(_, sent, received)| sent + received > 0);
    html! {
        table {
            thead { tr { th { "Since the start" } th.n { "Sent" } th.n { "Received" } } }
            tbody {
                @for (purpose, sent, received) in rows {
                    tr { td { (purpose) } td.n { (bytes(sent as f64)) } td.n { (bytes(received as f64)) } }
                }
                tr { td { "all UDP, with QUIC and TLS" } td.n { (bytes(sample.node.transport.bytes_out as f64)) } td.n { (bytes(sample.node.transport.bytes_in as f64)) } }
            }
        }
    }
}
