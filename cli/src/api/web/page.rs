//! HTML rendering of the page. The templates escape peer-supplied text.

use super::{
    rings::{self, Ring},
    timeline::{self, Entry, Timeline},
    traffic,
};
use crate::{
    api::model::{
        MemberRow, ProblemRow,
        text::{Names, label, mark, node, reachability, roles, short, sort_key, tags, tally},
    },
    output::{bytes, format_duration, format_ms},
};
use data_encoding::BASE64;
use ifrit::discovery::{Catalog, Completeness, Health};
use ifrit_core::{crypto::hash, view::State};
use ifrit_driver::metrics::MetricsSample;
use maud::{DOCTYPE, Html, html};

/// Maximum number of members, and of service instances, to list. Unhealthy ones come first.
const MEMBERS_MAX: usize = 500;
/// Maximum number of events to list.
pub(super) const EVENTS: usize = 60;
/// Maximum number of problems to list.
const PROBLEMS_MAX: usize = 10;
/// Refresh interval in seconds.
const RELOAD: u32 = 5;

const STYLE: &str = include_str!("style.css");

/// Snapshot of the data shown on the page.
#[derive(Debug)]
pub(super) struct Snapshot {
    /// Sorted by name.
    pub(super) members: Vec<MemberRow>,
    pub(super) problems: Vec<ProblemRow>,
    /// Recent events, newest first.
    pub(super) events: Vec<Entry>,
    pub(super) timeline: Timeline,
    pub(super) catalog: Catalog,
    pub(super) rings: Vec<Ring>,
    pub(super) all_rings: u8,
    pub(super) cluster: String,
    pub(super) traffic: traffic::Log,
    pub(super) sample: MetricsSample,
}

/// The page's URL, which holds the token and the state of the sections that can be folded.
#[derive(Clone, Copy, Debug)]
pub(super) struct Location<'a> {
    pub(super) token: Option<&'a str>,
    has_events: bool,
    pub(super) has_rings: bool,
}

impl<'a> Location<'a> {
    pub(super) fn parse(query: &'a str) -> Self {
        let has = |flag| query.split('&').any(|pair| pair == flag);
        Self {
            token: query.split('&').find_map(|pair| pair.strip_prefix("token=")),
            has_events: has("events"),
            has_rings: has("rings"),
        }
    }

    fn url(self) -> String {
        let token = self.token.map(|token| format!("token={token}"));
        let flags = [self.has_events.then_some("events"), self.has_rings.then_some("rings")];
        let pairs = token.as_deref().into_iter().chain(flags.into_iter().flatten());
        format!("/?{}", Vec::from_iter(pairs).join("&"))
    }
}

/// Renders the title of a section that can be folded, as a link to the page with it `toggled`.
fn fold(id: &str, title: &str, is_open: bool, toggled: Location<'_>) -> Html {
    html! {
        a.fold id=(id) href={ (toggled.url()) "#" (id) } aria-expanded=(if is_open { "true" } else { "false" }) {
            (if is_open { "▾ " } else { "▸ " }) (title)
        }
    }
}

fn style() -> String {
    format!("{}{STYLE}", rings::STYLE)
}

/// Returns the stylesheet's hash for the Content Security Policy.
pub(super) fn style_hash() -> String {
    format!("sha256-{}", BASE64.encode(&hash(b"", &[style().as_bytes()])))
}

