//! A cluster of members on one machine.

use crate::driver::Driver;
use futures_util::future::join_all;
use ifrit_ca::wall;
use ifrit_core::{
    ClusterId, MemberId, Wall,
    crypto::{P256Signer, Signer},
    params::{ClusterSpec, Preset},
    records::{RevocationEntry, RevocationFields},
    view::{State, View},
};
use ifrit_driver::{
    Builder, Client, Event,
    error::{ShutdownError, Stopped},
    store::save_identity,
};
use ifrit_node::pki::{Authority, Identity, generate_key};
use std::time::Duration;
use tempfile::TempDir;

const HOUR: Duration = Duration::from_secs(3600);

/// A test cluster with a CA and a data directory per member.
pub(crate) struct Cluster {
    ca: Authority,
    pub(crate) dirs: Vec<TempDir>,
    pub(crate) members: Vec<Client>,
}

/// Returns a spec with few rings and the shortest timeouts, because all members run on one machine.
pub(crate) fn local_spec() -> ClusterSpec {
    let mut spec = ClusterSpec::default();
    spec.members = 8;
    spec.rings = Some(5);
    spec.preset = Preset::Local;
    spec
}

impl Cluster {
    pub(crate) fn new() -> Self {
        Self::with_spec(&local_spec())
    }

    pub(crate) fn with_spec(spec: &ClusterSpec) -> Self {
        let (begin, end) = (
            Wall::from_unix_millis(wall().as_unix_millis() - HOUR.as_millis() as u64),
            wall() + 24 * HOUR,
        );
        let cluster = ClusterId(generate_key().scalar());
        let ca =
            Authority::create(generate_key(), cluster, spec, begin, end).expect("CA is created");
        Self { ca, dirs: Vec::new(), members: Vec::new() }
    }

    /// Creates a cluster of `count` members that have all joined and see each other.
    pub(crate) async fn joined<D: Driver>(count: usize) -> Self {
        let mut cluster = Self::new();
        for _ in 0..count {
            cluster.add::<D>(|builder| builder).await;
        }
        cluster.converge::<D>().await;
        cluster
    }

    /// Creates an identity that is valid for `span`, starting an hour ago.
    pub(crate) fn identity_for(&self, span: Duration) -> Identity {
        self.issue(MemberId(generate_key().scalar()), generate_key(), span)
    }

    pub(crate) fn issue(&self, id: MemberId, key: P256Signer, span: Duration) -> Identity {
        let begin = Wall::from_unix_millis(wall().as_unix_millis() - HOUR.as_millis() as u64);
        let certificate = self.ca.issue(&key.public_key(), id, begin, begin + span, 2);
        Identity::new(self.ca.root().der(), &certificate, key)
            .expect("certificate was issued by this CA")
    }

    /// Returns a CA-signed list that revokes `ids`.
    pub(crate) fn revoke(&self, sequence: u64, ids: &[MemberId]) -> Vec<u8> {
        let entries =
            ids.iter().map(|id| RevocationEntry { id: *id, until: wall() + HOUR }).collect();
        let list = RevocationFields { sequence, entries, succession: vec![] }
            .sign(&self.ca.root().params, &mut self.ca.key().clone());
        list.expect("list is within the size limit").signed().bytes().to_vec()
    }

    pub(crate) fn identity(&self) -> Identity {
        self.identity_for(24 * HOUR)
    }

    /// Creates a data directory with a new identity and returns its index.
    pub(crate) fn enrol(&mut self) -> usize {
        let dir = tempfile::tempdir().expect("temp dir is created");
        save_identity(&self.identity(), dir.path()).expect("write succeeds");
        self.dirs.push(dir);
        self.dirs.len() - 1
    }

    /// Returns a builder for data directory `index`, with all running members as seeds.
    pub(crate) fn builder<D: Driver>(&self, index: usize) -> Builder<D::Runtime> {
        let seeds = self.members.iter().map(Client::local_addr);
        seeds.fold(D::builder().data_dir(self.dirs[index].path()), Builder::seed_addr)
    }

    /// Starts an additional member.
    pub(crate) async fn add<D: Driver>(
        &mut self,
        configure: impl FnOnce(Builder<D::Runtime>) -> Builder<D::Runtime>,
    ) -> Client {
        let index = self.enrol();
        let member = configure(self.builder::<D>(index)).start().await.expect("member starts");
        self.members.push(member.clone());
        member
    }

    /// Waits until every member sees exactly the running members as live.
    pub(crate) async fn converge<D: Driver>(&self) {
        let mut ids: Vec<_> = self.members.iter().map(Client::id).collect();
        ids.sort();
        self.wait_for_all::<D>("convergence", move |view| {
            view.joined() && live(view).eq(ids.iter().copied())
        })
        .await;
    }

    /// Waits until `condition` holds for every member's view.
    pub(crate) async fn wait_for_all<D: Driver>(
        &self,
        what: &str,
        condition: impl Fn(View<'_>) -> bool + Clone + Send + 'static,
    ) {
        let waits =
            self.members.iter().map(|member| member.diagnostics().wait_for(condition.clone()));
        for result in D::within(what, join_all(waits)).await {
            result.expect("member is running");
        }
    }

    pub(crate) async fn assert_nobody_went_down(&self) {
        for member in &self.members {
            for past in member.diagnostics().history().await.expect("member is running") {
                assert!(!matches!(past.event, Event::Down { .. }), "{}", past.event);
            }
        }
    }

    /// Stops all members without waiting for handlers that never return.
    pub(crate) async fn stop_without_draining<D: Driver>(self) {
        let stops = self.members.iter().map(|member| member.stop().drain_timeout(Duration::ZERO));
        for result in D::within("stop", join_all(stops)).await {
            assert_ne!(result, Err(Stopped.into()));
        }
    }

    pub(crate) async fn stop<D: Driver>(self) {
        let stops = self.members.iter().map(Client::stop);
        for result in D::within("stop", join_all(stops)).await {
            // A neighbour that stops first cannot confirm a recent broadcast.
            if let Err(ShutdownError::Unfinished(mut cut_off)) = result {
                cut_off.broadcasts = 0;
                assert!(cut_off.is_empty(), "{cut_off}");
            } else {
                result.expect("member was running");
            }
        }
    }
}

/// Returns the IDs of the live members, in ID order.
fn live(view: View<'_>) -> impl Iterator<Item = MemberId> + '_ {
    #[expect(clippy::needless_collect, reason = "the iterator borrows the handle, not the view")]
    let members: Vec<_> =
        view.members().filter(|member| member.state.is_live()).map(|member| member.id).collect();
    members.into_iter()
}

pub(crate) fn state_of(view: &View<'_>, id: &MemberId) -> Option<State> {
    view.member(id).map(|member| member.state)
}
