//! tonic: gRPC over HTTP/2 with mutual TLS 1.3.

use crate::{
    certs::{self, Certs},
    workloads::{self, Contender, WORKERS},
};
use anyhow::Result;
use bytes::{Buf, BufMut, Bytes};
use hyper_util::rt::TokioIo;
use nix::sys::socket::{setsockopt, sockopt};
use std::{io, net::SocketAddr, time::Duration};
use tokio::net::TcpSocket;
use tokio_stream::{StreamExt, wrappers::TcpListenerStream};
use tonic::{
    Request, Response, Status, Streaming,
    codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    transport::{
        Certificate, Channel, ClientTlsConfig, Endpoint, Identity, Server, ServerTlsConfig,
    },
};

include!(concat!(env!("OUT_DIR"), "/compare.Peer.rs"));

/// The names of the tuned stacks.
pub const WITH_CUBIC: &str = "tonic with CUBIC";
pub const WITH_BBR: &str = "tonic with BBR";
pub const WITH_LIMIT: &str = "tonic with a limit";
/// HTTP/2 window and socket buffer of a tuned stack: twice the largest window of an Ifrit stream.
const TUNED_WINDOW: u32 = 8 * 1024 * 1024;

/// The settings of tonic and its socket.
#[derive(Clone, Copy)]
pub enum Tuning {
    /// The defaults of tonic and of this machine.
    Default,
    /// One of the kernel's congestion control algorithms, with windows that suit a long path. This
    /// needs root.
    LongPath(&'static str),
    /// The defaults, with tower's concurrency limit and load shedding on the server.
    Limited,
}

impl Tuning {
    /// Returns the settings of the stack with this name.
    pub fn of(stack: &str) -> Self {
        match stack {
            WITH_CUBIC => Self::LongPath("cubic"),
            WITH_BBR => Self::LongPath("bbr"),
            WITH_LIMIT => Self::Limited,
            _ => Self::Default,
        }
    }

    fn window(self) -> Option<u32> {
        matches!(self, Self::LongPath(_)).then_some(TUNED_WINDOW)
    }

    /// Creates a socket, whose options an accepted connection inherits.
    fn socket(self) -> io::Result<TcpSocket> {
        let socket = TcpSocket::new_v4()?;
        // This is tonic's default, but only for sockets of its own.
        socket.set_nodelay(true)?;

        if let Self::LongPath(algorithm) = self {
            setsockopt(&socket, sockopt::TcpCongestion, &algorithm.into()).map_err(|error| {
                io::Error::other(format!("cannot use {algorithm} ({error}): load tcp_{algorithm}"))
            })?;
            setsockopt(&socket, sockopt::SndBufForce, &(TUNED_WINDOW as usize))?;
            setsockopt(&socket, sockopt::RcvBufForce, &(TUNED_WINDOW as usize))?;
        }
        Ok(socket)
    }
}

/// Codec that passes bytes through unchanged.
#[derive(Debug, Default)]
pub struct Raw;

impl Codec for Raw {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, into: &mut EncodeBuf<'_>) -> Result<(), Status> {
        into.put(item);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::default()
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining())))
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::default()
    }
}

struct Echo;

#[tonic::async_trait]
impl peer_server::Peer for Echo {
    async fn ask(&self, request: Request<Bytes>) -> Result<Response<Bytes>, Status> {
        Ok(Response::new(workloads::respond(request.into_inner()).await))
    }

    async fn send(&self, request: Request<Streaming<Bytes>>) -> Result<Response<Bytes>, Status> {
        let (mut messages, mut total) = (request.into_inner(), 0);
        while let Some(message) = messages.next().await {
            total += message?.len() as u64;
        }
        Ok(Response::new(Bytes::copy_from_slice(&total.to_be_bytes())))
    }
}

#[derive(Clone)]
pub struct Grpc(peer_client::PeerClient<Channel>);

fn tls(certs: &Certs) -> (Certificate, Identity) {
    (Certificate::from_pem(&certs.root), Identity::from_pem(&certs.certificate, &certs.key))
}

pub async fn serve(bind: SocketAddr, tuning: Tuning, certs: &Certs) -> Result<SocketAddr> {
    let socket = tuning.socket()?;
    // A path's address is fixed, and the previous run's connections may still be closing.
    socket.set_reuseaddr(true)?;
    socket.bind(bind)?;
    let addr = socket.local_addr()?;
    let incoming = TcpListenerStream::new(socket.listen(1)?);

    let (root, identity) = tls(certs);
    let mut server = Server::builder()
        .tls_config(ServerTlsConfig::new().identity(identity).client_ca_root(root))?
        .initial_stream_window_size(tuning.window())
        .initial_connection_window_size(tuning.window());

    // These are tower's layers. Nothing waits for a permit, so the limit leaves as many requests to
    // wait for a worker.
    if let Tuning::Limited = tuning {
        server = server.concurrency_limit_per_connection(2 * WORKERS).load_shed(true);
    }

    let server = server.add_service(peer_server::PeerServer::new(Echo));
    tokio::spawn(server.serve_with_incoming(incoming));
    Ok(addr)
}

pub async fn connect(addr: SocketAddr, tuning: Tuning, certs: &Certs) -> Result<Grpc> {
    let (root, identity) = tls(certs);
    let client =
        ClientTlsConfig::new().identity(identity).ca_certificate(root).domain_name(certs::NAME);
    let connector = tower::service_fn(move |_| async move {
        tuning.socket()?.connect(addr).await.map(TokioIo::new)
    });

    let endpoint = Endpoint::from_shared(format!("https://{addr}"))?.tls_config(client)?;
    Ok(Grpc(peer_client::PeerClient::new(endpoint.connect_with_connector(connector).await?)))
}

impl Contender for Grpc {
    async fn request(&self, body: Bytes, timeout: Duration) -> Result<usize> {
        let mut request = Request::new(body);
        request.set_timeout(timeout);

        let reply = tokio::time::timeout(timeout, self.0.clone().ask(request)).await??;
        Ok(reply.into_inner().len())
    }

    async fn send(&self, total: usize, size: usize) -> Result<()> {
        let messages = (0..total / size).map(move |_| Bytes::from(vec![7; size]));
        let got =
            self.0.clone().send(Request::new(tokio_stream::iter(messages))).await?.into_inner();
        anyhow::ensure!(got[..] == (total as u64).to_be_bytes(), "byte count mismatch");
        Ok(())
    }
}
