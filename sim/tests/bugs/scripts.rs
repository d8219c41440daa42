//! Scripts for bugs that no scenario triggers by chance. Each script applies one stimulus to a
//! small network and checks the result.

use crate::isolated::{Harness, converged, garbled, ms, s};
use crate::names::Bug;
use ifrit_core::{
    Command, MemberId, Mono, Notification,
    internals::{FRAME_ANNOUNCE, FRAME_HELLO, FRAME_REDIRECT, FRAME_SYNC_REQUEST},
    records::{self, Mask, Note},
    view::State,
};
use ifrit_sim::{
    Setup, World,
    wire::{Bundle, read_records},
    world::{AdversaryCtx, Interceptor, Message},
};
use std::sync::{Arc, Mutex};

pub(crate) type Script = fn() -> Result<(), String>;

pub(crate) const SCRIPTS: &[(Bug, &str, Script)] = &[
    (Bug::Circle, "cycle", cycle),
    (Bug::LastAccuser, "two_accusers", two_accusers),
    (Bug::UnanswerableDisables, "no_rebuttal_needed", no_rebuttal_needed),
    (Bug::ExtraRing, "more_than_t_rings", more_than_t_rings),
    (Bug::SlowAnswer, "repeated_accusations", repeated_accusations),
    (Bug::OwnGossipTime, "fast_network", fast_network),
    (Bug::FireFirst, "queued_rebuttal", queued_rebuttal),
    (Bug::TimerSurvives, "rebutted_in_time", rebutted_in_time),
    (Bug::AgesAtOnce, "accused_after_note", accused_after_note),
    (Bug::AgesStand, "skipped_member_signs_notes", skipped_member_signs_notes),
    (Bug::DatesDecide, "future_note", future_note),
    (Bug::LateFires, "paused_observer", paused_observer),
    (Bug::AgesBeforeJoin, "trickling_contact", trickling_contact),
    (Bug::NoLinkNoMiss, "crash_without_links", crash_without_links),
    (Bug::DownUntold, "down_and_pinging", down_and_pinging),
    (Bug::AccusationsFirst, "push_order", push_order),
    (Bug::PastLease, "expired_lease", expired_lease),
    (Bug::FailedBody, "garbage", garbage),
    (Bug::GarbageSpends, "garbage", garbage),
    (Bug::Redials, "redial_rate", redial_rate),
    (Bug::FirstOfEpoch, "two_notes", two_notes),
    (Bug::NewsCharged, "productive_syncs", productive_syncs),
    (Bug::AnyKey, "different_key", different_key),
    (Bug::NoJump, "foreign_note", foreign_note),
];

pub(crate) fn check(condition: bool, message: impl Into<String>) -> Result<(), String> {
    if condition { Ok(()) } else { Err(message.into()) }
}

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

/// R3: two members become skippable through accusations that skip a third. When the third
/// member returns, the remaining accusations form a cycle, which keeps neither skippable.
fn cycle() -> Result<(), String> {
    let try_seed = |seed| {
        let world = World::new(Setup::new(20, seed).rings(7));
        Some((seed, find_cycle(&world, Harness::OBSERVER, 7)?))
    };
    let (seed, Cycle { members: [m, a, b], accusations }) =
        (1..200).find_map(try_seed).ok_or("no seed produces a cycle")?;
    let mut harness = Harness::new(20, seed, &[m, a, b]);
    let span = harness.world.params().rebuttal_timeout + ms(500);
    harness.send_accusation(accusations[0]);
    harness.world.run_for(span);
    check(harness.is_skippable(m), "first member is not skippable")?;
    for accusation in &accusations[1..] {
        harness.send_accusation(*accusation);
    }
    // An accusation that skips a member may start ageing late (R5).
    harness.world.run_for(span + harness.world.params().gossip_time * 4);
    check(
        [a, b].iter().all(|node| harness.is_skippable(*node)),
        "dependent members are not skippable",
    )?;
    let back = harness.world.note(m, 1, |_| {});
    harness.send_note(m, &back);
    check(
        ![a, b].iter().any(|node| harness.is_skippable(*node)),
        "a cycle keeps a member skippable",
    )
}

