//! Sends a single request over TLS 1.3 to a CA that is pinned by its root's fingerprint, directly
//! or through an HTTP proxy.

use super::{error::EnrolError, proxy};
use crate::{
    limits::{CA_REQUEST_TIMEOUT, LINEAGE_MAX},
    pki::{RingVerifier, authority::SERVICE_NAME},
};
use ifrit_core::{Wall, certificate::Root, crypto::Hash};
use rustls::{
    CertificateError, ClientConfig, ClientConnection, DigitallySignedStruct, RootCertStore,
    SignatureScheme, StreamOwned,
    client::{
        Resumption, WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::CryptoProvider,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use std::{
    fmt,
    io::{self, Read, Write},
    sync::Arc,
    time::Duration,
};
use ureq::{
    Agent,
    unversioned::{
        resolver::DefaultResolver,
        transport::{
            Buffers, ConnectProxyConnector, ConnectionDetails, Connector, Either, LazyBuffers,
            NextTimeout, TcpConnector, Transport, TransportAdapter,
        },
    },
};

/// Timeout for connecting, including the proxy and the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum size of a response body. Each of its four revocation lists takes up to 60 kB in base64,
/// and everything else up to 90 kB.
const RESPONSE_MAX: u64 = 512 * 1024;

/// Sends a `POST` request, and returns the status and body of the response.
pub(super) fn post(
    ca: &str,
    fingerprint: &Hash,
    path: &str,
    body: &[u8],
    now: Wall,
) -> Result<(u16, Vec<u8>), EnrolError> {
    let proxy = proxy::from_env(ca)?;
    let via = proxy.as_ref().map(|proxy| format!("{}:{}", proxy.host(), proxy.port()));
    let config = Agent::config_builder()
        .proxy(proxy)
        .http_status_as_error(false)
        .max_redirects(0)
        .timeout_connect(Some(CONNECT_TIMEOUT))
        .timeout_global(Some(CA_REQUEST_TIMEOUT))
        .build();
    let tls = PinnedTls { fingerprint: *fingerprint, now };
    let connector =
        ().chain(ConnectProxyConnector::default()).chain(TcpConnector::default()).chain(tls);
    let agent = Agent::with_parts(config, connector, DefaultResolver::default());
    let request = agent.post(format!("https://{ca}{path}")).content_type("application/json");
    let response = request.send(body).and_then(|mut response| {
        let body = response.body_mut().with_config().limit(RESPONSE_MAX).read_to_vec()?;
        Ok((response.status().as_u16(), body))
    });
    response.map_err(|error| classify_error(ca, via, error))
}

/// Wraps a connection in TLS. The client's own TLS support cannot pin a root by its fingerprint.
#[derive(Debug)]
struct PinnedTls {
    fingerprint: Hash,
    now: Wall,
}

impl<In: Transport> Connector<In> for PinnedTls {
    type Out = Either<In, TlsTransport>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        chained: Option<In>,
    ) -> Result<Option<Self::Out>, ureq::Error> {
        let transport = chained.ok_or(ureq::Error::ConnectionFailed)?;
        if !details.needs_tls() {
            return Ok(Some(Either::A(transport))); // the connection to the proxy
        }
        let mut socket = TransportAdapter::new(transport.boxed(), details.current_time.clone());
        socket.set_timeout(details.timeout);
        let mut tls = client(&self.fingerprint, self.now).map_err(io::Error::other)?;
        tls.complete_io(&mut socket)?;
        let config = details.config;
        let buffers = LazyBuffers::new(config.input_buffer_size(), config.output_buffer_size());
        Ok(Some(Either::B(TlsTransport { stream: StreamOwned::new(tls, socket), buffers })))
    }
}

struct TlsTransport {
    stream: StreamOwned<ClientConnection, TransportAdapter>,
    buffers: LazyBuffers,
}

impl fmt::Debug for TlsTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsTransport").finish_non_exhaustive()
    }
}

