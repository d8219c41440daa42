use super::{
    AccusationCheck, Membership,
    fixture::{MEMBERS, RINGS, accuse, before, certificate, ix, network, note, now, world},
};
use crate::{api::action::Notification, id::MemberId, params::NetworkParams, time::Now};
use alloc::{collections::BTreeMap, sync::Arc, vec::Vec};
use core::time::Duration;
use proptest::prelude::*;

/// A time in ms from which on the first notes delay the age of no accusation.
const SETTLED: u64 = 10_000;

/// One record as it may reach a view.
#[derive(Clone, Debug)]
enum Record {
    Note { member: u8, epoch: u64, off: Vec<u8>, leaving: bool },
    Accusation { accuser: u8, accused: u8, ring: u8, epoch: u64 },
}

fn record() -> impl Strategy<Value = Record> {
    prop_oneof![
        1 => (0..MEMBERS, 2..4u64, prop::collection::vec(0..RINGS, 0..2), prop::bool::weighted(0.1))
            .prop_map(|(member, epoch, off, leaving)| Record::Note { member, epoch, off, leaving }),
        8 => (0..MEMBERS, 0..MEMBERS, 0..RINGS, 1..3u64).prop_filter("oneself", |(a, b, _, _)| a != b)
            .prop_map(|(accuser, accused, ring, epoch)| Record::Accusation { accuser, accused, ring, epoch }),
    ]
}

fn offer(state: &mut Membership, network: &NetworkParams, record: &Record, at: Now) {
    match record {
        Record::Note { member, epoch, off, leaving } => {
            let new = note(network, *member, *epoch, off, *leaving);
            let held = state.roster.by_id(&new.id()).map(|peer| (peer.note.epoch(), *peer.note.hash()));
            let better = held.is_none_or(|(epoch, hash)| {
                (new.epoch(), hash) > (epoch, *new.hash()) && *new.hash() != hash
            });
            if better {
                state.apply_note(certificate(*member), new, at);
                state.add_newcomers(at.mono);
            }
        }
        Record::Accusation { accuser, accused, ring, epoch } => {
            let new = accuse(network, *accuser, *accused, *ring, *epoch);
            if state.check(&new, at.mono) == AccusationCheck::Fresh {
                state.accuse(new, at.mono);
            }
        }
    }
}

/// Offers all, again and again, until nothing changes.
fn offer_all(state: &mut Membership, network: &NetworkParams, records: &[Record], at: Now) {
    for _ in 0..records.len() + 2 {
        records.iter().for_each(|record| offer(state, network, record, at));
    }
}

fn fire_all(state: &mut Membership, at: Now) {
    while let Some(ix) = state.due(at.mono) {
        state.on_timeout(ix, at.mono);
    }
}

type Shown = (crate::crypto::Hash, BTreeMap<MemberId, (bool, bool)>);

