//! The demo network: a CA and its members.

use super::peer::Peer;
use crate::output::parameters;
use anyhow::{Context, anyhow};
use ifrit_ca as ca;
use ifrit_ca::Server;
use ifrit_core::{
    MemberId, Rng, RngSeed,
    params::{NetworkSpec, Preset},
    view::View,
};
use ifrit_tokio::{Client, Event, Events};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::task::JoinSet;

/// Validity period of the invite, far longer than a demo run.
const INVITE_LIFETIME: Duration = Duration::from_secs(600);

pub(super) struct Network {
    dir: PathBuf,
    rng: Rng,
    peers: Vec<Peer>,
    ca: Option<Server>,
    invite: String,
    crashed: Option<Crashed>,
}

/// The crashed member and its last epoch.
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
            rng: seeded_rng(seed),
            peers,
            ca: None,
            invite: String::new(),
            crashed: None,
        }
    }

    /// Creates the CA and starts its service.
    pub(super) async fn start_ca(&mut self) -> anyhow::Result<Vec<String>> {
        let members = u32::try_from(self.peers.len())?;
        let spec = NetworkSpec { members, preset: Preset::Local, ..NetworkSpec::default() };
        let server = ca::builder(self.dir.join("ca")).network(spec).start().await?;
        self.invite = server.invite_many(members, INVITE_LIFETIME).await?;
        let params = server.ca().root().params;
        let summary = format!(
            "network {} with {} rings: {}; a member may pause for {} ms",
            params.id,
            params.rings,
            parameters::describe_tolerance(&params),
            params.patience_ms
        );
        let detail = format!(
            "{members} members enrol at https://{} using a shared invite",
            server.local_addr()
        );
        self.ca = Some(server);
        Ok(vec![summary, detail])
    }

    pub(super) fn running_count(&self) -> usize {
        self.clients().count()
    }

    fn clients(&self) -> impl Iterator<Item = &Client> {
        self.peers.iter().filter_map(Peer::client)
    }

    /// Returns the ids of the running members.
    pub(super) fn ids(&self) -> Vec<MemberId> {
        self.clients().map(Client::id).collect()
    }

    pub(super) fn client(&self, index: usize) -> anyhow::Result<&Client> {
        self.peers[index].client().ok_or_else(|| anyhow!("member {index} is not running"))
    }

    /// Returns the member with the given id, if it is running.
    pub(super) fn peer(&self, id: MemberId) -> Option<&Peer> {
        self.peers.iter().find(|peer| peer.client().is_some_and(|client| client.id() == id))
    }

    /// Returns a random number below `bound`.
    pub(super) fn choose(&mut self, bound: usize) -> usize {
        self.rng.below(bound as u64) as usize
    }

    /// Returns the index of a random running member.
    pub(super) fn pick_one(&mut self) -> usize {
        let running: Vec<_> =
            (0..self.peers.len()).filter(|n| self.peers[*n].client().is_some()).collect();
        running[self.choose(running.len())]
    }

    /// Returns the indices of two distinct random running members.
    pub(super) fn pick_two(&mut self) -> [usize; 2] {
        let first = self.pick_one();
        loop {
            let second = self.pick_one();
            if second != first {
                return [first, second];
            }
        }
    }

    /// Starts all members. The first member starts alone, so that the CA can hand it out as a
    /// contact.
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

    /// Waits until `condition` holds in the view of every running member.
    pub(super) async fn wait_until(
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

    /// Subscribes to future events of all members other than `except`.
    pub(super) fn subscribe(&self, except: MemberId) -> Vec<Subscription> {
        let others = self.clients().filter(|client| client.id() != except);
        others
            .map(|client| {
                let mut watch = Subscription { events: client.events() };
                watch.drain(); // the first subscription replays all events since startup
                watch
            })
            .collect()
    }

    /// Kills a member without letting it leave gracefully.
    pub(super) async fn crash(&mut self, index: usize) -> anyhow::Result<()> {
        let client = self.client(index)?;
        let id = client.id();
        let epoch =
            client.member(id).await?.context("the member is missing from its own view")?.epoch;
        self.crashed = Some(Crashed { index, id, epoch });
        self.peers[index].kill().await;
        Ok(())
    }

    /// Returns the ring and accuser of every accusation against `id` stored by any member.
    pub(super) async fn accusations_of(
        &self,
        id: MemberId,
    ) -> anyhow::Result<BTreeSet<(u8, MemberId)>> {
        let mut all = BTreeSet::new();
        for client in self.clients() {
            let explanation = client.explain(id).await?.and_then(|explanation| explanation.now);
            let accusations =
                explanation.into_iter().flat_map(|explanation| explanation.suspicion.accusations);
            all.extend(
                accusations.map(|stored| (stored.accusation.ring, stored.accusation.accuser)),
            );
        }
        Ok(all)
    }

    /// Restarts the crashed member. Returns its previous id, its current id and its previous epoch.
    pub(super) async fn restart_crashed(&mut self) -> anyhow::Result<(MemberId, MemberId, u64)> {
        let Crashed { index, id, epoch } = self.crashed.take().context("no member has crashed")?;
        self.start(index).await?;
        Ok((id, self.client(index)?.id(), epoch))
    }

    pub(super) async fn leave(&mut self, index: usize) -> anyhow::Result<()> {
        self.peers[index].leave().await
    }

    /// Kills all members.
    pub(super) async fn tear_down(self) {
        let mut shutdowns = JoinSet::new();
        for mut peer in self.peers {
            shutdowns.spawn(async move { peer.kill().await });
        }
        shutdowns.join_all().await;
        if let Some(ca) = self.ca {
            ca.stop().await;
        }
    }
}

fn seeded_rng(seed: Option<u64>) -> Rng {
    let mut bytes = [0; 32];
    // The standard library's hasher is randomly seeded, which is good enough here.
    let random_seed = || std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), ());
    bytes[..8].copy_from_slice(&seed.unwrap_or_else(random_seed).to_le_bytes());
    RngSeed(bytes).child("demo").rng()
}

/// A subscription to one member's events.
pub(super) struct Subscription {
    pub(super) events: Events,
}

impl Subscription {
    /// Removes and returns all buffered events.
    pub(super) fn drain(&mut self) -> Vec<Event> {
        std::iter::from_fn(|| self.events.try_next()).collect()
    }
}