/// R3: of two accusers on the same ring, the closer one wins regardless of arrival order.
fn two_accusers() -> Result<(), String> {
    let mut harness = Harness::new(20, 1, &[3]);
    let (closest, farther) = (harness.before(2, 3, 1), harness.before(2, 3, 2));
    harness.send_accusation((0, harness.before(0, closest, 1), closest));
    harness.send_accusation((2, closest, 3));
    harness.send_accusation((2, farther, 3));
    let kept = harness.explain(3).suspicion.accusations;
    let kept: Vec<_> =
        kept.iter().map(|charge| harness.world.index(&charge.accusation.accuser)).collect();
    check(kept == [closest], format!("expected {closest} to win over {farther}, but kept {kept:?}"))
}

/// R4: an accusation that skips live, unaccused members needs no rebuttal and does not disable any
/// ring.
fn no_rebuttal_needed() -> Result<(), String> {
    let mut world = converged(20, 1);
    let (far, sender) = (world.along(2, 3, -3), world.along(1, 3, 1));
    for round in 0..3 {
        let accusation = world.accuse(far, 3, 2);
        world.send_records(sender, 3, &[Bundle::of(world.id(3)).accusation(&accusation)]);
        world.run_for(s(1));
        world.command(3, Command::SetTags(vec![round])).map_err(|refused| refused.to_string())?;
        world.run_for(s(5));
    }
    let mask = world.own_mask(3).ok_or("member is not running")?;
    check(mask.count() == 7, format!("rings were disabled: {mask:?}"))?;
    check(world.member(3).counters().rebuttals == 0, "member rebutted unnecessarily")
}

/// R4: no more rings are disabled than the tolerance allows, regardless of the number of accusers.
fn more_than_t_rings() -> Result<(), String> {
    let mut world = converged(20, 2);
    for _ in 0..10 {
        for ring in 0..5 {
            world.accuse_to_all(world.along(ring, 3, -1), 3, ring);
        }
        world.run_for(s(1));
        let enabled = world.own_mask(3).map(|mask| mask.count());
        check(enabled >= Some(4), format!("only {enabled:?} of 7 rings are enabled"))?;
    }
    Ok(())
}

/// R4: a member that is accused once per gossip time rebuts each accusation within that time.
fn repeated_accusations() -> Result<(), String> {
    let mut world = converged(20, 1);
    for round in 0..5 {
        let before = world.sees(3, 3).ok_or("member is not in its own view")?;
        let ring = before.mask.rings().next().ok_or("no ring is enabled")?;
        world.accuse_to_all(world.along(ring, 3, -1), 3, ring);
        world.run_for(world.params().gossip_time);
        let has_rebutted = world.sees(0, 3).is_some_and(|view| view.epoch > before.epoch);
        check(has_rebutted, format!("accusation {round} was not rebutted within the gossip time"))?;
    }
    Ok(())
}

/// R5: the rebuttal timeout is the same everywhere, however short an observer's round trips are.
fn fast_network() -> Result<(), String> {
    let mut harness = Harness::new(20, 1, &[3]);
    harness.world.run_for(s(5));
    harness.send_accusation((0, harness.before(0, 3, 1), 3));
    let fires = harness.explain(3).suspicion.deadline.ok_or("no timer is running")?;
    let left = fires.since(harness.world.clocks(Harness::OBSERVER).mono);
    check(left > harness.world.params().patience, format!("timer fires after only {left:?}"))
}

/// R5: a rebuttal that is still queued by the rate limiter when the timer expires is processed
/// first.
fn queued_rebuttal() -> Result<(), String> {
    let mut harness = Harness::new(20, 1, &[3]);
    let mut notes: Vec<Note> =
        (0..8).map(|tag| harness.world.note(3, 1, |note| note.tags = vec![tag])).collect();
    let rebuttal = harness.world.note(3, 2, |_| {});
    notes.sort_by_key(|note| *note.hash());
    harness.send_note(3, &notes[0]);
    harness.send_accusation((0, harness.before(0, 3, 1), 3));
    let fires = harness.explain(3).suspicion.deadline.ok_or("no timer is running")?;
    harness.world.run_for(fires.since(harness.world.clocks(Harness::OBSERVER).mono) - ms(14));
    // Exhaust the rate limit with same-epoch notes, none of which is stored, then send the
    // rebuttal.
    let id = harness.world.id(3);
    let bundles: Vec<_> =
        notes[1..].iter().chain([&rebuttal]).map(|note| Bundle::of(id).note(note)).collect();
    harness.send_each(&bundles);
    check(
        harness.sees(3).state == State::Accused && !harness.is_skippable(3),
        "bucket is not empty, or the timer fired early",
    )?;
    check(!harness.becomes_skippable(3, s(1)), "timer fired although the rebuttal was queued")
}

