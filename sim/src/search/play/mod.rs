//! Runs a plan against the real core, and scores how close it came to breaking a guarantee.

mod bounds;

use super::{
    plan::{self, FIRSTS, Kind, PERIODS, Plan, SLOW, SPREADS, Step},
    roles::{Roles, after, before},
    stage::{Clusters, Stage, stage},
};
use crate::{
    run::{Listener, Options, Runner},
    scenario::{Scenario, ScenarioAction},
    world::{FaultKind, Observation, World, WorldSnapshot},
};
use core::{cell::RefCell, fmt, time::Duration};
use ifrit_core::{MemberId, Mono, Notification, records::Accusation, view::State};
use std::collections::BTreeMap;

/// Maximum length of an attack on accuracy, in the stage's time units. The last step starts after
/// five units, and a rebuttal may take two.
const END: u32 = 12;
/// Time without a score improvement after which such an attack ends early, in the stage's time
/// units.
const STALL_LIMIT: u32 = 2;

/// Time by which a check precedes the steps of its eighth of a time unit, so that no step falls on
/// the instant at which a check ends an entry or the run.
const CHECK_LEAD: Duration = Duration::from_micros(500);

/// A violation of a guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Harm {
    /// The correct member whose view is wrong.
    pub observer: usize,
    /// The member about which it is wrong.
    pub subject: usize,
    /// What is wrong.
    pub kind: HarmKind,
}

/// The ways in which a view can be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HarmKind {
    /// A correct member is reported down.
    Removal,
    /// A crashed member is still live after the detection bound.
    HiddenCrash,
    /// A correct member is not live, although it was not reported down.
    HiddenMember,
    /// A correct member's values have not arrived within their bound.
    HiddenValues,
    /// A newcomer has not joined, or does not consider its values complete, within the bound.
    NotReady,
    /// Two digests still differ long after the attack.
    Divergence,
}

impl fmt::Display for Harm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { observer, subject, kind } = self;
        let problem = match kind {
            HarmKind::Removal => format!("reports the correct member {subject} down"),
            HarmKind::HiddenCrash => format!("still sees the crashed member {subject} as live"),
            HarmKind::HiddenMember => format!("does not see the correct member {subject} as live"),
            HarmKind::HiddenValues => format!("still lacks the values of member {subject}"),
            HarmKind::NotReady => "has not joined, or still waits for values".into(),
            HarmKind::Divergence => format!("and member {subject} still have different digests"),
        };
        write!(f, "member {observer} {problem}")
    }
}

/// The result of a run.
#[derive(Clone, Debug)]
pub(super) struct PlayoutResult {
    pub(super) harm: Option<Harm>,
    /// Closeness to harm, in thousandths. See [`Playout::score`] and [`Playout::check_bounds`].
    pub(super) score: u32,
    /// The run as it took place. It fails if there was harm.
    pub(super) scenario: Scenario,
    /// The digest of the world at its end.
    #[cfg(test)]
    pub(super) digest: u64,
}

/// Runs a plan to completion or until the first harm.
pub(super) fn play(plan: &Plan, clusters: &mut Clusters) -> PlayoutResult {
    let (stage, world) = stage(plan, clusters);
    let origin = world.now();
    let removals = Removals::default();
    let mut listener = &removals;

    let options = Options { listeners: vec![&mut listener] };
    let runner = Runner::unchecked(&stage.scenario, stage.scenario.seeds[0], world, options);
    let mut playout = Playout::new(plan, &stage, runner.expect("the scenario is valid"), &removals);
    while playout.advance() {}

    let until = playout.world().now().since(origin);
    let score = playout.removal_score + playout.deadline_score;
    #[cfg(test)]
    let digest = playout.world().digest();
    let Playout { harm, ended, .. } = playout;

    let ended = ended.into_iter().map(|(entry, at)| (entry, at.since(origin))).collect();
    PlayoutResult {
        harm,
        score,
        scenario: as_played(stage.scenario, until, &ended, harm),
        #[cfg(test)]
        digest,
    }
}

/// Cuts a scenario off at `until`, and its entries at the times in `ended`. Makes it expect that
/// there is no such harm.
fn as_played(
    mut scenario: Scenario,
    until: Duration,
    ended: &BTreeMap<usize, Duration>,
    harm: Option<Harm>,
) -> Scenario {
    for (entry, end) in ended {
        scenario.at[*entry].until = Some(*end);
    }
    scenario.at.retain(|at| at.t < at.until.unwrap_or(until));
    for at in &mut scenario.at {
        at.until = at.until.filter(|end| at.period.is_some() && *end < until);
        at.optional &= at.period.is_none();
    }
    scenario.until = until;

    let expect = &mut scenario.expect;
    match harm {
        Some(Harm { kind: HarmKind::Removal, .. }) => expect.false_removals = Some(0),
        Some(Harm { kind: HarmKind::Divergence, observer, subject }) => {
            expect.equal_digests = Some([observer, subject]);
        }
        Some(Harm { observer, subject, .. }) => expect.knows = Some([observer, subject]),
        None => {}
    }
    scenario
}

