//! Shared with Ifrit's other crates, which pin this crate's exact version. Exempt from semver.

use crate::host::Host;
use ifrit_node::Node;
use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::{Arc, Mutex},
};

/// The role that permits tags other than plain words. Proxies read such tags as configuration,
/// which can redirect the traffic of any service.
pub const ROUTES_ROLE: &str = "routes";

/// Maximum number of calls queued for the event loop, across all clients. Further callers wait for
/// capacity.
pub const CALLS_MAX: usize = 256;

/// The place where an event loop leaves its node while it waits. Whoever takes the node out must
/// put it back before the loop is polled again.
pub type NodeSlot = Arc<Mutex<Option<Box<Node>>>>;

/// Returns the default address to listen on: `0.0.0.0`, or the dual-stack `[::]` if the host
/// supports IPv6 and has no default route for IPv4.
pub fn all_interfaces(host: &dyn Host) -> IpAddr {
    // This address is reserved for documentation (RFC 5737), so only a default route covers it.
    let has_ipv4 = host.source_towards(([192, 0, 2, 1], 9).into()).is_some();
    let has_ipv6 =
        host.source_towards((Ipv6Addr::LOCALHOST, 9).into()).is_some_and(|ip| ip.is_ipv6());
    if has_ipv6 && !has_ipv4 { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() }
}

/// Replaces an unspecified address (`0.0.0.0` or `[::]`), as used to listen on all interfaces, with
/// the loopback address.
pub fn dialable(mut addr: SocketAddr) -> SocketAddr {
    match addr.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => addr.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(ip) if ip.is_unspecified() => addr.set_ip(Ipv6Addr::LOCALHOST.into()),
        IpAddr::V4(_) | IpAddr::V6(_) => {}
    }
    addr
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unspecified_address_maps_to_loopback() {
        let target = |text: &str| dialable(text.parse().expect("invalid address")).to_string();
        assert_eq!(
            [target("0.0.0.0:7"), target("[::]:7"), target("192.0.2.1:7")],
            ["127.0.0.1:7", "[::1]:7", "192.0.2.1:7"]
        );
    }
}
