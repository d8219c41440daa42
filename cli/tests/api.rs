//! Tests of the HTTP API, with correct and misbehaving clients.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{
    Agent, Ca, Process, World, free_port,
    http::{self, App, request, request_with_body},
    wait_for,
};
use serde_json::{Value, json};
use std::{
    fs,
    io::{BufRead, BufReader, Read, Write},
    os::unix::fs::MetadataExt,
};

/// Starts a lone agent that may offer any service.
fn agent(world: &World, args: &[&str]) -> Agent {
    let (ca, dir) = (Ca::init(world, "ca"), world.path("node"));
    world.ok(&["ca", "issue", "--dir", &ca.dir, "--out", dir.to_str().unwrap(), "--role", "*"]);
    let agent = world.agent("node", args).started();
    agent.wait_for_ports("web", &[]);
    agent
}

pub(crate) fn bearer(agent: &Agent, file: &str) -> String {
    format!("Authorization: Bearer {}", fs::read_to_string(agent.dir.join(file)).unwrap().trim())
}

#[test]
fn bad_input_gets_a_json_error_and_changes_nothing() {
    let world = World::new();
    let agent = agent(&world, &[]);
    agent.api("PUT agent/services/web", r#"{"port":80}"#).expect(200);
    let state = || {
        ["GET agent/services", "GET services?all=true", "GET values"]
            .map(|call| agent.api(call, "").body)
    };
    agent.wait_for_ports("web", &[80]);
    let (before, large) = (state(), "x".repeat(1024 * 1024 + 1));
    let web = "PUT agent/services/web";
    for (call, body, status, part) in [
        ("GET nothing", "", 404, "openapi.json"),
        ("DELETE members", "", 405, "DELETE"),
        ("GET members?stat=live", "", 400, "expected one of `state`"),
        ("GET members?state=dead", "", 400, "`down`"),
        ("GET members/%ff", "", 400, "UTF-8"),
        ("GET members/nobody", "", 404, "there is no member"),
        ("GET services/Web", "", 400, "invalid service name"),
        ("GET services?wait=5", "", 400, "wait: expected a duration"),
        ("GET services?wait=18446744073709551615s1000ms", "", 400, "wait: expected a duration"),
        ("GET prometheus/targets?service=WEB", "", 400, "invalid service name"),
        ("POST agent/leave?dry_run=true", "", 400, "no parameters"),
        (web, r#"{"port":81,"check":["/health"]}"#, 400, "check: "),
        (web, "", 400, "not JSON"),
        (web, "[81]", 400, "JSON object"),
        (web, r#"{"port":70000}"#, 400, "port: "),
        (web, r#"{"port":0}"#, 400, "invalid port"),
        (web, r#"{"port":81,"tag":[]}"#, 400, "unknown field `tag`"),
        (web, r#"{"port":81,"tags":["a=b"]}"#, 403, "the role `routes`"),
        (web, r#"{"port":81,"check":{}}"#, 400, "exactly one of"),
        (web, r#"{"port":81,"check":{"ttl":"0s"}}"#, 400, "between"),
        (web, r#"{"port":81,"check":{"args":["id"]}}"#, 400, "unknown field"),
        (web, r#"{"port":81,"check":{"http":"http://169.254.169.254/"}}"#, 400, "loopback"),
        (web, r#"{"port":81,"check":{"http":"http://example.org/"}}"#, 400, "check.http"),
        (web, r#"{"port":81,"check":{"tcp":"192.0.2.1:22"}}"#, 400, "loopback"),
        ("PUT agent/services/web/check", r#"{"passing":false}"#, 409, "no TTL check"),
        ("PUT agent/services/db/maintenance", r#"{"enabled":true}"#, 404, "no service"),
        ("DELETE agent/services/db", "", 404, "no service"),
        ("PUT agent/values/ifrit/service/web", "{}", 400, "reserved"),
        ("PUT agent/values/a", &large[..20_000], 413, "keys and values would exceed"),
        ("PUT agent/tags/bad!", "x", 400, "bad!"),
        ("POST broadcast", &large[..70_000], 413, "exceeds"),
        ("POST sign", &large, 413, "too long"),
        ("POST verify?member=x&signature=00", "", 400, "member"),
    ] {
        agent.api(call, body).expect_error(status, part);
    }
    let mut garbage = agent.connect();
    garbage.write_all(b"{\"request\":\"members\"}\n").unwrap();
    http::receive(garbage).unwrap().expect(400);
    let mut endless = agent.connect();
    while endless.write_all(&[b'x'; 64 * 1024]).is_ok() {}
    assert_eq!(state(), before);
}

#[test]
fn tcp_requires_a_token_a_known_host_and_the_same_origin() {
    let (world, port, consul) = (World::new(), free_port(), free_port());
    let (api, everywhere) = (port.to_string(), format!("0.0.0.0:{consul}"));
    let agent = agent(
        &world,
        &[
            "--api",
            &api,
            "--consul-api",
            &everywhere,
            "--allowed-host",
            "agent.example",
            "--app-concurrency=64",
            "--app",
            "http://127.0.0.1:1/?key=hunter2",
        ],
    );
    let [read, write] = ["read.token", "write.token"].map(|file| bearer(&agent, file));
    assert_eq!(fs::metadata(agent.dir.join("write.token")).unwrap().mode() & 0o777, 0o600);
    let document = agent.api("GET openapi.json", "").json();
    let paths = document["paths"].as_object().unwrap();
    assert!(paths.len() > 20);
    for (path, operations) in paths {
        for method in operations.as_object().unwrap().keys().map(|method| method.to_uppercase()) {
            let (url, wrong) = (path.replace(['{', '}'], ""), "Authorization: Bearer ");
            request(port, &method, &url, &[]).unwrap().expect_error(401, "token");
            request(port, &method, &url, &[wrong]).unwrap().expect_error(401, "token");
            if method != "GET" && path != "/v1/verify" {
                request(port, &method, &url, &[&read]).unwrap().expect_error(403, "read-only");
            }
        }
    }
    let get = |headers: &[&str]| {
        request(port, "GET", "/v1/agent", &[&[&*read], headers].concat()).unwrap()
    };
    let about = get(&["Host: agent.example:1"]).expect(200).body;
    assert!(!about.contains(write.rsplit(' ').next().unwrap()) && !about.contains("hunter2"));
    get(&["Host: evil.example"]).expect_error(421, "allowed_host");
    get(&["Origin: http://localhost:1"]).expect_error(403, "cross-origin");
    get(&["Origin: null"]).expect_error(403, "cross-origin");
    request_with_body(port, "PUT", "/v1/agent/tags/zone", &[&write], "eu").unwrap().expect(204);

    let services =
        |headers: &[&str]| request(consul, "GET", "/v1/catalog/services", headers).unwrap();
    services(&[]).expect_error(403, "token");
    services(&[&read.replace("Authorization: Bearer", "X-Consul-Token:")]).expect(200);
}

#[test]
fn control_socket_has_the_configured_group_and_mode() {
    let world = World::new();
    // Root may choose any group, and other users only their own.
    let own = fs::metadata(world.path("")).unwrap();
    let group = if own.uid() == 0 { 1 } else { own.gid() };
    let mut agent = agent(&world, &["--control-socket-group", &group.to_string()]);
    let socket = || fs::metadata(world.path("node/control.sock")).unwrap();
    assert_eq!((socket().gid(), socket().mode() & 0o777), (group, 0o660));
    agent.process.kill();
    let mut agent = world.agent("node", &["--control-socket-mode", "0666"]).started();
    assert_eq!(socket().mode() & 0o777, 0o666);
    fs::write(world.path("precious"), "").unwrap();
    for (path, problem) in [("node/control.sock", "in use"), ("precious", "not a socket")] {
        let mut other =
            world.agent("other", &["--control-socket", world.path(path).to_str().unwrap()]);
        other.process.expect_failure(2, &[problem]);
    }
    agent.process.kill();
    world
        .agent("node", &["--control-socket-group", "no-such"])
        .process
        .expect_failure(2, &["no group"]);
}

#[test]
fn idle_connections_are_evicted_and_a_stalled_body_times_out() {
    let world = World::new();
    let agent = agent(&world, &[]);
    crate::services::raise_file_limit();
    let mut events = agent.connect();
    http::send(&mut events, "GET", "/v1/events", &[], "");
    let mut events = BufReader::new(events).lines().map(Result::unwrap);
    assert!(events.any(|line| line.contains("watching")));

    let idle: Vec<_> = (0..2_100).map(|_| agent.connect()).collect();
    assert_eq!(agent.query(&world, "members", &[]).len(), 1);
    idle[0].set_nonblocking(true).unwrap();
    wait_for("the oldest idle connection is closed", || (&idle[0]).read(&mut [0]).ok());

    let mut stalled = agent.connect();
    http::send(&mut stalled, "POST", "/v1/sign", &["Content-Length: 9"], "part");
    http::receive(stalled).unwrap().expect_error(408, "did not arrive");
    agent.api("PUT agent/values/a", "").expect(200);
    assert!(events.any(|line| line.contains("values-changed")), "the stream was evicted");
}

#[test]
fn stalled_bodies_do_not_lock_a_client_out() {
    let world = World::new();
    let agent = agent(&world, &[]);
    crate::services::raise_file_limit();

    let stall = |_| {
        let mut stream = agent.connect();
        let headers = ["Content-Length: 9", "Expect: 100-continue"];
        http::send(&mut stream, "POST", "/v1/sign", &headers, "");

        // This response shows that the handler is waiting for the body.
        let mut status = [0; 12];
        stream.read_exact(&mut status).unwrap();
        assert_eq!(&status, b"HTTP/1.1 100");
        stream
    };
    let _stalled: Vec<_> = (0..2_100).map(stall).collect();

    agent.api("GET agent", "").expect(200);
}

#[test]
fn events_can_be_resumed_and_report_gaps() {
    let world = World::new();
    let agent = agent(&world, &[]);
    let subscribe = |last: Option<&str>| {
        let (mut stream, header) = (agent.connect(), last.map(|id| format!("Last-Event-ID: {id}")));
        http::send(&mut stream, "GET", "/v1/events", header.as_deref().as_slice(), "");
        let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
        move || {
            let mut id = String::new();
            let data = lines.find_map(|line| {
                id.extend(line.strip_prefix("id: "));
                serde_json::from_str::<Value>(line.strip_prefix("data: ")?).ok()
            });
            (data.unwrap()["event"].as_str().unwrap().to_owned(), id)
        }
    };
    let mut live = subscribe(None);
    let (kind, start) = live();
    assert_eq!(kind, "watching");
    let mut change = |n: u32| {
        agent.api("PUT agent/values/n", &n.to_string()).expect(200);
        live()
    };
    let first = change(0);
    assert_eq!(first.0, "values-changed");
    let mut resumed = subscribe(Some(&start));
    assert_eq!([resumed(), resumed()], [("watching".into(), start.clone()), first]);
    let mut late = subscribe(Some("from-another-run"));
    assert_eq!([late().0, late().0], ["watching", "lagged"]);
}

#[test]
fn tags_values_and_signatures_reach_other_members() {
    let world = World::new();
    let ca = Ca::init(&world, "ca").serve(&world);
    let (a, b) = (ca.admit(&world, "a", &["--role", "db"]), ca.admit(&world, "b", &[]));
    let eventually = |call: &str, is_expected: &dyn Fn(&Value) -> bool| {
        wait_for(call, || is_expected(&b.api(call, "").json()).then_some(()));
    };
    a.api("PUT agent/tags/zone", "eu").expect(204);
    a.api("PUT agent/values/job/42?ttl=1h", "running").expect(200);
    eventually("GET members?tag=zone%3Deu&role=db&state=live", &|rows| {
        rows[0]["id"] == *a.id && rows[1].is_null()
    });
    let row = json!([{ "member": a.id, "key": "job/42", "text": "running" }]);
    eventually("GET values?prefix=job/", &|rows| *rows == row);
    a.api("PUT agent/tags/zone", "").expect(204);
    a.api("DELETE agent/tags/zone", "").expect(204);
    a.api("DELETE agent/values/job/42", "").expect(200);
    for call in ["GET members?tag=zone", "GET values"] {
        eventually(call, &|rows| *rows == json!([]));
    }
    let signature = a.api("POST sign", "contract").json()["signature"].as_str().unwrap().to_owned();
    let unknown = format!("m-{}", "a".repeat(52));
    for (signer, body, status) in [
        (&a.id, "contract", "valid"),
        (&a.id, "other", "invalid"),
        (&b.id, "contract", "invalid"),
        (&unknown, "", "unknown"),
    ] {
        let call = format!("POST verify?member={signer}&signature={signature}");
        assert_eq!(b.api(&call, body).json()["status"], status);
    }
}

#[test]
fn values_and_tags_survive_a_crash() {
    let world = World::new();
    let ca = Ca::init(&world, "ca").serve(&world);
    let mut agent = ca.admit_with(&world, "a", &[], &["--tags", "rack=1,zone=eu,old=yes"]);
    let peer = ca.admit(&world, "b", &[]);

    for (key, query) in [("kept", ""), ("leased", "?ttl=1h"), ("expired", "?ttl=1ms"), ("gone", "")]
    {
        let response = agent.api(&format!("PUT agent/values/{key}{query}"), "x").expect(200);
        assert_eq!(response.json()["persisted"], true);
    }
    agent.api("DELETE agent/values/gone", "").expect(200);
    agent.api("PUT agent/values/large", &"x".repeat(16 * 1024)).expect(413);
    for key in ["rack", "zone", "new"] {
        agent.api(&format!("PUT agent/tags/{key}"), "api").expect(204);
    }
    agent.api("DELETE agent/tags/old", "").expect(204);
    agent.api("PUT agent/tags/invalid", "two words").expect(400);

    // The later change of a tag wins, also if the settings then return to their first value.
    for rack in ["2", "1"] {
        agent.process.kill();
        if rack == "1" {
            // The host reboots.
            let file = agent.dir.join("published.json");
            let text = std::fs::read_to_string(&file).unwrap();
            std::fs::write(file, text.replace(r#""boot":""#, r#""boot":"other"#)).unwrap();
        }
        agent = world.agent("a", &["--tags", &format!("rack={rack},zone=eu,old=yes")]).started();

        let tags = json!({ "rack": rack, "zone": "api", "new": "api" });
        let values =
            ["kept", "leased"].map(|key| json!({ "member": agent.id, "key": key, "text": "x" }));
        let is_restored = || {
            let rows = peer.api(&format!("GET members?tag=rack%3D{rack}&state=live"), "").json();
            (rows[0]["tags"] == tags && peer.api("GET values", "").json() == json!(values))
                .then_some(())
        };
        wait_for("the peer has the values and tags", is_restored);
    }
}

#[test]
fn application_gets_no_more_requests_than_its_concurrency() {
    let world = World::new();
    let ca = Ca::init(&world, "ca").serve(&world);
    let app = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("--app=http://{}", app.local_addr().unwrap());

    // Without the setting, the agent is a member, but refuses requests.
    world.run(&["config", "show", &url]).expect_code(2).expect_stderr(&["app_concurrency"]);
    let unset = ca.admit_with(&world, "unset", &[], &[&url]);
    let limited = ca.admit_with(&world, "limited", &[], &[&url, "--app-concurrency=1"]);
    limited.wait_for_live(&world, 2);
    unset.wait_for_log("app_concurrency");
    let request = |to: &Agent, timeout| {
        limited.api(&format!("POST members/{}/request?timeout={timeout}", to.id), "")
    };
    request(&unset, "10s").expect_error(502, "--app-concurrency");

    // The caller of the first request gives up, but the application has not responded.
    assert_ne!(request(&limited, "500ms").status, 200);
    let _working = app.accept().unwrap();
    assert_ne!(request(&limited, "500ms").status, 200);
    app.set_nonblocking(true).unwrap();
    assert!(app.accept().is_err());
}

#[test]
fn requests_and_broadcasts_reach_the_application_with_the_proven_sender() {
    let (world, port) = (World::new(), free_port());
    let ca = Ca::init(&world, "ca").serve(&world);
    let grant = ["--name", "a-1", "--role", "db", "--role", "admin"];
    let mut a = ca.admit_with(&world, "a", &grant, &["--name", "declared"]);
    let b = ca.admit_with(
        &world,
        "b",
        &[],
        &["--app-concurrency=64", "--app", &format!("http://127.0.0.1:{port}/inbox?key=hunter2")],
    );
    a.wait_for_live(&world, 2);
    b.wait_for_live(&world, 2);
    let error = b.api("POST members/a-1/request", "hello").expect_error(502, "--app");
    assert_eq!(error["may_have_run"], false);
    let to_b = format!("POST members/{}/request", b.id);
    a.api(&to_b, "hello").expect_error(502, "cannot connect to its application");

    // Broadcasts wait until the application listens.
    for body in ["one", "two"] {
        a.api("POST broadcast", body).expect(200);
    }
    b.wait_for_log("failed to deliver");
    assert!(!b.process.output().concat().contains("hunter2"), "the query is a secret");
    let app = App::start_at(port);
    wait_for("both broadcasts arrive", || (app.received().len() == 2).then_some(()));
    let response = a.api(&to_b, "hello").expect(200);
    assert_eq!((&*response.body, response.header("ifrit-from")), ("hello", Some(&*b.id)));
    let expected = [("broadcast", "one"), ("broadcast", "two"), ("request", "hello")];
    for ((head, body), (kind, expected)) in app.received().iter().zip(expected) {
        assert!(head.starts_with("post /inbox?key=hunter2 ") && body == expected, "{head}{body}");
        for header in [
            format!("kind: {kind}"),
            format!("from: {}", a.id),
            "roles: admin,db".into(),
            "name: a-1".into(),
        ] {
            assert!(head.contains(&format!("\nifrit-{header}\n")), "{header} not in {head}");
        }
    }
    for header in ["generation", "sequence", "timestamp"] {
        assert!(app.received()[0].0.contains(&format!("\nifrit-{header}: ")), "{header}");
    }
    app.set_status(403);
    let error = a.api(&to_b, "denied").expect_error(502, "denied");
    assert_eq!((&error["code"], &error["may_have_run"]), (&json!(403), &json!(true)));

    app.set_status(200);
    a.process.signal("-USR2");
    a.process.wait();
    let a = world.agent("a", &[]).started();
    a.wait_for_live(&world, 2);
    a.api("POST broadcast", "three").expect(200);

    let generation = |sent: &str| {
        let (head, _) = app.received().into_iter().find(|(_, body)| body == sent)?;
        head.lines().find(|line| line.starts_with("ifrit-generation:")).map(str::to_owned)
    };
    assert_eq!(generation("one"), generation("two"));
    assert_ne!(
        generation("one").unwrap(),
        wait_for("the third broadcast arrives", || generation("three"))
    );
}

#[test]
fn watch_runs_the_command_on_changes_and_outlasts_a_restart() {
    let world = World::new();
    let mut agent = agent(&world, &[]);
    let watch = |args: &[&str]| {
        let args = [&["watch", "--dir", agent.dir()], args, &["--", "sh", "-c", "cat"]].concat();
        Process::start(&world, "watch", &args)
    };
    let (services, members) = (watch(&["--service", "web"]), watch(&[]));
    let debounced = watch(&["--service", "web", "--debounce", "1h"]);
    let runs = |watch: &Process, count: usize| {
        wait_for("the command runs", || watch.lines().get(count - 1).cloned())
    };
    assert_eq!([runs(&services, 1), runs(&debounced, 1)], [json!([]), json!([])]);
    assert_eq!(runs(&members, 1)[0]["id"], *agent.id);
    agent.api("PUT agent/services/other", r#"{"port":79}"#).expect(200);
    agent.api("PUT agent/services/web", r#"{"port":80}"#).expect(200);
    assert_eq!(runs(&services, 2)[0]["addr"], "127.0.0.1:80");
    agent.api("PUT agent/tags/zone", "eu").expect(204);
    assert_eq!(runs(&members, 2)[0]["tags"]["zone"], "eu");
    agent.process.kill();
    let agent = world.agent("node", &[]).started();
    agent.api("DELETE agent/services/web", "").expect(200);
    assert_eq!(runs(&services, 3), json!([]));
    assert_eq!(debounced.lines().len(), 1);
    world.run(&["watch", "--dir", agent.dir(), "--service", "Web", "--", "true"]).expect_code(2);
    world.run(&["watch", "--dir", agent.dir(), "--", "no-such-program"]).expect_code(2);
}

#[test]
fn watch_repeats_a_command_that_fails_or_is_missing() {
    let world = World::new();
    let (agent, program) = (agent(&world, &[]), world.path("program"));
    let replace = |target: &str| {
        _ = fs::remove_file(&program);
        std::os::unix::fs::symlink(target, &program).unwrap();
    };

    replace("/usr/bin/false");
    let args = ["watch", "--dir", agent.dir(), "--service=web", "--", program.to_str().unwrap()];
    let watch = Process::start(&world, "watch", &args);
    for (warning, next) in [("program failed", "/no/such/file"), ("failed to run", "/bin/cat")] {
        wait_for(warning, || watch.output()[1].contains(warning).then_some(()));
        replace(next);
    }
    assert_eq!(wait_for("the command runs again", || watch.lines().pop()), json!([]));
}

#[test]
fn stalled_uploads_share_one_budget_and_delay_no_small_request() {
    let world = World::new();
    let agent = agent(&world, &[]);
    let upload = || {
        let mut stream = agent.connect();
        http::send(&mut stream, "POST", "/v1/sign", &["Content-Length: 1048576"], "");
        stream.set_write_timeout(Some(std::time::Duration::from_secs(2))).unwrap();
        stream.write_all(&vec![0; (1 << 20) - 1]).map(|()| stream)
    };

    let stalled = Vec::from_iter((0..100).map_while(|_| upload().ok()));
    assert_eq!(stalled.len(), 32);
    agent.api("PUT agent/services/web", r#"{"port":80}"#).expect(200);

    drop(stalled);
    agent.api("POST sign", &"x".repeat(1 << 20)).expect(200);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn application_is_told_how_many_broadcasts_it_missed() {
    let (world, port) = (World::new(), free_port());
    let ca = Ca::init(&world, "ca").serve(&world);
    let b = ca.admit_with(
        &world,
        "b",
        &[],
        &["--app-concurrency=64", "--app", &format!("http://127.0.0.1:{port}")],
    );
    let a = ca.admit(&world, "a", &[]);
    a.wait_for_live(&world, 2);

    // The buffer charges 512 bytes for each broadcast in addition to its body.
    const COST: usize = 64 * 1024;
    let sent = ifrit::Limits::default().broadcast_bytes / COST + 10;
    let body = "x".repeat(COST - 512);
    (0..sent).for_each(|_| _ = a.api("POST broadcast", body.as_str()).expect(200));
    wait_for("the agent has received them", || {
        let mut rows = b.query(&world, "metrics", &[]).into_iter();
        rows.find(|it| {
            it["name"] == "ifrit_broadcasts_received_total" && it["value"] == sent as f64
        })
    });
    let app = App::start_at(port);
    let missed =
        |(head, _): &(String, _)| head.split("ifrit-missed: ").nth(1)?.lines().next()?.parse().ok();
    // The agent may have been trying to deliver the first one.
    let missed: usize = wait_for("the gap is reported", || app.received().iter().find_map(missed));
    assert!(matches!(missed, 9 | 10), "{missed}");
}

#[test]
fn shared_read_token_permits_verification() {
    let (world, port, token) = (World::new(), free_port(), "s".repeat(43));
    let file = world.path("shared.token");
    ifrit_driver::host::system().write_atomic(&file, token.as_bytes()).unwrap();
    let agent =
        agent(&world, &["--api", &port.to_string(), "--read-token-file", file.to_str().unwrap()]);
    let signature = agent.api("POST sign", "data").json()["signature"].as_str().unwrap().to_owned();
    let path = format!("/v1/verify?member={}&signature={signature}", agent.id);
    let bearer = format!("Authorization: Bearer {token}");
    request_with_body(port, "POST", &path, &[&bearer], "data").unwrap().expect(200);
}

#[test]
fn agent_opens_no_tcp_port_by_default() {
    let world = World::new();
    let agent = agent(&world, &[]);
    let links = fs::read_dir(format!("/proc/{}/fd", agent.process.child.id())).unwrap();
    let links: Vec<_> = links.filter_map(|fd| fs::read_link(fd.ok()?.path()).ok()).collect();
    let is_own = |line: &&str| {
        let socket = format!("socket:[{}]", line.split_whitespace().nth(9).unwrap());
        links.iter().any(|link| link.as_os_str() == &*socket)
    };
    let count = |table| {
        fs::read_to_string(format!("/proc/net/{table}"))
            .unwrap_or_default()
            .lines()
            .filter(is_own)
            .count()
    };
    assert_eq!(["tcp", "tcp6"].map(count), [0, 0]);
    assert!(count("udp") > 0);
}

#[test]
fn invalid_app_url_is_reported_without_its_query() {
    let output =
        World::new().run(&["agent", "--app", "https://127.0.0.1:9000/?s=hunter2"]).expect_code(2);
    assert!(output.stderr.contains(":9000/?") && !output.stderr.contains("hunter2"), "{output:?}");
}

#[test]
fn refused_end_of_maintenance_changes_no_instance() {
    let world = World::new();
    let agent = agent(&world, &[]);
    for body in [r#"{"port":80}"#, r#"{"port":81}"#] {
        agent.api("PUT agent/services/web", body).expect(200);
    }
    agent.api("PUT agent/services/web/maintenance", r#"{"enabled":true}"#).expect(200);
    let set = |len: usize| agent.api("PUT agent/values/k", &"x".repeat(len)).status < 300;
    let fitting = Vec::from_iter(0..16_384).partition_point(|len| set(*len));
    // There is space for one instance to pass, but not for both.
    assert!(set(fitting - 35));
    agent
        .api("PUT agent/services/web/maintenance", r#"{"enabled":false}"#)
        .expect_error(400, "exceed");
    assert!(set(fitting - 1), "a passing instance uses the space");
}
