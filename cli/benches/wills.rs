//! Counts the requests that fail when a program with an embedded member is killed with `kill -9`,
//! without and with `ifrit will`: `cargo bench --bench wills`.
//!
//! Three servers run as processes, with default settings. A client sends 200 requests per second to
//! the owners of its keys, and retries as the tutorial does.

#[path = "../tests/common/mod.rs"]
mod common;

use common::{Process, World, free_port};
use futures_util::future::join_all;
use ifrit::{Builder, Client, Handlers, error::CallError};
use std::{env, fs, future::pending, path::Path, process::Command, time::Duration};
use tokio::{task::spawn_blocking, time::sleep};

const SERVERS: usize = 3;
const KILLS: usize = 5;
/// The requests around each kill, which comes after the first second.
const REQUESTS: u32 = 1200;
const INTERVAL: Duration = Duration::from_millis(5);

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    if let [_, role, secret, dir, addr, seed] = &Vec::from_iter(env::args())[..]
        && role == "serve"
    {
        let handlers = Handlers::new().concurrency(64).on_request(async |_, key| Ok(key));
        let builder = member(secret.as_ref(), addr, seed)?.data_dir(dir).tag("server", "");
        let _me = builder.handlers(handlers).start().await?;
        return pending().await;
    }

    for sends_will in [false, true] {
        let mut failed = 0;
        for _ in 0..KILLS {
            failed += failures_after_a_kill(sends_will).await?;
        }
        let name = if sends_will { "with `ifrit will`" } else { "without a will" };
        println!(
            "{name}: {failed} of {} requests failed, in {KILLS} kills",
            REQUESTS as usize * KILLS
        );
    }
    Ok(())
}

fn member(secret: &Path, addr: &str, seed: &str) -> anyhow::Result<Builder> {
    Ok(ifrit::builder()
        .open_cluster(fs::read(secret)?)
        .bind(addr.parse::<std::net::SocketAddr>()?)
        .seed_addr(seed))
}

async fn failures_after_a_kill(sends_will: bool) -> anyhow::Result<usize> {
    let world = World::new();
    world.ok(&["ca", "init", "--open", "--dir", &world.path("net").to_string_lossy()]);
    let secret = world.path("net/root.pem");
    let new_addr = || format!("127.0.0.1:{}", free_port());

    let seed = new_addr();
    let client = member(&secret, &seed, &seed)?.start().await?;
    let mut servers = Vec::new();
    for name in (0..SERVERS).map(|n| n.to_string()) {
        let mut command = Command::new(env::current_exe()?);
        command.arg("serve").arg(&secret).arg(world.path(&name)).arg(new_addr()).arg(&seed);
        servers.push(Process::spawn(&world, &name, command));
    }
    while client.snapshot().peers().count() < SERVERS {
        sleep(INTERVAL).await;
    }

    let mut victim = servers.remove(0);
    let dir = world.path("0");
    let kill = async {
        sleep(Duration::from_secs(1)).await;
        let kill = move || {
            victim.kill();
            sends_will
                .then(|| common::ifrit().args(["will", "--dir"]).arg(dir).output())
                .transpose()
        };
        spawn_blocking(kill).await
    };
    let requests = (0..REQUESTS).map(async |key| {
        sleep(INTERVAL * key).await;
        call(&client, key.to_string()).await
    });

    let (killed, results) = tokio::join!(kill, join_all(requests));
    killed??;
    Ok(results.into_iter().filter(|is_served| !is_served).count())
}

/// Returns `true` if the key's owner has responded. Only a request that has not run is repeated.
async fn call(client: &Client, key: String) -> bool {
    loop {
        let servers = client.snapshot().among(|member| member.tags.contains_key("server"));
        let Some(owner) = servers.owner(&key) else { return false };
        match client.request(owner.id, key.clone()).await {
            Err(CallError::Refused | CallError::Unreachable(_)) => sleep(INTERVAL * 20).await,
            result => return result.is_ok(),
        }
    }
}
