//! Tests of service discovery with real agents.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{
    Agent, Ca, World, dns, free_port,
    http::{self, App, get, request},
    wait_for,
};
use domain::base::{Rtype, iana::Rcode};
use ifrit::Client;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};
use std::{
    fs,
    net::{Ipv4Addr, UdpSocket},
    sync::atomic::{AtomicBool, Ordering},
    thread,
};
use tokio::runtime::Runtime;

/// Backends with an agent each, and an agent without a role that serves all listeners.
pub(crate) struct Site {
    pub(crate) backends: Vec<(App, Agent)>,
    pub(crate) front: Agent,
    pub(crate) consul: u16,
    pub(crate) dns: u16,
    pub(crate) api: u16,
    pub(crate) ca: Ca,
    pub(crate) world: World,
}

impl Site {
    pub(crate) fn new(backends: usize) -> Self {
        let world = World::new();
        Self::with_ca(Ca::init(&world, "ca").serve(&world), world, backends)
    }

    pub(crate) fn with_ca(ca: Ca, world: World, backends: usize) -> Self {
        let [consul, dns, api] = [(); 3].map(|()| free_port());
        let [a, b, c] = [consul, dns, api].map(|port| port.to_string());
        let front =
            ca.admit_with(&world, "front", &[], &["--consul-api", &a, "--dns", &b, "--api", &c]);
        let backend = |n| {
            let (app, name) = (App::start(), format!("web-{n}"));
            let agent = ca.admit(&world, &name, &["--role", "web", "--name", &name]);
            let check = json!({ "http": "/health", "interval": "100ms", "timeout": "1m" });
            let registration =
                json!({ "port": app.port, "tags": [format!("n{n}"), "public"], "check": check });
            agent.api("PUT agent/services/web", &registration.to_string()).expect(200);
            (app, agent)
        };
        let backends = (0..backends).map(backend).collect();
        let site = Self { backends, front, consul, dns, api, ca, world };
        site.front.wait_for_ports("web", &site.ports());
        site
    }

    pub(crate) fn ports(&self) -> Vec<u16> {
        self.backends.iter().map(|(app, _)| app.port).collect()
    }

    pub(crate) fn consul(&self, path: &str) -> http::Response {
        get(self.consul, &format!("/v1/{path}")).unwrap()
    }
}

/// A member with the role `cache` that publishes service records without any check.
pub(crate) struct Attacker {
    client: Client,
    runtime: Runtime,
    pub(crate) backend: App,
}

impl Attacker {
    /// Joins under the name of a correct member, and attempts every hijack at once. Returns when
    /// the front agent has received the records.
    pub(crate) fn hijack(site: &Site) -> Self {
        let (runtime, backend) = (Runtime::new().unwrap(), App::start());
        let builder = ifrit::builder()
            .data_dir(site.world.path("attacker"))
            .bind((Ipv4Addr::LOCALHOST, 0).into())
            .invite(site.ca.invite(&site.world, &["--role", "cache"]))
            .declared_name("web-0");
        let client = runtime.block_on(builder.start()).unwrap();
        let tags = [
            "public",
            "traefik.http.routers.stolen.rule=Host(`web.localhost`)",
            "traefik.http.routers.stolen.priority=9999",
            "traefik.http.routers.web.rule=Host(`nowhere`)",
        ];
        let port = backend.port;
        let records = client.values().update(|own| {
            for (name, tags) in [("web", &tags[..0]), ("web-", &[]), ("cache", &tags)] {
                own.set(
                    format!("ifrit/service/{name}"),
                    json!({ "port": port, "tags": tags }).to_string(),
                );
                own.set(format!("ifrit/passing/{name}/{port}"), "1");
            }
        });
        runtime.block_on(records).unwrap();
        site.front.wait_for_ports("cache", &[port]);
        Self { client, runtime, backend }
    }
}

impl Drop for Attacker {
    fn drop(&mut self) {
        _ = self.runtime.block_on(self.client.abort());
    }
}

pub(crate) fn raise_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }).unwrap();
}

