//! The demo cluster: a CA and its members.

use super::peer::{self, Peer};
use anyhow::{Context, ensure};
use futures_util::future::{join_all, try_join_all};
use ifrit_ca::Server;
use ifrit_core::{
    MemberId, Rng, RngSeed,
    params::{ClusterSpec, Preset},
    view::View,
};
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

/// Validity period of the invite, far longer than a demo run.
const INVITE_LIFETIME: Duration = Duration::from_secs(600);

/// Number of members that enrol at a time. They share the CPU with the CA, so with many more, their
/// requests would time out on a busy machine.
const START_BATCH: usize = 4;

pub(super) struct DemoCluster {
    dir: PathBuf,
    size: usize,
    rng: Rng,
    ca: Option<Server>,
    invite: String,
    running: Vec<Peer>,
    crashed: Option<Peer>,
}

impl DemoCluster {
    pub(super) fn new(dir: &Path, size: usize, seed: Option<u64>) -> Self {
        Self {
            dir: dir.into(),
            size,
            rng: seeded_rng(seed),
            ca: None,
            invite: String::new(),
            running: Vec::new(),
            crashed: None,
        }
    }

    /// Creates the CA and starts its service.
    pub(super) async fn start_ca(&mut self) -> anyhow::Result<Vec<String>> {
        let members = u32::try_from(self.size)?;
        let mut spec = ClusterSpec::default();
        spec.members = members;
        spec.preset = Preset::Local;

        let server = ifrit_ca::builder(self.dir.join("ca")).cluster(spec).start().await?;
        self.invite = server.invite_many(members, INVITE_LIFETIME).await?;
        self.ca = Some(server);

        Ok(vec!["a certificate authority (CA) started".into(), "it decides who may join".into()])
    }

    /// Starts all members. The first member starts alone, so that the CA can hand it out as a
    /// contact.
    pub(super) async fn start_all(&mut self) -> anyhow::Result<()> {
        let start = |index| Peer::start(&self.dir, peer::name(index), &self.invite);
        self.running.push(start(0).await?);

        for first in (1..self.size).step_by(START_BATCH) {
            let batch = (first..self.size).take(START_BATCH);
            self.running.extend(try_join_all(batch.map(start)).await?);
        }
        Ok(())
    }

    pub(super) fn running(&self) -> impl Iterator<Item = &Peer> {
        self.running.iter()
    }

    /// Returns `N` distinct running members, chosen at random.
    pub(super) fn pick<const N: usize>(&mut self) -> [Peer; N] {
        let mut candidates = self.running.clone();
        std::array::from_fn(|_| {
            let index = self.rng.below(candidates.len() as u64);
            candidates.swap_remove(index as usize)
        })
    }

    /// Waits until `condition` has held in the view of every running member.
    pub(super) async fn wait_until(
        &self,
        condition: impl Fn(View<'_>) -> bool + Copy + Send + 'static,
    ) -> anyhow::Result<()> {
        try_join_all(self.running().map(|member| member.client.diagnostics().wait_for(condition)))
            .await?;
        Ok(())
    }

    /// Waits until every member has joined and sees all others.
    pub(super) async fn wait_until_all_are_live(&self) -> anyhow::Result<()> {
        let size = self.size;
        self.wait_until(move |view| view.joined() && view.live() == size).await
    }

    /// Kills a member without closing its links or saving its state.
    pub(super) async fn crash(&mut self, id: MemberId) -> anyhow::Result<()> {
        let member = self.remove(id)?;
        member.client.abort().await?;
        self.crashed = Some(member);
        Ok(())
    }

    /// Starts the crashed member again from its directory.
    pub(super) async fn restart_crashed(&mut self) -> anyhow::Result<Peer> {
        let crashed = self.crashed.take().context("no member has crashed")?;
        let member = Peer::start(&self.dir, crashed.name.clone(), &self.invite).await?;
        ensure!(member.id() == crashed.id(), "{member} restarted with a different id");

        self.running.push(member.clone());
        Ok(member)
    }

    pub(super) async fn leave(&mut self, id: MemberId) -> anyhow::Result<()> {
        Ok(self.remove(id)?.client.leave().await?)
    }

    fn remove(&mut self, id: MemberId) -> anyhow::Result<Peer> {
        let index = self.running().position(|member| member.id() == id);
        Ok(self.running.remove(index.with_context(|| format!("{id} is not running"))?))
    }

    /// Kills all members and stops the CA.
    pub(super) async fn tear_down(self) {
        // The only error is that a member has already stopped.
        join_all(self.running().map(|member| member.client.abort())).await;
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
