//! Starts the callers of a load.

use super::{
    World,
    loads::{Flow, Workload},
    process::Program,
};
use std::sync::Arc;

impl World {
    /// Makes each of `members` put `load` on each member in `to`, or on the owners of keys.
    pub(crate) fn start_load(&mut self, load: &Workload, members: &[usize], to: Option<&[usize]>) {
        let load = Arc::new(load.clone());
        let recipients = match to {
            Some(to) => to.iter().copied().map(Some).collect(),
            None => vec![None],
        };

        for from in members.iter().copied() {
            let Some(Program::Client(client)) = &self.processes[from].program else { continue };
            for to in recipients.iter().copied() {
                let flow = Flow { load: Arc::clone(&load), from, to, began: self.now() };
                client.start_flow(self.loads.flows.len(), &flow, to.map(|to| self.id(to)));
                self.loads.flows.push(flow);
            }
        }
        self.wake_clients();
    }
}
