//! Sends a single request over TLS 1.3 to a CA that is pinned by its root's fingerprint, directly
//! or through an HTTP proxy.

use super::{
    error::Reason,
    http::{HEADERS_MAX, content_length, read_body, read_head},
    protocol::LINEAGE_MAX,
    proxy::{self, Proxy},
};
use crate::host::{Connection, Host};
use ifrit_core::{Wall, certificate::Root, crypto::Hash};
use ifrit_node::{internals::SERVICE_NAME, pki::RingVerifier};
use rustls::{
    CertificateError, ClientConfig, ClientConnection, DigitallySignedStruct, RootCertStore,
    SignatureScheme, StreamOwned,
    client::{
        Resumption, WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::CryptoProvider,
};
use rustls_pki_types::{CertificateDer, DnsName, ServerName, UnixTime};
use std::{
    io::{self, Read, Write},
    sync::Arc,
    time::Duration,
};

/// Timeout for an entire exchange with the CA, including the DNS lookup.
const CA_REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// Maximum size of a response body. Each of its four revocation lists takes up to 60 kB in base64,
/// and everything else up to 90 kB.
const RESPONSE_MAX: usize = 512 * 1024;

/// An HTTP response.
pub(super) struct Response {
    pub(super) status: u16,
    pub(super) body: Vec<u8>,
}

/// Sends a `POST` request, and returns the response.
pub(super) fn post(
    host: &dyn Host,
    ca: &str,
    fingerprint: &Hash,
    path: &str,
    body: &[u8],
    now: Wall,
) -> Result<Response, Reason> {
    let proxy = proxy::from_env(host, ca)?;

    let exchange = || {
        let socket = connect(host, ca, proxy.as_ref())?;
        let connection = client(host.crypto(), ca, fingerprint, now).map_err(io::Error::other)?;
        let mut stream = StreamOwned::new(connection, socket);

        let head = format!(
            "POST {path} HTTP/1.1\r\nHost: {ca}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        stream.write_all(&[head.as_bytes(), body].concat())?;
        stream.flush()?;

        read_response(&mut stream, true)
    };

    exchange().map_err(|error| classify_error(ca, proxy.map(|proxy| proxy.addr), error))
}

/// Opens a connection to `ca`, or a tunnel through `proxy`.
fn connect(host: &dyn Host, ca: &str, proxy: Option<&Proxy>) -> io::Result<Box<dyn Connection>> {
    // The address is copied into request heads.
    if !ca.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "invalid address"));
    }

    let mut stream = host.connect(proxy.map_or(ca, |proxy| &proxy.addr), CA_REQUEST_TIMEOUT)?;
    if let Some(proxy) = proxy {
        open_tunnel(&mut stream, ca, proxy)?;
    }
    Ok(stream)
}

/// Asks the proxy at the other end of `stream` for a tunnel to `ca`.
fn open_tunnel(stream: &mut impl Connection, ca: &str, proxy: &Proxy) -> io::Result<()> {
    let headers = &proxy.headers;
    let head = format!("CONNECT {ca} HTTP/1.1\r\nHost: {ca}\r\n{headers}\r\n");
    stream.write_all(head.as_bytes())?;

    let status = read_response(stream, false)?.status;
    if !(200..300).contains(&status) {
        return Err(io::Error::other(format!("the proxy responded with status {status}")));
    }
    Ok(())
}

/// Reads the status of a response, and its body if it `has_body`.
fn read_response(stream: &mut impl Read, has_body: bool) -> io::Result<Response> {
    let malformed =
        || io::Error::new(io::ErrorKind::InvalidData, "invalid or oversized HTTP response");

    let (head, rest) = read_head(stream)?.ok_or_else(malformed)?;
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut response = httparse::Response::new(&mut headers);
    let status = response.parse(&head).ok().and(response.code).ok_or_else(malformed)?;

    let len = if has_body { content_length(response.headers) } else { Some(0) };
    let len = len.filter(|len| *len <= RESPONSE_MAX).ok_or_else(malformed)?;
    let body = read_body(stream, rest, len)?;
    Ok(Response { status, body })
}

fn client(
    provider: Arc<CryptoProvider>,
    ca: &str,
    fingerprint: &Hash,
    now: Wall,
) -> Result<ClientConnection, rustls::Error> {
    let now = UnixTime::since_unix_epoch(Duration::from_millis(now.as_unix_millis()));
    let verifier =
        Arc::new(PinnedRoot { fingerprint: *fingerprint, now, provider: provider.clone() });

    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    config.resumption = Resumption::disabled();

    // A proxy in front of the CA may route by this name. The verifier ignores it.
    let host = ca.rsplit_once(':').and_then(|(host, _)| DnsName::try_from(host.to_owned()).ok());
    ClientConnection::new(Arc::new(config), host.map_or_else(service_name, ServerName::DnsName))
}

fn service_name() -> ServerName<'static> {
    ServerName::try_from(SERVICE_NAME).expect("service name is a valid DNS name")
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
        _server_name: &ServerName<'_>,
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

        verifier.verify_server_cert(end_entity, &[], &service_name(), ocsp_response, self.now)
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

    let mut lineage = older.as_chunks().0.iter().take(LINEAGE_MAX + 1);
    let mut root = current.clone();
    while root.fingerprint != *fingerprint {
        let [cross, former] = lineage.next()?;
        let former = Root::parse(former, &RingVerifier).ok()?;
        root.with_former(former.clone(), cross, &RingVerifier).ok()?;
        root = former;
    }

    Some(current)
}

/// Converts an HTTP, socket or TLS error into an [`Reason`].
fn classify_error(ca: &str, proxy: Option<String>, error: io::Error) -> Reason {
    use CertificateError::{
        Expired, ExpiredContext, NotValidYet, NotValidYetContext, UnknownIssuer,
    };

    let ca = ca.to_owned();
    // A socket reports its timeout as `WouldBlock`.
    let error = if error.kind() == io::ErrorKind::WouldBlock {
        io::ErrorKind::TimedOut.into()
    } else {
        error
    };

    match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        Some(rustls::Error::InvalidCertificate(UnknownIssuer)) => Reason::WrongFingerprint { ca },
        Some(rustls::Error::InvalidCertificate(NotValidYet | NotValidYetContext { .. })) => {
            let reason = "the cluster's root is not yet valid: this machine's clock is behind, or the CA's was ahead";
            Reason::Clock(reason.into())
        }
        Some(rustls::Error::InvalidCertificate(Expired | ExpiredContext { .. })) => {
            let reason = "the cluster's root has expired: unless this machine's clock is ahead, replace the root with `ifrit ca rotate`";
            Reason::Clock(reason.into())
        }
        Some(error) => Reason::Malformed { ca, what: error.to_string() },
        None if error.kind() == io::ErrorKind::InvalidData => {
            Reason::Malformed { ca, what: error.to_string() }
        }
        None => {
            let ca = match proxy {
                Some(proxy) => {
                    format!("{ca} through the proxy {proxy} (see HTTPS_PROXY and NO_PROXY)")
                }
                None => ca,
            };
            Reason::Unreachable { ca, cause: error }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_hello_names_the_host_of_the_ca() {
        let provider = crate::host::system().crypto();
        let mut hello = Vec::new();
        client(provider, "ca.example:443", &[0; 32], Wall::UNIX_EPOCH)
            .unwrap()
            .write_tls(&mut hello)
            .unwrap();
        assert!(String::from_utf8_lossy(&hello).contains("ca.example"));
    }
}
