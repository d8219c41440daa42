//! Which accusations an observer keeps, and when they make a member skippable (R3, R5).

use super::{isolated::Harness, ms, s, without_audits};
use ifrit_core::{MemberId, internals::FRAME_HELLO, records::Note, view::State};
use ifrit_sim::{
    Setup, World,
    wire::{Bundle, read_records},
    world::{AdversaryCtx, Interceptor, Message},
};

/// Three members m, a and b, where m directly precedes a on one ring and b on another, and a and b
/// each directly precede the other on some ring.
struct Cycle {
    members: [usize; 3],
    /// Accusations as (ring, accuser, accused): against m; against a and b, skipping m; against a,
    /// skipping b; against b, skipping a.
    accusations: [(u8, usize, usize); 5],
}

fn find_cycle(world: &World, observer: usize, rings: u8) -> Option<Cycle> {
    let orders: Vec<_> = (0..rings).map(|ring| world.ring(ring)).collect();
    let before = |ring: u8, of: usize, steps: usize| {
        let order = &orders[usize::from(ring)];
        let position = order.iter().position(|node| *node == of)?;
        Some(order[(position + order.len() - steps) % order.len()])
    };
    // The observer must not be an accuser.
    let far = |of: usize| {
        (0..rings).all(|ring| (1..=3).all(|steps| before(ring, of, steps) != Some(observer)))
    };
    let others: Vec<_> = (0..world.len()).filter(|node| *node != observer && far(*node)).collect();
    // The accuser skips `skipped`, which directly precedes `accused`.
    let skipping = |skipped: usize, accused: usize| {
        let ring = (0..rings).find(|ring| before(*ring, accused, 1) == Some(skipped))?;
        Some((ring, before(ring, accused, 2)?, accused))
    };
    let triple = |m: usize, a: usize, b: usize| {
        let accusations = [
            (0, before(0, m, 1)?, m),
            skipping(m, a)?,
            skipping(m, b)?,
            skipping(b, a)?,
            skipping(a, b)?,
        ];
        let one_ring_each =
            accusations[1].0 != accusations[3].0 && accusations[2].0 != accusations[4].0;
        one_ring_each.then_some(Cycle { members: [m, a, b], accusations })
    };
    let pairs =
        others.iter().flat_map(|m| others.iter().map(move |a| (*m, *a))).filter(|(m, a)| m != a);
    pairs
        .flat_map(|(m, a)| others.iter().map(move |b| (m, a, *b)))
        .filter(|(m, a, b)| m != b && a != b)
        .find_map(|(m, a, b)| triple(m, a, b))
}

/// Two members become skippable through accusations that skip a third. When the third
/// member returns, the remaining accusations form a cycle, which keeps neither skippable.
#[test]
fn r3_cycle_keeps_no_member_skippable() {
    let try_seed = |seed| {
        let world = World::new(Setup::new(20, seed).rings(7));
        Some((seed, find_cycle(&world, Harness::OBSERVER, 7)?))
    };
    let (seed, Cycle { members: [m, a, b], accusations }) =
        (1..200).find_map(try_seed).expect("no seed produces a cycle");
    let mut harness = Harness::new(20, seed, &[m, a, b]);
    let span = harness.world.params().rebuttal_timeout + ms(500);
    harness.send_accusation(accusations[0]);
    harness.world.run_for(span);
    assert!(harness.is_skippable(m), "first member is not skippable");

    for accusation in &accusations[1..] {
        harness.send_accusation(*accusation);
    }
    // An accusation that skips a member may start ageing late (R5).
    harness.world.run_for(span + harness.world.params().gossip_time * 4);
    assert!(
        [a, b].iter().all(|node| harness.is_skippable(*node)),
        "dependent members are not skippable",
    );

    let back = harness.world.note(m, 1, |_| {});
    harness.send_note(m, &back);
    assert!(
        ![a, b].iter().any(|node| harness.is_skippable(*node)),
        "a cycle keeps a member skippable",
    );
}

