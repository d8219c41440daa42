//! R3: Byzantine members cannot force a correct member to rebut forever, however they try to get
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

/// Withholds the member's own notes, so that only notes injected by the test are sent.
#[derive(Debug)]
struct Puppet;

impl Interceptor for Puppet {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        let Message::Frame(_, frame) = message else { return true };
        let own = |bundle: &Bundle| bundle.id == ctx.id && bundle.note.is_some();
        !read_records(frame).is_some_and(|bundles| bundles.iter().any(own))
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
    let counters = world.member(member).counters();
    counters.signed - counters.accusations - counters.answer_batches
}

#[test]
fn r3_flapping_attacker_does_not_regain_its_ring() {
    let mut world = converged(20, 7, 1);
    let (victim, ring) = (3, 2);
    let (near, far) = (world.along(ring, victim, -1), world.along(ring, victim, -2));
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
    assert_eq!(world.removals(Mono(0)), []);
}

/// Placement of attackers around a victim. On two rings, an attacker directly precedes the victim.
/// On a third ring, two attackers precede it. On a fourth ring, an attacker precedes the victim's
/// correct predecessor, which another attacker can accuse.
struct Placement {
    victim: usize,
    direct: [(u8, usize); 2],
    /// The ring, the attacker directly preceding the victim, and the attacker preceding that one.
    pair: (u8, usize, usize),
    /// The ring, the victim's correct predecessor, and the attacker that skips it. `accuser`
    /// accuses that predecessor.
    skip: (u8, usize, usize),
    accuser: (u8, usize),
}

impl Placement {
    /// Finds a placement in which an attacker directly precedes the victim on at most t rings.
    fn find(world: &World, rings: u8, t: usize) -> Option<Self> {
        let before = |ring, of| world.along(ring, of, -1);
        let all = || 0..rings;
        let ring_sets = all().flat_map(|a| {
            all().flat_map(move |b| all().flat_map(move |c| all().map(move |d| [a, b, c, d])))
        });
        let ring_sets: Vec<_> = ring_sets
            .filter(|[a, b, c, d]| a < b && ![a, b].contains(&c) && ![a, b, c].contains(&d))
            .collect();
        let candidates =
            (0..world.len()).flat_map(|victim| ring_sets.iter().map(move |four| (victim, *four)));
        let placement = |(victim, [a, b, r, q]): (usize, [u8; 4])| {
            let (near, correct) = (before(r, victim), before(q, victim));
            let (far, skipper) = (before(r, near), before(q, correct));
            let direct = [(a, before(a, victim)), (b, before(b, victim))];
            let attackers = [direct[0].1, direct[1].1, near, far, skipper];
            let accuser = all()
                .map(|ring| (ring, before(ring, correct)))
                .find(|(_, attacker)| attackers.contains(attacker))?;
            let against = all().filter(|ring| attackers.contains(&before(*ring, victim))).count();
            let are_linked = [far, skipper, accuser.1]
                .iter()
                .all(|attacker| world.linked(*attacker).contains(&victim));
            let fits = against <= t
                && are_linked
                && !attackers.contains(&correct)
                && !attackers.contains(&victim);
            fits.then_some(Self {
                victim,
                direct,
                pair: (r, near, far),
                skip: (q, correct, skipper),
                accuser,
            })
        };
        candidates.into_iter().find_map(placement)
    }
}

#[test]
fn r3_accusations_that_skip_suspected_members_force_no_rebuttals() {
    let (rings, t) = (7, 3);
    let mut world = converged(30, rings, 1);
    let placement = Placement::find(&world, rings, t).unwrap();
    let Placement { victim, direct, pair: (ring, near, far), skip: (q, correct, skipper), accuser } =
        placement;
    world.corrupt(near, Box::new(Puppet));
    for (ring, attacker) in direct {
        world.accuse_to_all(attacker, victim, ring);
        world.run_for(s(1));
    }
    // The victim receives this accusation before its predecessor can rebut it.
    let accusation = world.accuse(accuser.1, correct, accuser.0);
    world.send_records(accuser.1, victim, &[Bundle::of(world.id(correct)).accusation(&accusation)]);
    world.run_for(s(1) / 50);
    world.accuse_to_all(accuser.1, correct, accuser.0);
    for _ in 0..2 {
        world.run_for(s(1) / 20);
        world.accuse_to_all(skipper, victim, q);
        world.run_for(s(1) / 2);
    }
    assert_eq!(world.own_mask(victim).unwrap().count(), 5, "only valid accusations disable a ring");
    let before = notes(&world, victim);
    for step in 0..400 {
        if step % 10 == 0 {
            // The attacker rebuts but keeps all of its rings enabled, so that it can be accused
            // again.
            let note = world.note(near, 1 + step, |note| note.mask = Mask::all(rings));
            world.send_records_to_all(near, &[Bundle::of(world.id(near)).note(&note)]);
            world.run_for(s(1) / 20);
            world.accuse_to_all(far, near, ring);
        }
        world.accuse_to_all(far, victim, ring);
        world.run_for(s(1) / 10);
    }
    assert!(notes(&world, victim) - before <= 5, "{} notes", notes(&world, victim) - before);
    assert_eq!(world.removals(Mono(0)), []);
}

