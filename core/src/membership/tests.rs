use super::{
    AccusationCheck, Membership,
    fixture::{MEMBERS, RINGS, accuse, before, certificate, cluster, ix, note, now, world},
};
use crate::{MemberId, Now, params::ClusterParams};
use alloc::{collections::BTreeMap, sync::Arc, vec::Vec};
use proptest::prelude::*;

/// Time in ms after which the initial notes no longer delay the ageing of accusations.
const SETTLED: u64 = 10_000;

#[derive(Clone, Debug)]
enum Record {
    Note { member: u8, epoch: u64, off: Vec<u8>, leaving: bool },
    Accusation { accuser: u8, accused: u8, ring: u8, epoch: u64 },
}

fn record() -> impl Strategy<Value = Record> {
    prop_oneof![
        1 => (0..MEMBERS, 2..4u64, prop::collection::vec(0..RINGS, 0..2), prop::bool::weighted(0.1))
            .prop_map(|(member, epoch, off, leaving)| Record::Note { member, epoch, off, leaving }),
        8 => (0..MEMBERS, 0..MEMBERS, 0..RINGS, 1..3u64).prop_filter("self-accusation", |(a, b, _, _)| a != b)
            .prop_map(|(accuser, accused, ring, epoch)| Record::Accusation { accuser, accused, ring, epoch }),
    ]
}

fn offer(state: &mut Membership, cluster: &ClusterParams, record: &Record, at: Now) {
    match record {
        Record::Note { member, epoch, off, leaving } => {
            let new = note(cluster, *member, *epoch, off, *leaving);
            let stored = state.by_id(&new.id()).map(|peer| (peer.note.epoch(), *peer.note.hash()));
            let better = stored.is_none_or(|(epoch, hash)| {
                (new.epoch(), hash) > (epoch, *new.hash()) && *new.hash() != hash
            });
            if better {
                state.apply_note(certificate(*member), new, at);
                state.add_newcomers(at.mono);
            }
        }
        Record::Accusation { accuser, accused, ring, epoch } => {
            let new = accuse(cluster, *accuser, *accused, *ring, *epoch);
            if state.check(&new) == AccusationCheck::Fresh {
                state.accuse(new, at.mono);
            }
        }
    }
}

/// Offers all records repeatedly until the state converges.
fn offer_all(state: &mut Membership, cluster: &ClusterParams, records: &[Record], at: Now) {
    for _ in 0..records.len() + 2 {
        for record in records {
            offer(state, cluster, record, at);
        }
    }
}

fn fire_all(state: &mut Membership, at: Now) {
    while let Some(ix) = state.due(at.mono) {
        state.on_timeout(ix, at.mono);
    }
}

/// Returns the accuser, the accused and the ring of each valid or parked accusation.
fn stored_accusations(state: &Membership) -> Vec<(MemberId, MemberId, u8)> {
    let suspicions = state.iter().filter_map(|(_, ix)| state.suspicion(ix));
    let slots = suspicions.flat_map(|suspicion| &suspicion.slots);
    slots.map(|slot| (slot.accusation.accuser, slot.accusation.accused, slot.ring)).collect()
}

type Observed = (crate::crypto::Hash, BTreeMap<MemberId, (bool, bool)>);