fn shown(state: &mut Membership) -> Shown {
    let root = state.rehash();
    let stands =
        state.roster.iter().map(|(id, ix)| (*id, (!state.is_live(ix), state.is_suspected(ix)))).collect();
    (root, stands)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    /// R2: the same records in any order, with repeats, give the same state and the same root, at rest.
    #[test]
    fn r2_same_records_in_any_order_same_state(
        first in prop::collection::vec(record(), 1..30),
        second in prop::collection::vec(record(), 0..12),
        shuffle in any::<u64>(),
    ) {
        let network = network(RINGS);
        let shuffled = |records: &[Record]| {
            let mut records = records.to_vec();
            let mut rng = crate::seed::Seed([shuffle as u8; 32]).child(&alloc::format!("{shuffle}")).rng();
            for at in (1..records.len()).rev() {
                records.swap(at, rng.below(at as u64 + 1) as usize);
            }
            records
        };
        let (mut a, mut b) = (world(&network), world(&network));
        // Goes on until no timer is left.
        let rest = |state: &mut Membership, records: &[Record], from: u64| {
            let mut step = 0;
            while step < 6 || state.next_timer().is_some() {
                let at = now(from + step * 5_000);
                fire_all(state, at);
                offer_all(state, &network, records, at);
                step += 1;
                assert!(step < 100, "never at rest");
            }
        };
        rest(&mut a, &first, 1);
        rest(&mut b, &shuffled(&first), 1);
        prop_assert_eq!(shown(&mut a), shown(&mut b));
        let all: Vec<Record> = first.iter().chain(&second).cloned().collect();
        rest(&mut a, &all, 600_000);
        rest(&mut b, &shuffled(&all), 600_000);
        prop_assert_eq!(shown(&mut a), shown(&mut b));
    }

    /// R4: at every step of a random sequence, the timers follow from the accusations held. The oracle asserts this
    /// after every change, with R1 and the least fixpoint.
    #[test]
    fn r4_timers_are_a_function_of_the_accusations_held(
        steps in prop::collection::vec((record(), 0..1500u64), 1..60),
    ) {
        let network = network(RINGS);
        let mut state = world(&network);
        let mut ms = 1;
        for (record, wait) in steps {
            ms += wait;
            if wait % 7 == 0 {
                let by = Duration::from_millis(wait);
                match wait % 2 {
                    0 => state.reduce_ages_for_waiting(by, now(ms).mono),
                    _ => state.reduce_ages(by, now(ms).mono),
                }
            }
            fire_all(&mut state, now(ms));
            offer(&mut state, &network, &record, now(ms));
            state.oracle_credit = usize::MAX / 2;
        }
    }

    /// Whoever follows the notifications knows the state of each member after every turn.
    #[test]
    fn every_change_of_state_is_reported(
        steps in prop::collection::vec((record(), 0..1500u64), 1..60),
    ) {
        let network = network(RINGS);
        let (mut state, mut ms, mut reported) = (world(&network), 1, BTreeMap::new());
        for (record, wait) in steps {
            ms += wait;
            fire_all(&mut state, now(ms));
            offer(&mut state, &network, &record, now(ms));
            for notification in state.take_notifications() {
                if matches!(notification, Notification::Updated { .. }) {
                    continue;
                }
                let is_live = !matches!(notification, Notification::Down { .. } | Notification::Left { .. });
                let standing = (is_live, matches!(notification, Notification::Accused { .. }));
                reported.insert(notification.subject().expect("a member"), standing);
            }
            for (id, ix) in state.iter() {
                let is_live = state.is_live(ix);
                let standing = (is_live, is_live && state.is_suspected(ix));
                prop_assert_eq!(reported.get(id), Some(&standing), "{:?}", id);
            }
        }
    }
}

/// Half of the answer time, in ms.
fn half(network: &NetworkParams) -> u64 {
    network.answer_time().as_millis() as u64 / 2
}

#[test]
fn r1_an_accusation_is_valid_iff_all_between_are_out() {
    let network = network(RINGS);
    let mut state = world(&network);
    let chain = before(&state, 0, 0);
    let (near, far) = (chain[0], chain[1]);
    assert_eq!(state.check(&accuse(&network, far, 0, 0, 1), now(5).mono), AccusationCheck::Blocked);
    assert_eq!(state.check(&accuse(&network, near, 0, 0, 2), now(5).mono), AccusationCheck::Future);
    assert_eq!(state.check(&accuse(&network, near, 0, 0, 0), now(5).mono), AccusationCheck::Stale);
    assert_eq!(state.check(&accuse(&network, 99, 0, 0, 1), now(5).mono), AccusationCheck::UnknownAccuser);
    assert_eq!(state.check(&accuse(&network, near, 99, 0, 1), now(5).mono), AccusationCheck::NotAccusable);
    state.apply_note(certificate(near), note(&network, near, 2, &[], true), now(5));
    let over_left = accuse(&network, far, 0, 0, 1);
    assert_eq!(state.check(&over_left, now(5).mono), AccusationCheck::Fresh);
    state.accuse(Arc::clone(&over_left), now(5).mono);
    assert!(state.is_suspected(ix(&state, 0)));
    assert_eq!(state.check(&over_left, now(5).mono), AccusationCheck::Duplicate);
    // The accuser's own state never matters (R2).
    state.apply_note(certificate(far), note(&network, far, 2, &[], true), now(6));
    assert!(state.is_suspected(ix(&state, 0)));
    // A disabled ring.
    state.apply_note(certificate(0), note(&network, 0, 2, &[0], false), now(7));
    assert_eq!(state.check(&accuse(&network, far, 0, 0, 2), now(5).mono), AccusationCheck::RingDisabled);
}

