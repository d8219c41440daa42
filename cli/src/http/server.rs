//! Accepts connections and serves a router, with every resource bounded.

use super::ApiError;
use axum::{
    Router,
    http::{
        HeaderValue, Request, StatusCode,
        header::{CACHE_CONTROL, HOST, ORIGIN, X_CONTENT_TYPE_OPTIONS},
    },
    response::IntoResponse,
};
use http_body_util::BodyExt;
use hyper::{
    body::{Body, Incoming},
    server::conn::http1,
    service::{Service, service_fn},
};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use ifrit_ca::internals::{ConnectionLimiter, ConnectionPermit};
use std::{
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf},
    net::{TcpListener, TcpStream, UnixListener, UnixStream},
    sync::{oneshot, watch},
    time::{Sleep, sleep, timeout},
};

/// Delay after a failed accept, for example when out of file descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// Time in which an evicted connection may complete its response.
const EVICTION_GRACE: Duration = Duration::from_millis(100);
/// Maximum size of a request's headers in bytes.
const HEAD_MAX: usize = 16 * 1024;

/// The limits of a server.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Policy {
    /// Maximum number of connections. At the limit, an idle one is evicted.
    connections: usize,
    /// Time for which a client may neither complete a request's headers nor read its response.
    idle_timeout: Duration,
    keep_alive: bool,
    /// Whether a request that has arrived completely protects its connection from eviction.
    protects_requests: bool,
}

impl Policy {
    /// For scrapers, browsers and operators, which send one request at a time.
    pub(crate) const OCCASIONAL: Self = Self {
        connections: 32,
        idle_timeout: Duration::from_secs(10),
        keep_alive: false,
        protects_requests: true,
    };
    /// For programs, which hold one blocking query per service and may be paused by a pager.
    pub(crate) const PERSISTENT: Self = Self {
        connections: 2048,
        idle_timeout: Duration::from_secs(60),
        keep_alive: true,
        protects_requests: true,
    };
    /// For lookups without a token. A blocking query may be answered early, so it cannot lock
    /// others out.
    pub(crate) const LOOKUPS: Self = Self { protects_requests: false, ..Self::PERSISTENT };
}

/// A request extension that tracks the request's connection. The value is `true` once the
/// connection is evicted.
#[derive(Clone)]
pub(crate) struct Connection(watch::Receiver<bool>);

impl Connection {
    /// Waits until the connection has closed.
    pub(crate) async fn closed(mut self) {
        _ = self.0.wait_for(|_| false).await;
    }

    /// Waits until the server needs the connection's slot.
    pub(crate) async fn evicted(&self) {
        _ = self.0.clone().wait_for(|is_evicted| *is_evicted).await;
    }
}

/// A source of connections.
pub(crate) trait Listener: Send + Sync + 'static {
    type Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static;

    fn accept(&self) -> impl Future<Output = io::Result<(Self::Stream, IpAddr)>> + Send;

    /// Returns the local address, or `None` if browsers cannot connect.
    fn ip(&self) -> Option<IpAddr>;
}

impl Listener for TcpListener {
    type Stream = TcpStream;

    async fn accept(&self) -> io::Result<(TcpStream, IpAddr)> {
        let (stream, from) = Self::accept(self).await?;
        // This fails only if the peer has gone, which the first read reports.
        _ = stream.set_nodelay(true);
        Ok((stream, from.ip()))
    }

    fn ip(&self) -> Option<IpAddr> {
        Some(self.local_addr().map_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED), |addr| addr.ip()))
    }
}

impl Listener for UnixListener {
    type Stream = UnixStream;

    async fn accept(&self) -> io::Result<(UnixStream, IpAddr)> {
        Ok((Self::accept(self).await?.0, Ipv4Addr::LOCALHOST.into()))
    }

    fn ip(&self) -> Option<IpAddr> {
        None
    }
}

/// Listens at `addr`, the value of the flag `option`.
pub(crate) async fn bind(addr: SocketAddr, option: &str) -> anyhow::Result<TcpListener> {
    TcpListener::bind(addr).await.map_err(|error| cannot_listen(error, addr, option))
}

