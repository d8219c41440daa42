//! Members that are known, but may not be alive.
//!
//! Before a member has joined, it knows the others only from its disk, and from contacts that have not sent everything.
//! Most members that are accused at that time crashed earlier. That is certain once they have had the time to answer.
//! The same goes for members that contacts report as not live ([`down_reports`](super::down_reports)), and for those
//! whose parked accusations would count after that. Until then they do not count as live, and the application is not
//! notified of them.
//!
//! Members that restart together may all have outdated disks, and join without knowing a member that crashed meanwhile.
//! So a member that becomes known later is presumed dead too if its note is an answer time older than those of all
//! members that were live at the join.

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

/// The members that are known, but may not be alive.
#[derive(Debug, Default)]
pub(crate) struct Remembered {
    /// `None` until this member has joined: then all others are remembered. After that: members that were accused or
    /// reported as down at that time. If it joined alone: all others that have no link and are not down, until somebody
    /// compares views with it.
    doubtful: Option<BTreeSet<MemberId>>,
    /// Those that are probably dead, although they may not be suspected yet.
    presumed: BTreeMap<MemberId, Presumption>,
    next_review: Mono,
    /// The date of the oldest note of a live member when this one joined. Its contacts may know nothing of earlier crashes.
    /// Capped at the time of the join, because Byzantine members can date their notes in the future.
    horizon: Wall,
    /// The doubtful members about which something has changed in this turn.
    changed: BTreeSet<MemberId>,
    /// Whether nobody had compared views with this member at the last turn.
    was_alone: bool,
}

/// A member is reported as not live.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Doubt {
    /// Only a note with a higher epoch shows that it is alive.
    pub(crate) epoch: u64,
    /// How long that counts without accusations.
    pub(crate) lasts: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Presumption {
    /// A newer note shows that the member is alive.
    epoch: u64,
    /// Until then the word of contacts is enough. After that, only accusations count.
    reported_until: Mono,
}

impl Remembered {
    /// For a member that starts from a shared view, whose members are all alive.
    pub(crate) fn nobody() -> Self {
        Self { doubtful: Some(BTreeSet::new()), ..Self::default() }
    }

    /// Whether this member is one of them; `me` never is.
    pub(crate) fn contains(&self, ix: Ix, me: Ix, members: &Membership) -> bool {
        self.doubtful.as_ref().map_or(ix != me, |doubtful| doubtful.contains(&members.id(ix)))
    }

    /// The number of live members, with this one.
    pub(crate) fn live(&self, members: &Membership) -> usize {
        self.doubtful.as_ref().map_or(1, |doubtful| members.live() - doubtful.len())
    }

    /// Whether this member has joined, and no member is only presumed dead any more.
    pub(crate) fn are_reports_settled(&self) -> bool {
        self.doubtful.is_some() && self.presumed.is_empty()
    }

    /// Whether the application does not know this member as live.
    pub(crate) fn is_unannounced(&self, id: &MemberId) -> bool {
        self.doubtful.as_ref().is_none_or(|doubtful| doubtful.contains(id))
    }

    /// The highest epoch at which a member is presumed dead, if it is.
    pub(crate) fn presumed_epoch(&self, id: &MemberId) -> Option<u64> {
        self.presumed.get(id).map(|presumption| presumption.epoch)
    }

    /// Rechecks a member at the end of this turn: its note, link or state has changed without a notification.
    pub(crate) fn on_change(&mut self, member: MemberId) {
        if self.doubtful.as_ref().is_some_and(|doubtful| doubtful.contains(&member)) {
            self.changed.insert(member);
        }
    }