/// R5: the time for which the observer was paused does not count, because the rebuttal may be in its
/// backlog.
fn paused_observer() -> Result<(), String> {
    let mut harness = Harness::new(20, 1, &[3]);
    harness.send_accusation((0, harness.before(0, 3, 1), 3));
    let span = harness.world.params().gossip_time * 3;
    harness.world.pause(Harness::OBSERVER, span);
    check(!harness.becomes_skippable(3, span + ms(100)), "accusation aged during the pause")
}

/// R5: a rebuttal cancels the timer.
fn rebutted_in_time() -> Result<(), String> {
    let mut harness = Harness::new(20, 1, &[3]);
    harness.send_accusation((0, harness.before(0, 3, 1), 3));
    let rebuttal = harness.world.note(3, 1, |_| {});
    harness.send_note(3, &rebuttal);
    let span = harness.world.params().rebuttal_timeout * 2;
    check(!harness.becomes_skippable(3, span), "timer fired after the rebuttal")
}

/// R5: a member that has just signed a note gets extra time, because rate limits may delay its next
/// one.
fn accused_after_note() -> Result<(), String> {
    let mut harness = Harness::new(20, 1, &[3]);
    let note = harness.world.note(3, 1, |_| {});
    harness.send_note(3, &note);
    harness.send_accusation((0, harness.before(0, 3, 1), 3));
    let params = harness.world.params();
    let span = params.rebuttal_timeout + params.gossip_time / 2;
    check(!harness.becomes_skippable(3, span), "accusation aged immediately")?;
    check(harness.becomes_skippable(3, params.gossip_time), "accusation never aged")
}

/// R5: a skipped member that keeps signing notes may look live to the accused, so an accusation that
/// skips it ages only once it stops.
fn skipped_member_signs_notes() -> Result<(), String> {
    let world = converged(20, 1);
    let ring = (0..7)
        .find(|ring| {
            [-1, -2].iter().all(|steps| world.along(*ring, 3, *steps) != Harness::OBSERVER)
        })
        .ok_or("the observer precedes the accused on every ring")?;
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
        check(!harness.becomes_skippable(3, s(1)), "accusation kept its age")?;
    }
    check(harness.becomes_skippable(3, span), "accusation never aged")
}

/// R20: a note from the future is accepted, so that its owner cannot choose which clocks reject it.
fn future_note() -> Result<(), String> {
    let mut harness = Harness::new(20, 1, &[3]);
    let epoch = (harness.world.wall() + harness.world.params().max_clock_skew * 2).as_unix_millis();
    let note = harness.world.note(3, 1, |note| note.epoch = epoch);
    harness.send_note(3, &note);
    check(harness.sees(3).epoch == epoch, "future-dated note was rejected")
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

/// R5: an incomplete view may lack the members between an accuser and its victim, so accusations do
/// not age in it.
fn trickling_contact() -> Result<(), String> {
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
    // The newcomer would otherwise probe the members that it learns of, and complete its view from them.
    for member in (0..20).filter(|member| *member != contact) {
        world.net.conditions.cut(newcomer, member);
    }
    world.start(newcomer);
    world.run_for(world.params().gossip_time * 5);
    check(
        !world.member(newcomer).view().joined(),
        "newcomer joined with only the attacker's records",
    )?;
    let view = world.member(newcomer).view();
    let seen = view.suspicion(&victim_id).ok_or("newcomer does not know the victim")?;
    check(
        seen.accusations.iter().any(|charge| charge.valid),
        "no valid accusation against the victim",
    )?;
    check(!view.is_skippable(&victim_id), "victim is skippable in the newcomer's view")
}

/// Closes all links, then crashes.
#[derive(Debug)]
struct CloseAndCrash;

impl Interceptor for CloseAndCrash {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        for peer in ctx.peers {
            ctx.close_link(*peer);
        }
        ctx.crash();
    }
}

/// R1: without a link, a failed dial counts as a failed ping.
fn crash_without_links() -> Result<(), String> {
    let mut world = converged(20, 1);
    world.corrupt(3, Box::new(CloseAndCrash));
    let bound = world.params().detection;
    let detected = world.run_until_condition(bound, |world| world.all_see(3, State::Down));
    check(detected.is_some(), format!("member is not down after {bound:?}"))
}

/// Records, for each pushed frame with accusations, the number of bundles and whether the last one
/// holds an accusation.
#[derive(Debug, Default)]
struct PushRecorder(Arc<Mutex<Vec<(usize, bool)>>>);

