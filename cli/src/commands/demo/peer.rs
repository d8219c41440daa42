//! A demo member: its directory and, while it is running, its client.

use anyhow::Context;
use ifrit_core::MemberId;
use ifrit_tokio::{Client, Handlers};
use std::{
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
};

pub(super) struct Peer {
    dir: PathBuf,
    /// Bind address. The port is assigned on first start and reused afterwards.
    addr: SocketAddr,
    client: Option<Client>,
}

impl Peer {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self { dir, addr: (Ipv4Addr::LOCALHOST, 0).into(), client: None }
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(super) fn client(&self) -> Option<&Client> {
        self.client.as_ref()
    }

    /// Starts the member, enrolling it on first start.
    pub(super) async fn start(&mut self, invite: &str) -> anyhow::Result<()> {
        let client = ifrit_tokio::builder()
            .data_dir(&self.dir)
            .bind(self.addr)
            .invite(invite)
            .handlers(
                Handlers::new()
                    .on_request(|context, body| async move { Ok(reply(context.from, &body)) }),
            )
            .start()
            .await
            .with_context(|| format!("failed to start a member in {}", self.dir.display()))?;
        self.addr = client.local_addr();
        self.client = Some(client);
        Ok(())
    }

    /// Kills the member without closing its links or saving its state.
    pub(super) async fn kill(&mut self) {
        if let Some(client) = self.client.take() {
            // The member may already have stopped.
            let _ = client.abort().await;
        }
    }

    /// Leaves the network and stops.
    pub(super) async fn leave(&mut self) -> anyhow::Result<()> {
        match self.client.take() {
            Some(client) => Ok(client.leave().await?),
            None => Ok(()),
        }
    }
}

/// Builds a reply from the sender's authenticated id and the request body.
fn reply(from: MemberId, body: &[u8]) -> Vec<u8> {
    [from.to_string().as_bytes(), b" says: ", body].concat()
}

pub(super) fn expected_reply(from: MemberId, body: &str) -> Vec<u8> {
    reply(from, body.as_bytes())
}
