//! Service registrations, which have the same form in `ifrit.toml` and in the API.

use super::values::Span;
use axum::http::{Uri, uri::PathAndQuery};
use ifrit_node::ServiceDefinition;
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{Error, MapAccess, Visitor, value::MapAccessDeserializer},
};
use std::{
    collections::BTreeSet,
    fmt,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    ops::RangeInclusive,
    str::FromStr,
    time::Duration,
};
use utoipa::ToSchema;

/// Default interval of a check. With the timeout, it bounds the time to notice a hung service.
const INTERVAL: Duration = Duration::from_secs(1);
/// Default timeout of a check.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Valid intervals, timeouts and TTLs. A shorter interval would be a busy loop.
const DURATIONS: RangeInclusive<Duration> = Duration::from_millis(50)..=Duration::from_secs(86_400);

/// A service, apart from its name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Registration {
    /// The port at which the service listens, on the agent's advertised address.
    #[schema(minimum = 1, maximum = 65535)]
    pub(crate) port: u16,
    /// Words of letters, digits, `-`, `_` and `.`. Other tags require the role `routes`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[schema(value_type = Vec<String>, max_items = 16)]
    pub(crate) tags: BTreeSet<String>,
    /// Without a check, the service is passing for as long as the agent runs.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "table")]
    pub(crate) check: Option<Check>,
}

/// A health check, with exactly one of `http`, `tcp` and `ttl`. Durations have a unit, as in `500ms`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Check {
    /// Passes on a 2xx response to GET. A path on the service's address, or an `http://` URL on
    /// loopback or an advertised IP address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "/health")]
    http: Option<String>,
    /// Passes if a connection is accepted. A port on the advertised address, or `IP:PORT` on
    /// loopback or an advertised address.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "port_or_text")]
    #[schema(schema_with = port_or_text_schema)]
    tcp: Option<String>,
    /// Passes for this long after each report from the application.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ttl: Option<Span>,
    /// Time between two HTTP or TCP checks; 1s by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    interval: Option<Span>,
    /// Timeout of an HTTP or TCP check; 2s by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    timeout: Option<Span>,
}

/// Deserialises a check from a table only. serde would also accept a list of its fields.
fn table<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Check>, D::Error> {
    struct Table;

    impl<'de> Visitor<'de> for Table {
        type Value = Option<Check>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a table with one of http, tcp and ttl")
        }

        fn visit_unit<E>(self) -> Result<Self::Value, E> {
            Ok(None)
        }

        fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
            Check::deserialize(MapAccessDeserializer::new(map)).map(Some)
        }
    }
    from.deserialize_any(Table)
}

fn port_or_text<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    match serde_json::Value::deserialize(from)? {
        serde_json::Value::String(text) => Ok(Some(text)),
        serde_json::Value::Number(port) => Ok(Some(port.to_string())),
        serde_json::Value::Null => Ok(None),
        _ => Err(D::Error::custom("expected a port, or \"IP:PORT\"")),
    }
}

fn port_or_text_schema() -> utoipa::openapi::Object {
    use utoipa::openapi::{ObjectBuilder, Type, schema::SchemaType};
    ObjectBuilder::new()
        .schema_type(SchemaType::from_iter([Type::String, Type::Integer, Type::Null]))
        .description(Some("Passes if a connection to this port or `IP:PORT` is accepted."))
        .build()
}

/// A validated [`Check`].
#[derive(Clone, Debug)]
pub(crate) enum Plan {
    Probe(Probe),
    Ttl(Duration),
}

/// A check that the agent performs.
#[derive(Clone, Debug)]
pub(crate) struct Probe {
    /// `None` stands for the member's first advertised address.
    pub(crate) ip: Option<IpAddr>,
    pub(crate) port: u16,
    /// The path of an HTTP check.
    pub(crate) path: Option<PathAndQuery>,
    pub(crate) interval: Duration,
    pub(crate) timeout: Duration,
}

impl Registration {
    pub(crate) fn definition(&self, name: &str) -> ServiceDefinition {
        let mut definition = ServiceDefinition::new(name, self.port);
        definition.tags.clone_from(&self.tags);
        definition
    }