impl Interceptor for PushRecorder {
    fn on_receive(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        if let Message::Frame(ifrit_core::Lane::Urgent, frame) = message
            && let Some(bundles) = read_records(frame)
            && bundles.iter().any(|bundle| !bundle.accusations.is_empty())
        {
            let last = bundles.last().is_some_and(|bundle| !bundle.accusations.is_empty());
            self.0.lock().expect("lock is not poisoned").push((bundles.len(), last));
        }
        true
    }
}

/// R7: the records that an accusation depends on are sent before it.
fn push_order() -> Result<(), String> {
    let mut world = converged(20, 1);
    let recorder = PushRecorder::default();
    let frames = Arc::clone(&recorder.0);
    world.corrupt(3, Box::new(recorder));

    // Only recent notes are pushed with an accusation.
    world
        .command(world.along(0, 3, 4), Command::SetTags(b"new".to_vec()))
        .map_err(|refused| refused.to_string())?;
    world.run_for(world.params().gossip_time);
    world.accuse_to_all(world.along(0, 3, 4), world.along(0, 3, 5), 0);
    world.run_for(world.params().gossip_time);
    let pushed: Vec<_> = frames
        .lock()
        .expect("lock is not poisoned")
        .iter()
        .copied()
        .filter(|(bundles, _)| *bundles > 1)
        .collect();
    check(!pushed.is_empty(), "nothing was pushed")?;
    let wrong = pushed.iter().filter(|(_, last)| !last).count();
    check(wrong == 0, format!("accusation was not last in {wrong} of {} pushes", pushed.len()))
}

/// Withholds the member's own new notes.
#[derive(Debug)]
struct NeverRebuts;

impl Interceptor for NeverRebuts {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        let Message::Frame(_, frame) = message else { return true };
        let own = |bundle: &Bundle| bundle.id == ctx.id && bundle.note.is_some();
        !read_records(frame).is_some_and(|bundles| bundles.iter().any(own))
    }
}

/// R4: a member that is down but still pinging is notified over its existing links.
fn down_and_pinging() -> Result<(), String> {
    let mut world = converged(20, 1);
    world.corrupt(3, Box::new(NeverRebuts));
    let linked = world.linked(3);
    world.accuse_to_all(world.along(0, 3, -1), 3, 0);
    let since = world.now();
    world.record_messages();
    world.run_for(world.params().rebuttal_timeout * 3);
    let mut frames = world
        .journal()
        .messages_since(since)
        .iter()
        .filter(|sent| sent.frame && sent.to == 3 && linked.contains(&sent.from));
    check(
        frames.any(|sent| sent.bytes[0] == ifrit_core::internals::FRAME_HELLO),
        "member received no hello",
    )
}

/// R20: a note is rejected once its lease has expired.
fn expired_lease() -> Result<(), String> {
    const GONE: usize = 20;
    let mut setup = Setup::new(GONE, 1).rings(7);
    setup.newcomers = 1;
    let world = World::converged(setup);
    let sender = world.linked(Harness::OBSERVER)[0];
    let ago =
        u64::try_from(world.params().lease.as_millis() * 2).map_err(|_| "lease is too long")?;
    let fields = records::NoteFields {
        id: world.id(GONE),
        epoch: world.wall().as_unix_millis() - ago,
        leaving: false,
        draining: false,
        rebuttal: false,
        mask: Mask::all(7),
        addrs: Vec::new(),
        tags: Vec::new(),
        generation: None,
        values: None,
    };
    let old = world.pki().note(&world.scalar(GONE), fields);
    let bundle = Bundle::of(world.id(GONE)).certificate(world.certificate(GONE)).note(&old);
    let mut harness = Harness::of(world, Harness::OBSERVER, sender);
    harness.send(&[bundle]);
    check(harness.world.sees(Harness::OBSERVER, GONE).is_none(), "expired note was accepted")
}

/// R22, R24: a copy of a note with an invalid signature neither taints the valid note nor consumes
/// its owner's rate limit. Several attackers send the observer such copies of a member's next note
/// before the genuine note arrives.
fn garbage() -> Result<(), String> {
    let mut world = converged(20, 1);
    let (owner, observer) = (3, world.along(0, 3, 1));
    let note = world.note(owner, 1, |note| note.tags = b"genuine".to_vec());
    let bundle = Bundle::of(world.id(owner)).note(&note);
    let attackers: Vec<_> =
        world.linked(observer).into_iter().filter(|peer| *peer != owner).take(6).collect();
    for attacker in attackers {
        world.send_records(attacker, observer, &[garbled(&bundle)]);
    }
    world.run_for(ms(10));
    world.send_records(owner, observer, &[bundle]);
    world.run_for(ms(10));
    let id = world.id(owner);
    let blamed = |seen: &ifrit_sim::world::Observation| matches!(seen.notice, Notification::Misbehaviour { peer, .. } if peer == id);
    check(!world.observations().iter().any(blamed), "owner was reported for misbehaviour")?;
    check(
        world.sees(observer, owner).map(|view| view.epoch) == Some(note.epoch()),
        "genuine note was not stored",
    )
}

