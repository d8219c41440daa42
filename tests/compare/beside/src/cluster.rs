//! Runs a cluster of one implementation and measures it externally.

use crate::{ifrit, member::addr, serf, succeeds};
use anyhow::{Context, Result, bail, ensure};
use nix::{
    sys::signal::{Signal, kill},
    time::clock_getcpuclockid,
    unistd::Pid,
};
use rand::distr::{Alphanumeric, SampleString};
use std::{
    collections::BTreeSet,
    env,
    fmt::Display,
    fs,
    io::{self, BufRead, BufReader, Write},
    process::{Child, Command, Stdio},
    sync::mpsc::{self, Receiver, Sender},
    thread,
    time::{Duration, Instant},
};
use tempfile::TempDir;

/// The label of the row with the longest pause.
pub const LONGEST_PAUSE: &str = "longest pause survived, s";

/// Timeout for each step; longer than any step should take.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Delay between convergence and the start of the idle measurement.
const SETTLE: Duration = Duration::from_secs(20);
const SPAN: Duration = Duration::from_secs(30);
const KILLS: usize = 5;
/// Delay between crashes, chosen so that they fall at different phases of the protocol period.
const GAP: Duration = Duration::from_millis(1370);
/// Number of members that must each survive a pause of the same length.
const PAUSES: usize = 5;
/// Resolution of the search for the longest pause.
const PAUSE_STEP: Duration = Duration::from_millis(200);
/// Time after the end of a pause in which a report still counts against it.
const AFTER_PAUSE: Duration = Duration::from_millis(3370);
/// Share of its packets that the lossy member loses, as in figure 10 of the Rapid paper.
const LOSS_PERCENT: u32 = 80;
/// Interval between attack rounds. [`LIES`] is the number of rounds.
const LIE: Duration = Duration::from_millis(200);
const LIES: u32 = 300;
/// Interval at which each member updates a value.
const CHANGE: Duration = Duration::from_secs(10);

struct ProcessCluster {
    kind: String,
    count: usize,
    /// Seconds that are added to the default timeout.
    extension: f64,
    processes: Vec<Child>,
    /// Members that have not been killed.
    alive: Vec<usize>,
    /// Peers in each member's view.
    views: Vec<BTreeSet<usize>>,
    /// Peers to which each member gives no work, even if they are in its view. Only Ifrit has this
    /// state.
    draining: Vec<BTreeSet<usize>>,
    values: Vec<Value>,
    lines: Receiver<(usize, Instant, String)>,
    sender: Sender<(usize, Instant, String)>,
    dir: TempDir,
}

struct Value {
    from: usize,
    published: Instant,
    /// Peers that have received the value.
    at: BTreeSet<usize>,
    /// Time at which the value was most recently received by a peer.
    last: Instant,
}

/// Total CPU time of all members, and bytes sent over the loopback interface.
struct Usage {
    at: Instant,
    cpu: Duration,
    bytes: u64,
}

/// Runs one experiment, and prints a label and a value for each result.
pub fn measure(experiment: &str, kind: &str, count: usize, extension: f64) -> Result<()> {
    let mut cluster = ProcessCluster::new(kind, count, extension)?;
    let start = cluster.start()?;
    cluster.run_for(SETTLE);

    match experiment {
        "default timeouts" => cluster.timeouts(experiment),
        "matched timeouts" => {
            cluster.report("matched timeouts: change of timeout, s", format!("{extension:+.1}"));
            cluster.timeouts(experiment)
        }
        "loss" => cluster.loss(),
        "costs" => cluster.costs(start),
        _ => bail!("unknown experiment: {experiment}"),
    }
}

impl ProcessCluster {
    fn new(kind: &str, count: usize, extension: f64) -> Result<Self> {
        let (sender, lines) = mpsc::channel();
        let dir = tempfile::tempdir()?;
        if kind.starts_with("ifrit") {
            ifrit::enrol(count, extension, dir.path())?;
        }
        let (kind, processes, alive) = (kind.to_owned(), Vec::new(), Vec::new());
        let views = vec![BTreeSet::new(); count];
        Ok(Self {
            kind,
            count,
            extension,
            processes,
            alive,
            draining: views.clone(),
            views,
            values: Vec::new(),
            lines,
            sender,
            dir,
        })
    }