    /// Validates the check, if there is one.
    pub(crate) fn plan(&self) -> Result<Option<Plan>, String> {
        let Some(Check { http, tcp, ttl, interval, timeout }) = &self.check else {
            return Ok(None);
        };
        if [ttl, interval, timeout].into_iter().flatten().any(|span| !DURATIONS.contains(&span.0)) {
            return Err("check: ttl, interval and timeout must be between 50ms and 24h".into());
        }
        let (ip, port, path) = match (http, tcp, ttl) {
            (Some(url), None, None) => parse_url(url, self.port).ok_or(
                "check.http: expected a path such as /health, or an http:// URL with an IP address of this host, such as http://127.0.0.1:8080/health",
            )?,
            (None, Some(addr), None) => {
                let on_host = addr.parse().map(|addr: SocketAddr| (Some(addr.ip()), addr.port(), None));
                let target = on_host.ok().or_else(|| Some((None, addr.parse().ok()?, None)));
                target.filter(|(_, port, _)| *port != 0).ok_or("check.tcp: expected a port, or an address such as 127.0.0.1:8080")?
            }
            (None, None, Some(ttl)) if interval.or(*timeout).is_none() => return Ok(Some(Plan::Ttl(ttl.0))),
            (None, None, Some(_)) => return Err("check: a ttl check has no interval or timeout".into()),
            _ => return Err("check: set exactly one of http, tcp and ttl".into()),
        };
        let (interval, timeout) =
            (interval.map_or(INTERVAL, |span| span.0), timeout.map_or(TIMEOUT, |span| span.0));
        Ok(Some(Plan::Probe(Probe { ip, port, path, interval, timeout })))
    }
}

fn parse_url(text: &str, service_port: u16) -> Option<(Option<IpAddr>, u16, Option<PathAndQuery>)> {
    if text.starts_with('/') {
        return Some((None, service_port, Some(text.parse().ok()?)));
    }
    let url: Uri = text.parse().ok().filter(|url: &Uri| url.scheme_str() == Some("http"))?;
    let ip = match url.host()?.trim_matches(['[', ']']) {
        "localhost" => Ipv4Addr::LOCALHOST.into(),
        ip => ip.parse().ok()?,
    };
    let port = super::values::port_of(&url)?;
    let path = url.path_and_query().map_or("", PathAndQuery::as_str).trim_start_matches('/');
    Some((Some(ip), port, Some(format!("/{path}").parse().ok()?)))
}

/// A `[[service]]` table or a `--service` flag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct ServiceSetting {
    pub(crate) name: String,
    #[serde(flatten)]
    pub(crate) registration: Registration,
}

impl ServiceSetting {
    fn new(name: String, registration: Registration) -> Result<Self, String> {
        registration.definition(&name).validate().map_err(|error| error.to_string())?;
        registration.plan()?;
        Ok(Self { name, registration })
    }
}

impl FromStr for ServiceSetting {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (service, path) = text.split_at(text.find('/').unwrap_or(text.len()));
        let parts =
            service.split_once(':').and_then(|(name, port)| Some((name, port.parse().ok()?)));
        let (name, port): (_, u16) =
            parts.ok_or("expected NAME:PORT or NAME:PORT/PATH, such as web:8080/health")?;
        let check = match path {
            "" => Check { tcp: Some(port.to_string()), ..Check::default() },
            path => Check { http: Some(path.to_owned()), ..Check::default() },
        };
        Self::new(name.to_owned(), Registration { port, tags: BTreeSet::new(), check: Some(check) })
    }
}

impl<'de> Deserialize<'de> for ServiceSetting {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(SettingVisitor)
    }
}

struct SettingVisitor;

impl<'de> Visitor<'de> for SettingVisitor {
    type Value = ServiceSetting;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a [[service]] table with a name and a port")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<ServiceSetting, E> {
        text.parse().map_err(E::custom)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<ServiceSetting, A::Error> {
        // `flatten` would accept unknown keys.
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Table {
            name: String,
            port: u16,
            #[serde(default)]
            tags: BTreeSet<String>,
            #[serde(default, deserialize_with = "table")]
            check: Option<Check>,
        }
        let Table { name, port, tags, check } =
            Table::deserialize(MapAccessDeserializer::new(map))?;
        ServiceSetting::new(name, Registration { port, tags, check }).map_err(A::Error::custom)
    }
}
