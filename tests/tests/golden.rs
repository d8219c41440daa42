//! Golden transcripts: a line-by-line log of one small network per rule.
//!
//! R23 and R36 have no transcript: fairness between links (R23) only matters under loads that would
//! make a transcript unreadable, and the guarantee (R36) is probabilistic. `tests/tests/worlds/rules` and
//! the scenarios cover them.
//!
//! `UPDATE=1 cargo test --test repository golden::` regenerates the transcripts. Review the diff
//! before committing.

use crate::golden_messages::Messages;
use ifrit_core::{Command, MemberId, Mono, internals::FRAME_ANNOUNCE, view::State};
use ifrit_sim::{
    Setup, Transcript, World, letter,
    wire::Bundle,
    world::{AdversaryCtx, Interceptor, Message},
};
use std::{fs, path::Path, time::Duration};

fn s(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Compares `text` with the named transcript, or overwrites the transcript if `UPDATE` is set.
fn golden(name: &str, text: &str) {
    let path =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("golden").join(name).with_extension("txt");
    if std::env::var_os("UPDATE").is_some() {
        return fs::write(&path, text).expect("golden directory is writable");
    }
    let expected = fs::read_to_string(&path).unwrap_or_default();
    let differs =
        expected.lines().zip(text.lines()).position(|(expected, actual)| expected != actual);
    let line = differs.unwrap_or_else(|| expected.lines().count().min(text.lines().count()));
    assert!(
        expected == text,
        "{} differs at line {}\nexpected: {:?}\nactual:   {:?}\n\nset UPDATE=1 to regenerate it. Actual transcript:\n{text}",
        path.display(),
        line + 1,
        expected.lines().nth(line),
        text.lines().nth(line),
    );
}

/// Creates a converged network of five members on three rings.
fn five_members(seed: u64) -> World {
    let mut world = World::bootstrapped(Setup::new(5, seed).rings(3));
    // Run for longer than four gossip times, so that no member counts as recently unknown or not
    // live (R4).
    world.run_for(s(5));
    world
}

#[test]
fn r9_join() {
    let mut world = World::new(Setup::new(5, 1).rings(3));
    world.set_seeds(3, vec![0, 1, 2]);
    let mut transcript = Transcript::new(
        &world,
        "R9: joining",
        "A has no contacts, so it joins immediately. B and C know only A: they join with the contacts that respond, report this,
         and keep retrying. D has three contacts, at least one of which is correct except for the accepted risk: it joins once it
         has synchronised with each of them. E again knows only A.",
    );
    transcript.annotate(&world, "A, B and C start");
    for node in 0..3 {
        world.start(node);
    }
    world.run_for(s(8));
    transcript.annotate(&world, "D starts with contacts A, B and C");
    world.start(3);
    world.run_for(s(8));
    transcript.annotate(&world, "E starts with contact A");
    world.start(4);
    world.converge_within(s(20));
    golden("r9-join", &transcript.finish(&world));
}

#[test]
fn r5_silent_member_is_marked_down() {
    let mut world = five_members(1);
    let mut transcript = Transcript::new(
        &world,
        "R5, R1: silence, accusation, down",
        "A member that stops responding to pings is accused by its closest predecessor on each ring. No rebuttal arrives, so after
         2.1 s under one valid accusation it is marked down in every view, with the signed accusation as evidence.",
    );
    transcript.annotate(&world, "C crashes");
    world.crash(2);
    let limit = world.params().detection * 2;
    assert!(world.run_until_condition(limit, |world| world.all_see(2, State::Down)).is_some());
    world.run_for(s(3));
    golden("r5-silence", &transcript.finish(&world));
}

#[test]
fn r4_rebuttal() {
    let mut world = five_members(2);
    let (victim, attacker) = (3, world.along(1, 3, -1));
    let mut transcript = Transcript::new(
        &world,
        "R4: false accusation and rebuttal",
        "A predecessor makes a false accusation. It is valid under R2, so every member stores it and waits for a rebuttal. The
         accused rebuts it with a newer note, which clears the accusation and disables the attacker's ring.",
    );
    transcript.annotate(&world, &format!("{} falsely accuses D on ring 1", letter(attacker)));
    world.accuse_to_all(attacker, victim, 1);
    world.run_for(s(5));
    assert_eq!(world.removals(Mono::ORIGIN), []);
    golden("r4-rebuttal", &transcript.finish(&world));
}

#[test]
fn r4_false_accusation_disables_ring() {
    let mut world = World::bootstrapped(Setup::new(7, 3).rings(5));
    world.run_for(s(2));
    let victim = 0;
    let mut transcript = Transcript::new(
        &world,
        "R4: a false accusation costs the accuser its ring",
        "Each valid accusation that A rebuts disables the accuser's ring. At most two rings are disabled at a time, and at most two
         predecessors on the other three rings can be Byzantine. The same accusation on a disabled ring is invalid in every view.",
    );
    for ring in [0, 1, 0] {
        let attacker = world.along(ring, victim, -1);
        transcript
            .annotate(&world, &format!("{} falsely accuses A on ring {ring}", letter(attacker)));
        world.accuse_to_all(attacker, victim, ring);
        world.run_for(s(3));
    }
    assert_eq!(world.removals(Mono::ORIGIN), []);
    golden("r4-rings", &transcript.finish(&world));
}

#[test]
fn r2_only_closest_predecessor_may_accuse() {
    let mut world = five_members(4);
    let victim = 1;
    let attacker = world.along(0, victim, -2);
    let mut transcript = Transcript::new(
        &world,
        "R2: only the closest live predecessor may accuse",
        "An accusation against B skips a live member, so no member stores it. B applies a more lenient check (R4), but
         need not rebut it either: the member in between is live and not accused.",
    );
    transcript.annotate(
        &world,
        &format!("{} falsely accuses B on ring 0 from two positions away", letter(attacker)),
    );
    world.accuse_to_all(attacker, victim, 0);
    world.run_for(s(5));
    golden("r2-closest", &transcript.finish(&world));
}

#[test]
fn r3_parked_accusation() {
    let mut world = World::converged(Setup::new(5, 11).rings(1));
    let (a, b) = (0, world.along(0, 0, 1));
    let attacker = world.along(0, 0, -1);
    let (x, y, l) = (letter(a), letter(b), letter(attacker));
    let mut transcript = Transcript::new(
        &world,
        "R3: a parked accusation",
        "An accusation that skips accused but still live members is parked: nothing depends on it, and it does not age. It
         becomes valid when they go down, and only then does its rebuttal timeout start. An accusation that skips a member that is not
         accused is rejected, so two accusations can never come to depend on each other.",
    );
    transcript.annotate(
        &world,
        &format!("{l} accuses {y}, skipping {x}, which is not accused: rejected"),
    );
    world.accuse_to_all(attacker, b, 0);
    world.run_for(s(1));
    transcript.add_accusations(&world, b);
    transcript.annotate(&world, &format!("{x} and {y} crash"));
    world.crash(a);
    world.crash(b);
    assert!(world.run_until_condition(s(10), |world| world.all_see(0, State::Accused)).is_some());
    transcript
        .annotate(&world, &format!("{l} accuses {y}, skipping {x}, which is accused: parked"));
    world.accuse_to_all(attacker, b, 0);
    world.run_for(s(1) / 10);
    transcript.add_accusations(&world, b);
    assert!(world.run_until_condition(s(10), |world| world.all_see(b, State::Down)).is_some());
    world.run_for(s(1));
    transcript.add_accusations(&world, b);
    golden("r3-parked", &transcript.finish(&world));
}

#[test]
fn r1_missed_pings_lead_to_accusation() {
    let mut world = five_members(9);
    let mut transcript = Transcript::new(
        &world,
        "R1: misses escalate to an accusation",
        "C's monitors take turns pinging it. The first unanswered ping counts as a miss and triggers fast pings. C is accused
         once there are more consecutive misses than normal packet loss can plausibly explain.",
    );
    transcript.annotate(&world, "steady state");
    transcript.include_messages(
        &mut world,
        Messages::matching(|message, words| message.to == 2 && words.starts_with("ping")),
    );
    world.run_for(s(2));
    transcript.annotate(&world, "C crashes");
    world.crash(2);
    assert!(world.run_until_condition(s(10), |world| world.all_see(2, State::Accused)).is_some());
    golden("r1-misses", &transcript.finish(&world));
}

#[test]
fn r6_monitors_accuse_down_member() {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(5, 2).rings(3) });
    // A new member that directly precedes C on some ring.
    let newcomer = 5;
    assert!((0..3).any(|ring| world.along(ring, 2, -1) == newcomer));
    let mut transcript = Transcript::new(
        &world,
        "R6: duty",
        "One accusation marks C down. On two more rings, C's closest live predecessor immediately signs its own accusation: C
         being down in its view is sufficient, regardless of its own pings. When F joins directly before C and becomes the only
         valid accuser on that ring, C therefore stays down.",
    );
    transcript.annotate(&world, "C crashes");
    world.crash(2);
    assert!(world.run_until_condition(s(10), |world| world.all_see(2, State::Accused)).is_some());
    transcript.add_accusations(&world, 2);
    assert!(world.run_until_condition(s(10), |world| world.all_see(2, State::Down)).is_some());
    world.run_for(s(1));
    transcript.add_accusations(&world, 2);
    transcript.annotate(&world, "F joins");
    world.start(newcomer);
    world.run_for(s(1));
    transcript.add_accusations(&world, 2);
    world.run_for(s(2));
    transcript.add_accusations(&world, 2);
    golden("r6-duty", &transcript.finish(&world));
}

