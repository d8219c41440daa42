//! Service registrations, which have the same form in `ifrit.toml` and in the API.

use super::values::{Span, port_of};
use axum::http::{Method, Uri};
use ifrit_driver::service::ServiceDefinition;
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{Error, MapAccess, Visitor, value::MapAccessDeserializer},
};
use std::{
    collections::BTreeSet, fmt, net::IpAddr, num::NonZeroU8, ops::RangeInclusive, str::FromStr,
    time::Duration,
};
use utoipa::ToSchema;

/// Default interval of a check. With the timeout, it bounds the time to notice a hung service.
const INTERVAL: Duration = Duration::from_secs(1);
/// Default timeout of a check.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Default failure threshold, as in Kubernetes and HAProxy. With one, a short fault of a shared
/// database would remove every instance.
const FAILURES: u8 = 3;
/// Valid intervals, timeouts and TTLs. A shorter interval would be a busy loop.
const DURATIONS: RangeInclusive<Duration> = Duration::from_millis(50)..=Duration::from_secs(86_400);

/// An instance, apart from its name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Registration {
    /// The port at which the service listens. With the name, it identifies the instance.
    #[schema(minimum = 1, maximum = 65535)]
    pub(crate) port: u16,
    /// One of the agent's advertised IP addresses, or a list with one per family; by default the
    /// first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) address: Option<Address>,
    /// Words of letters, digits, `-`, `_` and `.`. Other tags require the role `routes`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[schema(value_type = Vec<String>, max_items = 16)]
    pub(crate) tags: BTreeSet<String>,
    /// Without a check, the service is passing for as long as the agent runs.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "table")]
    pub(crate) check: Option<Check>,
}

/// The IP addresses of an instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(
    untagged,
    expecting = "address: expected an IP address that this agent advertises, or one per family in a list; omit it to use the first"
)]
pub(crate) enum Address {
    #[schema(value_type = String)]
    One(IpAddr),
    #[schema(value_type = Vec<String>)]
    Several(Vec<IpAddr>),
}

/// A health check, with exactly one of `http`, `tcp` and `ttl`. Durations have a unit, as in
/// `500ms`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Check {
    /// Passes on 2xx or 429, after following redirects. A path on the instance's address, or an
    /// `http://` or `https://` URL on this host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "/health")]
    http: Option<String>,
    /// Passes if a connection is accepted. A port on the instance's address, or `HOST:PORT` on this
    /// host.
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
    /// Consecutive failures that make a passing instance critical; 3 by default. A refused
    /// connection counts at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u8>, minimum = 1, maximum = 255)]
    failures: Option<NonZeroU8>,
    /// `GET`, which is the default, or `HEAD`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    method: Option<String>,
    /// The name to expect in the server's certificate, instead of the URL's host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tls_server_name: Option<String>,
    /// Accept any certificate, instead of those that this host trusts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    tls_skip_verify: bool,
    /// A label for the operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    /// A label for the operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    name: Option<String>,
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
        _ => Err(D::Error::custom("expected a port, or \"HOST:PORT\"")),
    }
}

fn port_or_text_schema() -> utoipa::openapi::Object {
    use utoipa::openapi::{ObjectBuilder, Type, schema::SchemaType};
    ObjectBuilder::new()
        .schema_type(SchemaType::from_iter([Type::String, Type::Integer, Type::Null]))
        .description(Some("Passes if a connection to this port or `HOST:PORT` is accepted."))
        .build()
}

/// A validated [`Check`].
#[derive(Clone, Debug)]
pub(crate) enum Plan {
    Probe(Box<HealthProbe>),
    Ttl(Duration),
}

/// A check that the agent performs.
#[derive(Clone, Debug)]
pub(crate) struct HealthProbe {
    pub(crate) target: Target,
    pub(crate) interval: Duration,
    pub(crate) timeout: Duration,
    pub(crate) failures: u8,
    pub(crate) method: Method,
    pub(crate) tls_server_name: Option<String>,
    pub(crate) tls_skip_verify: bool,
}

