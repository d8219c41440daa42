//! Selects every live member in turn for a periodic audit, regardless of its records (R15).

use super::{Context, turns::Turns};
use crate::{MemberId, Mono, Rng};
use alloc::collections::BTreeSet;
use core::time::Duration;

/// The observer's position in its lap around the first ring.
///
/// The order is fixed, so the periodic audits of a member are one lap apart. The starting position
/// is secret and random, so the observers are spread around the ring.
#[derive(Debug)]
pub(super) struct Lap {
    /// The member that was audited last. At first this is a random id, so it need not be a known
    /// member.
    position: MemberId,
    next: Mono,
    turns: Turns,
}

impl Lap {
    pub(super) fn new(period: Duration, rng: &mut Rng, now: Mono) -> Self {
        let mut position = MemberId([0; 32]);
        position.0[..8].copy_from_slice(&rng.next_u64().to_be_bytes());

        let phase = Duration::from_nanos(rng.below(period.as_nanos() as u64));
        Self { position, next: now + phase, turns: Turns::default() }
    }

    pub(super) fn next(&self) -> Mono {
        self.next
    }

    /// Returns the next live member, if an audit is due.
    pub(super) fn poll(
        &mut self,
        not_live: &BTreeSet<MemberId>,
        ctx: &Context<'_>,
    ) -> Option<MemberId> {
        let params = ctx.members.params();
        let now = ctx.now.mono;
        if now < self.next {
            return None;
        }

        self.next = now + params.audit_period(ctx.has_packets);
        if !self.turns.take(params) {
            return None;
        }

        let successors = ctx.members.successors(0, &self.position).map(|ix| ctx.members.id(ix));
        let is_live =
            |id: &MemberId| *id != ctx.me && !not_live.contains(id) && ctx.members.ix(id).is_some();
        // The successors exclude `position` itself, which may be the only other live member.
        let member = successors.chain([self.position]).find(is_live)?;

        self.position = member;
        Some(member)
    }
}
