//! Runs a plan against the real core, and scores how close it came to breaking a guarantee.

mod bounds;
mod frames;

use self::frames::{CoreFilter, Tap};
use super::{
    plan::{self, FIRSTS, Kind, LOSSES, PERIODS, Plan, SIZES, SLOW, SPREADS, Step},
    roles::{Roles, after, before},
};
use crate::{
    rng::CounterRng,
    wire::{Bundle, records},
    world::{Setup, World, interceptor::Effect, pki::Pki},
};
use core::time::Duration;
use ifrit_core::{
    Lane, MemberId, Mono, Notification, Wall,
    params::NetworkSpec,
    records::{self, Accusation, Note},
    view::State,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
};

/// Maximum length of an attack on accuracy, in multiples of Δ. The last step starts after 5Δ, and a
/// rebuttal may take 2Δ.
const END: u32 = 12;
/// Time without a score improvement after which such an attack ends early, in multiples of Δ.
const STALL_LIMIT: u32 = 2;

/// A violation of a guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Harm {
    /// The time since the first step.
    pub at: Duration,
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
    /// A correct member is not listed as live, although it was not reported down.
    HiddenMember,
    /// A correct member's values have not arrived within their bound.
    HiddenValues,
    /// A newcomer has not joined, or does not consider its values complete, within the bound.
    NotReady,
    /// Two digests still differ long after the attack.
    Divergence,
}

/// The result of a run.
#[derive(Clone, Debug, Default)]
pub(super) struct PlayoutResult {
    pub(super) harm: Option<Harm>,
    /// Closeness to harm, in thousandths. See [`Playout::score`] and [`Playout::check_bounds`].
    pub(super) score: u32,
}

/// Runs a plan to completion or until the first harm.
pub(super) fn play(plan: &Plan, networks: &mut Networks) -> PlayoutResult {
    let mut playout = Playout::new(plan, networks);
    while playout.advance() {}
    playout.result
}

/// Cache of networks, keyed by size and seed. Creating a network takes longer than a run.
pub(super) type Networks = BTreeMap<(u8, u8), Arc<Pki>>;

/// The execution state of a plan.
#[derive(Debug)]
pub(super) struct Playout<'a> {
    plan: &'a Plan,
    pub(super) world: World,
    pub(super) roles: Roles,
    ids: Vec<MemberId>,
    /// Half the rebuttal timeout. All steps are scheduled in this unit.
    delta: Duration,
    start: Mono,
    /// Per step, the time of its next occurrence.
    due: Vec<Option<Mono>>,
    /// Per step, the number of occurrences so far.
    done: Vec<u32>,
    /// Number of checks so far. There is one every Δ/8.
    checks: u32,
    /// Time at which the score last increased.
    last_improved: Mono,
    last_checked: Mono,
    /// Per Byzantine member, the epoch of the latest note that it signed.
    epochs: BTreeMap<usize, u64>,
    /// Notes available for replay.
    old: Vec<Bundle>,
    taps: BTreeMap<usize, Arc<Mutex<Tap>>>,
    /// The highest result of [`Self::score`] so far.
    removal_score: u32,
    /// The highest score that [`Self::check_bounds`] has given so far.
    deadline_score: u32,
    /// Time of the last fault, from which the bounds run.
    disturbed: Mono,
    /// Time at which the Byzantine members stopped taking steps.
    stopped: Option<Mono>,
    /// Per newcomer, the time at which it joined.
    joined: BTreeMap<usize, Mono>,
    paused: BTreeSet<usize>,
    pub(super) result: PlayoutResult,
}

