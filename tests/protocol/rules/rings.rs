//! R4: Byzantine members cannot force a correct member to rebut forever, however they try to get
//! its rings re-enabled.

use super::{converged, s};
use ifrit_core::{
    MemberId, Mono,
    records::{Mask, NoteFields},
};
use ifrit_sim::{
    Setup, World, adversary,
    wire::{Bundle, read_records},
    world::{AdversaryCtx, Interceptor, Message},
};
use ifrit_tests::sample;

/// Withholds the member's own notes, so that only notes injected by the test are sent.
#[derive(Debug)]
struct Puppet;

impl Interceptor for Puppet {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        let Message::Frame(_, frame) = message else { return true };
        let is_own_note = |bundle: &Bundle| bundle.id == ctx.id && bundle.note.is_some();
        !read_records(frame).is_some_and(|bundles| bundles.iter().any(is_own_note))
    }
}

/// Sends the puppet's next note to all of its peers.
fn send_puppet_note(world: &mut World, puppet: usize, above: u64, leaving: bool) {
    let note = world.note(puppet, above, |note| {
        note.leaving = leaving;
        note.rebuttal = true;
    });
    world.send_records_to_all(puppet, &[Bundle::of(world.id(puppet)).note(&note)]);
}

/// Returns the number of notes that a member has signed.
fn notes(world: &World, member: usize) -> u64 {
    world.member(member).counters().notes
}

#[test]
fn r4_ring_is_reenabled_without_a_note_of_its_own() {
    let (victim, ring) = (3, 2);
    let lease = s(2000);
    let mut setup = Setup::new(5, 1).rings(7);
    setup.spec.lease = Some(lease);
    let mut world = World::converged(setup);
    let accuser = world.along(ring, victim, -1);
    world.mark_byzantine(accuser);
    let is_enabled = |world: &World| world.own_mask(victim).unwrap().enabled(ring);

    world.accuse_to_all(accuser, victim, ring);
    world.run_for(s(1));
    let before = notes(&world, victim);

    // The delay is ten minutes, but the lease is not renewed in its first half.
    world.run_for(s(700));
    assert_eq!((is_enabled(&world), notes(&world, victim)), (false, before));

    world.run_for(lease * 3 / 4 - s(700));
    assert_eq!((is_enabled(&world), notes(&world, victim)), (true, before + 1));

    world.accuse_to_all(accuser, victim, ring);
    world.run_for(s(1));
    assert!(!is_enabled(&world));
}

#[test]
fn r4_flapping_attacker_does_not_regain_its_ring() {
    let mut world = converged(20, 7, 1);
    let (victim, ring) = (3, 2);
    let near = world.along(ring, victim, -1);
    let far = world.along(ring, victim, -2);
    for attacker in [near, far] {
        world.corrupt(attacker, Box::new(Puppet));
    }

    let before = notes(&world, victim);
    for round in 0..120 {
        // The attacker alternates between left and live, so the closest live predecessor
        // changes every round.
        send_puppet_note(&mut world, near, round + 1, round % 2 == 0);
        world.run_for(s(1) / 20);

        for attacker in [near, far] {
            world.accuse_to_all(attacker, victim, ring);
        }
        world.run_for(s(1) / 2);
        assert!(world.own_mask(victim).is_some_and(|mask| !mask.enabled(ring)), "round {round}");
    }

    assert!(notes(&world, victim) - before <= 5, "{} notes", notes(&world, victim) - before);
    assert_eq!(world.removals(Mono::ORIGIN), []);
}

/// Placement of attackers around a victim. On two rings, an attacker directly precedes the victim.
/// On a third ring, two attackers precede it. On a fourth ring, an attacker precedes the victim's
/// correct predecessor, which another attacker can accuse.
struct Placement {
    victim: usize,
    /// Two rings, each with the attacker that directly precedes the victim.
    direct: [(u8, usize); 2],

    /// The ring on which the order is `far`, `near`, `victim`.
    pair_ring: u8,
    near: usize,
    far: usize,

    /// The ring on which the order is `skipper`, `correct`, `victim`.
    skip_ring: u8,
    correct: usize,
    skipper: usize,

    /// A ring on which `accuser` directly precedes `correct`.
    accuser_ring: u8,
    accuser: usize,
}

