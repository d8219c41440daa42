//! A soak test with real agents on separate hosts, two overlapping faults per minute, an attacker,
//! and continuous pings, requests, broadcasts and lookups over HTTP and DNS. Run as root:
//! `cargo bench --bench soak -- --agents 30 --for 3d --seed 1`
//!
//! Each agent has a supervisor and a CPU limit, offers a service with an HTTP check, and renews its
//! certificate every 20 minutes. Each round of faults has every [`Fault`] once, in random order,
//! each while another agent suffers an [`Overlap`].
//!
//! Failures are printed as they occur and again at the end. A broadcast that a running agent misses
//! counts as a failure. One status line per minute shows the fault and the affected agent, the time
//! until all agents saw all members live again, the number of completed rounds of load, and the
//! median [`STATS`] across agents. The end shows how they changed for each of the [`SUBJECTS`].
//!
//! `--environment` instead injects faults of the [`environment`], and `--alerts` tests the
//! [`alerts`].

#[path = "../accuser/mod.rs"]
mod accuser;
mod alerts;
mod cgroup;
mod child;
#[path = "../../tests/common/mod.rs"]
mod common;
mod environment;
#[path = "../../tests/namespaces/hosts.rs"]
#[expect(dead_code, reason = "the remaining items are used by the tests")]
mod hosts;
mod machine;
#[path = "../../tests/namespaces/site.rs"]
#[expect(
    dead_code,
    clippy::unwrap_used,
    reason = "test code; the remaining items are used by the tests"
)]
mod site;

use cgroup::Cgroup;
use child::Child;
use clap::Parser;
use common::{Agent, Process, ifrit, kill, pause, wait_with_context};
use hosts::{Faults, addr, ip};
use ifrit_core::{Rng, RngSeed};
use serde_json::Value;
use site::Site;
use std::{
    array::from_fn,
    collections::BTreeSet,
    fmt::Display,
    fs,
    path::Path,
    process::ExitCode,
    time::{Duration, Instant},
};

/// Maximum time after a fault until all agents see all members live.
const RECOVERY: Duration = Duration::from_secs(60);
/// Minimum fault-free period in each minute.
const QUIET: Duration = Duration::from_secs(20);
const MINUTE: Duration = Duration::from_secs(60);
const SECOND: Duration = Duration::from_secs(1);

/// The agent that suffers no fault of its own, because a restart would hide a leak.
const OLDEST: usize = 0;
/// The capacity of an agent's history, and of its log of events.
const LOG_ENTRIES: usize = 4096;

/// Every agent's CPU limit, in thousandths of a core.
const CPU_LIMIT: u32 = 100;
/// The limit during [`Fault::Throttle`]: the lowest that the kernel allows.
const CPU_THROTTLED: u32 = 10;
/// Every agent offers its own metrics listener as a service.
const FLAGS: [&str; 4] =
    ["--supervisor", "--metrics=0.0.0.0:8390", "--service=web:8390/healthz", "--dns=8600"];

/// Stats that must not grow in a steady state. A final value may be at most the initial value times
/// the first number, plus the second.
const STATS: [(&str, f64, f64); 5] = [
    ("ms CPU per minute", 1.5, 100.0),
    ("kB memory", 1.0, 2048.0),
    ("open files", 1.0, 8.0),
    ("kB on disk", 1.0, 512.0),
    ("bytes logged without a fault", 1.5, 1024.0),
];
const SUBJECTS: [&str; 5] =
    ["median agent", "largest agent", "oldest agent", "CA", "embedded member"];
type Stats = [f64; STATS.len()];

