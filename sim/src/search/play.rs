//! Runs a plan against the real core, and scores how close it came to a removal.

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
    Lane, MemberId, Mono, Notification,
    records::{self, Accusation},
    view::State,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

/// Maximum length of a run, in multiples of Δ. The last step starts after 5Δ, and a rebuttal may
/// take 2Δ.
const END: u32 = 12;
/// Time without a score improvement after which a run ends early, in multiples of Δ.
const STALL_LIMIT: u32 = 2;

/// The removal of a correct member that is covered by the guarantee.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Harm {
    /// The time since the first step.
    pub at: Duration,
    /// The correct member that declared the victim down.
    pub observer: usize,
    /// The accusation that caused the removal.
    pub accusation: Arc<Accusation>,
}

/// The result of a run.
#[derive(Clone, Debug, Default)]
pub(super) struct PlayoutResult {
    pub(super) harm: Option<Harm>,
    /// Closeness to a removal, in thousandths. See [`Playout::score`].
    pub(super) score: u32,
}

/// Runs a plan to completion or until the first removal.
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
    checks: u32,
    /// Time at which the score last increased.
    last_improved: Mono,
    last_checked: Mono,
    /// Per Byzantine member, the epoch of the latest note that it signed.
    epochs: BTreeMap<usize, u64>,
    /// Notes available for replay.
    old: Vec<Bundle>,
    silent: BTreeMap<usize, Muted>,
    pub(super) result: PlayoutResult,
}

/// The peers to which a Byzantine member sends nothing.
type Muted = Arc<Mutex<BTreeSet<MemberId>>>;

/// Filters the traffic of a Byzantine member's unmodified core. The core pings and gossips, but
/// sends no records about Byzantine members, forwards no accusations, and receives no records about
/// itself.
#[derive(Debug)]
struct CoreFilter {
    colluders: Arc<Vec<MemberId>>,
    silent: Muted,
}

impl Interceptor for CoreFilter {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let hides =
            |bundle: &Bundle| self.colluders.contains(&bundle.id) || !bundle.accusations.is_empty();
        !self.silent.lock().expect("mutex is not poisoned").contains(&to)
            && ctx.send_filtered(to, message, hides)
    }

    fn on_receive(
        &mut self,
        ctx: &mut AdversaryCtx<'_>,
        _: MemberId,
        message: Message<'_>,
    ) -> bool {
        !ctx.has_own_note(message)
    }
}

