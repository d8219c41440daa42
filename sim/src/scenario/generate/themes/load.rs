//! The theme for the invariant `isolation`: applications under load, on a healthy network.
//!
//! Heartbeats run between all members, and requests to the owners of keys. A few random loads join
//! them, most of them on one link, and some members then crash or leave.
//!
//! One scenario in five instead strains a deployment for a long time, and expects enough calls to
//! succeed. One in ten has a workload that only looks overloaded.

use super::{Draft, ScenarioRng, line};
use core::fmt::Write as _;
use ifrit_core::params::{ClusterSpec, Preset};

const KIB: u64 = 1024;
const MIB: u64 = 1024 * KIB;
/// Time at which the loads begin, in milliseconds. The heartbeats have opened all links by then.
const START_MS: u64 = 1_000;
/// Time for which a load lasts, in milliseconds.
const SPAN_MS: u64 = 2_000;
/// Time from one member's exit to the next, in milliseconds. It restarts half a second earlier.
const ROLL_MS: u64 = 2_500;
/// Time in which all calls end, and all crashes are detected.
const TAIL_S: u64 = 30;
/// Maximum size of the calls that one load has in flight, which bounds the run time.
const IN_FLIGHT_MAX: u64 = 128 * MIB;

pub(super) fn clients(draft: &mut Draft) {
    draft.members = draft.rng.pick(&[3, 3, 4, 6]);
    draft.preset = Preset::Lan;
    draft.spec = ClusterSpec::default();
    line(&mut draft.keys, format_args!("stack = \"client\"\ncontacts = [0]"));
    if draft.seed % 5 == 4 {
        return strained(draft);
    }
    if draft.seed % 10 == 8 {
        return not_overloaded(draft);
    }

    let Draft { rng, tables, members, .. } = draft;
    let latency_ms = rng.pick(&[1, 3, 5, 10, 25]);
    let loss = rng.pick(&["0.0", "0.0", "0.0", "0.0", "0.0", "0.02"]);
    let is_silent = rng.below(4) == 0;
    line(tables, format_args!("\n[links]\nloss = {loss}\nsilent_address = {is_silent}"));
    line(tables, format_args!("latency = {{ kind = \"fixed\", value = \"{latency_ms}ms\" }}"));

    let mut steps = exits(rng, *members);
    let last_exit_ms = steps.iter().map(|(at, _)| *at).max().unwrap_or(0);
    let end_ms = last_exit_ms.max(START_MS + SPAN_MS) + 1_000;

    let all = "{ fraction = 1.0 }";
    let everybody = format!("{{ ids = {:?} }}", Vec::from_iter(0..*members));
    let route = rng.pick(&["owner", "watch"]);
    let span = format!("for = \"{end_ms}ms\"");
    let heartbeats = format!("members = {all}, to = {everybody}, interval = \"100ms\", {span}");
    let routed = format!("members = {all}, route = \"{route}\", topic = 7, {span}");
    steps.extend([heartbeats, routed].map(|load| (0, format!("load = {{ {load} }}"))));

    for _ in 0..rng.pick(&[1, 2, 2, 3, 4]) {
        let at = START_MS + rng.pick(&[0, 0, 10, 500]);
        steps.push((at, load(rng, *members)));
    }

    steps.sort_by_key(|(at, _)| *at);
    for (at, action) in steps {
        let entry = format_args!("t = \"{at}ms\"\noptional = true\ndo = {{ {action} }}");
        line(tables, format_args!("\n[[at]]\n{entry}"));
    }
    draft.until_s = end_ms / 1_000 + TAIL_S;
}