/// What a check or a redirect points to.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    /// `tcp`, `http` or `https`.
    pub(crate) scheme: &'static str,
    /// The host and optional port as written, or `None` for the instance's addresses.
    pub(crate) authority: Option<String>,
    /// The host without brackets, if there is an authority.
    pub(crate) host: String,
    pub(crate) port: u16,
    /// The path and query, which are empty for `tcp`.
    pub(crate) path: String,
}

impl Target {
    fn on_instance(scheme: &'static str, port: u16, path: &str) -> Self {
        Self { scheme, authority: None, host: String::new(), port, path: path.into() }
    }

    /// Parses an `http://` or `https://` URL.
    pub(crate) fn from_url(text: &str) -> Option<Self> {
        Self::parse(text).filter(|target| target.scheme != "tcp")
    }

    fn parse(text: &str) -> Option<Self> {
        let url: Uri = text.parse().ok()?;
        let scheme =
            ["tcp", "http", "https"].into_iter().find(|scheme| url.scheme_str() == Some(scheme))?;

        let query = url.query().map(|query| format!("?{query}")).unwrap_or_default();
        let port = port_of(&url)?;
        let path = format!("{}{query}", url.path());
        let (port, path) = match (scheme, url.port()) {
            ("tcp", Some(given)) if path == "/" => (given.as_u16(), String::new()),
            ("tcp", _) => return None,
            ("https", None) => (443, path),
            _ => (port, path),
        };

        let host = url.host()?.trim_matches(['[', ']']).to_owned();
        Some(Self { scheme, authority: Some(url.authority()?.to_string()), host, port, path })
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}://{}{}",
            self.scheme,
            self.authority.as_deref().unwrap_or_default(),
            self.path
        )
    }
}

impl Registration {
    pub(crate) fn definition(&self, name: &str) -> ServiceDefinition {
        let mut definition = ServiceDefinition::new(name, self.port);
        definition.tags.clone_from(&self.tags);
        definition.ips = match &self.address {
            Some(Address::One(ip)) => vec![ip.to_canonical()],
            Some(Address::Several(ips)) => ips.iter().map(IpAddr::to_canonical).collect(),
            None => Vec::new(),
        };
        definition
    }

    /// Validates the check, if there is one.
    pub(crate) fn plan(&self) -> Result<Option<Plan>, String> {
        let Some(check @ Check { http, tcp, ttl, interval, timeout, failures, .. }) = &self.check
        else {
            return Ok(None);
        };

        if [ttl, interval, timeout].into_iter().flatten().any(|span| !DURATIONS.contains(&span.0)) {
            return Err("check: ttl, interval and timeout must be between 50ms and 24h".into());
        }

        let target = match (http, tcp, ttl) {
            (Some(path), None, None) if path.starts_with('/') && path.parse::<Uri>().is_ok() => {
                Target::on_instance("http", self.port, path)
            }
            (Some(url), None, None) => Target::from_url(url).ok_or(
                "check.http: expected a path such as /health, or a URL such as http://localhost:8080/health",
            )?,
            (None, Some(addr), None) => match addr.parse() {
                Ok(port @ 1..) => Target::on_instance("tcp", port, ""),
                _ => Target::parse(&format!("tcp://{addr}"))
                    .ok_or("check.tcp: expected a port, or HOST:PORT such as localhost:8080")?,
            },
            (None, None, Some(ttl)) if interval.is_none() && timeout.is_none() && failures.is_none() => {
                return Ok(Some(Plan::Ttl(ttl.0)));
            }
            (None, None, Some(_)) => {
                return Err("check: a ttl check has no interval, timeout or failures".into());
            }
            _ => return Err("check: set exactly one of http, tcp and ttl".into()),
        };

        let method = match check.method.as_deref() {
            None | Some("GET") => Method::GET,
            Some("HEAD") => Method::HEAD,
            Some(_) => return Err("check.method: use GET or HEAD, or report to a ttl check".into()),
        };

        Ok(Some(Plan::Probe(Box::new(HealthProbe {
            target,
            interval: interval.map_or(INTERVAL, |span| span.0),
            timeout: timeout.map_or(TIMEOUT, |span| span.0),
            failures: failures.map_or(FAILURES, NonZeroU8::get),
            method,
            tls_server_name: check.tls_server_name.clone(),
            tls_skip_verify: check.tls_skip_verify,
        }))))
    }
}