#[test]
fn r6_accusation_loses_its_support() {
    let mut world = World::converged(Setup::new(5, 13).rings(1));
    let crashed = 0;
    let between = world.along(0, crashed, -1);
    let (x, y) = (letter(crashed), letter(between));
    let mut transcript = Transcript::new(
        &world,
        "R6: an accusation loses its support",
        "A member that recovers between the accuser and the accused invalidates the accusation. This does not revive the accused:
         it stays down while its new monitor pings it and, if it is still silent, accuses it again.",
    );
    transcript.annotate(&world, &format!("{y} pauses for 12 s; its successor {x} crashes"));
    world.pause(between, s(12));
    assert!(
        world.run_until_condition(s(10), |world| world.all_see(between, State::Down)).is_some()
    );
    world.crash(crashed);
    let others: Vec<usize> = (1..5).filter(|node| *node != between).collect();
    let is_down = |world: &World| {
        others.iter().all(|node| world.sees(*node, 0).is_some_and(|view| view.state == State::Down))
    };
    assert!(world.run_until_condition(s(8), is_down).is_some());
    transcript.add_accusations(&world, crashed);
    let is_unsupported = |world: &World| {
        others.iter().all(|node| !world.member(*node).view().is_skippable(&world.id(crashed)))
    };
    assert!(world.run_until_condition(s(12), is_unsupported).is_some());
    transcript.add_accusations(&world, crashed);
    world.run_for(s(15));
    transcript.add_accusations(&world, crashed);
    golden("r6-hold", &transcript.finish(&world));
}

