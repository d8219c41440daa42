//! R3: Byzantine members cannot make a correct one answer for ever, whatever they do to get its rings enabled
//! again.

use super::{converged, s};
use ifrit_core::{id::MemberId, mask::Mask, time::Mono};
use ifrit_sim::{
    World,
    wire::{Bundle, read_records},
    world::{AdversaryCtx, Interceptor, Message},
};

/// Sends only those notes of its own that the test writes for it.
#[derive(Debug)]
struct Puppet;

impl Interceptor for Puppet {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        let Message::Frame(_, frame) = message else { return true };
        let own = |bundle: &Bundle| bundle.id == ctx.id && bundle.note.is_some();
        !read_records(frame).is_some_and(|bundles| bundles.iter().any(own))
    }
}

/// Sends the next note of the puppet to all its peers.
fn says(world: &mut World, puppet: usize, above: u64, degraded: bool) {
    let note = world.note(puppet, above, |note| (note.degraded, note.answers) = (degraded, true));
    world.send_records_to_all(puppet, &[Bundle::of(world.id(puppet)).note(&note)]);
}

/// How many notes a member has issued.
fn notes(world: &World, member: usize) -> u64 {
    let counters = world.member(member).counters();
    counters.signed - counters.accusations
}

#[test]
fn r3_a_liar_that_comes_and_goes_gets_its_ring_back_once() {
    let mut world = converged(20, 7, 1);
    let (victim, ring) = (3, 2);
    let (near, far) = (world.along(ring, victim, -1), world.along(ring, victim, -2));
    [near, far].into_iter().for_each(|liar| world.corrupt(liar, Box::new(Puppet)));
    let before = notes(&world, victim);
    for round in 0..120 {
        // It becomes degraded and recovers, so the closest predecessor that is not out changes each time.
        says(&mut world, near, round + 1, round % 2 == 0);
        world.run_for(s(1) / 20);
        [near, far].into_iter().for_each(|liar| world.accuse_to_all(liar, victim, ring));
        world.run_for(s(1) / 2);
    }
    assert!(notes(&world, victim) - before <= 5, "{} notes", notes(&world, victim) - before);
    assert_eq!(world.removals(Mono(0)), []);
}

/// Byzantine members around a victim: on two rings directly before it; on a third directly before another
/// Byzantine one; on a fourth before a correct member, which yet another one may accuse.
struct Plot {
    victim: usize,
    direct: [(u8, usize); 2],
    /// The ring, the Byzantine member directly before the victim, and the one before that.
    pair: (u8, usize, usize),
    /// The ring, the correct member directly before the victim, the Byzantine one before that, and the
    /// accuser of the correct one.
    over: (u8, usize, usize),
    accuser: (u8, usize),
}

impl Plot {
    /// A plot in which a Byzantine member is directly before the victim on at most t rings.
    fn find(world: &World, rings: u8, t: usize) -> Option<Self> {
        let before = |ring, of| world.along(ring, of, -1);
        let all = || 0..rings;
        let fours = all()
            .flat_map(|a| all().flat_map(move |b| all().flat_map(move |c| all().map(move |d| [a, b, c, d]))));
        let fours: Vec<_> =
            fours.filter(|[a, b, c, d]| a < b && ![a, b].contains(&c) && ![a, b, c].contains(&d)).collect();
        let plots = (0..world.len()).flat_map(|victim| fours.iter().map(move |four| (victim, *four)));
        let plot = |(victim, [a, b, r, q]): (usize, [u8; 4])| {
            let (near, correct) = (before(r, victim), before(q, victim));
            let (far, over) = (before(r, near), before(q, correct));
            let direct = [(a, before(a, victim)), (b, before(b, victim))];
            let liars = [direct[0].1, direct[1].1, near, far, over];
            let accuser =
                all().map(|ring| (ring, before(ring, correct))).find(|(_, liar)| liars.contains(liar))?;
            let against = all().filter(|ring| liars.contains(&before(*ring, victim))).count();
            let told = [far, over, accuser.1].iter().all(|liar| world.linked(*liar).contains(&victim));
            let fits = against <= t && told && !liars.contains(&correct) && !liars.contains(&victim);
            fits.then_some(Self { victim, direct, pair: (r, near, far), over: (q, correct, over), accuser })
        };
        plots.into_iter().find_map(plot)
    }
}

#[test]
fn r3_with_no_ring_free_answers_end_too() {
    let (rings, t) = (7, 3);
    let mut world = converged(30, rings, 1);
    let plot = Plot::find(&world, rings, t).unwrap();
    let Plot { victim, direct, pair: (ring, near, far), over: (q, correct, over), accuser } = plot;
    world.corrupt(near, Box::new(Puppet));
    for (ring, liar) in direct {
        world.accuse_to_all(liar, victim, ring);
        world.run_for(s(1));
    }
    // The victim gets this before the answer.
    let accusation = world.accuse(accuser.1, correct, accuser.0);
    world.send_records(accuser.1, victim, &[Bundle::of(world.id(correct)).accusation(&accusation)]);
    world.run_for(s(1) / 50);
    world.accuse_to_all(accuser.1, correct, accuser.0);
    for _ in 0..2 {
        world.run_for(s(1) / 20);
        world.accuse_to_all(over, victim, q);
        world.run_for(s(1) / 2);
    }
    assert_eq!(world.own_mask(victim).unwrap().count(), 4, "no ring is free");
    let before = notes(&world, victim);
    for step in 0..400 {
        if step % 10 == 0 {
            // It answers the accusation and keeps its rings, so it can be accused again.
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
