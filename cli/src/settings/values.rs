//! Value types that have the same text form in flags, environment variables and the config file.

use super::tags::{Name, Tag};
use axum::http::Uri;
use clap::ValueEnum;
pub(crate) use ifrit_driver::duration::parse_duration;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use std::{
    fmt,
    net::{Ipv4Addr, SocketAddr},
    str::FromStr,
    time::Duration,
};
use tracing_subscriber::{EnvFilter, filter::LevelFilter};

/// Implements the traits that clap and serde need, given a parser, an error message and a
/// formatter.
macro_rules! text_value {
    ($kind:ty, $read:expr, $expected:literal, $write:expr) => {
        impl FromStr for $kind {
            type Err = &'static str;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                let read: fn(&str) -> Option<Self> = $read;
                read(text).ok_or($expected)
            }
        }

        impl fmt::Display for $kind {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                let write: fn(&Self) -> String = $write;
                f.write_str(&write(self))
            }
        }

        impl Serialize for $kind {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                to.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $kind {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                let text = match toml::Value::deserialize(from)? {
                    toml::Value::String(text) => text,
                    // Ports and sizes may be written as TOML integers.
                    other => other.to_string(),
                };
                text.parse().map_err(D::Error::custom)
            }
        }
    };
}

/// A duration, written with a unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span(pub(crate) Duration);
text_value!(
    Span,
    |text| parse_duration(text).ok().map(Span),
    "expected a duration such as 500ms, 5s or 2m, with the unit in lower case",
    |span| humantime::format_duration(span.0).to_string()
);

impl utoipa::PartialSchema for Span {
    fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::Schema> {
        let text = utoipa::openapi::ObjectBuilder::new().schema_type(utoipa::openapi::Type::String);
        text.description(Some("A duration with a unit, such as `500ms`, `5s` or `2m`."))
            .pattern(Some("^(0|([0-9]{1,6}(ms|s|m|h)){1,3})$"))
            .examples(["5s"])
            .into()
    }
}

impl utoipa::ToSchema for Span {}

/// Parses a socket address. Unlike the standard library's error, the message states the expected
/// format.
pub(super) fn ip_port(text: &str) -> Result<SocketAddr, &'static str> {
    text.parse().map_err(|_| "expected an IP address and a port, such as 192.0.2.7:8301")
}

/// A `host:port` pair, where the host is a name or an IP address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HostPort(pub(crate) String);
text_value!(
    HostPort,
    |text| {
        let text = text.trim();
        let (host, port) = text.rsplit_once(':')?;
        let port: u16 = port.parse().ok()?;

        let is_host = text.parse::<SocketAddr>().is_ok()
            || host.parse().is_ok_and(|HostName(name)| name == host);
        (is_host && port > 0).then(|| HostPort(text.to_owned()))
    },
    "expected HOST:PORT, with an IPv6 address in brackets",
    |addr| addr.0.clone()
);

/// The UDP port on which an agent listens by default.
pub(crate) const DEFAULT_PORT: u16 = 8301;

/// Like [`HostPort`], but the port defaults to [`DEFAULT_PORT`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SeedAddr(pub(crate) String);
text_value!(
    SeedAddr,
    |text| {
        let addr = text.parse().or_else(|_| format!("{}:{DEFAULT_PORT}", text.trim()).parse());
        addr.ok().map(|HostPort(addr)| SeedAddr(addr))
    },
    "expected HOST:PORT or HOST, with an IPv6 address in brackets",
    |addr| addr.0.clone()
);

/// A host name without a port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HostName(pub(crate) String);
text_value!(
    HostName,
    |text| {
        let text = text.trim();
        let is_allowed = |c: u8| c.is_ascii_alphanumeric() || b"-_.".contains(&c);

        // A resolver reads `8301` and `10.0.1` as addresses.
        let is_numeric = text.bytes().all(|c| c.is_ascii_digit() || c == b'.');
        let is_valid = if is_numeric {
            text.parse::<std::net::Ipv4Addr>().is_ok()
        } else {
            text.bytes().all(is_allowed)
        };
        is_valid.then(|| HostName(text.to_owned()))
    },
    "expected a host name without a port, such as node1.example",
    |name| name.0.clone()
);

