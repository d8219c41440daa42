//! Three gRPC servers behind a balancer, through a rolling restart and crashes. The service is
//! gRPC's health check, which needs no code generation.

mod transport;

use anyhow::{Result, ensure};
use ifrit::{Client, MemberId};
use ifrit_integrations::{Cluster, wait_until};
use std::time::{Duration, Instant};
use tokio::{task::JoinSet, time};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
use transport::Balanced;

const SERVERS: [&str; 3] = ["alice", "bob", "carol"];
const CALL_INTERVAL: Duration = Duration::from_millis(5);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

#[tokio::main]
async fn main() -> Result<()> {
    let cluster = Cluster::new().await?;
    let me = cluster.member("client").await?.start().await?;
    me.joined().await?;
    let client = HealthClient::new(transport::balance(&me)?);

    let mut servers = Vec::new();
    for name in SERVERS {
        servers.push((name, start_server(&cluster, name, &me).await?));
    }

    for (name, server) in &mut servers {
        // The calls that go to a crashed server fail, until it is reported down.
        let crash = async {
            server.abort().await?;
            wait_until("the server is down", async || !is_live(&me, server.id())).await
        };
        under_load(&format!("{name} crashes"), &client, crash).await?;

        let restart = async {
            *server = start_server(&cluster, name, &me).await?;
            Ok(())
        };
        let failed = under_load(&format!("{name} returns"), &client, restart).await?;
        ensure!(failed == 0, "calls failed after the crash was detected");
    }

    let rolling_restart = async {
        for (name, server) in &mut servers {
            let began = Instant::now();
            server.leave().await?;
            println!("{name} left in {:.1?}", began.elapsed());

            *server = start_server(&cluster, name, &me).await?;
        }
        Ok(())
    };
    let failed = under_load("rolling restart", &client, rolling_restart).await?;
    ensure!(failed == 0, "calls failed during a rolling restart");
    Ok(())
}

/// Starts a server, and waits until `observer` sees it as live.
async fn start_server(cluster: &Cluster, name: &str, observer: &Client) -> Result<Client> {
    let (_, service) = tonic_health::server::health_reporter();
    let server = transport::serve(cluster.member(name).await?, service).start().await?;

    server.joined().await?;
    wait_until("the server is live", async || is_live(observer, server.id())).await?;
    Ok(server)
}

fn is_live(observer: &Client, id: MemberId) -> bool {
    observer.snapshot().peers().any(|peer| peer.id == id)
}

/// Makes calls at a fixed rate, without retries, while `step` runs. Returns how many failed.
async fn under_load(
    what: &str,
    client: &HealthClient<Balanced>,
    step: impl Future<Output = Result<()>>,
) -> Result<usize> {
    let mut calls = JoinSet::new();
    let load = async {
        loop {
            calls.spawn(call(client.clone()));
            time::sleep(CALL_INTERVAL).await;
        }
    };
    tokio::select! {
        result = step => result?,
        () = load => {}
    }

    let results = calls.join_all().await;
    let errors = Vec::from_iter(results.iter().filter_map(|result| result.as_ref().err()));
    println!("{what}: {} of {} calls failed", errors.len(), results.len());
    if let Some(error) = errors.first() {
        println!("  {}", error.root_cause());
    }
    Ok(errors.len())
}

async fn call(mut client: HealthClient<Balanced>) -> Result<()> {
    time::timeout(CALL_TIMEOUT, client.check(HealthCheckRequest::default())).await??;
    Ok(())
}
