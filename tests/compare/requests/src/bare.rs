//! Plain quinn, with one bidirectional stream per request. MTU discovery is disabled and the flow
//! control windows match those of Ifrit's links.

use crate::{
    certs::{self, Certs},
    workloads::{self, BODY_MAX, Contender, MESSAGE},
};
use anyhow::Result;
use bytes::Bytes;
use ifrit_node::internals::{LINK_WINDOW, SEND_WINDOW, STREAM_WINDOW, STREAM_WINDOW_MAX};
use quinn::{
    ClientConfig, Connection, Endpoint, RecvStream, SendStream, ServerConfig, TransportConfig,
    crypto::rustls::{QuicClientConfig, QuicServerConfig},
};
use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    server::WebPkiClientVerifier,
};
use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

/// First byte of a bulk stream. Requests start with a different byte.
const BULK: u8 = 1;

#[derive(Clone)]
pub struct Bare(Connection);

fn transport() -> Arc<TransportConfig> {
    let mut config = TransportConfig::default();
    config
        .stream_receive_window(STREAM_WINDOW.into())
        // Matches the window of an Ifrit link while the application is reading one stream.
        .receive_window((LINK_WINDOW + STREAM_WINDOW).into())
        .send_window(SEND_WINDOW + STREAM_WINDOW_MAX)
        .mtu_discovery_config(None);
    Arc::new(config)
}

fn configs(certs: &Certs) -> Result<(ServerConfig, ClientConfig)> {
    let root = CertificateDer::from_pem_slice(certs.root.as_bytes())?;
    let chain = vec![CertificateDer::from_pem_slice(certs.certificate.as_bytes())?];
    let key = PrivateKeyDer::from_pem_slice(certs.key.as_bytes())?;
    let mut roots = RootCertStore::empty();
    roots.add(root)?;
    let roots = Arc::new(roots);
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let versions = &[&rustls::version::TLS13];
    let verifier =
        WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider))
            .build()?;
    let server = rustls::ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(versions)?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain.clone(), key.clone_key())?;
    let client = rustls::ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(versions)?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, key)?;
    let mut server = ServerConfig::with_crypto(Arc::new(QuicServerConfig::try_from(server)?));
    server.transport_config(transport());
    let mut client = ClientConfig::new(Arc::new(QuicClientConfig::try_from(client)?));
    client.transport_config(transport());
    Ok((server, client))
}

pub async fn connect(server: SocketAddr, certs: &Certs) -> Result<Bare> {
    let (_, config) = configs(certs)?;
    let endpoint = Endpoint::client((Ipv4Addr::LOCALHOST, 0).into())?;
    Ok(Bare(endpoint.connect_with(config, server, certs::NAME)?.await?))
}

pub fn serve(certs: &Certs) -> Result<SocketAddr> {
    let (config, _) = configs(certs)?;
    let acceptor = Endpoint::server(config, (Ipv4Addr::LOCALHOST, 0).into())?;
    let addr = acceptor.local_addr()?;
    tokio::spawn(async move {
        while let Some(incoming) = acceptor.accept().await {
            if let Ok(link) = incoming.await {
                tokio::spawn(accept(link));
            }
        }
    });
    Ok(addr)
}

async fn accept(link: Connection) {
    while let Ok((out, into)) = link.accept_bi().await {
        tokio::spawn(respond(out, into));
    }
}

async fn respond(mut out: SendStream, mut into: RecvStream) -> Result<()> {
    let mut kind = [0];
    into.read_exact(&mut kind).await?;
    if kind[0] == BULK {
        let (mut total, mut buffer) = (0_u64, vec![0; MESSAGE]);
        while let Some(read) = into.read(&mut buffer).await? {
            total += read as u64;
        }
        out.write_all(&total.to_be_bytes()).await?;
    } else {
        let body = into.read_to_end(BODY_MAX).await?;
        out.write_chunk(workloads::respond(body.into()).await).await?;
    }
    Ok(out.finish()?)
}

impl Contender for Bare {
    async fn request(&self, body: Bytes, timeout: Duration) -> Result<usize> {
        let request = async {
            let (mut out, mut into) = self.0.open_bi().await?;
            out.write_all(&[0]).await?;
            out.write_chunk(body).await?;
            out.finish()?;
            Ok(into.read_to_end(BODY_MAX).await?.len())
        };
        tokio::time::timeout(timeout, request).await?
    }

    async fn send(&self, total: usize, size: usize) -> Result<()> {
        let (mut out, mut into) = self.0.open_bi().await?;
        out.write_all(&[BULK]).await?;
        let message = vec![7; size];
        for _ in 0..total / size {
            out.write_all(&message).await?;
        }
        out.finish()?;
        let got = into.read_to_end(8).await?;
        anyhow::ensure!(got == (total as u64).to_be_bytes(), "byte count mismatch");
        Ok(())
    }
}
