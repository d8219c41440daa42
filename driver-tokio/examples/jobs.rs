// A crash-tolerant work queue. `jobs DIR` starts a worker. `jobs DIR FILE...` distributes the files
// to the workers for hashing, one job per worker at a time. If a worker goes down, its job is
// reassigned.
use ifrit_tokio::{Bytes, Change, Client, Context, Handlers, MemberId, RequestError, builder};
use sha2::{Digest, Sha256};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    path::PathBuf,
};
use tokio::task::{AbortHandle, JoinSet};

type Error = Box<dyn std::error::Error + Send + Sync>;

/// Delay before a worker whose request failed is given another job.
const RETRY_DELAY: std::time::Duration = std::time::Duration::from_secs(1);

#[tokio::main]
async fn main() -> Result<(), Error> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [dir, files @ ..] = &args[..] else { return Err("usage: jobs DIR [FILE...]".into()) };
    let invite = std::env::var("IFRIT_JOIN").unwrap_or_default();
    let work = |context: Context, body: Bytes| async move {
        println!("{} bytes for {}", body.len(), context.from);
        Ok(Sha256::digest(&body).to_vec())
    };
    let role = if files.is_empty() { "worker" } else { "boss" };
    let me = builder()
        .data_dir(dir)
        .invite(invite)
        .tag("role", role)
        .handlers(Handlers::new().on_request(work))
        .start()
        .await?;
    me.joined().await?;
    if files.is_empty() {
        println!("{} is waiting for jobs", me.id());
        return Ok(tokio::signal::ctrl_c().await?);
    }
    run(&me, files.iter().map(PathBuf::from).collect()).await?;
    Ok(me.leave().await?)
}

async fn run(me: &Client, mut jobs: VecDeque<PathBuf>) -> Result<(), Error> {
    let (mut watch, mut free) = (me.watch().await?, BTreeSet::<MemberId>::new());
    // The current job of each busy worker, with a handle for cancelling it.
    let mut busy = BTreeMap::<MemberId, (PathBuf, AbortHandle)>::new();
    let mut running = JoinSet::new();
    while !(jobs.is_empty() && busy.is_empty()) {
        while !free.is_empty() && !jobs.is_empty() {
            let (Some(worker), Some(job)) = (free.pop_first(), jobs.pop_front()) else { break };
            let (me, body) = (me.clone(), tokio::fs::read(&job).await?);
            let task = running.spawn(async move {
                let result = me.request(worker, body).await;
                if result.is_err() {
                    tokio::time::sleep(RETRY_DELAY).await; // back off before reusing this worker
                }
                (worker, result)
            });
            busy.insert(worker, (job, task));
        }
        tokio::select! {
            biased; // a random order would make simulated runs irreproducible
            live = watch.next() => for change in live.ok_or("the member has stopped")?.changes {
                match change {
                    Change::Added(member) if member.tag("role") == Some("worker") => _ = free.insert(member.id),
                    Change::Removed(member) => {
                        free.remove(&member.id);
                        // The worker will not reply, so requeue its job without waiting for the
                        // request to time out.
                        if let Some((job, task)) = busy.remove(&member.id) {
                            println!("requeueing {}: {} is {}", job.display(), member.id, member.state);
                            task.abort();
                            jobs.push_front(job);
                        }
                    }
                    Change::Added(_) | Change::Updated(_) | Change::Restarted(_) => {}
                }
            },
            Some(finished) = running.join_next() => {
                let Ok((worker, result)) = finished else { continue }; // the task was cancelled
                let Some((job, _)) = busy.remove(&worker) else { continue };
                free.insert(worker);
                match result {
                    Ok(digest) => println!("{}  {} by {worker}", hex(&digest), job.display()),
                    Err(error @ RequestError::TooLarge { .. }) => println!("{}: {error}", job.display()),
                    Err(error) => {
                        println!("requeueing {}: request to {worker} failed: {error}", job.display());
                        jobs.push_back(job);
                    }
                }
            }
        }
    }
    Ok(())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