#[test]
fn r1_a_merely_accused_member_is_not_skipped() {
    let network = network(RINGS);
    let mut state = world(&network);
    let chain = before(&state, 0, 0);
    let (near, far) = (chain[0], chain[1]);
    state.accuse(accuse(&network, far, near, 0, 1), now(SETTLED + 1).mono);
    assert!(state.is_suspected(ix(&state, near)));
    // Parked: held and pushed, but neither valid nor hashed.
    let root = state.rehash();
    state.accuse(accuse(&network, far, 0, 0, 1), now(SETTLED + 1).mono);
    assert!(!state.is_suspected(ix(&state, 0)));
    assert_eq!(state.rehash(), root);
    assert_eq!(state.pushes.len(), 2);
    // It becomes valid when the member between is down.
    let later = now(SETTLED + 1 + 2 * half(&network));
    fire_all(&mut state, later);
    assert!(!state.is_live(ix(&state, near)));
    assert!(state.is_suspected(ix(&state, 0)));
}

#[test]
fn r4_a_member_goes_down_after_the_answer_time_and_not_before() {
    let network = network(RINGS);
    let mut state = world(&network);
    let near = before(&state, 0, 0)[0];
    let answer = 2 * half(&network);
    state.accuse(accuse(&network, near, 0, 0, 1), now(SETTLED + 10).mono);
    fire_all(&mut state, now(SETTLED + 10 + answer - 1));
    assert!(state.is_live(ix(&state, 0)));
    state.reduce_ages(Duration::from_millis(50), now(SETTLED + 10 + answer - 1).mono);
    fire_all(&mut state, now(SETTLED + 10 + answer));
    assert!(state.is_live(ix(&state, 0)), "set back");
    fire_all(&mut state, now(SETTLED + 60 + answer));
    assert!(!state.is_live(ix(&state, 0)));
    // A newer note brings it back at once.
    state.apply_note(certificate(0), note(&network, 0, 2, &[], false), now(SETTLED + 61 + answer));
    assert!(state.is_live(ix(&state, 0)));
    assert_eq!(state.next_timer(), None);
}

/// Otherwise a pause that begins while the accused waits for its rate limit would have less than the patience.
#[test]
fn r4_accusation_ages_from_delta_after_the_last_note() {
    let network = network(RINGS);
    let mut state = world(&network);
    state.accuse(accuse(&network, before(&state, 0, 0)[0], 0, 0, 1), now(10).mono);
    state.reduce_ages(Duration::from_millis(5), now(20).mono);
    assert_eq!(state.next_timer(), Some(now(0).mono + state.delta() + state.params.answer_time));
}

/// Otherwise a peer that keeps this member busy keeps the crashed alive.
#[test]
fn r4_input_that_waits_sets_an_age_back_by_four_delta_at_most() {
    let network = network(RINGS);
    let mut state = world(&network);
    let near = before(&state, 0, 0)[0];
    let delta = state.delta();
    state.accuse(accuse(&network, near, 0, 0, 1), now(10).mono);
    for round in 1..10 {
        state.reduce_ages_for_waiting(delta, now(10).mono + delta * round);
    }
    assert_eq!(state.next_timer(), Some(now(10).mono + state.params.answer_time + delta * 4));
}

/// Otherwise the closer one, which the accused has not seen yet, could count at once.
#[test]
fn r4_a_closer_accusation_begins_anew() {
    let network = network(RINGS);
    let mut state = world(&network);
    let chain = before(&state, 0, 0);
    state.apply_note(certificate(chain[0]), note(&network, chain[0], 2, &[], true), now(5));
    state.accuse(accuse(&network, chain[1], 0, 0, 1), now(10).mono);
    state.accuse(accuse(&network, chain[0], 0, 0, 1), now(900).mono);
    assert_eq!(state.next_timer(), Some(now(900).mono + state.params.answer_time));
    assert_eq!(state.suspicion(ix(&state, 0)).expect("accused").slots.len(), 1);
}

