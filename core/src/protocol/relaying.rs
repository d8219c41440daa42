//! Forwards the probes that are meant for another member (R17).

use super::Protocol;
use crate::{
    Mono,
    liveness::{
        Path, Requester,
        packet::{self, Challenge},
        path_to,
    },
    types::id::IdPrefix,
};

impl Protocol {
    /// Forwards a probe to `target`, if a member has asked for that and its share allows it.
    pub(super) fn relay_probe(
        &mut self,
        from: Path,
        observer: &IdPrefix,
        target: &IdPrefix,
        challenge: &Challenge,
        now: Mono,
    ) {
        planted!(NoRelaying => return);
        let Some(requester) = self.requester(from, observer) else { return };
        let Some(ix) = self.membership.ix_by_prefix(target) else { return };
        let target = self.membership.id(ix);
        let Some(to) = self.with_liveness(|_, _, ctx| path_to(&target, ctx)) else { return };

        if self.forwarder.on_probe(requester, challenge.nonce, from, now) {
            // The copy names no observer, so it travels no further.
            to.send(packet::probe(&target, challenge, None, self.trust.network()), &mut self.out);
        }
    }

    /// Returns whose share a request uses. A packet must come from a host that the observer
    /// advertises.
    fn requester(&self, from: Path, observer: &IdPrefix) -> Option<Requester> {
        match from {
            Path::Link(peer) => Some(Requester::Linked(peer)),
            Path::Addr(source, _) => {
                let ix = self.membership.ix_by_prefix(observer)?;
                let note = &self.membership.peer(ix).note;
                let is_advertised = note.addrs().iter().any(|addr| addr.ip() == source.ip());
                is_advertised.then(|| Requester::Unlinked(note.id()))
            }
        }
    }
}