#[derive(Parser)]
struct Args {
    /// Number of agents. One additional member sends broadcasts, and another one attacks.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u8).range(5..=200))]
    agents: u8,
    /// Duration of the test.
    #[arg(long = "for", default_value = "5m", value_parser = ifrit_driver::duration::parse_duration)]
    span: Duration,
    /// Seed for choosing faults and the affected agents.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// First restart agents until the in-memory logs of the oldest agent are full, so that any
    /// later growth is a leak.
    #[arg(long)]
    fill_logs: bool,
    /// Inject faults of the environment instead: all, or those whose name contains this text.
    #[arg(long, value_name = "FAULT", num_args = 0..=1, default_missing_value = "")]
    environment: Option<String>,
    /// Test the Prometheus alerts instead: in all incidents, or in those whose name contains one of
    /// these texts.
    #[arg(long, value_name = "INCIDENTS", num_args = 0..=1, default_missing_value = "")]
    alerts: Option<String>,
    /// Passed by `cargo bench`.
    #[arg(long, hide = true)]
    bench: bool,
    #[command(subcommand)]
    child: Option<Child>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Restart,
    /// The agent is killed, and its supervisor reports that.
    Kill,
    /// The supervisor is killed as well.
    Crash,
    PauseOneSecond,
    Pause,
    CutLink,
    CutOff,
    /// The agent keeps serving its share of the load with a tenth of its CPU limit.
    Throttle,
    /// The member leaves, and a new one enrols on its host.
    Replace,
    /// The CA revokes the member, and a new one enrols on its host.
    Revoke,
    /// The CA is killed, and later restarted.
    RestartCa,
}

impl Fault {
    const ALL: [Self; 11] = [
        Self::Restart,
        Self::Kill,
        Self::Crash,
        Self::PauseOneSecond,
        Self::Pause,
        Self::CutLink,
        Self::CutOff,
        Self::Throttle,
        Self::Replace,
        Self::Revoke,
        Self::RestartCa,
    ];

    /// Returns `true` if all other agents must report the affected agent down.
    fn is_reported(self) -> bool {
        matches!(self, Self::Kill | Self::Crash | Self::Pause | Self::CutOff)
    }

    /// Returns `true` if the affected agent is a new process afterwards.
    fn ends_process(self) -> bool {
        matches!(self, Self::Restart | Self::Kill | Self::Crash | Self::Replace | Self::Revoke)
    }
}

/// A second fault, which begins just before a [`Fault`] and ends after it.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Overlap {
    /// The service stops responding to its check.
    FailCheck,
    /// The CA withdraws the role, and grants it again.
    WithdrawRole,
    /// The agent and its supervisor are killed.
    Crash,
    /// The host loses a tenth of its incoming packets, which must go unnoticed.
    Loss,
}

impl Overlap {
    const ALL: [Self; 4] = [Self::FailCheck, Self::WithdrawRole, Self::Crash, Self::Loss];
}

struct Soak {
    /// Id and process of the broadcasting member. Dropped before the directory with its log.
    broadcaster: (String, Process),
    attacker: (String, Process),
    /// The agent whose instance an [`Overlap`] is withdrawing.
    withdrawn: Option<usize>,
    site: Site,
    /// One per agent. Dropped after the agents, because only an empty cgroup can be removed.
    cgroups: Vec<Cgroup>,
    rng: Rng,
    /// Maximum time until an unresponsive member is reported down.
    detection: Duration,
    /// Number of bytes read so far from each agent's log.
    read: Vec<usize>,
    /// New log lines that report a member down, each with the reporting agent.
    reports: Vec<(usize, String)>,
    /// Rounds of load in this minute, each with one broadcast.
    sent: u64,
    minutes: Vec<[Stats; SUBJECTS.len()]>,
    failures: Vec<String>,
}

fn main() -> ExitCode {
    let args = Args::parse();
    if let Some(child) = args.child {
        return child.run();
    }
    if let Some(filter) = &args.alerts {
        return alerts::run(filter);
    }
    if let Some(filter) = &args.environment {
        return environment::run(filter);
    }

    let mut soak = Soak::begin(&args);
    if args.fill_logs {
        soak.fill_logs();
    }

    let (began, mut faults) = (Instant::now(), Vec::new());
    while began.elapsed() < args.span {
        if faults.is_empty() {
            faults = Fault::ALL.to_vec();
        }
        let fault = faults.swap_remove(soak.below(faults.len()));
        soak.minute(fault, Overlap::ALL[soak.minutes.len() % Overlap::ALL.len()]);
    }
    soak.check_attack();
    soak.check_growth();
    println!("minutes: {}, failures: {}", soak.minutes.len(), soak.failures.len());
    for failure in &soak.failures {
        println!("{failure}");
    }
    if soak.failures.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<_> = values.collect();
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or_default()
}

/// Returns the process id of the agent itself, as opposed to its supervisor.
fn pid(agent: &Agent) -> String {
    let lock = fs::read_to_string(agent.dir.join("lock"));
    lock.expect("failed to read the agent's lock file").trim().to_owned()
}

