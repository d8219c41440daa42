//! The probes that other components ask for: the monitor (R1, R38), the dialer (R24) and healing
//! (R9). Their answers do not affect the observer's verdicts.

use super::{
    Context,
    packet::{ANY_GENERATION, Answer},
    route::{Route, SentProbe, addr_of, direct_routes, single_route},
};
use crate::{MemberId, Mono, intake::trust::Trust, limits::PATH_DELAY_MAX, params::Params};
use alloc::{collections::BTreeMap, vec::Vec};
use core::time::Duration;

/// The unanswered probes of each member, and the times at which they were sent.
#[derive(Debug, Default)]
pub(crate) struct DirectProbes(BTreeMap<MemberId, Vec<(SentProbe, Mono)>>);

impl DirectProbes {
    /// Sends a probe to each of a member's addresses, and over its link.
    pub(crate) fn send(&mut self, member: MemberId, ctx: &mut Context<'_>) {
        let Some(peer) = ctx.members.by_id(&member) else { return };
        self.send_on(member, direct_routes(&peer.note, ctx), ctx);
    }

    /// Sends a round of a monitor's probe train. The addresses and the link take turns, because a
    /// ping is often missed for a queue, which a train on both would lengthen twice as much.
    pub(crate) fn send_round(&mut self, member: MemberId, round: usize, ctx: &mut Context<'_>) {
        let Some(peer) = ctx.members.by_id(&member) else { return };
        let mut routes = direct_routes(&peer.note, ctx);
        if routes.len() > 1 && routes.contains(&Route::Link) {
            routes.retain(|route| (*route == Route::Link) == round.is_multiple_of(2));
        }
        self.send_on(member, routes, ctx);
    }

    /// Sends a single probe to a member. Under heavy loss, its link may have died unnoticed, so the
    /// probe goes to its address. Of several addresses, some may be unreachable by design.
    pub(crate) fn send_one(&mut self, member: MemberId, ctx: &mut Context<'_>) {
        let has_one = ctx.members.by_id(&member).is_some_and(|it| it.note.addrs().len() == 1);
        let addr = addr_of(&member, ctx).filter(|_| has_one);
        let route = addr.map(Route::Addr).or_else(|| single_route(&member, ctx));
        self.send_on(member, route, ctx);
    }

    fn send_on(
        &mut self,
        member: MemberId,
        routes: impl IntoIterator<Item = Route>,
        ctx: &mut Context<'_>,
    ) {
        for route in routes {
            let probe = SentProbe::send(&member, route, ANY_GENERATION, ctx);
            self.0.entry(member).or_default().push((probe, ctx.now.mono));
        }
    }

    /// Verifies an answer to one of these probes. Returns its signer, the probe's route and the
    /// round-trip time.
    pub(crate) fn on_answer(
        &mut self,
        answer: &Answer<'_>,
        trust: &mut Trust,
        ctx: &Context<'_>,
    ) -> Option<(MemberId, Route, Duration)> {
        let ix = ctx.members.ix_by_prefix(&answer.member)?;
        let member = ctx.members.id(ix);

        // The nonce is spent first, so that each probe costs at most one signature verification
        // (R10).
        let probes = self.0.get_mut(&member)?;
        let at = probes.iter().position(|(probe, _)| probe.has_nonce(&answer.nonce))?;
        let (probe, sent) = probes.swap_remove(at);
        if ctx.now.mono.since(sent) > retention(ctx.members.params()) {
            return None;
        }

        let signed = answer.signed(&member, ANY_GENERATION, &ctx.cluster)?;
        if !trust.verify(&ctx.members.peer(ix).certificate.key(), &signed) {
            return None;
        }

        Some((member, probe.route, ctx.now.mono.since(sent)))
    }

    /// Forgets the probes of a member that has already responded, so that further answers are not
    /// verified.
    pub(crate) fn cancel(&mut self, member: &MemberId) {
        self.0.remove(member);
    }

    pub(crate) fn sweep(&mut self, params: &Params, now: Mono) {
        self.0.retain(|_, probes| {
            probes.retain(|(_, sent)| now.since(*sent) <= retention(params));
            !probes.is_empty()
        });
    }
}

/// Returns the time for which an answer can show that a member is alive, whatever its path's delay.
fn retention(params: &Params) -> Duration {
    params.answer_age_max() + PATH_DELAY_MAX
}
