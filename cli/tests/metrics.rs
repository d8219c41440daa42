//! Tests of an agent's metrics, health and readiness endpoints, and logging.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{
    Agent, Ca, World, free_port,
    http::{get, request},
    json_lines, wait_for, wait_with_context,
};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    io::{Read, Write},
    net::TcpStream,
};

/// Starts an agent with metrics enabled and returns it with its metrics port.
fn agent(world: &World, ca: &Ca, name: &str, args: &[&str]) -> (Agent, u16) {
    ca.issue(world, name);
    let port = free_port();
    let addr = format!("127.0.0.1:{port}");
    let all: Vec<_> = args.iter().copied().chain(["--metrics", &addr]).collect();
    (world.agent(name, &all).started(), port)
}

/// Starts `count` agents and waits until their views converge.
fn cluster(world: &World, count: usize) -> Vec<(Agent, u16)> {
    let ca = Ca::init(world, "ca");
    let mut agents = vec![agent(world, &ca, "node0", &[])];
    let seed = agents[0].0.addr.clone();
    let args =
        ["--seed-addr", &seed, "--app-concurrency=64", "--app", crate::common::http::echo_url()];
    agents.extend((1..count).map(|n| agent(world, &ca, &format!("node{n}"), &args)));
    for (agent, _) in &agents {
        agent.wait_for_live(world, count);
    }
    agents
}

/// Values scraped from `/metrics`, keyed by name and labels.
type Metrics = BTreeMap<String, f64>;

fn scrape(port: u16) -> Metrics {
    let text = get(port, "/metrics").unwrap().body;
    let values =
        text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.rsplit_once(' '));
    values.map(|(name, value)| (name.to_owned(), value.parse().unwrap())).collect()
}

fn value_of(metrics: &Metrics, name: &str) -> f64 {
    metrics.get(name).copied().unwrap_or_else(|| panic!("no {name} in {metrics:#?}"))
}

fn list(world: &World) -> Vec<Value> {
    json_lines(&world.ok(&["metrics", "--list", "--json"]))
}

#[test]
fn agent_exports_exactly_the_documented_metrics() {
    let world = World::new();
    let (agent, port) = agent(&world, &Ca::init(&world, "ca"), "node", &[]);
    let response = get(port, "/metrics").unwrap();
    assert_eq!(response.status, 200);
    assert!(
        response.header("content-type").unwrap().starts_with("application/openmetrics-text"),
        "{response:?}"
    );
    assert!(response.body.ends_with("# EOF\n"));
    let exported: Vec<[String; 3]> = response
        .body
        .lines()
        .filter_map(|line| line.strip_prefix("# TYPE "))
        .map(|line| {
            let (name, kind) = line.split_once(' ').unwrap();
            let units =
                ["bytes", "seconds"].into_iter().filter(|unit| name.ends_with(&format!("_{unit}")));
            let unit = units.map(str::to_owned).next().unwrap_or_default();
            let total = if kind == "counter" { "_total" } else { "" };
            [format!("{name}{total}"), kind.to_owned(), unit]
        })
        .collect();
    let text = |metric: &Value, key: &str| metric[key].as_str().unwrap().to_owned();
    let listed: Vec<_> =
        list(&world).iter().map(|m| ["name", "type", "unit"].map(|key| text(m, key))).collect();
    assert_eq!(exported, listed);
    // `ifrit metrics` reports the same metrics over the control socket.
    let rows = agent.query(&world, "metrics", &[]);
    let names: std::collections::BTreeSet<_> =
        scrape(port).keys().map(|name| name.split('{').next().unwrap().to_owned()).collect();
    let tools: std::collections::BTreeSet<_> = rows.iter().map(|row| text(row, "name")).collect();
    assert_eq!(names, tools);
    let page = crate::common::document("reference/metrics.md");
    assert!(listed.iter().all(|[name, ..]| page.contains(&format!("| `{name}` |"))));
}

