//! The agent's web page. It is read-only, on loopback, and needs a token.
//!
//! ```text
//!  browser ──GET /?token=…──► 303, cookie          token   new at every start, only in memory
//!          ──GET / + cookie─► the page             page    one document without scripts, which loads nothing
//! ```
//! The page reloads itself. The log never contains the token: `ifrit web` gets it over the control socket.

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
use page::Seen;
use rings::Ring;
use std::{
    net::SocketAddr,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use token::Token;
use tokio::{net::TcpListener, time::timeout};
use traffic::Log;

/// A member that does not answer in this time hangs.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// Rings on the page. Each takes some milliseconds to draw.
const RINGS_DRAWN: u8 = 12;
/// With more members the page has no rings.
const SPOTS_DRAWN: usize = 400;

/// The socket of the page.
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
                "--web {addr}: the page is not encrypted, so it must be on loopback. Use only a port, and `ssh -L` to reach it \
                 from elsewhere"
            )));
        }
        let listener = http::bind(addr, "--web").await?;
        let addr = listener.local_addr()?;
        Ok(Self { listener, addr })
    }

    /// Returns the page's address, which contains a new token. The future serves the page until dropped.
    pub(crate) fn open(self, client: Client) -> (String, impl Future<Output = ()> + use<>) {
        let token = Token::random();
        let url = format!("http://{}/?token={}", self.addr, token.text());
        let log = Arc::new(Mutex::new(Log::default()));
        let site = Site { token, port: self.addr.port(), log: log.clone(), client: client.clone() };
        let site = Arc::new(site);
        let answering = http::serve(self.listener, Vec::new(), move |request| {
            let site = site.clone();
            async move { hardened(site.answer(&request).await) }
        });
        let serving = async move {
            tokio::select! {
                () = answering => {}
                () = traffic::keep(&log, client) => {}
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
    async fn answer(&self, request: &Request) -> Response {
        if request.path != "/" {
            return Response::text(StatusCode::NOT_FOUND, "there is one page: /");
        }
        if let Some(token) = request.query.split('&').find_map(|pair| pair.strip_prefix("token=")) {
            return if self.token.is(token) { self.set_cookie() } else { refused() };
        }
        if !self.is_known(request) {
            return refused();
        }
        match timeout(ANSWER_LIMIT, self.look(&self.client)).await {
            Ok(Ok(seen)) => Response::new(StatusCode::OK, "text/html; charset=utf-8", page::page(&seen)),
            Ok(Err(error)) => Response::text(StatusCode::SERVICE_UNAVAILABLE, format!("{error:#}")),
            Err(_) => Response::text(StatusCode::SERVICE_UNAVAILABLE, "the member does not answer"),
        }
    }

    /// Moves the token from the address into a cookie, so that it does not stay in the browser's history.
    fn set_cookie(&self) -> Response {
        let mut response = Response::text(StatusCode::SEE_OTHER, "see /");
        response.headers.push((LOCATION, HeaderValue::from_static("/")));
        let cookie =
            format!("{}={}; Path=/; HttpOnly; SameSite=Strict", self.cookie_name(), self.token.text());
        response.headers.extend(HeaderValue::from_str(&cookie).ok().map(|cookie| (SET_COOKIE, cookie)));
        response
    }

    /// Browsers share cookies between the ports of a host, so each agent needs its own name.
    fn cookie_name(&self) -> String {
        format!("ifrit-{}", self.port)
    }

    fn is_known(&self, request: &Request) -> bool {
        let bearer = request.authorization.as_deref().and_then(|text| text.strip_prefix("Bearer "));
        let cookies = request.cookie.as_deref().unwrap_or_default().split("; ");
        let name = self.cookie_name() + "=";
        let mut tokens = cookies.filter_map(|cookie| cookie.strip_prefix(&name)).chain(bearer);
        tokens.any(|token| self.token.is(token))
    }

    async fn look(&self, client: &Client) -> anyhow::Result<Seen> {
        let sample = client.sample().await?;
        let count: usize = sample.states.iter().sum();
        let mut rings = Vec::new();
        if count <= SPOTS_DRAWN {
            for ring in 0..client.network().rings.min(RINGS_DRAWN) {
                rings.push(client.query(move |node| Ring::new(&node.view(), ring)).await?);
            }
        }
        Ok(Seen {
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

fn refused() -> Response {
    let mut response =
        Response::text(StatusCode::UNAUTHORIZED, "`ifrit web --dir DIR` prints the address with its token");
    response.headers.push((WWW_AUTHENTICATE, HeaderValue::from_static("Bearer")));
    response
}

/// Forbids scripts, frames, forms and anything from elsewhere, in case text of a peer ever gets through.
fn hardened(mut response: Response) -> Response {
    let policy = format!(
        "default-src 'none'; style-src '{}'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
        page::style_hash()
    );
    response
        .headers
        .extend(HeaderValue::from_str(&policy).ok().map(|policy| (CONTENT_SECURITY_POLICY, policy)));
    let fixed: [(HeaderName, &'static str); 4] = [
        (X_FRAME_OPTIONS, "DENY"),
        (REFERRER_POLICY, "no-referrer"),
        (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
        (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    ];
    response.headers.extend(fixed.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}
