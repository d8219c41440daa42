//! A crash-tolerant work queue. A boss distributes files to the workers for hashing, one job per
//! worker at a time. If a worker goes down, its job is reassigned.
//!
//! ```sh
//! cargo run --example work_queue -- DIR          # starts a worker
//! cargo run --example work_queue -- DIR FILE...  # starts a boss
//! ```
//!
//! On the first start, set `IFRIT_JOIN` to an invite from `ifrit ca invite`. After that, the
//! member's identity is in DIR.

use ifrit::{
    Bytes, Change, Client, Context, Failure, Handlers, Member, MemberId, Snapshot, builder,
    error::CallError,
};
use sha2::{Digest, Sha256};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    path::PathBuf,
    time::Duration,
};
use tokio::{
    signal::unix::{SignalKind, signal},
    task::{AbortHandle, JoinSet},
};

type Error = Box<dyn std::error::Error + Send + Sync>;

/// Delay before a worker whose request failed is given another job.
const RETRY_DELAY: Duration = Duration::from_secs(1);

#[tokio::main]
async fn main() -> Result<(), Error> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [dir, files @ ..] = &args[..] else { return Err("usage: work_queue DIR [FILE...]".into()) };
    let invite = std::env::var("IFRIT_JOIN").unwrap_or_default();

    let is_worker = files.is_empty();
    let me = builder()
        .data_dir(dir)
        .invite(invite)
        .tag("role", if is_worker { "worker" } else { "boss" })
        .handlers(Handlers::new().on_request(work).concurrency(8))
        .start()
        .await?;
    me.joined().await?;

    let shutdown = shutdown_signal()?;
    if is_worker {
        println!("{} is waiting for jobs", me.id());
        shutdown.await;
    } else {
        tokio::select! {
            result = Scheduler::new(files).run(&me) => result?,
            () = shutdown => {}
        }
    }
    Ok(me.leave().await?)
}

/// Returns a future that completes on `SIGTERM` or Ctrl-C. Neither ends the process after this
/// call.
fn shutdown_signal() -> std::io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;

    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

/// Performs a job on a worker.
async fn work(context: Context, body: Bytes) -> Result<Vec<u8>, Failure> {
    println!("{} bytes for {}", body.len(), context.from);
    Ok(Sha256::digest(&body).to_vec())
}

/// The state of the boss.
#[derive(Default)]
struct Scheduler {
    /// The jobs that are waiting for a worker.
    queue: VecDeque<PathBuf>,
    idle: BTreeSet<MemberId>,
    busy: BTreeMap<MemberId, Assignment>,
    requests: JoinSet<Outcome>,
}

/// The current job of a busy worker.
struct Assignment {
    job: PathBuf,
    request: AbortHandle,
}

/// The result of a request to a worker.
struct Outcome {
    worker: MemberId,
    result: Result<Bytes, CallError>,
}

impl Scheduler {
    fn new(files: &[String]) -> Self {
        Self { queue: files.iter().map(PathBuf::from).collect(), ..Self::default() }
    }

    /// Runs until all jobs are done.
    async fn run(mut self, me: &Client) -> Result<(), Error> {
        // The first snapshot reports every live member as added.
        let mut watch = me.watch();

        while !self.queue.is_empty() || !self.busy.is_empty() {
            self.assign_jobs(me).await?;

            tokio::select! {
                biased; // a random order would make simulated runs irreproducible
                snapshot = watch.next() => self.on_changes(&snapshot.ok_or("the member has stopped")?),
                Some(joined) = self.requests.join_next() => {
                    // An error means that the request was cancelled.
                    if let Ok(outcome) = joined {
                        self.on_outcome(outcome);
                    }
                }
            }
        }
        Ok(())
    }

    /// Gives a job to each idle worker, as long as there are jobs.
    async fn assign_jobs(&mut self, me: &Client) -> Result<(), Error> {
        while let Some(&worker) = self.idle.first() {
            let Some(job) = self.queue.pop_front() else { break };
            let body = tokio::fs::read(&job).await?;
            let request = self.requests.spawn(send_job(me.clone(), worker, body));

            self.idle.remove(&worker);
            self.busy.insert(worker, Assignment { job, request });
        }
        Ok(())
    }

    fn on_changes(&mut self, snapshot: &Snapshot) {
        for change in snapshot.changes() {
            match change {
                Change::Added(member) if member.tag("role") == Some("worker") => {
                    self.idle.insert(member.id);
                }
                Change::Removed(member) => self.on_removed(&member),
                Change::Added(_) | Change::Updated(_) | Change::Restarted(_) => {}
                _ => {}
            }
        }
    }

    fn on_removed(&mut self, member: &Member) {
        self.idle.remove(&member.id);
        let Some(Assignment { job, request }) = self.busy.remove(&member.id) else { return };

        // The worker will not reply, so do not wait for the request to time out.
        println!("requeueing {}: {} takes no more work", job.display(), member.id);
        request.abort();
        self.queue.push_front(job);
    }

    fn on_outcome(&mut self, outcome: Outcome) {
        let Outcome { worker, result } = outcome;
        let Some(Assignment { job, .. }) = self.busy.remove(&worker) else { return };
        self.idle.insert(worker);

        match result {
            Ok(digest) => println!("{}  {} by {worker}", hex(&digest), job.display()),
            // Retrying would fail in the same way.
            Err(error @ CallError::TooLarge { .. }) => println!("{}: {error}", job.display()),
            Err(error) => {
                println!("requeueing {}: request to {worker} failed: {error}", job.display());
                self.queue.push_back(job);
            }
        }
    }
}

/// Sends a job to `worker`, and waits for the result.
async fn send_job(me: Client, worker: MemberId, body: Vec<u8>) -> Outcome {
    let result = me.request(worker, body).await;
    if result.is_err() {
        // The worker counts as busy until this returns.
        tokio::time::sleep(RETRY_DELAY).await;
    }
    Outcome { worker, result }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