/// Of two accusers on the same ring, the closer one wins regardless of arrival order.
#[test]
fn r3_closer_accuser_is_kept() {
    let mut harness = Harness::new(20, 1, &[3]);
    let (closest, farther) = (harness.before(2, 3, 1), harness.before(2, 3, 2));
    harness.send_accusation((0, harness.before(0, closest, 1), closest));
    harness.send_accusation((2, closest, 3));
    harness.send_accusation((2, farther, 3));
    let kept = harness.explain(3).suspicion.accusations;
    let kept: Vec<_> =
        kept.iter().map(|charge| harness.world.index(&charge.accusation.accuser)).collect();
    assert!(kept == [closest], "expected {closest} to win over {farther}, but kept {kept:?}");
}

/// The rebuttal timeout is the same everywhere, however short an observer's round trips are.
#[test]
fn r5_timeout_does_not_depend_on_round_trips() {
    let mut harness = Harness::new(20, 1, &[3]);
    harness.world.run_for(s(5));
    harness.send_accusation((0, harness.before(0, 3, 1), 3));
    let fires = harness.explain(3).suspicion.deadline.expect("no timer is running");
    let left = fires.since(harness.world.clocks(Harness::OBSERVER).mono);
    assert!(left > harness.world.params().patience, "timer fires after only {left:?}");
}

/// A rebuttal that is still queued by the rate limiter when the timer expires is processed
/// first.
#[test]
fn r5_queued_rebuttal_precedes_the_timeout() {
    let mut harness = Harness::new(20, 1, &[3]);
    let mut notes: Vec<Note> =
        (0..8).map(|tag| harness.world.note(3, 1, |note| note.tags = vec![tag])).collect();
    let rebuttal = harness.world.note(3, 2, |_| {});
    notes.sort_by_key(|note| *note.hash());
    harness.send_note(3, &notes[0]);
    harness.send_accusation((0, harness.before(0, 3, 1), 3));
    let fires = harness.explain(3).suspicion.deadline.expect("no timer is running");
    harness.world.run_for(fires.since(harness.world.clocks(Harness::OBSERVER).mono) - ms(14));
    // Exhaust the rate limit with same-epoch notes, none of which is stored, then send the
    // rebuttal.
    let id = harness.world.id(3);
    let bundles: Vec<_> =
        notes[1..].iter().chain([&rebuttal]).map(|note| Bundle::of(id).note(note)).collect();
    harness.send_each(&bundles);
    assert!(
        harness.sees(3).state == State::Accused && !harness.is_skippable(3),
        "bucket is not empty, or the timer fired early",
    );
    assert!(!harness.becomes_skippable(3, s(1)), "timer fired although the rebuttal was queued");
}

/// A rebuttal cancels the timer.
#[test]
fn r5_rebuttal_cancels_the_timeout() {
    let mut harness = Harness::new(20, 1, &[3]);
    harness.send_accusation((0, harness.before(0, 3, 1), 3));
    let rebuttal = harness.world.note(3, 1, |_| {});
    harness.send_note(3, &rebuttal);
    let span = harness.world.params().rebuttal_timeout * 2;
    assert!(!harness.becomes_skippable(3, span), "timer fired after the rebuttal");
}

/// A member that has just signed a note gets extra time, because rate limits may delay its next
/// one.
#[test]
fn r5_accusation_ages_later_after_a_note() {
    let mut harness = Harness::new(20, 1, &[3]);
    let note = harness.world.note(3, 1, |_| {});
    harness.send_note(3, &note);
    harness.send_accusation((0, harness.before(0, 3, 1), 3));
    let params = harness.world.params();
    let span = params.rebuttal_timeout + params.gossip_time / 2;
    assert!(!harness.becomes_skippable(3, span), "accusation aged immediately");
    assert!(harness.becomes_skippable(3, params.gossip_time), "accusation never aged");
}