impl<'a> Playout<'a> {
    pub(super) fn new(plan: &'a Plan, networks: &mut Networks) -> Self {
        let (members, _) = SIZES[usize::from(plan.world[plan::SIZE])];
        let joins = plan.steps.iter().filter(|step| Kind::of(step[plan::KIND]) == Kind::Join);
        let newcomers: Vec<bool> = joins.map(|step| step[plan::NEAR] > 1).collect();
        let mut world = converged_world(plan, newcomers.len(), networks);
        let roles = Roles::of(plan, &world, members, &newcomers);
        let ids: Vec<MemberId> = (0..world.len() - 1).map(|member| world.id(member)).collect();

        set_clocks(plan, &roles, &mut world);
        world.net.conditions.loss_ppm = LOSSES[usize::from(plan.world[plan::LOSS])];
        let taps = corrupt(&roles, &ids, &mut world);
        arrange_links(&roles, &mut world);
        if plan.has(Kind::Expire) {
            // Certificates end on whole seconds, so start just before one.
            world.run_for(Duration::from_millis((1900 - world.wall().0 % 1000) % 1000));
        }

        let delta = world.params().rebuttal_timeout / 2;
        let start = world.now();
        let first = |step: &Step| Some(start + delta / 8 * FIRSTS[usize::from(step[plan::FIRST])]);
        let view = world.member(roles.victim).view();
        let note =
            |id: &MemberId| Some(Bundle { note: Some(view.note(id)?.to_vec()), ..Bundle::of(*id) });
        let epoch = |liar: &usize| Some((*liar, view.member(&ids[*liar])?.epoch));

        Self {
            due: plan.steps.iter().map(first).collect(),
            done: vec![0; plan.steps.len()],
            epochs: roles.liars.iter().filter_map(epoch).collect(),
            old: ids.iter().filter_map(note).collect(),
            plan,
            world,
            roles,
            ids,
            delta,
            start,
            checks: 0,
            last_improved: start,
            last_checked: start,
            taps,
            removal_score: 0,
            deadline_score: 0,
            disturbed: start,
            stopped: None,
            joined: BTreeMap::new(),
            paused: BTreeSet::new(),
            result: PlayoutResult::default(),
        }
    }

    /// Runs until the next event. Returns `true` if the run should continue.
    pub(super) fn advance(&mut self) -> bool {
        let next_check = self.start + self.delta / 8 * (self.checks + 1);
        let next_step =
            (0..self.due.len()).filter_map(|index| Some((self.due[index]?, index))).min();
        if let Some((at, index)) = next_step
            && at < next_check
        {
            self.run_step(index, at);
            return true;
        }

        self.world.run_until(next_check);
        self.checks += 1;

        // The eighth check is Δ after the start.
        if self.checks == 8 && self.plan.world[plan::VALUES] > 0 {
            for member in self.world.running() {
                self.world.publish(member, "key", Some(b"value"));
            }
            self.disturbed = next_check;
        }

        self.check(next_check)
    }

    /// Performs a step at time `at`, and schedules its next occurrence.
    fn run_step(&mut self, index: usize, at: Mono) {
        self.world.run_until(at);
        self.act(index);

        let step = self.plan.steps[index];
        let period = PERIODS[usize::from(step[plan::EVERY])];
        self.due[index] = (period > 0).then(|| at + self.delta / 8 * period);
        self.done[index] += 1;
        if Kind::of(step[plan::KIND]).is_fault() {
            self.disturbed = at;
        }
    }

    /// Returns `true` while a step has not had its chance, or the attack on accuracy makes progress.
    fn is_attacking(&self) -> bool {
        let waits = self.plan.steps.iter().zip(&self.done).any(|(step, done)| {
            let is_slow = PERIODS[usize::from(step[plan::EVERY])] == SLOW;
            let needed = if is_slow && Kind::of(step[plan::KIND]).toggles() { 3 } else { 1 };
            *done < needed
        });

        let end =
            (self.start + self.delta * END).min(self.last_improved + self.delta * STALL_LIMIT);
        waits || self.world.now() < end
    }

