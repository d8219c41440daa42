//! Runs real programs against agents, with the files that docs/agent/services.md shows. Only ports
//! are changed.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::{
    api::bearer,
    common::{
        Ca, Process, World, dns, free_port,
        http::{App, echo_url, get, request},
        recipe, wait_with_context,
    },
    services::{Attacker, Site},
};
use domain::base::Rtype;
use serde_json::Value;
use std::{
    collections::BTreeSet,
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

fn program(name: &str) -> Command {
    let path = env::var_os("PATH").unwrap_or_default();
    // Debian installs HAProxy outside an ordinary user's path.
    let dirs = env::split_paths(&path).chain(["/usr/sbin".into()]);
    let found = dirs.map(|dir| dir.join(name)).find(|file| file.is_file());
    Command::new(found.unwrap_or_else(|| panic!("{name} is not installed")))
}

fn shipped(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

/// Copies a configuration file of the guide, with the site's ports and `listen` as the proxy's.
fn configure(site: &Site, name: &str, listen: u16) -> PathBuf {
    let ports =
        [(8500, site.consul), (8600, site.dns), (8380, site.api), (8000, listen), (8001, listen)];
    fs::write(site.world.path(name), recipe(name, &ports)).unwrap();
    site.world.path(name)
}

#[test]
fn guide_shows_the_tested_files() {
    let guide = crate::common::document("agent/services.md");
    for name in [
        "dnsmasq.conf",
        "haproxy.cfg",
        "nginx.conf",
        "prometheus.yml",
        "resolved.conf",
        "traefik.yml",
        "unbound.conf",
    ] {
        let text = recipe(name, &[]);
        assert!(
            guide.contains(&format!("\n{text}```")),
            "docs/agent/services.md differs from {name}"
        );
    }
}

/// Returns the backends that respond to 20 requests for `service`, or `None` if any request fails.
fn responders(port: u16, service: &str) -> Option<BTreeSet<u16>> {
    let host = format!("Host: {service}.localhost");
    (0..20)
        .map(|_| {
            request(port, "GET", "/", &[&host])
                .filter(|response| response.status == 200)?
                .body
                .parse()
                .ok()
        })
        .collect()
}

fn wait_for_routes(proxy: &Process, port: u16, service: &str, backends: &[u16]) {
    let expected = Some(backends.iter().copied().collect());
    wait_with_context(
        &format!("{service} is routed to {backends:?}"),
        || (responders(port, service) == expected).then_some(()),
        || format!("{:?}\n{}", responders(port, service), proxy.output().concat()),
    );
}

/// Checks that a proxy follows the health of `web` on three backends, and ignores an attacker.
fn assert_proxy_follows(site: &mut Site, proxy: &Process, port: u16, on_attack: impl FnOnce(&App)) {
    let ports = site.ports();
    wait_for_routes(proxy, port, "web", &ports);
    let attacker = Attacker::hijack(site);
    on_attack(&attacker.backend);
    let before = attacker.backend.received().len();
    // The backend itself keeps working, so only discovery can take it out.
    site.world.ok(&["maintenance", "--dir", site.backends[0].1.dir(), "web", "on"]);
    wait_for_routes(proxy, port, "web", &ports[1..]);
    site.backends[1].1.process.kill();
    wait_for_routes(proxy, port, "web", &ports[2..]);
    site.world.ok(&["maintenance", "--dir", site.backends[2].1.dir(), "web", "on"]);
    let is_unrouted = || {
        request(port, "GET", "/", &["Host: web.localhost"])
            .filter(|response| response.status != 200)
    };
    wait_with_context("the last instance is removed", is_unrouted, || proxy.output().concat());
    for n in [0, 2] {
        site.world.ok(&["maintenance", "--dir", site.backends[n].1.dir(), "web", "off"]);
    }
    wait_for_routes(proxy, port, "web", &[ports[0], ports[2]]);
    assert_eq!(attacker.backend.received().len(), before, "requests were misrouted");

    // An instance moves, without a change of health.
    let moved = App::start();
    let (agent, body) =
        (&site.backends[0].1, format!(r#"{{"port":{},"tags":["n0","public"]}}"#, moved.port));
    agent.api("PUT agent/services/web", &body).expect(200);
    wait_for_routes(proxy, port, "web", &[moved.port, ports[2]]);
    agent.api(&format!("DELETE agent/services/web:{}", moved.port), "").expect(200);
    wait_for_routes(proxy, port, "web", &[ports[0], ports[2]]);

    // Routes survive an agent that has restarted and cannot rejoin.
    drop(attacker);
    site.ca.stop();
    site.front.process.kill();
    site.backends.iter_mut().for_each(|(_, agent)| agent.process.kill());
    let [consul, dns, seed] =
        [site.consul.to_string(), site.dns.to_string(), site.backends[0].1.addr.clone()];
    let front = site
        .world
        .agent("front", &["--consul-api", &consul, "--dns", &dns, "--seed-addr", &seed])
        .started();
    front.wait_for_log("event=seeds-unreachable");
    front.api("GET services/web", "").expect(503);
    assert_eq!(responders(port, "web"), Some([ports[0], ports[2]].into()));
}

#[test]
#[ignore = "needs traefik"]
fn traefik_follows_health_and_ignores_hijacks() {
    let mut traefik = program("traefik");
    let (mut site, port) = (Site::new(3), free_port());
    traefik.arg("--configFile").arg(configure(&site, "traefik.yml", port));
    let proxy = Process::spawn(&site.world, "traefik", traefik);
    let ports = site.ports();
    let internal = site.ca.admit_with(
        &site.world,
        "db",
        &["--role", "db"],
        &[&format!("--service=db:{}", ports[0])],
    );
    site.front.wait_for_ports("db", &ports[..1]);
    assert_proxy_follows(&mut site, &proxy, port, |attacker| {
        // Traefik has loaded the attacker's records once its own service is routed.
        wait_for_routes(&proxy, port, "cache", &[attacker.port]);
        assert_eq!(responders(port, "web"), Some(ports.into_iter().collect()));
        request(port, "GET", "/", &["Host: db.localhost"]).unwrap().expect(404);
        drop(internal);
    });
}

#[test]
#[ignore = "needs haproxy"]
fn haproxy_follows_health_and_ignores_hijacks() {
    let mut haproxy = program("haproxy");
    let (mut site, port) = (Site::new(3), free_port());
    haproxy.arg("-f").arg(configure(&site, "haproxy.cfg", port));
    let proxy = Process::spawn(&site.world, "haproxy", haproxy);
    assert_proxy_follows(&mut site, &proxy, port, |_| {});
}

#[test]
#[ignore = "needs nginx"]
fn nginx_follows_health() {
    let mut nginx = program("nginx");
    let (site, port) = (Site::new(2), free_port());
    let (recipe, main) = (configure(&site, "nginx.conf", port), site.world.path("main.conf"));
    let temp = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|it| format!("{it}_temp_path tmp;"))
        .concat();
    let http = format!("http {{ access_log off; {temp} include {}; }}", recipe.display());
    fs::write(
        &main,
        format!("daemon off; master_process off; user root; pid pid; events {{}} {http}"),
    )
    .unwrap();
    nginx.args(["-e", "stderr", "-c"]).arg(main).arg("-p").arg(site.world.path(""));
    let proxy = Process::spawn(&site.world, "nginx", nginx);
    wait_for_routes(&proxy, port, "web", &site.ports());
    site.world.ok(&["maintenance", "--dir", site.backends[0].1.dir(), "web", "on"]);
    wait_for_routes(&proxy, port, "web", &site.ports()[1..]);
}

/// Runs a resolver with `script`, in which `$0` is the program, `$1` its recipe and `$2` its port.
fn assert_resolver_follows(name: &str, file: &str, script: &str) {
    let resolver = program(name);
    let (site, port, mut shell) = (Site::new(1), free_port(), Command::new("sh"));
    shell
        .args(["-ec", script])
        .arg(resolver.get_program())
        .arg(configure(&site, file, port))
        .arg(port.to_string());
    let process = Process::spawn(&site.world, name, shell);
    wait_with_context(
        "the resolver listens",
        || crate::common::http::connect(port),
        || process.output().concat(),
    );
    for (mode, count) in [("off", 1), ("on", 0), ("off", 1)] {
        site.world.ok(&["maintenance", "--dir", site.backends[0].1.dir(), "web", mode]);
        for (name, rtype) in
            [("web.service.ifrit", Rtype::A), ("_web._n0.service.ifrit", Rtype::SRV)]
        {
            let ask = || dns::tcp(port, name, rtype);
            wait_with_context(
                name,
                || (ask().records.len() == count).then_some(()),
                || format!("{:?}", ask()),
            );
        }
    }
}

#[test]
#[ignore = "needs dnsmasq"]
fn dnsmasq_forwards_the_domain() {
    let script = r#"exec "$0" -d --no-resolv --stop-dns-rebind -C "$1" -p "$2""#;
    assert_resolver_follows("dnsmasq", "dnsmasq.conf", script);
}

#[test]
#[ignore = "needs unbound"]
fn unbound_forwards_the_domain() {
    let script = r#"echo "server: port: $2 do-ip6: no" 'username: "" chroot: "" pidfile: ""' >>"$1"
        exec "$0" -dd -c "$1""#;
    assert_resolver_follows("unbound", "unbound.conf", script);
}

#[test]
#[ignore = "needs root and systemd-resolved"]
fn systemd_resolved_forwards_the_domain() {
    // It reads only fixed paths, so it gets its own /run.
    let script = r#"printf '%s\n' LLMNR=no MulticastDNS=no DNSStubListener=no "DNSStubListenerExtra=127.0.0.1:$2" >>"$1"
        exec unshare --mount sh -ec 'mount -t tmpfs tmpfs /run; install -d -o 65534 /run/systemd/resolve
            install -D -m 644 "$1" /run/systemd/resolved.conf.d/ifrit.conf; install "$0" /run/resolved
            exec setpriv --reuid 65534 --bounding-set -all /run/resolved' "$0" "$1""#;
    assert_resolver_follows("systemd-resolved", "resolved.conf", script);
}

#[test]
#[ignore = "needs prometheus"]
fn prometheus_finds_targets_over_http_sd_and_consul() {
    let mut prometheus = program("prometheus");
    let (site, port) = (Site::new(2), free_port());
    let _attacker = Attacker::hijack(&site);
    fs::copy(site.front.dir.join("read.token"), site.world.path("read.token")).unwrap();
    prometheus.arg("--config.file").arg(configure(&site, "prometheus.yml", port));
    prometheus.arg("--storage.tsdb.path").arg(site.world.path("data"));
    prometheus.arg(format!("--web.listen-address=127.0.0.1:{port}"));
    let process = Process::spawn(&site.world, "prometheus", prometheus);
    let targets = || {
        let body: Value = serde_json::from_str(&get(port, "/api/v1/targets")?.body).ok()?;
        let target =
            |row: &Value| format!("{} {}", row["labels"]["job"], row["labels"]["instance"]);
        Some(body["data"]["activeTargets"].as_array()?.iter().map(target).collect::<BTreeSet<_>>())
    };
    let wait_for_targets = |ports: &[u16]| {
        let of_job = |job| ports.iter().map(move |port| format!("\"{job}\" \"127.0.0.1:{port}\""));
        let expected = Some(of_job("over-http-sd").chain(of_job("over-consul")).collect());
        let context = || format!("{:?}\n{}", targets(), process.output().concat());
        wait_with_context(
            "Prometheus has the targets",
            || (targets() == expected).then_some(()),
            context,
        );
    };
    wait_for_targets(&site.ports());
    site.backends[0].1.api("DELETE agent/services/web", "").expect(200);
    wait_for_targets(&site.ports()[1..]);
}

fn wait_for_output(process: &Process, text: &str) {
    let has_printed = || process.output()[0].contains(text).then_some(());
    wait_with_context(&format!("the program prints {text:?}"), has_printed, || {
        process.output().concat()
    });
}

#[test]
#[ignore = "needs go"]
fn go_programs_exchange_messages() {
    let mut go = program("go");
    let world = World::new();
    go.env("CGO_ENABLED", "0")
        .env("GOCACHE", concat!(env!("CARGO_TARGET_TMPDIR"), "/go"))
        .args(["build", "-o"])
        .arg(world.path("example"))
        .arg(shipped("examples/go/main.go"));
    let built = go.output().unwrap();
    assert!(built.status.success(), "{built:?}");
    let ca = Ca::init(&world, "ca").serve(&world);
    let start = |name: &str| {
        let listen = format!("127.0.0.1:{}", free_port());
        let agent = ca.admit_with(
            &world,
            name,
            &[],
            &["--app-concurrency=64", "--app", &format!("http://{listen}")],
        );
        let mut example = Command::new(world.path("example"));
        example.arg(agent.dir.join("control.sock")).arg(listen);
        (Process::spawn(&world, "example", example), agent)
    };
    let (a, b) = (start("a"), start("b"));
    for ((program, me), (_, peer)) in [(&a, &b), (&b, &a)] {
        wait_for_output(program, &format!("reply from {}: \"hello {}\"", peer.id, me.id));
        wait_for_output(program, &format!("broadcast from {}: \"hello all\"", peer.id));
        wait_for_output(program, "signature: valid");
    }
}

#[test]
#[ignore = "needs python3"]
fn python_service_registers_and_follows_its_siblings() {
    let mut python = program("python3");
    let (site, api, port) = (Site::new(1), free_port(), free_port());
    let agent =
        site.ca.admit_with(&site.world, "python", &["--role", "web"], &["--api", &api.to_string()]);
    python.arg(shipped("examples/python/service.py")).arg(format!("http://127.0.0.1:{api}"));
    python.arg(agent.dir.join("write.token")).arg(port.to_string());
    let mut service = Process::spawn(&site.world, "service", python);
    let other = site.ports()[0];
    site.front.wait_for_ports("web", &[other, port]);
    assert_eq!(get(port, "/").unwrap().body, format!("hello from {port}\n"));
    wait_for_output(
        &service,
        &format!("web: 127.0.0.1:{} 127.0.0.1:{}\n", other.min(port), other.max(port)),
    );
    service.kill();
    site.front.wait_for_ports("web", &[other]);
}

#[test]
#[ignore = "needs schemathesis"]
fn api_conforms_to_its_openapi_document() {
    let mut schemathesis = program("schemathesis");
    let (world, port) = (World::new(), free_port());
    let ca = Ca::init(&world, "ca").serve(&world);
    let peer = ca.admit_with(
        &world,
        "peer",
        &["--role", "db"],
        &["--app-concurrency=64", "--app", echo_url()],
    );
    peer.api("PUT agent/services/db", r#"{"port":5432}"#).expect(200);
    let args =
        ["--api", &port.to_string(), "--app-concurrency=64", "--app", echo_url(), "--web", "0"];
    let agent = ca.admit_with(&world, "node", &["--role", "*", "--role", "routes"], &args);
    agent.wait_for_ports("db", &[5432]);
    schemathesis
        .current_dir(world.path(""))
        .arg("--config-file")
        .arg(shipped("tests/schemathesis.toml"));
    schemathesis.args(["run", &format!("http://127.0.0.1:{port}/v1/openapi.json")]);
    let output = schemathesis.args(["--header", &bearer(&agent, "write.token")]).output().unwrap();
    let report = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{report}");
    println!("{report}");
}