    fn report(&self, label: &str, value: impl Display) {
        eprintln!("{}: {label}: {value}", self.kind);
        println!("{label}\t{value}");
    }

    /// Starts all members, using the first member as the seed. Returns the usage before the others
    /// start, and the time that the views take to converge.
    fn start(&mut self) -> Result<(Usage, Duration)> {
        self.spawn(0)?;
        self.run_for(Duration::from_secs(1));

        let before = self.usage()?;
        (1..self.count).try_for_each(|me| self.spawn(me))?;
        let convergence = self.until("convergence", Self::is_complete)? - before.at;
        Ok((before, convergence))
    }

    /// Measures the costs of the start, of an idle member, of values and of an attack.
    fn costs(&mut self, (before, convergence): (Usage, Duration)) -> Result<()> {
        // Ifrit opens most of its connections after the views have converged, so the start includes
        // `SETTLE`.
        let settled = self.usage()?;
        let cpu = (settled.cpu - before.cpu) / self.count as u32;
        let sent = (settled.bytes - before.bytes) / self.count as u64;
        self.report("start: time to converge, s", format!("{:.1}", convergence.as_secs_f64()));
        self.report("start and the next 20 s: CPU, ms", cpu.as_millis());
        self.report("start and the next 20 s: sent, kB", format!("{:.0}", sent as f64 / 1e3));

        self.run_for(SPAN);
        let rate = self.load("idle", &settled)?;
        self.report("idle: memory, kB", self.memory()?);

        // The other clusters wait, because serf under attack would take the CPU from this
        // measurement.
        if ["ifrit", "chitchat"].contains(&self.kind.as_str()) {
            self.share(rate)?;
        } else {
            self.run_for(SPAN * 2);
        }

        // Ifrit's agent has no command that makes it lie.
        if self.kind != ifrit::AGENT {
            self.attack()?;
        }
        Ok(())
    }

    fn spawn(&mut self, me: usize) -> Result<()> {
        let mut command = if self.kind.starts_with("serf") {
            serf::agent(&self.kind, me)
        } else if self.kind == ifrit::AGENT {
            ifrit::agent(me, self.dir.path())
        } else {
            let mut command = Command::new(env::current_exe()?);
            command
                .args(["member", &self.kind, &me.to_string(), &self.count.to_string()])
                .arg(self.extension.to_string())
                .arg(self.dir.path());
            command
        };

        let (output, writer) = io::pipe()?;
        if self.kind == ifrit::AGENT {
            command.stderr(writer.try_clone()?);
        }
        let process = command.stdin(Stdio::piped()).stdout(writer).spawn()?;

        let output = BufReader::new(output);
        let sender = self.sender.clone();
        thread::spawn(move || {
            let lines = output.lines().map_while(Result::ok);
            lines.map(|line| sender.send((me, Instant::now(), line))).all(|sent| sent.is_ok())
        });
        self.processes.push(process);
        self.alive.push(me);
        Ok(())
    }

