//! Tests of member addresses: multiple addresses, address changes, containers and firewalls.

use super::{
    hosts::{Faults, HUB, ip},
    site::Site,
};
use crate::common::{Process, ifrit, wait_with_context};
use serde_json::{Value, json};
use std::{net::Ipv4Addr, process::Command};

/// Address that Docker assigns to the first container on each host.
const INNER: Ipv4Addr = Ipv4Addr::new(172, 17, 0, 2);

fn spare_ip(host: usize) -> Ipv4Addr {
    ip(host + 100)
}

/// Returns the address of agent `subject` in the view of agent `observer`.
fn known_addr(site: &Site, observer: usize, subject: usize) -> String {
    let members = site.agents[observer].query(&site.world, "members", &[]);
    let found = members.iter().find(|member| member["id"] == site.agents[subject].id.as_str());
    found.map(|member| member["addrs"][0].as_str().unwrap().to_owned()).unwrap_or_default()
}

fn wait_for_addr(site: &Site, subject: usize, addr: &str) {
    for observer in 0..site.agents.len() {
        wait_with_context(
            &format!("agent {observer} knows that agent {subject} is at {addr}"),
            || (known_addr(site, observer, subject) == addr).then_some(()),
            || known_addr(site, observer, subject),
        );
    }
}

#[test]
#[ignore = "needs root, ip and nft"]
fn multihomed_host_can_change_advertised_address() {
    let mut site = Site::new(4);
    site.lab.add_addr(3, spare_ip(3));
    site.join(3, &["--advertise", &format!("{}:8301", spare_ip(3))]);
    for host in 0..3 {
        site.join(host, &[]);
    }
    site.wait_all_live();

    // Change the address of host 1, which runs agent 2.
    site.watch(0);
    let (old, new) = (ip(1), spare_ip(1));
    site.lab.remove_addr(1, old);
    site.lab.add_addr(1, new);
    wait_for_addr(&site, 2, &format!("{new}:8301"));
    site.wait_all_live();
    assert!(site.failure_events().is_empty(), "{:#?}", site.failure_events());
}

#[test]
#[ignore = "needs root, ip and nft"]
fn members_can_swap_addresses_and_clusters_do_not_mix() {
    let mut site = Site::joined(4);
    let mut other = Site::joined(1);
    other.stop(0);
    for agent in 2..4 {
        site.stop(agent);
    }
    // Start a member of another cluster at agent 2's former address.
    other.start_with(site.lab.on(2, &ifrit()), 0, &["--seed-addr", &format!("{}:8301", ip(0))]);
    site.agents[0].wait_for_log(&format!("incoming handshake failed addr={}", ip(2)));
    site.start(2, 3, &[]);
    assert_eq!(other.agents[0].query(&other.world, "members", &[]).len(), 1);
    other.stop(0);
    site.start(3, 2, &[]);
    site.wait_all_live();
    wait_for_addr(&site, 2, &format!("{}:8301", ip(3)));
    wait_for_addr(&site, 3, &format!("{}:8301", ip(2)));
}

#[test]
#[ignore = "needs root, ip and nft"]
fn shared_container_address_triggers_advertise_hint() {
    let mut site = Site::new(3);
    let containers: Vec<_> = (0..3).map(|host| site.lab.container(host, INNER)).collect();
    for container in &containers {
        site.join_with(container.on(&ifrit()), &[]);
    }
    for agent in &site.agents {
        agent.wait_for_log("--advertise");
    }
    for agent in &site.agents[1..] {
        let output = agent.process.output();
        assert!(!output[1].contains("joined"), "{output:#?}");
    }
    for (host, container) in containers.iter().enumerate() {
        site.stop(host);
        site.start_with(
            container.on(&ifrit()),
            host,
            &["--advertise", &format!("{}:8301", ip(host))],
        );
    }
    site.wait_all_live();
}

#[test]
#[ignore = "needs root, ip and nft"]
fn replaced_container_rejoins_despite_stale_kernel_state() {
    let mut site = Site::joined(3);
    let advertise = ["--advertise", &format!("{}:8301", ip(0))];
    site.stop(0);
    let old = site.lab.container(0, INNER);
    site.start_with(old.on(&ifrit()), 0, &advertise);
    site.wait_all_live();
    // A killed agent does not close its links, so its peers keep using the old address.
    site.agents[0].process.kill();
    drop(old);
    let new = site.lab.container(0, Ipv4Addr::new(172, 17, 0, 3));
    site.start_with(new.on(&ifrit()), 0, &advertise);
    site.wait_all_live();
}

