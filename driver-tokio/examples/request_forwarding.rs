//! A web service built on axum that counts visits. Any instance can serve a request, by forwarding
//! it to the member that owns the visitor's counter.
//!
//! ```sh
//! cargo run --example request_forwarding -- DIR 127.0.0.1:8080
//! curl http://127.0.0.1:8080/visit/alice
//! curl http://127.0.0.1:8080/members
//! ```
//!
//! On the first start, set `IFRIT_JOIN` to an invite from `ifrit ca invite`. After that, the
//! member's identity is in DIR.

use axum::{
    Json, Router,
    extract::{Path, State},
    http::StatusCode,
    routing::get,
};
use ifrit::{Bytes, Client, Handlers, Member, builder};
use std::{
    collections::BTreeMap,
    future,
    sync::{Mutex, PoisonError},
};
use tokio::{
    net::TcpListener,
    signal::unix::{SignalKind, signal},
};

type Error = Box<dyn std::error::Error + Send + Sync>;
type HttpError = (StatusCode, String);

/// Maximum number of counters. A limit is needed because visitors choose their own names.
const VISITORS_MAX: usize = 100_000;

#[tokio::main]
async fn main() -> Result<(), Error> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [dir, addr] = &args[..] else {
        return Err("usage: request_forwarding DIR ADDR:PORT".into());
    };
    let invite = std::env::var("IFRIT_JOIN").unwrap_or_default();

    let me = builder()
        .data_dir(dir)
        .invite(invite)
        .tag("http", addr)
        .handlers(Visits::default().into_handlers())
        .start()
        .await?;
    me.joined().await?;

    serve_http(&me, addr).await?;
    Ok(me.leave().await?)
}

/// Returns a future that completes on `SIGTERM` or Ctrl-C. Neither ends the process after this
/// call.
fn shutdown_signal() -> std::io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;

    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

/// Serves HTTP on `addr` until `SIGTERM` or Ctrl-C.
async fn serve_http(me: &Client, addr: &str) -> Result<(), Error> {
    let app = Router::new()
        .route("/visit/{name}", get(visit))
        .route("/members", get(members))
        .with_state(me.clone());

    let shutdown = shutdown_signal()?;
    let listener = TcpListener::bind(addr).await?;
    println!("{} is serving http://{}", me.id(), listener.local_addr()?);

    axum::serve(listener, app).with_graceful_shutdown(shutdown).await?;
    Ok(())
}

/// Counts a visit on the member that owns `name`, which may be the local member.
async fn visit(State(me): State<Client>, Path(name): Path<String>) -> Result<String, HttpError> {
    let snapshot = me.snapshot();
    let owner = snapshot.owner(&name).ok_or_else(|| unavailable("this member is not ready"))?;

    let reply = me.request(owner.id, name.clone()).await.map_err(unavailable)?;
    let count = String::from_utf8_lossy(&reply);
    Ok(format!("{name} was here {count} times, according to {}\n", owner.id.short()))
}

async fn members(State(me): State<Client>) -> Json<Vec<Member>> {
    Json(me.snapshot().members().cloned().collect())
}

fn unavailable(error: impl ToString) -> HttpError {
    (StatusCode::SERVICE_UNAVAILABLE, error.to_string())
}

/// The counters that this member stores, by visitor.
#[derive(Default)]
struct Visits(Mutex<BTreeMap<Bytes, u64>>);

impl Visits {
    /// Returns handlers that take a visitor's name, and reply with the new count.
    fn into_handlers(self) -> Handlers {
        Handlers::new()
            .on_request(move |_context, name| {
                let count = self.increment(name);
                future::ready(Ok(count.to_string()))
            })
            .concurrency(64)
    }

    fn increment(&self, name: Bytes) -> u64 {
        let mut counters = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if counters.len() >= VISITORS_MAX {
            counters.pop_first();
        }

        let counter = counters.entry(name).or_default();
        *counter += 1;
        *counter
    }
}