/// The keys of Consul's service definitions that Ifrit lacks, and what to do instead.
const ADVICE: &[(&str, &str)] = &[
    ("id name service_id check_id", "remove it: an instance is identified by its name and port"),
    ("failures_before_critical", "write `failures`"),
    ("checks", "write one `check`"),
    ("meta", "use tags, or publish values"),
    ("weights", "remove it: every instance has weight 1"),
    ("token", "remove it: the role in the agent's certificate authorises the service"),
    ("tagged_addresses socket_path", "use `address` and `port`"),
    ("enable_tag_override", "remove it: only this agent can change its tags"),
    ("kind proxy connect", "remove it: there is no service mesh"),
    ("namespace partition locality", "remove it, and use tags or another service name"),
    (
        "args script shell docker_container_id os_service",
        "run the command yourself, and report to a ttl check",
    ),
    ("grpc grpc_use_tls h2ping h2ping_use_tls udp tcp_use_tls", "use a tcp or ttl check"),
    ("header body", "put a host name in the URL, or report to a ttl check"),
    ("disable_redirects", "remove it: redirects are followed, but only on this host"),
    ("alias_node alias_service", "repeat the other service's check"),
    ("status", "remove it: an instance is pending until its first result"),
    ("notes output_max_size", "remove it: a check's output stays on this agent"),
    (
        "success_before_passing failures_before_warning",
        "remove it: the only threshold is `failures`",
    ),
    ("deregister_critical_service_after", "remove it: critical instances get no traffic"),
];

/// Adds advice to serde's error if it rejects one of Consul's keys.
pub(crate) fn advise(error: &str) -> String {
    let Some((prefix, rest)) = error.split_once("unknown field `") else { return error.into() };
    let Some((key, _)) = rest.split_once('`') else { return error.into() };

    // Consul's API spells the same keys in Pascal case.
    let is_key = |known: &str| known.replace('_', "").eq_ignore_ascii_case(&key.replace('_', ""));
    // serde lists the expected keys after the unknown one. A match there is only misspelt.
    let is_expected = error.split('`').skip(2).any(is_key);

    match ADVICE.iter().find(|(keys, _)| keys.split(' ').any(is_key)) {
        Some((_, advice)) if !is_expected => format!("{prefix}unknown field `{key}`; {advice}"),
        _ if key.contains(char::is_uppercase) => format!("{error}; write keys in lower case"),
        _ => error.into(),
    }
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
        let registration =
            Registration { port, address: None, tags: BTreeSet::new(), check: Some(check) };
        Self::new(name.to_owned(), registration)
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
            address: Option<Address>,
            #[serde(default)]
            checks: Vec<Check>,
            #[serde(default)]
            tags: BTreeSet<String>,
            #[serde(default, deserialize_with = "table")]
            check: Option<Check>,
        }

        let Table { name, port, address, mut checks, tags, check } =
            Table::deserialize(MapAccessDeserializer::new(map))?;

        // Consul's `checks` is accepted as long as there is only one check in total.
        let check = check.or_else(|| checks.pop());
        if !checks.is_empty() {
            return Err(A::Error::custom("checks: keep one, and let its endpoint test the rest"));
        }

        ServiceSetting::new(name, Registration { port, address, tags, check })
            .map_err(A::Error::custom)
    }
}