/// Closes all links ten times per second.
#[derive(Debug)]
struct LinkCloser;

impl Interceptor for LinkCloser {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        for peer in ctx.peers {
            ctx.close_link(*peer);
        }
        ctx.wake_at(ctx.now.mono + ms(100));
    }
}

/// R24: a member is dialled at most once every 5 s.
fn redial_rate() -> Result<(), String> {
    const SECONDS: u64 = 30;
    let mut world = converged(20, 1);
    world.corrupt(3, Box::new(LinkCloser));
    world.run_for(s(SECONDS));
    let max_dials = (0..20)
        .filter(|node| *node != 3)
        .map(|node| world.journal().dials(node, 3))
        .max()
        .unwrap_or(0);
    check(
        max_dials <= SECONDS / 5 + 1,
        format!("a peer dialled the member {max_dials} times in {SECONDS} s"),
    )
}

/// R24: of two notes with the same epoch, the one with the lower hash wins regardless of arrival
/// order.
fn two_notes() -> Result<(), String> {
    let mut harness = Harness::new(20, 1, &[3]);
    let mut notes =
        [b"a", b"b"].map(|tags| harness.world.note(3, 1, |note| note.tags = tags.to_vec()));
    notes.sort_by_key(|note| *note.hash());
    harness.send_note(3, &notes[1]);
    harness.send_note(3, &notes[0]);
    check(harness.sees(3).tags == notes[0].tags(), "first note was kept despite its higher hash")
}

/// Pushes nothing, so peers learn of updates only through syncs.
#[derive(Debug)]
struct NeverPushes;

impl Interceptor for NeverPushes {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        let blocked = [FRAME_ANNOUNCE, FRAME_REDIRECT, FRAME_SYNC_REQUEST];
        !matches!(message, Message::Frame(_, frame) if frame.first().is_some_and(|tag| blocked.contains(tag)))
    }
}

/// R8: syncs that yield updates are not charged to the budget.
fn productive_syncs() -> Result<(), String> {
    let mut world = converged(2, 1);
    world.corrupt(1, Box::new(NeverPushes));
    let timeout = world.params().ping_period * 6;
    for round in 0..10 {
        let tags = vec![round];
        world.command(1, Command::SetTags(tags.clone())).map_err(|refused| refused.to_string())?;
        let propagated = world.run_until_condition(timeout, |world| {
            world.sees(0, 1).is_some_and(|view| view.tags == tags)
        });
        check(
            propagated.is_some(),
            format!("update in round {round} did not propagate within {timeout:?}"),
        )?;
    }
    Ok(())
}

/// R18: a certificate with a different key belongs to a different member.
fn different_key() -> Result<(), String> {
    let mut harness = Harness::new(20, 1, &[3]);
    let (wall, id) = (harness.world.wall(), harness.world.id(3));
    let other =
        harness.world.pki().renew(&harness.world.scalar(5), id, wall, wall + s(3600 * 24 * 400));
    harness.send(&[Bundle::of(id).certificate(&other)]);
    let stored =
        harness.world.member(Harness::OBSERVER).view().certificate(&id).map(<[u8]>::to_vec);
    check(
        stored.as_deref() == Some(harness.world.certificate(3)),
        "certificate with a different key was accepted",
    )
}

/// R19: a member that receives a newer note with its own id and key moves to a higher epoch.
fn foreign_note() -> Result<(), String> {
    let mut world = converged(12, 1);
    let (foreign, sender) =
        (world.note(3, 1, |note| note.tags = b"clone".to_vec()), world.along(0, 3, 1));
    world.send_records(sender, 3, &[Bundle::of(world.id(3)).note(&foreign)]);
    let above = |world: &World| world.sees(3, 3).is_some_and(|view| view.epoch > foreign.epoch());
    check(
        world.run_until_condition(s(10), above).is_some(),
        "member did not supersede the foreign note",
    )?;
    check(world.removals(Mono::ORIGIN).is_empty(), "a correct member was removed")
}
