//! The part of Consul's read API that Traefik, Prometheus and client libraries use for discovery.
//!
//! Each instance has one check, which combines its health with its member's. Clients depend on
//! fields that look redundant: Prometheus panics without `Node`, Traefik needs `Node.ID`, and both
//! take an instance without `Checks` for healthy.

use super::{
    catalog::select,
    state::{Agent, Shared},
};
use crate::{
    http::{
        ApiError,
        extract::{Params, Segment},
        server::Connection,
        token::{Token, bearer},
    },
    output::hex,
    settings::values::parse_duration,
};
use axum::{
    Extension, Json, Router,
    extract::{FromRequestParts, Request, State},
    http::{Method, StatusCode, Uri, request::Parts},
    middleware::{Next, from_fn_with_state},
    response::{IntoResponse, Response},
    routing::get,
};
use ifrit::{
    MemberId,
    discovery::{Catalog, Health, Instance},
};
use serde::Serialize;
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    net::{IpAddr, SocketAddr},
    sync::{Arc, LazyLock},
    time::Duration,
};

/// Returns the API. With `token`, every request must present it.
pub(crate) fn router(shared: Shared, token: Option<Token>) -> Router {
    let router = Router::new()
        .route("/v1/agent/self", get(agent))
        .route("/v1/status/leader", get(leader))
        .route("/v1/catalog/services", get(services))
        .route("/v1/catalog/nodes", get(nodes))
        .route("/v1/catalog/service/{name}", get(catalog_service))
        .route("/v1/health/service/{name}", get(health_service))
        .route("/v1/health/checks/{name}", get(health_checks))
        .route("/v1/health/state/{state}", get(health_state))
        .fallback(unsupported)
        .method_not_allowed_fallback(unsupported)
        .with_state(shared);

    match token {
        Some(token) => router.layer(from_fn_with_state(Arc::new(token), authorise)),
        None => router,
    }
}

/// Responds with 400. Consul's clients would take 404 for an absent key, and would retry after 5xx.
async fn unsupported(method: Method, uri: Uri) -> ApiError {
    ApiError::bad_request(format!(
        "{method} {} is not supported: Ifrit serves only Consul's service lookups. Register services through the agent's own API",
        uri.path()
    ))
}

async fn authorise(
    State(token): State<Arc<Token>>,
    Params(query): Params<BTreeMap<String, String>>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let headers = request.headers();
    let given = headers
        .get("x-consul-token")
        .and_then(|token| token.to_str().ok())
        .or_else(|| bearer(headers))
        .or_else(|| query.get("token").map(String::as_str));

    if !token.matches(given.unwrap_or_default()) {
        let message = "missing or invalid token: send the agent's read token as X-Consul-Token";
        return Err(ApiError::new(StatusCode::FORBIDDEN, message));
    }
    Ok(next.run(request).await)
}

/// The query parameters of a lookup.
struct Lookup {
    shared: Shared,
    connection: Connection,
    is_near: bool,
    index: Option<u64>,
    wait: Option<Duration>,
    only_passing: bool,
    tags: Vec<String>,
}

impl FromRequestParts<Shared> for Lookup {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, shared: &Shared) -> Result<Self, ApiError> {
        let Params::<Vec<(String, String)>>(pairs) =
            Params::from_request_parts(parts, shared).await?;
        let Extension(connection) =
            Extension::from_request_parts(parts, shared).await.map_err(anyhow::Error::from)?;

        let mut lookup = Self {
            connection,
            is_near: false,
            shared: shared.clone(),
            index: None,
            wait: None,
            only_passing: false,
            tags: Vec::new(),
        };
        for (name, value) in pairs {
            let invalid =
                |expected| ApiError::bad_request(format!("invalid {name}: expected {expected}"));
            match (name.as_str(), value.to_ascii_lowercase().as_str()) {
                ("passing", "" | "1" | "t" | "true") => lookup.only_passing = true,
                ("passing", "0" | "f" | "false") => lookup.only_passing = false,
                ("passing", _) => return Err(invalid("true or false")),
                // These cannot change which instances are returned.
                (_, "")
                | ("stale" | "max_stale" | "consistent" | "cached" | "pretty" | "token", _) => {}
                ("dc" | "datacenter", name) if name == &*shared.datacenter => {}
                ("dc" | "datacenter", _) => {
                    return Err(ApiError::bad_request(format!(
                        "{name}={value} is not supported: this agent has `datacenter = {:?}`",
                        shared.datacenter
                    )));
                }
                ("near", _) => lookup.is_near = true,
                ("index", index) => {
                    lookup.index = Some(index.parse().map_err(|_| invalid("a number"))?)
                }
                ("wait", wait) => {
                    let wait =
                        parse_duration(wait).map_err(|_| invalid("a duration such as 30s"))?;
                    // Consul treats zero as the default.
                    lookup.wait = Some(wait).filter(|wait| !wait.is_zero());
                }
                ("tag", _) => lookup.tags.push(value),
                // Ignoring a parameter such as `filter` would return the wrong instances.
                _ => {
                    return Err(ApiError::bad_request(format!(
                        "{name}={value} is not supported: select instances with `tag` and `passing`"
                    )));
                }
            }
        }
        Ok(lookup)
    }
}

