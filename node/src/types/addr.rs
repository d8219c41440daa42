//! IP address helpers.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// Returns the address that identifies the host of `ip`: the address itself for IPv4, or the /64
/// prefix for IPv6, since a host usually controls the entire prefix.
pub fn host_of(ip: IpAddr) -> IpAddr {
    match ip.to_canonical() {
        IpAddr::V4(ip) => ip.into(),
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
    }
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
    fn hosts_are_grouped_by_ipv6_prefix_or_ipv4_address() {
        let host = |text: &str| host_of(text.parse().expect("invalid address"));
        assert_eq!(host("2001:db8:0:1::1"), host("2001:db8:0:1:ffff::2"));
        assert_ne!(host("2001:db8:0:1::1"), host("2001:db8:0:2::1"));
        assert_ne!(host("192.0.2.1"), host("192.0.2.2"));
        assert_eq!(host("192.0.2.1"), host("::ffff:192.0.2.1"));
    }

    #[test]
    fn unspecified_address_maps_to_loopback() {
        let target = |text: &str| dialable(text.parse().expect("invalid address")).to_string();
        assert_eq!(
            [target("0.0.0.0:7"), target("[::]:7"), target("192.0.2.1:7")],
            ["127.0.0.1:7", "[::1]:7", "192.0.2.1:7"]
        );
    }
}
