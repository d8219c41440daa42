//! A member that knows N others, and what it costs.

use super::counting;
use ifrit_core::{
    action::Action,
    config::{Config, LocalIdentity, PersistedState, RecoveryPolicy, Seeds},
    crypto::{Verifier, hash},
    event::Event,
    id::MemberId,
    mask::Mask,
    member::Member,
    note::Fields,
    seed::Seed,
    time::{Mono, Now, Wall},
};
use ifrit_sim::{
    wire::{Bundle, records},
    world::Pki,
};
use std::sync::Arc;

/// The time at which the certificates of the network are valid: 2026-01-01.
const WALL_START: Wall = Wall(1_767_225_600_000);

pub(crate) fn now(ms: u64) -> Now {
    Now { mono: Mono(ms * 1_000_000), wall: Wall(WALL_START.0 + ms) }
}

/// The fields of a note without tags.
pub(crate) fn fields(pki: &Pki, id: MemberId) -> Fields {
    Fields {
        id,
        epoch: WALL_START.0,
        leaving: false,
        degraded: false,
        answers: false,
        mask: Mask::all(pki.params().rings),
        addrs: vec!["10.1.2.3:7000".parse().expect("an address")],
        tags: Vec::new(),
    }
}

/// Member 0, with its saved state.
pub(crate) fn member(pki: &Pki, verifier: Arc<dyn Verifier>, records: Vec<u8>, seeds: u16) -> Member {
    let me = pki.enrol(0);
    let config = Config {
        root: pki.root().clone(),
        addrs: Vec::new(),
        tags: Vec::new(),
        seeds: Seeds::named(seeds),
        recovery: RecoveryPolicy::default(),
        verifier,
    };
    let identity = LocalIdentity { certificate: me.certificate, signer: pki.signer(&me.scalar) };
    let stored = PersistedState { epoch_ceiling: 0, records };
    Member::new(config, identity, stored, Seed([3; 32]), now(0)).expect("a legal member")
}

/// Takes all actions, and wakes it whenever it is due.
pub(crate) fn drain(member: &mut Member) {
    loop {
        match member.poll_action() {
            Action::Wait { until: Some(at), .. } if at <= now(1).mono => {
                member.handle(now(1), Event::Wake).expect("never refused");
            }
            Action::Wait { .. } => break,
            _ => {}
        }
    }
}

/// The memory of a member with `count` others on its disk.
pub(crate) struct Held {
    /// How many members it knows, with itself.
    pub(crate) known: usize,
    /// All bytes, with the overhead of the allocator.
    pub(crate) bytes: usize,
    /// The bytes of a certificate.
    pub(crate) certificate: usize,
    /// The bytes of a note.
    pub(crate) note: usize,
}

pub(crate) fn held(pki: &Pki, count: usize) -> Held {
    let (saved, certificate, note) = saved(pki, count);
    let before = counting::live();
    let mut member = member(pki, pki.verifier(), saved.clone(), 0);
    drain(&mut member);
    Held { known: member.view().known(), bytes: counting::live() - before, certificate, note }
}

/// A saved state with `count` members and records of realistic size. A member trusts its own disk, so all
/// certificates are copies of one with other ids, and cost no keys and signatures.
fn saved(pki: &Pki, count: usize) -> (Vec<u8>, usize, usize) {
    let one = pki.enrol(1);
    let mut signer = pki.signer(&one.scalar);
    let name = one.id.base32();
    let named = |window: &[u8]| window == name.as_bytes();
    let at = one.certificate.windows(name.len()).position(named).expect("the certificate names its member");
    let bundle = |index: usize| {
        let id = MemberId(hash(b"known", &[&index.to_be_bytes()]));
        let mut certificate = one.certificate.clone();
        certificate[at..at + name.len()].copy_from_slice(id.base32().as_bytes());
        let note = fields(pki, id).sign(pki.params(), &mut *signer).signed().bytes().to_vec();
        Bundle { certificate: Some(certificate), note: Some(note), ..Bundle::of(id) }
    };
    let bundles: Vec<Bundle> = (0..count).map(bundle).collect();
    let size = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
    (records(&bundles), size(&bundles[0].certificate), size(&bundles[0].note))
}
