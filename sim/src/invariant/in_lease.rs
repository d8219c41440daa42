//! No note in a correct view is past its lease (R9), by the clock of the world and with the error of the
//! observer's own clock.

use super::{
    Finding,
    notes::{EachNote, Held},
};
use crate::world::snapshot::Snapshot;
use ifrit_core::note::Note;

pub(super) const IN_LEASE: EachNote = EachNote { name: "in-lease", wrong };

fn wrong(snapshot: &Snapshot<'_>, held: &Held<'_>) -> Option<Finding> {
    let (observer, allowance) = (held.observer, snapshot.params.allowance);
    // A lease that was set while the clock was wrong ends as it was set.
    if held.told.is_none() && !snapshot.truth.is_healthy(observer, snapshot.now()) {
        return None;
    }
    let slack = held.told.unwrap_or(allowance);
    let note = Note::parse(held.view.note(&held.member)?, snapshot.world.pki().params()).ok()?;
    let (own, world) = (snapshot.world.clocks(observer).wall, snapshot.world.wall());
    let over = note.issued() + snapshot.params.lease + allowance + slack < own.min(world);
    let detail = || {
        let (whose, issued) = (held.member, note.issued().0 as i64 - world.0 as i64);
        format!("{observer} holds a note of {whose} dated {issued} ms from now")
    };
    over.then(|| Finding { member: snapshot.world.find(&held.member), detail: detail() })
}
