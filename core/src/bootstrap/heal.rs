//! Partition healing: periodically contacts members that are skippable, so that the two sides of a
//! partition reconnect.

use crate::{
    MemberId, Mono, Rng,
    limits::{HEAL_DELTAS, HEAL_DIALERS, HEAL_WAIT_MAX},
    links::Outbox,
    membership::Membership,
};
use alloc::vec::Vec;
use core::time::Duration;

#[derive(Debug)]
pub(crate) struct Heal {
    /// Time of the next dial to a skippable member that has no link.
    next_dial: Mono,
    backoff: Duration,
    /// Time of the next ping to a skippable member that still has a link.
    next_ping: Mono,
}

/// The members to dial and ping now.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Attempts {
    pub(crate) dial: Option<MemberId>,
    pub(crate) ping: Option<MemberId>,
}

impl Heal {
    pub(crate) fn new(now: Mono) -> Self {
        Self { next_dial: now, backoff: Duration::ZERO, next_ping: now }
    }

    /// Starts healing once this member has joined.
    pub(crate) fn start(&mut self, period: Duration, now: Mono) {
        self.next_dial = now + period;
        self.backoff = period;
    }

    /// Handles members becoming skippable. Returns the time of the next dial.
    pub(crate) fn on_down(&mut self, period: Duration, now: Mono) -> Mono {
        if self.next_dial <= now {
            self.next_dial = now + period;
        }
        self.next_dial
    }

    /// Resets the backoff when a link to a skippable member comes up.
    pub(crate) fn on_link_up(&mut self, period: Duration) {
        self.backoff = period;
    }

    /// Selects skippable members to retry, one at a time. Members that still have a link are pinged, one
    /// per Δ, because pings are cheap and links survive a short partition. Other members are
    /// dialled, with increasing backoff while none responds. Also returns the time at which to poll
    /// again.
    pub(crate) fn poll(
        &mut self,
        members: &Membership,
        out: &Outbox,
        rng: &mut Rng,
        now: Mono,
    ) -> (Attempts, Option<Mono>) {
        let (params, mut attempts) = (members.params(), Attempts::default());
        if members.timed_out().len() == 0 {
            self.next_dial = self.next_dial.max(now);
            self.backoff = params.heal_period;
            return (attempts, None);
        }
        planted!(NoHeal => return (attempts, None));
        if self.next_dial <= now {
            // Once the network has recovered, members that are still skippable in this view may have no
            // other way to learn that they are considered skippable.
            let is_back = members.healing().has_reconnected(params.delta * HEAL_DELTAS, now);
            self.next_dial = now + if is_back { params.delta / 2 } else { self.backoff };
            self.backoff = (self.backoff * 2).min(HEAL_WAIT_MAX);
            // An unanswered dial is expensive, so only a few members dial in each round, regardless
            // of the network size.
            let is_dialer = is_back || rng.below(members.live() as u64) < HEAL_DIALERS;
            let down: Vec<MemberId> = members
                .timed_out()
                .map(|ix| members.id(ix))
                .filter(|id| !out.is_connected(id))
                .collect();
            let at = rng.below(down.len() as u64) as usize;
            attempts.dial = if is_dialer { down.get(at).copied() } else { None };
            if attempts.dial.is_some() {
                mark!(Heal);
            }
        }
        if self.next_ping <= now {
            self.next_ping = now + params.delta;
            let mut linked = linked_skippable_members(members, out);
            rng.sample(&mut linked, 1);
            attempts.ping = linked.pop();
        }
        (attempts, Some(self.next_dial.min(self.next_ping)))
    }

    /// Handles a response from a skippable member over an existing link. Returns the other members that
    /// may also have recovered and should be pinged immediately, or none if a member reconnected
    /// recently.
    pub(crate) fn on_response(
        &self,
        from: &MemberId,
        members: &Membership,
        out: &Outbox,
        now: Mono,
    ) -> Vec<MemberId> {
        mark!(HealLinked);
        if members.healing().has_reconnected(members.delta() * 4, now) {
            return Vec::new();
        }
        let mut others = linked_skippable_members(members, out);
        others.retain(|id| id != from);
        others
    }
}

/// Returns the members that are skippable but still have a link.
fn linked_skippable_members(members: &Membership, out: &Outbox) -> Vec<MemberId> {
    out.peers().filter(|id| members.is_timed_out(id)).copied().collect()
}