    fn tap(&self, step: Step) -> MutexGuard<'_, Tap> {
        self.taps[&self.speaker(step)].lock().expect("mutex is not poisoned")
    }

    fn act(&mut self, index: usize) {
        let step = self.plan.steps[index];
        // Every second occurrence of a step that toggles undoes the previous one.
        let undoes = self.done[index] % 2 == 1;

        match Kind::of(step[plan::KIND]) {
            Kind::Note => self.send_notes(step),
            Kind::Accuse => self.accuse(step),
            Kind::Replay => self.replay(step),
            Kind::Frame => self.send_frame(step),
            Kind::Alarm => self.raise_alarm(step),
            Kind::RelayFlood => self.flood_relays(step),
            Kind::Silence => self.withhold(step, !undoes),
            Kind::Crash if undoes => self.world.start(self.roles.bystander(step[plan::WHO])),
            Kind::Crash => self.world.crash(self.roles.bystander(step[plan::WHO])),
            Kind::CutOff if undoes => self.world.heal(),
            Kind::CutOff => self.cut_off(step),
            Kind::Join => self.join(index),
            Kind::Expire | Kind::Twin if self.done[index] > 0 => {}
            Kind::Expire => self.expire(step),
            Kind::Twin if self.world.running_member(self.ids.len()).is_some() => {}
            Kind::Twin => {
                self.world.start_twin(self.roles.bystander(step[plan::WHO]), self.ids.len());
            }
            Kind::Pause => {
                // The guarantee allows one pause at a time.
                let member = self.pauser(step);
                let is_first_pause = self.paused.insert(member);
                if is_first_pause {
                    self.world.pause(member, self.world.params().patience);
                }
            }
        }
    }

    /// Sends an earlier note again.
    fn replay(&mut self, step: Step) {
        let age = usize::from(step[plan::EPOCH]) * 5 + usize::from(step[plan::DATE]);
        let old = self.old[self.old.len() - 1 - age % self.old.len()].clone();
        self.send(self.speaker(step), &self.recipients(step), &old);
    }

    /// Partitions a bystander from the rest, either alone or with a Byzantine member.
    fn cut_off(&mut self, step: Step) {
        let liar = if step[plan::NEAR] > 1 { self.roles.liars.first() } else { None };
        let group = liar.copied().into_iter().chain([self.roles.bystander(step[plan::WHO])]);
        self.world.partition(&[group.collect()], false);
    }

    /// Starts the newcomer that belongs to the step with the given index.
    fn join(&mut self, index: usize) {
        let step = self.plan.steps[index];
        let earlier_joins =
            self.plan.steps[..index].iter().filter(|step| Kind::of(step[plan::KIND]) == Kind::Join);
        let newcomer = self.roles.liars.len() + self.roles.correct.len() + earlier_joins.count();

        let liars = self.roles.liars.iter().filter(|_| step[plan::FAR] > 1);
        let contacts = liars.chain(self.roles.covered.iter().take(3));
        self.world.set_seeds(newcomer, contacts.copied().collect());
        self.world.start(newcomer);
    }

    /// Returns the member that a step pauses.
    pub(super) fn pauser(&self, step: Step) -> usize {
        if step[plan::NEAR] > 1 { self.roles.bystander(step[plan::WHO]) } else { self.roles.victim }
    }

    /// Replaces certificates by ones that were issued almost an hour ago. Either the fastest clock
    /// drops a Byzantine member at the next whole second, or the correct members have 200 s left.
    fn expire(&mut self, step: Step) {
        let clocks = self.roles.correct.iter().map(|member| self.world.clocks(*member).wall.0);
        let fastest = clocks.max().expect("two members are correct");
        let grace = self.world.params().max_clock_skew.as_millis() as u64;
        let (members, until) = match step[plan::NEAR] {
            0 | 1 => (vec![self.speaker(step)], (fastest + 100).next_multiple_of(1000) - grace),
            _ => (self.roles.correct.clone(), fastest + 200_000),
        };

        let issued = self.world.wall().0 - 59 * 60_000;
        for member in members {
            self.world.certify(member, Wall(issued), Wall(until));
            if self.roles.is_byzantine(member) {
                let bundle =
                    Bundle::of(self.ids[member]).certificate(self.world.certificate(member));
                self.send(member, &self.roles.correct.clone(), &bundle);
            }
        }
    }

    /// Returns the Byzantine member that performs a step.
    pub(super) fn speaker(&self, step: Step) -> usize {
        let count = self.roles.liars.len() + self.roles.fresh.len();
        let index = usize::from(step[plan::WHO]) % count;
        *self.roles.liars.iter().chain(&self.roles.fresh).nth(index).expect("index is in range")
    }

    /// Splits the correct members into the step's target group and the rest.
    pub(super) fn sides(&self, step: Step) -> (Vec<usize>, Vec<usize>) {
        let near: BTreeSet<usize> = match step[plan::GROUP] {
            0 => [self.roles.victim].into(),
            1 => self.roles.neighbours(self.plan),
            2 => self.roles.correct.iter().copied().step_by(2).collect(),
            3 => [self.roles.distant(self.plan)].into(),
            _ => self.newcomers().collect(),
        };
        let is_correct = |member: &usize| !self.roles.is_byzantine(*member);
        (0..self.ids.len()).filter(is_correct).partition(|member| near.contains(member))
    }

    /// Returns the correct members that the plan adds.
    fn newcomers(&self) -> impl Iterator<Item = usize> {
        let first = self.roles.liars.len() + self.roles.correct.len();
        (first..self.ids.len()).filter(|member| !self.roles.is_byzantine(*member))
    }

    /// Returns the recipients of a step that sends the same message to all of them.
    fn recipients(&self, step: Step) -> Vec<usize> {
        let (near, far) = self.sides(step);
        let near = if step[plan::NEAR] > 0 { near } else { Vec::new() };
        let far = if step[plan::FAR] > 0 { far } else { Vec::new() };
        [near, far].concat()
    }

    fn send(&mut self, from: usize, to: &[usize], bundle: &Bundle) {
        let frame = records(core::slice::from_ref(bundle));
        for to in to {
            dial(&mut self.world, from, *to);
            self.world.inject_frame(from, *to, Lane::Urgent, &frame);
        }
    }

    /// Sends one note to each side, or a single note if both sides get the same claim.
    fn send_notes(&mut self, step: Step) {
        let liar = self.speaker(step);
        if self.world.running_member(liar).is_none() {
            return;
        }

        let (near, far) = self.sides(step);
        let to_near = step[plan::NEAR];
        let to_far = step[plan::FAR];
        let mut claims = if to_near == to_far {
            vec![(to_near, [near, far].concat())]
        } else {
            vec![(to_far, far), (to_near, near)]
        };
        claims.retain(|(claim, _)| *claim > 0);
        if step[plan::EPOCH] == 1 {
            claims.reverse();
        }

        let times = if step[plan::MORE] == 3 { 4 } else { 1 };
        for (claim, to) in &claims {
            for _ in 0..times {
                let bundle = self.note(liar, step, *claim);
                self.send(liar, to, &bundle);
                self.old.push(bundle);
            }
        }
    }

    /// Signs a note that says that `liar` is live (`claim` 1) or leaving (2 or 3).
    fn note(&mut self, liar: usize, step: Step, claim: u8) -> Bundle {
        let own_epoch = self.world.sees(liar, liar).map_or(0, |own| own.epoch);
        let date = self.date(step[plan::DATE]);
        let last = self.epochs.entry(liar).or_insert(own_epoch);
        let epoch = match step[plan::EPOCH] {
            0 | 1 => (*last + 1).max(date),
            2 | 5 => *last,
            3 => last.saturating_sub(1),
            _ => (*last + 1000).max(date),
        };
        *last = epoch.max(*last);

        let k = self.roles.rings.len();
        let t = k.saturating_sub(1) / 2;
        let disabled = match step[plan::MORE] {
            1 => 0..t,
            2 => k - t..k,
            _ => 0..0,
        };

        let sign = |nonce: u16| {
            self.world.note(liar, 0, |fields| {
                if step[plan::EPOCH] == 5 {
                    fields.tags = nonce.to_be_bytes().to_vec();
                }
                fields.epoch = epoch;
                fields.leaving = claim >= 2;
                for ring in disabled.clone() {
                    fields.mask.disable(ring as u8);
                }
            })
        };

        // Within an epoch the lower hash wins, so falling hashes make every note the newest.
        let rank = 63 - (self.old.len() % 64) as u8;
        let is_ranked = |note: &Note| step[plan::EPOCH] != 5 || note.hash()[0] / 4 == rank;
        let note = (0..).map(sign).find(is_ranked).expect("one in 64 hashes matches");

        let bundle = Bundle::of(self.ids[liar]).note(&note);
        // Peers do not have a new member's certificate yet.
        let is_new = self.roles.fresh.contains(&liar);
        if is_new { bundle.certificate(self.world.certificate(liar)) } else { bundle }
    }

    /// Returns the minimum epoch (timestamp) for a note: either 0, or a time so close to a validity
    /// limit that correct members may disagree on whether the note is valid.
    fn date(&self, gene: u8) -> u64 {
        let params = self.world.params();
        let margin = (SPREADS[usize::from(self.plan.world[plan::SPREAD])] / 2).max(500);
        let ms = |span: Duration| span.as_millis() as i64;

        let offset = match gene {
            0 => return 0,
            1 => ms(params.max_clock_skew) - margin,
            2 => ms(params.max_clock_skew) + margin,
            3 => margin - ms(params.lease),
            _ => -margin - ms(params.lease),
        };
        self.world.wall().0.saturating_add_signed(offset)
    }

    /// Returns the members that the step accuses, each with a ring on which the accusation can be
    /// valid.
    pub(super) fn accused(&self, step: Step) -> Vec<(usize, u8)> {
        let accuser = self.speaker(step);
        let target = |accused: usize| {
            let rings = self.roles.reach(accuser, accused);
            rings
                .get(usize::from(step[plan::DATE]) % rings.len().max(1))
                .map(|ring| (accused, *ring))
        };
        let colluder = |distance: usize| {
            let own = self.roles.liars.iter().position(|liar| *liar == accuser).unwrap_or(0);
            self.roles.liars[(own + distance) % self.roles.liars.len()]
        };

        let found = match step[plan::EPOCH] {
            0 => target(self.roles.victim),
            1 => {
                let correct = self.roles.correct.iter().copied();
                let on_every_ring = |accused| {
                    self.roles.reach(accuser, accused).into_iter().map(move |ring| (accused, ring))
                };
                return correct.flat_map(on_every_ring).collect();
            }
            2 => target(colluder(1)),
            3 => target(colluder(2)),
            4 => target(self.roles.bystander(step[plan::MORE])),
            _ => {
                let ring = self.plan.world[plan::RING] % self.world.params().rings;
                let successors = after(&self.roles.rings[usize::from(ring)], accuser);
                return successors.map(|accused| (accused, ring)).collect();
            }
        };
        found.into_iter().filter(|(accused, _)| *accused != accuser).collect()
    }

    fn accuse(&mut self, step: Step) {
        let accuser = self.speaker(step);
        let recipients = self.recipients(step);

        for (accused, ring) in self.accused(step) {
            let known = || self.world.running_member(accuser)?.view().member(&self.ids[accused]);
            let signed = self.epochs.get(&accused).copied();
            let Some(epoch) = signed.or_else(|| known().map(|seen| seen.epoch)) else { continue };

            let fields = records::AccusationFields {
                accused: self.ids[accused],
                epoch,
                ring,
                accuser: self.ids[accuser],
            };
            let accusation = self.world.pki().accuse(&self.world.scalar(accuser), fields);
            self.send(accuser, &recipients, &Bundle::of(self.ids[accused]).accusation(&accusation));
        }
    }

    /// Checks for harm and updates the score. Returns `true` if the run should continue.
    ///
    /// Faults end with the attack on accuracy. The Byzantine members continue until every bound is
    /// met, and then the digests must converge.
    fn check(&mut self, now: Mono) -> bool {
        for newcomer in self.newcomers().collect::<Vec<_>>() {
            if self.world.running_member(newcomer).is_some_and(|member| member.view().joined()) {
                self.joined.entry(newcomer).or_insert(now);
            }
        }

        let observers: Vec<_> =
            self.roles.covered.iter().chain(self.joined.keys()).copied().collect();
        self.result.harm = self.find_removal(&observers);
        self.last_checked = Mono(now.0 + 1);

        if self.is_attacking() {
            let score = self.score(&observers);
            if score > self.removal_score {
                self.removal_score = score;
                self.last_improved = now;
            }
        }

        let mut is_over = false;
        if self.result.harm.is_none() && self.checks.is_multiple_of(4) {
            let is_pending = self.check_bounds(&observers);
            if !self.is_attacking() {
                for (due, step) in self.due.iter_mut().zip(&self.plan.steps) {
                    if !is_pending || Kind::of(step[plan::KIND]).is_fault() {
                        *due = None;
                    }
                }

                // Digests are only compared once the attackers have stopped, so the run ends when
                // nothing is pending for the second time.
                if !is_pending {
                    is_over = self.stopped.is_some();
                    self.stopped = Some(now);
                }
            }
        }

        self.result.score = self.removal_score + self.deadline_score;
        self.result.harm.is_none() && !is_over
    }

    /// Returns the first removal of one of the `observers` by another since the last check.
    fn find_removal(&self, observers: &[usize]) -> Option<Harm> {
        self.world.observations_since(self.last_checked).iter().find_map(|observation| {
            let Notification::Down { .. } = &observation.notice else { return None };
            let observer = observation.observer;
            let subject = self.world.index(&observation.notice.subject()?);

            let counts = observers.contains(&observer) && observers.contains(&subject);
            let at = observation.at.since(self.start);
            counts.then_some(Harm { at, observer, subject, kind: HarmKind::Removal })
        })
    }

    /// Returns how close the run is to a removal, in thousandths of the rebuttal timeout.
    ///
    /// Old accusations that the victim has no reason to rebut, because its own view differs, score
    /// highest. Accusations that the victim will rebut score less, as does the time during which a
    /// Byzantine member could have made an accusation.
    fn score(&self, observers: &[usize]) -> u32 {
        let timeout = self.world.params().rebuttal_timeout;
        let share =
            |span: Duration| (span.as_micros() * 1000 / timeout.as_micros()).min(1000) as u32;
        let states_in_view_of = |member: &usize| -> Vec<Option<State>> {
            let view = self.world.member(*member).view();
            self.ids.iter().map(|id| view.state_of(id)).collect()
        };
        let states: Vec<Vec<Option<State>>> = observers.iter().map(states_in_view_of).collect();

        let mut unrebutted = 0;
        let mut late = 0;
        let mut possible = 0;
        for (observer, observed) in observers.iter().zip(&states) {
            let view = self.world.member(*observer).view();
            let now = self.world.clocks(*observer).mono;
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
        let accuser = self.world.index(&accusation.accuser);
        let mut between = before(&self.roles.rings[usize::from(accusation.ring)], accused)
            .take_while(|member| *member != accuser);
        let rebutted = self.world.member(accused).view().epoch() > accusation.epoch;
        rebutted
            || (own[accuser].is_some() && between.all(|member| own[member] != Some(State::Live)))
    }
}