#[test]
fn metrics_reflect_crash_and_traffic() {
    let world = World::new();
    let mut agents = cluster(&world, 3);
    // Before the crash, because data that is queued for a dead peer never becomes UDP bytes.
    for (_, port) in &agents {
        let has_overhead = || {
            let f = scrape(*port);
            let purposes = f.iter().filter(|(name, _)| name.starts_with("ifrit_sent_bytes"));
            let queued: f64 = purposes.map(|(_, bytes)| bytes).sum();
            (queued > 0.0 && value_of(&f, "ifrit_udp_bytes_total{direction=\"sent\"}") > queued)
                .then_some(())
        };
        wait_with_context("UDP bytes include QUIC overhead", has_overhead, || {
            format!("{:#?}", scrape(*port))
        });
    }
    let (crashed, _) = agents.pop().unwrap();
    let id = crashed.id.clone();
    drop(crashed);
    for (agent, _) in &agents {
        agent.wait_for_state(&world, &id, "down");
    }
    // These metrics must become non-zero on all agents, some only after the next ping.
    let non_zero = [
        "ifrit_removals_total{reason=\"down\"}",
        "ifrit_pings_sent_total",
        "ifrit_round_trip_seconds_count",
        "ifrit_round_trip_seconds_sum",
        "ifrit_signatures_verified_total{result=\"good\"}",
        "ifrit_signatures_made_total",
        "ifrit_records_total{outcome=\"new\"}",
        "ifrit_sent_bytes_total{purpose=\"pings\"}",
        "ifrit_received_bytes_total{purpose=\"pings\"}",
        "ifrit_sent_bytes_total{purpose=\"records\"}",
        "ifrit_sent_bytes_total{purpose=\"hello\"}",
        "ifrit_uptime_seconds",
        "ifrit_links",
        "ifrit_neighbours",
        "ifrit_monitored",
        "ifrit_gossip_time_seconds",
        "ifrit_certificate_expiry_timestamp_seconds",
        "ifrit_queue_limit{queue=\"inactive_links\"}",
    ];
    let exact = [
        ("ifrit_members{state=\"live\"}", 2.0),
        ("ifrit_members{state=\"down\"}", 1.0),
        ("ifrit_joined", 1.0),
    ];
    for (agent, port) in &agents {
        let mismatches = |f: &Metrics| -> Vec<&str> {
            let still = non_zero.iter().filter(|name| value_of(f, name) == 0.0);
            let other = exact
                .iter()
                .filter(|(name, value)| value_of(f, name) != *value)
                .map(|(name, _)| name);
            still.chain(other).copied().collect()
        };
        wait_with_context(
            &format!("the metrics of {} have the expected values", agent.id),
            || mismatches(&scrape(*port)).is_empty().then_some(()),
            || format!("{:?} in {:#?}", mismatches(&scrape(*port)), scrape(*port)),
        );
    }
    let all: Vec<_> = agents.iter().map(|(_, port)| scrape(*port)).collect();
    for f in &all {
        let last = value_of(f, "ifrit_round_trip_seconds_bucket{le=\"+Inf\"}");
        assert_eq!(last, value_of(f, "ifrit_round_trip_seconds_count"));
        assert!(
            value_of(f, "ifrit_queue{queue=\"inactive_links\"}")
                <= value_of(f, "ifrit_queue_limit{queue=\"inactive_links\"}")
        );
    }
    // Check the sum, because not every agent misses a ping and sends an accusation. In such a small
    // cluster, an agent may not precede the crashed member on any ring, or may send an accusation
    // without a missed ping because the member is already down (R6).
    for name in [
        "ifrit_pings_missed_total",
        "ifrit_ping_failures_total",
        "ifrit_accusations_made_total",
        "ifrit_accusations_received_total{outcome=\"accepted\"}",
    ] {
        // A missed ping is counted only when its monitor stops waiting for a late response.
        let total = || agents.iter().map(|(_, port)| value_of(&scrape(*port), name)).sum::<f64>();
        wait_for(&format!("an agent counts {name}"), || (total() > 0.0).then_some(()));
    }
    // Requests are counted under their own `purpose` label.
    let [(first, port), (second, _)] = &agents[..] else { panic!("expected two agents") };
    assert_eq!(first.query(&world, "request", &[&second.id, "hello"])[0]["text"], "hello");
    let f = scrape(*port);
    assert_eq!(f["ifrit_requests_total{direction=\"sent\"}"], 1.0);
    assert!(f["ifrit_sent_bytes_total{purpose=\"requests\"}"] >= 5.0);
    assert!(f["ifrit_received_bytes_total{purpose=\"requests\"}"] >= 5.0);
}

#[test]
fn healthz_and_readyz_reflect_agent_state() {
    let world = World::new();
    let (first, port) = agent(&world, &Ca::init(&world, "ca"), "first", &[]);
    wait_for("the agent is ready", || (get(port, "/readyz")?.status == 200).then_some(()));
    assert_eq!(get(port, "/healthz").unwrap().body, "ok\n");
    let joined = || first.process.output()[1].matches(" joined").count();
    wait_for("the join is logged", || (joined() > 0).then_some(()));
    assert_eq!(joined(), 1, "{:?}", first.process.output());
    // This agent's seed does not exist, so it cannot join.
    drop(first);
    let ca = Ca { dir: world.path("ca").to_str().unwrap().to_owned(), port: 0, process: None };
    let (_lost, port) = agent(&world, &ca, "lost", &["--seed-addr", "127.0.0.1:1"]);
    let response = get(port, "/readyz").unwrap();
    assert_eq!((response.status, response.body.as_str()), (503, "not joined yet\n"));
    assert_eq!(get(port, "/healthz").unwrap().status, 200);
}

#[test]
fn metrics_server_rejects_posts_and_evicts_idle_clients() {
    let world = World::new();
    let (_agent, port) = agent(&world, &Ca::init(&world, "ca"), "node", &[]);
    assert_eq!(request(port, "POST", "/metrics", &["Content-Length: 0"]).unwrap().status, 405);
    assert_eq!(get(port, "/").unwrap().status, 404);
    assert_eq!(get(port, "/metrics").unwrap().header("cache-control"), Some("no-store"));
    let mut endless = TcpStream::connect(("127.0.0.1", port)).unwrap();
    while endless.write_all(&[b'x'; 4096]).is_ok() {}
    // Open more connections than the server allows, all from the same host.
    let idle: Vec<_> = (0..40).map(|_| TcpStream::connect(("127.0.0.1", port)).unwrap()).collect();
    for path in ["/healthz", "/readyz", "/metrics"] {
        assert_eq!(get(port, path).unwrap().status, 200, "{path}");
    }
    drop(idle);
}

