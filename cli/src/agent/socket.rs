//! A private Unix socket that is created again if its file is removed, for example by a clean-up
//! job.

use crate::{
    http::server::Listener,
    settings::directory::{Access, PrivateSocket, bind_socket},
};
use std::{
    io,
    net::IpAddr,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError, Weak},
    time::Duration,
};
use tokio::{
    net::{UnixListener, UnixStream},
    time::{sleep, timeout},
};

/// Interval between checks of the file, and between attempts to create it.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Owns the socket's file, and removes it when dropped.
#[derive(Debug)]
pub(crate) struct ControlSocket {
    path: PathBuf,
    access: Access,
    bound: Mutex<Option<(Arc<UnixListener>, PrivateSocket)>>,
}

impl ControlSocket {
    /// Returns a socket that is not bound yet.
    pub(crate) fn new(path: PathBuf, access: Access) -> Arc<Self> {
        Arc::new(Self { path, access, bound: Mutex::default() })
    }

    /// Binds the socket, unless it is bound and its path exists.
    pub(crate) fn bind(&self) -> anyhow::Result<Arc<UnixListener>> {
        let mut bound = self.bound.lock().unwrap_or_else(PoisonError::into_inner);
        let is_removed = self.path.try_exists().is_ok_and(|exists| !exists);
        if let Some((listener, _)) = bound.as_ref().filter(|_| !is_removed) {
            return Ok(Arc::clone(listener));
        }

        // The old guard must go first, because the new file may get the same inode.
        if bound.take().is_some() {
            tracing::warn!("{} was removed; creating it again", self.path.display());
        }
        let (listener, file) = bind_socket(self.path.clone(), self.access)?;
        let (listener, _) = bound.insert((Arc::new(listener), file));
        Ok(Arc::clone(listener))
    }
}

/// A server's task outlives its owner by a moment, and must not keep the file.
impl Listener for Weak<ControlSocket> {
    type Stream = UnixStream;

    async fn accept(&self) -> io::Result<(UnixStream, IpAddr)> {
        loop {
            let Some(Ok(listener)) = self.upgrade().map(|socket| socket.bind()) else {
                sleep(CHECK_INTERVAL).await;
                continue;
            };

            if let Ok(accepted) = timeout(CHECK_INTERVAL, Listener::accept(&*listener)).await {
                return accepted;
            }
        }
    }

    fn ip(&self) -> Option<IpAddr> {
        None
    }
}
