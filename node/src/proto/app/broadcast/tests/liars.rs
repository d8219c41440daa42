//! Neighbours that do not send what they offer, send what nobody requested, or never read.

use super::{net::*, *};
use std::cell::Cell;

fn run_of(author: u8, run: u64) -> RunId {
    RunId { author: id(author), run }
}

fn range(of: RunId, numbers: Range<u64>) -> RelayFrame {
    RelayFrame::Range { of, first: numbers.start, next: numbers.end, tip: Default::default() }
}

fn made(of: RunId, sequence: u64, text: &[u8]) -> BroadcastMessage {
    BroadcastMessage::new(&network(), of, sequence, Wall(0), text, |body| sign(of.author, body))
}

fn body(message: &BroadcastMessage) -> RelayFrame {
    RelayFrame::Body(message.signed().bytes().to_vec())
}

/// A member with these neighbours, which send nothing by themselves.
fn among(neighbours: Range<u8>) -> BroadcastState {
    let mut casts = BroadcastState::new(network(), id(0), BROADCAST_KEPT_BYTES);
    neighbours.for_each(|n| casts.up(id(n)));
    casts
}

#[test]
fn who_takes_nothing_of_what_it_is_asked_grows_nothing() {
    let mut casts = among(1..2);
    for n in 0..10_000u64 {
        let of = run_of(10 + (n % 50) as u8, 1);
        for numbers in [n * 32..(n + 1) * 32, 0..0] {
            casts.receive(Mono(MS), id(1), range(of, numbers), &Known(u8::MAX));
        }
    }
    let (entries, _) = casts.load();
    assert!(entries <= 4 * BROADCAST_PULLS_PER_PEER, "{entries} entries");
}

#[test]
fn what_a_liar_offers_and_never_gives_is_not_its_authors_to_pay() {
    let mut casts = among(1..2);
    for n in 0..10_000u64 {
        for numbers in [n * 32..(n + 1) * 32, 0..0] {
            casts.receive(Mono(MS), id(1), range(run_of(10, 1), numbers), &Known(u8::MAX));
            while casts.next_pull(&id(1)).is_some() {}
        }
    }
    assert!(
        casts.store.quota(Mono(MS), id(10)).has(1, AUTHOR_LIMIT, Mono(MS)),
        "its own broadcasts are asked for at once"
    );
}

#[test]
fn however_much_liars_are_asked_for_there_is_room_to_ask_others() {
    let mut casts = among(1..30);
    for liar in 1..20 {
        for run in 1..=3 {
            casts.receive(Mono(MS), id(liar), range(run_of(liar, run), 0..1000), &Known(u8::MAX));
        }
    }
    for honest in 20..30 {
        let of = run_of(40 + honest, 1);
        casts.receive(Mono(MS), id(honest), range(of, 0..3), &Known(u8::MAX));
        assert!(casts.next_pull(&id(honest)).is_some(), "{honest} is asked at once");
    }
}

/// The first 500 broadcasts of the run are gone, as for every member that joins late.
#[test]
fn a_gap_is_passed_whatever_a_liar_says_to_have_of_it() {
    let of = run_of(7, 1);
    let claims: [fn(u64) -> Range<u64>; 3] =
        [|next| next + 2..next + 2, |next| next + 1..next + 2, |next| next..600];
    for claim in claims {
        let mut net = Net::new(3);
        let honest = &mut net.ends.get_mut(&0).expect("there").casts;
        honest.open(Mono(MS), of);
        honest.store.skip(Mono(MS), of, 500);
        (500..510).for_each(|n| honest.store.append(Mono(MS), made(of, n, &n.to_string().into_bytes())));
        net.link(0, 1);
        net.link(1, 2);
        let before = net.now;
        let mut own = 0;
        while net.bodies(1, 7).len() < 10 {
            assert!(net.now.since(before) < Duration::from_secs(60), "it comes in the end");
            let known = net.shared.known;
            let casts = &mut net.ends.get_mut(&1).expect("there").casts;
            let next = casts.store.next(of).expect("not over");
            casts.receive(net.now, id(2), range(of, claim(next)), &known);
            // Sending its own broadcasts keeps the liar trusted.
            casts.receive(net.now, id(2), range(run_of(2, 1), own..own + 1), &known);
            casts.receive(net.now, id(2), body(&made(run_of(2, 1), own, b"own")), &known);
            own += 1;
            net.settle();
            net.run(Duration::from_millis(50));
        }
        net.check();
    }
}

