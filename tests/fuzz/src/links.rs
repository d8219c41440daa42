//! Feeds a full node UDP packets from a peer, some of which are dropped, duplicated, truncated,
//! mutated or synthetic.

use crate::{
    Choices,
    open_quic::{self, TAG},
    world::{START, WORLD},
};
use ifrit_core::{Mono, Now, RngSeed};
use ifrit_node::{Node, NodeConfig, NodeInput, NodeOutput, pki::Identity};
use ifrit_sim::world::TlsRng;
use std::{
    collections::VecDeque,
    net::SocketAddr,
    sync::{Arc, LazyLock},
    time::{Duration, Instant},
};

/// Maximum number of outputs per input; more is treated as an infinite loop.
const OUTPUTS_MAX: usize = 100_000;
/// Maximum number of packets and wake-ups per run. Enough for a handshake, the first messages and
/// the effects of the mutations.
const STEPS_MAX: usize = 300;

/// The instant that corresponds to `Mono::ORIGIN`. This is the only use of the real clock.
static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

const VICTIM: usize = 0;
const PEER: usize = 1;

struct Endpoint {
    node: Node,
    until: Option<Mono>,
    addr: SocketAddr,
}

struct Net {
    endpoints: [Endpoint; 2],
    now: Mono,
    /// In-flight packets as (receiver, source address, payload).
    wire: VecDeque<(usize, SocketAddr, Vec<u8>)>,
}

fn addr(n: usize) -> SocketAddr {
    ([10, 0, 0, n as u8], 7000).into()
}

fn endpoint(n: usize) -> Endpoint {
    let member = &WORLD.members[n];
    let root = WORLD.ca.root().der();
    let identity = Identity::new(root, &member.certificate, member.key.clone())
        .expect("key matches the certificate");
    let mut config = NodeConfig::new(identity);
    config.addrs = vec![addr(n)];
    config.seeds = (0..n).map(|seed| addr(seed).to_string()).collect();
    config.seed = RngSeed([n as u8; 32]);
    let provider = Arc::new(open_quic::provider());
    let mut node = Node::with_provider(config, *ORIGIN, at(Mono::ORIGIN), provider)
        .expect("configuration is valid");
    node.requests(at(Mono::ORIGIN)).set_handler_concurrency(Default::default(), 8);
    Endpoint { node, until: Some(Mono::ORIGIN), addr: addr(n) }
}

fn at(mono: Mono) -> Now {
    Now { mono, wall: START + Duration::from_secs(60) + mono.since(Mono::ORIGIN) }
}

impl Net {
    fn handle(&mut self, n: usize, input: NodeInput<'_>) {
        let (now, end) = (at(self.now), &mut self.endpoints[n]);
        end.node.handle(now, input).expect("only commands can be rejected");
        let mut resolve = Vec::new();
        for _ in 0..OUTPUTS_MAX {
            match end.node.poll(now) {
                NodeOutput::Packet { to, segment, bytes, .. } => {
                    let to = if to == addr(VICTIM) { VICTIM } else { PEER };
                    let parts = bytes.chunks(segment.unwrap_or(bytes.len()).max(1));
                    self.wire.extend(parts.map(|part| (to, end.addr, part.to_vec())));
                }
                NodeOutput::Resolve { seed, .. } => resolve.push(seed),
                NodeOutput::Persist { .. } | NodeOutput::Notify(_) | NodeOutput::Ca(_) => {}
                NodeOutput::Wait { until, .. } => {
                    end.until = until;
                    for queue in end.node.queues() {
                        assert!(queue.depth <= queue.limit, "{queue:?}");
                    }
                    assert_eq!(end.node.counters().transport.panics, 0);
                    for seed in resolve {
                        self.handle(
                            n,
                            NodeInput::Resolved { seed, result: Ok(vec![addr(usize::from(seed))]) },
                        );
                    }
                    return;
                }
            }
        }
        panic!("node produced an unbounded number of outputs");
    }

    /// Advances time to the earliest deadline and wakes that endpoint.
    fn sleep(&mut self) {
        let first = (0..self.endpoints.len())
            .min_by_key(|n| self.endpoints[*n].until.unwrap_or(Mono::from_nanos(u64::MAX)));
        let first = first.expect("there are two endpoints");
        self.now = self.endpoints[first].until.map_or(self.now, |until| until.max(self.now));
        self.handle(first, NodeInput::Wake);
    }
}

/// Drops, delays, duplicates or mutates a packet addressed to the victim.
fn tamper(choices: &mut Choices<'_>, net: &mut Net, from: SocketAddr, mut bytes: Vec<u8>) {
    let (op, offset) = (choices.byte(), usize::from(choices.number()) % bytes.len().max(1));
    match op % 10 {
        0 => return,
        1 => net.wire.push_back((VICTIM, from, bytes.clone())),
        2 => return net.wire.push_back((VICTIM, from, bytes)),
        3 => bytes.truncate(offset),
        4 => bytes[offset] = choices.byte(),
        5 => bytes[offset] ^= 1 << (op / 10 % 8),
        // Inject frames into a valid packet, either after or in place of the original frames.
        6 | 7 => {
            let body = choices.bytes(usize::from(op));
            let end = bytes.len().saturating_sub(TAG);
            let start = if op % 10 == 6 { end } else { offset.min(end) };
            bytes.splice(start..end, body.iter().copied());
        }
        8 => bytes = choices.bytes(1200).to_vec(),
        _ => {
            net.now = net.now + Duration::from_millis(offset as u64);
            net.handle(VICTIM, NodeInput::Wake);
        }
    }
    // Occasionally change the source address to exercise connection migration.
    let from = if op >= 200 { addr(9) } else { from };
    net.handle(VICTIM, NodeInput::Packet { from, local: None, ecn: None, bytes: &bytes });
}

pub(crate) fn run(bytes: &[u8]) {
    TlsRng::new([7; 32]).scope(|| run_session(&mut Choices(bytes)));
}

fn run_session(choices: &mut Choices<'_>) {
    let mut net = Net {
        endpoints: [endpoint(VICTIM), endpoint(PEER)],
        now: Mono::ORIGIN,
        wire: VecDeque::new(),
    };
    // Number of packets to deliver unchanged before the next mutation.
    let mut pass = choices.byte() % 64;
    for _ in 0..STEPS_MAX {
        match net.wire.pop_front() {
            None if choices.is_empty() => break,
            None => net.sleep(),
            Some((VICTIM, from, bytes)) if pass == 0 && !choices.is_empty() => {
                tamper(choices, &mut net, from, bytes);
                pass = choices.byte() % 16;
            }
            Some((to, from, bytes)) => {
                pass = if to == VICTIM { pass.saturating_sub(1) } else { pass };
                net.handle(to, NodeInput::Packet { from, local: None, ecn: None, bytes: &bytes });
            }
        }
    }
}
