//! Runs a plan with the real core, and scores how near it came to a removal.

use super::{
    plan::{self, FIRSTS, Kind, LOSSES, PERIODS, Plan, SIZES, SPREADS, Step},
    roles::{Roles, before},
};
use crate::{
    rng::CounterRng,
    wire::{Bundle, records},
    world::{
        Setup, World,
        interceptor::{AdversaryCtx, Interceptor, Message},
        pki::Pki,
    },
};
use core::time::Duration;
use ifrit_core::{
    accusation::{self, Accusation},
    action::Notification,
    event::Lane,
    id::MemberId,
    time::Mono,
    view::State,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

/// A run ends after this many Δ: the last step comes after five, and an answer may take two.
const END: u32 = 12;
/// A run ends earlier if the score has not grown for this many Δ.
const PATIENCE: u32 = 2;

/// The removal of a correct member that the promise covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Harm {
    /// The time since the first step.
    pub at: Duration,
    /// The correct member that declared it down.
    pub observer: usize,
    /// The evidence.
    pub accusation: Arc<Accusation>,
}

/// The result of a run.
#[derive(Clone, Debug, Default)]
pub(super) struct PlayoutResult {
    pub(super) harm: Option<Harm>,
    /// How near it came, in thousandths: see [`Playout::score`].
    pub(super) score: u32,
}

/// Runs a plan until its end, or until the first removal.
pub(super) fn play(plan: &Plan, networks: &mut Networks) -> PlayoutResult {
    let mut playout = Playout::new(plan, networks);
    while playout.advance() {}
    playout.result
}

/// The networks of small worlds, by size and seed. Making one takes longer than a run, so they are kept.
pub(super) type Networks = BTreeMap<(u8, u8), Arc<Pki>>;

/// The run of a plan.
#[derive(Debug)]
pub(super) struct Playout<'a> {
    plan: &'a Plan,
    pub(super) world: World,
    pub(super) roles: Roles,
    ids: Vec<MemberId>,
    /// Half of the time to answer. All steps are planned in it.
    delta: Duration,
    start: Mono,
    /// By step: when it happens next.
    due: Vec<Option<Mono>>,
    /// By step: how often it happened.
    done: Vec<u32>,
    looks: u32,
    /// When the score last grew.
    grew: Mono,
    looked: Mono,
    /// By Byzantine member: the last epoch in which it wrote a note.
    epochs: BTreeMap<usize, u64>,
    /// Notes that can be repeated.
    old: Vec<Bundle>,
    silent: BTreeMap<usize, Muted>,
    pub(super) result: PlayoutResult,
}

/// The members to which a Byzantine one sends nothing at all.
type Muted = Arc<Mutex<BTreeSet<MemberId>>>;

/// Wraps the honest core of a Byzantine member. The core pings and gossips, but sends nothing about the
/// Byzantine members, passes on no accusation, and hears nothing about itself.
#[derive(Debug)]
struct HonestHalf {
    colluders: Arc<Vec<MemberId>>,
    silent: Muted,
}

impl Interceptor for HonestHalf {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let hides = |bundle: &Bundle| self.colluders.contains(&bundle.id) || !bundle.accusations.is_empty();
        !self.silent.lock().expect("nothing panics with it").contains(&to)
            && ctx.send_filtered(to, message, hides)
    }

    fn on_receive(&mut self, ctx: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        !ctx.has_own_note(message)
    }
}

