//! Isolation: what the library promises to applications under [load](Workload).
//!
//! - A call to a healthy, live member does not fail, except by its timeout. Neither does a call to
//!   the owner of a key, while members leave and restart. A request may be shed only while the
//!   scenario overloads or stalls its topic, and for [`SHEDDING_TIMEOUTS`] afterwards. Even then,
//!   one of its sender's calls must have waited in vain.
//! - A small request takes at most [`ROUND_TRIPS`] round trips, if its handler is free.
//! - No call starves: it gets a fair share of its link.
//! - With cooperating handlers, `leave` succeeds in about one gossip time.
//!
//! Hosts and network must be healthy, but members may start, stop and pause. The bounds on time
//! also need a constant latency, no loss and no limited link, because congestion control otherwise
//! limits the rate.
//!
//! Up to 5 % loss counts as healthy, but an attacker does not. A call is exempt if its recipient
//! has crashed, or if either end has recently paused.

use super::{
    Findings, Invariant, Premise,
    premises::{Grace, STABLE_IDENTITIES},
    recovery,
};
use crate::{
    numbers,
    world::{
        CallErrorKind,
        client::TICK,
        loads::{Call, CallKind, Departure, Flow, Workload},
        snapshot::{FaultKind, WorldSnapshot},
    },
};
use core::time::Duration;
use ifrit_core::Mono;
use std::collections::{BTreeMap, BTreeSet};

/// Size up to which a request and its response are small.
const SMALL: usize = 8 * 1024;
/// A small request may wait a round trip for stream credit, and two in each direction for the send
/// window.
const ROUND_TRIPS: u32 = 6;
/// Time to open a link past a silent address, or for a keep-alive on a link that has been idle
/// (R24, R35).
const DIAL: Duration = Duration::from_secs(1);
/// Bytes that a link carries per round trip: a quarter of its send window, which allows for slow
/// start.
const BYTES_PER_ROUND_TRIP: usize = 64 * 1024;
/// Bytes of messages that a sender may have in flight to one recipient (R34).
const MESSAGE_BYTES_PER_ROUND_TRIP: u64 = 128 * 1024;
/// Bytes that each call counts in addition to its bodies.
const CALL_OVERHEAD: usize = 256;
/// Bytes that a request adds to its body on a link.
const HEADER: usize = 16;
/// Bytes, and number, of one sender's calls that a recipient handles at once, at least.
const HANDLED_AT_ONCE: (usize, usize) = (4 * 1024 * 1024, 512);
/// Number of timeouts after the start of an overload's last call, during which requests may be
/// shed.
const SHEDDING_TIMEOUTS: u32 = 8;
/// Time beyond the gossip time in which an idle member leaves.
const LEAVE_MARGIN: Duration = Duration::from_millis(100);
/// The default time for which `leave` waits for unfinished work.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

const HEALTHY: Premise = Premise::unless(
    &[
        FaultKind::Change,
        FaultKind::Outage,
        FaultKind::Impairment,
        FaultKind::Attacker,
        FaultKind::Overload,
        FaultKind::Saturation,
    ],
    Grace::Settling,
);
const PREMISES: &[Premise] = &[STABLE_IDENTITIES, HEALTHY];

#[derive(Debug, Default)]
pub(super) struct Isolation {
    /// Numbers of the calls and departures that have been judged or skipped.
    calls: usize,
    departures: usize,
    /// For each sender and recipient, the beginning and end of the latest streak of successful
    /// calls.
    in_use: BTreeMap<(usize, usize), (Mono, Mono)>,
    /// For each sender, recipient and topic, the time until which a call that has failed late can
    /// get others shed.
    failed_late: BTreeMap<(usize, usize, u8), Mono>,
    /// Flows already reported, so that each is reported only once.
    reported: BTreeSet<usize>,
    has_judged: bool,
}

