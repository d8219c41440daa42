//! Agents stop and start: alone, together, without a name server, twice at the same time, and in crowds.

use super::{hosts::ip, site::Site};
use crate::common::{Agent, ifrit};
use std::process::Command;

#[test]
fn an_agent_that_restarts_alone_sees_nobody_as_live() {
    let Some(mut site) = Site::joined(4) else { return };
    (0..4).for_each(|agent| site.stop(agent));
    site.start(0, 0, &[]);
    site.agents[0].says("seeds-unreachable");
    site.agents[0].sees_live(&site.world, 1);
    (1..4).for_each(|agent| {
        assert_eq!(site.agents[0].state_of(&site.world, &site.agents[agent].id), "remembered")
    });
    (1..4).for_each(|agent| site.start(agent, agent, &[]));
    site.all_live();
}

#[test]
fn members_restart_without_a_name_server() {
    let Some(mut site) = Site::joined(3) else { return };
    site.stop(2);
    site.lab.lose_names(2);
    site.start(2, 2, &["--seed-addr", "seed-1.example:8301", "--seed-addr", "seed-2.example:8301"]);
    site.all_live();
}

#[test]
fn all_members_can_leave_and_return_at_once() {
    let Some(mut site) = Site::joined(6) else { return };
    for _ in 0..2 {
        site.agents.iter().for_each(|agent| drop(site.world.run(&["leave", "--dir", agent.dir()])));
        site.agents.iter_mut().for_each(|agent| assert_eq!(agent.process.wait(), Some(0)));
        (0..6).for_each(|agent| site.start(agent, agent, &[]));
        site.all_live();
    }
}

#[test]
fn a_copied_identity_is_reported_and_harms_nobody() {
    let Some(mut site) = Site::joined(4) else { return };
    site.watch(0);
    let copied = Command::new("cp").args(["-a", site.agents[2].dir()]).arg(site.world.path("copy")).status();
    assert!(copied.unwrap().success());
    site.stop(3);
    let copy = site.launch(site.lab.on(3, &ifrit()), "copy", &[]).started();
    assert_eq!(copy.id, site.agents[2].id);
    copy.says("identity-in-use");
    drop(copy);
    site.start(3, 3, &[]);
    site.all_live();
    assert!(site.out().is_empty(), "{:#?}", site.out());
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn newcomers_find_live_members_after_many_have_left() {
    const CROWD: u16 = 18; // more than the CA names to a newcomer
    let Some(mut site) = Site::joined(2) else { return };
    let invite = site.ca.invite(&site.world, &["--uses", &CROWD.to_string()]);
    let start = |number: u16| {
        let listen = format!("{}:{}", ip(0), 9000 + number);
        let args = ["--join", &invite, "--listen", &listen];
        site.launch(site.lab.on(0, &ifrit()), &format!("crowd{number}"), &args)
    };
    let crowd: Vec<_> = (0..CROWD).map(start).collect();
    let crowd: Vec<_> = crowd.into_iter().map(Agent::started).collect();
    site.agents[0].sees_live(&site.world, 2 + usize::from(CROWD));
    drop(crowd);
    site.agents[0].sees_live(&site.world, 2);
    for _ in 0..2 {
        site.join(1, &["--listen", &format!("{}:{}", ip(1), 9000 + site.agents.len())]);
    }
    site.all_live();
}

#[test]
fn a_newcomer_waits_for_the_ca_and_can_be_stopped() {
    let Some(mut site) = Site::joined(1) else { return };
    let invite = site.ca.invite(&site.world, &[]);
    site.ca.stop();
    // The first process of a container gets only signals that it handles.
    let first = |site: &Site| {
        let mut first = Command::new("unshare");
        first.args(["--pid", "--fork", "--kill-child", "--mount-proc"]).arg(ifrit().get_program());
        site.launch(site.lab.on(0, &first), "newcomer", &["--join", &invite, "--listen", "0.0.0.0:8302"])
    };
    let mut newcomer = first(&site);
    newcomer.says("The agent keeps trying");
    let parent = newcomer.process.child.id();
    let children = std::fs::read_to_string(format!("/proc/{parent}/task/{parent}/children")).unwrap();
    assert!(Command::new("kill").args(["-TERM", children.trim()]).status().unwrap().success());
    newcomer.process.wait();

    let newcomer = first(&site);
    newcomer.says("The agent keeps trying");
    site.serve();
    site.agents.push(newcomer.started());
    site.all_live();
}
