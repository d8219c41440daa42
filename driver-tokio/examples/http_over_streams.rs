//! HTTP between members. hyper treats a stream like any other connection, but both ends are
//! authenticated by certificate, so no login is needed.
//!
//! ```sh
//! cargo run --example http_over_streams -- DIR         # runs a server, and prints its id
//! cargo run --example http_over_streams -- DIR MEMBER  # sends a request to the member with that id
//! ```
//!
//! On the first start, set `IFRIT_JOIN` to an invite from `ifrit ca invite`. After that, the
//! member's identity is in DIR.

use http_body_util::{BodyExt, Empty};
use hyper::{
    Request, Response,
    body::{Bytes, Incoming},
    client, server,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use ifrit::{Context, Failure, Handlers, MemberId, MessageStream, builder};
use std::{convert::Infallible, pin::pin};
use tokio::signal::unix::{SignalKind, signal};

type Error = Box<dyn std::error::Error + Send + Sync>;

#[tokio::main]
async fn main() -> Result<(), Error> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let (dir, member) = match &args[..] {
        [dir] => (dir, None),
        [dir, member] => (dir, Some(member.parse::<MemberId>()?)),
        _ => return Err("usage: http_over_streams DIR [MEMBER]".into()),
    };
    let invite = std::env::var("IFRIT_JOIN").unwrap_or_default();

    let handlers = Handlers::new().on_stream(serve);
    let me = builder().data_dir(dir).invite(invite).handlers(handlers).start().await?;
    me.joined().await?;

    let Some(to) = member else {
        let shutdown = shutdown_signal()?;
        println!("{} is serving", me.id());
        shutdown.await;
        return Ok(me.leave().await?);
    };

    let stream = me.open_stream(to).await?;
    let greeting = get(stream, "/greeting").await?;
    println!("{greeting}");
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

/// Serves HTTP on an incoming stream, and adds the caller's id to each request.
async fn serve(context: Context, stream: MessageStream) -> Result<(), Failure> {
    let caller = context.from;
    let service = service_fn(move |mut request| {
        request.extensions_mut().insert(caller);
        greet(request)
    });

    let connection =
        server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service);
    let mut connection = pin!(connection);

    tokio::select! {
        result = &mut connection => return Ok(result?),
        // An idle connection would otherwise delay `leave`.
        () = context.stopping() => connection.as_mut().graceful_shutdown(),
    }
    Ok(connection.await?)
}

/// An ordinary hyper service that reads the caller's id from the request extensions.
async fn greet(request: Request<Incoming>) -> Result<Response<String>, Infallible> {
    let caller = match request.extensions().get::<MemberId>() {
        Some(id) => id.to_string(),
        None => "unknown peer".to_owned(),
    };
    Ok(Response::new(format!("Hello {caller}, this is {}", request.uri())))
}

/// Sends one GET request over `stream`, and returns the body of the response.
async fn get(stream: MessageStream, path: &str) -> Result<String, Error> {
    let (mut sender, connection) = client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let connection = tokio::spawn(connection);

    let request = Request::get(path).body(Empty::<Bytes>::new())?;
    let response = sender.send_request(request).await?;
    let body = response.into_body().collect().await?.to_bytes();

    drop(sender); // closes the connection
    connection.await??;
    Ok(String::from_utf8(body.into())?)
}
