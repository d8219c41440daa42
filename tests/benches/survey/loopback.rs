//! Two members in one process, beside messages with a length prefix over TCP and TLS.

use crate::{Costs, Result, cpu};
use futures_util::{StreamExt, TryStreamExt, stream};
use ifrit_driver::{Bytes, Client, Handlers, MemberId, Runtime};
use std::sync::Arc;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, BufReader, BufWriter},
    net::{TcpListener, TcpStream},
};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// Chooses the number of calls so that each workload takes about a second.
fn count_for(size: usize) -> usize {
    200_000_000 / (size + 2000)
}

async fn per_call(calls: usize, work: impl Future<Output = Result>) -> Result<f64> {
    let began = cpu();
    work.await?;
    Ok((cpu() - began) / calls as f64)
}

struct Pair {
    _cluster: ifrit_ca::testing::LocalCluster,
    me: Client,
    peer: MemberId,
}

impl Pair {
    async fn start(runtime: impl Runtime, is_single: bool) -> Result<Self> {
        let cluster = ifrit_ca::testing::cluster(runtime, 2, |_, builder| {
            let handlers = Handlers::new().concurrency(64).on_request(|_, _| async { Ok("") });
            let handlers =
                handlers.on_message(|_, _| async {}).on_stream(|_, mut stream| async move {
                    while stream.recv().await?.is_some() {}
                    Ok(stream.finish().await?)
                });
            builder.single_runtime(is_single).handlers(handlers)
        });

        let cluster = cluster.await?;
        Ok(Self {
            me: cluster.members()[0].clone(),
            peer: cluster.members()[1].id(),
            _cluster: cluster,
        })
    }

    async fn requests(&self, size: usize, at_once: usize) -> Result<f64> {
        let (body, count) = (Bytes::from(vec![7; size]), count_for(size) / 8);
        let calls = stream::iter(0..count).map(|_| self.me.request(self.peer, body.clone()));
        per_call(count, async {
            Ok(calls.buffer_unordered(at_once).try_for_each(async |_| Ok(())).await?)
        })
        .await
    }

    async fn messages(&self, size: usize, at_once: usize) -> Result<f64> {
        let (body, count) = (Bytes::from(vec![7; size]), count_for(size) / 8);
        let calls = stream::iter(0..count).map(|_| self.me.send(self.peer, body.clone()));
        per_call(count, async { Ok(calls.buffered(at_once).try_collect().await?) }).await
    }

    async fn stream(&self, size: usize, is_bytes: bool) -> Result<f64> {
        let (body, count) = (Bytes::from(vec![7; size]), count_for(size));
        let mut stream = self.me.open_stream(self.peer).await?;
        let work = async {
            for _ in 0..count {
                if is_bytes {
                    stream.write_all(&body).await?;
                } else {
                    stream.send(body.clone()).await?;
                }
            }
            stream.finish().await?;
            Ok(_ = stream.recv().await?)
        };
        per_call(count, work).await
    }
}

/// Each message is flushed, and is read into a buffer of its own.
async fn stream_over_tcp(size: usize) -> Result<f64> {
    let key = rcgen::generate_simple_self_signed(["server".into()])?;
    let mut roots = rustls::RootCertStore::empty();
    roots.add(key.cert.der().clone())?;

    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let server = rustls::ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(
            vec![key.cert.der().clone()],
            key.signing_key.serialize_der().try_into()?,
        )?;
    let client = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();

    let (listener, count) = (TcpListener::bind("127.0.0.1:0").await?, count_for(size));
    let socket = TcpStream::connect(listener.local_addr()?).await?;
    socket.set_nodelay(true)?;
    let reader = tokio::spawn(async move {
        let mut peer = BufReader::new(
            TlsAcceptor::from(Arc::new(server)).accept(listener.accept().await?.0).await?,
        );
        for _ in 0..count {
            let len = peer.read_u32().await?;
            peer.read_exact(&mut vec![0; len as usize]).await?;
        }
        Result::Ok(())
    });

    let peer = TlsConnector::from(Arc::new(client)).connect("server".try_into()?, socket).await?;
    let (mut peer, body) = (BufWriter::new(peer), vec![7; size]);
    let work = async {
        for _ in 0..count {
            peer.write_u32(size as u32).await?;
            peer.write_all(&body).await?;
            peer.flush().await?;
        }
        reader.await?
    };
    per_call(count, work).await
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn by_size(size: usize) -> Result<Costs> {
    let tokio = Pair::start(ifrit::Tokio, false).await?;
    let single = Pair::start(ifrit::Tokio, true).await?;
    let smol = Pair::start(ifrit_smol::Smol::new(), false).await?;

    Ok(vec![
        ("request", tokio.requests(size, 1).await?),
        ("request, with `single_runtime`", single.requests(size, 1).await?),
        ("request, on smol", smol.requests(size, 1).await?),
        ("message", tokio.messages(size, 1).await?),
        ("message of a stream", tokio.stream(size, false).await?),
        ("message of a stream, on smol", smol.stream(size, false).await?),
        ("`AsyncWrite`", tokio.stream(size, true).await?),
        ("message over TCP with TLS", stream_over_tcp(size).await?),
    ])
}

/// Most of the calls wait, because the handler's concurrency is 64.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn by_load(at_once: usize) -> Result<Costs> {
    let pair = Pair::start(ifrit::Tokio, false).await?;
    Ok(vec![
        ("request", pair.requests(64, at_once).await?),
        ("message", pair.messages(64, at_once).await?),
    ])
}