#[test]
fn what_a_neighbour_is_given_is_bounded_however_often_it_comes_anew() {
    let (mut casts, of) = (among(1..2), run_of(0, 1));
    casts.open(Mono(MS), of);
    (0..60).for_each(|n| casts.store.append(Mono(MS), made(of, n, &[7; 60_000])));
    let mut uploaded = 0;
    for _ in 0..100 {
        casts.down(Mono(MS), &id(1), &Known(u8::MAX));
        casts.up(id(1));
        casts.receive(Mono(MS), id(1), RelayFrame::Pull { of, from: 0, count: 60 }, &Known(u8::MAX));
        let content = std::iter::from_fn(|| casts.next_content(Mono(MS), &id(1)));
        uploaded += content.map(|frame| frame.encode().len() as u64).sum::<u64>();
    }
    assert!(uploaded <= BROADCAST_GIVEN_BURST + 2 * BroadcastMessage::MAX as u64, "{uploaded} bytes");
    assert!(uploaded >= BROADCAST_GIVEN_BURST, "{uploaded} bytes");
}

/// Counts signature checks.
struct Counting(Cell<usize>);

impl Validator for Counting {
    fn knows(&self, _: &MemberId) -> bool {
        true
    }

    fn verifies(&self, message: &BroadcastMessage) -> bool {
        self.0.set(self.0.get() + 1);
        Known(u8::MAX).verifies(message)
    }

    fn is_untimely(&self, _: &BroadcastMessage) -> bool {
        false
    }

    fn successor(&self, _: u8) -> Option<MemberId> {
        None
    }
}

#[test]
fn of_an_author_that_signs_many_for_one_number_two_are_checked() {
    let (mut casts, of, validator) = (among(1..2), run_of(1, 1), Counting(Cell::new(0)));
    casts.receive(Mono(MS), id(1), range(of, 0..1), &validator);
    for n in 0..100 {
        casts.receive(Mono(MS), id(1), body(&made(of, 0, &[n])), &validator);
    }
    assert_eq!(validator.0.get(), 2);
    let told: Vec<_> = std::iter::from_fn(|| casts.next_event()).collect();
    assert!(
        matches!(told[..], [BroadcastEvent::Delivered(_), BroadcastEvent::Equivocation { .. }]),
        "{told:?}"
    );
}

#[test]
fn nobody_is_blamed_for_an_author_that_has_gone_meanwhile() {
    let (mut casts, of) = (among(1..2), run_of(9, 1));
    casts.receive(Mono(MS), id(1), range(of, 0..2), &Known(u8::MAX));
    // The lease of its note has ended here.
    casts.receive(Mono(MS), id(1), body(&made(of, 0, b"0")), &Known(9));
    assert_eq!(casts.next_event(), None);
    assert!(casts.peers[&id(1)].deaf_until.is_none());
}

/// A view with a clock.
struct Later {
    known: Known,
    now: Mono,
}

impl Validator for Later {
    fn knows(&self, author: &MemberId) -> bool {
        self.known.knows(author)
    }

    fn verifies(&self, message: &BroadcastMessage) -> bool {
        self.known.verifies(message)
    }

    fn is_untimely(&self, message: &BroadcastMessage) -> bool {
        untimely(&network(), clocks(self.now).wall, message)
    }

    fn successor(&self, _: u8) -> Option<MemberId> {
        None
    }
}