/// Who has reported whom down since the last check.
type Removals = RefCell<Vec<(usize, usize)>>;

impl Listener for &Removals {
    fn on_notice(&mut self, snapshot: &WorldSnapshot<'_>, observation: &Observation) {
        if let Notification::Down { member, .. } = &observation.notice {
            self.borrow_mut().push((observation.observer, snapshot.world.index(member)));
        }
    }
}

/// The execution state of a plan.
#[derive(Debug)]
struct Playout<'a> {
    plan: &'a Plan,
    stage: &'a Stage,
    roles: &'a Roles,
    runner: Runner<'a>,
    removals: &'a Removals,
    ids: Vec<MemberId>,
    /// Time of the first steps.
    start: Mono,
    /// Number of checks so far. There are eight per time unit.
    checks: u32,
    /// Time at which the score last increased.
    last_improved: Mono,
    /// The highest result of [`Self::score`] so far.
    removal_score: u32,
    /// The highest score that [`Self::check_bounds`] has given so far.
    deadline_score: u32,
    /// The times at which timeline entries have been ended.
    ended: BTreeMap<usize, Mono>,
    /// Time at which the Byzantine members stopped taking steps.
    stopped: Option<Mono>,
    /// Per newcomer, the time at which it joined.
    joined: BTreeMap<usize, Mono>,
    harm: Option<Harm>,
}

impl<'a> Playout<'a> {
    fn new(plan: &'a Plan, stage: &'a Stage, runner: Runner<'a>, removals: &'a Removals) -> Self {
        let world = runner.snapshot().world;
        let ids = (0..stage.roles.members()).map(|member| world.id(member)).collect();
        let start = world.now() + stage.start;

        Self {
            plan,
            stage,
            roles: &stage.roles,
            runner,
            removals,
            ids,
            start,
            checks: 0,
            last_improved: start,
            removal_score: 0,
            deadline_score: 0,
            ended: BTreeMap::new(),
            stopped: None,
            joined: BTreeMap::new(),
            harm: None,
        }
    }

    fn world(&self) -> &World {
        self.runner.snapshot().world
    }

    /// Runs until the next check. Returns `true` if the run should continue.
    fn advance(&mut self) -> bool {
        self.checks += 1;
        let now = self.start + self.stage.time_unit / 8 * self.checks - CHECK_LEAD;
        self.runner.run_until(now).expect("all entries are optional");
        self.check(now)
    }

    /// Returns the time of the last fault or publication, from which the bounds run.
    fn disturbed(&self) -> Mono {
        let truth = self.runner.snapshot().truth;
        let publications = truth.facts.iter().filter_map(|fact| Some(fact.published?.at));
        let faults =
            [FaultKind::Lifecycle, FaultKind::Change, FaultKind::Repair, FaultKind::AttackerCrash];
        publications.chain(truth.faults.end(&faults)).fold(truth.origin, Mono::max)
    }

    /// Returns `true` while a step has not had its chance, or the attack on accuracy makes
    /// progress.
    fn is_attacking(&self) -> bool {
        let waits = |step: &Step| {
            let is_slow = PERIODS[usize::from(step[plan::EVERY])] == SLOW;
            let repetitions = if is_slow && Kind::of(step[plan::KIND]).toggles() { 2 } else { 0 };
            self.checks <= FIRSTS[usize::from(step[plan::FIRST])] + repetitions * SLOW
        };

        let time_unit = self.stage.time_unit;
        let end = (self.start + time_unit * END).min(self.last_improved + time_unit * STALL_LIMIT);
        self.plan.steps.iter().any(waits) || self.world().now() < end
    }

    /// Ends the faults, and also the attack unless `keeps_attack` is set.
    fn end_entries(&mut self, keeps_attack: bool, now: Mono) {
        for (entry, at) in self.stage.scenario.at.iter().enumerate() {
            if !(keeps_attack && matches!(at.action, ScenarioAction::Attack { .. })) {
                self.runner.end_entry(entry);
                self.ended.entry(entry).or_insert(now);
            }
        }
    }

