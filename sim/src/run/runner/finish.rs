//! Ends a run, and builds its outcome.

use super::{RunState, Runner, view_sizes};
use crate::{
    invariant::{Finding, UNDETECTED, premises::STABLE_IDENTITIES},
    numbers,
    run::{
        ClusterSummary, Outcome, Unchecked, Verdict, Violation,
        checks::{self, Occasion},
        expectations::{Extra, evaluate},
        meter::peak_rss_bytes,
        outcome::round,
        usage::Usage,
    },
    scenario::preset_name,
    world::World,
};
use ifrit_core::Mono;
use std::collections::BTreeSet;

impl Runner<'_> {
    /// Records a violation for each crash that some healthy member did not detect in time.
    /// Returns the reason instead if that cannot be judged.
    fn check_detection(&mut self) -> Option<Unchecked> {
        let snapshot = self.state.snapshot();
        let now = snapshot.now();
        let undetected = self.stats.end(snapshot.truth, snapshot.params, now);
        if let Some(fault) = snapshot.breach(&STABLE_IDENTITIES, now) {
            let reason = checks::blame(&snapshot, fault);
            return Some(Unchecked { invariant: UNDETECTED.into(), reason, is_partial: false });
        }

        for crash in undetected {
            let member = crash.member;
            let observers = numbers::member_list(&crash.observers);
            let ago = numbers::seconds(now.since(crash.at).as_secs_f64());
            let detail = format!(
                "member {member} crashed {ago} ago, and is still seen as live by {observers}"
            );

            let finding = Finding::pair(crash.observers[0], member, detail);
            let violation = Violation::new(UNDETECTED, now.since(self.origin), finding);
            self.witnesses.on_violation(&violation);
            self.checks.violations.push(violation);
        }
        None
    }

    /// Finds the witnesses of what is wrong or pending at the end of the run.
    fn find_final_witnesses(&mut self, usage: &Usage) {
        let snapshot = self.state.snapshot();
        let now = snapshot.now();

        if let Some(delay) = self.stats.unnoticed(snapshot.truth, now) {
            self.witnesses.on_delay(&snapshot, delay);
        }
        for (from, to) in self.messages.outstanding() {
            let kind = self.message_fault(to);
            self.witnesses.on_message_fault(now, (from, to), kind, "has not arrived");
        }
        self.witnesses.on_end(&snapshot, &self.expected, usage);
    }

    pub(super) fn finish(mut self) -> (Outcome, World) {
        self.every_second();
        self.check(Occasion::End);
        let mut unchecked = self.checks.unchecked(&self.state.snapshot());
        unchecked.extend(self.check_detection());
        let not_exercised =
            unchecked.iter().filter(|it| !it.is_partial).map(|it| it.invariant.clone()).collect();

        let usage = Usage::since(&self.usage_before, &self.state.snapshot());
        self.find_final_witnesses(&usage);

        let RunState { world, truth, views, params } = &self.state;
        let now = world.now();
        let seconds = |at: Mono| round(at.since(self.origin).as_secs_f64());
        let records = world.records_bytes();
        let virtual_s = self.scenario.until.as_secs_f64() * self.scenario.members as f64;
        let converged_at = self.expected.converged_at();
        let calm = self.timeline.last_disturbance();

        let outcome = Outcome {
            format: 1,
            scenario: self.scenario.name.clone(),
            seed: self.seed,
            settings: self
                .scenario
                .settings()
                .iter()
                .map(|it| (it.key().into(), it.value().into()))
                .collect(),
            members: self.scenario.members,
            cluster: ClusterSummary {
                rings: params.rings,
                patience_s: params.patience.as_secs_f64(),
                preset: preset_name(self.scenario.preset).into(),
                stack: self.scenario.stack,
            },
            verdict: Verdict::Pass,
            violations: core::mem::take(&mut self.checks.violations),
            excused: core::mem::take(&mut self.checks.excused),
            not_exercised,
            unchecked,
            // `undetected` is one of them.
            invariants: Some(self.checks.len() + 1),
            calls: self.call_counter.stats(world.loads.calls_made),
            messages: self.message_counter.stats(self.messages.totals.requested),
            messages_delivered: self.messages.totals.delivered,
            broadcasts: crate::run::BroadcastStats::of(&self.state.snapshot()),
            view: view_sizes(truth, views, &self.expected),
            converged_at_s: converged_at.map(seconds),
            converged_after_s: converged_at
                .map(|at| round(at.since(self.origin + calm).as_secs_f64())),
            removals: self.stats.removals(),
            false_removals: self.stats.false_removals(),
            excused_removals: self.stats.excused_removals(),
            removed_members: self.stats.removed_members(),
            transitions: self.stats.transitions(),
            detection: self.stats.detection(),
            crashes: self.stats.crashes(),
            overflowed: (0..world.len())
                .filter(|member| world.overflowed_at(*member).is_some())
                .collect(),
            saturated: Vec::from_iter(BTreeSet::from_iter(
                world.net.saturated().map(|(member, _)| member),
            )),
            records: usage.records(),
            traffic: usage.traffic(),
            cpu_us_per_member_per_s: self.meter.cpu_us().map(|us| round(us / virtual_s)),
            events: world.journal().events_handled() - self.events_before,
            wall_s: round(self.meter.wall_s()),
            peak_rss_bytes: peak_rss_bytes(),
            digest: String::new(),
        };

        let extra = Extra {
            until: self.scenario.until,
            calm,
            messages: self.messages.totals,
            unnoticed: self.stats.unnoticed(truth, now).map(|delay| delay.waited),
            unnoticed_at_restart: self.stats.unnoticed_at_restart(),
            exempt: (0..world.len())
                .filter(|member| {
                    truth.facts[*member].is_present() && self.disturbances.exempt[*member]
                })
                .count(),
            has_checked_view: (0..world.len()).any(|member| {
                truth.facts[member].is_present() && !self.disturbances.exempt[member]
            }),
            has_disturbed: truth
                .facts
                .iter()
                .any(|fact| fact.disturbed_until.max(fact.partitioned_until) > Mono::ORIGIN),
            since_send: now.since(self.messages.last_send),
            bytes_per_records: if records == 0 { 0.0 } else { usage.mean_bytes() / records as f64 },
        };

        let (outcome, checks) = evaluate(
            &self.scenario.expect,
            outcome,
            extra,
            &self.state.snapshot(),
            &mut self.witnesses,
        );
        self.report_witnesses();
        self.options.tell(|listener| listener.on_end(&self.state.snapshot(), &checks));
        (outcome.seal(self.state.world.digest()), self.state.world)
    }
}
