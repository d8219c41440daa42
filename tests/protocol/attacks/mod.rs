//! Attacks by a Byzantine member with a valid certificate. Each test covers one plausible attack.

mod dials;

use ifrit_core::{
    FRAME_MAX, Input, Lane, Notification, Refused, RngSeed,
    internals::{
        INBOX_BYTES_MAX, LANE_QUEUE_MAX, SERVED_BURST_NON_NEIGHBOUR, SERVED_MIN, VERIFY_WORK,
        WORK_BURST, WORK_PER_SECOND,
    },
};
use ifrit_sim::wire::{self, Bundle, announce, clock, hello, records};
use ifrit_tests::{
    frames::{announce_unknown, kinds, want},
    victim::{self, FIRST_EPOCH, TestPeer, Victim},
};
use std::time::{Duration, Instant};

/// Creates a victim that knows `members` peers, and links member `n` to it as the attacker. The
/// attacker is a ring neighbour if `members` is small, and an unknown peer if `n` is greater than
/// `members`.
fn victim_and_attacker(members: u32, n: u32) -> (Victim, TestPeer) {
    let mut victim = Victim::with_members(members);
    let attacker = victim.peer(n);
    victim.link(&attacker);
    (victim, attacker)
}

#[test]
fn link_hogging_does_not_lock_out_new_members() {
    let mut victim = Victim::with_members(200);
    victim.member.limit_inbound_links(400);
    for n in 1000..1400 {
        let hog = victim.peer(n);
        victim.link(&hog);
    }
    assert_eq!(victim.links(), 400);

    let newcomer = victim.peer(2000);
    victim.sent.clear();
    victim.link(&newcomer);
    assert!(victim.has_link(&newcomer));

    let frames = victim.sent.values().flatten();
    let closes = frames.filter(|(lane, _)| *lane == Lane::App).count();
    assert_eq!(closes, 1, "another link should have begun to drain");
}

#[test]
fn repeated_record_requests_are_rate_limited() {
    let (mut victim, attacker) = victim_and_attacker(300, 2000);
    for _ in 0..1000 {
        victim.send_with_retry(&attacker, &want(1..=255));
        let unread = victim.sent_to(&attacker);
        victim.read(&attacker);
        assert!(unread <= LANE_QUEUE_MAX + 64 * 1024 + 4096, "{unread}");
    }
    assert!(
        victim.read_by(&attacker) as u64 <= SERVED_MIN + 64 * 1024,
        "{}",
        victim.read_by(&attacker)
    );
}

#[test]
fn queue_is_bounded_when_peer_never_reads() {
    let (mut victim, attacker) = victim_and_attacker(300, 2000);
    for _ in 0..1000 {
        victim.send_with_retry(&attacker, &want(1..=255));
    }
    assert!(
        victim.sent_to(&attacker) <= 3 * (LANE_QUEUE_MAX + 64 * 1024),
        "{}",
        victim.sent_to(&attacker)
    );
    victim.advance(Duration::from_secs(5));
    let other = victim.neighbours(1).remove(0);
    victim.link(&other);
    victim.frame(&other, &want(1..=20)).expect("frame is accepted");
    assert!(victim.sent_to(&other) > 5000, "neighbours are served");
    let unknown_peer = victim.peer(2001);
    victim.link(&unknown_peer);
    victim.frame(&unknown_peer, &want(1..=20)).expect("frame is accepted");
    assert!(
        victim.sent_to(&unknown_peer) as u64 > SERVED_BURST_NON_NEIGHBOUR / 2,
        "unknown peers are served up to their burst limit"
    );
}

/// R23: valid records that arrive faster than the victim can verify them are queued. The queue is
/// bounded in bytes, even if it holds few records.
#[test]
fn r23_verification_backlog_applies_backpressure() {
    // A member that has not joined yet accepts new members from any peer.
    let mut victim = Victim::with_seeds(1);
    let attacker = victim.peer(3);
    victim.link(&attacker);
    let frame = |n: u32| {
        let newcomers = (0..72).map(|m| {
            let mut newcomer = victim.peer(100 + 72 * n + m);
            let note = victim.note(&mut newcomer, FIRST_EPOCH);
            Bundle::of(newcomer.id).certificate(&newcomer.certificate).note(&note)
        });
        records(&newcomers.collect::<Vec<_>>())
    };
    let frames: Vec<Vec<u8>> = (0..24).map(frame).collect();
    let total: usize = frames.iter().map(Vec::len).sum();
    assert!(
        total > INBOX_BYTES_MAX + 2 * FRAME_MAX
            && frames.iter().all(|frame| frame.len() < FRAME_MAX),
        "{total}"
    );
    let mut rejected = 0;
    for frame in &frames {
        match victim.frame(&attacker, frame) {
            Ok(()) => {}
            Err(Refused::Backpressure) => rejected += 1,
            Err(other) => panic!("{other:?}"),
        }
        let queued = victim.member.view().load().inbox_bytes;
        assert!(queued < INBOX_BYTES_MAX + FRAME_MAX, "{queued} B queued");
    }
    assert!(rejected > 0, "{total} B were accepted without backpressure");
    assert!(victim.has_link(&attacker), "high volume is not misbehaviour");
    // The victim accepts frames again once the queue has drained.
    for _ in 0..100 {
        victim.advance(Duration::from_millis(50));
    }
    victim
        .frame(&attacker, frames.last().expect("frames is not empty"))
        .expect("queue has drained");
}