#[test]
#[ignore = "needs root, ip and nft"]
fn firewalled_members_are_reachable_over_outbound_links() {
    const HOSTS: usize = 5;
    let firewalled = 3..HOSTS;
    let mut site = Site::new(HOSTS);
    for host in firewalled.clone() {
        site.lab.set(host, &Faults { firewall: true, ..Faults::default() });
    }
    for host in 0..HOSTS {
        site.join(host, &[]);
    }
    site.wait_all_live();
    site.watch(0);
    for host in firewalled.clone() {
        site.agents[host].wait_for_log("the CA cannot reach this member");
    }
    for (from, to) in (0..HOSTS)
        .flat_map(|from| firewalled.clone().map(move |to| (from, to)))
        .filter(|(from, to)| from != to)
    {
        let reply = site.agents[from].query(
            &site.world,
            "ping",
            &[&site.agents[to].id, "--count=1", "--timeout=10s"],
        );
        assert!(reply[0]["rtt_ms"].is_number(), "{from} to {to}: {reply:#?}");
    }
    assert!(firewalled.clone().all(|host| site.lab.dropped(host) > 0));
    assert!(site.failure_events().is_empty(), "{:#?}", site.failure_events());
}

#[test]
#[ignore = "needs root, ip and nft"]
fn partially_isolated_host_does_not_affect_peers() {
    const ISOLATED: usize = 5;
    let mut site = Site::joined(ISOLATED + 1);
    site.watch(1);
    let isolated_id = site.agents[ISOLATED].id.clone();
    site.lab.set(ISOLATED, &Faults { drop_from: (1..ISOLATED).collect(), ..Faults::default() });
    for host in 1..ISOLATED {
        site.lab.set(host, &Faults { drop_from: vec![ISOLATED], ..Faults::default() });
    }
    // Each side accuses the other, and the rebuttals travel via host 0.
    for is_accuser in [false, true] {
        site.wait_for_event("the isolated host is both accused and accuser", |_, event| {
            let evidence = &event["evidence"];
            let member = &evidence[if is_accuser { "accuser" } else { "accused" }];
            event["event"] == "accused" && *member == *isolated_id
        });
    }
    site.agents[ISOLATED].wait_for_log("accused-myself");
    for host in 0..=ISOLATED {
        site.lab.set(host, &Faults::default());
    }
    site.wait_all_live();
    let mut out = site.failure_events();
    out.retain(|(_, event)| event["member"] != *isolated_id);
    assert!(out.is_empty(), "{out:#?}");
}

