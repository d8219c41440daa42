//! Plays a history on a simulated cluster, and checks that the cluster recovers.

use crate::history::{Episode, Exit, Fault, History, Restart, Step};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The recovery bound of the preset `lan`.
pub(crate) const BOUND: Duration = Duration::from_secs(10);
/// Interval between inspections of the cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time for which a cluster that has missed the bound is watched, to report how late it is.
const OVERTIME: Duration = Duration::from_secs(120);
/// Number of peers that each member sends to. In a small cluster, these are all of its peers.
const RECIPIENTS: usize = 8;

/// A cluster whose members each publish a value, and greet every member that is reported up.
pub(crate) trait Cluster {
    /// Returns the virtual time, which other methods may advance too.
    fn now(&self) -> Duration;

    fn run_for(&mut self, duration: Duration);

    fn pause(&mut self, member: usize, duration: Duration);

    /// Blocks the packets of these sources and destinations, and loses a share of the others.
    fn set_network(&mut self, blocked: &[(usize, usize)], loss_percent: u32);

    fn sever(&mut self, member: usize);

    fn set_clock(&mut self, member: usize, ahead_ms: i64);

    fn exit(&mut self, member: usize, exit: Exit);

    fn restart(&mut self, member: usize, restart: Restart);

    fn publish(&mut self, member: usize, value: Vec<u8>);

    /// Returns what the application of a running member sees.
    fn observe(&mut self, member: usize) -> Observation;

    /// Returns the failed greetings among those that have started since the last call.
    fn take_failed_greetings(&mut self) -> Vec<String>;

    /// Sends one of everything from each sender to its recipient, without retrying.
    fn exercise(&mut self, pairs: &[(usize, usize)]) -> Result<(), String>;
}

#[derive(Debug)]
pub(crate) struct Observation {
    pub(crate) is_ready: bool,
    /// The live members, including the observer.
    pub(crate) live: BTreeSet<usize>,
    pub(crate) values: BTreeMap<usize, Vec<u8>>,
    /// The owners of some keys, if the API has that concept.
    pub(crate) owners: Vec<Option<usize>>,
}

/// Returns the time that the cluster took to recover from `history`, or what went wrong.
pub(crate) fn check(cluster: impl Cluster, history: &History) -> Result<Duration, String> {
    let mut run = Run::new(cluster, history);
    run.play();
    run.cluster.take_failed_greetings();

    let recovered_after = run.await_recovery()?;
    if let Some(failure) = run.cluster.take_failed_greetings().first() {
        return Err(format!("greeting on `Up`: {failure}"));
    }

    let pairs = run.pairs();
    run.cluster.exercise(&pairs)?;
    run.inspect().map_err(|fault| format!("relapse: {fault}"))?;
    Ok(recovered_after)
}

struct Run<'a, C> {
    cluster: C,
    history: &'a History,
    started: Duration,
    active: Vec<&'a Episode>,
    /// The latest value of each running member.
    values: BTreeMap<usize, Vec<u8>>,
    published: u32,
}

impl<'a, C: Cluster> Run<'a, C> {
    fn new(cluster: C, history: &'a History) -> Self {
        let mut run = Self {
            started: cluster.now(),
            cluster,
            history,
            active: Vec::new(),
            values: BTreeMap::new(),
            published: 0,
        };
        for member in 0..history.members {
            run.publish(member);
        }
        run
    }

    fn time_until(&self, at: Duration) -> Duration {
        (self.started + at).saturating_sub(self.cluster.now())
    }

    fn play(&mut self) {
        let steps = self.history.steps();
        for (index, step) in steps.iter().enumerate() {
            self.cluster.run_for(self.time_until(step.at));

            // These values must get past the last fault.
            if index == steps.len() - 1 {
                for member in self.running() {
                    self.publish(member);
                }
            }
            self.apply(step);
        }
    }

