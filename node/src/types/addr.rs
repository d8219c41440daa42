//! IP address helpers.

use ifrit_core::{ADDRS_MAX, view::View};
use serde::{Deserialize, Serialize};
use std::{
    fmt,
    net::{IpAddr, Ipv6Addr, SocketAddr},
};

/// The addresses of one member: from one to [`ADDRS_MAX`], distinct, and none IPv4-mapped. Displays
/// as a comma-separated list. In JSON, it is an array.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "Vec<SocketAddr>")]
pub struct Contact(Vec<SocketAddr>);

impl Contact {
    /// Returns the contact with the first [`ADDRS_MAX`] addresses, or `None` if there are none.
    pub fn new(addrs: impl IntoIterator<Item = SocketAddr>) -> Option<Self> {
        let mut distinct = Vec::new();
        for addr in addrs.into_iter().take(ADDRS_MAX).map(canonical) {
            if !distinct.contains(&addr) {
                distinct.push(addr);
            }
        }
        (!distinct.is_empty()).then_some(Self(distinct))
    }

    /// Returns the addresses.
    pub fn addrs(&self) -> &[SocketAddr] {
        &self.0
    }
}

impl From<SocketAddr> for Contact {
    fn from(addr: SocketAddr) -> Self {
        Self(vec![canonical(addr)])
    }
}

impl fmt::Display for Contact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.0.iter().map(SocketAddr::to_string)).join(","))
    }
}

impl TryFrom<Vec<SocketAddr>> for Contact {
    type Error = &'static str;

    fn try_from(addrs: Vec<SocketAddr>) -> Result<Self, Self::Error> {
        Self::new(addrs).ok_or("the list of addresses is empty")
    }
}

/// Converts an IPv4-mapped address, which an IPv4 socket cannot dial, to IPv4.
pub fn canonical(mut addr: SocketAddr) -> SocketAddr {
    addr.set_ip(addr.ip().to_canonical());
    addr
}

/// Returns the address that identifies the host of `ip`: the address itself for IPv4, or the /64
/// prefix for IPv6, since a host usually controls the entire prefix.
pub fn host_of(ip: IpAddr) -> IpAddr {
    match ip.to_canonical() {
        IpAddr::V4(ip) => ip.into(),
        IpAddr::V6(ip) => Ipv6Addr::from_bits((ip.to_bits() >> 64) << 64).into(),
    }
}

/// Returns the local member's advertised addresses.
pub fn own_addrs(view: &View<'_>) -> Vec<SocketAddr> {
    view.member(&view.me()).map(|me| me.addrs).unwrap_or_default()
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
    fn contact_is_canonical_and_never_empty() {
        let parse = |json| serde_json::from_str::<Contact>(json).map(|it| it.to_string()).ok();
        assert_eq!(parse(r#"["[::ffff:10.0.0.1]:7"]"#).as_deref(), Some("10.0.0.1:7"));
        let list = r#"["[::1]:7", "10.0.0.1:7", "[::ffff:10.0.0.1]:7"]"#;
        assert_eq!(parse(list).as_deref(), Some("[::1]:7,10.0.0.1:7"));
        assert_eq!(parse("[]"), None);
    }
}
