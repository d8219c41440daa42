//! Runs a scenario: applies the timeline, tracks views, checks invariants and collects statistics.

mod actions;
mod churn;
mod faults;
mod operator;
mod paths;

use self::{churn::Cycle, faults::Sites, operator::Operator};
use super::{
    CallCounter, ClusterSummary, Completion, Operation, Options, Outcome, Unchecked, Verdict,
    ViewSizes, Violation,
    active_period::ActivePeriod,
    checks::{self, Checks, Occasion},
    disturbances::{Disturbance, DisturbanceKind, Disturbances},
    expectations::{Extra, evaluate},
    expected_views::Expected,
    messages::MessageLog,
    meter::{Meter, peak_rss_bytes},
    outcome::round,
    script::Script,
    selector::Chooser,
    stats::Stats,
    timeline::Timeline,
    usage::Usage,
    witness::{Counts, MessageFault, Witnesses},
};
use crate::{
    adversary::{self, StrategyInput},
    invariant::{Finding, UNDETECTED, premises::STABLE_IDENTITIES},
    numbers,
    rng::{CounterRng, Decision},
    scenario::{
        Adversary, Error, NO_STRATEGY, Scenario, ScenarioAction, Selector, Start, attack::SCRIPTED,
        preset_name,
    },
    world::{
        Observation, Service, Setup, World,
        queue::Queue,
        snapshot::{FaultKind, GroundTruth, Views, WorldSnapshot},
    },
};
use core::time::Duration;
use ifrit_core::{Mono, Notification, params::Params};
use std::collections::{BTreeMap, BTreeSet};

/// Name of the violation for the first panic of the user's program.
const PANIC: &str = "panic";
/// Interval at which invariants inspect the whole world.
const SECOND: Duration = Duration::from_secs(1);
/// Offset added to a timeline entry's index to key its random decisions. Lower keys belong to
/// adversaries.
const AT: usize = 1 << 20;
/// Number of keys reserved for each timeline entry: one per group of members that it selects.
const GROUPS: usize = 1 << 10;

/// The state visible to invariants and listeners.
#[derive(Debug)]
pub(super) struct RunState {
    world: World,
    truth: GroundTruth,
    views: Views,
    params: Params,
}

impl RunState {
    fn snapshot(&self) -> WorldSnapshot<'_> {
        WorldSnapshot {
            world: &self.world,
            truth: &self.truth,
            views: &self.views,
            params: &self.params,
        }
    }
}

#[derive(Debug)]
enum Scheduled {
    /// The disturbance with this id ends.
    End(u64),
    /// A member under churn crashes or restarts.
    Churn(Cycle),
    /// The member's n-th certificate expires.
    Expires(usize, u32),
    /// Deadline by which all views have dropped the member whose n-th certificate expired.
    Forgotten(usize, u32),
}

#[derive(Debug)]
pub(crate) struct Runner<'a> {
    scenario: &'a Scenario,
    options: Options<'a>,
    seed: u64,
    state: RunState,
    origin: Mono,
    timeline: Timeline<'a>,
    /// What earlier entries have left to do.
    scheduled: Queue<Scheduled>,
    /// Time at which the invariants next inspect the whole world.
    next_second: Mono,
    script: Script,
    chooser: Chooser,
    messages: MessageLog,
    call_counter: CallCounter,
    message_counter: CallCounter,
    disturbances: Disturbances,
    expected: Expected,
    stats: Stats,
    checks: Checks,
    sites: Sites,
    /// Whether some link has ever been saturated.
    has_filled_link: bool,
    witnesses: Witnesses<'a>,
    /// What the members had sent and signed before the run.
    usage_before: Usage,
    next_newcomer: usize,
    operator: Operator,
    /// The members that have left gracefully and may restart.
    leavers: BTreeSet<usize>,
    /// Per member, the number of certificates issued to it during the run.
    certificates: Vec<u32>,
    /// Number of revocation lists signed by the CA.
    lists: u64,
    /// Whether the CA has rotated its root.
    is_rotated: bool,
    /// Each running member's latest pause that could delay a response.
    stalls: BTreeMap<usize, faults::Stall>,
    /// Number of values published so far, which makes each a new one.
    publications: u64,
    events_before: u64,
    meter: Meter,
}

impl<'a> Runner<'a> {
    pub(crate) fn new(
        scenario: &'a Scenario,
        seed: u64,
        program: Option<Service>,
        options: Options<'a>,
    ) -> Result<Self, Error> {
        let meter = Meter::start();
        let newcomers = Timeline::new(scenario, CounterRng::new(seed)).newcomers();
        let world = scenario.world(Setup { program, ..scenario.setup(seed, newcomers) })?;

        let checks = Checks::new(scenario.ca.is_some());
        Ok(Self { meter, checks, ..Self::unchecked(scenario, seed, world, options)? })
    }