impl Lookup {
    fn has_tags(&self, instance: &Instance) -> bool {
        self.tags
            .iter()
            .all(|wanted| instance.tags.iter().any(|tag| tag.eq_ignore_ascii_case(wanted)))
    }

    /// Blocks as requested, then responds with the result of `body`.
    async fn respond(
        &self,
        service: Option<&str>,
        body: impl FnOnce(&Catalog, u64) -> Response,
    ) -> Result<Response, ApiError> {
        let (catalog, index) =
            self.shared.catalog.lookup(service, self.index, self.wait, &self.connection).await?;
        let headers = [
            ("x-consul-knownleader", "true"),
            ("x-consul-lastcontact", "0"),
            ("x-consul-effective-consistency", "stale"),
        ];
        Ok(([("x-consul-index", index)], headers, body(&catalog, index)).into_response())
    }

    /// Responds with the matching instances of a service, or of all services.
    async fn entries(
        &self,
        name: Option<&str>,
        body: impl FnOnce(Vec<Entry<'_>>) -> Response,
    ) -> Result<Response, ApiError> {
        // Consul's names are case-insensitive.
        let name = name.map(str::to_ascii_lowercase);

        let response = |catalog: &Catalog, index| {
            let mut found = select(catalog, name.as_deref(), |instance| self.has_tags(instance));
            // Consul has no state for an instance that is neither healthy nor failed.
            found.retain(|instance| {
                instance.health != Health::Pending && (!self.only_passing || instance.is_passing())
            });

            if self.is_near
                && let Some(agent) = self.shared.running.get()
            {
                // There are no coordinates, so this agent comes first. Each agent has its own order
                // for the rest, which spreads the clients.
                let me = agent.client.id();
                let hasher = BuildHasherDefault::<DefaultHasher>::new();
                found.sort_by_key(|instance| {
                    (instance.member != me, hasher.hash_one((me, instance.member)))
                });
            }

            let entries = found
                .into_iter()
                .map(|instance| Entry::new(instance, &self.shared.datacenter, index));
            body(entries.collect())
        };
        self.respond(name.as_deref(), response).await
    }

    /// Drops `passing` and `tag`, for the endpoints on which Consul ignores them.
    fn unfiltered(self) -> Self {
        Self { only_passing: false, tags: Vec::new(), ..self }
    }
}

fn list<T: Serialize>(rows: impl IntoIterator<Item = T>) -> Response {
    Json(Vec::from_iter(rows)).into_response()
}

/// An empty JSON object.
#[derive(Serialize)]
struct Empty {}

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Indexes {
    create_index: u64,
    modify_index: u64,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Node<'a> {
    #[serde(rename = "ID")]
    id: String,
    node: &'a str,
    address: IpAddr,
    datacenter: &'a str,
    tagged_addresses: BTreeMap<&'static str, IpAddr>,
    meta: Empty,
    #[serde(flatten)]
    indexes: Indexes,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Service<'a> {
    #[serde(rename = "ID")]
    id: String,
    service: &'a str,
    tags: &'a BTreeSet<String>,
    address: IpAddr,
    port: u16,
    #[serde(flatten)]
    defaults: &'static Value,
    #[serde(flatten)]
    indexes: Indexes,
}

/// The fields of a service that always have Consul's defaults.
static DEFAULTS: LazyLock<Value> = LazyLock::new(|| {
    json!({
        "Meta": {}, "Weights": { "Passing": 1, "Warning": 1 }, "EnableTagOverride": false,
        "Proxy": { "MeshGateway": {}, "Expose": {} }, "Connect": {},
    })
});

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Check<'a> {
    node: &'a str,
    #[serde(rename = "CheckID")]
    check_id: String,
    name: String,
    status: &'static str,
    notes: &'static str,
    output: String,
    #[serde(rename = "ServiceID")]
    service_id: String,
    service_name: &'a str,
    service_tags: &'a BTreeSet<String>,
    r#type: &'static str,
    definition: Empty,
    #[serde(flatten)]
    indexes: Indexes,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Entry<'a> {
    node: Node<'a>,
    service: Service<'a>,
    checks: [Check<'a>; 1],
}

impl<'a> Entry<'a> {
    fn new(instance: &'a Instance, datacenter: &'a str, index: u64) -> Self {
        let Instance { service, node, tags, .. } = instance;
        let address = instance.addr().ip();
        let port = instance.addr().port();
        let indexes = Indexes { create_index: 1, modify_index: index };
        // Proxies normalise punctuation in names, so only the full id keeps instances apart.
        let id = format!("{service}-{}", instance.member);

        let check = Check {
            node,
            check_id: format!("service:{id}"),
            name: format!("Service '{service}' check"),
            status: if instance.is_passing() { "passing" } else { "critical" },
            notes: "",
            // Traefik reloads only if a check or a list of tags differs, so a new address must
            // show here.
            output: format!("{} at {}", instance.health, instance.addr()),
            service_id: id.clone(),
            service_name: service,
            service_tags: tags,
            r#type: "ttl",
            definition: Empty {},
            indexes,
        };

        let mut tagged_addresses = BTreeMap::from([("lan", address), ("wan", address)]);
        for ip in instance.addrs.iter().map(SocketAddr::ip) {
            let keys =
                if ip.is_ipv4() { ["lan_ipv4", "wan_ipv4"] } else { ["lan_ipv6", "wan_ipv6"] };
            tagged_addresses.extend(keys.map(|key| (key, ip)));
        }

        let service = Service { id, service, tags, address, port, defaults: &DEFAULTS, indexes };
        let node = Node {
            id: node_id(instance.member),
            node,
            address,
            datacenter,
            tagged_addresses,
            meta: Empty {},
            indexes,
        };
        Self { node, service, checks: [check] }
    }
}

/// Formats the first half of a member's id as a UUID.
fn node_id(member: MemberId) -> String {
    [0..4, 4..6, 6..8, 8..10, 10..16].map(|part| hex(&member.0[part])).join("-")
}

async fn agent(agent: Agent, State(shared): State<Shared>) -> Response {
    let config = json!({
        "Datacenter": *shared.datacenter,
        "NodeName": agent.node_name,
        "NodeID": node_id(agent.client.id()),
    });
    Json(json!({ "Config": config })).into_response()
}

/// Clients use this as a readiness probe. Every agent answers for itself.
async fn leader(agent: Agent, lookup: Lookup) -> Result<Response, ApiError> {
    let bound = agent.client.local_addr();
    let addr = |catalog: &Catalog| catalog.local_ip().map_or(bound, |ip| (ip, bound.port()).into());
    lookup.respond(None, |catalog, _| Json(addr(catalog)).into_response()).await
}

async fn services(lookup: Lookup) -> Result<Response, ApiError> {
    let body = |catalog: &Catalog, _| {
        let services = BTreeMap::from_iter(catalog.names().map(|name| (name, catalog.tags(name))));
        Json(services).into_response()
    };
    lookup.respond(None, body).await
}

/// Lists only the members that offer a service.
async fn nodes(lookup: Lookup) -> Result<Response, ApiError> {
    let body = |found: Vec<Entry<'_>>| {
        let mut seen = BTreeSet::new();
        let nodes = found.into_iter().map(|entry| entry.node);
        list(nodes.filter(|node| seen.insert(node.id.clone())))
    };
    lookup.unfiltered().entries(None, body).await
}

