//! Every note in a view disables at most as many rings as the tolerance allows, and enables no ring
//! that does not exist.

use super::{
    Finding,
    notes::{NoteRule, StoredRecords},
};
use crate::world::snapshot::WorldSnapshot;

pub(super) const LEGAL_MASKS: NoteRule = NoteRule { check };

fn check(snapshot: &WorldSnapshot<'_>, stored: &StoredRecords<'_>) -> Option<Finding> {
    let note = stored.view.member(&stored.member)?;
    let k = snapshot.params.rings;
    let t = snapshot.params.tolerance;

    let (enabled, beyond): (Vec<u8>, Vec<u8>) = note.mask.rings().partition(|ring| *ring < k);
    let is_legal = enabled.len() >= usize::from(k - t) && beyond.is_empty();
    if is_legal {
        return None;
    }

    let StoredRecords { observer, member: owner, .. } = stored;
    let detail = format!(
        "member {observer} stores a note from {owner} that enables rings {enabled:?} and out-of-range rings {beyond:?} (of {k} rings)"
    );
    Some(Finding::new(snapshot.world.find(owner), detail))
}
