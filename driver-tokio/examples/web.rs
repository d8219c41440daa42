// A web service built on axum. Run `web DIR ADDR:PORT`. Any instance can serve a request by
// forwarding it to the member that owns the visitor's counter.
//   curl http://127.0.0.1:8080/visit/alice    curl http://127.0.0.1:8080/members
use axum::{
    Json, Router,
    extract::{Path, State},
    http::StatusCode,
    routing::get,
};
use ifrit_tokio::{Bytes, Client, Handlers, Member, builder};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

type Error = Box<dyn std::error::Error + Send + Sync>;
type HttpError = (StatusCode, String);

/// Maximum number of counters. A limit is needed because visitors choose their own names.
const VISITORS_MAX: usize = 100_000;

fn unavailable(error: impl ToString) -> HttpError {
    (StatusCode::SERVICE_UNAVAILABLE, error.to_string())
}

async fn visit(State(me): State<Client>, Path(name): Path<String>) -> Result<String, HttpError> {
    let owner = me
        .owner(&name)
        .await
        .map_err(unavailable)?
        .ok_or_else(|| unavailable("no live members"))?;
    let count = me.request(owner.id, name.clone()).await.map_err(unavailable)?;
    Ok(format!(
        "{name} was here {} times, according to {}\n",
        String::from_utf8_lossy(&count),
        owner.id.short()
    ))
}

async fn members(State(me): State<Client>) -> Result<Json<Vec<Member>>, HttpError> {
    me.members().await.map(Json).map_err(unavailable)
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [dir, addr] = &args[..] else { return Err("usage: web DIR ADDR:PORT".into()) };
    let invite = std::env::var("IFRIT_JOIN").unwrap_or_default();
    let visits = Arc::new(Mutex::new(BTreeMap::<Bytes, u64>::new()));
    let count = move |_, name: Bytes| {
        let mut visits = visits.lock().unwrap_or_else(PoisonError::into_inner);
        if visits.len() >= VISITORS_MAX {
            visits.pop_first();
        }
        let count = visits.entry(name).or_default();
        *count += 1;
        std::future::ready(Ok(count.to_string()))
    };
    let me = builder()
        .data_dir(dir)
        .invite(invite)
        .tag("http", addr)
        .handlers(Handlers::new().on_request(count))
        .start()
        .await?;
    me.joined().await?;
    let app = Router::new()
        .route("/visit/{name}", get(visit))
        .route("/members", get(members))
        .with_state(me.clone());
    let listener = tokio::net::TcpListener::bind(addr).await?;
    println!("{} is serving http://{}", me.id(), listener.local_addr()?);
    let stopped = async { _ = tokio::signal::ctrl_c().await };
    axum::serve(listener, app).with_graceful_shutdown(stopped).await?;
    Ok(me.leave().await?)
}