/// The attacker accuses all members, and then accuses those of one rack on the rings of their
/// monitors outside the rack. If they disabled those rings, they would hide each other's crash.
#[test]
fn r3_attacker_cannot_strip_a_rack_of_its_outside_monitors() {
    attack_rack_then_crash_it(|members, seed| converged(members, 35, seed));
}

/// The same before a late renewal, when views may differ on who has expired.
#[test]
fn r3_attacker_cannot_strip_a_rack_while_certificates_are_close_to_expiry() {
    attack_rack_then_crash_it(|members, seed| {
        let mut world = with_short_clock_skew(members, seed);
        let skew = world.params().max_clock_skew;
        (0..members).for_each(|member| world.renew_certificate(member, skew * 8));
        world.run_for(skew * 7);
        world
    });
}

/// One attacker parks an accusation against a correct member. A second keeps leaving and returning, so that
/// the member behind them would keep disabling and re-enabling a ring.
#[test]
fn r3_old_parked_accusation_does_not_force_endless_notes() {
    let (accuser, puppet, mut placements) = (0, 1, 0);
    for seed in 1..=6 {
        let mut world = converged(20, 35, seed);
        // The rings on which the accuser skips the puppet and one correct member, that member, and the accused.
        let skips = Vec::from_iter((0..35).filter_map(|ring| {
            let [a, b, accused] = [1, 2, 3].map(|steps| world.along(ring, accuser, steps));
            [a, b].contains(&puppet).then(|| (ring, a + b - puppet, accused))
        }));
        let direct = |member| (0..35).find(|ring| world.along(*ring, member, -1) == accuser);
        let mut pairs = skips.iter().flat_map(|a| skips.iter().map(move |b| (*a, *b)));
        let Some((accusations, ring, victim)) = pairs.find_map(|(first, second)| {
            let ((parked, skipped, doubted), (ring, between, victim)) = (first, second);
            let accusations =
                [(puppet, direct(puppet)?), (skipped, direct(skipped)?), (doubted, parked)];
            (between == doubted && victim != skipped).then_some((accusations, ring, victim))
        }) else {
            continue;
        };
        placements += 1;
        world.corrupt(puppet, Box::new(Puppet));
        world.mark_byzantine(accuser);
        let accuse = |world: &mut World, accused, ring| {
            let bundle =
                Bundle::of(world.id(accused)).accusation(&world.accuse(accuser, accused, ring));
            world.send_records(accuser, victim, &[bundle]);
        };
        accusations.into_iter().for_each(|(accused, ring)| accuse(&mut world, accused, ring));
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
        assert_eq!(totals[20], totals[29], "seed {seed}: {totals:?}");
    }
    assert!(placements > 0);
}