/// Nobody knows what a liar says to others. So an accusation over it counts only an answer time after its last note.
#[test]
fn r4_an_age_begins_anew_when_a_member_that_it_reaches_over_speaks_again() {
    let network = network(RINGS);
    let mut state = world(&network);
    let chain = before(&state, 0, 0);
    let half = half(&network);
    let out = |epoch| note(&network, chain[0], epoch, &[], true);
    state.apply_note(certificate(chain[0]), out(2), now(5));
    state.accuse(accuse(&network, chain[1], 0, 0, 1), now(10).mono);
    for round in 1..20 {
        state.apply_note(certificate(chain[0]), out(2 + round), now(10 + round * half));
        fire_all(&mut state, now(10 + round * half));
    }
    assert!(state.is_live(ix(&state, 0)) && state.is_suspected(ix(&state, 0)));
    let spread = 2 * state.params.note_spread.as_millis() as u64;
    fire_all(&mut state, now(9 + 21 * half + spread));
    assert!(state.is_live(ix(&state, 0)), "its note may still be on its way");
    fire_all(&mut state, now(10 + 21 * half + spread));
    assert!(!state.is_live(ix(&state, 0)), "now it was silent for an answer time");
}

/// The same where the liar keeps another member down, and a third one has an accusation over that one on another ring.
#[test]
fn r4_an_age_begins_anew_with_all_that_it_rests_on() {
    let network = network(RINGS);
    let mut state = world(&network);
    let half = half(&network);
    let (liar, middle, victim, ring) = (0..RINGS)
        .flat_map(|ring| (0..MEMBERS).map(move |victim| (ring, victim)))
        .find_map(|(ring, victim)| {
            let middle = before(&state, victim, ring)[0];
            let liar = before(&state, middle, 0)[0];
            (ring > 0 && liar != victim && liar != before(&state, victim, ring)[1])
                .then_some((liar, middle, victim, ring))
        })
        .expect("seven members");
    let (far, farther) = (before(&state, middle, 0)[1], before(&state, victim, ring)[1]);
    state.apply_note(certificate(liar), note(&network, liar, 2, &[], true), now(5));
    state.accuse(accuse(&network, far, middle, 0, 1), now(SETTLED + 6).mono);
    fire_all(&mut state, now(SETTLED + 6 + 2 * half));
    state.accuse(accuse(&network, farther, victim, ring, 1), now(SETTLED + 7 + 2 * half).mono);
    assert!(!state.is_live(ix(&state, middle)) && state.is_suspected(ix(&state, victim)));
    state.apply_note(certificate(liar), note(&network, liar, 3, &[], true), now(SETTLED + 6 + 4 * half));
    fire_all(&mut state, now(SETTLED + 7 + 4 * half));
    assert!(!state.is_live(ix(&state, middle)), "it stays down, and nobody is told otherwise");
    assert!(
        state.is_live(ix(&state, victim)),
        "what is held against this one rests on the liar's last word, too"
    );
    fire_all(&mut state, now(2 * SETTLED + 6 + 6 * half));
    assert!(!state.is_live(ix(&state, victim)));
}

/// By its own clock, the accused may have removed its accuser already.
#[test]
fn r4_an_accuser_whose_lease_ends_soon_puts_nobody_down() {
    let network = network(RINGS);
    let mut state = world(&network);
    let near = before(&state, 0, 0)[0];
    let (lease, allowance) =
        (state.params.lease.as_millis() as u64, state.params.allowance.as_millis() as u64);
    let soon = lease - allowance * 2 + 1;
    (0..MEMBERS).filter(|member| *member != near).for_each(|member| {
        state.apply_note(certificate(member), note(&network, member, soon, &[], false), now(soon));
    });
    state.accuse(accuse(&network, near, 0, 0, soon), now(soon).mono);
    fire_all(&mut state, now(soon + 60_000));
    assert!(state.is_suspected(ix(&state, 0)) && state.is_live(ix(&state, 0)));
    state.apply_note(certificate(near), note(&network, near, soon + 60_000, &[], false), now(soon + 60_000));
    fire_all(&mut state, now(soon + 60_000 + 2 * half(&network)));
    assert!(!state.is_live(ix(&state, 0)), "it has renewed its lease");
}

