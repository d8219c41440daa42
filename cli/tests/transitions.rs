//! Instances during restarts, shutdowns, reloads and deploys. `benches/transitions.rs` adds
//! proxies.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::{
    common::{
        Agent, Ca, TIMEOUT, World, free_port,
        http::{App, connect, get},
        wait_for,
    },
    services::Site,
};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::{fs, net::TcpListener, time::Instant};

/// Returns a site whose patience outlasts a restart on a busy machine.
fn patient_site(backends: usize) -> Site {
    let world = World::new();
    let dir = world.path("ca").to_str().unwrap().to_owned();
    world.ok(&["ca", "init", "--dir", &dir, "--members", "8", "--patience", "30s"]);
    Site::with_ca(Ca { dir, port: free_port(), process: None }.serve(&world), world, backends)
}

fn own_health(agent: &Agent) -> Value {
    agent.api("GET agent/services", "").json()[0]["health"].clone()
}

fn index(site: &Site) -> String {
    site.consul("health/service/web").header("x-consul-index").unwrap().to_owned()
}

fn restart(world: &World, agent: &mut Agent, signal: &str) {
    agent.process.signal(signal);
    agent.process.wait();
    let name = agent.dir.file_name().unwrap().to_str().unwrap();
    *agent = world.agent(name, &["--listen", &agent.addr]).started();
}

