//! Tests of the supervisor: peers learn immediately how an agent exited (R21), and scripts see a
//! single process.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{Agent, Ca, World, free_port, wait_for, wait_with_context};
use serde_json::Value;
use std::{fs, path::Path};

/// Returns the PID of the agent itself rather than of its supervisor.
fn agent_pid(agent: &Agent) -> String {
    fs::read_to_string(agent.dir.join("lock")).unwrap().trim().to_owned()
}

/// A supervised agent that is repeatedly restarted on the same port.
struct Victim {
    listen: String,
    seed: String,
}

impl Victim {
    /// Starts the agent and waits until it has signed wills addressed to two peers.
    fn start(&self, world: &World) -> Agent {
        self.start_with(world, "--supervisor")
    }

    fn start_with(&self, world: &World, flag: &str) -> Agent {
        let args = [flag, "--listen", &self.listen, "--seed-addr", &self.seed];
        let agent = world.agent("victim", &args).started();
        let pid = agent_pid(&agent);
        let is_ready = || {
            let wills: Value =
                serde_json::from_slice(&fs::read(agent.dir.join("wills")).ok()?).ok()?;
            let contacts = wills["to"].as_array()?.len();
            (wills["pid"].as_u64() == pid.parse().ok() && contacts == 2).then_some(())
        };
        wait_with_context("the agent has signed its wills", is_ready, || {
            agent.process.output().concat()
        });
        agent
    }
}

fn assert_down_with_cause(world: &World, observer: &Agent, id: &str, cause: &str) {
    let find_row = || {
        observer
            .query(world, "members", &[])
            .into_iter()
            .find(|row| row["id"] == id && row["cause"] == cause)
    };
    let row = wait_with_context(cause, find_row, || observer.process.output().concat());
    assert_eq!(row["state"], "down");
    let explanation = observer.query(world, "explain", &[id]);
    assert_eq!(explanation[0]["history"].as_array().unwrap().last().unwrap()["detail"], cause);
    assert!(
        explanation[0]["accusations"].as_array().unwrap().is_empty(),
        "no accusation should be needed"
    );
}

#[test]
fn r21_supervisor_reports_cause_and_forwards_exit_code() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    for name in ["a", "b", "victim"] {
        ca.issue(&world, name);
    }
    let a = world.agent("a", &[]).started();
    let b = world.agent("b", &["--seed-addr", &a.addr]).started();
    a.wait_for_live(&world, 2);
    let victim = Victim { listen: format!("127.0.0.1:{}", free_port()), seed: a.addr.clone() };

    for (signal, code, cause) in
        [("-KILL", 137, "killed by signal 9"), ("-ABRT", 134, "killed by signal 6")]
    {
        let mut agent = victim.start(&world);
        a.wait_for_state(&world, &agent.id, "live");
        crate::common::kill(&[signal, &agent_pid(&agent)]);
        assert_eq!(agent.process.wait(), Some(code));
        for other in [&a, &b] {
            assert_down_with_cause(&world, other, &agent.id, cause);
        }
    }

    let mut agent = victim.start(&world);
    a.wait_for_state(&world, &agent.id, "live");
    let process = format!("/proc/{}", agent_pid(&agent));
    agent.process.kill();
    assert_down_with_cause(&world, &a, &agent.id, "killed by signal 9");
    wait_for("the orphaned agent exits", || (!Path::new(&process).exists()).then_some(()));

    let mut agent = victim.start(&world);
    a.wait_for_state(&world, &agent.id, "live");
    let mut second = world.agent("victim", &["--supervisor"]);
    second.process.expect_failure(1, &["in use"]);
    agent.process.signal("-USR2");
    assert_eq!(agent.process.wait(), Some(0));
    assert_eq!(a.state_of(&agent.id), "live", "neither exit should publish a will");
}

#[test]
fn r21_hook_sends_a_will_only_after_a_crash() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    for name in ["a", "b", "victim"] {
        ca.issue(&world, name);
    }
    let a = world.agent("a", &[]).started();
    let _b = world.agent("b", &["--seed-addr", &a.addr]).started();
    a.wait_for_live(&world, 2);
    let victim = Victim { listen: format!("127.0.0.1:{}", free_port()), seed: a.addr.clone() };

    let hook = |agent: &Agent, variables: &[(&str, &str)]| {
        let mut command = crate::common::ifrit();
        command.args(["will", "--json", "--dir", agent.dir()]).envs(variables.iter().copied());
        let output = command.output().unwrap();
        output
            .status
            .success()
            .then(|| serde_json::from_slice::<Value>(&output.stdout).unwrap()["sent"] == true)
    };
    let killed = [("SERVICE_RESULT", "signal"), ("EXIT_STATUS", "KILL")];

    let mut agent = victim.start_with(&world, "--supervisor=false");
    assert_eq!(hook(&agent, &killed), None, "the member is running");
    agent.process.signal("-USR2");
    assert_eq!(agent.process.wait(), Some(0));
    assert_eq!([hook(&agent, &[]), hook(&agent, &killed)], [Some(false); 2]);

    let mut agent = victim.start_with(&world, "--supervisor=false");
    a.wait_for_state(&world, &agent.id, "live");
    agent.process.kill();
    assert_eq!(hook(&agent, &[("SERVICE_RESULT", "success")]), Some(false));
    assert_eq!(hook(&agent, &killed), Some(true));
    assert_down_with_cause(&world, &a, &agent.id, "killed by signal 9");

    world.run(&["will", "--dir", &ca.dir]).expect_code(2);
}

#[test]
fn signal_to_agent_and_supervisor_is_handled_once() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    ca.issue(&world, "a");
    let mut agent = world.agent("a", &["--supervisor", "--leave-on-stop"]).started();
    let both = [agent_pid(&agent), agent.process.child.id().to_string()];
    crate::common::kill(&["-TERM", &both[0], &both[1]]);
    assert_eq!(agent.process.wait(), Some(0));
    assert_eq!(agent.process.lines().last().unwrap()["agent"], "left");
}
