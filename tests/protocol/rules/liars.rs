//! Coordinated Byzantine attacks, none of which may remove a correct member.

use super::{converged, s};
use ifrit_core::{MemberId, Mono, Notification, records::Accusation};
use ifrit_sim::{
    Setup, World,
    adversary::strategy,
    wire::{Bundle, read_records},
    world::{AdversaryCtx, Interceptor, Message},
};

/// Makes `attackers` follow the strategy with the given name.
fn start_attack(world: &mut World, name: &str, attackers: &[usize]) {
    // A lower attack rate speeds up the test. The strategy tests use the full rate.
    let known_params = strategy(name).unwrap().params;
    let has_rate = known_params.iter().any(|(key, ..)| *key == "every");
    let params = toml::from_str(if has_rate { "every = \"1s\"" } else { "" }).unwrap();

    world.corrupt_all(strategy(name).unwrap(), attackers, &params).unwrap();
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r2_chain_accuser_removes_no_members() {
    for (members, rings, seed) in [(20, 7, 1), (50, 23, 2)] {
        let mut world = converged(members, rings, seed);
        let attacker = 5;
        let successors: Vec<_> =
            (0..rings).map(|ring| world.id(world.along(ring, attacker, 1))).collect();

        let since = world.now();
        start_attack(&mut world, "chain-accuser", &[attacker]);
        world.run_for(s(10));

        assert_eq!(world.removals(Mono::ORIGIN), [], "{members} members");
        for seen in world.observations_since(since) {
            if let Notification::Accused { accusation } = &seen.notice {
                let ring = usize::from(accusation.ring);
                assert_eq!(
                    accusation.accused, successors[ring],
                    "only accusations of the direct successor are valid"
                );
            }
        }

        let live = world.correct().iter().map(|node| world.live_view(*node).len()).min();
        assert_eq!(live, Some(members), "no member should be hidden");
    }
}

/// Two members that each directly precede the other on some ring.
struct MutualPair {
    first: usize,
    second: usize,
    /// Another successor of `first`.
    victim: usize,
    /// The rings on which `first` precedes `second`, `second` precedes `first`, and `first`
    /// precedes `victim`.
    rings: [u8; 3],
}

/// Returns the first such pair in `world`, if there is one.
fn mutual_pair(world: &World, rings: u8) -> Option<MutualPair> {
    let mut candidates = (0..rings).flat_map(|ring| (0..world.len()).map(move |node| (ring, node)));
    candidates.find_map(|(forward_ring, first)| {
        let second = world.along(forward_ring, first, 1);
        let back_ring = (0..rings).find(|ring| world.along(*ring, second, 1) == first)?;

        let mut successors = (0..rings).map(|ring| (ring, world.along(ring, first, 1)));
        let (victim_ring, victim) = successors.find(|(_, successor)| *successor != second)?;
        Some(MutualPair { first, second, victim, rings: [forward_ring, back_ring, victim_ring] })
    })
}

/// Withholds the member's own new notes, so that no accusation is rebutted.
#[derive(Debug)]
pub(crate) struct NeverRebuts;

impl Interceptor for NeverRebuts {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        let Message::Frame(_, frame) = message else { return true };
        let is_own_note = |bundle: &Bundle| bundle.id == ctx.id && bundle.note.is_some();
        !read_records(frame).is_some_and(|bundles| bundles.iter().any(is_own_note))
    }
}

#[test]
fn r3_mutual_accusers_remove_no_members() {
    let mut tested = 0;
    for seed in 1..=6 {
        let mut world = World::new(Setup::new(10, seed).rings(7));
        let Some(MutualPair { first, second, victim, rings }) = mutual_pair(&world, 7) else {
            continue;
        };
        for node in 0..10 {
            world.start(node);
        }
        world.converge_within(s(30));

        let accusations =
            [(first, second, rings[0]), (second, first, rings[1]), (first, victim, rings[2])]
                .map(|(accuser, accused, ring)| (accused, world.accuse(accuser, accused, ring)));
        for attacker in [first, second] {
            world.corrupt(attacker, Box::new(NeverRebuts));
        }

        // Every other peer receives the records in reverse order.
        let peers = world.linked(first);
        for (index, to) in peers.into_iter().enumerate() {
            let mut order: Vec<&(usize, Accusation)> = accusations.iter().collect();
            if index % 2 == 1 {
                order.reverse();
            }
            for (accused, accusation) in order {
                let bundle = Bundle::of(world.id(*accused)).accusation(accusation);
                world.send_records(first, to, &[bundle]);
            }
        }
        world.run_for(s(20));

        assert_eq!(world.removals(Mono::ORIGIN), [], "seed {seed}");
        let correct = world.correct();
        let digests: Vec<_> =
            correct.iter().map(|node| world.member(*node).view().digest()).collect();
        assert!(digests.array_windows().all(|[a, b]| a == b), "seed {seed}:\n{}", world.explain());
        tested += 1;
    }
    assert!(tested >= 2, "too few clusters with a mutual pair: {tested}");
}

#[test]
fn r22_forged_copies_of_rebuttal_cause_no_removals() {
    let mut caught = 0;
    for seed in 1..=4 {
        let mut world = converged(12, 7, seed);
        let victim = 3;
        let attacker = world.along(0, victim, -1);
        start_attack(&mut world, "signature-racer", &[attacker]);
        world.accuse_to_all(attacker, victim, 0);

        // Briefly let only the attacker receive from the victim, so that its forged copy arrives
        // first everywhere.
        for node in (0..12).filter(|node| ![attacker, victim].contains(node)) {
            world.net.conditions.cut(victim, node);
        }
        world.run_for(s(1) / 5);
        world.heal();
        world.run_for(s(10));

        assert_eq!(world.removals(Mono::ORIGIN), [], "seed {seed}");
        let reported = world
            .observations()
            .iter()
            .any(|seen| matches!(seen.notice, Notification::Misbehaviour { .. }));
        caught += u32::from(reported);
    }

    // If the genuine note arrives first, a forged signature on the same body is treated as a
    // duplicate and is not reported.
    assert!(caught > 0, "attacker should be reported");
}

#[test]
fn r22_replayed_records_neither_remove_nor_revive_members() {
    let mut world = World::new(Setup::new(15, 3).rings(7));
    start_attack(&mut world, "accusation-replayer", &[2]);
    start_attack(&mut world, "stale-note-replayer", &[12]);
    for node in 0..15 {
        world.start(node);
    }
    world.converge_within(s(60));

    // Give the attackers records to replay: a rebutted accusation, and a crashed member's note.
    let attacker = world.along(0, 5, -1);
    world.accuse_to_all(attacker, 5, 0);
    world.run_for(s(5));
    world.crash(9);
    world.converge_within(s(30));

    let since = world.now();
    world.run_for(s(20));
    assert!(world.has_converged(), "{}", world.explain());
    assert_eq!(world.removals(Mono::ORIGIN), []);
    let revived = world
        .observations_since(since)
        .iter()
        .any(|seen| matches!(seen.notice, Notification::Up { .. }));
    assert!(!revived, "no member should be revived");
}

#[test]
fn bit_flipper_harms_only_itself() {
    let mut world = converged(15, 7, 1);
    start_attack(&mut world, "bit-flipper", &[2]);
    world.run_for(s(60));

    assert_eq!(world.removals(Mono::ORIGIN), []);
    for node in world.correct() {
        let live = world.live_view(node);
        assert!(world.correct().iter().all(|other| live.contains(other)), "{}", world.explain());
    }
}
