//! Tracks which members have changed. The monitored set depends on only a few members, so most
//! changes need no ring scan.

use super::Ix;
use crate::{
    Notification,
    records::{accusation::Accusation, note::Note},
};
use alloc::{collections::BTreeMap, sync::Arc, vec::Vec};

/// Maximum number of individually tracked changes, above which all members count as changed. This
/// bounds memory use, and that many changes probably include a nearby member anyway.
const TRACKED_MAX: usize = 256;

/// The members whose note, status or accusations changed since the last [`Changes::take_touched`].
#[derive(Clone, Debug, Default)]
pub(crate) struct Touched {
    all: bool,
    members: Vec<Ix>,
}

impl Touched {
    /// Returns a set in which all members count as changed.
    pub(crate) fn all() -> Self {
        Self { all: true, members: Vec::new() }
    }

    pub(super) fn add(&mut self, ix: Ix) {
        if self.all || self.members.last() == Some(&ix) {
            return;
        }

        self.members.push(ix);
        if self.members.len() > TRACKED_MAX {
            *self = Self::all();
        }
    }

    /// Returns `true` if any of `members` may have changed. `members` must be sorted.
    pub(crate) fn any_of(&self, members: &[Ix]) -> bool {
        self.all || self.members.iter().any(|ix| members.binary_search(ix).is_ok())
    }
}

/// Changes to the view that other components must react to. Each queue has one consumer.
#[derive(Clone, Debug, Default)]
pub(crate) struct Changes {
    touched: Option<Touched>,
    unreviewed: BTreeMap<Ix, Option<Arc<Note>>>,
    notifications: Vec<Notification>,
    /// Accusations to push: the first valid one against each member (R7).
    pushes: Vec<Arc<Accusation>>,
}

impl Changes {
    /// Returns the changes of a new view, in which every member counts as changed.
    pub(super) fn new() -> Self {
        Self { touched: Some(Touched::all()), ..Self::default() }
    }

    pub(super) fn push(&mut self, accusation: Arc<Accusation>) {
        self.pushes.push(accusation);
    }

    pub(super) fn set_pushes(&mut self, accusations: Vec<Arc<Accusation>>) {
        self.pushes = accusations;
    }

    pub(super) fn on_removed(&mut self, ix: Ix, notification: Notification) {
        self.unreviewed.remove(&ix);
        self.mark_changed(ix);
        self.notify(notification);
    }

    pub(super) fn mark_changed(&mut self, ix: Ix) {
        self.touched.get_or_insert_default().add(ix);
    }

    pub(super) fn mark_unreviewed(&mut self, ix: Ix, previous: Option<&Arc<Note>>) {
        self.unreviewed.entry(ix).or_insert_with(|| previous.cloned());
    }

    /// Takes the members whose note or accusations changed since the last call, each with its note
    /// before the change, or `None` if it is new.
    pub(crate) fn take_unreviewed(&mut self) -> BTreeMap<Ix, Option<Arc<Note>>> {
        core::mem::take(&mut self.unreviewed)
    }

    /// Marks all members as changed, so that every component re-examines the whole view.
    pub(crate) fn mark_all_changed(&mut self) {
        self.touched = Some(Touched::all());
    }

    /// Records a change that affects only the local member.
    pub(crate) fn mark_self_changed(&mut self) {
        self.touched.get_or_insert_default();
    }

    /// Returns `true` if anything changed since the last [`Changes::take_touched`].
    pub(crate) fn has_changed(&self) -> bool {
        self.touched.is_some()
    }

    /// Takes the members whose note, status or accusations changed since the last call.
    pub(crate) fn take_touched(&mut self) -> Option<Touched> {
        self.touched.take()
    }

    /// Queues a notification for the application, ordered with the membership changes.
    pub(crate) fn notify(&mut self, notification: Notification) {
        self.notifications.push(notification);
    }

    /// Takes the notifications queued for the application since the last call.
    pub(crate) fn take_notifications(&mut self) -> Vec<Notification> {
        core::mem::take(&mut self.notifications)
    }

    /// Takes the accusations to push (R7).
    pub(crate) fn take_pushes(&mut self) -> Vec<Arc<Accusation>> {
        core::mem::take(&mut self.pushes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::fixture::{RINGS, cluster, ix, note, world};

    #[test]
    fn review_gets_the_note_before_the_first_change() {
        let (cluster, mut changes) = (cluster(RINGS), Changes::default());
        let member = ix(&world(&cluster), 1);
        for epoch in [1, 2] {
            changes.mark_unreviewed(member, Some(&note(&cluster, 1, epoch, &[], false)));
        }
        assert_eq!(changes.take_unreviewed()[&member].as_ref().map(|it| it.epoch()), Some(1));
        assert!(changes.take_unreviewed().is_empty());
    }

    #[test]
    fn too_many_changes_count_as_a_change_of_every_member() {
        let (members, mut changes) = (world(&cluster(RINGS)), Changes::default());
        for (count, is_touched) in [(TRACKED_MAX, false), (TRACKED_MAX + 1, true)] {
            (0..count).for_each(|n| changes.mark_changed(ix(&members, n as u8 % 2)));
            let touched = changes.take_touched().expect("members have changed");
            assert_eq!(touched.any_of(&[ix(&members, 2)]), is_touched);
            assert!(!changes.has_changed());
        }
    }
}