#[test]
fn r7_order() {
    let mut world = World::converged(Setup::new(5, 14).rings(1));
    let (first, second) = (1, world.along(0, 1, 1));
    let (x, y) = (letter(first), letter(second));
    let mut transcript = Transcript::new(
        &world,
        "R7: what is pushed, and in which order",
        "An accusation is pushed in full, after the records it depends on unless all members have had time to receive them.
         Everything else is announced, and requested by the members that lack it.",
    );
    transcript.include_messages(
        &mut world,
        Messages::matching(|_, words| words.contains("accuses") && !words.starts_with("requests")),
    );
    transcript.annotate(&world, &format!("{x} crashes"));
    world.crash(first);
    assert!(world.run_until_condition(s(10), |world| world.all_see(1, State::Down)).is_some());
    world.run_for(s(5));
    transcript.annotate(&world, &format!("its successor {y} crashes"));
    world.crash(second);
    assert!(world.run_until_condition(s(10), |world| world.all_see(second, State::Down)).is_some());
    world.run_for(s(5));
    transcript.annotate(&world, "A changes its tags");
    transcript.include_messages(
        &mut world,
        Messages::matching(|_, words| !words.contains("ping") && !words.contains("pong")),
    );
    world.command(0, Command::SetTags(b"new".to_vec())).expect("tags are within the size limit");
    world.run_for(s(1) / 4);
    golden("r7-order", &transcript.finish(&world));
}

#[test]
fn r20_lease() {
    let mut setup = Setup::new(4, 15).rings(3);
    setup.spec.lease = Some(s(120));
    let mut world = World::converged(setup);
    let mut transcript = Transcript::new(
        &world,
        "R20: a lease",
        "A note is valid for the lease, here 120 s. A running member issues a new note some time after half of the lease. A member
         that does not is removed along with all records about it: there are no tombstones.",
    );
    world.run_for(s(110));
    transcript.add_views(&world, "after most of the first lease");
    transcript.annotate(&world, "D crashes");
    world.crash(3);
    world.run_for(s(130));
    golden("r20-lease", &transcript.finish(&world));
}

