//! A service with a bug, and a scenario that finds it and shrinks to its cause.
//!
//! ```sh
//! cargo run --example shrink_a_bug
//! ```
//!
//! Each member subscribes to every peer that comes up. The bug is that a peer which restarts quickly
//! is never down, and so loses its subscribers.

use ifrit_driver::{
    Builder, Client, Event, Handlers, MemberId, driver::Runtime, error::StartError,
};
use ifrit_sim::app::ScenarioTest;
use std::{collections::BTreeSet, error::Error, future::ready, sync::Mutex, time::Duration};

const SCENARIO: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/bad-evening.toml");

fn main() -> Result<(), Box<dyn Error>> {
    let test =
        ScenarioTest::read(SCENARIO, |builder| start(builder, true))?.check(all_are_subscribed);
    for seed in 0..20 {
        let run = test.run(seed)?;
        if !run.passed() {
            let page = std::env::temp_dir().join("bad-evening.html");
            run.write_page(&page)?;
            println!("{run}\nThe page is {}.\n\n{}", page.display(), test.shrink(seed)?.to_toml());
            return Ok(());
        }
    }
    Err("no seed finds the bug".into())
}

/// Starts a member of the service on any runtime. In production, pass `ifrit::builder()`.
async fn start<R: Runtime>(builder: Builder<R>, has_bug: bool) -> Result<Client, StartError> {
    let runtime = builder.runtime();
    let subscribers = Mutex::new(BTreeSet::new());
    let handlers = Handlers::new().concurrency(16).on_request(move |context, body| {
        let mut subscribers = subscribers.lock().expect("no task panics with the lock");
        if body == "subscribe" {
            subscribers.insert(context.from);
            runtime.note(&format!("has {} subscribers", subscribers.len()));
        }
        ready(Ok(subscribers.contains(&context.from).to_string()))
    });

    let me = builder.handlers(handlers).start().await?;
    let (client, mut events) = (me.clone(), me.events());
    tokio::spawn(async move {
        while let Some(event) = events.next().await {
            match event {
                Event::Up { member } => _ = tokio::spawn(subscribe(client.clone(), member.id)),
                Event::Restarted { member } if !has_bug => {
                    _ = tokio::spawn(subscribe(client.clone(), member.id))
                }
                _ => {}
            }
        }
    });
    Ok(me)
}

async fn subscribe(me: Client, peer: MemberId) {
    while me.request(peer, "subscribe").await.is_err() && me.snapshot().member(peer).is_some() {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

async fn all_are_subscribed(members: Vec<Client>) {
    // A shrunk scenario may end in the middle of a fault.
    tokio::time::sleep(Duration::from_secs(15)).await;

    for member in &members {
        for peer in members.iter().filter(|peer| peer.id() != member.id()) {
            if let Ok(response) = member.request(peer.id(), "am I subscribed?").await {
                assert_eq!(response, "true", "a member is not subscribed to its peer");
            }
        }
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn scenario_finds_the_bug_and_shrinks_to_a_quick_restart() -> Result<(), Box<dyn Error>> {
    let test = |has_bug| ScenarioTest::read(SCENARIO, move |builder| start(builder, has_bug));
    let (buggy, fixed) =
        (test(true)?.check(all_are_subscribed), test(false)?.check(all_are_subscribed));

    let seed = (0..20).find(|seed| buggy.run(*seed).is_ok_and(|run| !run.passed()));
    let seed = seed.ok_or("no seed finds the bug")?;
    let small = buggy.shrink(seed)?;
    assert_eq!(Vec::from_iter(small.at.iter().map(|at| at.action.name())), ["crash", "restart"]);

    let run = fixed.run(seed)?;
    assert!(run.passed(), "{run}");
    Ok(())
}