/// Creates the plan's world, with room for `newcomers` members that join later.
fn converged_world(plan: &Plan, newcomers: usize, networks: &mut Networks) -> World {
    let (members, rings) = SIZES[usize::from(plan.world[plan::SIZE])];
    let mut setup = Setup::new(members, u64::from(plan.world[plan::SEED])).rings(rings);
    if rings == 35 {
        setup.spec = NetworkSpec::default();
    }

    // Audits would conceal an attack on the rings' own bound.
    setup.has_audits = plan.world[plan::SEED] % 4 != 3;
    // The last process is reserved for a twin.
    setup.newcomers = newcomers + 1;
    setup.disk = None;

    let make = || Pki::new(&setup.spec, setup.crypto, CounterRng::new(setup.seed)).shared();
    let key = (plan.world[plan::SIZE], plan.world[plan::SEED]);
    let network = Arc::clone(networks.entry(key).or_insert_with(make));
    World::with_pki(network, setup).converge()
}

/// Gives every Byzantine member a [`CoreFilter`], and returns their taps.
fn corrupt(roles: &Roles, ids: &[MemberId], world: &mut World) -> BTreeMap<usize, Arc<Mutex<Tap>>> {
    let colluders: Arc<Vec<MemberId>> =
        Arc::new(roles.liars.iter().chain(&roles.fresh).map(|liar| ids[*liar]).collect());

    let mut taps: BTreeMap<usize, Arc<Mutex<Tap>>> = BTreeMap::new();
    for liar in roles.liars.iter().chain(&roles.fresh) {
        let tap = Arc::clone(taps.entry(*liar).or_default());
        world.corrupt(*liar, Box::new(CoreFilter { colluders: Arc::clone(&colluders), tap }));
    }
    taps
}

