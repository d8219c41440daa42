//! The theme `transfers`: the members' own bulk data crosses a site's link, whose queue is short or
//! deep.

use super::{Draft, deployments::group, line};
use crate::world::snapshot::settling::{self, LinkRule};
use ifrit_core::params::{ClusterSpec, Params, Preset};

/// Time at which the load starts. Members have dialled all their neighbours by then.
const START_S: u64 = 15;

pub(super) fn transfers(draft: &mut Draft) {
    draft.size(6, 12);
    draft.preset = draft.rng.pick(&[Preset::Lan, Preset::Lan, Preset::Lan, Preset::Wan]);
    draft.spec = ClusterSpec::default();
    line(&mut draft.keys, format_args!("stack = \"client\""));

    let inside = 1 + draft.rng.below(draft.members / 3);
    let outside = draft.members - inside;
    group(draft, "rest", 0, outside);
    group(draft, "site", outside, inside);

    let latency_ms = draft.rng.pick(&[1, 10, 50]);
    let latency = format_args!("{{ kind = \"fixed\", value = \"{latency_ms}ms\" }}");
    line(&mut draft.tables, format_args!("\n[links]\nlatency = {latency}"));

    // Both presets get the rates of `lan`, below which few transfers would complete.
    let params = Params::derive(&draft.cluster());
    let rule = LinkRule::wide(Preset::Lan, &params).expect("the preset has a rule");
    let rate = rule.rate_min((inside * outside) as usize) * draft.rng.pick(&[2, 4]);
    let queue_ms = draft.rng.pick(&[100, 1000]).max(rule.queue_min_ms(rate));

    let link = format!("{{ rate = {rate}, queue = \"{queue_ms}ms\" }}");
    line(&mut draft.tables, format_args!("\n[[site]]\nmembers = {{ group = \"site\" }}"));
    line(&mut draft.tables, format_args!("uplink = {link}\ndownlink = {link}"));

    if draft.rng.below(2) == 0 {
        calls(draft);
    } else {
        broadcasts(draft, rate / outside, settling::bound(&params).as_secs());
    }
}

/// Fills the link with large calls between all pairs of members that it separates.
fn calls(draft: &mut Draft) {
    const SPAN_S: u64 = 30;

    let (from, to) = draft.rng.pick(&[("site", "rest"), ("rest", "site")]);
    let call = draft.rng.pick(&["request", "stream"]);
    let ends = format!("members = {{ group = \"{from}\" }}, to = {{ group = \"{to}\" }}");
    let calls = format!("call = \"{call}\", bytes = 65536, timeout = \"40s\"");

    draft.at(START_S, &format!("{{ load = {{ {ends}, {calls}, for = \"{SPAN_S}s\" }} }}"));
    draft.until_s = START_S + SPAN_S;
}

/// Broadcasts at a part of the `rate` that each member has for itself, across an outage.
fn broadcasts(draft: &mut Draft, rate: u64, settling_s: u64) {
    let count = draft.rng.pick(&[1, 1, 3]);
    let first = draft.rng.pick(&[0, 0, draft.members - count]);
    let authors = Vec::from_iter(first..first + count);

    let bytes = draft.rng.pick(&[1000, 4000, 10_000]);
    let percent = draft.rng.pick(&[25, 50]);
    let interval_ms = (bytes + 700) * count * 1000 * 100 / (rate * percent);

    // The spare capacity is at least a fifth of the link, so the backlog takes at most 2.5 times
    // as long as the outage.
    let outage_s = draft.rng.pick(&[2, 5, 20]);
    let span_s = 5 + 4 * outage_s + settling_s + 20;

    let load = format!("members = {{ ids = {authors:?} }}, call = \"broadcast\", bytes = {bytes}");
    let times = format!("interval = \"{interval_ms}ms\", for = \"{span_s}s\"");
    draft.at(START_S, &format!("{{ load = {{ {load}, {times} }} }}"));

    let paths = "between = [{ group = \"site\" }, { group = \"rest\" }]";
    draft.at(START_S + 5, &format!("{{ cut = {{ {paths}, for = \"{outage_s}s\" }} }}"));
    draft.until_s = START_S + span_s;
}