impl Placement {
    /// Finds a placement in which an attacker directly precedes the victim on at most the tolerated
    /// number of rings.
    fn find(world: &World, rings: u8, t: usize) -> Option<Self> {
        // Every choice of four different rings. The first two are interchangeable.
        let choices: Vec<[u8; 4]> = (0..rings)
            .flat_map(|a| (a + 1..rings).map(move |b| [a, b]))
            .flat_map(|[a, b]| (0..rings).map(move |c| [a, b, c]))
            .flat_map(|[a, b, c]| (0..rings).map(move |d| [a, b, c, d]))
            .filter(|&[a, b, c, d]| ![a, b].contains(&c) && ![a, b, c].contains(&d))
            .collect();

        (0..world.len()).find_map(|victim| {
            choices.iter().find_map(|chosen| Self::around(world, victim, *chosen, rings, t))
        })
    }

    /// Returns the placement around `victim` on the four chosen rings, if it is usable.
    fn around(world: &World, victim: usize, chosen: [u8; 4], rings: u8, t: usize) -> Option<Self> {
        let before = |ring: u8, member: usize| world.along(ring, member, -1);
        let [first_ring, second_ring, pair_ring, skip_ring] = chosen;

        let direct = [first_ring, second_ring].map(|ring| (ring, before(ring, victim)));
        let near = before(pair_ring, victim);
        let far = before(pair_ring, near);
        let correct = before(skip_ring, victim);
        let skipper = before(skip_ring, correct);

        let attackers = [direct[0].1, direct[1].1, near, far, skipper];
        let (accuser_ring, accuser) = (0..rings)
            .map(|ring| (ring, before(ring, correct)))
            .find(|(_, predecessor)| attackers.contains(predecessor))?;

        let hostile_rings =
            (0..rings).filter(|ring| attackers.contains(&before(*ring, victim))).count();
        let are_linked = [far, skipper, accuser]
            .iter()
            .all(|attacker| world.linked(*attacker).contains(&victim));
        let fits = hostile_rings <= t
            && are_linked
            && !attackers.contains(&correct)
            && !attackers.contains(&victim);

        fits.then_some(Self {
            victim,
            direct,
            pair_ring,
            near,
            far,
            skip_ring,
            correct,
            skipper,
            accuser_ring,
            accuser,
        })
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r4_accusations_that_skip_suspected_members_force_no_rebuttals() {
    let (rings, t) = (7, 3);
    let mut world = converged(30, rings, 1);
    let Placement {
        victim,
        direct,
        pair_ring,
        near,
        far,
        skip_ring,
        correct,
        skipper,
        accuser_ring,
        accuser,
    } = Placement::find(&world, rings, t).unwrap();
    world.corrupt(near, Box::new(Puppet));

    // Two valid accusations disable two of the seven rings.
    for (ring, attacker) in direct {
        world.accuse_to_all(attacker, victim, ring);
        world.run_for(s(1));
    }

    // The victim receives this accusation before its predecessor can rebut it.
    let accusation = world.accuse(accuser, correct, accuser_ring);
    world.send_records(accuser, victim, &[Bundle::of(world.id(correct)).accusation(&accusation)]);
    world.run_for(s(1) / 50);
    world.accuse_to_all(accuser, correct, accuser_ring);
    for _ in 0..2 {
        world.run_for(s(1) / 20);
        world.accuse_to_all(skipper, victim, skip_ring);
        world.run_for(s(1) / 2);
    }
    assert_eq!(world.own_mask(victim).unwrap().count(), 5, "only valid accusations disable a ring");

    // `far` keeps accusing the victim across `near`, which is suspected but never skippable.
    let before = notes(&world, victim);
    for step in 0..400 {
        if step % 10 == 0 {
            // The attacker rebuts but keeps all of its rings enabled, so that it can be accused
            // again.
            let note = world.note(near, 1 + step, |note| note.mask = Mask::all(rings));
            world.send_records_to_all(near, &[Bundle::of(world.id(near)).note(&note)]);
            world.run_for(s(1) / 20);
            world.accuse_to_all(far, near, pair_ring);
        }
        world.accuse_to_all(far, victim, pair_ring);
        world.run_for(s(1) / 10);
    }

    assert!(notes(&world, victim) - before <= 5, "{} notes", notes(&world, victim) - before);
    assert_eq!(world.removals(Mono::ORIGIN), []);
}

/// The attacker accuses all members, and then accuses those of one rack on the rings of their
/// monitors outside the rack. If they disabled those rings, they would hide each other's crash.
#[test]
fn r4_attacker_cannot_strip_a_rack_of_its_outside_monitors() {
    attack_rack_then_crash_it(|members, seed| converged(members, 35, seed));
}

/// The same before a late renewal, when views may differ on who has expired.
#[test]
fn r4_attacker_cannot_strip_a_rack_while_certificates_are_close_to_expiry() {
    attack_rack_then_crash_it(|members, seed| {
        let mut world = with_short_clock_skew(members, seed);
        let skew = world.params().max_clock_skew;
        for member in 0..members {
            world.renew_certificate(member, skew * 8);
        }
        world.run_for(skew * 7);
        world
    });
}

/// A ring on which an accuser is followed by a puppet and a correct member, in either order.
#[derive(Clone, Copy)]
struct Skip {
    ring: u8,
    /// That correct member.
    skipped: usize,
    /// The member that follows the two.
    accused: usize,
}

/// Returns every way for `accuser` to skip `puppet` and one other member.
fn skips_across(world: &World, accuser: usize, puppet: usize) -> Vec<Skip> {
    let skip_on = |ring: u8| {
        let [first, second, accused] = [1, 2, 3].map(|steps| world.along(ring, accuser, steps));
        let skipped = if first == puppet { second } else { first };
        [first, second].contains(&puppet).then_some(Skip { ring, skipped, accused })
    };
    (0..35).filter_map(skip_on).collect()
}

/// One attacker parks an accusation against a correct member. A second keeps leaving and returning,
/// so that the member behind them would keep disabling and re-enabling a ring.
#[test]
fn r4_old_parked_accusation_does_not_force_endless_notes() {
    let (accuser, puppet) = (0, 1);
    let mut placements = 0;
    for seed in sample(1, 1..=6) {
        let mut world = converged(20, 35, seed);

        // The accusation to be parked skips two members that can also be accused directly. A later
        // one, against the victim, skips the member against which the first is parked.
        let skips = skips_across(&world, accuser, puppet);
        let direct_ring = |member| (0..35).find(|ring| world.along(*ring, member, -1) == accuser);
        let mut pairs =
            skips.iter().flat_map(|parked| skips.iter().map(move |later| (*parked, *later)));
        let placement = pairs.find_map(|(parked, later)| {
            let accusations = [
                (puppet, direct_ring(puppet)?),
                (parked.skipped, direct_ring(parked.skipped)?),
                (parked.accused, parked.ring),
            ];
            let fits = later.skipped == parked.accused && later.accused != parked.skipped;
            fits.then_some((accusations, later))
        });
        let Some((accusations, Skip { ring, accused: victim, .. })) = placement else { continue };
        placements += 1;

        world.corrupt(puppet, Box::new(Puppet));
        world.mark_byzantine(accuser);
        let accuse = |world: &mut World, accused, ring| {
            let accusation = world.accuse(accuser, accused, ring);
            let bundle = Bundle::of(world.id(accused)).accusation(&accusation);
            world.send_records(accuser, victim, &[bundle]);
        };
        for (accused, ring) in accusations {
            accuse(&mut world, accused, ring);
        }

        let mut totals = Vec::new();
        for round in 0..30 {
            world.run_for(s(1) / 2);
            send_puppet_note(&mut world, puppet, 2 * round + 1, false);
            world.run_for(s(if round == 0 { 10 } else { 1 }));
            send_puppet_note(&mut world, puppet, 2 * round + 2, true);
            for _ in 0..2 {
                world.run_for(s(2) / 5);
                accuse(&mut world, victim, ring);
            }
            totals.push(notes(&world, victim));
        }

        // The victim has stopped signing notes.
        assert_eq!(totals[20], totals[29], "seed {seed}: {totals:?}");
    }

    assert!(placements > 0);
}

/// Returns the rings on which `first` directly precedes `second`.
fn adjacent_rings(world: &World, first: usize, second: usize) -> Vec<u8> {
    (0..35).filter(|ring| world.along(*ring, first, 1) == second).collect()
}

/// Three accusations against one member that all skip the same other member. With three, correct
/// members add none of their own (R6).
#[derive(Clone)]
struct Case {
    accused: usize,
    /// Each accuser, with its ring.
    accusers: Vec<(usize, u8)>,
}

impl Case {
    /// Returns the cases that skip `skipped`, against any of the first `members` members.
    fn across(world: &World, members: usize, skipped: usize) -> impl Iterator<Item = Self> {
        (0..members).filter_map(move |accused| {
            let rings = adjacent_rings(world, skipped, accused);
            let accuser_on = |ring: &u8| (world.along(*ring, skipped, -1), *ring);
            let accusers = rings.get(..3)?.iter().map(accuser_on).collect();
            Some(Self { accused, accusers })
        })
    }

    /// Sends each accusation to all peers of its accuser.
    fn send(&self, world: &mut World) {
        for (accuser, ring) in &self.accusers {
            world.accuse_to_all(*accuser, self.accused, *ring);
        }
    }
}

/// Cases against two attackers and then a victim. The first skips an expiring member, and each of
/// the others skips the previously accused one.
struct Cascade {
    cases: [Case; 3],
    attackers: Vec<usize>,
    /// A correct member that directly precedes neither the victim nor the expiring member.
    observer: usize,
}

impl Cascade {
    fn find(world: &World, members: usize, expiring: usize) -> Option<Self> {
        for first in Case::across(world, members, expiring) {
            for second in Case::across(world, members, first.accused) {
                for third in Case::across(world, members, second.accused) {
                    let cases = [first.clone(), second.clone(), third];
                    if let Some(cascade) = Self::of(world, members, expiring, cases) {
                        return Some(cascade);
                    }
                }
            }
        }
        None
    }

    /// Returns the cascade of `cases`, if they leave a suitable victim and observer.
    fn of(world: &World, members: usize, expiring: usize, cases: [Case; 3]) -> Option<Self> {
        let victim = cases[2].accused;
        let accusers = cases.iter().flat_map(|case| &case.accusers).map(|(accuser, _)| *accuser);
        let attackers = Vec::from_iter(accusers.chain([cases[0].accused, cases[1].accused]));

        let is_apart = |member: usize| {
            !attackers.contains(&member) && adjacent_rings(world, member, expiring).is_empty()
        };
        if !is_apart(victim) || attackers.contains(&expiring) {
            return None;
        }

        let observer = (0..members).find(|&member| {
            is_apart(member) && member != victim && adjacent_rings(world, member, victim).is_empty()
        })?;
        Some(Self { cases, attackers, observer })
    }
}

/// An attacker's lease has expired in every view except those of the victim and the observer, whose
/// clocks are slow. In all other views, accusations that skip this attacker make a second attacker
/// skippable, then a third, and then the victim. The observer has no reason to run a liveness check
/// on the victim. It therefore depends on monitors in whose views the victim is skippable.
#[test]
#[ignore = "slow; run by .ci/run"]
fn r1_crash_is_detected_although_views_disagree_on_who_is_skippable() {
    let (members, expiring) = (30, 30);
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(members, 1).rings(35) });
    let Cascade { cases, attackers, observer } = Cascade::find(&world, members, expiring).unwrap();
    let [first_case, second_case, victim_case] = cases;
    let victim = victim_case.accused;
    let first_attacker = attackers[0];
    let params = world.params();

