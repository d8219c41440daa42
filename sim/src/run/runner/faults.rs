//! Writes the scenario's faults into [the log](crate::world::snapshot::faults). Only they may excuse
//! a failure, so nothing that the members do is a fault by itself.

use super::{RunState, Runner, SECOND};
use crate::{
    invariant::premises::{DRAINED, SETTLED},
    scenario::{
        Adversary, CaAction, CallKind, DiskAction, NO_STRATEGY, Scenario, ScenarioAction, Site,
    },
    world::{
        Capacity,
        snapshot::{Excuse, FaultKind, MemberFacts, settling::LinkRule},
    },
};
use core::time::Duration;
use ifrit_core::{Mono, params::Params};
use strum::IntoEnumIterator;

/// Bytes that a call, a message or a value needs in addition to its contents.
const OVERHEAD: f64 = 300.0;
/// Bytes that one member's greetings need, including their handshakes.
const GREETINGS: f64 = 64_000.0;
/// Size of a full packet, for which even the shortest queue has room.
const PACKET: u64 = 1500;

/// A pause that can delay a response.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stall {
    until: Mono,
    /// Whether it follows another so closely that there may be no prompt response in between.
    is_repeated: bool,
}

/// Which guarantees hold behind the links of a scenario's sites.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sites {
    /// Accuracy holds.
    Wide,
    /// The cluster still settles.
    Narrow,
    TooNarrow,
}

impl Sites {
    /// Classifies the sites of a run, and returns the time to settle that a narrow one needs.
    pub(super) fn of(
        scenario: &Scenario,
        members: usize,
        params: &Params,
    ) -> (Self, Option<Duration>) {
        let met =
            |rule: Option<LinkRule>| rule.filter(|rule| sites_meet(&scenario.site, members, rule));
        if scenario.site.is_empty() || met(LinkRule::wide(scenario.preset, params)).is_some() {
            return (Self::Wide, None);
        }
        match met(LinkRule::narrow(scenario.preset, params)) {
            Some(rule) => (Self::Narrow, Some(rule.settling_time)),
            None => (Self::TooNarrow, None),
        }
    }
}

/// Returns `true` if the links of all sites meet a rule in a cluster of `members`.
fn sites_meet(sites: &[Site], members: usize, rule: &LinkRule) -> bool {
    let is_admitted = |site: &Site| {
        let pairs = site.ids().len() * members.saturating_sub(site.ids().len());
        site.links().all(|(_, link)| rule.admits(link, pairs))
    };

    // A round trip passes the queues of at most two sites.
    let queues = |site: &Site| site.links().map(|(_, link)| link.queue).sum::<Duration>();
    let mut queues = Vec::from_iter(sites.iter().map(queues));
    queues.sort_unstable();

    sites.iter().all(is_admitted)
        && queues.iter().rev().take(2).sum::<Duration>() <= rule.queues_max
}

