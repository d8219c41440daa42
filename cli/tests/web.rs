//! Tests of the agent's web page: access control, security policy and appearance.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

#[path = "../../tests/simulator/report/browser.rs"]
#[expect(dead_code, reason = "the print helpers are not used here")]
mod browser;
mod common;

use browser::{Browser, Scheme, WIDTH};
use common::{Agent, Ca, World, free_port, http::request, json_lines, wait_for, wait_with_context};
use std::{fs, path::PathBuf};

/// Starts an agent with the web page enabled and returns it with the page's port.
fn agent(world: &World, ca: &Ca, name: &str, args: &[&str]) -> (Agent, u16) {
    ca.issue(world, name);
    let port = free_port();
    let text = port.to_string();
    let all: Vec<_> = args.iter().copied().chain(["--web", &text]).collect();
    (world.agent(name, &all).started(), port)
}

/// Returns the URL printed by `ifrit web`.
fn url(world: &World, agent: &Agent) -> String {
    wait_for("the page is available", || {
        let done = world.run(&["web", "--json", "--dir", agent.dir()]);
        Some(json_lines(&done.stdout).first()?["url"].as_str()?.to_owned())
    })
}

fn token(url: &str) -> &str {
    url.split_once("?token=").unwrap().1
}

fn bearer(url: &str) -> String {
    format!("Authorization: Bearer {}", token(url))
}

#[test]
fn page_requires_token() {
    let world = World::new();
    let (agent, port) = agent(&world, &Ca::init(&world, "ca"), "node", &[]);
    let url = url(&world, &agent);
    let get = |path: &str, headers: &[&str]| request(port, "GET", path, headers).unwrap();
    // Unauthorised requests reveal nothing about the member.
    let wrong = format!("/?token={}", "0".repeat(64));
    let cookie = format!("Cookie: ifrit-{port}={}", token(&url));
    let attempts: [(&str, &[&str]); 5] = [
        ("/", &[]),
        (&wrong, &[]),
        ("/?token=", &[]),
        ("/", &[&cookie]),
        ("/", &["Authorization: Bearer x"]),
    ];
    for (path, headers) in attempts {
        let response = get(path, headers);
        assert_eq!(response.status, 401, "{path} {headers:?}");
        assert!(
            !response.body.contains(&agent.id[..10]) && response.header("set-cookie").is_none()
        );
    }
    // A browser would send a cookie to every other port of this host.
    for page in [get(&format!("/?token={}", token(&url)), &[]), get("/", &[&bearer(&url)])] {
        assert_eq!(page.header("set-cookie"), None);
        assert_eq!(page.status, 200);
        assert!(page.body.contains(&agent.id));
    }
    let good = bearer(&url);
    assert_eq!(get("/other", &[&good]).status, 404);
    assert_eq!(request(port, "POST", "/", &[&good, "Content-Length: 0"]).unwrap().status, 405);
    // The token is exposed only over the control socket, never in the log or in a file.
    assert!(!agent.process.output().concat().contains(token(&url)));
    for file in fs::read_dir(&agent.dir).unwrap().map(|file| file.unwrap().path()) {
        let text = fs::read(&file).unwrap_or_default(); // the socket cannot be read
        assert!(!String::from_utf8_lossy(&text).contains(token(&url)), "{}", file.display());
    }
}

#[test]
fn page_rejects_unknown_host_names() {
    let world = World::new();
    let (agent, port) = agent(&world, &Ca::init(&world, "ca"), "node", &[]);
    let good = bearer(&url(&world, &agent));
    let host = |host: &str| {
        use std::io::{Read, Write};
        let mut stream = std::net::TcpStream::connect(("127.0.0.1", port)).unwrap();
        write!(stream, "GET / HTTP/1.1\r\nHost: {host}\r\n{good}\r\n\r\n").unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();
        text.split(' ').nth(1).unwrap().to_owned()
    };
    assert_eq!((host("localhost:1"), host("evil.example")), ("200".to_owned(), "421".to_owned()));
}

