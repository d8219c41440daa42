//! The TLS client for HTTPS checks and token issuers.

use std::sync::{Arc, Once, OnceLock};
use tokio::net::TcpStream;
use tokio_rustls::{
    TlsConnector,
    client::TlsStream,
    rustls::{
        ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
        client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        crypto::aws_lc_rs::default_provider,
        pki_types::{CertificateDer, ServerName, UnixTime},
    },
};

/// Returns this host's trusted certificates, or those in `SSL_CERT_FILE`. The result is cached
/// unless it is empty, in which case the next call tries again.
pub(crate) fn roots() -> Arc<RootCertStore> {
    static ROOTS: OnceLock<Arc<RootCertStore>> = OnceLock::new();
    static WARNING: Once = Once::new();

    if let Some(roots) = ROOTS.get() {
        return roots.clone();
    }

    let found = rustls_native_certs::load_native_certs();
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(found.certs);
    if roots.is_empty() || !found.errors.is_empty() {
        WARNING.call_once(|| {
            tracing::warn!(errors = ?found.errors, "failed to load trusted certificates: check SSL_CERT_FILE");
        });
    }

    let roots = Arc::new(roots);
    if roots.is_empty() { roots } else { ROOTS.get_or_init(|| roots).clone() }
}

/// Performs the TLS handshake. Without `roots`, the server is not authenticated.
pub(crate) async fn connect(
    stream: TcpStream,
    name: &str,
    roots: Option<Arc<RootCertStore>>,
) -> anyhow::Result<TlsStream<TcpStream>> {
    let config = ClientConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()?;
    let config = match roots {
        None => config.dangerous().with_custom_certificate_verifier(Arc::new(AnyCertificate)),
        Some(roots) => config.with_root_certificates(roots),
    };

    let connector = TlsConnector::from(Arc::new(config.with_no_client_auth()));
    Ok(connector.connect(name.to_owned().try_into()?, stream).await?)
}

/// Implements `tls_skip_verify`. A signature by an arbitrary key proves nothing, so none is
/// checked.
#[derive(Debug)]
struct AnyCertificate;

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        default_provider().signature_verification_algorithms.supported_schemes()
    }
}
