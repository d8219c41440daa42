//! Digests are equal if and only if the records and states are equal (R8). Compares two pairs of
//! members with consecutive indices per second.

use super::{Findings, Invariant};
use crate::world::snapshot::WorldSnapshot;
use ifrit_core::{MemberId, crypto::Hash, view::View};
use std::collections::BTreeMap;

const PAIRS_PER_SECOND: usize = 2;

#[derive(Debug, Default)]
pub(super) struct EqualRoots;

impl Invariant for EqualRoots {
    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        for first in snapshot.round_robin(PAIRS_PER_SECOND) {
            let second = (first + 1) % snapshot.world.len();
            let Some(first_view) = snapshot.correct_view(first) else { continue };
            let Some(second_view) = snapshot.correct_view(second) else { continue };

            let equal_records = records(&first_view) == records(&second_view)
                && revocation_lists(&first_view) == revocation_lists(&second_view);
            let equal_roots = first_view.digest() == second_view.digest();
            if equal_roots != equal_records {
                let detail = format!(
                    "members {first} and {second} have equal records: {equal_records}, equal roots: {equal_roots}"
                );
                findings.violation(Some(first), detail);
            }
        }
    }
}

/// Returns the hashes of the revocation lists in `view`.
fn revocation_lists(view: &View<'_>) -> Vec<Hash> {
    view.revocations().lists().map(|list| *list.hash()).collect()
}

/// Per-member data covered by a digest: certificate, note and valid accusations. While a member is
/// joining, its digest covers the parked accusations too (R9).
#[derive(Debug, PartialEq)]
struct Record<'a> {
    certificate: Option<&'a [u8]>,
    note: Option<&'a [u8]>,
    accusations: Vec<[u8; 32]>,
}

fn records<'a>(view: &'a View<'_>) -> BTreeMap<MemberId, Record<'a>> {
    let record = |id: &MemberId| Record {
        certificate: view.certificate(id),
        note: view.note(id),
        accusations: Vec::new(),
    };
    let mut by_member: BTreeMap<_, _> =
        view.members().map(|member| (member.id, record(&member.id))).collect();

    for suspicion in view.suspicions() {
        let covered = suspicion.accusations.iter().filter(|stored| stored.valid || !view.joined());
        if let Some(record) = by_member.get_mut(&suspicion.member.id) {
            record.accusations = covered.map(|stored| *stored.accusation.hash()).collect();
        }
    }
    by_member
}
