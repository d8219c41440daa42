//! A small read-only HTTP server for Prometheus and browsers. Each connection has one request, and
//! everything is limited.

use anyhow::{Context, anyhow};
use http_body_util::Full;
use hyper::{
    Method, StatusCode,
    body::{Bytes, Incoming},
    header::{
        ALLOW, AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, COOKIE, HOST, HeaderValue,
        X_CONTENT_TYPE_OPTIONS,
    },
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use ifrit_node::limits::{ConnectionLimiter, ConnectionPermit};
use std::{
    convert::Infallible,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::Notify,
    time::{sleep, timeout},
};

/// Connections at a time, about 20 kB each.
const CONNECTIONS_MAX: usize = 32;
/// Time for a whole connection.
const CONNECTION_LIMIT: Duration = Duration::from_secs(10);
/// Wait after a failed accept, for example without free file descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// Bytes of a request's headers.
const HEAD_MAX: usize = 16 * 1024;

/// A request. Its body is never read.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) path: String,
    pub(crate) query: String,
    /// These headers, if they are text.
    pub(crate) authorization: Option<String>,
    pub(crate) cookie: Option<String>,
}

/// A response.
#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: StatusCode,
    pub(crate) content_type: &'static str,
    pub(crate) body: String,
    /// Further headers.
    pub(crate) headers: Vec<(hyper::header::HeaderName, HeaderValue)>,
}

impl Response {
    pub(crate) fn new(
        status: StatusCode,
        content_type: &'static str,
        body: impl Into<String>,
    ) -> Self {
        Self { status, content_type, body: body.into(), headers: Vec::new() }
    }

    pub(crate) fn text(status: StatusCode, body: impl Into<String>) -> Self {
        Self::new(status, "text/plain; charset=utf-8", body.into() + "\n")
    }
}

/// Listens at `addr`, the value of the flag `option`.
pub(crate) async fn bind(addr: SocketAddr, option: &str) -> anyhow::Result<TcpListener> {
    TcpListener::bind(addr).await.with_context(|| {
        format!("cannot listen on {addr} for {option}: if another program uses it, choose another address")
    })
}

/// Serves until dropped. Requests must use an IP address, `localhost` or one of `names` as host.
pub(crate) async fn serve<F, A>(listener: TcpListener, names: Vec<String>, answer: F)
where
    F: Fn(Request) -> A + Clone + Send + Sync + 'static,
    A: Future<Output = Response> + Send + 'static,
{
    let is_local = listener.local_addr().is_ok_and(|addr| addr.ip().to_canonical().is_loopback());
    let hosts = Arc::new(Hosts { is_local, names });
    let places = ConnectionLimiter::new(CONNECTIONS_MAX);
    loop {
        let Ok((stream, from)) = listener.accept().await else {
            sleep(ACCEPT_RETRY).await;
            continue;
        };
        let end = Arc::new(Notify::new());
        let ending = end.clone();
        let Some(place) = places.admit(from.ip(), move || ending.notify_one()) else { continue };
        let talk =
            timeout(CONNECTION_LIMIT, converse(stream, place, hosts.clone(), answer.clone()));
        tokio::spawn(async move {
            let ended = tokio::select! {
                ended = talk => ended.unwrap_or_else(|_| Err(anyhow!("it took too long"))),
                () = end.notified() => Err(anyhow!("it was idle while others waited")),
            };
            if let Err(error) = ended {
                tracing::debug!(%from, %error, "HTTP");
            }
        });
    }
}

async fn converse<F, A>(
    stream: TcpStream,
    place: ConnectionPermit,
    hosts: Arc<Hosts>,
    answer: F,
) -> anyhow::Result<()>
where
    F: Fn(Request) -> A,
    A: Future<Output = Response>,
{
    let place = &place;
    let service = service_fn(|request: hyper::Request<Incoming>| {
        let answer = match (hosts.allow(&request), read(&request)) {
            (false, _) => Err(Response::text(
                StatusCode::MISDIRECTED_REQUEST,
                "use localhost or an IP address; the setting `metrics_name` allows other names",
            )),
            (true, None) => {
                let mut response =
                    Response::text(StatusCode::METHOD_NOT_ALLOWED, "only GET is allowed");
                response.headers.push((ALLOW, HeaderValue::from_static("GET, HEAD")));
                Err(response)
            }
            (true, Some(request)) => Ok(answer(request)),
        };
        async move {
            let _work = place.mark_busy();
            let response = match answer {
                Ok(answer) => answer.await,
                Err(response) => response,
            };
            Ok::<_, Infallible>(finish(response))
        }
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).keep_alive(false).max_buf_size(HEAD_MAX);
    Ok(http.serve_connection(TokioIo::new(stream), service).await?)
}

/// The host names that requests may use. Otherwise any web page could read the responses, through a
/// name that leads here.
struct Hosts {
    /// Whether the server is on loopback.
    is_local: bool,
    names: Vec<String>,
}

impl Hosts {
    fn allow(&self, request: &hyper::Request<Incoming>) -> bool {
        // All browsers send it.
        request
            .headers()
            .get(HOST)
            .is_none_or(|host| host.to_str().is_ok_and(|host| self.has(host)))
    }

    fn has(&self, host: &str) -> bool {
        let name = match host.rsplit_once(':') {
            Some((name, port)) if port.bytes().all(|c| c.is_ascii_digit()) => name,
            _ => host,
        };
        let bare = name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(name);
        match bare.parse::<IpAddr>() {
            Ok(ip) => !self.is_local || ip.to_canonical().is_loopback(),
            Err(_) => {
                name.eq_ignore_ascii_case("localhost")
                    || self.names.iter().any(|known| known.eq_ignore_ascii_case(name))
            }
        }
    }
}

fn read(request: &hyper::Request<Incoming>) -> Option<Request> {
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
    let header = |name| request.headers().get(name)?.to_str().ok().map(str::to_owned);
    is_read.then(|| Request {
        path: request.uri().path().to_owned(),
        query: request.uri().query().unwrap_or_default().to_owned(),
        authorization: header(AUTHORIZATION),
        cookie: header(COOKIE),
    })
}

fn finish(response: Response) -> hyper::Response<Full<Bytes>> {
    let mut answer = hyper::Response::new(Full::from(response.body));
    *answer.status_mut() = response.status;
    let headers = answer.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(response.content_type));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.extend(response.headers.into_iter().map(|(name, value)| (Some(name), value)));
    answer
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_must_name_a_known_host() {
        let names = vec!["node1.example".to_owned()];
        let (local, open) =
            (Hosts { is_local: true, names: vec![] }, Hosts { is_local: false, names });
        let own =
            ["localhost", "localhost:1", "127.0.0.1:8391", "127.0.0.2", "[::1]:8391", "[::1]"];
        let known = ["10.0.0.1:8390", "[2001:db8::1]:8390", "Node1.Example:8390", "node1.example"];
        let foreign = ["evil.example", "evil.example:8391", "localhost.evil.example", "", "::evil"];
        assert!(own.iter().all(|host| local.has(host) && open.has(host)));
        assert!(known.iter().all(|host| !local.has(host) && open.has(host)));
        assert!(!foreign.iter().any(|host| local.has(host) || open.has(host)));
    }
}