/// Sustained overload of a narrow link, bulk requests on a long path, or a lossy host.
fn strained(draft: &mut Draft) {
    let Draft { rng, tables, members, until_s, .. } = draft;
    let pair = "members = { ids = [0] }, to = { ids = [1] }";
    let size = rng.pick(&["bytes", "response_bytes"]);

    let (latency_ms, steps, expected) = match rng.below(3) {
        0 => {
            // The link carries ten calls a second. The first two timeouts pass before the overload
            // is steady.
            let bytes = rng.pick(&[4 * KIB, 64 * KIB]);
            let rate = rng.pick(&[11, 15, 30, 100]);
            let narrow = format!("bandwidth = {{ rate = {} }}", bytes * 11 + 5 * KIB);
            let load = format!(
                "load = {{ {pair}, {size} = {bytes}, rate = {rate}, timeout = \"2s\", for = \"34s\" }}"
            );
            (
                rng.pick(&[1, 10, 40]),
                vec![(5, narrow), (6, load)],
                "calls.succeeded = 240".to_owned(),
            )
        }
        1 => {
            // This is half of what streams carry, after a second of slow start.
            let load = format!(
                "load = {{ {pair}, {size} = {}, concurrency = 12, for = \"4s\" }}",
                256 * KIB
            );
            (50, vec![(5, load)], "calls.succeeded = 180\ncalls.failed = 0".to_owned())
        }
        _ => {
            *members = rng.pick(&[4, 8, 12]);
            let loss = "loss = { rate = 0.8, from = { ids = [1] } }".to_owned();
            let load = "load = { members = { ids = [0, 2] }, response_bytes = 1000, timeout = \"1s\", for = \"10s\" }";
            (
                rng.pick(&[1, 10]),
                vec![(10, loss), (70, load.to_owned())],
                "calls.failed = 0".to_owned(),
            )
        }
    };

    line(
        tables,
        format_args!("\n[links]\nlatency = {{ kind = \"fixed\", value = \"{latency_ms}ms\" }}"),
    );
    for (at, action) in &steps {
        line(tables, format_args!("\n[[at]]\nt = \"{at}s\"\ndo = {{ {action} }}"));
    }
    line(tables, format_args!("\n[expect]\n{expected}"));
    *until_s = steps.iter().map(|(at, _)| *at).max().unwrap_or(0) + 40;
}

/// Slow handlers, long polls, a slow tail, a pool of workers or hedged requests. Their handler may
/// stall once.
fn not_overloaded(draft: &mut Draft) {
    let Draft { rng, tables, until_s, .. } = draft;
    let timeout_ms = rng.pick(&[1_000, 1_000, 2_000]);
    let share = |percent: u64| format!("\"{}ms\"", timeout_ms * percent / 100);

    let (unlimited, limited) = (0, 8);
    let either = rng.pick(&[unlimited, limited]);
    let (topic, loads) = match rng.below(5) {
        0 => (unlimited, vec![format!("rate = 50, delay = {}", share(rng.pick(&[30, 60])))]),
        1 => (unlimited, vec![format!("concurrency = 50, delay = {}", share(90))]),
        2 => {
            let tail = format!("rate = 1, delay = {}", share(30));
            (either, vec!["rate = 20, delay = \"10ms\"".to_owned(), tail])
        }
        3 => (limited, vec![format!("concurrency = {}, delay = \"80ms\"", timeout_ms / 50)]),
        _ => {
            let first = "concurrency = 1, interval = \"50ms\", delay = \"20ms\"".to_owned();
            let second = format!("{first}, cancel_after = \"15ms\"");
            (either, vec![first, second])
        }
    };

    // The workload outlasts the stall, and the time for which requests may be shed after it.
    let span_s = 25 + 8 * timeout_ms / 1_000;
    let mut steps =
        Vec::from_iter(loads.iter().map(|load| (1, format!("{load}, for = \"{span_s}s\""))));
    if rng.below(3) > 0 {
        steps.push((5, format!("rate = 50, delay = {}, for = \"5s\"", share(200))));
    }

    line(tables, format_args!("\n[links]\nlatency = {{ kind = \"fixed\", value = \"1ms\" }}"));
    let ends = "members = { ids = [0] }, to = { ids = [1] }";
    for (at, load) in steps {
        let load = format!("{ends}, topic = {topic}, timeout = {}, {load}", share(100));
        line(tables, format_args!("\n[[at]]\nt = \"{at}s\"\ndo = {{ load = {{ {load} }} }}"));
    }
    *until_s = span_s + 5;
}

