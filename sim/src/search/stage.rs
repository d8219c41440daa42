//! Translates a plan into a scenario.

use super::{
    plan::{self, FIRSTS, Kind, LOSSES, PERIODS, Plan, SIZES, SPREADS, Step},
    roles::{Roles, after},
};
use crate::{
    rng::CounterRng,
    run::script::CERTIFICATE_AGE,
    scenario::{
        Adversary, At, ContactPool, Line, Scenario, ScenarioAction, SeedEntry, Selector,
        attack::{Accused, Act, Epoch, FrameKind, SCRIPTED, TrafficKind},
    },
    world::{World, pki::Pki},
};
use core::time::Duration;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// Time in which the attackers' first links come up.
const LEAD: Duration = Duration::from_millis(60);
/// Duration of a staged scenario. Every bound has been met or missed long before.
const HORIZON: Duration = Duration::from_secs(1800);

/// Cache of clusters, keyed by size and seed. Creating a cluster takes longer than a run.
pub(super) type Clusters = BTreeMap<(u8, u8), Arc<Pki>>;

/// A plan as a scenario whose repeated entries never end.
#[derive(Debug)]
pub(super) struct Stage {
    pub(super) scenario: Scenario,
    pub(super) roles: Roles,
    /// Time of the first steps.
    pub(super) start: Duration,
    /// The *time unit* of the search: half the rebuttal timeout. All steps are scheduled in eighths
    /// of it.
    pub(super) time_unit: Duration,
}

/// Returns the stage of a plan, and the world in which its scenario starts.
pub(super) fn stage(plan: &Plan, clusters: &mut Clusters) -> (Stage, World) {
    let mut scenario = cluster(plan);
    let seed = scenario.seeds[0];

    // Newcomers are numbered in the order in which they start.
    let mut steps = plan.steps.clone();
    steps.sort_by_key(|step| FIRSTS[usize::from(step[plan::FIRST])]);
    let joins = steps.iter().filter(|step| Kind::of(step[plan::KIND]) == Kind::Join);
    let newcomers: Vec<bool> = joins.map(|step| step[plan::NEAR] > 1).collect();

    let setup = scenario.setup(seed, newcomers.len() + usize::from(plan.has(Kind::Twin)));
    let make = || Pki::new(&setup.spec, setup.crypto, CounterRng::new(seed)).shared();
    let pki = clusters.entry((plan.world[plan::SIZE], plan.world[plan::SEED])).or_insert_with(make);
    let world = World::with_pki(Arc::clone(pki), setup).converge();
    let roles = Roles::of(plan, &world, scenario.members, &newcomers);

    // Certificates end on whole seconds, so start just before one.
    let to_second =
        Duration::from_millis((1900 - (world.wall() + LEAD).as_unix_millis() % 1000) % 1000);
    let start = if plan.has(Kind::Expire) { LEAD + to_second } else { LEAD };
    let time_unit = world.params().rebuttal_timeout / 2;

    let writer = Writer { plan, world: &world, roles: &roles, start, time_unit };
    scenario.at = writer.timeline(&steps);
    scenario.adversary.push(Adversary {
        strategy: SCRIPTED.into(),
        members: Selector::Ids([&roles.liars[..], &roles.fresh].concat()),
        from: Duration::ZERO,
        until: None,
        params: toml::Table::new(),
        line: Line(0),
    });
    (Stage { scenario, roles, start, time_unit }, world)
}

/// Returns a scenario with the plan's members and cluster parameters.
fn cluster(plan: &Plan) -> Scenario {
    let (members, rings) = SIZES[usize::from(plan.world[plan::SIZE])];
    let mut scenario = Scenario::new("find".into(), members, HORIZON);
    scenario.seeds = vec![plan.world[plan::SEED].into()];
    scenario.links.ordered = false;

    let params = &mut scenario.cluster_params;
    let has_default_rings = rings == 35;
    if !has_default_rings {
        params.members = Some(members as u32);
        params.epsilon = Some(0.001);
        params.rings = Some(rings);
    }
    // Audits would conceal an attack on the rings' own bound.
    params.audits = (plan.world[plan::SEED] % 4 == 3).then_some(false);
    scenario
}

fn ids(members: impl IntoIterator<Item = usize>) -> Selector {
    Selector::Ids(members.into_iter().collect())
}

/// Writes the timeline of a plan.
struct Writer<'a> {
    plan: &'a Plan,
    world: &'a World,
    roles: &'a Roles,
    start: Duration,
    time_unit: Duration,
}

