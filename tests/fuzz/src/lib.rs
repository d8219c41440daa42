//! Fuzz targets for all untrusted input from unknown hosts, peers and files. Each target accepts
//! arbitrary bytes and checks invariants beyond the absence of panics.
//!
//! ```text
//!   run           libFuzzer: searches for inputs that increase coverage, in one or all targets
//!   tests/corpus  plain `cargo test`: runs each input in corpus/TARGET once
//!        │ TARGETS: name, function
//! ┌──────▼───────────────────────────────────────────────────────────────────────────┐
//! │ member        one core, attackers that can forge signatures, events in any order │
//! │ links         a full node over unencrypted QUIC, so that packets can be mutated  │
//! │ adapter       the stream adapter, whose peers write arbitrary bytes              │
//! │ records       notes, accusations, revocation lists, broadcasts, syncs, traces    │
//! │ certificates  member certificates, roots, and root succession bundles            │
//! │ requests      certificate requests (PKCS #10)                                    │
//! │ service       CA responses to arbitrary JSON                                     │
//! │ instances     service records in a peer's values                                 │
//! │ invites       one line of text                                                   │
//! │ documents     TOML, as used for scenarios and settings                           │
//! └──────────────────────────────────────────────────────────────────────────────────┘
//! ```

mod adapter;
mod certificates;
mod documents;
mod instances;
mod invites;
mod links;
mod member;
mod open_quic;
mod records;
mod requests;
mod service;
mod world;

/// A fuzz target: accepts arbitrary bytes and panics if it finds a bug.
pub type Target = fn(&[u8]);

/// All targets by name, slowest first so that two parallel jobs finish at about the same time.
pub const TARGETS: [(&str, Target); 10] = [
    ("member", member::run),
    ("links", links::run),
    ("adapter", adapter::run),
    ("service", service::run),
    ("records", records::run),
    ("certificates", certificates::run),
    ("requests", requests::run),
    ("instances", instances::run),
    ("invites", invites::run),
    ("documents", documents::run),
];

/// Returns the target with the given name.
pub fn target(name: &str) -> Option<Target> {
    TARGETS.iter().find(|(known, _)| *known == name).map(|(_, run)| *run)
}

/// Interprets the input as a sequence of choices. Yields 0 once the input is exhausted.
struct Choices<'a>(&'a [u8]);

impl<'a> Choices<'a> {
    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn byte(&mut self) -> u8 {
        let Some((byte, rest)) = self.0.split_first() else { return 0 };
        self.0 = rest;
        *byte
    }

    fn number(&mut self) -> u16 {
        u16::from_be_bytes([self.byte(), self.byte()])
    }

    /// Returns a number less than `count`, which must be non-zero.
    fn below(&mut self, count: usize) -> usize {
        usize::from(self.byte()) % count
    }

    /// Takes up to `max` bytes.
    fn bytes(&mut self, max: usize) -> &'a [u8] {
        let (bytes, rest) = self.0.split_at(max.min(self.0.len()));
        self.0 = rest;
        bytes
    }
}
