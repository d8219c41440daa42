//! An authoritative DNS server for the passing instances of services.
//!
//! | name | records |
//! |---|---|
//! | `NAME.service.ifrit`, `_NAME._tcp.service.ifrit` | A, AAAA and SRV (RFC 2782) |
//! | `HEX.addr.ifrit` | A or AAAA with that address; the target of SRV records |
//!
//! Nothing may be cached, including negative answers (RFC 2308).

use super::catalog::{Snapshots, can_answer};
use crate::{
    http::server::{accept_loop, bind, cannot_listen},
    output::hex,
};
use anyhow::Context;
use data_encoding::HEXLOWER;
use domain::{
    base::{
        Message, MessageBuilder, Name, Rtype, Serial, StaticCompressor, Ttl,
        iana::{Class, Opcode, OptRcode, Rcode},
        name::ParsedName,
    },
    rdata::{A, Aaaa, AllRecordData, Soa, Srv},
};
use ifrit_tokio::Catalog;
use quinn_udp::{RecvMeta, Transmit, UdpSocketState};
use std::{
    collections::BTreeSet,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    io::{self, IoSliceMut},
    net::{IpAddr, SocketAddr},
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, Interest},
    net::{TcpListener, TcpStream, UdpSocket},
    time::timeout,
};

const ZONE: &str = "ifrit";
/// Maximum size of a UDP response without EDNS (RFC 1035).
const UDP_PLAIN: u16 = 512;
/// Maximum size of a query, and of any UDP response. It avoids fragmentation and limits
/// amplification.
const UDP_MAX: u16 = 1232;
/// Size of an OPT record without options.
const OPT_SIZE: usize = 11;
/// Maximum number of TCP connections. Resolvers keep one each.
const CONNECTIONS_MAX: usize = 256;
/// Timeout for the next query on a TCP connection and for sending its response (RFC 7766).
const TCP_TIMEOUT: Duration = Duration::from_secs(30);

/// The bound sockets.
pub(crate) struct Dns {
    udp: UdpSocket,
    udp_state: UdpSocketState,
    tcp: TcpListener,
}

impl Dns {
    pub(crate) async fn bind(addr: SocketAddr) -> anyhow::Result<Self> {
        let tcp = bind(addr, "--dns").await?;
        let addr = tcp.local_addr()?;
        let udp = UdpSocket::bind(addr).await.with_context(|| cannot_listen(addr, "--dns"))?;
        let udp_state = UdpSocketState::new((&udp).into())?;
        Ok(Self { udp, udp_state, tcp })
    }

    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        self.udp.local_addr()
    }

    /// Serves until dropped.
    pub(crate) async fn serve(self, catalog: Snapshots) {
        let tcp = accept_loop(self.tcp, CONNECTIONS_MAX, |stream, permit| {
            let catalog = catalog.clone();
            async move {
                if permit.is_some()
                    && let Err(error) = converse(stream, &catalog).await
                {
                    tracing::trace!(%error, "DNS connection ended");
                }
            }
        });
        let udp = async {
            // The kernel may coalesce datagrams.
            let mut buffer = vec![0; u16::MAX.into()];
            loop {
                // Errors concern single datagrams, and the client retries.
                if let Err(error) =
                    exchange(&self.udp, &self.udp_state, &mut buffer, &catalog).await
                {
                    tracing::trace!(%error, "DNS datagram failed");
                }
            }
        };
        tokio::join!(tcp, udp);
    }
}

/// Responds from the address to which the query was sent. On a host with several addresses, the
/// kernel might choose another one, and the client would discard the response.
async fn exchange(
    socket: &UdpSocket,
    state: &UdpSocketState,
    buffer: &mut [u8],
    catalog: &Snapshots,
) -> io::Result<()> {
    let mut metas = [RecvMeta::default()];
    let receive = || state.recv(socket.into(), &mut [IoSliceMut::new(buffer)], &mut metas);
    socket.async_io(Interest::READABLE, receive).await?;
    let [meta] = metas;
    for query in
        buffer[..meta.len].chunks(meta.stride.max(1)).filter(|query| query.len() <= UDP_MAX.into())
    {
        let Some(contents) = &respond(query, &catalog.latest(), false) else { continue };
        let response = Transmit {
            destination: meta.addr,
            ecn: None,
            contents,
            segment_size: None,
            src_ip: meta.dst_ip,
        };
        socket.async_io(Interest::WRITABLE, || state.try_send(socket.into(), &response)).await?;
    }
    Ok(())
}

