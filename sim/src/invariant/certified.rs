//! Each member in a view has a certificate of this network for its id (R14).

use super::{
    Finding,
    notes::{EachNote, Held},
};
use crate::world::snapshot::Snapshot;
use ifrit_core::certificate::Certificate;

pub(super) const CERTIFIED: EachNote = EachNote { name: "certified", wrong };

fn wrong(snapshot: &Snapshot<'_>, held: &Held<'_>) -> Option<Finding> {
    let Held { observer, view, member, .. } = held;
    let der = view.certificate(member)?;
    let Some(subject) = snapshot.world.find(member) else {
        let detail = format!("{observer} holds {member}, whom nobody enrolled");
        return Some(Finding { member: Some(*observer), detail });
    };
    let (network, issued) = (snapshot.world.pki(), snapshot.world.certificate(subject));
    if der == issued {
        return None;
    }
    let root = if view.root() == network.root() { network.root() } else { network.successor().root() };
    let parse = |der| Certificate::parse(der, root).ok();
    let genuine = parse(der).filter(|held| held.verify(root, &*network.verifier()));
    let same = genuine.zip(parse(issued)).is_some_and(|(held, issued)| held.key() == issued.key());
    let detail = || format!("{observer} holds a certificate of {subject} that is not its");
    (!same).then(|| Finding { member: Some(subject), detail: detail() })
}