/// Returns a process's [`STATS`]. CPU time and log size are cumulative since it started.
fn stats(pid: impl Display, dir: &Path, process: &Process) -> Stats {
    let proc = format!("/proc/{pid}");
    // proc(5): user and system time in ticks of 10 ms, memory in pages of 4 kB.
    let stat = fs::read_to_string(format!("{proc}/stat")).expect("failed to read the stat file");
    let stat: Vec<f64> = stat.split(' ').map(|field| field.parse().unwrap_or_default()).collect();
    let files =
        fs::read_dir(format!("{proc}/fd")).expect("failed to list the file descriptors").count();
    let disk = fs::read_dir(dir).expect("failed to list the directory").flatten();
    let disk: u64 = disk.filter_map(|file| Some(file.metadata().ok()?.len())).sum();
    let log = process.output()[1].len();
    [(stat[13] + stat[14]) * 10.0, stat[23] * 4.0, files as f64, disk as f64 / 1024.0, log as f64]
}

/// Starts the agent of `host`, with an invite if it has no directory yet.
fn launch(site: &Site, cgroup: &Cgroup, host: usize) -> Agent {
    let name = format!("agent{host}");
    let is_new = !site.world.path(&name).exists();
    let invite = is_new.then(|| site.ca.invite(&site.world, &["--role", "web"]));
    let join = invite.iter().flat_map(|invite| ["--join", invite]);
    let args: Vec<_> = FLAGS.into_iter().chain(join).collect();
    site.launch(cgroup.wrap(&site.lab.on(host, &ifrit())), &name, &args).started()
}

/// Returns the members whose instances of the service `agent` lists as passing, or its error.
fn lookup(agent: &Agent) -> Result<BTreeSet<String>, String> {
    let response = agent.api("GET services/web", "");
    if response.status != 200 {
        return Err(response.body);
    }
    let rows = response.json();
    let member = |row: &Value| row["member"].as_str().expect("instance has a member").to_owned();
    Ok(rows.as_array().expect("response is a list").iter().map(member).collect())
}

/// Starts an embedded member on `host`. Returns its id and its process.
fn embed(site: &Site, host: usize, name: &str) -> (String, Process) {
    let (mut command, invite) = (Child::command(name), site.ca.invite(&site.world, &[]));
    command.arg(site.world.path(name)).args([addr(host, 8301).to_string(), invite]);
    let process = Process::spawn(&site.world, name, site.lab.on(host, &command));
    let id = || process.output()[0].lines().next().map(str::to_owned);
    (wait_with_context("the member starts", id, || process.output().concat()), process)
}

impl Soak {
    fn begin(args: &Args) -> Self {
        let (agents, members) = (usize::from(args.agents), (args.agents + 2).to_string());
        let mut site =
            Site::with_params(agents + 2, &["--members", &members, "--cert-lifetime", "40m"]);
        let cgroups: Vec<_> = (0..agents).map(|agent| Cgroup::new(agent, CPU_LIMIT)).collect();
        for (host, cgroup) in cgroups.iter().enumerate() {
            let agent = launch(&site, cgroup, host);
            site.agents.push(agent);
        }
        let plan = site.world.ok(&["plan", "--json", "--members", &members]);
        let plan: Value = serde_json::from_str(&plan).expect("plan is valid JSON");
        let mut soak = Self {
            broadcaster: embed(&site, agents, "broadcaster"),
            attacker: embed(&site, agents + 1, "attacker"),
            withdrawn: None,
            site,
            cgroups,
            rng: RngSeed([0; 32]).child(&args.seed.to_string()).rng(),
            detection: Duration::from_millis(
                plan["detection_bound_ms"].as_u64().expect("detection bound is a number"),
            ),
            read: vec![0; agents],
            reports: Vec::new(),
            sent: 0,
            minutes: Vec::new(),
            failures: Vec::new(),
        };
        soak.recover();
        soak.check_reports(&[], None);
        soak
    }

