//! Minimal HTTPS client that sends a single request over TLS 1.3 to a server pinned by its root
//! fingerprint.

use super::{DEADLINE, EnrolError};
use crate::pki::authority::SERVICE_NAME;
use ifrit_core::{Wall, crypto::Hash};
use rustls::{
    CertificateError, ClientConfig, ClientConnection, DigitallySignedStruct, RootCertStore,
    SignatureScheme,
    client::{
        Resumption, WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::CryptoProvider,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use std::{
    io::{self, Read, Write},
    net::{TcpStream, ToSocketAddrs},
    sync::Arc,
    time::{Duration, Instant},
};

/// Connection timeout for each address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of resolved addresses to try.
const CONNECT_ATTEMPTS_MAX: usize = 4;
/// Maximum size of a response, including headers. A full revocation list takes 55 kB in base64, and
/// everything else about 3 kB.
const RESPONSE_MAX: usize = 64 * 1024;

/// Sends a `POST` request, and returns the status and body of the response.
pub(super) fn post(
    ca: &str,
    fingerprint: &Hash,
    path: &str,
    body: &[u8],
    now: Wall,
) -> Result<(u16, Vec<u8>), EnrolError> {
    let head = format!(
        "POST {path} HTTP/1.1\r\nHost: {SERVICE_NAME}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\
         Connection: close\r\n\r\n",
        body.len()
    );
    exchange(ca, fingerprint, &[head.as_bytes(), body].concat(), now)
}

fn exchange(
    ca: &str,
    fingerprint: &Hash,
    request: &[u8],
    now: Wall,
) -> Result<(u16, Vec<u8>), EnrolError> {
    let to_error = |error: io::Error| classify_error(ca, error);
    let mut stream = connect(ca).map_err(to_error)?;
    let mut tls = client(fingerprint, now).map_err(|error| to_error(io::Error::other(error)))?;
    let mut stream = rustls::Stream::new(&mut tls, &mut stream);
    stream.write_all(request).and_then(|()| stream.flush()).map_err(to_error)?;
    read_response(&mut stream).map_err(to_error)
}

/// A TCP stream with an overall deadline, which a slow peer cannot extend.
pub(crate) struct TimedStream {
    stream: Arc<TcpStream>,
    deadline: Instant,
}

impl TimedStream {
    pub(crate) fn new(stream: Arc<TcpStream>, timeout: Duration) -> Self {
        Self { stream, deadline: Instant::now() + timeout }
    }

    fn remaining(&self) -> io::Result<Duration> {
        let remaining = self.deadline.saturating_duration_since(Instant::now());
        if remaining.is_zero() { Err(io::ErrorKind::TimedOut.into()) } else { Ok(remaining) }
    }
}

impl Read for TimedStream {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.stream.set_read_timeout(Some(self.remaining()?))?;
        (&*self.stream).read(bytes)
    }
}

impl Write for TimedStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.set_write_timeout(Some(self.remaining()?))?;
        (&*self.stream).write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        (&*self.stream).flush()
    }
}

