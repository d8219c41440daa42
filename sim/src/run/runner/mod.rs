//! Runs a scenario: applies the timeline, tracks views, checks invariants and collects statistics.

mod actions;
mod churn;
mod faults;
mod finish;
mod notices;
mod operator;
mod paths;

use self::{churn::Cycle, faults::Sites, operator::Operator};
use super::{
    CallCounter, Options, Outcome, ViewSizes, Violation,
    active_period::ActivePeriod,
    checks::{Checks, Occasion},
    disturbances::{Disturbance, DisturbanceKind, Disturbances},
    expected_views::Expected,
    messages::MessageLog,
    meter::Meter,
    outcome::round,
    script::Script,
    selector::Chooser,
    stats::Stats,
    timeline::Timeline,
    usage::Usage,
    witness::Witnesses,
};
use crate::{
    adversary::{self, StrategyInput},
    invariant::Finding,
    rng::{CounterRng, Decision},
    scenario::{
        Adversary, Error, NO_STRATEGY, Scenario, ScenarioAction, Selector, Start, attack::SCRIPTED,
    },
    world::{
        Service, Setup, World,
        queue::Queue,
        snapshot::{FaultKind, GroundTruth, Views, WorldSnapshot},
    },
};
use core::time::Duration;
use ifrit_core::{Mono, params::Params};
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
    #[cfg(feature = "command")]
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
