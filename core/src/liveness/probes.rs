//! The probes that do not affect the observer's verdicts.
//!
//! The local member answers the probes of other members (R10) and relays them (R17). It also sends
//! direct probes for other components, and keep-alives on its links (R35).

use super::{
    Context, Path,
    direct::DirectProbes,
    forwarder::{Forwarder, Requester},
    keep_alives::KeepAlives,
    packet::{self, ANY_GENERATION, Answer, Challenge},
    responder::Responder,
    route::path_to,
};
use crate::{
    MemberId, Mono,
    crypto::Signer,
    links::{Links, Outbox},
    membership::Membership,
    params::ClusterParams,
    types::id::IdPrefix,
};

/// The state of all probes outside liveness checks, audits and reprobes, and of the keep-alives.
#[derive(Debug, Default)]
pub(crate) struct Probes {
    direct: DirectProbes,
    /// The probes that measure the loss at the local host. Each answer counts, not only the first.
    samples: DirectProbes,
    responder: Responder,
    forwarder: Forwarder,
    keep_alives: KeepAlives,
}

impl Probes {
    pub(crate) fn direct(&mut self) -> &mut DirectProbes {
        &mut self.direct
    }

    pub(crate) fn samples(&mut self) -> &mut DirectProbes {
        &mut self.samples
    }

    pub(crate) fn keep_alives(&mut self) -> &mut KeepAlives {
        &mut self.keep_alives
    }

    /// Queues a probe of the local member for the next batch of answers. Returns `false` if the
    /// probe is ignored, because it requires an answer from another generation (R10).
    pub(crate) fn on_probe(&mut self, from: Path, challenge: Challenge, generation: u64) -> bool {
        let is_answerable = [ANY_GENERATION, generation].contains(&challenge.generation);
        if is_answerable {
            self.responder.on_probe(from, challenge);
        }
        is_answerable
    }

    /// Returns the time at which the next batch of answers is due.
    pub(crate) fn next_answers(&self) -> Option<Mono> {
        self.responder.next()
    }

    /// Signs and sends the batch of answers, if it is due, and returns `true` in that case.
    /// `values` returns the sequence number of the local member's values, which each answer names.
    pub(crate) fn answer(
        &mut self,
        me: &MemberId,
        values: impl FnOnce() -> u64,
        cluster: &ClusterParams,
        signer: &mut dyn Signer,
        out: &mut Outbox,
        now: Mono,
    ) -> bool {
        let Some((paths, challenges)) = self.responder.poll(now) else { return false };

        let answers = packet::answers(me, values(), &challenges, cluster, signer);
        for (path, answer) in paths.into_iter().zip(answers) {
            path.send(answer, out);
        }
        true
    }

    /// Forwards a probe to `target`, if the request comes from a member, and fits into that
    /// member's share (R17).
    pub(crate) fn relay(
        &mut self,
        from: Path,
        observer: &IdPrefix,
        target: &IdPrefix,
        challenge: &Challenge,
        ctx: &mut Context<'_>,
    ) {
        let Some(requester) = requester(from, observer, ctx.members) else { return };
        let Some(ix) = ctx.members.ix_by_prefix(target) else { return };
        let target = ctx.members.id(ix);
        let Some(to) = path_to(&target, ctx) else { return };

        if self.forwarder.on_probe(requester, challenge.nonce, from, ctx.now.mono) {
            // The forwarded probe names no observer, so its recipient does not forward it again.
            to.send(packet::probe(&target, challenge, None, &ctx.cluster), ctx.out);
        }
    }

    /// Returns the path back to the observer, if an answer belongs to a relayed probe.
    pub(crate) fn take_observer(&mut self, answer: &Answer<'_>) -> Option<Path> {
        self.forwarder.on_answer(&answer.nonce)
    }

    /// Forgets the probes whose answers are overdue.
    pub(crate) fn sweep(&mut self, members: &Membership, now: Mono) {
        self.direct.sweep(members.params(), now);
        self.samples.sweep(members.params(), now);
        self.forwarder.sweep(members.slow_gossip_time() * 2, now);
    }

    /// Checks that no keep-alive has outlived its link.
    pub(crate) fn assert_invariants(&self, links: &Links) {
        debug_assert!(
            self.keep_alives.peers().all(|peer| links.contains(peer)),
            "a keep-alive has no link"
        );
    }
}

/// Returns the requester whose share pays for a relayed probe. A request in a packet is accepted
/// only from a host that the observer advertises.
fn requester(from: Path, observer: &IdPrefix, members: &Membership) -> Option<Requester> {
    match from {
        Path::Link(peer) => Some(Requester::Linked(peer)),
        Path::Addr(source, _) => {
            let note = &members.peer(members.ix_by_prefix(observer)?).note;
            let is_advertised = note.addrs().iter().any(|addr| addr.ip() == source.ip());
            is_advertised.then(|| Requester::Unlinked(note.id()))
        }
    }
}
