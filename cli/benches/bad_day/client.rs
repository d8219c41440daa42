//! The outside client, which offers load and keeps the history.
//!
//! Like a load balancer, it sends each call to a random member that is ready and not draining. It
//! never repeats a call, and never slows down.

use crate::{
    deployment::{Deployment, EDGE_UPLINK, MEMBERS, SITE},
    history::{Call, History, Outcome},
    member::{Input, Output},
};
use ifrit_core::{Rng, RngSeed};
use std::{collections::BTreeSet, time::Duration};

const VALUE_BYTES: usize = 4096;

/// Returns the values per second that the edge site's uplink could carry without any overhead.
pub(crate) fn uplink_values() -> u32 {
    EDGE_UPLINK.rate as u32 / VALUE_BYTES as u32
}

/// Returns the calls per second that fill the uplink. Gateway and owner are random, and the value
/// leaves the edge site if only its sender is there.
pub(crate) fn capacity() -> u32 {
    uplink_values() * (MEMBERS * MEMBERS) as u32 / (SITE * (MEMBERS - SITE)) as u32
}

/// Returns the reads per second of the steady load. With the writes, it takes a seventh of the uplink.
pub(crate) fn steady_reads() -> u32 {
    capacity() / 9
}

/// Returns the time between two broadcasts of the steady load: a second at 2 Mbit/s.
pub(crate) fn steady_broadcast_interval() -> Duration {
    Duration::from_secs(61) / uplink_values()
}

pub(crate) struct Client<D> {
    pub(crate) deployment: D,
    pub(crate) history: History,
    rng: Rng,
    /// The members that get calls.
    serving: BTreeSet<usize>,
    /// The members that have left, and have not been restarted.
    left: BTreeSet<usize>,
    /// The numbers of the calls without a response.
    pending: BTreeSet<usize>,
    acknowledged: Vec<usize>,
    /// The keys to read next, instead of random ones.
    unread: Vec<usize>,
    writes: Pace,
    reads: Pace,
    broadcasts: Pace,
    /// The member whose turn it is to broadcast.
    author: usize,
}

impl<D: Deployment> Client<D> {
    /// Creates a client that offers no load yet.
    pub(crate) fn new(deployment: D, seed: u64) -> Self {
        Self {
            deployment,
            history: History::default(),
            rng: RngSeed([0; 32]).child(&seed.to_string()).rng(),
            serving: BTreeSet::new(),
            left: BTreeSet::new(),
            pending: BTreeSet::new(),
            acknowledged: Vec::new(),
            unread: Vec::new(),
            writes: Pace::STOPPED,
            reads: Pace::STOPPED,
            broadcasts: Pace::STOPPED,
            author: 0,
        }
    }

    pub(crate) fn now(&self) -> Duration {
        self.deployment.now()
    }

    /// Offers the steady writes, and this many reads per second.
    pub(crate) fn set_load(&mut self, reads_per_second: u32) {
        self.writes = Pace::new(capacity() / 27, self.now());
        self.reads = Pace::new(reads_per_second, self.now());
    }

    /// Makes the members broadcast in turn.
    pub(crate) fn set_broadcast_interval(&mut self, interval: Duration) {
        self.broadcasts = Pace { interval, next: self.now() };
    }

    pub(crate) fn stop_load(&mut self) {
        self.writes = Pace::STOPPED;
        self.reads = Pace::STOPPED;
    }

    /// Makes the next reads cover every write that has been acknowledged so far.
    pub(crate) fn read_back(&mut self) {
        self.unread.clone_from(&self.acknowledged);
    }

    pub(crate) fn has_read_back(&self) -> bool {
        self.unread.is_empty()
    }

    pub(crate) fn is_serving(&self, member: usize) -> bool {
        self.serving.contains(&member)
    }

    pub(crate) fn has_left(&self, member: usize) -> bool {
        self.left.contains(&member)
    }

    pub(crate) fn has_pending_calls(&self, member: usize) -> bool {
        self.pending.iter().any(|number| self.history.calls[*number].gateway == member)
    }

    /// Sends a member no more calls, until its health changes again.
    pub(crate) fn deregister(&mut self, member: usize) {
        self.serving.remove(&member);
    }