#[test]
fn page_is_self_contained_and_not_cached() {
    let world = World::new();
    let (agent, port) =
        agent(&world, &Ca::init(&world, "ca"), "node", &["--tags", "x=<script>alert(1)</script>"]);
    let url = url(&world, &agent);
    let page = request(port, "GET", "/", &[&bearer(&url)]).unwrap();
    let policy = page.header("content-security-policy").unwrap();
    assert!(
        policy.contains("default-src 'none'") && policy.contains("style-src 'sha256-"),
        "{policy}"
    );
    assert!(policy.contains("frame-ancestors 'none'") && !policy.contains("unsafe"), "{policy}");
    for (header, value) in [
        ("cache-control", "no-store"),
        ("x-content-type-options", "nosniff"),
        ("x-frame-options", "deny"),
        ("referrer-policy", "no-referrer"),
    ] {
        assert_eq!(page.header(header), Some(value), "{header}");
    }
    for forbidden in
        ["<script", "http:", "https:", "<link", "<img", "@import", "url(h", "style=", "onload"]
    {
        assert!(!page.body.contains(forbidden), "the page contains {forbidden}");
    }
    assert!(page.body.contains("&lt;script&gt;alert(1)"), "tags should be HTML-escaped");
    // The same policy applies to rejected requests.
    let refused = request(port, "GET", "/", &[]).unwrap();
    assert!(
        refused.header("content-security-policy").is_some()
            && refused.header("cache-control") == Some("no-store")
    );
}

#[test]
fn page_explains_quotes_only_if_it_shows_a_declared_name() {
    for (args, is_explained) in [(&["--name", "web-1"][..], true), (&[][..], false)] {
        let world = World::new();
        let (agent, port) = agent(&world, &Ca::init(&world, "ca"), "node", args);

        let page = request(port, "GET", "/", &[&bearer(&url(&world, &agent))]).unwrap();
        assert_eq!(page.body.contains("A name in quotes"), is_explained, "{args:?}");
    }
}

#[test]
fn refresh_keeps_the_open_sections() {
    let world = World::new();
    let (agent, port) = agent(&world, &Ca::init(&world, "ca"), "node", &[]);
    let folded = format!("/?token={}", token(&url(&world, &agent)));
    let get = |path: &str| request(port, "GET", path, &[]).unwrap().body.replace("&amp;", "&");

    let page = get(&folded);
    let unfolded = format!("{folded}&rings");
    assert!(
        !page.contains("class=\"ring\"") && page.contains(&format!("href=\"{unfolded}#rings\""))
    );

    let page = get(&unfolded);
    assert!(page.contains("class=\"ring\"") && page.contains(&format!("url={unfolded}\"")));
}

#[test]
fn page_is_disabled_by_default_and_loopback_only() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    ca.issue(&world, "plain");
    let plain = world.agent("plain", &[]).started();
    world.run(&["web", "--dir", plain.dir()]).expect_code(2).expect_stderr(&["no page", "--web"]);
    ca.issue(&world, "open");
    world.agent("open", &["--web", "0.0.0.0:0"]).process.expect_failure(2, &["loopback", "ssh -L"]);
    let (mut agent, port) = agent(&world, &ca, "node", &[]);
    let old = url(&world, &agent);
    agent.process.signal("-TERM");
    agent.process.wait();
    world.run(&["web", "--dir", agent.dir()]).expect_code(1).expect_stderr(&["no agent runs"]);
    // A restart generates a new token.
    let agent = world.agent("node", &["--web", &port.to_string()]).started();
    let new = url(&world, &agent);
    assert_eq!(request(port, "GET", "/", &[&bearer(&old)]).unwrap().status, 401);
    assert_eq!(request(port, "GET", "/", &[&bearer(&new)]).unwrap().status, 200);
}