pub(super) fn page(snapshot: &Snapshot, location: Location<'_>) -> String {
    let me = snapshot.members.iter().find(|row| row.me);
    let name = me.map_or_else(|| short(&snapshot.sample.me.to_string()).to_owned(), label);
    let names = Names::new(&snapshot.members);

    let Location { has_events, has_rings, .. } = location;
    let toggled_events = Location { has_events: !has_events, ..location };
    let toggled_rings = Location { has_rings: !has_rings, ..location };

    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                // Without the URL, some browsers would only scroll to the fragment.
                meta http-equiv="refresh" content={ (RELOAD) "; url=" (location.url()) };
                title { "Ifrit: " (name) }
                style { (Html::from_already_escaped(style())) }
            }
            body {
                main {
                    (head(snapshot, &name))
                    section { h2 { "Members" } (members(snapshot, &names)) }
                    section { h2 { "Services" } (services(&snapshot.catalog)) }
                    section {
                        h2 { "Accusations and rebuttals" }
                        figure { (timeline::render(&snapshot.timeline, |id| names.of(id))) }
                        p { (fold("events", "Recent events", has_events, toggled_events)) }
                        @if has_events { (events(snapshot)) }
                    }
                    section {
                        h2 { "Traffic" }
                        div.pair {
                            figure { (traffic::render(&snapshot.traffic)) }
                            (purposes(&snapshot.sample))
                        }
                    }
                    section {
                        h2 { (fold("rings", "Rings", has_rings, toggled_rings)) }
                        @if has_rings { (ring_diagrams(snapshot)) }
                    }
                    footer {
                        p.soft {
                            "This page reloads every " (RELOAD) " s. ifrit "
                            (env!("CARGO_PKG_VERSION"))
                        }
                    }
                }
            }
        }
    };
    page.into_string()
}

fn head(snapshot: &Snapshot, name: &str) -> Html {
    let sample = &snapshot.sample;
    html! {
        header {
            h1 { (name) }
            p.conclusion { (tally(&snapshot.members)) }
            @if !snapshot.problems.is_empty() {
                ul.problems {
                    @for problem in snapshot.problems.iter().take(PROBLEMS_MAX) {
                        li { "⚠ " (problem.message) }
                    }
                }
            }
            p.soft {
                code { (sample.me) } " · cluster " code { (snapshot.cluster) } " · "
                (sample.readiness)
                @if sample.unconfirmed && sample.readiness == ifrit::Readiness::Ready {
                    ", not confirmed yet"
                }
                " · up " (format_duration(sample.uptime))
            }
            ul.tiles {
                @for (state, count) in State::ALL.into_iter().zip(sample.states) {
                    @if count > 0 || state == State::Live || state == State::Down {
                        li class={ "tile " (state) } {
                            span.count { (count) } " "
                            span.what { (mark(state)) " " (state) }
                        }
                    }
                }
                li.tile {
                    span.count { (sample.agreeing) " of " (sample.neighbours) } " "
                    span.what { "neighbours have the same view" }
                }
                li.tile {
                    span.count { (format_duration(sample.digest_age)) } " "
                    span.what { "since the last change" }
                }
            }
        }
    }
}

fn members(snapshot: &Snapshot, names: &Names<'_>) -> Html {
    let by_liveness =
        |is_live: bool| snapshot.members.iter().filter(move |row| row.is_healthy() == is_live);
    let shown = by_liveness(false).chain(by_liveness(true)).take(MEMBERS_MAX);
    let shows_declared_name =
        shown.clone().any(|row| row.name.is_none() && row.declared_name.is_some());

    html! {
        div.scroll { table {
            thead { tr {
                th { "Member" } th { "State" }
                th.n { "Since" } th.n { "Heard" } th.n { "Loss" } th.n { "Round trip" }
                th { "Addresses" } th { "Roles" } th { "Declared tags" } th { "Id" }
            } }
            tbody {
                @for row in shown {
                    tr {
                        td { (label(row)) @if row.me { " (this agent)" } }
                        td class={ "state " (row.state) } { (mark(row.state().unwrap_or(State::Down))) " " (names.state(row)) }
                        td.n { (format_ms(row.state_age_ms)) }
                        @for cell in reachability(row) { td.n { (cell) } }
                        td { @for addr in &row.addrs { (addr) " " } }
                        td { (roles(row)) }
                        td { (tags(row)) }
                        td { code title=(row.id) { (short(&row.id)) } }
                    }
                }
            }
        } }
        @if shows_declared_name {
            p.soft {
                "A name in quotes is only declared by the member itself, and any member can declare any name. "
                "A name without quotes is in the member's certificate, so the certificate authority has attested it."
            }
        }
        @if snapshot.members.len() > MEMBERS_MAX {
            p.soft {
                "and " (snapshot.members.len() - MEMBERS_MAX)
                " more members: run `ifrit members` for the full list"
            }
        }
    }
}

