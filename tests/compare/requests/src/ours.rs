//! Two Ifrit members, started as an application would start them.

use crate::{
    path,
    workloads::{self, Contender, WORKERS},
};
use anyhow::Result;
use bytes::Bytes;
use ifrit::{
    Builder, Client, Context, Failure, Handlers, MemberId, MessageStream, builder,
    identity::Identity,
};
use ifrit_core::{
    ClusterId, Wall,
    crypto::{P256Signer, Signer},
    params::{ClusterSpec, Preset},
};
use ifrit_node::pki::{Authority, generate_key};
use std::{net::SocketAddr, time::Duration};

/// The name of the stack whose handler has a concurrency limit.
pub const WITH_LIMIT: &str = "ifrit with a limit";
/// The certificates are valid from 2026 on, for this long.
const VALIDITY: Duration = Duration::from_hours(20 * 365 * 24);
const SERVER: MemberId = MemberId([1; 32]);

#[derive(Clone)]
pub struct Ours(Client);

/// Configures a member. By default, its event loop has its own thread.
fn member(id: MemberId, bind: SocketAddr, name: &str) -> Result<Builder> {
    // Both processes derive the same CA.
    let key = P256Signer::from_scalar(&[1; 32]).expect("the scalar is in range");
    let mut spec = ClusterSpec::default();
    spec.members = 8;
    spec.rings = Some(3);
    spec.preset = Preset::Lan;
    let begin = Wall::from_unix_millis(1_767_225_600_000);
    let ca = Authority::create(key, ClusterId([1; 32]), &spec, begin, begin + VALIDITY)?;

    let key = generate_key();
    let certificate =
        ca.issue(&key.public_key(), id, begin, begin + VALIDITY, u64::from(id.0[0]) + 1);
    let identity = Identity::new(ca.root().der(), &certificate, key)?;

    let mut limits = ifrit::Limits::default();
    limits.packet_size = match name {
        "ethernet" => 1452,
        "jumbo" => 8952,
        _ => limits.packet_size,
    };

    let member = builder().identity(identity).bind(bind).limits(limits).single_runtime(name == "single-runtime");
    Ok(if bind.ip().is_loopback() { member } else { member.advertise(path::mirror(bind)) })
}

pub async fn serve(bind: SocketAddr, name: &str) -> Result<Client> {
    let handlers = Handlers::new()
        .on_request(|_, body| async { Ok(workloads::respond(body).await) })
        .on_stream(count_bytes);
    let handlers = handlers.concurrency(if name == WITH_LIMIT { WORKERS } else { usize::MAX });
    Ok(member(SERVER, bind, name)?.handlers(handlers).start().await?)
}

pub async fn connect(bind: SocketAddr, server: SocketAddr, name: &str) -> Result<Ours> {
    let client = member(MemberId([2; 32]), bind, name)?.seed_addr(server).start().await?;
    client.joined().await?;
    Ok(Ours(client))
}

/// Reads the stream to the end and replies with the byte count.
async fn count_bytes(_: Context, mut stream: MessageStream) -> Result<(), Failure> {
    let mut total = 0;
    while let Some(message) = stream.recv().await? {
        total += message.len() as u64;
    }

    stream.send(total.to_be_bytes().to_vec()).await?;
    Ok(stream.finish().await?)
}

impl Contender for Ours {
    async fn request(&self, body: Bytes, timeout: Duration) -> Result<usize> {
        Ok(self.0.request(SERVER, body).timeout(timeout).await?.len())
    }

    async fn send(&self, total: usize, size: usize) -> Result<()> {
        let mut stream = self.0.open_stream(SERVER).await?;
        let message = Bytes::from(vec![7; size]);
        for _ in 0..total / size {
            stream.send(message.clone()).await?;
        }
        stream.finish().await?;
        let got = stream.recv().await?.unwrap_or_default();
        anyhow::ensure!(got == (total as u64).to_be_bytes()[..], "byte count mismatch");
        Ok(())
    }
}