/// Returns the actions, with their times, by which some members exit and restart one after the
/// other. Member 0 is everybody's contact, and stays.
fn exits(rng: &mut ScenarioRng, members: u64) -> Vec<(u64, String)> {
    let count = rng.pick(&[0, 0, 1, 2]).min(members - 1);
    let exit = rng.pick(&["leave", "leave", "leave", "crash"]);
    let first = START_MS + 500 + rng.below(SPAN_MS / 2);

    let mut steps = Vec::new();
    for member in 1..=count {
        let at = first + (member - 1) * ROLL_MS;
        steps.push((at, format!("{exit} = {{ ids = [{member}] }}")));
        steps.push((at + ROLL_MS - 500, format!("restart = {{ ids = [{member}] }}")));
    }
    steps
}

/// Returns a random load.
fn load(rng: &mut ScenarioRng, members: u64) -> String {
    let others = |member: u64| Vec::from_iter((0..members).filter(|other| *other != member));
    let (from, to) = match rng.below(8) {
        0 => (vec![1], vec![0]),
        1 => (others(1), vec![1]),
        2 => (vec![0], others(0)),
        3 => (vec![0, 1], vec![0, 1]),
        _ => (vec![0], vec![1]),
    };
    let pairs = (from.len() * to.len()) as u64;
    let ends = format!("members = {{ ids = {from:?} }}, to = {{ ids = {to:?} }}");

    let call = match rng.below(12) {
        0 => return format!("send = {{ {ends}, bytes = {}, count = 200 }}", 64 * KIB),
        1 => return broadcasts(rng, &from),
        2..=4 => "stream",
        _ => "request",
    };

    let sizes = [16, 16, 16, 4 * KIB, 64 * KIB, 512 * KIB, MIB, MIB];
    let (bytes, response_bytes) = match rng.below(4) {
        0 => (rng.pick(&sizes), rng.pick(&sizes)),
        1 => (16, rng.pick(&sizes)),
        _ => (rng.pick(&sizes), 16),
    };
    let delay = rng.pick(&["0s", "0s", "0s", "50ms", "500ms", "1h", "1h"]);
    let most = IN_FLIGHT_MAX / pairs / (bytes + response_bytes);
    let concurrency = rng.pick(&[1, 8, 8, 16, 16, 100, 100, 3_000]).min(most);
    // This keeps the number of calls below 10,000 a second.
    let interval_ms = (concurrency * pairs / 10).max(1);

    let topic = rng.below(4);
    let mut load = format!(
        "{ends}, call = \"{call}\", topic = {topic}, concurrency = {concurrency}, bytes = {bytes}, \
         response_bytes = {response_bytes}, delay = \"{delay}\", interval = \"{interval_ms}ms\", for = \"{SPAN_MS}ms\""
    );
    let option = match rng.below(8) {
        0 => Some(("timeout", rng.pick(&["5ms", "75ms", "500ms"]))),
        1 => Some(("cancel_after", rng.pick(&["1ms", "20ms", "200ms"]))),
        2..=5 if call == "stream" => Some(("unread", "8s")),
        _ => None,
    };
    if let Some((key, value)) = option {
        write!(load, ", {key} = \"{value}\"").expect("writing to a String cannot fail");
    }
    format!("load = {{ {load} }}")
}

fn broadcasts(rng: &mut ScenarioRng, from: &[u64]) -> String {
    let (concurrency, bytes) = rng.pick(&[(1, 16), (1, 64 * KIB), (400, 8 * KIB)]);
    format!(
        "load = {{ members = {{ ids = {from:?} }}, call = \"broadcast\", concurrency = {concurrency}, \
         bytes = {bytes}, for = \"{SPAN_MS}ms\" }}"
    )
}