    /// Creates a runner that checks no invariants. `world` must be the scenario's for that seed.
    pub(crate) fn unchecked(
        scenario: &'a Scenario,
        seed: u64,
        world: World,
        options: Options<'a>,
    ) -> Result<Self, Error> {
        let rng = CounterRng::new(seed);
        let timeline = Timeline::new(scenario, rng);
        let members = world.len();
        let origin = world.now();
        let params = world.params();

        let mut truth = GroundTruth::new(members, scenario.members, origin, &params);
        let (sites, settling_time) = Sites::of(scenario, members, &params);
        truth.settling_time = settling_time.unwrap_or(truth.settling_time);
        truth.may_forget = scenario.may_forget(&params);

        let mut runner = Self {
            scenario,
            options,
            seed,
            origin,
            timeline,
            scheduled: Queue::default(),
            next_second: origin + SECOND,
            script: Script::default(),
            chooser: Chooser::new(rng, members).reserving(scenario),
            messages: MessageLog::default(),
            call_counter: CallCounter::default(),
            message_counter: CallCounter::default(),
            disturbances: Disturbances::new(scenario, members, &params),
            expected: Expected::new(members),
            stats: Stats::new(members),
            checks: Checks::default(),
            sites,
            has_filled_link: false,
            witnesses: Witnesses::new(&scenario.expect, origin),
            usage_before: Usage::total(&world),
            next_newcomer: scenario.members,
            operator: Operator::default(),
            leavers: BTreeSet::new(),
            certificates: vec![0; members],
            lists: 0,
            is_rotated: false,
            stalls: BTreeMap::new(),
            publications: 0,
            events_before: world.journal().events_handled(),
            meter: Meter::start(),
            state: RunState { world, truth, views: Views::new(members), params },
        };
        runner.begin(rng)?;
        Ok(runner)
    }

    fn begin(&mut self, rng: CounterRng) -> Result<(), Error> {
        let state = &mut self.state;
        if self.scenario.start == Start::Converged {
            state.world.take_observations();
            for member in 0..self.scenario.members {
                state.adopt_view(member);
                state.truth.facts[member].joined = Some(Mono::ORIGIN);
            }
        } else {
            self.log(FaultKind::Bootstrap, "start", Duration::ZERO);
        }

        let state = &mut self.state;
        for member in 0..self.scenario.members {
            state.views.set(member, member, true, self.origin);
            self.stats.on_start(member, &state.views, self.origin);
        }
        self.stats.begin(&self.state.views, &self.state.world);

        for (table, adversary) in self.scenario.adversary.iter().enumerate() {
            if adversary.strategy != NO_STRATEGY {
                self.corrupt(adversary, table, rng)?;
            }
        }
        if let Some(period) = self.options.listeners.iter().find_map(|it| it.steps_wanted()) {
            let end = self.scenario.until.min(*period.end());
            self.state
                .world
                .steps
                .collect(self.origin + end.min(*period.start())..=self.origin + end);
        }
        self.script.begin(&mut self.state.world);
        if self.has_ca() {
            self.open_ledger();
        }
        self.refresh();

        self.options.tell(|listener| listener.on_start(&self.state.snapshot()));
        Ok(())
    }

    /// Hands the members that an `[[adversary]]` table selects over to its strategy.
    fn corrupt(&mut self, entry: &Adversary, table: usize, rng: CounterRng) -> Result<(), Error> {
        let error = |key: &str, reason| {
            self.scenario.error(entry.line, &format!("adversary[{table}].{key}"), reason)
        };

        let world = &self.state.world;
        let ids: Vec<_> = (0..world.len()).map(|member| world.id(member)).collect();
        let count = if let Selector::Count(count) = entry.members { Some(count) } else { None };
        let started = &ids[..self.scenario.members];
        let around = adversary::members_around(&entry.params, count, started, world.pki().params())
            .map_err(|reason| error("params", reason))?
            .map(Selector::Ids);

        let selector = around.as_ref().unwrap_or(&entry.members);
        let (pool, running) = self.pool();
        let liars = self
            .chooser
            .choose(selector, (table, 0), &pool, running)
            .map_err(|reason| error("members", reason))?;

        let world = &mut self.state.world;
        for me in liars.iter().copied() {
            let origin = world.adversary_clocks(me).mono;
            let from = origin + entry.from;
            let until = entry.until.map_or(Mono::NEVER, |until| origin + until);

            let input = StrategyInput {
                params: &entry.params,
                me,
                ids: &ids,
                colluders: &liars,
                from,
                seed: rng.bits(Decision::Liar, table, me, 0),
            };
            let inner = match adversary::strategy(&entry.strategy) {
                Some(strategy) => {
                    (strategy.make)(input).map_err(|reason| error("params", reason))?
                }
                None if entry.strategy == SCRIPTED => self.script.interceptor(&input),
                None => return Err(error("strategy", "unknown strategy".into())),
            };

            world.corrupt(me, Box::new(ActivePeriod::new(inner, from, until)));
            self.state.truth.facts[me].correct = false;
        }

        self.options.tell(|listener| listener.on_adversary(entry, &liars));
        Ok(())
    }

