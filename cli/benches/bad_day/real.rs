//! The real deployment: one process per member, each in a network namespace of its own.
//!
//! A member is this executable, which exchanges lines of JSON with the client on its standard input
//! and output.

use crate::{
    cache::{Cache, Error},
    deployment::{Barrier, CERTIFICATE_LIFETIME, Deployment, EDGE_SITE, LEASE, MEMBERS},
    hosts::{Faults, HUB},
    member::{self, Input, Output, QUEUE},
    site::Site,
    wan::Wan,
};
use ifrit_driver::store::load_identity;
use std::{
    collections::BTreeMap,
    env,
    fs::File,
    io::{self, BufRead, BufReader, Write},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::mpsc::{Receiver, SyncSender, sync_channel},
    thread,
    time::{Duration, Instant},
};

/// The cluster's expected size, as in the simulator.
const EXPECTED_MEMBERS: &str = "16";

pub(crate) struct Real {
    processes: BTreeMap<usize, Child>,
    invites: Vec<String>,
    output: SyncSender<(usize, Output)>,
    outputs: Receiver<(usize, Output)>,
    wan: Wan,
    site: Site,
    /// The directory for the members' logs and recordings.
    out: PathBuf,
    created: Instant,
}

impl Real {
    pub(crate) fn new(out: &Path) -> Self {
        let lease = format!("--lease={}s", LEASE.as_secs());
        let lifetime = format!("--cert-lifetime={}s", CERTIFICATE_LIFETIME.as_secs());
        let site = Site::with_params(MEMBERS, &["--members", EXPECTED_MEMBERS, &lease, &lifetime]);

        let invite = |member| site.ca.invite(&site.world, &[&format!("--name=cache-{member}")]);
        let (output, outputs) = sync_channel(QUEUE);
        Self {
            processes: BTreeMap::new(),
            invites: (0..MEMBERS).map(invite).collect(),
            output,
            outputs,
            wan: Wan::new(&site.lab),
            site,
            out: out.to_owned(),
            created: Instant::now(),
        }
    }
}

impl Deployment for Real {
    fn now(&self) -> Duration {
        self.created.elapsed()
    }

    fn start(&mut self, member: usize) {
        let name = format!("cache-{member}");
        let mut command = Command::new(env::current_exe().expect("the executable exists"));
        command.arg("member").arg(self.site.world.path(&name));
        command.arg(self.out.join(format!("{name}.rec")));
        command.env("IFRIT_JOIN", &self.invites[member]);

        let log = self.out.join(format!("{name}.log"));
        let log = File::options().create(true).append(true).open(log).expect("the log opens");
        let mut command = self.site.lab.on(member, &command);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log);
        let mut process = command.spawn().expect("the member starts");

        let stdout = BufReader::new(process.stdout.take().expect("stdout is piped"));
        let output = self.output.clone();
        thread::spawn(move || {
            // A crash may cut the last line short.
            let lines = stdout.lines().map_while(Result::ok);
            let mut outputs = lines.map_while(|line| serde_json::from_str(&line).ok());
            outputs.all(|it| output.send((member, it)).is_ok())
        });
        self.processes.insert(member, process);
    }

    fn kill(&mut self, member: usize) {
        let mut process = self.processes.remove(&member).expect("the member has started");
        process.kill().expect("the process is a child");
        process.wait().expect("the process is a child");
    }

    fn set_barrier(&mut self, barrier: Barrier) {
        for host in 0..MEMBERS {
            let is_inside = EDGE_SITE.contains(&host);
            let is_cut =
                |other: &usize| barrier != Barrier::None && EDGE_SITE.contains(other) != is_inside;
            let drop_from = (0..MEMBERS).filter(is_cut).collect();
            self.site.lab.set(host, &Faults { drop_from, ..Faults::default() });
        }

        let ca = if barrier == Barrier::Partition { "drop" } else { "accept" };
        for host in EDGE_SITE {
            self.site.lab.filter(host, &format!("ip saddr {HUB} {ca}"));
        }
    }

    fn set_loss(&mut self, member: usize, rate: f64) {
        self.wan.set_loss(member, rate);
    }

    fn set_ca_running(&mut self, is_running: bool) {
        match is_running {
            true => self.site.serve(),
            false => self.site.ca.stop(),
        }
    }

    fn send(&mut self, member: usize, input: Input) {
        let process = self.processes.get_mut(&member).expect("the member has started");
        let stdin = process.stdin.as_mut().expect("stdin is piped");

        let line = serde_json::to_string(&input).expect("inputs serialise") + "\n";
        let sent = stdin.write_all(line.as_bytes());
        sent.unwrap_or_else(|error| panic!("member {member} has exited: {error}"));
    }

    fn receive(&mut self, deadline: Duration) -> Option<(usize, Output)> {
        self.outputs.recv_timeout(deadline.saturating_sub(self.now())).ok()
    }
}

impl Drop for Real {
    fn drop(&mut self) {
        while let Some(&member) = self.processes.keys().next() {
            self.kill(member);
        }
    }
}

/// Runs a member as the tutorial's program does, but with a recording, and with concurrent
/// commands.
#[tokio::main]
pub(crate) async fn run_member(dir: PathBuf, recording: PathBuf) -> Result<(), Error> {
    tracing_subscriber::fmt().with_ansi(false).with_writer(io::stderr).init();

    let builder = ifrit::builder().data_dir(&dir).invite(env::var("IFRIT_JOIN")?);
    let cache = Cache::start(builder.record(recording)).await?;

    let (input, inputs) = tokio::sync::mpsc::channel(QUEUE);
    thread::spawn(move || {
        let lines = io::stdin().lines().map_while(Result::ok);
        let mut inputs = lines.map(|line| serde_json::from_str(&line).expect("input is valid"));
        inputs.all(|it| input.blocking_send(it).is_ok())
    });

    let output = |it| println!("{}", serde_json::to_string(&it).expect("outputs serialise"));
    let identity = move || load_identity(&dir).expect("the identity is valid");
    member::serve(cache, inputs, output, identity).await;
    Ok(())
}
