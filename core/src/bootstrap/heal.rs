//! Finds lost members again, so that a partition heals (R9).
//!
//! Each member is responsible for the skippable members that directly follow it on the first ring.
//! On either side of a partition, every member of the other side is therefore probed once per
//! round, however many members have crashed permanently. Each round also covers one other ring,
//! because a predecessor on the first ring may be Byzantine.

use super::Bootstrap;
use crate::{MemberId, Mono, Rng, limits::HEAL_BATCH_MAX, links::Links, membership::Membership};
use alloc::{collections::BTreeSet, vec::Vec};
use core::time::Duration;

impl Bootstrap {
    /// Returns the skippable members to contact, if a round of healing is due.
    pub(crate) fn poll_heal(
        &mut self,
        members: &Membership,
        links: &Links,
        rng: &mut Rng,
        now: Mono,
    ) -> Vec<MemberId> {
        let lost = |rng: &mut _| {
            let mut lost = lost_successors(&self.me, members, rng);
            lost.extend(links.peers().filter(|peer| members.is_timed_out(peer)));
            lost
        };
        self.heal.poll(lost, members.params().heal_period, rng, now)
    }

    /// Like [`Bootstrap::poll_heal`], but for any members of the saved view, because no contact has
    /// responded.
    pub(crate) fn poll_saved_view(
        &mut self,
        members: &Membership,
        rng: &mut Rng,
        now: Mono,
    ) -> Vec<MemberId> {
        let others =
            |_: &mut _| members.iter().map(|(id, _)| *id).filter(|id| *id != self.me).collect();
        self.heal.poll(others, members.params().heal_period, rng, now)
    }

    pub(crate) fn next_heal(&self) -> Mono {
        self.heal.next_round
    }
}

/// Paces the rounds of healing.
#[derive(Debug)]
pub(super) struct Heal {
    next_round: Mono,
}

impl Heal {
    pub(super) fn new(first_round: Mono) -> Self {
        Self { next_round: first_round }
    }

    /// Starts a round if one is due, and returns the members to contact in it.
    fn poll(
        &mut self,
        lost: impl FnOnce(&mut Rng) -> BTreeSet<MemberId>,
        period: Duration,
        rng: &mut Rng,
        now: Mono,
    ) -> Vec<MemberId> {
        if now < self.next_round {
            return Vec::new();
        }

        self.next_round = now + period;

        let mut lost = Vec::from_iter(lost(rng));
        rng.sample(&mut lost, HEAL_BATCH_MAX);
        lost
    }
}

/// Returns the skippable members for which `me` is responsible in one round. Members that have left
/// are omitted, because they contact the cluster themselves when they return.
fn lost_successors(me: &MemberId, members: &Membership, rng: &mut Rng) -> BTreeSet<MemberId> {
    let other_ring = rng.below(members.params().rings.into()) as u8;
    [0, other_ring]
        .into_iter()
        .flat_map(|ring| members.successors(ring, me).take_while(|ix| members.is_skippable(*ix)))
        .filter(|ix| !members.peer(*ix).note.leaving())
        .map(|ix| members.id(ix))
        .collect()
}
