//! The deployment in the simulator.

use crate::{
    cache::{Cache, Error},
    deployment::{
        BACKBONE, Barrier, CERTIFICATE_LIFETIME, Deployment, EDGE_PATH, EDGE_SITE, EDGE_UPLINK,
        LEASE, SITE,
    },
    member::{self, Input, Output, QUEUE},
};
use ifrit_core::certificate::Grant;
use ifrit_driver::{
    Builder, Runtime,
    store::{CERTIFICATE_FILE, KEY_FILE, ROOT_FILE, load_identity},
};
use ifrit_node::pki::Identity;
use ifrit_sim::app::{CaSetup, ClusterSpec, Simulation, Virtual};
use std::{cell::Cell, collections::BTreeMap, fs, path::Path, time::Duration};
use tokio::sync::mpsc::{Receiver, Sender, channel};

/// The data directory on each member's simulated disk.
const DATA_DIR: &str = "/cache";
/// One-way delay within a site.
const LOCAL_DELAY: Duration = Duration::from_micros(200);

pub(crate) struct Simulated {
    net: Simulation,
    /// Has an entry for each member that has ever started.
    inputs: BTreeMap<usize, Sender<Input>>,
    output: Sender<(usize, Output)>,
    outputs: Receiver<(usize, Output)>,
}

impl Simulated {
    pub(crate) fn new(seed: u64) -> Self {
        let ca = CaSetup { lifetime: Some(CERTIFICATE_LIFETIME), ..CaSetup::default() };
        let as_in_real_day = |spec: &mut ClusterSpec| {
            spec.epsilon_ppm = ClusterSpec::default().epsilon_ppm;
            spec.lease = Some(LEASE);
        };
        let mut net = Simulation::builder(seed).cluster(as_in_real_day).ca(ca).build();

        let [first, second, edge] = [0..SITE, SITE..2 * SITE, EDGE_SITE].map(Vec::from_iter);
        net.set_delay(LOCAL_DELAY, LOCAL_DELAY);
        for (near, far, path) in
            [(&first, &second, BACKBONE), (&first, &edge, EDGE_PATH), (&second, &edge, EDGE_PATH)]
        {
            net.impair_paths(near, far, path.round_trip / 2, path.loss);
        }
        net.add_site(&edge, Some(*EDGE_UPLINK), None);

        let (output, outputs) = channel(QUEUE);
        Self { net, inputs: BTreeMap::new(), output, outputs }
    }
}

impl Deployment for Simulated {
    fn now(&self) -> Duration {
        self.net.now()
    }

    fn start(&mut self, member: usize) {
        let (input, inputs) = channel(QUEUE);
        let inputs = Cell::new(Some(inputs));
        let output = self.output.clone();

        let program = move |builder: Builder<Virtual>| {
            let inputs = inputs.take().expect("each start has a program of its own");
            let output = output.clone();
            let output = move |it| assert!(output.try_send((member, it)).is_ok(), "queue is full");

            async move {
                let runtime = builder.runtime();
                let cache = Cache::start(builder.data_dir(DATA_DIR)).await?;
                let me = cache.me.clone();

                tokio::spawn(member::serve(cache, inputs, output, move || identity(&runtime)));
                Ok::<_, Error>((me, ()))
            }
        };

        match self.inputs.insert(member, input) {
            Some(_) => drop(self.net.restart_with(member, program)),
            None => drop(self.net.start_with(1, &Grant::default(), program)),
        }
    }

    fn kill(&mut self, member: usize) {
        self.net.crash(member);
    }

    fn set_barrier(&mut self, barrier: Barrier) {
        let inside = Vec::from_iter(EDGE_SITE);
        let outside = Vec::from_iter(0..EDGE_SITE.start);

        match barrier {
            Barrier::None => self.net.heal(),
            Barrier::Firewall => {
                inside.iter().for_each(|member| self.net.mute(*member, &outside));
                outside.iter().for_each(|member| self.net.mute(*member, &inside));
            }
            Barrier::Partition => self.net.cut(&inside),
        }
    }

    fn set_loss(&mut self, member: usize, rate: f64) {
        self.net.set_member_loss(member, rate);
    }

    fn set_ca_running(&mut self, is_running: bool) {
        match is_running {
            true => self.net.ca().start().expect("the CA starts"),
            false => self.net.ca().crash(),
        }
    }

    fn send(&mut self, member: usize, input: Input) {
        assert!(self.inputs[&member].try_send(input).is_ok(), "member {member} takes no input");
    }

    fn receive(&mut self, deadline: Duration) -> Option<(usize, Output)> {
        while self.outputs.is_empty() && self.now() < deadline {
            self.net.run_for(Duration::from_millis(1));
        }
        self.outputs.try_recv().ok()
    }
}

/// Loads a member's identity from its simulated disk, by way of a copy on the real one.
fn identity(runtime: &Virtual) -> Identity {
    for file in [ROOT_FILE, CERTIFICATE_FILE, KEY_FILE] {
        let bytes = runtime.host().read(&Path::new(DATA_DIR).join(file)).expect("the file exists");
        fs::write(runtime.dir().join(file), bytes).expect("the directory is writable");
    }
    load_identity(runtime.dir()).expect("the identity is valid")
}