impl Invariant for Isolation {
    fn premises(&self) -> &'static [Premise] {
        PREMISES
    }

    fn is_relevant(&self, snapshot: &WorldSnapshot<'_>) -> bool {
        !snapshot.world.loads.flows.is_empty()
    }

    fn lacked(&self, _: &WorldSnapshot<'_>) -> Option<&'static str> {
        (!self.has_judged).then_some("a call on a healthy network")
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        let loads = &snapshot.world.loads;
        let is_healthy = |at| PREMISES.iter().all(|premise| snapshot.breach(premise, at).is_none());

        for call in &loads.calls[self.calls..] {
            self.record_late_failure(snapshot, call);
        }
        for call in loads.calls[self.calls..].iter().filter(|call| is_healthy(call.began)) {
            self.check_call(snapshot, call, findings);
        }
        for departure in
            loads.departures[self.departures..].iter().filter(|it| is_healthy(it.began))
        {
            check_departure(snapshot, departure, findings);
        }
        self.calls = loads.calls.len();
        self.departures = loads.departures.len();
    }
}

impl Isolation {
    fn record_late_failure(&mut self, snapshot: &WorldSnapshot<'_>, call: &Call) {
        let (Flow { load, from, .. }, to) = ends(snapshot, call);
        if call.result.is_err() && call.ended.since(call.began) >= load.patience() / 2 {
            let until = self.failed_late.entry((*from, to, load.topic)).or_default();
            *until = (call.ended + load.patience() * SHEDDING_TIMEOUTS).max(*until);
        }
    }

    fn check_call(&mut self, snapshot: &WorldSnapshot<'_>, call: &Call, findings: &mut Findings) {
        let (flow, to) = ends(snapshot, call);
        let is_cancelled =
            call.result.as_ref().is_err_and(|it| it.error == CallErrorKind::Cancelled);
        if is_cancelled || !is_covered(snapshot, flow, call) {
            return;
        }

        let failed_late = self.failed_late.get(&(flow.from, to, flow.load.topic));
        if failed_late.is_some_and(|until| call.began <= *until)
            && is_shed(snapshot, flow, to, call)
        {
            return;
        }
        self.has_judged = true;

        let took = call.ended.since(call.began);
        let bound = self.bound(snapshot, flow, to, call.began).filter(|bound| took > *bound);
        let fault = match (&call.result, bound) {
            (Err(failure), _) if failure.error != CallErrorKind::Timeout => {
                Some(format!("failed: {}", failure.message))
            }
            (Err(_), Some(bound)) => {
                Some(format!("timed out after {took:.1?}, but needs at most {bound:.1?}"))
            }
            (Ok(()), Some(bound)) => {
                Some(format!("took {took:.1?}, but needs at most {bound:.1?}"))
            }
            (_, None) => None,
        };

        if call.result.is_ok() {
            let (since, until) =
                self.in_use.entry((flow.from, to)).or_insert((call.ended, call.ended));
            if *until + DIAL < call.ended {
                *since = call.ended;
            }
            *until = call.ended;
        }

        if let Some(fault) = fault.filter(|_| self.reported.insert(call.flow)) {
            let detail =
                format!("{} from member {} to member {to} {fault}", describe(flow), flow.from);
            findings.pair(flow.from, to, detail);
        }
    }

    /// Returns the time within which a call must complete, if there is one.
    fn bound(
        &self,
        snapshot: &WorldSnapshot<'_>,
        flow: &Flow,
        to: usize,
        at: Mono,
    ) -> Option<Duration> {
        let in_use = self.in_use.get(&(flow.from, to));
        let is_linked = in_use.is_some_and(|&(since, until)| since <= at && at <= until + DIAL / 2);

        let dial = if is_linked { Duration::ZERO } else { DIAL };
        Some(call_time(snapshot, flow, to, at)? + dial)
    }
}

/// Returns the flow of a call, and its recipient.
fn ends<'a>(snapshot: &WorldSnapshot<'a>, call: &Call) -> (&'a Flow, usize) {
    let flow = &snapshot.world.loads.flows[call.flow];
    (flow, call.to.map_or(flow.from, |(id, _)| snapshot.world.index(&id)))
}