async fn converse(mut stream: TcpStream, catalog: &Snapshots) -> io::Result<()> {
    let mut buffer = [0; UDP_MAX as usize];
    loop {
        let exchange = async {
            let len = stream.read_u16().await?;
            let query = buffer.get_mut(..len.into()).ok_or(io::ErrorKind::InvalidData)?;
            stream.read_exact(query).await?;
            let response =
                respond(query, &catalog.latest(), true).ok_or(io::ErrorKind::InvalidData)?;
            stream
                .write_all(&[&(response.len() as u16).to_be_bytes(), &response[..]].concat())
                .await
        };
        timeout(TCP_TIMEOUT, exchange).await??;
    }
}

type OwnedName = Name<Vec<u8>>;
type Data = AllRecordData<Vec<u8>, OwnedName>;

/// The records for a question.
#[derive(Default)]
struct Found {
    answers: Vec<Data>,
    /// For SRV answers, the address of each target.
    targets: Vec<IpAddr>,
}

/// Returns the response to a message, or `None` if it is not a query.
fn respond(query: &[u8], catalog: &Catalog, is_tcp: bool) -> Option<Vec<u8>> {
    let query = Message::from_octets(query).ok().filter(|query| !query.header().qr())?;
    let (question, opt) = (query.sole_question().ok(), query.opt());
    let is_bad_version = opt.as_ref().is_some_and(|opt| opt.version() != 0);
    let found = match &question {
        _ if query.header().opcode() != Opcode::QUERY => Err(Rcode::NOTIMP),
        None => Err(Rcode::FORMERR),
        Some(question) if is_bad_version || question.qclass() != Class::IN => Err(Rcode::REFUSED),
        Some(question) => find(question.qname(), question.qtype(), catalog),
    };
    let rcode = found.as_ref().err().copied().unwrap_or(Rcode::NOERROR);
    let is_authoritative = [Rcode::NOERROR, Rcode::NXDOMAIN].contains(&rcode);
    let Found { answers, targets } = found.unwrap_or_default();
    let offered =
        opt.as_ref().map_or(UDP_PLAIN, |opt| opt.udp_payload_size().clamp(UDP_PLAIN, UDP_MAX));
    let limit = usize::from(if is_tcp { u16::MAX } else { offered });

    let mut builder = MessageBuilder::from_target(StaticCompressor::new(Vec::new())).ok()?;
    builder.set_push_limit(limit - OPT_SIZE);
    let header = builder.header_mut();
    header.set_id(query.header().id());
    header.set_qr(true);
    header.set_opcode(query.header().opcode());
    header.set_rd(query.header().rd());
    header.set_aa(is_authoritative);
    header.set_rcode(rcode);
    let mut builder = builder.question();
    question.iter().try_for_each(|question| builder.push(question)).ok()?;
    let mut builder = builder.answer();
    // A truncated response keeps the answers that fit: some clients never retry over TCP.
    let fits = |data: &&Data| {
        question
            .as_ref()
            .is_some_and(|question| builder.push((question.qname(), Ttl::ZERO, *data)).is_ok())
    };
    let count = answers.iter().take_while(fits).count();
    builder.header_mut().set_tc(count < answers.len() && !is_tcp);
    let mut builder = builder.authority();
    if is_authoritative && answers.is_empty() {
        builder.push((name(ZONE), Ttl::ZERO, soa(catalog))).ok()?;
    }
    let mut builder = builder.additional();
    for ip in BTreeSet::from_iter(targets.into_iter().take(count)) {
        if builder.push((target(ip), Ttl::ZERO, address(ip))).is_err() {
            break;
        }
    }
    builder.clear_push_limit();
    if opt.is_some() {
        let pushed = builder.opt(|opt| {
            opt.set_udp_payload_size(UDP_MAX);
            if is_bad_version {
                opt.set_rcode(OptRcode::BADVERS);
            }
            Ok(())
        });
        pushed.ok()?;
    }
    Some(builder.finish().into_target())
}