fn observe(state: &mut Membership) -> Observed {
    let root = state.rehash();
    let states = state
        .iter()
        .map(|(id, ix)| (*id, (state.is_skippable(ix), state.is_suspected(ix))))
        .collect();
    (root, states)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    /// R3: the same records, in any order and with duplicates, converge to the same state and root
    /// hash.
    #[test]
    fn r3_state_is_independent_of_record_order(
        first in prop::collection::vec(record(), 1..30),
        second in prop::collection::vec(record(), 0..12),
        shuffle in any::<u64>(),
    ) {
        let cluster = cluster(RINGS);
        let shuffled = |records: &[Record]| {
            let mut records = records.to_vec();
            let mut rng = crate::types::seed::RngSeed([shuffle as u8; 32]).child(&alloc::format!("{shuffle}")).rng();
            for at in (1..records.len()).rev() {
                records.swap(at, rng.below(at as u64 + 1) as usize);
            }
            records
        };

        let mut ordered = world(&cluster);
        let mut reordered = world(&cluster);

        // Runs until no timers remain.
        let converge = |state: &mut Membership, records: &[Record], from: u64| {
            let mut step = 0;
            while step < 6 || state.next_timer().is_some() {
                let at = now(from + step * 5_000);
                fire_all(state, at);
                offer_all(state, &cluster, records, at);
                step += 1;
                assert!(step < 100, "state did not converge");
            }
        };

        converge(&mut ordered, &first, 1);
        converge(&mut reordered, &shuffled(&first), 1);
        prop_assert_eq!(observe(&mut ordered), observe(&mut reordered));

        let combined: Vec<Record> = first.iter().chain(&second).cloned().collect();
        converge(&mut ordered, &combined, 600_000);
        converge(&mut reordered, &shuffled(&combined), 600_000);
        prop_assert_eq!(observe(&mut ordered), observe(&mut reordered));
    }

    /// R5: at every step of a random sequence, the timers are determined by the stored accusations.
    /// The oracle asserts this after every change, along with R2 and the least fixpoint.
    #[test]
    fn r5_timers_are_derived_from_stored_accusations(
        steps in prop::collection::vec((record(), 0..1500u64), 1..60),
    ) {
        let cluster = cluster(RINGS);
        let mut state = world(&cluster);
        let mut ms = 1;

        for (record, wait) in steps {
            ms += wait;
            state.set_slowdown(if wait % 7 == 0 { 2 } else { 1 });
            fire_all(&mut state, now(ms));
            offer(&mut state, &cluster, &record, now(ms));
            state.accusations.force_oracle();
        }
    }

    /// R2: removing members drops the accusations by and against them, valid or parked, and no
    /// other accusation.
    #[test]
    fn r2_removal_drops_exactly_the_accusations_of_removed_members(
        records in prop::collection::vec(record(), 1..120),
        is_joining in any::<bool>(),
    ) {
        let cluster = cluster(RINGS);
        let mut state = world(&cluster);
        if is_joining {
            state.accusations.begin_joining();
        }
        for record in &records {
            offer(&mut state, &cluster, record, now(1));
        }
        let before = stored_accusations(&state);
        let members: Vec<_> = state.iter().map(|(id, ix)| (*id, ix)).collect();
        state.changes().take_touched();

        // Only the members that still have their initial note expire.
        let me = ix(&state, 0);
        state.accusations.force_oracle();
        state.expire(me, now(u64::from(cluster.lease_s) * 1000 + 1));

        let is_known = |id| state.ix(&id).is_some();
        let (kept, dropped): (Vec<_>, Vec<_>) = before
            .into_iter()
            .partition(|(accuser, accused, _)| is_known(*accuser) && is_known(*accused));
        prop_assert_eq!(stored_accusations(&state), kept);

        // The monitors must drop the removed members, and may have to replace accusations (R6).
        let touched = state.changes().take_touched().unwrap_or_default();
        for (_, removed) in members.iter().filter(|(id, _)| state.ix(id).is_none()) {
            prop_assert!(touched.any_of(&[*removed]));
        }
        for accused in dropped.iter().filter_map(|(_, accused, _)| state.ix(accused)) {
            prop_assert!(touched.any_of(&[accused]));
        }
    }

    /// Every member whose note or suspicion has changed is passed on for review.
    #[test]
    fn every_state_change_is_reported(
        steps in prop::collection::vec((record(), 0..1500u64), 1..60),
    ) {
        let cluster = cluster(RINGS);
        let (mut state, mut ms, mut reported) = (world(&cluster), 1, BTreeMap::new());
        for (record, wait) in steps {
            ms += wait;
            fire_all(&mut state, now(ms));
            offer(&mut state, &cluster, &record, now(ms));
            let status = |state: &Membership, ix| (!state.is_skippable(ix), state.is_suspected(ix), *state.peer(ix).note.hash());
            for ix in state.changes().take_unreviewed().into_keys() {
                reported.insert(state.id(ix), status(&state, ix));
            }
            for (id, ix) in state.iter() {
                prop_assert_eq!(reported.get(id), Some(&status(&state, ix)), "{:?}", id);
            }
        }
    }
}

/// Returns half the rebuttal timeout in ms.
fn half(cluster: &ClusterParams) -> u64 {
    cluster.rebuttal_timeout().as_millis() as u64 / 2
}

