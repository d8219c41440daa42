//! TLS configuration for the CA server.

use ifrit_core::{Wall, certificate::Root, crypto::Signer};
use ifrit_node::{
    internals::{fill_random, pkcs8},
    pki::{Authority, RingVerifier, generate_key},
};
use rustls::{ServerConfig, server::NoServerSessionStorage};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use std::sync::Arc;

/// Builds the server's TLS configuration from a fresh key, a certificate for
/// [`SERVICE_NAME`](ifrit_node::internals::SERVICE_NAME), and the root certificate, which enrolling members
/// check against the fingerprint in their invite.
///
/// TLS 1.3 only, without resumption. The certificate is valid from `not_before`.
///
/// # Errors
/// Fails if rustls rejects the key or the certificates, which should never happen.
pub(super) fn server_config(
    authority: &Authority,
    lineage: &[Vec<u8>],
    not_before: Wall,
) -> Result<ServerConfig, rustls::Error> {
    let key = generate_key();
    let root = authority.root();
    let mut serial = [0; 8];
    fill_random(&mut serial);

    // The leaf expires with the root. Its key is never persisted, so it does not outlive this
    // process.
    let leaf = authority.issue_service(
        &key.public_key(),
        not_before,
        root.not_after,
        u64::from_be_bytes(serial),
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
    let provider = Arc::new(ifrit_node::internals::suites::default_provider());
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_no_client_auth()
        .with_single_cert(chain, key)?;

    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}
