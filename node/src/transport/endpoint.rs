//! The QUIC endpoint with its TLS configuration and its clock.

use super::{config::EndpointSetup, tls::ANY_MEMBER};
use crate::pki::identity::Identity;
use bytes::BytesMut;
use ifrit_core::{MemberId, Mono, Now, RngSeed, certificate::Root};
use quinn_proto::{ClientConfig, Connection, ConnectionHandle, DatagramEvent, EcnCodepoint};
use rustls::crypto::CryptoProvider;
use std::{
    any::Any,
    net::{IpAddr, SocketAddr},
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::{Duration, Instant},
};

pub(crate) struct Endpoint {
    quic: quinn_proto::Endpoint,
    client: ClientConfig,
    setup: EndpointSetup,
    /// The instant that corresponds to `Mono::ORIGIN`.
    origin: Instant,
    /// The time of the last [`Endpoint::tick`].
    now: Instant,
}

impl Endpoint {
    pub(super) fn new(
        identity: &Identity,
        seed: RngSeed,
        origin: Instant,
        provider: Arc<CryptoProvider>,
        packet_size: u16,
    ) -> Result<Self, rustls::Error> {
        let setup = EndpointSetup::new(identity, seed, provider, packet_size)?;
        let certificate = identity.certificate.der();
        let client = setup.client(certificate)?;
        let server = Arc::new(setup.server(certificate)?);

        let quic = quinn_proto::Endpoint::new(Arc::new(setup.endpoint()), Some(server), true, None);
        Ok(Self { quic, client, setup, origin, now: origin })
    }

    /// Uses this certificate for new links (R18). Existing links keep the old one.
    pub(crate) fn set_certificate(&mut self, certificate: &[u8]) -> Result<(), rustls::Error> {
        let server = self.setup.server(certificate)?;
        self.client = self.setup.client(certificate)?;
        self.quic.set_server_config(Some(Arc::new(server)));
        Ok(())
    }

    /// Replaces the trusted root and the certificate for new links. Existing links are unaffected.
    pub(crate) fn trust(&mut self, root: &Root, certificate: &[u8]) -> Result<(), rustls::Error> {
        self.setup.tls.trust(root.clone())?;
        self.set_certificate(certificate)
    }

    /// Returns a successor of the trusted root that a peer has presented. The core must receive
    /// this root before it is notified of that peer's link.
    pub(crate) fn learned_root(&self) -> Option<Root> {
        self.setup.tls.learned_root()
    }

    /// Returns the member id in a peer's certificate.
    pub(super) fn id_of(&self, certificate: &[u8]) -> Option<MemberId> {
        self.setup.tls.id_of(certificate)
    }

    /// Sets the wall clock for TLS, and converts the monotonic time for quinn.
    pub(super) fn tick(&mut self, now: Now) -> Instant {
        self.setup.clock.set(now.wall);
        self.now = self.instant(now.mono);
        self.now
    }

    pub(super) fn now(&self) -> Instant {
        self.now
    }

    pub(super) fn instant(&self, at: Mono) -> Instant {
        self.origin.checked_add(Duration::from_nanos(at.as_nanos())).unwrap_or(self.origin)
    }

    pub(super) fn mono(&self, at: Instant) -> Mono {
        Mono::ORIGIN + at.saturating_duration_since(self.origin)
    }

    /// Routes a packet. Returns an error if quinn panics.
    pub(super) fn handle(
        &mut self,
        at: Instant,
        from: SocketAddr,
        local: Option<IpAddr>,
        ecn: Option<u8>,
        bytes: &[u8],
        response: &mut Vec<u8>,
    ) -> Result<Option<DatagramEvent>, Box<dyn Any + Send>> {
        let ecn = ecn.and_then(EcnCodepoint::from_bits);
        // Copy the packet, because a slice of a received batch would keep the whole batch alive.
        let data = BytesMut::from(bytes);
        catch_unwind(AssertUnwindSafe(|| self.quic.handle(at, from, local, ecn, data, response)))
    }

    /// Starts a handshake with `member`, or with any member if `member` is `None`.
    pub(super) fn connect(
        &mut self,
        at: Instant,
        addr: SocketAddr,
        member: Option<MemberId>,
    ) -> Option<(ConnectionHandle, Connection)> {
        let name = member.map_or_else(|| ANY_MEMBER.to_owned(), |member| member.base32());
        self.quic.connect(at, self.client.clone(), addr, &name).ok()
    }

    pub(super) fn open_connections(&self) -> usize {
        self.quic.open_connections()
    }

    pub(super) fn quic(&mut self) -> &mut quinn_proto::Endpoint {
        &mut self.quic
    }
}