#[test]
fn r2_accusation_is_valid_iff_it_skips_only_skippable_members() {
    let cluster = cluster(RINGS);
    let mut state = world(&cluster);
    let chain = before(&state, 0, 0);
    let near = chain[0];
    let far = chain[1];

    assert_eq!(state.check(&accuse(&cluster, far, 0, 0, 1)), AccusationCheck::Blocked);
    assert_eq!(state.check(&accuse(&cluster, near, 0, 0, 2)), AccusationCheck::Future);
    assert_eq!(state.check(&accuse(&cluster, near, 0, 0, 0)), AccusationCheck::Stale);
    assert_eq!(state.check(&accuse(&cluster, 99, 0, 0, 1)), AccusationCheck::UnknownAccuser);
    assert_eq!(state.check(&accuse(&cluster, near, 99, 0, 1)), AccusationCheck::NotAccusable);

    state.apply_note(certificate(near), note(&cluster, near, 2, &[], true), now(5));
    let skips_departed = accuse(&cluster, far, 0, 0, 1);
    assert_eq!(state.check(&skips_departed), AccusationCheck::Fresh);
    state.accuse(Arc::clone(&skips_departed), now(5).mono);
    assert!(state.is_suspected(ix(&state, 0)));
    assert_eq!(state.check(&skips_departed), AccusationCheck::Duplicate);

    // The accuser's own state is irrelevant (R3).
    state.apply_note(certificate(far), note(&cluster, far, 2, &[], true), now(6));
    assert!(state.is_suspected(ix(&state, 0)));

    // Accusations on a disabled ring are rejected.
    state.apply_note(certificate(0), note(&cluster, 0, 2, &[0], false), now(7));
    assert_eq!(state.check(&accuse(&cluster, far, 0, 0, 2)), AccusationCheck::RingDisabled);
}

#[test]
fn r7_revalidated_accusation_is_pushed_again_only_at_its_timeout() {
    let cluster = cluster(RINGS);
    let mut state = world(&cluster);
    let chain = before(&state, 0, 0);
    let near = chain[0];
    let far = chain[1];

    for epoch in 2..=8 {
        state.apply_note(
            certificate(near),
            note(&cluster, near, epoch, &[], epoch % 2 == 0),
            now(SETTLED),
        );
        if epoch == 2 {
            state.accuse(accuse(&cluster, far, 0, 0, 1), now(SETTLED).mono);
        }
    }
    assert_eq!(state.changes().take_pushes().len(), 1);

    fire_all(&mut state, now(3 * SETTLED));
    assert_eq!(state.changes().take_pushes().len(), 1);
}

#[test]
fn r2_suspected_member_cannot_be_skipped() {
    let cluster = cluster(RINGS);
    let mut state = world(&cluster);
    let chain = before(&state, 0, 0);
    let near = chain[0];
    let far = chain[1];

    state.accuse(accuse(&cluster, far, near, 0, 1), now(SETTLED + 1).mono);
    assert!(state.is_suspected(ix(&state, near)));

    // The accusation is parked: stored, but neither valid, hashed nor pushed.
    let root = state.rehash();
    state.accuse(accuse(&cluster, far, 0, 0, 1), now(SETTLED + 1).mono);
    assert!(!state.is_suspected(ix(&state, 0)));
    assert_eq!(state.rehash(), root);
    assert_eq!(state.changes.clone().take_pushes().len(), 1);

    // The accusation becomes valid once the skipped member is skippable.
    let later = now(SETTLED + 1 + 2 * half(&cluster));
    fire_all(&mut state, later);
    assert!(state.is_skippable(ix(&state, near)));
    assert!(state.is_suspected(ix(&state, 0)));
}

#[test]
fn r5_member_becomes_skippable_exactly_at_rebuttal_timeout() {
    let cluster = cluster(RINGS);
    let mut state = world(&cluster);
    let near = before(&state, 0, 0)[0];
    let timeout = 2 * half(&cluster);

    state.accuse(accuse(&cluster, near, 0, 0, 1), now(SETTLED + 10).mono);
    fire_all(&mut state, now(SETTLED + 10 + timeout - 1));
    assert!(!state.is_skippable(ix(&state, 0)));

    state.set_slowdown(2);
    fire_all(&mut state, now(SETTLED + 10 + timeout));
    assert!(!state.is_skippable(ix(&state, 0)), "a slow member waits longer");

    state.set_slowdown(1);
    fire_all(&mut state, now(SETTLED + 10 + timeout));
    assert!(state.is_skippable(ix(&state, 0)));

    // A newer note immediately ends the member's skippable state.
    state.apply_note(certificate(0), note(&cluster, 0, 2, &[], false), now(SETTLED + 61 + timeout));
    assert!(!state.is_skippable(ix(&state, 0)));
    assert_eq!(state.next_timer(), None);
}