fn find(qname: &ParsedName<&[u8]>, rtype: Rtype, catalog: &Catalog) -> Result<Found, Rcode> {
    let labels: Vec<_> = qname
        .iter()
        .map(|label| String::from_utf8_lossy(label.as_slice()).to_ascii_lowercase())
        .collect();
    let labels: Vec<_> = labels.iter().map(String::as_str).collect();
    // RFC 8482 allows any subset of the records for ANY.
    let matches = |ip: &IpAddr| {
        rtype == Rtype::ANY || rtype == if ip.is_ipv4() { Rtype::A } else { Rtype::AAAA }
    };
    let service = match labels[..] {
        [ZONE, ""] if rtype == Rtype::SOA => {
            return Ok(Found { answers: vec![soa(catalog)], ..Found::default() });
        }
        // These exist, because names below them do (RFC 8020).
        [ZONE, ""] | ["service" | "addr", ZONE, ""] | ["_tcp", "service", ZONE, ""] => {
            return Ok(Found::default());
        }
        [digits, "addr", ZONE, ""] => {
            let ip = parse_target(digits).ok_or(Rcode::NXDOMAIN)?;
            return Ok(Found {
                answers: Some(ip).filter(matches).map(address).into_iter().collect(),
                ..Found::default()
            });
        }
        [service, "service", ZONE, ""] => service,
        [service, "_tcp", "service", ZONE, ""] => {
            service.strip_prefix('_').ok_or(Rcode::NXDOMAIN)?
        }
        [.., ZONE, ""] => return Err(Rcode::NXDOMAIN),
        _ => return Err(Rcode::REFUSED),
    };
    if !can_answer(catalog, Some(service), |_| true) {
        return Err(Rcode::SERVFAIL);
    }
    // As in Consul. HAProxy could not tell an empty answer from SERVFAIL.
    catalog.passing(service).next().ok_or(Rcode::NXDOMAIN)?;
    if rtype == Rtype::SRV {
        let addrs = rotated(catalog.passing(service).map(|instance| instance.addr()));
        let srv = |addr: &SocketAddr| Srv::new(1, 1, addr.port(), target(addr.ip())).into();
        return Ok(Found {
            answers: addrs.iter().map(srv).collect(),
            targets: addrs.iter().map(SocketAddr::ip).collect(),
        });
    }
    // One address per instance, so that more addresses do not attract more traffic.
    let ips = catalog
        .passing(service)
        .filter_map(|instance| instance.addrs.iter().map(SocketAddr::ip).find(matches));
    Ok(Found { answers: rotated(ips).into_iter().map(address).collect(), ..Found::default() })
}

/// Removes duplicates and starts at a pseudo-random item, because many clients use only the first.
fn rotated<T: Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
    static QUERIES: AtomicUsize = AtomicUsize::new(0);
    let mut items = Vec::from_iter(BTreeSet::from_iter(items));
    // A plain counter would fall into step with clients that alternate between two queries.
    let random = BuildHasherDefault::<DefaultHasher>::new()
        .hash_one(QUERIES.fetch_add(1, Ordering::Relaxed));
    let start = random as usize % items.len().max(1);
    items.rotate_left(start);
    items
}

fn name(text: &str) -> OwnedName {
    text.parse().expect("the labels are short and alphanumeric")
}

fn target(ip: IpAddr) -> OwnedName {
    let digits = match ip {
        IpAddr::V4(ip) => hex(&ip.octets()),
        IpAddr::V6(ip) => hex(&ip.octets()),
    };
    name(&format!("{digits}.addr.{ZONE}"))
}

fn parse_target(digits: &str) -> Option<IpAddr> {
    let octets = &HEXLOWER.decode(digits.as_bytes()).ok()?[..];
    <[u8; 4]>::try_from(octets)
        .map(IpAddr::from)
        .or_else(|_| <[u8; 16]>::try_from(octets).map(IpAddr::from))
        .ok()
}

fn address(ip: IpAddr) -> Data {
    match ip {
        IpAddr::V4(ip) => A::new(ip).into(),
        IpAddr::V6(ip) => Aaaa::new(ip).into(),
    }
}

fn soa(catalog: &Catalog) -> Data {
    let (serial, zero) = (Serial(catalog.version() as u32), Ttl::ZERO);
    Soa::new(name(ZONE), name(ZONE), serial, zero, zero, zero, zero).into()
}
