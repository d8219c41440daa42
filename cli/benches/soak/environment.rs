//! Faults of the environment, and the way back: `cargo bench --bench soak -- --environment`, as
//! root with dnsmasq and libfaketime.
//!
//! Each [`Fault`] gets a site of its own, and strikes twice: while its victim runs, and across a
//! restart of its victim. A process that exits is started again, as systemd does, unless its exit
//! code is 2. Within [`RECOVERY`] of the fault's end, everything in [`Site::observe`] must be as
//! before, and the CA must have enrolled and revoked a member.

use crate::{
    common::{Agent, Process, World, ifrit, pause},
    hosts::{HUB, Lab},
    machine::{Disk, ifrit_with_clock, shell, succeed},
};
use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use ifrit_ca::wall;
use ifrit_core::crypto::{P256Signer, Signer};
use ifrit_driver::{
    host,
    store::{ROOT_FILE, load_identity, load_root},
};
use serde_json::json;
use std::{
    os::unix::net::UnixStream,
    process::{Command, ExitCode},
    sync::Mutex,
    thread,
    time::{Duration, Instant},
};

/// Maximum time from the end of a fault until everything is as before.
const RECOVERY: Duration = Duration::from_secs(30);
/// Duration of a fault. Certificates last 40 s, so every member needs a renewal meanwhile.
const DURATION: Duration = Duration::from_secs(30);
/// Duration of an outage in which all affected certificates expire.
const LONG_DURATION: Duration = Duration::from_secs(55);
/// Number of sites that run at a time.
const SITES: usize = 6;

const CA_ADDRESS: &str = "ca.test:8300";
/// The first two agents enrol with tokens, and the third with an invite. The next host is for
/// newcomers.
const AGENTS: usize = 3;
const WORKLOADS: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Victim {
    /// The first agent. Its host also has a public interface, with the default route.
    Agent,
    Ca,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    LinkDown,
    AddressGone,
    RouteGone,
    /// The host gains an address that becomes its source address.
    FloatingAddress,
    /// Probes fit, but handshakes do not.
    SmallMtu,
    DiskFull,
    DiskReadOnly,
    ClockAhead,
    ClockBehind,
    NameServerDown,
    CaDown,
    /// The tokens expire, and the issuer's keys are unavailable.
    IssuerDown,
}

const CASES: [(Victim, Fault); 18] = [
    (Victim::Agent, Fault::CaDown),
    (Victim::Agent, Fault::IssuerDown),
    (Victim::Ca, Fault::IssuerDown),
    (Victim::Agent, Fault::LinkDown),
    (Victim::Agent, Fault::AddressGone),
    (Victim::Agent, Fault::RouteGone),
    (Victim::Agent, Fault::FloatingAddress),
    (Victim::Agent, Fault::SmallMtu),
    (Victim::Agent, Fault::DiskFull),
    (Victim::Agent, Fault::DiskReadOnly),
    (Victim::Agent, Fault::ClockAhead),
    (Victim::Agent, Fault::ClockBehind),
    (Victim::Agent, Fault::NameServerDown),
    (Victim::Ca, Fault::AddressGone),
    (Victim::Ca, Fault::DiskFull),
    (Victim::Ca, Fault::DiskReadOnly),
    (Victim::Ca, Fault::ClockAhead),
    (Victim::Ca, Fault::ClockBehind),
];

