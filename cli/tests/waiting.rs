//! An agent that waits says why.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{Agent, Ca, World, free_port, http::get, wait_for};

/// Waits until both `members` and `/readyz` give the `reason`, and the metrics show the `problem`.
fn expect_reason(world: &World, agent: &Agent, port: u16, reason: &str, problem: &str) {
    wait_for(reason, || {
        get(port, "/readyz").filter(|it| it.status == 503 && it.body.contains(reason))
    });

    let members = world.run(&["members", "--dir", agent.dir()]);
    let output = members.stdout + &members.stderr;
    assert!(output.contains(reason), "{output}");

    let metrics = get(port, "/metrics").unwrap().expect(200).body;
    assert!(
        metrics.contains("ifrit_joined 0")
            && metrics.contains(&format!("ifrit_problem{{kind={problem:?}")),
        "{metrics}"
    );
}

#[test]
fn agent_names_the_ca_for_which_it_waits() {
    let (world, port) = (World::new(), free_port());
    let mut ca = Ca::init(&world, "ca").serve(&world);
    let invite = ca.invite(&world, &[]);
    ca.stop();

    let agent = world.agent("node", &["--join", &invite, "--metrics", &port.to_string()]);
    let reason = format!("cannot reach the CA at 127.0.0.1:{}", ca.port);
    expect_reason(&world, &agent, port, &reason, "ca-unreachable");

    ca.start(&world, &[]);
    wait_for("the agent is ready", || get(port, "/readyz").filter(|it| it.status == 200));
}

#[test]
fn agent_names_the_seed_that_it_cannot_use() {
    let (world, port) = (World::new(), free_port());
    Ca::init(&world, "ca").issue(&world, "node");

    let agent =
        world.agent("node", &["--seed-addr", "[2001:db8::1]:8301", "--metrics", &port.to_string()]);
    expect_reason(&world, &agent, port, "[2001:db8::1]:8301 (no address has", "seeds-unreachable");
}
