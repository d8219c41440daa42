//! No note in a correct view outlives its lease (R20), measured by the true time and allowing for
//! the observer's clock error.

use super::{
    Finding,
    notes::{NoteRule, StoredRecords},
};
use crate::world::snapshot::WorldSnapshot;
use ifrit_core::records::Note;

pub(super) const IN_LEASE: NoteRule = NoteRule { check };

fn check(snapshot: &WorldSnapshot<'_>, stored: &StoredRecords<'_>) -> Option<Finding> {
    let StoredRecords { observer, member: owner, .. } = *stored;
    // A lease computed while the clock was wrong keeps its original expiry.
    if stored.notified_ago.is_none() && !snapshot.truth.is_healthy(observer, snapshot.now()) {
        return None;
    }

    let note = Note::parse(stored.view.note(&owner)?, &stored.view.root().params).ok()?;
    let max_clock_skew = snapshot.params.max_clock_skew;
    let slack = stored.notified_ago.unwrap_or(max_clock_skew);
    let deadline = note.issued() + snapshot.params.lease + max_clock_skew + slack;

    let observer_time = snapshot.world.clocks(observer).wall;
    let true_time = snapshot.world.wall();
    let is_expired = deadline < observer_time.min(true_time);
    if !is_expired {
        return None;
    }

    let issued = note.issued().as_unix_millis() as i64 - true_time.as_unix_millis() as i64;
    let detail = format!("member {observer} stores a note from {owner} dated {issued} ms from now");
    Some(Finding::new(snapshot.world.find(&owner), detail))
}