    /// Kills and restarts the other agents until the history of [`OLDEST`] is full. Its log of
    /// events fills sooner.
    fn fill_logs(&mut self) {
        let mut previous = 0;
        loop {
            let history = self.site.agents[OLDEST].api("GET history", "").json();
            let entries = history.as_array().expect("history is a list").len();
            println!("history: {entries} of {LOG_ENTRIES} entries");
            if entries >= LOG_ENTRIES {
                break;
            }

            assert!(entries > previous, "the history has stopped growing before it is full");
            previous = entries;

            for agent in OLDEST + 1..self.site.agents.len() {
                kill(&["-KILL", &pid(&self.site.agents[agent])]);
                self.site.agents[agent].process.wait();
                self.restart(agent);
            }
        }

        self.recover();
        self.read_logs();
        self.reports.clear();
    }

    fn below(&mut self, bound: usize) -> usize {
        self.rng.below(bound as u64) as usize
    }

    fn report_failure(&mut self, what: &str) {
        let message = format!("FAILED after {} minutes: {what}", self.minutes.len());
        println!("{message}");
        self.failures.push(message);
    }

    /// Injects two faults, then runs fault-free for the rest of the minute.
    fn minute(&mut self, fault: Fault, overlap: Overlap) {
        let (began, agents) = (Instant::now(), self.site.agents.len());
        let mut unaffected: Vec<_> = (OLDEST + 1..agents).collect();
        let [one, other, third] = from_fn(|_| unaffected.swap_remove(self.below(unaffected.len())));
        self.sent = 0;
        let received = self.received();
        self.begin_overlap(overlap, third);
        self.inject(fault, one, other);
        self.end_overlap(overlap, third);
        let recovery = self.recover().as_secs_f32();
        let crashed = (overlap == Overlap::Crash).then_some(third);
        let down = Vec::from_iter(fault.is_reported().then_some(one).into_iter().chain(crashed));
        self.check_reports(&down, Some((fault, one)));

        let (quiet, before) = (Instant::now(), self.stats());
        self.generate_load(QUIET.max(MINUTE.saturating_sub(began.elapsed())), &[]);
        let (quiet, after) = (quiet.elapsed(), self.stats());
        self.check_reports(&[], None);
        for (agent, (now, then)) in self.received().into_iter().zip(received).enumerate() {
            let is_new = agent == one && fault.ends_process() || Some(agent) == crashed;
            if !is_new && now != then + self.sent {
                self.report_failure(&format!(
                    "agent {agent} received {} of {} broadcasts",
                    now - then,
                    self.sent
                ));
            }
        }
        let of = |process: usize, at: usize| match at {
            0 => (after[process][0] - before[process][0]) * MINUTE.div_duration_f64(quiet),
            4 => after[process][4] - before[process][4],
            _ => after[process][at],
        };
        let of_agents = |at| (0..agents).map(move |agent| of(agent, at));
        let minute = [
            from_fn(|at| median(of_agents(at))),
            from_fn(|at| of_agents(at).fold(0.0, f64::max)),
            from_fn(|at| of(OLDEST, at)),
            from_fn(|at| of(agents, at)),
            from_fn(|at| of(agents + 1, at)),
        ];
        self.minutes.push(minute);
        let summary =
            STATS.iter().zip(minute[0]).map(|((name, ..), value)| format!(", {value:.0} {name}"));
        let (number, failures, sent) = (self.minutes.len(), self.failures.len(), self.sent);
        let summary: String = summary.collect();
        println!(
            "{number}: {fault:?} {one} and {overlap:?} {third}, all live after {recovery:.1} s, {failures} failures so far, {sent} rounds{summary}"
        );
    }

    /// Returns the stats of each agent, then of the CA, then of the broadcaster.
    fn stats(&self) -> Vec<Stats> {
        let Site { agents, ca, world, .. } = &self.site;
        let agents = agents.iter().map(|agent| stats(pid(agent), &agent.dir, &agent.process));
        let others = [
            (ca.process.as_ref().expect("CA is running"), world.path("ca")),
            (&self.broadcaster.1, world.path("broadcaster")),
        ];
        agents
            .chain(others.map(|(process, dir)| stats(process.child.id(), &dir, process)))
            .collect()
    }

