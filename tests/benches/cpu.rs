//! Measures the CPU cost of links and signatures on this machine. The results supply most of the
//! cost table in `sim/src/world/cpu.rs`.
//!
//! Run with `cargo bench --bench cpu`. Two members communicate over QUIC and TLS in a
//! single thread. Operating system overhead is not included.

mod clock;

use clock::cpu;
use ifrit_core::{
    Mono, Now, RngSeed, Wall,
    crypto::{P256Signer, Signer, Verifier},
    params::ClusterSpec,
};
use ifrit_node::{
    Node, NodeConfig, NodeInput, NodeOutput,
    pki::{Identity, RingVerifier},
};
use ifrit_sim::world::{CounterRng, Credentials, Crypto, Pki};
use std::{collections::VecDeque, net::SocketAddr, time::Instant};

/// Returns the time `ms` after 2026-01-01, when simulated certificates become valid.
fn now(ms: u64) -> Now {
    Now {
        mono: Mono::from_nanos(ms * 1_000_000),
        wall: Wall::from_unix_millis(1_767_225_600_000 + ms),
    }
}

/// Runs `work` and prints the average time for each of its `count` iterations.
fn bench(label: &str, count: u64, work: impl FnOnce()) {
    let start = cpu();
    work();
    let elapsed = cpu().saturating_sub(start).as_nanos() as u64 / count;
    println!("{label:44} {elapsed:9} ns");
}

fn signatures() {
    let mut signer = P256Signer::from_scalar(&[7; 32]).expect("valid scalar");
    let (key, signature) = (signer.public_key(), signer.sign(b"message"));
    bench("signature verification", 1000, || {
        assert!((0..1000).all(|_| RingVerifier.verify(&key, b"message", &signature)));
    });
    bench("SIGN", 1000, || {
        for _ in 0..1000 {
            _ = signer.sign(b"message");
        }
    });
}

/// Two members and the packets in flight between them.
struct Pair {
    nodes: [Node; 2],
    wire: VecDeque<(usize, Vec<u8>)>,
    at: u64,
    packets: u64,
}

fn address(index: usize) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, index as u8], 7000))
}

fn node(pki: &Pki, index: usize) -> Node {
    let Credentials { certificate, scalar, .. } = pki.enrol(index);
    let signer = P256Signer::from_scalar(&scalar).expect("valid scalar");
    let identity =
        Identity::new(pki.root().der(), &certificate, signer).expect("certificate matches the key");
    let mut config = NodeConfig::new(identity);
    config.batches_packets = true;
    config.addrs = vec![address(index)];
    config.seeds = if index == 0 { Vec::new() } else { vec![address(0).to_string()] };
    config.seed = RngSeed([index as u8; 32]);
    Node::new(config, Instant::now(), now(0)).expect("valid configuration")
}

impl Pair {
    fn step(&mut self, index: usize, input: NodeInput<'_>) {
        let now = now(self.at);
        self.nodes[index].handle(now, input).expect("input is accepted");
        loop {
            let mut to_resolve = None;
            match self.nodes[index].poll(now) {
                NodeOutput::Packet { segment, bytes, .. } => {
                    for bytes in bytes.chunks(segment.unwrap_or(bytes.len())) {
                        self.wire.push_back((1 - index, bytes.to_vec()));
                    }
                }
                NodeOutput::Resolve { seed, .. } => to_resolve = Some(seed),
                NodeOutput::Wait { .. } => return,
                _ => {}
            }
            if let Some(seed) = to_resolve {
                self.nodes[index]
                    .handle(now, NodeInput::Resolved { seed, result: Ok(vec![address(0)]) })
                    .ok();
            }
        }
    }

    fn run(&mut self, ms: u64) {
        for _ in 0..ms {
            self.at += 1;
            for index in 0..2 {
                self.step(index, NodeInput::Wake);
            }
            while let Some((to, bytes)) = self.wire.pop_front() {
                self.packets += 1;
                self.step(
                    to,
                    NodeInput::Packet {
                        from: address(1 - to),
                        local: None,
                        ecn: None,
                        bytes: &bytes,
                    },
                );
            }
        }
    }
}

fn links(pki: &Pki) {
    const PAIRS: u64 = 50;
    let mut pairs = Vec::new();
    bench("node creation (part of START)", 2 * PAIRS, || {
        for _ in 0..PAIRS {
            let nodes = [node(pki, 0), node(pki, 1)];
            pairs.push(Pair { nodes, wire: VecDeque::new(), at: 0, packets: 0 });
        }
    });
    bench("HANDSHAKE (one side, with first frames)", 2 * PAIRS, || {
        for pair in &mut pairs {
            pair.run(20);
        }
    });
    assert!(
        pairs.iter().all(|pair| pair.nodes[0].counters().transport.links == 1),
        "all pairs should be linked"
    );
    pairs.truncate(10);
    let before: u64 = pairs.iter().map(|pair| pair.packets).sum();
    let start = cpu();
    for pair in &mut pairs {
        pair.run(60_000);
    }
    let elapsed = cpu().saturating_sub(start).as_nanos() as u64;
    let packets = pairs.iter().map(|pair| pair.packets).sum::<u64>() - before;
    println!("{:44} {:9} ns", "PACKET_IN + PACKET_OUT + EVENT (pings)", elapsed / packets);
}

fn main() {
    signatures();
    links(&Pki::new(&ClusterSpec::default(), Crypto::Real, CounterRng::new(1)));
}