impl Runner<'_> {
    /// Logs the faults that are in progress. This is called after each change, and every second.
    pub(super) fn log_faults(&mut self) {
        let RunState { world, truth, params, .. } = &self.state;
        let Scenario { links, adversary, cpu, .. } = self.scenario;
        let now = world.now();
        let elapsed = now.since(self.origin);

        let is_attacking = |adversary: &Adversary| {
            adversary.strategy != NO_STRATEGY
                && adversary.from <= elapsed
                && adversary.until.is_none_or(|until| elapsed <= until)
        };
        let any_member = |has: &dyn Fn(&MemberFacts) -> bool| truth.facts.iter().any(has);
        let runs = |fact: &MemberFacts| fact.is_running() && fact.left.is_none();
        let soon = world.wall() + params.max_clock_skew;
        // A narrow link is no fault as long as it has always been wide enough.
        let is_narrow = |rate| self.has_filled_link && !self.disturbances.is_wide(rate);
        let sites = if self.has_filled_link { self.sites } else { Sites::Wide };

        let conditions = [
            (FaultKind::Outage, "cpu", cpu.is_some()),
            (FaultKind::Outage, "tamper", !truth.tampered.is_empty()),
            (FaultKind::Outage, "links.bandwidth", links.bandwidth.is_some_and(is_narrow)),
            (FaultKind::Outage, "site", sites == Sites::TooNarrow),
            (FaultKind::NarrowLink, "site", sites == Sites::Narrow),
            // Nothing says how much the user's program sends.
            (FaultKind::Workload, "program", world.has_program()),
            (
                FaultKind::Overload,
                "program",
                world.has_program() && self.limited_links().next().is_some(),
            ),
            (FaultKind::Impairment, "links.inbound_limit", links.inbound_limit.is_some()),
            (FaultKind::LateResponses, "latency", self.delays_responses()),
            (FaultKind::Attack, "adversary", adversary.iter().any(is_attacking)),
            (FaultKind::Attacker, "adversary", any_member(&|it| !it.correct)),
            (FaultKind::RunningAttacker, "adversary", any_member(&|it| !it.correct && runs(it))),
            (
                FaultKind::Expiry,
                "certificate",
                any_member(&|it| it.expires.is_some_and(|at| at <= soon)),
            ),
        ];
        let mut faults = self.disturbances.faults(world);
        faults.extend(
            conditions
                .into_iter()
                .filter(|(.., applies)| *applies)
                .map(|(kind, cause, _)| (kind, cause)),
        );
        faults.extend(self.identity_faults());

        for kind in FaultKind::iter() {
            let cause = faults.iter().find(|(other, _)| *other == kind).map(|(_, cause)| *cause);
            self.state.truth.faults.set(kind, cause, now);
        }
    }

    /// Logs a fault that begins now.
    pub(super) fn log(&mut self, kind: FaultKind, cause: &'static str, duration: Duration) {
        let now = self.state.world.now();
        self.state.truth.faults.add(kind, cause, now, now + duration);
    }

    /// Returns `true` if injected latency or reordering, two attackers or stalled members, tampering
    /// or a limit on CPU time can make the responses of several members late (R25).
    fn delays_responses(&self) -> bool {
        let RunState { world, params, .. } = &self.state;
        let is_delaying = |member: &usize| {
            let stall = self.stalls.get(member);
            !world.net.conditions.adversary_delay[*member].is_zero()
                || stall.is_some_and(|stall| stall.is_repeated && world.now() <= stall.until)
        };

        // Only a limit on CPU time can overload a member.
        let recently = Some(world.now() - SECOND * 2);
        let is_overloaded = |member| world.overloaded_at(member) >= recently;

        let reordering = world.net.conditions.reordering_delay_max() * 2;
        self.disturbances.delay_variation() + reordering > params.slow_rtt()
            || (0..world.len()).filter(is_delaying).count() >= 2
            || !self.state.truth.tampered.is_empty()
            || (0..world.len()).any(is_overloaded)
    }

    /// Records that a member pauses for `span`. A short pause makes no response late, and a long
    /// one is like a crash until it ends.
    pub(super) fn record_pause(&mut self, member: usize, span: Duration) {
        let RunState { world, params, truth, .. } = &self.state;
        if span <= params.slow_rtt() {
            return;
        }

        // On a faulty path, even a longer interval between two pauses may bring no response.
        let now = world.now();
        let drops_packets = |observer: usize| {
            let excuse = truth.history.excuse(observer, member, now);
            matches!(excuse, Some(Excuse::Cut | Excuse::Loss | Excuse::Bursts))
        };
        let has_faulty_path = world.running().into_iter().any(drops_packets);
        let interval = if has_faulty_path { truth.delay_memory } else { params.slow_rtt() };

        let is_repeated = span <= truth.delay_memory
            && self.stalls.get(&member).is_some_and(|previous| now < previous.until + interval);
        self.stalls.insert(member, Stall { until: now + span, is_repeated });
    }

    /// Logs an action, which has affected `groups`.
    pub(super) fn log_action(&mut self, action: &ScenarioAction, groups: &[Vec<usize>]) {
        let name = match action {
            ScenarioAction::Ca(action) => action.into(),
            ScenarioAction::Disk(action) => action.into(),
            _ => action.name(),
        };
        let callers = groups.first().map_or(0, Vec::len) as f64;
        let pairs = groups.iter().map(Vec::len).product::<usize>() as f64;
        let everybody = self.state.world.len() as f64;

        match action {
            ScenarioAction::Send { bytes, count, .. } => {
                self.log_workload(
                    name,
                    pairs * f64::from(*count) * (*bytes as f64 + OVERHEAD),
                    None,
                );
            }
            ScenarioAction::Publish { bytes, .. } => {
                self.log_workload(name, callers * everybody * (*bytes as f64 + OVERHEAD), None);
            }
            ScenarioAction::Greet(_) => self.log_workload(name, callers * GREETINGS, None),
            ScenarioAction::Load(load) => {
                let workload = load.workload();
                let flows =
                    if load.call == CallKind::Broadcast { callers * everybody } else { pairs };
                let rounds =
                    1.0 + load.span.as_secs_f64() / workload.interval.as_secs_f64().max(1e-6);
                let size = (load.bytes + load.response_bytes) as f64 + OVERHEAD;

                let bytes = flows * workload.concurrency as f64 * rounds * size;
                self.log_workload(name, bytes, Some(load.span + load.timeout()));
            }
            ScenarioAction::Attack { .. } => self.log(FaultKind::Attack, name, Duration::ZERO),
            ScenarioAction::Pause { span, .. } => {
                self.log(FaultKind::Lifecycle, name, Duration::ZERO);
                self.log(FaultKind::Pause, name, *span);
            }
            _ if action.is_lifecycle() => self.log(FaultKind::Lifecycle, name, Duration::ZERO),
            _ => self.log(FaultKind::Change, name, Duration::ZERO),
        }

        match action {
            // The copy keeps running.
            ScenarioAction::Twin(_) => self.log(FaultKind::Attack, name, Duration::MAX),
            ScenarioAction::Sever(_) => self.log(FaultKind::Severed, name, Duration::ZERO),
            // The bounds are those of the first patience.
            ScenarioAction::Ca(CaAction::Timing { .. }) => {
                self.log(FaultKind::Identity, name, Duration::MAX)
            }
            ScenarioAction::Ca(CaAction::Rotate { .. })
            | ScenarioAction::Disk(DiskAction::Restore(_))
            | ScenarioAction::Sleep(_) => self.log(FaultKind::Identity, name, Duration::ZERO),
            _ => {}
        }
    }

    /// Logs a workload of this many `bytes`, which ends after `span` or else once they have been sent.
    fn log_workload(&mut self, cause: &'static str, bytes: f64, span: Option<Duration>) {
        let narrowest = self.limited_links().map(|link| link.rate).min();
        let seconds = narrowest.map_or(0.0, |rate| 2.0 * bytes / rate as f64);
        let transfer =
            Duration::from_secs_f64(seconds.min(2.0 * self.scenario.until.as_secs_f64()));

        let duration = span.unwrap_or(transfer);
        if transfer >= span.unwrap_or_else(|| self.state.params.slow_rtt()) {
            self.log(FaultKind::Overload, cause, duration);
        }
        self.log(FaultKind::Workload, cause, duration);
    }

    /// Returns the links whose rate the scenario limits at some time.
    fn limited_links(&self) -> impl Iterator<Item = Capacity> {
        let scenario = self.scenario;
        let temporary = scenario.at.iter().filter_map(|at| match at.action {
            ScenarioAction::Bandwidth { rate, .. } => Some(rate),
            _ => None,
        });

        // A round trip passes the uplinks of two hosts.
        let own = temporary.chain(scenario.links.bandwidth).min().map(Capacity::of_host);
        let shared = scenario.site.iter().flat_map(|site| site.links()).map(|(_, link)| link);
        shared.chain(own).chain(own)
    }

    /// Tells the ground truth which links have been saturated. That excuses delays while the cluster
    /// is stressed or settling, but a removal only after a fault: the members must not fill a queue
    /// with their own transfers.
    pub(super) fn record_saturation(&mut self) {
        let saturated = Vec::from_iter(self.state.world.net.saturated());
        if !saturated.is_empty() && !core::mem::replace(&mut self.has_filled_link, true) {
            self.log_faults();
        }

        let mut latest = None;
        for (member, at) in saturated {
            let [is_settling, is_draining] =
                [SETTLED, DRAINED].map(|it| self.snapshot().breach(&it, at).is_some());
            if is_draining {
                self.state.truth.history.record_saturation(member, at);
            }
            if is_settling || is_draining {
                latest = latest.max(Some(at));
            }
        }
        let Some(at) = latest else { return };

        let queue =
            |link: Capacity| link.queue.max(Duration::from_millis(PACKET * 1000 / link.rate));
        let delay =
            self.limited_links().map(queue).sum::<Duration>() + self.disturbances.delay_variation();

        let cause = if self.scenario.site.is_empty() { "bandwidth" } else { "site" };

        // Records may have to pass through a saturated link.
        let RunState { truth, params, .. } = &mut self.state;
        truth.faults.add(FaultKind::Saturation, cause, at, at);
        if delay > params.slow_rtt() {
            truth.faults.add(FaultKind::LateResponses, cause, at, at);
        }
    }
}
