//! Takes a five-host cluster through partitions, loss, delay and restarts. This is a
//! single test because each phase builds on the previous one.

use super::{
    hosts::{Faults, addr},
    relay::{INSIDE, OUTSIDE, Relay},
    site::Site,
};
use crate::common::{Agent, ifrit, wait_with_context};
use serde_json::Value;
use std::time::{Duration, Instant};

const HOSTS: usize = 5;
/// Minimum number of packets that each host must drop, out of about 150 received.
const LOST: u64 = 30;
/// Delay added by each relay in each direction.
const DELAY: Duration = Duration::from_millis(25);
/// Minimum number of pings that must be delayed.
const SLOW_PINGS: u64 = 100;

/// The cluster under test.
struct Story {
    site: Site,
    relays: Vec<Relay>,
}

#[test]
#[ignore = "needs root, ip and nft"]
fn five_hosts_survive_network_faults() {
    let site = Site::new(HOSTS);
    let mut story = step("five hosts join", || Story::begin(site));
    step("20 % loss", || story.loss());
    step("50 ms round trips", || story.delay());
    step("one-way cut and heal", || story.one_way_cut());
    // The one-way cut must run before the partition, because it relies on accusations, and members
    // no longer accept those from monitors that accused them during the partition.
    step("partition 2|3 and heal", || story.partition());
    step("rolling restart", || story.rolling_restart());
}

/// Runs a phase and prints its duration.
fn step<T>(name: &str, step: impl FnOnce() -> T) -> T {
    let started = Instant::now();
    let done = step();
    eprintln!("{name}: {:.1} s", started.elapsed().as_secs_f32());
    done
}

impl Story {
    fn begin(site: Site) -> Self {
        let relays = (0..HOSTS).map(|host| Relay::start(&site.lab, host)).collect();
        let mut story = Self { site, relays };
        for host in 0..HOSTS {
            let invite = story.site.ca.invite(&story.site.world, &[]);
            let agent = story.start(host, &["--join", &invite]);
            story.site.agents.push(agent);
        }
        // The CA is no longer needed.
        story.site.ca.stop();
        story.site.wait_all_live();
        for host in 0..HOSTS {
            story.site.watch(host);
        }
        story
    }

    /// Starts the agent on `host`. Peers reach it through the host's relay.
    fn start(&self, host: usize, args: &[&str]) -> Agent {
        let command = ifrit();
        let (listen, advertise) = (addr(host, INSIDE).to_string(), addr(host, OUTSIDE).to_string());
        let all = [&["--listen", &listen, "--advertise", &advertise], args].concat();
        self.site.launch(self.site.lab.on(host, &command), &format!("host{host}"), &all).started()
    }

    /// Runs a phase and asserts that no member is reported down during it.
    fn assert_no_failures(&mut self, phase: impl FnOnce(&mut Self)) {
        let before = self.site.failure_events().len();
        phase(self);
        let out = self.site.failure_events();
        assert_eq!(out.len(), before, "reported down: {:#?}", out.last());
    }

    /// Partitions the network. Each side reports the other down, and the sides merge automatically
    /// once the partition heals.
    fn partition(&self) {
        let sides = [&[0, 1][..], &[2, 3, 4]];
        for (side, other) in [(sides[0], sides[1]), (sides[1], sides[0])] {
            let faults = Faults { drop_from: other.to_vec(), ..Faults::default() };
            for host in side {
                self.site.lab.set(*host, &faults);
            }
        }
        let partitioned_at = Instant::now();
        for (side, other) in [(sides[0], sides[1]), (sides[1], sides[0])] {
            for observer in side {
                for host in other {
                    self.site.agents[*observer].wait_for_state(
                        &self.site.world,
                        &self.site.agents[*host].id,
                        "down",
                    );
                }
                self.site.agents[*observer].wait_for_live(&self.site.world, side.len());
            }
        }
        eprintln!("  detected on both sides after {:.1} s", partitioned_at.elapsed().as_secs_f32());
        let heal = Instant::now();
        self.clear_faults();
        self.site.wait_all_live();
        eprintln!("  healed after {:.1} s", heal.elapsed().as_secs_f32());
    }

    /// Drops all packets from a member to one of its monitors. The monitor accuses the member,
    /// whose rebuttal travels via other peers.
    fn one_way_cut(&mut self) {
        let (monitor, monitored) = self.pair();
        self.assert_no_failures(|story| {
            story
                .site
                .lab
                .set(monitor, &Faults { drop_from: vec![monitored], ..Faults::default() });
            let [accuser, accused] =
                [monitor, monitored].map(|host| story.site.agents[host].id.clone());
            // Earlier accusations have lower epochs.
            let epoch = story.site.agents[monitored].epoch_of(&accused);
            let of_epoch = |event: &Value| event["epoch"].as_u64();
            for witness in (0..HOSTS).filter(|host| ![monitor, monitored].contains(host)) {
                story.site.wait_for_event("the accusation is seen", |by, event| {
                    let evidence = &event["evidence"];
                    let is_match = evidence["accuser"] == accuser && evidence["accused"] == accused;
                    by == witness
                        && event["event"] == "accused"
                        && is_match
                        && of_epoch(event) >= Some(epoch)
                });
                story.site.wait_for_event("the rebuttal is seen", |by, event| {
                    let is_match = event["event"] == "rebutted" && event["member"] == accused;
                    by == witness && is_match && of_epoch(event) > Some(epoch)
                });
            }
            assert!(story.site.lab.dropped(monitor) > 0);
            story.clear_faults();
            story.site.wait_all_live();
        });
    }

