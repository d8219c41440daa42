//! Every note in a view enables at least k−t rings, and none with an index of k or higher.

use super::{
    Finding,
    notes::{NoteRule, StoredRecords},
};
use crate::world::snapshot::Snapshot;

pub(super) const LEGAL_MASKS: NoteRule = NoteRule { check };

fn check(snapshot: &Snapshot<'_>, stored: &StoredRecords<'_>) -> Option<Finding> {
    let note = stored.view.member(&stored.member)?;
    let (k, t) = (snapshot.params.rings, snapshot.params.tolerance);
    let (enabled, beyond): (Vec<u8>, Vec<u8>) = note.mask.rings().partition(|ring| *ring < k);
    let detail = || {
        let (observer, owner) = (stored.observer, stored.member);
        format!(
            "{observer} stores a note from {owner} that enables rings {enabled:?} and out-of-range rings {beyond:?} (k = {k})"
        )
    };
    let legal = enabled.len() >= usize::from(k - t) && beyond.is_empty();
    (!legal).then(|| Finding { member: snapshot.world.find(&stored.member), detail: detail() })
}
