//! The themes `sites` and `outages`, in which some members share slow links with deep queues.

use super::{Draft, deployments::group, line};
use crate::world::snapshot::settling::LinkRule;
use ifrit_core::params::{ClusterSpec, Params, Preset};

/// Time of the first fault. The traffic before it is the level to which the cluster must return.
const START_S: u64 = 15;
/// Time for which the cluster is observed once it must have settled.
const TAIL_S: u64 = 25;
/// The same for a few runs. A fault can start a timer of ten minutes at many members at once.
const LONG_TAIL_S: u64 = 625;
const SITE: &str = "{ group = \"site\" }";

/// Shakes a site until it must settle.
pub(super) fn sites(draft: &mut Draft) {
    let rule = draft.rng.pick(&[LinkRule::wide, LinkRule::narrow]);
    let loss = draft.rng.pick(&[0.0, 0.0, 0.005]);
    let (outside, rule) = add_site(draft, rule, loss);

    if draft.rng.below(5) == 0 {
        line(&mut draft.keys, format_args!("start = \"bootstrap\""));
    }

    let mut end = START_S;
    for _ in 0..=draft.rng.below(3) {
        let at = end + draft.rng.pick(&[0, 3, 20]);
        let shake: fn(&mut Draft, u64, u64) -> u64 =
            draft.rng.pick(&[outage, outage, restarts, upload]);
        end = shake(draft, at, outside);
    }

    let tail_s = if draft.rng.below(8) == 0 { LONG_TAIL_S } else { TAIL_S };
    draft.until_s = end + rule.settling_time.as_secs() + tail_s;
}

/// Cuts off a site for less than the patience. Its links are wide, so nobody may be reported down.
pub(super) fn outages(draft: &mut Draft) {
    add_site(draft, LinkRule::wide, 0.0);

    let patience = Params::derive(&draft.cluster()).patience;
    let span_ms = patience.as_millis() * draft.rng.pick(&[25, 50, 75, 90]) / 100;
    let paths = "between = [{ group = \"site\" }, { group = \"rest\" }]";
    draft.at(START_S, &format!("{{ cut = {{ {paths}, for = \"{span_ms}ms\" }} }}"));

    line(&mut draft.tables, format_args!("\n[expect]\nremovals = 0"));
    draft.until_s = START_S + 15 * patience.as_secs();
}

/// Creates a cluster with a site whose links meet a rule, often only just. Returns the number of
/// members outside the site, and the rule.
fn add_site(
    draft: &mut Draft,
    rule: fn(Preset, &Params) -> Option<LinkRule>,
    loss: f64,
) -> (u64, LinkRule) {
    draft.size(5, 16);
    draft.preset = draft.rng.pick(&[Preset::Lan, Preset::Lan, Preset::Lan, Preset::Wan]);
    draft.spec = ClusterSpec::default();
    draft.spec.members = draft.rng.pick(&[50, 1000]);
    line(&mut draft.keys, format_args!("stack = \"client\""));

    let inside = 1 + draft.rng.below(draft.members / 2);
    let outside = draft.members - inside;
    group(draft, "rest", 0, outside);
    group(draft, "site", outside, inside);

    let latency_ms = draft.rng.pick(&[1, 1, 10, 50]);
    let latency = format_args!("{{ kind = \"fixed\", value = \"{latency_ms}ms\" }}");
    line(&mut draft.tables, format_args!("\n[links]\nlatency = {latency}\nloss = {loss:?}"));

    let params = Params::derive(&draft.cluster());
    let rule = rule(draft.preset, &params).expect("the preset has a rule");
    let limited: &[&str] =
        draft.rng.pick(&[&["uplink"][..], &["downlink"], &["uplink", "downlink"]]);

    line(&mut draft.tables, format_args!("\n[[site]]\nmembers = {SITE}"));
    for link in limited {
        let rate = rule.rate_min((inside * outside) as usize) * draft.rng.pick(&[1, 1, 2, 4]);
        let longest_ms = rule.queues_max.as_millis() as u64 / limited.len() as u64;
        let queue_ms = longest_ms / draft.rng.pick(&[1, 1, 2, 4, 40]);
        let queue_ms = queue_ms.max(rule.queue_min_ms(rate));
        line(
            &mut draft.tables,
            format_args!("{link} = {{ rate = {rate}, queue = \"{queue_ms}ms\" }}"),
        );
    }
    (outside, rule)
}

// Each of the following faults begins at `at`, and returns its end. The site's members are those
// from `first` on.

fn outage(draft: &mut Draft, at: u64, _first: u64) -> u64 {
    let span = draft.rng.pick(&[1, 2, 5, 20, 70]);
    let paths = draft.rng.pick(&[
        "between = [{ group = \"site\" }, { group = \"rest\" }]",
        "between = [{ group = \"site\" }, { group = \"rest\" }]",
        "from = { group = \"site\" }, to = { group = \"rest\" }",
    ]);
    draft.at(at, &format!("{{ cut = {{ {paths}, for = \"{span}s\" }} }}"));
    at + span
}

/// Restarts the site's members, all at once or one after the other.
fn restarts(draft: &mut Draft, at: u64, first: u64) -> u64 {
    let exit = draft.rng.pick(&["crash", "leave"]);
    let gap = draft.rng.pick(&[0, 4]);
    let downtime = draft.rng.pick(&[3, 20]);

    let mut end = at;
    for member in first..draft.members {
        let exit_at = at + (member - first) * gap;
        end = exit_at + downtime;
        draft.at(exit_at, &format!("{{ {exit} = {{ ids = [{member}] }} }}"));
        draft.at(end, &format!("{{ restart = {{ ids = [{member}] }} }}"));
    }
    end
}

/// Fills the site's uplink, or its downlink, with large requests.
fn upload(draft: &mut Draft, at: u64, first: u64) -> u64 {
    const TIMEOUT_S: u64 = 10;

    let (from, to) = draft.rng.pick(&[(first, 0), (first, 0), (0, first)]);
    let span = draft.rng.pick(&[10, 40]);
    let ends = format_args!("members = {{ ids = [{from}] }}, to = {{ ids = [{to}] }}");
    let calls = format_args!(
        "bytes = 65536, concurrency = 8, interval = \"500ms\", timeout = \"{TIMEOUT_S}s\""
    );
    draft.at(at, &format!("{{ load = {{ {ends}, {calls}, for = \"{span}s\" }} }}"));
    at + span + TIMEOUT_S
}
