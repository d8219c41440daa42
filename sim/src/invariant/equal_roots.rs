//! Equal records and states give equal digests, and different ones give different digests (R13). It compares
//! two members per second with their successors by number.

use super::{Findings, Invariant};
use crate::world::snapshot::Snapshot;
use ifrit_core::{id::MemberId, view::View};
use std::collections::BTreeMap;

/// How many pairs per second.
const PER_LOOK: usize = 2;

#[derive(Debug, Default)]
pub(super) struct EqualRoots;

impl Invariant for EqualRoots {
    fn name(&self) -> &'static str {
        "equal-roots"
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        for a in snapshot.turn(PER_LOOK) {
            let b = (a + 1) % snapshot.world.len();
            let (Some(one), Some(other)) = (snapshot.correct_view(a), snapshot.correct_view(b)) else {
                continue;
            };
            let list = |view: &View<'_>| view.revocations().map(|list| *list.hash());
            let records = records(&one) == records(&other) && list(&one) == list(&other);
            let roots = one.digest() == other.digest();
            if roots != records {
                let detail = format!("{a} and {b} have equal records: {records}, equal roots: {roots}");
                findings.violation(Some(a), detail);
            }
        }
    }
}

/// What a digest covers of one member: certificate, note and valid accusations.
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
    let mut all: BTreeMap<_, _> = view.members().map(|member| (member.id, record(&member.id))).collect();
    for case in view.suspicions() {
        let valid = case.accusations.iter().filter(|charge| charge.valid);
        if let Some(record) = all.get_mut(&case.member.id) {
            record.accusations = valid.map(|charge| *charge.accusation.hash()).collect();
        }
    }
    all
}
