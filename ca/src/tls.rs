//! The TLS end of the CA's connections.

use super::Ca;
use ifrit_core::{Wall, certificate::Root, crypto::Signer};
use ifrit_driver::host::Host;
use ifrit_node::{
    internals::{backdated, pkcs8},
    pki::{Authority, RingVerifier},
};
use rustls::{ServerConfig, ServerConnection, server::NoServerSessionStorage};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use std::{
    io,
    sync::{Arc, Mutex, PoisonError},
};

/// Creates the server's end of TLS connections, under the CA's current root.
#[derive(Debug, Default)]
pub struct Acceptor(Mutex<Option<Cached>>);

/// A TLS configuration, with the signer and the start time of its certificate.
#[derive(Debug)]
struct Cached {
    authority: Arc<Authority>,
    not_before: Wall,
    config: Arc<ServerConfig>,
}

impl Acceptor {
    /// Begins a connection.
    ///
    /// # Errors
    /// Fails if the root has changed, and the database cannot be read.
    pub fn accept(&self, ca: &Ca, now: Wall) -> io::Result<ServerConnection> {
        ServerConnection::new(self.config(ca, now)?).map_err(io::Error::other)
    }

    fn config(&self, ca: &Ca, now: Wall) -> io::Result<Arc<ServerConfig>> {
        let authority = ca.authority();
        let root = authority.root();

        // If the clock was ahead when the root was issued, the root starts in the future. The
        // server's certificate must be valid now regardless.
        let not_before = root.not_before.min(backdated(now, root.params.max_clock_skew_s));

        let mut cached = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(cached) = &*cached
            && Arc::ptr_eq(&cached.authority, &authority)
            && cached.not_before <= not_before
        {
            return Ok(cached.config.clone());
        }

        let lineage = ca.lineage().map_err(io::Error::other)?;
        let config = server_config(&*ca.host, &authority, &lineage, not_before);
        let config = Arc::new(config.map_err(io::Error::other)?);
        *cached = Some(Cached { authority, not_before, config: config.clone() });
        Ok(config)
    }
}

/// Builds the server's TLS configuration from a fresh key, a certificate for
/// [`SERVICE_NAME`](ifrit_node::internals::SERVICE_NAME), and the root certificate, which enrolling
/// members check against the fingerprint in their invite.
///
/// TLS 1.3 only, without resumption. The certificate is valid from `not_before`.
///
/// # Errors
/// Fails if rustls rejects the key or the certificates, which should never happen.
fn server_config(
    host: &dyn Host,
    authority: &Authority,
    lineage: &[Vec<u8>],
    not_before: Wall,
) -> Result<ServerConfig, rustls::Error> {
    let key = host.generate_key();
    let root = authority.root();

    // The leaf expires with the root. Its key is never persisted, so it does not outlive this
    // process.
    let leaf = authority.issue_service(
        &key.public_key(),
        not_before,
        root.not_after,
        u64::from_be_bytes(host.random()),
    );

    // Members that trust an earlier root follow the cross certificates. Other members ignore them.
    let mut chain = vec![CertificateDer::from(leaf), root.der().to_vec().into()];
    let earlier =
        lineage.iter().rev().filter_map(|bundle| Root::from_bundle(bundle, &RingVerifier).ok());
    let roots: Vec<Root> = [root.clone()].into_iter().chain(earlier).collect();
    for former in roots.iter().filter_map(Root::former) {
        chain.extend([former.cross(), former.root.der()].map(|der| der.to_vec().into()));
    }

    let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(pkcs8(&key)));
    let mut config = ServerConfig::builder_with_provider(host.crypto())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_no_client_auth()
        .with_single_cert(chain, key)?;

    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}
