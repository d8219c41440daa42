//! End-to-end tests of agent settings, including reloading on SIGHUP.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{self, Agent, Ca, Process, World, ifrit, json_lines, wait_with_context};
use ifrit_driver::store::Store;
use serde_json::Value;
use std::fs;

/// Creates an enrolled agent directory with the given `ifrit.toml`.
fn enrolled(world: &World, ca: &Ca, name: &str, file: &str) {
    ca.issue(world, name);
    write(world, name, file);
}

fn write(world: &World, name: &str, file: &str) {
    fs::write(world.path(name).join("ifrit.toml"), file).unwrap();
}

fn wait_for_log(agent: &Agent, text: &str) {
    wait_with_context(
        &format!("the agent logs {text:?}"),
        || agent.process.output()[1].contains(text).then_some(()),
        || agent.process.output().concat(),
    );
}

fn send_sighup(agent: &Agent, expected: &str) {
    agent.process.signal("-HUP");
    wait_for_log(agent, expected);
}

#[test]
fn sighup_applies_live_settings_and_logs_deferred_ones() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    enrolled(&world, &ca, "a", "leave_on_stop = false\n");
    ca.issue(&world, "b");
    let mut a = world.agent("a", &[]).started();
    let b = world.agent("b", &[]).started();

    // Agent `a` discovers `b` through the new seed.
    write(&world, "a", &format!("seed_addr = [\"{}\"]\n", b.addr));
    send_sighup(&a, "setting seed_addr is now [");
    a.wait_for_live(&world, 2);

    // Agent `b` learns the new address.
    write(&world, "a", &format!("seed_addr = [\"{}\"]\nadvertise = [\"127.0.0.9:0\"]\n", b.addr));
    send_sighup(&a, "setting advertise is now [\"127.0.0.9:0\"] (");
    let port = a.addr.rsplit_once(':').unwrap().1;
    wait_with_context(
        "b knows the new address",
        || {
            let members = b.query(&world, "members", &[]);
            let row = members.into_iter().find(|row| row["id"] == a.id)?;
            row["addrs"].to_string().contains(&format!("127.0.0.9:{port}")).then_some(())
        },
        || format!("{:#?}", b.query(&world, "members", &[])),
    );

    // An invalid file is ignored.
    write(&world, "a", "seed_adr = []\n");
    send_sighup(&a, "did you mean `seed_addr`?");
    write(&world, "a", "log_format = \"json\"\nlog = \"debug\"\nleave_on_stop = true\n");
    send_sighup(&a, "setting log_format will be \"json\" after a restart (");
    wait_for_log(&a, "setting leave_on_stop is now true (");
    // The new log level is in effect: accusations are logged below info level.
    drop(b);
    wait_for_log(&a, "DEBUG");
    send_sighup(&a, "setting log_format");

    // With the new setting, the agent leaves the cluster when stopped.
    a.process.signal("-TERM");
    assert_eq!(a.process.wait(), Some(0));
    assert!(a.process.output()[0].contains("\"agent\":\"left\""), "{:?}", a.process.output());
}

#[test]
fn config_errors_include_line_number() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    enrolled(&world, &ca, "node", "# mine\nlog = \"info\"\nlistne = \"127.0.0.1:0\"\n");
    world
        .agent("node", &[])
        .process
        .expect_failure(2, &["ifrit.toml:3: listne: unknown key; did you mean `listen`?"]);
    write(&world, "node", "num_rings = 9\n");
    world
        .agent("node", &[])
        .process
        .expect_failure(2, &["ifrit.toml:1: num_rings: cluster-wide parameter", "ifrit ca init"]);
    write(&world, "node", "");
    world
        .agent("node", &["--seed-addr", "non:sense"])
        .process
        .expect_failure(2, &["--seed-addr", "expected HOST:PORT"]);
    world.run(&["agent"]).expect_code(2).expect_stderr(&["no directory specified", "--dir"]);
    world
        .run(&["agent", "--config", "nowhere.toml"])
        .expect_code(2)
        .expect_stderr(&["nowhere.toml: no such file"]);
}

