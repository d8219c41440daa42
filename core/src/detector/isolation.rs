//! Whether this member reaches the members that it watches (R8).
//!
//! A member is *reached* until it misses a ping, and again after [`REACHED_ANSWERS`] answers in a row. This member is
//! *isolated* while it reaches almost none. Witnesses get every watched member pinged soon after the first misses. During
//! an isolation each answer is followed by another ping at once, so one good link ends it within a few round trips.

use super::Detector;
use crate::{
    id::MemberId,
    limits::{ISOLATED_SHARE, REACHED_ANSWERS, STRUGGLING_SHARE},
    time::Mono,
};
use alloc::vec::Vec;

/// A period in which this member reached almost nobody.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Isolation {
    pub(crate) since: Mono,
    /// `None` while it lasts.
    pub(crate) until: Option<Mono>,
    /// When the last ping that it lost on a link was sent. Failed dials do not count: they may be from before a heal.
    pub(crate) last_loss: Mono,
}

impl Detector {
    /// The current isolation, or the last one.
    pub(crate) fn isolation(&self) -> Option<Isolation> {
        self.isolation
    }

    pub(crate) fn is_isolated(&self) -> bool {
        self.isolation.is_some_and(|isolation| isolation.until.is_none())
    }

    /// Whether it reaches too few. Members that were never pinged count for neither side.
    fn reaches_too_few(&self) -> bool {
        let known = self.targets.values().filter(|target| target.round_trip.count > 0 || target.unproven > 0);
        let (known, reached) = known
            .fold((0, 0), |(known, reached), target| (known + 1, reached + u32::from(target.unproven == 0)));
        reached * ISOLATED_SHARE < known
    }

    /// Whether it is close to an isolation: it reaches fewer than one in [`STRUGGLING_SHARE`] of the members other than `peer`.
    pub(crate) fn is_struggling(&self, peer: &MemberId) -> bool {
        let others = self.targets.iter().filter(|(id, target)| *id != peer && target.round_trip.count > 0);
        let (known, reached) = others.fold((0, 0), |(known, reached), (_, target)| {
            (known + 1, reached + u32::from(target.unproven == 0))
        });
        reached * STRUGGLING_SHARE < known
    }

    /// A member has missed a ping that was sent at `sent`, or a dial in its place.
    pub(super) fn on_unreached(&mut self, id: &MemberId, sent: Option<Mono>, now: Mono) {
        let Some(target) = self.targets.get_mut(id) else { return };
        target.unproven = REACHED_ANSWERS;
        if !self.is_isolated() && self.reaches_too_few() {
            mark!(R8Isolated);
            self.isolation = Some(Isolation { since: now, until: None, last_loss: now });
            let idle = self
                .targets
                .iter()
                .filter(|(other, target)| *other != id && target.misses == 0 && target.unproven > 0);
            let idle: Vec<MemberId> = idle.map(|(other, _)| *other).collect();
            idle.iter().for_each(|other| self.change(other, |target| target.next = now));
        }
        if let (Some(isolation @ Isolation { until: None, .. }), Some(sent)) = (&mut self.isolation, sent) {
            isolation.last_loss = isolation.last_loss.max(sent);
        }
    }

    /// A member has answered a ping in time.
    pub(super) fn on_reached(&mut self, id: &MemberId, now: Mono) {
        let Some(target) = self.targets.get_mut(id) else { return };
        target.unproven = target.unproven.saturating_sub(1);
        let is_proven = target.unproven == 0;
        if !self.is_isolated() {
            return;
        }
        if !is_proven {
            self.change(id, |target| target.next = now);
        } else if !self.reaches_too_few() {
            self.isolation = self.isolation.map(|isolation| Isolation { until: Some(now), ..isolation });
        }
    }
}
