//! Finds lost members again, so that a partition heals (R16).
//!
//! Each member is responsible for the skippable members that directly follow it on the first ring. On
//! either side of a partition, every member of the other side is therefore probed once per round,
//! however many members have crashed for good. Each round also covers one other ring, because a
//! predecessor on the first may be Byzantine.

use crate::{
    MemberId, Mono, Rng,
    limits::HEAL_BATCH_MAX,
    liveness::packet::{self, ANY_RUN, Challenge, Nonce},
    membership::Membership,
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::{net::SocketAddr, time::Duration};

#[derive(Debug)]
pub(crate) struct Heal {
    next_round: Mono,
    /// The target of each unanswered probe of the current round.
    outstanding: BTreeMap<Nonce, (MemberId, SocketAddr)>,
}

impl Heal {
    pub(crate) fn new(first_round: Mono) -> Self {
        Self { next_round: first_round, outstanding: BTreeMap::new() }
    }

    pub(crate) fn next_round(&self) -> Mono {
        self.next_round
    }

    /// Starts a round if one is due, and returns the members to contact in it.
    pub(crate) fn poll(
        &mut self,
        lost: impl FnOnce(&mut Rng) -> BTreeSet<MemberId>,
        period: Duration,
        rng: &mut Rng,
        now: Mono,
    ) -> Vec<MemberId> {
        planted!(NoHeal => self.next_round = now + period);
        if now < self.next_round {
            return Vec::new();
        }

        self.next_round = now + period;
        self.outstanding.clear();

        let mut lost = Vec::from_iter(lost(rng));
        rng.sample(&mut lost, HEAL_BATCH_MAX);
        lost
    }

    /// Returns the challenge of a new probe.
    pub(crate) fn challenge(&mut self, to: MemberId, addr: SocketAddr, rng: &mut Rng) -> Challenge {
        let nonce = packet::nonce(rng);
        self.outstanding.insert(nonce, (to, addr));
        Challenge { nonce, run: ANY_RUN }
    }

    /// Spends an outstanding nonce, which entitles one answer to a signature check.
    pub(crate) fn take_probe(&mut self, nonce: &Nonce) -> Option<(MemberId, SocketAddr)> {
        self.outstanding.remove(nonce)
    }
}

/// Returns the skippable members for which `me` is responsible in one round. Those that have left are
/// omitted, because they look for the others when they return.
pub(crate) fn lost_successors(
    me: &MemberId,
    members: &Membership,
    rng: &mut Rng,
) -> BTreeSet<MemberId> {
    let other_ring = rng.below(members.params().rings.into()) as u8;
    [0, other_ring]
        .into_iter()
        .flat_map(|ring| members.successors(ring, me).take_while(|ix| members.is_skippable(*ix)))
        .filter(|ix| !members.peer(*ix).note.leaving())
        .map(|ix| members.id(ix))
        .collect()
}