/// A skipped member that keeps signing notes may look live to the accused, so an accusation that
/// skips it ages only once it stops.
#[test]
fn r5_notes_of_a_skipped_member_restart_the_timeout() {
    let world = without_audits(20, 1);
    let ring = (0..7)
        .find(|ring| {
            [-1, -2].iter().all(|steps| world.along(*ring, 3, *steps) != Harness::OBSERVER)
        })
        .expect("the observer precedes the accused on every ring");
    let (near, far) = (world.along(ring, 3, -1), world.along(ring, 3, -2));
    let mut harness = Harness::new(20, 1, &[3, near]);
    let params = harness.world.params();
    let span = params.note_spread * 2 + params.rebuttal_timeout + s(1);
    for round in 1..=span.as_secs() + 1 {
        let note = harness.world.note(near, round, |note| note.leaving = true);
        harness.send_note(near, &note);
        if round == 1 {
            harness.send_accusation((ring, far, 3));
        }
        assert!(!harness.becomes_skippable(3, s(1)), "accusation kept its age");
    }
    assert!(harness.becomes_skippable(3, span), "accusation never aged");
}

/// The time for which the observer was paused does not count, because the rebuttal may be in its
/// backlog.
#[test]
fn r5_accusation_does_not_age_during_a_pause() {
    let mut harness = Harness::new(20, 1, &[3]);
    harness.send_accusation((0, harness.before(0, 3, 1), 3));
    let span = harness.world.params().gossip_time * 3;
    harness.world.pause(Harness::OBSERVER, span);
    assert!(!harness.becomes_skippable(3, span + ms(100)), "accusation aged during the pause");
}

/// Sends a newcomer the victim's records with an accusation, then trickles other members' records
/// in order to remain a contact.
#[derive(Debug)]
struct TricklingContact {
    newcomer: MemberId,
    victim: MemberId,
    /// The members whose records are sent, one at a time.
    others: Vec<MemberId>,
    started: bool,
}

impl Interceptor for TricklingContact {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let is_hello = |frame: &[u8]| {
            frame.first() == Some(&FRAME_HELLO)
                || read_records(frame).is_some_and(|bundles| bundles.len() == 1)
        };
        to != self.newcomer || !matches!(message, Message::Frame(_, frame) if !is_hello(frame))
    }

    /// Hides the newcomer's frames from the core, so that the core does not announce the newcomer.
    fn on_receive(
        &mut self,
        _: &mut AdversaryCtx<'_>,
        from: MemberId,
        message: Message<'_>,
    ) -> bool {
        from != self.newcomer || matches!(message, Message::Datagram(_))
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + ms(500));
        if !ctx.peers.contains(&self.newcomer) {
            return;
        }
        let next = if std::mem::replace(&mut self.started, true) {
            self.others.pop()
        } else {
            Some(self.victim)
        };
        let Some(mut bundle) = next.and_then(|id| ctx.records_of(&id)) else { return };
        if bundle.id == self.victim {
            bundle.accusations.extend(
                ctx.accuse(self.victim, 0).map(|accusation| accusation.signed().bytes().to_vec()),
            );
        }
        ctx.send_records(self.newcomer, &[bundle]);
    }
}

/// An incomplete view may lack the members between an accuser and its victim, so accusations do
/// not age in it.
#[test]
fn r5_accusation_does_not_age_before_the_join() {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(20, 1).rings(7) });
    let (newcomer, victim, contact) = (20, 1, world.along(0, 1, -2));
    let between = world.along(0, victim, -1);
    let others = (2..20).filter(|node| ![between, contact].contains(node));
    let others = others.map(|node| world.id(node)).collect();
    let (newcomer_id, victim_id) = (world.id(newcomer), world.id(victim));
    let attacker =
        TricklingContact { newcomer: newcomer_id, victim: victim_id, others, started: false };
    world.corrupt(contact, Box::new(attacker));
    world.set_seeds(newcomer, vec![contact]);
    // The newcomer would otherwise probe the members that it learns of, and complete its view from
    // them.
    for member in (0..20).filter(|member| *member != contact) {
        world.net.conditions.cut(newcomer, member);
    }
    world.start(newcomer);
    world.run_for(world.params().gossip_time * 5);
    assert!(
        !world.member(newcomer).view().joined(),
        "newcomer joined with only the attacker's records",
    );

    let view = world.member(newcomer).view();
    let seen = view.suspicion(&victim_id).expect("newcomer does not know the victim");
    assert!(
        seen.accusations.iter().any(|charge| charge.valid),
        "no valid accusation against the victim",
    );
    assert!(!view.is_skippable(&victim_id), "victim is skippable in the newcomer's view");
}