#[test]
fn r22_forged_rebuttal_does_not_block_genuine_one() {
    let mut world = five_members(16);
    let (victim, attacker) = (3, world.along(1, 3, -1));
    let l = letter(attacker);
    let mut transcript = Transcript::new(
        &world,
        "R22: garbage ahead of the genuine rebuttal",
        "An attacker accuses D and is the first to spread D's rebuttal, but with an invalid signature. The failure is cached only
         for this body and signature, so the genuine rebuttal is accepted as soon as it arrives. The sender of the garbage is reported.",
    );
    transcript.annotate(
        &world,
        &format!("{l} falsely accuses D on ring 1; D's outbound packets are dropped"),
    );
    let others: Vec<usize> = (0..5).filter(|node| *node != victim).collect();
    world.accuse_to_all(attacker, victim, 1);
    for node in &others {
        world.net.conditions.cut(victim, *node);
    }
    world.run_for(s(1) / 20);
    transcript.annotate(&world, &format!("{l} spreads D's rebuttal with an invalid signature"));
    let mut rebuttal = world
        .member(victim)
        .view()
        .note(&world.id(victim))
        .expect("view contains the local note")
        .to_vec();
    let end = rebuttal.len() - 10;
    rebuttal[end] ^= 1;
    let garbage = Bundle { note: Some(rebuttal), ..Bundle::of(world.id(victim)) };
    for node in others.iter().filter(|node| **node != attacker) {
        world.send_records(attacker, *node, std::slice::from_ref(&garbage));
    }
    world.run_for(s(1) / 2);
    transcript.annotate(&world, "D's packets are delivered again");
    world.heal();
    world.run_for(s(5));
    assert_eq!(world.removals(Mono::ORIGIN), []);
    golden("r22-garbage", &transcript.finish(&world));
}

/// Interceptor that drops all incoming announcements.
#[derive(Debug)]
struct DropAnnouncements;

impl Interceptor for DropAnnouncements {
    fn on_receive(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        !matches!(message, Message::Frame(_, [FRAME_ANNOUNCE, ..]))
    }
}

#[test]
fn r8_sync() {
    let mut world = World::converged(Setup::new(5, 17).rings(3));
    world.corrupt(4, Box::new(DropAnnouncements));
    let mut transcript = Transcript::new(
        &world,
        "R8: a sync finds what a push missed",
        "E misses all announcements. Pings and pongs carry the view digest, and the first mismatching pong starts a sync down the
         Merkle tree. The sync ends at the one member whose records differ, and only those records are requested.",
    );
    transcript.include_messages(
        &mut world,
        Messages::matching(|message, words| {
            message.frame
                && (message.from == 4 || message.to == 4)
                && !words.starts_with("announces")
        }),
    );
    transcript.annotate(&world, "A changes its tags; the update is announced to all other members");
    world.command(0, Command::SetTags(b"new".to_vec())).expect("tags are within the size limit");
    world.run_for(s(3));
    assert_eq!(world.sees(4, 0).expect("E knows A").tags, b"new");
    golden("r8-sync", &transcript.finish(&world));
}

#[test]
fn r18_certificate() {
    let mut world = World::converged(Setup::new(4, 18).rings(3));
    let mut transcript = Transcript::new(
        &world,
        "R18: a renewed certificate",
        "Of two certificates for the same member, the newer one wins regardless of arrival order. It must have the same key: a
         different key means a different member, whatever the certificate claims.",
    );
    let old = Bundle::of(world.id(0)).certificate(world.certificate(0));
    transcript.include_messages(
        &mut world,
        Messages::matching(|_, words| words.contains("certificate") || words.contains("announces")),
    );
    transcript.annotate(&world, "A renews its certificate");
    world.renew_certificate(0, s(30 * 24 * 3600));
    world.run_for(s(3));
    transcript.add_views(&world, "afterwards");
    transcript.annotate(&world, "B sends A's old certificate to all members");
    world.send_records_to_all(1, &[old]);
    world.run_for(s(2));
    transcript.add_views(&world, "afterwards");
    transcript.annotate(&world, "B sends a newer certificate with A's ID and B's key");
    world.mark_byzantine(1);
    let wall = world.clocks(0).wall;
    let forged = world.pki().renew(&world.scalar(1), world.id(0), wall, wall + s(3600));
    world.send_records_to_all(1, &[Bundle::of(world.id(0)).certificate(&forged)]);
    world.run_for(s(3));
    golden("r18-certificate", &transcript.finish(&world));
}