    /// Checks for harm and updates the score. Returns `true` if the run should continue.
    ///
    /// Faults end with the attack on accuracy. The Byzantine members continue until every bound is
    /// met, and then the digests must converge.
    fn check(&mut self, now: Mono) -> bool {
        for newcomer in self.roles.newcomers() {
            if self.world().running_member(newcomer).is_some_and(|member| member.view().joined()) {
                self.joined.entry(newcomer).or_insert(now);
            }
        }

        let observers: Vec<_> =
            self.roles.covered.iter().chain(self.joined.keys()).copied().collect();
        self.harm = self.find_removal(&observers);

        if self.is_attacking() {
            let score = self.score(&observers);
            if score > self.removal_score {
                self.removal_score = score;
                self.last_improved = now;
            }
        }

        let mut is_over = false;
        if self.harm.is_none() && self.checks.is_multiple_of(4) {
            let is_pending = self.check_bounds(&observers);
            if !self.is_attacking() {
                self.end_entries(is_pending, now);

                // Digests are only compared once the attackers have stopped, so the run ends when
                // nothing is pending for the second time.
                if !is_pending {
                    is_over = self.stopped.is_some();
                    self.stopped = Some(now);
                }
            }
        }

        self.harm.is_none() && !is_over
    }

    /// Returns the first removal of one of the `observers` by another since the last check.
    fn find_removal(&self, observers: &[usize]) -> Option<Harm> {
        let counts = |(observer, subject): &(usize, usize)| {
            observers.contains(observer) && observers.contains(subject)
        };
        let (observer, subject) = self.removals.take().into_iter().find(counts)?;
        Some(Harm { observer, subject, kind: HarmKind::Removal })
    }

    /// Returns how close the run is to a removal, in thousandths of the rebuttal timeout.
    ///
    /// Old accusations that the victim has no reason to rebut, because its own view differs, score
    /// highest. Accusations that the victim will rebut score less, as does the time during which a
    /// Byzantine member could have made an accusation.
    fn score(&self, observers: &[usize]) -> u32 {
        let timeout = self.world().params().rebuttal_timeout;
        let share =
            |span: Duration| (span.as_micros() * 1000 / timeout.as_micros()).min(1000) as u32;
        let states_in_view_of = |member: &usize| -> Vec<Option<State>> {
            let view = self.world().member(*member).view();
            self.ids.iter().map(|id| view.state_of(id)).collect()
        };
        let states: Vec<Vec<Option<State>>> = observers.iter().map(states_in_view_of).collect();

        let mut unrebutted = 0;
        let mut late = 0;
        let mut possible = 0;
        for (observer, observed) in observers.iter().zip(&states) {
            let view = self.world().member(*observer).view();
            let now = self.world().clocks(*observer).mono;
            let subjects =
                observers.iter().zip(&states).filter(|(subject, _)| *subject != observer);

            for (subject, own) in subjects {
                if observed[*subject] == Some(State::Accused)
                    && let Some(suspicion) = view.suspicion(&self.ids[*subject])
                {
                    for stored in suspicion.accusations {
                        let age = stored.since.map_or(0, |since| share(now.since(since)));
                        if self.may_rebut(*subject, &stored.accusation, own) {
                            late = late.max(age);
                        } else {
                            unrebutted = unrebutted.max(age);
                        }
                    }
                }

                for ring in &self.roles.rings {
                    let Some(rests_on) = self.opening(ring, *subject, observed, own) else {
                        continue;
                    };
                    let changes = rests_on
                        .into_iter()
                        .filter_map(|member| Some(view.member(&self.ids[member])?.since));
                    let since = changes.max().unwrap_or(now);
                    possible = possible.max(share(now.since(since)));
                }
            }
        }

        unrebutted * 4 + late + possible
    }

    /// Checks whether a Byzantine member is the closest live predecessor of `subject` in the
    /// `observed` view, while the subject's `own` view gives it no reason to rebut. If so, returns
    /// the members that an accusation would skip, followed by the accuser.
    fn opening(
        &self,
        ring: &[usize],
        subject: usize,
        observed: &[Option<State>],
        own: &[Option<State>],
    ) -> Option<Vec<usize>> {
        let mut members: Vec<usize> =
            before(ring, subject).take_while(|member| is_out(observed[*member])).collect();
        let accuser = before(ring, subject).nth(members.len())?;

        let skips_live_member = members.iter().any(|member| own[*member] == Some(State::Live));
        let is_ignored = skips_live_member || own[accuser].is_none();
        if !(self.roles.is_byzantine(accuser) && is_ignored) {
            return None;
        }

        members.push(accuser);
        Some(members)
    }

    /// Returns `true` if the accused has a reason to rebut: in its `own` view, no member between it
    /// and the accuser is live and unaccused.
    fn may_rebut(&self, accused: usize, accusation: &Accusation, own: &[Option<State>]) -> bool {
        let accuser = self.world().index(&accusation.accuser);
        let mut between = before(&self.roles.rings[usize::from(accusation.ring)], accused)
            .take_while(|member| *member != accuser);
        let rebutted = self.world().member(accused).view().epoch() > accusation.epoch;
        rebutted
            || (own[accuser].is_some() && between.all(|member| own[member] != Some(State::Live)))
    }
}

fn is_out(state: Option<State>) -> bool {
    !state.is_some_and(State::is_live)
}
