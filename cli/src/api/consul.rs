//! The part of Consul's read API that Traefik, Prometheus and client libraries use for discovery.
//!
//! Each instance has one check, which combines its health with its member's. Clients depend on
//! fields that look redundant: Prometheus panics without `Node`, Traefik needs `Node.ID`, and both
//! take an instance without `Checks` for healthy.

use super::state::{Agent, Shared};
use crate::{
    http::{
        ApiError,
        extract::{Params, Segment},
        token::{Token, bearer},
    },
    settings::values::parse_duration,
};
use axum::{
    Json, Router,
    extract::{FromRequestParts, Request, State},
    http::{Method, StatusCode, Uri, request::Parts},
    middleware::{Next, from_fn_with_state},
    response::{IntoResponse, Response},
    routing::get,
};
use ifrit_tokio::{Catalog, Completeness, Instance};
use serde::Serialize;
use serde_json::json;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

/// The only data centre, with Consul's default name.
const DATACENTER: &str = "dc1";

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

/// Not 404, which Consul's clients take for an absent key, and not 5xx, which they retry.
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
        let mut lookup = Self {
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
                | ("dc", DATACENTER)
                | ("stale" | "consistent" | "cached" | "pretty" | "near" | "token", _) => {}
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
        body: impl FnOnce(&Catalog) -> Response,
    ) -> Result<Response, ApiError> {
        let (catalog, index) = self
            .shared
            .catalog
            .lookup(service, |instance| self.has_tags(instance), self.index, self.wait)
            .await?;
        let headers = [("x-consul-knownleader", "true"), ("x-consul-lastcontact", "0")];
        Ok(([("x-consul-index", index)], headers, body(&catalog)).into_response())
    }

    /// Responds with one row per matching instance of a service.
    async fn instances(
        &self,
        name: &str,
        row: impl Fn(Vec<&Instance>) -> Response,
    ) -> Result<Response, ApiError> {
        let is_wanted = |instance: &&Instance| {
            (!self.only_passing || instance.is_passing()) && self.has_tags(instance)
        };
        // Consul's names are case-insensitive.
        let name = name.to_ascii_lowercase();
        self.respond(Some(&name), |catalog| {
            row(catalog.instances(&name).filter(is_wanted).collect())
        })
        .await
    }
}

fn list<T: Serialize>(rows: impl IntoIterator<Item = T>) -> Response {
    Json(Vec::from_iter(rows)).into_response()
}

/// An empty JSON object.
#[derive(Serialize)]
struct Empty {}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Node<'a> {
    #[serde(rename = "ID")]
    id: String,
    node: &'a str,
    address: IpAddr,
    datacenter: &'static str,
    meta: Empty,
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
    meta: Empty,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Check<'a> {
    node: &'a str,
    #[serde(rename = "CheckID")]
    check_id: String,
    name: &'static str,
    status: &'static str,
    output: String,
    #[serde(rename = "ServiceID")]
    service_id: String,
    service_name: &'a str,
    service_tags: &'a BTreeSet<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Entry<'a> {
    node: Node<'a>,
    service: Service<'a>,
    checks: [Check<'a>; 1],
}

impl<'a> Entry<'a> {
    fn new(instance: &'a Instance) -> Self {
        let Instance { service, node, tags, .. } = instance;
        let (address, port) = (instance.addr().ip(), instance.addr().port());
        // Proxies normalise punctuation in names, so only the full id keeps instances apart.
        let id = format!("{service}-{}", instance.member);
        let check = Check {
            node,
            check_id: format!("service:{id}"),
            name: "Ifrit health",
            status: if instance.is_passing() { "passing" } else { "critical" },
            // Traefik reloads only if a check or a list of tags differs, so a new address must
            // show here.
            output: format!("{} at {}", instance.health, instance.addr()),
            service_id: id.clone(),
            service_name: service,
            service_tags: tags,
        };
        Self {
            node: Node {
                id: instance.member.base32(),
                node,
                address,
                datacenter: DATACENTER,
                meta: Empty {},
            },
            service: Service { id, service, tags, address, port, meta: Empty {} },
            checks: [check],
        }
    }
}

async fn agent(agent: Agent) -> Response {
    let config = json!({ "Datacenter": DATACENTER, "NodeName": agent.node_name, "NodeID": agent.client.id().base32() });
    Json(json!({ "Config": config })).into_response()
}

/// Clients use this as a readiness probe. Every agent answers for itself.
async fn leader(agent: Agent, lookup: Lookup) -> Result<Response, ApiError> {
    lookup.respond(None, |_| Json(agent.client.local_addr()).into_response()).await
}

async fn services(lookup: Lookup) -> Result<Response, ApiError> {
    let body = |catalog: &Catalog| {
        let tags = |name| catalog.instances(name).flat_map(|instance| &instance.tags).collect();
        let services: BTreeMap<_, BTreeSet<_>> =
            catalog.names().map(|name| (name, tags(name))).collect();
        Json(services).into_response()
    };
    lookup.respond(None, body).await
}

/// Lists only the members that offer a service.
async fn nodes(lookup: Lookup) -> Result<Response, ApiError> {
    let body = |catalog: &Catalog| {
        let nodes: BTreeMap<_, _> =
            catalog.all().map(|instance| (instance.member, instance)).collect();
        list(nodes.into_values().map(|instance| Entry::new(instance).node))
    };
    lookup.respond(None, body).await
}

async fn catalog_service(Segment(name): Segment, lookup: Lookup) -> Result<Response, ApiError> {
    let row = |Entry { node, service, .. }: Entry<'_>| {
        json!({
            "ID": node.id, "Node": node.node, "Address": node.address, "Datacenter": DATACENTER,
            "NodeMeta": {}, "ServiceID": service.id, "ServiceName": service.service,
            "ServiceTags": service.tags, "ServiceAddress": service.address,
            "ServicePort": service.port, "ServiceMeta": {},
        })
    };
    lookup.instances(&name, |found| list(found.into_iter().map(Entry::new).map(row))).await
}

async fn health_service(Segment(name): Segment, lookup: Lookup) -> Result<Response, ApiError> {
    lookup.instances(&name, |found| list(found.into_iter().map(Entry::new))).await
}

async fn health_checks(Segment(name): Segment, lookup: Lookup) -> Result<Response, ApiError> {
    lookup
        .instances(&name, |found| {
            list(found.into_iter().flat_map(|instance| Entry::new(instance).checks))
        })
        .await
}

async fn health_state(Segment(state): Segment, lookup: Lookup) -> Result<Response, ApiError> {
    if !["any", "passing", "warning", "critical"].contains(&state.as_str()) {
        return Err(ApiError::bad_request("invalid state: use any, passing, warning or critical"));
    }
    let body = |catalog: &Catalog| {
        if state == "passing" && catalog.completeness() == Completeness::CutOff {
            return ApiError::unavailable(Completeness::CutOff).into_response();
        }
        let checks = catalog.all().flat_map(|instance| Entry::new(instance).checks);
        list(checks.filter(|check| state == "any" || state == check.status))
    };
    lookup.respond(None, body).await
}