    for attacker in attackers.iter().chain([&expiring]) {
        world.mark_byzantine(*attacker);
    }
    for member in [victim, observer] {
        world.skew(member, -(params.max_clock_skew.as_millis() as i64));
    }

    // The expiring member never runs, so its note borrows the fields of another member's. Its lease
    // ended two seconds ago, except on the slow clocks.
    let mut fields = None;
    world.note(first_attacker, 0, |note| fields = Some(note.clone()));
    let epoch = world.wall().as_unix_millis() - params.lease.as_millis() as u64 - 2000;
    let fields = NoteFields { id: world.id(expiring), epoch, generation: None, ..fields.unwrap() };
    let note = world.pki().note(&world.scalar(expiring), fields);
    let records = Bundle::of(note.id()).certificate(world.certificate(expiring)).note(&note);
    for attacker in &attackers {
        world.send_records_to_all(*attacker, std::slice::from_ref(&records));
    }

    for case in [first_case, second_case] {
        world.corrupt(case.accused, Box::new(Puppet));
        case.send(&mut world);
        world.run_for(params.detection * 2);
    }

    // The victim signs new notes for its peers until their quotas are spent.
    for _ in 0..300 {
        victim_case.send(&mut world);
        world.run_for(s(1));
    }
    let skips = |member: usize| world.member(member).view().is_skippable(&world.id(victim));
    assert!(skips(first_attacker) && !skips(observer) && world.sees_live(first_attacker, victim));

