//! TLS 1.3 with mutual authentication.
//!
//! A member normally presents only its own certificate. After a root rotation, members with a
//! certificate issued by the new root also present the cross certificate and the new root. This
//! lets a member that was offline and knows only the old root learn the new root from any such
//! peer, without contacting the CA.

use crate::pki::{
    identity::{Identity, pkcs8, random},
    provider::suites,
    verifier::RingVerifier,
};
use ifrit_core::{
    MemberId, Wall,
    certificate::{Certificate, CertificateError as ProfileError, Root},
    view::View,
};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig,
    SignatureScheme,
    client::{
        Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::{CryptoProvider, verify_tls13_signature},
    server::{
        NoServerSessionStorage,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
    time_provider::TimeProvider,
};
use rustls_pki_types::{
    CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName, TrustAnchor, UnixTime,
};
use std::{
    fmt,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use webpki::{EndEntityCert, KeyUsage};

/// ALPN protocol identifier that both sides must support.
const ALPN: &[u8] = b"ifrit/2";
/// Server name used when any member is acceptable. Member ids are longer, so they cannot collide
/// with it.
pub(super) const ANY_MEMBER: &str = "seed";
/// The reason for refusing a handshake with oneself, as happens if all members share a seed list.
pub(super) const OWN_CERTIFICATE: &str = "peer presented this member's own certificate";

/// The most recent wall-clock time. TLS must use this instead of reading the system clock.
#[derive(Debug, Default)]
pub(super) struct WallClock(AtomicU64);

impl WallClock {
    pub(super) fn set(&self, now: Wall) {
        self.0.store(now.as_unix_millis(), Ordering::Relaxed);
    }

    pub(super) fn get(&self) -> Wall {
        Wall::from_unix_millis(self.0.load(Ordering::Relaxed))
    }
}

impl TimeProvider for WallClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(unix(self.get()))
    }
}

/// The rustls configurations of a member, for a transport of your own around
/// [`ifrit_core::adapter`]. A [`Node`](crate::Node) does not need them.
///
/// Both ends present a member certificate, and prove that they hold its key (TLS 1.3). Any current
/// certificate of the cluster is accepted. The adapter checks who has responded, and so recognises
/// a seed that is the member itself. The core checks for revocation.
///
/// ```
/// use ifrit_core::Wall;
/// use ifrit_node::{TlsConfigs, pki::Identity};
/// use rustls::{ClientConnection, ServerConnection};
///
/// fn start_handshakes(identity: &Identity, now: Wall) -> Result<(), rustls::Error> {
///     let tls = TlsConfigs::new(identity)?;
///     let outgoing = ClientConnection::new(tls.client(now), TlsConfigs::server_name())?;
///     let incoming = ServerConnection::new(tls.server(now))?;
///     Ok(())
/// }
/// ```
#[derive(Debug)]
pub struct TlsConfigs {
    tls: Tls,
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
}

impl TlsConfigs {
    /// Creates the configurations for `identity`.
    ///
    /// # Errors
    /// Fails if rustls rejects the root, the certificate or the key.
    pub fn new(identity: &Identity) -> Result<Self, Error> {
        // The first random number can be slow, and must not delay the first handshake.
        random::<1>();

        let tls = Tls::new(identity, None, Arc::default(), Arc::new(provider()))?;
        let client = Arc::new(tls.client(identity.certificate.der())?);
        let server = Arc::new(tls.server(identity.certificate.der())?);
        Ok(Self { tls, client, server })
    }

    /// Returns the configuration for one outgoing connection, which starts at `now`.
    pub fn client(&self, now: Wall) -> Arc<ClientConfig> {
        self.tls.clock.set(now);
        self.client.clone()
    }

    /// Returns the configuration for one incoming connection, which starts at `now`.
    pub fn server(&self, now: Wall) -> Arc<ServerConfig> {
        self.tls.clock.set(now);
        self.server.clone()
    }