/// Leaves the correct members with links to only their ring neighbours and the attackers.
fn arrange_links(roles: &Roles, world: &mut World) {
    // Links to contacts outlive the join by a few seconds, and would make a sparse world dense.
    for member in roles.correct.iter().copied() {
        let view = world.member(member).view();
        let is_spare = |id: &&MemberId| view.neighbours().all(|neighbour| neighbour != *id);
        let spare: Vec<_> = view.links().filter(is_spare).copied().collect();
        for id in spare {
            world.apply_effect(member, Effect::CloseLink(id));
        }
    }
    world.run_for(Duration::from_millis(10));

    // Attackers may connect to anybody, not only to their ring neighbours.
    for liar in &roles.liars {
        for member in &roles.correct {
            dial(world, *liar, *member);
        }
    }
    world.run_for(Duration::from_millis(50));
}

/// Dials `to` on behalf of a running Byzantine member, unless the two are linked.
fn dial(world: &mut World, from: usize, to: usize) {
    let runs = |member| world.running_member(member).is_some();
    if runs(from) && runs(to) && !world.linked(from).contains(&to) {
        world.apply_effect(from, Effect::Dial(world.id(to)));
    }
}

fn is_out(state: Option<State>) -> bool {
    !state.is_some_and(State::is_live)
}

/// Skews some correct clocks, all in the same direction, so that no two differ by more than the
/// plan allows.
fn set_clocks(plan: &Plan, roles: &Roles, world: &mut World) {
    let skew = SPREADS[usize::from(plan.world[plan::SPREAD])];
    let half: Vec<usize> =
        roles.correct.iter().copied().filter(|member| *member != roles.victim).step_by(2).collect();

    let (skewed, skew) = match plan.world[plan::WHOSE] {
        0 => (vec![roles.victim], -skew),
        1 => (vec![roles.victim], skew),
        2 => (half, -skew),
        3 => (half, skew),
        _ => (vec![roles.distant(plan)], skew),
    };
    for member in skewed {
        world.skew(member, skew);
    }
}
