//! Members that are known, but may not be alive.
//!
//! Before joining, a member knows other members only from its disk and from incomplete exchanges
//! with its contacts. Most members that are accused at that point crashed earlier, but this is only
//! certain once they have had time to rebut. The same applies to members that contacts report as
//! not live ([`down_reports`](super::down_reports)), and to members whose parked accusations would
//! then become valid. Until then, these members are not counted as live and are not reported to the
//! application.
//!
//! Members that restart together may all have stale disks, and join without knowing of a member
//! that crashed in the meantime. A member discovered later is therefore also presumed dead if its
//! note is one rebuttal timeout older than the notes of all members that were live at the join.

use crate::{
    api::action::Notification,
    id::MemberId,
    links::Outbox,
    membership::{Ix, Membership},
    time::{Mono, Now, Wall},
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::time::Duration;

#[derive(Debug, Default)]
pub(crate) struct Remembered {
    /// The members in doubt, or `None` before the join, when all other members are only remembered.
    /// After the join, this contains the members that were accused or reported as down at that
    /// time. If this member joined alone, it contains all members that have no link and are not
    /// down, until the first sync with a peer.
    doubtful: Option<BTreeSet<MemberId>>,
    /// Members that are presumed dead, although they may not be suspected yet.
    presumed: BTreeMap<MemberId, Presumption>,
    next_review: Mono,
    /// Timestamp of the oldest note among the members that were live at the join. The contacts may
    /// be unaware of earlier crashes. Capped at the time of the join, because Byzantine members can
    /// future-date their notes.
    horizon: Wall,
    /// Doubtful members that have changed during the current turn.
    changed: BTreeSet<MemberId>,
    /// Whether no sync with a peer had completed as of the last turn.
    was_alone: bool,
}

/// A report from contacts that a member is not live.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Doubt {
    /// Only a note with a higher epoch proves that the member is alive.
    pub(crate) epoch: u64,
    /// Time for which the report applies without supporting accusations.
    pub(crate) duration: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Presumption {
    /// Only a note with a higher epoch proves that the member is alive.
    epoch: u64,
    /// Time until which the contacts' reports are sufficient. After that, only accusations count.
    reported_until: Mono,
}

impl Remembered {
    /// Creates an empty set, for a member that starts from a shared view in which all members are
    /// alive.
    pub(crate) fn empty() -> Self {
        Self { doubtful: Some(BTreeSet::new()), ..Self::default() }
    }

    /// Returns `true` if the member `ix` is only remembered, which is never the case for `me`.
    pub(crate) fn contains(&self, ix: Ix, me: Ix, members: &Membership) -> bool {
        self.doubtful.as_ref().map_or(ix != me, |doubtful| doubtful.contains(&members.id(ix)))
    }

    /// Returns the number of live members, including the local member.
    pub(crate) fn live(&self, members: &Membership) -> usize {
        self.doubtful.as_ref().map_or(1, |doubtful| members.live() - doubtful.len())
    }

    /// Returns `true` if this member has joined and no member is still presumed dead.
    pub(crate) fn are_reports_settled(&self) -> bool {
        self.doubtful.is_some() && self.presumed.is_empty()
    }

    /// Returns `true` if the member has not been reported to the application as live.
    pub(crate) fn is_unannounced(&self, id: &MemberId) -> bool {
        self.doubtful.as_ref().is_none_or(|doubtful| doubtful.contains(id))
    }

    /// Returns the highest epoch at which a member is presumed dead, if any.
    pub(crate) fn presumed_epoch(&self, id: &MemberId) -> Option<u64> {
        self.presumed.get(id).map(|presumption| presumption.epoch)
    }

    /// Schedules a member for a recheck at the end of this turn, because its note, link or state
    /// changed without a notification.
    pub(crate) fn on_change(&mut self, member: MemberId) {
        if self.doubtful.as_ref().is_some_and(|doubtful| doubtful.contains(&member)) {
            self.changed.insert(member);
        }
    }

    /// Marks accused members, and members that contacts `reported` as not live, as presumed dead.
    /// Called on joining.
    pub(crate) fn presume(
        &mut self,
        reported: &BTreeMap<Ix, Doubt>,
        me: Ix,
        members: &mut Membership,
        now: Now,
    ) {
        // A shared view is complete, so it needs no horizon.
        if self.doubtful.is_none() {
            self.horizon = now.wall;
        }
        let now = now.mono;
        let accused = members.accused().map(|ix| (ix, members.peer(ix).note.epoch(), now));
        let reported = reported.iter().map(|(ix, doubt)| (*ix, doubt.epoch, now + doubt.duration));
        let presumption =
            |(ix, epoch, reported_until)| (members.id(ix), Presumption { epoch, reported_until });
        self.presumed =
            accused.chain(reported).filter(|(ix, ..)| *ix != me).map(presumption).collect();
        self.review(me, members, now);
    }

    pub(crate) fn is_review_due(&self, now: Mono) -> bool {
        !self.presumed.is_empty() && self.next_review <= now
    }

    /// Drops the presumptions that are settled or no longer supported. This requires a pass over
    /// all presumptions.
    pub(crate) fn review(&mut self, me: Ix, members: &mut Membership, now: Mono) {
        self.next_review = now + members.delta() / 2;
        let (mut candidates, mut reported) = (BTreeSet::new(), BTreeSet::new());
        for (id, presumption) in self.presumed.iter().filter(|(id, _)| self.is_unannounced(id)) {
            let set =
                if now < presumption.reported_until { &mut reported } else { &mut candidates };
            set.extend(members.ix(id).filter(|ix| members.is_live(*ix)));
        }
        self.changed.extend(self.presumed.keys());
        let condemned = members.condemned(&candidates, &reported, me, now);
        planted!(DownReportsIgnored => return self.presumed.clear());
        self.presumed.retain(|id, _| {
            let Some(ix) = members.ix(id) else { return false };
            if !condemned.contains(&ix) {
                members.drop_parked(ix);
            }
            condemned.contains(&ix)
        });
    }

    /// Notifies the application of changes since the last turn. `is_alone` returns `true` if no
    /// sync with a peer has completed, and is `None` until this member has joined.
    pub(crate) fn report(
        &mut self,
        notifications: Vec<Notification>,
        is_alone: Option<impl Fn() -> bool>,
        me: Ix,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        let Some(doubtful) = &mut self.doubtful else {
            let others =
                notifications.into_iter().filter(|notification| !is_state_change(notification));
            for notification in others {
                out.notify(notification);
            }
            if let Some(is_alone) = is_alone {
                self.changed =
                    members.iter().filter(|(_, ix)| *ix != me).map(|(id, _)| *id).collect();
                self.doubtful = Some(self.changed.clone());
                self.find_alive(is_alone(), members, out);
                let live = members
                    .iter()
                    .filter(|(id, ix)| members.is_live(*ix) && !self.is_unannounced(id));
                let oldest = live.map(|(_, ix)| members.peer(ix).note.epoch()).min().unwrap_or(0);
                self.horizon = self.horizon.min(Wall(oldest));
            }
            return;
        };
        for notification in notifications {
            self.changed.extend(notification.subject());
            if let Notification::Up { member, epoch } = notification
                && let Some(ix) = members.ix(&member).filter(|ix| members.is_live(*ix))
            {
                let params = members.params();
                let last_old =
                    self.horizon.0.saturating_sub(params.rebuttal_timeout.as_millis() as u64);
                let is_old = epoch < last_old;
                if is_old {
                    let reported_until = now + params.detection;
                    self.presumed.insert(member, Presumption { epoch: last_old, reported_until });
                }
                // A member discovered together with an accusation against it may also have crashed
                // long ago.
                if is_old || members.is_suspected(ix) {
                    doubtful.insert(member);
                    continue;
                }
            }
            // Slow responses and invalid records do not indicate a member's state.
            let is_doubted =
                |subject: &MemberId| is_state_change(&notification) && doubtful.contains(subject);
            let subject = notification.subject().filter(is_doubted);
            let is_decided = !matches!(
                notification,
                Notification::Accused { .. }
                    | Notification::Rebutted { .. }
                    | Notification::Cleared { .. }
                    | Notification::Restarted { .. }
                    | Notification::Updated { .. }
            );
            if subject.is_none() || is_decided {
                if let Some(subject) = subject {
                    doubtful.remove(&subject);
                }
                out.notify(notification);
            }
        }
        if doubtful.is_empty() {
            return self.changed.clear();
        }
        self.find_alive(is_alone.is_some_and(|is_alone| is_alone()), members, out);
    }

    /// Reports members as up once they have responded or are no longer in doubt.
    fn find_alive(&mut self, is_alone: bool, members: &Membership, out: &mut Outbox) {
        let Self { doubtful: Some(doubtful), presumed, changed, .. } = self else { return };
        if core::mem::replace(&mut self.was_alone, is_alone) != is_alone {
            changed.extend(doubtful.iter());
        }
        let live = |member: &MemberId| members.ix(member).filter(|ix| members.is_live(*ix));
        let is_in_doubt = |member: &MemberId, ix: Ix, out: &Outbox| {
            let epoch = members.peer(ix).note.epoch();
            let needs_link =
                is_alone || presumed.get(member).is_some_and(|presumed| epoch <= presumed.epoch);
            members.is_suspected(ix) || needs_link && !out.is_connected(member)
        };
        for member in core::mem::take(changed) {
            match live(&member) {
                None => _ = doubtful.remove(&member),
                Some(ix) if !is_in_doubt(&member, ix, out) && doubtful.remove(&member) => {
                    out.notify(Notification::Up { member, epoch: members.peer(ix).note.epoch() });
                }
                Some(_) => {}
            }
        }
        debug_assert!(
            doubtful
                .iter()
                .all(|member| live(member).is_some_and(|ix| is_in_doubt(member, ix, out))),
            "untracked change to a doubtful member"
        );
    }
}

/// Returns `true` if the notification concerns the state of another member.
fn is_state_change(notification: &Notification) -> bool {
    matches!(
        notification,
        Notification::Up { .. }
            | Notification::Accused { .. }
            | Notification::Rebutted { .. }
            | Notification::Cleared { .. }
            | Notification::Down { .. }
            | Notification::Died { .. }
            | Notification::Degraded { .. }
            | Notification::Left { .. }
            | Notification::Expired { .. }
            | Notification::Restarted { .. }
            | Notification::Updated { .. }
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        api::action::{Action, WaitReason},
        membership::fixture::{
            RINGS, accuse, before, certificate, id, ix, network, note, now, world,
        },
    };

    /// Returns the notifications delivered to the application.
    fn report(
        remembered: &mut Remembered,
        members: &Membership,
        new: Vec<Notification>,
    ) -> Vec<Notification> {
        let (mut out, mut notified) = (Outbox::default(), Vec::new());
        remembered.report(new, Some(|| false), ix(members, 0), members, &mut out, Mono(0));
        while let Action::Notify(notification) = out.poll(None, WaitReason::Idle) {
            notified.push(notification);
        }
        notified
    }

    #[test]
    fn r16_slow_remembered_member_is_up_after_rebuttal() {
        let network = network(RINGS);
        let mut members = world(&network);
        members.accuse(accuse(&network, before(&members, 1, 0)[0], 1, 0, 1), Mono(0));
        members.take_notifications();
        let mut remembered = Remembered::default();
        let up = |epoch| Notification::Up { member: id(1), epoch };
        assert!(
            !report(&mut remembered, &members, Vec::new()).contains(&up(1)),
            "an accused member must not be reported as up"
        );
        let slow = Notification::Slow { peer: id(1), rtt_ms: 900 };
        assert_eq!(report(&mut remembered, &members, [slow.clone()].into()), [slow]);
        members.apply_note(certificate(1), note(&network, 1, 2, &[], false), now(5));
        let rebutted = members.take_notifications();
        assert_eq!(report(&mut remembered, &members, rebutted), [up(2)]);
    }
}