    /// Returns the server name for outgoing connections. It is not sent, and matches every member.
    pub fn server_name() -> ServerName<'static> {
        ServerName::try_from(ANY_MEMBER).expect("the name is a valid DNS name")
    }

    /// Uses the member's current root and certificate for new connections. Call this after a
    /// renewal, and after [`Notification::RootRotated`](ifrit_core::Notification::RootRotated).
    ///
    /// # Errors
    /// Fails if rustls rejects the root or the certificate.
    pub fn update(&mut self, view: &View<'_>) -> Result<(), Error> {
        if *view.root() != self.tls.checker.trusted.root {
            self.tls.trust(view.root().clone())?;
        }

        self.client = Arc::new(self.tls.client(view.own_certificate().der())?);
        self.server = Arc::new(self.tls.server(view.own_certificate().der())?);
        Ok(())
    }

    /// Returns the successor of the member's root, if a peer has presented one in a handshake. Pass
    /// its [bundle](Root::bundle) to [`Command::SetRoot`](ifrit_core::Command::SetRoot) before you
    /// report that handshake, because the peer's certificate depends on it.
    pub fn learned_root(&self) -> Option<Root> {
        self.tls.learned_root()
    }
}

/// TLS state: the trusted root and the local identity.
#[derive(Debug)]
pub(super) struct Tls {
    checker: Arc<CertificateChecker>,
    clock: Arc<WallClock>,
    provider: Arc<CryptoProvider>,
    key: PrivateKeyDer<'static>,
}

impl Tls {
    pub(super) fn new(
        identity: &Identity,
        me: Option<MemberId>,
        clock: Arc<WallClock>,
        provider: Arc<CryptoProvider>,
    ) -> Result<Self, Error> {
        let root = identity.root.clone();
        let checker = CertificateChecker::new(root, me, clock.clone(), provider.clone())?;
        let key = PrivatePkcs8KeyDer::from(pkcs8(&identity.signer)).into();
        Ok(Self { checker: Arc::new(checker), clock, provider, key })
    }

    /// Replaces the trusted root. Existing configurations keep using the old root.
    pub(super) fn trust(&mut self, root: Root) -> Result<(), Error> {
        let checker = CertificateChecker::new(
            root,
            self.checker.me,
            self.clock.clone(),
            self.provider.clone(),
        )?;
        self.checker = Arc::new(checker);
        Ok(())
    }

    /// Returns the id of the member that `certificate` was issued to.
    pub(super) fn id_of(&self, certificate: &[u8]) -> Option<MemberId> {
        let parse = |root: &Root| Certificate::parse(certificate, root).ok().map(|leaf| leaf.id);
        parse(&self.checker.trusted.root).or_else(|| parse(&self.learned_root()?))
    }

    /// Returns the successor of the trusted root, if a peer has presented one.
    pub(super) fn learned_root(&self) -> Option<Root> {
        self.checker.learned.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the certificate chain to present to peers.
    fn chain(&self, certificate: &[u8]) -> Vec<CertificateDer<'static>> {
        let root = &self.checker.trusted.root;
        let leaf = Certificate::parse(certificate, root);

        let mut chain = vec![owned(certificate)];
        if let Some(former) = root.former()
            && leaf.is_ok_and(|leaf| !leaf.is_issued_by_former())
            && former.until + max_clock_skew(root) >= self.clock.get()
        {
            chain.extend([owned(former.cross()), owned(root.der())]);
        }
        chain
    }

    /// Builds the configuration for outgoing connections. SNI is disabled, and so is session
    /// resumption, which would skip certificate verification.
    pub(super) fn client(&self, certificate: &[u8]) -> Result<ClientConfig, Error> {
        let builder = ClientConfig::builder_with_details(self.provider.clone(), self.clock.clone());
        let mut config = builder
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(self.checker.clone())
            .with_client_auth_cert(self.chain(certificate), self.key.clone_key())?;

        config.alpn_protocols = vec![ALPN.to_vec()];
        config.enable_sni = false;
        config.resumption = Resumption::disabled();
        Ok(config)
    }

    /// Builds the configuration for incoming connections. A client certificate is required; session
    /// tickets and early data are disabled.
    pub(super) fn server(&self, certificate: &[u8]) -> Result<ServerConfig, Error> {
        let builder = ServerConfig::builder_with_details(self.provider.clone(), self.clock.clone());
        let mut config = builder
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_client_cert_verifier(self.checker.clone())
            .with_single_cert(self.chain(certificate), self.key.clone_key())?;

        config.alpn_protocols = vec![ALPN.to_vec()];
        config.send_tls13_tickets = 0;
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.max_early_data_size = 0;
        Ok(config)
    }
}

