//! Measures what one real member costs: bytes per known member, and the processor time of a join compared
//! with that of its signature checks.
//!
//! `cargo bench -p ifrit-sim --bench member [N] [memory] [rings=K]`. With `memory` it does not measure the
//! join, which is useful for large N.

mod clock;
#[path = "../../core/benches/counting/mod.rs"]
mod counting;
mod known;

use clock::cpu;
use ifrit_core::{
    certificate::Certificate,
    crypto::{PublicKey, Signature, Verifier},
    event::{Event, Lane},
    member::Member,
    note::Note,
    params::Wish,
};
use ifrit_node::pki::RingVerifier;
use ifrit_sim::{
    wire::{Bundle, records},
    world::{CounterRng, Credentials, Crypto, Pki},
};
use known::{drain, fields, held, member, now};
use std::{sync::Arc, time::Duration};

/// Most bytes per known member without tags, with its certificate.
const BYTES_BUDGET: usize = 1_200;
/// The most processor time of a join, as a multiple of its signature checks.
const JOIN_BUDGET: f64 = 1.5;
/// How many members are in one page of records.
const PAGE: usize = 25;
/// How many pages come between two readings of the clock, so that other work on the machine slows both sides
/// equally.
const PAGES: usize = 20;

fn memory(count: usize) {
    let held = held(&pki(Crypto::Ideal), count);
    let each = held.bytes / held.known;
    println!(
        "memory: {} known, {each} bytes each with certificate ({} B) and note ({} B), allocator included; {:.1} MB \
         in all; {:.2} of the budget of {BYTES_BUDGET}",
        held.known,
        held.certificate,
        held.note,
        held.bytes as f64 / 1e6,
        each as f64 / BYTES_BUDGET as f64,
    );
}

fn join(count: usize) {
    let pki = pki(Crypto::Real);
    let members: Vec<Known> = (1..=count).map(|index| Known::new(&pki, index)).collect();
    let mut joiner = member(&pki, Arc::new(RingVerifier), Vec::new(), 1);
    let contact = &members[0].who;
    let up = Event::LinkUp { member: contact.id, certificate: &contact.certificate };
    joiner.handle(now(1), up).expect("a link is never refused here");
    let before = joiner.counters().verified;
    let (mut whole, mut alone) = (Duration::ZERO, Duration::ZERO);
    for some in members.chunks(PAGE * PAGES) {
        let frames: Vec<Vec<u8>> = some.chunks(PAGE).map(frame).collect();
        whole += timed(|| frames.iter().for_each(|frame| take(&mut joiner, contact, frame)));
        let checks: Vec<Check> = some.iter().flat_map(|known| known.checks(&pki)).collect();
        alone += timed(|| assert!(checks.iter().all(Check::holds)));
    }
    let ratio = whole.as_secs_f64() / alone.as_secs_f64();
    println!(
        "join: {} known, {} signature checks, CPU {whole:.2?}, of the checks alone {alone:.2?}: {ratio:.2} times; budget \
         {JOIN_BUDGET}",
        joiner.view().known(),
        joiner.counters().verified - before,
    );
}

fn take(joiner: &mut Member, contact: &Credentials, frame: &[u8]) {
    let event = Event::Frame { from: contact.id, lane: Lane::Records, bytes: frame };
    joiner.handle(now(1), event).expect("within the inbox");
    drain(joiner);
}

fn timed(work: impl FnOnce()) -> Duration {
    let start = cpu();
    work();
    cpu().saturating_sub(start)
}

/// A member that others know.
struct Known {
    who: Credentials,
    note: Note,
}

impl Known {
    fn new(pki: &Pki, index: usize) -> Self {
        let who = pki.enrol(index);
        let note = pki.note(&who.scalar, fields(pki, who.id));
        Self { who, note }
    }

    fn bundle(&self) -> Bundle {
        Bundle {
            certificate: Some(self.who.certificate.clone()),
            note: Some(self.note.signed().bytes().to_vec()),
            ..Bundle::of(self.who.id)
        }
    }

    /// The signatures of its certificate and of its note.
    fn checks(&self, pki: &Pki) -> [Check; 2] {
        let root = pki.root();
        let certificate = Certificate::parse(&self.who.certificate, root).expect("of this network");
        let note = self.note.signed();
        [
            Check { key: root.key, body: certificate.tbs().to_vec(), signature: certificate.signature() },
            Check { key: certificate.key(), body: note.body().to_vec(), signature: note.signature() },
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
    fn holds(&self) -> bool {
        RingVerifier.verify(&self.key, &self.body, &self.signature)
    }
}

fn pki(crypto: Crypto) -> Pki {
    let told = std::env::args().filter_map(|arg| arg.strip_prefix("rings=")?.parse().ok()).next();
    Pki::new(&Wish { rings: Some(told.unwrap_or(23)), ..Wish::default() }, crypto, CounterRng::new(1))
}

fn main() {
    let count = std::env::args().filter_map(|arg| arg.parse().ok()).next().unwrap_or(10_000);
    memory(count);
    if !std::env::args().any(|arg| arg == "memory") {
        join(count);
    }
}
