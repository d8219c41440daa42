//! Tests `cli/deploy/prometheus/alerts.yml`, as it is shipped, with a real Prometheus:
//! `cargo bench --bench soak -- --alerts`, as root with Prometheus and libfaketime. Takes about ten
//! minutes.
//!
//! Each [`Incident`] gets a site of its own. Its alert must fire and name the victim, and all
//! alerts must clear once it has ended. In a rolling restart, no alert may fire.

use crate::{
    child::Child,
    common::{Agent, Ca, Process, World, http, ifrit, pause},
    hosts::{Faults, HUB, Lab, addr},
    machine::{Disk, ifrit_with_clock, shell, succeed},
};
use ifrit_driver::host;
use serde_json::json;
use std::{
    collections::BTreeSet,
    fs,
    process::{Command, ExitCode},
    thread,
    time::{Duration, Instant},
};

const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/prometheus/alerts.yml");
/// Maximum time for an alert to fire or to clear. The longest period in a rule is five minutes.
const PATIENCE: Duration = Duration::from_mins(8);
/// Time for which alerts are watched after a rolling restart. Longer than the `for` of any rule.
const AFTERMATH: Duration = Duration::from_mins(6);
const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// The agents run on the first hosts, and the next one is for an attacker or a newcomer.
const AGENTS: usize = 5;
/// The agent that most incidents strike, with its name and its address in Prometheus.
const VICTIM: usize = 2;
const VICTIM_NAME: &str = "web-2";
const VICTIM_INSTANCE: &str = "10.77.0.3:8390";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Incident {
    Crash,
    Partition,
    LossyHost,
    SmallMtu,
    ChecksFail,
    StartWhileCutOff,
    StartWithOneSeed,
    WrongClock,
    Starvation,
    DiskFull,
    FalseAccuser,
    MalformedFrames,
    CaOutage,
    CaOutageWhileRenewing,
    CaDiskFull,
    InvalidTrustRules,
    CopiedDirectory,
    CaClockAhead,
    OldRoot,
}

/// Each incident, its alert, and a text that the alert's summary must contain.
const CASES: [(Incident, &str, &str); 19] = [
    (Incident::Crash, "IfritMemberDown", VICTIM_NAME),
    (Incident::Partition, "IfritPartition", VICTIM_NAME),
    (Incident::LossyHost, "IfritPacketLoss", VICTIM_NAME),
    (Incident::SmallMtu, "IfritLinkFailing", VICTIM_NAME),
    (Incident::ChecksFail, "IfritServiceDown", "web"),
    (Incident::StartWhileCutOff, "IfritNotReady", VICTIM_INSTANCE),
    (Incident::StartWithOneSeed, "IfritUnconfirmed", "10.77.0.6:8390"),
    (Incident::WrongClock, "IfritClockWrong", VICTIM_INSTANCE),
    (Incident::Starvation, "IfritOverloaded", VICTIM_INSTANCE),
    (Incident::DiskFull, "IfritDiskFailing", VICTIM_INSTANCE),
    (Incident::FalseAccuser, "IfritAccusedOften", "10.77.0."),
    (Incident::MalformedFrames, "IfritProtocolViolation", "m-"),
    (Incident::CaOutage, "IfritCaUnreachable", "check-ins"),
    (Incident::CaOutageWhileRenewing, "IfritRenewalFailing", VICTIM_INSTANCE),
    (Incident::CaDiskFull, "IfritCaDatabaseFailing", "10.77.0.254:8390"),
    (Incident::InvalidTrustRules, "IfritCaTrustFailing", "10.77.0.254:8390"),
    (Incident::CopiedDirectory, "IfritDuplicateIdentity", "10.77.0.6:8390"),
    (Incident::CaClockAhead, "IfritCaClockWrong", "clock"),
    (Incident::OldRoot, "IfritRootExpiring", "10.77.0.254:8390"),
];

