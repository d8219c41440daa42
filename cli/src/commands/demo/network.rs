//! The demo's network: the CA and the members.

use super::peer::Peer;
use crate::output::parameters;
use anyhow::{Context, anyhow};
use ifrit_core::{
    id::MemberId,
    params::{Preset, Wish},
    seed::{Rng, Seed},
    view::View,
};
use ifrit_node::ca::{self, Server};
use ifrit_tokio::{Client, Event, Events};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::task::JoinSet;

/// Much more than a demo takes.
const INVITE_HOLDS: Duration = Duration::from_secs(600);

pub(super) struct Network {
    dir: PathBuf,
    choices: Rng,
    peers: Vec<Peer>,
    ca: Option<Server>,
    invite: String,
    crashed: Option<Crashed>,
}

/// The member that crashed, and its last epoch.
#[derive(Clone, Copy)]
struct Crashed {
    index: usize,
    id: MemberId,
    epoch: u64,
}

impl Network {
    pub(super) fn new(dir: &Path, members: usize, seed: Option<u64>) -> Self {
        let peers = (0..members).map(|n| Peer::new(dir.join(format!("member-{n:02}")))).collect();
        Self {
            dir: dir.into(),
            choices: choices(seed),
            peers,
            ca: None,
            invite: String::new(),
            crashed: None,
        }
    }

    /// Creates the CA and starts its service.
    pub(super) async fn open_ca(&mut self) -> anyhow::Result<Vec<String>> {
        let members = u32::try_from(self.peers.len())?;
        let wish = Wish { members, preset: Preset::Local, ..Wish::default() };
        let server = ca::builder(self.dir.join("ca")).network(wish).start().await?;
        self.invite = server.invite_many(members, INVITE_HOLDS).await?;
        let params = server.ca().root().params;
        let what = format!(
            "network {} with {} rings: {}; a member may pause for {} ms",
            params.id,
            params.rings,
            parameters::tolerates(&params),
            params.patience_ms
        );
        let how = format!("newcomers enrol at https://{} with one invite for {members}", server.local_addr());
        self.ca = Some(server);
        Ok(vec![what, how])
    }

    /// How many members run.
    pub(super) fn alive(&self) -> usize {
        self.clients().count()
    }

    fn clients(&self) -> impl Iterator<Item = &Client> {
        self.peers.iter().filter_map(Peer::client)
    }

    /// The ids of the running members.
    pub(super) fn ids(&self) -> Vec<MemberId> {
        self.clients().map(Client::id).collect()
    }

    pub(super) fn client(&self, index: usize) -> anyhow::Result<&Client> {
        self.peers[index].client().ok_or_else(|| anyhow!("member {index} does not run"))
    }

    /// The member with this id, if it runs.
    pub(super) fn peer(&self, id: MemberId) -> Option<&Peer> {
        self.peers.iter().find(|peer| peer.client().is_some_and(|client| client.id() == id))
    }

    /// A number below `bound`.
    pub(super) fn choose(&mut self, bound: usize) -> usize {
        self.choices.below(bound as u64) as usize
    }

    /// A member that runs.
    pub(super) fn pick_one(&mut self) -> usize {
        let running: Vec<_> = (0..self.peers.len()).filter(|n| self.peers[*n].client().is_some()).collect();
        running[self.choose(running.len())]
    }

    /// Two different members that run.
    pub(super) fn pick_two(&mut self) -> [usize; 2] {
        let first = self.pick_one();
        loop {
            let second = self.pick_one();
            if second != first {
                return [first, second];
            }
        }
    }

    /// Starts all members. The first starts alone, so that the CA can name it to the others.
    pub(super) async fn start_all(&mut self) -> anyhow::Result<()> {
        self.start(0).await?;
        let mut starts = JoinSet::new();
        for mut peer in self.peers.drain(1..) {
            let invite = self.invite.clone();
            starts.spawn(async move {
                let started = peer.start(&invite).await;
                (peer, started)
            });
        }
        let (peers, started): (Vec<_>, Vec<_>) = starts.join_all().await.into_iter().unzip();
        self.peers.extend(peers);
        self.peers.sort_by(|a, b| a.dir().cmp(b.dir()));
        started.into_iter().collect()
    }

    pub(super) async fn start(&mut self, index: usize) -> anyhow::Result<()> {
        self.peers[index].start(&self.invite).await
    }

    /// Waits until the condition is true for the views of all running members.
    pub(super) async fn when(
        &self,
        condition: impl Fn(View<'_>) -> bool + Clone + Send + 'static,
    ) -> anyhow::Result<()> {
        let mut waits = JoinSet::new();
        for client in self.clients() {
            let (client, condition) = (client.clone(), condition.clone());
            waits.spawn(async move { client.wait_for(condition).await });
        }
        while let Some(met) = waits.join_next().await {
            met??;
        }
        Ok(())
    }

    /// The events of all members but one, from now on.
    pub(super) fn watch(&self, but: MemberId) -> Vec<Watch> {
        let others = self.clients().filter(|client| client.id() != but);
        others
            .map(|client| {
                let mut watch = Watch { events: client.events() };
                watch.so_far(); // the first subscription begins with the member
                watch
            })
            .collect()
    }

    /// Kills a member, so that it cannot leave.
    pub(super) async fn crash(&mut self, index: usize) -> anyhow::Result<()> {
        let client = self.client(index)?;
        let id = client.id();
        let epoch = client.member(id).await?.context("it does not know itself")?.epoch;
        self.crashed = Some(Crashed { index, id, epoch });
        self.peers[index].kill().await;
        Ok(())
    }

    /// All accusations of `id` that any member knows, as ring and accuser.
    pub(super) async fn accusations_of(&self, id: MemberId) -> anyhow::Result<BTreeSet<(u8, MemberId)>> {
        let mut held = BTreeSet::new();
        for client in self.clients() {
            let why = client.explain(id).await?.and_then(|why| why.now);
            let accusations = why.into_iter().flat_map(|why| why.suspicion.accusations);
            held.extend(accusations.map(|held| (held.accusation.ring, held.accusation.accuser)));
        }
        Ok(held)
    }

    /// Starts the crashed member again. Returns its id before, its id now, and its epoch before.
    pub(super) async fn restart_crashed(&mut self) -> anyhow::Result<(MemberId, MemberId, u64)> {
        let Crashed { index, id, epoch } = self.crashed.take().context("nobody has crashed")?;
        self.start(index).await?;
        Ok((id, self.client(index)?.id(), epoch))
    }

    pub(super) async fn leave(&mut self, index: usize) -> anyhow::Result<()> {
        self.peers[index].leave().await
    }

    /// Kills all members.
    pub(super) async fn tear_down(self) {
        let mut ends = JoinSet::new();
        for mut peer in self.peers {
            ends.spawn(async move { peer.kill().await });
        }
        ends.join_all().await;
        if let Some(ca) = self.ca {
            ca.stop().await;
        }
    }
}

fn choices(seed: Option<u64>) -> Rng {
    let mut bytes = [0; 32];
    // The standard library's hasher has a random seed, which is good enough here.
    let drawn = || std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), ());
    bytes[..8].copy_from_slice(&seed.unwrap_or_else(drawn).to_le_bytes());
    Seed(bytes).child("demo").rng()
}

/// The events of one member.
pub(super) struct Watch {
    pub(super) events: Events,
}

impl Watch {
    /// All events so far.
    pub(super) fn so_far(&mut self) -> Vec<Event> {
        std::iter::from_fn(|| self.events.try_next()).collect()
    }
}
