//! Each note in a view enables at least k−t rings, and none from k on.

use super::{
    Finding,
    notes::{EachNote, Held},
};
use crate::world::snapshot::Snapshot;

pub(super) const LEGAL_MASKS: EachNote = EachNote { name: "legal-masks", wrong };

fn wrong(snapshot: &Snapshot<'_>, held: &Held<'_>) -> Option<Finding> {
    let note = held.view.member(&held.member)?;
    let (k, t) = (snapshot.params.rings, snapshot.params.tolerance);
    let (enabled, beyond): (Vec<u8>, Vec<u8>) = note.mask.rings().partition(|ring| *ring < k);
    let detail = || {
        let (who, whose) = (held.observer, held.member);
        format!("{who} holds a note of {whose} with rings {enabled:?}, and {beyond:?} of {k}")
    };
    let legal = enabled.len() >= usize::from(k - t) && beyond.is_empty();
    (!legal).then(|| Finding { member: snapshot.world.find(&held.member), detail: detail() })
}
