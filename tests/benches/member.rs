//! Measures the cost of a real member: bytes per known member, and the CPU time of a join relative
//! to its signature checks.
//!
//! Run with `cargo bench --bench member [MEMBERS] [memory] [rings=RINGS]`. Passing `memory`
//! skips the join, which is useful for large clusters.

mod clock;

use clock::cpu;
use ifrit_core::{
    Input, Lane, Now, Protocol,
    certificate::Certificate,
    crypto::{PublicKey, Signature, Verifier},
    params::ClusterSpec,
    records::Note,
};
use ifrit_node::pki::RingVerifier;
use ifrit_sim::{
    wire::{Bundle, records},
    world::{CounterRng, Credentials, Crypto, Pki},
};
use ifrit_tests::{
    counting,
    known::{drain, fields, footprint, member, now},
};
use std::{sync::Arc, time::Duration};

#[global_allocator]
static ALLOCATOR: counting::Counting = counting::Counting;

/// Maximum bytes per known member, including its certificate but without tags.
const BYTES_BUDGET: usize = 1_200;
/// Maximum CPU time of a join, as a multiple of the time spent on its signature checks.
const JOIN_BUDGET: f64 = 1.5;
/// Number of members per page of records.
const PAGE: usize = 25;
/// Virtual time between pages, in which the contact's work budget (R23) recovers.
const PAGE_INTERVAL_MS: u64 = 25;
/// Number of pages between clock readings. Interleaving the two measurements spreads background
/// load evenly across them.
const PAGES: usize = 20;

fn memory(count: usize) {
    let usage = footprint(&pki(Crypto::Ideal), count);
    let each = usage.bytes / usage.known;
    println!(
        "memory: {} known, {each} bytes each with certificate ({} B) and note ({} B), allocator included; {:.1} MB \
         in total; {:.2} of the budget of {BYTES_BUDGET}",
        usage.known,
        usage.certificate,
        usage.note,
        usage.bytes as f64 / 1e6,
        each as f64 / BYTES_BUDGET as f64,
    );
}

fn join(count: usize) {
    let pki = pki(Crypto::Real);
    let members: Vec<Known> = (1..=count).map(|index| Known::new(&pki, index)).collect();
    let mut joiner = member(&pki, Arc::new(RingVerifier), Vec::new(), 1);
    let contact = &members[0].credentials;
    let up = Input::LinkUp { member: contact.id, certificate: &contact.certificate };
    joiner.handle(now(1), up).expect("link is accepted");
    let before = joiner.counters().verified;
    let (mut total, mut checks_only) = (Duration::ZERO, Duration::ZERO);
    let mut ms = 1;
    for batch in members.chunks(PAGE * PAGES) {
        let frames: Vec<Vec<u8>> = batch.chunks(PAGE).map(frame).collect();
        total += timed(|| {
            for frame in &frames {
                ms += PAGE_INTERVAL_MS;
                deliver(&mut joiner, now(ms), contact, frame);
            }
        });
        let checks: Vec<Check> = batch.iter().flat_map(|known| known.checks(&pki)).collect();
        checks_only += timed(|| assert!(checks.iter().all(Check::verify)));
    }
    assert_eq!(joiner.view().known(), count + 1, "the joiner has accepted every record");
    let ratio = total.as_secs_f64() / checks_only.as_secs_f64();
    println!(
        "join: {} known, {} signature checks, CPU {total:.2?}, checks alone {checks_only:.2?}: {ratio:.2} times; budget \
         {JOIN_BUDGET}",
        joiner.view().known(),
        joiner.counters().verified - before,
    );
}

fn deliver(joiner: &mut Protocol, now: Now, contact: &Credentials, frame: &[u8]) {
    let input = Input::Frame { from: contact.id, lane: Lane::Records, bytes: frame };
    joiner.handle(now, input).expect("frame fits in the inbox");
    drain(joiner, now);
}

fn timed(work: impl FnOnce()) -> Duration {
    let start = cpu();
    work();
    cpu().saturating_sub(start)
}

/// A member known to the joiner.
struct Known {
    credentials: Credentials,
    note: Note,
}

impl Known {
    fn new(pki: &Pki, index: usize) -> Self {
        let credentials = pki.enrol(index);
        let note = pki.note(&credentials.scalar, fields(pki, credentials.id));
        Self { credentials, note }
    }

    fn bundle(&self) -> Bundle {
        Bundle {
            certificate: Some(self.credentials.certificate.clone()),
            note: Some(self.note.signed().bytes().to_vec()),
            ..Bundle::of(self.credentials.id)
        }
    }

    /// Returns the signature checks for the member's certificate and note.
    fn checks(&self, pki: &Pki) -> [Check; 2] {
        let root = pki.root();
        let certificate =
            Certificate::parse(&self.credentials.certificate, root).expect("valid certificate");
        let note = self.note.signed();
        [
            Check {
                key: root.key,
                body: certificate.tbs().to_vec(),
                signature: certificate.signature(),
            },
            Check {
                key: certificate.key(),
                body: note.body().to_vec(),
                signature: note.signature(),
            },
        ]
    }
}

fn frame(members: &[Known]) -> Vec<u8> {
    records(&members.iter().map(Known::bundle).collect::<Vec<_>>())
}

struct Check {
    key: PublicKey,
    body: Vec<u8>,
    signature: Signature,
}

impl Check {
    fn verify(&self) -> bool {
        RingVerifier.verify(&self.key, &self.body, &self.signature)
    }
}

fn pki(crypto: Crypto) -> Pki {
    let mut spec = ClusterSpec::default();
    spec.rings = std::env::args().filter_map(|arg| arg.strip_prefix("rings=")?.parse().ok()).next();
    Pki::new(&spec, crypto, CounterRng::new(1))
}

fn main() {
    let count = std::env::args().filter_map(|arg| arg.parse().ok()).next().unwrap_or(10_000);
    memory(count);
    if !std::env::args().any(|arg| arg == "memory") {
        join(count);
    }
}
