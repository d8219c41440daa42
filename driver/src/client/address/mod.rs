//! Automatic detection of the advertised address.
//!
//! If no address is configured, a member starts with the local address that routes to the CA, a
//! seed or an arbitrary remote host. It reconsiders that [`choice`] while it runs, because the host
//! may change networks. Likewise, a configured host name is resolved again periodically.

mod choice;

use super::{Stopped, WeakClient};
use crate::{
    driver::{Runtime, tasks::in_span},
    host::Host,
    store::KnownAddresses,
};
use choice::Choice;
use ifrit_core::ADDRS_MAX;
use ifrit_node::{Node, internals::own_addrs};
use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

/// Addresses reserved for documentation (RFC 3849, RFC 5737), which are routed like any other
/// remote address. No packets are sent to them.
const REMOTE_ADDRS: [SocketAddr; 2] = [
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), 9),
    SocketAddr::new(IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)), 9),
];
/// Interval between routing table checks. The shorter interval applies while the host has no
/// externally reachable address, or the member is joining.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between lookups of the advertised host name, a common TTL for records that change.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(30);

/// Shared address detection state: whether detection is enabled, and the targets used for route
/// lookups.
#[derive(Clone, Debug)]
pub(super) struct AutoAddress(Arc<Mutex<Targets>>);

#[derive(Clone, Debug)]
struct Targets {
    machine: Arc<dyn Host>,
    is_automatic: bool,
    /// Whether the last lookup of `host` has failed.
    is_unresolved: bool,
    /// Whether the socket listens on all interfaces.
    is_unspecified: bool,
    configured: Vec<SocketAddr>,
    /// The host name to advertise, until the application sets the addresses itself.
    host: Option<String>,
    /// Whether the socket is an IPv6 socket, which can reach both address families.
    is_ipv6: bool,
    ca: Option<String>,
    seeds: Vec<String>,
    /// Most recently detected address.
    detected: Option<IpAddr>,
    choice: Choice,
    /// The addresses that peers have last used. They outlast the peers, which need them to return.
    in_use: Vec<IpAddr>,
    saved: Option<Saved>,
}

/// The data directory, and the addresses that are saved in it.
#[derive(Clone, Debug)]
struct Saved {
    dir: PathBuf,
    known: KnownAddresses,
}

impl AutoAddress {
    pub(super) fn new(
        machine: Arc<dyn Host>,
        listen: SocketAddr,
        configured: Vec<SocketAddr>,
        host: Option<String>,
        seeds: Vec<String>,
    ) -> Self {
        let is_unspecified = listen.ip().is_unspecified();
        Self(Arc::new(Mutex::new(Targets {
            machine,
            is_automatic: is_unspecified && configured.is_empty() && host.is_none(),
            is_unresolved: false,
            is_unspecified,
            configured,
            host,
            is_ipv6: listen.is_ipv6(),
            ca: None,
            seeds,
            detected: None,
            choice: Choice::default(),
            in_use: Vec::new(),
            saved: None,
        })))
    }

    /// Loads the addresses that were proven before the restart. Blocks on disk I/O.
    pub(super) fn resume(&self, dir: PathBuf) {
        let mut targets = self.targets();
        let known = KnownAddresses::load(&targets.machine, &dir);

        for ip in &known.proven {
            if ip.is_ipv4() || targets.is_ipv6 {
                targets.choice.on_evidence(*ip, true);
            }
        }
        targets.in_use = known.in_use.clone();
        targets.saved = Some(Saved { dir, known });
    }

    /// Saves the proven addresses if they have changed. The next check repeats a failed attempt.
    async fn save<R: Runtime>(&self, runtime: &R) {
        let Targets { machine, choice, in_use, saved, .. } = self.targets().clone();
        let known = KnownAddresses { proven: choice.proven().to_vec(), in_use };
        let Some(Saved { dir, .. }) = saved.filter(|saved| saved.known != known) else { return };

        let save = move || known.save(&machine, &dir).map(|()| Saved { dir, known });

        match runtime.spawn_blocking(save).await {
            Some(Ok(saved)) => self.targets().saved = Some(saved),
            Some(Err(error)) => tracing::debug!(%error, "failed to save the proven addresses"),
            None => {}
        }
    }