#[test]
fn metrics_server_rejects_unknown_host_names() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    let status = |port, host: &str| {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        write!(stream, "GET /metrics HTTP/1.1\r\nHost: {host}\r\n\r\n").unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();
        text.split(' ').nth(1).unwrap().to_owned()
    };
    let (_local, port) = agent(&world, &ca, "local", &[]);
    let hosts = ["localhost", "127.0.0.1:1", "10.0.0.1", "evil.example"];
    assert_eq!(hosts.map(|host| status(port, host)), ["200", "200", "421", "421"]);
    ca.issue(&world, "open");
    let port = free_port();
    let addr = format!("0.0.0.0:{port}");
    let _open =
        world.agent("open", &["--metrics", &addr, "--allowed-host", "node1.example"]).started();
    let hosts = ["localhost", "10.0.0.1:8390", "node1.example:8390", "evil.example"];
    assert_eq!(hosts.map(|host| status(port, host)), ["200", "200", "200", "421"]);
}

#[test]
fn address_in_use_is_reported_before_startup() {
    let world = World::new();
    let taken = std::net::TcpListener::bind(("127.0.0.1", 0)).unwrap();
    let addr = taken.local_addr().unwrap().to_string();
    let dir = world.path("node");
    let done = world.run(&["agent", "--dir", dir.to_str().unwrap(), "--metrics", &addr]);
    done.expect_code(1).expect_stderr(&[&addr, "--metrics"]);
}

#[test]
fn start_and_end_of_a_problem_count_as_events() {
    let world = World::new();
    let mut ca = Ca::init(&world, "ca").serve(&world);
    let port = free_port();
    let invite = ca.invite(&world, &[]);
    let _agent = world.agent("one", &["--join", &invite, "--metrics", &port.to_string()]).started();
    let wait_for_event = |kind: &str| {
        let name = format!("ifrit_events_total{{kind=\"{kind}\"}}");
        wait_for(&name, || scrape(port).into_iter().find(|(metric, _)| *metric == name));
    };

    ca.process.take().unwrap().kill();
    wait_for_event("ca_unreachable");

    let _ca = ca.serve(&world);
    wait_for_event("resolved");
}

#[test]
fn idle_cluster_logs_nothing_at_info_level() {
    let world = World::new();
    let agents = cluster(&world, 3);
    let pings = |f: &Metrics| value_of(f, "ifrit_pings_sent_total");
    // An overloaded machine may produce real events, so look for a period without any.
    let event_counts = || -> Vec<f64> {
        let notices =
            |f: Metrics| f.into_iter().filter(|(name, _)| name.starts_with("ifrit_events"));
        agents.iter().flat_map(|(_, port)| notices(scrape(*port))).map(|(_, count)| count).collect()
    };
    let logs = || -> Vec<String> {
        agents.iter().map(|(agent, _)| agent.process.output()[1].clone()).collect()
    };
    wait_with_context(
        "a period passes without events or log output",
        || {
            let (before, log) = (event_counts(), logs());
            let start: Vec<_> = agents.iter().map(|(_, port)| pings(&scrape(*port))).collect();
            wait_for("all agents have sent pings", || {
                let all = agents.iter().zip(&start);
                all.into_iter()
                    .all(|((_, port), start)| pings(&scrape(*port)) > start + 20.0)
                    .then_some(())
            });
            let (now, logged) = (event_counts(), logs());
            (now == before).then(|| assert_eq!(logged, log))
        },
        || format!("{:#?}", logs()),
    );
}

#[test]
fn ca_serves_its_health_and_counts_requests() {
    let (world, port) = (World::new(), free_port());
    let mut ca = Ca::init(&world, "ca");
    ca.start(&world, &["--metrics", &port.to_string()]);
    let _agent = ca.admit(&world, "node", &[]);

    assert_eq!(get(port, "/healthz").unwrap().status, 200);
    let metrics = scrape(port);
    assert_eq!(value_of(&metrics, "ifrit_ca_healthy"), 1.0);
    assert_eq!(
        value_of(&metrics, r#"ifrit_ca_requests_total{path="/v1/enrol",status="200"}"#),
        1.0
    );
}

#[test]
fn declared_name_is_escaped_once() {
    let (world, label) = (World::new(), r#"member="\"db-1\""}"#);
    let ca = Ca::init(&world, "ca");
    let (first, port) = agent(&world, &ca, "first", &[]);
    let (mut named, _) = agent(&world, &ca, "named", &["--name=db-1", "--seed-addr", &first.addr]);
    first.wait_for_live(&world, 2);

    named.process.kill();
    wait_for(label, || scrape(port).keys().any(|metric| metric.ends_with(label)).then_some(()));
}
