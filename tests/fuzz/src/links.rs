//! A whole node receives UDP datagrams from a member. Some are dropped, repeated, cut, changed or made up.

use crate::{
    Choices,
    open_quic::{self, TAG},
    world::{START, WORLD},
};
use ifrit_core::{
    config::{PersistedState, RecoveryPolicy},
    seed::Seed,
    time::{Mono, Now},
};
use ifrit_node::{Input, Node, NodeConfig, Output, limits::Limits, pki::Identity};
use ifrit_sim::world::TlsRng;
use std::{
    collections::VecDeque,
    net::SocketAddr,
    sync::{Arc, LazyLock},
    time::{Duration, Instant},
};

/// More outputs after one input count as an endless loop.
const OUTPUTS_MAX: usize = 100_000;
/// Datagrams and wakes in a run. They suffice for a handshake, the first messages, and the effects of the
/// changes.
const STEPS_MAX: usize = 300;

/// The instant of `Mono(0)`. Nothing else uses the real clock.
static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

const VICTIM: usize = 0;
const PEER: usize = 1;

struct End {
    node: Node,
    until: Option<Mono>,
    addr: SocketAddr,
}

struct Net {
    ends: [End; 2],
    now: Mono,
    /// Receiver, sender's address, and content of each datagram.
    wire: VecDeque<(usize, SocketAddr, Vec<u8>)>,
}

fn addr(n: usize) -> SocketAddr {
    ([10, 0, 0, n as u8], 7000).into()
}

fn end(n: usize) -> End {
    let who = &WORLD.members[n];
    let root = WORLD.ca.root().der();
    let config = NodeConfig {
        identity: Identity::new(root, &who.certificate, who.key.clone()).expect("they belong together"),
        addrs: vec![addr(n)],
        tags: Vec::new(),
        seeds: (0..n).map(|seed| addr(seed).to_string()).collect(),
        contacts: None,
        stored: PersistedState::default(),
        seed: Seed([n as u8; 32]),
        limits: Limits::default(),
        recovery: RecoveryPolicy::default(),
    };
    let provider = Arc::new(open_quic::provider());
    let node = Node::with_provider(config, *ORIGIN, at(Mono(0)), provider).expect("a good configuration");
    End { node, until: Some(Mono(0)), addr: addr(n) }
}

fn at(mono: Mono) -> Now {
    Now { mono, wall: START + Duration::from_secs(60) + mono.since(Mono(0)) }
}

impl Net {
    fn give(&mut self, n: usize, input: Input<'_>) {
        let (now, end) = (at(self.now), &mut self.ends[n]);
        end.node.handle(now, input).expect("only commands are refused");
        let mut resolve = Vec::new();
        for _ in 0..OUTPUTS_MAX {
            match end.node.poll(now) {
                Output::Datagram { to, segment, bytes, .. } => {
                    let to = if to == addr(VICTIM) { VICTIM } else { PEER };
                    let parts = bytes.chunks(segment.unwrap_or(bytes.len()).max(1));
                    self.wire.extend(parts.map(|part| (to, end.addr, part.to_vec())));
                }
                Output::Resolve { seed, .. } => resolve.push(seed),
                Output::Persist { .. } | Output::Notify(_) => {}
                Output::Wait { until, .. } => {
                    end.until = until;
                    for queue in end.node.queues() {
                        assert!(queue.depth <= queue.limit, "{queue:?}");
                    }
                    assert_eq!(end.node.counters().transport.panics, 0);
                    for seed in resolve {
                        self.give(n, Input::Resolved { seed, addrs: &[addr(usize::from(seed))] });
                    }
                    return;
                }
            }
        }
        panic!("there is no end of what it wants");
    }

    /// Moves the time to the next wake, and wakes that end.
    fn sleep(&mut self) {
        let first = (0..self.ends.len()).min_by_key(|n| self.ends[*n].until.unwrap_or(Mono(u64::MAX)));
        let first = first.expect("two ends");
        self.now = self.ends[first].until.map_or(self.now, |until| until.max(self.now));
        self.give(first, Input::Wake);
    }
}

/// Drops, delays, repeats or changes a datagram on its way to the victim.
fn bend(choices: &mut Choices<'_>, net: &mut Net, from: SocketAddr, mut bytes: Vec<u8>) {
    let (what, place) = (choices.byte(), usize::from(choices.number()) % bytes.len().max(1));
    match what % 10 {
        0 => return,
        1 => net.wire.push_back((VICTIM, from, bytes.clone())),
        2 => return net.wire.push_back((VICTIM, from, bytes)),
        3 => bytes.truncate(place),
        4 => bytes[place] = choices.byte(),
        5 => bytes[place] ^= 1 << (what / 10 % 8),
        // Other frames in a valid packet, behind its own or in place of them.
        6 | 7 => {
            let body = choices.bytes(usize::from(what));
            let end = bytes.len().saturating_sub(TAG);
            let start = if what % 10 == 6 { end } else { place.min(end) };
            bytes.splice(start..end, body.iter().copied());
        }
        8 => bytes = choices.bytes(1200).to_vec(),
        _ => {
            net.now = net.now + Duration::from_millis(place as u64);
            net.give(VICTIM, Input::Wake);
        }
    }
    // Some come from another address, because a member that moves keeps its link.
    let from = if what >= 200 { addr(9) } else { from };
    net.give(VICTIM, Input::Datagram { from, local: None, ecn: None, bytes: &bytes });
}

pub(crate) fn run(bytes: &[u8]) {
    TlsRng::new([7; 32]).during(|| talk(&mut Choices(bytes)));
}

fn talk(choices: &mut Choices<'_>) {
    let mut net = Net { ends: [end(VICTIM), end(PEER)], now: Mono(0), wire: VecDeque::new() };
    // Datagrams that pass unchanged before the next change.
    let mut pass = choices.byte() % 64;
    for _ in 0..STEPS_MAX {
        match net.wire.pop_front() {
            None if choices.is_empty() => break,
            None => net.sleep(),
            Some((VICTIM, from, bytes)) if pass == 0 && !choices.is_empty() => {
                bend(choices, &mut net, from, bytes);
                pass = choices.byte() % 16;
            }
            Some((to, from, bytes)) => {
                pass = if to == VICTIM { pass.saturating_sub(1) } else { pass };
                net.give(to, Input::Datagram { from, local: None, ecn: None, bytes: &bytes });
            }
        }
    }
}
