//! Digests are equal if and only if the records and states are equal (R13). Compares two pairs of
//! members with consecutive indices per second.

use super::{Findings, Invariant};
use crate::world::snapshot::Snapshot;
use ifrit_core::{MemberId, view::View};
use std::collections::BTreeMap;

const PAIRS_PER_SECOND: usize = 2;

#[derive(Debug, Default)]
pub(super) struct EqualRoots;

impl Invariant for EqualRoots {
    fn on_second(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        for a in snapshot.round_robin(PAIRS_PER_SECOND) {
            let b = (a + 1) % snapshot.world.len();
            let (Some(one), Some(other)) = (snapshot.correct_view(a), snapshot.correct_view(b))
            else {
                continue;
            };
            let list = |view: &View<'_>| -> Vec<_> {
                view.revocations().lists().map(|list| *list.hash()).collect()
            };
            let records = records(&one) == records(&other) && list(&one) == list(&other);
            let roots = one.digest() == other.digest();
            if roots != records {
                let detail =
                    format!("{a} and {b} have equal records: {records}, equal roots: {roots}");
                findings.violation(Some(a), detail);
            }
        }
    }
}

/// Per-member data covered by a digest: certificate, note and valid accusations.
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
    let mut all: BTreeMap<_, _> =
        view.members().map(|member| (member.id, record(&member.id))).collect();
    for suspicion in view.suspicions() {
        let valid = suspicion.accusations.iter().filter(|stored| stored.valid);
        if let Some(record) = all.get_mut(&suspicion.member.id) {
            record.accusations = valid.map(|stored| *stored.accusation.hash()).collect();
        }
    }
    all
}
