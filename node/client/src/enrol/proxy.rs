//! Selects the HTTP proxy for the CA from `HTTPS_PROXY` and `NO_PROXY`, with the rules of curl and
//! Go.

use super::error::EnrolError;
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
        let host = host.trim_end_matches('/');
        let has_port = host.contains(':') && !host.ends_with(']');
        let addr = if has_port { host.to_owned() } else { format!("{host}:80") };
        let user = data_encoding::BASE64
            .encode(&Vec::from_iter(percent_encoding::percent_decode_str(user)));
        let headers =
            if user.is_empty() { user } else { format!("Proxy-Authorization: Basic {user}\r\n") };
        let is_valid = addr
            .rsplit_once(':')
            .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok());
        (is_valid && scheme.eq_ignore_ascii_case("http")).then_some(Self { addr, headers })
    }
}

/// Returns the proxy through which to reach `ca` (`host:port`), if any.
pub(super) fn from_env(ca: &str) -> Result<Option<Proxy>, EnrolError> {
    let variable = |name: &str| {
        let names = [name.to_owned(), name.to_ascii_lowercase()];
        names.iter().find_map(|name| std::env::var(name).ok().filter(|value| !value.is_empty()))
    };
    let is_excluded = || is_excluded(ca, &variable("NO_PROXY").unwrap_or_default());
    let Some(url) = variable("HTTPS_PROXY").filter(|_| !is_excluded()) else { return Ok(None) };
    Proxy::parse(&url).map(Some).ok_or(EnrolError::Proxy)
}

/// Returns `true` if `ca` is on this machine or matches an entry of `no_proxy`.
fn is_excluded(ca: &str, no_proxy: &str) -> bool {
    let host = ca.rsplit_once(':').map_or(ca, |(host, _)| host);
    let host = host.trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase();
    let ip = host.parse::<IpAddr>().ok();
    let matches = |entry: &str| match (entry.parse::<IpNet>(), ip) {
        _ if entry == "*" || entry.eq_ignore_ascii_case(ca) => true,
        (Ok(range), Some(ip)) => range.contains(&ip),
        (_, Some(ip)) => entry.trim_matches(['[', ']']).parse() == Ok(ip),
        (_, None) => {
            let domain = entry.trim_start_matches('*').trim_matches('.').to_ascii_lowercase();
            host == domain || host.ends_with(&format!(".{domain}"))
        }
    };
    host == "localhost"
        || ip.is_some_and(|ip| ip.to_canonical().is_loopback())
        || no_proxy.split([',', ' ']).any(matches)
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
