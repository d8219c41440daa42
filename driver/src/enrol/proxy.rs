//! Selects the HTTP proxy for the CA from `HTTPS_PROXY` and `NO_PROXY`, with the rules of curl and
//! Go.

use super::error::Reason;
use crate::host::Host;
use ipnet::IpNet;
use std::net::IpAddr;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Proxy {
    /// `host:port`.
    pub(super) addr: String,
    /// Header lines for the `CONNECT` request.
    pub(super) headers: String,
}

impl Proxy {
    /// Parses `[http://][USER:PASSWORD@]HOST[:PORT][/]`.
    fn parse(url: &str) -> Option<Self> {
        let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
        let (user, host) = rest.rsplit_once('@').unwrap_or(("", rest));
        if !scheme.eq_ignore_ascii_case("http") {
            return None;
        }

        let host = host.trim_end_matches('/');
        let has_port = host.contains(':') && !host.ends_with(']');
        let addr = if has_port { host.to_owned() } else { format!("{host}:80") };
        let (host, port) = addr.rsplit_once(':')?;
        if host.is_empty() || port.parse::<u16>().is_err() {
            return None;
        }

        let credentials: Vec<u8> = percent_encoding::percent_decode_str(user).collect();
        let headers = if credentials.is_empty() {
            String::new()
        } else {
            let encoded = data_encoding::BASE64.encode(&credentials);
            format!("Proxy-Authorization: Basic {encoded}\r\n")
        };
        Some(Self { addr, headers })
    }
}

/// Returns the proxy through which to reach `ca` (`host:port`), if any.
pub(super) fn from_env(host: &dyn Host, ca: &str) -> Result<Option<Proxy>, Reason> {
    let Some(url) = variable(host, "HTTPS_PROXY") else { return Ok(None) };
    if is_excluded(ca, &variable(host, "NO_PROXY").unwrap_or_default()) {
        return Ok(None);
    }

    Proxy::parse(&url).map(Some).ok_or(Reason::Proxy)
}

/// Reads an environment variable, or its lower-case form if it is unset or empty.
fn variable(host: &dyn Host, name: &str) -> Option<String> {
    let names = [name.to_owned(), name.to_ascii_lowercase()];
    names.iter().find_map(|name| host.var(name).filter(|value| !value.is_empty()))
}

/// Returns `true` if `ca` is on this machine or matches an entry of `no_proxy`.
fn is_excluded(ca: &str, no_proxy: &str) -> bool {
    let host = ca.rsplit_once(':').map_or(ca, |(host, _)| host);
    let host = host.trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase();
    let ip = host.parse::<IpAddr>().ok();

    let is_local = host == "localhost" || ip.is_some_and(|ip| ip.to_canonical().is_loopback());
    if is_local {
        return true;
    }

    no_proxy.split([',', ' ']).any(|entry| {
        if entry == "*" || entry.eq_ignore_ascii_case(ca) {
            return true;
        }
        match ip {
            Some(ip) => matches_ip(entry, ip),
            None => matches_domain(entry, &host),
        }
    })
}

/// Returns `true` if an entry of `NO_PROXY` is `ip`, or a range that contains it.
fn matches_ip(entry: &str, ip: IpAddr) -> bool {
    match entry.parse::<IpNet>() {
        Ok(range) => range.contains(&ip),
        Err(_) => entry.trim_matches(['[', ']']).parse() == Ok(ip),
    }
}

/// Returns `true` if an entry of `NO_PROXY` is `host`, or one of its parent domains.
fn matches_domain(entry: &str, host: &str) -> bool {
    let domain = entry.trim_start_matches('*').trim_matches('.').to_ascii_lowercase();
    host == domain || host.ends_with(&format!(".{domain}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxy_url_may_omit_scheme_and_port_and_carry_credentials() {
        let parse =
            |url| Proxy::parse(url).map(|proxy| format!("{} {}", proxy.addr, proxy.headers));
        assert_eq!(parse("proxy:3128").as_deref(), Some("proxy:3128 "));
        assert_eq!(parse("http://[::1]/").as_deref(), Some("[::1]:80 "));
        let expected = "p:1 Proxy-Authorization: Basic YTpiQA==\r\n";
        assert_eq!(parse("http://a:b%40@p:1").as_deref(), Some(expected));
        assert_eq!(
            ["https://p:1", "socks5://p", "http://", "p:port"].map(parse),
            [const { None }; 4]
        );
    }

    #[test]
    fn no_proxy_matches_domains_addresses_and_ranges() {
        let list = "example.com, .internal,10.0.0.0/8,192.0.2.7,fd00::/8,ca:8300";
        for ca in [
            "example.com:1",
            "CA.Example.com.:1",
            "a.internal:1",
            "10.9.9.9:1",
            "192.0.2.7:1",
            "[fd00::1]:1",
            "ca:8300",
        ] {
            assert!(is_excluded(ca, list) && !is_excluded(ca, "") && is_excluded(ca, "*"), "{ca}");
        }
        for ca in ["badexample.com:1", "11.0.0.1:1", "192.0.2.70:1", "ca:8301"] {
            assert!(!is_excluded(ca, list), "{ca}");
        }
        assert!(["localhost:1", "127.0.0.1:1", "[::1]:1"].iter().all(|ca| is_excluded(ca, "")));
    }
}