/// MySQL bans other addresses after 100 connections without a login.
#[test]
#[ignore = "needs root, ip and nft"]
fn tcp_check_connects_from_loopback() {
    let site = Site::new(1);
    site.lab.filter(0, "tcp dport 8390 ip saddr != 127.0.0.1 drop");
    let invite = site.ca.invite(&site.world, &["--role", "db"]);
    let args = ["--join", &invite, "--metrics", "0.0.0.0:8390"];
    let agent = site.launch(site.lab.on(0, &ifrit()), "db", &args).started();
    agent.api("PUT agent/services/db", r#"{"port":8390,"check":{"tcp":8390}}"#).expect(200);
    agent.wait_for_ports("db", &[8390]);
}

#[test]
#[ignore = "needs root, ip and nft"]
fn instance_of_a_member_without_links_stops_passing_until_its_values_arrive() {
    let mut site = Site::joined(3);
    let id = site.agents[2].id.clone();
    site.world.ok(&["ca", "roles", "--dir", &site.ca.dir, &id, "--add", "db"]);
    let register = |site: &Site, port: u16| {
        site.agents[2].api("PUT agent/services/db", &format!(r#"{{"port":{port}}}"#)).status
    };
    wait_with_context(
        "the role arrives",
        || (register(&site, 1) == 200).then_some(()),
        String::new,
    );
    site.agents[0].wait_for_ports("db", &[1]);

    // Probes pass, but the padded packets of a handshake do not.
    site.lab.filter(2, "udp length > 1000 drop");
    for agent in 0..2 {
        site.stop(agent);
        site.start(agent, agent, &[]);
        site.agents[agent].wait_for_ports("db", &[1]);
    }
    assert_eq!(register(&site, 2), 200);
    site.agents[0].wait_for_ports("db", &[]);
    assert_eq!(site.agents[0].api("GET services/db?all=true", "").json()[0]["health"], "unknown");

    site.lab.filter(2, "");
    site.agents[0].wait_for_ports("db", &[2]);
}

fn run_on(site: &Site, host: usize, script: &str) {
    let status = site.lab.on(host, Command::new("sh").args(["-ec", script])).status().unwrap();
    assert!(status.success(), "{script}");
}

fn own_addrs(site: &Site, agent: usize) -> Value {
    let members = site.agents[agent].query(&site.world, "members", &[]);
    members.iter().find(|member| member["me"] == true).unwrap()["addrs"].clone()
}

#[test]
#[ignore = "needs root, ip and nft"]
fn peer_on_a_second_network_displaces_no_address() {
    let mut site = Site::new(4);
    for host in 0..4 {
        run_on(&site, host, &format!("ip addr add 10.1.0.{}/24 dev eth0", host + 1));
    }
    site.join(0, &[]);
    site.join(1, &["--advertise", "10.77.0.2:8301"]);
    site.join(2, &[]);
    site.wait_all_live();

    // This peer makes the others use their second addresses.
    site.join(3, &["--advertise", "10.1.0.4:8301"]);
    site.agents[0].wait_for_log("now advertising");

    assert_eq!(own_addrs(&site, 0), json!(["10.77.0.1:8301", "10.1.0.1:8301"]));
    assert_eq!(own_addrs(&site, 1), json!(["10.77.0.2:8301"]));
}

#[test]
#[ignore = "needs root, ip and nft"]
fn peers_outrank_the_probe_of_the_ca() {
    let mut site = Site::new(3);
    site.join(0, &[]);

    // Only peers reach the second agent.
    site.lab.filter(1, &format!("ip saddr {HUB} udp dport 8301 drop"));
    site.join(1, &[]);

    // Only the CA reaches the third.
    site.lab.add_addr(2, spare_ip(2));
    site.lab.filter(2, &format!("ip saddr != {HUB} ip daddr {} drop", spare_ip(2)));
    site.join(2, &["--advertise", &format!("{}:8301", spare_ip(2))]);

    site.agents[2].wait_for_log("event=address-unused");
    let members = site.world.ok(&["members", "--dir", site.agents[1].dir()]);
    assert!(!members.contains("--advertise"), "{members}");
}

#[test]
#[ignore = "needs root, ip and nft"]
fn hosts_without_ipv4_need_no_settings() {
    let site = Site::new(2);
    let _agents = [0, 1].map(|host| {
        run_on(
            &site,
            host,
            &format!("ip -4 addr flush dev eth0; ip addr add fd77::{}/64 dev eth0 nodad", host + 1),
        );
        let name = format!("agent{host}");
        site.ca.issue(&site.world, &name);

        let mut agent = ifrit();
        agent.args(["agent", "--seed-addr", "[fd77::1]:8301", "--dir"]).arg(site.world.path(&name));
        Process::spawn(&site.world, &name, site.lab.on(host, &agent))
    });

    let dir = site.world.path("agent0");
    let members = || site.world.run(&["members", "--dir", dir.to_str().unwrap()]).stdout;
    wait_with_context("both are live", || members().contains("2 live").then_some(()), members);
    assert!(members().contains("[fd77::2]:8301"));
}

#[test]
#[ignore = "needs root, ip and nft"]
fn peers_correct_each_other_if_only_the_ca_is_on_the_first_interface() {
    let mut site = Site::new(2);
    for host in 0..2 {
        run_on(&site, host, &format!("ip addr add 10.1.0.{}/24 dev eth0", host + 1));
        site.lab.filter(host, &format!("ip saddr {} drop", ip(1 - host)));
        site.join(host, &["--seed-addr", "10.1.0.1"]);
    }

    wait_for_addr(&site, 0, "10.1.0.1:8301");
    wait_for_addr(&site, 1, "10.1.0.2:8301");
}
