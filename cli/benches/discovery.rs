//! Service discovery beside Consul, for `docs/internals/benchmarks.md`: `cargo bench --profile
//! dist --bench discovery`. Requires `consul` on the `PATH`.
//!
//! Each system runs five agents with its LAN defaults. One is the reader; for Consul it is the only
//! server, which spares it an RPC per query and any replication. Both get the same requests.
#![expect(clippy::unwrap_used, reason = "a benchmark should panic on failure")]

#[path = "../tests/common/mod.rs"]
mod common;

use common::{Ca, Process, World, consul, dns, free_port, http, ifrit, pause};
use serde_json::json;
use std::{
    fs,
    io::{BufRead, BufReader, Read},
    process::Command,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

const BACKENDS: usize = 4;
const LOOKUP: &str = "/v1/health/service/web?passing=1";
/// Duration of each load.
const LOAD: Duration = Duration::from_secs(5);
/// Concurrent clients of each load.
const CLIENTS: usize = 4;

/// A running cluster. Agent 0 is the reader.
struct DiscoveryBench {
    _agents: Vec<Process>,
    http: u16,
    dns: (u16, &'static str),
    /// Reports the health of the instance on an agent.
    report: Box<dyn Fn(usize, bool)>,
    /// The process ids of each agent: the one that runs the protocol, then any supervisor.
    pids: Vec<Vec<String>>,
}

fn start_ifrit(world: &World) -> DiscoveryBench {
    let dir = world.path("ca").to_str().unwrap().to_owned();
    world.ok(&["ca", "init", "--dir", &dir, "--members", "8"]);
    let ca = Ca { dir, port: free_port(), process: None }.serve(world);
    let (http, dns, apis) = (free_port(), free_port(), [(); BACKENDS + 1].map(|()| free_port()));
    let start = |n: usize| {
        let (invite, api) = (ca.invite(world, &["--role", "web"]), apis[n].to_string());
        let mut args =
            vec!["--join".into(), invite, "--api".into(), api, "--supervisor=true".into()];
        if n == 0 {
            args.extend([format!("--consul-api={http}"), format!("--dns={dns}")]);
        }
        let args: Vec<_> = args.iter().map(String::as_str).collect();
        let agent = world.agent_with(ifrit(), &n.to_string(), &args).started();
        if n > 0 {
            let registration = json!({ "port": 8000 + n, "check": { "ttl": "1h" } });
            agent.api("PUT agent/services/web", &registration.to_string()).expect(200);
        }
        agent.process
    };
    let (agents, root): (Vec<Process>, _) = ((0..=BACKENDS).map(start).collect(), world.path(""));
    let read = move |n: usize, file: &str| {
        fs::read_to_string(root.join(format!("{n}/{file}"))).unwrap().trim().to_owned()
    };
    let pids = agents
        .iter()
        .enumerate()
        .map(|(n, agent)| vec![read(n, "lock"), agent.child.id().to_string()]);
    DiscoveryBench {
        pids: pids.collect(),
        _agents: agents,
        http,
        dns: (dns, "web.service.ifrit"),
        report: Box::new(move |n, is_passing| {
            let (bearer, body) = (
                format!("Authorization: Bearer {}", read(n, "write.token")),
                json!({ "passing": is_passing }),
            );
            let path = "/v1/agent/services/web/check";
            http::request_with_body(apis[n], "PUT", path, &[&bearer], &body.to_string())
                .unwrap()
                .expect(204);
        }),
    }
}

fn start_consul(world: &World) -> DiscoveryBench {
    let (dns, seed, apis) = (free_port(), free_port(), [(); BACKENDS + 1].map(|()| free_port()));
    let start = |n: usize| {
        let mut config = consul::config(world, &format!("n{n}"), seed, n == 0);
        config["ports"]["http"] = apis[n].into();
        config["limits"] = json!({ "http_max_conns_per_client": 2000 });
        // By default, a UDP response has only three records.
        config["dns_config"] = json!({ "udp_answer_limit": BACKENDS });
        if n == 0 {
            config["ports"]["dns"] = dns.into();
        } else {
            config["service"] =
                json!({ "name": "web", "port": 8000 + n, "check": { "ttl": "1h" } });
        }
        consul::start(world, &config)
    };
    let agents: Vec<Process> = (0..=BACKENDS).map(start).collect();
    DiscoveryBench {
        pids: agents.iter().map(|agent| vec![agent.child.id().to_string()]).collect(),
        _agents: agents,
        http: apis[0],
        dns: (dns, "web.service.consul"),
        report: Box::new(move |n, is_passing| {
            let path =
                format!("/v1/agent/check/{}/service:web", if is_passing { "pass" } else { "fail" });
            http::request(apis[n], "PUT", &path, &[]).unwrap().expect(200);
        }),
    }
}

impl DiscoveryBench {
    /// Follows blocking queries until `count` instances are passing.
    fn wait_for_count(&self, count: usize) {
        let mut index = "0".to_owned();
        loop {
            let response =
                http::get(self.http, &format!("{LOOKUP}&index={index}&wait=60s")).unwrap();
            if response.status != 200 {
                pause(Duration::from_millis(100));
            } else if response.json().as_array().unwrap().len() == count {
                return;
            } else {
                response.header("x-consul-index").unwrap().clone_into(&mut index);
            }
        }
    }

    /// Returns the milliseconds from `fault` until an open blocking query returns `count`
    /// instances.
    fn time(&self, count: usize, fault: impl FnOnce()) -> f64 {
        self.wait_for_count(count + 1);
        let index =
            http::get(self.http, LOOKUP).unwrap().header("x-consul-index").unwrap().to_owned();
        let mut blocked = http::connect(self.http).unwrap();
        http::send(&mut blocked, "GET", &format!("{LOOKUP}&index={index}"), &[], "");
        pause(Duration::from_millis(300));
        let started = Instant::now();
        fault();
        if http::receive(blocked).unwrap().json().as_array().unwrap().len() != count {
            self.wait_for_count(count);
        }
        started.elapsed().as_secs_f64() * 1e3
    }

    fn signal(&self, pids: &[String], signal: rustix::process::Signal) {
        for pid in pids {
            let pid = rustix::process::Pid::from_raw(pid.parse().unwrap()).unwrap();
            rustix::process::kill_process(pid, signal).unwrap();
        }
    }

    /// Returns an agent's resident memory in MB. For a supervisor, adds the given field of its
    /// status: `RssAnon` for its own pages, or `VmRSS` to count the shared code a second time.
    fn memory(&self, n: usize, supervisor_field: &str) -> f64 {
        let resident = |(pid, field): (&String, &str)| {
            let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
            let line = status.lines().find(|line| line.starts_with(field)).unwrap();
            line.split_whitespace().nth(1).unwrap().parse::<f64>().unwrap() * 1024.0 / 1e6
        };
        self.pids[n].iter().zip(["VmRSS", supervisor_field]).map(resident).sum()
    }
}

/// Returns the operations per second that `CLIENTS` threads complete.
fn rate(client: impl Fn(&AtomicBool) -> u64 + Sync) -> f64 {
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let clients = [(); CLIENTS].map(|()| scope.spawn(|| client(&stop)));
        pause(LOAD);
        stop.store(true, Ordering::Relaxed);
        clients.into_iter().map(|client| client.join().unwrap()).sum::<u64>() as f64
            / LOAD.as_secs_f64()
    })
}