pub(crate) fn cannot_listen(error: io::Error, addr: SocketAddr, option: &str) -> anyhow::Error {
    let advice = match error.kind() {
        io::ErrorKind::AddrInUse => ": another program uses it, so choose another address",
        io::ErrorKind::AddrNotAvailable => ": choose an address of this machine",
        io::ErrorKind::PermissionDenied if addr.port() < 1024 => {
            ": a port below 1024 needs CAP_NET_BIND_SERVICE, and in the systemd unit also PrivateUsers=no"
        }
        _ => "",
    };
    anyhow::Error::new(error).context(format!("cannot listen on {addr} for {option}{advice}"))
}

/// Runs `converse` for each of at most `limit` connections, until dropped.
///
/// A connection that finds no slot is passed without a permit. `converse` must promptly close such
/// a connection, and also one that is evicted.
pub(crate) async fn accept_loop<L: Listener, F>(
    listener: L,
    limit: usize,
    converse: impl Fn(L::Stream, Option<ConnectionPermit>, Connection) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let limiter = ConnectionLimiter::new(limit);
    loop {
        let Ok((stream, from)) = listener.accept().await else {
            sleep(ACCEPT_RETRY).await;
            continue;
        };

        // A local user can connect from any loopback address, and must not get a share for each.
        let from =
            if from.to_canonical().is_loopback() { Ipv4Addr::LOCALHOST.into() } else { from };

        let (evict, evicted) = watch::channel(false);
        let permit = limiter.admit(from, move || _ = evict.send(true));
        tokio::spawn(converse(stream, permit, Connection(evicted)));
    }
}

/// Serves `router` until dropped. Over TCP, requests must name an IP address, `localhost` or one of
/// `names` as their host, and must not come from another origin.
pub(crate) async fn serve(
    listener: impl Listener,
    router: Router,
    policy: Policy,
    names: Vec<String>,
) {
    let is_local = |ip: IpAddr| ip.to_canonical().is_loopback();
    let hosts = listener.ip().map(|ip| Arc::new(AllowedHosts { is_local: is_local(ip), names }));

    accept_loop(listener, policy.connections, |stream, permit, connection| {
        let (router, hosts) = (router.clone(), hosts.clone());
        async move {
            match permit {
                Some(permit) => {
                    converse(stream, &permit, &connection, router, policy, hosts.as_deref()).await
                }
                None => refuse(stream, policy).await,
            }
        }
    })
    .await;
}

async fn refuse(mut stream: impl AsyncWrite + Unpin, policy: Policy) {
    let body =
        format!(r#"{{"error":"all {} connections are in use: close some"}}"#, policy.connections);
    let response = format!(
        "HTTP/1.1 503 Service Unavailable\r\ncontent-type: application/json\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );

    // Best effort: the connection is closed either way.
    _ = timeout(ACCEPT_RETRY, stream.write_all(response.as_bytes())).await;
}

async fn converse(
    stream: impl AsyncRead + AsyncWrite + Unpin + 'static,
    permit: &ConnectionPermit,
    connection: &Connection,
    router: Router,
    policy: Policy,
    hosts: Option<&AllowedHosts>,
) {
    let router = &TowerToHyperService::new(router);
    let service = service_fn(|mut request: Request<Incoming>| async move {
        request.extensions_mut().insert(connection.clone());
        let allowed = hosts.map_or(Ok(()), |hosts| hosts.check(&request));

        // A stalled body must not protect the connection. A handler drops the body once it has read
        // it.
        let (reading, read) = oneshot::channel::<!>();
        let reading = (!request.body().is_end_stream()).then_some(reading);
        let request = request.map(|body| with_guard(body, reading));

        let respond = async move {
            match allowed {
                Ok(()) => router.call(request).await.into_response(),
                Err(error) => error.into_response(),
            }
        };
        let protect = async {
            _ = read.await;
            policy.protects_requests.then(|| permit.mark_busy())
        };
        let (mut response, busy) = tokio::join!(biased; respond, protect);

        let headers = response.headers_mut();
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));

        // An event stream must not count as idle.
        Ok::<_, !>(response.map(|body| with_guard(body, busy)))
    });

    let stream = WriteTimeout { stream, timeout: policy.idle_timeout, stalled: None };
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(policy.idle_timeout);
    http.keep_alive(policy.keep_alive).max_buf_size(HEAD_MAX);

    let mut serving = pin!(http.serve_connection(TokioIo::new(stream), service));
    let result = tokio::select! {
        biased;
        () = connection.evicted() => {
            tracing::debug!("evicting a connection");
            serving.as_mut().graceful_shutdown();
            // If requests are protected, an evicted connection is idle or stalled. It gets no
            // grace, because it could begin a request that the timeout would then cancel.
            if !policy.protects_requests {
                _ = timeout(EVICTION_GRACE, serving).await;
            }
            return;
        }
        result = &mut serving => result,
    };
    if let Err(error) = result {
        tracing::debug!(%error, "HTTP connection failed");
    }
}