/// Creates a cluster with a crashed member and waits until the first agent's page shows a traffic
/// chart.
fn cluster_with_crash(world: &World) -> (Vec<Agent>, u16, String) {
    let ca = Ca::init(world, "ca");
    let (first, port) = agent(world, &ca, "node0", &["--name", "first", "--tags", "role=db"]);
    let mut agents = vec![first];
    for n in 1..6 {
        let name = format!("node{n}");
        ca.issue(world, &name);
        let (seed, display_name) = (agents[0].addr.clone(), format!("web-{n}"));
        let args = ["--seed-addr", &seed, "--name", &display_name, "--tags", "zone=eu"];
        agents.push(world.agent(&name, &args).started());
    }
    agents[0].wait_for_live(world, 6);
    let dir = world.path("backend");
    world.ok(&["ca", "issue", "--dir", &ca.dir, "--out", dir.to_str().unwrap(), "--role", "shop"]);
    let backend = world.agent("backend", &["--seed-addr", &agents[0].addr]).started();
    backend.api("PUT agent/services/shop", r#"{"port":8080,"tags":["canary"]}"#).expect(200);
    agents[0].wait_for_ports("shop", &[8080]);
    agents.insert(1, backend);
    let victim = agents.pop().unwrap();
    let id = victim.id.clone();
    drop(victim);
    agents[0].wait_for_state(world, &id, "down");
    let url = url(world, &agents[0]);
    wait_for("the traffic chart is drawn", || {
        request(port, "GET", "/", &[&bearer(&url)])?.body.contains("<polyline").then_some(())
    });
    (agents, port, url)
}

#[test]
#[ignore = "needs chromium"]
fn page_renders_all_sections_in_light_and_dark_mode() {
    let world = World::new();
    let (agents, port, url) = cluster_with_crash(&world);
    let ids = agents.iter().map(|agent| agent.id.as_str());
    let parts = [
        "web-1",
        "zone=eu",
        "(this agent)",
        "✗ down",
        "Accusations and rebuttals",
        "Round trip",
        "all UDP",
        "6</span>",
        "● passing",
        "canary",
    ];
    let parts: Vec<_> = parts.into_iter().chain(ids).collect();
    let page = || request(port, "GET", "/?events&rings", &[&bearer(&url)]).unwrap().body;
    // Retry, because on a busy machine some content may be missing briefly.
    let page = wait_with_context(
        "the page has all expected content",
        || Some(page()).filter(|page| parts.iter().all(|part| page.contains(part))),
        || {
            let page = page();
            let missing: Vec<_> = parts.iter().filter(|part| !page.contains(**part)).collect();
            format!("{missing:?} not found in\n{page}")
        },
    );
    assert_eq!(
        page.matches("class=\"ring\"").count(),
        12,
        "only the first 12 rings should be drawn"
    );
    let browser = Browser::find();
    let scratch = tempfile::tempdir().unwrap();
    let dir = std::env::var_os("KEEP_REPORTS").map_or_else(|| scratch.path().into(), PathBuf::from);
    for (scheme, background) in [(Scheme::Light, [255, 255, 255]), (Scheme::Dark, [17, 22, 28])] {
        // Load the page in a real browser, which exercises the stylesheet's CSP hash.
        let screenshot = browser.screenshot_url(
            scheme,
            &url,
            &dir.join(format!("web-{scheme:?}.png").to_lowercase()),
        );
        assert_eq!((screenshot.width, screenshot.background()), (WIDTH, background), "{scheme:?}");
        assert!(
            (0.02..0.6).contains(&screenshot.foreground_fraction()),
            "{scheme:?}: foreground ratio is {}",
            screenshot.foreground_fraction()
        );
        let file = dir.join(format!("web-{scheme:?}.html").to_lowercase());
        fs::write(&file, page.replace("http-equiv=\"refresh\"", "name=\"no-refresh\"")).unwrap();
        let measured = browser.measure(scheme, &file);
        let one =
            |kind: &str| measured.iter().find(|(of, _)| of == kind).map(|(_, what)| what.as_str());
        assert_eq!(one("dark"), Some(if scheme == Scheme::Dark { "true" } else { "false" }));
        assert_eq!(
            one("width"),
            Some(format!("{WIDTH} of {WIDTH}").as_str()),
            "the page overflows horizontally"
        );
        let faults: Vec<_> = measured
            .iter()
            .filter(|(kind, _)| {
                ["outside", "overlap", "faint", "nameless"].contains(&kind.as_str())
            })
            .collect();
        assert!(faults.is_empty(), "{scheme:?}: {faults:#?}");
    }
}