    /// Ends a member's process, which fails the calls that it has not responded to.
    pub(crate) fn kill(&mut self, member: usize) {
        self.deployment.kill(member);
        self.serving.remove(&member);
        self.left.remove(&member);

        for number in self.pending.clone() {
            if self.history.calls[number].gateway == member {
                self.finish(number, Outcome::Failed("the gateway has crashed".into()));
            }
        }
    }

    pub(crate) fn run_for(&mut self, duration: Duration) {
        self.run_until(duration, |_| false);
    }

    /// Offers load until `is_done` returns `true`. Returns `false` if `limit` has passed first.
    pub(crate) fn run_until(&mut self, limit: Duration, is_done: impl Fn(&Self) -> bool) -> bool {
        let deadline = self.now() + limit;

        while !is_done(self) {
            let now = self.now();
            if now >= deadline {
                return false;
            }

            while self.writes.poll(now) {
                self.write();
            }
            while self.reads.poll(now) {
                self.read();
            }
            while self.broadcasts.poll(now) {
                self.broadcast();
            }

            let next =
                deadline.min(self.writes.next).min(self.reads.next).min(self.broadcasts.next);
            if let Some((member, output)) = self.deployment.receive(next) {
                self.handle(member, output);
            }
        }
        true
    }

    fn write(&mut self) {
        let key = self.history.calls.len();
        self.call(key, true, format!("{key}={}", value(key)));
    }

    fn read(&mut self) {
        let random = pick(&mut self.rng, self.acknowledged.iter());
        if let Some(key) = self.unread.pop().or(random) {
            self.call(key, false, key.to_string());
        }
    }

    fn broadcast(&mut self) {
        if self.is_serving(self.author) {
            self.deployment.send(self.author, Input::Broadcast);
        }
        self.author = (self.author + 1) % MEMBERS;
    }

    fn call(&mut self, key: usize, is_write: bool, command: String) {
        let gateway = pick(&mut self.rng, self.serving.iter()).expect("no member is serving");
        let number = self.history.calls.len();
        let period = self.now()..Duration::MAX;

        self.history.calls.push(Call { key, is_write, gateway, period, outcome: Outcome::Pending });
        self.pending.insert(number);
        self.deployment.send(gateway, Input::Call { number, command });
    }

    fn handle(&mut self, member: usize, output: Output) {
        match output {
            Output::Health { id, is_serving, detection_bound } => {
                self.history.detection_bound = detection_bound;
                self.history.ids.insert(member, id);
                match is_serving {
                    true => self.serving.insert(member),
                    false => self.serving.remove(&member),
                };
            }
            Output::Response { number, response } => {
                let call = &self.history.calls[number];
                let expected = if call.is_write { "stored".into() } else { value(call.key) };
                self.finish(number, Outcome::new(response, &expected));
            }
            Output::Event(event) => self.history.events.push((self.now(), member, *event)),
            Output::Broadcast(author) => self.history.broadcasts.push((self.now(), member, author)),
            Output::Sent(bytes) => self.history.sent.push((self.now(), bytes)),
            Output::Left(result) => {
                self.left.insert(member);
                if let Err(error) = result {
                    self.history
                        .failed_steps
                        .push(format!("member {member} failed to leave: {error}"));
                }
            }
        }
    }

    fn finish(&mut self, number: usize, outcome: Outcome) {
        let call = &mut self.history.calls[number];
        if call.is_write && outcome == Outcome::Succeeded {
            self.acknowledged.push(call.key);
        }

        call.period.end = self.deployment.now();
        call.outcome = outcome;
        self.pending.remove(&number);
    }
}

fn value(key: usize) -> String {
    format!("{key:08}").repeat(VALUE_BYTES / 8)
}

fn pick<'a>(rng: &mut Rng, mut items: impl ExactSizeIterator<Item = &'a usize>) -> Option<usize> {
    let index = rng.next_u64().checked_rem(items.len() as u64)?;
    items.nth(index as usize).copied()
}

/// Spaces calls evenly.
struct Pace {
    interval: Duration,
    next: Duration,
}

impl Pace {
    const STOPPED: Self = Self { interval: Duration::ZERO, next: Duration::MAX };

    fn new(per_second: u32, now: Duration) -> Self {
        Self { interval: Duration::from_secs(1) / per_second, next: now }
    }

    /// Returns `true` once for each call that is due.
    fn poll(&mut self, now: Duration) -> bool {
        let is_due = self.next <= now;
        if is_due {
            self.next += self.interval;
        }
        is_due
    }
}