/// Returns `true` if a request or its response was shed, and the scenario has recently overloaded
/// its queue.
pub(super) fn is_shed(snapshot: &WorldSnapshot<'_>, flow: &Flow, to: usize, call: &Call) -> bool {
    let shares_queue = |other: &&Flow| {
        let shares_link = other.from == flow.from;
        other.load.topic == flow.load.topic
            && other.load.call == CallKind::Request
            && other.to.is_none_or(|recipient| recipient == to)
            && (shares_link || flow.load.concurrency_limit().is_some())
    };
    let mut rivals = snapshot.world.loads.flows.iter().filter(shares_queue);

    // A few small requests have no queue, unless their handler has a concurrency limit.
    let bytes =
        |Flow { load, .. }: &Flow| load.concurrency * (HEADER + load.bytes + load.response_bytes);
    let can_queue =
        flow.load.concurrency_limit().is_some() || rivals.clone().map(bytes).sum::<usize>() > SMALL;

    let responses = |flow: &Flow| flow.load.concurrency * flow.load.response_bytes;
    let is_shed = match call.result.as_ref().map_err(|failure| failure.error) {
        Err(CallErrorKind::Busy) => can_queue,
        Err(CallErrorKind::Lost) => rivals.clone().map(responses).sum::<usize>() > SMALL,
        _ => false,
    };

    let is_recent = |rival: &Flow| {
        let until = rival.began + rival.load.span + rival.load.patience() * SHEDDING_TIMEOUTS;
        rival.began <= call.ended && call.began <= until
    };
    is_shed
        && flow.load.call == CallKind::Request
        && rivals.any(|rival| is_recent(rival) && may_wait_in_vain(snapshot, rival, to, call.began))
}

/// Returns `true` if the scenario's own figures allow a request of `flow` that begins `at` to fail
/// after it has waited in a queue.
fn may_wait_in_vain(snapshot: &WorldSnapshot<'_>, flow: &Flow, to: usize, at: Mono) -> bool {
    let load = &*flow.load;

    // Loss and jitter can make a transfer arbitrarily slow.
    let is_bulk = load.concurrency * (load.bytes + load.response_bytes) > SMALL;
    if is_bulk && round_trip(snapshot).is_none() {
        return true;
    }
    let round_trip = longest_round_trip(snapshot);
    let Some(time) = ideal_call_time(snapshot, flow, to, at, round_trip) else {
        return true;
    };

    let wait = time - load.delay - round_trip * ROUND_TRIPS;
    match load.cancel_after {
        // A hedged request is cancelled after too short a wait to get others shed.
        Some(patience) if patience < load.timeout => time > patience && wait * 64 > load.timeout,
        _ => time > load.timeout || wait * 8 > load.timeout * 7,
    }
}

/// Returns `true` if the sender was running, the recipient was live and did not crash, and neither
/// paused.
fn is_covered(snapshot: &WorldSnapshot<'_>, flow: &Flow, call: &Call) -> bool {
    let facts = &snapshot.truth.facts;
    let is_present = |member: usize| {
        let fact = &facts[member];
        let has_ended = fact.crashed.into_iter().chain(fact.left).any(|at| at <= call.ended);
        fact.joined.is_some_and(|at| at <= call.began) && !has_ended
    };
    if !is_present(flow.from) || has_paused(snapshot, flow.from, call.began) {
        return false;
    }

    let Some((id, generation)) = call.to else { return flow.to.is_none() };
    let to = snapshot.world.index(&id);
    match flow.to {
        _ if has_paused(snapshot, to, call.began) => false,
        Some(_) => is_present(to) && generation >= facts[to].first_epoch,
        None => !has_crashed(snapshot, to, call.began),
    }
}

/// Returns `true` if `member` has crashed since `at`, or so shortly before that it may still be
/// seen as live.
fn has_crashed(snapshot: &WorldSnapshot<'_>, member: usize, at: Mono) -> bool {
    snapshot.truth.facts[member].last_crash.is_some_and(|crash| at <= crash + snapshot.bound())
}

/// Returns `true` if `member` has paused since `at`, or so shortly before that it may not have
/// caught up.
fn has_paused(snapshot: &WorldSnapshot<'_>, member: usize, at: Mono) -> bool {
    let until = snapshot.truth.facts[member].paused_until;
    until != Mono::ORIGIN && at <= until + recovery::BOUND
}

