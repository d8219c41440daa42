//! Real members and a real CA, because the simulator has no model of check-ins.
//!
//! Real time is too noisy for the bound of 10 s. The limit is the application's instead: `joined()`
//! must not give up.

use futures_util::future::join_all;
use ifrit_core::{Rng, RngSeed};
use ifrit_tokio::{Client, ca};
use std::{path::PathBuf, time::Duration};

const ANY: &str = "127.0.0.1:0";
const EPISODES: usize = 2;
/// Time after which a condition is assumed never to be met.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The random choices of one history.
struct Dice(Rng);

impl Dice {
    fn new(seed: u64) -> Self {
        Self(RngSeed([0; 32]).child(&seed.to_string()).rng())
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.0.below(choices.len() as u64) as usize]
    }
}

/// Stops some or all members, and perhaps the CA, and starts some members again. Does so repeatedly.
pub(crate) async fn check(seed: u64) -> Result<(), String> {
    let mut dice = Dice::new(seed);
    let root = tempfile::tempdir().unwrap();
    let mut server = ca::serve(root.path().join("ca"), ANY).await.unwrap();
    let mut dirs = (0..).map(|index| root.path().join(format!("member-{index}")));

    let mut running = Vec::new();
    for dir in dirs.by_ref().take(dice.pick(&[2, 3, 5])) {
        running.push(start(&server, dir).await);
    }
    let mut story = format!("seed {seed}: {} members start", running.len());
    await_recovery(&running).await.map_err(|error| format!("{story}: {error}"))?;

    for _ in 0..EPISODES {
        let survivors = dice.pick(&[0, 0, 1]).min(running.len() - 1);
        let is_crash = dice.pick(&[false, true]);
        let stopped = running.split_off(survivors);
        story += &format!("; {} stop (crash: {is_crash})", stopped.len());
        for (client, _) in &stopped {
            if is_crash { client.abort().await.unwrap() } else { client.stop().await.unwrap() }
        }

        if dice.pick(&[false, false, true]) {
            story += ", the CA restarts";
            let addr = server.local_addr();
            server.stop().await;
            server = ca::serve(root.path().join("ca"), &addr.to_string()).await.unwrap();
        }

        for (_, old_dir) in stopped.into_iter().take(dice.pick(&[1, 1, 2, 3])) {
            let is_replaced = dice.pick(&[false, true]);
            story += if is_replaced { ", one is replaced" } else { ", one restarts" };
            let dir = if is_replaced { dirs.next().unwrap() } else { old_dir };
            running.push(start(&server, dir).await);
        }
        await_recovery(&running).await.map_err(|error| format!("{story}: {error}"))?;
    }

    for (client, _) in running {
        client.abort().await.unwrap();
    }
    server.stop().await;
    Ok(())
}

async fn start(server: &ca::Server, dir: PathBuf) -> (Client, PathBuf) {
    let builder = ifrit_tokio::builder().bind(ANY.parse().unwrap()).data_dir(&dir);
    let builder =
        if dir.exists() { builder } else { builder.invite(server.invite().await.unwrap()) };
    (builder.start().await.unwrap(), dir)
}

async fn await_recovery(running: &[(Client, PathBuf)]) -> Result<(), String> {
    let mut ids: Vec<_> = running.iter().map(|(client, _)| client.id()).collect();
    ids.sort_unstable();

    let recover = async |(client, _): &(Client, PathBuf)| {
        client.joined().await.map_err(|error| error.to_string())?;

        let ids = ids.clone();
        let lists_all = client.wait_for(move |view| {
            view.live() == ids.len() && view.live_members().all(|id| ids.contains(&id))
        });
        match tokio::time::timeout(TIMEOUT, lists_all).await {
            Ok(result) => result.map_err(|error| error.to_string()),
            Err(_) => Err(format!("{} does not list exactly the running members", client.id())),
        }
    };
    join_all(running.iter().map(recover)).await.into_iter().collect()
}
