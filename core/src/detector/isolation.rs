//! Tracks whether this member can reach the members that it monitors (R8).
//!
//! A member counts as *reached* until it misses a ping, and again after [`REACHED_ANSWERS`]
//! consecutive responses. The local member is *isolated* while it reaches almost no members.
//! Witness pings ensure that every monitored member is pinged soon after the first misses. During
//! an isolation, each response immediately triggers another ping, so a single healthy link ends the
//! isolation within a few round trips.

use super::Detector;
use crate::{
    id::MemberId,
    limits::{ISOLATED_SHARE, REACHED_ANSWERS, STRUGGLING_SHARE},
    time::Mono,
};
use alloc::vec::Vec;

/// A period during which this member reached almost no other members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Isolation {
    pub(crate) since: Mono,
    /// End of the isolation, or `None` while it is ongoing.
    pub(crate) until: Option<Mono>,
    /// Send time of the last ping that was lost on a link. Failed dials are excluded, because they
    /// may have started before connectivity returned.
    pub(crate) last_loss: Mono,
}

impl Detector {
    /// Returns the current or most recent isolation.
    pub(crate) fn isolation(&self) -> Option<Isolation> {
        self.isolation
    }

    pub(crate) fn is_isolated(&self) -> bool {
        self.isolation.is_some_and(|isolation| isolation.until.is_none())
    }

    /// Returns `true` if too few monitored members are reached. Members that have never been pinged
    /// are ignored.
    fn reaches_too_few(&self) -> bool {
        let known = self
            .targets
            .values()
            .filter(|target| target.round_trip.count > 0 || target.unproven > 0);
        let (known, reached) = known.fold((0, 0), |(known, reached), target| {
            (known + 1, reached + u32::from(target.unproven == 0))
        });
        reached * ISOLATED_SHARE < known
    }

    /// Returns `true` if this member is nearly isolated: it reaches fewer than one in
    /// [`STRUGGLING_SHARE`] of the members other than `peer`.
    pub(crate) fn is_nearly_isolated(&self, peer: &MemberId) -> bool {
        let others =
            self.targets.iter().filter(|(id, target)| *id != peer && target.round_trip.count > 0);
        let (known, reached) = others.fold((0, 0), |(known, reached), (_, target)| {
            (known + 1, reached + u32::from(target.unproven == 0))
        });
        reached * STRUGGLING_SHARE < known
    }

    /// Handles a missed ping that was sent at `sent`, or a failed dial in place of a ping.
    pub(super) fn on_unreached(&mut self, id: &MemberId, sent: Option<Mono>, now: Mono) {
        let Some(target) = self.targets.get_mut(id) else { return };
        target.unproven = REACHED_ANSWERS;
        if !self.is_isolated() && self.reaches_too_few() {
            mark!(R8Isolated);
            self.isolation = Some(Isolation { since: now, until: None, last_loss: now });
            let idle = self.targets.iter().filter(|(other, target)| {
                *other != id && target.misses == 0 && target.unproven > 0
            });
            let idle: Vec<MemberId> = idle.map(|(other, _)| *other).collect();
            for other in &idle {
                self.update_target(other, |target| target.next = now);
            }
        }
        if let (Some(isolation @ Isolation { until: None, .. }), Some(sent)) =
            (&mut self.isolation, sent)
        {
            isolation.last_loss = isolation.last_loss.max(sent);
        }
    }

    /// Handles a timely response to a ping.
    pub(super) fn on_reached(&mut self, id: &MemberId, now: Mono) {
        let Some(target) = self.targets.get_mut(id) else { return };
        target.unproven = target.unproven.saturating_sub(1);
        let is_proven = target.unproven == 0;
        if !self.is_isolated() {
            return;
        }
        if !is_proven {
            self.update_target(id, |target| target.next = now);
        } else if !self.reaches_too_few() {
            self.isolation =
                self.isolation.map(|isolation| Isolation { until: Some(now), ..isolation });
        }
    }
}