/// Without this delay, an accused member that pauses while rate-limited would get less than the
/// full patience.
#[test]
fn r5_ageing_is_delayed_by_gossip_time_after_last_note() {
    let cluster = cluster(RINGS);
    let mut state = world(&cluster);

    state.accuse(accuse(&cluster, before(&state, 0, 0)[0], 0, 0, 1), now(10).mono);
    assert_eq!(
        state.next_timer(),
        Some(now(0).mono + state.gossip_time() + state.params().rebuttal_timeout)
    );
}

/// Without the cap, a peer could keep crashed members alive by keeping this member busy.
#[test]
fn r25_rebuttal_timeout_is_at_most_eight_times_as_long() {
    let cluster = cluster(RINGS);
    let mut state = world(&cluster);
    let near = before(&state, 0, 0)[0];
    let gossip_time = state.gossip_time();

    state.accuse(accuse(&cluster, near, 0, 0, 1), now(10).mono);
    state.set_slowdown(crate::limits::SLOWDOWN_MAX);
    assert_eq!(
        state.next_timer(),
        Some(now(0).mono + gossip_time + state.params().rebuttal_timeout * 8)
    );
}

/// Without a restart, the closer accusation could take effect immediately, before the accused has
/// seen it.
#[test]
fn r5_closer_accusation_restarts_age() {
    let cluster = cluster(RINGS);
    let mut state = world(&cluster);
    let chain = before(&state, 0, 0);

    state.apply_note(certificate(chain[0]), note(&cluster, chain[0], 2, &[], true), now(5));
    state.accuse(accuse(&cluster, chain[1], 0, 0, 1), now(10).mono);
    state.accuse(accuse(&cluster, chain[0], 0, 0, 1), now(900).mono);

    assert_eq!(state.next_timer(), Some(now(900).mono + state.params().rebuttal_timeout));
    assert_eq!(state.suspicion(ix(&state, 0)).expect("member should be accused").slots.len(), 1);
}

/// A Byzantine member may send different notes to different peers, so an accusation that skips it
/// takes effect only one rebuttal timeout after its last note.
#[test]
fn r5_new_note_from_skipped_member_restarts_age() {
    let cluster = cluster(RINGS);
    let mut state = world(&cluster);
    let chain = before(&state, 0, 0);
    let half = half(&cluster);
    let leaving_note = |epoch| note(&cluster, chain[0], epoch, &[], true);

    state.apply_note(certificate(chain[0]), leaving_note(2), now(5));
    state.accuse(accuse(&cluster, chain[1], 0, 0, 1), now(10).mono);

    for round in 1..20 {
        state.apply_note(certificate(chain[0]), leaving_note(2 + round), now(10 + round * half));
        fire_all(&mut state, now(10 + round * half));
    }
    assert!(!state.is_skippable(ix(&state, 0)) && state.is_suspected(ix(&state, 0)));

    let spread = 2 * state.params().note_spread.as_millis() as u64;
    fire_all(&mut state, now(9 + 21 * half + spread));
    assert!(!state.is_skippable(ix(&state, 0)), "the note may still be in flight");

    fire_all(&mut state, now(10 + 21 * half + spread));
    assert!(
        state.is_skippable(ix(&state, 0)),
        "skipped member has been silent for a full rebuttal timeout"
    );
}