    fn handle_line(&mut self, member: usize, at: Instant, line: &str) {
        let (view, draining) = (&mut self.views[member], &mut self.draining[member]);
        let number = |word: &str| word.parse::<usize>().ok();
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["sees", ref others @ ..] => {
                *view = others.iter().filter_map(|other| number(other)).collect()
            }
            ["draining", ref others @ ..] => {
                *draining = others.iter().filter_map(|other| number(other)).collect()
            }
            ["has", value] => {
                if let Some(value) = number(value).and_then(|value| self.values.get_mut(value))
                    && value.from != member
                    && value.at.insert(member)
                {
                    value.last = at;
                }
            }
            [.., "EventMemberJoin:", name, _] => view.extend(number(name)),
            [.., "EventMemberFailed:" | "EventMemberLeave:", name, _] => {
                view.retain(|other| Some(*other) != number(name));
            }
            // Ifrit's agent logs lines such as `"7" (m-n3ncjvzg) is up`.
            ref words => {
                for phrase in words.windows(4) {
                    match (number(phrase[0].trim_matches('"')), &phrase[2..]) {
                        (Some(other), ["is", "up"]) => _ = view.insert(other),
                        (Some(other), ["is", "down:"]) => _ = view.remove(&other),
                        (Some(other), ["is", "draining"]) => _ = draining.insert(other),
                        (Some(other), ["has", "changed"]) => _ = draining.remove(&other),
                        _ => {}
                    }
                }
            }
        }
        view.remove(&member);
    }

    /// Processes output until `is_done` returns `true`, and returns that instant, or `None` if
    /// `limit` elapses first.
    fn listen(&mut self, limit: Duration, is_done: impl Fn(&Self) -> bool) -> Option<Instant> {
        if is_done(self) {
            return Some(Instant::now());
        }
        let end = Instant::now() + limit;
        while let Ok((member, at, line)) =
            self.lines.recv_timeout(end.saturating_duration_since(Instant::now()))
        {
            self.handle_line(member, at, &line);
            if is_done(self) {
                return Some(at);
            }
        }
        None
    }

    fn until(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) -> Result<Instant> {
        self.listen(TIMEOUT, is_done)
            .with_context(|| format!("{}: {what}: timed out after {TIMEOUT:?}", self.kind))
    }

    fn run_for(&mut self, time: Duration) {
        self.listen(time, |_| false);
    }

    fn is_complete(&self) -> bool {
        self.alive.iter().all(|member| self.views[*member].len() + 1 == self.alive.len())
    }

    /// Returns the share of the other running members that consider `member` live, from 0 to 1.
    fn live_share(&self, member: usize) -> f64 {
        self.share_of_others(member, |other| self.views[other].contains(&member))
    }

    /// Returns the share of the other running members that would give `member` work, from 0 to 1.
    fn work_share(&self, member: usize) -> f64 {
        self.share_of_others(member, |other| {
            self.views[other].contains(&member) && !self.draining[other].contains(&member)
        })
    }

    fn share_of_others(&self, member: usize, counts: impl Fn(usize) -> bool) -> f64 {
        let others = self.alive.iter().filter(|other| **other != member);
        others.clone().filter(|other| counts(**other)).count() as f64 / others.count() as f64
    }

    /// Returns the processes of a member. Ifrit's agent is the child of a supervisor.
    fn pids(&self, member: usize) -> Result<Vec<Pid>> {
        let mut pids = vec![Pid::from_raw(self.processes[member].id().try_into()?)];
        if self.kind == ifrit::AGENT {
            let lock = fs::read_to_string(self.dir.path().join(format!("{member}/lock")))?;
            pids.push(Pid::from_raw(lock.trim().parse()?));
        }
        Ok(pids)
    }

    fn signal(&self, member: usize, signal: Signal) -> Result<()> {
        Ok(self.pids(member)?.into_iter().try_for_each(|pid| kill(pid, signal))?)
    }

    fn usage(&self) -> Result<Usage> {
        // The times in `/proc/PID/stat` are rounded down to 10 ms, which is most of a start.
        let mut cpu = Duration::ZERO;
        for member in &self.alive {
            for pid in self.pids(*member)? {
                cpu += Duration::from(clock_getcpuclockid(pid)?.now()?);
            }
        }

        let interfaces = fs::read_to_string("/proc/net/dev")?;
        let loopback = interfaces.lines().find_map(|line| line.trim().strip_prefix("lo:"));
        let bytes = loopback
            .and_then(|fields| fields.split_whitespace().nth(8))
            .context("loopback interface not found")?;
        Ok(Usage { at: Instant::now(), cpu, bytes: bytes.parse()? })
    }

    /// Prints the resource usage since `before`, and returns the bytes sent per member per second.
    fn load(&self, when: &str, before: &Usage) -> Result<f64> {
        let (now, members) = (self.usage()?, self.alive.len() as f64);
        let seconds = (now.at - before.at).as_secs_f64();
        let rate = (now.bytes - before.bytes) as f64 / seconds / members;
        let cpu = (now.cpu - before.cpu).as_secs_f64() * 1e3 / members * 60.0 / seconds;
        self.report(&format!("{when}: CPU, ms/min"), format!("{cpu:.0}"));
        self.report(&format!("{when}: sent, B/s"), format!("{rate:.0}"));
        Ok(rate)
    }

    /// Returns the mean proportional set size (PSS) per member.
    fn memory(&self) -> Result<u64> {
        let mut total = 0;
        for member in 0..self.count {
            for pid in self.pids(member)? {
                let maps = fs::read_to_string(format!("/proc/{pid}/smaps_rollup"))?;
                let share = maps
                    .lines()
                    .find_map(|line| line.strip_prefix("Pss:")?.split_whitespace().next());
                total += share.context("missing Pss field")?.parse::<u64>()?;
            }
        }
        Ok(total / self.count as u64)
    }

    fn send_line(&mut self, member: usize, line: &str) -> Result<()> {
        let input = self.processes[member].stdin.as_mut().context("stdin is not piped")?;
        Ok(writeln!(input, "{line}")?)
    }

    /// Publishes a random, incompressible value.
    fn publish(&mut self, from: usize, key: &str, size: usize) -> Result<()> {
        let mut value = format!("{}:", self.values.len());
        let rest = size - value.len();
        Alphanumeric.append_string(&mut rand::rng(), &mut value, rest);
        let published = Instant::now();
        self.values.push(Value { from, published, at: BTreeSet::new(), last: published });
        self.send_line(from, &format!("{key} {value}"))
    }

    /// Waits until every member has every value, and returns the propagation times, in seconds, of
    /// the values from index `first` onwards.
    fn delays(&mut self, first: usize) -> Result<Vec<f64>> {
        self.until("value propagation", |now| {
            now.values.iter().all(|value| value.at.len() + 1 == now.count)
        })?;
        Ok(self.values[first..]
            .iter()
            .map(|value| (value.last - value.published).as_secs_f64())
            .collect())
    }

    /// Measures the cost and latency when all members publish values. `idle` is the baseline
    /// traffic per member in bytes per second.
    fn share(&mut self, idle: f64) -> Result<()> {
        let before = self.usage()?;
        (0..self.count).try_for_each(|member| self.publish(member, "state", 1024))?;
        let delays = self.delays(0)?;
        self.run_for(SPAN);
        let after = self.usage()?;
        let sent = (after.bytes - before.bytes) as f64 / self.count as f64;
        let sent = sent - idle * (after.at - before.at).as_secs_f64();
        self.report("all publish 1 KiB: propagation time, s", spread(delays));
        self.report("all publish 1 KiB: extra traffic, kB", format!("{:.0}", sent / 1e3));
        self.report("all publish 1 KiB: memory, kB", self.memory()?);

        let (before, mut turn) = (self.usage()?, 0);
        while before.at.elapsed() < SPAN {
            self.publish(turn % self.count, "load", 50)?;
            turn += 1;
            let next = before.at + CHANGE * turn as u32 / self.count as u32;
            self.run_for(next.saturating_duration_since(Instant::now()));
        }
        self.load("50 B update every 10 s", &before)?;
        let delays = self.delays(self.count)?;
        self.report("50 B update every 10 s: propagation time, s", spread(delays));
        Ok(())
    }

    /// Measures the time to detect a crash, and its price: the longest pause that is not taken for
    /// a crash.
    fn timeouts(&mut self, label: &str) -> Result<()> {
        let mut earliest = TIMEOUT;
        let mut delays = Vec::new();
        for _ in 0..KILLS {
            let (first, last) = self.crash()?;
            earliest = earliest.min(first);
            delays.push(last.as_secs_f64());
            self.run_for(GAP);
        }
        self.report(&format!("{label}: crash detection time, s"), spread(delays));

        // Until it ends, a pause looks like a crash. The earliest report of a crash is thus an
        // upper bound.
        let mut pause = PAUSE_STEP * earliest.div_duration_f64(PAUSE_STEP) as u32;
        while !self.survives(pause)? {
            pause = pause
                .checked_sub(PAUSE_STEP)
                .context("members are reported down without a pause")?;
        }
        self.report(&format!("{label}: {LONGEST_PAUSE}"), format!("{:.1}", pause.as_secs_f64()));
        Ok(())
    }

    /// Crashes a member's machine, and returns the times until the first and the last member report
    /// it.
    fn crash(&mut self) -> Result<(Duration, Duration)> {
        self.until("convergence", Self::is_complete)?;
        let victim = self.alive.remove(self.alive.len() / 2);
        let began = Instant::now();

        // Stop all its processes first, so that none can announce the end of another.
        self.signal(victim, Signal::SIGSTOP)?;
        self.signal(victim, Signal::SIGKILL)?;

        let first = self.until("crash detection", |now| now.live_share(victim) < 1.0)?;
        let last = self.until("crash detection", |now| now.live_share(victim) == 0.0)?;
        Ok((first - began, last - began))
    }

    /// Pauses [`PAUSES`] members in turn, and returns `true` if no peer reports any of them down.
    fn survives(&mut self, pause: Duration) -> Result<bool> {
        for _ in 0..PAUSES {
            self.until("recovery from a pause", Self::is_complete)?;
            self.alive.rotate_left(1);
            let victim = self.alive[0];
            let is_reported = |now: &Self| now.live_share(victim) < 1.0;

            self.signal(victim, Signal::SIGSTOP)?;
            self.listen(pause, is_reported);
            self.signal(victim, Signal::SIGCONT)?;

            if self.listen(AFTER_PAUSE, is_reported).is_some() {
                self.run_for(AFTER_PAUSE);
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Drops most packets that one member sends from its port, and measures how many peers list
    /// that member, and how many give it work.
    fn loss(&mut self) -> Result<()> {
        let victim = self.count / 2;
        let rules = format!(
            "add table ip loss; \
             add chain ip loss input {{ type filter hook input priority 0; }}; \
             add rule ip loss input th sport {} numgen random mod 100 < {LOSS_PERCENT} drop",
            addr(victim).port()
        );
        ensure!(succeeds(&["nft", &rules]), "nft refused the rules: {rules}");
        self.run_for(SPAN);

        let began = Instant::now();
        let mut shares = Vec::new();
        while began.elapsed() < SPAN * 2 {
            self.run_for(Duration::from_millis(100));
            shares.push([self.live_share(victim), self.work_share(victim)]);
        }

        for (index, what) in ["listed as live", "gets work"].into_iter().enumerate() {
            let mean = shares.iter().map(|share| share[index]).sum::<f64>() / shares.len() as f64;
            let label = format!("member with {LOSS_PERCENT} % loss: {what}, % of views");
            self.report(&label, format!("{:.0}", mean * 100.0));
        }
        Ok(())
    }

    fn attack(&mut self) -> Result<()> {
        let (attacker, others) = self.alive.split_last().context("no members are alive")?;
        let (attacker, others, before, mut views) =
            (*attacker, others.to_vec(), self.usage()?, Vec::new());
        for round in 1..=LIES {
            if self.kind.starts_with("serf") {
                serf::lie(&self.kind, attacker, &others, round * 1000)?;
            } else {
                self.send_line(attacker, "lie")?;
            }
            self.run_for(LIE);
            views.extend(others.iter().map(|member| self.views[*member].len() as f64 + 1.0));
        }
        let label = format!("one-minute attack: view size, out of {}", self.alive.len());
        self.report(&label, spread(views));
        self.load("one-minute attack", &before)?;
        Ok(())
    }
}

/// Formats the median, minimum and maximum of the samples.
fn spread(mut samples: Vec<f64>) -> String {
    samples.sort_by(f64::total_cmp);
    let [median, min, max] = [samples.len() / 2, 0, samples.len() - 1].map(|at| samples[at]);
    format!("{median:.1} ({min:.1} to {max:.1})")
}

impl Drop for ProcessCluster {
    fn drop(&mut self) {
        // The processes may already have exited.
        for member in &self.alive {
            _ = self.signal(*member, Signal::SIGKILL);
        }
        for process in &mut self.processes {
            _ = process.kill();
            _ = process.wait();
        }
    }
}
