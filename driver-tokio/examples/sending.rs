//! Requests, streams, broadcasts and values between two members in one process.
//!
//! ```sh
//! cargo run --example sending
//! ```
//!
//! In your own project, `ifrit::testing` needs the feature `ca`.

use ifrit::{Broadcast, Handlers, testing};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = testing::cluster_with(2, |_, builder| builder.handlers(handlers())).await?;
    let [alice, bob] = cluster.members() else { unreachable!("there are two members") };

    let response = alice.request(bob.id(), "hello").await?;
    assert_eq!(response, "HELLO");

    let mut stream = alice.open_stream(bob.id()).await?;
    for _ in 0..4 {
        stream.send(vec![0; 1000]).await?;
    }
    stream.finish().await?;
    assert_eq!(stream.recv().await?, Some("4000 bytes".into()));

    let mut broadcasts = bob.broadcasts();
    alice.broadcast("news").await?;
    let received = broadcasts.next().await;
    assert!(matches!(received, Some(Broadcast::Message { body, .. }) if body == "news"));

    let mut zones = alice.values().watch("zone").await?;
    bob.values().set("zone", "west").await?;
    println!("{:?}", zones.next().await);

    cluster.stop().await;
    Ok(())
}

fn handlers() -> Handlers {
    Handlers::new()
        .on_request(|_context, body| async move { Ok(body.to_ascii_uppercase()) })
        .concurrency(64)
        .on_stream(|_context, mut stream| async move {
            let mut total = 0;
            while let Some(chunk) = stream.recv().await? {
                total += chunk.len();
            }

            stream.send(format!("{total} bytes")).await?;
            Ok(stream.finish().await?)
        })
}
