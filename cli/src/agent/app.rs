//! Posts incoming requests and broadcasts to the application.

use crate::{
    http::client,
    settings::values::{HttpUrl, port_of},
};
use anyhow::Context as _;
use axum::http::{
    HeaderName, Request, StatusCode,
    header::{CONTENT_TYPE, HOST},
};
use http_body_util::Full;
use ifrit::{
    Broadcast, Bytes, Code, Context, Failure, Handlers, MemberId, WeakClient, identity::Grant,
};
use ifrit_node::{REQUEST_MAX, internals::LogThrottle};
use std::{
    num::NonZeroUsize,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::{
    net::TcpStream,
    time::{sleep, timeout},
};
use tracing::Instrument;

/// Delay before connecting again to deliver a broadcast.
const RETRY: Duration = Duration::from_millis(250);

type Headers = Vec<(&'static str, String)>;

/// Returns handlers that forward to the application at `url`. Requests need a `concurrency`.
pub(crate) fn handlers(url: &HttpUrl, concurrency: Option<NonZeroUsize>) -> Handlers {
    let app = Arc::new(App {
        url: url.clone(),
        log: Mutex::default(),
        has_warned: AtomicBool::new(false),
    });

    let shared = app.clone();
    let handlers = Handlers::new()
        .on_broadcast(move |client, broadcast| shared.clone().broadcast(client, broadcast));
    let Some(concurrency) = concurrency else { return handlers };

    // Closing a connection rarely stops the application's work. So a task awaits its response even
    // after a cancellation, and keeps the request's permit with its context.
    handlers.concurrency(concurrency.get()).on_request(move |context, body| {
        let limit = ifrit::Limits::default().handler_timeout;
        let task =
            tokio::spawn(timeout(limit, app.clone().request(context, body)).in_current_span());
        async {
            match task.await {
                Ok(Ok(response)) => response,
                Ok(Err(_)) => Err(Failure::new(Code::Timeout, "the application has not responded")),
                Err(_) => Err(Failure::new(Code::Panic, "the handler panicked")),
            }
        }
    })
}

struct App {
    url: HttpUrl,
    log: Mutex<LogThrottle>,
    /// Whether the last line in the log is about a failure.
    has_warned: AtomicBool,
}

impl App {
    async fn request(self: Arc<Self>, context: Context, body: Bytes) -> Result<Bytes, Failure> {
        let headers = sender("request", context.from, &context.grant);
        let failure = |error, text| {
            self.warn("request", &error);
            // The details describe this host, so they stay in its log.
            Failure::new(u32::from(StatusCode::BAD_GATEWAY.as_u16()), text)
        };

        let stream = self
            .connect()
            .await
            .map_err(|error| failure(error, "the agent cannot connect to its application"))?;
        match self.post(stream, headers, body).await {
            Ok((status, body)) if status.is_success() => Ok(body),
            Ok((status, body)) => {
                Err(Failure::new(u32::from(status.as_u16()), String::from_utf8_lossy(&body)))
            }
            Err(error) => {
                Err(failure(error, "the agent got no valid response from its application"))
            }
        }
    }

    /// Delivers a broadcast at most once. While the application is not listening, broadcasts queue
    /// up to the agent's limit, and it is then told how many it has missed.
    async fn broadcast(self: Arc<Self>, client: WeakClient, broadcast: Broadcast) {
        let (headers, body) = match broadcast {
            Broadcast::Message { author, generation, sequence, timestamp, body, .. } => {
                let Ok(client) = client.upgrade() else { return };
                let Ok(grant) =
                    client.diagnostics().query(move |node| node.view().grant(&author)).await
                else {
                    return;
                };

                let mut headers = sender("broadcast", author, &grant);
                headers.extend([
                    ("ifrit-generation", generation.to_string()),
                    ("ifrit-sequence", sequence.to_string()),
                    ("ifrit-timestamp", timestamp.as_unix_millis().to_string()),
                ]);
                (headers, body)
            }
            Broadcast::Missed { author, from, to, .. } => {
                (missed(to.saturating_sub(from), Some(author)), Bytes::new())
            }
            Broadcast::Lagged { author, missed: count } => (missed(count, author), Bytes::new()),
            // The signed messages are large and chosen by the peer, so they stay out of the log.
            Broadcast::Equivocation { author, .. } => {
                let error =
                    anyhow::anyhow!("{author} signed two messages with one sequence number");
                self.warn("broadcast", &error);
                return;
            }
            _ => {
                self.warn("broadcast", &anyhow::anyhow!("unsupported notification"));
                return;
            }
        };

        // Only connecting is retried: after a failed post, the application may have the broadcast.
        let stream = loop {
            match self.connect().await {
                Ok(stream) => break stream,
                Err(error) => self.warn("broadcast", &error),
            }
            sleep(RETRY).await;
        };

        let limit = ifrit::Limits::default().handler_timeout;
        match timeout(limit, self.post(stream, headers, body)).await {
            Ok(Ok((status, _))) if status.is_success() => {}
            Ok(Ok((status, _))) => self.warn("broadcast", &anyhow::anyhow!("{status}")),
            Ok(Err(error)) => self.warn("broadcast", &error),
            Err(elapsed) => self.warn("broadcast", &elapsed.into()),
        }
    }

    async fn connect(&self) -> anyhow::Result<TcpStream> {
        let (host, port) = self.url.0.host().zip(port_of(&self.url.0)).context("invalid URL")?;
        let stream = TcpStream::connect((host.trim_matches(['[', ']']), port)).await?;
        stream.set_nodelay(true)?;
        Ok(stream)
    }

    async fn post(
        &self,
        stream: TcpStream,
        headers: Headers,
        body: Bytes,
    ) -> anyhow::Result<(StatusCode, Bytes)> {
        let query = self.url.0.query().map(|query| format!("?{query}")).unwrap_or_default();
        let mut request = Request::post(format!("{}{query}", self.url.0.path()))
            .header(HOST, self.url.0.authority().context("invalid URL")?.as_str())
            .header(CONTENT_TYPE, "application/octet-stream")
            .header("content-length", body.len());
        for (name, value) in headers {
            request = request.header(HeaderName::from_static(name), value);
        }
        let request = request.body(Full::new(body))?;

        let (head, body) = client::send(stream, request).await?.into_parts();
        let body = client::read(body, REQUEST_MAX).await?;

        if head.status.is_success() && self.has_warned.swap(false, Ordering::Relaxed) {
            tracing::warn!("the application at {} accepts deliveries again", self.url);
        }
        Ok((head.status, body))
    }

    fn warn(&self, kind: &str, error: &anyhow::Error) {
        let mut log = self.log.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(suppressed) = log.check(Instant::now()) {
            self.has_warned.store(true, Ordering::Relaxed);
            tracing::warn!(suppressed, "failed to deliver a {kind} to {}: {error:#}", self.url);
        }
    }
}

/// Returns the headers that identify a sender. All of them come from its certificate.
fn sender(kind: &str, id: MemberId, grant: &Grant) -> Headers {
    let roles = Vec::from_iter(grant.roles.iter().map(String::as_str)).join(",");
    let mut headers = vec![
        ("ifrit-kind", kind.to_owned()),
        ("ifrit-from", id.to_string()),
        ("ifrit-roles", roles),
    ];
    if let Some(name) = &grant.name {
        headers.push(("ifrit-name", name.clone()));
    }
    headers
}

/// Returns the headers that tell the application how many broadcasts it has missed.
fn missed(count: u64, author: Option<MemberId>) -> Headers {
    let mut headers =
        vec![("ifrit-kind", "missed".to_owned()), ("ifrit-missed", count.to_string())];
    if let Some(author) = author {
        headers.push(("ifrit-from", author.to_string()));
    }
    headers
}
