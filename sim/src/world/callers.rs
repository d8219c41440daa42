//! Starts the callers of a load.

use super::{
    World,
    client::sent_at,
    loads::{Call, CallKind, Flow, Workload},
    process::Program,
};
use ifrit_driver::Broadcast;
use std::sync::Arc;

impl World {
    /// Adds a flow from each of `members` to each member in `to`, or to the owners of keys.
    pub(crate) fn add_load(&mut self, load: &Workload, members: &[usize], to: Option<&[usize]>) {
        let load = Arc::new(load.clone());
        let recipients = match to {
            Some(to) => to.iter().copied().map(Some).collect(),
            None => vec![None],
        };

        for from in members.iter().copied() {
            for to in recipients.iter().copied() {
                self.loads.flows.push(Flow {
                    load: Arc::clone(&load),
                    from,
                    to,
                    began: self.now(),
                });
            }
        }

        if load.call == CallKind::Broadcast {
            (0..self.len()).for_each(|member| self.listen(member));
        }
    }

    /// Starts the flows of a member that have not ended, unless its current process already runs
    /// them.
    pub(crate) fn start_flows(&mut self, member: usize) {
        self.listen(member);
        let Some(Program::Client(client)) = &mut self.processes[member].program else { return };
        let first = core::mem::replace(&mut client.known_flows, self.loads.flows.len());

        let Some(Program::Client(client)) = &self.processes[member].program else { return };
        for (index, flow) in self.loads.flows.iter().enumerate().skip(first) {
            if flow.from == member && self.now() < flow.began + flow.load.span {
                client.start_flow(index, flow, flow.to.map(|to| self.id(to)));
            }
        }
        self.wake_clients();
    }

    /// Makes a member's process report the broadcasts of all loads.
    fn listen(&mut self, member: usize) {
        let Some(Program::Client(client)) = &mut self.processes[member].program else { return };
        for flow in self.loads.flows.iter().filter(|flow| flow.load.call == CallKind::Broadcast) {
            client.listen(flow.load.topic);
        }
    }

    /// Records a call that has ended.
    pub(super) fn record_call(&mut self, call: Call) {
        let Flow { load, from, .. } = &self.loads.flows[call.flow];
        if load.call == CallKind::Broadcast && call.result.is_ok() {
            self.loads.broadcasts.on_sent((*from, load.topic), call.began, load.bytes);
        }
        self.loads.calls.push(call);
    }

    /// Records what a member has received on a load's topic.
    pub(super) fn record_broadcast(&mut self, member: usize, topic: u8, broadcast: Broadcast) {
        let now = self.now();
        let series = |author| (self.by_id[&author], topic);
        let log = &mut self.loads.broadcasts;

        match broadcast {
            Broadcast::Message { author, body, .. } => {
                log.on_delivered(member, series(author), sent_at(&body).unwrap_or(now), now);
            }
            Broadcast::Missed { author, from, to, .. } => {
                log.on_missed(member, Some(series(author)), to - from, now);
            }
            Broadcast::Lagged { author, missed, .. } => {
                log.on_missed(member, author.map(series), missed, now);
            }
            _ => {}
        }
    }
}