/// An attacker's lease has expired everywhere but at two members with slow clocks. Accusations that skip it
/// make a second attacker skippable everywhere else, then a third, and then one of those two members. The other
/// has no reason to test it, and so depends on monitors for which it is skippable.
#[test]
fn r5_crash_is_detected_although_views_disagree_on_who_is_skippable() {
    let (members, expiring) = (30, 30);
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(members, 1).rings(35) });
    let rings = |first: usize, second: usize| {
        Vec::from_iter((0..35).filter(|ring| world.along(*ring, first, 1) == second))
    };
    // Three accusations against a member that all skip `skipped`, so that R6 adds no others.
    let across = |skipped: usize| {
        (0..members).filter_map(move |accused| {
            let rings = rings(skipped, accused);
            Some((accused, skipped, rings.get(..3)?.to_vec()))
        })
    };
    let accusers = |(_, skipped, rings): &(usize, usize, Vec<u8>)| {
        Vec::from_iter(rings.iter().map(|ring| (world.along(*ring, *skipped, -1), *ring)))
    };
    let pairs = across(expiring).flat_map(|a| across(a.0).map(move |b| (a.clone(), b)));
    let mut chains = pairs.flat_map(|(a, b)| across(b.0).map(move |c| [a.clone(), b.clone(), c]));
    let placement = chains.find_map(|chain| {
        let chain = chain.map(|step| (step.0, accusers(&step)));
        let [second, third, victim] = [0, 1, 2].map(|at| chain[at].0);
        let accusers = chain.iter().flat_map(|(_, accusers)| accusers).map(|(accuser, _)| *accuser);
        let attackers = Vec::from_iter(accusers.chain([second, third]));
        let is_apart = |it: &usize| !attackers.contains(it) && rings(*it, expiring).is_empty();
        let observer =
            (0..members).filter(is_apart).find(|it| *it != victim && rings(*it, victim).is_empty());
        let is_usable = is_apart(&victim) && !attackers.contains(&expiring);
        Some((chain.clone(), attackers.clone(), observer.filter(|_| is_usable)?))
    });
    let ([second, third, (victim, accusers)], attackers, observer) = placement.unwrap();
    attackers.iter().chain([&expiring]).for_each(|it| world.mark_byzantine(*it));
    let (params, relay) = (world.params(), attackers[0]);
    for member in [victim, observer] {
        world.skew(member, -(params.max_clock_skew.as_millis() as i64));
    }
    let mut fields = None;
    world.note(relay, 0, |note| fields = Some(note.clone()));
    let epoch = world.wall().0 - params.lease.as_millis() as u64 - 2000;
    let fields = NoteFields { id: world.id(expiring), epoch, run: None, ..fields.unwrap() };
    let note = world.pki().note(&world.scalar(expiring), fields);
    let records = Bundle::of(note.id()).certificate(world.certificate(expiring)).note(&note);
    attackers.iter().for_each(|it| world.send_records_to_all(*it, std::slice::from_ref(&records)));
    let accuse = |world: &mut World, accused, accusers: &[(usize, u8)]| {
        accusers.iter().for_each(|(accuser, ring)| world.accuse_to_all(*accuser, accused, *ring));
    };
    for (puppet, accusers) in [second, third] {
        world.corrupt(puppet, Box::new(Puppet));
        accuse(&mut world, puppet, &accusers);
        world.run_for(params.detection * 2);
    }
    // The victim signs new notes for its peers until their quotas are spent.
    for _ in 0..300 {
        accuse(&mut world, victim, &accusers);
        world.run_for(s(1));
    }
    let skips = |member: usize| world.member(member).view().is_skippable(&world.id(victim));
    assert!(skips(relay) && !skips(observer) && world.sees_live(relay, victim));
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

fn attack_rack_then_crash_it(start: impl Fn(usize, u64) -> World) {
    let (attacker, survivors, rack) = (0, [1, 2], 3..10);
    for seed in 1..=6 {
        let mut world = start(rack.end, seed);
        world.run_for(s(20));
        let mute = adversary::strategy("mute-monitor").unwrap();
        world.corrupt_all(mute, &[attacker], &Default::default()).unwrap();
        let accusations = |world: &mut World, accused: usize, monitors: &[usize], count: usize| {
            let mask = world.sees(attacker, accused).unwrap().mask;
            let is_target = |ring: &u8| {
                let mut before = (1..).map(|steps| world.along(*ring, accused, -steps));
                before
                    .find(|it| *it != attacker || monitors == [attacker])
                    .is_some_and(|it| monitors.contains(&it))
            };
            let rings = Vec::from_iter(mask.rings().filter(is_target).take(count)).into_iter();
            [rings.fold(Bundle::of(world.id(accused)), |bundle, ring| {
                bundle.accusation(&world.accuse(attacker, accused, ring))
            })]
        };
        for _ in 0..6 {
            for accused in 1..rack.end {
                let valid = accusations(&mut world, accused, &[attacker], 1);
                (1..rack.end)
                    .filter(|to| *to != accused)
                    .for_each(|to| world.send_records(attacker, to, &valid));
            }
            for _ in 0..3 {
                world.run_for(s(11) / 10);
                for accused in rack.clone() {
                    let invalid = accusations(&mut world, accused, &survivors, usize::MAX);
                    world.send_records(attacker, accused, &invalid);
                }
            }
            world.run_for(s(2));
        }
        assert!(rack.clone().any(|member| world.own_mask(member).unwrap().count() < 35));
        (0..rack.end).for_each(|member| world.renew_certificate(member, s(86_400)));
        world.run_for(s(30));
        rack.clone().for_each(|member| world.crash(member));
        world.run_for(world.params().detection * 2);
        for observer in survivors {
            assert_eq!(rack.clone().find(|it| world.sees_live(observer, *it)), None, "seed {seed}");
        }
    }
}

/// Attackers must not use parked accusations to skip one victim, and force the member behind it to rebut
/// forever.
#[test]
#[ignore = "slow; run by .ci/run"]
fn r3_parked_accusations_do_not_prolong_rebuttals() {
    let (attackers, correct) = ([0, 1], 2..10);
    for seed in 1..=3 {
        let mut world = converged(correct.end, 35, seed);
        let total = |world: &World| correct.clone().map(|member| notes(world, member)).sum::<u64>();
        let mut totals = Vec::new();
        for round in 0..400 {
            for accused in correct.clone() {
                let mut bundle = Bundle::of(world.id(accused));
                for ring in world.sees(0, accused).unwrap().mask.rings() {
                    let before = (1..).map(|steps| world.along(ring, accused, -steps));
                    let (skipped, accuser) =
                        before.enumerate().find(|(_, it)| attackers.contains(it)).unwrap();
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
