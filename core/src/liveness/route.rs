//! The routes on which probes reach a member, and the probes that await an answer (R27, R37).

use super::{
    Context, Path,
    packet::{self, Challenge, Nonce},
};
use crate::MemberId;
use alloc::vec::Vec;
use core::net::SocketAddr;

/// A way from the observer to the member that it probes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// A packet to one of the member's addresses.
    Addr(SocketAddr),
    /// The link to the member.
    Link,
    /// Another member, which forwards the probe and returns the answer (R37).
    Relay(MemberId),
}

/// A probe that was sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Probe {
    pub(super) challenge: Challenge,
    pub(super) route: Route,
}

impl Probe {
    /// Sends a probe that only the run `run` may answer. Every probe has its own nonce, so that one
    /// route cannot spend another's.
    pub(super) fn send(target: &MemberId, route: Route, run: u64, ctx: &mut Context<'_>) -> Self {
        let challenge = Challenge { nonce: packet::nonce(ctx.rng), run };
        let (path, observer) = match route {
            Route::Addr(addr) => (Some(Path::Addr(addr, None)), None),
            Route::Link => (Some(Path::Link(*target)), None),
            Route::Relay(relay) => (path_to_relay(relay, ctx), Some(&ctx.me)),
        };

        if let Some(path) = path {
            path.send(packet::probe(target, &challenge, observer, ctx.network), ctx.out);
        }
        Self { challenge, route }
    }

    pub(super) fn has_nonce(&self, nonce: &Nonce) -> bool {
        self.challenge.nonce == *nonce
    }
}

/// Returns the link to a relay, or else one of its addresses.
fn path_to_relay(relay: MemberId, ctx: &mut Context<'_>) -> Option<Path> {
    if ctx.out.is_connected(&relay) {
        return Some(Path::Link(relay));
    }

    let addrs: Vec<SocketAddr> = ctx.members.by_id(&relay)?.note.addrs();
    let addr = ctx.rng.choose(&addrs).filter(|_| ctx.has_packets)?;
    Some(Path::Addr(*addr, None))
}
