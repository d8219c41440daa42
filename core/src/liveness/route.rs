//! The routes on which probes reach a member, and the probes that await an answer (R10, R17).

use super::{
    Context, Path,
    packet::{self, ANY_GENERATION, Challenge, Nonce},
    unanswered::Probe,
};
use crate::{MemberId, membership::Membership, records::note::Note};
use alloc::vec::Vec;
use core::net::SocketAddr;

/// A way from the observer to the member that it probes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// A packet to one of the member's addresses.
    Addr(SocketAddr),
    /// The link to the member.
    Link,
    /// Another member, which forwards the probe and returns the answer (R17).
    Relay(MemberId),
}

/// A probe that was sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct SentProbe {
    pub(super) challenge: Challenge,
    pub(super) route: Route,
}

impl SentProbe {
    /// Sends a probe that only the given `generation` of the target may answer. Every probe has its
    /// own nonce, so that an invalid answer on one route cannot void the probe on another route.
    pub(super) fn send(
        target: &MemberId,
        route: Route,
        generation: u64,
        ctx: &mut Context<'_>,
    ) -> Self {
        let challenge = Challenge { nonce: packet::nonce(ctx.rng), generation };
        let (path, observer) = match route {
            Route::Addr(addr) => (Some(Path::Addr(addr, None)), None),
            Route::Link => (Some(Path::Link(*target)), None),
            Route::Relay(relay) => (path_to(&relay, ctx), Some(&ctx.me)),
        };

        if observer.is_none() {
            let probe = Probe { challenge, sent: ctx.now.mono, is_awaited: route != Route::Link };
            ctx.unanswered.on_sent(*target, probe);
        }
        if let Some(path) = path {
            path.send(packet::probe(target, &challenge, observer, &ctx.cluster), ctx.out);
        }
        Self { challenge, route }
    }

    pub(super) fn has_nonce(&self, nonce: &Nonce) -> bool {
        self.challenge.nonce == *nonce
    }
}

/// Returns a single path to another member, so that a relay does not amplify traffic.
///
/// The path is the member's link if it has one. Otherwise it is one of the member's addresses,
/// preferably in an address family that the local member also has.
pub(crate) fn path_to(member: &MemberId, ctx: &mut Context<'_>) -> Option<Path> {
    if ctx.out.is_connected(member) {
        return Some(Path::Link(*member));
    }
    addr_of(member, ctx).map(|addr| Path::Addr(addr, None))
}

/// Returns the address that [`path_to`] would choose for a member without a link.
pub(super) fn addr_of(member: &MemberId, ctx: &mut Context<'_>) -> Option<SocketAddr> {
    let own = own_addrs(&ctx.me, ctx.members);
    let is_usable = |addr: &SocketAddr| own.iter().any(|own| own.is_ipv4() == addr.is_ipv4());
    let mut addrs = ctx.members.by_id(member)?.note.addrs();
    if addrs.iter().any(is_usable) {
        addrs.retain(is_usable);
    }

    let addr = ctx.rng.choose(&addrs)?;
    ctx.has_packets.then_some(*addr)
}

/// Returns the route of [`path_to`].
pub(super) fn single_route(member: &MemberId, ctx: &mut Context<'_>) -> Option<Route> {
    Some(match path_to(member, ctx)? {
        Path::Link(_) => Route::Link,
        Path::Addr(addr, _) => Route::Addr(addr),
    })
}

/// Sends a probe whose answer only measures the delay of the path (R25).
pub(crate) fn probe_path(member: &MemberId, ctx: &mut Context<'_>) {
    if let Some(route) = single_route(member, ctx) {
        SentProbe::send(member, route, ANY_GENERATION, ctx);
    }
}

pub(super) fn own_addrs(me: &MemberId, members: &Membership) -> Vec<SocketAddr> {
    members.by_id(me).map(|own| own.note.addrs()).unwrap_or_default()
}

/// Returns the routes to a member that need no relay: its addresses, and its link.
pub(super) fn direct_routes(note: &Note, ctx: &Context<'_>) -> Vec<Route> {
    let mut routes = Vec::new();
    if ctx.has_packets {
        routes.extend(note.addrs().into_iter().map(Route::Addr));
    }
    if ctx.out.is_connected(&note.id()) {
        routes.push(Route::Link);
    }
    routes
}