fn check_departure(snapshot: &WorldSnapshot<'_>, departure: &Departure, findings: &mut Findings) {
    let Departure { member, began, took, ref result } = *departure;
    let world = snapshot.world;
    let may_delay =
        |other| has_crashed(snapshot, other, began) || has_paused(snapshot, other, began);
    if (0..world.len()).any(may_delay) {
        return;
    }

    // The departure waits for the member's queued messages, and for the slowest call of which the
    // member is an end.
    let mut bound =
        round_trip(snapshot).map(|rtt| snapshot.params.gossip_time + LEAVE_MARGIN + rtt * 2);
    let mut slowest =
        messages_confirmed(snapshot, member).map_or(Duration::ZERO, |at| at.since(began));
    for flow in &world.loads.flows {
        let is_over = flow.began + flow.load.span + flow.load.timeout < began;
        let is_involved = flow.from == member || flow.to.is_none_or(|to| to == member);
        if is_involved && !is_over {
            match call_time(snapshot, flow, flow.to.unwrap_or(member), began) {
                Some(time) => slowest = slowest.max(time - idle_time(&flow.load)),
                None => bound = None,
            }
        }
    }

    let Some(bound) = bound.map(|bound| bound + slowest).filter(|_| slowest < DRAIN_TIMEOUT) else {
        return;
    };
    if let Err(error) = result {
        findings.violation(Some(member), format!("member {member} failed to leave: {error}"));
    } else if took > bound {
        let detail =
            format!("member {member} took {took:.1?} to leave, but needs at most {bound:.1?}");
        findings.violation(Some(member), detail);
    }
}

/// Returns the time by which all of a member's messages must be confirmed, if there is one.
fn messages_confirmed(snapshot: &WorldSnapshot<'_>, member: usize) -> Option<Mono> {
    let round_trip = round_trip(snapshot)?;

    let mut ends = BTreeMap::<usize, Mono>::new();
    for batch in snapshot.world.loads.messages.iter().filter(|batch| batch.from == member) {
        let round_trips = ROUND_TRIPS + (batch.bytes / MESSAGE_BYTES_PER_ROUND_TRIP) as u32;
        let end = ends.entry(batch.to).or_default();
        *end = batch.queued.max(*end) + round_trip * round_trips;
    }
    ends.into_values().max()
}

/// Returns the time for which the handler of a stream has nothing to do, and does not delay a
/// departure.
fn idle_time(load: &Workload) -> Duration {
    if load.response_bytes <= SMALL { load.unread } else { Duration::ZERO }
}

/// Returns the time between a client's call and its result without any load, if it is constant.
fn round_trip(snapshot: &WorldSnapshot<'_>) -> Option<Duration> {
    let conditions = &snapshot.world.net.conditions;
    let latency = conditions.latency.maximum();
    let is_ideal = conditions.latency.minimum() == latency
        && conditions.loss_ppm == 0
        && conditions.reorder_ppm == 0
        && snapshot.world.net.limited_links(snapshot.world.len()).next().is_none();
    is_ideal.then(|| longest_round_trip(snapshot))
}

fn longest_round_trip(snapshot: &WorldSnapshot<'_>) -> Duration {
    (snapshot.world.net.conditions.latency.maximum() + TICK) * 2
}

/// Returns the longest time that a call of `flow` needs on an existing link if it begins `at`, if
/// there is a bound.
fn call_time(snapshot: &WorldSnapshot<'_>, flow: &Flow, to: usize, at: Mono) -> Option<Duration> {
    let round_trip = round_trip(snapshot).filter(|_| flow.load.call != CallKind::Broadcast)?;
    ideal_call_time(snapshot, flow, to, at, round_trip)
}

/// Like [`call_time`], on an ideal network with this round trip.
fn ideal_call_time(
    snapshot: &WorldSnapshot<'_>,
    flow: &Flow,
    to: usize,
    at: Mono,
    round_trip: Duration,
) -> Option<Duration> {
    let queued = wait_for_permit(snapshot, flow, to, at, round_trip)?;
    Some(queued + service_time(snapshot, flow, to, round_trip)?)
}