    world.crash(victim);
    world.run_for(params.detection);
    assert!(!world.sees_live(observer, victim));
}

/// The max clock skew follows from the lease.
fn with_short_clock_skew(members: usize, seed: u64) -> World {
    let mut setup = Setup::new(members, seed).rings(35);
    setup.spec.lease = Some(s(800));
    World::converged(setup)
}

/// Signs accusations by `attacker` on up to `count` of the enabled rings on which one of `monitors`
/// precedes `accused`. Looks past the attacker, unless it is itself the monitor.
fn accuse_on_rings_of(
    world: &mut World,
    attacker: usize,
    accused: usize,
    monitors: &[usize],
    count: usize,
) -> Bundle {
    let mask = world.sees(attacker, accused).unwrap().mask;
    let is_target = |ring: &u8| {
        let mut predecessors = (1..).map(|steps| world.along(*ring, accused, -steps));
        let monitor = predecessors.find(|member| *member != attacker || monitors == [attacker]);
        monitor.is_some_and(|monitor| monitors.contains(&monitor))
    };
    let rings = Vec::from_iter(mask.rings().filter(is_target).take(count));

    let mut bundle = Bundle::of(world.id(accused));
    for ring in rings {
        bundle = bundle.accusation(&world.accuse(attacker, accused, ring));
    }
    bundle
}