impl<'a> Playout<'a> {
    pub(super) fn new(plan: &'a Plan, networks: &mut Networks) -> Self {
        let (members, rings) = SIZES[usize::from(plan.world[plan::SIZE])];
        let joins = plan.steps.iter().filter(|step| Kind::of(step[plan::KIND]) == Kind::Join);
        let newcomers: Vec<bool> = joins.map(|step| step[plan::NEAR] > 1).collect();
        let mut setup = Setup::new(members, u64::from(plan.world[plan::SEED])).rings(rings);
        (setup.newcomers, setup.disk) = (newcomers.len(), None);
        let make = || Pki::new(&setup.wish, setup.crypto, CounterRng::new(setup.seed)).shared();
        let key = (plan.world[plan::SIZE], plan.world[plan::SEED]);
        let network = Arc::clone(networks.entry(key).or_insert_with(make));
        let mut world = World::within(network, setup).converge();
        let roles = Roles::of(plan, &world, members, &newcomers);
        let ids: Vec<MemberId> = (0..world.len()).map(|member| world.id(member)).collect();
        set_clocks(plan, &roles, &mut world);
        world.net.conditions.loss_ppm = LOSSES[usize::from(plan.world[plan::LOSS])];
        let colluders: Arc<Vec<MemberId>> =
            Arc::new(roles.liars.iter().chain(&roles.fresh).map(|liar| ids[*liar]).collect());
        let mut silent = BTreeMap::new();
        for liar in roles.liars.iter().chain(&roles.fresh) {
            let muted = Muted::default();
            world.corrupt(
                *liar,
                Box::new(HonestHalf { colluders: Arc::clone(&colluders), silent: Arc::clone(&muted) }),
            );
            silent.insert(*liar, muted);
        }
        let (delta, start) = (world.params().answer_time / 2, world.now());
        let first = |step: &Step| Some(start + delta / 8 * FIRSTS[usize::from(step[plan::FIRST])]);
        let view = world.member(roles.victim).view();
        let note = |id: &MemberId| Some(Bundle { note: Some(view.note(id)?.to_vec()), ..Bundle::of(*id) });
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
            looks: 0,
            grew: start,
            looked: start,
            silent,
            result: PlayoutResult::default(),
        }
    }

    /// Runs until the next event. Returns whether the run goes on.
    pub(super) fn advance(&mut self) -> bool {
        let look = self.start + self.delta / 8 * (self.looks + 1);
        let next = (0..self.due.len()).filter_map(|at| Some((self.due[at]?, at))).min();
        match next {
            Some((at, step)) if at < look => {
                self.world.run_until(at);
                self.act(step);
                let period = PERIODS[usize::from(self.plan.steps[step][plan::EVERY])];
                self.due[step] = (period > 0).then(|| at + self.delta / 8 * period);
                self.done[step] += 1;
            }
            _ => {
                self.world.run_until(look);
                self.looks += 1;
                self.look(look);
            }
        }
        let waits = self.due.iter().zip(&self.done).any(|(due, done)| due.is_some() && *done == 0);
        let over = self.world.now() >= self.start + self.delta * END;
        let idle = !waits && self.world.now() >= self.grew + self.delta * PATIENCE;
        self.result.harm.is_none() && !over && !idle
    }

    fn act(&mut self, at: usize) {
        let (step, again) = (self.plan.steps[at], self.done[at] % 2 == 1);
        match Kind::of(step[plan::KIND]) {
            Kind::Note => self.speak(step),
            Kind::Accuse => self.accuse(step),
            Kind::Again => {
                let back = usize::from(step[plan::EPOCH]) * 5 + usize::from(step[plan::DATE]);
                let old = self.old[self.old.len() - 1 - back % self.old.len()].clone();
                self.tell(self.speaker(step), &self.told(step), &old);
            }
            Kind::Silence => {
                let told = if again { Vec::new() } else { self.told(step) };
                let muted = told.into_iter().map(|member| self.ids[member]).collect();
                *self.silent[&self.speaker(step)].lock().expect("nothing panics with it") = muted;
            }
            Kind::Crash if again => self.world.start(self.roles.bystander(step[plan::WHO])),
            Kind::Crash => self.world.crash(self.roles.bystander(step[plan::WHO])),
            Kind::CutOff if again => self.world.heal(),
            Kind::CutOff => {
                let with = self.roles.liars.first().filter(|_| step[plan::NEAR] > 1);
                let group = with.copied().into_iter().chain([self.roles.bystander(step[plan::WHO])]);
                self.world.partition(&[group.collect()], false);
            }
            Kind::Join => {
                let before =
                    self.plan.steps[..at].iter().filter(|step| Kind::of(step[plan::KIND]) == Kind::Join);
                let newcomer = self.roles.liars.len() + self.roles.correct.len() + before.count();
                self.world.set_seeds(newcomer, self.roles.covered.iter().copied().take(3).collect());
                self.world.start(newcomer);
            }
        }
    }

    pub(super) fn speaker(&self, step: Step) -> usize {
        let all = self.roles.liars.len() + self.roles.fresh.len();
        let at = usize::from(step[plan::WHO]) % all;
        *self.roles.liars.iter().chain(&self.roles.fresh).nth(at).expect("below their number")
    }

    /// The correct members of the step's side, and all others.
    pub(super) fn sides(&self, step: Step) -> (Vec<usize>, Vec<usize>) {
        let near: BTreeSet<usize> = match step[plan::CAMP] {
            0 => [self.roles.victim].into(),
            1 => self.roles.neighbours(self.plan),
            _ => self.roles.correct.iter().copied().step_by(2).collect(),
        };
        let hears = |member: &usize| !self.roles.lies(*member);
        (0..self.world.len()).filter(hears).partition(|member| near.contains(member))
    }

    /// The members that a step reaches, if all of them get the same.
    fn told(&self, step: Step) -> Vec<usize> {
        let (near, far) = self.sides(step);
        let near = near.into_iter().filter(|_| step[plan::NEAR] > 0);
        near.chain(far.into_iter().filter(|_| step[plan::FAR] > 0)).collect()
    }

    fn tell(&mut self, from: usize, to: &[usize], bundle: &Bundle) {
        let frame = records(core::slice::from_ref(bundle));
        to.iter().for_each(|to| self.world.inject_frame(from, *to, Lane::Urgent, &frame));
    }

    /// Writes one note for each side, or one for both if they get the same.
    fn speak(&mut self, step: Step) {
        let liar = self.speaker(step);
        if self.world.running_member(liar).is_none() {
            return;
        }
        let (near, far) = self.sides(step);
        let (to_near, to_far) = (step[plan::NEAR], step[plan::FAR]);
        let mut words = match to_near == to_far {
            true => vec![(to_near, [near, far].concat())],
            false => vec![(to_far, far), (to_near, near)],
        };
        words.retain(|(word, _)| *word > 0);
        if step[plan::EPOCH] == 1 {
            words.reverse();
        }
        let times = if step[plan::MORE] == 3 { 4 } else { 1 };
        for (word, to) in words.iter().flat_map(|words| core::iter::repeat_n(words, times)) {
            let bundle = self.note(liar, step, *word);
            self.tell(liar, to, &bundle);
            self.old.push(bundle);
        }
    }

    fn note(&mut self, liar: usize, step: Step, word: u8) -> Bundle {
        let own = self.world.sees(liar, liar).map_or(0, |own| own.epoch);
        let date = self.date(step[plan::DATE]);
        let last = self.epochs.entry(liar).or_insert(own);
        let epoch = match step[plan::EPOCH] {
            0 | 1 => (*last + 1).max(date),
            2 => *last,
            3 => last.saturating_sub(1),
            _ => (*last + 1000).max(date),
        };
        *last = epoch.max(*last);
        let note = self.world.note(liar, 0, |fields| {
            (fields.epoch, fields.degraded, fields.leaving) = (epoch, word == 2, word == 3);
            let (rings, off) = (self.roles.rings.len(), self.roles.rings.len().saturating_sub(1) / 2);
            let off = match step[plan::MORE] {
                1 => 0..off,
                2 => rings - off..rings,
                _ => 0..0,
            };
            off.for_each(|ring| fields.mask.disable(ring as u8));
        });
        let bundle = Bundle::of(self.ids[liar]).note(&note);
        // Nobody knows a new member yet.
        let is_new = self.roles.fresh.contains(&liar);
        if is_new { bundle.certificate(self.world.certificate(liar)) } else { bundle }
    }

    /// The lowest epoch of a note, which is its date: none, or one so close to a limit that correct clocks
    /// may disagree.
    fn date(&self, gene: u8) -> u64 {
        let params = self.world.params();
        let half = (SPREADS[usize::from(self.plan.world[plan::SPREAD])] / 2).max(500);
        let ms = |span: Duration| span.as_millis() as i64;
        let off = match gene {
            0 => return 0,
            1 => ms(params.allowance) - half,
            2 => ms(params.allowance) + half,
            3 => half - ms(params.lease),
            _ => -half - ms(params.lease),
        };
        self.world.wall().0.saturating_add_signed(off)
    }

    /// Whom the step accuses, and on which rings: those on which the accusation can be valid.
    pub(super) fn accused(&self, step: Step) -> Vec<(usize, u8)> {
        let accuser = self.speaker(step);
        let one = |accused: usize| {
            let rings = self.roles.reach(accuser, accused);
            rings.get(usize::from(step[plan::DATE]) % rings.len().max(1)).map(|ring| (accused, *ring))
        };
        let other = |step: usize| {
            let at = self.roles.liars.iter().position(|liar| *liar == accuser).unwrap_or(0);
            one(self.roles.liars[(at + step) % self.roles.liars.len()])
        };
        let found = match step[plan::EPOCH] {
            0 => one(self.roles.victim),
            1 => {
                let all = self.roles.correct.iter().copied();
                let on_all =
                    |accused| self.roles.reach(accuser, accused).into_iter().map(move |ring| (accused, ring));
                return all.flat_map(on_all).collect();
            }
            2 => other(1),
            3 => other(2),
            _ => one(self.roles.bystander(step[plan::MORE])),
        };
        found.into_iter().filter(|(accused, _)| *accused != accuser).collect()
    }

    fn accuse(&mut self, step: Step) {
        let (accuser, told) = (self.speaker(step), self.told(step));
        for (accused, ring) in self.accused(step) {
            let known = || self.world.running_member(accuser)?.view().member(&self.ids[accused]);
            let said = self.epochs.get(&accused).copied();
            let Some(epoch) = said.or_else(|| known().map(|seen| seen.epoch)) else { continue };
            let fields =
                accusation::Fields { accused: self.ids[accused], epoch, ring, accuser: self.ids[accuser] };
            let accusation = self.world.pki().accuse(&self.world.scalar(accuser), fields);
            self.tell(accuser, &told, &Bundle::of(self.ids[accused]).accusation(&accusation));
        }
    }

    /// Looks for a removal, and updates the score.
    fn look(&mut self, now: Mono) {
        let judges = self.judges();
        let removed = self.world.observations_since(self.looked).iter().find_map(|seen| {
            let Notification::Down { accusation } = &seen.notice else { return None };
            let subject = self.world.index(&accusation.accused);
            let counts = judges.contains(&seen.observer) && judges.contains(&subject);
            let (at, accusation) = (seen.at.since(self.start), Arc::clone(accusation));
            counts.then_some(Harm { at, observer: seen.observer, accusation })
        });
        self.looked = Mono(now.0 + 1);
        self.result.harm = removed;
        let score = self.score(&judges);
        if score > self.result.score {
            (self.result.score, self.grew) = (score, now);
        }
    }

    /// The covered members, and the new members that have joined.
    fn judges(&self) -> Vec<usize> {
        let first = self.roles.liars.len() + self.roles.correct.len();
        let joined = |new: &usize| {
            !self.roles.lies(*new) && self.world.running_member(*new).is_some_and(|new| new.view().joined())
        };
        self.roles.covered.iter().copied().chain((first..self.world.len()).filter(joined)).collect()
    }

    /// How near a removal is, in thousandths of the time that an accused member has to answer.
    ///
    /// The score is highest for an old accusation that its victim sees no reason to answer, because its own
    /// view differs. An old accusation that the victim answers counts less. So does the time for which a
    /// Byzantine member could have accused.
    fn score(&self, judges: &[usize]) -> u32 {
        let answer = self.world.params().answer_time;
        let share = |span: Duration| (span.as_micros() * 1000 / answer.as_micros()).min(1000) as u32;
        let states = |judge: &usize| -> Vec<Option<State>> {
            let view = self.world.member(*judge).view();
            self.ids.iter().map(|id| view.state_of(id)).collect()
        };
        let seen: Vec<Vec<Option<State>>> = judges.iter().map(states).collect();
        let (mut unanswered, mut late, mut possible) = (0, 0, 0);
        for (observer, by) in judges.iter().zip(&seen) {
            let (view, now) = (self.world.member(*observer).view(), self.world.clocks(*observer).mono);
            for (subject, own) in judges.iter().zip(&seen).filter(|(subject, _)| *subject != observer) {
                if by[*subject] == Some(State::Accused) {
                    for charge in
                        view.suspicion(&self.ids[*subject]).into_iter().flat_map(|held| held.accusations)
                    {
                        let answers = self.may_answer(*subject, &charge.accusation, own);
                        let worst = if answers { &mut late } else { &mut unanswered };
                        *worst = (*worst).max(charge.since.map_or(0, |since| share(now.since(since))));
                    }
                }
                for ring in &self.roles.rings {
                    let over = before(ring, *subject).take_while(|member| is_out(by[*member]));
                    let over: Vec<usize> = over.collect();
                    let blind = over.iter().any(|member| own[*member] == Some(State::Live));
                    let next = before(ring, *subject).nth(over.len());
                    if !next.is_some_and(|next| self.roles.lies(next) && (blind || own[next].is_none())) {
                        continue;
                    }
                    let rests_on = over.into_iter().chain(next);
                    let since = rests_on.filter_map(|member| Some(view.member(&self.ids[member])?.since));
                    let since = since.max().unwrap_or(now);
                    possible = possible.max(share(now.since(since)));
                }
            }
        }
        unanswered * 4 + late + possible
    }

    /// Whether the accused has a reason to answer: in its `own` view, no member between the two is live
    /// without an accusation.
    fn may_answer(&self, accused: usize, accusation: &Accusation, own: &[Option<State>]) -> bool {
        let accuser = self.world.index(&accusation.accuser);
        let mut between = before(&self.roles.rings[usize::from(accusation.ring)], accused)
            .take_while(|member| *member != accuser);
        let answered = self.world.member(accused).view().epoch() > accusation.epoch;
        answered || own[accuser].is_some() && between.all(|member| own[member] != Some(State::Live))
    }
}

fn is_out(state: Option<State>) -> bool {
    !state.is_some_and(State::is_live)
}

/// Sets some correct clocks wrong, all in one direction, so that no two differ by more than the plan says.
fn set_clocks(plan: &Plan, roles: &Roles, world: &mut World) {
    let off = SPREADS[usize::from(plan.world[plan::SPREAD])];
    let half: Vec<usize> =
        roles.correct.iter().copied().filter(|member| *member != roles.victim).step_by(2).collect();
    let (whose, off) = match plan.world[plan::WHOSE] {
        0 => (vec![roles.victim], -off),
        1 => (vec![roles.victim], off),
        2 => (half, -off),
        _ => (half, off),
    };
    whose.into_iter().for_each(|member| world.skew(member, off));
}