fn owned(certificate: &[u8]) -> CertificateDer<'static> {
    CertificateDer::from(certificate.to_vec())
}

/// Returns a provider with a single cipher suite and key exchange group. All members support both,
/// and an attacker cannot force a downgrade.
///
/// The key exchange is not post-quantum: `X25519MLKEM768` would add 2.3 kB to every handshake.
#[allow(deprecated, reason = "ring lacks a post-quantum key exchange, which members do not use")]
pub fn provider() -> CryptoProvider {
    CryptoProvider {
        cipher_suites: vec![suites::cipher_suite::TLS13_AES_128_GCM_SHA256],
        kx_groups: vec![suites::kx_group::X25519],
        ..suites::default_provider()
    }
}

/// A root together with its webpki trust anchors.
#[derive(Debug)]
struct TrustedRoots {
    root: Root,
    /// Anchors for the current root and, temporarily, the former root. A certificate's issuer
    /// selects the anchor.
    anchors: Vec<TrustAnchor<'static>>,
}

impl TrustedRoots {
    fn new(root: Root) -> Result<Self, Error> {
        let former = root.former().map(|former| &former.root);
        let anchors =
            [Some(&root), former].into_iter().flatten().map(anchor).collect::<Result<_, _>>()?;
        Ok(Self { root, anchors })
    }
}

/// Verifies that a peer's certificate was issued by this cluster's root, is currently valid and
/// belongs to the expected member.
#[derive(Debug)]
struct CertificateChecker {
    trusted: TrustedRoots,
    /// Successor of the trusted root, learned while verifying a peer's certificate.
    learned: Mutex<Option<Root>>,
    /// The local member, if handshakes with itself are refused.
    me: Option<MemberId>,
    clock: Arc<WallClock>,
    provider: Arc<CryptoProvider>,
}

impl CertificateChecker {
    fn new(
        root: Root,
        me: Option<MemberId>,
        clock: Arc<WallClock>,
        provider: Arc<CryptoProvider>,
    ) -> Result<Self, Error> {
        Ok(Self {
            trusted: TrustedRoots::new(root)?,
            learned: Mutex::default(),
            me,
            clock,
            provider,
        })
    }

    /// Verifies a certificate chain and returns the peer's id. Cheap checks run before signature
    /// verification.
    fn check(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        usage: KeyUsage,
    ) -> Result<MemberId, Error> {
        if !matches!(chain, [] | [_, _]) {
            return Err(invalid_certificate(
                "invalid chain: expected a leaf, optionally followed by a cross certificate and a new root",
            ));
        }

        match (Certificate::parse(leaf, &self.trusted.root), chain) {
            (Ok(certificate), _) => self.check_against(&self.trusted, leaf, &certificate, usage),
            (Err(ProfileError::UnknownRoot), [cross, root]) => {
                self.check_against_successor(leaf, cross, root, usage)
            }
            (Err(error), _) => Err(invalid_certificate(error)),
        }
    }

    /// Verifies a leaf against `root`, which `cross` must prove to be the successor of the trusted
    /// root. The successor is remembered only if the leaf is valid.
    fn check_against_successor(
        &self,
        leaf: &CertificateDer<'_>,
        cross: &[u8],
        root: &[u8],
        usage: KeyUsage,
    ) -> Result<MemberId, Error> {
        let current = &self.trusted.root;
        let bundle = [root, current.der(), cross].concat();
        let Some(successor) = current.successor(&bundle, &RingVerifier) else {
            return Err(invalid_certificate(ProfileError::UnknownRoot));
        };
        let successor = TrustedRoots::new(successor)?;

        let certificate = Certificate::parse(leaf, &successor.root).map_err(invalid_certificate)?;
        let id = self.check_against(&successor, leaf, &certificate, usage)?;

        *self.learned.lock().unwrap_or_else(PoisonError::into_inner) = Some(successor.root);
        Ok(id)
    }

