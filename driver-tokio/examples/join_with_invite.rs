use ifrit::{Client, Event, Handlers, builder};
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = std::env::args().nth(1).ok_or("usage: join_with_invite DIR")?;
    // The invite is needed only on the first start. After that, the identity is in DIR.
    let invite = std::env::var("IFRIT_JOIN").unwrap_or_default();

    let handlers = Handlers::new()
        .on_request(|context, _| async move { Ok(format!("hello {}", context.from)) })
        .concurrency(64);
    let me = builder().data_dir(dir).invite(invite).handlers(handlers).start().await?;

    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        () = greet_peers(&me) => {}
        _ = terminate.recv() => {}
        result = tokio::signal::ctrl_c() => result?,
    }
    Ok(me.leave().await?)
}

async fn greet_peers(me: &Client) {
    let mut events = me.events();
    while let Some(event) = events.next().await {
        println!("{event}");

        if let Event::Up { member } = event {
            match me.request(member.id, "hello").await {
                Ok(reply) => println!("{} says {reply:?}", member.id),
                Err(error) => println!("request to {} failed: {error}", member.id),
            }
        }
    }
}
