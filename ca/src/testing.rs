//! An in-process cluster for testing applications.

use crate as ca;
use crate::{ServeError, Server};
use futures_util::future::{Either, join_all, select, try_join_all};
use ifrit_core::params::{ClusterSpec, Preset};
use ifrit_driver::{
    Builder, Client,
    driver::Runtime,
    error::{StartError, Stopped},
};
use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    pin::pin,
    time::Duration,
};
use tempfile::TempDir;

/// Generates the functions of a driver's `testing` module for the given runtime.
#[doc(hidden)]
#[macro_export]
macro_rules! clusters_for {
    ($runtime:ident) => {
        #[doc(inline)]
        pub use $crate::testing::{ClusterError, LocalCluster};

        /// Starts a CA and `count` members, and waits until all members see each other. The members
        /// run entirely on the calling runtime, so they follow its clock even if that is paused.
        /// The cluster has the preset `local`, whose timers are about twice as fast as the default.
        ///
        /// # Errors
        /// Returns [`ClusterError`] if the cluster fails to start.
        ///
        /// # Cancel safety
        /// If cancelled, everything that was started stops in the background.
        pub async fn cluster(count: usize) -> Result<LocalCluster, ClusterError> {
            cluster_with(count, |_, builder| builder).await
        }

        /// Like [`cluster`], but calls `with` to configure each member, passing the member's
        /// zero-based index.
        ///
        /// # Errors
        /// Returns [`ClusterError`] if the cluster fails to start.
        ///
        /// # Cancel safety
        /// If cancelled, everything that was started stops in the background.
        pub async fn cluster_with(
            count: usize,
            with: impl FnMut(
                usize,
                ::ifrit_driver::Builder<$runtime>,
            ) -> ::ifrit_driver::Builder<$runtime>,
        ) -> Result<LocalCluster, ClusterError> {
            $crate::testing::cluster(Default::default(), count, with).await
        }
    };
}

/// Lower bound on the cluster size used to derive the test cluster's parameters.
const MEMBERS_MIN: u32 = 8;
/// Lifetime of the invite used to enrol the members.
const INVITE_LIFETIME: Duration = Duration::from_secs(600);
/// Timeout for all members to discover each other, which normally takes about a second.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);

/// A CA and members on the loopback interface, with their files in a temporary directory.
#[derive(Debug)]
pub struct LocalCluster {
    members: Vec<Client>,
    ca: Server,
    _dir: TempDir,
}

/// Error starting a test cluster.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClusterError {
    /// The temporary directory could not be created.
    #[error("failed to create a temporary directory: {0}; is TMPDIR writable?")]
    Directory(io::Error),
    /// The CA failed to start.
    #[error(transparent)]
    Ca(#[from] ServeError),
    /// A member failed to start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// A member was stopped before it had joined.
    #[error(transparent)]
    Stopped(#[from] Stopped),
    /// The members did not discover each other in time.
    #[error("members did not discover each other within {} s: is UDP on 127.0.0.1 blocked?", JOIN_TIMEOUT.as_secs())]
    JoinTimeout,
}

impl From<io::Error> for ClusterError {
    fn from(error: io::Error) -> Self {
        Self::Directory(error)
    }
}

/// Starts a CA and `count` members, and waits until all members see each other. Calls `with` to
/// configure each member, passing the member's index.
///
/// # Errors
/// Returns [`ClusterError`] if the cluster fails to start.
///
/// # Cancel safety
/// If cancelled, everything that was started stops in the background.
pub async fn cluster<R: Runtime>(
    runtime: R,
    count: usize,
    mut with: impl FnMut(usize, Builder<R>) -> Builder<R>,
) -> Result<LocalCluster, ClusterError> {
    let dir = tempfile::tempdir()?;
    let uses = u32::try_from(count.max(1)).unwrap_or(u32::MAX);
    let mut spec = ClusterSpec::default();
    spec.members = uses.max(MEMBERS_MIN);
    spec.preset = Preset::Local;
    let ca = ca::builder(dir.path().join("ca")).cluster(spec).start().await?;
    let invite = ca.invite_many(uses, INVITE_LIFETIME).await.map_err(ServeError::from)?;

    let mut starts = (0..count).map(|index| {
        let builder = Builder::new(runtime.clone())
            .data_dir(dir.path().join(index.to_string()))
            .invite(&invite)
            .single_runtime(true)
            .bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
        with(index, builder).start()
    });

    let mut members = Vec::new();
    // Start the first member on its own, so that the CA can hand it out as a contact to the rest.
    if let Some(first) = starts.next() {
        members.push(first.await?);
    }
    members.extend(try_join_all(starts).await?);

    wait_for_convergence(&runtime, &members).await?;
    Ok(LocalCluster { members, ca, _dir: dir })
}

async fn wait_for_convergence(
    runtime: &impl Runtime,
    members: &[Client],
) -> Result<(), ClusterError> {
    let count = members.len();
    let waits = members.iter().map(|member| {
        member.diagnostics().wait_for(move |view| view.joined() && view.live() == count)
    });
    let converged = pin!(try_join_all(waits));
    let timeout = pin!(runtime.sleep_until(runtime.now() + JOIN_TIMEOUT));

    match select(converged, timeout).await {
        Either::Left((result, _)) => Ok(result.map(drop)?),
        Either::Right(_) => Err(ClusterError::JoinTimeout),
    }
}

impl LocalCluster {
    /// Returns the members, ordered by index.
    pub fn members(&self) -> &[Client] {
        &self.members
    }

    /// Returns the CA, which can be used for invites and revocations.
    pub fn ca(&self) -> &Server {
        &self.ca
    }

    /// Stops all members and the CA, and removes their files.
    ///
    /// # Cancel safety
    /// If cancelled, everything that was started stops in the background.
    pub async fn stop(self) {
        // Ignore errors: some members may already have been stopped.
        join_all(self.members.iter().map(|member| member.stop().drain_timeout(Duration::ZERO)))
            .await;
        self.ca.stop().await;
    }
}