/// Repeats the lookup on one connection.
fn http_load(port: u16, stop: &AtomicBool) -> u64 {
    let (mut stream, mut count) = (BufReader::new(http::connect(port).unwrap()), 0);
    let line = |stream: &mut BufReader<_>| {
        let mut line = String::new();
        stream.read_line(&mut line).unwrap();
        line.trim_end().to_lowercase()
    };
    let skip = |stream: &mut BufReader<_>, len| {
        std::io::copy(&mut stream.by_ref().take(len), &mut std::io::sink()).unwrap()
    };
    while !stop.load(Ordering::Relaxed) {
        http::send(stream.get_mut(), "GET", LOOKUP, &["Connection: keep-alive"], "");
        let head: Vec<_> = std::iter::repeat_with(|| line(&mut stream))
            .take_while(|line| !line.is_empty())
            .collect();
        assert!(head[0].contains(" 200 "), "{head:?}");
        match head.iter().find_map(|line| line.strip_prefix("content-length: ")) {
            Some(len) => _ = skip(&mut stream, len.parse().unwrap()),
            // Chunks, each followed by a line break. The last is empty.
            None => loop {
                let len = u64::from_str_radix(&line(&mut stream), 16).unwrap();
                if skip(&mut stream, len + 2) == 2 {
                    break;
                }
            },
        }
        count += 1;
    }
    count
}