    /// Returns `true` if the addresses need to be monitored.
    pub(super) fn can_change(&self) -> bool {
        let targets = self.targets();
        targets.is_unspecified || targets.host.is_some()
    }

    /// Returns the addresses to advertise at startup. The list is empty if the member should
    /// advertise the socket's address. See [`AutoAddress::detect`] for `skip_dns`.
    pub(super) fn initial(&self, skip_dns: bool) -> Vec<SocketAddr> {
        let targets = self.targets().clone();
        let addrs = targets.resolve_host().unwrap_or(targets.configured);
        if !addrs.is_empty() || !targets.is_unspecified {
            return addrs;
        }

        let detected = self.detect(skip_dns);
        let addrs = self.targets().extend(detected.ip(), Vec::new());
        if addrs.is_empty() { vec![detected] } else { addrs }
    }

    /// Stops advertising the host name.
    pub(super) fn clear_host(&self) {
        self.targets().host = None;
    }

    fn targets(&self) -> MutexGuard<'_, Targets> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Enables or disables detection.
    pub(super) fn set_automatic(&self, is_automatic: bool) {
        self.targets().is_automatic = is_automatic;
    }

    pub(super) fn set_ca(&self, ca: Option<String>) {
        self.targets().ca = ca;
    }

    pub(super) fn set_seeds(&self, seeds: Vec<String>) {
        self.targets().seeds = seeds;
    }

    /// Detects the initial address. A DNS lookup can block for a minute, so an enrolled member
    /// starts with `skip_dns` and leaves name resolution to [`monitor`].
    pub(super) fn detect(&self, skip_dns: bool) -> SocketAddr {
        let targets = self.targets().clone();
        let ip = targets.choose(&targets.resolve(skip_dns).addrs);
        if ip.is_none() {
            tracing::warn!("host has no externally reachable address yet; retrying every second");
        }

        self.targets().detected = ip;
        SocketAddr::new(ip.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST)), 0)
    }

    /// Logs when the advertised host name ceases to resolve, and when it does again.
    fn log_resolution(&self, is_resolved: bool) {
        let mut targets = self.targets();
        let was_resolved = !targets.is_unresolved;
        targets.is_unresolved = !is_resolved;

        let host = targets.host.as_deref();
        match (was_resolved, is_resolved) {
            (true, false) => tracing::warn!(
                host,
                "the advertised host name does not resolve to a usable address; retrying"
            ),
            (false, true) => tracing::warn!(host, "the advertised host name resolves again"),
            _ => {}
        }
    }

    /// Returns the most recently detected address, or detects it now. Never blocks on DNS.
    pub(super) fn cached_or_detect(&self) -> SocketAddr {
        let detected = self.targets().detected;
        detected.map_or_else(|| self.detect(true), |ip| SocketAddr::new(ip, 0))
    }
}

impl Targets {
    /// Returns the configured addresses followed by those of the host name, or `None` if there is
    /// no name or it does not resolve. Blocks on DNS.
    fn resolve_host(&self) -> Option<Vec<SocketAddr>> {
        let host = self.host.as_deref()?;
        // The name may lack a port. Port 0 is later replaced with the listening port.
        let found = match host.parse() {
            Ok(ip) => Ok(vec![SocketAddr::new(ip, 0)]),
            Err(_) => {
                self.machine.resolve(host).or_else(|_| self.machine.resolve(&format!("{host}:0")))
            }
        };
        let mut addrs: Vec<_> =
            found.into_iter().flatten().filter(|addr| addr.is_ipv4() || self.is_ipv6).collect();
        if addrs.is_empty() {
            return None;
        }

        // Name servers rotate their records, which must not count as a change.
        addrs.sort_unstable();
        addrs.dedup();
        addrs.truncate(ADDRS_MAX.saturating_sub(self.configured.len()));
        Some([self.configured.clone(), addrs].concat())
    }