#[test]
fn no_listener_reveals_a_hijacked_record() {
    let site = Site::new(2);
    let attacker = Attacker::hijack(&site);
    site.front.wait_for_ports("web", &site.ports());
    assert_eq!(
        site.consul("catalog/services").json(),
        json!({ "cache": ["public"], "web": ["n0", "n1", "public"] })
    );
    assert_eq!(site.consul("health/service/web-").json(), json!([]));
    let cache = site.consul("health/service/cache").json();
    assert_eq!(cache[0]["Node"]["Node"], attacker.client.id().to_string());
    for body in [
        site.consul("health/state/any").body,
        site.front.api("GET prometheus/targets", "").body,
        site.front.api("GET values", "").body,
    ] {
        assert!(!body.contains("traefik"), "{body}");
    }
    assert_eq!(dns::udp(site.dns, "web.service.ifrit", Rtype::SRV).records.len(), 2);
    // An honest agent refuses to publish what nobody would list.
    let refused = site.front.api("PUT agent/services/web", r#"{"port":80}"#);
    refused.expect_error(403, "`ifrit ca roles MEMBER --add web`");
}

#[test]
fn roles_change_on_a_running_agent() {
    let site = Site::new(0);
    let agent = site.ca.admit(&site.world, "node", &["--name", "node"]);
    fs::write(agent.dir.join("ifrit.toml"), "service = [{ name = 'web', port = 80 }]").unwrap();
    agent.process.signal("-HUP");
    agent.wait_for_log("ifrit ca roles MEMBER --add web");
    let lacks_role = || {
        let output = site.world.run(&["services", "--dir", agent.dir()]);
        output.stderr.contains("lacks the role web")
    };
    assert!(lacks_role());

    let list = site.world.path("list.pem").to_str().unwrap().to_owned();
    for (flag, ports) in [("--add", &[80][..]), ("--remove", &[]), ("--add", &[80])] {
        site.world.ok(&["ca", "roles", "--dir", &site.ca.dir, "node", flag, "web"]);
        site.world.ok(&["ca", "revocations", "--dir", &site.ca.dir, "--out", &list]);
        site.world.ok(&["revocations", "--dir", site.front.dir(), "--import", &list]);
        site.front.wait_for_ports("web", ports);

        let change = if ports.is_empty() { "withdrawn" } else { "granted" };
        agent.wait_for_log(&format!("the CA has {change} the role web"));
        assert_eq!(lacks_role(), ports.is_empty());
    }
    assert_eq!(site.front.query(&site.world, "members", &[]).len(), 2);
}

#[test]
fn role_that_arrives_before_the_join_activates_its_service() {
    let site = Site::new(0);
    let mut agent = site.ca.admit(&site.world, "node", &["--name", "node"]);
    agent.wait_for_live(&site.world, 2);
    agent.process.kill();

    let certificate = || fs::read(agent.dir.join("cert.pem")).unwrap();
    let without_role = certificate();
    fs::write(agent.dir.join("ifrit.toml"), "service = [{ name = 'web', port = 80 }]").unwrap();
    site.world.ok(&["ca", "roles", "--dir", &site.ca.dir, "node", "--add", "web"]);

    site.front.process.signal("-STOP");
    let _restarted = site.world.agent("node", &[]).started();
    wait_for("the renewal", || (certificate() != without_role).then_some(()));

    site.front.process.signal("-CONT");
    site.front.wait_for_ports("web", &[80]);
}

#[test]
fn api_and_library_agree_on_owners() {
    let site = Site::new(3);
    let library = Attacker::hijack(&site);
    library
        .runtime
        .block_on(library.client.diagnostics().wait_for(|view| view.live() == 5))
        .unwrap();
    for key in (0..8).map(|n| format!("user/{n}")) {
        let web = library.client.snapshot().among(|member| member.has_role("web"));
        let expected = Vec::from_iter(web.owners(&key, 2).iter().map(|it| it.id.to_string()));
        let rows = site.front.api(&format!("GET owners/{key}?role=web&count=2"), "").json();
        assert_eq!(json!([rows[0]["id"], rows[1]["id"]]), json!(expected));
    }
    assert_eq!(site.front.api("GET owners/a?role=none", "").json(), json!([]));
}

#[test]
fn checks_and_maintenance_decide_what_is_listed() {
    let mut site = Site::new(2);
    let (ports, world) = (site.ports(), &site.world);
    let (front, (app, agent)) = (&site.front, &site.backends[0]);
    for status in [500, 302] {
        app.set_status(status);
        front.wait_for_ports("web", &ports[1..]);
        assert_eq!(front.api("GET prometheus/targets", "").json().as_array().unwrap().len(), 2);
        assert!(
            world.ok(&["services", "--dir", agent.dir()]).contains(&format!("/health: {status}"))
        );
        app.set_status(204);
        front.wait_for_ports("web", &ports);
    }
    for (mode, listed) in [("on", &ports[1..]), ("off", &ports)] {
        world.ok(&["maintenance", "--dir", agent.dir(), "web", mode]);
        front.wait_for_ports("web", listed);
    }

    let register = |check: Value| {
        let registration = json!({ "port": 81, "check": check });
        agent.api("PUT agent/services/web", &registration.to_string()).expect(200);
    };
    agent.api("DELETE agent/services/web", "").expect(200);
    let listener = App::start();
    register(json!({ "tcp": listener.port, "interval": "50ms" }));
    front.wait_for_ports("web", &[81, ports[1]]);
    drop(listener);
    front.wait_for_ports("web", &ports[1..]);

    let report = |is_passing| {
        agent
            .api("PUT agent/services/web/check", &json!({ "passing": is_passing }).to_string())
            .expect(204)
    };
    let own = || agent.api("GET agent/services", "").json()[0].clone();
    register(json!({ "ttl": "1h" }));
    assert_eq!(own()["health"], "critical");
    report(true);
    register(json!({ "ttl": "1h" }));
    front.wait_for_ports("web", &[81, ports[1]]);
    report(false);
    front.wait_for_ports("web", &ports[1..]);
    register(json!({ "ttl": "50ms" }));
    report(true);
    wait_for("the TTL expires", || (own()["output"] == "no report within 50ms").then_some(()));

    site.backends[1].1.process.kill();
    front.wait_for_ports("web", &[]);
    let rows = front.query(world, "services", &["web"]);
    assert!(rows.iter().any(|row| row["node"] == "web-1" && row["health"] == "down"), "{rows:#?}");
}

#[test]
fn registrations_survive_restarts_and_follow_the_config_file() {
    let site = Site::new(0);
    let (world, front) = (&site.world, &site.front);
    let mut agent = site.ca.admit(world, "node", &["--role", "*"]);
    let configure = |text: &str| fs::write(world.path("node/ifrit.toml"), text).unwrap();
    configure("[[service]]\nname = \"db\"\nport = 5432\ntags = [\"primary\"]\n");
    agent.process.signal("-HUP");
    front.wait_for_ports("db", &[5432]);
    agent.api("DELETE agent/services/db", "").expect_error(409, "settings");
    assert_eq!(agent.api("PUT agent/services/web", r#"{"port":80}"#).json()["persisted"], true);
    agent.api("PUT agent/services/db/maintenance", r#"{"enabled":true}"#).expect(200);
    agent.process.kill();
    front.wait_for_state(world, &agent.id, "down");

    // While its only peer is down, the front agent may list the old instance as stale.
    let mut agent = world.agent("node", &[]).started();
    front.wait_for_state(world, &agent.id, "live");
    front.wait_for_ports("web", &[80]);
    assert_eq!(
        front.api("GET services/db?all=true&tag=primary", "").json()[0]["health"],
        "maintenance"
    );
    configure("");
    agent.process.signal("-HUP");
    wait_for("db is removed", || {
        (front.api("GET services/db?all=true", "").json() == json!([])).then_some(())
    });
    agent.process.kill();

    configure("[[service]]\nname = \"db\"\nport = 1\ncheck = { htp = \"/\" }\n");
    world.agent("node", &[]).process.expect_failure(2, &["ifrit.toml:4", "unknown field `htp`"]);
    configure("service = [\"db:1\", \"db:2\"]\n");
    world.agent("node", &[]).process.expect_failure(2, &["defined twice"]);
    configure("");
    fs::write(world.path("node/services.json"), "{").unwrap();
    world.agent("node", &[]).started().wait_for_log("services.json.unusable-1");
}

#[test]
fn open_cluster_accepts_all_claims_and_says_so() {
    let world = World::new();
    let dir = world.path("ca");
    world.ok(&["ca", "init", "--open", "--preset", "local", "--dir", dir.to_str().unwrap()]);
    let agent = world.agent("node", &["--open", dir.join("root.pem").to_str().unwrap()]).started();
    agent.api("PUT agent/services/web", r#"{"port":80,"tags":["a=b"]}"#).expect(200);
    agent.wait_for_ports("web", &[80]);
    agent.wait_for_log("any member can offer any service");
    world.run(&["services", "--dir", agent.dir()]).expect_stderr(&["open cluster"]);
}

#[test]
fn consul_queries_block_until_their_service_changes() {
    let site = Site::new(2);
    let response =
        site.consul("health/service/web?passing&tag=n0&stale=&index=0&wait=30s").expect(200);
    let (index, rows) = (response.header("x-consul-index").unwrap(), response.json());
    assert_eq!((&rows[0]["Service"]["Port"], &rows[1]), (&json!(site.ports()[0]), &Value::Null));
    assert_eq!(
        (&rows[0]["Node"]["Node"], &rows[0]["Checks"][0]["Status"]),
        (&json!("web-0"), &json!("passing"))
    );
    let unchanged = site.consul(&format!("health/service/web?index={index}&wait=10ms"));
    assert_eq!(unchanged.header("x-consul-index"), Some(index));

    let mut blocked = http::connect(site.consul).unwrap();
    http::send(
        &mut blocked,
        "GET",
        &format!("/v1/health/service/web?passing=1&index={index}"),
        &[],
        "",
    );
    drop(Attacker::hijack(&site));
    site.backends[0].0.set_status(500);
    let changed = http::receive(blocked).unwrap();
    assert_eq!(changed.json().as_array().unwrap().len(), 1, "another service ended the query");
    assert!(
        changed.header("x-consul-index").unwrap().parse::<u64>().unwrap() > index.parse().unwrap()
    );
    assert_eq!(site.consul("health/checks/web").json().as_array().unwrap().len(), 2);
    assert_eq!(site.consul("catalog/service/web?tag=n1").json()[0]["ServicePort"], site.ports()[1]);
    // An index from another agent must not make the client spin.
    let started = std::time::Instant::now();
    site.consul(&format!("health/service/web?index={}", u64::MAX)).expect(200);
    assert!(started.elapsed().as_secs() >= 1);
    for path in ["agent/self", "status/leader", "catalog/nodes", "health/state/critical"] {
        site.consul(path).expect(200).json();
    }
    for (method, path) in [
        ("GET", "kv/a"),
        ("PUT", "agent/service/register"),
        ("PUT", "catalog/services"),
        ("GET", "health/service/web?filter=a"),
        ("GET", "catalog/services?dc=other"),
    ] {
        request(site.consul, method, &format!("/v1/{path}"), &[])
            .unwrap()
            .expect_error(400, "not supported");
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn blocking_queries_do_not_lock_other_clients_out() {
    raise_file_limit();
    let site = Site::new(1);
    let index = site.consul("health/service/web").header("x-consul-index").unwrap().to_owned();
    let block = |n| {
        // This also keeps the listener's backlog from overflowing.
        if n % 64 == 0 {
            site.consul("catalog/services").expect(200);
        }
        let mut stream = http::connect(site.consul).unwrap();
        http::send(&mut stream, "GET", &format!("/v1/health/service/web?index={index}"), &[], "");
        stream
    };
    let blocked: Vec<_> = (0..2_200).map(block).collect();
    http::receive(&blocked[0]).unwrap().expect(200);
}

#[test]
fn dns_lists_passing_instances_over_udp_and_tcp() {
    let site = Site::new(2);
    let v6 = site.ca.admit_with(
        &site.world,
        "v6",
        &["--role", "*"],
        &["--advertise", "127.0.0.1:0,[2001:db8::1]:0"],
    );
    v6.api("PUT agent/services/db", r#"{"port":5432,"address":["127.0.0.1","2001:db8::1"]}"#)
        .expect(200);
    site.front.wait_for_ports("db", &[5432]);
    // One instance of three must not be alone in the family that clients prefer.
    v6.api("PUT agent/services/web", r#"{"port":80,"address":"2001:db8::1"}"#).expect(200);
    v6.api("PUT agent/services/v4", r#"{"port":80}"#).expect(200);
    site.front.wait_for_ports("v4", &[80]);
    for name in ["web.service.ifrit", "v4.service.ifrit"] {
        assert!(dns::udp(site.dns, name, Rtype::AAAA).records.is_empty(), "{name}");
    }
    // The reader's own family wins a tie.
    site.backends[0].0.set_status(500);
    site.front.wait_for_ports("web", &[80, site.ports()[1]]);
    let count = |rtype| dns::udp(site.dns, "web.service.ifrit", rtype).records.len();
    assert_eq!([Rtype::A, Rtype::AAAA].map(count), [1, 0]);
    v6.api("DELETE agent/services/web", "").expect(200);
    site.front.wait_for_ports("web", &site.ports()[1..]);
    let garbage = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let query = dns::query("web.service.ifrit", Rtype::A);
    for len in 0..query.len() {
        garbage.send_to(&query[..len], (Ipv4Addr::LOCALHOST, site.dns)).unwrap();
    }
    let srv = format!("1 1 {} 7f000001.addr.ifrit", site.ports()[1]);
    for (name, rtype, rcode, records) in [
        ("WEB.service.ifrit", Rtype::A, Rcode::NOERROR, &["127.0.0.1"][..]),
        ("web.service.ifrit", Rtype::AAAA, Rcode::NOERROR, &[]),
        ("db.service.ifrit", Rtype::AAAA, Rcode::NOERROR, &["2001:db8::1"]),
        ("web.service.ifrit", Rtype::SRV, Rcode::NOERROR, &[&srv]),
        ("_web._tcp.service.ifrit", Rtype::SRV, Rcode::NOERROR, &[&srv]),
        ("7f000001.addr.ifrit", Rtype::A, Rcode::NOERROR, &["127.0.0.1"]),
        ("service.ifrit", Rtype::A, Rcode::NOERROR, &[]),
        ("other.service.ifrit", Rtype::A, Rcode::NXDOMAIN, &[]),
        ("example.org", Rtype::A, Rcode::REFUSED, &[]),
    ] {
        for ask in [dns::udp, dns::tcp] {
            let answer = ask(site.dns, name, rtype);
            assert!(
                answer.rcode == rcode && answer.records == records && answer.ttl_max == 0,
                "{name} {rtype}: {answer:?}"
            );
        }
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn truncated_dns_response_is_filled_and_tcp_has_all() {
    let site = Site::new(14);
    let truncated = dns::udp(site.dns, "web.service.ifrit", Rtype::SRV);
    assert!(truncated.is_truncated && truncated.records.len() >= 10, "{truncated:?}");
    let whole = dns::tcp(site.dns, "web.service.ifrit", Rtype::SRV);
    assert!(!whole.is_truncated && whole.records.len() == 14, "{whole:?}");
}

fn assert_unavailable(agent: &Agent, consul: u16, dns: u16, reason: &str) {
    for path in ["services", "services/web", "prometheus/targets"] {
        agent.api(&format!("GET {path}"), "").expect_error(503, reason);
    }
    for path in ["catalog/services", "health/service/web", "health/state/any"] {
        get(consul, &format!("/v1/{path}")).unwrap().expect_error(503, reason);
    }
    assert_eq!(dns::udp(dns, "web.service.ifrit", Rtype::A).rcode, Rcode::SERVFAIL);
}

#[test]
fn agent_that_has_not_joined_fails_lookups() {
    let (world, consul, dns) = (World::new(), free_port(), free_port());
    Ca::init(&world, "ca").issue(&world, "node");
    let [a, b, seed] = [consul.to_string(), dns.to_string(), format!("127.0.0.1:{}", free_port())];
    let agent =
        world.agent("node", &["--consul-api", &a, "--dns", &b, "--seed-addr", &seed]).started();
    assert_unavailable(&agent, consul, dns, "complete view");
    agent.api("GET values", "").expect_error(503, "complete view");
    agent.api("GET members", "").expect_error(503, "not joined");
}

#[test]
fn newcomer_never_lists_only_some_instances() {
    let site = Site::new(3);
    let newcomer = site.ca.admit(&site.world, "newcomer", &[]);
    let first = wait_for("the lookup succeeds", || {
        Some(newcomer.api("GET services/web", "")).filter(|response| response.status != 503)
    });
    assert_eq!(first.json().as_array().unwrap().len(), 3, "{first:#?}");
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn cut_off_agent_keeps_the_last_passing_instances_until_its_peers_return() {
    let site = Site::new(3);
    let signal = |signal| site.backends.iter().for_each(|(_, agent)| agent.process.signal(signal));
    signal("-STOP");
    site.front.wait_for_log("cut off");
    site.front.wait_for_live(&site.world, 1);
    let health = || site.front.api("GET services/web", "").expect(200).body;
    wait_for("all instances are stale", || (health().matches("stale").count() == 3).then_some(()));
    assert_eq!(site.consul("health/service/web?passing").json().as_array().unwrap().len(), 3);
    assert_eq!(dns::udp(site.dns, "web.service.ifrit", Rtype::SRV).records.len(), 3);
    signal("-CONT");
    wait_for("no instance is stale", || (!health().contains("stale")).then_some(()));
    site.front.wait_for_ports("web", &site.ports());
}

#[test]
fn cut_off_agent_serves_only_what_it_can_see() {
    let (site, dns, consul) = (Site::new(2), free_port(), free_port());
    let agent = site.ca.admit_with(
        &site.world,
        "own",
        &["--role", "web"],
        &["--dns", &format!("0.0.0.0:{dns}"), "--consul-api", &consul.to_string()],
    );
    agent.api("PUT agent/services/web", r#"{"port":80}"#).expect(200);
    agent.wait_for_ports("web", &[&site.ports()[..], &[80]].concat());
    for peer in site.backends.iter().map(|(_, agent)| agent).chain([&site.front]) {
        peer.process.signal("-STOP");
    }
    agent.wait_for_log("cut off");
    agent.wait_for_ports("web", &[80]);
    // The rule applies after the filter, which leaves no passing instance.
    let tagged = || agent.api("GET services/web?tag=n0", "").json();
    wait_for("the tagged instance is stale", || (tagged()[0]["health"] == "stale").then_some(()));
    assert_eq!(dns::udp(dns, "n0.web.service.ifrit", Rtype::SRV).records.len(), 1);
    assert_eq!(
        get(consul, "/v1/health/service/web?passing&tag=n0")
            .unwrap()
            .json()
            .as_array()
            .unwrap()
            .len(),
        1
    );
    for path in ["services/db", "prometheus/targets?service=db"] {
        assert_eq!(agent.api(&format!("GET {path}"), "").json(), json!([]));
    }
    assert_eq!(
        get(consul, "/v1/health/state/passing").unwrap().json().as_array().unwrap().len(),
        1
    );
    // The response must come from the address that was queried.
    let (socket, mut response) = (UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap(), [0; 512]);
    if cfg!(target_os = "linux") {
        socket.send_to(&dns::query("web.service.ifrit", Rtype::A), ("127.0.0.2", dns)).unwrap();
        assert_eq!(socket.recv_from(&mut response).unwrap().1.ip().to_string(), "127.0.0.2");
    }
}

#[test]
fn failure_is_published_while_other_changes_wait_for_the_budget() {
    let site = Site::new(0);
    let agent = site.ca.admit(&site.world, "node", &["--role", "*"]);
    // While `db` is passing, a large change waits for the whole budget: 16 s.
    agent.api("PUT agent/services/db", r#"{"port":81}"#).expect(200);
    agent.api("PUT agent/services/web", r#"{"port":80,"check":{"ttl":"1h"}}"#).expect(200);
    agent.api("PUT agent/services/web/check", r#"{"passing":true}"#).expect(204);
    site.front.wait_for_ports("web", &[80]);
    let set =
        |byte: &str| agent.api("PUT agent/values/large", &byte.repeat(16_000)).expect(200).json();
    set("a");
    wait_for("the value arrives", || {
        site.front.api("GET values", "").body.contains("aaaaaaaaaa").then_some(())
    });
    assert!(set("b")["delay_ms"].as_u64().unwrap() > 0);
    agent.api("PUT agent/services/web/check", r#"{"passing":false}"#).expect(204);
    site.front.wait_for_ports("web", &[]);
    assert!(!site.front.api("GET values", "").body.contains("bbbbbbbbbb"), "the failure waited");
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn blocking_queries_and_a_dns_flood_cause_no_accusation() {
    raise_file_limit();
    let world = World::new();
    let dir = world.path("ca").to_str().unwrap().to_owned();
    world.ok(&["ca", "init", "--dir", &dir, "--members", "8"]);
    let site = Site::with_ca(Ca { dir, port: free_port(), process: None }.serve(&world), world, 3);
    let (stop, (app, _)) = (AtomicBool::new(false), &site.backends[0]);
    thread::scope(|scope| {
        let floods =
            [(); 2].map(|()| scope.spawn(|| dns::flood(site.dns, "web.service.ifrit", 64, &stop)));
        let rounds = scope.spawn(|| {
            for (status, count) in [(500, 2), (200, 3)].repeat(5) {
                let index =
                    site.consul("health/service/web").header("x-consul-index").unwrap().to_owned();
                let block = |_| {
                    let mut stream = http::connect(site.consul).unwrap();
                    http::send(
                        &mut stream,
                        "GET",
                        &format!("/v1/health/service/web?passing&index={index}"),
                        &[],
                        "",
                    );
                    stream
                };
                let blocked: Vec<_> = (0..1_000).map(block).collect();
                app.set_status(status);
                for stream in blocked {
                    assert_eq!(
                        http::receive(stream).unwrap().json().as_array().unwrap().len(),
                        count
                    );
                }
            }
        });
        let result = rounds.join();
        stop.store(true, Ordering::Relaxed);
        assert!(result.is_ok() && floods.into_iter().all(|flood| flood.join().unwrap() > 1_000));
    });
    for agent in site.backends.iter().map(|(_, agent)| agent).chain([&site.front]) {
        let history = agent.api("GET history", "").body;
        assert!(!history.contains("accused"), "{history}");
    }
}

#[test]
fn consul_api_omits_pending_instances_and_puts_the_nearest_first() {
    let (site, port) = (Site::new(2), free_port());
    let args = ["--consul-api", &port.to_string()];
    let agent = site.ca.admit_with(&site.world, "node", &["--role", "*", "--name", "node"], &args);
    agent.api("PUT agent/services/db", r#"{"port":81,"check":{"ttl":"1h"}}"#).expect(200);
    agent.api("PUT agent/services/web", r#"{"port":80}"#).expect(200);
    agent.wait_for_ports("web", &[site.ports(), vec![80]].concat());
    assert!(agent.api("GET services/db?all=true", "").body.contains("pending"));
    assert_eq!(get(port, "/v1/health/service/db").unwrap().json(), json!([]));
    for _ in 0..20 {
        let rows = get(port, "/v1/health/service/web?near=_agent").unwrap().json();
        assert_eq!(rows[0]["Node"]["Node"], "node");
    }
}

#[test]
fn maintenance_outlasts_a_deregistration() {
    let site = Site::new(1);
    let (app, agent) = &site.backends[0];
    let set_maintenance = |is_on: bool| {
        agent
            .api("PUT agent/services/web/maintenance", &json!({ "enabled": is_on }).to_string())
            .expect(200);
    };
    let health_after_restart = |while_away: &dyn Fn()| {
        agent.api("DELETE agent/services/web", "").expect(200);
        while_away();
        agent.api("PUT agent/services/web", &json!({ "port": app.port }).to_string()).expect(200);
        agent.api("GET agent/services", "").json()[0]["health"].clone()
    };

    set_maintenance(true);
    assert_eq!(health_after_restart(&|| {}), "maintenance");
    assert_eq!(health_after_restart(&|| set_maintenance(false)), "passing");
}

#[test]
fn dns_address_limit_spreads_clients_over_the_instances() {
    let (site, port) = (Site::new(1), free_port());
    let args = ["--dns", &port.to_string(), "--dns-address-limit=1", "--listen", "127.0.0.2:0"];
    let agent = site.ca.admit_with(&site.world, "limited", &["--role", "web"], &args);
    agent.api("PUT agent/services/web", r#"{"port":80}"#).expect(200);
    agent.wait_for_ports("web", &[80, site.ports()[0]]);

    let resolve = |rtype| dns::udp(port, "web.service.ifrit", rtype).records;
    let answers: std::collections::BTreeSet<_> = (0..64).map(|_| resolve(Rtype::A)).collect();
    assert_eq!(
        answers,
        [["127.0.0.1"], ["127.0.0.2"]].map(|it| it.map(String::from).to_vec()).into()
    );
    assert_eq!(resolve(Rtype::SRV).len(), 2);
}

#[test]
fn service_waits_for_its_address_instead_of_stopping_the_agent() {
    let (site, port) = (Site::new(0), free_port());
    let config = site.world.path("late.toml");
    let service = "service = [{ name = 'web', port = 80, address = '127.0.0.2' }]";
    fs::write(&config, service).unwrap();

    let (listen, file) = (format!("0.0.0.0:{port}"), config.to_str().unwrap());
    let args = ["--config", file, "--listen", &listen];
    let agent = site.ca.admit_with(&site.world, "late", &["--role", "web"], &args);
    agent.wait_for_log("not offering every service yet");

    fs::write(&config, format!("{service}\nadvertise = ['127.0.0.2:{port}']")).unwrap();
    agent.process.signal("-HUP");
    agent.wait_for_ports("web", &[80]);
}
