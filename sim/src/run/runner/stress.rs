//! Records when the scenario stresses the cluster. Only stress excuses a cluster that has not
//! settled, and only a fault excuses a saturated link, so nothing here depends on what the members do.

use super::{RunState, Runner, SECOND};
use crate::{
    scenario::{Adversary, CallKind, NO_STRATEGY, ScenarioAction, Start},
    world::{Capacity, snapshot::Excuse},
};
use core::time::Duration;
use ifrit_core::Mono;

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

impl Runner<'_> {
    /// Records the stress that is in progress. This is called after each change, and every second.
    pub(super) fn record_stress(&mut self) {
        let now = self.state.world.now();
        let elapsed = now.since(self.origin);

        let is_attacking = |adversary: &Adversary| {
            adversary.strategy != NO_STRATEGY
                && adversary.from <= elapsed
                && adversary.until.is_none_or(|until| elapsed <= until)
        };
        let is_starting = self.scenario.start == Start::Bootstrap && elapsed.is_zero();

        if is_starting
            || self.has_lasting_fault()
            || self.disturbances.is_stressful()
            || self.scenario.adversary.iter().any(is_attacking)
        {
            self.state.truth.record_fault(now);
        }
        // A narrow link excuses what a fault excuses, although the cluster must settle behind it.
        if self.disturbances.has_narrow_site {
            self.state.truth.faulty_until = self.state.truth.faulty_until.max(Some(now));
        }
        if self.delays_responses() {
            self.state.truth.delayed_at = Some(now);
        }
    }

    /// Returns `true` if CPU time is limited throughout the run, or an attacker tampers with
    /// packets.
    pub(super) fn has_lasting_fault(&self) -> bool {
        self.scenario.cpu.is_some() || !self.state.truth.tampered.is_empty()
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

    /// Records the stress of an action, which has affected `groups`.
    pub(super) fn record_action(&mut self, action: &ScenarioAction, groups: &[Vec<usize>]) {
        let callers = groups.first().map_or(0, Vec::len) as f64;
        let pairs = groups.iter().map(Vec::len).product::<usize>() as f64;
        let everybody = self.state.world.len() as f64;

        match action {
            ScenarioAction::Send { bytes, count, .. } => {
                self.record_workload(pairs * f64::from(*count) * (*bytes as f64 + OVERHEAD), None);
            }
            ScenarioAction::Publish { bytes, .. } => {
                self.record_workload(callers * everybody * (*bytes as f64 + OVERHEAD), None);
            }
            ScenarioAction::Greet(_) => self.record_workload(callers * GREETINGS, None),
            ScenarioAction::Load(load) => {
                let workload = load.workload();
                let flows =
                    if load.call == CallKind::Broadcast { callers * everybody } else { pairs };
                let rounds =
                    1.0 + load.span.as_secs_f64() / workload.interval.as_secs_f64().max(1e-6);
                let size = (load.bytes + load.response_bytes) as f64 + OVERHEAD;

                let bytes = flows * workload.concurrency as f64 * rounds * size;
                self.record_workload(bytes, Some(load.span + load.timeout()));
            }
            ScenarioAction::Pause { span, .. } => self.record_fault_for(*span),
            // The copy keeps running.
            ScenarioAction::Twin(_) => self.record_fault_for(self.scenario.until),
            _ => self.record_fault_for(Duration::ZERO),
        }
    }

    fn record_fault_for(&mut self, duration: Duration) {
        self.state.truth.record_fault(self.state.world.now() + duration);
    }

    /// Records a workload of this many `bytes`, which ends after `span` or else once they have been
    /// sent. It is a stress only if it can keep the narrowest link half full.
    fn record_workload(&mut self, bytes: f64, span: Option<Duration>) {
        let narrowest = self.limited_links().map(|link| link.rate).min();
        let seconds = narrowest.map_or(0.0, |rate| 2.0 * bytes / rate as f64);
        let transfer =
            Duration::from_secs_f64(seconds.min(2.0 * self.scenario.until.as_secs_f64()));

        let duration = span.unwrap_or(transfer);
        if transfer >= span.unwrap_or_else(|| self.state.params.slow_rtt()) {
            self.state.truth.record_stress(self.state.world.now() + duration);
        }

        let RunState { world, truth, .. } = &mut self.state;
        truth.busy_until = truth.busy_until.max(Some(world.now() + duration));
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
        let RunState { world, truth, .. } = &mut self.state;
        let mut latest = None;
        for (member, at) in world.net.saturated() {
            if truth.is_recovering(at) {
                truth.history.record_saturation(member, at);
            }
            if truth.is_settling(at) || truth.is_recovering(at) {
                latest = latest.max(Some(at));
            }
        }
        let Some(at) = latest else { return };

        let queue =
            |link: Capacity| link.queue.max(Duration::from_millis(PACKET * 1000 / link.rate));
        let delay =
            self.limited_links().map(queue).sum::<Duration>() + self.disturbances.delay_variation();

        // Records may have to pass through a saturated link.
        let RunState { truth, params, .. } = &mut self.state;
        truth.slow_until = truth.slow_until.max(at);
        if delay > params.slow_rtt() {
            truth.delayed_at = truth.delayed_at.max(latest);
        }
    }
}