impl Writer<'_> {
    fn timeline(&self, steps: &[Step]) -> Vec<At> {
        let mut entries: Vec<_> =
            self.setting().into_iter().map(|action| At::once(Duration::ZERO, action)).collect();
        let mut paused = BTreeSet::new();
        let mut has_twin = false;

        for step in steps.iter().copied() {
            let t = self.start + self.time_unit / 8 * FIRSTS[usize::from(step[plan::FIRST])];
            let period = self.time_unit / 8 * PERIODS[usize::from(step[plan::EVERY])];
            let period = Some(period).filter(|period| !period.is_zero());
            let entry = |t, period, action| At { period, optional: true, ..At::once(t, action) };

            let kind = Kind::of(step[plan::KIND]);
            let is_impossible = match kind {
                // The guarantee allows one pause at a time.
                Kind::Pause => !paused.insert(self.pauser(step)),
                Kind::Twin => core::mem::replace(&mut has_twin, true),
                _ => false,
            };
            if is_impossible {
                continue;
            }

            let actions = self.actions(step, t).into_iter();
            match self.undoing(step).zip(period) {
                Some((undo, period)) => {
                    entries.extend(actions.map(|action| entry(t, Some(period * 2), action)));
                    entries.push(entry(t + period, Some(period * 2), undo));
                }
                None => {
                    let period = period.filter(|_| !kind.is_fault());
                    entries.extend(actions.map(|action| entry(t, period, action)));
                }
            }
        }

        if self.plan.world[plan::VALUES] > 0 {
            let publish =
                ScenarioAction::Publish { members: ids(0..self.roles.members()), bytes: 5 };
            entries.push(At { optional: true, ..At::once(self.start + self.time_unit, publish) });
        }
        entries
    }

    /// Returns the skew and the loss. Clocks are skewed in one direction, so that no two differ by
    /// more than the plan allows.
    fn setting(&self) -> Vec<ScenarioAction> {
        let (members, by_ms) = self.skew();
        let skew = ScenarioAction::Skew { members: ids(members), by_ms };

        let rate = f64::from(LOSSES[usize::from(self.plan.world[plan::LOSS])]) / 1e6;
        let (members, from, to, between) = (None, None, None, None);
        let loss = ScenarioAction::Loss {
            members,
            from,
            to,
            between,
            rate,
            burst: None,
            gap: None,
            span: None,
        };

        [(by_ms != 0).then_some(skew), (rate > 0.0).then_some(loss)].into_iter().flatten().collect()
    }

    /// Returns the members whose clocks are skewed, and by how many milliseconds.
    fn skew(&self) -> (Vec<usize>, i64) {
        let Roles { victim, correct, .. } = self.roles;
        let skew = SPREADS[usize::from(self.plan.world[plan::SPREAD])];
        let half =
            || correct.iter().copied().filter(|member| member != victim).step_by(2).collect();

        match self.plan.world[plan::WHOSE] {
            0 => (vec![*victim], -skew),
            1 => (vec![*victim], skew),
            2 => (half(), -skew),
            3 => (half(), skew),
            _ => (vec![self.roles.distant(self.plan)], skew),
        }
    }

    /// Returns what a step does when it first occurs, at time `t`.
    fn actions(&self, step: Step, t: Duration) -> Vec<ScenarioAction> {
        let roles = self.roles;
        let bystander = roles.bystander(step[plan::WHO]);
        let attack = |act| vec![self.attack(step, self.recipients(step), act)];

        let action = match Kind::of(step[plan::KIND]) {
            Kind::Note => return self.notes(step),
            Kind::Frame => return self.frames(step).into_iter().flat_map(attack).collect(),
            Kind::Accuse => return attack(Act::Accuse(self.accused(step))),
            Kind::Replay => return attack(Act::Replay(Self::variant(step).into())),
            Kind::RelayFlood => return attack(Act::RelayFlood(roles.victim)),
            Kind::Alarm => {
                return attack(Act::Alarm(match step[plan::MORE] {
                    0 => vec![roles.victim],
                    1 => vec![bystander],
                    _ => (0..roles.members()).collect(),
                }));
            }
            Kind::Silence => {
                let is_total = step[plan::NEAR].min(step[plan::FAR]) > 0;
                let from =
                    if is_total { (0..roles.members()).collect() } else { self.recipients(step) };
                self.attack(step, from, Act::Withhold(Self::withheld(step)))
            }
            Kind::Crash => ScenarioAction::Crash(ids([bystander])),
            Kind::CutOff => {
                let liar = roles.liars.first().copied().filter(|_| step[plan::NEAR] > 1);
                let groups = vec![ids(liar.into_iter().chain([bystander]))];
                ScenarioAction::Partition { groups, oneway: false, span: None }
            }
            Kind::Join => {
                let liars = roles.liars.iter().filter(|_| step[plan::FAR] > 1);
                let through = liars
                    .chain(roles.covered.iter().take(3))
                    .copied()
                    .map(SeedEntry::Member)
                    .collect();
                ScenarioAction::Join { count: 1, contacts: ContactPool::default(), through }
            }
            Kind::Expire => self.expiry(step, t),
            Kind::Twin => ScenarioAction::Twin(ids([bystander])),
            Kind::Pause => ScenarioAction::Pause {
                members: ids([self.pauser(step)]),
                span: self.world.params().patience,
            },
        };
        vec![action]
    }

    /// Returns the action that every second occurrence of a step takes instead, if there is one.
    fn undoing(&self, step: Step) -> Option<ScenarioAction> {
        match Kind::of(step[plan::KIND]) {
            Kind::Silence => {
                Some(self.attack(step, Vec::new(), Act::Withhold(Self::withheld(step))))
            }
            Kind::Crash => {
                Some(ScenarioAction::Restart(ids([self.roles.bystander(step[plan::WHO])])))
            }
            Kind::CutOff => Some(ScenarioAction::Heal {}),
            _ => None,
        }
    }

    fn attack(&self, step: Step, to: Vec<usize>, act: Act) -> ScenarioAction {
        ScenarioAction::Attack { by: self.speaker(step), to, act }
    }

    /// Returns the Byzantine member that performs a step.
    fn speaker(&self, step: Step) -> usize {
        let attackers = [&self.roles.liars[..], &self.roles.fresh].concat();
        attackers[usize::from(step[plan::WHO]) % attackers.len()]
    }

    /// Returns the member that a step pauses.
    fn pauser(&self, step: Step) -> usize {
        if step[plan::NEAR] > 1 { self.roles.bystander(step[plan::WHO]) } else { self.roles.victim }
    }

    /// Combines two genes into one of 30 variants.
    fn variant(step: Step) -> u8 {
        step[plan::EPOCH] * 5 + step[plan::DATE]
    }

    fn withheld(step: Step) -> TrafficKind {
        use TrafficKind::{Answers, Frames, Messages, Packets, Pings, Sync};
        [Messages, Frames, Sync, Pings, Packets, Answers][usize::from(step[plan::EPOCH])]
    }

    /// Splits the correct members into the step's target group and the rest.
    fn sides(&self, step: Step) -> (Vec<usize>, Vec<usize>) {
        let roles = self.roles;
        let near: BTreeSet<usize> = match step[plan::GROUP] {
            0 => [roles.victim].into(),
            1 => roles.neighbours(self.plan),
            2 => roles.correct.iter().copied().step_by(2).collect(),
            3 => [roles.distant(self.plan)].into(),
            _ => roles.newcomers().collect(),
        };
        let is_correct = |member: &usize| !roles.is_byzantine(*member);
        (0..roles.members()).filter(is_correct).partition(|member| near.contains(member))
    }

    /// Returns the recipients of a step that sends the same message to all of them.
    fn recipients(&self, step: Step) -> Vec<usize> {
        let (near, far) = self.sides(step);
        let near = if step[plan::NEAR] > 0 { near } else { Vec::new() };
        let far = if step[plan::FAR] > 0 { far } else { Vec::new() };
        [near, far].concat()
    }

    /// Replaces certificates. Either the fastest clock drops a Byzantine member at the next whole
    /// second, or the correct members have 200 s left.
    fn expiry(&self, step: Step, t: Duration) -> ScenarioAction {
        let lead_ms = self.skew().1.max(0);
        let correct = self.roles.correct.clone();
        if step[plan::NEAR] > 1 {
            let valid = Duration::from_millis(lead_ms as u64 + 200_000);
            return ScenarioAction::Certificate {
                members: ids(correct),
                valid,
                age: CERTIFICATE_AGE,
            };
        }

        let wall = (self.world.wall() + t).as_unix_millis();
        let dropped = (wall + lead_ms as u64 + 100).next_multiple_of(1000) - wall;
        let valid_ms = dropped as i64 - self.world.params().max_clock_skew.as_millis() as i64;
        self.attack(step, correct, Act::Certificate { valid_ms })
    }

    /// Returns one note for each side, or a single note if both sides get the same claim: that the
    /// attacker is live (1) or leaving (2 or 3).
    fn notes(&self, step: Step) -> Vec<ScenarioAction> {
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

        use Epoch::{Far, Next, Older, Same, SameAndNewest};
        let epoch = [Next, Next, Same, Older, Far, SameAndNewest][usize::from(step[plan::EPOCH])];
        let k = self.world.params().rings;
        let t = (k - 1) / 2;
        let (disable, times) = match step[plan::MORE] {
            0 => (0..0, 1),
            1 => (0..t, 1),
            2 => (k - t..k, 1),
            _ => (0..0, 4),
        };

        let note = |(claim, to): (u8, Vec<usize>)| {
            let date_ms = self.date_ms(step[plan::DATE]);
            let disable = disable.clone().collect();
            vec![
                self.attack(step, to, Act::Note { leaving: claim >= 2, epoch, date_ms, disable });
                times
            ]
        };
        claims.into_iter().flat_map(note).collect()
    }

    /// Returns a date so close to a validity limit that correct members may disagree on whether a
    /// note is valid.
    fn date_ms(&self, gene: u8) -> Option<i64> {
        let params = self.world.params();
        let margin = (SPREADS[usize::from(self.plan.world[plan::SPREAD])] / 2).max(500);
        let ms = |span: Duration| span.as_millis() as i64;

        match gene {
            0 => None,
            1 => Some(ms(params.max_clock_skew) - margin),
            2 => Some(ms(params.max_clock_skew) + margin),
            3 => Some(margin - ms(params.lease)),
            _ => Some(-margin - ms(params.lease)),
        }
    }

    /// Returns the members that the step accuses, each with a ring on which the accusation can be
    /// valid.
    fn accused(&self, step: Step) -> Vec<Accused> {
        let roles = self.roles;
        let accuser = self.speaker(step);
        let on_every_ring = |member| {
            roles.reach(accuser, member).into_iter().map(move |ring| Accused { member, ring })
        };
        let colluder = |distance: usize| {
            let own = roles.liars.iter().position(|liar| *liar == accuser).unwrap_or(0);
            roles.liars[(own + distance) % roles.liars.len()]
        };

        let member = match step[plan::EPOCH] {
            0 => roles.victim,
            1 => return roles.correct.iter().copied().flat_map(on_every_ring).collect(),
            2 => colluder(1),
            3 => colluder(2),
            4 => roles.bystander(step[plan::MORE]),
            _ => {
                let ring = self.plan.world[plan::RING] % self.world.params().rings;
                let successors = after(&roles.rings[usize::from(ring)], accuser);
                return successors.map(|member| Accused { member, ring }).collect();
            }
        };

        let choices: Vec<_> = on_every_ring(member).filter(|_| member != accuser).collect();
        Vec::from_iter(choices.get(usize::from(step[plan::DATE]) % choices.len().max(1)).copied())
    }

    /// Returns the frames that a step sends. Types that cannot be forged are copied, so that new
    /// types need no code.
    fn frames(&self, step: Step) -> Vec<Act> {
        let about = match step[plan::MORE] {
            0 | 1 => Some(self.roles.victim),
            2 => Some(self.roles.bystander(step[plan::WHO])),
            _ => None,
        };

        let kinds: &[FrameKind] = match Self::variant(step) {
            0..=2 => &[FrameKind::Announce],
            3 | 4 => &[FrameKind::Redirect],
            5 => &[FrameKind::Want],
            6 => &[FrameKind::UpToDate],
            7 => &[FrameKind::WantView],
            8 => &[FrameKind::NotNow],
            9 => &[FrameKind::Hello],
            10 => &[FrameKind::Clock],
            11 => &[FrameKind::UnknownList],
            12 | 13 => &[FrameKind::AnnounceValues],
            14 => &[FrameKind::WantValues],
            15 | 16 => &[FrameKind::StaleValues],
            17 => &[FrameKind::ForgedValues],
            18 | 19 => &[FrameKind::StaleValues, FrameKind::AnnounceValues],
            variant => {
                return vec![Act::Copy(usize::from((variant - 20) * 2 + step[plan::MORE] % 2))];
            }
        };
        kinds.iter().map(|kind| Act::Frame { kind: *kind, about }).collect()
    }
}
