//! The agent's web page: read-only, bound to loopback and protected by a token.
//!
//! The page is a self-contained document without scripts, and refreshes automatically. Its token is
//! generated at startup, kept in memory and never logged; `ifrit web` obtains it from the API. The
//! token stays in the URL, because a browser would send a cookie to every other local port. The URL
//! also says which sections are open, so a refresh keeps them.

mod page;
mod rings;
mod timeline;
mod traffic;

use super::{
    model::text::{label, sort_key},
    queries,
    state::Running,
};
use crate::http::{
    ApiError,
    server::{self, Policy},
    token::{Token, bearer},
};
use axum::{
    Router,
    extract::{RawQuery, State},
    http::{
        HeaderMap, StatusCode,
        header::{
            CONTENT_SECURITY_POLICY, HeaderName, HeaderValue, REFERRER_POLICY, X_FRAME_OPTIONS,
        },
    },
    middleware::map_response,
    response::{Html, Response},
    routing::get,
};
use page::{Location, Snapshot};
use rings::Ring;
use std::{
    net::SocketAddr,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use timeline::{Entry, Timeline};
use tokio::{net::TcpListener, time::timeout};
use traffic::Log;

/// Timeout after which an unresponsive member is considered hung.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of rings to draw. Each takes a few milliseconds to render.
const RINGS_DRAWN: u8 = 12;
/// Maximum number of members for which rings are drawn.
const DRAWN_MEMBERS_MAX: usize = 400;

/// The bound listener for the web page.
pub(crate) struct Web {
    listener: TcpListener,
    addr: SocketAddr,
    token: Token,
}

impl Web {
    /// Binds `addr`, which must be on loopback, since the page is not encrypted.
    pub(crate) async fn bind(addr: SocketAddr) -> anyhow::Result<Self> {
        let listener = server::bind(addr, "--web").await?;
        let addr = listener.local_addr()?;
        Ok(Self { listener, addr, token: Token::random() })
    }

    /// Returns the page's URL, including its token.
    pub(crate) fn url(&self) -> String {
        format!("http://{}/?token={}", self.addr, self.token.text())
    }

    /// Serves the page until dropped.
    pub(crate) async fn serve(self, agent: Arc<Running>) {
        let site = Arc::new(Site { token: self.token, log: Mutex::default(), agent });
        let router = Router::new()
            .route("/", get(index))
            .fallback(async || ApiError::not_found("not found; the only page is /"))
            .method_not_allowed_fallback(async || {
                ApiError::new(StatusCode::METHOD_NOT_ALLOWED, "only GET is allowed")
            })
            .layer(map_response(async |response| hardened(response)))
            .with_state(site.clone());

        tokio::select! {
            () = server::serve(self.listener, router, Policy::OCCASIONAL, Vec::new()) => {}
            () = traffic::record(&site.log, site.agent.client.clone()) => {}
        }
    }
}

struct Site {
    token: Token,
    log: Mutex<Log>,
    agent: Arc<Running>,
}

async fn index(
    State(site): State<Arc<Site>>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Result<Html<String>, ApiError> {
    let query = query.unwrap_or_default();
    let location = Location::parse(&query);

    let token = location.token.or_else(|| bearer(&headers));
    if !site.token.matches(token.unwrap_or_default()) {
        let message = "missing or invalid token: run `ifrit web --dir DIR` to get the URL";
        return Err(ApiError::new(StatusCode::UNAUTHORIZED, message));
    }

    let snapshot = timeout(RESPONSE_TIMEOUT, site.snapshot(location.has_rings)).await;
    let snapshot =
        snapshot.map_err(|_| ApiError::unavailable("the member is not responding"))??;
    Ok(Html(page::page(&snapshot, location)))
}

impl Site {
    async fn snapshot(&self, has_rings: bool) -> Result<Snapshot, ApiError> {
        let client = &self.agent.client;
        let catalog = self.agent.catalog.latest();
        let sample = super::metrics::sample(&self.agent).await?;

        let count = client.diagnostics().query(|node| node.view().known()).await?;
        let mut rings = Vec::new();
        if has_rings && count <= DRAWN_MEMBERS_MAX {
            for ring in 0..client.diagnostics().cluster().rings.min(RINGS_DRAWN) {
                rings.push(
                    client.diagnostics().query(move |node| Ring::new(&node.view(), ring)).await?,
                );
            }
        }

        let mut members = queries::members(client, self.agent.hide_after).await?;
        members.sort_by_cached_key(|row| sort_key(&label(row)));

        let now = client.diagnostics().now().mono;
        let events = client.diagnostics().query(move |node| {
            let newest = node.history().iter().rev();
            newest.filter_map(|past| Entry::new(past, node, now)).take(page::EVENTS).collect()
        });

        Ok(Snapshot {
            members,
            problems: queries::problems(client, &catalog).await?,
            events: events.await?,
            timeline: client.diagnostics().query(move |node| Timeline::of(node, now)).await?,
            catalog,
            rings,
            all_rings: client.diagnostics().cluster().rings,
            cluster: client.diagnostics().cluster().id.to_string(),
            traffic: self.log.lock().unwrap_or_else(PoisonError::into_inner).clone(),
            sample,
        })
    }
}

/// Adds headers that block scripts, framing, forms and external resources, in case peer-supplied
/// text is ever left unescaped.
fn hardened(mut response: Response) -> Response {
    let headers = response.headers_mut();

    let policy = format!(
        "default-src 'none'; style-src '{}'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
        page::style_hash()
    );
    if let Ok(policy) = HeaderValue::from_str(&policy) {
        headers.insert(CONTENT_SECURITY_POLICY, policy);
    }

    let fixed: [(HeaderName, &'static str); 4] = [
        (X_FRAME_OPTIONS, "DENY"),
        (REFERRER_POLICY, "no-referrer"),
        (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
        (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    ];
    headers.extend(fixed.map(|(name, value)| (name, HeaderValue::from_static(value))));

    response
}