#[test]
fn bogus_announcements_do_not_delay_other_pulls() {
    let (mut victim, attacker) = victim_and_attacker(8, 3);
    for from in 0..64 {
        victim
            .frame(&attacker, &announce_unknown(5000 + 255 * from, 255))
            .expect("frame is accepted");
    }
    let correct = victim.peer(4);
    victim.link(&correct);
    victim.sent.clear();
    victim.frame(&correct, &announce(&[victim::id(77)], 1)).expect("frame is accepted");
    assert!(victim.sent_to(&correct) > 0, "correct peer should be queried immediately");
    let mut newcomer = victim.peer(77);
    let note = victim.note(&mut newcomer, FIRST_EPOCH);
    let bundle = Bundle::of(newcomer.id).certificate(&newcomer.certificate).note(&note);
    victim.frame(&correct, &records(&[bundle])).expect("frame is accepted");
    assert!(victim.member.view().member(&newcomer.id).is_some());
}

#[test]
fn clock_and_hello_flood_causes_few_notifications() {
    let (mut victim, attacker) = victim_and_attacker(8, 3);
    victim.notices.clear();
    let notes =
        |victim: &Victim| victim.member.counters().signed - victim.member.counters().accusations;
    let (epoch, signed) = (victim.my_epoch(), notes(&victim));
    for round in 0..10_000_u64 {
        victim.frame(&attacker, &clock(round)).expect("frame is accepted");
        victim.frame(&attacker, &hello(epoch)).expect("frame is accepted");
        if round % 100 == 0 {
            victim.advance(Duration::from_millis(10));
        }
    }
    let wrong = victim
        .notices
        .iter()
        .filter(|notice| matches!(notice, Notification::ClockWrong { .. }))
        .count();
    assert!(wrong <= 2, "{wrong}");
    assert!(victim.notices.len() < 10, "{:?}", victim.notices);
    assert!(notes(&victim) - signed < 5, "notes should be rate-limited");
}

#[test]
fn forged_note_for_victim_is_misbehaviour() {
    let (mut victim, attacker) = victim_and_attacker(8, 3);
    let mut me = victim.peer(0);
    let note = victim.note(&mut me, victim.my_epoch() + 5);
    let mut bundle = Bundle::of(me.id).note(&note);
    let bytes = bundle.note.as_mut().expect("note was just added");
    let middle = bytes.len() - 40;
    bytes[middle] ^= 0x55;
    victim.frame(&attacker, &records(&[bundle])).expect("frame is accepted");
    assert!(!victim.has_link(&attacker), "R22: an invalid signature closes the link");
}

#[test]
fn forged_accusation_is_misbehaviour() {
    // The victim itself, and one of its peers.
    for accused in [0, 1].map(victim::id) {
        let (mut victim, attacker) = victim_and_attacker(8, 3);
        let monitors = victim.member.view().explain(&accused).expect("member is known").monitors;
        let is_third_party = |id| id != attacker.id && id != victim::id(0);
        let monitor = monitors.into_iter().find(|(_, monitor)| is_third_party(*monitor));
        let (ring, monitor) = monitor.expect("member has other monitors");

        let mut impostor = victim.peer(3);
        impostor.id = monitor;
        let forged = victim.accusation(&mut impostor, accused, ring);
        victim
            .frame(&attacker, &records(&[Bundle::of(accused).accusation(&forged)]))
            .expect("frame is accepted");

        let explanation = victim.member.view().explain(&accused).expect("member is known");
        assert!(explanation.suspicion.accusations.is_empty());
        assert!(!victim.has_link(&attacker), "R22: an invalid signature closes the link");
    }
}

