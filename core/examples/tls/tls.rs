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

pub(crate) struct Tls {
    verifier: Arc<MemberVerifier>,
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
}

/// Loads the root, certificate and key from `dir`.
pub(crate) fn load(dir: &Path) -> Result<(Tls, Root, LocalIdentity), Box<dyn std::error::Error>> {
    let read = |name| {
        std::fs::read(dir.join(name))
            .map_err(|error| format!("{}: {error}", dir.join(name).display()))
    };
    let roots = CertificateDer::pem_slice_iter(&read("root.pem")?)
        .map(|der| Ok(der?.to_vec()))
        .collect::<Result<Vec<_>, rustls::pki_types::pem::Error>>()?;
    let root = Root::from_bundle(&roots.concat(), &P256Verifier)?;
    let certificate = CertificateDer::from_pem_slice(&read("cert.pem")?)?;
    let key = PrivateKeyDer::from_pem_slice(&read("key.pem")?)?;
    let secret =
        SecretKey::from_pkcs8_der(key.secret_der()).map_err(|_| "key.pem is not a P-256 key")?;
    let signer = P256Signer::from_scalar(&secret.to_bytes().into()).ok_or("invalid key")?;
    let identity = LocalIdentity { certificate: certificate.to_vec(), signer: Box::new(signer) };

    let provider = Arc::new(ring::default_provider());
    let verifier =
        Arc::new(MemberVerifier { root: RwLock::new(root.clone()), provider: provider.clone() });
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
    Ok((Tls { verifier, client: Arc::new(client), server: Arc::new(server) }, root, identity))
}

impl Tls {
    pub(crate) fn connection(&self, is_server: bool) -> Result<Connection, Error> {
        if is_server {
            return ServerConnection::new(self.server.clone()).map(Into::into);
        }
        let name = ServerName::try_from("ifrit").expect("valid DNS name");
        ClientConnection::new(self.client.clone(), name).map(Into::into)
    }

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
