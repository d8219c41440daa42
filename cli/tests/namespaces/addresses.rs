//! Addresses of members: several, changing, in containers, behind firewalls.

use super::{
    hosts::{Weather, ip},
    site::Site,
};
use crate::common::{ifrit, wait_or};
use std::net::Ipv4Addr;

/// The address that docker gives to the first container of each host.
const INNER: Ipv4Addr = Ipv4Addr::new(172, 17, 0, 2);

fn spare_ip(host: usize) -> Ipv4Addr {
    ip(host + 100)
}

/// The address of `of` that `by` knows.
fn place(site: &Site, by: usize, of: usize) -> String {
    let members = site.agents[by].ask(&site.world, "members", &[]);
    let found = members.iter().find(|member| member["id"] == site.agents[of].id.as_str());
    found.map(|member| member["addrs"][0].as_str().unwrap().to_owned()).unwrap_or_default()
}

fn is_at(site: &Site, of: usize, addr: &str) {
    for by in 0..site.agents.len() {
        wait_or(
            &format!("agent {by} knows that agent {of} is at {addr}"),
            || (place(site, by, of) == addr).then_some(()),
            || place(site, by, of),
        );
    }
}

#[test]
fn a_host_with_two_addresses_can_change_the_advertised_one() {
    let Some(mut site) = Site::new(4) else { return };
    site.lab.give(3, spare_ip(3));
    site.join(3, &["--advertise", &format!("{}:8301", spare_ip(3))]);
    (0..3).for_each(|host| site.join(host, &[]));
    site.all_live();

    // Another network has its agent 2 on host 1.
    site.watch(0);
    let (old, new) = (ip(1), spare_ip(1));
    site.lab.take(1, old);
    site.lab.give(1, new);
    is_at(&site, 2, &format!("{new}:8301"));
    site.all_live();
    assert!(site.out().is_empty(), "{:#?}", site.out());
}

#[test]
fn members_can_swap_addresses_and_networks_do_not_mix() {
    let Some(mut site) = Site::joined(4) else { return };
    let Some(mut other) = Site::joined(1) else { return };
    other.stop(0);
    (2..4).for_each(|agent| site.stop(agent));
    // Where agent 2 was there is now a member of another network.
    other.start_by(site.lab.on(2, &ifrit()), 0, &["--seed-addr", &format!("{}:8301", ip(0))]);
    site.agents[0].says(&format!("an incoming handshake failed addr={}", ip(2)));
    site.start(2, 3, &[]);
    assert_eq!(other.agents[0].ask(&other.world, "members", &[]).len(), 1);
    other.stop(0);
    site.start(3, 2, &[]);
    site.all_live();
    is_at(&site, 2, &format!("{}:8301", ip(3)));
    is_at(&site, 3, &format!("{}:8301", ip(2)));
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn containers_with_the_same_address_say_what_to_set() {
    let Some(mut site) = Site::new(3) else { return };
    let containers: Vec<_> = (0..3).map(|host| site.lab.container(host, INNER)).collect();
    for container in &containers {
        site.join_by(container.on(&ifrit()), &[]);
    }
    (0..3).for_each(|agent| site.agents[agent].says("--advertise"));
    for agent in 1..3 {
        let joined = site.agents[agent].process.output()[1].contains("joined");
        assert!(!joined, "{:#?}", site.agents[agent].process.output());
    }
    for (host, container) in containers.iter().enumerate() {
        site.stop(host);
        site.start_by(container.on(&ifrit()), host, &["--advertise", &format!("{}:8301", ip(host))]);
    }
    site.all_live();
}

#[test]
fn a_replaced_container_returns_despite_stale_kernel_state() {
    let Some(mut site) = Site::joined(3) else { return };
    let advertise = ["--advertise", &format!("{}:8301", ip(0))];
    site.stop(0);
    let old = site.lab.container(0, INNER);
    site.start_by(old.on(&ifrit()), 0, &advertise);
    site.all_live();
    // It closes no links, so the others still use the old address.
    site.agents[0].process.kill();
    drop(old);
    let new = site.lab.container(0, Ipv4Addr::new(172, 17, 0, 3));
    site.start_by(new.on(&ifrit()), 0, &advertise);
    site.all_live();
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn members_behind_firewalls_are_reached_over_their_own_links() {
    const HOSTS: usize = 5;
    let closed = 3..HOSTS;
    let Some(mut site) = Site::new(HOSTS) else { return };
    closed.clone().for_each(|host| site.lab.set(host, &Weather { only_answers: true, ..Weather::default() }));
    (0..HOSTS).for_each(|host| site.join(host, &[]));
    site.all_live();
    site.watch(0);
    closed.clone().for_each(|host| site.agents[host].says("the CA does not reach it there"));
    for (from, to) in
        (0..HOSTS).flat_map(|from| closed.clone().map(move |to| (from, to))).filter(|(from, to)| from != to)
    {
        let reply = site.agents[from].ask(&site.world, "send", &[&site.agents[to].id, "hello"]);
        assert_eq!(reply[0]["text"], "hello", "{from} to {to}: {reply:#?}");
    }
    assert!(closed.clone().all(|host| site.lab.taken(host) > 0));
    assert!(site.out().is_empty(), "{:#?}", site.out());
}

#[test]
fn a_host_that_reaches_only_one_other_harms_nobody() {
    const CUT: usize = 5;
    let Some(mut site) = Site::joined(CUT + 1) else { return };
    site.watch(1);
    let cut = site.agents[CUT].id.clone();
    site.lab.set(CUT, &Weather { deaf_to: (1..CUT).collect(), ..Weather::default() });
    (1..CUT).for_each(|host| site.lab.set(host, &Weather { deaf_to: vec![CUT], ..Weather::default() }));
    // Each side accuses the other, and both answer through host 0.
    for is_by_it in [false, true] {
        site.tells("it is accused, and accuses", |_, event| {
            let evidence = &event["evidence"];
            let it = &evidence[if is_by_it { "accuser" } else { "accused" }];
            event["event"] == "accused" && *it == *cut
        });
    }
    site.agents[CUT].says("accused-myself");
    (0..=CUT).for_each(|host| site.lab.set(host, &Weather::default()));
    site.all_live();
    let mut out = site.out();
    out.retain(|(_, event)| event["member"] != *cut);
    assert!(out.is_empty(), "{out:#?}");
}