    /// Runs the whole scenario. Also returns the world, which a test may go on using.
    pub(crate) fn run(mut self) -> Result<(Outcome, World), Error> {
        self.run_until(self.origin + self.scenario.until)?;
        Ok(self.finish())
    }

    /// Runs up to and including the world time `end`.
    pub(crate) fn run_until(&mut self, end: Mono) -> Result<(), Error> {
        while self.state.world.now() < end {
            let entry = self.timeline.next_at().map(|t| self.origin + t);
            let at = entry.into_iter().chain(self.scheduled.next_at()).fold(end, Mono::min);
            let at = at.min(self.next_second);
            while !self.state.world.run_until_notified(at) {
                self.take_notices();
            }
            self.report_steps();

            while let Some(occurrence) = self.timeline.pop(at.since(self.origin)) {
                self.apply(occurrence)?;
                self.settle();
            }
            while let Some((_, scheduled)) = self.scheduled.pop(at) {
                self.handle(scheduled);
                self.settle();
            }

            if at == self.next_second {
                self.every_second();
                self.next_second = at + SECOND;
            }
        }
        Ok(())
    }

    pub(crate) fn snapshot(&self) -> WorldSnapshot<'_> {
        self.state.snapshot()
    }

    /// Drops the remaining occurrences of a timeline entry.
    pub(crate) fn end_entry(&mut self, entry: usize) {
        self.timeline.end(entry);
    }

    /// Records an action that has had an effect, with the members of each of its selectors.
    fn announce(&mut self, action: &ScenarioAction, groups: &[Vec<usize>]) {
        self.log_action(action, groups);
        self.options.tell(|listener| listener.on_action(&self.state.snapshot(), action, groups));
    }

    /// Records the crashes of adversaries that terminated their own processes.
    fn take_crashed_adversaries(&mut self) {
        for (at, member) in self.state.world.take_crashed_adversaries() {
            self.crash(member, at);
            self.log(FaultKind::AttackerCrash, "adversary", Duration::ZERO);

            let (crash, groups) =
                (ScenarioAction::Crash(Selector::Ids(vec![member])), [vec![member]]);
            self.options
                .tell(|listener| listener.on_action(&self.state.snapshot(), &crash, &groups));
            self.refresh();
        }
    }

    /// Passes on the notes and the panics of the user's program.
    fn follow_program(&mut self) {
        for note in core::mem::take(&mut self.state.world.clients.notes) {
            self.options.tell(|listener| listener.on_note(&self.state.snapshot(), &note));
        }

        let is_first = self.checks.violations.iter().all(|violation| violation.invariant != PANIC);
        if let Some(panic) = self.state.world.take_panics().into_iter().next().filter(|_| is_first)
        {
            let at = self.state.world.now().since(self.origin);
            let violation = Violation::new(PANIC, at, Finding::new(None, panic));
            self.witnesses.on_violation(&violation);
            self.checks.violations.push(violation);
        }
    }

    /// Processes the notifications that applications have received.
    fn take_notices(&mut self) {
        self.follow_processes();
        self.follow_program();
        self.take_crashed_adversaries();
        self.record_saturation();
        self.report_steps();

        for observed in self.state.world.take_observations() {
            self.record(&observed);
            self.check(Occasion::Notice(&observed));
            self.options.tell(|listener| listener.on_notice(&self.state.snapshot(), &observed));
            self.report_witnesses();

            if let Notification::Up { member, .. } = &observed.notice
                && self.scenario.greet_on_up
                && self.is_active(observed.observer)
            {
                let world = &mut self.state.world;
                world.greet_on_up(observed.observer, world.index(member));
            }
        }

        self.take_calls();
    }

    /// Counts the calls and messages that have ended without a notification.
    fn take_calls(&mut self) {
        for completion in self.messages.take_stopped(&mut self.state.world) {
            self.count(&completion);
        }

        for index in self.call_counter.completed() as usize..self.state.world.loads.calls.len() {
            let world = &self.state.world;
            self.count(&Completion::of_call(&world.loads.calls[index], world));
        }
    }

    fn count(&mut self, completion: &Completion) {
        let counter = match completion.operation {
            Operation::Call => &mut self.call_counter,
            Operation::Message => &mut self.message_counter,
        };
        counter.add(completion);

        self.witnesses.on_completion(completion, counter);
        self.options.tell(|listener| listener.on_completion(completion));
        self.report_witnesses();
    }

    fn report_steps(&mut self) {
        for step in self.state.world.steps.take() {
            self.options.tell(|listener| listener.on_step(&self.state.snapshot(), &step));
        }
    }

    /// Shows new witnesses to the listeners, while the views can still explain them.
    fn report_witnesses(&mut self) {
        for witness in self.witnesses.take_unreported() {
            self.options.tell(|listener| listener.on_witness(&self.state.snapshot(), &witness));
        }
    }

    fn record(&mut self, observed: &Observation) {
        let observer = observed.observer;
        match &observed.notice {
            Notification::Message { from, bytes } => {
                let from = self.state.world.index(from);
                self.messages.on_delivered((from, observer), bytes);
                if self.messages.totals.wrong > 0 {
                    let fault = "is duplicated, reordered or corrupted";
                    self.witnesses.on_message_fault(
                        observed.at,
                        (from, observer),
                        MessageFault::Wrong,
                        fault,
                    );
                }
            }
            Notification::Sent { to, result, .. } => {
                let to = self.state.world.index(to);
                if let Err(error) = result {
                    let kind = self.message_fault(to);
                    let totals = &mut self.messages.totals;
                    totals.failed += u64::from(kind == MessageFault::Lost);
                    totals.undeliverable += u64::from(kind == MessageFault::Undeliverable);

                    let fault = format!("fails: {error}");
                    self.witnesses.on_message_fault(observed.at, (observer, to), kind, &fault);
                }
                if let Some(completion) =
                    self.messages.on_sent((observer, to), *result, observed.at)
                {
                    self.count(&completion);
                }
                self.messages.resume(&mut self.state.world, (observer, to));
            }
            Notification::Joined { .. } => {
                self.state.truth.facts[observer].joined.get_or_insert(observed.at);
                self.stats.on_join(observer, observed.at);

                // A member that has expired by its own clock sees itself as live again.
                if self.state.views.set(observer, observer, true, observed.at) {
                    self.expected.changed(observer, observer, true, observed.at);
                }
            }
            _ => self.record_liveness(observed),
        }
    }

    /// Classifies a message that has not reached `recipient`.
    fn message_fault(&self, recipient: usize) -> MessageFault {
        let fact = &self.state.truth.facts[recipient];
        if fact.is_running() && fact.left.is_none() {
            MessageFault::Lost
        } else {
            MessageFault::Undeliverable
        }
    }

    /// Updates the views and statistics if a notification says whether a member is live.
    fn record_liveness(&mut self, observed: &Observation) {
        let Some((subject, live)) = observed.notice.liveness() else { return };
        let observer = observed.observer;
        let now = observed.at;
        let RunState { world, truth, views, .. } = &mut self.state;
        let id = subject;
        let subject = world.index(&id);
        // An ephemeral member may have returned under a new id.
        if world.id(subject) != id {
            return;
        }

        let changed = views.set(observer, subject, live, now);
        if changed {
            let was_wrong = self.expected.converged_at().is_none();
            self.expected.changed(observer, subject, live, now);
            if was_wrong && self.expected.converged_at().is_some() {
                self.witnesses.on_convergence(now, Some((observer, subject)));
            }
        }

        if let Notification::Down { epoch, .. } = observed.notice {
            truth.facts[subject].overloaded_at =
                world.overloaded_at(subject).max(world.overflowed_at(observer));
            self.stats.down(observer, subject, epoch, truth, now);
        }
        if changed {
            self.stats.changed(observer, subject, live, truth, now);
        }

        let snapshot = self.state.snapshot();
        if changed
            && !live
            && let Some(delay) = self.stats.record_detection(observer, subject, snapshot.truth, now)
        {
            self.witnesses.on_delay(&snapshot, delay);
        }

        let transitions = self.stats.transitions();
        let counts = Counts {
            false_removals: self.stats.false_removals(),
            removals: self.stats.removals(),
            transitions_healthy: transitions.healthy,
            disturbed_transitions: transitions.disturbed_max,
        };
        self.witnesses.on_transition(&snapshot, (observer, subject), counts);
    }

    fn every_second(&mut self) {
        self.supervise();
        self.follow_program();
        self.messages.resume_all(&mut self.state.world);
        self.take_crashed_adversaries();
        self.log_faults();
        self.record_saturation();

        let RunState { world, truth, .. } = &mut self.state;
        self.disturbances.record_starvation(world, truth);
        truth.cpu_slowdown = (0..world.len())
            .filter(|member| !world.cpu_time(*member).is_zero())
            .filter_map(|member| Some(world.running_member(member)?.view().params().slowdown))
            .fold(truth.cpu_slowdown, u32::max);

        self.check(Occasion::Second);
        self.options.tell(|listener| listener.on_second(&self.state.snapshot(), &self.expected));
        self.report_witnesses();
    }

    fn check(&mut self, occasion: Occasion<'_>) {
        for violation in self.checks.run(&self.state.snapshot(), occasion) {
            self.witnesses.on_violation(violation);
        }
    }

    fn handle(&mut self, scheduled: Scheduled) {
        let now = self.state.world.now();
        match scheduled {
            Scheduled::End(number) => {
                if let Some(ended) = self.disturbances.end(number, now) {
                    self.log(FaultKind::Repair, ended.kind.action(), Duration::ZERO);
                }
                self.messages.resume_all(&mut self.state.world);
            }
            Scheduled::Churn(cycle) => self.continue_churn(cycle),
            Scheduled::Expires(member, nth) if self.certificates[member] == nth => {
                let members = Some(vec![member]);
                self.disturbances.begin(Disturbance {
                    members,
                    kind: DisturbanceKind::Expired,
                    until: Mono::NEVER,
                });
            }
            Scheduled::Forgotten(member, nth) if self.certificates[member] == nth => {
                self.state.truth.facts[member].left = Some(now);
                self.leavers.remove(&member);
            }
            Scheduled::Expires(..) | Scheduled::Forgotten(..) => {}
        }
    }

    /// Takes in a change, including the notifications of members that have just started or stopped.
    fn settle(&mut self) {
        self.refresh();
        self.take_notices();
    }

    /// Updates the disturbances, the ground truth and the expected views after a change.
    fn refresh(&mut self) {
        let RunState { world, truth, .. } = &mut self.state;
        self.disturbances.apply(world, truth);
        truth.spread_lists();

        self.log_faults();
        self.refresh_views();
        self.report_witnesses();
    }

    /// Updates the expected views after a change of the ground truth.
    fn refresh_views(&mut self) {
        let RunState { world, truth, views, .. } = &self.state;
        let was_wrong = self.expected.converged_at().is_none();
        let wrong_pair = self.expected.wrong_pair(truth, views);
        self.expected.recompute(truth, &self.disturbances.exempt, views, world.now());
        if was_wrong && self.expected.converged_at().is_some() {
            self.witnesses.on_convergence(world.now(), wrong_pair);
        }
    }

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

    fn finish(mut self) -> (Outcome, World) {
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
            broadcasts: super::BroadcastStats::of(&self.state.snapshot()),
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

impl RunState {
    /// Copies the view of a running member into `views`.
    fn adopt_view(&mut self, observer: usize) {
        let view = self.world.member(observer).view();
        let facts = &self.truth.facts;

        // A complete view needs no lookup of ids.
        if view.live() == facts.iter().filter(|fact| fact.is_running()).count() {
            for member in (0..facts.len()).filter(|member| facts[*member].is_running()) {
                self.views.set(observer, member, true, self.world.now());
            }
            return;
        }

        for member in view.members().filter(|member| member.state.is_live()) {
            self.views.set(observer, self.world.index(&member.id), true, self.world.now());
        }
    }
}

fn view_sizes(truth: &GroundTruth, views: &Views, expected: &Expected) -> ViewSizes {
    let present = truth.facts.iter().enumerate().filter(|(_, fact)| fact.is_present());
    let sizes: Vec<_> = present.map(|(member, _)| views.count(member) as u64).collect();
    let mean = sizes.iter().sum::<u64>() as f64 / sizes.len().max(1) as f64;

    ViewSizes {
        min: sizes.iter().min().copied().unwrap_or(0),
        mean: round(mean),
        max: sizes.iter().max().copied().unwrap_or(0),
        expected: expected.size(),
    }
}
