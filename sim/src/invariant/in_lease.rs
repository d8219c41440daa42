//! No note in a correct view outlives its lease (R9), measured by the true time and allowing for
//! the observer's clock error.

use super::{
    Finding,
    notes::{NoteRule, StoredRecords},
};
use crate::world::snapshot::Snapshot;
use ifrit_core::records::Note;

pub(super) const IN_LEASE: NoteRule = NoteRule { check };

fn check(snapshot: &Snapshot<'_>, stored: &StoredRecords<'_>) -> Option<Finding> {
    let (observer, max_clock_skew) = (stored.observer, snapshot.params.max_clock_skew);
    // A lease computed while the clock was wrong keeps its original expiry.
    if stored.notified_ago.is_none() && !snapshot.truth.is_healthy(observer, snapshot.now()) {
        return None;
    }
    let slack = stored.notified_ago.unwrap_or(max_clock_skew);
    let note =
        Note::parse(stored.view.note(&stored.member)?, snapshot.world.pki().params()).ok()?;
    let (own, world) = (snapshot.world.clocks(observer).wall, snapshot.world.wall());
    let is_expired =
        note.issued() + snapshot.params.lease + max_clock_skew + slack < own.min(world);
    let detail = || {
        let (owner, issued) = (stored.member, note.issued().0 as i64 - world.0 as i64);
        format!("{observer} stores a note from {owner} dated {issued} ms from now")
    };
    is_expired.then(|| Finding { member: snapshot.world.find(&stored.member), detail: detail() })
}
