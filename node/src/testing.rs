//! A whole network in one process, for tests of applications.

use crate::{
    ca::{self, ServeError, Server},
    client::{Builder, Client, StartError, Stopped},
    driver::Runtime,
};
use futures_util::future::{Either, join_all, select, try_join_all};
use ifrit_core::params::{NetworkSpec, Preset};
use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    pin::pin,
    time::Duration,
};
use tempfile::TempDir;

/// The functions of a driver's module `testing`, for its runtime.
#[doc(hidden)]
#[macro_export]
macro_rules! networks_for {
    ($runtime:ident) => {
        #[doc(inline)]
        pub use $crate::testing::{Network, NetworkError};

        /// Starts a CA and `count` members, and waits until each sees all others.
        ///
        /// # Errors
        /// [`NetworkError`].
        pub async fn network(count: usize) -> Result<Network, NetworkError> {
            network_with(count, |_, builder| builder).await
        }

        /// The same, but `with` configures each member. It gets the member's number, from 0.
        ///
        /// # Errors
        /// [`NetworkError`].
        pub async fn network_with(
            count: usize,
            with: impl FnMut(usize, $crate::client::Builder<$runtime>) -> $crate::client::Builder<$runtime>,
        ) -> Result<Network, NetworkError> {
            $crate::testing::network($runtime, count, with).await
        }
    };
}

/// The least size for which test networks are planned.
const MEMBERS_MIN: u32 = 8;
/// How long the invite for the members is valid.
const INVITE_LIFETIME: Duration = Duration::from_secs(600);
/// Time for the members to meet, which takes about a second.
const JOIN_LIMIT: Duration = Duration::from_secs(60);

/// A CA and members on the loopback interface, with their files in a temporary directory.
#[derive(Debug)]
pub struct Network {
    members: Vec<Client>,
    ca: Server,
    _dir: TempDir,
}

/// Why a network does not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NetworkError {
    /// There is no temporary directory.
    #[error("cannot create a temporary directory: {0}; is TMPDIR writable?")]
    Directory(#[from] io::Error),
    /// The CA does not start.
    #[error(transparent)]
    Ca(#[from] ServeError),
    /// A member does not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// A member was stopped before it had joined.
    #[error(transparent)]
    Stopped(#[from] Stopped),
    /// The members do not find each other.
    #[error("the members did not meet within {} s: is UDP on 127.0.0.1 blocked?", JOIN_LIMIT.as_secs())]
    Apart,
}

/// Starts a CA and `count` members, and waits until each sees all others. `with` configures each member; it
/// gets the member's number.
///
/// # Errors
/// [`NetworkError`].
pub async fn network<R: Runtime>(
    runtime: R,
    count: usize,
    mut with: impl FnMut(usize, Builder<R>) -> Builder<R>,
) -> Result<Network, NetworkError> {
    let dir = tempfile::tempdir()?;
    let uses = u32::try_from(count.max(1)).unwrap_or(u32::MAX);
    let wish =
        NetworkSpec { members: uses.max(MEMBERS_MIN), preset: Preset::Local, ..NetworkSpec::default() };
    let ca = ca::builder(dir.path().join("ca")).network(wish).start().await?;
    let invite = ca.invite_many(uses, INVITE_LIFETIME).await.map_err(ServeError::from)?;
    let mut starts = (0..count).map(|n| {
        let builder = Builder::new(runtime.clone()).data_dir(dir.path().join(n.to_string())).invite(&invite);
        with(n, builder.bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))).start()
    });
    let mut members = Vec::new();
    // The first one starts alone, so that the CA can name it to the others.
    if let Some(first) = starts.next() {
        members.push(first.await?);
    }
    members.extend(try_join_all(starts).await?);
    meet(&runtime, &members).await?;
    Ok(Network { members, ca, _dir: dir })
}

/// Waits until each member sees all others.
async fn meet(runtime: &impl Runtime, members: &[Client]) -> Result<(), NetworkError> {
    let count = members.len();
    let meetings =
        members.iter().map(|member| member.wait_for(move |view| view.joined() && view.live() == count));
    let all = pin!(try_join_all(meetings));
    let limit = pin!(runtime.sleep_until(runtime.now() + JOIN_LIMIT));
    match select(all, limit).await {
        Either::Left((met, _)) => Ok(met.map(drop)?),
        Either::Right(_) => Err(NetworkError::Apart),
    }
}

impl Network {
    /// The members, in the order of their numbers.
    pub fn members(&self) -> &[Client] {
        &self.members
    }

    /// The CA, for invites and revocations.
    pub fn ca(&self) -> &Server {
        &self.ca
    }

    /// Stops all members and the CA, and removes their files.
    pub async fn stop(self) {
        // Some may have been stopped already.
        join_all(self.members.iter().map(Client::stop)).await;
        self.ca.stop().await;
    }
}