#[test]
fn r6_a_down_member_without_support_is_held_and_then_returns() {
    let network = network(RINGS);
    let half = half(&network);
    for is_healing in [false, true] {
        let mut state = world(&network);
        let chain = before(&state, 0, 0);
        state.accuse(accuse(&network, chain[1], chain[0], 0, 1), now(SETTLED + 1).mono);
        fire_all(&mut state, now(SETTLED + 1 + 2 * half));
        state.accuse(accuse(&network, chain[1], 0, 0, 1), now(SETTLED + 2 + 2 * half).mono);
        fire_all(&mut state, now(SETTLED + 2 + 4 * half));
        assert!(!state.is_live(ix(&state, 0)));
        // The member between returns, so the accusation is over a live member now.
        let back = now(SETTLED + 3 + 4 * half);
        if is_healing {
            state.on_reconnected(back.mono);
        }
        state.apply_note(certificate(chain[0]), note(&network, chain[0], 2, &[], false), back);
        let held = state.suspicion(ix(&state, 0)).and_then(|case| case.quarantined_until).expect("held");
        let (compared, pinged) = (state.params.delta * 4, state.params.detection + state.params.delta * 2);
        assert_eq!(held.since(back.mono), if is_healing { compared } else { pinged });
        assert!(!state.is_live(ix(&state, 0)));
        fire_all(&mut state, Now { mono: held, ..back });
        assert!(state.is_live(ix(&state, 0)));
    }
}

#[test]
fn r9_whatever_is_out_of_lease_is_forgotten_with_its_accusations() {
    let network = network(RINGS);
    let mut state = world(&network);
    let near = before(&state, 0, 0)[0];
    state.accuse(accuse(&network, near, 0, 0, 1), now(10).mono);
    let me = ix(&state, 6);
    let end = now(u64::from(network.lease_s) * 1000 + 1);
    state.expire(me, end.mono);
    assert_eq!(state.roster.len(), 1);
    assert_eq!(state.next_timer(), None);
}

/// R2: of two notes with one epoch the lower hash counts, whether it came before or after the accused went down.
#[test]
fn r2_a_leave_at_an_equal_epoch_counts_before_and_after_the_timer() {
    let network = network(RINGS);
    let (stays, leaves) = (note(&network, 0, 2, &[], false), note(&network, 0, 2, &[], true));
    let (mut late, mut early) = (world(&network), world(&network));
    let near = before(&late, 0, 0)[0];
    late.apply_note(certificate(0), stays, now(5));
    late.accuse(accuse(&network, near, 0, 0, 2), now(SETTLED + 10).mono);
    fire_all(&mut late, now(SETTLED + 20 + 2 * half(&network)));
    assert!(!late.is_live(ix(&late, 0)));
    let end = now(SETTLED + 30 + 2 * half(&network));
    late.apply_note(certificate(0), Arc::clone(&leaves), end);
    early.apply_note(certificate(0), leaves, end);
    assert_eq!(late.standing(ix(&late, 0)), super::Standing::Left);
    assert_eq!(shown(&mut late), shown(&mut early));
}

#[test]
fn r6_ages_run_over_a_held_member_once_it_has_left() {
    let network = network(RINGS);
    let mut state = world(&network);
    let chain = before(&state, 0, 0);
    let half = half(&network);
    // chain[0] goes down by an accusation over chain[1], and is quarantined when chain[1] is back.
    state.accuse(accuse(&network, chain[2], chain[1], 0, 1), now(SETTLED + 1).mono);
    fire_all(&mut state, now(SETTLED + 1 + 2 * half));
    state.accuse(accuse(&network, chain[2], chain[0], 0, 1), now(SETTLED + 2 + 2 * half).mono);
    fire_all(&mut state, now(SETTLED + 2 + 4 * half));
    let back = now(SETTLED + 3 + 4 * half);
    state.apply_note(certificate(chain[1]), note(&network, chain[1], 2, &[], false), back);
    assert!(state.suspicion(ix(&state, chain[0])).is_some_and(|case| case.quarantined_until.is_some()));
    // An accusation over it is valid, but does not age. When it leaves, the accusation ages.
    state.accuse(accuse(&network, chain[1], 0, 0, 1), back.mono);
    assert!(state.is_suspected(ix(&state, 0)));
    let age = |state: &Membership| state.suspicion(ix(state, 0)).and_then(|case| case.oldest()).is_some();
    assert!(!age(&state));
    state.apply_note(certificate(chain[0]), note(&network, chain[0], 2, &[], true), back);
    assert!(age(&state));
}