    fn begin_overlap(&mut self, overlap: Overlap, agent: usize) {
        match overlap {
            Overlap::FailCheck => self.site.lab.filter(agent, "tcp dport 8390 drop"),
            Overlap::WithdrawRole => self.change_role(agent, "--remove"),
            Overlap::Crash => {
                let agent = &mut self.site.agents[agent];
                agent.process.signal("-STOP");
                kill(&["-KILL", &pid(agent)]);
                agent.process.kill();
            }
            Overlap::Loss => {
                self.site.lab.filter(agent, "meta l4proto udp numgen random mod 10 == 0 drop");
            }
        }
        self.withdrawn = (overlap != Overlap::Loss).then_some(agent);
    }

    /// Waits until all agents have noticed the fault, including one that has just returned, and
    /// ends it.
    fn end_overlap(&mut self, overlap: Overlap, agent: usize) {
        self.recover();
        match overlap {
            Overlap::FailCheck | Overlap::Loss => self.site.lab.filter(agent, ""),
            Overlap::WithdrawRole => self.change_role(agent, "--add"),
            Overlap::Crash => self.restart(agent),
        }
        self.withdrawn = None;
    }

    fn change_role(&self, agent: usize, flag: &str) {
        let Site { agents, ca, world, .. } = &self.site;
        world.ok(&["ca", "roles", "--dir", &ca.dir, &agents[agent].id, flag, "web"]);
    }

    fn inject(&mut self, fault: Fault, one: usize, other: usize) {
        match fault {
            Fault::Restart => {
                self.site.stop(one);
                self.restart(one);
            }
            Fault::Kill | Fault::Crash => {
                let agent = &mut self.site.agents[one];
                if fault == Fault::Crash {
                    agent.process.signal("-STOP");
                }
                kill(&["-KILL", &pid(agent)]);
                self.generate_load(self.detection, &[one]);
                self.check_withdrawn(one);
                self.site.agents[one].process.kill();
                self.restart(one);
            }
            Fault::Replace | Fault::Revoke => {
                let Site { agents, ca, world, .. } = &mut self.site;
                let (id, dir) = (agents[one].id.clone(), agents[one].dir.clone());
                let (command, code) = match fault {
                    Fault::Revoke => (vec!["ca", "revoke", "--dir", &ca.dir, &id], 2),
                    _ => (vec!["leave", "--dir", agents[one].dir()], 0),
                };
                world.ok(&command);
                let began = Instant::now();
                assert_eq!(agents[one].process.wait(), Some(code));
                if began.elapsed() > MINUTE {
                    self.report_failure(&format!("agent {one} ran for over a minute afterwards"));
                }
                self.generate_load(self.detection, &[one]);
                self.check_withdrawn(one);
                fs::remove_dir_all(dir).expect("failed to remove the agent's directory");
                self.restart(one);
            }
            Fault::RestartCa => {
                self.site.ca.stop();
                self.generate_load(self.detection, &[]);
                self.site.serve();
            }
            Fault::Throttle => {
                let before = self.cgroups[one].throttled();
                self.cgroups[one].limit(CPU_THROTTLED);
                self.generate_load(self.detection, &[]);
                if self.cgroups[one].throttled() == before {
                    self.report_failure("the CPU limit had no effect");
                }
                self.cgroups[one].limit(CPU_LIMIT);
            }
            Fault::PauseOneSecond | Fault::Pause => {
                kill(&["-STOP", &pid(&self.site.agents[one])]);
                if fault == Fault::Pause {
                    self.generate_load(self.detection, &[one]);
                    self.check_withdrawn(one);
                } else {
                    pause(SECOND);
                }
                kill(&["-CONT", &pid(&self.site.agents[one])]);
            }
            Fault::CutLink | Fault::CutOff => {
                let all = 0..self.site.agents.len() + 2;
                let far: Vec<_> = all
                    .filter(|host| *host != one && (fault == Fault::CutOff || *host == other))
                    .collect();
                let dropping_from = |drop_from| Faults { drop_from, ..Faults::default() };
                self.site.lab.set(one, &dropping_from(far.clone()));
                for host in &far {
                    self.site.lab.set(*host, &dropping_from(vec![one]));
                }
                self.generate_load(self.detection, &[one, other]);
                if fault == Fault::CutOff {
                    self.check_withdrawn(one);
                }
                for host in far.iter().chain([&one]) {
                    self.site.lab.set(*host, &Faults::default());
                }
            }
        }
    }

