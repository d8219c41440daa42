//! A member of the demo cluster.

use anyhow::Context;
use ifrit::{Client, Handlers};
use ifrit_core::MemberId;
use std::{
    fmt,
    net::Ipv4Addr,
    path::{Path, PathBuf},
};

const NAMES: [&str; 8] = ["alice", "bob", "carol", "dave", "erin", "frank", "grace", "heidi"];

/// Returns the name of the member with this index: alice to heidi, then alice-2 and so on.
pub(super) fn name(index: usize) -> String {
    let name = NAMES[index % NAMES.len()];
    match index / NAMES.len() {
        0 => name.to_owned(),
        round => format!("{name}-{}", round + 1),
    }
}

/// A handle to a member. Displays as the member's name.
#[derive(Clone)]
pub(super) struct Peer {
    pub(super) name: String,
    pub(super) dir: PathBuf,
    pub(super) client: Client,
}

impl Peer {
    /// Starts a member in a subdirectory of `parent`, and enrols it on its first start.
    pub(super) async fn start(parent: &Path, name: String, invite: &str) -> anyhow::Result<Self> {
        let dir = parent.join(&name);
        let handlers = Handlers::new()
            .on_request(|context, body| async move { Ok(response(context.from, &body)) })
            .concurrency(64);

        // With port 0, a member reuses its previous port unless another process has taken it.
        let client = ifrit::builder()
            .declared_name(&name)
            .data_dir(&dir)
            .bind((Ipv4Addr::LOCALHOST, 0).into())
            .invite(invite)
            .handlers(handlers)
            .start()
            .await
            .with_context(|| format!("failed to start {name}"))?;

        Ok(Self { name, dir, client })
    }

    pub(super) fn id(&self) -> MemberId {
        self.client.id()
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// Builds a response from the sender's authenticated id and the request body.
pub(super) fn response(from: MemberId, body: &[u8]) -> Vec<u8> {
    [from.to_string().as_bytes(), b" says: ", body].concat()
}