/// Runs the incidents whose name contains one of the comma-separated texts in `filter`.
pub(crate) fn run(filter: &str) -> ExitCode {
    let rules = fs::read_to_string(RULES).expect("the rules are readable");
    let shipped: BTreeSet<_> =
        rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    assert_eq!(shipped, CASES.map(|(_, alert, _)| alert).into(), "each alert needs an incident");

    let is_selected = |name: &str| filter.split(',').any(|text| name.contains(text));
    let failures = thread::scope(|scope| {
        let mut tests = Vec::new();
        for (incident, alert, subject) in CASES {
            let name = format!("{incident:?}");
            if is_selected(&name) {
                tests.push(scope.spawn(move || report(&name, stage(incident, alert, subject))));
                // Starting all sites at once would overload them.
                pause(Duration::from_secs(5));
            }
        }
        if is_selected("RollingRestart") {
            tests.push(scope.spawn(|| report("RollingRestart", restart_everything())));
        }
        tests.into_iter().map(|test| test.join().unwrap_or(false)).filter(|ok| !ok).count()
    });

    println!("failures: {failures}");
    if failures == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn report(name: &str, outcome: Result<String, String>) -> bool {
    match &outcome {
        Ok(text) => println!("{name}: {text}"),
        Err(text) => println!("{name}: FAILED: {text}"),
    }
    outcome.is_ok()
}

fn stage(incident: Incident, alert: &str, subject: &str) -> Result<String, String> {
    let mut site = Site::new(Some(incident));
    println!("{incident:?}: begins in {}", site.path(""));

    let began = Instant::now();
    site.begin(incident);
    let is_expected = |firing: &Alert| firing.name == alert && firing.summary.contains(subject);
    let firing = site.watch(Some(incident), |firing| firing.iter().any(is_expected));
    let firing = firing.map_err(|firing| format!("{alert} did not fire, only {firing:?}"))?;
    let fired_after = began.elapsed();

    let ended = Instant::now();
    site.end(incident);
    site.watch(None, <[Alert]>::is_empty).map_err(|firing| format!("{firing:?} did not clear"))?;

    let names: BTreeSet<_> = firing.iter().map(|alert| &alert.name).collect();
    Ok(format!(
        "{names:?} fired after {fired_after:.0?}, and cleared after {:.0?}",
        ended.elapsed()
    ))
}

/// Restarts the CA and each agent in turn, with the gap of a slow deployment.
fn restart_everything() -> Result<String, String> {
    const GAP: Duration = Duration::from_secs(15);
    let mut site = Site::new(None);

    site.stop_ca();
    site.expect_silence(GAP)?;
    site.start_ca();

    for host in 0..AGENTS {
        site.stop_agent(host);
        site.expect_silence(GAP)?;
        site.agents[host] = site.start_agent(host, &[]);
        site.agents[host].wait_for_live(&site.world, AGENTS);
    }

    site.expect_silence(AFTERMATH)?;
    Ok("no alert fired".into())
}

#[derive(Debug)]
struct Alert {
    name: String,
    summary: String,
}

/// A CA, agents and Prometheus. The field order determines the drop order.
struct Site {
    prometheus: Option<Process>,
    attacker: Option<Process>,
    agents: Vec<Agent>,
    ca: Ca,
    victim_disk: Disk,
    ca_disk: Disk,
    lab: Lab,
    world: World,
}

impl Site {
    fn new(incident: Option<Incident>) -> Self {
        let (lab, world) = (Lab::new(AGENTS + 1), World::new());
        let dir = world.path("ca").display().to_string();
        let mut site = Self {
            prometheus: None,
            attacker: None,
            agents: Vec::new(),
            ca: Ca { dir, port: 8300, process: None },
            victim_disk: Disk::mount(world.path(VICTIM_NAME)),
            ca_disk: Disk::mount(world.path("ca")),
            lab,
            world,
        };
        site.write("clock", "+0");
        site.write("trust.toml", "");

        let mut init = vec!["ca", "init", "--dir", &site.ca.dir, "--members", "8"];
        if matches!(incident, Some(Incident::DiskFull | Incident::CaOutageWhileRenewing)) {
            init.extend(["--lease", "128s", "--cert-lifetime", "40s"]);
        }
        site.write("ca-clock", if incident == Some(Incident::OldRoot) { "-3600d" } else { "+0" });
        let mut command = ifrit_with_clock(&site.world.path("ca-clock"));
        command.args(init);
        succeed(command);

        site.write("ca-clock", "+0");
        site.start_ca();

        for host in 0..AGENTS {
            let name = format!("web-{host}");
            let invite = site.ca.invite(&site.world, &["--name", &name, "--role", "web"]);
            site.agents.push(site.start_agent(host, &["--join", &invite]));
        }
        for agent in &site.agents {
            agent.wait_for_live(&site.world, AGENTS);
        }

        site.start_prometheus();
        site
    }

    fn path(&self, name: &str) -> String {
        self.world.path(name).display().to_string()
    }

    fn write(&self, name: &str, text: &str) {
        host::system()
            .write_atomic(&self.world.path(name), text.as_bytes())
            .expect("failed to write a file");
    }

    fn start_ca(&mut self) {
        let mut serve = ifrit_with_clock(&self.world.path("ca-clock"));
        serve.args(["ca", "serve", "--dir", &self.ca.dir, "--trust", &self.path("trust.toml")]);
        serve.args([format!("--listen={HUB}:8300"), format!("--metrics={HUB}:8390")]);
        let serve = self.lab.in_hub(&serve);
        self.ca.process = Some(Process::spawn(&self.world, "ca", serve).serving());
    }

    fn stop_ca(&mut self) {
        self.ca.process = None;
    }

    fn start_agent(&self, host: usize, more: &[&str]) -> Agent {
        let command =
            if host == VICTIM { ifrit_with_clock(&self.world.path("clock")) } else { ifrit() };
        let mut args = vec!["--listen", "0.0.0.0:8301", "--metrics=0.0.0.0:8390"];
        if host < AGENTS {
            args.push("--service=web:8390/healthz");
        }
        args.extend(more);

        self.world.agent_with(self.lab.on(host, &command), &format!("web-{host}"), &args).started()
    }

    /// Stops an agent as systemd does for a restart.
    fn stop_agent(&mut self, host: usize) {
        self.agents[host].process.signal("-USR2");
        self.agents[host].process.wait();
    }

    fn restart_agent(&mut self, host: usize) {
        self.stop_agent(host);
        self.agents[host] = self.start_agent(host, &[]);
    }

    fn start_attacker(&mut self, kind: &str) {
        let invite = self.ca.invite(&self.world, &["--name", "web-5"]);
        let mut command = Child::command(kind);
        command.args([self.path("attacker"), addr(AGENTS, 8301).to_string(), invite]);
        self.attacker = Some(Process::spawn(&self.world, kind, self.lab.on(AGENTS, &command)));
    }

    fn start_prometheus(&mut self) {
        let mut targets: Vec<_> = (0..=AGENTS).map(|host| addr(host, 8390).to_string()).collect();
        targets.push(format!("{HUB}:8390"));
        let config = json!({
            "global": { "scrape_interval": "15s", "evaluation_interval": "15s" },
            "rule_files": [RULES],
            "scrape_configs": [{ "job_name": "ifrit", "static_configs": [{ "targets": targets }] }],
        });
        self.write("prometheus.yml", &config.to_string());

        let mut command = Command::new("prometheus");
        command.args(["--config.file", &self.path("prometheus.yml")]);
        command.args(["--storage.tsdb.path", &self.path("prometheus")]);
        self.prometheus =
            Some(Process::spawn(&self.world, "prometheus", self.lab.in_hub(&command)));

        // Otherwise, silence would prove nothing.
        let has_scraped_all = || {
            let up = self.query("query?query=sum(up)")?;
            let count: usize = up["result"][0]["value"][1].as_str()?.parse().ok()?;
            (count == AGENTS + 1).then_some(())
        };
        crate::common::wait_for("Prometheus has scraped all agents and the CA", has_scraped_all);
    }

    /// Calls the API of Prometheus, which is reachable only from the hub.
    fn query(&self, path: &str) -> Option<serde_json::Value> {
        let script = r#"exec 3<>/dev/tcp/127.0.0.1/9090; printf 'GET %s HTTP/1.0\r\n\r\n' "$0" >&3; cat <&3"#;
        let mut bash = Command::new("bash");
        bash.args(["-c", script, &format!("/api/v1/{path}")]);

        let output = self.lab.in_hub(&bash).output().ok()?;
        let response =
            http::receive(&output.stdout[..]).filter(|response| response.status == 200)?;
        Some(response.json()["data"].take())
    }

    fn firing(&self) -> Vec<Alert> {
        let data = self.query("alerts").expect("Prometheus responds");
        let alerts = data["alerts"].as_array().expect("`alerts` is an array");
        let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();

        let firing = alerts.iter().filter(|alert| alert["state"] == "firing");
        firing
            .map(|alert| Alert {
                name: text(&alert["labels"]["alertname"]),
                summary: text(&alert["annotations"]["summary"]),
            })
            .collect()
    }

    /// Sustains an incident until the firing alerts satisfy `condition`. Returns those alerts, also
    /// at a timeout.
    fn watch(
        &self,
        incident: Option<Incident>,
        condition: impl Fn(&[Alert]) -> bool,
    ) -> Result<Vec<Alert>, Vec<Alert>> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            self.sustain(incident);
            match self.firing() {
                firing if condition(&firing) => return Ok(firing),
                firing if Instant::now() > deadline => return Err(firing),
                _ => {}
            }
        }
    }

    fn expect_silence(&self, duration: Duration) -> Result<(), String> {
        let end = Instant::now() + duration;
        while Instant::now() < end {
            pause(POLL_INTERVAL);
            let firing = self.firing();
            if !firing.is_empty() {
                return Err(format!("{firing:?} fired"));
            }
        }
        Ok(())
    }

    fn begin(&mut self, incident: Incident) {
        let cut_from = |hosts: &[usize]| Faults { drop_from: hosts.to_vec(), ..Faults::default() };
        match incident {
            Incident::Crash => self.agents[VICTIM].process.kill(),
            Incident::Partition => {
                (0..3).for_each(|host| self.lab.set(host, &cut_from(&[3, 4])));
                (3..5).for_each(|host| self.lab.set(host, &cut_from(&[0, 1, 2])));
            }
            Incident::LossyHost => self.lab.set(VICTIM, &Faults { loss: 40, ..Faults::default() }),
            Incident::SmallMtu => {
                succeed(self.lab.on(VICTIM, &shell("ip link set eth0 mtu 1200")));
                // An idle link survives, so the fault shows only when a peer has to connect.
                self.restart_agent(0);
            }
            Incident::ChecksFail => {
                (0..AGENTS).for_each(|host| self.lab.filter(host, "iif lo tcp dport 8390 reject"));
            }
            Incident::StartWhileCutOff => {
                self.lab.set(VICTIM, &cut_from(&[0, 1, 3, 4]));
                self.restart_agent(VICTIM);
            }
            Incident::StartWithOneSeed => {
                let out = self.path("web-5");
                self.world.ok(&["ca", "issue", "--dir", &self.ca.dir, "--out", &out]);
                fs::remove_file(self.world.path("web-5/contacts")).expect("the CA wrote contacts");
                self.lab.filter(AGENTS, "tcp sport 8300 drop");
                self.agents.push(self.start_agent(AGENTS, &["--seed-addr=10.77.0.1:8301"]));
            }
            Incident::WrongClock => self.write("clock", "+2h"),
            Incident::Starvation => {}
            Incident::DiskFull => self.victim_disk.set_full(true),
            Incident::FalseAccuser => self.start_attacker("attacker"),
            Incident::MalformedFrames => self.start_attacker("garbler"),
            Incident::CaOutage | Incident::CaOutageWhileRenewing => self.stop_ca(),
            Incident::CaDiskFull => self.ca_disk.set_full(true),
            Incident::InvalidTrustRules => self.write("trust.toml", "[[rule"),
            Incident::CopiedDirectory => {
                succeed(shell(&format!("cp -a {} {}", self.path(VICTIM_NAME), self.path("web-5"))));
                self.agents.push(self.start_agent(AGENTS, &[]));
            }
            Incident::CaClockAhead => self.write("ca-clock", "+2h"),
            Incident::OldRoot => {}
        }
    }

    /// Lets a poll interval pass, and does what keeps an incident going.
    fn sustain(&self, incident: Option<Incident>) {
        match incident {
            Some(Incident::Starvation) => {
                let process = &self.agents[VICTIM].process;
                for _ in 0..POLL_INTERVAL.as_secs() {
                    process.signal("-STOP");
                    pause(Duration::from_millis(950));
                    process.signal("-CONT");
                    pause(Duration::from_millis(50));
                }
            }
            Some(Incident::CaDiskFull) => {
                // The database fails only when it has to grow.
                self.world.run(&["ca", "invite", "--dir", &self.ca.dir]);
                pause(POLL_INTERVAL);
            }
            _ => pause(POLL_INTERVAL),
        }
    }

    fn end(&mut self, incident: Incident) {
        match incident {
            Incident::Crash => self.agents[VICTIM] = self.start_agent(VICTIM, &[]),
            Incident::Partition | Incident::LossyHost | Incident::StartWhileCutOff => {
                (0..AGENTS).for_each(|host| self.lab.set(host, &Faults::default()));
            }
            Incident::SmallMtu => succeed(self.lab.on(VICTIM, &shell("ip link set eth0 mtu 1500"))),
            Incident::ChecksFail => (0..AGENTS).for_each(|host| self.lab.filter(host, "")),
            Incident::StartWithOneSeed => {
                let seeds: Vec<_> =
                    (0..AGENTS).map(|host| format!("--seed-addr={}", addr(host, 8301))).collect();
                let seeds: Vec<_> = seeds.iter().map(String::as_str).collect();
                self.lab.filter(AGENTS, "");
                self.stop_agent(AGENTS);
                self.agents[AGENTS] = self.start_agent(AGENTS, &seeds);
            }
            Incident::WrongClock => self.write("clock", "+0"),
            Incident::CopiedDirectory => self.stop_agent(AGENTS),
            Incident::CaClockAhead => self.write("ca-clock", "+0"),
            Incident::OldRoot => {
                _ = self.world.ok(&["ca", "rotate", "--dir", &self.ca.dir, "--overlap", "30d"])
            }
            Incident::Starvation => {}
            Incident::DiskFull => self.victim_disk.set_full(false),
            Incident::FalseAccuser | Incident::MalformedFrames => {
                self.world.ok(&["ca", "revoke", "--dir", &self.ca.dir, "web-5"]);
            }
            Incident::CaOutage | Incident::CaOutageWhileRenewing => self.start_ca(),
            Incident::CaDiskFull => self.ca_disk.set_full(false),
            Incident::InvalidTrustRules => self.write("trust.toml", ""),
        }
    }
}