/// Like [`ideal_call_time`], for a call that need not wait for a permit.
fn service_time(
    snapshot: &WorldSnapshot<'_>,
    flow: &Flow,
    to: usize,
    round_trip: Duration,
) -> Option<Duration> {
    let load = &*flow.load;
    let may_join = |other: &Flow, from: usize, to: usize| {
        other.from == from && other.to.is_none_or(|recipient| recipient == to)
    };
    let flows = &snapshot.world.loads.flows;
    let on_link = |other: &&Flow| may_join(other, flow.from, to) || may_join(other, to, flow.from);
    let same_topic = flows.iter().filter(|other| other.load.topic == load.topic);

    // The calls of one topic and size are served in order.
    let is_ahead = |other: &&Flow| is_small(&other.load) || !is_small(load);
    let ahead = Vec::from_iter(same_topic.clone().filter(on_link).filter(is_ahead));
    let bytes: usize = ahead.iter().map(|flow| in_flight(&flow.load)).sum();
    let calls: usize = ahead.iter().map(|flow| flow.load.concurrency).sum();

    // The small request of a download is ahead too, although its response is not.
    let downloads = same_topic.clone().filter(on_link).filter(|other| {
        !is_ahead(other) && other.load.call == CallKind::Request && other.load.bytes <= SMALL
    });
    let bytes =
        bytes + downloads.map(|flow| flow.load.concurrency * flow.load.bytes).sum::<usize>();

    // A busy handler is not free. Slow calls of any size and sender may occupy it.
    let to_recipient = same_topic.filter(|other| other.to.is_none_or(|recipient| recipient == to));
    let delays = to_recipient.clone().map(|other| other.load.delay + other.load.unread);
    let handled = to_recipient.fold((0, 0), |(bytes, calls), other| {
        (bytes + in_flight(&other.load), calls + other.load.concurrency)
    });
    let rounds = handled.0 / HANDLED_AT_ONCE.0 + handled.1 / HANDLED_AT_ONCE.1;
    let handling = load.delay + load.unread + delays.max()?.saturating_mul(rounds as u32);

    // Each other flow, and the link's messages, may take the same share.
    let shares = flows.iter().filter(on_link).count() + 1;
    let transfer = shares * bytes / BYTES_PER_ROUND_TRIP;
    // Stream credit doubles with each round trip, and a stream takes two more to open and to
    // finish.
    let ramp_up = calls.ilog2() + if is_small(load) { 0 } else { 2 * ROUND_TRIPS };

    Some(handling + round_trip * (ROUND_TRIPS + ramp_up + transfer as u32))
}

/// Returns the longest time that a call waits for a handler with a concurrency limit, if there is a
/// bound.
fn wait_for_permit(
    snapshot: &WorldSnapshot<'_>,
    Flow { load, .. }: &Flow,
    to: usize,
    at: Mono,
    round_trip: Duration,
) -> Option<Duration> {
    let Some(limit) = load.concurrency_limit() else { return Some(Duration::ZERO) };
    let is_rival = |other: &&Flow| {
        let until = other.began + other.load.span + other.load.patience() * SHEDDING_TIMEOUTS;
        other.load.topic == load.topic
            && other.to.is_none_or(|recipient| recipient == to)
            && other.began <= at + load.timeout
            && at <= until
    };

    let mut work = Duration::ZERO;
    for rival in snapshot.world.loads.flows.iter().filter(is_rival) {
        // A large response keeps its permit while it is sent.
        let held = match rival.load.response_bytes > SMALL {
            true => service_time(snapshot, rival, to, round_trip)?,
            false => rival.load.delay.min(rival.load.patience()) + TICK * 2,
        };
        work += held * rival.load.concurrency as u32;
    }
    Some(work / limit as u32)
}

fn is_small(load: &Workload) -> bool {
    load.call == CallKind::Request && load.bytes.max(load.response_bytes) <= SMALL
}

/// Returns the size of the calls that a flow has in flight.
fn in_flight(load: &Workload) -> usize {
    load.concurrency * (CALL_OVERHEAD + load.bytes + load.response_bytes)
}

fn describe(flow: &Flow) -> String {
    let Workload { call, bytes, response_bytes, topic, concurrency, .. } = *flow.load;
    let calls = numbers::plural(concurrency, call.as_str());
    let size = format!("{bytes} B, response {response_bytes} B, topic {topic}");
    if concurrency == 1 {
        format!("a {} ({size})", call.as_str())
    } else {
        format!("one of {calls} ({size})")
    }
}
