//! Three members in one process: a request, a crash, and its detection.
//!
//! ```sh
//! cargo run --example hello_tokio
//! ```
//!
//! `testing::cluster_with` (feature `ca`) starts a certificate authority and the members on
//! loopback, so this needs no set-up. The example `join_with_invite` joins a real cluster with an
//! invite.

use ifrit::{Event, Handlers, testing};
use std::error::Error;

const NAMES: [&str; 3] = ["alice", "bob", "carol"];

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let cluster = testing::cluster_with(NAMES.len(), |n, builder| {
        let name = NAMES[n];
        let greet = move |_context, _body| async move { Ok(format!("hello from {name}")) };
        builder.declared_name(name).handlers(Handlers::new().on_request(greet).concurrency(64))
    })
    .await?;
    let [alice, bob, carol] = cluster.members() else { unreachable!("there are three names") };

    for peer in alice.snapshot().peers() {
        println!("alice sees that {peer}");
    }

    let reply = alice.request(bob.id(), "hello").await?;
    println!("bob replies {reply:?}");

    // Subscribe first, so that the event cannot be missed.
    let mut events = alice.events();
    println!("carol crashes");
    carol.abort().await?;

    while let Some(event) = events.next().await {
        if matches!(event, Event::Down { .. }) {
            println!("alice sees that {event}");
            break;
        }
    }

    cluster.stop().await;
    Ok(())
}