pub(crate) fn run(filter: &str) -> ExitCode {
    let cases =
        CASES.iter().filter(|(victim, fault)| format!("{victim:?}{fault:?}").contains(filter));
    let cases = Mutex::new(cases);
    let next = || cases.lock().expect("lock is not poisoned").next();

    let failures: usize = thread::scope(|scope| {
        let work =
            || std::iter::from_fn(next).filter(|(victim, fault)| !passes(*victim, *fault)).count();
        let workers: Vec<_> = (0..SITES).map(|_| scope.spawn(work)).collect();
        workers.into_iter().map(|worker| worker.join().unwrap_or(1)).sum()
    });

    println!("failures: {failures}");
    if failures == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn passes(victim: Victim, fault: Fault) -> bool {
    let mut site = Site::new();
    let outcome = site.settle().and_then(|before| {
        let running = site.strike(victim, fault, false, &before)?;
        Ok((running, site.strike(victim, fault, true, &before)?))
    });

    match &outcome {
        Ok((running, starting)) => {
            println!("{victim:?}{fault:?}: {running}; with a restart: {starting}");
        }
        Err(failure) => println!("{victim:?}{fault:?}: FAILED: {failure}\n{}", site.last_lines()),
    }
    outcome.is_ok()
}

/// A CA, a name server, a token issuer and agents. The field order determines the drop order.
struct Site {
    agents: Vec<Agent>,
    ca: Option<Process>,
    name_server: Process,
    /// The disks of the first agent and of the CA.
    disks: [Disk; 2],
    lab: Lab,
    world: World,
    invite: String,
    is_issuer_down: bool,
    newcomers: usize,
}

fn issuer_key() -> P256Signer {
    P256Signer::from_scalar(&[1; 32]).expect("the scalar is valid")
}

impl Site {
    fn new() -> Self {
        let (lab, world) = (Lab::new(AGENTS + 1), World::new());
        let disks = ["agent0", "ca"].map(|name| Disk::mount(world.path(name)));
        (0..=AGENTS).for_each(|host| lab.use_hub_as_name_server(host, "timeout:5 attempts:2"));
        let public =
            "ip link add pub type veth peer name pub2; ip link set pub up; ip link set pub2 up
                      ip addr add 203.0.113.2/24 dev pub; ip route replace default via 203.0.113.1";
        succeed(lab.on(0, &shell(public)));

        let mut dnsmasq = Command::new("dnsmasq");
        dnsmasq.args(["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--local=/test/"]);
        dnsmasq.arg(format!("--host-record=ca.test,{HUB}"));
        let name_server = Process::spawn(&world, "dnsmasq", lab.in_hub(&dnsmasq));

        let mut site = Self {
            agents: Vec::new(),
            ca: None,
            name_server,
            disks,
            lab,
            world,
            invite: String::new(),
            is_issuer_down: false,
            newcomers: 0,
        };
        site.write(
            "trust.toml",
            "keys.issuer = 'keys.json'\n[[rule]]\nid = 'web'\nissuer = 'issuer'\naudience = 'ifrit'\n\
             claims.'/sub' = 'web'\nroles = ['web']\nworkload = '/uid'\nnamespace = '/sub'",
        );
        site.write("Agent.clock", "+0");
        site.write("Ca.clock", "+0");
        site.run_issuer();

        let dir = site.path("ca");
        site.world.ok(&[
            "ca",
            "init",
            "--dir",
            &dir,
            "--members",
            "8",
            "--lease",
            "128s",
            "--cert-lifetime",
            "40s",
        ]);
        site.ca = Some(site.start_ca().serving());
        site.invite = site.new_invite(&["--role", "web"]).expect("the CA invites");
        for host in 0..AGENTS {
            let agent = site.start_agent(host).started();
            site.agents.push(agent);
        }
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

    /// Publishes the issuer's keys, and refreshes the tokens.
    fn run_issuer(&self) {
        let [x, y] =
            [1, 33].map(|at| BASE64URL_NOPAD.encode(&issuer_key().public_key().0[at..][..32]));
        let keys = json!({ "keys": [{ "kty": "EC", "crv": "P-256", "kid": "1", "x": x, "y": y }] });
        self.write(
            "keys.json",
            &if self.is_issuer_down { String::new() } else { keys.to_string() },
        );

        let issued = wall().as_unix_millis() / 1000 - if self.is_issuer_down { 3600 } else { 0 };
        for host in 0..WORKLOADS {
            let header = json!({ "alg": "ES256", "kid": "1" });
            let claims = json!({ "iss": "issuer", "aud": "ifrit", "sub": "web", "uid": host.to_string(), "iat": issued, "exp": issued + 600 });
            let text = [header, claims]
                .map(|part| BASE64URL_NOPAD.encode(part.to_string().as_bytes()))
                .join(".");
            let signature = BASE64URL_NOPAD.encode(&issuer_key().sign(text.as_bytes()).0);
            self.write(&format!("token{host}"), &format!("{text}.{signature}"));
        }
    }

    /// Returns `ifrit` with the victim's wall clock.
    fn with_clock(&self, victim: Victim) -> Command {
        ifrit_with_clock(&self.world.path(&format!("{victim:?}.clock")))
    }

    fn start_ca(&self) -> Process {
        let mut serve = self.with_clock(Victim::Ca);
        serve.args(["ca", "serve", "--dir", &self.path("ca"), "--trust", &self.path("trust.toml")]);
        serve.args(["--listen", &format!("{HUB}:8300"), "--advertise", CA_ADDRESS]);
        Process::spawn(&self.world, "ca", self.lab.in_hub(&serve))
    }

    fn start_agent(&self, host: usize) -> Agent {
        let root = load_root(&self.world.path("ca").join(ROOT_FILE)).expect("the root is readable");
        let (fingerprint, token) =
            (HEXLOWER.encode(&root.fingerprint), self.path(&format!("token{host}")));

        let mut args = vec![
            "--listen",
            "0.0.0.0:8301",
            "--metrics=0.0.0.0:8390",
            "--service=web:8390/healthz",
        ];
        if host < WORKLOADS {
            args.extend([
                "--token-file",
                &token,
                "--ca",
                CA_ADDRESS,
                "--fingerprint",
                &fingerprint,
            ]);
        } else {
            args.extend(["--join", &self.invite]);
        }

        let command = if host == 0 { self.with_clock(Victim::Agent) } else { ifrit() };
        self.world.agent_with(self.lab.on(host, &command), &format!("agent{host}"), &args)
    }

    fn new_invite(&self, args: &[&str]) -> Result<String, String> {
        let done = self.world.run(&[&["ca", "invite", "--dir", &self.path("ca")], args].concat());
        let invite = done.stdout.lines().map(str::trim).find(|line| line.starts_with("ifrit1/"));
        invite.map(String::from).ok_or(done.stderr)
    }

    /// Lets time pass, and starts the processes that have exited again.
    fn tick(&mut self) -> Result<(), String> {
        pause(Duration::from_millis(500));
        let has_exited = |process: &mut Process| match process.child.try_wait() {
            Ok(Some(status)) if status.code() == Some(2) => {
                Err("a process exited with code 2".to_owned())
            }
            status => Ok(matches!(status, Ok(Some(_)))),
        };

        if self.ca.as_mut().map_or(Ok(false), has_exited)? {
            self.ca = Some(self.start_ca());
        }
        for host in 0..AGENTS {
            if has_exited(&mut self.agents[host].process)? {
                self.agents[host].process = self.start_agent(host).process;
            }
        }
        Ok(())
    }

    /// Returns each agent's readiness, its view of the agents and their addresses, its lookup of
    /// their service, and whether its saved certificate is valid.
    fn observe(&self) -> Vec<String> {
        let observe = |agent: &Agent| {
            if UnixStream::connect(agent.dir.join("control.sock")).is_err() {
                return "no control socket".to_owned();
            }

            let rows = |path| {
                agent.api(path, "").json().as_array().cloned().unwrap_or_default().into_iter()
            };
            let members =
                rows("GET members").filter(|row| self.agents.iter().any(|it| row["id"] == it.id));
            let members: String =
                members.map(|row| format!(" {} at {}", row["state"], row["addrs"])).collect();
            let found: String = rows("GET services/web")
                .map(|row| format!(" {} at {}", row["health"], row["addr"]))
                .collect();

            let is_ready = agent.api("GET agent", "").json()["joined"] == true;
            let is_valid =
                load_identity(&agent.dir).is_ok_and(|it| it.certificate.not_after > wall());
            format!("ready: {is_ready}; valid: {is_valid}; members:{members}; lookup:{found}")
                .replace('"', "")
        };
        self.agents.iter().map(observe).collect()
    }

    /// Waits until all is well, and returns that state.
    fn settle(&mut self) -> Result<Vec<String>, String> {
        let is_well = |line: &String| {
            let counts =
                ["true", "live", "passing", "10.77."].map(|word| line.matches(word).count());
            counts == [2, AGENTS, AGENTS, 2 * AGENTS]
        };
        self.wait(Instant::now() + RECOVERY, |site| {
            let state = site.observe();
            if state.iter().all(is_well) {
                Ok(state)
            } else {
                Err(format!("not started: {state:#?}"))
            }
        })
    }

    /// Repeats `attempt` until it succeeds. Returns its last error at `deadline`.
    fn wait<T>(
        &mut self,
        deadline: Instant,
        mut attempt: impl FnMut(&Self) -> Result<T, String>,
    ) -> Result<T, String> {
        loop {
            self.tick()?;
            match attempt(self) {
                Err(_) if Instant::now() < deadline => {}
                result => return result,
            }
        }
    }

    /// Injects a fault and ends it. Describes the time until everything was as before.
    fn strike(
        &mut self,
        victim: Victim,
        fault: Fault,
        restarts: bool,
        before: &[String],
    ) -> Result<String, String> {
        // The kernel refuses to make a disk read-only while a file is open for writing.
        let needs_restart = fault == Fault::DiskReadOnly;
        if restarts || needs_restart {
            self.stop(victim);
        }
        self.set(victim, fault, true);

        let is_long = victim == Victim::Ca || matches!(fault, Fault::CaDown | Fault::IssuerDown);
        let end = Instant::now() + if is_long { LONG_DURATION } else { DURATION };
        while Instant::now() < end {
            self.tick()?;
            if (victim, fault) == (Victim::Ca, Fault::DiskFull) {
                // Small writes fit into the pages that the database already has.
                _ = self.new_invite(&["--uses", "1000"]);
            }
        }
        let was_visible = self.observe() != before;
        self.set(victim, fault, false);

        let (ended, deadline) = (Instant::now(), Instant::now() + RECOVERY);
        let recovered = self.wait(deadline, |site| match site.observe() {
            state if state == before && was_visible => {
                Ok(format!("recovered after {:.1?}", ended.elapsed()))
            }
            state if state == before => Ok("no agent was affected".to_owned()),
            state => Err(format!("{state:#?}")),
        });
        let recovered = recovered.and_then(|time| self.enrol_and_revoke().map(|()| time));
        recovered.map_err(|failure| {
            format!("{}: {failure}", if restarts { "with a restart" } else { "while running" })
        })
    }

    /// Stops the victim, which the next tick starts again.
    fn stop(&mut self, victim: Victim) {
        let (process, signal) = match victim {
            Victim::Agent => (&mut self.agents[0].process, "-USR2"),
            Victim::Ca => (self.ca.as_mut().expect("the CA is running"), "-TERM"),
        };
        process.signal(signal);
        process.wait();
    }

    fn enrol_and_revoke(&mut self) -> Result<(), String> {
        let deadline = Instant::now() + RECOVERY;
        let invite = self.wait(deadline, |site| site.new_invite(&[]))?;

        self.newcomers += 1;
        let (command, name) =
            (self.lab.on(AGENTS, &ifrit()), format!("newcomer{}", self.newcomers));
        let newcomer =
            self.world.agent_with(command, &name, &["--listen", "0.0.0.0:8301", "--join", &invite]);
        let id = self.wait(deadline, |_| {
            let id = newcomer
                .process
                .lines()
                .first()
                .and_then(|line| Some(line["id"].as_str()?.to_owned()));
            id.ok_or_else(|| format!("no enrolment: {}", newcomer.process.output()[1]))
        })?;

        let all_see = |site: &Self, is_live: bool| {
            let agrees = |agent: &Agent| (agent.state_of(&id) == "live") == is_live;
            site.agents
                .iter()
                .all(agrees)
                .then_some(())
                .ok_or_else(|| format!("newcomer is live: {}", !is_live))
        };
        self.wait(deadline, |site| all_see(site, true))?;
        self.world.ok(&["ca", "revoke", "--dir", &self.path("ca"), &id]);
        self.wait(deadline, |site| all_see(site, false))
    }

    /// Begins or ends a fault.
    fn set(&mut self, victim: Victim, fault: Fault, is_on: bool) {
        let pick = |on: &str, off: &str| if is_on { on.to_owned() } else { off.to_owned() };
        let dir = self.path(if victim == Victim::Ca { "ca" } else { "agent0" });
        let subnet = "10.77.0.0/24 dev eth0";

        let script = match (victim, fault) {
            (Victim::Ca, Fault::AddressGone) => {
                format!("ip addr {} {HUB}/24 dev switch", pick("del", "add"))
            }
            (_, Fault::AddressGone) => {
                format!("ip addr {} 10.77.0.1/24 dev eth0", pick("del", "add"))
            }
            (_, Fault::LinkDown) => format!("ip link set eth0 {}", pick("down", "up")),
            (_, Fault::RouteGone) => format!("ip route {} {subnet}", pick("del", "add")),
            (_, Fault::SmallMtu) => format!("ip link set eth0 mtu {}", pick("1200", "1500")),
            (_, Fault::FloatingAddress) => pick(
                &format!(
                    "ip addr add 10.77.0.99/32 dev eth0; ip route replace {subnet} src 10.77.0.99"
                ),
                &format!(
                    "ip route replace {subnet} src 10.77.0.1; ip addr del 10.77.0.99/32 dev eth0"
                ),
            ),
            (Victim::Agent, Fault::DiskFull) => return self.disks[0].set_full(is_on),
            (Victim::Ca, Fault::DiskFull) => return self.disks[1].set_full(is_on),
            (_, Fault::DiskReadOnly) => {
                // Only the file system becomes read-only, as after an I/O error. A process on a
                // host has its own copy of the mount, whose flag would outlast the fault.
                let mode = pick("ro", "rw");
                let script =
                    format!("mount -o remount,{mode} {dir}; mount -o remount,bind,rw {dir}");
                return succeed(shell(&script));
            }
            (_, Fault::ClockAhead) => {
                return self.write(&format!("{victim:?}.clock"), &pick("+2h", "+0"));
            }
            (_, Fault::ClockBehind) => {
                return self.write(&format!("{victim:?}.clock"), &pick("-2h", "+0"));
            }
            (_, Fault::NameServerDown) => return self.name_server.signal(&pick("-STOP", "-CONT")),
            (_, Fault::CaDown) => {
                self.ca = (!is_on).then(|| self.start_ca());
                return;
            }
            (_, Fault::IssuerDown) => {
                self.is_issuer_down = is_on;
                return self.run_issuer();
            }
        };

        succeed(match victim {
            Victim::Agent => self.lab.on(0, &shell(&script)),
            Victim::Ca => self.lab.in_hub(&shell(&script)),
        });
    }

    /// Returns the end of each log.
    fn last_lines(&self) -> String {
        let processes = self.agents.iter().map(|agent| &agent.process).chain(&self.ca);
        let last = |process: &Process| {
            let [_, log] = process.output();
            let lines: Vec<_> = log.lines().collect();
            format!("    {}\n", lines[lines.len().saturating_sub(6)..].join("\n    "))
        };
        processes.map(last).collect::<Vec<_>>().join("    ---\n")
    }
}