    /// Resolves the targets to socket addresses. Blocks on DNS lookups.
    fn resolve(&self, skip_dns: bool) -> Resolved {
        let mut addrs = Vec::new();
        for name in self.ca.iter().chain(&self.seeds) {
            if skip_dns && name.parse::<SocketAddr>().is_err() {
                continue;
            }

            let mut found = self.machine.resolve(name).unwrap_or_default();
            // IPv4 comes first, because peers that have it do not listen on IPv6 by default.
            found.sort_by_key(SocketAddr::is_ipv6);
            addrs.extend(found);
        }

        let has_names = self.ca.is_some() || !self.seeds.is_empty();
        let is_blind = has_names && addrs.is_empty();

        addrs.extend(REMOTE_ADDRS);
        addrs.retain(|target| target.is_ipv4() || self.is_ipv6);
        Resolved { addrs, is_blind }
    }

    /// Returns the address to advertise, given the routes towards `targets`.
    fn choose(&self, targets: &[SocketAddr]) -> Option<IpAddr> {
        self.choice
            .choose(local_ips(&*self.machine, targets).first().copied(), |ip| self.host_has(ip))
    }

    /// Returns the `chosen` address and those that peers use, with port 0. Omits loopback.
    fn extend(&mut self, chosen: IpAddr, mut in_use: Vec<IpAddr>) -> Vec<SocketAddr> {
        if in_use.is_empty() {
            in_use = self.in_use.clone();
        }
        in_use.retain(|ip| self.host_has(*ip) && (ip.is_ipv4() || self.is_ipv6));

        let ips = choice::advertised(chosen, &in_use);
        self.in_use = ips.iter().copied().filter(|ip| in_use.contains(ip)).collect();
        ips.into_iter().map(|ip| SocketAddr::new(ip, 0)).collect()
    }

    /// The host has an address if the kernel selects that address as the source for packets to it.
    /// Trying to bind the address would prove nothing, because the host may allow binding to any
    /// address.
    fn host_has(&self, ip: IpAddr) -> bool {
        self.machine.source_towards(SocketAddr::new(ip, 9)) == Some(ip)
    }
}

/// The addresses towards which routes are looked up, best first.
#[derive(Debug)]
struct Resolved {
    addrs: Vec<SocketAddr>,
    /// Whether a CA or a seed is configured, but no name has resolved. The address is then a blind
    /// guess from the default route.
    is_blind: bool,
}

/// Periodically checks the host's address while the member runs, and advertises it when it changes.
pub(super) async fn monitor<R: Runtime>(client: WeakClient, address: AutoAddress, runtime: R) {
    let mut resolved = None;
    while let Ok(delay) = check(&client, &address, &runtime, &mut resolved).await {
        runtime.sleep_until(runtime.now() + delay).await;
    }
}