/// A DNS name in lower case, without a trailing dot. It is short enough to have subdomains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Domain(pub(crate) String);
text_value!(
    Domain,
    |text| {
        let HostName(name) = text.trim_end_matches('.').parse().ok()?;
        let is_valid = name.len() < 64 && !name.split('.').any(str::is_empty);
        is_valid.then(|| Domain(name.to_ascii_lowercase()))
    },
    "expected a DNS name of up to 63 characters",
    |name| name.0.clone()
);

/// Listen address of an HTTP server. A bare port binds to loopback.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Endpoint(pub(crate) SocketAddr);
text_value!(
    Endpoint,
    |text| {
        let local = text.parse().map(|port: u16| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        local.ok().or_else(|| text.parse().ok()).map(Endpoint)
    },
    "expected a port such as 8390, or an address such as 192.0.2.7:8390",
    |endpoint| endpoint.0.to_string()
);

/// An `http://` URL. Its query may be a secret, and is redacted when it is printed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HttpUrl(pub(crate) Uri);
text_value!(
    HttpUrl,
    |text| {
        let url: Uri = text.parse().ok()?;
        (url.scheme_str() == Some("http") && port_of(&url).is_some()).then_some(HttpUrl(url))
    },
    "expected an http:// URL without credentials, such as http://127.0.0.1:9000",
    |url| match url.0.to_string().split_once('?') {
        Some((public, _)) => format!("{public}?{}", Secret::REDACTED),
        None => url.0.to_string(),
    }
);

/// Returns the port of an `http://` URL, or `None` if it is invalid or the URL has credentials.
pub(crate) fn port_of(url: &Uri) -> Option<u16> {
    let authority = url.authority()?.as_str();
    let host = url.host().filter(|host| !host.is_empty())?;

    // Credentials would precede the host.
    match authority.strip_prefix(host)? {
        "" => Some(80),
        port => port.strip_prefix(':')?.parse().ok().filter(|port| *port != 0),
    }
}

/// File permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mode(pub(crate) u32);
text_value!(
    Mode,
    |text| u32::from_str_radix(text, 8).ok().filter(|mode| (mode & !0o177) == 0o600).map(Mode),
    "expected octal permissions that let the owner read and write, such as \"0660\"",
    |mode| format!("{:04o}", mode.0)
);

/// A validated log filter, in `RUST_LOG` syntax. A target needs a level, because `EnvFilter` would take
/// a misspelt level for a target, and log nothing else.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogFilter(String);
text_value!(
    LogFilter,
    |text| {
        let directives = text.split(',').map(str::trim).filter(|it| !it.is_empty());
        let directives = Vec::from_iter(directives);
        let has_level = |it: &&str| it.contains('=') || it.parse::<LevelFilter>().is_ok();

        let text = if directives.is_empty() { "info".to_owned() } else { directives.join(",") };
        let is_valid = directives.iter().all(has_level) && EnvFilter::try_new(&text).is_ok();
        is_valid.then_some(LogFilter(text))
    },
    "expected error, warn, info, debug or trace, or a list such as warn,ifrit=debug",
    |filter| filter.0.clone()
);

impl LogFilter {
    /// Builds the filter. Other targets default to warnings, so that a misspelt one hides none.
    /// `quinn_proto` defaults to errors only: it warns about every malformed packet, which would let
    /// any unknown peer flood the log.
    pub(crate) fn filter(&self) -> EnvFilter {
        EnvFilter::new(format!("warn,quinn_proto=error,{}", self.0))
    }
}

/// A secret string that is redacted whenever it is printed.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Secret(pub(crate) String);
text_value!(Secret, |text| Some(Secret(text.to_owned())), "", |_| Secret::REDACTED.to_owned());

impl Secret {
    /// Placeholder printed instead of the secret.
    pub(crate) const REDACTED: &'static str = "(secret)";
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Self::REDACTED)
    }
}

text_value!(
    Name,
    Name::new,
    "expected at most 64 ASCII letters, digits, `-`, `_` and `.`, not starting with the id prefix `m-`",
    |name| name.as_str().to_owned()
);
text_value!(
    Tag,
    Tag::new,
    "expected KEY=VALUE of at most 512 bytes, where KEY consists of ASCII letters, digits, `-`, `_`, `.` and `/` and is not `name`, and VALUE is one printable word or empty",
    |tag| tag.as_str().to_owned()
);

/// Log output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum LogFormat {
    Text,
    /// One object per line
    Json,
}
