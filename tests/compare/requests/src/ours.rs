//! Two Ifrit members, started as an application would start them.

use crate::{Contender, MESSAGE};
use anyhow::Result;
use bytes::Bytes;
use ifrit_tokio::{
    Client, Context, Handlers, Identity, MemberId, MessageStream, builder,
    ifrit_node::{
        ifrit_core::{
            NetworkId, Wall,
            crypto::Signer,
            params::{NetworkSpec, Preset},
        },
        pki::{Authority, generate_key},
    },
};
use std::time::{Duration, SystemTime};

const HOUR: Duration = Duration::from_secs(3600);

#[derive(Clone)]
pub struct Ours {
    client: Client,
    /// Keeps the server running.
    _server: Client,
    to: MemberId,
}

/// With `is_isolated`, the default, each member's event loop has its own thread.
pub async fn start(is_isolated: bool) -> Result<Ours> {
    let builder = || builder().single_runtime(!is_isolated);

    let begin = Wall(SystemTime::UNIX_EPOCH.elapsed()?.as_millis() as u64);
    let wish =
        NetworkSpec { members: 8, rings: Some(3), preset: Preset::Lan, ..NetworkSpec::default() };
    let network = NetworkId(generate_key().scalar());
    let ca = Authority::create(generate_key(), network, &wish, begin, begin + HOUR)?;
    let identity = |serial| {
        let key = generate_key();
        let certificate = ca.issue(
            &key.public_key(),
            MemberId(generate_key().scalar()),
            begin,
            begin + HOUR,
            serial,
        );
        Identity::new(ca.root().der(), &certificate, key)
    };
    let server = builder()
        .identity(identity(2)?)
        .handlers(Handlers::new().on_request(|_, body| async { Ok(body) }).on_stream(count_bytes));
    let server = server.start().await?;
    let client = builder().identity(identity(3)?).seed_addr(server.local_addr()).start().await?;
    client.wait_for(|view| view.joined() && view.live() == 2).await?;
    server.wait_for(|view| view.joined() && view.live() == 2).await?;
    let to = server.id();
    Ok(Ours { client, _server: server, to })
}

/// Reads the stream to the end and replies with the byte count.
async fn count_bytes(_: Context, mut stream: MessageStream) {
    let mut total = 0;
    while let Ok(Some(message)) = stream.recv().await {
        total += message.len() as u64;
    }
    // Errors are ignored because the sender detects them.
    let _ = stream.send(total.to_be_bytes().to_vec()).await;
    let _ = stream.finish().await;
}

impl Contender for Ours {
    async fn request(&self, body: &[u8]) -> Result<usize> {
        Ok(self.client.request(self.to, Bytes::copy_from_slice(body)).await?.len())
    }

    async fn send(&self, total: usize) -> Result<()> {
        let mut stream = self.client.open_stream(self.to).await?;
        let message = Bytes::from(vec![7; MESSAGE]);
        for _ in 0..total / MESSAGE {
            stream.send(message.clone()).await?;
        }
        stream.finish().await?;
        let got = stream.recv().await?.unwrap_or_default();
        anyhow::ensure!(got == (total as u64).to_be_bytes()[..], "byte count mismatch");
        Ok(())
    }
}