/// Checks the address once and returns the delay until the next check. Fails if the member has
/// stopped.
async fn check<R: Runtime>(
    client: &WeakClient,
    address: &AutoAddress,
    runtime: &R,
    resolved: &mut Option<Resolved>,
) -> Result<Duration, Stopped> {
    if address.targets().host.is_some() {
        return check_host(client, address, runtime).await;
    }
    if !address.targets().is_automatic {
        return Ok(CHECK_INTERVAL);
    }

    let current = address.targets().detected;
    // A blind guess is never counted as proven. One peer may reach it although the other peers
    // cannot.
    let is_blind = resolved.as_ref().is_none_or(|resolved| resolved.is_blind);
    if !is_blind
        && let Some(ip) = current
        && !ip.is_loopback()
        && let Some(is_reachable) = client.query(move |node| node.is_reachable_at(ip)).await?
    {
        address.targets().choice.on_evidence(ip, is_reachable);
    }

    let targets = address.targets().clone();
    if is_blind {
        *resolved = runtime.spawn_lookup(move || targets.resolve(false)).await;
    }

    let status = client.query(|node| {
        let view = node.view();
        (own_addrs(&view), node.addrs_in_use(), !view.joined())
    });
    let (advertised, in_use, is_joining) = status.await?;

    // An address may have been set explicitly during the lookup, which can take a minute.
    let targets = address.targets().clone();
    let Some(routes) = resolved.as_ref().filter(|_| targets.is_automatic) else {
        return Ok(CHECK_INTERVAL);
    };

    let chosen = targets.choose(&routes.addrs).unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
    let addrs = client.upgrade()?.with_port(address.targets().extend(chosen, in_use));
    let has_address = !addrs.is_empty();

    if Some(chosen) != current && !chosen.is_loopback() {
        address.targets().detected = Some(chosen);
        client.upgrade()?.apply(Node::local_address_changed).await?;

        // Names may resolve differently on the new network.
        *resolved = None;
    }

    // A host without any address keeps advertising the previous one, since it may return.
    let is_automatic = address.targets().is_automatic;
    if is_automatic && has_address && addrs != advertised {
        let list = Vec::from_iter(addrs.iter().map(|addr| addr.ip().to_string())).join(", ");
        tracing::info!("host address changed; now advertising {list}");

        if let Err(error) = client.upgrade()?.publish_addrs(addrs).await {
            tracing::warn!(%error, "failed to advertise the new host address");
        }
    }

    address.save(runtime).await;
    Ok(if !has_address || is_joining { RETRY_INTERVAL } else { CHECK_INTERVAL })
}

/// Resolves the host name, and advertises its addresses if they have changed.
async fn check_host<R: Runtime>(
    client: &WeakClient,
    address: &AutoAddress,
    runtime: &R,
) -> Result<Duration, Stopped> {
    let targets = address.targets().clone();
    let found = runtime.spawn_lookup(in_span(move || targets.resolve_host())).await.flatten();
    address.log_resolution(found.is_some());

    let client = client.upgrade()?;
    let delay = if found.is_some() { LOOKUP_INTERVAL } else { CHECK_INTERVAL };
    let found = found.map(|addrs| client.with_port(addrs));

    // The application may have set the addresses during the lookup.
    let has_host = address.targets().host.is_some();
    if has_host
        && let Some(addrs) = found
        && addrs != client.snapshot().me().addrs
    {
        tracing::info!("the host name resolves to new addresses; now advertising {addrs:?}");
        if let Err(error) = client.publish_addrs(addrs).await {
            tracing::warn!(%error, "failed to advertise the new addresses");
        }
    }

    Ok(delay)
}

/// Returns the local addresses that route to `targets`, in order of preference. Loopback addresses
/// come last, since other hosts cannot reach them.
fn local_ips(machine: &dyn Host, targets: &[SocketAddr]) -> Vec<IpAddr> {
    let mut found: Vec<_> =
        targets.iter().filter_map(|target| machine.source_towards(*target)).collect();
    found.sort_by_key(IpAddr::is_loopback);
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::{System, system};

    fn addr(text: &str) -> SocketAddr {
        text.parse().expect("valid address")
    }

    #[test]
    fn loopback_is_advertised_only_as_last_resort() {
        let loopback = "127.0.0.1:1";
        assert_eq!(local_ips(&System, &[addr(loopback)]), [IpAddr::from(Ipv4Addr::LOCALHOST)]);
        let external = REMOTE_ADDRS.iter().find_map(|far| System.source_towards(*far));
        let address = AutoAddress::new(
            system(),
            addr("[::]:8301"),
            Vec::new(),
            None,
            vec![loopback.to_owned()],
        );
        let expected = external.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
        assert_eq!(address.detect(false), SocketAddr::new(expected, 0));
    }

    #[test]
    fn ipv4_member_does_not_advertise_ipv6_address() {
        let address =
            AutoAddress::new(system(), addr("0.0.0.0:8301"), Vec::new(), None, Vec::new());
        assert!(address.targets().resolve(false).addrs.iter().all(SocketAddr::is_ipv4));
    }
}
