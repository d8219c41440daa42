//! A chat program on smol, in which each input line is broadcast. Broadcasts are signed, so no
//! member can impersonate another. NAME is a tag that all members can see.
//!
//! ```sh
//! cargo run --example chat -- DIR NAME
//! ```
//!
//! On the first start, set `IFRIT_JOIN` to an invite from `ifrit ca invite`. After that, the
//! member's identity is in DIR.

use ifrit_smol::{Broadcast, Broadcasts, Client, Event, Events, MemberId, builder};
use smol::{
    Unblock, future,
    io::{AsyncBufReadExt, BufReader},
    stream::StreamExt,
};

type Error = Box<dyn std::error::Error + Send + Sync>;

fn main() -> Result<(), Error> {
    smol::block_on(chat())
}

async fn chat() -> Result<(), Error> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [dir, name] = &args[..] else { return Err("usage: chat DIR NAME".into()) };
    let invite = std::env::var("IFRIT_JOIN").unwrap_or_default();

    let me = builder().data_dir(dir).invite(invite).declared_name(name).start().await?;
    let broadcasts = me.broadcasts();
    let events = me.events();
    me.joined().await?;
    println!("* {} peers online", me.snapshot().peers().count());

    // All three run concurrently, until the input ends or one of them fails.
    let printing = future::or(print_broadcasts(&me, broadcasts), print_events(events));
    future::or(broadcast_input(&me), printing).await?;

    Ok(me.leave().await?)
}

/// Broadcasts each line of the standard input.
async fn broadcast_input(me: &Client) -> Result<(), Error> {
    let mut lines = BufReader::new(Unblock::new(std::io::stdin())).lines();
    while let Some(line) = lines.next().await {
        me.broadcast(line?).await?;
    }
    Ok(())
}

/// Prints the lines that members broadcast.
async fn print_broadcasts(me: &Client, mut broadcasts: Broadcasts) -> Result<(), Error> {
    while let Some(broadcast) = broadcasts.next().await {
        match broadcast {
            Broadcast::Message { author, body, .. } => {
                // Replace control characters, so that peers cannot inject escape sequences.
                let line = String::from_utf8_lossy(&body).replace(char::is_control, "?");
                println!("{}: {line}", name_of(me, author));
            }
            Broadcast::Missed { author, from, to, .. } => {
                println!("* missed {} lines from {}", to - from, name_of(me, author));
            }
            _ => {}
        }
    }
    Err("the member has stopped".into())
}

/// Prints who comes and goes.
async fn print_events(mut events: Events) -> Result<(), Error> {
    while let Some(event) = events.next().await {
        if matches!(event, Event::Up { .. } | Event::Left { .. } | Event::Down { .. }) {
            println!("* {event}");
        }
    }
    Err("the member has stopped".into())
}

/// Returns a member's name followed by its short id, which distinguishes members with the same
/// name.
fn name_of(me: &Client, member: MemberId) -> String {
    let name = me.snapshot().member(member).and_then(|member| member.label()).unwrap_or_default();
    format!("{name} ({})", member.short())
}