/// Keeps `guard` until `body` is dropped.
fn with_guard<B: Body, G>(body: B, guard: G) -> impl Body<Data = B::Data, Error = B::Error> {
    body.map_err(move |error| {
        let _guard = &guard;
        error
    })
}

/// The host names that requests may use. Otherwise any web page could read the responses, through a
/// name that resolves to this server (DNS rebinding).
struct AllowedHosts {
    /// Whether the server is on loopback.
    is_local: bool,
    names: Vec<String>,
}

impl AllowedHosts {
    fn check<B>(&self, request: &Request<B>) -> Result<(), ApiError> {
        let header =
            |name| request.headers().get(name).map(|value| value.to_str().unwrap_or_default());

        // All browsers send a host.
        if header(HOST).is_some_and(|host| !self.has(host)) {
            return Err(ApiError::new(
                StatusCode::MISDIRECTED_REQUEST,
                "use localhost or an IP address as the host; the setting `allowed_host` allows other names",
            ));
        }

        let is_own = |origin: &str| {
            origin.strip_prefix("http://").is_some_and(|host| Some(host) == header(HOST))
        };
        if header(ORIGIN).is_some_and(|origin| !is_own(origin)) {
            return Err(ApiError::new(
                StatusCode::FORBIDDEN,
                "cross-origin requests are not allowed",
            ));
        }
        Ok(())
    }

    fn has(&self, host: &str) -> bool {
        let name = match host.rsplit_once(':') {
            Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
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

/// A stream whose writes fail once the peer has not read anything for `timeout`.
struct WriteTimeout<S> {
    stream: S,
    timeout: Duration,
    stalled: Option<Pin<Box<Sleep>>>,
}

impl<S: AsyncRead + Unpin> AsyncRead for WriteTimeout<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WriteTimeout<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        if let Poll::Ready(written) = Pin::new(&mut self.stream).poll_write(cx, buf) {
            self.stalled = None;
            return Poll::Ready(written);
        }

        let timeout = self.timeout;
        let stalled = self.stalled.get_or_insert_with(|| Box::pin(sleep(timeout)));
        ready!(stalled.as_mut().poll(cx));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_must_name_a_known_host() {
        let names = vec!["node1.example".to_owned()];
        let (local, open) = (
            AllowedHosts { is_local: true, names: vec![] },
            AllowedHosts { is_local: false, names },
        );
        let own =
            ["localhost", "localhost:1", "127.0.0.1:8391", "127.0.0.2", "[::1]:8391", "[::1]"];
        let known = ["10.0.0.1:8390", "[2001:db8::1]:8390", "Node1.Example:8390", "node1.example"];
        let foreign = ["evil.example", "evil.example:8391", "localhost.evil.example", "", "::evil"];
        assert!(own.iter().all(|host| local.has(host) && open.has(host)));
        assert!(known.iter().all(|host| !local.has(host) && open.has(host)));
        assert!(!foreign.iter().any(|host| local.has(host) || open.has(host)));
    }

    #[tokio::test]
    async fn write_fails_if_the_peer_stops_reading() {
        let (stream, _peer) = tokio::io::duplex(8);
        let mut stream = WriteTimeout { stream, timeout: Duration::from_millis(1), stalled: None };
        let error = stream.write_all(&[0; 9]).await.expect_err("the buffer is full");
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn many_loopback_addresses_do_not_lock_a_client_out() -> anyhow::Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let addr = listener.local_addr()?;
        tokio::spawn(accept_loop(listener, 3, |mut stream, permit, connection| async move {
            _ = stream.write_u8(permit.is_some().into()).await;
            connection.evicted().await;
        }));
        for host in [2, 3, 1, 1] {
            let socket = tokio::net::TcpSocket::new_v4()?;
            socket.bind(([127, 0, 0, host], 0).into())?;
            assert_eq!(
                tokio::io::AsyncReadExt::read_u8(&mut socket.connect(addr).await?).await?,
                1
            );
        }
        Ok(())
    }
}
