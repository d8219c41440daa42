//! Runs a network of one implementation and measures it externally.

use crate::{ifrit, serf};
use anyhow::{Context, Result};
use nix::{time::clock_getcpuclockid, unistd::Pid};
use rand::distr::{Alphanumeric, SampleString};
use std::{
    collections::BTreeSet,
    env,
    fmt::Display,
    fs,
    io::{BufRead, BufReader, Write},
    process::{Child, Command, Stdio},
    sync::mpsc::{self, Receiver, Sender},
    thread,
    time::{Duration, Instant},
};
use tempfile::TempDir;

/// Timeout for each step; longer than any step should take.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Delay between convergence and the start of the idle measurement.
const SETTLE: Duration = Duration::from_secs(20);
const SPAN: Duration = Duration::from_secs(30);
const KILLS: usize = 5;
/// Delay between crashes, chosen so that they fall at different phases of the protocol period.
const GAP: Duration = Duration::from_millis(1370);
/// Interval between attack rounds. [`LIES`] is the number of rounds.
const LIE: Duration = Duration::from_millis(200);
const LIES: u32 = 300;
/// Interval at which each member updates a value.
const CHANGE: Duration = Duration::from_secs(10);

struct Network {
    kind: String,
    count: usize,
    processes: Vec<Child>,
    /// Members that have not been killed.
    alive: Vec<usize>,
    /// Peers in each member's view.
    views: Vec<BTreeSet<usize>>,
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

pub fn measure(kind: &str, count: usize) -> Result<()> {
    let mut network = Network::new(kind, count)?;
    network.start()?;
    network.run_for(SETTLE);
    let idle = network.usage()?;
    network.run_for(SPAN);
    let rate = network.load("idle", &idle)?;
    network.report("idle: memory, kB", network.memory()?);
    if ["ifrit", "chitchat"].contains(&kind) {
        network.share(rate)?;
    }
    network.kill()?;
    network.attack()
}

impl Network {
    fn new(kind: &str, count: usize) -> Result<Self> {
        let (sender, lines) = mpsc::channel();
        let dir = tempfile::tempdir()?;
        if kind == "ifrit" {
            ifrit::enrol(count, dir.path())?;
        }
        let (kind, processes, alive) = (kind.to_owned(), Vec::new(), Vec::new());
        let views = vec![BTreeSet::new(); count];
        Ok(Self { kind, count, processes, alive, views, values: Vec::new(), lines, sender, dir })
    }

    fn report(&self, label: &str, value: impl Display) {
        eprintln!("{}: {label}: {value}", self.kind);
        println!("{label}\t{value}");
    }

    /// Starts all members, using the first member as the seed.
    fn start(&mut self) -> Result<()> {
        self.spawn(0)?;
        self.run_for(Duration::from_secs(1));
        let before = self.usage()?;
        (1..self.count).try_for_each(|me| self.spawn(me))?;
        let at = self.until("convergence", Self::is_complete)?;
        let after = self.usage()?;
        let members = self.count as f64;
        self.report("start: time to converge, s", format!("{:.1}", (at - before.at).as_secs_f64()));
        self.report(
            "start: CPU, ms",
            format!("{:.1}", (after.cpu - before.cpu).as_secs_f64() * 1e3 / members),
        );
        self.report(
            "start: sent, kB",
            format!("{:.0}", (after.bytes - before.bytes) as f64 / 1e3 / members),
        );
        Ok(())
    }

    fn spawn(&mut self, me: usize) -> Result<()> {
        let mut command = if self.kind.starts_with("serf") {
            serf::agent(&self.kind, me)
        } else {
            let mut command = Command::new(env::current_exe()?);
            command
                .args(["member", &self.kind, &me.to_string(), &self.count.to_string()])
                .arg(self.dir.path());
            command
        };
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(process.stdout.take().context("stdout is not piped")?);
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
        let view = &mut self.views[member];
        let number = |word: &str| word.parse::<usize>().ok();
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["sees", ref others @ ..] => {
                *view = others.iter().filter_map(|other| number(other)).collect()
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
            _ => {}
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

    fn usage(&self) -> Result<Usage> {
        // The times in `/proc/PID/stat` are rounded down to 10 ms, which is most of a start.
        let mut cpu = Duration::ZERO;
        for member in &self.alive {
            let pid = Pid::from_raw(self.processes[*member].id().try_into()?);
            cpu += Duration::from(clock_getcpuclockid(pid)?.now()?);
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

    /// Returns the mean proportional set size (PSS) per process.
    fn memory(&self) -> Result<u64> {
        let mut total = 0;
        for process in &self.processes {
            let maps = fs::read_to_string(format!("/proc/{}/smaps_rollup", process.id()))?;
            let share =
                maps.lines().find_map(|line| line.strip_prefix("Pss:")?.split_whitespace().next());
            total += share.context("missing Pss field")?.parse::<u64>()?;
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

    fn kill(&mut self) -> Result<()> {
        let mut delays = Vec::new();
        for _ in 0..KILLS {
            let victim = self.alive.remove(self.alive.len() / 2);
            let began = Instant::now();
            self.processes[victim].kill()?;
            let is_seen =
                |now: &Self| now.alive.iter().all(|member| !now.views[*member].contains(&victim));
            delays.push((self.until("crash detection", is_seen)? - began).as_secs_f64());
            self.run_for(GAP);
        }
        self.report("kill -9: detection time, s", spread(delays));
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

impl Drop for Network {
    fn drop(&mut self) {
        for process in &mut self.processes {
            // The process may already have exited.
            _ = process.kill();
            _ = process.wait();
        }
    }
}