    fn restart(&mut self, agent: usize) {
        self.read_logs();
        self.site.agents[agent] = launch(&self.site, &self.cgroups[agent], agent);
        self.read[agent] = 0;
    }

    /// Returns the ids of all agents except those in `out`.
    fn ids(&self, out: &[usize]) -> BTreeSet<String> {
        let agents = self.site.agents.iter().enumerate();
        agents.filter(|(at, _)| !out.contains(at)).map(|(_, agent)| agent.id.clone()).collect()
    }

    /// Returns `out` and the agent whose instance is being withdrawn.
    fn affected(&self, out: &[usize]) -> Vec<usize> {
        out.iter().copied().chain(self.withdrawn).collect()
    }

    /// Returns the members whose addresses `agent` lists over DNS, or its error.
    fn resolve(&self, agent: usize) -> Result<BTreeSet<String>, String> {
        let output = self.site.lab.on(agent, &Child::command("resolve")).output();
        let output = output.expect("failed to run the current executable");
        if !output.status.success() {
            return Err(String::from_utf8_lossy(&output.stderr).into());
        }
        let id = |line: &str| {
            let host = (0..self.read.len()).find(|host| ip(*host).to_string() == line);
            host.map_or_else(|| line.to_owned(), |host| self.site.agents[host].id.clone())
        };
        Ok(String::from_utf8_lossy(&output.stdout).lines().map(id).collect())
    }

    /// Checks that `agent` lists no instance of `absent`, and all others except possibly those of
    /// `out`.
    fn check_lookups(&mut self, agent: usize, out: &[usize], absent: &[usize]) {
        let (required, allowed) = (self.ids(out), self.ids(absent));
        for (kind, result) in
            [("HTTP", lookup(&self.site.agents[agent])), ("DNS", self.resolve(agent))]
        {
            let wrong = result.map(|listed| &(&required - &listed) | &(&listed - &allowed));
            if !wrong.as_ref().is_ok_and(BTreeSet::is_empty) {
                self.report_failure(&format!("{kind} lookup of agent {agent} is wrong: {wrong:?}"));
            }
        }
    }

    /// Checks that all other agents list every instance except that of `absent`.
    fn check_withdrawn(&mut self, absent: usize) {
        let out = self.affected(&[absent]);
        for agent in (0..self.read.len()).filter(|agent| !out.contains(agent)) {
            self.check_lookups(agent, &out, &[absent]);
        }
    }

    /// Once per second, a random agent pings another agent, sends a request to the broadcaster and
    /// looks up the service. Agents in `out` are skipped, and their instances may be missing.
    fn generate_load(&mut self, time: Duration, out: &[usize]) {
        let (began, out) = (Instant::now(), self.affected(out));
        let agents: Vec<_> =
            (0..self.site.agents.len()).filter(|agent| !out.contains(agent)).collect();
        while began.elapsed() < time {
            let from = self.below(agents.len());
            let to = agents[(from + 1 + self.below(agents.len() - 1)) % agents.len()];
            self.check_lookups(agents[from], &out, &[]);
            let from = &self.site.agents[agents[from]];
            // The agents have no application, so only the broadcaster can respond to a request.
            let ping = [
                "ping",
                "--dir",
                from.dir(),
                &self.site.agents[to].id,
                "--count=1",
                "--timeout=10s",
            ];
            let request = ["request", "--dir", from.dir(), &self.broadcaster.0, "hello"];
            let done = [self.site.world.run(&ping), self.site.world.run(&request)];
            for failed in done.iter().filter(|done| done.code != Some(0)) {
                self.report_failure(&format!("no reply: {failed:?}"));
            }
            self.sent += 1;
            pause(SECOND);
        }
    }

