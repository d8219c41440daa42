//! Mutual TLS 1.3. Both sides present a member certificate, and prove that they hold its key.

use ifrit_core::{
    LocalIdentity, MemberId, Wall,
    certificate::{Certificate, Root},
    crypto::{P256Signer, P256Verifier},
};
use p256::{SecretKey, pkcs8::DecodePrivateKey};
use rustls::{
    CertificateError, ClientConfig, ClientConnection, Connection, DigitallySignedStruct,
    DistinguishedName, Error, ServerConfig, ServerConnection, SignatureScheme,
    client::{
        Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::{CryptoProvider, ring, verify_tls13_signature},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
    server::danger::{ClientCertVerified, ClientCertVerifier},
    version::TLS13,
};
use std::{
    path::Path,
    sync::{Arc, PoisonError, RwLock},
};

type BoxError = Box<dyn std::error::Error>;

/// Loads the root, certificate and key from `dir`.
pub(crate) fn load(dir: &Path) -> Result<(Tls, Root, LocalIdentity), BoxError> {
    let root = parse_root(&read(dir, "root.pem")?)?;
    let certificate = CertificateDer::from_pem_slice(&read(dir, "cert.pem")?)?;
    let key = PrivateKeyDer::from_pem_slice(&read(dir, "key.pem")?)?;

    // The same key signs the core's records and the TLS handshakes.
    let signer = parse_signer(&key)?;
    let identity = LocalIdentity { certificate: certificate.to_vec(), signer: Box::new(signer) };
    let tls = Tls::new(root.clone(), certificate, key)?;
    Ok((tls, root, identity))
}

/// Reads a file. An error includes its path.
fn read(dir: &Path, name: &str) -> Result<Vec<u8>, String> {
    let path = dir.join(name);
    std::fs::read(&path).map_err(|error| format!("{}: {error}", path.display()))
}

fn parse_root(pem: &[u8]) -> Result<Root, BoxError> {
    let mut bundle: Vec<u8> = Vec::new();
    for der in CertificateDer::pem_slice_iter(pem) {
        bundle.extend_from_slice(&der?);
    }
    Ok(Root::from_bundle(&bundle, &P256Verifier)?)
}

fn parse_signer(key: &PrivateKeyDer<'_>) -> Result<P256Signer, &'static str> {
    let secret =
        SecretKey::from_pkcs8_der(key.secret_der()).map_err(|_| "key.pem is not a P-256 key")?;
    P256Signer::from_scalar(&secret.to_bytes().into()).ok_or("invalid key")
}

/// The TLS configuration of a member, which both dials and accepts connections.
pub(crate) struct Tls {
    verifier: Arc<MemberVerifier>,
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
}

impl Tls {
    fn new(
        root: Root,
        certificate: CertificateDer<'static>,
        key: PrivateKeyDer<'static>,
    ) -> Result<Self, Error> {
        let provider = Arc::new(ring::default_provider());
        let verifier =
            Arc::new(MemberVerifier { root: RwLock::new(root), provider: provider.clone() });

        let mut client = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(verifier.clone())
            .with_client_auth_cert(vec![certificate.clone()], key.clone_key())?;
        // All peers share one server name, and a resumed session would skip the certificate check.
        client.resumption = Resumption::disabled();

        let server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(verifier.clone())
            .with_single_cert(vec![certificate], key)?;

        Ok(Self { verifier, client: Arc::new(client), server: Arc::new(server) })
    }

    pub(crate) fn connection(&self, is_server: bool) -> Result<Connection, Error> {
        if is_server {
            return ServerConnection::new(self.server.clone()).map(Into::into);
        }

        // The verifier ignores the name.
        let name = ServerName::try_from("ifrit").expect("valid DNS name");
        ClientConnection::new(self.client.clone(), name).map(Into::into)
    }

    /// Returns the id in a member certificate.
    pub(crate) fn id_of(
        &self,
        der: &[u8],
    ) -> Result<MemberId, ifrit_core::certificate::CertificateError> {
        Ok(Certificate::parse(der, &self.verifier.root())?.id)
    }

    /// Trusts `root` from now on, and its former root during the transition.
    pub(crate) fn set_root(&self, root: &Root) {
        *self.verifier.root.write().unwrap_or_else(PoisonError::into_inner) = root.clone();
    }

    /// Returns secret random bytes.
    pub(crate) fn random(&self) -> Result<[u8; 32], Error> {
        let mut bytes = [0; 32];
        self.verifier.provider.secure_random.fill(&mut bytes)?;
        Ok(bytes)
    }
}

/// Accepts any current certificate of the network. Members have ids instead of host names, so the
/// event loop checks whom it has reached. The core checks for revocation.
#[derive(Debug)]
struct MemberVerifier {
    root: RwLock<Root>,
    provider: Arc<CryptoProvider>,
}

impl MemberVerifier {
    fn root(&self) -> Root {
        self.root.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn verify(&self, der: &[u8], now: UnixTime) -> Result<(), Error> {
        let root = self.root();
        let certificate =
            Certificate::parse(der, &root).map_err(|_| CertificateError::BadEncoding)?;

        let max_clock_skew = root.params.max_clock_skew();
        if !certificate.is_current(Wall(now.as_secs() * 1000), max_clock_skew) {
            return Err(CertificateError::Expired.into());
        }
        if !certificate.verify(&root, &P256Verifier) {
            return Err(CertificateError::BadSignature.into());
        }
        Ok(())
    }
}

/// The methods that both verifier traits require.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(Error::General("TLS 1.2 is disabled".into()))
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let algorithms = &self.provider.signature_verification_algorithms;
            verify_tls13_signature(message, certificate, signature, algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            vec![SignatureScheme::ECDSA_NISTP256_SHA256]
        }
    };
}

impl ServerCertVerifier for MemberVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(certificate, now).map(|()| ServerCertVerified::assertion())
    }

    verify_signatures!();
}

impl ClientCertVerifier for MemberVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(certificate, now).map(|()| ClientCertVerified::assertion())
    }

    verify_signatures!();
}
