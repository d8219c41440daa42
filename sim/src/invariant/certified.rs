//! Every member in a view has a certificate that this cluster's CA issued for its id (R18).

use super::{
    Finding,
    notes::{NoteRule, StoredRecords},
};
use crate::world::snapshot::WorldSnapshot;
use core::iter;
use ifrit_core::certificate::Certificate;

pub(super) const CERTIFIED: NoteRule = NoteRule { check };

fn check(snapshot: &WorldSnapshot<'_>, stored: &StoredRecords<'_>) -> Option<Finding> {
    let StoredRecords { observer, view, member, .. } = stored;
    let der = view.certificate(member)?;
    let Some(subject) = snapshot.world.find(member) else {
        let detail = format!(
            "member {observer} has {member} in its view, but that member was never enrolled"
        );
        return Some(Finding::new(Some(*observer), detail));
    };

    // The real CA hands each certificate straight to its member.
    let own = snapshot.view(subject).filter(|own| own.me() == *member);
    let issued = match snapshot.world.ca() {
        Some(_) => own.as_ref()?.own_certificate().der(),
        None => snapshot.world.certificate(subject),
    };
    if der == issued {
        return None;
    }

    let cluster = snapshot.world.pki();
    let real = snapshot.world.ca().map(|ca| ca.root());
    let root = match &real {
        Some(root) => root,
        None if view.root() == cluster.root() => cluster.root(),
        None => cluster.successor().root(),
    };

    // An isolated member may have missed any number of rotations, whether it is the observer or the
    // subject.
    let former = snapshot.world.ca().map_or(&[][..], |ca| ca.roots());
    let certified_key = |der| {
        iter::once(root).chain(former).find_map(|root| {
            let certificate = Certificate::parse(der, root).ok()?;
            certificate.verify(root, &*cluster.verifier()).then(|| certificate.key())
        })
    };
    if certified_key(der).is_some_and(|key| Some(key) == certified_key(issued)) {
        return None;
    }

    let detail = format!(
        "member {observer} stores a certificate for member {subject} that does not belong to that member"
    );
    Some(Finding::pair(*observer, subject, detail))
}