impl Transport for TlsTransport {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, len: usize, timeout: NextTimeout) -> Result<(), ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        self.stream.write_all(&self.buffers.output()[..len])?;
        Ok(self.stream.flush()?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        let len = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(len);
        Ok(len > 0)
    }

    /// A connection is never reused.
    fn is_open(&mut self) -> bool {
        false
    }

    fn is_tls(&self) -> bool {
        true
    }
}

fn client(fingerprint: &Hash, now: Wall) -> Result<ClientConnection, rustls::Error> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let now = UnixTime::since_unix_epoch(Duration::from_millis(now.0));
    let verifier =
        Arc::new(PinnedRoot { fingerprint: *fingerprint, now, provider: provider.clone() });
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    config.resumption = Resumption::disabled();
    let name = ServerName::try_from(SERVICE_NAME).expect("service name is a valid DNS name");
    ClientConnection::new(Arc::new(config), name)
}

/// Trusts only the root with the given fingerprint and its successors.
#[derive(Debug)]
struct PinnedRoot {
    fingerprint: Hash,
    now: UnixTime,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for PinnedRoot {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let root = current_root(intermediates, &self.fingerprint)
            .ok_or(CertificateError::UnknownIssuer)?;
        let mut roots = RootCertStore::empty();
        roots.add(root.der().to_vec().into())?;
        let verifier =
            WebPkiServerVerifier::builder_with_provider(Arc::new(roots), self.provider.clone())
                .build()
                .map_err(|error| rustls::Error::General(error.to_string()))?;
        verifier.verify_server_cert(end_entity, &[], server_name, ocsp_response, self.now)
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _cert: &CertificateDer<'_>,
        _dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(rustls::Error::General("only TLS 1.3 is supported".into()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, cert, dss, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// Returns the first root in `chain` if it descends from the pinned root. Each root is followed by
/// its cross certificate and the root that signed it. The expiry of a cross certificate ends trust
/// in the older root, not in the newer one, so it is ignored.
fn current_root(chain: &[CertificateDer<'_>], fingerprint: &Hash) -> Option<Root> {
    let (first, older) = chain.split_first()?;
    let current = Root::parse(first, &RingVerifier).ok()?;
    let (mut root, mut older) = (current.clone(), older.chunks_exact(2).take(LINEAGE_MAX + 1));
    while root.fingerprint != *fingerprint {
        let [cross, former] = older.next()? else { return None };
        let former = Root::parse(former, &RingVerifier).ok()?;
        root.with_former(former.clone(), cross, &RingVerifier).ok()?;
        root = former;
    }
    Some(current)
}

/// Converts an HTTP, socket or TLS error into an [`EnrolError`].
fn classify_error(ca: &str, proxy: Option<String>, error: ureq::Error) -> EnrolError {
    use CertificateError::{
        Expired, ExpiredContext, NotValidYet, NotValidYetContext, UnknownIssuer,
    };
    let ca = ca.to_owned();
    if let ureq::Error::Protocol(_) | ureq::Error::BodyExceedsLimit(_) = error {
        return EnrolError::Malformed { ca, what: error.to_string() };
    }
    let error = error.into_io();
    match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        Some(rustls::Error::InvalidCertificate(UnknownIssuer)) => EnrolError::WrongFingerprint { ca },
        Some(rustls::Error::InvalidCertificate(NotValidYet | NotValidYetContext { .. })) => {
            EnrolError::Clock("the CA's certificate is not yet valid: this machine's clock is behind".into())
        }
        Some(rustls::Error::InvalidCertificate(Expired | ExpiredContext { .. })) => EnrolError::Clock(
            "the CA's certificate has expired: the network is too old, or this machine's clock is ahead"
                .into(),
        ),
        Some(error) => EnrolError::Malformed { ca, what: error.to_string() },
        None => {
            let via = proxy.map(|proxy| format!(" through the proxy {proxy} (see HTTPS_PROXY and NO_PROXY)"));
            EnrolError::Unreachable { ca: ca + &via.unwrap_or_default(), source: error }
        }
    }
}
