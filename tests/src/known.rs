//! Builds a member that knows many other members, and measures its memory use.

use super::counting;
use ifrit_core::{
    Action, Config, Input, LocalIdentity, MemberId, Mono, Now, PersistedState, Protocol, RngSeed,
    Seeds, Wall,
    crypto::{Verifier, hash},
    records::{Mask, NoteFields},
};
use ifrit_sim::{
    wire::{Bundle, records},
    world::Pki,
};
use std::sync::Arc;

/// A time at which the cluster's certificates are valid: 2026-01-01.
const WALL_START: Wall = Wall::from_unix_millis(1_767_225_600_000);

pub fn now(ms: u64) -> Now {
    Now {
        mono: Mono::from_nanos(ms * 1_000_000),
        wall: Wall::from_unix_millis(WALL_START.as_unix_millis() + ms),
    }
}

/// Returns the fields of a note without tags.
pub fn fields(pki: &Pki, id: MemberId) -> NoteFields {
    NoteFields {
        id,
        epoch: WALL_START.as_unix_millis(),
        leaving: false,
        draining: false,
        rebuttal: false,
        mask: Mask::all(pki.params().rings),
        addrs: vec!["10.1.2.3:7000".parse().expect("valid address")],
        tags: Vec::new(),
        generation: None,
        values: None,
    }
}

/// Creates member 0 from the given saved records.
pub fn member(pki: &Pki, verifier: Arc<dyn Verifier>, records: Vec<u8>, seeds: u16) -> Protocol {
    let me = pki.enrol(0);
    let mut config = Config::new(pki.root().clone());
    config.seeds = Seeds::named(seeds);
    config.verifier = verifier;
    let identity = LocalIdentity { certificate: me.certificate, signer: pki.signer(&me.scalar) };
    let stored = PersistedState { epoch_ceiling: 0, records };
    Protocol::new(config, identity, stored, RngSeed([3; 32]), now(0))
        .expect("valid member configuration")
}

/// Drains all actions, waking the member whenever a timer is due.
pub fn drain(member: &mut Protocol, now: Now) {
    loop {
        match member.poll_action() {
            Action::Wait { until: Some(at), .. } if at <= now.mono => {
                member.handle(now, Input::Wake).expect("wake events are always accepted");
            }
            Action::Wait { .. } => break,
            _ => {}
        }
    }
}

/// Memory use of a member restored from a saved view.
pub struct Footprint {
    /// Number of known members, including the member itself.
    pub known: usize,
    /// Total bytes, including allocator overhead.
    pub bytes: usize,
    /// Size of a certificate in bytes.
    pub certificate: usize,
    /// Size of a note in bytes.
    pub note: usize,
}

pub fn footprint(pki: &Pki, count: usize) -> Footprint {
    let (saved, certificate, note) = saved(pki, count);
    let before = counting::live();
    let mut member = member(pki, pki.verifier(), saved.clone(), 0);
    drain(&mut member, now(1));
    Footprint { known: member.view().known(), bytes: counting::live() - before, certificate, note }
}

/// Builds a saved state with `count` members and realistically sized records. A member trusts its
/// own disk, so the certificates are copies of one template with different ids, which avoids
/// generating keys and signatures.
fn saved(pki: &Pki, count: usize) -> (Vec<u8>, usize, usize) {
    let template = pki.enrol(1);
    let mut signer = pki.signer(&template.scalar);
    let name = template.id.base32();
    let named = |window: &[u8]| window == name.as_bytes();
    let at = template
        .certificate
        .windows(name.len())
        .position(named)
        .expect("certificate contains the member id");
    let bundle = |index: usize| {
        let id = MemberId(hash(b"known", &[&index.to_be_bytes()]));
        let mut certificate = template.certificate.clone();
        certificate[at..at + name.len()].copy_from_slice(id.base32().as_bytes());
        let note = fields(pki, id).sign(pki.params(), &mut *signer).signed().bytes().to_vec();
        Bundle { certificate: Some(certificate), note: Some(note), ..Bundle::of(id) }
    };
    let bundles: Vec<Bundle> = (0..count).map(bundle).collect();
    let size = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
    (records(&bundles), size(&bundles[0].certificate), size(&bundles[0].note))
}
