//! Starts the callers of a load.

use super::{
    World,
    loads::{Flow, Workload},
    process::Program,
};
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
    }

    /// Starts the flows of a member that have not ended, unless its current process already runs
    /// them.
    pub(crate) fn start_flows(&mut self, member: usize) {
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
}