#[test]
fn restart_and_reload_keep_an_instance_listed_until_there_is_a_result() {
    let site = patient_site(0);
    let mut agent = site.ca.admit_with(&site.world, "node", &["--role", "*"], &["--supervisor"]);
    // A check of this listener has no result.
    let (app, mute) = (App::start(), TcpListener::bind("127.0.0.1:0").unwrap());
    let mute = mute.local_addr().unwrap().port();
    // The second service shows when the reader has the change.
    let configure = |port: u16, checked: u16, marker: u16| {
        let check = format!("{{ http = 'http://localhost:{checked}', timeout = '1h' }}");
        let text = format!(
            "service = [{{ name = 'web', port = {port}, check = {check} }}, {{ name = 'marker', port = {marker} }}]"
        );
        fs::write(site.world.path("node/ifrit.toml"), text).unwrap();
    };
    configure(80, app.port, 1);
    agent.process.signal("-HUP");
    site.front.wait_for_ports("web", &[80]);
    let before = index(&site);
    for (marker, port, is_restart) in
        [(2, 80, false), (3, 80, true), (4, 81, false), (5, 82, false), (7, 81, true)]
    {
        configure(port, mute, marker);
        if is_restart {
            restart(&site.world, &mut agent, "-USR2")
        } else {
            agent.process.signal("-HUP")
        }
        site.front.wait_for_ports("marker", &[marker]);
        assert_eq!(index(&site), before, "step {marker}");
        assert!(agent.api("GET agent/services", "").body.matches("pending").count() <= 1);
    }
    // The new port fails. Obsolete ports are removed oldest first, so the marker's goes last.
    configure(81, free_port(), 6);
    agent.process.signal("-HUP");
    let own = || agent.api("GET agent/services", "");
    wait_for("the new port has failed", || {
        (own().body.contains("critical") && own().json()[3].is_null()).then_some(())
    });
    assert!(own().body.contains(r#""port":80"#) && index(&site) == before);
    configure(81, app.port, 6);
    agent.process.signal("-HUP");
    site.front.wait_for_ports("web", &[81]);
    wait_for("the old ports are removed", || {
        agent.api("GET agent/services", "").json()[2].is_null().then_some(())
    });
}

#[test]
fn ttl_results_survive_a_crash_but_not_a_reboot() {
    let site = Site::new(0);
    let mut agent = site.ca.admit(&site.world, "node", &["--role", "web"]);
    agent.api("PUT agent/services/web", r#"{"port":80,"check":{"ttl":"1h"}}"#).expect(200);
    assert_eq!(own_health(&agent), "pending");
    for (is_passing, health) in [(true, "passing"), (false, "critical"), (true, "passing")] {
        agent
            .api("PUT agent/services/web:80/check", &json!({ "passing": is_passing }).to_string())
            .expect(204);
        restart(&site.world, &mut agent, "-KILL");
        assert_eq!(own_health(&agent), health);
    }
    agent.api("PUT agent/services/web", r#"{"port":80,"check":{"ttl":"1s"}}"#).expect(200);
    wait_for("the TTL expires", || (own_health(&agent) == "critical").then_some(()));
    agent.api("PUT agent/services/web", r#"{"port":80,"check":{"ttl":"1h"}}"#).expect(200);
    restart(&site.world, &mut agent, "-USR2");
    assert_eq!(own_health(&agent), "critical");
    agent.process.kill();
    let file = agent.dir.join("services.json");
    let mut saved: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    saved["boot"] = "another".into();
    fs::write(file, saved.to_string()).unwrap();
    assert_eq!(own_health(&site.world.agent("node", &[]).started()), "pending");
}

#[test]
fn sigterm_withdraws_instances_and_drains_before_leaving() {
    let site = Site::new(0);
    let mut agent =
        site.ca.admit_with(&site.world, "node", &["--role", "web"], &["--drain-time=1h"]);
    agent.api("PUT agent/services/web", r#"{"port":80}"#).expect(200);
    site.front.wait_for_ports("web", &[80]);
    agent.process.signal("-TERM");
    site.front.wait_for_ports("web", &[]);
    agent.api("PUT agent/services/web", r#"{"port":81}"#).expect(200);
    agent.wait_for_ports("web", &[]);
    // An earlier signal would count as a duplicate.
    crate::common::pause(std::time::Duration::from_millis(400));
    agent.process.signal("-TERM");
    assert_eq!(agent.process.wait(), Some(0));
    site.front.wait_for_state(&site.world, &agent.id, "left");
    let _agent = site.world.agent("node", &[]).started();
    site.front.wait_for_ports("web", &[81]);
}

#[test]
fn reports_and_deregistrations_affect_only_their_own_instance() {
    let site = Site::new(0);
    let agent = site.ca.admit(&site.world, "node", &["--role", "web"]);
    let report = |port: u16, is_passing: bool| {
        agent
            .api(
                "PUT agent/services/web",
                &json!({ "port": port, "check": { "ttl": "1h" } }).to_string(),
            )
            .expect(200);
        agent
            .api(
                &format!("PUT agent/services/web:{port}/check"),
                &json!({ "passing": is_passing }).to_string(),
            )
            .expect(204);
    };
    for (port, is_passing, listed) in
        [(82, true, 82), (81, true, 81), (81, false, 82), (81, true, 81)]
    {
        report(port, is_passing);
        site.front.wait_for_ports("web", &[listed]);
    }
    agent.wait_for_ports("web", &[81]);
    assert!(site.world.ok(&["services", "--dir", agent.dir()]).contains("not listed: web:82"));
    agent.api("DELETE agent/services/web", "").expect_error(409, "web:82");
    agent.api("DELETE agent/services/web:82", "").expect(200);
    // Failed processes that never deregister do not use up the agent's slots.
    (100..120).for_each(|port| report(port, false));
    assert_eq!(agent.api("GET agent/services", "").json()[0]["registration"]["port"], 81);
    agent.wait_for_ports("web", &[81]);
}

#[test]
fn reload_with_a_check_of_another_host_keeps_the_previous_registration() {
    let site = Site::new(0);
    let agent = site.ca.admit(&site.world, "node", &["--role", "*"]);
    for (check, marker) in [("", 1), (", check = { tcp = '203.0.113.1:80' }", 2)] {
        let text = format!(
            "service = [{{ name = 'web', port = 80{check} }}, {{ name = 'marker', port = {marker} }}]"
        );
        fs::write(agent.dir.join("ifrit.toml"), text).unwrap();
        agent.process.signal("-HUP");
        agent.wait_for_ports("marker", &[marker]);
    }
    assert!(!agent.api("GET agent/services", "").body.contains("203.0.113.1"));
    agent.wait_for_log("service web: check.tcp: 203.0.113.1 is not on loopback");
}

#[test]
fn member_that_stays_down_is_hidden_until_it_returns() {
    let mut site = Site::new(1);
    let (reader, ports) =
        (site.ca.admit_with(&site.world, "reader", &[], &["--hide-after=500ms"]), site.ports());
    let count = |call: &str| reader.api(call, "").json().as_array().unwrap().len();
    reader.wait_for_ports("web", &ports);
    site.backends[0].1.process.kill();
    wait_for("the member is hidden", || {
        (["GET members", "GET prometheus/targets"].map(count) == [2, 0]).then_some(())
    });
    assert_eq!(["GET members?all=true", "GET members?state=down"].map(count), [3, 1]);
    let metrics = reader.query(&site.world, "metrics", &[]);
    let down = metrics.into_iter().find(|it| it.to_string().contains(r#""down""#));
    assert_eq!(down.unwrap()["value"], 0.0);
    let _agent = site.world.agent("web-0", &[]).started();
    reader.wait_for_ports("web", &ports);
    assert_eq!(["GET members", "GET prometheus/targets"].map(count), [3, 1]);
}

/// Changes a role of `node`, and hands the result to the front agent.
fn change_role(site: &Site, flag: &str, role: &str) {
    let list = site.world.path("list.pem").to_str().unwrap().to_owned();
    site.world.ok(&["ca", "roles", "--dir", &site.ca.dir, "node", flag, role]);
    site.world.ok(&["ca", "revocations", "--dir", &site.ca.dir, "--out", &list]);
    site.world.ok(&["revocations", "--dir", site.front.dir(), "--import", &list]);
}

#[test]
fn role_of_a_down_member_can_be_withdrawn() {
    let site = Site::new(0);
    // Without any link, the front agent would list the instance as stale.
    let _bystander = site.ca.admit(&site.world, "bystander", &[]);
    let mut agent = site.ca.admit(&site.world, "node", &["--name", "node", "--role", "web"]);
    agent.api("PUT agent/services/web", r#"{"port":80}"#).expect(200);
    site.front.wait_for_ports("web", &[80]);
    agent.process.kill();
    site.front.wait_for_ports("web", &[]);
    let is_listed = || site.front.api("GET services/web?all=true", "").json() != json!([]);
    assert!(is_listed());
    change_role(&site, "--remove", "web");
    wait_for("the instance is gone", || (!is_listed()).then_some(()));
}

#[test]
fn registrations_and_maintenance_survive_a_restart_without_the_role() {
    let site = Site::new(0);
    let mut agent =
        site.ca.admit(&site.world, "node", &["--name", "node", "--role", "web", "--role", "db"]);
    let settings = "drain_time = '0s'\nservice = [{ name = 'db', port = 81 }]";
    fs::write(agent.dir.join("ifrit.toml"), settings).unwrap();
    agent.process.signal("-HUP");
    agent.api("PUT agent/services/web", r#"{"port":80}"#).expect(200);
    site.front.wait_for_ports("db", &[81]);
    site.world.ok(&["maintenance", "--dir", agent.dir(), "db", "on"]);
    change_role(&site, "--remove", "db");
    change_role(&site, "--remove", "web");
    agent.wait_for_ports("web", &[]);
    restart(&site.world, &mut agent, "-TERM");
    change_role(&site, "--add", "db");
    change_role(&site, "--add", "web");
    site.front.wait_for_ports("web", &[80]);
    let health = wait_for("db is offered again", || {
        agent.api("GET agent/services", "").json()[1]["health"].as_str().map(str::to_owned)
    });
    assert_eq!(health, "maintenance");
}

#[test]
fn providers_survive_a_restart_before_the_first_lookup() {
    let mut site = Site::new(1);
    site.front.process.signal("-USR2");
    site.front.process.wait();
    site.backends[0].1.process.kill();
    // Without its only peer, the agent cannot complete its catalog.
    let mut front = site.world.agent("front", &[]).started();
    front.process.signal("-USR2");
    front.process.wait();
    let saved = fs::read_to_string(front.dir.join("services.json")).unwrap();
    assert_eq!(
        serde_json::from_str::<Value>(&saved).unwrap()["providers"].as_array().unwrap().len(),
        1
    );
}

#[test]
fn readyz_fails_until_lookups_work() {
    let mut site = patient_site(1);
    site.front.process.signal("-USR2");
    site.front.process.wait();
    let peer = site.ca.admit(&site.world, "peer", &[]);
    peer.wait_for_ports("web", &site.ports());
    site.world.ok(&["leave", "--dir", site.backends[0].1.dir()]);
    site.backends[0].1.process.wait();
    // The agent joins through the peer, and then waits for the provider.
    let port = free_port();
    let front = site.world.agent("front", &["--metrics", &port.to_string()]).started();
    let readyz = || get(port, "/readyz").unwrap();
    wait_for("the agent has joined", || readyz().body.contains("complete view").then_some(()));
    assert_eq!([readyz().status, front.api("GET services/web", "").status], [503, 503]);
    let _provider = site.world.agent("web-0", &[]).started();
    wait_for("the agent is ready", || (readyz().status == 200).then_some(()));
    front.api("GET services/web", "").expect(200);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn restarted_agent_stops_waiting_for_a_provider_that_does_not_return() {
    let mut site = Site::new(1);
    let peer = site.ca.admit(&site.world, "peer", &[]);
    peer.wait_for_ports("web", &site.ports());

    site.front.process.signal("-USR2");
    site.front.process.wait();
    site.world.ok(&["leave", "--dir", site.backends[0].1.dir()]);
    site.backends[0].1.process.wait();

    let front = site.world.agent("front", &[]).started();
    wait_for("lookups work", || (front.api("GET services/web", "").status == 200).then_some(()));
}

#[test]
fn sigterm_during_a_restart_withdraws_instances_and_leaves() {
    let mut site = patient_site(1);
    let (_app, mut agent) = site.backends.remove(0);
    agent.process.signal("-USR2");
    agent.process.wait();
    // The agent opens its listeners after it has installed its signal handlers, and before it
    // starts the member.
    let port = free_port();
    let args = ["--listen", &agent.addr, "--drain-time=0s", "--metrics", &port.to_string()];
    let mut next = site.world.agent("web-0", &args);
    let deadline = Instant::now() + TIMEOUT;
    while connect(port).is_none() {
        assert!(Instant::now() < deadline, "{:?}", next.process.output());
    }
    kill_process(Pid::from_child(&next.process.child), Signal::TERM).unwrap();
    assert_eq!(next.process.wait(), Some(0));
    site.front.wait_for_state(&site.world, &agent.id, "left");
    site.front.wait_for_ports("web", &[]);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn dead_host_stays_a_prometheus_target_when_the_reader_restarts() {
    let mut site = Site::new(3);
    let id = site.backends[0].1.id.clone();
    site.backends[0].1.process.kill();
    site.front.wait_for_ports("web", &site.ports()[1..]);
    restart(&site.world, &mut site.front, "-USR2");
    site.front.wait_for_state(&site.world, &id, "down");
    wait_for("the dead host is a target", || {
        site.front.api("GET prometheus/targets", "").body.contains(&id).then_some(())
    });
}

#[test]
fn report_by_name_reaches_the_new_port_after_a_reload() {
    let site = Site::new(0);
    let agent = site.ca.admit(&site.world, "node", &["--role", "web"]);
    for port in [80, 81] {
        let text =
            format!("service = [{{ name = 'web', port = {port}, check = {{ ttl = '1h' }} }}]");
        fs::write(agent.dir.join("ifrit.toml"), text).unwrap();
        agent.process.signal("-HUP");
        wait_for("the port is registered", || {
            agent.api("GET agent/services", "").body.contains("pending").then_some(())
        });
        agent.api("PUT agent/services/web/check", r#"{"passing":true}"#).expect(204);
        site.front.wait_for_ports("web", &[port]);
    }
}

/// Returns an agent that offers a service, and holds a broadcast for an application that will
/// listen on `port`.
fn agent_with_queued_broadcast(site: &Site, port: u16) -> Agent {
    let args =
        ["--app-concurrency=64", "--app", &format!("http://127.0.0.1:{port}"), "--drain-time=0s"];
    let agent = site.ca.admit_with(&site.world, "node", &["--role", "web"], &args);
    agent.api("PUT agent/services/web", r#"{"port":80}"#).expect(200);
    site.front.wait_for_ports("web", &[80]);

    site.front.api("POST broadcast", "queued").expect(200);
    agent.wait_for_log("failed to deliver");
    agent
}

#[test]
fn queued_broadcast_survives_a_restart() {
    let (site, port) = (patient_site(0), free_port());
    let mut agent = agent_with_queued_broadcast(&site, port);
    agent.process.signal("-USR2");
    agent.process.wait();

    let app = App::start_at(port);
    let _agent = site.world.agent("node", &["--app-concurrency=64", "--app", &app.url()]).started();
    let (_, body) = wait_for("the broadcast arrives", || app.received().pop());
    assert_eq!(body, "queued");
}

#[test]
fn sigterm_while_a_restart_drains_withdraws_instances_and_leaves() {
    let site = patient_site(0);
    let mut agent = agent_with_queued_broadcast(&site, free_port());
    agent.process.signal("-USR2");
    wait_for("the agent stops", || (!agent.dir.join("control.sock").exists()).then_some(()));

    agent.process.signal("-TERM");
    assert_eq!(agent.process.wait(), Some(0));
    site.front.wait_for_state(&site.world, &agent.id, "left");
    site.front.wait_for_ports("web", &[]);
}
