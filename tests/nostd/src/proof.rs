//! The individual checks, each with a distinct exit code.

use alloc::{boxed::Box, vec, vec::Vec};
use core::{net::SocketAddr, time::Duration};
use ifrit_core::{
    Action, ClusterId, Config, Input, LocalIdentity, MemberId, Mono, Now, PersistedState, Protocol,
    RngSeed,
    certificate::{Certificate, Root},
    crypto::{P256Signer, P256Verifier, Signed, Signer},
    params::{ClusterParams, ClusterSpec},
    records::{Mask, Note, NoteFields},
};

/// Certificates from core/tests/vectors: a cluster root, and a member whose private key is
/// [`SCALAR`].
const ROOT: &[u8] = include_bytes!("../../../core/tests/vectors/root.der");
const MEMBER: &[u8] = include_bytes!("../../../core/tests/vectors/member.der");
const SCALAR: [u8; 32] = [7; 32];
/// Generous upper bound on the number of actions that a lone member emits at startup.
const ACTIONS_MAX: u32 = 1000;

/// Result of a check. The error is the exit code of the failed check.
type Proof = Result<(), i32>;

fn check(holds: bool, code: i32) -> Proof {
    if holds { Ok(()) } else { Err(code) }
}

/// Runs all checks in dependency order.
pub fn all() -> Proof {
    let mut signer = P256Signer::from_scalar(&SCALAR).ok_or(1)?;
    signatures(&mut signer)?;
    notes(&mut signer)?;
    members(signer)
}

fn signatures(signer: &mut P256Signer) -> Proof {
    let key = signer.public_key();
    let signed = Signed::sign(b"body", signer);
    check(signed.verify(&P256Verifier, &key), 2)?;
    let mut forged = signed.bytes().to_vec();
    forged[0] ^= 1;
    check(!Signed::from_bytes(&forged).ok_or(3)?.verify(&P256Verifier, &key), 4)
}

fn notes(signer: &mut P256Signer) -> Proof {
    let cluster =
        ClusterParams::new(ClusterId([3; 32]), &ClusterSpec::default()).map_err(|_| 10)?;
    let addr = SocketAddr::from(([127, 0, 0, 1], 8300));
    let note = NoteFields {
        id: MemberId([1; 32]),
        epoch: 9,
        leaving: false,
        draining: false,
        rebuttal: true,
        mask: Mask::all(cluster.rings),
        addrs: vec![addr],
        tags: b"role=web".to_vec(),
        generation: None,
        values: None,
    }
    .sign(&cluster, signer);
    let bytes: Vec<u8> = note.signed().bytes().into();
    let parsed = Note::parse(&bytes, &cluster).map_err(|_| 11)?;
    check(parsed == note, 12)?;
    check(parsed.signed().verify(&P256Verifier, &signer.public_key()), 13)?;
    check(Note::parse(&bytes[1..], &cluster).is_err(), 14)
}

/// Checks that the certificates of a single-member cluster parse and verify, and that the member
/// runs.
fn members(signer: P256Signer) -> Proof {
    check(Root::parse(b"no certificate", &P256Verifier).is_err(), 20)?;
    let root = Root::parse(ROOT, &P256Verifier).map_err(|_| 21)?;
    let certificate = Certificate::parse(MEMBER, &root).map_err(|_| 22)?;
    check(certificate.verify(&root, &P256Verifier), 23)?;
    check(certificate.key() == signer.public_key(), 24)?;
    let now = Now { mono: Mono::ORIGIN, wall: certificate.not_before + Duration::from_secs(3600) };
    let mut config = Config::new(root);
    config.has_packets = false;
    let me = LocalIdentity { certificate: MEMBER.to_vec(), signer: Box::new(signer) };
    let mut member = Protocol::new(config, me, PersistedState::default(), RngSeed([5; 32]), now)
        .map_err(|_| 25)?;
    member.handle(now, Input::Wake).map_err(|_| 26)?;
    // A lone member emits few actions. The bound keeps an infinite action loop from hanging this
    // program.
    let drained = (0..ACTIONS_MAX).any(|_| matches!(member.poll_action(), Action::Wait { .. }));
    check(drained, 27)
}
