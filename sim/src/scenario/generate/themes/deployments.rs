//! The theme `deployments`, which varies how a cluster is laid out and used, rather than what
//! breaks.

use super::{Draft, line};
use ifrit_core::params::{ClusterSpec, Preset};

/// Theme: one of the deployments below, without attackers.
pub(super) fn deployments(draft: &mut Draft) {
    draft.preset = Preset::Lan;
    let layouts = [scale_out, scale_out, scale_out, first_start, hub, leader, quick_restarts];
    let layout: fn(&mut Draft) = draft.rng.pick(&layouts);
    layout(draft);
}

/// Newcomers, often more than there are members, start at a site that may be distant or behind a
/// firewall.
fn scale_out(draft: &mut Draft) {
    draft.size(2, 5);
    draft.until_s = 75;
    let (old, new) = (draft.members, 1 + draft.rng.below(8));
    line(&mut draft.keys, format_args!("stack = \"client\""));
    group(draft, "old", 0, old);
    group(draft, "new", old, new);
    group(draft, "all", 0, old + new);

    // Without a CA, there are seeds. Those that name the newcomers too let them start a cluster.
    let through = draft.rng.pick(&["", "", "", "[0, 1]", "[\"old\"]", "[\"all\"]"]);
    let through = if through.is_empty() {
        line(&mut draft.tables, format_args!("\n[ca]"));
        String::new()
    } else {
        format!(", through = {through}")
    };

    let sites = "between = [{ group = \"old\" }, { group = \"new\" }]";
    let delay_ms = draft.rng.pick(&[0, 10, 50]);
    draft.at(25, &format!("{{ latency = {{ {sites}, add = \"{delay_ms}ms\" }} }}"));
    if draft.rng.below(2) == 0 {
        let span = 3 + draft.rng.below(25);
        draft.at(25, &format!("{{ cut = {{ {sites}, for = \"{span}s\" }} }}"));
    }
    if draft.rng.below(3) == 0 {
        let at = 10 + draft.rng.below(15);
        draft.at(at, "{ crash = { ids = [1] } }");
    }

    draft.at(26, &format!("{{ join = {{ count = {new}{through} }} }}"));
    draft.at(26, "{ load = { members = { group = \"new\" }, interval = \"1s\", for = \"45s\" } }");
}

/// All members start at once without a CA. They share a list of seeds or a name, of which one host
/// may be dead.
fn first_start(draft: &mut Draft) {
    draft.size(3, 20);
    draft.until_s = 30;
    let contacts = draft.rng.pick(&["[0, 1, 2]", "[\"all\"]", "[\"all\"]"]);
    line(&mut draft.keys, format_args!("stack = \"client\"\nstart = \"bootstrap\""));
    line(&mut draft.keys, format_args!("contacts = {contacts}"));
    group(draft, "all", 0, draft.members);

    if draft.rng.below(3) == 0 {
        draft.at(0, "{ crash = { ids = [2] } }");
    }
    if draft.rng.below(2) == 0 {
        let span = 1 + draft.rng.below(8);
        let half = format!("{{ ids = {:?} }}", Vec::from_iter(0..draft.members / 2));
        draft.at(0, &format!("{{ partition = {{ groups = [{half}], for = \"{span}s\" }} }}"));
    }
}

/// Two or three sites reach each other only through a hub, and a member of a site crashes.
fn hub(draft: &mut Draft) {
    draft.spec = ClusterSpec::default();
    let (sites, size) = (2 + draft.rng.below(2), 2 + draft.rng.below(4));
    draft.members = sites * size + 1 + draft.rng.below(3);

    for site in 0..sites {
        group(draft, &format!("site-{site}"), site * size, size);
        for other in 0..site {
            let pair = format!("{{ group = \"site-{site}\" }}, {{ group = \"site-{other}\" }}");
            draft.at(1, &format!("{{ cut = {{ between = [{pair}] }} }}"));
        }
    }

    let at = 40 + draft.rng.below(40);
    draft.crash_selected(at, "{ ids = [0] }");
}

/// All members send to one, which may pause, while further members join through it.
fn leader(draft: &mut Draft) {
    draft.size(12, 30);
    draft.until_s = 60;
    // With few rings, most callers are not ring neighbours.
    draft.spec.rings = Some(3);
    let stack = draft.rng.pick(&["core", "core", "client"]);
    line(&mut draft.keys, format_args!("stack = \"{stack}\""));
    group(draft, "callers", 1, draft.members - 1);

    let limit = draft.rng.pick(&[2, 5, 100]);
    line(&mut draft.tables, format_args!("\n[links]\ninbound_limit = {limit}"));

    // The longer periods coincide with the closing of idle links.
    let period_ms = draft.rng.pick(&[5_000, 14_400, 18_000]) + draft.rng.below(200);
    draft.at(1, "{ send = { members = { group = \"callers\" }, to = { ids = [0] } } }");
    line(&mut draft.tables, format_args!("period = \"{period_ms}ms\""));

    // A member must not be the only seed if frequent callers can occupy all its links, including
    // the reserve for newcomers.
    let seeds = if period_ms < 10_000 && limit < 100 { "0, 1" } else { "0" };
    let at = 2 + draft.rng.below(30);
    draft.at(at, &format!("{{ join = {{ count = 2, through = [{seeds}] }} }}"));
    let at_ms = draft.rng.below(40_000);
    draft.pause(at_ms);
}

/// Members restart in turn, each within the patience.
fn quick_restarts(draft: &mut Draft) {
    draft.size(3, 12);
    draft.until_s = 40;
    let delay_ms = draft.rng.pick(&[0, 30, 65]);
    draft.at(0, &format!("{{ latency = {{ add = \"{delay_ms}ms\" }} }}"));

    for member in 0..3 {
        let crash_ms = 4_000 + member * 8_000 + draft.rng.below(2_000);
        let restart_ms = crash_ms + 2_000 - draft.rng.pick(&[0, 0, 100, 1_000]);
        for (at_ms, verb) in [(crash_ms, "crash"), (restart_ms, "restart")] {
            let action = format_args!("do = {{ {verb} = {{ ids = [{member}] }} }}");
            line(&mut draft.tables, format_args!("\n[[at]]\nt = \"{at_ms}ms\"\n{action}"));
        }
    }
}

pub(super) fn group(draft: &mut Draft, name: &str, from: u64, count: u64) {
    line(&mut draft.keys, format_args!("groups.{name} = {{ from = {from}, count = {count} }}"));
}
