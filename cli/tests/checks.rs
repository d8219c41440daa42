//! HTTP, HTTPS and TCP checks, and Consul's keys in a definition.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{Agent, Ca, World, http::App, ifrit, wait_for};
use serde_json::{Value, json};
use std::{
    fs,
    io::{BufRead, BufReader, Read, Write},
    net::TcpListener,
    sync::Arc,
    thread,
};
use tokio_rustls::rustls::{self, crypto::aws_lc_rs::default_provider, pki_types::PrivateKeyDer};

fn agent(world: &World) -> Agent {
    let (ca, dir, mut command) = (Ca::init(world, "ca"), world.path("node"), ifrit());
    world.ok(&["ca", "issue", "--dir", &ca.dir, "--role", "*", "--out", dir.to_str().unwrap()]);
    command.env("SSL_CERT_FILE", world.path("roots.pem"));
    world.agent_with(command, "node", &[]).started()
}

fn register(agent: &Agent, check: &Value) {
    agent
        .api("PUT agent/services/web", &json!({ "port": 80, "check": check }).to_string())
        .expect(200);
}

fn own(agent: &Agent) -> Value {
    agent.api("GET agent/services", "").json()[0].clone()
}

#[track_caller]
fn assert_result(agent: &Agent, mut check: Value, health: &str, output: &str) {
    check["timeout"] = "1m".into();
    register(agent, &check);
    let row =
        wait_for("the check has run", || Some(own(agent)).filter(|it| it["health"] != "pending"));
    assert!(row["health"] == health && row["output"].as_str().unwrap().contains(output), "{row}");
    agent.api("DELETE agent/services/web", "").expect(200);
}

fn respond(mut stream: impl Read + Write, status: u16) {
    BufReader::new(&mut stream).lines().map_while(Result::ok).find(String::is_empty);
    _ = write!(stream, "HTTP/1.1 {status} X\r\nContent-Length: 0\r\n\r\n");
}

#[test]
fn http_check_uses_its_target_as_written_and_follows_local_redirects() {
    let (world, app) = (World::new(), App::start());
    let agent = agent(&world);
    let url = |path| json!({ "http": format!("http://localhost:{}{path}", app.port) });
    assert_result(&agent, url("//a?b"), "passing", "200");
    assert!(
        app.received()[0]
            .0
            .starts_with(&format!("get //a?b http/1.1\nhost: localhost:{}", app.port))
    );
    assert_result(
        &agent,
        json!({ "tcp": format!("localhost:{}", app.port) }),
        "passing",
        "connected",
    );
    assert_result(&agent, url("/moved?http://169.254.169.254/"), "critical", "not on loopback");
    for (status, health) in [(429, "passing"), (500, "critical")] {
        app.set_status(status);
        assert_result(&agent, url("/moved?/health"), health, &status.to_string());
    }
}

#[test]
fn only_consecutive_failures_reach_the_threshold() {
    let (world, listener) = (World::new(), TcpListener::bind("127.0.0.1:0").unwrap());
    let (agent, url) = (agent(&world), format!("http://{}", listener.local_addr().unwrap()));
    register(&agent, &json!({ "http": url, "interval": "50ms", "timeout": "1m" }));
    let mut probe = listener.accept().unwrap().0;
    for (n, status) in [200, 500, 500, 200, 500, 500, 500].into_iter().enumerate() {
        respond(probe, status);
        probe = listener.accept().unwrap().0;
        assert_eq!(own(&agent)["health"], if n < 6 { "passing" } else { "critical" }, "probe {n}");
    }
}

#[test]
fn https_check_verifies_the_certificate_unless_told_not_to() {
    let (world, listener) = (World::new(), TcpListener::bind("127.0.0.1:0").unwrap());
    let identity = rcgen::generate_simple_self_signed(["web.example".into()]).unwrap();
    let base64 = data_encoding::BASE64.encode(identity.cert.der());
    fs::write(
        world.path("roots.pem"),
        format!("-----BEGIN CERTIFICATE-----\n{base64}\n-----END CERTIFICATE-----\n"),
    )
    .unwrap();
    let key = PrivateKeyDer::Pkcs8(identity.signing_key.serialize_der().into());
    let config = rustls::ServerConfig::builder_with_provider(default_provider().into())
        .with_protocol_versions(&[&rustls::version::TLS12])
        .unwrap()
        .with_no_client_auth();
    let config = Arc::new(config.with_single_cert(vec![identity.cert.into()], key).unwrap());
    let (agent, url) = (agent(&world), format!("https://{}", listener.local_addr().unwrap()));
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            respond(
                rustls::StreamOwned::new(
                    rustls::ServerConnection::new(config.clone()).unwrap(),
                    stream,
                ),
                200,
            );
        }
    });
    assert_result(&agent, json!({ "http": url }), "critical", "not valid for name");
    assert_result(
        &agent,
        json!({ "http": url, "tls_server_name": "web.example" }),
        "passing",
        "200",
    );
    assert_result(&agent, json!({ "http": url, "tls_skip_verify": true }), "passing", "200");
}

#[test]
fn consuls_keys_work_or_get_advice() {
    let world = World::new();
    let load = |text: &str| {
        fs::write(world.path("a.toml"), text).unwrap();
        world.run(&["config", "show", "--config", world.path("a.toml").to_str().unwrap()])
    };
    let guide = crate::common::document("agent/migrating.md");
    let block = |kind| guide.split(kind).nth(1).unwrap().split("```").next().unwrap();
    load(block("```json")).expect_code(2).expect_stderr(&["docs/agent/migrating.md"]);
    load(block("```toml")).expect_code(0);
    let service = |keys| load(&format!("[[service]]\nname = 'web'\nport = 80\n{keys}"));
    service("checks = [{ id = 'a', name = 'b', http = '/', method = 'GET' }]").expect_code(0);
    for (keys, advice) in [
        ("meta = {}", "use tags"),
        ("address = 'db'", "omit it"),
        ("check = { args = [] }", "ttl check"),
        ("check = { Name = 'a' }", "lower case"),
        ("checks = [{ tcp = 1 }, { tcp = 2 }]", "keep one"),
    ] {
        service(keys).expect_code(2).expect_stderr(&["a.toml:", advice]);
    }
}

#[test]
#[ignore = "needs IPv6"]
fn one_refused_connection_at_any_address_removes_an_instance() {
    let (world, listener) = (World::new(), TcpListener::bind("127.0.0.1:0").unwrap());
    let port = listener.local_addr().unwrap().port();
    let second = TcpListener::bind(("::1", port)).unwrap();
    let (ca, dir) = (Ca::init(&world, "ca"), world.path("node"));
    world.ok(&["ca", "issue", "--dir", &ca.dir, "--role", "*", "--out", dir.to_str().unwrap()]);
    let agent = world.agent("node", &["--advertise", "127.0.0.1:0,[::1]:0"]).started();
    // That many failures would outlast the test's timeout.
    let check = json!({ "tcp": port, "interval": "1s", "failures": 200 });
    let registration = json!({ "port": port, "address": ["127.0.0.1", "::1"], "check": check });
    agent.api("PUT agent/services/web", &registration.to_string()).expect(200);
    agent.wait_for_ports("web", &[port]);
    drop(second);
    agent.wait_for_ports("web", &[]);
}