fn measure(cluster: &DiscoveryBench) -> Vec<(&'static str, f64)> {
    use rustix::process::Signal;
    (1..=BACKENDS).for_each(|n| (cluster.report)(n, true));
    cluster.wait_for_count(BACKENDS);
    // Let both settle: wills are written, and Consul's anti-entropy runs.
    pause(Duration::from_secs(15));
    let mut rows = vec![
        ("reader's memory, idle (MB)", cluster.memory(0, "RssAnon")),
        ("backend agent's memory (MB)", cluster.memory(1, "RssAnon")),
    ];
    let fail = |round: usize| {
        let n = 1 + round % BACKENDS;
        let ms = cluster.time(BACKENDS - 1, || (cluster.report)(n, false));
        (cluster.report)(n, true);
        ms
    };
    let mut times: Vec<_> = (0..21).map(fail).collect();
    times.sort_by(f64::total_cmp);
    rows.extend([
        ("failed check, median of 21 (ms)", times[10]),
        ("failed check, maximum (ms)", times[20]),
    ]);
    cluster.wait_for_count(BACKENDS);
    let (port, (dns_port, name)) = (cluster.http, cluster.dns);
    rows.push(("HTTP lookups per second", rate(|stop| http_load(port, stop))));
    rows.push(("DNS SRV lookups per second", rate(|stop| dns::flood(dns_port, name, 4, stop))));
    rows.push(("reader's memory, after the loads (MB)", cluster.memory(0, "RssAnon")));
    rows.push(("the same, as the sum of both processes' RSS (MB)", cluster.memory(0, "VmRSS")));
    let [killed, dead] = [&cluster.pids[1], &cluster.pids[2]];
    rows.push((
        "killed agent (ms)",
        cluster.time(BACKENDS - 1, || cluster.signal(&killed[..1], Signal::KILL)),
    ));
    // Like a dead host, a stopped process sends nothing, not even a reset.
    rows.push((
        "dead host (ms)",
        cluster.time(BACKENDS - 2, || cluster.signal(dead, Signal::STOP)),
    ));
    cluster.signal(dead, Signal::KILL);
    rows
}

fn main() {
    let version = Command::new("consul").arg("version").output();
    let version = version
        .expect("consul must be on the PATH: `micromamba create -c conda-forge consul`")
        .stdout;
    let version = String::from_utf8_lossy(&version).lines().next().unwrap().to_owned();
    let [ours, theirs] = [start_ifrit, start_consul].map(|start| {
        let world = World::new();
        eprintln!("measuring, for about a minute");
        measure(&start(&world))
    });
    println!("| | Ifrit | {version} |\n|---|---|---|");
    for ((name, ours), (_, theirs)) in ours.iter().zip(theirs) {
        let digits = usize::from(*ours < 100.0 && theirs < 1_000.0);
        println!("| {name} | {ours:.digits$} | {theirs:.digits$} |");
    }
}