fn connect(ca: &str) -> io::Result<TimedStream> {
    let mut last_error =
        io::Error::new(io::ErrorKind::NotFound, "host name did not resolve to any address");
    for addr in ca.to_socket_addrs()?.take(CONNECT_ATTEMPTS_MAX) {
        match TcpStream::connect_timeout(&addr, CONNECT_TIMEOUT) {
            Ok(stream) => return Ok(TimedStream::new(stream.into(), DEADLINE)),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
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

/// Trusts only the root with the given fingerprint, which the server must present, and certificates
/// that webpki validates against that root.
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
        let root = intermediates.iter().find(|cert| {
            ifrit_core::certificate::Root::parse(cert, &crate::pki::RingVerifier)
                .is_ok_and(|root| root.fingerprint == self.fingerprint)
        });
        let root = root.ok_or(CertificateError::UnknownIssuer)?;
        let mut roots = RootCertStore::empty();
        roots.add(root.clone().into_owned())?;
        let verifier =
            WebPkiServerVerifier::builder_with_provider(Arc::new(roots), self.provider.clone())
                .build()
                .map_err(|error| rustls::Error::General(error.to_string()))?;
        // If the root has been rotated, the cross-certificate chains the service's certificate to
        // the pinned root.
        verifier.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, self.now)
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

/// Reads an HTTP response, which must have a `Content-Length`. No other HTTP features are
/// supported.
fn read_response(stream: &mut impl Read) -> io::Result<(u16, Vec<u8>)> {
    let mut bytes = Vec::new();
    let mut chunk = [0; 4096];
    loop {
        if let Some(response) = parse_response(&bytes)? {
            return Ok(response);
        }
        if bytes.len() > RESPONSE_MAX {
            return Err(invalid("response is too large"));
        }
        match stream.read(&mut chunk)? {
            0 => return Err(invalid("response is truncated")),
            len => bytes.extend_from_slice(&chunk[..len]),
        }
    }
}

/// Parses an HTTP response. Returns `None` if it is incomplete.
fn parse_response(bytes: &[u8]) -> io::Result<Option<(u16, Vec<u8>)>> {
    let Some(end) = bytes.windows(4).position(|window| window == b"\r\n\r\n") else {
        return Ok(None);
    };
    let head = std::str::from_utf8(&bytes[..end]).map_err(|_| invalid("invalid HTTP response"))?;
    let mut lines = head.split("\r\n");
    let status =
        lines.next().and_then(|line| line.strip_prefix("HTTP/1.")?.get(2..5)?.parse().ok());
    let status = status.ok_or_else(|| invalid("invalid HTTP response"))?;
    let len = lines
        .filter_map(|line| line.split_once(':'))
        .find(|(name, _)| name.eq_ignore_ascii_case("content-length"))
        .and_then(|(_, len)| len.trim().parse::<usize>().ok())
        .filter(|len| *len <= RESPONSE_MAX)
        .ok_or_else(|| invalid("missing or invalid Content-Length"))?;
    let body = &bytes[end + 4..];
    Ok(body.get(..len).map(|body| (status, body.to_vec())))
}

fn invalid(message: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

/// Converts a socket or TLS error into an [`EnrolError`].
fn classify_error(ca: &str, error: io::Error) -> EnrolError {
    let ca = ca.to_owned();
    let tls = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    match tls {
        Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            EnrolError::WrongFingerprint { ca }
        }
        Some(rustls::Error::InvalidCertificate(
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. },
        )) => {
            EnrolError::Clock("the CA's certificate is not yet valid: this machine's clock is behind".into())
        }
        Some(rustls::Error::InvalidCertificate(
            CertificateError::Expired | CertificateError::ExpiredContext { .. },
        )) => EnrolError::Clock(
            "the CA's certificate has expired: the network is too old, or this machine's clock is ahead"
                .into(),
        ),
        Some(error) => EnrolError::Malformed { ca, what: error.to_string() },
        None if error.kind() == io::ErrorKind::InvalidData => {
            EnrolError::Malformed { ca, what: error.to_string() }
        }
        None if error.kind() == io::ErrorKind::WouldBlock => {
            EnrolError::Unreachable { ca, source: io::ErrorKind::TimedOut.into() }
        }
        None => EnrolError::Unreachable { ca, source: error },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn response_must_be_complete_and_within_size_limit() {
        let complete = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}rest";
        assert_eq!(
            read_response(&mut &complete[..]).expect("valid response"),
            (200, b"{}".to_vec())
        );
        for (bytes, expected) in [
            (&b"HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\n{}"[..], "response is truncated"),
            (b"", "response is truncated"),
            (b"HTTP/1.1 200 OK\r\n\r\n", "missing or invalid Content-Length"),
            (
                b"HTTP/1.1 200 OK\r\nContent-Length: 9999999\r\n\r\n",
                "missing or invalid Content-Length",
            ),
            (b"SSH-2.0\r\n\r\n", "invalid HTTP response"),
            (b"HTTP/1.\xc3\xa4\xc3\xa4\xc3\xa4\r\n\r\n", "invalid HTTP response"),
        ] {
            assert_eq!(read_response(&mut &bytes[..]).expect_err(expected).to_string(), expected);
        }
        let endless = io::repeat(b'x');
        assert_eq!(
            read_response(&mut { endless }).expect_err("input is unbounded").to_string(),
            "response is too large"
        );
    }
}