/// A member on the minority side of a partition gets almost no responses. It must still rebut
/// accusations, because other members accept them.
#[test]
fn r4_isolated_member_rebuts_accusation() {
    let mut victim = Victim::with_members(20);
    let mut attackers: Vec<TestPeer> = (1..=20).map(|n| victim.peer(n)).collect();
    for attacker in &attackers {
        victim.link(attacker);
    }
    let before = victim.my_epoch();
    let step = Duration::from_millis(50);
    for _ in 0..16 {
        victim.advance(step);
    }
    let monitors = victim
        .member
        .view()
        .explain(&victim::id(0))
        .expect("view contains the local member")
        .monitors;
    for (ring, monitor) in monitors {
        let attacker = attackers
            .iter_mut()
            .find(|attacker| attacker.id == monitor)
            .expect("monitor is one of the attackers");
        let accusation = victim.accusation(attacker, victim::id(0), ring);
        let bundle = Bundle::of(victim::id(0)).accusation(&accusation);
        victim.frame(attacker, &records(&[bundle])).expect("frame is accepted");
    }
    for _ in 0..10 {
        victim.advance(step);
    }
    assert!(victim.my_epoch() > before);
}

#[test]
fn stale_notes_are_not_queued() {
    let (mut victim, attacker) = victim_and_attacker(8, 3);
    let mut same = victim.peer(3);
    let old = victim.note(&mut same, FIRST_EPOCH);
    let stale = Bundle::of(attacker.id).certificate(&attacker.certificate).note(&old);
    let before = victim.member.counters().verified;
    let mut rejected = 0;
    for _ in 0..5_000 {
        rejected +=
            u32::from(victim.frame(&attacker, &records(std::slice::from_ref(&stale))).is_err());
    }
    assert!(victim.member.counters().verified - before <= 1, "no signature is verified twice");
    assert!(rejected < 5_000, "redundant frames may be rejected only temporarily");
    assert!(victim.has_link(&attacker), "redundant frames are not misbehaviour");
}

/// Each of these frames compresses to almost nothing on the wire.
#[test]
fn r23_duplicate_entries_or_empty_bundle_close_link() {
    let frames = [
        records(&[Bundle::of(victim::id(3))]),
        wire::want(&[victim::id(5); 256]),
        announce(&[victim::id(77); 256], 1),
        wire::redirect(&[victim::id(77); 256], 1),
    ];
    for frame in frames {
        let (mut victim, attacker) = victim_and_attacker(8, 3);
        victim.frame(&attacker, &frame).expect("frame is accepted");
        assert!(!victim.has_link(&attacker), "tag {}", frame[0]);
    }
}

/// The combined frames of all attackers use a bounded share of a CPU core, while a low-volume peer
/// is served immediately.
#[test]
fn r23_work_is_bounded_for_all_frame_kinds() {
    let mut victim = Victim::with_members(60);
    let mut attackers = victim.neighbours(6);
    let correct = attackers.remove(0);
    for attacker in attackers.iter().chain([&correct]) {
        victim.link(attacker);
    }
    let (ring, monitor) = victim
        .member
        .view()
        .explain(&victim::id(0))
        .expect("view contains the local member")
        .monitors[0];
    let mut accuser = (1..=60)
        .map(|n| victim.peer(n))
        .find(|attacker| attacker.id == monitor)
        .expect("member is known");
    let accusation = victim.accusation(&mut accuser, victim::id(0), ring);
    let accusation_frame = records(&[Bundle::of(victim::id(0)).accusation(&accusation)]);
    let (before, epoch) = (victim.member.counters(), victim.my_epoch());
    let (kinds, mut rejected, span) = (kinds(&victim, 60), 0, 600);
    for ms in 0..span {
        for kind in &kinds {
            let bytes = &kind.frames[ms % kind.frames.len()];
            for attacker in &attackers {
                let frame = Input::Frame { from: attacker.id, lane: kind.lane, bytes };
                rejected += u32::from(victim.handle(frame).is_err());
                assert!(victim.has_link(attacker), "{} closed the link", kind.name);
            }
        }
        if ms == span / 6 {
            assert_eq!(
                victim.frame(&correct, &accusation_frame),
                Ok(()),
                "correct peer should not be throttled"
            );
        }
        for attacker in &attackers {
            victim.read(attacker);
        }
        victim.advance(Duration::from_millis(1));
    }
    let after = victim.member.counters();
    assert!(
        victim.my_epoch() > epoch,
        "accusation should be rebutted half the gossip time after the previous note"
    );
    assert!(rejected > 0, "no frame was rejected");
    assert!(
        after.verified - before.verified < 100,
        "{} signatures",
        after.verified - before.verified
    );
    let max_work = WORK_PER_SECOND * span as u64 / 1000
        + 6 * (WORK_BURST + FRAME_MAX as u64)
        + 100 * VERIFY_WORK;
    assert!(after.work - before.work <= max_work, "{} units of work", after.work - before.work);
}

