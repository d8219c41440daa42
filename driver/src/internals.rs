//! Shared with Ifrit's other crates, which pin this crate's exact version. Exempt from semver.

use ifrit_node::Node;
use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::{Arc, Mutex},
};

/// The role that permits tags other than plain words. Proxies read such tags as configuration, which
/// can redirect the traffic of any service.
pub const ROUTES_ROLE: &str = "routes";

/// Maximum number of calls queued for the event loop, across all clients. Further callers wait for
/// capacity.
pub const CALLS_MAX: usize = 256;

/// The place where an event loop leaves its node while it waits. Whoever takes the node out must put
/// it back before the loop is polled again.
pub type NodeSlot = Arc<Mutex<Option<Box<Node>>>>;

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
