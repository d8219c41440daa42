//! The markup and the data of the replay. `player.js` fills it in, and without scripts it stays
//! hidden.

use crate::trace::{Band, playback::Playback};
use maud::{Html, html};
use serde::Serialize;

const SCRIPT: &str = include_str!("player.js");

/// A symbol: its name in the script and the style sheet, its meaning, and its glyph in a square of
/// 16 units. The glyphs tell the symbols apart without colour.
type Symbol = (&'static str, &'static str, &'static str);

const CROSS: &str = "M5 5l6 6m0-6l-6 6";
const ARROW: &str = "M4 8h8m-3-3l3 3-3 3";
const DOT: &str = "M8 8h.01";

/// How an observer sees a member. These symbols are square.
const STATES: [Symbol; 8] = [
    ("live", "live", DOT),
    ("draining", "draining", "M4.5 6.5l3.5 4 3.5-4"),
    ("accused", "accused", "M8 3.5v5.5m0 3v.01"),
    ("unreachable", "unreachable: live, but without a direct path", "M4.5 11.5l7-7"),
    ("down", "down", CROSS),
    ("left", "left, expired or revoked", ARROW),
    ("unknown", "unknown", "M5 8h6"),
    ("blank", "observer not running, or not recorded", ""),
];

/// What a member really is. These symbols are round.
const STATUSES: [Symbol; 7] = [
    ("running", "running", DOT),
    ("joining", "joining", "M5 8h6M8 5v6"),
    ("paused", "paused", "M6.3 5.5v5m3.4-5v5"),
    ("stopped", "crashed or stopped", CROSS),
    ("departed", "leaving, left, expired or revoked", ARROW),
    ("unstarted", "not started", ""),
    ("attacker", "an attacker", "M8 4.5l3.5 3.5-3.5 3.5-3.5-3.5z"),
];

/// Renders the replay around `charts`, which share its time cursor.
pub(super) fn section(playback: &Playback, charts: &Html) -> Html {
    html! {
        section #replay {
            h2 { "Replay" }
            noscript { p.soft { "Enable JavaScript to see who saw whom at each moment." } }
            (symbols())
            (controls(playback))
            div.stage.scripted hidden {
                div { (grid(playback)) }
                div { (ring(playback)) }
                div { (timeline()) }
            }
            (charts)
        }
    }
}

#[derive(Serialize)]
struct Data<'a> {
    #[serde(flatten)]
    playback: &'a Playback,
    bands: &'a [Band],
    /// The time at which the cursor starts, unless the link has one.
    opening_s: f64,
}

/// Renders the data and the script.
pub(super) fn scripts(playback: &Playback, bands: &[Band], opening_s: f64) -> Html {
    let json =
        serde_json::to_string(&Data { playback, bands, opening_s }).expect("all keys are strings");
    html! {
        // Without `<`, no text can end the element.
        script #data type="application/json" { (Html::from_already_escaped(json.replace('<', "\\u003c"))) }
        script { (Html::from_already_escaped_const(SCRIPT)) }
    }
}

fn symbols() -> Html {
    html! {
        svg.definitions aria-hidden="true" {
            @for (name, meaning, glyph) in STATES {
                symbol.(name) id=(name) data-meaning=(meaning) viewBox="0 0 16 16" {
                    rect.tile x="0.5" y="0.5" width="15" height="15" rx="1.5" {}
                    path.glyph d=(glyph) {}
                }
            }
            @for (name, meaning, glyph) in STATUSES {
                symbol.(name) id=(name) data-meaning=(meaning) viewBox="0 0 16 16" {
                    circle.tile cx="8" cy="8" r="7" {}
                    path.glyph d=(glyph) {}
                }
            }
            symbol #failing viewBox="0 0 16 16" { path.corner d="M.5 .5h7l-7 7z" {} }
            @for kind in ["accusation", "rebuttal"] {
                marker id={ (kind) "-tip" } viewBox="0 0 8 8" refX="7" refY="4" markerWidth="6" markerHeight="6" orient="auto" {
                    path d="M0 0L8 4L0 8z" {}
                }
            }
        }
    }
}

fn controls(playback: &Playback) -> Html {
    html! {
        div.controls.scripted hidden {
            button #previous title="Previous event (←)" { "‹ Event" }
            button #play title="Play or pause (space)" { "Play" }
            button #next title="Next event (→)" { "Event ›" }
            select #speed aria-label="Speed" {
                @for speed in [0.2, 1.0, 5.0, 30.0, 300.0] {
                    option value=(speed) selected[speed == 5.0] { (speed) "×" }
                }
            }
            input #time type="range" min="0" max=(playback.until_ms) aria-label="Time";
            output #clock for="time" aria-live="off" {}
            a #link href="#" { "Link to this moment" }
        }
        p.soft.small.scripted hidden {
            "Drag the slider or a chart. Space plays, ← and → step through the events, and with Shift through the seconds."
        }
    }
}

fn grid(playback: &Playback) -> Html {
    html! {
        h3 { "Who sees whom " button #unzoom hidden { "Zoom out" } }
        p.soft.small {
            "Each row is an observer's view of the members in the columns. "
            span #grouping hidden {
                "A label such as 0+9 stands for that member and 9 more. A small symbol applies to only some pairs of its cell. Click a cell to zoom in."
            }
        }
        svg #grid role="img" aria-label="The state of each member in each view" {}
        p.legend {
            @for (name, meaning, _) in STATES { (key(name, meaning)) }
            @if !playback.failures.is_empty() { (key("failing", "calls or messages fail")) }
        }
    }
}

fn ring(playback: &Playback) -> Html {
    html! {
        h3 { "Who accuses whom" }
        p.soft.small { "Accusations on any ring. Each arrow stays for at least a second." }
        svg #ring viewBox="-150 -150 300 300" role="img" aria-label="Accusations and rebuttals" {}
        p.legend {
            @for kind in ["accusation", "rebuttal"] {
                span.key { svg.swatch viewBox="0 0 26 14" aria-hidden="true" { path.(kind) d="M1 7H24" {} } span id={ (kind) "-count" } {} }
            }
        }
        @if playback.truth.is_some() {
            p.legend {
                "What a member really is:"
                @for (name, meaning, _) in STATUSES { (key(name, meaning)) }
            }
        }
    }
}

fn timeline() -> Html {
    html! {
        h3 { "Timeline " button #everything hidden { "Show all" } }
        div.filter {
            select #observer aria-label="Observer" { option value="" { "all observers" } }
            select #member aria-label="Member" { option value="" { "all members" } }
        }
        p.small #selection {}
        ol #timeline {}
    }
}

fn key(symbol: &str, meaning: &str) -> Html {
    html! { span.key { svg.icon aria-hidden="true" { use href={ "#" (symbol) } {} } (meaning) } }
}
