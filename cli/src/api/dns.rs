//! An authoritative DNS server for the passing instances of services.
//!
//! | name | records |
//! |---|---|
//! | `[TAG.]NAME.service.ifrit`, `_NAME._TAG[.service].ifrit` | A, AAAA and SRV (RFC 2782); `_tcp` means any tag |
//! | `HEX.addr.ifrit` | A or AAAA with that address; the target of SRV and NS records |
//!
//! As in Consul, the data centre may precede the domain. Nothing may be cached, including negative
//! answers (RFC 2308).

use super::catalog::{Answer, Interface, Snapshots};
use crate::{
    http::server::{accept_loop, bind, cannot_listen},
    output::hex,
    settings::agent::AgentSettings,
};
use data_encoding::HEXLOWER;
use domain::{
    base::{
        Message, MessageBuilder, Name, Rtype, Serial, StaticCompressor, Ttl,
        iana::{Class, Opcode, OptRcode, Rcode},
    },
    rdata::{A, Aaaa, AllRecordData, Ns, Soa, Srv},
};
use ifrit::discovery::{Catalog, Completeness, Instance};
use quinn_udp::{RecvMeta, Transmit, UdpSocketState};
use std::{
    collections::BTreeSet,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    io::{self, IoSliceMut},
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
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

/// The domains that the server answers for, and their contents.
pub(crate) struct Zones {
    catalog: Snapshots,
    domains: Vec<String>,
    datacenter: String,
    addresses_max: usize,
}

impl Zones {
    pub(crate) fn new(catalog: Snapshots, settings: &AgentSettings) -> Arc<Self> {
        let domains = settings
            .dns_domain
            .iter()
            .map(|domain| domain.0.clone())
            .chain([ZONE.into()])
            .collect();
        let addresses_max =
            settings.dns_address_limit.map_or(usize::MAX, |limit| limit.get().into());

        Arc::new(Self {
            catalog,
            domains,
            datacenter: settings.datacenter.0.clone(),
            addresses_max,
        })
    }
}

/// The bound sockets.
pub(crate) struct Dns {
    udp: UdpSocket,
    udp_state: UdpSocketState,
    tcp: TcpListener,
}

impl Dns {
    pub(crate) async fn bind(addr: SocketAddr) -> anyhow::Result<Self> {
        let tcp = bind(addr, "--dns").await?;

        // With port 0, UDP must use the port that the kernel has chosen for TCP.
        let addr = tcp.local_addr()?;
        let udp =
            UdpSocket::bind(addr).await.map_err(|error| cannot_listen(error, addr, "--dns"))?;
        let udp_state = UdpSocketState::new((&udp).into())?;
        Ok(Self { udp, udp_state, tcp })
    }

    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        self.udp.local_addr()
    }

    /// Serves until dropped.
    pub(crate) async fn serve(self, zones: Arc<Zones>) {
        let tcp = accept_loop(self.tcp, CONNECTIONS_MAX, |stream, permit, connection| {
            let zones = zones.clone();
            async move {
                let Some(_permit) = permit else { return };
                tokio::select! {
                    ended = converse(stream, &zones) => tracing::trace!(?ended, "DNS connection ended"),
                    () = connection.evicted() => {}
                }
            }
        });

        let udp = async {
            // The kernel may coalesce packets.
            let mut buffer = vec![0; u16::MAX.into()];
            loop {
                // Errors concern single packets, and the client retries.
                if let Err(error) = exchange(&self.udp, &self.udp_state, &mut buffer, &zones).await
                {
                    tracing::trace!(%error, "DNS packet failed");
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
    zones: &Zones,
) -> io::Result<()> {
    let mut metas = [RecvMeta::default()];
    let receive = || state.recv(socket.into(), &mut [IoSliceMut::new(buffer)], &mut metas);
    socket.async_io(Interest::READABLE, receive).await?;

    let [meta] = metas;
    let local = match meta.dst_ip {
        Some(ip) => ip,
        None => socket.local_addr()?.ip(),
    };

    let packets = buffer[..meta.len].chunks(meta.stride.max(1));
    for query in packets.filter(|query| query.len() <= UDP_MAX.into()) {
        let Some(contents) = &respond(query, zones, local, false) else { continue };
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

/// Answers the queries on a TCP connection. Each message is preceded by its length.
async fn converse(mut stream: TcpStream, zones: &Zones) -> io::Result<()> {
    let mut buffer = [0; UDP_MAX as usize];
    let local = stream.local_addr()?.ip();

    loop {
        let exchange = async {
            let len = stream.read_u16().await?;
            let query = buffer.get_mut(..len.into()).ok_or(io::ErrorKind::InvalidData)?;
            stream.read_exact(query).await?;

            let response = respond(query, zones, local, true).ok_or(io::ErrorKind::InvalidData)?;
            let framed = [&(response.len() as u16).to_be_bytes(), &response[..]].concat();
            stream.write_all(&framed).await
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
    /// For SRV and NS answers, the address of each target.
    targets: Vec<IpAddr>,
}

/// Returns the response to a message sent to `local`, or `None` if it is not a query.
fn respond(query: &[u8], zones: &Zones, local: IpAddr, is_tcp: bool) -> Option<Vec<u8>> {
    let query = Message::from_octets(query).ok().filter(|query| !query.header().qr())?;
    let question = query.sole_question().ok();
    let opt = query.opt();
    let is_bad_version = opt.as_ref().is_some_and(|opt| opt.version() != 0);

    let labels = question
        .iter()
        .flat_map(|question| question.qname().iter())
        .filter(|label| !label.is_root());
    let labels = Vec::from_iter(
        labels.map(|label| String::from_utf8_lossy(label.as_slice()).to_ascii_lowercase()),
    );
    let labels = Vec::from_iter(labels.iter().map(String::as_str));

    let (zone, labels) =
        zones.domains.iter().find_map(|zone| Some((&**zone, strip(&labels, zone)?))).unzip();
    let zone = zone.unwrap_or(ZONE);
    let catalog = &zones.catalog.latest();

    let found = match &question {
        _ if query.header().opcode() != Opcode::QUERY => Err(Rcode::NOTIMP),
        None => Err(Rcode::FORMERR),
        Some(question) if is_bad_version || question.qclass() != Class::IN => Err(Rcode::REFUSED),
        Some(question) => match (labels, question.qtype()) {
            (None, _) => Err(Rcode::REFUSED),
            (Some([]), Rtype::SOA) => {
                Ok(Found { answers: vec![soa(catalog, zone)], targets: Vec::new() })
            }
            (Some([]), Rtype::NS) => {
                let local = local.to_canonical();
                Ok(Found {
                    answers: vec![Ns::new(target(local, zone)).into()],
                    targets: vec![local],
                })
            }
            (Some(labels), rtype) => {
                // Consul also spells the data centre as `dc1.dc`.
                let local = |labels| strip(labels, &zones.datacenter);
                let labels =
                    strip(labels, "dc").and_then(local).or_else(|| local(labels)).unwrap_or(labels);
                find(labels, rtype, zone, catalog, zones.addresses_max)
            }
        },
    };

    let rcode = found.as_ref().err().copied().unwrap_or(Rcode::NOERROR);
    let is_authoritative = [Rcode::NOERROR, Rcode::NXDOMAIN].contains(&rcode);
    let Found { answers, targets } = found.unwrap_or_default();

    if is_authoritative || rcode == Rcode::SERVFAIL {
        let answer = match (is_authoritative, answers.is_empty()) {
            (false, _) => Answer::Unavailable,
            (true, true) => Answer::Empty,
            (true, false) => Answer::Found,
        };
        zones.catalog.count_lookup(Interface::Dns, answer);
    }

    // Space is reserved for the OPT record, which comes last and must always fit.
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
    header.set_cd(query.header().cd());
    header.set_aa(is_authoritative);
    header.set_rcode(rcode);

    let mut builder = builder.question();
    if let Some(question) = &question {
        builder.push(question).ok()?;
    }

    // A truncated response keeps the answers that fit: some clients never retry over TCP.
    let mut builder = builder.answer();
    let mut count = 0;
    if let Some(question) = &question {
        for data in &answers {
            if builder.push((question.qname(), Ttl::ZERO, data)).is_err() {
                break;
            }
            count += 1;
        }
    }
    builder.header_mut().set_tc(count < answers.len() && !is_tcp);

    let mut builder = builder.authority();
    if is_authoritative && answers.is_empty() {
        builder.push((name(zone), Ttl::ZERO, soa(catalog, zone))).ok()?;
    }

    let mut builder = builder.additional();
    for ip in BTreeSet::from_iter(targets.into_iter().take(count)) {
        if builder.push((target(ip, zone), Ttl::ZERO, address(ip))).is_err() {
            break;
        }
    }

    builder.clear_push_limit();
    if let Some(asked) = opt {
        let pushed = builder.opt(|opt| {
            opt.set_udp_payload_size(UDP_MAX);
            opt.set_dnssec_ok(asked.dnssec_ok());
            if is_bad_version {
                opt.set_rcode(OptRcode::BADVERS);
            }
            Ok(())
        });
        pushed.ok()?;
    }

    Some(builder.finish().into_target())
}

/// Returns the labels before `suffix`.
fn strip<'a>(labels: &'a [&'a str], suffix: &'a str) -> Option<&'a [&'a str]> {
    suffix.rsplit('.').try_fold(labels, |labels, last| labels.strip_suffix(&[last]))
}

/// Returns the records for a name in `zone`. `labels` excludes the zone and the data centre.
fn find(
    labels: &[&str],
    rtype: Rtype,
    zone: &str,
    catalog: &Catalog,
    addresses_max: usize,
) -> Result<Found, Rcode> {
    let (service, tag) = match labels {
        // These exist, because names below them do (RFC 8020).
        [] | ["service" | "addr"] => return Ok(Found::default()),
        [tag] | [tag, "service"] if tag.starts_with('_') => return Ok(Found::default()),
        [digits, "addr"] => {
            let ip = parse_target(digits).ok_or(Rcode::NXDOMAIN)?;
            let answers = if is_requested(ip, rtype) { vec![address(ip)] } else { Vec::new() };
            return Ok(Found { answers, ..Found::default() });
        }
        [service, tag] | [service, tag, "service"]
            if service.starts_with('_') && tag.starts_with('_') =>
        {
            let tag = if *tag == "_tcp" { "" } else { &tag[1..] };
            (&service[1..], tag.to_owned())
        }
        [tag @ .., service, "service"] => (*service, tag.join(".")),
        _ => return Err(Rcode::NXDOMAIN),
    };

    if catalog.completeness_of(service) == Completeness::Incomplete {
        return Err(Rcode::SERVFAIL);
    }

    let has_tag = |instance: &Instance| {
        tag.is_empty() || instance.tags.iter().any(|own| own.eq_ignore_ascii_case(&tag))
    };
    let instances =
        Vec::from_iter(catalog.select(service, has_tag).filter(|instance| instance.is_passing()));
    if instances.is_empty() {
        // A resolver may ask for `2.web` before `v1.2.web`, so that name must exist. Any other gets
        // NXDOMAIN, as in Consul, because HAProxy cannot tell an empty answer from SERVFAIL.
        let suffix = format!(".{tag}");
        let has_longer_tag = |instance: &Instance| {
            instance.tags.iter().any(|own| own.to_ascii_lowercase().ends_with(&suffix))
        };
        let exists = catalog.select(service, has_longer_tag).any(Instance::is_passing);
        return if exists { Ok(Found::default()) } else { Err(Rcode::NXDOMAIN) };
    }

    if rtype == Rtype::SRV {
        let addrs = rotated(instances.iter().map(|instance| instance.addr()));
        let srv = |addr: &SocketAddr| Srv::new(1, 1, addr.port(), target(addr.ip(), zone)).into();
        return Ok(Found {
            answers: addrs.iter().map(srv).collect(),
            targets: addrs.iter().map(SocketAddr::ip).collect(),
        });
    }

    let ips = rotated(served_ips(&instances, rtype, catalog).into_iter());
    Ok(Found {
        answers: ips.into_iter().take(addresses_max).map(address).collect(),
        ..Found::default()
    })
}

/// Returns each instance's address of the requested family, or none if only a minority has one.
///
/// Clients prefer one family, so a minority in it would get all the traffic. This agent's own
/// family wins a tie.
fn served_ips(instances: &[&Instance], rtype: Rtype, catalog: &Catalog) -> Vec<IpAddr> {
    let requested_ip = |instance: &&Instance| {
        instance.addrs.iter().map(SocketAddr::ip).find(|ip| is_requested(*ip, rtype))
    };
    let ips = Vec::from_iter(instances.iter().filter_map(requested_ip));

    let own_ip = catalog.local_ip().unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
    let is_own_family = is_requested(own_ip, rtype);
    let is_served = 2 * ips.len() + usize::from(is_own_family) > instances.len();
    if is_served { ips } else { Vec::new() }
}

/// Returns `true` if the address record for `ip` answers a question of this type.
fn is_requested(ip: IpAddr, rtype: Rtype) -> bool {
    let record_type = if ip.is_ipv4() { Rtype::A } else { Rtype::AAAA };
    // RFC 8482 allows any subset of the records for ANY.
    rtype == Rtype::ANY || rtype == record_type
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

/// Returns the name `HEX.addr.ZONE`, which resolves to `ip`.
fn target(ip: IpAddr, zone: &str) -> OwnedName {
    let digits = match ip {
        IpAddr::V4(ip) => hex(&ip.octets()),
        IpAddr::V6(ip) => hex(&ip.octets()),
    };
    name(&format!("{digits}.addr.{zone}"))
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

/// Returns the SOA record, with Consul's names and timers.
fn soa(catalog: &Catalog, zone: &str) -> Data {
    let [server, mailbox] = ["ns", "hostmaster"].map(|label| name(&format!("{label}.{zone}")));
    let [refresh, retry, expire] = [3600, 600, 86_400].map(Ttl::from_secs);
    Soa::new(server, mailbox, Serial(catalog.version() as u32), refresh, retry, expire, Ttl::ZERO)
        .into()
}