    /// Verifies `leaf`, whose parsed form is `certificate`, against the given roots.
    fn check_against(
        &self,
        trusted: &TrustedRoots,
        leaf: &CertificateDer<'_>,
        certificate: &Certificate,
        usage: KeyUsage,
    ) -> Result<MemberId, Error> {
        if Some(certificate.id) == self.me {
            return Err(invalid_certificate(OWN_CERTIFICATE));
        }
        let time = self.verification_time(certificate)?;

        let leaf = EndEntityCert::try_from(leaf).map_err(invalid_certificate)?;
        // The certificate's profile has already fixed the algorithm.
        leaf.verify_for_usage(
            self.provider.signature_verification_algorithms.all,
            &trusted.anchors,
            &[],
            time,
            usage,
            None,
            None,
        )
        .map_err(invalid_certificate)?;
        Ok(certificate.id)
    }

    /// Returns the time to pass to webpki. Since webpki does not tolerate clock skew, the current
    /// time is clamped to the certificate's validity period, moving it by at most the cluster's
    /// maximum clock skew.
    fn verification_time(&self, certificate: &Certificate) -> Result<UnixTime, Error> {
        let now = self.clock.get();
        if !certificate.is_current(now, max_clock_skew(&self.trusted.root)) {
            let is_expired = now > certificate.not_after;
            let error =
                if is_expired { CertificateError::Expired } else { CertificateError::NotValidYet };
            return Err(Error::InvalidCertificate(error));
        }

        Ok(unix(now.clamp(certificate.not_before, certificate.not_after)))
    }

    fn verify_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(
            message,
            leaf,
            signature,
            &self.provider.signature_verification_algorithms,
        )
    }
}

fn max_clock_skew(root: &Root) -> Duration {
    root.params.max_clock_skew()
}

fn anchor(root: &Root) -> Result<TrustAnchor<'static>, Error> {
    let der = owned(root.der());
    let anchor = webpki::anchor_from_trusted_cert(&der)
        .map_err(|error| Error::General(error.to_string()))?;
    Ok(anchor.to_owned())
}

fn invalid_certificate(reason: impl fmt::Display) -> Error {
    let reason: Box<dyn std::error::Error + Send + Sync> = reason.to_string().into();
    Error::InvalidCertificate(CertificateError::Other(rustls::OtherError(Arc::from(reason))))
}

fn unix(wall: Wall) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_millis(wall.as_unix_millis()))
}

impl ServerCertVerifier for CertificateChecker {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let id = self.check(leaf, chain, KeyUsage::server_auth())?;

        let name = name.to_str();
        if name != ANY_MEMBER && MemberId::from_base32(&name) != Ok(id) {
            return Err(Error::InvalidCertificate(CertificateError::NotValidForName));
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(rustls::PeerIncompatible::Tls13RequiredForQuic.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_signature(message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ECDSA_NISTP256_SHA256]
    }
}

impl ClientCertVerifier for CertificateChecker {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(leaf, chain, KeyUsage::client_auth())?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(rustls::PeerIncompatible::Tls13RequiredForQuic.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_signature(message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ECDSA_NISTP256_SHA256]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::tests::world::{START, authority, id, identity};

    /// The transport and the core repeat these checks, so only a direct call can test them.
    #[test]
    fn server_needs_the_dialled_id_and_the_signature_of_the_ca() {
        let server = identity(&authority(0), 2);
        let (clock, provider) = (Arc::new(WallClock::default()), Arc::new(provider()));
        clock.set(START);
        let checker = CertificateChecker::new(server.root, Some(id(1)), clock, provider).unwrap();
        let accepts = |der: &[u8], dialled: MemberId| {
            let name = ServerName::try_from(dialled.base32()).unwrap();
            checker.verify_server_cert(&owned(der), &[], &name, &[], unix(START)).is_ok()
        };
        let mut der = server.certificate.der().to_vec();
        assert!(accepts(&der, id(2)));
        assert!(!accepts(&der, id(3)));
        *der.last_mut().unwrap() ^= 1;
        assert!(!accepts(&der, id(2)));
    }
}
