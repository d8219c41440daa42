//! The agent's web page: read-only, bound to loopback and protected by a token.
//!
//! ```text
//!  browser ──GET /?token=…──► 303, cookie          token   generated at startup, kept only in memory
//!          ──GET / + cookie─► the page             page    self-contained document without scripts
//! ```
//! The page refreshes automatically. The token is never logged; `ifrit web` obtains it over the
//! control socket.

mod page;
mod rings;
mod timeline;
mod token;
mod traffic;

use super::{
    control::queries,
    http::{self, Request, Response},
};
use crate::output::error::bad_input;
use hyper::{
    StatusCode,
    header::{
        CONTENT_SECURITY_POLICY, HeaderName, HeaderValue, LOCATION, REFERRER_POLICY, SET_COOKIE,
        WWW_AUTHENTICATE, X_FRAME_OPTIONS,
    },
};
use ifrit_tokio::Client;
use page::Snapshot;
use rings::Ring;
use std::{
    net::SocketAddr,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use token::Token;
use tokio::{net::TcpListener, time::timeout};
use traffic::Log;

/// Timeout after which an unresponsive member is considered hung.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of rings to draw. Each takes a few milliseconds to render.
const RINGS_DRAWN: u8 = 12;
/// Maximum number of members for which rings are drawn.
const DRAWN_MEMBERS_MAX: usize = 400;

/// The bound listener for the web page.
#[derive(Debug)]
pub(crate) struct Web {
    listener: TcpListener,
    addr: SocketAddr,
}

impl Web {
    /// Binds `addr`, which must be on loopback, since the page is not encrypted.
    pub(crate) async fn bind(addr: SocketAddr) -> anyhow::Result<Self> {
        if !addr.ip().is_loopback() {
            return Err(bad_input(format!(
                "--web {addr}: the page is not encrypted, so it must be on loopback. Specify only a port, and use `ssh -L` \
                 for remote access"
            )));
        }
        let listener = http::bind(addr, "--web").await?;
        let addr = listener.local_addr()?;
        Ok(Self { listener, addr })
    }

    /// Returns the page's URL, including a fresh token, and a future that serves the page until
    /// dropped.
    pub(crate) fn open(self, client: Client) -> (String, impl Future<Output = ()> + use<>) {
        let token = Token::random();
        let url = format!("http://{}/?token={}", self.addr, token.text());
        let log = Arc::new(Mutex::new(Log::default()));
        let site = Site { token, port: self.addr.port(), log: log.clone(), client: client.clone() };
        let site = Arc::new(site);
        let server = http::serve(self.listener, Vec::new(), move |request| {
            let site = site.clone();
            async move { hardened(site.handle(&request).await) }
        });
        let serving = async move {
            tokio::select! {
                () = server => {}
                () = traffic::record(&log, client) => {}
            }
        };
        (url, serving)
    }
}

struct Site {
    token: Token,
    port: u16,
    log: Arc<Mutex<Log>>,
    client: Client,
}

impl Site {
    async fn handle(&self, request: &Request) -> Response {
        if request.path != "/" {
            return Response::text(StatusCode::NOT_FOUND, "not found; the only page is /");
        }
        if let Some(token) = request.query.split('&').find_map(|pair| pair.strip_prefix("token=")) {
            return if self.token.matches(token) { self.set_cookie() } else { unauthorised() };
        }
        if !self.is_authorised(request) {
            return unauthorised();
        }
        match timeout(RESPONSE_TIMEOUT, self.snapshot(&self.client)).await {
            Ok(Ok(seen)) => {
                Response::new(StatusCode::OK, "text/html; charset=utf-8", page::page(&seen))
            }
            Ok(Err(error)) => Response::text(StatusCode::SERVICE_UNAVAILABLE, format!("{error:#}")),
            Err(_) => {
                Response::text(StatusCode::SERVICE_UNAVAILABLE, "the member is not responding")
            }
        }
    }

    /// Moves the token from the URL into a cookie, to keep it out of the browser history.
    fn set_cookie(&self) -> Response {
        let mut response = Response::text(StatusCode::SEE_OTHER, "see /");
        response.headers.push((LOCATION, HeaderValue::from_static("/")));
        let cookie = format!(
            "{}={}; Path=/; HttpOnly; SameSite=Strict",
            self.cookie_name(),
            self.token.text()
        );
        response
            .headers
            .extend(HeaderValue::from_str(&cookie).ok().map(|cookie| (SET_COOKIE, cookie)));
        response
    }

    /// Returns a per-port cookie name, because browsers share cookies across all ports of a host.
    fn cookie_name(&self) -> String {
        format!("ifrit-{}", self.port)
    }

    fn is_authorised(&self, request: &Request) -> bool {
        let bearer = request.authorization.as_deref().and_then(|text| text.strip_prefix("Bearer "));
        let cookies = request.cookie.as_deref().unwrap_or_default().split("; ");
        let name = self.cookie_name() + "=";
        let mut tokens = cookies.filter_map(|cookie| cookie.strip_prefix(&name)).chain(bearer);
        tokens.any(|token| self.token.matches(token))
    }

    async fn snapshot(&self, client: &Client) -> anyhow::Result<Snapshot> {
        let sample = client.sample().await?;
        let count: usize = sample.states.iter().sum();
        let mut rings = Vec::new();
        if count <= DRAWN_MEMBERS_MAX {
            for ring in 0..client.network().rings.min(RINGS_DRAWN) {
                rings.push(client.query(move |node| Ring::new(&node.view(), ring)).await?);
            }
        }
        Ok(Snapshot {
            members: queries::members(client).await?,
            past: queries::history(client).await?,
            rings,
            all_rings: client.network().rings,
            network: client.network().id.to_string(),
            traffic: self.log.lock().unwrap_or_else(PoisonError::into_inner).clone(),
            sample,
        })
    }
}

fn unauthorised() -> Response {
    let mut response = Response::text(
        StatusCode::UNAUTHORIZED,
        "missing or invalid token: run `ifrit web --dir DIR` to get the URL",
    );
    response.headers.push((WWW_AUTHENTICATE, HeaderValue::from_static("Bearer")));
    response
}

/// Adds headers that block scripts, framing, forms and external resources, in case peer-supplied
/// text is ever left unescaped.
fn hardened(mut response: Response) -> Response {
    let policy = format!(
        "default-src 'none'; style-src '{}'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
        page::style_hash()
    );
    response.headers.extend(
        HeaderValue::from_str(&policy).ok().map(|policy| (CONTENT_SECURITY_POLICY, policy)),
    );
    let fixed: [(HeaderName, &'static str); 4] = [
        (X_FRAME_OPTIONS, "DENY"),
        (REFERRER_POLICY, "no-referrer"),
        (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
        (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    ];
    response.headers.extend(fixed.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}