/// A page of records is charged even if it exceeds the budget. Otherwise, every request would look
/// it up and compress it again.
#[test]
fn r8_requests_over_budget_skip_lookup() {
    let (mut victim, attacker) = victim_and_attacker(300, 2000);
    for _ in 0..1000 {
        victim.send_with_retry(&attacker, &want(1..=255));
        victim.read(&attacker);
    }
    let served = victim.read_by(&attacker);
    for _ in 0..100 {
        victim.send_with_retry(&attacker, &want(1..=1));
    }
    victim.read(&attacker);
    // Each request gets a two-byte "not now" response. Meanwhile, the budget refills by at most one
    // record.
    assert!(
        victim.read_by(&attacker) - served <= 100 * 2 + 500,
        "budget should be exhausted for single records too"
    );
}

/// Mutates a random frame by flipping, truncating, repeating and splicing bytes.
fn mutate(rng: &mut ifrit_core::Rng, frames: &[Vec<u8>]) -> Vec<u8> {
    let mut pick = |max: usize| rng.below(max.max(1) as u64) as usize;
    let mut frame = frames[pick(frames.len())].clone();
    for _ in 0..=pick(3) {
        let at = pick(frame.len());
        match pick(6) {
            0 | 1 if !frame.is_empty() => frame[at] ^= 1 << pick(8),
            2 if !frame.is_empty() => frame[at] = [0, 1, 127, 128, 255][pick(5)],
            3 => frame.truncate(at),
            4 => {
                let other = &frames[pick(frames.len())];
                let from = pick(other.len());
                frame.splice(at.., other[from..].iter().copied());
            }
            _ => frame.extend_from_within(at..),
        }
    }
    frame.truncate(64 * 1024);
    frame
}

/// Number of frames in the fuzz loop. The frames are the same in every run and on every machine.
const FUZZ_FRAMES: u64 = 4_000;

/// Returns the fuzzing duration from `FUZZ_SECONDS`. If set, it overrides [`FUZZ_FRAMES`].
fn fuzz_time() -> Option<Duration> {
    std::env::var("FUZZ_SECONDS")
        .ok()
        .and_then(|seconds| seconds.parse().ok())
        .map(Duration::from_secs)
}

#[test]
fn mutated_frames_cause_no_panic_or_growth() {
    let mut victim = Victim::with_members(20);
    let mut attackers: Vec<TestPeer> = (1..=20).map(|n| victim.peer(n)).collect();
    let mut frames =
        vec![hello(0), hello(9), clock(1), want(0..=20), announce(&[victim::id(5)], 1)];
    frames.push(announce_unknown(9000, 50));
    for attacker in &mut attackers {
        let note = victim.note(attacker, FIRST_EPOCH + 1);
        let accusation = victim.accusation(attacker, victim::id(0), 0);
        let bundle = Bundle::of(attacker.id).certificate(&attacker.certificate).note(&note);
        frames.push(records(&[bundle, Bundle::of(victim::id(0)).accusation(&accusation)]));
        victim.link(attacker);
    }
    frames.extend(victim.sent.values().flatten().map(|(_, bytes)| bytes.clone()));
    let mut rng = RngSeed([9; 32]).rng();
    #[allow(clippy::disallowed_methods, reason = "the clock only limits the number of cases")]
    let (began, span) = (Instant::now(), fuzz_time());
    let (mut sent, mut accepted) = (0_u64, 0_u64);
    while span.map_or(sent < FUZZ_FRAMES, |span| began.elapsed() < span) {
        sent += 1;
        let attacker = &attackers[rng.below(20) as usize];
        if !victim.has_link(attacker) {
            let _ = victim
                .handle(Input::LinkUp { member: attacker.id, certificate: &attacker.certificate });
        }
        let bytes = mutate(&mut rng, &frames);
        let lane = Lane::ALL[rng.below(3) as usize];
        let event = match rng.below(5) {
            0 => Input::Datagram { from: attacker.id, bytes: &bytes },
            _ => Input::Frame { from: attacker.id, lane, bytes: &bytes },
        };
        accepted += u64::from(victim.handle(event).is_ok());
        if rng.below(50) == 0 {
            victim.advance(Duration::from_millis(rng.below(2000)));
        }
        let unread: Vec<_> = victim.sent.keys().copied().collect();
        for id in unread {
            victim.read_id(id);
        }
        victim.notices.clear();
        assert!(victim.links() <= 20);
    }
    assert!(accepted > sent / 4, "{accepted} of {sent}");
}

/// Otherwise the member would refuse the peer's new link, although the old one is already gone.
#[test]
fn crowded_member_accepts_a_link_that_replaces_another() {
    let mut victim = Victim::with_members(0);
    victim.member.limit_inbound_links(256);
    for n in 1..=300 {
        victim.link(&victim.peer(n));
    }
    let (first, links) = (victim.peer(1), victim.links());
    assert!(victim.has_link(&first) && links < 300);

    victim.link(&first);
    assert!(victim.has_link(&first));
    assert_eq!(victim.links(), links);
}
