//! Numbers for operators.

use super::{
    Node,
    app::RequestId,
    counters::{Counters, Queue},
    offenders::Offenders,
};
use crate::limits::*;
use ifrit_core::{counters::Counters as CoreCounters, id::MemberId, time::Now};
use std::time::Duration;

impl Node {
    /// Asks the node of `to`, not its application, whether it is there. A
    /// [`NodeEvent::Reply`](crate::NodeEvent::Reply) with an empty body follows, as after [`Node::request`].
    /// Dials the member if there is no link to it.
    pub fn ping(&mut self, now: Now, to: MemberId, timeout: Duration) -> RequestId {
        let now = self.advance(now);
        let id = self.app.ping(now, to, timeout, &mut self.links, &self.member.view());
        if self.stopped {
            self.app.cancel(now, id, &mut self.links);
        }
        id
    }

    /// Counters of links and requests.
    pub fn counters(&self) -> Counters {
        self.links.counters
    }

    /// Counters of the core.
    pub fn core_counters(&self) -> CoreCounters {
        self.member.counters()
    }

    /// Peers that broke the rules.
    pub fn offenders(&self) -> &Offenders {
        &self.links.offenders
    }

    /// The length of every queue, with its bound. O(links).
    pub fn queues(&self) -> Vec<Queue> {
        let core = self.member.view().load();
        let core = core.each().map(|(name, depth, limit)| Queue { name, depth, limit });
        let links = self.links.queues();
        let (requests_out, requests_in, kept) = self.app.load();
        let own = [
            Queue { name: "requests sent", depth: requests_out, limit: REQUESTS_OUT_MAX },
            Queue { name: "bytes of requests received", depth: requests_in, limit: REQUEST_BYTES_TOTAL },
            Queue { name: "bytes of broadcasts kept", depth: kept, limit: BROADCAST_KEPT_BYTES },
        ];
        core.into_iter().chain(links).chain(own).collect()
    }
}