    fn apply(&mut self, &Step { episode, is_start, .. }: &Step<'a>) {
        if is_start {
            self.active.push(episode);
        } else {
            self.active.retain(|other| !std::ptr::eq(*other, episode));
        }
        self.update_network();

        for &member in &episode.members {
            let is_running = self.values.contains_key(&member);
            match (episode.fault, is_start) {
                (Fault::Pause, true) if is_running => {
                    self.cluster.pause(member, self.time_until(episode.period.end));
                }
                (Fault::Sever, _) => self.cluster.sever(member),
                (Fault::ClockStep { ahead_ms }, true) => self.cluster.set_clock(member, ahead_ms),
                (Fault::ClockStep { .. }, false) => self.cluster.set_clock(member, 0),
                (Fault::Outage { exit, .. }, true) if is_running => {
                    self.values.remove(&member);
                    self.cluster.exit(member, exit);
                }
                (Fault::Outage { restart, .. }, false)
                    if !is_running && restart != Restart::Never =>
                {
                    self.cluster.restart(member, restart);
                    self.publish(member);
                }
                _ => {}
            }
        }
    }

    fn update_network(&mut self) {
        let mut blocked = Vec::new();
        let mut loss_percent = 0;
        for Episode { fault, members, .. } in &self.active {
            if let Fault::Loss { percent } = fault {
                loss_percent = loss_percent.max(*percent);
            }

            for other in (0..self.history.members).filter(|other| !members.contains(other)) {
                if matches!(fault, Fault::Cut | Fault::Mute) {
                    blocked.extend(members.iter().map(|member| (*member, other)));
                }
                if matches!(fault, Fault::Cut | Fault::Deafen) {
                    blocked.extend(members.iter().map(|member| (other, *member)));
                }
            }
        }
        self.cluster.set_network(&blocked, loss_percent);
    }

    fn publish(&mut self, member: usize) {
        self.published += 1;
        let value = self.published.to_string().into_bytes();
        self.cluster.publish(member, value.clone());
        self.values.insert(member, value);
    }

    fn running(&self) -> BTreeSet<usize> {
        self.values.keys().copied().collect()
    }

    /// Runs for the bound. Returns the time since which everything has been right.
    fn await_recovery(&mut self) -> Result<Duration, String> {
        let calm = self.cluster.now();
        let mut recovered_after = Duration::ZERO;
        while self.cluster.now() + POLL_INTERVAL <= calm + BOUND {
            let is_wrong = self.inspect().is_err();
            self.cluster.run_for(POLL_INTERVAL);
            if is_wrong {
                recovered_after = self.cluster.now() - calm;
            }
        }

        let Err(fault) = self.inspect() else { return Ok(recovered_after) };
        while self.cluster.now() < calm + OVERTIME && self.inspect().is_err() {
            self.cluster.run_for(POLL_INTERVAL * 5);
        }
        Err(format!("{fault}; something is wrong for {:.1?}", self.cluster.now() - calm))
    }

    /// Returns the first difference from a cluster that has never had a fault.
    fn inspect(&mut self) -> Result<(), String> {
        let running = self.running();
        let mut agreed_owners = None;
        for &member in &running {
            let Observation { is_ready, live, values, owners } = self.cluster.observe(member);
            if !is_ready {
                return Err(format!("{member} is not ready"));
            }
            if let Some(missing) = running.difference(&live).next() {
                return Err(format!("{member} does not list {missing}"));
            }
            if let Some(stopped) = live.difference(&running).next() {
                return Err(format!("{member} lists {stopped}, which has stopped"));
            }
            if let Some(owner) = running.iter().find(|it| values.get(it) != self.values.get(it)) {
                return Err(format!("{member} lacks the value of {owner}"));
            }
            if *agreed_owners.get_or_insert_with(|| owners.clone()) != owners {
                return Err(format!("{member} disagrees on the owner of a key"));
            }
        }
        Ok(())
    }

    fn pairs(&self) -> Vec<(usize, usize)> {
        let running = Vec::from_iter(self.running());
        let mut pairs = Vec::new();
        for (index, sender) in running.iter().enumerate() {
            let others = running.iter().cycle().skip(index + 1).take(running.len() - 1);
            pairs.extend(others.take(RECIPIENTS).map(|recipient| (*sender, *recipient)));
        }
        pairs
    }
}
