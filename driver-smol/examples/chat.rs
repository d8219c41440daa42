// A chat program. Run `chat DIR NAME`; each input line is broadcast. The name is a tag visible to
// all members. Broadcasts are signed, so no member can impersonate another.
use ifrit_smol::{Broadcast, Client, Event, MemberId, builder};
use smol::io::{AsyncBufReadExt, BufReader};
use smol::stream::StreamExt;

type Error = Box<dyn std::error::Error + Send + Sync>;

#[expect(clippy::large_enum_variant, reason = "only one exists at a time")]
enum Input {
    Line(Option<std::io::Result<String>>),
    Broadcast(Option<Broadcast>),
    Event(Option<Event>),
}

fn main() -> Result<(), Error> {
    smol::block_on(chat())
}

async fn chat() -> Result<(), Error> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [dir, name] = &args[..] else { return Err("usage: chat DIR NAME".into()) };
    let invite = std::env::var("IFRIT_JOIN").unwrap_or_default();
    let me = builder().data_dir(dir).invite(invite).name(name).start().await?;
    let (mut broadcasts, mut events) = (me.broadcasts(), me.events());
    me.joined().await?;
    println!("* {} peers online", me.peers().await?.len());
    let mut lines = BufReader::new(smol::Unblock::new(std::io::stdin())).lines();
    loop {
        let next = smol::future::or(
            async { Input::Line(lines.next().await) },
            smol::future::or(async { Input::Broadcast(broadcasts.next().await) }, async {
                Input::Event(events.next().await)
            }),
        );
        match next.await {
            Input::Line(Some(line)) => _ = me.broadcast(line?).await?,
            Input::Line(None) => return Ok(me.leave().await?),
            Input::Broadcast(Some(Broadcast::Message { author, body, .. })) => {
                // Replace control characters, so that peers cannot inject escape sequences.
                let line = String::from_utf8_lossy(&body).replace(char::is_control, "?");
                println!("{}: {line}", name_of(&me, author).await?);
            }
            Input::Broadcast(Some(Broadcast::Missed { author, from, to, .. })) => {
                println!("* missed {} lines from {}", to - from, name_of(&me, author).await?);
            }
            Input::Event(Some(
                event @ (Event::Up { .. } | Event::Left { .. } | Event::Down { .. }),
            )) => {
                println!("* {event}");
            }
            Input::Broadcast(None) | Input::Event(None) => {
                return Err("the member has stopped".into());
            }
            Input::Broadcast(Some(_)) | Input::Event(Some(_)) => {}
        }
    }
}

/// Returns a member's name followed by its short id, which distinguishes members with the same
/// name.
async fn name_of(me: &Client, member: MemberId) -> Result<String, Error> {
    let name = me.member(member).await?.and_then(|member| member.label()).unwrap_or_default();
    Ok(format!("{name} ({})", member.short()))
}
