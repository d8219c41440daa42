//! Measures what links and signatures cost a member on this machine: most of the table in
//! `sim/src/world/cpu.rs`.
//!
//! `cargo bench -p ifrit-sim --bench cpu`. Two members with QUIC and TLS run in one thread. The cost of the
//! operating system is not included.

mod clock;

use clock::cpu;
use ifrit_core::{
    config::{PersistedState, RecoveryPolicy},
    crypto::{P256Signer, Signer, Verifier},
    params::Wish,
    seed::Seed,
    time::{Mono, Now, Wall},
};
use ifrit_node::{
    Input, Node, NodeConfig, Output,
    limits::Limits,
    pki::{Identity, RingVerifier},
};
use ifrit_sim::world::{CounterRng, Credentials, Crypto, Pki};
use std::{collections::VecDeque, net::SocketAddr, time::Instant};

/// The certificates of a world are valid from 2026-01-01 on.
fn now(ms: u64) -> Now {
    Now { mono: Mono(ms * 1_000_000), wall: Wall(1_767_225_600_000 + ms) }
}

/// Prints how long each of `count` took.
fn each(what: &str, count: u64, work: impl FnOnce()) {
    let start = cpu();
    work();
    let took = cpu().saturating_sub(start).as_nanos() as u64 / count;
    println!("{what:44} {took:9} ns");
}

fn signatures() {
    let mut signer = P256Signer::from_scalar(&[7; 32]).expect("in range");
    let (key, signature) = (signer.public_key(), signer.sign(b"message"));
    each("a signature check", 1000, || {
        assert!((0..1000).all(|_| RingVerifier.verify(&key, b"message", &signature)));
    });
    each("SIGN", 1000, || (0..1000).for_each(|_| _ = signer.sign(b"message")));
}

/// Two members, and the packets between them.
struct Pair {
    nodes: [Node; 2],
    wire: VecDeque<(usize, Vec<u8>)>,
    at: u64,
    packets: u64,
}

fn address(index: usize) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, index as u8], 7000))
}

#[expect(clippy::disallowed_methods, reason = "quinn wants an Instant")]
fn node(pki: &Pki, index: usize) -> Node {
    let Credentials { certificate, scalar, .. } = pki.enrol(index);
    let signer = P256Signer::from_scalar(&scalar).expect("a key");
    let config = NodeConfig {
        identity: Identity::new(pki.root().der(), &certificate, signer).expect("they belong together"),
        addrs: vec![address(index)],
        tags: Vec::new(),
        seeds: if index == 0 { Vec::new() } else { vec![address(0).to_string()] },
        contacts: None,
        stored: PersistedState::default(),
        seed: Seed([index as u8; 32]),
        limits: Limits::default(),
        recovery: RecoveryPolicy::default(),
    };
    Node::new(config, Instant::now(), now(0)).expect("a good configuration")
}

impl Pair {
    fn turn(&mut self, index: usize, input: Input<'_>) {
        let now = now(self.at);
        self.nodes[index].handle(now, input).expect("not refused");
        loop {
            let mut asked = None;
            match self.nodes[index].poll(now) {
                Output::Datagram { segment, bytes, .. } => {
                    for bytes in bytes.chunks(segment.unwrap_or(bytes.len())) {
                        self.wire.push_back((1 - index, bytes.to_vec()));
                    }
                }
                Output::Resolve { seed, .. } => asked = Some(seed),
                Output::Wait { .. } => return,
                _ => {}
            }
            if let Some(seed) = asked {
                self.nodes[index].handle(now, Input::Resolved { seed, addrs: &[address(0)] }).ok();
            }
        }
    }

    fn run(&mut self, ms: u64) {
        for _ in 0..ms {
            self.at += 1;
            (0..2).for_each(|index| self.turn(index, Input::Wake));
            while let Some((to, bytes)) = self.wire.pop_front() {
                self.packets += 1;
                self.turn(
                    to,
                    Input::Datagram { from: address(1 - to), local: None, ecn: None, bytes: &bytes },
                );
            }
        }
    }
}

fn links(pki: &Pki) {
    const PAIRS: u64 = 50;
    let mut pairs = Vec::new();
    each("a node is made, of START", 2 * PAIRS, || {
        for _ in 0..PAIRS {
            let nodes = [node(pki, 0), node(pki, 1)];
            pairs.push(Pair { nodes, wire: VecDeque::new(), at: 0, packets: 0 });
        }
    });
    each("HANDSHAKE, one end, first words too", 2 * PAIRS, || pairs.iter_mut().for_each(|pair| pair.run(20)));
    assert!(pairs.iter().all(|pair| pair.nodes[0].counters().transport.links == 1), "all are linked");
    pairs.truncate(10);
    let before: u64 = pairs.iter().map(|pair| pair.packets).sum();
    let start = cpu();
    pairs.iter_mut().for_each(|pair| pair.run(60_000));
    let took = cpu().saturating_sub(start).as_nanos() as u64;
    let packets = pairs.iter().map(|pair| pair.packets).sum::<u64>() - before;
    println!("{:44} {:9} ns", "PACKET_IN + PACKET_OUT + EVENT, of pings", took / packets);
}

fn main() {
    signatures();
    links(&Pki::new(&Wish::default(), Crypto::Real, CounterRng::new(1)));
}
