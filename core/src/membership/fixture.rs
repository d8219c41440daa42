//! A small view for unit tests: seven members on three rings, with dummy signatures.

use super::{Ix, Membership};
use crate::{
    ClusterId, MemberId, Mono, Now, Wall,
    certificate::Certificate,
    crypto::{PublicKey, Signature, Signer},
    params::{ClusterParams, ClusterSpec},
    records::{
        accusation::{self, Accusation},
        mask::Mask,
        note::{self, Note},
    },
};
use alloc::{sync::Arc, vec::Vec};

pub(crate) const MEMBERS: u8 = 7;
pub(crate) const RINGS: u8 = 3;

/// Signatures are irrelevant here, because the membership state only receives verified records.
#[derive(Debug)]
pub(crate) struct DummySigner;

impl Signer for DummySigner {
    fn sign(&mut self, _message: &[u8]) -> Signature {
        Signature([1; 64])
    }

    fn public_key(&self) -> PublicKey {
        PublicKey([4; 65])
    }
}

pub(crate) fn cluster(rings: u8) -> ClusterParams {
    let spec = ClusterSpec { rings: Some(rings), ..ClusterSpec::default() };
    ClusterParams::new(ClusterId([9; 32]), &spec).expect("cluster spec should be valid")
}

pub(crate) fn id(member: u8) -> MemberId {
    let mut id = [member; 32];
    id[1] = 77;
    MemberId(id)
}

pub(crate) fn now(ms: u64) -> Now {
    Now { mono: Mono(ms * 1_000_000), wall: Wall(ms) }
}

pub(crate) fn certificate(member: u8) -> Arc<Certificate> {
    Arc::new(Certificate::unsigned(id(member), Wall(u64::MAX / 2)))
}

pub(crate) fn note(
    cluster: &ClusterParams,
    member: u8,
    epoch: u64,
    disabled: &[u8],
    leaving: bool,
) -> Arc<Note> {
    let mut mask = Mask::all(cluster.rings);
    for ring in disabled.iter().take(usize::from(cluster.tolerance())) {
        mask.disable(ring % cluster.rings);
    }

    let fields = note::NoteFields { leaving, mask, ..note_fields(cluster, member, epoch) };
    Arc::new(fields.sign(cluster, &mut DummySigner))
}

pub(crate) fn note_fields(cluster: &ClusterParams, member: u8, epoch: u64) -> note::NoteFields {
    note::NoteFields {
        id: id(member),
        epoch,
        leaving: false,
        draining: false,
        rebuttal: false,
        mask: Mask::all(cluster.rings),
        addrs: Vec::new(),
        tags: Vec::new(),
        generation: None,
        values: None,
    }
}

pub(crate) fn accuse(
    cluster: &ClusterParams,
    accuser: u8,
    accused: u8,
    ring: u8,
    epoch: u64,
) -> Arc<Accusation> {
    let fields =
        accusation::AccusationFields { accused: id(accused), epoch, ring, accuser: id(accuser) };
    Arc::new(fields.sign(cluster, &mut DummySigner))
}

pub(crate) fn world(cluster: &ClusterParams) -> Membership {
    let mut state = Membership::new(cluster, Mono(0));
    state.accusations.resume_ages(state.timing.params(), Mono(0));

    for member in 0..MEMBERS {
        state.apply_note(certificate(member), note(cluster, member, 1, &[], false), now(0));
    }
    state.add_newcomers(Mono(0));
    state
}

/// Returns the predecessors of `accused` on `ring`, closest first.
pub(crate) fn before(state: &Membership, accused: u8, ring: u8) -> Vec<u8> {
    state.predecessors(ring, &id(accused)).map(|ix| state.id(ix).0[0]).collect()
}

pub(crate) fn ix(state: &Membership, member: u8) -> Ix {
    state.ix(&id(member)).expect("member should be in the roster")
}