/// Attacks a rack in each world that `start` creates from a size and a seed, and asserts that the
/// survivors still detect the crash of the whole rack.
fn attack_rack_then_crash_it(start: impl Fn(usize, u64) -> World) {
    let (attacker, survivors, rack) = (0, [1, 2], 3..10);
    for seed in sample(1, 1..=6) {
        let mut world = start(rack.end, seed);
        world.run_for(s(20));
        let mute = adversary::strategy("mute-monitor").unwrap();
        world.corrupt_all(mute, &[attacker], &Default::default()).unwrap();

        for _ in 0..6 {
            // Each valid accusation goes to everybody but the accused.
            for accused in 1..rack.end {
                let valid = [accuse_on_rings_of(&mut world, attacker, accused, &[attacker], 1)];
                for to in (1..rack.end).filter(|to| *to != accused) {
                    world.send_records(attacker, to, &valid);
                }
            }

            // The rack is then accused on the rings of its outside monitors.
            for _ in 0..3 {
                world.run_for(s(11) / 10);
                for accused in rack.clone() {
                    let invalid =
                        accuse_on_rings_of(&mut world, attacker, accused, &survivors, usize::MAX);
                    world.send_records(attacker, accused, &[invalid]);
                }
            }
            world.run_for(s(2));
        }
        assert!(rack.clone().any(|member| world.own_mask(member).unwrap().count() < 35));

        for member in 0..rack.end {
            world.renew_certificate(member, s(86_400));
        }
        world.run_for(s(30));

        for member in rack.clone() {
            world.crash(member);
        }
        world.run_for(world.params().detection * 2);
        for observer in survivors {
            let still_live = rack.clone().find(|member| world.sees_live(observer, *member));
            assert_eq!(still_live, None, "seed {seed}");
        }
    }
}

/// Attackers must not use parked accusations to skip one victim, and force the member behind it to
/// rebut forever.
#[test]
#[ignore = "slow; run by .ci/run"]
fn r4_parked_accusations_do_not_prolong_rebuttals() {
    let (attackers, correct) = ([0, 1], 2..10);
    for seed in 1..=3 {
        let mut world = converged(correct.end, 35, seed);
        let total = |world: &World| correct.clone().map(|member| notes(world, member)).sum::<u64>();

        let mut totals = Vec::new();
        for round in 0..400 {
            for accused in correct.clone() {
                let mut bundle = Bundle::of(world.id(accused));
                for ring in world.sees(0, accused).unwrap().mask.rings() {
                    let predecessors = (1..).map(|steps| world.along(ring, accused, -steps));
                    let (skipped, accuser) = predecessors
                        .enumerate()
                        .find(|(_, member)| attackers.contains(member))
                        .unwrap();

                    // The valid accusations are spent slowly.
                    if skipped > 0 || round % 35 == usize::from(ring) {
                        bundle = bundle.accusation(&world.accuse(accuser, accused, ring));
                    }
                }
                world.send_records_to_all(attackers[round % 2], &[bundle]);
            }
            world.run_for(s(1) / 4);
            totals.push(total(&world));
        }

        // Only valid accusations are rebutted, and one note may rebut two.
        let pairs = correct.clone().flat_map(|member| (0..35).map(move |ring| (member, ring)));
        let valid =
            pairs.filter(|(member, ring)| attackers.contains(&world.along(*ring, *member, -1)));
        assert!(
            totals[280] >= valid.count() as u64 / 2 && totals[399] == totals[280],
            "seed {seed}: {totals:?}"
        );
    }
}