impl<'a> Playout<'a> {
    pub(super) fn new(plan: &'a Plan, networks: &mut Networks) -> Self {
        let (members, rings) = SIZES[usize::from(plan.world[plan::SIZE])];
        let joins = plan.steps.iter().filter(|step| Kind::of(step[plan::KIND]) == Kind::Join);
        let newcomers: Vec<bool> = joins.map(|step| step[plan::NEAR] > 1).collect();
        let mut setup = Setup::new(members, u64::from(plan.world[plan::SEED])).rings(rings);
        setup.newcomers = newcomers.len();
        setup.disk = None;
        let make = || Pki::new(&setup.spec, setup.crypto, CounterRng::new(setup.seed)).shared();
        let key = (plan.world[plan::SIZE], plan.world[plan::SEED]);
        let network = Arc::clone(networks.entry(key).or_insert_with(make));
        let mut world = World::with_pki(network, setup).converge();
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
                Box::new(CoreFilter {
                    colluders: Arc::clone(&colluders),
                    silent: Arc::clone(&muted),
                }),
            );
            silent.insert(*liar, muted);
        }
        let (delta, start) = (world.params().rebuttal_timeout / 2, world.now());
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
            silent,
            result: PlayoutResult::default(),
        }
    }

    /// Runs until the next event. Returns `true` if the run should continue.
    pub(super) fn advance(&mut self) -> bool {
        let next_check = self.start + self.delta / 8 * (self.checks + 1);
        let next = (0..self.due.len()).filter_map(|at| Some((self.due[at]?, at))).min();
        match next {
            Some((at, step)) if at < next_check => {
                self.world.run_until(at);
                self.act(step);
                let period = PERIODS[usize::from(self.plan.steps[step][plan::EVERY])];
                self.due[step] = (period > 0).then(|| at + self.delta / 8 * period);
                self.done[step] += 1;
            }
            _ => {
                self.world.run_until(next_check);
                self.checks += 1;
                self.check(next_check);
            }
        }
        let waits = self.due.iter().zip(&self.done).any(|(due, done)| due.is_some() && *done == 0);
        let over = self.world.now() >= self.start + self.delta * END;
        let idle = !waits && self.world.now() >= self.last_improved + self.delta * STALL_LIMIT;
        self.result.harm.is_none() && !over && !idle
    }

    fn act(&mut self, at: usize) {
        let (step, again) = (self.plan.steps[at], self.done[at] % 2 == 1);
        match Kind::of(step[plan::KIND]) {
            Kind::Note => self.send_notes(step),
            Kind::Accuse => self.accuse(step),
            Kind::Replay => {
                let back = usize::from(step[plan::EPOCH]) * 5 + usize::from(step[plan::DATE]);
                let old = self.old[self.old.len() - 1 - back % self.old.len()].clone();
                self.send(self.speaker(step), &self.recipients(step), &old);
            }
            Kind::Silence => {
                let recipients = if again { Vec::new() } else { self.recipients(step) };
                let muted = recipients.into_iter().map(|member| self.ids[member]).collect();
                *self.silent[&self.speaker(step)].lock().expect("mutex is not poisoned") = muted;
            }
            Kind::Crash if again => self.world.start(self.roles.bystander(step[plan::WHO])),
            Kind::Crash => self.world.crash(self.roles.bystander(step[plan::WHO])),
            Kind::CutOff if again => self.world.heal(),
            Kind::CutOff => {
                let with = if step[plan::NEAR] > 1 { self.roles.liars.first() } else { None };
                let group =
                    with.copied().into_iter().chain([self.roles.bystander(step[plan::WHO])]);
                self.world.partition(&[group.collect()], false);
            }
            Kind::Join => {
                let before = self.plan.steps[..at]
                    .iter()
                    .filter(|step| Kind::of(step[plan::KIND]) == Kind::Join);
                let newcomer = self.roles.liars.len() + self.roles.correct.len() + before.count();
                self.world
                    .set_seeds(newcomer, self.roles.covered.iter().copied().take(3).collect());
                self.world.start(newcomer);
            }
        }
    }

    pub(super) fn speaker(&self, step: Step) -> usize {
        let all = self.roles.liars.len() + self.roles.fresh.len();
        let at = usize::from(step[plan::WHO]) % all;
        *self.roles.liars.iter().chain(&self.roles.fresh).nth(at).expect("index is in range")
    }

    /// Splits the correct members into the step's target group and the rest.
    pub(super) fn sides(&self, step: Step) -> (Vec<usize>, Vec<usize>) {
        let near: BTreeSet<usize> = match step[plan::GROUP] {
            0 => [self.roles.victim].into(),
            1 => self.roles.neighbours(self.plan),
            _ => self.roles.correct.iter().copied().step_by(2).collect(),
        };
        let is_correct = |member: &usize| !self.roles.is_byzantine(*member);
        (0..self.world.len()).filter(is_correct).partition(|member| near.contains(member))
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
        let (to_near, to_far) = (step[plan::NEAR], step[plan::FAR]);
        let mut claims = match to_near == to_far {
            true => vec![(to_near, [near, far].concat())],
            false => vec![(to_far, far), (to_near, near)],
        };
        claims.retain(|(claim, _)| *claim > 0);
        if step[plan::EPOCH] == 1 {
            claims.reverse();
        }
        let times = if step[plan::MORE] == 3 { 4 } else { 1 };
        for (claim, to) in claims.iter().flat_map(|claims| core::iter::repeat_n(claims, times)) {
            let bundle = self.note(liar, step, *claim);
            self.send(liar, to, &bundle);
            self.old.push(bundle);
        }
    }

    fn note(&mut self, liar: usize, step: Step, claim: u8) -> Bundle {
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
            fields.epoch = epoch;
            fields.leaving = claim >= 2;
            let (rings, off) =
                (self.roles.rings.len(), self.roles.rings.len().saturating_sub(1) / 2);
            let off = match step[plan::MORE] {
                1 => 0..off,
                2 => rings - off..rings,
                _ => 0..0,
            };
            for ring in off {
                fields.mask.disable(ring as u8);
            }
        });
        let bundle = Bundle::of(self.ids[liar]).note(&note);
        // Peers do not have a new member's certificate yet.
        let is_new = self.roles.fresh.contains(&liar);
        if is_new { bundle.certificate(self.world.certificate(liar)) } else { bundle }
    }

    /// Returns the minimum epoch (timestamp) for a note: either 0, or a time so close to a validity
    /// limit that correct members may disagree on whether the note is valid.
    fn date(&self, gene: u8) -> u64 {
        let params = self.world.params();
        let half = (SPREADS[usize::from(self.plan.world[plan::SPREAD])] / 2).max(500);
        let ms = |span: Duration| span.as_millis() as i64;
        let off = match gene {
            0 => return 0,
            1 => ms(params.max_clock_skew) - half,
            2 => ms(params.max_clock_skew) + half,
            3 => half - ms(params.lease),
            _ => -half - ms(params.lease),
        };
        self.world.wall().0.saturating_add_signed(off)
    }

    /// Returns the members that the step accuses, each with a ring on which the accusation can be
    /// valid.
    pub(super) fn accused(&self, step: Step) -> Vec<(usize, u8)> {
        let accuser = self.speaker(step);
        let one = |accused: usize| {
            let rings = self.roles.reach(accuser, accused);
            rings
                .get(usize::from(step[plan::DATE]) % rings.len().max(1))
                .map(|ring| (accused, *ring))
        };
        let other = |step: usize| {
            let at = self.roles.liars.iter().position(|liar| *liar == accuser).unwrap_or(0);
            one(self.roles.liars[(at + step) % self.roles.liars.len()])
        };
        let found = match step[plan::EPOCH] {
            0 => one(self.roles.victim),
            1 => {
                let all = self.roles.correct.iter().copied();
                let on_all = |accused| {
                    self.roles.reach(accuser, accused).into_iter().map(move |ring| (accused, ring))
                };
                return all.flat_map(on_all).collect();
            }
            2 => other(1),
            3 => other(2),
            _ => one(self.roles.bystander(step[plan::MORE])),
        };
        found.into_iter().filter(|(accused, _)| *accused != accuser).collect()
    }

    fn accuse(&mut self, step: Step) {
        let (accuser, recipients) = (self.speaker(step), self.recipients(step));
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

    /// Checks for a removal and updates the score.
    fn check(&mut self, now: Mono) {
        let observers = self.observers();
        let removed = self.world.observations_since(self.last_checked).iter().find_map(|seen| {
            let Notification::Down { accusation } = &seen.notice else { return None };
            let subject = self.world.index(&accusation.accused);
            let counts = observers.contains(&seen.observer) && observers.contains(&subject);
            let (at, accusation) = (seen.at.since(self.start), Arc::clone(accusation));
            counts.then_some(Harm { at, observer: seen.observer, accusation })
        });
        self.last_checked = Mono(now.0 + 1);
        self.result.harm = removed;
        let score = self.score(&observers);
        if score > self.result.score {
            self.result.score = score;
            self.last_improved = now;
        }
    }

    /// Returns the covered members, plus the correct newcomers that have joined.
    fn observers(&self) -> Vec<usize> {
        let first = self.roles.liars.len() + self.roles.correct.len();
        let joined = |new: &usize| {
            !self.roles.is_byzantine(*new)
                && self.world.running_member(*new).is_some_and(|new| new.view().joined())
        };
        self.roles.covered.iter().copied().chain((first..self.world.len()).filter(joined)).collect()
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
        let states = |judge: &usize| -> Vec<Option<State>> {
            let view = self.world.member(*judge).view();
            self.ids.iter().map(|id| view.state_of(id)).collect()
        };
        let seen: Vec<Vec<Option<State>>> = observers.iter().map(states).collect();
        let (mut unrebutted, mut late, mut possible) = (0, 0, 0);
        for (observer, by) in observers.iter().zip(&seen) {
            let (view, now) =
                (self.world.member(*observer).view(), self.world.clocks(*observer).mono);
            for (subject, own) in
                observers.iter().zip(&seen).filter(|(subject, _)| *subject != observer)
            {
                if by[*subject] == Some(State::Accused) {
                    for stored in view
                        .suspicion(&self.ids[*subject])
                        .into_iter()
                        .flat_map(|suspicion| suspicion.accusations)
                    {
                        let rebuts = self.may_rebut(*subject, &stored.accusation, own);
                        let worst = if rebuts { &mut late } else { &mut unrebutted };
                        *worst =
                            (*worst).max(stored.since.map_or(0, |since| share(now.since(since))));
                    }
                }
                for ring in &self.roles.rings {
                    let skipped = before(ring, *subject).take_while(|member| is_out(by[*member]));
                    let skipped: Vec<usize> = skipped.collect();
                    let blind = skipped.iter().any(|member| own[*member] == Some(State::Live));
                    let next = before(ring, *subject).nth(skipped.len());
                    if !next.is_some_and(|next| {
                        self.roles.is_byzantine(next) && (blind || own[next].is_none())
                    }) {
                        continue;
                    }
                    let rests_on = skipped.into_iter().chain(next);
                    let since =
                        rests_on.filter_map(|member| Some(view.member(&self.ids[member])?.since));
                    let since = since.max().unwrap_or(now);
                    possible = possible.max(share(now.since(since)));
                }
            }
        }
        unrebutted * 4 + late + possible
    }

    /// Returns `true` if the accused has a reason to rebut: in its `own` view, no member between it
    /// and the accuser is live and unaccused.
    fn may_rebut(&self, accused: usize, accusation: &Accusation, own: &[Option<State>]) -> bool {
        let accuser = self.world.index(&accusation.accuser);
        let mut between = before(&self.roles.rings[usize::from(accusation.ring)], accused)
            .take_while(|member| *member != accuser);
        let rebutted = self.world.member(accused).view().epoch() > accusation.epoch;
        rebutted || own[accuser].is_some() && between.all(|member| own[member] != Some(State::Live))
    }
}

fn is_out(state: Option<State>) -> bool {
    !state.is_some_and(State::is_live)
}

/// Skews some correct clocks, all in the same direction, so that no two differ by more than the
/// plan allows.
fn set_clocks(plan: &Plan, roles: &Roles, world: &mut World) {
    let off = SPREADS[usize::from(plan.world[plan::SPREAD])];
    let half: Vec<usize> =
        roles.correct.iter().copied().filter(|member| *member != roles.victim).step_by(2).collect();
    let (skewed, off) = match plan.world[plan::WHOSE] {
        0 => (vec![roles.victim], -off),
        1 => (vec![roles.victim], off),
        2 => (half, -off),
        _ => (half, off),
    };
    for member in skewed {
        world.skew(member, off);
    }
}