async fn catalog_service(Segment(name): Segment, lookup: Lookup) -> Result<Response, ApiError> {
    let row = |Entry { node, service, .. }: Entry<'_>| {
        let mut row = json!({
            "ID": node.id, "Node": node.node, "Address": node.address, "Datacenter": node.datacenter,
            "TaggedAddresses": node.tagged_addresses, "NodeMeta": {}, "ServiceKind": "",
            "ServiceID": service.id, "ServiceName": service.service, "ServiceTags": service.tags,
            "ServiceAddress": service.address, "ServicePort": service.port,
            "CreateIndex": node.indexes.create_index, "ModifyIndex": node.indexes.modify_index,
        });
        for (key, value) in DEFAULTS.as_object().into_iter().flatten() {
            row[format!("Service{key}")] = value.clone();
        }
        row
    };

    let lookup = Lookup { only_passing: false, ..lookup };
    lookup.entries(Some(&name), |found| list(found.into_iter().map(row))).await
}

async fn health_service(Segment(name): Segment, lookup: Lookup) -> Result<Response, ApiError> {
    lookup.entries(Some(&name), |found| list(found)).await
}

async fn health_checks(Segment(name): Segment, lookup: Lookup) -> Result<Response, ApiError> {
    let body = |found: Vec<Entry<'_>>| list(found.into_iter().flat_map(|entry| entry.checks));
    lookup.unfiltered().entries(Some(&name), body).await
}

async fn health_state(Segment(state): Segment, lookup: Lookup) -> Result<Response, ApiError> {
    let body = |found: Vec<Entry<'_>>| {
        let checks = found.into_iter().flat_map(|entry| entry.checks);
        list(checks.filter(|check| state == "any" || state == check.status))
    };
    lookup.unfiltered().entries(None, body).await
}
