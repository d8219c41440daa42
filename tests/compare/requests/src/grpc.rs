//! tonic: gRPC over HTTP/2 with mutual TLS 1.3.

use crate::{
    certs::{self, Certs},
    workloads::{self, Contender, MESSAGE},
};
use anyhow::Result;
use bytes::{Buf, BufMut, Bytes};
use std::{net::SocketAddr, time::Duration};
use tokio::net::TcpListener;
use tokio_stream::{StreamExt, wrappers::TcpListenerStream};
use tonic::{
    Request, Response, Status, Streaming,
    codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    transport::{
        Certificate, Channel, ClientTlsConfig, Endpoint, Identity, Server, ServerTlsConfig,
    },
};

include!(concat!(env!("OUT_DIR"), "/compare.Peer.rs"));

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

pub async fn serve(bind: SocketAddr, certs: &Certs) -> Result<SocketAddr> {
    let (root, identity) = tls(certs);
    let listener = TcpListener::bind(bind).await?;
    let addr = listener.local_addr()?;
    let server = ServerTlsConfig::new().identity(identity).client_ca_root(root);
    let server =
        Server::builder().tls_config(server)?.add_service(peer_server::PeerServer::new(Echo));

    // This is tonic's default, but only for listeners of its own.
    let incoming = TcpListenerStream::new(listener).map(|socket| {
        let socket = socket?;
        socket.set_nodelay(true).map(|()| socket)
    });
    tokio::spawn(server.serve_with_incoming(incoming));
    Ok(addr)
}

pub async fn connect(addr: SocketAddr, certs: &Certs) -> Result<Grpc> {
    let (root, identity) = tls(certs);
    let client =
        ClientTlsConfig::new().identity(identity).ca_certificate(root).domain_name(certs::NAME);
    let channel =
        Endpoint::from_shared(format!("https://{addr}"))?.tls_config(client)?.connect().await?;
    Ok(Grpc(peer_client::PeerClient::new(channel)))
}

impl Contender for Grpc {
    async fn request(&self, body: Bytes, timeout: Duration) -> Result<usize> {
        let mut request = Request::new(body);
        request.set_timeout(timeout);

        let reply = tokio::time::timeout(timeout, self.0.clone().ask(request)).await??;
        Ok(reply.into_inner().len())
    }

    async fn send(&self, total: usize) -> Result<()> {
        let messages = (0..total / MESSAGE).map(|_| Bytes::from(vec![7; MESSAGE]));
        let got =
            self.0.clone().send(Request::new(tokio_stream::iter(messages))).await?.into_inner();
        anyhow::ensure!(got[..] == (total as u64).to_be_bytes(), "byte count mismatch");
        Ok(())
    }
}