/// Either the author was out of the view for so long that it is forgotten, and comes back, or the receiver
/// has restarted. A liar has kept the old broadcasts.
#[test]
fn what_was_said_long_ago_is_told_to_nobody_as_new() {
    let (of, mut now) = (run_of(9, 1), Mono(MS));
    let told = |casts: &mut BroadcastState, now: Mono| {
        let validator = Later { known: Known(u8::MAX), now };
        casts.receive(now, id(1), range(of, 0..2), &validator);
        (0..2).for_each(|n| casts.receive(now, id(1), body(&made(of, n, b"said")), &validator));
        std::iter::from_fn(|| casts.next_event()).collect::<Vec<_>>()
    };
    let mut casts = among(1..2);
    assert_eq!(told(&mut casts, now).len(), 2);
    for _ in 0..6 * 60 {
        now = now + Duration::from_secs(10);
        casts.wake(now, &Later { known: Known(9), now });
    }
    assert_eq!(casts.store.next(of), Some(0), "all is forgotten");
    assert_eq!(told(&mut casts, now), []);
    assert_eq!(told(&mut among(1..2), now), []);
}

#[test]
fn an_author_that_nobody_knows_for_a_moment_is_not_forgotten() {
    let (of, mut now) = (run_of(9, 1), Mono(MS));
    let mut casts = among(1..2);
    let validator = |known, now| Later { known: Known(known), now };
    casts.receive(now, id(1), range(of, 0..1), &validator(u8::MAX, now));
    casts.receive(now, id(1), body(&made(of, 0, b"said")), &validator(u8::MAX, now));
    let kept = BROADCAST_KEPT_TIME + Duration::from_secs(20);
    while now < Mono(MS) + kept {
        now = now + Duration::from_secs(10);
        casts.wake(now, &validator(9, now));
    }
    assert_eq!((casts.store.bytes(), casts.store.next(of)), (0, Some(1)));
}

/// A tenth of the members sends nothing, sends no bodies, or sends wrong ones.
#[test]
#[ignore = "slow; run by .ci/run"]
fn all_correct_members_get_each_broadcast_among_a_tenth_of_liars() {
    let mut net = Net::on_rings(120, 17);
    net.shared.ping_turns = 100;
    let habits = [Habit::Mute, Habit::Silent, Habit::Garbler];
    for (n, habit) in (0..12).zip(habits.into_iter().cycle()) {
        net.set_habit(n * 10 + 1, habit);
    }
    let is_correct = |n: u8| n % 10 != 1;
    let (mut took, mut late) = (Duration::ZERO, 0);
    for author in (0..120).filter(|n| is_correct(*n)).step_by(3) {
        let since = net.now;
        net.say(author, b"0");
        let lacks = |net: &Net, n: u8| n != author && is_correct(n) && net.bodies(n, author).is_empty();
        net.run(Duration::from_millis(300));
        late += (0..120).filter(|n| lacks(&net, *n)).count();
        while (0..120).any(|n| lacks(&net, n)) {
            net.run(Duration::from_millis(100));
            assert!(net.now.since(since) < Duration::from_secs(10), "somebody hears nothing of {author}");
        }
        took = took.max(net.now.since(since));
    }
    // The rings that are told at once miss one in a thousand.
    assert!(late <= 36 * 108 / 200, "{late} had to wait for a ping, the last one {took:?}");
    net.check();
}

#[test]
fn whoever_is_asked_for_a_broadcast_that_it_named_announces_it() {
    let (mut casts, of) = (among(1..2), run_of(0, 1));
    casts.open(Mono(MS), of);
    casts.store.append(Mono(MS), made(of, 0, b"0"));
    let tip = store::tip(casts.store.get(of, 0).expect("kept"));
    while casts.next_content(Mono(MS), &id(1)).is_some() {}
    casts.receive(Mono(MS), id(1), RelayFrame::Unknown(vec![[9; 8], tip]), &Known(u8::MAX));
    let told = RelayFrame::Range { of, first: 0, next: 1, tip };
    assert_eq!(casts.next_content(Mono(MS), &id(1)), Some(told));
    assert_eq!(casts.next_content(Mono(MS), &id(1)), None);
    // It knows what it is told here, and asks for the rest.
    casts.receive(Mono(MS), id(1), RelayFrame::Tips(vec![[9; 8], tip]), &Known(u8::MAX));
    assert_eq!(casts.next_pull(&id(1)), Some(RelayFrame::Unknown(vec![[9; 8]])));
    assert_eq!(casts.next_pull(&id(1)), None);
}
