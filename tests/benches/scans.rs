//! Checks that the work which a peer can trigger does not grow with the cluster.
//!
//! `cargo bench --bench scans [-- MEMBERS]` measures each event among 1,000 members and among
//! MEMBERS (10,000), half of which are down. It prints the mean times, and fails if one grows by
//! more than [`GROWTH_MAX`]. A debug build compares every change with a full recomputation, so it
//! only prints.

use ifrit_core::{MemberId, Now, PersistedState, internals::Rings, view::State};
use ifrit_node::{Node, NodeConfig, NodeInput, NodeOutput, pki::Identity};
use ifrit_sim::wire::{Bundle, records};
use ifrit_tests::victim::{DialOutcome, FIRST_EPOCH, TestPeer, Victim, id};
use std::time::{Duration, Instant};

const SMALL: u32 = 1_000;
/// Number of times that each event is measured.
const SAMPLES: usize = 20;
/// Maximum ratio of the two times. With ten times the members, a scan takes ten times as long. A
/// lookup also gets slower, because of cache misses.
const GROWTH_MAX: f64 = 3.0;
/// Number of accusations that are maintained for each crashed member (R6).
const SUPPORTS: u8 = 3;

/// The mean time of each kind of event.
type Times = Vec<(&'static str, Duration)>;

/// Returns the mean time, without the slowest twentieth, which the scheduler may have interrupted.
/// A median would miss a scan that only some of the events cause.
fn mean(measure: impl FnMut(usize) -> Duration) -> Duration {
    let mut samples: Vec<_> = (0..SAMPLES).map(measure).collect();
    samples.sort();
    samples.truncate(SAMPLES - SAMPLES / 20);
    samples.iter().sum::<Duration>() / samples.len() as u32
}

fn timed(work: impl FnOnce()) -> Duration {
    let began = Instant::now();
    work();
    began.elapsed()
}

/// A member's core, and the peers that it knows. Those with an odd number are down.
struct ScanBench {
    victim: Victim,
    /// The peers and their ids by number. Number 0 is the victim itself.
    peers: Vec<TestPeer>,
    ids: Vec<MemberId>,
    rings: Rings,
}

impl ScanBench {
    fn new(members: u32) -> Self {
        let mut victim = Victim::with_seeds(0);
        // A failed dial would make the victim accuse further members.
        victim.dials = DialOutcome::NoResponse;
        victim.advance(Duration::from_millis(100));
        (1..=members).for_each(|n| victim.introduce(n));

        let params = victim.ca.root().params;
        let ids: Vec<_> = (0..=members).map(id).collect();
        let mut rings = Rings::new(params.id, params.rings);
        rings.insert_batch(&ids, &Vec::from_iter(0..=members));

        let peers = (0..=members).map(|n| victim.peer(n)).collect();
        let mut cluster = Self { victim, peers, ids, rings };
        cluster.crash_half();
        cluster
    }

    /// Has each odd member accused as it would be after a mass crash: on the first rings (R6), by
    /// the closest predecessor that is still running.
    fn crash_half(&mut self) {
        let crashed: Vec<_> = (1..self.peers.len()).step_by(2).collect();

        // An accusation is accepted only once the members that it skips are accused, so repeat.
        while crashed.iter().any(|n| self.state(*n) != State::Down) {
            for n in &crashed {
                for ring in 0..SUPPORTS {
                    self.accuse(*n, ring);
                }
            }
            for _ in 0..1000 {
                self.victim.advance(Duration::from_millis(10));
            }
        }
    }

    fn state(&self, n: usize) -> State {
        self.victim.member.view().state_of(&self.ids[n]).expect("no member expires")
    }

    /// Returns the closest predecessor that has not crashed, other than the victim.
    fn monitor(&self, n: usize, ring: u8) -> usize {
        let mut predecessors = self.rings.predecessors(&self.ids, ring, &self.ids[n]);
        predecessors.find(|other| other % 2 == 0 && *other != 0).expect("half are running") as usize
    }

    fn accuse(&mut self, n: usize, ring: u8) -> Duration {
        let monitor = self.monitor(n, ring);
        let accusation = self.victim.accusation(&mut self.peers[monitor], self.ids[n], ring);
        self.gossip(Bundle::of(self.ids[n]).accusation(&accusation))
    }

    fn sign_note(&mut self, n: usize) -> Duration {
        let epoch = self.victim.at().wall.as_unix_millis();
        let note = self.victim.note(&mut self.peers[n], epoch);
        self.gossip(Bundle::of(self.ids[n]).note(&note))
    }

    /// Has members return until the accusations against another member are invalid, because those
    /// accusations skip the members that have returned (R3).
    /// Returns the longest time that one of their notes takes.
    fn withdraw_support(&mut self) -> Duration {
        let view = self.victim.member.view();
        let is_skippable = |n: &usize| view.is_skippable(&self.ids[*n]);
        let skipped_by = |n: usize| {
            let closest = |ring| self.rings.predecessors(&self.ids, ring, &self.ids[n]).next();
            Vec::from_iter((0..SUPPORTS).filter_map(closest).map(|other| other as usize))
        };

        let mut candidates = (1..self.ids.len()).filter(is_skippable).map(skipped_by);
        let skipped = candidates.find(|skipped| skipped.iter().all(is_skippable));
        let skipped = skipped.expect("an eighth of the crashed members qualify");

        skipped.into_iter().map(|n| self.sign_note(n)).max().unwrap_or_default()
    }

    fn add_member(&mut self, n: u32) -> Duration {
        let mut newcomer = self.victim.peer(n);
        let note = self.victim.note(&mut newcomer, FIRST_EPOCH);
        self.gossip(Bundle::of(newcomer.id).certificate(&newcomer.certificate).note(&note))
    }

    /// Has a member sign a note whose lease is about to end. Returns the time that its removal
    /// takes.
    fn expire_member(&mut self, n: u32) -> Duration {
        let lease = self.victim.member.view().params().lease.as_millis() as u64;
        let mut newcomer = self.victim.peer(n);
        let note =
            self.victim.note(&mut newcomer, self.victim.at().wall.as_unix_millis() - lease + 5);
        self.gossip(Bundle::of(newcomer.id).certificate(&newcomer.certificate).note(&note));

        let known = self.victim.member.view().known();
        let time = timed(|| self.victim.advance(Duration::from_millis(5)));
        assert_eq!(self.victim.member.view().known(), known - 1, "the member has expired");
        time
    }

    /// Has a ring neighbour send a record. Returns the time that the victim takes to process it.
    fn gossip(&mut self, bundle: Bundle) -> Duration {
        let view = self.victim.member.view();
        let neighbour = *view.neighbours().next().expect("half are running");
        let sender = self.peers.iter().find(|peer| peer.id == neighbour);
        let sender = &sender.map_or_else(|| self.newcomer(neighbour), TestPeer::clone);

        if !self.victim.has_link(sender) {
            self.victim.link(sender);
        }
        self.victim.read(sender);
        self.victim.notices.clear();
        // This refills the sender's work budget (R23).
        self.victim.advance(Duration::from_millis(1));

        let frame = records(&[bundle]);
        timed(|| self.victim.send_with_retry(sender, &frame))
    }

    fn newcomer(&self, wanted: MemberId) -> TestPeer {
        let n = (self.peers.len() as u32..).find(|n| id(*n) == wanted);
        self.victim.peer(n.expect("every member has a number"))
    }

    /// Returns a node that has restored this view, and cannot reach any other member.
    fn isolated_node(&self) -> (Node, Now) {
        let mut records = Vec::new();
        self.victim.member.view().snapshot(&mut records);

        let me = self.victim.peer(0);
        let identity = Identity::new(self.victim.ca.root().der(), &me.certificate, me.signer);
        let addr = ([192, 0, 2, 1], 7000).into();
        let mut config = NodeConfig::new(identity.expect("the identity is valid"));
        config.addrs = vec![addr];
        // A member that is its own only seed joins alone (R9).
        config.seeds = vec![addr.to_string()];
        config.stored = PersistedState { epoch_ceiling: 0, records };

        let mut now = self.victim.at();
        let mut node = Node::new(config, Instant::now(), now).expect("the config is valid");
        while !node.view().joined() {
            now.mono = now.mono + Duration::from_millis(100);
            node.handle(now, NodeInput::Wake).expect("a wake-up is never rejected");
            drain(&mut node, now);
        }
        (node, now)
    }
}

fn drain(node: &mut Node, now: Now) {
    loop {
        let input = match node.poll(now) {
            NodeOutput::Wait { .. } => return,
            NodeOutput::Persist { seq: Some(seq), .. } => NodeInput::Persisted { seq },
            NodeOutput::Resolve { seed, name } => NodeInput::Resolved {
                seed,
                result: Ok(vec![name.parse().expect("seeds are addresses")]),
            },
            _ => continue,
        };
        node.handle(now, input).expect("results are never rejected");
    }
}

fn measure(members: u32) -> Times {
    let mut cluster = ScanBench::new(members);

    let (mut node, now) = cluster.isolated_node();
    let packet = mean(|_| {
        let from = ([192, 0, 2, 2], 7000).into();
        let input = NodeInput::Packet { from, local: None, ecn: None, bytes: b"garbage" };
        timed(|| {
            node.handle(now, input).expect("a packet is never rejected");
            drain(&mut node, now);
        })
    });

    let live = |sample: usize| 2 * sample + 2;
    let unknown = |sample: usize| members + 1 + sample as u32;
    vec![
        ("accusation", mean(|sample| cluster.accuse(live(sample), 0))),
        ("rebuttal", mean(|sample| cluster.sign_note(live(sample)))),
        ("return of a skipped member", mean(|_| cluster.withdraw_support())),
        ("new member", mean(|sample| cluster.add_member(unknown(sample)))),
        ("expiry", mean(|sample| cluster.expire_member(unknown(SAMPLES + sample)))),
        ("packet, with no member in reach", packet),
    ]
}

fn main() {
    let large = std::env::args().find_map(|arg| arg.parse().ok()).unwrap_or(10_000);

    println!("{:32} {SMALL:>10} {large:>10}  ratio", "members");
    let mut growing = Vec::new();
    for ((event, small), (_, large)) in measure(SMALL).into_iter().zip(measure(large)) {
        let ratio = large.div_duration_f64(small);
        println!("{event:32} {small:10.1?} {large:10.1?} {ratio:6.1}");
        if ratio > GROWTH_MAX {
            growing.push(event);
        }
    }

    assert!(growing.is_empty() || cfg!(debug_assertions), "{growing:?} grow with the cluster");
}