#[test]
fn env_overrides_file_and_flags_override_env() {
    let world = World::new();
    let dir = world.path("node");
    fs::create_dir(&dir).unwrap();
    write(&world, "node", "name = 'a'\nhide_after = '1s'\ndrain_time = '1s'\n");
    let show = |variables: &[(&str, &str)], flags: &[&str]| {
        let mut command = ifrit();
        command.args(["config", "show", "--json", "--dir"]).arg(&dir).args(flags);
        let output = command.envs(variables.iter().copied()).output().unwrap();
        let [out, err] =
            [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        (output.status.code(), out, err)
    };
    let numbers =
        [("IFRIT_HIDE_AFTER", "2s"), ("IFRIT_DRAIN_TIME", "2s"), ("IFRIT_SEED_ADDR", "a:1,b:2")];
    // Add an empty variable (as set by Docker Compose), a misspelt variable, and a variable meant
    // for a CA in the same container.
    let others = [("IFRIT_LISTEN", ""), ("IFRIT_LISTNE", "x"), ("IFRIT_CA_LISTEN", "x")];
    let (code, out, err) = show(&[numbers, others].concat(), &["--drain-time", "3s"]);
    assert_eq!(code, Some(0), "{err}");
    let settings = &json_lines(&out)[0]["settings"];
    let value = |key: &str| {
        (settings[key]["value"].to_string(), settings[key]["from"].as_str().unwrap().to_owned())
    };
    assert!(value("name").1.ends_with("ifrit.toml:1"), "{settings:#}");
    assert_eq!(value("hide_after"), ("\"2s\"".to_owned(), "variable IFRIT_HIDE_AFTER".to_owned()));
    assert_eq!(value("drain_time"), ("\"3s\"".to_owned(), "--drain-time".to_owned()));
    assert_eq!(
        (value("seed_addr").0, value("listen").1),
        ("[\"a:1\",\"b:2\"]".to_owned(), "default".to_owned())
    );
    assert!(err.contains("did you mean `IFRIT_LISTEN`?") && err.lines().count() == 1, "{err}");

    let (code, _, err) = show(&[("IFRIT_LISTEN", "here")], &[]);
    assert!(code == Some(2) && err.contains("variable IFRIT_LISTEN"), "{err}");
}

/// Creates a cluster with the given `ca init` flags and returns its effective configuration.
fn effective(world: &World, name: &str, init: &[&str]) -> Value {
    let (ca, node) = (format!("{name}.ca"), format!("{name}.node"));
    let (ca, node) = (world.path(&ca), world.path(&node));
    let (ca, node) = (ca.to_str().unwrap(), node.to_str().unwrap());
    world.ok(&[&["ca", "init", "--dir", ca], init].concat());
    world.ok(&["ca", "issue", "--dir", ca, "--out", node]);
    json_lines(&world.ok(&["config", "show", "--effective", "--json", "--dir", node])).remove(0)
}

/// The cluster parameters replace the Go library's `gossip_interval`, `monitor_interval`,
/// `ping_limit`, `removal_timeout` and `num_rings`.
#[test]
fn cluster_parameters_determine_intervals_and_timeouts() {
    let world = World::new();
    let baseline = effective(&world, "usual", &["--members", "100"]);
    let changed = |name: &str, init: &[&str], keys: &[&str]| {
        let other = effective(&world, name, init);
        for key in keys {
            let (part, key) = key.split_once('.').unwrap();
            assert_ne!(baseline[part][key], other[part][key], "{name}: {key} in {other:#}");
        }
        other
    };
    // The patience determines when an accused member goes down.
    let patience = changed(
        "patience",
        &["--members", "100", "--patience", "500ms"],
        &["cluster.patience_ms", "derived.ping_interval_ms", "derived.note_spacing_ms"],
    );
    assert_eq!(patience["derived"]["rebuttal_timeout_ms"], 625);
    // The preset determines the ping interval and the number of misses that trigger an accusation.
    changed(
        "wan",
        &["--members", "100", "--preset", "wan"],
        &["derived.ping_interval_ms", "derived.ping_timeout_ms"],
    );
    let rings = changed(
        "rings",
        &["--rings", "9"],
        &["cluster.rings", "derived.tolerance", "derived.ping_interval_ms"],
    );
    assert_eq!(rings["cluster"]["rings"], 9);
    assert_eq!(
        changed("lease", &["--members", "100", "--lease", "2h"], &["cluster.lease_ms"])["cluster"]
            ["lease_ms"],
        7_200_000
    );

    // The origin of each setting is reported.
    assert_eq!(baseline["settings"]["dir"]["from"], "--dir");
    assert_eq!(baseline["settings"]["drain_time"]["from"], "default");
}

/// The Go library had a `removal_timeout` setting but never read it.
#[test]
fn patience_determines_rebuttal_timeout() {
    let world = World::new();
    let ca = world.path("ca");
    let ca = ca.to_str().unwrap();
    world.ok(&[
        "ca",
        "init",
        "--dir",
        ca,
        "--members",
        "8",
        "--preset",
        "local",
        "--patience",
        "3s",
    ]);
    let ca = Ca { dir: ca.to_owned(), port: 0, process: None };
    for name in ["a", "b"] {
        ca.issue(&world, name);
    }
    let a = world.agent("a", &[]).started();
    let mut b = world.agent("b", &["--seed-addr", &a.addr]).started();
    a.wait_for_live(&world, 2);
    b.process.kill();
    a.wait_for_state(&world, &b.id, "down");
    let explanation = &a.query(&world, "explain", &[&b.id])[0];
    let history = explanation["history"].as_array().unwrap();
    let ago = |event: &str| {
        let past = history.iter().find(|past| past["event"] == event);
        past.unwrap_or_else(|| panic!("no {event} in {explanation:#}"))["ago_ms"].as_u64().unwrap()
    };
    let waited = ago("accused") - ago("down");
    // The expected interval is 3.1 s, minus the delay in recording the first event. The preset's
    // default would give 1.3 s.
    assert!(waited > 2_000, "down {waited} ms after it was accused: {explanation:#}");
}

/// These settings replace the Go library's `use_ca`, `ca_addr`, `boot_nodes`, `entry_addrs` and CA
/// port.
#[test]
fn settings_control_ca_and_peer_discovery() {
    let world = World::new();
    let mut ca = Ca::init(&world, "ca");
    // The CA reads its port and the number of contacts from its config file.
    let listen = format!("listen = \"127.0.0.1:{}\"\n", ca.port);
    fs::write(world.path("ca").join("ifrit.toml"), format!("{listen}contacts = 0\n")).unwrap();
    let serve = |world: &World| {
        Process::start(world, "ca", &["ca", "serve", "--dir", world.path("ca").to_str().unwrap()])
            .serving()
    };
    ca.process = Some(serve(&world));
    let invite = ca.invite(&world, &["--uses", "9"]);
    let contacts = |agent: &Agent| {
        let copy = world.path("copy");
        fs::create_dir_all(&copy).unwrap();
        fs::copy(agent.dir.join("contacts"), copy.join("contacts")).unwrap();
        Store::open(&copy).unwrap().load().contacts.addrs.len()
    };
    let one = world.agent("one", &["--join", &invite]).started();
    let two = world.agent("two", &["--join", &invite]).started();
    assert_eq!((contacts(&one), contacts(&two)), (0, 0), "the CA should provide no contacts");

    // Move the CA to another port. New members with an old invite must pass the new address.
    ca.stop();
    let port = common::free_port();
    fs::write(
        world.path("ca").join("ifrit.toml"),
        format!("listen = \"127.0.0.1:{port}\"\ncontacts = 1\n"),
    )
    .unwrap();
    ca.process = Some(serve(&world));
    world.agent("three", &["--join", &invite]).wait_for_log("cannot reach the CA");
    let three =
        world.agent("three", &["--join", &invite, "--ca", &format!("127.0.0.1:{port}")]).started();
    assert_eq!(contacts(&three), 1, "the CA should provide one contact");

    // An identity from `ca issue` works without a running CA.
    ca.stop();
    ca.issue(&world, "four");
    let four = world.agent("four", &["--seed-addr", &three.addr]).started();
    four.wait_for_state(&world, &three.id, "live");
}

#[test]
fn control_socket_path_is_configurable() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    let socket = world.path("elsewhere.sock");
    let socket = socket.to_str().unwrap();
    enrolled(&world, &ca, "node", &format!("control_socket = \"{socket}\"\nweb = 0\n"));
    let node = world.agent("node", &[]).started();
    wait_with_context("the socket exists", || fs::metadata(socket).ok(), String::new);
    let rows = json_lines(&world.ok(&["members", "--json", "--dir", socket]));
    assert_eq!(rows[0]["id"], node.id);
    let page = &json_lines(&world.ok(&["web", "--json", "--dir", socket]))[0];
    assert!(page["url"].as_str().unwrap().contains("token="), "{page}");
    world
        .run(&["members", "--dir", node.dir()])
        .expect_code(1)
        .expect_stderr(&["no agent runs with", "--control-socket"]);
}
