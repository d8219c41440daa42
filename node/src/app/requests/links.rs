//! Holds requests and responses until their link can send them. Once QUIC has a body, nothing can
//! overtake it.
//!
//! Each flow may have one congestion window of unacknowledged bodies. That does not always fill the
//! link, because a body counts in full until its last byte is acknowledged. A link that runs out of
//! data therefore admits one more.

use crate::{
    app::{
        io::Io,
        queue::{Claim, Exit, Queues, Verdict},
    },
    limits::BODY_OVERHEAD,
    types::flow::{Flow, Size},
};
use ifrit_core::{MemberId, Mono};
use std::collections::BTreeSet;

/// Each flow and size has its own queue, so that none delays another.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Route {
    pub(super) peer: MemberId,
    pub(super) flow: Flow,
    pub(super) size: Size,
}

/// Returns the bytes that a route may have unacknowledged.
pub(super) fn window(route: &Route, io: &Io<'_>) -> usize {
    // Without a link, a request waits for the dial instead, whose error says more than `Busy`.
    io.transport.congestion_window(&route.peer).unwrap_or(usize::MAX)
}

#[derive(Debug)]
pub(super) struct LinkQueues<T> {
    queues: Queues<Route, T>,
    /// The routes that may have waiting bodies. A peer can keep many more routes open than it can
    /// fill.
    blocked: BTreeSet<Route>,
}

impl<T> Default for LinkQueues<T> {
    fn default() -> Self {
        Self { queues: Queues::default(), blocked: BTreeSet::new() }
    }
}

impl<T: Ord + Copy> LinkQueues<T> {
    pub(super) fn for_responses() -> Self {
        Self { queues: Queues::for_responses(), ..Self::default() }
    }

    /// Returns `true` if a body of `len` bytes may be sent at once. Otherwise it waits until
    /// [`LinkQueues::next`] or [`LinkQueues::on_idle`] returns it.
    pub(super) fn enter(
        &mut self,
        (id, len): (T, usize),
        route: Route,
        window: usize,
        deadline: Mono,
        io: &mut Io<'_>,
    ) -> bool {
        let claim = Claim { peer: route.peer, cost: BODY_OVERHEAD + len, deadline };
        let is_admitted = self.queues.enter(id, route.clone(), claim, window, io.now.mono);
        if !is_admitted {
            self.blocked.insert(route);
            io.transport.notify_when_idle(io.now, &claim.peer);
        }
        is_admitted
    }

    pub(super) fn next(
        &mut self,
        now: Mono,
        window: impl Fn(&Route) -> usize,
    ) -> Option<(T, Verdict)> {
        self.queues.next(now, window)
    }

    /// Handles a link that has run out of data, or has been lost or replaced. Admits and returns
    /// one more body of each route whose `window` is open.
    pub(super) fn on_idle(
        &mut self,
        peer: MemberId,
        window: impl Fn(&Route, &Io<'_>) -> usize,
        io: &mut Io<'_>,
    ) -> Vec<T> {
        let mut admitted = Vec::new();
        for route in self.blocked_routes(peer) {
            if window(&route, io) > 0 {
                admitted.extend(self.queues.admit(&route, usize::MAX, io.now.mono));
            }
            if self.queues.has_waiting(&route) {
                io.transport.notify_when_idle(io.now, &peer);
            } else {
                self.blocked.remove(&route);
            }
        }
        admitted
    }

    /// Records that a route's window may have opened.
    pub(super) fn on_changed(&mut self, route: &Route) {
        self.queues.on_changed(route);
    }

    pub(super) fn exit(&mut self, id: T, exit: Exit, now: Mono) {
        self.queues.exit(id, exit, now);
    }

    /// Returns `true` if a further body of the flow, of either size, could meet a standing queue.
    pub(super) fn is_shedding(
        &self,
        peer: MemberId,
        flow: &Flow,
        deadline: Mono,
        now: Mono,
    ) -> bool {
        let claim = Claim { peer, cost: BODY_OVERHEAD, deadline };
        let route = |size| Route { peer, flow: flow.clone(), size };
        Size::ALL.into_iter().any(|size| self.queues.is_shedding(&route(size), &claim, now))
    }

    /// Returns the waiting bodies of one route.
    pub(super) fn waiting_on(&self, route: &Route) -> Vec<T> {
        self.queues.waiting(route, &route.peer)
    }

    /// Returns all bodies that wait for the link to a peer.
    pub(super) fn waiting(&self, peer: MemberId) -> Vec<T> {
        self.blocked_routes(peer).iter().flat_map(|route| self.waiting_on(route)).collect()
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.queues.deadline()
    }

    fn blocked_routes(&self, peer: MemberId) -> Vec<Route> {
        let first = Route { peer, flow: Flow::of_type(0), size: Size::Small };
        self.blocked.range(first..).take_while(|route| route.peer == peer).cloned().collect()
    }
}