/// Ages also restart transitively: an accusation that skips the attacker keeps a second member
/// skippable, and an accusation on another ring skips that second member.
#[test]
fn r5_transitive_dependency_change_restarts_age() {
    let cluster = cluster(RINGS);
    let mut state = world(&cluster);
    let half = half(&cluster);

    let (attacker, middle, victim, ring) = (0..RINGS)
        .flat_map(|ring| (0..MEMBERS).map(move |victim| (ring, victim)))
        .find_map(|(ring, victim)| {
            let middle = before(&state, victim, ring)[0];
            let attacker = before(&state, middle, 0)[0];
            (ring > 0 && attacker != victim && attacker != before(&state, victim, ring)[1])
                .then_some((attacker, middle, victim, ring))
        })
        .expect("seven members should yield such a layout");
    let far = before(&state, middle, 0)[1];
    let farther = before(&state, victim, ring)[1];

    state.apply_note(certificate(attacker), note(&cluster, attacker, 2, &[], true), now(5));
    state.accuse(accuse(&cluster, far, middle, 0, 1), now(SETTLED + 6).mono);
    fire_all(&mut state, now(SETTLED + 6 + 2 * half));
    state.accuse(accuse(&cluster, farther, victim, ring, 1), now(SETTLED + 7 + 2 * half).mono);
    assert!(state.is_skippable(ix(&state, middle)) && state.is_suspected(ix(&state, victim)));

    state.apply_note(
        certificate(attacker),
        note(&cluster, attacker, 3, &[], true),
        now(SETTLED + 6 + 4 * half),
    );
    fire_all(&mut state, now(SETTLED + 7 + 4 * half));
    assert!(!state.is_skippable(ix(&state, middle)), "its accusation should age again");
    assert!(
        !state.is_skippable(ix(&state, victim)),
        "the accusation against the victim also depends on the attacker's last note"
    );

    fire_all(&mut state, now(2 * SETTLED + 6 + 6 * half));
    fire_all(&mut state, now(2 * SETTLED + 6 + 8 * half));
    assert!(state.is_skippable(ix(&state, victim)));
}

#[test]
fn r3_member_without_support_is_no_longer_skippable() {
    let cluster = cluster(RINGS);
    let half = half(&cluster);
    let mut state = world(&cluster);
    let chain = before(&state, 0, 0);

    state.accuse(accuse(&cluster, chain[1], chain[0], 0, 1), now(SETTLED + 1).mono);
    fire_all(&mut state, now(SETTLED + 1 + 2 * half));
    state.accuse(accuse(&cluster, chain[1], 0, 0, 1), now(SETTLED + 2 + 2 * half).mono);
    fire_all(&mut state, now(SETTLED + 2 + 4 * half));
    assert!(state.is_skippable(ix(&state, 0)));

    // The skipped member returns, so the accusation now skips a live member.
    let back = now(SETTLED + 3 + 4 * half);
    state.apply_note(certificate(chain[0]), note(&cluster, chain[0], 2, &[], false), back);
    assert!(!state.is_skippable(ix(&state, 0)) && !state.is_suspected(ix(&state, 0)));
    assert_eq!(state.next_timer(), None);
}

#[test]
fn r20_expired_members_are_removed_with_their_accusations() {
    let cluster = cluster(RINGS);
    let mut state = world(&cluster);
    let near = before(&state, 0, 0)[0];
    state.accuse(accuse(&cluster, near, 0, 0, 1), now(10).mono);

    let me = ix(&state, 6);
    let end = now(u64::from(cluster.lease_s) * 1000 + 1);
    state.expire(me, end);
    assert_eq!(state.len(), 1);
    assert_eq!(state.next_timer(), None);
}

/// R3: of two notes with the same epoch, the lower hash wins, whether it arrives before or after
/// the accused is skippable.
#[test]
fn r3_leave_at_same_epoch_applies_before_and_after_timeout() {
    let cluster = cluster(RINGS);
    let stays = note(&cluster, 0, 2, &[], false);
    let leaves = note(&cluster, 0, 2, &[], true);
    let mut late = world(&cluster);
    let mut early = world(&cluster);
    let near = before(&late, 0, 0)[0];

    late.apply_note(certificate(0), stays, now(5));
    late.accuse(accuse(&cluster, near, 0, 0, 2), now(SETTLED + 10).mono);
    fire_all(&mut late, now(SETTLED + 20 + 2 * half(&cluster)));
    assert!(late.is_skippable(ix(&late, 0)));

    let end = now(SETTLED + 30 + 2 * half(&cluster));
    late.apply_note(certificate(0), Arc::clone(&leaves), end);
    early.apply_note(certificate(0), leaves, end);
    assert!(late.records.has_left(ix(&late, 0)) && late.timed_out().len() == 0);
    assert_eq!(observe(&mut late), observe(&mut early));
}

#[test]
fn r18_renewal_right_after_a_newcomer_sees_it_on_the_rings() {
    let cluster = cluster(RINGS);
    let mut state = world(&cluster);

    state.apply_note(certificate(MEMBERS), note(&cluster, MEMBERS, 1, &[], false), now(1));
    state.replace_certificate(ix(&state, 0), certificate(0), now(1));
    assert!(!state.records.has_newcomers());
}
