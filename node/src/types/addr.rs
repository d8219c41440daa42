//! Which host an IP address belongs to.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// The address itself for IPv4. For IPv6 its first 64 bits, because a host usually has all addresses with
/// them.
pub fn host_of(ip: IpAddr) -> IpAddr {
    match ip.to_canonical() {
        IpAddr::V4(ip) => ip.into(),
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
    }
}

/// `0.0.0.0` and `[::]`, at which a member on all interfaces listens, stand for this machine.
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
    fn one_host_has_a_64th_of_ipv6_and_one_address_of_ipv4() {
        let of = |text: &str| host_of(text.parse().expect("an address"));
        assert_eq!(of("2001:db8:0:1::1"), of("2001:db8:0:1:ffff::2"));
        assert_ne!(of("2001:db8:0:1::1"), of("2001:db8:0:2::1"));
        assert_ne!(of("192.0.2.1"), of("192.0.2.2"));
        assert_eq!(of("192.0.2.1"), of("::ffff:192.0.2.1"));
    }

    #[test]
    fn all_interfaces_are_dialled_on_this_machine() {
        let of = |text: &str| dialable(text.parse().expect("an address")).to_string();
        assert_eq!(
            [of("0.0.0.0:7"), of("[::]:7"), of("192.0.2.1:7")],
            ["127.0.0.1:7", "[::1]:7", "192.0.2.1:7"]
        );
    }
}