    /// This member joins, and contacts report these members as not live.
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
        let reported = reported.iter().map(|(ix, doubt)| (*ix, doubt.epoch, now + doubt.lasts));
        let presumption =
            |(ix, epoch, reported_until)| (members.id(ix), Presumption { epoch, reported_until });
        self.presumed = accused.chain(reported).filter(|(ix, ..)| *ix != me).map(presumption).collect();
        self.review(me, members, now);
    }

    /// Whether it is time for a [`review`](Self::review).
    pub(crate) fn is_review_due(&self, now: Mono) -> bool {
        !self.presumed.is_empty() && self.next_review <= now
    }

    /// Ends the presumptions that are settled or no longer supported. That takes a pass over all of them.
    pub(crate) fn review(&mut self, me: Ix, members: &mut Membership, now: Mono) {
        self.next_review = now + members.delta() / 2;
        let (mut candidates, mut reported) = (BTreeSet::new(), BTreeSet::new());
        for (id, presumption) in self.presumed.iter().filter(|(id, _)| self.is_unannounced(id)) {
            let set = if now < presumption.reported_until { &mut reported } else { &mut candidates };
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

    /// Notifies the application of what has changed since the last turn. `is_alone`: nobody has compared views with this
    /// member; `None` until it has joined.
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
            let others = notifications.into_iter().filter(|notification| !is_standing(notification));
            others.for_each(|notification| out.notify(notification));
            if let Some(is_alone) = is_alone {
                self.changed = members.iter().filter(|(_, ix)| *ix != me).map(|(id, _)| *id).collect();
                self.doubtful = Some(self.changed.clone());
                self.find_alive(is_alone(), members, out);
                let live = members.iter().filter(|(id, ix)| members.is_live(*ix) && !self.is_unannounced(id));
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
                let last_old = self.horizon.0.saturating_sub(params.answer_time.as_millis() as u64);
                let is_old = epoch < last_old;
                if is_old {
                    let reported_until = now + params.detection;
                    self.presumed.insert(member, Presumption { epoch: last_old, reported_until });
                }
                // A member that becomes known together with an accusation may have crashed long ago too.
                if is_old || members.is_suspected(ix) {
                    doubtful.insert(member);
                    continue;
                }
            }
            // Slow answers or wrong records of a member say nothing about its state.
            let is_doubted = |subject: &MemberId| is_standing(&notification) && doubtful.contains(subject);
            let subject = notification.subject().filter(is_doubted);
            let is_decided = !matches!(
                notification,
                Notification::Accused { .. }
                    | Notification::Rebutted { .. }
                    | Notification::Cleared { .. }
                    | Notification::Updated { .. }
            );
            if subject.is_none() || is_decided {
                subject.into_iter().for_each(|subject| _ = doubtful.remove(&subject));
                out.notify(notification);
            }
        }
        if doubtful.is_empty() {
            return self.changed.clear();
        }
        self.find_alive(is_alone.is_some_and(|is_alone| is_alone()), members, out);
    }

    /// Reports members as up that have answered, or are no longer in doubt.
    fn find_alive(&mut self, is_alone: bool, members: &Membership, out: &mut Outbox) {
        let Self { doubtful: Some(doubtful), presumed, changed, .. } = self else { return };
        if core::mem::replace(&mut self.was_alone, is_alone) != is_alone {
            changed.extend(doubtful.iter());
        }
        let live = |member: &MemberId| members.ix(member).filter(|ix| members.is_live(*ix));
        let is_in_doubt = |member: &MemberId, ix: Ix, out: &Outbox| {
            let epoch = members.peer(ix).note.epoch();
            let needs_link = is_alone || presumed.get(member).is_some_and(|presumed| epoch <= presumed.epoch);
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
            doubtful.iter().all(|member| live(member).is_some_and(|ix| is_in_doubt(member, ix, out))),
            "a doubtful member changed unnoticed"
        );
    }
}

/// Whether it is about the state of another member.
fn is_standing(notification: &Notification) -> bool {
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
            | Notification::Updated { .. }
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        api::action::{Action, WaitReason},
        membership::fixture::{RINGS, accuse, before, certificate, id, ix, network, note, now, world},
    };

    /// What the application is notified of.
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
    fn r16_a_remembered_member_is_up_when_it_answers_even_if_it_was_slow_before() {
        let network = network(RINGS);
        let mut members = world(&network);
        members.accuse(accuse(&network, before(&members, 1, 0)[0], 1, 0, 1), Mono(0));
        members.take_notifications();
        let mut remembered = Remembered::default();
        let up = |epoch| Notification::Up { member: id(1), epoch };
        assert!(!report(&mut remembered, &members, Vec::new()).contains(&up(1)), "it is accused");
        let slow = Notification::Slow { peer: id(1), rtt_ms: 900 };
        assert_eq!(report(&mut remembered, &members, [slow.clone()].into()), [slow]);
        members.apply_note(certificate(1), note(&network, 1, 2, &[], false), now(5));
        let answered = members.take_notifications();
        assert_eq!(report(&mut remembered, &members, answered), [up(2)]);
    }
}