    /// Waits until all agents see all members live and all instances passing. During an
    /// [`Overlap`], they must instead not list its instance.
    fn recover(&mut self) -> Duration {
        let (began, out) = (Instant::now(), self.affected(&[]));
        let (passing, ignored) = (self.ids(&out), &self.ids(&[]) - &self.ids(&out));
        let expected = &passing | &[self.broadcaster.0.clone(), self.attacker.0.clone()].into();
        for agent in (0..self.read.len()).filter(|agent| !out.contains(agent)) {
            let live = || {
                let members = self.site.agents[agent].query(&self.site.world, "members", &[]);
                let live = members.iter().filter(|member| member["state"] == "live");
                &live.filter_map(|it| Some(it["id"].as_str()?.to_owned())).collect::<BTreeSet<_>>()
                    - &ignored
            };
            // After a partition, some members are briefly accused again, so seeing them live once
            // is enough.
            while live() != expected || lookup(&self.site.agents[agent]).as_ref() != Ok(&passing) {
                if began.elapsed() > RECOVERY {
                    self.report_failure(&format!(
                        "agent {agent} does not see all members and instances after {RECOVERY:?}"
                    ));
                    break;
                }
                pause(SECOND / 10);
            }
        }
        began.elapsed()
    }

    /// Collects reports from new log output.
    fn read_logs(&mut self) {
        for (number, agent) in self.site.agents.iter().enumerate() {
            let [_, log] = agent.process.output();
            let is_report = |line: &&str| line.contains("event=down");
            let reports = log[self.read[number]..].lines().filter(is_report);
            self.reports.extend(reports.map(|line| (number, line.to_owned())));
            self.read[number] = log.len();
        }
    }

    /// Checks that every unaffected agent reported the agents in `down`. Any other report counts as
    /// false, unless an agent made it while it was cut off.
    fn check_reports(&mut self, down: &[usize], fault: Option<(Fault, usize)>) {
        self.read_logs();
        let reports = std::mem::take(&mut self.reports);
        let ids: Vec<_> = down.iter().map(|it| self.site.agents[*it].id[..10].to_owned()).collect();
        // Match the id as the subject of the message, with or without a preceding name.
        let is_subject =
            |line: &str, id: &str| line.replace(')', "").contains(&format!("{id} is down"));
        let is_affected = |agent: usize| {
            down.contains(&agent)
                || fault.is_some_and(|(it, one)| it.ends_process() && one == agent)
        };
        for agent in (0..self.read.len()).filter(|agent| !is_affected(*agent)) {
            for id in &ids {
                if !reports.iter().any(|(by, line)| *by == agent && is_subject(line, id)) {
                    self.report_failure(&format!("agent {agent} did not report {id} down"));
                }
            }
        }
        for (by, line) in &reports {
            if fault != Some((Fault::CutOff, *by)) && !ids.iter().any(|id| is_subject(line, id)) {
                self.report_failure(&format!("false report by agent {by}: {line}"));
            }
        }
    }

    /// Checks that the attacker is still running, and that its accusations have reached their
    /// victims.
    fn check_attack(&mut self) {
        let (id, process) = &mut self.attacker;
        let is_accusation =
            |line: &&str| line.contains("accused-myself") && line.contains(&id[..10]);
        let count = |agent: &Agent| agent.process.output()[1].lines().filter(is_accusation).count();
        let count: usize = self.site.agents.iter().map(count).sum();
        println!("the running agents have logged {count} accusations by the attacker");
        if count == 0 || !matches!(process.child.try_wait(), Ok(None)) {
            self.report_failure("the attack has had no effect, or has ended");
        }
    }

    /// Returns the number of broadcasts that each agent has received since it started.
    fn received(&self) -> Vec<u64> {
        let of = |agent: &Agent| {
            let rows = agent.query(&self.site.world, "metrics", &[]);
            let row = rows.iter().find(|row| row["name"] == "ifrit_broadcasts_received_total");
            row.and_then(|row| row["value"].as_f64()).unwrap_or_default() as u64
        };
        self.site.agents.iter().map(of).collect()
    }

    /// Compares the last third of the run with the first third, after discarding the first fifth as
    /// warm-up.
    fn check_growth(&mut self) {
        let minutes: Vec<_> = self.minutes.iter().skip(self.minutes.len() / 5).copied().collect();
        let third = minutes.len().div_ceil(3);
        for (subject, who) in SUBJECTS.iter().enumerate() {
            for (at, (name, factor, slack)) in STATS.iter().enumerate() {
                let [first, last] = [&minutes[..third], &minutes[minutes.len() - third..]]
                    .map(|part| median(part.iter().map(|minute| minute[subject][at])));
                let change = format!("{who}: from {first:.0} to {last:.0} {name}");
                println!("{change}");
                if last > first * factor + slack {
                    self.report_failure(&change);
                }
            }
        }
    }
}
