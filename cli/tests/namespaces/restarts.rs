//! Tests of agent restarts: alone, all together, without DNS, with a duplicate identity, and under
//! mass churn.

use super::{hosts::ip, site::Site};
use crate::common::{Agent, ifrit};
use std::process::Command;

#[test]
#[ignore = "needs root, ip and nft"]
fn agent_restarted_alone_has_no_live_peers() {
    let mut site = Site::joined(4);
    for agent in 0..4 {
        site.stop(agent);
    }
    site.start(0, 0, &[]);
    site.agents[0].wait_for_log("seeds-unreachable");
    site.agents[0].wait_for_live(&site.world, 1);
    for agent in 1..4 {
        assert_eq!(site.agents[0].state_of(&site.agents[agent].id), "remembered");
    }
    for agent in 1..4 {
        site.start(agent, agent, &[]);
    }
    site.wait_all_live();
}

#[test]
#[ignore = "needs root, ip and nft"]
fn members_restart_without_dns() {
    let mut site = Site::joined(3);
    site.stop(2);
    site.lab.break_dns(2);
    site.start(2, 2, &["--seed-addr", "seed-1.example:8301", "--seed-addr", "seed-2.example:8301"]);
    site.wait_all_live();
}

#[test]
#[ignore = "needs root, ip and nft"]
fn all_members_can_leave_and_rejoin_together() {
    let mut site = Site::joined(6);
    for _ in 0..2 {
        for agent in &site.agents {
            site.world.run(&["leave", "--dir", agent.dir()]);
        }
        for agent in &mut site.agents {
            assert_eq!(agent.process.wait(), Some(0));
        }
        for agent in 0..6 {
            site.start(agent, agent, &[]);
        }
        site.wait_all_live();
    }
}

#[test]
#[ignore = "needs root, ip and nft"]
fn duplicate_identity_is_reported_without_removals() {
    let mut site = Site::joined(4);
    site.watch(0);
    let copied =
        Command::new("cp").args(["-a", site.agents[2].dir()]).arg(site.world.path("copy")).status();
    assert!(copied.unwrap().success());

    // The copy needs a host. If that host's agent only stopped, it would rightly be reported down.
    site.world.run(&["leave", "--dir", site.agents[3].dir()]);
    assert_eq!(site.agents[3].process.wait(), Some(0));

    let copy = site.launch(site.lab.on(3, &ifrit()), "copy", &[]).started();
    assert_eq!(copy.id, site.agents[2].id);
    copy.wait_for_log("event=duplicate-identity");
    drop(copy);
    site.start(3, 3, &[]);
    site.wait_all_live();
    assert!(site.failure_events().is_empty(), "{:#?}", site.failure_events());
}

#[test]
#[ignore = "needs root, ip and nft"]
fn newcomers_find_live_members_after_many_have_left() {
    const CROWD: u16 = 18; // more than the number of contacts that the CA hands out
    let mut site = Site::joined(2);
    let invite = site.ca.invite(&site.world, &["--uses", &CROWD.to_string()]);
    let start = |number: u16| {
        let listen = format!("{}:{}", ip(0), 9000 + number);
        let args = ["--join", &invite, "--listen", &listen];
        site.launch(site.lab.on(0, &ifrit()), &format!("crowd{number}"), &args)
    };
    let crowd: Vec<_> = (0..CROWD).map(start).collect();
    let crowd: Vec<_> = crowd.into_iter().map(Agent::started).collect();
    site.agents[0].wait_for_live(&site.world, 2 + usize::from(CROWD));
    drop(crowd);
    site.agents[0].wait_for_live(&site.world, 2);
    for _ in 0..2 {
        site.join(1, &["--listen", &format!("{}:{}", ip(1), 9000 + site.agents.len())]);
    }
    site.wait_all_live();
}

#[test]
#[ignore = "needs root, ip and nft"]
fn agent_waiting_for_ca_handles_sigterm() {
    let mut site = Site::joined(1);
    let invite = site.ca.invite(&site.world, &[]);
    site.ca.stop();
    // Run as PID 1, as in a container: PID 1 receives only the signals for which it has a handler.
    let first = |site: &Site| {
        let mut first = Command::new("unshare");
        first.args(["--pid", "--fork", "--kill-child", "--mount-proc"]).arg(ifrit().get_program());
        site.launch(
            site.lab.on(0, &first),
            "newcomer",
            &["--join", &invite, "--listen", "0.0.0.0:8302"],
        )
    };
    let mut newcomer = first(&site);
    newcomer.wait_for_log("The agent will keep retrying");
    let parent = newcomer.process.child.id();
    let children =
        std::fs::read_to_string(format!("/proc/{parent}/task/{parent}/children")).unwrap();
    crate::common::kill(&["-TERM", children.trim()]);
    newcomer.process.wait();

    let newcomer = first(&site);
    newcomer.wait_for_log("The agent will keep retrying");
    site.serve();
    site.agents.push(newcomer.started());
    site.wait_all_live();
}