fn services(catalog: &Catalog) -> Html {
    let mut instances = Vec::from_iter(catalog.all());
    instances.sort_by_cached_key(|instance| {
        (instance.is_passing(), instance.service.clone(), sort_key(&instance.node))
    });
    let count = instances.len();

    // Each health borrows the colour and symbol of a member state.
    let state = |health| match health {
        Health::Passing => State::Live,
        Health::Pending | Health::Stale => State::Accused,
        Health::Maintenance => State::Left,
        Health::Critical | Health::Down | Health::Unknown => State::Down,
    };

    html! {
        @if catalog.completeness() != Completeness::Complete {
            p.soft { "Instances may be missing: " (catalog.completeness()) "." }
        }
        @if count == 0 {
            p.calm { "No service is registered." }
        } @else {
            div.scroll { table {
                thead { tr {
                    th { "Service" } th { "Member" } th { "Health" } th { "Address" } th { "Tags" }
                } }
                tbody {
                    @for instance in instances.iter().take(MEMBERS_MAX) {
                        tr {
                            td { (instance.service) }
                            td title=(instance.member) { (node(&instance.node)) }
                            td class={ "state " (state(instance.health)) } {
                                (mark(state(instance.health))) " " (instance.health)
                            }
                            td { (instance.addr()) }
                            td { @for tag in &instance.tags { (tag) " " } }
                        }
                    }
                }
            } }
        }
        @if count > MEMBERS_MAX {
            p.soft {
                "and " (count - MEMBERS_MAX)
                " more instances: run `ifrit services` for the full list"
            }
        }
    }
}

fn events(snapshot: &Snapshot) -> Html {
    html! { ol { @for event in &snapshot.events { li { (event.text) } } } }
}

fn ring_diagrams(snapshot: &Snapshot) -> Html {
    let me = snapshot.sample.me.to_string();
    html! {
        @if snapshot.rings.is_empty() {
            p.calm { "There are too many members to draw." }
        } @else {
            p.soft { "Each ring orders the members differently. A live member pings the next live member, clockwise." }
            div.rings { @for ring in &snapshot.rings { figure { (ring.render(&me)) } } }
            p.legend {
                @for state in [State::Live, State::Accused, State::Down, State::Left] {
                    span.key { span class={ "sign " (state) } { (mark(state)) } (state) }
                }
            }
            @if usize::from(snapshot.all_rings) > snapshot.rings.len() {
                p.soft { (snapshot.rings.len()) " of " (snapshot.all_rings) " rings" }
            }
        }
    }
}

/// Renders a table of bytes transferred since startup, by purpose.
fn purposes(sample: &MetricsSample) -> Html {
    let application = [
        ("requests", sample.node.app.request_bytes_out, sample.node.app.request_bytes_in),
        ("streams", sample.node.app.stream_bytes_out, sample.node.app.stream_bytes_in),
        ("broadcasts", sample.node.app.broadcast_bytes_out, sample.node.app.broadcast_bytes_in),
    ];
    let core = sample.core.sent.each().zip(sample.core.received.each());
    let core = core.map(|((purpose, sent), (_, received))| (purpose, sent, received));
    let rows = core.chain(application).filter(|(_, sent, received)| sent + received > 0);

    html! {
        table {
            thead { tr { th { "Since startup" } th.n { "Sent" } th.n { "Received" } } }
            tbody {
                @for (purpose, sent, received) in rows {
                    tr {
                        td { (purpose) }
                        td.n { (bytes(sent as f64)) }
                        td.n { (bytes(received as f64)) }
                    }
                }
                tr {
                    td { "all UDP, including QUIC and TLS" }
                    td.n { (bytes(sample.node.transport.bytes_out as f64)) }
                    td.n { (bytes(sample.node.transport.bytes_in as f64)) }
                }
            }
        }
    }
}