    /// Returns two hosts such that the first monitors the second. Picks the pair that monitor each
    /// other on the fewest rings, because a host that loses contact with all monitored members
    /// would correctly be reported down.
    fn pair(&self) -> (usize, usize) {
        let watched = |by: usize, of: usize| {
            let why = &self.site.agents[by].query(
                &self.site.world,
                "explain",
                &[&self.site.agents[of].id],
            )[0];
            let monitors = why["monitors"].as_array().unwrap().iter();
            monitors.filter(|monitor| monitor["id"] == self.site.agents[by].id).count()
        };
        let rings: Vec<Vec<usize>> =
            (0..HOSTS).map(|by| (0..HOSTS).map(|of| watched(by, of)).collect()).collect();
        let percent =
            |by: usize, of: usize| 100 * rings[by][of] / rings[by].iter().sum::<usize>().max(1);
        let pairs = (0..HOSTS).flat_map(|a| (0..HOSTS).map(move |b| (a, b)));
        let candidates = pairs.filter(|&(a, b)| a != b && rings[a][b] > 0);
        candidates
            .min_by_key(|&(a, b)| percent(a, b).max(percent(b, a)))
            .expect("every host monitors at least one peer")
    }

    fn loss(&mut self) {
        self.assert_no_failures(|story| {
            for host in 0..HOSTS {
                story.site.lab.set(host, &Faults { loss: 20, ..Faults::default() });
            }
            for host in 0..HOSTS {
                wait_with_context(
                    "the host has dropped enough packets",
                    || (story.site.lab.dropped(host) >= LOST).then_some(()),
                    || format!("{} packets", story.site.lab.dropped(host)),
                );
            }
            story.clear_faults();
            story.site.wait_all_live();
        });
    }

    fn clear_faults(&self) {
        for host in 0..HOSTS {
            self.site.lab.set(host, &Faults::default());
        }
    }

    /// Adds WAN-like latency, which must not cause any failures.
    fn delay(&mut self) {
        self.assert_no_failures(|story| {
            for relay in &mut story.relays {
                relay.delay(DELAY);
            }
            let before = story.slow_pings();
            wait_with_context(
                "enough pings have been delayed",
                || (story.slow_pings() >= before + SLOW_PINGS).then_some(()),
                || format!("{} of {SLOW_PINGS}", story.slow_pings() - before),
            );
            story.site.wait_all_live();
            for relay in &mut story.relays {
                relay.delay(Duration::ZERO);
            }
        });
    }

    /// Returns the number of pings, across all agents, that took at least 50 ms (a histogram bucket
    /// boundary).
    fn slow_pings(&self) -> u64 {
        let of = |agent: &Agent| {
            let metrics = agent.query(&self.site.world, "metrics", &[]);
            let metric = |name: &str, le: Option<&str>| {
                let mut rows = metrics.iter().filter(|row| row["name"] == name);
                let row = rows.find(|row| row["labels"]["le"].as_str() == le);
                row.unwrap_or_else(|| panic!("no {name} in {metrics:#?}"))["value"]
                    .as_f64()
                    .unwrap() as u64
            };
            let all = metric("ifrit_round_trip_seconds_count", None);
            all - metric("ifrit_round_trip_seconds_bucket", Some("0.05"))
        };
        self.site.agents.iter().map(of).sum()
    }

    /// Restarts the agents one at a time, waiting for each to rejoin before restarting the next.
    fn rolling_restart(&mut self) {
        self.assert_no_failures(|story| {
            for host in 0..HOSTS {
                story.restart(host);
            }
        });
    }

    fn restart(&mut self, host: usize) {
        let id = self.site.agents[host].id.clone();
        let others = || (0..HOSTS).filter(|other| *other != host);
        let epoch = |story: &Self, by: usize| story.site.agents[by].epoch_of(&id);
        let before = others().map(|by| epoch(self, by)).max();
        self.site.stop(host);
        self.site.agents[host] = self.start(host, &[]);
        assert_eq!(self.site.agents[host].id, id);
        self.site.watch(host);
        for by in others() {
            wait_with_context(
                "the restarted agent has rejoined",
                || (Some(epoch(self, by)) > before).then_some(()),
                || {
                    format!(
                        "{:#?}",
                        self.site.agents[by].query(&self.site.world, "explain", &[&id])
                    )
                },
            );
        }
        self.site.wait_all_live();
    }
}
