//! Complete members with QUIC and the client API, in virtual time.

use crate::{
    check::{Cluster, Observation},
    history::{Exit, History, Restart},
    service,
};
use futures_util::future::try_join_all;
use ifrit_core::MemberId;
use ifrit_driver::{Builder, Client, StartError, WeakClient};
use ifrit_node::Event;
use ifrit_sim::app::{Network, Virtual};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

pub(crate) struct Apps {
    net: Network,
    clients: Vec<Client>,
    /// Per member, the virtual time at which its pause ends.
    paused_until: Vec<Duration>,
    greetings: Arc<Greetings>,
}

/// The outcomes of the greetings of all members.
#[derive(Default)]
struct Greetings {
    /// Where the greetings that start now report a failure.
    failures: Mutex<Arc<Mutex<Vec<String>>>>,
}

async fn start(builder: Builder<Virtual>, greetings: Arc<Greetings>) -> Result<Client, StartError> {
    let member = builder.runtime().member();
    let client = service::with_handlers(builder).start().await?;

    let mut events = client.events();
    let weak = client.downgrade();
    tokio::spawn(async move {
        while let Some(event) = events.next().await {
            if let Event::Up { member: peer } = event {
                let failures = greetings.failures.lock().unwrap().clone();
                tokio::spawn(greet(member, weak.clone(), peer.id, failures));
            }
        }
    });
    Ok(client)
}

async fn greet(member: usize, client: WeakClient, to: MemberId, failures: Arc<Mutex<Vec<String>>>) {
    let Ok(client) = client.upgrade() else { return };
    if let Err(error) = service::send_one_of_each(&client, to).await {
        failures.lock().unwrap().push(format!("{member} to {}, {error}", to.short()));
    }
}

impl Apps {
    pub(crate) fn new(history: &History) -> Self {
        let mut net = Network::new(history.seed);
        let greetings = Arc::<Greetings>::default();
        let shared = greetings.clone();
        let clients = net.start(history.members, move |builder| start(builder, shared.clone()));

        let count = clients.len();
        for client in &clients {
            net.run(client.wait_for(move |view| view.is_ready() && view.live() == count)).unwrap();
            // Restarted members must not wait for broadcasts that they have missed.
            net.run(client.broadcast("started")).unwrap();
        }
        Self { net, clients, paused_until: vec![Duration::ZERO; count], greetings }
    }

    fn is_paused(&self, member: usize) -> bool {
        self.paused_until[member] > self.net.now()
    }

    fn index(clients: &[Client], id: &MemberId) -> usize {
        clients.iter().position(|client| client.id() == *id).expect("ids never change")
    }
}

impl Cluster for Apps {
    fn now(&self) -> Duration {
        self.net.now()
    }

    fn run_for(&mut self, duration: Duration) {
        self.net.run_for(duration);
    }

    fn pause(&mut self, member: usize, duration: Duration) {
        self.net.pause(member, duration);
        self.paused_until[member] = self.net.now() + duration;
    }

    fn set_network(&mut self, blocked: &[(usize, usize)], loss_percent: u32) {
        self.net.heal();
        self.net.set_loss(f64::from(loss_percent) / 100.0);
        for (source, destination) in blocked {
            self.net.mute(*source, &[*destination]);
        }
    }

    fn sever(&mut self, member: usize) {
        self.net.sever(member);
    }

    fn set_clock(&mut self, member: usize, ahead_ms: i64) {
        self.net.skew(member, ahead_ms);
    }

    fn exit(&mut self, member: usize, exit: Exit) {
        // Another fault may cut off the member's last work, which is not what this checks.
        let client = &self.clients[member];
        match exit {
            _ if self.is_paused(member) => {}
            Exit::Crash => {}
            Exit::Stop => _ = self.net.run(client.stop_with(Duration::ZERO)),
            Exit::Leave => _ = self.net.run(client.leave_with(Duration::ZERO)),
        }
        self.net.crash(member);
        self.paused_until[member] = Duration::ZERO;
    }

    fn restart(&mut self, member: usize, restart: Restart) {
        match restart {
            Restart::AtNewAddress => self.net.change_address(member),
            Restart::WithEmptyDirectory => self.net.erase_disk(member),
            Restart::InPlace | Restart::Never => {}
        }
        self.clients[member] = self.net.restart(member);
    }

    fn publish(&mut self, member: usize, value: Vec<u8>) {
        self.net.run(self.clients[member].values().set(service::KEY, value)).unwrap();
    }

    fn observe(&mut self, member: usize) -> Observation {
        let clients = &self.clients;
        self.net.run(service::observe(&clients[member], |id| Self::index(clients, id)))
    }

    fn take_failed_greetings(&mut self) -> Vec<String> {
        let failures = std::mem::take(&mut *self.greetings.failures.lock().unwrap());
        failures.lock().unwrap().clone()
    }

    fn exercise(&mut self, pairs: &[(usize, usize)]) -> Result<(), String> {
        let clients = &self.clients;
        let exchanges = pairs.iter().map(|&(from, to)| async move {
            let result = service::send_one_of_each(&clients[from], clients[to].id()).await;
            result.map_err(|error| format!("{from} to {to}, {error}"))
        });

        let mut senders: Vec<_> = pairs.iter().map(|(from, _)| *from).collect();
        senders.dedup();
        let senders: Vec<_> = senders.iter().map(|from| (*from, clients[*from].clone())).collect();

        self.net.run(async {
            let broadcasts = service::broadcast_from_all(&senders);
            tokio::try_join!(biased; try_join_all(exchanges), broadcasts).map(drop)
        })
    }
}