#[test]
fn r18_revoked() {
    let mut world = World::converged(Setup::new(5, 18).rings(3));
    world.crash(3);
    world.run_for(s(5));
    let mut transcript = Transcript::new(
        &world,
        "R18: a revocation list",
        "The first member to receive the CA's list pushes it in full to some peers and announces its number to the rest, which
         request it. E is on the list: it is removed everywhere immediately, its links are closed, and its messages are ignored.
         D was offline, and receives the list from the first member it dials.",
    );
    transcript.include_messages(
        &mut world,
        Messages::matching(|_, words| words.contains("revocation list")),
    );
    transcript.annotate(&world, "an operator gives A the list");
    let list = world.pki().revoke(7, &[world.id(4)]);
    world
        .command(0, Command::SetRevocations(list.signed().bytes().to_vec()))
        .expect("list is signed by the CA");
    world.run_for(s(3));
    transcript.add_views(&world, "afterwards");
    transcript.annotate(&world, "D restarts");
    world.start(3);
    world.run_for(s(5));
    transcript.add_views(&world, "afterwards");
    golden("r18-revoked", &transcript.finish(&world));
}

#[test]
fn graceful_leave() {
    let mut world = five_members(5);
    let mut transcript = Transcript::new(
        &world,
        "Leave",
        "A member announces its departure in its last note. It is removed immediately, without being accused.",
    );
    transcript.annotate(&world, "E leaves");
    world.leave(4);
    world.run_for(s(5));
    golden("leave", &transcript.finish(&world));
}

#[test]
fn r19_restart() {
    let mut world = five_members(6);
    let mut transcript = Transcript::new(
        &world,
        "R19: restart",
        "A member restarts from disk with the same identity and the next epoch, which supersedes all accusations for the old epoch.",
    );
    transcript.annotate(&world, "B crashes");
    world.crash(1);
    world.run_for(s(10));
    transcript.annotate(&world, "B restarts");
    world.restart(1);
    world.converge_within(s(20));
    golden("r19-restart", &transcript.finish(&world));
}

#[test]
fn r24_equivocation() {
    let mut world = five_members(7);
    let mut transcript = Transcript::new(
        &world,
        "R24, R19: two notes with one epoch",
        "Two notes signed by A have the same epoch, one with tag x and one with tag y. The note with the lower hash wins in every
         view. This raises an event but no penalty, because restoring a backup has the same effect. A's own process sees a note
         that it did not issue, reports it, and moves to a higher epoch (R19).",
    );
    transcript.annotate(&world, "A sends tag x to some peers and tag y to the rest");
    world.mark_byzantine(0);
    let notes = [b"x", b"y"].map(|tags| world.note(0, 1, |note| note.tags = tags.to_vec()));
    let id = world.id(0);
    for (n, to) in world.linked(0).into_iter().enumerate() {
        world.send_records(0, to, &[Bundle::of(id).note(&notes[n % 2])]);
    }
    world.run_for(s(8));
    golden("r24-two-notes", &transcript.finish(&world));
}

#[test]
fn r14_flapping() {
    let mut world = World::converged(Setup::new(4, 14).rings(3));
    world.run_for(s(5));
    let mut transcript = Transcript::new(
        &world,
        "R14: a flapping member",
        "C pauses twice for longer than the patience. Each time, it is live again as soon as it answers. The second
         time, each observer also reports that it is flapping.",
    );
    for _ in 0..2 {
        transcript.annotate(&world, "C pauses for 6 s");
        world.pause(2, s(6));
        world.run_for(s(6));
        assert!(world.run_until_condition(s(10), |world| world.all_see(2, State::Live)).is_some());
        world.run_for(s(5));
    }
    golden("r14-flapping", &transcript.finish(&world));
}

#[test]
fn partition_heals() {
    let mut world = World::bootstrapped(Setup::new(6, 8).rings(3));
    world.run_for(s(2));
    let mut transcript = Transcript::new(
        &world,
        "Heal",
        "The two halves of a partition mark each other down. When the partition heals, each member learns that the other half
         considers it down at its current epoch, or receives the accusations against it. It renews its note or rebuts them,
         and is live again.",
    );
    transcript.annotate(&world, "A B C and D E F are partitioned");
    world.partition(&[vec![0, 1, 2], vec![3, 4, 5]], false);
    world.run_for(s(20));
    transcript.annotate(&world, "the partition heals");
    world.heal();
    world.converge_within(s(20));
    golden("heal", &transcript.finish(&world));
}
