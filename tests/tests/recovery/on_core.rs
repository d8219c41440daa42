//! Bare cores, on a transport that never ends a link by itself.

use crate::{
    check::{Cluster, Observation},
    history::{Exit, History, Restart, SEEDS},
};
use ifrit_core::{Command, MemberId, Notification, PersistedState};
use ifrit_sim::{Setup, World, world::default_spec};
use std::{collections::BTreeMap, time::Duration};

const KEY: &str = "key";
/// Time for a leaving member to tell its peers.
const LEAVE_TIME: Duration = Duration::from_millis(100);
/// Time within which every message has an outcome.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Cores {
    world: World,
    /// Per sender and recipient, the number of messages without an outcome.
    pending: BTreeMap<(usize, usize), usize>,
    /// How many of those were sent before the last call of `take_failed_greetings`.
    earlier: BTreeMap<(usize, usize), usize>,
    failures: Vec<String>,
}

impl Cores {
    pub(crate) fn new(history: &History, has_packets: bool) -> Self {
        let mut world = World::converged(Setup {
            spec: ifrit_core::params::NetworkSpec { epsilon_ppm: 1, ..default_spec() },
            has_packets,
            has_idle_timeout: false,
            ..Setup::new(history.members, history.seed)
        });
        world.take_observations();

        let mut cores = Self {
            world,
            pending: BTreeMap::new(),
            earlier: BTreeMap::new(),
            failures: Vec::new(),
        };
        cores.run_for(Duration::from_secs(1));
        cores
    }

    fn send(&mut self, from: usize, to: usize) {
        match self.world.send_message(from, to, b"hello") {
            Ok(()) => *self.pending.entry((from, to)).or_default() += 1,
            Err(refused) => self.failures.push(format!("{from} to {to}: {refused}")),
        }
    }

    fn on_notification(&mut self, member: usize, notification: &Notification) {
        match notification {
            Notification::Up { member: peer, .. } => self.send(member, self.world.index(peer)),
            Notification::Sent { to, result, .. } => {
                let pair = (member, self.world.index(to));
                take_one(&mut self.pending, pair);
                let is_earlier = take_one(&mut self.earlier, pair);
                if let Err(error) = result
                    && !is_earlier
                {
                    self.failures.push(format!("{member} to {}: {error}", pair.1));
                }
            }
            _ => {}
        }
    }
}

/// Decrements the count of `pair`. Returns `false` if it was zero.
fn take_one(counts: &mut BTreeMap<(usize, usize), usize>, pair: (usize, usize)) -> bool {
    let Some(count) = counts.get_mut(&pair) else { return false };
    *count -= 1;
    if *count == 0 {
        counts.remove(&pair);
    }
    true
}

impl Cluster for Cores {
    fn now(&self) -> Duration {
        Duration::from_nanos(self.world.now().0)
    }

    fn run_for(&mut self, duration: Duration) {
        let until = self.world.now() + duration;
        while !self.world.run_until_notified(until) {
            for seen in self.world.take_observations() {
                if self.world.running_member(seen.observer).is_some() {
                    self.on_notification(seen.observer, &seen.notice);
                }
            }
        }
    }

    fn pause(&mut self, member: usize, duration: Duration) {
        self.world.pause(member, duration);
    }

    fn set_network(&mut self, blocked: &[(usize, usize)], loss_percent: u32) {
        let conditions = &mut self.world.net.conditions;
        conditions.heal();
        conditions.loss_ppm = loss_percent * 10_000;
        for (source, destination) in blocked {
            conditions.cut(*source, *destination);
        }
    }

    fn sever(&mut self, member: usize) {
        for peer in 0..self.world.len() {
            self.world.net.sever(member, peer);
        }
    }

    fn set_clock(&mut self, member: usize, ahead_ms: i64) {
        self.world.skew(member, ahead_ms);
    }

    fn exit(&mut self, member: usize, exit: Exit) {
        if exit == Exit::Leave {
            self.world.command(member, Command::Leave).expect("the member has not left yet");
            self.run_for(LEAVE_TIME);
        }
        self.world.crash(member);

        self.pending.retain(|(sender, _), _| *sender != member);
    }

    fn restart(&mut self, member: usize, restart: Restart) {
        self.world.set_seeds(member, (0..SEEDS).filter(|seed| *seed != member).collect());
        if restart == Restart::AtNewAddress {
            self.world.change_address(member);
        }

        let disk = match restart {
            Restart::WithEmptyDirectory => PersistedState::default(),
            _ => self.world.disk(member),
        };
        self.world.restart_with_disk(member, disk);
    }

    fn publish(&mut self, member: usize, value: Vec<u8>) {
        self.world.publish(member, KEY, Some(&value));
    }

    fn observe(&mut self, member: usize) -> Observation {
        let view = self.world.member(member).view();
        let value_of = |id: MemberId| {
            let (_, value) = view.values(&id).next()?;
            Some((self.world.index(&id), value.to_vec()))
        };
        Observation {
            is_ready: view.is_ready(),
            live: view.live_members().map(|id| self.world.index(&id)).collect(),
            values: view.live_members().filter_map(value_of).collect(),
            owners: Vec::new(),
        }
    }

    fn take_failed_greetings(&mut self) -> Vec<String> {
        self.earlier = self.pending.clone();
        std::mem::take(&mut self.failures)
    }

    fn exercise(&mut self, pairs: &[(usize, usize)]) -> Result<(), String> {
        for (from, to) in pairs {
            self.send(*from, *to);
        }

        let deadline = self.world.now() + OUTCOME_TIMEOUT;
        while let Some((from, to)) = self.pending.keys().next() {
            if self.world.now() > deadline {
                return Err(format!("message from {from} to {to} has no outcome"));
            }
            self.run_for(Duration::from_millis(100));
        }
        self.failures.first().map_or(Ok(()), |failure| Err(format!("message from {failure}")))
    }
}
